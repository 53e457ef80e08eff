#include "client/point/metrics_port.h"

#include <netdb.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/exposition.h"
#include "base/liveness.h"
#include "base/log.h"
#include "client/limits.h"
#include "net/listen.h"

bool metrics_allowlist_permits(const struct network_list *readers, const struct sockaddr *address, socklen_t len)
{
    static const char loopback[] = "127.0.0.0/8, ::1";
    char host[NI_MAXHOST];
    struct network_list local;
    if (getnameinfo(address, len, host, sizeof host, NULL, 0, NI_NUMERICHOST) != 0)
        return false;
    return network_list_contains(readers, host) ||
           (lapse_is_ok(network_list_parse(loopback, &local, NULL)) && network_list_contains(&local, host));
}

/* The first call happens when only the headers have arrived. Responding then makes libmicrohttpd close the connection,
 * which is intended for a request whose body will not be read. */
static enum MHD_Result on_request(void *arg, struct MHD_Connection *connection, const char *url, const char *method,
                                  const char *version, const char *upload, size_t *upload_size, void **state)
{
    struct metrics_port *port = arg;
    struct buf page;
    char line[METRICS_READINESS_SIZE] = "";
    unsigned status = MHD_HTTP_OK;
    (void)version, (void)upload, (void)upload_size;
    if (*state == NULL) {
        connection_limiter_record_activity(&port->http.limiter, http1_limited_connection(connection));
        *state = port;
        if (!http1_announces_body(connection))
            return MHD_YES;
    }
    buf_init(&page, LIMIT_METRICS_BYTES);
    if (strcmp(method, MHD_HTTP_METHOD_GET) != 0 && strcmp(method, MHD_HTTP_METHOD_HEAD) != 0) {
        status = MHD_HTTP_METHOD_NOT_ALLOWED;
        strcpy(line, "method not allowed; use GET or HEAD");
    } else if (strcmp(url, "/metrics") == 0) {
        if (!lapse_is_ok(port->render(port->arg, &page))) {
            status = MHD_HTTP_INTERNAL_SERVER_ERROR;
            strcpy(line, "the metrics page exceeds its size limit");
        }
    } else if (strcmp(url, "/readyz") == 0) {
        status = port->is_ready(port->arg, line) ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE;
    } else if (strcmp(url, "/healthz") == 0) {
        status = liveness_check(clock_boot_ms(), line) ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE;
    } else {
        status = MHD_HTTP_NOT_FOUND;
        strcpy(line, "not found; the available paths are /metrics, /healthz and /readyz");
    }
    const char *type = page.len > 0 ? EXPOSITION_TYPE : HTTP1_TEXT;
    if (page.len == 0)
        CHECK(lapse_is_ok(buf_printf(&page, "%s\n", line)));
    enum MHD_Result queued = http1_respond(connection, status, type, NULL, 0, buf_slice(&page));
    buf_free(&page);
    return queued;
}

/* Accepts a remote client only if the configuration allows its network. */
static enum MHD_Result may_connect(void *arg, const struct sockaddr *address, socklen_t len)
{
    const struct metrics_port *port = arg;
    return port->port == 0 || metrics_allowlist_permits(&port->config->readers, address, len) ? MHD_YES : MHD_NO;
}

lapse_result metrics_port_start(struct metrics_port *port, struct lapse_error *error)
{
    const char *address = port->config->metrics;
    int fd = port->inherited_listener;
    if (*address == '\0')
        return lapse_ok();
    lapse_result result = fd > 0 ? lapse_ok() : listen_open(address, &fd, error);
    if (!lapse_is_ok(result))
        return result;
    port->port = listen_port(fd);
    const struct http1_options server = {.thread = "metrics",
                                         .on_request = on_request,
                                         .may_connect = may_connect,
                                         .arg = port,
                                         .connections = LIMIT_AGENT_CONNECTIONS,
                                         .idle_s = LIMIT_AGENT_IDLE_S,
                                         .connection_bytes = LIMIT_AGENT_CONNECTION_BYTES};
    result = http1_start(&port->http, fd, &server, error);
    if (!lapse_is_ok(result)) {
        listen_remove(address);
        return result;
    }
    log_info("listening for metrics", LOG_STR("address", address), LOG_U64("port", port->port));
    return lapse_ok();
}

int metrics_port_release(struct metrics_port *port)
{
    return port->http.daemon == NULL ? -1 : MHD_quiesce_daemon(port->http.daemon);
}

void metrics_port_stop(struct metrics_port *port)
{
    if (port->http.daemon == NULL)
        return;
    listen_remove(port->config->metrics);
    http1_stop(&port->http);
}
