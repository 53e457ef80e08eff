/* lapse-bench report: runs `failover` for each fault, on Lapse and on the installed peers, and writes one page.
 *
 * Unless --rounds is given, the runs share a time budget, and each one has as many rounds as fit into its share. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "bench/lapse/cluster.h"
#include "bench/lapse/partition.h"
#include "bench/peers/kinds.h"
#include "bench/report/page.h"
#include "bench/scenarios/scenario.h"

#define NS_PER_S 1000000000LL
/* No run starts later than this after the start of the report. That leaves the last run two minutes of the ten-minute
 * budget. */
#define BUDGET_S 480

/* Kills come last, because a restarted node detects a silent leader more slowly during its first minute. */
static const struct {
    const char *fault, *victim;
} faults[] = {{"none", "follower"},    {"freeze", "follower"}, {"freeze", "leader"}, {"partition", "follower"},
              {"partition", "leader"}, {"kill", "follower"},   {"kill", "leader"}};

struct step {
    const struct system_kind *kind;
    const char *tuning, *fault, *victim;
};

struct plan {
    struct bench *bench;
    struct bench_settings settings; /* The settings from the command line. */
    struct step steps[PAGE_RUNS_MAX];
    size_t n_steps;
    int64_t end_ns; /* When the time budget expires; 0 if there is no budget. */
    struct page page;
};

/* --- planning ----------------------------------------------------------------------------------------------------- */

static void plan_system(struct plan *plan, const struct system_kind *kind, const char *tuning)
{
    bool can_partition = (kind->can & SYSTEM_CAN_PARTITION) != 0 && partition_is_isolated();
    for (size_t i = 0; i < ARRAY_LEN(faults); i++) {
        if ((strcmp(faults[i].fault, "partition") == 0 && !can_partition) ||
            (strcmp(faults[i].fault, "none") == 0 && kind != &kind_lapse))
            continue;
        /* Without subscribers, a follower's failure affects nothing that is measured. */
        if (strcmp(faults[i].victim, "follower") == 0 && (kind->can & SYSTEM_CAN_WATCH) == 0)
            continue;
        CHECK(plan->n_steps < ARRAY_LEN(plan->steps));
        plan->steps[plan->n_steps++] = (struct step){kind, tuning, faults[i].fault, faults[i].victim};
    }
}

static void plan_peer(struct plan *plan, const struct system_kind *kind)
{
    if ((kind->can & SYSTEM_CAN_FAIL_OVER) == 0) {
        page_add_omission(&plan->page, "%s has no automatic failover.", kind->name);
    } else if (!kind->is_installed()) {
        page_add_omission(&plan->page, "%s is not installed. It needs %s.", kind->name, kind->package);
    } else {
        for (const char *const *tuning = kind->tunings; *tuning != NULL; tuning++)
            if (strcmp(*tuning, "default") == 0 || strcmp(*tuning, "tuned") == 0)
                plan_system(plan, kind, *tuning);
    }
}

static void plan_steps(struct plan *plan)
{
    const struct bench *bench = plan->bench;
    struct lapse_error error;
    if (bench->options.endpoints != NULL) {
        plan->steps[plan->n_steps++] = (struct step){&kind_lapse, "default", NULL, NULL};
        if (bench->options.metrics == NULL)
            page_add_omission(&plan->page, "The time breakdown inside the nodes, which requires --metrics.");
        return;
    }
    if (!lapse_is_ok(partition_isolate(&error)))
        page_add_omission(&plan->page, "Partitions, because %s.", error.message);
    plan_system(plan, &kind_lapse, "default");
    for (size_t i = 1; system_kinds[i] != NULL && !plan->settings.no_peers; i++)
        plan_peer(plan, system_kinds[i]);
}

/* Returns the step's share of the time budget. Lapse gets a larger share to run more rounds, and Vault gets one because
 * it starts slowly. */
static int64_t weight_of(const struct step *step)
{
    return step->kind == &kind_lapse || step->kind == &kind_vault ? 2 : 1;
}

/* Returns the time by which the step should be complete, or 0. The run without a fault uses the time that a new cluster
 * needs to settle anyway. */
static int64_t step_deadline_ns(const struct plan *plan, const struct step *step)
{
    int64_t now_ns = bench_now_ns(), weights = 0;
    if (plan->end_ns == 0)
        return 0;
    if (step == plan->steps)
        return plan->bench->started_ns + CLUSTER_SETTLE_S * NS_PER_S;
    for (const struct step *later = step; later < plan->steps + plan->n_steps; later++)
        weights += weight_of(later);
    return now_ns + (plan->end_ns - now_ns) / weights * weight_of(step);
}

/* --- running ------------------------------------------------------------------------------------------------------ */

