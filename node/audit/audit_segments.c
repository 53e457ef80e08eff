/* The lifecycle of full segments:
 *
 *   full, without gaps, covered by a signed head --> indexed, one index at a time --> closed --> summarized --> removed
 *
 * The work is done in small steps, so that new events are written in between. */
#include "base/clock.h"
#include "base/log.h"
#include "node/audit/audit_internal.h"

#define KEEP_US (60ll * 1000 * 1000)
/* The pause after a failed removal. It exceeds the writer's pause after a failure, so that records are retried too. */
#define REMOVE_AGAIN_US (2ll * 1000 * 1000)
#define CLOSE_AGAIN_US (2ll * 1000 * 1000)
/* The pause between two summaries of closed segments that lack them. */
#define SUMMARY_PAUSE_US (250ll * 1000)
#define PACE_US (1000ll * 1000)
/* Indexes are half of the database's cost. While more than QUICK_RECORDS arrive per second, indexing is deferred for up
 * to SEGMENTS_WAIT full segments. Meanwhile, queries scan the unindexed segments, as they scan the segment that is
 * being written. */
#define QUICK_RECORDS 4096u
#define SEGMENTS_WAIT 8u

/* --- Closing ------------------------------------------------------------------------------------------------------ */

static bool has_gap(const struct audit_writer *writer, uint64_t first)
{
    return audit_gaps_overlap(&writer->tracker, first, audit_db_last(writer->db, first));
}

/* Finds the oldest open segment without a gap, or the next segment if there is none. */
static lapse_result find_first_open(struct audit_writer *writer, struct lapse_error *error)
{
    struct audit_catalog_segment segment = {.first = 0};
    lapse_result result;
    do
        result = audit_catalog_next_open(&writer->db->catalog, segment.first + 1, &segment, error);
    while (lapse_is_ok(result) && has_gap(writer, segment.first));
    if (!lapse_is_ok(result) && result.code != LAPSE_NOT_FOUND)
        return result;
    writer->segments.first =
        lapse_is_ok(result) ? segment.first : audit_db_first(writer->db, writer->tracker.newest + 1);
    return lapse_ok();
}

static bool is_full(const struct audit_writer *writer)
{
    uint64_t first = writer->segments.first;
    uint64_t last = first == 0 ? UINT64_MAX : audit_db_last(writer->db, first);
    return last <= writer->tracker.newest && !has_gap(writer, first);
}

bool audit_segments_want_head(const struct audit_writer *writer)
{
    return is_full(writer) && writer->heads.signed_until < audit_db_last(writer->db, writer->segments.first);
}

/* Defers closing a segment that another program, such as a backup, has open. New events are still written. */
static lapse_result close_later(struct audit_writer *writer, const struct lapse_error *cause)
{
    if (writer->segments.close_us == 0)
        log_warn("cannot close a full audit segment yet: stop the program that has the file open",
                 LOG_STR("error", cause->message));
    writer->segments.close_us = clock_boot_us() + CLOSE_AGAIN_US;
    return lapse_ok();
}

/* Closes the segment, which the reader then reopens with its indexes. If the reader is busy, this is retried later. */
static lapse_result close_one(struct audit *audit, struct lapse_error *error)
{
    struct audit_writer *writer = &audit->writer;
    if (!audit_stop_reader(audit))
        return lapse_ok();
    lapse_result result = audit_db_close_segment(writer->db, writer->segments.first, error);
    audit_resume_reader(audit);
    if (lapse_is_ok(result))
        /* Summarize this segment, continue with the next one, and recheck retention. */
        writer->segments = (struct audit_segments){.has_more_work = true};
    return result.code == LAPSE_UNAVAILABLE ? close_later(writer, error) : result;
}

static bool can_wait(struct audit_writer *writer, int64_t now_us)
{
    struct audit_pace *pace = &writer->pace;
    uint64_t newest = writer->tracker.newest;
    if (now_us >= pace->sample_us) {
        pace->is_quick = pace->sample_us != 0 && newest > pace->newest + QUICK_RECORDS;
        pace->newest = newest;
        pace->sample_us = now_us + PACE_US;
    }
    uint64_t each = audit_db_last(writer->db, writer->segments.first) - writer->segments.first + 1;
    return pace->is_quick && newest < writer->segments.first + SEGMENTS_WAIT * each;
}

static lapse_result close_full(struct audit *audit, int64_t now_us, struct lapse_error *error)
{
    struct audit_writer *writer = &audit->writer;
    uint32_t left = 0;
    writer->segments.has_more_work = false;
    if (!audit_verify_is_over(&writer->verify))
        return lapse_ok(); /* The segment may have gaps that are not listed yet. */
    /* A gap may never be filled, so it must not keep the later segments open. */
    if (writer->segments.first != 0 && has_gap(writer, writer->segments.first) &&
        audit_db_last(writer->db, writer->segments.first) <= writer->tracker.newest)
        writer->segments.first = 0;
    lapse_result result = writer->segments.first != 0 ? lapse_ok() : find_first_open(writer, error);
    if (!lapse_is_ok(result) || !is_full(writer) || audit_segments_want_head(writer) ||
        now_us < writer->segments.close_us || can_wait(writer, now_us))
        return result;
    if (atomic_load_explicit(&audit->full, memory_order_relaxed))
        return result; /* The disk is full, so build no index and keep the remaining space for new events. */
    result = audit_db_index_segment(writer->db, writer->segments.first, &left, error);
    writer->segments.has_more_work = lapse_is_ok(result) && left > 0;
    return lapse_is_ok(result) && left == 0 ? close_one(audit, error) : result;
}

