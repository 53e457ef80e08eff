/* The collected evidence, shared by the files that collect it and write the document. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_AUDIT_EVIDENCE_INTERNAL_H
#define LAPSE_CLIENT_AUDIT_REPORTS_AUDIT_EVIDENCE_INTERNAL_H

#include "client/audit/reports/audit_evidence.h"

struct grant_evidence {
    char *id;
    bool from_start;
    json_t *grant;         /* The grant as of its last record; NULL before the first record. */
    json_t *timeline;      /* Entries in revision order. */
    uint64_t n_repeatable; /* Number of entries of the kinds that can be repeated without limit. */
    uint64_t n_omitted;    /* Number of those entries that were omitted from `timeline`. */
    json_t *sessions;      /* The latest state of each session, by session ID and point. */
    /* The sums of the sessions that are not in `sessions`, by point. Each has the members of a row of
     * "summarized_sessions". */
    json_t *summarized;
    size_t n_listed; /* Number of sessions that have entries in `timeline`. */
    bool lists_all_sessions;
    json_t *review; /* The latest state of the review; NULL if there is none. */
    json_t *end;    /* The grant's final event; NULL if it has not ended. */
    json_t *policy; /* The policy version that allowed the grant; NULL if it was not found. */
    json_t *locks;  /* The locks that denied the grant. */
    bool requested, activated;
    size_t approvals_seen;
    uint64_t uses_seen;
    int64_t uses_first_ms, uses_last_ms;
    /* The grant's uses at all points (use_sum.h). If there are none, the object also has "never_used" and "summary". */
    json_t *use;
    json_t *node_gaps;  /* The nodes that count the grant's uses (node_gaps.h). */
    json_t *point_gaps; /* The result of use_gaps_list. */
    /* The next members describe how the revocation was enforced. */
    uint64_t end_revision;
    uint64_t barrier; /* The barrier of the grant's final event; 0 if unknown. */
    /* Number of enforcement points that, according to the records, were registered when the grant ended. */
    uint32_t points_in_scope;
    json_t *named;    /* Maps the IDs of this grant and its ancestors to their recorded barrier IDs. */
    json_t *barriers; /* Barriers by ID. "unrecorded" marks a barrier that only a node has reported. */
    json_t *receipts; /* The receipts of the barriers in `named`. */
    /* The exposures that concern the grant or match its barrier (exposure_trail.h). The grants of a task share this
     * object. */
    json_t *exposures;
    /* Data from records that may become relevant later. */
    json_t *parents;            /* Maps each delegated grant to its parent. */
    json_t *points;             /* The registered points, by instance. */
    json_t *advisory;           /* A point that enforced the grant but could be bypassed; NULL if none is recorded. */
    json_t *check_only;         /* The ID of a check-only point that may have admitted the ended grant, or NULL. */
    json_t *leases;             /* The lease of each point, by ID. */
    json_t *policies;           /* The newest version of each policy, by name. */
    struct task_timeline *task; /* The timeline of the task that this grant has started; NULL if it has started none. */
};

/* Returns a new timeline entry. `kind` is "request", "decision", "access", "end", "enforcement", "review" or "lock". */
json_t *evidence_entry(const struct lapse_audit_record *record, const json_t *event, const char *kind,
                       const char *title, const char *detail);
int evidence_compare_sessions(const void *a, const void *b);
/* These functions return whether a proxy has logged the session's statements, and whether that log is incomplete. */
bool session_has_statements(const json_t *session);
bool session_has_incomplete_statements(const json_t *session);
/* Returns whether this is a session of the PostgreSQL proxy without the record that has its statements' digest. */
bool session_lacks_digest(const json_t *session);
/* Sets the grant's `point_gaps`. */
void evidence_find_gaps(struct grant_evidence *evidence, struct use_gaps *gaps);
/* Returns the total of the member `name` in the rows of `summarized`. */
size_t evidence_sum_summarized(const struct grant_evidence *evidence, const char *name);

/* --- audit_evidence_barrier.c ------------------------------------------------------------------------------------- */

/* Records the parent of the event's grant, and the barriers of this grant and its ancestors. Call it for every
 * event. */
void evidence_add_ancestry(struct grant_evidence *evidence, const json_t *event);
/* Records how many points the event's barrier waits for. BARRIER_COMPLETED replaces this entry later. */
void evidence_add_barrier_points(struct grant_evidence *evidence, const json_t *event);
void evidence_add_receipts(struct grant_evidence *evidence, const struct lapse_audit_record *record,
                           const json_t *event);
/* Handles a BARRIER_COMPLETED event. Returns false if the barrier belongs to another grant. */
bool evidence_add_barrier_completion(struct grant_evidence *evidence, const json_t *event);
/* Returns the current outcome of a barrier in `barriers`, such as "OUTCOME_FAILED", or "" if the records lack it. */
const char *evidence_outcome(const struct grant_evidence *evidence, const json_t *barrier);

#endif
