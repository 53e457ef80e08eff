/* The path that all calls share on the core loop. It knows an operation only by its row (ops.h), to which the call
 * points. The functions run on the core loop, unless a comment allows any thread.
 *
 *   dispatch.c --+--> write ---------> writes.c: share, propose, apply ----------> row.on_written --+
 *                |--> quorum read --+--> expensive: run_queue.c --+                                 |--> completion.c
 *                '--> other call ---+-----------------------------+--> authorization.c: row.begin --+
 */
#ifndef LAPSE_NODE_CALLS_CALL_PATH_H
#define LAPSE_NODE_CALLS_CALL_PATH_H

#include "node/calls/call.h"

struct denials;
struct node_health;

/* `health` explains a missing quorum, and `denials` counts the refused calls. Both must outlive the result. */
struct call_path *call_path_new(const struct core_context *context, const struct node_health *health,
                                struct denials *denials);
void call_path_free(struct call_path *path);

/* Posts a call whose `spec` is set to the core loop. Returns false if the mailbox is full. Any thread. */
bool call_path_submit(struct call_path *path, struct core_call *call);

/* These functions measure a command's events, and then charge its payer, whichever node has proposed it. */
void call_path_on_event(struct call_path *path, const struct store_event *event);
void call_path_on_applied(struct call_path *path, const struct command *command, const struct store_outcome *outcome);

/* Proposes the waiting writes that their rates allow, and runs the expensive reads that are due. */
void call_path_tick(struct call_path *path);
/* Returns the boot time at which call_path_tick has work, or INT64_MAX. */
int64_t call_path_next_due_us(struct call_path *path);
/* Updates the capacity for writes, and fails the writes that can wait no longer, which are all writes if the core is
 * closing. Call it before the first write, in each round of housekeeping, and when the core starts to close. */
void call_path_housekeep(struct call_path *path, bool are_disks_full);
/* Refuses the queued reads. No call may arrive afterwards. */
void call_path_close(struct call_path *path);

#endif
