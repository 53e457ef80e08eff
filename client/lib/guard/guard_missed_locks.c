/* Applies lifted locks to the sessions that a scan adopts (docs/design/exposures.md#selectors).
 *
 * The scan follows the snapshot, so these sessions are unknown when a lifted lock arrives. The guard therefore keeps
 * such locks until the scan is verified. The stored history position does not pass a lock until then, so that the
 * next process also applies the lock if this one is killed. */
#include "base/minmax.h"
#include "client/lib/guard/guard_internal.h"
#include "client/lib/guard/guard_thread.h"

static bool is_scan_pending(const struct lapse_guard *guard)
{
    const struct guard_exposures *exposures = &guard->sessions.exposures;
    return guard->staging != NULL || exposures->scan.verified < max_u64(exposures->scan.wanted, 1);
}

void guard_missed_locks_reset(struct lapse_guard *guard)
{
    guard_locks_free(guard->missed.lifted);
    guard->missed = (struct guard_missed_locks){.settled = {guard->state.known.epoch, guard->state.known.revision}};
}

void guard_missed_locks_note(struct lapse_guard *guard, const struct lapse_lock *lock, bool is_lifted)
{
    struct guard_missed_locks *missed = &guard->missed;
    if (!guard->settings.adopts_sessions)
        return;
    pthread_mutex_lock(&guard->lock);
    missed->newest_revision = max_u64(missed->newest_revision, lock->revision);
    if (is_lifted && is_scan_pending(guard)) {
        if (missed->lifted == NULL)
            missed->lifted = guard_locks_new();
        if (!guard_locks_put(missed->lifted, lock))
            missed->dropped_revision = max_u64(missed->dropped_revision, lock->revision);
    }
    pthread_mutex_unlock(&guard->lock);
}

void guard_missed_locks_settle(struct lapse_guard *guard, uint64_t enforced)
{
    if (!is_scan_pending(guard) && enforced >= guard->missed.newest_revision)
        guard_missed_locks_reset(guard);
}
