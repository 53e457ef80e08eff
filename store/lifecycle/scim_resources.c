/* The users and groups of SCIM clients, and the effects of their changes. Users and groups are stored so that any node
 * can respond to a client, and never grant access. Only changes have an effect, so a client may repeat a request:
 *
 *   a user becomes inactive, or is deleted    the account whose ID is its externalId is disabled
 *   a user is deleted, but keeps access       the user stays, inactive, until the deletion is repeated (from level 7)
 *   an inactive user gets another externalId  that account is disabled too
 *   an inactive user becomes active           the account is enabled, if the externalId is unchanged
 *   an active user is created                 no effect; rejected if the account is disabled
 *   a member leaves a group                   the account and its logins lose the group
 *   a group is renamed                        no effect; a member that leaves later also loses its former names
 *   a member joins a group                    no effect; groups are added only by a login
 */
#include "store/lifecycle/scim_resources.h"

#include "base/shell.h"
#include "proto/command/levels.h"
#include "store/changes/events.h"
#include "store/grants/mover_queue.h"
#include "store/identity/accounts.h"
#include "store/identity/leaver_records.h"
#include "store/lifecycle/leavers.h"
#include "store/lifecycle/limits.h"
#include "store/lookup/leaver_lookup.h"
#include "store/lookup/scim_lookup.h"
#include "store/scim_outcomes.h"

/* Number of a group's most recent former names that are remembered. */
#define FORMER_NAMES 8u

static bool find_resource(const struct store *store, const struct scim_resource_path *path,
                          struct scim_resource *resource)
{
    char name[SCIM_NAME_SIZE];
    const struct object *object = store_object(store, OBJECT_SCIM_RESOURCE, scim_resource_name(path, name));
    *resource = (struct scim_resource){0};
    CHECK(object == NULL || scim_resource_read(object->value, resource));
    return object != NULL;
}

/* --- Keys --------------------------------------------------------------------------------------------------------- */

static struct slice value_of(const struct scim_resource *resource, enum scim_key by)
{
    return by == SCIM_BY_NAME ? resource->external_name : resource->external_id;
}

/* Returns the number of resources, other than the one at `path`, that have this name or externalId. */
static uint32_t count_others(const struct store *store, const struct scim_resource_path *path, enum scim_key by,
                             struct slice value)
{
    char name_buf[SCIM_NAME_SIZE];
    const struct slice own = scim_key_name(path, by, value, name_buf);
    return store_objects_count(store, OBJECT_SCIM_KEY, slice_of(own.data, own.len - SCIM_ID_LEN)) -
           (store_object(store, OBJECT_SCIM_KEY, own) != NULL);
}

static void change_keys(struct store *store, const struct scim_resource_path *path, const struct scim_resource *was,
                        const struct scim_resource *now)
{
    char name_buf[SCIM_NAME_SIZE];
    for (enum scim_key by = SCIM_BY_NAME; by <= SCIM_BY_EXTERNAL_ID; by++) {
        if (slice_equal(value_of(was, by), value_of(now, by)))
            continue;
        objects_discard(store, OBJECT_SCIM_KEY, scim_key_name(path, by, value_of(was, by), name_buf));
        if (value_of(now, by).len > 0)
            objects_write(store,
                          &(struct object){OBJECT_SCIM_KEY, scim_key_name(path, by, value_of(now, by), name_buf)});
    }
}

/* Returns the name of the OBJECT_SCIM_KEY whose value lists a group's former names, latest first, each followed by a
 * newline. */
static struct slice former_key(const struct scim_resource_path *group, char name_buf[SCIM_NAME_SIZE])
{
    return scim_member_name(group->scim_client, slice_str("was"), group->id, name_buf);
}

static struct slice former_names(const struct store *store, const struct scim_resource_path *group)
{
    char name_buf[SCIM_NAME_SIZE];
    const struct object *key = store_object(store, OBJECT_SCIM_KEY, former_key(group, name_buf));
    return key == NULL ? (struct slice){0} : key->value;
}

static bool next_name(struct slice *names, struct slice *name)
{
    const uint8_t *end = names->len == 0 ? NULL : memchr(names->data, '\n', names->len);
    if (end == NULL || end - names->data > LIMIT_SCIM_NAME)
        return false;
    *name = slice_of(names->data, (size_t)(end - names->data));
    *names = slice_of(end + 1, names->len - name->len - 1);
    return true;
}

