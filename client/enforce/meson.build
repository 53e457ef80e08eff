# PostgreSQL protocol code for the programs that sit in front of a server.
postgres_lib = static_library('lapse-postgres', files('db/postgres/pg_residual_access.c', 'db/postgres/pg_frames.c', 'db/postgres/pg_locks.c', 'db/postgres/pg_message.c', 'db/postgres/pg_passwords.c', 'db/postgres/pg_trace.c'),
  implicit_include_directories: false, dependencies: base_dep)
postgres_dep = declare_dependency(link_with: postgres_lib, dependencies: base_dep)

# The code that all enforcement points share. It excludes the guard, so that tests can link their own.
enforce_common_deps = [text_dep, proto_dep, http1_dep, jansson_dep, notify_dep, threads_dep]
enforce_common_dep = declare_dependency(dependencies: enforce_common_deps, link_with: static_library('lapse-enforce-common',
  files(
    'common/catalog.c', 'common/cgroup.c', 'common/config.c', 'common/counters.c', 'common/databases.c', 'common/history_file.c',
    'common/location.c', 'common/metrics.c', 'common/metrics_port.c', 'common/private_directory.c', 'common/point.c', 'common/metrics_allowlist.c',
    'common/server_fingerprint.c', 'common/server_locations.c', 'common/server_record.c'),
  implicit_include_directories: false, dependencies: enforce_common_deps))

# The agent. It excludes the guard, because its tests link their own.
agent_deps = [enforce_common_dep, authzen_dep, seccomp_dep]
agent_lib = static_library('lapse-agent',
  files('agent/agent.c'),
  files('agent/config/callers.c', 'agent/config/config.c', 'agent/config/proxy.c'),
  files(
    'agent/map/certificate.c', 'agent/map/connection.c', 'agent/map/map.c', 'agent/map/map_config.c', 'agent/map/request.c',
    'agent/map/request_attributes.c', 'agent/map/target.c', 'agent/map/template.c'),
  files(
    'agent/connections/privileged_helper.c', 'agent/connections/connections.c', 'agent/connections/sockets.c'),
  files(
    'agent/programs/program_files.c', 'agent/programs/programs.c'),
  files(
    'agent/http/decide.c', 'agent/http/denial_page.c', 'agent/http/ext_authz.c', 'agent/http/ext_authz_message.c', 'agent/http/http.c',
    'agent/http/http_response.c', 'agent/http/program_events.c'),
  files(
    'agent/sessions/local.c', 'agent/sessions/local_ending.c', 'agent/sessions/local_message.c', 'agent/sessions/local_processes.c',
    'agent/sessions/local_records.c', 'agent/sessions/local_sessions.c', 'agent/sessions/pam_services.c',
    'agent/sessions/session_cgroup.c',
    'agent/sessions/session_terminal.c'),
  implicit_include_directories: false, dependencies: agent_deps)
agent_dep = declare_dependency(link_with: agent_lib, dependencies: agent_deps)

# The standing access scanner, for the provisioner and the proxy. They share its libpq wait code with the prober.
pg_client_dep = declare_dependency(dependencies: [postgres_dep, pq_dep],
  link_with: static_library('lapse-pg-client', files('db/postgres/pg_receive.c'), implicit_include_directories: false, dependencies: [base_dep, pq_dep]))
standing_deps = [enforce_common_dep, client_dep, jansson_dep, mariadb_dep, pg_client_dep]
standing_lib = static_library('lapse-standing',
  files('db/scanner/findings.c', 'db/scanner/postgresql.c', 'db/scanner/scan.c', 'db/scanner/scanner.c'),
  features['mariadb'] ? files('db/scanner/mariadb.c') : [],
  implicit_include_directories: false, dependencies: standing_deps)
standing_dep = declare_dependency(link_with: standing_lib, dependencies: standing_deps)

