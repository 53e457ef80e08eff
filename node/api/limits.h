/* Limits that only node/api/ uses. docs/reference/limits.md lists all limits. */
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
/* Maximum number of reports from all streams of an edge that are in flight to the log. Other callers' writes queue
 * behind them. While a thousand points reported continuously, the median of other calls was 51 ms with 256 and 7 ms
 * with 32 (three nodes on two cores, which handled 5,900 and 4,100 reports a second). */
#define LIMIT_EDGE_POINT_WRITES 32u
/* Number of exposure reports that one stream may send in a burst ahead of all other reports. Further ones wait for their
 * turn, and count as requests of the principal. */
#define LIMIT_POINT_URGENT_REPORTS 32u
/* Rate at which a stream regains its `LIMIT_POINT_URGENT_REPORTS`. */
#define LIMIT_POINT_URGENT_REPORTS_PER_SECOND 1u
/* Time after its lease at which a stream without any message is closed. */
#define LIMIT_POINT_SILENT_MS 10000u
/* Maximum time for which a stream waits, after its goodbye message, until its deregistration is committed. */
#define LIMIT_POINT_LEAVE_MS 3000u

#endif
