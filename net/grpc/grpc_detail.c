#include "net/grpc/grpc_detail.h"

#include <stdlib.h>

#include "base/base64.h"
#include "base/check.h"
#include "base/wire.h"

#define TYPE_URL_PREFIX "type.googleapis.com/"

/* The field numbers of google.rpc.Status and google.protobuf.Any. */
enum { STATUS_CODE = 1, STATUS_MESSAGE = 2, STATUS_DETAILS = 3, ANY_TYPE_URL = 1, ANY_VALUE = 2 };

char *grpc_details_encode(enum lapse_code code, const char *message, const struct grpc_detail *detail)
{
    struct buf status;
    buf_init(&status, SIZE_MAX);
    struct wire_writer writer = wire_writer(&status);
    wire_put_uint(&writer, STATUS_CODE, code);
    wire_put_bytes(&writer, STATUS_MESSAGE, slice_str(message));
    const size_t any = wire_begin(&writer, STATUS_DETAILS), url = wire_begin(&writer, ANY_TYPE_URL);
    CHECK(lapse_is_ok(buf_printf(&status, TYPE_URL_PREFIX "%s", detail->type)));
    wire_end(&writer, url);
    wire_put_bytes(&writer, ANY_VALUE, detail->value);
    wire_end(&writer, any);
    char *trailer = base64_encode_new(buf_slice(&status));
    trailer[strcspn(trailer, "=")] = '\0'; /* gRPC recommends omitting the padding. */
    buf_free(&status);
    return trailer;
}

void grpc_details_decode(struct slice trailer, struct buf *status)
{
    const size_t len = (trailer.len + 3) / 4 * 4;
    buf_clear(status);
    if (len == 0 || !lapse_is_ok(buf_reserve(status, len)))
        return;
    char *padded = memset(mem_alloc(len), '=', len);
    memcpy(padded, trailer.data, trailer.len);
    if (!base64_decode(slice_of(padded, len), status->data, &status->len))
        buf_clear(status);
    free(padded);
}

bool grpc_details_find(struct slice status, const char *type, struct slice *value)
{
    const struct slice prefix = slice_str(TYPE_URL_PREFIX);
    struct wire_field any;
    for (struct wire_reader reader = wire_reader(status); wire_next(&reader, &any);) {
        if (any.number != STATUS_DETAILS)
            continue;
        const struct slice url = wire_find(any.bytes, ANY_TYPE_URL).bytes;
        if (slice_starts_with(url, prefix) &&
            slice_equal(slice_of(url.data + prefix.len, url.len - prefix.len), slice_str(type))) {
            *value = wire_find(any.bytes, ANY_VALUE).bytes;
            return true;
        }
    }
    return false;
}
