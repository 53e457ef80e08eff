/* Webhooks send events from the leader's audit database to chat, ticket and identity systems. Each event is delivered
 * at least once and in order, even if leaders fail.
 *
 *           elected                       records                    accepted
 *   IDLE -----------> QUERYING the database ----------> DELIVERING one ------+
 *     ^                     ^                            |      ^            |
 *     |                     |  batch complete            |      '-- retry with exponential backoff
 *     '-- leadership lost   COMMITTING the cursor <------'------- next record of the batch
 *
 * A chat receives all waiting events in one message, followed by a pause (hook_chat.h). The records that exist when a
 * message is started are collected, batch by batch, before it is delivered.
 *
 * The audit database serves as the queue, so only the retention of audit records bounds a webhook's backlog. A webhook
 * that hangs holds one thread and one batch. Each webhook's cursor is cluster state (COMMAND_SET_WEBHOOK_CURSOR), from
 * which a new leader resumes. An event that was delivered but not committed is delivered again with the same id.
 *
 * All functions run on the core loop. */
#ifndef LAPSE_NODE_CORE_CORE_HOOKS_H
#define LAPSE_NODE_CORE_CORE_HOOKS_H

#include "node/core/core_internal.h"

/* Reads webhooks.file, if it is set. Returns FAILED_PRECONDITION on failure. */
lapse_result core_hooks_open(struct core *core, struct lapse_error *error) LAPSE_MUST_USE;
/* Reloads the webhooks. The new configuration takes effect as soon as no current webhook has work in progress. */
void core_hooks_reload(struct core *core);
/* Advances all webhooks. Call it periodically, and when leadership has changed. */
void core_hooks_housekeep(struct core *core);
/* Stops the threads. Call it before the database and the mailbox are closed. */
void core_hooks_close(struct core *core);
void core_hooks_free(struct core *core);

#endif
