/* The order in which expensive calls of several principals run. Time is simulated. */
#include "base/check.h"
#include "node/shared/paced_queue.h"
#include "tests/unit/unit.h"

#define CALLS_MAX 64
#define COST_US 1000

enum { DEV1, DEV2, ONCALL };

static struct paced_queue queue;
static struct call {
    struct paced_entry entry;
    char name;
} calls[CALLS_MAX + 1];
static uint32_t n_calls;
static char order[CALLS_MAX + 1];
static int64_t now_us, cost_us = COST_US;
static bool is_busy = true;

static void setup(void)
{
    paced_queue_init(&queue, CALLS_MAX);
}

static int64_t record_call(struct paced_entry *entry)
{
    order[strlen(order)] = CONTAINER_OF(entry, struct call, entry)->name;
    now_us += cost_us;
    return cost_us;
}

static void run_ready_calls(void)
{
    while (paced_queue_run_next(&queue, now_us, is_busy, record_call))
        continue;
}

/* Adds one call for each character of `names`, and returns how many were accepted. */
static uint32_t push_calls(uint32_t owner, const char *names)
{
    const uint32_t before = n_calls;
    for (; *names != '\0'; names++) {
        calls[n_calls].name = *names;
        n_calls += paced_queue_push(&queue, owner, &calls[n_calls].entry);
    }
    return n_calls - before;
}

TestSuite(paced_queue, .init = setup);

Test(paced_queue, a_backlog_waits_while_the_call_of_another_principal_runs)
{
    push_calls(DEV1, "abc");
    run_ready_calls();
    cr_assert_str_eq(order, "a");
    push_calls(ONCALL, "X");
    cr_assert_eq(paced_queue_ready_us(&queue, now_us, is_busy), now_us);
    run_ready_calls();
    cr_assert_str_eq(order, "aX");
    now_us = paced_queue_ready_us(&queue, now_us, is_busy);
    cr_assert_eq(now_us, PACED_QUEUE_SHARE * COST_US - PACED_QUEUE_SLACK_US);
    run_ready_calls();
    cr_assert_str_eq(order, "aXb");
}

Test(paced_queue, backlogs_alternate_until_the_queue_is_empty)
{
    push_calls(DEV1, "abc");
    push_calls(DEV2, "123");
    while ((now_us = paced_queue_ready_us(&queue, now_us, is_busy)) != INT64_MAX)
        cr_assert(paced_queue_run_next(&queue, now_us, is_busy, record_call));
    cr_assert_str_eq(order, "a1b2c3");
}

Test(paced_queue, a_backlog_also_waits_while_the_thread_is_not_busy)
{
    is_busy = false;
    push_calls(DEV1, "abc");
    run_ready_calls();
    cr_assert_str_eq(order, "a");
}

Test(paced_queue, a_single_call_waits_only_while_the_thread_is_busy)
{
    push_calls(DEV1, "a");
    run_ready_calls();
    push_calls(DEV1, "b");
    run_ready_calls();
    cr_assert_str_eq(order, "a");
    is_busy = false;
    run_ready_calls();
    cr_assert_str_eq(order, "ab");
}

Test(paced_queue, cheap_calls_run_together_until_their_delays_add_up)
{
    cost_us = 50;
    push_calls(DEV1, "abcdef");
    run_ready_calls();
    cr_assert_str_eq(order, "abc");
}

Test(paced_queue, calls_that_are_not_charged_are_not_delayed)
{
    cost_us = 0;
    push_calls(DEV1, "abc");
    run_ready_calls();
    cr_assert_str_eq(order, "abc");
}

Test(paced_queue, the_delay_after_a_stalled_call_is_bounded)
{
    cost_us = 10 * PACED_QUEUE_DELAY_US_MAX;
    push_calls(DEV1, "ab");
    cr_assert(paced_queue_run_next(&queue, now_us, is_busy, record_call));
    cr_assert_eq(paced_queue_ready_us(&queue, 0, is_busy), PACED_QUEUE_DELAY_US_MAX - PACED_QUEUE_SLACK_US);
}

Test(paced_queue, one_principal_cannot_fill_the_queue)
{
    char names[CALLS_MAX + 1] = "";
    memset(names, 'a', CALLS_MAX);
    cr_assert_eq(push_calls(DEV1, names), CALLS_MAX / 2);
    cr_assert_eq(push_calls(ONCALL, "X"), 1);
}
