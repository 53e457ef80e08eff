/* Compares the decisions that use a subject's index with a model that scans all of the subject's grants. The subject
 * grows beyond LIMIT_SUBJECT_SCAN and shrinks again, and a second store is restored from snapshots along the way. */
#include <stdio.h>

#include "base/minmax.h"
#include "store/lookup/extensions.h"
#include "store/lookup/grant_state.h"
#include "store/operations/limits.h"
#include "store/policy/policy_usage.h"
#include "store/state/limits.h"
#include "store/state/subject_index.h"
#include "tests/unit/store/admin_roles_fixture.h"
#include "tests/unit/store/store_policy_fixture.h"
#include "tests/unit/unit.h"

#define USER "user:req1"
#define RETENTION_MS 4000
#define GRANTS_MAX 4096u

static const char *const policies[] = {"one", "two"};
static const char *const resources[] = {"*",         "mcp/*",     "mcp/a",  "mcp/a/*", "mcp/a/b", "mcp/a/b/*",
                                        "mcp/a/b/c", "mcp/a-b/c", "mcp/ab", "mcp/z/*", "mcp/z/y", "web/shop"};
static const struct store_options options = {.ended_retention_ms = RETENTION_MS};

struct world {
    struct store *store, *restored;
    struct fixture_random random;
    int64_t now_ms;
    uint32_t n_grants;
};

static uint32_t pick(struct world *world, uint32_t n)
{
    return fixture_pick(&world->random, n);
}

static struct slice pick_resource(struct world *world)
{
    return slice_str(resources[pick(world, ARRAY_LEN(resources))]);
}

static struct grant_id pick_grant(struct world *world)
{
    return fixture_id(world->n_grants - pick(world, pick(world, 2) == 0 ? 5 : 60));
}

static struct command generate_request(struct world *world)
{
    struct command command = fixture_request(++world->n_grants);
    struct grant *terms = &command.request.terms, parent;
    terms->subject = slice_str(USER);
    terms->resource = pick_resource(world);
    terms->policy = slice_str(policies[pick(world, 2)]);
    terms->actions[0] = slice_str(pick(world, 4) == 0 ? "write" : "read");
    terms->duration_ms = 1 + pick(world, pick(world, 20) == 0 ? 3000 : 80);
    terms->pending_until_ms = world->now_ms + 1 + pick(world, 80);
    const uint32_t kind = pick(world, 10);
    if (kind < 3) {
        *terms = (struct grant){.extends = pick_grant(world), .justification = slice_str("more"), .duration_ms = 20};
    } else if (kind == 3 && store_get(world->store, pick_grant(world), &parent)) {
        terms->parent = parent.id;
    } else if (kind == 4) {
        terms->not_before_ms = world->now_ms + pick(world, 30);
    }
    return command;
}

static struct command generate_command(struct world *world)
{
    static const struct {
        enum command_type type;
        const char *principal;
    } changes[] = {{COMMAND_APPROVE, "user:app1"}, {COMMAND_APPROVE, "user:app1"}, {COMMAND_DENY, "user:app1"},
                   {COMMAND_CANCEL, USER},         {COMMAND_COMPLETE, USER},       {COMMAND_REVOKE, "user:ops"}};
    const uint32_t kind = pick(world, 1000), i = pick(world, ARRAY_LEN(changes));
    if (kind < 600)
        return generate_request(world);
    if (kind < 750)
        return fixture_advance(1 + pick(world, 12));
    if (kind < 755)
        return sent_by("user:ops",
                       (struct command){.type = COMMAND_BULK_REVOKE,
                                        .bulk_revoke = {{.resource = slice_str("mcp/a/*")}, slice_str("incident")}});
    struct command command = fixture_about(changes[i].type, 0, changes[i].principal);
    command_set_grant(&command, pick_grant(world));
    return command;
}

/* --- The model ---------------------------------------------------------------------------------------------------- */

static bool is_live(const struct world *world, uint32_t slot)
{
    return !grant_state_is_ended(state_at(world->store, slot, world->now_ms));
}

/* Returns the subject's slot after `slot`, or the first one if `slot` is 0. */
static uint32_t next_slot(const struct store *store, uint32_t slot)
{
    const struct index_list *list = index_find(store, INDEX_SUBJECT, slice_str(USER));
    return list == NULL ? 0 : slot == 0 ? list->head : index_next(store, INDEX_SUBJECT, list->string, slot);
}

