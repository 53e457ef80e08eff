/* The users and groups of SCIM senders, and what follows when they change. They are kept so that any node can answer a
 * sender; nothing here allows anybody anything. Only changes act, so a sender may repeat itself:
 *
 *   a user becomes inactive, or is deleted    the account whose id is its externalId is disabled
 *   an inactive user gets another externalId  that account is disabled, too
 *   an inactive user becomes active           the account is enabled, if the externalId is the same as before
 *   a user is created, active                 nothing, also when the account is disabled
 *   a member leaves a group                   the account and its logins lose the group
 *   a group is renamed                        nothing; who leaves it later loses it under its former names, too
 *   a member joins                            nothing: groups come with a login */
#include "store/lifecycle/scim_resources.h"

#include "store/changes/events.h"
#include "store/grants/mover_queue.h"
#include "store/identity/accounts.h"
#include "store/lifecycle/leavers.h"
#include "store/lifecycle/limits.h"
#include "store/lookup/scim_lookup.h"

/* How many former names of a group are remembered: the latest. */
#define FORMER_NAMES 8u

static bool find(const struct store *store, const struct scim_place *place, struct scim_resource *resource)
{
    char name[SCIM_NAME_SIZE];
    const struct object *object = store_object(store, OBJECT_SCIM_RESOURCE, scim_resource_name(place, name));
    *resource = (struct scim_resource){0};
    CHECK(object == NULL || scim_resource_read(object->value, resource));
    return object != NULL;
}

/* --- keys --------------------------------------------------------------------------------------------------------- */

static struct slice value_of(const struct scim_resource *resource, enum scim_key by)
{
    return by == SCIM_BY_NAME ? resource->external_name : resource->external_id;
}

/* How many other resources than that at `place` have this name, or this externalId. */
static uint32_t count_others(const struct store *store, const struct scim_place *place, enum scim_key by,
                             struct slice value)
{
    char room[SCIM_NAME_SIZE];
    const struct slice own = scim_key_name(place, by, value, room);
    return store_objects_count(store, OBJECT_SCIM_KEY, slice_of(own.data, own.len - SCIM_ID_LEN)) -
           (store_object(store, OBJECT_SCIM_KEY, own) != NULL);
}

static void change_keys(struct store *store, const struct scim_place *place, const struct scim_resource *was,
                        const struct scim_resource *now)
{
    char room[SCIM_NAME_SIZE];
    for (enum scim_key by = SCIM_BY_NAME; by <= SCIM_BY_EXTERNAL_ID; by++) {
        if (slice_equal(value_of(was, by), value_of(now, by)))
            continue;
        objects_discard(store, OBJECT_SCIM_KEY, scim_key_name(place, by, value_of(was, by), room));
        if (value_of(now, by).len > 0)
            objects_write(store, &(struct object){OBJECT_SCIM_KEY, scim_key_name(place, by, value_of(now, by), room)});
    }
}

/* The value of this key has a group's former names, the latest first, with a newline behind each. */
static struct slice former_key(const struct scim_place *group, char room[SCIM_NAME_SIZE])
{
    return scim_member_name(group->scim_client, slice_str("was"), group->id, room);
}

static struct slice former_names(const struct store *store, const struct scim_place *group)
{
    char room[SCIM_NAME_SIZE];
    const struct object *key = store_object(store, OBJECT_SCIM_KEY, former_key(group, room));
    return key == NULL ? (struct slice){0} : key->value;
}

static bool take_name(struct slice *names, struct slice *name)
{
    const uint8_t *end = names->len == 0 ? NULL : memchr(names->data, '\n', names->len);
    if (end == NULL || end - names->data > LIMIT_SCIM_NAME)
        return false;
    *name = slice_of(names->data, (size_t)(end - names->data));
    *names = slice_of(end + 1, names->len - name->len - 1);
    return true;
}

static void remember_name(struct store *store, const struct scim_place *group, struct slice was, struct slice now)
{
    char room[SCIM_NAME_SIZE], names[FORMER_NAMES * (LIMIT_SCIM_NAME + 1)];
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
    } while (n < FORMER_NAMES && take_name(&earlier, &name));
    objects_write(store, &(struct object){OBJECT_SCIM_KEY, former_key(group, room), slice_of(names, len)});
}

