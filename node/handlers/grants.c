/* Calls that read grants: Get, List, Check and Preview. */
#include <inttypes.h>
#include <stdio.h>

#include "node/calls/denials.h"
#include "node/handlers/handlers_internal.h"
#include "node/handlers/uses.h"

/* A page token consists of the store's cursor and a number that identifies the in-memory store that issued it, both in
 * hexadecimal. */
#define PAGE_TOKEN_SIZE 33

void handle_audit_open(struct core_call *call)
{
    struct slice requester = {0};
    if ((call->roles & ROLE_APPROVER) != 0 && !grant_id_is_zero(call->state.get))
        requester = store_reviewed_requester(core_call_store(call), call->state.get, slice_str(call->principal),
                                             core_call_login(call), call->time_ms);
    buf_clear(&call->response);
    core_call_finish(call,
                     requester.len == 0 ? lapse_ok() : buf_append(&call->response, requester.data, requester.len));
}

lapse_result grants_append_members(struct core_call *call, const struct grant *grant, uint32_t field)
{
    lapse_result result = lapse_ok();
    if (grant->bundle_size > 0) /* A write has not looked up its caller's roles. */
        call->roles = core_call_roles(call);
    for (uint32_t i = 0; i < grant->bundle_size && lapse_is_ok(result); i++) {
        struct grant member;
        if (store_get(core_call_store(call), bundle_member_id(grant->bundle_id, i), &member) &&
            grant_id_compare(member.bundle_id, grant->bundle_id) == 0 && core_call_may_see(call, &member))
            result = PROTO_ENCODE_ITEM(&call->response, grant, field, &member);
    }
    return result;
}

void handle_get(struct core_call *call)
{
    char id[GRANT_ID_TEXT_SIZE];
    struct grant grant;
    /* A grant that the caller may not see gets the same response as one that does not exist. */
    if (store_get(core_call_store(call), call->state.get, &grant) && core_call_may_see(call, &grant)) {
        lapse_result result = PROTO_ENCODE(&call->response, get_response, PROTO_POINT(*call), .grant = &grant,
                                           .extended_by = store_extension(core_call_store(call), call->state.get));
        if (lapse_is_ok(result))
            result = grants_append_members(call, &grant, API_FIELD_GET_RESPONSE_MEMBERS);
        core_call_finish(call, result);
        return;
    }
    grant_id_format(call->state.get, id);
    (void)lapse_fail(
        &call->error, LAPSE_NOT_FOUND,
        "grant %s not found: it does not exist, ended long ago, or you do not have permission to view it. Check the ID",
        id);
    core_call_respond(call);
}

static bool add_to_page(void *arg, const struct grant *grant)
{
    struct list_page *page = arg;
    if (!core_call_may_see(page->call, grant))
        return true;
    page->result = PROTO_ENCODE_ITEM(&page->call->response, grant, API_FIELD_LIST_RESPONSE_GRANTS, grant);
    return list_page_count_item(page);
}

void handle_list(struct core_call *call)
{
    struct core_list *list = &call->state.list;
    struct list_page page = {.call = call, .size = list->page_size};
    char token[PAGE_TOKEN_SIZE] = "";
    /* Each in-memory store numbers its grants differently, so a cursor from another node, process or snapshot would
     * silently skip grants. */
    const uint64_t origin = call->context->salt + replica_store_generation(call->context->replica);
    if (list->cursor != 0 && list->cursor_origin != origin) {
        core_call_refuse(call, LAPSE_OUT_OF_RANGE,
                         "page_token has expired: another node issued it, or this node has restarted or installed a "
                         "snapshot since; retry from the first page");
        return;
    }
    page.result = PROTO_ENCODE(&call->response, list_response, PROTO_POINT(*call));
    if (store_list(core_call_store(call), &list->filter, &list->cursor, GRANT_SCAN_MAX, add_to_page, &page))
        (void)snprintf(token, sizeof token, "%016" PRIx64 "%016" PRIx64, list->cursor, origin);
    if (lapse_is_ok(page.result))
        page.result = PROTO_ENCODE(&call->response, list_response, .next_page_token = slice_str(token));
    core_call_finish(call, page.result);
}

void handle_check(struct core_call *call)
{
    const struct grant_query *query = &call->state.check;
    if (!core_call_sees_all(call) && !slice_equal(slice_str(call->principal), query->subject) &&
        !scope_overlaps(buf_slice(&call->guards), query->resource)) {
        core_call_refuse(call, LAPSE_PERMISSION_DENIED,
                         "only enforcers of the resource, approvers, operators and auditors may check the access of "
                         "other principals: ask an operator to assign the role");
        return;
    }
    struct grant grant;
    bool found = false;
    enum grant_verdict verdict = store_check(core_call_store(call), query, call->time_ms, &grant, &found);
    bool allowed = verdict == GRANT_ALLOWS;
    const enum use_admission use = allowed ? uses_count(call->handlers->parts.uses, call, &grant) : USE_ALLOWED;
    if (use == USE_SUSPENDED)
        return;
    if (use == USE_REFUSED) {
        core_call_refuse(call, LAPSE_UNAVAILABLE, "this node is stopping: use another node");
        return;
    }
    if (!allowed && !lapse_is_ok(store_confirm_denial(core_call_store(call), query, call->time_ms, &call->error))) {
        core_call_respond(call);
        return;
    }
    if (!allowed)
        denials_count_check(call->handlers->parts.denials, call, verdict, found ? &grant : NULL);
    /* The grant that came closest to allowing the access may be for another resource, so check that the caller may see
     * it. */
    found = found && core_call_may_see(call, &grant);
    const int64_t token_until_ms = allowed && query->token_sha256.len > 0 ? grant.token_until_ms : 0;
    core_call_finish(
        call, PROTO_ENCODE(&call->response, check_response, PROTO_POINT(*call), .allowed = allowed,
                           .verdict = slice_str(grant_verdict_name(verdict)), .grant = found ? &grant : NULL,
                           .valid_for_ms =
                               allowed ? token_deadline_ms(grant.deadline_ms, token_until_ms) - call->time_ms : 0));
}

void handle_preview(struct core_call *call)
{
    const struct store_previewer previewer = {slice_str(call->principal), core_call_login(call),
                                              call->state.preview.presenter};
    struct slice items = call->state.preview.items, resource, action;
    lapse_result result = PROTO_ENCODE(&call->response, preview_response, PROTO_POINT(*call));
    for (uint32_t n_examined = 0; n_examined < LIMIT_POLICY_GRANT_SCAN && lapse_is_ok(result) &&
                                  scope_next(&items, &resource) && scope_next(&items, &action);) {
        struct access_preview access_preview;
        struct lapse_error cause;
        if (!lapse_is_ok(store_preview(core_call_store(call), &previewer, resource, action, call->time_ms,
                                       &access_preview, &n_examined, &cause))) {
            core_call_refuse(call, cause.code, cause.message);
            return;
        }
        result =
            PROTO_ENCODE_ITEM(&call->response, access_preview, API_FIELD_PREVIEW_RESPONSE_PREVIEWS, &access_preview);
    }
    core_call_finish(call, result);
}
