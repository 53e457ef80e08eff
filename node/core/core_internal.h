/* What core.c (the loop) and core_call.c (the questions) share. Nobody else includes this. */
#ifndef LAPSE_NODE_CORE_CORE_INTERNAL_H
#define LAPSE_NODE_CORE_CORE_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>

#include "node/core/core.h"
#include "node/core/core_memory.h"
#include "node/limits.h"
#include "node/shared/promise_gate.h"
#include "node/shared/side_file.h"
#include "proto/api/encode.h"
#include "raft/log/disk_thread.h"
#include "raft/peers/directory_ids.h"
#include "raft/peers/peers.h"

/* A periodic linearizable read. Its success shows that the node is ready, and how fresh the event ring is. */
struct core_probe {
    struct replica_read read;
    int64_t started_ms; /* Boot time. */
    bool is_pending;
};
/* Maximum number of probes in flight. Probes overlap only if a read is slow, as it is between distant nodes. */
#define CORE_PROBES 8

struct core {
    uv_loop_t *loop;
    struct config config;
    /* What nodes compare when they meet: the cluster, and its epoch unless it is the first. */
    char identity[CLUSTER_ID_SIZE];
    char cluster[CLUSTER_ID_SIZE];
    struct core_handler handler;
    void *handler_arg;

    struct disk *disk;
    struct log *log;
    struct disk_thread *disk_thread;
    struct storage_job *jobs, **last_job; /* the leader's, until its frames are out */
    struct replica *replica;
    struct peers *peers;
    struct validity login_signer, login_shown; /* core_set_login_certificates */
    struct validity scim_shown;
    core_senders_cb on_senders; /* NULL: there is no SCIM port */
    void *on_senders_arg;
    core_issuer_trial try_issuer; /* core_on_try_issuer */
    void *try_issuer_arg;
    struct directory_ids directory_ids;
    struct {
        struct log_position position; /* of our log */
        bool untold, heard;           /* ours has grown; others have reported that theirs has */
        int64_t told_ms, saved_ms;
        struct side_file latest;
    } directory;                       /* core_directory.c */
    uint64_t dialled[2 * LIMIT_PEERS]; /* the peers that were set: members, and others that are welcome */
    uint32_t n_dialled;
    bool knows_members;                   /* since its start */
    bool met_member, has_joined;          /* core_join_housekeep */
    uint64_t turned_away_by[LIMIT_PEERS]; /* core_removal.c: the nodes that say this one was removed, or is too old */
    uint32_t n_turned_away_by;
    struct ring *ring;
    struct buf told; /* an event on its way into the ring */
    struct mailbox mailbox;
    struct {
        pthread_mutex_t lock;
        _Atomic(uint64_t) revision;
        struct own_domains list;
    } domains; /* for other threads: core_own_domains */
    struct {
        uint64_t epoch, index; /* Of the configuration that was published last. */
        bool is_current;       /* Cleared when a peer may have advertised another endpoint. */
        pthread_mutex_t lock;  /* Other threads hold it to read `published`. */
        _Atomic(uint64_t) version;
        struct core_membership published;
    } membership;
    struct {
        _Atomic(uint64_t) ids[LIMIT_PEERS]; /* Unused elements are 0. */
        _Atomic(uint64_t) version;
    } silent; /* core_failover.c */

    uv_prepare_t prepare;    /* last before the poll: flushes what timers did, arms the timer, ends the iteration */
    uv_check_t check;        /* after the poll: flushes what it brought */
    uv_timer_t due;          /* replica_next_due_us */
    uv_timer_t housekeeping; /* gauges, readiness, disk space */
    struct loop_meter meter;

    struct {
        struct paced_queue calls;
        uint64_t applied_index;   /* The applied index at the last check for writes. */
        int64_t limited_until_us; /* Until this time, a principal's reads get only their share of the loop. */
    } run_queue;                  /* run_queue.c: expensive reads */

