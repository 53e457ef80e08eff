/* Checks whether a name matches anything known, and suggests similar names. This detects a mistyped name in a command
 * that would otherwise succeed without any effect. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/split.h"
#include "base/suggest.h"
#include "node/handlers/handlers_internal.h"
#include "proto/api/codec.h"
#include "proto/grant/lock.h"
#include "proto/lapse/v1/cluster.pb.h"
#include "proto/lapse/v1/governance.pb.h"
#include "proto/policy/policy.h"

struct near {
    char name[sizeof((struct suggestion *)0)->name];
    size_t distance;
};

#define NEAR_MAX 3

struct search {
    enum lock_kind kind;
    struct slice name;
    char typed[LIMIT_PRINCIPAL + 1];
    bool known;
    struct near near[NEAR_MAX]; /* Sorted by distance, nearest first. */
    uint32_t n_near;
};

/* Returns whether the stored name `stored` matches the name that is searched for. `stored` may be a subtree or a
 * principal pattern, which does not count as a match for each name that it covers. */
static bool is_match(const struct search *search, struct slice stored)
{
    if (search->kind == LOCK_RESOURCE)
        return resource_covers(search->name, stored);
    return principal_matches(search->name, stored);
}

static void keep_near(struct search *search, const char *name, size_t distance)
{
    uint32_t at = 0;
    while (at < search->n_near && search->near[at].distance <= distance) {
        if (strcmp(search->near[at].name, name) == 0)
            return;
        at++;
    }
    if (at == NEAR_MAX)
        return;
    search->n_near += search->n_near < NEAR_MAX;
    memmove(&search->near[at + 1], &search->near[at], (search->n_near - at - 1) * sizeof search->near[0]);
    search->near[at].distance = distance;
    /* The copy cannot fail, because the name has already fitted into the buffer of suggest_name. */
    CHECK(slice_to_cstr(slice_str(name), search->near[at].name, sizeof search->near[at].name));
}

static void visit_name(void *arg, struct slice stored)
{
    struct search *search = arg;
    struct suggestion suggestion = {.typed = search->typed};
    char name[LIMIT_PRINCIPAL + 1];
    search->known = search->known || is_match(search, stored);
    const bool is_comparable =
        !pattern_is_prefix(stored) || (search->kind == LOCK_RESOURCE && pattern_is_prefix(search->name));
    if (search->known || !is_comparable || !slice_to_cstr(stored, name, sizeof name))
        return;
    suggest_offer(&suggestion, name);
    if (split_equal_loosely(stored, search->name))
        suggestion.distance = 0; /* The names differ only in letter case. */
    if (suggest_name(&suggestion) != NULL)
        keep_near(search, name, suggestion.distance);
}

static void respond_to_search(struct core_call *call, const struct search *search)
{
    lapse_v1_FindResponse *message = mem_calloc(1, sizeof *message);
    uint32_t roles = search->kind == LOCK_SUBJECT ? store_roles_of(core_call_store(call), search->name) : 0;
    message->epoch = call->epoch;
    message->revision = call->revision;
    message->time_ms = call->time_ms;
    message->known = search->known;
    (void)snprintf(message->name, sizeof message->name, "%s", search->typed);
    for (uint32_t role = 1; role <= ROLE_ALL; role <<= 1)
        if ((roles & role) != 0)
            (void)snprintf(message->roles[message->roles_count++], sizeof message->roles[0], "%s", role_name(role));
    for (uint32_t i = 0; !search->known && i < search->n_near; i++)
        (void)snprintf(message->suggestions[message->suggestions_count++], sizeof message->suggestions[0], "%s",
                       search->near[i].name);
    core_call_finish(call, proto_encode(lapse_v1_FindResponse_fields, message, &call->response));
    free(message);
}

void handle_find(struct core_call *call)
{
    struct search search = {.kind = call->state.find.kind, .name = call->state.find.name};
    bool own = search.kind == LOCK_SUBJECT && slice_equal(search.name, slice_str(call->principal));
    if (!own && !core_call_sees_all(call)) {
        core_call_refuse(call, LAPSE_PERMISSION_DENIED,
                         "only operators, auditors and approvers may search for other principals: ask an operator to "
                         "assign the role");
        return;
    }
    CHECK(slice_to_cstr(search.name, search.typed, sizeof search.typed));
    search.known = search.kind == LOCK_RESOURCE && slice_equal(search.name, slice_str("*"));
    store_each_name(core_call_store(call), search.kind, search.name, visit_name, &search);
    if (search.kind == LOCK_RESOURCE) {
        /* A point's scope is usually wide, so a resource does not count as known just because it is within a scope. A
         * scope matches only a name that covers one of its patterns entirely. */
        struct point point;
        struct slice pattern;
        for (uint32_t i = 0; store_point_at(core_call_store(call), i, &point); i++)
            while (scope_next(&point.scope, &pattern))
                search.known = search.known || resource_covers(search.name, pattern);
    }
    respond_to_search(call, &search);
}

void handle_find_leavers(struct core_call *call)
{
    lapse_v1_FindLeaversResponse message = {.states_count = 0};
    for (size_t at = 0; at < call->state.leavers.len;) {
        const struct slice name = slice_str((const char *)call->state.leavers.data + at);
        const char *state = store_leaver_state(core_call_store(call), name, call->time_ms);
        (void)snprintf(message.states[message.states_count++], sizeof message.states[0], "%s",
                       state == NULL ? "no" : state);
        at += name.len + 1;
    }
    core_call_finish(call, proto_encode(lapse_v1_FindLeaversResponse_fields, &message, &call->response));
}
