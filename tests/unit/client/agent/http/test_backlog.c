/* Tests how subjects share the connections of the agent's callers. */
#include "client/agent/http/backlog.h"
#include "tests/unit/unit.h"

static struct backlog backlog;
static struct backlog_share *checks[200];
static size_t n_checks;

/* Starts `n` checks, and returns the number that were accepted. */
static size_t start_checks(const struct backlog_channel *channel, uint32_t subject, size_t n, int64_t now_ms)
{
    const size_t first = n_checks;
    while (n-- > 0) {
        checks[n_checks] = backlog_enter(&backlog, channel, subject, 1000 * now_ms);
        n_checks += checks[n_checks] != NULL;
    }
    return n_checks - first;
}

static void finish_checks(size_t n, int64_t now_ms)
{
    while (n-- > 0)
        backlog_leave(&backlog, checks[--n_checks], 1000 * now_ms);
}

Test(agent_backlog, G8_a_subject_gets_half_of_the_connections_that_others_leave_on_each_channel)
{
    const struct backlog_channel first = {"first", 32, false}, second = {"second", 32, false};
    for (uint32_t subject = 1; subject <= 5; subject++)
        expect_eq(start_checks(&first, subject, 32, 0), 32u >> subject);
    expect_eq(start_checks(&second, 1, 32, 0), 16);
    finish_checks(n_checks, 0);
    expect(backlog.shares == NULL && backlog.by_channel.by_owner == NULL);
}

Test(agent_backlog, a_burst_starts_at_the_first_excess_and_limits_no_other_subject)
{
    const struct backlog_channel channel = {"program", 32, true};
    expect_eq(start_checks(&channel, 1, 16, 0), 16);
    expect_eq(start_checks(&channel, 1, 8, 5000), 8);
    expect_eq(start_checks(&channel, 1, 8, 7000), 8);
    finish_checks(32, 7001);
    expect_eq(start_checks(&channel, 1, 32, 7001), 16);
    expect_eq(start_checks(&channel, 2, 16, 7001), 16);
    finish_checks(32, 7001);
}

Test(agent_backlog, G8_repeated_bursts_take_a_quarter_of_the_time)
{
    const struct backlog_channel channel = {"program", 32, true};
    int64_t full_ms = 0;
    for (int64_t now_ms = 0; now_ms < 42000; now_ms += 100) {
        full_ms += start_checks(&channel, 1, 32, now_ms) == 32 ? 100 : 0;
        finish_checks(n_checks, now_ms + 100);
    }
    expect_eq(full_ms, 2000 + 40000 / 4);
}
