/* The faults and the load that a run simulates. A profile gives ranges and weights, from which the seed draws.
 *
 * For some profiles, the seed also draws the profile itself: a subset of the faults, their rates, the cluster's size,
 * its timers and its capacities. A few faults together reach states that a mix of all of them rarely does (Groce et
 * al., "Swarm Testing", ISSTA 2012). */
#ifndef LAPSE_TESTS_SIM_PROFILE_H
#define LAPSE_TESTS_SIM_PROFILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Faults. Each is undone after a random time, at the latest in the recovery phase of the run. */
enum fault {
    FAULT_CRASH, /* kill -9; written data survives. */
    FAULT_CRASH_ALL,
    FAULT_POWER_LOSS, /* Unsynced data may be lost or torn. */
    FAULT_POWER_LOSS_ALL,
    FAULT_REBOOT_ALL, /* A longer FAULT_POWER_LOSS_ALL; each wall clock then has its own error until NTP sets it. */
    FAULT_BOUNCE,     /* kill -9, and a restart within 100 ms. */
    FAULT_PAUSE,      /* SIGSTOP or a suspended VM; inputs are queued and the boot clock keeps running. */
    FAULT_PAUSE_ALL,  /* Nodes pause one by one, sometimes for several seconds, and resume independently. */
    FAULT_ISOLATE,    /* One node is cut off. */
    FAULT_ISOLATE_LEADER,
    FAULT_SPLIT,   /* The leader and one follower are cut off together; the others consider the leader dead. */
    FAULT_REGION,  /* All machines of one region are cut off. */
    FAULT_ONE_WAY, /* One node can only send, or only receive. */
    FAULT_BRIDGE,  /* Two nodes cannot reach each other, but a third reaches both. */
    FAULT_BREAK,   /* A connection breaks and is re-established. */
    FAULT_SLOW_LINK,
    FAULT_WALL_STEP, /* A wall clock is stepped. */
    FAULT_DISK_FAIL, /* A write or sync fails; the node must stop. */
    FAULT_DISK_FULL,
    FAULT_DISK_SLOW,
    FAULT_DISK_HANG, /* The disk stops responding; a leader must transfer leadership. */
    /* The disk is nearly full. A leader must transfer leadership; if most nodes are affected, new access is refused. */
    FAULT_DISK_LOW,
    /* A bit flips while the process is down, on a minority of nodes only. The node must refuse to start, unless it does
     * not need that bit. */
    FAULT_DISK_ROT,
    FAULT_MEMBERS,    /* Not a fault: a node is added, promoted or removed. */
    FAULT_PRESSURE,   /* The consumers of a node's log lag behind; as the leader it must slow down. */
    FAULT_FALSE_HINT, /* Nodes repeatedly get a false hint that another node's process has exited. */
    FAULT_TRANSFER,   /* Not a fault: a leadership transfer is requested. */
    FAULT_COUNT
};

/* Kinds of malicious member with a cluster certificate (tests/sim/attacker.c). */
enum attack { ATTACK_NONE, ATTACK_OUTSIDER, ATTACK_STOLEN, ATTACK_USURPER };

struct profile {
    const char *name;
    const char *guarantee; /* The main guarantee that the profile tests. */
    bool is_drawn;         /* profile_draw adds to the weights, and sets the other members. */
    uint32_t weights[FAULT_COUNT];
    int64_t fault_gap_us;    /* Mean time between faults; 0 for no faults. */
    int64_t fault_length_us; /* Mean duration of a fault. */
    uint32_t trigger_ppm;    /* Share of the changes of a node's role, members or store that a fault follows at once. */
    uint32_t drift_ppm;      /* Maximum rate error of boot clocks. */
    int64_t wall_skew_ms;    /* Maximum initial error of wall clocks. */
    /* Maximum size of a wall-clock step; 0: wall clocks are correct, except in FAULT_REBOOT_ALL. */
    int64_t wall_step_ms;
    int64_t wall_error_ms; /* Maximum error of wall clocks in FAULT_REBOOT_ALL. */
    uint64_t snapshot_entries;
    uint64_t trailing_entries;
    uint32_t election_timeout_ms, heartbeat_ms, waiting_max, segment_bytes; /* 0 for the default. */
    uint32_t loss_ppm;    /* Share of frames that are lost; the others keep their order. */
    uint32_t distance_ms; /* Maximum one-way delay between regions; 0 for a single site. */
    bool datagrams;       /* Frames may be reordered and duplicated, which real connections prevent. */
    uint32_t voters;      /* Initial number of voters; 0: the seed chooses, mostly 3. */
    uint32_t newcomers;   /* Number of nodes that may be added later. */
    uint32_t voters_min;  /* Membership changes keep at least this many voters; 0: the initial number. */
    /* Share of operations on policies, locks, eligibilities and so on. If it is 100,000 or more, the workload also
     * locks enforcement points. */
    uint32_t governance_ppm;
    uint32_t logins_ppm; /* Share of operations that are logins, renewals and logouts. */
    uint32_t tasks_ppm;  /* Share of operations by AI agents and their helpers. */
    int64_t think_us;    /* Mean pause between a client's operations. */
    bool prefers;        /* An operator repeatedly sets the preferred leader, which must lead at the end. */
    bool upgrades;       /* Nodes run this release or the next (tests/next/next.h), until all run the next. */
    bool restores;       /* At the end, the cluster is restored from one node (tests/sim/restore.h). */
    enum attack attack;
};

struct sim;

/* Completes a copy of a profile from the run's seed, if the profile has `is_drawn`. */
void profile_draw(struct sim *sim, struct profile *profile);
/* Returns the profile with this name, or NULL. */
const struct profile *profile_find(const char *name);
/* Returns profile number `i`, or NULL if `i` is out of range. */
const struct profile *profile_at(size_t i);
size_t profile_count(void);
const char *fault_name(enum fault fault);

#endif
