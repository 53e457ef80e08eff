/* A proxy's description of a pending request, independent of the transport (HTTP headers or ext_authz). It is the input
 * of the mapping. All data is borrowed, appears as the proxy wrote it, and is trusted only if it is well-formed. */
#ifndef LAPSE_CLIENT_AGENT_MAP_REQUEST_H
#define LAPSE_CLIENT_AGENT_MAP_REQUEST_H

#include "client/agent/limits.h"
#include "client/agent/map/connection.h"

struct agent_header {
    struct slice name; /* Compared case-insensitively. */
    struct slice value;
};

/* A member is empty if the proxy did not supply it. */
struct agent_request {
    const char *fault; /* Static reason why the description is invalid, or NULL. */
    bool is_marked;    /* The proxy only observes: it ignores a denial, or fails open. */
    struct slice method;
    struct slice target; /* as in the request line: "/reports/a%20b?x=1" */
    struct slice host;   /* The requested host, which may include a port. */
    struct slice address;
    struct slice principal;   /* The peer's URI SAN, if the proxy supplies it. */
    struct slice certificate; /* The client's certificate as percent-encoded PEM (nginx, Envoy). */
    struct agent_reported_connection connection;
    struct agent_header headers[LIMIT_AGENT_HEADERS];
    size_t n_headers;
};

/* Appends a header. Sets `fault` if there are too many. */
void agent_request_add(struct agent_request *request, struct slice name, struct slice value);
/* Returns the number of headers with this name. Sets `*value` to the first one, or leaves it unchanged if there is
 * none. */
size_t agent_request_header(const struct agent_request *request, struct slice name, struct slice *value);
/* Returns the value of a header that the proxy sets, or an empty slice. Sets `fault` if the header appears twice. */
struct slice agent_request_proxy_header(struct agent_request *request, const char *name);

#endif
