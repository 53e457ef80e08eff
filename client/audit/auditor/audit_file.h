/* Reads text files, plain or compressed with gzip. */
#ifndef LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_FILE_H
#define LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_FILE_H

#include <stddef.h>

#include "base/result.h"

typedef lapse_result (*audit_file_cb)(void *arg, const char *text, size_t len, struct lapse_error *error);

/* Calls `on_line` for each non-blank line, without its newline, until the callback fails. The path "-" is standard
 * input. A line has at most LIMIT_AUDIT_LINE bytes. Errors name the file and line. Returns NOT_FOUND or
 * INVALID_ARGUMENT if the file cannot be opened, and DATA_LOSS if the compressed data is damaged. */
lapse_result audit_file_read(const char *path, audit_file_cb on_line, void *arg,
                             struct lapse_error *error) LAPSE_MUST_USE;

#endif
