#include "client/cli/policies.h"

#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "client/cli/output.h"
#include "client/lib/api.h"
#include "proto/grant/principal.h"
#include "proto/policy/names.h"

lapse_result policy_from_message(const struct lapse_policy *message, struct policy **policy, struct lapse_error *error)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_MESSAGE_OUT);
    lapse_result result = codec_encode(&schema_policy, message, &bytes);
    if (lapse_is_ok(result))
        result = policy_decode(buf_slice(&bytes), policy, error);
    else
        result = lapse_fail(error, LAPSE_INTERNAL, "the cluster's policy \"%.64s\" is too long", message->name);
    buf_free(&bytes);
    return result;
}

lapse_result policy_to_message(const struct policy *policy, struct lapse_policy *message, struct lapse_error *error)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    lapse_result result = policy_encode(policy, &bytes);
    if (lapse_is_ok(result))
        result = codec_decode(&schema_policy, buf_slice(&bytes), message, error);
    else
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "policy %.*s exceeds the limit of %u bytes",
                            (int)policy->name.len, (const char *)policy->name.data, LIMIT_OBJECT_BYTES);
    buf_free(&bytes);
    return result;
}

lapse_result policy_fetch(struct cli *cli, const char *name, struct policy **policy, struct lapse_error *error)
{
    /* Names are sorted, so an exact match precedes the longer names with this prefix. */
    struct lapse_list_objects_args args = {.page_size = 1, .prefix = name};
    struct lapse_policy_list list;
    lapse_result result = lapse_list_policies(cli->client, &args, cli->timeout_ms, &list, error);
    if (!lapse_is_ok(result))
        return result;
    if (list.n_policies > 0 && strcmp(list.policies[0].name, name) == 0)
        result = policy_from_message(&list.policies[0], policy, error);
    else
        *policy = NULL;
    lapse_policy_list_free(&list);
    return result;
}

struct wanted_version {
    const char *name;
    struct policy *policy; /* The policy that was found, or NULL. */
};

static void collect_version(void *arg, const struct lapse_audit_record *record)
{
    struct wanted_version *wanted = arg;
    struct lapse_event event;
    if (!lapse_is_ok(codec_decode(&schema_event, slice_of(record->event.data, record->event.len), &event, NULL)))
        return;
    if (event.type == LAPSE_EVENT_POLICY_APPLIED && strcmp(event.policy.name, wanted->name) == 0 &&
        !lapse_is_ok(policy_from_message(&event.policy, &wanted->policy, NULL)))
        wanted->policy = NULL;
    codec_release(&schema_event, &event);
}

lapse_result policy_fetch_version(struct cli *cli, const char *name, uint64_t version, struct policy **policy,
                                  struct lapse_error *error)
{
    static const struct lapse_audit_callbacks callbacks = {collect_version, NULL};
    const struct lapse_audit_tail_args args = {.from_revision = version, .to_revision = version};
    struct wanted_version wanted = {name, NULL};
    lapse_result result = lapse_audit_tail(cli->client, &args, cli->timeout_ms, &callbacks, &wanted, error);
    if (lapse_is_ok(result) && wanted.policy == NULL)
        result = lapse_fail(error, LAPSE_NOT_FOUND,
                            "version %" PRIu64 " of policy \"%.64s\" not found. A version is the revision of its audit "
                            "record; `lapse audit query --type POLICY_APPLIED` lists them",
                            version, name);
    if (lapse_is_ok(result))
        *policy = wanted.policy;
    return result;
}

static lapse_result check_names(const struct policy_files *files, struct lapse_error *error)
{
    const struct policy_file *last = &files->files[files->n - 1];
    for (uint32_t i = 0; i + 1 < files->n; i++)
        if (slice_equal(files->files[i].policy.name, last->policy.name))
            return yaml_fail(last->tree, yaml_member(yaml_root(last->tree), "policy"), error,
                             "%.100s defines the same policy; specify only one of the two files",
                             yaml_file(files->files[i].tree));
    return lapse_ok();
}

lapse_result policy_files_read(const struct cli *cli, int from, struct policy_files *files, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    *files = (struct policy_files){.n = 0};
    for (int i = from; i < cli->n_operands && lapse_is_ok(result); i++) {
        result = policy_yaml_read(cli->operands[i], &files->files[files->n], error);
        if (!lapse_is_ok(result))
            break;
        files->n++;
        result = check_names(files, error);
    }
    if (!lapse_is_ok(result))
        policy_files_free(files);
    return result;
}

lapse_result policy_files_name(struct policy_files *files, struct slice own, struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < files->n && lapse_is_ok(result); i++)
        result = policy_canonical(&files->files[i].policy, own, &files->names, error);
    return result;
}

