/* Builds liblapse's description of each lapse.v1 method, and converts its arguments from JSON. Both use the API's
 * descriptors. */
#ifndef LAPSE_CLIENT_INTEGRATIONS_CONSOLE_METHODS_H
#define LAPSE_CLIENT_INTEGRATIONS_CONSOLE_METHODS_H

#include <jansson.h>
#include <sys/queue.h>

#include "client/lib/call.h"
#include "proto/api/schema_index.h"

struct console_method {
    STAILQ_ENTRY(console_method) entry;
    const struct schema_method *schema;
    const struct schema_message *request;
    struct call_method call;
};

/* A cache of the methods used so far. Only the HTTP server's thread may use it. */
STAILQ_HEAD(methods, console_method);

/* Returns the method with this path, which is valid until methods_free, or NULL if there is none. */
const struct console_method *methods_find(struct methods *methods, const char *path);
void methods_free(struct methods *methods);

/* Converts the JSON `text` and appends it to `message`. An empty string counts as {}. A write gets a request ID if it
 * has none, so that liblapse can retry it. Sets `*request_id` to the ID or NULL. It is borrowed from `*json`, which the
 * caller must release even after an error. Returns INVALID_ARGUMENT if the JSON is invalid. */
lapse_result method_read(const struct console_method *method, struct slice text, struct buf *message, json_t **json,
                         const char **request_id, struct lapse_error *error) LAPSE_MUST_USE;

#endif
