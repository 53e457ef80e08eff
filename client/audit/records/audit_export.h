/* Writes records of the cluster as an export: lapse-audit(5). */
#ifndef LAPSE_CLIENT_AUDIT_RECORDS_AUDIT_EXPORT_H
#define LAPSE_CLIENT_AUDIT_RECORDS_AUDIT_EXPORT_H

#include "base/bytes.h"
#include "client/rpc.h"

struct audit_export {
    struct lapse_client *client;
    uint32_t timeout_ms;                         /* of each call */
    const struct lapse_audit_head *newest;       /* the cluster's newest head, with the export's epoch */
    uint64_t from, to;                           /* revisions that are there */
    const uint8_t *previous;                     /* hash of the record before `from`; NULL: ask the cluster */
    bool ocsf;                                   /* write events for a SIEM, which can't be verified */
    void (*write)(void *arg, struct slice line); /* takes a line with its end; handles its own failures */
    void *arg;
};

/* `*signed_to`: the last record that a head in the export covers. DATA_LOSS: the nodes don't have all records. */
lapse_result audit_export_write(const struct audit_export *export, uint64_t *signed_to,
                                struct lapse_error *error) LAPSE_MUST_USE;

#endif
