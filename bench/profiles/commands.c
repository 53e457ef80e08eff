/* The commands `lapse-bench report`, which measures the profiles and judges them, and `lapse-bench render`, which
 * presents a stored result.
 *
 * A profile is a cluster with a workload. Each profile starts its own cluster, and measures one row for each fault or
 * rate. The result is one JSON object (bench/report/result.h). */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/minmax.h"
#include "bench/profiles/row.h"
#include "bench/profiles/verdict.h"
#include "bench/report/page.h"
#include "bench/report/report_internal.h"
#include "bench/report/result.h"
#include "bench/scenarios/floor.h"

#define ROUNDS 7
#define SECONDS 15
#define SECONDS_RUNNING_CLUSTER 60
#define SECONDS_CAPACITY 5
#define RATE_BRIEF 20
#define RATE_MAX 10000
#define GRANTS_BRIEF 1000
#define REVOCATIONS_MAX 2000000
/* Long faults and peers get this fraction of the rounds. */
#define LONG_ROUNDS_DIVISOR 3

struct profile {
    const char *name;
    enum fault_set faults;
    uint32_t grants, groups, rate;
    bool is_distant;
    uint32_t rounds_divisor;
};

static const struct profile production = {"production", FAULTS_OF_PRODUCTION, 100000, 10, 100, true, 1};
static const struct profile capacity = {"capacity", FAULTS_OF_PEERS, 100000, 10, 100, true, 1};
static const struct profile agents = {"agents", FAULTS_OF_IDLE, 0, 3, 50, false, 2};
static const struct profile idle = {"idle", FAULTS_OF_IDLE, 0, 3, 50, false, 2};
static const struct profile peers = {"peers", FAULTS_OF_PEERS, 0, 1, 50, false, LONG_ROUNDS_DIVISOR};
static const struct profile running_cluster = {RESULT_RUNNING_CLUSTER, FAULTS_OF_PEERS, 0, 3, 50, false, 1};

static const uint32_t capacity_rates[] = {100, 250, 500, 1000, 1500, 2000, 3000, 4000, 6000, RATE_MAX};

struct run {
    struct bench *bench;
    json_t *result, *rows;
    struct report_machine machine;
    struct sidecar_program agent;
    double commit_ms; /* The machine's median time for one commit; 0 if it was not measured. */
    /* The current profile, with its workload and the time at which its cluster started. */
    const struct profile *profile;
    struct workload *workload;
    uint32_t groups;
    int64_t started_ns;
};

/* Returns whether a list from the command line contains `name`. An absent list contains every name. */
static bool is_listed(const char *list, const char *name)
{
    return list == NULL || strcasestr(list, name) != NULL;
}

static bool is_selected(const struct bench *bench, const struct profile *profile)
{
    return bench->options.endpoints == NULL && bench->kind == &kind_lapse &&
           is_listed(bench->settings.profiles != NULL ? bench->settings.profiles : "production,agents", profile->name);
}

static void add_error(struct run *run, const char *step, const struct lapse_error *error)
{
    json_array_append_new(result_get(run->result, "errors"), json_sprintf("%s: %s", step, error->message));
}

/* --- Rows --------------------------------------------------------------------------------------------------------- */

static lapse_result measure_row(struct run *run, struct row_options *options, struct lapse_error *error)
{
    const size_t index = json_array_size(run->rows);
    options->profile = run->profile->name;
    options->points = run->groups * CLUSTER_DISTANCES;
    options->has_timeline = run->profile != &capacity;
    options->has_agents = run->profile == &agents;
    options->distant_points = run->profile->is_distant ? run->groups * (CLUSTER_DISTANCES - 1) : 0;
    if (run->commit_ms > 0 && run->profile != &peers)
        options->floor_ms =
            2 * run->commit_ms + cluster_round_trips_ms[run->profile->is_distant ? CLUSTER_DISTANCES - 1 : 0];
    const lapse_result result = row_measure(run->workload, options, run->rows, error);
    verdict_judge_row(json_array_get(run->rows, index), run->profile == &production ? options->fault : NULL,
                      &run->bench->settings.targets, run->machine.cores);
    for (size_t i = index; i < json_array_size(run->rows); i++)
        page_print_row(stderr, json_array_get(run->rows, i));
    return result;
}

static uint32_t choose_rate(const struct run *run)
{
    const struct bench_settings *settings = &run->bench->settings;
    return settings->rate != 0 ? settings->rate : settings->brief ? RATE_BRIEF : run->profile->rate;
}

