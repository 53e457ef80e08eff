/* The nodes' public keys, and the signatures of heads. Pure except for the function that reads files. */
#ifndef LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_KEYS_H
#define LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_KEYS_H

#include "client/lib/text/audit_line.h"
#include "proto/grant/chain.h"

struct audit_keys;

struct audit_keys *audit_keys_new(void);
/* The keys that the cluster reports. */
struct audit_keys *audit_keys_of_nodes(const struct lapse_audit_head *newest);
/* Accepts NULL. */
void audit_keys_free(struct audit_keys *keys);
/* A node may have several keys: it makes a new one after the loss of its disk. */
void audit_keys_add(struct audit_keys *keys, const struct lapse_node_key *key);
size_t audit_keys_count(const struct audit_keys *keys);
/* Adds the keys of a file, or of all files in a directory: lines from `lapse audit keys`, or a node's audit.pub in PEM,
 * which counts for every node. NOT_FOUND, INVALID_ARGUMENT with file and line. */
lapse_result audit_keys_load(struct audit_keys *keys, const char *path, struct lapse_error *error) LAPSE_MUST_USE;

/* Returns DATA_LOSS when the head's key is not among `keys`, or its signature is invalid. */
lapse_result audit_head_check(const struct audit_keys *keys, const struct lapse_signed_head *head,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Writes the signed bytes, and returns their number. For tests and tools that sign. */
size_t audit_head_bytes(const struct lapse_signed_head *head, uint8_t out[CHAIN_STATEMENT_MAX]);

#endif
