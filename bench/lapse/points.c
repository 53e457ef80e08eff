#include "bench/lapse/points.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/thread.h"
#include "bench/lapse/points_host.h"
#include "client/lib/guard/stream/guard_loop.h"

#define READY_MS 120000
/* Number of points in a process that register concurrently. Thousands of real hosts can register at once, but unlike
 * these points they do not share a CPU. */
#define AT_ONCE 16u
/* Above this number, the points share one thread. Real points each have a machine, whereas separate threads here would
 * evict each other's CPU caches. */
#define THREADS_MAX 9u
/* Termination timeout. It is minimal because there are no sessions, and because nodes subtract it from a lease of the
 * maximum length. */
#define END_MS 1u
#define POLL_INTERVAL_MS 50
/* Number of points that close concurrently. Each waits for its own commits, so thousands would need minutes in
 * sequence. */
#define CLOSING_MAX 64u

struct point {
    struct lapse_guard *guard;
    struct lapse_points_counts *counts;
    bool deciding; /* Used only by the guard's thread. */
};

struct lapse_points {
    struct point *here;
    /* Counts the points that run in this process, unless this is a child process that reports to its parent
     * (points_host.h). */
    struct lapse_points_counts counts;
    struct points_host **hosts;
    uint32_t n, n_hosts;
    atomic_uint next_to_close; /* Index in `here`. */
};

/* The point has no sessions, so there is nothing to terminate. */
static void on_terminate_session(void *arg, struct lapse_guard_session *session,
                                 const struct lapse_guard_termination *ending)
{
    (void)arg, (void)ending;
    lapse_guard_session_close(session, NULL);
}

static void on_state(void *arg, enum lapse_guard_state state, const char *message)
{
    struct point *point = arg;
    bool deciding = state == LAPSE_GUARD_DECIDING;
    (void)message;
    atomic_fetch_add(&point->counts->denials, point->deciding && !deciding);
    atomic_fetch_add(&point->counts->deciding, (unsigned)(deciding - point->deciding));
    point->deciding = deciding;
}

static lapse_result point_open(struct client_thread *thread, const struct cluster_user *user, uint32_t i,
                               uint32_t lease_ms, struct point *point, struct lapse_error *error)
{
    static const char *const scope[] = {CLUSTER_RESOURCES "*"};
    static const struct lapse_guard_callbacks callbacks = {.on_state = on_state,
                                                           .on_terminate_session = on_terminate_session};
    char id[32];
    struct lapse_guard_options options = {.id = id,
                                          .scope = scope,
                                          .n_scope = ARRAY_LEN(scope),
                                          .termination = LAPSE_TERMINATION_ALWAYS,
                                          .terminate_timeout_ms = END_MS,
                                          .lease_ms = lease_ms,
                                          .client = user->options};
    /* Use the default backoff, as real points do. Thousands of simultaneous retries would block each other. */
    options.client.backoff_max_ms = 0;
    snprintf(id, sizeof id, CLUSTER_POINT_PREFIX "%u", i + 1);
    return guard_open_on(thread, (struct guard_traits){0}, &options, &callbacks, point, &point->guard, error);
}

static lapse_result wait_ready(struct lapse_guard *guard, uint32_t lease_ms, struct lapse_error *error)
{
    lapse_result result = lapse_guard_wait_ready(guard, READY_MS, error);
    if (lapse_is_ok(result) && guard->loop->lease_ms + END_MS < lease_ms)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "the nodes grant leases of %u ms, not %u: start them with --limits-lease-ms-max=%u (use "
                          "--node-flag for nodes that lapse-bench starts)",
                          guard->loop->lease_ms, lease_ms, lease_ms);
    return result;
}

lapse_result lapse_points_open_here(const struct cluster_user *user, uint32_t first, uint32_t n, uint32_t lease_ms,
                                    struct lapse_points_counts *counts, struct lapse_points **out,
                                    struct lapse_error *error)
{
    struct lapse_points *points = *out = mem_calloc(1, sizeof *points);
    struct client_thread *thread = NULL;
    lapse_result result = n > THREADS_MAX || counts != NULL ? client_thread_new(&thread, error) : lapse_ok();
    /* The points start with a stored membership, as they do with a state directory. Only the first points have to
     * confirm the membership with the nodes. */
    char membership_file[] = P_tmpdir "/lapse-bench-members-XXXXXX";
    struct cluster_user stored = *user;
    const int fd = mkstemp(membership_file);
    stored.options.membership_file = fd >= 0 && close(fd) == 0 ? membership_file : NULL;
    points->here = mem_calloc(n, sizeof *points->here);
    while (points->n < n && lapse_is_ok(result)) {
        points->here[points->n].counts = counts != NULL ? counts : &points->counts;
        if (points->n >= AT_ONCE)
            result = wait_ready(points->here[points->n - AT_ONCE].guard, lease_ms, error);
        if (lapse_is_ok(result))
            result = point_open(thread, &stored, first + points->n, lease_ms, &points->here[points->n], error);
        points->n += lapse_is_ok(result);
    }
    if (thread != NULL)
        client_thread_unref(thread);
    for (uint32_t i = 0; i < points->n && lapse_is_ok(result); i++)
        result = wait_ready(points->here[i].guard, lease_ms, error);
    (void)unlink(membership_file);
    return result;
}

