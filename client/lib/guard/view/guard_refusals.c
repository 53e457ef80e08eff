#include "client/lib/guard/view/guard_refusals.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/hash_table.h"
#include "base/minmax.h"
#include "client/lib/guard/limits.h"
#include "proto/grant/hash.h"
#include "proto/grant/reasons.h"

#define ROWS LIMIT_GUARD_REFUSALS_PER_SET
/* Number of counters of rows in a set. Subjects whose hashes collide share a counter. */
#define SHARES 256u
/* A subject with more rows than this loses them first. Collisions alone do not reach this number. */
#define SMALL_SHARE 16u

/* The rows of a set, as a ring. A scan reads only the small arrays. They stay uninitialized until they are used. */
struct ring {
    uint64_t hashes[ROWS];
    uint8_t share_of[ROWS]; /* The index of the subject's counter. */
    struct guard_refusal_count totals[ROWS];
    struct guard_refusal rows[ROWS]; /* Their member `total` is unused. */
};

struct set {
    _Alignas(64) pthread_mutex_t lock;
    _Atomic(uint32_t) n; /* Number of used rows. Written under the lock, but read without it. */
    _Atomic(bool) has_overflow;
    uint32_t first;
    struct ring *ring;
    struct guard_refusal_count overflow;
    uint16_t shares[SHARES];
};

struct guard_refusals {
    struct set sets[LIMIT_GUARD_REFUSAL_SETS];
    uint32_t next_set; /* The set from which the next row is removed. */
    struct ring rings[LIMIT_GUARD_REFUSAL_SETS];
};

struct guard_refusals *guard_refusals_new(void)
{
    struct guard_refusals *refusals = aligned_alloc(64, sizeof *refusals);
    CHECK(refusals != NULL);
    (void)hash_keyed(slice_str("")); /* Generates the secret now, so that an access check makes no system call. */
    memset(refusals->sets, 0, sizeof refusals->sets);
    refusals->next_set = 0;
    for (uint32_t i = 0; i < LIMIT_GUARD_REFUSAL_SETS; i++) {
        CHECK(pthread_mutex_init(&refusals->sets[i].lock, NULL) == 0);
        refusals->sets[i].ring = &refusals->rings[i];
    }
    return refusals;
}

void guard_refusals_free(struct guard_refusals *refusals)
{
    for (uint32_t i = 0; refusals != NULL && i < LIMIT_GUARD_REFUSAL_SETS; i++)
        CHECK(pthread_mutex_destroy(&refusals->sets[i].lock) == 0);
    free(refusals);
}

/* --- One set, under its lock -------------------------------------------------------------------------------------- */

static void add_count(struct guard_refusal_count *total, const struct guard_refusal_count *other)
{
    total->first_us = total->count == 0 ? other->first_us : min_i64(total->first_us, other->first_us);
    total->last_us = total->count == 0 ? other->last_us : max_i64(total->last_us, other->last_us);
    total->count += other->count;
}

/* Returns the index of the row with this hash, or ROWS. */
static uint32_t find_row(const struct set *set, uint64_t hash)
{
    const uint32_t end = set->first + atomic_load_explicit(&set->n, memory_order_relaxed);
    for (uint32_t i = set->first; i < end; i++)
        if (set->ring->hashes[i % ROWS] == hash)
            return i % ROWS;
    return ROWS;
}

/* Frees a row of a full set, and returns its index. */
static uint32_t evict_row(struct set *set)
{
    const struct ring *ring = set->ring;
    uint32_t chosen = 0, most = 0;
    for (uint32_t i = 0; i < ROWS; i++) {
        const uint32_t share = max_u32(set->shares[ring->share_of[i]], SMALL_SHARE);
        const struct guard_refusal_count *total = &ring->totals[i], *best = &ring->totals[chosen];
        const bool is_minor = total->count != best->count ? total->count < best->count : total->last_us < best->last_us;
        if (share > most || (share == most && is_minor)) {
            most = share;
            chosen = i;
        }
    }
    set->shares[ring->share_of[chosen]]--;
    add_count(&set->overflow, &ring->totals[chosen]);
    set->has_overflow = true;
    return chosen;
}

/* Copies a string, and truncates it at a character boundary if it does not fit. A string that is not valid text becomes
 * empty, because a node would close the stream that carries it. */
static void copy_text(struct slice text, char *out, size_t size)
{
    size_t len = text.len < size ? text.len : size - 1;
    while (len > 0 && len < text.len && (text.data[len] & 0xC0) == 0x80)
        len--;
    if (len > 0 && !slice_is_text(slice_of(text.data, len), false))
        len = 0;
    if (len > 0)
        memcpy(out, text.data, len);
    out[len] = '\0';
}

