#include "store/state/object_table.h"

#include <stdlib.h>

#include "base/check.h"
#include "proto/model.h"
#include "store/limits.h"
#include "store/state/digest.h"
#include "store/state/limits.h"

enum { OBJECT_FIELD_KIND = 1, OBJECT_FIELD_NAME = 2, OBJECT_FIELD_VALUE = 3, OBJECT_FIELD_DUE_MS = 4 };

uint32_t object_kind_max(enum object_kind kind)
{
    static const uint32_t most[OBJECT_KINDS] = {
        [OBJECT_POLICY] = LIMIT_POLICIES,
        [OBJECT_LOCK] = LIMIT_LOCKS + LIMIT_LOGINS + LIMIT_LEAVERS + LIMIT_OFFBOARDINGS,
        [OBJECT_LIFTED_LOCK] = LIMIT_LIFTED_LOCKS + 1, /* The additional lock represents all further ones. */
        [OBJECT_ELIGIBILITY] = LIMIT_ELIGIBILITIES,
        [OBJECT_CAMPAIGN] = LIMIT_CAMPAIGNS,
        [OBJECT_REVIEW] = LIMIT_REVIEWS,
        [OBJECT_HOOK] = LIMIT_HOOKS,
        [OBJECT_CLUSTER] = CLUSTER_OBJECTS_MAX,
        [OBJECT_ISSUER] = LIMIT_ISSUERS,
        [OBJECT_LOGIN] = LIMIT_LOGINS,
        [OBJECT_POINT_OWNER] = LIMIT_POINT_OWNERS,
        /* A login stores its account before it removes the placeholder or the account that it replaces. */
        [OBJECT_ACCOUNT] = LIMIT_ACCOUNTS + LIMIT_FORMER_ACCOUNTS + 1,
        /* The names that are linked to an account do not count against LIMIT_CERTIFICATE_NAMES. */
        [OBJECT_CERTIFICATE_NAME] = LIMIT_CERTIFICATE_NAMES + LIMIT_ACCOUNTS + LIMIT_FORMER_ACCOUNTS,
        [OBJECT_SCIM_CLIENT] = LIMIT_SCIM_CLIENTS,
        [OBJECT_SCIM_RESOURCE] = LIMIT_SCIM_RESOURCES,
        [OBJECT_SCIM_MEMBER] = LIMIT_SCIM_MEMBERS,
        [OBJECT_SCIM_KEY] = 2 * LIMIT_SCIM_RESOURCES + 3 * LIMIT_LEAVERS + LIMIT_SCIM_CLIENTS * LIMIT_ACCOUNTS,
        [OBJECT_LEAVER] = LIMIT_LEAVERS,
        [OBJECT_PROBE_REPORT] = LIMIT_REPORTED_TARGETS,
        [OBJECT_CATALOG] = LIMIT_CATALOGS,
        [OBJECT_HOLD] = LIMIT_HOLDS,
        [OBJECT_HELD] = LIMIT_HELD,
        [OBJECT_MOVER] = 2 + LIMIT_MOVERS_QUEUED + LIMIT_MOVERS_CONFIRMED + LIMIT_MOVERS_SPARED +
                         /* The "moved" objects, and twice as many "admitted" objects. */
                         3 * LIMIT_MOVERS_CAUSES * LIMIT_MOVERS_MAX,
        [OBJECT_STANDING_SCAN] = LIMIT_STANDING_SCANS,
        [OBJECT_STANDING_FINDING] = LIMIT_STANDING_FINDINGS,
        [OBJECT_ROLE_EXPIRY] = LIMIT_ROLE_BINDINGS,
        [OBJECT_EXPIRED_ROLE] = LIMIT_ROLE_BINDINGS,
        [OBJECT_TASK] = LIMIT_TASKS,
        [OBJECT_TASK_MEMBER] = LIMIT_TASK_MEMBERS,
        [OBJECT_TASK_CARRIED] = LIMIT_TASK_MEMBERS + LIMIT_TASKS,
        /* The four extra objects are three merged exposures for the whole cluster, and a replacement exposure that is
         * stored before the one that it replaces is removed. Each instance can also have a TRUNCATED and an
         * UNCONFIRMED exposure. */
        [OBJECT_EXPOSURE] = LIMIT_EXPOSURES + LIMIT_EXPOSURES_MERGED + 4 + 2 * LIMIT_POINTS,
        [OBJECT_EXPOSURE_SUMMARY] = LIMIT_SUMMARY_BUCKETS,
    };
    return most[kind];
}

