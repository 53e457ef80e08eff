# The agent. It excludes the guard, because its tests link their own.
agent_deps = [point_dep, authzen_dep, json_dep, seccomp_dep]
agent_lib = static_library('lapse-agent',
  files('agent.c'),
  files('config/callers.c', 'config/config.c', 'config/proxy.c'),
  files(
    'map/certificate.c', 'map/connection.c', 'map/map.c', 'map/map_config.c', 'map/request.c',
    'map/request_attributes.c', 'map/target.c', 'map/template.c'),
  files(
    'connections/privileged_helper.c', 'connections/connections.c', 'connections/sockets.c',
    'connections/stop_proof.c'),
  files(
    'programs/program_files.c', 'programs/programs.c'),
  files(
    'http/decide.c', 'http/denial_page.c', 'http/ext_authz.c', 'http/ext_authz_message.c', 'http/http.c',
    'http/http_response.c', 'http/program_events.c'),
  files(
    'sessions/local.c', 'sessions/local_ending.c', 'sessions/local_message.c', 'sessions/local_processes.c',
    'sessions/local_records.c', 'sessions/local_sessions.c', 'sessions/pam_services.c',
    'sessions/session_cgroup.c',
    'sessions/session_terminal.c'),
  implicit_include_directories: false, dependencies: agent_deps)
agent_dep = declare_dependency(link_with: agent_lib, dependencies: agent_deps)
