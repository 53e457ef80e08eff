/* Tests every command in every state against an independent table. Only the transitions in the diagram in grant.h may
 * succeed. */

#include "base/check.h"
#include "proto/command/levels.h"
#include "store/lookup/rules.h"
#include "store/limits.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

#define STATES (GRANT_TIMED_OUT + 1)

/* Returns a store whose grant 1 is in `state`. */
static struct store *store_in(enum grant_state state)
{
    struct store *store = fixture_store(NULL);
    struct command request = fixture_request(1);
    request.request.terms.max_uses = 1;
    if (state == GRANT_APPROVED)
        request.request.terms.not_before_ms = T0 + 1000;
    fixture_must(store, request, T0);
    if (state != GRANT_PENDING && state != GRANT_DENIED && state != GRANT_CANCELLED && state != GRANT_TIMED_OUT)
        fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"), T0);
    if (state == GRANT_EXPIRED)
        fixture_must(store, fixture_advance(9), T0 + 60000);
    if (state == GRANT_REVOKED)
        fixture_must(store, fixture_about(COMMAND_REVOKE, 1, "user:ops"), T0);
    if (state == GRANT_COMPLETED)
        fixture_must(store, fixture_about(COMMAND_COMPLETE, 1, "user:dev1"), T0);
    if (state == GRANT_EXHAUSTED)
        fixture_must(store, fixture_about(COMMAND_USE, 1, "user:ep"), T0);
    if (state == GRANT_DENIED)
        fixture_must(store, fixture_about(COMMAND_DENY, 1, "user:app1"), T0);
    if (state == GRANT_CANCELLED)
        fixture_must(store, fixture_about(COMMAND_CANCEL, 1, "user:req1"), T0);
    if (state == GRANT_TIMED_OUT)
        fixture_must(store, fixture_advance(9), T0 + LIMIT_PENDING_MS_DEFAULT);
    expect_eq(fixture_state(store, 1), state);
    return store;
}

static const struct {
    enum command_type command;
    const char *by;              /* An authorized caller. */
    enum grant_state to[STATES]; /* Indexed by the current state; 0 means rejected. */
} expected[] = {
    {COMMAND_APPROVE, "user:app2", {[GRANT_PENDING] = GRANT_ACTIVE}},
    {COMMAND_DENY, "user:app2", {[GRANT_PENDING] = GRANT_DENIED}},
    {COMMAND_CANCEL, "user:req1", {[GRANT_PENDING] = GRANT_CANCELLED, [GRANT_APPROVED] = GRANT_CANCELLED}},
    {COMMAND_CANCEL, "user:ops", {[GRANT_PENDING] = GRANT_CANCELLED, [GRANT_APPROVED] = GRANT_CANCELLED}},
    {COMMAND_USE, "user:ep", {[GRANT_ACTIVE] = GRANT_EXHAUSTED}},
    {COMMAND_COMPLETE, "user:req1", {[GRANT_ACTIVE] = GRANT_COMPLETED}},
    {COMMAND_COMPLETE, "user:dev1", {[GRANT_ACTIVE] = GRANT_COMPLETED}},
    {COMMAND_REVOKE, "user:req1", {[GRANT_APPROVED] = GRANT_REVOKED, [GRANT_ACTIVE] = GRANT_REVOKED}},
    {COMMAND_REVOKE, "user:ops", {[GRANT_APPROVED] = GRANT_REVOKED, [GRANT_ACTIVE] = GRANT_REVOKED}},
};

Test(store_rules, each_command_changes_exactly_the_permitted_states)
{
    for (size_t i = 0; i < ARRAY_LEN(expected); i++)
        for (int state = GRANT_PENDING; state < STATES; state++) {
            struct store *store = store_in((enum grant_state)state);
            struct command command = fixture_about(expected[i].command, 1, expected[i].by);
            int64_t now = store_time_ms(store);
            uint64_t revision = store_revision(store);
            struct store_outcome outcome = fixture_apply(store, command, now);
            enum grant_state to = expected[i].to[state];
            expect_eq(outcome.error.code, to != 0 ? LAPSE_OK : LAPSE_FAILED_PRECONDITION, "command %d in %s: %s",
                      (int)expected[i].command, grant_state_name((enum grant_state)state), outcome.error.message);
            expect_eq((int)fixture_state(store, 1), to != 0 ? (int)to : state);
            if (to == 0) {
                expect_not_null(strstr(outcome.error.message, grant_state_name((enum grant_state)state)));
                expect_eq(store_revision(store), revision);
            }
            store_free(store);
        }
}

