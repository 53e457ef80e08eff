/* Stores tasks as objects, with their members and refusals, and stops them.
 *
 * A task is "stopped" if its root grant, which started it, was revoked by a command other than the one that ends the
 * task. A stopped task has its final state but no `ended_ms`, and its timer is due immediately. The revoking command
 * may be in the middle of a barrier's events, so the task's final event and the revocation of its other grants follow
 * later. A command with a barrier ends the stopped tasks before it finishes the barrier (tasks_end_stopped), so the
 * barrier also waits for their grants. Otherwise the next ADVANCE ends the stopped tasks. */
#include "store/tasks/tasks.h"

#include "base/arrays.h"
#include "proto/command/filter.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/bulk_revocation_match.h"
#include "store/lookup/extensions.h"
#include "store/lookup/removed_relatives.h"
#include "store/lookup/grant_state.h"
#include "store/lookup/object_orders.h"
#include "store/memory/pair.h"
#include "store/state/settled_revision.h"
#include "store/tasks/limits.h"

#define ID_LEN (GRANT_ID_TEXT_SIZE - 1)
#define NAME_SIZE (1 + LIMIT_PRINCIPAL + 1 + GRANT_ID_TEXT_SIZE)
_Static_assert(NAME_SIZE <= LIMIT_OBJECT_NAME, "the name must fit in an object name");

/* The value of an OBJECT_TASK_CARRIED whose member has no approved grant in the task yet. */
#define ONLY_REQUESTED "?"

const char *tasks_state_name(enum task_state state)
{
    static const char *const names[] = {[TASK_ACTIVE] = "is active",
                                        [TASK_EXPIRED] = "has expired",
                                        [TASK_REVOKED] = "was revoked",
                                        [TASK_COMPLETED] = "was completed"};
    return names[state];
}

/* --- The task object ---------------------------------------------------------------------------------------------- */

static struct slice id_text(struct grant_id id, char text[GRANT_ID_TEXT_SIZE])
{
    grant_id_format(id, text);
    return slice_of(text, ID_LEN);
}

struct task tasks_read(const struct object *object)
{
    struct task task = {.state = 0};
    bool read = task_read(object->value, &task);
    CHECK(read);
    return task;
}

bool tasks_find(const struct store *store, struct grant_id id, struct task *task)
{
    char text[GRANT_ID_TEXT_SIZE];
    if (store->objects.kinds[OBJECT_TASK].n == 0 || grant_id_is_zero(id))
        return false;
    const struct object *object = object_find(&store->objects, OBJECT_TASK, id_text(id, text));
    if (object != NULL)
        *task = tasks_read(object);
    return object != NULL;
}

enum task_state tasks_state_at(const struct store *store, const struct task *task, int64_t now_ms)
{
    if (task->state != TASK_ACTIVE)
        return task->state;
    if (now_ms >= task->deadline_ms)
        return TASK_EXPIRED;
    /* A bulk revocation may cover the task's first grant without having processed that grant yet. */
    uint32_t root = slot_find(store, task->id);
    return root != 0 && state_at(store, root, now_ms) == GRANT_REVOKED ? TASK_REVOKED : TASK_ACTIVE;
}

lapse_result tasks_find_active(struct apply *apply, struct grant_id id, struct task *task)
{
    char text[GRANT_ID_TEXT_SIZE];
    bool found = tasks_find(apply->store, id, task);
    enum task_state state = found ? tasks_state_at(apply->store, task, apply->now_ms) : TASK_EXPIRED;
    if (state == TASK_ACTIVE)
        return lapse_ok();
    grant_id_format(id, text);
    return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                      "task %s %s and allows no further access; stop, and inform the user who assigned the task", text,
                      found ? tasks_state_name(state) : "was not found");
}

int64_t tasks_paused_until(const struct task *task)
{
    int64_t pause_ms = task->budget.pause_ms > 0 ? task->budget.pause_ms : LIMIT_TASK_PAUSE_MS_DEFAULT;
    return (task->ended_ms > 0 ? task->ended_ms : task->deadline_ms) + pause_ms;
}

static int64_t retained_until(const struct task *task)
{
    return max_i64(tasks_paused_until(task), task->ended_ms + LIMIT_TASK_RETENTION_MS);
}

/* Returns the next time at which the task's timer fires, for a task whose pause after its end is not over yet. */
static int64_t due_of(const struct task *task)
{
    if (task->state == TASK_ACTIVE)
        return task->deadline_ms;
    return task->ended_ms == 0 ? task->started_ms : tasks_paused_until(task);
}

