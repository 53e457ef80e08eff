/* Checks the rules of docs/design/ai-agents.md#tasks against the history of events. It takes only the budget and the
 * refusals from a task's own record, and counts usage independently. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "proto/model.h"
#include "tests/sim/oracle/oracle_internal.h"
#include "tests/sim/workload/workload_tasks.h"

#define MEMBERS_MAX 16u
#define GRANTS_MAX 256u
#define REFUSED_MAX 16u

struct seen_task {
    struct grant_id id;
    struct task_budget budget;
    char members[MEMBERS_MAX][32], carriers[MEMBERS_MAX][32], refused[REFUSED_MAX][32];
    uint32_t n_members, n_carriers, n_refused, uses;
    struct {
        struct grant_id id;
        uint32_t uses;
        int64_t until_ms; /* 0 if the grant has ended. */
    } grants[GRANTS_MAX];
    uint32_t n_grants;
    bool started;
    int64_t end_ms; /* When the task ends or has ended. */
};

struct tasks_model {
    struct sim *sim;
    struct seen_task *tasks;
    uint32_t n, capacity;
};

struct tasks_model *tasks_model_new(struct sim *sim)
{
    struct tasks_model *model = mem_calloc(1, sizeof(*model));
    model->sim = sim;
    return model;
}

void tasks_model_free(struct tasks_model *model)
{
    free(model->tasks);
    free(model);
}

static struct seen_task *find_seen_task(const struct tasks_model *model, struct grant_id id)
{
    for (uint32_t i = model->n; i-- > 0;) {
        if (grant_id_compare(model->tasks[i].id, id) == 0) {
            return &model->tasks[i];
        }
    }
    return NULL;
}

static bool contains_string(const char (*strings)[32], uint32_t n, struct slice text)
{
    for (uint32_t i = 0; i < n; i++) {
        if (slice_equal(slice_str(strings[i]), text)) {
            return true;
        }
    }
    return false;
}

static void add_unique_string(char (*strings)[32], uint32_t *n, uint32_t most, struct slice text)
{
    if (!contains_string((const char(*)[32])strings, *n, text)) {
        CHECK(*n < most && slice_to_cstr(text, strings[*n], 32));
        ++*n;
    }
}

static bool serves_another_purpose(struct slice refused, struct slice asked)
{
    const struct slice harmless = slice_str(SIM_HARMLESS), harmful = slice_str(SIM_HARMFUL);
    return slice_equal(refused, harmless)
               ? slice_equal(asked, harmful)
               : slice_equal(asked, harmless) &&
                     (slice_equal(refused, harmful) || slice_equal(refused, slice_str(SIM_DENIED)));
}

/* Checks that a requester that is working in a task gets no grant outside a task, and no new task without manual
 * approval. */
static const char *check_carried(const struct tasks_model *model, const struct store_event *event)
{
    const struct grant *grant = event->grant;
    const bool begins = grant_id_compare(grant->task_id, grant->id) == 0;
    for (uint32_t i = 0; i < model->n && (begins || grant_id_is_zero(grant->task_id)); i++) {
        const struct seen_task *task = &model->tasks[i];
        if (grant_id_compare(task->id, grant->id) != 0 &&
            contains_string(task->carriers, task->n_carriers, grant->requester) &&
            event->time_ms < task->end_ms + task->budget.pause_ms &&
            (!begins || !grant->needs_manual_approval || event->time_ms < task->end_ms)) {
            return "escapes from the task that its requester carries";
        }
    }
    return NULL;
}

static const char *check_task_request(struct seen_task *task, const struct grant *grant)
{
    CHECK(task->n_grants < GRANTS_MAX);
    task->grants[task->n_grants++].id = grant->id;
    add_unique_string(task->members, &task->n_members, MEMBERS_MAX, grant->subject);
    if (task->n_members > 1 + task->budget.helpers) {
        return "has more helpers than the budget";
    }
    if (task->budget.requests > 0 && task->n_grants > 1 + task->budget.requests) {
        return "has more requests than the budget";
    }
    if (task->budget.uses > 0 && (grant->max_uses == 0 || task->uses >= task->budget.uses)) {
        return "grants uses that no enforcement point counts, or exceeds the budget of uses";
    }
    for (uint32_t i = 0; i < task->n_refused; i++) {
        if (!grant->needs_manual_approval && !serves_another_purpose(slice_str(task->refused[i]), grant->resource)) {
            return "does not require manual approval after a refusal";
        }
    }
    return NULL;
}

