/* Fills gaps with records from other nodes. They are requested by range over the peer links, one segment at a time.
 *
 *   gap [first, last] whose last hash is known
 *     --RANGE--> a peer --RECORDS--> its last records, and the hash before them
 *     hashing them forward from there must give the known hash
 *     --> they are added, the gap shrinks, and the hash before them becomes the known one
 *
 * Each response is thus verified at once, against a hash that derives from the Raft log, so records cannot be forged. A
 * response that fails verification is discarded, the peer is logged, and the next peer is tried. When a gap is closed,
 * the record before it must have the hash that the last response started with. Otherwise the earlier records are
 * damaged.
 *
 * The newest gap is filled first. If no peer has its last record, the older gaps are tried before it is tried again. */
#include "node/audit/audit_internal.h"
#include "node/audit/limits.h"

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/minmax.h"

/* Bounds of the timeout of a request. A late response is discarded, so the timeout doubles whenever it expires, and
 * then follows the actual response time. A slow link or disk would otherwise prevent all progress. */
#define TIMEOUT_US_MIN (2ll * 1000 * 1000)
#define TIMEOUT_US_MAX (16ll * 1000 * 1000)
/* Pause after all peers were tried without success. */
#define PAUSE_US (500ll * 1000)

/* Returns the index of the gap that is being filled. */
static uint32_t select_gap(const struct audit_writer *writer)
{
    const uint32_t n = writer->tracker.n_gaps;
    CHECK(n > 0);
    return n - 1 - writer->fetch.n_skipped % n;
}

static void request_range(struct audit *audit, int64_t now_us)
{
    struct audit_writer *writer = &audit->writer;
    struct audit_fetch *fetch = &writer->fetch;
    const struct audit_gap *gap = &writer->tracker.gaps[select_gap(writer)];
    struct buf frame;
    uint64_t earliest = audit_db_first(writer->db, gap->last); /* A transaction covers only one segment. */
    fetch->peer = writer->peers[fetch->next_peer % writer->n_peers];
    fetch->first = earliest > gap->first ? earliest : gap->first;
    fetch->last = gap->last;
    fetch->sequence = (uint64_t)now_us << 8 | (fetch->next_peer & 0xff) | 1u << 7;
    fetch->requested_us = now_us;
    fetch->timeout_us = min_i64(max_i64(fetch->timeout_us, TIMEOUT_US_MIN), TIMEOUT_US_MAX);
    fetch->until_us = now_us + fetch->timeout_us;
    buf_init(&frame, AUDIT_FRAME_MAX);
    const struct audit_frame request = {
        .kind = AUDIT_RANGE, .range = {.sequence = fetch->sequence, .first = fetch->first, .last = fetch->last}};
    CHECK(lapse_is_ok(audit_frame_encode(&request, &frame)));
    audit->handler.send(audit->handler_arg, fetch->peer, buf_slice(&frame));
    buf_free(&frame);
}

/* Moves on to the next peer, and after each full round pauses and moves on to the next gap. */
static void skip_peer(struct audit *audit, int64_t now_us)
{
    struct audit_fetch *fetch = &audit->writer.fetch;
    fetch->sequence = 0;
    fetch->next_peer++;
    fetch->failures++;
    fetch->until_us = now_us;
    if (audit->writer.n_peers == 0 || fetch->failures % audit->writer.n_peers != 0)
        return;
    fetch->until_us += PAUSE_US;
    fetch->n_skipped++;
    fetch->n_forgotten = 0;
}

void audit_fetch_step(struct audit *audit, int64_t now_us)
{
    struct audit_writer *writer = &audit->writer;
    struct audit_fetch *fetch = &writer->fetch;
    if (writer->db == NULL || writer->tracker.n_gaps == 0 || writer->n_peers == 0 || now_us < writer->retry_us ||
        !audit_verify_is_over(&writer->verify) || now_us < fetch->until_us)
        return;
    if (fetch->sequence != 0) {
        fetch->n_forgotten = 0; /* The peer that timed out may still have the records. */
        fetch->timeout_us *= 2;
        skip_peer(audit, now_us);
    }
    if (now_us >= fetch->until_us)
        request_range(audit, now_us);
}

