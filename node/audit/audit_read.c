/* The reader thread serves clients' jobs and other nodes' range requests, on its own database connection.
 *
 * A job runs when the database has the records that it needs. Until then it stays in the queue, and other jobs overtake
 * it.
 *
 * Owners share the reader's time. While several owners use the reader, an owner pauses after a long job for as long as
 * that job took, even if the reader is then idle. An export requests one page at a time, and would otherwise wait for
 * a long job before each page. */
#include "node/audit/audit_internal.h"
#include "node/audit/limits.h"

#include <errno.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "base/thread.h"

/* Interval between checks of the deadlines. */
#define DEADLINE_CHECK_MS 50u
/* Resolution of an owner's pause. A shorter job causes no pause. */
#define PAUSE_STEP_MS 10u
/* Time after a change of the owner for which pauses apply. */
#define CONTENTION_US (1000 * 1000)

/* --- Queue -------------------------------------------------------------------------------------------------------- */

static bool should_abort(const struct audit *audit, const struct audit_job *job, int64_t now_us)
{
    return audit->closing || atomic_load(&job->abandoned) || now_us >= job->deadline_us;
}

static bool is_new_head(const struct audit *audit, const struct audit_job *job)
{
    uint64_t head = audit_head_revision(audit);
    return head != job->head_seen && head < job->cursor;
}

uint64_t audit_job_needed_revision(const struct audit_job *job)
{
    if (job->omits_unwritten)
        return 0;
    /* A check reads only the records at the claimed positions, so a point that reconnects need not wait for the next
     * transaction. */
    return job->op == AUDIT_CHECK ? min_u64(job->up_to, max_u64(job->claim.revision, job->seen.revision)) : job->up_to;
}

/* Returns whether the database has the records that the job needs. A search also waits for a pending verification,
 * because it would omit records that are missing but are not listed as a gap yet. */
static bool has_records(const struct audit_gaps *tracker, const struct audit_job *job)
{
    return tracker->newest >= audit_job_needed_revision(job) &&
           (tracker->is_checked || job->op == AUDIT_CHECK || job->op == AUDIT_HEAD);
}

/* The caller must hold the lock. */
static bool is_runnable(const struct audit *audit, const struct audit_job *job, int64_t now_us)
{
    const struct audit_gaps *tracker = &audit->published;
    if (should_abort(audit, job, now_us))
        return true;
    if (!has_records(tracker, job))
        return false;
    if (job->op == AUDIT_TAIL)
        return tracker->newest >= job->cursor || is_new_head(audit, job) ||
               (job->idle_us != 0 && now_us > job->idle_us);
    return tracker->newest > 0 && (job->op != AUDIT_HEAD || audit->head != NULL);
}

static bool is_paused(struct audit *audit, const struct audit_job *job, int64_t now_us)
{
    return job->owner != TURN_EXEMPT && now_us < audit->contended_until_us &&
           audit_share_of(audit, job)->ready_us > now_us + PAUSE_STEP_MS * 1000 && !should_abort(audit, job, now_us);
}

/* Removes and returns the first runnable job of the owner that has been ready for the longest time, or returns NULL. */
static struct audit_job *take_job(struct audit *audit, int64_t now_us)
{
    struct audit_job *job, *next = NULL;
    TAILQ_FOREACH (job, &audit->jobs, entry) {
        job->omits_unwritten = job->allows_unwritten && atomic_load(&audit->stuck);
        if ((next == NULL || audit_share_of(audit, job)->ready_us < audit_share_of(audit, next)->ready_us) &&
            !is_paused(audit, job, now_us) && is_runnable(audit, job, now_us))
            next = job;
    }
    if (next == NULL)
        return NULL;
    if (next->owner != TURN_EXEMPT && next->owner != audit->last_owner) {
        audit->last_owner = next->owner;
        audit->contended_until_us = now_us + CONTENTION_US;
    }
    TAILQ_REMOVE(&audit->jobs, next, entry);
    audit->n_jobs--;
    audit_share_of(audit, next)->n_jobs--;
    return next;
}

