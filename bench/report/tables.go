package main

const (
	library        = "waitlist"
	perOp          = "ns/op"
	processorPerOp = "cpu-ns/op"
)

// A table shows the figures of the library and its baselines. If it is published, it begins the
// section of RESULTS.md with its title. The others are only printed, and its prose summarizes them.
type table struct {
	title     string
	published bool
	rows      []row
}

// A rateTable shows the library's writes per second, and a ratio of speeds in each column.
type rateTable struct {
	title   string
	rows    []row
	columns []column
}

// A column divides the speed of one implementation by that of another.
type column struct{ heading, dividend, divisor string }

// A row shows one figure for each implementation that the benchmark has.
type row struct{ label, benchmark, unit string }

// A headline compares the library with one baseline, in words that the README can show without defining them.
type headline struct {
	row
	impl, baseline string
}

const headlinesTitle = "In short"

var nodeTable = rateTable{
	"A whole node",
	[]row{
		{"1", "Node/writers=1/frozen=0", perOp},
		{"64", "Node/writers=64/frozen=0", perOp},
		{"1,024", "Node/writers=1024/frozen=0", perOp},
		{"10,240", "Node/writers=10240/frozen=0", perOp},
		{"64, one replica frozen", "Node/writers=64/frozen=1", perOp},
		{"1,024, one replica frozen", "Node/writers=1024/frozen=1", perOp},
	},
	[]column{
		{"Against a hand-written node", library, "plain"},
		{"Against one that also yields", library, "yielding"},
		{"On `Peers`", "Peers", library},
		{"With `Deadline`", "Deadline", library},
		{"With `MaxInFlight` 256", "window256", library},
	},
}

var logTable = rateTable{
	"A whole log",
	[]row{
		{"1", "Log/writers=1/frozen=false", perOp},
		{"64", "Log/writers=64/frozen=false", perOp},
		{"1,024", "Log/writers=1024/frozen=false", perOp},
		{"64, one follower frozen", "Log/writers=64/frozen=true", perOp},
	},
	[]column{{"Against hashicorp/raft", library, "raft"}, {"Against it with large batches", library, "batching"}},
}

const executorsTitle = "Executors"

// executorRows are the rows of the table of executors. Each label fills two cells: the executor, and
// the writes in a group. renderExecutors appends "/cores=1" or "/cores=2" to each benchmark's name.
var executorRows = []row{
	{"`InOrder` | 1", "Executor/InOrder/group=1/depth=0", processorPerOp},
	{"`InOrder`, with a callback that needs 2 KiB of stack | 1", "Executor/InOrder/group=1/depth=12", processorPerOp},
	{"`InOrder` | 64", "Executor/InOrder/group=64/depth=0", processorPerOp},
	{"`InOrder` | 640", "Executor/InOrder/group=640/depth=0", processorPerOp},
	{"`go run()` | 1", "Executor/go/group=1/depth=0", processorPerOp},
	{"`go run()` | 64", "Executor/go/group=64/depth=0", processorPerOp},
	{"A pool of four workers | 1", "Executor/pool/group=1/depth=0", processorPerOp},
	{"A pool of four workers | 64", "Executor/pool/group=64/depth=0", processorPerOp},
}

const etcdWait = "etcd's `wait` package, which has no timeouts or quorums"

var headlines = []headline{
	{row{"Add a request with its own closure and ack it, with 1,000 others parked", "Bare/closures/parked=1000/cores=1", perOp}, "etcd", etcdWait},
	{row{"The same with a shared callback", "Bare/parked=1000/cores=1", perOp}, "Minimal", "a hand-written map without nacks, counters or shutdown"},
	{row{"The same with its own quorum, a session, payloads, metrics and a resend timer", "Production", perOp}, "Full", "hand-written code with those features"},
	{row{"Add a request, and send it to two peers, with 512 in flight", "Send/peers=2/stalled=0/inflight=512", perOp}, "channels", "a channel for each peer in place of `Outbox`; channels cannot resend"},
	{row{"Expire a million requests without options at once", "Expiry", "ns/entry"}, "Minimal", "the map without nacks, counters or shutdown"},
	{row{"Collect garbage with a million parked, each with its own closure", "Memory/closures", "ms/GC"}, "etcd", etcdWait},
}

