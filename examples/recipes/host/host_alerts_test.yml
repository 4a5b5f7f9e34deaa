rule_files: [host_alerts.yml]
evaluation_interval: 15s
tests:
  # In the job "churns", some log is always in an election. In the job "stuck", one log has no
  # leader for five minutes.
  - interval: 1m
    input_series:
      - {series: 'waitlist_oldest_age_seconds{job="churns", list="unavailable"}', values: 20x6}
      - {series: 'waitlist_oldest_age_seconds{job="stuck", list="unavailable"}', values: 1+60x4 0 0}
    alert_rule_test:
      - {alertname: WaitlistRequestsFindLogUnavailable, eval_time: 1m45s}
      - alertname: WaitlistRequestsFindLogUnavailable
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: stuck, list: unavailable, severity: critical}
            exp_annotations:
              summary: A log has had no leader, or has been paused, for over a minute.
              description: The debug page counts such logs under ?list=unavailable, and names the oldest.
      - {alertname: WaitlistRequestsFindLogUnavailable, eval_time: 5m}