void tasks_put(struct store *store, struct apply *apply, enum store_event_type type, const struct task *task)
{
    char text[GRANT_ID_TEXT_SIZE];
    struct buf bytes;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    struct wire_writer writer = wire_writer(&bytes);
    task_write(&writer, task);
    CHECK(!writer.failed);
    const struct object object = {OBJECT_TASK, id_text(task->id, text), buf_slice(&bytes), due_of(task)};
    if (apply != NULL)
        objects_publish(apply, type, &object);
    else
        objects_write(store, &object);
    buf_free(&bytes);
}

void tasks_update(struct store *store, const struct task *task)
{
    tasks_put(store, NULL, 0, task);
}

/* --- Members ------------------------------------------------------------------------------------------------------ */

/* Returns " REQUESTER TASK". Objects with these names serve only to count a requester's tasks. */
static struct slice requested_name(struct slice requester, struct slice id, char name[NAME_SIZE])
{
    name[0] = ' ';
    return slice_of(name, 1 + slice_join(requester, ' ', id, name + 1).len);
}

/* Returns object `i` among those whose names begin with `first` and a space, or NULL. Sets `*second` to the rest of its
 * name. */
static const struct object *second_at(const struct store *store, enum object_kind kind, struct slice first, uint32_t i,
                                      struct slice *second)
{
    char name[NAME_SIZE];
    const struct slice start = slice_join(first, ' ', (struct slice){0}, name);
    const struct object *object =
        object_at(&store->objects, kind, object_lower_bound(&store->objects, kind, start) + i);
    if (object == NULL || !slice_starts_with(object->name, start))
        return NULL;
    *second = slice_of(object->name.data + start.len, object->name.len - start.len);
    return object;
}

bool tasks_have_member(const struct store *store, struct grant_id id, struct slice principal)
{
    char text[GRANT_ID_TEXT_SIZE], name[NAME_SIZE];
    return object_find(&store->objects, OBJECT_TASK_MEMBER, slice_join(id_text(id, text), ' ', principal, name)) !=
           NULL;
}

bool tasks_involve(const struct store *store, const struct task *task, struct slice principal)
{
    return accounts_same(store, task->agent, principal) || accounts_same(store, task->requester, principal) ||
           tasks_have_member(store, task->id, principal);
}

bool tasks_next_carried(const struct store *store, struct slice principal, uint32_t *at, struct task *task)
{
    const struct object *carried;
    struct slice id;
    while (store->objects.kinds[OBJECT_TASK].n > 0 &&
           (carried = second_at(store, OBJECT_TASK_CARRIED, principal, (*at)++, &id)) != NULL)
        if (carried->value.len == 0) {
            *task = tasks_read(object_find(&store->objects, OBJECT_TASK, id));
            return true;
        }
    return false;
}

bool store_task_concerns(const struct store *store, const struct object *object, struct slice principal)
{
    const struct task task = tasks_read(object);
    return tasks_involve(store, &task, principal) ||
           (task.responsible.len > 0 && accounts_same(store, task.responsible, principal));
}

lapse_result tasks_check_capacity(struct apply *apply, const struct task *task, struct slice member, bool begins)
{
    const struct store *store = apply->store;
    const struct slice none = {0};
    const uint32_t tasks = store->objects.kinds[OBJECT_TASK].n, members = store->objects.kinds[OBJECT_TASK_MEMBER].n;
    char name[NAME_SIZE];
    if (store_objects_count(store, OBJECT_TASK_CARRIED, slice_join(member, ' ', none, name)) >= LIMIT_TASKS_CARRIED)
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "%.*s has reached the limit of %u tasks, including ended tasks whose pause (the waiting time "
                          "after a task) has not elapsed; give each AI agent a name of its own, or set a shorter pause",
                          TRUNCATED(member), LIMIT_TASKS_CARRIED);
    const bool has_many =
        store_objects_count(store, OBJECT_TASK_CARRIED, requested_name(task->requester, none, name)) >= LIMIT_TASKS_FEW;
    /* Part of the limit on members is reserved for the AI agents that start tasks, so other members cannot use it. */
    if (!begins && members >= (has_many ? LIMIT_TASK_MEMBERS / 2 : LIMIT_TASK_MEMBERS - LIMIT_TASKS))
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "all tasks together have %u AI agents and helpers, so the tasks of %.*s cannot have another "
                          "helper; try again later",
                          members, TRUNCATED(task->requester));
    if (begins && (tasks >= (has_many ? LIMIT_TASKS / 2 : LIMIT_TASKS) || members + 2 > LIMIT_TASK_MEMBERS))
        return lapse_fail(apply_error(apply), LAPSE_RESOURCE_EXHAUSTED,
                          "the cluster stores %u tasks and has no capacity for another task of %.*s; try again later",
                          tasks, TRUNCATED(task->requester));
    return lapse_ok();
}

