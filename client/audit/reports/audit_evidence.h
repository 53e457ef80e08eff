/* Collects the history of one grant from audit records into a JSON document, from which all output formats are
 * generated.
 *
 *   records --evidence_add--> evidence --evidence_document--> JSON --evidence_layout--> text or HTML
 *
 * The document (lapse-audit(5)) has the members "grant" (its last state), "policy", "approvals", "sessions",
 * "summarized_sessions", "uses", "use", "enforcement" (with the receipts), "exposures", "gaps", "review", "timeline",
 * "checks" (which evidence is present or missing), "complete" and "proof". It also has "task" if the grant started a
 * task (task_timeline.h). */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_AUDIT_EVIDENCE_H
#define LAPSE_CLIENT_AUDIT_REPORTS_AUDIT_EVIDENCE_H

#include <jansson.h>

#include "client/audit/reports/layout.h"
#include "client/audit/reports/unused.h"
#include "client/rpc.h"

#define EVIDENCE_SESSIONS_LISTED 50

struct grant_evidence;

/* Creates an empty collection. Set `from_start` if the records start at revision 1, so that none is missing. */
struct grant_evidence *evidence_new(const char *grant_id, bool from_start);
/* Lists every session in the document. By default, the ordinary sessions after the first EVIDENCE_SESSIONS_LISTED of
 * each grant are only summarized. Call it before evidence_add. */
void evidence_list_all_sessions(struct grant_evidence *evidence);
/* Accepts NULL. */
void evidence_free(struct grant_evidence *evidence);
/* Adds the next record in revision order, and ignores it if it does not concern the grant. It is an audit_record_cb. */
void evidence_add(void *evidence, const struct lapse_audit_record *record, const json_t *event);
/* Returns the ID of the barrier of the grant's final event, or 0 if the records name none. */
uint64_t evidence_barrier_id(const struct grant_evidence *evidence);
/* Adds the state of the revocation's barrier as a node reports it. The audit records do not contain that state before
 * the first receipt. */
void evidence_barrier(struct grant_evidence *evidence, const struct lapse_barrier *barrier);
/* Adds the exposures that a node lists for the grant now. Call it after evidence_barrier. */
void evidence_set_open_exposures(struct grant_evidence *evidence, const struct lapse_exposure *exposures, size_t n);
/* Returns the exposures that concern the grant, by ID. The result is borrowed. */
json_t *evidence_exposures(const struct grant_evidence *evidence);
/* Returns true if evidence_classify_use could add to the document, because a grant was activated. */
bool evidence_needs_points(const struct grant_evidence *evidence);
/* Returns true if the grant, or another grant of its task, has ended since `since_ms`, and a node that has counted its
 * uses has yet to record the last of them. */
bool evidence_awaits_node(const struct grant_evidence *evidence, int64_t since_ms);
/* Returns true if a session of the grant, or of another grant of its task, has no recorded end. */
bool evidence_lacks_session_end(const struct grant_evidence *evidence);
/* Determines which enforcement points may have lost records of the grant or its task, whether a grant without recorded
 * use is proven to be unused, and whether a check-only point may have admitted a grant that has ended. Without this
 * call, the document leaves these questions open. */
void evidence_classify_use(struct grant_evidence *evidence, struct use_gaps *gaps);
/* Replaces evidence_classify_use if the records of the enforcement points cannot be read at `time_ms`, because of
 * `reason`. The evidence is then incomplete. */
void evidence_note_unknown_gaps(struct grant_evidence *evidence, int64_t time_ms, const char *reason);
/* Returns whether any record of the grant was added. */
bool evidence_found(const struct grant_evidence *evidence);
/* Returns the revision of the first record in the document, or 0 if there is none. */
uint64_t evidence_first(const struct grant_evidence *evidence);
/* The extent to which the records are verified. */
struct evidence_proof {
    bool verified;    /* The chain has no gap between the first record shown and a signed head. */
    const char *text; /* How the records were verified, or why they were not. */
    const char *cluster;
    uint64_t from, signed_to;
    uint64_t node_id; /* ID of the node that signed the head which proves the records. */
    int64_t signed_ms;
};

/* Returns the document as a new object. `generated_ms` is its creation time. */
json_t *evidence_document(const struct grant_evidence *evidence, const struct evidence_proof *proof,
                          int64_t generated_ms);

/* Lays out a result of evidence_document. It is a layout_builder. */
void evidence_layout(struct layout *layout, const json_t *document);
/* Returns the meaning of a receipt's level. */
const char *evidence_explain_receipt(const json_t *receipt);

#endif
