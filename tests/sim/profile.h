/* The faults and the load that a run simulates. A profile gives ranges and weights, from which the seed draws. */
#ifndef LAPSE_TESTS_SIM_PROFILE_H
#define LAPSE_TESTS_SIM_PROFILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Faults. Each is undone after a while, at the latest when the run recovers at its end. */
enum fault {
    FAULT_CRASH, /* kill -9: what was written survives */
    FAULT_CRASH_ALL,
    FAULT_POWER_LOSS, /* what was not synced may be lost or torn */
    FAULT_POWER_LOSS_ALL,
    FAULT_REBOOT_ALL, /* the same for longer, and the machines' clocks are wrong, each in its own way, until NTP sets them */
    FAULT_BOUNCE,    /* kill -9, and up again within 100 ms */
    FAULT_PAUSE,     /* SIGSTOP, or a suspended VM: inputs wait, boot time goes on */
    FAULT_PAUSE_ALL, /* one by one, sometimes for several seconds; each wakes up by itself */
    FAULT_ISOLATE,   /* one node is cut off */
    FAULT_ISOLATE_LEADER,
    FAULT_SPLIT,   /* the leader and one follower are cut off together, and the others take it for dead */
    FAULT_REGION,  /* one region is cut off, with all its machines */
    FAULT_ONE_WAY, /* one node is no longer heard, or hears nothing */
    FAULT_BRIDGE,  /* two nodes no longer hear each other, a third hears both */
    FAULT_BREAK,   /* a connection breaks and is dialled again */
    FAULT_SLOW_LINK,
    FAULT_WALL_STEP, /* a wall clock is set to another time */
    FAULT_DISK_FAIL, /* a write or sync fails: the node must stop */
    FAULT_DISK_FULL,
    FAULT_DISK_SLOW,
    FAULT_DISK_HANG, /* it answers no more requests: a leader must hand over */
    FAULT_DISK_LOW,  /* it is nearly full: a leader must hand over, and most nodes together refuse new access */
    FAULT_DISK_ROT, /* a bit flips while the process is down: it must refuse to start, or not need that bit. Only in a minority */
    FAULT_MEMBERS,    /* not a fault: a node is added, promoted or removed */
    FAULT_PRESSURE,   /* the consumers of a node's log are behind: as a leader it must slow down */
    FAULT_FALSE_HINT, /* nodes repeatedly believe that another one's process is gone */
    FAULT_TRANSFER,   /* not a fault: a leader is asked to hand over */
    FAULT_COUNT
};

/* A dishonest member with a certificate of the cluster: tests/sim/attacker.c. */
enum attack { ATTACK_NONE, ATTACK_OUTSIDER, ATTACK_STOLEN, ATTACK_USURPER };

struct profile {
    const char *name;
    const char *guarantee; /* the guarantee that it tests first */
    uint32_t weights[FAULT_COUNT];
    int64_t fault_gap_us;    /* mean time between faults; 0: none */
    int64_t fault_length_us; /* mean length of a fault */
    uint32_t drift_ppm;      /* boot clocks run fast or slow by up to this */
    int64_t wall_skew_ms;    /* wall clocks differ from the truth by up to this at the start */
    int64_t wall_step_ms;    /* a step's size; 0: walls are honest, except in FAULT_REBOOT_ALL */
    int64_t wall_error_ms;   /* FAULT_REBOOT_ALL: wall clocks are wrong by up to this */
    uint64_t snapshot_entries;
    uint64_t trailing_entries;
    uint32_t loss_ppm;       /* frames that are lost while the others keep their order */
    uint32_t distance_ms;    /* between regions, one way, up to this; 0: there is a single site */
    bool datagrams;          /* frames may be reordered and duplicated, which connections prevent */
    uint32_t voters;         /* at the start; 0: by the seed, mostly 3 */
    uint32_t newcomers;      /* nodes beyond the first voters that may be added; 0: membership is fixed */
    uint32_t governance_ppm; /* of operations: policies, locks, eligibility, ...; from 100,000 on points' locks, too */
    uint32_t logins_ppm;     /* of operations: people log in, renew and are logged out; 0: never */
    uint32_t tasks_ppm;      /* of operations: what agents and their helpers do; 0: never */
    int64_t think_us;        /* clients' mean pause between operations */
    bool prefers;            /* an operator keeps saying which node should lead, and in the end that one must */
    bool upgrades; /* some nodes run this release and others the next (tests/next/next.h), until all run that */
    bool restores; /* At the end, the cluster is restored from one node (tests/sim/restore.h). */
    enum attack attack;
};

/* The profile with that name, or NULL. */
const struct profile *profile_find(const char *name);
/* Profile number `i`, NULL past the last. */
const struct profile *profile_at(size_t i);
size_t profile_count(void);
const char *fault_name(enum fault fault);

#endif
