/* Reads single records, each proven by a signed head, without the records between them.
 *
 *   hash of record 41, record 42, signed head of 42        hash of record 977, record 978, signed head of 978
 *
 * The signature covers the record and all before it. That no record in between is missing, only the node says;
 * client/audit/records/audit_source.h verifies the whole chain. */
#ifndef LAPSE_CLIENT_AUDIT_RECORDS_SIGNED_RECORDS_H
#define LAPSE_CLIENT_AUDIT_RECORDS_SIGNED_RECORDS_H

#include "client/audit/records/audit_source.h"

struct signed_records {
    struct lapse_client *client;
    uint32_t timeout_ms; /* of each call */
    const struct lapse_audit_head *newest;
    const struct audit_keys *keys; /* NULL: use the keys that the cluster reports */
    /* For callers who may only read their own grants: all records of this grant. NULL: `revisions`, sorted and
     * unique. */
    const char *grant_id;
    const uint64_t *revisions;
    size_t n;
};

/* Passes the records to `on_record`. DATA_LOSS: a record differs from the signed one. UNIMPLEMENTED: the node doesn't
 * sign single records, or not the first that it keeps. */
lapse_result signed_records_read(const struct signed_records *wanted, audit_record_cb on_record, void *arg,
                                 struct audit_proof *proof, struct lapse_error *error) LAPSE_MUST_USE;

#endif
