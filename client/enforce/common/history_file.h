/* A point saves what it knows of the cluster's history, so that its next process, too, detects a cluster that has lost
 * or changed that history. Two files of one line:
 *
 *   audit-head.json   the newest signed head of the audit log that it was told, as an export has it (client/lib/text/audit_line.h):
 *                     it can be given to `lapse audit verify --head`
 *   history.json      how far it has seen the history, and the cluster's recovery key */
#ifndef LAPSE_CLIENT_ENFORCE_COMMON_HISTORY_FILE_H
#define LAPSE_CLIENT_ENFORCE_COMMON_HISTORY_FILE_H

#include "base/result.h"
#include "client/lib/include/lapse_guard.h"

#define HEAD_FILE_NAME "audit-head.json"
#define HISTORY_FILE_NAME "history.json"

struct history_file;

/* `directory` is made when it is not there; "": nothing is kept, and `*file` stays NULL. With `accept_new` what is kept
 * there is put aside, under names with the time. FAILED_PRECONDITION: what is there was not written here, or nothing is kept
 * that could be put aside; UNAVAILABLE: can't be read or made. */
lapse_result history_file_open(const char *directory, bool accept_new, struct history_file **file,
                               struct lapse_error *error) LAPSE_MUST_USE;
/* For lapse_guard_options, as they were when the file was opened; empty, or NULL: nothing was kept. Accept NULL. */
struct lapse_bytes history_file_head(const struct history_file *file);
const struct lapse_guard_history *history_file_known(const struct history_file *file);
/* Newer ones: copied, and written soon. Any thread; don't block. Accept NULL. */
void history_file_keep_head(struct history_file *file, struct lapse_bytes head);
void history_file_keep_known(struct history_file *file, const struct lapse_guard_history *known);
/* Returns when the newest are written. Accepts NULL. */
void history_file_free(struct history_file *file);

#endif
