/* Tests that no account claims a name that a certificate has used. See docs/design/identity.md#accounts. */
#include <stdio.h>

#include "store/identity/certificate_names.h"
#include "store/limit_usage.h"
#include "store/limits.h"
#include "tests/unit/store/logins_fixture.h"
#include "tests/unit/store/points_fixture.h"
#include "tests/unit/unit.h"

static struct store *create_store(void)
{
    struct store *store = store_with_issuer();
    fixture_must(store, give_roles("user:*", ROLE_REQUESTER), T0);
    return store;
}

static struct command build_request(const char *name, uint64_t number)
{
    struct command request = fixture_request(number);
    request.principal = request.request.terms.subject = slice_str(name);
    return request;
}

/* Advances the time until the store has removed all grants. */
static void remove_grants(struct store *store)
{
    for (int i = 0; i < 3; i++) {
        const int64_t later_ms = store_time_ms(store) + (48LL * HOUR_MS);
        do
            fixture_must(store, fixture_advance(100), later_ms);
        while (store_next_due_ms(store) <= later_ms);
        fixture_must(store,
                     (struct command){.type = COMMAND_RECORD_SETTLED_REVISION,
                                      .record_settled_revision.revision = store_revision(store)},
                     later_ms);
    }
}

static void use_certificate(struct store *store, const char *name, uint64_t number)
{
    fixture_must(store, build_request(name, number), T0);
    remove_grants(store);
    expect_eq(fixture_state(store, number), 0, "the grant must no longer protect the name");
}

/* Returns true if the first login of a new account with this name would succeed. */
static bool may_claim(struct store *store, const char *name)
{
    struct store_outcome outcome;
    struct login login = login_of(name, 200, NULL);
    login.issuer_subject = slice_str("a new account");
    struct command command = issuer_command(COMMAND_LOG_IN, login);
    command.domains_revision = store_local_domains(store)->revision;
    const bool succeeds = store_would_change(store, &command, store_time_ms(store), &outcome);
    expect(succeeds || strstr(outcome.error.message, "already in use") != NULL, "%s", outcome.error.message);
    return succeeds;
}

static struct command build_link(const char *name)
{
    return put_account(
        "user:ops", &(struct account){.issuer = slice_str("corp"), .id = slice_str(name), .person = slice_str(name)});
}

static struct command build_unlink(const char *name)
{
    static char account[64];
    (void)snprintf(account, sizeof account, "corp %s", name);
    return fixture_named(COMMAND_REMOVE_ACCOUNT, "user:ops", account);
}

static struct command build_release(const char *name)
{
    return fixture_named(COMMAND_RELEASE_NAME, "user:ops", name);
}

static struct store *restore_store(struct store *store)
{
    struct lapse_error error;
    struct buf bytes = fixture_snapshot(store, 4096);
    struct store *restored = fixture_restore(buf_slice(&bytes), 4096, NULL, &error);
    expect_not_null(restored, "%s", error.message);
    expect(fixture_same_digest(store, restored));
    buf_free(&bytes);
    store_free(store);
    return restored;
}

Test(certificate_names, a_name_stays_in_use_until_an_operator_releases_it)
{
    struct store *store = create_store();
    use_certificate(store, "user:cert", 1);
    store = restore_store(store);
    expect(!may_claim(store, "user:cert") && may_claim(store, "user:unused"));
    expect_eq(fixture_must(store, build_release("user:cert"), T0).n_events, 1, "the audit log records the release");
    expect(may_claim(store, "user:cert"));
    expect_refused(store, build_release("user:cert"), LAPSE_NOT_FOUND, "already free");
    points_finish(store);
}

Test(certificate_names, a_link_frees_capacity_and_its_removal_protects_the_name_again)
{
    struct store *store = create_store();
    use_certificate(store, "user:cert", 1);
    const uint32_t n = certificate_names_count(store);
    fixture_must(store, build_link("user:cert"), T0);
    expect_eq(certificate_names_count(store), n - 1);
    fixture_must(store, log_in("user:cert", 1, NULL), T0);
    fixture_must(store, build_unlink("user:cert"), T0);
    expect_refused(store, log_in("user:cert", 2, NULL), LAPSE_PERMISSION_DENIED, "already in use");
    points_finish(store);
}