void tasks_put_member(struct store *store, struct grant_id id, struct slice member, bool carries)
{
    char text[GRANT_ID_TEXT_SIZE], name[NAME_SIZE];
    objects_write(
        store, &(struct object){.kind = OBJECT_TASK_MEMBER, .name = slice_join(id_text(id, text), ' ', member, name)});
    objects_write(store, &(struct object){.kind = OBJECT_TASK_CARRIED,
                                          .name = slice_join(member, ' ', id_text(id, text), name),
                                          .value = slice_str(carries ? "" : ONLY_REQUESTED)});
}

void tasks_begin(struct apply *apply, const struct task *task)
{
    char text[GRANT_ID_TEXT_SIZE], name[NAME_SIZE];
    tasks_put(apply->store, apply, STORE_EVENT_TASK_STARTED, task);
    tasks_put_member(apply->store, task->id, task->agent, slice_equal(task->agent, task->requester));
    objects_write(apply->store,
                  &(struct object){.kind = OBJECT_TASK_CARRIED,
                                   .name = requested_name(task->requester, id_text(task->id, text), name)});
}

/* --- Refusals ----------------------------------------------------------------------------------------------------- */

bool tasks_would_record(const struct task *task, const struct task_refusal *refusal)
{
    for (uint32_t i = 0; i < task->n_refusals && refusal->by.len == 0; i++)
        if (slice_equal(task->refusals[i].resource, refusal->resource) &&
            slice_equal(task->refusals[i].subject, refusal->subject))
            return false;
    return task->refused < LIMIT_TASK_REFUSALS_RECORDED;
}

/* A task keeps only a limited number of refusals. Once it drops one or stops recording them, the store cannot determine
 * whether a request repeats the purpose of a refused request. All further requests then need manual approval. */
void tasks_record(struct apply *apply, struct task *task, const struct task_refusal *refusal)
{
    struct slice dropped = {0};
    if (task->n_refusals == LIMIT_TASK_REFUSALS) {
        dropped = task->refusals[0].resource;
        memmove(task->refusals, task->refusals + 1, --task->n_refusals * sizeof task->refusals[0]);
    }
    task->refusals[task->n_refusals++] = *refusal;
    bool forgets = dropped.len > 0;
    for (uint32_t i = 0; i < task->n_refusals; i++)
        forgets = forgets && !slice_equal(task->refusals[i].resource, dropped);
    if (++task->refused == LIMIT_TASK_REFUSALS_RECORDED || forgets)
        task->manual_approval_reason = slice_str("many requests were refused in its task");
    tasks_put(apply->store, apply, STORE_EVENT_TASK_REFUSED, task);
}

void tasks_note_denial(struct apply *apply, uint32_t slot)
{
    const struct command *command = apply->command;
    struct grant grant;
    struct task task;
    if (apply->store->task_grants.n == 0 || (command->type != COMMAND_DENY && command->type != COMMAND_REVOKE))
        return;
    slot_read(apply->store, slot, &grant);
    const struct task_refusal refusal = {grant.subject,      grant.resource,
                                         command->principal, task_text(command_get_reason(command)),
                                         apply->now_ms,      grant.id};
    if (!tasks_find(apply->store, grant.task_id, &task) || task.state != TASK_ACTIVE)
        return;
    /* A revocation by a member of the task is exempt only if that member requested the grant. Membership alone is not
     * sufficient, because the AI agent could make its supervisor a member. */
    const bool is_own =
        command->type == COMMAND_REVOKE &&
        (slice_equal(command->principal, task.agent) || (slice_equal(command->principal, grant.requester) &&
                                                         tasks_have_member(apply->store, task.id, command->principal)));
    if (!is_own && tasks_would_record(&task, &refusal))
        tasks_record(apply, &task, &refusal);
}

/* --- Termination -------------------------------------------------------------------------------------------------- */

