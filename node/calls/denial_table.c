/* A row holds a refusal's encoding without its times and count, so equal refusals have equal bytes. The times and the
 * count are separate members of the row. */
#include "node/calls/denial_table.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/hash_table.h"
#include "node/limits.h"
#include "proto/grant/hash.h"

/* When the table is full, 1/PART_TO_DROP of it is evicted. Sorting the rows for an eviction takes 2 ms, amortized over
 * 512 new refusals. */
#define PART_TO_DROP 8u

struct row {
    UT_hash_handle hh;        /* The key is `bytes`, and `hh.keylen` is its length. */
    uint64_t caller, subject; /* Hashes of the caller's name and of the subject's name. */
    int64_t first_ms, last_ms;
    uint64_t count;
    bool caller_has_no_role;
    uint8_t bytes[];
};

struct denial_table {
    struct row *rows; /* A hash table. */
    uint32_t max;
    struct buf scratch;
};

struct denial_table *denial_table_new(uint32_t rows_max)
{
    struct denial_table *table = mem_calloc(1, sizeof *table);
    CHECK(rows_max >= PART_TO_DROP);
    table->max = rows_max;
    buf_init(&table->scratch, LIMIT_REFUSAL_BYTES);
    return table;
}

static void remove_row(struct denial_table *table, struct row *row)
{
    HASH_DEL(table->rows, row);
    free(row);
}

void denial_table_free(struct denial_table *table)
{
    if (table == NULL)
        return;
    while (table->rows != NULL)
        remove_row(table, table->rows);
    buf_free(&table->scratch);
    free(table);
}

uint32_t denial_table_rows(const struct denial_table *table)
{
    return HASH_COUNT(table->rows);
}

void denial_table_forget(struct denial_table *table, int64_t before_ms)
{
    for (struct row *next, *row = table->rows; row != NULL; row = next) {
        next = row->hh.next;
        if (row->last_ms < before_ms)
            remove_row(table, row);
    }
}

/* --- Eviction ----------------------------------------------------------------------------------------------------- */

/* A row's sort key for eviction. `rank` is the number of rows of the same caller that are evicted later. */
struct eviction_key {
    uint64_t caller, subject;
    int64_t last_ms;
    uint32_t rank;
    struct row *row;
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

static void evict_rows(struct denial_table *table)
{
    struct eviction_key *keys = mem_alloc(denial_table_rows(table) * sizeof *keys);
    uint32_t n = 0;
    for (struct row *row = table->rows; row != NULL; row = row->hh.next)
        keys[n++] = (struct eviction_key){row->caller_has_no_role ? 0 : row->caller,
                                          row->caller_has_no_role ? row->caller : row->subject, row->last_ms, 0, row};
    qsort(keys, n, sizeof *keys, by_subject);
    set_ranks(keys, n, true);
    qsort(keys, n, sizeof *keys, by_caller);
    set_ranks(keys, n, false);
    qsort(keys, n, sizeof *keys, by_rank);
    for (uint32_t i = 0; i < n / PART_TO_DROP; i++)
        remove_row(table, keys[i].row);
    free(keys);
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

static struct slice identity_of(struct denial_table *table, const struct refusal *refusal)
{
    struct refusal same = *refusal;
    same.resource = truncate_string(refusal->resource, LIMIT_RESOURCE);
    same.message = truncate_string(refusal->message, LIMIT_REFUSAL_MESSAGE);
    same.first_ms = same.last_ms = 0;
    same.count = 0;
    buf_clear(&table->scratch);
    struct wire_writer writer = wire_writer(&table->scratch);
    refusal_write(&writer, &same);
    CHECK(!writer.failed); /* LIMIT_REFUSAL_BYTES fits the largest refusal. */
    return buf_slice(&table->scratch);
}

void denial_table_count(struct denial_table *table, const struct refusal *refusal)
{
    struct slice bytes = identity_of(table, refusal);
    if (bytes.len == 0)
        return;
    struct row *row;
    HASH_FIND(hh, table->rows, bytes.data, (unsigned)bytes.len, row);
    if (row == NULL) {
        if (denial_table_rows(table) == table->max)
            evict_rows(table);
        row = mem_alloc(sizeof *row + bytes.len);
        *row = (struct row){.caller = hash_chain_text(0, refusal->caller),
                            .subject = hash_chain_text(0, refusal->subject),
                            .first_ms = refusal->first_ms,
                            .last_ms = refusal->last_ms,
                            .caller_has_no_role = refusal->caller_has_no_role};
        memcpy(row->bytes, bytes.data, bytes.len);
        HASH_ADD_KEYPTR(hh, table->rows, row->bytes, (unsigned)bytes.len, row);
    }
    row->first_ms = refusal->first_ms < row->first_ms ? refusal->first_ms : row->first_ms;
    row->last_ms = refusal->last_ms > row->last_ms ? refusal->last_ms : row->last_ms;
    if (__builtin_add_overflow(row->count, refusal->count, &row->count))
        row->count = UINT64_MAX;
}

/* --- Queries ------------------------------------------------------------------------------------------------------ */

static struct refusal refusal_of(const struct row *row)
{
    struct refusal refusal = {0};
    bool ok = refusal_read(slice_of(row->bytes, row->hh.keylen), &refusal);
    CHECK(ok); /* Decoding cannot fail, because this module encoded the bytes. */
    refusal.first_ms = row->first_ms;
    refusal.last_ms = row->last_ms;
    refusal.count = row->count;
    return refusal;
}

static bool matches_query(const struct row *row, const struct denial_query *query, uint64_t subject)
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
    const struct row *row;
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

uint32_t denial_table_find(const struct denial_table *table, const struct denial_query *query,
                           struct refusal found[LIMIT_REFUSALS_FOUND])
{
    uint64_t subject = hash_chain_text(0, query->subject);
    struct match *matches = mem_alloc((denial_table_rows(table) + 1) * sizeof *matches);
    uint32_t n = 0;
    for (const struct row *row = table->rows; row != NULL; row = row->hh.next)
        if (matches_query(row, query, subject))
            matches[n++] = (struct match){distance_ms(row, query->at_ms), row->last_ms, row};
    qsort(matches, n, sizeof *matches, by_distance);
    n = n < LIMIT_REFUSALS_FOUND ? n : LIMIT_REFUSALS_FOUND;
    for (uint32_t i = 0; i < n; i++)
        found[i] = refusal_of(matches[i].row);
    free(matches);
    return n;
}

/* --- Serialization ------------------------------------------------------------------------------------------------ */

lapse_result denial_table_save(const struct denial_table *table, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    for (const struct row *row = table->rows; row != NULL; row = row->hh.next) {
        /* The times and the count are a refusal's last fields, so the row's bytes can be copied unchanged. */
        const struct refusal rest = {.first_ms = row->first_ms, .last_ms = row->last_ms, .count = row->count};
        size_t begun = wire_begin(&writer, API_FIELD_EXPLAIN_RESPONSE_REFUSALS);
        writer.failed = writer.failed || !lapse_is_ok(buf_append(writer.out, row->bytes, row->hh.keylen));
        refusal_write(&writer, &rest);
        wire_end(&writer, begun);
    }
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}

bool denial_table_load(struct denial_table *table, struct slice bytes)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field field;
    while (wire_next(&reader, &field)) {
        struct refusal refusal = {0};
        if (field.number != API_FIELD_EXPLAIN_RESPONSE_REFUSALS || field.type != WIRE_BYTES ||
            !refusal_read(field.bytes, &refusal))
            return false;
        denial_table_count(table, &refusal);
    }
    return !reader.failed;
}
