/* Tests catalogs (the resources and actions that a point publishes) and offers (the entries that a caller may use or
 * request). Covers which principals may publish a catalog, what each caller can see, and when a resource is known not
 * to exist. */
#include <stdio.h>
#include <time.h>

#include "base/check.h"
#include "store/enforcement/limits.h"
#include "store/state/apply.h"
#include "store/state/internal.h"
#include "tests/unit/store/admin_roles_fixture.h"
#include "tests/unit/store/points_fixture.h"
#include "tests/unit/unit.h"

#define ORDERS "db/prod/orders"
#define PROXY "spiffe://a/proxy"
#define OTHER "spiffe://a/other"

/* Returns a SET_CATALOG command. `actions` is a space-separated list. */
static struct command catalog_command(const char *principal, const char *point, const char *resource,
                                      const char *actions)
{
    struct catalog catalog = {slice_str(point), {{slice_str(resource)}}, 1, true};
    struct catalog_entry *entry = catalog.entries;
    for (struct slice rest = slice_str(actions); rest.len > 0;)
        entry->n_actions += scope_next(&rest, &entry->actions[entry->n_actions]);
    return fixture_set_catalog(principal, &catalog);
}

static void start_point(struct store *store, const char *principal, const char *point, uint64_t instance,
                        const char *scope)
{
    struct command command = sent_by(principal, fixture_register(point, instance, scope));
    command.register_point.address = slice_str(strcmp(point, "agent") == 0 ? "" : "postgresql://db1:6432");
    command.register_point.ends = TERMINATION_ALWAYS;
    fixture_must(store, command, store_time_ms(store));
}

static void must_apply(struct store *store, struct command command)
{
    fixture_must(store, command, store_time_ms(store));
}

/* The only enforcer is a proxy with this scope. It serves ORDERS. */
static struct store *store_with_proxy(struct policy_rule *rules, uint32_t n, const char *scope)
{
    struct store *store = n > 0 ? governed_store(rules, n) : fixture_store(NULL);
    fixture_must(store, points_bind("user:ep", 0, ""), T0);
    must_apply(store, points_bind(PROXY, ROLE_ENFORCER, scope));
    start_point(store, PROXY, "orders", 1, ORDERS);
    must_apply(store, catalog_command(PROXY, "orders", ORDERS, "write read"));
    return store;
}

static void add_line(void *arg, const struct offer *offer)
{
    static const char *const availabilities[] = {"", "refused", "partly", "approval", "at once", "waits", "has"};
    fprintf(arg, "%.*s %.*s %s%s\n", TRUNCATED(offer->resource), TRUNCATED(offer->action),
            availabilities[offer->access_preview.availability], offer->offline ? " away" : "");
}

static uint32_t n_pages;

/* Returns the caller's offers as a string that is valid until the next call. */
static const char *list_offers(const struct store *store, const char *caller)
{
    static char text[64 * 1024];
    const struct store_previewer who = {slice_str(caller)};
    uint64_t cursor = 0;
    text[0] = '\0';
    FILE *out = fmemopen(text, sizeof text, "w");
    for (n_pages = 1; store_list_offers(store, &who, store_time_ms(store), &cursor, add_line, out);)
        n_pages++;
    fclose(out);
    return text;
}

/* Returns the lookup's message, with the prefix "missing: " if the offer does not exist. */
static const char *find_as(const struct store *store, const char *caller, const char *resource, const char *actions,
                           bool connects)
{
    static char text[2048];
    struct offer_result answer;
    store_find_offer(store, &(struct store_previewer){slice_str(caller)}, store_time_ms(store),
                     &(struct offer_query){slice_str(resource), slice_str(actions), connects}, &answer);
    snprintf(text, sizeof text, "%s%s", answer.missing ? "missing: " : "", answer.message);
    return text;
}

#define CONNECT(resource, actions) find_as(store, "user:req1", resource, actions, true)
#define REQUEST(resource, actions) find_as(store, "user:req1", resource, actions, false)
#define BOTH ORDERS " read approval\n" ORDERS " write approval\n"
#define SUGGESTION "db/prod/order is not in the list of resources that you may connect to; did you mean " ORDERS "?"

