/* lapse cluster upgrade: raises the cluster's feature level. */
#include <inttypes.h>
#include <string.h>

#include "client/cli/command.h"
#include "client/cli/output.h"
#include "proto/command/epoch.h"

static void print_next_steps(FILE *out, const struct lapse_upgrade *upgrade)
{
    size_t n_old_points = 0;
    fputc('\n', out);
    for (size_t i = 0; i < upgrade->n_points; i++) {
        if (strcmp(upgrade->points[i].principal, RESTORE_PRINCIPAL) != 0)
            n_old_points++;
        else
            output_escaped(out,
                           "The placeholder %s represents the enforcement points from before the restore. It leaves "
                           "about 90 seconds after the cluster was opened, so run this command again then.\n",
                           upgrade->points[i].id);
    }
    if (upgrade->n_nodes > 0)
        fputs("Upgrade and start the listed nodes. To remove a lost node, use `lapse cluster remove-node`.\n", out);
    if (n_old_points > 0)
        fputs("Upgrade and start the listed enforcement points. To skip a lost one, add --skip-point ID.\n", out);
}

static void print_old(FILE *out, const struct lapse_upgrade *upgrade)
{
    static const char *const titles[] = {"COMPONENT", "ADDRESS", "VERSION", "LEVEL"};
    struct output_table *table = output_table_new(4, titles);
    fprintf(out,
            "The cluster stays at feature level %" PRIu32 ", because the following do not support level %" PRIu32
            ".\n\n",
            upgrade->level, upgrade->requested_level);
    for (size_t i = 0; i < upgrade->n_nodes; i++) {
        const struct lapse_node_status *node = &upgrade->nodes[i];
        output_table_cell(table, "node %" PRIu64, node->id);
        output_table_strings(table, node->address, *node->version == '\0' ? "not seen yet" : node->version, NULL);
        output_table_cell(table, node->level == 0 ? " " : "%" PRIu32, node->level);
    }
    for (size_t i = 0; i < upgrade->n_points; i++) {
        const struct lapse_point *point = &upgrade->points[i];
        output_table_cell(table, "point %s", point->id);
        output_table_strings(table, point->principal, NULL);
        output_table_cell(table, " ");
        output_table_cell(table, "%" PRIu32, point->level == 0 ? 1 : point->level);
    }
    output_table_print(table, out, "");
    output_table_free(table);
    print_next_steps(out, upgrade);
}

static void print_level(FILE *out, const struct lapse_upgrade *upgrade)
{
    if (upgrade->level == upgrade->requested_level)
        fprintf(out, "The cluster is at feature level %" PRIu32 ", the highest that this release supports.\n",
                upgrade->level);
    else if (upgrade->level > upgrade->requested_level)
        fprintf(out, "The cluster is already at feature level %" PRIu32 ", and the level cannot be lowered.\n",
                upgrade->level);
    else
        fprintf(out,
                "All nodes and enforcement points support feature level %" PRIu32 "; the cluster is at %" PRIu32
                ". Without --dry-run, the level is raised, and you can no longer downgrade to a release that does not "
                "support it.\n",
                upgrade->requested_level, upgrade->level);
}

/* Fails if a node supports a level above `level`. A node of the old release selects its own highest level, and reports
 * success although the upgrade is incomplete. */
static lapse_result require_highest_level(struct cli *cli, uint32_t level, struct lapse_error *error)
{
    struct lapse_cluster_status status;
    lapse_result result = lapse_cluster_status(cli->client, NULL, cli->timeout_ms, &status, error);
    if (!lapse_is_ok(result))
        return result;
    for (size_t i = 0; i < status.n_nodes && lapse_is_ok(result); i++)
        if (status.nodes[i].level > level)
            result = lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                                "cannot raise the feature level to %" PRIu32 ", because a node supports only level "
                                "%" PRIu32 "; upgrade the older nodes, which `lapse cluster status` shows",
                                status.nodes[i].level, level);
    lapse_cluster_status_free(&status);
    return result;
}

static int cmd_upgrade(struct cli *cli)
{
    char **left_behind;
    struct lapse_upgrade_args args = {.request_id = cli_text(cli, "request-id"), .dry_run = cli_given(cli, "dry-run")};
    struct lapse_upgrade upgrade;
    struct lapse_error error;
    args.n_skip_points = cli_list(cli, "skip-point", &left_behind);
    args.skip_points = (const char *const *)left_behind;
    lapse_result result = lapse_upgrade(cli->client, &args, cli->timeout_ms, &upgrade, &error);
    cli_list_free(left_behind, args.n_skip_points);
    if (!lapse_is_ok(result))
        return cli_fail(&error);
    /* The exit code is 10 when a node or a point is too old, also with --dry-run. */
    bool stays = upgrade.n_nodes + upgrade.n_points > 0;
    if (!stays && !lapse_is_ok(require_highest_level(cli, upgrade.requested_level, &error))) {
        lapse_upgrade_free(&upgrade);
        return cli_fail(&error);
    }
    if (cli_output(cli) == CLI_JSON)
        output_json_response(cli->out, &schema_upgrade, &upgrade, cli_request_id());
    else if (stays)
        print_old(cli->out, &upgrade);
    else
        print_level(cli->out, &upgrade);
    int code = stays ? CLI_CONFLICT : CLI_OK;
    lapse_upgrade_free(&upgrade);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag upgrade_flags[] = {
    {
        .name = "dry-run",
        .kind = CLI_SWITCH,
        .help = "only list the nodes and enforcement points that do not support the new level",
    },
    {
        .name = "skip-point",
        .value = "POINT",
        .kind = CLI_LIST,
        .help = "continue although this enforcement point may be too old; it denies all access until it is upgraded; "
                "may be repeated",
    },
    REQUEST_ID_FLAG,
    END,
};
EXAMPLES(upgrade_examples) = {
    {
        .what = "check whether all nodes and enforcement points support the new level",
        .text = "lapse cluster upgrade --dry-run",
        .as = OPERATOR,
    },
    {
        .what = "upgrade without a proxy that has been decommissioned",
        .text = "lapse cluster upgrade --skip-point edge-1",
        .as = OPERATOR,
        .exit = -1,
    },
    NO_EXAMPLES,
};
const struct cli_command command_cluster_upgrade = {
    .name = "cluster upgrade",
    .is_stable = true,
    .operands = "",
    .summary = "enable a new release's features, after all nodes and enforcement points have been upgraded",
    .details = "Raises the cluster's feature level. Until then, the cluster behaves like the previous release, and "
               "any node can be downgraded. Afterwards, no node can be downgraded. If a node or enforcement point "
               "does not support the new level yet, the command lists it, leaves the level unchanged, and exits with "
               "code 10. Requires the operator role.",
    .flags = upgrade_flags,
    .examples = upgrade_examples,
    .run = cmd_upgrade,
    .remote = true,
};
