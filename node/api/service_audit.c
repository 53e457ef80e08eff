/* lapse.v1.Audit serves the records of this node's database (node/audit/audit.h).
 *
 *   message --> core: caller's roles, latest revision --> audit: job --completed--> reply (Query, Head)
 *                  ^                                        ^   |
 *                  |                                        |   v
 *                  +-- periodic recheck of the roles        +-- messages (Tail, Evidence), when writable
 *
 * The core first does a quorum read, and the job waits until the audit database has the revision of that read. The
 * response therefore includes everything that was acknowledged before the call. A stream requests its next chunk of
 * records only when it is writable. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/wire.h"
#include "node/api/service_parse.h"
#include "node/api/services.h"
#include "node/audit/audit.h"
#include "node/calls/denials.h"
#include "node/edge/edge_internal.h"
#include "node/limits.h"
#include "node/shared/shares.h"
#include "proto/api/codec.h"
#include "proto/api/metadata.h"
#include "proto/command/command.h"
#include "proto/lapse/v1/audit.pb.h"

/* Maximum time for which a caller can read after losing its role. A role that comes from a grant is rechecked before
 * each chunk of records. */
#define RECHECK_US (5ll * 1000 * 1000)
#define STREAM_RECORDS 1000u

struct audit_call {
    struct edge *edge;
    struct grpc_call *grpc;         /* NULL once the stream is closed. */
    struct core_call *core_request; /* Reused for every call to the core. */
    struct audit_job job;           /* Reused for every request to the audit. */
    bool at_core, at_audit;
    bool opened; /* The job was submitted at least once. */
    /* `job` holds a chunk of records that is sent only after the core has rechecked the caller's roles. */
    bool has_piece;
    bool writable, ended;
    bool from_now; /* Tail: start after the current revision. */
    int64_t checked_us;
    struct admission_entry *entry;
    struct memory_charge reservation;    /* The maximum size of the job's response. */
    lapse_v1_AuditFilter filter;         /* Owns the strings of the job's filter. */
    char requester[LIMIT_PRINCIPAL + 1]; /* Owns the job's viewer if the caller is a reviewer. */
};

static bool is_stream(const struct audit_call *call)
{
    return call->job.op == AUDIT_TAIL || call->job.op == AUDIT_EVIDENCE;
}

static void release_call(struct audit_call *call)
{
    if (call->grpc != NULL || call->at_core || call->at_audit)
        return;
    memory_charge_set(&call->reservation, 0);
    if (call->entry != NULL)
        admission_end(call->edge->admission, call->entry);
    core_call_free(call->core_request);
    audit_job_clear(&call->job);
    free(call);
}

static void finish_call(struct audit_call *call, enum lapse_code code, const char *message)
{
    if (call->ended || call->grpc == NULL)
        return;
    struct lapse_error error;
    (void)lapse_fail(&error, code, "%s", message);
    edge_log_call(call->core_request, &error);
    call->ended = true;
    grpc_call_finish(call->grpc, code, message);
}

/* --- Submission --------------------------------------------------------------------------------------------------- */

static void submit_to_core(struct audit_call *call)
{
    struct core_call *core_request = call->core_request;
    core_request->op = CORE_AUDIT_OPEN;
    core_request->error.code = LAPSE_OK;
    call->at_core = core_submit(call->edge->core, core_request);
    if (!call->at_core)
        finish_call(call, LAPSE_RESOURCE_EXHAUSTED, "this node is overloaded: retry later, or use another node");
}

static void submit_to_audit(struct audit_call *call)
{
    struct audit_job *job = &call->job;
    buf_clear(&job->response);
    /* A node without a quorum receives no records. Wake an idle Tail stream for the periodic recheck of roles, which
     * fails without a quorum and so closes the stream. */
    job->idle_us = call->checked_us + RECHECK_US;
    call->at_audit = audit_submit(core_audit(call->edge->core), job);
    if (call->at_audit)
        return;
    struct lapse_error error;
    (void)share_reject(&error, SHARE_AUDIT, call->core_request->principal,
                       "too many are waiting. Retry when some have completed, or use another node");
    finish_call(call, error.code, error.message);
}

