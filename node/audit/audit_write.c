/* The writer thread writes the core's events in batches, and does the audit's other work in between.
 *
 *   wait --> take --> [open] --> write a batch --> a peer's frame --> verify --> fetch --> sign --> close --> space?
 *    ^                                                                                                        |
 *    '--------------------------------------------------------------------------------------------------------'
 *
 * The items of a failed transaction stay in `batch` and are retried. Meanwhile the queue fills up, and events that do
 * not fit become a gap. */
#include "base/file_system.h"
#include "node/audit/audit_internal.h"
#include "node/audit/limits.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/minmax.h"
#include "base/thread.h"

#define IDLE_MS 100u
#define RETRY_US (1000ll * 1000)
#define SPACE_US (1000ll * 1000)
/* Records never get the last quarter of the reserve, up to this size. Opening the database and deleting a segment both
 * need a few pages, and a full disk could not be freed without them. */
#define RESERVE_REST_BYTES_MAX (1024u * 1024)
#define RESERVE_STEP_BYTES (16u * 1024)

/* --- Disk reserve ------------------------------------------------------------------------------------------------- */

static void reserve_path(const struct audit *audit, char path[AUDIT_DB_PATH_SIZE])
{
    (void)snprintf(path, AUDIT_DB_PATH_SIZE, "%s/audit.reserve", audit->dir);
}

static uint64_t reserve_rest_bytes(const struct audit *audit)
{
    return min_u64(audit->reserve_bytes / 4, RESERVE_REST_BYTES_MAX);
}

/* Shrinks or grows the file audit.reserve. Returns false, and keeps its size, if the space is not available. */
static bool resize_reserve(const struct audit *audit, uint64_t bytes)
{
    char path[AUDIT_DB_PATH_SIZE];
    reserve_path(audit, path);
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0)
        return false;
    const off_t size = lseek(fd, 0, SEEK_END), wanted = (off_t)bytes;
    const bool fits = size >= wanted || posix_fallocate(fd, 0, wanted) == 0;
    const bool is_resized = ftruncate(fd, fits ? wanted : size) == 0 && fits;
    (void)close(fd);
    return is_resized;
}

void audit_lend_reserve(const struct audit *audit)
{
    if (audit->reserve_bytes > 0 && !audit->writer.reserve_there)
        (void)resize_reserve(audit, 0);
}

void audit_reclaim_reserve(const struct audit *audit)
{
    uint64_t bytes = audit->writer.reserve_there ? 0 : reserve_rest_bytes(audit);
    while (bytes > 0 && !resize_reserve(audit, bytes))
        bytes -= min_u64(bytes, RESERVE_STEP_BYTES);
}

static void set_full(struct audit *audit, bool full)
{
    if (atomic_exchange(&audit->full, full) == full)
        return;
    if (full)
        log_error("the disk of the audit database is full: this node reports a full disk until space is freed",
                  LOG_STR("directory", audit->dir));
    else
        log_info("the disk of the audit database has free space again", LOG_STR("directory", audit->dir));
}

/* Frees the part of the file audit.reserve that is meant for records. Returns false if that was already done. */
static bool release_reserve(struct audit *audit)
{
    bool was_there = audit->writer.reserve_there;
    (void)resize_reserve(audit, reserve_rest_bytes(audit));
    audit->writer.reserve_there = false;
    set_full(audit, true);
    return was_there;
}

/* Releases the reserve when the free space falls below its size. Restores it when twice its size
 * would remain free. */
static void check_space(struct audit *audit, int64_t now_us)
{
    struct audit_writer *writer = &audit->writer;
    if (audit->reserve_bytes == 0 || now_us < writer->space_us)
        return;
    writer->space_us = now_us + SPACE_US;
    struct statvfs space;
    const bool is_measured = statvfs(audit->dir, &space) == 0;
    if (!is_measured && errno == ENOENT)
        return; /* A deleted directory must not count as a full disk, because the node would refuse a backup. */
    uint64_t free_bytes = is_measured ? file_system_free_bytes(&space) : 0;
    if (writer->reserve_there && free_bytes < audit->reserve_bytes)
        (void)release_reserve(audit);
    else if (!writer->reserve_there && free_bytes >= 3 * audit->reserve_bytes)
        writer->reserve_there = resize_reserve(audit, audit->reserve_bytes);
    else if (!writer->reserve_there)
        set_full(audit, true);
    if (writer->reserve_there)
        set_full(audit, false);
}

