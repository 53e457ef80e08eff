/* Sessions: uses of grants that enforcement points report. Internal to store/.
 *
 * A session is found by its ID, and is linked into the list of its point. When the point is removed, all of its
 * sessions (possibly tens of thousands) leave the state in one step and can no longer be found. Those sessions are then
 * freed a few at a time. */
#ifndef LAPSE_STORE_STATE_SESSIONS_H
#define LAPSE_STORE_STATE_SESSIONS_H

#include "store/memory/sorted_list.h"
#include "store/state/digest.h"
#include "store/state/point_table.h"

struct session_item {
    uint32_t next;                /* Link in the hash chain of IDs. */
    uint32_t previous, following; /* Links in the point's list; derived. */
    /* Replicated state. */
    uint32_t point; /* Item in struct points, or 0 if this item is free. */
    string_id description;
    struct u48 started_ms;
    /* The revision at which the session's point registered. The session is stale if the point's table entry has another
     * revision or is no longer registered. */
    struct u48 registered;
    struct random_id id;
    struct grant_id grant;
};

struct session_table {
    struct slabs items;
    struct table table;       /* By ID. */
    struct sorted_list order; /* All items, including stale ones, by `registered` and ID. */
    uint32_t n;
    uint64_t seed;
    uint32_t *gone; /* Heads of the session lists of removed points. */
    uint32_t n_gone, gone_capacity;
};

void sessions_init(struct session_table *sessions, uint64_t seed);
void sessions_free(struct session_table *sessions);
size_t sessions_bytes(const struct session_table *sessions);

static inline struct session_item *session_at(const struct session_table *sessions, uint32_t item)
{
    return slabs_at(&sessions->items, item);
}
static inline bool session_is_live(const struct session_item *session, const struct point_item *point)
{
    return session->point != 0 && point_is_registered(point) &&
           u48_get(point->revision) == u48_get(session->registered);
}
/* Returns the item of the open session with this ID, or 0. */
uint32_t sessions_find(const struct session_table *sessions, const struct points *points, const struct random_id *id);
/* Returns the position in `order` of the first session after (`registered`, `id`). */
uint32_t sessions_upper_bound(const struct session_table *sessions, uint64_t registered, const struct random_id *id);
/* Adds a new session to its point's list, and takes ownership of its description. */
uint32_t sessions_insert(struct session_table *sessions, struct points *points, const struct session_item *session,
                         struct store_digest digest);
/* Removes and frees the item. The caller releases its description and updates the store's digest. */
void sessions_erase(struct session_table *sessions, struct points *points, uint32_t item, struct store_digest digest);
/* Discards all sessions of a point that is being removed. */
void sessions_leave(struct session_table *sessions, struct point_item *point);
/* Frees one session of a removed point. `n_gone` must not be 0. The caller releases the returned description. */
string_id sessions_reap(struct session_table *sessions);

void session_read(const struct session_table *sessions, const struct points *points, uint32_t item,
                  uint8_t *const *chunks, struct session *session);
struct store_digest session_digest(const struct session_item *item, const struct point_item *point,
                                   uint8_t *const *chunks);

#endif
