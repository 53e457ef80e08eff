/* Queries individual nodes for their local state, without a quorum, for the pages that diagnose an unhealthy cluster. A
 * request header selects the node:
 *
 *   lapse-stale: yes             the first node that responds
 *   Lapse-Node: HOST:PORT        this node, which alone can report its own lag and disk
 *
 * Each node has its own client, which is created on first use. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_NODES_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_NODES_H

#include "client/integrations/console/console.h"

struct nodes;

/* Creates an empty set of clients, which borrows `credentials`. */
struct nodes *nodes_new(const struct console_credentials *credentials);
/* Frees the clients, and cancels their calls. Accepts NULL. */
void nodes_free(struct nodes *nodes);
/* Makes all clients reconnect. Call it when the certificate files have changed. */
void nodes_renew(struct nodes *nodes);
/* Sets `*client` to the borrowed client for `endpoint`, or for any node if that is NULL. Returns NOT_FOUND if it is not
 * one of the user's endpoints. */
lapse_result nodes_client(struct nodes *nodes, const char *endpoint, struct lapse_client **client,
                          struct lapse_error *error) LAPSE_MUST_USE;

#endif
