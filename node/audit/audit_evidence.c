/* Collects the evidence of a grant, which consists of all records about it:
 * - Its own records, found by its id: from its request to its end, with sessions, review and token.
 * - The barrier of its end, found by the barrier id in that event: the receipts and the completion.
 * - If a bulk revocation ended it: the start and completion of that revocation, and its barrier.
 * - If the end of its parent ended it: the parent's end and barrier, and so on upwards.
 * - The activation of the grant that extends it.
 * - For a caller that may not read their records: summaries of the enforcement points that may have lost its reports.
 * - If it started a task: the task's records, which have its id, and all of the above for the task's other grants.
 *
 * These records are in the segments from the grant's request until TIMELINE_MS later, of which a search opens only
 * those whose summary has its key. A grant can have any number
 * of sessions, so the grants' own records are found and sent one segment at a time. */
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/arrays.h"
#include "base/minmax.h"
#include "node/audit/audit_internal.h"
#include "node/audit/db/audit_summary.h"
#include "node/audit/limits.h"
#include "proto/grant/grant.h"
#include "proto/model.h"
#include "store/store.h"

/* Maximum time from a grant's request to its last record. It is the sum of four periods: the approval, a delayed start,
 * the grant's duration and the review. */
#define TIMELINE_MS (4 * LIMIT_DURATION_MS_MAX)

struct revisions {
    uint64_t *items;
    uint32_t n, capacity;
};

struct audit_evidence {
    struct grant_id *grants; /* The grant, and the other grants of its task. */
    uint32_t n_grants, grants_capacity;
    struct revisions related; /* The records that are not found by the ID of one of `grants`. */
    struct revisions segment; /* All records to send from the current segment, in order. */
    uint32_t n_sent;          /* Number of items of `segment` that were sent. */
    uint64_t requested;       /* The revision of the grant's request, or 0 if it is missing. */
    uint64_t next, last;      /* The revisions that remain to be searched. */
    uint64_t newest;          /* The newest revision when `related` was collected. Later records are not sent. */
    uint64_t signed_revision; /* The revision of the last signed head that was sent. */
};

struct finding {
    struct audit_db *db;
    struct audit_job *job;
    const struct audit_gaps *tracker;
    uint64_t first, last; /* The range of revisions to search. */
    uint64_t barrier;     /* The last barrier whose records were added. Most grants of a task share one. */
};

void audit_evidence_free(struct audit_evidence *evidence)
{
    if (evidence == NULL)
        return;
    free(evidence->grants);
    free(evidence->related.items);
    free(evidence->segment.items);
    free(evidence);
}

static void append_revision(struct revisions *revisions, uint64_t revision)
{
    ARRAY_GROW(revisions->items, revisions->n, revisions->capacity);
    revisions->items[revisions->n++] = revision;
}

static lapse_result fail_too_many(struct audit_job *job, const char *what)
{
    return lapse_fail(&job->error, LAPSE_RESOURCE_EXHAUSTED,
                      "the evidence has more than %u %s: read the records with `lapse audit query`",
                      LIMIT_AUDIT_EVIDENCE, what);
}

/* Adds a related record. */
static lapse_result add_revision(struct finding *finding, uint64_t revision)
{
    struct revisions *related = &finding->job->evidence->related;
    if (related->n == LIMIT_AUDIT_EVIDENCE)
        return fail_too_many(finding->job, "records of revocations");
    append_revision(related, revision);
    return lapse_ok();
}

static lapse_result add_grant(struct audit_job *job, const uint8_t id[16])
{
    struct audit_evidence *evidence = job->evidence;
    if (evidence->n_grants == LIMIT_AUDIT_EVIDENCE)
        return fail_too_many(job, "grants");
    ARRAY_GROW(evidence->grants, evidence->n_grants, evidence->grants_capacity);
    memcpy(&evidence->grants[evidence->n_grants++], id, sizeof *evidence->grants);
    return lapse_ok();
}

/* --- Searching segments ------------------------------------------------------------------------------------------- */

/* Handles a row. Setting `*enough` ends the search. */
typedef lapse_result (*row_cb)(struct finding *finding, struct sqlite3_stmt *row, void *arg, bool *enough);

struct search {
    const char *sql; /* %s is the table for grant lookups, ?1 is `grant` or `link`, and ?2 is `before`. */
    const uint8_t *grant;
    uint64_t link;
    uint32_t type;    /* The event type that `sql` selects, if it selects neither a grant nor a link. */
    uint64_t before;  /* If not 0, only earlier revisions are searched. */
    bool reads_event; /* The columns start with the revision and the event, so the record must be checked. */
    row_cb each;
    void *arg;
};

