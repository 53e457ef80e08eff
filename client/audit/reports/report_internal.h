/* The gathered report, for the files that gather it, count grants and write the document. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_REPORT_INTERNAL_H
#define LAPSE_CLIENT_AUDIT_REPORTS_REPORT_INTERNAL_H

#include "base/limits.h"
#include "client/audit/reports/report_gather.h"

struct numbers {
    int64_t *values;
    size_t n, capacity;
};

void numbers_add(struct numbers *numbers, int64_t value);

/* A grant as of its last record. There may be a million: keep only what is counted. */
struct grant_history {
    char *id, *subject, *resource;
    char *rule; /* "policy / rule" */
    enum lapse_grant_state state;
    bool automatic, held, break_glass, has_reason, has_ticket;
    bool is_decided;   /* has all approvals, or a known rule approved it */
    uint64_t revision; /* of its last record */
    uint64_t requested_revision;
    int64_t requested_ms, activated_ms, deadline_ms, ended_ms;
    int64_t approvals_ms[LIMIT_APPROVALS];
    uint32_t n_approvals;
    uint64_t barrier_id; /* the barrier of its end; 0: none, or it has not ended */
    bool nobody;         /* no point has to confirm the end */
    char *own_actions;   /* of a short grant for whoever asked for it: it may be a probe's; NULL: it isn't */
    uint32_t n_sessions; /* that began in the period */
};

struct report {
    int64_t from_ms, to_ms;
    uint64_t malformed;
    struct unused *unused;
    json_t *counts; /* number by name, without the grants */
    struct grant_history *histories;
    size_t n_histories, capacity;
    json_t *by_id;     /* index in `histories` by grant id */
    json_t *confirmed; /* complete barriers by ID: true, or the exposures that kept them from success */
    json_t *reviewed;  /* grants with a closed review, as keys */
    json_t *leases;    /* of all points, by id */
    json_t *roles, *eligibility, *locks, *reviews, *campaigns; /* what stands, by name */
    json_t *sessions;                                          /* open ones by id */
    json_t *ownerless;                           /* events of sessions before their grant is known, by grant */
    json_t *odd_sessions, *offboarded, *misused; /* lists */
    struct numbers barriers, receipts;           /* in ms */
    json_t *not_ended;                           /* check-only points that may have kept open sessions, by ID */
    json_t *exposed_points; /* IDs of the points whose unverified sessions are recorded as exposures */
    json_t *exposures;      /* the open ones, by ID */
    json_t *attestations;   /* the first exposures that were attested in the period */
    json_t *doors;          /* by name, resource and prober: what was found in the period */
    json_t *scans;          /* of standing access, by name: the last one, its findings, what has gone */
    json_t *tested;         /* "PROBER RESOURCE": first_ms, last_ms, and rounds between them */
    json_t *open_receipts;  /* times of receipts by barrier, until ENFORCED has the beginning */
};

bool report_in_period(const struct report *report, int64_t time_ms);
/* Returns NULL for an unknown grant. */
struct grant_history *report_find(const struct report *report, const char *grant_id);
/* Increments a counter. */
void report_count_in(json_t *counts, const char *name);
/* Notes a session that an auditor should check. `what`: its counter. `late_ms`: how much longer than its grant it
 * lasted. */
void report_odd_session(json_t *counts, json_t *odd_sessions, const json_t *event, const char *what, int64_t late_ms);

/* ---- client/audit/reports/report_doors.c */

#define REPORT_PROBE_KEY (LIMIT_PRINCIPAL + LIMIT_RESOURCE + LIMIT_POLICY + 4)

/* The event PROBE_RESULT. */
void report_take_door(struct report *report, const json_t *event);
/* Whether a probe had it to test a door; asked when all records are there. Then it is counted in `probes` only. */
bool report_is_probes(const struct report *report, const struct grant_history *grant);
void report_count_probes(const struct report *report, json_t *probes, const struct grant_history *grant);
/* New arrays for the document. */
json_t *report_probes_json(json_t *probes);
json_t *report_doors_json(const struct report *report, int64_t from_ms, int64_t end_ms);

/* ---- client/audit/reports/report_standing.c */

/* The event STANDING_SCANNED. */
void report_take_standing(struct report *report, const json_t *event);
/* Returns a new array for the document. */
json_t *report_standing_json(const struct report *report, int64_t from_ms, int64_t end_ms);

/* ---- client/audit/reports/report_grants.c */

/* The object of that name, added when it is new. */
json_t *report_row_of(json_t *rows, const char *key);

/* The counts of a period's grants. */
struct grant_counts {
    int64_t from_ms, to_ms;        /* limited to the records */
    json_t *counts;                /* "requested", "expired", ... */
    json_t *by_rule, *by_resource; /* "policy / rule", resource: {"in_force": 3, "requested": 1, ...} */
    json_t *probes;                /* see report_count_probes */
    json_t *renewals;              /* "subject resource": {"ended_ms", "chain", "longest"} */
    json_t *in_force;              /* the first of them */
    json_int_t n_in_force;
    struct numbers durations;               /* in ms */
    struct numbers began, revoked;          /* moments in the period */
    const struct grant_history **histories; /* sorted by the beginning of access */
    size_t n;
};

/* Adds to `counts`, which is borrowed. */
struct grant_counts *grant_counts_new(const struct report *report, const struct record_range *records, json_t *counts);
void grant_counts_free(struct grant_counts *counts);
/* Counts ended grants with complete evidence, and lists what the others lack. `first`: revision of the first record. */
json_t *report_evidence(const struct report *report, const struct grant_counts *counts, uint64_t first);
/* The end of access, or its deadline. */
static inline int64_t report_end_of(const struct grant_history *grant)
{
    return grant->ended_ms != 0 ? grant->ended_ms : grant->deadline_ms;
}

#endif
