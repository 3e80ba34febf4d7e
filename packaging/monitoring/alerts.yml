# Alerts of a shoal cluster. severity: page (people feel it now) or ticket (it can wait for the morning). Each links to its entry
# in the installed runbook, or in the page that Prometheus's external label shoal_runbook names.
groups:
  - name: shoal
    rules:
      - alert: ShoalProgramDown
        expr: up{job="shoal"} == 0 unless on (instance) label_replace(shoal_node_sleep, "instance", "$1", "node", "(.*)")
        for: 2m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalprogramdown'
          summary: "{{ $labels.role }} {{ $labels.instance }} does not respond"

      - alert: ShoalNothingServed
        expr: >-
          max by (model) (shoal_replicas{state="ready"}) == 0 and on (model) max by (model) (shoal_replicas_wanted) > 0
          unless on (model) shoal_model_rest
        for: 1m
        labels: {severity: page}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalnothingserved'
          summary: "no replica of {{ $labels.model }} is ready"

      - alert: ShoalTenantUnserved
        expr: max by (tenant, within, model) (shoal_tenant_unserved)
        for: 5m
        labels: {severity: page}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoaltenantunserved'
          summary: "nothing within {{ $labels.within }} can serve tenant {{ $labels.tenant }}"

      - alert: ShoalWakeStalls
        expr: max by (model) (shoal_model_rest{state="waking"}) unless on (model) shoal_model_background
        for: 15m
        labels: {severity: page}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalwakestalls'
          summary: "{{ $labels.model }} is needed, but does not wake"

      - alert: ShoalNoRouter
        expr: sum(up{job="shoal", role="router"}) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalnorouter'
          summary: "no router responds: no requests are served"

      - alert: ShoalReplicasUnreachable
        expr: max(shoal_replicas_serving) == 0 and max(shoal_replicas{state=~"ready|unreachable"}) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalreplicasunreachable'
          summary: "replicas are ready, but no router reaches any of them"

      - alert: ShoalReplicaSick
        expr: max by (replica, node, gpus, cause, evidence) (max_over_time(shoal_replica_sick[30m]))
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalreplicasick'
          summary: "{{ $labels.replica }} on {{ $labels.node }}{{ with $labels.gpus }}, {{ . }}{{ end }}: {{ $labels.cause }}: {{ $labels.evidence }}"

      - alert: ShoalRequestQuarantined
        expr: sum(increase(shoal_requests_quarantined_total[30m])) > 0
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalrequestquarantined'
          summary: "a request has crashed replicas; shoal status has its ID and tenant"

      - alert: ShoalRequestsFail
        expr: >-
          (sum by (model) (rate(shoal_model_requests_total{code=~"5.."}[5m]))
          - (sum by (model) (rate(shoal_wake_refusals_total[5m])) or 0 * sum by (model) (shoal_model_requests_total)))
          / sum by (model) (rate(shoal_model_requests_total[5m])) > 0.05
        for: 2m
        labels: {severity: page}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalrequestsfail'
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.model }} fail"

      - alert: ShoalNoLeader
        expr: count(up{job="shoal", role="coordinator"}) unless sum(shoal_raft_leading) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalnoleader'
          summary: "no Raft leader: requests are served, but nothing can be changed or repaired"

      - alert: ShoalCoordinatorMissing
        expr: >-
          max(shoal_raft_voters_heard) < max(shoal_raft_voters)
          and min(up{job="shoal", role="coordinator"}) == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalcoordinatormissing'
          summary: "all coordinators are running, but none can reach more than {{ $value }} of them"

      - alert: ShoalLeaderChanges
        expr: max(increase(shoal_raft_term[15m])) > 5
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalleaderchanges'
          summary: "the Raft leader changes frequently"

      - alert: ShoalDiskFull
        expr: shoal_disk_free_bytes < 5e9 and shoal_disk_free_bytes / shoal_disk_bytes < 0.05
        for: 1m
        labels: {severity: page}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoaldiskfull'
          summary: "the disk of {{ $labels.instance }} is almost full: free space is {{ $value | humanize1024 }}B"

      - alert: ShoalDiskFills
        expr: shoal_disk_free_bytes < 50e9 and shoal_disk_free_bytes / shoal_disk_bytes < 0.15
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoaldiskfills'
          summary: "the disk of {{ $labels.instance }} has only {{ $value | humanize1024 }}B left"

      - alert: ShoalBatchesBlocked
        expr: max_over_time(shoal_batch_store_blocked[2m]) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalbatchesblocked'
          summary: "{{ $labels.instance }} can't store batches: their folder is full or not writable"

      - alert: ShoalLogDiskSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(shoal_raft_sync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoallogdiskslow'
          summary: "the disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} to sync the Raft log"

      - alert: ShoalRouterCutOff
        expr: shoal_contact_age_seconds > 60
        for: 1m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalroutercutoff'
          summary: "{{ $labels.instance }} has no contact with the coordinators"

      - alert: ShoalReplicasMissing
        expr: >-
          0 < max by (model) (shoal_replicas{state="ready"}) < on (model) max by (model) (shoal_replicas_wanted)
        for: 15m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalreplicasmissing'
          summary: "{{ $labels.model }} has only {{ $value }} ready replicas"

      - alert: ShoalRequestsWait
        expr: histogram_quantile(0.9, sum by (model, le) (rate(shoal_wait_seconds_bucket{tier!~"flex|batch"}[5m]))) > 5
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalrequestswait'
          summary: "requests to {{ $labels.model }} wait {{ $value | humanizeDuration }} for a slot"

      - alert: ShoalEnginesRestart
        expr: sum by (instance) (increase(shoal_engine_restarts_total{why!="replaced"}[15m])) > 3
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalenginesrestart'
          summary: "engines of {{ $labels.instance }} keep restarting"

      - alert: ShoalNodeDown
        expr: >-
          max(shoal_nodes{state="down"}) > 0 and min(up{job="shoal", role="node"}
          unless on (instance) label_replace(shoal_node_sleep, "instance", "$1", "node", "(.*)")) == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalnodedown'
          summary: "all agents are running, but the coordinators have marked {{ $value }} nodes as down"

      - alert: ShoalNodeStuck
        expr: max by (node) (shoal_node_sleep{state="stuck"})
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalnodestuck'
          summary: "{{ $labels.node }} did not power on, and is passed over"

      - alert: ShoalNodeUnfit
        expr: shoal_node_checks{level="fail"} > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalnodeunfit'
          summary: "{{ $labels.instance }} failed its preflight and gets no new work"

      - alert: ShoalGpuLost
        expr: shoal_gpu_up == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalgpulost'
          summary: "GPU {{ $labels.gpu }} of {{ $labels.instance }} does not respond"

      - alert: ShoalGpusOut
        expr: max by (node, state) (shoal_node_gpus_out{state!="cordoned"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalgpusout'
          summary: "{{ $labels.node }} has GPUs out of service: {{ $value }} {{ $labels.state }}"

      - alert: ShoalGpuDriverDown
        expr: shoal_gpu_driver_up == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalgpudriverdown'
          summary: "the GPU driver of {{ $labels.instance }} does not work, so it gets no new replicas"

      - alert: ShoalClockOff
        expr: abs(shoal_node_clock_offset_seconds) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalclockoff'
          summary: "the clock of {{ $labels.instance }} is {{ $value }} s off the leader's"

      - alert: ShoalCertificateEnds
        expr: shoal_certificate_expires_seconds - time() < 14 * 86400
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalcertificateends'
          summary: "the certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"

      - alert: ShoalJoinTokenEnds
        expr: abs(max by (token) (shoal_join_token_expires_seconds) - time()) < 14 * 86400
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoaljointokenends'
          summary: "join token {{ $labels.token }} expires within 14 days, or has expired"

      - alert: ShoalTableFills
        expr: max by (table) (shoal_state_table_fill_ratio) >= 0.8
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoaltablefills'
          summary: "the cluster's table of {{ $labels.table }} is {{ $value | humanizePercentage }} full"

      - alert: ShoalUsageUndelivered
        expr: shoal_usage_undelivered_seconds > 60
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalusageundelivered'
          summary: "the usage of {{ $labels.instance }} has not been counted for {{ $value | humanizeDuration }}"

  - name: shoal-quality
    rules:
      # Against the model's own last day, over all of its versions.
      - alert: ShoalAnswersWorse
        expr: >-
          sum by (model, version, signal) (rate(shoal_version_signals_total[30m]))
          / on (model, version) group_left sum by (model, version) (rate(shoal_version_requests_total[30m]))
          > on (model, signal) group_left 0.01 + 3 * (
            sum by (model, signal) (increase(shoal_version_signals_total[1d] offset 1h))
            / on (model) group_left sum by (model) (increase(shoal_version_requests_total[1d] offset 1h)))
          and sum by (model, version, signal) (increase(shoal_version_signals_total[30m])) >= 20
        for: 5m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalanswersworse'
          summary: >-
            {{ $value | humanizePercentage }} of the answers of {{ $labels.model }} version {{ $labels.version }} have the
            signal {{ $labels.signal }}, far more than usual

      - alert: ShoalRolloutFailed
        expr: max by (model, phase, signal, reason) (shoal_rollout_failed) == 1
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalrolloutfailed'
          summary: "the new version of {{ $labels.model }} was rolled back in phase {{ $labels.phase }}: {{ $labels.reason }}"

      - alert: ShoalModelDemoted
        expr: max by (model, alias) (shoal_model_demoted) == 1
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoalmodeldemoted'
          summary: "{{ $labels.model }} is worse than the other models of {{ $labels.alias }}, and keeps 1% of its weight"

      - record: tenant:shoal_in_time:ratio_5m
        expr: >-
          sum by (tenant) (rate(shoal_tenant_requests_in_time_total[5m]))
          / sum by (tenant) (rate(shoal_tenant_requests_total[5m]))
      - record: tenant:shoal_in_time:ratio_30m
        expr: >-
          sum by (tenant) (rate(shoal_tenant_requests_in_time_total[30m]))
          / sum by (tenant) (rate(shoal_tenant_requests_total[30m]))
      - record: tenant:shoal_in_time:ratio_1h
        expr: >-
          sum by (tenant) (rate(shoal_tenant_requests_in_time_total[1h]))
          / sum by (tenant) (rate(shoal_tenant_requests_total[1h]))
      - record: tenant:shoal_in_time:ratio_6h
        expr: >-
          sum by (tenant) (rate(shoal_tenant_requests_in_time_total[6h]))
          / sum by (tenant) (rate(shoal_tenant_requests_total[6h]))

      # The objective is 99% in time. Burn rates of 14.4 and 6 spend 2% and 5% of a month's error budget within the longer
      # window; the shorter one ends the alert soon after the cause.
      - alert: ShoalTenantBurnsFast
        expr: >-
          1 - tenant:shoal_in_time:ratio_1h > 14.4 * 0.01 and 1 - tenant:shoal_in_time:ratio_5m > 14.4 * 0.01
          and sum by (tenant) (increase(shoal_tenant_requests_total[1h])) >= 100
        for: 2m
        labels: {severity: page}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoaltenantburnsfast'
          summary: "{{ $value | humanizePercentage }} of the last hour's requests of {{ $labels.tenant }} missed its TTFT target"

      - alert: ShoalTenantBurnsSlowly
        expr: >-
          1 - tenant:shoal_in_time:ratio_6h > 6 * 0.01 and 1 - tenant:shoal_in_time:ratio_30m > 6 * 0.01
          and sum by (tenant) (increase(shoal_tenant_requests_total[6h])) >= 100
        for: 15m
        labels: {severity: ticket}
        annotations:
          runbook_url: '{{ or $externalLabels.shoal_runbook "file:///usr/share/doc/shoal/docs/guides/operate/alerts.md" }}#shoaltenantburnsslowly'
          summary: "{{ $value | humanizePercentage }} of the last six hours' requests of {{ $labels.tenant }} missed its TTFT target"
