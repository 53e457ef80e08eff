/* Limits that only node/audit/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_NODE_AUDIT_LIMITS_H
#define LAPSE_NODE_AUDIT_LIMITS_H

/* Maximum size of the events that wait to be written to the audit database: one minute of events in a busy cluster.
 * Further events leave a gap in the database, which the node later fills from another node
 * (docs/design/audit.md#durability-and-gaps). */
#define LIMIT_AUDIT_QUEUE_BYTES (64u * 1024 * 1024)
/* Maximum number of audit records in one transaction (50 ms). */
#define LIMIT_AUDIT_BATCH 4096u
/* Maximum number of audit records that one step of a verification reads. The scrub makes one step per second. */
#define LIMIT_AUDIT_SCRUB_RECORDS 2048u
/* Maximum number of gaps (ranges of missing records) in a node's audit log. At the limit, the node stores no new events
 * until it has filled a gap. */
#define LIMIT_AUDIT_GAPS 64u
/* Maximum number of queries that wait for the audit database. */
#define LIMIT_AUDIT_JOBS 1024u
/* Maximum number of frames from peers that wait for the audit database. */
#define LIMIT_AUDIT_FRAMES 64u
/* Maximum number of grants in the evidence of one task, and separately of the records of their barriers. The number of
 * a grant's own records, such as its sessions, is not limited. */
#define LIMIT_AUDIT_EVIDENCE 100000u
/* Maximum number of lost enforcement points that the evidence names for a caller that may not read their records. One
 * suffices to show that the evidence is incomplete. */
#define LIMIT_AUDIT_LOST_POINTS 100u
/* Maximum time for which one client's query may occupy the thread that reads the audit database. */
#define LIMIT_AUDIT_STATEMENT_MS 2000u
/* Maximum number of public audit signing keys of nodes, including nodes that have left. */
#define LIMIT_AUDIT_KEYS 64u
/* Maximum number of audit signing keys of one node. A node generates a new key whenever it has lost its disk. Further
 * keys are rejected, so that one node cannot exhaust LIMIT_AUDIT_KEYS. */
#define LIMIT_AUDIT_KEYS_PER_NODE 8u

#endif
