/* Lists governance objects, such as policies, locks, eligibilities, campaigns and reviews, in pages sorted by name. The
 * store holds each object as an encoded message, which is copied into the response. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "node/handlers/handlers_internal.h"
#include "proto/grant/standing.h"
#include "proto/model.h"
#include "proto/policy/policy.h"

/* Returns the roles that may see all objects of a kind. */
static uint32_t readers_of(enum object_kind kind)
{
    bool for_approvers = kind == OBJECT_POLICY || kind == OBJECT_REVIEW || kind == OBJECT_TASK;
    return ROLE_OPERATOR | ROLE_AUDITOR | (for_approvers ? (uint32_t)ROLE_APPROVER : 0);
}

static uint32_t first_of(const struct core_call *call)
{
    const struct core_objects *query = &call->state.objects;
    const struct store *store = core_call_store(call);
    if (query->after.len == 0)
        return store_object_from(store, query->kind, query->prefix);
    uint32_t i = store_object_from(store, query->kind, query->after);
    const struct object *object = store_object_at(store, query->kind, i);
    return object != NULL && slice_equal(object->name, query->after) ? i + 1 : i;
}

static bool in_list(const struct core_call *call, const struct object *object)
{
    return object != NULL && slice_starts_with(object->name, call->state.objects.prefix);
}

/* Adds a policy with only the rules that apply to the caller. Adds nothing if no rule applies. */
static lapse_result add_own_rules(struct core_call *call, struct slice value)
{
    struct policy *policy;
    struct login login;
    struct buf bytes;
    struct principal me = {.name = slice_str(call->principal)};
    if (store_login_of_caller(core_call_store(call), me.name, core_call_login(call), &login))
        me.groups = login_groups(&login);
    lapse_result result = policy_decode(value, &policy, NULL);
    CHECK(lapse_is_ok(result));
    struct policy_rule *rules = mem_calloc(policy->n_rules, sizeof *rules);
    const struct policy own = policy_for(policy, &me, rules);
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    if (own.n_rules > 0) {
        result = policy_encode(&own, &bytes);
        CHECK(lapse_is_ok(result));
        result = proto_encode_object(buf_slice(&bytes), &call->response);
    }
    buf_free(&bytes);
    free(rules);
    policy_free(policy);
    return result;
}

static bool sees_all(const struct core_call *call)
{
    return !call->state.objects.mine && (call->roles & readers_of(call->state.objects.kind)) != 0;
}

/* Adds the part of an object that the caller may see, if any. Skips terminated logins, which stay in the store until
 * they expire. */
static lapse_result add_object(struct core_call *call, const struct object *object)
{
    const enum object_kind kind = call->state.objects.kind;
    struct login login;
    if (kind == OBJECT_POLICY && !sees_all(call))
        return add_own_rules(call, object->value);
    if (kind == OBJECT_TASK && !sees_all(call) &&
        !store_task_concerns(core_call_store(call), object, slice_str(call->principal)))
        return lapse_ok();
    if (kind == OBJECT_LOGIN) {
        CHECK(lapse_is_ok(login_decode(object->value, true, &login, NULL)));
        if (!store_login_is_live(core_call_store(call), login.subject, login.key))
            return lapse_ok();
    }
    return proto_encode_object(object->value, &call->response);
}

/* Adds a page. Sets `last` to the name of its last object if more follow, and to empty otherwise. */
static lapse_result add_objects(struct core_call *call, struct slice *last)
{
    const struct core_objects *query = &call->state.objects;
    const struct store *store = core_call_store(call);
    const struct object *object = NULL;
    lapse_result result = lapse_ok();
    uint32_t i = first_of(call);
    *last = (struct slice){0};
    for (uint32_t n = 0; lapse_is_ok(result) && in_list(call, object = store_object_at(store, query->kind, i));
         n++, i++) {
        if (n == query->page_size || call->response.len >= LIMIT_PAGE_BYTES)
            return lapse_ok();
        result = add_object(call, object);
        *last = object->name;
    }
    *last = (struct slice){0};
    return result;
}

/* Restricts the list to the caller's own logins or standing-access reports, whose names start with their owner. Returns
 * false for other kinds. */
static bool list_own(struct core_call *call)
{
    struct core_objects *query = &call->state.objects;
    char own[LIMIT_PRINCIPAL + 2];
    const bool is_standing = query->kind == OBJECT_STANDING_SCAN || query->kind == OBJECT_STANDING_FINDING;
    if (is_standing && (call->roles & ROLE_ENFORCER) != 0)
        standing_reporter_prefix(slice_str(call->principal), own);
    else if (query->kind == OBJECT_LOGIN)
        (void)snprintf(own, sizeof own, "%s ", call->principal);
    else
        return false;
    if (!slice_starts_with(query->prefix, slice_str(own)))
        query->prefix = core_call_keep(call, slice_str(own));
    return true;
}

/* Writes the lifecycle settings into the response, in the field that otherwise holds the listed objects. */
static lapse_result add_lifecycle(struct core_call *call)
{
    const struct lifecycle_settings settings = store_lifecycle(core_call_store(call));
    struct wire_writer writer = wire_writer(&call->response);
    lifecycle_settings_put(&writer, API_FIELD_GET_LIFECYCLE_RESPONSE_SETTINGS, &settings);
    return proto_written(&writer);
}

void handle_objects(struct core_call *call)
{
    const enum object_kind kind = call->state.objects.kind;
    struct slice last = {0};
    if (!sees_all(call) && kind != OBJECT_POLICY && kind != OBJECT_TASK && !list_own(call)) {
        core_call_refuse(call, LAPSE_PERMISSION_DENIED,
                         "only operators and auditors may list these objects: ask an operator to assign the role");
        return;
    }
    lapse_result result = PROTO_ENCODE(&call->response, list_policies_response, PROTO_POINT(*call));
    if (lapse_is_ok(result))
        result = kind == OBJECT_CLUSTER ? add_lifecycle(call) : add_objects(call, &last);
    if (lapse_is_ok(result))
        result = PROTO_ENCODE(&call->response, list_policies_response, .next_page_token = last);
    if (lapse_is_ok(result) && kind == OBJECT_HOLD)
        result = PROTO_ENCODE(&call->response, list_holds_response,
                              .evaluating = store_is_evaluating_movers(core_call_store(call)));
    core_call_finish(call, result);
}
