#include "bench/profiles/faults.h"

#include "base/check.h"
#include "bench/relay/relay.h"

/* A fault lasts until the revocations that were due within this time after its start are complete. */
#define HOLD_MS 1500
#define HOLD_BRIEF_MS 200
/* How long a round waits for revocations after the last one was due. */
#define LATE_S_MAX 30
#define POLL_MS 10
#define STOP_TIMEOUT_MS 30000
#define SYNC_DELAY_MS 200
/* A round with pauses has this number of periods, each of which starts with a pause. */
#define PAUSE_PERIODS 3
#define PAUSE_PERIOD_MS 1000
#define PAUSE_MS 100
/* The time for which an unstable leader runs after each of its pauses. */
#define RESUME_MS 300

lapse_result faults_await_revocations(struct workload *workload, int64_t until_ns, struct lapse_error *error)
{
    const int64_t deadline_ns = workload_due_ns(workload, workload->n_revocations) + LATE_S_MAX * BENCH_NS_PER_S;
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < workload->n_revocations && workload_due_ns(workload, i) < until_ns;) {
        if (workload->ops->is_complete(workload, i)) {
            i++;
            continue;
        }
        result = bench_check_interrupted(error);
        if (lapse_is_ok(result))
            result = system_check(workload->bench->system, error);
        /* The workload counts the revocations that are still incomplete then. */
        if (!lapse_is_ok(result) || bench_now_ns() > deadline_ns)
            break;
        bench_pause_ms(POLL_MS);
    }
    return result;
}

/* Keeps the fault until its repair is due, and records that time. */
static lapse_result hold_fault(struct round *round, struct lapse_error *error)
{
    const int64_t hold_ns = (round->is_brief ? HOLD_BRIEF_MS : HOLD_MS) * BENCH_NS_PER_MS;
    const lapse_result result = faults_await_revocations(round->workload, bench_now_ns() + hold_ns, error);
    round->repair_ns = bench_now_ns();
    return result;
}

static struct system *system_of(const struct round *round)
{
    return round->workload->bench->system;
}

/* Keeps the count of the node's syncs, which a restart resets, and makes the relay refuse connections to the node. */
static void prepare_exit(struct round *round, uint32_t node)
{
    struct system *system = system_of(round);
    double syncs;
    if (system->kind->metric != NULL && lapse_is_ok(system->kind->metric(system, node, "syncs", &syncs, NULL)))
        round->exited_syncs += syncs;
    relay_refuse(system->relay, node);
}

static void kill_victim(struct round *round)
{
    struct system *system = system_of(round);
    prepare_exit(round, round->victim);
    round->fault_ns = bench_now_ns();
    process_kill(&system->nodes[round->victim - 1]);
}

static lapse_result run_kill(struct round *round, struct lapse_error *error)
{
    kill_victim(round);
    const lapse_result result = hold_fault(round, error);
    return lapse_is_ok(result) ? system_of(round)->kind->restart(system_of(round), round->victim, error) : result;
}

static lapse_result run_freeze(struct round *round, struct lapse_error *error)
{
    struct process *process = &system_of(round)->nodes[round->victim - 1];
    round->fault_ns = bench_now_ns();
    process_freeze(process);
    const lapse_result result = hold_fault(round, error);
    process_thaw(process);
    return result;
}

/* Freezes a leader after the followers' failure detectors have backed off. A pause raises their timeout to three times
 * its length. With the default settings, each pause is too short for an election, and the last one raises the timeout
 * to its maximum. */
static lapse_result run_unstable_leader(struct round *round, struct lapse_error *error)
{
    static const uint32_t pauses_ms[] = {30, 60};
    struct system *system = system_of(round);
    for (size_t i = 0; i < ARRAY_LEN(pauses_ms); i++) {
        process_freeze(&system->nodes[round->victim - 1]);
        bench_pause_ms(pauses_ms[i]);
        process_thaw(&system->nodes[round->victim - 1]);
        bench_pause_ms(RESUME_MS);
    }
    /* On a busy machine, a pause can last long enough for an election. */
    const lapse_result result = system->kind->leader(system, &round->victim, error);
    return lapse_is_ok(result) ? run_freeze(round, error) : result;
}

static lapse_result run_partition(struct round *round, struct lapse_error *error)
{
    struct system *system = system_of(round);
    lapse_result result = relay_partition(system->relay, round->victim, system->nodes[round->victim - 1].pid, error);
    round->fault_ns = bench_now_ns();
    if (lapse_is_ok(result))
        result = hold_fault(round, error);
    relay_heal(system->relay);
    return result;
}

static lapse_result run_path_cut(struct round *round, struct lapse_error *error)
{
    struct relay *relay = system_of(round)->relay;
    round->fault_ns = bench_now_ns();
    relay_cut_clients(relay, round->victim);
    const lapse_result result = hold_fault(round, error);
    relay_heal(relay);
    return result;
}

