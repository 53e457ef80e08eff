# Faults against real processes; see README.md. A test reports its own failure, with a timeline, when a wait takes too long.
# The campaign has no timeout here, because LAPSE_CHAOS_SECONDS sets its duration when it runs.
foreach name, how : {'campaign': ['main.py', 0], 'schedules': ['test_schedules.py', 1800], 'oracles': ['test_oracles.py', 1800]}
  test('chaos ' + name, python, args: [files(how[0])], suite: 'chaos', timeout: how[1], priority: 1,
    env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: [lapsed, lapse_exe])
endforeach

# G11 assumes spare CPU, so this campaign runs alone.
test('chaos campaign of G11', python, args: [files('main.py'), '--bystanders'], suite: ['chaos', 'long'], timeout: 0, is_parallel: false,
  env: ['LAPSE_BUILD=' + meson.project_build_root()], depends: [lapsed, lapse_exe])
