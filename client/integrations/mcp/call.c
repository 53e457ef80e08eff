/* Handles an AI agent's messages and the life cycle of a call. core_internal.h has the state diagram. */
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "client/integrations/mcp/core_internal.h"
#include "client/integrations/mcp/limits.h"

static const struct mcp_server_ops *server_of(const struct mcp_call *call)
{
    return call->session->core->options.server_ops;
}

void mcp_call_set_state(struct mcp_call *call, enum call_state state)
{
    call->state = state;
    call->since_ms = clock_boot_ms();
    if (call->has_permit)
        mcp_authz_set_running(call->authz, state == CALL_RUNNING);
}

bool mcp_call_may_pass(const struct mcp_call *call)
{
    return call->state == CALL_RUNNING && (!call->has_permit || mcp_authz_may_pass(call->authz));
}

struct lapse_guard_session_status mcp_call_get_status(const struct mcp_call *call)
{
    return call->has_permit ? mcp_authz_get_status(call->authz)
                            : (struct lapse_guard_session_status){.left_ms = INT64_MAX};
}

json_t *mcp_call_cancellation(const struct mcp_call *call)
{
    json_t *message = json_pack("{s:s, s:s, s:{s:I, s:s}}", "jsonrpc", "2.0", "method", "notifications/cancelled",
                                "params", "requestId", call->number, "reason",
                                call->access_ended ? "Lapse has stopped the call" : "the AI agent cancelled the call");
    CHECK(message != NULL);
    return message;
}

json_t *mcp_call_headers(const struct mcp_call *call)
{
    return call->request.headers;
}

bool mcp_call_hold(struct mcp_call *call, size_t bytes)
{
    struct subject_usage *share = call->session->share;
    share->held = share->held - call->held + bytes;
    call->held = bytes;
    return bytes == 0 || share->held <= LIMIT_MCP_AGENT_BYTES;
}

void **mcp_call_data(struct mcp_call *call)
{
    return &call->data;
}

/* --- Completing calls --------------------------------------------------------------------------------------------- */

/* A model reads a tool's result, whereas a JSON-RPC error becomes an exception in the program that hosts the model. */
static json_t *failure_new(const struct mcp_message *request, const char *text)
{
    return strcmp(request->method, "tools/call") == 0 ? mcp_tool_error_new(request->id, text)
                                                      : mcp_error_new(request->id, MCP_REFUSED, "%s", text);
}

void mcp_call_respond(struct mcp_call *call, json_t *response)
{
    const struct mcp_session *session = call->session;
    bool awaited = call->awaited;
    call->awaited = false;
    CHECK(json_object_set(response, "id", call->request.id) == 0);
    if (awaited)
        session->front->send(session->owner, call->route, response, true);
    json_decref(response);
}

void mcp_call_fail(struct mcp_call *call, const char *text)
{
    if (call->awaited)
        mcp_call_respond(call, failure_new(&call->request, text));
}

void mcp_call_release(struct mcp_call *call)
{
    if (call->sent)
        server_of(call)->forget(call->session->link, call);
    call->sent = false;
    call->data = NULL;
    (void)mcp_call_hold(call, 0);
}

static void drop_request(struct mcp_call *call)
{
    call->session->share->bytes -= call->request.weight;
    json_decref(call->request.id);
    json_decref(call->progress_token);
    call->progress_token = NULL;
    mcp_message_free(&call->request);
}

const char *mcp_call_advisory(const struct mcp_call *call)
{
    return call->agent.advisory != NULL ? call->agent.advisory : *call->session->core->options.advisory;
}

void mcp_call_finish(struct mcp_call *call, enum lapse_tool_call_outcome verdict)
{
    struct mcp_session *session = call->session;
    CHECK(!call->awaited);
    mcp_lookup_continue(call, NULL);
    mcp_call_release(call);
    if (call->has_permit) {
        const char *advisory = mcp_call_advisory(call);
        if (call->has_run) {
            mcp_call_retain(call, verdict, advisory);
        } else {
            if (call->report == REPORT_FINAL)
                verdict = LAPSE_TOOL_CALL_CANCEL_REQUESTED;
            else
                mcp_authz_close_sessions(call->authz, verdict, advisory);
            session->core->verdicts[verdict]++;
        }
        session->may_have_stale_call |= call->access_ended && verdict == LAPSE_TOOL_CALL_CANCEL_REQUESTED;
    } else if (call->request.treatment == MCP_GUARDED) {
        session->core->calls_refused++;
    }
    mcp_authz_free(call->authz);
    if (session->front == NULL)
        async_notify_send(&session->core->notify);
    TAILQ_REMOVE(&session->calls, call, in_session);
    HASH_DEL(session->core->calls, call);
    session->share->calls--;
    session->core->n_calls--;
    drop_request(call);
    json_decref(call->arguments);
    json_decref(call->list);
    free(call);
    mcp_session_check_retained(session);
    call_record_clear_if_idle(session->core->options.call_record, session->core->options.point->guard);
}

