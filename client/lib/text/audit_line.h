/* The lines of exports, of stored heads and of keys: each is a lapse.v1.ExportLine as JSON, an object with one
 * member that names its kind.
 *
 *   {"header":{...}}     first: of which cluster, from which record to which, and the hash of the record before
 *   {"record":{...}}     epoch, revision, the event's bytes, their hash, and "readable": the event once more
 *   {"head":{...}}       what a node has signed
 *   {"trailer":{...}}    last: how many records and heads there are
 *   {"key":{...}}        a node's public key
 *
 * Documented for other programs in lapse-audit(5). An unknown, repeated or invalid member makes a line invalid: what
 * is not understood can't be verified. */
#ifndef LAPSE_CLIENT_LIB_TEXT_AUDIT_LINE_H
#define LAPSE_CLIENT_LIB_TEXT_AUDIT_LINE_H

#include <jansson.h>

#include "client/rpc.h"

#define AUDIT_FORMAT 1

enum audit_line_kind {
    AUDIT_LINE_HEADER = 1,
    AUDIT_LINE_RECORD = 2,
    AUDIT_LINE_HEAD = 3,
    AUDIT_LINE_TRAILER = 4,
    AUDIT_LINE_KEY = 5
};

struct audit_line {
    enum audit_line_kind kind; /* selects the member below that is filled */
    struct audit_header header;
    struct lapse_audit_record record;
    json_t *readable; /* of the record */
    struct lapse_signed_head head;
    struct audit_trailer trailer;
    struct lapse_node_key key;
};

/* Fills `line`, which then owns memory. INVALID_ARGUMENT with the fault; `line` is unchanged then. */
lapse_result audit_line_parse(const char *text, size_t len, struct audit_line *line,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Accepts a zeroed struct. */
void audit_line_release(struct audit_line *line);

/* Return new objects, one for each line. */
json_t *audit_header_line(const struct audit_header *header);
/* Takes over `readable`. */
json_t *audit_record_line(const struct lapse_audit_record *record, json_t *readable);
json_t *audit_head_line(const struct lapse_signed_head *head);
json_t *audit_trailer_line(const struct audit_trailer *trailer);
json_t *audit_key_line(const struct lapse_node_key *key);

#endif
