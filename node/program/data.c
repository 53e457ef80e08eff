/* The subcommands that create and check data directories: init, join, verify and confirm-move. */
#include "node/program/lapsed.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sysexits.h>

#include "base/escaped_output.h"
#include "node/config/bootstrap.h"
#include "raft/log/disk.h"
#include "raft/log/log.h"
#include "raft/peers/directory_ids.h"

const char lapsed_init_help[] =
    "Usage: lapsed init --cluster NAME --members LIST --operator SPIFFE-ID --node-id N --data-dir DIR [--token T]\n"
    "           [--recovery-key FILE] [--no-policy]\n"
    "\n"
    "Creates the data directory of an initial member of a new cluster, and prints the cluster ID. Run it once on\n"
    "each initial member. All arguments except --node-id and --data-dir must be identical on all members.\n"
    "The cluster elects its first leader when all initial members run. After a disk is lost, replace the node or\n"
    "restore a backup instead of repeating this command.\n"
    "\n"
    "  --cluster NAME        name of the cluster: a-z, 0-9 and '-'\n"
    "  --members LIST        all initial members and their peer addresses: 1=host:port,2=host:port,...\n"
    "  --operator SPIFFE-ID  the first operator, who assigns roles to other principals\n"
    "  --node-id N           ID of this node in --members\n"
    "  --data-dir DIR        empty directory; created with mode 0700 if missing (its parent must exist)\n"
    "  --token T             distinguishes clusters that have the same name, members and operator\n"
    "  --recovery-key FILE   recovery.pub from `lapse pki recovery-key`. Enforcement points accept a restored cluster\n"
    "                        if the private key has signed the restore. The key cannot be added later\n"
    "  --no-policy           omit the starter policy; a single approver can then grant any access for up to 30 days\n"
    "\n"
    "A new cluster has a restrictive policy, which the operator can extend. `lapse policy example --starter`\n"
    "prints that policy.\n"
    "\n"
    "Never use this command to recreate a member that has lost its data directory. The member would have forgotten\n"
    "its Raft votes, so the other nodes reject it. Remove the member and add a new node: see lapsed join --help.\n"
    "\n"
    "Three members tolerate one failure, and five tolerate two. Use permanent values for --cluster and --members.\n"
    "\n"
    "Example, on the first of three machines:\n"
    "  lapsed init --cluster prod --operator spiffe://example.org/user/operator --node-id 1 \\\n"
    "      --data-dir /var/lib/lapse --recovery-key recovery.pub \\\n"
    "      --members 1=lapse1.example.org:7401,2=lapse2.example.org:7401,3=lapse3.example.org:7401\n";

const char lapsed_join_help[] =
    "Usage: lapsed join --cluster ID --node-id N --data-dir DIR\n"
    "\n"
    "Creates an empty data directory for a node that will be added to a running cluster. The node receives its data\n"
    "from the leader. List existing members in node.join, so that the node accepts their connections.\n"
    "\n"
    "  --cluster ID    cluster ID, as shown by `lapse cluster status` (join_id in its JSON output)\n"
    "  --node-id N     node ID that the cluster has never used; after a restore, a node may keep its previous ID\n"
    "  --data-dir DIR  empty directory; created with mode 0700 if missing (its parent must exist)\n"
    "\n"
    "Example:\n"
    "  lapsed join --cluster prod-0123456789abcdef --node-id 4 --data-dir /var/lib/lapse\n";

const char lapsed_verify_help[] =
    "Usage: lapsed verify --data-dir DIR\n"
    "\n"
    "Checks every record in the data directory of a stopped node, and reports the first error. Changes nothing.\n"
    "\n"
    "Exit codes: 0 no errors, 65 the data is damaged, 74 the data cannot be read, 78 the directory contains no node\n"
    "data or is in use by a running node.\n"
    "\n"
    "Example:\n"
    "  lapsed verify --data-dir /var/lib/lapse\n";

