/* Declarations shared by the parts of the oracle. */
#ifndef LAPSE_TESTS_SIM_ORACLE_ORACLE_INTERNAL_H
#define LAPSE_TESTS_SIM_ORACLE_ORACLE_INTERNAL_H

#include "tests/sim/oracle/oracle.h"

/* Returns `array`, which has `n` elements and a capacity of `*max`, with capacity for one more. */
void *model_grown(void *array, uint32_t n, uint32_t *max, size_t size);

/* --- oracle_tasks.c ----------------------------------------------------------------------------------------------- */

struct tasks_model;
struct tasks_model *tasks_model_new(struct sim *sim);
void tasks_model_free(struct tasks_model *model);
/* tasks_model_event processes the next event of the history. tasks_model_applied processes a command after its events,
 * when the first node has applied it. */
void tasks_model_event(struct tasks_model *model, const struct store_event *event);
void tasks_model_applied(struct tasks_model *model, const struct command *command, const struct store_outcome *outcome);
/* Returns the latest possible deadline of a grant of this task that is decided now, or INT64_MAX if there is no such
 * task. */
int64_t tasks_model_end_ms(const struct tasks_model *model, struct grant_id id, int64_t now_ms);

/* --- oracle_grants.c ---------------------------------------------------------------------------------------------- */

struct grants_model;
struct grants_model *grants_model_new(struct sim *sim, const struct tasks_model *tasks);
void grants_model_free(struct grants_model *model);
/* Checks and records the next event of the history, when it is first seen. */
void grants_model_event(struct grants_model *model, const struct store_event *event);
uint64_t grants_model_live_hash(const struct grants_model *model, uint64_t revision);
/* Returns whether the grant has ended, and stores the revision of its end in `ended`. */
bool grants_model_ended(const struct grants_model *model, struct grant_id id, uint64_t *ended);
/* Returns the earliest deadline of an active grant, or INT64_MAX if there is none. */
int64_t grants_model_next_deadline(const struct grants_model *model);

/* --- oracle_bundles.c --------------------------------------------------------------------------------------------- */

/* Returns whether the command names the grant, alone or as one of several members. */
bool bundles_command_names(const struct command *command, struct grant_id id);
/* Checks a command that the first node has applied, after its events. */
void bundles_check_command(struct sim *sim, const struct command *command, const struct store_outcome *outcome,
                           const struct store *store);

/* --- oracle_governance.c, oracle_access.c ------------------------------------------------------------------------- */

struct governance_model;
struct governance_model *governance_model_new(struct sim *sim);
void governance_model_free(struct governance_model *model);
/* Checks and records the next event of the history. */
void governance_model_event(struct governance_model *model, const struct store_event *event);
/* Processes a command that the first node has applied, after its events. */
void governance_model_applied(struct governance_model *model, uint32_t place, const struct command *command,
                              const struct store_outcome *outcome, const struct store *store);
void governance_model_first(struct governance_model *model, uint32_t place, const struct command *command,
                            const struct store_outcome *outcome, const struct store *store);
/* Verifies an access check that this store allowed. */
void governance_model_allowed(struct governance_model *model, const struct store *store,
                              const struct grant_query *query, const struct grant *grant, int64_t time_ms);
/* Returns the subject of the login with this key, or NULL. */
const char *governance_model_login(const struct governance_model *model, struct slice key);
void governance_model_counts(const struct governance_model *model, struct governance_counts *counts);

/* --- oracle_enforcement.c, oracle_barriers.c ---------------------------------------------------------------------- */

struct enforcement_model;
struct enforcement_model *enforcement_model_new(struct sim *sim);
void enforcement_model_free(struct enforcement_model *model);
/* Checks and records the next event of the history. */
void enforcement_model_event(struct enforcement_model *model, const struct store_event *event);
/* Checks and records the next command of the history, after its events. */
void enforcement_model_applied(struct enforcement_model *model, const struct command *command,
                               const struct store_outcome *outcome);
bool enforcement_model_has_open_barrier(const struct enforcement_model *model);
/* Returns the number of barriers that were completed by receipts. */
uint64_t enforcement_model_count_completed(const struct enforcement_model *model);

/* --- oracle_chain.c ----------------------------------------------------------------------------------------------- */

struct chain_model;
struct chain_model *chain_model_new(struct sim *sim);
void chain_model_free(struct chain_model *model);
/* Checks an event from any node, in revision order. `epoch` is the epoch of that node's store. */
void chain_model_event(struct chain_model *model, uint32_t place, uint64_t epoch, const struct store_event *event);
/* Checks the store's current chain head. `when` is included in the failure message. */
void chain_model_store(struct chain_model *model, uint32_t place, const struct store *store, const char *when);

/* --- oracle_clock.c ----------------------------------------------------------------------------------------------- */

/* Bounds of cluster time, from observations at true times. Each bound is a line through an observation, with a slope
 * for the drift that clocks may have. */
struct clock_model {
    struct sim *sim;
    bool anchored; /* A majority has known cluster time without interruption since `anchored_us`. */
    bool has_low, has_high;
    int64_t anchored_us;
    int64_t first_us;         /* When cluster time was first observed; 0: not yet. */
    int64_t lost_us;          /* When cluster time was last unknown; 0 if it was unknown only at the start. */
    int64_t low_us, low_ms;   /* At true time `low_us`, cluster time was at least `low_ms`. */
    int64_t high_us, high_ms; /* At true time `high_us`, cluster time was at most `high_ms`. */
    bool slow;                /* Cluster time runs at half speed. */
};
void clock_model_init(struct clock_model *model, struct sim *sim);
/* Records that cluster time is now at least `time_ms`. Fails the run if that contradicts earlier observations. */
void clock_model_at_least(struct clock_model *model, int64_t time_ms);
/* Like clock_model_at_least, for an upper bound that was estimated during the last `estimated_ms` and may be too high
 * by that much. */
void clock_model_at_most(struct clock_model *model, int64_t time_ms, int64_t estimated_ms);
/* Returns the lowest possible cluster time at the true time `at_us`, or INT64_MIN if it is unknown. */
int64_t clock_model_low_ms(const struct clock_model *model, int64_t at_us);
/* Returns the lowest cluster time at which access may be allowed at the true time `at_us`. This assumes that wall
 * clocks are correct or that cluster time is unverified; otherwise the result is INT64_MIN. */
int64_t clock_model_due_ms(const struct clock_model *model, int64_t at_us);
/* Records that cluster time was set or became unknown. It runs at half speed until `slow_until_ms`. */
void clock_model_set(struct clock_model *model, int64_t slow_until_ms);
/* Call it when a process has exited. If a majority no longer knows cluster time, it may be derived again from wall
 * clocks. */
void clock_model_recount(struct clock_model *model);

#endif
