/* Reads all records and verifies them as one chain. The source is archives, exports, the cluster, or files followed by
 * the cluster. */
#ifndef LAPSE_CLIENT_AUDIT_RECORDS_AUDIT_SOURCE_H
#define LAPSE_CLIENT_AUDIT_RECORDS_AUDIT_SOURCE_H

#include "client/audit/auditor/audit_archive.h"
#include "client/rpc.h"

struct audit_source {
    char **files; /* Archives and exports, oldest first. */
    size_t n_files;
    struct lapse_client *client; /* The source of newer records; NULL to read only files. */
    uint32_t timeout_ms;         /* Timeout of each call. */
    uint64_t from;               /* The first revision if there are no files; 0 for all records. */
    /* Archive files outside this period may be skipped. If it is NULL, all files are read. */
    const struct audit_span *span;
    /* The public keys for verifying signatures; if NULL, the keys that the cluster reports are used. */
    struct audit_keys *keys;
};

/* The result of the verification. */
struct audit_proof {
    struct audit_verdict verdict;
    bool with_keys; /* Signatures were verified. */
    char text[400]; /* A description of the result. */
};

/* Passes each record to `on_record` once, in order. Returns DATA_LOSS if a record is invalid. */
lapse_result audit_source_read(const struct audit_source *source, audit_record_cb on_record, void *arg,
                               struct audit_proof *proof, struct lapse_error *error) LAPSE_MUST_USE;

/* Returns DATA_LOSS when the cluster has fewer records than `verify` has read. */
lapse_result audit_source_behind(const struct audit_verify *verify, const struct lapse_signed_head *newest,
                                 struct lapse_error *error) LAPSE_MUST_USE;

#endif