/* --- Responses ---------------------------------------------------------------------------------------------------- */

/* Returns whether the records lead from the hash that the peer supplied to the known hash of the last one. */
static bool leads_to(const struct audit_frame_records *frame, const struct chain_head *known)
{
    const struct chain_head before = audit_frame_head(frame);
    struct chain_head head = before;
    struct slice list = frame->records;
    struct audit_frame_record record;
    struct audit_fields fields;
    uint64_t revision = frame->first;
    while (audit_frame_record_next(&list, &record)) {
        if (!lapse_is_ok(audit_fields_read(record.event, &fields, NULL)) || fields.revision != revision++)
            return false;
        chain_extend(&head, record.epoch, record.event);
    }
    static const struct chain_head beginning;
    return chain_head_equal(&head, known) && (frame->first > 1 || chain_head_equal(&before, &beginning));
}

static lapse_result add_all(struct audit_db *db, const struct audit_frame_records *frame, struct lapse_error *error)
{
    struct chain_head head = audit_frame_head(frame);
    struct slice list = frame->records;
    struct audit_frame_record read;
    struct audit_fields fields;
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result) && audit_frame_record_next(&list, &read)) {
        CHECK(lapse_is_ok(audit_fields_read(read.event, &fields, NULL)));
        chain_extend(&head, read.epoch, read.event);
        const struct audit_record record = {
            .revision = fields.revision, .epoch = read.epoch, .event = read.event, .head = head};
        result = audit_db_add(db, &record, &fields, error);
    }
    return result;
}

/* Verifies the records before a gap that was just filled. They must lead to the hash that the fetched records started
 * with. If the earlier records are also missing, they are fetched and verified against that hash. */
static lapse_result check_joint(struct audit_db *db, struct audit_gaps *tracker, uint32_t at,
                                const struct audit_frame_records *frame, struct lapse_error *error)
{
    const struct audit_gap *gap = &tracker->gaps[at];
    const struct chain_head claimed = audit_frame_head(frame);
    struct chain_head before;
    if (frame->first > gap->first || gap->first == 1)
        return lapse_ok();
    if (at > 0 && tracker->gaps[at - 1].last == gap->first - 1) {
        tracker->gaps[at - 1].head = claimed;
        return lapse_ok();
    }
    lapse_result result = audit_db_hash(db, gap->first - 1, &before, error);
    if (lapse_is_ok(result) && chain_head_equal(&before, &claimed))
        return result;
    if (lapse_is_ok(result) || result.code == LAPSE_NOT_FOUND)
        return audit_db_expect(db, gap->first - 1, &claimed, error);
    return result;
}

static lapse_result write_piece(struct audit *audit, struct audit_gaps *tracker, uint32_t gap,
                                const struct audit_frame_records *frame, struct lapse_error *error)
{
    struct audit_db *db = audit->writer.db;
    const struct chain_head before = audit_frame_head(frame);
    lapse_result result = check_joint(db, tracker, gap, frame, error);
    if (lapse_is_ok(result))
        result = add_all(db, frame, error);
    if (!lapse_is_ok(result))
        return result;
    audit_gaps_shrink(tracker, gap, frame->first - 1, &before);
    return audit_commit(audit, tracker, false, error);
}

void audit_adopt_filled(struct audit *audit, const struct audit_gaps *tracker)
{
    struct audit_writer *writer = &audit->writer;
    writer->tracker = *tracker;
    writer->segments.first = 0; /* An older segment may now be ready to close. */
    if (tracker->newest < writer->core_position.revision && tracker->n_gaps < LIMIT_AUDIT_GAPS)
        /* Records after this gap may be missing without being listed as a gap, because the number of gaps was at its
         * limit. */
        audit_requeue_position(audit);
    audit_publish(audit);
    if (tracker->n_gaps == 0)
        log_info("the audit database is complete", LOG_U64("revision", tracker->newest));
}

