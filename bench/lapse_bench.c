/* lapse-bench SCENARIO: starts a cluster of real nodes on this machine (or uses a running one), measures, prints a
 * table, and writes JSON and plots. Code for one scenario or one system is in its own file. */
#include <getopt.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/limits.h"
#include "bench/lapse/points_host.h"
#include "bench/scenarios/scenario.h"
#include "client/rpc.h"

#define EXIT_USAGE 64
#define NODE_FLAGS_MAX 16
/* How long items last in a running cluster, where a killed run leaves them. The minimum allows for nodes that die, and
 * some elections. */
#define ITEM_MS_MIN 120000u
#define ITEM_MS_MAX (24u * 3600 * 1000)
/* Its connection, and one that it is leaving. */
#define DESCRIPTORS_POINT 2u

static const struct scenario *const scenarios[] = {
    &scenario_revocation, &scenario_fanout, &scenario_expiry,  &scenario_failover, &scenario_overrun,
    &scenario_throughput, &scenario_memory, &scenario_restart, &scenario_check,    &scenario_agent,
    &scenario_database,   &scenario_points, &scenario_floor};
static const struct scenario *const commands[] = {&command_report, &command_setup, &command_teardown};

struct command_line {
    const struct scenario *scenario;
    struct bench bench;
    uint64_t given; /* A bit for each flag that was given, by its index in `numbers` and then `words`. */
    const char *plots;
    char *node_flags[NODE_FLAGS_MAX + 1];
    int n_node_flags;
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

/* A number is written straight into the settings. */
struct number_flag {
    const char *name;
    size_t offset; /* in struct bench_settings */
    uint32_t low, high;
    const char *help;
};

#define NUMBER(member) offsetof(struct bench_settings, member)
static const struct number_flag numbers[] = {
    {"nodes", NUMBER(nodes), 1, SYSTEM_NODES_MAX, "of the cluster; default 3"},
    {"subscribers", NUMBER(subscribers), 1, 50000, "watchers, a connection each, spread over the nodes"},
    {"connections", NUMBER(connections), 1, 50000,
     "floor: readers of the bare fan-out; agent: of the load; database: at most"},
    {"writes", NUMBER(writes), 1, 10000000, "how many are measured"},
    {"warmup", NUMBER(warmup), 0, 1000000, "how many come before that"},
    {"points", NUMBER(points), 1, 32000, "enforcement points with leases"},
    {"lease", NUMBER(lease), 1000, LIMIT_LEASE_MS_MAX, "of an enforcement point, in ms; default 3000"},
    {"rounds", NUMBER(rounds), 1, 10000, "how often"},
    {"items", NUMBER(items), 1, 2000000, "grants, keys"},
    {"in-flight", NUMBER(in_flight), 1, 4096, "writes at one time"},
    {"seconds", NUMBER(seconds), 1, 86400, "how long; failover: after the fault"},
    {"rate", NUMBER(rate), 1, 1000000, "a second, started at even distances whatever became of the earlier ones"},
    {"background", NUMBER(background), 1, 1000000, "other writes a second meanwhile"},
    {"beside", NUMBER(beside), 0, 8000000, "other items with deadlines far away"},
};

enum {
    SYSTEM = 1000,
    TUNING,
    WAIT,
    FAULT,
    VICTIM,
    BRIEF,
    JSON,
    HTML,
    PKI,
    NO_PEERS,
    PLOTS,
    PROGRAM,
    ENDPOINTS,
    CREDENTIALS,
    METRICS,
    NODE_FLAG,
    KEEP,
    LIST,
    HELP,
    VERSION
};

static const struct {
    const char *name;
    int id;
    const char *argument, *help;
} words[] = {
    {"wait", WAIT, "LEVEL", "what Revoke waits for: committed, received, enforced"},
    {"fault", FAULT, "KIND", "kill or freeze; failover: partition, none; points: stop"},
    {"victim", VICTIM, "NODE", "leader or follower"},
    {"brief", BRIEF, NULL, "a short form, for function: its figures mean nothing"},
    {"system", SYSTEM, "NAME", "lapse (default), etcd, redis, nats, vault"},
    {"tuning", TUNING, "NAME", "of the system; see --list"},
    {"program", PROGRAM, "FILE", "the server's; otherwise lapsed of this build, or what PATH has"},
    {"lapsed", PROGRAM, "FILE", "the same"},
    {"node-flag", NODE_FLAG, "FLAG", "for every node, as --node-flag=--raft-election-timeout-ms=300; may be repeated"},
    {"endpoints", ENDPOINTS, "LIST", "a running cluster instead: host:port, separated by commas"},
    {"credentials", CREDENTIALS, "DIR", "for it: the directory that setup creates"},
    {"metrics", METRICS, "LIST", "each endpoint's HTTP port (listen.http), in the same order"},
    {"keep", KEEP, NULL, "leave the nodes' directory with data and logs"},
    {"json", JSON, "FILE", "the report; - for standard output"},
    {"html", HTML, "FILE", "report: the page; default lapse-bench-report.html, with lapse-bench-report.json"},
    {"no-peers", NO_PEERS, NULL, "report: measure only Lapse"},
    {"pki", PKI, "DIR", "setup: ca.pem, ca.key, operator.pem and operator.key"},
    {"plots", PLOTS, "DIR", "SVG plots (gnuplot)"},
    {"list", LIST, NULL, "the systems, their tunings, and whether they are here"},
    {"version", VERSION, NULL, NULL},
    {"help", HELP, NULL, NULL},
};

static void print_scenario(const struct scenario *scenario)
{
    printf("  %-11s  %s\n", scenario->name, scenario->summary);
    if (scenario->flags != NULL)
        printf("%15s%s\n", "", scenario->flags);
    if (scenario->endpoint_flags != NULL)
        printf("%15swith --endpoints: %s\n", "", scenario->endpoint_flags);
}

static void print_help(void)
{
    puts("Usage: lapse-bench COMMAND|SCENARIO [FLAGS]\n\nCommands:");
    for (size_t i = 0; i < ARRAY_LEN(commands); i++)
        print_scenario(commands[i]);
    puts("\nScenarios:");
    for (size_t i = 0; i < ARRAY_LEN(scenarios); i++)
        print_scenario(scenarios[i]);
    puts("\nFlags of scenarios:");
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        printf("  --%-11s N  %s\n", numbers[i].name, numbers[i].help);
    for (size_t i = 0; i < ARRAY_LEN(words); i++) {
        char name[40];
        snprintf(name, sizeof name, "%s %s", words[i].name, words[i].argument == NULL ? "" : words[i].argument);
        if (words[i].id == SYSTEM)
            puts("\nOther flags (a flag that would have no effect is rejected):");
        if (words[i].help != NULL)
            printf("  --%-19s %s\n", name, words[i].help);
    }
    fputs("\nThe nodes are processes of this machine on loopback, and write their logs to $TMPDIR (or /tmp) with "
          "fsync: what\n"
          "is measured includes that disk. Percentiles are by nearest rank. How each scenario measures: "
          "docs/benchmark.md\n"
          "\n"
          "Examples:\n"
          "  lapse-bench report\n"
          "  lapse-bench revocation --subscribers 300 --writes 500 --json revocation.json\n"
          "  lapse-bench revocation --system etcd --subscribers 300 --writes 500\n"
          "  lapse-bench failover --rounds 20 --plots plots\n",
          stdout);
}

static void print_systems(void)
{
    for (size_t i = 0; system_kinds[i] != NULL; i++) {
        const struct system_kind *kind = system_kinds[i];
        bool here = kind->is_here();
        printf("%-10s %s%s; tunings:", kind->name, here ? "here" : "not here, install ", here ? "" : kind->package);
        for (size_t t = 0; kind->tunings[t] != NULL; t++)
            printf(" %s", kind->tunings[t]);
        putchar('\n');
    }
}

static void options_make(struct option options[ARRAY_LEN(numbers) + ARRAY_LEN(words) + 1])
{
    size_t n = 0;
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        options[n++] = (struct option){numbers[i].name, required_argument, NULL, (int)i + 1};
    for (size_t i = 0; i < ARRAY_LEN(words); i++)
        options[n++] = (struct option){words[i].name, words[i].argument == NULL ? no_argument : required_argument, NULL,
                                       words[i].id};
    options[n] = (struct option){0};
}

static int take_number(struct bench_settings *settings, const struct number_flag *flag, const char *text)
{
    char *end;
    unsigned long value = strtoul(text, &end, 10);
    if (*text < '0' || *text > '9' || *end != '\0' || value < flag->low || value > flag->high)
        return usage_error("--%s \"%s\" is not a number from %u to %u", flag->name, text, flag->low, flag->high);
    settings->has_warmup |= flag->offset == NUMBER(warmup);
    *(uint32_t *)((char *)settings + flag->offset) = (uint32_t)value;
    return 0;
}

static bool is_one_of(const char *word, const char *const *list)
{
    for (; *list != NULL; list++)
        if (strcmp(word, *list) == 0)
            return true;
    return false;
}

static int take_choice(const char *flag, const char *value, const char *const *choices, const char **out)
{
    if (!is_one_of(value, choices))
        return usage_error("--%s \"%s\" is not accepted: lapse-bench --help lists what is", flag, value);
    *out = value;
    return 0;
}

static int take_node_flag(struct command_line *line, char *value)
{
    if (line->n_node_flags == NODE_FLAGS_MAX)
        return usage_error("more than %d --node-flag", NODE_FLAGS_MAX);
    line->node_flags[line->n_node_flags++] = value;
    return 0;
}

static int take_system(struct command_line *line, const char *value)
{
    line->bench.kind = system_find(value);
    return line->bench.kind != NULL ? 0 : usage_error("no system \"%s\"; lapse-bench --list names them", value);
}

/* 0, or the exit code. */
static int take_word(struct command_line *line, int id, char *value)
{
    static const char *const waits[] = {"committed", "received", "enforced", NULL},
                             *const faults[] = {"kill", "freeze", "partition", "stop", "none", NULL},
                             *const victims[] = {"leader", "follower", NULL};
    struct bench_settings *settings = &line->bench.settings;
    struct system_options *options = &line->bench.options;
    switch (id) {
    case SYSTEM:
        return take_system(line, value);
    case WAIT:
        return take_choice("wait", value, waits, &settings->wait);
    case FAULT:
        return take_choice("fault", value, faults, &settings->fault);
    case VICTIM:
        return take_choice("victim", value, victims, &settings->victim);
    case NODE_FLAG:
        return take_node_flag(line, value);
    case BRIEF:
        settings->brief = true;
        return 0;
    case KEEP:
        options->keep = true;
        return 0;
    case TUNING:
        options->tuning = value;
        return 0;
    case JSON:
        line->bench.json = value;
        return 0;
    case HTML:
        line->bench.html = value;
        return 0;
    case PKI:
        line->bench.pki = value;
        return 0;
    case NO_PEERS:
        settings->no_peers = true;
        return 0;
    case PLOTS:
        line->plots = value;
        return 0;
    case PROGRAM:
        options->program = value;
        return 0;
    case ENDPOINTS:
        options->endpoints = value;
        return 0;
    case CREDENTIALS:
        options->credentials = value;
        return 0;
    case METRICS:
        options->metrics = value;
        return 0;
    default:
        return usage_error("wrong use");
    }
}

/* -1: goes on; otherwise the exit code. */
static int take_flags(struct command_line *line, int argc, char **argv)
{
    struct option options[ARRAY_LEN(numbers) + ARRAY_LEN(words) + 1];
    int id, index = 0, failed = 0;
    options_make(options);
    while (failed == 0 && (id = getopt_long(argc, argv, "h", options, &index)) != -1) {
        if (id == HELP || id == 'h') {
            print_help();
            return EXIT_SUCCESS;
        }
        if (id == LIST) {
            print_systems();
            return EXIT_SUCCESS;
        }
        if (id == VERSION) {
            printf("lapse-bench %s\n", lapse_version());
            return EXIT_SUCCESS;
        }
        if (id != '?' && id != NODE_FLAG && (line->given & UINT64_C(1) << index) != 0)
            return usage_error("--%s is given more than once", options[index].name);
        line->given |= UINT64_C(1) << index;
        bool number = id >= 1 && (size_t)id <= ARRAY_LEN(numbers);
        failed = number ? take_number(&line->bench.settings, &numbers[id - 1], optarg) : take_word(line, id, optarg);
    }
    return failed != 0 ? failed : -1;
}

/* --- what goes together ------------------------------------------------------------------------------------------- */

static const char *flag_name(size_t index)
{
    return index < ARRAY_LEN(numbers) ? numbers[index].name : words[index - ARRAY_LEN(numbers)].name;
}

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
        has_endpoints ? "--system --credentials" : "--system --tuning --nodes --program --lapsed --node-flag --keep";
    if (own == NULL)
        return false;
    if (lists_flag(own, name) || strcmp(name, "endpoints") == 0)
        return true;
    if (scenario->is_command)
        return false;
    return lists_flag("--brief --json", name) ||
           ((scenario->needs & NEEDS_NO_SYSTEM) == 0 && lists_flag(of_system, name));
}

