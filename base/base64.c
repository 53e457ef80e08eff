#include "base/base64.h"

#include <openssl/evp.h>

#include "base/check.h"

size_t base64_encode(struct slice bytes, char *out)
{
    CHECK(BASE64_SIZE(bytes.len) <= INT32_MAX);
    return (size_t)EVP_EncodeBlock((uint8_t *)out, bytes.data, (int)bytes.len);
}

size_t base64url_encode(struct slice bytes, char *out)
{
    size_t len = 0;
    base64_encode(bytes, out);
    for (; out[len] != '\0' && out[len] != '='; len++)
        out[len] = (char)(out[len] == '+' ? '-' : out[len] == '/' ? '_' : out[len]);
    out[len] = '\0';
    return len;
}

char *base64_encode_new(struct slice bytes)
{
    char *text = mem_alloc(BASE64_SIZE(bytes.len));
    base64_encode(bytes, text);
    return text;
}

static lapse_result append_encoded(struct buf *out, struct slice bytes, size_t (*encode)(struct slice, char *))
{
    lapse_result result = buf_reserve(out, BASE64_SIZE(bytes.len));
    if (lapse_is_ok(result))
        out->len += encode(bytes, (char *)out->data + out->len);
    return result;
}

lapse_result base64_append(struct buf *out, struct slice bytes)
{
    return append_encoded(out, bytes, base64_encode);
}

lapse_result base64url_append(struct buf *out, struct slice bytes)
{
    return append_encoded(out, bytes, base64url_encode);
}

/* OpenSSL's decoder skips white space at both ends, reads "=" as zero anywhere, and ignores trailing bits. */
bool base64_decode(struct slice text, uint8_t *out, size_t *len)
{
    char last_group[BASE64_SIZE(3)];
    const size_t padded_len = text.len / 4 * 3;
    if (text.len == 0) {
        *len = 0;
        return true;
    }
    if (text.len % 4 != 0 || text.len > INT32_MAX || memchr(text.data, '=', text.len - 2) != NULL ||
        EVP_DecodeBlock(out, text.data, (int)text.len) != (int)padded_len)
        return false;
    const size_t padding = (size_t)(text.data[text.len - 1] == '=') + (text.data[text.len - 2] == '=');
    base64_encode(slice_of(out + padded_len - 3, 3 - padding), last_group);
    if (memcmp(last_group, text.data + text.len - 4, 4) != 0)
        return false;
    *len = padded_len - padding;
    return true;
}

bool base64url_is_valid(struct slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t c = text.data[i];
        if (!(c >= 'A' && c <= 'Z') && !(c >= 'a' && c <= 'z') && !(c >= '0' && c <= '9') && c != '-' && c != '_')
            return false;
    }
    return text.len % 4 != 1;
}

bool base64url_is_canonical(struct slice text)
{
    /* The last character has four unused bits in a group of two characters, and two in a group of three. */
    const char *allowed = text.len % 4 == 2 ? "AQgw" : "AEIMQUYcgkosw048";
    return base64url_is_valid(text) && (text.len % 4 == 0 || strchr(allowed, text.data[text.len - 1]) != NULL);
}
