/* Emits events. Each event has its own revision, is added to the audit log's hash chain, and is passed to the callback
 * of store_apply(). */
#ifndef LAPSE_STORE_CHANGES_EVENTS_H
#define LAPSE_STORE_CHANGES_EVENTS_H

#include "store/state/apply.h"

/* Completes `event` with the current revision, the time, the actor and the barrier that barrier_announce() has set, and
 * emits the event. Does nothing during the trial run of a change set. */
void events_emit_at_revision(struct apply *apply, struct store_event *event);
/* Increments the store's revision. The caller must emit one event with events_emit_at_revision() afterwards. */
void events_next_revision(struct store *store);
/* Increments the revision and emits `event`. */
void events_emit(struct apply *apply, const struct store_event *event);
/* Returns true if the command must leave the rest of its batch to a later ADVANCE, because its events have reached
 * `bytes_max`. */
bool events_fill_batch(const struct apply *apply, size_t bytes_max);

#endif
