/* A row holds a refusal's encoding without its times and count, so equal refusals have equal bytes. The times and the
 * count are separate members of the row. Rows are removed only in bulk, and the index is then rebuilt rather than
 * updated in place. */
#include "node/core/refusals.h"

#include <stdlib.h>

#include "base/check.h"
#include "node/limits.h"
#include "proto/grant/hash.h"

/* When the table is full, 1/PART_TO_DROP of it is evicted. Sorting the rows for an eviction takes 2 ms, amortized over
 * 512 new refusals. Counting a refusal that already has a row takes 50 ns. */
#define PART_TO_DROP 8u

struct row {
    uint8_t *bytes; /* NULL if the row is marked for removal. */
    uint32_t len;
    bool caller_has_no_role;
    uint64_t hash, caller, subject; /* Hashes of `bytes`, of the caller's name and of the subject's name. */
    int64_t first_ms, last_ms;
    uint64_t count;
};

struct refusals {
    struct row *rows;
    uint32_t n, max;
    uint32_t *index; /* Open-addressing hash table. An entry is a row's index + 1, or 0 if empty. */
    uint32_t index_size;
    struct buf scratch;
};

struct refusals *refusals_new(uint32_t rows_max)
{
    struct refusals *refusals = mem_calloc(1, sizeof *refusals);
    CHECK(rows_max >= PART_TO_DROP);
    refusals->max = rows_max;
    refusals->rows = mem_calloc(rows_max, sizeof *refusals->rows);
    refusals->index_size = 2 * rows_max;
    refusals->index = mem_calloc(refusals->index_size, sizeof *refusals->index);
    buf_init(&refusals->scratch, LIMIT_REFUSAL_BYTES);
    return refusals;
}

void refusals_free(struct refusals *refusals)
{
    if (refusals == NULL)
        return;
    for (uint32_t i = 0; i < refusals->n; i++)
        free(refusals->rows[i].bytes);
    buf_free(&refusals->scratch);
    free(refusals->index);
    free(refusals->rows);
    free(refusals);
}

uint32_t refusals_rows(const struct refusals *refusals)
{
    return refusals->n;
}

/* --- Index -------------------------------------------------------------------------------------------------------- */

/* Returns the index slot of the row with these bytes, or the empty slot for inserting it. */
static uint32_t *find_slot(const struct refusals *refusals, uint64_t hash, struct slice bytes)
{
    uint32_t at = (uint32_t)(hash % refusals->index_size);
    while (refusals->index[at] != 0) {
        const struct row *row = &refusals->rows[refusals->index[at] - 1];
        if (row->hash == hash && slice_equal(slice_of(row->bytes, row->len), bytes))
            break;
        at = (at + 1) % refusals->index_size;
    }
    return &refusals->index[at];
}

static void drop_marked(struct refusals *refusals)
{
    uint32_t n_retained = 0;
    memset(refusals->index, 0, refusals->index_size * sizeof *refusals->index);
    for (uint32_t i = 0; i < refusals->n; i++) {
        const struct row row = refusals->rows[i];
        if (row.bytes == NULL)
            continue;
        *find_slot(refusals, row.hash, slice_of(row.bytes, row.len)) = n_retained + 1;
        refusals->rows[n_retained++] = row;
    }
    refusals->n = n_retained;
}

static void mark_row(struct row *row)
{
    free(row->bytes);
    row->bytes = NULL;
}

void refusals_forget(struct refusals *refusals, int64_t before_ms)
{
    bool any = false;
    for (uint32_t i = 0; i < refusals->n; i++)
        if (refusals->rows[i].last_ms < before_ms) {
            mark_row(&refusals->rows[i]);
            any = true;
        }
    if (any)
        drop_marked(refusals);
}

/* --- Eviction ----------------------------------------------------------------------------------------------------- */

/* A row's sort key for eviction. `rank` is the number of rows of the same caller that are evicted later. */
struct eviction_key {
    uint64_t caller, subject;
    int64_t last_ms;
    uint32_t rank, row;
};

static int compare_u64(uint64_t a, uint64_t b)
{
    return a < b ? -1 : a > b;
}

static int by_subject(const void *a, const void *b)
{
    const struct eviction_key *one = a, *other = b;
    int order = compare_u64(one->caller, other->caller);
    order = order != 0 ? order : compare_u64(one->subject, other->subject);
    return order != 0 ? order : compare_u64((uint64_t)other->last_ms, (uint64_t)one->last_ms);
}

