/* lapse-system-sim: runs each seed in a child process, and prints the command that replays a failure. */
#include <fcntl.h>
#include <ftw.h>
#include <getopt.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/sim/commit.h"
#include "tests/sim/system/breaks.h"
#include "tests/sim/system/burst.h"
#include "tests/sim/system/envelope.h"
#include "tests/sim/system/oracle.h"
#include "tests/sim/system/runtime/platform.h"
#include "tests/sim/system/runtime/wrap.h"
#include "tests/sim/system/scenario.h"

#define EXIT_USAGE 2
#define AGEING_SEEDS_MIN 20
/* Number of seeds among which at least one must commit a batch of reports. */
#define BATCHING_SEEDS_MIN 10u

#define BREAK_ROW(identifier, name, description) {name, description},
static const struct {
    const char *name, *description;
} breaks[] = {BREAKS(BREAK_ROW)};

#define LIST_NAME(identifier, name) name,
static const char *const counter_names[] = {COUNTERS(LIST_NAME)};

static struct {
    uint64_t first, count;
    feature_set with, without;
    uint32_t lease_ms;
    enum planted_break planted;
    bool traces, is_verbose, runs_twice;
    const char *expected;              /* A part of the message of the expected violation; NULL if none is expected. */
    const struct burst_series *series; /* NULL for the random workload. */
    bool runs_all_series;
    const char *program;
} settings = {.first = 1, .count = 100, .planted = BREAK_NOTHING};

/* What a child returns in shared memory. */
struct result {
    struct oracle_result findings;
    uint64_t fingerprint;
    int64_t simulated_us, skipped_us;
};

/* Disables leak detection, because the memory of killed simulated processes is deliberately never freed. */
const char *__asan_default_options(void);
const char *__asan_default_options(void)
{
    return "detect_leaks=0";
}
int __lsan_is_turned_off(void);
int __lsan_is_turned_off(void)
{
    return 1;
}

/* --- Options ------------------------------------------------------------------------------------------------------ */

static void print_usage(void)
{
    puts("Usage: lapse-system-sim [OPTION]...\n"
         "Simulates nodes, clients and enforcement points under faults. Exits with 1 if a guarantee is violated.\n\n"
         "  --seeds N                run N seeds (default 100)\n"
         "  --first N                begin with this seed (default 1)\n"
         "  --seed N                 run only this seed\n"
         "  --trace                  print the timeline and the product's log\n"
         "  --verbose                print a hash of the bytes on the network for each seed\n"
         "  --twice                  run each seed twice, and require the same bytes on the network\n"
         "  --with FEATURE,...       enable these features in every seed\n"
         "  --without FEATURE,...    disable these features in every seed; \"faults\" stands for all faults\n"
         "  --lease-ms N             test this lease under persistent conditions, instead of the published lease\n"
         "  --burst SERIES           replace the workload with this series of bursts, or with \"all\" in turn;\n"
         "                           implies distant-nodes\n"
         "  --break NAME             plant a defect\n"
         "  --expect-caught TEXT     require a violation whose message contains TEXT, and stop there\n\n"
         "Example: lapse-system-sim --seeds 20 --with stuck-sessions,node-partition\n\nFeatures:");
    for (enum feature feature = 0; feature < FEATURE_COUNT; feature++)
        printf("  %-22s%s", feature_name(feature), feature % 5 == 4 || feature + 1 == FEATURE_COUNT ? "\n" : "");
    puts("\nSeries of bursts:");
    for (const struct burst_series *series = burst_series; series->name != NULL; series++)
        printf("  %s\n", series->name);
    puts("\nDefects:");
    for (size_t i = 0; i < ARRAY_LEN(breaks); i++)
        printf("  %-18s%s\n", breaks[i].name, breaks[i].description);
}

static _Noreturn void reject_argument(const char *problem, const char *argument)
{
    fprintf(stderr, "lapse-system-sim: %s \"%s\"; see --help\n", problem, argument);
    exit(EXIT_USAGE);
}

