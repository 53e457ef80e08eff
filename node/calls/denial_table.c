/* A row holds a refusal's encoding without its times and count, so equal refusals have equal bytes. The times and the
 * count are separate members of the row. */
#include "node/calls/denial_table.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/hash_table.h"
#include "base/minmax.h"
#include "node/limits.h"
#include "proto/grant/hash.h"
#include "proto/grant/reasons.h"

/* When the table is full, 1/PART_TO_DROP of a sample of its rows is evicted. The size of the sample limits the time for
 * which an eviction blocks the core loop to about a millisecond. */
#define PART_TO_DROP 8u
#define SAMPLE_ROWS 1024u
/* The saved field of a row, and its own fields: the row's `bytes`, and its intervals as an array. */
enum { SAVED_ROW = 1, SAVED_ROW_REFUSAL = 1, SAVED_ROW_INTERVALS = 2 };

struct interval {
    int64_t first_ms, last_ms;
    uint64_t count;
};
_Static_assert(sizeof(struct interval) == 24 && __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__,
               "an interval is saved as three little-endian numbers");

struct row {
    UT_hash_handle hh;        /* The key is `bytes`, and `hh.keylen` is its length. */
    uint64_t caller, subject; /* Hashes of the caller's name and of the subject's name. */
    uint64_t serial;          /* Increases in the order of the hash table. */
    struct interval total;
    struct interval *intervals; /* Sorted by `first_ms`. */
    uint32_t n_intervals;
    bool caller_has_no_role;
    bool is_refusal; /* The row is not observed, and counts neither terminations nor an overflow. */
    uint8_t bytes[];
};

struct denial_table {
    struct row *rows; /* A hash table. */
    uint32_t max;
    uint32_t next_bucket; /* Where the next sample starts. */
    uint64_t last_serial;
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
    free(row->intervals);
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
        if (row->total.last_ms < before_ms)
            remove_row(table, row);
    }
}

/* --- Rows --------------------------------------------------------------------------------------------------------- */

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

static struct refusal refusal_of(const struct row *row)
{
    struct refusal refusal = {0};
    bool ok = refusal_read(slice_of(row->bytes, row->hh.keylen), &refusal);
    CHECK(ok); /* Decoding cannot fail, because this module encoded the bytes. */
    refusal.first_ms = row->total.first_ms;
    refusal.last_ms = row->total.last_ms;
    refusal.count = row->total.count;
    return refusal;
}

static bool is_overflow(const struct refusal *refusal)
{
    return slice_equal(refusal->reason, slice_str(REASON_OVERFLOW));
}

/* Returns the row of the refusal, and adds it if it is new. The table may exceed its limit afterwards. */
static struct row *require_row(struct denial_table *table, const struct refusal *refusal)
{
    const struct slice bytes = identity_of(table, refusal);
    struct row *row;
    HASH_FIND(hh, table->rows, bytes.data, (unsigned)bytes.len, row);
    if (row != NULL)
        return row;
    row = mem_alloc(sizeof *row + bytes.len);
    *row = (struct row){.caller = hash_chain_text(0, refusal->caller),
                        .subject = hash_chain_text(0, refusal->subject),
                        .serial = ++table->last_serial,
                        .total.first_ms = INT64_MAX,
                        .caller_has_no_role = refusal->caller_has_no_role,
                        .is_refusal = !refusal->observed && !refusal->terminated && !is_overflow(refusal)};
    if (bytes.len > 0)
        memcpy(row->bytes, bytes.data, bytes.len);
    HASH_ADD_KEYPTR(hh, table->rows, row->bytes, (unsigned)bytes.len, row);
    return row;
}

static void extend_interval(struct interval *interval, const struct interval *other)
{
    interval->first_ms = min_i64(interval->first_ms, other->first_ms);
    interval->last_ms = max_i64(interval->last_ms, other->last_ms);
    if (__builtin_add_overflow(interval->count, other->count, &interval->count))
        interval->count = UINT64_MAX;
}

/* Merges the two adjacent intervals whose union is shortest in proportion to its age. */
static void merge_intervals(struct row *row)
{
    struct interval *best = NULL;
    double best_cost = 0;
    for (struct interval *pair = row->intervals; pair + 1 < row->intervals + row->n_intervals; pair++) {
        const int64_t last_ms = max_i64(pair[0].last_ms, pair[1].last_ms);
        const double cost = (double)(last_ms - pair->first_ms) / (double)(row->total.last_ms - last_ms + 1000);
        if (best == NULL || cost < best_cost) {
            best = pair;
            best_cost = cost;
        }
    }
    CHECK(best != NULL);
    extend_interval(best, best + 1);
    row->n_intervals--;
    memmove(best + 1, best + 2, (size_t)(row->intervals + row->n_intervals - (best + 1)) * sizeof *best);
}

