/* Handles the server's messages and decides whether they reach the AI agent. All output of a call (progress, log lines,
 * requests and its result) is forwarded only while the call has access. */
#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/fair_queue.h"
#include "client/integrations/mcp/core_internal.h"
#include "client/integrations/mcp/json_exact.h"
#include "proto/grant/reasons.h"
#include "client/integrations/mcp/limits.h"

#define META_SUBSCRIPTION "io.modelcontextprotocol/subscriptionId"

static bool string_equals(const json_t *value, const char *text)
{
    return json_is_string(value) && strcmp(json_string_value(value), text) == 0;
}

static struct mcp_call *call_by_number(struct mcp_session *session, const json_t *number)
{
    struct mcp_call *call;
    TAILQ_FOREACH (call, &session->calls, in_session)
        if (call->sent && json_exact_equals(number, call->number))
            break;
    return call;
}

/* Restores the AI agent's subscription ID in `holder`, which is a result or the params of a notification. */
static void restore_subscription(const struct mcp_call *call, json_t *holder)
{
    json_t *meta = json_object_get(holder, "_meta");
    if (json_object_get(meta, META_SUBSCRIPTION) != NULL)
        CHECK(json_object_set(meta, META_SUBSCRIPTION, call->request.id) == 0);
}

/* --- Responses ---------------------------------------------------------------------------------------------------- */

static void fail_without_response(struct mcp_call *call, enum mcp_stop_outcome stop_outcome, const char *reason)
{
    char text[600];
    (void)snprintf(text, sizeof text, "The gateway received no result from the MCP server: %.400s. %s", reason,
                   stop_outcome == MCP_STOP_UNSENT ? "The call was not made." : "The call may have had an effect.");
    mcp_call_fail(call, text);
}

static void on_listed(void *arg)
{
    struct mcp_call *call = arg;
    mcp_call_respond(call, json_incref(call->list));
    mcp_call_finish(call, LAPSE_TOOL_CALL_COMPLETED);
}

/* Returns false if the server has chosen a version that the gateway does not support. */
static bool handle_initialize_result(struct mcp_call *call, json_t *result)
{
    json_t *offered = json_object_get(result, "supportedVersions");
    mcp_capabilities_trim(json_object_get(result, "capabilities"));
    for (size_t i = json_array_size(offered); i-- > 0;)
        if (mcp_version_find(json_string_value(json_array_get(offered, i))) == NULL)
            CHECK(json_array_remove(offered, i) == 0);
    if (strcmp(call->request.method, "initialize") != 0)
        return true;
    call->session->version = mcp_version_find(json_string_value(json_object_get(result, "protocolVersion")));
    return call->session->version != NULL;
}

/* Returns true if the call cannot be running after this error. A relay or a proxy also sends an error when it stops
 * waiting for the server, so a remote call has ended only if the error rejects the request. */
static bool error_proves_end(const struct mcp_call *call, json_int_t code)
{
    const struct mcp_core_options *options = &call->session->core->options;
    if (!call->has_permit || (options->server_ops->kill != NULL && !options->is_relayed))
        return true;
    return (code >= MCP_INVALID_PARAMS && code <= MCP_INVALID_REQUEST) ||
           (code >= MCP_UNSUPPORTED_VERSION && code <= MCP_HEADER_MISMATCH) || code == MCP_PARSE_ERROR ||
           code == MCP_RESOURCE_NOT_FOUND || code == MCP_ELICITATION_REQUIRED;
}