static uint64_t parse_number(const char *text)
{
    char *end;
    const uint64_t number = strtoull(text, &end, 10);
    if (*text < '1' || *text > '9' || *end != '\0' || number > INT64_MAX)
        reject_argument("expected a positive number below 2^63, but got", text);
    return number;
}

static feature_set parse_features(const char *text)
{
    char *list = strdupa(text);
    feature_set set = 0;
    for (const char *name; (name = strsep(&list, ",")) != NULL;) {
        if (strcmp(name, "faults") == 0) {
            set |= ALL_FAULTS;
            continue;
        }
        enum feature feature = 0;
        while (strcmp(feature_name(feature), name) != 0)
            if (++feature == FEATURE_COUNT)
                reject_argument("unknown feature", name);
        set |= FEATURE_BIT(feature);
    }
    return set;
}

static enum planted_break parse_break(const char *name)
{
    for (size_t i = 0; i < ARRAY_LEN(breaks); i++)
        if (strcmp(breaks[i].name, name) == 0)
            return (enum planted_break)i;
    reject_argument("unknown defect", name);
}

static const struct burst_series *parse_series(const char *name)
{
    for (const struct burst_series *series = burst_series; series->name != NULL; series++)
        if (strcmp(series->name, name) == 0)
            return series;
    reject_argument("unknown series of bursts", name);
}

static void parse_options(int argc, char **argv)
{
    static const struct option options[] = {{"seeds", required_argument, NULL, 'n'},
                                            {"first", required_argument, NULL, 'f'},
                                            {"seed", required_argument, NULL, 's'},
                                            {"with", required_argument, NULL, 'w'},
                                            {"without", required_argument, NULL, 'o'},
                                            {"lease-ms", required_argument, NULL, 'l'},
                                            {"break", required_argument, NULL, 'b'},
                                            {"burst", required_argument, NULL, 'u'},
                                            {"trace", no_argument, NULL, 't'},
                                            {"twice", no_argument, NULL, '2'},
                                            {"expect-caught", required_argument, NULL, 'c'},
                                            {"verbose", no_argument, NULL, 'v'},
                                            {"help", no_argument, NULL, 'h'},
                                            {NULL, 0, NULL, 0}};
    settings.program = argv[0];
    for (int option; (option = getopt_long(argc, argv, "", options, NULL)) != -1;) {
        switch (option) {
        case 'n':
            settings.count = parse_number(optarg);
            break;
        case 'f':
            settings.first = parse_number(optarg);
            break;
        case 's':
            settings.first = parse_number(optarg);
            settings.count = 1;
            break;
        case 'w':
            settings.with |= parse_features(optarg);
            break;
        case 'o':
            settings.without |= parse_features(optarg);
            break;
        case 'l':
            if (parse_number(optarg) < 1000 || parse_number(optarg) > 60000)
                reject_argument("expected a lease of 1000 to 60000 ms, but got", optarg);
            settings.lease_ms = (uint32_t)parse_number(optarg);
            break;
        case 'b':
            settings.planted = parse_break(optarg);
            break;
        case 'u':
            settings.runs_all_series = strcmp(optarg, "all") == 0;
            settings.series = settings.runs_all_series ? burst_series : parse_series(optarg);
            settings.with |= FEATURE_BIT(WITH_DISTANT_NODES);
            settings.without |= FEATURE_BIT(WITH_LOW_LIMITS);
            break;
        case 't':
            settings.traces = true;
            break;
        case 'v':
            settings.is_verbose = true;
            break;
        case '2':
            settings.runs_twice = true;
            break;
        case 'c':
            if (optarg[0] == '\0')
                reject_argument("expected a part of a violation's message, but got", optarg);
            settings.expected = optarg;
            break;
        case 'h':
            print_usage();
            exit(EXIT_SUCCESS);
        default:
            exit(EXIT_USAGE);
        }
    }
    if (optind < argc)
        reject_argument("unexpected argument", argv[optind]);
    for (enum feature feature = 0; feature < FEATURE_COUNT; feature++)
        if ((settings.with & settings.without & FEATURE_BIT(feature)) != 0)
            reject_argument("--with and --without both name", feature_name(feature));
}

