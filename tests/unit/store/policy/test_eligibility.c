/* Tests eligibilities and campaigns: which principals may create, certify and remove them, which ones match a request,
 * and that they expire on time. */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "proto/policy/eligibility.h"
#include "proto/policy/policy.h"
#include "store/limits.h"
#include "store/policy/eligibility.h"
#include "store/policy/limits.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

#define DAY_MS (24LL * 3600 * 1000)
#define END (T0 + 30 * DAY_MS)

static struct slice text(const char *text)
{
    return slice_str(text);
}

static struct command named_command(enum command_type type, const char *name)
{
    return fixture_named(type, "user:ops", name);
}

/* Encodes the eligibility. The bytes are valid until the next call. */
static struct slice encode_eligibility(const struct eligibility *eligibility)
{
    static struct buf bytes;
    buf_free(&bytes);
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    lapse_result result = eligibility_encode(eligibility, &bytes);
    CHECK(lapse_is_ok(result));
    return buf_slice(&bytes);
}

static struct slice encoded_campaign(const struct campaign *campaign)
{
    static struct buf bytes;
    buf_free(&bytes);
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    lapse_result result = campaign_encode(campaign, &bytes);
    CHECK(lapse_is_ok(result));
    return buf_slice(&bytes);
}

static struct eligibility eligibility_of(const char *name, const char *member, const char *resource)
{
    struct eligibility e = {.name = text(name), .member = text(member), .n_resources = 1};
    e.resources[0] = text(resource);
    e.reason = text("on call for orders");
    e.expires_ms = END;
    return e;
}

static struct command put_of(const struct eligibility *e)
{
    return (struct command){.type = COMMAND_PUT_ELIGIBILITY,
                            .principal = text("user:ops"),
                            .put_eligibility.eligibility = encode_eligibility(e)};
}

static struct command put_command(const char *name, const char *member, const char *resource)
{
    struct eligibility e = eligibility_of(name, member, resource);
    return put_of(&e);
}

static struct command certify_command(const char *name, int64_t until_ms)
{
    struct command command = named_command(COMMAND_CERTIFY_ELIGIBILITY, name);
    command.certify_eligibility.expires_ms = until_ms;
    return command;
}

static struct command start_of(const struct campaign *campaign)
{
    return (struct command){.type = COMMAND_START_CAMPAIGN,
                            .principal = text("user:ops"),
                            .start_campaign.campaign = encoded_campaign(campaign)};
}

static struct command campaign_command(const char *name, int64_t due_ms)
{
    struct campaign campaign = {.name = text(name), .due_ms = due_ms, .reason = text("every quarter")};
    return start_of(&campaign);
}

/* Returns the stored eligibility, or NULL. It is valid until the next command is applied. */
static const struct eligibility *find_stored(const struct store *store, const char *name)
{
    static struct eligibility e;
    const struct object *object = store_object(store, OBJECT_ELIGIBILITY, text(name));
    if (object == NULL)
        return NULL;
    lapse_result result = eligibility_decode(object->value, true, &e, NULL);
    expect(lapse_is_ok(result));
    return &e;
}

static const struct campaign *kept_campaign(const struct store *store, const char *name)
{
    static struct campaign c;
    const struct object *object = store_object(store, OBJECT_CAMPAIGN, text(name));
    if (object == NULL)
        return NULL;
    lapse_result result = campaign_decode(object->value, true, &c, NULL);
    expect(lapse_is_ok(result));
    return &c;
}

/* The number of events of each type, and a copy of the last event's object. */
struct told {
    uint32_t n[STORE_EVENT_LAST + 1];
    uint8_t bytes[LIMIT_OBJECT_BYTES];
    size_t len;
    enum store_event_type last;
};

static void on_event(void *arg, const struct store_event *event)
{
    struct told *told = arg;
    told->n[event->type]++;
    told->last = event->type;
    if (event->object != NULL) {
        told->len = event->object->value.len;
        memcpy(told->bytes, event->object->value.data, told->len);
    }
}

static struct store_outcome apply_and_record(struct store *store, struct command command, int64_t time_ms,
                                             struct told *told)
{
    struct store_outcome outcome;
    store_apply(store, &command, time_ms, on_event, told, &outcome);
    return outcome;
}

static bool told_text(const struct told *told, const char *text)
{
    return memmem(told->bytes, told->len, text, strlen(text)) != NULL;
}

static enum lapse_code apply_for_code(struct store *store, struct command command, int64_t time_ms)
{
    uint64_t before = store_revision(store);
    struct store_outcome outcome = fixture_apply(store, command, time_ms);
    if (outcome.error.code != LAPSE_OK)
        expect_eq(store_revision(store), before, "a rejected command changes nothing");
    return outcome.error.code;
}

static struct grant terms_of(const char *resource, const char *action)
{
    struct grant terms = {.resource = text(resource), .n_actions = 1};
    terms.actions[0] = text(action);
    return terms;
}

