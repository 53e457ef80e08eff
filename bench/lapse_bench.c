/* lapse-bench SCENARIO: starts a cluster of real nodes on this machine (or uses a running one), measures, prints a
 * table, and writes JSON. Code for one scenario or one system is in its own file. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/cli_flags.h"
#include "base/descriptors.h"
#include "base/limits.h"
#include "base/openssl_check.h"
#include "bench/lapse/points_host.h"
#include "bench/scenarios/scenario.h"
#include "client/rpc.h"

#define EXIT_USAGE 64
#define NODE_FLAGS_MAX 16
#define LIST_SIZE 256
#define COMMAND_SIZE 1024
/* Bounds of the duration of the benchmark's grants in a running cluster, where they remain if the run is killed. The
 * minimum allows for node failures and several elections. */
#define ITEM_MS_MIN 120000u
#define ITEM_MS_MAX (24u * 3600 * 1000)
/* A point needs one descriptor for its connection, and one for a connection that it is closing. */
#define DESCRIPTORS_POINT 2u
/* The open sessions of `report` need two descriptors each. */
#define DESCRIPTORS_REPORT 3500u

static const struct scenario *const scenarios[] = {&scenario_revocation, &scenario_throughput, &scenario_expiry,
                                                   &scenario_points,     &scenario_memory,     &scenario_floor};
static const struct scenario *const commands[] = {&command_report, &command_render, &command_setup, &command_teardown};

struct command_line {
    const struct scenario *scenario;
    struct bench bench;
    struct cli_flags flags;
    char *node_flags[NODE_FLAGS_MAX + 1];
    int n_node_flags;
    char profiles[LIST_SIZE], faults[LIST_SIZE], command[COMMAND_SIZE];
};

static int usage_error(const char *format, ...) LAPSE_PRINTF(1, 2);
static int usage_error(const char *format, ...)
{
    va_list args;
    fputs("lapse-bench: ", stderr);
    va_start(args, format);
    vfprintf(stderr, format, args);
    va_end(args);
    fputs("\nTry: lapse-bench --help\n", stderr);
    return EXIT_USAGE;
}

/* --- flags -------------------------------------------------------------------------------------------------------- */

