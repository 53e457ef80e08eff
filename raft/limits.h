/* Limits that only raft/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_RAFT_LIMITS_H
#define LAPSE_RAFT_LIMITS_H

/* Size of the uncommitted log at which a leader stops accepting commands. It also limits the commands that followers
 * have forwarded and that are not in the log yet. */
#define LIMIT_UNCOMMITTED_BYTES (64u * 1024 * 1024)
/* Size of one segment file of the Raft log. */
#define LIMIT_SEGMENT_BYTES (64u * 1024 * 1024)
/* Maximum size of a frame between nodes. It holds one AppendEntries with several entries, or a snapshot chunk. */
#define LIMIT_PEER_FRAME (8u * 1024 * 1024)
/* Maximum size of the first frame on a connection between nodes. The limit is small because the sender is unknown until
 * this frame has arrived. */
#define LIMIT_PEER_HELLO 1536u
/* Maximum number of refused connections on the peer port that are reported per 10 s. */
#define LIMIT_PEER_REFUSALS 20u

#endif