static void point_user(const struct system *system, uint32_t first, struct cluster_user *user)
{
    char name[16];
    snprintf(name, sizeof name, "proxy%u", 1 + first / CLUSTER_POINTS_EACH);
    cluster_user(system, name, 0, user);
}

/* Waits until `n` points are ready. A child process exits if one of its points cannot register. */
static lapse_result hosts_wait(struct lapse_points *points, uint32_t n, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result) && lapse_points_read_counts(points).deciding < n) {
        for (uint32_t i = 0; i < points->n_hosts && lapse_is_ok(result); i++)
            result = points_host_check(points->hosts[i], error);
        if (bench_interrupted())
            result = lapse_fail(error, LAPSE_CANCELLED, "interrupted");
        bench_pause_ms(POLL_INTERVAL_MS);
    }
    return result;
}

static lapse_result hosts_open(struct lapse_points *points, const struct system *system,
                               const struct lapse_points_options *options, uint32_t each, struct lapse_error *error)
{
    struct cluster_user user;
    lapse_result result = lapse_ok();
    points->hosts = mem_calloc(options->n / each + 1, sizeof(struct points_host *));
    for (uint32_t first = 0; first < options->n && lapse_is_ok(result); first += each) {
        point_user(system, first, &user);
        result = points_host_open(&user, first, (uint32_t)min_i64(options->n - first, each), options->lease_ms,
                                  &points->hosts[points->n_hosts], error);
        points->n_hosts += lapse_is_ok(result);
    }
    return lapse_is_ok(result) ? hosts_wait(points, options->n, error) : result;
}

lapse_result lapse_points_open(struct system *system, const struct lapse_points_options *options,
                               struct lapse_points **out, struct lapse_error *error)
{
    struct cluster_user user;
    uint32_t each = options->each_process_max > 0 ? options->each_process_max : POINTS_HOST_MAX;
    if (options->n <= each) {
        point_user(system, 0, &user);
        return lapse_points_open_here(&user, 0, options->n, options->lease_ms, NULL, out, error);
    }
    *out = mem_calloc(1, sizeof **out);
    return hosts_open(*out, system, options, each, error);
}

static void *close_remaining_guards(void *arg)
{
    struct lapse_points *points = arg;
    for (uint32_t i; (i = atomic_fetch_add(&points->next_to_close, 1)) < points->n;)
        lapse_guard_close(points->here[i].guard);
    return NULL;
}

static void close_guards(struct lapse_points *points)
{
    pthread_t threads[CLOSING_MAX - 1];
    uint32_t n_threads = 0;
    while (n_threads < ARRAY_LEN(threads) && n_threads + 1 < points->n &&
           thread_start(&threads[n_threads], close_remaining_guards, points) == 0)
        n_threads++;
    (void)close_remaining_guards(points);
    while (n_threads > 0)
        CHECK(pthread_join(threads[--n_threads], NULL) == 0);
}

void lapse_points_close(struct lapse_points *points)
{
    if (points == NULL)
        return;
    close_guards(points);
    for (uint32_t i = 0; i < points->n_hosts; i++)
        points_host_close(points->hosts[i]);
    free(points->hosts);
    free(points->here);
    free(points);
}

struct lapse_points_state lapse_points_read_counts(const struct lapse_points *points)
{
    struct lapse_points_state state = {0};
    for (uint32_t i = 0; i <= points->n_hosts; i++) {
        const struct lapse_points_counts *counts =
            i < points->n_hosts ? points_host_counts(points->hosts[i]) : &points->counts;
        state.deciding += atomic_load(&counts->deciding);
        state.denials += atomic_load(&counts->denials);
    }
    return state;
}

uint64_t lapse_points_cpu_us(const struct lapse_points *points)
{
    uint64_t cpu_us = process_cpu_us(&(struct process){.pid = getpid()});
    for (uint32_t i = 0; i < points->n_hosts; i++)
        cpu_us += points_host_cpu_us(points->hosts[i]);
    return cpu_us;
}
