#include "base/check.h"
#include "proto/command/levels.h"
#include "proto/model.h"
#include "tests/unit/store/movers_fixture.h"
#include "tests/unit/store/admin_roles_fixture.h"
#include "tests/unit/store/random_commands.h"
#include "tests/unit/unit.h"

#define CHANGES(store, ...)                                                                                            \
    fixture_changes(store, (struct command[]){__VA_ARGS__}, ARRAY_LEN(((struct command[]){__VA_ARGS__})))

struct told {
    enum store_event_type types[64];
    uint32_t n;
    uint8_t bytes[4096];
    struct change_set set;
};

static void record_event(void *arg, const struct store_event *event)
{
    struct told *told = arg;
    if (told->n < ARRAY_LEN(told->types))
        told->types[told->n++] = event->type;
    if (event->type != STORE_EVENT_CHANGES_APPLIED)
        return;
    expect(event->changes.len <= sizeof told->bytes);
    memcpy(told->bytes, event->changes.data, event->changes.len);
    expect(change_set_read(slice_of(told->bytes, event->changes.len), &told->set));
}

static struct store_outcome apply_told(struct store *store, struct command command, struct told *told)
{
    struct store_outcome outcome;
    *told = (struct told){0};
    store_apply(store, &command, T0, record_event, told, &outcome);
    expect_eq(outcome.error.code, LAPSE_OK, "%s", outcome.error.message);
    return outcome;
}

static void expect_nothing(struct store *store, struct command command, enum lapse_code code, const char *words)
{
    const struct store_digest before = store_digest(store);
    expect_refused(store, command, code, words);
    const struct store_digest after = store_digest(store);
    expect_eq(memcmp(&before, &after, sizeof before), 0);
}

static struct command eligibility_command(const char *name, const char *member)
{
    return movers_eligibility(name, member, "web/*", T0 + DAY_MS);
}

static struct command domain_command(const char *name, bool own)
{
    struct command command = {.type = COMMAND_SET_LOCAL_DOMAIN,
                              .principal = slice_str("user:ops"),
                              .set_local_domain.domain = slice_str(name)};
    command.set_local_domain.add = own;
    return command;
}

/* Returns a command that applies a policy with one automatic rule and revoke_disallowed. */
static struct command ending_policy(const char *name, const char *resources)
{
    struct policy_rule rule = governed_rule("all", resources);
    const struct policy policy = {.name = slice_str(name), .rules = &rule, .n_rules = 1, .revoke_disallowed = true};
    struct command command = sent_by("user:ops", (struct command){.type = COMMAND_APPLY_POLICY});
    struct buf bytes;
    rule.automatic = true;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    expect(lapse_is_ok(policy_encode(&policy, &bytes)));
    command.apply_policy.policy = keep(&bytes);
    buf_free(&bytes);
    return command;
}

Test(store_change_sets, all_items_take_effect_and_one_event_records_the_actor_and_reason)
{
    static const enum store_event_type types[] = {STORE_EVENT_DOMAINS_CHANGED, STORE_EVENT_ISSUER_PUT,
                                                  STORE_EVENT_POLICY_APPLIED,  STORE_EVENT_ELIGIBILITY_PUT,
                                                  STORE_EVENT_ROLES_CHANGED,   STORE_EVENT_CHANGES_APPLIED};
    struct store *store = admin_roles_store();
    struct told told;
    const uint64_t before = store_revision(store);
    struct command command =
        CHANGES(store, domain_command("new.example", true), put_issuer("other"), ending_policy("p", "db/*"),
                eligibility_command("e", "user:dev1"), give_roles_until("user:aud", ROLE_AUDITOR, T0 + DAY_MS));
    command.key = fixture_key(1);
    const struct store_outcome outcome = apply_told(store, command, &told);
    expect(told.n == ARRAY_LEN(types) && memcmp(told.types, types, sizeof types) == 0);
    expect(outcome.revision == before + told.n && told.set.first_revision == before + 1 && told.set.n_items == 5);
    expect(slice_equal(told.set.reason, slice_str("reviewed")) &&
           slice_equal(told.set.source, slice_str("access@1f3c")));
    expect_eq(role_expiry_of(store, "user:aud").expires_ms, T0 + DAY_MS);
    expect(apply_told(store, command, &told).repeated && told.n == 0, "sent again, it does nothing");
    struct store *restored = restored_from(store);
    expect(fixture_same_digest(store, restored));
    store_free(restored);
    store_free(store);
}

