/* Long answers take turns. A page of grants costs milliseconds, and hundreds may be asked for at once; a node that
 * computed them all in one iteration of the core's loop would be silent for longer than an election timeout, and lose
 * its leadership to a reader. So they wait in a queue, and each iteration spends only a little on it. */
#include "base/check.h"
#include "node/core/core_internal.h"
#include "node/shared/metrics.h"

/* At most this much of an iteration; a heartbeat goes out every 10 ms. */
#define TURN_NS (2ull * 1000 * 1000)
/* More than a full house of watchers that all fell off the ring. */
#define WAITING_MAX 16384u

static struct core_call *take_first(struct core *core)
{
    struct mail *mail = core->run_queue_head;
    core->run_queue_head = mail->next;
    if (core->run_queue_head == NULL)
        core->run_queue_tail = &core->run_queue_head;
    core->run_queue_length--;
    metric_set(METRIC_LONG_ANSWERS, core->run_queue_length);
    return CONTAINER_OF(mail, struct core_call, mail);
}

static void on_turn(uv_idle_t *run_queue)
{
    struct core *core = run_queue->data;
    uint64_t until_ns = uv_hrtime() + TURN_NS;
    while (core->run_queue_head != NULL && uv_hrtime() < until_ns)
        core_call_run_now(take_first(core));
    if (core->run_queue_head == NULL)
        CHECK(uv_idle_stop(run_queue) == 0);
}

void core_run_queue_add(struct core_call *call)
{
    struct core *core = call->core;
    if (core->run_queue_length == WAITING_MAX) {
        core_call_refuse(call, LAPSE_RESOURCE_EXHAUSTED,
                         "this node has too many long answers to give: try again, or ask another one");
        return;
    }
    call->mail.next = NULL;
    *core->run_queue_tail = &call->mail;
    core->run_queue_tail = &call->mail.next;
    core->run_queue_length++;
    metric_set(METRIC_LONG_ANSWERS, core->run_queue_length);
    CHECK(uv_idle_start(&core->run_queue, on_turn) == 0);
}

void core_run_queue_end(struct core *core)
{
    while (core->run_queue_head != NULL)
        core_call_refuse(take_first(core), LAPSE_UNAVAILABLE, "this node is stopping: ask another one");
    CHECK(uv_idle_stop(&core->run_queue) == 0);
}
