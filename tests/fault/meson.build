# Tests real clusters under attacks and machine failures.
fault_env = ['LAPSE_BUILD=' + meson.project_build_root()]

# The parts of each file run in parallel; see load_tests in tests/e2e/harness.py. Tests in the suite "once" run without sanitizers, which need
# minutes for a thousand points. partition_points needs network namespaces, and is skipped without root or unprivileged user namespaces.
foreach name, how : {'floods': ['fault', 2], 'nodes': ['fault', 2], 'partition_points': [['fault', 'once'], 3], 'connection_quotas': [['fault', 'once'], 2], 'points': [['fault', 'once'], 2]}
  foreach part : range(1, how[1] + 1)
    test('fault @0@ @1@'.format(name.replace('_', ' '), part), python, args: [files('test_@0@.py'.format(name))], suite: how[0], timeout: 1800, priority: 1,
      env: fault_env + ['LAPSE_PART=@0@/@1@'.format(part, how[1])], depends: [lapsed, lapse_exe, guard_probe])
  endforeach
endforeach

test('fault stolen certificates', python, args: [files('test_stolen_certificates.py')], suite: 'fault', timeout: 600, env: fault_env, depends: [lapsed, lapse_exe])
test('fault stalled programs', python, args: [files('test_stalled_programs.py')], suite: ['fault', 'once'], timeout: 900, env: fault_env, depends: [lapsed, lapse_exe])
test('fault distances', python, args: [files('test_distances.py')], suite: ['fault', 'once'], timeout: 600, env: fault_env, depends: [lapsed, lapse_exe, guard_probe])
# This test needs network namespaces, and is skipped without them.
test('fault interruptions', python, args: [files('test_interruptions.py')], suite: ['fault', 'once'], timeout: 1800, env: fault_env, depends: [lapsed, lapse_exe, guard_probe])
# This test needs mount and network namespaces, and is skipped without them.
test('fault dns', python, args: [files('test_dns.py')], suite: ['fault', 'once'], timeout: 1800, env: fault_env, depends: [lapsed, lapse_exe])
# This test runs without sanitizers, because both faketime and the sanitizers must be the first library loaded.
test('fault paused machine', python, args: [files('test_paused_machine.py')], suite: ['fault', 'once'], timeout: 1800, priority: 1,
  env: fault_env, depends: [lapsed, lapse_exe, guard_probe])
# The library that simulates a hung disk must also be loaded first.
hung_disk = shared_module('hung-disk', 'hung_disk.c', override_options: ['b_sanitize=none'], dependencies: dependency('dl'))
test('fault hung disk', python, args: [files('test_hung_disk.py')], suite: ['fault', 'once'], timeout: 1800, priority: 1, env: fault_env,
  depends: [lapsed, guard_probe, hung_disk])
test('fault degraded nodes', python, args: [files('test_degraded_nodes.py')], suite: ['fault', 'once'], timeout: 1800, env: fault_env,
  depends: [lapsed, lapse_exe, hung_disk])
# This test uses the sandbox and the deployment of the chaos tests, and is skipped without root.
test('fault matrix', python, args: [files('test_matrix.py')], suite: ['fault', 'once'], timeout: 1800, priority: 1, env: fault_env, depends: [lapsed, lapse_exe])
