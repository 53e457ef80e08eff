/* Query and Tail return the matching records in revision order.
 *
 * A search proceeds in slices (ranges of revisions), each within one segment, until the page is full or half a second
 * has passed. The response has the records found so far, and a cursor for the rest. Cluster time never runs backwards,
 * so the records are also sorted by time, and a time range maps to a range of revisions. A search by grant
 * or by event type skips the revisions that the segments' summaries exclude. */
#include <inttypes.h>
#include <sqlite3.h>
#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "base/wire.h"
#include "node/audit/audit_in_force.h"
#include "node/audit/audit_internal.h"
#include "node/audit/db/audit_summary.h"
#include "node/limits.h"
#include "proto/lapse/v1/audit.pb.h"
#include "store/store.h"

/* Number of revisions per slice if the filter cannot use an index. */
#define SLICE 20000u
#define PAGE_US (500ll * 1000)
#define SQL_SIZE 1536

/* --- SQL statement ------------------------------------------------------------------------------------------------ */

static bool has_grant(const struct audit_filter *filter)
{
    static const uint8_t none[sizeof filter->grant];
    return memcmp(filter->grant, none, sizeof none) != 0;
}

static bool is_subtree(struct slice resource)
{
    return resource.len > 2 && memcmp(resource.data + resource.len - 2, "/*", 2) == 0;
}

static void add_types(struct event_types types, char sql[SQL_SIZE])
{
    const char *comma = "";
    if (event_types_count(types) == 0)
        return;
    cstr_append(sql, SQL_SIZE, " AND type IN (");
    for (unsigned type = 1; type < EVENT_TYPES_MAX; type++) {
        if (!event_types_have(types, type))
            continue;
        cstr_append(sql, SQL_SIZE, "%s%u", comma, type);
        comma = ",";
    }
    cstr_append(sql, SQL_SIZE, ")");
}

/* Returns whether a closed segment has an index for the filter. A subtree is scanned instead, because its index entries
 * would have to be sorted by revision. */
static bool is_indexed(const struct audit_job *job)
{
    const struct audit_filter *filter = &job->filter;
    return has_grant(filter) || job->viewer.len > 0 || filter->subject.len > 0 || filter->actor.len > 0 ||
           (filter->resource.len > 0 && !filter->covering && !is_subtree(filter->resource));
}

static void write_sql(const struct audit_job *job, struct event_types types, char sql[SQL_SIZE])
{
    const struct audit_filter *filter = &job->filter;
    (void)snprintf(sql, SQL_SIZE, "SELECT " AUDIT_ROW " FROM records WHERE revision BETWEEN ?1 AND ?2");
    if (job->viewer.len > 0 && !has_grant(filter))
        cstr_append(sql, SQL_SIZE, " AND (subject = ?8 OR actor = ?8)");
    if (has_grant(filter))
        cstr_append(sql, SQL_SIZE, " AND grant_id = ?3");
    if (filter->subject.len > 0)
        cstr_append(sql, SQL_SIZE, " AND subject = ?4");
    if (filter->resource.len > 0 && filter->covering)
        cstr_append(sql, SQL_SIZE, " AND resource IS NOT NULL"); /* is_wanted() compares the resource itself. */
    else if (is_subtree(filter->resource))
        cstr_append(sql, SQL_SIZE, " AND +resource >= ?5 AND +resource < ?6");
    else if (filter->resource.len > 0)
        cstr_append(sql, SQL_SIZE, " AND resource = ?5");
    if (filter->actor.len > 0)
        cstr_append(sql, SQL_SIZE, " AND actor = ?7");
    add_types(types, sql);
    /* SQL_SIZE holds the longest statement. This append also fails if an earlier one was truncated. */
    CHECK(cstr_append(sql, SQL_SIZE, " ORDER BY revision%s", job->descending ? " DESC" : ""));
}

static void bind_text(sqlite3_stmt *statement, int at, struct slice text)
{
    if (text.len > 0)
        sqlite_bind_text(statement, at, text);
}

