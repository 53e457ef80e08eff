/* Waiting for a condition in a unit test, on real or on virtual time. */
#ifndef LAPSE_TESTS_UNIT_WAIT_H
#define LAPSE_TESTS_UNIT_WAIT_H

#include <pthread.h>
#include <unistd.h>

#include "tests/unit/unit.h"

/* Limit of a wait, in polls of a millisecond. Counting polls excludes the time for which the machine was paused. */
#define WAIT_POLLS_MAX 60000

/* Polls until another thread has made the condition true. Fails the test after WAIT_POLLS_MAX polls. */
#define WAIT_UNTIL(condition) WAIT_POLL(condition, #condition)

/* Like WAIT_UNTIL, but holds the mutex `owner->lock` while it evaluates the condition. */
#define WAIT_FOR(owner, condition)                                                                                     \
    WAIT_POLL(({                                                                                                       \
                  pthread_mutex_lock(&(owner)->lock);                                                                  \
                  const bool is_met_ = (condition);                                                                    \
                  pthread_mutex_unlock(&(owner)->lock);                                                                \
                  is_met_;                                                                                             \
              }),                                                                                                      \
              #condition)

#define WAIT_POLL(condition, text)                                                                                     \
    for (int polls_ = 0; !(condition); (void)usleep(1000))                                                             \
    UNIT_EXPECT(++polls_ < WAIT_POLLS_MAX, "timeout waiting for " text, )

/* Runs the libuv loop in the caller's variable `loop` until the condition is true. */
#define RUN_UNTIL(condition)                                                                                           \
    while (!(condition))                                                                                               \
    (void)uv_run(&loop, UV_RUN_ONCE)

#endif
