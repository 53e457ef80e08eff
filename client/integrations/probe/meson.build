probe_deps = [database_dep, http1_dep, http_client_dep, notify_dep]
probe_dep = declare_dependency(dependencies: probe_deps, link_with: static_library('lapse-probe',
  files(
    'config.c',
    'exec.c',
    'http.c',
    'probe.c',
    'round.c',
    'tally.c',
    'target.c',
  ),
  features['postgresql'] ? files('postgresql.c') : [],
  c_args: features['postgresql'] ? '-DLAPSE_POSTGRESQL' : [],
  implicit_include_directories: false, dependencies: probe_deps))

programs += {'probe': [files('main.c'), probe_dep, arguments_dep]}
units += files(dist / 'lapse-probe.service')
install_man(manuals / 'lapse-probe.5')
