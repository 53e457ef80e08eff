#include "node/handlers/uses.h"

#include <inttypes.h>
#include <openssl/rand.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/queue.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "node/handlers/handlers_internal.h"
#include "node/shared/side_file.h"
#include "proto/command/levels.h"
#include "proto/grant/use_ledger.h"
#include "proto/model.h"

#define WRITE_MS 10000
#define AGAIN_MS 200
#define FILE_NAME "uses"
/* Maximum number of checks that wait. It is half of the default of limits.calls-per-principal, which they must not
 * exhaust. */
#define WAITERS_MAX 2048u

/* The file is a protobuf message in which these two fields alternate. */
enum { SAVED_KEY = 1, SAVED_BATCH = 2 };

/* A check that waits for the commit of its grant's first use. */
struct waiter {
    TAILQ_ENTRY(waiter) entry;
    struct core_call *call;
    struct grant_id grant;
    int64_t until_us;
};
TAILQ_HEAD(waiters, waiter);

struct uses {
    const struct core_context *context;
    struct use_ledger *ledger;
    /* The batch of grant uses that is not committed yet, or empty. Retries use the same request key, so that the batch
     * is counted once. */
    struct buf batch;
    struct request_key key;
    uint64_t committed_take; /* The ledger's takes up to this one are committed. */
    int64_t again_ms;        /* If the last write has failed, the time of its retry; otherwise 0. */
    struct replica_write write;
    int64_t write_started_ms;
    bool is_writing, was_full, is_hurried, is_loaded;
    int64_t stop_by_ms; /* Deadline for committing the last uses at shutdown, or 0 while uses are still accepted. */
    struct waiters waiters;
    uint32_t n_waiters;
    const struct waiter *resumed; /* The check that is running again, or NULL. */
    int64_t due_us;               /* When uses_flush has work. */
    struct side_file file;
    struct buf saved;          /* The content of the file at startup. */
    struct slice saved_unsent; /* The batches of `saved` that have not been moved to `batch`. */
};

struct uses *uses_new(const struct core_context *context)
{
    struct uses *uses = mem_calloc(1, sizeof *uses);
    *uses = (struct uses){.context = context, .ledger = use_ledger_new(), .due_us = INT64_MAX};
    TAILQ_INIT(&uses->waiters);
    buf_init(&uses->batch, LIMIT_OBJECT_BYTES);
    buf_init(&uses->saved, LIMIT_SAVED_USES_BYTES);
    return uses;
}

/* --- Counting ----------------------------------------------------------------------------------------------------- */

/* Returns whether the check decides about real access. A check about the caller itself, or about a resource that the
 * caller does not guard, is only informational. */
static bool is_enforcement_check(const struct core_call *call)
{
    const struct slice caller = slice_str(call->principal);
    return (call->roles & ROLE_ENFORCER) != 0 && !slice_equal(caller, call->state.check.subject) &&
           store_guards(core_call_store(call), caller, call->state.check.resource);
}

/* Returns whether a check should wait for the grant's first use. It does not wait while writes fail or stall, because
 * the failure of a record must not deny access. */
static bool must_wait(const struct uses *uses, struct grant_id grant)
{
    if (use_ledger_first_take(uses->ledger, grant) <= uses->committed_take)
        return false;
    const bool is_stalled = uses->is_writing && clock_boot_ms() - uses->write_started_ms >= LIMIT_FIRST_USE_WAIT_MS;
    return !is_stalled && uses->again_ms == 0 && uses->context->has_quorum && !uses->context->is_closing;
}

static void suspend_check(struct uses *uses, struct core_call *call, struct grant_id grant)
{
    const int64_t now_us = clock_boot_us();
    const int64_t wait_us = min_i64(LIMIT_FIRST_USE_WAIT_MS * INT64_C(1000), (call->deadline_us - now_us) / 2);
    struct waiter *waiter = mem_alloc(sizeof *waiter);
    *waiter = (struct waiter){.call = call, .grant = grant, .until_us = now_us + wait_us};
    TAILQ_INSERT_TAIL(&uses->waiters, waiter, entry);
    uses->n_waiters++;
    uses->due_us = min_i64(uses->due_us, uses->is_writing ? waiter->until_us : 0);
}

