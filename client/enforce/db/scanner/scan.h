/* One scan, and what it has to do with the cluster. For scanner.c. All functions block, each call for a few seconds at most. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_SCANNER_SCAN_H
#define LAPSE_CLIENT_ENFORCE_DB_SCANNER_SCAN_H

#include <jansson.h>

#include "client/enforce/db/scanner/scanner.h"
#include "client/rpc.h"

struct scan {
    const struct standing_target *target;
    struct lapse_client *client;
    struct findings findings;
    bool has_looked; /* `findings` are what the server has, as far as there is room */
    char *problem;   /* why they aren't the whole truth, as it is shown; NULL: they are */
    /* The cluster's side, after scan_read_kept(). */
    json_t *kept;    /* by kind, account and detail: kind, account, detail, expected, first_seen_ms */
    bool is_current; /* its last report is recent, and says the same about the scan as a whole */
};

static inline const struct standing_settings *standing_settings_of(const struct standing_target *target)
{
    return (const void *)((const char *)target->database + target->program->settings_at);
}

/* Looks at the server, and asks the cluster who has left. Fails when the cluster doesn't say: then `problem` says so, too.
 * Call scan_end() in any case. */
lapse_result scan_begin(struct scan *scan, const struct standing_target *target,
                        struct lapse_error *error) LAPSE_MUST_USE;
lapse_result scan_read_kept(struct scan *scan, struct lapse_error *error) LAPSE_MUST_USE;
/* The finding's entry in `kept`; NULL: the cluster doesn't have it. */
json_t *scan_kept_of(const struct scan *scan, const struct finding *finding);
/* Sends the difference; without any, only a report that is due. */
lapse_result scan_report(struct scan *scan, struct lapse_error *error) LAPSE_MUST_USE;
void scan_end(struct scan *scan);

#endif
