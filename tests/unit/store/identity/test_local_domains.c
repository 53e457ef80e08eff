/* Tests local domains, which are omitted from user names. A domain can be added only while no stored name contains it.
 * A command whose names were built with a different list of local domains is rejected. */
#include <stdio.h>

#include "base/check.h"
#include "proto/grant/lock.h"
#include "tests/unit/store/store_fixture.h"
#include "tests/unit/unit.h"

static struct command domain_command(const struct store *store, const char *domain, bool own)
{
    return (struct command){.type = COMMAND_SET_LOCAL_DOMAIN,
                            .principal = slice_str("user:ops"),
                            .domains_revision = store_local_domains(store)->revision,
                            .set_local_domain = {.domain = slice_str(domain), .add = own}};
}

static void set_domain(struct store *store, const char *domain, bool own)
{
    fixture_must(store, domain_command(store, domain, own), T0);
}

static void expect_refusal(struct store *store, const char *domain, bool own, enum lapse_code code, const char *says)
{
    struct store_outcome outcome = fixture_apply(store, domain_command(store, domain, own), T0);
    expect_eq(outcome.error.code, code, "%s: %s", domain, outcome.error.message);
    expect_not_null(strstr(outcome.error.message, says), "\"%s\" lacks \"%s\"", outcome.error.message, says);
}

static void expect_domains(const struct store *store, const char *domains)
{
    expect(slice_equal(local_domains_list(store_local_domains(store)), slice_str(domains)), "%s instead of %s",
           store_local_domains(store)->text, domains);
}

Test(local_domains, domains_are_sorted_and_unique)
{
    struct store *store = fixture_store(NULL);
    static const char *const added[] = {"m.example", "a.example", "z.example", "c.example"};
    for (size_t i = 0; i < ARRAY_LEN(added); i++)
        set_domain(store, added[i], true);
    expect_domains(store, "a.example c.example m.example z.example");
    expect_refusal(store, "m.example", true, LAPSE_ALREADY_EXISTS, "already");
    set_domain(store, "a.example", false);
    expect_domains(store, "c.example m.example z.example");
    set_domain(store, "z.example", false);
    expect_domains(store, "c.example m.example");
    expect_refusal(store, "z.example", false, LAPSE_NOT_FOUND, "not a local domain");
    set_domain(store, "c.example", false);
    set_domain(store, "m.example", false);
    expect_domains(store, "");
    store_free(store);
}

Test(local_domains, the_number_of_domains_is_limited)
{
    struct store *store = fixture_store(NULL);
    char name[32];
    for (int i = 0; i < LIMIT_LOCAL_DOMAINS; i++) {
        (void)snprintf(name, sizeof name, "d%d.example", i);
        set_domain(store, name, true);
    }
    expect_refusal(store, "more.example", true, LAPSE_RESOURCE_EXHAUSTED, "remove one");
    store_free(store);
}

Test(local_domains, a_command_built_with_another_domain_list_is_rejected_and_can_be_retried)
{
    struct store *store = fixture_store(NULL);
    struct command old = fixture_request(1);
    set_domain(store, "corp.example", true);
    struct store_outcome outcome = fixture_apply(store, old, T0);
    expect_eq(outcome.error.code, LAPSE_UNAVAILABLE);
    expect_not_null(strstr(outcome.error.message, "retry the request"));
    expect_eq(fixture_state(store, 1), 0);
    old.domains_revision = store_local_domains(store)->revision;
    fixture_must(store, old, T0);
    store_free(store);
}

static void bind_roles(struct store *store, const char *member, uint32_t roles)
{
    fixture_must(store,
                 (struct command){.type = COMMAND_SET_ROLES,
                                  .principal = slice_str("user:ops"),
                                  .domains_revision = store_local_domains(store)->revision,
                                  .set_roles = {.member = slice_str(member), .roles = roles}},
                 T0);
}

Test(local_domains, a_domain_that_existing_names_use_is_rejected)
{
    struct store *store = fixture_store(NULL);
    bind_roles(store, "user:x@roles.example", ROLE_REQUESTER);
    expect_refusal(store, "roles.example", true, LAPSE_FAILED_PRECONDITION, "user:x@roles.example");
    bind_roles(store, "user:x@roles.example", 0);
    set_domain(store, "roles.example", true);

    struct buf bytes;
    const struct lock lock = {
        .kind = LOCK_SUBJECT, .target = slice_str("spiffe://locks.example/user/x"), .reason = slice_str("lost")};
    buf_init(&bytes, 1000);
    expect(lapse_is_ok(lock_encode(&lock, &bytes)));
    struct command locking = {.type = COMMAND_LOCK,
                              .principal = slice_str("user:ops"),
                              .domains_revision = store_local_domains(store)->revision,
                              .lock.lock = buf_slice(&bytes)};
    fixture_must(store, locking, T0);
    expect_refusal(store, "locks.example", true, LAPSE_FAILED_PRECONDITION, "spiffe://locks.example/user/x");
    buf_free(&bytes);

    struct command request = fixture_request(1);
    request.domains_revision = store_local_domains(store)->revision;
    request.request.terms.subject = slice_str("user:dev1@grants.example");
    fixture_must(store, request, T0);
    expect_refusal(store, "grants.example", true, LAPSE_FAILED_PRECONDITION, "user:dev1@grants.example");
    expect_refusal(store, "ants.example", false, LAPSE_NOT_FOUND, "");
    set_domain(store, "ants.example", true);
    store_free(store);
}

Test(local_domains, domains_survive_a_snapshot)
{
    struct store *store = fixture_store(NULL);
    struct lapse_error error = {0};
    set_domain(store, "corp.example", true);
    set_domain(store, "dev.lapse", true);
    struct buf bytes = fixture_snapshot(store, 100);
    struct store *restored = fixture_restore(buf_slice(&bytes), 100, NULL, &error);
    expect_not_null(restored, "%s", error.message);
    expect_domains(restored, "corp.example dev.lapse");
    expect_eq(store_local_domains(restored)->revision, store_local_domains(store)->revision);
    expect(fixture_same_digest(store, restored));
    buf_free(&bytes);
    store_free(restored);
    store_free(store);
}
