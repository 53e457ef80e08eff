/* An event, parsed once for all code that renders it. Its fields are looked up by their names in lapse.v1.Event. */
#ifndef LAPSE_NODE_WEBHOOKS_HOOK_EVENT_H
#define LAPSE_NODE_WEBHOOKS_HOOK_EVENT_H

#include <jansson.h>

#include "base/bytes.h"
#include "store/store.h"

struct hook_event {
    json_t *value; /* in protobuf's JSON mapping */
    enum store_event_type type;
    int64_t time_ms; /* when it happened: an expiry while the cluster was down was recorded later */
};

/* Returns false if the bytes are not a lapse.v1.Event. */
bool hook_event_read(struct slice bytes, struct hook_event *event);
/* Accepts a zeroed one. */
void hook_event_free(struct hook_event *event);

/* Members of an object; "" and 0 where there is none, or no object. The text lives as long as the event. */
const char *hook_text(const json_t *object, const char *name);
int64_t hook_number(const json_t *object, const char *name);

#endif
