#include "client/integrations/proxy/standing_scanner.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log_queue.h"
#include "base/minmax.h"
#include "base/thread.h"
#include "client/integrations/proxy/standing_scan.h"

/* Maximum delay before a failed scan is retried. */
#define RETRY_MS 60000
/* Maximum number of findings that --check prints for one database. */
#define CHECK_LINES 200u

/* A copy of a target's settings. */
struct copy {
    struct point_config point;
    struct proxy_database database;
};

struct scanner {
    char label[EXPOSITION_LABEL_SIZE(sizeof "database", LIMIT_POINT_ID)];
    pthread_t thread;
    pthread_mutex_t lock; /* Protects the members below. Never held while waiting for a server. */
    pthread_cond_t wake;
    struct copy *next; /* New settings that the thread has not applied yet. */
    bool stops;
    bool has_counts, is_complete;
    /* Findings by kind in the last scan that reached the server. Index [1] counts expected findings. */
    uint32_t counts[FINDING_KINDS][2];
};

/* --- The thread --------------------------------------------------------------------------------------------------- */

/* Runs one scan, and returns false if it should be retried early. Logs each problem once, and the counts when they
 * change. */
static bool scan_once(struct scanner *scanner, const struct standing_target *target, char **logged)
{
    struct scanner_scan scan;
    struct lapse_error error;
    uint32_t counts[FINDING_KINDS][2] = {{0}}, n_expected = 0;
    lapse_result result = scan_begin(&scan, target, &error);
    if (lapse_is_ok(result))
        result = scan_read_stored(&scan, &error);
    if (lapse_is_ok(result))
        result = scan_report(&scan, &error);
    for (size_t i = 0; i < scan.findings.n; i++) {
        counts[scan.findings.all[i].kind][scan.findings.all[i].expected]++;
        n_expected += scan.findings.all[i].expected;
    }
    const char *problem = scan.problem != NULL ? scan.problem : lapse_is_ok(result) ? "" : error.message;
    const bool has_changed =
        scan.has_scanned && (!scanner->has_counts || memcmp(counts, scanner->counts, sizeof counts) != 0);
    pthread_mutex_lock(&scanner->lock);
    if (scan.has_scanned)
        memcpy(scanner->counts, counts, sizeof counts);
    scanner->has_counts = scanner->has_counts || scan.has_scanned;
    scanner->is_complete = *problem == '\0';
    pthread_mutex_unlock(&scanner->lock);
    if (*problem != '\0' && strcmp(problem, *logged) != 0)
        log_warn("the scan for standing access is incomplete", LOG_STR("database", target->database->name),
                 LOG_STR("error", problem));
    else if (*problem == '\0' && (has_changed || **logged != '\0'))
        log_info("standing access scan completed", LOG_STR("database", target->database->name),
                 LOG_U64("findings", scan.findings.n - n_expected), LOG_U64("expected", n_expected));
    free(*logged);
    *logged = mem_strdup(problem);
    const bool went_well =
        scan.has_scanned && result.code != LAPSE_UNAVAILABLE && result.code != LAPSE_DEADLINE_EXCEEDED;
    scan_end(&scan);
    return went_well;
}

static void *run_scanner(void *arg)
{
    struct scanner *scanner = arg;
    struct copy *copy = NULL;
    char *logged = mem_strdup("");
    thread_set_name("standing");
    pthread_mutex_lock(&scanner->lock);
    while (!scanner->stops) {
        if (scanner->next != NULL) {
            free(copy);
            copy = scanner->next;
            scanner->next = NULL;
        }
        pthread_mutex_unlock(&scanner->lock);
        const struct standing_target target = {&copy->database, &copy->point};
        const int64_t every_ms = copy->database.standing.every_ms;
        const bool went_well = scan_once(scanner, &target, &logged);
        const struct timespec until =
            clock_moment_after((uint32_t)(went_well ? every_ms : min_i64(every_ms, RETRY_MS)));
        pthread_mutex_lock(&scanner->lock);
        while (!scanner->stops && scanner->next == NULL &&
               pthread_cond_clockwait(&scanner->wake, &scanner->lock, CLOCK_MONOTONIC, &until) == 0)
            continue;
    }
    pthread_mutex_unlock(&scanner->lock);
    free(copy);
    free(logged);
    return NULL;
}

/* --- The owner's interface ---------------------------------------------------------------------------------------- */

void scanner_update(struct scanner *scanner, struct standing_target target)
{
    struct copy *copy = mem_alloc(sizeof *copy);
    copy->point = *target.point;
    copy->database = *target.database;
    pthread_mutex_lock(&scanner->lock);
    free(scanner->next);
    scanner->next = copy;
    pthread_cond_signal(&scanner->wake);
    pthread_mutex_unlock(&scanner->lock);
}

