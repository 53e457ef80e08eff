/* Each fault is a function that runs in a thread of its own: it causes the fault, sleeps, and undoes it. */
#include "tests/sim/system/faults.h"

#include <stdio.h>

#include "base/minmax.h"
#include "client/lib/guard/stream/guard_loop.h"
#include "proto/model.h"
#include "tests/sim/system/ageing.h"
#include "tests/sim/system/cluster.h"
#include "tests/sim/system/commands.h"
#include "tests/sim/system/history.h"
#include "tests/sim/system/oracle.h"
#include "tests/sim/system/points.h"
#include "tests/sim/system/runtime/platform.h"
#include "tests/sim/system/workload.h"
#include "tests/sim/virtual_disk.h"

static struct lapse_client *operator;
static struct thread_queue command_began;

struct fault *faults_record(enum feature kind, struct enforcement_point *point)
{
    CHECK(world.n_faults < FAULTS_MAX);
    world.faults[world.n_faults] = (struct fault){kind, point, sim_now_us(), FOREVER};
    return &world.faults[world.n_faults++];
}

bool faults_occurred(feature_set kinds, const struct enforcement_point *point, int64_t from_us, int64_t to_us)
{
    for (const struct fault *fault = world.faults; fault < world.faults + world.n_faults; fault++)
        if ((kinds & FEATURE_BIT(fault->kind)) != 0 && (fault->point == NULL || fault->point == point) &&
            fault->began_us <= to_us && fault->ended_us >= from_us)
            return true;
    return false;
}

void faults_notify_command(void)
{
    if (sim_chance(30))
        thread_wake_all(&command_began);
}

static void sleep_during_fault(void)
{
    ageing_prolong_fault();
    thread_sleep(sim_chance(50) ? sim_spread(10 * MILLISECOND, 2 * SECOND) : sim_between(2 * SECOND, 8 * SECOND));
}

static void add_partition(const struct host *a, const struct host *b, int change)
{
    network_route(a, b)->partitions += change;
    network_route(b, a)->partitions += change;
}

static void wait_for_exit(const struct process *process)
{
    while (process->state != PROCESS_DEAD)
        thread_sleep(5 * MILLISECOND);
}

/* --- Nodes -------------------------------------------------------------------------------------------------------- */

static void kill_node(struct cluster_node *node)
{
    cluster_kill_node(node);
    sleep_during_fault();
    cluster_start_node(node);
}

static void stop_node(struct cluster_node *node)
{
    const struct process *process = node->process;
    if (node->node == NULL)
        return;
    cluster_stop_node(node);
    /* The runtime omits the timer with which a node forces its own exit. */
    for (const int64_t until_us = sim_now_us() + 15 * SECOND; process->state != PROCESS_DEAD;
         thread_sleep(5 * MILLISECOND))
        if (sim_now_us() > until_us && node->host->disk_hangs > 0)
            cluster_kill_node(node);
    sleep_during_fault();
    cluster_start_node(node);
}

static void cut_power(struct cluster_node *node)
{
    struct host *host = node->host;
    if (host->is_powered_off)
        return;
    host->is_powered_off = true;
    cluster_kill_node(node);
    virtual_disk_crash(platform_get_disk(node->data_dir), sim_prng());
    sleep_during_fault();
    host->boots++;
    host->skipped_us = 0;
    host->booted_us = sim_now_us() - sim_between(5 * SECOND, 20 * SECOND);
    host->is_powered_off = false;
    cluster_start_node(node);
}

static void pause_process(struct process *process)
{
    process_set_paused(process, true);
    sleep_during_fault();
    process_set_paused(process, false);
}

static void pause_node(struct cluster_node *node)
{
    pause_process(node->process);
}

/* Cuts the node off from the other nodes, or from some of them, until `wait` returns. Its clients may or may not still
 * reach it. */
