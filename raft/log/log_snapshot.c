/* The SNAPSHOT queue runs the jobs that may take seconds, so that the log does not wait for them.
 *
 *   SAVE      view --> saving.tmp          COMMIT (LOG queue) then renames it
 *   RECEIVE   chunks --> receiving.tmp     INSTALL (LOG queue) then renames it; RESTORE reads it before or after
 *   READ      current snapshot --> chunks
 *   BACKUP_*  view --> unlinked file --> chunks
 *
 * The two disk queues share only three snapshot IDs in log->shared. Before a job rewrites a temporary file, it clears,
 * under the mutex, the ID that marks the file as complete. A job renames the file only under the mutex and only if that
 * ID is set. A file is therefore never renamed while it is being rewritten. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/limits.h"
#include "raft/log/log_internal.h"

static void shared_set(struct log *log, struct snapshot_id *slot, struct snapshot_id id)
{
    pthread_mutex_lock(&log->shared.lock);
    *slot = id;
    pthread_mutex_unlock(&log->shared.lock);
}

static lapse_result job_save(struct log *log, struct storage_job *job, struct lapse_error *error)
{
    shared_set(log, &log->shared.saved, (struct snapshot_id){0});
    lapse_result result = snapshot_file_write(log->disk, NAME_SAVING_TMP, &job->meta, job->view, NULL, error);
    if (lapse_is_ok(result))
        shared_set(log, &log->shared.saved, (struct snapshot_id){job->meta.index, job->meta.term});
    return result;
}

static void close_file(struct log *log, struct disk_file **file)
{
    if (*file != NULL)
        log->disk->ops->close(log->disk, *file);
    *file = NULL;
}

static void reading_close(struct log *log, struct snapshot_reading *reading)
{
    close_file(log, &reading->file);
    blob_unref(reading->meta.configuration);
    *reading = (struct snapshot_reading){0};
}

/* Opens the current snapshot under the mutex, so that it cannot be replaced and removed between reading its ID and
 * opening it. */
static lapse_result open_current(struct log *log, struct disk_file **file, char name[LOG_NAME_SIZE],
                                 struct lapse_error *error)
{
    lapse_result result;
    pthread_mutex_lock(&log->shared.lock);
    struct snapshot_id id = log->shared.current;
    snapshot_name(id.index, id.term, name);
    if (id.index == 0)
        result = lapse_fail(error, LAPSE_NOT_FOUND, "there is no snapshot yet");
    else
        result = log->disk->ops->open(log->disk, name, false, file, error);
    pthread_mutex_unlock(&log->shared.lock);
    return result;
}

/* Reads the size and the metadata of the opened file. */
static lapse_result reading_begin(struct log *log, struct snapshot_reading *reading, const char *name,
                                  struct lapse_error *error)
{
    lapse_result result = log->disk->ops->size(log->disk, reading->file, &reading->size, error);
    if (lapse_is_ok(result))
        result = snapshot_file_meta(log->disk, reading->file, name, &reading->meta, error);
    if (!lapse_is_ok(result))
        close_file(log, &reading->file);
    return result;
}

static lapse_result reading_read(struct log *log, struct snapshot_reading *reading, size_t max, struct storage_job *job,
                                 struct lapse_error *error)
{
    if (reading->file == NULL || job->offset >= reading->size)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE,
                          "cannot read the snapshot at byte %" PRIu64 "; restart at offset 0", job->offset);
    uint64_t left = reading->size - job->offset;
    size_t len = left < max ? (size_t)left : max;
    uint8_t *bytes = mem_alloc(len);
    lapse_result result = log->disk->ops->read(log->disk, reading->file, job->offset, bytes, len, error);
    if (lapse_is_ok(result)) {
        job->chunk = blob_new(slice_of(bytes, len));
        job->size = reading->size;
        job->last = len == left;
        blob_unref(job->meta.configuration);
        job->meta = reading->meta;
        if (job->meta.configuration != NULL)
            (void)blob_ref(job->meta.configuration);
    }
    free(bytes);
    return result;
}

