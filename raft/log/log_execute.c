/* Runs the jobs of the LOG queue with group commit, and passes those of the SNAPSHOT queue to log_snapshot.c.
 *
 * A run of adjacent APPENDs is written in pieces and synced once. Of a run of adjacent VOTEs only the last is written,
 * because none of them is acknowledged before the last is durable. A failed write or sync leaves the disk's contents
 * unknown, and a second fsync could falsely report success. The first failure therefore *poisons* the log, which aborts
 * all later jobs. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "raft/log/log_internal.h"

enum storage_queue storage_job_queue(const struct storage_job *job)
{
    switch (job->type) {
    case STORAGE_VOTE:
    case STORAGE_APPEND:
    case STORAGE_SNAPSHOT_COMMIT:
    case STORAGE_SNAPSHOT_INSTALL:
    case STORAGE_LOAD:
        return STORAGE_QUEUE_LOG;
    case STORAGE_SAVE:
    case STORAGE_READ:
    case STORAGE_RECEIVE:
    case STORAGE_RESTORE:
    case STORAGE_BACKUP_SAVE:
    case STORAGE_BACKUP_READ:
    case STORAGE_BACKUP_END:
        return STORAGE_QUEUE_SNAPSHOT;
    }
    CHECK(false);
    return STORAGE_QUEUE_LOG;
}

void storage_job_free(struct storage_job *job)
{
    if (job == NULL)
        return;
    for (uint32_t i = 0; i < job->n_entries; i++)
        blob_unref(job->entries[i].data);
    free(job->entries);
    blob_unref(job->chunk);
    blob_unref(job->meta.configuration);
    free(job);
}

static lapse_result execute_vote(struct log *log, const struct storage_job *last, struct lapse_error *error)
{
    struct vote vote = {last->term, last->voted_for};
    struct buf out;
    buf_init(&out, DUPLICATED_RECORD_VALUE_MAX);
    BODY_ENCODE(&out, disk_vote, &vote);
    lapse_result result = duplicated_record_write(&log->vote, buf_slice(&out), error);
    buf_free(&out);
    return result;
}

static bool same_snapshot(struct snapshot_id a, struct snapshot_id b)
{
    return a.index == b.index && a.term == b.term;
}

static lapse_result remove_snapshot(struct log *log, struct snapshot_id old, struct lapse_error *error)
{
    char name[LOG_NAME_SIZE];
    if (old.index == 0)
        return lapse_ok();
    snapshot_name(old.index, old.term, name);
    lapse_result result = file_remove(log->disk, name, error);
    return lapse_is_ok(result) ? log->disk->ops->sync_directory(log->disk, error) : result;
}

/* Renames a complete temporary file, which makes it the current snapshot. The caller holds the mutex. */
static lapse_result adopt_snapshot(struct log *log, struct snapshot_id *complete, const char *temporary,
                                   struct snapshot_id id, struct lapse_error *error)
{
    char name[LOG_NAME_SIZE];
    snapshot_name(id.index, id.term, name);
    lapse_result result = log->disk->ops->rename(log->disk, temporary, name, error);
    if (lapse_is_ok(result)) {
        log->shared.current = id;
        *complete = (struct snapshot_id){0};
    }
    return result;
}

static lapse_result check_commit(const struct log *log, struct snapshot_id id, struct lapse_error *error)
{
    if (!same_snapshot(log->shared.saved, id))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "no snapshot of entry %" PRIu64 " has been saved",
                          id.index);
    if (id.index < log->shared.current.index || id.index > log->tail.at.index)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "the snapshot of entry %" PRIu64 " is outside the range of the log", id.index);
    return lapse_ok();
}

static lapse_result execute_commit(struct log *log, const struct storage_job *job, struct lapse_error *error)
{
    struct snapshot_id id = {job->meta.index, job->meta.term};
    pthread_mutex_lock(&log->shared.lock);
    struct snapshot_id old = log->shared.current;
    lapse_result result = check_commit(log, id, error);
    if (lapse_is_ok(result))
        result = adopt_snapshot(log, &log->shared.saved, NAME_SAVING_TMP, id, error);
    pthread_mutex_unlock(&log->shared.lock);
    /* Remove nothing before the new name is durable. */
    if (lapse_is_ok(result))
        result = log->disk->ops->sync_directory(log->disk, error);
    if (lapse_is_ok(result) && !same_snapshot(old, id))
        result = remove_snapshot(log, old, error);
    if (lapse_is_ok(result))
        result = log_drop_prefix(log, job->keep_from <= id.index ? job->keep_from : id.index + 1, error);
    return result;
}