static void remember_name(struct store *store, const struct scim_resource_path *group, struct slice was,
                          struct slice now)
{
    char name_buf[SCIM_NAME_SIZE], names[FORMER_NAMES * (LIMIT_SCIM_NAME + 1)];
    struct slice earlier = former_names(store, group), name = was;
    size_t len = 0;
    uint32_t n = 0;
    do {
        if (n > 0 && (slice_equal(name, was) || slice_equal(name, now)))
            continue;
        memcpy(names + len, name.data, name.len);
        len += name.len;
        names[len++] = '\n';
        n++;
    } while (n < FORMER_NAMES && next_name(&earlier, &name));
    objects_write(store, &(struct object){OBJECT_SCIM_KEY, former_key(group, name_buf), slice_of(names, len)});
}

/* Returns the number of the SCIM client's inactive users that have this externalId. */
static uint32_t count_inactive(const struct store *store, struct slice client, struct slice external_id)
{
    struct scim_resource user;
    char name_buf[SCIM_NAME_SIZE];
    struct scim_resource_path path = {.scim_client = client, .type = SCIM_USERS};
    const struct slice start = scim_key_name(&path, SCIM_BY_EXTERNAL_ID, external_id, name_buf);
    uint32_t first = store_object_from(store, OBJECT_SCIM_KEY, start), inactive = 0;
    for (uint32_t n = store_objects_count(store, OBJECT_SCIM_KEY, start); n > 0; n--) {
        path.id = scim_id_of(store_object_at(store, OBJECT_SCIM_KEY, first + n - 1)->name);
        inactive += find_resource(store, &path, &user) && user.inactive;
    }
    return inactive;
}

/* Returns true if any SCIM client of the issuer has an inactive user with this externalId. */
static bool is_inactive_anywhere(const struct store *store, struct slice issuer, struct slice external_id)
{
    struct scim_client client;
    for (uint32_t at = 0; scim_clients_next(store, issuer, &at, &client);)
        if (count_inactive(store, client.name, external_id) > 0)
            return true;
    return false;
}

/* --- Storing ------------------------------------------------------------------------------------------------------ */

/* The resource that a command refers to, before the change. */
struct change {
    struct scim_client client;
    struct scim_resource_path path;
    struct scim_resource was; /* The stored user or group; its revision is 0 if it is new. */
};

/* Enforces a fair share: a SCIM client may store no more objects of this kind than remain available to the other
 * clients. */
static lapse_result check_share(struct apply *apply, const struct change *change, enum object_kind kind, uint32_t more)
{
    const struct store *store = apply->store;
    char name_buf[SCIM_NAME_SIZE];
    const struct slice name = scim_resource_name(&change->path, name_buf);
    uint32_t own = store_objects_count(store, kind, slice_of(name.data, change->path.scim_client.len + 1));
    if (own + store->objects.kinds[kind].n + 2 * more <= object_kind_max(kind))
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                      "this SCIM client has reached its quota of %u %s; provision fewer of them", own,
                      kind == OBJECT_SCIM_MEMBER ? "memberships" : "users and groups");
}

static struct slice start_of_groups(const struct change *change, char name_buf[SCIM_NAME_SIZE])
{
    return scim_resource_name(
        &(struct scim_resource_path){.scim_client = change->path.scim_client, .type = SCIM_GROUPS}, name_buf);
}

static lapse_result check_put(struct apply *apply, const struct change *change, const struct scim_resource *now)
{
    const struct store *store = apply->store;
    const struct scim_resource_path *path = &change->path;
    char name_buf[SCIM_NAME_SIZE];
    if (change->was.revision != apply->command->put_scim_resource.expected_revision)
        return lapse_fail(apply_error(apply), LAPSE_ABORTED,
                          "the resource was modified concurrently; retry the request");
    if (count_others(store, path, SCIM_BY_NAME, now->external_name) > 0)
        return lapse_fail(apply_error(apply), LAPSE_ALREADY_EXISTS, "another %s",
                          path->type == SCIM_USERS ? "user has this userName" : "group has this displayName");
    if (count_others(store, path, SCIM_BY_EXTERNAL_ID, now->external_id) >= LIMIT_SCIM_NAMESAKES)
        return lapse_fail(apply_error(apply), LAPSE_ALREADY_EXISTS,
                          "%u other resources have this externalId, which is the limit", LIMIT_SCIM_NAMESAKES);
    if (change->was.revision != 0)
        return lapse_ok();
    if (path->type == SCIM_GROUPS &&
        store_objects_count(store, OBJECT_SCIM_RESOURCE, start_of_groups(change, name_buf)) >= LIMIT_SCIM_GROUPS)
        return lapse_fail(
            apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
            "this SCIM client has %u groups, which is the limit; provision only the groups that Lapse needs",
            LIMIT_SCIM_GROUPS);
    return check_share(apply, change, OBJECT_SCIM_RESOURCE, 1);
}

