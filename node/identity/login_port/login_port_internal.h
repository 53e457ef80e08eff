/* What the two halves of the login port share: the server (login_port.c) and what one login takes (login_steps.c). */
#ifndef LAPSE_NODE_IDENTITY_LOGIN_PORT_LOGIN_PORT_INTERNAL_H
#define LAPSE_NODE_IDENTITY_LOGIN_PORT_LOGIN_PORT_INTERNAL_H

#include <pthread.h>

#include "net/http1/https_server.h"
#include "net/tls/tls_watch.h"
#include "node/identity/login/oidc.h"
#include "node/identity/login_port/login_files.h"
#include "node/identity/login_port/login_port.h"
#include "proto/api/schema_index.h"
#include "proto/lapse/v1/login.pb.h"

/* Networks that are in doubt at once: of more, the latest. */
#define LOGIN_DOUBTS 4096u

struct login_doubt {
    uint32_t network;
    int64_t until_ms; /* boot time */
};

struct login_port {
    const struct config *config;
    struct core *core;
    char trust_domain[LIMIT_PRINCIPAL + 1];
    struct oidc_config oidc_config;
    struct oidc *oidc;
    struct own_domains own;          /* a copy of the core's, the HTTPS thread's */
    struct tls_watch shown, signing; /* the core loop's */
    struct https_server https;
    struct login_doubt doubts[LOGIN_DOUBTS]; /* by the network's number; the HTTPS thread's */
    uint16_t number;
    pthread_mutex_t lock;     /* guards the next two */
    struct login_files files; /* the core loop renews them, the HTTPS thread uses them */
    bool closed;              /* neither the core nor an issuer is asked any more */
};

struct login_visit;
/* What comes next; a failure is the answer. */
typedef lapse_result (*login_step)(struct login_visit *visit);

/* One request. The HTTPS thread's, but while it waits. */
struct login_visit {
    struct login_port *port;
    struct MHD_Connection *connection;
    const struct login_method *method;
    const struct schema_method *schema;
    struct buf body;
    bool oversize, begun;
    login_step next;    /* when what it waits for is there; NULL: `answer` is complete */
    struct buf message; /* the request in protobuf, then */
    void *request;      /* as the generated struct */
    struct core_call *call;
    struct oidc_ask ask;
    struct issuer *issuer;
    uint8_t key[LOGIN_KEY_BYTES];
    struct slice certificate_request;
    struct buf login;  /* the lapse.v1.Login that there is */
    struct buf answer; /* the method's answer, in protobuf */
    struct lapse_error error;
};

struct login_method {
    const char *path;
    const pb_msgdesc_t *fields;
    size_t size;
    login_step begin;
};
extern const struct login_method login_methods[];
extern const size_t n_login_methods;

/* Suspends the visit until the core, or the issuer, has answered; `next` is then called, whatever the answer. */
lapse_result login_ask_core(struct login_visit *visit, struct core_call *call, login_step next) LAPSE_MUST_USE;
lapse_result login_ask_issuer(struct login_visit *visit, login_step next) LAPSE_MUST_USE;

#endif
