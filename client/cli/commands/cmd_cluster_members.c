/* The `lapse cluster` commands that change the membership: add-node, set-address and remove-node. */
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "client/cli/command.h"
#include "client/cli/output.h"
#include "client/lib/call.h"
#include "client/lib/membership.h"
#include "client/rpc.h"

#define POLL_INTERVAL_MS 200

static int print_change(struct cli *cli, const struct lapse_node_change *change, const char *what)
{
    if (cli_output(cli) == CLI_JSON)
        output_json_response(cli->out, &schema_node_change, change, cli_request_id());
    else
        fprintf(cli->out, "%s; `lapse cluster status` shows when it is done.\n", what);
    return CLI_OK;
}

/* Writes the state of the responding node's link to node `id`, or "" if it does not list that node yet. */
static void query_link(struct cli *cli, uint64_t id, const char *address, char link[16])
{
    struct lapse_cluster_status status;
    struct lapse_error error;
    link[0] = '\0';
    if (!lapse_is_ok(lapse_cluster_status(cli->client, NULL, cli->timeout_ms, &status, &error)))
        return;
    for (size_t i = 0; i < status.n_nodes; i++)
        if (status.nodes[i].id == id && strcmp(status.nodes[i].address, address) == 0)
            (void)snprintf(link, 16, "%s", status.nodes[i].link);
    lapse_cluster_status_free(&status);
}

#define MOVE_WAIT_MS 5000

/* Returns whether the node connects within `timeout_ms`, and prints a warning if it does not. */
static bool await_connection(struct cli *cli, uint64_t id, const char *address, int64_t timeout_ms)
{
    char link[16];
    for (int64_t waited_ms = 0; waited_ms < timeout_ms; waited_ms += POLL_INTERVAL_MS) {
        query_link(cli, id, address, link);
        if (strcmp(link, "connected") == 0 || strcmp(link, "self") == 0)
            return true;
        (void)usleep(POLL_INTERVAL_MS * 1000);
    }
    fprintf(stderr,
            "lapse: node %" PRIu64
            " is not responding at %s yet. Check that it is running, with this cluster's id and a certificate for its "
            "node id. To correct the address: lapse cluster set-address %" PRIu64
            " HOST:PORT; to remove the node: lapse cluster remove-node %" PRIu64 "\n",
            id, address, id, id);
    return false;
}

/* Runs `lapse cluster add-node` and `set-address`. */
static int cmd_add_node(struct cli *cli)
{
    const bool moves = cli->command == &command_cluster_set_address;
    struct lapse_add_node_args args = {.address = cli->operands[1], .update_address = moves};
    struct lapse_node_change change;
    struct lapse_error error;
    if (!cli_node_id(cli, 0, &args.node_id))
        return CLI_USAGE;
    if (!lapse_is_ok(lapse_add_node(cli->client, &args, cli->timeout_ms, &change, &error)))
        return cli_fail(&error);
    int code = print_change(cli, &change, moves ? "The address is being changed" : "The node is being added");
    const bool is_connected = await_connection(cli, args.node_id, args.address, moves ? MOVE_WAIT_MS : cli->timeout_ms);
    /* A node is normally stopped while its address is changed, but a new node must already be running. */
    return is_connected || moves ? code : CLI_INCOMPLETE;
}

/* Requests the committed configuration. The cluster's status would also show a change that is not committed. */
static lapse_result list_members(struct cli *cli, int64_t timeout_ms, struct membership *membership,
                                 struct lapse_error *error)
{
    static const struct call_method method = {.path = MEMBERSHIP_LIST_PATH,
                                              .input = &call_message_codec,
                                              .output = &call_message_codec,
                                              .request_id_offset = CALL_NO_REQUEST_ID};
    const struct slice linearizable = slice_str(MEMBERSHIP_LINEARIZABLE_REQUEST);
    const struct call_message request = {.bytes = {linearizable.data, linearizable.len}};
    struct call_message response;
    lapse_result result = call_blocking(cli->client, &method, &request, (uint32_t)timeout_ms, &response, error);
    if (!lapse_is_ok(result))
        return result;
    if (!membership_decode(slice_of(response.bytes.data, response.bytes.len), membership))
        result = lapse_fail(error, LAPSE_UNKNOWN, "the node sent an invalid list of members");
    codec_release(&call_message_codec, &response);
    return result;
}

