#include "node/audit/audit_internal.h"
#include "node/audit/limits.h"

#include <sqlite3.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"

/* --- Lists -------------------------------------------------------------------------------------------------------- */

/* Call it on the core loop, or after all threads have stopped. */
static void items_free(struct audit_items *items)
{
    struct audit_item *item;
    while ((item = STAILQ_FIRST(items)) != NULL) {
        STAILQ_REMOVE_HEAD(items, entry);
        blob_unref(item->holder);
        free(item);
    }
}

static bool inbox_put(struct audit_inbox *inbox, uint64_t from, struct slice frame)
{
    if (inbox->n >= LIMIT_AUDIT_FRAMES)
        return false; /* The frame is dropped, and its sender retransmits it. */
    struct audit_inbox_frame *copy = mem_alloc(sizeof *copy + frame.len);
    *copy = (struct audit_inbox_frame){.from = from, .len = (uint32_t)frame.len};
    memcpy(copy->bytes, frame.data, frame.len);
    STAILQ_INSERT_TAIL(&inbox->frames, copy, entry);
    inbox->n++;
    return true;
}

struct audit_inbox_frame *audit_inbox_take(struct audit_inbox *inbox)
{
    struct audit_inbox_frame *frame = STAILQ_FIRST(&inbox->frames);
    if (frame == NULL)
        return NULL;
    STAILQ_REMOVE_HEAD(&inbox->frames, entry);
    inbox->n--;
    return frame;
}

static void inbox_free(struct audit_inbox *inbox)
{
    for (struct audit_inbox_frame *frame = audit_inbox_take(inbox); frame != NULL; frame = audit_inbox_take(inbox))
        free(frame);
}

/* --- Input from the core ------------------------------------------------------------------------------------------ */

/* Queues an item. Takes over the caller's reference to `holder`. */
static void queue_item(struct audit *audit, const struct audit_position *log_position, struct blob *holder,
                       struct slice event)
{
    struct audit_item *item = STAILQ_FIRST(&audit->spare);
    if (item != NULL) {
        STAILQ_REMOVE_HEAD(&audit->spare, entry);
        audit->n_spare--;
    } else {
        item = mem_alloc(sizeof *item);
    }
    *item = (struct audit_item){
        .log_position = *log_position, .before = audit->last.head, .holder = holder, .event = event};
    STAILQ_INSERT_TAIL(&audit->outgoing, item, entry);
    atomic_fetch_add_explicit(&audit->queued_bytes, audit_item_bytes(item), memory_order_relaxed);
}

/* After events were dropped, queues the hash chain's current position, so that the writer records them as a gap. This
 * waits until the queue is half empty, so that a burst causes few gaps (LIMIT_AUDIT_GAPS). */
static void report_dropped(struct audit *audit)
{
    if (!audit->dropped ||
        atomic_load_explicit(&audit->queued_bytes, memory_order_relaxed) >= LIMIT_AUDIT_QUEUE_BYTES / 2)
        return;
    audit->dropped = false;
    queue_item(audit, &audit->last, NULL, slice_of(NULL, 0));
}

void audit_event(struct audit *audit, const struct audit_position *log_position, struct blob *holder,
                 struct slice event)
{
    CHECK(event.len > 0 && log_position->revision == audit->last.revision + 1);
    report_dropped(audit);
    if (audit->dropped || atomic_load_explicit(&audit->queued_bytes, memory_order_relaxed) >= LIMIT_AUDIT_QUEUE_BYTES)
        audit->dropped = true;
    else
        queue_item(audit, log_position, blob_ref(holder), event);
    audit->last = *log_position;
}

void audit_replaced(struct audit *audit, const struct audit_position *log_position)
{
    audit->last = *log_position;
    audit->dropped = true;
}

/* The caller must hold the lock. */
static void hand_over(struct audit *audit)
{
    STAILQ_CONCAT(&audit->queue, &audit->outgoing);
    bool enough = atomic_load_explicit(&audit->queued_bytes, memory_order_relaxed) >= AUDIT_GATHER_BYTES;
    if (audit->writer_sleeps == AUDIT_IDLE || (audit->writer_sleeps == AUDIT_GATHERING && enough))
        CHECK(pthread_cond_signal(&audit->work) == 0);
}