/* `after` is a buffer that must outlive the statement. */
static void bind_filter(sqlite3_stmt *statement, const struct audit_job *job, char after[LIMIT_RESOURCE + 1])
{
    const struct audit_filter *filter = &job->filter;
    struct slice resource = filter->resource;
    if (has_grant(filter))
        sqlite_bind_blob(statement, 3, slice_of(filter->grant, sizeof filter->grant));
    else
        bind_text(statement, 8, job->viewer);
    bind_text(statement, 4, filter->subject);
    bind_text(statement, 7, filter->actor);
    if (filter->covering)
        return;
    if (is_subtree(resource)) {
        /* For the subtree below "db/prod", search from "db/prod/" to "db/prod0", because "0" follows "/" in ASCII. */
        resource.len--;
        CHECK(slice_to_cstr(resource, after, LIMIT_RESOURCE + 1));
        after[resource.len - 1]++;
        bind_text(statement, 6, slice_str(after));
    }
    bind_text(statement, 5, resource);
}

/* --- Times -------------------------------------------------------------------------------------------------------- */

lapse_result audit_find_time(struct audit_db *db, int64_t time_ms, const struct audit_gaps *tracker, uint64_t *revision,
                             struct lapse_error *error)
{
    uint64_t low = tracker->oldest, high = tracker->newest + 1;
    while (low < high) {
        const uint64_t middle = low + (high - low) / 2, found = audit_next_stored(tracker, middle);
        int64_t its_ms = INT64_MAX;
        lapse_result result =
            found > tracker->newest ? lapse_ok() : audit_read_time(db, tracker, found, &its_ms, error);
        if (!lapse_is_ok(result))
            return result;
        if (its_ms >= time_ms)
            high = middle;
        else
            low = found + 1;
    }
    *revision = low;
    return lapse_ok();
}

lapse_result audit_find_last_before(struct audit_db *db, int64_t time_ms, const struct audit_gaps *tracker,
                                    uint64_t *revision, struct lapse_error *error)
{
    uint64_t end = 0;
    lapse_result result = audit_find_time(db, time_ms, tracker, &end, error);
    if (lapse_is_ok(result))
        *revision = min_u64(audit_next_stored(tracker, end) - 1, tracker->newest);
    return result;
}

static lapse_result find_range(struct audit_db *db, const struct audit_filter *filter, const struct audit_gaps *tracker,
                               struct revision_range *range, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    *range = (struct revision_range){tracker->oldest, tracker->newest};
    if (filter->from_ms > 0)
        result = audit_find_time(db, filter->from_ms, tracker, &range->first, error);
    if (lapse_is_ok(result) && filter->to_ms > 0)
        result = audit_find_last_before(db, filter->to_ms, tracker, &range->last, error);
    return result;
}

/* --- Rows --------------------------------------------------------------------------------------------------------- */

struct page {
    struct audit_job *job;
    const struct audit_gaps *tracker;
    /* First revision of the requested time range. Of the earlier records, only the activations of grants that were
     * still active at this revision are returned. */
    uint64_t begin;
    lapse_result (*put)(const struct audit_record *record, struct buf *out);
    uint32_t n;
    uint64_t at;                   /* The last revision examined. */
    struct audit_position checked; /* The last record that was checked. Its successor needs no lookup. */
    bool full;
    /* Grants activated before `begin`, for which it is not known yet whether they had ended by `begin`. */
    struct audit_in_force *in_force;
};

/* Applies the conditions that the SQL statement cannot express. */
static bool is_wanted(const struct page *page, const struct audit_record *record, struct slice resource)
{
    const struct audit_job *job = page->job;
    struct slice requested = job->filter.resource;
    if (job->viewer.len > 0 && !has_grant(&job->filter) && audit_owner_of(record->event, job->viewer) != AUDIT_OWN)
        return false;
    return !job->filter.covering || requested.len == 0 || slice_equal(resource, requested) ||
           resource_covers(resource, requested) || resource_covers(requested, resource);
}

static lapse_result put_record(struct page *page, const struct audit_record *record)
{
    lapse_result result = page->put(record, &page->job->response);
    page->at = record->revision;
    page->full = ++page->n >= page->job->page ||
                 page->job->response.len >= (page->job->op == AUDIT_QUERY ? LIMIT_PAGE_BYTES : AUDIT_PIECE_BYTES);
    return result;
}