static lapse_result search_segment(struct finding *finding, struct audit_segment *segment, const struct search *search,
                                   bool *enough)
{
    struct lapse_error *error = &finding->job->error;
    const char *grants = "records";
    char sql[512];
    lapse_result result =
        search->grant == NULL ? lapse_ok() : audit_segment_grants(segment, &grants, &finding->job->error);
    if (!lapse_is_ok(result))
        return result;
    (void)snprintf(sql, sizeof sql, search->sql, grants);
    struct sqlite3_stmt *rows = sqlite_prepare(&segment->file, sql, error);
    if (rows == NULL)
        return lapse_failed(error->code);
    if (search->grant != NULL)
        sqlite_bind_blob(rows, 1, slice_of(search->grant, 16));
    else
        sqlite_bind_number(rows, 1, search->link);
    if (search->before != 0)
        sqlite_bind_number(rows, 2, search->before);
    while (lapse_is_ok(result) && !*enough && sqlite_step(rows)) {
        struct audit_record record;
        const uint64_t revision = sqlite_column_number(rows, 0);
        if (search->reads_event && audit_is_stored(finding->tracker, revision))
            result = audit_read_record(finding->db, finding->tracker, revision, &record, error);
        if (lapse_is_ok(result))
            result = search->each(finding, rows, search->arg, enough);
    }
    return sqlite_end(&segment->file, rows, result, error);
}

static uint64_t summary_key_of(const struct search *search)
{
    return search->grant != NULL ? audit_summary_grant_key(search->grant)
           : search->type != 0   ? audit_summary_type_key(search->type)
                                 : audit_summary_link_key(search->link);
}

/* Searches in revision order, starting at the segment of `first`. */
static lapse_result search_all(struct finding *finding, uint64_t first, const struct search *search)
{
    struct lapse_error *error = &finding->job->error;
    const uint64_t key = summary_key_of(search);
    const uint64_t last = search->before != 0 ? min_u64(finding->last, search->before - 1) : finding->last;
    bool enough = false;
    lapse_result result = lapse_ok();
    uint64_t at = max_u64(first, finding->first);
    while (lapse_is_ok(result) && !enough && at <= last) {
        struct revision_range part = {at, last};
        struct audit_segment *segment = NULL;
        result = audit_summary_narrow(&finding->db->catalog, &key, 1, false, &part, error);
        if (!lapse_is_ok(result) || part.first > part.last)
            break;
        result = audit_db_segment(finding->db, part.first, &segment, error);
        if (lapse_is_ok(result) && segment != NULL)
            result = search_segment(finding, segment, search, &enough);
        at = audit_db_last(finding->db, part.first) + 1;
    }
    return result;
}

static lapse_result note_row(struct finding *finding, struct sqlite3_stmt *row, void *arg, bool *enough)
{
    (void)arg, (void)enough;
    return add_revision(finding, sqlite_column_number(row, 0));
}

/* Adds the records that are linked to `id`, starting at revision `first`. `id` identifies a barrier or a bulk
 * revocation, or is an audit_extension_link(). */
static lapse_result note_links(struct finding *finding, uint64_t id, uint64_t first)
{
    const struct search search = {.sql = "SELECT revision FROM links WHERE id = ?1", .link = id, .each = note_row};
    return search_all(finding, first, &search);
}

/* --- The end of a grant ------------------------------------------------------------------------------------------- */

/* The strings of `end` point into `event`, which is a copy. */
struct ending {
    uint64_t revision; /* 0 if the grant has not ended. */
    struct blob *event;
    struct audit_end end;
};

static lapse_result take_end(struct finding *finding, struct sqlite3_stmt *row, void *arg, bool *enough)
{
    struct ending *ending = arg;
    (void)finding;
    ending->revision = sqlite_column_number(row, 0);
    ending->event = blob_new(sqlite_column_slice(row, 1));
    audit_end_read(blob_slice(ending->event), &ending->end);
    *enough = true;
    return lapse_ok();
}

static lapse_result find_end(struct finding *finding, const uint8_t grant[16], struct ending *ending)
{
    const struct search search = {
        .sql = "SELECT revision, event FROM records WHERE revision = (SELECT revision FROM %s WHERE grant_id = ?1"
               " AND type BETWEEN 5 AND 11 LIMIT 1)",
        .grant = grant,
        .reads_event = true,
        .each = take_end,
        .arg = ending};
    _Static_assert(STORE_EVENT_EXPIRED == 5 && STORE_EVENT_TIMED_OUT == 11, "the query hard-codes these event types");
    return search_all(finding, finding->first, &search);
}

