#include "client/cli/policy/folder.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <sys/stat.h>

#include "base/arrays.h"
#include "base/check.h"
#include "base/time_parse.h"
#include "client/cli/policy/issuer_yaml.h"
#include "client/cli/policy/limits.h"
#include "client/cli/policy/policy_yaml.h"
#include "client/lib/text/value.h"
#include "proto/grant/identifiers.h"
#include "proto/grant/principal.h"
#include "proto/model.h"
#include "proto/policy/names.h"

#define MIDNIGHT "T00:00:00.000Z"

/* An item of `roles` or of `eligibility`. */
struct form {
    struct slice name, member, owner, until, reason;
    bool roles[ITEM_ROLES_MAX]; /* Indexed by the bit positions of enum role. */
    struct policy_patterns scope, resources, actions;
};

#define AT(member_) offsetof(struct form, member_)
static const struct yaml_key roles_keys[] = {
    {"member", NULL, YAML_STRING, AT(member), .required = true, .has_names = true},
    {"roles", NULL, YAML_FLAGS, AT(roles), "requester approver operator auditor enforcer prober", .required = true},
    {"scope", NULL, YAML_STRINGS, AT(scope)},
    {"owner", NULL, YAML_STRING, AT(owner), .has_names = true},
    {"until", NULL, YAML_STRING, AT(until)},
    {.name = NULL},
};
static const struct yaml_key eligibility_keys[] = {
    {"name", NULL, YAML_STRING, AT(name), .required = true},
    {"member", NULL, YAML_STRING, AT(member), .required = true, .has_names = true},
    {"resources", NULL, YAML_STRINGS, AT(resources), .required = true},
    {"actions", NULL, YAML_STRINGS, AT(actions)},
    {"reason", NULL, YAML_STRING, AT(reason), .required = true},
    {"until", NULL, YAML_STRING, AT(until), .required = true},
    {.name = NULL},
};
/* Keys of a file that contains lists. The last two keys are never valid there; they are listed only as suggestions for
 * a mistyped key. */
static const struct yaml_key file_keys[] = {
    {"domains", NULL, YAML_OWN}, {"eligibility", NULL, YAML_OWN}, {"roles", NULL, YAML_OWN},
    {"policy", NULL, YAML_OWN},  {"issuer", NULL, YAML_OWN},      {.name = NULL},
};

/* --- Entries ------------------------------------------------------------------------------------------------------ */

static struct slice copy_slice(struct folder *folder, struct slice text)
{
    return text.len == 0 ? (struct slice){0} : arena_copy(&folder->arena, text);
}

struct member_roles folder_roles(struct folder *folder, uint32_t bits, const struct slice *scope, uint32_t n_scope)
{
    struct member_roles roles = {0};
    struct slice sorted[LIMIT_SCOPE_PATTERNS];
    struct buf joined;
    CHECK(n_scope <= ARRAY_LEN(sorted));
    for (uint32_t role = 1; role <= ROLE_ALL; role <<= 1)
        if ((bits & role) != 0)
            roles.roles[roles.n_roles++] = slice_str(role_name(role));
    for (uint32_t i = 0; i < n_scope; i++)
        sorted[i] = scope[i];
    qsort(sorted, n_scope, sizeof sorted[0], compare_slices);
    buf_init(&joined, LIMIT_MESSAGE_OUT);
    for (uint32_t i = 0; i < n_scope; i++)
        if (i == 0 || !slice_equal(sorted[i - 1], sorted[i]))
            CHECK(lapse_is_ok(buf_printf(&joined, "%s%.*s", i > 0 ? " " : "", (int)sorted[i].len, sorted[i].data)));
    roles.scope = copy_slice(folder, buf_slice(&joined));
    buf_free(&joined);
    return roles;
}

