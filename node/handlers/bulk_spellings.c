#include "node/handlers/bulk_spellings.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/shell.h"
#include "node/handlers/barrier_wait.h"
#include "node/handlers/change_wait.h"
#include "node/handlers/handlers_internal.h"
#include "proto/api/codec.h"
#include "proto/api/error_outcome.h"

#define LIVE_STATES (1U << GRANT_PENDING | 1U << GRANT_APPROVED | 1U << GRANT_ACTIVE)

struct scan {
    const struct store_filter *filter;
    uint64_t revision;               /* Grants that were requested after this revision do not count. */
    char missed[GRANT_ID_TEXT_SIZE]; /* The ID of a grant with another spelling, or "". */
};

/* The result points into the call. */
static struct store_filter read_filter(const struct core_call *call)
{
    struct command command;
    CHECK(lapse_is_ok(command_decode(buf_slice(&call->write.command), &command)));
    return command.bulk_revoke.filter;
}

static bool visit_grant(void *arg, const struct grant *grant)
{
    struct scan *scan = arg;
    if ((LIVE_STATES & 1U << grant->state) == 0 || grant->requested_revision > scan->revision ||
        store_filter_matches(scan->filter, grant))
        return true;
    grant_id_format(grant->id, scan->missed);
    return false;
}

static void respond_as_missed(struct core_call *call, const char *grant_id)
{
    const uint64_t barrier = call->state.wait.barrier;
    (void)lapse_fail(&call->error, LAPSE_ABORTED,
                     "NOT ENDED: committed at revision %" PRIu64 ", but a grant is still live because its ticket or "
                     "label differs in letter case or spaces. Repeat the call with a new request_id and the spelling "
                     "in `lapse get %s`",
                     barrier, SHELL_WORD(grant_id, "ID"));
    error_set_outcome(&call->error, OUTCOME_NOT_ENDED, barrier);
    core_call_respond(call);
}

static void respond_with_barrier(struct core_call *call)
{
    struct barrier barrier;
    const bool has_barrier = store_barrier_get(core_call_store(call), call->state.wait.barrier, &barrier);
    core_call_finish(call, call->state.wait.encode(call, has_barrier ? &barrier : NULL));
}

static void continue_scan(struct core_call *call)
{
    struct core_wait *wait = &call->state.wait;
    struct store_filter filter = read_filter(call);
    struct scan scan = {&filter, wait->barrier, ""};
    const uint64_t generation = replica_store_generation(call->context->replica);
    if (generation != wait->store_generation)
        wait->cursor = 0; /* A store that a snapshot has replaced numbers its grants differently. */
    wait->store_generation = generation;
    if (filter.states == 0)
        filter.states = LIVE_STATES;
    const bool has_more = store_list(core_call_store(call), &filter, &wait->cursor, GRANT_SCAN_MAX, visit_grant, &scan);
    if (scan.missed[0] != '\0')
        respond_as_missed(call, scan.missed);
    else if (has_more)
        change_wait_suspend(call, continue_scan, 0);
    else
        respond_with_barrier(call);
}

void bulk_spellings_on_revocation(struct core_call *call, const struct store_outcome *outcome)
{
    const struct store_filter filter = read_filter(call);
    barrier_wait_on_bulk_revocation(call, outcome, filter.ticket.len + filter.label.len > 0 ? continue_scan : NULL);
}
