/* The core loop: the replica with its disk, its peers and its store, and the event ring. One thread; everything that
 * must never wait for a client lives here.
 *
 *   mail from edges, frames from peers, finished disk jobs, timers
 *        |  poll phase: each only feeds the replica
 *        v
 *   check/prepare: replica_flush -> entries, frames, answers, events into the ring -> one wake-up per edge */
#ifndef LAPSE_NODE_CORE_CORE_H
#define LAPSE_NODE_CORE_CORE_H

#include "net/tls/tls.h"
#include "node/config/config.h"
#include "node/core/core_call.h"
#include "node/shared/ring.h"

struct audit;
struct core;

struct core_handler {
    /* New events are in the ring, or the silent nodes have changed. On the core loop, at most once per iteration. */
    void (*on_events)(void *arg);
    /* The replica has stopped for good; the process must end. On the core loop. */
    void (*on_fatal)(void *arg, const struct lapse_error *error);
};

/* Opens the data directory and binds the peer port. The loop is not running yet. */
lapse_result core_open(uv_loop_t *loop, const struct config *config, struct tls_identity *identity,
                       const struct core_handler *handler, void *arg, struct core **core,
                       struct lapse_error *error) LAPSE_MUST_USE;

/* Any thread: hands a call over, or returns false when the core has too much waiting. */
bool core_ask(struct core *core, struct core_call *call);
/* Any thread. */
struct ring *core_ring(struct core *core);
/* Any thread: an upper bound of cluster time. It goes on by the boot clock while the core is busy, and between two leaders.
 * 0: this process has not known it yet; it does once a quorum has answered a read. */
int64_t core_time_ms(const struct core *core);
/* Any thread: when the process of another node has last ended, by clock_boot_ms(); 0: never. */
int64_t core_peer_absent_since_ms(const struct core *core);
/* Any thread: updates a copy (zeroed at first) to the current list of own domains. Cheap if it is up to date. */
void core_own_domains(struct core *core, struct own_domains *copy);

/* The cluster's membership, as this node has applied it. */
struct core_membership {
    uint64_t version; /* Increases with each change in this process; 0: the node has no configuration yet. */
    uint64_t ids[LIMIT_PEERS];
    uint32_t n_ids;
    uint8_t encoded[3072]; /* A lapse.v1.Membership. */
    size_t len;
};
static inline struct slice core_membership_bytes(const struct core_membership *membership)
{
    return slice_of(membership->encoded, membership->len);
}
/* Brings `copy`, which starts zeroed, up to date. Any thread. It takes no lock unless the membership has changed. */
void core_membership_copy(struct core *core, struct core_membership *copy);
/* Returns whether clients of node `id` should move to this node: that node does not respond to the leader, and this one
 * holds a lease. Any thread. */
bool core_is_node_silent(const struct core *core, uint64_t id);
/* Returns a number that changes whenever a result of core_is_node_silent does. Any thread. */
uint64_t core_silence_version(const struct core *core);
struct mailbox *core_mailbox(struct core *core);
/* Any thread: the audit, until core_close. */
struct audit *core_audit(struct core *core);

/* On the core loop. */
uint16_t core_peer_port(const struct core *core);
void core_set_identity(struct core *core, struct tls_identity *identity);
struct issuer;
/* The function that tests an issuer's provider and then calls core_issuer_tried(); NULL: nobody logs in at this node.
 * All on the core loop. */
typedef void (*core_issuer_trial)(void *arg, const struct issuer *issuer, struct core_call *call);
void core_on_try_issuer(struct core *core, core_issuer_trial trial, void *arg);
/* `fault`: why logins through this issuer would fail; empty: they would work. */
void core_issuer_tried(struct core_call *call, const char *fault);
/* Sets the login port's certificates, whose expiry is watched along with this node's own. May be called before the loop
 * runs. */
void core_set_login_certificates(struct core *core, struct validity signer, struct validity shown);
void core_set_scim_certificate(struct core *core, struct validity shown);
/* Calls back on the core loop, now and whenever the store's SCIM senders may have changed; NULL: no longer. */
typedef void (*core_senders_cb)(void *arg, const struct store *store);
void core_on_senders(struct core *core, core_senders_cb changed, void *arg);
/* Applies the settings that a running node can change (config_take_live). */
void core_reload(struct core *core, const struct config *fresh);
/* Begins the shutdown: calls that wait for a barrier go to other nodes, and so does leadership if this node has it;
 * `done` is called when leadership is handed over, or after an election timeout or two. */
void core_step_down(struct core *core, void (*done)(void *arg), void *arg);
/* After that, when no client asks any more: `done` is called when the use of grants at this node is on record, or can't
 * be recorded, after LIMIT_USE_CLOSE_MS at most. */
void core_record_last_uses(struct core *core, void (*done)(void *arg), void *arg);
/* Whether the disk hangs, so that core_close would wait for it. False after a fatal error. */
bool core_disk_hangs(const struct core *core);
/* Ends everything; waiting calls are answered with UNAVAILABLE. `closed` is called when the last handle of the core is
 * closed; then core_free. */
void core_close(struct core *core, void (*closed)(void *arg), void *arg);
void core_free(struct core *core);

#endif
