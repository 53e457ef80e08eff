#include "tests/unit/store/logins_fixture.h"

#include "base/check.h"
#include "proto/policy/issuer.h"
#include "proto/model.h"
#include "tests/unit/unit.h"

struct slice keep(const struct buf *value)
{
    static uint8_t bytes[16][4096];
    static unsigned next;
    CHECK(value->len <= sizeof bytes[0]);
    if (value->len == 0)
        return (struct slice){0};
    return slice_of(memcpy(bytes[next++ % ARRAY_LEN(bytes)], value->data, value->len), value->len);
}

struct slice key(uint8_t number)
{
    static uint8_t keys[256][LOGIN_KEY_BYTES];
    memset(keys[number], number, LOGIN_KEY_BYTES);
    return slice_of(keys[number], LOGIN_KEY_BYTES);
}

struct command put_issuer(const char *name)
{
    struct buf value;
    const struct issuer issuer = {.name = slice_str(name),
                                  .url = slice_str("https://login.corp.example"),
                                  .client_id = slice_str("lapse"),
                                  .person.name = slice_str("preferred_username"),
                                  .person.groups = slice_str("groups")};
    buf_init(&value, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(issuer_encode(&issuer, &value)));
    struct command command = {
        .type = COMMAND_PUT_ISSUER, .principal = slice_str("user:ops"), .put_issuer.issuer = keep(&value)};
    buf_free(&value);
    return command;
}

struct command issuer_command(enum command_type type, struct login login)
{
    struct buf value;
    login.issuer = login.issuer.len > 0 ? login.issuer : slice_str("corp");
    login.until_ms = login.until_ms != 0 ? login.until_ms : -10 * HOUR_MS;
    buf_init(&value, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(login_encode(&login, &value)));
    struct command command = {.type = type};
    command_set_object(&command, keep(&value));

    buf_free(&value);
    return command;
}

struct login login_of(const char *subject, uint8_t number, const char *group)
{
    struct login login = {.key = key(number), .subject = slice_str(subject), .issuer_subject = slice_str(subject)};
    login.n_groups = group != NULL;
    login.groups[0] = slice_str(group != NULL ? group : "");
    return login;
}

struct command log_in(const char *subject, uint8_t number, const char *group)
{
    return issuer_command(COMMAND_LOG_IN, login_of(subject, number, group));
}

struct command log_out(const char *by, const char *whom)
{
    return (struct command){.type = COMMAND_LOG_OUT,
                            .principal = slice_str(by),
                            .log_out = {.subject = slice_str(whom), .reason = slice_str("laptop stolen")}};
}

struct command give_roles(const char *member, uint32_t roles)
{
    return (struct command){.type = COMMAND_SET_ROLES,
                            .principal = slice_str("user:ops"),
                            .set_roles = {.member = slice_str(member), .roles = roles}};
}

struct command put_account(const char *by, const struct account *account)
{
    struct buf value;
    buf_init(&value, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(account_encode(account, &value)));
    struct command command = {
        .type = COMMAND_ADD_ACCOUNT, .principal = slice_str(by), .add_account.account = keep(&value)};
    buf_free(&value);
    return command;
}

struct store *store_with_issuer(void)
{
    struct store *store = fixture_store(NULL);
    fixture_must(store, put_issuer("corp"), T0);
    return store;
}

void expect_refused(struct store *store, struct command command, enum lapse_code code, const char *word)
{
    struct store_outcome outcome = fixture_apply(store, command, T0);
    expect_eq(outcome.error.code, code, "%s: %s", word, outcome.error.message);
    expect_not_null(strstr(outcome.error.message, word), "%s", outcome.error.message);
}

struct command scim_disable(struct store *store, const char *person)
{
    const struct slice name = slice_str("hr Users 00000000000000000000000000000001");
    struct buf value;
    buf_init(&value, LIMIT_OBJECT_BYTES);
    struct wire_writer writer = wire_writer(&value);
    scim_client_write(&writer, &(struct scim_client){slice_str("hr"), slice_str("corp"), key(1)});
    fixture_must(store,
                 (struct command){.type = COMMAND_PUT_SCIM_CLIENT,
                                  .principal = slice_str("user:ops"),
                                  .put_scim_client.client = keep(&value)},
                 T0);
    buf_clear(&value);
    scim_resource_write(&writer, &(struct scim_resource){name, slice_str(person), slice_str(person), true});
    const struct command command = {.type = COMMAND_PUT_SCIM_RESOURCE, .put_scim_resource.resource = keep(&value)};
    buf_free(&value);
    return command;
}