/* --- Bulk revocations --------------------------------------------------------------------------------------------- */

struct bulk {
    /* The event that ended the grant. A matching bulk revocation has the same actor and reason. */
    const struct audit_end *end;
    /* The latest matching bulk revocations. The array holds as many as can run at once. */
    uint64_t ids[LIMIT_BULK_REVOCATIONS];
    uint32_t n; /* Total number of matches. */
};

static lapse_result take_bulk(struct finding *finding, struct sqlite3_stmt *row, void *arg, bool *enough)
{
    struct bulk *bulk = arg;
    struct audit_end began;
    (void)finding, (void)enough;
    audit_end_read(sqlite_column_slice(row, 1), &began);
    if (slice_equal(began.bulk_revocation_by, bulk->end->ended_by) &&
        slice_equal(began.bulk_revocation_reason, bulk->end->reason))
        bulk->ids[bulk->n++ % LIMIT_BULK_REVOCATIONS] = sqlite_column_number(row, 0);
    return lapse_ok();
}

static lapse_result take_row(struct finding *finding, struct sqlite3_stmt *row, void *arg, bool *enough)
{
    (void)finding, (void)row;
    *(bool *)arg = true;
    *enough = true;
    return lapse_ok();
}

/* Sets `*ended` to whether bulk revocation `id` had completed before `revision`. */
static lapse_result had_ended(struct finding *finding, uint64_t id, uint64_t revision, bool *ended)
{
    const struct search search = {.sql = "SELECT 1 FROM records WHERE type = 21 AND revision < ?2 AND revision IN"
                                         " (SELECT revision FROM links WHERE id = ?1)",
                                  .link = id,
                                  .before = revision,
                                  .each = take_row,
                                  .arg = ended};
    return search_all(finding, id, &search);
}

/* Adds the bulk revocations that were in progress when the grant ended, and that have the same actor and reason. */
static lapse_result note_bulk_revocations(struct finding *finding, const struct ending *ending)
{
    struct bulk bulk = {.end = &ending->end};
    const struct search search = {
        .sql = "SELECT revision, event FROM records WHERE type = 20 AND revision < ?2 ORDER BY revision",
        .type = STORE_EVENT_BULK_REVOCATION_STARTED,
        .before = ending->revision,
        .reads_event = true,
        .each = take_bulk,
        .arg = &bulk};
    lapse_result result = search_all(finding, finding->first, &search);
    for (uint32_t i = 0; i < bulk.n && i < LIMIT_BULK_REVOCATIONS && lapse_is_ok(result); i++) {
        bool ended = false;
        result = had_ended(finding, bulk.ids[i], ending->revision, &ended);
        if (!lapse_is_ok(result) || ended)
            continue;
        result = add_revision(finding, bulk.ids[i]);
        if (lapse_is_ok(result))
            result = note_links(finding, bulk.ids[i], bulk.ids[i]);
    }
    return result;
}

/* Adds the records that belong to the end of a grant: its barrier, and any bulk revocation that caused it. Sets
 * `*follows_parent` if the end of the grant `parent` caused it, in which case the caller must add that end too. */
static lapse_result note_ending(struct finding *finding, const struct ending *ending, uint8_t parent[16],
                                bool *follows_parent)
{
    struct grant_id id;
    const uint64_t barrier = ending->end.barrier;
    lapse_result result = lapse_ok();
    *follows_parent = slice_equal(ending->end.reason, slice_str("parent ended")) &&
                      lapse_is_ok(grant_id_parse(ending->end.parent, &id));
    if (*follows_parent)
        memcpy(parent, &id, 16);
    if (barrier != 0 && barrier == finding->barrier)
        return result;
    finding->barrier = barrier;
    if (ending->end.ended_by.len > 0)
        result = note_bulk_revocations(finding, ending);
    return lapse_is_ok(result) && barrier != 0 ? note_links(finding, barrier, barrier) : result;
}

