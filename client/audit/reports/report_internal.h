/* The collected data of a report, shared by the files that collect it, count grants and write the document. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_REPORT_INTERNAL_H
#define LAPSE_CLIENT_AUDIT_REPORTS_REPORT_INTERNAL_H

#include "base/limits.h"
#include "client/audit/reports/report_gather.h"

struct numbers {
    int64_t *values;
    size_t n, capacity;
};

void numbers_add(struct numbers *numbers, int64_t value);

/* A grant as of its last record. There may be a million grants, so it has only the members that are counted. */
struct grant_history {
    char *id, *subject, *resource;
    char *rule; /* The rule that decided the grant, as "policy / rule". */
    enum lapse_grant_state state;
    bool automatic, needs_manual_approval, break_glass, has_reason, has_ticket;
    bool is_decided;   /* The grant has all required approvals, or a known rule approved it. */
    uint64_t revision; /* Revision of the grant's last record. */
    uint64_t requested_revision;
    int64_t requested_ms, activated_ms, deadline_ms, ended_ms;
    int64_t approvals_ms[LIMIT_APPROVALS];
    uint32_t n_approvals;
    uint64_t barrier_id; /* The barrier of the grant's final event; 0 if there is none. */
    bool has_no_points;  /* No enforcement point has to confirm that the grant has ended. */
    /* The grant's actions if it is short and its subject requested it, because it may then belong to a prober;
     * otherwise NULL. */
    char *own_actions;
    uint32_t n_sessions; /* Number of sessions that started in the period. */
};

struct report {
    int64_t from_ms, to_ms;
    uint64_t malformed;
    struct unused *unused;
    json_t *counts; /* Counters by name, except for those of grants. */
    struct grant_history *histories;
    size_t n_histories, capacity;
    json_t *by_id;     /* Maps a grant's ID to its index in `histories`. */
    json_t *confirmed; /* Complete barriers by ID: true, or the exposures that prevented their success. */
    json_t *reviewed;  /* A JSON object whose keys are the IDs of the grants with a closed review. */
    json_t *leases;    /* The lease of each point, by ID. */
    json_t *roles, *eligibility, *locks, *reviews; /* The current objects, by name. */
    json_t *sessions;                              /* The open sessions, by ID and point. */
    json_t *ownerless;                             /* Session events whose grant is not known yet, by grant. */
    /* JSON arrays of the session findings, the offboardings, and the break-glass reviews that found misuse. */
    json_t *session_findings, *offboarded, *misused;
    struct numbers barriers, receipts; /* Latencies in milliseconds. */
    json_t *not_ended;                 /* Points that only check access and may have kept sessions open, by ID. */
    json_t *exposed_points;            /* IDs of the points whose unverified sessions are recorded as exposures. */
    json_t *exposures;                 /* The open exposures, by ID. */
    json_t *attestations;              /* The exposures that were attested in the period, up to the limit of a list. */
    json_t *probe_targets;             /* The probe results of the period, by target, resource and prober. */
    json_t *scans;         /* Scans of standing access, by name: the last scan, and its current and removed findings. */
    json_t *tested;        /* Maps "PROBER RESOURCE" to first_ms, last_ms and the number of rounds between them. */
    json_t *open_receipts; /* Receipt times by barrier, until BARRIER_COMPLETED provides the start time. */
};

bool report_in_period(const struct report *report, int64_t time_ms);
/* Increments a counter. */
void report_increment(json_t *counts, const char *name);
/* Records a session that an auditor should check. `what` names its counter, and `late_ms` is how long it outlived its
 * grant. */
void report_add_session_finding(json_t *counts, json_t *session_findings, const json_t *event, const char *what,
                                int64_t late_ms);

/* --- client/audit/reports/report_probes.c ------------------------------------------------------------------------- */

#define REPORT_PROBE_KEY (LIMIT_PRINCIPAL + LIMIT_RESOURCE + LIMIT_POLICY + 4)

/* Handles a PROBE_RESULT event. */
void report_add_probe_result(struct report *report, const json_t *event);
/* Returns whether a prober had this grant to test a target. Such a grant is counted only in `probes`. Call it after all
 * records were added. */
bool report_is_probe_grant(const struct report *report, const struct grant_history *grant);
void report_count_probes(const struct report *report, json_t *probes, const struct grant_history *grant);
/* These return new arrays for the document. */
json_t *report_probes_json(json_t *probes);
json_t *report_probe_targets_json(const struct report *report, int64_t from_ms, int64_t end_ms);

/* --- client/audit/reports/report_standing.c ----------------------------------------------------------------------- */

/* Handles a STANDING_SCANNED event. */
void report_add_standing_scan(struct report *report, const json_t *event);
/* Returns a new array for the document. */
json_t *report_standing_json(const struct report *report, int64_t from_ms, int64_t end_ms);

/* --- client/audit/reports/report_grants.c ------------------------------------------------------------------------- */

/* Returns the object at `key`, and adds an empty one if there is none. */
json_t *report_row_of(json_t *rows, const char *key);

/* The counts of a period's grants. */
struct grant_counts {
    int64_t from_ms, to_ms; /* The period, limited to the available records. */
    json_t *counts;         /* Counters such as "requested" and "expired". */
    /* Map "policy / rule" and resources to counters: {"active": 3, "requested": 1, ...}. */
    json_t *by_rule, *by_resource;
    json_t *probes;   /* The probers' grants; see report_count_probes. */
    json_t *renewals; /* Maps "subject resource" to {"ended_ms", "chain", "longest"}. */
    json_t *in_force; /* The grants that were active in the period, up to the limit of a list. */
    json_int_t n_in_force;
    struct numbers durations;               /* The durations of the grants in milliseconds. */
    struct numbers began, revoked;          /* The times of activations and revocations in the period. */
    const struct grant_history **histories; /* The grants, sorted by activation time. */
    size_t n;
};

/* Counts the grants of the report. The totals are added to `counts`, which is borrowed. */
struct grant_counts *grant_counts_new(const struct report *report, const struct record_range *records, json_t *counts);
void grant_counts_free(struct grant_counts *counts);
/* Counts the ended grants with complete evidence, and lists the missing evidence of the other ended grants. `first` is
 * the revision of the first record. */
json_t *report_evidence(const struct report *report, const struct grant_counts *counts, uint64_t first);
/* Returns when the grant ended, or its deadline if it has not ended. */
static inline int64_t report_end_of(const struct grant_history *grant)
{
    return grant->ended_ms != 0 ? grant->ended_ms : grant->deadline_ms;
}

#endif