/* Rejects a change that declares a user active although the account would stay disabled. A successful response would
 * make the provider report that the user has access. Another SCIM client's inactive user is no obstacle, because the
 * account is enabled when that client follows. */
static lapse_result check_activation(struct apply *apply, const struct change *change, struct slice external_id,
                                     bool enables)
{
    const struct object *leaver = leavers_find(apply->store, change->client.issuer, external_id);
    if (leaver == NULL || leavers_read(leaver).state == LEAVER_RETURNING ||
        (enables && count_inactive(apply->store, change->client.name, external_id) == 1))
        return lapse_ok();
    char word[100]; /* A longer word would be truncated with the message. */
    return lapse_fail(apply_error(apply), LAPSE_ALREADY_EXISTS,
                      "the account with this externalId was disabled through another or a deleted SCIM user; an "
                      "operator must run `lapse scim enable %s %s`, and then retry the request",
                      SHELL_SLICE(change->client.issuer, "ISSUER"),
                      shell_suggest(external_id, "EXTERNAL-ID", word, sizeof word));
}

static struct object encode_resource(struct store *store, const struct scim_resource *resource)
{
    struct wire_writer writer = wire_writer(&store->scratch);
    buf_clear(&store->scratch);
    scim_resource_write(&writer, resource);
    CHECK(!writer.failed);
    return (struct object){OBJECT_SCIM_RESOURCE, resource->name, buf_slice(&store->scratch), 0};
}

/* Emits the event without the user's attributes, because personal data could never be removed from the audit log. */
static void emit_change(struct apply *apply, struct scim_resource resource)
{
    resource.attributes = (struct slice){0};
    const struct object object = encode_resource(apply->store, &resource);
    events_emit(apply, &(struct store_event){.type = STORE_EVENT_SCIM_CHANGED, .object = &object});
}

static lapse_result put_resource(struct apply *apply, const struct change *change, struct scim_resource *now)
{
    struct store *store = apply->store;
    const struct scim_resource *was = &change->was;
    bool moved = !slice_equal(was->external_id, now->external_id);
    bool disables = now->inactive && (!was->inactive || moved);
    bool disables_former = now->inactive && !was->inactive && moved;
    bool enables = was->inactive && !now->inactive && !moved;
    bool activates = change->path.type == SCIM_USERS && !now->inactive && (was->inactive || moved);
    lapse_result result = check_put(apply, change, now);
    if (lapse_is_ok(result) && activates && now->external_id.len > 0)
        result = check_activation(apply, change, now->external_id, enables);
    if (lapse_is_ok(result) && disables)
        result = leavers_check_capacity(apply, &change->client, now->external_id);
    if (lapse_is_ok(result) && disables_former)
        result = leavers_check_capacity(apply, &change->client, was->external_id);
    if (!apply_acts(apply, result))
        return result;
    now->created_ms = was->revision != 0 ? was->created_ms : apply->now_ms;
    now->modified_ms = apply->now_ms;
    now->revision = store->revision + 1;
    emit_change(apply, *now);
    change_keys(store, &change->path, was, now);
    if (change->path.type == SCIM_GROUPS && was->revision != 0 && !slice_equal(was->external_name, now->external_name))
        remember_name(store, &change->path, was->external_name, now->external_name);
    if (disables_former)
        leavers_disable(apply, &change->client, was->external_id, was->external_name);
    const struct object object = encode_resource(store, now);
    objects_write(store, &object); /* Writing the object invalidates the slices of `was`. */
    if (disables)
        leavers_disable(apply, &change->client, now->external_id, now->external_name);
    if (enables && !is_inactive_anywhere(store, change->client.issuer, now->external_id))
        leavers_enable(apply, &change->client, now->external_id);
    return result;
}

/* --- Members ------------------------------------------------------------------------------------------------------ */

static void lose_group(struct apply *apply, struct slice account, struct slice claim)
{
    char group[LIMIT_GROUP];
    size_t len;
    if (claim.len == 0 || !group_spell(claim, false, group, sizeof group, &len))
        return;
    struct slice person = accounts_leave_group(apply, account, slice_of(group, len));
    if (person.len > 0)
        movers_lost(apply, person);
}

