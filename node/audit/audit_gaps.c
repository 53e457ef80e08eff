/* Tracks the newest record and the missing ones. Every revision from `oldest` to `newest` is either in the database or
 * in a gap. Each gap has the hash of its last record, against which fetched records are verified, from the end of the
 * gap backwards. A new gap is written at once, but a gap is shortened only after its records were committed
 * (audit_commit). */
#include "base/check.h"
#include "node/audit/audit_internal.h"
#include "node/audit/limits.h"

bool audit_gaps_overlap(const struct audit_gaps *tracker, uint64_t first, uint64_t last)
{
    for (uint32_t i = 0; i < tracker->n_gaps; i++)
        if (tracker->gaps[i].first <= last && tracker->gaps[i].last >= first)
            return true;
    return false;
}

const struct audit_gap *audit_gaps_find_end(const struct audit_gaps *tracker, uint64_t revision)
{
    for (uint32_t i = 0; i < tracker->n_gaps; i++)
        if (tracker->gaps[i].last == revision)
            return &tracker->gaps[i];
    return NULL;
}

const struct revision_range *audit_loss_find(const struct audit_loss *loss, uint64_t first, uint64_t last)
{
    for (uint32_t i = loss->n_ranges; i > 0; i--)
        if (loss->ranges[i - 1].first <= last && loss->ranges[i - 1].last >= first)
            return &loss->ranges[i - 1];
    return NULL;
}

bool audit_loss_has_same_ranges(const struct audit_loss *a, const struct audit_loss *b)
{
    return a->n_ranges == b->n_ranges && memcmp(a->ranges, b->ranges, a->n_ranges * sizeof *a->ranges) == 0;
}

lapse_result audit_gaps_load(struct audit_db *db, struct audit_gaps *tracker, struct lapse_error *error)
{
    struct audit_gaps read = {.oldest = db->catalog.oldest};
    uint64_t newest = 0;
    lapse_result result = audit_catalog_gaps(&db->catalog, read.gaps, &read.n_gaps, error);
    if (lapse_is_ok(result))
        result = audit_db_newest(db, &newest, error);
    if (!lapse_is_ok(result))
        return result;
    const struct audit_gap *gap = read.n_gaps > 0 ? &read.gaps[read.n_gaps - 1] : NULL;
    if (gap != NULL && gap->last >= newest) {
        read.newest = gap->last;
        read.head = gap->head;
    } else if (newest > 0) {
        read.newest = newest;
        result = audit_db_hash(db, newest, &read.head, error);
        if (result.code == LAPSE_NOT_FOUND) /* The record is lost, although the disk had reported it as synced. */
            result = audit_fail_missing(db, newest, error);
    }
    if (lapse_is_ok(result))
        *tracker = read;
    return result;
}

static void insert_gap(struct audit_gaps *tracker, uint32_t at, const struct audit_gap *gap)
{
    CHECK(tracker->n_gaps < LIMIT_AUDIT_GAPS);
    memmove(&tracker->gaps[at + 1], &tracker->gaps[at], (tracker->n_gaps - at) * sizeof *gap);
    tracker->gaps[at] = *gap;
    tracker->n_gaps++;
}

void audit_gaps_shrink(struct audit_gaps *tracker, uint32_t i, uint64_t last, const struct chain_head *head)
{
    struct audit_gap *gap = &tracker->gaps[i];
    if (last < gap->first) {
        tracker->n_gaps--;
        memmove(&tracker->gaps[i], &tracker->gaps[i + 1], (tracker->n_gaps - i) * sizeof tracker->gaps[0]);
    } else {
        gap->last = last;
        gap->head = *head;
    }
}

bool audit_gaps_equal(const struct audit_gaps *a, const struct audit_gaps *b)
{
    if (a->n_gaps != b->n_gaps)
        return false;
    for (uint32_t i = 0; i < a->n_gaps; i++)
        if (a->gaps[i].first != b->gaps[i].first || a->gaps[i].last != b->gaps[i].last)
            return false;
    return true;
}

/* --- Input from the core ------------------------------------------------------------------------------------------ */

static lapse_result add_record(struct audit_db *db, const struct audit_item *item, struct lapse_error *error)
{
    struct audit_fields fields;
    const struct audit_record record = {.epoch = item->log_position.epoch,
                                        .revision = item->log_position.revision,
                                        .event = item->event,
                                        .head = item->log_position.head};
    lapse_result result = audit_fields_read(record.event, &fields, error);
    /* Decoding cannot fail, because this node's store produced the event. */
    CHECK(lapse_is_ok(result) && fields.revision == record.revision);
    return audit_db_add(db, &record, &fields, error);
}

/* Opens a gap from after the newest record up to `revision`, or extends one that ends at the newest record. If there
 * are already too many gaps, nothing is recorded, and the record that the caller wanted to add becomes part of a later
 * gap. */