static lapse_result summarize_closed(struct audit *audit, int64_t now_us, struct lapse_error *error)
{
    struct audit_writer *writer = &audit->writer;
    bool is_complete = false;
    if (now_us < writer->segments.summary_us || atomic_load_explicit(&audit->full, memory_order_relaxed))
        return lapse_ok();
    lapse_result result = audit_db_summarize(writer->db, &is_complete, error);
    writer->segments.summary_us = is_complete ? INT64_MAX : clock_boot_us() + SUMMARY_PAUSE_US;
    return result;
}

/* --- Retention ---------------------------------------------------------------------------------------------------- */

/* Returns whether `time_ms` is older than the retention period, by both cluster time and this node's wall clock. The
 * wall clock is included so that a leader whose clock is years ahead cannot make all nodes remove their records. */
static bool is_too_old(const struct audit *audit, int64_t time_ms)
{
    int64_t now_ms = atomic_load_explicit(&audit->time_ms, memory_order_relaxed);
    int64_t own_ms = clock_wall_ms(), keep_ms = audit->keep_ms;
    now_ms = own_ms < now_ms ? own_ms : now_ms;
    return keep_ms > 0 && now_ms > 0 && time_ms < now_ms - keep_ms;
}

static lapse_result remove_segment(struct audit *audit, const struct audit_catalog_segment *segment,
                                   struct lapse_error *error)
{
    struct audit_writer *writer = &audit->writer;
    uint64_t oldest = audit_db_last(writer->db, segment->first) + 1;
    if (!audit_stop_reader(audit))
        return lapse_ok();
    audit_lend_reserve(audit);
    lapse_result result = audit_db_forget(writer->db, oldest, &segment->head, error);
    audit_reclaim_reserve(audit);
    if (!lapse_is_ok(result)) {
        audit_resume_reader(audit);
        return result;
    }
    log_info("deleted audit records that exceeded the retention limit", LOG_U64("before", oldest));
    struct audit_gaps *tracker = &writer->tracker;
    tracker->oldest = oldest;
    while (tracker->n_gaps > 0 && tracker->gaps[0].last < oldest)
        audit_gaps_shrink(tracker, 0, 0, &segment->head);
    writer->segments.first = 0;
    writer->segments.has_more_work = true;
    audit_publish(audit);
    audit_resume_reader(audit);
    return lapse_ok();
}

/* Returns whether retention has reached the oldest closed segment, which starts at `first`. Earlier segments that can
 * never be closed because of lost records are removed together with it. */
static bool is_next_to_expire(const struct audit_writer *writer, uint64_t first)
{
    const struct audit_gaps *tracker = &writer->tracker;
    uint32_t n = 0;
    for (; n < tracker->n_gaps && tracker->gaps[n].first < first; n++)
        if (audit_loss_find(&writer->loss, tracker->gaps[n].last, tracker->gaps[n].last) == NULL)
            return false;
    return n > 0 || first == audit_db_first(writer->db, tracker->oldest);
}

static lapse_result forget_oldest(struct audit *audit, int64_t now_us, struct lapse_error *error)
{
    struct audit_writer *writer = &audit->writer;
    struct audit_catalog_segment segment;
    int64_t time_ms = 0;
    uint64_t keep_bytes = audit->keep_bytes; /* Read the limit once, because a reload may change it. */
    const uint64_t keep_from = audit->keep_from;
    /* A newly confirmed backup takes effect at once, because the disk may be full. */
    const bool is_due = now_us >= writer->segments.keep_us || keep_from != writer->segments.keep_from;
    if ((audit->keep_ms == 0 && keep_bytes == 0) || !is_due || !audit_verify_is_over(&writer->verify))
        return lapse_ok();
    writer->segments.keep_from = keep_from;
    writer->segments.keep_us = now_us + KEEP_US;
    lapse_result result = audit_catalog_first_closed(&writer->db->catalog, &segment, error);
    if (!lapse_is_ok(result) || !is_next_to_expire(writer, segment.first))
        return result.code == LAPSE_NOT_FOUND ? lapse_ok() : result;
    const uint64_t last = audit_db_last(writer->db, segment.first);
    if ((keep_from != 0 && last >= keep_from) || audit_gaps_overlap(&writer->tracker, last, last))
        return result;
    result = audit_read_time(writer->db, &writer->tracker, last, &time_ms, error);
    bool too_many = keep_bytes > 0 && audit_db_bytes(writer->db) > keep_bytes;
    if (!lapse_is_ok(result) || (!too_many && !is_too_old(audit, time_ms)))
        return result;
    result = remove_segment(audit, &segment, error);
    /* After a success, check again at once, because more segments may have expired. */
    writer->segments.keep_us = lapse_is_ok(result) ? now_us : now_us + REMOVE_AGAIN_US;
    return result;
}

void audit_segments_step(struct audit *audit, int64_t now_us)
{
    struct audit_writer *writer = &audit->writer;
    struct lapse_error error;
    /* On a full disk, every retry of the writer fails until retention has freed space. */
    if (writer->db == NULL || (now_us < writer->retry_us && !atomic_load(&audit->full)))
        return;
    lapse_result result = close_full(audit, now_us, &error);
    if (lapse_is_ok(result))
        result = summarize_closed(audit, now_us, &error);
    if (lapse_is_ok(result))
        result = forget_oldest(audit, now_us, &error);
    if (!lapse_is_ok(result))
        audit_write_failed(audit, &error);
}
