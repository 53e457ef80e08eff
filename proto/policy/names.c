#include "proto/policy/names.h"

#include "base/check.h"
#include "proto/grant/lock.h"
#include "proto/grant/principal.h"
#include "proto/model.h"
#include "proto/policy/account.h"
#include "proto/policy/eligibility.h"
#include "proto/policy/login.h"
#include "proto/policy/review.h"

struct names {
    name_visit visit;
    void *arg;
    struct lapse_error *error;
    lapse_result result; /* the first that was not OK */
};

static void tell(struct names *names, struct slice *name, const char *field)
{
    if (name->len > 0 && lapse_is_ok(names->result))
        names->result = names->visit(names->arg, name, field, names->error);
}

static void tell_all(struct names *names, struct slice *items, uint32_t n, const char *field)
{
    for (uint32_t i = 0; i < n; i++)
        tell(names, &items[i], field);
}

/* Visits names with a space between each, without replacing any. */
static void tell_joined(struct names *names, struct slice joined, const char *field)
{
    struct slice one;
    while (scope_next(&joined, &one))
        tell(names, &one, field);
}

/* ---- Each kind: decode, visit, encode */

static void tell_policy(struct names *names, struct policy *policy)
{
    tell(names, &policy->applied_by, "applied_by");
    for (uint32_t i = 0; i < policy->n_rules; i++) {
        struct policy_rule *rule = &policy->rules[i];
        tell_all(names, rule->requesters.items, rule->requesters.n, "requesters");
        tell_all(names, rule->subjects.items, rule->subjects.n, "subjects");
        tell_all(names, rule->delegates.items, rule->delegates.n, "delegation.to");
        tell_all(names, rule->reviewers.items, rule->reviewers.n, "reviewers");
        tell_all(names, rule->responsible.items, rule->responsible.n, "responsible");
        for (uint32_t s = 0; s < rule->n_steps; s++)
            tell_all(names, rule->steps[s].approvers.items, rule->steps[s].approvers.n, "approvers");
    }
}

/* A caller's object is validated once its names are canonical. */
static lapse_result policy_names(struct names *names, struct slice value, struct buf *changed)
{
    struct policy *policy;
    lapse_result result = policy_decode_draft(value, &policy, names->error);
    if (!lapse_is_ok(result))
        return result;
    tell_policy(names, policy);
    result = names->result;
    if (lapse_is_ok(result) && changed != NULL)
        result = policy_encode(policy, changed);
    policy_free(policy);
    return result;
}

static lapse_result lock_names(struct names *names, struct slice value, struct buf *changed)
{
    struct lock lock;
    lapse_result result = lock_decode(value, &lock, names->error);
    if (!lapse_is_ok(result))
        return result;
    if (lock.kind == LOCK_SUBJECT)
        tell(names, &lock.target, "target");
    tell(names, &lock.locked_by, "locked_by");
    return lapse_is_ok(names->result) && changed != NULL ? lock_encode(&lock, changed) : names->result;
}

static lapse_result eligibility_names(struct names *names, struct slice value, bool stored, struct buf *changed)
{
    struct eligibility eligibility = {0};
    if (stored || !eligibility_read(value, &eligibility)) {
        lapse_result result = eligibility_decode(value, stored, &eligibility, names->error);
        if (!lapse_is_ok(result))
            return result;
    }
    tell(names, &eligibility.member, "member");
    tell(names, &eligibility.put_by, "put_by");
    tell(names, &eligibility.certified_by, "certified_by");
    return lapse_is_ok(names->result) && changed != NULL ? eligibility_encode(&eligibility, changed) : names->result;
}

static lapse_result campaign_names(struct names *names, struct slice value, bool stored, struct buf *changed)
{
    struct campaign campaign = {0};
    if (stored || !campaign_read(value, &campaign)) {
        lapse_result result = campaign_decode(value, stored, &campaign, names->error);
        if (!lapse_is_ok(result))
            return result;
    }
    tell_all(names, campaign.members, campaign.n_members, "members");
    tell(names, &campaign.started_by, "started_by");
    return lapse_is_ok(names->result) && changed != NULL ? campaign_encode(&campaign, changed) : names->result;
}

/* Only the store writes these. */
static lapse_result review_names(struct names *names, struct slice value)
{
    struct review review;
    CHECK(review_decode(value, &review) == NULL);
    tell(names, &review.subject, "subject");
    tell(names, &review.requester, "requester");
    tell(names, &review.responsible, "responsible");
    tell_joined(names, review.approvers, "approvers");
    tell_joined(names, review.reviewers, "reviewers");
    return names->result;
}

