/* Stores the nodes' public keys, and verifies the signatures of heads. Only audit_keys_load performs I/O. */
#ifndef LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_KEYS_H
#define LAPSE_CLIENT_AUDIT_AUDITOR_AUDIT_KEYS_H

#include "client/lib/text/audit_line.h"
#include "proto/grant/chain.h"

struct audit_keys;

struct audit_keys *audit_keys_new(void);
/* Returns a new set with the keys that the cluster reports. */
struct audit_keys *audit_keys_of_nodes(const struct lapse_audit_head *newest);
/* Accepts NULL. */
void audit_keys_free(struct audit_keys *keys);
/* Adds a key. A node may have several keys, because it generates a new one after losing its disk. */
void audit_keys_add(struct audit_keys *keys, const struct lapse_node_key *key);
size_t audit_keys_count(const struct audit_keys *keys);
/* Adds the keys from a file, or from all files in a directory. A file contains lines from `lapse audit keys`, or a
 * node's audit.pub in PEM format, which is accepted for every node. Returns NOT_FOUND or INVALID_ARGUMENT with the file
 * and line. */
lapse_result audit_keys_load(struct audit_keys *keys, const char *path, struct lapse_error *error) LAPSE_MUST_USE;

/* Returns DATA_LOSS when the head's key is not among `keys`, or its signature is invalid. */
lapse_result audit_head_check(const struct audit_keys *keys, const struct lapse_signed_head *head,
                              struct lapse_error *error) LAPSE_MUST_USE;
/* Writes the bytes that a head's signature covers, and returns their length. Tests and tools use it for signing. */
size_t audit_head_bytes(const struct lapse_signed_head *head, uint8_t out[CHAIN_STATEMENT_MAX]);

#endif