static void request_next_piece(struct audit_call *call)
{
    if (call->grpc != NULL && !call->ended && !call->at_core && !call->at_audit && call->writable)
        submit_to_audit(call);
}

/* --- Responses ---------------------------------------------------------------------------------------------------- */

static void reply_query(struct audit_call *call)
{
    const struct core_call *core_request = call->core_request;
    struct buf out;
    char token[17];
    struct wire_writer writer = wire_writer(&out);
    buf_init(&out, LIMIT_MESSAGE_OUT);
    wire_put_uint(&writer, lapse_v1_QueryResponse_epoch_tag, core_request->epoch);
    wire_put_uint(&writer, lapse_v1_QueryResponse_revision_tag, core_request->revision);
    wire_put_uint(&writer, lapse_v1_QueryResponse_time_ms_tag, (uint64_t)core_request->time_ms);
    bool fits = lapse_is_ok(buf_append(&out, call->job.response.data, call->job.response.len));
    buf_free(&call->job.response);
    memory_charge_set(&call->reservation, 0); /* The connection is charged for the response. */
    if (call->job.more) {
        (void)snprintf(token, sizeof token, "%016" PRIx64, call->job.cursor);
        wire_put_bytes(&writer, lapse_v1_QueryResponse_next_page_token_tag, slice_str(token));
    }
    if (fits && !writer.failed) {
        edge_log_call(core_request, &call->job.error);
        grpc_call_reply(call->grpc, buf_slice(&out));
    } else {
        finish_call(call, LAPSE_RESOURCE_EXHAUSTED, "the response is too large: request a smaller page size");
    }
    call->ended = true;
    buf_free(&out);
}

static bool is_complete(const struct audit_call *call)
{
    const struct audit_job *job = &call->job;
    return job->op == AUDIT_EVIDENCE ? !job->more : job->last != 0 && job->cursor > job->last;
}

static void deliver_piece(struct audit_call *call)
{
    call->has_piece = false;
    if (call->grpc == NULL || call->ended)
        return;
    if (call->job.error.code != LAPSE_OK) {
        finish_call(call, call->job.error.code, call->job.error.message);
    } else if (call->job.op == AUDIT_QUERY) {
        reply_query(call);
    } else if (call->job.op == AUDIT_HEAD) {
        grpc_call_reply(call->grpc, buf_slice(&call->job.response));
        call->ended = true;
    } else {
        struct wire_reader list = wire_reader(buf_slice(&call->job.response));
        struct wire_field item;
        while (wire_next(&list, &item)) {
            struct blob *message = blob_new(item.bytes);
            call->writable = grpc_call_send(call->grpc, message);
            blob_unref(message);
        }
        if (is_complete(call))
            finish_call(call, LAPSE_OK, "");
        request_next_piece(call);
    }
}

static void finish_job(struct core_call *core_request)
{
    struct audit_call *call = core_request->owner;
    call->at_audit = false;
    call->has_piece = true;
    bool needs_recheck = call->core_request->roles_until_us != 0 || clock_boot_us() - call->checked_us > RECHECK_US;
    if (call->grpc != NULL && !call->ended && is_stream(call) && needs_recheck)
        submit_to_core(call);
    else
        deliver_piece(call);
    release_call(call);
}

static void on_job_mail(struct mail *mail)
{
    struct audit_call *call = CONTAINER_OF(mail, struct audit_call, job.mail);
    core_call_take_turn(call->core_request, call->edge->turns, finish_job);
}

/* Returns whether the caller may run the job. Auditors and operators read everything. Approvers also read probe
 * results, which concern the access that they approve. Any other caller with a role reads only the records of its own
 * grants. A caller who may close a break-glass review reads that grant's evidence as its requester, while the review is
 * open. A signed head needs no special role, because it reveals nothing about any principal. */
