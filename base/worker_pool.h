/* A fixed set of threads that run blocking jobs in the order of submission. */
#ifndef LAPSE_BASE_WORKER_POOL_H
#define LAPSE_BASE_WORKER_POOL_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>

/* A job, which the owner embeds in its own struct. The pool does not access it after calling `run`. */
struct worker_job {
    void (*run)(struct worker_job *job); /* Runs on a worker thread. It may block and may free the job. */
    STAILQ_ENTRY(worker_job) link;
};

struct worker_pool;
struct worker_pool *worker_pool_new(uint32_t n_workers, uint32_t waiting_max);
/* Queues a job. Returns false, and never calls `run`, if `waiting_max` jobs are already waiting or the pool has
 * stopped. Any thread may call this function. */
bool worker_pool_submit(struct worker_pool *pool, struct worker_job *job);
/* Stops accepting jobs, waits for the submitted ones to finish, and joins the workers. Call it only once. Accepts
 * NULL. */
void worker_pool_end(struct worker_pool *pool);
/* Frees a pool after worker_pool_end. Accepts NULL. */
void worker_pool_free(struct worker_pool *pool);

#endif
