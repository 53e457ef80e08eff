unit_programs += {
  # These tests use a fake guard whose verdicts they control.
  'agent': [files(
    'fake_guard.c', 'test_agent_config.c', 'test_agent_connections.c', 'test_agent_ext_authz.c', 'test_agent_http.c', 'test_agent_local.c', 'test_agent_map.c',
    'test_agent_programs.c', 'test_agent_proxy.c', 'test_point.c'), agent_dep],
  'agent-files': [files('test_history_file.c', 'test_pam_services.c', 'test_session_terminal.c'), [agent_dep, audit_dep, client_dep, cc.find_library('util')]],
  'provisioner': [files('test_provisioner_config.c'), provisioner_dep],
  'prober': [files('test_probe_config.c', 'test_probe_target.c'), probe_dep],
}
if features['pam']
  # The parts of the PAM module that can be tested without PAM.
  unit_programs += {'pam': [files('test_pam.c') + pam_sources, [pam_deps, model_dep]]}
endif
