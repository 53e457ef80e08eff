/* From a PostgreSQL client on this machine to the proxy that guards its database: TLS with one's own certificate, which
 * the client doesn't have to know of.
 *
 *   psql --- unix socket, or loopback --- relay --- TLS --- lapse proxy --- server
 *
 * It leads to one resource, as one action: a client that names another user or database is refused. Requests to cancel go
 * the same way, on connections of their own. It runs on a thread of its own. */
#ifndef LAPSE_CLIENT_CLI_CONNECT_RELAY_H
#define LAPSE_CLIENT_CLI_CONNECT_RELAY_H

#include "client/rpc.h"
#include "net/tls/tls.h"

struct relay_options {
    struct tls_files files; /* read for each connection: they may have been renewed */
    /* With "postgresql://" addresses; the first that answers is taken. Believed only with a certificate of the principal. */
    const struct lapse_point_address *proxies;
    size_t n_proxies;
    const char *action, *resource;
    const char *directory; /* listens on a socket in it, where libpq looks for port 5432 */
    uint16_t port;         /* without a directory: on this port of loopback; 0: any */
    const char *password;  /* every client is asked for it; NULL: whoever can open the socket may come in */
};

struct relay;
/* Listens when it returns. What `options` points to lives until relay_stop. UNAVAILABLE when somebody else has the port,
 * INVALID_ARGUMENT for an address that can't be used. */
lapse_result relay_start(const struct relay_options *options, struct relay **relay,
                         struct lapse_error *error) LAPSE_MUST_USE;
uint16_t relay_port(const struct relay *relay);
/* Closes all connections. Accepts NULL. */
void relay_stop(struct relay *relay);

#endif