lapse_result policy_files_canonicalize(struct cli *cli, struct policy_files *files, struct lapse_error *error)
{
    struct lapse_cluster_status status;
    lapse_result result = lapse_cluster_status(cli->client, NULL, cli->timeout_ms, &status, error);
    if (!lapse_is_ok(result))
        return result;
    result = policy_files_name(files, slice_str(status.domains), error);
    lapse_cluster_status_free(&status);
    return result;
}

void policy_files_free(struct policy_files *files)
{
    arena_free(&files->names);
    while (files->n > 0)
        policy_file_free(&files->files[--files->n]);
}

/* --- Names that match no principal -------------------------------------------------------------------------------- */

struct unmatched {
    struct cli *cli;
    const struct lapse_role_list *roles;
    const char *domains; /* The cluster's local domains. */
    const char *policy;
    char **reported; /* Names already reported, so that each is reported once. */
    size_t n_reported, capacity;
};

/* Returns whether `name` matches a member with a role. Either may be a pattern. */
static bool has_role(const struct lapse_role_list *roles, struct slice name)
{
    for (size_t i = 0; i < roles->n_bindings; i++) {
        struct slice member = slice_str(roles->bindings[i].member);
        if (principal_matches(name, member) || principal_matches(member, name))
            return true;
    }
    return false;
}

/* Returns whether the group exists. A group needs no role; it exists once one of its members has logged in. */
static bool is_known_group(struct cli *cli, const char *name)
{
    struct lapse_found found;
    const struct lapse_find_args args = {.kind = LAPSE_LOCK_SUBJECT, .name = name};
    if (!principal_is_group(slice_str(name)) ||
        !lapse_is_ok(lapse_find(cli->client, &args, cli->timeout_ms, &found, NULL)))
        return false;
    bool known = found.known;
    lapse_found_free(&found);
    return known;
}

static bool was_reported(const struct unmatched *unmatched, const char *name)
{
    for (size_t i = 0; i < unmatched->n_reported; i++)
        if (strcmp(unmatched->reported[i], name) == 0)
            return true;
    return false;
}

static lapse_result report_if_unmatched(void *arg, struct slice *name, const char *field, struct lapse_error *error)
{
    struct unmatched *unmatched = arg;
    char name_buf[LIMIT_PRINCIPAL], text[LIMIT_PRINCIPAL + 1];
    struct slice canonical;
    lapse_result result = principal_canonical(*name, slice_str(unmatched->domains), field, name_buf, &canonical, error);
    if (!lapse_is_ok(result) || has_role(unmatched->roles, canonical))
        return result;
    CHECK(slice_to_cstr(canonical, text, sizeof text));
    if (was_reported(unmatched, text) || is_known_group(unmatched->cli, text))
        return result;
    ARRAY_GROW(unmatched->reported, unmatched->n_reported, unmatched->capacity);
    unmatched->reported[unmatched->n_reported++] = mem_strdup(text);
    output_escaped(stderr, "%s: %s: %s ", unmatched->policy, field,
                   principal_is_group(canonical) ? "no user who has logged in is a member of"
                                                 : "no principal with a role is named");
    output_escaped(stderr, "%s\n", text);
    return result;
}

static lapse_result report_unmatched_names(struct cli *cli, const struct policy *policy, struct unmatched *unmatched,
                                           struct lapse_error *error)
{
    struct lapse_cluster_status status;
    struct buf bytes;
    lapse_result result = lapse_cluster_status(cli->client, NULL, cli->timeout_ms, &status, error);
    if (!lapse_is_ok(result))
        return result;
    unmatched->domains = status.domains;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    /* A policy that is too long is rejected when it is sent. */
    if (lapse_is_ok(policy_encode(policy, &bytes)))
        result = object_each_name(OBJECT_POLICY, buf_slice(&bytes), false, report_if_unmatched, unmatched, NULL, error);
    buf_free(&bytes);
    cli_list_free(unmatched->reported, unmatched->n_reported);
    lapse_cluster_status_free(&status);
    return result;
}

lapse_result policy_warn_unmatched(struct cli *cli, const struct policy *policy, struct lapse_error *error)
{
    char name[LIMIT_POLICY + 1];
    struct lapse_role_list roles;
    lapse_result result = lapse_list_roles(cli->client, NULL, cli->timeout_ms, &roles, error);
    if (!lapse_is_ok(result))
        return result;
    result = report_unmatched_names(
        cli, policy, &(struct unmatched){.cli = cli, .roles = &roles, .policy = policy_name(policy, name)}, error);
    lapse_role_list_free(&roles);
    return result;
}

const char *policy_name(const struct policy *policy, char out[LIMIT_POLICY + 1])
{
    CHECK(slice_to_cstr(policy->name, out, LIMIT_POLICY + 1));
    return out;
}
