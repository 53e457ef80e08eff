/* Applies lifted locks to the sessions that a scan adopts (docs/design/exposures.md#selectors).
 *
 * The scan follows the snapshot, so these sessions are unknown when a lifted lock arrives. The guard therefore keeps
 * such locks until the scan is verified. The stored history position does not pass a lock until then, so that the
 * next process also applies the lock if this one is killed. */
#include "base/minmax.h"
#include "client/lib/guard/guard_thread.h"
#include "client/lib/guard/publish/guard_publish.h"

GUARD_NEEDS_MUTEX
static bool is_scan_pending(const struct lapse_guard *guard)
{
    const struct guard_exposures *exposures = &guard->shared->sessions.exposures;
    return guard->writer->staging != NULL || exposures->scan.verified < max_u64(exposures->scan.wanted, 1);
}

void guard_missed_locks_reset(struct lapse_guard *guard)
{
    guard_locks_free(guard->shared->current.missed.lifted);
    guard->shared->current.missed =
        (struct guard_missed_locks){.settled = {guard->writer->state.known.epoch, guard->writer->state.known.revision}};
}

void guard_missed_locks_note(struct lapse_guard *guard, const struct lapse_lock *lock, bool is_lifted)
{
    if (!guard->settings.adopts_sessions)
        return;
    guard_mutex_lock(guard);
    struct guard_missed_locks *missed = &guard->shared->current.missed;
    missed->newest_revision = max_u64(missed->newest_revision, lock->revision);
    if (is_lifted && is_scan_pending(guard)) {
        if (missed->lifted == NULL)
            missed->lifted = guard_locks_new();
        if (!guard_locks_put(missed->lifted, lock))
            missed->dropped_revision = max_u64(missed->dropped_revision, lock->revision);
    }
    guard_mutex_unlock(guard);
}

void guard_missed_locks_settle(struct lapse_guard *guard, uint64_t enforced)
{
    if (!is_scan_pending(guard) && enforced >= guard->shared->current.missed.newest_revision)
        guard_missed_locks_reset(guard);
}
