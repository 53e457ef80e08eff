/* SCIM clients, which may report that the people of one issuer have left.
 *
 *   PUT_SCIM_CLIENT --> has a token --PUT_SCIM_CLIENT--> has a new token; the old one is valid during the overlap
 *                           '--REMOVE_SCIM_CLIENT--> removed: no token --its users and groups are deleted--> deleted
 */
#include "store/lifecycle/scim_clients.h"

#include "base/arrays.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"
#include "store/lifecycle/leavers.h"
#include "store/lookup/cluster_lookup.h"
#include "store/lookup/scim_lookup.h"

/* Number of a removed client's objects that are deleted per millisecond. */
#define DELETE_BATCH 256u

lapse_result scim_clients_validate(const struct command *command, struct lapse_error *error)
{
    struct scim_client scim_client;
    if (command->type == COMMAND_REMOVE_SCIM_CLIENT)
        return object_name_validate(command_get_name(command), "name", error);
    const struct command_put_scim_client *change = &command->put_scim_client;
    lapse_result result = scim_client_decode(change->client, false, &scim_client, error);
    if (lapse_is_ok(result) && (change->rotate != (scim_client.issuer.len == 0) || change->overlap_ms < 0 ||
                                change->overlap_ms > (change->rotate ? LIMIT_SCIM_OVERLAP_MS_MAX : 0)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "a new SCIM client needs an issuer and no overlap; a token rotation needs an overlap within "
                          "the limit and no issuer");
    return result;
}

static void store_client(struct apply *apply, struct scim_client *scim_client)
{
    struct buf *scratch = &apply->store->scratch;
    struct wire_writer writer = wire_writer(scratch);
    scim_client->put_by = apply->command->principal;
    scim_client->put_ms = apply->now_ms;
    scim_client->revision = apply->store->revision + 1;
    buf_clear(scratch);
    scim_client_write(&writer, scim_client);
    CHECK(!writer.failed);
    objects_publish(apply, STORE_EVENT_SCIM_CLIENT_CHANGED,
                    &(struct object){OBJECT_SCIM_CLIENT, scim_client->name, buf_slice(scratch),
                                     scim_client->removed ? apply->now_ms : 0});
}

/* A token identifies its client, so two clients cannot share a token. */
static lapse_result check_token(struct apply *apply, struct slice sha256)
{
    const struct object *object;
    for (uint32_t i = 0; (object = object_at(&apply->store->objects, OBJECT_SCIM_CLIENT, i)) != NULL; i++) {
        const struct scim_client other = scim_clients_read(object);
        if (scim_client_has_token(&other, sha256, apply->now_ms))
            return lapse_fail(apply_error(apply), LAPSE_ALREADY_EXISTS,
                              "this token is already in use; generate a new token");
    }
    return lapse_ok();
}

static lapse_result add_client(struct apply *apply, struct scim_client *scim_client)
{
    const struct object_table *objects = &apply->store->objects;
    const struct object *was = object_find(objects, OBJECT_SCIM_CLIENT, scim_client->name);
    if (was != NULL)
        return lapse_fail(apply_error(apply), LAPSE_ALREADY_EXISTS,
                          scim_clients_read(was).removed
                              ? "SCIM client %.*s is still being removed; try again in a moment"
                              : "SCIM client %.*s already exists; use `lapse scim rotate` to replace its token",
                          TRUNCATED(scim_client->name));
    if (object_find(objects, OBJECT_ISSUER, scim_client->issuer) == NULL)
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND, "issuer %.*s not found; see `lapse issuer list`",
                          TRUNCATED(scim_client->issuer));
    if (objects->kinds[OBJECT_SCIM_CLIENT].n >= LIMIT_SCIM_CLIENTS)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "the cluster has reached the limit of %u SCIM clients; remove one", LIMIT_SCIM_CLIENTS);
    lapse_result result = check_token(apply, scim_client->token_sha256);
    if (apply_acts(apply, result))
        store_client(apply, scim_client);
    return result;
}

lapse_result scim_clients_apply(struct apply *apply)
{
    const struct command *command = apply->command;
    bool removes = command->type == COMMAND_REMOVE_SCIM_CLIENT;
    struct scim_client requested = {.name = command_get_name(command), .removed = true}, was;
    lapse_result result =
        removes ? lapse_ok()
                : scim_client_decode(command->put_scim_client.client, false, &requested, apply_error(apply));
    CHECK(lapse_is_ok(result));
    if (!removes && !command->put_scim_client.rotate)
        return add_client(apply, &requested);
    if (!scim_clients_find(apply->store, requested.name, &was))
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND, "SCIM client %.*s not found; see `lapse scim list`",
                          TRUNCATED(requested.name));
    if (removes && leavers_are_held(apply->store, requested.name))
        return lapse_fail(
            apply_error(apply), LAPSE_FAILED_PRECONDITION,
            "leavers of SCIM client %.*s are held for an operator's confirmation; confirm or dismiss the hold first "
            "(lapse lifecycle show). To block the client immediately, rotate its token with --now",
            TRUNCATED(requested.name));
    if (!removes)
        result = check_token(apply, requested.token_sha256);
    if (!apply_acts(apply, result))
        return result;
    requested.issuer = was.issuer;
    if (!removes && command->put_scim_client.overlap_ms != 0) {
        requested.old_token_sha256 = was.token_sha256;
        requested.old_until_ms = cluster_time_of_caller(apply, -command->put_scim_client.overlap_ms);
    }
    store_client(apply, &requested);
    return result;
}

/* --- The object module -------------------------------------------------------------------------------------------- */

static const char *check_client(const struct store *store, const struct object *object)
{
    struct scim_client scim_client;
    return lapse_is_ok(scim_client_decode(object->value, true, &scim_client, NULL)) &&
                   slice_equal(scim_client.name, object->name) && scim_client.revision <= store->revision &&
                   scim_client.removed == (object->due_ms != 0)
               ? NULL
               : "invalid SCIM client";
}

/* Deletes the data of a removed client. This disables no person and removes no person from a group. */
static void delete_client_data(struct apply *apply, const struct object *object)
{
    static const enum object_kind kinds[] = {OBJECT_SCIM_MEMBER, OBJECT_SCIM_KEY, OBJECT_SCIM_RESOURCE};
    char prefix_buf[LIMIT_POLICY + 1];
    const struct slice start = slice_join(object->name, ' ', (struct slice){0}, prefix_buf);
    uint32_t left = DELETE_BATCH;
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++) {
        uint32_t first = store_object_from(apply->store, kinds[i], start);
        /* Delete from the last object backwards, which moves the fewest elements of the table. */
        for (uint32_t n = store_objects_count(apply->store, kinds[i], start); n > 0 && left > 0; n--, left--)
            objects_discard(apply->store, kinds[i], store_object_at(apply->store, kinds[i], first + n - 1)->name);
    }
    if (left > 0)
        objects_discard(apply->store, OBJECT_SCIM_CLIENT, object->name);
    else
        objects_write(apply->store, &(struct object){object->kind, object->name, object->value, apply->now_ms + 1});
}

const struct object_module scim_client_module = {.check = check_client, .due = delete_client_data};
