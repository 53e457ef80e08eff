/* Measures `lapse proxy` in front of a database: the time from a revocation until the user's connections are closed,
 * and the proxy's overhead compared with PgBouncer. databases.h shows the connection paths.
 *
 * It revokes a grant with 1, 100, ... connections, and then runs pgbench over each path in turn. Each round starts with
 * a different path, and ratios are computed within a round, because the machine's speed varies from minute to
 * minute. */
#include <stdio.h>

#include "base/check.h"
#include "bench/databases/databases.h"
#include "bench/harness/progress.h"
#include "bench/lapse/cluster.h"
#include "bench/scenarios/database_end.h"

#define CONNECTIONS 1000u
#define CONNECTIONS_MAX 10000u
#define CONNECTIONS_BRIEF 8u
#define ROUNDS 5u
#define SECONDS 3u
#define SCALE 10u
#define MORE_TIME 4
/* Scale factor for rates and ratios, which are stored as integer samples. */
#define FRACTION 1e6

static const struct pgbench_load loads[] = {
    {"simple", 1, 0}, {"simple", 16, 0}, {"prepared", 1, 0}, {"prepared", 16, 0}};
static const char *const way_names[DATABASE_WAYS] = {"direct", "pgbouncer", "proxy", "logged"};
static const char *const way_labels[DATABASE_WAYS] = {"no proxy", "PgBouncer", "lapse proxy", "proxy with statements"};

struct overhead_run {
    struct bench *bench;
    struct bench_databases databases;
    struct samples rates[ARRAY_LEN(loads)][DATABASE_WAYS], ratios[ARRAY_LEN(loads)][DATABASE_WAYS],
        us[ARRAY_LEN(loads)][DATABASE_WAYS];
};

/* --- Overhead ----------------------------------------------------------------------------------------------------- */

/* Runs pgbench. On a busy machine the logins can take the whole duration, in which case it retries with a longer
 * duration. */
static lapse_result run_pgbench(struct overhead_run *overhead_run, enum database_way way, struct pgbench_load load,
                                struct pgbench_outcome *outcome, struct lapse_error *error)
{
    lapse_result result = pgbench_run(&overhead_run->databases, way, &load, outcome, error);
    for (int tries = 0; tries < MORE_TIME && result.code == LAPSE_DEADLINE_EXCEEDED && !bench_interrupted(); tries++) {
        load.seconds *= 2;
        result = pgbench_run(&overhead_run->databases, way, &load, outcome, error);
    }
    return result;
}

static lapse_result measure_paths(struct overhead_run *overhead_run, uint32_t round, size_t load,
                                  struct lapse_error *error)
{
    struct pgbench_load with = loads[load];
    struct pgbench_outcome outcomes[DATABASE_WAYS] = {0};
    lapse_result result = lapse_ok();
    with.seconds = overhead_run->bench->settings.brief ? 0 : overhead_run->bench->settings.seconds;
    for (uint32_t i = 0; i < DATABASE_WAYS && lapse_is_ok(result); i++) {
        enum database_way way = (enum database_way)((i + round) % DATABASE_WAYS);
        if (bench_interrupted())
            return lapse_fail(error, LAPSE_CANCELLED, "interrupted");
        progress(way_labels[way], round, overhead_run->bench->settings.rounds);
        result = run_pgbench(overhead_run, way, with, &outcomes[way], error);
    }
    for (uint32_t way = 0; way < DATABASE_WAYS && lapse_is_ok(result); way++) {
        samples_add(&overhead_run->rates[load][way], (int64_t)(outcomes[way].per_s * FRACTION));
        samples_add(&overhead_run->ratios[load][way],
                    (int64_t)(outcomes[way].per_s / outcomes[DATABASE_PGBOUNCER].per_s * FRACTION));
        samples_add(&overhead_run->us[load][way], (int64_t)(outcomes[way].us * FRACTION));
    }
    return result;
}

static double compute_median(struct samples *samples)
{
    return (double)samples_percentile(samples, 50) / FRACTION;
}

static void report_way(struct overhead_run *overhead_run, size_t load, enum database_way way)
{
    char name[64], what[96];
    struct bench_report *report = overhead_run->bench->report;
    const char *protocol = loads[load].protocol;
    uint32_t clients = loads[load].clients;
    snprintf(name, sizeof name, "%s_%u_%s_per_s", protocol, clients, way_names[way]);
    snprintf(what, sizeof what, "%s, %u client%s, %s", protocol, clients, clients == 1 ? "" : "s", way_labels[way]);
    report_value(report, name, what, "1/s", compute_median(&overhead_run->rates[load][way]));
    snprintf(name, sizeof name, "%s_%u_%s_ratio", protocol, clients, way_names[way]);
    if (way != DATABASE_PGBOUNCER)
        report_value(report, name, "  relative to PgBouncer in the same round", "of its rate",
                     compute_median(&overhead_run->ratios[load][way]));
    snprintf(name, sizeof name, "%s_%u_%s_us", protocol, clients, way_names[way]);
    if (way != DATABASE_DIRECT)
        report_value(report, name, "  CPU time of the proxy per transaction", "us",
                     compute_median(&overhead_run->us[load][way]));
}

