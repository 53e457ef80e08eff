/* The recovery key proves to enforcement points that a restored cluster is the legitimate successor of the one they
 * were connected to.
 *
 * Without it, a restore could not be distinguished from an attack or an accident, because each presents a history that
 * does not continue the known one. The Ed25519 key pair is generated once, before the cluster is created, and is stored
 * in PEM files. Nodes and enforcement points have the public key. The private key stays offline and signs the start of
 * each new epoch. */
#ifndef LAPSE_NET_PKI_RECOVERY_KEY_H
#define LAPSE_NET_PKI_RECOVERY_KEY_H

#include "base/bytes.h"
#include "base/result.h"

#define RECOVERY_KEY_BYTES 32
#define EPOCH_HASH_BYTES 32
#define EPOCH_SIGNATURE_BYTES 64

/* Generates DIR/recovery.key (mode 0600) and DIR/recovery.pub. DIR is created with mode 0700 if necessary. The private
 * key is encrypted unless `passphrase` is NULL. Returns ALREADY_EXISTS if a file exists, and INTERNAL on an I/O
 * error. */
lapse_result recovery_key_make(const char *dir, const char *passphrase, struct lapse_error *error) LAPSE_MUST_USE;
/* Reads the public key. Returns FAILED_PRECONDITION if the file is unreadable or contains no Ed25519 public key. */
lapse_result recovery_key_read_public(const char *path, uint8_t out[RECOVERY_KEY_BYTES],
                                      struct lapse_error *error) LAPSE_MUST_USE;

/* The start of an epoch: the last revision of the history that it continues, and the head of the audit chain at that
 * revision. */
struct epoch_statement {
    struct slice cluster; /* The cluster's name: at most LIMIT_CLUSTER bytes, without a newline. */
    uint64_t epoch, revision;
    uint8_t hash[EPOCH_HASH_BYTES];
};

/* Signs the statement with the private key in `key_path`. If the key is encrypted and `passphrase` is NULL, OpenSSL
 * prompts on the terminal. The signed string is "lapse epoch 1\nCLUSTER\nEPOCH\nREVISION\nHASH\n", with decimal numbers
 * and a lower-case hexadecimal hash. Returns FAILED_PRECONDITION if the file contains no Ed25519 private key, and
 * INVALID_ARGUMENT if the cluster's name is invalid. */
lapse_result epoch_sign(const struct epoch_statement *statement, const char *key_path, const char *passphrase,
                        uint8_t signature[EPOCH_SIGNATURE_BYTES], struct lapse_error *error) LAPSE_MUST_USE;
/* Returns true if the signature is valid. A signature or key of the wrong length is invalid, including the empty
 * signature of an unsigned epoch. */
bool epoch_signature_verifies(const struct epoch_statement *statement, struct slice signature, struct slice public_key);

#endif
