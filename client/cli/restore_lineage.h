/* Determines which records of an audit archive are missing from a restored cluster.
 *
 * A restored cluster receives the later changes only when it is opened. A backup that precedes the opening therefore
 * also lacks the changes after the backup of the first restore. The lineage is the list of these restored states:
 *
 *   first epoch    ---- state 1 ---- missing changes
 *   closed epoch           '-------- state 0 ---- missing changes
 *   current epoch                       '--------
 *
 * An archive is linked to a state if its hash chain passes through that state. Only then are their revisions
 * comparable. All other archives are compared by time. */
#ifndef LAPSE_CLIENT_CLI_RESTORE_LINEAGE_H
#define LAPSE_CLIENT_CLI_RESTORE_LINEAGE_H

#include "client/audit/auditor/audit_event.h"
#include "client/audit/records/audit_source.h"

struct restored_state {
    uint64_t revision;
    int64_t time_ms;
    char hash[AUDIT_HEX_SIZE]; /* The hash of the audit chain at `revision`, in hexadecimal. */
    bool is_presumed;          /* No hash chain proves that the current epoch descends from this state. */
};

struct lineage {
    struct restored_state *states; /* The state of the current restore is first. Revisions strictly decrease. */
    size_t n, capacity;
};

enum epoch_phase { EPOCH_PHASE_UNKNOWN, EPOCH_PHASE_OPEN, EPOCH_PHASE_CLOSED };

/* The relation of the records read so far to a lineage. It becomes invalid when the lineage changes. */
struct lineage_match {
    const struct lineage *lineage;
    const struct restored_state *link; /* The newest state that the records pass through, or NULL. */
    bool is_abandoned;                 /* The records continue `link` with an earlier restore of it. */
    bool diverges;                     /* Without a link: a record contradicts the state of the current restore. */
    bool starts_with_restore;          /* The first record starts an epoch. */
    uint64_t first;                    /* Revision of the first record, or 0. */
    int64_t first_ms;
    enum epoch_phase phase;     /* The phase at the revision of the oldest state, or at the last record before it. */
    struct restored_state base; /* In EPOCH_PHASE_CLOSED, the state from which that epoch was restored. */
};

/* Appends a state to a lineage, which starts zeroed. The caller frees `states`. */
void lineage_append(struct lineage *lineage, struct restored_state state);
const struct restored_state *lineage_oldest(const struct lineage *lineage);

/* Adds the next verified record to `match`. Returns true if the restored cluster lacks the record. When `match->link`
 * changes, the restored cluster has all earlier records, regardless of the earlier results. */
bool lineage_match_record(struct lineage_match *match, const struct lapse_audit_record *record, const json_t *event);
/* Reads older files of an archive, newest first, until `match->phase` is known. The phase stays unknown if a required
 * file is missing or damaged, or if `source` is not an archive. */
void lineage_find_phase(struct lineage_match *match, const struct audit_source *source);

/* Like audit_source_read, but skips the files of an archive that end before the revision of the oldest state. */
lapse_result lineage_read(const struct lineage *lineage, const struct audit_source *source, audit_record_cb on_record,
                          void *arg, struct audit_proof *proof, struct lapse_error *error) LAPSE_MUST_USE;

#endif
