/* Tests requests for several resources, and the commands that change their members together. */
#include "base/check.h"
#include "proto/model.h"
#include "store/event_estimate.h"
#include "tests/unit/store/governed_fixture.h"
#include "tests/unit/store/store_policy_fixture.h"
#include "tests/unit/unit.h"

/* The numbers of the first members of two bundles. The other members have the following numbers. */
enum { FIRST = LIMIT_BUNDLE_MEMBERS, SECOND = 2 * LIMIT_BUNDLE_MEMBERS };

/* Adds the items to a request. The command is valid until the next call. */
static struct command with_items(struct command command, const struct request_items *more)
{
    static struct buf bytes;
    buf_free(&bytes);
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    struct wire_writer writer = wire_writer(&bytes);
    request_items_write(&writer, more);
    command.request.more = buf_slice(&bytes);
    return command;
}

/* Returns a request for the resources, which are separated by spaces. */
static struct command request_for(uint64_t number, struct slice resources)
{
    struct command command = fixture_request(number);
    struct request_items more = {0};
    struct slice resource;
    expect(scope_next(&resources, &command.request.terms.resource));
    while (scope_next(&resources, &resource))
        more.items[more.n_items++] = (struct request_item){resource, {S("read")}, 1};
    return with_items(command, &more);
}

static struct command extension_of(uint64_t number, const uint64_t *extended, uint32_t n)
{
    struct command command = fixture_request(number);
    struct request_items more = {0};
    command.request.terms = (struct grant){.extends = fixture_id(extended[0]), .justification = S("not done")};
    for (uint32_t i = 1; i < n; i++)
        more.items[more.n_items++].extends = fixture_id(extended[i]);
    return with_items(command, &more);
}

/* Returns a command about the numbered grants, which is valid until the next call. */
static struct command about(enum command_type type, const char *principal, const uint64_t *numbers, uint32_t n)
{
    static struct grant_id more[2 * LIMIT_BUNDLE_MEMBERS];
    struct command command = fixture_about(type, numbers[0], principal);
    for (uint32_t i = 1; i < n; i++)
        more[i - 1] = fixture_id(numbers[i]);
    command_set_more_grants(&command, slice_of(more, (n - 1) * sizeof more[0]));
    return command;
}
#define NUMBERS(...) (const uint64_t[]){__VA_ARGS__}, ARRAY_LEN(((const uint64_t[]){__VA_ARGS__}))

static void expect_refused(struct store *store, struct command command, enum lapse_code code, const char *text)
{
    const struct store_digest before = store_digest(store);
    const struct store_outcome outcome = fixture_apply(store, command, T0);
    const struct store_digest after = store_digest(store);
    expect_eq(outcome.error.code, code, "%s", outcome.error.message);
    expect_not_null(strstr(outcome.error.message, text), "%s", outcome.error.message);
    expect(outcome.n_events == 0 && memcmp(&before, &after, sizeof before) == 0);
}

static void expect_states(const struct store *store, enum grant_state a, enum grant_state b, enum grant_state c)
{
    expect_eq(fixture_state(store, FIRST), a);
    expect_eq(fixture_state(store, FIRST + 1), b);
    expect_eq(fixture_state(store, FIRST + 2), c);
}

/* Returns a store in which user:a* approve db/, user:a1 and user:b* approve host/, and logs/ needs no approval. */
static struct store *team_store(void)
{
    struct policy_rule rules[] = {governed_rule("db", "db/*"), governed_rule("host", "host/*"),
                                  governed_rule("logs", "logs/*"), governed_rule("jobs", "jobs/*")};
    governed_step(&rules[0], 1, "user:a*");
    governed_step(&rules[1], 1, "user:a1 user:b*");
    rules[2].automatic = rules[3].automatic = true;
    rules[3].budget.time_ms = 60000;
    return governed_store(rules, ARRAY_LEN(rules));
}