static void take_piece(struct audit *audit, const struct audit_frame_records *frame, int64_t now_us)
{
    struct audit_writer *writer = &audit->writer;
    struct audit_gaps tracker = writer->tracker;
    struct lapse_error error;
    uint32_t gap = select_gap(writer);
    writer->fetch.sequence = 0;
    writer->fetch.until_us = now_us;
    writer->fetch.failures = 0;
    writer->fetch.n_forgotten = 0;
    if (!lapse_is_ok(write_piece(audit, &tracker, gap, frame, &error))) {
        audit_write_failed(audit, &error);
        return;
    }
    audit_adopt_filled(audit, &tracker);
}

/* Handles a gap whose records no node retains, so that this node's records start where the others' do. This node's
 * records before the gap are set aside rather than removed, because the other nodes may be lying. */
static lapse_result forget_gap(struct audit *audit, const struct audit_gap *gap, struct lapse_error *error)
{
    struct audit_writer *writer = &audit->writer;
    struct audit_gaps tracker = writer->tracker;
    const struct audit_gap gone = *gap;
    int64_t stamp = clock_wall_ms();
    writer->fetch = (struct audit_fetch){.sequence = 0};
    writer->segments.first = 0;
    log_info("cannot fetch missing audit records: all nodes have already deleted them", LOG_U64("first", gone.first),
             LOG_U64("last", gone.last));
    if (gone.first > tracker.oldest)
        log_warn("moving aside the audit records before the gap, which only this node has", LOG_I64("aside", stamp));
    while (tracker.n_gaps > 0 && tracker.gaps[0].last <= gone.last)
        audit_gaps_shrink(&tracker, 0, tracker.gaps[0].first - 1, &gone.head);
    tracker.oldest = gone.last + 1;
    lapse_result result = audit_db_quarantine_old(writer->db, tracker.oldest, stamp, error);
    if (lapse_is_ok(result))
        result = audit_db_forget(writer->db, tracker.oldest, &gone.head, error);
    if (lapse_is_ok(result))
        result = audit_commit(audit, &tracker, false, error);
    if (lapse_is_ok(result))
        writer->tracker = tracker;
    return result;
}

void audit_fetch_handle_response(struct audit *audit, uint64_t from, const struct audit_frame_records *frame,
                                 int64_t now_us)
{
    struct audit_writer *writer = &audit->writer;
    struct audit_fetch *fetch = &writer->fetch;
    struct lapse_error error;
    if (fetch->sequence == 0 || frame->sequence != fetch->sequence || from != fetch->peer || writer->db == NULL ||
        writer->tracker.n_gaps == 0)
        return;
    fetch->timeout_us = 2 * (now_us - fetch->requested_us);
    /* Since the request was sent, a replay of the Raft log may have filled the gap, or a newer gap may have opened. */
    const struct audit_gap *gap = &writer->tracker.gaps[select_gap(writer)];
    bool is_forgotten = frame->first == 0 && frame->oldest > gap->last;
    fetch->n_forgotten = is_forgotten ? fetch->n_forgotten + 1 : 0;
    /* Nodes that join together have the same gap, so none of them responds that it has deleted the records. */
    const bool is_deleted = fetch->n_forgotten >= writer->n_peers ||
                            (gap->last < writer->loss.deleted_before && gap->first == writer->tracker.oldest);
    if (is_forgotten && is_deleted && audit_stop_reader(audit)) {
        lapse_result result = forget_gap(audit, gap, &error);
        audit_publish(audit);
        audit_resume_reader(audit);
        if (!lapse_is_ok(result))
            audit_write_failed(audit, &error);
        return;
    }
    if (gap->last != fetch->last || frame->last != fetch->last || frame->first < gap->first ||
        frame->first < fetch->first) {
        skip_peer(audit, now_us);
        return;
    }
    if (!leads_to(frame, &gap->head)) {
        log_warn("discarding audit records from a peer because they failed verification", LOG_U64("peer", from),
                 LOG_U64("first", frame->first), LOG_U64("last", frame->last));
        skip_peer(audit, now_us);
        return;
    }
    take_piece(audit, frame, now_us);
    audit_fetch_step(audit, now_us);
}
