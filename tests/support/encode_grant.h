/* Encodes a lapse.v1.Grant by itself. The server sends a grant only as a field of another message. */
#ifndef LAPSE_TESTS_SUPPORT_ENCODE_GRANT_H
#define LAPSE_TESTS_SUPPORT_ENCODE_GRANT_H

#include "proto/api/encode.h"

static inline lapse_result encode_grant(const struct grant *grant, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    grant_write(&writer, grant);
    return proto_written(&writer);
}

#endif
