/* The keys of a policy, and its conversion from and to a file; see policy_yaml.h. lapse-policy(5) documents each key,
 * and a test compares it with these tables. */
#include "client/cli/policy/policy_yaml.h"

#include <inttypes.h>
#include <stdio.h>

#include "proto/grant/principal.h"
#include "proto/policy/names.h"

#define RULE(member_) offsetof(struct policy_rule, member_)
#define END {.name = NULL}

/* YAML_FLAGS requires these members to be consecutive. */
_Static_assert(RULE(bind_certificate) == RULE(bind_spiffe_id) + sizeof(bool), "binding");
_Static_assert(RULE(bind_network) == RULE(bind_spiffe_id) + 2 * sizeof(bool), "binding");
_Static_assert(sizeof(enum token_rule) == sizeof(int), "token");

static const struct yaml_key step_keys[] = {
    {"count", NULL, YAML_NUMBER, offsetof(struct policy_step, count), .is_positive = true},
    {"approvers", NULL, YAML_STRINGS, offsetof(struct policy_step, approvers), .has_names = true},
    END,
};
static const struct yaml_key approval_keys[] = {
    {"automatic", NULL, YAML_FLAG, RULE(automatic)},
    {"self", "self_approval", YAML_FLAG, RULE(self_approval)},
    {"together", "approve_together", YAML_FLAG, RULE(approve_together)},
    {"steps", NULL, YAML_STEPS, RULE(steps), .keys = step_keys, .size = sizeof(struct policy_step),
     .n_offset = RULE(n_steps), .max = LIMIT_STEPS},
    END,
};
#define TEXT_KEYS(name_)                                                                                               \
    static const struct yaml_key name_##_keys[] = {{"required", NULL, YAML_FLAG, RULE(name_.required)},                \
                                                   {"min_length", NULL, YAML_NUMBER, RULE(name_.min_length)},          \
                                                   {"pattern", NULL, YAML_STRING, RULE(name_.pattern)},                \
                                                   END}
TEXT_KEYS(justification);
TEXT_KEYS(ticket);
static const struct yaml_key limit_keys[] = {
    {"concurrent", NULL, YAML_NUMBER, RULE(limits.concurrent), .is_positive = true},
    {"requests", NULL, YAML_NUMBER, RULE(limits.requests), .is_positive = true},
    {"resources", NULL, YAML_NUMBER, RULE(limits.resources), .is_positive = true},
    {"window", "window_ms", YAML_DURATION, RULE(limits.window_ms)},
    {"cool_down", "cool_down_ms", YAML_DURATION, RULE(limits.cool_down_ms)},
    {"excess", "hold", YAML_CHOICE_FLAG, RULE(limits.hold), "refuse hold"},
    END,
};
static const struct yaml_key budget_keys[] = {
    {"time", "budget_time", YAML_DURATION, RULE(budget.time_ms)},
    {"uses", "budget_uses", YAML_NUMBER, RULE(budget.uses), .is_positive = true},
    {"helpers", "budget_helpers", YAML_NUMBER, RULE(budget.helpers)},
    {"requests", "budget_requests", YAML_NUMBER, RULE(budget.requests), .is_positive = true},
    {"pause", "budget_pause", YAML_DURATION, RULE(budget.pause_ms)},
    END,
};
static const struct yaml_key delegation_keys[] = {
    {"depth", "delegation_depth", YAML_NUMBER, RULE(delegation_depth)},
    {"to", "delegates", YAML_STRINGS, RULE(delegates), .has_names = true},
    END,
};
static const struct yaml_key review_keys[] = {
    {"within", "review_within_ms", YAML_DURATION, RULE(review_within_ms)},
    {"reviewers", NULL, YAML_STRINGS, RULE(reviewers), .has_names = true},
    END,
};

static const struct yaml_key login_keys[] = {
    {"within", "login_within_ms", YAML_DURATION, RULE(login_within_ms)},
    {"by", "login_by", YAML_STRINGS, RULE(login_by)},
    {"claims", NULL, YAML_STRINGS, RULE(claims)},
    END,
};

