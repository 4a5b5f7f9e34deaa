# Unit tests of alerts.yml: promtool test rules alerts_test.yml
rule_files:
  - alerts.yml

evaluation_interval: 1m

tests:
  - name: a quiet list fires nothing
    interval: 1m
    input_series:
      - {series: 'waitlist_parked{job="node", instance="a", list="writes"}', values: '3x40'}
      - {series: 'waitlist_running{job="node", instance="a", list="writes"}', values: '0 1 0 2 0x36'}
      - {series: 'waitlist_oldest_age_seconds{job="node", instance="a", list="writes"}', values: '0.01x40'}
      - {series: 'waitlist_added_total{job="node", instance="a", list="writes"}', values: '0+6000x40'}
      - {series: 'waitlist_refused_total{job="node", instance="a", list="writes"}', values: '0+6x40'}
      - {series: 'waitlist_ended_total{job="node", instance="a", list="writes", end="reached"}', values: '0+6000x40'}
      - {series: 'waitlist_ended_total{job="node", instance="a", list="writes", end="timed_out"}', values: '0+6x40'}
      - {series: 'waitlist_ended_total{job="node", instance="a", list="writes", end="unreachable"}', values: '0+6x40'}
      - {series: 'waitlist_peer_missing_total{job="node", instance="a", list="writes", peer="n3", end="timed_out"}', values: '0+6x40'}
      - {series: 'waitlist_callback_panics_total{job="node", instance="a", list="writes"}', values: '1x40'}
      - {series: 'waitlist_ignored_acks_total{job="node", instance="a", list="writes", result="unknown"}', values: '0+6000x40'}
      - {series: 'waitlist_ignored_acks_total{job="node", instance="a", list="writes", result="not_member"}', values: '0x40'}
      - {series: 'waitlist_ignored_acks_total{job="node", instance="a", list="writes", result="beyond"}', values: '0x40'}
      - {series: 'waitlist_peer_requests_total{job="node", instance="a", list="writes", peer="n3"}', values: '100+6000x40'}
      - {series: 'waitlist_peer_responses_total{job="node", instance="a", list="writes", peer="n3"}', values: '0+6000x40'}
      - {series: 'waitlist_peer_state{job="node", instance="a", list="writes", peer="n3", state="down"}', values: '0x29 1 0x9'}
      - {series: 'waitlist_peer_state{job="node", instance="a", list="writes", peer="n3", state="lagging"}', values: '0x28 1 1 0x9'}
      - {series: 'waitlist_quorum_at_risk{job="node", instance="a", list="writes"}', values: '0x28 1 1 0x9'}
      - {series: 'waitlist_ended_total{job="node", instance="a", list="writes", end="failed"}', values: '0x26 5000x13'}
    alert_rule_test:
      - {eval_time: 30m, alertname: WaitlistRequestsTimeOut, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistMostPeersLost, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistPeerDown, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistPeerSilent, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistPeerLagging, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistPeerFlapping, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistQuorumAtRisk, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistRequestsFail, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistPeerMissing, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistUnreachable, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistMostRequestsNacked, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistOldestTooOld, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistCallbacksBlock, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistRefusesRequests, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistRefusesMostRequests, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistCallbackPanics, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistAcksBeyondTheLog, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistAcksOfStrangers, exp_alerts: []}

  - name: a dead peer is named, and only it
    interval: 1m
    input_series:
      - {series: 'waitlist_ended_total{job="node", instance="a", list="writes", end="reached"}', values: '0+600x40'}
      - {series: 'waitlist_ended_total{job="node", instance="a", list="writes", end="timed_out"}', values: '0+60x40'}
      - {series: 'waitlist_peer_missing_total{job="node", instance="a", list="writes", peer="n2", end="timed_out"}', values: '0+12x40'}
      - {series: 'waitlist_peer_missing_total{job="node", instance="a", list="writes", peer="n3", end="timed_out"}', values: '0+60x40'}
      # Another node whose peers are equally slow: nobody to blame. Its callers block until their contexts end.
      - {series: 'waitlist_ended_total{job="node", instance="b", list="writes", end="reached"}', values: '0+600x40'}
      - {series: 'waitlist_ended_total{job="node", instance="b", list="writes", end="canceled"}', values: '0+60x40'}
      - {series: 'waitlist_peer_missing_total{job="node", instance="b", list="writes", peer="n2", end="canceled"}', values: '0+30x40'}
      - {series: 'waitlist_peer_missing_total{job="node", instance="b", list="writes", peer="n3", end="canceled"}', values: '0+30x40'}
    alert_rule_test:
      - eval_time: 4m # not before five minutes
        alertname: WaitlistRequestsTimeOut
        exp_alerts: []
      - eval_time: 20m
        alertname: WaitlistRequestsTimeOut
        exp_alerts:
          - exp_labels: {severity: warning, job: node, instance: a, list: writes}
            exp_annotations: &timeouts
              summary: More than 1% of the requests in the list writes time out or are canceled.
              description: >-
                Peers do not respond in time. A Wait whose context expires counts as canceled.
                If no alert names a peer, check the callers' deadlines, the network and the load on all peers.
          - exp_labels: {severity: warning, job: node, instance: b, list: writes}
            exp_annotations: *timeouts
      - eval_time: 20m
        alertname: WaitlistPeerMissing
        exp_alerts:
          - exp_labels: {severity: warning, job: node, instance: a, list: writes, peer: n3}
            exp_annotations:
              summary: Peer n3 is missing from most timeouts in writes.
              description: >-
                More than half of the requests that timed out had no response from this peer. Check its
                process, network and disk.

  - name: no quorum
    interval: 1m
    input_series:
      - {series: 'waitlist_ended_total{job="node", instance="a", list="writes", end="reached"}', values: '0+600x40'}
      - {series: 'waitlist_ended_total{job="node", instance="a", list="writes", end="unreachable"}', values: '0+60x40'}
    alert_rule_test:
      - eval_time: 20m
        alertname: WaitlistUnreachable
        exp_alerts:
          - exp_labels: {severity: critical, job: node, instance: a, list: writes}
            exp_annotations:
              summary: More than 1% of the requests in the list writes lose their quorum.
              description: >-
                Too many peers nack or are down to reach quorum. waitlist_peer_refused_total shows which.

  - name: errors blame every request, and later the peers
    interval: 1m
    input_series:
      - {series: 'waitlist_ended_total{job="node", instance="a", list="reads", end="unreachable"}', values: '0+60x40'}
      - {series: 'waitlist_request_errors_total{job="node", instance="a", list="reads"}', values: '0+60x25 1500x14'}
    alert_rule_test:
      - {eval_time: 20m, alertname: WaitlistUnreachable, exp_alerts: []}
      - eval_time: 20m
        alertname: WaitlistMostRequestsNacked
        exp_alerts:
          - exp_labels: {severity: critical, job: node, instance: a, list: reads}
            exp_annotations:
              summary: Most requests in the list reads fail with errors that blame the request.
              description: With TrackPeers, the debug page shows the errors. Look for full disks, expired credentials or a bad client.
      - {eval_time: 30m, alertname: WaitlistMostRequestsNacked, exp_alerts: []}
      - eval_time: 30m
        alertname: WaitlistUnreachable
        exp_alerts:
          - exp_labels: {severity: critical, job: node, instance: a, list: reads}
            exp_annotations:
              summary: More than 1% of the requests in the list reads lose their quorum.
              description: >-
                Too many peers nack or are down to reach quorum. waitlist_peer_refused_total shows which.

  - name: some reads find nothing, in a list that is watched and not instrumented
    interval: 1m
    input_series:
      - {series: 'waitlist_ended_total{job="node", instance="a", list="reads", end="reached"}', values: '0+600x40'}
      - {series: 'waitlist_ended_total{job="node", instance="a", list="reads", end="unreachable"}', values: '0+60x40'}
      - {series: 'waitlist_peer_failures_total{job="node", instance="a", list="reads", peer="n1"}', values: '0x40'}
    alert_rule_test:
      - {eval_time: 20m, alertname: WaitlistUnreachable, exp_alerts: []}

  # PeerDown ends what is parked at minute 10. After that each Add is rejected.
  - name: no quorum, and the peers are known to be down
    interval: 1m
    input_series:
      - {series: 'waitlist_ended_total{job="node", instance="a", list="writes", end="reached"}', values: '0+600x10 6000x30'}
      - {series: 'waitlist_ended_total{job="node", instance="a", list="writes", end="unreachable"}', values: '0x10 100x30'}
      - {series: 'waitlist_added_total{job="node", instance="a", list="writes"}', values: '0+600x10 6100x30'}
      - {series: 'waitlist_refused_total{job="node", instance="a", list="writes"}', values: '0x10 0+600x30'}
    alert_rule_test:
      - {eval_time: 13m, alertname: WaitlistUnreachable, exp_alerts: []}
      - {eval_time: 30m, alertname: WaitlistRefusesRequests, exp_alerts: []}
      - eval_time: 13m
        alertname: WaitlistRefusesMostRequests
        exp_alerts:
          - exp_labels: {severity: critical, job: node, instance: a, list: writes}
            exp_annotations:
              summary: More than 40% of the requests in the list writes are rejected, because of overload or an outage.
              description: >-
                If peers are lagging or busy, or the list is full, the cause is overload: lower the load or add
                capacity. Otherwise too many peers are down, or the list is closed. The error from Add says which.

  - name: both followers of an idle log are silent, and one scrape fails
    interval: 1m
    input_series:
      - {series: 'waitlist_peer_state{job="node", instance="a", list="log", peer="n1", state="ok"}', values: '1x9 stale 1x29'}
      - {series: 'waitlist_peer_state{job="node", instance="a", list="log", peer="n2", state="silent"}', values: '1x9 stale 1x9 0x19'}
      - {series: 'waitlist_peer_state{job="node", instance="a", list="log", peer="n3", state="silent"}', values: '1x9 stale 1x9 0x19'}
      - {series: 'waitlist_quorum_at_risk{job="node", instance="a", list="log"}', values: '1x9 stale 1x9 0x19'}
    alert_rule_test:
      - eval_time: 5m
        alertname: WaitlistMostPeersLost
        exp_alerts:
          - exp_labels: {severity: critical, job: node, instance: a, list: log}
            exp_annotations:
              summary: More than half of the peers of log are silent or down.
              description: >-
                A request that needs a majority of them cannot succeed. The debug page shows the cause for each peer.
                Check peer n2. Check peer n3.
    promql_expr_test:
      - eval_time: 40m
        expr: sum by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        exp_samples:
          - {labels: '{alertname="WaitlistMostPeersLost"}', value: 20} # each of the minutes 2 to 21

  - name: most peers that have a label are silent, but others have none
    interval: 1m
    input_series:
      - {series: 'waitlist_peer_state{job="node", instance="a", list="reads", peer="n1", state="silent"}', values: '1x20'}
      - {series: 'waitlist_peer_state{job="node", instance="a", list="reads", peer="n2", state="silent"}', values: '1x20'}
      - {series: 'waitlist_peer_state{job="node", instance="a", list="reads", peer="other", state="ok"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 20m, alertname: WaitlistMostPeersLost, exp_alerts: []}

  - name: a peer goes down again and again, and another twice
    interval: 1m
    input_series:
      - {series: 'waitlist_peer_down{job="node", instance="a", list="writes", peer="n2"}', values: '0 1 0 0 1 0x25'}
      - {series: 'waitlist_peer_down{job="node", instance="a", list="writes", peer="n3"}', values: '0 1 0 0 1 0 0 1 0x22'}
    alert_rule_test:
      - eval_time: 10m
        alertname: WaitlistPeerFlapping
        exp_alerts:
          - exp_labels: {severity: warning, job: node, instance: a, list: writes, peer: n3}
            exp_annotations:
              summary: Peer n3 of writes keeps going down.
              description: It has been marked down, or has fallen silent, at least three times in 15 minutes. Look for a crash loop or a bad link.
      - {eval_time: 25m, alertname: WaitlistPeerFlapping, exp_alerts: []}

  - name: a request that nothing ends
    interval: 1m
    input_series:
      - {series: 'waitlist_oldest_age_seconds{job="node", instance="a", list="writes"}', values: '0+60x40'}
    alert_rule_test:
      - {eval_time: 10m, alertname: WaitlistOldestTooOld, exp_alerts: []}
      - eval_time: 11m
        alertname: WaitlistOldestTooOld
        exp_alerts:
          - exp_labels: {severity: critical, job: node, instance: a, list: writes}
            exp_annotations:
              summary: A request in the list writes has waited for 11m 0s.
              description: >-
                No response or timeout has ended it. The debug page shows its key and the missing peers.
                If long waits are expected, exempt the list. With ManualSweep, check that the list is
                still swept.

  - name: callbacks that block
    interval: 1m
    input_series:
      # One callback holds everything.
      - {series: 'waitlist_running{job="node", instance="a", list="writes"}', values: '1x40'}
      - {series: 'waitlist_ended_total{job="node", instance="a", list="writes", end="reached"}', values: '7x40'}
      # Callbacks pile up while requests continue.
      - {series: 'waitlist_running{job="node", instance="b", list="writes"}', values: '0+50x40'}
      - {series: 'waitlist_ended_total{job="node", instance="b", list="writes", end="reached"}', values: '0+600x40'}
      # Busy, but they return.
      - {series: 'waitlist_running{job="node", instance="c", list="writes"}', values: '2x40'}
      - {series: 'waitlist_ended_total{job="node", instance="c", list="writes", end="reached"}', values: '0+600x40'}
    alert_rule_test:
      - eval_time: 30m
        alertname: WaitlistCallbacksBlock
        exp_alerts:
          - exp_labels: {severity: critical, job: node, instance: a, list: writes}
            exp_annotations: &callbacks
              summary: Callbacks of writes do not return.
              description: >-
                A callback blocks the goroutine that ended its request, or the executor's. Take
                a goroutine profile and look for the callback.
          - exp_labels: {severity: critical, job: node, instance: b, list: writes}
            exp_annotations: *callbacks

  - name: a full list
    interval: 1m
    input_series:
      - {series: 'waitlist_added_total{job="node", instance="a", list="writes"}', values: '0+600x40'}
      - {series: 'waitlist_refused_total{job="node", instance="a", list="writes"}', values: '0+60x40'}
      - {series: 'waitlist_ended_total{job="node", instance="a", list="writes", end="reached"}', values: '0x40'} # they wait long
      # One that rejects everything, as a closed one does.
      - {series: 'waitlist_added_total{job="node", instance="b", list="writes"}', values: '0x40'}
      - {series: 'waitlist_refused_total{job="node", instance="b", list="writes"}', values: '0+60x40'}
    alert_rule_test:
      - eval_time: 20m
        alertname: WaitlistRefusesMostRequests
        exp_alerts:
          - exp_labels: {severity: critical, job: node, instance: b, list: writes}
            exp_annotations:
              summary: More than 40% of the requests in the list writes are rejected, because of overload or an outage.
              description: >-
                If peers are lagging or busy, or the list is full, the cause is overload: lower the load or add
                capacity. Otherwise too many peers are down, or the list is closed. The error from Add says which.
      - eval_time: 20m
        alertname: WaitlistRefusesRequests
        exp_alerts:
          - exp_labels: {severity: warning, job: node, instance: a, list: writes}
            exp_annotations:
              summary: More than 1% of the requests in the list writes are rejected.
              description: >-
                If peers are lagging or busy, or the list is full, the cause is overload. Otherwise peers are down,
                keys are duplicated, or the list is closed. The error from Add says which.

  - name: a node rejects requests while it shuts down, and is gone for a while
    interval: 1m
    input_series:
      - {series: 'waitlist_ended_total{job="node", instance="a", list="writes", end="reached"}', values: '0+60x9 550 stale _ 0+60x9'}
      - {series: 'waitlist_added_total{job="node", instance="a", list="writes"}', values: '0+60x9 550 stale _ 0+60x9'}
      - {series: 'waitlist_refused_total{job="node", instance="a", list="writes"}', values: '0x8 10 60 stale _ 0x9'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'max_over_time(ALERTS{severity="critical"}[1h])', exp_samples: []}

  - name: bugs in the program and in peers
    interval: 1m
    input_series:
      - {series: 'waitlist_callback_panics_total{job="node", instance="a", list="writes"}', values: '0x5 1x40'}
      - {series: 'waitlist_ignored_acks_total{job="node", instance="a", list="log", result="beyond"}', values: '0x5 1x40'}
      - {series: 'waitlist_ignored_acks_total{job="node", instance="a", list="log", result="not_member"}', values: '0+60x40'}
    alert_rule_test:
      - eval_time: 10m
        alertname: WaitlistCallbackPanics
        exp_alerts:
          - exp_labels: {severity: critical, job: node, instance: a, list: writes}
            exp_annotations:
              summary: A callback of writes panicked.
              description: The program has a bug. Options.OnPanic is called with the value and the stack.
      - eval_time: 10m
        alertname: WaitlistAcksBeyondTheLog
        exp_alerts:
          - exp_labels: {severity: critical, job: node, instance: a, list: log}
            exp_annotations:
              summary: A peer of log has entries that the leader never appended.
              description: >-
                An ack that does not fit the log was ignored. The peer's log has diverged, or the ack is
                from another term.
      - {eval_time: 10m, alertname: WaitlistAcksOfStrangers, exp_alerts: []}
      - eval_time: 30m
        alertname: WaitlistAcksOfStrangers
        exp_alerts:
          - exp_labels: {severity: warning, job: node, instance: a, list: log}
            exp_annotations:
              summary: Peers outside the quorum acknowledge requests in the list log.
              description: >-
                This is normal for learners. Otherwise the nodes disagree about membership.

  - name: sessions end and strangers ack, which lasts on one node, and ends shortly before the alerts on the other
    interval: 1m
    input_series:
      - {series: 'waitlist_ended_total{job="node", instance="a", list="writes", end="session_ended"}', values: '0+60x30'}
      - {series: 'waitlist_ignored_acks_total{job="node", instance="a", list="log", result="not_member"}', values: '0+60x17 1020 1020 1080x10'}
      - {series: 'waitlist_ended_total{job="node", instance="b", list="writes", end="session_ended"}', values: '0+60x9 540x20'}
      - {series: 'waitlist_ignored_acks_total{job="node", instance="b", list="log", result="not_member"}', values: '0+60x14 840x15'}
    promql_expr_test:
      - eval_time: 20m
        expr: sum by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        exp_samples:
          - {labels: '{alertname="WaitlistRequestsFail", instance="a"}', value: 10} # each of the minutes 11 to 20
          - {labels: '{alertname="WaitlistAcksOfStrangers", instance="a"}', value: 5} # 16 to 20

  - name: a divergence before the first scrape
    interval: 1m
    input_series:
      - {series: 'waitlist_ignored_acks_total{job="node", instance="a", list="log", result="beyond"}', values: '_x15 1x30'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count(ALERTS{alertname="WaitlistAcksBeyondTheLog"})', exp_samples: [{labels: '{}', value: 1}]}
      - {eval_time: 30m, expr: ALERTS, exp_samples: []}

  - name: unhealthy peers and failing sends
    interval: 1m
    input_series:
      - {series: 'waitlist_peer_state{job="node", instance="a", list="writes", peer="n1", state="down"}', values: '1x40'}
      - {series: 'waitlist_peer_state{job="node", instance="a", list="writes", peer="n2", state="silent"}', values: '1x40'}
      - {series: 'waitlist_peer_state{job="node", instance="a", list="writes", peer="n3", state="lagging"}', values: '1x40'}
      - {series: 'waitlist_quorum_at_risk{job="node", instance="a", list="writes"}', values: '1x40'}
      - {series: 'waitlist_ended_total{job="node", instance="a", list="writes", end="send_failed"}', values: '0+60x40'}
      - {series: 'waitlist_ended_total{job="node", instance="b", list="writes", end="send_failed"}', values: '0+60x40'}
      - {series: 'waitlist_ended_total{job="node", instance="b", list="writes", end="reached"}', values: '0+600x40'}
    alert_rule_test:
      - eval_time: 15m
        alertname: WaitlistPeerDown
        exp_alerts:
          - exp_labels: {severity: warning, job: node, instance: a, list: writes, peer: n1}
            exp_annotations:
              summary: Peer n1 of writes is down.
              description: The debug page shows the reason. If the peer has left for good, retire it with Peers.Retire, Group.Prune or the steps in the godoc of PeerUp.
      - eval_time: 15m
        alertname: WaitlistPeerSilent
        exp_alerts:
          - exp_labels: {severity: warning, job: node, instance: a, list: writes, peer: n2}
            exp_annotations:
              summary: Peer n2 of writes does not respond.
              description: >-
                It has no working connection, sends neither acks nor nacks or, under CancelUnused, no longer
                keeps up with the other peers. The debug page says which.
      - eval_time: 15m
        alertname: WaitlistPeerLagging
        exp_alerts:
          - exp_labels: {severity: warning, job: node, instance: a, list: writes, peer: n3}
            exp_annotations:
              summary: Peer n3 lags in writes.
              description: >-
                It does not keep up. For a log, waitlist_peer_lag shows how far it is behind. For a
                connection, the debug page says whether it misses requests.
      - eval_time: 15m
        alertname: WaitlistQuorumAtRisk
        exp_alerts:
          - exp_labels: {severity: info, job: node, instance: a, list: writes}
            exp_annotations:
              summary: One more failure would stop commits in writes.
              description: A member lags or is silent, and no other can be spared. Do not restart another until it has caught up.
      - eval_time: 15m
        alertname: WaitlistRequestsFail
        exp_alerts:
          - exp_labels: {severity: warning, job: node, instance: b, list: writes}
            exp_annotations:
              summary: More than 5% of the requests in the list writes fail on this node.
              description: Sends fail, sessions end, or the application aborts requests. See waitlist_ended_total by end.
          - exp_labels: {severity: critical, job: node, instance: a, list: writes}
            exp_annotations:
              summary: Most requests in the list writes fail on this node.
              description: Sends fail, peers return fatal errors, or the application aborts requests. See waitlist_ended_total by end.

  - name: a new instance that is busy in its first scrape
    interval: 1m
    input_series:
      - {series: 'waitlist_running{job="node", instance="a", list="writes"}', values: '150 0x20'}
    alert_rule_test:
      - {eval_time: 0m, alertname: WaitlistCallbacksBlock, exp_alerts: []}

  - name: a peer of an exempt list that nacks a few requests, then all
    interval: 1m
    input_series:
      - {series: 'waitlist_parked{job="node", instance="a", list="longpoll"}', values: '3x40'}
      - {series: 'waitlist_peer_requests_total{job="node", instance="a", list="longpoll", peer="n3"}', values: '0+600x40'}
      - {series: 'waitlist_peer_refused_total{job="node", instance="a", list="longpoll", peer="n3"}', values: '0+60x19 1200+600x20'}
      - {series: 'waitlist_peer_state{job="node", instance="a", list="longpoll", peer="n3", state="failing"}', values: '1x40'}
    alert_rule_test:
      - {eval_time: 20m, alertname: WaitlistPeerNacks, exp_alerts: []}
      - eval_time: 30m
        alertname: WaitlistPeerNacks
        exp_alerts:
          - exp_labels: {severity: warning, job: node, instance: a, list: longpoll, peer: n3}
            exp_annotations:
              summary: Peer n3 nacks most requests in the list longpoll.
              description: It fails fast, as with a refused connection or a full disk. The quorum may still hide this from clients.

  - name: a peer that keeps failing or stays slow fires, and a restart does not
    interval: 1m
    input_series:
      - {series: 'waitlist_peer_successes_total{job="node", instance="a", list="writes", peer="n3"}', values: '0+800x40'}
      - {series: 'waitlist_peer_failures_total{job="node", instance="a", list="writes", peer="n3"}', values: '0x4 900x14 900+200x20'}
      - {series: 'waitlist_peer_slowed{job="node", instance="a", list="writes", peer="n2"}', values: '0x4 1 1 0x12 1x20'}
      - {series: 'waitlist_peer_state{job="node", instance="a", list="writes", peer="n2", state="slow"}', values: '0x4 1 1 0x12 1x20'}
      - {series: 'waitlist_peer_state{job="node", instance="a", list="writes", peer="n3", state="failing"}', values: '0x4 1 1 0x12 1x20'}
    alert_rule_test:
      - {eval_time: 10m, alertname: WaitlistPeerFailing, exp_alerts: []}
      - {eval_time: 10m, alertname: WaitlistPeerSlow, exp_alerts: []}
      - eval_time: 30m
        alertname: WaitlistPeerFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: node, instance: a, list: writes, peer: n3}
            exp_annotations:
              summary: Peer n3 is failing in writes.
              description: The debug page shows its last error. The quorum may still hide this from clients.
      - eval_time: 30m
        alertname: WaitlistPeerSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: node, instance: a, list: writes, peer: n2}
            exp_annotations:
              summary: Peer n2 has become slow in writes.
              description: It is much slower than the other peers, and than it used to be. Check its load, disk and network.

  - name: all nodes of a job are dead, which is no news for a job without lists or with a live node
    interval: 1m
    input_series:
      - {series: 'up{job="node", instance="a"}', values: '1x5 0x90 1x5'}
      - {series: 'up{job="node", instance="b"}', values: '1 1 0 1 1 1 0x95'}
      - {series: 'waitlist_parked{job="node", instance="a", list="writes"}', values: '0x5 stale _x90 0x5'}
      - {series: 'up{job="web", instance="a"}', values: '1x5 0x95'}
    alert_rule_test:
      - {eval_time: 3m, alertname: WaitlistAllNodesDown, exp_alerts: []}
      - {eval_time: 6m, alertname: WaitlistAllNodesDown, exp_alerts: []}
      - eval_time: 7m
        alertname: WaitlistAllNodesDown
        exp_alerts:
          - exp_labels: {severity: critical, job: node}
            exp_annotations:
              summary: No node of the job node can be scraped.
              description: All are dead or cut off from Prometheus, so no other alert about their lists can fire.
    promql_expr_test:
      - eval_time: 100m
        expr: sum by (alertname, job) (count_over_time(ALERTS{alertstate="firing"}[2h]))
        exp_samples:
          - {labels: '{alertname="WaitlistAllNodesDown", job="node"}', value: 90} # each of the minutes 7 to 96
