#include "tests/unit/store/tasks_fixture.h"

#include "store/tasks/tasks.h"
#include "tests/unit/unit.h"

struct store *tasks_store(struct task_budget budget, bool purposes)
{
    struct slice all = S("*"), resources[] = {S("mcp/db/drop"),  S("mcp/db/wipe"), S("mcp/db/read"), S("mcp/db/ask"),
                                              S("mcp/db/inner"), S("mcp/work/*"),  S("db/*")};
    struct policy_rule rules[] = {
        {.name = S("drop"), .deny = true, .purpose = S(purposes ? "destroy" : "")},
        {.name = S("wipe"), .automatic = true, .purpose = S(purposes ? "destroy" : "")},
        {.name = S("read"), .automatic = true, .purpose = S(purposes ? "read" : "")},
        {.name = S("ask"), .budget = budget, .self_approval = true},
        {.name = S("inner"), .automatic = true, .in_task = true},
        {.name = S("work"), .automatic = true, .budget = budget},
        {.name = S("db"), .automatic = true},
    };
    for (size_t i = 0; i < sizeof rules / sizeof rules[0]; i++) {
        rules[i].requesters = (struct policy_patterns){&all, 1};
        rules[i].resources = (struct policy_patterns){&resources[i], 1};
        if (!rules[i].deny) {
            rules[i].subjects = rules[i].requesters;
            rules[i].delegation_depth = 3;
        }
    }
    struct store *store = store_with_issuer();
    fixture_must(store, give_roles("spiffe://a/*", ROLE_REQUESTER), T0);
    fixture_must(store, fixture_applying(&(struct policy){.name = S("p"), .rules = rules, .n_rules = 7}), T0);
    return store;
}

struct command task_request(uint64_t number, const char *who, const char *subject, const char *resource)
{
    struct command command = fixture_request(number);
    command.principal = S(who);
    command.request.terms.subject = S(subject != NULL ? subject : who);
    command.request.terms.resource = S(resource);
    return command;
}

struct command task_delegate(uint64_t number, uint64_t parent, const char *who, const char *subject)
{
    struct command command = task_request(number, who, subject, "mcp/work/a");
    command.request.terms.parent = fixture_id(parent);
    return command;
}

struct command task_use(uint64_t number, uint32_t count)
{
    struct command command = fixture_about(COMMAND_USE, number, "user:ep");
    command.use.count = count;
    return command;
}

struct grant task_create_grant(struct store *store, struct command command, int64_t time_ms)
{
    struct grant grant = {0};
    fixture_must(store, command, time_ms);
    expect(store_get(store, command_get_grant(&command), &grant));
    return grant;
}

struct task task_numbered(const struct store *store, uint64_t number)
{
    struct task task = {.state = 0};
    expect(tasks_find(store, fixture_id(number), &task));
    return task;
}

bool task_has(const struct grant *grant, uint64_t number)
{
    return grant_id_compare(grant->task_id, fixture_id(number)) == 0;
}

struct store_outcome task_refuses(struct store *store, struct command command, int64_t time_ms, enum lapse_code code,
                                  const char *says)
{
    struct store_outcome outcome = fixture_apply(store, command, time_ms);
    expect_eq(outcome.error.code, code, "%s", outcome.error.message);
    expect_not_null(strstr(outcome.error.message, says), "\"%s\" lacks \"%s\"", outcome.error.message, says);
    return outcome;
}

void tasks_advance(struct store *store, int64_t time_ms)
{
    while (store_next_due_ms(store) <= time_ms)
        fixture_must(store, fixture_advance(LIMIT_ADVANCE_BATCH), time_ms);
}

struct store *tasks_restored(struct store *store)
{
    struct lapse_error error = {0};
    struct buf bytes = fixture_snapshot(store, 5000);
    struct store *restored = fixture_restore(buf_slice(&bytes), 5000, NULL, &error);
    expect_not_null(restored, "%s", error.message);
    expect(fixture_same_digest(store, restored));
    buf_free(&bytes);
    store_free(store);
    return restored;
}