/* Only the store writes reviews. */
static lapse_result login_names(struct names *names, struct slice value)
{
    struct login login;
    lapse_result result = login_decode(value, true, &login, names->error);
    if (!lapse_is_ok(result))
        return result;
    tell(names, &login.subject, "subject");
    tell(names, &login.responsible, "responsible");
    return names->result;
}

static lapse_result account_names(struct names *names, struct slice value, bool stored, struct buf *changed)
{
    struct account account;
    lapse_result result = account_decode(value, stored, &account, names->error);
    if (!lapse_is_ok(result))
        return result;
    tell(names, &account.person, "person");
    if (account_is_certificate(&account))
        tell(names, &account.id, "id");
    return lapse_is_ok(names->result) && changed != NULL ? account_encode(&account, changed) : names->result;
}

lapse_result object_each_name(enum object_kind kind, struct slice value, bool stored, name_visit visit, void *arg,
                              struct buf *changed, struct lapse_error *error)
{
    struct names names = {.visit = visit, .arg = arg, .error = error, .result = lapse_ok()};
    if (changed != NULL)
        buf_clear(changed);
    switch (kind) {
    case OBJECT_POLICY:
        return policy_names(&names, value, changed);
    case OBJECT_LOCK:
        return lock_names(&names, value, changed);
    case OBJECT_ELIGIBILITY:
        return eligibility_names(&names, value, stored, changed);
    case OBJECT_CAMPAIGN:
        return campaign_names(&names, value, stored, changed);
    case OBJECT_REVIEW:
        return review_names(&names, value);
    case OBJECT_LOGIN:
        return login_names(&names, value);
    case OBJECT_POINT_OWNER:
        tell(&names, &value, "principal");
        return names.result;
    case OBJECT_ACCOUNT:
        return account_names(&names, value, stored, changed);
    default: /* webhooks have no names */
        return lapse_ok();
    }
}

/* ---- The one form */

struct making {
    struct slice own;
    struct arena *arena;
};

static lapse_result make(void *arg, struct slice *name, const char *field, struct lapse_error *error)
{
    const struct making *making = arg;
    char room[LIMIT_PRINCIPAL];
    struct slice canonical;
    lapse_result result = principal_canonical(*name, making->own, field, room, &canonical, error);
    if (lapse_is_ok(result) && !slice_equal(canonical, *name))
        *name = arena_copy(making->arena, canonical);
    return result;
}

lapse_result name_canonical(struct slice *name, const char *field, struct slice own, struct arena *arena,
                            struct lapse_error *error)
{
    struct making making = {own, arena};
    return make(&making, name, field, error);
}

lapse_result filter_canonical(struct store_filter *filter, struct slice own, struct arena *arena,
                              struct lapse_error *error)
{
    struct making making = {own, arena};
    struct names names = {.visit = make, .arg = &making, .error = error, .result = lapse_ok()};
    tell(&names, &filter->subject, "subject");
    tell(&names, &filter->requester, "requester");
    tell(&names, &filter->approver, "approver");
    tell(&names, &filter->person, "person");
    tell(&names, &filter->responsible, "responsible");
    tell(&names, &filter->binding, "binding");
    return names.result;
}

lapse_result policy_each_name(struct policy *policy, name_visit visit, void *arg, struct lapse_error *error)
{
    struct names names = {.visit = visit, .arg = arg, .error = error, .result = lapse_ok()};
    tell_policy(&names, policy);
    return names.result;
}

lapse_result policy_canonical(struct policy *policy, struct slice own, struct arena *arena, struct lapse_error *error)
{
    return policy_each_name(policy, make, &(struct making){own, arena}, error);
}

static enum object_kind kind_of_value(enum command_type type)
{
    switch (type) {
    case COMMAND_APPLY_POLICY:
        return OBJECT_POLICY;
    case COMMAND_LOCK:
        return OBJECT_LOCK;
    case COMMAND_PUT_ELIGIBILITY:
        return OBJECT_ELIGIBILITY;
    case COMMAND_START_CAMPAIGN:
        return OBJECT_CAMPAIGN;
    case COMMAND_ADD_ACCOUNT:
        return OBJECT_ACCOUNT;
    default:
        return 0;
    }
}

static lapse_result make_value(struct command *command, struct making *making, struct lapse_error *error)
{
    enum object_kind kind = kind_of_value(command->type);
    struct buf changed;
    if (kind == 0 || command_get_object(command).len > LIMIT_OBJECT_BYTES)
        return lapse_ok(); /* it is too long, which command_validate() reports */
    buf_init(&changed, LIMIT_OBJECT_BYTES);
    lapse_result result = object_each_name(kind, command_get_object(command), false, make, making, &changed, error);
    if (lapse_is_ok(result) && !slice_equal(buf_slice(&changed), command_get_object(command)))
        command_set_object(command, arena_copy(making->arena, buf_slice(&changed)));
    buf_free(&changed);
    return result;
}

