/* Shared by the tests of enforcement points, barriers and sessions. */
#ifndef LAPSE_TESTS_UNIT_STORE_POINTS_FIXTURE_H
#define LAPSE_TESTS_UNIT_STORE_POINTS_FIXTURE_H

#include "proto/command/levels.h"
#include "tests/unit/store/store_fixture.h"

/* The scope of most points here; it covers the grants of points_activate(). */
#define SCOPE "db/*"

/* A RECEIPTS event: its barrier and the size of its receipts in bytes. */
struct points_evidence {
    uint64_t barrier;
    size_t bytes;
};

/* The events of a command, except RECEIPTS. */
struct points_log {
    struct points_evidence evidence[64];
    int n_evidence;
    enum store_event_type types[512];
    uint64_t revisions[512], barriers[512];
    uint64_t named[512]; /* For each event that ends access, the ID of the barrier that the event refers to. */
    int points[512];     /* Number of points that each barrier waits for, or -1 if not reported. */
    struct point point;  /* From the last point event. Its strings are no longer valid. */
    struct barrier barrier;
    struct grant_id grant;
    int64_t session_ended_ms;
    struct grant_id other_grants[2]; /* The `other_grant` of the last session end [0] and session start [1]. */
    uint32_t n;
};

/* Applies a command that must succeed, and records its events in `log`. */
struct store_outcome points_apply_logged(struct store *store, struct command command, int64_t time_ms,
                                         struct points_log *log);
struct command points_bind(const char *member, uint32_t roles, const char *scope);
/* Requests and approves the grant `number`. */
void points_activate_on(struct store *store, uint64_t number, const char *resource);
void points_activate(struct store *store, uint64_t number);
/* Revokes at T0 + 1 and returns the barrier's id. */
uint64_t points_revoke(struct store *store, uint64_t number);
struct barrier points_barrier(const struct store *store, uint64_t id);
struct command points_end(uint64_t instance, enum point_end how);
/* Records that all instances have confirmed `revision`, as the leader would. */
void points_settle(struct store *store, uint64_t revision);
/* Returns REPORT_SESSION_START or REPORT_SESSION_END by user:ep. `grant` is 0 for no grant. */
struct command points_session(enum command_type type, uint64_t id, uint64_t instance, uint64_t grant);
/* Returns a store with `n` points, with instance numbers from 1000, registered by as many principals as necessary. */
struct store *points_store(uint32_t n);
/* Checks that restoring the store's snapshot gives an identical store, then frees the store. Each test calls this
 * last. */
void points_finish(struct store *store);

#endif
