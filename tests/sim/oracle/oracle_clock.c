/* Compares cluster time with true time (G3).
 *
 * No single clock shows cluster time, so it is observed through its effects. An applied entry gives a lower bound, and
 * the response to a read gives an upper bound. Between two observations, cluster time must advance like a clock whose
 * error is within the permitted drift:
 *
 *       ms ^            .' at most           A failover that resets, freezes or jumps cluster time leaves the corridor.
 *          |         .'  .'
 *          |       o'  .'  at least          SLACK_MS covers what a correct cluster can lose in a leader change:
 *          |        .x'                      the delay of the fastest frame that carried the time to the next leader.
 *          +-----------------------> us
 *
 * The corridor applies while a majority has known cluster time without interruption. After an interruption, cluster
 * time may be derived from the wall clocks again. If the wall clocks are correct, cluster time must always stay close
 * to them. */
#include "tests/sim/oracle/oracle_internal.h"

#include <inttypes.h>

#include "base/minmax.h"
#include "tests/sim/node.h"

#define SLACK_MS 300
/* A new leader without its own estimate takes a voter's upper bound, which may be off by VAGUE_MS, and adds the round
 * trip of that vote. It may therefore be ahead by the sum of both. */
#define HANDOVER_ERROR_MS 150
/* Estimates of cluster time that differ by more than this are too imprecise to check. The value is less than
 * SLACK_MS. */
#define VAGUE_MS 200
/* After cluster time was lost, a new leader with an imprecise estimate continues from its upper bound, so it may be
 * ahead but never behind. The bounds differ by the delay of frames in a paused process or a cut link. That delay is at
 * most the longest fault, which is this multiple of the mean (sim_around), or a longer pause of all nodes. */
#define MAX_DELAY_FACTOR 8
/* Time for which the nodes must agree on cluster time, after it was lost, before the checks resume. By then,
 * partitioned nodes with a better estimate have rejoined and adopted the new time. */
#define RESYNC_US (3 * SIM_SECOND)

void clock_model_init(struct clock_model *model, struct sim *sim)
{
    *model = (struct clock_model){.sim = sim};
}

/* Returns a node's upper bound of cluster time, or INT64_MAX if it has none. */
static int64_t estimate_of(const struct sim_node *node)
{
    struct replica_status status = {0};
    if (node->up) {
        replica_get_status(node->replica, &status);
    }
    return status.time_ms == 0 ? INT64_MAX : status.time_ms;
}

/* Returns whether every majority of voters includes a node that knows cluster time. A node whose bound is far above the
 * others does not count, because it has received only delayed frames, from which a new leader cannot continue
 * exactly. */
static bool majority_knows(const struct sim *sim, bool *agree)
{
    uint32_t ignorant = 0, vague = 0;
    int64_t best_ms = INT64_MAX;
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        int64_t estimate_ms = estimate_of(sim->nodes[i]);
        best_ms = estimate_ms < best_ms ? estimate_ms : best_ms;
    }
    for (uint32_t i = 0; i < sim->n_nodes; i++) {
        int64_t estimate_ms = estimate_of(sim->nodes[i]);
        ignorant += estimate_ms == INT64_MAX;
        vague += estimate_ms != INT64_MAX && estimate_ms > best_ms + VAGUE_MS;
    }
    *agree = vague == 0;
    return 2 * (ignorant + vague) < sim->n_voters_min;
}

void clock_model_recount(struct clock_model *model)
{
    bool agree;
    if (!majority_knows(model->sim, &agree)) {
        model->anchored = model->has_low = model->has_high = false;
        model->lost_us = model->sim->now_us;
    }
}

static bool try_anchor(struct clock_model *model)
{
    bool agree;
    int64_t now_us = model->sim->now_us;
    if (model->anchored) {
        return true;
    }
    if (!majority_knows(model->sim, &agree) || !agree) {
        model->lost_us = model->lost_us == 0 ? 0 : now_us;
    } else if (model->lost_us == 0 || now_us - model->lost_us > RESYNC_US) {
        model->anchored = true;
        model->anchored_us = now_us;
    }
    return model->anchored;
}

static int64_t drift_of(const struct clock_model *model, int64_t span_us)
{
    return span_us * model->sim->profile->drift_ppm / 1000000 / 1000;
}

