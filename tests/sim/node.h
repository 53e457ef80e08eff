/* One machine of the simulated cluster: a process (replica, log, store) over a disk and clocks that outlive it.
 *
 *   down --start--> up --pause--> paused --resume--> up --end(killed | power lost)--> down
 *    ^                \--its disk fails--> up, fatal --(the process ends by itself)--> down
 *    '--- restart --------------------------------------------------------------------'
 *
 * As in lapsed's core loop, inputs (frames, finished storage jobs, calls) gather in an inbox, one iteration takes them
 * all, ticks if something is due, and flushes once. */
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
    struct storage_job *late; /* --break durable: copies of jobs that were reported done */
    int64_t reported_us;
    bool busy;
    bool failed; /* the LOG queue reported an error: the replica must stop */
};

struct sim_node {
    uint32_t level; /* the highest feature level of its program, that is, its release */
    struct sim *sim;
    uint32_t place;
    uint64_t id;

    /* The machine's state. */
    struct disk *disk;
    int64_t boot_origin_us; /* the true time at which the boot clock read `boot_base_us` */
    int64_t boot_base_us;
    int32_t drift_ppm;
    int64_t wall_offset_ms; /* difference from the true time */
    bool wall_is_wrong;     /* true since the machine's start until NTP sets the clock; the kernel reports it */
    uint32_t disk_slowness; /* factor on every job's duration */
    bool disk_hangs;
    bool disk_low;    /* its process reports that again and again */
    bool disk_faulty; /* writes may fail, so the process may be unable to start */

    /* The cluster time that the process keeps on this machine. It survives a kill, but not a loss of power. */
    struct clock_memory clock;
    bool has_clock;
    int64_t clock_saved_us;

    struct log_position position; /* the last position reported to be on its disk */

    bool rotten; /* a bit was flipped, so it may refuse to start */
    bool lost;   /* it did refuse, and no longer takes part */

    /* The process's state. */
    uint64_t incarnation;
    struct chain_head head; /* after its latest event */
    bool up, paused, fatal;
    bool ending; /* inside replica_free: to clients, what happens now is a lost connection */
    struct log *log;
    struct replica *replica;
    struct disk_queue queues[2];
    struct input *inbox, **inbox_tail;
    int64_t wake_at_us;
    uint64_t wake_tag;
};

const char *node_address(uint32_t place);

/* Returns the feature level of the newest release that runs here: THIS_LEVEL, unless the profile upgrades. */
uint32_t nodes_new_level(const struct sim *sim);

/* --- break_logins.c, break_peers.c, break_tasks.c --- */

void break_logins(enum sim_break broken);
void break_tasks(enum sim_break broken);
void break_peers(enum sim_break broken);

/* The election timeout: ten round trips, as the manual recommends; 0: the default, for a single site. */
uint32_t nodes_election_timeout_ms(const struct sim *sim);

enum node_end { NODE_KILLED, NODE_POWER_LOST };

/* Makes machines with formatted disks, whose processes are not started yet. */
void nodes_new(struct sim *sim);
void nodes_free(struct sim *sim);

void node_start(struct sim_node *node);
void node_end(struct sim_node *node, enum node_end how);
void node_pause(struct sim_node *node);
void node_resume(struct sim_node *node);
/* Sets the machine's wall clock. */
void node_step_wall(struct sim_node *node, int64_t by_ms);
/* The machine, which has no power, will start with a clock that is wrong by this much, until it is set. */
void node_lose_wall(struct sim_node *node, int64_t error_ms);
void node_set_wall(struct sim_node *node);

/* A frame has arrived. The node takes its own reference. */
void node_receive(struct sim_node *node, uint64_t from, struct blob *frame);
/* The process reads the frame on its loop. */
lapse_result node_hear(struct sim_node *node, uint64_t from, struct slice frame,
                       struct lapse_error *error) LAPSE_MUST_USE;
/* The node concludes, rightly or not, that the process of node `id` is gone. */
void node_handle_gone(struct sim_node *node, uint64_t id);
/* Adds the counters of the process's replica to the totals, before it ends. */
void node_count(struct sim_node *node);
/* Runs `call` on the node's loop; false when the process is down. The call is dropped when the process ends first. */
typedef void (*node_call_cb)(struct sim_node *node, void *arg, uint64_t tag);
bool node_call(struct sim_node *node, node_call_cb call, void *arg, uint64_t tag);

int64_t node_boot_us(const struct sim_node *node);
int64_t node_wall_ms(const struct sim_node *node);

/* The node that claims to lead in the highest term; NULL when none does. */
struct sim_node *nodes_leader(struct sim *sim);
/* Whether the leader knows the node as a voter, so that it must take part. */
bool node_votes(const struct sim_node *node);

/* These are for node_disk_queue.c. */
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
/* Frees a job that was under way when its process ended. */
void disk_queue_job_free(struct storage_job *job);
/* The process ends: jobs under way may have been done in part, and nobody gets their results. */
void disk_queues_end(struct sim_node *node);

#endif