Test(store_offers, a_point_reports_only_for_its_own_id_and_scope)
{
    struct store *store = store_with_proxy(NULL, 0, "db/prod/*");
    must_apply(store, points_bind(OTHER, ROLE_ENFORCER, "web/*"));
    start_point(store, OTHER, "web", 2, "web/shop");
    const char *const wrong[][3] = {{OTHER, "orders", "web/shop"},
                                    {OTHER, "web", ORDERS},
                                    {OTHER, "unregistered", "web/shop"},
                                    {"user:ops", "orders", ORDERS}};
    for (size_t i = 0; i < ARRAY_LEN(wrong); i++)
        expect_eq(fixture_apply(store, catalog_command(wrong[i][0], wrong[i][1], wrong[i][2], "x"), T0).error.code,
                  LAPSE_PERMISSION_DENIED, "case %zu", i);
    expect_eq(fixture_apply(store, catalog_command(OTHER, "web", "web/*", "x"), T0).error.code, LAPSE_INVALID_ARGUMENT);
    expect_eq(fixture_apply(store, catalog_command(OTHER, "web", "web/shop", ""), T0).error.code,
              LAPSE_INVALID_ARGUMENT);
    char too_long[LIMIT_RESOURCE + 2];
    snprintf(too_long, sizeof too_long, "web/%0*d", LIMIT_RESOURCE - 3, 0);
    expect_eq(fixture_apply(store, catalog_command(OTHER, "web", too_long, "x"), T0).error.code,
              LAPSE_INVALID_ARGUMENT);
    expect_str_eq(list_offers(store, "user:req1"), BOTH);
    struct store_outcome outcome;
    const struct command again = catalog_command(PROXY, "orders", ORDERS, "write read");
    expect(!store_would_change(store, &again, T0, &outcome), "a restart writes to the log");
    points_finish(store);
}

static bool is_uncovered(const struct store *store, const char *caller, const char *resource)
{
    struct offer_result answer;
    store_find_offer(store, &(struct store_previewer){slice_str(caller)}, store_time_ms(store),
                     &(struct offer_query){slice_str(resource), slice_str("read")}, &answer);
    return answer.uncovered;
}

Test(store_offers, a_resource_without_a_point_is_reported_only_to_a_caller_who_may_request_it)
{
    struct policy_rule rule = governed_rule("reading", "web/*");
    rule.requesters.items[0] = slice_str("user:req1");
    governed_step(&rule, 1, "");
    struct store *store = store_with_proxy(&rule, 1, "db/*");
    must_apply(store, points_bind(OTHER, ROLE_ENFORCER, "web/*"));
    start_point(store, OTHER, "agent", 2, "web/shop/*");
    expect(is_uncovered(store, "user:req1", "web/shp/orders"));
    expect(!is_uncovered(store, "user:req1", "web/shop/orders"));
    expect(!is_uncovered(store, "user:req1", "web/*"));
    expect(!is_uncovered(store, "user:req2", "web/shp/orders"));
    expect(!is_uncovered(store, "user:req1", "queue/orders"));
    points_finish(store);
}

Test(store_offers, a_catalog_outlives_restarts_and_snapshots_but_not_its_role_or_its_id)
{
    struct store *store = store_with_proxy(NULL, 0, "db/prod/*");
    /* The point restarts just when the store checks whether its ID is still in use. */
    fixture_must(store, points_end(1, POINT_END_LEFT), T0 + LIMIT_POINT_OWNED_MS - 1);
    catch_up_to(store, T0 + LIMIT_POINT_OWNED_MS + 1);
    struct store *restored = restored_from(store);
    expect_str_eq(list_offers(restored, "user:req1"), ORDERS " read approval away\n" ORDERS " write approval away\n");
    expect_str_eq(CONNECT(ORDERS, "read"), "");
    catch_up_to(restored, T0 + 2 * LIMIT_POINT_OWNED_MS);
    expect_str_eq(list_offers(restored, "user:req1"), "");
    points_finish(restored);

    must_apply(store, points_bind(PROXY, ROLE_ENFORCER, "db/staging/*"));
    expect_str_eq(list_offers(store, "user:req1"), "");
    must_apply(store, points_bind(PROXY, 0, ""));
    must_apply(store, points_bind(OTHER, ROLE_ENFORCER, "db/*"));
    start_point(store, OTHER, "orders", 2, ORDERS);
    expect_str_eq(list_offers(store, "user:req1"), "", "the new owner of the ID has not reported yet");
    points_finish(store);
}

Test(store_offers, a_caller_sees_only_resources_that_they_hold_or_may_request)
{
    struct policy_rule rule = governed_rule("reading", "db/prod/*");
    rule.requesters.items[0] = slice_str("user:req1");
    struct slice read = slice_str("read");
    rule.actions = (struct policy_patterns){&read, 1};
    /* The user can satisfy this requirement by logging in again, so it hides no resource from the list. */
    rule.login_within_ms = 60000;
    governed_step(&rule, 1, "");
    struct store *store = store_with_proxy(&rule, 1, "db/*");
    start_point(store, PROXY, "secret", 2, "db/secret/merger");
    must_apply(store, catalog_command(PROXY, "secret", "db/secret/merger", "read"));
    expect_str_eq(list_offers(store, "user:req1"), ORDERS " read approval\n");
    expect_str_eq(list_offers(store, "user:req2"), "");
    const char *const guesses[][2] = {{"db/secret/merger", "read"}, {"db/secret/merger", "x"}, {"db/secret/merger", ""},
                                      {"db/secret/merge", "read"},  {"db/secret/*", "read"},   {"merger", "read"}};
    for (size_t i = 0; i < 2 * ARRAY_LEN(guesses); i++)
        expect_str_eq(find_as(store, "user:req1", guesses[i / 2][0], guesses[i / 2][1], i % 2), "", "case %zu", i);
    expect_str_eq(find_as(store, "user:req2", "db/prod/order", "read", true), "");
    expect_str_eq(CONNECT(ORDERS, "write"), "on " ORDERS " you may request: read");
    expect_str_eq(CONNECT(ORDERS, "no-such"), "on " ORDERS " you may request: read");
    points_finish(store);
}

