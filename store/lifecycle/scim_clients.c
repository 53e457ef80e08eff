/* SCIM senders: who may say that people of one issuer have left.
 *
 *   PUT_SCIM_SENDER --> it has a token --PUT_SCIM_SENDER--> a new one, and for a while the old one
 *                            '--REMOVE_SCIM_SENDER--> removed: no token --all its users and groups are forgotten--> gone */
#include "store/lifecycle/scim_clients.h"

#include "proto/grant/identifiers.h"
#include "proto/model.h"
#include "store/lifecycle/leavers.h"
#include "store/lookup/cluster_lookup.h"
#include "store/lookup/scim_lookup.h"

/* How many objects of a removed sender are forgotten in one millisecond. */
#define FORGOTTEN_AT_ONCE 256u

lapse_result scim_clients_validate(const struct command *command, struct lapse_error *error)
{
    struct scim_client sender;
    if (command->type == COMMAND_REMOVE_SCIM_CLIENT)
        return object_name_validate(command_get_name(command), "name", error);
    const struct command_put_scim_client *change = &command->put_scim_client;
    lapse_result result = scim_client_decode(change->client, false, &sender, error);
    if (lapse_is_ok(result) && (change->rotate != (sender.issuer.len == 0) || change->overlap_ms < 0 ||
                                change->overlap_ms > (change->rotate ? LIMIT_SCIM_OVERLAP_MS_MAX : 0)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "a new sender has an issuer and no overlap; one that rotates its token has no issuer");
    return result;
}

static void put(struct apply *apply, struct scim_client *sender)
{
    struct buf *scratch = &apply->store->scratch;
    struct wire_writer writer = wire_writer(scratch);
    sender->put_by = apply->command->principal;
    sender->put_ms = apply->now_ms;
    sender->revision = apply->store->revision + 1;
    buf_clear(scratch);
    scim_client_write(&writer, sender);
    CHECK(!writer.failed);
    objects_publish(
        apply, STORE_EVENT_SCIM_CLIENT_CHANGED,
        &(struct object){OBJECT_SCIM_CLIENT, sender->name, buf_slice(scratch), sender->removed ? apply->now_ms : 0});
}

/* A token says who sends, so it can't be two senders'. */
static lapse_result check_token(struct apply *apply, struct slice sha256)
{
    const struct object *object;
    for (uint32_t i = 0; (object = object_at(&apply->store->objects, OBJECT_SCIM_CLIENT, i)) != NULL; i++) {
        const struct scim_client other = scim_clients_read(object);
        if (scim_client_has_token(&other, sha256, apply->now_ms))
            return lapse_fail(apply_error(apply), LAPSE_ALREADY_EXISTS, "this token is in use; draw a new one");
    }
    return lapse_ok();
}

static lapse_result add(struct apply *apply, struct scim_client *sender)
{
    const struct object_table *objects = &apply->store->objects;
    const struct object *was = object_find(objects, OBJECT_SCIM_CLIENT, sender->name);
    if (was != NULL)
        return lapse_fail(apply_error(apply), LAPSE_ALREADY_EXISTS,
                          scim_clients_read(was).removed
                              ? "sender %.*s is still being removed; try again in a moment"
                              : "sender %.*s exists; `lapse scim rotate` gives it a new token",
                          SHOWN(sender->name));
    if (object_find(objects, OBJECT_ISSUER, sender->issuer) == NULL)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND, "no issuer %.*s; look at `lapse issuer list`",
                          SHOWN(sender->issuer));
    if (objects->kinds[OBJECT_SCIM_CLIENT].n >= LIMIT_SCIM_CLIENTS)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "there are %u senders, which is the limit; remove one", LIMIT_SCIM_CLIENTS);
    lapse_result result = check_token(apply, sender->token_sha256);
    if (apply_acts(apply, result))
        put(apply, sender);
    return result;
}

lapse_result scim_clients_apply(struct apply *apply)
{
    const struct command *command = apply->command;
    bool removes = command->type == COMMAND_REMOVE_SCIM_CLIENT;
    struct scim_client asked = {.name = command_get_name(command), .removed = true}, was;
    lapse_result result =
        removes ? lapse_ok() : scim_client_decode(command->put_scim_client.client, false, &asked, apply_error(apply));
    CHECK(lapse_is_ok(result));
    if (!removes && !command->put_scim_client.rotate)
        return add(apply, &asked);
    if (!scim_clients_find(apply->store, asked.name, &was))
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND, "no sender %.*s; look at `lapse scim list`",
                          SHOWN(asked.name));
    if (removes && leavers_are_held(apply->store, asked.name))
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "leavers of %.*s are held: confirm or dismiss that first (lapse lifecycle show). To shut "
                          "the sender out now, rotate its token with --now",
                          SHOWN(asked.name));
    if (!removes)
        result = check_token(apply, asked.token_sha256);
    if (!apply_acts(apply, result))
        return result;
    asked.issuer = was.issuer;
    if (!removes && command->put_scim_client.overlap_ms != 0) {
        asked.old_token_sha256 = was.token_sha256;
        asked.old_until_ms = cluster_time_of_caller(apply, -command->put_scim_client.overlap_ms);
    }
    put(apply, &asked);
    return result;
}

/* --- the module --------------------------------------------------------------------------------------------------- */

static const char *check(const struct store *store, const struct object *object)
{
    struct scim_client sender;
    return lapse_is_ok(scim_client_decode(object->value, true, &sender, NULL)) &&
                   slice_equal(sender.name, object->name) && sender.revision <= store->revision &&
                   sender.removed == (object->due_ms != 0)
               ? NULL
               : "bad SCIM sender";
}

/* Nobody is disabled, or leaves a group, because their sender is removed. */
static void due(struct apply *apply, const struct object *object)
{
    static const enum object_kind kinds[] = {OBJECT_SCIM_MEMBER, OBJECT_SCIM_KEY, OBJECT_SCIM_RESOURCE};
    char room[LIMIT_POLICY + 1];
    memcpy(room, object->name.data, object->name.len);
    room[object->name.len] = ' ';
    const struct slice start = slice_of(room, object->name.len + 1);
    uint32_t left = FORGOTTEN_AT_ONCE;
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++) {
        uint32_t first = store_object_from(apply->store, kinds[i], start);
        /* From the last one on: that moves the fewest in the table. */
        for (uint32_t n = store_objects_count(apply->store, kinds[i], start); n > 0 && left > 0; n--, left--)
            objects_discard(apply->store, kinds[i], store_object_at(apply->store, kinds[i], first + n - 1)->name);
    }
    if (left > 0)
        objects_discard(apply->store, OBJECT_SCIM_CLIENT, object->name);
    else
        objects_write(apply->store, &(struct object){object->kind, object->name, object->value, apply->now_ms + 1});
}

const struct object_module scim_client_module = {.check = check, .due = due};
