/* What a lock is, and the one function that says whether it denies a query. As with grant.h, nodes and enforcement
 * points share it and cannot disagree. */
#ifndef LAPSE_PROTO_GRANT_LOCK_H
#define LAPSE_PROTO_GRANT_LOCK_H

#include "proto/grant/grant.h"
#include "proto/limits.h"

/* lapse.v1.LockKind. */
enum lock_kind { LOCK_SUBJECT = 1, LOCK_RESOURCE = 2, LOCK_POINT = 3, LOCK_LOGIN = 4 };

/* All names of one person. Each name but the first is an account. The slices are borrowed. */
struct person_names {
    struct slice names[1 + LIMIT_ACCOUNTS_PER_PERSON];
    uint32_t n;
};

static inline bool person_has_name(const struct person_names *person, struct slice name)
{
    for (uint32_t i = 0; i < person->n; i++)
        if (slice_equal(person->names[i], name))
            return true;
    return false;
}

/* As lapse.v1.Lock; slices are borrowed. */
struct lock {
    struct slice name; /* "subject:...", "resource:...", "point:...", "login:...", "leaver:..." */
    enum lock_kind kind;
    struct slice target;
    struct slice reason;
    int64_t until_ms; /* 0: until lifted */
    struct slice locked_by;
    int64_t locked_ms;
    uint64_t revision;
    bool offboarded;
    struct slice lifted;  /* in the event UNLOCKED only: why */
    struct slice subject; /* LOCK_LOGIN: whose login it was */
    /* LOCK_SUBJECT: the person's names other than `target`. */
    struct slice other_names[LIMIT_ACCOUNTS_PER_PERSON];
    uint32_t n_other_names;
};

/* "subject:TARGET", "resource:TARGET", "point:TARGET", "login:TARGET". */
#define LOCK_NAME_SIZE (sizeof "resource:" - 1 + LIMIT_RESOURCE)
_Static_assert(LOCK_NAME_SIZE <= LIMIT_OBJECT_NAME && LIMIT_RESOURCE >= LIMIT_PRINCIPAL, "each name fits");
/* Writes the name of the lock on a target that is no longer than LIMIT_RESOURCE; the slice is of `name`. */
struct slice lock_name(enum lock_kind kind, struct slice target, char name[LOCK_NAME_SIZE]);

/* The cluster keeps a subject lock with the name "leaver:PERSON" for each person whom a SCIM client has disabled. It is
 * independent of an operator's lock on the same person. */
#define LEAVER_LOCK_PREFIX "leaver:"
static inline bool lock_is_of_leaver(struct slice name)
{
    return slice_starts_with(name, slice_str(LEAVER_LOCK_PREFIX));
}

/* Whether the lock is in force at `now_ms`. */
static inline bool lock_holds(const struct lock *lock, int64_t now_ms)
{
    return lock->until_ms == 0 || now_ms < lock->until_ms;
}
/* Whether the lock denies the query at cluster time `now_ms`. A subject lock denies all of its names, also as the
 * presenter (spiffe_id) and as the requester who may hold the token. A login lock denies the ended login's key. A
 * resource lock denies every resource that overlaps its own. A lock of a point denies no query: the point itself is
 * ended. */
bool lock_denies(const struct lock *lock, const struct grant_query *query, int64_t now_ms);
/* Returns true if this is a subject lock and the principal is its target or one of its other names. */
bool lock_is_about(const struct lock *lock, struct slice principal);

/* Strict: fields ascend and all are known; otherwise INVALID_ARGUMENT or DATA_LOSS, as `error` says. The slices point
 * into the bytes. */
lapse_result lock_decode(struct slice bytes, struct lock *lock, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lock_encode(const struct lock *lock, struct buf *out) LAPSE_MUST_USE;

#endif