static bool may_read(struct audit_call *call)
{
    const struct core_call *core_request = call->core_request;
    const struct audit_job *job = &call->job;
    const bool is_about_probes = job->op == AUDIT_QUERY && !job->in_force &&
                                 event_types_count(job->filter.types) == 1 &&
                                 event_types_have(job->filter.types, STORE_EVENT_PROBE_RESULT);
    if ((core_request->roles & (ROLE_OPERATOR | ROLE_AUDITOR)) != 0 ||
        ((core_request->roles & ROLE_APPROVER) != 0 && is_about_probes))
        return true;
    const struct slice requester = buf_slice(&core_request->response);
    if (!call->opened) {
        call->job.is_for_reviewer =
            requester.len > 0 && slice_to_cstr(requester, call->requester, sizeof call->requester);
        call->job.viewer = slice_str(job->is_for_reviewer ? call->requester : core_request->principal);
    }
    if (job->is_for_reviewer)
        return requester.len > 0;
    return call->job.op != AUDIT_TAIL && call->job.viewer.len > 0;
}

/* A negative time is relative to now. */
static int64_t resolve_relative_time(int64_t requested_ms, int64_t now_ms)
{
    return requested_ms >= 0 ? requested_ms : requested_ms <= -now_ms ? 1 : now_ms + requested_ms;
}

static void begin_job(struct audit_call *call)
{
    struct audit_filter *filter = &call->job.filter;
    filter->from_ms = resolve_relative_time(filter->from_ms, call->core_request->time_ms);
    filter->to_ms = resolve_relative_time(filter->to_ms, call->core_request->time_ms);
    if (filter->to_ms != 0 && filter->to_ms <= filter->from_ms) {
        finish_call(call, LAPSE_INVALID_ARGUMENT, "filter: to_ms must be after from_ms");
        return;
    }
    call->opened = true;
    call->job.up_to = call->core_request->revision;
    /* A Tail of a fixed range needs no later record, so it also works while the node cannot write. */
    if (call->job.last != 0 && call->job.last < call->job.up_to)
        call->job.up_to = call->job.last;
    if (call->from_now)
        call->job.cursor = call->core_request->revision + 1;
    submit_to_audit(call);
}

static void on_core_response(struct core_call *core_request)
{
    struct audit_call *call = core_request->owner;
    call->at_core = false;
    call->checked_us = clock_boot_us();
    core_request->awaits_reports = false;
    if (core_request->error.code != LAPSE_OK) {
        finish_call(call, core_request->error.code, core_request->error.message);
    } else if (!may_read(call)) {
        static const char message[] = "only operators and auditors may read all audit records. For your own grants, "
                                      "use `lapse evidence` or `lapse audit query`";
        denials_report_call(core_denials(call->edge->core), call->core_request, message);
        finish_call(call, LAPSE_PERMISSION_DENIED, message);
    } else if (call->grpc != NULL && !call->ended && !call->opened) {
        begin_job(call);
    } else {
        deliver_piece(call);
    }
    release_call(call);
}

/* --- Request parsing ---------------------------------------------------------------------------------------------- */

static lapse_result parse_types(const lapse_v1_AuditFilter *message, struct event_types *types,
                                struct lapse_error *error)
{
    for (pb_size_t i = 0; i < message->types_count; i++) {
        if (message->types[i] == 0 || (uint32_t)message->types[i] > STORE_EVENT_LAST)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "filter.types: %" PRIu32 " is not a valid event type",
                              message->types[i]);
        event_types_add(types, message->types[i]);
    }
    return lapse_ok();
}

