#include "node/shared/ring.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "proto/grant/lock.h"
#include "proto/model.h"
#include "proto/policy/admin_roles.h"

struct ring {
    pthread_mutex_t lock; /* Protects the members up to `confirmed_ms`. Held only for pointer operations. */
    struct ring_event **events;
    uint32_t capacity;
    size_t bytes_max;
    size_t bytes;
    uint64_t epoch;
    uint64_t base; /* The revision before the oldest event in the ring. */
    struct chain_head base_head;
    bool has_base_head;
    uint64_t newest;
    int64_t confirmed_ms; /* See ring_confirm. */
    /* Only the thread that appends uses the following members, without the lock. */
    uint64_t barrier; /* The barrier of the newest event that had one. */
    /* The scope of `barrier`, as long as every event since its first one has ended a grant. Otherwise NULL. */
    struct blob *barrier_scope;
    size_t paced_bytes; /* The size of the paced events since the last event whose `mark_scope` covers all points. */
};

static struct slice copy_string(uint8_t **at, struct slice text)
{
    if (text.len > 0)
        memcpy(*at, text.data, text.len);
    struct slice copy = slice_of(*at, text.len);
    *at += text.len;
    return copy;
}

struct ring_event *ring_event_new(const struct store_event *event, struct blob *payload)
{
    static const struct grant no_grant;
    const struct grant *grant = event->grant != NULL ? event->grant : &no_grant;
    const bool is_lock = event->object != NULL && event->object->kind == OBJECT_LOCK;
    struct lock lock = {0}; /* A lock that cannot be decoded has no kind, and is sent to every subscriber of locks. */
    const bool is_decoded = is_lock && lapse_is_ok(lock_decode(event->object->value, &lock, NULL));
    const struct slice locked_resource = is_decoded && lock.kind == LOCK_RESOURCE ? lock.target : slice_of(NULL, 0);
    static const struct point no_point;
    const struct point *ended =
        event->type == STORE_EVENT_POINT_ENDED && event->point != NULL ? event->point : &no_point;
    size_t text = grant->subject.len + grant->resource.len + grant->requester.len + grant->responsible.len +
                  locked_resource.len + ended->id.len + ended->principal.len + ended->locations.len;
    struct ring_event *entry = mem_alloc(sizeof *entry + text);
    atomic_init(&entry->refs, 1);
    entry->revision = event->revision;
    entry->barrier = event->barrier_id;
    entry->applied_us = 0;
    entry->type = event->type;
    entry->state = grant->state;
    entry->grant = grant->id;
    entry->parent = grant->parent;
    entry->instance = event->point != NULL     ? event->point->instance
                      : event->session != NULL ? event->session->instance
                                               : (struct random_id){{0}};
    entry->counts_uses = grant->max_uses > 0;
    /* The events of a bulk revocation precede the count of its barrier's points. */
    entry->is_paced = event->grant != NULL && event->type != STORE_EVENT_BARRIER_COMPLETED &&
                      (event->actor.len == 0 ||
                       (grant_state_is_ended(grant->state) && event->barrier_id != 0 && !event->has_barrier_points));
    entry->gives_role = admin_role_of_resource(grant->resource) != 0;
    entry->locks = is_lock && lock.kind != LOCK_POINT;
    entry->is_paced |= entry->locks && event->actor.len == 0;
    struct exposure exposure = {0};
    if (event->type == STORE_EVENT_EXPOSURE_OPENED && exposure_read(event->object->value, &exposure) &&
        exposure.kind == EXPOSURE_UNCONFIRMED)
        entry->instance = exposure.instance;
    if (event->head != NULL)
        entry->head = *event->head;
    entry->payload = payload;
    entry->mark_scope = NULL;
    uint8_t *at = entry->text;
    entry->subject = copy_string(&at, grant->subject);
    entry->resource = copy_string(&at, grant->resource);
    entry->requester = copy_string(&at, grant->requester);
    entry->responsible = copy_string(&at, grant->responsible);
    entry->locked_resource = copy_string(&at, locked_resource);
    entry->point = copy_string(&at, ended->id);
    entry->principal = copy_string(&at, ended->principal);
    entry->locations = copy_string(&at, ended->locations);
    return entry;
}