static void release_object(struct held_object *held)
{
    if (--held->refs == 0)
        free(held);
}

void object_table_free(struct object_table *table)
{
    for (int kind = OBJECT_POLICY; kind < OBJECT_KINDS; kind++) {
        for (uint32_t i = 0; i < table->kinds[kind].n; i++)
            release_object(table->kinds[kind].held[i]);
        free(table->kinds[kind].held);
    }
    free(table->heap.items);
    *table = (struct object_table){0};
}

/* --- Lookup by name ----------------------------------------------------------------------------------------------- */

uint32_t object_lower_bound(const struct object_table *table, enum object_kind kind, struct slice name)
{
    const struct object_list *list = &table->kinds[kind];
    uint32_t low = 0, high = list->n;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (slice_compare(list->held[middle]->object.name, name) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool found_at(const struct object_list *list, uint32_t i, struct slice name)
{
    return i < list->n && slice_equal(list->held[i]->object.name, name);
}

const struct object *object_at(const struct object_table *table, enum object_kind kind, uint32_t i)
{
    const struct object_list *list = &table->kinds[kind];
    return i < list->n ? &list->held[i]->object : NULL;
}

const struct object *object_find(const struct object_table *table, enum object_kind kind, struct slice name)
{
    uint32_t i = object_lower_bound(table, kind, name);
    return found_at(&table->kinds[kind], i, name) ? object_at(table, kind, i) : NULL;
}

/* --- The heap of due times ---------------------------------------------------------------------------------------- */

static bool is_due_before(void *arg, const void *item_a, const void *item_b)
{
    const struct held_object *a = *(struct held_object *const *)item_a, *b = *(struct held_object *const *)item_b;
    (void)arg;
    if (a->object.due_ms != b->object.due_ms)
        return a->object.due_ms < b->object.due_ms;
    if (a->object.kind != b->object.kind)
        return a->object.kind < b->object.kind;
    /* Descending name order, because removing from the end of a list moves few elements. */
    return slice_compare(a->object.name, b->object.name) > 0;
}

static void set_position(void *arg, const void *item, uint32_t position)
{
    (void)arg;
    (*(struct held_object *const *)item)->position = position;
}

static const struct priority_queue_type heap_type = {.item_size = sizeof(struct held_object *),
                                                     .n_children = 2,
                                                     .is_before = is_due_before,
                                                     .set_position = set_position};

const struct object *object_next_due(const struct object_table *table)
{
    return table->heap.n == 0 ? NULL : &(*(struct held_object **)table->heap.items)->object;
}

/* --- Changes ------------------------------------------------------------------------------------------------------ */

/* The name and value are hashed as one byte string. Their lengths are hashed too, so that different objects have
 * different inputs. */
static struct store_digest digest_of_object(const struct held_object *held)
{
    const struct object *object = &held->object;
    const uint64_t numbers[] = {object->kind, (uint64_t)object->due_ms, object->name.len, object->value.len};
    struct store_digest sum = digest_of(DIGEST_OBJECT, held->bytes, object->name.len + object->value.len);
    /* The numbers are hashed together with the hash of the bytes, so the result depends on both. */
    uint64_t mixed[ARRAY_LEN(numbers) + 2];
    memcpy(mixed, numbers, sizeof numbers);
    memcpy(mixed + ARRAY_LEN(numbers), sum.words, sizeof sum.words);
    return digest_of(DIGEST_OBJECT, mixed, sizeof mixed);
}

static size_t held_size(const struct object *object)
{
    return sizeof(struct held_object) + object->name.len + object->value.len;
}

static struct held_object *copy_object(const struct object *object)
{
    struct held_object *held = mem_alloc(held_size(object));
    uint8_t *value = held->bytes + object->name.len;
    memcpy(held->bytes, object->name.data, object->name.len);
    if (object->value.len > 0)
        memcpy(value, object->value.data, object->value.len);
    held->object = *object;
    held->object.name = slice_of(held->bytes, object->name.len);
    held->object.value = slice_of(value, object->value.len);
    held->refs = 1;
    held->position = 0;
    return held;
}

static void journal_change(struct object_journal *journal, struct held_object *held, bool was_there)
{
    if (journal == NULL)
        return;
    ARRAY_GROW(journal->changes, journal->n, journal->capacity);
    journal->changes[journal->n++] = (struct object_change){held, was_there};
    held->refs++;
}

void object_journal_free(struct object_journal *journal)
{
    for (uint32_t i = 0; i < journal->n; i++)
        release_object(journal->changes[i].held);
    free(journal->changes);
}

static void unlink_object(struct object_table *table, struct store_digest *sum, struct held_object *held)
{
    journal_change(table->journal, held, true);
    digest_sub(sum, digest_of_object(held));
    table->held_bytes -= held_size(&held->object);
    priority_queue_remove(&table->heap, &heap_type, NULL, held->position);
    release_object(held);
}

const struct object *object_put(struct object_table *table, struct store_digest *sum, const struct object *object)
{
    struct object_list *list = &table->kinds[object->kind];
    uint32_t at = object_lower_bound(table, object->kind, object->name);
    /* Copy first, because `object` may point into the object that it replaces. */
    struct held_object *held = copy_object(object);
    if (found_at(list, at, object->name)) {
        unlink_object(table, sum, list->held[at]);
        list->held[at] = held;
    } else {
        CHECK(list->n < object_kind_max(object->kind));
        ARRAY_GROW(list->held, list->n, list->capacity);
        memmove(list->held + at + 1, list->held + at, (list->n - at) * sizeof(struct held_object *));
        list->held[at] = held;
        list->n++;
        journal_change(table->journal, held, false);
    }
    digest_add(sum, digest_of_object(held));
    table->held_bytes += held_size(&held->object);
    if (held->object.due_ms != 0)
        priority_queue_put(&table->heap, &heap_type, NULL, 0, &held);
    return &held->object;
}

void object_remove(struct object_table *table, struct store_digest *sum, enum object_kind kind, struct slice name)
{
    struct object_list *list = &table->kinds[kind];
    uint32_t at = object_lower_bound(table, kind, name);
    CHECK(found_at(list, at, name));
    struct held_object *held = list->held[at];
    list->n--;
    memmove(list->held + at, list->held + at + 1, (list->n - at) * sizeof(struct held_object *));
    unlink_object(table, sum, held);
}

size_t object_table_bytes(const struct object_table *table)
{
    size_t bytes = table->held_bytes + table->heap.capacity * sizeof(struct held_object *);
    for (int kind = OBJECT_POLICY; kind < OBJECT_KINDS; kind++)
        bytes += table->kinds[kind].capacity * sizeof(struct held_object *);
    return bytes;
}

/* --- Views and snapshots ------------------------------------------------------------------------------------------ */

struct held_object **object_table_freeze(const struct object_table *table, uint32_t *n)
{
    uint32_t count = 0;
    for (int kind = OBJECT_POLICY; kind < OBJECT_KINDS; kind++)
        count += table->kinds[kind].n;
    struct held_object **frozen = mem_alloc((count + 1) * sizeof(struct held_object *));
    *n = 0;
    for (int kind = OBJECT_POLICY; kind < OBJECT_KINDS; kind++)
        for (uint32_t i = 0; i < table->kinds[kind].n; i++) {
            frozen[*n] = table->kinds[kind].held[i];
            frozen[(*n)++]->refs++;
        }
    return frozen;
}

void object_table_thaw(struct held_object **held, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++)
        release_object(held[i]);
    free(held);
}

static bool decode_object(struct slice bytes, struct object *object)
{
    return disk_object_read(bytes, object) && object->kind >= OBJECT_POLICY && object->kind < OBJECT_KINDS &&
           object->name.len > 0 && object->name.len <= LIMIT_OBJECT_NAME && object->value.len <= LIMIT_OBJECT_BYTES;
}

/* Returns true if the table has no object yet that sorts at or after this object. */
static bool in_order(const struct object_table *table, const struct object *object)
{
    for (int kind = object->kind + 1; kind < OBJECT_KINDS; kind++)
        if (table->kinds[kind].n > 0)
            return false;
    const struct object_list *list = &table->kinds[object->kind];
    return list->n == 0 || slice_compare(list->held[list->n - 1]->object.name, object->name) < 0;
}

const char *object_read(struct object_table *table, struct store_digest *sum, struct slice bytes)
{
    struct object object = {0};
    if (!decode_object(bytes, &object))
        return "invalid object";
    if (!in_order(table, &object))
        return "objects out of order";
    if (table->kinds[object.kind].n == object_kind_max(object.kind))
        return "too many objects";
    (void)object_put(table, sum, &object);
    return NULL;
}
