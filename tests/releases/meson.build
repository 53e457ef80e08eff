# Checks the current programs against the recordings of earlier releases (docs/internals/release.md).
make_history = executable('make-history', 'make_history.c',
  files(
    '../unit/store/random_commands.c',
    '../unit/store/random_logins.c',
    '../unit/store/store_fixture.c',
  ),
  implicit_include_directories: false, dependencies: node_dep)
