/* This node's view of cluster time. It publishes an upper bound for all threads, and saves the replica's bounds for the
 * next process. The functions run on the core loop, unless a comment allows any thread. */
#ifndef LAPSE_NODE_CONTEXT_NODE_CLOCK_H
#define LAPSE_NODE_CONTEXT_NODE_CLOCK_H

#include "raft/replica/replica.h"

struct disk;
struct node_clock;

struct node_clock *node_clock_new(void);
/* Loads the cluster time that an earlier process saved during this boot, and returns false if there is none. Sets
 * `reached_ms` to the cluster time that any earlier process had reached, if it is known. Blocks. */
bool node_clock_open(struct node_clock *clock, struct disk *disk, struct clock_memory *memory,
                     int64_t *reached_ms) LAPSE_MUST_USE;
void node_clock_housekeep(struct node_clock *clock, struct replica *replica);
/* Waits until the file is written. Safe without node_clock_open. The time remains readable until node_clock_free. */
void node_clock_close(struct node_clock *clock);
void node_clock_free(struct node_clock *clock);

/* Publishes a current upper bound of cluster time. A `time_ms` of 0 means unknown, and is ignored. */
void node_clock_publish(struct node_clock *clock, int64_t time_ms);
/* Returns the published bound, advanced with the boot clock, or 0 if none was published yet. Any thread. */
int64_t node_clock_time_ms(const struct node_clock *clock);
/* Publishes the store's time. Call it before other threads can read an event or a revision of that time. */
void node_clock_publish_reached(struct node_clock *clock, int64_t time_ms);
/* Returns the store's published time, which is a lower bound of cluster time, or 0 if there is none. Any thread. */
int64_t node_clock_reached_ms(const struct node_clock *clock);
/* Reads this machine's clocks for the replica. */
void node_clock_read(const struct node_clock *clock, struct replica_time *now);

#endif
