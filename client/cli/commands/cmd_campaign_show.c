/* lapse campaign show: lists the eligibility that still needs certification in a campaign, starting with unused
 * entries. */
#include <string.h>

#include "client/audit/auditor/audit_event.h"
#include "client/cli/command.h"
#include "client/cli/known_name.h"
#include "client/cli/output.h"
#include "client/audit/records/use_source.h"
#include "client/rpc.h"

static void campaign_layout(struct layout *layout, const json_t *document)
{
    char clock[AUDIT_CLOCK_SIZE];
    layout_add(layout, BLOCK_TITLE, "Campaign %s, due %s", audit_text(document, "campaign.name"),
               audit_clock(audit_number(document, "campaign.due_ms"), clock));
    unused_layout(layout, "Eligibility that is removed unless it is certified", audit_member(document, "items"), 0);
    layout_add(layout, BLOCK_FOOTER,
               "`lapse eligibility certify NAME` keeps an eligibility. `lapse cluster roles list --standing` lists the "
               "standing roles that need certification. Times are cluster time, in UTC.");
}

static int cmd_campaign_show(struct cli *cli)
{
    const struct lapse_list_objects_args args = {.page_size = 1, .prefix = cli->operands[0]};
    struct lapse_campaign_list list;
    struct lapse_error error;
    if (!lapse_is_ok(lapse_list_campaigns(cli->client, &args, cli->timeout_ms, &list, &error)))
        return cli_fail(&error);
    struct unused *unused = unused_new();
    /* Names are sorted, so an exact match precedes the longer names with this prefix. */
    lapse_result result =
        list.n_campaigns == 1 && strcmp(list.campaigns[0].name, cli->operands[0]) == 0
            ? use_source_all(cli->client, cli->timeout_ms, cli_number(cli, "since"), unused, &error)
            : lapse_fail(&error, LAPSE_NOT_FOUND,
                         "no open campaign has this name; `lapse campaign list` lists the open campaigns");
    if (lapse_is_ok(result))
        output_document(cli,
                        json_pack("{s:o, s:o}", "campaign", message_json(&schema_campaign, list.campaigns), "items",
                                  unused_campaign_items(unused, list.campaigns)),
                        campaign_layout);
    unused_free(unused);
    lapse_campaign_list_free(&list);
    return lapse_is_ok(result) ? CLI_OK : known_name_fail(cli, &cli_campaigns, &error);
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag campaign_show_flags[] = {
    {
        .name = "since",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .fallback = "366d",
        .help = "analyse the use of grants in this period before now",
    },
    DOCUMENT_FLAG,
    END,
};
EXAMPLES(campaign_show_examples) = {
    {
        .what = "show the eligibility that is not certified yet, unused entries first",
        .text = "lapse campaign show 2026-q1",
        .as = OPERATOR,
    },
    NO_EXAMPLES,
};
const struct cli_command command_campaign_show = {
    .name = "campaign show",
    .operands = "NAME",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "show the eligibility that a campaign still needs certified, unused entries first",
    .details = "Lists the eligibility in the campaign's scope that has not been certified since the campaign started. "
               "The order is: requested but never used (NEVER_USED), never requested (NEVER_REQUESTED), without a "
               "recorded use (NO_USE_ON_RECORD), and used (USED). Requires the operator or auditor role.",
    .flags = campaign_show_flags,
    .examples = campaign_show_examples,
    .run = cmd_campaign_show,
    .remote = true,
    .reads = true,
};
