/* A bearer token is "lps_" followed by 32 random bytes as 43 characters of base64url. Only its holder has the token;
 * all other components know only its hash. */
#ifndef LAPSE_PROTO_GRANT_TOKEN_H
#define LAPSE_PROTO_GRANT_TOKEN_H

#include "base/bytes.h"

#define TOKEN_PREFIX "lps_"
#define TOKEN_LENGTH 47 /* Includes the prefix. */
#define TOKEN_HASH_BYTES 32

/* Returns true if `text` starts with TOKEN_PREFIX. */
bool token_has_prefix(struct slice text);
/* Computes the SHA-256 of the whole token. Returns false if `text` is not a well-formed token. */
bool token_hash(struct slice text, uint8_t sha256[TOKEN_HASH_BYTES]);

#endif
