/* Webhooks: events sent to chat, ticket and identity systems, from the leader's audit database, each at least once and
 * in order, even when leaders die.
 *
 *            leads                        records                     taken
 *   RESTS ----------> ASKS the database ----------> DELIVERS one ----------+
 *     ^                     ^                          |      ^            |
 *     |                     |  the batch is done       |      '-- waits, doubling, and tries again
 *     '-- leads no more     COMMITS how far it is <----'------- next of the batch
 *
 * A chat gets all waiting events in one message, and then nothing for a moment (hook_chat.h): the records that exist
 * when it begins are gathered, batch by batch, before anything is delivered.
 *
 * The queue is the database; its length is bounded by nothing but what the log keeps, and a webhook that hangs holds
 * one thread and one batch. Each webhook's progress is cluster state (COMMAND_SET_WEBHOOK_CURSOR), so a new leader continues
 * from there: what was delivered and not committed is delivered again, under the same id. On the core loop. */
#ifndef LAPSE_NODE_CORE_CORE_HOOKS_H
#define LAPSE_NODE_CORE_CORE_HOOKS_H

#include "node/core/core_internal.h"

/* Reads webhooks.file, if one is set. FAILED_PRECONDITION. */
lapse_result core_hooks_open(struct core *core, struct lapse_error *error) LAPSE_MUST_USE;
/* Reads the webhooks again. They replace the current ones as soon as those have nothing under way. */
void core_hooks_reload(struct core *core);
/* Every now and then, and when leadership has changed. */
void core_hooks_housekeep(struct core *core);
/* Ends the threads; before the database and the mailbox are closed. */
void core_hooks_close(struct core *core);
void core_hooks_free(struct core *core);

#endif
