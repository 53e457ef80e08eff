/* A running node, from its configuration to its shutdown. Only `lapsed` uses this interface. */
#ifndef LAPSE_NODE_NODE_H
#define LAPSE_NODE_NODE_H

#include "node/config/config.h"

struct node;

/* Opens the data directory, starts threads and listeners, and returns when the ports are bound. The system chooses
 * ports given as 0, and node_ports returns them. */
lapse_result node_start(const struct config *config, struct node **node, struct lapse_error *error) LAPSE_MUST_USE;
struct node_ports {
    uint16_t client, peer, http, login, scim; /* 0 if the port is disabled. */
};
void node_ports(const struct node *node, struct node_ports *ports);
/* Returns whether the node serves linearizable calls, as /readyz does. Any thread. */
bool node_is_ready(const struct node *node);
/* Requests a clean shutdown, which transfers leadership, completes or refuses calls, and closes files. Any thread, even
 * after the node has stopped. */
void node_stop(struct node *node);
/* Handles SIGHUP. Copies `fresh`, a validated configuration, and applies the settings that can change at run time. Also
 * reloads the certificates and the deny list, even if they are unchanged. The reload is asynchronous and atomic. Its
 * outcome is logged, and systemd is notified. Any thread, even after the node has stopped. */
void node_reload(struct node *node, const struct config *fresh);
/* Waits until the node has stopped. Returns OK after node_stop, and otherwise the fatal error. */
lapse_result node_wait(struct node *node, struct lapse_error *error) LAPSE_MUST_USE;
/* Frees the node after node_wait. It is a separate step because a signal may call node_stop until then. Accepts
 * NULL. */
void node_free(struct node *node);
/* Assigns `roles` (enum role) to `member` as the cluster's first operator. `lapsed --dev` seeds its cluster this way.
 * Waits up to 5 s for the commit, and returns UNAVAILABLE on timeout. Do not call it on one of the node's threads. */
lapse_result node_seed_roles(struct node *node, const char *member, uint32_t roles,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Declares that this machine's clock is correct, however long the cluster was down. Otherwise like node_seed_roles. */
lapse_result node_seed_time(struct node *node, struct lapse_error *error) LAPSE_MUST_USE;

#endif
