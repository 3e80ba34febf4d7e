# promtool test rules alerts_test.yml: each alert is silent while all is well, and fires once it is not.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a cluster that is well
    interval: 1m
    input_series:
      - {series: 'up{job="shoal", role="coordinator", instance="c1"}', values: '1x60'}
      - {series: 'up{job="shoal", role="node", instance="n1"}', values: '1x60'}
      - {series: 'up{job="shoal", role="router", instance="r1"}', values: '1x60'}
      - {series: 'shoal_replicas_serving{instance="r1"}', values: '2x60'}
      - {series: 'shoal_replicas_wanted{instance="c1", model="m"}', values: '2x60'}
      - {series: 'shoal_replicas{instance="c1", model="m", state="ready"}', values: '2x60'}
      - {series: 'shoal_model_requests_total{instance="r1", model="m", code="200"}', values: '0+60x60'}
      - {series: 'shoal_model_requests_total{instance="r1", model="m", code="503"}', values: '0+1x60'}
      - {series: 'shoal_raft_leading{instance="c1"}', values: '1x60'}
      - {series: 'shoal_disk_bytes{instance="c1"}', values: '1e11x60'}
      - {series: 'shoal_disk_free_bytes{instance="c1"}', values: '9e10x60'}
      - {series: 'shoal_raft_voters{instance="c1"}', values: '3x60'}
      - {series: 'shoal_raft_voters_heard{instance="c1"}', values: '3x60'}
      - {series: 'shoal_raft_term{instance="c1"}', values: '4x60'}
      - {series: 'shoal_raft_sync_seconds_bucket{instance="c1", le="0.01"}', values: '0+60x60'}
      - {series: 'shoal_raft_sync_seconds_bucket{instance="c1", le="+Inf"}', values: '0+60x60'}
      - {series: 'shoal_contact_age_seconds{instance="r1"}', values: '0.2x60'}
      - {series: 'shoal_wait_seconds_bucket{instance="r1", model="m", tier="default", le="0.01"}', values: '0+60x60'}
      - {series: 'shoal_wait_seconds_bucket{instance="r1", model="m", tier="default", le="+Inf"}', values: '0+60x60'}
      - {series: 'shoal_engine_restarts_total{instance="n1", why="replaced"}', values: '0+1x60'}
      - {series: 'shoal_engine_restarts_total{instance="n1", why="signal"}', values: '1x60'}
      - {series: 'shoal_nodes{instance="c1", state="down"}', values: '0x60'}
      - {series: 'shoal_node_checks{instance="n1", level="fail"}', values: '0x60'}
      - {series: 'shoal_node_clock_offset_seconds{instance="n1"}', values: '-0.01x60'}
      - {series: 'shoal_certificate_expires_seconds{instance="r1"}', values: '9999999x60'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 60m, exp_samples: []}

  - name: ShoalProgramDown
    external_labels: {shoal_runbook: "https://docs.example.com/alerts.html"}
    interval: 1m
    input_series:
      - {series: 'up{job="shoal", role="router", instance="r1"}', values: '1x10 0x20'}
    alert_rule_test:
      - {alertname: ShoalProgramDown, eval_time: 10m}
      - alertname: ShoalProgramDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, job: shoal, role: router, instance: r1}
            exp_annotations:
              summary: "router r1 does not respond"
              runbook_url: https://docs.example.com/alerts.html#shoalprogramdown

  - name: ShoalNothingServed
    interval: 1m
    input_series:
      - {series: 'shoal_replicas_wanted{instance="c1", model="m"}', values: '2x30'}
      - {series: 'shoal_replicas{instance="c1", model="m", state="ready"}', values: '1x10 0x20'}
    alert_rule_test:
      - {alertname: ShoalNothingServed, eval_time: 10m}
      - {alertname: ShoalReplicasMissing, eval_time: 30m}
      - alertname: ShoalNothingServed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: page, model: m}
            exp_annotations:
              summary: "no replica of m is ready"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalnothingserved

  - name: ShoalNoRouter, once the last one has gone
    interval: 1m
    input_series:
      - {series: 'up{job="shoal", role="router", instance="r1"}', values: '1x2 0x28'}
      - {series: 'up{job="shoal", role="router", instance="r2"}', values: '1x10 0x20'}
      - {series: 'up{job="shoal", role="coordinator", instance="c1"}', values: '1x30'}
    alert_rule_test:
      - {alertname: ShoalNoRouter, eval_time: 10m}
      - alertname: ShoalNoRouter
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: "no router responds: no requests are served"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalnorouter

  - name: ShoalReplicasUnreachable, once the last router has lost them, and not where ShoalNothingServed pages
    interval: 1m
    input_series:
      - {series: 'shoal_replicas_serving{instance="r1"}', values: '2x2 0x28'}
      - {series: 'shoal_replicas_serving{instance="r2"}', values: '2x10 0x20'}
      - {series: 'shoal_replicas{instance="c1", model="m", state="ready"}', values: '2x20 0x10'}
    alert_rule_test:
      - {alertname: ShoalReplicasUnreachable, eval_time: 10m}
      - {alertname: ShoalReplicasUnreachable, eval_time: 30m}
      - alertname: ShoalReplicasUnreachable
        eval_time: 14m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: "replicas are ready, but no router reaches any of them"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalreplicasunreachable

  - name: ShoalRequestQuarantined
    interval: 1m
    input_series:
      - {series: 'shoal_requests_quarantined_total{instance="r1"}', values: '0x10 1x50'}
    alert_rule_test:
      - {alertname: ShoalRequestQuarantined, eval_time: 10m}
      - alertname: ShoalRequestQuarantined
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: "a request has crashed replicas; shoal status has its ID and tenant"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalrequestquarantined
      - {alertname: ShoalRequestQuarantined, eval_time: 45m}

  - name: ShoalRequestsFail
    interval: 1m
    input_series:
      - {series: 'shoal_model_requests_total{instance="r1", model="m", code="200"}', values: '0+60x10 600+45x20'}
      - {series: 'shoal_model_requests_total{instance="r1", model="m", code="503"}', values: '0x10 0+15x20'}
    alert_rule_test:
      - {alertname: ShoalRequestsFail, eval_time: 10m}
      - alertname: ShoalRequestsFail
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: page, model: m}
            exp_annotations:
              summary: "25% of the requests to m fail"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalrequestsfail

  - name: a model that rests and then wakes, and a node that sleeps
    interval: 1m
    input_series:
      - {series: 'up{job="shoal", role="node", instance="n1"}', values: '0x30'}
      - {series: 'shoal_node_sleep{instance="c1", node="n1", state="asleep"}', values: '1x30'}
      - {series: 'shoal_model_rest{instance="c1", model="m", state="waking"}', values: '_x10 1x20'}
      - {series: 'shoal_model_rest{instance="c1", model="night", state="waking"}', values: '1x30'}
      - {series: 'shoal_model_background{instance="c1", model="night"}', values: '1x30'}
      - {series: 'shoal_replicas_wanted{instance="c1", model="m"}', values: '0x9 1x20'}
      - {series: 'shoal_replicas{instance="c1", model="m", state="ready"}', values: '0x30'}
      - {series: 'shoal_model_requests_total{instance="r1", model="m", code="503"}', values: '0x10 0+15x20'}
      - {series: 'shoal_wake_refusals_total{instance="r1", model="m"}', values: '0x10 0+15x20'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m, exp_samples: []}
    alert_rule_test:
      - {alertname: ShoalWakeStalls, eval_time: 20m}
      - alertname: ShoalWakeStalls
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: page, model: m}
            exp_annotations:
              summary: "m is needed, but does not wake"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalwakestalls

  - name: ShoalNodeStuck
    interval: 1m
    input_series:
      - {series: 'shoal_node_sleep{instance="c1", node="n1", state="stuck"}', values: '_x15 1x15'}
    alert_rule_test:
      - {alertname: ShoalNodeStuck, eval_time: 10m}
      - alertname: ShoalNodeStuck
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, node: n1}
            exp_annotations:
              summary: "n1 did not power on, and is passed over"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalnodestuck

  - name: ShoalNoLeader
    interval: 1m
    input_series:
      - {series: 'up{job="shoal", role="coordinator", instance="c1"}', values: '1x30'}
      - {series: 'up{job="shoal", role="coordinator", instance="c2"}', values: '1x30'}
      - {series: 'shoal_raft_leading{instance="c1"}', values: '1x10 0x20'}
      - {series: 'shoal_raft_leading{instance="c2"}', values: '0x30'}
    alert_rule_test:
      - {alertname: ShoalNoLeader, eval_time: 10m}
      - alertname: ShoalNoLeader
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: "no Raft leader: requests are served, but nothing can be changed or repaired"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalnoleader

  - name: ShoalNoLeader, without any coordinator
    interval: 1m
    input_series:
      - {series: 'up{job="shoal", role="coordinator", instance="c1"}', values: '1x10 0x20'}
      - {series: 'shoal_raft_leading{instance="c1"}', values: '1x10 stale'}
    alert_rule_test:
      - {alertname: ShoalNoLeader, eval_time: 10m}
      - alertname: ShoalNoLeader
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: "no Raft leader: requests are served, but nothing can be changed or repaired"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalnoleader

  - name: ShoalDiskFull
    interval: 1m
    input_series:
      - {series: 'shoal_disk_bytes{instance="c1"}', values: '1e11x40'}
      - {series: 'shoal_disk_free_bytes{instance="c1"}', values: '2e10x10 1e10x15 1073741824x15'}
    alert_rule_test:
      - {alertname: ShoalDiskFills, eval_time: 10m}
      - {alertname: ShoalDiskFull, eval_time: 25m}
      - alertname: ShoalDiskFills
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: c1}
            exp_annotations:
              summary: "the disk of c1 has only 9.313GiB left"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoaldiskfills
      - alertname: ShoalDiskFull
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: page, instance: c1}
            exp_annotations:
              summary: "the disk of c1 is almost full: free space is 1GiB"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoaldiskfull

  - name: ShoalBatchesBlocked
    interval: 1m
    input_series:
      - {series: 'shoal_batch_store_blocked{instance="r1"}', values: '0 1 0x8 1x15'}
    alert_rule_test:
      - {alertname: ShoalBatchesBlocked, eval_time: 7m}
      - alertname: ShoalBatchesBlocked
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: r1}
            exp_annotations:
              summary: "r1 can't store batches: their folder is full or not writable"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalbatchesblocked

  - name: ShoalCoordinatorMissing
    interval: 1m
    input_series:
      - {series: 'up{job="shoal", role="coordinator", instance="c1"}', values: '1x30'}
      - {series: 'shoal_raft_voters{instance="c1"}', values: '3x30'}
      - {series: 'shoal_raft_voters_heard{instance="c1"}', values: '3x10 2x20'}
    alert_rule_test:
      - {alertname: ShoalCoordinatorMissing, eval_time: 10m}
      - alertname: ShoalCoordinatorMissing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: "all coordinators are running, but none can reach more than 2 of them"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalcoordinatormissing

  - name: ShoalLeaderChanges
    interval: 1m
    input_series:
      - {series: 'shoal_raft_term{instance="c1"}', values: '4x10 5+1x20'}
    alert_rule_test:
      - {alertname: ShoalLeaderChanges, eval_time: 10m}
      - alertname: ShoalLeaderChanges
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: "the Raft leader changes frequently"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalleaderchanges

  - name: ShoalLogDiskSlow
    interval: 1m
    input_series:
      - {series: 'shoal_raft_sync_seconds_bucket{instance="c1", le="0.1"}', values: '0+60x10 600x30'}
      - {series: 'shoal_raft_sync_seconds_bucket{instance="c1", le="0.2"}', values: '0+60x40'}
      - {series: 'shoal_raft_sync_seconds_bucket{instance="c1", le="+Inf"}', values: '0+60x40'}
    alert_rule_test:
      - {alertname: ShoalLogDiskSlow, eval_time: 10m}
      - alertname: ShoalLogDiskSlow
        eval_time: 35m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: c1}
            exp_annotations:
              summary: "the disk of c1 takes 199ms to sync the Raft log"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoallogdiskslow

  - name: ShoalRouterCutOff
    interval: 1m
    input_series:
      - {series: 'shoal_contact_age_seconds{instance="r1"}', values: '0.2x10 0+60x20'}
    alert_rule_test:
      - {alertname: ShoalRouterCutOff, eval_time: 10m}
      - alertname: ShoalRouterCutOff
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: r1}
            exp_annotations:
              summary: "r1 has no contact with the coordinators"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalroutercutoff

  - name: ShoalReplicasMissing
    interval: 1m
    input_series:
      - {series: 'shoal_replicas_wanted{instance="c1", model="m"}', values: '2x40'}
      - {series: 'shoal_replicas{instance="c1", model="m", state="ready"}', values: '2x10 1x30'}
    alert_rule_test:
      - {alertname: ShoalReplicasMissing, eval_time: 10m}
      - alertname: ShoalReplicasMissing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: ticket, model: m}
            exp_annotations:
              summary: "m has only 1 ready replicas"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalreplicasmissing

  - name: ShoalRequestsWait
    interval: 1m
    input_series:
      - {series: 'shoal_wait_seconds_bucket{instance="r1", model="m", tier="default", le="0"}', values: '0+60x10 600x30'}
      - {series: 'shoal_wait_seconds_bucket{instance="r1", model="m", tier="default", le="10"}', values: '0+60x40'}
      - {series: 'shoal_wait_seconds_bucket{instance="r1", model="m", tier="default", le="+Inf"}', values: '0+60x40'}
      - {series: 'shoal_wait_seconds_bucket{instance="r1", model="night", tier="flex", le="100"}', values: '0+60x40'}
      - {series: 'shoal_wait_seconds_bucket{instance="r1", model="night", tier="flex", le="+Inf"}', values: '0+60x40'}
      - {series: 'shoal_wait_seconds_bucket{instance="r1", model="night", tier="batch", le="100"}', values: '0+60x40'}
      - {series: 'shoal_wait_seconds_bucket{instance="r1", model="night", tier="batch", le="+Inf"}', values: '0+60x40'}
    alert_rule_test:
      - {alertname: ShoalRequestsWait, eval_time: 10m}
      - alertname: ShoalRequestsWait
        eval_time: 35m
        exp_alerts:
          - exp_labels: {severity: ticket, model: m}
            exp_annotations:
              summary: "requests to m wait 9s for a slot"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalrequestswait

  - name: ShoalEnginesRestart
    interval: 1m
    input_series:
      - {series: 'shoal_engine_restarts_total{instance="n1", why="signal"}', values: '1x10 2+1x20'}
    alert_rule_test:
      - {alertname: ShoalEnginesRestart, eval_time: 10m}
      - alertname: ShoalEnginesRestart
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1}
            exp_annotations:
              summary: "engines of n1 keep restarting"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalenginesrestart

  - name: ShoalNodeDown
    interval: 1m
    input_series:
      - {series: 'up{job="shoal", role="node", instance="n1"}', values: '1x30'}
      - {series: 'shoal_nodes{instance="c1", state="down"}', values: '0x10 1x20'}
    alert_rule_test:
      - {alertname: ShoalNodeDown, eval_time: 10m}
      - alertname: ShoalNodeDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: "all agents are running, but the coordinators have marked 1 nodes as down"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalnodedown

  - name: ShoalNodeUnfit
    interval: 1m
    input_series:
      - {series: 'shoal_node_checks{instance="n1", level="fail"}', values: '0x10 1x20'}
    alert_rule_test:
      - {alertname: ShoalNodeUnfit, eval_time: 10m}
      - alertname: ShoalNodeUnfit
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1, level: fail}
            exp_annotations:
              summary: "n1 failed its preflight and gets no new work"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalnodeunfit

  - name: ShoalGpuLost
    interval: 1m
    input_series:
      - {series: 'shoal_gpu_up{instance="n1", gpu="3"}', values: '1x10 0x20'}
    alert_rule_test:
      - {alertname: ShoalGpuLost, eval_time: 10m}
      - alertname: ShoalGpuLost
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1, gpu: "3"}
            exp_annotations:
              summary: "GPU 3 of n1 does not respond"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalgpulost

  - name: ShoalGpusOut
    interval: 1m
    input_series:
      - {series: 'shoal_node_gpus_out{instance="c1", node="n1", state="unhealthy"}', values: '_x10 2x20'}
      - {series: 'shoal_node_gpus_out{instance="c2", node="n1", state="unhealthy"}', values: '_x10 2x20'}
      - {series: 'shoal_node_gpus_out{instance="c1", node="n2", state="cordoned"}', values: '1x30'}
    alert_rule_test:
      - {alertname: ShoalGpusOut, eval_time: 10m}
      - alertname: ShoalGpusOut
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, node: n1, state: unhealthy}
            exp_annotations:
              summary: "n1 has GPUs out of service: 2 unhealthy"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalgpusout

  - name: ShoalGpuDriverDown
    interval: 1m
    input_series:
      - {series: 'shoal_gpu_driver_up{instance="n1"}', values: '0x2 1x8 0x20'}
    alert_rule_test:
      - {alertname: ShoalGpuDriverDown, eval_time: 10m}
      - alertname: ShoalGpuDriverDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1}
            exp_annotations:
              summary: "the GPU driver of n1 does not work, so it gets no new replicas"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalgpudriverdown

  - name: ShoalClockOff
    interval: 1m
    input_series:
      - {series: 'shoal_node_clock_offset_seconds{instance="n1"}', values: '0.1x10 -3x30'}
    alert_rule_test:
      - {alertname: ShoalClockOff, eval_time: 10m}
      - alertname: ShoalClockOff
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: n1}
            exp_annotations:
              summary: "the clock of n1 is 3 s off the leader's"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalclockoff

  - name: ShoalCertificateEnds # the tests' clock begins in 1970
    interval: 1m
    input_series:
      - {series: 'shoal_certificate_expires_seconds{instance="r1"}', values: '1210000x30'}
    alert_rule_test:
      - {alertname: ShoalCertificateEnds, eval_time: 1m}
      - alertname: ShoalCertificateEnds
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: r1}
            exp_annotations:
              summary: "the certificate of r1 expires in 13d 23h 46m 40s"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalcertificateends

  - name: ShoalJoinTokenEnds
    interval: 1m
    input_series:
      - {series: 'shoal_join_token_expires_seconds{instance="c1", token="ab"}', values: '1210000x30'}
    alert_rule_test:
      - {alertname: ShoalJoinTokenEnds, eval_time: 6m}
      - alertname: ShoalJoinTokenEnds
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, token: ab}
            exp_annotations:
              summary: "join token ab expires within 14 days, or has expired"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoaljointokenends

  - name: ShoalTableFills
    interval: 1m
    input_series:
      - {series: 'shoal_state_table_fill_ratio{instance="c1", table="leases"}', values: '0.75x10 0.9x20'}
    alert_rule_test:
      - {alertname: ShoalTableFills, eval_time: 6m}
      - alertname: ShoalTableFills
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, table: leases}
            exp_annotations:
              summary: "the cluster's table of leases is 90% full"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoaltablefills

  - name: ShoalUsageUndelivered
    interval: 1m
    input_series:
      - {series: 'shoal_usage_undelivered_seconds{instance="r1"}', values: '1x9 0+60x20'}
    alert_rule_test:
      - {alertname: ShoalUsageUndelivered, eval_time: 6m}
      - alertname: ShoalUsageUndelivered
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: r1}
            exp_annotations:
              summary: "the usage of r1 has not been counted for 10m 0s"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalusageundelivered

  - name: ShoalAnswersWorse, for a new version; a signal that has always been common stays silent
    interval: 1m
    input_series:
      - {series: 'shoal_version_requests_total{instance="r1", model="m", version="0"}', values: '0+100x120'}
      - {series: 'shoal_version_signals_total{instance="r1", model="m", version="0", signal="length"}', values: '0+30x120'}
      - {series: 'shoal_version_signals_total{instance="r1", model="m", version="0", signal="loop"}', values: '0+1x120'}
      - {series: 'shoal_version_requests_total{instance="r1", model="m", version="9"}', values: '_x120 0+100x60'}
      - {series: 'shoal_version_signals_total{instance="r1", model="m", version="9", signal="length"}', values: '_x120 0+30x60'}
      - {series: 'shoal_version_signals_total{instance="r1", model="m", version="9", signal="loop"}', values: '_x120 0+10x60'}
    alert_rule_test:
      - {alertname: ShoalAnswersWorse, eval_time: 119m}
      - alertname: ShoalAnswersWorse
        eval_time: 160m
        exp_alerts:
          - exp_labels: {severity: ticket, model: m, version: "9", signal: loop}
            exp_annotations:
              summary: "10% of the answers of m version 9 have the signal loop, far more than usual"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalanswersworse

  - name: ShoalRolloutFailed, with the signal's counts
    interval: 1m
    input_series:
      - series: 'shoal_rollout_failed{instance="c1", model="m", phase="canary", signal="loop", reason="loops: 9 of 52, against 1 of 470"}'
        values: '_x10 1x20'
    alert_rule_test:
      - {alertname: ShoalRolloutFailed, eval_time: 5m}
      - alertname: ShoalRolloutFailed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, model: m, phase: canary, signal: loop, reason: "loops: 9 of 52, against 1 of 470"}
            exp_annotations:
              summary: "the new version of m was rolled back in phase canary: loops: 9 of 52, against 1 of 470"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalrolloutfailed

  - name: ShoalTenantUnserved
    interval: 1m
    input_series:
      - {series: 'shoal_tenant_unserved{instance="c1", tenant="bank", within="region=us", model="m"}', values: '_x10 1x20'}
    alert_rule_test:
      - {alertname: ShoalTenantUnserved, eval_time: 12m}
      - alertname: ShoalTenantUnserved
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: page, tenant: bank, within: region=us, model: m}
            exp_annotations:
              summary: "nothing within region=us can serve tenant bank"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoaltenantunserved

  - name: ShoalReplicaSick, also after its substitute has taken over
    interval: 1m
    input_series:
      - {series: 'shoal_replica_sick{model="m", replica="m/1", node="n1", gpus="GPU 2", cause="slow", evidence="9 times"}', values: '_x10 1x2'}
    alert_rule_test:
      - {alertname: ShoalReplicaSick, eval_time: 5m}
      - {alertname: ShoalReplicaSick, eval_time: 50m}
      - alertname: ShoalReplicaSick
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: ticket, replica: m/1, node: n1, gpus: GPU 2, cause: slow, evidence: 9 times}
            exp_annotations:
              summary: "m/1 on n1, GPU 2: slow: 9 times"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalreplicasick

  - name: ShoalModelDemoted
    interval: 1m
    input_series:
      - {series: 'shoal_model_demoted{instance="c1", model="m", alias="chat"}', values: '_x10 1x20'}
    alert_rule_test:
      - {alertname: ShoalModelDemoted, eval_time: 5m}
      - alertname: ShoalModelDemoted
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, model: m, alias: chat}
            exp_annotations:
              summary: "m is worse than the other models of chat, and keeps 1% of its weight"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoalmodeldemoted

  - name: ShoalTenantBurnsFast, and is over soon after its cause
    interval: 1m
    input_series:
      - {series: 'shoal_tenant_requests_total{instance="r1", tenant="t"}', values: '0+100x120'}
      - {series: 'shoal_tenant_requests_in_time_total{instance="r1", tenant="t"}', values: '0+100x60 6050+50x29 7600+100x29'}
    alert_rule_test:
      - {alertname: ShoalTenantBurnsFast, eval_time: 65m}
      - alertname: ShoalTenantBurnsFast
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: page, tenant: t}
            exp_annotations:
              summary: "25% of the last hour's requests of t missed its TTFT target"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoaltenantburnsfast
      - {alertname: ShoalTenantBurnsFast, eval_time: 100m}

  - name: ShoalTenantBurnsSlowly
    interval: 1m
    input_series:
      - {series: 'shoal_tenant_requests_total{instance="r1", tenant="t"}', values: '0+100x60'}
      - {series: 'shoal_tenant_requests_in_time_total{instance="r1", tenant="t"}', values: '0+90x60'}
      - {series: 'shoal_tenant_requests_total{instance="r1", tenant="well"}', values: '0+100x60'}
      - {series: 'shoal_tenant_requests_in_time_total{instance="r1", tenant="well"}', values: '0+99x60'}
    alert_rule_test:
      - {alertname: ShoalTenantBurnsSlowly, eval_time: 10m}
      - {alertname: ShoalTenantBurnsFast, eval_time: 60m}
      - alertname: ShoalTenantBurnsSlowly
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: ticket, tenant: t}
            exp_annotations:
              summary: "10% of the last six hours' requests of t missed its TTFT target"
              runbook_url: file:///usr/share/doc/shoal/docs/guides/operate/alerts.md#shoaltenantburnsslowly
