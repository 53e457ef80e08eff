/* Shared by the tests of the store: short ways to build commands, apply them, and take snapshots. */
#ifndef LAPSE_TESTS_UNIT_STORE_STORE_FIXTURE_H
#define LAPSE_TESTS_UNIT_STORE_STORE_FIXTURE_H

#include "proto/command/exposure.h"
#include "proto/grant/catalog.h"
#include "proto/grant/door_report.h"
#include "store/store.h"

#define T0 1767225600000LL /* when every test begins */

/* Roles: req1, req2 request; app1, app2 approve; ops operates; ep enforces; all "user:NAME". */
struct store *fixture_store(const struct store_options *options);

/* Applies a policy of that name that lets everybody request everything, as the built-in rule does. */
void fixture_open(struct store *store, const char *name);

struct grant_id fixture_id(uint64_t number);
/* A request by user:req1 for user:dev1 to read db/prod/orders, for one minute. */
struct command fixture_request(uint64_t number);
/* Returns a command about the grant `number`. The number is ignored if the command has no grant. */
struct command fixture_about(enum command_type type, uint64_t number, const char *principal);
/* Returns a command about the object `name`, which may be NULL. */
struct command fixture_named(enum command_type type, const char *principal, const char *name);
/* Sets the comment or the reason, if the command has one. */
void fixture_set_comment(struct command *command, const char *comment);
struct command fixture_advance(uint32_t count);
struct request_key fixture_key(uint64_t number);

struct random_id fixture_random_id(uint64_t number);
/* Of user:ep, with a lease of 3 s. */
struct command fixture_register(const char *id, uint64_t instance, const char *scope);
/* Returns REPORT_SESSION_START with the description `text`, or REPORT_SESSION_END with the record `text`, by user:ep.
 * `grant` may be 0. */
struct command fixture_session(enum command_type type, uint64_t id, uint64_t instance, uint64_t grant,
                               const char *text);
/* COMMAND_RECORD_RECEIPTS with one receipt of that time. Its bytes are valid until the next call. */
struct command fixture_receipt(uint64_t barrier, uint64_t instance, enum receipt_level level, int64_t time_ms);

/* Returns a session of user:dev1 on db/prod/orders that could not be terminated. Its list of grants is valid for the
 * next seven calls. */
struct unverified_session fixture_unverified(uint64_t id, uint64_t grant);
/* Returns REPORT_EXPOSURES by user:ep with these sessions. Its bytes are valid until the next call. */
struct command fixture_report(uint64_t instance, struct exposure_report report,
                              const struct unverified_session *sessions, uint32_t n);
/* Returns RESOLVE_EXPOSURE by user:ops. Its bytes are valid until the next call. */
struct command fixture_attest(uint64_t id, struct exposure_selector selector);

/* REPORT_PROBE_RESULT and SET_CATALOG, likewise. */
struct command fixture_set_catalog(const char *principal, const struct catalog *catalog);
struct command fixture_report_door(const char *prober, const struct probe_report *report);

/* RECORD_USE by user:ep, likewise: `batch` with one use of that grant (0: none) in it. */
struct command fixture_record_use(uint64_t instance, struct use_batch batch, uint64_t grant, struct grant_use use);

struct store_outcome fixture_apply(struct store *store, struct command command, int64_t time_ms);
/* The same, which must take effect. */
struct store_outcome fixture_must(struct store *store, struct command command, int64_t time_ms);
/* 0 when there is no such grant. */
enum grant_state fixture_state(const struct store *store, uint64_t number);

bool fixture_same_digest(const struct store *a, const struct store *b);
/* The snapshot of the present state, read in pieces of `piece` bytes. */
struct buf fixture_snapshot(struct store *store, size_t piece);
/* Feeds pieces of `piece` bytes; NULL and the error when it is refused. */
struct store *fixture_restore(struct slice bytes, size_t piece, const struct store_options *options,
                              struct lapse_error *error);

/* Pseudo-random numbers, which are the same in every run. */
struct fixture_random {
    uint64_t state;
};
uint64_t fixture_random(struct fixture_random *random);
/* Below `n`. */
uint32_t fixture_pick(struct fixture_random *random, uint32_t n);

/* APPLY_CHANGES that does what these single commands do, by the caller of the first, who has just read the store. Its
 * bytes are valid until the next call. */
struct command fixture_changes(const struct store *store, const struct command *commands, uint32_t n);

#endif
