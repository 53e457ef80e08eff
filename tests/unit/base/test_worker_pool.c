/* Tests how a worker pool is shared among owners. Each job blocks until the test releases it. */
#include <semaphore.h>
#include <stdatomic.h>

#include "base/check.h"
#include "base/worker_pool.h"
#include "tests/unit/unit.h"

static struct worker_pool *pool;
static struct worker_job jobs[200];
static size_t n_jobs;
static sem_t started, released;
static _Atomic(uint32_t) n_started[4]; /* By owner. */

static void run_job(struct worker_job *job)
{
    n_started[job->owner]++;
    CHECK(sem_post(&started) == 0 && sem_wait(&released) == 0);
}

static void start_pool(uint32_t n_workers, uint32_t waiting_max)
{
    CHECK(sem_init(&started, 0, 0) == 0 && sem_init(&released, 0, 0) == 0);
    pool = worker_pool_new(n_workers, waiting_max);
}

/* Submits `n` jobs, and returns the number that were accepted. */
static size_t submit_jobs(uint32_t owner, size_t n)
{
    const size_t first = n_jobs;
    while (n-- > 0) {
        jobs[n_jobs] = (struct worker_job){.run = run_job, .owner = owner};
        n_jobs += worker_pool_submit(pool, &jobs[n_jobs]);
    }
    return n_jobs - first;
}

static void wait_started(size_t n)
{
    while (n-- > 0)
        CHECK(sem_wait(&started) == 0);
}

static void release_jobs(size_t n)
{
    while (n-- > 0)
        CHECK(sem_post(&released) == 0);
}

static void finish_pool(void)
{
    release_jobs(n_jobs);
    worker_pool_end(pool);
    worker_pool_free(pool);
    expect_eq(n_started[0] + n_started[1] + n_started[2] + n_started[3], n_jobs);
}

Test(worker_pool, G8_an_owner_gets_half_of_the_workers_that_others_leave)
{
    start_pool(8, 100);
    for (uint32_t owner = 1; owner <= 3; owner++) {
        expect_eq(submit_jobs(owner, 10), 10);
        wait_started(8u >> owner);
        expect_eq(n_started[owner], 8u >> owner);
    }
    finish_pool();
}

Test(worker_pool, G8_owners_share_the_queue_and_take_turns)
{
    start_pool(1, 64);
    expect_eq(submit_jobs(0, 1), 1);
    wait_started(1);
    for (uint32_t owner = 1; owner <= 3; owner++)
        expect_eq(submit_jobs(owner, 64), 64u >> owner);
    release_jobs(6);
    wait_started(6);
    expect(n_started[1] == 2 && n_started[2] == 2 && n_started[3] == 2);
    finish_pool();
}

Test(worker_pool, a_cancelled_job_never_runs_and_releases_its_share_of_the_queue)
{
    start_pool(1, 4);
    expect_eq(submit_jobs(0, 1), 1);
    wait_started(1);
    expect_eq(submit_jobs(1, 4), 2);
    expect(!worker_pool_cancel(pool, &jobs[0]));
    expect(worker_pool_cancel(pool, &jobs[--n_jobs]));
    expect_eq(submit_jobs(1, 4), 1);
    expect(worker_pool_cancel(pool, &jobs[--n_jobs]));
    finish_pool();
}

Test(worker_pool, jobs_without_an_owner_can_use_the_whole_pool)
{
    start_pool(4, 10);
    expect_eq(submit_jobs(0, 4), 4);
    wait_started(4);
    expect_eq(submit_jobs(0, 20), 10);
    finish_pool();
}
