# Tests the data directory on a virtual and a real disk, and the replica in complete scenarios with a virtual clock.
unit_programs += {'raft': [files(
    'log_fixture.c', 'replica_fixture.c', 'test_backup_file.c', 'test_directory_ids.c', 'test_disk_thread.c', 'test_log.c', 'test_log_crash.c',
    'test_log_damage.c', 'test_message.c', 'test_peer_frame.c', 'test_peers.c', 'test_replica.c', 'test_replica_backup.c', 'test_replica_disk.c', 'test_replica_space.c', 'test_replica_early.c',
    'test_replica_election.c', 'test_replica_lease.c', 'test_replica_load.c', 'test_replica_parts.c',
    'test_replica_read.c', 'test_replica_resend.c', 'test_replica_recovery.c', 'test_replica_turns.c', 'test_replica_prefer.c', 'test_replica_silence.c', 'test_replica_time.c', 'test_replica_trust.c', 'test_replica_yield.c', 'test_throttle.c') + virtual_disk, replica_dep],
  # This is a separate program, because it replaces libraft's allocator.
  'libraft': [files('test_libraft.c'), replica_dep]}
