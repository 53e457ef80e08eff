/* `lapse cluster check`: tests a cluster from this machine, and prints a remedy for each problem.
 *
 *   checkup_nodes.c   each endpoint: reachability, quorum reads, peer links, latency; clocks, versions
 *   checkup_expiry.c  the expiry of certificates and administrative roles
 *   checkup_ports.c   login ports and issuers, a backup, scrape targets
 *   checkup.c         prints findings as a table or as JSON
 *
 * No check changes the cluster. Every finding is based on a real call, never on a setting alone. */
#ifndef LAPSE_CLIENT_CLI_CHECKUP_H
#define LAPSE_CLIENT_CLI_CHECKUP_H

#include "client/cli/cli.h"
#include "client/lib/link.h"

enum checkup_result {
    CHECKUP_OK,
    CHECKUP_WARNING, /* The cluster works, or the result cannot be determined from this machine. */
    CHECKUP_FAILED,
    CHECKUP_RESULTS
};

/* An endpoint that has responded. */
struct checkup_node {
    char *endpoint;
    struct lapse_client *client; /* A client that connects to this node only. */
    struct lapse_cluster_status status;
    bool serves; /* The node has served a read that a quorum confirmed. */
    /* The smallest offset of the node's clock from this machine's that fits the measurement; negative if the node is
     * behind. */
    int64_t clock_ahead_ms;
};

struct checkup {
    struct cli *cli;
    struct checkup_node nodes[LINK_ENDPOINTS_MAX];
    size_t n_nodes;
    /* The first node that served a quorum read, or else the first node that responded; NULL if no node has
     * responded. */
    const struct checkup_node *best;
    size_t counts[CHECKUP_RESULTS];
    const char *check; /* Name of the current check. */
    char target[300];
};

/* Sets the check and the target of the next findings, such as "clock" and "node 2". */
void checkup_set_target(struct checkup *checkup, const char *check, const char *target, ...) LAPSE_PRINTF(3, 4);
/* Prints a finding immediately. `remedy` is NULL if and only if `result` is CHECKUP_OK. */
void checkup_report(struct checkup *checkup, enum checkup_result result, const char *remedy, const char *found, ...)
    LAPSE_PRINTF(4, 5);

/* Checks the nodes and fills `nodes`. Call it first, because the other checks need `best`. */
void checkup_nodes(struct checkup *checkup);
void checkup_expiries(struct checkup *checkup);
void checkup_close(struct checkup *checkup);
/* Returns whether HOST:PORT accepts a TCP connection. */
bool checkup_port_is_open(const struct checkup *checkup, const char *address);
void checkup_login_port(struct checkup *checkup, const char *address);
void checkup_issuers(struct checkup *checkup);
void checkup_backup(struct checkup *checkup);
/* Scrapes the Lapse targets in `file`, a Prometheus configuration. */
void checkup_scrape_targets(struct checkup *checkup, const char *file);

#endif
