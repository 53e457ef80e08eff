# The whole-system simulation: world.h.
system_sources = files(
  'burst.c',
  'burst_table.c',
  'busy_loops.c',
  'shared_link.c',
  'waiting_points.c',
  'ageing.c',
  'availability.c',
  'breaks.c',
  'catch_up.c',
  'cluster.c',
  'commands.c',
  'deadlines.c',
  'envelope.c',
  'exposures.c',
  'faults.c',
  'features.c',
  'history.c',
  'main.c',
  'members.c',
  'oracle.c',
  'pausing_leader.c',
  'points.c',
  'reinstall.c',
  'renewals.c',
  'scenario.c',
  'second_streams.c',
  'small_store.c',
  'workload.c',
  '../break_leases.c',
)
system_wraps = custom_target('system simulation wraps', input: [list_wraps, system_sources], output: 'wraps.rsp',
  command: [python, '@INPUT0@', '@OUTPUT@', system_sources])
system_sim = executable('lapse-system-sim', system_sources, sim_commit,
  objects: lapsed.extract_all_objects(recursive: false),
  c_args: '-Wno-unused-parameter', # Replacements and callbacks have given signatures.
  link_args: '@' + system_wraps.full_path(), link_depends: system_wraps,
  implicit_include_directories: false, dependencies: runtime_dep)
quick += system_sim
checked += system_sim

test('sim of the system', system_sim, args: ['--seeds', '10'], suite: 'quick', timeout: 1200, priority: 1)

# The seeds are fixed; scripts/test --all adds new ones to the tests that are named after a guarantee.
short_runs = ['--without', 'restore,rollback,reinstall,long-leases,far-regions,transient-points,bursts']
reinstall_runs = ['--with', 'reinstall', '--without', 'far-regions,transient-points,bursts,many-derived-grants']
synchronizing_runs = [short_runs, '--with', 'slow-activation,extensions,kept-sessions,stuck-sessions',
                      '--without', 'faults,five-nodes,many-derived-grants,low-limits,checker']
overlapping_runs = [short_runs, '--with', 'revoke-ticket,paced-revocations,extensions,shared-resources']
token_runs = [short_runs, '--with', 'tokens,extensions,short-grants', '--without', 'five-nodes,many-derived-grants']
second_stream_runs = [short_runs, '--with', 'single-paths,point-partition,point-slow-link', '--without', 'level-changes']
paused_node_runs = [short_runs, '--with', 'node-pause', '--without', 'many-derived-grants,point-kill,point-stop,point-replace,point-lock',
                    '--without', 'quorum-loss,node-kill,node-power-loss,node-stop']