static lapse_result open_gap(struct audit_gaps *tracker, struct audit_db *db, uint64_t revision,
                             const struct chain_head *head, struct lapse_error *error)
{
    struct audit_gap gap = {.first = tracker->newest + 1, .last = revision, .head = *head};
    struct audit_gap *before = tracker->n_gaps > 0 ? &tracker->gaps[tracker->n_gaps - 1] : NULL;
    bool grows = before != NULL && before->last == tracker->newest;
    if (grows)
        gap.first = before->first;
    else if (tracker->n_gaps == LIMIT_AUDIT_GAPS)
        return lapse_ok();
    lapse_result result = audit_catalog_add_gap(&db->catalog, &gap, error);
    if (!lapse_is_ok(result))
        return result;
    if (grows)
        *before = gap;
    else
        insert_gap(tracker, tracker->n_gaps, &gap);
    tracker->newest = revision;
    tracker->head = *head;
    return lapse_ok();
}

/* Compares the hash that the core reports for a revision with the hash in the database. That is the hash of the stored
 * record, or the hash kept for the last record of a gap. */
static lapse_result compare_hash(const struct audit_gaps *tracker, struct audit_db *db, uint64_t revision,
                                 const struct chain_head *head, struct lapse_error *error)
{
    struct chain_head ours;
    bool known = true;
    if (revision == tracker->newest)
        ours = tracker->head;
    else if (revision < tracker->oldest || audit_gaps_overlap(tracker, revision, revision))
        known = false;
    else {
        lapse_result result = audit_db_hash(db, revision, &ours, error);
        if (result.code == LAPSE_NOT_FOUND)
            return audit_db_contradict(db, revision, head, error);
        if (!lapse_is_ok(result))
            return result;
    }
    return !known || chain_head_equal(&ours, head) ? lapse_ok() : audit_db_contradict(db, revision, head, error);
}

static uint32_t gap_of(const struct audit_gaps *tracker, uint64_t revision)
{
    uint32_t i = 0;
    while (i < tracker->n_gaps && tracker->gaps[i].last < revision)
        i++;
    return i < tracker->n_gaps && tracker->gaps[i].first <= revision ? i : UINT32_MAX;
}

/* Adds a missing record that the log replays after a restart, and splits its gap into the parts before and after it. */
static lapse_result split_gap(struct audit_gaps *tracker, struct audit_db *db, uint32_t i,
                              const struct audit_item *item, struct lapse_error *error)
{
    const struct audit_gap gap = tracker->gaps[i];
    uint64_t revision = item->log_position.revision;
    const struct audit_gap after = {.first = revision + 1, .last = gap.last, .head = gap.head};
    bool both = revision > gap.first && revision < gap.last;
    if (both && tracker->n_gaps == LIMIT_AUDIT_GAPS)
        return lapse_ok();
    if (revision == gap.last && !chain_head_equal(&gap.head, &item->log_position.head))
        return audit_db_contradict(db, revision, &item->log_position.head, error);
    lapse_result result = add_record(db, item, error);
    if (!lapse_is_ok(result))
        return result;
    audit_gaps_shrink(tracker, i, revision - 1, &item->before);
    if (revision != gap.last)
        insert_gap(tracker, both ? i + 1 : i, &after);
    return result;
}

/* Handles a replayed event whose record should exist. A matching record needs no transaction, and thus no space. */
static lapse_result take_replayed(struct audit_db *db, const struct audit_item *item, struct lapse_error *error)
{
    struct chain_head stored;
    const lapse_result result = audit_db_hash(db, item->log_position.revision, &stored, error);
    return lapse_is_ok(result) && chain_head_equal(&stored, &item->log_position.head) ? result
                                                                                      : add_record(db, item, error);
}

static lapse_result take_next(struct audit_gaps *tracker, struct audit_db *db, const struct audit_item *item,
                              struct lapse_error *error)
{
    if (!chain_head_equal(&tracker->head, &item->before))
        return audit_db_contradict(db, tracker->newest, &item->before, error);
    lapse_result result = add_record(db, item, error);
    if (lapse_is_ok(result)) {
        tracker->newest = item->log_position.revision;
        tracker->head = item->log_position.head;
    }
    return result;
}

lapse_result audit_gaps_take(struct audit_gaps *tracker, struct audit_db *db, const struct audit_item *item,
                             struct lapse_error *error)
{
    uint64_t revision = item->log_position.revision;
    bool is_event = item->event.len > 0;
    uint64_t before = is_event ? revision - 1 : revision;
    lapse_result result = lapse_ok();
    if (is_event && revision < tracker->oldest)
        return result; /* The revision is no longer retained. */
    if (before > tracker->newest)
        result = open_gap(tracker, db, before, is_event ? &item->before : &item->log_position.head, error);
    if (!lapse_is_ok(result))
        return result;
    if (!is_event)
        return revision <= tracker->newest ? compare_hash(tracker, db, revision, &item->log_position.head, error)
                                           : lapse_ok();
    if (revision == tracker->newest + 1)
        return take_next(tracker, db, item, error);
    if (revision > tracker->newest)
        return lapse_ok(); /* There are too many gaps. */
    uint32_t gap = gap_of(tracker, revision);
    return gap == UINT32_MAX ? take_replayed(db, item, error) : split_gap(tracker, db, gap, item, error);
}