/* Adds a grant's end and its cause. `own` means that the record of the end itself is found by the grant's ID. */
static lapse_result note_end(struct finding *finding, const uint8_t grant[16], bool own, uint8_t parent[16],
                             bool *follows_parent)
{
    struct ending ending = {.revision = 0};
    *follows_parent = false;
    lapse_result result = find_end(finding, grant, &ending);
    if (lapse_is_ok(result) && ending.revision != 0 && !own)
        result = add_revision(finding, ending.revision);
    if (lapse_is_ok(result) && ending.revision != 0)
        result = note_ending(finding, &ending, parent, follows_parent);
    blob_unref(ending.event);
    return result;
}

/* --- Lost enforcement points -------------------------------------------------------------------------------------- */

/* A point's registration ends one lease after its crash, or later if the cluster is down. The search stops this long
 * after the end of the grants. */
#define LOST_POINTS_MS (INT64_C(24) * 3600 * 1000)

/* The field TailResponse.lost_point, for which nanopb generates no constant. */
enum { TAIL_LOST_POINT = 3 };

struct active_period {
    char resource[LIMIT_RESOURCE + 1];
    int64_t activated_ms, ended_ms;
};

struct lost_points {
    struct active_period *periods; /* One for each grant of the evidence. */
    struct fence {
        struct random_id instance;
        int64_t time_ms;
    } *fences; /* The POINT_FENCED records since the grant's request, of instances without a last report. */
    uint32_t n_fences, fences_capacity, n_sent;
};

static lapse_result take_fence(struct finding *finding, struct sqlite3_stmt *row, void *arg, bool *enough)
{
    struct lost_points *lost = arg;
    struct audit_point_end event;
    (void)enough;
    audit_point_end_read(sqlite_column_slice(row, 1), &event);
    if (event.reports.is_complete || event.instance.len != sizeof(struct random_id))
        return lapse_ok();
    if (lost->n_fences == LIMIT_AUDIT_EVIDENCE)
        return fail_too_many(finding->job, "records of replaced enforcement points");
    ARRAY_GROW(lost->fences, lost->n_fences, lost->fences_capacity);
    lost->fences[lost->n_fences].time_ms = event.reports.ended_ms;
    memcpy(&lost->fences[lost->n_fences++].instance, event.instance.data, event.instance.len);
    return lapse_ok();
}

static lapse_result take_period(struct finding *finding, struct sqlite3_stmt *row, void *arg, bool *enough)
{
    struct active_period *period = arg;
    struct audit_end grant;
    (void)finding;
    audit_end_read(sqlite_column_slice(row, 1), &grant);
    if (slice_to_cstr(grant.resource, period->resource, sizeof period->resource))
        period->activated_ms = grant.activated_ms;
    period->ended_ms = grant.ended_ms;
    *enough = grant.ended_ms != 0;
    return lapse_ok();
}

static lapse_result put_lost_point(struct finding *finding, struct sqlite3_stmt *row, void *arg, bool *enough)
{
    struct lost_points *lost = arg;
    struct wire_writer writer = wire_writer(&finding->job->response);
    struct audit_point_end end;
    audit_point_end_read(sqlite_column_slice(row, 1), &end);
    for (uint32_t i = lost->n_fences;
         i-- > 0 && end.reports.fenced_ms == USE_FENCED_EARLIER && !end.reports.is_complete;)
        if (slice_equal(end.instance, slice_of(&lost->fences[i].instance, sizeof lost->fences[i].instance)))
            end.reports.fenced_ms = lost->fences[i].time_ms;
    for (uint32_t i = 0; i < finding->job->evidence->n_grants && !*enough; i++) {
        const struct active_period *period = &lost->periods[i];
        if (period->activated_ms == 0 ||
            use_find_gap(&end.reports, period->activated_ms, period->ended_ms) == USE_GAP_NONE ||
            !audit_point_end_guards(&end, slice_str(period->resource)))
            continue;
        const size_t item = wire_begin(&writer, 1), point = wire_begin(&writer, TAIL_LOST_POINT);
        audit_point_end_write_summary(&writer, &end, slice_str(period->resource));
        wire_end(&writer, point);
        wire_end(&writer, item);
        *enough = ++lost->n_sent == LIMIT_AUDIT_LOST_POINTS;
    }
    return writer.failed ? fail_too_many(finding->job, "records") : lapse_ok();
}

