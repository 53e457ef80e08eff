/* Replaces a damaged segment with a copy of its intact records. Only the other records become gaps, so nodes whose
 * copies are damaged in different places can repair each other.
 *
 *   find the intact records --> find the gaps --> write FILE.new --> store the gaps --> replace the file
 *
 * A record is intact if it follows from the hash of its predecessor. A gap needs the correct hash of its last record,
 * so it extends to the nearest *anchor*, which is a hash that a second source confirms. Without an anchor, the log
 * ends at the last intact record, and the core's position later opens the gap. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "node/audit/audit_internal.h"

struct slot {
    bool is_intact;
    bool is_linked;         /* The next record follows from `head`. */
    struct chain_head head; /* The record's hash, if either flag is set. */
};

struct salvage {
    struct audit_db *db;
    struct audit_damage damage;
    struct audit_gaps tracker;    /* Only the gaps are set. */
    struct audit_segment *source; /* NULL if the file cannot be opened. */
    uint64_t first, last;         /* The retained revisions of the segment. */
    struct slot *slots;           /* One for each of these revisions. */
    bool is_log_end;              /* No anchor follows the last intact record. */
    struct lapse_error *error;
};

static struct slot *slot_of(const struct salvage *salvage, uint64_t revision)
{
    return &salvage->slots[revision - salvage->first];
}

/* Returns whether a read has failed for a reason that proves nothing about the file. */
static bool is_inconclusive(lapse_result result)
{
    return !lapse_is_ok(result) && result.code != LAPSE_DATA_LOSS && result.code != LAPSE_NOT_FOUND;
}

/* Runs a pass through the source in one transaction, because locking the file costs more than reading a record. */
static lapse_result run_pass(struct salvage *salvage, lapse_result (*pass)(struct salvage *salvage))
{
    lapse_result result = sqlite_execute(&salvage->source->file, "BEGIN", salvage->error);
    if (lapse_is_ok(result))
        result = pass(salvage);
    audit_segment_rollback(salvage->source);
    return result;
}

/* --- Intact records ----------------------------------------------------------------------------------------------- */

/* Looks up each record separately, because a scan would stop at the first damaged page. */
static lapse_result find_intact(struct salvage *salvage)
{
    /* The hash of the previous record: as it is stored, and as it follows from that record's event. */
    struct chain_head stored = {0}, computed = {0};
    lapse_result result = audit_find_hash(salvage->db, &salvage->tracker, salvage->first - 1, &stored, salvage->error);
    for (uint64_t revision = salvage->first; revision <= salvage->last && !is_inconclusive(result); revision++) {
        const struct audit_gap *gap = audit_gaps_find_end(&salvage->tracker, revision - 1);
        struct slot *slot = slot_of(salvage, revision);
        struct audit_record record;
        result = audit_segment_read(salvage->source, revision, &record, salvage->error);
        if (!lapse_is_ok(result))
            continue;
        struct chain_head before = gap != NULL ? gap->head : stored;
        slot->is_intact = audit_record_follows(&record, &before);
        if (!slot->is_intact && gap == NULL && revision > salvage->first && audit_record_follows(&record, &computed)) {
            before = computed; /* Only the stored hash of the previous record is damaged. */
            slot[-1].is_intact = slot->is_intact = true;
        }
        if (slot->is_intact && revision > salvage->first) {
            slot[-1].is_linked = true;
            slot[-1].head = before;
        }
        stored = slot->head = record.head;
        computed = before;
        chain_extend(&computed, record.epoch, record.event);
    }
    return is_inconclusive(result) ? result : lapse_ok();
}

/* Returns whether the contradicted record is consistent in itself, and therefore belongs to another history. */
static bool is_foreign(const struct salvage *salvage)
{
    const struct audit_damage *damage = &salvage->damage;
    return damage->kind != AUDIT_DAMAGE_FILE && slot_of(salvage, damage->revision)->is_intact &&
           !chain_head_equal(&slot_of(salvage, damage->revision)->head, &damage->expected);
}

/* Discards the contradicted record and the records that lead to it. */
static void discard_foreign(struct salvage *salvage)
{
    uint64_t revision = salvage->damage.revision;
    for (; revision >= salvage->first && slot_of(salvage, revision)->is_intact; revision--)
        *slot_of(salvage, revision) = (struct slot){0};
}

/* --- Gaps --------------------------------------------------------------------------------------------------------- */

/* Sets gap->head to a hash of gap->last that the next record confirms, or to the catalog's hash unless the next record
 * contradicts it. Returns NOT_FOUND or DATA_LOSS if there is no such hash. */