static struct slice find_of(const struct store *store, const char *name, const struct grant *terms, int64_t now_ms)
{
    return eligibility_find(store, &(struct principal){.name = text(name)}, terms, now_ms, NULL);
}

static bool finds_eligibility(const struct store *store, const char *principal, const char *resource, const char *name)
{
    struct grant terms = terms_of(resource, "read");
    return slice_equal(find_of(store, principal, &terms, store_time_ms(store)), text(name));
}

static struct store *copy_of(struct store *store)
{
    struct lapse_error error = {0};
    struct buf bytes = fixture_snapshot(store, 10000);
    struct store *copy = fixture_restore(buf_slice(&bytes), 10000, NULL, &error);
    expect_not_null(copy, "%s", error.message);
    buf_free(&bytes);
    expect(fixture_same_digest(store, copy));
    return copy;
}

Test(store_eligibility, an_operator_creates_an_eligibility_and_its_event_shows_it)
{
    struct store *store = fixture_store(NULL);
    struct told told = {0};
    struct store_outcome outcome = apply_and_record(store, put_command("orders", "user:dev1", "db/prod/*"), T0, &told);
    expect_eq(outcome.error.code, LAPSE_OK, "%s", outcome.error.message);
    expect_eq(told.n[STORE_EVENT_ELIGIBILITY_PUT], 1);
    struct eligibility shown;
    lapse_result result = eligibility_decode(slice_of(told.bytes, told.len), true, &shown, NULL);
    expect(lapse_is_ok(result));
    expect(slice_equal(shown.put_by, text("user:ops")));
    expect_eq(shown.put_ms, T0);
    expect_eq(shown.revision, outcome.revision);
    expect_eq(shown.expires_ms, END);
    expect(slice_equal(find_stored(store, "orders")->member, text("user:dev1")));
    expect_eq(store_next_due_ms(store), END);
    store_free(store);
}

Test(store_eligibility, only_operators_change_eligibilities)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, put_command("orders", "user:dev1", "db/*"), T0);
    fixture_must(store, campaign_command("q1", T0 + DAY_MS), T0);
    struct command commands[] = {put_command("other", "user:dev2", "db/*"),
                                 named_command(COMMAND_REMOVE_ELIGIBILITY, "orders"), certify_command("orders", END),
                                 campaign_command("q2", T0 + DAY_MS), named_command(COMMAND_CLOSE_CAMPAIGN, "q1")};
    for (size_t i = 0; i < ARRAY_LEN(commands); i++) {
        commands[i].principal = text("user:app1");
        expect_eq(apply_for_code(store, commands[i], T0), LAPSE_PERMISSION_DENIED, "command %zu", i);
    }
    store_free(store);
}

Test(store_eligibility, an_expiry_is_required_and_is_at_most_a_year_away)
{
    struct store *store = fixture_store(NULL);
    struct eligibility e = eligibility_of("orders", "user:dev1", "db/*");
    e.expires_ms = 0;
    expect_eq(apply_for_code(store, put_of(&e), T0), LAPSE_INVALID_ARGUMENT);
    e.expires_ms = T0;
    expect_eq(apply_for_code(store, put_of(&e), T0), LAPSE_OUT_OF_RANGE);
    e.expires_ms = T0 + LIMIT_ELIGIBILITY_MS_MAX + 1;
    expect_eq(apply_for_code(store, put_of(&e), T0), LAPSE_OUT_OF_RANGE);
    e.expires_ms--;
    expect_eq(apply_for_code(store, put_of(&e), T0), LAPSE_OK);
    expect_eq(apply_for_code(store, certify_command("orders", 0), T0), LAPSE_INVALID_ARGUMENT);
    expect_eq(apply_for_code(store, certify_command("orders", T0), T0), LAPSE_OUT_OF_RANGE);
    expect_eq(apply_for_code(store, certify_command("orders", T0 + LIMIT_ELIGIBILITY_MS_MAX + 1), T0),
              LAPSE_OUT_OF_RANGE);
    store_free(store);
}

static enum lapse_code code_of(struct store *store, struct eligibility e)
{
    return apply_for_code(store, put_of(&e), T0);
}

Test(store_eligibility, a_relative_expiry_uses_cluster_time)
{
    struct store *store = fixture_store(NULL);
    struct eligibility e = eligibility_of("orders", "user:dev1", "db/prod/orders");
    e.expires_ms = -DAY_MS;
    fixture_must(store, put_of(&e), T0 + 5);
    expect_eq(find_stored(store, "orders")->expires_ms, T0 + 5 + DAY_MS);
    fixture_must(store, certify_command("orders", -2 * DAY_MS), T0 + 6);
    expect_eq(find_stored(store, "orders")->expires_ms, T0 + 6 + 2 * DAY_MS);
    fixture_must(store, campaign_command("quarter", -DAY_MS), T0 + 7);
    expect_eq(kept_campaign(store, "quarter")->due_ms, T0 + 7 + DAY_MS);
    store_free(store);
}