system_tests = {
  'sim G5 the barrier': ['--seeds', '200'],
  # Without faults, more commands succeed, and each success is checked.
  'sim G5 stuck sessions': ['--first', '7001', '--seeds', '40', '--with', 'stuck-sessions,derived-grants,short-grants',
                            '--without', 'faults,restore,rollback,far-regions,transient-points,many-derived-grants,reported-failures'],
  'sim G5 stuck sessions after a restore': ['--first', '8001', '--seeds', '10', '--with', 'stuck-sessions,restore,lock-subject,lock-resource',
                                            '--without', 'faults,rollback,far-regions,transient-points,five-nodes,reported-failures,checker'],
  'sim G5 delayed reports': ['--first', '9001', '--seeds', '10', '--with', 'delayed-reports,stuck-sessions,reported-failures',
                             '--without', 'faults,restore,rollback,far-regions,transient-points,bursts,five-nodes'],
  'sim G5 unrecorded sessions at a crash': ['--first', '12001', '--seeds', '15', '--with', 'deferred-sessions,point-kill', short_runs],
  'sim false hints deny no access': ['--first', '10001', '--seeds', '12', '--with', 'false-hints',
                                     '--without', 'faults,restore,rollback,far-regions,transient-points,bursts'],
  'sim G5 with lost, late and false hints': ['--first', '11001', '--seeds', '12', '--with', 'false-hints,lost-hints,node-pause,node-partition', short_runs],
  'sim G5 while points are synchronizing': ['--first', '12001', '--seeds', '12', synchronizing_runs],
  'sim of G5 while points wait for a slot': ['--first', '18001', '--seeds', '4', '--with', 'waiting-points', synchronizing_runs],
  'sim G5 with waiting points and faults': ['--first', '19001', '--seeds', '6', '--with', 'waiting-points,point-kill,point-partition', short_runs],
  'sim G5 with missed locks': ['--first', '26001', '--seeds', '6', '--with', 'missed-lock,kept-sessions', short_runs],
  'sim G5 with second streams': ['--first', '16001', '--seeds', '20', second_stream_runs],
  'sim G5 without second streams': ['--first', '17001', '--seeds', '20', '--with', 'no-second-streams,single-paths', short_runs],
  'sim G5 while calls wait for turns': ['--first', '20001', '--seeds', '3', '--with', 'busy-loops', '--twice', short_runs],
  'sim G5 ageing': ['--first', '14001', '--seeds', '20', '--with', 'ageing'],
  'sim G5 overlapping revocations': ['--first', '15001', '--seeds', '15', overlapping_runs],
  'sim G5 with the extensions of tokens': ['--first', '28001', '--seeds', '8', token_runs, '--with', 'handovers,point-stop'],
  'sim G6 fail closed': ['--first', '1001', '--seeds', '40', '--with', 'node-partition,point-partition,quorum-loss'],
  'sim G6 between regions': ['--first', '2001', '--seeds', '15', '--with', 'far-regions'],
  'sim G7 gapless': ['--first', '3001', '--seeds', '40', '--with', 'snapshots,node-partition,node-kill'],
  'sim G7 with a slow subscriber': ['--first', '13001', '--seeds', '5', '--with', 'slow-subscriber', short_runs],
  'sim G10 restore': ['--first', '4001', '--seeds', '15', '--with', 'restore', '--without', 'rollback'],
  'sim G5 with reinstalled nodes': ['--first', '27001', '--seeds', '10', reinstall_runs],
  'sim G10 rollback': ['--first', '5001', '--seeds', '15', '--with', 'rollback'],
  'sim G5 with a small store': ['--first', '22001', '--seeds', '30', '--with', 'small-store,derived-grants,extensions,stuck-sessions,short-grants', short_runs],
  'sim G9 with a small store and paused nodes': ['--first', '24001', '--seeds', '40', '--with', 'small-store', paused_node_runs],
  'sim G11 with a random configuration': ['--first', '23001', '--seeds', '50', '--with', 'swarm'],
  'sim of an offboarding that fails for a bearer token': ['--seed', '2338130681', '--with', 'swarm'],
  'sim of a delayed report of a memory shortage': ['--seed', '160731784', '--with', 'swarm'],
  'sim of a session whose record a restore has lost': ['--seed', '2139746040'],
  'sim of a hung leader whose successor has restarted': ['--seed', '4090077007', '--with', 'swarm'],
  'sim of a last entry without an event': ['--seed', '3907339082', '--with', 'point-kill,deferred-sessions', short_runs],
  'sim of a registration that a restore brings back': ['--seed', '250987578', '--with', 'restore,ageing', '--without', 'rollback,level-changes'],
  # One seed of these profiles costs as much as ten of the others, so their names exclude them from the runs with new seeds.
  'sim of G11 under load': ['--seeds', '5', '--with', 'sustained-load,distant-points'],
  'sim of G11 with large batches': ['--seeds', '4', '--with', 'large-batch,distant-points'],
  'sim of G11 with large snapshots under load': ['--seeds', '1', '--with', 'large-batch,sustained-load,distant-points'],
  'sim of G11 with a lost node': ['--seeds', '4', '--with', 'sustained-load,lost-node'],
  'sim of G11 with slow syncs': ['--seeds', '4', '--with', 'sustained-load,slow-syncs,lost-node'],
  'sim of G11 with a slow catch-up': ['--first', '2', '--seeds', '3', '--with', 'sustained-load,slow-catch-up'],
  'sim of G11 with a shared link': ['--seeds', '1', '--with', 'shared-link'],
  'sim of G11 with an interruption': ['--seeds', '6', '--with', 'interruption'],
  'sim of G11 with a lost minority': ['--seeds', '6', '--with', 'lost-minority'],
  'sim of G11 with a lost minority and distant points': ['--seeds', '6', '--with', 'lost-minority,distant-points'],
  'sim of G5 under load and faults': ['--seeds', '4', '--with', 'sustained-load,distant-points,node-kill,point-partition,point-pause'],
  'sim of the system is deterministic': ['--first', '6001', '--seeds', '15', '--twice'],
}
foreach name, arguments : system_tests
  test(name, system_sim, args: arguments, suite: 'sim', timeout: sim_timeout_s)