/* Whether any sender of the issuer has an inactive user with this externalId. */
static bool is_inactive_anywhere(const struct store *store, struct slice issuer, struct slice external_id)
{
    struct scim_client sender;
    struct scim_resource user;
    char room[SCIM_NAME_SIZE];
    for (uint32_t at = 0; scim_clients_next(store, issuer, &at, &sender);) {
        struct scim_place place = {.scim_client = sender.name, .type = SCIM_USERS};
        const struct slice start = scim_key_name(&place, SCIM_BY_EXTERNAL_ID, external_id, room);
        uint32_t first = store_object_from(store, OBJECT_SCIM_KEY, start);
        for (uint32_t n = store_objects_count(store, OBJECT_SCIM_KEY, start); n > 0; n--) {
            place.id = scim_id_of(store_object_at(store, OBJECT_SCIM_KEY, first + n - 1)->name);
            if (find(store, &place, &user) && user.inactive)
                return true;
        }
    }
    return false;
}

/* --- putting ------------------------------------------------------------------------------------------------------ */

/* One command's resource, as it is before. */
struct change {
    struct scim_client sender;
    struct scim_place place;
    struct scim_resource was; /* revision 0: it is new */
};

/* A sender gets no more places than it leaves free for the others. */
static lapse_result check_share(struct apply *apply, const struct change *change, enum object_kind kind, uint32_t more)
{
    const struct store *store = apply->store;
    char room[SCIM_NAME_SIZE];
    const struct slice name = scim_resource_name(&change->place, room);
    uint32_t own = store_objects_count(store, kind, slice_of(name.data, change->place.scim_client.len + 1));
    if (own + store->objects.kinds[kind].n + 2 * more <= object_kind_max(kind))
        return lapse_ok();
    return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                      "this sender has %u %s, which is the limit beside the others: send fewer", own,
                      kind == OBJECT_SCIM_MEMBER ? "memberships" : "users and groups");
}

static struct slice start_of_groups(const struct change *change, char room[SCIM_NAME_SIZE])
{
    return scim_resource_name(&(struct scim_place){.scim_client = change->place.scim_client, .type = SCIM_GROUPS},
                              room);
}

static lapse_result check_put(struct apply *apply, const struct change *change, const struct scim_resource *now)
{
    const struct store *store = apply->store;
    const struct scim_place *place = &change->place;
    char room[SCIM_NAME_SIZE];
    if (change->was.revision != apply->command->put_scim_resource.expected_revision)
        return lapse_fail(apply_error(apply), LAPSE_ABORTED, "it has changed meanwhile: send the request again");
    if (count_others(store, place, SCIM_BY_NAME, now->external_name) > 0)
        return lapse_fail(apply_error(apply), LAPSE_ALREADY_EXISTS, "another %s",
                          place->type == SCIM_USERS ? "user has this userName" : "group has this displayName");
    if (count_others(store, place, SCIM_BY_EXTERNAL_ID, now->external_id) >= LIMIT_SCIM_NAMESAKES)
        return lapse_fail(apply_error(apply), LAPSE_ALREADY_EXISTS,
                          "%u others have this externalId, which is the limit", LIMIT_SCIM_NAMESAKES);
    if (change->was.revision != 0)
        return lapse_ok();
    if (place->type == SCIM_GROUPS &&
        store_objects_count(store, OBJECT_SCIM_RESOURCE, start_of_groups(change, room)) >= LIMIT_SCIM_GROUPS)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "this sender has %u groups, which is the limit: send only those that matter here",
                          LIMIT_SCIM_GROUPS);
    return check_share(apply, change, OBJECT_SCIM_RESOURCE, 1);
}

static struct object encode(struct store *store, const struct scim_resource *resource)
{
    struct wire_writer writer = wire_writer(&store->scratch);
    buf_clear(&store->scratch);
    scim_resource_write(&writer, resource);
    CHECK(!writer.failed);
    return (struct object){OBJECT_SCIM_RESOURCE, resource->name, buf_slice(&store->scratch), 0};
}

/* Nothing can be taken out of the audit log again, so people's attributes don't get into it. */
static void tell(struct apply *apply, struct scim_resource resource)
{
    resource.attributes = (struct slice){0};
    const struct object object = encode(apply->store, &resource);
    events_emit(apply, &(struct store_event){.type = STORE_EVENT_SCIM_CHANGED, .object = &object});
}

