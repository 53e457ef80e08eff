#include "store/state/point_table.h"

#include <stdlib.h>

#include "base/check.h"
#include "proto/grant/hash.h"
#include "store/limits.h"

static uint64_t hash_instance(const struct points *points, const struct random_id *instance)
{
    return XXH3_64bits_withSeed(instance->bytes, sizeof instance->bytes, points->seed);
}

static uint64_t hash_item(const void *owner, uint32_t item)
{
    return hash_instance(owner, &points_at(owner, item)->instance);
}

static uint32_t *next_item(const void *owner, uint32_t item)
{
    return &points_at(owner, item)->next;
}

static const struct table_ops table_ops = {hash_item, next_item, NULL};

void points_init(struct points *points, uint64_t seed)
{
    *points = (struct points){.seed = seed};
    slabs_init(&points->items, sizeof(struct point_item));
    table_init(&points->table, &table_ops, points);
}

void points_free(struct points *points)
{
    slabs_free(&points->items);
    table_free(&points->table);
    for (int order = 0; order < POINT_ORDERS; order++)
        sorted_list_free(&points->orders[order]);
    sorted_list_free(&points->owners);
    sorted_list_free(&points->idle_owners);
    free(points->changes);
    *points = (struct points){0};
}

size_t points_bytes(const struct points *points)
{
    size_t bytes = slabs_bytes(&points->items) + table_bytes(&points->table);
    bytes += sorted_list_bytes(&points->owners) + sorted_list_bytes(&points->idle_owners);
    for (int order = 0; order < POINT_ORDERS; order++)
        bytes += sorted_list_bytes(&points->orders[order]);
    return bytes;
}

uint32_t points_find(const struct points *points, const struct random_id *instance)
{
    uint32_t item = table_first(&points->table, hash_instance(points, instance));
    while (item != 0 && memcmp(points_at(points, item)->instance.bytes, instance->bytes, sizeof instance->bytes) != 0)
        item = points_at(points, item)->next;
    return item;
}

/* --- The lists ---------------------------------------------------------------------------------------------------- */

/* The sort key of a list. The low 32 bits of a list's value are the item. In POINTS_BY_PATTERN, the upper bits hold the
 * offset and the length of the pattern in the point's scope, 16 bits each. */
struct key {
    const struct points *points;
    uint8_t *const *chunks;
    enum point_order order;
    struct slice text; /* An ID or a pattern. */
    string_id principal;
    uint64_t revision;
};
_Static_assert(LIMIT_SCOPE <= UINT16_MAX, "offsets in a scope have 16 bits");

static struct key key_of(const struct key *list, uint64_t value)
{
    const struct point_item *point = points_at(list->points, (uint32_t)value);
    struct key key = {list->points, list->chunks, list->order, .revision = u48_get(point->revision)};
    if (key.order == POINTS_BY_ID)
        key.text = string_at(key.chunks, point->id);
    else if (key.order == POINTS_BY_PATTERN)
        key.text = slice_of(string_at(key.chunks, point->scope).data + (uint16_t)(value >> 32), value >> 48);
    else if (key.order == POINTS_BY_PRINCIPAL)
        key.principal = point->principal;
    return key;
}

static bool is_before(uint64_t value, const void *arg)
{
    const struct key *key = arg, own = key_of(key, value);
    int order = slice_compare(own.text, key->text);
    if (order != 0)
        return order < 0;
    return own.principal != key->principal ? own.principal < key->principal : own.revision < key->revision;
}

static uint32_t find_position(struct key key)
{
    return sorted_list_lower_bound(&key.points->orders[key.order], is_before, &key);
}

uint32_t points_listed(const struct points *points, enum point_order order, uint32_t position)
{
    return position < points->orders[order].n ? (uint32_t)sorted_list_at(&points->orders[order], position) : 0;
}

uint32_t points_upper_bound(const struct points *points, uint8_t *const *chunks, struct slice id, uint64_t revision)
{
    return find_position((struct key){points, chunks, POINTS_BY_ID, .text = id, .revision = revision + 1});
}

uint32_t points_with_id(const struct points *points, uint8_t *const *chunks, struct slice id, uint32_t position)
{
    uint32_t item = points_listed(points, POINTS_BY_ID, position);
    return item != 0 && slice_equal(string_at(chunks, points_at(points, item)->id), id) ? item : 0;
}

uint32_t points_since(const struct points *points, uint64_t revision)
{
    return find_position((struct key){points, .order = POINTS_BY_AGE, .revision = revision});
}

uint32_t points_of_principal(const struct points *points, string_id principal, uint32_t *first)
{
    const enum point_order order = POINTS_BY_PRINCIPAL;
    *first = find_position((struct key){points, .order = order, .principal = principal});
    return find_position((struct key){points, .order = order, .principal = principal, .revision = UINT64_MAX}) - *first;
}

