/* The condition slow-catch-up of G11 (availability.h). A follower misses 10 MB of log, and then returns over the
 * slowest links of the operating envelope, in some runs with its slowest disk. The oracle requires the following:
 * - The follower catches up within a bounded time.
 * - It receives at most 1.2 times the data that it needs.
 * - No frame to it waits long in the link's queue. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_CATCH_UP_H
#define LAPSE_TESTS_SIM_SYSTEM_CATCH_UP_H

/* Kills a follower. Call it before the large batch of grants is requested. */
void catch_up_kill_follower(void);
/* A thread's function: starts that follower, and returns when it has caught up. */
void catch_up_run(void *unused);

#endif
