/* Which resources stay observed after marked and unmarked checks. */
#include <stdio.h>

#include "base/check.h"
#include "client/agent/observe/observed_resources.h"
#include "proto/command/exposure.h"
#include "proto/grant/identifiers.h"
#include "tests/unit/unit.h"

static struct observed_resources resources;

static const char *summarize(const char *scope)
{
    static char summary[LIMIT_SCOPE + 1];
    observed_resources_summarize(&resources, scope, summary);
    return summary;
}

Test(observed_resources, a_resource_stays_observed_until_its_own_unmarked_check_and_a_later_reset)
{
    expect(observed_resources_mark(&resources, "web/*", "web/a", 10));
    observed_resources_switch(&resources, "web/b");
    observed_resources_switch(&resources, "web/*");
    expect_not(observed_resources_need_reset(&resources, 100));
    observed_resources_switch(&resources, "web/a");
    expect(observed_resources_need_reset(&resources, 10) && !observed_resources_need_reset(&resources, 9));
    expect_not(observed_resources_settle(&resources, 10), "the reset may have missed the marked connection");
    expect_not(observed_resources_mark(&resources, "web/*", "web/a", 20));
    expect_not(observed_resources_settle(&resources, 30), "a marked check cancels the switch");
    expect_str_eq(summarize("web/*"), "web/a");
    observed_resources_switch(&resources, "web/a");
    expect(observed_resources_settle(&resources, 0), "no second reset is needed");
    expect_str_eq(summarize("web/*"), "");
}

Test(observed_resources, one_unmarked_check_ends_the_observation_of_its_whole_map_only)
{
    expect(observed_resources_mark(&resources, "web/wiki/*", "", 10));
    expect(observed_resources_mark(&resources, "web/admin", "", 10));
    expect_not(observed_resources_mark(&resources, "web/wiki/*", "web/wiki/a", 20));
    observed_resources_switch(&resources, "web/wiki/b");
    expect(observed_resources_settle(&resources, 30));
    expect_str_eq(summarize("web/*"), "web/admin");
    observed_resources_compare_maps(&resources, &(struct agent_maps){0});
    observed_resources_switch(&resources, "web/wiki/b");
    expect(observed_resources_settle(&resources, 0), "no check can arrive for a removed map");
}

Test(observed_resources, the_summary_is_a_valid_part_of_the_scope_and_covers_every_marked_resource)
{
    const char *scope = "web/s1/* web/s2/m3/* web/s3/m1/r1";
    char marked[2 * ARRAY_LEN(resources.entries)][32], subtree[32];
    for (uint32_t i = 0; i < ARRAY_LEN(marked); i++) {
        (void)snprintf(subtree, sizeof subtree, "web/s%u/m%u/*", i % 4, i / 3);
        (void)snprintf(marked[i], sizeof marked[i], "web/s%u/m%u/r%u", i % 4, i / 3, i % 2);
        (void)observed_resources_mark(&resources, subtree, marked[i], 1 + i);
        const struct slice summary = slice_str(summarize(scope));
        expect(summary.len == 0 || lapse_is_ok(scope_validate(summary, NULL)));
        expect(scope_covers(slice_str(scope), summary));
        for (uint32_t k = 0; k <= i; k++)
            expect_eq(scope_covers(summary, slice_str(marked[k])),
                      scope_covers(slice_str(scope), slice_str(marked[k])));
    }
}
