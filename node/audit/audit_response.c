/* The reader thread's jobs other than queries: sending ranges of records to other nodes, signing heads on demand, and
 * checking signed heads that were stored outside the cluster. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/log.h"
#include "base/minmax.h"
#include "base/wire.h"
#include "node/audit/audit_internal.h"
#include "node/audit/limits.h"
#include "node/shared/metrics.h"
#include "proto/lapse/v1/audit.pb.h"

/* --- Ranges ------------------------------------------------------------------------------------------------------- */

/* Size at which a response is complete. It delays the heartbeats that follow it by 66 ms on a link of 16 Mbit/s. */
#define PIECE_BYTES (128u * 1024)

/* The last records of a range that fit into a frame. They are read and stored in descending order. */
struct piece {
    struct {
        uint64_t epoch;
        struct blob *event;
    } *records;
    uint32_t n, capacity;
    size_t bytes;
    uint64_t first;         /* Revision of the last element of `records`. */
    struct chain_head head; /* The hash of the record before `first`. */
};

/* Reads the requested records backwards, until the piece is full, the segment starts or a record is damaged. The hash
 * of a gap's last record is known, so two nodes with adjacent gaps can fill each other's gaps. */
static lapse_result read_piece(struct audit_db *db, const struct audit_gaps *tracker,
                               const struct audit_frame_range *requested_range, struct piece *piece)
{
    struct lapse_error error;
    struct audit_record record;
    struct audit_segment *segment = NULL;
    const uint64_t first = max_u64(requested_range->first, audit_db_first(db, requested_range->last));
    uint64_t revision = requested_range->last;
    lapse_result result = audit_db_require_segment(db, revision, &segment, &error);
    if (!lapse_is_ok(result))
        return audit_is_stored(tracker, revision) ? result : lapse_ok();
    result = sqlite_execute(&segment->file, "BEGIN", &error); /* Lock the file only once. */
    for (; lapse_is_ok(result) && revision >= first && piece->bytes < PIECE_BYTES; revision--) {
        result = audit_read_record(db, tracker, revision, &record, &error);
        if (!lapse_is_ok(result) || piece->bytes + record.event.len + 32 + AUDIT_FRAME_REST > AUDIT_FRAME_MAX)
            break;
        ARRAY_GROW(piece->records, piece->n, piece->capacity);
        piece->records[piece->n].epoch = record.epoch;
        piece->records[piece->n++].event = blob_new(record.event);
        piece->first = record.revision;
        /* Add 32 bytes for the record's encoding in the frame: two field tags, their lengths and an epoch. */
        piece->bytes += record.event.len + 32;
    }
    audit_segment_rollback(segment);
    return audit_is_stored(tracker, revision) ? result : lapse_ok();
}

static void encode_piece(const struct piece *piece, const struct audit_frame_range *requested_range, bool found,
                         uint64_t oldest, struct buf *out)
{
    static const struct chain_head none;
    struct slice hash = slice_of(found ? piece->head.hash : none.hash, sizeof none.hash);
    struct audit_frame response = {.kind = AUDIT_RECORDS,
                                   .records = {.sequence = requested_range->sequence, .hash = hash}};
    if (found) {
        response.records.first = piece->first;
        response.records.last = requested_range->last;
    } else if (oldest > 1) {
        response.records.oldest = oldest;
    }
    CHECK(lapse_is_ok(audit_frame_encode(&response, out)));
    for (uint32_t i = piece->n; found && i > 0; i--)
        CHECK(lapse_is_ok(audit_frame_add(piece->records[i - 1].epoch, blob_slice(piece->records[i - 1].event), out)));
}

lapse_result audit_serve_range(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                               uint64_t from, const struct audit_frame_range *requested_range)
{
    struct piece piece = {.n = 0};
    struct buf frame;
    buf_init(&frame, AUDIT_FRAME_MAX);
    struct lapse_error error;
    const lapse_result result = read_piece(db, tracker, requested_range, &piece);
    const bool found = piece.n > 0 && lapse_is_ok(audit_find_hash(db, tracker, piece.first - 1, &piece.head, &error));
    encode_piece(&piece, requested_range, found, tracker->oldest, &frame);
    audit->handler.send(audit->handler_arg, from, buf_slice(&frame));
    buf_free(&frame);
    for (uint32_t i = 0; i < piece.n; i++)
        blob_unref(piece.records[i].event);
    free(piece.records);
    return result;
}

/* --- Heads -------------------------------------------------------------------------------------------------------- */