/* Encodes the item's policy, issuer or eligibility without the fields that the store adds. */
static lapse_result encode_bare(struct folder_entry *entry, bool stored, struct buf *bare, struct lapse_error *error)
{
    struct policy *policy = NULL;
    struct issuer *issuer = NULL;
    struct eligibility all;
    lapse_result result = lapse_ok();
    if (entry->item.kind == ITEM_POLICY && lapse_is_ok(result = policy_decode(entry->item.policy, &policy, error))) {
        struct policy copy = *policy;
        copy.version = copy.revision = copy.applied_ms = 0;
        copy.applied_by = copy.source = (struct slice){0};
        result = policy_encode(&copy, bare);
        policy_free(policy);
    }
    if (entry->item.kind == ITEM_ISSUER && lapse_is_ok(result = issuer_decode(entry->item.issuer, &issuer, error))) {
        struct issuer copy = *issuer;
        copy.version = copy.revision = copy.applied_ms = 0;
        copy.applied_by = (struct slice){0};
        result = issuer_encode(&copy, bare);
        issuer_free(issuer);
    }
    if (entry->item.kind == ITEM_ELIGIBILITY &&
        lapse_is_ok(result = eligibility_decode(entry->item.eligibility, stored, &all, error))) {
        all.uses = all.revision = all.put_ms = all.certified_ms = all.used_ms = 0;
        all.put_by = all.certified_by = (struct slice){0};
        entry->member = all.member;
        entry->until_ms = all.expires_ms;
        result = eligibility_encode(&all, bare);
    }
    return result;
}

static struct slice *value_of(struct change_item *item)
{
    return item->kind == ITEM_POLICY ? &item->policy : item->kind == ITEM_ISSUER ? &item->issuer : &item->eligibility;
}

lapse_result folder_add(struct folder *folder, const struct change_item *item, const char *source_location,
                        struct lapse_error *error)
{
    struct folder_entry entry = {*item, item->kind == ITEM_ROLES ? item->name : (struct slice){0},
                                 item->roles.expires_ms, source_location};
    struct buf bare;
    buf_init(&bare, LIMIT_MESSAGE_OUT);
    lapse_result result = encode_bare(&entry, source_location == NULL, &bare, error);
    if (lapse_is_ok(result)) {
        *value_of(&entry.item) = copy_slice(folder, buf_slice(&bare));
        entry.item.name = copy_slice(folder, item->name);
        entry.item.roles.owner = copy_slice(folder, item->roles.owner);
        entry.member = copy_slice(folder, entry.member);
        ARRAY_GROW(folder->entries, folder->n, folder->capacity);
        folder->entries[folder->n++] = entry;
        folder->kinds |= 1u << item->kind;
    }
    buf_free(&bare);
    return result;
}

static int compare_entries(const void *a, const void *b)
{
    const struct folder_entry *left = a, *right = b;
    return left->item.kind != right->item.kind ? (int)left->item.kind - (int)right->item.kind
                                               : slice_compare(left->item.name, right->item.name);
}

void folder_sort(struct folder *folder)
{
    if (folder->n > 0)
        qsort(folder->entries, folder->n, sizeof folder->entries[0], compare_entries);
}

const struct folder_entry *folder_find(const struct folder *folder, enum item_kind kind, struct slice name)
{
    const struct folder_entry key = {.item = {kind, name}};
    return folder->n == 0 ? NULL : bsearch(&key, folder->entries, folder->n, sizeof key, compare_entries);
}

void folder_free(struct folder *folder)
{
    free(folder->entries);
    arena_free(&folder->arena);
    *folder = (struct folder){0};
}

/* --- One file ----------------------------------------------------------------------------------------------------- */

static lapse_result add_at(struct folder *folder, const struct yaml_tree *tree, const struct yaml_at *at,
                           const struct change_item *item, struct lapse_error *error)
{
    struct lapse_error cause;
    const size_t size = strlen(yaml_file(tree)) + sizeof ":4294967295";
    char *source_location = arena_alloc(&folder->arena, size);
    (void)snprintf(source_location, size, "%s:%u", yaml_file(tree), at->line);
    return lapse_is_ok(folder_add(folder, item, source_location, &cause))
               ? lapse_ok()
               : yaml_fail(tree, at, error, "%s", cause.message);
}