Test(store_change_sets, a_rejected_item_rolls_back_the_earlier_ones)
{
    struct store *store = admin_roles_store();
    fixture_must(store, eligibility_command("old", "user:dev2"), T0);
    expect_nothing(store,
                   CHANGES(store, domain_command("new.example", true), ending_policy("test", "db/*"),
                           give_roles("user:app1", 0), movers_named(COMMAND_REMOVE_ELIGIBILITY, "old"),
                           eligibility_command("mine", "user:ops")),
                   LAPSE_PERMISSION_DENIED, "eligibility mine: you cannot make yourself eligible");
    expect_eq(store_local_domains(store)->len, 0);
    struct command request = fixture_request(1);
    request.request.terms.resource = slice_str("web/shop");
    fixture_must(store, request, T0); /* The old policy still applies. */
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"), T0);
    store_free(store);
}

Test(store_change_sets, the_expiry_of_the_first_operator_is_set_as_with_a_single_command)
{
    struct command init = {.type = COMMAND_INIT,
                           .init = {.epoch = 1, .feature_level = LEVEL_OLDEST, .cluster = slice_str("new")}};
    struct store *store = store_new(NULL);
    init.init.first_operator = slice_str("user:ops");
    fixture_must(store, init, T0);
    expect_nothing(store, CHANGES(store, give_roles("user:a", ROLE_AUDITOR), eligibility_command("mine", "user:ops")),
                   LAPSE_PERMISSION_DENIED, "you cannot make yourself eligible");
    fixture_must(store, CHANGES(store, give_roles("user:a", ROLE_AUDITOR), give_roles("user:b", ROLE_AUDITOR)), T0);
    expect_eq(role_expiry_of(store, "user:ops").expires_ms, T0 + LIMIT_ROLE_EXPIRY_MS_DEFAULT);
    store_free(store);
}

Test(store_change_sets, a_dry_run_reports_the_refusal_and_changes_nothing)
{
    struct store *store = admin_roles_store();
    struct store_outcome outcome;
    struct command command = CHANGES(store, eligibility_command("e", "user:dev1"));
    command.apply_changes.dry_run = 1;
    expect(!store_would_change(store, &command, T0, &outcome) && outcome.error.code == LAPSE_OK);
    expect_eq(fixture_must(store, command, T0).n_events, 0);
    command = CHANGES(store, eligibility_command("e", "user:ops"));
    command.apply_changes.dry_run = 1;
    expect_nothing(store, command, LAPSE_PERMISSION_DENIED, "you cannot make yourself eligible");
    store_free(store);
}

Test(store_change_sets, a_set_is_rejected_only_on_a_conflicting_change)
{
    for (int same = 0; same < 8; same++) {
        struct store *store = admin_roles_store();
        fixture_must(store, give_roles_until("user:aud", ROLE_AUDITOR, T0 + DAY_MS), T0);
        struct command command = CHANGES(store, domain_command("new.example", true), put_issuer("corp"),
                                         ending_policy("test", "db/*"), eligibility_command("e", "user:dev1"),
                                         give_roles("user:app1", 0), give_roles("user:aud", ROLE_APPROVER));
        const struct command meanwhile[] = {domain_command("new.example", true),
                                            put_issuer("corp"),
                                            ending_policy("test", "web/*"),
                                            eligibility_command("e", "user:dev2"),
                                            give_roles("user:app1", ROLE_AUDITOR),
                                            give_roles_until("user:aud", 0, T0 + 2 * DAY_MS),
                                            eligibility_command("other", "user:dev2"),
                                            give_roles("user:app2", ROLE_AUDITOR)};
        fixture_must(store, meanwhile[same], T0);
        command.domains_revision = store_local_domains(store)->revision;
        if (same < 6)
            expect_nothing(store, command, LAPSE_FAILED_PRECONDITION, "changed since it was read");
        else
            fixture_must(store, command, T0);
        store_free(store);
    }
}

Test(store_change_sets, a_set_cannot_lock_out_its_author_or_remove_the_last_policy)
{
    struct store *store = admin_roles_store();
    expect_nothing(store, CHANGES(store, give_roles("user:ops", 0)), LAPSE_FAILED_PRECONDITION, "the last operator");
    expect_nothing(store, CHANGES(store, give_roles("user:op2", ROLE_OPERATOR), give_roles("user:ops", 0)),
                   LAPSE_FAILED_PRECONDITION, "you would no longer be an operator");
    expect_nothing(store, CHANGES(store, movers_named(COMMAND_REMOVE_POLICY, "test")), LAPSE_FAILED_PRECONDITION,
                   "no policy would be left");
    fixture_must(store, CHANGES(store, movers_named(COMMAND_REMOVE_POLICY, "test"), ending_policy("p", "db/*")), T0);
    store_free(store);
}

