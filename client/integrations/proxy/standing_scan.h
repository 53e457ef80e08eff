/* One scan and its exchange with the cluster, for standing_scanner.c. All functions block, for at most a few seconds
 * per request. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_STANDING_SCAN_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_STANDING_SCAN_H

#include <jansson.h>

#include "client/integrations/proxy/standing_scanner.h"

struct scanner_scan {
    const struct standing_target *target;
    struct lapse_client *client;
    struct scanner_findings findings;
    bool has_scanned; /* The server was scanned, so `findings` is valid, although it may be truncated. */
    char *problem;    /* Why the findings are incomplete, escaped for display; NULL if they are complete. */
    /* The following members hold what the cluster has stored. scan_read_stored() sets them. */
    json_t *known;   /* Maps kind, account and detail to {kind, account, detail, expected, first_seen_ms}. */
    bool is_current; /* The last report is recent and matches this scan's summary. */
};

/* Scans the server, and queries the cluster for leavers. Fails, and sets `problem`, if that query fails. Always call
 * scan_end(). */
lapse_result scan_begin(struct scanner_scan *scan, const struct standing_target *target,
                        struct lapse_error *error) LAPSE_MUST_USE;
lapse_result scan_read_stored(struct scanner_scan *scan, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the finding's entry in `known`, or NULL if the cluster does not have it. */
json_t *scan_find_stored(const struct scanner_scan *scan, const struct scanner_finding *finding);
/* Sends the cluster the difference between this scan and the stored findings. If there is no difference, sends a report
 * only when one is due. */
lapse_result scan_report(struct scanner_scan *scan, struct lapse_error *error) LAPSE_MUST_USE;
void scan_end(struct scanner_scan *scan);

#endif
