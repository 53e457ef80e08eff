/* Thread creation and scheduling hints. */
#ifndef LAPSE_BASE_THREAD_H
#define LAPSE_BASE_THREAD_H

#include <pthread.h>

/* Works like pthread_create, but blocks all signals in the new thread, so that the main thread or the application
 * handles them. */
int thread_start(pthread_t *thread, void *(*run)(void *arg), void *arg);

/* Names the calling thread for top -H, perf and debuggers. The name is truncated to 15 bytes. Do not call it on the
 * main thread, whose name is also the name of the process. */
void thread_set_name(const char *name);

/* Requests short time slices for the calling thread, which does latency-critical work in short bursts. Its CPU share is
 * unchanged, but it runs soon after waking even when all CPUs are busy, and yielding (thread_let_others) costs little.
 *
 * This requires Linux 6.12 or later and permission to call sched_setattr. Otherwise it has no effect, and latency on a
 * busy machine is higher. Threads that the calling thread starts inherit the setting. */
void thread_set_short_time_slice(void);

/* Permanently lowers the calling thread's priority, for background work. Under CPU contention the thread gets about a
 * tenth of a normal share. It must not take locks that other threads need, because it may be preempted while holding
 * them. */
void thread_give_way(void);

/* Yields the CPU to other runnable threads during long work. The call is cheap if there are none. */
void thread_let_others(void);

#endif
