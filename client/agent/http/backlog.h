/* Shares a caller's connections to the agent among subjects.
 *
 * A check that waits for the cluster occupies a connection. Some callers have only a few, on which the checks of all
 * their users depend. Such a set of connections is a channel, and a subject may occupy no more of it than remains free.
 * The agent enforces this for the caller, which does not know the subject of a token, or whether a check will wait.
 *
 * A zeroed backlog is empty, and an empty one has no allocated memory. Not thread-safe. */
#ifndef LAPSE_CLIENT_AGENT_HTTP_BACKLOG_H
#define LAPSE_CLIENT_AGENT_HTTP_BACKLOG_H

#include "base/holdings.h"
#include "base/time_debts.h"

struct backlog_channel {
    const char *name;
    uint32_t n_connections;
    /* The caller queues checks while it has no connection, so a subject may exceed its share for a limited time. */
    bool allows_bursts;
};

/* The waiting checks of one subject on one channel. */
struct backlog_share;

struct backlog {
    struct backlog_share *shares;
    struct holdings by_channel;
    struct time_debts bursts;
};

/* Counts a waiting check of `subject`, a number from fair_queue_owner, at the monotonic time `now_us`. Returns the
 * argument for backlog_leave, or NULL if the subject has exhausted its share. Its first check is always accepted. */
struct backlog_share *backlog_enter(struct backlog *backlog, const struct backlog_channel *channel, uint32_t subject,
                                    int64_t now_us);
/* Stops counting one check. Accepts a NULL `share`. */
void backlog_leave(struct backlog *backlog, struct backlog_share *share, int64_t now_us);

#endif
