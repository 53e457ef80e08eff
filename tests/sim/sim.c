/* Runs one simulation. After the fault phase, a minority of the nodes may stay faulty, and the others must commit
 * entries. Then all faults are undone; every node must serve requests again, and all nodes must agree. */
#include "tests/sim/sim.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "raft/replica/replica_internal.h"
#include "tests/sim/attacker.h"
#include "tests/sim/backup.h"
#include "tests/sim/chaos.h"
#include "tests/sim/client.h"
#include "tests/sim/network.h"
#include "tests/sim/node.h"
#include "tests/sim/oracle/oracle.h"
#include "tests/sim/regions.h"
#include "tests/sim/reinstall.h"
#include "tests/sim/restore.h"
#include "tests/sim/timekeeper.h"
#include "tests/sim/workload/workload_enforcement.h"

/* Time after the fault phase within which the cluster must work normally. Elections take less than a second. */
#define RECOVERY_US (10 * SIM_SECOND)
/* Minimum time for which the run continues after the fault phase, so that overdue grants can expire. */
#define SETTLE_US (2 * SIM_SECOND)
/* Time for a membership change in progress to complete. */
#define MEMBERS_US (SIM_SECOND / 2)
/* Time for the receipts of all open barriers to be submitted and committed. */
#define BARRIERS_US (2 * SIM_SECOND)
/* Time allowed for a restored node to become the leader. The same time is then allowed for committing a command. */
#define RESTORE_US (2 * SIM_SECOND)
/* Time by which a cluster without faults is certainly ready. */
#define FIRST_LEADER_US (3 * SIM_SECOND)
/* Extra recovery time between regions, in one-way delays. Each election takes one or two timeouts and some round
 * trips. */
#define FAR_DELAYS 100
#define FAR_LENGTH 4
/* Time for which a majority may commit nothing while a minority is faulty, in addition to some election timeouts. */
#define PROGRESS_US (3 * SIM_SECOND)
#define PROGRESS_TIMEOUTS 12
/* Limit that detects a livelock; far more events than a normal run has. */
#define EVENTS_MAX 20000000u

const char *sim_break_name(enum sim_break broken)
{
    static const char *const names[BREAK_COUNT] = {
        "nothing", "durable",     "vote",     "order",  "expiry",    "read",        "chain",     "refusal",
        "level",   "unset-clock", "logout",   "groups", "epoch",     "account",     "outsiders", "claims",
        "unread",  "budget",      "task-end", "held",   "read-vote", "first-leader"};
    return names[broken];
}

/* Returns whether the oracle can still check this guarantee. */
static bool is_judged(const struct sim *sim, const char *guarantee)
{
    return !sim->has_diverged || strcmp(guarantee, STOP_FAILURE) == 0 || strcmp(guarantee, RESTORE_FAILURE) == 0;
}

void sim_fail(struct sim *sim, const char *guarantee, const char *format, ...)
{
    if (sim->failed || !is_judged(sim, guarantee)) {
        return;
    }
    sim->failed = true;
    int n = snprintf(sim->failure, sizeof(sim->failure), "%s at %" PRId64 ".%06" PRId64 " s: ", guarantee,
                     sim->now_us / SIM_SECOND, sim->now_us % SIM_SECOND);
    va_list args;
    va_start(args, format);
    vsnprintf(sim->failure + n, sizeof(sim->failure) - (size_t)n, format, args);
    va_end(args);
    if (sim->trace) {
        printf("VIOLATED: %s\n", sim->failure);
    }
}

uint64_t sim_hash_bytes(uint64_t hash, struct slice bytes)
{
    uint64_t word;
    size_t at = 0;
    for (; at + 8 <= bytes.len; at += 8) {
        memcpy(&word, bytes.data + at, 8);
        hash = sim_mix(hash, word);
    }
    word = bytes.len;
    for (; at < bytes.len; at++) {
        word = word << 8 | bytes.data[at];
    }
    return sim_mix(hash, word);
}