void ring_event_unref(struct ring_event *event)
{
    if (event == NULL || atomic_fetch_sub_explicit(&event->refs, 1, memory_order_acq_rel) != 1)
        return;
    blob_unref(event->payload);
    blob_unref(event->mark_scope);
    free(event);
}

static size_t event_bytes(const struct ring_event *event)
{
    return sizeof *event + event->subject.len + event->resource.len + event->requester.len + event->responsible.len +
           event->locked_resource.len + event->point.len + event->principal.len + event->locations.len +
           event->payload->len;
}

static struct ring_event **slot_of(struct ring *ring, uint64_t revision)
{
    return &ring->events[revision % ring->capacity];
}

struct ring *ring_new(uint32_t events_max, size_t bytes_max)
{
    CHECK(events_max > 0);
    struct ring *ring = mem_calloc(1, sizeof *ring);
    CHECK(pthread_mutex_init(&ring->lock, NULL) == 0);
    ring->events = mem_calloc(events_max, sizeof(struct ring_event *));
    ring->capacity = events_max;
    ring->bytes_max = bytes_max;
    return ring;
}

static void drop_oldest(struct ring *ring)
{
    struct ring_event **slot = slot_of(ring, ++ring->base);
    ring->bytes -= event_bytes(*slot);
    ring->base_head = (*slot)->head;
    ring->has_base_head = true;
    ring_event_unref(*slot);
    *slot = NULL;
}

static void drop_all(struct ring *ring)
{
    while (ring->base < ring->newest)
        drop_oldest(ring);
}

void ring_free(struct ring *ring)
{
    if (ring == NULL)
        return;
    drop_all(ring);
    CHECK(pthread_mutex_destroy(&ring->lock) == 0);
    blob_unref(ring->barrier_scope);
    free(ring->events);
    free(ring);
}

void ring_reset(struct ring *ring, uint64_t epoch, uint64_t revision, const struct chain_head *head)
{
    CHECK(pthread_mutex_lock(&ring->lock) == 0);
    drop_all(ring);
    ring->epoch = epoch;
    ring->base = ring->newest = revision;
    ring->has_base_head = head != NULL;
    if (head != NULL)
        ring->base_head = *head;
    CHECK(pthread_mutex_unlock(&ring->lock) == 0);
}

void ring_set_epoch(struct ring *ring, uint64_t epoch)
{
    CHECK(pthread_mutex_lock(&ring->lock) == 0);
    ring->epoch = epoch;
    CHECK(pthread_mutex_unlock(&ring->lock) == 0);
}

static bool ends_grant(const struct ring_event *event)
{
    return event->type == STORE_EVENT_EXPIRED || event->type == STORE_EVENT_REVOKED ||
           event->type == STORE_EVENT_COMPLETED || event->type == STORE_EVENT_EXHAUSTED ||
           event->type == STORE_EVENT_DENIED || event->type == STORE_EVENT_CANCELLED ||
           event->type == STORE_EVENT_TIMED_OUT;
}

/* Sets the event's `mark_scope`, which depends on the preceding events. A point must acknowledge the last event of a
 * revoking command, which is one of the following:
 * - The end of a grant or of a descendant, for any cause and possibly outside the point's scope. The resource of the
 *   command's first event is the barrier's scope.
 * - The completion of a bulk revocation. The event does not carry the scope, so all points are included.
 * - The start of a verification, whose scope includes all points. */