/* Parses `until`. Relative times are rejected, because the meaning of a file must not depend on when it is read. */
static lapse_result parse_until(const struct yaml_tree *tree, const struct yaml_at *map, int64_t *until_ms,
                                struct lapse_error *error)
{
    const struct yaml_at *at = yaml_member(map, "until");
    char text[VALUE_TIME_SIZE + sizeof MIDNIGHT];
    if (at == NULL)
        return lapse_ok();
    (void)snprintf(text, sizeof text, "%.*s%s", VALUE_TIME_SIZE, (const char *)at->text.data,
                   at->text.len == strlen("2027-06-30") ? MIDNIGHT : "");
    if (time_parse_moment(text, '+', until_ms) && *until_ms > 0)
        return lapse_ok();
    return yaml_fail(tree, at, error, "until must be a date like 2027-06-30, or a time like 2027-06-30T18:00:00Z");
}

static lapse_result parse_roles(struct folder *folder, struct yaml_tree *tree, const struct yaml_at *at,
                                struct lapse_error *error)
{
    struct form form = {0};
    struct lapse_error cause;
    uint32_t bits = 0;
    lapse_result result = yaml_decode(tree, at, roles_keys, &form, error);
    if (!lapse_is_ok(result))
        return result;
    for (uint32_t i = 0; i < ITEM_ROLES_MAX; i++)
        bits |= (uint32_t)form.roles[i] << i;
    if (bits == 0)
        return yaml_fail(tree, at, error,
                         "at least one role is required; to remove all roles, omit the member and add --prune");
    if (form.scope.n > 0 && ((bits & ROLE_ENFORCER) == 0 || form.scope.n > LIMIT_SCOPE_PATTERNS))
        return yaml_fail(tree, at, error, "scope applies only to the enforcer role, and has at most %d patterns",
                         LIMIT_SCOPE_PATTERNS);
    if ((bits & ADMIN_ROLE_MASK) == 0 && form.owner.len + form.until.len > 0)
        return yaml_fail(
            tree, at, error,
            "only the approver, operator and auditor roles have an owner and an expiry; remove owner and until");
    struct change_item item = {ITEM_ROLES, form.member,
                               .roles = folder_roles(folder, bits, form.scope.items, form.scope.n)};
    item.roles.owner = form.owner;
    if (!lapse_is_ok(scope_validate(item.roles.scope, &cause)))
        return yaml_fail(tree, at, error, "%s", cause.message);
    result = parse_until(tree, at, &item.roles.expires_ms, error);
    return lapse_is_ok(result) ? add_at(folder, tree, at, &item, error) : result;
}

/* Parses an eligibility. Spaces in a group name are escaped before the name is validated. Other names are canonicalized
 * later, when the local domains are known. */
static lapse_result parse_eligibility(struct folder *folder, struct yaml_tree *tree, const struct yaml_at *at,
                                      struct lapse_error *error)
{
    struct form form = {0};
    struct buf bytes;
    lapse_result result = yaml_decode(tree, at, eligibility_keys, &form, error);
    struct eligibility one = {.name = form.name, .member = form.member, .reason = form.reason};
    if (lapse_is_ok(result))
        result = parse_until(tree, at, &one.expires_ms, error);
    if (lapse_is_ok(result) && principal_is_group(one.member))
        result = name_canonical(&one.member, "member", (struct slice){0}, &folder->arena, error);
    if (!lapse_is_ok(result))
        return result;
    if (form.resources.n > ARRAY_LEN(one.resources) || form.actions.n > ARRAY_LEN(one.actions))
        return yaml_fail(tree, at, error, "an eligibility has at most %zu resources and %zu actions; split it into two",
                         ARRAY_LEN(one.resources), ARRAY_LEN(one.actions));
    for (; one.n_resources < form.resources.n; one.n_resources++)
        one.resources[one.n_resources] = form.resources.items[one.n_resources];
    for (; one.n_actions < form.actions.n; one.n_actions++)
        one.actions[one.n_actions] = form.actions.items[one.n_actions];
    buf_init(&bytes, LIMIT_MESSAGE_OUT);
    /* Encoding cannot fail, because the result is shorter than the file. */
    CHECK(lapse_is_ok(eligibility_encode(&one, &bytes)));
    result = add_at(folder, tree, at,
                    &(struct change_item){ITEM_ELIGIBILITY, one.name, .eligibility = buf_slice(&bytes)}, error);
    buf_free(&bytes);
    return result;
}

