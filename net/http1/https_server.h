/* A server of HTTP/1.1 for clients that have no certificate: TLS 1.2 and 1.3, with a certificate that can be replaced
 * while it runs. */
#ifndef LAPSE_NET_HTTP1_HTTPS_SERVER_H
#define LAPSE_NET_HTTP1_HTTPS_SERVER_H

#include <gnutls/abstract.h>
#include <pthread.h>

#include "net/http1/http1_server.h"
#include "net/tls/tls.h"

/* With its chain and its key. */
struct https_certificate {
    gnutls_certificate_credentials_t credentials; /* NULL: none was read */
    struct validity validity;
};

/* Reads `certificate` and `key`. INVALID_ARGUMENT or UNAUTHENTICATED, with the file's name. Whatever the result, the
 * caller frees it. */
lapse_result https_certificate_read(const struct tls_files *files, struct https_certificate *certificate,
                                    struct lapse_error *error) LAPSE_MUST_USE;
void https_certificate_free(struct https_certificate *certificate);

struct https_server {
    struct http1_server http;
    pthread_mutex_t lock; /* guards the next */
    struct https_certificate shown;
};

/* `server` doesn't move afterwards. */
void https_init(struct https_server *server);
/* Any thread: later handshakes show this certificate. `*certificate` becomes the one before, which the caller frees. */
void https_show(struct https_server *server, struct https_certificate *certificate);
/* As http1_start, after https_show. It sets `may_connect`, `flags` and `more` of the options itself. */
lapse_result https_start(struct https_server *server, int fd, const struct http1_options *options,
                         struct lapse_error *error) LAPSE_MUST_USE;
/* Ends its thread and its connections, none of which may be suspended, and frees the certificate. */
void https_stop(struct https_server *server);

#endif