/* Returns true if the user is a member of the group that currently has this name. */
static bool is_in_group_called(const struct store *store, struct slice client, struct slice user, struct slice name)
{
    char name_buf[SCIM_NAME_SIZE];
    const struct scim_resource_path groups = {.scim_client = client, .type = SCIM_GROUPS};
    const struct object *key = scim_first(store, OBJECT_SCIM_KEY, scim_key_name(&groups, SCIM_BY_NAME, name, name_buf));
    return key != NULL && store_object(store, OBJECT_SCIM_MEMBER,
                                       scim_member_name(client, scim_id_of(key->name), user, name_buf)) != NULL;
}

/* Removes the group from the user's account. Tokens identify a group by its externalId (Entra) or by its name (Okta,
 * authentik). A group's owner can choose its name, so a name that equals another group's externalId is ignored. An
 * account has the group name that was current at its last login. */
static void leave_group(struct apply *apply, const struct change *change, const struct scim_resource *user)
{
    const struct scim_resource *group = &change->was;
    char name_buf[ACCOUNT_NAME_SIZE];
    if (user->external_id.len == 0)
        return;
    const struct slice account = account_name(change->client.issuer, user->external_id, name_buf);
    lose_group(apply, account, group->external_id);
    struct slice former = former_names(apply->store, &change->path), name = group->external_name;
    do {
        if (count_others(apply->store, &change->path, SCIM_BY_EXTERNAL_ID, name) == 0 &&
            !is_in_group_called(apply->store, change->path.scim_client, scim_id_of(user->name), name))
            lose_group(apply, account, name);
    } while (next_name(&former, &name));
}

/* A member that the client has never created is skipped, because rejecting the command would also discard the changes
 * to its other members. */
static lapse_result change_members(struct apply *apply, const struct change *change)
{
    struct store *store = apply->store;
    const struct slice ids = apply->command->update_scim_members.user_ids;
    struct scim_resource reported = change->was, user;
    bool join = apply->command->update_scim_members.add;
    uint32_t n = (uint32_t)(ids.len / SCIM_ID_LEN);
    char name_buf[SCIM_NAME_SIZE];
    lapse_result result = join ? check_share(apply, change, OBJECT_SCIM_MEMBER, n) : lapse_ok();
    if (!apply_acts(apply, result))
        return result;
    *(join ? &reported.joined : &reported.left) = n;
    emit_change(apply, reported);
    for (uint32_t i = 0; i < n; i++) {
        const struct scim_resource_path path = {change->path.scim_client, SCIM_USERS,
                                                slice_of(ids.data + i * SCIM_ID_LEN, SCIM_ID_LEN)};
        const struct slice name = scim_member_name(path.scim_client, change->path.id, path.id, name_buf);
        if (!find_resource(store, &path, &user))
            continue;
        if (join) {
            objects_write(store, &(struct object){OBJECT_SCIM_MEMBER, name});
        } else {
            objects_discard(store, OBJECT_SCIM_MEMBER, name);
            leave_group(apply, change, &user);
        }
    }
    return result;
}

/* --- Deleting ----------------------------------------------------------------------------------------------------- */

/* Returns true if a deleted user must stay stored, so that the client can repeat the deletion. */
static bool must_stay(const struct store *store, const struct change *change)
{
    return store->level >= LEVEL_SEVENTH && change->path.type == SCIM_USERS &&
           store_scim_leaver_outcome(store, &change->client, &change->was) != SCIM_COMPLETE;
}

/* Keeps a deleted user as an inactive one. `deleted` records that the user's account was already reported, so that a
 * retry after an operator's dismissal opens no new hold. */
static void keep_deleted_user(struct apply *apply, struct scim_resource user, uint64_t revision)
{
    user.inactive = true;
    user.modified_ms = apply->now_ms;
    user.revision = revision;
    const struct object object = encode_resource(apply->store, &user);
    objects_write(apply->store, &object);
}

/* Removes a user from all groups of its SCIM client. */
static void discard_memberships(struct store *store, const struct change *change)
{
    char start[SCIM_NAME_SIZE], name_buf[SCIM_NAME_SIZE];
    const struct slice groups = start_of_groups(change, start);
    uint32_t first = store_object_from(store, OBJECT_SCIM_RESOURCE, groups);
    for (uint32_t n = store_objects_count(store, OBJECT_SCIM_RESOURCE, groups); n > 0; n--) {
        struct slice group = scim_id_of(store_object_at(store, OBJECT_SCIM_RESOURCE, first + n - 1)->name);
        objects_discard(store, OBJECT_SCIM_MEMBER,
                        scim_member_name(change->path.scim_client, group, change->path.id, name_buf));
    }
}

