#include "tests/sim/system/known_failures.h"

#include <inttypes.h>

#include "client/guard/guard_sessions.h"
#include "tests/sim/system/faults.h"
#include "tests/sim/system/history.h"
#include "tests/sim/system/points.h"
#include "tests/sim/system/runtime/wrap.h"

/* --- Circumstances --- */

static bool is_orphaned(const struct access *access)
{
    return access->owner->ended_us != FOREVER;
}

static bool is_stuck(const struct access *access)
{
    return access->stuck_until_us > sim_now_us();
}

/* Returns whether a guard has reported, or has to report, that the access may still be open. */
static bool is_failed(const struct access *access)
{
    return is_stuck(access) || access->released_us < access->closed_us;
}

static bool had_grant_ended(const struct command_run *command, const struct known_grant *grant)
{
    return grant->is_from_old_epoch ? command->began_us > grant->ended_us
                                    : grant->ended_revision != 0 && grant->ended_revision < command->revision;
}

static bool selects_live_grants(const struct command_run *command)
{
    return command->selector == SELECT_SUBJECT || command->selector == SELECT_PERSON_GRANTS;
}

/* --- A command selects too little --- */

/* Bulk revocation, offboarding and SCIM wait only for grants that are live at their commit. */
static bool is_expired_grant_skipped(const struct command_run *command, const struct access *access)
{
    return selects_live_grants(command) && access->grant->state == GRANT_EXPIRED;
}

static bool is_revoked_grant_skipped(const struct command_run *command, const struct access *access)
{
    return selects_live_grants(command) && had_grant_ended(command, access->grant);
}

/* A guard does not apply a lock to the other names of a person, and offboarding does not revoke their grants. */
static bool is_second_name_ignored(const struct command_run *command, const struct access *access)
{
    const struct known_grant *grant = access->grant->parent != NULL ? access->grant->parent : access->grant;
    return (command->selector == SELECT_PERSON || command->selector == SELECT_PERSON_GRANTS) &&
           strcmp(grant->subject, command->grant->person->second_name) == 0;
}

/* Returns whether the access runs under an ended grant that the command's grant extends, or below such a grant. */
static bool is_under_extended_grant(const struct command_run *command, const struct access *access)
{
    const struct known_grant *grant = access->grant;
    while (grant != NULL && grant->original != command->grant->original)
        grant = grant->parent;
    return command->selector == SELECT_GRANT && grant != NULL && grant != command->grant &&
           had_grant_ended(command, access->grant);
}

/* When a task is revoked, a guard sends no failure for a connection or role under a grant of it that ended earlier. */
static bool is_ended_grant_of_task_skipped(const struct command_run *command, const struct access *access)
{
    return command->selector == SELECT_GRANT && command->grant->is_task_root && is_failed(access) &&
           access->grant->task == command->grant->task && had_grant_ended(command, access->grant) &&
           access->grant->barrier != command->revision && access->point->kind != POINT_GATEWAY;
}

/* An absent enforcement point counts only for grants that were active when it left, and not for their extensions. */
static bool is_extended_while_absent(const struct command_run *command, const struct access *access)
{
    return is_under_extended_grant(command, access) && is_orphaned(access);
}

/* --- The cluster forgets an absent enforcement point --- */

/* A new instance clears the record of its predecessor, although it has another scope. */
static bool has_successor_with_other_scope(const struct command_run *command, const struct access *access)
{
    for (const struct instance *later = access->point->instance; later != access->owner; later = later->previous)
        if (strcmp(later->area, access->owner->area) != 0)
            return true;
    return false;
}

/* A new instance clears the record, and then exits with "nothing is open" before it has settled. */
static bool has_successor_left_unsettled(const struct command_run *command, const struct access *access)
{
    for (const struct instance *later = access->point->instance; later != access->owner; later = later->previous)
        if (!later->is_settled && later->is_stopping)
            return true;
    return false;
}

/* The cluster keeps only the latest 256 departed enforcement points of one principal. */
static bool is_departure_evicted(const struct command_run *command, const struct access *access)
{
    const bool is_absent = access->owner->process->state != PROCESS_RUNNING || access->lease_lost_us != 0;
    return is_absent && access->point->kind != POINT_PROXY && host_find("pods") != NULL;
}

