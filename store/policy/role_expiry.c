/* Terms: each standing binding of approver, operator or auditor has an owner and an end.
 *
 *   bound --> in force --its end, or a campaign's--> lapsed: the binding keeps its other roles
 *               ^  |                            \
 *               '--' certified by somebody else  '-> kept, a day at a time, while it is the last way in
 *
 * A *way in* is an operator's binding that the cluster can count on: by a whole name (a group or a prefix may be
 * empty), not brief, of somebody who isn't locked. No command takes the last one away. An end takes one away only while
 * another one is not over itself: of several that end together nobody knows which one still works.
 *
 * A term is an object with the name of its member. It changes with its binding, and one event tells of both. */
#include "store/policy/role_expiry.h"

#include "proto/grant/identifiers.h"
#include "store/changes/events.h"
#include "store/grants/mover_queue.h"
#include "store/lookup/cluster_lookup.h"
#include "store/lookup/grant_state.h"
#include "store/lookup/role_expiry_lookup.h"
#include "store/policy/eligibility.h"
#include "store/policy/limits.h"

static int64_t due_ms_of(const struct role_expiry *term)
{
    return term->kept_until_ms != 0 ? term->kept_until_ms : term->expires_ms;
}

/* Its bytes lie in store->scratch. */
static struct object object_of(struct store *store, const struct role_expiry *term)
{
    struct wire_writer writer = wire_writer(&store->scratch);
    buf_clear(&store->scratch);
    role_expiry_write(&writer, term);
    CHECK(!writer.failed);
    return (struct object){OBJECT_ROLE_EXPIRY, term->member, buf_slice(&store->scratch), due_ms_of(term)};
}

/* --- the last way in ---------------------------------------------------------------------------------------------- */

static lapse_result refuse_last(struct apply *apply, struct slice member)
{
    return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                      "%.*s is the last operator (a group, a prefix, one who is locked or has the role for less than "
                      "%lld days doesn't count); bind another one first",
                      SHOWN(member), (long long)(LIMIT_ROLE_EXPIRY_BRIEF_MS / 86400000));
}

lapse_result role_expiries_permit_lock(struct apply *apply, struct slice person)
{
    const struct store *store = apply->store;
    if (role_expiries_leave_way_in(store, person, apply->now_ms) ||
        !role_expiries_has_operator(store, (struct slice){0}, OTHER_BINDING, apply->now_ms))
        return lapse_ok();
    return refuse_last(apply, person);
}

/* --- binding ------------------------------------------------------------------------------------------------------ */

/* The term of a binding that has power; NULL otherwise. */
static const struct object *find_in_force(const struct store *store, struct slice member)
{
    return (roles_bound(&store->roles, member) & POWER_ROLES) != 0 ? role_expiries_find(store, member) : NULL;
}

/* The end that the command names; 0: none. */
static int64_t end_asked(const struct apply *apply)
{
    const struct command *command = apply->command;
    return command->type == COMMAND_SET_ROLE_EXPIRY ? cluster_time_of_caller(apply, command->set_role_expiry.expires_ms)
                                                    : 0;
}

static bool is_brief(const struct apply *apply, int64_t expires_ms)
{
    return expires_ms < cluster_time_after(apply->store, apply->now_ms, LIMIT_ROLE_EXPIRY_BRIEF_MS);
}

static lapse_result check_term(struct apply *apply, uint32_t roles, int64_t expires_ms)
{
    const struct slice member = apply->command->set_role_expiry.member;
    const struct object *was = find_in_force(apply->store, member);
    if ((roles & POWER_ROLES) == 0)
        return lapse_fail(apply_error(apply), LAPSE_FAILED_PRECONDITION,
                          "only the roles approver, operator and auditor have an owner and an end: give %.*s one of "
                          "them, or leave these out",
                          SHOWN(member));
    if (expires_ms != 0 && (expires_ms <= apply->now_ms || expires_ms > apply->now_ms + LIMIT_ROLE_EXPIRY_MS_MAX))
        return lapse_fail(apply_error(apply), LAPSE_OUT_OF_RANGE,
                          "the end must be within the next %lld days; certify the roles again when it is near",
                          (long long)(LIMIT_ROLE_EXPIRY_MS_MAX / 86400000));
    if (was != NULL && expires_ms > role_expiries_read(was).expires_ms && eligibility_is_own(apply, member))
        return lapse_fail(apply_error(apply), LAPSE_PERMISSION_DENIED,
                          "nobody prolongs or certifies their own roles; ask an operator who isn't among %.*s",
                          SHOWN(member));
    return lapse_ok();
}

