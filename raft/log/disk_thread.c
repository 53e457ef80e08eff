/* Two threads that run storage jobs and return them to the loop.
 *
 *   loop --submit--> disk queue --thread: storage_execute--> finished list --wake--> loop: done(job)
 *
 * A thread dequeues as many jobs as one sync can cover: a run of adjacent APPENDs or VOTEs, or one other job. The next
 * group of jobs thus accumulates during a sync, and a later job never delays an earlier job's result. Only the loop
 * empties the finished lists, and `done` may submit jobs or close the threads.
 *
 * On close, each thread drains its queue and reports that it has exited. The loop then joins both threads, which does
 * not block, and closes its handle, whose callback frees the memory. */
#include "raft/log/disk_thread.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#include "base/async_notify.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/thread.h"

#define FILE_CHECK_INTERVAL_MS 1000

struct job_queue {
    struct storage_job *head;
    struct storage_job **tail;
};

struct disk_queue {
    struct disk_thread *owner;
    pthread_t thread;
    bool started;
    bool joined;
    int64_t check_due_ms; /* Boot time of the next log_check_files. Only the thread of the LOG queue uses it. */
    /* The following members are protected by owner->lock. */
    pthread_cond_t wake;
    struct job_queue waiting;
    struct job_queue finished;
    bool ended;
};

struct disk_thread {
    struct log *log;
    disk_thread_done_cb done;
    void *arg;
    struct async_notify wake;
    struct disk_queue queues[2]; /* Indexed by enum storage_queue. */
    pthread_mutex_t lock;
    bool stopping; /* Protected by `lock`. */
    bool closing;  /* disk_thread_close was called. Only the loop accesses this. */
    void (*closed)(void *arg);
    void *closed_arg;
};

static void queue_init(struct job_queue *queue)
{
    queue->head = NULL;
    queue->tail = &queue->head;
}

/* Appends a list of jobs ending in `last`. */
static void queue_put(struct job_queue *queue, struct storage_job *first, struct storage_job *last)
{
    last->next = NULL;
    *queue->tail = first;
    queue->tail = &last->next;
}

/* Dequeues the jobs for one storage_execute: the whole run of APPENDs or VOTEs at the front, or one other job. */
static struct storage_job *queue_pop_run(struct job_queue *queue, struct storage_job **last)
{
    struct storage_job *first = queue->head;
    *last = first;
    bool may_run = first->type == STORAGE_APPEND || first->type == STORAGE_VOTE;
    while (may_run && (*last)->next != NULL && (*last)->next->type == first->type)
        *last = (*last)->next;
    queue->head = (*last)->next;
    if (queue->head == NULL)
        queue->tail = &queue->head;
    (*last)->next = NULL;
    return first;
}

/* Waits until the queue has a job or must stop. The thread of the LOG queue also checks the log's files when that is
 * due. The caller holds the lock. */
static void disk_queue_wait(struct disk_queue *queue)
{
    struct disk_thread *owner = queue->owner;
    const bool checks_files = queue == &owner->queues[STORAGE_QUEUE_LOG];
    for (;;) {
        if (checks_files && clock_boot_ms() >= queue->check_due_ms) {
            pthread_mutex_unlock(&owner->lock);
            log_check_files(owner->log);
            queue->check_due_ms = clock_boot_ms() + FILE_CHECK_INTERVAL_MS;
            pthread_mutex_lock(&owner->lock);
        }
        if (queue->waiting.head != NULL || owner->stopping)
            return;
        const struct timespec until = clock_moment_after(FILE_CHECK_INTERVAL_MS);
        if (checks_files)
            pthread_cond_timedwait(&queue->wake, &owner->lock, &until);
        else
            pthread_cond_wait(&queue->wake, &owner->lock);
    }
}

static void *disk_queue_main(void *arg)
{
    struct disk_queue *queue = arg;
    struct disk_thread *owner = queue->owner;
    if (queue == &owner->queues[STORAGE_QUEUE_LOG]) {
        thread_set_name("disk-log");
        /* Request low scheduling latency, because Raft acknowledgements wait for this thread. */
        thread_set_short_time_slice();
    } else {
        thread_set_name("disk-snapshot");
        thread_give_way();
    }
    pthread_mutex_lock(&owner->lock);
    for (;;) {
        disk_queue_wait(queue);
        if (queue->waiting.head == NULL)
            break;
        struct storage_job *last;
        struct storage_job *first = queue_pop_run(&queue->waiting, &last);
        pthread_mutex_unlock(&owner->lock);
        storage_execute(owner->log, first);
        /* Release the lock before waking the loop, which may preempt this thread and needs the lock immediately. */
        pthread_mutex_lock(&queue->owner->lock);
        queue_put(&queue->finished, first, last);
        pthread_mutex_unlock(&queue->owner->lock);
        async_notify_send(&queue->owner->wake);
        pthread_mutex_lock(&owner->lock);
    }
    queue->ended = true;
    async_notify_send(&owner->wake);
    pthread_mutex_unlock(&owner->lock);
    return NULL;
}

