/* A thread with its own libuv loop. A scenario has two: the writers' loop, whose connections change items, and the
 * watchers' loop, whose connections receive events. The scenario itself runs on the main thread and blocks.
 *
 *   scenario thread --bench_loop_call (waits)--> loop thread: connections, timestamps, samples
 *
 * Timestamps are taken on the loop that sends or receives, never on the scenario's thread. */
#ifndef LAPSE_BENCH_HARNESS_LOOP_H
#define LAPSE_BENCH_HARNESS_LOOP_H

#include <stdbool.h>
#include <stdint.h>
#include <uv.h>

#include "base/result.h"

#define BENCH_NS_PER_MS 1000000LL
#define BENCH_NS_PER_S 1000000000LL

struct bench_loop;

/* Starts the thread. `name` (up to 15 characters) is shown by top and perf. */
struct bench_loop *bench_loop_start(const char *name);
/* Stops the thread. Close all other handles of the loop first, because this function waits for them. Accepts NULL. */
void bench_loop_stop(struct bench_loop *loop);

/* Returns the libuv loop, for code that runs on its thread. */
uv_loop_t *bench_loop_uv(struct bench_loop *loop);
/* Runs work(arg) on the loop's thread, and waits for it. Call it from any other thread. */
void bench_loop_call(struct bench_loop *loop, void (*work)(void *arg), void *arg);
/* Returns the CPU time that the loop's thread has used. Any thread may call it. */
int64_t bench_loop_cpu_ns(const struct bench_loop *loop);

/* Returns CLOCK_MONOTONIC in nanoseconds. All measurements use this clock. */
int64_t bench_now_ns(void);

/* A counter with which the scenario waits for several callbacks. Any thread may use it. */
struct bench_gate;
struct bench_gate *bench_gate_new(void);
void bench_gate_free(struct bench_gate *gate);
/* Adds `need` to the number of outstanding steps. */
void bench_gate_expect(struct bench_gate *gate, uint32_t need);
void bench_gate_step(struct bench_gate *gate);
/* Returns true when no step is outstanding. Returns false after `timeout_ms`, or when a signal interrupts the
 * program. */
bool bench_gate_wait(struct bench_gate *gate, uint32_t timeout_ms);

/* Returns true after SIGINT or SIGTERM. Scenarios then stop, and report their results as partial. */
bool bench_interrupted(void);
/* Returns CANCELLED if bench_interrupted() is true. */
lapse_result bench_check_interrupted(struct lapse_error *error) LAPSE_MUST_USE;
void bench_catch_signals(void);
/* Sleeps for `ms`. Returns early if a signal interrupts the sleep, and immediately if bench_interrupted() is true. */
void bench_pause_ms(uint32_t ms);

#endif