enum use_admission uses_count(struct uses *uses, struct core_call *call, const struct grant *grant)
{
    const struct waiter *resumed = uses->resumed;
    if (!is_enforcement_check(call) ||
        (resumed != NULL && resumed->call == call && grant_id_compare(resumed->grant, grant->id) == 0))
        return USE_ALLOWED;
    if (uses->context->is_closing || uses->stop_by_ms != 0)
        return USE_REFUSED;
    if (!use_ledger_add(uses->ledger, grant->id, 1, call->time_ms, call->time_ms) && !uses->was_full) {
        uses->was_full = true;
        log_warn("too many grants are in use at this node: some uses are not recorded",
                 LOG_U64("limit", LIMIT_USE_LEDGER));
    }
    if (uses->n_waiters == WAITERS_MAX || !must_wait(uses, grant->id))
        return USE_ALLOWED;
    suspend_check(uses, call, grant->id);
    return USE_SUSPENDED;
}

/* Runs the checks again that no longer wait, because a revocation may have been applied meanwhile. */
static void resume_checks(struct uses *uses)
{
    const int64_t now_us = clock_boot_us();
    struct waiters waiters = TAILQ_HEAD_INITIALIZER(waiters);
    TAILQ_CONCAT(&waiters, &uses->waiters, entry);
    uses->due_us = INT64_MAX;
    for (struct waiter *next, *waiter = TAILQ_FIRST(&waiters); waiter != NULL; waiter = next) {
        next = TAILQ_NEXT(waiter, entry);
        if (now_us < waiter->until_us && must_wait(uses, waiter->grant)) {
            TAILQ_INSERT_TAIL(&uses->waiters, waiter, entry);
            uses->due_us = min_i64(uses->due_us, waiter->until_us);
            continue;
        }
        uses->n_waiters--;
        uses->resumed = waiter;
        core_call_run_again(waiter->call);
        uses->resumed = NULL;
        free(waiter);
    }
}

void uses_on_event(struct uses *uses, const struct store_event *event)
{
    if (event->grant != NULL && grant_state_is_ended(event->grant->state))
        use_ledger_finish(uses->ledger, event->grant->id);
}

/* --- Writing ------------------------------------------------------------------------------------------------------ */

static void on_written(struct replica_write *write, const struct store_outcome *outcome)
{
    struct uses *uses = write->owner;
    const bool is_done = outcome->error.code == LAPSE_OK || outcome->error.code == LAPSE_NOT_FOUND;
    uses->is_writing = false;
    uses->again_ms = is_done ? 0 : clock_boot_ms() + AGAIN_MS;
    uses->due_us = 0;
    if (is_done) {
        buf_clear(&uses->batch);
        uses->committed_take = use_ledger_takes(uses->ledger);
    }
}

/* Moves the next batch of the previous process to `batch`. Returns false if there is none. */
static bool take_saved_batch(struct uses *uses)
{
    struct wire_field key, batch;
    struct use_batch decoded;
    if (!wire_take(&uses->saved_unsent, &key) || !wire_take(&uses->saved_unsent, &batch) ||
        key.bytes.len != sizeof uses->key.bytes || !lapse_is_ok(use_batch_decode(batch.bytes, &decoded, NULL)) ||
        !lapse_is_ok(buf_append(&uses->batch, batch.bytes.data, batch.bytes.len))) {
        uses->saved_unsent = (struct slice){0};
        return false;
    }
    memcpy(uses->key.bytes, key.bytes.data, sizeof uses->key.bytes);
    return true;
}

static void build_batch(struct uses *uses, int64_t now_ms)
{
    struct buf taken;
    if (take_saved_batch(uses))
        return;
    buf_init(&taken, LIMIT_OBJECT_BYTES);
    if (use_ledger_take(uses->ledger, now_ms, &taken) > 0) {
        struct wire_writer writer = wire_writer(&uses->batch);
        use_batch_write(&writer, &(struct use_batch){.sequence = 1, .uses = buf_slice(&taken)});
        CHECK(!writer.failed && RAND_bytes(uses->key.bytes, sizeof uses->key.bytes) == 1);
    }
    buf_free(&taken);
}

static bool has_records(const struct uses *uses)
{
    return uses->batch.len > 0 || uses->saved_unsent.len > 0 || use_ledger_is_due(uses->ledger, INT64_MAX);
}

