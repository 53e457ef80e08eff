# The node, as a library. Only the `lapsed` executable contains the files of the program itself.
version_args = ['-DLAPSE_VERSION="@0@"'.format(meson.project_version())]

# The messages that nodes exchange inside the replica's frames.
node_protos = ['lapse/peer/v1/lease.proto', 'lapse/peer/v1/audit.proto']
node_descriptors = custom_target('node descriptors',
  input: files('../proto/lapse/peer/v1/lease.proto', '../proto/lapse/peer/v1/audit.proto'), output: 'codecs.binpb',
  command: [protoc, '-I', proto_root, '--descriptor_set_out=@OUTPUT@', node_protos])
lease_codecs = custom_target('lease codecs',
  input: [codec_generator, node_descriptors, 'leases/codecs.ini'], output: ['lease_codecs.h', 'lease_codecs.c'],
  command: [python, '@INPUT@', '@OUTPUT@'])
audit_codecs = custom_target('audit codecs',
  input: [codec_generator, node_descriptors, 'audit/codecs.ini'], output: ['audit_codecs.h', 'audit_codecs.c'],
  command: [python, '@INPUT@', '@OUTPUT@'])
lease_frame_sources = [files('leases/lease_frame.c'), lease_codecs]

# Enforcement leases, which perform no I/O.
lease_sources = [lease_frame_sources, files(
  'leases/lease_response.c', 'leases/lease_barrier.c', 'leases/lease_suspend.c', 'leases/lease_decide.c',
  'leases/lease_leader.c', 'leases/lease_node.c',
  'leases/lease_pacing.c', 'leases/lease_progress.c', 'leases/lease_report.c', 'leases/lease_table.c', 'shared/renewal_gate.c')]

node_deps = [proto_dep, json_dep, authzen_dep, replica_dep, https_dep, notify_dep, cjose_dep, http_client_dep, sqlite_dep, jemalloc_dep, threads_dep]
node_lib = static_library('lapse-node', lease_sources, audit_codecs,
  files(
    'shared/call_metrics.c', 'shared/expiry.c', 'shared/paced_queue.c', 'shared/forced_exit.c', 'shared/heap.c', 'shared/limit_metrics.c', 'shared/mailbox.c', 'shared/member_metrics.c', 'shared/memory.c', 'shared/metrics.c', 'shared/ring.c',
    'shared/side_file.c'),
  files(
    'config/bootstrap.c', 'config/config.c', 'config/config_check.c', 'config/config_value.c', 'config/auxiliary_config.c'),
  files(
    'audit/db/audit_catalog.c', 'audit/db/audit_db.c', 'audit/db/audit_fields.c', 'audit/db/audit_segment.c',
    'audit/db/audit_origin.c', 'audit/db/audit_summary.c', 'audit/db/sqlite_file.c'),
  files(
    'audit/audit.c', 'audit/audit_response.c', 'audit/audit_evidence.c', 'audit/audit_fetch.c', 'audit/audit_frame.c',
    'audit/audit_gaps.c', 'audit/audit_heads.c', 'audit/audit_in_force.c', 'audit/audit_query.c', 'audit/audit_read.c',
    'audit/audit_records.c', 'audit/audit_refill.c', 'audit/audit_salvage.c',
    'audit/audit_segments.c', 'audit/audit_sign.c', 'audit/audit_verify.c', 'audit/audit_write.c'),
  files(
    'identity/login/oidc.c', 'identity/login/oidc_config.c', 'identity/login/oidc_queue.c', 'identity/login/provider.c', 'identity/login/provider_login.c', 'identity/login/token.c'),
  files(
    'webhooks/hook_body.c', 'webhooks/hook_chat.c', 'webhooks/hook_config.c', 'webhooks/hook_deliver.c',
    'webhooks/hook_event.c', 'webhooks/hook_note.c'),
  files(
    'core/core.c', 'core/core_audit.c', 'core/core_backup.c', 'core/core_barrier.c', 'core/core_barrier_response.c', 'core/core_call.c', 'core/core_certificates.c', 'core/core_clock.c',
    'core/core_cluster.c', 'core/core_directory.c', 'core/core_disk.c', 'core/disk_forecast.c', 'core/core_failover.c', 'core/core_find.c', 'core/core_grants.c', 'core/core_health.c', 'core/audit_coverage.c', 'core/diagnosis.c',
    'core/core_findings.c', 'core/findings.c', 'core/lost_points.c', 'core/point_states.c', 'core/core_hooks.c', 'core/core_lease.c', 'core/core_logins.c', 'core/core_membership.c', 'core/core_memory.c', 'core/core_objects.c', 'core/core_offers.c', 'core/core_ops.c',
    'core/core_point.c', 'core/core_points.c', 'core/core_call_memory.c', 'core/core_refusals.c', 'core/core_remaining.c', 'core/core_removal.c', 'core/core_sessions.c', 'core/core_subscriptions.c', 'core/core_upgrade.c', 'core/core_uses.c', 'core/housekeeping.c', 'core/refusals.c', 'core/run_queue.c',
    'core/visibility.c'),
  files('identity/scim/scim_body.c', 'identity/scim/scim_filter.c', 'identity/scim/scim_patch.c', 'identity/scim/scim_schema.c'),
  files('identity/scim_port/scim_core_calls.c', 'identity/scim_port/scim_port.c', 'identity/scim_port/scim_reading.c', 'identity/scim_port/scim_writing.c'),
  files('identity/login_port/login_files.c', 'identity/login_port/login_port.c', 'identity/login_port/login_steps.c'),
  files(
    'edge/admission.c', 'edge/edge.c', 'edge/edge_slots.c', 'edge/event_filter.c', 'edge/event_index.c',
    'edge/report_batch.c', 'edge/snapshot_slots.c', 'edge/standby.c', 'edge/subscription.c', 'edge/subscription_scheduler.c'),
  files(
    'api/point_heads.c', 'api/point_messages.c', 'api/point_writes.c', 'api/service_audit.c', 'api/service_cluster.c',
    'api/service_enforcement.c', 'api/service_follow.c', 'api/service_governance.c', 'api/service_grants.c',
    'api/service_parse.c', 'api/service_points.c', 'api/service_unary.c',
    'api/service_second_stream.c', 'api/service_watch.c'),
  files(
    'certificates.c', 'http.c', 'node.c'),
  c_args: version_args, implicit_include_directories: false, dependencies: node_deps)
node_dep = declare_dependency(link_with: node_lib, sources: [lease_codecs[0], audit_codecs[0]], dependencies: node_deps)

lapsed = executable('lapsed', crash_sources,
  files('lapsed.c', 'lapsed_await.c', 'lapsed_check.c', 'lapsed_data.c', 'lapsed_dev.c', 'lapsed_inspect.c', 'lapsed_restore.c', 'lapsed_run.c', 'lapsed_serve.c',
    'lapsed_signals.c'),
  c_args: version_args, implicit_include_directories: false, dependencies: node_dep, install: true, install_dir: get_option('sbindir'))

install_man(meson.project_source_root() / 'docs/man/lapsed.8', meson.project_source_root() / 'docs/man/lapsed.conf.5')
if features['systemd']
  install_data(meson.project_source_root() / 'dist/lapsed.service', install_dir: 'lib/systemd/system')
endif
install_data(meson.project_source_root() / 'dist/lapsed.conf', install_dir: get_option('datadir') / 'doc/lapse/examples')
