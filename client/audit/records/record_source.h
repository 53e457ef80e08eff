/* Reads unverified records from a node's database, for queries that need only a few of them. Verification requires
 * reading all records (client/audit/records/audit_source.h). */
#ifndef LAPSE_CLIENT_AUDIT_RECORDS_RECORD_SOURCE_H
#define LAPSE_CLIENT_AUDIT_RECORDS_RECORD_SOURCE_H

#include "client/audit/reports/record_range.h"
#include "client/lib/api.h"

struct record_source {
    struct lapse_audit_head newest;
    struct record_range range; /* The range of all records. Its strings are borrowed. */
    char proof[160];           /* The buffer of `range.proof`. */
};

/* Reads the newest head and the range of records. Returns PERMISSION_DENIED if the caller may read only its own
 * records. */
lapse_result record_source_open(struct lapse_client *client, uint32_t timeout_ms, struct record_source *source,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Frees the contents of `source`. Accepts a zeroed struct. */
void record_source_close(struct record_source *source);

/* Tests the caller's permission by requesting one record. Returns PERMISSION_DENIED like record_source_open. */
lapse_result record_source_check(struct lapse_client *client, uint32_t timeout_ms, uint64_t revision,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* Like lapse_audit_tail for a bounded range, but splits it into short calls. */
lapse_result record_source_read(struct lapse_client *client, uint32_t timeout_ms,
                                const struct lapse_audit_tail_args *wanted,
                                const struct lapse_audit_callbacks *callbacks, void *arg,
                                struct lapse_error *error) LAPSE_MUST_USE;
/* Adds the oldest record that the node keeps to a zeroed range. If records are lost, it adds the first record after the
 * last loss instead, and sets `range->lost`. */
lapse_result record_source_first(struct lapse_client *client, uint32_t timeout_ms, struct record_range *range,
                                 struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the oldest revision that `newest` reports, without waiting for records that the node still lacks. If `newest`
 * is NULL or reports none, returns the revision that record_source_first() finds. */
lapse_result record_source_oldest(struct lapse_client *client, uint32_t timeout_ms,
                                  const struct lapse_audit_head *newest, uint64_t *revision,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* Appends the last lost range that precedes record `first`, if there is one, to the description of a source. */
void record_source_describe_loss(const struct lapse_audit_head *newest, uint64_t first, char *description, size_t size);
/* Writes the hash of the record before `from`, for an export's header. Returns NOT_FOUND if the node does not have
 * it. */
lapse_result record_source_previous(struct lapse_client *client, uint32_t timeout_ms, uint64_t from,
                                    uint8_t hash[LAPSE_AUDIT_HASH_BYTES], struct lapse_error *error) LAPSE_MUST_USE;

/* Passes the current state of each matching grant to `on_grant`. Sets `*revision` (may be NULL) to the revision of the
 * first page. */
lapse_result record_source_grants(struct lapse_client *client, uint32_t timeout_ms, const struct lapse_filter *filter,
                                  void (*on_grant)(void *arg, const struct lapse_grant *grant), void *arg,
                                  uint64_t *revision, struct lapse_error *error) LAPSE_MUST_USE;

#endif