endforeach
test('sim of a barrier that is removed when the time is confirmed', system_sim, suite: 'sim', timeout: sim_timeout_s,
  args: ['--seed', '1541122289', '--with', 'ageing,restore', '--without', 'rollback,level-changes'])
test('sim G5 ageing with a restore', system_sim, suite: ['sim', 'long'], timeout: long_sim_timeout_s,
  args: ['--first', '21001', '--seeds', '6', '--with', 'ageing,restore', '--without', 'rollback,level-changes'])
test('sim G5 ageing with a random configuration', system_sim, suite: ['sim', 'long'], timeout: long_sim_timeout_s,
  args: ['--first', '25001', '--seeds', '30', '--with', 'ageing,swarm'])
test('sim of G11 with a shared link, many seeds', system_sim, args: ['--seeds', '20', '--with', 'shared-link'], suite: ['sim', 'long'], timeout: long_sim_timeout_s)
foreach conditions : ['pausing-leader', 'pausing-leader,cut-follower']
  foreach nodes : [['three', '--without'], ['five', '--with']]
    test('sim of G11 with ' + conditions + ' at ' + nodes[0] + ' nodes', system_sim, suite: ['sim', 'long'], timeout: long_sim_timeout_s,
      args: ['--seeds', '1', '--with', conditions, nodes[1], 'five-nodes'])
  endforeach
endforeach

# Bursts of every command and expiry: burst.h. Every run of the simulator fails if the table of bursts is incomplete.
foreach series : ['offboardings', 'logout', 'roles']
  test('sim of G11 with the bursts of ' + series, system_sim, args: ['--burst', series, '--seed', '1', '--with', 'distant-points'], suite: 'sim', timeout: sim_timeout_s)
endforeach
test('sim of G11 with all bursts', system_sim, args: ['--burst', 'all', '--seeds', '2', '--with', 'distant-points'], suite: ['sim', 'long'], timeout: long_sim_timeout_s)
test('sim of G11 with all bursts and a lost node', system_sim, args: ['--burst', 'all', '--seed', '3', '--with', 'lost-node'], suite: ['sim', 'long'], timeout: long_sim_timeout_s)

# The rows of the table of leases in envelope.c. The second element of a row is its load, which is expensive to simulate.
lease_rows = [
  ['lost-minority,distant-points', 'sustained-load'],
  ['lost-node,distant-nodes,distant-points,slow-elections', 'sustained-load'],
  ['lost-node,distant-points', 'sustained-load,large-batch'],
  ['slow-syncs,lost-node,distant-points', 'sustained-load'],
  ['slow-syncs,lost-node,distant-nodes'],
  ['interruption,lost-minority', 'sustained-load'],
  ['interruption,nearby-regions'],
  ['interruption,nearby-regions,distant-points'],
  ['slow-syncs,lost-minority,distant-nodes,distant-points,slow-elections', 'sustained-load'],
  ['interruption,distant-nodes,distant-points,slow-elections'],
  ['interruption,slow-syncs,distant-points'],
  ['interruption,slow-syncs,lost-minority,distant-nodes,distant-points,slow-elections', 'sustained-load,large-batch'],
]
foreach row : lease_rows
  name = 'sim of G11 with the lease for ' + row[0]
  arguments = ['--with', row[0], '--without', 'many-derived-grants,bursts']
  test(name, system_sim, args: [arguments, '--seeds', '4'], suite: 'sim', timeout: sim_timeout_s)
  test(name + ', many seeds', system_sim, args: [arguments, '--seeds', '80'], suite: ['sim', 'long'], timeout: long_sim_timeout_s)
  if row.length() > 1
    test(name + ',' + row[1], system_sim, args: [arguments, '--with', row[1], '--seeds', '2'], suite: ['sim', 'long'], timeout: long_sim_timeout_s)
  endif
