# Load this file beside the alerts.yml of waitlistprom. A log without a leader has no list of
# commits, so none of those alerts pages for it in time.
groups:
  - name: host
    rules:
      # The word Requests in this name makes alertmanager.yml combine the alert with the other pages
      # for failing calls.
      - alert: WaitlistRequestsFindLogUnavailable
        expr: waitlist_oldest_age_seconds{list="unavailable"} > 60
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A log has had no leader, or has been paused, for over a minute.
          description: The debug page counts such logs under ?list=unavailable, and names the oldest.
