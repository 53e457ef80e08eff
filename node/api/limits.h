/* Limits that only node/api/ uses. docs/limits.md lists all limits. */
#ifndef LAPSE_NODE_API_LIMITS_H
#define LAPSE_NODE_API_LIMITS_H

/* Maximum rate of pings on an enforcement point's stream: five times what the shortest lease needs. */
#define LIMIT_POINT_PINGS_PER_SECOND 20u
/* Maximum rate of messages of any kind on an enforcement point's stream. One message acknowledges a batch of events. */
#define LIMIT_POINT_MESSAGES_PER_SECOND 5000u
/* Maximum number of session and use reports of one stream that are in flight to the log. */
#define LIMIT_POINT_WRITES 16u
/* Maximum number of session and use reports of one stream that are queued, for example while the cluster has no
 * leader. */
#define LIMIT_POINT_WRITES_WAITING 512u
/* Reports of all streams of an edge on their way to the log. Every other caller's write waits behind them. With 256,
 * half of others' calls took 51 ms beside a thousand points that report without end, and with 32 they took 7 ms (three
 * nodes on two cores, which handled 5,900 and 4,100 reports a second). */
#define LIMIT_EDGE_POINT_WRITES 32u
/* Number of exposure reports that one stream may send in a burst ahead of all other reports. Further ones wait for their
 * turn, and count as requests of the principal. */
#define LIMIT_POINT_URGENT_REPORTS 32u
/* Rate at which a stream regains its `LIMIT_POINT_URGENT_REPORTS`. */
#define LIMIT_POINT_URGENT_REPORTS_PER_SECOND 1u
/* How long after its lease a stream without any message is closed. */
#define LIMIT_POINT_SILENT_MS 10000u
/* How long a stream waits, after its goodbye, for the end of its instance to be committed. */
#define LIMIT_POINT_LEAVE_MS 3000u

#endif