endforeach
test('sim of handovers', system_sim, args: ['--with', 'handovers,point-stop', '--seeds', '30', short_runs], suite: 'sim', timeout: sim_timeout_s)
test('sim of handovers, many seeds', system_sim, args: ['--with', 'handovers,point-stop', '--seeds', '300'], suite: ['sim', 'long'], timeout: long_sim_timeout_s)
test('sim oracle catches a lease that is too short', system_sim, suite: 'sim', timeout: sim_timeout_s,
  args: ['--with', 'interruption,slow-syncs,distant-points', '--lease-ms', '3000', '--seeds', '100', '--expect-caught', 'G11 available'])
test('sim oracle catches a token that ignores its extension', system_sim, suite: 'sim', timeout: sim_timeout_s,
  args: ['--break', 'extension', token_runs, '--without', 'faults', '--seeds', '1000', '--expect-caught', 'extends it for its token'])
test('sim oracle catches a token that moves to an unrelated grant', system_sim, suite: 'sim', timeout: sim_timeout_s,
  args: ['--break', 'early-move', token_runs, '--with', 'shared-resources', '--without', 'faults', '--seeds', '1000', '--expect-caught', 'does not extend'])
test('sim oracle catches a denial while a minority is frozen', system_sim, suite: 'sim', timeout: sim_timeout_s,
  args: ['--break', 'move', '--with', 'node-pause', '--without', 'false-hints', '--seeds', '1000', '--expect-caught', 'has lost its lease', short_runs])

