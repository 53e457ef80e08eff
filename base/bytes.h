/* Byte ranges, bounded growable buffers and shared immutable blobs.
 *
 * Three types cover every use of raw memory in Lapse:
 *
 *   struct slice   a pointer and a length that borrow bytes from another owner
 *   struct buf     owned bytes that can grow up to a limit set at initialization
 *   struct blob    immutable, reference-counted bytes that threads may share (an encoded event, a frame)
 */
#ifndef LAPSE_BASE_BYTES_H
#define LAPSE_BASE_BYTES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/result.h"

struct slice {
    const uint8_t *data; /* May be NULL if `len` is 0. */
    size_t len;
};

static inline struct slice slice_of(const void *data, size_t len)
{
    return (struct slice){(const uint8_t *)data, len};
}

static inline struct slice slice_str(const char *text)
{
    return slice_of(text, text == NULL ? 0 : strlen(text));
}

static inline bool slice_equal(struct slice a, struct slice b)
{
    return a.len == b.len && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}

static inline bool slice_starts_with(struct slice text, struct slice start)
{
    return text.len >= start.len && slice_equal(slice_of(text.data, start.len), start);
}

/* Returns `text` without its first `n` bytes, which must exist. */
static inline struct slice slice_skip(struct slice text, size_t n)
{
    return slice_of(text.data + n, text.len - n);
}

/* Returns the offset of the first `wanted` in `text`, or text.len if there is none. */
static inline size_t slice_find(struct slice text, char wanted)
{
    const uint8_t *at = text.len == 0 ? NULL : memchr(text.data, wanted, text.len);
    return at == NULL ? text.len : (size_t)(at - text.data);
}

/* Returns the bytes before the first `separator`, or all bytes if there is none. Removes them and the separator from
 * `rest`. */
static inline struct slice slice_cut(struct slice *rest, char separator)
{
    const struct slice first = slice_of(rest->data, slice_find(*rest, separator));
    if (rest->len > 0)
        *rest = slice_skip(*rest, first.len + (first.len < rest->len));
    return first;
}

/* Compares two slices byte by byte, like strcmp. A prefix sorts before the longer slice. */
int slice_compare(struct slice a, struct slice b);

#define ASCII_ALPHANUMERIC "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define ASCII_LOWER_HEX "0123456789abcdef"
/* Returns true if every byte of `text` is one of the characters in `allowed`, and thus also if `text` is empty. */
bool slice_has_only(struct slice text, const char *allowed);

/* Parses a number that consists only of decimal digits. Returns false and leaves `number` unchanged if `text` is empty
 * or malformed, or if the number is greater than `max`. */
bool slice_to_number(struct slice text, uint64_t max, uint64_t *number);

/* Writes two lower-case hexadecimal digits per byte and a NUL. `text` must hold 2 * bytes.len + 1 characters. */
void slice_to_hex(struct slice bytes, char *text);

/* Returns the value of a hexadecimal digit of either case, or -1 for any other character. */
int hex_digit_value(uint8_t digit);

/* Appends formatted text to the string in `out`, a buffer of `size` bytes that must already contain a NUL. If the text
 * does not fit, appends as much as fits and returns false. The result is always NUL-terminated. */
bool cstr_append(char *out, size_t size, const char *format, ...) LAPSE_PRINTF(3, 4);

/* Copies `text` into `out` as a NUL-terminated string. Returns false and leaves `out` unchanged if the string does not
 * fit in `size` bytes. */
bool slice_to_cstr(struct slice text, char *out, size_t size);

/* Decodes the UTF-8 sequence at `at`, which must be before `end`. Returns its length in bytes, or 0 if it is malformed
 * (truncated, overlong, a surrogate or above U+10FFFF). */
size_t utf8_decode(const uint8_t *at, const uint8_t *end, uint32_t *code);

/* Returns true if `text` is well-formed UTF-8 (RFC 3629) without control characters (U+0000..U+001F, U+007F..U+009F).
 * With `allow_newline`, tabs and newlines are accepted. */
bool slice_is_text(struct slice text, bool allow_newline);

struct buf {
    uint8_t *data;
    size_t len;
    size_t capacity;
    size_t max; /* An append that would exceed this size fails with RESOURCE_EXHAUSTED and changes nothing. */
};

void buf_init(struct buf *buf, size_t max);
/* Frees the buffer's memory. The buffer may be zeroed, and can be reused afterwards. */
void buf_free(struct buf *buf);
/* Erases the buffer's memory and then frees it. Use this for secrets. */
void buf_wipe(struct buf *buf);
static inline void buf_clear(struct buf *buf)
{
    buf->len = 0;
}
static inline struct slice buf_slice(const struct buf *buf)
{
    return slice_of(buf->data, buf->len);
}
/* Ensures capacity for `more` additional bytes. Returns RESOURCE_EXHAUSTED if that exceeds the maximum size. */
lapse_result buf_reserve(struct buf *buf, size_t more) LAPSE_MUST_USE;
lapse_result buf_append_grow(struct buf *buf, const void *data, size_t len) LAPSE_MUST_USE;
static inline LAPSE_MUST_USE lapse_result buf_append(struct buf *buf, const void *data, size_t len)
{
    /* Fast path: encoders append a few bytes at a time, and the capacity is usually sufficient. */
    if (len == 0 || len > buf->capacity - buf->len)
        return buf_append_grow(buf, data, len);
    memcpy(buf->data + buf->len, data, len);
    buf->len += len;
    return lapse_ok();
}
lapse_result buf_printf(struct buf *buf, const char *format, ...) LAPSE_MUST_USE LAPSE_PRINTF(2, 3);
/* Removes `len` bytes from the front of the buffer. */
void buf_consume(struct buf *buf, size_t len);

/* Reference-counted immutable bytes. The count is atomic, so any thread may acquire and release references. */
struct blob {
    _Atomic(uint32_t) refs;
    uint32_t len;
    uint8_t data[];
};

/* Returns a blob with one reference that holds a copy of `bytes`, which must be smaller than 4 GiB. Never returns
 * NULL. */
struct blob *blob_new(struct slice bytes);
struct blob *blob_ref(struct blob *blob);
/* Releases one reference, and frees the blob with the last one. Accepts NULL. */
void blob_unref(struct blob *blob);
static inline struct slice blob_slice(const struct blob *blob)
{
    return slice_of(blob->data, blob->len);
}

/* The mem_* functions abort the process if memory is exhausted, because a daemon that cannot allocate cannot uphold its
 * guarantees. They never return NULL. */
void *mem_alloc(size_t size);
void *mem_calloc(size_t count, size_t size);
void *mem_realloc(void *pointer, size_t size);
char *mem_strdup(const char *text);

/* Grows an array of `n` items, if necessary, so that it can hold one more. */
#define ARRAY_GROW(items, n, capacity)                                                                                 \
    do {                                                                                                               \
        if ((n) == (capacity)) {                                                                                       \
            (capacity) = (capacity) == 0 ? 16 : (capacity) * 2;                                                        \
            (items) = mem_realloc((items), (capacity) * sizeof *(items));                                              \
        }                                                                                                              \
    } while (0)

#endif
