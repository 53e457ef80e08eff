/* Lists the open sessions with their points and grants. */
#include <inttypes.h>
#include <stdio.h>

#include "node/handlers/session_omissions.h"
#include "proto/grant/connection_description.h"
#include "proto/model.h"

/* Maximum number of sessions scanned for one page. The limit is low because, to return a few hundred sessions, the
 * store scans all sessions of their point. */
#define SCAN_MAX 512u
/* A page token identifies the last session scanned: the revision of its point in hexadecimal, then its id, formatted
 * like a grant id. */
#define PAGE_TOKEN_SIZE (16 + GRANT_ID_TEXT_SIZE)

/* After the last session, the token has this number, and the cursor of session_omissions_scan instead of an id. */
#define OMISSIONS UINT64_MAX

struct session_page {
    struct list_page page;
    struct slice omitted_point, omitted_pattern; /* The arguments of the last session_omissions_add_pattern. */
};

/* Returns the resource that the session uses, or a pattern if only that is known. */
static struct slice find_resource(const struct session *session, const struct grant *grant)
{
    const struct slice requested = connection_description_find_resource(session->description);
    return requested.len <= LIMIT_RESOURCE && resource_covers(grant->resource, requested) ? requested : grant->resource;
}

/* Handles a session that may use the selected resource, but also others. Returns false if the page is full. */
static bool omit_session(struct session_page *list, struct slice point, struct slice pattern)
{
    if (!list->page.call->state.sessions.with_omissions ||
        (slice_equal(list->omitted_point, point) && slice_equal(list->omitted_pattern, pattern)))
        return true;
    list->omitted_point = point;
    list->omitted_pattern = pattern;
    session_omissions_add_pattern(&list->page, point, pattern);
    return list_page_count_item(&list->page);
}

/* If the grant is no longer in the store, the session's owner is unknown, and only callers that see everything see
 * it. */
static bool add_to_page(void *arg, const struct session *open)
{
    struct session_page *list = arg;
    struct list_page *page = &list->page;
    struct core_call *call = page->call;
    struct grant grant = {0};
    struct store_filter filter = call->state.sessions.filter;
    const struct slice selected = filter.resource;
    filter.resource = (struct slice){0};
    bool sees = store_get(core_call_store(call), open->grant, &grant) ? core_call_may_see(call, &grant)
                                                                      : core_call_sees_all(call);
    bool is_there = call->state.sessions.point.len == 0 || slice_equal(call->state.sessions.point, open->point);
    if (!sees || !is_there || !store_filter_matches(&filter, &grant))
        return true;
    struct session session = *open;
    session.subject = grant.subject;
    session.resource = find_resource(open, &grant);
    if (selected.len > 0 && !resource_covers(selected, session.resource))
        return !resource_covers(session.resource, selected) || omit_session(list, open->point, session.resource);
    page->result = PROTO_ENCODE_ITEM(&call->response, session, API_FIELD_LIST_SESSIONS_RESPONSE_SESSIONS, &session);
    return list_page_count_item(page);
}

/* Adds the omissions after the last session, so that they include a point that became absent during the listing.
 * Returns true if a further page is needed. */
static bool add_omissions(struct list_page *page, struct session_cursor *cursor)
{
    uint64_t revision = 0;
    if (cursor->point == OMISSIONS)
        for (size_t i = 0; i < sizeof revision; i++)
            revision = revision << 8 | cursor->session.bytes[i];
    const bool has_more = page->call->response.len > LIMIT_PAGE_BYTES / 2 || session_omissions_scan(page, &revision);
    *cursor = (struct session_cursor){.point = OMISSIONS};
    for (size_t i = sizeof revision; i > 0; i--, revision >>= 8)
        cursor->session.bytes[i - 1] = (uint8_t)revision;
    return has_more;
}

void handle_sessions(struct core_call *call)
{
    struct session_page list = {.page = {.call = call, .size = call->state.sessions.page_size}};
    struct list_page *page = &list.page;
    struct session_cursor cursor = call->state.sessions.cursor;
    const bool with_omissions = call->state.sessions.with_omissions;
    char token[PAGE_TOKEN_SIZE] = "";
    page->result = PROTO_ENCODE(&call->response, list_sessions_response, PROTO_POINT(*call));
    if ((cursor.point != OMISSIONS &&
         store_session_list(core_call_store(call), &cursor, SCAN_MAX, add_to_page, &list)) ||
        (with_omissions && add_omissions(page, &cursor))) {
        struct grant_id id;
        memcpy(id.bytes, cursor.session.bytes, sizeof id.bytes);
        (void)snprintf(token, sizeof token, "%016" PRIx64, cursor.point);
        grant_id_format(id, token + 16);
    }
    if (lapse_is_ok(page->result))
        page->result = PROTO_ENCODE(&call->response, list_sessions_response, .next_page_token = slice_str(token),
                                    .with_omissions = with_omissions);
    core_call_finish(call, page->result);
}
