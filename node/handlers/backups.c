#include "node/handlers/backups.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/random.h"
#include "base/wire.h"
#include "node/audit/audit_feed.h"
#include "node/handlers/handlers_internal.h"
#include "node/health/node_health.h"
#include "node/shared/metrics.h"
#include "node/shared/side_file.h"
#include "proto/api/codec.h"
#include "proto/lapse/v1/cluster.pb.h"

#define SECOND_US (1000ll * 1000)
/* Maximum time that a call waits for the replica to write the backup file. This time is shorter than any client's
 * timeout. */
#define WAIT_US (1 * SECOND_US)
/* After SILENT_US of inactivity, another client may replace a backup. After FORGOTTEN_US, the backup is discarded. */
#define SILENT_US (3 * SECOND_US)
#define FORGOTTEN_US (300 * SECOND_US)
#define FILE_BYTES_MAX 64
/* The time of a read is an estimate, so a confirmation can appear to be earlier than the backup that it follows. */
#define TIME_TOLERANCE_MS (60 * 1000)

struct backups {
    const struct core_context *context;
    struct audit_feed *audit;
    struct node_health *health;
    struct replica_backup replica;
    uint64_t id; /* Id of the backup in progress, or 0. */
    bool saved, reading, was_read;
    struct lapse_error fault; /* The I/O error, or LAPSE_OK. */
    uint64_t size;
    uint32_t checksum;
    struct core_call *call; /* The call that waits for a chunk, or NULL. */
    int64_t requested_us;
    int64_t begun_ms;      /* In cluster time. */
    int64_t saved_audit_s; /* The time of the last audit backup in that file. */
    int64_t saved_since_s; /* The time since which the cluster has served, in that file. */
    struct side_file file;
    /* `backup_ms` is the time of the newest confirmed backup. `saved_ms` is the value of `backup_ms` in the file
     * `backup`. */
    int64_t backup_ms, saved_ms;
};

static void end_backup(struct backups *backup)
{
    replica_backup_end(backup->context->replica, &backup->replica);
    backup->id = 0;
}

/* --- Responses ---------------------------------------------------------------------------------------------------- */

static void respond_with_chunk(struct backups *backup, struct core_call *call, uint64_t offset, struct slice data)
{
    struct wire_writer writer = wire_writer(&call->response);
    wire_put_uint(&writer, lapse_v1_BackupChunk_offset_tag, offset);
    if (data.len > 0)
        wire_put_bytes(&writer, lapse_v1_BackupChunk_data_tag, data);
    wire_put_uint(&writer, lapse_v1_BackupChunk_size_tag, backup->size);
    wire_put_uint(&writer, lapse_v1_BackupChunk_checksum_tag, backup->checksum);
    wire_put_uint(&writer, lapse_v1_BackupChunk_revision_tag, backup->replica.revision);
    wire_put_uint(&writer, lapse_v1_BackupChunk_time_ms_tag, (uint64_t)backup->begun_ms);
    wire_put_uint(&writer, lapse_v1_BackupChunk_live_grants_tag, backup->replica.counts.live);
    wire_put_uint(&writer, lapse_v1_BackupChunk_backup_id_tag, backup->id);
    backup->requested_us = clock_boot_us();
    core_call_finish(call, writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok());
}

static struct core_call *take_call(struct backups *backup)
{
    struct core_call *call = backup->call;
    backup->call = NULL;
    return call;
}

/* Fails the waiting call if the backup has failed, or reads its chunk if the backup has been saved. */
static void serve_waiting_call(struct backups *backup)
{
    if (backup->call == NULL || backup->reading)
        return;
    if (backup->fault.code != LAPSE_OK) {
        end_backup(backup);
        core_call_refuse(take_call(backup), backup->fault.code, backup->fault.message);
    } else if (backup->saved) {
        backup->reading = true;
        replica_backup_read(backup->context->replica, backup->call->state.backup.offset);
    }
}

static void on_chunk(struct backups *backup, const struct storage_job *job)
{
    backup->reading = false;
    if (backup->call == NULL || backup->call->state.backup.offset != job->offset) {
        serve_waiting_call(backup); /* The client has requested another chunk in the meantime. */
        return;
    }
    if (job->last && !backup->was_read)
        log_info("backup sent to the client", LOG_STR("by", backup->call->principal),
                 LOG_U64("revision", backup->replica.revision), LOG_U64("bytes", backup->size));
    backup->was_read = backup->was_read || job->last;
    respond_with_chunk(backup, take_call(backup), job->offset, blob_slice(job->chunk));
}

static void on_done(struct replica_backup *replica, const struct storage_job *job)
{
    struct backups *backup = replica->owner;
    if (!lapse_is_ok(job->result)) {
        log_warn("backup failed", LOG_STR("error", job->error.message));
        backup->fault = job->error;
        backup->reading = false;
        serve_waiting_call(backup);
    } else if (job->type == STORAGE_BACKUP_SAVE) {
        backup->saved = true;
        backup->size = job->size;
        backup->checksum = job->checksum;
        serve_waiting_call(backup);
    } else {
        on_chunk(backup, job);
    }
}

/* --- Calls -------------------------------------------------------------------------------------------------------- */

static bool is_silent(const struct backups *backup, int64_t longer_than_us)
{
    return backup->id != 0 && backup->call == NULL && clock_boot_us() - backup->requested_us > longer_than_us;
}