/* The writer may be descheduled for a long time while it holds the lock, so this function only tries the lock, and
 * leaves the items to the next flush if that fails. Written items and their events are freed here rather than by the
 * writer, because free() takes a lock that the core's malloc() needs. */
bool audit_flush(struct audit *audit)
{
    struct audit_items written = STAILQ_HEAD_INITIALIZER(written);
    report_dropped(audit);
    if (STAILQ_EMPTY(&audit->outgoing) && !atomic_load_explicit(&audit->gives_back, memory_order_relaxed))
        return true;
    if (pthread_mutex_trylock(&audit->lock) != 0)
        return false;
    hand_over(audit);
    STAILQ_CONCAT(&written, &audit->written);
    atomic_store_explicit(&audit->gives_back, false, memory_order_relaxed);
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
    /* Recycle the items that the writer has returned. */
    struct audit_item *item;
    while (audit->n_spare < AUDIT_SPARE && (item = STAILQ_FIRST(&written)) != NULL) {
        STAILQ_REMOVE_HEAD(&written, entry);
        blob_unref(item->holder);
        item->holder = NULL;
        STAILQ_INSERT_HEAD(&audit->spare, item, entry);
        audit->n_spare++;
    }
    items_free(&written);
    return true;
}

bool audit_is_durable(struct audit *audit, uint64_t revision)
{
    if (atomic_load(&audit->durable) >= revision)
        return true;
    if (atomic_load(&audit->durable_wanted) < revision) {
        atomic_store(&audit->durable_wanted, revision);
        CHECK(pthread_mutex_lock(&audit->lock) == 0);
        CHECK(pthread_cond_signal(&audit->work) == 0);
        CHECK(pthread_mutex_unlock(&audit->lock) == 0);
    }
    return false;
}

bool audit_may_have_gap(struct audit *audit, uint64_t first, uint64_t last)
{
    if (pthread_mutex_trylock(&audit->lock) != 0)
        return true;
    /* A pending verification can still find damage, whose repair leaves a gap. */
    const bool has_gap = first <= last && (!audit->is_verified || audit_gaps_overlap(&audit->published, first, last));
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
    return has_gap;
}

void audit_set_time(struct audit *audit, int64_t time_ms)
{
    atomic_store_explicit(&audit->time_ms, time_ms, memory_order_relaxed);
}

void audit_end_replay(struct audit *audit)
{
    atomic_store_explicit(&audit->is_replay_over, true, memory_order_relaxed);
}

void audit_set_peers(struct audit *audit, const uint64_t *ids, uint32_t n)
{
    CHECK(n <= LIMIT_PEERS);
    CHECK(pthread_mutex_lock(&audit->lock) == 0);
    memcpy(audit->peers, ids, n * sizeof *ids);
    audit->n_peers = n;
    CHECK(pthread_cond_signal(&audit->work) == 0);
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
}

void audit_set_loss(struct audit *audit, const struct audit_loss *loss)
{
    CHECK(pthread_mutex_lock(&audit->lock) == 0);
    audit->loss = *loss;
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
}

void audit_poll_inventory(struct audit *audit, struct audit_inventory *inventory, struct audit_loss *loss)
{
    _Static_assert(AUDIT_INVENTORY_GAPS == LIMIT_AUDIT_GAPS, "an inventory lists every gap");
    if (pthread_mutex_trylock(&audit->lock) != 0)
        return;
    const struct audit_gaps *tracker = &audit->published;
    *loss = audit->loss;
    *inventory = (struct audit_inventory){0};
    if (audit->is_verified)
        *inventory =
            (struct audit_inventory){.oldest = tracker->oldest, .newest = tracker->newest, .n_gaps = tracker->n_gaps};
    for (uint32_t i = 0; i < inventory->n_gaps; i++)
        inventory->gaps[i] =
            (struct revision_range){tracker->gaps[i].first, min_u64(tracker->gaps[i].last, tracker->newest)};
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
}

/* Routes requests for records to the reader, and all other frames to the writer. Only the kind matters here, and the
 * receiving thread decodes the frame again. */