static uint32_t add_row(struct set *set, const struct guard_denial *denial, uint64_t hash, uint8_t share)
{
    const uint32_t i = set->n == ROWS ? evict_row(set) : (set->first + set->n++) % ROWS;
    struct guard_refusal *row = &set->ring->rows[i];
    set->ring->hashes[i] = hash;
    set->ring->share_of[i] = share;
    set->ring->totals[i] = (struct guard_refusal_count){0};
    set->shares[share]++;
    row->is_observed = denial->is_observed;
    row->is_termination = denial->is_termination;
    copy_text(denial->reason, row->reason, sizeof row->reason);
    copy_text(denial->grant, row->grant, sizeof row->grant);
    copy_text(denial->subject, row->subject, sizeof row->subject);
    copy_text(denial->resource, row->resource, sizeof row->resource);
    copy_text(denial->action, row->action, sizeof row->action);
    return i;
}

/* --- All sets ----------------------------------------------------------------------------------------------------- */

static uint64_t hash_denial(uint64_t subject, const struct guard_denial *denial)
{
    const uint64_t kind = (denial->is_observed ? 1u : 0u) | (denial->is_termination ? 2u : 0u);
    const uint64_t hash = hash_chain_text(hash_chain_text(subject ^ kind, denial->resource), denial->action);
    return hash_chain_text(hash_chain_text(hash, denial->reason), denial->grant);
}

void guard_refusals_count(struct guard_refusals *refusals, const struct guard_denial *denial, int64_t now_us)
{
    const uint64_t subject = hash_keyed(denial->subject), hash = hash_denial(subject, denial);
    struct set *set = &refusals->sets[subject % LIMIT_GUARD_REFUSAL_SETS];
    CHECK(pthread_mutex_lock(&set->lock) == 0);
    uint32_t i = find_row(set, hash);
    if (i == ROWS)
        i = add_row(set, denial, hash, (uint8_t)(subject / LIMIT_GUARD_REFUSAL_SETS % SHARES));
    add_count(&set->ring->totals[i], &(struct guard_refusal_count){1, now_us - denial->duration_us, now_us});
    CHECK(pthread_mutex_unlock(&set->lock) == 0);
}

/* Only one thread removes rows, so a set that is not empty before its lock is taken is still not empty afterwards. */
bool guard_refusals_take(struct guard_refusals *refusals, struct guard_refusal *refusal)
{
    for (uint32_t i = 0; i < LIMIT_GUARD_REFUSAL_SETS; i++) {
        struct set *set = &refusals->sets[refusals->next_set++ % LIMIT_GUARD_REFUSAL_SETS];
        if (set->n == 0)
            continue;
        CHECK(pthread_mutex_lock(&set->lock) == 0);
        *refusal = set->ring->rows[set->first];
        refusal->total = set->ring->totals[set->first];
        set->shares[set->ring->share_of[set->first]]--;
        set->first = --set->n == 0 ? 0 : (set->first + 1) % ROWS; /* Reusing the first rows touches fewer pages. */
        CHECK(pthread_mutex_unlock(&set->lock) == 0);
        return true;
    }
    return false;
}

bool guard_refusals_take_overflow(struct guard_refusals *refusals, struct guard_refusal *refusal)
{
    *refusal = (struct guard_refusal){.reason = REASON_OVERFLOW};
    for (struct set *set = refusals->sets; set < refusals->sets + LIMIT_GUARD_REFUSAL_SETS; set++) {
        if (!set->has_overflow)
            continue;
        CHECK(pthread_mutex_lock(&set->lock) == 0);
        add_count(&refusal->total, &set->overflow);
        set->overflow.count = 0;
        set->has_overflow = false;
        CHECK(pthread_mutex_unlock(&set->lock) == 0);
    }
    return refusal->total.count > 0;
}

int64_t guard_refusals_oldest_us(struct guard_refusals *refusals)
{
    int64_t oldest_us = INT64_MAX;
    for (struct set *set = refusals->sets; set < refusals->sets + LIMIT_GUARD_REFUSAL_SETS; set++) {
        if (set->n == 0 && !set->has_overflow)
            continue;
        CHECK(pthread_mutex_lock(&set->lock) == 0);
        for (uint32_t i = set->first, end = set->first + set->n; i < end; i++)
            oldest_us = min_i64(oldest_us, set->ring->totals[i % ROWS].first_us);
        if (set->has_overflow)
            oldest_us = min_i64(oldest_us, set->overflow.first_us);
        CHECK(pthread_mutex_unlock(&set->lock) == 0);
    }
    return oldest_us;
}
