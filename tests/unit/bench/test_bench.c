/* Tests the benchmark's calculations and output, which must match what it measured. */
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "bench/harness/process.h"
#include "bench/harness/system.h"
#include "bench/lapse/cluster_internal.h"
#include "bench/report/report.h"
#include "tests/unit/unit.h"

#define MS 1000000

/* --- percentiles -------------------------------------------------------------------------------------------------- */

static struct samples samples_of(int64_t n)
{
    struct samples samples = {0};
    /* Add the numbers 1 to n, alternating between the lowest and the highest. */
    for (int64_t i = 1; i <= n; i++)
        samples_add(&samples, i % 2 == 1 ? (i + 1) / 2 : n + 1 - i / 2);
    return samples;
}

Test(bench, a_percentile_is_the_nearest_rank_sample)
{
    struct samples hundred = samples_of(100), ten = samples_of(10), thousand = samples_of(1000);
    expect_eq(samples_percentile(&hundred, 50), 50);
    expect_eq(samples_percentile(&hundred, 99), 99);
    expect_eq(samples_percentile(&hundred, 99.9), 100);
    expect_eq(samples_percentile(&hundred, 100), 100);
    expect_eq(samples_percentile(&ten, 99), 10);
    expect_eq(samples_percentile(&ten, 11), 2);
    expect_eq(samples_percentile(&ten, 10), 1);
    expect_eq(samples_percentile(&thousand, 99), 990);
    expect_eq(samples_percentile(&thousand, 99.9), 999);
    expect_eq(samples_percentile(&thousand, 0), 1, "nothing is less than the least");
    samples_free(&hundred);
    samples_free(&ten);
    samples_free(&thousand);
}

Test(bench, one_sample_is_every_percentile_and_none_is_0)
{
    struct samples one = {0}, none = {0};
    samples_add(&one, 7);
    expect_eq(samples_percentile(&one, 0), 7);
    expect_eq(samples_percentile(&one, 50), 7);
    expect_eq(samples_percentile(&one, 100), 7);
    expect_eq(samples_percentile(&none, 50), 0);
    samples_free(&one);
}

/* --- reports ------------------------------------------------------------------------------------------------------ */

static const struct system_kind a_kind = {.name = "storage"};

static json_t *write_report(struct bench_report *report)
{
    char path[] = "/tmp/test-bench-XXXXXX";
    struct lapse_error error;
    int fd = mkstemp(path);
    expect(fd >= 0);
    close(fd);
    expect(lapse_is_ok(report_write_json(report, path, &error)), "%s", error.message);
    json_t *json = json_load_file(path, 0, NULL);
    unlink(path);
    expect_not_null(json);
    return json;
}

static const char *text_at(json_t *json, const char *name)
{
    return json_string_value(json_object_get(json, name));
}

static struct bench_report *a_report(void)
{
    struct system system = {.kind = &a_kind, .n_nodes = 3, .version = "1.2", .flags = "--sync", .tuning = "tuned"};
    struct bench_report *report = report_new("revocation", &system);
    report_setting(report, "writes", 4);
    report_setting_text(report, "wait", "enforced");
    for (int64_t ms = 4; ms >= 1; ms--)
        samples_add(report_samples(report, "ack", "acknowledged"), ms * MS);
    report_value(report, "acknowledged_per_s", "acknowledged writes", "1/s", 21000.5);
    report_point(report, "latency", -2 * MS, 3 * MS);
    report_moment(report, "latency", 0, "kill -9 of the leader");
    report_note(report, "%d watchers were cut off", 3);
    return report;
}

