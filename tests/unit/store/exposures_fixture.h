/* Stores and commands for the tests of exposures. Each function applies its commands at the store's current time. */
#ifndef LAPSE_TESTS_UNIT_STORE_EXPOSURES_FIXTURE_H
#define LAPSE_TESTS_UNIT_STORE_EXPOSURES_FIXTURE_H

#include "store/exposures.h"
#include "tests/unit/store/movers_fixture.h"
#include "tests/unit/store/tasks_fixture.h"

#define LOCATIONS "db/* db-1"
#define EVERYTHING ((struct exposure_selector){.grant = {{0}}})

/* The number of listed exposures, and the exposure with the highest ID. */
struct listing {
    uint32_t n;
    struct exposure last;
};

uint64_t must_apply(struct store *store, struct command command);
enum lapse_code apply_for_code(struct store *store, struct command command);
void advance_to(struct store *store, int64_t time_ms);
struct command register_command(const char *id, uint64_t instance, enum termination_mode ends);
void add_point(struct store *store, const char *id, uint64_t instance, const char *scope);
void activate_for(struct store *store, uint64_t number, const char *subject, const char *resource);
/* Adds instance 1 of "edge-1", grant 1 of user:dev1 on db/prod/orders, and grant 2 of user:dev2 on db/test/x. */
struct store *populate_store(struct store *store, enum termination_mode ends);
struct store *new_store(enum termination_mode ends);
/* Both subjects are logged in, with the keys 1 and 2. */
struct store *store_with_logins(void);
void submit_report(struct store *store, uint64_t instance, uint64_t version, const struct unverified_session *session);
void report_grant(struct store *store, uint64_t instance, uint64_t version, uint64_t number);
struct command scan_command(uint64_t instance, uint64_t revision);
struct command revoke_command(uint64_t grant);
struct command revocation_by(struct store_filter filter);
struct command offboard_command(const char *person);
struct command lock_command(enum lock_kind kind, const char *target);
enum outcome outcome_of(const struct store *store, uint64_t barrier);
/* Finishes bulk revocations, and lets each point in scope confirm the barrier. Returns its outcome. */
enum outcome confirm_barrier(struct store *store, uint64_t barrier);
enum outcome apply_and_confirm(struct store *store, struct command command);
struct listing list_exposures(const struct store *store, struct exposure_selector selector);
/* Returns the only open exposure. */
struct exposure only_exposure(const struct store *store);
void extend_grant(struct store *store, uint64_t number, uint64_t old, const char *requester, const char *ticket);
/* A grant on mcp/work/a starts a task. Instance 1 guards that resource, and instance 2 guards db/x. */
struct store *store_for_tasks(void);
/* Grant 2 is the root of a task, and is derived from grant 5 if `has_ancestor`. Grant 3 is a helper's grant in the
 * task, on db/x. Grant 4 is outside the task. */
struct store *store_with_task(bool has_ancestor);

#endif
