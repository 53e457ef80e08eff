#include "tests/unit/store/admin_roles_fixture.h"

#include "base/check.h"
#include "proto/model.h"

struct store *admin_roles_store(void)
{
    struct policy_rule rules[] = {governed_rule("roles", ALL_ROLES), governed_rule("all", "*")};
    struct store *store = store_with_issuer();
    fixture_must(store, governed_policy(rules, 2), T0);
    return store;
}

struct command sent_by(const char *principal, struct command command)
{
    command.principal = slice_str(principal);
    return command;
}

struct command request_role(uint64_t number, const char *principal, uint32_t role)
{
    struct command command = sent_by(principal, fixture_request(number));
    command.request.terms.subject = command.principal;
    command.request.terms.resource = admin_role_resource(role);
    command.request.terms.actions[0] = slice_str(ADMIN_ROLE_ACTION);
    command.request.terms.duration_ms = HOUR_MS;
    return command;
}

struct command give_roles_until(const char *member, uint32_t roles, int64_t expires_ms)
{
    return (struct command){.type = COMMAND_SET_ROLE_EXPIRY,
                            .principal = slice_str("user:ops"),
                            .set_role_expiry = {.member = slice_str(member), .roles = roles, .expires_ms = expires_ms}};
}

static struct command with_value(enum command_type type, lapse_result encoded, struct buf *value)
{
    CHECK(lapse_is_ok(encoded));
    struct command command = {.type = type, .principal = slice_str("user:ops")};
    command_set_object(&command, keep(value));

    buf_free(value);
    return command;
}

struct command lock_on(enum lock_kind kind, const char *target, int64_t until_ms)
{
    const struct lock lock = {
        .kind = kind, .target = slice_str(target), .reason = slice_str("suspected"), .until_ms = until_ms};
    struct buf value;
    buf_init(&value, LIMIT_OBJECT_BYTES);
    return with_value(COMMAND_LOCK, lock_encode(&lock, &value), &value);
}

struct command lift_lock(const char *name)
{
    return sent_by("user:ops", (struct command){.type = COMMAND_UNLOCK, .unlock.name = slice_str(name)});
}

struct command offboard_one(const char *member)
{
    return sent_by("user:ops",
                   (struct command){.type = COMMAND_OFFBOARD,
                                    .offboard = {.subject = slice_str(member), .reason = slice_str("left")}});
}

struct command start_campaign_on(const char *name, const char *resource, int64_t due_ms)
{
    const struct campaign campaign = {.name = slice_str(name),
                                      .resources = {slice_str(resource != NULL ? resource : "")},
                                      .n_resources = resource != NULL,
                                      .due_ms = due_ms};
    struct buf value;
    buf_init(&value, LIMIT_OBJECT_BYTES);
    return with_value(COMMAND_START_CAMPAIGN, campaign_encode(&campaign, &value), &value);
}

void catch_up_to(struct store *store, int64_t now_ms)
{
    do
        fixture_must(store, fixture_advance(LIMIT_ADVANCE_BATCH), now_ms);
    while (store_next_due_ms(store) <= now_ms);
}

uint32_t admin_roles_at(const struct store *store, const char *principal, int64_t now_ms)
{
    int64_t until_ms;
    return store_roles_at(store, slice_str(principal), (struct slice){0}, now_ms, &until_ms) & ADMIN_ROLE_MASK;
}

struct role_expiry role_expiry_of(const struct store *store, const char *member)
{
    const struct object *object = store_object(store, OBJECT_ROLE_EXPIRY, slice_str(member));
    struct role_expiry term = {0};
    CHECK(object == NULL || role_expiry_read(object->value, &term));
    return term;
}

struct store *restored_from(struct store *store)
{
    struct buf bytes = fixture_snapshot(store, 100000);
    struct store *restored = fixture_restore(buf_slice(&bytes), 100000, NULL, NULL);
    CHECK(restored != NULL && fixture_same_digest(store, restored));
    buf_free(&bytes);
    return restored;
}