/* --- Failures ----------------------------------------------------------------------------------------------------- */

static void close_reader(struct audit *audit)
{
    audit_db_close(audit->reading);
    audit->reading = NULL;
}

bool audit_stop_reader(struct audit *audit)
{
    if (pthread_mutex_trylock(&audit->file) != 0)
        return false;
    close_reader(audit);
    return true;
}

void audit_resume_reader(struct audit *audit)
{
    atomic_store(&audit->reader_stops, false);
    CHECK(pthread_mutex_unlock(&audit->file) == 0);
}

void audit_publish(struct audit *audit)
{
    const struct audit_gaps *tracker = &audit->writer.tracker;
    struct audit_gaps visible = *tracker;
    /* An earlier process may have left records beyond the core's position. They are published and signed only after the
     * Raft log has replayed them. */
    if (visible.newest > audit->writer.core_position.revision)
        visible.newest = audit->writer.core_position.revision;
    while (visible.n_gaps > 0 && visible.gaps[visible.n_gaps - 1].first > visible.newest)
        visible.n_gaps--;
    visible.is_checked = audit->writer.db != NULL && audit_verify_is_over(&audit->writer.verify);
    visible.epoch = audit->writer.core_position.epoch;
    CHECK(pthread_mutex_lock(&audit->lock) == 0);
    audit->published = visible;
    audit->is_verified = audit->writer.db != NULL && audit_verify_is_over(&audit->writer.verify);
    if (!TAILQ_EMPTY(&audit->jobs))
        CHECK(pthread_cond_broadcast(&audit->reader_work) == 0);
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
    atomic_store(&audit->whole, audit_gaps_complete_revision(tracker));
    atomic_store(&audit->newest, tracker->newest);
}

