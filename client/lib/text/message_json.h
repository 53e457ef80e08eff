/* The API's messages as JSON, for programs (proto/api/json.h). People get short names and hex. */
#ifndef LAPSE_CLIENT_LIB_TEXT_MESSAGE_JSON_H
#define LAPSE_CLIENT_LIB_TEXT_MESSAGE_JSON_H

#include <jansson.h>

#include "client/rpc.h"

/* Returns a new object, without unset members. */
json_t *message_json(const struct codec_message *message, const void *object);
/* Appends the JSON text. `plain`: 64-bit numbers as numbers, not as strings. */
void message_json_text(const struct codec_message *message, const void *object, bool plain, struct buf *out);

#endif