static lapse_result put_lost_points(struct finding *finding)
{
    const struct audit_evidence *evidence = finding->job->evidence;
    struct lost_points lost = {.periods = mem_calloc(evidence->n_grants, sizeof *lost.periods)};
    int64_t ended_ms = 0;
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < evidence->n_grants && lapse_is_ok(result); i++) {
        const struct search states = {
            .sql = "SELECT revision, event FROM records WHERE revision IN (SELECT revision FROM %s WHERE grant_id = ?1"
                   " AND (type = 3 OR type BETWEEN 5 AND 11)) ORDER BY revision",
            .grant = evidence->grants[i].bytes,
            .reads_event = true,
            .each = take_period,
            .arg = &lost.periods[i]};
        result = search_all(finding, finding->first, &states);
        if (lost.periods[i].activated_ms != 0)
            ended_ms = max_i64(ended_ms, lost.periods[i].ended_ms == 0 ? INT64_MAX : lost.periods[i].ended_ms);
    }
    uint64_t last = finding->last;
    if (lapse_is_ok(result) && ended_ms != 0 && ended_ms != INT64_MAX)
        result = audit_find_last_before(finding->db, ended_ms + LOST_POINTS_MS, finding->tracker, &last,
                                        &finding->job->error);
    _Static_assert(STORE_EVENT_ACTIVATED == 3 && STORE_EVENT_POINT_FENCED == 15 && STORE_EVENT_POINT_ENDED == 16,
                   "the queries hard-code these types");
    const struct search ends = {
        .sql = "SELECT revision, event FROM records WHERE type = 16 AND revision > ?1 AND revision < ?2",
        .link = evidence->requested,
        .type = STORE_EVENT_POINT_ENDED,
        .before = last + 1,
        .reads_event = true,
        .each = put_lost_point,
        .arg = &lost};
    struct search fences = ends;
    fences.sql = "SELECT revision, event FROM records WHERE type = 15 AND revision > ?1 AND revision < ?2";
    fences.type = STORE_EVENT_POINT_FENCED;
    fences.each = take_fence;
    if (lapse_is_ok(result) && ended_ms != 0)
        result = search_all(finding, evidence->requested, &fences);
    if (lapse_is_ok(result) && ended_ms != 0)
        result = search_all(finding, evidence->requested, &ends);
    free(lost.fences);
    free(lost.periods);
    return result;
}

/* --- Complete evidence -------------------------------------------------------------------------------------------- */

static void sort_once(struct revisions *revisions)
{
    uint32_t n_retained = 0;
    if (revisions->n == 0)
        return;
    qsort(revisions->items, revisions->n, sizeof *revisions->items, compare_u64);
    for (uint32_t i = 0; i < revisions->n; i++)
        if (n_retained == 0 || revisions->items[i] != revisions->items[n_retained - 1])
            revisions->items[n_retained++] = revisions->items[i];
    revisions->n = n_retained;
}

/* Sets `*exists` if the range of `finding` has a record of the job's grant. */
static lapse_result find_any_record(struct finding *finding, bool *exists)
{
    const struct search search = {.sql = "SELECT 1 FROM %s WHERE grant_id = ?1 LIMIT 1",
                                  .grant = finding->job->filter.grant,
                                  .each = take_row,
                                  .arg = exists};
    return search_all(finding, finding->first, &search);
}

/* The error is the same for a grant that does not exist and for one that the viewer may not see. */
static lapse_result no_record(struct audit_job *job)
{
    return lapse_fail(&job->error, LAPSE_NOT_FOUND, "there is no record of this grant%s: check the ID",
                      job->viewer.len > 0 ? ", or you do not have permission to read it" : "");
}

static lapse_result read_revision(struct finding *finding, struct sqlite3_stmt *row, void *arg, bool *enough)
{
    (void)finding;
    *(uint64_t *)arg = sqlite_column_number(row, 0);
    *enough = true;
    return lapse_ok();
}

/* Finds the grant's first record, which is its request. Sets `*revision` to 0 if the database lacks it. */
static lapse_result find_request(struct finding *finding, uint64_t *revision)
{
    const struct search search = {.sql = "SELECT revision FROM %s WHERE grant_id = ?1 AND type = 1",
                                  .grant = finding->job->filter.grant,
                                  .each = read_revision,
                                  .arg = revision};
    *revision = 0;
    return search_all(finding, finding->first, &search);
}

/* Fails if records of the grant may be missing. That is the case if its request is no longer retained, or if a gap may
 * contain the request or follows it. */
static lapse_result require_timeline(struct finding *finding, bool owns)
{
    const struct audit_gaps *tracker = finding->tracker;
    struct audit_job *job = finding->job;
    const uint64_t requested = job->evidence->requested;
    if (requested != 0 && owns)
        return audit_require_records(tracker, requested, finding->last, job);
    /* The error must not reveal whether the grant of another user exists. */
    lapse_result result = audit_require_records(tracker, tracker->oldest, tracker->newest, job);
    if (lapse_is_ok(result) && requested == 0 && tracker->oldest > 1)
        result = audit_fail_not_retained(tracker, &job->error);
    return result;
}

