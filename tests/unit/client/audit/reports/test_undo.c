/* Tests which changes by a principal are still in effect, using hand-built events in the format of audit records. */

#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/undo.h"
#include "tests/unit/unit.h"

static json_t *actors;
static struct undo *undo;
static int revision;

static void setup(void)
{
    actors = json_pack("{s:b}", "user:thief", 1);
    undo = undo_new(actors, 1000, 2000);
}

static void teardown(void)
{
    undo_free(undo);
    json_decref(actors);
}

TestSuite(undo, .init = setup, .fini = teardown);

/* Adds an event. Takes ownership of `object`. */
static void add_event(const char *actor, int64_t time_ms, const char *type, const char *member, json_t *object)
{
    json_t *event = json_pack("{s:i, s:I, s:s, s:s, s:o}", "revision", ++revision, "time_ms", (json_int_t)time_ms,
                              "type", type, "actor", actor, member, object);
    undo_add(undo, event);
    json_decref(event);
}

static void sets_role(const char *actor, int64_t time_ms, const char *member, const char *role)
{
    json_t *roles = *role == '\0' ? json_array() : json_pack("[s]", role);
    add_event(actor, time_ms, "EVENT_ROLES_CHANGED", "roles",
              json_pack("{s:s, s:o}", "member", member, "roles", roles));
}

/* Expects these undo commands, newest change first. The list ends with NULL. */
static void expect_commands(const char *const *commands)
{
    json_t *steps = undo_steps(undo);
    size_t n = 0;
    for (; commands[n] != NULL; n++)
        expect_str_eq(audit_text(json_array_get(steps, n), "command"), commands[n]);
    expect_eq(json_array_size(steps), n);
    json_decref(steps);
}
#define EXPECT(...) expect_commands((const char *const[]){__VA_ARGS__, NULL})
#define EXPECT_NOTHING() expect_commands((const char *const[]){NULL})

Test(undo, restores_the_state_before_the_first_change_of_the_actor)
{
    sets_role("user:ops", 500, "user:dev1", "requester");
    sets_role("user:thief", 1000, "user:dev1", "approver");
    sets_role("user:thief", 1001, "user:dev1", "operator");
    sets_role("user:thief", 1002, "user:friend", "operator");
    EXPECT("lapse cluster roles set user:friend --remove", "lapse cluster roles set user:dev1 requester --yes");
}

Test(undo, changes_outside_the_period_count_as_the_previous_state)
{
    sets_role("user:thief", 999, "user:dev1", "requester");
    sets_role("user:thief", 1999, "user:dev1", "");
    sets_role("user:thief", 2000, "user:dev2", "requester");
    EXPECT("lapse cluster roles set user:dev1 requester --yes");
}

Test(undo, skips_changes_that_others_overwrote_or_the_actor_reverted)
{
    sets_role("user:thief", 1000, "user:dev1", "operator");
    sets_role("user:ops", 1001, "user:dev1", "auditor");
    sets_role("user:ops", 900, "user:dev2", "requester");
    sets_role("user:thief", 1002, "user:dev2", "");
    sets_role("user:thief", 1003, "user:dev2", "requester");
    EXPECT_NOTHING();
}

/* Adds an event that makes the member an auditor, with the owner user:boss, until this day of 1970. */
static void sets_term(const char *actor, int64_t time_ms, const char *member, int day)
{
    json_t *event = json_pack("{s:i, s:I, s:s, s:s, s:{s:s, s:[s]}, s:{s:s, s:I}}", "revision", ++revision, "time_ms",
                              (json_int_t)time_ms, "type", "EVENT_ROLES_CHANGED", "actor", actor, "roles", "member",
                              member, "roles", "auditor", "role_expiry", "owner", "user:boss", "expires_ms",
                              (json_int_t)(day - 1) * 86400000);
    undo_add(undo, event);
    json_decref(event);
}

Test(undo, roles_are_restored_with_owner_and_expiry_and_extensions_are_reverted)
{
    sets_term("user:ops", 500, "user:removed", 2);
    sets_term("user:ops", 500, "user:friend", 3);
    sets_role("user:thief", 1000, "user:removed", "");
    sets_term("user:thief", 1001, "user:friend", 300);
    EXPECT("lapse cluster roles set user:friend auditor --owner user:boss --expires 1970-01-03T00:00:00.000Z --yes",
           "lapse cluster roles set user:removed auditor --owner user:boss --expires 1970-01-02T00:00:00.000Z --yes");
}

Test(undo, the_initial_expiry_of_a_binding_is_no_change_and_hides_none)
{
    sets_role("user:ops", 500, "user:old", "auditor");
    sets_role("user:thief", 1000, "user:friend", "auditor");
    sets_term("user:thief", 1001, "user:old", 300);
    sets_term("user:ops", 1002, "user:friend", 300);
    EXPECT("lapse cluster roles set user:friend --remove");
}

