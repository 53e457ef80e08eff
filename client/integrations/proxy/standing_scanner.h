/* Scans one database for standing access, at startup and then periodically, and reports changes to the cluster. See
 * docs/design/enforcement.md#standing-access.
 *
 *   read the server's catalogs --> query leavers --> read the cluster's stored findings --> report the difference
 *
 * A scanner has its own thread, and opens its own connections to the server and the cluster for each scan. It shares
 * nothing with the code that terminates sessions, so it cannot delay a termination. Between scans it keeps only the
 * counts for the metrics. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_STANDING_SCANNER_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_STANDING_SCANNER_H

#include "base/exposition.h"
#include "client/point/config.h"
#include "client/integrations/proxy/standing_findings.h"

/* The parts that differ between the proxy and the provisioner. `database` is the program's section of the settings. */
struct standing_program {
    const char *name;
    size_t size; /* Size of a section, which starts with its name and contains no pointers. */
    /* Offsets of the resource string and of the struct standing_settings in a section. */
    size_t resource_at, settings_at;
    /* Connects, adds the server's rows, and disconnects. Blocks for a limited time. */
    lapse_result (*collect)(const void *database, const struct point_config *point, struct scanner_findings *findings,
                            struct lapse_error *error);
    /* Writes the subject that owns an account. Returns false if there is none. */
    bool (*subject_of)(const void *database, const char *account, char out[LIMIT_SUBJECT + 1]);
};

/* All members are borrowed for the duration of the call. */
struct standing_target {
    const struct standing_program *program;
    const void *database;
    const struct point_config *point;
};

struct scanner;
struct scanner *scanner_start(struct standing_target target);
/* Applies new settings for the same database, and triggers a scan. Does not wait. Accepts NULL. */
void scanner_update(struct scanner *scanner, struct standing_target target);
/* Stops the scanners before the process exits, and waits at most one second in total. A scan that hangs is abandoned,
 * and exit(3) then skips the libraries' cleanup. Any element may be NULL. */
void scanners_stop(struct scanner *const *scanners, uint32_t n);
/* Thread-safe. Any element may be NULL. */
void scanners_write_metrics(struct scanner *const *scanners, uint32_t n, struct exposition *page);

/* Runs one scan for --check and formats it as human-readable lines. It reports nothing to the cluster. */
typedef void (*standing_line_cb)(void *arg, const char *database, const char *line);
void standing_check(struct standing_target target, standing_line_cb each, void *arg);

#endif