/* Charges a job's time to its owner. A cancelled job runs during a pause, and must not shorten it. */
static void charge_job(struct audit *audit, const struct audit_job *job, int64_t started_us)
{
    struct audit_share *share = audit_share_of(audit, job);
    const int64_t now_us = clock_boot_us();
    share->ready_us = max_i64(share->ready_us, now_us + min_i64(now_us - started_us, LIMIT_AUDIT_STATEMENT_MS * 1000));
}

struct reader_work {
    struct audit_inbox_frame *frame;
    struct audit_job *job;
};

/* Waits for a frame or a runnable job. Returns false at shutdown. */
static bool wait_for_work(struct audit *audit, struct reader_work *work)
{
    CHECK(pthread_mutex_lock(&audit->lock) == 0);
    for (;;) {
        work->frame = audit->closing ? NULL : audit_inbox_take(&audit->for_reader);
        work->job = take_job(audit, clock_boot_us());
        if (work->frame != NULL || work->job != NULL || audit->closing)
            break;
        struct timespec until =
            clock_moment_after(clock_boot_us() < audit->contended_until_us ? PAUSE_STEP_MS : DEADLINE_CHECK_MS);
        int status = TAILQ_EMPTY(&audit->jobs) ? pthread_cond_wait(&audit->reader_work, &audit->lock)
                                               : pthread_cond_timedwait(&audit->reader_work, &audit->lock, &until);
        CHECK(status == 0 || status == ETIMEDOUT);
    }
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
    return work->frame != NULL || work->job != NULL;
}

/* --- Running jobs ------------------------------------------------------------------------------------------------- */

static lapse_result run_job(struct audit *audit, struct audit_db *db, const struct audit_gaps *tracker,
                            struct audit_job *job)
{
    switch (job->op) {
    case AUDIT_QUERY:
        return audit_query_run(db, tracker, job);
    case AUDIT_TAIL:
        return audit_tail_run(audit, db, tracker, job);
    case AUDIT_EVIDENCE:
        return audit_evidence_run(audit, db, tracker, job);
    case AUDIT_HEAD:
        return audit_head_run(audit, db, tracker, job);
    case AUDIT_CHECK:
        return audit_check_run(audit, db, tracker, job);
    }
    CHECK(!"unknown kind of audit job");
    return lapse_failed(LAPSE_INTERNAL);
}

static lapse_result fail_unreadable(struct lapse_error *error)
{
    return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot read this node's audit database at present: use another node");
}

/* Replaces an internal error with one that gives the client a next step. */
static lapse_result translate_error(lapse_result result, struct lapse_error *error)
{
    if (result.code == LAPSE_DEADLINE_EXCEEDED)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                          "the audit query timed out: use a shorter time range, or filter by grant or subject");
    if (result.code == LAPSE_DATA_LOSS || (result.code == LAPSE_RESOURCE_EXHAUSTED && error->message[0] == '\0'))
        return fail_unreadable(error);
    return result;
}

/* The caller must hold `file`, so that neither a repair nor retention can remove records that the tracker lists. */
static lapse_result run_work(struct audit *audit, const struct reader_work *work, struct lapse_error *error)
{
    struct audit_frame frame;
    CHECK(pthread_mutex_lock(&audit->lock) == 0);
    struct audit_gaps tracker = audit->published;
    const struct audit_loss loss = audit->loss;
    const bool is_ready = work->job == NULL || work->job->op == AUDIT_CHECK || has_records(&tracker, work->job);
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
    tracker.loss = &loss;
    if (!is_ready) /* A repair has started since the job left the queue. */
        return fail_unreadable(error);
    audit->reading->damage = (struct audit_damage){0};
    audit->reading->limit =
        (struct sqlite_limit){clock_boot_us() + LIMIT_AUDIT_STATEMENT_MS * 1000, &audit->reader_stops};
    if (work->job != NULL)
        return run_job(audit, audit->reading, &tracker, work->job);
    CHECK(lapse_is_ok(audit_frame_decode(slice_of(work->frame->bytes, work->frame->len), &frame, NULL)));
    return audit_serve_range(audit, audit->reading, &tracker, work->frame->from, &frame.range);
}

