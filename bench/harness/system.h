/* A system under test: a cluster of one kind (Lapse, etcd, NATS), as scenarios see it. Every scenario
 * runs the same code on all kinds.
 *
 * - An *item* is a numbered record whose end must reach other clients: a grant that is revoked or expires, or a key
 *   that is deleted or whose TTL expires.
 * - A *writer* is one connection that creates and ends items.
 * - A *watcher* is one connection that receives an event for every item that ends.
 *
 * Each writer and watcher belongs to a node and to a loop.
 *
 *   kind->start --> system --> writer_open, watchers_open --> item_make, item_end --> done   (writer's loop)
 *                                                                     watcher's loop: gone <--+
 *
 * Unless stated otherwise, a function is called from the scenario's thread, blocks, and fails with a message that
 * includes a remedy. An acknowledgement has the meaning that it has for that system's users with this tuning: the write
 * is on a majority, and is synced if the system supports that. */
#ifndef LAPSE_BENCH_HARNESS_SYSTEM_H
#define LAPSE_BENCH_HARNESS_SYSTEM_H

#include <stdatomic.h>

#include "base/result.h"
#include "bench/harness/loop.h"
#include "bench/harness/process.h"

#define SYSTEM_NODES_MAX 7

struct relay;
struct system_kind;

/* Calls that the system's own limits delayed or rejected. If there are any, the results reflect those limits. */
struct system_limited {
    uint64_t waited, refused; /* Numbers of calls that were delayed, and that were rejected. */
    uint64_t waited_ms;       /* Total delay of the delayed calls. */
    char refusal[200];        /* Message of the first rejection. */
};

/* A system under test. It is the first member of each implementation's own struct, and kind->start fills it. */
struct system {
    const struct system_kind *kind;
    uint32_t n_nodes;
    /* The nodes' processes; empty if the benchmark uses a running cluster (--endpoints). */
    struct process nodes[SYSTEM_NODES_MAX];
    struct relay *relay; /* NULL unless the system was started with system_options.has_relay. */
    char dir[PROCESS_PATH_SIZE];
    char version[64]; /* For example "3.4.23". */
    char flags[512];  /* The flags with which a node was started, for the report. */
    const char *tuning;
    /* Items from this number on cause no events at watchers, if the system supports that; 0 if all items are watched.
     * Set it before use. */
    uint32_t quiet_from;
    /* Counts of rate-limited calls, which only some systems report. The writers' loop owns them while it runs. */
    struct system_limited limited;
    /* How often a watcher has left its node because of its own timeout. */
    atomic_uint watcher_timeouts;
};

struct system_writer; /* Each system's implementation defines these types. */
struct system_watcher;

struct system_options {
    uint32_t nodes;        /* Number of nodes, from 1 to SYSTEM_NODES_MAX. */
    const char *tuning;    /* Name of the configuration variant; one of kind->tunings. */
    const char *program;   /* Path of the server program; with NULL, this build and then PATH are searched. */
    char *const *flags;    /* Additional flags for every node; NULL-terminated; may be NULL. */
    const char *endpoints; /* A running cluster ("host:port,host:port"); NULL: start a cluster. */
    uint32_t item_ms;      /* With `endpoints`, the items that a run leaves in the cluster expire after this time. */
    /* Lapse with endpoints: directory with ca.pem, operator.pem, operator.key, ...; otherwise NULL. */
    const char *credentials;
    const char *metrics; /* Lapse with endpoints: each node's HTTP address, in the same order; may be NULL. */
    bool has_relay;      /* Without endpoints: connect the nodes through a relay (bench/relay/relay.h). */
    bool keep;           /* Keep the directory at the end, and print its path. */
};

/* Reports that an item's change was acknowledged (`error` is NULL) or failed. It is called once, on the writer's loop,
 * and never on the caller's stack. UNAVAILABLE means that the outcome is unknown or that nothing was done; the caller
 * retries, possibly at another node. */
typedef void (*system_done)(void *arg, const struct lapse_error *error);
/* Reports, on the watcher's loop, that an item has ended. In a run without faults, it is called once for each item. */
typedef void (*system_gone)(void *arg, uint32_t item);

