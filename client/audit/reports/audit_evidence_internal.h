/* The gathered evidence, for the files that gather it and write the document. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_AUDIT_EVIDENCE_INTERNAL_H
#define LAPSE_CLIENT_AUDIT_REPORTS_AUDIT_EVIDENCE_INTERNAL_H

#include "client/audit/reports/audit_evidence.h"

struct evidence {
    char *id;
    bool from_start;
    json_t *grant;    /* as of its last record; NULL: no record yet */
    json_t *timeline; /* entries in the order of revisions */
    uint64_t untold;  /* number of omitted entries */
    json_t *sessions; /* by id, as last seen */
    json_t *review;   /* as last seen; NULL: none */
    json_t *end;      /* NULL: it has not ended */
    json_t *policy;   /* the version that allowed the grant; NULL: not found */
    json_t *locks;    /* that denied it */
    bool requested, activated;
    size_t approvals_told;
    uint64_t uses_told;
    int64_t uses_first_ms, uses_last_ms;
    json_t *use; /* at all doors: use_sum.h, with "never_used", and "summary" when there is none */
    /* The revocation's enforcement. */
    uint64_t end_revision;
    uint64_t barrier;         /* the barrier of the grant's end; 0: unknown */
    uint32_t points_in_scope; /* registered when the grant ended, as far as recorded */
    json_t *named;            /* barrier ids from records, by grant: this one and its ancestors */
    json_t *barriers;         /* barriers by id; "unrecorded": reported by a node only */
    json_t *receipts;         /* of the barriers in `named` */
    json_t *exposures; /* a trail of those that concern the grant or match its barrier; a task's grants share it */
    /* Records that may turn out to be relevant. */
    json_t *parents;         /* parents of delegated grants, by child */
    json_t *points;          /* registered, by instance */
    json_t *advisory;        /* a point that has guarded the grant, and could be passed by; NULL: none is recorded */
    json_t *leases;          /* of all points, by id */
    json_t *policies;        /* the newest versions by name */
    struct task_story *task; /* NULL: the grant has begun no task */
};

/* Returns a new entry of a timeline. `kind`: "request", "decision", "access", "end", "enforcement", "review", "lock". */
json_t *evidence_entry(const struct lapse_audit_record *record, const json_t *event, const char *kind,
                       const char *title, const char *detail);
/* Sorts an array that it takes over, and returns it. `compare` gets pointers to its items, as from qsort. */
json_t *evidence_sorted(json_t *array, int (*compare)(const void *, const void *));
int evidence_compare_sessions(const void *a, const void *b);

/* --- audit_evidence_barrier.c --- */

/* For any event: notes parents, and barriers of the grant's and its ancestors' ends. */
void evidence_take_family(struct evidence *evidence, const json_t *event);
void evidence_take_bulk_revocation(struct evidence *evidence, const json_t *event);
void evidence_take_receipts(struct evidence *evidence, const struct lapse_audit_record *record, const json_t *event);
/* For ENFORCED: returns false when it is about another grant. */
bool evidence_take_barrier(struct evidence *evidence, const json_t *event);
/* Returns the current outcome of a barrier in `barriers`, as "OUTCOME_FAILED"; "" if the records do not have it. */
const char *evidence_outcome(const struct evidence *evidence, const json_t *barrier);

#endif
