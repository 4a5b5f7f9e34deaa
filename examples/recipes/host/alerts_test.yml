rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  # Host b dies after a minute. In the job "recovers", host a then takes over all its logs. In the
  # job "stuck", host a takes over all but one, and the last only after ten minutes.
  - interval: 1m
    input_series:
      - {series: 'cluster_logs{job="recovers", instance="a"}', values: 100x12}
      - {series: 'cluster_logs{job="recovers", instance="b"}', values: 100 stale}
      - {series: 'host_logs_led{job="recovers", instance="a"}', values: 50 50 100x10}
      - {series: 'host_logs_led{job="recovers", instance="b"}', values: 50 stale}
      - {series: 'cluster_logs{job="stuck", instance="a"}', values: 100x12}
      - {series: 'cluster_logs{job="stuck", instance="b"}', values: 100 stale}
      - {series: 'host_logs_led{job="stuck", instance="a"}', values: 50 50 99x7 100x2}
      - {series: 'host_logs_led{job="stuck", instance="b"}', values: 50 stale}
    alert_rule_test:
      - {alertname: WaitlistRequestsHaveNoLeader, eval_time: 1m45s}
      - alertname: WaitlistRequestsHaveNoLeader
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: stuck, severity: critical}
            exp_annotations: {summary: "Logs without a leader: 1."}
      - {alertname: WaitlistRequestsHaveNoLeader, eval_time: 10m}