static lapse_result parse_domain(struct folder *folder, struct yaml_tree *tree, const struct yaml_at *at,
                                 struct lapse_error *error)
{
    struct lapse_error cause;
    if (!lapse_is_ok(domain_validate(at->text, &cause)))
        return yaml_fail(tree, at, error, "%s", cause.message);
    return add_at(folder, tree, at, &(struct change_item){ITEM_DOMAIN, at->text}, error);
}

static lapse_result parse_lists(struct folder *folder, struct yaml_tree *tree, struct lapse_error *error)
{
    static const struct {
        const char *key;
        enum item_kind kind;
        lapse_result (*take)(struct folder *, struct yaml_tree *, const struct yaml_at *, struct lapse_error *);
    } lists[] = {{"domains", ITEM_DOMAIN, parse_domain},
                 {"eligibility", ITEM_ELIGIBILITY, parse_eligibility},
                 {"roles", ITEM_ROLES, parse_roles}};
    lapse_result result = yaml_decode(tree, yaml_root(tree), file_keys, folder, error);
    for (size_t i = 0; i < ARRAY_LEN(lists) && lapse_is_ok(result); i++) {
        const struct yaml_at *list = yaml_member(yaml_root(tree), lists[i].key);
        if (list == NULL)
            continue;
        if (list->kind != YAML_IS_LIST)
            return yaml_fail(tree, list, error, "\"%s\" must be a list; write [] for an empty list", lists[i].key);
        folder->kinds |= 1u << lists[i].kind;
        for (const struct yaml_at *at = list->first; at != NULL && lapse_is_ok(result); at = at->next)
            result = lists[i].take(folder, tree, at, error);
    }
    return result;
}

/* Parses a file that contains one policy or one issuer. */
static lapse_result parse_document(struct folder *folder, struct yaml_tree *tree, enum item_kind kind,
                                   struct lapse_error *error)
{
    struct policy_file policy = {0};
    struct issuer_file issuer = {0};
    struct buf bytes;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    lapse_result result = kind == ITEM_POLICY ? policy_yaml_read(yaml_file(tree), &policy, error)
                                              : issuer_yaml_read(yaml_file(tree), &issuer, error);
    if (lapse_is_ok(result) && !lapse_is_ok(kind == ITEM_POLICY ? policy_encode(&policy.policy, &bytes)
                                                                : issuer_encode(&issuer.issuer, &bytes)))
        result = yaml_fail(tree, NULL, error, "the document exceeds the limit of %u bytes; split it into two",
                           LIMIT_OBJECT_BYTES);
    struct change_item item = {kind, kind == ITEM_POLICY ? policy.policy.name : issuer.issuer.name};
    *value_of(&item) = buf_slice(&bytes);
    if (lapse_is_ok(result))
        result = add_at(folder, tree, yaml_root(tree), &item, error);
    buf_free(&bytes);
    issuer_file_free(&issuer);
    policy_file_free(&policy);
    return result;
}

static lapse_result read_file(struct folder *folder, const char *path, struct lapse_error *error)
{
    struct yaml_tree *tree;
    if (++folder->n_files > LIMIT_FOLDER_FILES)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the directory has more than %u YAML files; check the path",
                          LIMIT_FOLDER_FILES);
    lapse_result result = yaml_read_file(path, &tree, error);
    if (!lapse_is_ok(result))
        return result;
    const struct yaml_at *root = yaml_root(tree);
    const bool is_map = root->kind == YAML_IS_MAP;
    if (is_map && yaml_member(root, "policy") != NULL)
        result = parse_document(folder, tree, ITEM_POLICY, error);
    else if (is_map && yaml_member(root, "issuer") != NULL)
        result = parse_document(folder, tree, ITEM_ISSUER, error);
    /* Policy test files are skipped. They may have `domains`, but no other list. */
    else if (!is_map || yaml_member(root, "tests") == NULL || yaml_member(root, "roles") != NULL ||
             yaml_member(root, "eligibility") != NULL)
        result = parse_lists(folder, tree, error);
    yaml_tree_free(tree);
    return result;
}

