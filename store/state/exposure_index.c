#include "store/state/exposure_index.h"

#include <stdlib.h>

#include "base/check.h"
#include "proto/grant/hash.h"
#include "proto/model.h"
#include "store/state/internal.h"

static bool is_less(uint64_t value, const void *key)
{
    return value < *(const uint64_t *)key;
}

static uint64_t hash_id(struct grant_id id)
{
    return XXH3_64bits(id.bytes, sizeof id.bytes);
}

bool exposure_index_pins(const struct exposure_index *index, struct grant_id id)
{
    if (index->pins.n == 0)
        return false;
    const uint64_t hash = hash_id(id);
    const uint32_t i = sorted_list_lower_bound(&index->pins, is_less, &hash);
    return i < index->pins.n && sorted_list_at(&index->pins, i) == hash;
}

static void set_pin(struct store *store, struct grant_id id, bool is_pinned)
{
    if (grant_id_is_zero(id))
        return;
    struct sorted_list *pins = &store->exposures.pins;
    const uint64_t hash = hash_id(id);
    const uint32_t i = sorted_list_lower_bound(pins, is_less, &hash), slot = slot_find(store, id);
    if (is_pinned)
        sorted_list_insert(pins, i, hash);
    else
        sorted_list_remove(pins, i);
    if (slot != 0)
        timers_arm(store, slot);
}

static void set_pins(struct store *store, const struct exposure *exposure, bool is_pinned)
{
    struct exposed_grant exposed;
    for (struct slice rest = exposure->grants; exposed_grant_next(&rest, &exposed);) {
        set_pin(store, exposed.grant, is_pinned);
        set_pin(store, exposed.task, is_pinned);
    }
}

/* The window of a registered instance has no end. */
static int64_t window_end_ms(const struct exposure *exposure)
{
    return exposure->until_ms == 0 ? INT64_MAX : exposure->until_ms;
}

static bool is_before_window(uint64_t value, const void *arg)
{
    const struct window_entry *entry = (const struct window_entry *)(uintptr_t)value, *key = arg;
    const int order = slice_compare(entry->pattern, key->pattern);
    if (order != 0)
        return order < 0;
    const int64_t end_ms = window_end_ms(entry->exposure), key_end_ms = window_end_ms(key->exposure);
    return end_ms != key_end_ms ? end_ms < key_end_ms : entry->exposure->id < key->exposure->id;
}

uint32_t exposure_index_window_from(const struct exposure_index *index, struct slice pattern, int64_t until_ms)
{
    const struct exposure first = {.until_ms = until_ms};
    return sorted_list_lower_bound(&index->windows, is_before_window, &(struct window_entry){pattern, &first});
}

static struct window_entry *window_at(const struct exposure_index *index, uint32_t i)
{
    return (struct window_entry *)(uintptr_t)sorted_list_at(&index->windows, i);
}

const struct window_entry *exposure_index_window_at(const struct exposure_index *index, uint32_t i)
{
    return i < index->windows.n ? window_at(index, i) : NULL;
}

static void set_window(struct exposure_index *index, const struct exposure *exposure, bool is_present)
{
    struct window_entry key = {slice_str(""), exposure};
    struct slice rest = exposure->scope;
    for (bool has_next = exposure->after_revision != NO_WINDOW; has_next; has_next = scope_next(&rest, &key.pattern)) {
        uint32_t i = sorted_list_lower_bound(&index->windows, is_before_window, &key);
        if (is_present) {
            sorted_list_insert(&index->windows, i, (uintptr_t)memcpy(mem_alloc(sizeof key), &key, sizeof key));
            continue;
        }
        while (window_at(index, i)->exposure != exposure)
            i++;
        free(window_at(index, i));
        sorted_list_remove(&index->windows, i);
    }
}

static struct exposure *decoded_at(const struct exposure_index *index, uint32_t i)
{
    return (struct exposure *)(uintptr_t)sorted_list_at(&index->decoded, i);
}

const struct exposure *exposure_index_at(const struct exposure_index *index, uint32_t i)
{
    return i < index->decoded.n ? decoded_at(index, i) : NULL;
}

void exposure_index_add(struct store *store, const struct object *object)
{
    struct exposure_index *index = &store->exposures;
    struct exposure *exposure = mem_alloc(sizeof *exposure);
    *exposure = (struct exposure){0};
    CHECK(exposure_read(object->value, exposure));
    sorted_list_insert(&index->decoded, object_lower_bound(&store->objects, OBJECT_EXPOSURE, object->name),
                       (uintptr_t)exposure);
    index->n_open += exposure_is_open(exposure);
    index->n_observed += exposure->kind == EXPOSURE_OBSERVED;
    set_pins(store, exposure, true);
    set_window(index, exposure, true);
}

void exposure_index_remove(struct store *store, const struct object *object)
{
    struct exposure_index *index = &store->exposures;
    const uint32_t i = object_lower_bound(&store->objects, OBJECT_EXPOSURE, object->name);
    struct exposure *exposure = decoded_at(index, i);
    sorted_list_remove(&index->decoded, i);
    index->n_open -= exposure_is_open(exposure);
    index->n_observed -= exposure->kind == EXPOSURE_OBSERVED;
    set_pins(store, exposure, false);
    set_window(index, exposure, false);
    free(exposure);
}

void exposure_index_free(struct exposure_index *index)
{
    for (uint32_t i = 0; i < index->decoded.n; i++)
        free(decoded_at(index, i));
    for (uint32_t i = 0; i < index->windows.n; i++)
        free(window_at(index, i));
    sorted_list_free(&index->windows);
    sorted_list_free(&index->decoded);
    sorted_list_free(&index->pins);
}

size_t exposure_index_bytes(const struct exposure_index *index)
{
    return sorted_list_bytes(&index->decoded) + sorted_list_bytes(&index->pins) +
           index->decoded.n * sizeof(struct exposure) + sorted_list_bytes(&index->windows) +
           index->windows.n * sizeof(struct window_entry);
}
