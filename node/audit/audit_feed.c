/* Events are passed to the audit at the next flush. The audit's frames for other nodes return as mail, because only the
 * core loop may call the replica. */
#include "node/audit/audit_feed.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "node/audit/limits.h"
#include "node/shared/metrics.h"
#include "proto/api/encode.h"

struct audit_feed {
    const struct core_context *context;
    /* The latest confirmed audit backup has the records up to `backed_up`. It counts until `backup_expiry_us`. */
    uint64_t backed_up;
    int64_t backup_expiry_us;
    struct audit *audit; /* NULL once closed. */
    struct audit_status seen;
    uint32_t stalled_checks; /* Consecutive checks at which the writer had made no progress. */
    uint32_t backlog_checks; /* Consecutive checks at which events were queued, and none had been processed. */
    bool is_unpaced_replay_logged;
};

struct outgoing {
    struct mail mail;
    const struct core_context *context;
    uint64_t to;
    uint32_t len;
    uint8_t bytes[];
};

static void send_now(struct mail *mail)
{
    struct outgoing *frame = CONTAINER_OF(mail, struct outgoing, mail);
    if (!frame->context->is_closing)
        replica_send_audit(frame->context->replica, frame->to, slice_of(frame->bytes, frame->len));
    free(frame);
}

/* Runs on the audit's threads. */
static void io_send(void *arg, uint64_t to, struct slice bytes)
{
    const struct core_context *context = ((const struct audit_feed *)arg)->context;
    struct outgoing *frame = mem_alloc(sizeof *frame + bytes.len);
    *frame = (struct outgoing){.mail.run = send_now, .context = context, .to = to, .len = (uint32_t)bytes.len};
    memcpy(frame->bytes, bytes.data, bytes.len);
    if (!mailbox_post(context->mailbox, &frame->mail))
        free(frame); /* The audit retransmits. */
}

static const struct audit_handler audit_handler = {.send = io_send};

static struct audit_position position_of(const struct store *store)
{
    return (struct audit_position){
        .epoch = store_epoch(store), .revision = store_revision(store), .head = *store_chain_head(store)};
}

/* Number of checks without progress after which the audit's writer counts as stalled. There are ten checks per second,
 * and the writer needs at most a few seconds to close a segment. */
#define STALLED_CHECKS_MAX 200u
/* Number of checks after which a failure of the writer is reported. It covers a retry, so a single error is not. */
#define UNWRITABLE_CHECKS 20u
/* A failing writer leaves no capacity for new grants after this many checks, or with this many queued bytes. The rest
 * of the queue is for the records of revocations and expiries. */
#define BACKLOG_CHECKS_MAX 300u
#define BACKLOG_BYTES_MAX (LIMIT_AUDIT_QUEUE_BYTES / 4)
/* The replay after a start pauses while the queue is this full, in percent. The leader slows commands down only above
 * this level (raft/time/throttle.c). */
#define REPLAY_PRESSURE_MAX 50u
/* Number of checks without progress of the writer after which the replay continues without it. */
#define REPLAY_WAIT_CHECKS 50u
/* Time for which the confirmation of an audit backup permits deletion. It is short, so that deletion stops when the
 * backup is damaged or can no longer be copied. */
#define BACKUP_VALID_US (INT64_C(3600) * 1000 * 1000)
#define DAY_MS (INT64_C(24) * 3600 * 1000)

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

lapse_result audit_feed_open(const struct core_context *context, const struct store *store, uint64_t cache_bytes,
                             struct audit_feed **out, struct lapse_error *error)
{
    struct audit_options options = {.dir = context->config.data_dir,
                                    .cluster = context->cluster,
                                    .node_id = context->config.node_id,
                                    .reserve_bytes = context->config.audit_reserve_bytes,
                                    .keep_ms = context->config.audit_keep_days * DAY_MS,
                                    .keep_bytes = context->config.audit_keep_bytes,
                                    .keep_from = context->config.audit_requires_backup ? 1 : 0,
                                    .cache_bytes = cache_bytes};
    struct audit_feed *feed = mem_calloc(1, sizeof *feed);
    feed->context = context;
    if (store != NULL)
        options.start = position_of(store);
    lapse_result result = audit_open(&options, &audit_handler, feed, &feed->audit, error);
    if (lapse_is_ok(result))
        *out = feed;
    else
        free(feed);
    return result;
}

void audit_feed_housekeep(struct audit_feed *feed)
{
    const uint64_t backed_up = clock_boot_us() < feed->backup_expiry_us ? feed->backed_up : 0;
    audit_set_keep_from(feed->audit, feed->context->config.audit_requires_backup ? backed_up + 1 : 0);
    if (!context_get_status(feed->context).is_replaying)
        audit_end_replay(feed->audit);
}

void audit_feed_set_backed_up(struct audit_feed *feed, uint64_t revision)
{
    feed->backed_up = revision;
    feed->backup_expiry_us = clock_boot_us() + BACKUP_VALID_US;
}

void audit_feed_reload(struct audit_feed *feed)
{
    audit_feed_housekeep(feed); /* A new retention limit must not apply before a new audit.require-backup. */
    audit_set_keep(feed->audit, feed->context->config.audit_keep_days * DAY_MS, feed->context->config.audit_keep_bytes);
}

void audit_feed_close(struct audit_feed *feed)
{
    audit_close(feed->audit);
    feed->audit = NULL;
}

void audit_feed_free(struct audit_feed *feed)
{
    if (feed != NULL)
        audit_feed_close(feed);
    free(feed);
}

