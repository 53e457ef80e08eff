/* Tests bearer tokens: which principals may set one, that it gives access only to its own grant, and that it ends with
 * the grant. */
#include <stdio.h>

#include "base/check.h"
#include "proto/grant/lock.h"
#include "store/grants/token_index.h"
#include "store/state/extra_approvals.h"
#include "tests/unit/store/governed_fixture.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

/* A substitute for the SHA-256 of a token. */
struct hash {
    uint8_t bytes[32];
};

static struct hash hash_of(uint64_t number)
{
    struct hash hash = {{0x5a}};
    memcpy(hash.bytes + 8, &number, sizeof number);
    return hash;
}

/* Returns the hash of token `number`. The bytes are valid for the next eight calls. */
static struct slice token_hash(uint64_t number)
{
    static struct hash hashes[8];
    static unsigned next;
    struct hash *hash = &hashes[next++ % 8];
    *hash = hash_of(number);
    return slice_of(hash->bytes, sizeof hash->bytes);
}

static struct command set_token(uint64_t grant, uint64_t number)
{
    struct command command = fixture_about(COMMAND_SET_TOKEN, grant, "user:req1");
    command.set_token.token_sha256 = token_hash(number);
    return command;
}

static void activate_grant(struct store *store, struct command request)
{
    fixture_must(store, request, T0);
    struct command approve = {
        .type = COMMAND_APPROVE, .principal = slice_str("user:app1"), .approve.grant = request.request.grant};
    fixture_must(store, approve, T0);
}

static struct store *store_with_grant(void)
{
    struct store *store = fixture_store(NULL);
    activate_grant(store, fixture_request(1));
    return store;
}

static enum lapse_code apply_for_code(struct store *store, struct command command)
{
    uint64_t before = store_revision(store);
    struct store_digest digest = store_digest(store);
    struct store_outcome outcome = fixture_apply(store, command, T0);
    if (outcome.error.code != LAPSE_OK) {
        struct store_digest after = store_digest(store);
        expect_eq(store_revision(store), before);
        expect_eq(memcmp(&digest, &after, sizeof digest), 0, "a rejected command changes nothing");
    }
    return outcome.error.code;
}

static struct grant_query token_query(uint64_t number)
{
    return (struct grant_query){
        .resource = slice_str("db/prod/orders"), .action = slice_str("read"), .token_sha256 = token_hash(number)};
}

