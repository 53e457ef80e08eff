/* The login part of the workload: people get keys, with groups or without, renew, and are logged out. For everything
 * else they then use one of these keys, even after it has ended.
 *
 * An account's id is the name of the person who opened it. Its name at the issuer changes, and others take over the old
 * one; an operator decides who is who, or they show a certificate.
 *
 * "user:dba0" and "user:dba1" have their permissions through their group alone. */
#ifndef LAPSE_TESTS_SIM_WORKLOAD_LOGINS_H
#define LAPSE_TESTS_SIM_WORKLOAD_LOGINS_H

#include "tests/sim/workload/workload.h"

#define SIM_GROUP "group:dba"
#define SIM_GROUP_MEMBERS "user:dba"

struct known_login {
    char subject[16], account[16]; /* their subject here, and their id at the issuer */
    uint8_t key[LOGIN_KEY_BYTES];
};

struct logins {
    struct sim *sim;
    struct known_login recent[32];
    uint64_t n;
    bool expects; /* somebody with a certificate is expected to log in with: */
    uint8_t expected[LOGIN_KEY_BYTES];
};

/* Whether people log in in this profile. Otherwise nothing is drawn. */
bool logins_are_there(const struct sim *sim);

/* Draws the next operation about logins. */
void logins_next(struct logins *logins, struct workload_op *op);
/* Completes it. */
void logins_fill(struct logins *logins, struct workload_op *op);
void logins_succeeded(struct logins *logins, const struct workload_op *op);
/* Chooses whether the caller shows a key. */
void logins_call(const struct logins *logins, struct workload_op *op);

#endif