static int check_flags(const struct command_line *line)
{
    const struct scenario *scenario = line->scenario;
    bool has_endpoints = line->bench.options.endpoints != NULL;
    if (has_endpoints && scenario->endpoint_flags == NULL)
        return usage_error("%s cannot measure a running cluster: remove --endpoints", scenario->name);
    if (!has_endpoints && scenario->flags == NULL)
        return usage_error("%s needs --endpoints", scenario->name);
    for (size_t i = 0; i < ARRAY_LEN(numbers) + ARRAY_LEN(words); i++) {
        const char *name = flag_name(i);
        if ((line->given & UINT64_C(1) << i) == 0)
            continue;
        if (!takes_effect(scenario, has_endpoints, name))
            return usage_error("--%s has no effect on %s%s", name, scenario->name,
                               !takes_effect(scenario, !has_endpoints, name) ? ""
                               : has_endpoints                               ? " with --endpoints"
                                                                             : " without --endpoints");
        if (line->bench.kind != system_kinds[0] && lists_flag("--wait --points --lease --credentials --metrics", name))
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
        return usage_error("%s is about Lapse alone", name);
    if (kind->is_failover_only && options->endpoints != NULL)
        return usage_error("%s can be measured only on a cluster that lapse-bench starts: remove --endpoints",
                           kind->name);
    if ((kind->is_failover_only && line->scenario != &scenario_failover) ||
        ((needs & NEEDS_EXPIRY) != 0 && (kind->can & SYSTEM_CAN_EXPIRE) == 0) ||
        ((needs & NEEDS_FAIL_OVER) != 0 && (kind->can & SYSTEM_CAN_FAIL_OVER) == 0) ||
        ((needs & NEEDS_WATCH) != 0 && (kind->can & SYSTEM_CAN_WATCH) == 0))
        return usage_error("%s can't do what %s needs", kind->name, name);
    if ((needs & NEEDS_THREE_NODES) != 0 && options->nodes < 3)
        return usage_error("%s needs at least 3 nodes", name);
    if (!is_one_of(options->tuning, kind->tunings))
        return usage_error("%s has no tuning \"%s\"; lapse-bench --list names them", kind->name, options->tuning);
    return 0;
}

/* How long a run may take, with ample time for a slow network. */
static uint32_t items_last_ms(const struct bench_settings *settings)
{
    uint64_t n = (uint64_t)settings->warmup + settings->writes + settings->items + settings->beside +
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
    if (bench->settings.nodes == 0)
        bench->settings.nodes = 3;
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

/* A connection takes one descriptor here and one in its node, which inherits the limit. Only root may raise the hard
 * limit. */
static lapse_result descriptors_raise(uint32_t need, struct lapse_error *error)
{
    struct rlimit limit;
    CHECK(getrlimit(RLIMIT_NOFILE, &limit) == 0);
    if (limit.rlim_max < need && setrlimit(RLIMIT_NOFILE, &(struct rlimit){need, need}) == 0)
        return lapse_ok();
    limit.rlim_cur = limit.rlim_max;
    if (setrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur < need)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%u file descriptors are needed, %llu allowed: raise the hard limit (ulimit -Hn)", need,
                          (unsigned long long)limit.rlim_cur);
    return lapse_ok();
}

static bool outputs_write(struct command_line *line)
{
    struct lapse_error error;
    bool ok = true;
    if (line->bench.json != NULL && !lapse_is_ok(report_write_json(line->bench.report, line->bench.json, &error))) {
        fprintf(stderr, "lapse-bench: %s\n", error.message);
        ok = false;
    }
    if (line->plots != NULL && !lapse_is_ok(report_write_plots(line->bench.report, line->plots, &error))) {
        fprintf(stderr, "lapse-bench: %s\n", error.message);
        ok = false;
    }
    return ok;
}

static int run(struct command_line *line)
{
    struct bench *bench = &line->bench;
    struct lapse_error error;
    bool written = true;
    uint32_t connections = bench->settings.subscribers > bench->settings.connections ? bench->settings.subscribers
                                                                                     : bench->settings.connections;
    uint32_t points = bench->settings.points < POINTS_HOST_MAX ? bench->settings.points : POINTS_HOST_MAX;
    lapse_result result = descriptors_raise(connections + DESCRIPTORS_POINT * points + 512, &error);
    bool is_command = line->scenario->is_command;
    if (lapse_is_ok(result) && is_command)
        result = line->scenario->run(bench, &error);
    else if (lapse_is_ok(result) && (line->scenario->needs & NEEDS_NO_SYSTEM) == 0)
        result = bench_start_system(bench, &error);
    if (lapse_is_ok(result) && !is_command) {
        result = bench_run_scenario(bench, line->scenario, &error);
        report_print(bench->report, line->bench.json != NULL && strcmp(line->bench.json, "-") == 0 ? stderr : stdout);
        written = outputs_write(line);
    }
    bench_stop_system(bench);
    report_free(bench->report);
    if (!lapse_is_ok(result)) {
        fprintf(stderr, "lapse-bench: %s (%s)\n", error.message, lapse_code_name(error.code));
        (void)fflush(NULL);
        _exit(EXIT_FAILURE); /* clients that the scenario left may still work */
    }
    return written ? EXIT_SUCCESS : EXIT_FAILURE;
}

int main(int argc, char **argv)
{
    static struct command_line line;
    if (argc > 1 && strcmp(argv[1], POINTS_HOST_COMMAND) == 0)
        return points_host_main(argc, argv);
    line.bench.kind = system_kinds[0];
    int code = take_flags(&line, argc, argv);
    if (code >= 0)
        return code;
    if (optind + 1 != argc)
        return usage_error("name one scenario");
    line.scenario = scenario_find(argv[optind]);
    if (line.scenario == NULL)
        return usage_error("no scenario \"%s\"", argv[optind]);
    code = check_all(&line);
    if (code != 0)
        return code;
    bench_catch_signals();
    return run(&line);
}

/* Read by jemalloc before main(). Thousands of clients in one process miss the processor's cache of pages at each step,
 * unless the pages are huge. */
const char *malloc_conf = "thp:always,metadata_thp:auto,narenas:1,dirty_decay_ms:-1";