struct audit *audit_feed_get_audit(const struct audit_feed *feed)
{
    return feed->audit;
}

/* --- Replica observer --------------------------------------------------------------------------------------------- */

void audit_feed_on_event(struct audit_feed *feed, const struct store_event *event, struct blob *watched)
{
    const struct audit_position log_position = {
        .epoch = store_epoch(context_store(feed->context)), .revision = event->revision, .head = *event->head};
    audit_event(feed->audit, &log_position, watched, proto_event_in_watch(blob_slice(watched)));
}

void audit_feed_on_store_replaced(struct audit_feed *feed)
{
    const struct audit_position log_position = position_of(context_store(feed->context));
    audit_replaced(feed->audit, &log_position);
}

void audit_feed_on_members(struct audit_feed *feed, const struct replica_member *members, uint32_t n)
{
    uint64_t ids[LIMIT_PEERS];
    uint32_t others = 0;
    CHECK(n <= ARRAY_LEN(ids));
    for (uint32_t i = 0; i < n; i++)
        if (members[i].id != feed->context->config.node_id)
            ids[others++] = members[i].id;
    audit_set_peers(feed->audit, ids, others);
}

/* A gap that the next start could fill from the Raft log also defers the compaction of that log. */
bool audit_feed_may_drop(const struct audit_feed *feed, uint64_t revision)
{
    const struct replica_status status = context_get_status(feed->context);
    return audit_is_durable(feed->audit, revision) &&
           !audit_may_have_gap(feed->audit, status.snapshot_revision + 1, revision);
}

/* The store replays events faster than the writer stores them, so an unpaced replay would drop the newest events on
 * all nodes. A faulty writer must not keep the node from serving revocations, however. */
bool audit_feed_may_replay(struct audit_feed *feed)
{
    struct audit_status status;
    audit_get_status(feed->audit, &status);
    if (!status.is_stuck && feed->backlog_checks < REPLAY_WAIT_CHECKS)
        return audit_pressure(feed->audit) < REPLAY_PRESSURE_MAX;
    if (!feed->is_unpaced_replay_logged)
        log_warn("replaying the Raft log without waiting for the audit database, whose writes fail or are stalled");
    feed->is_unpaced_replay_logged = true;
    return true;
}

void audit_feed_flush(struct audit_feed *feed)
{
    replica_set_pressure(feed->context->replica, audit_pressure(feed->audit));
    audit_set_time(feed->audit, context_time_ms(feed->context));
    (void)audit_flush(feed->audit);
}

/* --- Metrics ------------------------------------------------------------------------------------------------------ */

bool audit_feed_is_full(const struct audit_feed *feed)
{
    struct audit_status status;
    audit_get_status(feed->audit, &status);
    return status.full;
}

const struct audit_status *audit_feed_get_status(const struct audit_feed *feed)
{
    return &feed->seen;
}

bool audit_feed_is_backlogged(const struct audit_feed *feed)
{
    if (feed->seen.is_stuck)
        return feed->seen.queued_bytes >= BACKLOG_BYTES_MAX || feed->backlog_checks >= BACKLOG_CHECKS_MAX;
    /* A busy cluster could fill the queue before a hung writer counts as stalled. */
    return feed->backlog_checks >= REPLAY_WAIT_CHECKS && feed->seen.queued_bytes >= LIMIT_AUDIT_QUEUE_BYTES / 2;
}

bool audit_feed_is_unwritable(const struct audit_feed *feed)
{
    return (feed->seen.is_stuck && feed->backlog_checks >= UNWRITABLE_CHECKS) || audit_feed_is_backlogged(feed);
}

/* Logs a stalled writer. Nothing waits for the audit's disk, so a stall would otherwise go unnoticed. */
static void check_writer(struct audit_feed *feed, const struct audit_status *status)
{
    const bool has_backlog = status->queued_bytes > 0 && status->processed == feed->seen.processed;
    feed->backlog_checks = has_backlog ? feed->backlog_checks + 1 : 0;
    bool has_progressed = status->iterations != feed->seen.iterations;
    if (has_progressed && feed->stalled_checks >= STALLED_CHECKS_MAX)
        log_info("writes to the audit database have resumed");
    feed->stalled_checks = has_progressed ? 0 : feed->stalled_checks + 1;
    if (feed->stalled_checks != STALLED_CHECKS_MAX)
        return;
    audit_set_stalled(feed->audit);
    log_error("the disk is stalled for the audit database: audit records are lagging, and this node cannot compact its "
              "Raft log. Check the storage and the kernel log (dmesg)",
              LOG_STR("directory", feed->context->config.data_dir));
}

void audit_feed_check(struct audit_feed *feed, bool has_only_lost_gaps)
{
    struct audit_status *seen = &feed->seen, status;
    uint64_t revision = store_revision(context_store(feed->context));
    audit_get_status(feed->audit, &status);
    metric_set(METRIC_AUDIT_REVISION, (int64_t)status.revision);
    const uint64_t reached = has_only_lost_gaps ? status.newest : status.revision;
    metric_set(METRIC_AUDIT_LAG, revision > reached ? (int64_t)(revision - reached) : 0);
    metric_add(METRIC_AUDIT_GAPS, (int64_t)(status.gaps_total - seen->gaps_total));
    metric_add(METRIC_AUDIT_CORRUPT, (int64_t)(status.corrupt - seen->corrupt));
    metric_set(METRIC_AUDIT_FULL, status.full);
    metric_set(METRIC_AUDIT_QUEUE, (int64_t)status.queued_bytes);
    check_writer(feed, &status);
    *seen = status;
}