# Each planted defect, with a part of its violation's message, and then the features under which the oracle catches it soon.
stable_node_runs = [short_runs, '--without', 'five-nodes,many-derived-grants,node-kill,node-stop,node-power-loss,node-pause,quorum-loss,slow-disk']
small_runs = [stable_node_runs, '--without', 'missed-lock']
# A merged exposure or a check-only point fails many commands, which hides a false success.
exposure_runs = [small_runs, '--without', 'low-limits,checker']
window_runs = [small_runs, '--with', 'low-limits,point-kill', '--without', 'checker,stuck-sessions,abandoned-calls,point-pause,point-partition,point-replace']
stuck_runs = [exposure_runs, '--without', 'faults', '--with', 'stuck-sessions']
handover_runs = [exposure_runs, '--with', 'handovers,point-stop', '--without', 'point-replace,point-lock,point-pause']
missed_lock_runs = [stable_node_runs, '--with', 'missed-lock,kept-sessions', '--without', 'point-stop,point-kill,point-replace,point-lock']
retention_runs = [small_runs, '--with', 'ageing', '--without', 'level-changes']
open_access = 'is usable at'
late_permit = 'G5 no permit after success'
late_decision = 'G5 no decision after the lease'
early_end = 'before the deadline of'
stale_session = 'session: STALE'
system_breaks = {
  'ring': ['the subscriber received revision', short_runs],
  'index': [open_access, short_runs],
  'recheck': [stale_session, '--burst', 'offboardings'],
  'freshness': ['the watch counts as fresh', short_runs, '--with', 'slow-subscriber', '--without', 'faults'],
  'lease-point': [late_decision, short_runs],
  'lease-node': [late_decision, short_runs],
  'lease-term': [late_decision, short_runs],
  'lease-life': [late_decision, short_runs, '--with', 'node-kill,point-partition', '--without', 'five-nodes,many-derived-grants'],
  'admission': [late_decision, short_runs],
  'far': ['until all enforcement points decide', '--with', 'far-regions', '--without', 'restore,rollback,long-leases'],
  'gate': [late_decision, short_runs],
  'node-time': [early_end, short_runs, '--with', 'short-grants', '--without', 'faults'],
  'first-lease': ['after its ping', '--with', 'interruption,distant-points'],
  'lag': [stale_session, '--with', 'sustained-load,distant-points'],
  'first-sync': ['deregistered during its first synchronization', '--with', 'large-batch,distant-points'],
  'activation': [open_access, short_runs],
  'second-registration': [late_decision, short_runs, '--with', 'ageing'],
  'selected': [open_access, overlapping_runs, '--without', 'faults,five-nodes,level-changes,checker'],
  'early-move': [open_access, synchronizing_runs],
  'early-evidence': [open_access, synchronizing_runs],
  'snapshot-events': ['restarted its first synchronization', '--with', 'large-batch,sustained-load,distant-points'],
  'pacing': ['G11 available', '--with', 'large-batch,distant-points'],
  'snapshot-slots': ['after a simultaneous start', '--with', 'shared-link'],
  'second-gap': [open_access, second_stream_runs],
  'second-scope': [late_permit, second_stream_runs],
  'second-confirm': [open_access, stuck_runs, '--without', 'level-changes'],
  'second-bound': [late_decision, second_stream_runs],
  'second-bandwidth': [stale_session, '--with', 'large-batch,sustained-load,distant-points', '--without', 'many-derived-grants,bursts'],
  'ack': [late_permit, short_runs],
  'move': ['has lost its lease', short_runs, '--with', 'false-hints', '--without', 'faults'],
  'cache-back': [late_permit, short_runs],
  'lock': [late_permit, short_runs],
  'lifted-lock': ['G5 no session survives a lifted lock', missed_lock_runs],
  'key': [late_permit, short_runs, '--with', 'logout'],
  'key-session': [open_access, short_runs, '--with', 'logout'],
  'deadline': ['after the deadline of', small_runs, '--with', 'short-grants,point-partition'],
  'early-deadline': [early_end, small_runs, '--with', 'short-grants'],
  'extension': ['extends it', small_runs, '--with', 'extensions,short-grants', '--without', 'faults'],
  'ends': [open_access, short_runs, '--with', 'point-kill'],
  'grace': [open_access, exposure_runs, '--with', 'point-partition', '--without', 'stuck-sessions,point-pause,point-kill,point-stop'],
  'goodbye': [open_access, short_runs, '--with', 'point-stop'],
  'max-stale': ['ms without a lease', exposure_runs, '--with', 'kept-sessions,point-partition,long-outages', '--without', 'point-pause'],
  'put-back': ['G10 ended access does not return', '--with', 'rollback'],
  'old-voter': ['campaigns as a voter', '--with', 'restore,node-kill,snapshots', '--without', 'rollback,transient-points,bursts,many-derived-grants'],
  'first-leader': ['G2 one history', reinstall_runs],
  'lost-history': ['G5 no session survives a lost history', reinstall_runs],
  'restore': [late_permit, '--with', 'restore', '--without', 'rollback'],
  'report-once': [open_access, exposure_runs, '--with', 'stuck-sessions,reported-failures,node-partition,point-reset',
                  '--without', 'point-stop,point-kill,point-replace,point-lock,point-pause'],
  'report-stale': [open_access, stuck_runs, '--with', 'delayed-reports,reported-failures'],
  'truncated': [open_access, '--with', 'bursts,stuck-sessions', '--without', 'faults,restore,rollback,long-leases,far-regions,transient-points',
                '--without', 'five-nodes,many-derived-grants,low-limits,checker'],
  'abandoned': [open_access, stuck_runs, '--with', 'abandoned-calls,reported-failures'],
  'confirm-closing': [open_access, stuck_runs],
  'confirm-early': [open_access, stuck_runs, '--with', 'reported-failures'],
  'absence': [open_access, exposure_runs, '--with', 'point-kill'],
  'absence-ended': [open_access, exposure_runs, '--with', 'point-partition,short-grants'],
  'absence-unrecorded': [open_access, exposure_runs, '--with', 'point-kill,deferred-sessions'],
  'retain': ['a grant is removed before', retention_runs, '--with', 'point-partition'],
  'idle': ['the idle point', retention_runs, '--without', 'faults'],
  'unsettled': ['is still stored', retention_runs, '--without', 'faults'],
  'window': [open_access, window_runs],
  'window-blame': ['G5 precision', window_runs, '--with', 'lock-subject'],
  'open-grants': [open_access, exposure_runs, '--with', 'point-stop', '--without', 'point-kill,point-pause,point-partition'],
  'ends-proxy': [open_access, exposure_runs, '--with', 'point-pause'],
  'restore-exposure': [open_access, '--with', 'restore,stuck-sessions,lock-subject,offboard,bulk-revoke', '--without', 'faults,rollback,long-leases',
                       '--without', 'far-regions,transient-points,bursts,five-nodes,many-derived-grants,low-limits,checker'],
  'scan-location': [open_access, exposure_runs, '--with', 'point-kill,location-changes'],
  'scan-time': [open_access, exposure_runs, '--with', 'point-replace', '--without', 'point-stop,point-kill,point-pause'],
  'locked-point': [open_access, exposure_runs, '--with', 'point-lock,stuck-sessions', '--without', 'point-stop,point-kill'],
  'no-scan': ['exposures are resolved after all faults', exposure_runs, '--with', 'point-kill'],
  'max-work': [open_access, stuck_runs, '--with', 'max-work,abandoned-calls'],
  'handover-partial': [open_access, handover_runs, '--with', 'stuck-sessions'],
  'handover-twice': [open_access, handover_runs, '--with', 'point-kill'],
  'handover-late': [open_access, handover_runs],
  'handover-lease': ['ms without a lease', handover_runs, '--with', 'kept-sessions,point-partition,long-outages'],
  'omission': [open_access, exposure_runs, '--with', 'point-kill'],
  'limit-drop': [open_access, small_runs, '--with', 'low-limits,stuck-sessions'],
  'limit-grants': [open_access, small_runs, '--with', 'low-limits,point-kill', '--without', 'stuck-sessions,abandoned-calls,point-pause,point-partition,point-replace'],
  'relatives': [open_access, exposure_runs, '--with', 'small-store,derived-grants,stuck-sessions,revoke', '--without', 'faults,level-changes'],
  'descendants': [open_access, stuck_runs, '--with', 'derived-grants'],
  'other-names': [open_access, stuck_runs, '--with', 'second-name,lock-subject'],
  'linked': [open_access, exposure_runs, '--with', 'stuck-sessions,point-partition'],
  'blame': ['G5 precision', stuck_runs, '--with', 'lock-subject'],
  'check-only': ['a check-only point has admitted', small_runs, '--with', 'checker'],
  'verification': [open_access, stuck_runs, '--with', 'verify'],
  'late-unlock': ['G5 no late unlock', small_runs, '--with', 'lock-subject'],
  'deferred': ['G9 every session is in the audit log', exposure_runs, '--with', 'deferred-sessions', '--without', 'faults'],
  'session-ack': ['G9 every session is in the audit log', exposure_runs, '--with', 'node-partition'],
}
foreach name, arguments : system_breaks
  test('sim oracle catches broken ' + name, system_sim, suite: 'sim', timeout: sim_timeout_s,
    args: ['--break', name, '--seeds', '1000', '--expect-caught', arguments])
endforeach
# Only about one seed in a hundred deregisters a point just after its activation.
test('sim oracle catches broken first-bound', system_sim, suite: ['sim', 'long'], timeout: long_sim_timeout_s,
  args: ['--break', 'first-bound', '--seeds', '2000', '--expect-caught', 'after its activation', short_runs,
         '--with', 'regions,point-stop,point-partition,point-reset', '--without', 'five-nodes,many-derived-grants,long-outages'])
test('sim of the system rejects another violation than the expected one', system_sim, suite: 'sim', timeout: sim_timeout_s, should_fail: true,
  args: ['--break', 'ring', '--seeds', '2', '--expect-caught', open_access, short_runs])
