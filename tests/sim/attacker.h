/* A malicious member that has a cluster certificate and uses the peer protocol (tests/sim/attacker.c). */
#ifndef LAPSE_TESTS_SIM_ATTACKER_H
#define LAPSE_TESTS_SIM_ATTACKER_H

#include "tests/sim/sim.h"

struct attacker;
struct command;

/* Returns NULL if the profile has no attacker, or if the cluster is too small to lose a member. */
struct attacker *attacker_new(struct sim *sim);
/* The following functions accept a NULL attacker. */
void attacker_free(struct attacker *attacker);
/* Shows the attacker a frame that `node` receives from the honest node `from`. */
void attacker_overhears(struct attacker *attacker, const struct sim_node *node, uint64_t from, struct slice frame);
/* Returns whether only the attacker has submitted this command. */
bool attacker_forged(const struct command *command);

#endif
