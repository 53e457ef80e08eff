/* Persists an enforcement point's view of the cluster's history, so that its next process also detects a cluster that
 * has lost or changed that history. There are two files of one line each:
 *
 *   audit-head.json   the newest signed audit log head received, in export format (client/lib/text/audit_line.h);
 *                     it can be passed to `lapse audit verify --head`
 *   history.json      the latest position seen in the history, and the cluster's recovery key
 */
#ifndef LAPSE_CLIENT_POINT_HISTORY_FILE_H
#define LAPSE_CLIENT_POINT_HISTORY_FILE_H

#include "base/result.h"
#include "client/lib/include/lapse_guard.h"

#define HEAD_FILE_NAME "audit-head.json"
#define HISTORY_FILE_NAME "history.json"

struct history_file;

/* Reads the files in `directory`, and creates the directory if necessary. If it is "", nothing is stored and `*file`
 * stays NULL. With `accept_new`, existing files are first renamed to names with a timestamp.
 *
 * Returns FAILED_PRECONDITION if a file's content is invalid, or if `accept_new` is set without a directory. Returns
 * UNAVAILABLE if a file cannot be read or the directory cannot be created. */
lapse_result history_file_open(const char *directory, bool accept_new, struct history_file **file,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* Return the values for lapse_guard_options as they were read at open, or empty or NULL if none was stored. Both accept
 * NULL. */
struct lapse_bytes history_file_head(const struct history_file *file);
const struct lapse_guard_history *history_file_known(const struct history_file *file);
/* Copy a newer value and schedule it for writing. Both are thread-safe, do not block, and accept NULL. */
void history_file_save_head(struct history_file *file, struct lapse_bytes head);
void history_file_save_known(struct history_file *file, const struct lapse_guard_history *known);
/* Waits until the newest values are written, and frees `file`. Accepts NULL. */
void history_file_free(struct history_file *file);

#endif