const struct yaml_key policy_rule_keys[] = {
    {"name", NULL, YAML_STRING, RULE(name), .required = true},
    {"description", NULL, YAML_STRING, RULE(description)},
    {"deny", NULL, YAML_FLAG, RULE(deny)},
    {"break_glass", NULL, YAML_FLAG, RULE(break_glass)},
    {"fallback", NULL, YAML_FLAG, RULE(fallback)},
    {"requesters", NULL, YAML_STRINGS, RULE(requesters), .has_names = true},
    {"subjects", NULL, YAML_STRINGS, RULE(subjects), .has_names = true},
    {"resources", NULL, YAML_STRINGS, RULE(resources)},
    {"actions", NULL, YAML_STRINGS, RULE(actions)},
    {"wildcards", "no_wildcards", YAML_CHOICE_FLAG, RULE(no_wildcards), "allowed forbidden"},
    {"max_duration", "max_duration_ms", YAML_DURATION, RULE(max_duration_ms)},
    {"max_uses", NULL, YAML_NUMBER, RULE(max_uses), .is_positive = true},
    {"eligibility", NULL, YAML_CHOICE_FLAG, RULE(eligibility), "optional required"},
    {"justification", NULL, YAML_KEYS, .keys = justification_keys},
    {"ticket", NULL, YAML_KEYS, .keys = ticket_keys},
    {"binding", "bind_spiffe_id", YAML_FLAGS, RULE(bind_spiffe_id), "spiffe_id certificate network"},
    {"login", NULL, YAML_KEYS, .keys = login_keys},
    {"responsible", NULL, YAML_STRINGS, RULE(responsible), .has_names = true},
    {"approval", NULL, YAML_KEYS, .keys = approval_keys},
    {"decide_within", "decide_within_ms", YAML_DURATION, RULE(decide_within_ms)},
    {"limits", NULL, YAML_KEYS, .keys = limit_keys},
    {"delegation", NULL, YAML_KEYS, .keys = delegation_keys},
    {"review", NULL, YAML_KEYS, .keys = review_keys},
    {"token", NULL, YAML_CHOICE, RULE(token), "allowed forbidden bound"},
    {"outlives_basis", NULL, YAML_FLAG, RULE(outlives_basis)},
    {"budget", NULL, YAML_KEYS, .keys = budget_keys},
    {"in_task", NULL, YAML_FLAG, RULE(in_task)},
    {"purpose", NULL, YAML_STRING, RULE(purpose)},
    END,
};

const struct yaml_key policy_keys[] = {
    {"policy", "name", YAML_STRING, offsetof(struct policy, name), .required = true},
    {"description", NULL, YAML_STRING, offsetof(struct policy, description)},
    {"priority", NULL, YAML_NUMBER, offsetof(struct policy, priority)},
    {"on_change", "revoke_disallowed", YAML_CHOICE_FLAG, offsetof(struct policy, revoke_disallowed), "keep end"},
    {"source", NULL, YAML_STRING, offsetof(struct policy, source)},
    {"rules", NULL, YAML_OWN, 0, .required = true},
    END,
};

/* --- Reading ------------------------------------------------------------------------------------------------------ */

static lapse_result parse_rules(struct policy_file *file, struct lapse_error *error)
{
    const struct yaml_at *list = yaml_member(yaml_root(file->tree), "rules");
    struct policy *policy = &file->policy;
    lapse_result result = lapse_ok();
    if (list->kind != YAML_IS_LIST || list->n == 0)
        return yaml_fail(file->tree, list, error, "\"rules\" must be a list of at least one rule");
    if (list->n > LIMIT_RULES_PER_POLICY)
        return yaml_fail(file->tree, list, error, "more than %u rules in one policy", LIMIT_RULES_PER_POLICY);
    policy->rules = yaml_memory(file->tree, list->n * sizeof *policy->rules);
    for (const struct yaml_at *at = list->first; at != NULL && lapse_is_ok(result); at = at->next)
        result = yaml_decode(file->tree, at, policy_rule_keys, &policy->rules[policy->n_rules++], error);
    return result;
}

/* Returns the most specific node in the file for an error of policy_validate. */
static const struct yaml_at *find_location(const struct yaml_at *root, const struct policy_position *position)
{
    const struct yaml_at *map = root, *found = NULL;
    if (position->rule >= 0) {
        map = yaml_member(root, "rules")->first;
        for (int i = 0; i < position->rule && map->next != NULL; i++)
            map = map->next;
    }
    if (position->member != NULL)
        found = yaml_field_location(map, position->rule >= 0 ? policy_rule_keys : policy_keys, position->member,
                                    position->item);
    return found != NULL ? found : map;
}

