/* The event ring holds each applied event, encoded once, for any number of subscribers on any thread.
 *
 *        oldest                                   newest
 *   [ 101 | 102 | 103 | ... | 198 | 199 | 200 ]          bounded in events and in bytes
 *              ^ cursor 102: 103 is read next
 *
 * The core appends, and edges read batches after their cursors whenever a connection is writable. Nothing is pushed, so
 * a slow or hostile subscriber holds no memory beyond its cursor. A cursor that is too old, belongs to another epoch or
 * is ahead of the ring gets RING_RESYNC, and never a silent gap (guarantee G7). Any thread may read, but only one may
 * append. */
#ifndef LAPSE_NODE_SHARED_RING_H
#define LAPSE_NODE_SHARED_RING_H

#include "base/bytes.h"
#include "store/store.h"

/* During a paced batch, every enforcement point gets a progress mark after this many bytes of events. The leader paces
 * the batch by the acknowledgements of all points, including those outside its scope. */
#define RING_PACING_MARK_BYTES (128u * 1024)

/* One immutable, shared event for subscribers. The fields that filters need are stored in addition to the encoded
 * bytes. */
struct ring_event {
    _Atomic(uint32_t) refs;
    uint64_t revision;
    uint64_t barrier;   /* The barrier that tracks the end of the access that this event reports, or 0. */
    int64_t applied_us; /* clock_boot_us(), set by the code that appends the event. */
    enum store_event_type type;
    enum grant_state state; /* 0 if the event is not about a grant. */
    struct grant_id grant, parent;
    struct random_id instance; /* Set for events about a point, a session or an unconfirmed revocation. */
    bool counts_uses;          /* The grant has max_uses. */
    bool locks;                /* The event is about a lock on a subject or a resource. */
    bool is_paced;             /* The cluster itself or a bulk revocation has changed the grant or the lock. */
    bool gives_role;           /* The grant's resource is a role (proto/policy/admin_roles.h). */
    struct chain_head head;    /* Head of the audit chain after this event. */
    struct slice subject, resource, requester, responsible; /* These point into `text`. */
    struct slice locked_resource;             /* The target of a resource lock, in `text`; empty for other events. */
    struct slice point, principal, locations; /* Set for POINT_ENDED. These point into `text`. */
    struct blob *payload;                     /* An encoded lapse.v1.WatchResponse. */
    /* A pattern, or NULL. The leader may wait until the enforcement points whose scopes overlap it have acknowledged
     * this revision, even if they do not receive the event. Set by ring_append. */
    struct blob *mark_scope;
    uint8_t text[];
};

/* Returns the event's `mark_scope`. Without one, returns an empty string, which overlaps no scope. */
static inline struct slice ring_event_mark_scope(const struct ring_event *event)
{
    return event->mark_scope != NULL ? blob_slice(event->mark_scope) : slice_of(NULL, 0);
}

/* Returns a new event with one reference. Takes over the caller's reference to `payload`. */
struct ring_event *ring_event_new(const struct store_event *event, struct blob *payload);
void ring_event_unref(struct ring_event *event);

struct ring;

struct ring *ring_new(uint32_t events_max, size_t bytes_max);
void ring_free(struct ring *ring);

/* Empties the ring, which then starts after (epoch, revision). A cursor at exactly that position can resume. Call it at
 * startup, and when a snapshot has replaced the store. `head` is the audit chain's head at that position, or NULL if
 * unknown. */
void ring_reset(struct ring *ring, uint64_t epoch, uint64_t revision, const struct chain_head *head);
/* Sets the epoch without changing the revision. A cluster gets its epoch with its first event (INIT). */
void ring_set_epoch(struct ring *ring, uint64_t epoch);
/* Appends an event, which must have the next revision. Takes over the caller's reference. */
void ring_append(struct ring *ring, struct ring_event *event);

enum ring_status {
    RING_OK,    /* Events were read, or the cursor is at the end. */
    RING_RESYNC /* The cursor cannot resume. Take a snapshot, and then start after its revision. */
};
/* Reads up to `max` events after `*revision`, the last one seen, and advances it. The caller must release each
 * event. */
enum ring_status ring_read(struct ring *ring, uint64_t epoch, uint64_t *revision, struct ring_event **events,
                           uint32_t max, uint32_t *n);

/* Gets the audit chain's head after `revision`. Returns false if the ring doesn't hold that event. */
bool ring_head(struct ring *ring, uint64_t epoch, uint64_t revision, struct chain_head *head);

/* Records that the ring holds every event that the cluster committed before `boot_ms` (clock_boot_ms). Call it when a
 * linearizable read that began at `boot_ms` has completed. A time earlier than the recorded one is ignored. */
void ring_confirm(struct ring *ring, int64_t boot_ms);
/* Returns the latest time passed to ring_confirm. A cursor that reaches the newest event after this call has passed
 * every event that was committed before that time. */
int64_t ring_confirmed_ms(struct ring *ring);

/* Gets the epoch, the earliest cursor that can resume, and the newest revision. */
void ring_bounds(struct ring *ring, uint64_t *epoch, uint64_t *oldest, uint64_t *newest);

#endif