static lapse_result read_epoch(struct audit_db *db, const struct audit_gaps *tracker, uint64_t revision,
                               struct chain_statement *statement, struct lapse_error *error)
{
    struct audit_record record;
    if (!audit_is_stored(tracker, revision))
        return lapse_fail(error, LAPSE_UNAVAILABLE, "audit record %" PRIu64 " does not exist yet", revision);
    lapse_result result = audit_read_record(db, tracker, revision, &record, error);
    if (lapse_is_ok(result)) {
        statement->epoch = record.epoch;
        statement->head = record.head;
    }
    return result;
}

lapse_result audit_sign_at(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                           uint64_t revision, struct buf *out, struct lapse_error *error)
{
    struct chain_statement statement = {.cluster = slice_str(audit->cluster),
                                        .epoch = tracker->epoch,
                                        .revision = revision,
                                        .time_ms = atomic_load_explicit(&audit->time_ms, memory_order_relaxed),
                                        .node_id = audit->node_id};
    /* The hash of the last removed or missing record is retained, for exports that start after it. */
    const bool is_gone =
        (revision > 0 && revision + 1 == db->catalog.oldest) || audit_gaps_find_end(tracker, revision) != NULL;
    lapse_result result = lapse_ok();
    if (!is_gone || revision != tracker->newest)
        result = read_epoch(db, tracker, is_gone ? revision + 1 : revision, &statement, error);
    if (lapse_is_ok(result) && is_gone)
        result = audit_find_hash(db, tracker, revision, &statement.head, error);
    return lapse_is_ok(result) ? audit_head_sign(audit->key, &statement, out) : result;
}

static void put_key(struct wire_writer *writer, uint64_t node_id, const uint8_t key[AUDIT_KEY_BYTES])
{
    size_t mark = wire_begin(writer, lapse_v1_HeadResponse_keys_tag);
    wire_put_uint(writer, lapse_v1_NodeKey_node_id_tag, node_id);
    wire_put_bytes(writer, lapse_v1_NodeKey_public_key_tag, slice_of(key, AUDIT_KEY_BYTES));
    wire_end(writer, mark);
}

static void put_lost_ranges(struct wire_writer *writer, const struct audit_gaps *tracker)
{
    const struct audit_loss *loss = tracker->loss;
    for (const struct revision_range *range = loss->ranges; range < loss->ranges + loss->n_ranges; range++) {
        if (range->last < tracker->oldest)
            continue;
        const size_t mark = wire_begin(writer, lapse_v1_HeadResponse_lost_tag);
        wire_put_uint(writer, lapse_v1_RevisionRange_first_tag, range->first);
        wire_put_uint(writer, lapse_v1_RevisionRange_last_tag, range->last);
        wire_end(writer, mark);
    }
}

lapse_result audit_head_run(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                            struct audit_job *job)
{
    struct audit_catalog_key keys[LIMIT_AUDIT_KEYS];
    uint8_t own[AUDIT_KEY_BYTES];
    uint32_t n = 0;
    struct buf head;
    struct wire_writer writer = wire_writer(&job->response);
    buf_init(&head, AUDIT_HEAD_BYTES_MAX);
    job->revision = tracker->newest;
    lapse_result result = audit_sign_at(audit, db, tracker, job->revision, &head, &job->error);
    if (lapse_is_ok(result))
        result = audit_catalog_keys(&db->catalog, keys, &n, &job->error);
    if (lapse_is_ok(result)) {
        wire_put_bytes(&writer, lapse_v1_HeadResponse_head_tag, buf_slice(&head));
        audit_key_public(audit->key, own);
        put_key(&writer, audit->node_id, own);
        for (uint32_t i = 0; i < n; i++)
            if (keys[i].node_id != audit->node_id)
                put_key(&writer, keys[i].node_id, keys[i].key);
        put_lost_ranges(&writer, tracker);
        wire_put_uint(&writer, lapse_v1_HeadResponse_oldest_revision_tag, tracker->oldest);
        if (job->up_to > job->revision)
            wire_put_uint(&writer, lapse_v1_HeadResponse_unwritten_records_tag, job->up_to - job->revision);
    }
    buf_free(&head);
    return result;
}

/* --- Claims ------------------------------------------------------------------------------------------------------- */