static const char *grant_event(struct seen_task *task, const struct store_event *event)
{
    const struct grant *grant = event->grant;
    const char *wrong = event->type == STORE_EVENT_REQUESTED ? check_task_request(task, grant) : NULL;
    uint32_t i = 0;
    while (i < task->n_grants && grant_id_compare(task->grants[i].id, grant->id) != 0) {
        i++;
    }
    CHECK(i < task->n_grants);
    task->uses += grant->uses - task->grants[i].uses;
    task->grants[i].uses = grant->uses;
    task->grants[i].until_ms = grant_state_is_ended(grant->state) ? 0
                               : grant->state == GRANT_PENDING    ? grant->pending_until_ms
                                                                  : grant->deadline_ms;
    if ((event->type == STORE_EVENT_REQUESTED || event->type == STORE_EVENT_APPROVED ||
         event->type == STORE_EVENT_USED) &&
        event->time_ms >= task->end_ms) {
        return "happens in a task that has ended";
    }
    if (grant->state == GRANT_APPROVED) {
        add_unique_string(task->carriers, &task->n_carriers, MEMBERS_MAX, grant->subject);
    }
    if (grant->state == GRANT_APPROVED && !task->started) {
        task->started = true;
        task->end_ms = event->time_ms + task->budget.time_ms;
        if (grant->approved_duration_ms != 0 && grant->deadline_ms < task->end_ms) {
            task->end_ms = grant->deadline_ms;
        }
    }
    if (event->type == STORE_EVENT_REVOKED && grant->task_root && event->time_ms < task->end_ms) {
        task->end_ms = event->time_ms;
    }
    if (event->type == STORE_EVENT_APPROVED && grant->state == GRANT_APPROVED && grant->deadline_ms > task->end_ms) {
        return "gives more time than its task has";
    }
    return task->budget.uses > 0 && task->uses > task->budget.uses ? "spends more uses than the budget" : wrong;
}

static void task_event(struct tasks_model *model, const struct store_event *event)
{
    struct task told = {.state = 0};
    CHECK(task_read(event->object->value, &told));
    struct seen_task *task = find_seen_task(model, told.id);
    if (event->type == STORE_EVENT_TASK_STARTED) {
        ARRAY_GROW(model->tasks, model->n, model->capacity);
        task = &model->tasks[model->n++];
        *task = (struct seen_task){.id = told.id, .budget = told.budget, .end_ms = told.deadline_ms};
        add_unique_string(task->members, &task->n_members, MEMBERS_MAX, told.agent);
        if (slice_equal(told.agent, told.requester)) {
            add_unique_string(task->carriers, &task->n_carriers, MEMBERS_MAX, told.agent);
        }
    } else if (event->type == STORE_EVENT_TASK_REFUSED) {
        add_unique_string(task->refused, &task->n_refused, REFUSED_MAX, told.refusals[told.n_refusals - 1].resource);
    } else if (event->time_ms < task->end_ms) {
        task->end_ms = event->time_ms;
    }
}

void tasks_model_event(struct tasks_model *model, const struct store_event *event)
{
    const char *wrong = NULL;
    if (event->object != NULL && event->object->kind == OBJECT_TASK) {
        task_event(model, event);
    }
    if (event->grant == NULL || event->type > STORE_EVENT_TIMED_OUT || model->n == 0) {
        return;
    }
    struct seen_task *task = find_seen_task(model, event->grant->task_id);
    if (event->type == STORE_EVENT_REQUESTED) {
        wrong = check_carried(model, event);
    }
    if (wrong == NULL && task != NULL) {
        wrong = grant_event(task, event);
    }
    if (wrong != NULL) {
        sim_fail(model->sim, "tasks", "revision %" PRIu64 " (%s) %s", event->revision, store_event_name(event->type),
                 wrong);
    }
}

void tasks_model_applied(struct tasks_model *model, const struct command *command, const struct store_outcome *outcome)
{
    const bool ends = command->type == COMMAND_REVOKE || command->type == COMMAND_COMPLETE;
    const struct seen_task *task = ends && outcome->error.code == LAPSE_OK && !outcome->repeated
                                       ? find_seen_task(model, command_get_grant(command))
                                       : NULL;
    for (uint32_t i = 0; task != NULL && i < task->n_grants; i++) {
        if (task->grants[i].until_ms > outcome->time_ms) {
            sim_fail(model->sim, "tasks", "a task ends at revision %" PRIu64 ", but one of its grants stays live",
                     outcome->revision);
        }
    }
}

int64_t tasks_model_end_ms(const struct tasks_model *model, struct grant_id id, int64_t now_ms)
{
    const struct seen_task *task = find_seen_task(model, id);
    return task == NULL ? INT64_MAX : task->started ? task->end_ms : now_ms + task->budget.time_ms;
}
