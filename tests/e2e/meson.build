# End-to-end tests, which run the real programs as users do. tests/meson.build registers the Python tests.

test('lapsed cli', find_program('cluster/test_lapsed_cli.sh'), args: [lapsed, meson.project_source_root()], suite: 'e2e', timeout: 300)
test('lapse cli', find_program('cli/test_lapse_cli.sh'), args: [lapse_exe, lapsed], suite: 'e2e', timeout: 300)
test('lapse json', find_program('cli/test_lapse_cli.sh'), args: [lapse_exe, lapsed, '--json'], suite: ['e2e', 'no-sanitizer'], timeout: 300)
test('dev cluster', find_program('operations/test_dev_cluster.sh'), args: [meson.project_source_root(), meson.project_build_root()],
  suite: 'e2e', timeout: 300, depends: [lapsed, lapse_exe])
test('install', find_program('operations/test_install.sh'), args: [meson.project_source_root(), meson.project_build_root(), lapsed],
  suite: ['e2e', 'no-sanitizer'], timeout: 300)
test('store bench', store_bench, args: ['--grants', '2000'], suite: ['e2e', 'no-sanitizer'], timeout: 900)
test('many points', many_points_bench, args: ['5000'], suite: ['e2e', 'no-sanitizer'], timeout: 900)
test('many points, all that a cluster takes', many_points_bench, suite: ['e2e', 'no-sanitizer', 'long'], timeout: 3600)

subdir('grpc_echo')
# An enforcement point that records every access that it permits.
guard_probe = executable('guard-probe', '../support/guard_probe.c', dependencies: [client_dep, jansson_dep, threads_dep])
# Fills a cluster with grants.
request_grants = executable('request-grants', 'enforcement/request_grants.c', dependencies: [client_dep, threads_dep])
# Runs a node's OpenID provider client without the node.
oidc_probe = executable('oidc-probe', 'login/oidc_probe.c', implicit_include_directories: false, dependencies: [node_dep, json_dep])
# A guard that leaves sessions open, which the benchmark must detect.
faulty_guard = shared_module('faulty-guard', 'bench/faulty_guard.c', client_rpc[0], implicit_include_directories: false,
  link_with: liblapse, include_directories: include_directories('../../client'))
# A preloaded library that simulates a machine's boot ID and hardware address.
other_machine = shared_module('other-machine', 'agent/other_machine.c', override_options: ['b_sanitize=none'],
  dependencies: dependency('dl'))
# A preloaded library that simulates how Linux 5.15 destroys sockets. _FORTIFY_SOURCE would define read itself.
old_kernel = shared_module('old-kernel', 'agent/old_kernel.c', c_args: '-U_FORTIFY_SOURCE', override_options: ['b_sanitize=none'])
# Without optimization, the compiler keeps the faults and their stack frames.
crash_probe = executable('crash-probe', 'operations/crash_probe.c', crash_sources, dependencies: base_dep,
  c_args: ['-U_FORTIFY_SOURCE', '-Wno-unused-parameter'], override_options: 'optimization=0')
# Exits without closing its guard.
exit_probe = executable('exit-probe', 'enforcement/exit_probe.c', dependencies: [client_dep, ssl_dep, threads_dep])
e2e_programs = [grpc_echo, guard_probe, request_grants, oidc_probe, faulty_guard, other_machine, old_kernel, crash_probe, exit_probe]