Test(bench, a_report_identifies_the_measurement_system_and_host)
{
    struct bench_report *report = a_report();
    json_t *json = write_report(report), *system = json_object_get(json, "system");
    json_t *ack = json_object_get(json_object_get(json, "samples"), "ack");
    expect_str_eq(text_at(json, "schema"), "lapse-bench/1");
    expect_str_eq(text_at(json, "scenario"), "revocation");
    expect_str_eq(text_at(system, "name"), "storage");
    expect_str_eq(text_at(system, "version"), "1.2");
    expect_str_eq(text_at(system, "tuning"), "tuned");
    expect_str_eq(text_at(system, "flags"), "--sync");
    expect_eq(json_integer_value(json_object_get(system, "nodes")), 3);
    expect_eq(json_integer_value(json_object_get(json_object_get(json, "settings"), "writes")), 4);
    expect_str_eq(text_at(json_object_get(json, "settings"), "wait"), "enforced");
    expect(json_integer_value(json_object_get(json_object_get(json, "machine"), "cores")) > 0);
    expect(json_is_null(json_object_get(json, "partial")));
    expect_eq(json_integer_value(json_object_get(ack, "n")), 4);
    expect_eq(json_real_value(json_object_get(ack, "p50")), 2.0);
    expect_eq(json_real_value(json_object_get(ack, "max")), 4.0);
    expect_eq(json_real_value(json_object_get(ack, "mean")), 2.5);
    json_decref(json);
    report_free(report);
}

Test(bench, a_report_holds_distributions_series_and_notes)
{
    struct bench_report *report = a_report();
    json_t *json = write_report(report);
    json_t *distribution = json_object_get(json_object_get(json_object_get(json, "samples"), "ack"), "distribution");
    json_t *series = json_object_get(json_object_get(json, "series"), "latency");
    json_t *point = json_array_get(json_object_get(series, "points"), 0);
    json_t *moment = json_array_get(json_object_get(series, "moments"), 0);
    expect_eq(json_real_value(json_array_get(json_array_get(distribution, 75), 1)), 3.0);
    expect_eq(json_real_value(json_array_get(point, 0)), -2.0);
    expect_eq(json_real_value(json_array_get(point, 1)), 3.0);
    expect_str_eq(json_string_value(json_array_get(moment, 1)), "kill -9 of the leader");
    expect_str_eq(json_string_value(json_array_get(json_object_get(json, "notes"), 0)), "3 watchers were cut off");
    json_decref(json);
    report_free(report);
}

Test(bench, a_part_that_nodes_counted_in_buckets_has_estimates_between_their_bounds)
{
    struct bench_report *report = a_report();
    /* 80 samples of 100 to 200 us, 19 of 1 to 2 ms, and one above the highest bound. */
    const uint64_t buckets[REPORT_BUCKETS] = {[7] = 80, [10] = 19, [REPORT_BUCKETS - 1] = 1},
                   none[REPORT_BUCKETS] = {0};
    report_part(report, "disk", "a sync", buckets);
    report_part(report, "network", "a round trip", none);
    json_t *json = write_report(report), *parts = json_object_get(json, "parts"),
           *disk = json_object_get(parts, "disk");
    expect_eq(json_object_size(parts), 1, "nothing was counted of the network");
    expect_eq(json_integer_value(json_object_get(disk, "n")), 100);
    expect_eq(json_real_value(json_object_get(disk, "p50")), 0.1625);
    expect_eq(json_real_value(json_object_get(disk, "p99")), 2.0);
    json_decref(json);
    report_free(report);
}

Test(bench, a_run_that_ended_early_is_marked_with_the_reason)
{
    struct bench_report *report = a_report();
    report_partial(report, "lapsed 2 exited with signal 9");
    json_t *json = write_report(report);
    expect_str_eq(text_at(json, "partial"), "lapsed 2 exited with signal 9");
    expect_not_null(json_object_get(json_object_get(json, "samples"), "ack"), "the samples are kept");
    json_decref(json);
    report_free(report);
}

Test(bench, a_failed_report_write_returns_the_path_and_the_cause)
{
    struct bench_report *report = report_new("floor", NULL);
    struct lapse_error error;
    expect_eq(report_write_json(report, "/nowhere/report.json", &error).code, LAPSE_UNAVAILABLE);
    expect_not_null(strstr(error.message, "/nowhere/report.json"));
    expect_not_null(strstr(error.message, "No such file"));
    report_free(report);
}

/* --- processes ---------------------------------------------------------------------------------------------------- */

static struct process a_process(char path[64])
{
    struct process process = {.name = "server 1"};
    snprintf(path, 64, "/tmp/test-bench-log-XXXXXX");
    int fd = mkstemp(path);
    expect(fd >= 0);
    close(fd);
    snprintf(process.log, sizeof process.log, "%s", path);
    return process;
}