static struct store *copy_store(struct store *store)
{
    struct lapse_error error = {0};
    struct buf snapshot = fixture_snapshot(store, 4096);
    struct store *copy = fixture_restore(buf_slice(&snapshot), 4096, NULL, &error);
    expect_not_null(copy, "%s", error.message);
    buf_free(&snapshot);
    return copy;
}

Test(bundles, each_member_is_a_grant_under_its_own_rule_also_after_a_snapshot)
{
    struct store *original = team_store();
    fixture_must(original, request_for(FIRST, S("db/orders host/web1 logs/app")), T0);
    struct store *store = copy_store(original);
    expect(fixture_same_digest(original, store));
    expect_states(store, GRANT_PENDING, GRANT_PENDING, GRANT_ACTIVE);
    static const char *const rules[] = {"db", "host", "logs"}, *const approvers[] = {"user:a*", "user:a1 user:b*"};
    for (uint32_t i = 0; i < ARRAY_LEN(rules); i++) {
        const struct grant member = fixture_get(store, FIRST + i);
        expect(slice_equal(member.rule, slice_str(rules[i])));
        expect(member.bundle_size == 3 && grant_id_compare(member.bundle_id, fixture_id(FIRST)) == 0);
        expect(i >= ARRAY_LEN(approvers) || slice_equal(member.steps[0].approvers, slice_str(approvers[i])));
    }
    store_free(original);
    store_free(store);
}

Test(bundles, one_refused_resource_is_named_and_nothing_is_requested)
{
    struct store *store = team_store();
    expect_refused(store, request_for(FIRST, S("logs/app db/orders vault/keys")), LAPSE_PERMISSION_DENIED,
                   "vault/keys: ");
    expect_refused(store, request_for(FIRST, S("logs/app jobs/nightly")), LAPSE_FAILED_PRECONDITION,
                   "jobs/nightly: a grant of a task");
    expect_refused(store, request_for(FIRST, S("logs/app db/a logs/app")), LAPSE_INVALID_ARGUMENT,
                   "logs/app: the request names this resource twice");
    expect_refused(store, request_for(FIRST, S("logs/app db//a")), LAPSE_INVALID_ARGUMENT, "resource 2: ");
    expect_refused(store, request_for(FIRST, S("logs/app lapse/roles/operator")), LAPSE_INVALID_ARGUMENT,
                   "lapse/roles/operator: a role");
    struct command command = request_for(FIRST, S("logs/app db/orders"));
    command.request.terms.break_glass = true;
    expect_refused(store, command, LAPSE_INVALID_ARGUMENT, "break-glass");
    store_free(store);
}

Test(bundles, no_grant_joins_a_bundle_later)
{
    struct store *store = team_store();
    fixture_must(store, request_for(FIRST, S("db/orders host/web1")), T0);
    struct command late = request_for(FIRST + 2, S("db/payroll"));
    late.request.terms.bundle_id = fixture_id(FIRST);
    late.request.terms.bundle_size = 3;
    expect_refused(store, late, LAPSE_INVALID_ARGUMENT, "the cluster sets");
    fixture_must(store, request_for(FIRST + 2, S("db/payroll")), T0);
    expect_refused(store, about(COMMAND_APPROVE, "user:a1", NUMBERS(FIRST, FIRST + 2)), LAPSE_INVALID_ARGUMENT,
                   "not requested together");
    store_free(store);
}

Test(bundles, the_limits_of_the_store_count_the_earlier_members)
{
    struct store *store = fixture_store(&(struct store_options){.live_grants_max = 2});
    expect_refused(store, request_for(FIRST, S("a b c")), LAPSE_RESOURCE_EXHAUSTED, "c: the cluster has reached");
    fixture_must(store, request_for(FIRST, S("a b")), T0);
    store_free(store);
}