void audit_receive(struct audit *audit, uint64_t from, struct slice frame)
{
    struct audit_frame decoded;
    if (!lapse_is_ok(audit_frame_decode(frame, &decoded, NULL)))
        return;
    bool is_request = decoded.kind == AUDIT_RANGE;
    CHECK(pthread_mutex_lock(&audit->lock) == 0);
    if (inbox_put(is_request ? &audit->for_reader : &audit->for_writer, from, frame))
        CHECK(pthread_cond_broadcast(is_request ? &audit->reader_work : &audit->work) == 0);
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
}

/* --- Thread-safe functions ---------------------------------------------------------------------------------------- */

void audit_get_status(const struct audit *audit, struct audit_status *status)
{
    *status = (struct audit_status){.revision = atomic_load_explicit(&audit->whole, memory_order_relaxed),
                                    .newest = atomic_load_explicit(&audit->newest, memory_order_relaxed),
                                    .gaps_total = atomic_load_explicit(&audit->gaps_total, memory_order_relaxed),
                                    .corrupt = atomic_load_explicit(&audit->corrupt, memory_order_relaxed),
                                    .disputes = atomic_load_explicit(&audit->disputes, memory_order_relaxed),
                                    .rollbacks = atomic_load_explicit(&audit->rollbacks, memory_order_relaxed),
                                    .iterations = atomic_load_explicit(&audit->iterations, memory_order_relaxed),
                                    .queued_bytes = atomic_load_explicit(&audit->queued_bytes, memory_order_relaxed),
                                    .processed = atomic_load_explicit(&audit->processed, memory_order_relaxed),
                                    .is_stuck = atomic_load_explicit(&audit->stuck, memory_order_relaxed),
                                    .full = atomic_load_explicit(&audit->full, memory_order_relaxed)};
}

void audit_set_stalled(struct audit *audit)
{
    atomic_store(&audit->stuck, true);
}

uint32_t audit_pressure(const struct audit *audit)
{
    uint64_t queued = atomic_load_explicit(&audit->queued_bytes, memory_order_relaxed);
    if (atomic_load_explicit(&audit->stuck, memory_order_relaxed))
        return 0;
    return queued < LIMIT_AUDIT_QUEUE_BYTES ? (uint32_t)(queued * 100 / LIMIT_AUDIT_QUEUE_BYTES) : 100;
}

struct blob *audit_head(struct audit *audit)
{
    CHECK(pthread_mutex_lock(&audit->lock) == 0);
    struct blob *head = audit->head == NULL ? NULL : blob_ref(audit->head);
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
    return head;
}

uint64_t audit_head_revision(const struct audit *audit)
{
    return atomic_load_explicit(&audit->head_revision, memory_order_acquire);
}

void audit_job_init(struct audit_job *job, enum audit_op op)
{
    *job = (struct audit_job){.op = op};
    buf_init(&job->response, LIMIT_MESSAGE_OUT);
}

void audit_job_clear(struct audit_job *job)
{
    buf_free(&job->response);
    audit_evidence_free(job->evidence);
    job->evidence = NULL;
}

bool audit_submit(struct audit *audit, struct audit_job *job)
{
    CHECK(pthread_mutex_lock(&audit->lock) == 0);
    struct audit_share *share = audit_share_of(audit, job);
    const uint32_t n_reserved = job->owner == TURN_EXEMPT ? 0 : share->n_jobs;
    bool taken = !audit->closing && (share->n_jobs == 0 || audit->n_jobs + n_reserved < LIMIT_AUDIT_JOBS);
    if (taken) {
        share->n_jobs++;
        TAILQ_INSERT_TAIL(&audit->jobs, job, entry);
        audit->n_jobs++;
        CHECK(pthread_cond_broadcast(&audit->reader_work) == 0);
        if (audit->writer_sleeps == AUDIT_GATHERING) /* The job may shorten the time until the next transaction. */
            CHECK(pthread_cond_signal(&audit->work) == 0);
    }
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
    return taken;
}

void audit_abandon(struct audit *audit, struct audit_job *job)
{
    CHECK(pthread_mutex_lock(&audit->lock) == 0);
    atomic_store(&job->abandoned, true);
    CHECK(pthread_cond_broadcast(&audit->reader_work) == 0);
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
}

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

