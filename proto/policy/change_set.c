#include "proto/policy/change_set.h"

#include "base/check.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"

const char *item_kind_label(enum item_kind kind)
{
    static const char *const words[] = {"item", "domain", "issuer", "policy", "eligibility", "roles of"};
    return (size_t)kind < ARRAY_LEN(words) ? words[kind] : words[0];
}

uint32_t member_roles_bits(const struct member_roles *roles)
{
    uint32_t bits = 0;
    for (uint32_t i = 0; i < roles->n_roles; i++) {
        uint32_t role = 1;
        while (role <= ROLE_ALL && !slice_equal(roles->roles[i], slice_str(role_name(role))))
            role <<= 1;
        bits |= role;
    }
    return bits;
}

static struct slice value_of(const struct change_item *item)
{
    return item->kind == ITEM_ISSUER ? item->issuer : item->kind == ITEM_POLICY ? item->policy : item->eligibility;
}

struct command change_item_command(const struct command *whole, const struct change_set *set,
                                   const struct change_item *item)
{
    static const enum command_type types[][2] = {
        [ITEM_DOMAIN] = {COMMAND_SET_LOCAL_DOMAIN, COMMAND_SET_LOCAL_DOMAIN},
        [ITEM_ISSUER] = {COMMAND_PUT_ISSUER, COMMAND_REMOVE_ISSUER},
        [ITEM_POLICY] = {COMMAND_APPLY_POLICY, COMMAND_REMOVE_POLICY},
        [ITEM_ELIGIBILITY] = {COMMAND_PUT_ELIGIBILITY, COMMAND_REMOVE_ELIGIBILITY},
        [ITEM_ROLES] = {COMMAND_SET_ROLES, COMMAND_SET_ROLES}};
    const bool has_expiry = item->kind == ITEM_ROLES && (item->roles.owner.len > 0 || item->roles.expires_ms != 0);
    struct command command = {.type = has_expiry ? COMMAND_SET_ROLE_EXPIRY : types[item->kind][item->remove],
                              .principal = whole->principal,
                              .login = whole->login,
                              .domains_revision = whole->domains_revision};
    const uint32_t roles = member_roles_bits(&item->roles);
    if (item->kind == 0)
        return command;
    if (has_expiry) {
        command.set_role_expiry = (struct command_set_role_expiry){.member = item->name,
                                                                   .roles = roles,
                                                                   .scope = item->roles.scope,
                                                                   .owner = item->roles.owner,
                                                                   .expires_ms = item->roles.expires_ms,
                                                                   .reason = set->reason};
    } else if (item->kind == ITEM_ROLES) {
        command.set_roles =
            (struct command_set_roles){.member = item->name, .roles = roles, .scope = item->roles.scope};
    } else if (item->kind == ITEM_DOMAIN) {
        command.set_local_domain = (struct command_set_local_domain){.domain = item->name, .add = !item->remove};
    } else if (item->remove) {
        command_set_name(&command, item->name);
        command_set_reason(&command, set->reason);
    } else {
        command_set_object(&command, value_of(item));
    }
    return command;
}

static bool has_roles(const struct member_roles *roles)
{
    return roles->n_roles > 0 || roles->scope.len > 0 || roles->owner.len > 0 || roles->expires_ms != 0;
}

/* Returns true if an encoded Issuer, Policy or Eligibility has this name, which is the first field of each. */
static bool has_name(struct slice value, struct slice name)
{
    struct wire_reader reader = wire_reader(value);
    struct wire_field field;
    return wire_next(&reader, &field) && field.number == 1 && field.type == WIRE_BYTES &&
           slice_equal(field.bytes, name);
}

/* Validates an item. Returns NULL on success, or a static error message. */
static const char *check_item(const struct change_item *item)
{
    const bool is_roles = item->kind == ITEM_ROLES, puts = !item->remove && item->kind != ITEM_DOMAIN;
    const int values =
        (item->issuer.len > 0) + (item->policy.len > 0) + (item->eligibility.len > 0) + has_roles(&item->roles);
    if (item->kind == 0 || item->name.len == 0 || !slice_is_text(item->name, false))
        return "the kind or the name is missing or invalid";
    if (values != puts || (puts && (is_roles ? item->roles.n_roles == 0 : !has_name(value_of(item), item->name))))
        return "an item must have exactly one value that matches its kind and name; a removal or a domain must have no "
               "value";
    if ((member_roles_bits(&item->roles) | member_roles_bits(&item->expected_roles)) > ROLE_ALL)
        return "unknown role; the roles are requester, approver, operator, auditor, enforcer and prober";
    if ((!is_roles && has_roles(&item->expected_roles)) ||
        (item->version != 0 && (is_roles || item->kind == ITEM_DOMAIN)))
        return "`expected_roles` is valid only for roles, and `version` only for issuers, policies and eligibility";
    /* Without `expires_ms`, the expected owner would never be compared with the stored one, but would appear in the
     * event. */
    if (item->expected_roles.owner.len > 0 && item->expected_roles.expires_ms == 0)
        return "`expected_roles` may have an owner only with `expires_ms`";
    return item->barrier != 0 ? "the cluster sets barrier; omit it" : NULL;
}

static lapse_result check_items(struct slice items, struct lapse_error *error)
{
    struct {
        enum item_kind kind;
        struct slice name;
    } seen[LIMIT_CHANGE_ITEMS];
    struct change_item item;
    bool is_past_domains = false;
    for (uint32_t n = 0; change_item_next(&items, &item); n++) {
        const char *reason = check_item(&item);
        const bool adds_domain = item.kind == ITEM_DOMAIN && !item.remove;
        if (adds_domain && is_past_domains)
            reason = "new domains must come first, because the names in later items depend on them";
        for (uint32_t i = 0; i < n && reason == NULL; i++)
            if (seen[i].kind == item.kind && slice_equal(seen[i].name, item.name))
                reason = "an earlier item changes the same object; remove one of them";
        if (reason != NULL)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "changes: item %u: %s", n + 1, reason);
        is_past_domains = !adds_domain;
        seen[n].kind = item.kind;
        seen[n].name = item.name;
    }
    return lapse_ok();
}

lapse_result change_set_decode(struct slice bytes, struct change_set *out, struct lapse_error *error)
{
    struct change_set set = {0};
    if (bytes.len > LIMIT_CHANGE_BYTES || !change_set_read(bytes, &set) || set.n_items == 0 || set.first_revision != 0)
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "changes must be a lapse.v1.ChangeSet of 1 to %u items and at most %u bytes, without first_revision",
            LIMIT_CHANGE_ITEMS, LIMIT_CHANGE_BYTES);
    if (set.reason.len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "changes: reason is missing; state the reason for the change");
    lapse_result result = text_validate(set.reason, LIMIT_REASON, "reason", error);
    if (lapse_is_ok(result))
        result = text_validate(set.source, LIMIT_CHANGE_SOURCE, "source", error);
    if (lapse_is_ok(result))
        result = check_items(set.items, error);
    if (lapse_is_ok(result))
        *out = set;
    return result;
}

lapse_result change_set_encode(const struct change_set *set, struct buf *out)
{
    struct wire_writer writer = wire_writer(out);
    change_set_write(&writer, set);
    return writer.failed ? lapse_failed(LAPSE_RESOURCE_EXHAUSTED) : lapse_ok();
}
