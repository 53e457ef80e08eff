#include "net/http1/http1_server.h"

#include <unistd.h>

#include "base/check.h"
#include "base/thread.h"
#include "net/listen.h"

/* Tracks connections. It also renames the thread, because libmicrohttpd sets its own name when the thread starts. */
static void on_connection(void *arg, struct MHD_Connection *connection, void **visitor,
                          enum MHD_ConnectionNotificationCode code)
{
    struct http1_server *server = arg;
    if (code == MHD_CONNECTION_NOTIFY_CLOSED) {
        visitors_leave(&server->visitors, *visitor);
        return;
    }
    thread_set_name(server->thread);
    *visitor = visitors_enter(&server->visitors,
                              MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd);
}

lapse_result http1_start(struct http1_server *server, int fd, const struct http1_options *options,
                         struct lapse_error *error)
{
    static const struct MHD_OptionItem none = {.option = MHD_OPTION_END};
    unsigned flags = options->flags != 0 ? options->flags : MHD_USE_EPOLL_INTERNAL_THREAD;
    unsigned port = listen_port(fd);
    server->thread = options->thread;
    visitors_init(&server->visitors, options->connections, options->working);
    /* The daemon takes over the socket only if it starts successfully. */
    server->daemon = MHD_start_daemon(
        flags | MHD_ALLOW_SUSPEND_RESUME, 0, options->may_connect,
        options->may_connect_arg != NULL ? options->may_connect_arg : options->arg, options->on_request, options->arg,
        MHD_OPTION_LISTEN_SOCKET, fd, MHD_OPTION_NOTIFY_CONNECTION, on_connection, server, MHD_OPTION_NOTIFY_COMPLETED,
        options->on_completed, options->arg, MHD_OPTION_CONNECTION_LIMIT,
        options->connections + options->working + VISITORS_LEAVING, MHD_OPTION_CONNECTION_TIMEOUT, options->idle_s,
        MHD_OPTION_CONNECTION_MEMORY_LIMIT, options->connection_bytes, MHD_OPTION_ARRAY,
        options->more != NULL ? options->more : &none, MHD_OPTION_END);
    if (server->daemon != NULL)
        return lapse_ok();
    (void)close(fd);
    return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot start the HTTP server on port %u", port);
}

struct visitor *http1_visitor(struct MHD_Connection *connection)
{
    return MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;
}

const char *http1_header(struct MHD_Connection *connection, const char *name)
{
    return MHD_lookup_connection_value(connection, MHD_HEADER_KIND, name);
}

bool http1_announces_body(struct MHD_Connection *connection)
{
    return http1_header(connection, MHD_HTTP_HEADER_CONTENT_LENGTH) != NULL ||
           http1_header(connection, MHD_HTTP_HEADER_TRANSFER_ENCODING) != NULL;
}

enum MHD_Result http1_send(struct MHD_Connection *connection, unsigned status, const char *type,
                           const char *const (*headers)[2], size_t n_headers, struct MHD_Response *response)
{
    const char *const always[][2] = {{MHD_HTTP_HEADER_CONTENT_TYPE, type},
                                     {MHD_HTTP_HEADER_CACHE_CONTROL, "no-store"},
                                     {"X-Content-Type-Options", "nosniff"}};
    bool good = response != NULL;
    for (size_t i = 0; i < ARRAY_LEN(always) && good; i++)
        good = MHD_add_response_header(response, always[i][0], always[i][1]) == MHD_YES;
    for (size_t i = 0; i < n_headers && good; i++)
        good = headers[i][0] == NULL || MHD_add_response_header(response, headers[i][0], headers[i][1]) == MHD_YES;
    enum MHD_Result queued = good ? MHD_queue_response(connection, status, response) : MHD_NO;
    if (response != NULL)
        MHD_destroy_response(response);
    return queued;
}

enum MHD_Result http1_answer(struct MHD_Connection *connection, unsigned status, const char *type,
                             const char *const (*headers)[2], size_t n_headers, struct slice body)
{
    /* libmicrohttpd only copies the body, although its parameter is not const. */
    return http1_send(connection, status, type, headers, n_headers,
                      MHD_create_response_from_buffer(body.len, (void *)(uintptr_t)body.data, MHD_RESPMEM_MUST_COPY));
}
