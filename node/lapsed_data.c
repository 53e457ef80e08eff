/* The subcommands that create and check data directories: init, join, verify and confirm-move. */
#include "node/lapsed.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sysexits.h>

#include "node/config/bootstrap.h"
#include "raft/log/disk.h"
#include "raft/log/log.h"
#include "raft/peers/directory_ids.h"

const char lapsed_init_help[] =
    "Usage: lapsed init --cluster NAME --members LIST --operator SPIFFE-ID --node-id N --data-dir DIR [--token T]\n"
    "           [--recovery-key FILE] [--no-policy]\n"
    "\n"
    "Makes the data directory of one of the first members of a cluster. Run it once on each of them, with the same\n"
    "arguments but for --node-id (and --data-dir): all of them then make the same cluster, whose id is printed.\n"
    "\n"
    "  --cluster NAME        the cluster's name: a-z, 0-9 and '-'\n"
    "  --members LIST        all first members and their peer ports, as the others reach them: "
    "1=host:port,2=host:port,...\n"
    "  --operator SPIFFE-ID  the first operator, who gives roles to others\n"
    "  --node-id N           which of the members this one is\n"
    "  --data-dir DIR        made if absent (its parent must be there), mode 0700; must be empty\n"
    "  --token T             tells clusters apart that have the same name, members and operator\n"
    "  --recovery-key FILE   recovery.pub of `lapse pki recovery-key`: enforcement points accept a restored cluster "
    "when\n"
    "                        the other half has signed that. It can't be given later\n"
    "  --no-policy           begin without the policy starter: any one approver can then give anything for 30 days\n"
    "\n"
    "The cluster begins with a narrow policy, which its operator can widen: `lapse policy example --starter` prints "
    "it.\n"
    "\n"
    "Never to bring back a member whose directory is lost: it would vote again without its memory, and the others\n"
    "refuse it. Remove it and let a new node join: lapsed join --help.\n"
    "\n"
    "Three members go on without any one of them, five without any two. Use --cluster and --members as they will "
    "stay.\n"
    "\n"
    "Example, on the first of three machines:\n"
    "  lapsed init --cluster prod --operator spiffe://example.org/user/operator --node-id 1 --data-dir /var/lib/lapse "
    "\\\n"
    "      --members 1=lapse1.example.org:7401,2=lapse2.example.org:7401,3=lapse3.example.org:7401\n";

const char lapsed_join_help[] =
    "Usage: lapsed join --cluster ID --node-id N --data-dir DIR\n"
    "\n"
    "Makes the data directory of a node that will be added to a cluster that runs already. It is empty: the node gets "
    "its\n"
    "data from the leader. Its configuration names some members (node.join) so that it can answer them.\n"
    "\n"
    "  --cluster ID    the cluster's id, as `lapse cluster status` prints it\n"
    "  --node-id N     a number that no node of the cluster has or ever had\n"
    "  --data-dir DIR  made if absent (its parent must be there), mode 0700; must be empty\n"
    "\n"
    "Example:\n"
    "  lapsed join --cluster prod-0123456789abcdef --node-id 4 --data-dir /var/lib/lapse\n";

const char lapsed_verify_help[] = "Usage: lapsed verify --data-dir DIR\n"
                                  "\n"
                                  "Reads a stopped node's whole data directory, checks every record, and says where "
                                  "the first fault is. Changes nothing.\n"
                                  "Exit code 0: no fault; 65: the data is damaged; 74: it can't be read; 78: there is "
                                  "no node's data, or a node has it open.\n"
                                  "\n"
                                  "Example:\n"
                                  "  lapsed verify --data-dir /var/lib/lapse\n";

const char lapsed_confirm_move_help[] =
    "Usage: lapsed confirm-move --data-dir DIR\n"
    "\n"
    "A node doesn't start with a copy of its data directory: a copy may be old, and lack votes, revocations and "
    "locks.\n"
    "This command says that DIR is the newest state: it was copied here while the node was stopped, and the node has "
    "not\n"
    "run anywhere else since. Remove the directory that it was copied from, then start the node.\n"
    "\n"
    "When DIR is older than that (a backup, a snapshot of the machine):\n"
    "  - The other nodes are a majority: remove this one (lapse cluster remove-node) and let a new one join "
    "(lapsed join).\n"
    "  - There is nothing newer anywhere: lapsed recover --help. What was revoked since then must not come back.\n"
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
        fprintf(stderr, "lapsed: warning: %u members survive no more failures than %u; use an odd number\n",
                plan.n_members, plan.n_members - 1);
    (void)umask(077);
    if (!lapse_is_ok(bootstrap_member(&plan, node_id, data_dir, &error)))
        return error.code == LAPSE_INVALID_ARGUMENT ? lapsed_misused("init", &error) : lapsed_fail(&error);
    cluster_plan_id(&plan, cluster);
    printf("cluster %s: node %" PRIu64 " of %u in %s\n", cluster, node_id, plan.n_members, data_dir);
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
    printf("node %" PRIu64 " in %s waits for cluster %s; set node.join, start it, then: lapse cluster add-node %" PRIu64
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
    printf("%s: no fault found%s\n", data_dir,
           ids.was_copied ? "; but it is a copy, and no node starts with it: see lapsed confirm-move --help" : "");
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
    printf("%s: the node can start with it\n", data_dir);
    return EX_OK;
}
