/* Findings for a review of access. Pure. */
#ifndef LAPSE_CLIENT_AUDIT_RECORDS_REVIEW_ANALYSIS_H
#define LAPSE_CLIENT_AUDIT_RECORDS_REVIEW_ANALYSIS_H

#include "client/rpc.h"

/* A grant that was active for a while. */
struct review_span {
    const char *subject, *resource, *ticket;
    int64_t begin_ms;
    int64_t end_ms;    /* end, or now for an active grant */
    int64_t length_ms; /* from its beginning to its deadline */
};

struct review_input {
    int64_t from_ms, now_ms; /* the period; from_ms < now_ms */
    const struct lapse_eligibility *eligibilities;
    size_t n_eligibilities;
    const struct lapse_role_binding *roles;
    size_t n_roles;
    const struct review_span *spans; /* one for each grant, in any order; the time before the period is ignored */
    size_t n_spans;
};

struct review_limits {
    int64_t dormant_ms;      /* not used for so long */
    int64_t expires_ms;      /* ends within this */
    int64_t long_ms;         /* longest usual grant */
    int64_t gap_ms;          /* longest gap between grants that renew each other */
    uint32_t in_a_row;       /* number of such grants that is reported */
    uint32_t standing_share; /* percent of the period */
};

enum review_kind {
    REVIEW_DORMANT,   /* eligibility that is not used */
    REVIEW_ENDS_SOON, /* eligibility that expires soon */
    REVIEW_BROAD,     /* wildcards near the top, prefixes for many principals */
    REVIEW_LONG,      /* grants for longer than a task takes */
    REVIEW_NO_TICKET,
    REVIEW_RENEWED,  /* grants back to back */
    REVIEW_STANDING, /* access for most of the period */
    REVIEW_WIDE_ROLE,
    REVIEW_PROBE, /* the short grants of a prober, in place of all others but REVIEW_STANDING */
    REVIEW_KINDS
};
const char *review_kind_name(enum review_kind kind); /* "DORMANT", ... */

struct review_finding {
    enum review_kind kind;
    const char *name; /* the eligibility's name, or "" */
    const char *who;
    const char *what; /* the resource or the roles, or "" */
    const char *detail;
    int64_t number; /* the number in `detail`: milliseconds, grants or percent */
};

struct review {
    struct review_finding *findings;
    size_t n, capacity;
};

/* Sorted by kind, then by name. */
void review_analyze(const struct review_input *input, const struct review_limits *limits, struct review *review);
void review_free(struct review *review);

/* Whether a member is a prefix that ends before the name: "user:" and an asterisk, "spiffe://example.org/" and an
 * asterisk. */
bool review_member_is_wide(const char *member);

#endif
