/* One machine of the simulated cluster: a process (replica, log, store), and a disk and clocks that outlive it.
 *
 *    down --start--> up --pause--> paused --resume--> up --end(killed | power lost)--> down
 *     ^                \--its disk fails--> up, fatal --(the process exits)-----------> down
 *     '--- restart --------------------------------------------------------------------'
 *
 * As in lapsed's core loop, inputs (frames, finished storage jobs, calls) are queued in an inbox. One iteration
 * processes all of them, ticks if a timer is due, and flushes once. */
#ifndef LAPSE_TESTS_SIM_NODE_H
#define LAPSE_TESTS_SIM_NODE_H

#include "raft/log/disk.h"
#include "raft/log/log_position.h"
#include "raft/replica/replica.h"
#include "tests/sim/sim.h"

struct input;

struct disk_queue {
    struct sim_node *node;
    struct storage_job *first, **tail;
    struct storage_job *late; /* For --break durable: copies of jobs that were reported as done. */
    int64_t reported_us;
    bool busy;
    bool failed; /* The LOG queue reported an error, so the replica must stop. */
};

struct sim_node {
    uint32_t level; /* Highest feature level that the node's release supports. */
    struct sim *sim;
    uint32_t place;
    uint64_t id;

    /* State of the machine, which outlives the process. */
    struct disk *disk;
    int64_t boot_origin_us; /* True time at which the boot clock showed `boot_base_us`. */
    int64_t boot_base_us;
    int32_t drift_ppm;
    int64_t wall_offset_ms; /* The wall clock minus the true time. */
    /* True from boot until NTP sets the wall clock. The kernel reports this state to the process. */
    bool wall_is_wrong;
    uint32_t disk_slowness; /* Factor applied to the duration of every job. */
    bool disk_hangs;
    bool disk_low;    /* The process reports low disk space repeatedly. */
    bool disk_faulty; /* Writes may fail, so the process may be unable to start. */

    /* The cluster time that the process keeps on this machine. It survives a kill, but not a loss of power. */
    struct clock_memory clock;
    bool has_clock;
    int64_t clock_saved_us;

    struct log_position position; /* Last log position that was reported as written to this disk. */

    bool rotten;     /* A bit was flipped on the disk, so the node may refuse to start. */
    bool stays_down; /* A persistent fault keeps the process from starting. */
    bool lost;       /* The node refused to start and no longer takes part. */

    /* State of the process, which is lost when it exits. */
    uint64_t incarnation;
    uint64_t vote_term, voted_for; /* The latest vote that was reported as durable. */
    struct chain_head head;        /* Head of the audit chain after the node's latest event. */
    bool up, paused, fatal;
    int64_t paused_us; /* Time at which the latest pause began. */
    bool ending;       /* Set during replica_free; clients treat any result as a lost connection. */
    struct log *log;
    struct replica *replica;
    struct disk_queue queues[2];
    struct input *inbox, **inbox_tail;
    int64_t wake_at_us;
    uint64_t wake_tag;
};

const char *node_address(uint32_t place);

/* Returns the feature level of the newest release in this run: THIS_LEVEL, unless the profile upgrades. */
uint32_t nodes_new_level(const struct sim *sim);

/* --- break_logins.c, break_peers.c, break_tasks.c ----------------------------------------------------------------- */

void break_logins(enum sim_break broken);
void break_tasks(enum sim_break broken);
void break_peers(enum sim_break broken);

/* Returns the election timeout: ten round trips, as the manual recommends, or the profile's for a single site. */
uint32_t nodes_election_timeout_ms(const struct sim *sim);

enum node_end { NODE_KILLED, NODE_POWER_LOST };

/* Creates the machines and formats their disks. Does not start their processes. */
void nodes_new(struct sim *sim);
void nodes_free(struct sim *sim);

void node_start(struct sim_node *node);
void node_end(struct sim_node *node, enum node_end how);
void node_pause(struct sim_node *node);
void node_resume(struct sim_node *node);
/* Steps the machine's wall clock by `by_ms`. */
void node_step_wall(struct sim_node *node, int64_t by_ms);
/* Makes a powered-off machine boot with a wall clock that is wrong by `error_ms` until node_set_wall. */
void node_lose_wall(struct sim_node *node, int64_t error_ms);
void node_set_wall(struct sim_node *node);

/* Delivers a frame to the node, which takes its own reference. */
void node_receive(struct sim_node *node, uint64_t from, struct blob *frame);
/* Processes a frame on the node's loop. */
lapse_result node_hear(struct sim_node *node, uint64_t from, struct slice frame,
                       struct lapse_error *error) LAPSE_MUST_USE;
/* Notifies the node, correctly or not, that the process of node `id` has exited. */
void node_handle_gone(struct sim_node *node, uint64_t id);
/* Adds the replica's counters to the totals. Call it before the process exits. */
void node_count(struct sim_node *node);
/* node_call runs `call` on the node's loop, and returns false if the process is down. The call is dropped if the
 * process exits first. */
typedef void (*node_call_cb)(struct sim_node *node, void *arg, uint64_t tag);
bool node_call(struct sim_node *node, node_call_cb call, void *arg, uint64_t tag);

int64_t node_boot_us(const struct sim_node *node);
int64_t node_wall_ms(const struct sim_node *node);

/* Returns the node that claims to be the leader in the highest term, or NULL. */
struct sim_node *nodes_leader(struct sim *sim);
/* Returns whether the leader lists the node as a voter, so that it must take part. */
bool node_votes(const struct sim_node *node);

/* Declarations shared with node_disk_queue.c. */
struct input_spec {
    uint64_t from;
    struct blob *frame;
    struct storage_job *job;
    node_call_cb call;
    void *arg;
    uint64_t tag;
};
void node_input(struct sim_node *node, struct input_spec spec);
void disk_queues_init(struct sim_node *node);
void disk_queue_submit(struct sim_node *node, struct storage_job *job);
/* Frees a job that was in progress when its process exited. */
void disk_queue_job_free(struct storage_job *job);
/* Aborts the jobs of an exiting process. Jobs in progress may be partly done, and their results are discarded. */
void disk_queues_end(struct sim_node *node);

#endif
