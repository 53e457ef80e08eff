/* `lapse cluster check`: tries a cluster from this machine, and says for each fault what to do.
 *
 *   checkup_nodes.c   each endpoint alone: it answers, reads by a quorum, sees its peers; clocks, certificates, versions
 *   checkup_ports.c   login ports and issuers, a backup, scrape targets
 *   checkup.c         findings: as a table or as JSON
 *
 * Nothing here changes the cluster. A finding comes from a call that was made, never from a setting alone. */
#ifndef LAPSE_CLIENT_CLI_CHECKUP_H
#define LAPSE_CLIENT_CLI_CHECKUP_H

#include "client/cli/cli.h"
#include "client/lib/link.h"

enum checkup_result {
    CHECKUP_OK,
    CHECKUP_WARNING, /* the cluster works; or this machine can't tell */
    CHECKUP_FAILED,
    CHECKUP_RESULTS
};

/* An endpoint that has answered. */
struct checkup_node {
    char *endpoint;
    struct lapse_client *client; /* speaks to this node alone */
    struct lapse_cluster_status status;
    bool serves;            /* it has answered a read that a quorum confirmed */
    int64_t clock_ahead_ms; /* of this machine's, at least; negative: behind */
};

struct checkup {
    struct cli *cli;
    struct checkup_node nodes[LINK_ENDPOINTS_MAX];
    size_t n_nodes;
    const struct checkup_node *best; /* the first that serves, or else the first; NULL: none has answered */
    size_t counts[CHECKUP_RESULTS];
    const char *check; /* the name of what is being tried */
    char target[300];
};

/* Names what the next findings are about: "clock", "node 2". */
void checkup_about(struct checkup *checkup, const char *check, const char *target, ...) LAPSE_PRINTF(3, 4);
/* Prints a finding at once. `remedy` is NULL for CHECKUP_OK, and only then. */
void checkup_say(struct checkup *checkup, enum checkup_result result, const char *remedy, const char *found, ...)
    LAPSE_PRINTF(4, 5);

/* Fills `nodes`. Call it first: the others need `best`. */
void checkup_nodes(struct checkup *checkup);
void checkup_close(struct checkup *checkup);
/* Whether something accepts a TCP connection at HOST:PORT. */
bool checkup_port_is_open(const struct checkup *checkup, const char *address);
void checkup_login_port(struct checkup *checkup, const char *address);
void checkup_issuers(struct checkup *checkup);
void checkup_backup(struct checkup *checkup);
/* `file`: a configuration of Prometheus. */
void checkup_scrape_targets(struct checkup *checkup, const char *file);

#endif
