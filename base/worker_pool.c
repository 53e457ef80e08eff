#include "base/worker_pool.h"

#include <pthread.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/thread.h"

struct worker_pool {
    pthread_mutex_t lock; /* Protects the following members. */
    pthread_cond_t wake;
    STAILQ_HEAD(, worker_job) jobs;
    uint32_t waiting, waiting_max;
    bool ending;
    uint32_t n_workers;
    pthread_t workers[];
};

/* Waits for the next job. Returns NULL once the pool has stopped and its queue is empty. */
static struct worker_job *dequeue_job(struct worker_pool *pool)
{
    CHECK(pthread_mutex_lock(&pool->lock) == 0);
    while (STAILQ_EMPTY(&pool->jobs) && !pool->ending)
        CHECK(pthread_cond_wait(&pool->wake, &pool->lock) == 0);
    struct worker_job *job = STAILQ_FIRST(&pool->jobs);
    if (job != NULL) {
        STAILQ_REMOVE_HEAD(&pool->jobs, link);
        pool->waiting--;
    }
    CHECK(pthread_mutex_unlock(&pool->lock) == 0);
    return job;
}

static void *run_worker(void *arg)
{
    struct worker_job *job = NULL;
    thread_set_name("agent-worker");
    while ((job = dequeue_job(arg)) != NULL)
        job->run(job);
    return NULL;
}

struct worker_pool *worker_pool_new(uint32_t n_workers, uint32_t waiting_max)
{
    struct worker_pool *pool = mem_calloc(1, sizeof *pool + n_workers * sizeof pool->workers[0]);
    CHECK(pthread_mutex_init(&pool->lock, NULL) == 0);
    CHECK(pthread_cond_init(&pool->wake, NULL) == 0);
    STAILQ_INIT(&pool->jobs);
    pool->n_workers = n_workers;
    pool->waiting_max = waiting_max;
    for (uint32_t i = 0; i < n_workers; i++)
        CHECK(pthread_create(&pool->workers[i], NULL, run_worker, pool) == 0);
    return pool;
}

bool worker_pool_submit(struct worker_pool *pool, struct worker_job *job)
{
    CHECK(pthread_mutex_lock(&pool->lock) == 0);
    bool is_accepted = !pool->ending && pool->waiting < pool->waiting_max;
    if (is_accepted) {
        STAILQ_INSERT_TAIL(&pool->jobs, job, link);
        pool->waiting++;
    }
    CHECK(pthread_cond_signal(&pool->wake) == 0);
    CHECK(pthread_mutex_unlock(&pool->lock) == 0);
    return is_accepted;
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
    CHECK(pool->ending && STAILQ_EMPTY(&pool->jobs));
    CHECK(pthread_cond_destroy(&pool->wake) == 0);
    CHECK(pthread_mutex_destroy(&pool->lock) == 0);
    free(pool);
}