static void partition_node_during(struct cluster_node *node, void (*wait)(void))
{
    const bool cuts_all_nodes = sim_chance(80);
    /* A leader that is cut off from a follower and from the points leaves a starting point without a majority of its
     * seeds (docs/concepts/failover.md#update-the-seeds), so that fault must be temporary. */
    const bool cuts_points = sim_chance(30) && (cuts_all_nodes || wait == sleep_during_fault);
    const bool is_one_way = feature_is_enabled(WITH_ONE_WAY_PARTITIONS) && sim_chance(70);
    const int cuts_outgoing = !is_one_way || sim_chance(50), cuts_incoming = !is_one_way || !cuts_outgoing;
    const struct host *others[NODES_MAX + POINTS_MAX];
    uint32_t n = 0;
    for (uint32_t i = 0; i < cluster.n_nodes; i++)
        if (&cluster.nodes[i] != node && (cuts_all_nodes || sim_chance(50)))
            others[n++] = cluster.nodes[i].host;
    for (uint32_t i = 0; i < world.n_points && cuts_points; i++)
        others[n++] = world.points[i].host;
    for (int sign = 1; sign >= -1; sign -= 2) {
        for (uint32_t i = 0; i < n; i++) {
            network_route(node->host, others[i])->partitions += sign * cuts_outgoing;
            network_route(others[i], node->host)->partitions += sign * cuts_incoming;
        }
        if (sign > 0)
            wait();
    }
}

static void partition_node(struct cluster_node *node)
{
    partition_node_during(node, sleep_during_fault);
}

static void transfer_leadership(struct cluster_node *node)
{
    struct lapse_transfer result;
    struct lapse_error error;
    if (!lapse_is_ok(
            lapse_transfer_leadership(operator, &(struct lapse_transfer_args){node->id}, 2000, &result, &error)))
        sim_trace("the transfer failed: %s", error.message);
}

/* Kills all other nodes. The survivor may be restarted before they return. */
static void lose_quorum(struct cluster_node *survivor)
{
    for (uint32_t i = 0; i < cluster.n_nodes; i++)
        if (&cluster.nodes[i] != survivor)
            cluster_kill_node(&cluster.nodes[i]);
    if (feature_is_enabled(WITH_LONG_LEASES))
        thread_sleep(sim_between(0, 15 * SECOND));
    sleep_during_fault();
    if (sim_chance(70))
        cluster_kill_node(survivor);
    for (uint32_t i = 0; i < cluster.n_nodes; i++)
        cluster_start_node(&cluster.nodes[i]);
}

static void slow_down_disk(struct cluster_node *node)
{
    const int64_t delay_us = sim_spread(10 * MILLISECOND, SECOND);
    node->host->sync_us += delay_us;
    sleep_during_fault();
    node->host->sync_us -= delay_us;
}

/* Hangs the node's disk or, as an outage of shared storage does, all disks. A node reacts after 5 s. */
static void hang_disks(struct cluster_node *node)
{
    const struct cluster_node *end = sim_chance(25) ? cluster.nodes + cluster.n_nodes : NULL;
    struct cluster_node *first = end != NULL ? cluster.nodes : node;
    end = end != NULL ? end : node + 1;
    for (struct cluster_node *other = first; other < end; other++)
        other->host->disk_hangs++;
    thread_sleep(sim_between(SECOND, 12 * SECOND));
    for (struct cluster_node *other = first; other < end; other++)
        other->host->disk_hangs--;
}

/* Leaves the node up to twice its reserve of 128 MiB, so that its memory is either tight or short. */
static void exhaust_memory(struct cluster_node *node)
{
    node->host->free_memory = (uint64_t)sim_between(0, 256) << 20;
    node->host->memory_shortages++;
    sleep_during_fault();
    node->host->memory_shortages--;
    thread_sleep(3 * SECOND); /* The node measures its memory periodically, and its last report lasts a second. */
}

/* --- The persistent fault --------------------------------------------------------------------------------------- */

static struct {
    struct thread *thread;
    struct thread_queue changed;
    bool must_end;
} persistent;

static void wait_for_end_of_persistent_fault(void)
{
    while (!persistent.must_end)
        (void)thread_wait(&persistent.changed, FOREVER);
}

static void inject_persistent_fault(void *unused)
{
    static const enum feature kinds[] = {WITH_NODE_KILL, WITH_NODE_PARTITION, WITH_HUNG_DISK};
    enum feature kind = kinds[sim_below(ARRAY_LEN(kinds))];
    thread_sleep(sim_between(0, world.active_until_us - sim_now_us()));
    /* Below feature level 6, a leader with a hung disk may never find a successor (raft/replica/replica_disk.c). */
    if (kind == WITH_HUNG_DISK && history_had_old_level(sim_now_us()))
        kind = WITH_NODE_KILL;
    struct cluster_node *node = sim_chance(60) ? cluster_find_leader() : NULL;
    node = node != NULL ? node : &cluster.nodes[sim_below(cluster.n_nodes)];
    struct fault *fault = faults_record(kind, NULL);
    oracle_check_leases();
    sim_trace("persistent fault %s begins at %s", feature_name(kind), node->host->name);
    if (kind == WITH_NODE_PARTITION) {
        partition_node_during(node, wait_for_end_of_persistent_fault);
    } else if (kind == WITH_HUNG_DISK) {
        node->host->disk_hangs++;
        wait_for_end_of_persistent_fault();
        node->host->disk_hangs--;
    } else {
        node->is_retired = true;
        cluster_kill_node(node);
        wait_for_end_of_persistent_fault();
        node->is_retired = false;
        cluster_start_node(node);
    }
    fault->ended_us = sim_now_us();
    sim_trace("the persistent fault is over");
}

