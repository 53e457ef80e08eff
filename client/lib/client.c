/* The lifecycle of a client, and the queue of operations that wait for a connection. See client.h. */
#include "client/lib/client.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/openssl_check.h"
#include "client/lib/reserved.h"

#define CALLS_MAX_DEFAULT 1024
#define BACKOFF_MIN_MS 10
#define BACKOFF_MAX_MS 500

#ifndef LAPSE_VERSION
#error "the build defines LAPSE_VERSION"
#endif

const char *lapse_version(void)
{
    return LAPSE_VERSION;
}

bool client_is_transient(enum lapse_code code)
{
    return code == LAPSE_UNAVAILABLE || code == LAPSE_UNKNOWN;
}

/* --- Tasks from other threads ------------------------------------------------------------------------------------- */

bool client_post(struct lapse_client *client, struct client_task *task)
{
    pthread_mutex_lock(&client->lock);
    bool fresh = !task->queued;
    if (fresh) {
        task->queued = true;
        STAILQ_INSERT_TAIL(&client->tasks, task, entry);
    }
    pthread_mutex_unlock(&client->lock);
    client_thread_schedule(client->thread, &client->deferred);
    return fresh;
}

static struct client_task *dequeue_task(struct lapse_client *client, bool *stop)
{
    pthread_mutex_lock(&client->lock);
    struct client_task *task = STAILQ_FIRST(&client->tasks);
    if (task != NULL) {
        STAILQ_REMOVE_HEAD(&client->tasks, entry);
        task->queued = false;
    }
    *stop = client->stop;
    pthread_mutex_unlock(&client->lock);
    return task;
}

void lapse_client_set_call_observer(struct lapse_client *client, lapse_call_info_cb callback, void *arg)
{
    client->on_call_end = callback;
    client->on_call_end_arg = arg;
}

bool client_is_own_thread(const struct lapse_client *client)
{
    return client_thread_is_self(client->thread);
}

static void run_renew(struct client_task *task)
{
    struct lapse_client *client = CONTAINER_OF(task, struct lapse_client, renew_task);
    if (client->ending)
        return;
    link_renew(client->link);
    client_process_queue(client);
}

void client_renew(struct lapse_client *client)
{
    (void)client_post(client, &client->renew_task);
}

/* --- Waiting ------------------------------------------------------------------------------------------------------ */

static void on_timer(uv_timer_t *timer)
{
    client_process_queue(timer->data);
}

void client_wait(struct lapse_client *client, struct pending_operation *pending)
{
    CHECK(!pending->waiting);
    pending->waiting = true;
    TAILQ_INSERT_TAIL(&client->waiting, pending, entry);
    CHECK(uv_timer_start(&client->timer, on_timer, 0, 0) == 0);
}

void client_wait_again(struct lapse_client *client, struct pending_operation *pending)
{
    uint32_t shift = pending->attempts < 8 ? pending->attempts : 8;
    uint32_t delay = BACKOFF_MIN_MS << shift;
    if (delay > BACKOFF_MAX_MS)
        delay = BACKOFF_MAX_MS;
    pending->attempts++;
    pending->not_before_ms = clock_boot_ms() + link_jitter_ms(delay);
    client_wait(client, pending);
}

void client_retry(struct lapse_client *client, struct pending_operation *pending,
                  const struct link_connection *connection)
{
    if (pending->attempts > 0 || !link_has_replacement(connection)) {
        client_wait_again(client, pending);
        return;
    }
    pending->attempts++;
    client_wait(client, pending);
}

void client_wait_idle(struct lapse_client *client, struct pending_operation *pending, int64_t ms)
{
    pending->not_before_ms = clock_boot_ms() + ms;
    pending->is_idle = true;
    client_wait(client, pending);
}

void client_wait_end(struct lapse_client *client, struct pending_operation *pending)
{
    if (!pending->waiting)
        return;
    pending->waiting = false;
    TAILQ_REMOVE(&client->waiting, pending, entry);
}

static void give_up(struct lapse_client *client, struct pending_operation *pending, const struct lapse_error *cause)
{
    client_wait_end(client, pending);
    pending->ops->give_up(pending, cause);
}