Test(bundles, an_approval_covers_only_the_named_members)
{
    struct store *store = team_store();
    fixture_must(store, request_for(FIRST, S("db/orders db/users host/web1")), T0);
    fixture_must(store, about(COMMAND_APPROVE, "user:a1", NUMBERS(FIRST + 2, FIRST)), T0);
    expect_states(store, GRANT_ACTIVE, GRANT_PENDING, GRANT_ACTIVE);
    store_free(store);
}

Test(bundles, an_approval_obeys_the_rules_of_every_member_or_approves_none)
{
    struct store *store = team_store();
    fixture_must(store, request_for(FIRST, S("db/orders host/web1 logs/app")), T0);
    expect_refused(store, about(COMMAND_APPROVE, "user:a2", NUMBERS(FIRST, FIRST + 1)), LAPSE_PERMISSION_DENIED,
                   "host/web1: step 1 of 1");
    expect_refused(store, about(COMMAND_APPROVE, "user:req1", NUMBERS(FIRST, FIRST + 1)), LAPSE_PERMISSION_DENIED,
                   "db/orders: user:req1 may not");
    expect_refused(store, about(COMMAND_APPROVE, "user:a1", NUMBERS(FIRST, FIRST + 2)), LAPSE_FAILED_PRECONDITION,
                   "logs/app: ");
    expect_refused(store, about(COMMAND_APPROVE, "user:a1", NUMBERS(FIRST, FIRST + 1, FIRST)), LAPSE_INVALID_ARGUMENT,
                   "twice");
    expect_refused(store, about(COMMAND_APPROVE, "user:a1", NUMBERS(1, 2, 3, 4, 5, 6, 7, 8, 9)), LAPSE_INVALID_ARGUMENT,
                   "1 to 8");
    const struct store_outcome outcome =
        fixture_apply(store, about(COMMAND_APPROVE, "spiffe://a/outsider", NUMBERS(FIRST, FIRST + 1)), T0);
    expect(outcome.error.code == LAPSE_PERMISSION_DENIED && strstr(outcome.error.message, "db/orders") == NULL);
    store_free(store);
}

Test(bundles, a_denial_skips_the_members_that_are_not_pending)
{
    struct store *store = team_store();
    fixture_must(store, request_for(FIRST, S("logs/app db/orders host/web1")), T0);
    const struct command denial = about(COMMAND_DENY, "user:a1", NUMBERS(FIRST, FIRST + 1, FIRST + 2));
    fixture_must(store, denial, T0);
    expect_states(store, GRANT_ACTIVE, GRANT_DENIED, GRANT_DENIED);
    expect_refused(store, denial, LAPSE_FAILED_PRECONDITION, "logs/app: ");
    store_free(store);
}

Test(bundles, dropping_completes_or_cancels_each_member_and_a_retry_repeats_the_outcome)
{
    struct store *store = team_store();
    fixture_must(store, request_for(FIRST, S("host/web1 logs/app db/orders")), T0);
    fixture_must(store, fixture_about(COMMAND_DENY, FIRST, "user:b1"), T0);
    expect_refused(store, about(COMMAND_COMPLETE, "user:dev1", NUMBERS(FIRST + 1, FIRST + 2)), LAPSE_PERMISSION_DENIED,
                   "db/orders: ");
    struct command drop = about(COMMAND_COMPLETE, "user:req1", NUMBERS(FIRST, FIRST + 1, FIRST + 2));
    drop.key = fixture_key(1);
    drop.complete.reason = S("resolved");
    fixture_must(store, drop, T0);
    expect_states(store, GRANT_DENIED, GRANT_COMPLETED, GRANT_CANCELLED);
    expect(slice_equal(fixture_get(store, FIRST + 2).reason, S("resolved")));
    expect(fixture_must(store, drop, T0).repeated);
    drop.complete.more_grants.len /= 2;
    expect_refused(store, drop, LAPSE_ALREADY_EXISTS, "request_id");
    store_free(store);
}

