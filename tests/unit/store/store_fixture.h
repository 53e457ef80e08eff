/* Helpers shared by the store tests to build commands, apply them and take snapshots. */
#ifndef LAPSE_TESTS_UNIT_STORE_STORE_FIXTURE_H
#define LAPSE_TESTS_UNIT_STORE_STORE_FIXTURE_H

#include "proto/command/levels.h"
#include "proto/command/exposure.h"
#include "proto/grant/catalog.h"
#include "proto/grant/probe_report.h"
#include "store/store.h"

#define T0 1767225600000LL /* Start time of every test. */

/* Returns a store with these "user:NAME" principals: the requesters req1 and req2, the approvers app1 and app2, the
 * operator ops, and the enforcer ep. The store is at the newest feature level. */
struct store *fixture_store(const struct store_options *options);
/* Sets the feature level of the stores that the current test creates from now on, to test an upgrade. */
void fixture_use_level(uint32_t level);
/* Returns SET_FEATURE_LEVEL by user:ops. */
struct command fixture_raise_level(uint32_t level);

/* Applies a policy named `name` that lets any principal request anything, like the built-in rule. */
void fixture_open(struct store *store, const char *name);

struct grant_id fixture_id(uint64_t number);
/* Returns a request by user:req1 for user:dev1 to read db/prod/orders for one minute. */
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
/* Returns a point registration by user:ep with a lease of 3 s. */
struct command fixture_register(const char *id, uint64_t instance, const char *scope);
struct command fixture_activate_point(uint64_t instance);
/* Returns REPORT_SESSION_START with the description `text`, or REPORT_SESSION_END with the record `text`, by user:ep.
 * `grant` may be 0. */
struct command fixture_session(enum command_type type, uint64_t id, uint64_t instance, uint64_t grant,
                               const char *text);
/* Returns COMMAND_RECORD_RECEIPTS with one receipt at `time_ms`. Its bytes are valid until the next call. */
struct command fixture_receipt(uint64_t barrier, uint64_t instance, enum receipt_level level, int64_t time_ms);

/* Returns a session of user:dev1 on db/prod/orders that could not be terminated. Its list of grants is valid for the
 * next seven calls. */
struct unverified_session fixture_unverified(uint64_t id, uint64_t grant);
/* Returns REPORT_EXPOSURES by user:ep with these sessions. Its bytes are valid until the next call. */
struct command fixture_report(uint64_t instance, struct exposure_report report,
                              const struct unverified_session *sessions, uint32_t n);
/* Returns RESOLVE_EXPOSURE by user:ops. Its bytes are valid until the next call. */
struct command fixture_attest(uint64_t id, struct exposure_selector selector);

/* Return SET_CATALOG and REPORT_PROBE_RESULT. Their bytes are valid until the next call. */
struct command fixture_set_catalog(const char *principal, const struct catalog *catalog);
struct command fixture_report_probe(const char *prober, const struct probe_report *report);

/* Returns RECORD_USE by user:ep for `batch` with one use of `grant`, or none if `grant` is 0. Its bytes are valid until
 * the next call. */
struct command fixture_record_use(uint64_t instance, struct use_batch batch, uint64_t grant, struct grant_use use);
/* Returns RECORD_REPORTS with the `n` reports. A report without a request key gets one that depends on its content. The
 * command is valid until the next call. */
struct command fixture_reports(const struct command *reports, uint32_t n);

struct store_outcome fixture_apply(struct store *store, struct command command, int64_t time_ms);
/* Like fixture_apply, but the command must succeed. */
struct store_outcome fixture_must(struct store *store, struct command command, int64_t time_ms);
/* Returns the grant's state, or 0 if the grant does not exist. */
enum grant_state fixture_state(const struct store *store, uint64_t number);

bool fixture_same_digest(const struct store *a, const struct store *b);
/* Returns a snapshot of the current state, read in chunks of `piece` bytes. */
struct buf fixture_snapshot(struct store *store, size_t piece);
/* Restores a store from chunks of `piece` bytes. Returns NULL and sets `error` if the snapshot is rejected. */
struct store *fixture_restore(struct slice bytes, size_t piece, const struct store_options *options,
                              struct lapse_error *error);

/* Pseudo-random numbers, which are the same in every run. */
struct fixture_random {
    uint64_t state;
};
uint64_t fixture_random(struct fixture_random *random);
/* Returns a number below `n`. */
uint32_t fixture_pick(struct fixture_random *random, uint32_t n);

/* Returns an APPLY_CHANGES command that is equivalent to the given commands. Its caller is that of the first command,
 * and it is based on the store's current state. Its bytes are valid until the next call. */
struct command fixture_changes(const struct store *store, const struct command *commands, uint32_t n);

#endif
