/* Reads individual records without those between them. A signed head proves each record.
 *
 *   hash of record 41, record 42, signed head of 42        hash of record 977, record 978, signed head of 978
 *
 * A signature covers its record and all earlier ones. The client must still trust the node that it has omitted no
 * relevant record. client/audit/records/audit_source.h verifies the whole chain instead. */
#ifndef LAPSE_CLIENT_AUDIT_RECORDS_SIGNED_RECORDS_H
#define LAPSE_CLIENT_AUDIT_RECORDS_SIGNED_RECORDS_H

#include "client/audit/records/audit_source.h"

struct signed_records {
    struct lapse_client *client;
    uint32_t timeout_ms; /* Timeout of each call. */
    const struct lapse_audit_head *newest;
    /* The public keys for verifying signatures; if NULL, the keys that the cluster reports are used. */
    const struct audit_keys *keys;
    /* Selects all records of this grant, for callers that may read only their own grants. If it is NULL, `revisions`
     * selects the records, and must be sorted and unique. */
    const char *grant_id;
    const uint64_t *revisions;
    size_t n;
};

/* Verifies the records and passes them to `on_record`. Returns DATA_LOSS if a record differs from the signed one.
 * Returns UNIMPLEMENTED if the node does not sign individual records, or cannot prove the oldest record that it
 * keeps. */
lapse_result signed_records_read(const struct signed_records *wanted, audit_record_cb on_record, void *arg,
                                 struct audit_proof *proof, struct lapse_error *error) LAPSE_MUST_USE;

#endif
