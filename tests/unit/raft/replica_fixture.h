/* Runs several replicas in one thread on virtual disks. The network has the same latency, possibly zero, between all
 * nodes. Only the test advances the clock. */
#ifndef LAPSE_TESTS_UNIT_RAFT_REPLICA_FIXTURE_H
#define LAPSE_TESTS_UNIT_RAFT_REPLICA_FIXTURE_H

#include "raft/replica/replica.h"

#define FIXTURE_NODES 5u
#define FIXTURE_WALL_MS INT64_C(1800000000000)

struct fixture;

struct fixture_frame {
    struct fixture_frame *next;
    uint64_t from, to;
    int64_t due_us;
    struct buf bytes;
};

struct fixture_node {
    struct fixture *fixture;
    uint64_t id;
    struct disk *disk;
    struct log *log;
    struct replica *replica; /* NULL while the node is down. */
    struct storage_job *jobs, **jobs_end;
    struct fixture_frame *unread; /* The frames that arrived during a pause, oldest first. */
    int64_t wall_offset_ms;
    bool wall_is_unset;               /* The kernel does not report the wall clock as synchronized. */
    const struct clock_memory *clock; /* Clock state from an earlier process in this boot, or NULL after a reboot. */
    bool cut_off;                     /* The node neither sends nor receives frames. */
    bool is_mute;                     /* The node receives frames, but its own frames are lost. */
    bool is_deaf;                     /* The node sends frames, but the frames for it are lost. */
    uint64_t unreachable_id;          /* The frames between the node and this other node are lost. */
    bool is_paused;                   /* The node does not run. Frames for it wait until it runs again. */
    bool hold_disk;
    /* Duration of a sync, or 0. As on a real disk, adjacent jobs of one type share a write, and a vote has two
     * syncs. */
    int64_t sync_us;
    int64_t synced_us;        /* Time at which the write in progress completes. */
    uint32_t n_syncing;       /* Number of jobs in that write. */
    bool hold_save;           /* Holds back snapshot writes, but not log writes. */
    struct storage_job *save; /* The job that hold_save holds back. */
    bool hold_log;            /* While true, the replica must not compact its log. */
    bool hold_replay;         /* While true, the replica must not replay its log. */
    int64_t apply_us;         /* Time that passes while the node applies one command. */
    int64_t flush_us_max;     /* Longest time that has passed during one flush. */
    /* Values recorded by the replica's callbacks. */
    uint32_t applied, expired, stores, warnings, fatals;
    uint32_t n_members, n_voters;
    char membership_events[256]; /* For each MEMBERSHIP_CHANGED, "ACTION:NODE:ACTOR " with the action's number. */
    uint64_t led_term;           /* Latest term in which the node was reported as leader. */
    /* Number of frames that the node sent as leader with a cluster time before it had established that time. */
    uint32_t early_times;
    uint32_t leases; /* Number of lease frames received. */
    uint64_t lease_from, lease_life, lease_term;
    char lease[32];
    uint32_t loads;                                   /* Number of times that entries were loaded from disk. */
    uint32_t acknowledgements;                        /* Number of acknowledgements sent. */
    uint32_t forwards;                                /* Number of FORWARD frames sent. */
    uint64_t entry_bytes, chunk_bytes, snapshot_size; /* Data sent, and the size of the last snapshot sent. */
    uint32_t round_trips;
    int64_t round_trip_us_max;
};

struct fixture {
    struct fixture_node nodes[FIXTURE_NODES];
    uint32_t n;
    int64_t now_us;
    int64_t way_us; /* One-way latency between any two nodes. */
    struct replica_options options;
    uint64_t segment_bytes; /* 0 selects the default size. */
    struct fixture_frame *frames, **frames_end;
    uint64_t frames_sent, turn_frames_sent;
    uint64_t probes_sent; /* Number of PROBE and PROBE_ACK frames, with which all nodes measure round trips. */
};

/* Creates `n` nodes, of which `voters` form the initial cluster. The others have empty disks. No node is started. */
struct fixture *fixture_new(uint32_t n, uint32_t voters);
void fixture_free(struct fixture *fixture);
void fixture_start(struct fixture_node *node);
/* Kills the node, as with kill -9. Data that was written is kept. */
void fixture_kill(struct fixture_node *node);
void fixture_start_all(struct fixture *fixture);
/* Starts a new cluster, and kills `absent` after it has responded to the others but before the first election. */
void fixture_start_without(struct fixture_node *absent);

/* Runs the cluster for `ms` of virtual time. */
void fixture_run(struct fixture *fixture, int64_t ms);
/* Runs the cluster for `ms` while the node is paused, as with SIGSTOP. Afterwards, its timers fire before it reads the
 * frames that have arrived. */
void fixture_pause(struct fixture_node *node, int64_t ms);
/* Runs the node's oldest pending disk job, even if it is held back. Returns false if there is none. */
bool fixture_do_job(struct fixture_node *node);
/* Runs until one node is leader and all other running nodes follow it. Fails the test after 5 s of virtual time. */
struct fixture_node *fixture_leader(struct fixture *fixture);
/* Returns a running follower. */
struct fixture_node *fixture_follower(struct fixture *fixture);
struct replica_status fixture_status(const struct fixture_node *node);

/* A write that records its completion. */
struct fixture_write {
    struct replica_write write;
    uint32_t done;
    struct store_outcome outcome;
    uint64_t applied; /* The node's applied index during the `done` callback. */
    struct fixture_node *node;
};
/* Submits a write that assigns a role to a synthetic principal. If `key` is 0, it has no request key. */
void fixture_write(struct fixture_node *node, struct fixture_write *write, uint32_t principal, uint64_t key,
                   int64_t timeout_ms);
void fixture_command(struct fixture_node *node, struct fixture_write *write, const struct command *command,
                     int64_t timeout_ms);
struct fixture_read {
    struct replica_read read;
    uint32_t done;
    lapse_result result;
    int64_t time_ms;
};
void fixture_read(struct fixture_node *node, struct fixture_read *read, int64_t timeout_ms);
/* Writes `n` roles through a node and waits for all. */
void fixture_fill(struct fixture_node *node, uint32_t n, uint32_t first_principal);
/* Makes the leader append its own removal, which a stored log of 1.0.0-rc.3 can contain. */
void fixture_remove_leader(struct fixture_node *leader);

/* Returns a cluster of three voters with an elected leader. */
struct fixture *three(void);
/* Returns a cluster with an elected leader whose nodes take a snapshot every few entries. */
struct fixture *with_snapshots(uint32_t n, uint32_t voters);
/* Checks that all running members have applied the same entries and have identical stores. */
void assert_equal_stores(struct fixture *fixture);

#endif