bool tasks_named(const struct apply *apply, struct task *task)
{
    const struct command *command = apply->command;
    struct grant terms;
    if (apply->store->objects.kinds[OBJECT_TASK].n == 0 ||
        (command->type != COMMAND_REVOKE && command->type != COMMAND_COMPLETE))
        return false;
    uint32_t slot = slot_find(apply->store, command_get_grant(command));
    if (slot == 0)
        return tasks_find(apply->store, command_get_grant(command), task);
    slot_read_shared(apply->store, slot, &terms);
    return terms.task_root && tasks_find(apply->store, terms.task_id, task);
}

static void stop_task(struct store *store, struct task *task, struct slice by, struct slice reason)
{
    if (task->state != TASK_ACTIVE || store->time_ms >= task->deadline_ms)
        return;
    task->state = TASK_REVOKED;
    task->ended_by = by;
    task->reason = reason;
    tasks_update(store, task);
}

void tasks_grant_ended(struct apply *apply, uint32_t slot)
{
    struct store *store = apply->store;
    struct grant terms;
    struct task task;
    struct slice by, reason;
    if (store->task_grants.n == 0)
        return;
    slot_read_shared(store, slot, &terms);
    if (grant_id_is_zero(terms.task_id))
        return;
    task_grants_remove(store, terms.task_id, slot);
    if (!terms.task_root || store_record(store, slot)->state != GRANT_REVOKED ||
        !tasks_find(store, terms.task_id, &task))
        return;
    pair_split(store_string(store, store_record(store, slot)->ending), &by, &reason);
    stop_task(store, &task, by, reason);
}

void tasks_stop_all(struct apply *apply, struct slice by, struct slice reason)
{
    const struct object *object;
    for (uint32_t i = 0; (object = tasks_unfinished_at(apply->store, i)) != NULL; i++) {
        struct task task = tasks_read(object);
        stop_task(apply->store, &task, by, reason);
    }
}

void tasks_stop_orphans(struct apply *apply, struct slice by, struct slice reason)
{
    const struct object *object;
    for (uint32_t i = 0; (object = tasks_unfinished_at(apply->store, i)) != NULL; i++) {
        struct task task = tasks_read(object);
        if (tasks_state_at(apply->store, &task, apply->now_ms) == TASK_REVOKED)
            stop_task(apply->store, &task, by, reason);
    }
}

bool tasks_have_responsible(const struct store *store, const struct person_names *person)
{
    const struct object *object;
    for (uint32_t i = 0; (object = tasks_unfinished_at(store, i)) != NULL; i++) {
        const struct task task = tasks_read(object);
        if (person_has_name(person, task.responsible))
            return true;
    }
    return false;
}

/* Returns true if the grant started a task or extends the grant that did, and its revocation would stop the task. */
static bool is_decided_root(const struct apply *apply, uint32_t slot)
{
    struct grant terms;
    const enum grant_state state = own_state_at(apply->store, slot, apply->now_ms);
    slot_read_shared(apply->store, slot, &terms);
    return terms.task_root && (state == GRANT_APPROVED || state == GRANT_ACTIVE);
}

static bool may_have_been_extended(const struct store *store, uint32_t slot)
{
    struct grant grant;
    slot_read(store, slot, &grant);
    return extension_next(store, slot) != 0 || relatives_may_lack_extension(store, &grant);
}

/* Returns true if the bulk revocation revokes the grant that started the task or one of its extensions, directly or as
 * a descendant. */
static bool revokes_root(const struct apply *apply, const struct bulk_revocation_entry *entry, const struct task *task)
{
    const struct store *store = apply->store;
    uint32_t slots[LIMIT_TASK_GRANTS], n = 1;
    slots[0] = slot_find(store, task->id);
    /* Revoking an extension of the task's first grant also terminates the task. */
    if (slots[0] == 0 || may_have_been_extended(store, slots[0]))
        n = task_grants_live(store, task->id, slots);
    for (uint32_t i = 0; i < n; i++)
        for (uint32_t slot = is_decided_root(apply, slots[i]) ? slots[i] : 0; slot != 0;
             slot = parent_index_parent(store, slot))
            if (bulk_revocation_covers(store, entry, slot))
                return true;
    return false;
}

