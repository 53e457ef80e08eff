/* An event, parsed once for all code that renders it. Its fields are looked up by their names in lapse.v1.Event. */
#ifndef LAPSE_NODE_WEBHOOKS_HOOK_EVENT_H
#define LAPSE_NODE_WEBHOOKS_HOOK_EVENT_H

#include <jansson.h>

#include "base/bytes.h"
#include "store/store.h"

struct hook_event {
    json_t *value; /* The event in protobuf's JSON mapping. */
    enum store_event_type type;
    int64_t time_ms; /* When the event happened. An expiry during a cluster outage is recorded later. */
};

/* Returns false if the bytes are not a lapse.v1.Event. */
bool hook_event_read(struct slice bytes, struct hook_event *event);
/* Accepts a zeroed struct. */
void hook_event_free(struct hook_event *event);

/* Return a member of an object, or "" and 0 if the member or the object is missing. The string lives as long as the
 * event. */
const char *hook_text(const json_t *object, const char *name);
int64_t hook_number(const json_t *object, const char *name);

#endif
