/* Paces a leader, so that background work does not delay clients for long.
 *
 * Expired deadlines are processed in slices of one ADVANCE command each. A concurrent write must wait for the current
 * slice, on the leader and on the followers that acknowledge it. A slice is therefore limited by its duration: about
 * one millisecond while clients are writing, and three milliseconds otherwise.
 *
 * The audit database is derived from the log and may fall behind. If its queue overflowed, records would be missing on
 * all nodes at once. Its backpressure therefore slows the leader, beginning with deadlines:
 *
 *   pressure             0 ........ 25 .............. 50 ................... 75 ............ 100 %
 *   deadlines            no delay   a pause after each slice, 5 ms per percent, at most 200 ms
 *   commands             no delay   no delay          a growing pause after each batch, at most 50 ms
 *   ending access        no delay   no delay          no delay               likewise, at most 25 ms
 *
 * The leader never stops completely. If the database cannot be written at all, audit records are lost rather than
 * revocations.
 *
 * The functions are pure and receive the time as an argument. */
#ifndef LAPSE_RAFT_TIME_THROTTLE_H
#define LAPSE_RAFT_TIME_THROTTLE_H

#include <stdbool.h>
#include <stdint.h>

struct throttle {
    uint32_t slice;       /* Maximum number of expired deadlines that the next ADVANCE command processes. */
    uint32_t pressure;    /* Backpressure from the audit database, in percent. */
    bool is_paused;       /* Only urgent timers may be processed (replica_pause_timers). */
    uint32_t urgent_left; /* Number of urgent timers that the current pause still allows. */
    int64_t written_us;   /* Time at which client commands were last appended. */
    int64_t advance_us;   /* Earliest time for the next ADVANCE, the command that processes expired deadlines. */
    int64_t commands_us;  /* Earliest time for the next commands that do not end access. */
    int64_t ends_us;      /* Earliest time for the next commands that end access. */
};

void throttle_init(struct throttle *throttle);
/* Sets the backpressure, from 0 to 100. */
void throttle_set_pressure(struct throttle *throttle, uint32_t percent);
/* Starts or stops a pause. */
void throttle_set_paused(struct throttle *throttle, bool is_paused);
/* Records an ADVANCE that processed only urgent timers, and emitted `n_events`. */
void throttle_took_urgent(struct throttle *throttle, uint32_t n_events);
/* Records that client commands were appended to the log. */
void throttle_took_commands(struct throttle *throttle, int64_t now_us);
/* Records that applying an ADVANCE took `took_us`. `full` means that more deadlines had expired than it could
 * process. */
void throttle_advanced(struct throttle *throttle, int64_t now_us, int64_t took_us, bool full);

#endif