/* If the revocation of the grant in `root` would stop a task, widens `*scope` to cover the task and `resource`. */
static void cover_task(const struct apply *apply, uint32_t root, struct slice resource, struct slice *scope)
{
    struct grant terms;
    struct task task;
    if (!is_decided_root(apply, root))
        return;
    slot_read_shared(apply->store, root, &terms);
    if (!tasks_find(apply->store, terms.task_id, &task) || task.ended_ms > 0 || apply->now_ms >= task.deadline_ms)
        return;
    if (!resource_covers(resource, task.scope))
        *scope = slice_str("*");
    else if (scope->len == 0)
        *scope = resource;
}

static bool is_below(const struct store *store, uint32_t slot, uint32_t ancestor)
{
    while (slot != 0 && (slot = parent_index_parent(store, slot)) != ancestor)
        ;
    return slot != 0;
}

void tasks_widen_scope(const struct apply *apply, uint32_t slot, bool is_revoked, struct slice *scope)
{
    const struct store *store = apply->store;
    const struct slice resource = store_string(store, store_record(store, slot)->resource);
    if (store->task_grants.n == 0)
        return;
    if (is_revoked)
        cover_task(apply, slot, resource, scope);
    uint32_t below[LIMIT_CASCADE], n = parent_index_live_below(store, slot, below);
    for (uint32_t i = 0; i < n; i++)
        cover_task(apply, below[i], resource, scope);
    /* The list of descendants is full and may be incomplete, so check all tasks. A derived grant cannot be extended, so
     * a task that a descendant started has that descendant's ID. */
    const struct object *object;
    for (uint32_t i = 0; n == LIMIT_CASCADE && (object = tasks_unfinished_at(store, i)) != NULL; i++) {
        const uint32_t root = slot_find(store, tasks_read(object).id);
        if (is_below(store, root, slot))
            cover_task(apply, root, resource, scope);
    }
}

static bool is_of_person(const struct task *task, const struct store_filter *filter, const struct person_names *person)
{
    return filter_has_only_person(filter) && (person_has_name(person, task->responsible) ||
                                              (filter->person.len > 0 && (person_has_name(person, task->agent) ||
                                                                          person_has_name(person, task->requester))));
}

struct stopped_tasks tasks_stop_covered(struct apply *apply, const struct bulk_revocation_entry *entry)
{
    struct store *store = apply->store;
    struct bulk_revocation revocation;
    bulk_revocation_show(store, entry, &revocation);
    const struct store_filter *filter = &revocation.filter;
    const struct person_names person =
        accounts_names(store, filter->person.len > 0 ? filter->person : filter->responsible);
    struct stopped_tasks stopped = {0};
    const struct object *object;
    for (uint32_t i = 0; (object = tasks_unfinished_at(store, i)) != NULL; i++) {
        struct task task = tasks_read(object);
        if (apply->now_ms >= task.deadline_ms ||
            !(is_of_person(&task, filter, &person) || revokes_root(apply, entry, &task)))
            continue;
        stopped.n++;
        stopped.grants += task_grants_live(store, task.id, NULL);
        stopped.exceed_filter |= filter->resource.len > 0 && !resource_covers(filter->resource, task.scope);
        stop_task(store, &task, revocation.by, revocation.reason);
    }
    return stopped;
}

/* --- The object modules ------------------------------------------------------------------------------------------- */

struct unsettled_search {
    const struct store *store;
    uint32_t n_examined;
};

static bool skip_if_settled(void *arg, uint32_t slot)
{
    struct unsettled_search *search = arg;
    return ++search->n_examined <= LIMIT_TASK_SETTLED_SCAN &&
           !is_revision_unsettled(search->store, u48_get(store_record(search->store, slot)->revision));
}

/* Returns true if a registered instance may not have confirmed the end of one of the task's grants. */
static bool may_have_unsettled_grants(const struct store *store, struct grant_id id)
{
    return is_revision_unsettled(store, store->revision) &&
           !key_index_visit(&store->key_index, task_key(id), skip_if_settled, &(struct unsettled_search){store});
}

