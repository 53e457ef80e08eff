/* Checks and stores the guard's position in the cluster's history (docs/design/recovery.md#rollback-detection).
 *
 * guard_state.c implements the rule. This file verifies signatures, provides the messages for the operator, and passes
 * the position to the application, which stores it for the next process. */
#include "client/lib/guard/stream/guard_loop.h"
#include "net/pki/recovery_key.h"
#include "proto/command/epoch.h"
#include "proto/model.h"

/* Minimum interval between on_history calls. It is needed because every event advances the guard's position in the
 * history. */
#define HISTORY_INTERVAL_US 1000000

static bool is_zero(const uint8_t bytes[32])
{
    static const uint8_t zero[32];
    return memcmp(bytes, zero, sizeof zero) == 0;
}

void guard_history_init(struct lapse_guard *guard, const struct lapse_guard_history *history,
                        const struct guard_head *head)
{
    struct guard_known *known = &guard->writer->state.known;
    guard->loop->head = *head;
    if (history != NULL) {
        guard->loop->history = *history;
        *known = (struct guard_known){
            .epoch = history->epoch, .revision = history->revision, .has_hash = !is_zero(history->hash)};
        memcpy(known->hash, history->hash, sizeof known->hash);
    }
    /* If the earlier process stored no history position, take the position from its signed head. */
    if (known->epoch == 0 && head->len > 0)
        *known = (struct guard_known){.epoch = head->epoch, .revision = head->revision};
}

/* --- Checking the history ----------------------------------------------------------------------------------------- */

static void set_refused(struct lapse_guard *guard, bool refused)
{
    guard_mutex_lock(guard);
    guard->shared->history_rejected = refused;
    guard_mutex_unlock(guard);
}

void guard_history_lost(struct lapse_guard *guard)
{
    guard->writer->failed = true;
    set_refused(guard, true);
    guard_reset(guard, false);
}

static bool is_signed(const struct lapse_guard *guard, uint64_t epoch, struct lapse_bytes bytes)
{
    struct epoch_start start = {0};
    struct slice key = slice_of(guard->loop->history.recovery_key, sizeof guard->loop->history.recovery_key);
    if (is_zero(key.data) || !epoch_start_read(slice_of(bytes.data, bytes.len), &start) || start.epoch != epoch ||
        start.hash.len != EPOCH_HASH_BYTES)
        return false;
    struct epoch_statement statement = {.cluster = start.cluster, .epoch = epoch, .revision = start.revision};
    memcpy(statement.hash, start.hash.data, sizeof statement.hash);
    return epoch_signature_verifies(&statement, start.signature, key);
}

bool guard_history_accept(struct lapse_guard *guard, uint64_t epoch, const struct guard_registered *registered)
{
    switch (guard_state_epoch(&guard->writer->state, epoch, is_signed(guard, epoch, registered->epoch_start))) {
    case GUARD_HISTORY_CONTINUES:
        /* Keep the first recovery key, because a party that could replace the key could sign any epoch. */
        if (is_zero(guard->loop->history.recovery_key) &&
            registered->recovery_key.len == sizeof guard->loop->history.recovery_key) {
            memcpy(guard->loop->history.recovery_key, registered->recovery_key.data, registered->recovery_key.len);
            guard->loop->history_due_us = 0;
        }
        set_refused(guard, false);
        return true;
    case GUARD_HISTORY_RESTORED:
        guard_mutex_lock(guard);
        guard_missed_locks_reset(guard);
        guard_mutex_unlock(guard);
        guard_end_login_tokens(guard);
        guard_reset(guard, false);
        guard_stream_cancel(guard,
                            "the cluster was restored, and its recovery key has signed the restore; registering again");
        return false;
    case GUARD_HISTORY_EARLIER:
        guard_stream_cancel(guard, "the node is in an epoch that ended with a restore; stop the cluster's old nodes");
        return false;
    case GUARD_HISTORY_UNSIGNED:
        break;
    }
    /* These messages are short, because they are displayed after the guard's state and the node's address. */
    const char *reason =
        is_zero(guard->loop->history.recovery_key)
            ? "the cluster was restored, and this point has no recovery key to verify that; investigate, "
              "then start the point with --accept-new-history"
            : "the cluster was restored, and its recovery key has not signed the restore; run: lapse "
              "cluster open --recovery-key FILE";
    guard_set_message(guard, reason);
    guard_history_lost(guard);
    guard_stream_cancel(guard, reason);
    return false;
}

/* --- Storing the history ------------------------------------------------------------------------------------------ */

int64_t guard_history_notify(struct lapse_guard *guard, int64_t now_us)
{
    const struct guard_known *known = &guard->writer->state.known;
    const struct lapse_guard_history *reported = &guard->loop->history;
    /* The next process applies only the lifted locks after the stored position (guard_missed_locks.c). */
    const bool awaits_lock = known->epoch == reported->epoch && guard->writer->current->missed.newest_revision >
                                                                    guard->writer->current->missed.settled.revision;
    bool is_reported =
        awaits_lock || (known->epoch == reported->epoch && known->revision == reported->revision &&
                        (!known->has_hash || memcmp(known->hash, reported->hash, sizeof reported->hash) == 0));
    if (guard->callbacks.on_history == NULL || known->epoch == 0 || (is_reported && guard->loop->history_due_us != 0))
        return INT64_MAX;
    if (now_us < guard->loop->history_due_us)
        return guard->loop->history_due_us;
    if (!awaits_lock) {
        guard->loop->history.epoch = known->epoch;
        guard->loop->history.revision = known->revision;
        memset(guard->loop->history.hash, 0, sizeof guard->loop->history.hash);
        if (known->has_hash)
            memcpy(guard->loop->history.hash, known->hash, sizeof known->hash);
    }
    guard->loop->history_due_us = now_us + HISTORY_INTERVAL_US;
    guard->callbacks.on_history(guard->arg, &guard->loop->history);
    return INT64_MAX;
}
