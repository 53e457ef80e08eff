/* Looks for standing access at one database, at the start and then regularly, and tells the cluster what has changed.
 * Why this way: docs/design/enforcement.md#standing-access.
 *
 *   the server's catalogs --> who has left? (the cluster) --> what does the cluster have? --> the difference, in reports
 *
 * A scanner has a thread of its own, and for each scan its own connections to server and cluster. It shares nothing with
 * what ends sessions, so it can't delay that. It keeps nothing between scans but numbers for the metrics. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_SCANNER_SCANNER_H
#define LAPSE_CLIENT_ENFORCE_DB_SCANNER_SCANNER_H

#include "base/exposition.h"
#include "client/enforce/common/config.h"
#include "client/enforce/db/scanner/findings.h"

/* What proxy and provisioner do in their own way. `database` is their section of the settings. */
struct standing_program {
    const char *name;
    size_t size;                     /* of a section, which begins with its name and has no pointers */
    size_t resource_at, settings_at; /* offsets in it: of a text, and of a struct standing_settings */
    /* Connects, adds the server's rows, and disconnects. Blocks for a limited time. */
    lapse_result (*look)(const void *database, const struct point_config *point, struct findings *findings,
                         struct lapse_error *error);
    /* Whose account it is; false: nobody's. */
    bool (*subject_of)(const void *database, const char *account, char out[LIMIT_SUBJECT + 1]);
};

/* All are borrowed for the call. */
struct standing_target {
    const struct standing_program *program;
    const void *database;
    const struct point_config *point;
};

struct scanner;
struct scanner *scanner_start(struct standing_target target);
/* Goes on with these settings of the same database, and scans at once. Doesn't wait. Accepts NULL. */
void scanner_update(struct scanner *scanner, struct standing_target target);
/* Before the process ends. Waits a second at most for all: a scan that hangs is left behind, and exit(3) then
 * skips the libraries' clean-up. Any may be NULL. */
void scanners_stop(struct scanner *const *scanners, uint32_t n);
/* Any thread. Any may be NULL. */
void scanners_write_metrics(struct scanner *const *scanners, uint32_t n, struct exposition *page);

/* For --check: one scan, as lines for people. It reports nothing to the cluster. */
typedef void (*standing_line_cb)(void *arg, const char *database, const char *line);
void standing_check(struct standing_target target, standing_line_cb each, void *arg);

#endif