static const struct cli_flag scenario_flags[] = {
    {
        .name = "nodes",
        .value = "N",
        .kind = CLI_NUMBER,
        .help = "the number of nodes in the cluster",
        .fallback = "3",
        .min = 1,
        .max = SYSTEM_NODES_MAX,
    },
    {
        .name = "subscribers",
        .value = "N",
        .kind = CLI_NUMBER,
        .help = "the number of watchers, each with its own connection",
        .min = 1,
        .max = 50000,
    },
    {
        .name = "connections",
        .value = "N",
        .kind = CLI_NUMBER,
        .help = "floor: the number of connections that read the fan-out",
        .min = 1,
        .max = 50000,
    },
    {
        .name = "writes",
        .value = "N",
        .kind = CLI_NUMBER,
        .help = "the number of measured writes",
        .min = 1,
        .max = 10000000,
    },
    {
        .name = "warmup",
        .value = "N",
        .kind = CLI_NUMBER,
        .help = "the number of warm-up writes before the measurement starts",
        .max = 1000000,
    },
    {
        .name = "points",
        .value = "N",
        .kind = CLI_NUMBER,
        .help = "the number of enforcement points with leases",
        .min = 1,
        .max = 32000,
    },
    {
        .name = "lease",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .help = "the lease duration of each enforcement point (default: 3s)",
        .min = 1000,
        .max = LIMIT_LEASE_MS_MAX,
    },
    {.name = "rounds", .value = "N", .kind = CLI_NUMBER, .help = "the number of repetitions", .min = 1, .max = 10000},
    {
        .name = "items",
        .value = "N",
        .kind = CLI_NUMBER,
        .help = "the number of grants or keys",
        .min = 1,
        .max = 2000000,
    },
    {
        .name = "in-flight",
        .value = "N",
        .kind = CLI_NUMBER,
        .help = "the number of concurrent writes",
        .min = 1,
        .max = 4096,
    },
    {
        .name = "duration",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .help = "how long to measure, in whole seconds; for report, the shortest duration of a row without a fault",
        .min = 1000,
        .max = ITEM_MS_MAX,
    },
    {
        .name = "rate",
        .value = "N",
        .kind = CLI_NUMBER,
        .help = "operations per second, started at even intervals whether or not earlier ones have completed",
        .min = 1,
        .max = 1000000,
    },
    {
        .name = "background",
        .value = "N",
        .kind = CLI_NUMBER,
        .help = "the rate of additional writes per second, as background load during the measurement",
        .min = 1,
        .max = 1000000,
    },
    {
        .name = "preload",
        .value = "N",
        .kind = CLI_NUMBER,
        .help = "the number of grants or keys to create before the measurement, which do not expire during it",
        .max = 8000000,
    },
    {
        .name = "until",
        .value = "LEVEL",
        .kind = CLI_CHOICE,
        .help = "wait until each revocation is committed, received by all enforcement points, or enforced by them",
        .choices = "committed received enforced",
    },
    {
        .name = "fault",
        .value = "KIND",
        .kind = CLI_CHOICE,
        .help = "how the node fails",
        .choices = "kill freeze stop",
    },
    {
        .name = "victim",
        .value = "NODE",
        .kind = CLI_CHOICE,
        .help = "the node that fails",
        .choices = "leader follower",
    },
    {
        .name = "profiles",
        .value = "LIST",
        .kind = CLI_CHOICES,
        .help = "report: the profiles to measure (default: production,agents)",
        .choices = "production agents idle capacity peers",
    },
    {
        .name = "faults",
        .value = "LIST",
        .kind = CLI_CHOICES,
        .help = "report: the faults to inject (default: all)",
        .choices = "none leader-frozen leader-partitioned follower-frozen follower-partitioned follower-pauses "
                   "path-cut leader-killed follower-killed leader-unstable rolling-restart slow-disk",
    },
    {
        .name = "target-p50",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .help = "report: how far p50 may exceed the floor without a fault (with --endpoints: the highest p50, only if "
                "given)",
        .fallback = "10ms",
        .max = ITEM_MS_MAX,
    },
    {
        .name = "target-p99",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .help = "report: the same for p99",
        .fallback = "40ms",
        .max = ITEM_MS_MAX,
    },
    {
        .name = "target-kill",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .help = "report: how far a round's slowest revocation may typically exceed the floor when a node is killed "
                "(default: depends on the fault)",
        .min = 1,
        .max = ITEM_MS_MAX,
    },
    {
        .name = "target-freeze",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .help = "report: the same for a frozen, pausing or partitioned node, and for a cut path",
        .min = 1,
        .max = ITEM_MS_MAX,
    },
    {
        .name = "target-denials",
        .value = "N",
        .kind = CLI_NUMBER,
        .help = "report: the number of wrong denials that a row may have",
        .fallback = "0",
    },
    {
        .name = "target-terminations",
        .value = "N",
        .kind = CLI_NUMBER,
        .help = "report: the number of wrongly terminated sessions that a row may have",
        .fallback = "0",
    },
    {.name = "brief", .help = "run only a short functional check, whose figures are meaningless"},
    {.name = NULL},
};
static const struct cli_flag other_flags[] = {
    {
        .name = "system",
        .value = "NAME",
        .kind = CLI_TEXT,
        .help = "lapse, etcd or nats",
        .fallback = "lapse",
    },
    {.name = "tuning", .value = "NAME", .kind = CLI_TEXT, .help = "a configuration of the system; see --list"},
    {
        .name = "program",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "the server's executable (default: the lapsed of this build, or the one in PATH)",
    },
    {
        .name = "library",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "report: a liblapse.so whose guard the enforcement points use, for example that of another version",
    },
    {
        .name = "client",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "the lapse command that runs the agents, for example that of another version",
    },
    {
        .name = "node-flag",
        .value = "FLAG",
        .kind = CLI_LIST,
        .help = "a flag for every node, as in --node-flag=--log-level=debug; may be repeated",
    },
    {
        .name = "endpoints",
        .value = "LIST",
        .kind = CLI_TEXT,
        .help = "measure a running cluster at these addresses (HOST:PORT, separated by commas)",
    },
    {
        .name = "credentials",
        .value = "DIR",
        .kind = CLI_DIRECTORY,
        .help = "with --endpoints: the credentials directory that lapse-bench setup creates",
    },
    {
        .name = "metrics",
        .value = "LIST",
        .kind = CLI_TEXT,
        .help = "each endpoint's HTTP port (listen.http), in the same order",
    },
    {.name = "keep", .help = "keep the nodes' directory with data and logs"},
    {.name = "json", .value = "FILE", .kind = CLI_FILE, .help = "write the report as JSON; - for standard output"},
    {
        .name = "html",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "report: the HTML file to write; default lapse-bench-report.html, with lapse-bench-report.json",
    },
    {.name = "from", .value = "FILE", .kind = CLI_FILE, .help = "render: the JSON file of a report"},
    {.name = "baseline", .value = "FILE", .kind = CLI_FILE, .help = "render: an earlier report to compare it with"},
    {.name = "svg", .value = "FILE", .kind = CLI_FILE, .help = "render: write the plot of the rows"},
    {.name = "timeline", .value = "FILE", .kind = CLI_FILE, .help = "render: write the plot of every revocation"},
    {.name = "markdown", .value = "FILE", .kind = CLI_FILE, .help = "render: write the tables"},
    {
        .name = "pki",
        .value = "DIR",
        .kind = CLI_DIRECTORY,
        .help = "setup: the directory with ca.pem, ca.key, operator.pem and operator.key",
    },
    {.name = "list", .help = "list the systems, their tunings, and whether they are installed"},
    {.name = "version", .help = "print the version"},
    {.name = "help", .help = "print this help"},
    {.name = NULL},
};