Test(store_change_sets, an_item_needs_the_same_permission_as_the_single_command)
{
    struct store *store = admin_roles_store();
    expect_nothing(store, sent_by("user:app1", CHANGES(store, eligibility_command("e", "user:dev1"))),
                   LAPSE_PERMISSION_DENIED, "only an operator");
    expect_nothing(store, CHANGES(store, give_roles_until("user:ops", ROLE_OPERATOR, T0 + 366 * DAY_MS)),
                   LAPSE_PERMISSION_DENIED, "you cannot extend");
    fixture_must(store, request_role(1, "user:req1", ROLE_OPERATOR), T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"), T0);
    fixture_must(store, sent_by("user:req1", CHANGES(store, eligibility_command("e", "user:dev1"))), T0);
    expect_nothing(store,
                   sent_by("user:req1", CHANGES(store, eligibility_command("f", "user:dev1"),
                                                give_roles("user:req1", ROLE_OPERATOR))),
                   LAPSE_PERMISSION_DENIED, "temporary operator");
    fixture_must(store, give_roles("user:op2", ROLE_OPERATOR), T0);
    fixture_must(store, lock_on(LOCK_SUBJECT, "user:op2", 0), T0);
    expect_nothing(store, sent_by("user:op2", CHANGES(store, eligibility_command("g", "user:dev1"))),
                   LAPSE_PERMISSION_DENIED, "locked");
    fixture_must(store, give_roles("user:*", ROLE_OPERATOR), T0);
    expect_nothing(store,
                   sent_by("user:x@new.example",
                           CHANGES(store, domain_command("new.example", true), eligibility_command("h", "user:x"))),
                   LAPSE_FAILED_PRECONDITION, "your own name");
    store_free(store);
}

Test(store_change_sets, each_policy_that_ends_grants_names_its_barrier)
{
    struct store *store = movers_store(5, 2, DBA);
    struct told told;
    struct change_item item;
    struct barrier barrier;
    fixture_must(store, ending_policy("q", "k8s/*"), T0);
    fixture_must(store, movers_request(1, 0, "db/orders"), T0);
    fixture_must(store, movers_request(2, 1, "k8s/prod"), T0);
    struct command point = fixture_register("edge", 1, "*");
    fixture_must(store, point, T0);
    (void)apply_told(store, CHANGES(store, ending_policy("p", "db/test"), ending_policy("q", "k8s/test")), &told);
    expect(fixture_state(store, 1) == GRANT_REVOKED && fixture_state(store, 2) == GRANT_REVOKED);
    expect_eq(told.types[told.n - 1], STORE_EVENT_CHANGES_APPLIED);
    while (change_item_next(&told.set.items, &item))
        expect(store_barrier_get(store, item.barrier, &barrier) && barrier.grants == 1 && barrier.points == 1);
    store_free(store);
}

Test(store_change_sets, a_change_that_revokes_many_grants_is_held)
{
    struct store *store = movers_store(2, 4, DBA);
    for (uint32_t i = 0; i < 4; i++)
        fixture_must(store, movers_request(1 + i, i, "db/orders"), T0);
    fixture_must(store, CHANGES(store, ending_policy("p", "db/test")), T0);
    catch_up_to(store, T0);
    expect_eq(fixture_state(store, 1), GRANT_ACTIVE);
    fixture_must(store, movers_named(COMMAND_CONFIRM_HOLD, "policy:p"), T0);
    catch_up_to(store, T0);
    expect_eq(fixture_state(store, 1), GRANT_REVOKED);
    store_free(store);
}

Test(store_change_sets, a_malformed_set_is_rejected)
{
    static struct command many[LIMIT_CHANGE_ITEMS + 1];
    static char names[ARRAY_LEN(many)][16];
    struct store *store = admin_roles_store();
    expect_nothing(store, CHANGES(store, eligibility_command("e", "user:dev1"), eligibility_command("e", "user:dev2")),
                   LAPSE_INVALID_ARGUMENT, "item 2: an earlier item changes the same object");
    expect_nothing(store, CHANGES(store, eligibility_command("e", "user:dev1"), domain_command("new.example", true)),
                   LAPSE_INVALID_ARGUMENT, "new domains must come first");
    expect_nothing(store, CHANGES(store, give_roles("a*b", ROLE_REQUESTER)), LAPSE_INVALID_ARGUMENT, "roles of a*b: ");
    for (size_t i = 0; i < ARRAY_LEN(many); i++) {
        (void)snprintf(names[i], sizeof names[i], "user:n%zu", i);
        many[i] = give_roles(names[i], ROLE_REQUESTER);
    }
    expect_nothing(store, fixture_changes(store, many, ARRAY_LEN(many)), LAPSE_INVALID_ARGUMENT, "1 to 500 items");
    expect_eq(fixture_must(store, fixture_changes(store, many, LIMIT_CHANGE_ITEMS), T0).n_events, ARRAY_LEN(many));
    store_free(store);
}
