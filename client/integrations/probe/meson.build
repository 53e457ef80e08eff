probe_deps = [database_dep, http1_dep, http_client_dep, mariadb_dep, notify_dep]
probe_dep = declare_dependency(dependencies: probe_deps, link_with: static_library('lapse-probe',
  files(
    'config.c', 'exec.c', 'http.c', 'postgresql.c', 'probe.c', 'round.c', 'tally.c', 'target.c'),
  features['mariadb'] ? files('mariadb.c') : [],
  implicit_include_directories: false, dependencies: probe_deps))
