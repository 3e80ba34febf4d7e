---
argument_specs:
  main:
    short_description: Prometheus and Alertmanager, which monitor the cluster
    options: &options
      monitoring_files_only:
        type: bool
        default: false
        description: >-
          Only write the files, for an existing Prometheus, Alertmanager and Grafana.
      monitoring_folder:
        type: path
        default: /etc/prometheus/shoal
        description: Folder for targets, alert rules, settings and dashboards.
      monitoring_days:
        type: int
        default: 90
        description: Prometheus retention, in days.
      monitoring_pagerduty_key:
        type: str
        default: ""
        no_log: true
        description: >-
          The integration key of a PagerDuty service, from a vault. Without it, C(/etc/prometheus/pagerduty.key) on the host is
          read, if it is there.
      monitoring_pages:
        type: dict
        default: {}
        no_log: true
        description: >-
          An additional receiver for urgent alerts, in Alertmanager's format, such as
          C({webhook_configs: [{url: "https://tickets.example.com/alerts"}]}).
      monitoring_tickets:
        type: dict
        default: {}
        no_log: true
        description: Receiver for all other alerts, in the same form.
  remove:
    short_description: Remove everything that C(main) has set up
    options: *options