/* Durably records the intent to install the received snapshot, and then renames the snapshot. After the rename,
 * recovery can complete the installation. The caller holds the mutex across both steps, so that the next transfer
 * cannot overwrite the file between them. */
static lapse_result install_adopt(struct log *log, struct snapshot_id id, struct lapse_error *error)
{
    if (!same_snapshot(log->shared.received, id))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "no snapshot of entry %" PRIu64 " has been received",
                          id.index);
    if (id.index <= log->shared.current.index)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "the snapshot of entry %" PRIu64 " is not newer than the current one", id.index);
    struct watermark watermark = watermark_now(log);
    watermark.intent = INTENT_INSTALL;
    watermark.intent_index = id.index;
    watermark.intent_term = id.term;
    lapse_result result = watermark_write(log, &watermark, error);
    if (lapse_is_ok(result))
        result = adopt_snapshot(log, &log->shared.received, NAME_RECEIVING_TMP, id, error);
    return result;
}

static lapse_result execute_install(struct log *log, const struct storage_job *job, struct lapse_error *error)
{
    struct snapshot_id id = {job->meta.index, job->meta.term};
    pthread_mutex_lock(&log->shared.lock);
    struct snapshot_id old = log->shared.current;
    lapse_result result = install_adopt(log, id, error);
    pthread_mutex_unlock(&log->shared.lock);
    if (lapse_is_ok(result))
        result = log->disk->ops->sync_directory(log->disk, error);
    if (lapse_is_ok(result))
        result = remove_snapshot(log, old, error);
    if (lapse_is_ok(result))
        result = log_restart_after(log, id, error);
    return result;
}

/* Reads entries from a single segment. An earlier COMMIT or INSTALL in the queue may have dropped them, in which case
 * none are returned. */
static lapse_result execute_load(struct log *log, struct storage_job *job, struct lapse_error *error)
{
    char name[LOG_NAME_SIZE];
    uint64_t up_to = job->up_to;
    size_t i = log->n_segments;
    for (; i > 0 && log->segments[i - 1] > job->index; i--)
        up_to = log->segments[i - 1] <= up_to ? log->segments[i - 1] - 1 : up_to;
    if (i == 0)
        return lapse_ok();
    CHECK(up_to >= job->index && up_to - job->index < UINT32_MAX);
    uint32_t n = (uint32_t)(up_to - job->index + 1);
    job->entries = mem_calloc(n, sizeof *job->entries);
    segment_name(log->segments[i - 1], name);
    return segment_read(log->disk, name, job->offset, job->index, n, job->entries, &job->n_entries, error);
}

static lapse_result execute_run(struct log *log, struct storage_job *job, struct storage_job *last,
                                struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    if (log->poison.code != LAPSE_OK)
        return lapse_fail(error, LAPSE_ABORTED, "the log has stopped: %s", log->poison.message);
    switch (job->type) {
    case STORAGE_VOTE:
        return execute_vote(log, last, error);
    case STORAGE_APPEND:
        for (; job != last->next && lapse_is_ok(result); job = job->next)
            result = log_append(log, job->index, job->entries, job->n_entries, error);
        return lapse_is_ok(result) ? log_sync(log, error) : result;
    case STORAGE_SNAPSHOT_COMMIT:
        return execute_commit(log, job, error);
    case STORAGE_SNAPSHOT_INSTALL:
        return execute_install(log, job, error);
    case STORAGE_LOAD:
        return execute_load(log, job, error);
    default:
        CHECK(false);
        return lapse_failed(LAPSE_INTERNAL);
    }
}

void storage_execute(struct log *log, struct storage_job *jobs)
{
    for (; jobs != NULL && storage_job_queue(jobs) == STORAGE_QUEUE_SNAPSHOT; jobs = jobs->next)
        snapshot_queue_execute(log, jobs);
    while (jobs != NULL) {
        /* Find the run of jobs of one type that one sync can cover. */
        struct storage_job *last = jobs;
        while (last->next != NULL && last->next->type == jobs->type &&
               (jobs->type == STORAGE_APPEND || jobs->type == STORAGE_VOTE))
            last = last->next;
        struct storage_job *end = last->next;
        struct lapse_error error = {0};
        lapse_result result = execute_run(log, jobs, last, &error);
        if (!lapse_is_ok(result) && log->poison.code == LAPSE_OK)
            log->poison = error;
        for (; jobs != end; jobs = jobs->next) {
            jobs->result = result;
            jobs->error = error;
        }
    }
}