static enum grant_verdict check_verdict(const struct store *store, struct grant_query query, int64_t now_ms)
{
    struct grant grant;
    bool found;
    return store_check(store, &query, now_ms, &grant, &found);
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

struct told {
    uint32_t n_events, type;
    struct hash hash;
};

static void on_event(void *arg, const struct store_event *event)
{
    struct told *told = arg;
    told->n_events++;
    told->type = event->type;
    if (event->grant != NULL && event->grant->token_sha256.len == sizeof told->hash.bytes)
        memcpy(told->hash.bytes, event->grant->token_sha256.data, sizeof told->hash.bytes);
}

Test(store_tokens, the_requester_or_subject_sets_a_token_and_the_event_shows_its_hash)
{
    struct store *store = store_with_grant();
    struct told told = {0};
    struct store_outcome outcome;
    struct command command = set_token(1, 7);
    command.principal = slice_str("user:dev1"); /* the subject's other name */
    store_apply(store, &command, T0, on_event, &told, &outcome);
    expect_eq(outcome.error.code, LAPSE_OK, "%s", outcome.error.message);
    expect_eq(told.n_events, 1);
    expect_eq(told.type, STORE_EVENT_TOKEN_SET);
    struct hash expected = hash_of(7);
    expect_eq(memcmp(told.hash.bytes, expected.bytes, sizeof expected.bytes), 0);
    expect_eq(fixture_state(store, 1), GRANT_ACTIVE);
    store_free(store);
}

Test(store_tokens, the_presenter_acts_as_the_subject_within_the_limits_of_the_grant)
{
    struct store *store = store_with_grant();
    fixture_must(store, set_token(1, 7), T0);
    struct grant_query query = token_query(7);
    expect_eq(check_verdict(store, query, T0), GRANT_ALLOWS);
    query.subject = slice_str("user:dev1");
    expect_eq(check_verdict(store, query, T0), GRANT_ALLOWS);
    query.subject = slice_str("user:dev2");
    expect_eq(check_verdict(store, query, T0), GRANT_OTHER_SUBJECT);
    query = token_query(7);
    query.resource = slice_str("db/prod/users");
    expect_eq(check_verdict(store, query, T0), GRANT_OTHER_RESOURCE);
    query = token_query(7);
    query.action = slice_str("write");
    expect_eq(check_verdict(store, query, T0), GRANT_OTHER_ACTION);
    expect_eq(check_verdict(store, token_query(8), T0), GRANT_NOT_ACTIVE, "an unknown token");
    expect_eq(check_verdict(store, token_query(7), T0 + 60000), GRANT_PAST_DEADLINE);
    store_free(store);
}

Test(store_tokens, a_token_is_invalid_while_a_requester_who_may_hold_it_is_locked)
{
    struct store *store = store_with_grant();
    const struct lock lock = {
        .kind = LOCK_SUBJECT, .target = slice_str("user:req1"), .reason = slice_str("stolen laptop")};
    struct buf value;
    fixture_must(store, set_token(1, 7), T0);
    buf_init(&value, 1000);
    expect(lapse_is_ok(lock_encode(&lock, &value)));
    fixture_must(
        store,
        (struct command){.type = COMMAND_LOCK, .principal = slice_str("user:ops"), .lock.lock = buf_slice(&value)}, T0);
    expect_eq(check_verdict(store, token_query(7), T0), GRANT_LOCKED);
    struct grant_query query = token_query(7);
    query.token_sha256 = (struct slice){0};
    query.subject = slice_str("user:dev1");
    expect_eq(check_verdict(store, query, T0), GRANT_ALLOWS, "its subject, without the token");
    buf_free(&value);
    store_free(store);
}

Test(store_tokens, a_token_gives_access_only_to_its_own_grant)
{
    struct store *store = store_with_grant();
    struct command other = fixture_request(2);
    other.request.terms.resource = slice_str("db/prod/users");
    activate_grant(store, other);
    fixture_must(store, set_token(1, 7), T0);
    struct grant_query query = token_query(7);
    query.subject = slice_str("user:dev1");
    query.resource = slice_str("db/prod/users");
    expect_eq(check_verdict(store, query, T0), GRANT_OTHER_RESOURCE);
    query.token_sha256 = (struct slice){0};
    expect_eq(check_verdict(store, query, T0), GRANT_ALLOWS, "without the token");
    query.token_sha256 = slice_of("short", 5);
    expect_eq(check_verdict(store, query, T0), GRANT_NOT_ACTIVE, "bytes that are not a hash match no grant");
    store_free(store);
}

Test(store_tokens, other_principals_cannot_set_a_token_and_its_hash_must_have_32_bytes)
{
    struct store *store = store_with_grant();
    struct command command = set_token(1, 7);
    command.principal = slice_str("user:app1");
    expect_eq(apply_for_code(store, command), LAPSE_PERMISSION_DENIED);
    command.principal = slice_str("user:ops");
    expect_eq(apply_for_code(store, command), LAPSE_PERMISSION_DENIED);
    command = set_token(1, 7);
    command.set_token.token_sha256.len = 31;
    expect_eq(apply_for_code(store, command), LAPSE_INVALID_ARGUMENT);
    command.set_token.token_sha256.len = 0;
    expect_eq(apply_for_code(store, command), LAPSE_INVALID_ARGUMENT);
    expect_eq(apply_for_code(store, set_token(9, 7)), LAPSE_NOT_FOUND);
    store_free(store);
}

Test(store_tokens, grants_and_tokens_map_one_to_one)
{
    struct store *store = store_with_grant();
    activate_grant(store, fixture_request(2));
    fixture_must(store, set_token(1, 7), T0);
    expect_eq(apply_for_code(store, set_token(1, 8)), LAPSE_FAILED_PRECONDITION, "can have only one");
    expect_eq(apply_for_code(store, set_token(1, 7)), LAPSE_FAILED_PRECONDITION);
    expect_eq(apply_for_code(store, set_token(2, 7)), LAPSE_ALREADY_EXISTS, "another grant's");
    fixture_must(store, set_token(2, 8), T0);
    store_free(store);
}

Test(store_tokens, a_retried_call_returns_the_first_outcome)
{
    struct store *store = store_with_grant();
    struct command command = set_token(1, 7);
    command.key = fixture_key(1);
    struct store_outcome first = fixture_must(store, command, T0), again = fixture_must(store, command, T0);
    expect(again.repeated);
    expect_eq(again.revision, first.revision);
    command.set_token.token_sha256 = token_hash(8);
    expect_eq(apply_for_code(store, command), LAPSE_ALREADY_EXISTS, "the same request_id with another token");
    store_free(store);
}

Test(store_tokens, only_an_active_grant_has_a_token)
{
    struct store *store = fixture_store(NULL);
    struct command later = fixture_request(2);
    later.request.terms.not_before_ms = T0 + 1000;
    fixture_must(store, fixture_request(1), T0);
    activate_grant(store, later);
    expect_eq(apply_for_code(store, set_token(1, 7)), LAPSE_FAILED_PRECONDITION, "PENDING");
    expect_eq(apply_for_code(store, set_token(2, 7)), LAPSE_FAILED_PRECONDITION, "APPROVED");
    activate_grant(store, fixture_request(3));
    expect_eq(fixture_apply(store, set_token(3, 7), T0 + 60000).error.code, LAPSE_FAILED_PRECONDITION,
              "past its deadline, though EXPIRED is still to come");
    store_free(store);
}

Test(store_tokens, a_token_is_invalid_after_its_grant_ends_in_any_way)
{
    static const enum command_type ends[] = {COMMAND_COMPLETE, COMMAND_REVOKE, COMMAND_USE, COMMAND_ADVANCE};
    for (size_t i = 0; i < ARRAY_LEN(ends); i++) {
        struct store *store = fixture_store(NULL);
        struct command request = fixture_request(1);
        request.request.terms.max_uses = 1;
        activate_grant(store, request);
        fixture_must(store, set_token(1, 7), T0);
        expect_eq(check_verdict(store, token_query(7), T0), GRANT_ALLOWS);
        struct command end = ends[i] == COMMAND_ADVANCE
                                 ? fixture_advance(10)
                                 : fixture_about(ends[i], 1, ends[i] == COMMAND_USE ? "user:ep" : "user:req1");
        fixture_must(store, end, ends[i] == COMMAND_ADVANCE ? T0 + 60000 : T0);
        expect(grant_state_is_ended(fixture_state(store, 1)));
        expect_eq(check_verdict(store, token_query(7), T0), GRANT_NOT_ACTIVE);
        expect_eq(tokens_find(store, token_hash(7)), 0);
        store_free(copy_of(store));
        store_free(store);
    }
}

Test(store_tokens, the_hash_of_an_invalid_token_may_be_reused)
{
    struct store *store = store_with_grant();
    activate_grant(store, fixture_request(2));
    fixture_must(store, set_token(1, 7), T0);
    fixture_must(store, fixture_about(COMMAND_COMPLETE, 1, "user:req1"), T0);
    fixture_must(store, set_token(2, 7), T0);
    expect_eq(check_verdict(store, token_query(7), T0), GRANT_ALLOWS);
    struct store *copy = copy_of(store);
    expect_eq(check_verdict(copy, token_query(7), T0), GRANT_ALLOWS);
    store_free(copy);
    store_free(store);
}

Test(store_tokens, the_end_of_a_parent_invalidates_the_token_of_its_child)
{
    struct store *store = store_with_grant();
    struct command child = fixture_request(2);
    child.principal = slice_str("user:req1");
    child.request.terms.parent = fixture_id(1);
    activate_grant(store, child);
    fixture_must(store, set_token(2, 7), T0);
    fixture_must(store, fixture_about(COMMAND_REVOKE, 1, "user:req1"), T0);
    expect_eq(check_verdict(store, token_query(7), T0), GRANT_NOT_ACTIVE);
    store_free(store);
}

/* A policy normally sets the token rule. Here, the command sets it directly. */
static struct store *store_with_rule(enum token_rule rule, bool bound)
{
    struct store *store = fixture_store(NULL);
    struct command request = fixture_request(1);
    request.request.terms.token_rule = rule;
    if (bound)
        request.request.terms.binding = (struct grant_binding){.networks = {slice_str("10.0.0.0/8")}, .n_networks = 1};
    activate_grant(store, request);
    return store;
}

Test(store_tokens, a_binding_also_applies_to_the_presenter_of_the_token)
{
    struct store *store = store_with_rule(TOKEN_RULE_ALLOWED, true);
    fixture_must(store, set_token(1, 7), T0);
    struct grant_query query = token_query(7);
    expect_eq(check_verdict(store, query, T0), GRANT_BINDING_MISSING);
    query.address = slice_str("192.0.2.1");
    expect_eq(check_verdict(store, query, T0), GRANT_BINDING_MISSING);
    query.address = slice_str("10.1.2.3");
    expect_eq(check_verdict(store, query, T0), GRANT_ALLOWS);
    store_free(store);
}

Test(store_tokens, a_restored_store_finds_tokens)
{
    struct store *store = fixture_store(NULL);
    for (uint64_t i = 1; i <= 100; i++) {
        activate_grant(store, fixture_request(i));
        fixture_must(store, set_token(i, 1000 + i), T0);
    }
    for (uint64_t i = 1; i <= 100; i += 3)
        fixture_must(store, fixture_about(COMMAND_COMPLETE, i, "user:req1"), T0);
    struct store *copy = copy_of(store);
    for (uint64_t i = 1; i <= 100; i++)
        for (struct store *one = store; one != NULL; one = one == store ? copy : NULL) {
            struct grant grant = {0};
            bool found;
            struct grant_query query = token_query(1000 + i);
            enum grant_verdict answer = store_check(one, &query, T0, &grant, &found);
            expect_eq(answer, i % 3 == 1 ? GRANT_NOT_ACTIVE : GRANT_ALLOWS, "grant %d", (int)i);
            expect(answer != GRANT_ALLOWS || grant_id_compare(grant.id, fixture_id(i)) == 0, "its own grant");
        }
    fixture_must(copy, fixture_about(COMMAND_COMPLETE, 2, "user:req1"), T0);
    expect_eq(check_verdict(copy, token_query(1002), T0), GRANT_NOT_ACTIVE);
    store_free(copy);
    store_free(store);
}

/* --- under rules -------------------------------------------------------------------------------------------------- */

/* Returns a request for a child of grant 1 with the same subject. */
static struct command child_request(uint64_t number)
{
    struct command child = fixture_request(number);
    child.request.terms.parent = fixture_id(1);
    child.request.terms.duration_ms = 30000;
    return child;
}

/* Returns a store with grant 1, created under the token rule `parent`, and its child 2, created under the token rule
 * `child`. */
static struct store *store_with_child(enum token_rule parent, enum token_rule child)
{
    struct policy_rule rule = governed_rule("all", "*");
    rule.delegation_depth = 1;
    rule.automatic = true;
    rule.token = parent;
    struct store *store = governed_store(&rule, 1);
    fixture_must(store, fixture_request(1), T0);
    rule.token = child;
    fixture_must(store, governed_policy(&rule, 1), T0);
    fixture_must(store, child_request(2), T0);
    return store;
}

Test(store_tokens, a_child_gets_the_stricter_token_setting_of_both_rules)
{
    static const enum token_rule rules[][3] = {
        {TOKEN_RULE_ALLOWED, TOKEN_RULE_ALLOWED, TOKEN_RULE_ALLOWED},
        {TOKEN_RULE_FORBIDDEN, TOKEN_RULE_ALLOWED, TOKEN_RULE_FORBIDDEN},
        {TOKEN_RULE_FORBIDDEN, TOKEN_RULE_BOUND, TOKEN_RULE_FORBIDDEN},
        {TOKEN_RULE_BOUND, TOKEN_RULE_ALLOWED, TOKEN_RULE_BOUND},
        {TOKEN_RULE_BOUND, TOKEN_RULE_FORBIDDEN, TOKEN_RULE_FORBIDDEN},
        {TOKEN_RULE_ALLOWED, TOKEN_RULE_BOUND, TOKEN_RULE_BOUND},
    };
    for (size_t i = 0; i < ARRAY_LEN(rules); i++) {
        struct store *store = store_with_child(rules[i][0], rules[i][1]);
        struct grant child;
        expect(store_get(store, fixture_id(2), &child));
        expect_eq(child.token_rule, rules[i][2], "case %zu", i);
        expect_eq(apply_for_code(store, set_token(2, 7)),
                  rules[i][2] == TOKEN_RULE_ALLOWED ? LAPSE_OK : LAPSE_FAILED_PRECONDITION, "case %zu", i);
        store_free(store);
    }
}

Test(store_tokens, the_built_in_rule_gives_no_child_the_token_that_its_parents_rule_forbids)
{
    struct store *store = store_with_child(TOKEN_RULE_FORBIDDEN, TOKEN_RULE_ALLOWED);
    struct command remove = {
        .type = COMMAND_REMOVE_POLICY, .principal = slice_str("user:ops"), .remove_policy.name = slice_str("test")};
    fixture_must(store, remove, T0);
    activate_grant(store, child_request(3));
    expect_eq(apply_for_code(store, set_token(3, 7)), LAPSE_FAILED_PRECONDITION);
    struct store *copy = copy_of(store);
    expect_eq(apply_for_code(copy, set_token(3, 7)), LAPSE_FAILED_PRECONDITION);
    store_free(copy);
    store_free(store);
}

/* --- locks -------------------------------------------------------------------------------------------------------- */

static void lock_subject(struct store *store, const char *subject)
{
    struct command command = {.type = COMMAND_LOCK, .principal = slice_str("user:ops")};
    const struct lock wanted = {
        .kind = LOCK_SUBJECT, .target = slice_str(subject), .reason = slice_str("stolen laptop")};
    struct buf value;
    buf_init(&value, 256);
    expect(lapse_is_ok(lock_encode(&wanted, &value)));
    command.lock.lock = buf_slice(&value);
    fixture_must(store, command, T0);
    buf_free(&value);
}

Test(store_tokens, a_locked_requester_or_subject_cannot_set_a_token)
{
    static const char *const locked[] = {"user:req1", "user:req1", "user:dev1"};
    for (size_t i = 0; i < ARRAY_LEN(locked); i++) {
        struct store *store = store_with_grant();
        lock_subject(store, locked[i]);
        struct command command = set_token(1, 7);
        if (i == 1)
            command.principal = slice_str(locked[i]);
        expect_eq(apply_for_code(store, command), LAPSE_FAILED_PRECONDITION, "%s", locked[i]);
        store_free(store);
    }
}

/* --- forged snapshots --------------------------------------------------------------------------------------------- */

/* Bypasses all checks to give grant 1 the token 7, and grant 2, which is in `state`, the token `other`. The snapshot
 * must be rejected. */
static void expect_no_restore(enum grant_state state, uint64_t other, const char *why)
{
    struct store *store = store_with_grant();
    struct lapse_error error = {0};
    fixture_must(store, fixture_request(2), T0);
    if (state == GRANT_ACTIVE)
        fixture_must(store, fixture_about(COMMAND_APPROVE, 2, "user:app1"), T0);
    extra_approvals_set_token(store, slot_find(store, fixture_id(1)), token_hash(7), (struct slice){0}, 0);
    extra_approvals_set_token(store, slot_find(store, fixture_id(2)), token_hash(other), (struct slice){0}, 0);
    struct buf bytes = fixture_snapshot(store, 10000);
    struct store *copy = fixture_restore(buf_slice(&bytes), 10000, NULL, &error);
    expect_null(copy);
    expect_not_null(strstr(error.message, why), "%s", error.message);
    buf_free(&bytes);
    store_free(store);
}

Test(store_tokens, a_snapshot_with_a_token_that_no_command_could_have_set_is_refused)
{
    expect_no_restore(GRANT_ACTIVE, 7, "two live grants have the same token");
    expect_no_restore(GRANT_PENDING, 8, "a grant has invalid rule settings");
}