/* Starts the step's cluster, unless the previous step has left it running. */
static lapse_result step_prepare(struct plan *plan, const struct step *step, struct lapse_error *error)
{
    struct bench *bench = plan->bench;
    if (bench->kind != step->kind || strcmp(bench->options.tuning, step->tuning) != 0)
        bench_stop_system(bench);
    bench->kind = step->kind;
    bench->options.tuning = step->tuning;
    bench->settings = plan->settings;
    bench->settings.fault = step->fault;
    bench->settings.victim = step->victim;
    if (step->kind != &kind_lapse) {
        bench->settings.wait = "committed";
        bench->settings.points = bench->settings.lease = 0;
        if (step->kind->rate_max != 0 && bench->settings.rate > step->kind->rate_max)
            bench->settings.rate = step->kind->rate_max;
        bench->options.program = NULL;
        bench->options.flags = NULL;
    }
    return bench->system != NULL ? lapse_ok() : bench_start_system(bench, error);
}

static lapse_result step_run(struct plan *plan, const struct step *step, FILE *out, struct lapse_error *error)
{
    struct bench *bench = plan->bench;
    lapse_result result = step_prepare(plan, step, error);
    if (!lapse_is_ok(result)) {
        if (step->fault != NULL)
            page_add_omission(&plan->page, "%s, %s of the %s: %s", step->kind->name, step->fault, step->victim,
                              error->message);
        return result;
    }
    bench->deadline_ns = step_deadline_ns(plan, step);
    result = bench_run_scenario(bench, &scenario_failover, error);
    plan->page.runs[plan->page.n_runs++] = bench->report;
    report_print(bench->report, out);
    bench->report = NULL;
    /* Do not reuse the cluster after a failed step, because the step's fault may still be in place. */
    if (!lapse_is_ok(result))
        bench_stop_system(bench);
    return result;
}

/* Runs all steps, also after a failure, and returns the first failure. */
static lapse_result run_steps(struct plan *plan, FILE *out, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (const struct step *step = plan->steps; step < plan->steps + plan->n_steps; step++) {
        struct lapse_error failure;
        size_t left = plan->n_steps - (size_t)(step - plan->steps);
        if (bench_interrupted()) {
            page_add_omission(&plan->page, "The last %zu runs, because the benchmark was interrupted.", left);
            return lapse_fail(error, LAPSE_CANCELLED, "interrupted");
        }
        if (plan->end_ns != 0 && bench_now_ns() > plan->end_ns) {
            page_add_omission(
                &plan->page,
                "%zu of the runs, starting with %s (%s), for lack of time. --rounds removes the time limit.", left,
                step->kind->name, step->tuning);
            break;
        }
        if (!lapse_is_ok(step_run(plan, step, out, &failure)) && lapse_is_ok(result))
            result = lapse_fail(error, failure.code, "%s", failure.message);
        if (plan->page.n_runs == 0)
            break;
    }
    return result;
}

/* Finds an unwritable path before the measurement rather than after it. */
static lapse_result check_writable(const char *path, struct lapse_error *error)
{
    bool exists = access(path, F_OK) == 0;
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0666);
    if (fd < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write %s: %s", path, strerror(errno));
    close(fd);
    if (!exists)
        unlink(path);
    return lapse_ok();
}

static lapse_result run_report(struct bench *bench, struct lapse_error *error)
{
    const char *html = bench->html != NULL ? bench->html : "lapse-bench-report.html";
    const char *json = bench->json != NULL ? bench->json : "lapse-bench-report.json";
    bool is_json_on_stdout = strcmp(json, "-") == 0;
    struct plan plan = {.bench = bench, .settings = bench->settings};
    lapse_result result = check_writable(html, error);
    if (lapse_is_ok(result) && !is_json_on_stdout)
        result = check_writable(json, error);
    if (!lapse_is_ok(result))
        return result;
    plan.page =
        (struct page){.is_running_cluster = bench->options.endpoints != NULL, .is_brief = bench->settings.brief};
    plan.end_ns = bench->deadline_ns;
    plan_steps(&plan);
    result = run_steps(&plan, is_json_on_stdout ? stderr : stdout, error);
    bench_stop_system(bench);
    if (plan.page.n_runs > 0) {
        lapse_result written = page_write_html(&plan.page, html, error);
        if (lapse_is_ok(written))
            written = page_write_json(&plan.page, json, error);
        if (lapse_is_ok(written))
            fprintf(stderr, "lapse-bench: wrote %s and %s\n", html, json);
        else
            result = written;
    }
    page_free(&plan.page);
    return result;
}

static lapse_result validate_settings(struct bench *bench, struct lapse_error *error)
{
    if (bench->settings.rounds == 0 && bench->options.endpoints == NULL)
        bench->deadline_ns = bench_now_ns() + BUDGET_S * NS_PER_S;
    return scenario_failover.check(bench, error);
}

const struct scenario command_report = {
    .name = "report",
    .summary = "runs failover for each fault on Lapse and the installed peers, and writes HTML and JSON (ten minutes)",
    .flags = "--html --json --rounds --rate --duration --points --lease --nodes --no-peers --brief --program "
             "--node-flag",
    .endpoint_flags = "--credentials --metrics --html --json --rate --duration --points --lease --brief",
    .needs = NEEDS_LAPSE | NEEDS_THREE_NODES,
    .is_command = true,
    .check = validate_settings,
    .run = run_report,
};
