/* A fixed set of threads that run blocking jobs.
 *
 * Owners take turns, and each owner's jobs start in the order of submission. An owner occupies no more workers than
 * remain idle, and no more of the queue than remains free. Busy owners thus get about the same number of workers,
 * however long their jobs take. */
#ifndef LAPSE_BASE_WORKER_POOL_H
#define LAPSE_BASE_WORKER_POOL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/fair_queue.h"

/* A job, which the caller zeroes and embeds in its own struct. The pool does not access it after calling `run`. */
struct worker_job {
    void (*run)(struct worker_job *job); /* Runs on a worker thread. It may block and may free the job. */
    uint32_t owner;                      /* From fair_queue_owner. Jobs with the owner 0 may use the whole pool. */
    struct fair_entry entry;
};

struct worker_pool;
struct worker_pool *worker_pool_new(uint32_t n_workers, uint32_t waiting_max);
/* Queues a job. Returns false, and never calls `run`, if `waiting_max` jobs are already waiting, the owner has
 * exhausted its share of them, or the pool has stopped. Any thread may call this function. */
bool worker_pool_submit(struct worker_pool *pool, struct worker_job *job);
/* Removes a submitted job from the queue, so that `run` is never called. Returns false, and does nothing, if the job
 * has already started. Any thread may call this function. */
bool worker_pool_cancel(struct worker_pool *pool, struct worker_job *job);
/* Stops accepting jobs, waits for the submitted ones to finish, and joins the workers. Call it only once. Accepts
 * NULL. */
void worker_pool_end(struct worker_pool *pool);
/* Frees a pool after worker_pool_end. Accepts NULL. */
void worker_pool_free(struct worker_pool *pool);

#endif
