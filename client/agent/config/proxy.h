/* Proxy profiles, which determine the request headers that the agent trusts.
 *
 * Most proxies forward the client's headers to an authorization service, so a header is under the client's control
 * unless the proxy overwrites it. A profile lists only the headers that its proxy always overwrites. The operator must
 * name every other header in the configuration. These functions are pure. */
#ifndef LAPSE_CLIENT_AGENT_CONFIG_PROXY_H
#define LAPSE_CLIENT_AGENT_CONFIG_PROXY_H

#include "client/agent/map/map.h"

#define AGENT_HEADER_NAME_SIZE 64
#define AGENT_HEADER_LIST_SIZE 256

enum agent_proxy_kind {
    AGENT_PROXY_NONE, /* No proxy is configured, so no header is trusted. */
    AGENT_PROXY_NGINX,
    AGENT_PROXY_HAPROXY,
    AGENT_PROXY_CADDY,
    AGENT_PROXY_TRAEFIK,
    AGENT_PROXY_ENVOY,
    AGENT_PROXY_CUSTOM
};

/* The names of the kinds from AGENT_PROXY_NGINX on, terminated by NULL. */
extern const char *const agent_proxy_names[];

/* The headers in which a proxy describes the original request. An empty name means that no header is read. */
struct agent_proxy_headers {
    char uri[AGENT_HEADER_NAME_SIZE], method[AGENT_HEADER_NAME_SIZE], host[AGENT_HEADER_NAME_SIZE];
    char address[AGENT_HEADER_NAME_SIZE], certificate[AGENT_HEADER_NAME_SIZE], connection[AGENT_HEADER_NAME_SIZE];
};

struct agent_proxy {
    enum agent_proxy_kind kind;
    struct agent_proxy_headers headers;
    char trusted[AGENT_HEADER_LIST_SIZE]; /* Comma-separated names of further headers that maps may use. */
};

/* Fills the header names that the configuration left empty from the profile. */
void agent_proxy_apply_profile(struct agent_proxy *proxy);
/* Checks that a map uses only values that the proxy supplies. A bearer token may come from any header, because the
 * token itself is the proof. Returns INVALID_ARGUMENT with the setting that is needed. */
lapse_result agent_proxy_check_map(const struct agent_proxy *proxy, const struct agent_map *map,
                                   struct lapse_error *error) LAPSE_MUST_USE;
/* Fills `request` with the description of the client's original request, from the trusted headers in
 * `request->headers`. */
void agent_proxy_read_request(const struct agent_proxy *proxy, struct agent_request *request);
/* Completes a request from Envoy's gRPC API with the client's address and connection, from the same headers as over
 * HTTP. Sets `request->fault` if a header is missing. Envoy's own fields are unusable: they ignore X-Forwarded-For,
 * and are not the socket's addresses after a PROXY header or a redirection. */
void agent_proxy_read_envoy_client(const struct agent_proxy *proxy, struct agent_request *request);

#endif
