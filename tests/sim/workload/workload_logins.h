/* The login part of the workload. Users obtain login keys, with or without groups, renew them, and are logged out.
 * Other operations present one of these keys, even after it has expired or been revoked.
 *
 * An account's ID is the name of the user who opened it. Its name at the issuer changes, and other users take over the
 * old name. An operator then decides which user owns the account, or the user presents a certificate.
 *
 * "user:dba0" and "user:dba1" have their permissions only through their group. */
#ifndef LAPSE_TESTS_SIM_WORKLOAD_LOGINS_H
#define LAPSE_TESTS_SIM_WORKLOAD_LOGINS_H

#include "tests/sim/workload/workload.h"

#define SIM_GROUP "group:dba"
#define SIM_GROUP_MEMBERS "user:dba"

struct known_login {
    char subject[16], account[16]; /* The subject in the cluster, and the account ID at the issuer. */
    uint8_t key[LOGIN_KEY_BYTES];
};

struct logins {
    struct sim *sim;
    struct known_login recent[32];
    uint64_t n;
    bool expects; /* A user with a certificate is expected to log in with the key `expected`. */
    uint8_t expected[LOGIN_KEY_BYTES];
};

/* Returns whether the profile has logins. If not, no login operation is generated. */
bool logins_are_there(const struct sim *sim);

/* Chooses the next login operation. */
void logins_next(struct logins *logins, struct workload_op *op);
/* Completes the operation. */
void logins_fill(struct logins *logins, struct workload_op *op);
void logins_succeeded(struct logins *logins, const struct workload_op *op);
/* Randomly adds a recent login key of the caller to the operation. */
void logins_call(const struct logins *logins, struct workload_op *op);

#endif
