/* The queue of future events, ordered by virtual time. All activity in the simulator is driven by events.
 *
 * Events with the same time run in the order in which they were added, so that a run depends only on its seed. */
#ifndef LAPSE_TESTS_SIM_EVENTS_H
#define LAPSE_TESTS_SIM_EVENTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* `tag` lets the receiver recognise an outdated event. */
typedef void (*event_cb)(void *arg, uint64_t tag);

struct event {
    int64_t at_us;
    uint64_t order;
    event_cb run;
    event_cb drop; /* Called instead of `run` if the simulation stops first; NULL if there is nothing to free. */
    void *arg;
    uint64_t tag;
};

struct events {
    struct event *heap;
    size_t n, capacity;
    uint64_t next_order;
};

void events_add(struct events *events, struct event event);
/* Removes the earliest event and stores it in `event`. Returns false if the queue is empty. */
bool events_take(struct events *events, struct event *event);
/* Returns the time of the earliest event, or INT64_MAX if the queue is empty. */
int64_t events_next_us(const struct events *events);
/* Drops the remaining events and frees the queue's memory. */
void events_free(struct events *events);

#endif
