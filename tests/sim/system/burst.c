#include "tests/sim/system/burst.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/random.h"
#include "client/lib/guard/stream/guard_loop.h"
#include "store/command_table.h"
#include "tests/sim/system/availability.h"
#include "tests/sim/system/cluster.h"
#include "tests/sim/system/envelope.h"
#include "tests/sim/system/faults.h"
#include "tests/sim/system/oracle.h"
#include "tests/sim/system/points.h"
#include "tests/sim/system/workload.h"

#define POLL_INTERVAL_US (100 * MILLISECOND)
#define BURST_TIMEOUT_US (90 * SECOND)
/* The time from the start of a burst to burst_item.due_ms. */
#define DUE_AFTER_MS 20000
/* A skip of time ends this long before the first timer, so that the enforcement points can recover. */
#define SKIP_MARGIN_MS 30000

static const struct burst *current;
static uint32_t n_request_bursts;
static int64_t due_ms; /* burst_item.due_ms of the latest burst of commands. */

/* Waits until a running node leads, and returns its store. */
static const struct store *get_store(void)
{
    const struct cluster_node *leader;
    while ((leader = cluster_find_leader()) == NULL || leader->process->state != PROCESS_RUNNING)
        thread_sleep(POLL_INTERVAL_US);
    return replica_store(leader->context->replica);
}

/* --- Commands ----------------------------------------------------------------------------------------------------- */

struct grant_id burst_get_grant(uint32_t number)
{
    return (struct grant_id){{1, (uint8_t)n_request_bursts, (uint8_t)(number >> 8), (uint8_t)number}};
}

struct random_id burst_get_instance(uint32_t number)
{
    return (struct random_id){{1, (uint8_t)(number >> 8), (uint8_t)number}};
}

static void set_defaults(struct command *command, uint32_t number)
{
    static char reason[LIMIT_REASON];
    const struct command_spec *spec = command_spec_of(command->type);
    if (spec->callers.permitted != BY_CLUSTER)
        command->principal = slice_str((spec->callers.permitted & BY_ENFORCER) != 0 ? ENFORCER : OPERATOR);
    if ((spec->flags & CMD_NO_KEY) == 0)
        random_bytes(command->key.bytes, sizeof command->key.bytes);
    if (command_has_reason(command->type))
        command_set_reason(command, slice_of(memset(reason, 'x', sizeof reason), sizeof reason));
    if (command_has_grant(command->type))
        command_set_grant(command, burst_get_grant(number));
    if (command_has_instance(command->type))
        command_set_instance(command, burst_get_instance(number));
}

/* Avoids a frozen node, whose timeouts would spread the burst. */
static const struct cluster_node *pick_running_node(void)
{
    for (;; thread_sleep(MILLISECOND)) {
        const struct cluster_node *node = &cluster.nodes[sim_below(cluster.n_nodes)];
        if (node->process->state == PROCESS_RUNNING)
            return node;
    }
}

/* A thread's function: builds the command with the number `arg`, and retries it as a client would. */
static void commit_item(void *arg)
{
    const int64_t deadline_us = sim_now_us() + BURST_TIMEOUT_US;
    struct buf object;
    struct lapse_error error;
    buf_init(&object, LIMIT_COMMAND_BYTES);
    struct burst_item item = {
        (uint32_t)(uintptr_t)arg, due_ms, get_store(), {.type = current->type}, wire_writer(&object)};
    set_defaults(&item.command, item.number);
    if (current->build != NULL)
        current->build(&item);
    CHECK(!item.object.failed && item.command.type == current->type);
    if (object.len > 0)
        command_set_object(&item.command, buf_slice(&object));
    const bool is_login = current->type == COMMAND_LOG_IN || current->type == COMMAND_RENEW_LOGIN;
    const enum core_op op = is_login ? CORE_LOG_IN : item.command.principal.len > 0 ? CORE_COMMIT : CORE_SYSTEM_WRITE;
    while (!lapse_is_ok(cluster_submit(pick_running_node(), op, &item.command, &error))) {
        const bool is_transient =
            error.code == LAPSE_UNAVAILABLE || error.code == LAPSE_UNKNOWN || error.code == LAPSE_RESOURCE_EXHAUSTED;
        if (!is_transient || sim_now_us() > deadline_us)
            oracle_abort(command_type_name(current->type), &error);
        thread_sleep(5 * POLL_INTERVAL_US);
    }
    buf_free(&object);
}

static void commit_commands(void)
{
    struct thread **threads = mem_calloc(current->count, sizeof(struct thread *));
    n_request_bursts += current->type == COMMAND_REQUEST;
    due_ms = store_time_ms(get_store()) + DUE_AFTER_MS;
    for (uintptr_t i = 0; i < current->count; i++) {
        threads[i] = thread_spawn(commit_item, (void *)i);
        if (current->per_second != 0)
            thread_sleep(SECOND / current->per_second);
    }
    for (uint32_t i = 0; i < current->count; i++)
        thread_join(threads[i]);
    free(threads);
}

/* --- Expiries ----------------------------------------------------------------------------------------------------- */

