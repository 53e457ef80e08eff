/* Each webhook has its own thread, which makes one HTTP attempt at a time with libcurl. A receiver that hangs blocks
 * nothing else.
 *
 *   core loop --hook_deliver()--> thread: POST --mail--> core loop: delivery->mail.run
 */
#ifndef LAPSE_NODE_WEBHOOKS_HOOK_DELIVER_H
#define LAPSE_NODE_WEBHOOKS_HOOK_DELIVER_H

#include "node/shared/mailbox.h"
#include "node/webhooks/hook_config.h"

#define HOOK_MESSAGE_SIZE 200

struct hook_delivery {
    struct mail mail; /* The caller sets `run`. */
    struct buf headers, body;
    /* The outcome. */
    bool taken;             /* The receiver returned 2xx, regardless of the rest of its response. */
    long status;            /* The HTTP status, or 0 without a response. */
    int64_t retry_after_ms; /* The delay that the receiver has requested. */
    char message[HOOK_MESSAGE_SIZE];
};

struct hook_thread;

/* Starts the thread. `options` and `reply_to` must outlive it. Returns NULL if no thread can be created. */
struct hook_thread *hook_thread_start(const struct hook_options *options, struct mailbox *reply_to);
/* Starts a delivery, which the thread owns until its mail runs. Only one may be in progress. */
void hook_deliver(struct hook_thread *thread, struct hook_delivery *delivery);
/* Aborts the current attempt and all later ones within about a second, and returns at once. It may be called
 * repeatedly. To stop several threads, call it for all of them before hook_thread_stop. Accepts NULL. */
void hook_thread_break_off(struct hook_thread *thread);
/* Aborts an attempt in progress, joins the thread and frees it. The attempt's mail has been posted on return. Accepts
 * NULL. */
void hook_thread_stop(struct hook_thread *thread);

#endif
