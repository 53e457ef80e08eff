/* Fuzzes the bytes that a PostgreSQL client and server send to the proxy. The first packet must be rejected, or have
 * all its fields within its bounds. The same statements must be reported, however the bytes are split into chunks.
 *
 * The input is a list of records. Each has a sender ('c' for the client, anything else for the server), a length byte,
 * and that many bytes. */
#include <stdlib.h>

#include "base/check.h"
#include "client/lib/postgres/pg_message.h"
#include "client/integrations/proxy/pg_passwords.h"
#include "client/integrations/proxy/pg_trace.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define TOLD_MAX (16u * 1024 * 1024)

struct connection {
    struct pg_trace *trace;
    struct pg_frames client, server;
    struct buf told;
    int64_t now_us;
    bool over; /* The client has sent data that the statement tracer (pg_trace) cannot interpret. */
};

static void try_opening(struct slice bytes)
{
    struct pg_opening opening = {.kind = PG_REQUEST_TLS};
    struct lapse_error error = {.message = ""};
    struct pg_parameter parameter;
    size_t used = 0;
    if (!lapse_is_ok(pg_opening_read(bytes, &opening, &used, &error))) {
        CHECK(error.message[0] != '\0');
        return;
    }
    CHECK(used <= bytes.len && used <= PG_OPENING_MAX);
    if (used == 0 || opening.kind != PG_STARTUP)
        return;
    while (pg_parameter_next(&opening.parameters, &parameter))
        CHECK((const uint8_t *)parameter.value + strlen(parameter.value) < bytes.data + used);
    CHECK(opening.parameters.len == 0);
}

static void on_statement(void *arg, const struct pg_statement *statement)
{
    struct connection *connection = arg;
    struct buf shown;
    CHECK(statement->took_us >= 0 && statement->text.len <= statement->len);
    buf_init(&shown, PG_REDACTED_SIZE(statement->text.len));
    (void)pg_hide_passwords(statement->text, &shown);
    CHECK(lapse_is_ok(buf_append(&connection->told, shown.data, shown.len)));
    CHECK(lapse_is_ok(buf_append(&connection->told, statement->result.data, statement->result.len)));
    CHECK(lapse_is_ok(buf_append(&connection->told, statement->values.data, statement->values.len)));
    CHECK(lapse_is_ok(buf_append(&connection->told, statement->data.data, statement->data.len)));
    CHECK(lapse_is_ok(buf_append(&connection->told, statement->failed ? "!" : ".", 1)));
    buf_free(&shown);
}

static void on_server_message(void *arg, char type, struct slice front, uint32_t len)
{
    struct connection *connection = arg;
    CHECK(front.len <= len);
    pg_trace_server(connection->trace, type, front, ++connection->now_us);
}

static void on_client_message(void *arg, char type, struct slice front, uint32_t len)
{
    struct connection *connection = arg;
    CHECK(front.len <= len);
    pg_trace_client(connection->trace, type, front, len, ++connection->now_us);
}

static void receive_bytes(struct connection *connection, bool client, struct slice bytes)
{
    struct pg_frames *frames = client ? &connection->client : &connection->server;
    if (connection->over)
        return;
    CHECK(pg_frames_feed(frames, bytes, client ? on_client_message : on_server_message, connection) <= bytes.len);
    connection->over = client && (frames->broken || !pg_trace_can_follow(connection->trace));
}

/* Replays the input in chunks of at most `piece` bytes, and stores the reported statements in `told`. */
static void replay_input(struct slice input, size_t piece, struct buf *told)
{
    struct connection connection = {.now_us = 1};
    connection.trace = pg_trace_new(true, on_statement, &connection);
    pg_frames_init(&connection.client, PG_TRACE_FRONT_MAX);
    pg_frames_init(&connection.server, 64);
    buf_init(&connection.told, TOLD_MAX);
    while (input.len > 2) {
        size_t len = input.data[1] < input.len - 2 ? input.data[1] : input.len - 2;
        for (size_t at = 0; at < len; at += piece)
            receive_bytes(&connection, input.data[0] == 'c',
                          slice_of(input.data + 2 + at, len - at < piece ? len - at : piece));
        input = slice_of(input.data + 2 + len, input.len - 2 - len);
    }
    pg_trace_free(connection.trace, ++connection.now_us);
    pg_frames_free(&connection.client);
    pg_frames_free(&connection.server);
    *told = connection.told;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf whole, pieces;
    struct slice input = slice_of(data, size);
    try_opening(input);
    replay_input(input, 255, &whole);
    replay_input(input, 1, &pieces);
    CHECK(slice_equal(buf_slice(&whole), buf_slice(&pieces)));
    buf_free(&whole);
    buf_free(&pieces);
    return 0;
}
