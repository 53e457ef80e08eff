# Checks the current programs against the recordings of earlier releases (docs/internals/release.md).
make_history = executable('make-history', 'make_history.c',
  files('../unit/store/random_commands.c', '../unit/store/random_logins.c', '../unit/store/store_fixture.c'),
  implicit_include_directories: false, dependencies: node_dep)
# The tests use faketime, which cannot be combined with the sanitizers.
foreach name : ['interfaces', 'recordings']
  test('released ' + name, python, args: [files('test_@0@.py'.format(name)), '-v'], suite: ['e2e', 'once'], timeout: 1800,
    env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: [lapsed, lapse_exe, liblapse])
endforeach
