/* Limits that only node/api/ uses. docs/reference/limits.md lists those that users can reach. */
#ifndef LAPSE_NODE_API_LIMITS_H
#define LAPSE_NODE_API_LIMITS_H

/* Maximum rate of pings on an enforcement point's stream: five times what the shortest lease needs. */
#define LIMIT_POINT_PINGS_PER_SECOND 20u
/* Maximum rate of messages of any kind on an enforcement point's stream. One message acknowledges a batch of events. */
#define LIMIT_POINT_MESSAGES_PER_SECOND 5000u
/* Maximum number of writes from one enforcement point that a node has submitted as separate commands and that are not
 * committed yet. */
#define LIMIT_POINT_WRITES 16u
/* The same limit for reports in batches. It allows 320 reports per second if a commit takes 800 ms, which covers slow
 * disks and distant nodes together. */
#define LIMIT_POINT_REPORTS 256u
/* Maximum number of writes and reports from one enforcement point that a node queues, for example while the cluster has
 * no leader. */
#define LIMIT_POINT_WRITES_WAITING 512u
/* Maximum number of writes from all enforcement points that one edge thread (a node's thread for client connections)
 * has submitted as separate commands and that are not committed yet. Other callers' writes queue behind them. While a
 * thousand points reported continuously, the median latency of other calls was 51 ms with a limit of 256, and 7 ms with
 * 32. The three nodes on two cores handled 5,900 and 4,100 reports a second, respectively. */
#define LIMIT_EDGE_POINT_WRITES 32u
/* The same limit for reports in batches. It allows 1,280 reports per second if a commit takes 800 ms. Other callers'
 * writes overtake these reports at the leader. */
#define LIMIT_EDGE_POINT_REPORTS 1024u
/* Number of exposure reports that one enforcement point may send in a burst with priority over all other reports.
 * Further exposure reports have no priority, and count against the request rate of the point's principal. */
#define LIMIT_POINT_URGENT_REPORTS 32u
/* Sustained rate at which one enforcement point may send exposure reports with priority, after the burst of
 * LIMIT_POINT_URGENT_REPORTS. */
#define LIMIT_POINT_URGENT_REPORTS_PER_SECOND 1u
/* A node closes an enforcement point's stream if the point has sent no message for one lease duration plus this
 * time. */
#define LIMIT_POINT_SILENT_MS 10000u
/* Maximum time for which a node keeps an enforcement point's stream open after the point's Goodbye message, to wait
 * until the deregistration is committed. */
#define LIMIT_POINT_LEAVE_MS 3000u
/* Maximum output of an enforcement point's second stream in KiB, per second and in a burst. The burst occupies the
 * slowest supported link, of 16 Mbit/s, for 66 ms. */
#define LIMIT_SECOND_STREAM_KIB 128u

#endif
