#include "tests/sim/workload/workload_tasks.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "proto/policy/policy.h"

#define AGENTS "spiffe://sim.test/a"
/* The user who is responsible for the AI agents. workload_governance.c sometimes locks this user. */
#define OWNER "user:sub0"

static struct slice copy_name(char out[32], const char *text)
{
    snprintf(out, 32, "%s", text);
    return slice_str(out);
}

static struct slice draw_agent(struct sim *sim, char out[32])
{
    snprintf(out, 32, AGENTS "%" PRIu64, sim_below(sim, 8));
    return slice_str(out);
}

/* Builds the agents' policy. Budgets are small and pauses are short, so that a run often reaches each limit. */
static void apply_policy(struct sim *sim, struct workload_op *op)
{
    struct slice agents = slice_str(AGENTS "*"), owner = slice_str(OWNER),
                 resources[] = {slice_str(SIM_DENIED), slice_str(SIM_HARMFUL), slice_str(SIM_HARMLESS),
                                slice_str("db/r0"), slice_str("db/r4/*")};
    const struct task_budget budget = {.time_ms = sim_between(sim, 300, 3000),
                                       .uses = sim_chance(sim, 700000) ? 2 + (uint32_t)sim_below(sim, 6) : 0,
                                       .helpers = (uint32_t)sim_below(sim, 4),
                                       .requests = (uint32_t)sim_below(sim, 12),
                                       .pause_ms = sim_between(sim, 20, 300)};
    struct policy_rule rules[] = {
        {.name = slice_str("denied"), .deny = true, .purpose = slice_str("harm")},
        {.name = slice_str("harmful"), .automatic = true, .purpose = slice_str("harm")},
        {.name = slice_str("harmless"), .automatic = true, .purpose = slice_str("look"), .in_task = true},
        {.name = slice_str("ask"), .budget = budget, .decide_within_ms = 1000},
        {.name = slice_str("work"), .automatic = true, .budget = budget, .decide_within_ms = 1000},
    };
    for (size_t i = 0; i < ARRAY_LEN(rules); i++) {
        rules[i].requesters = (struct policy_patterns){&agents, 1};
        rules[i].resources = (struct policy_patterns){&resources[i], 1};
        if (!rules[i].deny) {
            rules[i].subjects = rules[i].requesters;
            rules[i].delegation_depth = 3;
            rules[i].responsible = (struct policy_patterns){&owner, 1};
        }
    }
    struct buf bytes;
    buf_init(&bytes, sizeof(op->value));
    const struct policy policy = {.name = slice_str("agents"), .rules = rules, .n_rules = ARRAY_LEN(rules)};
    lapse_result encoded = policy_encode(&policy, &bytes);
    CHECK(lapse_is_ok(encoded));
    op->command.type = COMMAND_APPLY_POLICY;
    op->command.apply_policy.policy = slice_of(memcpy(op->value, bytes.data, bytes.len), bytes.len);
    buf_free(&bytes);
}

static void draw_request(struct tasks *tasks, struct workload_op *op, uint64_t known)
{
    static const char *const resources[] = {"db/r4/*", "db/r4/*",    "db/r4/*",    "db/r4/x",   "db/r4/x",
                                            "db/r0",   SIM_HARMLESS, SIM_HARMLESS, SIM_HARMFUL, SIM_DENIED};
    struct sim *sim = tasks->sim;
    struct grant *terms = &op->command.request.terms;
    const uint64_t roll = tasks->n_grants == 0 ? 0 : sim_below(sim, 100);
    op->command.type = COMMAND_REQUEST;
    op->command.principal =
        roll < 30 ? draw_agent(sim, op->principal) : copy_name(op->principal, tasks->grants[known].subject);
    terms->subject = sim_chance(sim, 250000) ? draw_agent(sim, op->subject) : copy_name(op->subject, op->principal);
    terms->resource = slice_str(resources[sim_below(sim, ARRAY_LEN(resources))]);
    if (roll >= 92) {
        *terms = (struct grant){.extends = tasks->grants[known].id};
        (void)copy_name(op->subject, op->principal);
    } else if (roll >= 85) {
        terms->task_id = tasks->grants[known].id;
    } else if (roll >= 65) {
        terms->parent = tasks->grants[known].id;
        terms->resource = slice_str("db/r4/x");
    }
    terms->policy = slice_str("agents");
}

void tasks_next(struct tasks *tasks, struct workload_op *op)
{
    struct sim *sim = tasks->sim;
    struct command *command = &op->command;
    const uint64_t n = tasks->n_grants < KNOWN_TASK_GRANTS ? tasks->n_grants : KNOWN_TASK_GRANTS;
    const uint64_t known = n == 0 ? 0 : sim_below(sim, n), roll = n == 0 ? 10 : sim_below(sim, 100);
    op->of_agents = true;
    command->principal = copy_name(op->principal, "user:operator");
    if (!tasks->has_role) {
        command->type = COMMAND_SET_ROLES;
        command->set_roles.member = slice_str(AGENTS "*");
        command->set_roles.roles = ROLE_REQUESTER;
        return;
    }
    if (!tasks->has_policy || roll < 1) {
        apply_policy(sim, op);
        return;
    }
    if (roll < 50) {
        draw_request(tasks, op, known);
        return;
    }
    if (roll < 72) {
        command->type = COMMAND_USE;
        command->use.count = 1 + (uint32_t)sim_below(sim, 2);
        command->principal = copy_name(op->principal, "user:ep1");
    } else if (roll < 88) {
        command->type = roll < 85 ? COMMAND_APPROVE : COMMAND_DENY;
        command->principal = copy_name(op->principal, "user:app0");
        if (command->type == COMMAND_APPROVE) {
            workload_shorten(sim, op);
        }
    } else if (roll < 96) {
        command->type = COMMAND_REVOKE;
    } else {
        command->type = COMMAND_COMPLETE;
        command->principal = copy_name(op->principal, tasks->grants[known].subject);
    }
    command_set_grant(command, tasks->grants[known].id);
}

void tasks_succeeded(struct tasks *tasks, const struct workload_op *op)
{
    tasks->has_role |= op->command.type == COMMAND_SET_ROLES;
    tasks->has_policy |= op->command.type == COMMAND_APPLY_POLICY;
    if (op->command.type == COMMAND_REQUEST) {
        const uint64_t at = tasks->n_grants++ % KNOWN_TASK_GRANTS;
        tasks->grants[at].id = op->command.request.grant;
        (void)copy_name(tasks->grants[at].subject, op->subject);
    }
}
