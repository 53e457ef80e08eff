#include "node/core/core_uses.h"

#include <inttypes.h>
#include <openssl/rand.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/core/core_internal.h"
#include "proto/grant/use_ledger.h"
#include "proto/model.h"

#define WRITE_MS 10000
#define AGAIN_MS 200

struct core_uses {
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

static struct core_uses *uses_of(struct core *core)
{
    if (core->uses == NULL) {
        core->uses = mem_calloc(1, sizeof *core->uses);
        core->uses->ledger = use_ledger_new();
        buf_init(&core->uses->batch, LIMIT_OBJECT_BYTES);
    }
    return core->uses;
}

/* Returns whether the check decides about real access. A check about the caller itself, or about a resource that the
 * caller does not guard, is only informational. */
static bool is_enforcement_check(const struct core_call *call)
{
    const struct slice caller = slice_str(call->principal);
    return (call->roles & ROLE_ENFORCER) != 0 && !slice_equal(caller, call->state.check.subject) &&
           store_guards(core_call_store(call), caller, call->state.check.resource);
}

bool core_uses_count(struct core_call *call, const struct grant *grant)
{
    struct core *core = call->core;
    if (!is_enforcement_check(call))
        return true;
    if (core->closing || uses_of(core)->stop_by_ms != 0)
        return false;
    if (!use_ledger_add(core->uses->ledger, grant->id, 1, call->time_ms, call->time_ms) && !core->uses->was_full) {
        core->uses->was_full = true;
        log_warn("too many grants are in use at this node: some uses are not recorded",
                 LOG_U64("limit", LIMIT_USE_LEDGER));
    }
    return true;
}

void core_uses_event(struct core *core, const struct store_event *event)
{
    if (core->uses != NULL && event->grant != NULL && grant_state_is_ended(event->grant->state))
        use_ledger_finish(core->uses->ledger, event->grant->id);
}

static void on_written(struct replica_write *write, const struct store_outcome *outcome)
{
    struct core *core = write->owner;
    core->uses->is_writing = false;
    if (outcome->error.code == LAPSE_OK || outcome->error.code == LAPSE_NOT_FOUND)
        buf_clear(&core->uses->batch);
    else
        core->uses->again_ms = clock_boot_ms() + AGAIN_MS;
}

static void build_batch(struct core_uses *uses, int64_t now_ms)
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
void core_uses_housekeep(struct core *core)
{
    struct core_uses *uses = core->uses;
    char name[32];
    int64_t now_ms = clock_boot_ms();
    if (uses == NULL || uses->is_writing || now_ms < uses->again_ms)
        return;
    if (uses->batch.len == 0)
        build_batch(uses, now_ms);
    if (uses->batch.len == 0 || !core_has_quorum(core))
        return;
    (void)snprintf(name, sizeof name, "node %" PRIu64, core->config.node_id);
    const struct command command = {.type = COMMAND_RECORD_USE,
                                    .key = uses->key,
                                    .record_use = {.node = slice_str(name), .batch = buf_slice(&uses->batch)}};
    uses->write = (struct replica_write){.done = on_written, .owner = core};
    uses->is_writing = true;
    replica_write(core->replica, &uses->write, &command, WRITE_MS);
}

void core_uses_flush_now(struct core *core)
{
    uses_of(core)->is_hurried = true;
    core_uses_housekeep(core);
}

bool core_uses_are_left(struct core *core)
{
    struct core_uses *uses = uses_of(core);
    if (uses->stop_by_ms == 0)
        uses->stop_by_ms = clock_boot_ms() + LIMIT_USE_CLOSE_MS;
    core_uses_housekeep(core);
    return (uses->batch.len > 0 || use_ledger_waiting(uses->ledger) > 0) && core_has_quorum(core) &&
           clock_boot_ms() < uses->stop_by_ms;
}

void core_uses_close(struct core *core)
{
    struct core_uses *uses = core->uses;
    if (uses == NULL)
        return;
    if (uses->is_writing)
        replica_cancel_write(core->replica, &uses->write);
    use_ledger_free(uses->ledger);
    buf_free(&uses->batch);
    free(uses);
    core->uses = NULL;
}
