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
#include "client/integrations/proxy/config.h"

/* All members are borrowed for the duration of the call. */
struct standing_target {
    const struct proxy_database *database;
    const struct point_config *point;
};

struct scanner;
struct scanner *scanner_start(struct standing_target target);
/* Applies new settings for the same database, and triggers a scan. Does not wait. */
void scanner_update(struct scanner *scanner, struct standing_target target);
/* Stops the scanners before the process exits, and waits at most one second in total. A scan that hangs is abandoned,
 * and exit(3) then skips the libraries' cleanup. Any element may be NULL. */
void scanners_stop(struct scanner *const *scanners, uint32_t n);
/* Thread-safe. */
void scanners_write_metrics(struct scanner *const *scanners, uint32_t n, struct exposition *page);

/* Runs one scan for --check and formats it as human-readable lines. It reports nothing to the cluster. Returns false if
 * the cluster denies the proxy's principal access. An unreachable cluster is not a denial. */
typedef void (*standing_line_cb)(void *arg, const char *database, const char *line);
bool standing_check(struct standing_target target, standing_line_cb each, void *arg);

#endif