static lapse_result take_row(struct audit_db *db, struct page *page, struct sqlite3_stmt *row, bool is_before)
{
    struct audit_record record;
    struct audit_fields fields;
    lapse_result result = audit_row_read(row, &record, &fields, &page->job->error);
    if (lapse_is_ok(result) && record.revision == page->checked.revision + 1)
        result = audit_check_link(db, &page->checked.head, &record, &page->job->error);
    else if (lapse_is_ok(result))
        result = audit_check_record(db, page->tracker, &record, &page->job->error);
    if (!lapse_is_ok(result))
        return result;
    page->checked = (struct audit_position){record.epoch, record.revision, record.head};
    page->at = record.revision;
    if (!is_wanted(page, &record, fields.resource))
        return lapse_ok();
    if (!is_before)
        return put_record(page, &record);
    page->full = !audit_in_force_add(page->in_force, &record,
                                     slice_of(fields.grant, fields.has_grant ? sizeof fields.grant : 0));
    return lapse_ok();
}

/* Returns the event types to search for, or none for all types. */
static struct event_types select_types(const struct audit_job *job, bool is_before)
{
    struct event_types activations = {0};
    event_types_add(&activations, STORE_EVENT_ACTIVATED);
    return is_before ? activations : job->filter.types;
}

static lapse_result read_slice(struct audit_db *db, struct page *page, const struct revision_range *slice,
                               bool is_before)
{
    struct audit_job *job = page->job;
    struct audit_segment *segment = NULL;
    char sql[SQL_SIZE], after[LIMIT_RESOURCE + 1];
    lapse_result result = audit_db_require_segment(db, slice->first, &segment, &job->error);
    if (!lapse_is_ok(result))
        return result;
    write_sql(job, select_types(job, is_before), sql);
    struct sqlite3_stmt *rows = sqlite_prepare(&segment->file, sql, &job->error);
    if (rows == NULL)
        return lapse_failed(job->error.code);
    sqlite_bind_number(rows, 1, slice->first);
    sqlite_bind_number(rows, 2, slice->last);
    bind_filter(rows, job, after);
    /* The rows must be in order, and must be consecutive unless the search has a filter. */
    const bool is_filtered =
        is_indexed(job) || job->filter.resource.len > 0 || event_types_count(select_types(job, is_before)) > 0;
    struct revision_range rest = *slice;
    uint64_t *next = job->descending ? &rest.last : &rest.first;
    while (lapse_is_ok(result) && !page->full && sqlite_step(rows)) {
        result = take_row(db, page, rows, is_before);
        if (lapse_is_ok(result) &&
            (page->at < rest.first || page->at > rest.last || (!is_filtered && page->at != *next)))
            result = audit_fail_missing(db, slice->first, &job->error);
        *next = job->descending ? page->at - 1 : page->at + 1;
    }
    if (lapse_is_ok(result) && !page->full && !is_filtered && rest.first <= rest.last)
        result = audit_fail_missing(db, *next, &job->error);
    result = sqlite_end(&segment->file, rows, result, &job->error);
    return db->damage.revision != 0 ? result : audit_db_record_damage(db, slice->first, result);
}

/* --- Slices ------------------------------------------------------------------------------------------------------- */

/* Returns the next part of `rest`, within one segment and with at most `size` revisions. */
static struct revision_range next_slice(const struct audit_db *db, const struct revision_range *rest, bool descending,
                                        uint64_t size)
{
    struct revision_range slice = *rest;
    if (descending && slice.first < audit_db_first(db, rest->last))
        slice.first = audit_db_first(db, rest->last);
    if (!descending && slice.last > audit_db_last(db, rest->first))
        slice.last = audit_db_last(db, rest->first);
    if (slice.last - slice.first >= size && descending)
        slice.first = slice.last - size + 1;
    else if (slice.last - slice.first >= size)
        slice.last = slice.first + size - 1;
    return slice;
}

/* Appends the activations in `page->in_force` whose grants had not ended when the requested time range started. */
static lapse_result put_in_force(struct audit_db *db, struct page *page)
{
    struct audit_in_force *in_force = page->in_force;
    lapse_result result = audit_in_force_sift(in_force, db, page->begin, &page->job->error);
    for (uint32_t i = 0; i < in_force->n && lapse_is_ok(result) && !page->full; i++)
        if (!in_force->candidates[i].has_ended)
            result = put_record(page, &in_force->candidates[i].record);
    audit_in_force_clear(in_force);
    return result;
}

