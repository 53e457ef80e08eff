/* The rules for leases, cluster time and revisions. See guard_state.h.
 *
 * Each rule errs only on the safe side:
 * - A lease is measured from the ping, so any delay shortens it.
 * - Revisions only increase, so a lagging node, its snapshot or a rolled-back cluster cannot bring a grant back.
 * - Cluster time is assumed to advance as fast as possible, so a grant expires up to one round trip early, but never
 *   late. */
#include "client/lib/guard/view/guard_state.h"

#include <string.h>

#include "base/check.h"
#include "base/drift.h"
#include "base/minmax.h"

void guard_state_init(struct guard_state *state)
{
    *state = (struct guard_state){.next_ping = 1};
}

void guard_state_connected(struct guard_state *state)
{
    CHECK(!state->fenced);
    guard_state_disconnected(state);
}

bool guard_state_registered(struct guard_state *state, uint64_t admitted_revision, uint64_t registration_revision)
{
    if (state->admitted_revision == 0)
        state->admitted_revision = admitted_revision;
    return registration_revision <= state->admitted_revision;
}

void guard_state_disconnected(struct guard_state *state)
{
    state->resyncing = false;
    memset(state->pings, 0, sizeof state->pings);
}

void guard_state_ended(struct guard_state *state, bool fenced)
{
    *state =
        (struct guard_state){.next_ping = state->next_ping, .fenced = fenced || state->fenced, .known = state->known};
}

/* --- Leases and time ---------------------------------------------------------------------------------------------- */

void guard_state_restore_ping(struct guard_state *state, uint64_t sequence, int64_t sent_us)
{
    state->pings[sequence % GUARD_PINGS].sequence = sequence;
    state->pings[sequence % GUARD_PINGS].sent_us = sent_us;
}

uint64_t guard_state_ping(struct guard_state *state, int64_t now_us)
{
    uint64_t sequence = state->next_ping++;
    guard_state_restore_ping(state, sequence, now_us);
    return sequence;
}

/* Updates cluster time from a pong. The latest value is used even if an earlier pong gave a tighter bound, because
 * cluster time can jump forward when the whole cluster restarts. A pong that does not renew the lease never sets the
 * time back: a restarted cluster may not have established its time yet, while the guard's older lease is still
 * valid. */
static void update_cluster_time(struct guard_state *state, int64_t time_us, int64_t sent_us, bool is_renewed)
{
    if (time_us <= 0 || (state->time_us != 0 && sent_us < state->time_at_us) ||
        (!is_renewed && state->time_us != 0 && time_us < state->time_us + sent_us - state->time_at_us))
        return;
    state->time_us = time_us;
    state->time_at_us = sent_us;
}

void guard_state_pong(struct guard_state *state, uint64_t sequence, uint32_t ttl_ms, int64_t time_us)
{
    const uint32_t slot = (uint32_t)(sequence % GUARD_PINGS);
    if (sequence == 0 || state->pings[slot].sequence != sequence)
        return;
    state->pings[slot].sequence = 0;
    update_cluster_time(state, time_us, state->pings[slot].sent_us, ttl_ms > 0);
    if (ttl_ms > 0) {
        const int64_t until_us = state->pings[slot].sent_us + (int64_t)ttl_ms * 1000;
        if (until_us > state->valid_until_us)
            state->valid_until_us = until_us;
        if (state->pings[slot].sent_us > state->last_contact_us)
            state->last_contact_us = state->pings[slot].sent_us;
    }
}

void guard_state_reach(struct guard_state *state, int64_t time_ms)
{
    state->reached_ms = max_i64(state->reached_ms, min_i64(time_ms, INT64_MAX / 1000)); /* The range of a pong. */
}

/* --- Revisions ---------------------------------------------------------------------------------------------------- */

enum guard_history guard_state_epoch(struct guard_state *state, uint64_t epoch, bool is_signed)
{
    struct guard_known *known = &state->known;
    if (known->epoch == 0 || epoch == known->epoch)
        return GUARD_HISTORY_CONTINUES;
    if (epoch < known->epoch)
        return GUARD_HISTORY_EARLIER;
    if (!is_signed)
        return GUARD_HISTORY_UNSIGNED;
    *known = (struct guard_known){.epoch = epoch};
    return GUARD_HISTORY_RESTORED;
}