static struct policy_usage model_usage(const struct world *world, const struct grant *terms, int64_t window_ms)
{
    const struct store *store = world->store;
    struct policy_usage usage = {.resources = 1, .since_end_ms = -1};
    bool is_extended[GRANTS_MAX] = {false}, is_requested[ARRAY_LEN(resources)] = {false};
    for (uint32_t slot = slot_find(store, terms->extends); slot != 0; slot = extension_previous(store, slot))
        is_extended[slot] = true;
    for (uint32_t slot = 0; (slot = next_slot(store, slot)) != 0;) {
        struct grant grant;
        slot_read(store, slot, &grant);
        if (!slice_equal(grant.policy, terms->policy))
            continue;
        const uint32_t next = extension_next(store, slot);
        const int64_t since_ms = grant.ended_ms == 0 ? 0 : world->now_ms - grant.ended_ms;
        if (!is_extended[slot] && is_live(world, slot))
            usage.concurrent += next == 0 || !is_live(world, next) ||
                                store_record(store, next)->policy != store_record(store, slot)->policy;
        else if (!is_extended[slot] && resource_overlaps(grant.resource, terms->resource) &&
                 (usage.since_end_ms < 0 || since_ms < usage.since_end_ms))
            usage.since_end_ms = since_ms;
        if (grant.requested_ms <= world->now_ms - window_ms)
            continue;
        usage.requests++;
        for (size_t i = 0; i < ARRAY_LEN(resources); i++)
            is_requested[i] |= slice_equal(grant.resource, slice_str(resources[i]));
    }
    for (size_t i = 0; i < ARRAY_LEN(resources); i++)
        usage.resources += is_requested[i] && !slice_equal(terms->resource, slice_str(resources[i]));
    return usage;
}

static uint32_t cap_count(uint32_t count, uint32_t limit)
{
    return count > limit ? limit + 1 : count;
}

static void compare_usage(struct world *world)
{
    struct grant terms = {.subject = slice_str(USER), .resource = pick_resource(world)}, extended;
    terms.policy = slice_str(policies[pick(world, 2)]);
    if (pick(world, 2) == 0 && store_get(world->store, pick_grant(world), &extended))
        terms = (struct grant){
            .subject = terms.subject, .resource = extended.resource, .policy = extended.policy, .extends = extended.id};
    struct policy_rule rule = {.limits.window_ms = 1 + pick(world, 100)};
    rule.limits.concurrent = 1 + pick(world, 40);
    rule.limits.requests = 1 + pick(world, 40);
    rule.limits.resources = 1 + pick(world, ARRAY_LEN(resources));
    const struct policy_usage expected = model_usage(world, &terms, rule.limits.window_ms);
    /* Test both sides of the boundary of the cool-down. */
    rule.limits.cool_down_ms = max_i64(1, expected.since_end_ms + pick(world, 2));
    const struct policy_request request = {.requester = terms.subject, .terms = &terms, .now_ms = world->now_ms};
    for (int i = 0; i < 2; i++) {
        struct policy_usage usage;
        policy_usage_count(&(struct apply){.store = i == 0 ? world->store : world->restored}, &request,
                           &(struct policy){.name = terms.policy}, &rule, &usage);
        expect_eq(usage.concurrent, cap_count(expected.concurrent, rule.limits.concurrent));
        expect_eq(usage.requests, cap_count(expected.requests, rule.limits.requests));
        expect_eq(usage.resources, cap_count(expected.resources, rule.limits.resources));
        expect_eq(usage.since_end_ms >= 0,
                  expected.since_end_ms >= 0 && expected.since_end_ms < rule.limits.cool_down_ms);
    }
}

static void compare_check(struct world *world)
{
    const struct grant_query query = {
        .subject = slice_str(USER), .resource = pick_resource(world), .action = slice_str("write")};
    struct grant grant;
    int64_t deadline_ms = 0;
    for (uint32_t slot = 0; (slot = next_slot(world->store, slot)) != 0;) {
        if (!is_live(world, slot))
            continue;
        slot_read(world->store, slot, &grant);
        if (grant_allows(&grant, &query, world->now_ms) == GRANT_ALLOWS)
            deadline_ms = max_i64(deadline_ms, grant.deadline_ms);
    }
    for (int i = 0; i < 2; i++) {
        bool is_found;
        const enum grant_verdict verdict =
            store_check(i == 0 ? world->store : world->restored, &query, world->now_ms, &grant, &is_found);
        expect_eq(verdict == GRANT_ALLOWS ? grant.deadline_ms : 0, deadline_ms);
    }
}

static bool mark_visited(struct subject_search *search, uint32_t slot)
{
    ((uint8_t *)search->arg)[slot]++;
    return true;
}

/* Compares the grants that previews, requests by enforcement points and first logins examine. */
static void compare_visits(struct world *world)
{
    uint8_t reviewed[GRANTS_MAX] = {0}, pending[GRANTS_MAX] = {0};
    const struct slice user = slice_str(USER), resource = pick_resource(world);
    subject_index_search(world->store,
                         &(struct subject_search){user, .resource = resource, .criterion = SUBJECT_LIVE_OR_REVIEWED,
                                                  .visit = mark_visited, .arg = reviewed});
    subject_index_search(world->store, &(struct subject_search){user, .criterion = SUBJECT_PENDING,
                                                                .visit = mark_visited, .arg = pending});
    for (uint32_t slot = 0; (slot = next_slot(world->store, slot)) != 0;) {
        struct grant grant;
        slot_read(world->store, slot, &grant);
        const bool is_stopped = (grant.state == GRANT_DENIED || grant.state == GRANT_REVOKED) &&
                                grant.ended_by.len > 0 && !slice_equal(grant.ended_by, user);
        const bool is_relevant =
            !grant_state_is_ended(grant.state) || is_stopped || (grant.n_approvals > 0 && grant.approved_revision > 0);
        expect_eq(reviewed[slot], is_relevant && resource_overlaps(grant.resource, resource));
        expect_eq(pending[slot], grant.state == GRANT_PENDING);
    }
}

