#include "client/integrations/console/exchange.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/limits.h"
#include "client/integrations/console/limits.h"
#include "proto/api/json_call.h"

const char *exchange_header(const struct console_exchange *exchange, const char *name)
{
    return MHD_lookup_connection_value(exchange->connection, MHD_HEADER_KIND, name);
}

const char *exchange_argument(const struct console_exchange *exchange, const char *name)
{
    return MHD_lookup_connection_value(exchange->connection, MHD_GET_ARGUMENT_KIND, name);
}

void exchange_wait(struct console_exchange *exchange)
{
    exchange->waits = true;
    MHD_suspend_connection(exchange->connection);
}

void exchange_resume(struct console_exchange *exchange)
{
    MHD_resume_connection(exchange->connection);
}

void exchange_respond_with(struct console_exchange *exchange, unsigned status, struct MHD_Response *response)
{
    CHECK(exchange->response == NULL && response != NULL);
    exchange->status = status;
    exchange->response = response;
}

void exchange_add_header(struct console_exchange *exchange, const char *name, const char *value)
{
    (void)MHD_add_response_header(exchange->response, name, value);
}

void exchange_respond(struct console_exchange *exchange, unsigned status, const char *type, struct slice body)
{
    if (!charge_set(&exchange->charge, CONSOLE_OUTPUT, body.len) && body.len > LIMIT_CONSOLE_SLOT_BYTES) {
        exchange_fail(exchange, LAPSE_RESOURCE_EXHAUSTED, charge_report_excess(&exchange->charge, CONSOLE_OUTPUT));
        return;
    }
    /* libmicrohttpd copies the body, although its parameter is not const. */
    exchange_respond_with(
        exchange, status,
        MHD_create_response_from_buffer(body.len, (void *)(uintptr_t)body.data, MHD_RESPMEM_MUST_COPY));
    exchange_add_header(exchange, MHD_HTTP_HEADER_CONTENT_TYPE, type);
    exchange_add_header(exchange, MHD_HTTP_HEADER_CACHE_CONTROL, "no-store");
}

void exchange_respond_json(struct console_exchange *exchange, const json_t *body)
{
    char *text = json_dumps(body, JSON_COMPACT);
    CHECK(text != NULL);
    exchange_respond(exchange, MHD_HTTP_OK, EXCHANGE_JSON, slice_str(text));
    free(text);
}

void exchange_refuse(struct console_exchange *exchange, unsigned status, enum lapse_code code, const char *message)
{
    struct buf text;
    buf_init(&text, LIMIT_JSON_OUT);
    CHECK(lapse_is_ok(json_call_status(code, message, NULL, &text)));
    exchange_respond(exchange, status, EXCHANGE_JSON, buf_slice(&text));
    buf_free(&text);
}

void exchange_fail(struct console_exchange *exchange, enum lapse_code code, const char *message)
{
    exchange_refuse(exchange, json_call_http_status(code), code, message);
}
