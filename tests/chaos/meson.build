# Faults against real processes; see README.md. A campaign reports its own failure, with a timeline, when a wait takes too long.
# It has no timeout here, because LAPSE_CHAOS_SECONDS sets its duration when it runs.
chaos_env = ['LAPSE_BUILD=' + meson.project_build_root(), 'PYTHONPATH=' + meson.project_source_root()]
test('chaos campaign', python, args: ['-m', 'tests.chaos.main'], suite: 'chaos', timeout: 0, priority: 1,
  env: chaos_env, depends: [lapsed, lapse_exe])

# G11 assumes spare CPU, so these campaigns run alone.
test('chaos campaign of G11', python, args: ['-m', 'tests.chaos.main', '--bystanders'], suite: ['chaos', 'long', 'alone'], timeout: 0,
  is_parallel: false, env: chaos_env, depends: [lapsed, lapse_exe])
test('chaos campaign of G8 and G11', python, args: ['-m', 'tests.chaos.main', '--combined'], suite: ['chaos', 'long', 'alone'], timeout: 0,
  is_parallel: false, env: chaos_env, depends: [lapsed, lapse_exe])