static void print_scenario(const struct scenario *scenario)
{
    printf("  %-11s  %s\n", scenario->name, scenario->summary);
    if (scenario->flags != NULL)
        cli_print_wrapped(stdout, scenario->flags, 15, printf("%15s", ""));
    if (scenario->endpoint_flags != NULL)
        cli_print_wrapped(stdout, scenario->endpoint_flags, 15, printf("%15swith --endpoints: ", ""));
}

static void print_help(void)
{
    puts("Usage: lapse-bench COMMAND|SCENARIO [FLAGS]\n\nCommands:");
    for (size_t i = 0; i < ARRAY_LEN(commands); i++)
        print_scenario(commands[i]);
    puts("\nScenarios:");
    for (size_t i = 0; i < ARRAY_LEN(scenarios); i++)
        print_scenario(scenarios[i]);
    cli_flags_print(stdout, "Flags of scenarios", scenario_flags);
    cli_flags_print(stdout, "Other flags (a flag that would have no effect is rejected)", other_flags);
    fputs("\nThe nodes run on this machine, communicate over loopback, and fsync their logs in $TMPDIR (default: "
          "/tmp), so the\nresults depend on that disk. Percentiles use the nearest-rank method. "
          "docs/guides/benchmark.md describes each scenario.\n\nExamples:\n  lapse-bench report\n  lapse-bench "
          "revocation --subscribers 300 --writes 500 --json revocation.json\n  lapse-bench revocation --system etcd "
          "--subscribers 300 --writes 500\n  lapse-bench report --profiles idle,peers\n",
          stdout);
}

static void print_systems(void)
{
    for (size_t i = 0; system_kinds[i] != NULL; i++) {
        const struct system_kind *kind = system_kinds[i];
        bool here = kind->is_installed();
        printf("%-10s %s%s; tunings:", kind->name, here ? "installed" : "not installed, install ",
               here ? "" : kind->package);
        for (size_t t = 0; kind->tunings[t] != NULL; t++)
            printf(" %s", kind->tunings[t]);
        putchar('\n');
    }
}