static lapse_result wait_for_removal(struct cli *cli, uint64_t id, int64_t until_ms, struct lapse_error *error)
{
    struct lapse_error cause;
    (void)lapse_fail(&cause, LAPSE_DEADLINE_EXCEEDED, "the timeout has expired");
    for (int64_t left_ms; (left_ms = until_ms - clock_boot_ms()) > 0; (void)usleep(POLL_INTERVAL_MS * 1000)) {
        struct membership membership;
        if (!lapse_is_ok(list_members(cli, left_ms, &membership, &cause)))
            break;
        if (membership_find(&membership, id) == NULL)
            return lapse_ok();
    }
    return lapse_fail(error, cause.code,
                      "cannot confirm that node %" PRIu64 " was removed: %.120s. Run the command again", id,
                      cause.message);
}

static int cmd_remove_node(struct cli *cli)
{
    const int64_t until_ms = clock_boot_ms() + cli->timeout_ms;
    struct lapse_remove_node_args args = {.discard_audit_records = cli_given(cli, "discard-audit-records")};
    struct lapse_node_change change;
    struct lapse_error error;
    if (!cli_node_id(cli, 0, &args.node_id))
        return CLI_USAGE;
    if (!lapse_is_ok(lapse_remove_node(cli->client, &args, cli->timeout_ms, &change, &error)) ||
        !lapse_is_ok(wait_for_removal(cli, args.node_id, until_ms, &error)))
        return cli_fail(&error);
    if (cli_output(cli) == CLI_JSON)
        output_json_response(cli->out, &schema_node_change, &change, cli_request_id());
    else
        fprintf(cli->out, "Node %" PRIu64 " was removed.\n", args.node_id);
    return CLI_OK;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

EXAMPLES(add_node_examples) = {
    {
        .what = "add a node that was created with `lapsed join`, using the address of its peer port",
        .text = "lapse cluster add-node 4 lapse4.example.org:7401",
        .as = OPERATOR,
        .exit = -1,
    },
    NO_EXAMPLES,
};
const struct cli_command command_cluster_add_node = {
    .name = "cluster add-node",
    .operands = "NODE-ID HOST:PORT",
    .operands_min = 2,
    .operands_max = 2,
    .summary = "add a node to the cluster",
    .details = "First create the node with `lapsed join` and start it. The node catches up and then becomes a voter "
               "automatically. The command exits with code 9 if the node does not connect within --timeout; the node "
               "then remains a member. The id of a removed node must not be reused. Requires the standing operator "
               "role.",
    .examples = add_node_examples,
    .run = cmd_add_node,
    .remote = true,
};

EXAMPLES(set_address_examples) = {
    {
        .what = "move node 2 to another machine or port",
        .text = "lapse cluster set-address 2 lapse2b.example.org:7401",
        .as = OPERATOR,
        .exit = -1,
    },
    NO_EXAMPLES,
};
const struct cli_command command_cluster_set_address = {
    .name = "cluster set-address",
    .operands = "NODE-ID HOST:PORT",
    .operands_min = 2,
    .operands_max = 2,
    .summary = "change a node's address",
    .details = "Specify the address at which the other nodes reach the node's peer port. Stop the node, set the "
               "address, and then start the node at the new address with its data directory and the new listen.peer. "
               "The other nodes keep running. Requires the standing operator role.",
    .examples = set_address_examples,
    .run = cmd_add_node,
    .remote = true,
};

static const struct cli_flag remove_node_flags[] = {
    {
        .name = "discard-audit-records",
        .kind = CLI_SWITCH,
        .help = "remove the node even if the cluster thereby loses audit records that no other member has",
    },
    END,
};
EXAMPLES(remove_node_examples) = {
    {.what = "remove a node whose disk is lost", .text = "lapse cluster remove-node 2", .as = OPERATOR, .exit = -1},
    NO_EXAMPLES,
};
const struct cli_command command_cluster_remove_node = {
    .name = "cluster remove-node",
    .operands = "NODE-ID",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "permanently remove a node from the cluster",
    .details = "The command waits until the removal is committed, for at most --timeout. Clients then reject the "
               "node, and certificates from its login signer become invalid. Never add a node with the same ID, "
               "because that makes the old certificate and signer valid again. Requires the standing operator role.\n\n"
               "The cluster rejects the removal, with exit code 5, if the node may have the last copy of an audit "
               "record. That also applies to a node that is down, but only while the other members lack records.",
    .flags = remove_node_flags,
    .examples = remove_node_examples,
    .run = cmd_remove_node,
    .remote = true,
};
