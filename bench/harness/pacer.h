/* A timer that is precise to a few microseconds. The millisecond resolution of uv_timer would distort the results. A
 * pacer belongs to one loop, and all functions run on that loop's thread. */
#ifndef LAPSE_BENCH_HARNESS_PACER_H
#define LAPSE_BENCH_HARNESS_PACER_H

#include <stdint.h>
#include <uv.h>

struct pacer;

/* Creates a pacer. `due` runs on the loop's thread, never on the caller's stack. */
struct pacer *pacer_new(uv_loop_t *loop, void (*due)(void *arg), void *arg);
/* Schedules one callback at `at_ns` (bench_now_ns), and replaces any earlier schedule. A time in the past fires
 * promptly. */
void pacer_set(struct pacer *pacer, int64_t at_ns);
/* Stops the callbacks, and frees the pacer in a later loop iteration. Accepts NULL. */
void pacer_close(struct pacer *pacer);

#endif
