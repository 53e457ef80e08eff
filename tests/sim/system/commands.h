/* Operators who end access with every command that can, and who follow a failed command with another one. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_COMMANDS_H
#define LAPSE_TESTS_SIM_SYSTEM_COMMANDS_H

#include "tests/sim/system/world.h"

/* A thread's function: runs random commands until world.active_until_us, and passes each result to the oracle. */
void commands_run(void *unused);
/* Revokes a grant, passes the result to the oracle and returns its code. */
enum lapse_code commands_revoke(struct lapse_client *operator, struct known_grant * grant);
/* Lifts a lock such as "subject:user:dev1". Retries until the outcome is known. */
void commands_unlock(struct lapse_client *operator, const char * name);

#endif
