#include "base/exposition.h"

#include <dirent.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/log_queue.h"

struct exposition exposition_begin(struct buf *out)
{
    return (struct exposition){.out = out, .start = out->len, .result = lapse_ok()};
}

lapse_result exposition_end(struct exposition *page)
{
    if (!lapse_is_ok(page->result))
        page->out->len = page->start;
    return page->result;
}

#define WRITE(page, ...)                                                                                               \
    do {                                                                                                               \
        if (lapse_is_ok((page)->result))                                                                               \
            (page)->result = buf_printf((page)->out, __VA_ARGS__);                                                     \
    } while (false)

void exposition_metric(struct exposition *page, const char *name, const char *type, const char *help)
{
    const char *marker = slice_starts_with(slice_str(help), slice_str("[STABLE] ")) ? "" : "[CHANGEABLE] ";
    WRITE(page, "# HELP %s %s%s\n# TYPE %s %s\n", name, marker, help, name, type);
}

void exposition_sample(struct exposition *page, const char *name, const char *labels, double value)
{
    if (*labels == '\0')
        WRITE(page, "%s %.15g\n", name, value);
    else
        WRITE(page, "%s{%s} %.15g\n", name, labels, value);
}

void exposition_number(struct exposition *page, const char *name, const char *type, const char *help, double value)
{
    exposition_metric(page, name, type, help);
    exposition_sample(page, name, "", value);
}

void exposition_label(char *label, const char *name, const char *value)
{
    char *end = stpcpy(stpcpy(label, name), "=\"");
    for (; *value != '\0'; *end++ = *value++)
        if (*value == '"' || *value == '\\')
            *end++ = '\\';
    (void)stpcpy(end, "\"");
}

void exposition_histogram(struct exposition *page, const char *name, const char *labels,
                          const struct histogram *histogram, uint32_t from_us)
{
    const char *comma = *labels == '\0' ? "" : ",", *open = *labels == '\0' ? "" : "{", *close = *open ? "}" : "";
    uint64_t sum_us = atomic_load_explicit(&histogram->sum_us, memory_order_relaxed), count = 0;
    for (size_t i = 0; i < HISTOGRAM_BOUNDS; i++) {
        count += atomic_load_explicit(&histogram->buckets[i], memory_order_relaxed);
        if (histogram_bounds_us[i] >= from_us)
            WRITE(page, "%s_bucket{%s%sle=\"%g\"} %" PRIu64 "\n", name, labels, comma, histogram_bounds_us[i] / 1e6,
                  count);
    }
    count += atomic_load_explicit(&histogram->buckets[HISTOGRAM_BOUNDS], memory_order_relaxed);
    WRITE(page, "%s_bucket{%s%sle=\"+Inf\"} %" PRIu64 "\n", name, labels, comma, count);
    WRITE(page, "%s_sum%s%s%s %.15g\n", name, open, labels, close, (double)sum_us / 1e6);
    WRITE(page, "%s_count%s%s%s %" PRIu64 "\n", name, open, labels, close, count);
}

/* --- Process metrics ---------------------------------------------------------------------------------------------- */

/* Returns the machine's boot time in seconds since the Unix epoch, or 0 if it is unavailable. */
static int64_t boot_time_s(void)
{
    char line[256];
    int64_t boot_s = 0;
    FILE *stat = fopen("/proc/stat", "re");
    if (stat == NULL)
        return 0;
    while (boot_s == 0 && fgets(line, sizeof line, stat) != NULL)
        (void)sscanf(line, "btime %" SCNd64, &boot_s);
    (void)fclose(stat);
    return boot_s;
}

/* Fields of /proc/self/stat: the process's start time in clock ticks since boot, and its memory usage. */
struct process_stat {
    uint64_t start_ticks, virtual_bytes, resident_pages;
};

static bool read_stat(struct process_stat *out)
{
    char text[1024] = "";
    FILE *stat = fopen("/proc/self/stat", "re");
    if (stat == NULL)
        return false;
    text[fread(text, 1, sizeof text - 1, stat)] = '\0';
    (void)fclose(stat);
    /* The second field is a name in parentheses that may contain any character, so count the fields after it. */
    const char *field = strrchr(text, ')');
    for (int i = 2; field != NULL && i < 22; i++)
        field = strchr(field + 1, ' ');
    return field != NULL && sscanf(field, "%" SCNu64 " %" SCNu64 " %" SCNu64, &out->start_ticks, &out->virtual_bytes,
                                   &out->resident_pages) == 3;
}

static void write_stat(struct exposition *page)
{
    struct process_stat stat;
    long hertz = sysconf(_SC_CLK_TCK);
    int64_t boot_s = boot_time_s();
    if (!read_stat(&stat))
        return;
    if (boot_s > 0 && hertz > 0)
        exposition_number(page, "process_start_time_seconds", "gauge",
                          "Start time of the process in seconds since the Unix epoch",
                          (double)boot_s + (double)stat.start_ticks / (double)hertz);
    exposition_number(page, "process_virtual_memory_bytes", "gauge", "Virtual memory size in bytes",
                      (double)stat.virtual_bytes);
    exposition_number(page, "process_resident_memory_bytes", "gauge", "Resident memory size in bytes",
                      (double)stat.resident_pages * (double)sysconf(_SC_PAGESIZE));
}

/* Returns the number of open file descriptors, or a negative value if it is unknown. Linux 6.2 and later report the
 * number as the directory's size, which avoids reading the directory (10 ms for 10,000 entries). */
static long count_descriptors(void)
{
    struct stat status;
    if (stat("/proc/self/fd", &status) == 0 && status.st_size > 0)
        return status.st_size;
    DIR *directory = opendir("/proc/self/fd");
    long open = -3; /* Starts at -3 to exclude ".", ".." and the descriptor of this directory. */
    if (directory == NULL)
        return -1;
    while (readdir(directory) != NULL)
        open++;
    (void)closedir(directory);
    return open;
}

static void write_descriptors(struct exposition *page)
{
    struct rlimit limit;
    long open = count_descriptors();
    if (open >= 0)
        exposition_number(page, "process_open_fds", "gauge", "Number of open file descriptors", (double)open);
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0)
        exposition_number(page, "process_max_fds", "gauge", "Maximum number of open file descriptors",
                          (double)limit.rlim_cur);
}

void exposition_process(struct exposition *page, const char *version)
{
    struct timespec used;
    exposition_metric(page, "lapse_build_info", "gauge", "[STABLE] Always 1; the label contains the version");
    WRITE(page, "lapse_build_info{version=\"%s\"} 1\n", version);
    exposition_number(page, "lapse_log_lines_dropped_total", "counter",
                      "Log lines that were dropped because the log's reader was too slow", (double)log_queue_dropped());
    if (clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used) == 0)
        exposition_number(page, "process_cpu_seconds_total", "counter", "Total user and system CPU time in seconds",
                          (double)used.tv_sec + (double)used.tv_nsec / 1e9);
    write_stat(page);
    write_descriptors(page);
}
