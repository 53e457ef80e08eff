/* A mailbox is a bounded queue of messages (mails) between loops. The mails run on the receiving loop, in the order in
 * which they were posted. Once mails have run for LIMIT_ITERATION_NS, the remaining mails wait for the loop's next
 * iteration, so that its other work can run.
 *
 * A mail is embedded in the object that it carries, and the receiver owns it from the moment it is posted. */
#ifndef LAPSE_NODE_SHARED_MAILBOX_H
#define LAPSE_NODE_SHARED_MAILBOX_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/queue.h>

#include "base/async_notify.h"
#include "node/shared/metrics.h"

struct mail {
    void (*run)(struct mail *mail); /* Called on the receiving loop. */
    STAILQ_ENTRY(mail) entry;       /* Private to the mailbox. */
};

struct mailbox {
    struct async_notify wake;
    pthread_mutex_t lock;
    STAILQ_HEAD(, mail) posted;
    uint32_t waiting, max;
    bool is_woken;     /* A wake-up was sent for the mails in `posted`. */
    enum metric gauge; /* Counts the waiting mails in all mailboxes of this kind. */
    /* Mails that the loop has dequeued but not run yet. They run before those in `posted`, and do not count against the
     * limit. Only the loop accesses this list. */
    STAILQ_HEAD(, mail) taken;
};

/* Initializes a mailbox, which keeps the loop alive until mailbox_close. Call it on the loop's thread, or before the
 * loop runs. */
void mailbox_init(struct mailbox *mailbox, uv_loop_t *loop, uint32_t max, enum metric gauge);
/* Posts a mail. Returns false if `max` mails are waiting, in which case the sender keeps the mail and must refuse its
 * request. Any thread. */
bool mailbox_post(struct mailbox *mailbox, struct mail *mail);
/* Like mailbox_post, but does not wake the receiver. The mail runs after mailbox_wake or the next post, so many mails
 * share one wake-up. */
bool mailbox_add(struct mailbox *mailbox, struct mail *mail);
void mailbox_wake(struct mailbox *mailbox);
/* Posts a mail without a limit. Use it for responses, whose number is already bounded by the number of requests. Any
 * thread. */
void mailbox_post_response(struct mailbox *mailbox, struct mail *mail);
/* Runs the remaining mails and closes the handle. Call it on the loop's thread, after the last post. */
void mailbox_close(struct mailbox *mailbox);

#endif
