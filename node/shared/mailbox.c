#include "node/shared/mailbox.h"

#include <stddef.h>

#include "base/check.h"
#include "base/limits.h"

static void take_all(struct mailbox *mailbox)
{
    CHECK(STAILQ_EMPTY(&mailbox->taken));
    CHECK(pthread_mutex_lock(&mailbox->lock) == 0);
    STAILQ_CONCAT(&mailbox->taken, &mailbox->posted);
    metric_add(mailbox->gauge, -(int64_t)mailbox->waiting);
    mailbox->waiting = 0;
    mailbox->is_woken = false;
    CHECK(pthread_mutex_unlock(&mailbox->lock) == 0);
}

static void run_first(struct mailbox *mailbox)
{
    struct mail *mail = STAILQ_FIRST(&mailbox->taken);
    STAILQ_REMOVE_HEAD(&mailbox->taken, entry); /* Running the mail may free it. */
    mail->run(mail);
}

static void on_wake(struct async_notify *notify)
{
    struct mailbox *mailbox = CONTAINER_OF(notify, struct mailbox, wake);
    uint64_t until_ns = uv_hrtime() + LIMIT_ITERATION_NS;
    bool was_left = !STAILQ_EMPTY(&mailbox->taken);
    if (!was_left)
        take_all(mailbox);
    while (!STAILQ_EMPTY(&mailbox->taken) && uv_hrtime() < until_ns)
        run_first(mailbox);
    /* Wake the loop again if mails remain. Do so also if this run only finished the mails left over from the previous
     * iteration, because the wake-up that it consumed may have been for newer mails. */
    if (was_left || !STAILQ_EMPTY(&mailbox->taken))
        async_notify_send(notify);
}

void mailbox_init(struct mailbox *mailbox, uv_loop_t *loop, uint32_t max, enum metric gauge)
{
    CHECK(async_notify_init(&mailbox->wake, loop, on_wake));
    CHECK(pthread_mutex_init(&mailbox->lock, NULL) == 0);
    STAILQ_INIT(&mailbox->posted);
    mailbox->waiting = 0;
    mailbox->max = max;
    mailbox->is_woken = false;
    mailbox->gauge = gauge;
    STAILQ_INIT(&mailbox->taken);
}

static bool post_mail(struct mailbox *mailbox, struct mail *mail, bool bounded, bool wakes)
{
    CHECK(pthread_mutex_lock(&mailbox->lock) == 0);
    bool taken = !bounded || mailbox->waiting < mailbox->max;
    wakes = wakes && taken && !mailbox->is_woken;
    mailbox->is_woken |= wakes;
    if (taken) {
        STAILQ_INSERT_TAIL(&mailbox->posted, mail, entry);
        mailbox->waiting++;
        metric_add(mailbox->gauge, 1);
    }
    CHECK(pthread_mutex_unlock(&mailbox->lock) == 0);
    if (wakes)
        async_notify_send(&mailbox->wake);
    return taken;
}

bool mailbox_post(struct mailbox *mailbox, struct mail *mail)
{
    return post_mail(mailbox, mail, true, true);
}

bool mailbox_add(struct mailbox *mailbox, struct mail *mail)
{
    return post_mail(mailbox, mail, true, false);
}

void mailbox_wake(struct mailbox *mailbox)
{
    async_notify_send(&mailbox->wake);
}

void mailbox_post_response(struct mailbox *mailbox, struct mail *mail)
{
    CHECK(post_mail(mailbox, mail, false, true));
}

static void on_closed(struct async_notify *notify)
{
    struct mailbox *mailbox = CONTAINER_OF(notify, struct mailbox, wake);
    CHECK(pthread_mutex_destroy(&mailbox->lock) == 0);
}

void mailbox_close(struct mailbox *mailbox)
{
    while (!STAILQ_EMPTY(&mailbox->taken))
        run_first(mailbox);
    take_all(mailbox);
    while (!STAILQ_EMPTY(&mailbox->taken))
        run_first(mailbox);
    async_notify_close(&mailbox->wake, on_closed);
}
