/* Private to node/core/. */
#ifndef LAPSE_NODE_CORE_LOOP_H
#define LAPSE_NODE_CORE_LOOP_H

#include "node/audit/audit_feed.h"
#include "node/calls/call_path.h"
#include "node/calls/denials.h"
#include "node/core/core.h"
#include "node/handlers/backups.h"
#include "node/handlers/uses.h"
#include "node/health/disk_monitor.h"
#include "node/health/memory_monitor.h"
#include "node/health/node_health.h"
#include "node/membership/membership.h"
#include "node/points/leases.h"
#include "node/webhooks/webhooks.h"
#include "raft/log/disk_thread.h"

/* A readiness check: a periodic linearizable read. Its success shows that the node is ready, and that the event ring
 * had all committed events when the read started. */
struct core_probe {
    struct replica_read read;
    int64_t started_ms; /* Boot time. */
    bool is_pending;
};
/* Maximum number of readiness checks (periodic linearizable reads) in flight. Several are in flight only if a read is
 * slow, as it is between distant nodes. */
#define CORE_PROBES 8

struct core {
    struct core_context context;
    struct core_handler handler;
    void *handler_arg;

    /* The parts. Each may use only those above it. */
    struct directory *directory;
    struct membership *membership;
    struct endpoints *endpoints;
    struct barrier_tracker barriers;
    struct leases *leases;
    struct audit_feed *audit;
    struct webhooks *webhooks;
    struct memory_monitor *memory;
    struct disk_monitor *disk;
    struct certificate_monitor *certificates;
    struct node_health *health;
    struct denials *denials;
    struct call_path *calls;
    struct backups *backups;
    struct uses *uses;
    struct handlers *handlers;

    /* core.c */
    struct mailbox mailbox;
    struct turns turns;
    /* Runs just before the loop polls. It flushes the work of timers, starts the timer `due` and completes the
     * iteration. */
    uv_prepare_t prepare;
    uv_check_t check;        /* Runs after the poll and flushes its inputs. */
    uv_timer_t due;          /* Wakes the loop for its next timed work, such as replica_next_due_us. */
    uv_timer_t housekeeping; /* Fires periodically to update the gauges and to check readiness and disk space. */
    struct loop_meter meter;
    /* The lease protocol has given the replica frames or commands that the replica has not flushed yet. */
    bool leases_gave;
    bool events_waiting; /* The ring has grown since the edges were last woken. */
    uv_timer_t step_down;
    void (*step_down_done)(void *arg);
    void *step_down_arg;
    int64_t step_down_until_ms;
    uint32_t handles; /* Number of open handles. The core is closed when it reaches 0. */
    void (*closed)(void *arg);
    void *closed_arg;

    /* callbacks.c */
    struct disk_thread *disk_thread;
    struct storage_job *jobs, **last_job; /* A leader's disk jobs, held until its frames are sent. */
    struct buf encoded_event;             /* Buffer in which an event is encoded for the ring. */

    /* housekeeping.c */
    uint64_t housekeeping_rounds;
    struct core_probe probes[CORE_PROBES];
    uint32_t silent_rounds; /* Housekeeping rounds since a readiness check last succeeded. */
    bool has_no_policy;     /* The last round found that no policy is in force. */

    /* interface.c: state for other threads. */
    struct {
        pthread_mutex_t lock;
        _Atomic(uint64_t) revision;
        struct local_domain_set list;
    } domains; /* See core_copy_local_domains. */
    struct {
        _Atomic(uint64_t) ids[LIMIT_PEERS]; /* Unused elements are 0. */
        _Atomic(uint64_t) version;
    } silent; /* The nodes that do not respond to the leader. */
    _Atomic(int64_t) peer_absent_since_ms;
    struct readiness readiness;
    struct stream_counts streams;
    core_scim_clients_cb on_scim_clients; /* NULL if there is no SCIM port. */
    void *on_scim_clients_arg;
};

/* callbacks.c: their argument is the core. */
extern const struct replica_io core_replica_io;
extern const struct replica_observer core_replica_observer;
extern const struct peers_handler core_peers_handler;
void core_on_storage_done(void *core, struct storage_job *job);
/* Passes the held jobs to the disk thread. */
void core_submit_jobs(struct core *core);

/* housekeeping.c: starts the periodic work of the loop and of all parts. */
void core_housekeeping_start(struct core *core);

/* interface.c: these functions copy state for other threads. The last one returns whether anything has changed. */
void core_publish_domains(struct core *core, const struct store *store);
void core_publish_scim_clients(const struct core *core);
bool core_publish_silent_nodes(struct core *core);

#endif
