/* The state OPEN: relays data between client and server, and logs statements. */
#include <fcntl.h>
#include <strings.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/log.h"
#include "base/random.h"
#include "client/integrations/proxy/session_internal.h"
#include "net/tcp_socket.h"
#include "net/tcp_stream.h"
#include "net/tls/tls_adopt.h"

/* --- OPEN: relaying ----------------------------------------------------------------------------------------------- */

static void on_statement(void *arg, const struct pg_statement *statement)
{
    struct proxy_session *session = arg;
    if (!statement_lines_write(session->lines, session->grant, statement))
        session_end_for(session, "the proxy cannot write the statement log");
}

void session_forward(struct proxy_session *session, struct stream *to, struct slice bytes)
{
    if (bytes.len == 0 || to == NULL)
        return;
    if (!lapse_is_ok(stream_send(to, bytes)))
        session_finish(session);
    else if (to == session->client && stream_pending(to) >= LIMIT_STREAM_LOW_WATER)
        session->is_client_behind = true;
}

void session_on_client_drained(struct stream *client)
{
    struct proxy_session *session = client->owner;
    session->is_client_behind = false;
    if (session->server != NULL)
        session_schedule(session);
}

static void on_server_drained(struct stream *server)
{
    session_schedule(server->owner);
}

void session_cancel_statement(struct proxy_session *session)
{
    if (session->is_cancelling ||
        !watchdog_send(session->upstream->watchdog,
                       &(struct watchdog_command){.kind = WATCHDOG_CANCEL, .session = session}))
        return;
    session->is_cancelling = true;
    session_schedule(session);
}

void session_on_cancelled(struct proxy_session *session)
{
    session->is_cancelling = false;
    session_schedule(session);
}

static bool contains_prepare_transaction(struct slice sql)
{
    static const char command[] = "prepare transaction";
    const char *text = (const char *)sql.data;
    for (size_t i = 0; i + strlen(command) <= sql.len; i++)
        if ((text[i] == 'p' || text[i] == 'P') && strncasecmp(text + i, command, strlen(command)) == 0)
            return true;
    return false;
}

static void set_may_prepare(struct proxy_session *session, bool may_prepare)
{
    const struct watchdog_command command = {.kind = may_prepare ? WATCHDOG_MAY_PREPARE : WATCHDOG_NOT_PREPARED,
                                             .session = session};
    if (session->may_prepare != may_prepare && watchdog_send(session->upstream->watchdog, &command))
        session->may_prepare = may_prepare;
}

void session_on_client_message(void *arg, char type, struct slice front, uint32_t len)
{
    struct proxy_session *session = arg;
    (void)len;
    const bool causes_ready = type == 'Q' || type == 'F' || type == 'S';
    session->n_ready_due += causes_ready;
    session->awaits_sync = type == 'E' || (session->awaits_sync && !causes_ready);
    session->has_parsed_prepare |= type == 'P' && contains_prepare_transaction(front);
    if ((type == 'E' && session->has_parsed_prepare) || (type == 'Q' && contains_prepare_transaction(front)))
        set_may_prepare(session, true);
}

/* Returns true if the server has responded to all of the session's statements. */
static bool is_idle(const struct proxy_session *session)
{
    if (session->trace != NULL)
        return pg_trace_idle_status(session->trace) != '\0';
    return session->n_ready_due == 0 && !session->awaits_sync;
}

size_t session_relay_requests(struct proxy_session *session, struct slice bytes)
{
    if (!lapse_guard_session_is_valid(session->access))
        return bytes.len; /* on_terminate_session will deliver the reason. */
    if (session->trace != NULL)
        return session_admit(session, bytes);
    (void)pg_frames_feed(&session->from_client, bytes, session_on_client_message, session);
    session_forward(session, session->server, bytes);
    return bytes.len;
}

static void on_server_message(void *arg, char type, struct slice front, uint32_t len)
{
    struct proxy_session *session = arg;
    (void)len;
    if (type == 'C' && slice_starts_with(front, slice_str("PREPARE TRANSACTION"))) {
        session->has_prepared = true;
        watchdog_send(session->upstream->watchdog,
                      &(struct watchdog_command){.kind = WATCHDOG_MARK_PREPARED, .session = session});
    }
    session->n_ready_due -= type == 'Z';
    if (type == 'C' && slice_starts_with(front, slice_str("SAVEPOINT")))
        session->has_savepoint = true;
    else if (type == 'Z' && slice_equal(front, slice_str("I")))
        session->has_savepoint = false;
    session->replaces_error = session->has_substitutes && session_is_substitute_error(session, type, front);
    if (session->trace == NULL || type == 'D' || type == 'd')
        return; /* The cost of these messages is proportional to their size. */
    pg_trace_server(session->trace, type, front, session->slice_began_us);
    if (!pg_trace_can_follow(session->trace))
        session_end_for(session, "the server sent a response that cannot be recorded in the statement log");
    session->from_server.is_stopped = pg_trace_has_backlog(session->trace) || !session_has_time(session);
}