static lapse_result run_pauses(struct round *round, struct lapse_error *error)
{
    struct process *process = &system_of(round)->nodes[round->victim - 1];
    round->fault_ns = bench_now_ns();
    for (int i = 0; i < (round->is_brief ? 1 : PAUSE_PERIODS); i++) {
        process_freeze(process);
        bench_pause_ms(PAUSE_MS);
        process_thaw(process);
        bench_pause_ms(PAUSE_PERIOD_MS - PAUSE_MS);
    }
    round->repair_ns = bench_now_ns();
    return system_check(system_of(round), error);
}

/* Stops a node with SIGTERM, starts it again, and waits until it has caught up. */
static lapse_result restart_gracefully(struct round *round, uint32_t node, struct lapse_error *error)
{
    struct system *system = system_of(round);
    prepare_exit(round, node);
    process_end(&system->nodes[node - 1], STOP_TIMEOUT_MS);
    return system->kind->restart(system, node, error);
}

static lapse_result run_rolling_restart(struct round *round, struct lapse_error *error)
{
    struct system *system = system_of(round);
    lapse_result result = lapse_ok();
    round->fault_ns = bench_now_ns();
    for (uint32_t node = 1, leader = 0; node <= system->n_nodes && lapse_is_ok(result); node++) {
        result = system->kind->leader(system, &leader, error);
        round->required_elections += leader == node;
        if (lapse_is_ok(result))
            result = restart_gracefully(round, node, error);
    }
    round->repair_ns = bench_now_ns();
    return result;
}

/* The filter that delays the syncs also adds latency without a delay, so the nodes get it only for this fault. */
static lapse_result prepare_slow_disks(struct workload *workload, struct lapse_error *error)
{
    struct system *system = workload->bench->system;
    lapse_result result = lapse_ok();
    cluster_intercept_syncs(system);
    for (uint32_t node = 1; node <= system->n_nodes && lapse_is_ok(result); node++)
        result = restart_gracefully(&(struct round){.workload = workload}, node, error);
    return result;
}

static lapse_result run_slow_disks(struct round *round, struct lapse_error *error)
{
    struct system *system = system_of(round);
    const int64_t start_ns = bench_now_ns();
    cluster_delay_syncs(system, SYNC_DELAY_MS);
    lapse_result result = hold_fault(round, error);
    /* The leader can have changed because of the slow disks. */
    if (lapse_is_ok(result))
        result = system->kind->leader(system, &round->victim, error);
    if (lapse_is_ok(result)) {
        kill_victim(round);
        result = hold_fault(round, error);
    }
    cluster_delay_syncs(system, 0);
    round->fault_ns = start_ns;
    return lapse_is_ok(result) ? system->kind->restart(system, round->victim, error) : result;
}

/* A follower detects a silent leader more slowly for a minute after it has been partitioned or restarted, so the faults
 * that silence the leader come first, except for the one that measures the slow detection. */
const struct fault faults[] = {
    {"none", "No fault", FAULTS_OF_PEERS, VICTIM_NONE, TARGET_NO_FAULT},
    {"leader-frozen", "Leader frozen", FAULTS_OF_PEERS, VICTIM_LEADER, TARGET_FREEZE, 180, .run = run_freeze},
    {"leader-partitioned", "Leader partitioned", FAULTS_OF_IDLE, VICTIM_LEADER, TARGET_FREEZE, 180,
     .run = run_partition},
    {"follower-frozen", "Follower frozen", FAULTS_OF_IDLE, VICTIM_FOLLOWER, TARGET_FREEZE, 100, .run = run_freeze},
    {"follower-partitioned", "Follower partitioned", FAULTS_OF_IDLE, VICTIM_FOLLOWER, TARGET_FREEZE, 100,
     .run = run_partition},
    {"follower-pauses", "Follower pauses", FAULTS_OF_IDLE, VICTIM_FOLLOWER, TARGET_FREEZE, 120, .run = run_pauses},
    {"path-cut", "Path cut", FAULTS_OF_PRODUCTION, VICTIM_PATH, TARGET_FREEZE, 50, .run = run_path_cut},
    {"leader-killed", "Leader killed", FAULTS_OF_PEERS, VICTIM_LEADER, TARGET_KILL, 90, .run = run_kill},
    {"follower-killed", "Follower killed", FAULTS_OF_IDLE, VICTIM_FOLLOWER, TARGET_KILL, 50, .run = run_kill},
    {"leader-unstable", "Unstable leader frozen", FAULTS_OF_PRODUCTION, VICTIM_LEADER, TARGET_FREEZE, 280,
     .run = run_unstable_leader},
    {"rolling-restart", "Rolling restart", FAULTS_OF_PRODUCTION, VICTIM_NONE, TARGET_NONE, .is_long = true,
     .run = run_rolling_restart},
    {"slow-disk", "Slow disks, leader killed", FAULTS_OF_PRODUCTION, VICTIM_LEADER, TARGET_NONE, .is_long = true,
     .sync_delay_ms = SYNC_DELAY_MS, .prepare = prepare_slow_disks, .run = run_slow_disks},
    {0},
};