/* --- An expired lease is taken as proof that work has stopped --- */

static bool is_statement_behind_paused_proxy(const struct command_run *command, const struct access *access)
{
    return access->has_statement &&
           faults_occurred(FEATURE_BIT(WITH_POINT_PAUSE), access->point, access->opened_us, FOREVER) &&
           access->point->has_lease_expired;
}

static bool is_stuck_statement_behind_absent_proxy(const struct command_run *command, const struct access *access)
{
    return access->has_statement && is_stuck(access) && (is_orphaned(access) || access->lease_lost_us != 0);
}

/* --- A report of a failure is lost or misses the command --- */

/* The guard forgets a session as soon as the application has reported that it cannot be terminated. Only the
 * command whose revision has ended the session receives that report; ending one session has no such revision. */
static bool is_failure_forgotten(const struct command_run *command, const struct access *access)
{
    const bool was_ended_by_command =
        access->end_revision == command->revision ||
        (access->end_revision == access->grant->ended_revision && access->grant->barrier == command->revision);
    return access->was_given_up && (access->end_revision == 0 || !was_ended_by_command);
}

/* The failures that guards have sent, each with the range of revisions that it covers. */
struct sent_failure {
    const struct process *sender;
    uint64_t epoch, first, last;
    int64_t sent_us;
    SLIST_ENTRY(sent_failure) entry;
};
static SLIST_HEAD(, sent_failure) sent_failures;

WRAP(void, session_failures_sent, (struct guard_sessions * sessions, uint64_t last, uint64_t next_ping, int64_t now_us))
{
    struct sent_failure *failure = mem_alloc(sizeof *failure);
    *failure = (struct sent_failure){process_current(), history_epoch(), STAILQ_FIRST(&sessions->failures)->revision,
                                     last, sim_now_us()};
    SLIST_INSERT_HEAD(&sent_failures, failure, entry);
    sim_trace("sends a failure for revisions %" PRIu64 " to %" PRIu64, failure->first, last);
    __real_session_failures_sent(sessions, last, next_ping, now_us);
}

/* Returns whether the owner of the access has sent a failure that covers a revision of the command, but not
 * its last one. */
static bool has_sent_partial_failure(const struct command_run *command, const struct access *access)
{
    const struct sent_failure *failure;
    uint64_t first = command->revision;
    for (uint32_t i = 0; i < world.n_grants && command->revision != 0; i++)
        if (world.grants[i]->barrier == command->revision && world.grants[i]->ended_revision < first)
            first = world.grants[i]->ended_revision;
    SLIST_FOREACH (failure, &sent_failures, entry) {
        if (failure->sender == access->owner->process && failure->epoch == history_epoch() && failure->last >= first &&
            failure->last < command->revision)
            return true;
    }
    return false;
}

/* A failure covers only the revisions that the guard has received so far. The barrier has a later revision if it
 * belongs to a cascade, or if the guard has ended the session by its own clock before the expiry was committed. */
static bool is_barrier_after_failure(const struct command_run *command, const struct access *access)
{
    const struct known_grant *grant = access->grant;
    const bool was_ended_before_expiry = grant->state == GRANT_EXPIRED && access->end_requested_us < grant->ended_us;
    return is_failed(access) && (was_ended_before_expiry || has_sent_partial_failure(command, access));
}

/* --- Precision --- */

/* A failure names a range of revisions, not a session, so it fails all commands in that range. */
static bool is_blamed_for_other_session(const struct command_run *command, const struct access *access)
{
    const struct sent_failure *failure;
    SLIST_FOREACH (failure, &sent_failures, entry)
        if (failure->sender == access->owner->process && failure->sent_us >= command->began_us)
            return true;
    return access->released_us < access->closed_us || access->released_us >= command->began_us;
}

/* --- The audit log --- */

/* A node acknowledges the report of a session before it is committed. */
static bool is_report_lost_by_node(const struct command_run *command, const struct access *access)
{
    return access->lease_lost_us == 0 && faults_occurred(NODE_FAULTS, NULL, access->opened_us - SECOND, FOREVER);
}

/* A guard drops its reports when it must register again, and the cluster drops the sessions of the old instance. */
static bool is_report_lost_with_lease(const struct command_run *command, const struct access *access)
{
    return access->lease_lost_us != 0;
}

