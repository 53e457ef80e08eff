#include "client/agent/http/program_events.h"

#include <jansson.h>
#include <stdlib.h>

#include "client/agent/http/http_response.h"

#define NO_PROGRAMS                                                                                                    \
    "this agent does not track the connections of programs; set point.termination = sessions in its configuration"

struct events {
    struct program_stream stream;
    struct programs *programs;
    struct MHD_Connection *connection;
    struct http1_server *server;
    struct limited_connection *limited;
    char *event; /* The event being sent, or NULL. */
    size_t sent;
};

/* --- The stream --------------------------------------------------------------------------------------------------- */

/* libmicrohttpd does not poll a suspended connection, so a disconnect is detected only by the next write. */
static void suspend_stream(void *arg)
{
    const struct events *events = arg;
    MHD_suspend_connection(events->connection);
}

static void resume_stream(void *arg)
{
    const struct events *events = arg;
    http1_resume(events->server, events->connection);
}

/* Called on the HTTP thread whenever the connection can take more data. */
static ssize_t read_events(void *arg, uint64_t at, char *out, size_t size)
{
    struct events *events = arg;
    (void)at;
    connection_limiter_record_activity(&events->server->limiter, events->limited);
    if (events->event == NULL && !programs_next(events->programs, &events->stream, &events->event))
        return MHD_CONTENT_READER_END_OF_STREAM;
    if (events->event == NULL)
        return 0;
    size_t left = strlen(events->event + events->sent), n = left < size ? left : size;
    memcpy(out, events->event + events->sent, n);
    events->sent += n;
    if (n == left) {
        free(events->event);
        events->event = NULL;
        events->sent = 0;
    }
    return (ssize_t)n;
}

static void release_stream(void *arg)
{
    struct events *events = arg;
    programs_detach(events->programs, &events->stream);
    free(events->event);
    free(events);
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

enum MHD_Result program_events_serve(struct MHD_Connection *connection, struct programs *programs,
                                     struct http1_server *server)
{
    struct lapse_error error;
    const char *draining = MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, "draining");
    const char *name =
        draining != NULL ? draining : MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, "program");
    const char *id = MHD_lookup_connection_value(connection, MHD_HEADER_KIND, "Last-Event-ID");
    const char *version = MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, "version");
    if (programs == NULL)
        return http_respond_error(connection, MHD_HTTP_NOT_FOUND, LAPSE_FAILED_PRECONDITION, NO_PROGRAMS);
    if (name == NULL)
        return http_respond_error(connection, MHD_HTTP_BAD_REQUEST, LAPSE_INVALID_ARGUMENT,
                                  "the program name is missing; use GET " PROGRAM_EVENTS_PATH
                                  "?version=2&program=NAME");
    if (version == NULL || atoi(version) < 2)
        return http_respond_error(connection, MHD_HTTP_BAD_REQUEST, LAPSE_INVALID_ARGUMENT,
                                  "version 1 of the protocol is not supported; add version=2 to the query, and read "
                                  "the array \"connections\" of each event");
    struct events *events = mem_calloc(1, sizeof *events);
    *events = (struct events){
        .stream = {.rest = suspend_stream, .wake = resume_stream, .arg = events, .is_draining = draining != NULL},
        .programs = programs,
        .connection = connection,
        .server = server,
        .limited = http1_limited_connection(connection)};
    lapse_result result = programs_attach(programs, name, id, &events->stream, &error);
    if (lapse_is_ok(result))
        return http_respond_events(connection, read_events, events, release_stream);
    free(events);
    return http_respond_error(connection, status_of(result), result.code, error.message);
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

enum MHD_Result program_events_update(struct MHD_Connection *connection, struct programs *programs, struct slice body)
{
    const char *program, *recorded, *response = NULL;
    json_t *ended, *drained;
    struct lapse_error error;
    lapse_result result;
    if (programs == NULL)
        return http_respond_error(connection, MHD_HTTP_NOT_FOUND, LAPSE_FAILED_PRECONDITION, NO_PROGRAMS);
    json_t *json = json_loadb((const char *)body.data, body.len, JSON_REJECT_DUPLICATES, NULL);
    if (json_unpack(json, "{s:s,s:o!}", "program", &program, "ended", &ended) == 0 && is_name_or_names(ended)) {
        result = confirm_connections(programs, program, ended, &error);
        response = "{\"ended\":true}";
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
