/* An index of live grants by the SHA-256 hash of their bearer tokens. */
#ifndef LAPSE_STORE_GRANTS_TOKEN_INDEX_H
#define LAPSE_STORE_GRANTS_TOKEN_INDEX_H

#include "store/state/internal.h"

/* Frees the index. */
void tokens_free(struct store *store);
/* Returns the memory usage of the index in bytes. */
size_t tokens_bytes(const struct store *store);
/* Returns the slot of the grant whose token has this hash, or 0. */
uint32_t tokens_find(const struct store *store, struct slice sha256);
/* Returns true if a login obtained the token of the grant in `slot`, and has expired or been terminated. */
bool tokens_has_login_ended(const struct store *store, uint32_t slot, int64_t now_ms);
/* Invalidates all tokens that logins have obtained. Emits no events, so call it only when a new epoch starts. */
void tokens_expire_logins(struct store *store, int64_t now_ms);
/* Adds the grant in `slot`, which must have a token. */
void tokens_add(struct store *store, uint32_t slot);
/* Removes the grant in `slot`, if it has a token, before the grant reaches a final state. */
void tokens_forget(struct store *store, uint32_t slot);
/* Rebuilds the index after a restore. Returns NULL, or a description of the defect. */
const char *tokens_link(struct store *store);

#endif