static lapse_result parse_audit_filter(struct audit_call *call, const lapse_v1_AuditFilter *message,
                                       struct lapse_error *error)
{
    struct audit_filter *filter = &call->job.filter;
    struct grant_id grant;
    call->filter = *message;
    if (message->grant_id[0] != '\0') {
        lapse_result result = parse_grant_id(message->grant_id, &grant, error);
        if (!lapse_is_ok(result))
            return result;
        memcpy(filter->grant, &grant, sizeof filter->grant);
    }
    lapse_result result =
        principal_canonicalize(call->filter.subject, call->core_request->own, "filter.subject", error);
    if (lapse_is_ok(result))
        result = principal_canonicalize(call->filter.actor, call->core_request->own, "filter.actor", error);
    if (!lapse_is_ok(result))
        return result;
    filter->from_ms = message->from_ms;
    filter->to_ms = message->to_ms;
    filter->subject = slice_str(call->filter.subject);
    filter->resource = slice_str(call->filter.resource);
    filter->covering = call->filter.covering;
    filter->actor = slice_str(call->filter.actor);
    return parse_types(message, &filter->types, error);
}

static lapse_result parse_query_request(struct audit_call *call, struct slice bytes, struct lapse_error *error)
{
    lapse_v1_QueryRequest *message = mem_calloc(1, sizeof *message);
    lapse_result result = proto_decode(lapse_v1_QueryRequest_fields, bytes, message, error);
    if (lapse_is_ok(result))
        result = parse_page_size(message->page_size, &call->job.page, error);
    if (lapse_is_ok(result))
        result = parse_page_token(message->page_token, &call->job.cursor, error);
    if (lapse_is_ok(result) && message->has_filter)
        result = parse_audit_filter(call, &message->filter, error);
    call->core_request->awaits_reports = message->page_token[0] == '\0';
    call->job.descending = message->descending;
    call->job.in_force = message->in_force;
    call->job.deadline_us = clock_boot_us() + edge_timeout_of(call->grpc) * 1000;
    free(message);
    return result;
}

static lapse_result parse_tail(struct audit_call *call, struct slice bytes, struct lapse_error *error)
{
    lapse_v1_TailRequest *message = mem_calloc(1, sizeof *message);
    lapse_result result = proto_decode(lapse_v1_TailRequest_fields, bytes, message, error);
    if (lapse_is_ok(result) && message->has_filter)
        result = parse_audit_filter(call, &message->filter, error);
    if (lapse_is_ok(result) && (message->from_revision > INT64_MAX || message->to_revision > INT64_MAX ||
                                (message->to_revision != 0 && message->to_revision < message->from_revision)))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "to_revision must not be less than from_revision");
    call->from_now = message->from_revision == 0;
    call->job.cursor = message->from_revision;
    call->job.last = message->to_revision;
    call->job.page = STREAM_RECORDS;
    call->job.deadline_us = INT64_MAX;
    free(message);
    return result;
}

static lapse_result parse_evidence(struct audit_call *call, struct slice bytes, struct lapse_error *error)
{
    lapse_v1_EvidenceRequest message;
    struct grant_id grant;
    lapse_result result = proto_decode(lapse_v1_EvidenceRequest_fields, bytes, &message, error);
    if (lapse_is_ok(result))
        result = parse_grant_id(message.grant_id, &grant, error);
    if (lapse_is_ok(result)) {
        memcpy(call->job.filter.grant, &grant, sizeof call->job.filter.grant);
        call->core_request->state.get = grant;
    }
    call->job.page = STREAM_RECORDS;
    call->job.deadline_us = clock_boot_us() + edge_timeout_of(call->grpc) * 1000;
    return result;
}

static lapse_result parse_head(struct audit_call *call, struct slice bytes, struct lapse_error *error)
{
    lapse_v1_HeadRequest message;
    call->job.deadline_us = clock_boot_us() + edge_timeout_of(call->grpc) * 1000;
    const lapse_result result = proto_decode(lapse_v1_HeadRequest_fields, bytes, &message, error);
    call->job.allows_unwritten = lapse_is_ok(result) && message.allow_unwritten;
    return result;
}

