// Package members keeps the quorums of a store overlapping while its members change, and while its
// nodes miss those changes or lose their storage. It knows nothing of the store's data.
//
// Create a [Group] with [New], register the store's methods with [Handle], and call [Group.Run].
// [Method.Do] then calls a quorum of the members, and [Group.Change] changes them.
//
// # Guarantee
//
// If a call of Do has succeeded before another one begins, then some replica that counts toward the
// later call has the data that the earlier call has stored. Each node stores the members with an
// epoch, and adopts any members that have a later epoch. Three rules then give the guarantee:
//
//  1. call.go: A call counts only if no replica has a later epoch than its caller.
//  2. change.go: Each epoch has one successor, and no set takes over before it has the data.
//  3. confirm.go: A replica serves only once the members have confirmed its storage.
//
// The guarantee has three exceptions:
//
//   - A storage that has gone back is noticed only by a running node that has seen its later state,
//     and only if it has lost more than its last seconds. That node must respond before the
//     storage has served again for as long as it went back.
//   - [Force] accepts a loss.
//   - New nodes that know only of each other are a new cluster. One that has the name of a member
//     counts as that member until the other members have greeted it.
//
// # What a store must supply
//
//   - A [quorumrpc.Node] that has the addresses of its peers, and no Members. Take the node's name
//     from its storage. Change the addresses only through [Group.SetAddresses].
//   - A [Disk], which loses its value whenever the storage loses data that was synced earlier. Call
//     [Group.Close] before you close that storage.
//   - Whether the storage is empty, as [Config].HasData.
//   - Handlers that may run twice for one call. A handler that writes must return only once the
//     data is durable, and visible to a scan.
//   - A field for the epoch in each [Response].
//   - A [CopyFunc], and two methods for it. One scans the data: its request carries the caller's
//     [View], and its handler first passes those members to [Group.Enter]. The other stores the
//     data, and is registered with Handle.
//   - Data that can be merged in any order. A copy runs beside the calls of clients, so it must not
//     overwrite newer data, or bring back what was deleted.
//   - An exit of the process if Run returns an error.
package members
