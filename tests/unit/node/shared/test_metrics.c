#include <pthread.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/limits.h"
#include "node/shared/call_metrics.h"
#include "node/shared/metrics.h"
#include "tests/unit/unit.h"

static const char *render_metrics(struct buf *text)
{
    buf_init(text, LIMIT_METRICS_BYTES);
    expect(lapse_is_ok(metrics_render(text)));
    expect(lapse_is_ok(buf_append(text, "", 1)));
    return (const char *)text->data;
}

/* Maps the types in the metrics table to the types on the page. */
#define TYPE_gauge "gauge"
#define TYPE_gauge_ms "gauge"
#define TYPE_counter "counter"
#define TYPE_counter_ms "counter"

Test(metrics, every_metric_is_rendered_with_help_type_and_value)
{
    struct buf text;
    metric_set(METRIC_TERM, 7);
    metric_add(METRIC_WRITES, 2);
    metric_add(METRIC_WRITES, 3);
    const char *page = render_metrics(&text);
#define METRIC_ASSERT(id, type, name, help)                                                                            \
    expect_not_null(strstr(page, "# HELP " name " ["), "%s", name);                                                    \
    expect_not_null(strstr(page, " " help "\n# TYPE " name " " TYPE_##type "\n" name " "), "%s", name);
    METRICS(METRIC_ASSERT)
    expect_not_null(strstr(page, "\nlapse_raft_term 7\n"));
    expect_not_null(strstr(page, "\nlapse_writes_total 5\n"));
    expect_not_null(strstr(page, "\nlapse_build_info{version=\"" LAPSE_VERSION "\"} 1\n"));
    buf_free(&text);
}

Test(metrics, milliseconds_are_exported_as_seconds)
{
    struct buf text;
    metric_set(METRIC_BARRIER_OLDEST_MS, 1250);
    metric_set(METRIC_TIME_AHEAD_MS, -40);
    const char *page = render_metrics(&text);
    expect_not_null(strstr(page, "\nlapse_barrier_oldest_seconds 1.25\n"));
    expect_not_null(strstr(page, "\nlapse_cluster_time_ahead_seconds -0.04\n"));
    buf_free(&text);
}

#define SECOND_NS (1000ull * 1000 * 1000)

/* Simulates one loop iteration that works for `work_us` at `at_s`, between two sleeps. */
static void simulate_iteration(struct loop_meter *meter, uint64_t at_s, uint64_t work_us)
{
    uint64_t end_ns = at_s * SECOND_NS;
    if (meter->iteration_ns == 0)
        loop_meter_record(meter, end_ns - SECOND_NS, 0);
    uint64_t slept_ns = end_ns - meter->iteration_ns - work_us * 1000;
    loop_meter_record(meter, end_ns, meter->idle_ns + slept_ns);
}

Test(metrics, iterations_of_the_core_loop_are_counted_without_their_sleep)
{
    struct buf text;
    struct loop_meter meter = {0};
    simulate_iteration(&meter, 100, 700);
    simulate_iteration(&meter, 101, 20);
    const char *page = render_metrics(&text);
    expect_not_null(strstr(page, "\nlapse_core_loop_seconds_bucket{le=\"0.0005\"} 1\n"));
    expect_not_null(strstr(page, "\nlapse_core_loop_seconds_bucket{le=\"0.001\"} 2\n"));
    expect_not_null(strstr(page, "\nlapse_core_loop_seconds_sum 0.00072\n"));
    buf_free(&text);
}

Test(metrics, calls_are_counted_by_method_and_code)
{
    struct buf text;
    const struct grpc_method methods[] = {{.path = "/lapse.v1.Grants/Get"},
                                          {.path = "/lapse.v1.Grants/Watch", .server_streams = true}};
    call_metrics_name(methods, ARRAY_LEN(methods));
    for (size_t i = 0; i < ARRAY_LEN(methods); i++) {
        call_metrics_begun(i);
        call_metrics_ended(i, LAPSE_NOT_FOUND, 1500);
    }
    const char *page = render_metrics(&text);
#define GET "{grpc_service=\"lapse.v1.Grants\",grpc_method=\"Get\""
    expect_not_null(strstr(page, "\ngrpc_server_started_total" GET "} 1\n"));
    expect_not_null(strstr(page, "\ngrpc_server_handled_total" GET ",grpc_code=\"NotFound\"} 1\n"));
    expect_not_null(strstr(page, "\ngrpc_server_handling_seconds_bucket" GET ",le=\"0.002\"} 1\n"));
    expect_not_null(strstr(page, "\ngrpc_server_handling_seconds_sum" GET "} 0.0015\n"));
    expect_null(
        strstr(page, "\ngrpc_server_handling_seconds_count{grpc_service=\"lapse.v1.Grants\",grpc_method=\"Watch\""),
        "the duration of a stream is not measured");
    buf_free(&text);
}

/* The page must be large enough for all combinations of method and status code. */
Test(metrics, all_methods_fit_on_the_page)
{
    struct buf text;
    struct grpc_method methods[80];
    for (size_t i = 0; i < ARRAY_LEN(methods); i++)
        methods[i] = (struct grpc_method){.path = "/lapse.v1.Eligibilities/CloseCampaign"};
    call_metrics_name(methods, ARRAY_LEN(methods));
    for (size_t i = 0; i < ARRAY_LEN(methods); i++)
        for (int code = LAPSE_OK; code <= LAPSE_UNAUTHENTICATED; code++) {
            call_metrics_begun(i);
            call_metrics_ended(i, (enum lapse_code)code, 1000000);
        }
    (void)render_metrics(&text);
    buf_free(&text);
}

#define ROUNDS 50000

static void *count_in_thread(void *arg)
{
    (void)arg;
    for (int round = 0; round < ROUNDS; round++) {
        metric_add(METRIC_WRITES, 1);
        metric_took(HISTOGRAM_COMMIT, 3);
    }
    return NULL;
}

Test(metrics, threads_lose_no_count)
{
    struct buf text;
    pthread_t threads[2];
    for (size_t i = 0; i < ARRAY_LEN(threads); i++)
        expect_eq(pthread_create(&threads[i], NULL, count_in_thread, NULL), 0);
    for (size_t i = 0; i < ARRAY_LEN(threads); i++)
        expect_eq(pthread_join(threads[i], NULL), 0);
    const char *page = render_metrics(&text);
    expect_not_null(strstr(page, "\nlapse_writes_total 100000\n"));
    expect_not_null(strstr(page, "\nlapse_commit_seconds_count 100000\n"));
    expect_not_null(strstr(page, "\nlapse_commit_seconds_sum 0.3\n"));
    buf_free(&text);
}

Test(metrics, a_buffer_that_is_too_small_is_left_unchanged)
{
    struct buf text;
    buf_init(&text, 512);
    expect(lapse_is_ok(buf_append(&text, "before", 6)));
    expect_eq(metrics_render(&text).code, LAPSE_RESOURCE_EXHAUSTED);
    expect_eq(text.len, 6);
    buf_free(&text);
}