struct audit_method {
    enum audit_op op;
    lapse_result (*parse)(struct audit_call *call, struct slice bytes, struct lapse_error *error);
};

/* --- gRPC callbacks ----------------------------------------------------------------------------------------------- */

static struct audit_call *new_call(struct grpc_call *grpc, enum audit_op op)
{
    struct audit_call *call = mem_calloc(1, sizeof *call);
    call->edge = edge_connection_of(grpc)->edge;
    call->grpc = grpc;
    call->writable = true;
    audit_job_init(&call->job, op);
    call->job.reply_to = &call->edge->mailbox;
    call->job.mail.run = on_job_mail;
    struct core_call *core_request = edge_new_call(CORE_AUDIT_OPEN, call->grpc, edge_timeout_of(call->grpc));
    core_request->owner = call;
    core_request->on_response = on_core_response;
    core_request->awaits_reports = true;
    call->core_request = core_request;
    call->job.owner = core_request->turn_owner;
    grpc_call_set_data(grpc, call);
    return call;
}

/* Charges the maximum size of a response in advance, because the audit's thread builds it. */
static lapse_result reserve_response(struct audit_call *call, struct lapse_error *error)
{
    const uint64_t bytes = LIMIT_SNAPSHOT_CHUNK + (call->job.op == AUDIT_QUERY ? LIMIT_PAGE_BYTES : 0);
    call->reservation.account = admission_account(call->entry);
    const lapse_result result = memory_account_check(call->reservation.account, error);
    if (lapse_is_ok(result))
        memory_charge_set(&call->reservation, grpc_call_response_size(call->grpc, bytes));
    return result;
}

static void on_message(struct grpc_call *grpc, struct slice bytes)
{
    struct edge_connection *connection = edge_connection_of(grpc);
    const struct audit_method *method = grpc_call_method(grpc)->data;
    struct audit_call *call = new_call(grpc, method->op);
    struct lapse_error error;
    lapse_result result = admission_begin(call->edge->admission, connection->entry, &error);
    if (lapse_is_ok(result)) {
        call->entry = connection->entry;
        result = reserve_response(call, &error);
    }
    if (lapse_is_ok(result))
        result = method->parse(call, bytes, &error);
    if (lapse_is_ok(result))
        submit_to_core(call);
    else
        finish_call(call, error.code, error.message);
}

static void on_writable(struct grpc_call *grpc)
{
    struct audit_call *call = grpc_call_data(grpc);
    call->writable = true;
    if (is_stream(call) && call->opened && !call->has_piece)
        request_next_piece(call);
}

static void on_close(struct grpc_call *grpc)
{
    struct audit_call *call = grpc_call_data(grpc);
    if (call->at_audit)
        audit_abandon(core_audit(call->edge->core), &call->job);
    call->grpc = NULL;
    release_call(call);
}

#define AUDIT_METHOD(name_, spec_, streams_)                                                                           \
    {.path = "/lapse.v1.Audit/" name_,                                                                                 \
     .on_message = on_message,                                                                                         \
     .on_writable = on_writable,                                                                                       \
     .on_close = on_close,                                                                                             \
     .server_streams = (streams_),                                                                                     \
     .data = (void *)(spec_),                                                                                          \
     .flag = METADATA_STALE}

static const struct audit_method query = {AUDIT_QUERY, parse_query_request}, tail = {AUDIT_TAIL, parse_tail},
                                 evidence = {AUDIT_EVIDENCE, parse_evidence}, head = {AUDIT_HEAD, parse_head};
static const struct grpc_method methods[] = {AUDIT_METHOD("Query", &query, false), AUDIT_METHOD("Tail", &tail, true),
                                             AUDIT_METHOD("Evidence", &evidence, true),
                                             AUDIT_METHOD("Head", &head, false)};

const struct edge_service service_audit = {methods, ARRAY_LEN(methods)};
