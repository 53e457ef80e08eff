unit_programs += {
  # Tests the command, and tests liblapse and the guard against fake nodes that misbehave on demand.
  'client': [files(
    'fake_enforcement.c', 'fake_node.c', 'test_cli_parse.c', 'test_cli_words.c', 'test_client.c', 'test_client_watch.c', 'test_console_methods.c', 'test_guard.c',
    'test_guard_batches.c', 'test_guard_cache.c', 'test_guard_exposures.c', 'test_guard_fork.c', 'test_guard_history.c', 'test_guard_locks.c', 'test_guard_moves.c', 'test_guard_refusals.c',
    'test_guard_sessions.c', 'test_guard_state.c', 'test_guard_tally.c', 'test_issuer_yaml.c', 'test_membership.c', 'test_policy_yaml.c', 'test_profile.c', 'test_review_analysis.c'), [client_dep, cli_dep, console_dep]],
  # The test controls the latency of each node.
  'nearest': [files('fake_enforcement.c', 'fake_node.c', 'test_nearest.c'), [client_dep]],
  # The messages that AI agents and MCP servers send to the MCP gateway.
  'mcp-message': [files('test_mcp_mapping.c', 'test_mcp_message.c'), [mcp_dep]],
  # The test replaces the DNS resolver.
  'login-nodes': [files('test_login_nodes.c', '../../../client/cli/login/login_targets.c'), [http_client_dep]],
  # Offline verification and reports of audit records. A real store produces the events, and the test signs single records in place of a node.
  'records': [files(
    'export_fixture.c', 'test_audit_archive.c', 'test_audit_verify.c', 'test_evidence.c', 'test_grant_evidence.c', 'test_html.c', 'test_ocsf.c', 'test_report.c',
    'test_report_probes.c', 'test_signed_records.c', 'test_undo.c', 'test_use_gaps.c', 'test_who.c',
    '../../../client/audit/records/signed_records.c') + store_fixture,
    [audit_dep, store_dep]],
}