/* Searches the slice until the page is full. Sets `*reached` to the last revision covered. */
static lapse_result take_slice(struct audit_db *db, struct page *page, const struct revision_range *slice,
                               bool is_before, uint64_t *reached)
{
    page->at = page->job->descending ? slice->first : slice->last;
    *reached = page->at;
    lapse_result result = read_slice(db, page, slice, is_before);
    if (page->full)
        *reached = page->at;
    if (!lapse_is_ok(result) || !is_before)
        return result;
    page->full = false; /* Only the list of candidates was full, not the page. */
    result = put_in_force(db, page);
    if (page->full)
        *reached = page->at;
    return result;
}

/* Stores the keys by which the summaries can exclude revisions from the search, and returns their number. */
static uint32_t list_summary_keys(const struct audit_job *job, bool is_before, uint64_t keys[EVENT_TYPES_MAX])
{
    const struct event_types types = select_types(job, is_before);
    uint32_t n = 0;
    if (has_grant(&job->filter))
        keys[n++] = audit_summary_grant_key(job->filter.grant);
    for (unsigned type = 1; type < EVENT_TYPES_MAX && !is_indexed(job); type++)
        if (event_types_have(types, type))
            keys[n++] = audit_summary_type_key(type);
    return n;
}

/* Fills the page from the revisions in `rest`, which must be all before `page->begin` or all at or after it. Updates
 * `rest` to the revisions that were not searched. */
static lapse_result fill_page(struct audit_db *db, struct page *page, struct revision_range *rest)
{
    struct audit_job *job = page->job;
    bool is_before = rest->last < page->begin;
    uint64_t size = is_indexed(job) ? UINT64_MAX : SLICE;
    int64_t until_us = clock_boot_us() + PAGE_US;
    uint64_t keys[EVENT_TYPES_MAX];
    const uint32_t n_keys = list_summary_keys(job, is_before, keys);
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result) && rest->first <= rest->last && !page->full && clock_boot_us() < until_us) {
        struct revision_range part = *rest;
        uint64_t reached = job->descending ? rest->first : rest->last;
        if (n_keys > 0)
            result = audit_summary_narrow(&db->catalog, keys, n_keys, job->descending, &part, &job->error);
        if (!lapse_is_ok(result))
            break;
        if (part.first <= part.last) {
            const struct revision_range slice = next_slice(db, &part, job->descending, size);
            result = take_slice(db, page, &slice, is_before, &reached);
        }
        *(job->descending ? &rest->last : &rest->first) = job->descending ? reached - 1 : reached + 1;
    }
    return result;
}

lapse_result audit_require_records(const struct audit_gaps *tracker, uint64_t first, uint64_t last,
                                   struct audit_job *job)
{
    if (last < first || !audit_gaps_overlap(tracker, first, last))
        return lapse_ok();
    const struct revision_range *lost = audit_loss_find(tracker->loss, first, last);
    job->needs_lost_records = lost != NULL;
    if (lost != NULL)
        return lapse_fail(&job->error, LAPSE_DATA_LOSS,
                          "the request may need audit records %" PRIu64 " to %" PRIu64
                          ", which are lost because no node has them: select a later period, or read them from an "
                          "audit backup with --archive DIR",
                          lost->first, lost->last);
    return lapse_fail(&job->error, LAPSE_UNAVAILABLE,
                      "this node's audit database is missing records up to revision %" PRIu64
                      " and is fetching them from other nodes: use another node",
                      tracker->gaps[tracker->n_gaps - 1].last);
}

/* A request for records that are no longer retained fails, as a request for records in a gap does. Records are never
 * omitted silently. */
lapse_result audit_fail_not_retained(const struct audit_gaps *tracker, struct lapse_error *error)
{
    return lapse_fail(error, LAPSE_OUT_OF_RANGE,
                      "the request needs audit records before revision %" PRIu64
                      ", which the nodes no longer retain: include the archive with --archive DIR",
                      tracker->oldest);
}

/* Returns whether the filter's time range starts before the retained records. */
static bool is_forgotten(const struct audit_gaps *tracker, const struct audit_filter *filter, uint64_t first)
{
    return tracker->oldest > 1 && filter->from_ms > 0 && first == tracker->oldest;
}

/* --- Jobs --------------------------------------------------------------------------------------------------------- */

