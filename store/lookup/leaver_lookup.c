#include "store/lookup/leaver_lookup.h"

#include <inttypes.h>
#include <stdio.h>

#include "proto/model.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/accounts_index.h"
#include "store/state/apply.h"

struct leaver leavers_read(const struct object *object)
{
    struct leaver leaver = {0};
    CHECK(leaver_read(object->value, &leaver));
    return leaver;
}

struct slice leavers_key_name(char mark, struct slice owner, const char *rest, char buf[LIMIT_OBJECT_NAME])
{
    size_t len = strlen(rest);
    CHECK(owner.len > 0 && 3 + owner.len + len <= LIMIT_OBJECT_NAME);
    buf[0] = mark;
    buf[1] = buf[2 + owner.len] = ' ';
    memcpy(buf + 2, owner.data, owner.len);
    memcpy(buf + 3 + owner.len, rest, len);
    return slice_of(buf, 3 + owner.len + len);
}

struct slice leavers_key_at_revision(char mark, struct slice client, uint64_t revision, char buf[LIMIT_OBJECT_NAME])
{
    char digits[LEAVER_REVISION_DIGITS + 1];
    (void)snprintf(digits, sizeof digits, "%016" PRIx64, revision);
    return leavers_key_name(mark, client, digits, buf);
}

bool leavers_name_is_free(const struct store *store, const struct leaver *leaver)
{
    const struct object *object = NULL;
    struct account account;
    if (leaver->state != LEAVER_RETIRED)
        return false;
    while ((object = accounts_index_next(store, leaver->person, object)) != NULL) {
        CHECK(lapse_is_ok(account_decode(object->value, true, &account, NULL)));
        if (account.revision < leaver->revision)
            return false;
    }
    return true;
}

/* If the person has several leaver objects, one that the SCIM client has not enabled again takes precedence. */
const struct object *leavers_of(const struct store *store, struct slice person)
{
    const struct object *found = NULL, *key;
    char buf[LIMIT_OBJECT_NAME];
    if (store->objects.kinds[OBJECT_LEAVER].n == 0 || !principal_is_person(person) || person.len > LIMIT_PRINCIPAL)
        return NULL;
    const struct slice start = leavers_key_name('=', person, "", buf);
    for (uint32_t i = store_object_from(store, OBJECT_SCIM_KEY, start);
         (key = store_object_at(store, OBJECT_SCIM_KEY, i)) != NULL && slice_starts_with(key->name, start); i++) {
        const struct object *object = store_object(store, OBJECT_LEAVER, key->value);
        if (object == NULL)
            continue;
        const struct leaver leaver = leavers_read(object);
        if (leavers_name_is_free(store, &leaver))
            continue;
        if (leaver.state != LEAVER_RETURNING || leaver.ending)
            return object;
        found = object;
    }
    return found;
}

lapse_result leavers_refuse(const struct object *object, enum lapse_code code, struct lapse_error *error)
{
    const struct leaver leaver = leavers_read(object);
    const struct slice name = leaver.person.len > 0 ? leaver.person : slice_str("this account");
    if (leaver.state == LEAVER_RETURNING)
        return lapse_fail(
            error, code, "%.*s was disabled, and will be enabled at their next login through issuer %.*s (lapse login)",
            TRUNCATED(name), TRUNCATED(leaver.issuer));
    return lapse_fail(error, code,
                      "%.*s is disabled (by SCIM client %.*s); ask your identity provider's administrator, or an "
                      "operator (lapse scim leavers)",
                      TRUNCATED(name), TRUNCATED(leaver.scim_client));
}

lapse_result store_is_enabled(const struct store *store, struct slice principal, struct lapse_error *error)
{
    const struct object *object = leavers_of(store, accounts_person(store, principal));
    return object == NULL ? lapse_ok() : leavers_refuse(object, LAPSE_PERMISSION_DENIED, error);
}

static bool has_covered_key(const struct store *store, struct slice name, uint64_t barrier)
{
    char buf[LIMIT_OBJECT_NAME];
    return store_object(store, OBJECT_SCIM_KEY, leavers_key_at_revision('@', name, barrier, buf)) != NULL;
}

bool leavers_hold_covers(const struct store *store, uint64_t barrier, struct slice name)
{
    return name.len > 0 && (!has_covered_key(store, LEAVER_ALL_RECORDED, barrier) ||
                            (name.len <= LIMIT_PRINCIPAL && has_covered_key(store, name, barrier)));
}

bool leavers_hold_visit(const struct store *store, uint64_t barrier, bool (*visit)(void *arg, struct slice name),
                        void *arg)
{
    char digits[1 + LEAVER_REVISION_DIGITS + 1];
    (void)snprintf(digits, sizeof digits, " %016" PRIx64, barrier);
    const struct slice start = slice_str("@ "), suffix = slice_str(digits);
    const struct object *key;
    if (!has_covered_key(store, LEAVER_ALL_RECORDED, barrier))
        return false;
    for (uint32_t i = store_object_from(store, OBJECT_SCIM_KEY, start);
         (key = store_object_at(store, OBJECT_SCIM_KEY, i)) != NULL && slice_starts_with(key->name, start); i++) {
        const size_t used = start.len + suffix.len, len = key->name.len > used ? key->name.len - used : 0;
        const bool is_covered = len > 0 && slice_equal(slice_of(key->name.data + start.len + len, suffix.len), suffix);
        if (!visit(arg, slice_of(key->name.data + start.len, is_covered ? len : 0)))
            return false;
    }
    return true;
}

struct slice leavers_reason(const struct leaver *leaver, char buf[LIMIT_REASON])
{
    (void)snprintf(buf, LIMIT_REASON, "disabled by SCIM client %.*s", TRUNCATED(leaver->scim_client));
    return slice_str(buf);
}

struct slice leavers_format_reason(const struct object *object, char buf[LIMIT_REASON])
{
    const struct leaver leaver = leavers_read(object);
    return leavers_reason(&leaver, buf);
}