/* Buffers the start of a message, unless it is too long or has already been partly forwarded. */
static void hold_partial(struct proxy_session *session, struct slice rest)
{
    if (!session->halfway && session->held.len + rest.len <= SESSION_HOLD_MAX) {
        CHECK(lapse_is_ok(buf_append(&session->held, rest.data, rest.len)));
        return;
    }
    session->halfway = true;
    session_forward(session, session->client, buf_slice(&session->held));
    buf_clear(&session->held);
    session_forward(session, session->client, rest);
}

/* Returns the number of bytes consumed. */
static size_t relay_response(struct proxy_session *session, struct slice bytes)
{
    size_t complete = pg_frames_feed(&session->from_server, bytes, on_server_message, session);
    if (session->from_server.is_stopped)
        bytes.len = complete;
    if (session->state != SESSION_OPEN || !lapse_guard_session_is_valid(session->access))
        return bytes.len;
    if (complete > 0 && session->replaces_error && !session->halfway) {
        buf_clear(&session->held);
        session_send_refusal(session);
    } else if (complete > 0) {
        session_forward(session, session->client, buf_slice(&session->held));
        buf_clear(&session->held);
        session_forward(session, session->client, slice_of(bytes.data, complete));
        session->halfway = false;
    }
    if (complete < bytes.len && session->state == SESSION_OPEN)
        hold_partial(session, slice_of(bytes.data + complete, bytes.len - complete));
    return bytes.len;
}

size_t session_relay_responses(struct proxy_session *session, struct slice bytes)
{
    size_t used = 0;
    if (session->state > SESSION_ENDING)
        return bytes.len;
    for (session->from_server.is_stopped = false; used < bytes.len && !session->from_server.is_stopped;) {
        struct slice rest = slice_of(bytes.data + used, bytes.len - used);
        /* The error of a substitute can be replaced only if it is relayed separately. */
        used += relay_response(session,
                               session->has_substitutes ? pg_frames_consume_part(&session->from_server, &rest) : rest);
    }
    if (session->trace != NULL) {
        session->has_substitutes &= pg_trace_idle_status(session->trace) == '\0';
        statement_lines_limit_reserved(session->lines, pg_trace_pending(session->trace));
    }
    if (!session->has_prepared && is_idle(session))
        set_may_prepare(session, false);
    if (session->held.len == 0)
        buf_free(&session->held); /* an idle session holds no buffer */
    return used;
}

static void on_server_data(struct stream *server, struct slice bytes)
{
    struct proxy_session *session = server->owner;
    session_receive(session, &session->responses, bytes);
}

/* --- After LOGIN: starting the relay ------------------------------------------------------------------------------ */

/* Sends the messages that a client expects after a successful login. */
static void send_login_response(struct proxy_session *session)
{
    static const char *const reported[] = {"server_version",  "server_encoding",
                                           "client_encoding", "application_name",
                                           "DateStyle",       "IntervalStyle",
                                           "TimeZone",        "integer_datetimes",
                                           "is_superuser",    "session_authorization",
                                           "in_hot_standby",  "default_transaction_read_only",
                                           "search_path",     "standard_conforming_strings"};
    uint8_t key[8];
    struct buf out, body;
    buf_init(&out, 64 * 1024);
    buf_init(&body, 8 * 1024);
    lapse_result result = pg_write_number(&out, 'R', 0);
    for (size_t i = 0; i < ARRAY_LEN(reported) && lapse_is_ok(result); i++) {
        const char *value = PQparameterStatus(session->connection, reported[i]);
        buf_clear(&body);
        if (value == NULL)
            continue;
        result = buf_printf(&body, "%s%c%s%c", reported[i], '\0', value, '\0');
        if (lapse_is_ok(result))
            result = pg_write(&out, 'S', buf_slice(&body));
    }
    random_bytes(&session->secret, sizeof session->secret);
    for (int i = 0; i < 4; i++) {
        key[i] = (uint8_t)((uint32_t)session->backend >> (24 - 8 * i));
        key[4 + i] = (uint8_t)(session->secret >> (24 - 8 * i));
    }
    if (lapse_is_ok(result))
        result = pg_write(&out, 'K', slice_of(key, sizeof key));
    if (lapse_is_ok(result))
        result = pg_write(&out, 'Z', slice_str("I"));
    if (lapse_is_ok(result) && session->client != NULL)
        result = stream_write(session->client, buf_slice(&out));
    if (!lapse_is_ok(result))
        session_finish(session);
    buf_free(&out);
    buf_free(&body);
}

