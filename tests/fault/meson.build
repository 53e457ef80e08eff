# Attacks and broken machines against real clusters.
fault_env = ['LAPSE_BUILD=' + meson.project_build_root()]

# Their parts run side by side: see load_tests in tests/e2e/harness.py. Places, points and partition points run without sanitizers, which need minutes for
# a thousand points. Partition points needs network namespaces: root, or unprivileged user namespaces; else it is skipped.
foreach name, how : {'floods': ['fault', 2], 'nodes': ['fault', 2], 'partition_points': [['fault', 'once'], 3], 'places': [['fault', 'once'], 2], 'points': [['fault', 'once'], 2]}
  foreach part : range(1, how[1] + 1)
    test('fault @0@ @1@'.format(name.replace('_', ' '), part), python, args: [files('test_@0@.py'.format(name))], suite: how[0], timeout: 1800, priority: 1,
      env: fault_env + ['LAPSE_PART=@0@/@1@'.format(part, how[1])], depends: [lapsed, lapse_exe, guard_probe])
  endforeach
endforeach

test('fault strangers', python, args: [files('test_strangers.py')], suite: 'fault', timeout: 600, env: fault_env, depends: [lapsed, lapse_exe])
test('fault distances', python, args: [files('test_distances.py')], suite: ['fault', 'once'], timeout: 600, env: fault_env, depends: [lapsed, lapse_exe, guard_probe])
# It needs mount and network namespaces, and is skipped without them.
test('fault dns', python, args: [files('test_dns.py')], suite: ['fault', 'once'], timeout: 1800, env: fault_env, depends: [lapsed, lapse_exe])
# faketime must be loaded before all else, and so must the sanitizers.
test('fault paused machine', python, args: [files('test_paused_machine.py')], suite: ['fault', 'once'], timeout: 1800, priority: 1,
  env: fault_env, depends: [lapsed, lapse_exe, guard_probe])
# Likewise a disk that hangs.
hung_disk = shared_module('hung-disk', 'hung_disk.c', override_options: ['b_sanitize=none'], dependencies: dependency('dl'))
test('fault hung disk', python, args: [files('test_hung_disk.py')], suite: ['fault', 'once'], timeout: 1800, priority: 1, env: fault_env,
  depends: [lapsed, hung_disk])
# It uses the sandbox and the deployment of the chaos tests, and is skipped without root.
test('fault matrix', python, args: [files('test_matrix.py')], suite: ['fault', 'once'], timeout: 1800, priority: 1, env: fault_env, depends: [lapsed, lapse_exe])