struct scanner *scanner_start(struct standing_target target)
{
    struct scanner *scanner = mem_alloc(sizeof *scanner);
    *scanner = (struct scanner){.lock = PTHREAD_MUTEX_INITIALIZER, .wake = PTHREAD_COND_INITIALIZER};
    exposition_label(scanner->label, "database", target.database->name);
    scanner_update(scanner, target);
    CHECK(thread_start(&scanner->thread, run_scanner, scanner) == 0);
    return scanner;
}

/* Runs as the first handler of exit(3), and skips the others. They would free data that a scan still uses, such as
 * OpenSSL's tables. */
static void exit_immediately(int status, void *arg)
{
    (void)arg;
    log_queue_flush();
    (void)fflush(NULL);
    _exit(status);
}

void scanners_stop(struct scanner *const *scanners, uint32_t n)
{
    struct timespec until;
    CHECK(clock_gettime(CLOCK_REALTIME, &until) == 0);
    until.tv_sec++;
    for (uint32_t i = 0; i < n; i++) {
        struct scanner *scanner = scanners[i];
        if (scanner == NULL)
            continue;
        pthread_mutex_lock(&scanner->lock);
        scanner->stops = true;
        pthread_cond_signal(&scanner->wake);
        pthread_mutex_unlock(&scanner->lock);
        if (pthread_timedjoin_np(scanner->thread, NULL, &until) != 0) {
            CHECK(pthread_detach(scanner->thread) == 0 && on_exit(exit_immediately, NULL) == 0);
            continue;
        }
        free(scanner->next);
        free(scanner);
    }
}

void scanners_write_metrics(struct scanner *const *scanners, uint32_t n, struct exposition *page)
{
    char labels[sizeof scanners[0]->label + 64];
    exposition_metric(page, "lapse_standing_scan_complete", "gauge",
                      "1 if the last scan for standing access was complete and the cluster has stored its result");
    for (uint32_t i = 0; i < n; i++) {
        pthread_mutex_lock(&scanners[i]->lock);
        exposition_sample(page, "lapse_standing_scan_complete", scanners[i]->label, scanners[i]->is_complete);
        pthread_mutex_unlock(&scanners[i]->lock);
    }
    exposition_metric(page, "lapse_standing_findings", "gauge",
                      "Database privileges that accounts hold without a Lapse grant, as of the last scan that could "
                      "query the database");
    for (uint32_t i = 0; i < n; i++) {
        pthread_mutex_lock(&scanners[i]->lock);
        for (int row = 0; row < 2 * FINDING_KINDS && scanners[i]->has_counts; row++) {
            (void)snprintf(labels, sizeof labels, "%s,kind=\"%s\",expected=\"%s\"", scanners[i]->label,
                           finding_kinds[row / 2], row % 2 == 1 ? "yes" : "no");
            exposition_sample(page, "lapse_standing_findings", labels, scanners[i]->counts[row / 2][row % 2]);
        }
        pthread_mutex_unlock(&scanners[i]->lock);
    }
}

/* --- --check ------------------------------------------------------------------------------------------------------ */

bool standing_check(struct standing_target target, standing_line_cb each, void *arg)
{
    char line[LIMIT_STANDING_ACCOUNT + LIMIT_REASON + 128], seen[64];
    struct scanner_scan scan;
    struct lapse_error error;
    struct tm day;
    size_t n = 0;
    lapse_result result = scan_begin(&scan, &target, &error);
    if (lapse_is_ok(result))
        result = scan_read_stored(&scan, &error);
    for (; n < scan.findings.n && !scan.findings.all[n].expected; n++) {
        const struct scanner_finding *finding = &scan.findings.all[n];
        const time_t seen_s =
            json_integer_value(json_object_get(scan_find_stored(&scan, finding), "first_seen_ms")) / 1000;
        if (!lapse_is_ok(result) || seen_s == 0 || gmtime_r(&seen_s, &day) == NULL ||
            strftime(seen, sizeof seen, " (first seen %Y-%m-%d %H:%M UTC)", &day) == 0)
            *seen = '\0';
        (void)snprintf(line, sizeof line, "standing access: %s: %s: %s%s", finding_kinds[finding->kind],
                       finding->account, finding->detail, seen);
        if (n < CHECK_LINES)
            each(arg, target.database->name, line);
    }
    (void)snprintf(line, sizeof line, "standing access: %zu found%s, and %zu expected", n,
                   n > CHECK_LINES ? " (only the first are shown)" : "", scan.findings.n - n);
    if (scan.has_scanned)
        each(arg, target.database->name, line);
    (void)snprintf(line, sizeof line, "standing access: %s", scan.problem == NULL ? "" : scan.problem);
    if (scan.problem != NULL)
        each(arg, target.database->name, line);
    scan_end(&scan);
    return result.code != LAPSE_PERMISSION_DENIED;
}
