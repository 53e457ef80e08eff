/* Writes the cluster's records in the export format of lapse-audit(5). */
#ifndef LAPSE_CLIENT_AUDIT_RECORDS_AUDIT_EXPORT_H
#define LAPSE_CLIENT_AUDIT_RECORDS_AUDIT_EXPORT_H

#include "base/bytes.h"
#include "client/rpc.h"

struct audit_export {
    struct lapse_client *client;
    uint32_t timeout_ms;                   /* Timeout of each call. */
    const struct lapse_audit_head *newest; /* The cluster's newest head, which determines the export's epoch. */
    uint64_t from, to;                     /* The range of revisions, which the cluster must still have. */
    const uint8_t *previous; /* Hash of the record before `from`; if NULL, it is requested from the cluster. */
    bool ocsf;               /* Write OCSF events for a SIEM, which cannot be verified. */
    bool omits_lost;         /* Omit lost records instead of failing. Verification then reports them as missing. */
    void (*write)(void *arg, struct slice line); /* Receives a line with its newline, and handles its own errors. */
    void *arg;
};

/* Writes the export, and sets `*signed_to` to the last revision that one of its heads covers. Returns DATA_LOSS if the
 * node lacks any of the records. */
lapse_result audit_export_write(const struct audit_export *export, uint64_t *signed_to,
                                struct lapse_error *error) LAPSE_MUST_USE;

#endif
