#include "client/lib/guard/view/guard_refusals.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/hash_table.h"
#include "client/lib/guard/limits.h"
#include "proto/grant/hash.h"

/* One bucket of the table of denials. The members that every denial reads are adjacent, and a row's strings are written
 * only when the row is new. */
struct set {
    _Alignas(64) pthread_mutex_t lock;
    _Atomic(uint32_t) n; /* Number of used rows. Written under the lock, but read without it. */
    uint64_t hashes[LIMIT_GUARD_REFUSALS_PER_SET]; /* 0 if the row is free. */
    uint64_t subjects[LIMIT_GUARD_REFUSALS_PER_SET];
    struct guard_refusal *rows; /* LIMIT_GUARD_REFUSALS_PER_SET rows. */
};

struct guard_refusals {
    struct set sets[LIMIT_GUARD_REFUSAL_SETS];
    struct guard_refusal rows[LIMIT_GUARD_REFUSAL_SETS]
                             [LIMIT_GUARD_REFUSALS_PER_SET]; /* The rows stay uninitialized until they are used. */
};

struct guard_refusals *guard_refusals_new(void)
{
    struct guard_refusals *refusals = aligned_alloc(64, sizeof *refusals);
    CHECK(refusals != NULL);
    (void)hash_keyed(slice_str("")); /* Generates the secret now, so that an access check makes no system call. */
    memset(refusals->sets, 0, sizeof refusals->sets);
    for (uint32_t i = 0; i < LIMIT_GUARD_REFUSAL_SETS; i++) {
        CHECK(pthread_mutex_init(&refusals->sets[i].lock, NULL) == 0);
        refusals->sets[i].rows = refusals->rows[i];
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

static uint32_t rows_of(const struct set *set, uint64_t subject)
{
    uint32_t n = 0;
    for (uint32_t i = 0; i < LIMIT_GUARD_REFUSALS_PER_SET; i++)
        n += set->subjects[i] == subject;
    return n;
}

/* Returns the row of this denial, or else a free row, or else the least recent row of the subject with the most
 * rows. */
static uint32_t row_for(const struct set *set, uint64_t hash)
{
    uint32_t chosen = 0, most = 0;
    for (uint32_t i = 0; i < LIMIT_GUARD_REFUSALS_PER_SET; i++)
        if (set->hashes[i] == hash)
            return i;
    for (uint32_t i = 0; i < LIMIT_GUARD_REFUSALS_PER_SET; i++) {
        uint32_t n = rows_of(set, set->subjects[i]);
        if (set->hashes[i] == 0)
            return i;
        if (n > most || (n == most && set->rows[i].last_us < set->rows[chosen].last_us)) {
            most = n;
            chosen = i;
        }
    }
    return chosen;
}

/* Copies a string, and truncates it at a character boundary if it does not fit. */
static void copy_truncated(struct slice text, char *out, size_t size)
{
    size_t len = text.len < size ? text.len : size - 1;
    while (len > 0 && len < text.len && (text.data[len] & 0xC0) == 0x80)
        len--;
    if (len > 0)
        memcpy(out, text.data, len);
    out[len] = '\0';
}

/* --- All sets ----------------------------------------------------------------------------------------------------- */

/* Hashes a denial. The verdict is a static string, so its address identifies it. */
static uint64_t hash_of(uint64_t subject, const struct grant_query *query, const struct lapse_guard_decision *decision)
{
    uint64_t hash = hash_chain_text(hash_chain_text(subject, query->resource), query->action);
    hash = hash_chain_text(hash ^ (uintptr_t)decision->verdict, slice_str(decision->grant));
    return hash == 0 ? 1 : hash;
}

void guard_refusals_count(struct guard_refusals *refusals, const struct grant_query *query,
                          const struct lapse_guard_decision *decision, int64_t now_us)
{
    uint64_t subject = hash_keyed(query->subject), hash = hash_of(subject, query, decision);
    struct set *set = &refusals->sets[subject % LIMIT_GUARD_REFUSAL_SETS];
    CHECK(pthread_mutex_lock(&set->lock) == 0);
    uint32_t i = row_for(set, hash);
    if (set->hashes[i] != hash) {
        atomic_fetch_add_explicit(&set->n, set->hashes[i] == 0, memory_order_relaxed);
        set->hashes[i] = hash;
        set->subjects[i] = subject;
        set->rows[i].count = 0;
        set->rows[i].first_us = now_us;
        set->rows[i].reason = decision->verdict;
        copy_truncated(slice_str(decision->grant), set->rows[i].grant, sizeof set->rows[i].grant);
        copy_truncated(query->subject, set->rows[i].subject, sizeof set->rows[i].subject);
        copy_truncated(query->resource, set->rows[i].resource, sizeof set->rows[i].resource);
        copy_truncated(query->action, set->rows[i].action, sizeof set->rows[i].action);
    }
    set->rows[i].count++;
    set->rows[i].last_us = now_us;
    CHECK(pthread_mutex_unlock(&set->lock) == 0);
}

/* Only one thread removes rows, so a set that is not empty before its lock is taken is still not empty afterwards. */
bool guard_refusals_take(struct guard_refusals *refusals, uint32_t set_index, struct guard_refusal *refusal)
{
    struct set *set = &refusals->sets[set_index];
    if (atomic_load_explicit(&set->n, memory_order_relaxed) == 0)
        return false;
    CHECK(pthread_mutex_lock(&set->lock) == 0);
    uint32_t i = 0;
    while (set->hashes[i] == 0)
        i++;
    *refusal = set->rows[i];
    set->hashes[i] = set->subjects[i] = 0;
    atomic_fetch_sub_explicit(&set->n, 1, memory_order_relaxed);
    CHECK(pthread_mutex_unlock(&set->lock) == 0);
    return true;
}
