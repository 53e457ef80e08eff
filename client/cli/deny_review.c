#include "client/cli/deny_review.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/escaped_output.h"
#include "base/text.h"
#include "client/cli/lists.h"
#include "client/cli/policy/issuer_yaml.h"

#define DESCRIPTION_SIZE 1024
/* Expands to the arguments for "%.*s". */
#define TEXT(slice) (int)(slice).len, (const char *)(slice).data

/* A policy or an issuer. Both members are NULL if it does not exist. */
struct deny_version {
    struct policy *policy;
    struct issuer *issuer;
};

struct deny_entry {
    enum item_kind kind;
    char name[LIMIT_POLICY + 1];
    bool is_changed; /* If false, `after` borrows from `before`. */
    struct deny_version before, after;
};

static const struct deny_entry *end_of(const struct deny_review *review)
{
    return ARRAY_END(review->entries, review->n);
}

/* --- Entries ------------------------------------------------------------------------------------------------------ */

static lapse_result decode_version(enum item_kind kind, struct slice value, struct deny_version *version,
                                   struct lapse_error *error)
{
    return kind == ITEM_POLICY ? policy_decode(value, &version->policy, error)
                               : issuer_decode(value, &version->issuer, error);
}

static void free_version(struct deny_version version)
{
    policy_free(version.policy);
    issuer_free(version.issuer);
}

static struct deny_entry *find_or_add_entry(struct deny_review *review, enum item_kind kind, struct slice name)
{
    for (uint32_t i = 0; i < review->n; i++)
        if (review->entries[i].kind == kind && slice_equal(slice_str(review->entries[i].name), name))
            return &review->entries[i];
    ARRAY_GROW(review->entries, review->n, review->capacity);
    struct deny_entry *entry = &review->entries[review->n++];
    *entry = (struct deny_entry){.kind = kind};
    CHECK(slice_to_cstr(name, entry->name, sizeof entry->name));
    return entry;
}

void deny_review_add(struct deny_review *review, enum item_kind kind, struct slice name, struct slice value)
{
    struct deny_version after = {0};
    if ((kind != ITEM_POLICY && kind != ITEM_ISSUER) ||
        (value.len > 0 && !lapse_is_ok(decode_version(kind, value, &after, NULL))))
        return;
    struct deny_entry *entry = find_or_add_entry(review, kind, name);
    entry->is_changed = true;
    entry->after = after;
}

struct loading {
    struct deny_review *review;
    enum item_kind kind;
};

static lapse_result add_applied(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    const struct loading *loading = arg;
    const bool is_policy = loading->kind == ITEM_POLICY;
    struct deny_version before = {0};
    struct buf bytes;
    (void)now_ms;
    buf_init(&bytes, SIZE_MAX);
    CHECK(lapse_is_ok(codec_encode(is_policy ? &schema_policy : &schema_issuer, item, &bytes)));
    const lapse_result result = decode_version(loading->kind, buf_slice(&bytes), &before, error);
    buf_free(&bytes);
    if (!lapse_is_ok(result))
        return result;
    struct deny_entry *entry =
        find_or_add_entry(loading->review, loading->kind, is_policy ? before.policy->name : before.issuer->name);
    entry->before = before;
    if (!entry->is_changed)
        entry->after = before;
    return result;
}

lapse_result deny_review_load(struct cli *cli, struct deny_review *review, struct lapse_error *error)
{
    const struct lapse_list_objects_args args = {.page_token = cli->page_token};
    struct loading policies = {review, ITEM_POLICY}, issuers = {review, ITEM_ISSUER};
    const lapse_result result = cli_list_each(cli, &cli_policies, &args, add_applied, &policies, error);
    return lapse_is_ok(result) ? cli_list_each(cli, &cli_issuers, &args, add_applied, &issuers, error) : result;
}

void deny_review_free(struct deny_review *review)
{
    for (const struct deny_entry *entry = review->entries; entry < end_of(review); entry++) {
        free_version(entry->before);
        if (entry->is_changed)
            free_version(entry->after);
    }
    free(review->entries);
}

/* --- Groups that an issuer omits ---------------------------------------------------------------------------------- */

/* Returns a rule's group pattern in the provider's spelling. */
static struct slice unescape_group(struct slice pattern, uint8_t buf[LIMIT_PRINCIPAL])
{
    CHECK(pattern.len <= LIMIT_PRINCIPAL);
    return text_unescape(slice_of(pattern.data + strlen(GROUP_PREFIX), pattern.len - strlen(GROUP_PREFIX)), buf);
}

static bool has_groups(const struct issuer *issuer)
{
    return issuer != NULL && issuer->person.groups.len > 0;
}

/* Returns whether logins keep every group that `groups` matches, which is a name or a prefix with an asterisk. */
static bool keeps_groups(const struct issuer *issuer, struct slice groups)
{
    const struct policy_patterns *only = &issuer->person.only_groups;
    const bool is_prefix = memchr(groups.data, '*', groups.len) != NULL;
    struct arena arena = {0};
    bool is_kept = has_groups(issuer) && only->n == 0;
    for (uint32_t i = 0; i < only->n && !is_kept; i++)
        is_kept = is_prefix ? principal_matches(issuer_yaml_pattern(only->items[i], &arena), groups)
                            : text_matches(only->items[i], groups);
    arena_free(&arena);
    return is_kept;
}

