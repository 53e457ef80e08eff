/* Validates reports of standing access at a database (lapse.v1.StandingScan and StandingFinding), and derives the names
 * under which the store keeps them. Has no state.
 *
 *    REPORTER                  32 digits: a hash of the principal
 *    REPORTER DATABASE         48 digits, for a scan: adds a hash of resource, program and database
 *    REPORTER DATABASE WHAT    80 digits, for a finding: adds a hash of kind, account and detail
 *
 * Names consist of hashes because the strings would be too long. A prefix selects the entries of one reporter or one
 * database. */
#ifndef LAPSE_PROTO_GRANT_STANDING_H
#define LAPSE_PROTO_GRANT_STANDING_H

#include "base/bytes.h"

#define STANDING_REPORTER_LEN 32
#define STANDING_SCAN_LEN 48
#define STANDING_FINDING_LEN 80

/* The schema documents the members. Slices are borrowed. */
struct standing_finding {
    struct slice kind, account, detail;
    bool expected, gone;
    int64_t first_seen_ms;
    struct slice scan;
};

struct standing_scan {
    struct slice resource, program, database;
    uint32_t interval_ms;
    struct slice problem;
    bool more;
    struct slice changes; /* Encoded; iterate with standing_finding_next(). */
    uint32_t n_changes;   /* Set by the decoder. */
    struct slice name, reported_by;
    int64_t first_ms, reported_ms, complete_ms;
    uint32_t findings;
    int64_t rate_limit_ms;
};

/* Decodes and validates a scan, as strictly as lock_decode(). Set `is_stored` if the bytes come from the store.
 * Otherwise the bytes come from an enforcement point, and must omit the fields that the cluster sets. Returns
 * INVALID_ARGUMENT and names the invalid field. */
lapse_result standing_scan_decode(struct slice bytes, bool is_stored, struct standing_scan *scan,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* Validates the kind, account and detail of a finding. */
lapse_result standing_finding_validate(const struct standing_finding *finding,
                                       struct lapse_error *error) LAPSE_MUST_USE;

/* These three functions write a NUL-terminated string to `name`. A returned slice points into `name`. */
void standing_reporter_prefix(struct slice principal, char name[STANDING_REPORTER_LEN + 1]);
struct slice standing_scan_name(struct slice principal, const struct standing_scan *scan,
                                char name[STANDING_SCAN_LEN + 1]);
/* Writes the name of a finding. `scan` is the scan's name, and must have STANDING_SCAN_LEN bytes. */
struct slice standing_finding_name(struct slice scan, const struct standing_finding *finding,
                                   char name[STANDING_FINDING_LEN + 1]);

#endif
