/* Detects a configuration of OpenSSL under which no Lapse program can work. */
#ifndef LAPSE_BASE_OPENSSL_CHECK_H
#define LAPSE_BASE_OPENSSL_CHECK_H

#include "base/result.h"

/* Returns INVALID_ARGUMENT if no provider offers SHA-256, as when the configuration requires a FIPS provider that is
 * not installed. Call it before the first use of OpenSSL, because hashing and random numbers abort if they fail. Any
 * thread may call it. */
lapse_result openssl_check_providers(struct lapse_error *error) LAPSE_MUST_USE;

#endif
