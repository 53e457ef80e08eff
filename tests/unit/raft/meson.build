# Tests the data directory on a virtual and a real disk, and the replica in complete scenarios with a virtual clock.
unit_programs += {'raft': [files(
    'consensus/test_consensus_early_election.c', 'consensus/test_consensus_election.c', 'log/log_fixture.c',
    'log/test_backup_file.c', 'log/test_disk_thread.c', 'log/test_log.c', 'log/test_log_crash.c',
    'log/test_log_damage.c', 'peers/test_directory_ids.c', 'peers/test_message.c', 'peers/test_peer_frame.c',
    'peers/test_peers.c', 'replica/test_replica.c', 'replica/test_replica_backup.c', 'replica/test_replica_disk.c',
    'replica/test_replica_lease.c', 'replica/test_replica_log.c', 'replica/test_replica_peer_auth.c',
    'replica/test_replica_prefer.c', 'replica/test_replica_read.c', 'replica/test_replica_recovery.c',
    'replica/test_replica_reports.c',
    'replica/test_replica_resend.c', 'replica/test_replica_silence.c', 'replica/test_replica_snapshot.c',
    'replica/test_replica_space.c', 'replica/test_replica_time.c', 'replica/test_replica_yield.c',
    'replica_fixture.c', 'test_replica_parts.c', 'time/test_throttle.c') + virtual_disk, replica_dep],
  # This is a separate program, because it replaces libraft's allocator.
  'libraft': [files('consensus/test_libraft.c'), replica_dep]}
