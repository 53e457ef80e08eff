/* The result of one scan: the access that accounts have to a database without Lapse. These functions are pure.
 *
 *   the server's rows --findings_add--> leavers are added --findings_finish--> sorted, deduplicated and limited
 *
 * Any user who may create a role or a table chooses its name. Names are therefore compared in their raw form, and
 * escaped by base/text.h for every other purpose. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_PROXY_STANDING_FINDINGS_H
#define LAPSE_CLIENT_INTEGRATIONS_PROXY_STANDING_FINDINGS_H

#include <stddef.h>
#include <stdint.h>

#include "base/limits.h"
#include "base/result.h"
#include "client/limits.h"

/* In order of decreasing urgency. The scan's SQL returns these numbers. */
enum finding_kind {
    FINDING_LEFT,
    FINDING_SUPERUSER,
    FINDING_LOGIN,
    FINDING_MEMBERSHIP,
    FINDING_OWNER,
    FINDING_DEFAULT,
    FINDING_RIGHT,
    FINDING_KINDS,
    FINDING_ACCOUNT = FINDING_KINDS /* Not a finding. The account can log in, which matters if its owner is a leaver. */
};
extern const char *const finding_kinds[FINDING_KINDS];

/* Maximum rows that a scan's statement may return. It exceeds the number of findings that the cluster stores, so that
 * the most urgent findings can be chosen. */
#define FINDINGS_ROWS_MAX (8 * LIMIT_STANDING_FINDINGS_PER_SCAN)

#define STANDING_EXPECTED_SIZE (LIMIT_STANDING_EXPECTED * (LIMIT_DATABASE_NAME + 2))

/* The settings for standing access in a [database NAME] section. The lists are comma-separated. */
struct standing_settings {
    uint32_t every_ms;
    char expected[STANDING_EXPECTED_SIZE]; /* Accounts whose access is expected, except for superuser privileges. */
    char expected_superusers[STANDING_EXPECTED_SIZE]; /* Accounts whose superuser privileges are expected too. */
};

struct scanner_finding {
    enum finding_kind kind;
    char *name;             /* The account's raw name, or NULL for PUBLIC. */
    char *account, *detail; /* Escaped for display. */
    bool expected;
};

/* Zero-initialize it. */
struct scanner_findings {
    struct scanner_finding *all;
    size_t n, capacity;
    bool is_truncated; /* The list is truncated. */
};

/* Adds a finding and copies its strings. `name` is NULL for PUBLIC. */
void findings_add(struct scanner_findings *findings, enum finding_kind kind, const char *name, const char *detail);
/* Adds a row of the scan's SQL, in which the kind is a digit. */
void findings_add_row(struct scanner_findings *findings, const char *kind, const char *name, const char *detail);
/* Marks expected findings and sorts them last. Drops duplicates, every FINDING_ACCOUNT, and findings beyond the
 * cluster's limit. */
void findings_finish(struct scanner_findings *findings, const struct standing_settings *settings);
void findings_free(struct scanner_findings *findings);

/* Returns `text` as one line without invisible characters, of at most `max` bytes. The caller frees it. A truncated
 * result ends with a hash of the whole string, so that different strings stay different. */
char *findings_show(const char *text, size_t max);

#endif
