#include "proto/grant/token.h"

#include "base/base64.h"
#include "base/sha256.h"

bool token_has_prefix(struct slice text)
{
    return text.len >= sizeof TOKEN_PREFIX - 1 && memcmp(text.data, TOKEN_PREFIX, sizeof TOKEN_PREFIX - 1) == 0;
}

bool token_hash(struct slice text, uint8_t sha256[TOKEN_HASH_BYTES])
{
    const size_t prefix_len = sizeof TOKEN_PREFIX - 1;
    if (text.len != TOKEN_LENGTH || !token_has_prefix(text) ||
        !base64url_is_valid(slice_of(text.data + prefix_len, text.len - prefix_len)))
        return false;
    sha256_of(&text, 1, sha256);
    return true;
}
