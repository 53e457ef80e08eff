#include "base/turns.h"

#include <uv.h>

#include "base/check.h"
#include "base/limits.h"
#include "base/minmax.h"

/* The debt that an owner repays in one round. Skipping an owner takes far less time than this. */
#define QUANTUM_NS (20u * 1000)
/* A debt is limited, because a measured duration includes any time for which the thread was descheduled. */
#define DEBT_NS_MAX (100u * 1000 * 1000)

void turns_init(struct turns *turns)
{
    *turns = (struct turns){.owner = TURN_EXEMPT};
    fair_queue_init(&turns->waiting);
}

uint32_t turns_owner(const char *name)
{
    const uint32_t owner = fair_queue_owner(slice_str(name));
    return owner == TURN_EXEMPT ? owner + 1 : owner;
}

/* --- Measuring ---------------------------------------------------------------------------------------------------- */

static uint32_t *find_debt_ns(struct turns *turns, uint32_t owner)
{
    struct turn_debt *debt = &turns->debts[owner % ARRAY_LEN(turns->debts)];
    if (debt->owner != owner)
        *debt = (struct turn_debt){.owner = owner};
    return &debt->ns;
}

/* Reduces the owner's debt by a quantum. Returns false, and changes nothing, if the debt is smaller. */
static bool repay_quantum(struct turns *turns, uint32_t owner)
{
    uint32_t *debt_ns = find_debt_ns(turns, owner);
    if (*debt_ns < QUANTUM_NS)
        return false;
    *debt_ns -= QUANTUM_NS;
    return true;
}

bool turns_begin(struct turns *turns, uint32_t owner)
{
    CHECK(owner != TURN_EXEMPT);
    if (turns->owner != TURN_EXEMPT)
        return false;
    /* An owner with a larger debt runs only if no other owner is waiting, so that debt has delayed no other owner. */
    *find_debt_ns(turns, owner) %= QUANTUM_NS;
    turns->owner = owner;
    turns->measured_ns = uv_hrtime();
    return true;
}

void turns_measure(struct turns *turns)
{
    if (turns->owner == TURN_EXEMPT)
        return;
    const uint64_t elapsed_ns = uv_hrtime() - turns->measured_ns;
    uint32_t *debt_ns = find_debt_ns(turns, turns->owner);
    *debt_ns = (uint32_t)min_u64(*debt_ns + elapsed_ns, DEBT_NS_MAX);
    turns->measured_ns += elapsed_ns;
    turns->used_ns += elapsed_ns;
}

void turns_end(struct turns *turns)
{
    turns_measure(turns);
    turns->owner = TURN_EXEMPT;
}

bool turns_have_time(const struct turns *turns)
{
    return turns->used_ns < LIMIT_ITERATION_NS || turns->is_closed;
}

void turns_exhaust(struct turns *turns)
{
    turns->used_ns = max_u64(turns->used_ns, LIMIT_ITERATION_NS);
}

uint64_t turns_overrun_ns(const struct turns *turns)
{
    return turns_have_time(turns) ? 0 : min_u64(turns->used_ns - LIMIT_ITERATION_NS, DEBT_NS_MAX);
}

/* --- Scheduling --------------------------------------------------------------------------------------------------- */

void turns_queue(struct turns *turns, uint32_t owner, struct turn *turn)
{
    CHECK(owner != TURN_EXEMPT);
    if (!turn_is_waiting(turn))
        fair_queue_put(&turns->waiting, owner, &turn->entry);
}

void turns_run(struct turns *turns, uint32_t owner, struct turn *turn)
{
    if (turn_is_waiting(turn))
        return;
    if (owner == TURN_EXEMPT || turns->is_closed) {
        turn->run(turn);
    } else if (!turns_are_waiting(turns) && turns_have_time(turns) && turns_begin(turns, owner)) {
        turn->run(turn);
        turns_end(turns);
    } else {
        turns_queue(turns, owner, turn);
    }
}

void turns_cancel(struct turns *turns, struct turn *turn)
{
    if (turn_is_waiting(turn))
        fair_queue_remove(&turns->waiting, &turn->entry);
}

/* Runs the first waiting turn. Its owner stays first until it has used its quantum, or has no further turn. */
static void run_first(struct turns *turns, struct turn *turn)
{
    const uint32_t owner = turn->entry.owner;
    fair_queue_remove(&turns->waiting, &turn->entry);
    const bool ends_round = !turns_are_waiting(turns) || fair_queue_peek(&turns->waiting)->owner != owner;
    const bool has_begun = turns_begin(turns, owner);
    CHECK(has_begun);
    turn->run(turn);
    turns_end(turns);
    if (ends_round)
        (void)repay_quantum(turns, owner);
}

void turns_serve(struct turns *turns)
{
    turns->used_ns = 0;
    while (turns_are_waiting(turns) && turns_have_time(turns)) {
        struct turn *turn = CONTAINER_OF(fair_queue_peek(&turns->waiting), struct turn, entry);
        if (repay_quantum(turns, turn->entry.owner))
            fair_queue_skip(&turns->waiting);
        else
            run_first(turns, turn);
    }
}

void turns_close(struct turns *turns)
{
    turns->is_closed = true;
    turns_serve(turns);
}
