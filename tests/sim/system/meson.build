# The whole-system simulation: world.h.
system_sources = files(
  'runtime/loop.c', 'runtime/network.c', 'runtime/platform.c', 'runtime/scheduler.c', 'runtime/threads.c',
  'breaks.c', 'cluster.c', 'commands.c', 'exposures.c', 'faults.c', 'features.c', 'history.c', 'main.c', 'oracle.c',
  'points.c', 'scenario.c', 'workload.c')
system_wraps = custom_target('system simulation wraps', input: ['runtime/list_wraps.py', system_sources], output: 'wraps.rsp',
  command: [python, '@INPUT0@', '@OUTPUT@', system_sources])
system_sim = executable('lapse-system-sim', system_sources, files('../events.c', '../virtual_disk.c'), sim_commit,
  objects: lapsed.extract_all_objects(recursive: false),
  c_args: '-Wno-unused-parameter', # Replacements and callbacks have given signatures.
  link_args: '@' + system_wraps.full_path(), link_depends: system_wraps,
  implicit_include_directories: false, dependencies: [node_dep, client_dep])
checked += system_sim

# The seeds are fixed; scripts/test --all adds new ones to the tests that are named after a guarantee.
short_runs = ['--without', 'restore,rollback,long-leases,far-regions,transient-points']
system_tests = {
  'sim G5 the barrier': ['--seeds', '200'],
  # Without faults, more commands succeed, and each success is checked.
  'sim G5 stuck sessions': ['--first', '7001', '--seeds', '40', '--with', 'stuck-sessions,derived-grants,short-grants',
                            '--without', 'faults,restore,rollback,far-regions,transient-points,many-derived-grants,reported-failures'],
  'sim G5 stuck sessions after a restore': ['--first', '8001', '--seeds', '10', '--with', 'stuck-sessions,restore,lock-subject,lock-resource',
                                            '--without', 'faults,rollback,far-regions,transient-points,five-nodes,reported-failures,checker'],
  'sim G6 fail closed': ['--first', '1001', '--seeds', '40', '--with', 'node-partition,point-partition,quorum-loss'],
  'sim G6 between regions': ['--first', '2001', '--seeds', '15', '--with', 'far-regions'],
  'sim G7 gapless': ['--first', '3001', '--seeds', '40', '--with', 'snapshots,node-partition,node-kill'],
  'sim G10 restore': ['--first', '4001', '--seeds', '15', '--with', 'restore', '--without', 'rollback'],
  'sim G10 rollback': ['--first', '5001', '--seeds', '15', '--with', 'rollback'],
  'sim of the system is deterministic': ['--first', '6001', '--seeds', '15', '--twice'],
}
foreach name, arguments : system_tests
  test(name, system_sim, args: arguments, suite: 'sim', timeout: 0)
endforeach

# Each planted defect, with the features under which the oracle catches it soon.
system_breaks = {
  'ring': short_runs,
  'lease-point': short_runs,
  'lease-node': short_runs,
  'lease-term': short_runs,
  'lease-life': [short_runs, '--with', 'node-kill,point-partition'],
  'admission': short_runs,
  'far': ['--with', 'far-regions', '--without', 'restore,rollback,long-leases'],
  'gate': short_runs,
  'ack': short_runs,
  'cache-back': short_runs,
  'lock': short_runs,
  'key': [short_runs, '--with', 'logout'],
  'key-session': [short_runs, '--with', 'logout'],
  'ends': [short_runs, '--with', 'point-kill'],
  'grace': [short_runs, '--with', 'point-partition', '--without', 'stuck-sessions,point-pause,point-kill,point-stop'],
  'goodbye': [short_runs, '--with', 'point-stop'],
  'put-back': ['--with', 'rollback'],
  'restore': ['--with', 'restore', '--without', 'rollback'],
}
foreach name, arguments : system_breaks
  test('sim oracle catches broken ' + name, system_sim, suite: 'sim', timeout: 0,
    args: ['--break', name, '--seeds', '1000', '--expect-caught', arguments])
endforeach
