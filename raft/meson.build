# The replica built on libraft's core, the log and its disk threads, and the links between nodes.
raft_deps = [store_dep, net_dep, zlib_dep, raft_dep, uv_dep]
raft_protos = ['lapse/peer/v1/peer.proto', 'lapse/disk/v1/entry.proto', 'lapse/disk/v1/log.proto']
raft_descriptors = custom_target('raft descriptors',
  input: files('../proto/lapse/peer/v1/peer.proto', '../proto/lapse/disk/v1/entry.proto', '../proto/lapse/disk/v1/log.proto'),
  output: 'codecs.binpb', command: [protoc, '-I', proto_root, '--descriptor_set_out=@OUTPUT@', raft_protos])
peer_codecs = custom_target('peer codecs',
  input: [codec_generator, raft_descriptors, 'peers/codecs.ini'], output: ['peer_codecs.h', 'peer_codecs.c'],
  command: [python, '@INPUT@', '@OUTPUT@'])
log_codecs = custom_target('log codecs',
  input: [codec_generator, raft_descriptors, 'log/codecs.ini'], output: ['log_codecs.h', 'log_codecs.c'],
  command: [python, '@INPUT@', '@OUTPUT@'])
raft_lib = static_library('lapse-raft', peer_codecs, log_codecs,
  files(
    'time/cluster_clock.c', 'time/quorum_evidence.c', 'time/throttle.c'),
  files(
    'log/disk_posix.c', 'log/disk_thread.c', 'log/log.c', 'log/log_append.c', 'log/log_backup.c', 'log/log_duplicated_record.c',
    'log/log_execute.c', 'log/log_files.c', 'log/log_format.c', 'log/log_frame.c', 'log/log_position.c', 'log/log_recovery.c',
    'log/log_reserve.c', 'log/log_scan.c',
    'log/log_snapshot.c', 'log/log_snapshot_file.c', 'log/log_truncate.c', 'log/log_watermark.c', 'log/small_file.c'),
  files(
    'peers/directory_ids.c', 'peers/message.c', 'peers/peer_frame.c', 'peers/peers.c', 'peers/peers_hello.c'),
  files(
    'consensus/consensus.c', 'consensus/consensus_check.c', 'consensus/consensus_early_election.c',
    'consensus/consensus_receive.c', 'consensus/consensus_failure_detector.c', 'consensus/consensus_snapshot.c',
    'consensus/consensus_vote.c', 'consensus/members.c', 'consensus/tail.c'),
  files(
    'replica/entry.c', 'replica/outbox.c', 'replica/replica.c', 'replica/replica_apply.c', 'replica/replica_backup.c',
    'replica/replica_batch.c', 'replica/replica_classify.c', 'replica/replica_clock.c',
    'replica/new_epoch.c', 'replica/replica_lease.c', 'replica/replica_link.c', 'replica/replica_log.c', 'replica/replica_members.c',
    'replica/replica_disk.c', 'replica/replica_memory.c', 'replica/replica_prefer.c', 'replica/replica_silence.c', 'replica/replica_space.c',
    'replica/replica_read.c', 'replica/replica_snapshot.c', 'replica/replica_peer_auth.c', 'replica/replica_write.c', 'replica/link_window.c', 'replica/sender.c',
    'replica/transfer_receive.c', 'replica/transfer_send.c'),
  implicit_include_directories: false, override_options: busy_options, dependencies: raft_deps)
replica_dep = declare_dependency(link_with: raft_lib, sources: [peer_codecs[0], log_codecs[0]], dependencies: raft_deps)
