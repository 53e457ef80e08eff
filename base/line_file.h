/* Reads a text file that has one entry in each line. */
#ifndef LAPSE_BASE_LINE_FILE_H
#define LAPSE_BASE_LINE_FILE_H

#include "base/bytes.h"

/* Callback for a line, which is trimmed (base/split.h), not empty, and valid only during the call. Lines are numbered
 * from 1. On failure, the message describes the problem without the file and the line. */
typedef lapse_result (*line_file_cb)(void *arg, struct slice line, unsigned number, struct lapse_error *error);

/* Calls `on_line` for each line that is not blank, and stops at the first error. Returns NOT_FOUND if the file does not
 * exist. Any other failure returns `code`, and its message begins with "FILE:LINE: " if it concerns a line. A line must
 * be UTF-8 text of at most 64 KiB. Any thread may call this function. */
lapse_result line_file_read(const char *path, line_file_cb on_line, void *arg, enum lapse_code code,
                            struct lapse_error *error) LAPSE_MUST_USE;

#endif