static void handle_response(struct mcp_call *call, json_t *response)
{
    struct mcp_core *core = call->session->core;
    json_t *result = json_object_get(response, "result"), *type = json_object_get(result, "resultType");
    const json_int_t code = json_integer_value(json_object_get(json_object_get(response, "error"), "code"));
    /* Some servers respond to a cancellation with an immediate error while the tool keeps running. */
    const bool has_ended = json_is_object(result) || (call->state == CALL_RUNNING && error_proves_end(call, code));
    /* A completion only suggests values for an argument, so it leaves no job. */
    call->has_run = call->has_permit && core->options.server_ops->kill != NULL &&
                    (!has_ended || strcmp(call->request.method, "completion/complete") != 0);
    if (string_equals(type, "task") || json_is_object(json_object_get(result, "task"))) {
        fail_without_response(
            call, MCP_STOP_UNKNOWN,
            "the server converted the call into an asynchronous task, which the gateway cannot track");
        call->has_run = call->has_run && !core->options.is_relayed;
        mcp_call_finish(call, call->has_run ? LAPSE_TOOL_CALL_COMPLETED : LAPSE_TOOL_CALL_CANCEL_REQUESTED);
        return;
    }
    if (!mcp_call_may_pass(call)) {
        const char *reason = mcp_call_get_status(call).end_reason;
        core->messages_dropped++;
        mcp_call_fail(
            call, reason != NULL && reason_point_failure(reason) != NULL
                      ? "Lapse has withheld the result of this call, because the gateway cannot check access now. The "
                        "call has had its effect. Do not repeat it."
                      : "Lapse has withheld the result of this call, because access has ended. The call has had its "
                        "effect. Do not repeat it or look for another way. Tell the person you work for.");
        if (has_ended)
            mcp_call_finish(call, LAPSE_TOOL_CALL_COMPLETED);
        return;
    }
    if (!has_ended) {
        mcp_call_respond(call, json_incref(response));
        mcp_call_cancel(call, false);
        return;
    }
    mcp_call_release(call);
    if (call->lookup_for != 0) {
        mcp_lookup_continue(call, result);
        mcp_call_finish(call, LAPSE_TOOL_CALL_COMPLETED);
        return;
    }
    restore_subscription(call, result);
    /* The result is specific to this AI agent and this moment, so it must not be cached. */
    if (json_object_get(result, "cacheScope") != NULL || json_object_get(result, "ttlMs") != NULL)
        CHECK(json_object_update_new(result, json_pack("{s:s, s:i}", "cacheScope", "private", "ttlMs", 0)) == 0);
    if (call->request.treatment == MCP_LIST && result != NULL) {
        mcp_call_set_state(call, CALL_LISTING);
        call->list = json_incref(response);
        call->authz = mcp_access_list(core->options.access, &call->agent, result, on_listed, call);
        return;
    }
    if (call->request.treatment == MCP_HANDSHAKE && result != NULL && !handle_initialize_result(call, result))
        mcp_call_fail(call, "The MCP server uses a protocol version that the gateway does not support. Upgrade Lapse.");
    mcp_call_respond(call, json_incref(response));
    if (call->has_permit && call->request.version != NULL &&
        (string_equals(type, "input_required") || code == MCP_HEADER_MISMATCH))
        mcp_call_set_state(call, CALL_REPEATING);
    else
        mcp_call_finish(call, LAPSE_TOOL_CALL_COMPLETED);
}

/* --- Requests and notifications ----------------------------------------------------------------------------------- */

/* Attributes a message that names no call to the newest running call. Returns NULL unless all calls that could have
 * caused it still have access. */
static struct mcp_call *likely_cause(struct mcp_session *session)
{
    struct mcp_call *call, *found = NULL;
    /* A cancelled call may still be running after its grant has expired. */
    if (session->n_unfinished > 0 && !mcp_authz_may_pass(session->retained.authorizations))
        return NULL;
    TAILQ_FOREACH (call, &session->calls, in_session) {
        if (call->has_permit && !mcp_authz_may_pass(call->authz))
            return NULL;
        if (found == NULL && call->has_permit && call->state == CALL_RUNNING)
            found = call;
    }
    return session->may_have_stale_call ? NULL : found;
}

/* Returns true for a message that reveals none of the server's data and needs no grant. */
static bool is_harmless(const json_t *method)
{
    static const char *const methods[] = {"ping",
                                          "notifications/cancelled",
                                          "notifications/tools/list_changed",
                                          "notifications/prompts/list_changed",
                                          "notifications/resources/list_changed",
                                          "notifications/subscriptions/acknowledged"};
    for (size_t i = 0; i < ARRAY_LEN(methods); i++)
        if (string_equals(method, methods[i]))
            return true;
    return false;
}

/* Assigns the server's request an ID from the core. Returns false if too many are pending. */
static bool track_server_request(struct mcp_session *session, const struct mcp_call *call, json_t *message)
{
    for (uint32_t i = session->n_server_requests; i-- > 0;) {
        struct server_request *old = &session->server_requests[i];
        if (old->call != 0 && mcp_core_find_call(session->core, old->call) == NULL) {
            json_decref(old->id);
            *old = session->server_requests[--session->n_server_requests];
        }
    }
    if (session->n_server_requests == LIMIT_MCP_SERVER_REQUESTS)
        return false;
    ARRAY_GROW(session->server_requests, session->n_server_requests, session->server_requests_capacity);
    const struct server_request request = {.number = ++session->core->number,
                                           .id = json_incref(json_object_get(message, "id")),
                                           .call = call == NULL ? 0 : call->serial};
    session->server_requests[session->n_server_requests++] = request;
    CHECK(json_object_set_new(message, "id", json_integer(request.number)) == 0);
    return true;
}

/* Handles the server's cancellation of its own request. Returns false if no pending request has this ID. */
static bool cancel_server_request(struct mcp_session *session, json_t *params)
{
    for (uint32_t i = 0; i < session->n_server_requests; i++) {
        struct server_request *request = &session->server_requests[i];
        if (!json_equal(request->id, json_object_get(params, "requestId")))
            continue;
        CHECK(json_object_set_new(params, "requestId", json_integer(request->number)) == 0);
        (void)json_object_del(params, "reason");
        json_decref(request->id);
        *request = session->server_requests[--session->n_server_requests];
        return true;
    }
    return false;
}