static lapse_result put_nested(uint32_t field, const struct audit_record *record, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    size_t mark = wire_begin(&writer, field);
    wire_put_uint(&writer, lapse_v1_AuditRecord_epoch_tag, record->epoch);
    wire_put_uint(&writer, lapse_v1_AuditRecord_revision_tag, record->revision);
    wire_put_bytes(&writer, lapse_v1_AuditRecord_event_tag, record->event);
    wire_put_bytes(&writer, lapse_v1_AuditRecord_hash_tag, slice_of(record->head.hash, sizeof record->head.hash));
    wire_end(&writer, mark);
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}

static lapse_result put_in_response(const struct audit_record *record, struct buf *out)
{
    return put_nested(lapse_v1_QueryResponse_records_tag, record, out);
}

/* Each TailResponse is field 1 of a list. */
lapse_result audit_put_record(const struct audit_record *record, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    size_t mark = wire_begin(&writer, 1);
    lapse_result result = put_nested(lapse_v1_TailResponse_record_tag, record, out);
    wire_end(&writer, mark);
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : result;
}

static lapse_result audit_put_head(struct slice signed_head, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    size_t mark = wire_begin(&writer, 1);
    wire_put_bytes(&writer, lapse_v1_TailResponse_head_tag, signed_head);
    wire_end(&writer, mark);
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}

/* Returns the next part of `rest` whose revisions are all before `begin`, or all at or after it. */
static struct revision_range next_side(const struct revision_range *rest, uint64_t begin, bool descending)
{
    struct revision_range side = *rest;
    bool both = rest->first < begin && begin <= rest->last;
    if (both && descending)
        side.first = begin;
    else if (both)
        side.last = begin - 1;
    return side;
}

static lapse_result fill_both(struct audit_db *db, struct page *page, struct revision_range *rest)
{
    bool descending = page->job->descending, is_through = true;
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result) && is_through && rest->first <= rest->last && !page->full) {
        const struct revision_range side = next_side(rest, page->begin, descending);
        struct revision_range left = side;
        result = fill_page(db, page, &left);
        is_through = left.first > left.last;
        if (descending)
            rest->last = is_through ? side.first - 1 : left.last;
        else
            rest->first = is_through ? side.last + 1 : left.first;
    }
    return result;
}

/* Finds the revisions to search. No grant lasts longer than LIMIT_DURATION_MS_MAX, which bounds how far back an active
 * grant can have started. */
static lapse_result find_query_range(struct audit_db *db, const struct audit_gaps *tracker, struct page *page,
                                     struct revision_range *range)
{
    struct audit_job *job = page->job;
    bool owns = true;
    lapse_result result = find_range(db, &job->filter, tracker, range, &job->error);
    if (lapse_is_ok(result) && has_grant(&job->filter))
        result = audit_owns_grant(db, tracker, job, &owns);
    if (lapse_is_ok(result) && !owns) { /* The record that shows the owner may be in a gap. */
        result = audit_require_records(tracker, tracker->oldest, tracker->newest, job);
        *range = (struct revision_range){1, 0};
    }
    if (!lapse_is_ok(result) || !owns)
        return result;
    if (job->in_force && job->filter.from_ms != 0) {
        page->begin = range->first;
        result = audit_find_time(db, job->filter.from_ms - LIMIT_DURATION_MS_MAX, tracker, &range->first, &job->error);
    }
    uint64_t requested = 0;
    if (lapse_is_ok(result) && has_grant(&job->filter) && tracker->n_gaps > 0)
        result = audit_find_request(db, tracker, job, &requested);
    range->first = max_u64(range->first, requested); /* A gap before the request has no record of the grant. */
    return result;
}

lapse_result audit_query_run(struct audit_db *db, const struct audit_gaps *tracker, struct audit_job *job)
{
    struct audit_in_force in_force = {.at_ms = job->filter.from_ms};
    struct page page = {.job = job, .tracker = tracker, .put = put_in_response, .in_force = &in_force};
    struct revision_range rest;
    lapse_result result = find_query_range(db, tracker, &page, &rest);
    if (!lapse_is_ok(result))
        return result;
    const uint64_t begin = rest.first;
    if (job->cursor != 0 && job->descending && job->cursor < rest.last)
        rest.last = job->cursor;
    else if (job->cursor != 0 && !job->descending && job->cursor > rest.first)
        rest.first = job->cursor;
    /* In descending order, the records after a loss are returned. Only the page that reaches the loss fails. */
    const uint64_t first = rest.first;
    const struct revision_range *lost = audit_loss_find(tracker->loss, rest.first, rest.last);
    if (job->descending && lost != NULL && lost->last < rest.last)
        rest.first = lost->last + 1;
    /* To find the grants that were active when the time range started, all records up to that start are needed. */
    const struct revision_range needed = {rest.first, rest.last < page.begin ? page.begin - 1 : rest.last};
    if (rest.first <= rest.last)
        result = audit_require_records(tracker, needed.first, needed.last, job);
    bool is_next_gone = job->cursor != 0 && job->cursor < tracker->oldest;
    if (lapse_is_ok(result) && (is_next_gone || is_forgotten(tracker, &job->filter, begin)))
        result = audit_fail_not_retained(tracker, &job->error);
    if (lapse_is_ok(result))
        result = fill_both(db, &page, &rest);
    audit_in_force_free(&in_force);
    job->more = (job->descending ? first : rest.first) <= rest.last;
    job->cursor = job->descending ? rest.last : rest.first;
    return result;
}