# The provisioner.
provisioner_deps = [enforce_common_dep, client_dep, mariadb_dep, pg_client_dep, standing_dep]
provisioner_lib = static_library('lapse-provisioner',
  files(
  'db/provisioner/active_grants.c', 'db/provisioner/config.c', 'db/provisioner/connect.c', 'db/provisioner/database.c', 'db/provisioner/database_end.c', 'db/provisioner/database_unlisted.c', 'db/provisioner/exec.c',
  'db/provisioner/origin.c', 'db/provisioner/postgresql.c', 'db/provisioner/provisioner.c', 'db/provisioner/server.c', 'db/provisioner/servers.c', 'db/provisioner/standing.c'),
  features['mariadb'] ? files('db/provisioner/mariadb.c') : [],
  implicit_include_directories: false, dependencies: provisioner_deps)
provisioner_dep = declare_dependency(link_with: provisioner_lib, dependencies: provisioner_deps)

# The proxy.
proxy_deps = [seccomp_dep, enforce_common_dep, client_dep, jansson_dep, postgres_dep, pq_dep, standing_dep]
proxy_lib = static_library('lapse-proxy', files('db/proxy/backend_file.c', 'db/proxy/check.c', 'db/proxy/claims.c', 'db/proxy/config.c', 'db/proxy/prepared_transactions.c', 'db/proxy/location.c',
    'db/proxy/scan.c', 'db/proxy/open_roles.c', 'db/proxy/pg_servers.c', 'db/proxy/proxy.c', 'db/proxy/server.c',
    'db/proxy/session.c', 'db/proxy/session_admit.c', 'db/proxy/session_login.c', 'db/proxy/session_end.c', 'db/proxy/session_relay.c', 'db/proxy/session_startup.c', 'db/proxy/shared_role.c', 'db/proxy/standing.c',
    'db/proxy/statement_file.c', 'db/proxy/statement_log.c', 'db/proxy/statement_space.c', 'db/proxy/watchdog.c', 'db/proxy/watchdog_process.c'),
  implicit_include_directories: false, dependencies: proxy_deps)
proxy_dep = declare_dependency(link_with: proxy_lib, dependencies: proxy_deps)

# The MCP gateway.
mcp_deps = [enforce_common_dep, client_dep, http_client_dep, http_parser_dep, jansson_dep, program_dep]
mcp_lib = static_library('lapse-mcp',
  files('mcp/access.c', 'mcp/access_agents.c', 'mcp/access_cluster.c', 'mcp/access_list.c', 'mcp/access_renewal.c',
    'mcp/access_retained.c', 'mcp/mapping.c'),
  files('mcp/call.c', 'mcp/config.c', 'mcp/core.c', 'mcp/from_server.c', 'mcp/gateway.c', 'mcp/json_exact.c', 'mcp/message.c',
    'mcp/offered.c', 'mcp/retained.c'),
  files('mcp/advisory.c', 'mcp/lines.c', 'mcp/server_supervisor.c', 'mcp/server_records.c', 'mcp/server_user.c',
    'mcp/stdio_front.c', 'mcp/stdio_server.c'),
  files('mcp/http_connection.c', 'mcp/http_listener.c', 'mcp/http_upstream.c', 'mcp/http_text.c', 'mcp/call_record.c'),
  implicit_include_directories: false, dependencies: mcp_deps)
mcp_dep = declare_dependency(link_with: mcp_lib, dependencies: mcp_deps)

# The prober.
probe_deps = [enforce_common_dep, client_dep, http1_dep, http_client_dep, mariadb_dep, pg_client_dep, notify_dep]
probe_lib = static_library('lapse-probe',
  files('probe/config.c', 'probe/target.c', 'probe/exec.c', 'probe/http.c', 'probe/postgresql.c', 'probe/probe.c',
    'probe/round.c', 'probe/tally.c'),
  features['mariadb'] ? files('probe/mariadb.c') : [],
  implicit_include_directories: false, dependencies: probe_deps)
probe_dep = declare_dependency(link_with: probe_lib, dependencies: probe_deps)
