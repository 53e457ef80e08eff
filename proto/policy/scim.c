#include "proto/policy/scim.h"

#include <stdio.h>

#include "base/check.h"
#include "base/sha256.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"

_Static_assert(LIMIT_PRINCIPAL <= LIMIT_SCIM_NAME, "an externalId must fit in a key");

lapse_result scim_client_decode(struct slice bytes, bool stored, struct scim_client *out, struct lapse_error *error)
{
    struct scim_client client = {0};
    if (!scim_client_read(bytes, &client))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "client: a field is unknown, empty, out of order or too long; see lapse.v1.ScimClient");
    if (!stored && (client.old_token_sha256.len > 0 || client.old_until_ms != 0 || client.put_by.len > 0 ||
                    client.put_ms != 0 || client.revision != 0 || client.removed))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "client: set only name, issuer and token_sha256; the cluster sets all other fields");
    if (client.token_sha256.len != (client.removed ? 0 : SHA256_BYTES) ||
        client.old_token_sha256.len != (client.old_until_ms == 0 ? 0 : SHA256_BYTES))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "token_sha256 must be a SHA-256 hash of %d bytes",
                          SHA256_BYTES);
    lapse_result result = object_name_validate(client.name, "name", error);
    if (lapse_is_ok(result))
        result = length_validate(client.name, LIMIT_SCIM_CLIENT_NAME, "name", error);
    if (lapse_is_ok(result) && (stored || client.issuer.len > 0))
        result = object_name_validate(client.issuer, "issuer", error);
    if (lapse_is_ok(result) && stored)
        result = principal_validate(client.put_by, "put_by", error);
    if (lapse_is_ok(result))
        *out = client;
    return result;
}

bool scim_client_has_token(const struct scim_client *client, struct slice sha256, int64_t now_ms)
{
    return !client->removed && (slice_equal(client->token_sha256, sha256) ||
                                (now_ms < client->old_until_ms && slice_equal(client->old_token_sha256, sha256)));
}

/* Validates a single line. Invisible characters are allowed, because rejecting a name would also reject the request
 * that disables its owner. */
static lapse_result check_line(struct slice text, size_t max, const char *field, struct lapse_error *error)
{
    if (text.len <= max && slice_is_text(text, false))
        return lapse_ok();
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "%s must be at most %zu bytes of UTF-8, without control characters", field, max);
}

lapse_result scim_resource_decode(struct slice bytes, bool stored, struct scim_resource *out, struct lapse_error *error)
{
    struct scim_resource resource = {0};
    struct scim_resource_path path;
    if (!scim_resource_read(bytes, &resource) || !scim_resource_path_parse(resource.name, &path) ||
        (resource.deleted && !(stored && resource.inactive)) || resource.joined != 0 || resource.left != 0 ||
        (resource.inactive && path.type == SCIM_GROUPS) ||
        (!stored && (resource.created_ms != 0 || resource.modified_ms != 0 || resource.revision != 0)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "invalid SCIM user or group; see lapse.v1.ScimResource");
    const char *called = path.type == SCIM_USERS ? "userName" : "displayName";
    if (resource.external_name.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is missing", called);
    lapse_result result = check_line(resource.external_name, LIMIT_SCIM_NAME, called, error);
    if (lapse_is_ok(result))
        result = check_line(resource.external_id, LIMIT_PRINCIPAL, "externalId", error);
    if (lapse_is_ok(result))
        result = check_line(resource.attributes, LIMIT_SCIM_ATTRIBUTES, "attributes", error);
    if (lapse_is_ok(result))
        *out = resource;
    return result;
}

/* --- Names -------------------------------------------------------------------------------------------------------- */

const char *scim_type_name(enum scim_type type)
{
    return type == SCIM_USERS ? "Users" : "Groups";
}

bool scim_id_is_valid(struct slice id)
{
    return id.len == SCIM_ID_LEN && slice_has_only(id, ASCII_LOWER_HEX);
}

bool scim_resource_path_parse(struct slice name, struct scim_resource_path *path)
{
    char again[SCIM_NAME_SIZE];
    const uint8_t *blank = name.len <= SCIM_ID_LEN ? NULL : memchr(name.data, ' ', name.len - SCIM_ID_LEN);
    if (blank == NULL)
        return false;
    *path = (struct scim_resource_path){slice_of(name.data, (size_t)(blank - name.data)),
                                        blank[1] == 'U' ? SCIM_USERS : SCIM_GROUPS, scim_id_of(name)};
    return lapse_is_ok(object_name_validate(path->scim_client, "sender", NULL)) && scim_id_is_valid(path->id) &&
           slice_equal(name, scim_resource_name(path, again));
}

struct slice scim_member_name(struct slice client, struct slice group, struct slice user, char buf[SCIM_NAME_SIZE])
{
    int len =
        snprintf(buf, SCIM_NAME_SIZE, "%.*s %.*s %.*s", (int)client.len, (const char *)client.data, (int)group.len,
                 (const char *)group.data, (int)user.len, user.len == 0 ? "" : (const char *)user.data);
    CHECK(len > 0 && len < SCIM_NAME_SIZE);
    return slice_of(buf, (size_t)len);
}

struct slice scim_resource_name(const struct scim_resource_path *path, char buf[SCIM_NAME_SIZE])
{
    return scim_member_name(path->scim_client, slice_str(scim_type_name(path->type)), path->id, buf);
}

struct slice scim_key_name(const struct scim_resource_path *path, enum scim_key by, struct slice value,
                           char buf[SCIM_NAME_SIZE])
{
    uint8_t text[2 + LIMIT_SCIM_NAME] = {(uint8_t)path->type, (uint8_t)by}, hash[SHA256_BYTES];
    char hex[SCIM_ID_LEN + 1];
    CHECK(value.len <= LIMIT_SCIM_NAME);
    for (size_t i = 0; i < value.len; i++) {
        uint8_t c = value.data[i];
        text[2 + i] = by == SCIM_BY_NAME && c >= 'A' && c <= 'Z' ? (uint8_t)(c - 'A' + 'a') : c;
    }
    const struct slice all = slice_of(text, 2 + value.len);
    sha256_of(&all, 1, hash);
    slice_to_hex(slice_of(hash, SCIM_ID_LEN / 2), hex);
    return scim_member_name(path->scim_client, slice_str(hex), path->id, buf);
}