Test(undo, no_record_string_reaches_the_shell_unquoted)
{
    json_t *lock = json_pack("{s:s, s:s, s:s}", "name", "subject:user:dev1", "target", "user:dev1", "reason",
                             "it's $(reboot)\n; reboot");
    add_event("user:ops", 900, "EVENT_LOCKED", "lock", json_incref(lock));
    add_event("user:thief", 1000, "EVENT_UNLOCKED", "lock", lock);
    EXPECT("lapse lock subject user:dev1 --reason 'it'\\''s $(reboot) ; reboot' --yes");
}

Test(undo, a_policy_is_restored_to_its_previous_content)
{
    add_event("user:ops", 900, "EVENT_POLICY_APPLIED", "policy",
              json_pack("{s:s, s:i, s:[s]}", "name", "production", "version", 7, "rules", "strict"));
    add_event("user:thief", 1000, "EVENT_POLICY_APPLIED", "policy",
              json_pack("{s:s, s:i, s:[s]}", "name", "production", "version", 9, "rules", "lax"));
    EXPECT("lapse policy show production --version 7 >production-7.yaml && lapse policy apply production-7.yaml");
}

Test(undo, live_grants_that_the_actor_requested_or_approved_are_revoked)
{
    json_t *grant = json_pack("{s:s, s:s, s:s, s:s, s:i, s:[{s:s, s:i, s:i}]}", "id", "G1", "subject", "user:dev1",
                              "resource", "db/x", "requester", "user:dev1", "requested_ms", 1000, "approvals",
                              "approver", "user:thief", "time_ms", 1001, "revision", 5);
    undo_add_live(undo, grant);
    EXPECT("lapse revoke G1 --reason 'approved by user:thief'");
    json_decref(grant);
}

static json_t *issuer_json(const char *name, const char *url)
{
    return json_pack("{s:s, s:s}", "name", name, "url", url);
}

/* With an issuer of their own, an attacker could log in again as any user. */
Test(undo, issuers_are_restored)
{
    add_event("user:thief", 1000, "EVENT_ISSUER_PUT", "issuer", issuer_json("mine", "https://thief.example"));
    EXPECT("lapse issuer remove mine --accounts");
    add_event("user:ops", 900, "EVENT_ISSUER_PUT", "issuer", issuer_json("corp", "https://login.corp.example"));
    add_event("user:thief", 1001, "EVENT_ISSUER_PUT", "issuer", issuer_json("corp", "https://thief.example"));
    EXPECT("lapse issuer apply corp.yaml", "lapse issuer remove mine --accounts");
}

static json_t *account_json(const char *id, const char *person, const char *origin, const char *by)
{
    char name[64];
    snprintf(name, sizeof name, "corp %s", id);
    return json_pack("{s:s, s:s, s:s, s:s, s:s, s:s}", "name", name, "issuer", "corp", "id", id, "person", person,
                     "origin", origin, "bound_by", by);
}

/* The undo also covers an account that was assigned to a person by a login with the stolen certificate. */
Test(undo, account_owners_are_restored)
{
    add_event("", 900, "EVENT_ACCOUNT_BOUND", "account",
              account_json("1", "user:boss", "ACCOUNT_FIRST_LOGIN", "user:boss"));
    add_event("user:thief", 1000, "EVENT_ACCOUNT_REMOVED", "account",
              account_json("1", "user:boss", "ACCOUNT_FIRST_LOGIN", "user:boss"));
    add_event("user:thief", 1001, "EVENT_ACCOUNT_BOUND", "account",
              account_json("2", "user:boss", "ACCOUNT_ADDED", "user:thief"));
    add_event("", 1002, "EVENT_ACCOUNT_BOUND", "account",
              account_json("3", "user:thief", "ACCOUNT_BY_CERTIFICATE", "user:thief"));
    EXPECT("lapse account remove corp 3", "lapse account remove corp 2", "lapse account add user:boss corp 1");
}

Test(undo, a_logout_needs_no_undo_command)
{
    add_event("user:thief", 1000, "EVENT_LOCKED", "lock",
              json_pack("{s:s, s:s}", "name", "login:0101", "kind", "LOCK_LOGIN"));
    EXPECT_NOTHING();
}

static json_t *new_lock(const char *reason, int locked_ms)
{
    return json_pack("{s:s, s:s, s:s, s:i}", "name", "subject:user:dev1", "target", "user:dev1", "reason", reason,
                     "locked_ms", locked_ms);
}

Test(undo, a_lock_that_stays_belongs_to_its_original_author)
{
    add_event("user:thief", 1000, "EVENT_LOCKED", "lock", new_lock("sabotage", 1000));
    add_event("user:ops", 1100, "EVENT_LOCKED", "lock", new_lock("sabotage", 1000));
    EXPECT("lapse unlock subject:user:dev1");
}

Test(undo, an_offboarding_is_lifted_before_the_earlier_lock_is_set_again)
{
    json_t *offboarding = new_lock("sabotage", 1000);
    json_object_set_new(offboarding, "offboarded", json_true());
    add_event("user:ops", 900, "EVENT_LOCKED", "lock", new_lock("stolen", 900));
    add_event("user:thief", 1000, "EVENT_LOCKED", "lock", offboarding);
    EXPECT("lapse unlock subject:user:dev1 && lapse lock subject user:dev1 --reason stolen --yes");
}
