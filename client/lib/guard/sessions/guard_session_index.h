/* Finds the sessions that a lock or a session ID may concern, so that the cost of such an event does not grow with the
 * number of other sessions (G11).
 *
 * The index is a multimap from hashes to sessions. It only selects candidates, and the caller decides about each of
 * them. A session has one entry for each of the following:
 * - Its ID.
 * - Each principal and login key that lock_denies (proto/grant/lock.h) compares.
 * - Its resource, and the SESSION_INDEX_DEPTH outermost subtrees that contain it, apart from that of all resources.
 *
 * The order of the candidates does not depend on the hash key. */
#ifndef LAPSE_CLIENT_LIB_GUARD_SESSIONS_GUARD_SESSION_INDEX_H
#define LAPSE_CLIENT_LIB_GUARD_SESSIONS_GUARD_SESSION_INDEX_H

#include <sys/queue.h>

#include "base/bytes.h"

struct lapse_guard_session;
struct lapse_lock;

/* The user chooses the depth of a path, so the number of its entries needs a limit. A lock on a deeper subtree selects
 * all sessions in the enclosing subtree of this depth. */
#define SESSION_INDEX_DEPTH 4u

/* A zeroed index is empty. */
struct session_index {
    TAILQ_HEAD(session_bucket, session_index_entry) * buckets;
    uint32_t n_buckets, n_entries;
};

/* Frees the buckets of an index from which all sessions were removed. */
void session_index_free(struct session_index *index);
/* Adds a session under its ID and its query. Remove the session before either of them changes. */
void session_index_add(struct session_index *index, struct lapse_guard_session *session);
void session_index_remove(struct session_index *index, struct lapse_guard_session *session);

/* Returns the session with this ID, or NULL. */
struct lapse_guard_session *session_index_find(const struct session_index *index, struct slice id);

/* Receives a candidate, possibly more than once. It must not add or remove a session. */
typedef void (*session_visit)(void *arg, struct lapse_guard_session *session);
/* Visits at least the sessions that `lock` denies, and returns true. Returns false without a visit if the lock is on
 * all resources. */
bool session_index_visit_locked(const struct session_index *index, const struct lapse_lock *lock, session_visit visit,
                                void *arg) LAPSE_MUST_USE;

#endif