static bool is_one_of(const char *word, const char *const *list)
{
    for (; *list != NULL; list++)
        if (strcmp(word, *list) == 0)
            return true;
    return false;
}

static struct bench_settings read_settings(const struct cli_flags *flags)
{
    return (struct bench_settings){.nodes = (uint32_t)cli_flags_number(flags, "nodes"),
                                   .subscribers = (uint32_t)cli_flags_number(flags, "subscribers"),
                                   .connections = (uint32_t)cli_flags_number(flags, "connections"),
                                   .writes = (uint32_t)cli_flags_number(flags, "writes"),
                                   .warmup = (uint32_t)cli_flags_number(flags, "warmup"),
                                   .points = (uint32_t)cli_flags_number(flags, "points"),
                                   .lease = (uint32_t)cli_flags_number(flags, "lease"),
                                   .rounds = (uint32_t)cli_flags_number(flags, "rounds"),
                                   .items = (uint32_t)cli_flags_number(flags, "items"),
                                   .in_flight = (uint32_t)cli_flags_number(flags, "in-flight"),
                                   .rate = (uint32_t)cli_flags_number(flags, "rate"),
                                   .background = (uint32_t)cli_flags_number(flags, "background"),
                                   .seconds = (uint32_t)(cli_flags_number(flags, "duration") / 1000),
                                   .preload = (uint32_t)cli_flags_number(flags, "preload"),
                                   .has_warmup = cli_flags_given(flags, "warmup"),
                                   .wait = cli_flags_text(flags, "until"),
                                   .fault = cli_flags_text(flags, "fault"),
                                   .victim = cli_flags_text(flags, "victim"),
                                   .brief = cli_flags_given(flags, "brief"),
                                   .tuning = cli_flags_text(flags, "tuning"),
                                   .library = cli_flags_text(flags, "library"),
                                   .client = cli_flags_text(flags, "client"),
                                   .targets = {.p50_ms = (uint32_t)cli_flags_number(flags, "target-p50"),
                                               .p99_ms = (uint32_t)cli_flags_number(flags, "target-p99"),
                                               .kill_ms = (uint32_t)cli_flags_number(flags, "target-kill"),
                                               .freeze_ms = (uint32_t)cli_flags_number(flags, "target-freeze"),
                                               .denials = (uint32_t)cli_flags_number(flags, "target-denials"),
                                               .terminations = (uint32_t)cli_flags_number(flags, "target-terminations"),
                                               .has_p50 = cli_flags_given(flags, "target-p50"),
                                               .has_p99 = cli_flags_given(flags, "target-p99")}};
}

/* Joins the values of a flag that may be repeated. Returns `out`, or NULL if the flag is absent. */
static const char *join_values(const struct cli_flags *flags, const char *name, char out[LIST_SIZE])
{
    for (const struct cli_value *value = flags->values; value < flags->values + flags->n_values; value++)
        if (strcmp(value->flag->name, name) == 0)
            cstr_append(out, LIST_SIZE, "%s,", value->text);
    return out[0] != '\0' ? out : NULL;
}