Test(store_eligibility, invalid_fields_are_rejected_by_name)
{
    struct store *store = fixture_store(NULL);
    const struct eligibility good = eligibility_of("orders", "user:dev1", "db/*");
    struct eligibility e = good;
    e.name = text("a b");
    expect_eq(code_of(store, e), LAPSE_INVALID_ARGUMENT);
    e = good, e.name = (struct slice){0};
    expect_eq(code_of(store, e), LAPSE_INVALID_ARGUMENT);
    e = good, e.member = text("*");
    expect_eq(code_of(store, e), LAPSE_INVALID_ARGUMENT);
    e = good, e.n_resources = 0;
    expect_eq(code_of(store, e), LAPSE_INVALID_ARGUMENT);
    e = good, e.resources[0] = text("db//x");
    expect_eq(code_of(store, e), LAPSE_INVALID_ARGUMENT);
    e = good, e.n_actions = 1, e.actions[0] = text("Read");
    expect_eq(code_of(store, e), LAPSE_INVALID_ARGUMENT);
    e = good, e.reason = (struct slice){0};
    expect_eq(code_of(store, e), LAPSE_INVALID_ARGUMENT);
    e = good, e.put_by = text("user:ops");
    expect_eq(code_of(store, e), LAPSE_INVALID_ARGUMENT, "that is the store's");
    e = good, e.ended = text("EXPIRED");
    expect_eq(code_of(store, e), LAPSE_INVALID_ARGUMENT);
    expect_eq(code_of(store, good), LAPSE_OK);
    store_free(store);
}

Test(store_eligibility, malformed_bytes_are_rejected)
{
    struct store *store = fixture_store(NULL);
    struct eligibility e = eligibility_of("orders", "user:dev1", "db/*");
    struct command command = put_of(&e);
    uint8_t bytes[512];
    size_t len = command.put_eligibility.eligibility.len;
    memcpy(bytes, command.put_eligibility.eligibility.data, len);
    command.put_eligibility.eligibility = slice_of(bytes, len - 1);
    expect_eq(apply_for_code(store, command, T0), LAPSE_INVALID_ARGUMENT, "cut off");
    memcpy(bytes + len, "\x7a\x01x", 3); /* field 15 */
    command.put_eligibility.eligibility = slice_of(bytes, len + 3);
    expect_eq(apply_for_code(store, command, T0), LAPSE_INVALID_ARGUMENT, "unknown");
    memcpy(bytes + len, "\x0a\x01x", 3); /* a second name */
    expect_eq(apply_for_code(store, command, T0), LAPSE_INVALID_ARGUMENT, "out of order");
    command.put_eligibility.eligibility = (struct slice){0};
    expect_eq(apply_for_code(store, command, T0), LAPSE_INVALID_ARGUMENT, "nothing");
    store_free(store);
}

Test(store_eligibility, a_request_finds_an_eligibility_by_the_member_and_by_prefixes)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, put_command("exact", "user:dev1", "db/prod/*"), T0);
    fixture_must(store, put_command("domain", "user:dev2", "db/prod/*"), T0);
    fixture_must(store, put_command("people", "user:o*", "db/prod/*"), T0);
    fixture_must(store, put_command("short", "user:aud*", "db/prod/*"), T0);
    fixture_must(store, put_command("hosts", "spiffe://example.org/workload/*", "db/prod/*"), T0);
    fixture_must(store, put_command("any", "s*", "any/*"), T0);
    expect(finds_eligibility(store, "user:dev1", "db/prod/orders", "exact"));
    expect(finds_eligibility(store, "user:dev1", "db/prod/orders", "exact"));
    expect(finds_eligibility(store, "user:dev2", "db/prod/orders", "domain"));
    expect(finds_eligibility(store, "user:dev2", "db/prod/orders", "domain"));
    expect(finds_eligibility(store, "user:oncall", "db/prod/orders", "people"));
    expect(finds_eligibility(store, "user:auditor", "db/prod/orders", "short"));
    expect(finds_eligibility(store, "spiffe://example.org/workload/proxy1", "db/prod/orders", "hosts"));
    expect(finds_eligibility(store, "spiffe://example.org/workload/proxy1", "any/x", "any"));
    expect(finds_eligibility(store, "user:visitor", "db/prod/orders", ""));
    expect(finds_eligibility(store, "user:dev10", "db/prod/orders", ""));
    store_free(store);
}

Test(store_eligibility, an_eligibility_must_cover_the_whole_resource_and_all_actions)
{
    struct store *store = fixture_store(NULL);
    struct eligibility e = eligibility_of("orders", "user:dev1", "db/prod/orders");
    e.resources[e.n_resources++] = text("web/*");
    e.actions[e.n_actions++] = text("read");
    e.actions[e.n_actions++] = text("connect");
    fixture_must(store, put_of(&e), T0);
    struct grant terms = terms_of("web/shop/*", "connect");
    expect(slice_equal(find_of(store, "user:dev1", &terms, T0), text("orders")));
    terms.actions[terms.n_actions++] = text("write");
    expect_eq(find_of(store, "user:dev1", &terms, T0).len, 0, "not all of its actions");
    expect(finds_eligibility(store, "user:dev1", "db/prod/orders", "orders"));
    expect(finds_eligibility(store, "user:dev1", "db/prod/*", ""), "the resource is wider than the eligibility");
    store_free(store);
}