/* --- One seed ----------------------------------------------------------------------------------------------------- */

static _Noreturn void run_child(uint64_t seed, const char *directory, struct result *result)
{
    const int trace_fd = settings.traces ? dup(STDOUT_FILENO) : -1;
    /* Discard standard output, where the subcommands of lapsed print advice for the operator. */
    CHECK(freopen("/dev/null", "w", stdout) != NULL && chdir(directory) == 0);
    CHECK(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0);
    sim_init(seed, trace_fd);
    platform_init();
    features_draw(settings.with, settings.without);
    envelope_override_lease(settings.lease_ms);
    breaks_plant(settings.planted);
    oracle_init(&result->findings);
    scenario_run(settings.series);
    result->fingerprint = sim_fingerprint();
    result->simulated_us = sim_now_us();
    result->skipped_us = sim_skipped_us();
    exit(EXIT_SUCCESS);
}

static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *position)
{
    return remove(path);
}

/* Returns false if the child has crashed. */
static bool run_seed(uint64_t seed, struct result *out)
{
    /* Prefer a file system in memory, where SQLite's syncs take no time. */
    char in_memory[] = "/dev/shm/lapse-sim-XXXXXX", on_disk[] = "/tmp/lapse-sim-XXXXXX";
    const char *directory = mkdtemp(in_memory) != NULL ? in_memory : mkdtemp(on_disk);
    struct result *shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    CHECK(directory != NULL && shared != MAP_FAILED && fflush(stdout) == 0);
    const pid_t child = fork();
    if (child == 0)
        run_child(seed, directory, shared);
    int status;
    CHECK(child > 0 && waitpid(child, &status, 0) == child);
    *out = *shared;
    CHECK(munmap(shared, sizeof *shared) == 0 && nftw(directory, remove_entry, 8, FTW_DEPTH | FTW_PHYS) == 0);
    if (status != 0)
        (void)snprintf(out->findings.failure, sizeof out->findings.failure, "the run crashed (wait status %d)", status);
    return status == 0;
}

static void print_features(const char *option, feature_set set)
{
    for (enum feature feature = 0; feature < FEATURE_COUNT; feature++) {
        if ((set & FEATURE_BIT(feature)) != 0) {
            printf("%s%s", option, feature_name(feature));
            option = ",";
        }
    }
}

static void print_replay(const char *heading, uint64_t seed, const char *message)
{
    printf("%s seed %" PRIu64 " commit %s\n  %s\n  replay: %s --trace --seed %" PRIu64, heading, seed, SIM_COMMIT,
           message, settings.program, seed);
    print_features(" --with ", settings.with);
    print_features(" --without ", settings.without);
    if (settings.series != NULL)
        printf(" --burst %s", settings.series->name);
    if (settings.lease_ms != 0)
        printf(" --lease-ms %u", settings.lease_ms);
    printf("%s%s\n", settings.planted != BREAK_NOTHING ? " --break " : "",
           settings.planted != BREAK_NOTHING ? breaks[settings.planted].name : "");
}

/* --- All seeds ---------------------------------------------------------------------------------------------------- */

static struct {
    uint64_t runs, failures;
    int64_t simulated_us, skipped_us;
    uint64_t counts[COUNTER_COUNT], successes[FEATURE_COUNT];
} totals;