static lapse_result confirm_hash(struct salvage *salvage, struct audit_gap *gap)
{
    struct audit_segment *segment = NULL;
    struct audit_record next;
    lapse_result result = audit_db_require_segment(salvage->db, gap->last + 1, &segment, salvage->error);
    if (lapse_is_ok(result))
        result = audit_segment_read(segment, gap->last + 1, &next, salvage->error);
    if (is_inconclusive(result))
        return result;
    const bool has_next = lapse_is_ok(result);
    result = audit_db_closing_hash(salvage->db, gap->last, &gap->head, salvage->error);
    if (!has_next || is_inconclusive(result) || (lapse_is_ok(result) && audit_record_follows(&next, &gap->head)))
        return result;
    result = audit_db_hash(salvage->db, gap->last, &gap->head, salvage->error);
    return lapse_is_ok(result) && !audit_record_follows(&next, &gap->head) ? lapse_failed(LAPSE_NOT_FOUND) : result;
}

/* Advances `*revision` by one, and then past the segments that cannot be opened, except for the last revision of a
 * listed segment. Returns NOT_FOUND after the last segment. */
static lapse_result next_candidate(struct salvage *salvage, uint64_t *revision)
{
    struct audit_catalog_segment known;
    struct audit_segment *segment = NULL;
    struct audit_db *db = salvage->db;
    if (++*revision <= salvage->last)
        return lapse_ok();
    lapse_result result = audit_db_require_segment(db, *revision, &segment, salvage->error);
    if (result.code != LAPSE_DATA_LOSS)
        return result;
    result = audit_catalog_next(&db->catalog, audit_db_first(db, *revision), &known, salvage->error);
    if (lapse_is_ok(result))
        *revision = known.first > *revision ? known.first : audit_db_last(db, *revision);
    return result;
}

/* Extends `gap` to the nearest anchor, which is at the latest the end of the next gap. Returns NOT_FOUND if there is no
 * anchor. */
static lapse_result extend_to_anchor(struct salvage *salvage, struct audit_gap *gap)
{
    const struct audit_gap *later = salvage->tracker.gaps, *end = later + salvage->tracker.n_gaps;
    while (later < end && later->first < gap->first)
        later++;
    lapse_result result = lapse_ok();
    for (; lapse_is_ok(result) && (later == end || gap->last < later->first);
         result = next_candidate(salvage, &gap->last)) {
        if (gap->last >= salvage->last) {
            result = confirm_hash(salvage, gap);
            if (lapse_is_ok(result) || is_inconclusive(result))
                return result;
        } else if (slot_of(salvage, gap->last)->is_linked) {
            gap->head = slot_of(salvage, gap->last)->head;
            return result;
        }
    }
    if (later == end || is_inconclusive(result))
        return result;
    *gap = (struct audit_gap){gap->first, later->last, later->head};
    return lapse_ok();
}

/* Joins the two gaps with the fewest records between them. These records stay on disk. */
static void join_nearest(struct audit_gap *gaps, uint32_t n)
{
    uint32_t best = 1;
    for (uint32_t i = 2; i < n; i++)
        if (gaps[i].first - gaps[i - 1].last < gaps[best].first - gaps[best - 1].last)
            best = i;
    gaps[best].first = gaps[best - 1].first;
    memmove(&gaps[best - 1], &gaps[best], (n - best) * sizeof *gaps);
}

/* Adds a gap, which replaces a gap that it contains. Damage uses at most half of LIMIT_AUDIT_GAPS, because at the limit
 * the node may be unable to store new events. */
static void add_gap(struct audit_gaps *tracker, const struct audit_gap *gap)
{
    struct audit_gap gaps[LIMIT_AUDIT_GAPS + 1];
    uint32_t n = 0, i = 0;
    while (i < tracker->n_gaps && tracker->gaps[i].last < gap->first)
        gaps[n++] = tracker->gaps[i++];
    gaps[n++] = *gap;
    for (; i < tracker->n_gaps; i++)
        if (tracker->gaps[i].first > gap->last)
            gaps[n++] = tracker->gaps[i];
    if (n > LIMIT_AUDIT_GAPS / 2)
        join_nearest(gaps, n--);
    memcpy(tracker->gaps, gaps, n * sizeof *gaps);
    tracker->n_gaps = n;
}

static lapse_result find_gaps(struct salvage *salvage)
{
    for (uint64_t revision = audit_next_stored(&salvage->tracker, salvage->first); revision <= salvage->last;
         revision = audit_next_stored(&salvage->tracker, revision + 1)) {
        struct audit_gap gap = {.first = revision, .last = revision};
        if (slot_of(salvage, revision)->is_intact)
            continue;
        lapse_result result = extend_to_anchor(salvage, &gap);
        salvage->is_log_end = result.code == LAPSE_NOT_FOUND;
        if (!lapse_is_ok(result))
            return salvage->is_log_end ? lapse_ok() : result;
        add_gap(&salvage->tracker, &gap);
    }
    return lapse_ok();
}

