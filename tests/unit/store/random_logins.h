/* The login part of random_commands.h. A few keys are reused, and callers present them whether or not the login is
 * still valid. */
#ifndef LAPSE_TESTS_UNIT_STORE_RANDOM_LOGINS_H
#define LAPSE_TESTS_UNIT_STORE_RANDOM_LOGINS_H

#include "tests/unit/store/random_commands.h"

/* Fills a command about logins, issuers or names. */
void random_login_fill(struct random_commands *world, struct command *command);
/* Randomly attaches a login to the command's caller. */
void random_login_show(struct random_commands *world, struct command *command);

#endif
