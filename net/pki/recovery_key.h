/* The recovery key: it proves to enforcement points that a restored cluster is the one that they knew.
 *
 * Nothing else can tell a restore from an attack or an accident: both show a history that doesn't continue the known
 * one. So a pair of keys is made once, before the cluster. Nodes and points keep the public half; the private half
 * stays offline, and signs where a new epoch begins. Ed25519; files in PEM. */
#ifndef LAPSE_NET_PKI_RECOVERY_KEY_H
#define LAPSE_NET_PKI_RECOVERY_KEY_H

#include "base/bytes.h"
#include "base/result.h"

#define RECOVERY_KEY_BYTES 32
#define EPOCH_HASH_BYTES 32
#define EPOCH_SIGNATURE_BYTES 64

/* Writes DIR/recovery.key (0600) and DIR/recovery.pub; DIR is made 0700 if absent. `passphrase` encrypts the
 * private half; NULL: nothing does. ALREADY_EXISTS, INTERNAL. */
lapse_result recovery_key_make(const char *dir, const char *passphrase, struct lapse_error *error) LAPSE_MUST_USE;
/* Reads the public key. FAILED_PRECONDITION: the file can't be read, or has no Ed25519 public key. */
lapse_result recovery_key_read_public(const char *path, uint8_t out[RECOVERY_KEY_BYTES],
                                      struct lapse_error *error) LAPSE_MUST_USE;

/* Where an epoch begins: the last revision of the history that it continues, and the head of its audit chain there. */
struct epoch_statement {
    struct slice cluster; /* its name: at most LIMIT_CLUSTER bytes, no line feed */
    uint64_t epoch, revision;
    uint8_t hash[EPOCH_HASH_BYTES];
};

/* Signs with the private key in `key_path`. If it is encrypted and `passphrase` is NULL, asks on the terminal.
 * The signature is over the text "lapse epoch 1\nCLUSTER\nEPOCH\nREVISION\nHASH\n", numbers in decimal, the hash in lower-case hex.
 * FAILED_PRECONDITION: no private Ed25519 key there; INVALID_ARGUMENT: the cluster's name is invalid. */
lapse_result epoch_sign(const struct epoch_statement *statement, const char *key_path, const char *passphrase,
                        uint8_t signature[EPOCH_SIGNATURE_BYTES], struct lapse_error *error) LAPSE_MUST_USE;
/* False also for a signature or key of another length: an epoch that nobody signed has an empty one. */
bool epoch_signature_verifies(const struct epoch_statement *statement, struct slice signature, struct slice public_key);

#endif
