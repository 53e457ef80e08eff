/* An HTTP/1.1 server for clients without a certificate. It supports TLS 1.2 and 1.3, and its certificate can be
 * replaced at run time. */
#ifndef LAPSE_NET_HTTP1_HTTPS_SERVER_H
#define LAPSE_NET_HTTP1_HTTPS_SERVER_H

#include <gnutls/abstract.h>
#include <pthread.h>

#include "net/http1/http1_server.h"
#include "net/tls/tls.h"

/* A server certificate with its chain and private key. */
struct https_certificate {
    gnutls_certificate_credentials_t credentials; /* NULL if no certificate has been read. */
    struct validity validity;
};

/* Reads files->certificate and files->key. Returns INVALID_ARGUMENT or UNAVAILABLE (see pem_file.h) with the name of
 * the file. The caller frees `certificate` even on failure. */
lapse_result https_certificate_read(const struct tls_files *files, struct https_certificate *certificate,
                                    struct lapse_error *error) LAPSE_MUST_USE;
void https_certificate_free(struct https_certificate *certificate);

struct https_server {
    struct http1_server http;
    pthread_mutex_t lock; /* Protects `presented`. */
    struct https_certificate presented;
};

/* Initializes the server, which must not be moved afterwards. */
void https_init(struct https_server *server);
/* Sets the certificate for future handshakes. `*certificate` receives the previous one, which the caller frees. Any
 * thread may call this function. */
void https_show(struct https_server *server, struct https_certificate *certificate);
/* Like http1_start, but overrides `uses_tls` and `more` in the options. Call https_show first. */
lapse_result https_start(struct https_server *server, int fd, const struct http1_options *options,
                         struct lapse_error *error) LAPSE_MUST_USE;
/* Stops the server's thread, closes its connections and frees the certificate. No connection may be suspended. */
void https_stop(struct https_server *server);

#endif
