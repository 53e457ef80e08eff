#include "client/cli/bundles.h"

#include <string.h>

#include "base/check.h"
#include "base/escaped_output.h"
#include "base/split.h"
#include "client/cli/output.h"

/* Number of characters of a bundle's ID that a list shows. Commands accept such a suffix as an ID. */
#define LISTED_ID_CHARACTERS 8

/* --- Resources and actions ---------------------------------------------------------------------------------------- */

/* The consecutive occurrences of one flag, without the other flag between them. */
struct flag_runs {
    size_t n;
    size_t ends[LIMIT_BUNDLE_MEMBERS + 1]; /* The number of the flag's values up to the end of each run. */
};

static size_t count_values(const char *list)
{
    size_t n = 0;
    for (struct slice rest = slice_str(list), item; split_next(&rest, ',', &item);)
        n += item.len > 0 || rest.data != NULL; /* cli_list() ignores a final comma. */
    return n;
}

/* Returns false if a flag has more runs than a valid request can have. */
static bool find_runs(const struct cli *cli, struct flag_runs *resources, struct flag_runs *actions)
{
    const struct flag_runs *previous = NULL;
    for (int i = 0; i < cli->flags.n_values; i++) {
        const struct cli_value *value = &cli->flags.values[i];
        struct flag_runs *runs = strcmp(value->flag->name, "resource") == 0 ? resources
                                 : strcmp(value->flag->name, "action") == 0 ? actions
                                                                            : NULL;
        if (runs == NULL)
            continue;
        if (runs != previous) {
            if (runs->n == ARRAY_LEN(runs->ends))
                return false;
            runs->ends[runs->n] = runs->n == 0 ? 0 : runs->ends[runs->n - 1];
            runs->n++;
        }
        runs->ends[runs->n - 1] += runs == resources ? 1 : count_values(value->text);
        previous = runs;
    }
    return true;
}

/* Unlike cli_list(), it does not split a value at commas, so that one value never names a second resource. */
static size_t copy_resources(const struct cli *cli, char ***resources)
{
    size_t n = 0;
    *resources = mem_calloc((size_t)cli->flags.n_values + 1, sizeof **resources);
    for (int i = 0; i < cli->flags.n_values; i++)
        if (strcmp(cli->flags.values[i].flag->name, "resource") == 0)
            CHECK(((*resources)[n++] = strdup(cli->flags.values[i].text)) != NULL);
    return n;
}

int bundle_items_parse(struct cli *cli, struct bundle_items *items)
{
    struct flag_runs resources = {0}, actions = {0};
    items->n_resources = copy_resources(cli, &items->resources);
    items->n_actions = cli_list(cli, "action", &items->actions);
    if (items->n_resources == 0 || items->n_resources > LIMIT_BUNDLE_MEMBERS || !find_runs(cli, &resources, &actions))
        return cli_usage_error(cli, "a request must have 1 to %u resources, but this one has %zu", LIMIT_BUNDLE_MEMBERS,
                               items->n_resources);
    const bool alternate = items->n_resources > 1 && resources.n + actions.n > 2;
    if (alternate && resources.n != actions.n)
        return cli_usage_error(cli, "cannot match the actions to the resources; specify --action once after all "
                                    "resources, or after each resource");
    for (size_t i = 0, run = 0; i < items->n_resources; i++) {
        while (alternate && i >= resources.ends[run])
            run++;
        const size_t first = run == 0 ? 0 : actions.ends[run - 1];
        const size_t n = (alternate ? actions.ends[run] : items->n_actions) - first;
        if (n == 0 && i > 0) /* The item would inherit the actions of the first resource. */
            return cli_usage_error(cli, "resource %zu has no action; specify --action after it", i + 1);
        items->items[items->n++] =
            (struct lapse_request_item){.resource = items->resources[i],
                                        .actions = n == 0 ? NULL : (const char *const *)items->actions + first,
                                        .n_actions = n};
    }
    return CLI_OK;
}

void bundle_items_free(struct bundle_items *items)
{
    cli_list_free(items->resources, items->n_resources);
    cli_list_free(items->actions, items->n_actions);
}

/* --- Selecting members -------------------------------------------------------------------------------------------- */

lapse_result bundle_ids_select(struct cli *cli, bool only_active, struct bundle_ids *selected,
                               struct lapse_error *error)
{
    *selected = (struct bundle_ids){.n = (size_t)cli->n_operands};
    memcpy(selected->ids, cli->operands, selected->n * sizeof selected->ids[0]);
    const struct lapse_get_args args = {cli->operands[0]};
    const lapse_result result = lapse_get(cli->client, &args, cli->timeout_ms, &selected->view, error);
    if (!lapse_is_ok(result) || selected->n > 1 || cli_given(cli, "only") ||
        (only_active && selected->view.grant.state != LAPSE_STATE_ACTIVE))
        return result;
    for (size_t i = 0; i < selected->view.n_members && selected->n < LIMIT_BUNDLE_MEMBERS; i++) {
        const struct lapse_grant *member = &selected->view.members[i];
        if (strcmp(member->id, selected->view.grant.id) != 0 && (!only_active || member->state == LAPSE_STATE_ACTIVE))
            selected->ids[selected->n++] = member->id;
    }
    return result;
}

/* --- Output ------------------------------------------------------------------------------------------------------- */

void bundle_print_members(FILE *out, const struct lapse_grant *members, size_t n)
{
    char command[32 + LIMIT_BUNDLE_MEMBERS * GRANT_ID_TEXT_SIZE] = "";
    for (size_t i = 0; i < n; i++) {
        const struct lapse_grant *member = &members[i];
        const bool is_undecided = member->state == LAPSE_STATE_PENDING && !output_awaits_login(member);
        char actions[LIMIT_ACTIONS * (LIMIT_ACTION + 1)], text[2048] = "";
        output_join(member->actions, member->n_actions, ",", actions, sizeof actions);
        cstr_append(text, sizeof text, "%s  %-9s  %s on %s", member->id, lapse_grant_state_name(member->state), actions,
                    member->resource);
        if (*member->policy != '\0')
            cstr_append(text, sizeof text, ", policy %s", member->policy);
        if (is_undecided) {
            cstr_append(text, sizeof text, ", %zu of %zu approvals", member->n_approvals,
                        output_approvals_needed(member));
            cstr_append(command, sizeof command, "%s %s", *command == '\0' ? "lapse approve" : "", member->id);
        }
        output_line(out, "member", text);
    }
    output_line(out, "to approve", command);
}

const char *bundle_format_resource(const struct lapse_grant *grant, char text[BUNDLE_RESOURCE_SIZE])
{
    struct grant_id bundle, id;
    if (!lapse_is_ok(grant_id_parse(slice_str(grant->bundle_id), &bundle)) ||
        !lapse_is_ok(grant_id_parse(slice_str(grant->id), &id)))
        return grant->resource;
    (void)snprintf(text, BUNDLE_RESOURCE_SIZE, "%s (%u of %u in %s)", grant->resource, bundle_position(bundle, id) + 1,
                   grant->bundle_size, grant->bundle_id + GRANT_ID_TEXT_SIZE - 1 - LISTED_ID_CHARACTERS);
    return text;
}