/* Fails or starts one waiting operation, or leaves it in the queue. Returns when it must be checked again. */
static int64_t check_pending(struct lapse_client *client, struct pending_operation *pending, int64_t now)
{
    if (now >= pending->deadline_ms) {
        struct lapse_error late = {.code = LAPSE_DEADLINE_EXCEEDED};
        give_up(client, pending, &late);
        return INT64_MAX;
    }
    if (now < pending->not_before_ms)
        return pending->not_before_ms < pending->deadline_ms ? pending->not_before_ms : pending->deadline_ms;
    pending->is_idle = false;
    if (!link_is_ready(client->link)) {
        link_want(client->link);
        return pending->deadline_ms;
    }
    client_wait_end(client, pending);
    pending->ops->start(pending);
    return INT64_MAX;
}

/* Makes one pass over the queue; operations that are added meanwhile wait for the next pass. Starting or failing one
 * operation may remove others, so the pass holds no pointer into the queue. It rotates the queue until it reaches a
 * marker. */
void client_process_queue(struct lapse_client *client)
{
    struct pending_operation *pending;
    int64_t now = clock_boot_ms(), again = INT64_MAX;
    struct pending_operation mark = {.waiting = true}; /* Marks the end of this pass. */

    if (client->ending)
        return;
    TAILQ_INSERT_TAIL(&client->waiting, &mark, entry);
    while ((pending = TAILQ_FIRST(&client->waiting)) != &mark) {
        TAILQ_REMOVE(&client->waiting, pending, entry);
        TAILQ_INSERT_TAIL(&client->waiting, pending, entry);
        int64_t at = check_pending(client, pending, now);
        again = at < again ? at : again;
    }
    TAILQ_REMOVE(&client->waiting, &mark, entry);
    if (again != INT64_MAX)
        CHECK(uv_timer_start(&client->timer, on_timer, again > now ? (uint64_t)(again - now) : 0, 0) == 0);
}

/* --- Link callbacks ----------------------------------------------------------------------------------------------- */

static void on_link_ready(void *arg)
{
    client_process_queue(arg);
}

static int64_t on_link_wanted_ms(void *arg)
{
    struct lapse_client *client = arg;
    struct pending_operation *pending;
    int64_t now_ms = clock_boot_ms(), until_ms = INT64_MAX;
    bool is_wanted = false;
    for (pending = TAILQ_FIRST(&client->waiting); pending != NULL; pending = TAILQ_NEXT(pending, entry)) {
        is_wanted = is_wanted || !pending->is_idle;
        until_ms = pending->deadline_ms < until_ms ? pending->deadline_ms : until_ms;
    }
    if (!is_wanted)
        return 0;
    return until_ms > now_ms ? until_ms - now_ms : 1;
}

static void on_link_failure(void *arg, const struct lapse_error *cause, bool is_permanent)
{
    struct lapse_client *client = arg;
    struct pending_operation *pending, *next;
    if (client->ending)
        return;
    for (pending = TAILQ_FIRST(&client->waiting); pending != NULL; pending = next) {
        next = TAILQ_NEXT(pending, entry);
        if (is_permanent)
            give_up(client, pending, cause);
        else if (pending->ops->on_failure != NULL)
            pending->ops->on_failure(pending, cause);
    }
}

static bool on_link_move(void *arg, int64_t trip_us, const char *reason)
{
    struct lapse_client *client = arg;
    if (atomic_load(&client->backups) > 0 || watch_has_snapshot(client) || call_has_partial_stream(client) ||
        (client->on_move != NULL && !client->on_move(client->on_move_arg, trip_us, reason)))
        return false;
    watch_leave_all(client, reason);
    return true;
}

static void on_link_hedge(void *arg, struct link_connection *connection)
{
    struct lapse_client *client = arg;
    if (client->on_hedge != NULL && !client->ending)
        client->on_hedge(client->on_move_arg, connection);
}

static void on_link_standby(void *arg)
{
    struct lapse_client *client = arg;
    if (client->on_standby != NULL && !client->ending)
        client->on_standby(client->on_move_arg);
}

static void on_link_membership(void *arg)
{
    struct lapse_client *client = arg;
    if (client->on_membership != NULL && !client->ending)
        client->on_membership(client->on_membership_arg);
}

static void run_tasks(struct lapse_client *client, bool *stop)
{
    struct client_task *task;
    while ((task = dequeue_task(client, stop)) != NULL)
        task->run(task);
}

