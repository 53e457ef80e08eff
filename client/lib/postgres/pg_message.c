#include "client/lib/postgres/pg_message.h"

#include "base/check.h"
#include "base/text.h"

/* Request codes, which appear in the version field of a startup packet. */
#define CODE_CANCEL 80877102u
#define CODE_TLS 80877103u
#define CODE_GSS 80877104u
#define VERSION_3 3u

/* --- Reading ------------------------------------------------------------------------------------------------------ */

/* A list consists of alternating NUL-terminated names and values, followed by a final NUL. */
static bool is_parameter_list(struct slice list)
{
    struct pg_parameter parameter;
    struct slice rest = slice_of(list.data, list.len - 1);
    if (list.data[list.len - 1] != '\0' || (rest.len > 0 && rest.data[rest.len - 1] != '\0'))
        return false;
    while (pg_parameter_next(&rest, &parameter))
        ;
    return rest.len == 0;
}

static lapse_result read_packet(struct slice packet, struct pg_opening *opening, struct lapse_error *error)
{
    uint32_t code = pg_number(packet.data + 4);
    if (code == CODE_CANCEL) {
        if (packet.len != PG_CANCEL_BYTES)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "invalid cancel request: expected %u bytes, received %zu",
                              PG_CANCEL_BYTES, packet.len);
        *opening = (struct pg_opening){
            .kind = PG_REQUEST_CANCEL, .pid = pg_number(packet.data + 8), .secret = pg_number(packet.data + 12)};
        return lapse_ok();
    }
    if (code != CODE_TLS && code != CODE_GSS) {
        struct slice list = slice_of(packet.data + 8, packet.len - 8);
        if (code >> 16 != VERSION_3)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "unsupported PostgreSQL protocol version %u.%u; use version 3", code >> 16,
                              code & 0xffff);
        if (list.len == 0 || !is_parameter_list(list))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the startup packet is malformed");
        *opening = (struct pg_opening){
            .kind = PG_STARTUP, .minor = (uint16_t)code, .parameters = slice_of(list.data, list.len - 1)};
        return lapse_ok();
    }
    if (packet.len != 8)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "invalid encryption request: expected 8 bytes, received %zu",
                          packet.len);
    *opening = (struct pg_opening){.kind = code == CODE_TLS ? PG_REQUEST_TLS : PG_REQUEST_GSS};
    return lapse_ok();
}

lapse_result pg_opening_read(struct slice bytes, struct pg_opening *opening, size_t *used, struct lapse_error *error)
{
    uint32_t len = bytes.len < 4 ? 8 : pg_number(bytes.data);
    if (len < 8 || len > PG_OPENING_MAX)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the client does not use the PostgreSQL protocol");
    if (bytes.len < len) {
        *used = 0;
        return lapse_ok();
    }
    lapse_result result = read_packet(slice_of(bytes.data, len), opening, error);
    if (lapse_is_ok(result))
        *used = len;
    return result;
}

static bool read_text(struct slice *rest, const char **text)
{
    if (slice_find(*rest, '\0') == rest->len)
        return false;
    *text = (const char *)slice_cut(rest, '\0').data;
    return true;
}

bool pg_parameter_next(struct slice *parameters, struct pg_parameter *parameter)
{
    struct slice rest = *parameters;
    struct pg_parameter next;
    if (!read_text(&rest, &next.name) || *next.name == '\0' || !read_text(&rest, &next.value))
        return false;
    *parameters = rest;
    *parameter = next;
    return true;
}

bool pg_parameter_is_extension(const struct pg_parameter *parameter)
{
    return slice_starts_with(slice_str(parameter->name), slice_str("_pq_."));
}

/* --- Writing ------------------------------------------------------------------------------------------------------ */

static void put_number(uint8_t *at, uint32_t number)
{
    at[0] = (uint8_t)(number >> 24);
    at[1] = (uint8_t)(number >> 16);
    at[2] = (uint8_t)(number >> 8);
    at[3] = (uint8_t)number;
}

/* Cannot fail, because the caller has reserved the space. */
static void put_bytes(struct buf *out, const void *bytes, size_t len)
{
    lapse_result appended = buf_append(out, bytes, len);
    CHECK(lapse_is_ok(appended));
}

static void put_text(struct buf *out, const char *text)
{
    put_bytes(out, text, strlen(text) + 1);
}