/* Returns whether the change of an issuer omits a group that matches the pattern and was not omitted before. */
static bool starts_to_omit(const struct deny_entry *entry, struct slice pattern)
{
    const struct issuer *before = entry->before.issuer, *after = entry->after.issuer;
    uint8_t buf[LIMIT_PRINCIPAL];
    const struct slice denied = unescape_group(pattern, buf);
    if (after == NULL || !issuer_names_people(after) || keeps_groups(after, denied))
        return false;
    if (before == NULL)
        return has_groups(after);
    struct arena arena = {0};
    bool is_lost = keeps_groups(before, denied);
    for (uint32_t i = 0; i < before->person.only_groups.n && !is_lost; i++) {
        const struct slice kept = issuer_yaml_pattern(before->person.only_groups.items[i], &arena);
        is_lost = principal_matches(denied, kept) && !keeps_groups(after, kept);
    }
    arena_free(&arena);
    return is_lost;
}

static bool has_issuer_with_groups(const struct deny_review *review)
{
    for (const struct deny_entry *entry = review->entries; entry < end_of(review); entry++) {
        if (has_groups(entry->after.issuer))
            return true;
    }
    return false;
}

/* Returns whether the issuer, which may be NULL, omits a denied group, and then describes that. Some providers have no
 * groups, so an issuer without groups is reported only if the rule cannot be meant for another issuer. */
static bool find_gap(const struct deny_review *review, const struct issuer *issuer, const struct denied_group *denied,
                     char description[DESCRIPTION_SIZE])
{
    uint8_t buf[LIMIT_PRINCIPAL];
    if (issuer == NULL || !issuer_names_people(issuer) || keeps_groups(issuer, unescape_group(denied->pattern, buf)) ||
        (!has_groups(issuer) && has_issuer_with_groups(review)))
        return false;
    (void)snprintf(description, DESCRIPTION_SIZE,
                   "deny rule %.*s/%.*s does not apply to all members of %.*s, because %s of issuer %.*s %s",
                   TEXT(denied->policy->name), TEXT(denied->rule->name), TEXT(denied->pattern),
                   has_groups(issuer) ? "only_groups" : "person.groups", TEXT(issuer->name),
                   has_groups(issuer) ? "does not cover it" : "is not set");
    return true;
}

/* --- Results ------------------------------------------------------------------------------------------------------ */

/* Returns whether the rule of this name did not deny the group before. */
static bool is_new(const struct deny_entry *entry, const struct denied_group *denied)
{
    for (struct denied_group old = {entry->before.policy}; denied_group_next(&old);)
        if (slice_equal(old.rule->name, denied->rule->name) && slice_equal(old.pattern, denied->pattern))
            return false;
    return true;
}

bool deny_review_is_needed(const struct deny_review *review)
{
    for (const struct deny_entry *entry = review->entries; entry < end_of(review); entry++) {
        if (entry->after.issuer != NULL || denied_group_next(&(struct denied_group){entry->after.policy}))
            return true;
    }
    return false;
}

lapse_result deny_review_check_issuers(const struct deny_review *review, struct lapse_error *error)
{
    for (const struct deny_entry *policy = review->entries; policy < end_of(review); policy++) {
        for (struct denied_group denied = {policy->after.policy}; denied_group_next(&denied);)
            for (const struct deny_entry *issuer = review->entries; issuer < end_of(review); issuer++) {
                if (issuer->is_changed && starts_to_omit(issuer, denied.pattern) && !is_new(policy, &denied))
                    return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                                      "cannot apply issuer %s: its logins would omit %.*s, which disables deny rule "
                                      "%s/%.*s. " DENY_REVIEW_REMEDY,
                                      issuer->name, TEXT(denied.pattern), policy->name, TEXT(denied.rule->name));
            }
    }
    return lapse_ok();
}

int deny_review_report(const struct deny_review *review)
{
    char description[DESCRIPTION_SIZE];
    bool has_new_rule = false, has_new_gap = false;
    for (const struct deny_entry *policy = review->entries; policy < end_of(review); policy++) {
        for (struct denied_group denied = {policy->after.policy}; policy->is_changed && denied_group_next(&denied);) {
            const bool is_new_rule = is_new(policy, &denied);
            has_new_rule = has_new_rule || is_new_rule;
            for (const struct deny_entry *issuer = review->entries; issuer < end_of(review); issuer++) {
                if (!find_gap(review, issuer->after.issuer, &denied, description))
                    continue;
                output_escaped(stderr, "lapse: %s. " DENY_REVIEW_REMEDY "\n", description);
                has_new_gap = has_new_gap || is_new_rule;
            }
        }
    }
    if (has_new_rule && has_issuer_with_groups(review))
        fprintf(stderr,
                "Note: if an existing login has omitted a denied group, because of its name or the limit of %d groups, "
                "the new deny rule affects it only from its next renewal. `lapse lock subject` denies a user "
                "immediately.\n",
                LIMIT_LOGIN_GROUPS);
    return has_new_gap ? CLI_INCOMPLETE : CLI_OK;
}

void deny_review_each_gap(const struct deny_review *review,
                          void (*visit)(void *arg, const char *issuer, const char *description), void *arg)
{
    char description[DESCRIPTION_SIZE];
    for (const struct deny_entry *policy = review->entries; policy < end_of(review); policy++) {
        for (struct denied_group denied = {policy->after.policy}; denied_group_next(&denied);)
            for (const struct deny_entry *issuer = review->entries; issuer < end_of(review); issuer++) {
                if (find_gap(review, issuer->after.issuer, &denied, description))
                    visit(arg, issuer->name, description);
            }
    }
}
