/* Standing access at a database (lapse.v1.StandingScan, StandingFinding): which reports are accepted, and the names under
 * which the store keeps them. Pure.
 *
 *   REPORTER                  32 digits: a hash of the principal
 *   REPORTER DATABASE         48: a scan; and a hash of resource, program and database
 *   REPORTER DATABASE WHAT    80: a finding; and a hash of kind, account and detail
 *
 * The texts together would be too long for a name. The prefixes make a list of one reporter's, or of one database's. */
#ifndef LAPSE_PROTO_GRANT_STANDING_H
#define LAPSE_PROTO_GRANT_STANDING_H

#include "base/bytes.h"

#define STANDING_REPORTER_LEN 32
#define STANDING_SCAN_LEN 48
#define STANDING_FINDING_LEN 80

/* The members are explained in the schema; slices are borrowed. */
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
    struct slice changes; /* encoded; standing_finding_next() takes them one by one */
    uint32_t n_changes;   /* as it was read */
    struct slice name, reported_by;
    int64_t first_ms, reported_ms, complete_ms;
    uint32_t findings;
    int64_t rate_limit_ms;
};

/* Strict, as lock_decode. `is_kept`: it comes from the store; otherwise from a point, without what the cluster sets.
 * INVALID_ARGUMENT names the member. */
lapse_result standing_scan_decode(struct slice bytes, bool is_kept, struct standing_scan *scan,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* Checks kind, account and detail. */
lapse_result standing_finding_validate(const struct standing_finding *finding,
                                       struct lapse_error *error) LAPSE_MUST_USE;

/* Each writes a string. The slices are of `name`. */
void standing_reporter_prefix(struct slice principal, char name[STANDING_REPORTER_LEN + 1]);
struct slice standing_scan_name(struct slice principal, const struct standing_scan *scan,
                                char name[STANDING_SCAN_LEN + 1]);
/* `scan` has STANDING_SCAN_LEN bytes. */
struct slice standing_finding_name(struct slice scan, const struct standing_finding *finding,
                                   char name[STANDING_FINDING_LEN + 1]);

#endif