static void move_to(struct guard_state *state, uint64_t epoch, uint64_t revision)
{
    struct guard_known *known = &state->known;
    state->epoch = epoch;
    state->revision = revision;
    if (epoch != known->epoch || revision != known->revision)
        *known = (struct guard_known){.epoch = epoch, .revision = revision};
}

void guard_state_hash(struct guard_state *state, uint64_t epoch, uint64_t revision, const uint8_t *hash)
{
    struct guard_known *known = &state->known;
    if (epoch != known->epoch || revision != known->revision)
        return;
    memcpy(known->hash, hash, sizeof known->hash);
    known->has_hash = true;
}

/* Returns whether an event or progress message is valid now. Both must follow a complete snapshot of the same epoch. */
static bool follows_snapshot(const struct guard_state *state, uint64_t epoch)
{
    return state->complete && !state->resyncing && epoch == state->epoch;
}

enum guard_order guard_state_order(const struct guard_state *state, uint64_t delivered, uint64_t epoch,
                                   uint64_t revision, bool is_event)
{
    if (!follows_snapshot(state, epoch) || revision < delivered || (is_event && revision == delivered))
        return GUARD_ORDER_INVALID;
    CHECK(delivered <= state->revision);
    return revision > state->revision ? GUARD_ORDER_NEW : GUARD_ORDER_REPEATED;
}

bool guard_state_event(struct guard_state *state, uint64_t epoch, uint64_t revision)
{
    if (!follows_snapshot(state, epoch) || revision <= state->revision)
        return false;
    move_to(state, epoch, revision);
    return true;
}

bool guard_state_progress(struct guard_state *state, uint64_t epoch, uint64_t revision)
{
    if (!follows_snapshot(state, epoch) || revision < state->revision)
        return false;
    move_to(state, epoch, revision);
    return true;
}

void guard_state_resync(struct guard_state *state)
{
    state->resyncing = state->complete;
}

/* Returns whether the position is at or after the latest position that any instance has received. */
static bool continues_history(const struct guard_state *state, uint64_t epoch, uint64_t revision)
{
    const struct guard_known *known = &state->known;
    return known->epoch == 0 || (epoch == known->epoch && revision >= known->revision);
}

bool guard_state_snapshot_end(struct guard_state *state, uint64_t epoch, uint64_t revision)
{
    if ((state->complete && !state->resyncing) || !continues_history(state, epoch, revision))
        return false;
    move_to(state, epoch, revision);
    state->complete = true;
    state->resyncing = false;
    return true;
}

void guard_state_receive(struct guard_state *state)
{
    if (state->complete && state->revision > state->received)
        state->received = state->revision;
}

void guard_state_enforce(struct guard_state *state, uint64_t revision)
{
    if (revision > state->received)
        revision = state->received;
    if (revision > state->enforced)
        state->enforced = revision;
}

/* --- Queries ------------------------------------------------------------------------------------------------------ */

enum guard_phase guard_state_phase(const struct guard_state *state, int64_t now_us)
{
    if (state->fenced)
        return GUARD_FENCED;
    if (!state->complete || state->valid_until_us == 0)
        return GUARD_STARTING;
    return now_us < state->valid_until_us ? GUARD_DECIDING : GUARD_STALE;
}

int64_t guard_state_time_ms(const struct guard_state *state, int64_t now_us)
{
    if (state->time_us == 0)
        return INT64_MAX;
    int64_t passed_us = now_us > state->time_at_us ? now_us - state->time_at_us : 0;
    return max_i64((state->time_us + drift_most_us(passed_us) + 999) / 1000, state->reached_ms);
}

int64_t guard_state_staleness_ms(const struct guard_state *state, int64_t now_us)
{
    if (state->last_contact_us == 0)
        return -1;
    return now_us > state->last_contact_us ? (now_us - state->last_contact_us) / 1000 : 0;
}

int64_t guard_state_valid_for_ms(const struct guard_state *state, int64_t now_us)
{
    return guard_state_phase(state, now_us) == GUARD_DECIDING ? (state->valid_until_us - now_us) / 1000 : 0;
}
