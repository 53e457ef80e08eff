#include "tests/unit/store/movers_fixture.h"

#include <stdio.h>

#include "base/check.h"
#include "proto/model.h"
#include "tests/unit/store/store_policy_fixture.h"

const char *movers_person(uint32_t person)
{
    static char names[100][12];
    (void)snprintf(names[person], sizeof names[0], "user:p%u", person);
    return names[person];
}

struct command movers_groups(enum command_type type, uint32_t person, uint32_t groups)
{
    static const char *const names[] = {"group:dba", "group:eng", "group:ops"};
    struct login login = login_of(movers_person(person), (uint8_t)(person + 1), NULL);
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (groups & 1u << i)
            login.groups[login.n_groups++] = slice_str(names[i]);
    return issuer_command(type, login);
}

struct command movers_policy(const char *databases, const char *dba, bool for_all)
{
    struct slice groups[] = {S(dba), S("group:ops"), S("group:dba")}, all = S("*");
    struct slice resources[] = {S(databases), S("web/*"), S("log/*"), S("hr/*"), S("team/*")};
    const struct policy_patterns everybody = {&all, 1};
    struct policy_rule rules[] = {
        {.name = S("db"), .requesters = {groups, 2}, .subjects = everybody, .automatic = true, .delegation_depth = 1},
        {.name = S("web"), .requesters = everybody, .eligibility = true, .automatic = true},
        {.name = S("log"), .requesters = {groups + 1, 1}, .automatic = true, .outlives_basis = true},
        {.name = S("hr"), .requesters = {groups + 2, 1}},
        {.name = S("team"), .requesters = everybody, .subjects = {groups + 2, 1}, .automatic = true},
        {.name = S("all"), .requesters = everybody, .resources = everybody},
    };
    for (size_t i = 0; i < ARRAY_LEN(resources); i++)
        rules[i].resources = (struct policy_patterns){resources + i, 1};
    return fixture_applying(
        &(struct policy){.name = S("p"), .rules = rules, .n_rules = for_all ? 6 : 5, .revoke_disallowed = true});
}

struct command movers_request(uint64_t number, uint32_t person, const char *resource)
{
    struct command command = fixture_request(number);
    command.principal = command.request.terms.subject = S(movers_person(person));
    command.login = key((uint8_t)(person + 1));
    command.request.terms.resource = S(resource);
    command.request.terms.duration_ms = 2 * HOUR_MS;
    return command;
}

struct command movers_named(enum command_type type, const char *name)
{
    struct command command = fixture_named(type, "user:ops", name);
    command_set_reason(&command, S("so it is"));
    return command;
}

struct command movers_eligibility(const char *name, const char *member, const char *resource, int64_t expires_ms)
{
    struct buf value;
    const struct eligibility eligibility = {.name = S(name),
                                            .member = S(member),
                                            .resources = {S(resource)},
                                            .n_resources = 1,
                                            .reason = S("on call"),
                                            .expires_ms = expires_ms};
    buf_init(&value, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(eligibility_encode(&eligibility, &value)));
    const struct command command = {
        .type = COMMAND_PUT_ELIGIBILITY, .principal = S("user:ops"), .put_eligibility.eligibility = keep(&value)};
    buf_free(&value);
    return command;
}

struct command movers_limit(uint32_t most)
{
    struct buf value;
    buf_init(&value, LIMIT_OBJECT_BYTES);
    struct wire_writer writer = wire_writer(&value);
    lifecycle_settings_write(&writer, &(struct lifecycle_settings){.movers_max = most});
    const struct command command = {
        .type = COMMAND_SET_LIFECYCLE, .principal = S("user:ops"), .set_lifecycle.settings = keep(&value)};
    buf_free(&value);
    return command;
}

struct store *movers_store(uint32_t most, uint32_t people, uint32_t groups)
{
    struct store *store = store_with_issuer();
    fixture_must(store, movers_limit(most), T0);
    for (uint32_t person = 0; person < people; person++)
        fixture_must(store, movers_groups(COMMAND_LOG_IN, person, groups), T0);
    fixture_must(store, give_roles("user:p*", ROLE_REQUESTER), T0);
    fixture_must(store, movers_policy("db/*", "group:dba", false), T0);
    return store;
}
