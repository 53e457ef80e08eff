/* The history of one grant, gathered from records into one JSON document, from which all formats are made.
 *
 *   records --evidence_add--> evidence --evidence_document--> JSON --evidence_layout--> text or HTML
 *
 * The document (lapse-audit(5)): "grant" in its last state, "policy", "approvals", "sessions", "uses", "use", "enforcement"
 * with receipts, "exposures", "review", "timeline", "checks" (which evidence is present or missing), "complete", "proof";
 * "task" if the grant has begun one (task_story.h). */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_AUDIT_EVIDENCE_H
#define LAPSE_CLIENT_AUDIT_REPORTS_AUDIT_EVIDENCE_H

#include <jansson.h>

#include "client/audit/reports/layout.h"
#include "client/audit/reports/unused.h"
#include "client/rpc.h"

struct evidence;

/* `from_start`: the records begin with revision 1, so they are complete. */
struct evidence *evidence_new(const char *grant_id, bool from_start);
/* Accepts NULL. */
void evidence_free(struct evidence *evidence);
/* Adds the next record, in the order of revisions; ignores those that are not about the grant. An audit_record_cb. */
void evidence_add(void *evidence, const struct lapse_audit_record *record, const json_t *event);
/* Returns the ID of the barrier of the grant's end, or 0 if the records name none. */
uint64_t evidence_barrier_id(const struct evidence *evidence);
/* Adds the state of the revocation's barrier from a node: before the first receipt no record has it. */
void evidence_barrier(struct evidence *evidence, const struct lapse_barrier *barrier);
/* Adds the exposures that a node lists for the grant now. Call it after evidence_barrier. */
void evidence_set_open_exposures(struct evidence *evidence, const struct lapse_exposure *exposures, size_t n);
/* Returns the exposures that concern the grant, by ID. The result is borrowed. */
json_t *evidence_exposures(const struct evidence *evidence);
/* Whether the grant gave access, and no record tells of its use. */
bool evidence_lacks_use(const struct evidence *evidence);
/* For such a grant: finds out whether it is known that it was never used. Without this it isn't. */
void evidence_judge_use(struct evidence *evidence, struct use_gaps *gaps);
/* Whether there was a record of the grant. */
bool evidence_found(const struct evidence *evidence);
/* Revision of the first record in the document; 0: none. */
uint64_t evidence_first(const struct evidence *evidence);
/* How far the records are verified. */
struct evidence_proof {
    bool verified;    /* a chain without a gap from the first record shown to a signed head */
    const char *text; /* how it was verified, or why it was not */
    const char *cluster;
    uint64_t from, signed_to;
    uint64_t node_id; /* whose head it is */
    int64_t signed_ms;
};

/* Returns a new object. `made_ms`: the time of the document. */
json_t *evidence_document(const struct evidence *evidence, const struct evidence_proof *proof, int64_t made_ms);

/* Lays out a result of evidence_document. A layout_builder. */
void evidence_layout(struct layout *layout, const json_t *document);
/* Returns the meaning of a receipt's level. */
const char *evidence_explain_receipt(const json_t *receipt);

#endif