void tasks_clean_up(struct apply *apply, const struct object *object)
{
    struct store *store = apply->store;
    struct task task = tasks_read(object);
    struct slice member;
    char name[NAME_SIZE];
    if (second_at(store, OBJECT_TASK_MEMBER, object->name, 0, &member)) {
        object_remove(&store->objects, &store->digest, OBJECT_TASK_CARRIED,
                      slice_join(member, ' ', object->name, name));
        object_remove(&store->objects, &store->digest, OBJECT_TASK_MEMBER, slice_join(object->name, ' ', member, name));
    } else if (apply->now_ms < retained_until(&task)) {
        objects_write(store, &(struct object){OBJECT_TASK, object->name, object->value, retained_until(&task)});
    } else if (exposure_index_pins(&store->exposures, task.id) ||
               (store->exposures.windows.n > 0 && key_index_has_task(&store->key_index, task.id)) ||
               may_have_unsettled_grants(store, task.id)) {
        /* An exposure concerns, or may concern, a grant of the task, and selectors can name the task's people. */
        objects_write(store,
                      &(struct object){OBJECT_TASK, object->name, object->value, apply->now_ms + LIMIT_PINNED_TASK_MS});
    } else {
        object_remove(&store->objects, &store->digest, OBJECT_TASK_CARRIED,
                      requested_name(task.requester, object->name, name));
        object_orders_remove_task(store, object);
        object_remove(&store->objects, &store->digest, OBJECT_TASK, object->name);
    }
}

static bool is_principal(struct slice name)
{
    return lapse_is_ok(principal_validate(name, "name", NULL));
}

const char *tasks_check_object(const struct store *store, const struct object *object)
{
    struct task task = {.state = 0};
    struct slice member;
    char text[GRANT_ID_TEXT_SIZE], name[NAME_SIZE];
    if (!task_read(object->value, &task) || !slice_equal(object->name, id_text(task.id, text)) || task.state == 0 ||
        !is_principal(task.agent) || !is_principal(task.requester) ||
        (task.responsible.len > 0 && !is_principal(task.responsible)) ||
        (task.ended_by.len > 0 && !is_principal(task.ended_by)) ||
        !lapse_is_ok(text_validate(task.reason, LIMIT_REASON, "reason", NULL)) ||
        !lapse_is_ok(resource_validate(task.scope, true, NULL)))
        return "invalid task";
    const struct task_budget *budget = &task.budget;
    bool is_valid =
        budget->time_ms > 0 && budget->time_ms <= LIMIT_DURATION_MS_MAX && budget->uses <= LIMIT_USES_MAX &&
        budget->pause_ms <= LIMIT_TASK_PAUSE_MS_MAX && task.uses <= budget->uses && task.started_ms > 0 &&
        task.started_ms <= store->time_ms && task.deadline_ms > task.started_ms &&
        (task.state != TASK_ACTIVE || task.ended_ms == 0) && task.refused <= LIMIT_TASK_REFUSALS_RECORDED &&
        object_find(&store->objects, OBJECT_TASK_CARRIED, requested_name(task.requester, object->name, name));
    bool is_due = object->due_ms == due_of(&task) || (task.ended_ms > 0 && object->due_ms >= retained_until(&task) &&
                                                      !second_at(store, OBJECT_TASK_MEMBER, object->name, 0, &member));
    return is_valid && is_due ? NULL : "a task has inconsistent fields";
}

/* Validates a member of a task. Each member has an OBJECT_TASK_MEMBER and an OBJECT_TASK_CARRIED, each of which
 * requires the other and the task. */
static const char *check_member(const struct store *store, const struct object *object)
{
    const bool is_carried = object->kind == OBJECT_TASK_CARRIED;
    char name[NAME_SIZE];
    if (object->name.len < ID_LEN + 2 || object->name.len >= NAME_SIZE || object->due_ms != 0 ||
        (object->value.len > 0 && !(is_carried && slice_equal(object->value, slice_str(ONLY_REQUESTED)))))
        return "invalid task member";
    const size_t len = object->name.len - ID_LEN - 1;
    const struct slice id = slice_of(object->name.data + (is_carried ? len + 1 : 0), ID_LEN),
                       member = slice_of(object->name.data + (is_carried ? 0 : ID_LEN + 1), len);
    const struct object *task = object_find(&store->objects, OBJECT_TASK, id);
    bool is_valid = task != NULL && object->name.data[is_carried ? len : ID_LEN] == ' ';
    if (is_valid && is_carried && member.data[0] == ' ')
        is_valid = slice_equal(object->name, requested_name(tasks_read(task).requester, id, name));
    else if (is_valid)
        is_valid =
            is_principal(member) &&
            (is_carried ? object_find(&store->objects, OBJECT_TASK_MEMBER, slice_join(id, ' ', member, name))
                        : object_find(&store->objects, OBJECT_TASK_CARRIED, slice_join(member, ' ', id, name))) != NULL;
    return is_valid ? NULL : "a task member refers to a missing task";
}

const struct object_module task_member_module = {.check = check_member};
