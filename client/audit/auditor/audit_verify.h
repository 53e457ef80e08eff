/* Verifies a stream of records in bounded memory: hashes, order, completeness, signed heads. Needs no cluster.
 *
 *            header            record                       trailer
 *   BEGIN ------------> RECORDS ---, <--' head (any number) ----------> END --> verdict
 *                          ^ '-----'                                     |
 *                          '----- header <--- NEXT <--- another export --'
 *
 * Several exports form one chain when each begins at or before the end of the last one. Where they overlap they must
 * be equal; each record is passed on once.
 *
 * Guarantee: up to the newest head with a valid signature no record was changed, removed, moved or added. Records
 * behind it, or an export without heads, could have been written by the file's author: the verdict says so. The hash
 * before the first record is trusted, unless that is revision 1. Heads from elsewhere (`audit_verify_expect`) reveal
 * a missing end and a changed history, as after a restored backup.
 *
 * Not thread-safe. */
#ifndef LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_VERIFY_H
#define LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_VERIFY_H

#include "client/audit/auditor/audit_keys.h"
#include "client/lib/api.h"

struct audit_verify;

/* The result for valid records. */
struct audit_verdict {
    uint64_t records, heads; /* in all exports, each record counted once */
    uint64_t first, last;    /* revisions; last = first - 1 without records */
    int64_t last_ms;         /* time of the last record */
    uint64_t signed_to;      /* the newest record covered by a valid head; 0: none */
    uint64_t signed_by;      /* that head's node */
    int64_t signed_ms;
    uint32_t nodes;           /* nodes that signed a head; ids above 63 are not counted */
    uint32_t expected_met;    /* matching heads from elsewhere */
    uint32_t expected_before; /* heads from elsewhere that are older than the first record */
    uint64_t newer;           /* records with unknown fields: their bytes are verified, their JSON is not */
    char cluster[129];
};

/* Called for each record that is valid so far, with its event as JSON, borrowed. May be NULL. */
typedef void (*audit_record_cb)(void *arg, const struct lapse_audit_record *record, const json_t *event);

/* Borrows `keys` until audit_verify_free; NULL: ignores signed heads. */
struct audit_verify *audit_verify_new(const struct audit_keys *keys, audit_record_cb on_record, void *arg);
/* Accepts NULL. */
void audit_verify_free(struct audit_verify *verify);

/* Adds a head from elsewhere, whose record must be found. Call before the first line. `from`: its name in messages.
 * DATA_LOSS: invalid signature; RESOURCE_EXHAUSTED: more than LIMIT_AUDIT_HEADS. */
lapse_result audit_verify_expect(struct audit_verify *verify, const struct lapse_signed_head *head, const char *from,
                                 struct lapse_error *error) LAPSE_MUST_USE;

/* Refuses exports of other clusters or later epochs. Call before the first line; borrows the name. */
void audit_verify_expect_cluster(struct audit_verify *verify, const char *cluster, uint64_t epoch);

/* Takes the next line of an export. DATA_LOSS names the invalid revision and the reason; call only audit_verify_free
 * afterwards. An audit_file_cb. */
lapse_result audit_verify_line(void *verify, const char *text, size_t len, struct lapse_error *error) LAPSE_MUST_USE;

/* The same for records from a node. `readable` may be NULL. */
lapse_result audit_verify_begin(struct audit_verify *verify, const struct audit_header *header,
                                struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_verify_record(struct audit_verify *verify, const struct lapse_audit_record *record,
                                 const json_t *readable, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_verify_head(struct audit_verify *verify, const struct lapse_signed_head *head,
                               struct lapse_error *error) LAPSE_MUST_USE;
lapse_result audit_verify_trailer(struct audit_verify *verify, const struct audit_trailer *trailer,
                                  struct lapse_error *error) LAPSE_MUST_USE;

/* Call after each export when another one may follow. DATA_LOSS: the export was cut off, since its trailer is
 * missing. */
lapse_result audit_verify_next(struct audit_verify *verify, struct lapse_error *error) LAPSE_MUST_USE;
/* The next revision, after the first export. `hash`: the hash of the record before it. */
uint64_t audit_verify_place(const struct audit_verify *verify, uint8_t hash[LAPSE_AUDIT_HASH_BYTES]);

/* Call after the last line. DATA_LOSS: the end is missing (no trailer, or a head from elsewhere is newer than the last
 * record). */
lapse_result audit_verify_end(struct audit_verify *verify, struct audit_verdict *verdict,
                              struct lapse_error *error) LAPSE_MUST_USE;

#endif
