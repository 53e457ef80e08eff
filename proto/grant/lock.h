/* The representation of a lock, and the function that decides whether it denies an access. As with grant.h, nodes and
 * enforcement points share this code, so they cannot disagree. */
#ifndef LAPSE_PROTO_GRANT_LOCK_H
#define LAPSE_PROTO_GRANT_LOCK_H

#include "proto/grant/grant.h"
#include "proto/limits.h"

/* lapse.v1.LockKind. */
enum lock_kind { LOCK_SUBJECT = 1, LOCK_RESOURCE = 2, LOCK_POINT = 3, LOCK_LOGIN = 4 };

/* All names of one person. Every name after the first comes from an account that is linked to the person. Slices are
 * borrowed. */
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

/* lapse.v1.Lock documents the members. Slices are borrowed. */
struct lock {
    struct slice name; /* Starts with "subject:", "resource:", "point:", "login:" or "leaver:". */
    enum lock_kind kind;
    struct slice target;
    struct slice reason;
    int64_t until_ms; /* When the lock expires; 0 if it lasts until it is lifted. */
    struct slice locked_by;
    int64_t locked_ms;
    uint64_t revision;
    bool offboarded;
    struct slice lifted;  /* Why the lock was lifted; set only in the event UNLOCKED. */
    struct slice subject; /* For LOCK_LOGIN, the subject of the login. */
    /* For LOCK_SUBJECT, the person's names other than `target`. */
    struct slice other_names[LIMIT_ACCOUNTS_PER_PERSON];
    uint32_t n_other_names;
};

/* Maximum length of a lock's name, which is "subject:TARGET", "resource:TARGET", "point:TARGET" or "login:TARGET". */
#define LOCK_NAME_SIZE (sizeof "resource:" - 1 + LIMIT_RESOURCE)
_Static_assert(LOCK_NAME_SIZE <= LIMIT_OBJECT_NAME && LIMIT_RESOURCE >= LIMIT_PRINCIPAL,
               "the name must fit in an object name");
/* Writes the name of the lock on `target` to `name`, and returns it as a slice. `target` must have at most
 * LIMIT_RESOURCE bytes. */
struct slice lock_name(enum lock_kind kind, struct slice target, char name[LOCK_NAME_SIZE]);

/* The cluster keeps a subject lock with the name "leaver:PERSON" for each person whom a SCIM client has disabled. That
 * lock is independent of an operator's lock on the same person. */
#define LEAVER_LOCK_PREFIX "leaver:"
static inline bool lock_is_of_leaver(struct slice name)
{
    return slice_starts_with(name, slice_str(LEAVER_LOCK_PREFIX));
}

/* Returns true if a LOCKED event at `event_ms` only repeats an earlier lock, as it does after a request for a shorter
 * lock. `locked_ms` is that of the event's lock. */
static inline bool lock_is_repeated(int64_t locked_ms, int64_t event_ms)
{
    return locked_ms != 0 && locked_ms < event_ms;
}

/* Returns true if the lock is in force at `now_ms`. */
static inline bool lock_holds(const struct lock *lock, int64_t now_ms)
{
    return lock->until_ms == 0 || now_ms < lock->until_ms;
}
/* Returns true if the lock denies the query at cluster time `now_ms`:
 * - A subject lock denies all of the person's names, whether the name is the subject, the SPIFFE ID that the client
 *   presented, or the requester who may hold the grant's token.
 * - A login lock denies the key of the terminated login, and the tokens that the login obtained.
 * - A resource lock denies every resource that overlaps its target.
 * - A point lock denies no query, because the point's instance is terminated instead. */
bool lock_denies(const struct lock *lock, const struct grant_query *query, int64_t now_ms);
/* Returns true if this is a subject lock and the principal is its target or one of its other names. */
bool lock_names_principal(const struct lock *lock, struct slice principal);

/* Decodes and validates a lock. All fields must be known and in ascending order. Returns INVALID_ARGUMENT otherwise.
 * The slices point into `bytes`. */
lapse_result lock_decode(struct slice bytes, struct lock *lock, struct lapse_error *error) LAPSE_MUST_USE;
lapse_result lock_encode(const struct lock *lock, struct buf *out) LAPSE_MUST_USE;

#endif
