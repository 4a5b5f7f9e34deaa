# Alert rules for waiting lists. Adjust the thresholds to your service.
# Checked and tested with promtool; see alerts_test.yml.
#
# Keep the rules in one group and in this order: each reads the results of those above it.
groups:
  - name: waitlist
    rules:
      # Lists whose requests wait long and time out by design are exempt from the alerts on
      # timeouts, ended sessions, age, missing, silent, failing or slow peers, and lagging connections.
      # Put "longpoll" in the name of such a list, or add its name to this pattern.
      - record: list:waitlist_parked:exempt
        expr: max by (job, instance, list) (waitlist_parked{list=~"(?i).*long.?poll.*"})

      # ---- How many calls fail, and why ----
      # The label "cause" is timeout, unreachable, nacked (by errors that blame the request), failed or rejected.

      # Errors that blame the request, such as "not found", also end it as unreachable. They are deducted. Only an
      # instrumented list counts them. One that is merely watched has no outage while its peers hardly ever fail.
      - record: list:waitlist_ended_total:outages5m
        expr: |
          sum by (job, instance, list) (increase(waitlist_ended_total{end="unreachable"}[5m]))
            - sum by (job, instance, list) (increase(waitlist_request_errors_total[5m]))
            or sum by (job, instance, list) (increase(waitlist_ended_total{end="unreachable"}[5m]))
              unless sum by (job, instance, list) (rate(waitlist_peer_failures_total[5m]))
                <= 0.01 * sum by (job, instance, list) (rate(waitlist_ended_total[5m]))

      # Calls by end, with "rejected" as one more end.
      - record: list:waitlist_calls:increase5m
        expr: |
          sum by (job, instance, list, end) (
            increase(waitlist_ended_total[5m]) or label_replace(increase(waitlist_refused_total[5m]), "end", "rejected", "", ""))

      - record: list:waitlist_failures:increase5m
        expr: |
          sum by (job, instance, list, cause) (
            label_replace(list:waitlist_calls:increase5m{end=~"timed_out|canceled"}, "cause", "timeout", "", "")
              unless on (job, instance, list) list:waitlist_parked:exempt
            or label_replace(list:waitlist_calls:increase5m{end=~"failed|send_failed|truncated|closed"}, "cause", "failed", "", "")
            or label_replace(list:waitlist_calls:increase5m{end="rejected"}, "cause", "rejected", "", "")
            or label_replace(list:waitlist_ended_total:outages5m, "cause", "unreachable", "", "")
            or label_replace(list:waitlist_calls:increase5m{end="unreachable"} - ignoring (end) list:waitlist_ended_total:outages5m
              or ignoring (end) list:waitlist_calls:increase5m{end="unreachable"}, "cause", "nacked", "", ""))

      # Rejections are compared with the requests that were accepted, since those may take long to end.
      - record: list:waitlist_failures:ratio5m
        expr: |
          list:waitlist_failures:increase5m{cause!="rejected"}
            / on (job, instance, list) group_left () (sum by (job, instance, list) (list:waitlist_calls:increase5m) > 0)
          or list:waitlist_failures:increase5m{cause="rejected"}
            / on (job, instance, list) group_left () (sum by (job, instance, list) (
              list:waitlist_calls:increase5m{end="rejected"} or increase(waitlist_added_total[5m])) > 0)

      # The next three rules do the same for the last minute. If it has only one scrape, two minutes stand in, unless the target is gone.
      - record: list:waitlist_calls:rate1m
        expr: |
          sum by (job, instance, list, end) (
            rate(waitlist_ended_total[1m]) or rate(waitlist_ended_total[2m])
              or label_replace(rate(waitlist_refused_total[1m]) or rate(waitlist_refused_total[2m]), "end", "rejected", "", ""))
            and on (job, instance, list) waitlist_ended_total

      - record: list:waitlist_ended_total:outage_rate1m
        expr: |
          sum by (job, instance, list) (list:waitlist_calls:rate1m{end="unreachable"})
            - sum by (job, instance, list) (rate(waitlist_request_errors_total[1m]) or rate(waitlist_request_errors_total[2m]))
            or sum by (job, instance, list) (list:waitlist_calls:rate1m{end="unreachable"}) and list:waitlist_ended_total:outages5m

      - record: list:waitlist_failures:ratio1m
        expr: |
          sum by (job, instance, list, cause) (
            label_replace(list:waitlist_calls:rate1m{end=~"timed_out|canceled"}, "cause", "timeout", "", "")
              unless on (job, instance, list) list:waitlist_parked:exempt
            or label_replace(list:waitlist_calls:rate1m{end=~"failed|send_failed|truncated|closed"}, "cause", "failed", "", "")
            or label_replace(list:waitlist_ended_total:outage_rate1m, "cause", "unreachable", "", "")
            or label_replace(list:waitlist_calls:rate1m{end="unreachable"} - ignoring (end) list:waitlist_ended_total:outage_rate1m
              or ignoring (end) list:waitlist_calls:rate1m{end="unreachable"}, "cause", "nacked", "", "")
          ) / on (job, instance, list) group_left () (sum by (job, instance, list) (list:waitlist_calls:rate1m) > 0)
          or sum by (job, instance, list, cause) (label_replace(list:waitlist_calls:rate1m{end="rejected"}, "cause", "rejected", "", ""))
            / on (job, instance, list) group_left () (sum by (job, instance, list) (
              list:waitlist_calls:rate1m{end="rejected"} or rate(waitlist_added_total[1m]) or rate(waitlist_added_total[2m])) > 0)

      # ---- What still happens ----
      # A window remembers a fault for minutes after its repair, and so does a peer's state under
      # light traffic. An alert that rests on either therefore begins only while a counter shows
      # that the fault goes on.

      # All calls so far under the cause "any", and the failed ones under their causes. "nacked"
      # includes "unreachable".
      - record: list:waitlist_calls:total
        expr: |
          sum by (job, instance, list, cause) (
            label_replace(waitlist_ended_total or waitlist_refused_total, "cause", "any", "", "")
            or label_replace(waitlist_ended_total{end=~"timed_out|canceled"}, "cause", "timeout", "", "")
            or label_replace(waitlist_ended_total{end=~"failed|send_failed|truncated|closed"}, "cause", "failed", "", "")
            or label_replace(waitlist_ended_total{end="session_ended"}, "cause", "session_ended", "", "")
            or label_replace(waitlist_refused_total, "cause", "rejected", "", "")
            or label_replace(waitlist_ended_total{end="unreachable"}, "cause", "nacked", "", "")
            or label_replace(waitlist_ended_total{end="unreachable"} or -waitlist_request_errors_total, "cause", "unreachable", "", ""))

      # The causes of over 1% of the calls since the latest evaluation that is at least 30 seconds
      # old. The window of a rate would be too long for frequent evaluations, or too short for rare
      # ones.
      - record: list:waitlist_calls:recent
        expr: |
          (list:waitlist_calls:total - list:waitlist_calls:total offset 30s > 0)
            > ignoring (cause) group_left () 0.01 * (list:waitlist_calls:total{cause="any"} - list:waitlist_calls:total offset 30s)

      # Each peer's counters, and how much they have risen in that same time.
      - record: peer:waitlist_peer_counters:total
        expr: |
          sum by (job, instance, list, peer, counter) (
            label_replace(waitlist_peer_requests_total, "counter", "requests", "", "")
            or label_replace(waitlist_peer_successes_total, "counter", "successes", "", "")
            or label_replace(waitlist_peer_rpc_time_seconds_total, "counter", "seconds", "", "")
            or label_replace(waitlist_peer_failures_total, "counter", "failures", "", "")
            or label_replace(waitlist_peer_refused_total, "counter", "nacks", "", "")
            or label_replace(waitlist_peer_missing_total{end=~"timed_out|canceled"}, "counter", "missing", "", ""))

      - record: peer:waitlist_peer_counters:recent
        expr: peer:waitlist_peer_counters:total - peer:waitlist_peer_counters:total offset 30s

      # When each symptom began. A warning that rests on a window records its condition as a
      # symptom, and waits by this rule. With "for", it would either begin after the repair, or
      # start its wait again in each pause between two calls.
      - record: alert:waitlist_symptom:since
        expr: alert:waitlist_symptom:since and alert:waitlist_symptom or floor(timestamp(alert:waitlist_symptom))

      # ---- How many peers are lost ----

      # The peers that are down, or silent in a list that is not exempt. A learner outside a log's quorum counts neither here nor below.
      - record: peer:waitlist_peer_state:lost
        expr: |
          max by (job, instance, list, peer) (
            waitlist_peer_state{state="down"}
              or waitlist_peer_state{state="silent"} unless on (job, instance, list) list:waitlist_parked:exempt) == 1
            unless on (job, instance, list, peer) waitlist_peer_in_quorum == 0

      # The lost peers that are known to be lost now. The state of a peer with a connection, which
      # exports waitlist_peer_lagging, follows a repair even without traffic. TrackPeers keeps any
      # other peer silent until enough calls have succeeded.
      - record: peer:waitlist_peer_state:still_lost
        expr: |
          peer:waitlist_peer_state:lost unless on (job, instance, list, peer) (
            peer:waitlist_peer_counters:recent{counter="successes"} >= ignoring (counter) 0.75 * peer:waitlist_peer_counters:recent{counter="requests"}
              unless on (job, instance, list, peer) (waitlist_peer_lagging or waitlist_peer_state{state="down"} == 1))

      # The number of a list's peers, if the metrics show all of them. A list without TrackPeers or connections shows only
      # the peers that are down, and the label "other" stands for any number of peers.
      - record: list:waitlist_peers:count
        expr: |
          count by (job, instance, list) (
            group by (job, instance, list, peer) (waitlist_peer_state) unless on (job, instance, list, peer) waitlist_peer_in_quorum == 0)
            and on (job, instance, list) (waitlist_peer_silent or waitlist_peer_state{state!="down"} == 1)
            unless on (job, instance, list) waitlist_peer_state{peer="other"}

      # 1 if more than half of a list's peers are lost, and otherwise 0.
      - record: list:waitlist_peers:most_lost
        expr: |
          count by (job, instance, list) (peer:waitlist_peer_state:lost) > bool list:waitlist_peers:count / 2
            or 0 * list:waitlist_peers:count

      # The lists that have lost most peers for one minute, or for two if the peers have no
      # connections.
      - record: list:waitlist_peers:most_lost_for_long
        expr: |
          list:waitlist_peers:most_lost == 1
            and count by (job, instance, list) (peer:waitlist_peer_state:still_lost) > list:waitlist_peers:count / 2
            and (
              list:waitlist_peers:most_lost offset 1m == 1 and min_over_time(list:waitlist_peers:most_lost[1m]) == 1
                and on (job, instance, list) waitlist_peer_lagging
              or list:waitlist_peers:most_lost offset 2m == 1 and min_over_time(list:waitlist_peers:most_lost[2m]) == 1)

      # ---- Outages: one critical alert for each list ----
      # These alerts have no "for", because it would start again whenever the cause changes. The records do the waiting.

      # The share of the last minute's calls that failed, whatever the cause. A run of "not found" is no outage, so errors
      # that blame the request count only if they make a peer fail, as a full disk does.
      - record: list:waitlist_outage:ratio1m
        expr: |
          sum by (job, instance, list) (
            list:waitlist_failures:ratio1m{cause!="nacked"}
              or list:waitlist_failures:ratio1m and on (job, instance, list) (
                waitlist_peer_state{state="failing"} == 1
                  unless ignoring (state) rate(waitlist_peer_failures_total[2m]) > 0.03 * rate(waitlist_peer_successes_total[2m])))

      # 1 if a cause has failed too many calls in five minutes, and has not mostly stopped since. This finds partial
      # outages, and those under thin traffic.
      - record: list:waitlist_outage:severe5m
        expr: |
          group by (job, instance, list, cause) (
            (list:waitlist_failures:ratio5m > 0.5 and list:waitlist_failures:increase5m > 3
              or list:waitlist_failures:ratio5m{cause="unreachable"} > 0.01 and list:waitlist_failures:increase5m > 10)
              unless avg_over_time(list:waitlist_failures:ratio1m[1m15s]) < list:waitlist_failures:ratio5m / 4)
            or 0 * list:waitlist_failures:increase5m

      # The causes that deserve a page, with their shares. In the first clause, more than 60% of the
      # calls have failed for a minute, which outlasts the burst of a leader change and may span a
      # pause in the calls, or they fail while most peers are lost. In the second, more than 40%
      # have been rejected for two minutes. Twice the capacity, where half are rejected, is then
      # clearly an outage and does not begin as a warning. In the last, one cause has been severe
      # for 1, 2 or 5 minutes, or calls lose their quorum in one burst after another. That clause
      # ends about two minutes after the last call, so that a page does not outlast a repair.
      - record: list:waitlist_outage:causes
        expr: |
          list:waitlist_failures:ratio1m > 0.1 and on (job, instance, list) (
            (list:waitlist_outage:ratio1m and last_over_time(list:waitlist_outage:ratio1m[1h] offset 1m) > 0.6
                and min_over_time(list:waitlist_outage:ratio1m[1m]) > 0.6
              or list:waitlist_outage:ratio1m > 0.6 and list:waitlist_peers:most_lost_for_long)
              and sum by (job, instance, list) (list:waitlist_failures:increase5m) > 3)
          or list:waitlist_failures:ratio1m{cause="rejected"}
            and list:waitlist_failures:ratio1m offset 2m > 0.4 and min_over_time(list:waitlist_failures:ratio1m[2m]) > 0.4
            and list:waitlist_failures:increase5m > 3
          or list:waitlist_failures:ratio5m and list:waitlist_outage:severe5m == 1 and (
            list:waitlist_outage:severe5m{cause="unreachable"} offset 1m == 1 and min_over_time(list:waitlist_outage:severe5m[1m]) == 1
            or list:waitlist_outage:severe5m{cause=~"timeout|rejected"} offset 2m == 1 and min_over_time(list:waitlist_outage:severe5m[2m]) == 1
            or list:waitlist_outage:severe5m offset 5m == 1 and min_over_time(list:waitlist_outage:severe5m[5m]) == 1
            or max_over_time(list:waitlist_outage:severe5m{cause="unreachable"}[4m] offset 1m) == 1
              and avg_over_time(list:waitlist_failures:ratio1m[1m15s]) > 0.01)
            unless on (job, instance, list) sum by (job, instance, list) (max_over_time(list:waitlist_calls:rate1m[1m15s])) == 0

      # The lists whose outage, if they have one, is not over: many calls still fail, or most peers
      # are still lost. Rare calls show that only now and then, so the peers count for two minutes
      # after each such call.
      - record: list:waitlist_outage:continues
        expr: |
          avg_over_time(list:waitlist_outage:ratio1m[1m30s]) > 0.3
          or max_over_time(list:waitlist_peers:most_lost[1m15s]) == 1
            and count by (job, instance, list) (max_over_time(peer:waitlist_peer_state:still_lost[2m]))
              > last_over_time(list:waitlist_peers:count[1m15s]) / 2

      # One cause for each list, so that an outage pages once. The first of these that applies is the cause:
      #   1. The cause that the outage began with, until the outage is over.
      #   2. "peers", if the calls of a log fail while most of its members are lost. A log knows its quorum, so that is why.
      #   3. The cause that fails the most calls, if calls still fail for one of the causes.
      #   4. "peers", if most peers have been lost for long enough. This needs no traffic.
      #   5. "nacked", which gives way to any other cause, since a list may always have such errors.
      - record: list:waitlist_outage
        expr: |
          list:waitlist_outage{cause!="nacked"} and on (job, instance, list) (
            list:waitlist_outage:causes{cause!="nacked"} or list:waitlist_outage:continues)
          or on (job, instance, list) label_replace(
            list:waitlist_peers:most_lost == 1 and on (job, instance, list) waitlist_peer_in_quorum
              and on (job, instance, list) list:waitlist_outage:causes, "cause", "peers", "", "")
          or on (job, instance, list) topk by (job, instance, list) (1, list:waitlist_outage:causes{cause!="nacked"})
            and on (job, instance, list) (list:waitlist_outage:causes and list:waitlist_calls:recent)
          or on (job, instance, list) label_replace(list:waitlist_peers:most_lost_for_long, "cause", "peers", "", "")
          or on (job, instance, list) list:waitlist_outage:causes{cause="nacked"}
            and on (job, instance, list) (list:waitlist_calls:recent{cause="nacked"} or list:waitlist_outage)
          or on (job, instance, list) list:waitlist_outage and on (job, instance, list) list:waitlist_outage:continues

      - alert: WaitlistMostPeersLost
        expr: max by (job, instance, list) (list:waitlist_outage{cause="peers"})
        labels:
          severity: critical
        annotations:
          summary: More than half of the peers of {{ $labels.list }} are silent or down.
          description: >-
            A request that needs a majority of them cannot succeed. The debug page shows the cause for each peer.
            {{- range printf "peer:waitlist_peer_state:lost{job=%q, instance=%q, list=%q}" $labels.job $labels.instance $labels.list
              | query | sortByLabel "peer" }} Check peer {{ .Labels.peer }}.{{ end }}

      - alert: WaitlistRequestsTimeOut
        expr: max by (job, instance, list) (list:waitlist_outage{cause="timeout"})
        labels:
          severity: critical
        annotations:
          summary: Most requests in the list {{ $labels.list }} time out or are canceled.
          description: Too few peers respond in time. The debug page names them. If they are lagging, the cause is overload.

      - alert: WaitlistUnreachable
        expr: max by (job, instance, list) (list:waitlist_outage{cause="unreachable"})
        labels:
          severity: critical
        annotations:
          summary: More than 1% of the requests in the list {{ $labels.list }} lose their quorum.
          description: >-
            Too many peers nack or are down to reach quorum. waitlist_peer_refused_total shows which.

      - alert: WaitlistMostRequestsNacked
        expr: max by (job, instance, list) (list:waitlist_outage{cause="nacked"})
        labels:
          severity: critical
        annotations:
          summary: Most requests in the list {{ $labels.list }} fail with errors that blame the request.
          description: With TrackPeers, the debug page shows the errors. Look for full disks, expired credentials or a bad client.

      - alert: WaitlistRequestsFail
        expr: max by (job, instance, list) (list:waitlist_outage{cause="failed"})
        labels:
          severity: critical
        annotations:
          summary: Most requests in the list {{ $labels.list }} fail on this node.
          description: Sends fail, peers return fatal errors, or the application aborts requests. See waitlist_ended_total by end.

      - alert: WaitlistRefusesMostRequests
        expr: max by (job, instance, list) (list:waitlist_outage{cause="rejected"})
        labels:
          severity: critical
        annotations:
          summary: More than 40% of the requests in the list {{ $labels.list }} are rejected, because of overload or an outage.
          description: >-
            If peers are lagging or busy, or the list is full, the cause is overload: lower the load or add
            capacity. Otherwise too many peers are down, or the list is closed. The error from Add says which.

      # A dead node exports nothing, so only its peers can report it. The last clause keeps the
      # alert firing after the hour.
      - alert: WaitlistAllNodesDown
        expr: |
          max by (job) (up) == 0 and on (job) (last_over_time(waitlist_parked[1h]) or ALERTS{alertname="WaitlistAllNodesDown"})
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: No node of the job {{ $labels.job }} can be scraped.
          description: All are dead or cut off from Prometheus, so no other alert about their lists can fire.

      # ---- Lesser trouble of a list's clients ----
      # Each is quiet during an outage, and a warning also while another of these fires.

      - alert: WaitlistOldestTooOld
        expr: |
          max by (job, instance, list) (waitlist_oldest_age_seconds) > 600
            unless on (job, instance, list) list:waitlist_parked:exempt
            unless on (job, instance, list) list:waitlist_outage
        labels:
          severity: critical
        annotations:
          summary: A request in the list {{ $labels.list }} has waited for {{ $value | humanizeDuration }}.
          description: >-
            No response or timeout has ended it. The debug page shows its key and the missing peers.
            If long waits are expected, exempt the list. With ManualSweep, check that the list is
            still swept.

      - record: alert:waitlist_symptom
        labels: {symptom: timeouts}
        expr: |
          max by (job, instance, list) (list:waitlist_failures:ratio5m{cause="timeout"}) > 0.01
            unless on (job, instance, list) list:waitlist_outage

      - alert: WaitlistRequestsTimeOut
        expr: |
          max by (job, instance, list) (alert:waitlist_symptom{symptom="timeouts"} and time() - alert:waitlist_symptom:since >= 5 * 60)
            and on (job, instance, list) (list:waitlist_calls:recent{cause="timeout"} or ALERTS{alertname="WaitlistRequestsTimeOut"})
            unless on (job, instance, list) ALERTS{alertname=~"Waitlist(RequestsFail|RefusesRequests|OldestTooOld)", alertstate="firing"}
        labels:
          severity: warning
        annotations:
          summary: More than 1% of the requests in the list {{ $labels.list }} time out or are canceled.
          description: >-
            Peers do not respond in time. A Wait whose context expires counts as canceled.
            If no alert names a peer, check the callers' deadlines, the network and the load on all peers.

      - record: alert:waitlist_symptom
        labels: {symptom: failures}
        expr: |
          sum by (job, instance, list) (
            rate(waitlist_ended_total{end=~"failed|send_failed|truncated|closed"}[5m])
              or (rate(waitlist_ended_total{end="session_ended"}[5m])
                unless on (job, instance, list) list:waitlist_parked:exempt)
          ) > 0.05 * sum by (job, instance, list) (rate(waitlist_ended_total[5m]))
            unless on (job, instance, list) list:waitlist_outage

      # The wait outlasts the burst of one leader change.
      - alert: WaitlistRequestsFail
        expr: |
          max by (job, instance, list) (alert:waitlist_symptom{symptom="failures"} and time() - alert:waitlist_symptom:since >= 10 * 60)
            and on (job, instance, list) (list:waitlist_calls:recent{cause=~"failed|session_ended"} or ALERTS{alertname="WaitlistRequestsFail"})
            unless on (job, instance, list) ALERTS{alertname=~"Waitlist(RequestsTimeOut|RefusesRequests|OldestTooOld)", alertstate="firing"}
        labels:
          severity: warning
        annotations:
          summary: More than 5% of the requests in the list {{ $labels.list }} fail on this node.
          description: Sends fail, sessions end, or the application aborts requests. See waitlist_ended_total by end.

      - record: alert:waitlist_symptom
        labels: {symptom: rejections}
        expr: |
          max by (job, instance, list) (list:waitlist_failures:ratio5m{cause="rejected"}) > 0.01
            unless on (job, instance, list) list:waitlist_outage

      - alert: WaitlistRefusesRequests
        expr: |
          max by (job, instance, list) (alert:waitlist_symptom{symptom="rejections"} and time() - alert:waitlist_symptom:since >= 5 * 60)
            and on (job, instance, list) (list:waitlist_calls:recent{cause="rejected"} or ALERTS{alertname="WaitlistRefusesRequests"})
            unless on (job, instance, list) ALERTS{alertname=~"Waitlist(RequestsTimeOut|RequestsFail|OldestTooOld)", alertstate="firing"}
        labels:
          severity: warning
        annotations:
          summary: More than 1% of the requests in the list {{ $labels.list }} are rejected.
          description: >-
            If peers are lagging or busy, or the list is full, the cause is overload. Otherwise peers are down,
            keys are duplicated, or the list is closed. The error from Add says which.

      # ---- Peers: one warning for each peer of a list ----
      # The first to fire keeps the others quiet. A last clause with "or" keeps it firing while the peer is down, silent or
      # failing. Otherwise it would resolve when the fault changes, minutes before the next one fires.

      # The lists whose silent, failing or slow peers raise no warning: they are exempt, or WaitlistMostPeersLost names the peers.
      - record: list:waitlist_peers:muted
        expr: list:waitlist_parked:exempt or max by (job, instance, list) (list:waitlist_outage{cause="peers"})

      # The lists whose lagging peers raise no warning: exempt lists other than logs, those with WaitlistMostPeersLost, and
      # overloaded lists. Under overload most peers lag, so no single peer is at fault, and the calls that fail raise an alert.
      - record: list:waitlist_lag:muted
        expr: |
          group by (job, instance, list) (
            list:waitlist_parked:exempt unless on (job, instance, list) waitlist_quorum_at_risk
              or list:waitlist_outage{cause="peers"}
              or list:waitlist_failures:ratio5m{cause=~"rejected|timeout"} > 0.01 and on (job, instance, list)
                sum by (job, instance, list) (
                  waitlist_peer_state{state=~"lagging|silent|down"} unless on (job, instance, list, peer) waitlist_peer_in_quorum == 0)
                  > list:waitlist_peers:count / 2)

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
            unless on (job, instance, list) list:waitlist_outage{cause="peers"}
            unless on (job, instance, list, peer) ALERTS{alertname=~"WaitlistPeer.*", alertname!="WaitlistPeerDown", alertstate="firing"}
          or max by (job, instance, list, peer) (ALERTS{alertname="WaitlistPeerDown", alertstate="firing"})
            and on (job, instance, list, peer) max_over_time(waitlist_peer_state{state=~"down|silent|failing"}[1m15s]) == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Peer {{ $labels.peer }} of {{ $labels.list }} is down.
          description: The debug page shows the reason. If the peer has left for good, retire it with Peers.Retire, Group.Prune or the steps in the godoc of PeerUp.

      # A failure detector hides a crash loop from the other rules: the peer is skipped, and is never down for long.
      # So does a connection, whose peer is ok each time that it responds. Such a peer exports waitlist_peer_lagging.
      - alert: WaitlistPeerFlapping
        expr: |
          max by (job, instance, list, peer) (
            changes(waitlist_peer_down[15m]) >= 5 and waitlist_peer_down
              or changes(waitlist_peer_silent[15m]) >= 5 and waitlist_peer_lagging
                unless on (job, instance, list) list:waitlist_peers:muted)
            and on (job, instance, list, peer) (
              max_over_time(waitlist_peer_down[45s]) == 1 or max_over_time(waitlist_peer_silent[45s]) == 1
                or waitlist_peer_down == 1 or waitlist_peer_silent == 1 or ALERTS{alertname="WaitlistPeerFlapping"})
            unless on (job, instance, list, peer) ALERTS{alertname=~"WaitlistPeer.*", alertname!="WaitlistPeerFlapping", alertstate="firing"}
          or max by (job, instance, list, peer) (ALERTS{alertname="WaitlistPeerFlapping", alertstate="firing"})
            and on (job, instance, list, peer) max_over_time(waitlist_peer_state{state=~"down|silent|failing"}[1m15s]) == 1
        labels:
          severity: warning
        annotations:
          summary: Peer {{ $labels.peer }} of {{ $labels.list }} keeps going down.
          description: It has been marked down, or has fallen silent, at least three times in 15 minutes. Look for a crash loop or a bad link.

      # 1 if a peer has been silent for over two minutes and does not count as failing, and
      # otherwise 0.
      - record: peer:waitlist_peer_state:silent2m
        expr: |
          max by (job, instance, list, peer) (
            min_over_time(waitlist_peer_state{state="silent"}[2m15s]) and waitlist_peer_state{state="silent"})
            unless peer:waitlist_peer_state:failing == 1
            or 0 * peer:waitlist_peer_state:failing

      # As with a lost majority, a peer with a connection gets one minute. The clause on most_lost
      # waits for the page that is about to begin, which may name the peer.
      - alert: WaitlistPeerSilent
        expr: |
          (max by (job, instance, list, peer) (
            waitlist_peer_state{state="silent"} offset 1m == 1 and min_over_time(waitlist_peer_state{state="silent"}[1m]) == 1
              and ignoring (state) waitlist_peer_lagging)
            or peer:waitlist_peer_state:silent2m
              and peer:waitlist_peer_state:silent2m offset 1m15s == 1 and min_over_time(peer:waitlist_peer_state:silent2m[1m15s]) == 1
              and peer:waitlist_peer_state:still_lost)
            unless peer:waitlist_peer_state:failing == 1
            unless on (job, instance, list) (list:waitlist_peers:most_lost == 1 unless on (job, instance, list) list:waitlist_outage)
            unless on (job, instance, list) list:waitlist_peers:muted
            unless on (job, instance, list, peer) ALERTS{alertname=~"WaitlistPeer.*", alertname!="WaitlistPeerSilent", alertstate="firing"}
          or max by (job, instance, list, peer) (ALERTS{alertname="WaitlistPeerSilent", alertstate="firing"})
            and on (job, instance, list, peer) max_over_time(waitlist_peer_state{state=~"down|silent|failing"}[1m15s]) == 1
        labels:
          severity: warning
        annotations:
          summary: Peer {{ $labels.peer }} of {{ $labels.list }} does not respond.
          description: >-
            It has no working connection, sends neither acks nor nacks or, under CancelUnused, no longer
            keeps up with the other peers. The debug page says which.

      # The peer stays failing, or it also failed six minutes ago, as in a crash loop. A single
      # restart is neither.
      - record: alert:waitlist_symptom
        expr: |
          (label_replace(avg_over_time(peer:waitlist_peer_state:failing[3m]) > 0.4, "symptom", "failing", "", "")
            or label_replace(
              max by (job, instance, list, peer) (max_over_time(waitlist_peer_state{state=~"failing|silent"}[5m])) == 1
                and on (job, instance, list, peer)
                  rate(waitlist_peer_failures_total[6m] offset 6m) > 0.05 * rate(waitlist_peer_successes_total[6m] offset 6m)
                and on (job, instance, list, peer) rate(waitlist_peer_failures_total[10m]) > 0.05 * rate(waitlist_peer_successes_total[10m])
                unless on (job, instance, list, peer) max_over_time(ALERTS{alertname="WaitlistPeerSilent", alertstate="firing"}[6m]),
              "symptom", "recurs", "", ""))
            unless on (job, instance, list, peer) min_over_time(waitlist_peer_state{state="down"}[3m]) == 1
            unless on (job, instance, list) list:waitlist_peers:muted
            unless on (job, instance, list, peer) ALERTS{alertname=~"WaitlistPeer.*", alertname!="WaitlistPeerFailing", alertstate="firing"}

      # The peers that still fail. Errors that blame the request count as successes, so the last
      # clause is for a peer that is failing without failures. It still fails unless its nacks or
      # its requests have stopped. A rate misses the failures before a peer's first scrape.
      - record: peer:waitlist_peer_state:still_failing
        expr: |
          group by (job, instance, list, peer) (
            peer:waitlist_peer_counters:recent{counter="failures"} > ignoring (counter) 0.03 * peer:waitlist_peer_counters:recent{counter="successes"}
              and on (job, instance, list, peer) waitlist_peer_state{state=~"failing|silent"} == 1
            or peer:waitlist_peer_state:still_lost
            or waitlist_peer_state{state="failing"} == 1 unless on (job, instance, list, peer) (
              rate(waitlist_peer_failures_total[6m]) > 0.03 * rate(waitlist_peer_successes_total[6m])
                or waitlist_peer_failures_total > 0.03 * waitlist_peer_successes_total unless waitlist_peer_failures_total offset 6m
                or peer:waitlist_peer_counters:recent{counter="nacks"} <= 0 and on (job, instance, list, peer) rate(waitlist_peer_refused_total[5m]) > 0
                or peer:waitlist_peer_counters:recent{counter="successes"} <= 0))

      - alert: WaitlistPeerFailing
        expr: |
          max by (job, instance, list, peer) (
            alert:waitlist_symptom{symptom="failing"} and time() - alert:waitlist_symptom:since >= 4 * 60
              or alert:waitlist_symptom{symptom="recurs"} and time() - alert:waitlist_symptom:since >= 2 * 60)
            and on (job, instance, list, peer) (peer:waitlist_peer_state:still_failing or ALERTS{alertname="WaitlistPeerFailing"})
          or max by (job, instance, list, peer) (ALERTS{alertname="WaitlistPeerFailing", alertstate="firing"})
            and on (job, instance, list, peer) max_over_time(waitlist_peer_state{state=~"down|silent|failing"}[1m15s]) == 1
        labels:
          severity: warning
        annotations:
          summary: Peer {{ $labels.peer }} is failing in {{ $labels.list }}.
          description: The debug page shows its last error. The quorum may still hide this from clients.

      - record: alert:waitlist_symptom
        labels: {symptom: slow}
        expr: |
          max by (job, instance, list, peer) (avg_over_time(waitlist_peer_state{state="slow"}[3m])) > 0.5
            and on (job, instance, list, peer) max_over_time(waitlist_peer_slowed[3m]) == 1
            unless on (job, instance, list) list:waitlist_peers:muted
            unless on (job, instance, list, peer) ALERTS{alertname=~"WaitlistPeer.*", alertname!="WaitlistPeerSlow", alertstate="firing"}

      # The peer is no longer slow if it has had no RPCs lately, or if those were much faster than
      # its mean of 15 minutes.
      - alert: WaitlistPeerSlow
        expr: |
          max by (job, instance, list, peer) (alert:waitlist_symptom{symptom="slow"} and time() - alert:waitlist_symptom:since >= 5 * 60)
            unless on (job, instance, list, peer) (
              peer:waitlist_peer_counters:recent{counter="seconds"}
                <= ignoring (counter) 0.75 * peer:waitlist_peer_counters:recent{counter="successes"} * on (job, instance, list, peer)
                  max by (job, instance, list, peer) (rate(waitlist_peer_rpc_time_seconds_total[15m]) / rate(waitlist_peer_successes_total[15m]))
                unless on (job, instance, list, peer) ALERTS{alertname="WaitlistPeerSlow"})
          or max by (job, instance, list, peer) (ALERTS{alertname="WaitlistPeerSlow", alertstate="firing"})
            and on (job, instance, list, peer) max_over_time(waitlist_peer_state{state=~"down|silent|failing"}[1m15s]) == 1
        labels:
          severity: warning
        annotations:
          summary: Peer {{ $labels.peer }} has become slow in {{ $labels.list }}.
          description: It is much slower than the other peers, and than it used to be. Check its load, disk and network.

      - alert: WaitlistPeerLagging
        expr: |
          max by (job, instance, list, peer) (waitlist_peer_state{state="lagging"}) == 1
            unless on (job, instance, list) list:waitlist_lag:muted
            unless on (job, instance, list, peer) ALERTS{alertname=~"WaitlistPeer.*", alertname!="WaitlistPeerLagging", alertstate="firing"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Peer {{ $labels.peer }} lags in {{ $labels.list }}.
          description: >-
            It does not keep up. For a log, waitlist_peer_lag shows how far it is behind. For a
            connection, the debug page says whether it misses requests.

      # It always comes with a warning about the member, so it only informs.
      - alert: WaitlistQuorumAtRisk
        expr: |
          sum by (job, instance, list) (waitlist_quorum_at_risk) > 0 unless list:waitlist_lag:muted
        for: 5m
        labels:
          severity: info
        annotations:
          summary: One more failure would stop commits in {{ $labels.list }}.
          description: A member lags or is silent, and no other can be spared. Do not restart another until it has caught up.

      # For exempt lists, since elsewhere WaitlistPeerFailing comes first. Counts only nacks that arrive before the request ends.
      - record: alert:waitlist_symptom
        labels: {symptom: nacks}
        expr: |
          sum by (job, instance, list, peer) (rate(waitlist_peer_refused_total[5m]))
            > 0.5 * (sum by (job, instance, list, peer) (rate(waitlist_peer_requests_total[5m])) > 0)
            and on (job, instance, list, peer) waitlist_peer_state{state="failing"} == 1
            unless on (job, instance, list, peer) ALERTS{alertname=~"WaitlistPeer.*", alertname!="WaitlistPeerNacks", alertstate="firing"}
            unless on (job, instance, list, peer) alert:waitlist_symptom{symptom=~"failing|recurs"}

      - alert: WaitlistPeerNacks
        expr: |
          max by (job, instance, list, peer) (alert:waitlist_symptom{symptom="nacks"} and time() - alert:waitlist_symptom:since >= 5 * 60)
            and on (job, instance, list, peer) (peer:waitlist_peer_counters:recent{counter="nacks"} > 0 or ALERTS{alertname="WaitlistPeerNacks"})
        labels:
          severity: warning
        annotations:
          summary: Peer {{ $labels.peer }} nacks most requests in the list {{ $labels.list }}.
          description: It fails fast, as with a refused connection or a full disk. The quorum may still hide this from clients.

      # The share of a list's timeouts that had no response from the peer, if more than 1% of its calls time out.
      - record: peer:waitlist_peer_missing:ratio5m
        expr: |
          sum by (job, instance, list, peer) (increase(waitlist_peer_missing_total{end=~"timed_out|canceled"}[5m]))
            / on (job, instance, list) group_left ()
          (list:waitlist_failures:increase5m{cause="timeout"} and list:waitlist_failures:ratio5m > 0.01)

      # A caller that gives up early misses healthy peers too. So the peer must be missing far more often than any other,
      # unless most calls time out in a list without TrackPeers. With TrackPeers, which exports waitlist_peer_requests_total,
      # the peer must also fail RPCs or never respond to some requests.
      - record: alert:waitlist_symptom
        labels: {symptom: missing}
        expr: |
          peer:waitlist_peer_missing:ratio5m > 0.5
            and (
              peer:waitlist_peer_missing:ratio5m and on (job, instance, list) list:waitlist_failures:ratio5m{cause="timeout"} > 0.5
                  unless on (job, instance, list, peer) waitlist_peer_requests_total
                or topk by (job, instance, list) (1, peer:waitlist_peer_missing:ratio5m)
                  and on (job, instance, list) count by (job, instance, list) (
                    1.5 * peer:waitlist_peer_missing:ratio5m
                      > on (job, instance, list) group_left () max by (job, instance, list) (peer:waitlist_peer_missing:ratio5m)) == 1)
            unless on (job, instance, list, peer)
              rate(waitlist_peer_responses_total[5m]) - rate(waitlist_peer_failures_total[5m]) > 0.99 * rate(waitlist_peer_requests_total[5m])
            unless on (job, instance, list) ( # what an outage left behind, and what WaitlistMostPeersLost has named
              max_over_time(list:waitlist_outage[5m]) unless list:waitlist_outage{cause!="peers"})
            unless on (job, instance, list, peer) (
              ALERTS{alertname=~"WaitlistPeer.*", alertname!="WaitlistPeerMissing"} or alert:waitlist_symptom{symptom!="missing"})

      - alert: WaitlistPeerMissing
        expr: |
          max by (job, instance, list, peer) (alert:waitlist_symptom{symptom="missing"} and time() - alert:waitlist_symptom:since >= 5 * 60)
            and on (job, instance, list, peer) (peer:waitlist_peer_counters:recent{counter="missing"} > 0 or ALERTS{alertname="WaitlistPeerMissing"})
        labels:
          severity: warning
        annotations:
          summary: Peer {{ $labels.peer }} is missing from most timeouts in {{ $labels.list }}.
          description: >-
            More than half of the requests that timed out had no response from this peer. Check its
            process, network and disk.

      # ---- Bugs and misconfiguration ----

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

      - alert: WaitlistCallbackPanics
        expr: sum by (job, instance, list) (increase(waitlist_callback_panics_total[10m])) > 0
        labels:
          severity: critical
        annotations:
          summary: A callback of {{ $labels.list }} panicked.
          description: The program has a bug. Options.OnPanic is called with the value and the stack.

      - alert: WaitlistAcksBeyondTheLog
        # A new leader finds a diverged follower before its first scrape, which increase does not see.
        expr: |
          sum by (job, instance, list) (
            increase(waitlist_ignored_acks_total{result="beyond"}[10m]) > 0
            or
            waitlist_ignored_acks_total{result="beyond"} > 0 unless waitlist_ignored_acks_total{result="beyond"} offset 10m
          )
        labels:
          severity: critical
        annotations:
          summary: A peer of {{ $labels.list }} has entries that the leader never appended.
          description: >-
            An ack that does not fit the log was ignored. The peer's log has diverged, or the ack is
            from another term.

      - record: alert:waitlist_symptom
        labels: {symptom: strangers}
        expr: sum by (job, instance, list) (rate(waitlist_ignored_acks_total{result="not_member"}[5m])) > 0

      - alert: WaitlistAcksOfStrangers
        expr: |
          max by (job, instance, list) (alert:waitlist_symptom{symptom="strangers"} and time() - alert:waitlist_symptom:since >= 15 * 60)
            and on (job, instance, list) (
              waitlist_ignored_acks_total{result="not_member"} > waitlist_ignored_acks_total offset 30s or ALERTS{alertname="WaitlistAcksOfStrangers"})
        labels:
          severity: warning
        annotations:
          summary: Peers outside the quorum acknowledge requests in the list {{ $labels.list }}.
          description: >-
            This is normal for learners. Otherwise the nodes disagree about membership.