var tables = []table{
	{"Bare requests", true, []row{
		{"`Bare`, 0 parked", "Bare/parked=0/cores=1", perOp},
		{"`Bare`, 1,000 parked", "Bare/parked=1000/cores=1", perOp},
		{"`Bare`, 1,000,000 parked", "Bare/parked=1000000/cores=1", perOp},
		{"`Bare`, 0 parked, two cores", "Bare/parked=0/cores=2", perOp},
		{"`Bare`, 1,000 parked, two cores", "Bare/parked=1000/cores=2", perOp},
		{"`Bare`, 1,000,000 parked, two cores", "Bare/parked=1000000/cores=2", perOp},
		{"`OldestFirst`", "OldestFirst/inflight=20000", perOp},
		{"`Burst`", "Burst/size=5000", perOp},
	}},
	{"Members", false, []row{
		{"a majority of 3", "Members/members=3", perOp},
		{"a majority of 5", "Members/members=5", perOp},
		{"a majority of 7", "Members/members=7", perOp},
		{"a majority of 9", "Members/members=9", perOp},
		{"two majorities of 3", "Members/members=3+3", perOp},
		{"two majorities of 5", "Members/members=5+5", perOp},
	}},
	{"Blocking", false, []row{
		{"`Wait`", "Wait", perOp},
	}},
	{"Sending", false, []row{
		{"2 peers, healthy, 512 in flight", "Send/peers=2/stalled=0/inflight=512", perOp},
		{"2 peers, healthy, 100,000 in flight", "Send/peers=2/stalled=0/inflight=100000", perOp},
		{"2 peers, one stalled, 512 in flight", "Send/peers=2/stalled=1/inflight=512", perOp},
		{"2 peers, one stalled, 100,000 in flight", "Send/peers=2/stalled=1/inflight=100000", perOp},
		{"30 peers, healthy, 512 in flight", "Send/peers=30/stalled=0/inflight=512", perOp},
		{"30 peers, healthy, 100,000 in flight", "Send/peers=30/stalled=0/inflight=100000", perOp},
		{"30 peers, one stalled, 512 in flight", "Send/peers=30/stalled=1/inflight=512", perOp},
		{"30 peers, one stalled, 100,000 in flight", "Send/peers=30/stalled=1/inflight=100000", perOp},
	}},
	{"Watermarks", true, []row{
		{"`Watermark`, 0 parked", "Watermark/parked=0", perOp},
		{"`Watermark`, 1,000 parked", "Watermark/parked=1000", perOp},
		{"`Watermark`, 1,000,000 parked", "Watermark/parked=1000000", perOp},
		{"`GroupCommit` of 10", "GroupCommit/group=10", perOp},
		{"`GroupCommit` of 50", "GroupCommit/group=50", perOp},
		{"`GroupCommit` of 10,000", "GroupCommit/group=10000", perOp},
	}},
	{"Memory", true, []row{
		{"Heap per bare request, a million parked", "Memory", "B/entry"},
		{"Garbage collection, a million parked", "Memory", "ms/GC"},
		{"Heap left after that peak", "Memory", "KiB/after-peak"},
	}},
	{"Catching up", false, []row{
		{"100,000 entries, each", "CatchUp/entries=100000", "ns/entry"},
		{"1,000,000 entries, each", "CatchUp/entries=1000000", "ns/entry"},
		{"Allocated for 100,000 entries", "CatchUp/entries=100000", "B/catch-up"},
		{"Allocated for 1,000,000 entries", "CatchUp/entries=1000000", "B/catch-up"},
	}},
}
