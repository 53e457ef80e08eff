/* The event ring: every applied event, encoded once, for any number of subscribers on any thread.
 *
 *        oldest                                   newest
 *   [ 101 | 102 | 103 | ... | 198 | 199 | 200 ]          bounded in events and in bytes
 *              ^ cursor 102: 103 is read next
 *
 * The core appends; edges read batches after their cursors whenever a connection is writable. Nothing is ever pushed,
 * so a slow or hostile subscriber holds no memory beyond its cursor. A cursor that has fallen off, comes from another
 * epoch, or is ahead of the ring gets RING_RESYNC, never a silent gap (guarantee G7). Any thread may read; one thread
 * appends. */
#ifndef LAPSE_NODE_SHARED_RING_H
#define LAPSE_NODE_SHARED_RING_H

#include "base/bytes.h"
#include "store/store.h"

/* One event as subscribers get it: immutable and shared; the fields that filters need are stored beside the encoded
 * bytes. */
struct ring_event {
    _Atomic(uint32_t) refs;
    uint64_t revision;
    uint64_t barrier;   /* of what the event ended; 0: none */
    int64_t applied_us; /* clock_boot_us(), set by the code that appends it */
    enum store_event_type type;
    enum grant_state state; /* 0 for events about no grant */
    struct grant_id grant, parent;
    struct random_id instance; /* of events about a point or a session, and of an unconfirmed revocation */
    bool counts_uses;          /* the grant has max_uses */
    bool locks;                /* about a lock on a subject or resource */
    bool gives_role;           /* the grant's resource is that of a role (proto/policy/power.h) */
    struct chain_head head;    /* of the audit chain after this event */
    struct slice subject, resource, requester, responsible; /* lie in `text` */
    struct slice locked_resource;             /* The target of a resource lock, in `text`; empty for other events. */
    struct slice point, principal, locations; /* POINT_ENDED; also in `text` */
    struct blob *payload;                     /* an encoded lapse.v1.WatchResponse */
    uint8_t text[];
};

/* A new event with one reference; takes over the reference of `payload`. */
struct ring_event *ring_event_new(const struct store_event *event, struct blob *payload);
void ring_event_unref(struct ring_event *event);

struct ring;

struct ring *ring_new(uint32_t events_max, size_t bytes_max);
void ring_free(struct ring *ring);

/* Empties the ring, which then starts after (epoch, revision): after start, and when a snapshot replaced the store. A
 * cursor at exactly this point connects. `head`: of the audit chain there; NULL: not known. */
void ring_reset(struct ring *ring, uint64_t epoch, uint64_t revision, const struct chain_head *head);
/* INIT gives a cluster its epoch with its first event; it changes no revision. */
void ring_set_epoch(struct ring *ring, uint64_t epoch);
/* Appends the event of the next revision (checked: dense); takes over the reference. */
void ring_append(struct ring *ring, struct ring_event *event);

enum ring_status {
    RING_OK,    /* events were read, or none: the cursor is at the end */
    RING_RESYNC /* the cursor does not connect: take a snapshot, then start after its revision */
};
/* Reads up to `max` events after `*revision` (the last one seen) and advances it. The caller drops the references. */
enum ring_status ring_read(struct ring *ring, uint64_t epoch, uint64_t *revision, struct ring_event **events,
                           uint32_t max, uint32_t *n);

/* Gets the audit chain's head after `revision`. Returns false if the ring doesn't hold that event. */
bool ring_head(struct ring *ring, uint64_t epoch, uint64_t revision, struct chain_head *head);

/* Returns a number that changes when an event was appended that enforcement points must get at once, or when the ring
 * was reset. The other events come from the points themselves: if each of thousands were woken for what the others do,
 * the cost would grow with the square of their number. */
uint64_t ring_news_for_points(struct ring *ring);
/* Moves a point's cursor to the newest event if none of those behind it counts there: else each of n points would read
 * the registrations and receipts of all n. False: the cursor stays, read on with ring_read. */
bool ring_skip_for_points(struct ring *ring, uint64_t epoch, uint64_t *revision);

/* Records that the ring holds every event that the cluster committed before `boot_ms` (clock_boot_ms). Call it when a
 * linearizable read that began at `boot_ms` has completed. A time earlier than the recorded one is ignored. */
void ring_confirm(struct ring *ring, int64_t boot_ms);
/* Returns the latest time passed to ring_confirm. A cursor that reaches the newest event after this call has passed
 * every event that was committed before that time. */
int64_t ring_confirmed_ms(struct ring *ring);

/* The epoch, the earliest cursor that connects, and the newest revision. */
void ring_bounds(struct ring *ring, uint64_t *epoch, uint64_t *oldest, uint64_t *newest);

#endif
