unit_programs += {
  'node': [files(
    'api/test_service_parse.c', 'audit/audit_fixture.c', 'audit/power_loss_vfs.c', 'audit/test_audit.c',
    'audit/test_audit_damage.c', 'audit/test_audit_frame.c', 'audit/test_audit_heads.c', 'audit/test_audit_hostile.c',
    'audit/test_audit_power_loss.c', 'audit/test_audit_query.c', 'core/test_audit_coverage.c',
    'core/test_diagnosis.c', 'core/test_disk_forecast.c', 'core/test_findings.c', 'core/test_lost_points.c', 'core/test_point_states.c',
    'core/test_refusals.c', 'edge/test_admission.c', 'identity/login/test_oidc_queue.c',
    'identity/login/test_token.c', 'identity/scim/test_scim.c', 'leases/lease_fixture.c', 'leases/test_lease.c',
    'leases/test_lease_frame.c', 'leases/test_lease_node.c', 'leases/test_lease_races.c', 'shared/test_expiry.c',
    'shared/test_forced_exit.c', 'shared/test_mailbox.c', 'shared/test_memory.c', 'shared/test_paced_queue.c',
    'shared/test_ring.c', 'webhooks/test_hook_chat.c', 'webhooks/test_hook_deliver.c',
    'webhooks/test_hooks.c') + store_fixture,
    [node_dep, jansson_dep, break_leases_dep]],
  # The daemon's configuration, HTTP endpoints and metrics.
  'shell': [files('config/test_config.c', 'shared/test_metrics.c', 'test_http.c'), node_dep, version_args],
  # Tests an enforcement point's stream on its edge thread. This program and the following ones replace the core with a fake.
  'point-stream': [files(
    'api/point_stream_fixture.c', 'api/test_point_heads.c', 'api/test_point_reports.c', 'api/test_point_stream.c'
    ) + stream_pair, node_dep],
  'subscription-scheduler': [files('edge/test_event_filter.c', 'edge/test_subscription_scheduler.c') + stream_pair, node_dep],
  'snapshot-slots': [files('edge/test_snapshot_slots.c'), node_dep],
  'edge-reload': [files('edge/test_edge_reload.c'), node_dep],
  'visibility': [files('core/test_visibility.c') + store_fixture, node_dep],
  'core-barrier': [files(
    '../../../node/core/core_barrier.c', '../../../node/core/core_barrier_response.c',
    '../../../node/core/core_call_memory.c', '../../../node/shared/call_metrics.c', '../../../node/shared/mailbox.c',
    '../../../node/shared/limit_metrics.c',
    '../../../node/shared/member_metrics.c', '../../../node/shared/metrics.c',
    'core/test_core_barrier.c') + store_fixture,
    [proto_dep, replica_dep, threads_dep], '-DLAPSE_VERSION="test"'],
  'core-point': [files(
    '../../../node/core/core_point.c', '../../../node/shared/call_metrics.c', '../../../node/shared/mailbox.c',
    '../../../node/shared/limit_metrics.c',
    '../../../node/shared/member_metrics.c', '../../../node/shared/metrics.c', '../../../node/shared/renewal_gate.c',
    'core/test_core_point.c'), [proto_dep, replica_dep, threads_dep], '-DLAPSE_VERSION="test"'],
}