void mcp_call_cancel(struct mcp_call *call, bool enforce)
{
    call->awaited = false;
    if (!call->sent) {
        mcp_call_finish(call, call->state == CALL_AUTHORIZING ? LAPSE_TOOL_CALL_NOT_SENT : LAPSE_TOOL_CALL_COMPLETED);
    } else if (call->state == CALL_RUNNING || (call->state == CALL_CANCELLED && enforce)) {
        mcp_call_set_state(call, enforce ? CALL_STOPPING : CALL_CANCELLED);
        call->has_run |= server_of(call)->stop(call->session->link, call, enforce);
    }
}

void mcp_call_end_access(struct mcp_call *call, const char *text)
{
    call->access_ended = true;
    mcp_call_fail(call, text);
    mcp_call_cancel(call, call->has_permit);
}

void mcp_call_abandon(struct mcp_call *call)
{
    mcp_call_cancel(call, false);
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

/* Forwards the request under an ID that the core assigns, because all clients count their IDs from 0 and may share a
 * server process. */
static void send_request(struct mcp_call *call)
{
    struct mcp_message *request = &call->request;
    json_t *meta = json_object_get(request->params, "_meta");
    call->number = ++call->session->core->number;
    call->progress_token = json_incref(json_object_get(meta, "progressToken"));
    CHECK(json_object_set_new(request->json, "id", json_integer(call->number)) == 0);
    if (call->progress_token != NULL)
        CHECK(json_object_set_new(meta, "progressToken", json_integer(call->number)) == 0);
    mcp_capabilities_trim(json_object_get(meta, "io.modelcontextprotocol/clientCapabilities"));
    if (request->treatment == MCP_LISTEN)
        (void)json_object_del(json_object_get(request->params, "notifications"), "resourceSubscriptions");
    if (request->treatment == MCP_HANDSHAKE) {
        json_t *requested = json_object_get(request->params, "protocolVersion");
        mcp_capabilities_trim(json_object_get(request->params, "capabilities"));
        if (json_is_string(requested) && mcp_version_find(json_string_value(requested)) == NULL)
            CHECK(json_string_set(requested, MCP_VERSION_OLD) == 0);
    }
    if (strcmp(request->method, "initialize") == 0)
        call->session->initialized = false;
    mcp_call_set_state(call, CALL_RUNNING);
    call->sent = true;
    mcp_session_send(call->session, call, request->json);
}

static void refuse_call(struct mcp_call *call, const char *text)
{
    mcp_call_fail(call, text);
    mcp_call_finish(call, LAPSE_TOOL_CALL_NOT_SENT);
}

static void on_authz_response(void *arg, const struct mcp_authz_response *response)
{
    struct mcp_call *call = arg;
    call->has_permit = response->outcome == MCP_PERMITTED;
    call->session->is_admitted |= call->has_permit;
    if (response->outcome == MCP_UNLESS_UNKNOWN)
        mcp_lookup_start(call);
    else if (!call->has_permit)
        refuse_call(call, response->text);
    else if (!call_record_mark(call->session->core->options.call_record))
        refuse_call(call,
                    "The call was not made, because the gateway cannot write to its state directory. Tell your user.");
    else if (mcp_authz_may_pass(call->authz))
        send_request(call);
    /* If the call has already lost access, the guard's termination callback is pending and will supply the reason. */
}

static void on_admission(void *arg, const struct mcp_authz_response *response)
{
    struct mcp_call *call = arg;
    if (response->outcome != MCP_PERMITTED) {
        refuse_call(call, response->text);
        return;
    }
    mcp_authz_free(call->authz);
    call->authz = NULL;
    call->session->is_admitted = true;
    send_request(call);
}

static void request_access(struct mcp_call *call)
{
    const struct mcp_message *request = &call->request;
    json_t *ref = json_object_get(request->params, "ref"), *named = ref != NULL ? ref : request->params;
    const struct mcp_authz_request authz_request = {.agent = &call->agent,
                                                    .kind = strcmp(request->method, "tools/call") == 0 ? MCP_TOOL
                                                            : json_object_get(named, "uri") != NULL    ? MCP_RESOURCE
                                                                                                       : MCP_PROMPT,
                                                    .params = named,
                                                    .data = (void *)call->serial,
                                                    .dry_run = ref != NULL};
    if (request->version != NULL)
        call->arguments = json_copy(json_object_get(request->params, "arguments"));
    mcp_call_set_state(call, CALL_AUTHORIZING);
    call->authz = mcp_access_authorize(call->session->core->options.access, &authz_request, on_authz_response, call);
}

/* Finds the call that this message continues. From MCP_VERSION_NEW on, a server requests input or a header in its
 * response, and the client then calls again. Both rounds count as one call and one use of the grant, so the retry runs
 * under the permit of the first round. */
static struct mcp_call *find_repeated(struct mcp_session *session, const struct mcp_agent *agent,
                                      const struct mcp_message *message)
{
    struct mcp_call *call;
    json_t *arguments = json_object_get(message->params, "arguments");
    if (message->treatment != MCP_GUARDED || message->version == NULL)
        return NULL;
    TAILQ_FOREACH (call, &session->calls, in_session)
        if (call->state == CALL_REPEATING && call->rounds < LIMIT_MCP_ROUNDS &&
            strcmp(call->request.method, message->method) == 0 && strcmp(call->request.name, message->name) == 0 &&
            (arguments == call->arguments || json_equal(arguments, call->arguments)) &&
            memcmp(call->agent.certificate_sha256, agent->certificate_sha256, sizeof agent->certificate_sha256) == 0 &&
            strcmp(call->agent.address, agent->address) == 0 && mcp_authz_may_pass(call->authz))
            break;
    return call;
}

/* Returns false if a limit allows no further request of this size, or no further call. */
static bool has_capacity(const struct mcp_session *session, const struct mcp_message *message, bool is_new_call)
{
    const struct mcp_core *core = session->core;
    return (!is_new_call ||
            (session->share->calls < core->options.calls_per_agent && core->n_calls < LIMIT_MCP_CALLS)) &&
           session->share->bytes + message->weight <= LIMIT_MCP_AGENT_BYTES;
}

static struct mcp_call *call_new(struct mcp_session *session, const struct mcp_agent *agent)
{
    struct mcp_core *core = session->core;
    struct mcp_call *call = mem_calloc(1, sizeof *call);
    call->session = session;
    call->serial = ++core->serial;
    call->agent = *agent;
    TAILQ_INSERT_HEAD(&session->calls, call, in_session);
    HASH_ADD(hh, core->calls, serial, sizeof call->serial, call);
    session->share->calls++;
    core->n_calls++;
    return call;
}

static void keep_request(struct mcp_call *call, const struct mcp_message *message)
{
    call->request = *message;
    json_incref(message->json);
    json_incref(message->headers);
    json_incref(message->id);
    call->session->share->bytes += message->weight;
    call->rounds++;
}

struct mcp_call *mcp_call_send_own(struct mcp_session *session, const struct mcp_agent *agent,
                                   const struct mcp_message *message)
{
    if (!has_capacity(session, message, true))
        return NULL;
    struct mcp_call *call = call_new(session, agent);
    keep_request(call, message);
    send_request(call);
    return call;
}

static struct mcp_dispatch_result handle_request(struct mcp_session *session, const struct mcp_agent *agent,
                                                 const struct mcp_message *message, void *route)
{
    struct mcp_core *core = session->core;
    struct mcp_call *call = find_repeated(session, agent, message);
    bool repeats = call != NULL;
    if (!has_capacity(session, message, !repeats)) {
        core->messages_refused++;
        return (struct mcp_dispatch_result){
            .response = failure_new(message, "The call was not made, because too many calls are in "
                                             "progress at the gateway. Retry after some have finished.")};
    }
    if (repeats) {
        /* Forward the checked arguments, from which the AI agent's reason has been removed. */
        json_t *checked = json_object_get(call->request.params, "arguments");
        if (checked != NULL)
            CHECK(json_object_set(message->params, "arguments", checked) == 0);
        (void)json_object_del(json_object_get(message->params, "_meta"), MCP_REASON_META);
        (void)json_object_del(json_object_get(message->params, "_meta"), MCP_TICKET_META);
        drop_request(call);
    } else {
        call = call_new(session, agent);
    }
    keep_request(call, message);
    call->route = route;
    call->awaited = true;
    if (session->presence == MCP_DISCONNECTED)
        session->presence = MCP_PRESENCE_UNKNOWN;
    if (message->treatment == MCP_GUARDED && !repeats) {
        request_access(call);
    } else if (core->options.server_ops->starts_processes && !session->is_admitted && !agent->has_token) {
        mcp_call_set_state(call, CALL_AUTHORIZING);
        call->authz = mcp_access_admit(core->options.access, agent, on_admission, call);
    } else {
        send_request(call);
    }
    call->request.weight += mcp_authz_size(call->authz);
    session->share->bytes += mcp_authz_size(call->authz);
    return (struct mcp_dispatch_result){.call = call};
}

/* --- Other messages ----------------------------------------------------------------------------------------------- */

static void handle_cancellation(struct mcp_session *session, const struct mcp_message *message)
{
    struct mcp_call *call;
    TAILQ_FOREACH (call, &session->calls, in_session)
        if (call->awaited && json_equal(call->request.id, json_object_get(message->params, "requestId")))
            break;
    if (call == NULL)
        return;
    session->front->dismiss(session->owner, call->route);
    mcp_call_cancel(call, false);
}

/* Handles the AI agent's response to a request from the server. The response lets a tool continue, so it is forwarded
 * only while the call that caused the request has access. */
static void handle_response(struct mcp_session *session, const struct mcp_message *message)
{
    for (uint32_t i = 0; i < session->n_server_requests; i++) {
        const struct server_request request = session->server_requests[i];
        if (request.number != json_integer_value(message->id))
            continue;
        session->server_requests[i] = session->server_requests[--session->n_server_requests];
        const struct mcp_call *call = mcp_core_find_call(session->core, request.call);
        json_t *response = json_copy(message->json);
        CHECK(json_object_set_new(response, "id", request.id) == 0);
        if (request.call == 0 || (call != NULL && mcp_call_may_pass(call)))
            mcp_session_send(session, NULL, response);
        json_decref(response);
        return;
    }
}

struct mcp_dispatch_result mcp_session_dispatch(struct mcp_session *session, const struct mcp_agent *presented,
                                                const struct mcp_message *message, void *route)
{
    struct mcp_core *core = session->core;
    struct lapse_error error;
    if (presented != NULL)
        session->agent = *presented;
    if (message->treatment == MCP_CANCEL) {
        handle_cancellation(session, message);
        return (struct mcp_dispatch_result){0};
    }
    lapse_result result = mcp_access_identify(core->options.access, &session->agent, &error);
    if (lapse_is_ok(result) && (session->gone || core->stopping))
        result = lapse_fail(&error, LAPSE_UNAVAILABLE, "This session is closed. Please reconnect.");
    if (!lapse_is_ok(result))
        return (struct mcp_dispatch_result){
            .response = message->form == MCP_REQUEST ? failure_new(message, error.message) : NULL};
    if (message->form == MCP_RESPONSE) {
        handle_response(session, message);
    } else if (message->treatment == MCP_UNKNOWN) {
        core->messages_refused++;
        if (message->form == MCP_REQUEST)
            return (struct mcp_dispatch_result){
                .response = mcp_error_new(message->id, MCP_METHOD_NOT_FOUND,
                                          "the gateway rejects the method %s, because it cannot check access for it",
                                          message->method)};
    } else if (message->form == MCP_REQUEST) {
        return handle_request(session, &session->agent, message, route);
    } else if (!session->initialized) {
        /* Forward notifications/initialized without its params. Forward it only once, because no limit applies to
         * notifications. */
        session->initialized = true;
        json_t *bare = json_pack("{s:s, s:s}", "jsonrpc", "2.0", "method", message->method);
        mcp_session_send(session, NULL, bare);
        json_decref(bare);
    }
    return (struct mcp_dispatch_result){0};
}