/* Copies the parsed flags into `line`. Returns 0, or the exit code of a usage error. */
static int read_flags(struct command_line *line)
{
    const struct cli_flags *flags = &line->flags;
    struct bench *bench = &line->bench;
    bench->kind = system_find(cli_flags_text(flags, "system"));
    if (bench->kind == NULL)
        return usage_error("unknown system \"%s\"; run lapse-bench --list to see the systems",
                           cli_flags_text(flags, "system"));
    if (cli_flags_number(flags, "duration") % 1000 != 0)
        return usage_error("--duration must be a whole number of seconds, not %s", cli_flags_text(flags, "duration"));
    for (const struct cli_value *value = flags->values; value < flags->values + flags->n_values; value++) {
        if (strcmp(value->flag->name, "node-flag") != 0)
            continue;
        if (line->n_node_flags == NODE_FLAGS_MAX)
            return usage_error("--node-flag can be given at most %d times", NODE_FLAGS_MAX);
        line->node_flags[line->n_node_flags++] = (char *)(uintptr_t)value->text;
    }
    bench->settings = read_settings(flags);
    bench->settings.profiles = join_values(flags, "profiles", line->profiles);
    bench->settings.faults = join_values(flags, "faults", line->faults);
    bench->options = (struct system_options){.keep = cli_flags_given(flags, "keep"),
                                             .tuning = cli_flags_text(flags, "tuning"),
                                             .program = cli_flags_text(flags, "program"),
                                             .endpoints = cli_flags_text(flags, "endpoints"),
                                             .credentials = cli_flags_text(flags, "credentials"),
                                             .metrics = cli_flags_text(flags, "metrics")};
    bench->json = cli_flags_text(flags, "json");
    bench->html = cli_flags_text(flags, "html");
    bench->svg = cli_flags_text(flags, "svg");
    bench->timeline = cli_flags_text(flags, "timeline");
    bench->markdown = cli_flags_text(flags, "markdown");
    bench->from = cli_flags_text(flags, "from");
    bench->baseline = cli_flags_text(flags, "baseline");
    bench->pki = cli_flags_text(flags, "pki");
    return 0;
}

/* Handles --help, --list and --version. Returns false if none of them was given. */
static bool print_information(const struct cli_flags *flags)
{
    if (cli_flags_given(flags, "help"))
        print_help();
    else if (cli_flags_given(flags, "list"))
        print_systems();
    else if (cli_flags_given(flags, "version"))
        printf("lapse-bench %s\n", lapse_version());
    else
        return false;
    return true;
}

/* --- Valid combinations of flags ---------------------------------------------------------------------------------- */

/* Returns whether `list`, such as "--writes --rate", contains the flag. Accepts NULL. */
static bool lists_flag(const char *list, const char *name)
{
    size_t len = strlen(name);
    for (const char *at = list; at != NULL && (at = strstr(at, "--")) != NULL; at += 2)
        if (strncmp(at + 2, name, len) == 0 && (at[2 + len] == ' ' || at[2 + len] == '\0'))
            return true;
    return false;
}

/* Returns whether the flag takes effect in the scenario, with or without --endpoints. */
static bool takes_effect(const struct scenario *scenario, bool has_endpoints, const char *name)
{
    const char *own = has_endpoints ? scenario->endpoint_flags : scenario->flags;
    const char *of_system =
        has_endpoints ? "--system --credentials" : "--system --tuning --nodes --program --node-flag --keep";
    if (own == NULL)
        return false;
    if (lists_flag(own, name) || strcmp(name, "endpoints") == 0)
        return true;
    if (scenario->is_command)
        return false;
    return lists_flag("--brief --json", name) ||
           ((scenario->needs & NEEDS_NO_SYSTEM) == 0 && lists_flag(of_system, name));
}

static void print_scenario_help(const struct scenario *scenario)
{
    const struct cli_flag *const tables[] = {scenario_flags, other_flags};
    struct cli_flag flags[ARRAY_LEN(scenario_flags) + ARRAY_LEN(other_flags)] = {0}, *next = flags;
    for (size_t i = 0; i < ARRAY_LEN(tables); i++)
        for (const struct cli_flag *flag = tables[i]; flag->name != NULL; flag++)
            if (takes_effect(scenario, true, flag->name) ||
                (takes_effect(scenario, false, flag->name) && strcmp(flag->name, "endpoints") != 0))
                *next++ = *flag;
    printf("Usage: lapse-bench %s [FLAGS]\n\n", scenario->name);
    print_scenario(scenario);
    cli_flags_print(stdout, "Flags", flags);
}

