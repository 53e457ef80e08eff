#include <string.h>
#include <time.h>

#include "base/exposition.h"
#include "tests/unit/unit.h"

static const char *text_of(struct buf *text)
{
    expect(lapse_is_ok(buf_append(text, "", 1)));
    return (const char *)text->data;
}

Test(histogram, a_bucket_includes_its_upper_bound)
{
    struct histogram histogram = {0};
    const int64_t took_us[] = {-5, 0, 1, 2, 3, 100000000, 100000001};
    for (size_t i = 0; i < sizeof took_us / sizeof *took_us; i++)
        histogram_add(&histogram, took_us[i]);
    expect_eq(histogram.buckets[0], 3, "less than nothing is nothing");
    expect_eq(histogram.buckets[1], 1);
    expect_eq(histogram.buckets[2], 1);
    expect_eq(histogram.buckets[HISTOGRAM_BOUNDS - 1], 1);
    expect_eq(histogram.buckets[HISTOGRAM_BOUNDS], 1, "a sample above all bounds is still counted");
}

Test(histogram, renders_cumulative_buckets_from_a_given_bound)
{
    struct buf text;
    struct histogram histogram = {0};
    buf_init(&text, 4096);
    histogram_add(&histogram, 3);
    histogram_add(&histogram, 70000000);
    histogram_add(&histogram, 200000000);
    struct exposition page = exposition_begin(&text);
    exposition_histogram(&page, "x_seconds", "a=\"b\"", &histogram, 20000000);
    expect(lapse_is_ok(exposition_end(&page)));
    expect_str_eq(text_of(&text), "x_seconds_bucket{a=\"b\",le=\"20\"} 1\n"
                                  "x_seconds_bucket{a=\"b\",le=\"50\"} 1\n"
                                  "x_seconds_bucket{a=\"b\",le=\"100\"} 2\n"
                                  "x_seconds_bucket{a=\"b\",le=\"+Inf\"} 3\n"
                                  "x_seconds_sum{a=\"b\"} 270.000003\n"
                                  "x_seconds_count{a=\"b\"} 3\n");
    buf_free(&text);
}

static double value_of(const char *page, const char *name)
{
    const char *line = strstr(page, name);
    expect_not_null(line, "%s", name);
    return strtod(line + strlen(name), NULL);
}

Test(exposition, process_metrics_are_exported)
{
    struct buf text;
    buf_init(&text, 4096);
    struct exposition page = exposition_begin(&text);
    exposition_process(&page, "1.2.3");
    expect(lapse_is_ok(exposition_end(&page)));
    const char *told = text_of(&text);
    double started = value_of(told, "\nprocess_start_time_seconds "), now = (double)time(NULL);
    expect(started <= now + 2 && started > now - 3600, "%.2f, now %.2f", started, now);
    expect_not_null(strstr(told, "\nlapse_build_info{version=\"1.2.3\"} 1\n"));
    expect_gt(value_of(told, "\nprocess_cpu_seconds_total "), 0);
    double resident = value_of(told, "\nprocess_resident_memory_bytes ");
    expect(resident > 100000 && resident < value_of(told, "\nprocess_virtual_memory_bytes "));
    double open = value_of(told, "\nprocess_open_fds ");
    expect(open >= 3 && open <= value_of(told, "\nprocess_max_fds "));
    buf_free(&text);
}
