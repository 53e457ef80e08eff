# promtool test rules lapse-alerts.test.yml
#
# One test for each alert: its metric is at the limit until the ninth minute, and beyond it from the tenth. The alert is
# silent a minute before its `for` is over, and fires then. So a test fails when the threshold or the time changes.
rule_files: [lapse-alerts.yml]
evaluation_interval: 1m

tests:
  - interval: 1m
    input_series:
      - {series: 'lapse_scim_last_operator{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseLastOperatorLeft",alertstate="firing"})'
        eval_time: 10m
      - expr: 'count(ALERTS{alertname="LapseLastOperatorLeft",alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'up{job="lapse-nodes",instance="node1"}', values: 1x9 0x60}
      - {series: 'lapse_ready{instance="node1"}', values: 1x9 stale}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseClusterDown",alertstate="firing"})'
        eval_time: 10m
      - expr: 'count(ALERTS{alertname="LapseClusterDown",alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'up{job="lapse-nodes",instance="node1"}', values: 1x9 0x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseNodeDown",alertstate="firing"})'
        eval_time: 11m
      - expr: 'count(ALERTS{alertname="LapseNodeDown",alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_ready{instance="node1"}', values: 1x9 0x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseNodeNotReady",alertstate="firing"})'
        eval_time: 10m
      - expr: 'count(ALERTS{alertname="LapseNodeNotReady",alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_node_lease{instance="node1"}', values: 1x9 0x60}
      - {series: 'lapse_ready{instance="node1"}', values: 1x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseNoPromises",alertstate="firing"})'
        eval_time: 10m
      - expr: 'count(ALERTS{alertname="LapseNoPromises",alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_peers_up{instance="node1"}', values: 2x9 1x60}
      - {series: 'up{job="lapse-nodes",instance="node1"}', values: 1x70}
      - {series: 'up{job="lapse-nodes",instance="node2"}', values: 1x70}
      - {series: 'up{job="lapse-nodes",instance="node3"}', values: 1x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapsePeersApart",alertstate="firing"})'
        eval_time: 11m
      - expr: 'count(ALERTS{alertname="LapsePeersApart",alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_raft_elections_total{instance="node1"}', values: 0 4x8 5x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseElections",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseElections",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_raft_early_wrong_total{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseConnectionsCut",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseConnectionsCut",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_core_loop_seconds_count{instance="node1"}', values: 0 149x8 150x60}
      - {series: 'lapse_core_loop_seconds_bucket{instance="node1",le="0.01"}', values: 0 100x69}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseCoreSlow",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseCoreSlow",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_connections_refused_total{instance="node1"}', values: 0 9x8 10x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseConnectionsRefused",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseConnectionsRefused",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_watch_resyncs_total{instance="node1"}', values: 0 9x8 10x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseWatchersBehind",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseWatchersBehind",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_webhook_dropped_total{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseWebhookGaveUp",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseWebhookGaveUp",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_barrier_oldest_seconds{instance="node1"}', values: 30x9 31x60}
      - {series: 'lapse_ready{instance="node1"}', values: 1x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseRevocationOpen",alertstate="firing"})'
        eval_time: 10m
      - expr: 'count(ALERTS{alertname="LapseRevocationOpen",alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_exposures{instance="node1"}', values: 0x9 1x9 0x50}
      - {series: 'lapse_ready{instance="node1"}', values: 1x70}
      # A node without a quorum must neither raise the alert nor keep it from clearing.
      - {series: 'lapse_exposures{instance="node2"}', values: 1x70}
      - {series: 'lapse_ready{instance="node2"}', values: 0x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseExposureOpen",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count(ALERTS{alertname="LapseExposureOpen",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]
      - expr: 'count(ALERTS{alertname="LapseExposureOpen",alertstate="firing"})'
        eval_time: 20m

  - interval: 1m
    input_series:
      - {series: 'lapse_receipts_lapsed_total{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapsePointCutOff",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapsePointCutOff",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'up{job="lapse-points",instance="web1"}', values: 1x9 0x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapsePointDown",alertstate="firing"})'
        eval_time: 11m
      - expr: 'count(ALERTS{alertname="LapsePointDown",alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_agent_deciding{instance="web1"}', values: 1x9 0x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapsePointDenies",alertstate="firing"})'
        eval_time: 10m
      - expr: 'count(ALERTS{alertname="LapsePointDenies",alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_agent_history_refused{instance="web1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapsePointRefusesHistory",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapsePointRefusesHistory",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_probe_broken_total{instance="probe1",door="orders"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapsePromiseBroken",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapsePromiseBroken",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_agent_standing_findings{instance="db1",database="orders",kind="left",expected="no"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseLeaverHasAccount",alertstate="firing"})'
        eval_time: 39m
        exp_samples: []
      - expr: 'count(ALERTS{alertname="LapseLeaverHasAccount",alertstate="firing"})'
        eval_time: 40m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_agent_standing_complete{instance="db1",database="orders"}', values: 1x9 0x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseStandingUnknown",alertstate="firing"})'
        eval_time: 39m
        exp_samples: []
      - expr: 'count(ALERTS{alertname="LapseStandingUnknown",alertstate="firing"})'
        eval_time: 40m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_probe_bypasses_total{instance="probe1",door="orders"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseDoorOpen",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseDoorOpen",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_probe_left_behind_total{instance="probe1",door="orders"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseLeftRunning",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseLeftRunning",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_probe_unknown_total{instance="probe1",door="orders"}', values: 0 9x8 10x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseDoorUnknown",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseDoorUnknown",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    # As with backups: 900 s and 901 s ago in those minutes.
    input_series:
      - {series: 'lapse_probe_last_complete_timestamp_seconds{instance="probe1",door="orders"}', values: -360x9 -301x60}
      - {series: 'up{job="lapse-probes",instance="probe1"}', values: 1x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseProbeSilent",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count(ALERTS{alertname="LapseProbeSilent",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]

  # A probe that is down has no metrics of its own.
  - interval: 1m
    input_series:
      - {series: 'up{job="lapse-probes",instance="probe1"}', values: 1x19 0x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseProbeSilent",alertstate="firing"})'
        eval_time: 24m
      - expr: 'count(ALERTS{alertname="LapseProbeSilent",alertstate="firing"})'
        eval_time: 25m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_disk_hangs{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseDiskHangs",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseDiskHangs",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_log_sync_seconds_count{instance="node1"}', values: 0 149x8 150x60}
      - {series: 'lapse_log_sync_seconds_bucket{instance="node1",le="0.1"}', values: 0 100x69}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseDiskSlow",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseDiskSlow",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_disk_low{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseDiskLow",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseDiskLow",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_disks_full{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseDisksFull",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseDisksFull",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_memory_short{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseMemoryShort",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseMemoryShort",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_cluster_time_in_doubt{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseTimeInDoubt",alertstate="firing"})'
        eval_time: 10m
      - expr: 'count(ALERTS{alertname="LapseTimeInDoubt",alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_cluster_time_ahead_seconds{instance="node1"}', values: -5x9 -6x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseTimeOff",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count(ALERTS{alertname="LapseTimeOff",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_clock_faults_total{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseClocksDisagree",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseClocksDisagree",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_agent_machine_paused_seconds_total{instance="web1"}', values: 0x9 0.02x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseMachinePaused",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseMachinePaused",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_certificate_nodes_left_seconds{instance="node1"}', values: 2592000x9 2591999x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseCertificateEnds",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count(ALERTS{alertname="LapseCertificateEnds",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_agent_certificate_left_seconds{instance="web1"}', values: 2592000x9 2591999x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapsePointCertificateEnds",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count(ALERTS{alertname="LapsePointCertificateEnds",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_certificate_authority_left_seconds{instance="node1"}', values: 2592000x9 2591999x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseAuthorityEnds",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count(ALERTS{alertname="LapseAuthorityEnds",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_role_terms_ending{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseRolesEnding",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count(ALERTS{alertname="LapseRolesEnding",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_role_terms_kept{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseLastOperatorOver",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count(ALERTS{alertname="LapseLastOperatorOver",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_holds{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseChangeHeld",alertstate="firing"})'
        eval_time: 10m
      - expr: 'count(ALERTS{alertname="LapseChangeHeld",alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    # Tests begin at the Unix epoch; these backups are from before it, and 90,000 s and 90,001 s old in those minutes.
    input_series:
      - {series: 'lapse_last_backup_timestamp_seconds{instance="node1"}', values: -89460x9 -89401x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseBackupOld",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count(ALERTS{alertname="LapseBackupOld",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_audit_lag{instance="node1"}', values: 5000x9 5001x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseAuditBehind",alertstate="firing"})'
        eval_time: 19m
      - expr: 'count(ALERTS{alertname="LapseAuditBehind",alertstate="firing"})'
        eval_time: 20m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_audit_full{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseAuditFull",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseAuditFull",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_audit_corrupt_total{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseAuditCorrupt",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseAuditCorrupt",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_audit_disputes_total{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseAuditDisputed",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseAuditDisputed",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_audit_rollbacks_total{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseHistoryLost",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseHistoryLost",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_no_policy{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseNoPolicy",alertstate="firing"})'
        eval_time: 19m
      - expr: 'count(ALERTS{alertname="LapseNoPolicy",alertstate="firing"})'
        eval_time: 20m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_mcp_calls_total{instance="mcp1",outcome="refused"}', values: 0 99x8 100x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseAgentsRefused",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseAgentsRefused",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_mcp_messages_refused_total{instance="mcp1"}', values: 0 99x8 100x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseGatewayRefuses",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseGatewayRefuses",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_mcp_sessions{instance="mcp1"}', values: 13000x9 13001x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseGatewayFull",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count(ALERTS{alertname="LapseGatewayFull",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]
