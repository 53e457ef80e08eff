/* A fixed set of threads that run blocking jobs in the order of submission. */
#ifndef LAPSE_BASE_WORKER_POOL_H
#define LAPSE_BASE_WORKER_POOL_H

#include <stdbool.h>
#include <stdint.h>

/* Embedded in what the owner keeps about the job; the pool doesn't touch it any more once `run` was called. */
struct worker_job {
    void (*run)(struct worker_job *job); /* on a worker; may block and free the job */
    struct worker_job *next;
};

struct worker_pool;
struct worker_pool *worker_pool_new(uint32_t n_workers, uint32_t waiting_max);
/* False when `waiting_max` jobs wait already, or the pool has ended; `run` is not called then. Any thread. */
bool worker_pool_submit(struct worker_pool *pool, struct worker_job *job);
/* Runs what was submitted and ends the workers; takes no job any more. Once. Accepts NULL. */
void worker_pool_end(struct worker_pool *pool);
/* After its end. Accepts NULL. */
void worker_pool_free(struct worker_pool *pool);

#endif
