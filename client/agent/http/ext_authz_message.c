#include "client/agent/http/ext_authz.h"

#include <stdio.h>

#include "base/check.h"
#include "base/wire.h"

/* --- CheckRequest ------------------------------------------------------------------------------------------------- */

enum field_type {
    CHECK_REQUEST,
    ATTRIBUTE_CONTEXT,
    PEER,
    REQUEST,
    HTTP_REQUEST,
    HEADER_MAP,
    HEADER,
    EXTENSION,
    STRING
};

/* The fields that the agent reads. No message contains itself, which bounds the recursion of decode_message. */
static const struct known_field {
    enum field_type message;
    uint32_t number;
    enum field_type type;
    size_t offset; /* The member of struct agent_request that receives a STRING. */
} known_fields[] = {
    {CHECK_REQUEST, 1, ATTRIBUTE_CONTEXT}, /* attributes */
    {ATTRIBUTE_CONTEXT, 1, PEER},          /* source */
    {ATTRIBUTE_CONTEXT, 4, REQUEST},       /* request */
    {ATTRIBUTE_CONTEXT, 10, EXTENSION},    /* context_extensions */
    {PEER, 4, STRING, offsetof(struct agent_request, principal)},
    {PEER, 5, STRING, offsetof(struct agent_request, certificate)},
    {REQUEST, 2, HTTP_REQUEST}, /* http */
    {HTTP_REQUEST, 2, STRING, offsetof(struct agent_request, method)},
    {HTTP_REQUEST, 3, HEADER},                                         /* headers */
    {HTTP_REQUEST, 4, STRING, offsetof(struct agent_request, target)}, /* path */
    {HTTP_REQUEST, 5, STRING, offsetof(struct agent_request, host)},
    {HTTP_REQUEST, 13, HEADER_MAP}, /* header_map */
    {HEADER_MAP, 1, HEADER},        /* headers */
};

/* map<string, string> entry: key = 1, value = 2. HeaderValue: key = 1, value = 2, raw_value = 3. */
static bool parse_entry(enum field_type type, struct slice message, struct agent_request *request)
{
    struct wire_reader reader = wire_reader(message);
    struct wire_field field;
    struct slice name = {NULL, 0}, value = {NULL, 0};
    while (wire_next(&reader, &field)) {
        if (field.type == WIRE_BYTES && field.number == 1)
            name = field.bytes;
        else if (field.type == WIRE_BYTES && (field.number == 2 || field.number == 3) && field.bytes.len > 0)
            value = field.bytes;
    }
    if (type == HEADER)
        agent_request_add(request, name, value);
    else if (slice_equal(name, slice_str("lapse-mode")))
        request->is_marked = slice_equal(value, slice_str("observe"));
    return !reader.failed;
}

static bool decode_message(enum field_type type, struct slice message, struct agent_request *request)
{
    struct wire_reader reader = wire_reader(message);
    struct wire_field field;
    if (type == HEADER || type == EXTENSION)
        return parse_entry(type, message, request);
    while (wire_next(&reader, &field))
        for (size_t i = 0; i < ARRAY_LEN(known_fields); i++) {
            const struct known_field *known = &known_fields[i];
            if (known->message != type || known->number != field.number || field.type != WIRE_BYTES)
                continue;
            if (known->type == STRING)
                memcpy((char *)request + known->offset, &field.bytes, sizeof field.bytes);
            else if (!decode_message(known->type, field.bytes, request))
                return false;
        }
    return !reader.failed;
}

bool ext_authz_decode(struct slice message, struct agent_request *request)
{
    const struct slice none = {NULL, 0};
    request->fault = NULL;
    request->is_marked = false;
    request->n_headers = 0;
    request->method = request->target = request->host = none;
    request->address = request->principal = request->certificate = none;
    request->connection = (struct agent_reported_connection){.client.port = 0};
    return decode_message(CHECK_REQUEST, message, request);
}

/* --- CheckResponse ------------------------------------------------------------------------------------------------ */

/* HeaderValueOption.HeaderAppendAction that replaces an existing header, so that a client cannot supply its own
 * value. */
