/* Verifies the hashes, order, completeness and signed heads of a stream of records. It uses bounded memory and needs no
 * cluster.
 *
 *            header            record                       trailer
 *   BEGIN ------------> RECORDS ---, <--' head (any number) ----------> END --> verdict
 *                          ^ '-----'                                     |
 *                          '----- header <--- NEXT <--- another export --'
 *
 * Several exports form one chain if each continues or overlaps the previous one. Overlapping records must be equal, and
 * each record is delivered once.
 *
 * The guarantee is that no record up to the newest validly signed head was changed, removed, moved or added. Later
 * records, and exports without heads, could have been forged by the file's author, which the verdict reports. The hash
 * before the first record is trusted, unless that record is revision 1. Externally stored heads (audit_verify_expect)
 * reveal a truncated or changed history, for example after a restore.
 *
 * The functions are not thread-safe. */
#ifndef LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_VERIFY_H
#define LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_VERIFY_H

#include "client/audit/auditor/audit_keys.h"
#include "client/lib/api.h"

struct audit_verify;

/* The result of a successful verification. */
struct audit_verdict {
    uint64_t records, heads; /* Totals of all exports; each record is counted once. */
    /* Revisions of the first and the last record; `last` is `first` - 1 if there are no records. */
    uint64_t first, last;
    int64_t last_ms;    /* Time of the last record. */
    uint64_t signed_to; /* The newest revision that a valid head covers; 0 if there is none. */
    uint64_t signed_by; /* ID of the node that signed the newest valid head. */
    int64_t signed_ms;
    uint32_t expected_met;    /* Number of heads from audit_verify_expect that match their record. */
    uint32_t expected_before; /* Number of heads from audit_verify_expect that are older than the first record. */
    uint64_t newer; /* Number of records with unknown fields. Their bytes are verified, but not all their JSON. */
    char cluster[129];
};

/* Receives each record that is valid so far, and its event as borrowed JSON. */
typedef void (*audit_record_cb)(void *arg, const struct lapse_audit_record *record, const json_t *event);

/* Creates a verifier, which borrows `keys` until audit_verify_free. If `keys` is NULL, signed heads are ignored.
 * `on_record` may be NULL. */
struct audit_verify *audit_verify_new(const struct audit_keys *keys, audit_record_cb on_record, void *arg);
/* Accepts NULL. */
void audit_verify_free(struct audit_verify *verify);

/* Adds an external head, whose record must be found. Call it before the first line. `from` names its source in
 * messages. Returns DATA_LOSS for an invalid signature, and RESOURCE_EXHAUSTED for more than LIMIT_AUDIT_HEADS
 * heads. */
lapse_result audit_verify_expect(struct audit_verify *verify, const struct lapse_signed_head *head, const char *from,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* Makes the verifier reject exports of other clusters or later epochs. Call it before the first line. `cluster` is
 * borrowed. */
void audit_verify_expect_cluster(struct audit_verify *verify, const char *cluster, uint64_t epoch);

/* Verifies the next line of an export; it is an audit_file_cb. Returns DATA_LOSS with the invalid revision and the
 * reason. After an error, call only audit_verify_free. */
lapse_result audit_verify_line(void *verify, const char *text, size_t len, struct lapse_error *error) LAPSE_MUST_USE;

/* These four functions verify data that comes from a node instead of a file. `readable` may be NULL. */
lapse_result audit_verify_begin(struct audit_verify *verify, const struct audit_header *header,
                                struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_verify_record(struct audit_verify *verify, const struct lapse_audit_record *record,
                                 const json_t *readable, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_verify_head(struct audit_verify *verify, const struct lapse_signed_head *head,
                               struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_verify_trailer(struct audit_verify *verify, const struct audit_trailer *trailer,
                                  struct lapse_error *error) LAPSE_MUST_USE;

/* Completes an export when another one may follow. Returns DATA_LOSS if its trailer is missing, which means that it was
 * truncated. */
lapse_result audit_verify_next(struct audit_verify *verify, struct lapse_error *error) LAPSE_MUST_USE;
/* Returns the next expected revision, and writes the hash of the record before it. Call it after the first export. */
uint64_t audit_verify_position(const struct audit_verify *verify, uint8_t hash[LAPSE_AUDIT_HASH_BYTES]);

/* Completes the verification and fills `verdict`. Returns DATA_LOSS if the trailer is missing, or if a head is newer
 * than the last record. */
lapse_result audit_verify_end(struct audit_verify *verify, struct audit_verdict *verdict,
                              struct lapse_error *error) LAPSE_MUST_USE;

#endif
