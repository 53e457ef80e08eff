/* Calls about offers, which describe the access that the caller can request. The store decides which offers the caller
 * may see. */
#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "node/handlers/handlers_internal.h"
#include "proto/api/codec.h"
#include "proto/lapse/v1/grants.pb.h"

static void add_offer(void *arg, const struct offer *offer)
{
    struct list_page *page = arg;
    if (lapse_is_ok(page->result))
        page->result = PROTO_ENCODE_ITEM(&page->call->response, offer, API_FIELD_LIST_OFFERS_RESPONSE_OFFERS, offer);
}

void handle_offers(struct core_call *call)
{
    const struct store_previewer previewer = {slice_str(call->principal), core_call_login(call)};
    struct list_page page = {.call = call};
    char token[sizeof((lapse_v1_ListOffersRequest *)0)->page_token] = "";
    page.result = PROTO_ENCODE(&call->response, list_offers_response, PROTO_POINT(*call));
    if (store_list_offers(core_call_store(call), &previewer, call->time_ms, &call->state.offers_cursor, add_offer,
                          &page))
        (void)snprintf(token, sizeof token, "%016" PRIx64, call->state.offers_cursor);
    if (lapse_is_ok(page.result))
        page.result = PROTO_ENCODE(&call->response, list_offers_response, .next_page_token = slice_str(token));
    core_call_finish(call, page.result);
}

void handle_find_offer(struct core_call *call)
{
    const struct store *store = core_call_store(call);
    const struct store_previewer previewer = {slice_str(call->principal), core_call_login(call)};
    const struct offer_query *query = &call->state.offer.query;
    struct offer_result offers = {0};
    struct grant grant;
    if (query->resource.len > 0) {
        store_find_offer(store, &previewer, call->time_ms, query, &offers);
    } else if (store_get(store, call->state.offer.grant, &grant) && core_call_may_see(call, &grant)) {
        /* A grant that the caller may not read gets the same response as one that does not exist. */
        offers.uncovered = store_is_uncovered(store, grant.resource);
    }
    lapse_v1_FindOfferResponse message = {call->epoch, call->revision, call->time_ms, offers.missing};
    message.uncovered = offers.uncovered;
    (void)snprintf(message.message, sizeof message.message, "%s", offers.message);
    for (; message.actions_count < offers.n_actions; message.actions_count++)
        CHECK(slice_to_cstr(offers.actions[message.actions_count], message.actions[message.actions_count],
                            sizeof message.actions[0]));
    core_call_finish(call, proto_encode(lapse_v1_FindOfferResponse_fields, &message, &call->response));
}