void faults_end_persistent(void)
{
    persistent.must_end = true;
    thread_wake_all(&persistent.changed);
    if (persistent.thread != NULL)
        thread_join(persistent.thread);
}

/* --- Enforcement points ------------------------------------------------------------------------------------------- */

static void restart_point(struct enforcement_point *point)
{
    wait_for_exit(point->instance->process);
    const bool is_long = feature_is_enabled(WITH_LONG_OUTAGES) && sim_chance(70);
    do
        sleep_during_fault();
    while (is_long && world.n_operators > 0);
    point_start(point, true);
}

static void kill_point(struct enforcement_point *point)
{
    point_kill(point);
    restart_point(point);
}

static void stop_point(struct enforcement_point *point)
{
    struct instance *instance = point->instance;
    instance->is_restarting =
        feature_is_enabled(WITH_HANDOVERS) && point->kind == POINT_AGENT && !instance->is_stopping;
    point_stop(point);
    if (!instance->is_restarting) {
        restart_point(point);
        return;
    }
    wait_for_exit(instance->process);
    thread_sleep(sim_spread(10 * MILLISECOND, HANDOVER_GAP_MS * MILLISECOND));
    /* A second stop cancels the restart, so that the instance has written no table. */
    if (point->instance == instance && instance->is_restarting && instance->has_exited_cleanly && !point->is_locked &&
        sim_chance(90))
        point_start_successor(point);
    else
        point_start(point, false);
}

static void pause_point(struct enforcement_point *point)
{
    pause_process(point->instance->process);
}

/* Kills and restarts a node, which thereby loses its record of the leases that it has renewed. */
static void restart_node_at_once(struct cluster_node *node)
{
    faults_record(WITH_NODE_KILL, NULL)->ended_us = sim_now_us();
    sim_trace("restarts %s", node->host->name);
    cluster_kill_node(node);
    cluster_start_node(node);
}

/* Returns the bit set of the nodes whose routes a fault of the point's network affects. These are all nodes, or with
 * single-paths often only one node, which is usually that of the point's first stream. */
static uint32_t choose_paths(const struct enforcement_point *point)
{
    if (!feature_is_enabled(WITH_SINGLE_PATHS) || sim_chance(30))
        return UINT32_MAX;
    for (uint32_t i = 0; i < cluster.n_nodes && instance_has_guard(point->instance); i++)
        if (slice_starts_with(slice_str(point->instance->guard->shared->endpoint),
                              slice_str(cluster.nodes[i].host->name)) &&
            sim_chance(60))
            return 1u << i;
    return 1u << sim_below(cluster.n_nodes);
}

/* Cuts the routes to the nodes, in both directions or in one. The same outage may restart a node. */
static void partition_point(struct enforcement_point *point)
{
    const uint32_t paths = choose_paths(point);
    const struct host *host = point->host;
    const int cuts_outgoing = sim_chance(80), cuts_incoming = !cuts_outgoing || sim_chance(75);
    for (int sign = 1; sign >= -1; sign -= 2) {
        for (uint32_t i = 0; i < cluster.n_nodes; i++) {
            if ((paths & 1u << i) == 0)
                continue;
            network_route(host, cluster.nodes[i].host)->partitions += sign * cuts_outgoing;
            network_route(cluster.nodes[i].host, host)->partitions += sign * cuts_incoming;
        }
        if (sign > 0 && feature_is_enabled(WITH_NODE_KILL) && sim_chance(40))
            restart_node_at_once(&cluster.nodes[sim_below(cluster.n_nodes)]);
        if (sign > 0)
            sleep_during_fault();
    }
}

static void reset_connections(struct enforcement_point *point)
{
    network_reset_connections(point->host);
}