lapse_result role_expiries_check(struct apply *apply, uint32_t roles)
{
    const struct store *store = apply->store;
    const struct slice member = command_role_change(apply->command).member;
    const int64_t expires_ms = end_asked(apply);
    lapse_result result =
        apply->command->type == COMMAND_SET_ROLE_EXPIRY ? check_term(apply, roles, expires_ms) : lapse_ok();
    bool stays = (roles & ROLE_OPERATOR) != 0 && (expires_ms == 0 || !is_brief(apply, expires_ms));
    if (!lapse_is_ok(result) || stays || !role_expiries_is_lasting_operator(store, member) ||
        role_expiries_has_operator(store, member, OTHER_BINDING, apply->now_ms))
        return result;
    return refuse_last(apply, member);
}

/* The caller answers for the term from now on. Where the cluster itself binds, the member does. */
static void set_end(const struct apply *apply, struct role_expiry *term, int64_t expires_ms)
{
    term->expires_ms = expires_ms;
    term->short_lived = is_brief(apply, expires_ms);
    term->set_by = apply->command->principal;
    term->set_ms = apply->now_ms;
    term->revision = apply->store->revision + 1;
    term->kept_until_ms = 0;
    if (term->owner.len == 0)
        term->owner = term->set_by.len > 0 ? term->set_by : term->member;
}

static void name_roles(struct role_expiry *term, uint32_t roles)
{
    term->n_roles = 0;
    for (uint32_t role = ROLE_APPROVER; role <= ROLE_AUDITOR; role <<= 1)
        if ((roles & role) != 0)
            term->roles[term->n_roles++] = slice_str(role_name(role));
}

static struct role_expiry default_term(const struct apply *apply, struct slice member)
{
    struct role_expiry term = {.member = member, .since_ms = apply->now_ms};
    set_end(apply, &term, min_i64(apply->now_ms + LIMIT_ROLE_EXPIRY_MS_DEFAULT, LIMIT_TIME_MS_MAX));
    return term;
}

/* What the command doesn't name stays as it was: a script that sets the same roles every night prolongs nothing. */
static struct role_expiry next_term(const struct apply *apply, struct slice member, const struct object *was)
{
    const struct command *command = apply->command;
    struct role_expiry term = was != NULL ? role_expiries_read(was) : default_term(apply, member);
    const uint64_t certified = term.revision;
    term.member = member;
    if (command->type != COMMAND_SET_ROLE_EXPIRY)
        return term;
    term.owner = command->set_role_expiry.owner.len > 0 ? command->set_role_expiry.owner : term.owner;
    term.reason = command->set_role_expiry.reason.len > 0 ? command->set_role_expiry.reason : term.reason;
    if (command->set_role_expiry.expires_ms != 0)
        set_end(apply, &term, end_asked(apply));
    if (was != NULL && eligibility_is_own(apply, member)) /* an earlier end is no certification */
        term.revision = certified;
    return term;
}

static void tell(struct apply *apply, enum store_event_type type, struct slice member, const struct object *term)
{
    const struct roles *roles = &apply->store->roles;
    events_emit(apply, &(struct store_event){.type = type,
                                             .member = member,
                                             .roles = roles_bound(roles, member),
                                             .scope = roles_scope(roles, member),
                                             .object = term});
}

static const struct object *put(struct store *store, struct role_expiry *term)
{
    char room[LIMIT_PRINCIPAL + 1];
    CHECK(slice_to_cstr(term->member, room, sizeof room)); /* it may lie in the object that is replaced */
    term->member = slice_str(room);
    name_roles(term, roles_bound(&store->roles, term->member));
    const struct object object = object_of(store, term);
    objects_write(store, &object);
    return role_expiries_find(store, object.name);
}

