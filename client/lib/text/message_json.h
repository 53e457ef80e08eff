/* Converts API messages to JSON for programs (proto/api/json.h). Output for people uses short names and hex instead. */
#ifndef LAPSE_CLIENT_LIB_TEXT_MESSAGE_JSON_H
#define LAPSE_CLIENT_LIB_TEXT_MESSAGE_JSON_H

#include <jansson.h>

#include "client/rpc.h"

/* Returns a new object, without unset members. */
json_t *message_json(const struct codec_message *message, const void *object);
/* Appends the message as JSON. If `plain` is true, 64-bit integers are written as numbers instead of strings. */
void message_json_text(const struct codec_message *message, const void *object, bool plain, struct buf *out);

#endif