    struct core_audit *audit;       /* core_audit.c */
    struct core_lease *lease;       /* core_lease.c */
    bool leases_gave;               /* the leases gave the replica something that it has not flushed yet */
    struct core_barriers *barriers; /* core_barrier.c */
    struct {
        struct core_call *first;
        uint32_t n;
        int64_t due_us; /* no call times out before this */
        bool ended;
    } endings;                      /* core_sessions.c: calls that wait for the end of a session */
    struct core_clock *clock;       /* core_clock.c */
    struct core_backup *backup;     /* core_backup.c */
    bool wall_is_set;               /* the kernel says that the machine's wall clock is synchronized */
    struct core_uses *uses;         /* core_uses.c; NULL: no check was counted yet */
    struct core_refusals *refusals; /* core_refusals.c; NULL: it stops, or has not begun */
    struct core_hooks *hooks;       /* core_hooks.c; NULL: there are none */
    struct {
        struct core_point *first;   /* the points whose streams are open */
        struct core_point *waiting; /* admitted at a revision that is not applied here yet */
        struct promise_source promises;
    } points; /* core_point.c */

    struct core_memory memory; /* core_memory.c */

    uint64_t housekeeping_rounds;
    bool events_waiting; /* the ring has grown since the edges were last woken */
    bool closing;
    bool disk_hangs;          /* core_disk.c */
    int64_t low_ms;           /* core_disk.c: when this node's full disk was last logged; 0: it isn't full */
    int64_t no_room_ms;       /* likewise for the disks of most nodes */
    struct lapse_error fatal; /* code LAPSE_OK: none */

    int64_t watchdog_us, watchdog_fed_us; /* systemd's; 0: not asked for */

    struct core_probe probes[CORE_PROBES];
    bool has_served;        /* since it started: what is applied from now on is new */
    uint32_t silent_rounds; /* rounds of housekeeping since a quorum last answered a probe */

    struct core_call *transfer; /* waits until another node leads; NULL: none */
    int64_t transfer_until_ms;
    uint32_t raising; /* commands that raise the feature level, on their way */

    uv_timer_t step_down;
    void (*step_down_done)(void *arg);
    void *step_down_arg;
    int64_t step_down_until_ms;

    uint32_t handles; /* open; at 0 the core is closed */
    void (*closed)(void *arg);
    void *closed_arg;

    _Atomic(int64_t) time_offset_ms; /* from the boot clock to core_time_ms; CLOCK_NONE: not known yet */
    _Atomic(int64_t) peer_absent_since_ms;
};

/* housekeeping.c: gauges, readiness, watchdog, newcomers: everything that is looked at every now and then. */
void core_housekeeping_start(struct core *core);
bool core_is_leader(const struct core *core);
/* Returns the time by which a handover of leadership that starts now has either succeeded or failed. */
int64_t core_handover_until_ms(const struct core *core);
/* False when no quorum has answered for longer than elections take: calls that need one are refused at once, so that
 * clients go on to another node. */
bool core_has_quorum(const struct core *core);
/* `answered`: a quorum did. A node whose disk hangs isn't ready even so. */
void core_set_ready(const struct core *core, bool answered);

/* core_disk.c: whether the disk with the log hangs; every 100 ms. */
void core_disk_look(struct core *core);
/* Likewise, whether it is full (`low`), and whether most are. */
void core_space_look(struct core *core, bool low);

/* run_queue.c: expensive reads. core_run_queue_tick runs those that are due. core_run_queue_end refuses the queued
 * calls, and no call may be added after it. */
void core_run_queue_open(struct core *core);
void core_run_queue_add(struct core_call *call);
int64_t core_run_queue_next_due_us(struct core *core);
void core_run_queue_tick(struct core *core);
void core_run_queue_end(struct core *core);

/* core_directory.c: FAILED_PRECONDITION when the data directory is a copy. Before anything in it is changed. */
lapse_result core_directory_open(struct core *core, struct lapse_error *error) LAPSE_MUST_USE;
/* From here on the directory counts as this node's own. `state` is the log as it was found. */
lapse_result core_directory_begin(struct core *core, const struct log_state *state,
                                  struct lapse_error *error) LAPSE_MUST_USE;