/* Returns the seconds until Lapse's followers detect a silent leader as quickly as in an older cluster. */
static uint32_t seconds_until_settled(const struct run *run)
{
    const struct bench *bench = run->bench;
    const char *list = bench->settings.faults;
    if (bench->settings.brief || bench->kind != &kind_lapse || run->profile == &running_cluster ||
        !(is_listed(list, "leader-frozen") || is_listed(list, "leader-partitioned")))
        return 0;
    return (uint32_t)max_i64(CLUSTER_SETTLE_S - (bench_now_ns() - run->started_ns) / BENCH_NS_PER_S, 0);
}

static lapse_result measure_faults(struct run *run, struct lapse_error *error)
{
    const struct bench_settings *settings = &run->bench->settings;
    lapse_result result = lapse_ok();
    for (const struct fault *fault = faults; fault->name != NULL && lapse_is_ok(result); fault++) {
        const uint32_t divisor = fault->is_long ? LONG_ROUNDS_DIVISOR : run->profile->rounds_divisor;
        struct row_options options = {.fault = fault, .rate = choose_rate(run), .rounds = 1};
        if (fault->set > run->profile->faults || !is_listed(settings->faults, fault->name))
            continue;
        if (fault->run == NULL) {
            /* The row without a fault uses the time that a new cluster needs to settle. */
            options.seconds = (uint32_t)max_i64(settings->seconds, seconds_until_settled(run));
        } else {
            options.rounds = (settings->rounds + divisor - 1) / divisor;
            bench_pause_ms(1000 * seconds_until_settled(run));
        }
        result = measure_row(run, &options, error);
    }
    return result;
}

/* Raises the rate until a step is saturated. */
static lapse_result measure_capacity(struct run *run, struct lapse_error *error)
{
    const bool is_brief = run->bench->settings.brief;
    lapse_result result = lapse_ok();
    for (size_t i = 0; i < (is_brief ? 2 : ARRAY_LEN(capacity_rates)) && lapse_is_ok(result); i++) {
        struct row_options options = {
            .fault = faults, .rate = capacity_rates[i], .rounds = 1, .seconds = is_brief ? 1 : SECONDS_CAPACITY};
        result = measure_row(run, &options, error);
        if (json_is_true(result_get(json_array_get(run->rows, json_array_size(run->rows) - 1), "saturated")))
            break;
    }
    return result;
}

/* --- Profiles ----------------------------------------------------------------------------------------------------- */

static lapse_result open_workload(struct run *run, struct lapse_error *error)
{
    const struct profile *profile = run->profile;
    const struct bench_settings *settings = &run->bench->settings;
    struct workload_options options = {profile->grants,
                                       {profile->groups, profile->is_distant, settings->lease, settings->library}};
    const bool is_adjustable = profile != &idle && profile != &agents;
    options.fleet.agent = profile == &agents ? &run->agent : NULL;
    run->groups = profile->groups;
    if (profile == &peers) {
        run->workload = workload_open_peer(run->bench);
        return lapse_ok();
    }
    if (is_adjustable && (settings->preload != 0 || settings->brief))
        options.grants = settings->preload != 0 ? settings->preload : (uint32_t)min_i64(options.grants, GRANTS_BRIEF);
    if (is_adjustable && settings->points != 0)
        run->groups = options.fleet.groups = settings->points / CLUSTER_DISTANCES;
    const lapse_result result = workload_open_lapse(run->bench, &options, &run->workload, error);
    if (lapse_is_ok(result))
        json_object_set_new(result_get(run->result, "profiles"), profile->name,
                            json_pack("{s:i,s:i,s:s}", "grants", options.grants, "points",
                                      run->groups * CLUSTER_DISTANCES, "guard", fleet_version(run->workload->fleet)));
    return result;
}

/* Measures a profile on a new cluster of bench->kind. A failure is recorded, and does not affect later profiles. */
static void measure_profile(struct run *run, const struct profile *profile)
{
    struct bench *bench = run->bench;
    struct lapse_error error;
    char name[RESULT_TEXT_SIZE];
    if (bench_interrupted())
        return;
    snprintf(name, sizeof name, "%s (%s)", bench->kind->name,
             profile == &peers ? bench->options.tuning : profile->name);
    run->profile = profile;
    run->workload = NULL;
    lapse_result result = bench_start_system(bench, &error);
    run->started_ns = bench_now_ns();
    if (lapse_is_ok(result)) {
        json_object_set_new(result_get(run->result, "systems"), name,
                            json_sprintf("version %s, %u nodes; %s", bench->system->version, bench->system->n_nodes,
                                         bench->system->flags));
        result = open_workload(run, &error);
    }
    if (lapse_is_ok(result))
        result = profile == &capacity ? measure_capacity(run, &error) : measure_faults(run, &error);
    if (run->workload != NULL)
        run->workload->ops->close(run->workload);
    bench_stop_system(bench);
    if (!lapse_is_ok(result))
        add_error(run, name, &error);
}

