/* Sessions: uses of grants that enforcement points report. Internal to store/. A session is found by its id, and is in
 * the chain of its point. When the point ends, its sessions end with it, tens of thousands in one step: they aren't
 * state any more and can't be found, and their items are freed a few at a time. */
#ifndef LAPSE_STORE_STATE_SESSIONS_H
#define LAPSE_STORE_STATE_SESSIONS_H

#include "store/state/digest.h"
#include "store/state/point_table.h"

struct session_item {
    uint32_t next;                /* in the hash chain of ids */
    uint32_t previous, following; /* in the point's chain; derived */
    /* State. */
    uint32_t point; /* item in points; 0: the item is free */
    string_id description;
    struct u48 started_ms;
    struct u48 registered; /* the point's revision: gone when its item has another one, or is not registered any more */
    struct random_id id;
    struct grant_id grant;
};

struct sessions {
    struct slabs items;
    struct table table; /* by id */
    uint32_t n;
    uint64_t seed;
    uint32_t *gone; /* first ones of chains */
    uint32_t n_gone, gone_capacity;
};

void sessions_init(struct sessions *sessions, uint64_t seed);
void sessions_free(struct sessions *sessions);
size_t sessions_bytes(const struct sessions *sessions);

static inline struct session_item *session_at(const struct sessions *sessions, uint32_t item)
{
    return slabs_at(&sessions->items, item);
}
static inline bool session_is_live(const struct session_item *session, const struct point_item *point)
{
    return session->point != 0 && point_is_registered(point) &&
           u48_get(point->revision) == u48_get(session->registered);
}
/* 0 when there is none. */
uint32_t sessions_find(const struct sessions *sessions, const struct points *points, const struct random_id *id);
/* Adds a new session to its point's chain, and takes over its description. */
uint32_t sessions_insert(struct sessions *sessions, struct points *points, const struct session_item *session,
                         struct store_digest digest);
/* Removes and frees the item. The caller releases its string and changes the store's digest. */
void sessions_erase(struct sessions *sessions, struct points *points, uint32_t item, struct store_digest digest);
/* Ends all sessions of a point that is ending. */
void sessions_leave(struct sessions *sessions, struct point_item *point);
/* Frees one item of a session that has ended with its point; `n_gone` says whether there are any. The caller releases
 * the description that is returned. */
string_id sessions_reap(struct sessions *sessions);

void session_read(const struct sessions *sessions, const struct points *points, uint32_t item, uint8_t *const *chunks,
                  struct session *session);
struct store_digest session_digest(const struct session_item *item, const struct point_item *point,
                                   uint8_t *const *chunks);

#endif
