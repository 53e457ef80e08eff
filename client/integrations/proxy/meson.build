proxy_deps = [database_dep, scanner_dep, seccomp_dep]
proxy_dep = declare_dependency(dependencies: proxy_deps, link_with: static_library('lapse-proxy',
  files(
    'backend_file.c',
    'check.c',
    'claims.c',
    'config.c',
    'location.c',
    'login_probe.c',
    'open_roles.c',
    'pg_frames.c',
    'pg_passwords.c',
    'pg_servers.c',
    'pg_trace.c',
    'prepared_transactions.c',
    'proxy.c',
    'scan.c',
    'server.c',
    'session.c',
    'session_admit.c',
    'session_end.c',
    'session_login.c',
    'session_relay.c',
    'session_schedule.c',
    'session_startup.c',
    'shared_role.c',
    'standing.c',
    'statement_file.c',
    'statement_log.c',
    'statement_space.c',
    'watchdog.c',
    'watchdog_process.c',
  ),
  implicit_include_directories: false, dependencies: proxy_deps))

programs += {'proxy': [files('main.c'), proxy_dep, arguments_dep]}
units += files(dist / 'lapse-proxy.service')
install_man(manuals / 'lapse-proxy.5')
