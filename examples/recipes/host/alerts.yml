# Load this file beside the alerts.yml of waitlistprom. A log without a leader has no list, so none
# of those alerts can page for it.
groups:
  - name: host
    rules:
      # Every host exports cluster_logs, so this rule works when the series of dead hosts are gone.
      # It also fires for the logs of a host that is alive but cannot be scraped. The word Requests
      # in its name makes alertmanager.yml combine it with the other pages for failing calls.
      - alert: WaitlistRequestsHaveNoLeader
        expr: |
          max by (cluster, namespace, job) (cluster_logs)
            - sum by (cluster, namespace, job) (host_logs_led) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Logs without a leader: {{ $value }}."
