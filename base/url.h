/* Validates and builds URLs. Has no state. */
#ifndef LAPSE_BASE_URL_H
#define LAPSE_BASE_URL_H

#include <stddef.h>

/* Size of a buffer for the result of url_encode, for a string of at most `len` bytes. */
#define URL_ENCODED_SIZE(len) (3 * (len) + 1)

/* Returns the part of a web address that follows the host and the port, which may be "". Returns NULL unless `url` is
 * an absolute HTTP or HTTPS URL that has no credentials and consists of characters that need no encoding. */
const char *url_skip_origin(const char *url);

/* Percent-encodes every byte of `text` except letters, digits and ".-_", and returns `out`. `size` must be at least
 * URL_ENCODED_SIZE(strlen(text)). */
const char *url_encode(const char *text, char *out, size_t size);

#endif