void audit_set_keep(struct audit *audit, int64_t keep_ms, uint64_t keep_bytes)
{
    atomic_store(&audit->keep_ms, keep_ms);
    atomic_store(&audit->keep_bytes, keep_bytes);
}

void audit_set_keep_from(struct audit *audit, uint64_t revision)
{
    atomic_store(&audit->keep_from, revision);
}

static void init_shared(struct audit *audit)
{
    CHECK(pthread_mutex_init(&audit->lock, NULL) == 0);
    CHECK(pthread_mutex_init(&audit->file, NULL) == 0);
    clock_condition_init(&audit->work);
    clock_condition_init(&audit->reader_work);
    STAILQ_INIT(&audit->outgoing);
    STAILQ_INIT(&audit->spare);
    STAILQ_INIT(&audit->queue);
    STAILQ_INIT(&audit->written);
    STAILQ_INIT(&audit->writer.batch);
    STAILQ_INIT(&audit->for_writer.frames);
    STAILQ_INIT(&audit->for_reader.frames);
    TAILQ_INIT(&audit->jobs);
}

lapse_result audit_open(const struct audit_options *options, const struct audit_handler *handler, void *arg,
                        struct audit **out, struct lapse_error *error)
{
    struct audit *audit = mem_calloc(1, sizeof *audit);
    struct audit_key *key = NULL;
    lapse_result result = audit_key_open(options->dir, &key, error);
    if (!lapse_is_ok(result)) {
        free(audit);
        return result;
    }
    audit->key = key;
    (void)sqlite3_soft_heap_limit64((sqlite3_int64)options->cache_bytes);
    audit->node_id = options->node_id;
    audit->reserve_bytes = options->reserve_bytes;
    audit->gather_us = options->gather_us != 0 ? options->gather_us : AUDIT_GATHER_US;
    audit->tail_gather_us = options->tail_gather_us != 0 ? options->tail_gather_us : AUDIT_TAIL_GATHER_US;
    audit->scrub_us = options->scrub_us != 0 ? options->scrub_us : AUDIT_SCRUB_US;
    audit->segment_records = options->segment_records != 0 ? options->segment_records : LIMIT_AUDIT_SEGMENT;
    audit_set_keep_from(audit, options->keep_from);
    audit_set_keep(audit, options->keep_ms, options->keep_bytes);
    audit->handler = *handler;
    audit->handler_arg = arg;
    CHECK(slice_to_cstr(slice_str(options->dir), audit->dir, sizeof audit->dir));
    CHECK(slice_to_cstr(slice_str(options->cluster), audit->cluster, sizeof audit->cluster));
    init_shared(audit);
    audit_replaced(audit, &options->start);
    (void)audit_flush(audit);
    CHECK(pthread_create(&audit->write_thread, NULL, audit_write_main, audit) == 0);
    CHECK(pthread_create(&audit->read_thread, NULL, audit_read_main, audit) == 0);
    *out = audit;
    return lapse_ok();
}

void audit_close(struct audit *audit)
{
    if (audit == NULL)
        return;
    report_dropped(audit);
    CHECK(pthread_mutex_lock(&audit->lock) == 0);
    hand_over(audit);
    audit->closing = true;
    CHECK(pthread_cond_broadcast(&audit->work) == 0);
    CHECK(pthread_cond_broadcast(&audit->reader_work) == 0);
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
    CHECK(pthread_join(audit->write_thread, NULL) == 0);
    CHECK(pthread_join(audit->read_thread, NULL) == 0);
    struct audit_items *const all[] = {&audit->outgoing, &audit->spare, &audit->queue, &audit->written,
                                       &audit->writer.batch};
    for (size_t i = 0; i < ARRAY_LEN(all); i++)
        items_free(all[i]);
    inbox_free(&audit->for_writer);
    inbox_free(&audit->for_reader);
    blob_unref(audit->head);
    audit_key_free(audit->key);
    CHECK(pthread_mutex_destroy(&audit->lock) == 0 && pthread_mutex_destroy(&audit->file) == 0);
    CHECK(pthread_cond_destroy(&audit->work) == 0 && pthread_cond_destroy(&audit->reader_work) == 0);
    free(audit);
}
