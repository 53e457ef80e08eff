/* Plants the task defects of --break (budget, task-end, held) on all nodes. */
#include "store/lookup/policy_index.h"
#include "store/tasks/task_requests.h"
#include "store/tasks/tasks.h"
#include "tests/sim/node.h"

static enum sim_break planted;

void break_tasks(enum sim_break broken)
{
    planted = broken;
}

lapse_result __real_tasks_spend(struct apply *apply, const struct grant *terms, uint32_t count);
lapse_result __wrap_tasks_spend(struct apply *apply, const struct grant *terms, uint32_t count);
lapse_result __wrap_tasks_spend(struct apply *apply, const struct grant *terms, uint32_t count)
{
    return __real_tasks_spend(apply, terms, planted == BREAK_BUDGET ? 0 : count);
}

bool __real_tasks_named(const struct apply *apply, struct task *task);
bool __wrap_tasks_named(const struct apply *apply, struct task *task);
bool __wrap_tasks_named(const struct apply *apply, struct task *task)
{
    return planted != BREAK_TASK_END && __real_tasks_named(apply, task);
}

bool __real_policies_purposes_differ(const struct store *store, struct slice a, struct slice b);
bool __wrap_policies_purposes_differ(const struct store *store, struct slice a, struct slice b);
bool __wrap_policies_purposes_differ(const struct store *store, struct slice a, struct slice b)
{
    return planted == BREAK_HELD || __real_policies_purposes_differ(store, a, b);
}
