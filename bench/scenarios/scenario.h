/* The interface of scenarios. Each has a file in bench/scenarios/ and an entry in the table in bench/lapse_bench.c. */
#ifndef LAPSE_BENCH_SCENARIOS_SCENARIO_H
#define LAPSE_BENCH_SCENARIOS_SCENARIO_H

#include "bench/harness/system.h"
#include "bench/report/report.h"

/* The thresholds of `report`; see bench/profiles/verdict.h. If `kill_ms` or `freeze_ms` is 0, each fault has its own
 * default. */
struct bench_targets {
    uint32_t p50_ms, p99_ms, kill_ms, freeze_ms, denials, terminations;
    bool has_p50, has_p99; /* The flag was given. The defaults do not apply to a running cluster. */
};

/* Settings from the command line. A scenario uses those that its help lists. 0 or NULL selects the scenario's
 * default. */
struct bench_settings {
    uint32_t nodes, subscribers, writes, warmup, rounds, items, in_flight, seconds, connections;
    uint32_t rate;       /* Operations per second, at even intervals; 0: sequentially. */
    uint32_t background; /* For `revocation`: background writes per second. */
    uint32_t points;     /* Number of enforcement points. */
    uint32_t lease;      /* Lease of each enforcement point, in ms. */
    uint32_t preload;    /* --preload: number of other items, with distant deadlines. */
    /* For `revocation` on Lapse, the level that a call waits for: committed, received or enforced. */
    const char *wait;
    const char *fault, *victim; /* For `points`: kill, freeze or stop, and leader or follower. */
    /* For `report`: the profiles and the faults, separated by commas, the tuning if one was given, and the path of the
     * points' library. */
    const char *profiles, *faults, *tuning, *library;
    const char *client; /* The `lapse` command that runs the agents. */
    struct bench_targets targets;
    bool has_warmup; /* --warmup was given, so 0 means no warm-up. */
    bool brief;      /* A short functional check, whose figures are meaningless. */
};

struct bench {
    struct bench_settings settings;
    struct system_options options;
    /* Paths from the command line; each may be NULL. */
    const char *json, *html, *svg, *timeline, *markdown, *from, *baseline, *pki;
    const struct system_kind *kind;
    struct system *system; /* NULL for scenarios that measure only the machine. */
    const char *command;   /* The command line, for reports. */
    int exit_code;         /* The exit code after a run without an error. */
    struct bench_loop *writers, *watchers;
    struct bench_report *report; /* Keeps the results so far if a scenario fails. */
};

enum scenario_needs { NEEDS_NO_SYSTEM = 1, NEEDS_LAPSE = 2, NEEDS_EXPIRY = 4, NEEDS_THREE_NODES = 8 };

struct scenario {
    const char *name;
    const char *summary; /* One line of help. */
    /* The flags that take effect, such as "--writes --rate": `flags` on a cluster that the benchmark starts, and
     * `endpoint_flags` with --endpoints. Other flags are rejected, apart from those that select the system. NULL means
     * that the scenario does not support that kind of cluster. */
    const char *flags, *endpoint_flags;
    unsigned needs; /* Bits of enum scenario_needs. */
    /* Set if `run` starts its own systems and writes its own output. Only the listed flags are accepted then. */
    bool is_command;
    /* Fills in defaults, and returns INVALID_ARGUMENT for invalid settings; may be NULL. */
    lapse_result (*check)(struct bench *bench, struct lapse_error *error);
    lapse_result (*run)(struct bench *bench, struct lapse_error *error);
};

extern const struct scenario scenario_revocation, scenario_throughput, scenario_expiry, scenario_points,
    scenario_memory, scenario_floor;
extern const struct scenario command_report, command_render, command_setup, command_teardown;

/* Starts bench->kind with bench->options, or connects to the running cluster that they name. */
lapse_result bench_start_system(struct bench *bench, struct lapse_error *error) LAPSE_MUST_USE;
/* Stops the system, if there is one. */
void bench_stop_system(struct bench *bench);
/* Runs the scenario into a new bench->report, which the caller frees. After a failure the report is marked as
 * partial. */
lapse_result bench_run_scenario(struct bench *bench, const struct scenario *scenario,
                                struct lapse_error *error) LAPSE_MUST_USE;

#endif