static void on_timer_closed(uv_handle_t *handle)
{
    struct lapse_client *client = handle->data;
    client_thread_unschedule(client->thread, &client->deferred);
    pthread_mutex_lock(&client->lock);
    client->is_closed = true;
    CHECK(pthread_cond_signal(&client->closed) == 0);
    pthread_mutex_unlock(&client->lock);
}

/* Runs when the link has closed. It runs the tasks that the last callbacks have posted, so that those tasks observe the
 * shutdown. */
static void on_link_closed(void *arg)
{
    struct lapse_client *client = arg;
    bool stop;
    run_tasks(client, &stop);
    uv_close((uv_handle_t *)&client->timer, on_timer_closed);
}

static const struct link_handler link_handler = {on_link_ready, on_link_failure, on_link_wanted_ms,  on_link_move,
                                                 on_link_hedge, on_link_standby, on_link_membership, on_link_closed};

/* --- Lifecycle ---------------------------------------------------------------------------------------------------- */

/* Runs the queued tasks. Operations that they create start immediately, not in the loop's next iteration. */
static void on_deferred(struct client_deferred *deferred)
{
    struct lapse_client *client = CONTAINER_OF(deferred, struct lapse_client, deferred);
    bool stop;
    if (!client->started) {
        uv_loop_t *loop = client_thread_loop(client->thread);
        client->started = true;
        CHECK(uv_timer_init(loop, &client->timer) == 0);
        link_start(client->link, loop);
    } else if (uv_is_closing((uv_handle_t *)&client->timer)) {
        return;
    }
    run_tasks(client, &stop);
    if (!TAILQ_EMPTY(&client->waiting)) {
        CHECK(uv_timer_stop(&client->timer) == 0);
        client_process_queue(client);
    }
    if (stop && !client->ending) {
        struct lapse_error cancelled;
        struct pending_operation *pending;
        (void)lapse_fail(&cancelled, LAPSE_CANCELLED, "the client was freed");
        client->ending = true;
        while ((pending = TAILQ_FIRST(&client->waiting)) != NULL)
            give_up(client, pending, &cancelled);
        call_end_all(client);
        watch_end_all(client);
        link_close(client->link);
    }
}

lapse_result client_new_on(struct client_thread *thread, const struct lapse_client_options *options,
                           struct lapse_client **out, struct lapse_error *error)
{
    if (HAS_UNKNOWN_MEMBER(options))
        return reject_unknown_member("options", error);
    lapse_result result = openssl_check_providers(error);
    if (!lapse_is_ok(result))
        return result;
    struct lapse_client *client = mem_calloc(1, sizeof *client);
    result = link_new(options, &link_handler, client, &client->link, error);
    if (lapse_is_ok(result) && thread == NULL)
        result = client_thread_new(&client->thread, error);
    if (!lapse_is_ok(result)) {
        link_free(client->link);
        free(client);
        return result;
    }
    if (thread != NULL)
        client->thread = client_thread_ref(thread);
    CHECK(pthread_mutex_init(&client->lock, NULL) == 0);
    clock_condition_init(&client->closed);
    client->deferred.run = on_deferred;
    client->timer.data = client;
    STAILQ_INIT(&client->tasks);
    client->renew_task.run = run_renew;
    client->calls_max = options->calls_max == 0 ? CALLS_MAX_DEFAULT : options->calls_max;
    TAILQ_INIT(&client->waiting);
    TAILQ_INIT(&client->watches);
    TAILQ_INIT(&client->running);
    *out = client;
    return result;
}

lapse_result lapse_client_new(const struct lapse_client_options *options, struct lapse_client **out,
                              struct lapse_error *error)
{
    return client_new_on(NULL, options, out, error);
}

void lapse_client_free(struct lapse_client *client)
{
    if (client == NULL || client_thread_is_stopped(client->thread))
        return;
    CHECK(!client_is_own_thread(client));
    /* Schedule the client's callback (`deferred`) under the lock. Otherwise an earlier run of that callback might close
     * the client first. */
    pthread_mutex_lock(&client->lock);
    client->stop = true;
    client_thread_schedule(client->thread, &client->deferred);
    while (!client->is_closed && client_thread_wait(client->thread, &client->closed, &client->lock))
        continue;
    const bool is_closed = client->is_closed;
    pthread_mutex_unlock(&client->lock);
    if (!is_closed)
        return;
    client_thread_unref(client->thread);
    pthread_cond_destroy(&client->closed);
    pthread_mutex_destroy(&client->lock);
    free(client);
}