void handle_backup(struct core_call *call)
{
    struct backups *backup = call->handlers->parts.backups;
    if (is_silent(backup, backup->was_read ? 0 : SILENT_US))
        end_backup(backup);
    if (!lapse_is_ok(replica_backup_begin(call->context->replica, &backup->replica, &call->error))) {
        core_call_respond(call);
        return;
    }
    backup->saved = backup->reading = backup->was_read = false;
    backup->fault.code = LAPSE_OK;
    backup->size = 0;
    backup->begun_ms = call->time_ms; /* Use the current cluster time, because the store's last change may be old. */
    random_bytes(&backup->id, sizeof backup->id);
    respond_with_chunk(backup, call, 0, slice_of(NULL, 0));
}

void handle_backup_read(struct core_call *call)
{
    struct backups *backup = call->handlers->parts.backups;
    if (backup->id == 0 || backup->id != call->state.backup.id) {
        core_call_refuse(call, LAPSE_NOT_FOUND,
                         "the backup was not found on this node or has expired: restart the backup");
        return;
    }
    if (backup->call != NULL)
        core_call_refuse(take_call(backup), LAPSE_ABORTED,
                         "a newer request for the same backup has replaced this request");
    backup->call = call;
    backup->requested_us = clock_boot_us();
    serve_waiting_call(backup);
}

int64_t backups_get_newest_s(const struct backups *backup)
{
    return backup->backup_ms / 1000;
}

static void publish_newest(const struct backups *backup)
{
    node_health_record_backup(backup->health, backups_get_newest_s(backup));
    metric_set(METRIC_LAST_BACKUP_S, backups_get_newest_s(backup));
}

static lapse_result confirm_state_backup(struct core_call *call)
{
    struct backups *backup = call->handlers->parts.backups;
    if (call->state.confirmed.time_ms > call->time_ms + TIME_TOLERANCE_MS)
        return lapse_fail(&call->error, LAPSE_INVALID_ARGUMENT,
                          "invalid time_ms: the time of the backup is in the future");
    if (call->state.confirmed.time_ms > backup->backup_ms)
        backup->backup_ms = call->state.confirmed.time_ms;
    publish_newest(backup);
    node_health_report_now(backup->health);
    return lapse_ok();
}

static lapse_result confirm_audit_backup(struct core_call *call)
{
    const struct backups *backup = call->handlers->parts.backups;
    const struct store *store = context_store(call->context);
    if (call->state.confirmed.audit_epoch != store_epoch(store) ||
        call->state.confirmed.audit_revision > store_revision(store))
        return lapse_fail(&call->error, LAPSE_FAILED_PRECONDITION,
                          "the audit backup belongs to another epoch, or has records that this node lacks; run `lapse "
                          "audit backup` again");
    audit_feed_set_backed_up(backup->audit, call->state.confirmed.audit_revision);
    node_health_record_audit_backup(backup->health, call->time_ms / 1000);
    metric_set(METRIC_LAST_AUDIT_BACKUP_S, call->time_ms / 1000);
    node_health_report_now(backup->health);
    return lapse_ok();
}

void handle_backup_confirm(struct core_call *call)
{
    const lapse_v1_ConfirmBackupResponse message = {.recorded = true};
    if (lapse_is_ok(call->state.confirmed.audit_epoch != 0 ? confirm_audit_backup(call) : confirm_state_backup(call)))
        core_call_finish(call, proto_encode(lapse_v1_ConfirmBackupResponse_fields, &message, &call->response));
    else
        core_call_respond(call);
}

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

struct backups *backups_open(const struct core_context *context, struct audit_feed *audit, struct node_health *health)
{
    struct backups *backup = mem_calloc(1, sizeof *backup);
    char text[FILE_BYTES_MAX + 1];
    *backup = (struct backups){
        .context = context, .audit = audit, .health = health, .replica = {.done = on_done, .owner = backup}};
    side_file_open(&backup->file, context->disk, "backup", FILE_BYTES_MAX);
    if (lapse_is_ok(side_file_read(&backup->file, NULL)) &&
        slice_to_cstr(buf_slice(&backup->file.image), text, sizeof text) &&
        sscanf(text, "lapse backup 1 %" SCNd64 " %" SCNd64 " %" SCNd64, &backup->backup_ms, &backup->saved_audit_s,
               &backup->saved_since_s) >= 1)
        backup->saved_ms = backup->backup_ms;
    publish_newest(backup);
    node_health_record_audit_backup(health, backup->saved_audit_s);
    node_health_record_serving_since(health, backup->saved_since_s);
    return backup;
}

void backups_housekeep(struct backups *backup)
{
    if (is_silent(backup, backup->was_read ? SILENT_US : FORGOTTEN_US))
        end_backup(backup);
    if (backup->call != NULL && !backup->saved && clock_boot_us() - backup->requested_us > WAIT_US)
        /* Respond without data, so that the client requests the chunk again. */
        respond_with_chunk(backup, take_call(backup), 0, slice_of(NULL, 0));
    const int64_t audit_s = node_health_get_audit_backup_s(backup->health);
    const int64_t since_s = node_health_get_serving_since_s(backup->health);
    if ((backup->backup_ms == backup->saved_ms && audit_s == backup->saved_audit_s &&
         since_s == backup->saved_since_s) ||
        !side_file_is_free(&backup->file))
        return;
    buf_clear(&backup->file.image);
    CHECK(lapse_is_ok(buf_printf(&backup->file.image, "lapse backup 1 %" PRId64 " %" PRId64 " %" PRId64 "\n",
                                 backup->backup_ms, audit_s, since_s)));
    side_file_write(&backup->file);
    backup->saved_audit_s = audit_s;
    backup->saved_since_s = since_s;
    backup->saved_ms = backup->backup_ms;
}

void backups_close(struct backups *backup)
{
    if (backup == NULL)
        return;
    if (backup->call != NULL)
        core_call_refuse(take_call(backup), LAPSE_UNAVAILABLE, "this node is stopping: use another node");
    side_file_close(&backup->file);
}

void backups_free(struct backups *backup)
{
    free(backup);
}