Test(store_eligibility, the_first_match_by_name_is_used_regardless_of_creation_order)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, put_command("c", "user:dev1", "db/*"), T0);
    fixture_must(store, put_command("a", "user:d*", "db/*"), T0);
    fixture_must(store, put_command("b", "user:dev1", "db/*"), T0);
    expect(finds_eligibility(store, "user:dev1", "db/x", "a"));
    fixture_must(store, named_command(COMMAND_REMOVE_ELIGIBILITY, "a"), T0);
    expect(finds_eligibility(store, "user:dev1", "db/x", "b"));
    struct store *copy = copy_of(store);
    expect(finds_eligibility(copy, "user:dev1", "db/x", "b"));
    store_free(copy);
    store_free(store);
}

Test(store_eligibility, a_use_is_counted_without_an_event)
{
    struct store *store = fixture_store(NULL);
    struct store_outcome outcome = {0};
    struct command command = fixture_request(1);
    struct apply apply = {store, &command, T0 + 5, NULL, NULL, &outcome};
    fixture_must(store, put_command("orders", "user:dev1", "db/*"), T0);
    uint64_t before = store_revision(store);
    struct store *other = copy_of(store);
    eligibility_used(&apply, text("orders"));
    eligibility_used(&apply, text("orders"));
    expect_eq(find_stored(store, "orders")->uses, 2);
    expect_eq(find_stored(store, "orders")->used_ms, T0 + 5);
    expect_eq(store_revision(store), before);
    expect_not(fixture_same_digest(store, other), "it is state");
    expect(finds_eligibility(store, "user:dev1", "db/x", "orders"));
    store_free(copy_of(store));
    store_free(other);
    store_free(store);
}

Test(store_eligibility, an_eligibility_expires_by_the_clock_even_before_its_event)
{
    struct store *store = fixture_store(NULL);
    struct told told = {0};
    fixture_must(store, put_command("orders", "user:dev1", "db/*"), T0);
    struct grant terms = terms_of("db/x", "read");
    expect_gt(find_of(store, "user:dev1", &terms, END - 1).len, 0);
    expect_eq(find_of(store, "user:dev1", &terms, END).len, 0);
    expect_eq(apply_for_code(store, certify_command("orders", END + DAY_MS), END), LAPSE_FAILED_PRECONDITION,
              "too late");
    expect_eq(apply_for_code(store, named_command(COMMAND_REMOVE_ELIGIBILITY, "orders"), END),
              LAPSE_FAILED_PRECONDITION);
    (void)apply_and_record(store, fixture_advance(10), END, &told);
    expect_eq(told.n[STORE_EVENT_ELIGIBILITY_ENDED], 1);
    expect(told_text(&told, "EXPIRED"));
    expect_null(find_stored(store, "orders"));
    expect_eq(store_next_due_ms(store), T0 + LIMIT_ROLE_EXPIRY_MS_DEFAULT, "only the role bindings expire");
    store_free(store);
}

Test(store_eligibility, removal_records_the_reason)
{
    struct store *store = fixture_store(NULL);
    struct told told = {0};
    struct command command = named_command(COMMAND_REMOVE_ELIGIBILITY, "orders");
    command.remove_eligibility.reason = text("moved to another team");
    expect_eq(apply_for_code(store, command, T0), LAPSE_NOT_FOUND);
    fixture_must(store, put_command("orders", "user:dev1", "db/*"), T0);
    expect_eq(apply_and_record(store, command, T0, &told).error.code, LAPSE_OK);
    expect(told_text(&told, "REMOVED"));
    expect(told_text(&told, "moved to another team"));
    expect(finds_eligibility(store, "user:dev1", "db/x", ""));
    store_free(store);
}

static void second_operator(struct store *store, const char *member)
{
    struct command command = {
        .type = COMMAND_SET_ROLES, .principal = text("user:ops"), .set_roles.roles = ROLE_OPERATOR};
    command.set_roles.member = text(member);
    fixture_must(store, command, T0);
}

Test(store_eligibility, certifying_extends_the_expiry_and_records_the_certifier)
{
    struct store *store = fixture_store(NULL);
    struct told told = {0};
    fixture_must(store, put_command("orders", "user:dev1", "db/*"), T0);
    struct command command = certify_command("orders", END + DAY_MS);
    command.certify_eligibility.reason = text("still on call");
    expect_eq(apply_and_record(store, command, T0 + DAY_MS, &told).error.code, LAPSE_OK);
    expect_eq(told.n[STORE_EVENT_ELIGIBILITY_CERTIFIED], 1);
    const struct eligibility *e = find_stored(store, "orders");
    expect_eq(e->expires_ms, END + DAY_MS);
    expect_eq(e->certified_ms, T0 + DAY_MS);
    expect(slice_equal(e->certified_by, text("user:ops")));
    expect(slice_equal(e->reason, text("still on call")));
    expect_eq(store_next_due_ms(store), END + DAY_MS);
    fixture_must(store, certify_command("orders", T0 + 2 * DAY_MS), T0 + DAY_MS);
    expect_eq(find_stored(store, "orders")->expires_ms, T0 + 2 * DAY_MS, "an earlier end is one, too");
    expect_eq(apply_for_code(store, certify_command("other", END), T0 + DAY_MS), LAPSE_NOT_FOUND);
    store_free(store);
}