static void add_interval(struct row *row, const struct interval *interval)
{
    uint32_t i = row->n_intervals++;
    row->intervals = mem_realloc(row->intervals, row->n_intervals * sizeof *interval);
    for (; i > 0 && row->intervals[i - 1].first_ms > interval->first_ms; i--)
        row->intervals[i] = row->intervals[i - 1];
    row->intervals[i] = *interval;
    extend_interval(&row->total, interval);
    if (row->n_intervals > LIMIT_REFUSAL_INTERVALS)
        merge_intervals(row);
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

/* Removes the row, and adds the counts of an enforcement point to that point's overflow row. The counts of an overflow
 * row move to the one without a point, which applies to all points and is never evicted. */
static void evict_row(struct denial_table *table, struct row *row)
{
    const struct refusal refusal = refusal_of(row);
    if (refusal.point.len == 0 && is_overflow(&refusal))
        return;
    if (refusal.point.len > 0) {
        const bool is_own = refusal.caller.len == 0 && is_overflow(&refusal);
        struct row *overflow = require_row(table, &(struct refusal){.point = is_own ? slice_str("") : refusal.point,
                                                                    .reason = slice_str(REASON_OVERFLOW)});
        for (uint32_t i = 0; i < row->n_intervals; i++)
            add_interval(overflow, &row->intervals[i]);
    }
    remove_row(table, row);
}

/* Fills `keys` from consecutive buckets, and returns their number. The hash is keyed, so this is a random sample, in
 * which each caller and subject has about the same share as in the table. */
static uint32_t sample_rows(struct denial_table *table, struct eviction_key keys[SAMPLE_ROWS])
{
    const UT_hash_table *hash = table->rows->hh.tbl;
    uint32_t n = 0;
    for (uint32_t i = 0; i < hash->num_buckets && n < SAMPLE_ROWS; i++) {
        const UT_hash_handle *each = hash->buckets[table->next_bucket++ % hash->num_buckets].hh_head;
        for (; each != NULL && n < SAMPLE_ROWS; each = each->hh_next) {
            struct row *row = ELMT_FROM_HH(hash, each);
            keys[n++] =
                (struct eviction_key){row->caller_has_no_role ? 0 : row->caller,
                                      row->caller_has_no_role ? row->caller : row->subject, row->total.last_ms, 0, row};
        }
    }
    return n;
}

static void evict_rows(struct denial_table *table)
{
    struct eviction_key *keys = mem_alloc(SAMPLE_ROWS * sizeof *keys);
    const uint32_t n = sample_rows(table, keys);
    qsort(keys, n, sizeof *keys, by_subject);
    set_ranks(keys, n, true);
    qsort(keys, n, sizeof *keys, by_caller);
    set_ranks(keys, n, false);
    qsort(keys, n, sizeof *keys, by_rank);
    for (uint32_t i = 0; i < n / PART_TO_DROP; i++)
        evict_row(table, keys[i].row);
    free(keys);
}

/* --- Counting ----------------------------------------------------------------------------------------------------- */

static void enforce_limit(struct denial_table *table)
{
    while (denial_table_rows(table) > table->max)
        evict_rows(table);
}

void denial_table_count(struct denial_table *table, const struct refusal *refusal)
{
    add_interval(require_row(table, refusal), &(struct interval){refusal->first_ms, refusal->last_ms, refusal->count});
    enforce_limit(table);
}

/* --- Queries ------------------------------------------------------------------------------------------------------ */

static bool matches_query(const struct row *row, const struct denial_query *query, uint64_t subject)
{
    if (!row->is_refusal || (row->caller != subject && row->subject != subject))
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
    return at_ms < row->total.first_ms  ? row->total.first_ms - at_ms
           : at_ms > row->total.last_ms ? at_ms - row->total.last_ms
                                        : 0;
}

uint32_t denial_table_find(const struct denial_table *table, const struct denial_query *query,
                           struct refusal found[LIMIT_REFUSALS_FOUND])
{
    uint64_t subject = hash_chain_text(0, query->subject);
    struct match *matches = mem_alloc((denial_table_rows(table) + 1) * sizeof *matches);
    uint32_t n = 0;
    for (const struct row *row = table->rows; row != NULL; row = row->hh.next)
        if (matches_query(row, query, subject))
            matches[n++] = (struct match){distance_ms(row, query->at_ms), row->total.last_ms, row};
    qsort(matches, n, sizeof *matches, by_distance);
    n = n < LIMIT_REFUSALS_FOUND ? n : LIMIT_REFUSALS_FOUND;
    for (uint32_t i = 0; i < n; i++)
        found[i] = refusal_of(matches[i].row);
    free(matches);
    return n;
}

/* Sets `*refusal` to the part of the row that matches. Returns false if there is none. */
static bool select_row(const struct row *row, const struct denial_filter *filter, struct refusal *refusal)
{
    struct interval sum = {.first_ms = INT64_MAX};
    for (const struct interval *each = row->intervals; each < row->intervals + row->n_intervals; each++)
        if (each->last_ms >= filter->since_ms && each->first_ms < filter->until_ms)
            extend_interval(&sum, each);
    if (sum.count == 0)
        return false;
    *refusal = refusal_of(row);
    refusal->first_ms = sum.first_ms;
    refusal->last_ms = sum.last_ms;
    refusal->count = sum.count;
    return (refusal->point.len > 0 || is_overflow(refusal)) &&
           (filter->resource.len == 0 || refusal->resource.len == 0 ||
            resource_overlaps(filter->resource, refusal->resource));
}

uint64_t denial_table_list(const struct denial_table *table, const struct denial_filter *filter, uint64_t cursor,
                           uint32_t page_size, struct wire_writer *out)
{
    uint32_t n = 0;
    for (const struct row *row = table->rows; row != NULL; row = row->hh.next) {
        struct refusal refusal;
        if (row->serial < cursor || !select_row(row, filter, &refusal))
            continue;
        if (n++ == page_size)
            return row->serial;
        refusal_put(out, API_FIELD_LIST_DENIALS_RESPONSE_DENIALS, &refusal);
    }
    return 0;
}

/* --- Serialization ------------------------------------------------------------------------------------------------ */

void denial_table_save(const struct denial_table *table, bool is_plain, struct wire_writer *out)
{
    for (const struct row *row = table->rows; row != NULL; row = row->hh.next) {
        if (!is_plain) {
            const size_t begun = wire_begin(out, SAVED_ROW);
            wire_put_bytes(out, SAVED_ROW_REFUSAL, slice_of(row->bytes, row->hh.keylen));
            wire_put_bytes(out, SAVED_ROW_INTERVALS,
                           slice_of(row->intervals, row->n_intervals * sizeof *row->intervals));
            wire_end(out, begun);
        } else if (row->is_refusal) {
            const struct refusal refusal = refusal_of(row);
            refusal_put(out, API_FIELD_EXPLAIN_RESPONSE_REFUSALS, &refusal);
        }
    }
}

static bool load_row(struct denial_table *table, struct slice bytes)
{
    struct wire_reader reader = wire_reader(bytes);
    struct wire_field identity, saved;
    struct refusal refusal = {0};
    struct interval interval;
    if (!wire_next(&reader, &identity) || identity.number != SAVED_ROW_REFUSAL || identity.type != WIRE_BYTES ||
        !wire_next(&reader, &saved) || saved.number != SAVED_ROW_INTERVALS || saved.type != WIRE_BYTES ||
        saved.bytes.len % sizeof interval != 0 || !refusal_read(identity.bytes, &refusal))
        return false;
    for (size_t offset = 0; offset < saved.bytes.len; offset += sizeof interval) {
        memcpy(&interval, saved.bytes.data + offset, sizeof interval);
        if (interval.first_ms < 0 || interval.first_ms > interval.last_ms || interval.last_ms > LIMIT_TIME_MS_MAX)
            return false;
        add_interval(require_row(table, &refusal), &interval);
    }
    enforce_limit(table);
    return true;
}

bool denial_table_load(struct denial_table *table, const struct wire_field *field)
{
    struct refusal refusal = {0};
    if (field->type != WIRE_BYTES)
        return false;
    if (field->number == SAVED_ROW)
        return load_row(table, field->bytes);
    if (field->number != API_FIELD_EXPLAIN_RESPONSE_REFUSALS || !refusal_read(field->bytes, &refusal))
        return false;
    denial_table_count(table, &refusal);
    return true;
}