Test(certificate_names, the_raise_to_level_7_seeds_the_names_that_the_store_knows)
{
    fixture_use_level(LEVEL_SIXTH);
    struct store *store = create_store();
    use_certificate(store, "user:forgotten", 1);
    expect(may_claim(store, "user:forgotten"), "level 6 is frozen");
    fixture_must(store, log_in("user:sso", 1, NULL), T0);
    struct command by_login = build_request("user:sso", 2), for_another = build_request("user:cert", 3);
    by_login.login = key(1);
    for_another.request.terms.subject = slice_str("user:newcomer");
    fixture_must(store, by_login, T0);
    fixture_must(store, for_another, T0);
    fixture_must(store, fixture_about(COMMAND_APPROVE, 2, "user:app1"), T0);
    fixture_must(store, give_roles("user:app1", 0), T0);
    expect_null(store_object_at(store, OBJECT_CERTIFICATE_NAME, 0));

    fixture_must(store, fixture_raise_level(LEVEL_SEVENTH), T0);
    fixture_must(store, give_roles("user:app2", 0), T0);
    fixture_must(store, build_unlink("user:sso"), T0);
    remove_grants(store);
    expect(!may_claim(store, "user:cert") && !may_claim(store, "user:app1") && !may_claim(store, "user:app2"));
    expect(may_claim(store, "user:newcomer") && may_claim(store, "user:sso"));
    points_finish(store);
}

Test(certificate_names, a_new_local_domain_keeps_the_protection)
{
    struct store *store = create_store();
    use_certificate(store, "user:cert@partner.example", 1);
    use_certificate(store, "user:other@elsewhere.example", 2);
    struct command add = {.type = COMMAND_SET_LOCAL_DOMAIN,
                          .principal = slice_str("user:ops"),
                          .set_local_domain = {.domain = slice_str("partner.example"), .add = true}};
    fixture_must(store, add, T0);
    expect(!may_claim(store, "user:cert") && may_claim(store, "user:other"));
    points_finish(store);
}

Test(certificate_names, a_full_table_rejects_no_call_and_is_reported)
{
    struct store *store = create_store();
    struct store_limit limits[STORE_LIMITS];
    for (uint32_t i = certificate_names_count(store); i < LIMIT_CERTIFICATE_NAMES; i++) {
        char name[32];
        (void)snprintf(name, sizeof name, "unlinked user:p%05u", i);
        objects_write(store, &(struct object){.kind = OBJECT_CERTIFICATE_NAME, .name = slice_str(name)});
    }
    use_certificate(store, "user:late", 1);
    fixture_must(store, log_in("user:sso", 1, NULL), T0);
    store_list_limits(store, limits);
    const struct store_limit *row = limits;
    while (strcmp(row->name, "certificate_names") != 0)
        row++;
    expect(row->usage.used == LIMIT_CERTIFICATE_NAMES && row->usage.limit == LIMIT_CERTIFICATE_NAMES);
    fixture_must(store, build_release("user:p00100"), T0);
    use_certificate(store, "user:late", 2);
    expect(!may_claim(store, "user:late") && !may_claim(store, "user:p00101"));
    store_free(store);
}

struct person {
    char name[16];
    bool has_used_certificate, has_account;
};

/* Applies one random change that concerns the person, and updates the model. */
static void change_person(struct store *store, struct person *person, struct fixture_random *random, uint64_t number)
{
    struct command write = build_request(person->name, number);
    switch (fixture_pick(random, 5)) {
    case 0:
        fixture_must(store, write, T0);
        person->has_used_certificate = true;
        break;
    case 1: /* A rejected write leaves no record. */
        write.request.terms.resource = slice_str("");
        expect(fixture_apply(store, write, T0).error.code != LAPSE_OK);
        break;
    case 2:
        fixture_must(store, person->has_account ? build_unlink(person->name) : build_link(person->name), T0);
        person->has_account = !person->has_account;
        break;
    case 3: /* Neither does a write with a login. */
        write.login = key((uint8_t)number);
        if (person->has_account) {
            fixture_must(store, log_in(person->name, (uint8_t)number, NULL), T0);
            fixture_must(store, write, T0);
        }
        break;
    default:
        expect_eq(fixture_apply(store, build_release(person->name), T0).error.code == LAPSE_OK,
                  person->has_used_certificate || person->has_account);
        person->has_used_certificate = person->has_account = false;
    }
}

Test(certificate_names, random_changes_agree_with_a_model)
{
    for (uint64_t seed = 1; seed <= 10; seed++) {
        struct store *store = create_store();
        struct person people[] = {{"user:a"}, {"user:ab"}, {"user:b"}};
        struct fixture_random random = {seed};
        for (uint64_t step = 1; step <= 50; step++) {
            change_person(store, &people[fixture_pick(&random, ARRAY_LEN(people))], &random, step);
            remove_grants(store);
            if (fixture_pick(&random, 10) == 0)
                store = restore_store(store);
            for (const struct person *person = people; person < people + ARRAY_LEN(people); person++)
                expect_eq(may_claim(store, person->name), !person->has_used_certificate && !person->has_account,
                          "seed %u, step %u: %s", (unsigned)seed, (unsigned)step, person->name);
        }
        points_finish(store);
    }
}