/* The copy of a damaged segment must not use the space that is reserved for the records of revocations. */
static lapse_result check_repair_space(const struct audit *audit, struct lapse_error *error)
{
    const struct audit_db *db = audit->writer.db;
    char path[AUDIT_DB_PATH_SIZE];
    struct statvfs space;
    struct stat file;
    if (statvfs(audit->dir, &space) != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot access %s: %s", audit->dir, strerror(errno));
    if (db == NULL || db->damage.revision == 0)
        return lapse_ok();
    audit_db_path(db, audit_db_first(db, db->damage.revision), path);
    if (stat(path, &file) != 0 || file_system_free_bytes(&space) >= (uint64_t)file.st_size + audit->reserve_bytes)
        return lapse_ok();
    return lapse_fail(error, LAPSE_UNAVAILABLE,
                      "there is no space to repair %s: free disk space, or move the file to another disk", path);
}

/* If the newest segment was deleted together with the catalog, copies its records while the file is still open. */
static void rescue_newest(struct audit_writer *writer, int64_t stamp)
{
    struct audit_catalog_segment known;
    struct lapse_error ignored;
    writer->db->damage = (struct audit_damage){0};
    if (audit_is_stored(&writer->tracker, writer->tracker.newest) &&
        audit_db_check_file(writer->db, writer->tracker.newest, &known, &ignored).code == LAPSE_DATA_LOSS &&
        writer->db->damage.revision != 0)
        (void)audit_salvage(writer->db, stamp, &ignored).code;
}

static lapse_result repair_files(struct audit *audit, int64_t stamp, struct lapse_error *error)
{
    struct audit_db *db = audit->writer.db;
    lapse_result result = db != NULL ? audit_db_check_catalog(db, error) : lapse_ok();
    const bool is_segment = db != NULL && db->damage.revision >= db->catalog.oldest;
    const bool is_origin_wrong = db != NULL && !is_segment && db->damage.kind != AUDIT_DAMAGE_FILE;
    if (result.code == LAPSE_DATA_LOSS)
        rescue_newest(&audit->writer, stamp);
    else
        result = is_segment ? audit_salvage(db, stamp, error) : lapse_failed(LAPSE_DATA_LOSS);
    audit_db_close(db);
    audit->writer.db = NULL;
    return result.code == LAPSE_DATA_LOSS ? audit_db_quarantine_catalog(audit->dir, is_origin_wrong, stamp, error)
                                          : result;
}

lapse_result audit_repair(struct audit *audit, const struct lapse_error *cause, struct lapse_error *error)
{
    struct audit_writer *writer = &audit->writer;
    const int64_t stamp = writer->quarantine_ms = max_i64(clock_wall_ms(), writer->quarantine_ms + 1);
    const uint64_t revision = writer->db != NULL ? writer->db->damage.revision : 0;
    lapse_result result = check_repair_space(audit, error);
    if (!lapse_is_ok(result))
        return result;
    /* Interrupt the reader, which may be reading damaged data. */
    atomic_store(&audit->reader_stops, true);
    CHECK(pthread_mutex_lock(&audit->file) == 0);
    close_reader(audit);
    result = repair_files(audit, stamp, error);
    writer->tracker = (struct audit_gaps){.oldest = 1};
    writer->fetch = (struct audit_fetch){.sequence = 0};
    writer->segments.first = 0;
    writer->heads.signed_until = 0;
    atomic_store(&audit->durable, 0);
    audit_publish(audit);
    audit_resume_reader(audit);
    if (!lapse_is_ok(result)) {
        atomic_store(&audit->suspect, revision);
        return result;
    }
    log_error(
        "the audit database failed verification: moving the damaged part aside and fetching it again from other nodes",
        LOG_STR("error", cause->message), LOG_I64("aside", stamp), LOG_STR("directory", audit->dir));
    atomic_fetch_add(&audit->corrupt, 1);
    return result;
}

static void report_failure(struct audit *audit, const struct lapse_error *cause)
{
    audit->writer.retry_us = clock_boot_us() + RETRY_US;
    atomic_store(&audit->stuck, true);
    if (audit->writer.is_failure_logged)
        return;
    audit->writer.is_failure_logged = true;
    log_error("cannot write to the audit database; new records are delayed until a retry succeeds",
              LOG_STR("error", cause->message));
}

void audit_write_failed(struct audit *audit, const struct lapse_error *cause)
{
    struct audit_writer *writer = &audit->writer;
    if (writer->db != NULL)
        audit_db_rollback(writer->db);
    if (cause->code == LAPSE_DATA_LOSS) {
        struct lapse_error error;
        if (!lapse_is_ok(audit_repair(audit, cause, &error)))
            report_failure(audit, &error);
    } else if (cause->code == LAPSE_RESOURCE_EXHAUSTED) {
        if (!release_reserve(audit))
            report_failure(audit, cause);
    } else {
        report_failure(audit, cause);
    }
}

/* --- Opening ------------------------------------------------------------------------------------------------------ */

void audit_requeue_position(struct audit *audit)
{
    struct audit_writer *writer = &audit->writer;
    struct audit_item *item = mem_calloc(1, sizeof *item);
    atomic_fetch_add_explicit(&audit->queued_bytes, sizeof *item, memory_order_relaxed);
    item->log_position = writer->core_position;
    STAILQ_INSERT_HEAD(&writer->batch, item, entry);
}

/* Reads the lost ranges from the catalog, and publishes them unless the core has already set a loss. */
static lapse_result load_loss(struct audit *audit, struct lapse_error *error)
{
    struct audit_writer *writer = &audit->writer;
    struct audit_loss *saved = &writer->saved_loss;
    lapse_result result = audit_catalog_lost(&writer->db->catalog, saved->ranges, &saved->n_ranges, error);
    if (!lapse_is_ok(result) || saved->n_ranges == 0)
        return result;
    CHECK(pthread_mutex_lock(&audit->lock) == 0);
    if (audit->loss.n_ranges == 0)
        audit->loss = *saved;
    writer->loss = audit->loss;
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
    return result;
}

/* Opening a segment that is not closed needs disk space for SQLite's WAL index, unless another connection already has
 * that index. The writer therefore connects to these segments while it can use the reserve. Otherwise, a node that
 * starts on a full disk could neither export nor delete records. The verification reports any failure. */
static void connect_to_open_segments(struct audit_db *db)
{
    struct audit_catalog_segment known = {.first = 0};
    struct audit_segment *segment;
    struct lapse_error ignored;
    uint32_t left = AUDIT_DB_OPEN - 1; /* The connection to the newest segment must stay open. */
    while (left > 0 && lapse_is_ok(audit_catalog_next_open(&db->catalog, known.first + 1, &known, &ignored)) &&
           lapse_is_ok(audit_db_check_file(db, known.first, &known, &ignored)) &&
           lapse_is_ok(audit_db_segment(db, known.first, &segment, &ignored)))
        left--;
    db->damage = (struct audit_damage){0};
}

static void open_database(struct audit *audit)
{
    struct audit_writer *writer = &audit->writer;
    struct lapse_error error;
    lapse_result result = audit_db_open(audit->dir, AUDIT_DB_WRITE, audit->segment_records, &writer->db, &error);
    if (lapse_is_ok(result))
        result = load_loss(audit, &error);
    if (lapse_is_ok(result))
        result = audit_gaps_load(writer->db, &writer->tracker, &error);
    if (lapse_is_ok(result)) {
        connect_to_open_segments(writer->db);
        audit_verify_begin(writer);
        if (writer->core_position.revision > 0) /* If files were lost, the earlier records must be fetched. */
            audit_requeue_position(audit);
    } else if (result.code == LAPSE_DATA_LOSS) {
        audit_write_failed(audit, &error);
        audit_db_close(writer->db);
        writer->db = NULL;
    } else {
        audit_db_close(writer->db);
        writer->db = NULL;
        if (result.code != LAPSE_RESOURCE_EXHAUSTED || !release_reserve(audit))
            report_failure(audit, &error);
    }
}

/* --- Batches ------------------------------------------------------------------------------------------------------ */

static bool wants_durable(const struct audit *audit)
{
    uint64_t wanted = atomic_load(&audit->durable_wanted);
    return wanted > atomic_load(&audit->durable) && audit->writer.core_position.revision >= wanted;
}

/* Returns the items before `end`, which have been written, to the core. */
static void drop_items(struct audit *audit, const struct audit_item *end)
{
    struct audit_items *batch = &audit->writer.batch, written = STAILQ_HEAD_INITIALIZER(written);
    struct audit_item *item;
    uint64_t bytes = 0;
    while ((item = STAILQ_FIRST(batch)) != end) {
        STAILQ_REMOVE_HEAD(batch, entry);
        STAILQ_INSERT_TAIL(&written, item, entry);
        bytes += audit_item_bytes(item);
        if (item->log_position.revision >= audit->writer.core_position.revision)
            audit->writer.core_position = item->log_position;
    }
    atomic_fetch_sub_explicit(&audit->queued_bytes, bytes, memory_order_relaxed);
    atomic_store_explicit(&audit->processed, audit->writer.core_position.revision, memory_order_relaxed);
    CHECK(pthread_mutex_lock(&audit->lock) == 0);
    STAILQ_CONCAT(&audit->written, &written);
    atomic_store_explicit(&audit->gives_back, true, memory_order_relaxed);
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
}

lapse_result audit_commit(struct audit *audit, const struct audit_gaps *tracker, bool durable,
                          struct lapse_error *error)
{
    struct audit_db *db = audit->writer.db;
    bool same = audit_gaps_equal(&audit->writer.tracker, tracker);
    lapse_result result = audit_db_commit(db, durable || !same, error);
    return lapse_is_ok(result) && !same ? audit_catalog_set_gaps(&db->catalog, tracker->gaps, tracker->n_gaps, error)
                                        : result;
}

/* Prefetches the next item and its event. The core wrote them up to AUDIT_GATHER_US ago, so they are not in this CPU's
 * cache. */
static void prefetch_after(const struct audit_item *item)
{
    const struct audit_item *next = STAILQ_NEXT(item, entry);
    if (next == NULL)
        return;
    __builtin_prefetch(STAILQ_NEXT(next, entry));
    for (size_t at = 0; at < next->event.len; at += 64)
        __builtin_prefetch(next->event.data + at);
}

/* Returns the first item of the batch after the replayed events that one segment already stores. Only the last of them
 * is compared, because its hash covers the others, and the verification checks the chain. */
static struct audit_item *skip_stored(struct audit_writer *writer)
{
    struct audit_item *first = STAILQ_FIRST(&writer->batch), *last = NULL;
    struct chain_head stored;
    struct lapse_error ignored; /* The comparison of the single records reports it. */
    if (first == NULL || first->log_position.revision < writer->tracker.oldest)
        return first;
    const uint64_t from = first->log_position.revision;
    const uint64_t to = min_u64(writer->tracker.newest, audit_db_last(writer->db, from));
    for (struct audit_item *item = first; item != NULL && item->event.len > 0 && item->log_position.revision <= to;
         item = STAILQ_NEXT(item, entry))
        last = item;
    const bool is_stored = last != NULL && !audit_gaps_overlap(&writer->tracker, from, last->log_position.revision) &&
                           lapse_is_ok(audit_db_hash(writer->db, last->log_position.revision, &stored, &ignored)) &&
                           chain_head_equal(&stored, &last->log_position.head);
    return is_stored ? STAILQ_NEXT(last, entry) : first;
}

/* Writes items in one transaction. Sets `*end` to the first item that is not included. */
static lapse_result write_items(struct audit *audit, struct audit_gaps *tracker, bool durable, struct audit_item **end,
                                struct lapse_error *error)
{
    struct audit_db *db = audit->writer.db;
    struct audit_item *item = STAILQ_FIRST(&audit->writer.batch);
    lapse_result result = lapse_ok();
    *end = skip_stored(&audit->writer);
    if (*end != item)
        return audit_commit(audit, tracker, durable, error);
    for (uint32_t n = 0; n < LIMIT_AUDIT_BATCH && item != NULL && lapse_is_ok(result);
         n++, item = STAILQ_NEXT(item, entry)) {
        if (item->event.len > 0 && !audit_db_takes(db, item->log_position.revision))
            break;
        /* Replayed records need no space, so they must not fail together with the first new record. */
        if (n > 0 && item->log_position.revision > tracker->newest && tracker->newest == audit->writer.tracker.newest)
            break;
        prefetch_after(item);
        result = audit_gaps_take(tracker, db, item, error);
    }
    *end = item;
    return lapse_is_ok(result) ? audit_commit(audit, tracker, durable, error) : result;
}

static void write_batch(struct audit *audit, int64_t now_us)
{
    struct audit_writer *writer = &audit->writer;
    struct audit_gaps tracker = writer->tracker;
    struct audit_item *end = NULL;
    struct lapse_error error;
    bool durable = wants_durable(audit);
    if (writer->db == NULL || now_us < writer->retry_us || (STAILQ_EMPTY(&writer->batch) && !durable))
        return;
    if (!lapse_is_ok(write_items(audit, &tracker, durable, &end, &error))) {
        audit_write_failed(audit, &error);
        return;
    }
    drop_items(audit, end);
    if (tracker.n_gaps > writer->tracker.n_gaps)
        atomic_fetch_add(&audit->gaps_total, 1);
    writer->tracker = tracker;
    writer->is_failure_logged = false;
    atomic_store(&audit->stuck, false);
    audit_publish(audit);
    writer->written_us = now_us;
    if (durable)
        atomic_store(&audit->durable, writer->core_position.revision);
}

/* --- Loop --------------------------------------------------------------------------------------------------------- */

static void handle_frame(struct audit *audit, struct audit_inbox_frame *inbox, int64_t now_us)
{
    struct audit_frame frame;
    if (lapse_is_ok(audit_frame_decode(slice_of(inbox->bytes, inbox->len), &frame, NULL))) {
        if (frame.kind == AUDIT_RECORDS)
            audit_fetch_handle_response(audit, inbox->from, &frame.records, now_us);
        else
            audit_heads_receive(audit, inbox->from, frame.head_announcement.signed_head);
    }
    free(inbox);
}

/* Returns the time until which the queued records are collected for one transaction. Returns 0 if they are needed now,
 * by a job, by a compaction of the Raft log, or for the comparison with another node's signed head. The caller must
 * hold the lock. */
static int64_t gather_until_us(const struct audit *audit)
{
    if (audit->writer.written_us == 0 || audit->closing || audit->for_writer.n > 0 ||
        atomic_load(&audit->durable_wanted) > atomic_load(&audit->durable) ||
        atomic_load_explicit(&audit->queued_bytes, memory_order_relaxed) >= AUDIT_GATHER_BYTES)
        return 0;
    bool has_tail = false;
    const struct audit_job *job;
    TAILQ_FOREACH (job, &audit->jobs, entry) {
        if (audit_job_needed_revision(job) > audit->published.newest)
            return 0;
        has_tail |= job->op == AUDIT_TAIL;
    }
    return audit->writer.written_us + (has_tail ? audit->tail_gather_us : audit->gather_us);
}

/* Returns whether there is no immediate work. The caller must hold the lock. */
static bool is_idle(const struct audit *audit, bool gathering)
{
    const struct audit_writer *writer = &audit->writer;
    bool broken = writer->db == NULL || writer->retry_us > clock_boot_us();
    if (audit->for_writer.n > 0)
        return false;
    return broken || ((gathering || STAILQ_EMPTY(&audit->queue)) && STAILQ_EMPTY(&writer->batch) &&
                      !wants_durable(audit) && audit_verify_is_idle(audit) && !writer->segments.has_more_work);
}

/* Waits for work and takes it from the queues. Returns false at shutdown, once everything is written or cannot be
 * written. */
static bool wait_for_work(struct audit *audit, struct audit_inbox_frame **frame)
{
    struct audit_writer *writer = &audit->writer;
    CHECK(pthread_mutex_lock(&audit->lock) == 0);
    const int64_t left_us = gather_until_us(audit) - clock_boot_us();
    const bool gathering = left_us > 0;
    if (is_idle(audit, gathering) && !audit->closing) {
        /* Sleep until woken, or until periodic work may be due. */
        const int64_t left_ms = gathering ? min_i64(left_us / 1000 + 1, IDLE_MS) : IDLE_MS;
        struct timespec until = clock_moment_after((uint32_t)left_ms);
        audit->writer_sleeps = gathering ? AUDIT_GATHERING : AUDIT_IDLE;
        int status = pthread_cond_timedwait(&audit->work, &audit->lock, &until);
        CHECK(status == 0 || status == ETIMEDOUT);
        audit->writer_sleeps = AUDIT_AWAKE;
    }
    if (STAILQ_EMPTY(&writer->batch) && clock_boot_us() >= gather_until_us(audit))
        STAILQ_CONCAT(&writer->batch, &audit->queue);
    *frame = audit_inbox_take(&audit->for_writer);
    memcpy(writer->peers, audit->peers, sizeof writer->peers);
    writer->n_peers = audit->n_peers;
    writer->loss = audit->loss;
    bool over = audit->closing && ((STAILQ_EMPTY(&writer->batch) && STAILQ_EMPTY(&audit->queue)) ||
                                   writer->db == NULL || writer->retry_us > clock_boot_us());
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
    return !over;
}

static void save_loss(struct audit *audit, int64_t now_us)
{
    struct audit_writer *writer = &audit->writer;
    struct lapse_error error;
    if (writer->db == NULL || now_us < writer->retry_us ||
        audit_loss_has_same_ranges(&writer->loss, &writer->saved_loss))
        return;
    writer->segments.keep_us = now_us; /* Retention can pass lost records, so check it again. */
    if (lapse_is_ok(audit_catalog_set_lost(&writer->db->catalog, writer->loss.ranges, writer->loss.n_ranges, &error)))
        writer->saved_loss = writer->loss;
    else
        audit_write_failed(audit, &error);
}

void *audit_write_main(void *arg)
{
    struct audit *audit = arg;
    struct audit_inbox_frame *frame = NULL;
    thread_set_name("audit-write");
    bool has_low_priority = false;
    char path[AUDIT_DB_PATH_SIZE];
    struct stat file;
    reserve_path(audit, path);
    audit->writer.reserve_there = stat(path, &file) == 0 && (uint64_t)file.st_size == audit->reserve_bytes;
    while (wait_for_work(audit, &frame)) {
        int64_t now_us = clock_boot_us();
        atomic_fetch_add_explicit(&audit->iterations, 1, memory_order_relaxed);
        if (!has_low_priority && atomic_load_explicit(&audit->is_replay_over, memory_order_relaxed)) {
            thread_give_way();
            has_low_priority = true;
        }
        if (audit->writer.db == NULL && now_us >= audit->writer.retry_us) {
            audit_lend_reserve(audit);
            open_database(audit);
            audit_reclaim_reserve(audit);
        }
        write_batch(audit, now_us);
        if (frame != NULL)
            handle_frame(audit, frame, now_us);
        audit_verify_step(audit, now_us);
        audit_refill_step(audit, now_us);
        save_loss(audit, now_us);
        audit_fetch_step(audit, now_us);
        audit_heads_step(audit, now_us);
        audit_segments_step(audit, now_us);
        check_space(audit, now_us);
    }
    free(frame);
    audit_db_close(audit->writer.db);
    audit->writer.db = NULL;
    return NULL;
}
