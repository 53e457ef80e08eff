/* The streaming calls of the audit log (api.h).
 *
 * call.c restarts a broken stream from its first record. This file skips the revisions that were already delivered, so
 * that the application receives each record once. */
#include "client/lib/api.h"
#include "client/lib/call.h"

#define AUDIT "/lapse.v1.Audit/"

static const struct call_method tail_method = {AUDIT "Tail", &schema_audit_tail_args, &schema_audit_tail_message,
                                               CALL_NO_REQUEST_ID, true};
static const struct call_method evidence_method = {AUDIT "Evidence", &schema_evidence_args, &schema_audit_tail_message,
                                                   CALL_NO_REQUEST_ID, true};

struct reading {
    const struct lapse_audit_callbacks *callbacks;
    void *arg;
    /* Revisions of the last record and of the last signed head that were delivered to the application. */
    uint64_t seen, head_seen;
};

static void on_message(void *arg, const void *message)
{
    struct reading *reading = arg;
    const struct audit_tail_message *tail = message;
    if (tail->has_record && tail->record.revision > reading->seen) {
        reading->seen = tail->record.revision;
        reading->callbacks->on_record(reading->arg, &tail->record);
    }
    if (tail->has_head && tail->head.revision > reading->head_seen && reading->callbacks->on_head != NULL) {
        reading->head_seen = tail->head.revision;
        reading->callbacks->on_head(reading->arg, &tail->head);
    }
    if (tail->has_lost_point && reading->callbacks->on_lost_point != NULL)
        reading->callbacks->on_lost_point(reading->arg, &tail->lost_point);
}

static lapse_result read_audit_stream(struct lapse_client *client, const struct call_method *method, const void *args,
                                      uint32_t timeout_ms, const struct lapse_audit_callbacks *callbacks, void *arg,
                                      struct lapse_error *error)
{
    struct reading reading = {.callbacks = callbacks, .arg = arg};
    return call_blocking_stream(client, method, args, timeout_ms, on_message, &reading, error);
}

lapse_result lapse_audit_tail(struct lapse_client *client, const struct lapse_audit_tail_args *args,
                              uint32_t timeout_ms, const struct lapse_audit_callbacks *callbacks, void *arg,
                              struct lapse_error *error)
{
    return read_audit_stream(client, &tail_method, args, timeout_ms, callbacks, arg, error);
}

lapse_result lapse_audit_evidence(struct lapse_client *client, const struct lapse_evidence_args *args,
                                  uint32_t timeout_ms, const struct lapse_audit_callbacks *callbacks, void *arg,
                                  struct lapse_error *error)
{
    return read_audit_stream(client, &evidence_method, args, timeout_ms, callbacks, arg, error);
}
