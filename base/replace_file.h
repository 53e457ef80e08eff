/* Atomic file replacement. */
#ifndef LAPSE_BASE_REPLACE_FILE_H
#define LAPSE_BASE_REPLACE_FILE_H

#include "base/bytes.h"

/* Replaces the file at `path` with `text`, with mode 0600. The content is written to PATH.new, synced and renamed, so
 * it is durable when the function returns. Returns UNAVAILABLE on an I/O error and INVALID_ARGUMENT if the path is too
 * long. Concurrent calls for the same file are not allowed. */
lapse_result replace_file(const char *path, struct slice text, struct lapse_error *error) LAPSE_MUST_USE;

#endif