static void slow_down_link(struct enforcement_point *point)
{
    const struct host *host = point->host;
    const uint32_t paths = choose_paths(point);
    const int64_t delay_us = sim_spread(100, 200 * MILLISECOND);
    for (int sign = 1; sign >= -1; sign -= 2) {
        for (uint32_t i = 0; i < cluster.n_nodes; i++) {
            if ((paths & 1u << i) == 0)
                continue;
            network_route(cluster.nodes[i].host, host)->congestions += sign;
            network_route(cluster.nodes[i].host, host)->delay_us += sign * delay_us;
        }
        if (sign > 0)
            sleep_during_fault();
    }
}

/* Starts a replacement process on another host for the same resources, while the old process is cut off and still
 * admits users. */
static void replace_point(struct enforcement_point *point)
{
    struct process *old = point->instance->process;
    char name[sizeof old->host->name];
    if (point->is_locked || point->is_being_replaced)
        return;
    (void)snprintf(name, sizeof name, "spare%u", (unsigned char)(point - world.points));
    point->is_being_replaced = true;
    point->host = point->spare_host != NULL ? point->spare_host : host_new(name, old->host->region);
    point->spare_host = old->host;
    for (uint32_t i = 0; i < cluster.n_nodes; i++)
        add_partition(old->host, cluster.nodes[i].host, 1);
    point_start_replacement(point);
    sleep_during_fault();
    process_kill(old);
    for (uint32_t i = 0; i < cluster.n_nodes; i++)
        add_partition(old->host, cluster.nodes[i].host, -1);
    point->is_being_replaced = false;
}

/* Commits a false exposure report, in which a compromised instance claims that its scan found no session. */
static void forge_report(struct random_id instance)
{
    const uint64_t revision = history_revision();
    struct buf value;
    buf_init(&value, SIZE_MAX);
    struct wire_writer writer = wire_writer(&value);
    exposure_report_write(
        &writer, &(struct exposure_report){.version = UINT32_MAX, .revision = revision, .scan_revision = revision});
    (void)cluster_commit(CORE_WRITE,
                         &(struct command){.type = COMMAND_REPORT_EXPOSURES,
                                           .principal = slice_str(ENFORCER),
                                           .report_exposures = {.instance = instance, .report = buf_slice(&value)}});
}

/* Locks an enforcement point, which fences its process and makes it exit. Then forges a report in the point's name, as
 * an attacker could. */
static void lock_point(struct enforcement_point *point)
{
    char name[2 * NAME_SIZE];
    (void)snprintf(name, sizeof name, "point:%s", point->id);
    const struct lapse_lock_args args = {
        .lock = {.kind = LAPSE_LOCK_POINT, .target = strchr(name, ':') + 1, .reason = "suspect"},
        .wait = LAPSE_WAIT_COMMITTED};
    struct lapse_change change;
    struct random_id instance = {{0}};
    if (point->is_locked)
        return;
    point->is_locked = true;
    if (instance_has_guard(point->instance))
        memcpy(instance.bytes, point->instance->guard->loop->instance, sizeof instance.bytes);
    if (!lapse_is_ok(lapse_lock(operator, & args, 60000, &change, NULL)))
        sim_trace("%s may not be locked", point->id);
    else if (!random_id_is_zero(&instance))
        forge_report(instance);
    sleep_during_fault();
    commands_unlock(operator, name);
    point->is_locked = false;
    point_start(point, false);
}

/* --- Scheduling --------------------------------------------------------------------------------------------------- */

static const struct {
    void (*at_node)(struct cluster_node *node);
    void (*at_point)(struct enforcement_point *point);
} injectors[] = {
    [WITH_NODE_KILL] = {.at_node = kill_node},
    [WITH_NODE_STOP] = {.at_node = stop_node},
    [WITH_NODE_POWER_LOSS] = {.at_node = cut_power},
    [WITH_NODE_PAUSE] = {.at_node = pause_node},
    [WITH_NODE_PARTITION] = {.at_node = partition_node},
    [WITH_LEADER_TRANSFER] = {.at_node = transfer_leadership},
    [WITH_QUORUM_LOSS] = {.at_node = lose_quorum},
    [WITH_SLOW_DISK] = {.at_node = slow_down_disk},
    [WITH_HUNG_DISK] = {.at_node = hang_disks},
    [WITH_MEMORY_SHORTAGE] = {.at_node = exhaust_memory},
    [WITH_POINT_KILL] = {.at_point = kill_point},
    [WITH_POINT_STOP] = {.at_point = stop_point},
    [WITH_POINT_PAUSE] = {.at_point = pause_point},
    [WITH_POINT_PARTITION] = {.at_point = partition_point},
    [WITH_POINT_RESET] = {.at_point = reset_connections},
    [WITH_POINT_SLOW_LINK] = {.at_point = slow_down_link},
    [WITH_POINT_REPLACE] = {.at_point = replace_point},
    [WITH_POINT_LOCK] = {.at_point = lock_point},
};

