#include "client/agent/http/program_events.h"

#include <errno.h>
#include <jansson.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "client/agent/handover/handover.h"
#include "client/agent/http/http_response.h"
#include "client/agent/http/plain_json.h"
#include "client/limits.h"

#define NO_PROGRAMS                                                                                                    \
    "this agent does not track the connections of programs; set point.termination = sessions in its configuration"

#define RESPONSE_HEADERS                                                                                               \
    "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nCache-Control: no-store\r\n"                                \
    "X-Content-Type-Options: nosniff\r\n"
#define ENDED_RESPONSE "{\"ended\":true}"
/* Interval between attempts to write to a socket whose buffer is full. */
#define RETRY_MS 5

struct event_stream {
    LIST_ENTRY(event_stream) entry;
    struct program_stream stream;
    struct programs *programs;
    struct http1_server *server;
    struct MHD_Connection *connection; /* The owner of `fd`, or NULL if the stream is inherited and owns it. */
    int fd;
    bool is_chunked;
    atomic_bool has_work;
    struct buf unsent; /* The rest of the headers or of one event. */
    int64_t written_ms;
};

/* --- Streams ------------------------------------------------------------------------------------------------------ */

static void wake_stream(void *arg)
{
    struct event_stream *stream = arg;
    if (!atomic_exchange(&stream->has_work, true))
        http1_wake(stream->server);
}

static struct event_stream *add_stream(struct program_events *events, struct programs *programs, int fd,
                                       bool is_chunked, struct slice unsent)
{
    struct event_stream *stream = mem_alloc(sizeof *stream);
    *stream = (struct event_stream){.stream = {.wake = wake_stream, .arg = stream},
                                    .programs = programs,
                                    .server = events->server,
                                    .fd = fd,
                                    .is_chunked = is_chunked,
                                    .has_work = true,
                                    .written_ms = clock_boot_ms()};
    buf_init(&stream->unsent, INT32_MAX);
    CHECK(lapse_is_ok(buf_append(&stream->unsent, unsent.data, unsent.len)));
    LIST_INSERT_HEAD(&events->streams, stream, entry);
    return stream;
}

static void free_stream(struct event_stream *stream)
{
    LIST_REMOVE(stream, entry);
    buf_free(&stream->unsent);
    free(stream);
}

static void close_stream(struct event_stream *stream)
{
    static const char last_chunk[] = "0\r\n\r\n";
    programs_detach(stream->programs, &stream->stream);
    if (stream->is_chunked && stream->unsent.len == 0)
        (void)send(stream->fd, last_chunk, strlen(last_chunk), MSG_DONTWAIT | MSG_NOSIGNAL);
    if (stream->connection != NULL)
        http1_resume(stream->server, stream->connection);
    else
        (void)close(stream->fd);
    free_stream(stream);
}

/* Writes until no event is pending or the socket is full. Returns false if the stream must be closed. The socket is
 * never read, so only a write detects a disconnection. */
static bool write_events(struct event_stream *stream)
{
    struct buf *unsent = &stream->unsent;
    for (char *event;; free(event)) {
        while (unsent->len > 0) {
            const ssize_t n = send(stream->fd, unsent->data, unsent->len, MSG_DONTWAIT | MSG_NOSIGNAL);
            if (n < 0)
                return errno == EAGAIN && clock_boot_ms() - stream->written_ms < LIMIT_AGENT_IDLE_S * 1000;
            buf_consume(unsent, (size_t)n);
            stream->written_ms = clock_boot_ms();
            if (stream->connection != NULL)
                connection_limiter_record_activity(&stream->server->limiter,
                                                   http1_limited_connection(stream->connection));
        }
        const bool is_open = programs_next(stream->programs, &stream->stream, &event);
        if (event == NULL)
            return is_open;
        CHECK(lapse_is_ok(stream->is_chunked ? buf_printf(unsent, "%zx\r\n%s\r\n", strlen(event), event)
                                             : buf_printf(unsent, "%s", event)));
    }
}

int program_events_flush(struct program_events *events)
{
    int timeout_ms = -1;
    for (struct event_stream *next, *stream = LIST_FIRST(&events->streams); stream != NULL; stream = next) {
        next = LIST_NEXT(stream, entry);
        if ((atomic_exchange(&stream->has_work, false) || stream->unsent.len > 0) && !write_events(stream))
            close_stream(stream);
        else if (stream->unsent.len > 0)
            timeout_ms = RETRY_MS;
    }
    return timeout_ms;
}

void program_events_close(struct program_events *events)
{
    for (struct event_stream *next, *stream = LIST_FIRST(&events->streams); stream != NULL; stream = next) {
        next = LIST_NEXT(stream, entry);
        close_stream(stream);
    }
}

void program_events_save(const struct program_events *events, struct handover *handover)
{
    const struct event_stream *stream;
    LIST_FOREACH (stream, &events->streams, entry) {
        const char *id = programs_stream_id(stream->programs, &stream->stream);
        if (id != NULL)
            handover_stream_put(&handover->lists, HANDOVER_TABLE_STREAMS,
                                &(struct handover_stream){.socket = handover_add_descriptor(handover, stream->fd),
                                                          .program_id = slice_str(id),
                                                          .is_chunked = stream->is_chunked,
                                                          .unsent = buf_slice(&stream->unsent)});
    }
}

void program_events_restore(struct program_events *events, struct programs *programs, struct handover *handover)
{
    struct handover_stream saved;
    for (struct slice rest = handover->table.streams; programs != NULL && handover_stream_next(&rest, &saved);) {
        const int fd = handover_take_descriptor(handover, saved.socket);
        if (fd >= 0)
            programs_continue(programs, saved.program_id,
                              &add_stream(events, programs, fd, saved.is_chunked, saved.unsent)->stream);
    }
}