static void set_value(struct points *points, uint8_t *const *chunks, enum point_order order, uint64_t value, bool is_in)
{
    uint32_t position = find_position(key_of(&(struct key){points, chunks, order}, value));
    if (is_in) {
        sorted_list_insert(&points->orders[order], position, value);
        return;
    }
    CHECK(points_listed(points, order, position) == (uint32_t)value);
    sorted_list_remove(&points->orders[order], position);
}

/* Adds the item to the lists of registered instances, or removes it from them. */
static void set_listed(struct points *points, uint8_t *const *chunks, uint32_t item, bool is_in)
{
    const struct point_item *point = points_at(points, item);
    const struct slice scope = string_at(chunks, point->scope);
    set_value(points, chunks, POINTS_BY_AGE, item, is_in);
    set_value(points, chunks, POINTS_BY_ID, item, is_in);
    for (struct slice rest = scope, pattern; scope_next(&rest, &pattern);)
        set_value(points, chunks, POINTS_BY_PATTERN,
                  item | (uint64_t)(pattern.data - scope.data) << 32 | (uint64_t)pattern.len << 48, is_in);
    set_value(points, chunks, POINTS_BY_PRINCIPAL, item, is_in);
    points->n = points->orders[POINTS_BY_AGE].n;
}

/* --- Finding the points that guard a resource --------------------------------------------------------------------- */

/* If the index of patterns yields more than 1/SORTED_SHARE of all points, scanning all points is faster than sorting
 * the candidates. */
#define SORTED_SHARE 16u

/* The items that were found by their patterns. If `items` is NULL, the matches are only counted. */
struct found {
    uint32_t *items;
    uint32_t n;
};

static void add_found(const struct points *points, uint32_t first, uint32_t end, struct found *found)
{
    for (uint32_t i = first; found->items != NULL && i < end; i++)
        found->items[found->n + i - first] = points_listed(points, POINTS_BY_PATTERN, i);
    found->n += end - first;
}

static uint32_t pattern_position(const struct points *points, uint8_t *const *chunks, struct slice text,
                                 uint64_t revision)
{
    return find_position((struct key){points, chunks, POINTS_BY_PATTERN, .text = text, .revision = revision});
}

/* Finds the points with a pattern that overlaps the resource. For a/b/c, these patterns are the subtree of all
 * resources, the subtrees of a and of a/b, and a/b/c itself. For a subtree, they are the enclosing subtrees and all
 * patterns inside it. A point may be found more than once. */
static void find_patterns(const struct points *points, uint8_t *const *chunks, struct slice resource,
                          struct found *found)
{
    uint8_t text[LIMIT_RESOURCE + 1];
    for (size_t len = 0; len < resource.len && len < LIMIT_RESOURCE; len++) {
        if (len == 0 || text[len - 1] == '/') {
            text[len] = '*';
            const struct slice above = slice_of(text, len + 1);
            if (slice_equal(above, resource)) {
                uint32_t first = pattern_position(points, chunks, slice_of(text, len), 0);
                text[len] = UINT8_MAX;
                add_found(points, first, pattern_position(points, chunks, above, 0), found);
                return;
            }
            add_found(points, pattern_position(points, chunks, above, 0),
                      pattern_position(points, chunks, above, UINT64_MAX), found);
        }
        text[len] = resource.data[len];
    }
    add_found(points, pattern_position(points, chunks, resource, 0),
              pattern_position(points, chunks, resource, UINT64_MAX), found);
}

static int compare_items(const void *a, const void *b, void *list)
{
    uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;
    const struct key key = key_of(list, y);
    return x == y ? 0 : is_before(x, &key) ? -1 : 1;
}

bool points_visit_overlapping(const struct points *points, uint8_t *const *chunks, struct slice resource,
                              enum point_order order, bool (*visit)(void *arg, uint32_t item), void *arg)
{
    struct found found = {0};
    if (points->n > 0)
        find_patterns(points, chunks, resource, &found);
    if (found.n == 0)
        return true;
    uint32_t n = points->n;
    if (found.n <= points->n / SORTED_SHARE) {
        n = found.n;
        found = (struct found){.items = mem_alloc(n * sizeof found.items[0])};
        find_patterns(points, chunks, resource, &found);
        qsort_r(found.items, n, sizeof found.items[0], compare_items, &(struct key){points, chunks, order});
    }
    bool should_continue = true, overlaps = false;
    string_id scope = 0; /* Many points have the same scope, so the last result is cached. */
    for (uint32_t i = 0, last = 0; should_continue && i < n; i++) {
        uint32_t item = found.items != NULL ? found.items[i] : points_listed(points, order, i);
        if (points_at(points, item)->scope != scope) {
            scope = points_at(points, item)->scope;
            overlaps = scope_overlaps(string_at(chunks, scope), resource);
        }
        if (overlaps && item != last)
            should_continue = visit(arg, item);
        last = item;
    }
    free(found.items);
    return should_continue;
}

/* --- Changes ------------------------------------------------------------------------------------------------------ */