/* Measures each tuning of the peer that concerns failover or durability, or only `tuning` unless that is NULL. */
static void measure_peer(struct run *run, const struct system_kind *kind, const char *tuning)
{
    struct bench *bench = run->bench;
    bench->kind = kind;
    for (const char *const *name = kind->tunings; *name != NULL; name++) {
        bench->options.tuning = *name;
        if (tuning != NULL ? strcmp(*name, tuning) == 0 : strcmp(*name, "checkpoint") != 0)
            measure_profile(run, &peers);
    }
}

static void measure_installed_peers(struct run *run)
{
    run->bench->options.program = NULL;
    run->bench->options.flags = NULL;
    for (const struct system_kind *const *kind = system_kinds + 1; *kind != NULL; kind++) {
        if ((*kind)->is_installed())
            measure_peer(run, *kind, NULL);
        else
            json_array_append_new(result_get(run->result, "omissions"),
                                  json_sprintf("%s is not installed. It needs %s.", (*kind)->name, (*kind)->package));
    }
}

static void measure_profiles(struct run *run)
{
    static const struct profile *const profiles[] = {&production, &agents, &idle, &capacity};
    struct bench *bench = run->bench;
    bench->options.has_relay = true;
    if (bench->options.endpoints != NULL) {
        measure_profile(run, &running_cluster);
    } else if (bench->kind != &kind_lapse) {
        measure_peer(run, bench->kind, bench->settings.tuning);
    } else {
        for (size_t i = 0; i < ARRAY_LEN(profiles); i++)
            if (is_selected(bench, profiles[i]))
                measure_profile(run, profiles[i]);
        if (is_selected(bench, &peers))
            measure_installed_peers(run);
    }
}

/* --- lapse-bench report ------------------------------------------------------------------------------------------- */

/* Finds an unwritable path before the measurement rather than after it. */
static lapse_result check_writable(const char *path, struct lapse_error *error)
{
    const bool exists = access(path, F_OK) == 0;
    const int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0666);
    if (fd < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write %s: %s", path, strerror(errno));
    close(fd);
    if (!exists)
        unlink(path);
    return lapse_ok();
}

static void begin_result(struct run *run)
{
    const struct bench *bench = run->bench;
    struct bench_report *report = report_new("report", NULL);
    run->machine = report->machine;
    run->rows = json_array();
    run->result =
        json_pack("{s:s,s:s,s:s,s:s,s:b,s:o,s:f,s:f,s:{},s:{},s:o,s:[],s:[]}", "schema", RESULT_SCHEMA, "time",
                  report->time, "benchmark", lapse_version(), "command", bench->command, "brief", bench->settings.brief,
                  "machine", report_machine_json(&run->machine), "load", run->machine.load, "commit", run->commit_ms,
                  "systems", "profiles", "rows", run->rows, "omissions", "errors");
    CHECK(run->result != NULL);
    report_free(report);
}

static lapse_result run_report(struct bench *bench, struct lapse_error *error)
{
    const char *html = bench->html != NULL ? bench->html : "lapse-bench-report.html";
    const char *json = bench->json != NULL ? bench->json : "lapse-bench-report.json";
    const bool is_json_on_stdout = strcmp(json, "-") == 0;
    struct run run = {.bench = bench};
    lapse_result result = check_writable(html, error);
    if (lapse_is_ok(result) && !is_json_on_stdout)
        result = check_writable(json, error);
    if (lapse_is_ok(result) && is_selected(bench, &agents))
        result = sidecar_find_program(bench->settings.client, &run.agent, error);
    /* This measurement forks, so it precedes the first thread. */
    if (lapse_is_ok(result) && bench->options.endpoints == NULL)
        result = floor_measure_commit(bench, &run.commit_ms, error);
    if (!lapse_is_ok(result))
        return result;
    begin_result(&run);
    bench->writers = bench_loop_start("generator");
    bench->watchers = bench_loop_start("watchers");
    measure_profiles(&run);
    bench_loop_stop(bench->writers);
    bench_loop_stop(bench->watchers);
    if (json_array_size(result_get(run.result, "errors")) == 0 &&
        (bench_interrupted() || json_array_size(run.rows) == 0))
        add_error(&run, "report", &(struct lapse_error){LAPSE_CANCELLED, "not all requested rows were measured"});
    static const int exit_codes[] = {
        [VERDICT_PASS] = 0, [VERDICT_ERROR] = 1, [VERDICT_INCONCLUSIVE] = 3, [VERDICT_FAIL] = 8};
    bench->exit_code = exit_codes[verdict_conclude(run.result)];
    page_print_verdict(is_json_on_stdout ? stderr : stdout, run.result);
    result = report_dump_json(json_incref(run.result), json, error);
    if (lapse_is_ok(result))
        result = page_write(run.result, PAGE_HTML, html, error);
    if (lapse_is_ok(result))
        fprintf(stderr, "lapse-bench: wrote %s and %s\n", html, json);
    json_decref(run.result);
    return result;
}