/* Adds the ends of the grant and its ancestors, as long as each was caused by the end of its parent. */
static lapse_result note_ends(struct finding *finding, const uint8_t first[16])
{
    uint8_t grant[16], parent[16] = {0};
    bool follows_parent = true;
    lapse_result result = lapse_ok();
    memcpy(grant, first, sizeof grant);
    for (uint32_t depth = 0; depth <= LIMIT_GRANT_DEPTH && follows_parent && lapse_is_ok(result); depth++) {
        result = note_end(finding, grant, depth == 0, parent, &follows_parent);
        memcpy(grant, parent, sizeof grant);
    }
    return result;
}

/* Collects a grant of the task. The row is checked, because two tasks may have the same link value, and because a
 * restricted caller (`viewer`) may see only its own grants. */
static lapse_result take_task_grant(struct finding *finding, struct sqlite3_stmt *row, void *arg, bool *enough)
{
    (void)arg, (void)enough;
    struct audit_job *job = finding->job;
    const struct slice event = sqlite_column_slice(row, 1), id = sqlite_column_slice(row, 2);
    struct audit_end request;
    struct grant_id task;
    audit_end_read(event, &request);
    if (id.len != sizeof task || !lapse_is_ok(grant_id_parse(request.task, &task)) ||
        memcmp(&task, job->filter.grant, sizeof task) != 0 || memcmp(id.data, &task, sizeof task) == 0 ||
        (job->viewer.len > 0 && audit_owner_of(event, job->viewer) != AUDIT_OWN))
        return lapse_ok();
    return add_grant(job, id.data);
}

/* Adds the other grants of the task that the job's grant has started, and their ends. */
static lapse_result note_task(struct finding *finding)
{
    const struct audit_evidence *evidence = finding->job->evidence;
    const struct search search = {.sql = "SELECT revision, event, grant_id FROM records"
                                         " WHERE revision IN (SELECT revision FROM links WHERE id = ?1)",
                                  .link = audit_task_link(finding->job->filter.grant),
                                  .reads_event = true,
                                  .each = take_task_grant};
    lapse_result result = search_all(finding, finding->first, &search);
    for (uint32_t i = 1; i < evidence->n_grants && lapse_is_ok(result); i++)
        result = note_ends(finding, evidence->grants[i].bytes);
    return result;
}

/* Finds the grants and the related records. */
static lapse_result find_all(struct finding *finding)
{
    struct audit_evidence *evidence = finding->job->evidence;
    bool exists = false, owns = false;
    evidence->next = finding->first > finding->tracker->oldest ? finding->first : finding->tracker->oldest;
    evidence->last = finding->last;
    evidence->newest = finding->tracker->newest;
    lapse_result result = find_request(finding, &evidence->requested);
    if (lapse_is_ok(result))
        result = audit_owns_grant(finding->db, finding->tracker, finding->job, &owns);
    if (lapse_is_ok(result))
        result = require_timeline(finding, owns);
    if (lapse_is_ok(result))
        result = find_any_record(finding, &exists);
    if (lapse_is_ok(result) && (!exists || !owns))
        return no_record(finding->job);
    if (lapse_is_ok(result))
        result = add_grant(finding->job, finding->job->filter.grant);
    if (lapse_is_ok(result)) /* Add the activation of the grant that extends this grant. */
        result = note_links(finding, audit_extension_link(finding->job->filter.grant), finding->first);
    if (lapse_is_ok(result))
        result = note_ends(finding, finding->job->filter.grant);
    if (lapse_is_ok(result) && !finding->job->is_for_reviewer)
        result = note_task(finding);
    if (lapse_is_ok(result) && finding->job->viewer.len > 0)
        result = put_lost_points(finding);
    return result;
}

static lapse_result take_own_row(struct finding *finding, struct sqlite3_stmt *row, void *arg, bool *enough)
{
    struct audit_evidence *evidence = finding->job->evidence;
    const uint64_t revision = sqlite_column_number(row, 0);
    (void)arg, (void)enough;
    if (revision <= evidence->newest)
        append_revision(&evidence->segment, revision);
    return lapse_ok();
}