Test(bench, a_failed_process_is_reported_with_its_last_output)
{
    char path[64];
    struct process process = a_process(path);
    struct lapse_error error;
    char *args[] = {(char *)"/bin/sh", (char *)"-c", (char *)"echo no room left; exit 3", NULL};
    expect_eq(process_run(&process, args, &error).code, LAPSE_UNAVAILABLE);
    expect_not_null(strstr(error.message, "server 1 exited with code 3"), "%s", error.message);
    expect_not_null(strstr(error.message, "no room left"), "%s", error.message);
    unlink(path);
}

Test(bench, an_externally_killed_process_is_detected)
{
    char path[64];
    struct process process = a_process(path);
    struct lapse_error error;
    char *args[] = {(char *)"/bin/sh", (char *)"-c", (char *)"kill -9 $$", NULL};
    expect(lapse_is_ok(process_start(&process, args, NULL, NULL, &error)));
    while (lapse_is_ok(process_check(&process, &error)))
        usleep(1000);
    expect_not_null(strstr(error.message, "server 1 exited with signal 9"), "%s", error.message);
    expect_eq(process.pid, 0);
    unlink(path);
}

Test(bench, a_process_that_was_killed_on_purpose_is_no_failure)
{
    char path[64];
    struct process process = a_process(path);
    struct lapse_error error;
    char *args[] = {(char *)"/bin/sleep", (char *)"1000", NULL};
    expect(lapse_is_ok(process_start(&process, args, NULL, NULL, &error)));
    expect(process_resident(&process) > 0);
    process_kill(&process);
    expect(lapse_is_ok(process_check(&process, &error)));
    expect_eq(process_resident(&process), 0);
    unlink(path);
}

/* --- items -------------------------------------------------------------------------------------------------------- */

Test(bench, an_item_is_recognised_only_by_a_ticket_of_the_same_run)
{
    struct cluster cluster = {.run = "0a1b2c3d"};
    char ticket[CLUSTER_TEXT_SIZE];
    uint32_t item = 0;
    cluster_ticket(&cluster, 1234567, ticket);
    expect(cluster_ticket_parse(&cluster, slice_str(ticket), &item));
    expect_eq(item, 1234567);
    expect_not(cluster_ticket_parse(&cluster, slice_str("ffffffff-1"), &item));
    expect_not(cluster_ticket_parse(&cluster, slice_str("INC-1"), &item));
    expect_not(cluster_ticket_parse(&cluster, slice_str("0a1b2c3d-"), &item));
    expect_not(cluster_ticket_parse(&cluster, slice_str("0a1b2c3d-1x"), &item));
    expect_eq(item, 1234567, "untouched");
}

Test(bench, ids_do_not_move_when_more_items_are_reserved)
{
    struct cluster cluster = {0};
    struct lapse_error error;
    expect(lapse_is_ok(cluster_reserve(&cluster.system, 10, &error)));
    char *id = cluster_id_of(&cluster, 9);
    snprintf(id, CLUSTER_ULID_SIZE, "01JD8Z5M3N0V6Q2R4T8W9X1Y7Z");
    expect(lapse_is_ok(cluster_reserve(&cluster.system, 3 * CLUSTER_ITEMS_CHUNK, &error)));
    expect_eq(cluster_id_of(&cluster, 9), id);
    expect_str_eq(cluster_item_id(&cluster.system, 9), "01JD8Z5M3N0V6Q2R4T8W9X1Y7Z");
    expect_str_eq(cluster_item_id(&cluster.system, 3 * CLUSTER_ITEMS_CHUNK - 1), "");
    expect_eq(cluster_reserve(&cluster.system, UINT32_MAX / 2, &error).code, LAPSE_INVALID_ARGUMENT);
    cluster_items_free(&cluster);
}

Test(bench, systems_are_found_by_name_and_lapse_is_the_first)
{
    expect_str_eq(system_kinds[0]->name, "lapse");
    expect_str_eq(system_find("etcd")->name, "etcd");
    expect_null(system_find("cassandra"));
}
