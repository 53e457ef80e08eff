# Alerts for Prometheus 2.42 or later over the metrics of nodes and enforcement points; prometheus.yml has their jobs.
#
# critical: somebody may have access who shouldn't, nobody gets any, or the evidence is in question. Look at once.
# warning: the cluster works, and will work less well, or not at all, if this stays so. Look today.
#
# `runbook` names the section that says what to do. The tests are in lapse-alerts.test.yml.
groups:
  # Whether the cluster answers, and how well
  - name: lapse-cluster
    rules:
      # Nodes that don't answer have no lapse_ready.
      - alert: LapseClusterDown
        expr: (sum by (cluster) (lapse_ready) or 0 * sum by (cluster) (up{job="lapse-nodes"})) < 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node has a quorum: nobody gets access, and checks fail"
          runbook: docs/OPERATIONS.md#lapseclusterdown

      - alert: LapseNodeDown
        expr: up{job="lapse-nodes"} < 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A node doesn't answer
          runbook: docs/OPERATIONS.md#lapsenodedown

      - alert: LapseNodeNotReady
        expr: lapse_ready < 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: No quorum answers this node
          runbook: docs/OPERATIONS.md#lapsenodenotready

      - alert: LapseNodeLeaseLost
        expr: lapse_ready == 1 and lapse_node_lease_held < 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Enforcement points at this node deny everybody
          runbook: docs/OPERATIONS.md#lapsenodeleaselost

      # Of three nodes that are up, each has two peers.
      - alert: LapsePeerUnreachable
        expr: lapse_peers_up - on (cluster) group_left () sum by (cluster) (up{job="lapse-nodes"}) < -1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: This node has no connection to a node that is up
          runbook: docs/OPERATIONS.md#lapsepeerunreachable

      - alert: LapseFrequentElections
        expr: max by (cluster) (increase(lapse_raft_elections_total[1h])) >= 5
        labels: {severity: warning}
        annotations:
          summary: The cluster changes its leader again and again
          runbook: docs/OPERATIONS.md#lapsefrequentelections

      - alert: LapsePeerConnectionsDropped
        expr: increase(lapse_raft_false_leader_suspicions_total[1h]) >= 1
        labels: {severity: warning}
        annotations:
          summary: Something closes connections between living nodes
          runbook: docs/OPERATIONS.md#lapsepeerconnectionsdropped

      - alert: LapseCoreSlow
        expr: increase(lapse_core_loop_seconds_count[10m]) - ignoring (le) increase(lapse_core_loop_seconds_bucket{le="0.01"}[10m]) >= 50
        labels: {severity: warning}
        annotations:
          summary: Something holds this node up
          runbook: docs/OPERATIONS.md#lapsecoreslow

      - alert: LapseConnectionsRefused
        expr: increase(lapse_connections_refused_total[10m]) >= 10
        labels: {severity: warning}
        annotations:
          summary: This node refuses clients
          runbook: docs/OPERATIONS.md#lapseconnectionsrefused

      - alert: LapseWatchersLagging
        expr: increase(lapse_watch_resyncs_total[1h]) >= 10
        labels: {severity: warning}
        annotations:
          summary: Watchers are too slow, and begin again
          runbook: docs/OPERATIONS.md#lapsewatcherslagging

      - alert: LapseWebhookEventsDropped
        expr: increase(lapse_webhook_dropped_total[1h]) >= 1
        labels: {severity: warning}
        annotations:
          summary: A webhook was not told of an event
          runbook: docs/OPERATIONS.md#lapsewebhookeventsdropped

  # Whether access that has ended is closed everywhere
  - name: lapse-revocations
    rules:
      # Twice the default of limits.lease-ms-max: by then the leader has waited out who is silent.
      # A node without a quorum doesn't hear of confirmations, so it doesn't count.
      - alert: LapseRevocationOpen
        expr: max by (cluster) (lapse_barrier_oldest_seconds * lapse_ready) > 30
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A revocation isn't confirmed everywhere
          runbook: docs/OPERATIONS.md#lapserevocationopen

      # The delay lets a point restart and resolve its own exposure. A node without a quorum has a stale count.
      - alert: LapseExposureOpen
        expr: max by (cluster) (lapse_exposures * lapse_ready) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Access may still be usable although no grant allows it
          runbook: docs/OPERATIONS.md#lapseexposureopen

      - alert: LapsePointLeaseExpired
        expr: sum by (cluster) (increase(lapse_receipts_lease_expired_total[15m])) >= 1
        labels: {severity: warning}
        annotations:
          summary: An enforcement point didn't confirm a revocation, and was waited out
          runbook: docs/OPERATIONS.md#lapsepointleaseexpired

      - alert: LapsePointDown
        expr: up{job="lapse-points"} < 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: An enforcement point doesn't answer
          runbook: docs/OPERATIONS.md#lapsepointdown

      - alert: LapsePointDenyingAll
        expr: lapse_guard_ready < 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: An enforcement point denies everything
          runbook: docs/OPERATIONS.md#lapsepointdenyingall

      - alert: LapsePointHistoryMismatch
        expr: lapse_guard_history_mismatch >= 1
        labels: {severity: critical}
        annotations:
          summary: An enforcement point knows another history than the cluster, and denies everything
          runbook: docs/OPERATIONS.md#lapsepointhistorymismatch

  # What agents do at gateways of MCP
  - name: lapse-mcp
    rules:
      - alert: LapseToolCallsRefused
        expr: increase(lapse_mcp_calls_total{outcome="refused"}[10m]) >= 100
        labels: {severity: warning}
        annotations:
          summary: Agents keep calling tools that they have no grant for
          runbook: docs/OPERATIONS.md#lapsetoolcallsrefused

      - alert: LapseGatewayMessagesRefused
        expr: increase(lapse_mcp_messages_refused_total[10m]) >= 100
        labels: {severity: warning}
        annotations:
          summary: An MCP gateway refuses messages that it does not know, or that are past a limit
          runbook: docs/OPERATIONS.md#lapsegatewaymessagesrefused

      # Four fifths of what a gateway takes of each.
      - alert: LapseGatewayFull
        expr: max by (cluster, instance) ({__name__=~"lapse_mcp_(sessions|calls)"}) > 13000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: An MCP gateway will soon have no room for sessions or calls
          runbook: docs/OPERATIONS.md#lapsegatewayfull

  # What `lapse probe` finds from outside
  - name: lapse-probes
    rules:
      - alert: LapseAccessAfterRevocation
        expr: increase(lapse_probe_violations_total[1h]) >= 1
        labels: {severity: critical}
        annotations:
          summary: People still get in at this door after their access has ended
          runbook: docs/OPERATIONS.md#lapseaccessafterrevocation

      - alert: LapseAccessWithoutGrant
        expr: increase(lapse_probe_bypasses_total[1h]) >= 1
        labels: {severity: critical}
        annotations:
          summary: This door opens without a grant
          runbook: docs/OPERATIONS.md#lapseaccesswithoutgrant

      - alert: LapseStatementNotTerminated
        expr: increase(lapse_probe_leftovers_total[1h]) >= 1
        labels: {severity: critical}
        annotations:
          summary: A statement still ran at this database after its access had ended
          runbook: docs/OPERATIONS.md#lapsestatementnotterminated

      - alert: LapseProbeInconclusive
        expr: increase(lapse_probe_inconclusive_total[1h]) >= 10
        labels: {severity: warning}
        annotations:
          summary: Nobody knows whether access ends at this door
          runbook: docs/OPERATIONS.md#lapseprobeinconclusive

      # The second part fires when Prometheus can't scrape the prober.
      - alert: LapseProbeStale
        expr: time() - (lapse_probe_last_complete_timestamp_seconds or (up{job="lapse-probes"} < 1)) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: This door has not been tested for 15 minutes
          runbook: docs/OPERATIONS.md#lapseprobestale

  # Standing access beside Lapse
  - name: lapse-standing
    rules:
      - alert: LapseLeaverHasAccount
        expr: lapse_standing_findings{kind="leaver"} >= 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Somebody who is shut out of Lapse still has an account at this database
          runbook: docs/OPERATIONS.md#lapseleaverhasaccount

      - alert: LapseStandingScanIncomplete
        expr: lapse_standing_scan_complete < 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Nobody knows who has access to this database without Lapse
          runbook: docs/OPERATIONS.md#lapsestandingscanincomplete

  # Disk, memory and clocks
  - name: lapse-machines
    rules:
      - alert: LapseDiskStalled
        expr: lapse_disk_stalled >= 1
        labels: {severity: warning}
        annotations:
          summary: This node's disk hangs
          runbook: docs/OPERATIONS.md#lapsediskstalled

      - alert: LapseDiskSlow
        expr: increase(lapse_log_sync_seconds_count[10m]) - ignoring (le) increase(lapse_log_sync_seconds_bucket{le="0.1"}[10m]) >= 50
        labels: {severity: warning}
        annotations:
          summary: This node's disk is slow, and each change waits for a majority of disks
          runbook: docs/OPERATIONS.md#lapsediskslow

      - alert: LapseDiskLow
        expr: lapse_disk_low >= 1
        labels: {severity: warning}
        annotations:
          summary: "This node's disk is nearly full: when most are, the cluster refuses new grants"
          runbook: docs/OPERATIONS.md#lapsedisklow

      - alert: LapseDisksFull
        expr: max by (cluster) (lapse_disks_full) >= 1
        labels: {severity: critical}
        annotations:
          summary: "Most nodes' disks are nearly full: the cluster refuses new grants"
          runbook: docs/OPERATIONS.md#lapsedisksfull

      - alert: LapseMemoryPressure
        expr: lapse_memory_pressure >= 1
        labels: {severity: critical}
        annotations:
          summary: "This node's memory runs short: the cluster refuses new grants"
          runbook: docs/OPERATIONS.md#lapsememorypressure

      - alert: LapseTimeUnverified
        expr: max by (cluster) (lapse_cluster_time_unverified) >= 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Nobody is let in until the machines' clocks are right
          runbook: docs/OPERATIONS.md#lapsetimeunverified

      - alert: LapseClusterTimeOffset
        expr: abs(lapse_cluster_time_ahead_seconds) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Cluster time and this machine's clock differ
          runbook: docs/OPERATIONS.md#lapseclustertimeoffset

      - alert: LapseClockSkew
        expr: increase(lapse_clock_faults_total[1h]) >= 1
        labels: {severity: warning}
        annotations:
          summary: The nodes' clocks disagree
          runbook: docs/OPERATIONS.md#lapseclockskew

      - alert: LapseMachinePaused
        expr: increase({__name__=~"lapse(_agent)?_machine_paused_seconds_total"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: A hypervisor pauses this machine
          runbook: docs/OPERATIONS.md#lapsemachinepaused

  # What has to be renewed in time
  - name: lapse-upkeep
    rules:
      - alert: LapseCertificateExpiring
        expr: min by (cluster) (lapse_node_certificates_remaining_seconds) < 2592000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A node's certificate ends in less than 30 days
          runbook: docs/OPERATIONS.md#lapsecertificateexpiring

      - alert: LapsePointCertificateExpiring
        expr: lapse_guard_certificate_remaining_seconds < 2592000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: An enforcement point's certificate ends in less than 30 days
          runbook: docs/OPERATIONS.md#lapsepointcertificateexpiring

      - alert: LapseLastOperatorDisabled
        expr: max by (cluster) (lapse_scim_last_operator_accounts) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The identity provider has disabled the last operator, who still gets in
          runbook: docs/OPERATIONS.md#lapselastoperatordisabled

      - alert: LapseCACertificateExpiring
        expr: min by (cluster) (lapse_ca_certificate_remaining_seconds) < 2592000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: An authority's certificate ends in less than 30 days, and with it all that it has signed
          runbook: docs/OPERATIONS.md#lapsecacertificateexpiring

      - alert: LapseChangeHeld
        expr: max by (cluster) (lapse_holds) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A change would end many people's access, and waits for an operator; they keep it meanwhile
          runbook: docs/OPERATIONS.md#lapsechangeheld

      - alert: LapseBackupOld
        expr: time() - max by (cluster) (lapse_last_backup_timestamp_seconds) > 90000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The newest backup is older than 25 hours, or there is none
          runbook: docs/OPERATIONS.md#lapsebackupold

  # Who has power over Lapse itself
  - name: lapse-power
    rules:
      - alert: LapseNoPolicy
        expr: max by (cluster) (lapse_no_policy) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: No policy is in force, so any one approver can give anything for 30 days
          runbook: docs/OPERATIONS.md#lapsenopolicy

      - alert: LapseRolesExpiring
        expr: max by (cluster) (lapse_admin_roles_expiring) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Approvers, operators or auditors lose their roles within three weeks unless they are certified
          runbook: docs/OPERATIONS.md#lapserolesexpiring

      - alert: LapseLastOperatorExpired
        expr: max by (cluster) (lapse_admin_roles_overdue) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: An operator is past their end, and keeps the role only as the last way in
          runbook: docs/OPERATIONS.md#lapselastoperatorexpired

  # Whether the evidence is complete, and true
  - name: lapse-audit
    rules:
      - alert: LapseAuditLagging
        expr: lapse_audit_lag_revisions > 5000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: This node's audit database doesn't keep up
          runbook: docs/OPERATIONS.md#lapseauditlagging

      - alert: LapseAuditFull
        expr: lapse_audit_full >= 1
        labels: {severity: critical}
        annotations:
          summary: "The disk is full for the audit: when most nodes' are, the cluster refuses new grants"
          runbook: docs/OPERATIONS.md#lapseauditfull

      # These three fire until the node is restarted: the database may be looked at before the first scrape,
      # and increase() doesn't see that.
      - alert: LapseAuditCorrupt
        expr: lapse_audit_corrupt_total > 0
        labels: {severity: critical}
        annotations:
          summary: This node's audit database was changed or damaged
          runbook: docs/OPERATIONS.md#lapseauditcorrupt

      - alert: LapseAuditDisputed
        expr: lapse_audit_disputes_total > 0
        labels: {severity: critical}
        annotations:
          summary: "Two nodes have signed different records: one of them was changed from outside"
          runbook: docs/OPERATIONS.md#lapseauditdisputed

      - alert: LapseHistoryLost
        expr: lapse_audit_rollbacks_total > 0
        labels: {severity: critical}
        annotations:
          summary: The cluster was put back to an older state
          runbook: docs/OPERATIONS.md#lapsehistorylost
