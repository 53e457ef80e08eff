/* Measures a member's memory for its items: the resident memory before and after creating them, and the usage that the
 * member reports. */
#include "bench/scenarios/scenario.h"

#define ITEMS 1000000
#define ITEMS_BRIEF 1000

static lapse_result validate_settings(struct bench *bench, struct lapse_error *error)
{
    struct bench_settings *settings = &bench->settings;
    (void)error;
    settings->items = settings->items > 0 ? settings->items : settings->brief ? ITEMS_BRIEF : ITEMS;
    return lapse_ok();
}

struct sums {
    double least, most, accounted;
};

static struct sums read_memory(struct system *system)
{
    struct sums sums = {0};
    for (uint32_t node = 1; node <= system->n_nodes; node++) {
        double resident = (double)process_resident(&system->nodes[node - 1]), accounted = 0;
        struct lapse_error ignored;
        sums.least = node == 1 || resident < sums.least ? resident : sums.least;
        sums.most = resident > sums.most ? resident : sums.most;
        if (system->kind->metric != NULL &&
            lapse_is_ok(system->kind->metric(system, node, "accounted_bytes", &accounted, &ignored)))
            sums.accounted = accounted > sums.accounted ? accounted : sums.accounted;
    }
    return sums;
}

static lapse_result run_memory(struct bench *bench, struct lapse_error *error)
{
    struct system *system = bench->system;
    uint32_t items = bench->settings.items;
    report_setting(bench->report, "items", items);
    lapse_result result = system_reserve(system, items, error);
    struct sums before = read_memory(system);
    if (lapse_is_ok(result))
        result = system_make_items(system, bench->writers, 0, items, 0, error);
    if (!lapse_is_ok(result))
        return result;
    struct sums after = read_memory(system);
    struct bench_report *report = bench->report;
    report_value(report, "resident_empty", "resident memory of the largest member, without items", "MB",
                 before.most / 1e6);
    report_value(report, "resident", "... with all items", "MB", after.most / 1e6);
    report_value(report, "resident_least", "... of the smallest member, with all items", "MB", after.least / 1e6);
    report_value(report, "per_item", "growth of the largest member per item", "bytes",
                 (after.most - before.most) / items);
    if (after.accounted > 0)
        report_value(report, "accounted_per_item", "memory per item by the member's own accounting", "bytes",
                     after.accounted / items);
    return system_check(system, error);
}

const struct scenario scenario_memory = {
    .name = "memory",
    .summary = "resident memory of a node, in total and per grant or key",
    .flags = "--items",
    .needs = 0,
    .check = validate_settings,
    .run = run_memory,
};