static int check_flags(const struct command_line *line)
{
    const struct scenario *scenario = line->scenario;
    bool has_endpoints = line->bench.options.endpoints != NULL;
    if (has_endpoints && scenario->endpoint_flags == NULL)
        return usage_error("%s cannot measure a running cluster: remove --endpoints", scenario->name);
    if (!has_endpoints && scenario->flags == NULL)
        return usage_error("%s requires --endpoints", scenario->name);
    for (int i = 0; i < line->flags.n_values; i++) {
        const char *name = line->flags.values[i].flag->name;
        if (!takes_effect(scenario, has_endpoints, name))
            return usage_error("--%s has no effect on %s%s", name, scenario->name,
                               !takes_effect(scenario, !has_endpoints, name) ? ""
                               : has_endpoints                               ? " with --endpoints"
                                                                             : " without --endpoints");
        if (line->bench.kind != system_kinds[0] &&
            (lists_flag("--until --points --lease --credentials --metrics --profiles --library --client", name) ||
             strncmp(name, "target-", strlen("target-")) == 0))
            return usage_error("--%s applies only to Lapse, not to %s", name, line->bench.kind->name);
    }
    return 0;
}

static int check_system(const struct command_line *line)
{
    const struct system_kind *kind = line->bench.kind;
    const struct system_options *options = &line->bench.options;
    unsigned needs = line->scenario->needs;
    const char *name = line->scenario->name;
    if ((needs & NEEDS_LAPSE) != 0 && kind != system_kinds[0])
        return usage_error("the scenario %s applies only to Lapse", name);
    if ((needs & NEEDS_EXPIRY) != 0 && !kind->can_expire)
        return usage_error("%s does not support the scenario %s", kind->name, name);
    if ((needs & NEEDS_THREE_NODES) != 0 && options->nodes < 3)
        return usage_error("%s requires at least 3 nodes", name);
    if (!is_one_of(options->tuning, kind->tunings))
        return usage_error("%s has no tuning \"%s\"; run lapse-bench --list to see the tunings", kind->name,
                           options->tuning);
    return 0;
}

/* Returns an upper bound of the run's duration, with ample time for a slow network. */
static uint32_t items_last_ms(const struct bench_settings *settings)
{
    uint64_t n = (uint64_t)settings->warmup + settings->writes + settings->items + settings->preload +
                 settings->subscribers + settings->points + (uint64_t)settings->rate * settings->seconds;
    uint64_t ms = ITEM_MS_MIN + 5 * n + 2000ull * settings->rounds + 1000ull * settings->seconds;
    if (settings->rate > 0)
        ms += 1000ull * settings->writes / settings->rate;
    return ms < ITEM_MS_MAX ? (uint32_t)ms : ITEM_MS_MAX;
}

static int check_all(struct command_line *line)
{
    struct bench *bench = &line->bench;
    struct lapse_error error;
    bench->options.nodes = bench->settings.nodes;
    if (bench->options.tuning == NULL)
        bench->options.tuning = line->bench.kind->tunings[0];
    bench->options.flags = line->node_flags;
    int failed = check_flags(line);
    if (failed == 0 && (line->scenario->needs & NEEDS_NO_SYSTEM) == 0)
        failed = check_system(line);
    if (failed != 0)
        return failed;
    if (line->scenario->check != NULL && !lapse_is_ok(line->scenario->check(bench, &error)))
        return usage_error("%s", error.message);
    bench->options.item_ms = items_last_ms(&bench->settings);
    return 0;
}

static const struct scenario *scenario_find(const char *name)
{
    for (size_t i = 0; i < ARRAY_LEN(scenarios); i++)
        if (strcmp(scenarios[i]->name, name) == 0)
            return scenarios[i];
    for (size_t i = 0; i < ARRAY_LEN(commands); i++)
        if (strcmp(commands[i]->name, name) == 0)
            return commands[i];
    return NULL;
}

/* --- running ------------------------------------------------------------------------------------------------------ */

/* Raises the file descriptor limit. A connection uses one descriptor here and one in its node, which inherits the
 * limit. Only root may raise the hard limit. */
static lapse_result descriptors_raise(uint32_t need, struct lapse_error *error)
{
    struct rlimit limit;
    CHECK(getrlimit(RLIMIT_NOFILE, &limit) == 0);
    if (limit.rlim_max < need && setrlimit(RLIMIT_NOFILE, &(struct rlimit){need, need}) == 0)
        return lapse_ok();
    limit.rlim_cur = limit.rlim_max;
    if (setrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur < need)
        return lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "this run needs %u file descriptors, but the limit is %llu: raise the hard limit (ulimit -Hn)", need,
            (unsigned long long)limit.rlim_cur);
    return lapse_ok();
}