/* Counts the timers of the current burst that are due by `until_ms`. Lowers `*first_ms` to the earliest of them. */
static uint32_t count_timers(int64_t until_ms, int64_t *first_ms)
{
    const struct store *store = get_store();
    const struct object *object;
    struct grant grant;
    uint32_t n = 0;
    if (current->kind == 0) {
        for (uint32_t i = 0; i < current->count; i++)
            n += store_get(store, burst_get_grant(i), &grant) && grant.state == current->state;
        *first_ms = due_ms;
        return n;
    }
    for (uint32_t i = 0; (object = store_object_at(store, current->kind, i)) != NULL; i++) {
        if (object->due_ms == 0 || object->due_ms > until_ms)
            continue;
        *first_ms = object->due_ms < *first_ms ? object->due_ms : *first_ms;
        n++;
    }
    return n;
}

/* Skips time, which pauses every process and therefore exceeds the operating envelope. */
static void skip_time(int64_t duration_ms)
{
    struct fault *pause = faults_record(WITH_AGEING, NULL);
    sim_trace("skips %" PRId64 " s", duration_ms / 1000);
    oracle_check_leases();
    sim_skip(duration_ms * MILLISECOND);
    thread_sleep(SKIP_MARGIN_MS * MILLISECOND / 6);
    availability_grant_bystander();
    thread_sleep(SECOND);
    pause->ended_us = sim_now_us();
}

static void await_timers(void)
{
    int64_t first_ms = INT64_MAX - DUE_AFTER_MS;
    /* The confirmation of a hold creates its timers gradually. */
    for (int i = 0; i < DUE_AFTER_MS / 1000 && count_timers(INT64_MAX, &first_ms) < current->count; i++)
        thread_sleep(SECOND);
    const int64_t until_ms = first_ms + DUE_AFTER_MS, left_ms = first_ms - store_time_ms(get_store());
    if (left_ms > 2 * SKIP_MARGIN_MS && count_timers(until_ms, &first_ms) > 0)
        skip_time(left_ms - SKIP_MARGIN_MS);
    const uint32_t n = count_timers(until_ms, &first_ms);
    if (n < current->count)
        oracle_report(RECOVERY, "only %u of %u timers of kind %d or state %d are due together", n, current->count,
                      (int)current->kind, (int)current->state);
    const int64_t deadline_us = sim_now_us() + BURST_TIMEOUT_US;
    for (; count_timers(until_ms, &first_ms) > 0; thread_sleep(POLL_INTERVAL_US))
        if (sim_now_us() > deadline_us)
            oracle_report(RECOVERY, "timers of kind %d or state %d have not fired", (int)current->kind,
                          (int)current->state);
}

/* --- A series ----------------------------------------------------------------------------------------------------- */

/* A thread's function: revokes one grant after another in the scope of a point. A lagging point loses its lease only
 * while a revocation waits for it (rule P5). */
static void revoke_at_point(void *point)
{
    struct lapse_client *client = cluster_connect("user:dev-load-steady", NULL);
    char resource[NAME_SIZE];
    (void)snprintf(resource, sizeof resource, "%ssteady", point_get_area(point));
    const struct lapse_request_args request = {.subject = LOAD_SUBJECT_PREFIX "steady",
                                               .resource = resource,
                                               .actions = (const char *const[]){ACTION},
                                               .n_actions = 1,
                                               .justification = "a build",
                                               .duration_ms = 60000,
                                               .policy = LOAD_POLICY};
    for (struct lapse_mutation granted, revoked;; thread_sleep(POLL_INTERVAL_US)) {
        if (!lapse_is_ok(lapse_request(client, &request, 5000, &granted, NULL)))
            continue;
        const struct lapse_end_args revocation = {
            .grant_id = granted.grant.id, .reason = "the build has finished", .wait = LAPSE_WAIT_COMMITTED};
        if (lapse_is_ok(lapse_revoke(client, &revocation, 5000, &revoked, NULL))) {
            oracle_count(COUNT_LOAD);
            lapse_mutation_free(&revoked);
        }
        lapse_mutation_free(&granted);
    }
}

/* Waits until every point has received a revision at least as new as the current one, so that the oracle observes the
 * whole effect of a burst. */
static void await_points(void)
{
    const uint64_t revision = store_revision(get_store());
    const int64_t deadline_us = sim_now_us() + BURST_TIMEOUT_US;
    for (const struct enforcement_point *point = world.points; point < world.points + world.n_points; point++)
        for (; point->instance->guard->writer->state.received < revision; thread_sleep(POLL_INTERVAL_US))
            if (sim_now_us() > deadline_us)
                oracle_report(RECOVERY, "%s has not received revision %" PRIu64, point->id, revision);
}

bool burst_has_started(void)
{
    return current != NULL;
}

void burst_run(const struct burst_series *series)
{
    for (uint32_t i = 0; i < world.n_points; i++)
        (void)thread_spawn(revoke_at_point, &world.points[i]);
    thread_sleep(SECOND);
    for (current = series->bursts; current->count > 0; current++) {
        sim_trace("burst %td: %u x %s", current - series->bursts, current->count, command_type_name(current->type));
        if (current->type == COMMAND_ADVANCE)
            await_timers();
        else
            commit_commands();
        await_points();
        thread_sleep(SECOND); /* Some commands continue in the following batches of timers. */
    }
    thread_sleep(envelope_lease_ms() * MILLISECOND);
}
