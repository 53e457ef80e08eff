/* lapse cluster roles list --standing: lists the owner and expiry of the standing approver, operator and auditor
 * roles. */
#include <string.h>

#include "base/check.h"
#include "client/cli/command.h"
#include "client/cli/lists.h"
#include "client/rpc.h"
#include "proto/command/event.h"
#include "proto/policy/eligibility.h"
#include "proto/policy/admin_roles.h"

static bool waits_for(const struct lapse_campaign *campaign, const struct lapse_role_expiry *expiry)
{
    struct campaign scope = {0};
    struct eligibility item = {.member = slice_str(expiry->member)};
    for (; scope.n_members < campaign->n_members && scope.n_members < ARRAY_LEN(scope.members); scope.n_members++)
        scope.members[scope.n_members] = slice_str(campaign->members[scope.n_members]);
    for (; scope.n_resources < campaign->n_resources && scope.n_resources < ARRAY_LEN(scope.resources);
         scope.n_resources++)
        scope.resources[scope.n_resources] = slice_str(campaign->resources[scope.n_resources]);
    for (uint32_t role = ROLE_APPROVER; role <= ROLE_AUDITOR; role <<= 1)
        for (size_t i = 0; i < expiry->n_roles && i < ADMIN_ROLE_COUNT; i++)
            if (strcmp(expiry->roles[i], role_name(role)) == 0)
                item.resources[item.n_resources++] = admin_role_resource(role);
    return expiry->revision < campaign->revision && campaign_covers(&scope, &item);
}

struct listing {
    struct output_table *table;
    struct lapse_campaign_list campaigns;
};

static lapse_result add_role_expiry(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    const struct listing *listing = arg;
    const struct lapse_role_expiry *expiry = item;
    const struct lapse_campaign *campaigns = listing->campaigns.campaigns, *first = NULL;
    (void)error;
    for (size_t i = 0; i < listing->campaigns.n_campaigns; i++)
        if (campaigns[i].due_ms < (first != NULL ? first->due_ms : expiry->expires_ms) &&
            waits_for(&campaigns[i], expiry))
            first = &campaigns[i];
    const int64_t until_ms = first != NULL ? first->due_ms : expiry->expires_ms;
    output_table_strings(listing->table, expiry->member, NULL);
    output_table_words(listing->table, expiry->roles, expiry->n_roles, "");
    output_table_strings(listing->table, expiry->owner, output_time(until_ms, now_ms).text, expiry->set_by, NULL);
    if (expiry->kept_until_ms != 0)
        output_table_strings(listing->table, "EXPIRED: kept to prevent a lockout", NULL);
    else if (first != NULL)
        output_table_cell(listing->table, "campaign %s requires its certification", first->name);
    else
        output_table_strings(listing->table, expiry->reason, NULL);
    return lapse_ok();
}

int cmd_role_expiries(struct cli *cli)
{
    static const char *const titles[] = {"MEMBER", "ROLES", "OWNER", "EXPIRES", "CERTIFIED", "NOTE"};
    const struct lapse_list_objects_args args = {.page_token = cli->page_token}, all = {.page_size = LIMIT_PAGE};
    struct listing listing;
    struct lapse_error error;
    if (cli_output(cli) == CLI_JSON || cli_output(cli) == CLI_ID)
        return cli_list_print(cli, &cli_role_expiries, &args, &(struct cli_table){ARRAY_LEN(titles), titles});
    if (!lapse_is_ok(lapse_list_campaigns(cli->client, &all, cli->timeout_ms, &listing.campaigns, &error)))
        return cli_fail(&error);
    listing.table = output_table_new(ARRAY_LEN(titles), titles);
    lapse_result result = cli_list_each(cli, &cli_role_expiries, &args, add_role_expiry, &listing, &error);
    if (lapse_is_ok(result))
        output_table_print(listing.table, cli->out, "No role binding has an expiry time yet.");
    output_table_free(listing.table);
    lapse_campaign_list_free(&listing.campaigns);
    return lapse_is_ok(result) ? CLI_OK : cli_fail(&error);
}
