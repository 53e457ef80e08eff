/* The contiguous range of records from which a document was generated. */
#ifndef LAPSE_CLIENT_AUDIT_REPORTS_RECORD_RANGE_H
#define LAPSE_CLIENT_AUDIT_REPORTS_RECORD_RANGE_H

#include <jansson.h>

#include "client/rpc.h"

struct record_range {
    const char *cluster, *proof; /* The cluster's name, and a description of how the records were verified. */
    uint64_t first, last;        /* Revisions of the first and the last record; 0 if there are no records. */
    int64_t first_ms;            /* Time of the first record that has a timestamp, or 0. */
    /* The time up to which the range is known to be complete: no record follows `last` before this time. */
    int64_t until_ms;
    struct lapse_revision_range lost; /* The lost records that directly precede `first`; zero if there are none. */
};

/* Extends the range by the next record. */
void record_range_add(struct record_range *range, const struct lapse_audit_record *record, const json_t *event);

#endif
