# Scrapes a cluster of shoal, and looks at its alert rules. For a Prometheus that exists already: take the job and the rule
# file over. Every target has the labels `role` (coordinator, router, node) and `instance`, a program's name.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - alerts.yml
alerting:
  alertmanagers:
    - static_configs:
        - targets: [127.0.0.1:9093]
scrape_configs:
  - job_name: shoal
    # `shoal up` keeps such a file, metrics.json in its state folder. For a fleet, write one with a line for each program:
    #   [{"targets": ["10.0.0.1:7491"], "labels": {"role": "coordinator", "instance": "c1"}}]
    file_sd_configs:
      - files: [metrics.json]
    # Each router exports 16 series for each replica, of which dashboards and alerts use one. Once routers times replicas
    # exceeds about 10,000, drop the others:
    # metric_relabel_configs:
    #   - source_labels: [__name__]
    #     regex: shoal_replica_(streams|own_.*|queued_tokens|blocks|blocks_(used|pulled|lent)|adapters|(step|token|kv_token)_seconds|(pulled_blocks|lent_blocks|load_refused)_total)
    #     action: drop