void sim_trace(struct sim *sim, uint64_t node, const char *what, uint64_t a, uint64_t b, uint64_t c)
{
    uint64_t hash = sim_mix(sim->trace_hash, (uint64_t)sim->now_us);
    hash = sim_mix(sim_mix(hash, node), sim_hash_bytes(0, slice_str(what)));
    sim->trace_hash = sim_mix(sim_mix(sim_mix(hash, a), b), c);
    if (sim->trace) {
        printf("%4" PRId64 ".%06" PRId64 " n%" PRIu64 " %-14s %" PRIu64 " %" PRIu64 " %" PRIu64 "\n",
               sim->now_us / SIM_SECOND, sim->now_us % SIM_SECOND, node, what, a, b, c);
    }
}

/* --- Random numbers ----------------------------------------------------------------------------------------------- */

uint64_t sim_below(struct sim *sim, uint64_t bound)
{
    return prng_below(&sim->prng, bound);
}

int64_t sim_between(struct sim *sim, int64_t low, int64_t high)
{
    CHECK(low <= high);
    return low + (int64_t)sim_below(sim, (uint64_t)(high - low) + 1);
}

bool sim_chance(struct sim *sim, uint32_t ppm)
{
    return ppm > 0 && sim_below(sim, 1000000) < ppm;
}

/* The result is a geometrically distributed number of whole means, plus a uniform fraction of one. */
int64_t sim_around(struct sim *sim, int64_t mean)
{
    int64_t value = 1 + (int64_t)sim_below(sim, (uint64_t)mean);
    for (int i = 0; i < 7 && sim_chance(sim, 350000); i++) {
        value += mean;
    }
    return value;
}

void sim_random_bytes(struct sim *sim, uint8_t *bytes, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        bytes[i] = (uint8_t)prng_next(&sim->prng);
    }
}

void sim_after(struct sim *sim, int64_t delay_us, event_cb run, void *arg, uint64_t tag)
{
    events_add(&sim->events, (struct event){.at_us = sim->now_us + delay_us, .run = run, .arg = arg, .tag = tag});
}

/* --- Phases of a run ---------------------------------------------------------------------------------------------- */

static void run_until(struct sim *sim, int64_t until_us)
{
    struct event event;
    while (!sim->failed && events_next_us(&sim->events) <= until_us && events_take(&sim->events, &event)) {
        sim->now_us = event.at_us;
        event.run(event.arg, event.tag);
        if (++sim->n_events > EVENTS_MAX) {
            sim_fail(sim, "liveness", "the run makes no progress, probably because of a busy loop");
        }
    }
    if (!sim->failed) {
        sim->now_us = until_us;
    }
}

/* Runs until `ready` returns true. Returns false if `until_us` is reached first. */
static bool run_until_ready(struct sim *sim, int64_t until_us, bool (*ready)(struct sim *sim))
{
    while (!sim->failed && !ready(sim)) {
        if (sim->now_us >= until_us) {
            return false;
        }
        run_until(sim, sim->now_us + 10 * SIM_MILLISECOND);
    }
    return true;
}

static bool has_leader(struct sim *sim)
{
    return nodes_leader(sim) != NULL;
}

static bool knows_time(struct sim *sim)
{
    return timekeeper_is_content(sim->timekeeper);
}

static bool serves_again(struct sim *sim)
{
    return clients_probed(sim->clients);
}

static bool has_converged(struct sim *sim)
{
    return oracle_has_converged(sim->oracle);
}

static bool has_no_open_barrier(struct sim *sim)
{
    return oracle_barriers_are_done(sim->oracle);
}

static void append_noop(struct sim_node *node, void *arg, uint64_t tag)
{
    struct log_position position;
    (void)arg;
    (void)tag;
    if (lapse_is_ok(replica_append_noop(node->replica, &position, NULL))) {
        sim_trace(node->sim, node->id, "no-op", position.index, 0, 0);
    }
}

