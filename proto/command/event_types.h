/* A set of types of events (lapse.v1.EventType), one bit for each. */
#ifndef LAPSE_PROTO_COMMAND_EVENT_TYPES_H
#define LAPSE_PROTO_COMMAND_EVENT_TYPES_H

__extension__ typedef unsigned __int128 event_types;
#define EVENT_TYPES_MAX 128
#define EVENT_TYPE_BIT(type) ((event_types)1 << (type))

#endif
