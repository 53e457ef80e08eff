/* Lists the open sessions with their points and grants. */
#include <inttypes.h>
#include <stdio.h>

#include "node/handlers/handlers_internal.h"
#include "proto/model.h"

/* Maximum number of sessions scanned for one page. The limit is low because, to return a few hundred sessions, the
 * store scans all sessions of their point. */
#define SCAN_MAX 512u
/* A page token identifies the last session scanned: the revision of its point in hexadecimal, then its id, formatted
 * like a grant id. */
#define PAGE_TOKEN_SIZE (16 + GRANT_ID_TEXT_SIZE)

/* If the grant is no longer in the store, the session's owner is unknown, and only callers that see everything see
 * it. */
static bool add_to_page(void *arg, const struct session *open)
{
    struct list_page *page = arg;
    struct core_call *call = page->call;
    struct grant grant = {0};
    bool sees = store_get(core_call_store(call), open->grant, &grant) ? core_call_may_see(call, &grant)
                                                                      : core_call_sees_all(call);
    bool is_there = call->state.sessions.point.len == 0 || slice_equal(call->state.sessions.point, open->point);
    if (!sees || !is_there || !store_filter_matches(&call->state.sessions.filter, &grant))
        return true;
    struct session session = *open;
    session.subject = grant.subject;
    session.resource = grant.resource;
    page->result = PROTO_ENCODE_ITEM(&call->response, session, API_FIELD_LIST_SESSIONS_RESPONSE_SESSIONS, &session);
    return list_page_count_item(page);
}

void handle_sessions(struct core_call *call)
{
    struct list_page page = {.call = call, .size = call->state.sessions.page_size};
    struct session_cursor cursor = call->state.sessions.cursor;
    char token[PAGE_TOKEN_SIZE] = "";
    page.result = PROTO_ENCODE(&call->response, list_sessions_response, PROTO_POINT(*call));
    if (store_session_list(core_call_store(call), &cursor, SCAN_MAX, add_to_page, &page)) {
        struct grant_id id;
        memcpy(id.bytes, cursor.session.bytes, sizeof id.bytes);
        (void)snprintf(token, sizeof token, "%016" PRIx64, cursor.point);
        grant_id_format(id, token + 16);
    }
    if (lapse_is_ok(page.result))
        page.result = PROTO_ENCODE(&call->response, list_sessions_response, .next_page_token = slice_str(token));
    core_call_finish(call, page.result);
}