/* Makes each leader append an entry, and returns the highest commit index among the nodes outside the set `faulty`. */
static uint64_t probe_commits(struct sim *sim, uint32_t faulty)
{
    uint64_t commit = 0;
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        struct replica_status status;
        if (node_call(sim->nodes[i], append_noop, NULL, 0) && (faulty & 1u << i) == 0) {
            replica_get_status(sim->nodes[i]->replica, &status);
            commit = max_u64(commit, status.commit_index);
        }
    }
    return commit;
}

/* Returns whether the cluster is new and rightly waits for a member of the bit set `faulty`. That requires that no
 * other node has an entry of a leader, and that one of them has received nothing from that member since it started. */
static bool awaits_initial_member(const struct sim *sim, uint32_t faulty)
{
    bool is_missing = false;
    for (uint32_t i = 0; i < sim->n_voters; i++) {
        struct replica_status status;
        if ((faulty & 1u << i) != 0 || !sim->nodes[i]->up)
            continue;
        replica_get_status(sim->nodes[i]->replica, &status);
        if (status.last_index > BOOTSTRAP_ENTRIES)
            return false;
        for (uint32_t k = 0; k < sim->n_voters; k++)
            is_missing |= (faulty & 1u << k) != 0 && !replica_has_contact(sim->nodes[i]->replica, k + 1, INT64_MAX);
    }
    return is_missing;
}

/* Returns the bit set of the nodes that refuse to start. */
static uint32_t get_lost_nodes(const struct sim *sim)
{
    uint32_t lost = 0;
    for (uint32_t i = 0; i < sim->n_nodes; i++)
        lost |= (uint32_t)sim->nodes[i]->lost << i;
    return lost;
}

/* Replaces all faults with persistent faults of a minority. The other nodes must then commit entries (G11). */
static void run_with_faulty_minority(struct sim *sim)
{
    /* Begin during a change of the members, if one occurs soon. */
    const int64_t latest_us = sim->now_us + (sim->profile->weights[FAULT_MEMBERS] != 0 ? 3 * SIM_SECOND : 0);
    for (const uint64_t n = sim->member_changes; sim->member_changes == n && !sim->failed && sim->now_us < latest_us;) {
        run_until(sim, sim->now_us + SIM_MILLISECOND / 2);
    }
    const uint32_t faulty = chaos_fail_minority(sim->chaos);
    const int64_t gap_us = PROGRESS_US + PROGRESS_TIMEOUTS * sim->profile->election_timeout_ms * SIM_MILLISECOND;
    const int64_t until_us = sim->now_us + gap_us + 2 * SIM_SECOND;
    int64_t progress_us = sim->now_us;
    for (uint64_t commit = probe_commits(sim, faulty); faulty != 0 && !sim->failed && sim->now_us < until_us;) {
        run_until(sim, sim->now_us + 100 * SIM_MILLISECOND);
        const uint64_t latest = probe_commits(sim, faulty);
        progress_us = latest > commit || awaits_initial_member(sim, faulty) ? sim->now_us : progress_us;
        commit = max_u64(commit, latest);
        if (sim->now_us - progress_us > gap_us) {
            const struct sim_node *leader = nodes_leader(sim);
            sim_fail(sim, "liveness", "nothing is committed for %" PRId64 " ms, although a majority works, and %s",
                     gap_us / SIM_MILLISECOND,
                     leader == NULL       ? "there is no leader"
                     : leader->disk_hangs ? "the leader's disk hangs"
                                          : "there is a leader");
        }
    }
}

