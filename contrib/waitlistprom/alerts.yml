# Alert rules for waiting lists. Adjust the thresholds to your service.
# Checked and tested with promtool; see alerts_test.yml.
groups:
  - name: waitlist
    rules:
      # Lists whose requests wait long and time out by design are exempt from the alerts on
      # timeouts, ended sessions, age, and missing, silent, failing or slow peers. Put "longpoll"
      # in the name of such a list, or add its name to this pattern.
      - record: list:waitlist_parked:exempt
        expr: max by (job, instance, list) (waitlist_parked{list=~"(?i).*long.?poll.*"})

      # A silent peer counts as failing if some of its RPCs return while many time out.
      - record: peer:waitlist_peer_state:failing
        expr: |
          max by (job, instance, list, peer) (
            waitlist_peer_state{state="failing"}
              or waitlist_peer_state{state="silent"} and ignoring (state) rate(waitlist_peer_failures_total[2m])
                > 0.5 * (rate(waitlist_peer_successes_total[2m]) + rate(waitlist_peer_canceled_total[2m]) > 0))

      - alert: WaitlistPeerDown
        expr: |
          max by (job, instance, list, peer) (waitlist_peer_state{state="down"}) == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Peer {{ $labels.peer }} of {{ $labels.list }} is down.
          description: The debug page shows the reason. If the peer has left for good, call PeerUp to retire it.

      # A failure detector hides a crash loop from the other rules: the peer is skipped, and is never down for long.
      - alert: WaitlistPeerFlapping
        expr: |
          max by (job, instance, list, peer) (changes(waitlist_peer_down[15m]) and waitlist_peer_down) >= 5
        labels:
          severity: warning
        annotations:
          summary: Peer {{ $labels.peer }} of {{ $labels.list }} keeps going down.
          description: It has been marked down at least three times in 15 minutes. Look for a crash loop or a bad link.

      - alert: WaitlistPeerSilent
        expr: |
          max by (job, instance, list, peer) (
            min_over_time(waitlist_peer_state{state="silent"}[2m15s]) and waitlist_peer_state{state="silent"}) == 1
            unless peer:waitlist_peer_state:failing == 1
            unless on (job, instance, list) list:waitlist_parked:exempt
        for: 1m15s
        labels:
          severity: warning
        annotations:
          summary: Peer {{ $labels.peer }} of {{ $labels.list }} does not respond.
          description: It sends neither acks nor nacks or, under CancelUnused, no longer keeps up with the other peers.

      # It stays failing, or has one short outage after another, as in a crash loop. A single restart does not fire it.
      - alert: WaitlistPeerFailing
        expr: |
          (avg_over_time(peer:waitlist_peer_state:failing[3m]) > 0.4
            or max by (job, instance, list, peer) (max_over_time(waitlist_peer_state{state=~"failing|silent"}[5m])) == 1
              and max by (job, instance, list, peer) (max_over_time(waitlist_peer_state{state=~"failing|silent"}[6m] offset 6m)) == 1
              and on (job, instance, list, peer) rate(waitlist_peer_failures_total[10m]) > 0.05 * rate(waitlist_peer_successes_total[10m])
              unless on (job, instance, list, peer) max_over_time(ALERTS{alertname="WaitlistPeerSilent", alertstate="firing"}[6m]))
            unless on (job, instance, list, peer) min_over_time(waitlist_peer_state{state="down"}[3m]) == 1
            unless on (job, instance, list) list:waitlist_parked:exempt
        for: 4m
        labels:
          severity: warning
        annotations:
          summary: Peer {{ $labels.peer }} is failing in {{ $labels.list }}.
          description: The debug page shows its last error. The quorum may still hide this from clients.

      - alert: WaitlistPeerSlow
        expr: |
          max by (job, instance, list, peer) (avg_over_time(waitlist_peer_state{state="slow"}[3m])) > 0.5
            and on (job, instance, list, peer) max_over_time(waitlist_peer_slowed[3m]) == 1
            unless on (job, instance, list) list:waitlist_parked:exempt
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Peer {{ $labels.peer }} has become slow in {{ $labels.list }}.
          description: It is much slower than the other peers, and than it used to be. Check its load, disk and network.

      # Counts only nacks that arrive before the request ends.
      - alert: WaitlistPeerNacks
        expr: |
          sum by (job, instance, list, peer) (rate(waitlist_peer_refused_total[5m]))
            > 0.5 * (sum by (job, instance, list, peer) (rate(waitlist_peer_requests_total[5m])) > 0)
            and on (job, instance, list, peer) waitlist_peer_state{state="failing"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Peer {{ $labels.peer }} nacks most requests in {{ $labels.list }}.
          description: It fails fast, as with a refused connection or a full disk. The quorum may still hide this from clients.

      - alert: WaitlistPeerLagging
        expr: |
          max by (job, instance, list, peer) (waitlist_peer_state{state="lagging"}) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Peer {{ $labels.peer }} lags in {{ $labels.list }}.
          description: It stays several seconds behind the log. waitlist_peer_lag shows how far.

      - alert: WaitlistQuorumAtRisk
        expr: |
          sum by (job, instance, list) (waitlist_quorum_at_risk) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: One more failure would stop commits in {{ $labels.list }}.
          description: A member lags and no other can be spared. Do not restart another until it has caught up.

      - alert: WaitlistRequestsFail
        expr: |
          sum by (job, instance, list) (
            rate(waitlist_ended_total{end=~"failed|send_failed|truncated|closed"}[5m])
              or (rate(waitlist_ended_total{end="session_ended"}[5m])
                unless on (job, instance, list) list:waitlist_parked:exempt)
          ) > 0.05 * sum by (job, instance, list) (rate(waitlist_ended_total[5m]))
        for: 10m # outlasts the burst of one leader change
        labels:
          severity: warning
        annotations:
          summary: More than 5% of the requests in {{ $labels.list }} fail on this node.
          description: Sends fail, sessions end, or the application aborts requests. See waitlist_ended_total by end.

      - alert: WaitlistRequestsFail
        expr: |
          sum by (job, instance, list) (increase(waitlist_ended_total{end=~"failed|send_failed|truncated|closed"}[5m]))
            > 0.5 * sum by (job, instance, list) (increase(waitlist_ended_total[5m])) > 3
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Most requests in {{ $labels.list }} fail on this node.
          description: Sends fail, peers return fatal errors, or the application aborts requests. See waitlist_ended_total by end.

      - alert: WaitlistRequestsTimeOut
        expr: |
          sum by (job, instance, list) (rate(waitlist_ended_total{end=~"timed_out|canceled"}[5m]))
            > 0.01 * sum by (job, instance, list) (rate(waitlist_ended_total[5m]))
            unless on (job, instance, list) list:waitlist_parked:exempt
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: More than 1% of the requests in {{ $labels.list }} time out or are canceled.
          description: >-
            Peers do not respond in time. A Wait whose context expires counts as canceled.
            WaitlistPeerMissing names the peer; if it does not fire, check the network and the load on
            all peers.

      - alert: WaitlistRequestsTimeOut
        expr: |
          sum by (job, instance, list) (increase(waitlist_ended_total{end=~"timed_out|canceled"}[5m]))
            > 0.5 * sum by (job, instance, list) (increase(waitlist_ended_total[5m])) > 3
            unless on (job, instance, list) list:waitlist_parked:exempt
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Most requests in {{ $labels.list }} time out or are canceled.
          description: Too few peers respond in time. WaitlistPeerMissing and WaitlistPeerSilent name them.

      - alert: WaitlistPeerMissing
        expr: |
          sum by (job, instance, list, peer) (rate(waitlist_peer_missing_total{end=~"timed_out|canceled"}[5m]))
            > on (job, instance, list) group_left ()
          (0.5 * sum by (job, instance, list) (rate(waitlist_ended_total{end=~"timed_out|canceled"}[5m])))
            and on (job, instance, list)
          sum by (job, instance, list) (rate(waitlist_ended_total{end=~"timed_out|canceled"}[5m]))
            > 0.01 * sum by (job, instance, list) (rate(waitlist_ended_total[5m]))
            unless on (job, instance, list) list:waitlist_parked:exempt
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Peer {{ $labels.peer }} is missing from most timeouts in {{ $labels.list }}.
          description: >-
            More than half of the requests that timed out had no response from this peer. Check its
            process, network and disk.

      # Errors that blame the request, such as "not found", also end it as unreachable. They are deducted. Only an
      # instrumented list counts them. One that is merely watched has no outage while its peers hardly ever fail.
      - record: list:waitlist_ended_total:outages5m
        expr: |
          sum by (job, instance, list) (increase(waitlist_ended_total{end="unreachable"}[5m]))
            - sum by (job, instance, list) (increase(waitlist_request_errors_total[5m]))
            or sum by (job, instance, list) (increase(waitlist_ended_total{end="unreachable"}[5m]))
              unless sum by (job, instance, list) (rate(waitlist_peer_failures_total[5m]))
                <= 0.01 * sum by (job, instance, list) (rate(waitlist_ended_total[5m]))

      # The second clause is for thin traffic.
      - alert: WaitlistUnreachable
        expr: |
          list:waitlist_ended_total:outages5m > 0.01 * sum by (job, instance, list) (increase(waitlist_ended_total[5m])) > 10
            or list:waitlist_ended_total:outages5m > 0.5 * sum by (job, instance, list) (increase(waitlist_ended_total[5m])) > 3
        for: 1m # if PeerDown is called they all end at once, and later ones are rejected: see the next rule
        labels:
          severity: critical
        annotations:
          summary: More than 1% of the requests in {{ $labels.list }} lose their quorum.
          description: >-
            Too many peers nack or are down to reach quorum. waitlist_peer_refused_total shows which.

      - alert: WaitlistMostRequestsNacked
        expr: |
          sum by (job, instance, list) (increase(waitlist_ended_total{end="unreachable"}[5m]))
            > 0.5 * sum by (job, instance, list) (increase(waitlist_ended_total[5m])) > 3
            unless on (job, instance, list) ALERTS{alertname="WaitlistUnreachable"}
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Most requests in {{ $labels.list }} fail with errors that blame the request.
          description: The debug page shows the errors. Look for full disks, expired credentials or a bad client.

      - alert: WaitlistRefusesMostRequests
        expr: |
          sum by (job, instance, list) (rate(waitlist_refused_total[5m]))
            > sum by (job, instance, list) (rate(waitlist_added_total[5m]))
            and sum by (job, instance, list) (increase(waitlist_refused_total[5m])) > 3
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Most requests for {{ $labels.list }} are rejected.
          description: >-
            Too many peers are down to reach quorum, or the list is full or closed. The error from Add
            says which.

      - alert: WaitlistOldestTooOld
        expr: |
          max by (job, instance, list) (waitlist_oldest_age_seconds) > 600
            unless on (job, instance, list) list:waitlist_parked:exempt
        labels:
          severity: critical
        annotations:
          summary: A request in {{ $labels.list }} has waited for {{ $value | humanizeDuration }}.
          description: >-
            No response or timeout has ended it. The debug page shows its key and the missing peers.
            If long waits are expected, exempt the list. With ManualSweep, check that the list is
            still swept.

      - alert: WaitlistCallbacksBlock
        expr: |
          waitlist_running > 100
            or
          (waitlist_running > 0
            and on (job, instance, list)
          sum by (job, instance, list) (increase(waitlist_ended_total[5m])) == 0)
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: Callbacks of {{ $labels.list }} do not return.
          description: >-
            A callback blocks the goroutine that ended its request, or the executor's. Take
            a goroutine profile and look for the callback.

      - alert: WaitlistRefusesRequests
        expr: |
          sum by (job, instance, list) (rate(waitlist_refused_total[5m]))
            > 0.01 * (
              sum by (job, instance, list) (rate(waitlist_added_total[5m]))
                + sum by (job, instance, list) (rate(waitlist_refused_total[5m])))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: More than 1% of the requests for {{ $labels.list }} are rejected.
          description: >-
            The list is full or closed, keys are duplicated, or peers are down. The error from Add
            says which.

      - alert: WaitlistCallbackPanics
        expr: sum by (job, instance, list) (increase(waitlist_callback_panics_total[10m])) > 0
        labels:
          severity: critical
        annotations:
          summary: A callback of {{ $labels.list }} panicked.
          description: The program has a bug. Options.OnPanic is called with the value and the stack.

      - alert: WaitlistAcksBeyondTheLog
        expr: sum by (job, instance, list) (increase(waitlist_ignored_acks_total{result="beyond"}[10m])) > 0
        labels:
          severity: critical
        annotations:
          summary: A peer of {{ $labels.list }} acknowledges what was never appended.
          description: >-
            An ack beyond the end of the log was ignored. The peer's log has diverged, or the ack is
            from another term.

      - alert: WaitlistAcksOfStrangers
        expr: sum by (job, instance, list) (rate(waitlist_ignored_acks_total{result="not_member"}[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Peers outside the quorum acknowledge requests in {{ $labels.list }}.
          description: >-
            This is normal for learners. Otherwise the nodes disagree about membership.
