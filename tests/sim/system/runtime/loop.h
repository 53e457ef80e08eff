/* The part of libuv that the product uses, on the simulated scheduler. loop.c defines libuv's own symbols, which take
 * precedence over the shared library. This header adds what the simulated network needs to deliver I/O. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_RUNTIME_LOOP_H
#define LAPSE_TESTS_SIM_SYSTEM_RUNTIME_LOOP_H

#include <stdbool.h>
#include <sys/queue.h>
#include <uv.h>

/* An I/O notification, embedded in the object that it concerns. Initialize `run` and zero the rest. */
struct loop_io {
    void (*run)(struct loop_io *io);
    bool is_queued;
    TAILQ_ENTRY(loop_io) entry;
};

/* Runs `io` once in the loop's next poll phase, however often it is posted before that. */
void loop_post(uv_loop_t *loop, struct loop_io *io);
/* Adds `change` (1 or -1) to the number of sockets that keep the loop alive. */
void loop_count_socket(uv_loop_t *loop, int change);

#endif