/* Returns false if the cluster can never form, because it has lost an initial member before its first election. */
static bool run_recovery(struct sim *sim)
{
    sim_trace(sim, 0, "heal", 0, 0, 0);
    /* Between regions, the election timeout is 20 one-way delays. A configured timeout needs the same extra time. */
    const int64_t slower_ms = max_i64((int64_t)sim->profile->election_timeout_ms - 150, 0);
    int64_t far_us = FAR_DELAYS * (sim->distance_us + slower_ms * SIM_MILLISECOND / 20);
    int64_t until_us = sim->now_us + RECOVERY_US + far_us;
    int64_t settled_us = sim->now_us + SETTLE_US;
    chaos_heal(sim->chaos);
    if (!run_until_ready(sim, until_us, has_leader)) {
        if (awaits_initial_member(sim, get_lost_nodes(sim))) {
            return false;
        }
        sim_fail(sim, "liveness", "10 s after all faults ended, the cluster has no leader");
    }
    run_until(sim, sim->now_us + MEMBERS_US);
    if (!run_until_ready(sim, until_us, knows_time)) {
        sim_fail(sim, "liveness", "10 s after all faults ended, cluster time is still unverified");
    }
    clients_probe(sim->clients);
    if (!run_until_ready(sim, until_us, serves_again)) {
        sim_fail(sim, "liveness", "10 s after all faults ended, not every node serves a write and a read");
    }
    sim->quiet_at_us = sim->now_us + SIM_SECOND + far_us / 10;
    clients_stop(sim->clients);
    run_until(sim, max_i64(sim->now_us, settled_us));
    if (!run_until_ready(sim, max_i64(sim->now_us, sim->quiet_at_us) + BARRIERS_US + far_us, has_no_open_barrier)) {
        sim_fail(sim, "liveness", "a barrier is still open after all faults have ended");
    }
    (void)run_until_ready(sim, max_i64(sim->now_us, until_us) + SETTLE_US, has_converged);
    if (!sim->failed) {
        oracle_check_converged(sim->oracle);
    }
    return true;
}

/* Checks that a newly preferred node soon becomes the leader and then remains the leader, whatever happened before. */
static void check_preferred(struct sim *sim)
{
    struct sim_node *wanted = sim->nodes[sim_below(sim, sim->n_voters)];
    int64_t since_ms = store_time_ms(replica_store(wanted->replica)), until_us = sim->now_us + 6 * SIM_SECOND;
    while (!sim->failed &&
           (!timekeeper_prefers(sim->timekeeper, wanted->id, since_ms) || nodes_leader(sim) != wanted)) {
        run_until(sim, sim->now_us + 10 * SIM_MILLISECOND);
        if (sim->now_us > until_us) {
            sim_fail(sim, "liveness", "6 s after node %" PRIu64 " became the preferred leader, it is not the leader",
                     wanted->id);
        }
    }
    for (until_us = sim->now_us + 4 * SIM_SECOND; !sim->failed && sim->now_us < until_us;) {
        run_until(sim, sim->now_us + 10 * SIM_MILLISECOND);
        if (nodes_leader(sim) != wanted) {
            sim_fail(sim, "liveness", "the preferred node %" PRIu64 " has transferred leadership", wanted->id);
        }
    }
}

static void run_restore(struct sim *sim)
{
    if (!restore_begin(sim)) {
        return;
    }
    run_until(sim, sim->now_us + RESTORE_US);
    restore_open(sim);
    run_until(sim, sim->now_us + RESTORE_US);
    if (!sim->failed) {
        restore_check(sim);
    }
}

