/* Private declarations shared by the login port's server (login_port.c) and the steps of a login (login_steps.c). */
#ifndef LAPSE_NODE_IDENTITY_LOGIN_PORT_LOGIN_PORT_INTERNAL_H
#define LAPSE_NODE_IDENTITY_LOGIN_PORT_LOGIN_PORT_INTERNAL_H

#include <pthread.h>

#include "net/http1/https_server.h"
#include "net/proxy_protocol.h"
#include "net/tls/tls_watch.h"
#include "node/identity/login/oidc.h"
#include "node/identity/login_port/login_files.h"
#include "node/identity/login_port/login_port.h"
#include "proto/api/schema_index.h"
#include "proto/grant/network_list.h"
#include "proto/lapse/v1/login.pb.h"

/* Size of the table of suspect networks, which have presented an invalid credential. On a collision, the latest network
 * is kept. */
#define LOGIN_SUSPECTS 4096u

struct login_suspect {
    uint32_t network;
    int64_t until_ms; /* Boot time. */
};

struct login_port {
    const struct config *config;
    struct core *core;
    char trust_domain[LIMIT_PRINCIPAL + 1];
    struct oidc_config oidc_config;
    struct oidc *oidc;
    struct local_domain_set own; /* The HTTPS thread's copy of the list of local domains. */
    /* Watch the files of the server certificate and of the signing certificate. Used on the core loop. */
    struct tls_watch presented, signing;
    struct https_server https;
    struct network_list load_balancers; /* Constant after the start. */
    struct proxy_protocol proxy_protocol;
    struct login_suspect suspects[LOGIN_SUSPECTS]; /* Indexed by network number. Used on the HTTPS thread. */
    uint16_t number;
    pthread_mutex_t lock;     /* Protects the next two members. */
    struct login_files files; /* Replaced on the core loop, and used on the HTTPS thread. */
    bool closed;              /* No further requests are sent to the core or to issuers. */
};

struct login_exchange;
/* One step of a request. If it fails, its error is the response. */
typedef lapse_result (*login_step)(struct login_exchange *exchange);

/* One request. The HTTPS thread owns it, except while it is suspended. */
struct login_exchange {
    struct login_port *port;
    struct MHD_Connection *connection;
    const struct login_method *method;
    const struct schema_method *schema;
    struct buf body;
    bool oversize, begun;
    login_step next;    /* The step to run after the resumption. NULL if `response` is complete. */
    struct buf message; /* The request in protobuf. */
    void *request;      /* The request as the generated struct. */
    struct core_call *call;
    struct oidc_request oidc_request;
    struct issuer *issuer;
    uint8_t key[LOGIN_KEY_BYTES];
    struct slice certificate_request;
    struct buf login;    /* The existing lapse.v1.Login. */
    struct buf response; /* The response in protobuf. */
    struct lapse_error error;
    struct slice rotated_token; /* A new refresh token that the client must receive with the error, or empty. */
};

struct login_method {
    const char *path;
    const pb_msgdesc_t *fields;
    size_t size;
    login_step begin;
};
extern const struct login_method login_methods[];
extern const size_t n_login_methods;

/* These functions suspend the request until the core or the issuer has responded. `next` is then called, even after an
 * error. */
lapse_result login_call_core(struct login_exchange *exchange, struct core_call *call, login_step next) LAPSE_MUST_USE;
lapse_result login_call_issuer(struct login_exchange *exchange, login_step next) LAPSE_MUST_USE;

#endif