static bool forward_message(struct mcp_session *session, struct mcp_call *call, json_t *message)
{
    struct lapse_error error;
    json_t *method = json_object_get(message, "method"), *params = json_object_get(message, "params");
    json_t *subscription = json_object_get(json_object_get(params, "_meta"), META_SUBSCRIPTION);
    bool harmless = is_harmless(method), progress = string_equals(method, "notifications/progress");
    if (string_equals(method, "roots/list")) /* see mcp_capabilities_trim */
        return false;
    if (progress || subscription != NULL) {
        call = call_by_number(session, progress ? json_object_get(params, "progressToken") : subscription);
        if (call == NULL || (progress && json_object_set(params, "progressToken", call->progress_token) != 0))
            return false;
        restore_subscription(call, params);
    } else if (call == NULL && !harmless) {
        call = likely_cause(session);
    }
    bool guarded = call != NULL && call->has_permit;
    if (session->front == NULL || (call != NULL && !mcp_call_may_pass(call)) || !(guarded || harmless) ||
        (!guarded && !lapse_is_ok(mcp_access_identify(session->core->options.access, &session->agent, &error))))
        return false;
    if (json_object_get(message, "id") != NULL && !track_server_request(session, call, message))
        return false;
    if (string_equals(method, "notifications/cancelled") && !cancel_server_request(session, params))
        return false;
    session->front->send(session->owner, call == NULL ? NULL : call->route, message, false);
    return true;
}

static void handle_message(struct mcp_session *session, struct mcp_call *call, struct slice text)
{
    json_t *message = mcp_message_read(text), *id = json_object_get(message, "id");
    /* Drop a message whose ID is an object or an array. JSON-RPC forbids that, and a refusal would echo the ID. */
    if (json_is_object(id) || json_is_array(id)) {
        session->core->messages_dropped++;
    } else if (json_is_string(json_object_get(message, "method"))) {
        if (!forward_message(session, call, message)) {
            session->core->messages_dropped++;
            /* Respond with an error, because the tool would otherwise wait forever. */
            json_t *refusal =
                id == NULL ? NULL : mcp_error_new(id, MCP_REFUSED, "the gateway did not forward this request");
            if (refusal != NULL && !session->gone)
                mcp_session_send(session, NULL, refusal);
            json_decref(refusal);
        }
    } else {
        /* On a call's own stream, an error may lack the ID. */
        bool fails = json_is_object(json_object_get(message, "error"));
        struct mcp_call *responded_call =
            fails && (id == NULL || json_is_null(id)) ? call : call_by_number(session, id);
        if (responded_call != NULL && fails != json_is_object(json_object_get(message, "result")))
            handle_response(responded_call, message);
        else
            session->core->messages_dropped++;
    }
    json_decref(message);
}

bool mcp_session_has_time(const struct mcp_session *session)
{
    return mcp_access_has_time(session->core->options.access, fair_queue_owner(slice_str(session->share->subject)));
}

/* The AI agent is charged for the server's messages, because its calls determine their size. */
bool mcp_server_message(struct mcp_session *session, struct mcp_call *call, struct slice text)
{
    const int64_t began_us = clock_boot_us();
    const bool fits = mcp_message_count_values(text) <= LIMIT_MCP_RESULT_VALUES;
    if (fits)
        handle_message(session, call, text);
    mcp_access_charge(session->core->options.access, fair_queue_owner(slice_str(session->share->subject)), began_us);
    return fits;
}

/* --- Calls without a response ------------------------------------------------------------------------------------- */

void mcp_server_stalled(struct mcp_call *call, const char *reason)
{
    fail_without_response(call, MCP_STOP_UNKNOWN, reason);
    mcp_call_set_state(call, CALL_STOPPING);
    if (call->has_permit)
        mcp_authz_report_failure(call->authz, reason);
}

void mcp_server_stopped(struct mcp_call *call, enum mcp_stop_outcome stop_outcome, const char *reason)
{
    const bool has_earlier_round = call->rounds > 1;
    fail_without_response(call, has_earlier_round ? MCP_STOP_UNKNOWN : stop_outcome, reason);
    const enum lapse_tool_call_outcome if_unsent =
        has_earlier_round ? LAPSE_TOOL_CALL_COMPLETED : LAPSE_TOOL_CALL_NOT_SENT;
    mcp_call_finish(call, stop_outcome == MCP_STOP_UNSENT ? if_unsent
                          : stop_outcome == MCP_STOP_DEAD ? LAPSE_TOOL_CALL_KILLED
                                                          : LAPSE_TOOL_CALL_CANCEL_REQUESTED);
}

void mcp_server_gone(struct mcp_session *session, enum mcp_stop_outcome stop_outcome, const char *reason)
{
    bool known = session->gone;
    session->gone = true;
    for (struct mcp_call *call = TAILQ_FIRST(&session->calls), *next; call != NULL; call = next) {
        next = TAILQ_NEXT(call, in_session);
        if (call->sent) {
            mcp_server_stopped(call, stop_outcome, reason);
        } else {
            mcp_call_fail(call, "The MCP server closed this session, so the call was not made. Please reconnect.");
            mcp_call_cancel(call, false);
        }
    }
    if (!known && session->front != NULL)
        session->front->gone(session->owner);
}
