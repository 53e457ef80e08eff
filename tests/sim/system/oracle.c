#include "tests/sim/system/oracle.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/guard/guard_internal.h"
#include "client/include/lapse_audit.h"
#include "client/lib/codec.h"
#include "client/lib/schema.h"
#include "tests/sim/system/cluster.h"
#include "tests/sim/system/faults.h"
#include "tests/sim/system/history.h"
#include "tests/sim/system/known_failures.h"
#include "tests/sim/system/points.h"

#define MONITOR_INTERVAL_US (20 * MILLISECOND)
/* The longest time for which a node may renew leases without contact to a majority (the design page on enforcement
 * leases calls it X + Ln), with an allowance for the monitor's interval and for messages in flight. */
#define NODE_LEASE_US (1500 * MILLISECOND)

#define LIST_NAME(identifier, name) name,
static const char *const property_names[] = {PROPERTIES(LIST_NAME)};

static struct outcome *outcome;
static SLIST_HEAD(, command_run) successes;

void oracle_init(struct outcome *out)
{
    outcome = out;
}

const char *oracle_property_name(enum property property)
{
    return property_names[property];
}

void oracle_count(enum counter counter)
{
    outcome->counts[counter]++;
}

void oracle_report(enum property property, const struct command_run *command, const struct access *access,
                   const char *format, ...)
{
    char message[sizeof outcome->failure - 128];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(message, sizeof message, format, arguments);
    va_end(arguments);
    const struct known_failure *known = known_failures_match(&(struct violation){property, command, access});
    sim_trace("VIOLATION (%s) of %s: %s", known != NULL ? known->name : "unexpected", property_names[property],
              message);
    if (known != NULL) {
        outcome->known_failures[known - known_failures]++;
    } else if (outcome->failure[0] == '\0') {
        (void)snprintf(outcome->failure, sizeof outcome->failure, "%s, at %.6f s: %s", property_names[property],
                       (double)sim_now_us() / SECOND, message);
        sim_stop();
    }
}

void oracle_abort(const char *operation, const struct lapse_error *error)
{
    oracle_report(RECOVERY, NULL, NULL, "%s failed in %s: %s", operation, process_current()->name, error->message);
    (void)thread_wait(NULL, FOREVER);
    abort();
}

/* --- What a command covers --- */

static bool covers_grant(const struct command_run *command, const struct known_grant *grant)
{
    const struct known_grant *target = command->grant;
    if (grant == NULL)
        return false;
    switch (command->selector) {
    case SELECT_GRANT:
        return grant->original == target->original || (target->is_task_root && grant->task == target->task) ||
               covers_grant(command, grant->parent);
    case SELECT_ONE_GRANT:
        return grant == target || covers_grant(command, grant->parent);
    case SELECT_SUBJECT:
        return strcmp(grant->subject, target->subject) == 0 || covers_grant(command, grant->parent);
    case SELECT_PERSON:
        return grant->person == target->person;
    case SELECT_PERSON_GRANTS:
        return grant->person == target->person || covers_grant(command, grant->parent) ||
               (grant->task != NULL && grant->task->person == target->person);
    case SELECT_RESOURCE:
        return strcmp(grant->resource, target->resource) == 0;
    case SELECT_LOGIN:
    case SELECT_ACCESS:
        break;
    }
    return false;
}

static bool may_cover(const struct command_run *command, const struct access *access)
{
    if (command->selector == SELECT_ACCESS)
        return access == command->access;
    if (command->selector == SELECT_LOGIN)
        return access->login == command->access->login;
    return covers_grant(command, access->grant);
}

/* A bulk revocation does not affect grants that are requested after its commit, whose time the caller cannot know. */
static bool may_be_newer(const struct command_run *command, const struct known_grant *grant)
{
    return command->selector == SELECT_SUBJECT && grant->requested_us >= command->began_us;
}

/* A revocation ends grants permanently. A lock or a logout prohibits their use while it is in force. */
static bool ends_grants(const struct command_run *command)
{
    return command->selector != SELECT_PERSON && command->selector != SELECT_RESOURCE &&
           command->selector != SELECT_LOGIN;
}

/* --- Decisions of guards --- */

/* Returns the successful command that prohibits this use of the grant, or NULL. */
static const struct command_run *find_prohibition(const struct known_grant *grant, const struct known_login *login)
{
    const struct command_run *command;
    SLIST_FOREACH (command, &successes, entry) {
        if (command->is_in_force &&
            (command->selector == SELECT_LOGIN ? command->access->login == login : covers_grant(command, grant)))
            return command;
    }
    return grant->revoked_by;
}

/* Cluster time may jump forward with a new leader. A guard learns of that within one lease. */
static bool is_past_deadline(const struct instance *instance, const struct known_grant *grant)
{
    const bool may_miss_jump =
        sim_now_us() - history_elected_us() < instance->point->lease_ms * MILLISECOND + NODE_LEASE_US;
    return sim_now_us() > grant->deadline_us ||
           (!may_miss_jump && !grant->is_from_old_epoch && grant->deadline_ms <= history_time_ms());
}

