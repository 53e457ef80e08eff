mcp_deps = [point_dep, client_dep, http_client_dep, http_parser_dep, jansson_dep, program_dep]
mcp_dep = declare_dependency(dependencies: mcp_deps, link_with: static_library('lapse-mcp',
  files(
    'access.c',
    'access_agents.c',
    'access_cluster.c',
    'access_list.c',
    'access_renewal.c',
    'access_retained.c',
    'advisory.c',
    'call.c',
    'call_record.c',
    'config.c',
    'core.c',
    'from_server.c',
    'gateway.c',
    'http_connection.c',
    'http_listener.c',
    'http_probe.c',
    'http_text.c',
    'http_upstream.c',
    'json_exact.c',
    'lines.c',
    'mapping.c',
    'message.c',
    'offered.c',
    'relay.c',
    'retained.c',
    'server_records.c',
    'server_supervisor.c',
    'server_user.c',
    'stdio_front.c',
    'stdio_server.c',
  ),
  implicit_include_directories: false, dependencies: mcp_deps))

programs += {'mcp': [files('main.c'), mcp_dep, arguments_dep]}
units += files(dist / 'lapse-mcp@.service', dist / 'lapse-mcp-stdio@.service')
install_man(manuals / 'lapse-mcp.5')