/* Wakes the writer, which repairs the segment. The handle is closed, because it may cache damaged pages. */
static void report_damage(struct audit *audit)
{
    const uint64_t revision = audit->reading != NULL ? audit_db_suspect(audit->reading) : 0;
    audit_db_close(audit->reading);
    audit->reading = NULL;
    atomic_store(&audit->suspect, revision != 0 ? revision : AUDIT_SUSPECT_CATALOG);
    CHECK(pthread_mutex_lock(&audit->lock) == 0);
    CHECK(pthread_cond_signal(&audit->work) == 0);
    CHECK(pthread_mutex_unlock(&audit->lock) == 0);
}

static lapse_result with_database(struct audit *audit, const struct reader_work *work, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    CHECK(pthread_mutex_lock(&audit->file) == 0);
    if (audit->reading == NULL)
        result = audit_db_open(audit->dir, AUDIT_DB_READ, audit->segment_records, &audit->reading, error);
    const bool is_open = lapse_is_ok(result);
    if (is_open)
        result = run_work(audit, work, error);
    if (result.code == LAPSE_DATA_LOSS && (work->job == NULL || !work->job->needs_lost_records))
        report_damage(audit);
    if (result.code == LAPSE_DEADLINE_EXCEEDED && atomic_load(&audit->reader_stops))
        result = fail_unreadable(error);
    CHECK(pthread_mutex_unlock(&audit->file) == 0);
    return is_open ? result
                   : lapse_fail(error, LAPSE_UNAVAILABLE,
                                "cannot open this node's audit database at present: use another node");
}

static lapse_result fail_aborted_job(const struct audit *audit, struct audit_job *job)
{
    if (atomic_load(&job->abandoned))
        return lapse_fail(&job->error, LAPSE_CANCELLED, "the client cancelled the request");
    if (audit->closing)
        return lapse_fail(&job->error, LAPSE_UNAVAILABLE, "this node is stopping: use another node");
    return lapse_fail(&job->error, LAPSE_UNAVAILABLE,
                      "this node's audit database is lagging (complete up to revision %llu): use another node",
                      (unsigned long long)atomic_load(&audit->whole));
}

static void complete_job(struct audit *audit, const struct reader_work *work)
{
    struct audit_job *job = work->job;
    const int64_t started_us = clock_boot_us();
    lapse_result result;
    job->error = (struct lapse_error){.code = LAPSE_OK};
    job->needs_lost_records = false;
    if (job->op == AUDIT_CHECK && !audit->closing && !atomic_load(&job->abandoned))
        /* A check of a signed head gets a verdict even if the database lags. */
        result = with_database(audit, work, &job->error);
    else if (should_abort(audit, job, clock_boot_us()))
        result = fail_aborted_job(audit, job);
    else
        result = with_database(audit, work, &job->error);
    result = lapse_is_ok(result) || job->needs_lost_records ? result : translate_error(result, &job->error);
    job->error.code = result.code;
    charge_job(audit, job, started_us);
    mailbox_post_response(job->reply_to, &job->mail);
}

void *audit_read_main(void *arg)
{
    struct audit *audit = arg;
    struct reader_work work;
    thread_set_name("audit-read");
    while (wait_for_work(audit, &work)) {
        if (work.frame != NULL) {
            const struct reader_work serve = {.frame = work.frame};
            struct lapse_error error;
            (void)with_database(audit, &serve, &error).code;
            free(work.frame);
        }
        if (work.job != NULL)
            complete_job(audit, &work);
    }
    /* The writer also closes the reader's database, before it closes or removes a segment. */
    CHECK(pthread_mutex_lock(&audit->file) == 0);
    audit_db_close(audit->reading);
    audit->reading = NULL;
    CHECK(pthread_mutex_unlock(&audit->file) == 0);
    return NULL;
}