Test(bundles, extensions_form_a_new_bundle_that_ends_with_the_old_one)
{
    struct store *store = team_store();
    fixture_must(store, request_for(FIRST, S("logs/a logs/b db/orders")), T0);
    fixture_must(store, request_for(1, S("logs/c")), T0);
    expect_refused(store, extension_of(SECOND, NUMBERS(FIRST, FIRST + 2)), LAPSE_FAILED_PRECONDITION, "db/orders: ");
    expect_refused(store, extension_of(SECOND, NUMBERS(FIRST, 1)), LAPSE_INVALID_ARGUMENT, "not requested together");
    const struct command single = extension_of(SECOND, NUMBERS(FIRST));
    const struct command both = extension_of(SECOND, NUMBERS(FIRST, FIRST + 1));
    expect_eq(store_estimate_event_bytes(store, &both), 2 * store_estimate_event_bytes(store, &single));
    fixture_must(store, both, T0);
    const struct grant extension = fixture_get(store, SECOND + 1);
    expect(slice_equal(extension.resource, S("logs/b")) && extension.deadline_ms == T0 + 120000);
    expect(extension.bundle_size == 2 && grant_id_compare(extension.bundle_id, fixture_id(SECOND)) == 0);
    fixture_must(store, about(COMMAND_COMPLETE, "user:req1", NUMBERS(SECOND, SECOND + 1)), T0);
    expect_states(store, GRANT_COMPLETED, GRANT_COMPLETED, GRANT_PENDING);
    store_free(store);
}

Test(bundles, dropping_ends_the_extension_of_an_expired_member)
{
    struct store *store = team_store();
    fixture_must(store, request_for(FIRST, S("logs/a db/orders")), T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, FIRST + 1, "user:a1"), T0 + 30000);
    fixture_must(store, extension_of(SECOND, NUMBERS(FIRST, FIRST + 1)), T0 + 30000);
    fixture_must(store, about(COMMAND_COMPLETE, "user:req1", NUMBERS(FIRST, FIRST + 1)), T0 + 70000);
    expect_eq(fixture_state(store, FIRST + 1), GRANT_COMPLETED);
    expect_eq(fixture_state(store, SECOND), GRANT_COMPLETED);
    expect_eq(fixture_state(store, SECOND + 1), GRANT_CANCELLED);
    store_free(store);
}

Test(bundles, dropping_ends_the_predecessor_of_a_pending_extension_unless_it_only_withdraws)
{
    enum { THIRD = 3 * LIMIT_BUNDLE_MEMBERS };
    struct store *store = team_store();
    fixture_must(store, request_for(FIRST, S("logs/a db/orders host/web1")), T0);
    fixture_must(store, about(COMMAND_APPROVE, "user:a1", NUMBERS(FIRST + 1, FIRST + 2)), T0);
    fixture_must(store, extension_of(SECOND, NUMBERS(FIRST + 1, FIRST + 2)), T0);
    fixture_must(store, about(COMMAND_COMPLETE, "user:req1", NUMBERS(SECOND, SECOND + 1)), T0);
    expect_states(store, GRANT_ACTIVE, GRANT_ACTIVE, GRANT_ACTIVE);
    fixture_must(store, extension_of(THIRD, NUMBERS(FIRST, FIRST + 1, FIRST + 2)), T0);
    fixture_must(store, fixture_about(COMMAND_DENY, THIRD + 2, "user:b1"), T0);
    fixture_must(store, about(COMMAND_COMPLETE, "user:req1", NUMBERS(THIRD, THIRD + 1, THIRD + 2)), T0);
    expect_states(store, GRANT_COMPLETED, GRANT_COMPLETED, GRANT_COMPLETED);
    expect_eq(fixture_state(store, THIRD + 1), GRANT_CANCELLED);
    store_free(store);
}

static void expect_level_seven(struct command command)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_COMMAND_BYTES);
    expect(lapse_is_ok(command_encode(&command, &bytes)));
    expect_eq(level_of_command(buf_slice(&bytes)), LEVEL_SEVENTH);
    buf_free(&bytes);
}