static lapse_result job_read(struct log *log, struct storage_job *job, struct lapse_error *error)
{
    struct snapshot_reading *sending = &log->snapshot_queue.sending;
    char name[LOG_NAME_SIZE];
    if (job->offset == 0) {
        reading_close(log, sending);
        lapse_result result = open_current(log, &sending->file, name, error);
        if (lapse_is_ok(result))
            result = reading_begin(log, sending, name, error);
        if (!lapse_is_ok(result))
            return result;
    }
    const bool is_limited = job->size > 0 && job->size < LIMIT_SNAPSHOT_CHUNK;
    return reading_read(log, sending, is_limited ? (size_t)job->size : LIMIT_SNAPSHOT_CHUNK, job, error);
}

/* Checks that `bytes` fit on the disk with `spared` bytes left free. */
static lapse_result check_free_space(struct log *log, uint64_t bytes, uint64_t spared, const char *what,
                                     struct lapse_error *error)
{
    uint64_t free_bytes = 0;
    lapse_result result = log->disk->ops->free_bytes(log->disk, &free_bytes, error);
    if (!lapse_is_ok(result) || (free_bytes >= spared && free_bytes - spared >= bytes))
        return result;
    return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                      "this node's disk has too little free space for %s of up to %" PRIu64 " MB%s", what,
                      bytes / 1000000 + 1, spared > 0 ? "; free some space, or use another node" : "; free some space");
}

static lapse_result backup_write(struct log *log, struct storage_job *job, struct lapse_error *error)
{
    struct snapshot_reading *backup = &log->snapshot_queue.backup;
    lapse_result result = log->disk->ops->open(log->disk, NAME_BACKUP_TMP, true, &backup->file, error);
    /* If the data directory was deleted, this process may have the last copy of the state. */
    if (result.code == LAPSE_NOT_FOUND) {
        *error = (struct lapse_error){0};
        result = disk_posix_create_in_memory(log->disk, NAME_BACKUP_TMP, &backup->file, error);
    }
    if (lapse_is_ok(result))
        result = snapshot_file_overwrite(log->disk, backup->file, &job->meta, job->view, &job->checksum, error);
    if (lapse_is_ok(result))
        result = reading_begin(log, backup, NAME_BACKUP_TMP, error);
    else
        close_file(log, &backup->file);
    job->size = backup->size;
    return result;
}

/* Writes a backup and immediately unlinks it, so that the open file disappears when the process exits for any
 * reason. */
static lapse_result job_backup_save(struct log *log, struct storage_job *job, struct lapse_error *error)
{
    struct lapse_error unlinking;
    reading_close(log, &log->snapshot_queue.backup);
    /* A backup must not push the free space below the size that is reserved for revocations, because the cluster would
     * then refuse new access. */
    lapse_result result = check_free_space(log, job->size, log->reserve_bytes, "a backup", error);
    if (!lapse_is_ok(result))
        return result;
    result = backup_write(log, job, error);
    lapse_result unlinked = file_remove(log->disk, NAME_BACKUP_TMP, &unlinking);
    if (lapse_is_ok(result) && !lapse_is_ok(unlinked))
        return lapse_fail(error, unlinked.code, "%s", unlinking.message);
    return result;
}

static lapse_result receiving_begin(struct log *log, uint64_t size, struct lapse_error *error)
{
    struct snapshot_queue *queue = &log->snapshot_queue;
    shared_set(log, &log->shared.received, (struct snapshot_id){0});
    close_file(log, &queue->receiving);
    queue->received_bytes = 0;
    queue->received_whole = false;
    lapse_result result = check_free_space(log, size, 0, "the cluster's state", error);
    if (!lapse_is_ok(result))
        return result;
    result = log->disk->ops->open(log->disk, NAME_RECEIVING_TMP, true, &queue->receiving, error);
    if (lapse_is_ok(result))
        result = log->disk->ops->truncate(log->disk, queue->receiving, 0, error);
    return result;
}

