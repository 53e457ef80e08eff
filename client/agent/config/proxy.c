#include "client/agent/config/proxy.h"

#include <strings.h>

#include "base/check.h"

const char *const agent_proxy_names[] = {"nginx", "haproxy", "caddy", "traefik", "envoy", "custom", NULL};

#define ORIGINAL_HEADERS                                                                                               \
    .uri = "X-Original-URI", .method = "X-Original-Method", .host = "X-Original-Host", .address = "X-Real-IP",         \
    .connection = "X-Client-Connection"
#define FORWARDED_HEADERS                                                                                              \
    .uri = "X-Forwarded-Uri", .method = "X-Forwarded-Method", .host = "X-Forwarded-Host", .address = "X-Forwarded-For"

/* With the files in dist/, nginx and HAProxy send none of the client's headers to the agent. Caddy and Traefik send all
 * of them by default. Envoy sends only the listed ones over HTTP, and all of them over gRPC. */
static const struct agent_proxy profiles[AGENT_PROXY_CUSTOM + 1] = {
    [AGENT_PROXY_NGINX] = {.headers = {ORIGINAL_HEADERS}, .trusted = "X-Forwarded-User"},
    [AGENT_PROXY_HAPROXY] = {.headers = {ORIGINAL_HEADERS, .certificate = "X-Client-Certificate"},
                             .trusted = "X-Forwarded-User"},
    [AGENT_PROXY_CADDY] = {.headers = {FORWARDED_HEADERS}},
    [AGENT_PROXY_TRAEFIK] = {.headers = {FORWARDED_HEADERS}},
    [AGENT_PROXY_ENVOY] = {.headers = {ORIGINAL_HEADERS, .certificate = "X-Client-Certificate"}},
};

static void default_header(char name[AGENT_HEADER_NAME_SIZE], const char fallback[AGENT_HEADER_NAME_SIZE])
{
    if (name[0] == '\0')
        memcpy(name, fallback, AGENT_HEADER_NAME_SIZE);
}

void agent_proxy_apply_profile(struct agent_proxy *proxy)
{
    const struct agent_proxy_headers *profile = &profiles[proxy->kind].headers;
    default_header(proxy->headers.uri, profile->uri);
    default_header(proxy->headers.method, profile->method);
    default_header(proxy->headers.host, profile->host);
    default_header(proxy->headers.address, profile->address);
    default_header(proxy->headers.certificate, profile->certificate);
    default_header(proxy->headers.connection, profile->connection);
}

/* --- Maps --------------------------------------------------------------------------------------------------------- */

static bool is_listed(const char *list, struct slice name)
{
    while (*list != '\0') {
        size_t len = strcspn(list, ", ");
        if (len == name.len && strncasecmp(list, (const char *)name.data, len) == 0)
            return true;
        list += len;
        list += strspn(list, ", ");
    }
    return false;
}

static lapse_result check_piece(const struct agent_proxy *proxy, const struct agent_piece *piece,
                                struct lapse_error *error)
{
    const bool is_from_certificate =
        piece->variable == AGENT_CERTIFICATE_SHA256 || piece->variable == AGENT_CERTIFICATE_SPIFFE_ID;
    if (piece->variable == AGENT_HEADER && !is_listed(profiles[proxy->kind].trusted, piece->text) &&
        !is_listed(proxy->trusted, piece->text))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "a client could forge the header %.*s; make the proxy overwrite it in every request, and "
                          "add it to http.trusted-headers",
                          (int)(piece->text.len > 40 ? 40 : piece->text.len), (const char *)piece->text.data);
    if (is_from_certificate && proxy->headers.certificate[0] == '\0')
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the agent does not receive the client's certificate; make the proxy send it in a header "
                          "that it always overwrites, and set http.certificate-header");
    return lapse_ok();
}

lapse_result agent_proxy_check_map(const struct agent_proxy *proxy, const struct agent_map *map,
                                   struct lapse_error *error)
{
    const struct agent_template *const templates[] = {&map->subject, &map->resource, &map->action};
    lapse_result result = lapse_ok();
    for (size_t i = 0; i < ARRAY_LEN(templates); i++)
        for (uint32_t j = 0; j < templates[i]->n_pieces && lapse_is_ok(result); j++)
            result = check_piece(proxy, &templates[i]->pieces[j], error);
    return result;
}

/* --- Requests ----------------------------------------------------------------------------------------------------- */

static struct slice read_header(struct agent_request *request, const char *name)
{
    return *name == '\0' ? slice_of(NULL, 0) : agent_request_proxy_header(request, name);
}

#define MISSING_HEADER(setting, name)                                                                                  \
    "the check lacks the header of http." setting " (" name " in the example); make Envoy overwrite it in every "      \
    "request"

static void require_value(struct agent_request *request, struct slice value, const char *fault)
{
    if (value.len == 0 && request->fault == NULL)
        request->fault = fault;
}

static void read_client(const struct agent_proxy_headers *names, struct agent_request *request)
{
    request->address = read_header(request, names->address);
    agent_connection_split(read_header(request, names->connection), &request->connection);
}

/* Requires both headers even if the decision needs neither. Ordinary clients do not send them, so a configuration that
 * would let a client forge them fails its first test. */
static void require_client(struct agent_request *request)
{
    require_value(request, request->address, MISSING_HEADER("address-header", "X-Real-IP"));
    require_value(request, request->connection.client.address,
                  MISSING_HEADER("connection-header", "X-Client-Connection"));
}

void agent_proxy_read_envoy_client(const struct agent_proxy *proxy, struct agent_request *request)
{
    require_value(request, request->method, "the check describes no HTTP request; plain TCP is not supported");
    read_client(&proxy->headers, request);
    require_client(request);
}

void agent_proxy_read_request(const struct agent_proxy *proxy, struct agent_request *request)
{
    const struct agent_proxy_headers *names = &proxy->headers;
    struct slice unused;
    request->target = read_header(request, names->uri);
    request->method = read_header(request, names->method);
    request->host = read_header(request, names->host);
    request->certificate = read_header(request, names->certificate);
    request->principal = slice_of(NULL, 0);
    read_client(names, request);
    if (proxy->kind == AGENT_PROXY_ENVOY) {
        require_value(request, request->target, MISSING_HEADER("uri-header", "X-Original-URI"));
        require_value(request, request->method, MISSING_HEADER("method-header", "X-Original-Method"));
        require_value(request, request->host, MISSING_HEADER("host-header", "X-Original-Host"));
        require_client(request);
    }
    if (names->uri[0] == '\0')
        request->fault = "this agent does not serve /auth; set http.proxy to the proxy that calls it";
    /* nginx forwards the client's headers unless it is configured not to. An attacker can omit User-Agent, but ordinary
     * clients send it, so an unsafe configuration fails its first test. */
    if (proxy->kind == AGENT_PROXY_NGINX && agent_request_header(request, slice_str("User-Agent"), &unused) > 0)
        request->fault = "nginx forwards the client's headers to the agent; set proxy_pass_request_headers off";
}