/* --- Replacement -------------------------------------------------------------------------------------------------- */

static lapse_result copy_record(struct salvage *salvage, uint64_t revision, struct audit_segment *copy)
{
    struct audit_record record;
    struct audit_fields fields;
    lapse_result result = audit_segment_read(salvage->source, revision, &record, salvage->error);
    /* The verification after the repair finds a record that is omitted here. */
    if (!lapse_is_ok(result) || !lapse_is_ok(audit_fields_read(record.event, &fields, NULL)) ||
        fields.revision != revision)
        return is_inconclusive(result) ? result : lapse_ok();
    record.head = slot_of(salvage, revision)->head;
    result = audit_segment_add(copy, &record, &fields, salvage->error);
    return lapse_is_ok(result) && revision % LIMIT_AUDIT_BATCH == 0 ? audit_segment_commit(copy, false, salvage->error)
                                                                    : result;
}

static lapse_result copy_intact(struct salvage *salvage)
{
    struct audit_segment copy;
    uint64_t revision = salvage->first;
    while (revision <= salvage->last && !slot_of(salvage, revision)->is_intact)
        revision++;
    if (revision > salvage->last)
        return lapse_ok();
    lapse_result result = audit_db_create_copy(salvage->db, revision, &copy, salvage->error);
    if (!lapse_is_ok(result))
        return result;
    for (; revision <= salvage->last && lapse_is_ok(result); revision++)
        if (slot_of(salvage, revision)->is_intact)
            result = copy_record(salvage, revision, &copy);
    if (lapse_is_ok(result))
        result = audit_segment_commit(&copy, false, salvage->error);
    if (lapse_is_ok(result))
        result = audit_segment_fix(&copy, salvage->error);
    audit_segment_close(&copy);
    if (!lapse_is_ok(result))
        audit_db_delete_copy(salvage->db, salvage->first);
    return result;
}

static void close_source(struct salvage *salvage)
{
    if (salvage->source != NULL)
        audit_segment_close(salvage->source);
    free(salvage->source);
    salvage->source = NULL;
}

static lapse_result replace_segment(struct salvage *salvage, int64_t stamp)
{
    struct audit_db *db = salvage->db;
    lapse_result result = audit_db_take_damaged(db, salvage->first, &salvage->source, salvage->error);
    if (salvage->source != NULL)
        result = run_pass(salvage, find_intact);
    if (is_inconclusive(result))
        return result;
    if (is_foreign(salvage) && salvage->damage.kind == AUDIT_DAMAGE_HISTORY) {
        close_source(salvage);
        return audit_db_quarantine_rest(db, audit_db_first(db, salvage->first), stamp, salvage->error);
    }
    if (is_foreign(salvage))
        discard_foreign(salvage);
    result = find_gaps(salvage);
    if (lapse_is_ok(result) && salvage->source != NULL)
        result = run_pass(salvage, copy_intact);
    close_source(salvage);
    if (lapse_is_ok(result))
        result = audit_catalog_set_gaps(&db->catalog, salvage->tracker.gaps, salvage->tracker.n_gaps, salvage->error);
    if (lapse_is_ok(result))
        result = audit_db_install_copy(db, salvage->first, stamp, salvage->error);
    if (lapse_is_ok(result) && salvage->is_log_end)
        result = audit_db_quarantine_rest(db, salvage->last + 1, stamp, salvage->error);
    return result;
}

lapse_result audit_salvage(struct audit_db *db, int64_t stamp, struct lapse_error *error)
{
    struct salvage salvage = {.db = db, .damage = db->damage, .error = error};
    struct audit_gaps *tracker = &salvage.tracker;
    CHECK(salvage.damage.revision >= db->catalog.oldest);
    salvage.first = max_u64(audit_db_first(db, salvage.damage.revision), db->catalog.oldest);
    salvage.last = audit_db_last(db, salvage.first);
    lapse_result result = audit_catalog_gaps(&db->catalog, tracker->gaps, &tracker->n_gaps, error);
    if (!lapse_is_ok(result))
        return result;
    const struct audit_gap *gap = audit_gaps_find_end(tracker, salvage.damage.revision);
    if (salvage.damage.kind == AUDIT_DAMAGE_HISTORY && gap != NULL &&
        !chain_head_equal(&gap->head, &salvage.damage.expected))
        return lapse_fail(error, LAPSE_DATA_LOSS, "the catalog has a wrong hash of audit record %" PRIu64, gap->last);
    salvage.slots = mem_calloc(salvage.last - salvage.first + 1, sizeof *salvage.slots);
    result = replace_segment(&salvage, stamp);
    close_source(&salvage);
    free(salvage.slots);
    return result;
}
