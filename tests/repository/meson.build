# Checks of the repository: its dependency rules and documents.
test('includes follow the layering', python, args: [files('check_includes.py'), meson.project_source_root()], suite: 'repository', timeout: 900)
test('calls follow the layering', python, args: [files('check_calls.py'), meson.project_build_root()], suite: 'repository', timeout: 900)
test('the guard holds its mutex', python, args: [files('check_mutex.py'), meson.project_build_root()], suite: 'repository', timeout: 900)
test('guarantees name their tests', python, args: [files('check_guarantees.py'), meson.project_source_root()], suite: 'repository', timeout: 900)
test('links in the documents are valid', python, args: [files('check_links.py'), meson.project_source_root()], suite: 'repository', timeout: 900)
test('runbooks stop when a command prints nothing', python, args: [files('check_runbooks.py'), meson.project_source_root()], suite: 'repository', timeout: 900)
test('every error is documented', python, args: [files('check_errors.py'), meson.project_source_root()], suite: 'repository', timeout: 900)
test('every reader of an input has a row', python, args: [files('check_inputs.py'), meson.project_source_root()], suite: 'repository', timeout: 900)
test('untrusted text is escaped and quoted', python, args: [files('check_output.py'), meson.project_source_root()], suite: 'repository', timeout: 900)
test('the page of limits matches the headers', python, args: [files('check_limits.py')], suite: 'repository', timeout: 900)
test('each rule of the leases is needed', python, args: files('check_model.py', '../../docs/model/leases.pml'), suite: 'repository', timeout: 900)
test('each rule about lag is needed', python, args: files('check_model.py', '../../docs/model/lag.pml'), suite: 'repository', timeout: 900)
test('each rule of the second stream is needed', python, args: files('check_model.py', '../../docs/model/streams.pml'), suite: 'repository', timeout: 900)
test('each rule of the exposures is needed', python, args: files('check_model.py', '../../docs/model/exposures.pml'), suite: 'repository', timeout: 900)

check_copying_libraft = executable('check-copying-libraft', 'copying_libraft.c', '../../raft/consensus/check_libraft.c',
  implicit_include_directories: false, link_args: '-Wl,--wrap=raft_step', dependencies: raft_dep)
test('the build rejects another libraft', find_program('sh'), suite: 'repository',
  args: ['-c', '! message=$("$0" 2>&1) && echo "$message" | grep "behaves differently from release 0.22.1"', check_copying_libraft])
