unit_programs += {
  # These tests use a fake guard whose verdicts they control.
  'agent': [files(
    'agent/config/test_config.c', 'agent/config/test_proxy.c', 'agent/connections/test_connections.c',
    'agent/http/test_ext_authz.c', 'agent/http/test_http.c', 'agent/map/test_map.c', 'agent/programs/test_programs.c',
    'agent/sessions/test_local.c', 'common/test_point.c', 'fake_guard.c'), agent_dep],
  'agent-files': [files(
    'agent/sessions/test_pam_services.c', 'agent/sessions/test_session_terminal.c', 'common/test_history_file.c'),
    [agent_dep, audit_dep, client_dep, cc.find_library('util')]],
  'provisioner': [files('db/provisioner/test_config.c'), provisioner_dep],
  'prober': [files('probe/test_config.c', 'probe/test_target.c'), probe_dep],
  'proxy': [files(
    'db/postgres/test_pg_message.c', 'db/postgres/test_pg_trace.c', 'db/proxy/test_config.c',
    'db/proxy/test_statement_log.c', 'db/proxy/test_statement_space.c'), [postgres_dep, proxy_dep]],
  # The messages that AI agents and MCP servers send to the MCP gateway.
  'mcp-message': [files('mcp/test_mapping.c', 'mcp/test_message.c'), [mcp_dep]],
}
if features['pam']
  # The parts of the PAM module that can be tested without PAM.
  unit_programs += {'pam': [files('pam/test_arguments.c') + pam_sources, [pam_deps, model_dep]]}
endif
