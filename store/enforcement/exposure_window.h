/* Windows describe the grants of an exposure that lists none (E3). The exposure concerns each grant in its scope whose
 * period overlaps its window. */
#ifndef LAPSE_STORE_ENFORCEMENT_EXPOSURE_WINDOW_H
#define LAPSE_STORE_ENFORCEMENT_EXPOSURE_WINDOW_H

#include "store/enforcement/limits.h"
#include "store/state/internal.h"

/* The period in which a grant may have had sessions. */
struct grant_period {
    /* When the first grant of its series of extensions became active, because a session continues under an extension.
     * It is 0 if the access never began. */
    uint64_t started_ms;
    uint64_t ended_revision, ended_ms; /* Both are U48_MAX while the grant is live. */
};

/* A period overlaps the window if it began by `until_ms`, and ended after `after_revision` and after `after_ms`. */
struct exposure_window {
    uint64_t until_ms, after_revision, after_ms;
};

static inline struct grant_period period_of_grant(const struct store *store, uint32_t slot)
{
    const struct grant_record *record = store_record(store, slot);
    const bool is_ended = grant_state_is_ended((enum grant_state)record->state);
    struct grant terms;
    slot_read_shared(store, slot, &terms);
    return (struct grant_period){
        .started_ms = terms.access_started_ms != 0 ? (uint64_t)terms.access_started_ms : u48_get(record->activated_ms),
        .ended_revision = is_ended ? u48_get(record->revision) : U48_MAX,
        .ended_ms = is_ended ? u48_get(record->end_recorded_ms) : U48_MAX,
    };
}

/* Returns the window of an exposure at the store's time. The window of a check-only point moves, because its sessions
 * are assumed to close LIMIT_CHECK_ONLY_MS after the end of their grant. */
static inline struct exposure_window window_of_exposure(const struct store *store, const struct exposure *exposure)
{
    const bool is_moving = exposure->kind == EXPOSURE_CHECK_ONLY && store->time_ms > LIMIT_CHECK_ONLY_MS;
    return (struct exposure_window){
        .until_ms = exposure->until_ms == 0 ? U48_MAX : (uint64_t)exposure->until_ms,
        .after_revision = exposure->after_revision,
        .after_ms = is_moving ? (uint64_t)(store->time_ms - LIMIT_CHECK_ONLY_MS) : 0,
    };
}

static inline bool period_overlaps(struct grant_period period, struct exposure_window window)
{
    return period.started_ms != 0 && period.started_ms <= window.until_ms &&
           period.ended_revision > window.after_revision && period.ended_ms > window.after_ms;
}

#endif
