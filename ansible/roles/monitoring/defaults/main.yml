---
# Only write the files, for an existing Prometheus, Alertmanager and Grafana.
monitoring_files_only: false

# Where they are.
monitoring_folder: /etc/prometheus/shoal

# How many days Prometheus keeps what it has read.
monitoring_days: 90

# The integration key of a PagerDuty service (Events API v2), from a vault. Without it, /etc/prometheus/pagerduty.key on the host is
# read, if somebody has put one there.
monitoring_pagerduty_key: ""

# Who else hears of pages, and who hears of tickets: a receiver in Alertmanager's terms, such as
# {webhook_configs: [{url: "https://tickets.example.com/alerts"}]}.
monitoring_pages: {}
monitoring_tickets: {}