/* Tries every unauthorized caller, in a state in which the command would otherwise succeed. */
Test(store_rules, each_command_rejects_unauthorized_principals)
{
    static const char *const everybody[] = {"user:req1", "user:req2", "user:app1", "user:app2",
                                            "user:ops",  "user:ep",   "user:dev1", "user:nobody"};
    static const struct {
        enum command_type command;
        enum grant_state state;
        const char *may; /* the authorized callers, separated by spaces */
    } cases[] = {
        {COMMAND_APPROVE, GRANT_PENDING, "user:app1 user:app2"},
        {COMMAND_DENY, GRANT_PENDING, "user:app1 user:app2"},
        {COMMAND_CANCEL, GRANT_PENDING, "user:req1 user:ops"},
        {COMMAND_COMPLETE, GRANT_ACTIVE, "user:req1 user:dev1"},
        {COMMAND_USE, GRANT_ACTIVE, "user:ep"},
        {COMMAND_REVOKE, GRANT_ACTIVE, "user:req1 user:ops user:app1"},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        for (size_t k = 0; k < ARRAY_LEN(everybody); k++) {
            struct store *store = store_in(cases[i].state);
            bool may = strstr(cases[i].may, everybody[k]) != NULL;
            struct store_outcome outcome =
                fixture_apply(store, fixture_about(cases[i].command, 1, everybody[k]), store_time_ms(store));
            expect_eq(outcome.error.code, may ? LAPSE_OK : LAPSE_PERMISSION_DENIED, "command %d by %s: %s",
                      (int)cases[i].command, everybody[k], outcome.error.message);
            store_free(store);
        }
}

Test(store_rules, self_approval_is_rejected_under_any_name)
{
    struct store *store = fixture_store(NULL);
    struct command bind = {
        .type = COMMAND_SET_ROLES, .principal = slice_str("user:ops"), .set_roles.roles = ROLE_ALL & ~ROLE_PROBER};
    bind.set_roles.member = slice_str("user:*");
    fixture_must(store, bind, T0);
    fixture_must(store, fixture_request(1), T0);
    static const char *const own[] = {"user:req1", "user:dev1"};
    for (size_t i = 0; i < ARRAY_LEN(own); i++) {
        struct store_outcome outcome = fixture_apply(store, fixture_about(COMMAND_APPROVE, 1, own[i]), T0);
        expect_eq(outcome.error.code, LAPSE_PERMISSION_DENIED);
        expect_not_null(strstr(outcome.error.message, "another approver"));
    }
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:else"), T0);
    store_free(store);
}

Test(store_rules, authorization_does_not_depend_on_the_state)
{
    const struct transition *a, *b;
    for (size_t i = 0; (a = transitions_at(i)) != NULL; i++) {
        expect_not_null(a->refusal);
        for (size_t k = i + 1; (b = transitions_at(k)) != NULL; k++) {
            expect(a->command != b->command || a->permitted == b->permitted);
            expect(a->command != b->command || a->state != b->state, "one rule a pair");
        }
        expect_not(grant_state_is_ended((enum grant_state)a->state), "nothing leads out of an ended state");
    }
    /* Every command has a complete row, whose callers agree with the command's transitions. */
    for (enum command_type type = COMMAND_REQUEST; type <= COMMAND_LAST; type++) {
        const struct command_spec *spec = command_spec_of(type);
        const char *name = command_type_name(type);
        uint32_t permitted = 0;
        for (size_t i = 0; (a = transitions_at(i)) != NULL; i++)
            permitted |= a->command == (int)type ? a->permitted : 0;
        expect(spec->apply != NULL, "%s has no row in the command table", name);
        expect((spec->needs != 0) != (spec->classify != NULL), "%s must have either `needs` or `classify`", name);
        if (spec->callers.permitted == 0)
            expect(permitted != 0 && spec->callers.is_checked_by_handler, "%s has no callers", name);
        else
            expect(spec->callers.refusal != NULL && (permitted == 0 || permitted == spec->callers.permitted), "%s",
                   name);
    }
}

Test(store_rules, a_cluster_begins_with_its_recovery_key)
{
    static const uint8_t key[32] = {1, 2, 3};
    struct store *store = store_new(NULL), *other = store_new(NULL);
    struct command init = {.type = COMMAND_INIT,
                           .init = {.epoch = 1,
                                    .feature_level = LEVEL_OLDEST,
                                    .cluster = slice_str("test-1"),
                                    .first_operator = slice_str("user:ops")}};
    fixture_must(other, init, T0);
    init.init.recovery_key = slice_of(key, sizeof key);
    fixture_must(store, init, T0);
    const struct object *kept = store_object(store, OBJECT_CLUSTER, slice_str(CLUSTER_RECOVERY_KEY));
    expect_not_null(kept);
    expect(slice_equal(kept->value, init.init.recovery_key));
    expect_not(fixture_same_digest(store, other));
    store_free(store);
    store_free(other);
}

Test(store_rules, cluster_commands_reject_a_principal)
{
    struct store *store = fixture_store(NULL);
    struct command advance = fixture_advance(1);
    advance.principal = slice_str("user:ops");
    expect_eq(fixture_apply(store, advance, T0).error.code, LAPSE_PERMISSION_DENIED);
    struct command init = {.type = COMMAND_INIT,
                           .init = {.epoch = 2,
                                    .feature_level = LEVEL_OLDEST,
                                    .cluster = slice_str("x"),
                                    .first_operator = slice_str("user:x")}};
    expect_eq(fixture_apply(store, init, T0).error.code, LAPSE_FAILED_PRECONDITION);
    store_free(store);
    store = store_new(NULL);
    init.principal = slice_str("user:x");
    expect_eq(fixture_apply(store, init, T0).error.code, LAPSE_PERMISSION_DENIED);
    expect_eq(fixture_apply(store, fixture_request(1), T0).error.code, LAPSE_FAILED_PRECONDITION);
    store_free(store);
}

/* If the request has already been decided, every caller with the required role gets an error about the grant's
 * state. */
Test(store_rules, a_state_error_precedes_a_conflict_of_interest_error)
{
    static const enum command_type commands[] = {COMMAND_APPROVE, COMMAND_DENY};
    struct store *store = store_in(GRANT_REVOKED);
    struct command bind = {
        .type = COMMAND_SET_ROLES, .principal = slice_str("user:ops"), .set_roles.roles = ROLE_ALL & ~ROLE_PROBER};
    bind.set_roles.member = slice_str("user:req1");
    fixture_must(store, bind, T0);
    for (size_t i = 0; i < ARRAY_LEN(commands); i++) {
        static const char *const told[] = {"user:app1" /* approved the grant */, "user:app2",
                                           "user:req1" /* requested the grant */};
        static const char *const not_told[] = {"user:ep", "user:ops", "user:dev1"};
        for (size_t k = 0; k < ARRAY_LEN(told); k++) {
            struct store_outcome outcome = fixture_apply(store, fixture_about(commands[i], 1, told[k]), T0);
            expect_eq(outcome.error.code, LAPSE_FAILED_PRECONDITION, "%s: %s", told[k], outcome.error.message);
            expect_not_null(strstr(outcome.error.message, "is REVOKED since revision"));
        }
        for (size_t k = 0; k < ARRAY_LEN(not_told); k++) {
            struct store_outcome outcome = fixture_apply(store, fixture_about(commands[i], 1, not_told[k]), T0);
            expect_eq(outcome.error.code, LAPSE_PERMISSION_DENIED, "%s", not_told[k]);
            expect_null(strstr(outcome.error.message, "REVOKED"));
        }
    }
    store_free(store);
}

Test(store_rules, the_requester_may_not_decide_a_pending_request)
{
    struct store *store = store_in(GRANT_PENDING);
    struct command bind = {
        .type = COMMAND_SET_ROLES, .principal = slice_str("user:ops"), .set_roles.roles = ROLE_ALL & ~ROLE_PROBER};
    bind.set_roles.member = slice_str("user:req1");
    fixture_must(store, bind, T0);
    struct store_outcome outcome = fixture_apply(store, fixture_about(COMMAND_APPROVE, 1, "user:req1"), T0);
    expect_eq(outcome.error.code, LAPSE_PERMISSION_DENIED);
    expect_not_null(strstr(outcome.error.message, "another approver"));
    store_free(store);
}

Test(store_rules, a_request_needs_a_justification)
{
    struct store *store = fixture_store(NULL);
    struct command request = fixture_request(1);
    request.request.terms.justification.len = 0;
    struct store_outcome outcome = fixture_apply(store, request, T0);
    expect_eq(outcome.error.code, LAPSE_INVALID_ARGUMENT);
    expect_not_null(strstr(outcome.error.message, "justification"));
    expect_not_null(strstr(outcome.error.message, "state why"));
    store_free(store);
}

/* A store with two active grants: 1 has every binding, 2 has none. */
static struct store *store_with_bound_parent(void)
{
    static const uint8_t thumb[32] = {7};
    struct store *store = fixture_store(NULL);
    struct command request = fixture_request(1);
    request.request.terms.binding.spiffe_id = slice_str("spiffe://example.org/proxy");
    request.request.terms.binding.certificate_sha256 = slice_of(thumb, sizeof thumb);
    request.request.terms.binding.networks[0] = slice_str("10.0.0.0/16");
    request.request.terms.binding.networks[1] = slice_str("2001:db8::/32");
    request.request.terms.binding.n_networks = 2;
    fixture_must(store, request, T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 1, "user:app1"), T0);
    fixture_must(store, fixture_request(2), T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 2, "user:app1"), T0);
    return store;
}