/* Reports an error with the member's key in the file, such as "max_duration" for "max_duration_ms". */
static lapse_result fail_with_key(const struct policy_file *file, const struct policy_position *position,
                                  const char *message, struct lapse_error *error)
{
    const struct yaml_at *at = find_location(yaml_root(file->tree), position);
    char path[64], wanted[64];
    snprintf(wanted, sizeof wanted, ": %s: ", position->member == NULL ? "" : position->member);
    const char *found = strstr(message, wanted);
    if (found == NULL ||
        !yaml_path(position->rule >= 0 ? policy_rule_keys : policy_keys, position->member, path, sizeof path))
        return yaml_fail(file->tree, at, error, "%s", message);
    return yaml_fail(file->tree, at, error, "%.*s: %s: %s", (int)(found - message), message, path,
                     found + strlen(wanted));
}

/* Canonicalizes a group name, which does not depend on the local domains. policy_validate rejects invalid names, with
 * their position. */
static lapse_result canonicalize_group(void *arg, struct slice *name, const char *field, struct lapse_error *error)
{
    char name_buf[LIMIT_PRINCIPAL];
    struct slice canonical;
    (void)error;
    if (!principal_is_group(*name) ||
        !lapse_is_ok(principal_canonical(*name, (struct slice){0}, field, name_buf, &canonical, NULL)))
        return lapse_ok();
    uint8_t *copy = yaml_memory(arg, canonical.len);
    memcpy(copy, canonical.data, canonical.len);
    *name = slice_of(copy, canonical.len);
    return lapse_ok();
}

static lapse_result validate_file(struct policy_file *file, struct lapse_error *error)
{
    struct policy_position position = {-1, NULL, -1};
    struct lapse_error found;
    lapse_result result = policy_each_name(&file->policy, canonicalize_group, file->tree, error);
    if (lapse_is_ok(result))
        result = policy_validate(&file->policy, &position, &found);
    return lapse_is_ok(result) ? result : fail_with_key(file, &position, found.message, error);
}

lapse_result policy_yaml_from_tree(struct yaml_tree *tree, struct policy_file *file, struct lapse_error *error)
{
    struct policy_file taken = {.tree = tree};
    lapse_result result = yaml_decode(tree, yaml_root(tree), policy_keys, &taken.policy, error);
    if (lapse_is_ok(result))
        result = parse_rules(&taken, error);
    if (lapse_is_ok(result))
        result = validate_file(&taken, error);
    if (lapse_is_ok(result))
        *file = taken;
    else
        yaml_tree_free(tree);
    return result;
}

lapse_result policy_yaml_read(const char *path, struct policy_file *file, struct lapse_error *error)
{
    struct yaml_tree *tree;
    lapse_result result = yaml_read_file(path, &tree, error);
    return lapse_is_ok(result) ? policy_yaml_from_tree(tree, file, error) : result;
}

void policy_file_free(struct policy_file *file)
{
    yaml_tree_free(file->tree);
    *file = (struct policy_file){0};
}

/* --- Writing ------------------------------------------------------------------------------------------------------ */

static lapse_result put_header(const struct policy *policy, struct buf *out)
{
    if (policy->version == 0)
        return lapse_ok();
    return buf_printf(out, "# Version %" PRIu64 ", applied by %.*s at revision %" PRIu64 ".\n", policy->version,
                      (int)policy->applied_by.len, (const char *)policy->applied_by.data, policy->revision);
}

lapse_result policy_yaml_put(const struct policy *policy, struct buf *out)
{
    lapse_result result = put_header(policy, out);
    if (lapse_is_ok(result))
        result = yaml_put(policy_keys, policy, 0, out);
    if (lapse_is_ok(result))
        result = buf_printf(out, "rules:\n");
    for (uint32_t i = 0; i < policy->n_rules && lapse_is_ok(result); i++) {
        size_t dash = out->len + 2;
        result = yaml_put(policy_rule_keys, &policy->rules[i], 4, out);
        if (lapse_is_ok(result))
            out->data[dash] = '-';
    }
    return result;
}