Test(store_offers, the_list_shows_the_requests_and_grants_of_the_caller)
{
    struct store *store = store_with_proxy(NULL, 0, ORDERS);
    must_apply(store, sent_by("user:req1", fixture_request(1)));
    must_apply(store, points_bind("user:dev1", ROLE_REQUESTER, ""));
    expect_str_eq(list_offers(store, "user:dev1"), ORDERS " read waits\n" ORDERS " write approval\n");
    must_apply(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"));
    must_apply(store, points_bind("user:dev1", ROLE_AUDITOR, ""));
    expect_str_eq(list_offers(store, "user:dev1"), ORDERS " read has\n");
    points_finish(store);
}

Test(store_offers, connect_needs_a_proxy_that_serves_it)
{
    struct store *store = store_with_proxy(NULL, 0, "");
    expect_str_eq(CONNECT(ORDERS, "read"), "");
    expect_str_eq(CONNECT("db/prod/order", "read"),
                  "missing: no `lapse proxy` serves db/prod/order; did you mean " ORDERS "?");
    expect_str_eq(CONNECT("orders", "read"), "missing: no `lapse proxy` serves orders; did you mean " ORDERS "?");
    expect_str_eq(CONNECT("host/web1", "read"), "missing: no `lapse proxy` serves host/web1");
    expect_str_eq(CONNECT(ORDERS, "connect"),
                  "missing: " ORDERS " has no action connect; you may request: read, write");
    start_point(store, PROXY, "agent", 2, "*");
    expect_str_eq(CONNECT("host/web1", "read"), "missing: no `lapse proxy` serves host/web1");
    start_point(store, PROXY, "silent", 3, "db/*");
    expect_str_eq(CONNECT("db/prod/order", "read"), "", "a proxy without a catalog may serve it");
    expect_str_eq(CONNECT(ORDERS, "connect"), "");
    points_finish(store);
}

Test(store_offers, a_resource_is_missing_only_if_all_its_points_reported_complete_catalogs)
{
    struct store *store = store_with_proxy(NULL, 0, "db/prod/*");
    expect_str_eq(REQUEST(ORDERS, "read write"), "");
    expect_str_eq(REQUEST("db/prod/*", "read"), "");
    expect_str_eq(REQUEST("db/prod/order", "read"),
                  "missing: no enforcement point serves db/prod/order; did you mean " ORDERS "?");
    expect_str_eq(REQUEST(ORDERS, "read connect"),
                  "missing: " ORDERS " has no action connect; you may request: read, write");
    expect_str_eq(REQUEST("host/web1", "sudo"), "", "that is beyond its scope");

    must_apply(store, points_bind(OTHER, ROLE_ENFORCER, "db/*"));
    expect_str_eq(REQUEST("db/prod/order", "read"), SUGGESTION, "the other point may use Check");
    expect_str_eq(REQUEST(ORDERS, "connect"), "");
    must_apply(store, points_bind(OTHER, 0, ""));

    start_point(store, PROXY, "agent", 2, "db/prod/*");
    expect_str_eq(REQUEST("db/prod/order", "read"), "");
    must_apply(store, points_end(2, POINT_END_LEFT));
    expect_str_eq(REQUEST("db/prod/order", "read"), SUGGESTION, "the agent may be restarting");
    points_finish(store);

    for (const char *const *scope = (const char *const[]){"", "*", NULL}; *scope != NULL; scope++) {
        store = store_with_proxy(NULL, 0, *scope);
        expect_str_eq(REQUEST("db/prod/order", "read"), SUGGESTION, "scope %s", *scope);
        points_finish(store);
    }
}

/* Uses the setup of `lapse cluster plan` and the tutorial. */
Test(store_offers, a_mistyped_name_that_no_enforcer_may_guard_is_missing)
{
    struct policy_rule starter = policy_starter.rules[0];
    struct store *store = store_with_proxy(&starter, 1, ORDERS);
    expect_str_eq(CONNECT("db/prod/order", "read"),
                  "missing: no `lapse proxy` serves db/prod/order; did you mean " ORDERS "?");
    expect_str_eq(REQUEST("db/prod/order", "read"),
                  "missing: no enforcement point serves db/prod/order; did you mean " ORDERS "?");
    expect_str_eq(REQUEST("host/web1", "sudo"), "", "it is like no other, and `lapse run` needs no point");
    must_apply(store, points_bind(OTHER, ROLE_ENFORCER, "db/prod/order"));
    expect_str_eq(REQUEST("db/prod/order", "read"), SUGGESTION);
    points_finish(store);
}

Test(store_offers, catalogs_with_request_keys_leave_a_snapshot_that_can_be_restored)
{
    struct store *store = store_with_proxy(NULL, 0, ORDERS);
    for (uint8_t i = 1; i <= 2; i++) {
        struct command command = catalog_command(PROXY, "orders", ORDERS, i == 1 ? "read" : "write");
        memset(&command.key, i, sizeof command.key);
        must_apply(store, command);
    }
    struct store *restored = restored_from(store);
    expect_str_eq(list_offers(restored, "user:req1"), ORDERS " write approval\n");
    points_finish(restored);
    points_finish(store);
}

/* A compromised proxy gives one resource as many actions as it can, and any caller can choose a page token. */
Test(store_offers, a_resource_with_thousands_of_actions_does_not_block_the_node)
{
    struct store *store = store_with_proxy(NULL, 0, ORDERS);
    static char names[LIMIT_CATALOG_ENTRIES][LIMIT_CATALOG_ACTIONS][16];
    char id[16];
    for (uint32_t i = 1; i < LIMIT_CATALOGS_PER_PRINCIPAL; i++) {
        snprintf(id, sizeof id, "p%u", i);
        start_point(store, PROXY, id, 1 + i, ORDERS);
        struct catalog all = {slice_str(id), .n_entries = LIMIT_CATALOG_ENTRIES};
        for (uint32_t e = 0; e < LIMIT_CATALOG_ENTRIES; e++) {
            all.entries[e] = (struct catalog_entry){slice_str(ORDERS), .n_actions = LIMIT_CATALOG_ACTIONS};
            for (uint32_t a = 0; a < LIMIT_CATALOG_ACTIONS; a++) {
                snprintf(names[e][a], sizeof names[e][a], "a%u-%u-%u", i, e, a);
                all.entries[e].actions[a] = slice_str(names[e][a]);
            }
        }
        must_apply(store, fixture_set_catalog(PROXY, &all));
    }
    uint64_t cursor = UINT32_MAX;
    const clock_t began = clock();
    expect(!store_list_offers(store, &(struct store_previewer){slice_str("user:req1")}, T0, &cursor, add_line, NULL));
    expect_str_eq(CONNECT(ORDERS, "write"), "");
    expect(clock() - began < CLOCKS_PER_SEC, "it took %ld us of CPU time", (long)(clock() - began));
    points_finish(store);
}

Test(store_offers, a_point_cannot_remove_an_offer_of_another_point)
{
    struct store *store = store_with_proxy(NULL, 0, "db/prod/*");
    must_apply(store, points_bind(OTHER, ROLE_ENFORCER, "db/prod/*"));
    start_point(store, OTHER, "second", 2, ORDERS);
    must_apply(store, catalog_command(OTHER, "second", ORDERS, "read admin"));
    must_apply(store, points_end(2, POINT_END_LEFT));
    expect_str_eq(list_offers(store, "user:req1"), ORDERS " admin approval away\n" BOTH);
    expect_str_eq(REQUEST(ORDERS, "write"), "");
    points_finish(store);
}

Test(store_offers, pages_have_each_offer_once_and_a_principal_evicts_only_its_own)
{
    struct store *store = store_with_proxy(NULL, 0, "db/*");
    static char expected[64 * 1024];
    char id[16], resource[32];
    size_t len = 0;
    for (uint32_t i = 1; i <= LIMIT_CATALOGS_PER_PRINCIPAL; i++) {
        snprintf(id, sizeof id, "p%u", i);
        snprintf(resource, sizeof resource, "db/x%03u", i);
        start_point(store, PROXY, id, 1 + i, resource);
        if (i == LIMIT_CATALOGS_PER_PRINCIPAL) {
            expect_eq(fixture_apply(store, catalog_command(PROXY, id, resource, "a"), T0).error.code,
                      LAPSE_RESOURCE_EXHAUSTED);
            must_apply(store, points_end(1, POINT_END_LEFT));
        }
        must_apply(store, catalog_command(PROXY, id, resource, "c a b"));
        for (const char *action = "abc"; *action != '\0'; action++)
            len += (size_t)snprintf(expected + len, sizeof expected - len, "%s %c approval\n", resource, *action);
    }
    expect_str_eq(list_offers(store, "user:req1"), expected);
    expect_eq(n_pages, 2);
    points_finish(store);
}