/* `arg` is a struct fault whose kind and point are set. */
static void inject_fault(void *arg)
{
    const enum feature kind = ((struct fault *)arg)->kind;
    struct enforcement_point *point = ((struct fault *)arg)->point;
    struct cluster_node *node = sim_chance(35) ? cluster_find_leader() : NULL;
    if (node == NULL)
        node = &cluster.nodes[sim_below(cluster.n_nodes)];
    const char *target = point != NULL ? point->id : node->host->name;
    for (bool repeats = true; repeats;) {
        struct fault *fault = faults_record(kind, point);
        oracle_count(COUNT_FAULTS);
        /* Check now, because the periodic oracle_monitor may have missed a short interval with a quorum. */
        oracle_check_leases();
        sim_trace("fault %s begins at %s", feature_name(kind), target);
        if (point != NULL)
            injectors[kind].at_point(point);
        else
            injectors[kind].at_node(node);
        fault->ended_us = sim_now_us();
        sim_trace("fault %s is over at %s", feature_name(kind), target);
        /* The same fault often strikes again while its target is recovering. */
        repeats = sim_chance(40);
        thread_sleep(repeats ? sim_spread(10 * MILLISECOND, SECOND) : 0);
        repeats = repeats && sim_now_us() < world.active_until_us;
    }
}

static void inject_transient_points(void *unused)
{
    thread_sleep((world.active_until_us - sim_now_us()) * sim_between(50, 85) / 100);
    struct known_grant *grant =
        workload_request_plain_grant(cluster_connect(BYSTANDER, NULL), BYSTANDER, TRANSIENT_AREA);
    (void)faults_record(WITH_TRANSIENT_POINTS, NULL);
    if (grant != NULL)
        points_run_transient(grant);
}

/* Cuts a point off until its instance is deregistered. breaks.c then delays the activation of its next instance. */
static void inject_reregistration(void *arg)
{
    struct enforcement_point *point = arg;
    const struct host *host = point->host;
    thread_sleep(sim_between(SECOND, 6 * SECOND));
    struct fault *fault = faults_record(WITH_POINT_PARTITION, point);
    oracle_check_leases();
    for (uint32_t i = 0; i < cluster.n_nodes; i++)
        add_partition(host, cluster.nodes[i].host, 1);
    while (sim_now_us() < world.active_until_us && instance_has_guard(point->instance) &&
           !history_has_lease_expiry(point->instance->guard->loop->instance))
        thread_sleep(20 * MILLISECOND);
    for (uint32_t i = 0; i < cluster.n_nodes; i++)
        add_partition(host, cluster.nodes[i].host, -1);
    while (world.n_operators > 0)
        thread_sleep(20 * MILLISECOND);
    fault->ended_us = sim_now_us();
}

/* Cuts a point off until `until_us`, and for the whole life of a lock on one of its accesses. */
static void partition_point_during_lock(const struct access *access, int64_t until_us)
{
    const struct host *host = access->point->host;
    const uint32_t n_nodes = cluster.n_nodes;
    struct known_grant *series = access->grant->original;
    struct fault *fault = faults_record(WITH_MISSED_LOCK, access->point);
    oracle_count(COUNT_FAULTS);
    oracle_check_leases();
    sim_trace("fault missed-lock begins at %s, for " ACCESS_PREFIX "%u", access->point->id, access->number);
    series->is_spared = true;
    for (uint32_t i = 0; i < n_nodes; i++)
        add_partition(host, cluster.nodes[i].host, 1);
    commands_lock_access(operator, access);
    thread_sleep(max_i64(until_us - sim_now_us(), 0));
    for (uint32_t i = 0; i < n_nodes; i++)
        add_partition(host, cluster.nodes[i].host, -1);
    fault->ended_us = sim_now_us();
    sim_trace("fault missed-lock is over at %s", access->point->id);
    thread_sleep(SECOND);
    series->is_spared = false;
}

