/* Backups: `lapse cluster backup`, and when the last one was made.
 *
 *   BACKUP: a quorum answers --> the replica saves --> READ, READ, ... --silence--> the file goes
 *
 * Each piece is a call of its own: a client may take its time, or ask again for what was lost on the way. There is one
 * backup at a time. A silent client keeps its backup until another one is wanted, but not for ever.
 *
 * The client reports when it has written and synced a backup; that is the time of the last backup. The file `backup` in
 * the data directory remembers that: "lapse backup 1 TIME-MS". */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/random.h"
#include "base/wire.h"
#include "node/core/core_internal.h"
#include "node/shared/metrics.h"
#include "node/shared/side_file.h"
#include "proto/api/codec.h"
#include "proto/lapse/v1/cluster.pb.h"

#define SECOND_US (1000ll * 1000)
/* For so long a call waits for the replica to save: shorter than any client's patience. */
#define WAIT_US (1 * SECOND_US)
/* A client that is silent for SILENT_US must give way to another; after FORGOTTEN_US it is forgotten. */
#define SILENT_US (3 * SECOND_US)
#define FORGOTTEN_US (300 * SECOND_US)
#define FILE_BYTES_MAX 64

struct core_backup {
    struct core *core;
    struct replica_backup replica;
    uint64_t id; /* of the one under way; 0: none */
    bool saved, reading, was_read;
    struct lapse_error fault; /* it could not be written; code LAPSE_OK: it could */
    uint64_t size;
    uint32_t checksum;
    struct core_call *call; /* waits for a piece; NULL: none does */
    int64_t asked_us;
    int64_t begun_ms; /* in cluster time */
    struct side_file file;
    int64_t kept_ms, saved_ms; /* the newest backup that was kept, and what the file says */
};

static void end(struct core_backup *backup)
{
    replica_backup_end(backup->core->replica, &backup->replica);
    backup->id = 0;
}

/* --- answers ------------------------------------------------------------------------------------------------------ */

static void answer(struct core_backup *backup, struct core_call *call, uint64_t offset, struct slice data)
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
    backup->asked_us = clock_boot_us();
    core_call_finish(call, writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok());
}

static struct core_call *take_call(struct core_backup *backup)
{
    struct core_call *call = backup->call;
    backup->call = NULL;
    return call;
}

/* Answers the waiting call as soon as there is an answer. */
static void go_on(struct core_backup *backup)
{
    if (backup->call == NULL || backup->reading)
        return;
    if (backup->fault.code != LAPSE_OK) {
        end(backup);
        core_call_refuse(take_call(backup), backup->fault.code, backup->fault.message);
    } else if (backup->saved) {
        backup->reading = true;
        replica_backup_read(backup->core->replica, backup->call->backup.offset);
    }
}

static void on_piece(struct core_backup *backup, const struct storage_job *job)
{
    backup->reading = false;
    if (backup->call == NULL || backup->call->backup.offset != job->offset) {
        go_on(backup); /* its caller has asked for another one meanwhile */
        return;
    }
    if (job->last && !backup->was_read)
        log_info("backup read", LOG_STR("by", backup->call->principal), LOG_U64("revision", backup->replica.revision),
                 LOG_U64("bytes", backup->size));
    backup->was_read = backup->was_read || job->last;
    answer(backup, take_call(backup), job->offset, blob_slice(job->chunk));
}

static void on_done(struct replica_backup *replica, const struct storage_job *job)
{
    struct core_backup *backup = replica->owner;
    if (!lapse_is_ok(job->result)) {
        log_warn("a backup failed", LOG_STR("error", job->error.message));
        backup->fault = job->error;
        backup->reading = false;
        go_on(backup);
    } else if (job->type == STORAGE_BACKUP_SAVE) {
        backup->saved = true;
        backup->size = job->size;
        backup->checksum = job->checksum;
        go_on(backup);
    } else {
        on_piece(backup, job);
    }
}

/* --- calls -------------------------------------------------------------------------------------------------------- */

/* False: the call is refused, and may be freed already. */
static bool is_operator(struct core_call *call)
{
    if ((call->roles & ROLE_OPERATOR) != 0)
        return true;
    core_call_refuse(call, LAPSE_PERMISSION_DENIED, "only operators may make backups: they hold everything");
    return false;
}

