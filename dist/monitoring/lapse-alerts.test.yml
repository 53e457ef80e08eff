# promtool test rules lapse-alerts.test.yml
#
# Each alert has a test. Its metric is at the threshold until minute 9 and exceeds it from minute 10. The alert must not
# fire one minute before its `for` duration has elapsed, and must fire afterwards. A test therefore fails if the
# threshold or the duration changes.
rule_files: [lapse-alerts.yml]
evaluation_interval: 1m

tests:
  - interval: 1m
    input_series:
      - {series: 'lapse_findings{instance="node1",kind="files_missing",severity="critical"}', values: 0x9 1x60}
      - {series: 'lapse_ready{instance="node1"}', values: 1x70}
      # The findings of a node without a quorum are stale.
      - {series: 'lapse_findings{instance="node2",kind="role_expired",severity="critical"}', values: 1x70}
      - {series: 'lapse_ready{instance="node2"}', values: 0x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseCriticalFinding",alertstate="firing"})'
        eval_time: 11m
      - expr: 'count by (kind) (ALERTS{alertname="LapseCriticalFinding",alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{labels: '{kind="files_missing"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_findings{instance="node1",kind="two_voters",severity="warning"}', values: 0x9 1x60}
      - {series: 'lapse_ready{instance="node1"}', values: 1x70}
      # The findings of a node without a quorum are stale.
      - {series: 'lapse_findings{instance="node2",kind="role_expired",severity="warning"}', values: 1x70}
      - {series: 'lapse_ready{instance="node2"}', values: 0x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseWarningFinding",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count by (kind) (ALERTS{alertname="LapseWarningFinding",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{kind="two_voters"}', value: 1}]

  # A finding that alternates between the severities raises the warning. One that stays critical raises only its own alert.
  - interval: 1m
    input_series:
      - {series: 'lapse_findings{instance="node1",kind="limit_used",severity="warning"}', values: 1 0 1 0 1 0 1}
      - {series: 'lapse_findings{instance="node1",kind="limit_used",severity="critical"}', values: 0 1 0 1 0 1 0}
      - {series: 'lapse_findings{instance="node1",kind="memory_low",severity="critical"}', values: 1x6}
      - {series: 'lapse_findings{instance="node1",kind="node_unreachable",severity="critical"}', values: 1x6}
      - {series: 'lapse_ready{instance="node1"}', values: 1x6}
    promql_expr_test:
      - expr: 'count by (kind) (ALERTS{alertname="LapseWarningFinding",alertstate="firing"})'
        eval_time: 6m
        exp_samples: [{labels: '{kind="limit_used"}', value: 1}]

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
      - {series: 'lapse_node_lease_held{instance="node1"}', values: 1x9 0x60}
      - {series: 'lapse_ready{instance="node1"}', values: 1x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseNodeLeaseLost",alertstate="firing"})'
        eval_time: 10m
      - expr: 'count(ALERTS{alertname="LapseNodeLeaseLost",alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_peers_up{instance="node1"}', values: 2x9 1x60}
      - {series: 'up{job="lapse-nodes",instance="node1"}', values: 1x70}
      - {series: 'up{job="lapse-nodes",instance="node2"}', values: 1x70}
      - {series: 'up{job="lapse-nodes",instance="node3"}', values: 1x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapsePeerUnreachable",alertstate="firing"})'
        eval_time: 11m
      - expr: 'count(ALERTS{alertname="LapsePeerUnreachable",alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{labels: '{}', value: 1}]

  # Node 2 has an intermittent fault from minute 10 on. Node 3 is briefly behind, and is then down.
  - interval: 1m
    input_series:
      - {series: 'lapse_member_degraded{instance="node1",member="1",condition="healthy"}', values: 0x30}
      - {series: 'lapse_member_degraded{instance="node1",member="2",condition="network"}', values: _x10 1 1 stale 1 1 1 stale 1 1 1}
      - {series: 'lapse_member_degraded{instance="node1",member="3",condition="behind"}', values: _x6 1 1 stale}
      - {series: 'lapse_member_degraded{instance="node1",member="3",condition="unreachable"}', values: _x8 1x22}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseNodeDegraded",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count by (member, condition) (ALERTS{alertname="LapseNodeDegraded",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{member="2",condition="network"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_raft_elections_total{instance="node1"}', values: 0 4x8 5x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseFrequentElections",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseFrequentElections",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  # The leader's pauses cause eight elections, which do not count. Five failures follow.
  - interval: 1m
    input_series:
      - {series: 'lapse_raft_elections_total{instance="node1"}', values: 0+1x8 8x10 9+1x4}
      - {series: 'lapse_raft_needless_elections_total{instance="node1"}', values: 0+1x8 8x15}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseFrequentElections",alertstate="firing"})'
        eval_time: 23m
      - expr: 'count(ALERTS{alertname="LapseFrequentElections",alertstate="firing"})'
        eval_time: 24m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_raft_false_leader_suspicions_total{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapsePeerConnectionsDropped",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapsePeerConnectionsDropped",alertstate="firing"})'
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
      - {series: 'lapse_findings{instance="node1",kind="quota_used",severity="warning"}', values: 0x9 1x60}
      - {series: 'lapse_ready{instance="node1"}', values: 1x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseQuotaNearlyUsed",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseQuotaNearlyUsed",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_guard_grants{instance="web1"}', values: 790x9 800x60}
      - {series: 'lapse_guard_grants_max{instance="web1"}', values: 1000x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapsePointCacheNearlyFull",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapsePointCacheNearlyFull",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  # A single burst of rejections raises no alert. One rejection in two minutes does, if it continues.
  - interval: 30s
    input_series:
      - {series: 'lapse_share_rejections_total{instance="node1",resource="calls"}', values: 0x3 500x60}
      - {series: 'lapse_share_rejections_total{instance="node1",resource="grants"}', values: 0+9x60}
      - {series: 'lapse_share_rejections_total{instance="node1",resource="writes"}', values: 0x19 1x2 2x2 3x2 4x2 5x2}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseShareExhausted",alertstate="firing"})'
        eval_time: 5m
      - expr: 'count(ALERTS{alertname="LapseShareExhausted",alertstate="firing"})'
        eval_time: 12m
      - expr: 'count(ALERTS{alertname="LapseShareExhausted",alertstate="firing"})'
        eval_time: 13m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_watch_resyncs_total{instance="node1"}', values: 0 9x8 10x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseWatchersLagging",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseWatchersLagging",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  # The finding moves to another node with the leadership.
  - interval: 1m
    input_series:
      - {series: 'lapse_findings{instance="node1",kind="webhook_failing",severity="warning"}', values: 1x2 0x20}
      - {series: 'lapse_findings{instance="node2",kind="webhook_failing",severity="warning"}', values: 0x2 1x5 0x15}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseWebhookFailing",alertstate="firing"})'
        eval_time: 4m
      - expr: 'count(ALERTS{alertname="LapseWebhookFailing",alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{labels: '{}', value: 1}]
      - expr: 'count(ALERTS{alertname="LapseWebhookFailing",alertstate="firing"})'
        eval_time: 10m

  - interval: 1m
    input_series:
      - {series: 'lapse_webhook_dropped_total{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseWebhookEventsDropped",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseWebhookEventsDropped",alertstate="firing"})'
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
      - {series: 'lapse_receipts_lease_expired_total{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapsePointLeaseExpired",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapsePointLeaseExpired",alertstate="firing"})'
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
      - {series: 'lapse_guard_ready{instance="web1"}', values: 1x9 0x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapsePointDenyingAll",alertstate="firing"})'
        eval_time: 10m
      - expr: 'count(ALERTS{alertname="LapsePointDenyingAll",alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_guard_history_mismatch{instance="web1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapsePointHistoryMismatch",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapsePointHistoryMismatch",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_probe_violations_total{instance="probe1",target="orders"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseAccessAfterRevocation",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseAccessAfterRevocation",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_standing_findings{instance="db1",database="orders",kind="leaver",expected="no"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseLeaverHasAccount",alertstate="firing"})'
        eval_time: 39m
        exp_samples: []
      - expr: 'count(ALERTS{alertname="LapseLeaverHasAccount",alertstate="firing"})'
        eval_time: 40m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_standing_scan_complete{instance="db1",database="orders"}', values: 1x9 0x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseStandingScanIncomplete",alertstate="firing"})'
        eval_time: 39m
        exp_samples: []
      - expr: 'count(ALERTS{alertname="LapseStandingScanIncomplete",alertstate="firing"})'
        eval_time: 40m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_statement_log_free_bytes{instance="db1",database="orders"}', values: 2000x9 1999x60}
      - {series: 'lapse_statement_log_min_free_bytes{instance="db1",database="orders"}', values: 1000x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseStatementLogLowSpace",alertstate="firing"})'
        eval_time: 9m
        exp_samples: []
      - expr: 'count(ALERTS{alertname="LapseStatementLogLowSpace",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_statement_log_available{instance="db1",database="orders"}', values: 1x9 0x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseStatementLogUnavailable",alertstate="firing"})'
        eval_time: 9m
        exp_samples: []
      - expr: 'count(ALERTS{alertname="LapseStatementLogUnavailable",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_probe_bypasses_total{instance="probe1",target="orders"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseAccessWithoutGrant",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseAccessWithoutGrant",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_probe_leftovers_total{instance="probe1",target="orders"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseStatementNotTerminated",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseStatementNotTerminated",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_probe_inconclusive_total{instance="probe1",target="orders"}', values: 0 9x8 10x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseProbeInconclusive",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseProbeInconclusive",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    # As in the backup test, the last probe is 900 s and 901 s old at the evaluation times.
    input_series:
      - {series: 'lapse_probe_last_complete_timestamp_seconds{instance="probe1",target="orders"}', values: -360x9 -301x60}
      - {series: 'up{job="lapse-probes",instance="probe1"}', values: 1x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseProbeStale",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count(ALERTS{alertname="LapseProbeStale",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]

  # A prober (`lapse probe`) that is down has no metrics of its own.
  - interval: 1m
    input_series:
      - {series: 'up{job="lapse-probes",instance="probe1"}', values: 1x19 0x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseProbeStale",alertstate="firing"})'
        eval_time: 24m
      - expr: 'count(ALERTS{alertname="LapseProbeStale",alertstate="firing"})'
        eval_time: 25m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_disk_stalled{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseDiskStalled",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseDiskStalled",alertstate="firing"})'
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
      - {series: 'lapse_clock_faults_total{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseClockSkew",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseClockSkew",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_guard_machine_paused_seconds_total{instance="web1"}', values: 0x9 0.02x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseMachinePaused",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseMachinePaused",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_certificate_rejected{instance="web1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseCertificateRejected",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count(ALERTS{alertname="LapseCertificateRejected",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_ca_certificate_remaining_seconds{instance="node1"}', values: 2592000x9 2591999x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseCACertificateExpiring",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count(ALERTS{alertname="LapseCACertificateExpiring",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_guard_certificate_remaining_seconds{instance="web1"}', values: 2592000x9 2591999x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapsePointCertificateExpiring",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count(ALERTS{alertname="LapsePointCertificateExpiring",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    # Tests start at the Unix epoch, so these timestamps are negative. The backups are 90,000 s and 90,001 s old when
    # evaluated.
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
      - {series: 'lapse_last_audit_backup_timestamp_seconds{instance="node1"}', values: 59x70}
      - {series: 'lapse_last_audit_backup_timestamp_seconds{instance="node3"}', values: 60x70}
      - {series: 'lapse_last_audit_backup_timestamp_seconds{instance="node2"}', values: 0+60x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseAuditBackupOld",alertstate="firing"})'
        eval_time: 60m
      - expr: 'count(ALERTS{alertname="LapseAuditBackupOld",alertstate="firing"})'
        eval_time: 61m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_audit_lag_revisions{instance="node1"}', values: 5000x9 5001x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseAuditLagging",alertstate="firing"})'
        eval_time: 19m
      - expr: 'count(ALERTS{alertname="LapseAuditLagging",alertstate="firing"})'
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
      - {series: 'lapse_point_invalid_cursors_total{instance="node1"}', values: 0x9 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseHistoryLost",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]
      - expr: 'count(ALERTS{alertname="LapseHistoryLost",alertstate="firing"})'
        eval_time: 25m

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
      - expr: 'count(ALERTS{alertname="LapseToolCallsRefused",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseToolCallsRefused",alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_mcp_messages_refused_total{instance="mcp1"}', values: 0 99x8 100x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseGatewayMessagesRefused",alertstate="firing"})'
        eval_time: 9m
      - expr: 'count(ALERTS{alertname="LapseGatewayMessagesRefused",alertstate="firing"})'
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

  # One of two clusters disappears from service discovery.
  - interval: 1m
    input_series:
      - {series: 'up{job="lapse-nodes",cluster="prod",instance="node1"}', values: 1x9 stale}
      - {series: 'up{job="lapse-nodes",cluster="test",instance="node2"}', values: 1x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseClusterMissing",alertstate="firing"})'
        eval_time: 11m
      - expr: 'count by (cluster) (ALERTS{alertname="LapseClusterMissing",alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{labels: '{cluster="prod"}', value: 1}]
      - expr: 'count by (cluster) (ALERTS{alertname="LapseClusterMissing",alertstate="firing"})'
        eval_time: 60m
        exp_samples: [{labels: '{cluster="prod"}', value: 1}]

  # The pods of a new Helm release never start.
  - interval: 1m
    input_series:
      - {series: 'cluster:lapse_expected:info{cluster="prod"}', values: _x10 1x60}
      - {series: 'up{job="lapse-nodes",cluster="test",instance="node2"}', values: 1x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseClusterMissing",alertstate="firing"})'
        eval_time: 11m
      - expr: 'count by (cluster) (ALERTS{alertname="LapseClusterMissing",alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{labels: '{cluster="prod"}', value: 1}]

  # Prometheus has never had a target for a node.
  - interval: 1m
    input_series:
      - {series: 'up{job="node-exporter"}', values: 1x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseClusterMissing",alertstate="firing"})'
        eval_time: 1m
      - expr: 'count(ALERTS{alertname="LapseClusterMissing",alertstate="firing"})'
        eval_time: 2m
        exp_samples: [{labels: '{}', value: 1}]

  # Node 2 is down from minute 5, which LapseNodeDown covers, and its target disappears in minute 10.
  - interval: 1m
    input_series:
      - {series: 'up{job="lapse-nodes",cluster="prod",instance="node1"}', values: 1x70}
      - {series: 'lapse_member_local{cluster="prod",instance="node1",member="1"}', values: 1x70}
      - {series: 'lapse_member_local{cluster="prod",instance="node1",member="2"}', values: 0x70}
      - {series: 'up{job="lapse-nodes",cluster="prod",instance="node2"}', values: 1x4 0x4 stale}
      - {series: 'lapse_member_local{cluster="prod",instance="node2",member="1"}', values: 0x4 stale}
      - {series: 'lapse_member_local{cluster="prod",instance="node2",member="2"}', values: 1x4 stale}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseNodeMissing",alertstate="firing"})'
        eval_time: 11m
      - expr: 'count by (member) (ALERTS{alertname="LapseNodeMissing",alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{labels: '{member="2"}', value: 1}]

  # The leader was installed from a snapshot, so only the follower has a record of the lost point.
  - interval: 1m
    input_series:
      - {series: 'lapse_ready{instance="node1"}', values: 1x10}
      - {series: 'lapse_is_leader{instance="node1"}', values: 1x10}
      - {series: 'lapse_ready{instance="node2"}', values: 1x10}
      - {series: 'lapse_is_leader{instance="node2"}', values: 0x10}
      - {series: 'lapse_point_unhealthy{instance="node2",point="stale",condition="silent"}', values: 1x10}
      - {series: 'lapse_point_unhealthy{instance="node2",point="web",condition="lost"}', values: 1x10}
    promql_expr_test:
      - expr: 'count by (point) (ALERTS{alertname="LapsePointSilent",alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{labels: '{point="web"}', value: 1}]

  # The alert continues when the cluster deregisters the silent point.
  - interval: 1m
    input_series:
      - {series: 'lapse_ready{instance="node1"}', values: 1x70}
      - {series: 'lapse_ready{instance="node2"}', values: 0x70}
      - {series: 'lapse_point_unhealthy{instance="node2",point="stale",condition="silent"}', values: 1x70}
      - {series: 'lapse_points_silent{instance="node1"}', values: 0x9 1 0x60}
      - {series: 'lapse_point_unhealthy{instance="node1",point="web",condition="silent"}', values: _x10 1 stale}
      - {series: 'lapse_point_unhealthy{instance="node1",point="web",condition="lost"}', values: _x11 1x59}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapsePointSilent",alertstate="firing"})'
        eval_time: 11m
      - expr: 'count by (point) (ALERTS{alertname="LapsePointSilent",alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{labels: '{point="web"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_ready{instance="node1"}', values: 1x70}
      - {series: 'lapse_ready{instance="node2"}', values: 0x70}
      - {series: 'lapse_point_unhealthy{instance="node2",point="stale",condition="not_serving"}', values: 1x70}
      - {series: 'lapse_points_not_serving{instance="node1"}', values: 0x9 1x60}
      - {series: 'lapse_point_unhealthy{instance="node1",point="web",condition="not_serving"}', values: _x10 1x60}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapsePointCannotServe",alertstate="firing"})'
        eval_time: 10m
      - expr: 'count by (point) (ALERTS{alertname="LapsePointCannotServe",alertstate="firing"})'
        eval_time: 11m
        exp_samples: [{labels: '{point="web"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'lapse_certificate_remaining_seconds{instance="node1"}', values: 259200x9 259199x60}
      - {series: 'lapse_ca_certificate_remaining_seconds{instance="node1"}', values: 9000000x70}
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="LapseCertificateExpiryImminent",alertstate="firing"})'
        eval_time: 14m
      - expr: 'count(ALERTS{alertname="LapseCertificateExpiryImminent",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]

  # The runbook link uses the installed documentation, unless the external label is set.
  - interval: 1m
    input_series:
      - {series: 'lapse_disk_low{instance="node1"}', values: 1x1}
    alert_rule_test:
      - alertname: LapseDiskLow
        eval_time: 1m
        exp_alerts:
          - exp_labels: {instance: node1, severity: critical}
            exp_annotations:
              summary: This node's disk is nearly full. If most nodes are affected, the cluster rejects new grants.
              runbook_url: file:///usr/share/doc/lapse-doc/html/docs/operations/alerts.html#lapsedisklow

  - interval: 1m
    external_labels: {lapse_docs_url: 'https://docs.example.org/lapse'}
    input_series:
      - {series: 'lapse_disk_low{instance="node1"}', values: 1x1}
    alert_rule_test:
      - alertname: LapseDiskLow
        eval_time: 1m
        exp_alerts:
          - exp_labels: {instance: node1, severity: critical}
            exp_annotations:
              summary: This node's disk is nearly full. If most nodes are affected, the cluster rejects new grants.
              runbook_url: https://docs.example.org/lapse/docs/operations/alerts.html#lapsedisklow

  # Node 1 is the leader until minute 19. Node 2 is a follower with a quorum, and node 3 is cut off.
  - interval: 1m
    input_series:
      - {series: 'lapse_ready{instance="node1"}', values: 1x19 stale}
      - {series: 'lapse_is_leader{instance="node1"}', values: 1x19 stale}
      - {series: 'lapse_ready{instance="node2"}', values: 1x30}
      - {series: 'lapse_is_leader{instance="node2"}', values: 0x30}
      - {series: 'lapse_ready{instance="node3"}', values: 0x30}
      - {series: 'lapse_is_leader{instance="node3"}', values: 0x30}
      - {series: 'lapse_member_local{instance="node3",member="3"}', values: 1x30}
      - {series: 'lapse_member_degraded{instance="node3",member="3",condition="disk_slow"}', values: 1x30}
      - {series: 'lapse_member_degraded{instance="node3",member="1",condition="unresponsive"}', values: 1x30}
      - {series: 'lapse_no_policy{instance="node3"}', values: 1x30}
      - {series: 'lapse_findings{instance="node2",kind="change_held",severity="warning"}', values: 1x30}
    promql_expr_test:
      - expr: 'count by (alertname, member) (ALERTS{alertname!~"LapseNodeNotReady|LapseClusterMissing"})'
        eval_time: 15m
        exp_samples: [{labels: '{alertname="LapseNodeDegraded",member="3"}', value: 1}]
    alert_rule_test:
      - alertname: LapseWarningFinding
        eval_time: 25m
        exp_alerts:
          - exp_labels: {kind: change_held, severity: warning}
            exp_annotations:
              summary: The cluster has the finding change_held. `lapse cluster status` shows the culprit and the remedy.
              description: Prometheus scrapes no leader with a quorum, so this is the view of another node.
              runbook_url: file:///usr/share/doc/lapse-doc/html/docs/operations/alerts.html#lapsewarningfinding