static lapse_result validate_settings(struct bench *bench, struct lapse_error *error)
{
    struct bench_settings *settings = &bench->settings;
    const bool is_running_cluster = bench->options.endpoints != NULL;
    if (settings->rounds == 0)
        settings->rounds = settings->brief ? 1 : ROUNDS;
    if (settings->seconds == 0)
        settings->seconds = settings->brief ? 1 : is_running_cluster ? SECONDS_RUNNING_CLUSTER : SECONDS;
    if (is_running_cluster)
        settings->faults = faults[0].name;
    if (bench->kind != &kind_lapse && is_running_cluster)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "report measures only Lapse with --endpoints");
    if (settings->client != NULL && !is_selected(bench, &agents))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--client has no effect without the profile agents");
    if (settings->library != NULL && settings->client == NULL && is_selected(bench, &agents))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "--library has no effect on the profile agents: add --client, or select other --profiles");
    if (settings->points % CLUSTER_DISTANCES != 0 || settings->points > CLUSTER_GROUPS_MAX * CLUSTER_DISTANCES)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--points must be a multiple of %u and at most %u, not %u",
                          CLUSTER_DISTANCES, CLUSTER_GROUPS_MAX * CLUSTER_DISTANCES, settings->points);
    if (settings->rate > RATE_MAX || (uint64_t)settings->rate * settings->seconds > REVOCATIONS_MAX)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "--rate must be at most %u, and a row at most %u revocations: lower --rate or --duration",
                          RATE_MAX, REVOCATIONS_MAX);
    return lapse_ok();
}

const struct scenario command_report = {
    .name = "report",
    .summary = "measures revocations under load and node failures, and passes or fails (ten minutes)",
    .flags = "--profiles --faults --rounds --rate --duration --preload --points --lease --target-p50 --target-p99 "
             "--target-kill --target-freeze --target-denials --target-terminations --html --json --brief --nodes "
             "--system --tuning --program --library --client --node-flag --keep",
    .endpoint_flags = "--credentials --metrics --rate --duration --preload --points --lease --target-p50 --target-p99 "
                      "--target-denials --target-terminations --html --json --brief --library",
    .needs = NEEDS_THREE_NODES,
    .is_command = true,
    .check = validate_settings,
    .run = run_report,
};

/* --- lapse-bench render ------------------------------------------------------------------------------------------- */

/* Reads a stored result. The caller releases `*json`, also after a failure. */
static lapse_result load_result(const char *path, json_t **json, struct lapse_error *error)
{
    json_error_t problem;
    *json = json_load_file(path, 0, &problem);
    if (*json == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "cannot read %s: %s", path, problem.text);
    if (!result_is(*json, "schema", RESULT_SCHEMA))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s does not have the schema " RESULT_SCHEMA, path);
    verdict_conclude(*json);
    return lapse_ok();
}

static lapse_result run_render(struct bench *bench, struct lapse_error *error)
{
    const char *paths[] = {[PAGE_HTML] = bench->html,
                           [PAGE_SVG] = bench->svg,
                           [PAGE_TIMELINE] = bench->timeline,
                           [PAGE_MARKDOWN] = bench->markdown};
    json_t *json = NULL, *baseline = NULL;
    lapse_result result = load_result(bench->from, &json, error);
    if (lapse_is_ok(result) && bench->baseline != NULL)
        result = load_result(bench->baseline, &baseline, error);
    if (lapse_is_ok(result) && baseline != NULL) {
        json_object_set(json, "baseline", baseline);
        page_print_comparison(stdout, json);
    }
    for (enum page_format format = 0; format < ARRAY_LEN(paths) && lapse_is_ok(result); format++)
        if (paths[format] != NULL)
            result = page_write(json, format, paths[format], error);
    json_decref(baseline);
    json_decref(json);
    return result;
}

static lapse_result validate_render(struct bench *bench, struct lapse_error *error)
{
    if (bench->from == NULL || (bench->baseline == NULL && bench->html == NULL && bench->svg == NULL &&
                                bench->timeline == NULL && bench->markdown == NULL))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "render requires --from, and --baseline, --html, --svg, --timeline or --markdown");
    return lapse_ok();
}

const struct scenario command_render = {
    .name = "render",
    .summary = "writes the page, the plots or the tables of a stored report, or compares two reports",
    .flags = "--from --baseline --html --svg --timeline --markdown",
    .needs = NEEDS_NO_SYSTEM,
    .is_command = true,
    .check = validate_render,
    .run = run_render,
};
