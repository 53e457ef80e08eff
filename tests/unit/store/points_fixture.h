/* Shared by the tests of enforcement points, barriers and sessions. */
#ifndef LAPSE_TESTS_UNIT_STORE_POINTS_FIXTURE_H
#define LAPSE_TESTS_UNIT_STORE_POINTS_FIXTURE_H

#include "tests/unit/store/store_fixture.h"

/* The scope of most points here; it covers the grants of points_activate(). */
#define SCOPE "db/*"

/* The events of a command. */
/* An event RECEIPTS: of which barrier, and how many bytes of receipts. */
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
    uint64_t named[512]; /* the barriers for what these events ended */
    int points[512];     /* how many points each of them waits for; -1: not told */
    struct point point;  /* of the last event about one; its texts are gone */
    struct barrier barrier;
    struct grant_id grant;
    int64_t session_ended_ms;
    struct grant_id other_grants[2]; /* of events about sessions, in their order */
    uint32_t n;
};

/* Applies a command that must take effect, and returns its events. */
struct store_outcome points_told(struct store *store, struct command command, int64_t time_ms, struct points_log *log);
struct command points_bind(const char *member, uint32_t roles, const char *scope);
/* Requests and approves. */
void points_activate_on(struct store *store, uint64_t number, const char *resource);
void points_activate(struct store *store, uint64_t number);
/* Revokes at T0 + 1 and returns the barrier's id. */
uint64_t points_revoke(struct store *store, uint64_t number);
struct barrier points_barrier(const struct store *store, uint64_t id);
struct command points_end(uint64_t instance, enum point_end how);
/* REPORT_SESSION_START or REPORT_SESSION_END of user:ep; `grant` 0 names none. */
struct command points_session(enum command_type type, uint64_t id, uint64_t instance, uint64_t grant);
/* A store with `n` points, instances 1000 and up, of as many principals as necessary. */
struct store *points_store(uint32_t n);
/* Each test ends with this: restoring the store's snapshot must give the same store. Frees it. */
void points_finish(struct store *store);

#endif