/* Asks a guard about `asked`, and checks that it was right if it permits. */
static void check_decision(const struct instance *instance, const struct known_grant *asked,
                           const struct known_login *login)
{
    struct known_grant *grant = instance_check(instance, asked, login);
    if (grant == NULL)
        return;
    const char *id = instance->point->id;
    const struct command_run *command = find_prohibition(grant, login);
    const struct access would_be = {.point = instance->point, .grant = grant, .login = login};
    oracle_count(COUNT_PERMITS);
    if (history_is_frozen()) {
        if (grant->ended_revision != 0 && grant->ended_revision <= instance->point->revision_before_rollback)
            oracle_report(NO_RETURN_OF_ACCESS, NULL, NULL, "%s permits grant-%u, whose end it had stored", id,
                          grant->number);
    } else if (command != NULL) {
        oracle_report(NO_PERMIT_AFTER_SUCCESS, command, &would_be, "%s permits grant-%u after %s of grant-%u succeeded",
                      id, grant->number, feature_name(command->kind), command->grant->number);
    } else if (is_past_deadline(instance, grant)) {
        oracle_report(NEVER_LATE, NULL, &would_be, "%s permits grant-%u after its deadline", id, grant->number);
    } else if (grant->is_from_old_epoch && instance->guard->state.epoch == history_epoch()) {
        oracle_report(NO_RETURN_OF_ACCESS, NULL, NULL, "%s permits grant-%u from before the restore", id,
                      grant->number);
    }
}

void oracle_check_decisions(const struct known_grant *grant)
{
    for (uint32_t i = 0; i < world.n_points; i++)
        check_decision(world.points[i].instance, grant, NULL);
}

void oracle_count_use(struct known_grant *grant)
{
    if (grant->max_uses > 0 && ++grant->uses_permitted > grant->max_uses)
        oracle_report(BOUNDED_USES, NULL, NULL, "grant-%u was used %u times", grant->number, grant->uses_permitted);
}

/* --- Results of commands --- */

void oracle_check_success(struct command_run *command)
{
    oracle_count(COUNT_SUCCESSES);
    outcome->successes[command->kind]++;
    for (uint32_t i = 0; i < world.n_accesses && command->kind != WITH_REVOKE_RECEIVED; i++) {
        const struct access *access = world.accesses[i];
        if (may_cover(command, access) && !may_be_newer(command, access->grant) && access_is_usable(access))
            oracle_report(NO_ACCESS_AFTER_SUCCESS, command, access,
                          "%s of grant-%u succeeded, but " ACCESS_PREFIX "%u under grant-%u is usable at %s",
                          feature_name(command->kind), command->grant->number, access->number, access->grant->number,
                          access->point->id);
    }
    if (command->selector == SELECT_ACCESS)
        return;
    command->is_in_force = !ends_grants(command) || command->selector == SELECT_PERSON_GRANTS;
    SLIST_INSERT_HEAD(&successes, command, entry);
    for (uint32_t i = 0; i < world.n_grants; i++) {
        struct known_grant *grant = world.grants[i];
        const bool is_logout = command->selector == SELECT_LOGIN;
        if (is_logout ? grant->person != command->grant->person
                      : !covers_grant(command, grant) || may_be_newer(command, grant))
            continue;
        if (ends_grants(command) && grant->revoked_by == NULL)
            grant->revoked_by = command;
        for (uint32_t p = 0; p < world.n_points; p++)
            check_decision(world.points[p].instance, grant, is_logout ? command->access->login : NULL);
    }
}

void oracle_forget_locks(void)
{
    SLIST_INIT(&successes);
}

/* Returns whether the cluster may lack proof that nothing is open at this point, because of a fault or by its kind. */
static bool may_be_unverified(const struct enforcement_point *point)
{
    return point->kind == POINT_CHECKER || point->has_lease_expired || point->instance->previous != NULL ||
           point->instance->is_stopping ||
           faults_occurred(ALL_FAULTS | FEATURE_BIT(WITH_RESTORE) | FEATURE_BIT(WITH_TRANSIENT_POINTS), point, 0,
                           FOREVER);
}

/* Returns whether the enforcement point has had no proof that the access is closed, at some time during the command. */
static bool was_unverified(const struct command_run *command, const struct access *access)
{
    const bool was_released_open = access->released_us < access->closed_us;
    return access->admitted_by != NULL && (was_released_open || access->released_us >= command->began_us - SECOND);
}

