/* Keeps a grant ACTIVE after its last use, until the session of that use has ended or has failed to start. See
 * docs/design/enforcement.md#the-last-use-of-a-grant.
 *
 * A guard that tracks sessions consumes all uses as long-running uses, which never exhaust a grant. A *retainer* counts
 * this guard's calls and sessions that need one such grant to stay active.
 *
 *   referenced <--calls and sessions--> idle --due--> freed, unless this guard has consumed the last use
 *                                        ^      '---> guard_uses.c sends a use count of 0 --.
 *                                        '-------------until the grant has ended------------'
 *
 * There is at most one retainer for each grant. Times are the guard's local time. */
#ifndef LAPSE_CLIENT_LIB_GUARD_SESSIONS_GUARD_RETAINERS_H
#define LAPSE_CLIENT_LIB_GUARD_SESSIONS_GUARD_RETAINERS_H

#include <sys/queue.h>

#include "base/hash_table.h"
#include "proto/grant/grant.h"

struct guard_retainer {
    UT_hash_handle hh;
    struct grant_id grant;
    uint32_t n_references;
    bool has_last_use;    /* This guard has consumed the last use, so it has to exhaust the grant. */
    uint32_t n_unstarted; /* Number of permitted uses whose sessions have not started. */
    int64_t start_by_us;  /* From this time on, those sessions no longer delay the exhaustion. */
    int64_t due_us;       /* When an idle retainer is due; 0 means at once. */
    TAILQ_ENTRY(guard_retainer) in_idle;
};

struct guard_retainers {
    struct guard_retainer *by_grant;
    TAILQ_HEAD(, guard_retainer) idle; /* The retainers without references, ordered by `due_us`. */
};

void guard_retainers_init(struct guard_retainers *retainers);
/* Frees all retainers, including referenced ones. */
void guard_retainers_free(struct guard_retainers *retainers);
/* Returns whether the grant has a retainer. */
bool guard_retainers_contain(const struct guard_retainers *retainers, struct grant_id grant);
/* Returns a new reference to the grant's retainer, which is created if necessary. */
struct guard_retainer *guard_retainers_acquire(struct guard_retainers *retainers, struct grant_id grant);
/* Drops a reference. A retainer that becomes idle is due at once, or after LIMIT_GUARD_SESSION_START_MS if a session
 * may still start or `is_retry` is set. Accepts NULL. */
void guard_retainers_release(struct guard_retainers *retainers, struct guard_retainer *retainer, bool is_retry,
                             int64_t now_us);
/* Records a permitted use, whose session may start within LIMIT_GUARD_SESSION_START_MS. */
void guard_retainer_expect_session(struct guard_retainer *retainer, int64_t now_us);
/* Returns when the next idle retainer is due, or INT64_MAX if there is none. */
int64_t guard_retainers_due_us(const struct guard_retainers *retainers);
/* Returns a new reference to a due retainer whose grant must be exhausted, or NULL. Frees the due retainers before
 * it. */
struct guard_retainer *guard_retainers_take_due(struct guard_retainers *retainers, int64_t now_us);

#endif
