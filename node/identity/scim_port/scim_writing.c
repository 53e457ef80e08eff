/* Handles POST, PUT, PATCH and DELETE.
 *
 *   read the resource --> apply the request to a draft --> remove members --> put the resource --> add members
 *
 * Nothing is committed until the whole request is validated. A user then needs one command, and a group needs one per
 * LIMIT_SCIM_MEMBERS_PER_COMMAND members. Changes that remove access come first. If the cluster fails in between, the
 * response is 503, and a retry completes the request.
 *
 * As an exception, a request that disables a user still disables the user if the rest of the request is invalid.
 *
 * The response is an error if a user whom the request disables, deletes or removes from a group keeps that access. All
 * other changes of the request then remain in effect. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/random.h"
#include "node/limits.h"
#include "node/identity/scim_port/scim_port_internal.h"
#include "proto/model.h"

/* Maximum number of restarts of a request because a concurrent request has changed the same resource. In each conflict,
 * one of the requests succeeds. */
#define ATTEMPTS (2 * LIMIT_SCIM_REQUESTS)

static bool is_method(const struct scim_exchange *exchange, const char *method)
{
    return strcmp(exchange->method, method) == 0;
}

/* --- Members ------------------------------------------------------------------------------------------------------ */

static int compare_ids(const void *a, const void *b)
{
    return memcmp(a, b, SCIM_ID_LEN);
}

/* Appends the members to remove to `changes[0]`, and those to add to `changes[1]`. A member is removed even if the SCIM
 * client never added it, because a login through the issuer may have put the person into the group. */
static bool plan_members(struct scim_exchange *exchange, const struct scim_draft *draft, struct slice group,
                         struct buf changes[2])
{
    struct buf now;
    const char *id;
    json_t *stays;
    buf_init(&now, SIZE_MAX);
    bool ok = !draft->replaces_members || scim_fetch_members(exchange, group, &now);
    for (size_t at = 0; ok && at < now.len; at += SCIM_ID_LEN)
        if (json_object_getn(draft->members, (const char *)now.data + at, SCIM_ID_LEN) == NULL)
            CHECK(lapse_is_ok(buf_append(&changes[0], now.data + at, SCIM_ID_LEN)));
    json_object_foreach (draft->members, id, stays) {
        if (!json_is_true(stays) || now.len == 0 ||
            bsearch(id, now.data, now.len / SCIM_ID_LEN, SCIM_ID_LEN, compare_ids) == NULL)
            CHECK(lapse_is_ok(buf_append(&changes[json_is_true(stays)], id, SCIM_ID_LEN)));
    }
    buf_free(&now);
    return ok;
}

static bool commit_members(struct scim_exchange *exchange, struct slice group, const struct buf *ids, bool join)
{
    const size_t most = LIMIT_SCIM_MEMBERS_PER_COMMAND * SCIM_ID_LEN;
    for (size_t at = 0; at < ids->len; at += most) {
        const struct slice some = slice_of(ids->data + at, ids->len - at < most ? ids->len - at : most);
        if (!scim_commit(exchange,
                         &(struct command){.type = COMMAND_UPDATE_SCIM_MEMBERS,
                                           .update_scim_members = {.name = group, .user_ids = some, .add = join}}))
            return false;
    }
    return true;
}

/* --- One attempt -------------------------------------------------------------------------------------------------- */

/* Sets the Link header (RFC 8288) to the URL at which the SCIM client can check whether this account's access has
 * ended. */
static void link_receipts(struct scim_exchange *exchange, struct slice external_id)
{
    if (external_id.len == 0)
        return;
    (void)snprintf(exchange->link, sizeof exchange->link, "<%s/Receipts?externalId=", exchange->base);
    for (size_t i = 0; i < external_id.len; i++) {
        uint8_t c = external_id.data[i];
        bool is_plain = (c >= '0' && c <= '9') || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || c == '-';
        cstr_append(exchange->link, sizeof exchange->link, is_plain ? "%c" : "%%%02X", c);
    }
    cstr_append(exchange->link, sizeof exchange->link, ">; rel=\"monitor\"");
}

