/* What the store keeps for SCIM, and its bytes: senders, their users and groups, and the accounts that they have disabled.
 * Pure, without a store. The rules: docs/design/identity.md#leavers-and-scim.
 *
 * Objects are sorted by name, so what belongs together has names with the same beginning:
 *
 *   OBJECT_SCIM_CLIENT     SENDER
 *   OBJECT_SCIM_RESOURCE   SENDER Users ID, SENDER Groups ID
 *   OBJECT_SCIM_MEMBER     SENDER GROUP-ID USER-ID
 *   OBJECT_SCIM_KEY        SENDER HASH ID       finds resources by name or by externalId
 *   OBJECT_LEAVER          ISSUER ID            as an account */
#ifndef LAPSE_PROTO_POLICY_SCIM_H
#define LAPSE_PROTO_POLICY_SCIM_H

#include "base/bytes.h"
#include "base/limits.h"

/* These three are as in lapse.v1, where the members are explained; slices are borrowed. */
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

/* Numbers of lapse.v1.LeaverState. */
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

/* Strict: fields ascend, all are known, none is empty. `stored` false: it comes in a command, without what is the store's.
 * INVALID_ARGUMENT names the member. */
lapse_result scim_client_decode(struct slice bytes, bool stored, struct scim_client *sender,
                                struct lapse_error *error) LAPSE_MUST_USE;
lapse_result scim_resource_decode(struct slice bytes, bool stored, struct scim_resource *resource,
                                  struct lapse_error *error) LAPSE_MUST_USE;
/* Whether the token with this SHA-256 is good at `now_ms`, in cluster time. */
bool scim_client_has_token(const struct scim_client *sender, struct slice sha256, int64_t now_ms);

/* --- names -------------------------------------------------------------------------------------------------------- */

enum scim_type { SCIM_USERS, SCIM_GROUPS };
/* "Users" or "Groups". */
const char *scim_type_name(enum scim_type type);

/* An id has so many hexadecimal digits, in lower case. */
#define SCIM_ID_LEN 32
bool scim_id_is_valid(struct slice id);

/* Where a resource is. */
struct scim_place {
    struct slice scim_client;
    enum scim_type type;
    struct slice id;
};
/* Takes a resource's name apart; false: it is malformed. */
bool scim_place_parse(struct slice name, struct scim_place *place) LAPSE_MUST_USE;

/* Each function writes into `room`, and returns a slice of it. An empty last part gives the beginning that all such names
 * share. A sender's name has at most LIMIT_POLICY bytes, and ids are valid. */
#define SCIM_NAME_SIZE (LIMIT_POLICY + 2 * (1 + SCIM_ID_LEN) + 1)
struct slice scim_resource_name(const struct scim_place *place, char room[SCIM_NAME_SIZE]);
struct slice scim_member_name(struct slice sender, struct slice group, struct slice user, char room[SCIM_NAME_SIZE]);
/* The key by which the resource at `place` is found. Names compare without the case of ASCII letters, externalIds with
 * it (RFC 7643). `value` has at most LIMIT_SCIM_NAME bytes. */
enum scim_key { SCIM_BY_NAME, SCIM_BY_EXTERNAL_ID };
struct slice scim_key_name(const struct scim_place *place, enum scim_key by, struct slice value,
                           char room[SCIM_NAME_SIZE]);
/* The id with which the name of a resource, a member or a key ends. */
static inline struct slice scim_id_of(struct slice name)
{
    return slice_of(name.data + name.len - SCIM_ID_LEN, SCIM_ID_LEN);
}

#endif