/* Returns the error that may have accumulated since `anchored_us`, because successive leaders have clocks with
 * different drifts. */
static int64_t tolerance_ms(const struct clock_model *model)
{
    return SLACK_MS + 2 * drift_of(model, model->sim->now_us - model->anchored_us);
}

int64_t clock_model_due_ms(const struct clock_model *model, int64_t at_us)
{
    const struct profile *profile = model->sim->profile;
    if (profile->wall_step_ms != 0) {
        return INT64_MIN;
    }
    return SIM_EPOCH_WALL_MS + at_us / 1000 - profile->wall_skew_ms - drift_of(model, at_us) - SLACK_MS;
}

void clock_model_set(struct clock_model *model, int64_t slow_until_ms)
{
    model->anchored = model->has_low = model->has_high = false;
    model->lost_us = model->sim->now_us;
    model->slow = slow_until_ms != 0;
}

int64_t clock_model_low_ms(const struct clock_model *model, int64_t at_us)
{
    if (!model->has_low || at_us < model->low_us) {
        return INT64_MIN;
    }
    int64_t span_us = at_us - model->low_us;
    return model->low_ms + span_us / (model->slow ? 2000 : 1000) - drift_of(model, span_us) - tolerance_ms(model);
}

static int64_t high_ms_now(const struct clock_model *model)
{
    if (!model->has_high) {
        return INT64_MAX;
    }
    int64_t span_us = model->sim->now_us - model->high_us;
    return model->high_ms + span_us / 1000 + drift_of(model, span_us) + tolerance_ms(model) + HANDOVER_ERROR_MS;
}

/* Checks that cluster time is not ahead of the wall clocks. Correct wall clocks differ from true time only by their
 * skew, and so does a cluster time that is derived from them. */
static void check_against_wall_clocks(struct clock_model *model, int64_t time_ms, int64_t estimated_ms)
{
    const struct profile *profile = model->sim->profile;
    if (profile->wall_step_ms != 0) {
        return;
    }
    int64_t truth_ms = SIM_EPOCH_WALL_MS + model->sim->now_us / 1000;
    if (model->first_us == 0) {
        model->first_us = model->sim->now_us;
    }
    /* The first leader reads the wall clocks from frames, and a delayed frame puts cluster time ahead by its delay. */
    int64_t slack_ms = max_i64(SLACK_MS, model->first_us / 1000);
    int64_t bound = profile->wall_skew_ms + drift_of(model, model->sim->now_us) + slack_ms + estimated_ms;
    if (model->lost_us != 0) {
        bound += max_i64(MAX_DELAY_FACTOR * profile->fault_length_us, model->sim->longest_pause_us) / 1000;
    }
    if (time_ms > truth_ms + bound) {
        sim_fail(model->sim, "G3", "cluster time is %" PRId64 " ms ahead of every wall clock", time_ms - truth_ms);
    }
}

void clock_model_at_least(struct clock_model *model, int64_t time_ms)
{
    check_against_wall_clocks(model, time_ms, 0);
    if (!try_anchor(model)) {
        return;
    }
    if (time_ms > high_ms_now(model)) {
        sim_fail(model->sim, "G3", "cluster time jumps ahead: an entry's time is %" PRId64 " ms past what clocks allow",
                 time_ms - high_ms_now(model));
        return;
    }
    if (time_ms - SLACK_MS > clock_model_low_ms(model, model->sim->now_us)) {
        model->has_low = true;
        model->low_us = model->sim->now_us;
        model->low_ms = time_ms;
    }
}

void clock_model_at_most(struct clock_model *model, int64_t time_ms, int64_t estimated_ms)
{
    check_against_wall_clocks(model, time_ms, estimated_ms);
    if (!try_anchor(model)) {
        return;
    }
    if (model->has_high && time_ms - estimated_ms > high_ms_now(model)) {
        sim_fail(model->sim, "G3", "cluster time jumps ahead: a read's time is %" PRId64 " ms past what clocks allow",
                 time_ms - estimated_ms - high_ms_now(model));
        return;
    }
    if (!model->has_high || time_ms + SLACK_MS < high_ms_now(model)) {
        model->has_high = true;
        model->high_us = model->sim->now_us;
        model->high_ms = time_ms;
    }
}
