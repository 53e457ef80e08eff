/* The core loop owns the replica with its disk, peers and store, and the event ring. It is a single thread, and runs
 * everything that must never wait for a client.
 *
 *   mail from edges, frames from peers, completed disk jobs, timers
 *        |  poll phase: each input only feeds the replica
 *        v
 *   check/prepare: replica_flush -> entries, frames, responses, events into the ring -> one wake-up per edge
 *
 * The loop opens, drives and closes the parts that node/README.md lists. No part calls the loop. */
#ifndef LAPSE_NODE_CORE_CORE_H
#define LAPSE_NODE_CORE_CORE_H

#include "net/tls/tls.h"
#include "node/calls/call.h"
#include "node/config/config.h"
#include "node/handlers/handlers.h"
#include "node/health/certificate_monitor.h"
#include "node/membership/endpoints.h"
#include "node/shared/readiness.h"
#include "node/shared/ring.h"
#include "node/shared/stream_counts.h"

struct audit;
struct core;
struct denials;
struct leases;

struct core_handler {
    /* Reports new events in the ring, or a change in the set of nodes that do not respond to the leader. Called on the
     * core loop, at most once per iteration. */
    void (*on_events)(void *arg);
    /* Reports that the replica has stopped permanently. The process must exit. Called on the core loop. */
    void (*on_fatal)(void *arg, const struct lapse_error *error);
};

/* Opens the data directory and binds the peer port. Call it before the loop runs. */
lapse_result core_open(uv_loop_t *loop, const struct config *config, struct tls_identity *identity,
                       const struct core_handler *handler, void *arg, struct core **core,
                       struct lapse_error *error) LAPSE_MUST_USE;

/* Submits a call to the core. Returns false if the core's mailbox is full. Any thread. */
bool core_submit(struct core *core, struct core_call *call);
/* Returns the event ring. Any thread. */
struct ring *core_ring(struct core *core);
/* Returns an upper bound of cluster time. The bound advances with the boot clock while the core is busy and while there
 * is no leader. Returns 0 until this process has obtained cluster time, at the latest when a quorum confirms its first
 * read. Any thread. */
int64_t core_time_ms(const struct core *core);
/* Returns a lower bound of cluster time that is not before any event that the caller has found in the ring. Any
 * thread. */
int64_t core_reached_time_ms(const struct core *core);
/* Returns the clock_boot_ms() at which another node's process was last found to have exited, or 0 if none was. Any
 * thread. */
int64_t core_peer_absent_since_ms(const struct core *core);
/* Updates `copy`, which starts zeroed, to the current list of local domains. The call is cheap if `copy` is up to date.
 * Any thread. */
void core_copy_local_domains(struct core *core, struct local_domain_set *copy);

/* Brings `copy`, which starts zeroed, up to date. Any thread. It takes no lock unless the membership has changed. */
void core_membership_copy(struct core *core, struct core_membership *copy);
/* Returns whether clients of node `id` should move to this node: node `id` does not respond to the leader, and this
 * node holds a node lease, so it can renew the leases of points. Any thread. */
bool core_is_node_silent(const struct core *core, uint64_t id);
/* Returns a number that changes whenever a result of core_is_node_silent does. Any thread. */
uint64_t core_silence_version(const struct core *core);
struct mailbox *core_mailbox(struct core *core);
/* Returns the audit, which is valid until core_close. Any thread. */
struct audit *core_audit(struct core *core);
/* These functions return the parts to which edges send mail (node/points/point_mail.h, node/calls/denials.h). Any
 * thread. */
struct leases *core_leases(struct core *core);
struct denials *core_denials(struct core *core);
/* These functions return state that is valid until core_free. Any thread. */
const struct readiness *core_readiness(const struct core *core);
struct stream_counts *core_streams(struct core *core);
/* See memory_monitor_limit. Any thread. */
uint64_t core_memory_limit(const struct core *core);
/* Returns the number of bytes that the node can still allocate before all new access is refused. Any thread. */
uint64_t core_memory_headroom(const struct core *core);
/* See node_health_count_history_mismatch. Any thread. */
void core_count_history_mismatch(struct core *core);

/* The following functions must be called on the core loop. */
uint16_t core_peer_port(const struct core *core);
void core_set_identity(struct core *core, struct tls_identity *identity);
/* See handlers_on_try_issuer. */
void core_on_try_issuer(struct core *core, core_issuer_trial trial, void *arg);
/* Returns the monitor to which the ports report their certificates. May be called before the loop runs. */
struct certificate_monitor *core_certificates(struct core *core);
/* Called on the core loop, on registration and whenever the store's SCIM clients may have changed. Registering NULL
 * removes the callback. */
typedef void (*core_scim_clients_cb)(void *arg, const struct store *store);
void core_on_scim_clients(struct core *core, core_scim_clients_cb changed, void *arg);
/* Applies the settings that a running node can change (config_apply_live). */
void core_reload(struct core *core, const struct config *fresh);
/* Starts the shutdown. Calls that wait for a barrier are redirected to other nodes, and a leader transfers its
 * leadership. `done` is called after the transfer, or after one or two election timeouts. */
void core_step_down(struct core *core, void (*done)(void *arg), void *arg);
/* Continues the shutdown once clients no longer send calls. `done` is called when the pending counts of grant uses at
 * this node have been committed or cannot be committed, after at most LIMIT_USE_CLOSE_MS. */
void core_record_last_uses(struct core *core, void (*done)(void *arg), void *arg);
/* Returns whether the disk is stalled, in which case core_close would block on it. Returns false after a fatal
 * error. */
bool core_is_disk_stalled(const struct core *core);
/* Closes the core. Waiting calls fail with UNAVAILABLE. `closed` is called when the core's last handle is closed, after
 * which the caller calls core_free. */
void core_close(struct core *core, void (*closed)(void *arg), void *arg);
void core_free(struct core *core);

#endif