static lapse_result put(struct apply *apply, const struct change *change, struct scim_resource *now)
{
    struct store *store = apply->store;
    const struct scim_resource *was = &change->was;
    bool moved = !slice_equal(was->external_id, now->external_id);
    bool disables = now->inactive && (!was->inactive || moved);
    bool disables_former = now->inactive && !was->inactive && moved;
    bool enables = was->inactive && !now->inactive && !moved;
    lapse_result result = check_put(apply, change, now);
    if (lapse_is_ok(result) && disables)
        result = leavers_have_room(apply, &change->sender, now->external_id);
    if (lapse_is_ok(result) && disables_former)
        result = leavers_have_room(apply, &change->sender, was->external_id);
    if (!apply_acts(apply, result))
        return result;
    now->created_ms = was->revision != 0 ? was->created_ms : apply->now_ms;
    now->modified_ms = apply->now_ms;
    now->revision = store->revision + 1;
    tell(apply, *now);
    change_keys(store, &change->place, was, now);
    if (change->place.type == SCIM_GROUPS && was->revision != 0 && !slice_equal(was->external_name, now->external_name))
        remember_name(store, &change->place, was->external_name, now->external_name);
    if (disables_former)
        leavers_disable(apply, &change->sender, was->external_id, was->external_name);
    const struct object object = encode(store, now);
    objects_write(store, &object); /* `was` is gone from here on */
    if (disables)
        leavers_disable(apply, &change->sender, now->external_id, now->external_name);
    if (enables && !is_inactive_anywhere(store, change->sender.issuer, now->external_id))
        leavers_enable(apply, &change->sender, now->external_id);
    return result;
}

/* --- members ------------------------------------------------------------------------------------------------------ */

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

/* Whether the user is a member of the group that has this name now. */
static bool is_in_group_called(const struct store *store, struct slice sender, struct slice user, struct slice name)
{
    char room[SCIM_NAME_SIZE];
    const struct scim_place groups = {.scim_client = sender, .type = SCIM_GROUPS};
    const struct object *key = scim_first(store, OBJECT_SCIM_KEY, scim_key_name(&groups, SCIM_BY_NAME, name, room));
    return key != NULL &&
           store_object(store, OBJECT_SCIM_MEMBER, scim_member_name(sender, scim_id_of(key->name), user, room)) != NULL;
}

/* Tokens name a group by its externalId (Entra) or by its name (Okta, authentik). Whoever owns a group may choose its
 * name, so a name that is another group's externalId counts for nothing. An account has the name of its last login. */
static void leave(struct apply *apply, const struct change *change, const struct scim_resource *user)
{
    const struct scim_resource *group = &change->was;
    char room[ACCOUNT_NAME_SIZE];
    if (user->external_id.len == 0)
        return;
    const struct slice account = account_name(change->sender.issuer, user->external_id, room);
    lose_group(apply, account, group->external_id);
    struct slice former = former_names(apply->store, &change->place), name = group->external_name;
    do {
        if (count_others(apply->store, &change->place, SCIM_BY_EXTERNAL_ID, name) == 0 &&
            !is_in_group_called(apply->store, change->place.scim_client, scim_id_of(user->name), name))
            lose_group(apply, account, name);
    } while (take_name(&former, &name));
}

/* A member whom the sender has never described is passed over: refusing it would lose the others. */
static lapse_result change_members(struct apply *apply, const struct change *change)
{
    struct store *store = apply->store;
    const struct slice ids = apply->command->update_scim_members.user_ids;
    struct scim_resource told = change->was, user;
    bool join = apply->command->update_scim_members.add;
    uint32_t n = (uint32_t)(ids.len / SCIM_ID_LEN);
    char room[SCIM_NAME_SIZE];
    lapse_result result = join ? check_share(apply, change, OBJECT_SCIM_MEMBER, n) : lapse_ok();
    if (!apply_acts(apply, result))
        return result;
    *(join ? &told.joined : &told.left) = n;
    tell(apply, told);
    for (uint32_t i = 0; i < n; i++) {
        const struct scim_place place = {change->place.scim_client, SCIM_USERS,
                                         slice_of(ids.data + i * SCIM_ID_LEN, SCIM_ID_LEN)};
        const struct slice name = scim_member_name(place.scim_client, change->place.id, place.id, room);
        if (!find(store, &place, &user))
            continue;
        if (join) {
            objects_write(store, &(struct object){OBJECT_SCIM_MEMBER, name});
        } else {
            objects_discard(store, OBJECT_SCIM_MEMBER, name);
            leave(apply, change, &user);
        }
    }
    return result;
}

/* --- deleting ----------------------------------------------------------------------------------------------------- */

