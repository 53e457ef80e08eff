/* Replaces database.c in a build without the proxy, and reports that the scenario is missing. */
#include "bench/scenarios/scenario.h"

static lapse_result reject_run(struct bench *bench, struct lapse_error *error)
{
    (void)bench;
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "cannot run database: lapse-bench was built without the PostgreSQL proxy. Rebuild it with "
                      "scripts/build (-Dproxy=enabled)");
}

const struct scenario scenario_database = {
    .name = "database",
    .summary = "not in this build: it requires the Meson option -Dproxy=enabled",
    .flags = "--connections --rounds --duration --writes",
    .needs = NEEDS_LAPSE,
    .check = reject_run,
};