/* --- Directories -------------------------------------------------------------------------------------------------- */

static bool is_yaml(const char *path)
{
    const char *ending = strrchr(path, '.');
    return ending != NULL && (strcasecmp(ending, ".yaml") == 0 || strcasecmp(ending, ".yml") == 0);
}

/* Returns true if `root` is that of a policy, an issuer or a file of lists. */
static bool is_configuration(const struct yaml_at *root)
{
    if (root->kind != YAML_IS_MAP)
        return false;
    const uint32_t n_lists = (yaml_member(root, "domains") != NULL) + (yaml_member(root, "eligibility") != NULL) +
                             (yaml_member(root, "roles") != NULL);
    return (n_lists > 0 && n_lists == root->n) ||
           (yaml_member(root, "policy") != NULL && yaml_member(root, "rules") != NULL) ||
           (yaml_member(root, "issuer") != NULL && yaml_member(root, "url") != NULL);
}

/* Skips a file whose name is not that of a YAML file, unless its content is configuration. An editor's backup is always
 * skipped. */
static lapse_result skip_other_file(const char *path, struct lapse_error *error)
{
    struct yaml_tree *tree = NULL;
    if (strchr("~#", path[strlen(path) - 1]) != NULL || !lapse_is_ok(yaml_read_file(path, &tree, NULL)))
        return lapse_ok();
    const lapse_result result =
        is_configuration(yaml_root(tree))
            ? yaml_fail(tree, NULL, error,
                        "the file contains configuration, but its name does not end in .yaml or .yml; rename it, or "
                        "move it out of the directory")
            : lapse_ok();
    yaml_tree_free(tree);
    return result;
}

/* Reads a file or a directory. An unreadable path is an error, because --prune would remove the entries of a skipped
 * file. */
static lapse_result read_path(struct folder *folder, const char *path, uint32_t depth, struct lapse_error *error)
{
    struct stat status;
    struct dirent **names = NULL;
    int n = 0;
    if (stat(path, &status) != 0 || (S_ISDIR(status.st_mode) && (n = scandir(path, &names, NULL, alphasort)) < 0))
        return lapse_fail(error, errno == ENOENT ? LAPSE_NOT_FOUND : LAPSE_INVALID_ARGUMENT, "cannot read %.200s: %s",
                          path, strerror(errno));
    if (!S_ISDIR(status.st_mode) && (depth == 0 || is_yaml(path)))
        return read_file(folder, path, error);
    if (!S_ISDIR(status.st_mode))
        return S_ISREG(status.st_mode) ? skip_other_file(path, error) : lapse_ok();
    lapse_result result = lapse_ok();
    for (int i = 0; i < n; i++) {
        char below[PATH_MAX];
        const bool skip = !lapse_is_ok(result) || names[i]->d_name[0] == '.';
        const char *slash = path[strlen(path) - 1] == '/' ? "" : "/";
        if (!skip && (depth == LIMIT_FOLDER_DEPTH ||
                      snprintf(below, sizeof below, "%s%s%s", path, slash, names[i]->d_name) >= (int)sizeof below))
            result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                                "%.200s: directories are nested more than %u deep; move the files to a higher level",
                                path, LIMIT_FOLDER_DEPTH);
        else if (!skip)
            result = read_path(folder, below, depth + 1, error);
        free(names[i]);
    }
    free(names);
    return result;
}

lapse_result folder_read(struct folder *folder, const char *path, struct lapse_error *error)
{
    return read_path(folder, path, 0, error);
}

/* --- Names -------------------------------------------------------------------------------------------------------- */

static lapse_result name_entry(struct folder *folder, struct folder_entry *entry, struct slice own,
                               struct lapse_error *error)
{
    lapse_result result = change_item_canonical(&entry->item, own, &folder->arena, error);
    if (lapse_is_ok(result) && entry->member.len > 0)
        result = name_canonical(&entry->member, "member", own, &folder->arena, error);
    if (lapse_is_ok(result) && entry->member.len > 0)
        result = member_validate(entry->member, error);
    if (lapse_is_ok(result) && entry->item.roles.owner.len > 0)
        result = principal_validate(entry->item.roles.owner, "owner", error);
    return result;
}