/* A group's members must be removed first, in separate commands. */
static lapse_result delete_one(struct apply *apply, const struct change *change)
{
    struct store *store = apply->store;
    const struct scim_resource_path *path = &change->path;
    struct scim_resource last = change->was;
    char name_buf[SCIM_NAME_SIZE];
    const bool is_user = path->type == SCIM_USERS, disables = is_user && !last.deleted;
    if (!is_user && scim_first(store, OBJECT_SCIM_MEMBER,
                               scim_member_name(path->scim_client, path->id, (struct slice){0}, name_buf)))
        return lapse_fail(apply_error(apply), LAPSE_ABORTED,
                          "members were added to the group concurrently; retry the request");
    lapse_result result = disables ? leavers_check_capacity(apply, &change->client, last.external_id) : lapse_ok();
    if (!apply_acts(apply, result))
        return result;
    last.deleted = true;
    emit_change(apply, last);
    const uint64_t revision = store->revision;
    if (disables)
        leavers_disable(apply, &change->client, last.external_id, last.external_name);
    if (must_stay(store, change)) {
        keep_deleted_user(apply, last, revision);
        return result;
    }
    if (is_user)
        discard_memberships(store, change);
    change_keys(store, path, &last, &(struct scim_resource){0});
    if (!is_user)
        objects_discard(store, OBJECT_SCIM_KEY, former_key(path, name_buf));
    objects_discard(store, OBJECT_SCIM_RESOURCE, apply->command->delete_scim_resource.name);
    return result;
}

/* --- Commands ----------------------------------------------------------------------------------------------------- */

lapse_result scim_resources_validate(const struct command *command, struct lapse_error *error)
{
    struct scim_resource resource;
    struct scim_resource_path path;
    if (command->type == COMMAND_PUT_SCIM_RESOURCE)
        return scim_resource_decode(command->put_scim_resource.resource, false, &resource, error);
    if (!scim_resource_path_parse(command_get_name(command), &path))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "name does not identify a SCIM user or group");
    if (command->type == COMMAND_DELETE_SCIM_RESOURCE)
        return lapse_ok();
    const struct slice ids = command->update_scim_members.user_ids;
    bool is_valid = path.type == SCIM_GROUPS && ids.len > 0 && ids.len % SCIM_ID_LEN == 0 &&
                    ids.len <= LIMIT_SCIM_MEMBERS_PER_COMMAND * SCIM_ID_LEN;
    for (size_t at = 0; is_valid && at < ids.len; at += SCIM_ID_LEN)
        is_valid = scim_id_is_valid(slice_of(ids.data + at, SCIM_ID_LEN));
    return is_valid ? lapse_ok()
                    : lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the command requires a group and 1 to %u user IDs",
                                 LIMIT_SCIM_MEMBERS_PER_COMMAND);
}

lapse_result scim_resources_apply(struct apply *apply)
{
    const struct command *command = apply->command;
    struct scim_resource now = {.name = command_get_name(command)};
    struct change change;
    bool puts = command->type == COMMAND_PUT_SCIM_RESOURCE;
    CHECK((!puts || scim_resource_read(command->put_scim_resource.resource, &now)) &&
          scim_resource_path_parse(now.name, &change.path));
    if (!scim_clients_find(apply->store, change.path.scim_client, &change.client))
        return lapse_fail(apply_error(apply), LAPSE_UNAUTHENTICATED, "this SCIM client was removed");
    if (!find_resource(apply->store, &change.path, &change.was) &&
        (!puts || command->put_scim_resource.expected_revision != 0))
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND, "user or group not found");
    if (puts)
        return put_resource(apply, &change, &now);
    return command->type == COMMAND_DELETE_SCIM_RESOURCE ? delete_one(apply, &change) : change_members(apply, &change);
}

/* --- The object modules ------------------------------------------------------------------------------------------- */

static const char *check_resource(const struct store *store, const struct object *object)
{
    struct scim_resource resource;
    return lapse_is_ok(scim_resource_decode(object->value, true, &resource, NULL)) &&
                   slice_equal(resource.name, object->name) && resource.revision > 0 &&
                   resource.revision <= store->revision && object->due_ms == 0
               ? NULL
               : "invalid SCIM user or group";
}

static const char *check_member(const struct store *store, const struct object *object)
{
    (void)store;
    return object->name.len > 2 * SCIM_ID_LEN && scim_id_is_valid(scim_id_of(object->name)) && object->value.len == 0 &&
                   object->due_ms == 0
               ? NULL
               : "invalid member of a SCIM group";
}

const struct object_module scim_resource_module = {.check = check_resource};

const struct object_module scim_member_module = {.check = check_member};
