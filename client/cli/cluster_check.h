/* `lapse cluster check`: tests a cluster from this machine, and prints a remedy for each problem.
 *
 *   cluster_check_nodes.c   each endpoint: reachability, quorum reads, peers, latency, audit log; clocks, points
 *   cluster_check_expiry.c  lists the expiry of certificates and administrative roles
 *   cluster_check_ports.c   login ports and issuers, a backup, scrape targets
 *   cluster_check.c         collects the nodes' findings, and prints results as a table or as JSON
 *
 * The nodes define what is healthy (lapse.v1.Finding). This command prints their findings, and adds only the tests that
 * need a client. No check changes the cluster. Every result is based on a real call, never on a setting alone. */
#ifndef LAPSE_CLIENT_CLI_CLUSTER_CHECK_H
#define LAPSE_CLIENT_CLI_CLUSTER_CHECK_H

#include "client/cli/cluster_view.h"
#include "client/lib/link.h"

enum cluster_check_result {
    CLUSTER_CHECK_OK,
    CLUSTER_CHECK_WARNING, /* The cluster works, or the result cannot be determined from this machine. */
    CLUSTER_CHECK_FAILED,
    CLUSTER_CHECK_RESULTS
};

/* An endpoint that has responded. */
struct cluster_check_node {
    char *endpoint;
    struct lapse_client *client; /* A client that connects to this node only. */
    struct lapse_cluster_status status;
    bool serves;                   /* The node has served a read that a quorum confirmed. */
    struct lapse_error read_error; /* The reason why `serves` is false. */
    /* The smallest offset of the node's clock from this machine's that fits the measurement; negative if the node is
     * behind. */
    int64_t clock_ahead_ms;
};

struct cluster_check {
    struct cli *cli;
    struct cluster_check_node nodes[LINK_ENDPOINTS_MAX];
    size_t n_nodes;
    /* The node with the best view (cluster_view.h), preferably one that serves and has findings. NULL if no node has
     * responded. */
    const struct cluster_check_node *best;
    struct lapse_cluster_status merged; /* The status of `best`, with the other nodes' findings about themselves. */
    /* The findings of `merged`. An element is NULL once it was printed. */
    const struct lapse_finding **findings;
    size_t n_findings;
    size_t counts[CLUSTER_CHECK_RESULTS];
    size_t n_permanent; /* Number of warnings that an operator cannot resolve. */
    const char *check;  /* Name of the current check. */
    char target[300];
};

/* Sets the check and the target of the next findings, such as "clock" and "node 2". */
void cluster_check_set_target(struct cluster_check *cluster_check, const char *check, const char *target, ...)
    LAPSE_PRINTF(3, 4);
/* Prints a finding immediately. `remedy` is NULL if and only if `result` is CLUSTER_CHECK_OK. */
void cluster_check_report(struct cluster_check *check, enum cluster_check_result result, const char *remedy,
                          const char *found, ...) LAPSE_PRINTF(4, 5);

/* Fills `merged` and `findings` from `nodes` and `best`. */
void cluster_check_collect_findings(struct cluster_check *check);
/* Prints the nodes' findings about the current check and target. Returns true if the nodes report no such finding, so
 * that the caller may report the target as ok. */
bool cluster_check_passes(struct cluster_check *check);
/* Prints the findings that no check has printed. Call it last. */
void cluster_check_report_other_findings(struct cluster_check *check);

/* Checks the nodes and fills `nodes`. Call it first, because the other checks need `best`. */
void cluster_check_nodes(struct cluster_check *check);
void cluster_check_expiries(struct cluster_check *check);
void cluster_check_close(struct cluster_check *check);
/* Returns whether HOST:PORT accepts a TCP connection. */
bool cluster_check_port_is_open(const struct cluster_check *check, const char *address);
void cluster_check_login_port(struct cluster_check *check, const char *address);
void cluster_check_issuers(struct cluster_check *check);
void cluster_check_backup(struct cluster_check *check);
/* Scrapes the Lapse targets in `file`, a Prometheus configuration. */
void cluster_check_scrape_targets(struct cluster_check *check, const char *file);

#endif
