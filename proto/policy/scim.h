/* The SCIM objects and their encoding: clients, their users and groups, and the accounts that they have disabled. These
 * functions do not use the store. docs/design/identity.md#leavers-and-scim describes the rules.
 *
 * Objects are sorted by name, so related objects have names with a common prefix:
 *
 *    OBJECT_SCIM_CLIENT     CLIENT
 *    OBJECT_SCIM_RESOURCE   CLIENT Users ID, CLIENT Groups ID
 *    OBJECT_SCIM_MEMBER     CLIENT GROUP-ID USER-ID
 *    OBJECT_SCIM_KEY        CLIENT HASH ID       index of resources by name or externalId
 *    OBJECT_LEAVER          ISSUER ID            the same name as the account
 */
#ifndef LAPSE_PROTO_POLICY_SCIM_H
#define LAPSE_PROTO_POLICY_SCIM_H

#include "base/bytes.h"
#include "base/limits.h"

/* The lapse.v1 messages document the members of the next three structs. Slices are borrowed. */
struct scim_client {
    struct slice name, issuer, token_sha256, old_token_sha256;
    int64_t old_until_ms;
    struct slice put_by;
    int64_t put_ms;
    uint64_t revision;
    bool removed;
};

struct scim_resource {
    struct slice name, external_name, external_id;
    bool inactive;
    struct slice attributes;
    int64_t created_ms, modified_ms;
    uint64_t revision;
    bool deleted;
    uint32_t joined, left;
};

/* The numbers are those of lapse.v1.LeaverState. */
enum leaver_state {
    LEAVER_HELD = 1,
    LEAVER_LAST_OPERATOR = 2,
    LEAVER_DISABLED = 3,
    LEAVER_RETIRED = 4,
    LEAVER_RETURNING = 5
};

struct leaver {
    struct slice name, issuer, id, person, scim_client, external_name;
    uint32_t state; /* enum leaver_state */
    int64_t since_ms, retires_ms;
    bool ending;
    uint64_t barrier, revision;
    struct slice reason;
};

/* These two functions decode and validate a message. All fields must be known, non-empty and in ascending order. If
 * `stored` is false, the bytes come from a command, and must omit the fields that the store sets. They return
 * INVALID_ARGUMENT and name the invalid field. */
lapse_result scim_client_decode(struct slice bytes, bool stored, struct scim_client *client,
                                struct lapse_error *error) LAPSE_MUST_USE;
lapse_result scim_resource_decode(struct slice bytes, bool stored, struct scim_resource *resource,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* Returns true if the token with this SHA-256 is valid at cluster time `now_ms`. */
bool scim_client_has_token(const struct scim_client *client, struct slice sha256, int64_t now_ms);

/* --- Names -------------------------------------------------------------------------------------------------------- */

enum scim_type { SCIM_USERS, SCIM_GROUPS };
/* Returns "Users" or "Groups". */
const char *scim_type_name(enum scim_type type);

/* Number of lower-case hexadecimal digits in an ID. */
#define SCIM_ID_LEN 32
bool scim_id_is_valid(struct slice id);

/* The parts of a resource's name. */
struct scim_resource_path {
    struct slice scim_client;
    enum scim_type type;
    struct slice id;
};
/* Splits a resource's name into its parts. Returns false if it is malformed. */
bool scim_resource_path_parse(struct slice name, struct scim_resource_path *path) LAPSE_MUST_USE;

/* The following functions write a name to `buf` and return it as a slice. If the last part is empty, the result is the
 * common prefix of all such names. A client's name must have at most LIMIT_POLICY bytes, and IDs must be valid. */
#define SCIM_NAME_SIZE (LIMIT_POLICY + 2 * (1 + SCIM_ID_LEN) + 1)
struct slice scim_resource_name(const struct scim_resource_path *path, char buf[SCIM_NAME_SIZE]);
struct slice scim_member_name(struct slice client, struct slice group, struct slice user, char buf[SCIM_NAME_SIZE]);
/* scim_key_name() writes the name of the index entry for the resource at `path`. Names are compared ignoring ASCII
 * case, and externalIds exactly (RFC 7643). `value` must have at most LIMIT_SCIM_NAME bytes. */
enum scim_key { SCIM_BY_NAME, SCIM_BY_EXTERNAL_ID };
struct slice scim_key_name(const struct scim_resource_path *path, enum scim_key by, struct slice value,
                           char buf[SCIM_NAME_SIZE]);
/* Returns the ID at the end of the name of a resource, member or key. */
static inline struct slice scim_id_of(struct slice name)
{
    return slice_of(name.data + name.len - SCIM_ID_LEN, SCIM_ID_LEN);
}

#endif