static int by_caller(const void *a, const void *b)
{
    const struct eviction_key *one = a, *other = b;
    int order = compare_u64(one->caller, other->caller);
    order = order != 0 ? order : compare_u64(one->rank, other->rank);
    return order != 0 ? order : compare_u64((uint64_t)other->last_ms, (uint64_t)one->last_ms);
}

static int by_rank(const void *a, const void *b)
{
    const struct eviction_key *one = a, *other = b;
    int order = compare_u64(other->rank, one->rank);
    return order != 0 ? order : compare_u64((uint64_t)one->last_ms, (uint64_t)other->last_ms);
}

static void set_ranks(struct eviction_key *keys, uint32_t n, bool of_subjects)
{
    uint32_t rank = 0;
    for (uint32_t i = 0; i < n; i++) {
        bool same =
            i > 0 && keys[i].caller == keys[i - 1].caller && (!of_subjects || keys[i].subject == keys[i - 1].subject);
        rank = same ? rank + 1 : 0;
        keys[i].rank = rank;
    }
}

static void evict_rows(struct refusals *refusals)
{
    struct eviction_key *keys = mem_alloc(refusals->n * sizeof *keys);
    for (uint32_t i = 0; i < refusals->n; i++) {
        const struct row *row = &refusals->rows[i];
        keys[i] = (struct eviction_key){row->caller_has_no_role ? 0 : row->caller,
                                        row->caller_has_no_role ? row->caller : row->subject, row->last_ms, 0, i};
    }
    qsort(keys, refusals->n, sizeof *keys, by_subject);
    set_ranks(keys, refusals->n, true);
    qsort(keys, refusals->n, sizeof *keys, by_caller);
    set_ranks(keys, refusals->n, false);
    qsort(keys, refusals->n, sizeof *keys, by_rank);
    for (uint32_t i = 0; i < refusals->max / PART_TO_DROP; i++)
        mark_row(&refusals->rows[keys[i].row]);
    free(keys);
    drop_marked(refusals);
}

/* --- Counting ----------------------------------------------------------------------------------------------------- */

static struct slice truncate_string(struct slice text, size_t max)
{
    if (text.len <= max)
        return text;
    while (max > 0 && (text.data[max] & 0xC0) == 0x80) /* Do not split a UTF-8 character. */
        max--;
    return slice_of(text.data, max);
}

static struct slice identity_of(struct refusals *refusals, const struct refusal *refusal)
{
    struct refusal same = *refusal;
    same.resource = truncate_string(refusal->resource, LIMIT_RESOURCE);
    same.message = truncate_string(refusal->message, LIMIT_REFUSAL_MESSAGE);
    same.first_ms = same.last_ms = 0;
    same.count = 0;
    buf_clear(&refusals->scratch);
    struct wire_writer writer = wire_writer(&refusals->scratch);
    refusal_write(&writer, &same);
    CHECK(!writer.failed); /* LIMIT_REFUSAL_BYTES fits the largest refusal. */
    return buf_slice(&refusals->scratch);
}

static void add_row(struct refusals *refusals, const struct refusal *refusal, struct slice bytes, uint64_t hash)
{
    struct row *row = &refusals->rows[refusals->n++];
    *row = (struct row){.bytes = mem_alloc(bytes.len),
                        .len = (uint32_t)bytes.len,
                        .caller_has_no_role = refusal->caller_has_no_role,
                        .hash = hash,
                        .caller = hash_chain_text(0, refusal->caller),
                        .subject = hash_chain_text(0, refusal->subject),
                        .first_ms = refusal->first_ms,
                        .last_ms = refusal->last_ms,
                        .count = refusal->count};
    memcpy(row->bytes, bytes.data, bytes.len);
}

void refusals_count(struct refusals *refusals, const struct refusal *refusal)
{
    struct slice bytes = identity_of(refusals, refusal);
    if (bytes.len == 0)
        return;
    uint64_t hash = hash_chain(0, bytes.data, bytes.len);
    uint32_t *slot = find_slot(refusals, hash, bytes);
    if (*slot == 0) {
        if (refusals->n == refusals->max) {
            evict_rows(refusals);
            slot = find_slot(refusals, hash, bytes);
        }
        add_row(refusals, refusal, bytes, hash);
        *slot = refusals->n;
        return;
    }
    struct row *row = &refusals->rows[*slot - 1];
    row->first_ms = refusal->first_ms < row->first_ms ? refusal->first_ms : row->first_ms;
    row->last_ms = refusal->last_ms > row->last_ms ? refusal->last_ms : row->last_ms;
    if (__builtin_add_overflow(row->count, refusal->count, &row->count))
        row->count = UINT64_MAX;
}