/* A group's members leave it before, in commands of their own. */
static lapse_result delete_one(struct apply *apply, const struct change *change)
{
    struct store *store = apply->store;
    const struct scim_place *place = &change->place;
    struct scim_resource last = change->was;
    char start[SCIM_NAME_SIZE], room[SCIM_NAME_SIZE];
    bool is_user = place->type == SCIM_USERS;
    if (!is_user &&
        scim_first(store, OBJECT_SCIM_MEMBER, scim_member_name(place->scim_client, place->id, (struct slice){0}, room)))
        return lapse_fail(apply_error(apply), LAPSE_ABORTED, "members have joined meanwhile: send the request again");
    lapse_result result = is_user ? leavers_have_room(apply, &change->sender, last.external_id) : lapse_ok();
    if (!apply_acts(apply, result))
        return result;
    last.deleted = true;
    tell(apply, last);
    if (is_user) {
        const struct slice groups = start_of_groups(change, start);
        uint32_t first = store_object_from(store, OBJECT_SCIM_RESOURCE, groups);
        for (uint32_t n = store_objects_count(store, OBJECT_SCIM_RESOURCE, groups); n > 0; n--) {
            struct slice group = scim_id_of(store_object_at(store, OBJECT_SCIM_RESOURCE, first + n - 1)->name);
            objects_discard(store, OBJECT_SCIM_MEMBER, scim_member_name(place->scim_client, group, place->id, room));
        }
        leavers_disable(apply, &change->sender, last.external_id, last.external_name);
    }
    change_keys(store, place, &last, &(struct scim_resource){0});
    if (!is_user)
        objects_discard(store, OBJECT_SCIM_KEY, former_key(place, room));
    objects_discard(store, OBJECT_SCIM_RESOURCE, apply->command->delete_scim_resource.name);
    return result;
}

/* --- commands ----------------------------------------------------------------------------------------------------- */

lapse_result scim_resources_validate(const struct command *command, struct lapse_error *error)
{
    struct scim_resource resource;
    struct scim_place place;
    if (command->type == COMMAND_PUT_SCIM_RESOURCE)
        return scim_resource_decode(command->put_scim_resource.resource, false, &resource, error);
    if (!scim_place_parse(command_get_name(command), &place))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "name: not that of a user or a group");
    if (command->type == COMMAND_DELETE_SCIM_RESOURCE)
        return lapse_ok();
    const struct slice ids = command->update_scim_members.user_ids;
    bool good = place.type == SCIM_GROUPS && ids.len > 0 && ids.len % SCIM_ID_LEN == 0 &&
                ids.len <= LIMIT_SCIM_MEMBERS_PER_COMMAND * SCIM_ID_LEN;
    for (size_t at = 0; good && at < ids.len; at += SCIM_ID_LEN)
        good = scim_id_is_valid(slice_of(ids.data + at, SCIM_ID_LEN));
    return good ? lapse_ok()
                : lapse_fail(error, LAPSE_INVALID_ARGUMENT, "it takes a group, and from 1 to %u ids of users",
                             LIMIT_SCIM_MEMBERS_PER_COMMAND);
}

lapse_result scim_resources_apply(struct apply *apply)
{
    const struct command *command = apply->command;
    struct scim_resource now = {.name = command_get_name(command)};
    struct change change;
    bool puts = command->type == COMMAND_PUT_SCIM_RESOURCE;
    CHECK((!puts || scim_resource_read(command->put_scim_resource.resource, &now)) &&
          scim_place_parse(now.name, &change.place));
    if (!scim_clients_find(apply->store, change.place.scim_client, &change.sender))
        return lapse_fail(apply_error(apply), LAPSE_UNAUTHENTICATED, "this sender was removed");
    if (!find(apply->store, &change.place, &change.was) && (!puts || command->put_scim_resource.expected_revision != 0))
        return lapse_fail(apply_error(apply), LAPSE_NOT_FOUND, "there is no such user or group");
    if (puts)
        return put(apply, &change, &now);
    return command->type == COMMAND_DELETE_SCIM_RESOURCE ? delete_one(apply, &change) : change_members(apply, &change);
}

/* --- the modules -------------------------------------------------------------------------------------------------- */

static const char *check_resource(const struct store *store, const struct object *object)
{
    struct scim_resource resource;
    return lapse_is_ok(scim_resource_decode(object->value, true, &resource, NULL)) &&
                   slice_equal(resource.name, object->name) && resource.revision > 0 &&
                   resource.revision <= store->revision && object->due_ms == 0
               ? NULL
               : "bad SCIM user or group";
}

static const char *check_member(const struct store *store, const struct object *object)
{
    (void)store;
    return object->name.len > 2 * SCIM_ID_LEN && scim_id_is_valid(scim_id_of(object->name)) && object->value.len == 0 &&
                   object->due_ms == 0
               ? NULL
               : "bad member of a SCIM group";
}

const struct object_module scim_resource_module = {.check = check_resource};

const struct object_module scim_member_module = {.check = check_member};
