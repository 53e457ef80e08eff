#include "proto/grant/lock.h"

#include "base/arrays.h"
#include "base/check.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"

struct slice lock_name(enum lock_kind kind, struct slice target, char name[LOCK_NAME_SIZE])
{
    static const char *const kinds[] = {
        [LOCK_SUBJECT] = "subject:", [LOCK_RESOURCE] = "resource:", [LOCK_POINT] = "point:", [LOCK_LOGIN] = "login:"};
    size_t len = strlen(kinds[kind]);
    CHECK(len + target.len <= LOCK_NAME_SIZE);
    memcpy(name, kinds[kind], len);
    memcpy(name + len, target.data, target.len);
    return slice_of(name, len + target.len);
}

bool lock_names_principal(const struct lock *lock, struct slice principal)
{
    if (lock->kind != LOCK_SUBJECT || principal.len == 0)
        return false;
    return slices_contain(lock->other_names, lock->n_other_names, principal) || slice_equal(lock->target, principal);
}

/* Returns true if a login lock's target is `key` in hexadecimal. */
static bool is_lock_for_key(const struct lock *lock, struct slice key)
{
    char hex[2 * LOGIN_KEY_BYTES + 1];
    if (key.len != LOGIN_KEY_BYTES)
        return false;
    slice_to_hex(key, hex);
    return slice_equal(lock->target, slice_str(hex));
}

bool lock_denies(const struct lock *lock, const struct grant_query *query, int64_t now_ms)
{
    if (!lock_holds(lock, now_ms))
        return false;
    if (lock->kind == LOCK_LOGIN)
        return is_lock_for_key(lock, query->key) || is_lock_for_key(lock, query->token_login_key);
    if (lock->kind == LOCK_RESOURCE)
        return resource_overlaps(lock->target, query->resource);
    return lock_names_principal(lock, query->subject) || lock_names_principal(lock, query->spiffe_id) ||
           lock_names_principal(lock, query->requester);
}

static lapse_result login_key_validate(struct slice key, struct lapse_error *error)
{
    bool is_valid = key.len == (size_t)2 * LOGIN_KEY_BYTES && slice_has_only(key, ASCII_LOWER_HEX);
    return is_valid ? lapse_ok()
                    : lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                                 "target must be the login's key, which has 64 hexadecimal digits");
}

static lapse_result validate_target(const struct lock *lock, struct lapse_error *error)
{
    if (lock->target.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "target is missing; specify the subject, resource or enforcement point to lock");
    if (lock->kind == LOCK_SUBJECT)
        return principal_validate(lock->target, "target", error);
    if (lock->kind == LOCK_LOGIN)
        return login_key_validate(lock->target, error);
    return lock->kind == LOCK_RESOURCE ? resource_validate(lock->target, true, error)
                                       : point_id_validate(lock->target, error);
}

lapse_result lock_decode(struct slice bytes, struct lock *out, struct lapse_error *error)
{
    struct lock lock = {0};
    if (!lock_read(bytes, &lock))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "lock is not a canonical lapse.v1.Lock: a field is unknown, empty, out of order or invalid");
    if (lock.kind == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "lock: kind is missing; specify subject, resource or point");
    lapse_result result = validate_target(&lock, error);
    if (lapse_is_ok(result))
        result = text_validate(lock.reason, LIMIT_REASON, "reason", error);
    if (lapse_is_ok(result))
        *out = lock;
    return result;
}

lapse_result lock_encode(const struct lock *lock, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    lock_write(&writer, lock);
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}