static void draw_world(struct sim *sim, const struct sim_options *options)
{
    const struct profile *chosen = profile_at(sim_below(sim, profile_count()));
    sim->drawn = *(options->profile != NULL ? options->profile : chosen);
    sim->profile = &sim->drawn;
    profile_draw(sim, &sim->drawn);
    uint64_t size = sim_below(sim, 100);
    sim->quiet_at_us = sim->profile->fault_gap_us == 0 ? FIRST_LEADER_US : INT64_MAX;
    sim->n_voters = sim->profile->newcomers > 0 ? 3 : size < 4 ? 1 : size < 80 ? 3 : 5;
    if (sim->profile->voters != 0) {
        sim->n_voters = sim->profile->voters;
    }
    sim->n_nodes = sim->n_voters + sim->profile->newcomers;
    sim->n_voters_min = sim->profile->voters_min != 0 ? sim->profile->voters_min : sim->n_voters;
    sim_trace(sim, 0, "nodes-voters", sim->n_nodes, sim->n_voters, sim->n_voters_min);
    sim_trace(sim, 0, "timers", sim->profile->election_timeout_ms, sim->profile->heartbeat_ms,
              (uint64_t)sim->profile->fault_length_us / 1000);
    sim->oracle = oracle_new(sim);
    nodes_new(sim);
    sim->regions = regions_new(sim);
    sim->network = network_new(sim);
    sim->clients = clients_new(sim);
    sim->backups = backups_new(sim);
    enforcement_workload_start(sim);
    sim->chaos = chaos_new(sim);
    sim->timekeeper = timekeeper_new(sim);
    sim->attacker = attacker_new(sim);
    sim->reinstall = reinstall_new(sim);
}

static void destroy_world(struct sim *sim)
{
    nodes_free(sim);
    events_free(&sim->events);
    clients_free(sim->clients);
    backups_free(sim->backups);
    chaos_free(sim->chaos);
    timekeeper_free(sim->timekeeper);
    attacker_free(sim->attacker);
    reinstall_free(sim->reinstall);
    network_free(sim->network);
    regions_free(sim->regions);
    oracle_free(sim->oracle);
}

static void fill_result(const struct sim *sim, struct sim_result *result)
{
    struct oracle_counts counts;
    oracle_counts(sim->oracle, &counts);
    *result = (struct sim_result){.failed = sim->failed,
                                  .profile = sim->profile->name,
                                  .trace_hash = sim->trace_hash,
                                  .n_events = sim->n_events,
                                  .commands = counts.commands,
                                  .revisions = counts.revisions,
                                  .acknowledged = counts.acknowledged,
                                  .reads = counts.reads,
                                  .elections = counts.elections,
                                  .early_elections = sim->early_elections,
                                  .wrong_hints = sim->wrong_hints,
                                  .snapshots = counts.snapshots,
                                  .backups = counts.backups,
                                  .barriers = counts.barriers,
                                  .virtual_us = sim->now_us};
    oracle_governance_counts(sim->oracle, &result->governance);
    memcpy(result->failure, sim->failure, sizeof(result->failure));
}

void sim_run(const struct sim_options *options, struct sim_result *result)
{
    struct sim sim = {
        .seed = options->seed, .prng = {options->seed}, .broken = options->broken, .trace = options->trace};
    sim.trace_hash = options->seed;
    draw_world(&sim, options);
    int64_t length_us = sim_between(&sim, 5 * SIM_SECOND, 15 * SIM_SECOND);
    if (sim.distance_us != 0) {
        length_us *= FAR_LENGTH; /* Faults and elections take longer between regions. */
    }
    if (options->virtual_us != 0) {
        length_us = options->virtual_us;
    }
    for (uint32_t i = 0; i < sim.n_nodes && !sim.failed; i++) {
        node_start(sim.nodes[i]);
    }
    run_until(&sim, length_us);
    if (!sim.failed && sim.profile->is_drawn && sim_chance(&sim, 700000)) {
        run_with_faulty_minority(&sim);
    }
    const bool has_formed = sim.failed || sim.has_diverged || run_recovery(&sim);
    if (!sim.failed && sim.profile->prefers) {
        check_preferred(&sim);
    }
    if (!sim.failed && has_formed && sim.profile->restores) {
        run_restore(&sim);
    }
    for (uint32_t i = 0; i < sim.n_nodes; i++) {
        node_count(sim.nodes[i]);
    }
    fill_result(&sim, result);
    destroy_world(&sim);
}
