/* Generates the attacker's frames (tests/sim/attacker.c). */
#ifndef LAPSE_TESTS_SIM_ATTACKER_FRAMES_H
#define LAPSE_TESTS_SIM_ATTACKER_FRAMES_H

#include "raft/peers/message.h"
#include "raft/replica/replica.h"
#include "tests/sim/sim.h"

/* The attacker's information about the cluster and the target node. */
struct attack_target {
    struct replica_status status;
    uint64_t incarnation;
    int64_t boot_us;
    uint64_t names;                 /* Revision of the list of local domains. */
    struct message_envelope leader; /* Envelope of the latest frame from a leader; zeroed before the first. */
    uint64_t index, index_term;     /* Position of an entry in the node's log. */
    struct slice configuration;     /* The configuration that the node has applied. */
    uint64_t write;                 /* The sequence number of a command that the node has forwarded to the leader. */
};

/* Generates a frame of any type: plausible, contradictory, or from the future. Its slices point into `bytes`. */
struct message attack_draw(struct sim *sim, const struct attack_target *target, struct buf *bytes);

#endif