/* --- Queries ------------------------------------------------------------------------------------------------------ */

static struct refusal refusal_of(const struct row *row)
{
    struct refusal refusal = {0};
    bool ok = refusal_read(slice_of(row->bytes, row->len), &refusal);
    CHECK(ok); /* Decoding cannot fail, because this module encoded the bytes. */
    refusal.first_ms = row->first_ms;
    refusal.last_ms = row->last_ms;
    refusal.count = row->count;
    return refusal;
}

static bool matches_query(const struct row *row, const struct refusals_query *query, uint64_t subject)
{
    if (row->caller != subject && row->subject != subject)
        return false;
    const struct refusal refusal = refusal_of(row);
    if (!slice_equal(refusal.caller, query->subject) && !slice_equal(refusal.subject, query->subject))
        return false;
    if (query->resource.len == 0 || (refusal.caller_has_no_role && refusal.resource.len == 0))
        return true;
    return refusal.resource.len > 0 && slice_equal(refusal.action, query->action) &&
           resource_overlaps(refusal.resource, truncate_string(query->resource, LIMIT_RESOURCE));
}

struct match {
    int64_t distance_ms, last_ms;
    uint32_t row;
};

static int by_distance(const void *a, const void *b)
{
    const struct match *one = a, *other = b;
    int order = compare_u64((uint64_t)one->distance_ms, (uint64_t)other->distance_ms);
    return order != 0 ? order : compare_u64((uint64_t)other->last_ms, (uint64_t)one->last_ms);
}

static int64_t distance_ms(const struct row *row, int64_t at_ms)
{
    return at_ms < row->first_ms ? row->first_ms - at_ms : at_ms > row->last_ms ? at_ms - row->last_ms : 0;
}

uint32_t refusals_find(const struct refusals *refusals, const struct refusals_query *query,
                       struct refusal found[LIMIT_REFUSALS_FOUND])
{
    uint64_t subject = hash_chain_text(0, query->subject);
    struct match *matches = mem_alloc((refusals->n + 1) * sizeof *matches);
    uint32_t n = 0;
    for (uint32_t i = 0; i < refusals->n; i++)
        if (matches_query(&refusals->rows[i], query, subject))
            matches[n++] = (struct match){distance_ms(&refusals->rows[i], query->at_ms), refusals->rows[i].last_ms, i};
    qsort(matches, n, sizeof *matches, by_distance);
    n = n < LIMIT_REFUSALS_FOUND ? n : LIMIT_REFUSALS_FOUND;
    for (uint32_t i = 0; i < n; i++)
        found[i] = refusal_of(&refusals->rows[matches[i].row]);
    free(matches);
    return n;
}

/* --- Serialization ------------------------------------------------------------------------------------------------ */

lapse_result refusals_save(const struct refusals *refusals, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    for (uint32_t i = 0; i < refusals->n; i++) {
        /* The times and the count are a refusal's last fields, so the row's bytes can be copied unchanged. */
        const struct refusal rest = {.first_ms = refusals->rows[i].first_ms,
                                     .last_ms = refusals->rows[i].last_ms,
                                     .count = refusals->rows[i].count};
        size_t begun = wire_begin(&writer, API_FIELD_EXPLAIN_RESPONSE_REFUSALS);
        writer.failed =
            writer.failed || !lapse_is_ok(buf_append(writer.out, refusals->rows[i].bytes, refusals->rows[i].len));
        refusal_write(&writer, &rest);
        wire_end(&writer, begun);
    }
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}

bool refusals_load(struct refusals *refusals, struct slice bytes)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field field;
    while (wire_next(&reader, &field)) {
        struct refusal refusal = {0};
        if (field.number != API_FIELD_EXPLAIN_RESPONSE_REFUSALS || field.type != WIRE_BYTES ||
            !refusal_read(field.bytes, &refusal))
            return false;
        refusals_count(refusals, &refusal);
    }
    return !reader.failed;
}
