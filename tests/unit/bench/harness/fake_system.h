/* An in-process system under test for the benchmark. Each node can respond, be down, hang or reject calls. Items are
 * kept in memory with their deadlines, and watchers are notified immediately. Everything runs on one bench_loop. */
#ifndef LAPSE_TESTS_UNIT_BENCH_HARNESS_FAKE_SYSTEM_H
#define LAPSE_TESTS_UNIT_BENCH_HARNESS_FAKE_SYSTEM_H

#include "bench/harness/system.h"

enum fake_mode {
    FAKE_UP,
    FAKE_DEAD,   /* Every call fails with UNAVAILABLE. */
    FAKE_HANGS,  /* No call completes until its writer is closed. */
    FAKE_REFUSES /* Calls fail with INVALID_ARGUMENT. */
};

struct fake_system;

struct fake_system *fake_system_new(struct bench_loop *loop, uint32_t nodes, uint32_t items);
void fake_system_free(struct fake_system *fake);
struct system *fake_system_of(struct fake_system *fake);
void fake_system_set(struct fake_system *fake, uint32_t node, enum fake_mode mode);
/* Stops or resumes sending events to the watchers of this node. */
void fake_system_pause_events(struct fake_system *fake, uint32_t node, bool deaf);
/* Makes closing a writer take `ms` milliseconds, to simulate a real connection. */
void fake_system_close_slowly(struct fake_system *fake, uint32_t ms);
/* Return how often the item was ended, and how many calls the node received. */
uint32_t fake_system_ends(struct fake_system *fake, uint32_t item);
uint32_t fake_system_calls(struct fake_system *fake, uint32_t node);

#endif
