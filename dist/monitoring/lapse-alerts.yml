# Alert rules for Lapse nodes and enforcement points (Prometheus 2.42 or later). prometheus.yml defines the scrape jobs.
#
# critical: harm, such as unauthorized or denied access, has occurred or is imminent. Respond immediately.
# warning: the cluster works, but will degrade or fail if the condition persists. Respond the same day.
#
# `runbook_url` links to the remedy. Set the external label lapse_docs_url to the address of your copy of the
# documentation (docs/operations/monitoring.md). The tests are in lapse-alerts.test.yml.
groups:
  # Availability and performance
  - name: lapse-cluster
    rules:
      # A node that is cut off has a stale state, and observes the healthy nodes as faulty. Alerts about the whole cluster
      # therefore ignore a node while another has a higher rank: 2 for a leader with a quorum, 1 for a follower with a
      # quorum, and otherwise 0.
      - record: instance:lapse_view:rank
        expr: lapse_ready * (1 + lapse_is_leader)
      - record: instance:lapse_view:superseded
        expr: instance:lapse_view:rank < on (cluster) group_left () max by (cluster) (instance:lapse_view:rank)
      # A node's report about itself always counts. Its reports about other members also require a quorum.
      - record: member:lapse_degraded:max
        expr: max by (cluster, member, condition) ((lapse_member_degraded unless on (cluster, instance) (instance:lapse_view:superseded or lapse_ready == 0)) or (lapse_member_degraded and on (cluster, instance, member) lapse_member_local == 1))

      # A node that cannot be scraped has no lapse_ready metric.
      - alert: LapseClusterDown
        expr: (sum by (cluster) (lapse_ready) or 0 * sum by (cluster) (up{job="lapse-nodes"})) < 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No node has a quorum. Grants cannot be issued, and checks fail.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapseclusterdown'

      # With service discovery, `up` is absent for a deleted or pending pod. A cluster is expected if it had a target
      # in the last day, or if cluster:lapse_expected:info names it, which the Helm chart records. At least one cluster
      # is always expected.
      - alert: LapseClusterMissing
        expr: (count by (cluster) (up{job="lapse-nodes"}) or 0 * group by (cluster) (last_over_time(up{job="lapse-nodes"}[1d]) or cluster:lapse_expected:info) or on () vector(0)) < 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus has no target for any node of this cluster, so the cluster is down or is not monitored.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapseclustermissing'

      - alert: LapseNodeDown
        expr: up{job="lapse-nodes"} < 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot scrape this node.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsenodedown'

      # Fires for each member that exports no metrics, if there are fewer targets than members.
      - alert: LapseNodeMissing
        expr: max by (cluster, member) (lapse_member_local) + on (cluster) group_left () (count by (cluster) (up{job="lapse-nodes"}) >= bool count by (cluster) (group by (cluster, member) (lapse_member_local))) < 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'Prometheus has no target for node {{ $labels.member }}. The node is down or is not monitored.'
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsenodemissing'

      - alert: LapseNodeNotReady
        expr: lapse_ready < 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: This node cannot reach a quorum.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsenodenotready'

      - alert: LapseNodeLeaseLost
        expr: lapse_ready == 1 and lapse_node_lease_held < 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: This node cannot renew leases, so enforcement points must use another node.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsenodeleaselost'

      # Each node should be connected to all other nodes that are up.
      - alert: LapsePeerUnreachable
        expr: lapse_peers_up - on (cluster) group_left () sum by (cluster) (up{job="lapse-nodes"}) < -1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: This node has no connection to another node that is up. The fault may be at either node, or between them.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsepeerunreachable'

      # max_over_time bridges the scrapes from which an intermittent fault is absent.
      - alert: LapseNodeDegraded
        expr: max_over_time(member:lapse_degraded:max{condition!="unreachable"}[90s]) >= 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Node {{ $labels.member }} is degraded ({{ $labels.condition }}). The cluster may not tolerate a further failure.'
          description: &view '{{ if not (printf "instance:lapse_view:rank{cluster=%q} == 2" $labels.cluster | query) }}Prometheus scrapes no leader with a quorum, so this is the view of another node.{{ end }}'
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsenodedegraded'

      # The next two alerts cover the findings of `lapse cluster status` that have no alert of their own. A node that is
      # rebooting is unreachable, so that finding is left to the warning LapseNodeDown. A failed probe is included,
      # because its own alerts fire only if Prometheus scrapes the prober.
      - alert: LapseCriticalFinding
        expr: max by (cluster, kind) (lapse_findings{severity="critical",kind!~"no_quorum|node_unreachable|node_lease_lost|disk_low|audit_disputed|history_lost|point_cannot_serve|exposure_open|revocation_pending"} and on (cluster, instance) lapse_ready == 1 unless on (cluster, instance) instance:lapse_view:superseded) >= 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'The cluster has the finding {{ $labels.kind }}. `lapse cluster status` shows the culprit and the remedy.'
          description: *view
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsecriticalfinding'

      # A critical finding counts until its own alert fires, because a finding that alternates between the severities
      # would otherwise restart the timers of both alerts.
      - alert: LapseWarningFinding
        expr: max by (cluster, kind) ((lapse_findings{severity="warning",kind!~"node_unreachable|node_degraded|link_down|audit_corrupt|certificate_rejected|point_lost|exposure_open|revocation_pending|probe_inconclusive|quota_used|backup_missing|backup_old|audit_backup_old|webhook_failing|webhook_skipped"} or (lapse_findings{severity="critical",kind!~"no_quorum|node_unreachable|node_lease_lost|disk_low|audit_disputed|history_lost|point_cannot_serve|exposure_open|revocation_pending"} unless on (cluster, kind) ALERTS{alertname="LapseCriticalFinding",alertstate="firing"})) and on (cluster, instance) lapse_ready == 1 unless on (cluster, instance) instance:lapse_view:superseded) >= 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The cluster has the finding {{ $labels.kind }}. `lapse cluster status` shows the culprit and the remedy.'
          description: *view
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsewarningfinding'

      # A needless election doubles the timeout that has caused it, so those elections limit themselves.
      - alert: LapseFrequentElections
        expr: max by (cluster) (increase(lapse_raft_elections_total[1h])) - max by (cluster) (increase(lapse_raft_needless_elections_total[1h]) or 0 * lapse_raft_elections_total) >= 5
        labels: {severity: warning}
        annotations:
          summary: The cluster has held at least 5 elections in the last hour, apart from those after short pauses.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsefrequentelections'

      - alert: LapsePeerConnectionsDropped
        expr: increase(lapse_raft_false_leader_suspicions_total[1h]) >= 1
        labels: {severity: warning}
        annotations:
          summary: This node suspected a leader that was still running. Peer connections may have been dropped.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsepeerconnectionsdropped'

      - alert: LapseCoreSlow
        expr: increase(lapse_core_loop_seconds_count[10m]) - ignoring (le) increase(lapse_core_loop_seconds_bucket{le="0.01"}[10m]) >= 50
        labels: {severity: warning}
        annotations:
          summary: The core loop of this node often takes longer than 10 ms.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsecoreslow'

      - alert: LapseConnectionsRefused
        expr: increase(lapse_connections_refused_total[10m]) >= 10
        labels: {severity: warning}
        annotations:
          summary: This node is rejecting client connections.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapseconnectionsrefused'

      # This alert does not wait, because a busy requester uses the rest of its quota in minutes. Metrics name no users.
      - alert: LapseQuotaNearlyUsed
        expr: max by (cluster) (lapse_findings{kind="quota_used",severity="warning"} and on (cluster, instance) lapse_ready == 1 unless on (cluster, instance) instance:lapse_view:superseded) >= 1
        labels: {severity: warning}
        annotations:
          summary: A requester has used 80% of its quota. `lapse cluster status` names it. Add it to limits.bulk-requesters before its requests are rejected.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsequotanearlyused'

      # A rate or a number of concurrent calls has no fill level, so only lasting rejections show that it is too low.
      - alert: LapseShareExhausted
        expr: increase(lapse_share_rejections_total{resource!="grants"}[2m]) >= 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: 'This node keeps rejecting a principal that exceeds its share of {{ $labels.resource }}. The log message "share exhausted" names it.'
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapseshareexhausted'

      - alert: LapseWatchersLagging
        expr: increase(lapse_watch_resyncs_total[1h]) >= 10
        labels: {severity: warning}
        annotations:
          summary: Watchers repeatedly fall behind and must resynchronize.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsewatcherslagging'

      # Only the leader has this finding, so the series of all nodes are combined.
      - alert: LapseWebhookFailing
        expr: max by (cluster) (lapse_findings{kind="webhook_failing",severity="warning"}) >= 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A webhook cannot deliver its events, which wait in the audit log. `lapse cluster status` names it and the cause.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsewebhookfailing'

      - alert: LapseWebhookEventsDropped
        expr: increase(lapse_webhook_dropped_total[1h]) >= 1
        labels: {severity: warning}
        annotations:
          summary: A webhook has skipped an event. `lapse cluster status` shows the cause.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsewebhookeventsdropped'

  # Enforcement of revocations
  - name: lapse-revocations
    rules:
      # The threshold is twice the default of limits.lease-ms-max, so an unresponsive point's lease has expired by then.
      # A node without a quorum receives no confirmations, so it is excluded.
      - alert: LapseRevocationOpen
        expr: max by (cluster) (lapse_barrier_oldest_seconds * lapse_ready unless on (cluster, instance) instance:lapse_view:superseded) > 30
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: An enforcement point has not confirmed a revocation for more than 30 seconds.
          description: *view
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapserevocationopen'

      # The `for` delay lets an enforcement point restart and resolve its own exposure. A node without a quorum is
      # excluded, because its count of exposures is stale.
      - alert: LapseExposureOpen
        expr: max by (cluster) (lapse_exposures * lapse_ready unless on (cluster, instance) instance:lapse_view:superseded) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Access may still be usable although no grant allows it.
          description: *view
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapseexposureopen'

      - alert: LapsePointLeaseExpired
        expr: sum by (cluster) (increase(lapse_receipts_lease_expired_total[15m])) >= 1
        labels: {severity: warning}
        annotations:
          summary: The lease of an enforcement point expired before the point confirmed a revocation.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsepointleaseexpired'

      - alert: LapsePointDown
        expr: up{job="lapse-points"} < 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape this enforcement point.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsepointdown'

      # The nodes export the metrics of the next two alerts, which therefore also cover points that have no target.
      # A node without a quorum is excluded, because its states of the points are stale.
      # A follower's report of a lost point counts, because a leader that was installed from a snapshot lacks it.
      - alert: LapsePointSilent
        expr: (max by (cluster, point) (((lapse_point_unhealthy{condition="silent"} unless on (cluster, instance) instance:lapse_view:superseded) or lapse_point_unhealthy{condition="lost"}) and on (cluster, instance) lapse_ready == 1) or 0 * max by (cluster) (lapse_points_silent)) >= 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The enforcement point {{ $labels.point }} has stopped contacting the cluster without deregistering.'
          description: *view
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsepointsilent'

      - alert: LapsePointCannotServe
        expr: (max by (cluster, point) (lapse_point_unhealthy{condition="not_serving"} and on (cluster, instance) lapse_ready == 1 unless on (cluster, instance) instance:lapse_view:superseded) or 0 * max by (cluster) (lapse_points_not_serving)) >= 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'The enforcement point {{ $labels.point }} cannot serve its users. `lapse cluster status` shows the reason.'
          description: *view
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsepointcannotserve'

      - alert: LapsePointDenyingAll
        expr: lapse_guard_ready < 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: This enforcement point denies all access.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsepointdenyingall'

      - alert: LapsePointCacheNearlyFull
        expr: 100 * lapse_guard_grants / lapse_guard_grants_max >= 80
        labels: {severity: warning}
        annotations:
          summary: This enforcement point's cache is 80% full, and it denies the grants that do not fit. Raise point.grants-max.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsepointcachenearlyfull'

      - alert: LapsePointHistoryMismatch
        expr: lapse_guard_history_mismatch >= 1
        labels: {severity: critical}
        annotations:
          summary: This enforcement point denies all access because the cluster's history differs from the history that the point stored.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsepointhistorymismatch'

  # MCP gateways
  - name: lapse-mcp
    rules:
      - alert: LapseToolCallsRefused
        expr: increase(lapse_mcp_calls_total{outcome="refused"}[10m]) >= 100
        labels: {severity: warning}
        annotations:
          summary: AI agents repeatedly call tools without a grant.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsetoolcallsrefused'

      - alert: LapseGatewayMessagesRefused
        expr: increase(lapse_mcp_messages_refused_total[10m]) >= 100
        labels: {severity: warning}
        annotations:
          summary: This MCP gateway is rejecting messages that are unknown or exceed a limit.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsegatewaymessagesrefused'

      # The threshold is 80% of either limit.
      - alert: LapseGatewayFull
        expr: max by (cluster, instance) ({__name__=~"lapse_mcp_(sessions|calls)"}) > 13000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: This MCP gateway is close to its limit of sessions or tool calls.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsegatewayfull'

  # Results of `lapse probe`
  - name: lapse-probes
    rules:
      - alert: LapseAccessAfterRevocation
        expr: increase(lapse_probe_violations_total[1h]) >= 1
        labels: {severity: critical}
        annotations:
          summary: This probe target allowed access after the grant was revoked or had expired.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapseaccessafterrevocation'

      - alert: LapseAccessWithoutGrant
        expr: increase(lapse_probe_bypasses_total[1h]) >= 1
        labels: {severity: critical}
        annotations:
          summary: This probe target allows access without a grant.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapseaccesswithoutgrant'

      - alert: LapseStatementNotTerminated
        expr: increase(lapse_probe_leftovers_total[1h]) >= 1
        labels: {severity: critical}
        annotations:
          summary: A statement was still running at this database after its grant was revoked or had expired.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsestatementnotterminated'

      - alert: LapseProbeInconclusive
        expr: increase(lapse_probe_inconclusive_total[1h]) >= 10
        labels: {severity: warning}
        annotations:
          summary: The probe repeatedly failed to determine whether this target enforces revocations.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapseprobeinconclusive'

      # The second part of the expression fires when Prometheus can't scrape the prober.
      - alert: LapseProbeStale
        expr: time() - (lapse_probe_last_complete_timestamp_seconds or (up{job="lapse-probes"} < 1)) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No probe of this target has completed for 15 minutes.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapseprobestale'

  # Standing access outside Lapse
  - name: lapse-standing
    rules:
      - alert: LapseLeaverHasAccount
        expr: lapse_standing_findings{kind="leaver"} >= 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: A user who is offboarded, locked or disabled in Lapse still has an account at this database.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapseleaverhasaccount'

      - alert: LapseStandingScanIncomplete
        expr: lapse_standing_scan_complete < 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The scan for standing access at this database is incomplete or was not reported.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsestandingscanincomplete'

  # Disks and clocks
  - name: lapse-machines
    rules:
      - alert: LapseStatementLogLowSpace
        expr: lapse_statement_log_free_bytes / lapse_statement_log_min_free_bytes < 2
        labels: {severity: warning}
        annotations:
          summary: The disk of this proxy's statement log is low on space, so the users who write most are refused.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsestatementloglowspace'

      - alert: LapseStatementLogUnavailable
        expr: lapse_statement_log_available < 1
        labels: {severity: critical}
        annotations:
          summary: This proxy refuses all statements, because its statement log has no space or cannot be written.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsestatementlogunavailable'

      - alert: LapseDiskStalled
        expr: lapse_disk_stalled >= 1
        labels: {severity: warning}
        annotations:
          summary: Log writes to this node's disk are not completing.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsediskstalled'

      - alert: LapseDiskSlow
        expr: increase(lapse_log_sync_seconds_count[10m]) - ignoring (le) increase(lapse_log_sync_seconds_bucket{le="0.1"}[10m]) >= 50
        labels: {severity: warning}
        annotations:
          summary: This node's disk is slow. Each write waits for the disks of a majority of nodes.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsediskslow'

      - alert: LapseDiskLow
        expr: lapse_disk_low >= 1
        labels: {severity: critical}
        annotations:
          summary: This node's disk is nearly full. If most nodes are affected, the cluster rejects new grants.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsedisklow'

      - alert: LapseClockSkew
        expr: increase(lapse_clock_faults_total[1h]) >= 1
        labels: {severity: warning}
        annotations:
          summary: The wall clocks of the nodes differ by more than the limit.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapseclockskew'

      - alert: LapseMachinePaused
        expr: increase({__name__=~"lapse(_guard)?_machine_paused_seconds_total"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: A hypervisor paused this machine.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsemachinepaused'

  # Certificates, backups and pending operator actions
  - name: lapse-upkeep
    rules:
      # A site with short-lived certificates silences the finding certificate_expiring, which also covers the CA.
      - alert: LapseCACertificateExpiring
        expr: min by (cluster) (lapse_ca_certificate_remaining_seconds) < 2592000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A CA certificate expires in less than 30 days. All certificates that it signed then become invalid.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsecacertificateexpiring'

      - alert: LapsePointCertificateExpiring
        expr: lapse_guard_certificate_remaining_seconds < 2592000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: This enforcement point's certificate expires in less than 30 days.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsepointcertificateexpiring'

      - alert: LapseCertificateExpiryImminent
        expr: min by (cluster, instance) ({__name__=~"lapse_(ca_|guard_)?certificate_remaining_seconds"}) < 259200
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A certificate or a CA certificate of this process expires in less than 3 days, or has expired.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsecertificateexpiryimminent'

      - alert: LapseCertificateRejected
        expr: lapse_certificate_rejected > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: This process has rejected its new certificate files. It may not work after a restart.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsecertificaterejected'

      - alert: LapseBackupOld
        expr: time() - max by (cluster) (lapse_last_backup_timestamp_seconds) > 90000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: There is no confirmed backup from the last 25 hours.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsebackupold'

      # The metric is 0 from a node's start until the next confirmation.
      - alert: LapseAuditBackupOld
        expr: time() - lapse_last_audit_backup_timestamp_seconds > 1800
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: No copy of the audit backup was confirmed to this node recently, so the node keeps all audit records.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapseauditbackupold'

      - alert: LapseNoPolicy
        expr: max by (cluster) (lapse_no_policy unless on (cluster, instance) instance:lapse_view:superseded) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: No policy is in force, so a single approver can grant any access for up to 30 days.
          description: *view
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsenopolicy'

  # Completeness and integrity of the audit log
  - name: lapse-audit
    rules:
      - alert: LapseAuditLagging
        expr: lapse_audit_lag_revisions > 5000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: This node's audit database is more than 5000 revisions behind.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapseauditlagging'

      - alert: LapseAuditFull
        expr: lapse_audit_full >= 1
        labels: {severity: critical}
        annotations:
          summary: The disk of this node's audit database is full. If most nodes are affected, the cluster rejects new grants.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapseauditfull'

      # The next three alerts fire until the node is restarted. They do not use increase(), which would miss a fault
      # that the node finds in its audit database before the first scrape.
      - alert: LapseAuditCorrupt
        expr: lapse_audit_corrupt_total > 0
        labels: {severity: warning}
        annotations:
          summary: This node's audit database was modified or damaged.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapseauditcorrupt'

      - alert: LapseAuditDisputed
        expr: lapse_audit_disputes_total > 0
        labels: {severity: critical}
        annotations:
          summary: Two nodes have signed different audit records. One of the databases was modified.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapseauditdisputed'

      - alert: LapseHistoryLost
        expr: lapse_audit_rollbacks_total > 0 or increase(lapse_point_invalid_cursors_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: The cluster was rolled back to an older state.
          runbook_url: '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}/docs/operations/alerts.html#lapsehistorylost'
