/* Tests which events a webhook selects by their resources. */
#include <stdio.h>

#include "node/webhooks/hook_selection.h"
#include "proto/api/json.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

static struct store *store;

static void setup(void)
{
    store = fixture_store(NULL);
}

static void teardown(void)
{
    store_free(store);
}

TestSuite(hook_selection, .init = setup, .fini = teardown);

/* `shape` is an event in JSON, with single quotes and with `$` in the place of `resource`. */
static bool selects(const char *patterns, const char *shape, const char *resource)
{
    static struct hook_options hook;
    char event[512] = "";
    struct lapse_error error = {.message = ""};
    struct buf bytes;
    (void)snprintf(hook.resources, sizeof hook.resources, "%s", patterns);
    for (const char *at = shape; *at != '\0'; at++)
        cstr_append(event, sizeof event, "%s", *at == '$' ? resource : *at == '\'' ? "\"" : (char[]){*at, '\0'});
    buf_init(&bytes, LIMIT_MESSAGE_OUT);
    expect(lapse_is_ok(json_to_message("lapse.v1.Event", slice_str(event), &bytes, &error)), "%s", error.message);
    const bool is_selected = hook_selects(&hook, store, buf_slice(&bytes));
    buf_free(&bytes);
    return is_selected;
}

#define OF_GRANT "{'grant':{'resource':'$'}}"

Test(hook_selection, an_event_is_selected_if_one_of_its_resources_overlaps_a_pattern)
{
    static const char *const shapes[] = {OF_GRANT,
                                         "{'review':{'resource':'$'}}",
                                         "{'task':{'scope':'$'}}",
                                         "{'session':{'resource':'$'}}",
                                         "{'use':{'resource':'$'}}",
                                         "{'bulk_revocation':{'resource':'$'}}",
                                         "{'lock':{'kind':'LOCK_RESOURCE','target':'$'}}",
                                         "{'point':{'scope':['a/b','$']}}",
                                         "{'exposure':{'scope':'a/b $'}}",
                                         "{'eligibility':{'resources':['$','z/*']}}",
                                         "{'probe':{'resource':'$'}}",
                                         "{'standing':{'resource':'$'}}"};
    static const char *const selected[] = {"db/prod/orders", "db/*", "*", "k8s/prod"};
    static const char *const others[] = {"db/test/orders", "db/production", "db/prod", "k8s/prod/pods"};
    for (size_t i = 0; i < sizeof shapes / sizeof *shapes; i++)
        for (size_t j = 0; j < 4; j++) {
            expect(selects("k8s/prod db/prod/*", shapes[i], selected[j]), "%s, %s", shapes[i], selected[j]);
            expect(!selects("k8s/prod db/prod/*", shapes[i], others[j]), "%s, %s", shapes[i], others[j]);
            expect(selects("", shapes[i], others[j]), "%s, %s", shapes[i], others[j]);
        }
}

Test(hook_selection, an_event_without_a_resource_is_always_selected)
{
    expect(selects("db/*", "{'lock':{'kind':'LOCK_SUBJECT','target':'user:dev1'}}", ""));
    expect(selects("db/*", "{'bulk_revocation':{'subject':'user:dev1'}}", ""));
    expect(selects("db/*", "{'type':'EVENT_HOLD_OPENED','actor':'user:ops'}", ""));
}

Test(hook_selection, a_barrier_has_the_resource_of_its_grant_while_that_is_stored)
{
    char id[GRANT_ID_TEXT_SIZE];
    grant_id_format(fixture_id(1), id);
    expect(selects("k8s/*", "{'barrier':{'grant_id':'$'}}", id));
    fixture_must(store, fixture_request(1), T0);
    expect(!selects("k8s/*", "{'barrier':{'grant_id':'$'}}", id));
    expect(selects("db/*", "{'barrier':{'grant_id':'$'}}", id));
}

Test(hook_selection, only_a_pattern_that_names_the_benchmark_selects_its_events)
{
    static const char *const defaults[] = {"", "*"};
    for (size_t i = 0; i < 2; i++) {
        expect(!selects(defaults[i], OF_GRANT, "lapse-bench/run/1"));
        expect(!selects(defaults[i], OF_GRANT, "lapse-bench-quiet"));
        expect(!selects(defaults[i], "{'bulk_revocation':{'label':'lapse-bench=run'}}", ""));
        expect(selects(defaults[i], OF_GRANT, "lapse-benchmarks/1"));
        expect(selects(defaults[i], OF_GRANT, "*"));
    }
    expect(selects("* lapse-bench/*", OF_GRANT, "lapse-bench/run/1"));
}