const char lapsed_confirm_move_help[] =
    "Usage: lapsed confirm-move --data-dir DIR\n"
    "\n"
    "A node refuses to start with a copy of its data directory, because an outdated copy may lack votes, revocations\n"
    "and locks. This command confirms that DIR is up to date: it was copied while the node was stopped, and the node\n"
    "has not run since. Afterwards, remove the original directory and start the node.\n"
    "\n"
    "Do not use this command if DIR is outdated, for example if it comes from a backup or a machine snapshot:\n"
    "  - If the other nodes have a quorum, remove this node (lapse cluster remove-node) and add one (lapsed join).\n"
    "  - If no newer data exists, see lapsed recover --help. It prevents revoked grants from becoming active again.\n"
    "\n"
    "Example:\n"
    "  lapsed confirm-move --data-dir /var/lib/lapse\n";

static const struct cli_flag init_flags[] = {
    {"cluster", "NAME", CLI_TEXT, .required = true},
    {"members", "LIST", CLI_TEXT, .required = true},
    {"operator", "SPIFFE-ID", CLI_TEXT, .required = true},
    LAPSED_NODE_ID_FLAG,
    LAPSED_DATA_DIR_FLAG,
    {"token", "T", CLI_TEXT},
    {"recovery-key", "FILE", CLI_FILE},
    {"no-policy"},
    {NULL},
};
static const struct cli_flag join_flags[] = {
    {"cluster", "ID", CLI_TEXT, .required = true}, LAPSED_NODE_ID_FLAG, LAPSED_DATA_DIR_FLAG, {NULL}};
static const struct cli_flag directory_flags[] = {LAPSED_DATA_DIR_FLAG, {NULL}};