static double get_cpu_seconds(void)
{
    struct rusage usage;
    CHECK(getrusage(RUSAGE_CHILDREN, &usage) == 0);
    return (double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
           (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6;
}

static void add_to_totals(const struct result *result)
{
    totals.runs++;
    totals.failures += result->findings.failure[0] != '\0';
    totals.simulated_us += result->simulated_us;
    totals.skipped_us += result->skipped_us;
    for (size_t i = 0; i < COUNTER_COUNT; i++)
        totals.counts[i] += result->findings.counts[i];
    for (size_t i = 0; i < FEATURE_COUNT; i++)
        totals.successes[i] += result->findings.successes[i];
}

static void print_totals(void)
{
    const double simulated_s = (double)totals.simulated_us / SECOND;
    printf("%" PRIu64 " seeds, %" PRIu64 " with violations; %.0f simulated seconds, %.0f per CPU second; %" PRId64
           " skipped hours\n ",
           totals.runs, totals.failures, simulated_s, simulated_s / get_cpu_seconds(),
           totals.skipped_us / (3600 * SECOND));
    for (size_t i = 0; i < COUNTER_COUNT; i++)
        printf(" %" PRIu64 " %s%s", totals.counts[i], counter_names[i], i + 1 < COUNTER_COUNT ? "," : "\n  successes:");
    for (enum feature feature = 0; feature < FEATURE_COUNT; feature++)
        if ((ALL_COMMANDS & FEATURE_BIT(feature)) != 0)
            printf(" %s %" PRIu64, feature_name(feature), totals.successes[feature]);
    putchar('\n');
}

/* Returns false if many seeds have recorded sessions without a batch of reports, which every new cluster should use. */
static bool has_batched_reports(void)
{
    if (totals.runs < BATCHING_SEEDS_MIN || totals.counts[COUNT_AUDITED] == 0 ||
        totals.counts[COUNT_REPORT_BATCHES] > 0)
        return true;
    printf("FAILED: the runs had no %s\n", counter_names[COUNT_REPORT_BATCHES]);
    return false;
}

/* Returns false if the profile "ageing" has run many seeds without one of the events that it exists for. */
static bool has_aged(void)
{
    if ((settings.with & FEATURE_BIT(WITH_AGEING)) == 0 || totals.runs < AGEING_SEEDS_MIN)
        return true;
    for (size_t i = COUNT_EXPIRED_KEYS; i < COUNTER_COUNT; i++) {
        if (totals.counts[i] == 0) {
            printf("FAILED: the runs had no %s\n", counter_names[i]);
            return false;
        }
    }
    return true;
}

/* Runs a seed and adds it to the totals. Returns whether it ended with the expected violation. */
static bool test_seed(uint64_t seed)
{
    struct result result, again;
    const bool has_finished = run_seed(seed, &result);
    if (settings.runs_twice && has_finished && (!run_seed(seed, &again) || memcmp(&result, &again, sizeof again) != 0))
        strcpy(result.findings.failure, "two runs of the seed differ");
    add_to_totals(&result);
    if (settings.is_verbose)
        printf("seed %" PRIu64 ": hash %016" PRIx64 "\n", seed, result.fingerprint);
    if (result.findings.failure[0] == '\0')
        return false;
    const bool is_caught =
        has_finished && settings.expected != NULL && strstr(result.findings.failure, settings.expected) != NULL;
    print_replay(is_caught ? "caught by" : "FAILED", seed, result.findings.failure);
    return is_caught;
}

/* Replaces main() with the simulator's entry point, because the program links all of lapsed, including its main
 * function. */
WRAP(int, main, (int argc, char **argv))
{
    parse_options(argc, argv);
    if (!burst_check_coverage())
        return EXIT_FAILURE;
    do {
        for (uint64_t seed = settings.first; seed < settings.first + settings.count; seed++)
            if (test_seed(seed))
                return EXIT_SUCCESS;
    } while (settings.runs_all_series && (++settings.series)->name != NULL);
    print_totals();
    if (settings.expected != NULL) {
        printf("FAILED: no seed has a violation with \"%s\"\n", settings.expected);
        return EXIT_FAILURE;
    }
    return totals.failures == 0 && has_aged() && has_batched_reports() ? EXIT_SUCCESS : EXIT_FAILURE;
}
