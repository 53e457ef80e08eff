/* Data that is derived from the objects of the kind OBJECT_EXPOSURE. Internal to store/. */
#ifndef LAPSE_STORE_STATE_EXPOSURE_INDEX_H
#define LAPSE_STORE_STATE_EXPOSURE_INDEX_H

#include "proto/command/exposure.h"
#include "store/memory/sorted_list.h"

/* The `after_revision` of an exposure without a window. If the exposure is widened, it covers its whole scope. The
 * value is less than every revision, so the minimum of two values is the one that covers more. */
#define NO_WINDOW 0u

struct object;
struct store;

/* One pattern in the scope of an exposure that has a window (store/enforcement/exposure_window.h). */
struct window_entry {
    struct slice pattern; /* Each such exposure also has an entry with an empty pattern. */
    const struct exposure *exposure;
};

struct exposure_index {
    struct sorted_list decoded; /* Pointers to the decoded exposures, in the order of their objects. */
    struct sorted_list pins;    /* Hashes of the grant and task IDs that exposures name, sorted, with duplicates. */
    struct sorted_list windows; /* Pointers to struct window_entry, sorted by pattern, `until_ms` and ID. */
    uint32_t n_open;
    uint32_t n_observed; /* The open exposures of the kind EXPOSURE_OBSERVED. */
};

/* Returns true if the exposure has events and can be resolved. An exposure that an operator has attested is hidden, but
 * stays in the table while its point still reports the session. */
static inline bool exposure_is_open(const struct exposure *exposure)
{
    return exposure->resolution == 0 && exposure->kind != EXPOSURE_CHECK_ONLY;
}

/* Call exposure_index_add() after an object was put into the table, and exposure_index_remove() before it is
 * removed. */
void exposure_index_add(struct store *store, const struct object *object);
void exposure_index_remove(struct store *store, const struct object *object);
void exposure_index_free(struct exposure_index *index);
size_t exposure_index_bytes(const struct exposure_index *index);

/* Returns the exposure of the object at position `i`, or NULL past the last. It is valid until that object changes. */
const struct exposure *exposure_index_at(const struct exposure_index *index, uint32_t i);
/* Returns true if an exposure names this grant or task. The store must then keep the grant or task beyond its retention
 * period. */
bool exposure_index_pins(const struct exposure_index *index, struct grant_id id);
/* Returns the position of the first window entry that is not before this pattern and time. */
uint32_t exposure_index_window_from(const struct exposure_index *index, struct slice pattern, int64_t until_ms);
/* Returns the window entry at position `i`, or NULL past the last. */
const struct window_entry *exposure_index_window_at(const struct exposure_index *index, uint32_t i);

#endif