lapse_result folder_name(struct folder *folder, struct slice own, struct lapse_error *error)
{
    struct buf domains;
    struct lapse_error cause;
    buf_init(&domains, SIZE_MAX / 2);
    lapse_result result = buf_append(&domains, own.data, own.len);
    for (uint32_t i = 0; i < folder->n && lapse_is_ok(result); i++) {
        const struct change_item *item = &folder->entries[i].item;
        if (item->kind == ITEM_DOMAIN)
            result = buf_printf(&domains, "%s%.*s", domains.len > 0 ? " " : "", (int)item->name.len, item->name.data);
    }
    for (uint32_t i = 0; i < folder->n && lapse_is_ok(result); i++)
        if (!lapse_is_ok(name_entry(folder, &folder->entries[i], buf_slice(&domains), &cause)))
            result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%.100s: %s", folder->entries[i].source_location,
                                cause.message);
    buf_free(&domains);
    folder_sort(folder);
    for (uint32_t i = 1; i < folder->n && lapse_is_ok(result); i++) {
        const struct folder_entry *entry = &folder->entries[i];
        if (compare_entries(entry - 1, entry) == 0)
            result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                                "%.100s: %s %.*s: also defined at %.100s; remove one of the two",
                                entry->source_location, item_kind_label(entry->item.kind), (int)entry->item.name.len,
                                (const char *)entry->item.name.data, entry[-1].source_location);
    }
    return result;
}

/* --- Writing ------------------------------------------------------------------------------------------------------ */

static lapse_result put_listed(const struct folder_entry *entry, struct buf *out)
{
    const struct change_item *item = &entry->item;
    struct slice scope[LIMIT_SCOPE_PATTERNS], rest = item->roles.scope;
    struct eligibility one = {0};
    char until[VALUE_TIME_SIZE] = "";
    if (item->kind == ITEM_ELIGIBILITY)
        CHECK(eligibility_read(item->eligibility, &one));
    if (entry->until_ms != 0 && strstr(value_format_moment(entry->until_ms, true, until), MIDNIGHT) != NULL)
        *strchr(until, 'T') = '\0';
    struct form form = {item->name,
                        entry->member,
                        item->roles.owner,
                        slice_str(until),
                        one.reason,
                        .scope = {.items = scope},
                        .resources = {.items = one.resources, .n = one.n_resources},
                        .actions = {.items = one.actions, .n = one.n_actions}};
    while (form.scope.n < ARRAY_LEN(scope) && scope_next(&rest, &scope[form.scope.n]))
        form.scope.n++;
    for (uint32_t i = 0; i < ITEM_ROLES_MAX; i++)
        form.roles[i] = (member_roles_bits(&item->roles) >> i & 1) != 0;
    const size_t dash = out->len + 2;
    lapse_result result = yaml_put(item->kind == ITEM_ROLES ? roles_keys : eligibility_keys, &form, 4, out);
    if (lapse_is_ok(result))
        out->data[dash] = '-';
    return result;
}

lapse_result folder_entry_put(const struct folder_entry *entry, struct buf *out)
{
    struct policy *policy;
    struct issuer *issuer;
    lapse_result result;
    switch (entry->item.kind) {
    case ITEM_DOMAIN:
        return buf_printf(out, "  - %.*s\n", (int)entry->item.name.len, entry->item.name.data);
    case ITEM_POLICY:
        CHECK(lapse_is_ok(policy_decode(entry->item.policy, &policy, NULL)));
        result = policy_yaml_put(policy, out);
        policy_free(policy);
        return result;
    case ITEM_ISSUER:
        CHECK(lapse_is_ok(issuer_decode(entry->item.issuer, &issuer, NULL)));
        result = issuer_yaml_put(issuer, out);
        issuer_free(issuer);
        return result;
    default:
        return put_listed(entry, out);
    }
}
