/* Calls to a cluster's login ports: lapse.v1.Authentication in JSON, with failover between nodes.
 *
 *   probe the first address --(fails, or is slow)--> also probe the next one --> ...
 *        `--> the first node that responds receives the request, on the same connection
 *
 * A probe is a Describe call. It carries no credential, and it succeeds only at a node that has a quorum. Credentials
 * therefore go to one healthy node at a time. See docs/guides/single-sign-on.md, "Failover between nodes". */
#ifndef LAPSE_CLIENT_CLI_LOGIN_LOGIN_CALL_H
#define LAPSE_CLIENT_CLI_LOGIN_LOGIN_CALL_H

#include <jansson.h>
#include <stdbool.h>

#include "base/result.h"

struct login_endpoint {
    const char *address;   /* "login.example.com", "HOST:PORT", or several of these separated by commas. */
    const char *ca_file;   /* CA certificates to trust for `address`; NULL: the system's. */
    const char *directory; /* The login's directory, whose stored membership lists the removed nodes; may be NULL. */
    /* The information about the nodes that earlier calls have received, or NULL. Each successful health check replaces
     * it. The caller may store it for later calls, and releases it. */
    json_t *nodes;
    /* Set when a node received a request and did not respond, so that the outcome is unknown. That node gets more time
     * to respond to the next health check. */
    bool is_unanswered;
    bool waits_for_quorum; /* If true, a node without a quorum is checked again, for up to LIMIT_LOGIN_ELECTION_MS. */
    int64_t deadline_ms; /* Time on the boot clock at which all requests time out; 0: only the usual timeouts apply. */
};

struct login_request {
    const char *method;
    json_t *body;       /* The request's body, which login_call releases. */
    bool is_single_use; /* The body holds a code that the provider accepts once, so it is never sent twice. */
    /* Called before each time that the request is sent; may be NULL. It may change the body. A failure aborts the
     * call. */
    lapse_result (*before_send)(void *arg, json_t *body, struct lapse_error *error);
    /* Called with the refresh token in an error response; may be NULL. */
    void (*on_rotated)(void *arg, const char *refresh_token);
    void *arg;
};

/* Returns the DescribeLoginResponse of the first healthy node; the caller releases it. Fails with UNAVAILABLE and a
 * message that lists each address and why it failed. */
lapse_result login_describe(struct login_endpoint *port, json_t **response, struct lapse_error *error) LAPSE_MUST_USE;
/* Sends the request to the first healthy node, and again if that node fails meanwhile. The caller releases the
 * response. Fails with the node's code and message, or as login_describe does. */
lapse_result login_call(struct login_endpoint *port, const struct login_request *request, json_t **response,
                        struct lapse_error *error) LAPSE_MUST_USE;

#endif