static lapse_result is_known_key(struct audit *audit, struct audit_db *db, const struct audit_claim *claim, bool *known,
                                 struct lapse_error *error)
{
    struct audit_catalog_key keys[LIMIT_AUDIT_KEYS];
    uint8_t own[AUDIT_KEY_BYTES];
    uint32_t n = 0;
    audit_key_public(audit->key, own);
    *known = claim->node_id == audit->node_id && memcmp(own, claim->public_key, sizeof own) == 0;
    lapse_result result = *known ? lapse_ok() : audit_catalog_keys(&db->catalog, keys, &n, error);
    for (uint32_t i = 0; i < n && !*known; i++)
        *known = keys[i].node_id == claim->node_id && memcmp(keys[i].key, claim->public_key, sizeof own) == 0;
    return result;
}

/* Compares a claimed position with this node's history. A position of an older epoch cannot be judged. A position of
 * this epoch must be in the history, which reaches up to the job's `upto`. */
static lapse_result judge_position(struct audit_db *db, const struct audit_gaps *tracker,
                                   const struct audit_position *claim, struct audit_job *job)
{
    struct chain_head ours;
    struct lapse_error error;
    if (claim->epoch != job->epoch || claim->revision > job->up_to) {
        job->verdict = claim->epoch < job->epoch ? AUDIT_UNKNOWN : AUDIT_ROLLBACK;
        return lapse_ok();
    }
    job->verdict = AUDIT_UNKNOWN;
    if (claim->revision > tracker->newest || audit_gaps_overlap(tracker, claim->revision, claim->revision))
        return lapse_ok();
    lapse_result result = audit_db_hash(db, claim->revision, &ours, &error);
    /* A damaged hash must not look like a rollback, because the enforcement point would deny all access. */
    if (lapse_is_ok(result) && !chain_head_equal(&ours, &claim->head) && audit_is_stored(tracker, claim->revision))
        result = audit_read_record(db, tracker, claim->revision, &(struct audit_record){0}, &error);
    if (lapse_is_ok(result))
        job->verdict = chain_head_equal(&ours, &claim->head) ? AUDIT_AGREES : AUDIT_ROLLBACK;
    return result.code == LAPSE_NOT_FOUND ? lapse_ok() : result;
}

static void count_rollback(struct audit *audit)
{
    atomic_fetch_add(&audit->rollbacks, 1);
    metric_add(METRIC_AUDIT_ROLLBACKS, 1);
}

/* Checks a signed head that a point has stored, and the key that signed it. */
static lapse_result check_claim(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                                struct audit_job *job)
{
    struct audit_position claimed = {.epoch = job->claim.epoch, .revision = job->claim.revision};
    bool known = false;
    memcpy(claimed.head.hash, job->claim.hash, sizeof claimed.head.hash);
    /* Cache the result of the signature check, because the points of a failed node reconnect by the thousands with the
     * same few heads. */
    struct audit_claim *verified = &audit->verified[job->claim.signature[0] % ARRAY_LEN(audit->verified)];
    if (memcmp(verified, &job->claim, sizeof *verified) != 0 &&
        !audit_claim_is_signed(&job->claim, slice_str(audit->cluster))) {
        job->verdict = AUDIT_FORGED;
        return lapse_ok();
    }
    *verified = job->claim;
    lapse_result result = is_known_key(audit, db, &job->claim, &known, &job->error);
    job->verdict = AUDIT_UNKNOWN;
    if (lapse_is_ok(result) && known)
        result = judge_position(db, tracker, &claimed, job);
    if (lapse_is_ok(result) && job->verdict == AUDIT_ROLLBACK) {
        count_rollback(audit);
        log_error("an enforcement point has an audit head that this cluster signed but no longer has: audit records "
                  "were lost or modified",
                  LOG_U64("signer", job->claim.node_id), LOG_U64("revision", job->claim.revision),
                  LOG_U64("epoch", job->claim.epoch), LOG_U64("registration", job->up_to));
    }
    return result;
}

lapse_result audit_check_run(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                             struct audit_job *job)
{
    lapse_result result = lapse_ok();
    job->verdict = AUDIT_UNKNOWN;
    if (job->claim.revision != 0)
        result = check_claim(audit, db, tracker, job);
    if (!lapse_is_ok(result) || job->verdict == AUDIT_ROLLBACK || job->verdict == AUDIT_FORGED ||
        job->seen.revision == 0)
        return result;
    result = judge_position(db, tracker, &job->seen, job);
    if (lapse_is_ok(result) && job->verdict == AUDIT_ROLLBACK) {
        count_rollback(audit);
        log_error("an enforcement point has seen a history that differs from this cluster's: audit records were lost "
                  "or modified",
                  LOG_U64("revision", job->seen.revision), LOG_U64("epoch", job->seen.epoch));
    }
    return result;
}
