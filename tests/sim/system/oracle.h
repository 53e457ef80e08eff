/* Checks the results of commands against the simulated resources, and the decisions of guards against the history.
 * The first violation ends the run. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_ORACLE_H
#define LAPSE_TESTS_SIM_SYSTEM_ORACLE_H

#include "tests/sim/system/world.h"

#define PROPERTIES(X)                                                                                                  \
    X(ONE_HISTORY, "G2 one history")                                                                                   \
    X(NEVER_LATE, "G3 never late")                                                                                     \
    X(NOT_EARLY, "G3 not early")                                                                                       \
    X(NO_PERMIT_AFTER_SUCCESS, "G5 no permit after success")                                                           \
    X(NO_ACCESS_AFTER_SUCCESS, "G5 no open access after success")                                                      \
    X(NO_DECISION_AFTER_EXPIRY, "G5 no decision after the lease's expiry is committed")                                \
    X(NO_MISSED_LOCK, "G5 no session survives a lifted lock")                                                          \
    X(NO_UNCOVERED_SESSION, "G5 no session survives a lost history")                                                   \
    X(NO_LATE_UNLOCK, "G5 no late unlock")                                                                             \
    X(RETENTION, "G5 retention")                                                                                       \
    X(PRECISION, "G5 precision")                                                                                       \
    X(FAIL_CLOSED, "G6 fail closed")                                                                                   \
    X(GAPLESS_WATCH, "G7 gapless")                                                                                     \
    X(BOUNDED_USES, "G8 no more uses than granted")                                                                    \
    X(COMPLETE_AUDIT, "G9 every session is in the audit log")                                                          \
    X(NO_RETURN_OF_ACCESS, "G10 ended access does not return")                                                         \
    X(EXPOSURES_CLEAR, "exposures are resolved after all faults")                                                      \
    X(AVAILABLE, "G11 available")                                                                                      \
    X(RECOVERY, "recovery after all faults")

#define COUNTERS(X)                                                                                                    \
    X(COUNT_FAULTS, "faults")                                                                                          \
    X(COUNT_ACCESSES, "accesses")                                                                                      \
    X(COUNT_SUCCESSES, "successful commands")                                                                          \
    X(COUNT_FAILURES, "failed commands")                                                                               \
    X(COUNT_LATE_SUCCESSES, "late successes")                                                                          \
    X(COUNT_EXPOSURES, "exposures")                                                                                    \
    X(COUNT_ATTESTATIONS, "attestations")                                                                              \
    X(COUNT_PERMITS, "permits")                                                                                        \
    X(COUNT_EXPIRED_SESSIONS, "expired sessions")                                                                      \
    X(COUNT_AUDITED, "audited sessions")                                                                               \
    X(COUNT_REPORT_BATCHES, "batches of reports")                                                                      \
    X(COUNT_WAITING_REPORTS, "reads that found waiting reports")                                                       \
    X(COUNT_UNRECORDED, "short unrecorded sessions")                                                                   \
    X(COUNT_UNRECORDED_AT_CRASH, "unrecorded sessions in flight at a crash")                                           \
    X(COUNT_SNAPSHOTS, "installed snapshots")                                                                          \
    X(COUNT_SNAPSHOT_PAUSES, "pauses of points' snapshots")                                                            \
    X(COUNT_RESYNCS, "watch resyncs")                                                                                  \
    X(COUNT_LOAD, "revocations of the load")                                                                           \
    X(COUNT_AVAILABLE_IN_FAULT, "checks of G11 during a fault")                                                        \
    X(COUNT_BYSTANDERS, "bystander sessions")                                                                          \
    X(COUNT_MOVES, "moves of guards")                                                                                  \
    X(COUNT_SECOND_DELIVERIES, "first deliveries by second streams")                                                   \
    X(COUNT_LATE_UNLOCKS, "rejected late unlocks")                                                                     \
    X(COUNT_REINSTALLATIONS, "reinstallations")                                                                        \
    X(COUNT_LOST_HISTORIES, "refusals for a lost history")                                                             \
    X(COUNT_LEVEL_CHANGES, "changes of the feature level")                                                             \
    /* With the profile "ageing", main.c requires each of the following events. Each node counts them. */              \
    X(COUNT_EXPIRED_KEYS, "evictions of request keys")                                                                 \
    X(COUNT_REMOVED_GRANTS, "removed grants")                                                                          \
    X(COUNT_CONFIRMED_REMOVALS, "removals after a point's confirmation")                                               \
    X(COUNT_REMOVED_RECEIPTS, "evictions of receipts")                                                                 \
    X(COUNT_CLEANED_SUMMARIES, "cleanups of the summary")                                                              \
    X(COUNT_FORGOTTEN_INSTANCES, "forgotten instances")

#define LIST_IDENTIFIER(identifier, name) identifier,
enum property { PROPERTIES(LIST_IDENTIFIER) };
enum counter { COUNTERS(LIST_IDENTIFIER) COUNTER_COUNT };

/* The result of one seed. It has no pointers, so that a child process can return it in shared memory. */
struct oracle_result {
    char failure[1024]; /* The violation; empty if there was none. */
    uint64_t counts[COUNTER_COUNT];
    uint64_t successes[FEATURE_COUNT]; /* Number of successes of each kind of command. */
};

/* Directs all results to `findings`, which must be zeroed. */
void oracle_init(struct oracle_result *findings);
void oracle_count(enum counter counter);
void oracle_report(enum property property, const char *format, ...) LAPSE_PRINTF(2, 3);
/* Ends the run because an operation that must succeed has failed. */
_Noreturn void oracle_abort(const char *operation, const struct lapse_error *error);

/* Returns whether the command must end all access under the grant, which may be NULL. */
bool command_covers_grant(const struct command_run *command, const struct known_grant *grant);
bool command_covers_access(const struct command_run *command, const struct access *access);

/* Checks a successful command. No access that it covers may be usable now, or be permitted while the command is in
 * force. */
void oracle_check_success(struct command_run *command);
/* Records that the lock of a failed command is about to be lifted. A guard that has missed the lock must still
 * terminate the sessions that began before it. */
void oracle_record_unlock(struct command_run *command);
/* Forgets the commands that are in force and the lifted locks, because a restore may undo them. */
void oracle_forget_locks(void);
/* Returns whether the instance's guard must know that the grant has expired, if it has a lease. Cluster time may jump
 * forward with a new leader, and a guard learns of that within one lease. */
bool oracle_is_past_deadline(const struct instance *instance, const struct known_grant *grant);
/* Runs every guard's check for the grant. No guard may permit it after its deadline, or after a command has
 * succeeded. */
void oracle_check_decisions(const struct known_grant *grant);
/* Records that an enforcement point has permitted one use of a grant. */
void oracle_count_use(const struct enforcement_point *point, struct known_grant *grant);
/* No guard may decide under an instance whose lease has expired according to the history, or without a quorum.
 * No guard may keep a session past the point's maximum time without a lease.
 * Also calls availability_check. */
void oracle_check_leases(void);
/* A guard must not terminate a session for lack of a lease before the point's maximum time has passed. */
void oracle_check_stale_termination(const struct known_session *session);
/* A thread's function: checks the leases, the open sessions and a sample of decisions, until the run ends. */
void oracle_monitor(void *unused);
/* Each session must be in the audit log with its start and its end, unless its process could not report them. */
void oracle_check_audit(struct lapse_client *auditor);

#endif
