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
#ifndef LAPSE_NODE_WEBHOOKS_WEBHOOKS_H
#define LAPSE_NODE_WEBHOOKS_WEBHOOKS_H

#include "node/context/context.h"
#include "raft/peers/peer_health.h"

struct audit;
struct webhooks;

/* Reads webhooks.file, if it is set. Returns FAILED_PRECONDITION on failure. */
lapse_result webhooks_open(const struct core_context *context, struct audit *audit, struct webhooks **webhooks,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Reloads the webhooks. The new configuration takes effect as soon as no current webhook has work in progress. */
void webhooks_reload(struct webhooks *webhooks);
/* Returns the webhooks that are in effect. */
struct webhook_set webhooks_describe(const struct webhooks *webhooks);
/* Advances all webhooks. */
void webhooks_housekeep(struct webhooks *webhooks);

/* The problems of one webhook at this node. The strings are valid until the core loop continues. */
struct webhook_state {
    const char *name;
    const char *failure;     /* Why deliveries keep failing, or NULL. Only the leader delivers. */
    int64_t waiting_ms;      /* With `failure`, the age of the event that is being retried. */
    const char *skip_reason; /* Why an event was skipped within the last day and since the last reload, or NULL. */
    uint64_t skipped_revision;
};
/* Fills the state of webhook `i`. Returns false if there are no more webhooks. */
bool webhooks_get_state(const struct webhooks *webhooks, uint32_t i, struct webhook_state *state);

/* Stops the threads. Call it before the database and the mailbox are closed. */
void webhooks_close(struct webhooks *webhooks);
void webhooks_free(struct webhooks *webhooks);

#endif