uint32_t points_insert(struct points *points, uint8_t *const *chunks, const struct point_item *point)
{
    uint32_t item = slabs_acquire(&points->items);
    struct point_item *stored = slabs_edit(&points->items, item);
    *stored = *point;
    table_insert(&points->table, item, hash_instance(points, &stored->instance));
    if (point_is_registered(stored))
        set_listed(points, chunks, item, true);
    else
        points->n_deregistered++;
    if (point_is_departing(stored))
        points_list_departing(points, item, true);
    return item;
}

void points_unlist(struct points *points, uint8_t *const *chunks, uint32_t item)
{
    set_listed(points, chunks, item, false);
    points->n_deregistered++;
}

void points_list_departing(struct points *points, uint32_t item, bool is_in)
{
    set_value(points, NULL, POINTS_DEPARTING, item, is_in);
}

void points_note_change(struct points *points, uint32_t item)
{
    if (points->changes == NULL)
        points->changes = mem_alloc(LIMIT_POINT_CHANGES * sizeof points->changes[0]);
    points->changes[points->n_changes++ % LIMIT_POINT_CHANGES] = points_at(points, item)->instance;
}

void points_erase(struct points *points, uint32_t item)
{
    CHECK(points->n_deregistered > 0);
    points->n_deregistered--;
    table_remove(&points->table, item, hash_item(points, item));
    slabs_release(&points->items, item);
}

struct store_digest point_digest(const struct point_item *item, uint8_t *const *chunks)
{
    struct digest_message message;
    message.len = 0;
    digest_put(&message, item->instance.bytes, sizeof item->instance.bytes);
    digest_put(&message, &item->state, sizeof item->state);
    digest_put(&message, &item->revision, sizeof item->revision);
    digest_put(&message, &item->registered_ms, sizeof item->registered_ms);
    digest_put(&message, &item->lease_ms, sizeof item->lease_ms);
    digest_put(&message, &item->termination, sizeof item->termination);
    digest_put(&message, &item->grace_ms, sizeof item->grace_ms);
    digest_put(&message, &item->max_work_ms, sizeof item->max_work_ms);
    digest_put(&message, &item->max_stale_ms, sizeof item->max_stale_ms);
    digest_put(&message, item->process.bytes, sizeof item->process.bytes);
    digest_put(&message, &item->report_version, sizeof item->report_version);
    digest_put_string(&message, chunks, item->locations);
    digest_put_string(&message, chunks, item->id);
    digest_put_string(&message, chunks, item->principal);
    digest_put_string(&message, chunks, item->scope);
    digest_put_string(&message, chunks, item->address);
    digest_put(&message, &item->level, sizeof item->level);
    digest_put(&message, &item->use, sizeof item->use);
    /* The digest is a replicated format, in which an instance without an activation lacks this member. */
    if (item->synchronizing || u48_get(item->activation_revision) != 0)
        digest_put(&message, &item->activation_revision, sizeof item->activation_revision);
    if (item->confined)
        digest_put(&message, &item->confined, sizeof item->confined);
    if (item->supervised_units != 0)
        digest_put(&message, &item->supervised_units, sizeof item->supervised_units);
    if (item->lists_presenters || item->presenters != 0 || !random_id_is_zero(&item->boot_id)) {
        const struct slice presenters = string_at(chunks, item->presenters);
        const uint64_t hash = XXH3_64bits(presenters.data, presenters.len);
        digest_put(&message, &item->lists_presenters, sizeof item->lists_presenters);
        digest_put(&message, &hash, sizeof hash);
        digest_put(&message, item->boot_id.bytes, sizeof item->boot_id.bytes);
    }
    if (item->observes)
        digest_put(&message, &item->observes, sizeof item->observes);
    return digest_of_message(DIGEST_POINT, &message);
}

void point_read(const struct point_item *item, uint8_t *const *chunks, struct point *point)
{
    *point = (struct point){
        .instance = item->instance,
        .id = string_at(chunks, item->id),
        .principal = string_at(chunks, item->principal),
        .scope = string_at(chunks, item->scope),
        .lease_ms = item->lease_ms,
        .termination = (enum termination_mode)item->termination,
        .grace_ms = item->grace_ms,
        .address = string_at(chunks, item->address),
        .level = item->level,
        .locations = string_at(chunks, item->locations),
        .max_work_ms = item->max_work_ms,
        .max_stale_ms = item->max_stale_ms,
        .confined = item->confined,
        .presenters = string_at(chunks, item->presenters),
        .lists_presenters = item->lists_presenters,
        .boot_id = item->boot_id,
        .supervised_units = item->supervised_units,
        .fenced = item->state == POINT_FENCED,
        .synchronizing = item->synchronizing,
        .activation_revision = u48_get(item->activation_revision),
        .revision = u48_get(item->revision),
        .registered_ms = (int64_t)u48_get(item->registered_ms),
        .sessions = item->sessions,
        .use_through_ms = (int64_t)item->use.through_ms,
        .use_lost_ms = (int64_t)item->use.lost_ms,
        .use_complete = item->use.complete != 0,
    };
}
