#include "store/identity/leaver_records.h"

#include "base/sha256.h"
#include "proto/model.h"
#include "store/changes/events.h"
#include "store/changes/objects.h"
#include "store/identity/lock_records.h"
#include "store/lookup/leaver_lookup.h"
#include "store/lookup/lock_lookup.h"

/* Intervals at which the store retries a postponed step of disabling a user: while the user is the last operator, and
 * while the queue of bulk revocations is full. */
#define OPERATOR_RETRY_MS 10000
#define CAPACITY_RETRY_MS 10

const struct object *leavers_find(const struct store *store, struct slice issuer, struct slice id)
{
    char name[ACCOUNT_NAME_SIZE];
    return id.len == 0 ? NULL : store_object(store, OBJECT_LEAVER, account_name(issuer, id, name));
}

bool leavers_is_blocked(const struct leaver *leaver)
{
    return leaver->state >= LEAVER_DISABLED;
}

/* Returns the name of the leaver's index entry (OBJECT_SCIM_KEY), or an empty slice if it needs none. */
static struct slice key_of(const struct leaver *leaver, char key_buf[LIMIT_OBJECT_NAME])
{
    uint8_t hash[SHA256_BYTES];
    char hex[SHA256_BYTES + 1];
    if (leaver->person.len == 0)
        return (struct slice){0};
    if (leaver->state == LEAVER_HELD)
        return leavers_key_at_revision('?', leaver->scim_client, leaver->revision, key_buf);
    sha256_of(&leaver->name, 1, hash);
    slice_to_hex(slice_of(hash, sizeof hash / 2), hex);
    return leavers_key_name(leavers_is_blocked(leaver) ? '=' : '!', leaver->person, hex, key_buf);
}

lapse_result leavers_permit_account(struct apply *apply, struct slice issuer, struct slice id)
{
    const struct object *object = leavers_find(apply->store, issuer, id);
    if (object == NULL)
        return lapse_ok();
    const struct leaver leaver = leavers_read(object);
    return leavers_is_blocked(&leaver) ? leavers_refuse(object, LAPSE_PERMISSION_DENIED, apply_error(apply))
                                       : lapse_ok();
}

lapse_result leavers_permit_login(struct apply *apply, const struct login *login)
{
    const struct store *store = apply->store;
    const struct object *own = leavers_find(store, login->issuer, login->issuer_subject);
    if (own == NULL) /* The account may have been disabled while the issuer identified people by `sub`. */
        own = leavers_find(store, login->issuer, login->sub);
    if (own != NULL && principal_is_person(login->subject)) {
        const struct leaver leaver = leavers_read(own);
        const struct object *bar = locks_of_principal(store, login->subject, apply->now_ms);
        bool only_returns = bar != NULL && bar->kind == OBJECT_LEAVER && leavers_read(bar).state == LEAVER_RETURNING &&
                            !leavers_read(bar).ending;
        if (leaver.state == LEAVER_RETURNING && only_returns)
            return locks_permit(apply, (struct slice){0}, (struct slice){0});
        if (leavers_is_blocked(&leaver) && leaver.state != LEAVER_RETURNING)
            return leavers_refuse(own, LAPSE_PERMISSION_DENIED, apply_error(apply));
    }
    return locks_permit(apply, login->subject, (struct slice){0});
}

static struct object encode_leaver(struct apply *apply, const struct leaver *leaver)
{
    struct buf *scratch = &apply->store->scratch;
    struct wire_writer writer = wire_writer(scratch);
    buf_clear(scratch);
    leaver_write(&writer, leaver);
    CHECK(!writer.failed);
    int64_t due_ms = leaver->ending                          ? apply->now_ms + CAPACITY_RETRY_MS
                     : leaver->state == LEAVER_LAST_OPERATOR ? apply->now_ms + OPERATOR_RETRY_MS
                                                             : leaver->retires_ms;
    return (struct object){OBJECT_LEAVER, leaver->name, buf_slice(scratch), due_ms};
}

static void forget_key(struct store *store, struct slice name)
{
    const struct object *object = store_object(store, OBJECT_LEAVER, name);
    char key_buf[LIMIT_OBJECT_NAME];
    if (object == NULL)
        return;
    const struct leaver leaver = leavers_read(object);
    objects_discard(store, OBJECT_SCIM_KEY, key_of(&leaver, key_buf));
}

/* Returns a copy of the stored leaver's person, or an empty slice. */
static struct slice copy_person(const struct store *store, struct slice name, char buf[LIMIT_PRINCIPAL + 1])
{
    const struct object *object = store_object(store, OBJECT_LEAVER, name);
    CHECK(slice_to_cstr(object == NULL ? slice_str("") : leavers_read(object).person, buf, LIMIT_PRINCIPAL + 1));
    return slice_str(buf);
}

void leavers_put(struct apply *apply, enum store_event_type type, struct leaver *leaver)
{
    struct store *store = apply->store;
    char key_buf[LIMIT_OBJECT_NAME], person[LIMIT_PRINCIPAL + 1];
    const struct slice previous_person = copy_person(store, leaver->name, person);
    forget_key(store, leaver->name);
    if (type != 0)
        leaver->revision = store->revision + 1;
    const struct object object = encode_leaver(apply, leaver),
                        *now = object_put(&store->objects, &store->digest, &object);
    *leaver = leavers_read(now);
    const struct slice key = key_of(leaver, key_buf);
    if (key.len > 0)
        objects_write(store, &(struct object){OBJECT_SCIM_KEY, key, leaver->name});
    if (type != 0)
        events_emit(apply, &(struct store_event){.type = type, .object = now});
    locks_update_leaver(apply, previous_person);
    locks_update_leaver(apply, leaver->person);
}

void leavers_remove(struct apply *apply, const struct object *object, struct slice reason)
{
    struct leaver leaver = leavers_read(object);
    char buf[LIMIT_PRINCIPAL + 1];
    const struct slice person = copy_person(apply->store, object->name, buf);
    forget_key(apply->store, object->name);
    leaver.reason = reason;
    const struct object last = encode_leaver(apply, &leaver);
    objects_delete(apply, STORE_EVENT_ENABLED, OBJECT_LEAVER, object->name, &last);
    locks_update_leaver(apply, person);
}

void leavers_return(struct apply *apply, struct slice person)
{
    const struct object *object;
    while ((object = leavers_of(apply->store, person)) != NULL)
        leavers_remove(apply, object, slice_str("logged in"));
}
