/* Shares an event loop's time among principals (guarantee G8). A turn is one short job for one owner.
 *
 * Turns run at once until they have used LIMIT_ITERATION_NS in an iteration of the loop. Further turns wait, and are
 * served by deficit round robin: the duration of a turn becomes its owner's debt, and each round repays a fixed amount.
 * Waiting owners thus get equal time, and no job has to declare its cost. One owner's turns run in their order.
 *
 * Only the loop's thread may call these functions. */
#ifndef LAPSE_BASE_TURNS_H
#define LAPSE_BASE_TURNS_H

#include "base/fair_queue.h"

/* The owner of the cluster's own work, which is neither delayed nor timed. */
#define TURN_EXEMPT 0u

struct turn {
    struct fair_entry entry;        /* Private. It must be zero at first. */
    void (*run)(struct turn *turn); /* May free the turn, or submit it again. */
};

/* All members are private. */
struct turns {
    struct fair_queue waiting;
    uint64_t used_ns;     /* Time that turns have used in this iteration. */
    uint32_t owner;       /* Owner of the running turn, or TURN_EXEMPT. */
    uint64_t measured_ns; /* The running turn is charged up to this value of uv_hrtime. */
    bool is_closed;
    /* A debt outlasts its owner's waiting turns, because an owner with one turn at a time would otherwise never repay
     * it. If two owners collide in this table, the earlier debt is dropped. */
    struct turn_debt {
        uint32_t owner, ns;
    } debts[512];
};

void turns_init(struct turns *turns);
/* Returns the owner for a principal's name, which is never TURN_EXEMPT. Any thread. */
uint32_t turns_owner(const char *name);

/* Runs the turn on the caller's stack if possible, and otherwise queues it. Does nothing if it is already waiting.
 * `turns` may be NULL if the owner is TURN_EXEMPT. */
void turns_run(struct turns *turns, uint32_t owner, struct turn *turn);
/* Like turns_run, but always queues the turn. The owner must not be TURN_EXEMPT. */
void turns_queue(struct turns *turns, uint32_t owner, struct turn *turn);
/* Removes a waiting turn. If the turn is not waiting, nothing happens, and `turns` may be NULL. */
void turns_cancel(struct turns *turns, struct turn *turn);
static inline bool turn_is_waiting(const struct turn *turn)
{
    return turn->entry.is_queued;
}

/* Starts a turn that the caller runs itself. Returns false if a turn is already running, which then includes the work.
 * Otherwise, the caller must call turns_end. */
bool turns_begin(struct turns *turns, uint32_t owner);
void turns_end(struct turns *turns);
/* Returns whether the iteration has time left. It reads no clock, so it is true at the start of each waiting turn. */
bool turns_have_time(const struct turns *turns);
/* Charges the running turn, if any, up to now. A job with several steps calls it before each turns_have_time. */
void turns_measure(struct turns *turns);
/* Uses up the remaining time of this iteration. */
void turns_exhaust(struct turns *turns);
/* Returns the time by which long turns have exceeded the budget of this iteration. */
uint64_t turns_overrun_ns(const struct turns *turns);

/* Starts a new iteration, and runs waiting turns. Call it after each poll. */
void turns_serve(struct turns *turns);
/* Returns whether turns are waiting, in which case the loop must not block. */
static inline bool turns_are_waiting(const struct turns *turns)
{
    return !fair_queue_is_empty(&turns->waiting);
}
/* Runs all waiting turns. Afterwards, turns_run delays no turn. Call it outside any turn. */
void turns_close(struct turns *turns);

#endif
