provisioner_deps = [database_dep, mariadb_dep, scanner_dep]
provisioner_dep = declare_dependency(dependencies: provisioner_deps, link_with: static_library('lapse-provisioner',
  files(
    'active_grants.c',
    'config.c',
    'connect.c',
    'database.c',
    'database_end.c',
    'database_unlisted.c',
    'exec.c',
    'followers.c',
    'origin.c',
    'pg_leftovers.c',
    'postgresql.c',
    'provisioner.c',
    'server.c',
    'servers.c',
    'standing.c',
  ),
  features['mariadb'] ? files('mariadb.c') : [],
  implicit_include_directories: false, dependencies: provisioner_deps))

programs += {'provisioner': [files('main.c'), provisioner_dep, arguments_dep]}
units += files(dist / 'lapse-provisioner.service')
install_man(manuals / 'lapse-provisioner.5')
