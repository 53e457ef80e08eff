/* What the rounds at a door add up to: for Prometheus since the start, and for the cluster's record by the hour. */
#ifndef LAPSE_CLIENT_ENFORCE_PROBE_TALLY_H
#define LAPSE_CLIENT_ENFORCE_PROBE_TALLY_H

#include "base/exposition.h"
#include "client/enforce/probe/round.h"

/* Written by the door's thread, read by any. */
struct door_counters {
    struct histogram opened, closed[2]; /* by enum round_end */
    _Atomic(uint64_t) rounds, unknown, broken, bypasses, left_behind;
    _Atomic(int64_t) complete_ms; /* when the last round ended that found out all; Unix time, 0: none yet */
};

void door_counters_add(struct door_counters *counters, enum round_end end, const struct round_result *result);
/* `doors`: of the configuration, each with its counters. */
void door_counters_write(const struct probe_config *config, const struct door_counters *counters,
                         struct exposition *page);

struct door_hour {
    uint32_t rounds; /* each with a grant of its own, also the short ones that confirm a suspicion */
    uint32_t unknown, broken, bypasses, left_behind;
    uint32_t opened_ms_max, revoked_ms_max, expired_ms_max;
    char finding[ROUND_FINDING_SIZE]; /* the latest fault */
};

void door_hour_add(struct door_hour *hour, enum round_end end, const struct round_result *result);

#endif
