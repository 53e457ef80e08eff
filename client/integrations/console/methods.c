#include "client/integrations/console/methods.h"

#include <stdlib.h>

#include "base/check.h"
#include "proto/api/json.h"

static const struct schema_field *request_id_of(const struct schema_message *message)
{
    for (size_t i = 0; i < message->n_fields; i++)
        if (slice_equal(message->fields[i].name, slice_str("request_id")))
            return &message->fields[i];
    return NULL;
}

const struct console_method *methods_find(struct methods *methods, const char *path)
{
    struct console_method *method;
    STAILQ_FOREACH (method, methods, entry)
        if (strcmp(method->call.path, path) == 0)
            return method;
    const struct schema_method *schema = schema_find_method(slice_str(path));
    if (schema == NULL)
        return NULL;
    method = mem_calloc(1, sizeof *method);
    method->schema = schema;
    method->request = schema_find_message(slice_str(schema->request));
    const bool changes = request_id_of(method->request) != NULL; /* Every write has a request ID. */
    /* A write counts as slow, because it may wait for enforcement points. */
    method->call = (struct call_method){.path = schema->path,
                                        .input = &call_message_codec,
                                        .output = &call_message_codec,
                                        .request_id_offset = changes ? CALL_MESSAGE_REQUEST_ID : CALL_NO_REQUEST_ID,
                                        .takes_time = changes,
                                        .delivers_once = schema->server_streams};
    STAILQ_INSERT_TAIL(methods, method, entry);
    return method;
}

void methods_free(struct methods *methods)
{
    struct console_method *method;
    while ((method = STAILQ_FIRST(methods)) != NULL) {
        STAILQ_REMOVE_HEAD(methods, entry);
        free(method);
    }
}

/* --- Arguments ---------------------------------------------------------------------------------------------------- */

static json_t *get_member(const json_t *object, const struct schema_field *field)
{
    json_t *value = json_object_getn(object, (const char *)field->name.data, field->name.len);
    return value != NULL ? value : json_object_getn(object, (const char *)field->json_name.data, field->json_name.len);
}

/* Returns the request ID, and generates one if it is missing. An invalid ID is kept, so that the node rejects it. */
static const char *ensure_request_id(const struct schema_message *message, json_t *object)
{
    const struct schema_field *field = request_id_of(message);
    char generated[LAPSE_REQUEST_ID_SIZE];
    json_t *given = field == NULL ? NULL : get_member(object, field);
    bool is_empty = json_is_string(given) && json_string_length(given) == 0;
    if (field == NULL || (given != NULL && !json_is_null(given) && !is_empty))
        return json_string_value(given);
    lapse_request_id_generate(generated);
    (void)json_object_del(object, "requestId");
    CHECK(json_object_set_new(object, "request_id", json_string(generated)) == 0);
    return json_string_value(json_object_get(object, "request_id"));
}

lapse_result method_read(const struct console_method *method, struct slice text, struct buf *message, json_t **json,
                         const char **request_id, struct lapse_error *error)
{
    json_error_t cause;
    text = text.len == 0 ? slice_str("{}") : text;
    *json = json_loadb((const char *)text.data, text.len, JSON_REJECT_DUPLICATES, &cause);
    if (*json == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "invalid JSON: %.200s (line %d)", cause.text, cause.line);
    *request_id = json_is_object(*json) ? ensure_request_id(method->request, *json) : NULL;
    return json_value_to_message(method->schema->request, *json, message, error);
}
