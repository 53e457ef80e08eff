/* Parsers for the values in the auxiliary configuration files for webhooks and issuers. */
#ifndef LAPSE_NODE_CONFIG_AUXILIARY_CONFIG_H
#define LAPSE_NODE_CONFIG_AUXILIARY_CONFIG_H

#include <stdio.h>

#include "base/settings.h"

/* Parses a duration such as "10s" or "1h30m" into an int64_t of milliseconds. The range is one second to `max`
 * milliseconds. */
lapse_result setting_duration(const struct setting *setting, const char *value, void *config,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Parses the name of a file, and checks that it contains a certificate. libcurl would detect that only at the first
 * connection. */
lapse_result setting_ca_file(const struct setting *setting, const char *value, void *config,
                             struct lapse_error *error) LAPSE_MUST_USE;
/* Parses the name of a file that satisfies file_is_private, and stores its secret (base/secret.h) in a char array. */
lapse_result setting_secret_file(const struct setting *setting, const char *value, void *config,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* Opens a file, which must satisfy file_is_private. Never blocks, even on a pipe. The stream is unbuffered, so
 * that no copy of a secret remains. Returns UNAVAILABLE if it cannot be opened, because it may not exist yet. */
lapse_result private_file_open(const char *file, FILE **stream, struct lapse_error *error) LAPSE_MUST_USE;
/* Reads a signing key from a file that satisfies file_is_private. The key is a secret (base/secret.h), or arbitrary
 * bytes without trailing newlines. Returns the errors of private_file_open and secret_read. */
lapse_result private_file_read(const char *file, uint8_t *bytes, size_t size, size_t *len,
                               struct lapse_error *error) LAPSE_MUST_USE;

#endif