/* Lets a point that keeps its sessions without a lease miss some locks. */
static void inject_missed_locks(void *arg)
{
    const struct enforcement_point *point = arg;
    for (;;) {
        thread_sleep(sim_between(0, 2 * SECOND));
        if (sim_now_us() >= world.active_until_us)
            return;
        /* The point needs a snapshot only if its lease has expired. Otherwise it receives the lock's events. */
        const int64_t until_us = sim_now_us() + (sim_chance(80) ? point->lease_ms * MILLISECOND + SECOND : 0);
        const struct access *access = commands_pick_lockable_access(point, until_us + 2 * SECOND);
        if (access != NULL && instance_is_deciding(point->instance))
            partition_point_during_lock(access, until_us);
    }
}

/* The first distinct exposure reports of the run. */
static struct command kept_reports[64];
static uint32_t n_kept_reports;

void faults_keep_report(const struct command *command)
{
    if (!feature_is_enabled(WITH_DELAYED_REPORTS) || n_kept_reports == ARRAY_LEN(kept_reports))
        return;
    for (const struct command *kept = kept_reports; kept < kept_reports + n_kept_reports; kept++)
        if (random_id_equal(&kept->report_exposures.instance, &command->report_exposures.instance) &&
            slice_equal(kept->report_exposures.report, command->report_exposures.report))
            return;
    void *value = memcpy(mem_alloc(command->report_exposures.report.len), command->report_exposures.report.data,
                         command->report_exposures.report.len);
    kept_reports[n_kept_reports++] =
        (struct command){.type = COMMAND_REPORT_EXPOSURES,
                         .principal = slice_str(ENFORCER),
                         .report_exposures = {.instance = command->report_exposures.instance,
                                              .report = slice_of(value, command->report_exposures.report.len)}};
}

/* Commits old exposure reports again. A slow node can commit its copy of a report after the point has sent that report
 * and later ones to another node. */
static void inject_delayed_reports(void *unused)
{
    while (sim_now_us() < world.active_until_us) {
        thread_sleep(sim_spread(50 * MILLISECOND, SECOND));
        if (n_kept_reports > 0)
            (void)cluster_commit(CORE_WRITE, &kept_reports[sim_below(n_kept_reports)]);
    }
}

void faults_run(void *unused)
{
    struct thread *threads[FAULTS_MAX / 8];
    struct fault plans[ARRAY_LEN(threads)];
    uint32_t n = 0;
    const int64_t gap_us = sim_spread(700 * MILLISECOND, 5 * SECOND);
    operator= cluster_connect(OPERATOR, NULL);
    if (feature_is_enabled(WITH_TRANSIENT_POINTS) && host_find("pods") == NULL)
        threads[n++] = thread_spawn(inject_transient_points, NULL);
    if (feature_is_enabled(WITH_PERSISTENT_FAULT))
        persistent.thread = thread_spawn(inject_persistent_fault, NULL);
    if (feature_is_enabled(WITH_DELAYED_REPORTS))
        threads[n++] = thread_spawn(inject_delayed_reports, NULL);
    for (uint32_t i = 0; i < world.n_points && feature_is_enabled(WITH_SLOW_ACTIVATION); i++)
        threads[n++] = thread_spawn(inject_reregistration, &world.points[i]);
    for (uint32_t i = 0; i < world.n_points && feature_is_enabled(WITH_MISSED_LOCK); i++)
        if (world.points[i].max_stale_ms > 0)
            threads[n++] = thread_spawn(inject_missed_locks, &world.points[i]);
    for (;;) {
        if (thread_wait(&command_began, sim_now_us() + sim_between(0, 2 * gap_us)))
            thread_sleep(sim_spread(100, SECOND));
        const enum feature kind = feature_pick(ALL_FAULTS & ~FEATURE_BIT(WITH_MISSED_LOCK));
        if (sim_now_us() >= world.active_until_us || kind == FEATURE_COUNT || n + POINTS_MAX > ARRAY_LEN(threads))
            break;
        /* A fault of enforcement points may hit all of them at once, as a rollout does. */
        const bool is_at_point = injectors[kind].at_point != NULL;
        const uint32_t first = sim_below(world.n_points), count = is_at_point && sim_chance(30) ? world.n_points : 1;
        for (uint32_t i = 0; i < count; i++, n++) {
            plans[n] = (struct fault){kind, is_at_point ? &world.points[(first + i) % world.n_points] : NULL};
            threads[n] = thread_spawn(inject_fault, &plans[n]);
        }
    }
    while (n > 0)
        thread_join(threads[--n]);
    lapse_client_free(operator);
}
