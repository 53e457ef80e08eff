/* How loops talk: a bounded queue of messages that run on the receiving loop, in the order in which they were posted.
 *
 * The messages take turns with the loop's other work: after LIMIT_TURN_NS the rest waits for its next iteration.
 *
 * Nothing else crosses threads but the event ring, the promises' gates and the metrics. A mail is embedded in whatever it carries; its owner
 * is the receiver from the moment it is posted. */
#ifndef LAPSE_NODE_SHARED_MAILBOX_H
#define LAPSE_NODE_SHARED_MAILBOX_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/async_notify.h"
#include "node/shared/metrics.h"

struct mail {
    void (*run)(struct mail *mail); /* on the receiving loop */
    struct mail *next;              /* the mailbox's */
};

struct mailbox {
    struct async_notify wake;
    pthread_mutex_t lock;
    struct mail *head, **tail;
    uint32_t waiting, max;
    bool is_woken;      /* for those from `head` on */
    enum metric gauge;  /* the mails that wait, in all mailboxes of this kind */
    struct mail *taken; /* the loop's own: these run before those from `head` on, and are not counted any more */
};

/* On the loop's thread, or before it runs. The mailbox keeps the loop alive until mailbox_close. */
void mailbox_init(struct mailbox *mailbox, uv_loop_t *loop, uint32_t max, enum metric gauge);
/* Any thread. False when `max` mails wait: the sender keeps the mail and refuses what it was for. */
bool mailbox_post(struct mailbox *mailbox, struct mail *mail);
/* The same, but the receiver sleeps on until mailbox_wake, or until something else is posted: one wake-up for many. */
bool mailbox_add(struct mailbox *mailbox, struct mail *mail);
void mailbox_wake(struct mailbox *mailbox);
/* Any thread; for answers, whose number the senders of questions have bounded. */
void mailbox_answer(struct mailbox *mailbox, struct mail *mail);
/* On the loop's thread, when nobody posts any more: runs what is left, then closes the handle. */
void mailbox_close(struct mailbox *mailbox);

#endif