static struct command child_request(uint64_t parent, uint64_t number)
{
    struct command request = fixture_request(number);
    request.request.terms.parent = fixture_id(parent);
    return request;
}

Test(store_rules, a_child_inherits_each_binding_it_leaves_empty)
{
    struct grant parent, grant;
    struct store *store = store_with_bound_parent();
    fixture_must(store, child_request(1, 3), T0);
    expect(store_get(store, fixture_id(1), &parent) && store_get(store, fixture_id(3), &grant));
    expect(slice_equal(grant.binding.spiffe_id, slice_str("spiffe://example.org/proxy")));
    expect(slice_equal(grant.binding.certificate_sha256, parent.binding.certificate_sha256));
    expect_eq(grant.binding.n_networks, 2);
    expect(slice_equal(grant.binding.networks[1], slice_str("2001:db8::/32")));
    /* A delegated grant may add a binding that its parent does not have. */
    struct command bound = child_request(2, 4);
    bound.request.terms.binding.networks[0] = slice_str("192.168.0.0/16");
    bound.request.terms.binding.n_networks = 1;
    fixture_must(store, bound, T0);
    expect(store_get(store, fixture_id(4), &grant));
    expect_eq(grant.binding.n_networks, 1);
    expect_eq(grant.binding.spiffe_id.len, 0);
    store_free(store);
}

