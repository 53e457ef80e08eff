#include "node/http.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/exposition.h"
#include "base/limits.h"
#include "base/liveness.h"
#include "net/http1/http1_server.h"
#include "net/listen.h"
#include "node/limits.h"
#include "node/shared/metrics.h"

struct http_server {
    struct http1_server http;
    uint16_t port;
    const struct readiness *readiness;
};

static char seen; /* Its address marks a request whose headers have been received. */

struct http_reply {
    unsigned status;
    const char *type;
    struct buf body;
};

static void set_text_response(struct http_reply *response, unsigned status, const char *text)
{
    buf_clear(&response->body);
    response->status = status;
    response->type = HTTP1_TEXT;
    CHECK(lapse_is_ok(buf_printf(&response->body, "%s\n", text)));
}

static void serve_metrics(const struct readiness *readiness, struct http_reply *response)
{
    (void)readiness;
    response->status = MHD_HTTP_OK;
    response->type = EXPOSITION_TYPE;
    if (!lapse_is_ok(metrics_render(&response->body)))
        set_text_response(response, MHD_HTTP_INTERNAL_SERVER_ERROR, "the metrics exceed their size limit");
}

static void serve_health(const struct readiness *readiness, struct http_reply *response)
{
    (void)readiness;
    char line[LIVENESS_LINE_SIZE];
    bool is_healthy = liveness_check(clock_boot_ms(), line);
    set_text_response(response, is_healthy ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE, line);
}

static void serve_readiness(const struct readiness *readiness, struct http_reply *response)
{
    char reason[128];
    if (readiness->is_ready) {
        set_text_response(response, MHD_HTTP_OK, "ready");
        return;
    }
    if (readiness->is_disk_stalled) {
        set_text_response(response, MHD_HTTP_SERVICE_UNAVAILABLE,
                          "not ready: the disk is stalled; check the storage and the kernel log (dmesg)");
        return;
    }
    (void)snprintf(reason, sizeof reason, "not ready: no quorum has responded recently (connected peers: %u)",
                   readiness->peers_up);
    set_text_response(response, MHD_HTTP_SERVICE_UNAVAILABLE, reason);
}

static const struct {
    const char *path;
    void (*serve)(const struct readiness *readiness, struct http_reply *response);
} routes[] = {
    {"/metrics", serve_metrics},
    {"/healthz", serve_health},
    {"/readyz", serve_readiness},
};

static void route_request(const struct http_server *server, const char *path, const char *method,
                          struct http_reply *response)
{
    for (size_t i = 0; i < ARRAY_LEN(routes); i++) {
        if (strcmp(routes[i].path, path) != 0)
            continue;
        if (strcmp(method, MHD_HTTP_METHOD_GET) == 0 || strcmp(method, MHD_HTTP_METHOD_HEAD) == 0)
            routes[i].serve(server->readiness, response);
        else
            set_text_response(response, MHD_HTTP_METHOD_NOT_ALLOWED, "method not allowed: use GET or HEAD");
        return;
    }
    set_text_response(response, MHD_HTTP_NOT_FOUND,
                      "not found: the available paths are /metrics, /healthz and /readyz");
}

/* The responses are not web pages, so the headers forbid a browser to run anything in them. */
static enum MHD_Result respond_to_request(const struct http_server *server, struct MHD_Connection *connection,
                                          const char *path, const char *method)
{
    struct http_reply response;
    buf_init(&response.body, LIMIT_METRICS_BYTES);
    route_request(server, path, method, &response);
    const char *const headers[][2] = {
        {"Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'"},
        {MHD_HTTP_HEADER_ALLOW, "GET, HEAD"},
    };
    enum MHD_Result queued = http1_respond(connection, response.status, response.type, headers, ARRAY_LEN(headers),
                                           buf_slice(&response.body));
    buf_free(&response.body);
    return queued;
}

/* Called twice, after the headers and after the whole request. A response in the first call makes libmicrohttpd close
 * the connection. Closing is intended for a request with a body, which is never read. Other requests keep their
 * connection. */
static enum MHD_Result on_request(void *arg, struct MHD_Connection *connection, const char *url, const char *method,
                                  const char *version, const char *upload, size_t *upload_size, void **state)
{
    struct http_server *server = arg;
    (void)version, (void)upload, (void)upload_size;
    if (*state == NULL)
        connection_limiter_record_activity(&server->http.limiter, http1_limited_connection(connection));
    if (*state == NULL && !http1_announces_body(connection)) {
        *state = &seen;
        return MHD_YES;
    }
    return respond_to_request(server, connection, url, method);
}

lapse_result http_start(const char *host, uint16_t port, uint32_t connections_max, const struct readiness *readiness,
                        struct http_server **server, struct lapse_error *error)
{
    int fd = -1;
    lapse_result result = listen_open_host("listen.http", host, port, &fd, error);
    if (!lapse_is_ok(result))
        return result;
    struct http_server *created = mem_calloc(1, sizeof *created);
    const struct http1_options options = {.thread = "http",
                                          .on_request = on_request,
                                          .arg = created,
                                          .connections = connections_max,
                                          .idle_s = LIMIT_HTTP_TIMEOUT_S,
                                          .connection_bytes = LIMIT_HTTP_CONNECTION_BYTES};
    created->readiness = readiness;
    created->port = listen_port(fd);
    listen_limit_buffers(fd, LIMIT_HTTP_TIMEOUT_S * 1000);
    result = http1_start(&created->http, fd, &options, error);
    if (lapse_is_ok(result))
        *server = created;
    else
        free(created);
    return result;
}

uint16_t http_port(const struct http_server *server)
{
    return server->port;
}

void http_stop(struct http_server *server)
{
    if (server == NULL)
        return;
    http1_stop(&server->http);
    free(server);
}
