# The replica simulator: replicas, logs and stores on virtual time, with faults and an oracle (sim.h).
sim_commit = vcs_tag(input: 'commit.h.in', output: 'commit.h', command: ['git', 'rev-parse', '--short=12', 'HEAD'], fallback: 'unknown')
sim_exe = executable('lapse-sim',
  files(
    'main.c',
    'sim.c',
    'events.c',
    'profile.c',
    'chaos.c',
    'network.c',
    'node.c',
    'node_disk_queue.c',
    'virtual_disk.c',
    'attacker.c',
    'attacker_frames.c',
    'backup.c',
    'client.c',
    'regions.c',
    'reinstall.c',
    'restore.c',
    'timekeeper.c',
    'break_logins.c',
    'break_peers.c',
    'break_tasks.c',
    'workload/workload.c',
    'workload/workload_enforcement.c',
    'workload/workload_governance.c',
    'workload/workload_logins.c',
    'workload/workload_tasks.c',
    'oracle/oracle.c',
    'oracle/oracle_access.c',
    'oracle/oracle_accounts.c',
    'oracle/oracle_barriers.c',
    'oracle/oracle_bundles.c',
    'oracle/oracle_chain.c',
    'oracle/oracle_clock.c',
    'oracle/oracle_enforcement.c',
    'oracle/oracle_governance.c',
    'oracle/oracle_grants.c',
    'oracle/oracle_logins.c',
    'oracle/oracle_tasks.c',
  ),
  sim_commit, next_command,
  link_args: next_command_args + ['-Wl,--wrap=level_admits', '-Wl,--wrap=locks_of_login', '-Wl,--wrap=store_epoch_start',
    '-Wl,--wrap=login_encode', '-Wl,--wrap=accounts_identify',
    '-Wl,--wrap=tasks_spend', '-Wl,--wrap=tasks_named', '-Wl,--wrap=policies_purposes_differ',
    '-Wl,--wrap=replica_accepts_peer', '-Wl,--wrap=consensus_check_terms', '-Wl,--wrap=replica_can_apply', '-Wl,--wrap=quorum_evidence_since_for_reader',
    '-Wl,--wrap=replica_find_missing_initial_member'],
  override_options: busy_options, dependencies: [replica_dep, store_dep, base_dep, threads_dep])

quick += sim_exe
checked += sim_exe

# These limits detect a simulation that hangs. They allow for sanitizers and a busy machine.
sim_timeout_s = 1800
long_sim_timeout_s = 14400

test('sim of the replicas', sim_exe, args: ['--seeds', '20'], suite: 'quick', timeout: 1200)

# These tests run more than 1,000 fixed seeds, and scripts/test --all adds new ones. A failure prints its seed and the command that replays it.
sim_tests = {
  'sim G1 durable': ['G1', '250'],
  'sim G2 one history': ['G2', '240'],
  'sim G3 never late': ['G3', '200'],
  'sim G4 once': ['G4', '48'],
  'sim G9 governance': ['G9', '144'],
}
foreach name, what : sim_tests
  test(name, sim_exe, args: ['--guarantee', what[0], '--seeds', what[1]], suite: 'sim', timeout: sim_timeout_s)
endforeach
test('sim G11 progress while the members change', sim_exe, args: ['--profile', 'members', '--first', '1001', '--seeds', '300'], suite: 'sim', timeout: sim_timeout_s)
test('sim elections between regions', sim_exe, args: ['--profile', 'regions', '--seeds', '40'], suite: 'sim', timeout: sim_timeout_s)
test('sim reads of a minority', sim_exe, args: ['--profile', 'splits', '--seeds', '2'], suite: 'sim', timeout: sim_timeout_s)
test('sim tasks', sim_exe, args: ['--profile', 'tasks', '--seeds', '10'], suite: 'sim', timeout: sim_timeout_s)
test('sim the preferred node leads', sim_exe, args: ['--profile', 'preferred', '--seeds', '2'], suite: 'sim', timeout: sim_timeout_s)
test('sim of a login just before a restore', sim_exe, args: ['--profile', 'logins', '--seed', '745160933'], suite: 'sim', timeout: sim_timeout_s)
test('sim of a candidate that only sends', sim_exe, args: ['--profile', 'storage', '--seed', '1275685062'], suite: 'sim', timeout: sim_timeout_s)
test('sim is deterministic', sim_exe, args: ['--seeds', '20', '--twice'], suite: 'sim', timeout: sim_timeout_s)

# Tests of the oracle, which must detect each planted defect: name -> [profile, a part of the violation's message].
sim_breaks = {
  'durable': ['storage', 'but recovered only entry'],
  'vote': ['storage', 'had reached entry 0 of term'],
  'order': ['storage', 'that no node has applied'],
  'expiry': ['clocks', 'past what clocks allow'],
  'read': ['network', 'a read begun after'],
  'read-vote': ['splits', 'a read begun after'],
  'first-leader': ['network', 'has two leaders'],
  'chain': ['calm', 'different audit chain head'],
  'refusal': ['network', 'is refused at revision'],
  'level': ['upgrades', 'this release does not support'],
  'unset-clock': ['clocks', 'ahead of every wall clock'],
  'logout': ['logins', 'gives a role by the group of a login'],
  'groups': ['logins', 'gives a role by the group of a login'],
  'epoch': ['logins', 'a login from before the restore is still active'],
  'account': ['logins', 'belongs to another user'],
  'outsiders': ['outsider', 'a command that no client submitted'],
  'claims': ['stolen', 'ahead of every wall clock'],
  'unread': ['usurper', 'cannot decode a log entry'],
  'budget': ['tasks', 'more uses than the budget'],
  'task-end': ['tasks', 'one of its grants stays live'],
  'held': ['tasks', 'does not require manual approval'],
}
foreach broken, row : sim_breaks
  test('sim oracle catches broken ' + broken, sim_exe, suite: 'sim', timeout: sim_timeout_s,
    args: ['--break', broken, '--profile', row[0], '--seeds', '400', '--expect-caught', row[1]])
endforeach
test('sim of the replicas rejects another violation than the expected one', sim_exe, suite: 'sim', timeout: sim_timeout_s, should_fail: true,
  args: ['--break', 'order', '--seeds', '2', '--expect-caught', sim_breaks['chain'][1]])
subdir('system')