/* Encodes the draft into `value`. Leaves `value` empty if nothing changes, as when authentik resends everything each
 * hour. */
static bool plan_put(struct scim_exchange *exchange, const struct scim_draft *draft, const struct scim_resource *was,
                     struct buf *value)
{
    struct scim_resource now = {.name = was->name}, checked;
    struct wire_writer writer = wire_writer(value);
    struct lapse_error error;
    char buffer[LIMIT_SCIM_ATTRIBUTES];
    scim_draft_resource(draft, &now, buffer);
    scim_resource_write(&writer, &now);
    if (!lapse_is_ok(scim_resource_decode(buf_slice(value), false, &checked, &error)))
        return scim_fail(&exchange->error, 400, "invalidValue", "%s", error.message);
    if (now.inactive)
        link_receipts(exchange, now.external_id);
    if (slice_equal(now.external_name, was->external_name) && slice_equal(now.external_id, was->external_id) &&
        now.inactive == was->inactive && slice_equal(now.attributes, was->attributes))
        buf_clear(value);
    return true;
}

static bool commit_put(struct scim_exchange *exchange, const struct buf *value, const struct scim_resource *was)
{
    const struct command put = {
        .type = COMMAND_PUT_SCIM_RESOURCE,
        .put_scim_resource = {.resource = buf_slice(value), .expected_revision = was->revision}};
    return value->len == 0 || scim_commit(exchange, &put);
}

/* Applies only `active` and a valid externalId from a refused request. Users may choose a userName that is taken or
 * malformed, and some providers send the userName with each change, including the one that disables the user. */
static bool only_disable(struct scim_exchange *exchange, const struct scim_draft *refused,
                         const struct scim_resource *was, struct buf *value)
{
    const struct slice id = slice_str(json_string_value(json_object_get(refused->attributes, "externalId")));
    struct scim_resource now = *was;
    struct scim_draft draft;
    now.inactive = true;
    if (id.len > 0 && id.len <= LIMIT_PRINCIPAL && slice_is_text(id, false))
        now.external_id = id;
    scim_draft_init(&draft, SCIM_USERS, &now);
    buf_clear(value);
    bool ok = plan_put(exchange, &draft, was, value) && commit_put(exchange, value, was);
    scim_draft_free(&draft);
    return ok;
}

/* Verifies the result of a request for a user, which is the user's deletion or the encoded resource `value`. An empty
 * `value` means that the user is unchanged. */
static bool verify_user(struct scim_exchange *exchange, const struct buf *value, const struct scim_resource *was)
{
    struct scim_resource now = {0};
    if (is_method(exchange, "DELETE"))
        return scim_verify_leaver(exchange, was);
    if (value->len == 0)
        return !was->inactive || scim_verify_leaver(exchange, was);
    CHECK(scim_resource_read(buf_slice(value), &now));
    if (!now.inactive)
        return true;
    /* A request that also changes the externalId disables both accounts. */
    const bool disables_former =
        was->revision != 0 && !was->inactive && !slice_equal(was->external_id, now.external_id);
    return scim_verify_leaver(exchange, &now) && (!disables_former || scim_verify_leaver(exchange, was));
}

/* `was` is the stored resource, or has only a name if the resource is new. Members are removed under the group's
 * previous name. */
