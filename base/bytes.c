#include "base/bytes.h"

#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <utf8proc.h>

#include "base/check.h"
#include "base/fatal.h"

int slice_compare(struct slice a, struct slice b)
{
    size_t common = a.len < b.len ? a.len : b.len;
    int order = common == 0 ? 0 : memcmp(a.data, b.data, common);
    if (order != 0)
        return order;
    return a.len < b.len ? -1 : a.len > b.len;
}

bool slice_has_only(struct slice text, const char *allowed)
{
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] == '\0' || strchr(allowed, text.data[i]) == NULL)
            return false;
    return true;
}

bool slice_to_number(struct slice text, uint64_t max, uint64_t *number)
{
    uint64_t value = 0;
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] < '0' || text.data[i] > '9' || __builtin_mul_overflow(value, 10, &value) ||
            __builtin_add_overflow(value, (uint64_t)(text.data[i] - '0'), &value))
            return false;
    if (text.len == 0 || value > max)
        return false;
    *number = value;
    return true;
}

void slice_to_hex(struct slice bytes, char *text)
{
    static const char digits[] = "0123456789abcdef";
    for (size_t i = 0; i < bytes.len; i++) {
        *text++ = digits[bytes.data[i] >> 4];
        *text++ = digits[bytes.data[i] & 15];
    }
    *text = '\0';
}

int hex_digit_value(uint8_t digit)
{
    if (digit >= '0' && digit <= '9')
        return digit - '0';
    digit |= 'a' - 'A';
    return digit >= 'a' && digit <= 'f' ? digit - 'a' + 10 : -1;
}

bool cstr_append(char *out, size_t size, const char *format, ...)
{
    size_t len = strnlen(out, size);
    CHECK(len < size);
    va_list args;
    va_start(args, format);
    int n = vsnprintf(out + len, size - len, format, args);
    va_end(args);
    CHECK(n >= 0);
    return (size_t)n < size - len;
}

bool slice_to_cstr(struct slice text, char *out, size_t size)
{
    if (text.len >= size)
        return false;
    if (text.len > 0)
        memcpy(out, text.data, text.len);
    out[text.len] = '\0';
    return true;
}

size_t utf8_decode(const uint8_t *at, const uint8_t *end, uint32_t *code)
{
    utf8proc_int32_t decoded = at[0];
    const utf8proc_ssize_t len = at[0] < 0x80 ? 1 : utf8proc_iterate(at, end - at, &decoded);
    if (len <= 0)
        return 0;
    *code = (uint32_t)decoded;
    return (size_t)len;
}

bool slice_is_text(struct slice text, bool allow_newline)
{
    const uint8_t *at = text.data, *end = text.len == 0 ? text.data : text.data + text.len;
    while (at < end) {
        uint32_t code = 0;
        size_t len = utf8_decode(at, end, &code);
        if (len == 0)
            return false;
        bool control = code < 0x20 || (code >= 0x7F && code <= 0x9F);
        if (control && !(allow_newline && (code == '\n' || code == '\t')))
            return false;
        at += len;
    }
    return true;
}

void buf_init(struct buf *buf, size_t max)
{
    *buf = (struct buf){.max = max};
}

void buf_free(struct buf *buf)
{
    free(buf->data);
    *buf = (struct buf){.max = buf->max};
}

void buf_wipe(struct buf *buf)
{
    if (buf->data != NULL)
        explicit_bzero(buf->data, buf->capacity);
    buf_free(buf);
}

lapse_result buf_reserve(struct buf *buf, size_t more)
{
    if (more > buf->max - buf->len)
        return lapse_failed(LAPSE_RESOURCE_EXHAUSTED);
    size_t need = buf->len + more;
    if (need <= buf->capacity)
        return lapse_ok();
    size_t capacity = buf->capacity < 64 ? 64 : buf->capacity;
    while (capacity < need)
        capacity *= 2;
    if (capacity > buf->max)
        capacity = buf->max;
    buf->data = mem_realloc(buf->data, capacity);
    buf->capacity = capacity;
    return lapse_ok();
}

lapse_result buf_append_grow(struct buf *buf, const void *data, size_t len)
{
    lapse_result result = buf_reserve(buf, len);
    if (!lapse_is_ok(result))
        return result;
    if (len > 0)
        memcpy(buf->data + buf->len, data, len);
    buf->len += len;
    return lapse_ok();
}

lapse_result buf_printf(struct buf *buf, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    int n = vsnprintf(NULL, 0, format, args);
    va_end(args);
    CHECK(n >= 0);
    /* Reserve one extra byte for the NUL that vsnprintf writes. It is not counted in `len`. */
    lapse_result result = buf_reserve(buf, (size_t)n + 1);
    if (!lapse_is_ok(result))
        return result;
    va_start(args, format);
    (void)vsnprintf((char *)buf->data + buf->len, (size_t)n + 1, format, args);
    va_end(args);
    buf->len += (size_t)n;
    return lapse_ok();
}

void buf_consume(struct buf *buf, size_t len)
{
    CHECK(len <= buf->len);
    buf->len -= len;
    if (buf->len > 0 && len > 0)
        memmove(buf->data, buf->data + len, buf->len);
}

struct blob *blob_new(struct slice bytes)
{
    CHECK(bytes.len <= UINT32_MAX);
    struct blob *blob = mem_alloc(sizeof *blob + bytes.len);
    atomic_init(&blob->refs, 1);
    blob->len = (uint32_t)bytes.len;
    if (bytes.len > 0)
        memcpy(blob->data, bytes.data, bytes.len);
    return blob;
}

struct blob *blob_ref(struct blob *blob)
{
    atomic_fetch_add_explicit(&blob->refs, 1, memory_order_relaxed);
    return blob;
}

void blob_unref(struct blob *blob)
{
    if (blob != NULL && atomic_fetch_sub_explicit(&blob->refs, 1, memory_order_acq_rel) == 1)
        free(blob);
}

static void *abort_if_null(void *pointer)
{
    if (pointer == NULL)
        fatal_abort("out of memory");
    return pointer;
}

void *mem_alloc(size_t size)
{
    return abort_if_null(malloc(size == 0 ? 1 : size));
}

void *mem_calloc(size_t count, size_t size)
{
    return abort_if_null(calloc(count == 0 ? 1 : count, size == 0 ? 1 : size));
}

void *mem_realloc(void *pointer, size_t size)
{
    return abort_if_null(realloc(pointer, size == 0 ? 1 : size));
}

char *mem_strdup(const char *text)
{
    return abort_if_null(strdup(text));
}
