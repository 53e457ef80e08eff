#include "client/lib/text/message_json.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/limits.h"
#include "proto/api/json.h"

/* Encodes `object`. It was received in a message, so it fits within the limit of a message. */
static struct buf encode_object(const struct codec_message *message, const void *object)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_MESSAGE_OUT);
    CHECK(lapse_is_ok(codec_encode(message, object, &bytes)));
    return bytes;
}

json_t *message_json(const struct codec_message *message, const void *object)
{
    struct buf bytes = encode_object(message, object);
    json_t *json = json_value_of_message(message->name, buf_slice(&bytes), NULL);
    CHECK(json != NULL);
    buf_free(&bytes);
    return json;
}

void message_json_text(const struct codec_message *message, const void *object, struct buf *out)
{
    struct buf bytes = encode_object(message, object);
    CHECK(lapse_is_ok(json_of_message(message->name, buf_slice(&bytes), out)));
    buf_free(&bytes);
}

json_t *revision_json(uint64_t revision)
{
    return json_sprintf("%" PRIu64, revision);
}
