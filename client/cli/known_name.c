#include "client/cli/known_name.h"

#include <string.h>

#include "base/check.h"
#include "base/escaped_output.h"
#include "base/suggest.h"
#include "client/rpc.h"
#include "proto/policy/login.h"

/* --- Names of objects --------------------------------------------------------------------------------------------- */

struct search {
    struct suggestion suggestion;
    size_t id; /* Offset of the name in an item. */
};

static lapse_result add_candidate(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct search *search = arg;
    (void)now_ms, (void)error;
    suggest_offer(&search->suggestion, *(const char *const *)((const char *)item + search->id));
    return lapse_ok();
}

/* Suggests the most similar name in the list, when `name` is not in it. */
static void print_suggestion(struct cli *cli, const struct cli_list *list, const char *name)
{
    const struct lapse_list_objects_args args = {.page_token = cli->page_token};
    struct search search = {{.typed = name}, list->id};
    (void)cli_list_each(cli, list, &args, add_candidate, &search, NULL)
        .code; /* If the call fails, there is no suggestion. */
    const char *nearest = suggest_name(&search.suggestion);
    if (nearest != NULL && search.suggestion.distance != 0)
        output_escaped(stderr, "Did you mean %s?\n", nearest);
}

int known_name_fail(struct cli *cli, const struct cli_list *list, const struct lapse_error *error)
{
    int code = cli_fail(error);
    if (error->code == LAPSE_NOT_FOUND)
        print_suggestion(cli, list, cli->operands[0]);
    return code;
}

/* --- Names of subjects, resources and enforcement points ---------------------------------------------------------- */

static void print_unknown(const char *begin, enum lapse_lock_kind kind, const struct lapse_found *found)
{
    static const char *const kind_names[] = {[LAPSE_LOCK_SUBJECT] = "no known principal",
                                             [LAPSE_LOCK_RESOURCE] = "no known resource",
                                             [LAPSE_LOCK_POINT] = "no known enforcement point",
                                             [LAPSE_LOCK_LOGIN] = "no known login"};
    size_t len = strlen(found->name);
    bool pattern = len > 0 && found->name[len - 1] == '*';
    output_escaped(stderr, "%s%s %s %s yet", begin, kind_names[kind], pattern ? "matches" : "is named", found->name);
    for (size_t i = 0; i < found->n_suggestions; i++)
        output_escaped(stderr, "%s%s",
                       i == 0                          ? "; did you mean "
                       : i + 1 == found->n_suggestions ? " or "
                                                       : ", ",
                       found->suggestions[i]);
    fputs(found->n_suggestions > 0 ? "?\n" : "\n", stderr);
}

int known_name_check(struct cli *cli, enum lapse_lock_kind kind, const char *name, char canonical[CLI_TARGET_SIZE])
{
    const struct lapse_find_args args = {.kind = kind, .name = name};
    struct lapse_found found;
    struct lapse_error error;
    snprintf(canonical, CLI_TARGET_SIZE, "%s", name);
    if (!lapse_is_ok(lapse_find(cli->client, &args, cli->timeout_ms, &found, &error))) {
        /* If the caller may not search for names, the command itself will fail too, and will report the error. */
        return error.code == LAPSE_PERMISSION_DENIED ? CLI_OK : cli_fail(&error);
    }
    snprintf(canonical, CLI_TARGET_SIZE, "%s", found.name);
    int code = found.known || cli_given(cli, "yes") ? CLI_OK : CLI_NO_MATCH;
    if (code != CLI_OK) {
        print_unknown("lapse: ", kind, &found);
        fputs("Nothing was changed. If the name is correct, repeat the command with --yes.\n", stderr);
    }
    lapse_found_free(&found);
    return code;
}

/* Prints `begin` and the most similar names if `name` does not exist. Returns true if it has printed them. */
static bool report_unknown(struct cli *cli, const char *begin, enum lapse_lock_kind kind, const char *name)
{
    const struct lapse_find_args args = {.kind = kind, .name = name};
    struct lapse_found found;
    if (!lapse_is_ok(lapse_find(cli->client, &args, cli->timeout_ms, &found, NULL)))
        return false;
    const bool is_unknown = !found.known;
    if (is_unknown)
        print_unknown(begin, kind, &found);
    lapse_found_free(&found);
    return is_unknown;
}

void known_name_warn(struct cli *cli, enum lapse_lock_kind kind, const char *name)
{
    (void)report_unknown(cli, "Note: ", kind, name);
}

int known_name_require(struct cli *cli, enum lapse_lock_kind kind, const char *name)
{
    return report_unknown(cli, "lapse: ", kind, name) ? CLI_NO_MATCH : CLI_OK;
}

/* Rejects a member that no caller can match. Callers are people or have a SPIFFE ID, so no caller is named
 * "workload:NAME". */
static int check_kind(struct cli *cli, const char *member)
{
    static const char *const kinds[] = {"user:", "group:", "spiffe:", "lapse:"};
    const char *colon = strchr(member, ':');
    struct lapse_cluster_status status;
    struct lapse_error error;
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
        if (colon == NULL || strncasecmp(member, kinds[i], strlen(kinds[i])) == 0)
            return CLI_OK;
    if (!lapse_is_ok(lapse_cluster_status(cli->client, NULL, cli->timeout_ms, &status, &error)))
        return cli_fail(&error);
    const char *domains = status.domains[0] != '\0' ? status.domains : "DOMAIN";
    output_escaped(
        stderr,
        "lapse: no certificate can have the name %s, so these roles would have no effect. A workload is identified "
        "by its SPIFFE ID.\nDid you mean spiffe://%.*s/%.*s/%s?\nNothing was changed. If the name is correct, "
        "repeat the command with --yes.\n",
        member, (int)strcspn(domains, " "), domains, (int)(colon - member), member, colon + 1);
    lapse_cluster_status_free(&status);
    return CLI_NO_MATCH;
}

int known_name_check_member(struct cli *cli, const char *member)
{
    char canonical[CLI_TARGET_SIZE];
    int code = cli_given(cli, "yes") ? CLI_OK : check_kind(cli, member);
    if (code != CLI_OK)
        return code;
    if (strchr(member, '*') != NULL)
        return known_name_check(cli, LAPSE_LOCK_SUBJECT, member, canonical);
    if (!cli_given(cli, "yes") || principal_is_group(slice_str(member)))
        known_name_warn(cli, LAPSE_LOCK_SUBJECT, member);
    return CLI_OK;
}

void known_name_warn_filter(struct cli *cli, const struct lapse_filter *filter)
{
    const char *const people[] = {filter->subject,  filter->person,  filter->requester,
                                  filter->approver, filter->binding, filter->responsible};
    for (size_t i = 0; i < ARRAY_LEN(people); i++)
        if (people[i] != NULL)
            known_name_warn(cli, LAPSE_LOCK_SUBJECT, people[i]);
    if (filter->resource != NULL)
        known_name_warn(cli, LAPSE_LOCK_RESOURCE, filter->resource);
    if (filter->policy != NULL)
        print_suggestion(cli, &cli_policies, filter->policy);
}
