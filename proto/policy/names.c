#include "proto/policy/names.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/split.h"
#include "proto/grant/identifiers.h"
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
    lapse_result result; /* The first error, or success. */
};

static void visit_name(struct names *names, struct slice *name, const char *field)
{
    if (name->len > 0 && lapse_is_ok(names->result))
        names->result = names->visit(names->arg, name, field, names->error);
}

static void visit_array(struct names *names, struct slice *items, uint32_t n, const char *field)
{
    for (uint32_t i = 0; i < n; i++)
        visit_name(names, &items[i], field);
}

/* Visits a list of names that are separated by spaces, without replacing any. */
static void visit_joined(struct names *names, struct slice joined, const char *field)
{
    struct slice one;
    while (scope_next(&joined, &one))
        visit_name(names, &one, field);
}

/* --- Decoding, visiting and encoding each kind of object ---------------------------------------------------------- */

static void visit_policy(struct names *names, struct policy *policy)
{
    visit_name(names, &policy->applied_by, "applied_by");
    for (uint32_t i = 0; i < policy->n_rules; i++) {
        struct policy_rule *rule = &policy->rules[i];
        visit_array(names, rule->requesters.items, rule->requesters.n, "requesters");
        visit_array(names, rule->subjects.items, rule->subjects.n, "subjects");
        visit_array(names, rule->delegates.items, rule->delegates.n, "delegation.to");
        visit_array(names, rule->reviewers.items, rule->reviewers.n, "reviewers");
        visit_array(names, rule->responsible.items, rule->responsible.n, "responsible");
        for (uint32_t s = 0; s < rule->n_steps; s++)
            visit_array(names, rule->steps[s].approvers.items, rule->steps[s].approvers.n, "approvers");
    }
}

/* Visits a policy's names. The policy is not validated here, because a caller's object is validated after its names are
 * canonical. */
static lapse_result policy_names(struct names *names, struct slice value, struct buf *changed)
{
    struct policy *policy;
    lapse_result result = policy_decode_draft(value, &policy, names->error);
    if (!lapse_is_ok(result))
        return result;
    visit_policy(names, policy);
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
        visit_name(names, &lock.target, "target");
    visit_name(names, &lock.locked_by, "locked_by");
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
    visit_name(names, &eligibility.member, "member");
    visit_name(names, &eligibility.put_by, "put_by");
    visit_name(names, &eligibility.certified_by, "certified_by");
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
    visit_array(names, campaign.members, campaign.n_members, "members");
    visit_name(names, &campaign.started_by, "started_by");
    return lapse_is_ok(names->result) && changed != NULL ? campaign_encode(&campaign, changed) : names->result;
}

/* Visits a review's names. Only the store writes reviews, so they always decode and are never re-encoded. */
static lapse_result review_names(struct names *names, struct slice value)
{
    struct review review;
    CHECK(review_decode(value, &review) == NULL);
    visit_name(names, &review.subject, "subject");
    visit_name(names, &review.requester, "requester");
    visit_name(names, &review.responsible, "responsible");
    visit_joined(names, review.approvers, "approvers");
    visit_joined(names, review.reviewers, "reviewers");
    return names->result;
}

/* Visits a stored login's names, without re-encoding it. */
static lapse_result login_names(struct names *names, struct slice value)
{
    struct login login;
    lapse_result result = login_decode(value, true, &login, names->error);
    if (!lapse_is_ok(result))
        return result;
    visit_name(names, &login.subject, "subject");
    visit_name(names, &login.responsible, "responsible");
    return names->result;
}

static lapse_result account_names(struct names *names, struct slice value, bool stored, struct buf *changed)
{
    struct account account;
    lapse_result result = account_decode(value, stored, &account, names->error);
    if (!lapse_is_ok(result))
        return result;
    visit_name(names, &account.person, "person");
    if (account_is_certificate(&account))
        visit_name(names, &account.id, "id");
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
        visit_name(&names, &value, "principal");
        return names.result;
    case OBJECT_ACCOUNT:
        return account_names(&names, value, stored, changed);
    default: /* No names are visited in the other kinds, such as webhooks. */
        return lapse_ok();
    }
}

