/* Relays a local PostgreSQL client to the proxy that guards its database. The relay adds TLS with the user's
 * certificate, so the client needs no certificate settings.
 *
 *   psql --- unix socket, or loopback --- relay --- TLS --- lapse proxy --- server
 *
 * A relay serves one resource and one action. A client that names another user or database is rejected. Cancel requests
 * take the same path, on separate connections. The relay runs on its own thread. */
#ifndef LAPSE_CLIENT_CLI_CONNECT_RELAY_H
#define LAPSE_CLIENT_CLI_CONNECT_RELAY_H

#include "client/rpc.h"
#include "net/tls/tls.h"

struct relay_options {
    /* The certificate files. They are read for each connection, because they may have been renewed. */
    struct tls_files files;
    /* Proxies with "postgresql://" addresses. The first proxy that responds is used. It must present a certificate of
     * its principal. */
    const struct lapse_point_address *proxies;
    size_t n_proxies;
    const char *action, *resource;
    const char *directory; /* Directory of the Unix socket, which is named as libpq expects for port 5432. */
    uint16_t port;         /* Loopback port, used if `directory` is NULL; 0: any port. */
    /* The password that every client must send. If NULL, any process that can open the socket is admitted. */
    const char *password;
};

struct relay;
/* Starts a relay, which is listening on return. The data that `options` points to must stay valid until relay_stop.
 * Returns UNAVAILABLE if the port is in use, or INVALID_ARGUMENT for an unusable address. */
lapse_result relay_start(const struct relay_options *options, struct relay **relay,
                         struct lapse_error *error) LAPSE_MUST_USE;
uint16_t relay_port(const struct relay *relay);
/* Closes all connections. Accepts NULL. */
void relay_stop(struct relay *relay);

#endif
