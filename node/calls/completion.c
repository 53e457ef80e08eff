/* Completes calls, including those whose callers no longer wait (docs/design/replication.md#late-writes). */
#include "base/clock.h"
#include "base/drift.h"
#include "base/minmax.h"
#include "net/connection_limiter.h"
#include "node/calls/call_path_internal.h"
#include "node/calls/denials.h"

/* Validity of a confirmation for which a write was held. It is long enough for the write to proceed although both loops
 * are always slow. It is limited, because the node can pause again before the write is sent. */
#define RENEWED_CONFIRMATION_MS (10 * LIMIT_CALLER_CONFIRMATION_MS)

void core_call_respond(struct core_call *call)
{
    if (call->error.code != LAPSE_OK && !call->spec->ignores_refusal)
        denials_count_call(call->path->denials, call);
    core_call_return(call);
}

void core_call_refuse(struct core_call *call, enum lapse_code code, const char *message)
{
    (void)lapse_fail(&call->error, code, "%s", message);
    core_call_respond(call);
}

void core_call_finish(struct core_call *call, lapse_result encoded)
{
    if (!lapse_is_ok(encoded))
        (void)lapse_fail(&call->error, LAPSE_RESOURCE_EXHAUSTED,
                         "the response is too large: request a smaller page size");
    core_call_respond(call);
}

/* --- Waiting calls ------------------------------------------------------------------------------------------------ */

void core_call_abandon(struct core_call *call)
{
    atomic_store(&call->is_abandoned, true);
    if (call->spec->abandon != NULL)
        call->spec->abandon(call);
}

bool core_call_check_awaited(struct core_call *call)
{
    const struct limited_connection *http = call->write.http_connection;
    if (call->write.only_ends_access)
        return true;
    if (clock_boot_us() >= call->deadline_us)
        (void)lapse_fail(&call->error, LAPSE_DEADLINE_EXCEEDED,
                         "the call's deadline passed while it waited at this node");
    else if (atomic_load(&call->is_abandoned) || (http != NULL && !limited_connection_is_open(http)))
        (void)lapse_fail(&call->error, LAPSE_CANCELLED, "the client cancelled the request");
    else
        return true;
    return false;
}

bool core_call_discard_if_not_awaited(struct core_call *call)
{
    if (core_call_check_awaited(call))
        return false;
    core_call_respond(call);
    return true;
}

int64_t core_call_remaining_ms(const struct core_call *call)
{
    if (call->write.only_ends_access)
        return call->timeout_ms;
    return min_i64(call->timeout_ms, max_i64((call->deadline_us - clock_boot_us()) / 1000, 0) + 1);
}

int64_t core_call_current_time(const struct core_call *call)
{
    const int64_t waited_us = clock_boot_us() - call->time_set_us;
    const int64_t waited_ms = waited_us < 1000 ? 0 : (drift_most_us(waited_us) + 999) / 1000;
    return max_i64(call->time_ms + waited_ms, store_time_ms(core_call_store(call)));
}

enum replica_caller core_call_check_caller(struct replica_write *proposal)
{
    struct core_call *call = proposal->owner;
    struct core_write *write = &call->write;
    if (!core_call_check_awaited(call))
        return REPLICA_CALLER_GONE;
    if (!write->needs_confirmation || write->only_ends_access)
        return REPLICA_CALLER_WAITING;
    const int64_t confirmed_us = atomic_load(&write->confirmed_us), now_us = clock_boot_us();
    const bool is_renewed = write->held_us != 0 && confirmed_us >= write->held_us;
    if (now_us - confirmed_us <= (is_renewed ? RENEWED_CONFIRMATION_MS : LIMIT_CALLER_CONFIRMATION_MS) * 1000ll) {
        write->held_us = 0;
        return REPLICA_CALLER_WAITING;
    }
    if (write->held_us == 0)
        write->held_us = now_us;
    return REPLICA_CALLER_UNCONFIRMED;
}