/* --- Canonical form ----------------------------------------------------------------------------------------------- */

struct naming {
    struct slice own;
    struct arena *arena;
};

static lapse_result canonicalize_name(void *arg, struct slice *name, const char *field, struct lapse_error *error)
{
    const struct naming *naming = arg;
    char buf[LIMIT_PRINCIPAL];
    struct slice canonical;
    lapse_result result = principal_canonical(*name, naming->own, field, buf, &canonical, error);
    if (lapse_is_ok(result) && !slice_equal(canonical, *name))
        *name = arena_copy(naming->arena, canonical);
    return result;
}

lapse_result name_canonical(struct slice *name, const char *field, struct slice own, struct arena *arena,
                            struct lapse_error *error)
{
    struct naming naming = {own, arena};
    return canonicalize_name(&naming, name, field, error);
}

lapse_result filter_canonical(struct store_filter *filter, struct slice own, struct arena *arena,
                              struct lapse_error *error)
{
    struct naming naming = {own, arena};
    struct names names = {.visit = canonicalize_name, .arg = &naming, .error = error, .result = lapse_ok()};
    visit_name(&names, &filter->subject, "subject");
    visit_name(&names, &filter->requester, "requester");
    visit_name(&names, &filter->approver, "approver");
    visit_name(&names, &filter->person, "person");
    visit_name(&names, &filter->responsible, "responsible");
    visit_name(&names, &filter->binding, "binding");
    return names.result;
}

lapse_result policy_each_name(struct policy *policy, name_visit visit, void *arg, struct lapse_error *error)
{
    struct names names = {.visit = visit, .arg = arg, .error = error, .result = lapse_ok()};
    visit_policy(&names, policy);
    return names.result;
}

lapse_result policy_canonical(struct policy *policy, struct slice own, struct arena *arena, struct lapse_error *error)
{
    return policy_each_name(policy, canonicalize_name, &(struct naming){own, arena}, error);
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

static lapse_result canonicalize_object(struct command *command, struct naming *naming, struct lapse_error *error)
{
    enum object_kind kind = kind_of_value(command->type);
    struct buf changed;
    if (kind == 0 || command_get_object(command).len > LIMIT_OBJECT_BYTES)
        /* The command has no object with names, or one that is too long, which command_validate() reports. */
        return lapse_ok();
    buf_init(&changed, LIMIT_OBJECT_BYTES);
    lapse_result result =
        object_each_name(kind, command_get_object(command), false, canonicalize_name, naming, &changed, error);
    if (result.code == LAPSE_RESOURCE_EXHAUSTED) /* Escaping has lengthened a name, and the encoders set no error. */
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "the object has more than %u bytes once its names are in canonical form; shorten it",
                            LIMIT_OBJECT_BYTES);
    if (lapse_is_ok(result) && !slice_equal(buf_slice(&changed), command_get_object(command)))
        command_set_object(command, arena_copy(naming->arena, buf_slice(&changed)));
    buf_free(&changed);
    return result;
}