static bool change_resource(struct scim_exchange *exchange, const json_t *body, const struct scim_resource *was)
{
    struct scim_draft draft;
    struct scim_error unmatched = {0};
    struct buf value, members[2];
    bool deletes = is_method(exchange, "DELETE");
    buf_init(&value, SIZE_MAX);
    buf_init(&members[0], SIZE_MAX);
    buf_init(&members[1], SIZE_MAX);
    scim_draft_init(&draft, exchange->type, was->revision == 0 ? NULL : was);
    draft.replaces_members = deletes && exchange->type == SCIM_GROUPS;
    bool ok = deletes ||
              ((is_method(exchange, "PATCH") ? scim_draft_patch : scim_draft_replace)(&draft, body, &exchange->error) &&
               plan_put(exchange, &draft, was, &value));
    ok = ok && plan_members(exchange, &draft, scim_id_of(was->name), members) &&
         (was->revision == 0 || (scim_drop_unmatched(exchange, &members[0], &unmatched) &&
                                 commit_members(exchange, was->name, &members[0], false)));
    /* An unmatched member stays in the group, which also stays, so that a retry removes the member. */
    if (ok && deletes && unmatched.status == 0)
        ok = scim_commit(
            exchange, &(struct command){.type = COMMAND_DELETE_SCIM_RESOURCE, .delete_scim_resource.name = was->name});
    else if (ok && !deletes)
        ok = commit_put(exchange, &value, was);
    if (!ok && draft.disables && was->revision != 0 && (exchange->error.status == 400 || exchange->error.status == 409))
        ok = only_disable(exchange, &draft, was, &value);
    ok = ok && commit_members(exchange, was->name, &members[1], true);
    if (deletes && exchange->type == SCIM_USERS)
        link_receipts(exchange, was->external_id);
    ok = ok && (exchange->type != SCIM_USERS || verify_user(exchange, &value, was));
    if (ok && unmatched.status != 0) {
        exchange->error = unmatched;
        ok = false;
    }
    scim_draft_free(&draft);
    buf_free(&members[1]);
    buf_free(&members[0]);
    buf_free(&value);
    return ok;
}

/* --- Methods ------------------------------------------------------------------------------------------------------ */

static void read_nothing(const struct store *store, const struct scim_client *client, void *arg)
{
    (void)store, (void)client, (void)arg;
}

static json_t *create_resource(struct scim_exchange *exchange, const json_t *body)
{
    uint8_t drawn[SCIM_ID_LEN / 2];
    char id[SCIM_ID_LEN + 1], buffer[SCIM_NAME_SIZE];
    random_bytes(drawn, sizeof drawn);
    slice_to_hex(slice_of(drawn, sizeof drawn), id);
    const struct scim_resource_path resource_path = {slice_str(exchange->client_name), exchange->type, slice_str(id)};
    /* The empty read of the store verifies the SCIM client's token. */
    if (!scim_read_store(exchange, read_nothing, NULL) ||
        !change_resource(exchange, body, &(struct scim_resource){.name = scim_resource_name(&resource_path, buffer)}))
        return NULL;
    exchange->status = 201;
    (void)snprintf(exchange->location, sizeof exchange->location, "%s/%s/%s", exchange->base,
                   scim_type_name(exchange->type), id);
    return scim_get(exchange, resource_path.id);
}

static json_t *update_resource(struct scim_exchange *exchange, const json_t *body)
{
    bool ok = false;
    for (uint32_t attempt = 0; !ok; attempt++) {
        struct scim_resource was;
        struct buf bytes;
        ok = scim_fetch(exchange, slice_str(exchange->id), &bytes, &was) && change_resource(exchange, body, &was);
        buf_free(&bytes);
        if (!ok && exchange->error.status != SCIM_CHANGED_MEANWHILE)
            return NULL;
        if (!ok && attempt == ATTEMPTS) {
            exchange->error.status = 503;
            return NULL;
        }
    }
    /* Return no body for a PATCH of a group, so that changing one member does not return all members. */
    if (!is_method(exchange, "DELETE") &&
        !(is_method(exchange, "PATCH") && exchange->type == SCIM_GROUPS && exchange->attributes == NULL))
        return scim_get(exchange, slice_str(exchange->id));
    exchange->status = 204;
    return json_null();
}

json_t *scim_write(struct scim_exchange *exchange)
{
    json_t *body = is_method(exchange, "DELETE")
                       ? NULL
                       : scim_body_parse(exchange->body.data, exchange->body.len, &exchange->error);
    json_t *response = NULL;
    buf_wipe(&exchange->body); /* Wipe the body, because Okta includes a password in it. */
    if (body != NULL || is_method(exchange, "DELETE"))
        response = is_method(exchange, "POST") ? create_resource(exchange, body) : update_resource(exchange, body);
    json_decref(body);
    return response;
}