void core_directory_housekeep(struct core *core);
/* Accepts the nodes that node.join names, once no known member can say who belongs to the cluster. */
void core_join_housekeep(struct core *core);
/* Node `id` reports its log's position. */
void core_directory_follow(void *core, uint64_t id, const struct directory_claim *claim);
/* Node `id` presents its directory: runs directory_ids_check with all that this node knows. */
lapse_result core_directory_check(void *core, uint64_t id, const struct directory_claim *claim,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* Once nothing is written any more; the disk is still open. */
void core_directory_close(struct core *core);

/* core_removal.c: which nodes were removed, and whether this one was. */
bool core_is_among(const struct replica_member *members, uint32_t n, uint64_t id);
/* The members in force changed. Call it before `dialled` is updated. */
void core_remember_members(struct core *core, const struct replica_member *members, uint32_t n);
/* Whether `id` is among the peers that this node dials (`dialled`). */
bool core_was_dialled(const struct core *core, uint64_t id);
/* Whether node `id` once belonged to the cluster, with this data directory (0: any), and no longer does. */
bool core_was_removed(const struct core *core, uint64_t id, uint64_t directory_id);
/* Node `by` says that this node was removed, or is too old. Returns true, with the reason to stop, when enough nodes
 * say so. */
bool core_turned_away(struct core *core, uint64_t by, bool removed, struct lapse_error *error);
/* Node `by` accepts our frames. */
void core_welcomed(struct core *core, uint64_t by);

/* core_logins.c */
void core_issuer_try(struct core_call *call);

/* core_call.c: runs on the core loop when a call's mail arrives. */
void core_call_run(struct mail *mail);
/* A queued call has its turn: answers it as of `call->time_ms`. */
void core_call_run_now(struct core_call *call);
/* core_call_answer is the only way back to the edge; the other two fill in the answer and then call it. `encoded` is
 * the encoder's result. Don't look at the call afterwards: another thread may have freed it. */
void core_call_answer(struct core_call *call);
void core_call_refuse(struct core_call *call, enum lapse_code code, const char *message);
void core_call_finish(struct core_call *call, lapse_result encoded);
const struct store *core_call_store(const struct core_call *call);
struct position core_call_position(const struct core_call *call);
/* Stamps the answer with the store's current epoch and revision, and with `time_ms`. */
void core_call_set_now(struct core_call *call, int64_t time_ms);

/* core_logins.c */
void core_issuers_list(struct core_call *call);
void core_login_find(struct core_call *call);
void core_login_begin(struct core_call *call);
void core_login_answer(struct core_call *call);
void core_login_refused(struct core_call *call);

/* Runs a call's command as `principal`; empty: as the cluster itself. */
void core_call_write_as(struct core_call *call, struct slice principal);

/* visibility.c: roles of the caller, and what it may guard if it is an enforcer with a scope. */
/* Returns the caller's roles in the store as it is now. */
uint32_t core_call_roles(const struct core_call *call);
void core_call_look_up_caller(struct core_call *call);
/* What one enforcer may guard: every binding may be about it. */
#define CORE_GUARDS_BYTES_MAX ((size_t)LIMIT_ROLE_BINDINGS * (LIMIT_SCOPE + 1))

/* core_points.c: who is registered, where they are reached, and what became of a revocation. */
void core_points_list(struct core_call *call);
void core_exposures_list(struct core_call *call);
void core_points_barrier(struct core_call *call);
void core_points_find(struct core_call *call);

/* core_sessions.c: who is connected, and calls that wait for a session to end. */
void core_sessions_list(struct core_call *call);
/* TERMINATE_SESSION was applied here, for a session under `grant`: its call is answered when the session is over, or can't be
 * expected to end. */
void core_session_wait(struct core_call *call, struct grant_id grant);
void core_sessions_event(struct core *core, const struct store_event *event);
/* Answers the calls that have timed out. */
void core_sessions_flush(struct core *core);
/* No quorum answers this node: tells that to all waiting calls. */
void core_sessions_refuse(struct core *core);
/* The node stops: answers all waiting calls, and all that would wait from now on, with UNAVAILABLE. */
void core_sessions_end(struct core *core);

/* core_locks.c: the locks that enforcement points keep. */
void core_locks_scan(struct core_call *call);
/* core_objects.c: policies, locks and the other governance objects, by name. */
void core_objects_list(struct core_call *call);

/* core_cluster.c: the operations about the cluster itself. */
void core_cluster_status(struct core_call *call);
/* Writes the client endpoint that this node advertises to its peers; "" if the system chooses the port. */
void core_advertised_endpoint(const struct config *config, char endpoint[HOST_PORT_SIZE]);
/* Returns the members' login ports at their client hosts, separated by commas. The call owns the string. */
struct slice core_list_login_addresses(struct core_call *call);
/* Publishes the membership for the edges, if it has changed. */
void core_membership_publish(struct core *core);
void core_membership_list(struct core_call *call);

/* --- core_failover.c --- */
/* Publishes the silent nodes for other threads. Returns whether they have changed. */
bool core_failover_publish(struct core *core);
void core_failover_list_awaited(struct core_call *call);
void core_find(struct core_call *call);
void core_find_leavers(struct core_call *call);

/* core_offers.c */
void core_offers_list(struct core_call *call);
void core_offers_find(struct core_call *call);
void core_cluster_roles(struct core_call *call);
void core_cluster_transfer(struct core_call *call);
void core_cluster_prefer(struct core_call *call);
void core_cluster_add_node(struct core_call *call);
void core_cluster_remove_node(struct core_call *call);

/* core_backup.c. */
void core_backup_open(struct core *core); /* blocking, for the start */
void core_backup_housekeep(struct core *core);
void core_backup_close(struct core *core); /* accepts one that was not opened */
void core_backup_begin(struct core_call *call);
void core_backup_read(struct core_call *call);
void core_backup_kept(struct core_call *call);

/* core_upgrade.c: what nodes and enforcement points know, and raising the feature level. */
/* Tells the replica whether an upgrade is under way: members run different releases, or the level is being raised. */
void core_upgrade_look(struct core *core);
void core_upgrade(struct core_call *call);
/* What is known of a member's program; level 0: nothing yet. */
struct peer_program core_program_of(const struct core *core, uint64_t id);
/* core_cluster.c: whether the caller may change the cluster, and this node leads; `call->error` says why not. */
bool core_may_change_cluster(struct core_call *call);

/* core_clock.c. Gets what an earlier process within this boot knew of cluster time; returns false if there is nothing.
 * `reached_ms` gets the cluster time that any earlier process had reached, if that is known. Blocking, for the
 * start. */
bool core_clock_open(struct core *core, struct clock_memory *memory, int64_t *reached_ms) LAPSE_MUST_USE;
void core_clock_housekeep(struct core *core);
/* An upper bound of cluster time now, for core_time_ms; 0: there is none at the moment. */
void core_time_note(struct core *core, int64_t time_ms);
void core_clock_close(struct core *core); /* accepts one that was not opened */
/* Answers a waiting TransferLeadership when it is decided: `leader` leads now (0: nobody yet). */
void core_cluster_transferred(struct core *core, uint64_t leader, int64_t now_ms);

/* core_certificates.c: warns of certificates that expire soon, and reports how long all have left. */
void core_certificates_look(struct core *core);

/* What the store visits for one page of a list. */
struct core_page {
    struct core_call *call;
    uint32_t n; /* items on the page */
    lapse_result result;
};
/* Call it after writing an item. Returns whether there is room for the next. */
static inline bool core_page_takes_more(struct core_page *page)
{
    return ++page->n < page->call->scan.page && lapse_is_ok(page->result) &&
           page->call->response.len < LIMIT_PAGE_BYTES;
}

#endif