/* Verifies the whole file before it can be installed, so that a corrupt transfer never becomes this node's state. */
static lapse_result receiving_finish(struct log *log, const struct snapshot_meta *announced, struct lapse_error *error)
{
    struct snapshot_queue *queue = &log->snapshot_queue;
    struct snapshot_meta meta = {0};
    struct lapse_error cause = {0};
    lapse_result result =
        snapshot_file_read(log->disk, queue->receiving, NAME_RECEIVING_TMP, &meta, NULL, NULL, &cause);
    if (result.code == LAPSE_DATA_LOSS)
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "the snapshot that was received is damaged; the leader must send it again");
    if (!lapse_is_ok(result))
        return lapse_fail(error, result.code, "%s", cause.message);
    blob_unref(meta.configuration);
    if (announced->index != 0 && (announced->index != meta.index || announced->term != meta.term))
        return lapse_fail(error, LAPSE_DATA_LOSS,
                          "the snapshot that was received is of entry %" PRIu64 ", not %" PRIu64
                          "; the leader must send it again",
                          meta.index, announced->index);
    result = log->disk->ops->sync(log->disk, queue->receiving, error);
    if (!lapse_is_ok(result))
        return result;
    queue->received_whole = true;
    shared_set(log, &log->shared.received, (struct snapshot_id){meta.index, meta.term});
    return result;
}

static lapse_result job_receive(struct log *log, struct storage_job *job, struct lapse_error *error)
{
    struct snapshot_queue *queue = &log->snapshot_queue;
    lapse_result result = job->offset == 0 ? receiving_begin(log, job->size, error) : lapse_ok();
    if (!lapse_is_ok(result))
        return result;
    if (queue->receiving == NULL || queue->received_whole || job->offset != queue->received_bytes)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "the next byte of the snapshot is %" PRIu64 ", not %" PRIu64,
                          queue->received_bytes, job->offset);
    if (job->chunk != NULL) {
        result =
            log->disk->ops->write(log->disk, queue->receiving, job->offset, job->chunk->data, job->chunk->len, error);
        queue->received_bytes += job->chunk->len;
    }
    return lapse_is_ok(result) && job->last ? receiving_finish(log, &job->meta, error) : result;
}

static lapse_result job_restore(struct log *log, struct storage_job *job, struct lapse_error *error)
{
    struct snapshot_queue *queue = &log->snapshot_queue;
    struct snapshot_meta meta = {0};
    if (!queue->received_whole)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "no snapshot has been received");
    lapse_result result =
        snapshot_file_restore(log->disk, queue->receiving, NAME_RECEIVING_TMP,
                              log->has_store_options ? &log->store_options : NULL, &meta, &job->store, error);
    blob_unref(meta.configuration);
    return result;
}

void snapshot_queue_execute(struct log *log, struct storage_job *job)
{
    struct lapse_error error = {0};
    switch (job->type) {
    case STORAGE_SAVE:
        job->result = job_save(log, job, &error);
        break;
    case STORAGE_READ:
        job->result = job_read(log, job, &error);
        break;
    case STORAGE_RECEIVE:
        job->result = job_receive(log, job, &error);
        break;
    case STORAGE_RESTORE:
        job->result = job_restore(log, job, &error);
        break;
    case STORAGE_BACKUP_SAVE:
        job->result = job_backup_save(log, job, &error);
        break;
    case STORAGE_BACKUP_READ:
        job->result = reading_read(log, &log->snapshot_queue.backup, STORAGE_BACKUP_PIECE, job, &error);
        break;
    case STORAGE_BACKUP_END:
        reading_close(log, &log->snapshot_queue.backup);
        job->result = lapse_ok();
        break;
    default:
        CHECK(false);
    }
    job->error = error;
}

void snapshot_queue_close(struct log *log)
{
    reading_close(log, &log->snapshot_queue.sending);
    reading_close(log, &log->snapshot_queue.backup);
    close_file(log, &log->snapshot_queue.receiving);
}