lapse_result audit_put_head_of(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                               uint64_t revision, struct audit_job *job)
{
    struct buf head;
    buf_init(&head, AUDIT_HEAD_BYTES_MAX);
    lapse_result result = audit_sign_at(audit, db, tracker, revision, &head, &job->error);
    if (lapse_is_ok(result))
        result = audit_put_head(buf_slice(&head), &job->response);
    buf_free(&head);
    return result;
}

/* Appends the newest head if it is new and covers only records that were already sent. */
static lapse_result put_new_head(struct audit *audit, struct audit_job *job)
{
    uint64_t revision = audit_head_revision(audit);
    if (revision == job->head_seen || revision == 0 || revision >= job->cursor)
        return lapse_ok();
    struct blob *head = audit_head(audit);
    lapse_result result = audit_put_head(blob_slice(head), &job->response);
    blob_unref(head);
    job->head_seen = revision;
    return result;
}

lapse_result audit_tail_run(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                            struct audit_job *job)
{
    struct page page = {.job = job, .tracker = tracker, .put = audit_put_record};
    struct revision_range rest;
    (void)audit;
    lapse_result result = find_range(db, &job->filter, tracker, &rest, &job->error);
    if (!lapse_is_ok(result))
        return result;
    const struct revision_range *lost = audit_loss_find(tracker->loss, job->cursor, job->cursor);
    const bool has_only_hash = (tracker->oldest > 1 && job->cursor + 1 == tracker->oldest) ||
                               (lost != NULL && audit_gaps_find_end(tracker, job->cursor) != NULL);
    if (has_only_hash && job->cursor == job->last) {
        /* The record at the cursor was removed or lost. An export starts with a signed head of that revision. */
        job->revision = job->cursor++;
        return audit_put_head_of(audit, db, tracker, job->revision, job);
    }
    if (tracker->oldest > 1 && (job->cursor < tracker->oldest || is_forgotten(tracker, &job->filter, rest.first))) {
        job->revision = tracker->oldest - 1;
        return audit_fail_not_retained(tracker, &job->error);
    }
    if (rest.first < job->cursor)
        rest.first = job->cursor;
    if (job->last != 0 && rest.last > job->last)
        rest.last = job->last;
    /* The records before a loss are returned first. Only the job that reaches the loss fails. */
    const uint64_t last = rest.last;
    for (lost = tracker->loss->ranges; lost < tracker->loss->ranges + tracker->loss->n_ranges; lost++)
        if (lost->first > rest.first)
            rest.last = min_u64(rest.last, lost->first - 1);
    result = audit_require_records(tracker, rest.first, rest.last, job);
    if (job->needs_lost_records) {
        job->revision = audit_loss_find(tracker->loss, rest.first, rest.last)->last;
        return result;
    }
    if (lapse_is_ok(result) && rest.first <= rest.last)
        result = fill_page(db, &page, &rest);
    if (!lapse_is_ok(result))
        return result; /* The cursor stays, so that a retry omits no record. */
    bool is_through = rest.first > last;
    uint64_t end = job->last != 0 && job->last < tracker->newest ? job->last : tracker->newest;
    job->cursor = is_through && end >= job->cursor ? end + 1 : rest.first;
    job->revision = job->cursor - 1;
    if (job->last == 0 || job->cursor <= job->last)
        return put_new_head(audit, job);
    /* End with a head of the last revision, so that the output verifies by itself. */
    return audit_put_head_of(audit, db, tracker, job->last, job);
}