static void write_next_batch(struct uses *uses)
{
    char name[32];
    int64_t now_ms = clock_boot_ms();
    if (uses->is_writing || now_ms < uses->again_ms)
        return;
    if (store_level(context_store(uses->context)) >= LEVEL_SEVENTH)
        use_ledger_enable_marks(uses->ledger);
    if (uses->batch.len == 0)
        build_batch(uses, uses->is_hurried ? INT64_MAX : now_ms);
    if (uses->batch.len == 0 || !uses->context->has_quorum)
        return;
    (void)snprintf(name, sizeof name, "node %" PRIu64, uses->context->config.node_id);
    const struct command command = {.type = COMMAND_RECORD_USE,
                                    .key = uses->key,
                                    .record_use = {.node = slice_str(name), .batch = buf_slice(&uses->batch)}};
    uses->write = (struct replica_write){.done = on_written, .owner = uses};
    uses->is_writing = true;
    uses->write_started_ms = now_ms;
    replica_write(uses->context->replica, &uses->write, &command, WRITE_MS);
    uses->due_us = 0; /* The next iteration of the loop sends the write. */
}

/* Unless a check waits, one batch per housekeeping round bounds a node's write rate. */
void uses_housekeep(struct uses *uses)
{
    write_next_batch(uses);
}

void uses_flush(struct uses *uses)
{
    if (uses->due_us == INT64_MAX || clock_boot_us() < uses->due_us)
        return;
    resume_checks(uses);
    if ((uses->is_hurried || !TAILQ_EMPTY(&uses->waiters)) && !uses->context->is_closing)
        write_next_batch(uses);
}

int64_t uses_next_due_us(const struct uses *uses)
{
    return uses->due_us;
}

/* --- Starting and stopping ---------------------------------------------------------------------------------------- */

void uses_load(struct uses *uses)
{
    struct lapse_error error;
    struct buf *image = &uses->file.image;
    side_file_open(&uses->file, uses->context->disk, FILE_NAME, LIMIT_SAVED_USES_BYTES);
    uses->is_loaded = true;
    if (!lapse_is_ok(side_file_read(&uses->file, &error)) || image->len == 0 ||
        !lapse_is_ok(buf_append(&uses->saved, image->data, image->len)))
        return;
    uses->saved_unsent = buf_slice(&uses->saved);
    /* Empty the file first. A crash then leaves a gap, instead of uses that are counted twice. */
    buf_clear(image);
    side_file_write(&uses->file);
    side_file_wait(&uses->file);
}

void uses_flush_now(struct uses *uses)
{
    uses->is_hurried = true;
    write_next_batch(uses);
}

bool uses_are_left(struct uses *uses)
{
    if (uses->stop_by_ms == 0)
        uses->stop_by_ms = clock_boot_ms() + LIMIT_USE_CLOSE_MS;
    write_next_batch(uses);
    return has_records(uses) && uses->context->has_quorum && clock_boot_ms() < uses->stop_by_ms;
}

void uses_close(struct uses *uses)
{
    if (uses->is_writing)
        replica_cancel_write(uses->context->replica, &uses->write);
    resume_checks(uses);
}

void uses_save(struct uses *uses)
{
    if (!uses->is_loaded)
        return;
    struct buf *image = &uses->file.image;
    struct wire_writer writer = wire_writer(image);
    buf_clear(image);
    while (has_records(uses) && image->len + 2 * (size_t)LIMIT_OBJECT_BYTES < LIMIT_SAVED_USES_BYTES) {
        if (uses->batch.len == 0)
            build_batch(uses, INT64_MAX);
        if (uses->batch.len == 0)
            continue;
        wire_put_bytes(&writer, SAVED_KEY, slice_of(uses->key.bytes, sizeof uses->key.bytes));
        wire_put_bytes(&writer, SAVED_BATCH, buf_slice(&uses->batch));
        buf_clear(&uses->batch);
    }
    CHECK(!writer.failed);
    if (image->len > 0)
        side_file_write(&uses->file);
    side_file_close(&uses->file);
    uses->is_loaded = false;
}

void uses_free(struct uses *uses)
{
    use_ledger_free(uses->ledger);
    buf_free(&uses->batch);
    buf_free(&uses->saved);
    free(uses);
}
