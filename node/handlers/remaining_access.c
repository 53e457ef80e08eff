/* Lists the access that remains close to a revocation or lock, as far as the caller may read it. */
#include "base/check.h"
#include "base/shell.h"
#include "node/handlers/handlers_internal.h"
#include "proto/model.h"
#include "store/remaining_access.h"

struct remaining_list {
    const struct core_call *call;
    struct wire_writer writer;
    struct grant_id listed[LIMIT_REMAINING_GRANTS];
    uint32_t n;
    bool has_hidden; /* The search has found a grant that the caller may not read. */
};

static void append_string(struct buf *buf, struct slice string)
{
    CHECK(lapse_is_ok(buf_append(buf, string.data, string.len)));
}

static void format_command(const char *id, struct slice to_lock, struct buf *command)
{
    CHECK(lapse_is_ok(to_lock.len == 0
                          ? buf_printf(command, "lapse revoke %s", id)
                          : buf_printf(command, "lapse lock resource %s", SHELL_SLICE(to_lock, "RESOURCE"))));
}

static void put_grant(struct wire_writer *writer, const struct grant *grant, struct slice to_lock)
{
    char id[GRANT_ID_TEXT_SIZE];
    struct buf actions, command;
    grant_id_format(grant->id, id);
    buf_init(&actions, LIMIT_OBJECT_BYTES);
    buf_init(&command, LIMIT_OBJECT_BYTES);
    for (uint32_t i = 0; i < grant->n_actions; i++) {
        append_string(&actions, slice_str(i == 0 ? "" : ","));
        append_string(&actions, grant->actions[i]);
    }
    format_command(id, to_lock, &command);
    remaining_grant_put(writer, API_FIELD_REMAINING_ACCESS_GRANTS,
                        &(struct remaining_grant){.grant_id = slice_str(id),
                                                  .subject = grant->subject,
                                                  .resource = grant->resource,
                                                  .actions = buf_slice(&actions),
                                                  .command = buf_slice(&command)});
    buf_free(&actions);
    buf_free(&command);
}

static bool add_grant(void *arg, const struct grant *grant, struct slice to_lock)
{
    struct remaining_list *list = arg;
    if (!core_call_may_see(list->call, grant)) {
        list->has_hidden = true;
        return true;
    }
    for (uint32_t i = 0; i < list->n; i++)
        if (grant_id_compare(list->listed[i], grant->id) == 0)
            return true;
    if (list->n == LIMIT_REMAINING_GRANTS)
        return false;
    list->listed[list->n++] = grant->id;
    put_grant(&list->writer, grant, to_lock);
    return true;
}

/* Returns true if the caller may not read all grants that the search covers. Unless the revoked grant is the caller's
 * own, the result does not depend on whether such grants exist, so that it reveals nothing about them. */
static bool is_restricted(const struct remaining_list *list, const struct barrier *barrier)
{
    const struct core_call *call = list->call;
    struct grant grant;
    return !core_call_sees_all(call) &&
           (list->has_hidden || !store_get(core_call_store(call), barrier->grant, &grant) ||
            !slice_equal(grant.subject, slice_str(call->principal)));
}

lapse_result remaining_access_append(struct core_call *call, const struct barrier *barrier)
{
    static const char *const reasons[] = {
        [REMAINING_COMPLETE] = "",
        [REMAINING_TRUNCATED] = "there are too many grants to search or to list; use `lapse list` with a filter",
        [REMAINING_UNKNOWN] = "the revocation is still in progress, or its grants are no longer stored",
        [REMAINING_SELECTED] = "a bulk revocation is in progress, and has not reached all grants for this access yet",
        [REMAINING_OTHER_POINTS] = "the lock revokes no grant, and does not affect other enforcement points",
    };
    struct remaining_list list = {.call = call, .writer = wire_writer(&call->response)};
    const size_t mark = wire_begin(&list.writer, API_FIELD_GET_BARRIER_RESPONSE_REMAINING);
    const enum remaining_result result =
        store_barrier_remaining(core_call_store(call), barrier->id, call->time_ms, add_grant, &list);
    const struct slice reason =
        slice_str(is_restricted(&list, barrier) ? "you may not read all related grants" : reasons[result]);
    remaining_access_write(&list.writer,
                           &(struct remaining_access){.complete = reason.len == 0, .incomplete_reason = reason});
    wire_end(&list.writer, mark);
    return proto_written(&list.writer);
}
