unit_programs += {
  # Tests the command, and tests liblapse and the guard against fake nodes that misbehave on demand.
  'client': [files(
    'audit/records/test_review_analysis.c', 'cli/policy/test_issuer_yaml.c', 'cli/policy/test_policy_yaml.c',
    'cli/test_parse.c', 'cli/test_profile.c', 'cli/test_suggested_commands.c',
    'lib/fake_enforcement.c', 'lib/fake_node.c', 'lib/guard/test_guard.c', 'lib/guard/test_guard_batches.c',
    'lib/guard/test_guard_cache.c', 'lib/guard/test_guard_exposures.c', 'lib/guard/test_guard_fork.c',
    'lib/guard/test_guard_history.c', 'lib/guard/test_guard_locks.c', 'lib/guard/test_guard_moves.c',
    'lib/guard/test_guard_session_index.c',
    'lib/guard/test_guard_refusals.c', 'lib/guard/test_guard_second_stream.c',
    'lib/guard/test_guard_sessions.c', 'lib/guard/test_guard_state.c',
    'lib/guard/test_guard_tally.c', 'lib/postgres/test_pg_message.c', 'lib/test_client.c', 'lib/test_membership.c',
    'lib/test_link_budget.c', 'lib/test_watch.c'),
    [client_dep, cli_dep]],
  # The test controls the latency of each node.
  'nearest': [files('lib/fake_enforcement.c', 'lib/fake_node.c', 'lib/test_link_near.c'), [client_dep]],
  # The test replaces the DNS resolver.
  'login-nodes': [files(
    '../../../client/cli/login/login_targets.c', 'cli/login/test_login_targets.c'), [http_client_dep]],
  # Offline verification and reports of audit records. A real store produces the events, and the test signs single records in place of a node.
  'records': [files(
    '../../../client/audit/records/signed_records.c', 'audit/auditor/test_audit_archive.c',
    'audit/auditor/test_audit_ocsf.c', 'audit/auditor/test_audit_readable.c',
    'audit/auditor/test_audit_verify.c', 'audit/export_fixture.c',
    'audit/records/test_signed_records.c', 'audit/reports/test_audit_evidence.c',
    'audit/reports/test_audit_evidence_document.c', 'audit/reports/test_html_page.c', 'audit/reports/test_report.c',
    'audit/reports/test_report_probes.c', 'audit/reports/test_undo.c', 'audit/reports/test_use_gaps.c',
    'audit/reports/test_who.c') + store_fixture,
    [audit_dep, store_dep]],
  # The test replaces the stream of audit records.
  'record-source': [files('../../../client/audit/records/record_source.c', 'audit/records/test_record_source.c'), [audit_dep]],
  # These tests use a fake guard whose verdicts they control.
  'agent': [files(
    'agent/config/test_config.c', 'agent/config/test_proxy.c', 'agent/connections/test_connections.c',
    'agent/http/test_ext_authz.c', 'agent/http/test_http.c', 'agent/map/test_map.c', 'agent/programs/test_programs.c',
    'agent/sessions/test_local.c', 'point/test_point.c', 'fake_guard.c'), agent_dep],
  'agent-files': [files(
    'agent/sessions/test_pam_services.c', 'agent/sessions/test_session_terminal.c', 'point/test_history_file.c'),
    [agent_dep, audit_dep, client_dep, cc.find_library('util')]],
}