Test(store_eligibility, a_user_cannot_certify_or_extend_their_own_eligibility_under_any_name)
{
    struct store *store = fixture_store(NULL);
    second_operator(store, "user:ops2");
    struct command own = put_command("own", "user:ops", "db/*");
    expect_eq(apply_for_code(store, own, T0), LAPSE_PERMISSION_DENIED, "put for oneself under another name");
    own = put_command("own", "user:ops", "db/*");
    own.principal = text("user:ops2");
    fixture_must(store, own, T0);
    fixture_must(store, put_command("all", "user:*", "db/*"), T0);
    expect_eq(apply_for_code(store, certify_command("own", END + 1), T0), LAPSE_PERMISSION_DENIED);
    expect_eq(apply_for_code(store, certify_command("all", END + 1), T0), LAPSE_PERMISSION_DENIED,
              "a prefix takes them in");
    struct eligibility e = eligibility_of("all", "user:*", "db/*");
    e.expires_ms = END + 1;
    expect_eq(apply_for_code(store, put_of(&e), T0), LAPSE_PERMISSION_DENIED, "a replacement is rejected too");
    e = eligibility_of("own", "user:o*", "db/*");
    e.expires_ms = END + 1;
    expect_eq(apply_for_code(store, put_of(&e), T0), LAPSE_PERMISSION_DENIED);
    e.expires_ms = END - 1;
    expect_eq(apply_for_code(store, put_of(&e), T0), LAPSE_OK, "an earlier end is no gain");
    struct command other = certify_command("own", END + 1);
    other.principal = text("user:ops2");
    expect_eq(apply_for_code(store, other, T0), LAPSE_PERMISSION_DENIED, "user:o* takes in ops2 as well");
    store_free(store);
}

Test(store_eligibility, a_user_cannot_make_themselves_eligible)
{
    struct store *store = fixture_store(NULL);
    second_operator(store, "user:boss");
    fixture_must(store, put_command("all", "user:op*", "db/*"), T0);
    expect(finds_eligibility(store, "user:ops", "db/x", ""), "a prefix that takes in oneself is no way around");
    expect(finds_eligibility(store, "user:ops", "db/x", ""));
    expect(finds_eligibility(store, "user:op2", "db/x", "all"), "others have it");
    struct command other = certify_command("all", END);
    other.principal = text("user:boss");
    fixture_must(store, other, T0);
    expect(finds_eligibility(store, "user:ops", "db/x", "all"), "another user has certified it");
    fixture_must(store, campaign_command("q1", T0 + DAY_MS), T0);
    fixture_must(store, put_command("all", "user:op*", "db/*"), T0 + 1);
    expect(finds_eligibility(store, "user:ops", "db/x", ""), "putting it again does not exempt it from a campaign");
    store_free(store);
}

Test(store_eligibility, a_second_put_replaces_the_eligibility_and_clears_its_owner)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, put_command("orders", "user:dev1", "db/*"), T0);
    fixture_must(store, put_command("orders", "user:dev2", "db/*"), T0);
    expect(finds_eligibility(store, "user:dev1", "db/x", ""));
    expect(finds_eligibility(store, "user:dev2", "db/x", "orders"));
    struct store_counts counts;
    store_counts(store, &counts);
    expect_eq(counts.objects[OBJECT_ELIGIBILITY], 1);
    store_free(store);
}

Test(store_eligibility, eligibilities_per_member_are_limited_across_all_names)
{
    struct store *store = fixture_store(NULL);
    char name[32];
    for (uint32_t i = 0; i < LIMIT_ELIGIBILITIES_PER_MEMBER; i++) {
        snprintf(name, sizeof name, "e%u", i);
        fixture_must(store, put_command(name, i % 2 ? "user:dev1" : "user:dev1", "db/*"), T0);
    }
    expect_eq(apply_for_code(store, put_command("more", "user:dev1", "db/*"), T0), LAPSE_RESOURCE_EXHAUSTED);
    expect_eq(apply_for_code(store, put_command("e7", "user:dev1", "web/*"), T0), LAPSE_OK, "one of them replaced");
    expect_eq(apply_for_code(store, put_command("more", "user:dev2", "db/*"), T0), LAPSE_OK);
    store_free(store);
}