/* A lock's name is "subject:NAME". */
static lapse_result make_lock_name(struct command *command, struct making *making, struct lapse_error *error)
{
    struct slice start = slice_str("subject:"), target = command->unlock.name;
    char name[LOCK_NAME_SIZE];
    if (!slice_starts_with(target, start))
        return lapse_ok();
    target = slice_of(target.data + start.len, target.len - start.len);
    lapse_result result = make(making, &target, "name", error);
    if (lapse_is_ok(result) && target.len <= LIMIT_PRINCIPAL)
        command->unlock.name = arena_copy(making->arena, lock_name(LOCK_SUBJECT, target, name));
    return result;
}

lapse_result change_item_canonical(struct change_item *item, struct slice own, struct arena *arena,
                                   struct lapse_error *error)
{
    struct command one = change_item_command(&(struct command){0}, &(struct change_set){0}, item);
    lapse_result result = command_canonical(&one, own, arena, error);
    if (item->kind == ITEM_ROLES)
        item->name = command_role_change(&one).member;
    if (one.type == COMMAND_SET_ROLE_EXPIRY)
        item->roles.owner = one.set_role_expiry.owner;
    if (one.type == COMMAND_APPLY_POLICY)
        item->policy = one.apply_policy.policy;
    if (one.type == COMMAND_PUT_ELIGIBILITY)
        item->eligibility = one.put_eligibility.eligibility;
    return result;
}

/* The items' names are made with the domains that the set adds. What is malformed is left to command_validate(). */
static lapse_result make_items(struct command *command, struct making *making, struct lapse_error *error)
{
    struct change_set set = {0};
    struct change_item item;
    struct buf own, items, made;
    if (command->apply_changes.changes.len > LIMIT_CHANGE_BYTES ||
        !change_set_read(command->apply_changes.changes, &set))
        return lapse_ok();
    buf_init(&own, making->own.len + LIMIT_CHANGE_BYTES);
    buf_init(&items, LIMIT_MESSAGE_OUT);
    buf_init(&made, LIMIT_MESSAGE_OUT);
    struct wire_writer writer = wire_writer(&items);
    lapse_result result = buf_append(&own, making->own.data, making->own.len);
    while (lapse_is_ok(result) && change_item_next(&set.items, &item)) {
        if (item.kind == ITEM_DOMAIN && !item.remove)
            result =
                buf_printf(&own, "%s%.*s", own.len > 0 ? " " : "", (int)item.name.len, (const char *)item.name.data);
        if (lapse_is_ok(result))
            result = change_item_canonical(&item, buf_slice(&own), making->arena, error);
        change_item_put(&writer, FIELD_CHANGE_SET_ITEMS, &item);
    }
    set.items = buf_slice(&items);
    if (lapse_is_ok(result) && (writer.failed || !lapse_is_ok(change_set_encode(&set, &made))))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "changes: too long; send fewer items");
    if (lapse_is_ok(result))
        command->apply_changes.changes = arena_copy(making->arena, buf_slice(&made));
    buf_free(&made);
    buf_free(&items);
    buf_free(&own);
    return result;
}

lapse_result command_canonical(struct command *command, struct slice own, struct arena *arena,
                               struct lapse_error *error)
{
    struct making making = {own, arena};
    struct names names = {.visit = make, .arg = &making, .error = error, .result = lapse_ok()};
    switch (command->type) {
    case COMMAND_REQUEST:
        tell(&names, &command->request.terms.subject, "subject");
        tell(&names, &command->request.terms.binding.spiffe_id, "binding.spiffe_id");
        tell(&names, &command->request.terms.responsible, "responsible");
        break;
    case COMMAND_SET_ROLES:
        tell(&names, &command->set_roles.member, "member");
        break;
    case COMMAND_SET_ROLE_EXPIRY:
        tell(&names, &command->set_role_expiry.member, "member");
        tell(&names, &command->set_role_expiry.owner, "owner");
        break;
    case COMMAND_OFFBOARD:
        tell(&names, &command->offboard.subject, "subject");
        break;
    case COMMAND_LOG_OUT:
        tell(&names, &command->log_out.subject, "subject");
        break;
    case COMMAND_REVOKE_MATCHING:
        return filter_canonical(&command->revoke_matching.filter, own, arena, error);
    case COMMAND_UNLOCK:
        return make_lock_name(command, &making, error);
    case COMMAND_APPLY_CHANGES:
        return make_items(command, &making, error);
    default:
        return make_value(command, &making, error);
    }
    return names.result;
}
