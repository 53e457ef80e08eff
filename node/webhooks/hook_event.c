#include "node/webhooks/hook_event.h"

#include <stdlib.h>

#include "proto/api/json.h"

/* Maps a name such as "EVENT_REVOKED" to its type. A type that is unknown to this build appears as a number, and gives
 * 0. */
static enum store_event_type type_of(const json_t *event)
{
    const char *name = hook_text(event, "type");
    for (int type = 1; type <= STORE_EVENT_LAST; type++)
        if (strncmp(name, "EVENT_", 6) == 0 && strcmp(name + 6, store_event_name((enum store_event_type)type)) == 0)
            return (enum store_event_type)type;
    return 0;
}

bool hook_event_read(struct slice bytes, struct hook_event *event)
{
    json_t *value = json_value_of_message("lapse.v1.Event", bytes, NULL);
    if (value == NULL)
        return false;
    *event = (struct hook_event){.value = value, .type = type_of(value), .time_ms = hook_number(value, "time_ms")};
    if (event->type == STORE_EVENT_EXPIRED || event->type == STORE_EVENT_TIMED_OUT)
        event->time_ms = hook_number(json_object_get(value, "grant"), "ended_ms");
    return true;
}

void hook_event_free(struct hook_event *event)
{
    json_decref(event->value);
    event->value = NULL;
}

const char *hook_text(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text == NULL ? "" : text;
}

int64_t hook_number(const json_t *object, const char *name)
{
    const json_t *value = json_object_get(object, name);
    return json_is_integer(value) ? json_integer_value(value) : strtoll(hook_text(object, name), NULL, 10);
}
