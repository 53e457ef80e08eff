/* Measures how long a killed member with many items takes to recover.
 *
 *   kill -9 of a follower --> writes that it misses --> started --> accepts calls ("ready") --> has caught up
 */
#include <stdlib.h>

#include "base/bytes.h"
#include "bench/harness/progress.h"
#include "bench/harness/writer_pool.h"
#include "bench/scenarios/scenario.h"

#define ITEMS 1000000
#define ITEMS_BRIEF 1000
#define ROUNDS 3
#define WRITES 1000
#define WRITES_BRIEF 20
#define IN_FLIGHT 64
#define TIMEOUT_MS 60000

static lapse_result validate_settings(struct bench *bench, struct lapse_error *error)
{
    struct bench_settings *settings = &bench->settings;
    (void)error;
    settings->items = settings->items > 0 ? settings->items : settings->brief ? ITEMS_BRIEF : ITEMS;
    settings->rounds = settings->rounds > 0 ? settings->rounds : settings->brief ? 1 : ROUNDS;
    settings->writes = settings->writes > 0 ? settings->writes : settings->brief ? WRITES_BRIEF : WRITES;
    if ((uint64_t)settings->writes * settings->rounds > settings->items)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the --writes of all --rounds exceed --items: raise --items, or lower --writes or --rounds");
    return lapse_ok();
}

/* Ends items [first, first + n) while a node is down, and closes `pool`. */
static lapse_result writes_missed(struct bench *bench, struct writer_pool *pool, uint32_t first,
                                  struct lapse_error *error)
{
    uint32_t n = bench->settings.writes;
    struct writer_pool_write *writes = mem_calloc(n, sizeof *writes);
    for (uint32_t i = 0; i < n; i++)
        writes[i].item = first + i;
    writer_pool_send_closed(pool, writes, n, IN_FLIGHT, NULL, NULL);
    lapse_result result = writer_pool_wait(pool, TIMEOUT_MS, error);
    (void)writer_pool_stop(pool);
    writer_pool_close(pool);
    free(writes);
    return result;
}

static lapse_result one_round(struct bench *bench, uint32_t round, struct lapse_error *error)
{
    struct system *system = bench->system;
    struct writer_pool *pool = NULL;
    uint32_t leader = 0;
    lapse_result result = system->kind->leader(system, &leader, error);
    if (lapse_is_ok(result))
        result = writer_pool_open(system, bench->writers, &pool, error);
    if (!lapse_is_ok(result))
        return result;
    uint32_t victim = leader % system->n_nodes + 1;
    process_kill(&system->nodes[victim - 1]);
    result = writes_missed(bench, pool, round * bench->settings.writes, error);
    if (!lapse_is_ok(result))
        return result;
    int64_t begin_ns = bench_now_ns();
    system->ready_ns = 0;
    result = system->kind->restart(system, victim, error);
    if (!lapse_is_ok(result))
        return result;
    if (system->ready_ns != 0)
        samples_add(report_samples(bench->report, "ready", "from the member's start until it accepts calls"),
                    system->ready_ns - begin_ns);
    samples_add(report_samples(bench->report, "caught_up", "... until it has caught up"), bench_now_ns() - begin_ns);
    return result;
}

static lapse_result run_restart(struct bench *bench, struct lapse_error *error)
{
    struct system *system = bench->system;
    const struct bench_settings *settings = &bench->settings;
    report_setting(bench->report, "items", settings->items);
    report_setting(bench->report, "rounds", settings->rounds);
    report_setting(bench->report, "writes", settings->writes);
    lapse_result result = system_reserve(system, settings->items, error);
    if (lapse_is_ok(result))
        result = system_make_items(system, bench->writers, 0, settings->items, 0, error);
    for (uint32_t i = 0; i < settings->rounds && lapse_is_ok(result); i++) {
        progress("restart: rounds", i, settings->rounds);
        result = bench_interrupted() ? lapse_fail(error, LAPSE_CANCELLED, "interrupted") : one_round(bench, i, error);
    }
    return result;
}

const struct scenario scenario_restart = {
    .name = "restart",
    .summary = "time until a killed node with many grants or keys serves again and has caught up",
    .flags = "--items --rounds --writes",
    .needs = NEEDS_THREE_NODES,
    .check = validate_settings,
    .run = run_restart,
};
