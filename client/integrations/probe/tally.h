/* Totals of the rounds on one target: since startup for Prometheus, and per hour for the cluster's record. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROBE_TALLY_H
#define LAPSE_CLIENT_INTEGRATIONS_PROBE_TALLY_H

#include "base/exposition.h"
#include "client/integrations/probe/round.h"

/* Written by the target's thread, and read by any thread. */
struct probe_counters {
    struct histogram opened, closed[2]; /* `closed` is indexed by enum round_end. */
    _Atomic(uint64_t) rounds, unknown, broken, bypasses, left_behind;
    _Atomic(int64_t) complete_ms; /* Unix time at which the last conclusive round finished; 0: none yet. */
};

void probe_counters_add(struct probe_counters *counters, enum round_end end, const struct round_result *result);
/* `counters` has one element for each target of the configuration. */
void probe_counters_write(const struct probe_config *config, const struct probe_counters *counters,
                          struct exposition *page);

struct probe_hour {
    /* Number of rounds, each of which has its own grant. It includes the short rounds that confirm a suspected
     * fault. */
    uint32_t rounds;
    uint32_t unknown, broken, bypasses, left_behind;
    uint32_t opened_ms_max, revoked_ms_max, expired_ms_max;
    char finding[ROUND_FINDING_SIZE]; /* the latest fault */
};

void probe_hour_add(struct probe_hour *hour, enum round_end end, const struct round_result *result);

#endif