lapse_result lapsed_parse_node_id(const struct cli_flags *flags, uint64_t *id, struct lapse_error *error)
{
    struct lapse_error inner;
    if (!lapse_is_ok(node_id_parse(cli_flags_text(flags, "node-id"), id, &inner)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--node-id: %s", inner.message);
    return lapse_ok();
}

static lapse_result read_init_args(int n, char **args, struct cluster_plan *plan, uint64_t *node_id,
                                   const char **data_dir, struct lapse_error *error)
{
    struct cli_flags flags = {.tables = {init_flags}};
    lapse_result result = cli_flags_parse(&flags, n, args, error);
    if (lapse_is_ok(result))
        result = lapsed_parse_node_id(&flags, node_id, error);
    if (lapse_is_ok(result))
        result = cluster_plan_make(cli_flags_text(&flags, "cluster"), cli_flags_text(&flags, "members"),
                                   cli_flags_text(&flags, "operator"), cli_flags_text(&flags, "token"), plan, error);
    if (lapse_is_ok(result) && cli_flags_given(&flags, "recovery-key"))
        result = cluster_plan_take_recovery_key(plan, cli_flags_text(&flags, "recovery-key"), error);
    plan->no_policy = cli_flags_given(&flags, "no-policy");
    *data_dir = cli_flags_text(&flags, "data-dir");
    return result;
}

int lapsed_init(int n, char **args)
{
    struct lapse_error error;
    struct cluster_plan plan;
    uint64_t node_id = 0;
    const char *data_dir = NULL;
    char cluster[CLUSTER_PLAN_ID_SIZE];

    if (!lapse_is_ok(read_init_args(n, args, &plan, &node_id, &data_dir, &error)))
        return lapsed_misused("init", &error);
    if (plan.n_members % 2 == 0)
        fprintf(stderr,
                "lapsed: warning: a cluster of %u members tolerates no more failures than a cluster of %u; use an odd "
                "number\n",
                plan.n_members, plan.n_members - 1);
    (void)umask(077);
    if (!lapse_is_ok(bootstrap_member(&plan, node_id, data_dir, &error)))
        return error.code == LAPSE_INVALID_ARGUMENT ? lapsed_misused("init", &error) : lapsed_fail(&error);
    if (!plan.has_recovery_key)
        fputs("lapsed: warning: the cluster has no recovery key, so after a restore you must reset each enforcement "
              "point. The key cannot be added later: for production, initialize new directories with --recovery-key\n",
              stderr);
    cluster_plan_id(&plan, cluster);
    output_escaped(stdout, "cluster %s: node %" PRIu64 " of %u in %s\n", cluster, node_id, plan.n_members, data_dir);
    return EX_OK;
}

int lapsed_join(int n, char **args)
{
    struct lapse_error error;
    struct cli_flags flags = {.tables = {join_flags}};
    uint64_t id = 0;

    if (!lapse_is_ok(cli_flags_parse(&flags, n, args, &error)) ||
        !lapse_is_ok(lapsed_parse_node_id(&flags, &id, &error)))
        return lapsed_misused("join", &error);
    const char *cluster = cli_flags_text(&flags, "cluster"), *data_dir = cli_flags_text(&flags, "data-dir");
    (void)umask(077);
    if (!lapse_is_ok(bootstrap_newcomer(cluster, id, data_dir, &error)))
        return error.code == LAPSE_INVALID_ARGUMENT ? lapsed_misused("join", &error) : lapsed_fail(&error);
    output_escaped(
        stdout,
        "node %" PRIu64
        " in %s is ready to join cluster %s. Set node.join, start the node, then run: lapse cluster add-node %" PRIu64
        " HOST:PORT\n",
        id, data_dir, cluster, id);
    return EX_OK;
}

int lapsed_verify(int n, char **args)
{
    struct lapse_error error;
    struct cli_flags flags = {.tables = {directory_flags}};
    struct disk *disk = NULL;

    lapse_result result = cli_flags_parse(&flags, n, args, &error);
    if (!lapse_is_ok(result))
        return lapsed_misused("verify", &error);
    const char *data_dir = cli_flags_text(&flags, "data-dir");
    struct directory_ids ids = {0};
    result = disk_posix_open(data_dir, &disk, &error);
    if (lapse_is_ok(result))
        result = log_verify(disk, &error);
    if (lapse_is_ok(result))
        result = directory_ids_open(&ids, disk, &error);
    if (disk != NULL)
        disk->ops->destroy(disk);
    if (!lapse_is_ok(result))
        return lapsed_fail(&error);
    output_escaped(stdout, "%s: no errors found%s\n", data_dir,
                   ids.was_copied
                       ? "; however, it is a copy, so a node refuses to start with it: see lapsed confirm-move --help"
                       : "");
    return EX_OK;
}

static lapse_result confirm_directory(struct disk *disk, const char *data_dir, struct lapse_error *error)
{
    struct directory_ids ids;
    lapse_result result = directory_ids_open(&ids, disk, error);
    if (lapse_is_ok(result) && !ids.was_copied)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s is not a copy of a node's data: nothing was changed",
                          data_dir);
    return lapse_is_ok(result) ? directory_ids_save(&ids, error) : result;
}

int lapsed_confirm_move(int n, char **args)
{
    struct lapse_error error;
    struct cli_flags flags = {.tables = {directory_flags}};
    struct disk *disk = NULL;

    lapse_result result = cli_flags_parse(&flags, n, args, &error);
    if (!lapse_is_ok(result))
        return lapsed_misused("confirm-move", &error);
    const char *data_dir = cli_flags_text(&flags, "data-dir");
    (void)umask(077);
    result = disk_posix_open(data_dir, &disk, &error);
    if (lapse_is_ok(result))
        result = log_check_version(disk, &error);
    if (lapse_is_ok(result))
        result = confirm_directory(disk, data_dir, &error);
    if (disk != NULL)
        disk->ops->destroy(disk);
    if (!lapse_is_ok(result))
        return lapsed_fail(&error);
    output_escaped(stdout, "%s: move confirmed; you can start the node\n", data_dir);
    return EX_OK;
}
