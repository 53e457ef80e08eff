# The messages that AI agents and MCP servers send to the MCP gateway.
unit_programs += {'mcp': [files(
  'unit/test_mapping.c',
  'unit/test_message.c',
  'unit/test_relay.c',
), mcp_dep]}

# The functions that fuzz_mcp_gateway.c replaces.
gateway_wraps = []
foreach function : ['clock_boot_ms', 'lapse_guard_session_data', 'tcp_listen', 'tcp_listener_port',
  'mcp_access_admit', 'mcp_access_authorize', 'mcp_access_charge', 'mcp_access_has_time', 'mcp_access_identify', 'mcp_access_list',
  'mcp_authz_close_sessions', 'mcp_authz_free', 'mcp_authz_get_status', 'mcp_authz_may_pass', 'mcp_authz_report_failure',
  'mcp_authz_report_unconfirmed', 'mcp_authz_resume', 'mcp_authz_set_running', 'mcp_authz_size',
  'mcp_retained_add', 'mcp_retained_close']
  gateway_wraps += '-Wl,--wrap=' + function
endforeach

fuzz_targets += {'mcp': [mcp_dep], 'mcp_http': [mcp_dep],
  'mcp_gateway': [declare_dependency(dependencies: mcp_dep, link_args: gateway_wraps)]}
foreach target : ['mcp', 'mcp_http', 'mcp_gateway']
  fuzz_directories += {target: meson.current_source_dir() / 'fuzz'}
endforeach
checked += executable('make-corpus', 'fuzz/make_corpus_mcp.c', seed_writer, dependencies: base_dep)
