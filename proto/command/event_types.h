/* A bit set of event types (lapse.v1.EventType). A zero-initialized set is empty. */
#ifndef LAPSE_PROTO_COMMAND_EVENT_TYPES_H
#define LAPSE_PROTO_COMMAND_EVENT_TYPES_H

#include <stdbool.h>
#include <stdint.h>

/* Every event type is less than this value. */
#define EVENT_TYPES_MAX 128

struct event_types {
    uint64_t words[EVENT_TYPES_MAX / 64];
};

static inline void event_types_add(struct event_types *types, unsigned type)
{
    types->words[type / 64] |= UINT64_C(1) << type % 64;
}

static inline bool event_types_have(struct event_types types, unsigned type)
{
    return (types.words[type / 64] >> type % 64 & 1) != 0;
}

static inline unsigned event_types_count(struct event_types types)
{
    return (unsigned)(__builtin_popcountll(types.words[0]) + __builtin_popcountll(types.words[1]));
}

#endif
