/* Computes the findings of an access review. It performs no I/O. */
#ifndef LAPSE_CLIENT_AUDIT_RECORDS_REVIEW_ANALYSIS_H
#define LAPSE_CLIENT_AUDIT_RECORDS_REVIEW_ANALYSIS_H

#include "client/rpc.h"

/* The interval in which one grant was active. */
struct review_span {
    const char *subject, *resource, *ticket;
    int64_t begin_ms;
    int64_t end_ms;    /* When the grant ended, or the current time for an active grant. */
    int64_t length_ms; /* Time from the grant's start to its deadline. */
};

struct review_input {
    int64_t from_ms, now_ms; /* The review period; `from_ms` is less than `now_ms`. */
    const struct lapse_eligibility *eligibilities;
    size_t n_eligibilities;
    const struct lapse_role_binding *roles;
    size_t n_roles;
    /* The active period of each grant, in any order. Time before the review period is ignored. */
    const struct review_span *spans;
    size_t n_spans;
};

struct review_limits {
    int64_t dormant_ms; /* An eligibility is dormant if it has been unused for this duration. */
    int64_t expires_ms; /* An eligibility that expires within this time is reported. */
    int64_t long_ms;    /* Grants with a longer duration than this are reported. */
    int64_t gap_ms; /* A grant counts as a renewal if it starts within this time after the previous grant has ended. */
    uint32_t in_a_row;       /* Minimum number of consecutive grants that is reported. */
    uint32_t standing_share; /* Access for more than this percentage of the period is standing access. */
};

enum review_kind {
    REVIEW_DORMANT,   /* An unused eligibility. */
    REVIEW_ENDS_SOON, /* An eligibility that expires soon. */
    REVIEW_BROAD,     /* A top-level wildcard, or a prefix that matches many principals. */
    REVIEW_LONG,      /* Grants that are longer than `long_ms`. */
    REVIEW_NO_TICKET,
    REVIEW_RENEWED,  /* Consecutive grants. */
    REVIEW_STANDING, /* Access for most of the period. */
    REVIEW_WIDE_ROLE,
    /* A prober's short grants. This finding replaces all other findings about those grants, except for
     * REVIEW_STANDING. */
    REVIEW_PROBE,
    REVIEW_KINDS
};
const char *review_kind_name(enum review_kind kind); /* For example "DORMANT". */

struct review_finding {
    enum review_kind kind;
    const char *name; /* The eligibility's name, or "". */
    const char *principal;
    const char *what; /* The resource or the roles, or "". */
    const char *detail;
    int64_t number; /* The number in `detail`: milliseconds, grants or percent. */
};

struct review_result {
    struct review_finding *findings;
    size_t n, capacity;
};

/* Fills `review` with the findings, sorted by kind and then by name. Release it with review_free. */
void review_analyze(const struct review_input *input, const struct review_limits *limits, struct review_result *review);
void review_free(struct review_result *review);

/* Returns whether a member is a prefix that matches all names of a kind: "user:" or "spiffe://example.org/", followed
 * by an asterisk. */
bool review_member_is_wide(const char *member);

#endif
