/* Decodes the answer twice: into the public struct, and field by field for the rest. */
#include "client/cli/status.h"

#include "base/wire.h"
#include "client/lib/call.h"
#include "client/lib/schema.h"

/* Fields of StatusResponse. */
enum { DISK_IS_LOW = 35, WARNINGS = 36, LAST_BACKUP_MS = 37, CERTIFICATES_END_MS = 38 };

lapse_result status_read(struct lapse_client *client, uint32_t timeout_ms, struct lapse_cluster_status *status,
                         struct status_more *more, struct lapse_error *error)
{
    static const struct call_method method = {
        "/lapse.v1.Cluster/Status", &schema_cluster_status_args, &call_message_codec, CALL_NO_REQUEST_ID, false, false};
    struct call_message message;
    lapse_result result = call_blocking(client, &method, NULL, timeout_ms, &message, error);
    if (!lapse_is_ok(result))
        return result;
    struct slice bytes = slice_of(message.bytes.data, message.bytes.len);
    result = codec_decode(&schema_cluster_status, bytes, status, error);
    if (lapse_is_ok(result)) {
        struct wire_reader reader = wire_reader(bytes);
        struct wire_field field;
        *more = (struct status_more){0};
        while (wire_next(&reader, &field)) {
            if (field.number == DISK_IS_LOW)
                more->disk_is_low = field.value != 0;
            else if (field.number == LAST_BACKUP_MS)
                more->last_backup_ms = (int64_t)field.value;
            else if (field.number == CERTIFICATES_END_MS)
                more->certificates_end_ms = (int64_t)field.value;
            else if (field.number == WARNINGS && more->n_warnings < STATUS_WARNINGS_MAX)
                more->n_warnings +=
                    slice_to_cstr(field.bytes, more->warnings[more->n_warnings], sizeof *more->warnings);
        }
    }
    codec_release(&call_message_codec, &message);
    return result;
}