/* Canonicalizes the principal in the name of a subject lock, which is "subject:NAME". */
static lapse_result canonicalize_lock_name(struct command *command, struct naming *naming, struct lapse_error *error)
{
    struct slice start = slice_str("subject:"), target = command->unlock.name;
    char name[LOCK_NAME_SIZE];
    if (!slice_starts_with(target, start))
        return lapse_ok();
    target = slice_of(target.data + start.len, target.len - start.len);
    lapse_result result = canonicalize_name(naming, &target, "name", error);
    if (lapse_is_ok(result) && target.len <= LIMIT_PRINCIPAL)
        command->unlock.name = arena_copy(naming->arena, lock_name(LOCK_SUBJECT, target, name));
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

/* Canonicalizes the items of a change set, taking the domains that it adds into account. command_validate() reports a
 * malformed set. */
static lapse_result canonicalize_items(struct command *command, struct naming *naming, struct lapse_error *error)
{
    struct change_set set = {0};
    struct change_item item;
    struct buf own, items, encoded;
    if (command->apply_changes.changes.len > LIMIT_CHANGE_BYTES ||
        !change_set_read(command->apply_changes.changes, &set))
        return lapse_ok();
    buf_init(&own, naming->own.len + LIMIT_CHANGE_BYTES);
    buf_init(&items, LIMIT_MESSAGE_OUT);
    buf_init(&encoded, LIMIT_MESSAGE_OUT);
    struct wire_writer writer = wire_writer(&items);
    lapse_result result = buf_append(&own, naming->own.data, naming->own.len);
    while (lapse_is_ok(result) && change_item_next(&set.items, &item)) {
        if (item.kind == ITEM_DOMAIN && !item.remove)
            result =
                buf_printf(&own, "%s%.*s", own.len > 0 ? " " : "", (int)item.name.len, (const char *)item.name.data);
        if (lapse_is_ok(result))
            result = change_item_canonical(&item, buf_slice(&own), naming->arena, error);
        change_item_put(&writer, FIELD_CHANGE_SET_ITEMS, &item);
    }
    set.items = buf_slice(&items);
    if (lapse_is_ok(result) && (writer.failed || !lapse_is_ok(change_set_encode(&set, &encoded))))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the change set is too long; send fewer items");
    if (lapse_is_ok(result))
        command->apply_changes.changes = arena_copy(naming->arena, buf_slice(&encoded));
    buf_free(&encoded);
    buf_free(&items);
    buf_free(&own);
    return result;
}

/* Removes the spaces around a valid string. command_validate() reports an invalid one. */
static void trim_printable(struct slice *text)
{
    if (lapse_is_ok(printable_validate(*text, SIZE_MAX, "", NULL)))
        *text = split_trim(*text);
}

static int compare_labels(const void *a, const void *b)
{
    return slice_compare(((const struct grant_label *)a)->key, ((const struct grant_label *)b)->key);
}

/* Trims the strings by which a grant is later found and revoked. */
static void trim_selectors(struct grant *terms)
{
    trim_printable(&terms->ticket);
    if (terms->n_labels > LIMIT_LABELS)
        return;
    for (uint32_t i = 0; i < terms->n_labels; i++) {
        trim_printable(&terms->labels[i].key);
        trim_printable(&terms->labels[i].value);
    }
    qsort(terms->labels, terms->n_labels, sizeof terms->labels[0], compare_labels);
}

lapse_result command_canonical(struct command *command, struct slice own, struct arena *arena,
                               struct lapse_error *error)
{
    struct naming naming = {own, arena};
    struct names names = {.visit = canonicalize_name, .arg = &naming, .error = error, .result = lapse_ok()};
    switch (command->type) {
    case COMMAND_REQUEST:
        trim_selectors(&command->request.terms);
        visit_name(&names, &command->request.terms.subject, "subject");
        visit_name(&names, &command->request.terms.binding.spiffe_id, "binding.spiffe_id");
        visit_name(&names, &command->request.terms.responsible, "responsible");
        break;
    case COMMAND_SET_ROLES:
        visit_name(&names, &command->set_roles.member, "member");
        break;
    case COMMAND_SET_ROLE_EXPIRY:
        visit_name(&names, &command->set_role_expiry.member, "member");
        visit_name(&names, &command->set_role_expiry.owner, "owner");
        break;
    case COMMAND_OFFBOARD:
        visit_name(&names, &command->offboard.subject, "subject");
        break;
    case COMMAND_LOG_OUT:
        visit_name(&names, &command->log_out.subject, "subject");
        break;
    case COMMAND_BULK_REVOKE:
        return filter_canonical(&command->bulk_revoke.filter, own, arena, error);
    case COMMAND_VERIFY_REVOCATIONS:
        visit_name(&names, &command->verify_revocations.requester, "requester");
        break;
    case COMMAND_UNLOCK:
        return canonicalize_lock_name(command, &naming, error);
    case COMMAND_APPLY_CHANGES:
        return canonicalize_items(command, &naming, error);
    default:
        return canonicalize_object(command, &naming, error);
    }
    return names.result;
}
