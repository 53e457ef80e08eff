#include "node/handlers/handlers.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/minmax.h"
#include "node/handlers/barrier_wait.h"
#include "node/handlers/change_wait.h"
#include "node/handlers/handlers_internal.h"
#include "node/handlers/uses.h"

struct handlers *handlers_new(const struct core_context *context, const struct handler_parts *parts)
{
    struct handlers *handlers = mem_calloc(1, sizeof *handlers);
    *handlers = (struct handlers){
        .context = context, .parts = *parts, .endings.due_us = INT64_MAX, .changes.due_us = INT64_MAX};
    handlers->barrier_waits = barrier_waits_new(context, parts->leases, parts->barriers);
    return handlers;
}

void handlers_free(struct handlers *handlers)
{
    barrier_waits_free(handlers->barrier_waits);
    free(handlers);
}

void handlers_on_event(struct handlers *handlers, const struct store_event *event)
{
    barrier_waits_on_event(handlers->barrier_waits, event);
    session_waits_on_event(handlers, event);
}

void handlers_on_store_replaced(struct handlers *handlers)
{
    barrier_waits_on_store_replaced(handlers->barrier_waits);
}

void handlers_on_leadership(struct handlers *handlers, uint64_t leader)
{
    cluster_check_transfer(handlers, leader, clock_boot_ms());
}

void handlers_flush(struct handlers *handlers)
{
    barrier_waits_flush(handlers->barrier_waits);
    change_waits_flush(handlers);
    session_waits_flush(handlers);
    uses_flush(handlers->parts.uses);
}

int64_t handlers_next_due_us(const struct handlers *handlers)
{
    return min_i64(min_i64(barrier_waits_next_due_us(handlers->barrier_waits), uses_next_due_us(handlers->parts.uses)),
                   min_i64(handlers->endings.due_us, handlers->changes.due_us));
}

void handlers_housekeep(struct handlers *handlers)
{
    cluster_resume_change(handlers);
    cluster_promote_newcomers(handlers);
    upgrade_update_replica(handlers);
    cluster_check_transfer(handlers, 0, clock_boot_ms());
}

void handlers_refuse_waits(struct handlers *handlers)
{
    barrier_waits_refuse(handlers->barrier_waits);
    change_waits_refuse(handlers);
    session_waits_refuse(handlers);
}

void handlers_end_waits(struct handlers *handlers)
{
    barrier_waits_end(handlers->barrier_waits);
    handlers->changes.ended = true;
    change_waits_refuse(handlers);
    handlers->endings.ended = true;
    session_waits_refuse(handlers);
}

void handlers_close(struct handlers *handlers)
{
    cluster_check_transfer(handlers, 0, INT64_MAX);
    cluster_resume_change(handlers);
    handlers_end_waits(handlers);
}
