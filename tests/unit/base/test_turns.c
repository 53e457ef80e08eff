/* Tests the sharing of a loop's time (guarantee G8), on a virtual clock. */
#include <uv.h>

#include "base/check.h"
#include "base/limits.h"
#include "base/turns.h"
#include "tests/unit/unit.h"

#define US 1000ull
#define MS (1000 * US)

static uint64_t now_ns;
static struct turns turns;

/* Replaces libuv's function. */
uint64_t uv_hrtime(void)
{
    return now_ns;
}

struct job {
    struct turn turn;
    uint32_t owner;
    uint64_t cost_ns;
    bool repeats;
    uint64_t used_ns, finished_ns;
};

static void run_job(struct turn *turn)
{
    struct job *job = CONTAINER_OF(turn, struct job, turn);
    job->used_ns += job->cost_ns;
    job->finished_ns = now_ns += job->cost_ns;
    if (job->repeats)
        turns_run(&turns, job->owner, turn);
}

static void submit_job(struct job *job, uint32_t owner, uint64_t cost_ns, bool repeats)
{
    *job = (struct job){.turn.run = run_job, .owner = owner, .cost_ns = cost_ns, .repeats = repeats};
    turns_run(&turns, owner, &job->turn);
}

static void set_up(void)
{
    turns_init(&turns);
}

TestSuite(turns, .init = set_up);

Test(turns, only_exempt_turns_run_after_the_budget_of_an_iteration)
{
    struct job jobs[5], exempt;
    for (size_t i = 0; i < ARRAY_LEN(jobs); i++)
        submit_job(&jobs[i], 1, LIMIT_ITERATION_NS / 2, false);
    expect_eq(now_ns, LIMIT_ITERATION_NS);
    submit_job(&exempt, TURN_EXEMPT, MS, false);
    expect_eq(exempt.used_ns, MS);
    turns_serve(&turns);
    expect(jobs[2].used_ns > 0 && jobs[2].finished_ns < jobs[3].finished_ns, "one owner's turns keep their order");
    expect_eq(jobs[4].used_ns, 0);
    expect(turns_are_waiting(&turns));
}

Test(turns, G8_owners_get_equal_time_whatever_the_number_and_the_cost_of_their_turns)
{
    static struct job cheap[500], expensive, medium;
    uint64_t cheap_ns = 0;
    for (size_t i = 0; i < ARRAY_LEN(cheap); i++)
        submit_job(&cheap[i], 1, 3 * US, true);
    submit_job(&expensive, 2, 10 * MS, true);
    submit_job(&medium, 3, 39 * US, true);
    while (now_ns < 900 * MS)
        turns_serve(&turns);
    for (size_t i = 0; i < ARRAY_LEN(cheap); i++)
        cheap_ns += cheap[i].used_ns;
    expect_geq(cheap_ns, 290 * MS);
    expect_geq(expensive.used_ns, 290 * MS);
    expect_geq(medium.used_ns, 290 * MS);
}

Test(turns, time_that_delayed_no_other_owner_is_not_a_debt)
{
    struct job job, flood;
    for (int i = 0; i < 1000; i++) {
        submit_job(&job, 1, 100 * US, false);
        turns_serve(&turns);
    }
    submit_job(&flood, 2, 10 * US, true);
    submit_job(&job, 1, US, false);
    turns_serve(&turns);
    expect_eq(job.used_ns, US);
}

Test(turns, a_pause_of_the_thread_delays_its_owner_only_briefly)
{
    struct job job, flood;
    submit_job(&job, 1, 3000 * MS, false);
    submit_job(&flood, 2, MS, true);
    submit_job(&job, 1, US, false);
    while (job.used_ns == 0)
        turns_serve(&turns);
    expect_leq(flood.used_ns, 102 * MS);
}

Test(turns, closing_runs_all_turns_except_cancelled_ones)
{
    struct job jobs[4], late;
    for (size_t i = 0; i < ARRAY_LEN(jobs); i++)
        submit_job(&jobs[i], 1, 2 * MS, false);
    turns_cancel(&turns, &jobs[1].turn);
    turns_close(&turns);
    submit_job(&late, 1, 2 * MS, false);
    expect_eq(jobs[1].used_ns, 0);
    expect_eq(now_ns, 8 * MS);
}
