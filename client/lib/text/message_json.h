/* Converts API messages to JSON for programs (proto/api/json.h). Output for people uses short names and hex instead. */
#ifndef LAPSE_CLIENT_LIB_TEXT_MESSAGE_JSON_H
#define LAPSE_CLIENT_LIB_TEXT_MESSAGE_JSON_H

#include <jansson.h>

#include "client/rpc.h"

/* Returns a new object, without unset members. */
json_t *message_json(const struct codec_message *message, const void *object);
/* Appends the message as JSON. */
void message_json_text(const struct codec_message *message, const void *object, struct buf *out);
/* Returns a revision, a policy version or an epoch as a new decimal string, which is its type in the API's messages. */
json_t *revision_json(uint64_t revision);

#endif
