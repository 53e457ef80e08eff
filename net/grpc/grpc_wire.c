/* The sections follow https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md. */
#include "net/grpc/grpc_wire.h"

#include <nghttp2/nghttp2.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "base/text.h"

/* --- Timeout: TimeoutValue TimeoutUnit ---------------------------------------------------------------------------- */

#define TIMEOUT_DIGITS 8
#define TIMEOUT_VALUE_MAX 99999999

/* The units of a grpc-timeout. Each unit is `ms` / `per_ms` milliseconds, so that one table serves parsing and
 * formatting. */
static const struct timeout_unit {
    char letter;
    int64_t ms;     /* Milliseconds per unit, or 1 for units below a millisecond. */
    int64_t per_ms; /* Units per millisecond, or 1 for units above a millisecond. */
} timeout_units[] = {
    {'n', 1, 1000000}, {'u', 1, 1000}, {'m', 1, 1}, {'S', 1000, 1}, {'M', 60000, 1}, {'H', 3600000, 1},
};

bool grpc_timeout_parse(struct slice text, int64_t *ms)
{
    uint64_t value;
    if (text.len < 2 || text.len > TIMEOUT_DIGITS + 1 ||
        !slice_to_number(slice_of(text.data, text.len - 1), TIMEOUT_VALUE_MAX, &value))
        return false;
    for (size_t i = 0; i < ARRAY_LEN(timeout_units); i++) {
        const struct timeout_unit *unit = &timeout_units[i];
        if (text.data[text.len - 1] != unit->letter)
            continue;
        *ms = ((int64_t)value * unit->ms + unit->per_ms - 1) / unit->per_ms;
        return true;
    }
    return false;
}

void grpc_timeout_format(int64_t ms, char text[GRPC_TIMEOUT_TEXT_SIZE])
{
    CHECK(ms >= 0);
    for (size_t i = 2; i < ARRAY_LEN(timeout_units); i++) {
        int64_t value = ms / timeout_units[i].ms;
        if (value > TIMEOUT_VALUE_MAX && i + 1 < ARRAY_LEN(timeout_units))
            continue;
        if (value > TIMEOUT_VALUE_MAX)
            value = TIMEOUT_VALUE_MAX;
        (void)snprintf(text, GRPC_TIMEOUT_TEXT_SIZE, "%d%c", (int)value, timeout_units[i].letter);
        return;
    }
}

/* --- Status-Message ----------------------------------------------------------------------------------------------- */

static bool is_plain(uint8_t byte)
{
    return byte >= 0x20 && byte <= 0x7E && byte != '%';
}

static size_t character_len(const uint8_t *at)
{
    size_t len = 1;
    while (at[0] >= 0xC0 && len < 4 && (at[len] & 0xC0) == 0x80)
        len++;
    return len;
}

size_t grpc_message_encode(const char *message, char *out, size_t size)
{
    static const char hex[] = "0123456789ABCDEF";
    const uint8_t *at = (const uint8_t *)message;
    size_t n = 0;
    CHECK(size > 0);
    while (*at != '\0') {
        size_t len = character_len(at);
        /* RFC 9113 forbids a field value that starts or ends with a space. */
        const bool is_encoded = !is_plain(*at) || (*at == ' ' && (n == 0 || at[1] == '\0'));
        if (n + (is_encoded ? 3 * len : 1) >= size)
            break;
        for (size_t i = 0; i < len; i++) {
            if (!is_encoded) {
                out[n++] = (char)at[i];
                continue;
            }
            out[n++] = '%';
            out[n++] = hex[at[i] >> 4];
            out[n++] = hex[at[i] & 15];
        }
        at += len;
    }
    while (n > 0 && out[n - 1] == ' ') /* The message was truncated after a space. */
        n--;
    out[n] = '\0';
    return n;
}

/* Replaces control characters and invalid or truncated UTF-8 with '?'. */
static void sanitize_text(char *out, size_t n)
{
    for (size_t at = 0; at < n;) {
        size_t len = character_len((const uint8_t *)out + at);
        if (at + len > n)
            len = n - at;
        if (!slice_is_text(slice_of(out + at, len), true)) {
            memset(out + at, '?', len);
        }
        at += len;
    }
}

void grpc_message_decode(struct slice encoded, char *out, size_t size)
{
    uint8_t *decoded = mem_alloc(encoded.len);
    const size_t n = min_u64(text_unescape(encoded, decoded).len, size - 1);
    CHECK(size > 0 && slice_to_cstr(slice_of(decoded, n), out, size));
    free(decoded);
    sanitize_text(out, n);
}

/* --- Status codes ------------------------------------------------------------------------------------------------- */

bool grpc_status_parse(struct slice text, enum lapse_code *code)
{
    uint64_t value;
    if ((text.len > 1 && text.data[0] == '0') || !slice_to_number(text, LAPSE_UNAUTHENTICATED, &value))
        return false;
    *code = (enum lapse_code)value;
    return true;
}

bool grpc_content_type_is_ours(struct slice value)
{
    static const char *const ours[] = {"application/grpc+proto", "application/grpc"};
    for (size_t i = 0; i < ARRAY_LEN(ours); i++) {
        size_t len = strlen(ours[i]);
        if (value.len >= len && memcmp(value.data, ours[i], len) == 0)
            return value.len == len || value.data[len] == ';';
    }
    return false;
}

enum lapse_code grpc_code_of_http(unsigned status)
{
    switch (status) {
    case 400:
        return LAPSE_INTERNAL;
    case 401:
        return LAPSE_UNAUTHENTICATED;
    case 403:
        return LAPSE_PERMISSION_DENIED;
    case 404:
        return LAPSE_UNIMPLEMENTED;
    case 429:
    case 502:
    case 503:
    case 504:
        return LAPSE_UNAVAILABLE;
    default:
        return LAPSE_UNKNOWN;
    }
}

enum lapse_code grpc_code_of_reset(uint32_t h2_error)
{
    switch (h2_error) {
    case NGHTTP2_REFUSED_STREAM:
        return LAPSE_UNAVAILABLE;
    case NGHTTP2_CANCEL:
        return LAPSE_CANCELLED;
    case NGHTTP2_ENHANCE_YOUR_CALM:
        return LAPSE_RESOURCE_EXHAUSTED;
    case NGHTTP2_INADEQUATE_SECURITY:
        return LAPSE_PERMISSION_DENIED;
    default:
        return LAPSE_INTERNAL;
    }
}
