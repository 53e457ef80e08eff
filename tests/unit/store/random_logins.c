#include "tests/unit/store/random_logins.h"

#include "base/check.h"
#include "proto/model.h"
#include "proto/policy/issuer.h"

static const char *const issuers[] = {"corp", "ci"};

static struct slice some_issuer(struct random_commands *world)
{
    return slice_str(issuers[random_pick(world, ARRAY_LEN(issuers))]);
}

/* Returns 32 bytes that the store treats as the SHA-256 of a key or token. */
static struct slice some_key(struct random_commands *world)
{
    static uint8_t keys[64][LOGIN_KEY_BYTES];
    uint32_t number = random_pick(world, ARRAY_LEN(keys));
    memset(keys[number], (int)number + 1, LOGIN_KEY_BYTES);
    return slice_of(keys[number], LOGIN_KEY_BYTES);
}

/* Picks a login from the store, or returns false if there is none. The login is valid until the store changes. */
static bool some_login(struct random_commands *world, struct login *login)
{
    uint32_t n = 0;
    while (store_object_at(world->store, OBJECT_LOGIN, n) != NULL)
        n++;
    return n > 0 && lapse_is_ok(login_decode(store_object_at(world->store, OBJECT_LOGIN, random_pick(world, n))->value,
                                             true, login, NULL));
}

static void end_value(struct random_commands *world, struct command *command, lapse_result encoded)
{
    CHECK(lapse_is_ok(encoded));
    command_set_object(command, buf_slice(&world->value));
}

static void log_in(struct random_commands *world, struct command *command)
{
    struct login known, login = {.subject = random_person(world), .key = some_key(world), .issuer = some_issuer(world)};
    login.issuer_subject = random_chance(world, 90) ? login.subject : slice_str("their successor");
    if (command->type == COMMAND_RENEW_LOGIN && some_login(world, &known))
        login = (struct login){
            .subject = known.subject, .key = known.key, .issuer = known.issuer, .issuer_subject = known.issuer_subject};
    if (random_chance(world, 50))
        login.groups[login.n_groups++] = slice_str("group:dba");
    if (random_chance(world, 30))
        login.groups[login.n_groups++] = slice_str("group:ops");
    if (!slice_starts_with(login.subject, slice_str("user:")))
        login.token = some_key(world);
    if (random_chance(world, 20))
        login.sub = random_chance(world, 50) ? login.subject : slice_str("their successor");
    login.until_ms = random_chance(world, 50) ? -(int64_t)(1 + random_pick(world, 400)) : random_time(world);
    if (login.token.len > 0) {
        login.token_until_ms = -(int64_t)(1 + random_pick(world, 800));
        login.new_key = random_chance(world, 30);
    }
    if (login.token.len > 0 && random_chance(world, 50)) {
        login.responsible = slice_str("user:dev2");
        login.claims[login.n_claims++] = slice_str("ref=main");
    }
    if (command->type == COMMAND_LOG_IN && login.token.len == 0)
        login.origin = login.key.data[0] % (LOGIN_ORIGIN_CONSOLE + 1);
    command->principal = (struct slice){0};
    end_value(world, command, login_encode(&login, random_value(world)));
}

/* Generates a logout by an operator, the issuer or the user. */
static void log_out(struct random_commands *world, struct command *command)
{
    struct login login;
    bool found = some_login(world, &login);
    struct slice subject = found ? login.subject : random_person(world);
    if (found && random_chance(world, 50))
        command->log_out.name = random_keep(world, login.name);
    else
        command->log_out.subject = random_keep(world, subject);
    if (random_chance(world, 40))
        command->principal = random_chance(world, 50) ? (struct slice){0} : random_keep(world, subject);
    command->log_out.reason = slice_str(random_chance(world, 50) ? "a laptop is gone" : "");
}

/* Generates an issuer, which usually replaces the existing one. */
static void put_issuer(struct random_commands *world, struct command *command)
{
    struct issuer issuer = {.name = some_issuer(world),
                            .url = slice_str("https://login.corp.example"),
                            .client_id = slice_str("lapse"),
                            .person.name = slice_str("email")};
    struct issuer *was;
    const struct object *object;
    for (uint32_t i = 0; (object = store_object_at(world->store, OBJECT_ISSUER, i)) != NULL; i++)
        if (slice_equal(object->name, issuer.name) && random_chance(world, 80) &&
            lapse_is_ok(issuer_decode(object->value, &was, NULL))) {
            command->put_issuer.expected_version = was->version;
            issuer_free(was);
        }
    end_value(world, command, issuer_encode(&issuer, random_value(world)));
}

/* Generates an account of a known or unknown user, or registers a key that will identify the user. */
static void add_account(struct random_commands *world, struct command *command)
{
    struct account account = {.person = random_person(world)};
    if (random_chance(world, 50)) {
        account.issuer = some_issuer(world);
        account.id = random_chance(world, 50) ? slice_str("their successor") : random_person(world);
    } else {
        command->principal = random_chance(world, 90) ? account.person : command->principal;
        account.key = some_key(world);
        account.until_ms = -(int64_t)(1 + random_pick(world, 1000));
    }
    end_value(world, command, account_encode(&account, random_value(world)));
}

