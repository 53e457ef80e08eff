/* Records the use of grants at this node, that is, the checks that it allows for an enforcer
 * (docs/design/audit.md#use-records). All functions run on the core loop.
 *
 *   first use of a grant --> the check waits --> committed, with USE_COUNTING_STARTED --> the check runs again
 *   later uses --> counted in memory --> batches --> the last record has USE_COUNTING_FINISHED
 *
 * A crash therefore cannot hide that a grant was used, and leaves a visible gap in its count. The records that a
 * stopping node cannot commit are saved in a file, and are committed after its next start. */
#ifndef LAPSE_NODE_HANDLERS_USES_H
#define LAPSE_NODE_HANDLERS_USES_H

#include "node/calls/call.h"

struct uses;

struct uses *uses_new(const struct core_context *context);
/* Loads the records that the previous process has saved. Blocks, so call it at startup, once the disk is open. */
void uses_load(struct uses *uses);

enum use_admission {
    USE_ALLOWED,
    USE_SUSPENDED, /* The call now belongs to `uses`, which runs it again. Do not access it. */
    USE_REFUSED,   /* The node is stopping and no longer counts uses, so the caller must not allow the access. */
};
/* Counts a check that `grant` has allowed, unless the check is only informational or was already counted. */
enum use_admission uses_count(struct uses *uses, struct core_call *call, const struct grant *grant) LAPSE_MUST_USE;
void uses_on_event(struct uses *uses, const struct store_event *event);
void uses_housekeep(struct uses *uses);
/* Resumes the checks that no longer wait, and writes the uses for which checks wait. Call it in each iteration of the
 * loop, and by uses_next_due_us. */
void uses_flush(struct uses *uses);
/* Returns a boot time, or INT64_MAX. */
int64_t uses_next_due_us(const struct uses *uses);
/* Writes the pending counts of uses, and all later ones, without the usual batching delay. Call it when the shutdown
 * starts, while there may still be a quorum. */
void uses_flush_now(struct uses *uses);
/* Stops accepting uses. Returns whether unrecorded uses remain that are worth waiting for. Call it after
 * uses_flush_now. */
bool uses_are_left(struct uses *uses);
/* Cancels the write in progress, and resumes all checks. Call it before the replica is closed. */
void uses_close(struct uses *uses);
/* Saves the records that are not committed. Blocks. Call it before the disk is closed. Does nothing before
 * uses_load. */
void uses_save(struct uses *uses);
void uses_free(struct uses *uses);

#endif