Test(store_eligibility, an_offboarding_removes_all_eligibilities_of_only_that_member)
{
    struct store *store = fixture_store(NULL);
    struct told told = {0};
    struct store_outcome outcome = {0};
    struct command command = {
        .type = COMMAND_OFFBOARD, .principal = text("user:ops"), .offboard.reason = text("has left")};
    struct apply apply = {store, &command, T0, on_event, &told, &outcome};
    fixture_must(store, put_command("a", "user:dev1", "web/*"), T0);
    fixture_must(store, put_command("z", "user:dev1", "db/*"), T0);
    fixture_must(store, put_command("m", "user:dev1", "host/*"), T0);
    fixture_must(store, put_command("team", "user:dev*", "db/*"), T0);
    expect_eq(eligibility_remove_all(&apply, text("user:dev1")), 3);
    expect_eq(told.n[STORE_EVENT_ELIGIBILITY_ENDED], 3);
    expect(told_text(&told, "OFFBOARDED"));
    expect(told_text(&told, "db/*"), "in the order of names: the last one is z");
    expect_null(find_stored(store, "z"));
    expect_null(find_stored(store, "a"));
    expect_not_null(find_stored(store, "team"));
    expect_eq(eligibility_remove_all(&apply, text("user:dev1")), 0);
    store_free(store);
}

/* --- campaigns ---------------------------------------------------------------------------------------------------- */

static struct store *store_with_campaign(void)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, put_command("a", "user:dev1", "db/prod/orders"), T0);
    fixture_must(store, put_command("b", "user:dev2", "db/*"), T0);
    fixture_must(store, put_command("c", "user:dev3", "web/*"), T0);
    struct campaign campaign = {
        .name = text("q1"), .n_resources = 1, .due_ms = T0 + 10 * DAY_MS, .reason = text("every quarter")};
    campaign.resources[0] = text("db/prod/*");
    fixture_must(store, start_of(&campaign), T0 + DAY_MS);
    return store;
}

Test(store_campaigns, uncertified_items_in_scope_expire)
{
    struct store *store = store_with_campaign();
    struct told told = {0};
    int64_t due = T0 + 10 * DAY_MS;
    expect_eq(kept_campaign(store, "q1")->items, 2);
    fixture_must(store, certify_command("a", END), T0 + 2 * DAY_MS);
    fixture_must(store, put_command("late", "user:dev4", "db/*"), T0 + 2 * DAY_MS);
    expect_eq(store_next_due_ms(store), due);
    expect(finds_eligibility(store, "user:dev2", "db/x", "b"));
    (void)apply_and_record(store, fixture_advance(100), due, &told);
    expect_eq(told.n[STORE_EVENT_ELIGIBILITY_ENDED], 1);
    expect_eq(told.n[STORE_EVENT_CAMPAIGN_ENDED], 1);
    expect_eq(told.last, STORE_EVENT_CAMPAIGN_ENDED);
    struct campaign last;
    lapse_result result = campaign_decode(slice_of(told.bytes, told.len), true, &last, NULL);
    expect(lapse_is_ok(result));
    expect_eq(last.items, 2);
    expect_eq(last.uncertified, 1);
    expect_not_null(find_stored(store, "a"), "certified");
    expect_null(find_stored(store, "b"));
    expect_not_null(find_stored(store, "c"), "out of scope");
    expect_not_null(find_stored(store, "late"), "put after it began");
    expect_null(kept_campaign(store, "q1"));
    store_free(store);
}

Test(store_campaigns, the_deadline_applies_by_the_clock_even_before_its_events)
{
    struct store *store = store_with_campaign();
    struct grant terms = terms_of("db/x", "read");
    int64_t due = T0 + 10 * DAY_MS;
    expect_gt(find_of(store, "user:dev2", &terms, due - 1).len, 0);
    expect_eq(find_of(store, "user:dev2", &terms, due).len, 0);
    expect_eq(apply_for_code(store, certify_command("b", END), due), LAPSE_FAILED_PRECONDITION);
    expect_eq(apply_for_code(store, certify_command("c", END), due), LAPSE_OK, "not in its scope");
    store_free(store);
}

Test(store_campaigns, closing_a_campaign_early_keeps_the_remaining_items)
{
    struct store *store = store_with_campaign();
    struct told told = {0};
    struct command command = named_command(COMMAND_CLOSE_CAMPAIGN, "q1");
    command.close_campaign.reason = text("begun by mistake");
    expect_eq(apply_and_record(store, command, T0 + 2 * DAY_MS, &told).error.code, LAPSE_OK);
    expect_eq(told.n[STORE_EVENT_CAMPAIGN_ENDED], 1);
    expect(told_text(&told, "begun by mistake"));
    expect_eq(apply_for_code(store, command, T0 + 2 * DAY_MS), LAPSE_NOT_FOUND);
    (void)apply_and_record(store, fixture_advance(100), T0 + 10 * DAY_MS, &told);
    expect_eq(told.n[STORE_EVENT_ELIGIBILITY_ENDED], 0);
    expect_not_null(find_stored(store, "b"));
    store_free(store);
}

