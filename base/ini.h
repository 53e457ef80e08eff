/* Reads configuration files with inih. Each line is a [section], a key = value pair or a comment.
 *
 *   [listen]
 *   # Reachable from this machine only
 *   http = 127.0.0.1:7402
 *
 * Builds of inih differ in how they treat continuation lines, comments after a value and overlong lines, so none of
 * these is passed to inih. Each line is trimmed (base/split.h), and the other two are errors. So is text after a
 * section's name, which inih would discard. */
#ifndef LAPSE_BASE_INI_H
#define LAPSE_BASE_INI_H

#include <stdint.h>

#include "base/result.h"

/* Callback for one setting. On failure, the message describes the problem. ini_read adds the file and the line. */
typedef lapse_result (*ini_setting_cb)(void *arg, const char *section, const char *key, const char *value,
                                       uint32_t line, struct lapse_error *error);

/* Calls `setting` for each setting of `file` in order, and stops at the first error. Returns FAILED_PRECONDITION with a
 * message that begins with "FILE: " or "FILE:LINE: ". If `setting` returns UNAVAILABLE, that code is kept. */
lapse_result ini_read(const char *file, ini_setting_cb setting, void *arg, struct lapse_error *error) LAPSE_MUST_USE;

#endif