#define OVERWRITE_IF_EXISTS_OR_ADD 2

/* HeaderValueOption: header = 1 {key = 1, value = 2}, append_action = 3. Older versions of Envoy overwrite an existing
 * header by default. */
static void put_header(struct wire_writer *writer, uint32_t field, const char *name, const char *value)
{
    size_t option = wire_begin(writer, field);
    size_t header = wire_begin(writer, 1);
    wire_put_bytes(writer, 1, slice_str(name));
    wire_put_bytes(writer, 2, slice_str(value));
    wire_end(writer, header);
    wire_put_uint(writer, 3, OVERWRITE_IF_EXISTS_OR_ADD);
    wire_end(writer, option);
}

static void put_number(struct wire_writer *writer, uint32_t field, const char *name, long long number)
{
    char text[24];
    (void)snprintf(text, sizeof text, "%lld", number);
    put_header(writer, field, name, text);
}

static void put_decision(struct wire_writer *writer, uint32_t field, const struct agent_response *response)
{
    put_header(writer, field, "x-lapse-decision", agent_response_name(response));
    put_header(writer, field, "x-lapse-reason", response->reason);
    if (response->decision.grant[0] != '\0')
        put_header(writer, field, "x-lapse-grant", response->decision.grant);
    if (response->permit && !response->is_waived) {
        put_header(writer, field, "x-lapse-subject", response->decision.subject);
        put_number(writer, field, "x-lapse-valid-for-ms", response->decision.valid_for_ms);
    }
    put_number(writer, field, "x-lapse-revision", (long long)response->decision.revision);
}

/* Some applications serve the path in these headers instead of the path that was checked. */
static const char *const other_paths[] = {"x-original-url", "x-rewrite-url"};
/* A waived denial sets none of these headers, so a client could otherwise supply them. */
static const char *const identity_headers[] = {"x-lapse-subject", "x-lapse-grant", "x-lapse-valid-for-ms"};

/* CheckResponse: status = 1 {code = 1, message = 2}, denied_response = 2, ok_response = 3. */
lapse_result ext_authz_encode(const struct agent_response *response, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    size_t status = wire_begin(&writer, 1);
    if (!response->permit) {
        wire_put_uint(&writer, 1, response->status == 401 ? LAPSE_UNAUTHENTICATED : LAPSE_PERMISSION_DENIED);
        wire_put_bytes(&writer, 2, slice_str(response->reason));
    }
    wire_end(&writer, status);
    if (response->permit) {
        /* OkHttpResponse: headers = 2, for the application behind the proxy; headers_to_remove = 5. */
        size_t permitted = wire_begin(&writer, 3);
        put_decision(&writer, 2, response);
        for (size_t i = 0; i < ARRAY_LEN(other_paths); i++)
            wire_put_bytes(&writer, 5, slice_str(other_paths[i]));
        for (size_t i = 0; i < ARRAY_LEN(identity_headers) && response->is_waived; i++)
            wire_put_bytes(&writer, 5, slice_str(identity_headers[i]));
        wire_end(&writer, permitted);
    } else {
        /* DeniedHttpResponse: status = 1 {code = 1}, headers = 2, body = 3. */
        char body[REASON_MESSAGE_SIZE + AGENT_DETAIL_SIZE + 2];
        (void)snprintf(body, sizeof body, "%s%s%s\n", response->message, response->detail[0] == '\0' ? "" : "\n",
                       response->detail);
        size_t denied = wire_begin(&writer, 2);
        size_t http_status = wire_begin(&writer, 1);
        wire_put_uint(&writer, 1, response->status);
        wire_end(&writer, http_status);
        put_decision(&writer, 2, response);
        if (response->challenge != NULL)
            put_header(&writer, 2, "www-authenticate", response->challenge);
        put_header(&writer, 2, "content-type", "text/plain; charset=utf-8");
        put_header(&writer, 2, "x-content-type-options", "nosniff");
        wire_put_bytes(&writer, 3, slice_str(body));
        wire_end(&writer, denied);
    }
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}