/* Advances `next` to the first segment that may have a record of the evidence, or beyond `last`. */
static lapse_result skip_unrelated_segments(struct finding *finding)
{
    struct audit_evidence *evidence = finding->job->evidence;
    struct revision_range part = {evidence->next, evidence->last};
    uint64_t *keys = mem_calloc(evidence->n_grants, sizeof *keys);
    for (uint32_t i = 0; i < evidence->n_grants; i++)
        keys[i] = audit_summary_grant_key(evidence->grants[i].bytes);
    lapse_result result =
        audit_summary_narrow(&finding->db->catalog, keys, evidence->n_grants, false, &part, &finding->job->error);
    free(keys);
    if (!lapse_is_ok(result))
        return result;
    uint64_t next = part.first <= part.last ? part.first : evidence->last + 1;
    for (uint32_t i = 0; i < evidence->related.n; i++)
        if (evidence->related.items[i] >= audit_db_first(finding->db, evidence->next))
            next = min_u64(next, max_u64(evidence->related.items[i], evidence->next));
    evidence->next = next;
    return result;
}

/* Replaces `segment` with the records of the next segment that may have any. */
static lapse_result find_in_next_segment(struct finding *finding)
{
    struct audit_evidence *evidence = finding->job->evidence;
    struct audit_segment *segment = NULL;
    if (evidence->next < finding->tracker->oldest) /* The segment was removed after the job had started. */
        return audit_fail_not_retained(finding->tracker, &finding->job->error);
    lapse_result result = skip_unrelated_segments(finding);
    if (!lapse_is_ok(result) || evidence->next > evidence->last)
        return result;
    result = audit_db_segment(finding->db, evidence->next, &segment, &finding->job->error);
    evidence->next = audit_db_last(finding->db, evidence->next) + 1;
    evidence->segment.n = evidence->n_sent = 0;
    for (uint32_t i = 0; i < evidence->n_grants && lapse_is_ok(result) && segment != NULL; i++) {
        const struct search search = {.sql = "SELECT revision FROM %s WHERE grant_id = ?1",
                                      .grant = evidence->grants[i].bytes,
                                      .each = take_own_row};
        bool enough = false;
        result = search_segment(finding, segment, &search, &enough);
    }
    for (uint32_t i = 0; i < evidence->related.n; i++) {
        const uint64_t revision = evidence->related.items[i];
        if (audit_db_last(finding->db, revision) + 1 == evidence->next && revision <= evidence->newest)
            append_revision(&evidence->segment, revision);
    }
    sort_once(&evidence->segment);
    return result;
}

/* Returns whether the caller may see an event. A reviewer sees no grant except the one under review. */
static bool may_see(const struct audit_job *job, struct slice event)
{
    struct grant_id id;
    const enum audit_owner owner = job->viewer.len == 0 ? AUDIT_NO_OWNER : audit_owner_of(event, job->viewer);
    if (owner != AUDIT_OWN || !job->is_for_reviewer)
        return owner != AUDIT_OTHERS;
    return lapse_is_ok(
               grant_id_parse(wire_find(wire_find(event, FIELD_EVENT_GRANT).bytes, FIELD_GRANT_ID).bytes, &id)) &&
           memcmp(&id, job->filter.grant, sizeof id) == 0;
}

/* Appends the record of one revision, if the viewer may see it. */
static lapse_result put_one(struct audit_db *db, const struct audit_gaps *tracker, struct audit_job *job,
                            uint64_t revision)
{
    struct audit_record record;
    lapse_result result = audit_require_records(tracker, revision, revision, job);
    if (lapse_is_ok(result))
        result = audit_read_record(db, tracker, revision, &record, &job->error);
    if (!lapse_is_ok(result) || !may_see(job, record.event))
        return result;
    return audit_put_record(&record, &job->response);
}

/* Appends a record between two signed heads, of the previous revision and of its own, which together prove the record.
 * A restricted caller (`viewer`) reads only its own records, and so cannot follow the hash chain from one record to the
 * next. */
static lapse_result put_proven(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                               struct audit_job *job, uint64_t revision)
{
    size_t before = job->response.len;
    lapse_result result = lapse_ok();
    if (revision > tracker->oldest && revision - 1 != job->evidence->signed_revision)
        result = audit_put_head_of(audit, db, tracker, revision - 1, job);
    size_t at = job->response.len;
    if (lapse_is_ok(result))
        result = put_one(db, tracker, job, revision);
    if (lapse_is_ok(result) && job->response.len > at) {
        job->evidence->signed_revision = revision;
        return audit_put_head_of(audit, db, tracker, revision, job);
    }
    job->response.len = before; /* The viewer may not see the record. */
    return result;
}

