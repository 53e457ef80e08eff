/* The burst test of G11: no command and no expiry may interrupt the bystander (availability.h), even if a thousand of
 * them occur at once.
 *
 * A series is a list of bursts, each of which uses the objects that the earlier ones have created. It replaces the
 * random workload of a run. Commands enter at the core of a random node, and no rate limit spreads them.
 * Every command must succeed, and every timer must fire. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_BURST_H
#define LAPSE_TESTS_SIM_SYSTEM_BURST_H

#include "proto/command/command.h"
#include "store/store.h"
#include "tests/sim/system/world.h"

/* One command of a burst, for its builder to complete. */
struct burst_item {
    uint32_t number;           /* The position in the burst, from 0. */
    int64_t due_ms;            /* A cluster time shortly after the burst, which is equal for all of its items. */
    const struct store *store; /* The leader's store. */
    /* The type, a caller that the command table permits, the longest reason, and the IDs of the grant and the instance
     * with this number are already set. */
    struct command command;
    struct wire_writer object; /* Whatever is written here becomes the command's object. */
};

struct burst {
    enum command_type type;                 /* COMMAND_ADVANCE stands for an expiry. */
    uint32_t count;                         /* The number of commands or timers. 0 terminates a series. */
    void (*build)(struct burst_item *item); /* May be NULL. */
    uint32_t per_second;                    /* 0 submits all commands at once. */
    /* An expiry concerns either the objects of this kind, or the latest grants, which must be in this state. */
    enum object_kind kind;
    enum grant_state state;
};

struct burst_series {
    const char *name;
    const struct burst *bursts;
};

/* All series (burst_table.c). The last entry has no name. */
extern const struct burst_series burst_series[];
/* Prints each command and each kind of timer that has neither a burst nor an exemption. Returns true if there is
 * none. */
bool burst_check_coverage(void);

/* Returns the ID of a grant of the latest burst of requests. */
struct grant_id burst_get_grant(uint32_t number);
struct random_id burst_get_instance(uint32_t number);
/* Returns whether a series has started. world.grants omits its grants. */
bool burst_has_started(void);
/* Runs a series. Call it from a simulated thread, when all enforcement points hold a lease. */
void burst_run(const struct burst_series *series);

#endif
