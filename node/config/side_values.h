/* Values in the files beside the daemon's own: webhooks and issuers. */
#ifndef LAPSE_NODE_CONFIG_SIDE_VALUES_H
#define LAPSE_NODE_CONFIG_SIDE_VALUES_H

#include <stdio.h>

#include "base/settings.h"

/* Parses "10s", "5m" or "1h", from a second to `max` milliseconds, into an int64_t of milliseconds. */
lapse_result setting_duration(const struct setting *setting, const char *value, void *config,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* The name of a file with a certificate in it: libcurl would only find out with the first connection. */
lapse_result setting_authorities(const struct setting *setting, const char *value, void *config,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* Opens a file that only its owner (and root) may read. Never blocks (on a pipe), and leaves no copy in a stream's
 * buffer. */
lapse_result private_file_open(const char *file, FILE **stream, struct lapse_error *error) LAPSE_MUST_USE;
/* Reads such a file's text, without the final newline. */
lapse_result private_file_read(const char *file, uint8_t *bytes, size_t size, size_t *len,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* For PEM_read_*: a key with a passphrase must not make a daemon ask on its terminal. */
int no_passphrase(char *buffer, int size, int writing, void *arg);

#endif
