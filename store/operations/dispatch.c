#include "store/changes/governance.h"

#include "base/check.h"
#include "base/minmax.h"
#include "store/enforcement/exposures.h"
#include "store/lifecycle/leavers.h"
#include "store/policy/power.h"
#include "store/tasks/tasks.h"

static const struct object_module *const modules[OBJECT_KINDS] = {
    [OBJECT_POLICY] = &policy_module,
    [OBJECT_LOCK] = &lock_module,
    [OBJECT_ELIGIBILITY] = &eligibility_module,
    [OBJECT_CAMPAIGN] = &campaign_module,
    [OBJECT_REVIEW] = &review_module,
    [OBJECT_HOOK] = &hook_module,
    [OBJECT_CLUSTER] = &cluster_module,
    [OBJECT_ISSUER] = &issuer_module,
    [OBJECT_LOGIN] = &login_module,
    [OBJECT_POINT_OWNER] = &point_owner_module,
    [OBJECT_ACCOUNT] = &account_module,
    [OBJECT_SCIM_SENDER] = &scim_sender_module,
    [OBJECT_SCIM_RESOURCE] = &scim_resource_module,
    [OBJECT_SCIM_MEMBER] = &scim_member_module,
    [OBJECT_SCIM_KEY] = &scim_key_module,
    [OBJECT_LEAVER] = &leaver_module,
    [OBJECT_DOOR] = &door_module,
    [OBJECT_CATALOG] = &catalog_module,
    [OBJECT_HOLD] = &hold_module,
    [OBJECT_HELD] = &held_module,
    [OBJECT_MOVER] = &mover_module,
    [OBJECT_STANDING_SCAN] = &standing_scan_module,
    [OBJECT_STANDING_FINDING] = &standing_finding_module,
    [OBJECT_ROLE_TERM] = &role_term_module,
    [OBJECT_TASK] = &task_module,
    [OBJECT_TASK_MEMBER] = &task_member_module,
    [OBJECT_TASK_CARRIED] = &task_member_module,
    [OBJECT_EXPOSURE] = &exposure_module,
};

/* Which module checks a command's form, and which carries it out. The caller's permission is checked here,
 * but for commands whose module `permits` them itself. */
static const struct {
    lapse_result (*validate)(const struct command *command,
                             struct lapse_error *error); /* NULL: there is no more to it */
    lapse_result (*apply)(struct apply *apply);
    bool permits; /* its module does: it depends on more than the caller's roles */
} commands[COMMAND_LAST + 1] = {
    [COMMAND_APPLY_POLICY] = {policies_validate, policies_apply},
    [COMMAND_REMOVE_POLICY] = {policies_validate, policies_apply},
    [COMMAND_LOCK] = {locks_validate, locks_apply},
    [COMMAND_UNLOCK] = {locks_validate, locks_apply},
    [COMMAND_OFFBOARD] = {locks_validate, locks_apply},
    [COMMAND_PUT_ELIGIBILITY] = {eligibility_validate, eligibility_apply},
    [COMMAND_REMOVE_ELIGIBILITY] = {eligibility_validate, eligibility_apply},
    [COMMAND_CERTIFY] = {eligibility_validate, eligibility_apply},
    [COMMAND_START_CAMPAIGN] = {eligibility_validate, eligibility_apply},
    [COMMAND_CLOSE_CAMPAIGN] = {eligibility_validate, eligibility_apply},
    [COMMAND_CLOSE_REVIEW] = {reviews_validate, reviews_apply},
    [COMMAND_SET_TOKEN] = {tokens_validate, tokens_apply, true},
    [COMMAND_HOOK_DONE] = {hooks_validate, hooks_apply},
    [COMMAND_SET_DOMAIN] = {domains_validate, domains_apply},
    [COMMAND_BEGIN_EPOCH] = {epochs_validate, epochs_apply},
    [COMMAND_OPEN_CLUSTER] = {epochs_validate, epochs_apply},
    [COMMAND_SET_LEVEL] = {level_validate, level_apply},
    [COMMAND_SET_TIME] = {cluster_time_validate, cluster_time_apply},
    [COMMAND_DOUBT_TIME] = {cluster_time_validate, cluster_time_apply},
    [COMMAND_LOG_IN] = {logins_validate, logins_apply},
    [COMMAND_RENEW_LOGIN] = {logins_validate, logins_apply},
    [COMMAND_LOG_OUT] = {logins_validate, logins_apply, true},
    [COMMAND_PUT_ISSUER] = {issuers_validate, issuers_apply},
    [COMMAND_REMOVE_ISSUER] = {issuers_validate, issuers_apply},
    [COMMAND_FREE_NAME] = {logins_validate, logins_apply},
    [COMMAND_REGISTER_CERTIFICATE] = {certificates_validate, certificates_apply},
    [COMMAND_ADD_ACCOUNT] = {accounts_validate, accounts_apply, true},
    [COMMAND_REMOVE_ACCOUNT] = {accounts_validate, accounts_apply},
    [COMMAND_PUT_SCIM_SENDER] = {scim_senders_validate, scim_senders_apply},
    [COMMAND_REMOVE_SCIM_SENDER] = {scim_senders_validate, scim_senders_apply},
    [COMMAND_SCIM_PUT] = {scim_resources_validate, scim_resources_apply},
    [COMMAND_SCIM_DELETE] = {scim_resources_validate, scim_resources_apply},
    [COMMAND_SCIM_MEMBERS] = {scim_resources_validate, scim_resources_apply},
    [COMMAND_ENABLE] = {leavers_validate, leavers_apply},
    [COMMAND_ALLOW_FAR_NODES] = {NULL, far_nodes_apply},
    [COMMAND_REPORT_DOOR] = {doors_validate, doors_apply},
    [COMMAND_SET_CATALOG] = {catalogs_validate, catalogs_apply},
    [COMMAND_SET_LIFECYCLE] = {lifecycle_validate, lifecycle_apply},
    [COMMAND_CONFIRM_HOLD] = {holds_validate, holds_apply},
    [COMMAND_DISMISS_HOLD] = {holds_validate, holds_apply},
    [COMMAND_REPORT_STANDING] = {standing_validate, standing_apply},
    [COMMAND_PREFER_LEADER] = {preference_validate, preference_apply},
    [COMMAND_REPORT_EXPOSURES] = {exposures_validate_report, exposures_apply_report, true},
    [COMMAND_RESOLVE_EXPOSURE] = {exposures_validate_attestation, exposures_apply_attestation},
};

