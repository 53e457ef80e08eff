unit_programs += {
  'node': [files(
    'audit/audit_fixture.c', 'audit/forgetful_disk.c', 'audit/test_audit.c', 'audit/test_audit_frame.c', 'audit/test_audit_heads.c', 'audit/test_audit_hostile.c',
    'audit/test_audit_power.c', 'audit/test_audit_query.c', 'leases/lease_fixture.c', 'leases/test_lease.c', 'leases/test_lease_frame.c',
    'leases/test_lease_node.c', 'leases/test_lease_races.c', 'test_admission.c', 'test_diagnosis.c', 'test_disk_forecast.c', 'test_expiry.c', 'test_forced_exit.c',
    'test_paced_queue.c', 'test_hook_chat.c', 'test_hook_deliver.c', 'test_hooks.c', 'test_mailbox.c', 'test_memory.c', 'test_oidc_queue.c', 'test_refusals.c',
    'test_ring.c', 'test_scim.c', 'test_service_revoke.c', 'test_token.c') + store_fixture,
    [node_dep, jansson_dep]],
  # The daemon's configuration, HTTP endpoints and metrics.
  'shell': [files('test_config.c', 'test_http.c', 'test_metrics.c'), node_dep, version_args],
  # Tests an enforcement point's stream on its edge thread. This program and the following ones replace the core with a fake.
  'point-stream': [files('point_stream_fixture.c', 'test_point_heads.c', 'test_point_reports.c', 'test_point_stream.c'), node_dep],
  'subscription-scheduler': [files('test_subscription_scheduler.c'), node_dep],
  'edge-reload': [files('test_edge_reload.c'), node_dep],
  'visibility': [files('test_visibility.c') + store_fixture, node_dep],
  'core-barrier': [files('test_core_barrier.c', '../../../node/core/core_barrier.c', '../../../node/core/core_barrier_response.c',
      '../../../node/core/core_call_memory.c', '../../../node/shared/call_metrics.c', '../../../node/shared/mailbox.c', '../../../node/shared/member_metrics.c', '../../../node/shared/metrics.c') + store_fixture,
    [proto_dep, replica_dep, threads_dep], '-DLAPSE_VERSION="test"'],
  'core-point': [files('test_core_point.c', '../../../node/core/core_point.c', '../../../node/shared/renewal_gate.c', '../../../node/shared/call_metrics.c', '../../../node/shared/mailbox.c',
      '../../../node/shared/member_metrics.c', '../../../node/shared/metrics.c'), [proto_dep, replica_dep, threads_dep], '-DLAPSE_VERSION="test"'],
}