/* Binds; `ended` says why, if the binding loses its power by that. */
static void bind(struct apply *apply, enum store_event_type type, struct slice name, uint32_t roles, struct slice scope,
                 const char *ended)
{
    struct store *store = apply->store;
    char member_room[LIMIT_PRINCIPAL + 1], scope_room[LIMIT_SCOPE_PATTERNS * (LIMIT_RESOURCE + 1)];
    /* Both may lie in what is replaced. */
    CHECK(slice_to_cstr(name, member_room, sizeof member_room) && slice_to_cstr(scope, scope_room, sizeof scope_room));
    const struct slice member = slice_str(member_room);
    const struct object *was = find_in_force(store, member);
    if (((roles_bound(&store->roles, member) ^ roles) & ROLE_REQUESTER) != 0)
        movers_lost(apply, member);
    roles_set(&store->roles, member, roles, slice_str(scope_room), &store->sum);
    if ((roles & POWER_ROLES) != 0 && type != STORE_EVENT_INITIALIZED) {
        struct role_expiry term = next_term(apply, member, was);
        if ((roles & ROLE_OPERATOR) == 0) /* Only the last operator's binding is kept past its expiry. */
            term.kept_until_ms = 0;
        tell(apply, type, member, put(store, &term));
    } else if ((was = role_expiries_find(store, member)) != NULL) {
        struct role_expiry term = role_expiries_read(was);
        term.ended = slice_str(ended);
        const struct object last = object_of(store, &term);
        tell(apply, type, member, &last);
        object_remove(&store->objects, &store->sum, OBJECT_ROLE_EXPIRY, member);
    } else {
        tell(apply, type, member, NULL);
    }
}

void role_expiries_bind(struct apply *apply, enum store_event_type type, struct slice member, uint32_t roles,
                        struct slice scope)
{
    bind(apply, type, member, roles, scope, apply->command->type == COMMAND_OFFBOARD ? "OFFBOARDED" : "REMOVED");
}

void role_expiries_renew(struct apply *apply, struct slice member)
{
    if ((roles_bound(&apply->store->roles, member) & POWER_ROLES) == 0)
        return;
    struct role_expiry term = default_term(apply, member);
    tell(apply, STORE_EVENT_ROLES_CHANGED, member, put(apply->store, &term));
}

void role_expiries_begin(struct apply *apply, struct slice except)
{
    const struct roles *roles = &apply->store->roles;
    for (uint32_t i = 0; i < roles->n; i++) {
        const struct slice member = role_member(&roles->entries[i]);
        if ((roles->entries[i].roles & POWER_ROLES) != 0 && !slice_equal(member, except) &&
            role_expiries_find(apply->store, member) == NULL)
            role_expiries_renew(apply, member);
    }
}

/* --- its end ------------------------------------------------------------------------------------------------------ */

bool role_expiry_end(struct apply *apply, const struct object *object, const char *ended)
{
    struct store *store = apply->store;
    struct role_expiry term = role_expiries_read(object);
    if (!role_expiries_is_kept(store, term.member, apply->now_ms)) {
        bind(apply, STORE_EVENT_ROLES_CHANGED, term.member, roles_bound(&store->roles, term.member) & ~POWER_ROLES,
             roles_scope(&store->roles, term.member), ended);
        return true;
    }
    term.expires_ms = min_i64(term.expires_ms, apply->now_ms);
    term.kept_until_ms = apply->now_ms + LIMIT_ROLE_EXPIRY_KEPT_MS;
    term.revision = store->revision + 1;
    object = put(store, &term);
    tell(apply, STORE_EVENT_ROLES_CHANGED, object->name, object);
    return false;
}

static void due(struct apply *apply, const struct object *object)
{
    (void)role_expiry_end(apply, object, "EXPIRED");
}

void store_power_counts(const struct store *store, int64_t now_ms, struct store_power_counts *counts)
{
    const struct object *object;
    *counts = (struct store_power_counts){0};
    for (uint32_t i = 0; (object = object_at(&store->objects, OBJECT_ROLE_EXPIRY, i)) != NULL; i++) {
        const struct role_expiry term = role_expiries_read(object);
        if (term.kept_until_ms != 0)
            counts->kept++;
        else if (!term.short_lived && role_expiries_is_due(store, object, now_ms + LIMIT_ROLE_EXPIRY_WARN_MS))
            counts->ending++;
    }
    for (uint32_t i = 0; i < store->role_grants.n; i++)
        counts->temporary += state_at(store, store->role_grants.slots[i], now_ms) == GRANT_ACTIVE;
}

static const char *check(const struct store *store, const struct object *object)
{
    struct role_expiry term = {0};
    if (!role_expiry_read(object->value, &term) || !slice_equal(term.member, object->name) ||
        !lapse_is_ok(member_validate(term.member, NULL)) || term.expires_ms <= 0 || due_ms_of(&term) != object->due_ms)
        return "bad term of a role binding";
    return term.revision > store->revision ? "a term from the future" : NULL;
}

const struct object_module role_expiry_module = {.check = check, .due = due};