static unsigned status_of(lapse_result result)
{
    switch (result.code) {
    case LAPSE_INVALID_ARGUMENT:
        return MHD_HTTP_BAD_REQUEST;
    case LAPSE_ABORTED:
        return MHD_HTTP_CONFLICT;
    case LAPSE_NOT_FOUND:
        return MHD_HTTP_GONE;
    default:
        return MHD_HTTP_SERVICE_UNAVAILABLE;
    }
}

enum MHD_Result program_events_serve(struct program_events *events, struct MHD_Connection *connection,
                                     struct programs *programs, const char *http_version, bool *is_streaming)
{
    struct lapse_error error;
    const char *draining = MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, "draining");
    const char *name =
        draining != NULL ? draining : MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, "program");
    const char *id = MHD_lookup_connection_value(connection, MHD_HEADER_KIND, "Last-Event-ID");
    const char *version = MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, "version");
    if (programs == NULL)
        return http_respond_error(connection, MHD_HTTP_NOT_FOUND, LAPSE_FAILED_PRECONDITION, NO_PROGRAMS);
    if (name == NULL || version == NULL || atoi(version) < 2)
        return http_respond_error(connection, MHD_HTTP_BAD_REQUEST, LAPSE_INVALID_ARGUMENT,
                                  "the query needs the protocol version and a program name; use "
                                  "GET " PROGRAM_EVENTS_PATH "?version=2&program=NAME");
    const bool is_chunked = strcmp(http_version, MHD_HTTP_VERSION_1_0) != 0;
    const char *headers = is_chunked ? RESPONSE_HEADERS "Transfer-Encoding: chunked\r\n\r\n"
                                     : RESPONSE_HEADERS "Connection: close\r\n\r\n";
    struct event_stream *stream =
        add_stream(events, programs, http1_socket(connection), is_chunked, slice_str(headers));
    stream->connection = connection;
    stream->stream.is_draining = draining != NULL;
    const lapse_result result = programs_attach(programs, name, id, &stream->stream, &error);
    if (!lapse_is_ok(result)) {
        free_stream(stream);
        return http_respond_error(connection, status_of(result), result.code, error.message);
    }
    MHD_suspend_connection(connection);
    *is_streaming = true;
    return MHD_YES;
}

/* --- Messages about connections ----------------------------------------------------------------------------------- */

/* Returns true if `ended` is a string or an array of strings. */
static bool is_name_or_names(const json_t *ended)
{
    for (size_t i = 0; i < json_array_size(ended); i++)
        if (!json_is_string(json_array_get(ended, i)))
            return false;
    return json_is_string(ended) || json_is_array(ended);
}

static lapse_result confirm_connections(struct programs *programs, const char *program, const json_t *ended,
                                        struct lapse_error *error)
{
    if (json_is_string(ended))
        return programs_ended(programs, program, json_string_value(ended), error);
    lapse_result result = lapse_ok();
    for (size_t i = 0; i < json_array_size(ended) && lapse_is_ok(result); i++)
        result = programs_ended(programs, program, json_string_value(json_array_get(ended, i)), error);
    return result;
}

/* Applies a plain report of closed connections (plain_json.h). Returns false if jansson must parse the body, which
 * includes every report that fails. Reports are idempotent, so they can be applied again. */
static bool confirm_plain_report(struct programs *programs, struct slice body)
{
    struct plain_json object;
    if (!plain_json_parse(body, &object) || object.n_members != 2)
        return false;
    const struct plain_member *program = plain_json_get(&object, "program"), *ended = plain_json_get(&object, "ended");
    if (program == NULL || program->is_array || ended == NULL)
        return false;
    const char *name = ended->value;
    for (uint32_t i = 0; i < ended->n_strings; i++, name += strlen(name) + 1)
        if (!lapse_is_ok(programs_ended(programs, program->value, name, NULL)))
            return false;
    return true;
}

enum MHD_Result program_events_update(struct MHD_Connection *connection, struct programs *programs, struct slice body)
{
    const char *program, *recorded, *response = NULL;
    json_t *ended, *drained;
    struct lapse_error error;
    lapse_result result;
    if (programs == NULL)
        return http_respond_error(connection, MHD_HTTP_NOT_FOUND, LAPSE_FAILED_PRECONDITION, NO_PROGRAMS);
    if (confirm_plain_report(programs, body))
        return http_respond_evaluated(connection, ENDED_RESPONSE);
    json_t *json = json_loadb((const char *)body.data, body.len, JSON_REJECT_DUPLICATES, NULL);
    if (json_unpack(json, "{s:s,s:o!}", "program", &program, "ended", &ended) == 0 && is_name_or_names(ended)) {
        result = confirm_connections(programs, program, ended, &error);
        response = ENDED_RESPONSE;
    } else if (json_unpack(json, "{s:s,s:s!}", "program", &program, "record", &recorded) == 0) {
        result = programs_record(programs, program, recorded, &error);
        response = "{\"recorded\":true}";
    } else if (json_unpack(json, "{s:s,s:o!}", "program", &program, "drained", &drained) == 0 &&
               json_is_true(drained)) {
        result = programs_drained(programs, program, &error);
        response = "{\"drained\":true}";
    } else {
        result = lapse_fail(&error, LAPSE_INVALID_ARGUMENT,
                            "invalid request body; expected \"program\": ID, and one of \"ended\": [NAME, ...], "
                            "\"record\": NAME and \"drained\": true");
    }
    json_decref(json);
    return lapse_is_ok(result) ? http_respond_evaluated(connection, response)
                               : http_respond_error(connection, status_of(result), result.code, error.message);
}
