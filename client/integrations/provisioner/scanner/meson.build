# The scanner for standing access, which the proxy also uses.
scanner_deps = [database_dep]
scanner_dep = declare_dependency(dependencies: scanner_deps, link_with: static_library('lapse-scanner',
  files(
    'findings.c',
    'postgresql.c',
    'scan.c',
    'scanner.c',
  ),
  implicit_include_directories: false, dependencies: scanner_deps))