static bool write_json(const struct bench *bench)
{
    struct lapse_error error;
    if (bench->json == NULL || lapse_is_ok(report_write_json(bench->report, bench->json, &error)))
        return true;
    fprintf(stderr, "lapse-bench: %s\n", error.message);
    return false;
}

static int run_command_line(struct command_line *line)
{
    struct bench *bench = &line->bench;
    struct lapse_error error;
    bool written = true;
    uint32_t connections = bench->settings.subscribers > bench->settings.connections ? bench->settings.subscribers
                                                                                     : bench->settings.connections;
    uint32_t points = bench->settings.points < POINTS_HOST_MAX ? bench->settings.points : POINTS_HOST_MAX;
    uint32_t sessions = line->scenario == &command_report ? DESCRIPTORS_REPORT : 0;
    lapse_result result = descriptors_raise(connections + DESCRIPTORS_POINT * points + sessions + 512, &error);
    bool is_command = line->scenario->is_command;
    if (lapse_is_ok(result) && is_command)
        result = line->scenario->run(bench, &error);
    else if (lapse_is_ok(result) && (line->scenario->needs & NEEDS_NO_SYSTEM) == 0)
        result = bench_start_system(bench, &error);
    if (lapse_is_ok(result) && !is_command) {
        result = bench_run_scenario(bench, line->scenario, &error);
        report_print(bench->report, line->bench.json != NULL && strcmp(line->bench.json, "-") == 0 ? stderr : stdout);
        written = write_json(bench);
    }
    bench_stop_system(bench);
    report_free(bench->report);
    if (!lapse_is_ok(result)) {
        fprintf(stderr, "lapse-bench: %s (%s)\n", error.message, lapse_code_name(error.code));
        (void)fflush(NULL);
        /* Skip the exit handlers, because clients that the scenario left open may still be running. */
        _exit(EXIT_FAILURE);
    }
    return written ? bench->exit_code : EXIT_FAILURE;
}

int main(int argc, char **argv)
{
    static struct command_line line;
    struct lapse_error error;
    descriptors_occupy_standard();
    if (argc > 1 && strcmp(argv[1], POINTS_HOST_COMMAND) == 0)
        return points_host_main(argc, argv);
    line.flags = (struct cli_flags){.tables = {scenario_flags, other_flags}, .operand_name = "scenario"};
    if (!lapse_is_ok(cli_flags_parse(&line.flags, argc - 1, argv + 1, &error)))
        return usage_error("%s", error.message);
    const char *name = line.flags.operand;
    if (name == NULL && print_information(&line.flags))
        return EXIT_SUCCESS;
    if (name == NULL)
        return usage_error("specify exactly one scenario");
    line.scenario = scenario_find(name);
    if (line.scenario == NULL)
        return usage_error("unknown scenario \"%s\"", name);
    if (cli_flags_given(&line.flags, "help")) {
        print_scenario_help(line.scenario);
        return EXIT_SUCCESS;
    }
    if (print_information(&line.flags))
        return EXIT_SUCCESS;
    if (!lapse_is_ok(openssl_check_providers(&error)))
        return usage_error("%s", error.message);
    int code = read_flags(&line);
    if (code == 0)
        code = check_all(&line);
    if (code != 0)
        return code;
    for (int i = 0; i < argc; i++)
        cstr_append(line.command, COMMAND_SIZE, "%s%s", i == 0 ? "" : " ", i == 0 ? "lapse-bench" : argv[i]);
    line.bench.command = line.command;
    if (line.bench.options.endpoints == NULL && line.scenario != &command_render)
        report_warn_if_in_memory();
    bench_catch_signals();
    return run_command_line(&line);
}

/* jemalloc reads this before main(). Without huge pages, thousands of clients in one process cause a TLB miss at each
 * step. */
const char *malloc_conf = "thp:always,metadata_thp:auto,narenas:1,dirty_decay_ms:-1";
