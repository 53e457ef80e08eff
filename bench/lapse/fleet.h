/* The enforcement points of `lapse-bench report`, with their sessions and bystanders.
 *
 * The points are guards in this process, or `lapse agent` processes with a subscriber each. They form groups with one
 * point at each distance, and each item is in the scope of one group. A session is a socket pair: the point closes its
 * end when its guard or its agent requests that, and the benchmark reads the user's end. Bystanders are the first
 * items. Their grants are never revoked, so each of their checks must be allowed, and their sessions must stay open.
 *
 * The fleet uses only the public interface of the guard, so it can load the guard of another version. */
#ifndef LAPSE_BENCH_LAPSE_FLEET_H
#define LAPSE_BENCH_LAPSE_FLEET_H

#include "bench/lapse/cluster.h"
#include "bench/lapse/sidecar.h"

#define FLEET_BYSTANDERS_PER_GROUP 10u

struct fleet;
/* The sessions of one item, one at each point of its group. It is valid until fleet_close. */
struct fleet_access;

struct fleet_options {
    uint32_t groups;
    bool is_distant;     /* The points connect through the cluster's relay. Otherwise all are at distance 0. */
    uint32_t lease_ms;   /* Lease of each point; 0 selects the default. */
    const char *library; /* Path of a liblapse.so whose guard the points use; NULL selects this program's own. */
    /* The command whose agents are the points, or NULL for guards. Agents cannot be distant. */
    const struct sidecar_program *agent;
};

/* Starts the points, and opens the bystanders' sessions. The bystanders' grants must be active. */
lapse_result fleet_open(struct system *system, const struct fleet_options *options, struct fleet **fleet,
                        struct lapse_error *error) LAPSE_MUST_USE;
/* Closes the remaining sessions and deregisters the points. No other call may be in progress. Accepts NULL. */
void fleet_close(struct fleet *fleet);

/* Returns the version of the points' guard. */
const char *fleet_version(const struct fleet *fleet);
/* Returns the CPU time that the agents' processes have used. Returns 0 for guards, and if `fleet` is NULL. */
int64_t fleet_agents_cpu_ns(const struct fleet *fleet);
/* Waits until every point has received `revision`. */
lapse_result fleet_wait_revision(struct fleet *fleet, uint64_t revision, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the number of points that are connected to `node`. With `only_relayed`, it omits those at distance 0. */
uint32_t fleet_count_points(struct fleet *fleet, uint32_t node, bool only_relayed);

/* Only one thread at a time may call each of the next two functions. They wait for the agents' responses. */

/* Opens the sessions of an item, whose grant must be active. A denial counts as wrong. */
struct fleet_access *fleet_connect(struct fleet *fleet, uint32_t item);
/* Checks the access of one bystander at every point, and reopens its session there if that was terminated. */
void fleet_check_bystanders(struct fleet *fleet);

/* Records that the item's revocation is about to be sent. Until then, a termination of its sessions counts as wrong. */
void fleet_expect_termination(struct fleet_access *access);
/* Returns whether the user's end of every session is closed and every point denies the item, and sets the times at
 * which the first and the last session were closed. Any thread may call it, once for each item. */
bool fleet_verify_revoked(struct fleet_access *access, int64_t *first_ns, int64_t *last_ns);

struct fleet_counts {
    uint64_t checks;             /* Checks and session starts under a valid grant. */
    uint64_t wrong_denials;      /* The checks and session starts that were denied. */
    uint64_t wrong_terminations; /* Sessions that were terminated under a valid grant. */
    uint64_t omitted_sessions;   /* Sessions that the benchmark could not open for lack of file descriptors. */
};
/* Returns the counts since the last call. Any thread may call it. */
struct fleet_counts fleet_collect_counts(struct fleet *fleet);

#endif