static lapse_result measure_overhead(struct overhead_run *overhead_run, struct lapse_error *error)
{
    const struct bench_settings *settings = &overhead_run->bench->settings;
    struct bench *bench = overhead_run->bench;
    const uint32_t grant = DATABASES_ITEM(DATABASE_END_STEPS * settings->rounds);
    size_t first = settings->brief ? ARRAY_LEN(loads) - 1 : 0;
    lapse_result result = system_make_items(bench->system, bench->writers, grant, 1, 0, error);
    for (uint32_t round = 0; round < settings->rounds && lapse_is_ok(result); round++)
        for (size_t load = first; load < ARRAY_LEN(loads) && lapse_is_ok(result); load++)
            result = measure_paths(overhead_run, round, load, error);
    for (size_t load = first; load < ARRAY_LEN(loads); load++)
        for (int way = 0; way < DATABASE_WAYS && overhead_run->rates[load][0].n > 0; way++)
            report_way(overhead_run, load, (enum database_way)way);
    return result;
}

/* --- The scenario ------------------------------------------------------------------------------------------------- */

static lapse_result validate_settings(struct bench *bench, struct lapse_error *error)
{
    struct bench_settings *settings = &bench->settings;
    if (settings->brief && settings->seconds > 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--duration has no effect on database with --brief");
    settings->connections = settings->connections > 0 ? settings->connections
                            : settings->brief         ? CONNECTIONS_BRIEF
                                                      : CONNECTIONS;
    if (settings->writes > 0 && (settings->rounds > 0 || settings->seconds > 0))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "--rounds and --duration have no effect on database with --writes");
    if (settings->writes > 0)
        settings->rounds = settings->writes;
    settings->rounds = settings->rounds > 0 ? settings->rounds : settings->brief ? 1 : ROUNDS;
    settings->seconds = settings->seconds > 0 ? settings->seconds : SECONDS;
    if (settings->connections > CONNECTIONS_MAX)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--connections must be at most %u for database",
                          CONNECTIONS_MAX);
    if (settings->rounds > 1000)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--rounds and --writes must be at most 1000 for database");
    return lapse_ok();
}

static lapse_result prepare_databases(struct overhead_run *overhead_run, struct lapse_error *error)
{
    struct bench *bench = overhead_run->bench;
    overhead_run->databases =
        (struct bench_databases){.system = bench->system,
                                 .connections_max = bench->settings.connections + 64,
                                 .scale = bench->settings.brief || bench->settings.writes > 0 ? 1 : SCALE};
    lapse_result result =
        system_reserve(bench->system, DATABASES_ITEM(DATABASE_END_STEPS * bench->settings.rounds) + 1, error);
    progress("starting databases", 0, 0);
    if (lapse_is_ok(result))
        result = databases_start(&overhead_run->databases, error);
    cluster_set_wait(bench->system, LAPSE_WAIT_ENFORCED);
    return result;
}

static lapse_result run_database(struct bench *bench, struct lapse_error *error)
{
    struct overhead_run overhead_run = {.bench = bench};
    struct lapse_error death;
    report_setting(bench->report, "connections", bench->settings.connections);
    report_setting(bench->report, "rounds", bench->settings.rounds);
    report_setting(bench->report, "seconds", bench->settings.seconds);
    lapse_result result = prepare_databases(&overhead_run, error);
    if (lapse_is_ok(result))
        result = database_end_run(bench, &overhead_run.databases, error);
    if (lapse_is_ok(result) && bench->settings.writes == 0)
        result = measure_overhead(&overhead_run, error);
    if (!lapse_is_ok(result) && !lapse_is_ok(databases_check(&overhead_run.databases, &death)))
        *error = death;
    databases_stop(&overhead_run.databases);
    for (size_t load = 0; load < ARRAY_LEN(loads); load++)
        for (int way = 0; way < DATABASE_WAYS; way++) {
            samples_free(&overhead_run.rates[load][way]);
            samples_free(&overhead_run.ratios[load][way]);
            samples_free(&overhead_run.us[load][way]);
        }
    return result;
}

const struct scenario scenario_database = {
    .name = "database",
    .summary = "pgbench throughput through lapse proxy, and the time until a revocation closes connections",
    .flags = "--connections --rounds --duration --writes",
    .needs = NEEDS_LAPSE,
    .check = validate_settings,
    .run = run_database,
};
