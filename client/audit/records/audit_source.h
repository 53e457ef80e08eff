/* Reads and verifies all records as one chain: from archives, exports, the cluster, or archives followed by the
 * cluster. */
#ifndef LAPSE_CLIENT_AUDIT_RECORDS_AUDIT_SOURCE_H
#define LAPSE_CLIENT_AUDIT_RECORDS_AUDIT_SOURCE_H

#include "client/audit/auditor/audit_archive.h"
#include "client/rpc.h"

struct audit_source {
    char **files; /* archives and exports, the oldest first */
    size_t n_files;
    struct lapse_client *client; /* reads newer records from here; NULL: only files */
    uint32_t timeout_ms;         /* of each call */
    uint64_t from;               /* first record, without files; 0: all */
    /* Allows to skip archive files outside of this time. NULL: read all. */
    const struct audit_span *span;
    struct audit_keys *keys; /* verify signatures; NULL: with the keys that the cluster reports */
};

/* The result of the verification. */
struct audit_proof {
    struct audit_verdict verdict;
    bool with_keys; /* signatures were checked with keys */
    char text[400]; /* as text */
};

/* Passes each record to `on_record` once, in order. DATA_LOSS: a record is not valid. */
lapse_result audit_source_read(const struct audit_source *source, audit_record_cb on_record, void *arg,
                               struct audit_proof *proof, struct lapse_error *error) LAPSE_MUST_USE;

/* Returns DATA_LOSS when the cluster has fewer records than `verify` has read. */
lapse_result audit_source_behind(const struct audit_verify *verify, const struct lapse_signed_head *newest,
                                 struct lapse_error *error) LAPSE_MUST_USE;

#endif
