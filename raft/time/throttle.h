/* Paces a leader, so that background work does not delay callers for long.
 *
 * Deadlines that have passed end in slices, one ADVANCE each. A write that comes meanwhile waits for the slice that is
 * being applied, on the leader and on the followers that must acknowledge it. So a slice is limited by time, not by the
 * number of deadlines that fit: about one millisecond while clients write, otherwise three.
 *
 * Data derived from the log (the audit database) may fall behind, and records for which it has no more room would be
 * missing on all nodes at once. Its pressure slows the leader down, deadlines first:
 *
 *   pressure            0 ........ 25 .............. 50 ................... 75 ............ 100 %
 *   deadlines           at once    a growing pause after each slice, 5 ms per percent, at most 200 ms
 *   commands            at once    at once           a growing pause after each batch, at most 50 ms
 *   what ends access    at once    at once           at once                likewise, at most 25 ms
 *
 * It never stops: if the database can't be written at all, records go missing rather than revocations.
 *
 * Pure: time goes in as an argument. */
#ifndef LAPSE_RAFT_TIME_THROTTLE_H
#define LAPSE_RAFT_TIME_THROTTLE_H

#include <stdbool.h>
#include <stdint.h>

struct throttle {
    uint32_t slice;      /* deadlines that the next ADVANCE may end */
    uint32_t pressure;   /* percent */
    int64_t written_us;  /* when clients' commands were last taken */
    int64_t advance_us;  /* no ADVANCE before */
    int64_t commands_us; /* no commands before, */
    int64_t ends_us;     /* except those that end access, which aren't taken before this */
};

void throttle_init(struct throttle *throttle);
/* 0 to 100. */
void throttle_set_pressure(struct throttle *throttle, uint32_t percent);
/* Notes that clients' commands went into the log. */
void throttle_took_commands(struct throttle *throttle, int64_t now_us);
/* Notes that applying an ADVANCE took `took_us`. `full`: more deadlines had passed than it could end. */
void throttle_advanced(struct throttle *throttle, int64_t now_us, int64_t took_us, bool full);

#endif
