/* Reads records from a node's database, for questions that need few of them. To verify records, read all:
 * client/audit/records/audit_source.h. */
#ifndef LAPSE_CLIENT_AUDIT_RECORDS_RECORD_SOURCE_H
#define LAPSE_CLIENT_AUDIT_RECORDS_RECORD_SOURCE_H

#include "client/audit/reports/record_range.h"
#include "client/lib/api.h"

struct record_source {
    struct lapse_audit_head newest;
    struct record_range range; /* of all records; lent */
};

/* PERMISSION_DENIED: the caller may not read all records, and would get their own only. */
lapse_result record_source_open(struct lapse_client *client, uint32_t timeout_ms, struct record_source *source,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts a zeroed struct. */
void record_source_close(struct record_source *source);

/* PERMISSION_DENIED as above. Asks for this record. */
lapse_result record_source_check(struct lapse_client *client, uint32_t timeout_ms, uint64_t revision,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* lapse_audit_tail for a limited range, in short calls. */
lapse_result record_source_read(struct lapse_client *client, uint32_t timeout_ms,
                                const struct lapse_audit_tail_args *wanted,
                                const struct lapse_audit_callbacks *callbacks, void *arg,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Adds the first record that the nodes have to a zeroed range. */
lapse_result record_source_first(struct lapse_client *client, uint32_t timeout_ms, struct record_range *range,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* The hash of the record before `from`, for an export's header. NOT_FOUND. */
lapse_result record_source_previous(struct lapse_client *client, uint32_t timeout_ms, uint64_t from,
                                    uint8_t hash[LAPSE_AUDIT_HASH_BYTES], struct lapse_error *error) LAPSE_MUST_USE;

/* Passes the matching grants, in their current state, to `on_grant`. `*revision`: the state's revision; may be NULL. */
lapse_result record_source_grants(struct lapse_client *client, uint32_t timeout_ms, const struct lapse_filter *filter,
                                  void (*on_grant)(void *arg, const struct lapse_grant *grant), void *arg,
                                  uint64_t *revision, struct lapse_error *error) LAPSE_MUST_USE;

#endif