static bool has_more(const struct audit_evidence *evidence)
{
    return evidence->n_sent < evidence->segment.n || evidence->next <= evidence->last;
}

/* Appends records until the response is full or the evidence is complete. */
static lapse_result put_records(struct audit *audit, struct finding *finding)
{
    struct audit_job *job = finding->job;
    struct audit_evidence *evidence = job->evidence;
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result) && has_more(evidence) && job->response.len < AUDIT_PIECE_BYTES) {
        if (evidence->n_sent == evidence->segment.n) {
            result = find_in_next_segment(finding);
            continue;
        }
        const uint64_t revision = evidence->segment.items[evidence->n_sent++];
        if (revision < finding->tracker->oldest) /* The record was removed after it was found. */
            return audit_fail_not_retained(finding->tracker, &job->error);
        result = job->viewer.len > 0 ? put_proven(audit, finding->db, finding->tracker, job, revision)
                                     : put_one(finding->db, finding->tracker, job, revision);
    }
    return result;
}

static lapse_result find_times(struct finding *finding, struct grant_id id)
{
    int64_t time_ms = grant_id_time_ms(id), day_ms = INT64_C(24) * 3600 * 1000;
    struct lapse_error *error = &finding->job->error;
    lapse_result result = audit_find_time(finding->db, time_ms - day_ms, finding->tracker, &finding->first, error);
    if (lapse_is_ok(result))
        result = audit_find_last_before(finding->db, time_ms + TIMELINE_MS, finding->tracker, &finding->last, error);
    return result;
}

/* Finds the revisions to search, from the request time in the grant's id. If the grant has no record in that range, the
 * id was created with a wrong clock, and all records are searched. */
static lapse_result find_span(struct finding *finding)
{
    struct grant_id id;
    bool found = false;
    memcpy(&id, finding->job->filter.grant, sizeof id);
    lapse_result result = find_times(finding, id);
    if (lapse_is_ok(result))
        result = find_any_record(finding, &found);
    if (!found) {
        finding->first = finding->tracker->oldest;
        finding->last = finding->tracker->newest;
    }
    return result;
}

static lapse_result take_owner(struct finding *finding, struct sqlite3_stmt *row, void *arg, bool *enough)
{
    bool *owns = arg;
    *owns = audit_owner_of(sqlite_column_slice(row, 1), finding->job->viewer) == AUDIT_OWN;
    *enough = *owns;
    return lapse_ok();
}

lapse_result audit_owns_grant(struct audit_db *db, const struct audit_gaps *tracker, struct audit_job *job, bool *owns)
{
    struct finding finding = {.db = db, .job = job, .tracker = tracker};
    const struct search search = {.sql =
                                      "SELECT revision, event FROM records"
                                      " WHERE revision IN (SELECT revision FROM %s WHERE grant_id = ?1 AND type = 1)",
                                  .grant = job->filter.grant,
                                  .reads_event = true,
                                  .each = take_owner,
                                  .arg = owns};
    *owns = job->viewer.len == 0;
    if (*owns)
        return lapse_ok();
    lapse_result result = find_span(&finding);
    return lapse_is_ok(result) ? search_all(&finding, finding.first, &search) : result;
}

lapse_result audit_find_request(struct audit_db *db, const struct audit_gaps *tracker, struct audit_job *job,
                                uint64_t *revision)
{
    struct finding finding = {.db = db, .job = job, .tracker = tracker};
    lapse_result result = find_span(&finding);
    return lapse_is_ok(result) ? find_request(&finding, revision) : result;
}

lapse_result audit_evidence_run(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                                struct audit_job *job)
{
    struct finding finding = {.db = db, .job = job, .tracker = tracker};
    lapse_result result;
    if (job->evidence == NULL) {
        job->evidence = mem_calloc(1, sizeof *job->evidence);
        result = find_span(&finding);
        if (lapse_is_ok(result))
            result = find_all(&finding);
    } else { /* A damaged segment may have become a gap since the last response. */
        result = audit_require_records(tracker, job->evidence->requested, job->evidence->last, job);
    }
    if (lapse_is_ok(result))
        result = put_records(audit, &finding);
    job->more = lapse_is_ok(result) && has_more(job->evidence);
    if (!lapse_is_ok(result) || job->more)
        return result;
    job->revision = tracker->newest;
    return audit_put_head_of(audit, db, tracker, job->revision, job);
}