/* The cluster rejects the start of a session if the end of its grant, or a lock, is committed first. It also does so
 * if any other resource that matches the grant's pattern is locked, such as that of a derived grant. */
static bool is_start_rejected(const struct command_run *command, const struct access *access)
{
    const struct person *person = access->grant->person;
    const bool may_ignore_lock = person != NULL && strcmp(access->grant->subject, person->second_name) == 0;
    const bool may_overlap_lock = feature_is_enabled(WITH_LOCK_RESOURCE) && access->grant->original->n_children > 0;
    const int64_t delay_us =
        feature_is_enabled(WITH_FAR_REGIONS) || feature_is_enabled(WITH_REGIONS) ? 30 * SECOND : SECOND;
    return may_ignore_lock || may_overlap_lock || access->end_requested_us - access->opened_us < delay_us ||
           access->grant->ended_us - access->opened_us < delay_us ||
           faults_occurred(ALL_FAULTS & ~NODE_FAULTS, access->point, access->opened_us, access->opened_us + delay_us);
}

const struct known_failure known_failures[] = {
    {"expired-grant-skipped", NO_ACCESS_AFTER_SUCCESS, is_expired_grant_skipped,
     "offboard,short-grants,stuck-sessions"},
    {"revoked-grant-skipped", NO_ACCESS_AFTER_SUCCESS, is_revoked_grant_skipped, "offboard,stuck-sessions"},
    {"second-name-stays-connected", NO_ACCESS_AFTER_SUCCESS, is_second_name_ignored, "second-name,lock-subject"},
    {"second-name-permitted", NO_PERMIT_AFTER_SUCCESS, is_second_name_ignored, "second-name,lock-subject"},
    {"failure-forgotten", NO_ACCESS_AFTER_SUCCESS, is_failure_forgotten, "stuck-sessions,reported-failures"},
    {"paused-proxy", NO_ACCESS_AFTER_SUCCESS, is_statement_behind_paused_proxy, "point-pause"},
    {"absent-proxy", NO_ACCESS_AFTER_SUCCESS, is_stuck_statement_behind_absent_proxy, "stuck-sessions,point-kill"},
    {"successor-has-other-scope", NO_ACCESS_AFTER_SUCCESS, has_successor_with_other_scope, "point-stop,scope-changes"},
    {"successor-left-unsettled", NO_ACCESS_AFTER_SUCCESS, has_successor_left_unsettled, "point-stop,stuck-sessions"},
    {"extended-while-absent", NO_ACCESS_AFTER_SUCCESS, is_extended_while_absent,
     "extensions,short-grants,point-stop,long-outages"},
    {"extended-grant-skipped", NO_ACCESS_AFTER_SUCCESS, is_under_extended_grant,
     "extensions,short-grants,stuck-sessions"},
    {"departure-evicted", NO_ACCESS_AFTER_SUCCESS, is_departure_evicted, "transient-points,point-stop,long-outages"},
    {"barrier-after-failure", NO_ACCESS_AFTER_SUCCESS, is_barrier_after_failure, "many-derived-grants,abandoned-calls"},
    {"task-skips-ended-grant", NO_ACCESS_AFTER_SUCCESS, is_ended_grant_of_task_skipped,
     "revoke-task,short-grants,extensions,derived-grants,stuck-sessions",
     "faults,transient-points,many-derived-grants,five-nodes,reported-failures"},
    {"blamed-for-other-session", PRECISION, is_blamed_for_other_session, "stuck-sessions"},
    {"report-lost-by-node", COMPLETE_AUDIT, is_report_lost_by_node, "node-partition"},
    {"report-lost-with-lease", COMPLETE_AUDIT, is_report_lost_with_lease, "point-partition"},
    {"start-rejected", COMPLETE_AUDIT, is_start_rejected, "point-slow-link"},
    {NULL},
};
_Static_assert(ARRAY_LEN(known_failures) <= KNOWN_FAILURES_MAX, "struct outcome has a counter for each entry");

const struct known_failure *known_failures_match(const struct violation *violation)
{
    for (const struct known_failure *known = known_failures; known->name != NULL; known++)
        if (known->property == violation->property && violation->access != NULL &&
            known->matches(violation->command, violation->access))
            return known;
    return NULL;
}
