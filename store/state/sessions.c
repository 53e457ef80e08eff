#include "store/state/sessions.h"

#include <stdlib.h>

#include "base/check.h"
#include "proto/grant/hash.h"

static uint64_t hash_id(const struct session_table *sessions, const struct random_id *id)
{
    return XXH3_64bits_withSeed(id->bytes, sizeof id->bytes, sessions->seed);
}

static uint64_t hash_item(const void *owner, uint32_t item)
{
    return hash_id(owner, &session_at(owner, item)->id);
}

static uint32_t *next_item(const void *owner, uint32_t item)
{
    return &session_at(owner, item)->next;
}

static const struct table_ops table_ops = {hash_item, next_item, NULL};

void sessions_init(struct session_table *sessions, uint64_t seed)
{
    *sessions = (struct session_table){.seed = seed};
    slabs_init(&sessions->items, sizeof(struct session_item));
    table_init(&sessions->table, &table_ops, sessions);
}

void sessions_free(struct session_table *sessions)
{
    slabs_free(&sessions->items);
    table_free(&sessions->table);
    sorted_list_free(&sessions->order);
    free(sessions->gone);
    *sessions = (struct session_table){0};
}

size_t sessions_bytes(const struct session_table *sessions)
{
    return slabs_bytes(&sessions->items) + table_bytes(&sessions->table) + sorted_list_bytes(&sessions->order);
}

uint32_t sessions_find(const struct session_table *sessions, const struct points *points, const struct random_id *id)
{
    uint32_t item = table_first(&sessions->table, hash_id(sessions, id));
    for (; item != 0; item = session_at(sessions, item)->next) {
        const struct session_item *session = session_at(sessions, item);
        if (memcmp(session->id.bytes, id->bytes, sizeof id->bytes) == 0 &&
            session_is_live(session, points_at(points, session->point)))
            break;
    }
    return item;
}

struct session_key {
    const struct session_table *sessions;
    uint64_t registered;
    const struct random_id *id;
};

static bool is_at_or_before(uint64_t item, const void *arg)
{
    const struct session_key *key = arg;
    const struct session_item *session = session_at(key->sessions, (uint32_t)item);
    const uint64_t registered = u48_get(session->registered);
    return registered != key->registered ? registered < key->registered
                                         : memcmp(session->id.bytes, key->id->bytes, sizeof key->id->bytes) <= 0;
}

uint32_t sessions_upper_bound(const struct session_table *sessions, uint64_t registered, const struct random_id *id)
{
    return sorted_list_lower_bound(&sessions->order, is_at_or_before, &(struct session_key){sessions, registered, id});
}

uint32_t sessions_insert(struct session_table *sessions, struct points *points, const struct session_item *session,
                         struct store_digest digest)
{
    struct point_item *point = points_at(points, session->point);
    uint32_t item = slabs_acquire(&sessions->items);
    struct session_item *stored = slabs_edit(&sessions->items, item);
    *stored = *session;
    stored->next = stored->previous = 0;
    stored->registered = point->revision;
    stored->following = point->first_session;
    if (stored->following != 0)
        session_at(sessions, stored->following)->previous = item;
    point->first_session = item;
    point->sessions++;
    digest_add(&point->sessions_sum, digest);
    sessions->n++;
    table_insert(&sessions->table, item, hash_id(sessions, &stored->id));
    sorted_list_insert(&sessions->order, sessions_upper_bound(sessions, u48_get(stored->registered), &stored->id),
                       item);
    return item;
}

static void free_item(struct session_table *sessions, uint32_t item)
{
    const struct session_item *session = session_at(sessions, item);
    const uint32_t position = sessions_upper_bound(sessions, u48_get(session->registered), &session->id) - 1;
    CHECK(sorted_list_at(&sessions->order, position) == item);
    sorted_list_remove(&sessions->order, position);
    table_remove(&sessions->table, item, hash_item(sessions, item));
    slabs_release(&sessions->items, item);
}

void sessions_erase(struct session_table *sessions, struct points *points, uint32_t item, struct store_digest digest)
{
    const struct session_item *stored = session_at(sessions, item);
    struct point_item *point = points_at(points, stored->point);
    if (stored->previous == 0)
        point->first_session = stored->following;
    else
        session_at(sessions, stored->previous)->following = stored->following;
    if (stored->following != 0)
        session_at(sessions, stored->following)->previous = stored->previous;
    CHECK(point->sessions > 0 && sessions->n > 0);
    point->sessions--;
    digest_sub(&point->sessions_sum, digest);
    sessions->n--;
    free_item(sessions, item);
}

void sessions_leave(struct session_table *sessions, struct point_item *point)
{
    if (point->sessions == 0)
        return;
    ARRAY_GROW(sessions->gone, sessions->n_gone, sessions->gone_capacity);
    sessions->gone[sessions->n_gone++] = point->first_session;
    sessions->n -= point->sessions;
    point->sessions = 0;
    point->first_session = 0;
    point->sessions_sum = (struct store_digest){{0}};
}

string_id sessions_reap(struct session_table *sessions)
{
    CHECK(sessions->n_gone > 0);
    uint32_t item = sessions->gone[sessions->n_gone - 1];
    const struct session_item *session = session_at(sessions, item);
    string_id description = session->description;
    sessions->gone[sessions->n_gone - 1] = session->following;
    if (session->following == 0)
        sessions->n_gone--;
    free_item(sessions, item);
    return description;
}

void session_read(const struct session_table *sessions, const struct points *points, uint32_t item,
                  uint8_t *const *chunks, struct session *session)
{
    const struct session_item *stored = session_at(sessions, item);
    const struct point_item *point = points_at(points, stored->point);
    *session = (struct session){
        .id = stored->id,
        .instance = point->instance,
        .point = string_at(chunks, point->id),
        .grant = stored->grant,
        .description = string_at(chunks, stored->description),
        .started_ms = (int64_t)u48_get(stored->started_ms),
    };
}

struct store_digest session_digest(const struct session_item *item, const struct point_item *point,
                                   uint8_t *const *chunks)
{
    struct digest_message message;
    message.len = 0;
    digest_put(&message, item->id.bytes, sizeof item->id.bytes);
    digest_put(&message, item->grant.bytes, sizeof item->grant.bytes);
    digest_put(&message, &item->started_ms, sizeof item->started_ms);
    digest_put(&message, &point->revision, sizeof point->revision);
    digest_put_string(&message, chunks, item->description);
    return digest_of_message(DIGEST_SESSION, &message);
}
