/* Tests messages between event loops. They must be delivered in order and must not starve the loop's other work. */

#include "base/check.h"
#include "base/limits.h"
#include "node/shared/mailbox.h"
#include "tests/unit/unit.h"

#define MAILS 50

static uv_loop_t loop;
static struct mailbox mailbox;
static struct numbered {
    struct mail mail;
    uint32_t number;
} mails[MAILS];
static uint32_t run;

/* Each message takes half of a loop iteration's time budget. */
static void on_mail(struct mail *mail)
{
    expect_eq(CONTAINER_OF(mail, struct numbered, mail)->number, run, "in order");
    run++;
    for (uint64_t until_ns = uv_hrtime() + LIMIT_ITERATION_NS / 2; uv_hrtime() < until_ns;)
        ;
}

static void post_mail(uint32_t from, uint32_t to)
{
    for (uint32_t i = from; i < to; i++) {
        mails[i] = (struct numbered){.mail.run = on_mail, .number = i};
        expect(mailbox_post(&mailbox, &mails[i].mail));
    }
}

static void setup(void)
{
    CHECK(uv_loop_init(&loop) == 0);
    mailbox_init(&mailbox, &loop, MAILS, METRIC_EDGE_MAIL);
}

static void teardown(void)
{
    mailbox_close(&mailbox);
    CHECK(uv_run(&loop, UV_RUN_DEFAULT) == 0);
    CHECK(uv_loop_close(&loop) == 0);
}

TestSuite(mailbox, .init = setup, .fini = teardown);

Test(mailbox, slow_messages_are_spread_over_many_iterations)
{
    post_mail(0, MAILS);
    while (run < MAILS) {
        uint32_t before = run;
        (void)uv_run(&loop, UV_RUN_ONCE);
        expect_leq(run - before, 2);
    }
}

/* The loop sleeps unless it is woken, so a missing wake-up would make this test hang. */
Test(mailbox, a_message_posted_after_deferred_ones_is_not_lost)
{
    post_mail(0, 3);
    (void)uv_run(&loop, UV_RUN_ONCE);
    expect_lt(run, 3);
    post_mail(3, 5);
    while (run < 5)
        (void)uv_run(&loop, UV_RUN_ONCE);
}

Test(mailbox, a_close_runs_the_remaining_messages)
{
    post_mail(0, 10);
    (void)uv_run(&loop, UV_RUN_ONCE);
    post_mail(10, 12);
    mailbox_close(&mailbox);
    expect_eq(run, 12);
    CHECK(uv_run(&loop, UV_RUN_DEFAULT) == 0);
    mailbox_init(&mailbox, &loop, MAILS, METRIC_EDGE_MAIL);
}
