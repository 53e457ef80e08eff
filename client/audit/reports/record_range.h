/* The records that a document was made from, without a gap. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_RECORD_RANGE_H
#define LAPSE_CLIENT_AUDIT_REPORTS_RECORD_RANGE_H

#include <jansson.h>

#include "client/rpc.h"

struct record_range {
    const char *cluster, *proof; /* as text: the cluster, and how the records were verified */
    uint64_t first, last;        /* revisions; 0: no records */
    int64_t first_ms;            /* Time of the first record that has one, or 0. */
    int64_t until_ms;            /* there are no later records up to this time */
};

/* Adds the next record. Pure. */
void record_range_add(struct record_range *range, const struct lapse_audit_record *record, const json_t *event);

#endif