struct system_kind {
    const char *name;           /* As in --system, for example "etcd". */
    const char *package;        /* The package to install if the system is missing, for example "etcd-server". */
    const char *const *tunings; /* Names of the configuration variants, terminated by NULL. The first is "default". */
    bool can_expire;            /* Items (grants or keys) can have their own deadline. */
    int64_t ttl_ms_min;         /* The shortest supported TTL; 0 if there is no minimum. */
    int64_t ttl_ms_step;        /* A TTL must be a multiple of this value; 0 if any TTL is allowed. */

    /* Returns true if the system's programs are installed. */
    bool (*is_installed)(void);
    /* Starts nodes and returns when writes work. Nodes are numbered from 1. */
    lapse_result (*start)(const struct system_options *options, struct system **system, struct lapse_error *error);
    /* Kills the nodes, removes the directory and frees the system, even after a failed scenario. Accepts NULL. */
    void (*stop)(struct system *system);

    /* Finds the leader, and waits for one if necessary. */
    lapse_result (*leader)(struct system *system, uint32_t *node, struct lapse_error *error);
    /* Starts a killed node on its data and ports and waits until it has caught up. */
    lapse_result (*restart)(struct system *system, uint32_t node, struct lapse_error *error);
    /* Reads a metric that a scenario reports; may be NULL. Returns NOT_FOUND for an unknown name.
     *
     * - "elections": the term or epoch, which each new leader increments.
     * - "entries": the number of log entries that the cluster has committed.
     * - "syncs": the number of times that the node has synced its log since it started.
     * - "loop_us_max": the longest iteration of the loop that must never block.
     * - "accounted_bytes": the memory that the system reports for its items. */
    lapse_result (*metric)(struct system *system, uint32_t node, const char *name, double *value,
                           struct lapse_error *error);

    /* Makes items 0 to n - 1 usable; may be NULL. */
    lapse_result (*reserve)(struct system *system, uint32_t n, struct lapse_error *error);

    /* Opens a writer at `node` (from 1), and returns when it is connected. */
    lapse_result (*writer_open)(struct system *system, struct bench_loop *loop, uint32_t node,
                                struct system_writer **writer, struct lapse_error *error);
    /* Closes the writer. Writes in flight fail with CANCELLED before this returns. Accepts NULL. */
    void (*writer_close)(struct system_writer *writer);
    /* Creates an item that expires after `ttl_ms` (0: it lasts until it is ended). Call it on the writer's loop. */
    void (*item_make)(struct system_writer *writer, uint32_t item, int64_t ttl_ms, system_done done, void *arg);
    /* Deletes or revokes the item. Call it on the writer's loop. An item that has already ended is also acknowledged,
     * because attempts with an unknown outcome are retried. */
    void (*item_end)(struct system_writer *writer, uint32_t item, system_done done, void *arg);

    /* Opens `n` watchers, and returns when each will receive all later events. Watcher i connects to `node` or, if that
     * is 0, to node i % n_nodes + 1. It calls `gone` with &args[i * size]. */
    lapse_result (*watchers_open)(struct system *system, struct bench_loop *loop, uint32_t n, uint32_t node,
                                  system_gone gone, void *args, size_t size, struct system_watcher **watchers,
                                  struct lapse_error *error);
    void (*watchers_close)(struct system_watcher *watchers);
};

/* All systems that can be measured, terminated by NULL, with Lapse first. */
extern const struct system_kind *const system_kinds[];
const struct system_kind *system_find(const char *name);

/* Returns whether the item is stored outside the watched range (system->quiet_from), so that it causes no events. */
static inline bool system_is_quiet(const struct system *system, uint32_t item)
{
    return system->quiet_from != 0 && item >= system->quiet_from;
}

/* Returns the total CPU time of all nodes, or 0 for a running cluster. */
uint64_t system_cpu_us(const struct system *system);

/* Returns UNAVAILABLE if a node has exited unexpectedly. */
lapse_result system_check(struct system *system, struct lapse_error *error) LAPSE_MUST_USE;

/* Calls kind->reserve, if the kind has it, for items 0 to n - 1. */
lapse_result system_reserve(struct system *system, uint32_t n, struct lapse_error *error) LAPSE_MUST_USE;

/* Creates items [first, first + n) concurrently, through writers at every node. Fails with UNAVAILABLE or INTERNAL. */
lapse_result system_make_items(struct system *system, struct bench_loop *loop, uint32_t first, uint32_t n,
                               int64_t ttl_ms, struct lapse_error *error) LAPSE_MUST_USE;

#endif
