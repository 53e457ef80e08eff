#include "base/worker_pool.h"

#include <pthread.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/holdings.h"
#include "base/thread.h"

struct worker_pool {
    pthread_mutex_t lock; /* Protects the following members. */
    pthread_cond_t wake;
    struct fair_queue jobs;
    struct holdings waiting, running; /* Numbers of jobs. */
    uint32_t waiting_max;
    bool ending;
    uint32_t n_workers;
    pthread_t workers[];
};

static bool has_capacity(const struct holdings *jobs, uint32_t owner, uint32_t capacity)
{
    return owner == 0 ? jobs->total < capacity : holdings_is_below_share(jobs, owner, capacity);
}

static bool may_start(void *arg, const struct fair_entry *job)
{
    const struct worker_pool *pool = arg;
    return pool->ending || has_capacity(&pool->running, job->owner, pool->n_workers);
}

/* Runs a dequeued job. The caller holds the lock, which is released meanwhile. */
static void run_job(struct worker_pool *pool, struct worker_job *job)
{
    const uint32_t owner = job->owner;
    holdings_remove(&pool->waiting, owner, 1);
    holdings_add(&pool->running, owner, 1);
    /* The completion of one job can allow the jobs of two owners to start. */
    if (pool->waiting.total > 0)
        CHECK(pthread_cond_signal(&pool->wake) == 0);
    CHECK(pthread_mutex_unlock(&pool->lock) == 0);
    job->run(job);
    CHECK(pthread_mutex_lock(&pool->lock) == 0);
    holdings_remove(&pool->running, owner, 1);
}

static void *run_worker(void *arg)
{
    struct worker_pool *pool = arg;
    thread_set_name("agent-worker");
    CHECK(pthread_mutex_lock(&pool->lock) == 0);
    while (!pool->ending || pool->waiting.total > 0) {
        struct fair_entry *next = fair_queue_take_if(&pool->jobs, may_start, pool);
        if (next != NULL)
            run_job(pool, CONTAINER_OF(next, struct worker_job, entry));
        else
            CHECK(pthread_cond_wait(&pool->wake, &pool->lock) == 0);
    }
    CHECK(pthread_mutex_unlock(&pool->lock) == 0);
    return NULL;
}

struct worker_pool *worker_pool_new(uint32_t n_workers, uint32_t waiting_max)
{
    struct worker_pool *pool = mem_calloc(1, sizeof *pool + n_workers * sizeof pool->workers[0]);
    CHECK(pthread_mutex_init(&pool->lock, NULL) == 0);
    CHECK(pthread_cond_init(&pool->wake, NULL) == 0);
    fair_queue_init(&pool->jobs);
    pool->n_workers = n_workers;
    pool->waiting_max = waiting_max;
    for (uint32_t i = 0; i < n_workers; i++)
        CHECK(pthread_create(&pool->workers[i], NULL, run_worker, pool) == 0);
    return pool;
}

bool worker_pool_submit(struct worker_pool *pool, struct worker_job *job)
{
    CHECK(pthread_mutex_lock(&pool->lock) == 0);
    bool is_accepted = !pool->ending && has_capacity(&pool->waiting, job->owner, pool->waiting_max);
    if (is_accepted) {
        fair_queue_put(&pool->jobs, job->owner, &job->entry);
        holdings_add(&pool->waiting, job->owner, 1);
        CHECK(pthread_cond_signal(&pool->wake) == 0);
    }
    CHECK(pthread_mutex_unlock(&pool->lock) == 0);
    return is_accepted;
}

bool worker_pool_cancel(struct worker_pool *pool, struct worker_job *job)
{
    CHECK(pthread_mutex_lock(&pool->lock) == 0);
    const bool is_waiting = job->entry.is_queued;
    if (is_waiting) {
        fair_queue_remove(&pool->jobs, &job->entry);
        holdings_remove(&pool->waiting, job->owner, 1);
    }
    CHECK(pthread_mutex_unlock(&pool->lock) == 0);
    return is_waiting;
}

void worker_pool_end(struct worker_pool *pool)
{
    if (pool == NULL)
        return;
    CHECK(pthread_mutex_lock(&pool->lock) == 0);
    pool->ending = true;
    CHECK(pthread_cond_broadcast(&pool->wake) == 0);
    CHECK(pthread_mutex_unlock(&pool->lock) == 0);
    for (uint32_t i = 0; i < pool->n_workers; i++)
        CHECK(pthread_join(pool->workers[i], NULL) == 0);
}

void worker_pool_free(struct worker_pool *pool)
{
    if (pool == NULL)
        return;
    CHECK(pool->ending && fair_queue_is_empty(&pool->jobs));
    CHECK(pthread_cond_destroy(&pool->wake) == 0);
    CHECK(pthread_mutex_destroy(&pool->lock) == 0);
    free(pool);
}