static void begin_lines(struct proxy_session *session)
{
    if (session->upstream->log == NULL)
        return;
    const struct statement_author author = {.session = session->id,
                                            .subject = session->subject,
                                            .requester = *session->requester == '\0' ? NULL : session->requester,
                                            .application = *session->application == '\0' ? NULL : session->application,
                                            .database = session->database->name,
                                            .role = session->role->name,
                                            .backend = session->backend,
                                            .log_id = session->on_server.log_id,
                                            .keeps_values = session->database->keeps_values};
    session->lines = statement_lines_new(session->upstream->log, &author);
    session->trace = pg_trace_new(session->database->keeps_values, on_statement, session);
    /* Log the startup settings, because a statement can read them and execute them as SQL. */
    struct buf text;
    buf_init(&text, sizeof session->startup_settings);
    for (const char *setting = session->startup_settings; *setting != '\0'; setting += strlen(setting) + 1)
        CHECK(lapse_is_ok(buf_printf(&text, "%s%s", text.len == 0 ? "" : "\n", setting)));
    if (text.len > 0)
        on_statement(session, &(struct pg_statement){.text = buf_slice(&text),
                                                     .len = (uint32_t)text.len,
                                                     .result = slice_str("(settings at the start)")});
    buf_free(&text);
}

/* The shutdown suppresses libpq's Terminate, which the server could read as the rest of an incomplete message. */
static void finish_connection(void *connection)
{
    (void)shutdown(PQsocket(connection), SHUT_RDWR);
    PQfinish(connection);
}

/* Wraps the server connection in a stream. With TLS, the stream takes ownership of libpq's connection. */
static lapse_result adopt_server(struct proxy_session *session)
{
    const struct stream_handler handler = {
        .on_data = on_server_data, .on_drain = on_server_drained, .on_close = session_on_server_closed};
    /* Rows may wait for hours until the client reads them, for example in a pager. */
    const struct tcp_options options = {.stall_timeout_ms = UINT32_MAX, .send_max = LIMIT_STREAM_SEND};
    PGconn *connection = session->connection;
    uv_loop_t *loop = &session->host->point->loop;
    (void)PQsetnonblocking(connection, 1); /* PQfinish must not block when it sends Terminate. */
    session->server_fd = PQsslInUse(connection) ? PQsocket(connection) : -1;
    if (session->server_fd >= 0) {
        /* A backend does not read while its statement runs or waits for a lock. The watchdog detects a dead server. */
        tcp_socket_allow_backpressure(session->server_fd);
        return tls_adopt(loop, PQsslStruct(connection, "OpenSSL"), session->server_fd, finish_connection, connection,
                         handler, session, &session->server, &session->fault);
    }
    /* libpq's connection would use about 40 KiB per session. Take its socket, and let libpq send its Terminate to
     * /dev/null. */
    int fd = fcntl(PQsocket(connection), F_DUPFD_CLOEXEC, 3), null_fd = open("/dev/null", O_RDWR | O_CLOEXEC);
    if (fd >= 0 && null_fd >= 0)
        CHECK(dup3(null_fd, PQsocket(connection), O_CLOEXEC) >= 0);
    if (null_fd >= 0)
        (void)close(null_fd);
    if (fd < 0)
        return lapse_fail(&session->fault, LAPSE_RESOURCE_EXHAUSTED, "the proxy has no file descriptors left");
    return tcp_adopt(loop, fd, &options, handler, session, &session->server, &session->fault);
}

void session_serve(struct proxy_session *session)
{
    if (!lapse_is_ok(adopt_server(session))) {
        session_release_access(session, "the connection to the database server was unusable", NULL);
        session_refuse(session, "53300", session->fault.message, "Try again later.");
        return;
    }
    begin_lines(session);
    session->state = SESSION_OPEN;
    log_info("session started", LOG_STR("grant", session->grant), LOG_STR("subject", session->subject),
             LOG_STR("session", session->id), LOG_STR("role", session->role->name),
             LOG_U64("backend", session->backend), LOG_STR("log_id", session->on_server.log_id),
             LOG_STR("address", session->peer.address));
    send_login_response(session);
    if (PQsslInUse(session->connection))
        session->connection = NULL; /* The stream now owns libpq's connection. */
    if (session->client == NULL || session->end_reason[0] != '\0') {
        session_finish(session);
        session_end_backend(session);
        return;
    }
    tcp_socket_allow_backpressure(tls_stream_socket(session->client));
    session_schedule(session);
    struct buf early = session->input;
    buf_init(&session->input, SESSION_INPUT_MAX);
    if (early.len > 0 && session->state == SESSION_OPEN)
        session_receive(session, &session->requests, buf_slice(&early));
    buf_free(&early);
}
