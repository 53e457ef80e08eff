/* Simulated operators, who use every kind of command that ends access. After a failed command, they often run another
 * one for the same access. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_COMMANDS_H
#define LAPSE_TESTS_SIM_SYSTEM_COMMANDS_H

#include "tests/sim/system/world.h"

/* A thread's function: runs random commands until world.active_until_us, and passes each result to the oracle. */
void commands_run(void *unused);
/* Revokes a grant, passes the result to the oracle and returns its code. */
enum lapse_code commands_revoke(struct lapse_client *operator, struct known_grant * grant);
/* A thread's function: queries the barriers of failed commands while operators are active. */
void commands_review(void *unused);
/* Queries the barrier of each failed command once. Returns whether all have succeeded, apart from those that concern
 * a check-only point. */
bool commands_review_failures(struct lapse_client *operator);
/* Forgets the failed commands, because a restore may undo them. */
void commands_forget_failures(void);
/* Returns a random access at `point` that would stay open until `until_us`, and whose resource no command has locked.
 * Returns NULL if there is none. */
const struct access *commands_pick_lockable_access(const struct enforcement_point *point, int64_t until_us);
/* Locks the subject or the resource of such an access, passes the result to the oracle, and lifts the lock again. */
void commands_lock_access(struct lapse_client *operator, const struct access * access);
/* Lifts a lock such as "subject:user:dev1". Retries until the outcome is known. */
void commands_unlock(struct lapse_client *operator, const char * name);

#endif