lapse_result pg_write_startup(struct buf *out, const struct pg_parameter *parameters, size_t n)
{
    uint8_t head[8];
    size_t len = sizeof head + 1;
    for (size_t i = 0; i < n; i++)
        len += strlen(parameters[i].name) + strlen(parameters[i].value) + 2;
    lapse_result result = len > PG_OPENING_MAX ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : buf_reserve(out, len);
    if (!lapse_is_ok(result))
        return result;
    put_number(head, (uint32_t)len);
    put_number(head + 4, VERSION_3 << 16);
    put_bytes(out, head, sizeof head);
    for (size_t i = 0; i < n; i++) {
        put_text(out, parameters[i].name);
        put_text(out, parameters[i].value);
    }
    put_text(out, "");
    return result;
}

lapse_result pg_write_cancel(struct buf *out, uint32_t pid, uint32_t secret)
{
    uint8_t packet[PG_CANCEL_BYTES];
    put_number(packet, PG_CANCEL_BYTES);
    put_number(packet + 4, CODE_CANCEL);
    put_number(packet + 8, pid);
    put_number(packet + 12, secret);
    return buf_append(out, packet, sizeof packet);
}

lapse_result pg_write(struct buf *out, char type, struct slice body)
{
    uint8_t head[PG_HEADER_BYTES] = {(uint8_t)type};
    CHECK(body.len <= INT32_MAX - 4);
    lapse_result result = buf_reserve(out, sizeof head + body.len);
    if (!lapse_is_ok(result))
        return result;
    put_number(head + 1, (uint32_t)body.len + 4);
    put_bytes(out, head, sizeof head);
    put_bytes(out, body.data, body.len);
    return result;
}

lapse_result pg_write_negotiation(struct buf *out, const struct pg_opening *startup)
{
    /* The list of names fits, because it is shorter than the startup packet that contained the names. */
    uint8_t body[PG_OPENING_MAX];
    size_t len = 8;
    uint32_t n = 0;
    struct pg_parameter parameter;
    CHECK(startup->parameters.len <= sizeof body - len);
    for (struct slice rest = startup->parameters; pg_parameter_next(&rest, &parameter);) {
        if (!pg_parameter_is_extension(&parameter))
            continue;
        memcpy(body + len, parameter.name, strlen(parameter.name) + 1);
        len += strlen(parameter.name) + 1;
        n++;
    }
    /* Clients expect the major version in this field, in addition to the minor version. */
    put_number(body, VERSION_3 << 16);
    put_number(body + 4, n);
    return startup->minor == 0 && n == 0 ? lapse_ok() : pg_write(out, 'v', slice_of(body, len));
}

lapse_result pg_write_number(struct buf *out, char type, uint32_t number)
{
    uint8_t body[4];
    put_number(body, number);
    return pg_write(out, type, slice_of(body, sizeof body));
}

lapse_result pg_write_error_report(struct buf *out, const struct pg_error_report *report)
{
    struct buf body;
    bool is_error = strcmp(report->severity, "WARNING") != 0 && strcmp(report->severity, "NOTICE") != 0;
    const struct {
        char field;
        const char *text;
    } fields[] = {{'S', report->severity},
                  {'V', report->severity},
                  {'C', report->sqlstate},
                  {'M', report->message},
                  {'H', report->hint}};
    buf_init(&body, PG_OPENING_MAX);
    lapse_result result = lapse_ok();
    char escaped[PG_OPENING_MAX / 4]; /* psql prints the fields unchanged. */
    for (size_t i = 0; i < ARRAY_LEN(fields) && lapse_is_ok(result); i++)
        if (fields[i].text != NULL)
            result = buf_printf(&body, "%c%s%c", fields[i].field,
                                text_escape(slice_str(fields[i].text), escaped, sizeof escaped), '\0');
    if (lapse_is_ok(result))
        result = buf_append(&body, "", 1);
    if (lapse_is_ok(result))
        result = pg_write(out, is_error ? 'E' : 'N', buf_slice(&body));
    buf_free(&body);
    return result;
}

struct slice pg_error_field(struct slice report, uint8_t field)
{
    while (report.len > 1 && report.data[0] != '\0') {
        const uint8_t *text = report.data + 1, *end = memchr(text, '\0', report.len - 1);
        if (end == NULL)
            break;
        if (report.data[0] == field)
            return slice_of(text, (size_t)(end - text));
        report = slice_of(end + 1, report.len - (size_t)(end + 1 - report.data));
    }
    return slice_of(NULL, 0);
}

void pg_one_line(const char *message, char *out, size_t size)
{
    size_t len = 0;
    for (; *message != '\0' && len < size - 1; message++)
        if (*message != '\n' || (message[1] != '\0' && message[1] != '\n'))
            out[len++] = *message == '\n' || *message == '\t' ? ' ' : *message;
    out[len] = '\0';
}
