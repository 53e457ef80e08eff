#include "net/grpc/grpc_trace.h"

#include <stdio.h>

#include "base/random.h"

/* Offsets in a traceparent, whose format is "00-" trace "-" parent "-" flags. */
#define TRACE_AT 3u
#define PARENT_AT 36u
#define FLAGS_AT 53u
#define PARENT_BYTES 8u

void grpc_trace_make(char id[GRPC_TRACE_ID_SIZE])
{
    uint8_t bytes[16];
    random_bytes(bytes, sizeof bytes);
    slice_to_hex(slice_of(bytes, sizeof bytes), id);
}

void grpc_trace_format(const char id[GRPC_TRACE_ID_SIZE], char text[GRPC_TRACEPARENT_SIZE])
{
    uint8_t bytes[PARENT_BYTES];
    char parent[2 * PARENT_BYTES + 1];
    random_bytes(bytes, sizeof bytes);
    slice_to_hex(slice_of(bytes, sizeof bytes), parent);
    (void)snprintf(text, GRPC_TRACEPARENT_SIZE, "00-%s-%s-00", id, parent);
}

static bool is_hex(struct slice text, size_t at, size_t end)
{
    return slice_has_only(slice_of(text.data + at, end - at), ASCII_LOWER_HEX);
}

bool grpc_trace_parse(struct slice text, char id[GRPC_TRACE_ID_SIZE])
{
    static const char none[] = "00000000000000000000000000000000";
    size_t len = GRPC_TRACEPARENT_SIZE - 1;
    if (text.len < len || !is_hex(text, 0, 2) || memcmp(text.data, "ff", 2) == 0)
        return false;
    bool is_first_version = memcmp(text.data, "00", 2) == 0;
    if (text.len > len && (is_first_version || text.data[len] != '-'))
        return false;
    if (text.data[TRACE_AT - 1] != '-' || text.data[PARENT_AT - 1] != '-' || text.data[FLAGS_AT - 1] != '-' ||
        !is_hex(text, TRACE_AT, PARENT_AT - 1) || !is_hex(text, PARENT_AT, FLAGS_AT - 1) ||
        !is_hex(text, FLAGS_AT, len))
        return false;
    if (memcmp(text.data + TRACE_AT, none, GRPC_TRACE_ID_SIZE - 1) == 0)
        return false;
    memcpy(id, text.data + TRACE_AT, GRPC_TRACE_ID_SIZE - 1);
    id[GRPC_TRACE_ID_SIZE - 1] = '\0';
    return true;
}