static bool is_silent(const struct core_backup *backup, int64_t longer_than_us)
{
    return backup->id != 0 && backup->call == NULL && clock_boot_us() - backup->asked_us > longer_than_us;
}

void core_backup_begin(struct core_call *call)
{
    struct core_backup *backup = call->core->backup;
    if (!is_operator(call))
        return;
    if (is_silent(backup, backup->was_read ? 0 : SILENT_US))
        end(backup);
    if (!lapse_is_ok(replica_backup_begin(call->core->replica, &backup->replica, &call->error))) {
        core_call_answer(call);
        return;
    }
    backup->saved = backup->reading = backup->was_read = false;
    backup->fault.code = LAPSE_OK;
    backup->size = 0;
    backup->begun_ms = call->time_ms; /* the last change may be of long ago */
    random_bytes(&backup->id, sizeof backup->id);
    answer(backup, call, 0, slice_of(NULL, 0));
}

void core_backup_read(struct core_call *call)
{
    struct core_backup *backup = call->core->backup;
    if (!is_operator(call))
        return;
    if (backup->id == 0 || backup->id != call->backup.id) {
        core_call_refuse(call, LAPSE_NOT_FOUND, "this node doesn't have that backup, or not any more: begin anew");
        return;
    }
    if (backup->call != NULL)
        core_call_refuse(take_call(backup), LAPSE_ABORTED, "the same was asked for again");
    backup->call = call;
    backup->asked_us = clock_boot_us();
    go_on(backup);
}

void core_backup_kept(struct core_call *call)
{
    const lapse_v1_ConfirmBackupResponse message = {.recorded = true};
    struct core_backup *backup = call->core->backup;
    if (!is_operator(call))
        return;
    if (call->kept_ms > call->time_ms) {
        core_call_refuse(call, LAPSE_INVALID_ARGUMENT, "time_ms: a backup of the future");
        return;
    }
    if (call->kept_ms > backup->kept_ms)
        backup->kept_ms = call->kept_ms;
    metric_set(METRIC_LAST_BACKUP_S, backup->kept_ms / 1000);
    core_call_finish(call, proto_encode(lapse_v1_ConfirmBackupResponse_fields, &message, &call->response));
}

/* --- life --------------------------------------------------------------------------------------------------------- */

void core_backup_open(struct core *core)
{
    struct core_backup *backup = mem_calloc(1, sizeof *backup);
    char text[FILE_BYTES_MAX + 1];
    *backup = (struct core_backup){.core = core, .replica = {.done = on_done, .owner = backup}};
    side_file_open(&backup->file, core->disk, "backup", FILE_BYTES_MAX);
    if (lapse_is_ok(side_file_read(&backup->file, NULL)) &&
        slice_to_cstr(buf_slice(&backup->file.image), text, sizeof text) &&
        sscanf(text, "lapse backup 1 %" SCNd64, &backup->kept_ms) == 1)
        backup->saved_ms = backup->kept_ms;
    metric_set(METRIC_LAST_BACKUP_S, backup->kept_ms / 1000);
    core->backup = backup;
}

void core_backup_housekeep(struct core *core)
{
    struct core_backup *backup = core->backup;
    if (is_silent(backup, backup->was_read ? SILENT_US : FORGOTTEN_US))
        end(backup);
    if (backup->call != NULL && !backup->saved && clock_boot_us() - backup->asked_us > WAIT_US)
        answer(backup, take_call(backup), 0, slice_of(NULL, 0)); /* its caller asks again */
    if (backup->kept_ms == backup->saved_ms || !side_file_is_free(&backup->file))
        return;
    buf_clear(&backup->file.image);
    CHECK(lapse_is_ok(buf_printf(&backup->file.image, "lapse backup 1 %" PRId64 "\n", backup->kept_ms)));
    side_file_write(&backup->file);
    backup->saved_ms = backup->kept_ms;
}

void core_backup_close(struct core *core)
{
    struct core_backup *backup = core->backup;
    if (backup == NULL)
        return;
    if (backup->call != NULL)
        core_call_refuse(take_call(backup), LAPSE_UNAVAILABLE, "this node is stopping: ask another one");
    side_file_close(&backup->file);
    free(backup);
    core->backup = NULL;
}
