/* Limits that only raft/replica/ uses. docs/limits.md lists all limits. */
#ifndef LAPSE_RAFT_REPLICA_LIMITS_H
#define LAPSE_RAFT_REPLICA_LIMITS_H

/* Time within which a node must reach a majority for a command or query. After it the call fails and the caller tries
 * another node. Commands are resent meanwhile, so this is far less than LIMIT_REQUEST_ID_WINDOW_MS. */
#define LIMIT_MAJORITY_MS 60000
/* Maximum size of one Raft log entry. */
#define LIMIT_ENTRY_BYTES (1024u * 1024)
/* Maximum size of the forwarded commands that are queued in each of two lanes (raft/replica/replica_batch.c). */
#define LIMIT_FORWARDED_BYTES (64u * 1024 * 1024)
/* The part of the leader's log that it has not applied yet. Beyond this size only commands that end access are added.
 * It holds about 500 commands, 10 ms of work, and allows 10,000 a second where a commit takes 50 ms. */
#define LIMIT_OTHERS_AHEAD_BYTES (128u * 1024)
/* A snapshot that waits for the audit database keeps the log from being cut. It waits until the log has grown by this
 * many times raft.snapshot-bytes; then it proceeds, and the audit has a gap. */
#define LIMIT_LOG_HELD_SNAPSHOTS 3u

#endif
