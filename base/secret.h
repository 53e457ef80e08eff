/* Reads secrets and tokens. A secret is one line of UTF-8 text. A byte order mark, line ends and spaces around that
 * line are not part of the secret. No error message contains the secret. Any thread may call these functions. */
#ifndef LAPSE_BASE_SECRET_H
#define LAPSE_BASE_SECRET_H

#include "base/bytes.h"

/* Sets `secret` to the part of `content` that is the secret. Returns INVALID_ARGUMENT if there is no secret, if there
 * are several lines, or if the content is not text. `source` names the file or the variable in the message. */
lapse_result secret_parse(struct slice content, const char *source, struct slice *secret,
                          struct lapse_error *error) LAPSE_MUST_USE;

/* Reads `fd` to its end, or one line if it is a terminal, into the `size` bytes at `out`. No other copy of the bytes
 * remains. Returns INVALID_ARGUMENT if the read fails, or if the content fills `out`. */
lapse_result secret_read_bytes(int fd, const char *source, void *out, size_t size, size_t *len,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* Combines the two functions above, and stores the secret in `out` as a string. On failure, `out` is erased. */
lapse_result secret_read(int fd, const char *source, char *out, size_t size, struct lapse_error *error) LAPSE_MUST_USE;

/* Like secret_read, for the file `path`, which may be a pipe. The path "-" means standard input. */
lapse_result secret_read_path(const char *path, char *out, size_t size, struct lapse_error *error) LAPSE_MUST_USE;

#endif