lapse_result governance_validate(const struct command *command, struct lapse_error *error)
{
    if (command->value.len > LIMIT_OBJECT_BYTES)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%zu bytes: a policy, lock or eligibility has at most %u",
                          command->value.len, LIMIT_OBJECT_BYTES);
    if (command->name.len > LIMIT_OBJECT_NAME)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "name: at most %d bytes", LIMIT_OBJECT_NAME);
    if (commands[command->type].apply == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "unknown command %d", (int)command->type);
    return commands[command->type].validate == NULL ? lapse_ok() : commands[command->type].validate(command, error);
}

lapse_result governance_apply(struct apply *apply)
{
    enum command_type type = apply->command->type;
    lapse_result result = commands[type].permits ? lapse_ok() : apply_permit(apply);
    return lapse_is_ok(result) ? commands[type].apply(apply) : result;
}

/* --- objects ------------------------------------------------------------------------------------------------------ */

static void on_put(struct store *store, const struct object *object)
{
    if (modules[object->kind]->on_put != NULL)
        modules[object->kind]->on_put(store, object);
}

static void on_remove(struct store *store, const struct object *object)
{
    if (modules[object->kind]->on_remove != NULL)
        modules[object->kind]->on_remove(store, object);
}

static const struct object *replace(struct store *store, const struct object *object)
{
    const struct object *was = object_find(&store->objects, object->kind, object->name);
    if (was != NULL)
        on_remove(store, was);
    const struct object *now = object_put(&store->objects, &store->sum, object);
    on_put(store, now);
    return now;
}

void governance_put(struct apply *apply, enum store_event_type type, const struct object *object)
{
    const struct object *now = replace(apply->store, object);
    transition_tell(apply, &(struct store_event){.type = type, .object = now});
}

void governance_touch(struct store *store, const struct object *object)
{
    (void)replace(store, object);
}

void governance_remove(struct apply *apply, enum store_event_type type, enum object_kind kind, struct slice name,
                       const struct object *last)
{
    struct store *store = apply->store;
    const struct object *was = object_find(&store->objects, kind, name);
    CHECK(was != NULL);
    on_remove(store, was);
    transition_tell(apply, &(struct store_event){.type = type, .object = last != NULL ? last : was});
    object_remove(&store->objects, &store->sum, kind, was->name);
}

void governance_take_back(struct store *store, const struct object_journal *journal)
{
    for (uint32_t i = journal->n; i > 0; i--) {
        const struct object *object = &journal->changes[i - 1].held->object;
        if (journal->changes[i - 1].was_there) {
            (void)replace(store, object);
        } else {
            on_remove(store, object_find(&store->objects, object->kind, object->name));
            object_remove(&store->objects, &store->sum, object->kind, object->name);
        }
    }
}

uint32_t governance_advance(struct apply *apply, uint32_t count)
{
    struct object_table *objects = &apply->store->objects;
    const struct object *object;
    for (; count > 0 && (object = object_next_due(objects)) != NULL && object->due_ms <= apply->now_ms; count--) {
        CHECK(modules[object->kind]->due != NULL);
        const bool is_task = object->kind == OBJECT_TASK;
        const uint32_t before = apply->outcome->n_events;
        modules[object->kind]->due(apply, object);
        if (is_task) /* its end takes its grants along */
            count -= (uint32_t)min_i64(count - 1, apply->outcome->n_events - before);
    }
    return count;
}

const char *governance_link(struct store *store)
{
    for (int kind = OBJECT_POLICY; kind < OBJECT_KINDS; kind++)
        for (uint32_t i = 0; i < store->objects.kinds[kind].n; i++) {
            const struct object *object = object_at(&store->objects, (enum object_kind)kind, i);
            const char *why = modules[kind]->check(store, object);
            if (why != NULL)
                return why;
            on_put(store, object);
        }
    return NULL;
}