Test(bundles, every_command_for_several_members_needs_level_seven)
{
    expect_level_seven(request_for(FIRST, S("a b")));
    expect_level_seven(about(COMMAND_APPROVE, "user:a1", NUMBERS(1, 2)));
    expect_level_seven(about(COMMAND_DENY, "user:a1", NUMBERS(1, 2)));
    expect_level_seven(about(COMMAND_COMPLETE, "user:a1", NUMBERS(1, 2)));
}

/* --- Comparison with separate requests ---------------------------------------------------------------------------- */

static struct store *random_store(struct fixture_random *random)
{
    struct policy_rule rules[] = {governed_rule("db", "db/*"), governed_rule("logs", "logs/*")};
    for (size_t i = 0; i < ARRAY_LEN(rules); i++) {
        struct policy_limits *limits = &rules[i].limits;
        rules[i].automatic = fixture_pick(random, 4) > 0;
        *limits = (struct policy_limits){.concurrent = fixture_pick(random, 6)};
        limits->requests = 3 * fixture_pick(random, 4);
        limits->resources = fixture_pick(random, 5);
        limits->window_ms = limits->requests + limits->resources > 0 ? 100000 : 0;
        limits->hold = rules[i].automatic && limits->window_ms > 0 && fixture_pick(random, 2) == 0;
    }
    return governed_store(rules, ARRAY_LEN(rules));
}

/* Applies a request to `store`, and its members one by one to a copy. Returns whether the request succeeded. */
static bool compare_with_singles(struct store *store, struct command whole, uint64_t number, int64_t now_ms)
{
    struct store *copy = copy_store(store);
    struct request_items more = {0};
    enum lapse_code code = LAPSE_OK;
    expect(request_items_read(whole.request.more, &more));
    for (uint32_t i = 0; i <= more.n_items && code == LAPSE_OK; i++) {
        struct command single = whole;
        single.request.more = (struct slice){0};
        single.request.grant = fixture_id(number + i);
        if (i > 0)
            request_item_apply(&more.items[i - 1], &single.request.terms);
        code = fixture_apply(copy, single, now_ms).error.code;
    }
    const struct store_outcome outcome = fixture_apply(store, whole, now_ms);
    expect_eq(outcome.error.code, code, "%s", outcome.error.message);
    for (uint32_t i = 0; i <= more.n_items; i++)
        expect_eq(fixture_state(store, number + i), code == LAPSE_OK ? fixture_state(copy, number + i) : 0);
    store_free(copy);
    return code == LAPSE_OK;
}

Test(bundles, the_limits_of_a_policy_decide_members_like_consecutive_requests)
{
    static const char *const lists[] = {"db/a db/b", "db/b logs/a db/c", "logs/a logs/b", "db/d db/a logs/b logs/c"};
    uint32_t n_requested = 0, n_extended = 0, n_refused = 0;
    for (uint64_t seed = 1; seed <= 60; seed++) {
        struct fixture_random random = {seed};
        struct store *store = random_store(&random);
        for (uint64_t step = 1, latest = 0; step <= 8; step++) {
            const uint64_t number = step * LIMIT_BUNDLE_MEMBERS;
            const int64_t now_ms = T0 + 20000 * (int64_t)step;
            const bool extends = latest != 0 && fixture_pick(&random, 2) == 0;
            const struct command command = extends ? extension_of(number, NUMBERS(latest, latest + 1))
                                                   : request_for(number, slice_str(lists[fixture_pick(&random, 4)]));
            const bool is_taken = compare_with_singles(store, command, number, now_ms);
            ++*(!is_taken ? &n_refused : extends ? &n_extended : &n_requested);
            latest = is_taken ? number : latest;
        }
        store_free(store);
    }
    expect(n_requested > 30 && n_extended > 10 && n_refused > 30, "%u, %u, %u", n_requested, n_extended, n_refused);
}