Test(store_campaigns, members_restrict_a_campaign_and_a_prefix_must_be_fully_covered)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, put_command("dev1", "user:dev1", "db/*"), T0);
    fixture_must(store, put_command("team", "user:dev*", "db/*"), T0);
    fixture_must(store, put_command("everybody", "user:*", "db/*"), T0);
    struct campaign campaign = {.name = text("one"), .n_members = 1, .due_ms = T0 + DAY_MS};
    campaign.members[0] = text("user:dev1");
    fixture_must(store, start_of(&campaign), T0);
    expect_eq(kept_campaign(store, "one")->items, 1, "prefixes are others' as well");
    campaign.name = text("many");
    campaign.members[0] = text("user:dev*");
    fixture_must(store, start_of(&campaign), T0);
    expect_eq(kept_campaign(store, "many")->items, 2);
    store_free(store);
}

Test(store_campaigns, invalid_campaigns_are_rejected)
{
    struct store *store = store_with_campaign();
    struct campaign c = {.name = text("q2"), .due_ms = T0 + 20 * DAY_MS};
    expect_eq(apply_for_code(store, campaign_command("q1", T0 + 20 * DAY_MS), T0 + DAY_MS), LAPSE_ALREADY_EXISTS);
    expect_eq(apply_for_code(store, campaign_command("q2", T0 + DAY_MS), T0 + DAY_MS), LAPSE_OUT_OF_RANGE);
    expect_eq(apply_for_code(store, campaign_command("q2", T0 + 2 * LIMIT_ELIGIBILITY_MS_MAX), T0 + DAY_MS),
              LAPSE_OUT_OF_RANGE);
    expect_eq(apply_for_code(store, campaign_command("q2", 0), T0 + DAY_MS), LAPSE_INVALID_ARGUMENT);
    expect_eq(apply_for_code(store, campaign_command("q/2", T0 + 20 * DAY_MS), T0 + DAY_MS), LAPSE_INVALID_ARGUMENT);
    c.items = 3;
    expect_eq(apply_for_code(store, start_of(&c), T0 + DAY_MS), LAPSE_INVALID_ARGUMENT, "that is the store's");
    expect_eq(apply_for_code(store, campaign_command("q2", T0 + 20 * DAY_MS), T0 + DAY_MS), LAPSE_OK);
    store_free(store);
}

/* --- many --------------------------------------------------------------------------------------------------------- */

#define MANY 5000u

static void put_many(struct store *store, uint32_t n)
{
    char name[32], member[32];
    for (uint32_t i = 0; i < n; i++) {
        snprintf(name, sizeof name, "e%05u", i);
        snprintf(member, sizeof member, "user:dev%u", i);
        fixture_must(store, put_command(name, member, "db/*"), T0);
    }
}

Test(store_campaigns, many_items_expire_in_slices_and_a_restored_store_continues_identically)
{
    struct store *store = fixture_store(NULL);
    int64_t due = T0 + DAY_MS;
    put_many(store, MANY);
    fixture_must(store, campaign_command("all", due), T0);
    fixture_must(store, certify_command("e00001", END), T0);
    fixture_must(store, certify_command("e04999", END), T0);
    struct told told = {0};
    (void)apply_and_record(store, fixture_advance(UINT32_MAX), due, &told);
    expect_eq(told.n[STORE_EVENT_ELIGIBILITY_ENDED], LIMIT_ADVANCE_BATCH);
    expect_eq(store_next_due_ms(store), due, "more is due at once");
    expect_eq(kept_campaign(store, "all")->uncertified, LIMIT_ADVANCE_BATCH);
    struct store *copy = copy_of(store);
    for (struct store *one = store; one != NULL; one = one == store ? copy : NULL) {
        memset(&told, 0, sizeof told);
        while (store_next_due_ms(one) <= due)
            (void)apply_and_record(one, fixture_advance(UINT32_MAX), due, &told);
        expect_eq(told.n[STORE_EVENT_ELIGIBILITY_ENDED], MANY - LIMIT_ADVANCE_BATCH - 2);
        expect_eq(told.n[STORE_EVENT_CAMPAIGN_ENDED], 1);
    }
    expect(fixture_same_digest(store, copy));
    expect_not_null(find_stored(store, "e00001"));
    expect_not_null(find_stored(store, "e04999"));
    store_free(copy);
    store_free(store);
}

/* A campaign is processed in batches. An eligibility that is put, certified or removed between two batches must neither
 * expire nor cause another eligibility to be skipped. */