/* Returns the name of a random object of this kind, or `otherwise` if there is none. */
static struct slice some_name(struct random_commands *world, enum object_kind kind, const char *otherwise)
{
    uint32_t n = 0;
    while (store_object_at(world->store, kind, n) != NULL)
        n++;
    return n == 0 ? slice_str(otherwise)
                  : random_keep(world, store_object_at(world->store, kind, random_pick(world, n))->name);
}

static void put_sender(struct random_commands *world, struct command *command)
{
    struct wire_writer writer = wire_writer(random_value(world));
    command->put_scim_client.rotate = random_chance(world, 20);
    command->put_scim_client.overlap_ms = command->put_scim_client.rotate * random_pick(world, 100);
    scim_client_write(&writer,
                      &(struct scim_client){slice_str("hr"),
                                            command->put_scim_client.rotate ? (struct slice){0} : some_issuer(world),
                                            some_key(world)});
    command->put_scim_client.client = buf_slice(&world->value);
}

/* Generates a SCIM client's command about one of three users and two groups. */
static void word_of_sender(struct random_commands *world, struct command *command)
{
    static const char *const names[] = {
        "hr Users 00000000000000000000000000000001", "hr Users 00000000000000000000000000000002",
        "hr Users 00000000000000000000000000000003", "hr Groups 00000000000000000000000000000004",
        "hr Groups 00000000000000000000000000000005"};
    uint32_t i = command->type == COMMAND_UPDATE_SCIM_MEMBERS ? 3 + random_pick(world, 2) : random_pick(world, 5);
    struct scim_resource was = {0}, now = {slice_str(names[i]), slice_str(i == 3 ? "dba" : i == 4 ? "ops" : names[i])};
    const struct object *object = store_object(world->store, OBJECT_SCIM_RESOURCE, now.name);
    struct wire_writer writer = wire_writer(random_value(world));
    command->principal = (struct slice){0};
    if (command->type != COMMAND_PUT_SCIM_RESOURCE) {
        command_set_name(command, now.name);
        if (command->type == COMMAND_UPDATE_SCIM_MEMBERS) {
            command->update_scim_members.add = random_chance(world, 40);
            command->update_scim_members.user_ids = scim_id_of(slice_str(names[random_pick(world, 3)]));
        }
        return;
    }
    CHECK(object == NULL || scim_resource_read(object->value, &was));
    if (i < 3) {
        now.external_id = object != NULL && random_chance(world, 70) ? was.external_id : random_person(world);
        now.inactive = random_chance(world, 35);
    } else if (random_chance(world, 30)) {
        now.external_name = slice_str(random_chance(world, 50) ? "dba" : "renamed");
    }
    scim_resource_write(&writer, &now);
    command->put_scim_resource.expected_revision = was.revision;
    command->put_scim_resource.resource = buf_slice(&world->value);
}

void random_login_fill(struct random_commands *world, struct command *command)
{
    command->principal = slice_str("user:ops");
    switch (command->type) {
    case COMMAND_LOG_IN:
    case COMMAND_RENEW_LOGIN:
        log_in(world, command);
        break;
    case COMMAND_LOG_OUT:
        log_out(world, command);
        break;
    case COMMAND_PUT_ISSUER:
        put_issuer(world, command);
        break;
    case COMMAND_REMOVE_ISSUER:
        command->remove_issuer.name = some_issuer(world);
        command->remove_issuer.reason = slice_str("moved");
        break;
    case COMMAND_REGISTER_CERTIFICATE:
        command->register_certificate.expires_ms = 1 + (int64_t)random_pick(world, 1000000);
        break;
    case COMMAND_ADD_ACCOUNT:
        add_account(world, command);
        break;
    case COMMAND_REMOVE_ACCOUNT:
        command->remove_account.name = some_name(world, OBJECT_ACCOUNT, "corp nobody");
        break;
    case COMMAND_PUT_SCIM_CLIENT:
        put_sender(world, command);
        break;
    case COMMAND_REMOVE_SCIM_CLIENT:
        command->remove_scim_client.name = slice_str("hr");
        break;
    case COMMAND_PUT_SCIM_RESOURCE:
    case COMMAND_DELETE_SCIM_RESOURCE:
    case COMMAND_UPDATE_SCIM_MEMBERS:
        word_of_sender(world, command);
        break;
    case COMMAND_ENABLE_ACCOUNT:
        command->enable_account.name = some_name(world, OBJECT_LEAVER, "corp nobody");
        break;
    default:
        command_set_name(command, random_person(world));
    }
}

void random_login_show(struct random_commands *world, struct command *command)
{
    struct login login;
    if (command->principal.len == 0 || !random_chance(world, 30))
        return;
    for (uint32_t i = 0; i < 8 && some_login(world, &login); i++)
        if (slice_equal(login.subject, command->principal) || random_chance(world, 1)) {
            command->login = random_keep(world, login.key);
            return;
        }
}
