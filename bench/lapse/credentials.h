/* Creates and removes what the benchmark needs on a running cluster: three certificates, their roles, and a policy. */
#ifndef LAPSE_BENCH_LAPSE_CREDENTIALS_H
#define LAPSE_BENCH_LAPSE_CREDENTIALS_H

#include "base/result.h"

/* Creates `directory` for --credentials. `pki` is a directory of `lapse pki` with the CA's key, operator.pem and
 * operator.key. It can be repeated after a failure, and keeps the certificates that it has already issued. The
 * passphrase of an encrypted CA key comes from $LAPSE_PASSPHRASE_FILE, or from the terminal. */
lapse_result credentials_set_up(const char *endpoints, const char *pki, const char *directory,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Removes the points of a killed run, the roles, the policy and the directory. Fails with FAILED_PRECONDITION, before
 * it changes anything, if the directory has certificates that credentials_set_up() did not issue. */
lapse_result credentials_tear_down(const char *endpoints, const char *directory,
                                   struct lapse_error *error) LAPSE_MUST_USE;

#endif