/* --- Tests -------------------------------------------------------------------------------------------------------- */

static void restore_second_store(struct world *world)
{
    struct buf bytes = fixture_snapshot(world->store, 100000);
    store_free(world->restored);
    world->restored = fixture_restore(buf_slice(&bytes), 100000, &options, NULL);
    expect_not_null(world->restored);
    buf_free(&bytes);
}

Test(subject_index, decisions_equal_those_of_a_scan_also_after_a_restore)
{
    struct world world = {.store = fixture_store(&options), .random = {1}, .now_ms = T0, .n_grants = 100};
    uint32_t n_large = 0, n_shrunk = 0;
    for (size_t i = 0; i < ARRAY_LEN(policies); i++) {
        struct policy_rule rule = governed_rule("all", "*");
        rule.automatic = i == 0;
        rule.delegation_depth = 3;
        fixture_must(world.store,
                     fixture_applying(&(struct policy){.name = slice_str(policies[i]), .rules = &rule, .n_rules = 1}),
                     T0);
    }
    for (uint32_t step = 0; step < 12000; step++) {
        if (step % 1500 == 0)
            restore_second_store(&world);
        /* Time passes faster in one period, in which the subject therefore has fewer stored grants. */
        world.now_ms += pick(&world, step >= 6000 && step < 8000 ? 8 : 3);
        const struct command command = generate_command(&world);
        (void)fixture_apply(world.store, command, world.now_ms);
        (void)fixture_apply(world.restored, command, world.now_ms);
        const struct index_list *list = index_find(world.store, INDEX_SUBJECT, slice_str(USER));
        if (step % 8 != 0 || list == NULL)
            continue;
        expect_lt(world.store->records.n_items, GRANTS_MAX);
        n_large += list->count > LIMIT_SUBJECT_SCAN;
        n_shrunk += list->count <= LIMIT_SUBJECT_SCAN && list->root != 0;
        compare_usage(&world);
        compare_check(&world);
        compare_visits(&world);
    }
    expect(n_large > 500 && n_shrunk > 20, "%u comparisons with a tree, %u after shrinking", n_large, n_shrunk);
    expect(fixture_same_digest(world.store, world.restored));
    store_free(world.store);
    store_free(world.restored);
}

static void activate_grant(struct store *store, uint64_t number, const char *resource, const char *action)
{
    struct command command = fixture_request(number);
    command.request.terms.resource = slice_str(resource);
    command.request.terms.actions[0] = slice_str(action);
    fixture_must(store, command, T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, number, "user:app1"), T0);
}

/* Returns OK if the access is allowed, PERMISSION_DENIED if it is denied, or the error of an inconclusive check. */
static enum lapse_code check_access(const struct store *store, const char *resource, const char *action)
{
    const struct grant_query query = {slice_str("user:dev1"), slice_str(resource), slice_str(action)};
    struct lapse_error error;
    struct grant grant;
    if (store_check(store, &query, T0, &grant, &(bool){false}) == GRANT_ALLOWS)
        return LAPSE_OK;
    return lapse_is_ok(store_confirm_denial(store, &query, T0, &error)) ? LAPSE_PERMISSION_DENIED : error.code;
}

Test(subject_index, G8_a_check_examines_a_limited_number_of_grants_and_never_denies_wrongly)
{
    struct store *store = fixture_store(NULL);
    activate_grant(store, 1, "db/other", "read");
    activate_grant(store, 2, "db/busy", "write");
    for (uint64_t i = 0; i < LIMIT_CHECK_ACTIVE_SCAN; i++)
        activate_grant(store, 3 + i, "db/busy", "read");
    expect_eq(check_access(store, "db/busy", "write"), LAPSE_RESOURCE_EXHAUSTED);
    expect_eq(check_access(store, "db/busy", "read"), LAPSE_OK);
    expect_eq(check_access(store, "db/other", "read"), LAPSE_OK);
    expect_eq(check_access(store, "db/other", "write"), LAPSE_PERMISSION_DENIED);
    fixture_must(store, fixture_about(COMMAND_REVOKE, 3, "user:ops"), T0);
    expect_eq(check_access(store, "db/busy", "write"), LAPSE_OK);
    expect_eq(check_access(store, "db/busy", "drop"), LAPSE_PERMISSION_DENIED);
    store_free(store);
}
