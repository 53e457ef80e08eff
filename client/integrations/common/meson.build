# The code that the proxy uses for databases, partly with the prober.
database_deps = [point_dep, client_dep, postgres_dep, pq_dep]
database_dep = declare_dependency(dependencies: database_deps, link_with: static_library('lapse-database',
  files(
    'pg_locks.c',
    'pg_residual_access.c',
    'server_fingerprint.c',
    'server_locations.c',
    'server_record.c',
  ),
  pq_dep.found() ? files('pg_receive.c') : [],
  implicit_include_directories: false, dependencies: database_deps))