/* Passes a queue's finished jobs to `done`. Returns true if its thread has exited and no job remains. */
static bool disk_queue_deliver(struct disk_thread *thread, struct disk_queue *queue)
{
    pthread_mutex_lock(&thread->lock);
    struct storage_job *job = queue->finished.head;
    queue_init(&queue->finished);
    bool ended = queue->ended;
    pthread_mutex_unlock(&thread->lock);
    while (job != NULL) {
        struct storage_job *next = job->next;
        job->next = NULL;
        thread->done(thread->arg, job);
        job = next;
    }
    return ended;
}

static void disk_queue_join(struct disk_queue *queue)
{
    if (queue->started && !queue->joined) {
        int rc = pthread_join(queue->thread, NULL);
        CHECK(rc == 0);
        queue->joined = true;
    }
}

static void disk_thread_free(struct disk_thread *thread)
{
    for (int i = 0; i < 2; i++)
        pthread_cond_destroy(&thread->queues[i].wake);
    pthread_mutex_destroy(&thread->lock);
    free(thread);
}

static void on_closed(struct async_notify *notify)
{
    struct disk_thread *thread = CONTAINER_OF(notify, struct disk_thread, wake);
    void (*closed)(void *arg) = thread->closed;
    void *arg = thread->closed_arg;
    disk_thread_free(thread);
    if (closed != NULL)
        closed(arg);
}

static void on_wake(struct async_notify *notify)
{
    struct disk_thread *thread = CONTAINER_OF(notify, struct disk_thread, wake);
    bool ended = true;
    for (int i = 0; i < 2; i++)
        ended = disk_queue_deliver(thread, &thread->queues[i]) && ended;
    if (!ended || async_notify_is_closing(notify))
        return;
    for (int i = 0; i < 2; i++)
        disk_queue_join(&thread->queues[i]);
    async_notify_close(notify, on_closed);
}

static void stop_queues(struct disk_thread *thread)
{
    pthread_mutex_lock(&thread->lock);
    thread->stopping = true;
    for (int i = 0; i < 2; i++)
        pthread_cond_signal(&thread->queues[i].wake);
    pthread_mutex_unlock(&thread->lock);
}

static lapse_result disk_queues_start(struct disk_thread *thread, struct lapse_error *error)
{
    for (int i = 0; i < 2; i++) {
        struct disk_queue *queue = &thread->queues[i];
        int rc = pthread_create(&queue->thread, NULL, disk_queue_main, queue);
        if (rc != 0)
            return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "cannot start a disk thread: %s", strerror(rc));
        queue->started = true;
    }
    return lapse_ok();
}

static struct disk_thread *disk_thread_new(struct log *log, disk_thread_done_cb done, void *arg)
{
    struct disk_thread *thread = mem_calloc(1, sizeof *thread);
    thread->log = log;
    thread->done = done;
    thread->arg = arg;
    int rc = pthread_mutex_init(&thread->lock, NULL);
    CHECK(rc == 0);
    for (int i = 0; i < 2; i++) {
        struct disk_queue *queue = &thread->queues[i];
        queue->owner = thread;
        queue->check_due_ms = clock_boot_ms() + FILE_CHECK_INTERVAL_MS;
        clock_condition_init(&queue->wake);
        queue_init(&queue->waiting);
        queue_init(&queue->finished);
    }
    return thread;
}

lapse_result disk_thread_start(uv_loop_t *loop, struct log *log, disk_thread_done_cb done, void *arg,
                               struct disk_thread **thread, struct lapse_error *error)
{
    struct disk_thread *started = disk_thread_new(log, done, arg);
    if (!async_notify_init(&started->wake, loop, on_wake)) {
        disk_thread_free(started);
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED, "cannot watch the disk threads: %s", strerror(errno));
    }
    lapse_result result = disk_queues_start(started, error);
    if (!lapse_is_ok(result)) {
        /* The loop already owns the handle, so the handle's close callback frees the struct in the loop's next
         * iteration. */
        stop_queues(started);
        for (int i = 0; i < 2; i++)
            disk_queue_join(&started->queues[i]);
        async_notify_close(&started->wake, on_closed);
        return result;
    }
    *thread = started;
    return result;
}

void disk_thread_submit(struct disk_thread *thread, struct storage_job *job)
{
    CHECK(!thread->closing);
    struct disk_queue *queue = &thread->queues[storage_job_queue(job)];
    pthread_mutex_lock(&thread->lock);
    queue_put(&queue->waiting, job, job);
    pthread_mutex_unlock(&thread->lock);
    /* Signal after unlocking, because the disk thread may preempt this one and needs the lock immediately. */
    pthread_cond_signal(&queue->wake);
}

void disk_thread_close(struct disk_thread *thread, void (*closed)(void *arg), void *arg)
{
    CHECK(!thread->closing);
    thread->closing = true;
    thread->closed = closed;
    thread->closed_arg = arg;
    stop_queues(thread);
}
