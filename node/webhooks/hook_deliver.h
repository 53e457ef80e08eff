/* One webhook's own thread: one HTTP attempt at a time, with libcurl. A receiver that hangs blocks nothing else.
 *
 *   core loop --hook_deliver()--> thread: POST --mail--> core loop: delivery->mail.run */
#ifndef LAPSE_NODE_WEBHOOKS_HOOK_DELIVER_H
#define LAPSE_NODE_WEBHOOKS_HOOK_DELIVER_H

#include "node/shared/mailbox.h"
#include "node/webhooks/hook_config.h"

struct hook_delivery {
    struct mail mail; /* `run` is the asker's */
    struct buf headers, body;
    /* The outcome. */
    bool taken;             /* the receiver answered 2xx, whatever came of the rest of its answer */
    long status;            /* HTTP; 0: there was no answer */
    int64_t retry_after_ms; /* how long the receiver asks us to wait */
    char message[200];
};

struct hook_thread;

/* `options` and `reply_to` outlive it. */
struct hook_thread *hook_thread_start(const struct hook_options *options, struct mailbox *reply_to);
/* The delivery belongs to the thread until its mail runs. One at a time. */
void hook_deliver(struct hook_thread *thread, struct hook_delivery *delivery);
/* Aborts the current attempt, and later ones, within about a second; returns at once. May be called any number of
 * times; when several threads stop together, call it for all before hook_thread_stop. Accepts NULL. */
void hook_thread_break_off(struct hook_thread *thread);
/* Aborts an attempt under way and waits for the thread; its mail has been posted then. Accepts NULL. */
void hook_thread_stop(struct hook_thread *thread);

#endif
