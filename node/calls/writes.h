/* Admits the writes of calls according to their principals' shares (write_shares.h), and charges the commands that
 * this node applies. All functions run on the core loop.
 *
 *   writes_submit --+-- exempt, or within its rate --------------+--> propose_command --> writes_finish
 *                   |-- beyond its rate --> queue --its turn ----'
 *                   |                         '--timeout, abandoned, no quorum --+
 *                   '-- beyond its disk share, or delegated and beyond its rate -+--> core_call_respond
 *
 * A delegated write never waits, because it would occupy a slot that the point needs for its other users. A request
 * beyond its requester's quota (LIMIT_QUOTA_BYTES) is proposed with `repeat_only`, so it succeeds only as a retry. */
#ifndef LAPSE_NODE_CALLS_WRITES_H
#define LAPSE_NODE_CALLS_WRITES_H

#include <sys/queue.h>

#include "node/calls/write_shares.h"

struct call_path;
struct core_call;

/* The state of one call's write. */
struct write_ticket {
    struct write_account *account; /* NULL if the write is exempt or has an outcome. */
    enum write_kind kind;
    uint64_t event_bytes;    /* The estimated size of its events. */
    uint64_t estimate_bytes; /* Its reservation, which is larger if it is slow to evaluate. */
    uint64_t quota_bytes;    /* For a request, its payer's quota. 0 if none applies. */
    int64_t queued_us;
    TAILQ_ENTRY(core_call) in_queue;
};

/* Proposes the call's command or fails the call, now or later. The caller must be permitted to append to the log.
 * `command` is the call's decoded command, or NULL if it is malformed. It is not kept. */
void writes_submit(struct core_call *call, const struct command *command);
/* Settles a proposed write, whose call already has the outcome's error. Does nothing for a call that writes_submit has
 * not charged. */
void writes_finish(struct core_call *call, const struct store_outcome *outcome);
/* These functions are parts of call_path_tick and call_path_next_due_us. */
void writes_tick(struct call_path *path);
int64_t writes_next_due_us(const struct call_path *path);

#endif
