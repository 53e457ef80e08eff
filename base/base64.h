/* Base64 and base64url (RFC 4648, sections 4 and 5), on top of OpenSSL. Base64 is padded, and base64url is not. */
#ifndef LAPSE_BASE_BASE64_H
#define LAPSE_BASE_BASE64_H

#include "base/bytes.h"

/* Size of the buffer that either encoder needs for `n` bytes, including the terminating NUL. */
#define BASE64_SIZE(n) (((size_t)(n) + 2) / 3 * 4 + 1)

/* Both encoders write a NUL-terminated string to `out`, which has BASE64_SIZE(bytes.len) bytes, and return its
 * length. */
size_t base64_encode(struct slice bytes, char *out);
size_t base64url_encode(struct slice bytes, char *out);

/* Returns a new string, which the caller frees. */
char *base64_encode_new(struct slice bytes);

/* Both functions append the encoding to `out`, followed by a NUL that `out->len` does not count. They return
 * RESOURCE_EXHAUSTED if the buffer's limit is reached. */
lapse_result base64_append(struct buf *out, struct slice bytes) LAPSE_MUST_USE;
lapse_result base64url_append(struct buf *out, struct slice bytes) LAPSE_MUST_USE;

/* Decodes untrusted base64 into `out`, which has text.len / 4 * 3 bytes. Returns false unless `text` is exactly what
 * base64_encode writes: white space, missing or misplaced padding and nonzero trailing bits are rejected. */
bool base64_decode(struct slice text, uint8_t *out, size_t *len) LAPSE_MUST_USE;

/* Returns true if `text` has the alphabet and a possible length of base64url. */
bool base64url_is_valid(struct slice text);
/* Returns true if `text` is valid and its trailing bits are zero, so that base64url_encode would write it. */
bool base64url_is_canonical(struct slice text);

#endif
