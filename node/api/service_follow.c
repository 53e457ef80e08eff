/* Grants.RevokeAndFollow revokes access and streams the progress of its enforcement.
 *
 *   message --> REVOKE_FOLLOW --answered--> `committed` is sent
 *                                               |
 *              FOLLOW <----when writable--------+<---------------+
 *                 |                                              |
 *                 +--answered: newer progress is sent------------+
 *                 '--answered: `last` is sent, then the status
 *
 * The next message is requested from the core only when the stream is writable. A client that does not read therefore
 * holds no buffered messages, and gets the latest state when it reads again. */
#include <stdlib.h>

#include "base/check.h"
#include "node/api/service_parse.h"
#include "node/api/services.h"
#include "node/edge/edge_internal.h"

struct follow {
    struct edge *edge;
    struct grpc_call *grpc;         /* NULL once the stream is closed. */
    struct core_call *core_request; /* Reused for every call to the core. */
    bool waits;                     /* `core_request` was submitted to the core and has not completed. */
    bool writable;
    bool ended;
    struct admission_entry *entry;
};

static void finish_follow(struct follow *follow, const struct lapse_error *status)
{
    if (follow->ended)
        return;
    follow->ended = true;
    if (follow->grpc != NULL)
        service_finish_call(follow->grpc, status);
}

static void release_follow(struct follow *follow)
{
    if (follow->grpc != NULL || follow->waits)
        return;
    if (follow->entry != NULL)
        admission_end(follow->edge->admission, follow->entry);
    core_call_free(follow->core_request);
    free(follow);
}

static void submit_call(struct follow *follow, enum core_op op)
{
    struct core_call *call = follow->core_request;
    CHECK(!follow->waits);
    call->op = op;
    call->error.code = LAPSE_OK;
    buf_clear(&call->response);
    follow->waits = core_submit(follow->edge->core, call);
    if (follow->waits)
        return;
    (void)lapse_fail(&call->error, LAPSE_RESOURCE_EXHAUSTED,
                     "this node is overloaded: retry later, or use another node");
    finish_follow(follow, &call->error);
}

/* Requests the next progress message from the core, unless the stream has ended, is not writable, or has a request in
 * flight. */
static void request_next(struct follow *follow)
{
    if (follow->grpc != NULL && !follow->ended && !follow->waits && follow->writable)
        submit_call(follow, CORE_FOLLOW);
}

static void on_progress(struct core_call *call)
{
    struct follow *follow = call->owner;
    const bool is_last = call->state.wait.is_last;
    follow->waits = false;
    if (follow->grpc != NULL && !follow->ended && (call->error.code == LAPSE_OK || is_last)) {
        struct blob *message = blob_new(buf_slice(&call->response));
        follow->writable = grpc_call_send(follow->grpc, message);
        blob_unref(message);
    }
    if (call->error.code != LAPSE_OK || is_last)
        finish_follow(follow, &call->error);
    request_next(follow);
    release_follow(follow);
}

static void on_revoked(struct core_call *call)
{
    edge_log_call(call, &call->error);
    call->on_response = on_progress;
    on_progress(call);
}

static lapse_result parse_follow_request(struct core_call *call, struct slice bytes, struct lapse_error *error)
{
    lapse_v1_RevokeAndFollowRequest *message = mem_calloc(1, sizeof *message);
    lapse_result result = proto_decode_zeroed(lapse_v1_RevokeAndFollowRequest_fields, bytes, message, error);
    if (!lapse_is_ok(result))
        ;
    else if (message->which_what == lapse_v1_RevokeAndFollowRequest_revoke_tag)
        result = parse_revoke(call, &message->what.revoke, error);
    else if (message->which_what == lapse_v1_RevokeAndFollowRequest_bulk_revoke_tag)
        result = parse_bulk_revoke(call, &message->what.bulk_revoke, error);
    else
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the request must contain either revoke or bulk_revoke");
    free(message);
    return result;
}

static void on_message(struct grpc_call *grpc, struct slice bytes)
{
    struct edge_connection *connection = edge_connection_of(grpc);
    struct lapse_error error;
    struct follow *follow = mem_calloc(1, sizeof *follow);
    follow->edge = connection->edge;
    follow->grpc = grpc;
    follow->writable = true;
    struct core_call *call = edge_new_call(CORE_REVOKE_FOLLOW, grpc, edge_timeout_of(grpc));
    call->owner = follow;
    call->on_response = on_revoked;
    call->state.wait.is_followed = true;
    follow->core_request = call;
    grpc_call_set_data(grpc, follow);
    lapse_result result = admission_begin(follow->edge->admission, connection->entry, &error);
    if (lapse_is_ok(result)) {
        follow->entry = connection->entry;
        struct buf canonical;
        result = service_normalize_write(grpc, bytes, &canonical, &error);
        if (lapse_is_ok(result))
            result = parse_follow_request(follow->core_request, buf_slice(&canonical), &error);
        buf_free(&canonical);
        grpc_call_set_id(grpc, follow->core_request->request_id);
    }
    if (lapse_is_ok(result)) {
        submit_call(follow, CORE_REVOKE_FOLLOW);
        return;
    }
    edge_log_call(follow->core_request, &error);
    finish_follow(follow, &error);
}

static void on_writable(struct grpc_call *grpc)
{
    struct follow *follow = grpc_call_data(grpc);
    follow->writable = true;
    request_next(follow);
}

static void on_close(struct grpc_call *grpc)
{
    struct follow *follow = grpc_call_data(grpc);
    if (follow->waits)
        core_call_abandon(follow->core_request);
    follow->grpc = NULL;
    release_follow(follow);
}

const struct grpc_method *service_follow_methods(size_t *n)
{
    static const struct grpc_method methods[] = {{.path = "/lapse.v1.Grants/RevokeAndFollow",
                                                  .server_streams = true,
                                                  .on_message = on_message,
                                                  .on_writable = on_writable,
                                                  .on_close = on_close}};
    *n = ARRAY_LEN(methods);
    return methods;
}