static void set_mark_scope(struct ring *ring, struct ring_event *event)
{
    const bool starts_barrier = event->barrier != 0 && event->barrier != ring->barrier;
    if (starts_barrier || !ends_grant(event)) {
        blob_unref(ring->barrier_scope);
        ring->barrier_scope = ends_grant(event) ? blob_new(event->resource) : NULL;
    }
    if (starts_barrier)
        ring->barrier = event->barrier;
    ring->paced_bytes += event->is_paced ? event->payload->len : 0;
    if (event->type == STORE_EVENT_BULK_REVOCATION_COMPLETED || event->type == STORE_EVENT_VERIFICATION_STARTED ||
        ring->paced_bytes >= RING_PACING_MARK_BYTES) {
        ring->paced_bytes = 0;
        event->mark_scope = blob_new(slice_str("*"));
    } else if (ring->barrier_scope != NULL) {
        event->mark_scope = blob_ref(ring->barrier_scope);
    }
}

void ring_append(struct ring *ring, struct ring_event *event)
{
    set_mark_scope(ring, event);
    CHECK(pthread_mutex_lock(&ring->lock) == 0);
    CHECK(event->revision == ring->newest + 1);
    if (ring->newest - ring->base == ring->capacity)
        drop_oldest(ring);
    ring->newest = event->revision;
    *slot_of(ring, event->revision) = event;
    ring->bytes += event_bytes(event);
    /* Always keep the newest event, whatever its size. Message sizes are bounded elsewhere. */
    while (ring->bytes > ring->bytes_max && ring->base + 1 < ring->newest)
        drop_oldest(ring);
    CHECK(pthread_mutex_unlock(&ring->lock) == 0);
}

enum ring_status ring_read(struct ring *ring, uint64_t epoch, uint64_t *revision, struct ring_event **events,
                           uint32_t max, uint32_t *n)
{
    enum ring_status status = RING_RESYNC;
    uint32_t count = 0;
    CHECK(pthread_mutex_lock(&ring->lock) == 0);
    if (epoch == ring->epoch && *revision >= ring->base && *revision <= ring->newest) {
        status = RING_OK;
        while (count < max && *revision < ring->newest) {
            struct ring_event *event = *slot_of(ring, ++*revision);
            atomic_fetch_add_explicit(&event->refs, 1, memory_order_relaxed);
            events[count++] = event;
        }
    }
    CHECK(pthread_mutex_unlock(&ring->lock) == 0);
    *n = count;
    return status;
}

bool ring_head(struct ring *ring, uint64_t epoch, uint64_t revision, struct chain_head *head)
{
    CHECK(pthread_mutex_lock(&ring->lock) == 0);
    bool at_base = revision == ring->base;
    bool found =
        epoch == ring->epoch && revision <= ring->newest && (revision > ring->base || (at_base && ring->has_base_head));
    if (found)
        *head = at_base ? ring->base_head : (*slot_of(ring, revision))->head;
    CHECK(pthread_mutex_unlock(&ring->lock) == 0);
    return found;
}

void ring_confirm(struct ring *ring, int64_t boot_ms)
{
    CHECK(pthread_mutex_lock(&ring->lock) == 0);
    ring->confirmed_ms = max_i64(ring->confirmed_ms, boot_ms);
    CHECK(pthread_mutex_unlock(&ring->lock) == 0);
}

int64_t ring_confirmed_ms(struct ring *ring)
{
    CHECK(pthread_mutex_lock(&ring->lock) == 0);
    int64_t confirmed_ms = ring->confirmed_ms;
    CHECK(pthread_mutex_unlock(&ring->lock) == 0);
    return confirmed_ms;
}

void ring_bounds(struct ring *ring, uint64_t *epoch, uint64_t *oldest, uint64_t *newest)
{
    CHECK(pthread_mutex_lock(&ring->lock) == 0);
    *epoch = ring->epoch;
    *oldest = ring->base;
    *newest = ring->newest;
    CHECK(pthread_mutex_unlock(&ring->lock) == 0);
}
