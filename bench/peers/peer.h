/* Code that all kinds of peers share: the nodes' directory, arguments and ports, waiting for nodes, and the format of
 * an item. An item has a key such as "items/00000042" and a value of 200 bytes of text.
 *
 * A kind's own struct starts with a `struct peer`, which starts with the `struct system` that scenarios see. */
#ifndef LAPSE_BENCH_PEERS_PEER_H
#define LAPSE_BENCH_PEERS_PEER_H

#include "base/bytes.h"
#include "base/check.h"
#include "bench/harness/system.h"

#define PEER_KEY_PREFIX "items/"
#define PEER_KEY_SIZE 24 /* Buffer size for an item's key, including the NUL. */
#define PEER_VALUE_LEN 200
#define PEER_ADDRESS_SIZE 80
#define PEER_PORTS_MAX 3
#define PEER_MEMBER_PORT 1 /* Index of the port on which a node listens for the other nodes, if it has one. */

struct peer {
    struct system system;
    bool keep;
    bool is_ours; /* The benchmark started the cluster; false with --endpoints. */
    char program[PROCESS_PATH_SIZE];
    char *const *more_flags;                           /* Additional flags from the options. */
    char address[SYSTEM_NODES_MAX][PEER_ADDRESS_SIZE]; /* Client addresses, such as "127.0.0.1:2379". */
    uint16_t ports[SYSTEM_NODES_MAX][PEER_PORTS_MAX];  /* Each node's ports; the first is the client port. */
    /* The port at which the other nodes reach a node. It belongs to the relay if the system has one. */
    uint16_t member_ports[SYSTEM_NODES_MAX];
};

static inline struct peer *peer_of(struct system *system)
{
    return CONTAINER_OF(system, struct peer, system);
}

/* Performs the shared part of kind->start. It selects the tuning and finds the program, which is `program` unless the
 * options name one. It creates a directory with a subdirectory ("node1") and a log for each node, and reserves
 * `n_ports` ports per node. With endpoints, it only records their addresses.
 *
 * Returns NOT_FOUND with the package to install, or INVALID_ARGUMENT. Call peer_end() even after a failure. */
lapse_result peer_begin(struct peer *peer, const struct system_kind *kind, const struct system_options *options,
                        const char *program, uint32_t n_ports, struct lapse_error *error) LAPSE_MUST_USE;
/* Kills the nodes, and removes the directory or prints where it was kept. The caller frees the struct. */
void peer_end(struct peer *peer);
/* Implements kind->stop: calls peer_end and frees the kind's struct. */
void peer_stop(struct system *system);
/* Returns false for a node that the benchmark started and that is dead or frozen. */
bool peer_may_respond(const struct peer *peer, uint32_t node);

/* --- starting a node ---------------------------------------------------------------------------------------------- */

#define PEER_ARGS_MAX 48

struct peer_args {
    uint32_t n;
    char *at[PEER_ARGS_MAX + 1];
    char text[4096];
    size_t used;
    char flags[512]; /* The flags for the report. */
};

/* Adds an argument that specifies a directory or port. It is not included in the report. */
void peer_add_location_arg(struct peer_args *args, const char *format, ...) LAPSE_PRINTF(2, 3);
/* Adds an argument that affects behavior. It is included in the report. */
void peer_flag(struct peer_args *args, const char *format, ...) LAPSE_PRINTF(2, 3);
/* Starts the peer's program as node `node`, with `args` followed by the options' flags. Records the flags for the
 * report. With a relay, it waits until the node listens, and opens the relay's port. */
lapse_result peer_start_node(struct peer *peer, uint32_t node, struct peer_args *args,
                             struct lapse_error *error) LAPSE_MUST_USE;

/* --- waiting ------------------------------------------------------------------------------------------------------ */

struct peer_wait {
    int64_t until_ns;
    const char *what; /* The condition that is awaited, for example "a leader". */
};

struct peer_wait peer_wait_for(const char *what);
/* Sleeps briefly. Returns UNAVAILABLE if a node has exited or the timeout has expired, or CANCELLED after a signal. */
lapse_result peer_wait_more(struct peer *peer, const struct peer_wait *wait, struct lapse_error *error) LAPSE_MUST_USE;

/* --- items -------------------------------------------------------------------------------------------------------- */

void peer_key(char out[PEER_KEY_SIZE], uint32_t item);
/* Parses the item number in a key. Returns false if the key does not belong to an item. */
bool peer_item(struct slice key, uint32_t *item);
/* Writes the item's value: 200 bytes of text that differ for each item, NUL-terminated. */
void peer_value(char out[PEER_VALUE_LEN + 1], uint32_t item);

#endif
