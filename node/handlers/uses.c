#include "node/handlers/uses.h"

#include <inttypes.h>
#include <openssl/rand.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/handlers/handlers_internal.h"
#include "proto/grant/use_ledger.h"
#include "proto/model.h"

#define WRITE_MS 10000
#define AGAIN_MS 200

struct uses {
    const struct core_context *context;
    struct use_ledger *ledger;
    /* The batch of grant uses that is not committed yet, or empty. Retries use the same request key, so that the batch
     * is counted once. */
    struct buf batch;
    struct request_key key;
    int64_t again_ms;
    struct replica_write write;
    bool is_writing, was_full, is_hurried;
    int64_t stop_by_ms; /* Deadline for committing the last uses at shutdown, or 0 while uses are still accepted. */
};

struct uses *uses_new(const struct core_context *context)
{
    struct uses *uses = mem_calloc(1, sizeof *uses);
    *uses = (struct uses){.context = context, .ledger = use_ledger_new()};
    buf_init(&uses->batch, LIMIT_OBJECT_BYTES);
    return uses;
}

/* Returns whether the check decides about real access. A check about the caller itself, or about a resource that the
 * caller does not guard, is only informational. */
static bool is_enforcement_check(const struct core_call *call)
{
    const struct slice caller = slice_str(call->principal);
    return (call->roles & ROLE_ENFORCER) != 0 && !slice_equal(caller, call->state.check.subject) &&
           store_guards(core_call_store(call), caller, call->state.check.resource);
}

bool uses_count(struct uses *uses, struct core_call *call, const struct grant *grant)
{
    if (!is_enforcement_check(call))
        return true;
    if (uses->context->is_closing || uses->stop_by_ms != 0)
        return false;
    if (!use_ledger_add(uses->ledger, grant->id, 1, call->time_ms, call->time_ms) && !uses->was_full) {
        uses->was_full = true;
        log_warn("too many grants are in use at this node: some uses are not recorded",
                 LOG_U64("limit", LIMIT_USE_LEDGER));
    }
    return true;
}

void uses_on_event(struct uses *uses, const struct store_event *event)
{
    if (event->grant != NULL && grant_state_is_ended(event->grant->state))
        use_ledger_finish(uses->ledger, event->grant->id);
}

static void on_written(struct replica_write *write, const struct store_outcome *outcome)
{
    struct uses *uses = write->owner;
    uses->is_writing = false;
    if (outcome->error.code == LAPSE_OK || outcome->error.code == LAPSE_NOT_FOUND)
        buf_clear(&uses->batch);
    else
        uses->again_ms = clock_boot_ms() + AGAIN_MS;
}

static void build_batch(struct uses *uses, int64_t now_ms)
{
    struct buf taken;
    buf_init(&taken, LIMIT_OBJECT_BYTES);
    if (use_ledger_take(uses->ledger, uses->is_hurried ? INT64_MAX : now_ms, &taken) > 0) {
        struct wire_writer writer = wire_writer(&uses->batch);
        use_batch_write(&writer, &(struct use_batch){.sequence = 1, .uses = buf_slice(&taken)});
        CHECK(!writer.failed && RAND_bytes(uses->key.bytes, sizeof uses->key.bytes) == 1);
    }
    buf_free(&taken);
}

/* Writes at most one batch per housekeeping round, which bounds a node's write rate. */
void uses_housekeep(struct uses *uses)
{
    char name[32];
    int64_t now_ms = clock_boot_ms();
    if (uses->is_writing || now_ms < uses->again_ms)
        return;
    if (uses->batch.len == 0)
        build_batch(uses, now_ms);
    if (uses->batch.len == 0 || !uses->context->has_quorum)
        return;
    (void)snprintf(name, sizeof name, "node %" PRIu64, uses->context->config.node_id);
    const struct command command = {.type = COMMAND_RECORD_USE,
                                    .key = uses->key,
                                    .record_use = {.node = slice_str(name), .batch = buf_slice(&uses->batch)}};
    uses->write = (struct replica_write){.done = on_written, .owner = uses};
    uses->is_writing = true;
    replica_write(uses->context->replica, &uses->write, &command, WRITE_MS);
}

void uses_flush_now(struct uses *uses)
{
    uses->is_hurried = true;
    uses_housekeep(uses);
}

bool uses_are_left(struct uses *uses)
{
    if (uses->stop_by_ms == 0)
        uses->stop_by_ms = clock_boot_ms() + LIMIT_USE_CLOSE_MS;
    uses_housekeep(uses);
    return (uses->batch.len > 0 || use_ledger_waiting(uses->ledger) > 0) && uses->context->has_quorum &&
           clock_boot_ms() < uses->stop_by_ms;
}

void uses_close(struct uses *uses)
{
    if (uses->is_writing)
        replica_cancel_write(uses->context->replica, &uses->write);
}

void uses_free(struct uses *uses)
{
    use_ledger_free(uses->ledger);
    buf_free(&uses->batch);
    free(uses);
}