Test(store_rules, an_inherited_binding_binds_the_grandchild_too)
{
    struct grant grant;
    struct store *store = store_with_bound_parent();
    fixture_must(store, child_request(1, 3), T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 3, "user:app1"), T0);
    fixture_must(store, child_request(3, 4), T0);
    expect(store_get(store, fixture_id(4), &grant));
    expect(slice_equal(grant.binding.spiffe_id, slice_str("spiffe://example.org/proxy")));
    store_free(store);
}

static enum lapse_code with_network(struct store *store, const char *network)
{
    static uint64_t number = 100;
    struct command request = child_request(1, number++);
    request.request.terms.binding.networks[0] = slice_str("10.0.2.0/24");
    request.request.terms.binding.networks[1] = slice_str(network);
    request.request.terms.binding.n_networks = 2;
    return fixture_apply(store, request, T0).error.code;
}

Test(store_rules, a_child_is_not_bound_otherwise_than_its_parent)
{
    static const uint8_t other[32] = {8};
    struct store *store = store_with_bound_parent();
    struct command request = child_request(1, 3);
    request.request.terms.binding.spiffe_id = slice_str("spiffe://example.org/other");
    struct store_outcome outcome = fixture_apply(store, request, T0);
    expect_eq(outcome.error.code, LAPSE_PERMISSION_DENIED);
    expect_not_null(strstr(outcome.error.message, "binding.spiffe_id"), "%s", outcome.error.message);
    request.request.terms.binding.spiffe_id = slice_str("spiffe://example.org/proxy");
    request.request.terms.binding.certificate_sha256 = slice_of(other, sizeof other);
    outcome = fixture_apply(store, request, T0);
    expect_eq(outcome.error.code, LAPSE_PERMISSION_DENIED);
    expect_not_null(strstr(outcome.error.message, "binding.certificate_sha256"));
    expect_eq(with_network(store, "10.0.0.0/16"), LAPSE_OK, "the parent's own");
    expect_eq(with_network(store, "10.0.255.255/32"), LAPSE_OK);
    expect_eq(with_network(store, "2001:db8:1::/48"), LAPSE_OK);
    expect_eq(with_network(store, "10.0.0.0/8"), LAPSE_PERMISSION_DENIED, "wider");
    expect_eq(with_network(store, "10.2.0.0/16"), LAPSE_PERMISSION_DENIED, "an adjacent network");
    expect_eq(with_network(store, "2001:d00::/24"), LAPSE_PERMISSION_DENIED, "wider");
    expect_eq(with_network(store, "::/0"), LAPSE_PERMISSION_DENIED);
    store_free(store);
}
