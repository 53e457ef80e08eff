/* The line format of exports, stored heads and keys. Each line is a lapse.v1.ExportLine in JSON: an object with one
 * member, whose name is the kind of line.
 *
 *   {"header":{...}}     the first line: the cluster, the range of records, and the hash of the preceding record
 *   {"record":{...}}     epoch, revision, the encoded event, its hash, and the same event as JSON in "readable"
 *   {"head":{...}}       a head that a node has signed
 *   {"trailer":{...}}    the last line: the numbers of records and heads
 *   {"key":{...}}        a node's public key
 *
 * lapse-audit(5) documents the format for other programs. An unknown, duplicate or invalid member makes a line invalid,
 * because it cannot be verified. */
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
    enum audit_line_kind kind; /* Selects the member below that is set. */
    struct audit_header header;
    struct lapse_audit_record record;
    json_t *readable; /* The record's event as JSON. */
    struct lapse_signed_head head;
    struct audit_trailer trailer;
    struct lapse_node_key key;
};

/* Parses a line into `line`, which the caller must release. Returns INVALID_ARGUMENT and leaves `line` unchanged if the
 * line is invalid. */
lapse_result audit_line_parse(const char *text, size_t len, struct audit_line *line,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Frees the memory that `line` owns. Accepts a zeroed struct. */
void audit_line_release(struct audit_line *line);

/* The functions below return a new JSON object for one line. */
json_t *audit_header_line(const struct audit_header *header);
/* Takes ownership of `readable`. */
json_t *audit_record_line(const struct lapse_audit_record *record, json_t *readable);
json_t *audit_head_line(const struct lapse_signed_head *head);
json_t *audit_trailer_line(const struct audit_trailer *trailer);
json_t *audit_key_line(const struct lapse_node_key *key);

#endif