Test(store_campaigns, changes_between_slices_skip_nothing)
{
    struct store *store = fixture_store(NULL);
    int64_t due = T0 + DAY_MS;
    put_many(store, 40);
    fixture_must(store, certify_command("e00000", END), T0);
    fixture_must(store, campaign_command("all", due), T0);
    fixture_must(store, certify_command("e00005", END), T0 + 1);
    (void)fixture_apply(store, fixture_advance(10), due);
    fixture_must(store, put_command("a-new", "user:new1", "db/*"), due);
    fixture_must(store, named_command(COMMAND_REMOVE_ELIGIBILITY, "e00005"), due);
    fixture_must(store, put_command("e00003", "user:new2", "db/*"), due);
    struct store *copy = copy_of(store);
    for (struct store *one = store; one != NULL; one = one == store ? copy : NULL)
        while (store_next_due_ms(one) <= due)
            (void)fixture_apply(one, fixture_advance(7), due);
    struct store_counts counts;
    store_counts(store, &counts);
    expect_eq(counts.objects[OBJECT_ELIGIBILITY], 2);
    expect_not_null(find_stored(store, "a-new"));
    expect_not_null(find_stored(store, "e00003"));
    expect(fixture_same_digest(store, copy));
    store_free(copy);
    store_free(store);
}

/* Compares the index with a linear search after random changes, with restores in between. */
Test(store_eligibility, the_index_agrees_with_a_full_scan)
{
    static const char *const members[] = {"user:dev1",
                                          "user:dev*",
                                          "user:d*",
                                          "user:dev1",
                                          "user:d*",
                                          "spiffe://b/*",
                                          "user:dev2",
                                          "spiffe:*",
                                          "s*",
                                          "workload:x",
                                          "spiffe://a/workload/x",
                                          "u*"};
    static const char *const principals[] = {"user:dev1",
                                             "user:dev2",
                                             "user:dev1",
                                             "user:dev1",
                                             "user:dev2",
                                             "workload:x",
                                             "spiffe://a/workload/x",
                                             "spiffe://b/workload/y",
                                             "other"};
    struct store *store = fixture_store(NULL);
    struct fixture_random random = {7};
    for (int round = 0; round < 300; round++) {
        char name[8];
        snprintf(name, sizeof name, "n%u", fixture_pick(&random, 12));
        if (fixture_pick(&random, 3) == 0)
            (void)fixture_apply(store, named_command(COMMAND_REMOVE_ELIGIBILITY, name), T0);
        else
            fixture_must(store, put_command(name, members[fixture_pick(&random, ARRAY_LEN(members))], "db/*"), T0);
        for (size_t p = 0; p < ARRAY_LEN(principals); p++) {
            struct slice best = {0};
            const struct object *object;
            for (uint32_t i = 0; best.len == 0 && (object = store_object_at(store, OBJECT_ELIGIBILITY, i)); i++) {
                struct eligibility e;
                lapse_result result = eligibility_decode(object->value, true, &e, NULL);
                expect(lapse_is_ok(result));
                if (principal_matches(e.member, text(principals[p])))
                    best = object->name;
            }
            struct grant terms = terms_of("db/x", "read");
            struct slice found = find_of(store, principals[p], &terms, T0);
            expect(slice_equal(found, best), "round %d, %s: %.*s, not %.*s", round, principals[p], (int)found.len,
                   (const char *)found.data, (int)best.len, (const char *)best.data);
        }
        if (round % 50 == 49) {
            struct store *copy = copy_of(store);
            store_free(store);
            store = copy;
        }
    }
    store_free(store);
}

static int64_t now_microseconds(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

/* Advances until nothing is due. Returns the duration of the slowest command in microseconds. */
static int64_t advance_all(struct store *store, int64_t time_ms)
{
    int64_t worst = 0;
    while (store_next_due_ms(store) <= time_ms) {
        int64_t from = now_microseconds();
        (void)fixture_apply(store, fixture_advance(UINT32_MAX), time_ms);
        int64_t took = now_microseconds() - from;
        worst = took > worst ? took : worst;
    }
    return worst;
}

/* With LAPSE_MEASURE=1, uses the maximum number of eligibilities and prints timings. */
Test(store_eligibility, all_eligibilities_may_expire_at_once)
{
    uint32_t n = getenv("LAPSE_MEASURE") != NULL ? LIMIT_ELIGIBILITIES : 3000;
    struct store *store = fixture_store(NULL);
    struct grant terms = terms_of("db/x", "read");
    put_many(store, n);
    int64_t begin = now_microseconds();
    fixture_must(store, campaign_command("all", T0 + DAY_MS), T0);
    int64_t start_us = now_microseconds() - begin;
    begin = now_microseconds();
    for (int i = 0; i < 1000; i++)
        expect_gt(find_of(store, "user:dev17", &terms, T0).len, 0);
    int64_t find_ns = now_microseconds() - begin;
    int64_t lapse_us = advance_all(store, T0 + DAY_MS);
    put_many(store, n);
    int64_t expire_us = advance_all(store, END);
    struct store_counts counts;
    store_counts(store, &counts);
    expect_eq(counts.objects[OBJECT_ELIGIBILITY] + counts.objects[OBJECT_CAMPAIGN], 0);
    if (n == LIMIT_ELIGIBILITIES)
        fprintf(stderr, "%u: START %lld us, find %lld ns, the slowest ADVANCE: %lld us (lapse), %lld us (expire)\n", n,
                (long long)start_us, (long long)find_ns, (long long)lapse_us, (long long)expire_us);
    store_free(store);
}
