/* Functions of a guard that only Lapse's own enforcement points use. */
#ifndef LAPSE_CLIENT_LIB_GUARD_GUARD_THREAD_H
#define LAPSE_CLIENT_LIB_GUARD_GUARD_THREAD_H

#include "base/limits.h"
#include "client/lib/client_thread.h"
#include "client/lib/include/lapse_guard.h"

struct exposure_report;
struct handover_guard;

/* Options that lapse_guard_options lacks. */
struct guard_traits {
    bool is_confined;          /* The point's work cannot outlive its container. */
    uint32_t supervised_units; /* A set of enum lapse_supervised_unit. */
    bool starts_sessions;      /* A session can follow a use even if the point registers with LAPSE_TERMINATION_NONE. */
    bool defers_registration;  /* The guard stays in the state STARTING until guard_register is called. */
    bool never_adopts;         /* A scan terminates all sessions that it finds, so it needs no lifted locks. */
    bool lists_presenters; /* The program calls guard_list_presenter before it starts a session of another subject. */
    struct lapse_bytes boot_id; /* As in lapse.v1.Registration. It is copied. */
    /* The program calls guard_record_denial and guard_record_termination, so the guard records neither by itself. */
    bool records_denials;
    /* The state to inherit, or NULL (guard_handover.h). It requires `defers_registration`, and is copied. */
    const struct handover_guard *predecessor;
};

/* A position in the cluster's history. The epoch 0 means that it is unknown. */
struct guard_position {
    uint64_t epoch, revision;
};

/* The periods after the first lease in which a guard has denied all access. */
struct guard_outages {
    uint64_t n;
    int64_t total_us;
};

/* Like lapse_guard_open, but also applies `traits`. */
lapse_result guard_open_with_traits(const struct lapse_guard_options *options, struct guard_traits traits,
                                    const struct lapse_guard_callbacks *callbacks, void *arg,
                                    struct lapse_guard **guard, struct lapse_error *error) LAPSE_MUST_USE;
/* Like guard_open_with_traits, but runs on `thread`, which other guards may share. With NULL it starts a thread. */
lapse_result guard_open_on(struct client_thread *thread, struct guard_traits traits,
                           const struct lapse_guard_options *options, const struct lapse_guard_callbacks *callbacks,
                           void *arg, struct lapse_guard **guard, struct lapse_error *error) LAPSE_MUST_USE;
/* Starts the registration of a guard with `defers_registration`, which fences any other process with the same ID.
 * Further calls have no effect. Call it on the thread that closes the guard. */
void guard_register(struct lapse_guard *guard);
/* Like lapse_guard_session_begin. With `options->adopts`, the session is terminated by each lifted lock that was set
 * after `admitted`. If that position is unknown, the option `history` takes its place. Without `adopts`, an ended
 * `options->grant` is replaced as in guard_session_begin_deferred. */
lapse_result guard_session_begin_since(struct lapse_guard *guard, const struct lapse_guard_session_options *options,
                                       struct guard_position admitted, struct lapse_guard_decision *decision,
                                       struct lapse_guard_session **session, struct lapse_error *error) LAPSE_MUST_USE;

/* The member of a query in which a client's name belongs, if the client also presents a token. */
enum guard_name_member {
    GUARD_NAME_IN_SUBJECT, /* The check then denies the request unless the name is the subject of the token's grant. */
    GUARD_NAME_IN_SPIFFE_ID, /* The name is the presenter of another subject's grant. */
    GUARD_NAME_IS_COVERED    /* The name is the query's SPIFFE ID or the grant's requester, to which locks apply. */
};

/* Returns how to check a query with a token so that locks apply to the name in `query->subject`, and so that this name
 * satisfies no binding. Any thread may call this function. */
enum guard_name_member guard_classify_name(struct lapse_guard *guard, const struct lapse_guard_query *query);
/* Lets the cluster record the query's SPIFFE ID if a grant of another subject allows the query, and waits for that
 * commit (docs/design/exposures.md, rule E10). Returns false if the session cannot start yet. With a `timeout_ms` of 0,
 * it does not wait, and a callback may call it. */
bool guard_list_presenter(struct lapse_guard *guard, const struct lapse_guard_query *query, uint32_t timeout_ms);
/* Replaces the observation that the guard reports (docs/design/exposures.md, rule E11). It copies `observation` and the
 * following members of `report`, which must be valid for the point's scope. The guard acknowledges no further revision
 * until the cluster has committed them. Any thread may call this function. */
void guard_set_observation(struct lapse_guard *guard, const struct exposure_report *report);
/* Keeps this guard from exhausting the session's grant until the session is closed, even if it is not the session of
 * the last use. Any thread may call this function. */
void guard_session_retain_grant(struct lapse_guard_session *session);
/* Returns whether the guard could reach only one of several nodes at its last lease renewal. Any thread may call this
 * function. */
bool guard_reaches_only_one_node(const struct lapse_guard *guard);
/* Records a denial for `lapse denials` and `lapse why`. The subject is that of `decision` if it has one. A string that
 * is not valid text is recorded as empty. `is_observed` means that the program has permitted the access nevertheless.
 * Any thread may call this function. */
void guard_record_denial(struct lapse_guard *guard, const struct lapse_guard_query *query,
                         const struct lapse_guard_decision *decision, const char *reason, bool is_observed);
/* Like guard_record_denial, for the termination of a session that is not closed yet. */
void guard_record_termination(struct lapse_guard_session *session, const char *reason, bool is_observed);
/* Records that the program may have missed denials from the boot time `since_us` until now. `reason` is
 * REASON_CHECKS_LOST or REASON_NO_CHECKS. Any thread may call this function. */
void guard_record_gap(struct lapse_guard *guard, const char *reason, int64_t since_us);
/* Makes the guard withhold its receipts and its reports of denials from the boot time `time_us` on, because the program
 * may then have unread checks. Each call replaces the time, and 0 removes it. Any thread may call this function. */
void guard_withhold_reports_from(struct lapse_guard *guard, int64_t time_us);
/* Returns the outages so far, including one in progress. Any thread may call this function. */
struct guard_outages guard_get_outages(struct lapse_guard *guard);
/* Records that a user within its share was rejected, because other users have filled a capacity of the program. The
 * guard reports that as its problem for a minute. `capacity` is a static string. Any thread may call this function. */
void guard_note_overload(struct lapse_guard *guard, const char *capacity);
/* Writes the last subject whose session could not move within its shares, and returns true if there was one since the
 * previous call. Any thread may call this function. */
bool guard_take_excess_subject(struct lapse_guard *guard, char subject[LIMIT_SUBJECT + 1]);
/* Schedules `deferred` on the guard's thread, like client_thread_schedule. `deferred` must stay valid until
 * lapse_guard_close has returned. Any thread may call this function. */
void guard_defer(struct lapse_guard *guard, struct client_deferred *deferred);

#endif
