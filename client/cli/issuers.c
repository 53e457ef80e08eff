#include "client/cli/issuers.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/escaped_output.h"
#include "client/rpc.h"
#include "net/endpoint_list.h"

/* Timeout for testing an issuer at one node. It is longer than the node's default timeout for the identity provider. */
#define TRY_MS 12000

/* Returns false if logins through this issuer would fail at the node. An unreachable node is reported, but is not a
 * failure. */
static bool try_at(struct cli *cli, const char *endpoint, const struct lapse_try_issuer_args *args)
{
    const struct lapse_client_options options = cli_node_options(cli, endpoint);
    struct lapse_client *client = NULL;
    struct lapse_issuer_trial trial = {.error = ""};
    struct lapse_error error;
    lapse_result result = lapse_client_new(&options, &client, &error);
    if (lapse_is_ok(result))
        result = lapse_try_issuer(client, args, TRY_MS, &trial, &error);
    bool ok = !lapse_is_ok(result) || trial.error[0] == '\0';
    if (result.code == LAPSE_UNAVAILABLE || result.code == LAPSE_DEADLINE_EXCEEDED)
        output_escaped(stderr, "lapse: the issuer was not tested from %s, which is not responding\n", endpoint);
    else if (!ok)
        output_escaped(stderr, "lapse: node %" PRIu64 ": %s\n", trial.node_id, trial.error);
    if (lapse_is_ok(result))
        lapse_issuer_trial_free(&trial);
    lapse_client_free(client);
    return ok;
}

lapse_result issuer_try_everywhere(struct cli *cli, const struct lapse_issuer *issuer, struct lapse_error *error)
{
    const struct lapse_try_issuer_args args = {.issuer = *issuer};
    struct endpoint_list seeds;
    cli_list_seeds(cli, &seeds);
    bool ok = true;
    for (uint32_t i = 0; i < seeds.n; i++)
        ok = try_at(cli, seeds.items[i], &args) && ok;
    return ok ? lapse_ok()
              : lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                           "the issuer was not applied, because logins through it would fail on that node. Fix the "
                           "cause (for an HTTP proxy, see HTTPS_PROXY in lapsed(8)), or add --yes to apply it anyway");
}