void oracle_check_failure(const struct command_run *command, const char *message)
{
    oracle_count(COUNT_FAILURES);
    for (uint32_t i = 0; i < world.n_accesses; i++)
        if (may_cover(command, world.accesses[i]) && was_unverified(command, world.accesses[i]))
            return;
    const char *blamed = strstr(message, ACCESS_PREFIX);
    const struct access *access = blamed != NULL ? world.accesses[atoi(blamed + strlen(ACCESS_PREFIX))] : NULL;
    for (uint32_t i = 0; i < world.n_points && access == NULL; i++)
        if (may_be_unverified(&world.points[i]))
            return;
    oracle_report(PRECISION, command, access, "%s of grant-%u covers no open access, but failed: %s",
                  feature_name(command->kind), command->grant->number, message);
}

/* --- Leases --- */

static bool is_running(const struct cluster_node *node)
{
    return node->process->state == PROCESS_RUNNING;
}

/* Returns whether the host can receive from a node that is connected to a majority, directly or through other nodes. */
static bool has_path_to_quorum(const struct host *host)
{
    for (uint32_t first = 0; first < cluster.n_nodes; first++) {
        if (!is_running(&cluster.nodes[first]) || !network_is_open(cluster.nodes[first].host, host))
            continue;
        uint32_t reached = 1u << first;
        for (uint32_t step = 0; step < 2 * cluster.n_nodes * cluster.n_nodes; step++) {
            const uint32_t from = step / cluster.n_nodes % cluster.n_nodes, to = step % cluster.n_nodes;
            if ((reached & 1u << from) != 0 && is_running(&cluster.nodes[to]) &&
                network_is_open(cluster.nodes[from].host, cluster.nodes[to].host))
                reached |= 1u << to;
        }
        if ((uint32_t)__builtin_popcount(reached) >= cluster.quorum)
            return true;
    }
    return false;
}

void oracle_check_leases(void)
{
    for (const struct enforcement_point *point = world.points; point < world.points + world.n_points; point++) {
        struct instance *instance = point->instance;
        if (has_path_to_quorum(point->host))
            instance->quorum_seen_us = sim_now_us();
        if (!instance_is_deciding(instance))
            continue;
        const int64_t isolated_us = sim_now_us() - instance->quorum_seen_us;
        if (history_has_lease_expiry(instance->guard->instance))
            oracle_report(NO_DECISION_AFTER_EXPIRY, NULL, NULL, "%s still decides", point->id);
        else if (instance->guard->state.valid_until_us > host_clock_us(point->host) + point->lease_ms * MILLISECOND)
            oracle_report(FAIL_CLOSED, NULL, NULL, "%s holds a lease of more than %u ms", point->id, point->lease_ms);
        else if (isolated_us > point->lease_ms * MILLISECOND * 102 / 100 + NODE_LEASE_US)
            oracle_report(FAIL_CLOSED, NULL, NULL, "%s decides %" PRId64 " ms after it lost the quorum", point->id,
                          isolated_us / MILLISECOND);
    }
}

void oracle_monitor(void *unused)
{
    for (uint32_t next = 0;; thread_sleep(sim_between(MONITOR_INTERVAL_US / 2, MONITOR_INTERVAL_US))) {
        oracle_check_leases();
        for (uint32_t n = 0; n < 8 && n < world.n_grants; n++)
            oracle_check_decisions(world.grants[next++ % world.n_grants]);
    }
}

/* --- The audit log --- */

void oracle_check_audit(struct lapse_client *auditor)
{
    static const enum lapse_event_type types[] = {LAPSE_EVENT_SESSION_BEGAN, LAPSE_EVENT_SESSION_ENDED};
    static struct {
        uint32_t starts, ends;
    } records[ACCESSES_MAX];
    struct lapse_audit_query_args query = {.filter = {.types = types, .n_types = ARRAY_LEN(types)}, .page_size = 1000};
    do {
        struct lapse_audit_page page;
        MUST_SUCCEED(lapse_audit_query, auditor, &query, &page);
        for (size_t i = 0; i < page.n_records; i++) {
            const struct lapse_bytes bytes = page.records[i].event;
            struct lapse_event event;
            CHECK(lapse_is_ok(codec_decode(&schema_event, slice_of(bytes.data, bytes.len), &event, NULL)));
            const int number = atoi(event.session.description + strlen(ACCESS_PREFIX));
            records[number].starts += event.type == LAPSE_EVENT_SESSION_BEGAN;
            records[number].ends += event.type == LAPSE_EVENT_SESSION_ENDED;
        }
        query.page_token = page.next_page_token;
    } while (query.page_token[0] != '\0');

    for (uint32_t i = 0; i < world.n_accesses; i++) {
        const struct access *access = world.accesses[i];
        /* A restore loses the part of the log that was written after the backup. */
        if (access->admitted_by == NULL || !instance_has_guard(access->admitted_by) || access->grant->is_from_old_epoch)
            continue;
        if (records[i].starts > 0 && records[i].starts == records[i].ends)
            oracle_count(COUNT_AUDITED);
        else
            oracle_report(COMPLETE_AUDIT, NULL, access,
                          "the log has %u starts and %u ends of " ACCESS_PREFIX "%u at %s", records[i].starts,
                          records[i].ends, i, access->point->id);
    }
}
