# The code that all enforcement points share. It excludes the guard, so that tests can link their own.
point_deps = [text_dep, proto_dep, http1_dep, jansson_dep, notify_dep, threads_dep]
point_dep = declare_dependency(dependencies: point_deps, link_with: static_library('lapse-point',
  files(
    'cgroup.c',
    'config.c',
    'counters.c',
    'file_owner.c',
    'history_file.c',
    'location.c',
    'machine.c',
    'metrics.c',
    'metrics_port.c',
    'point.c',
    'private_directory.c',
    'problems.c',
  ),
  implicit_include_directories: false, dependencies: point_deps))
