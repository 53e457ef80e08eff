/* `lapsed restore` and `lapsed recover` continue a cluster with one node, in a new epoch (raft/replica/new_epoch.h). */
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>

#include "base/clock.h"
#include "base/escaped_output.h"
#include "base/random.h"
#include "base/shell.h"
#include "node/audit/db/audit_db.h"
#include "node/config/bootstrap.h"
#include "node/program/lapsed.h"
#include "raft/peers/directory_ids.h"
#include "raft/replica/new_epoch.h"

const char lapsed_restore_help[] =
    "Usage: lapsed restore --from FILE --node-id N --address HOST:PORT --data-dir DIR [--keep-grants]\n"
    "                      [--operator SPIFFE-ID]\n"
    "\n"
    "Restores a backup from `lapse cluster backup` into the data directory of the first node of a new cluster. Add\n"
    "the other nodes afterwards with `lapsed join`. Changes since the backup are lost, so all grants are revoked.\n"
    "The cluster serves only operators until one of them has reviewed its state and run `lapse cluster open`.\n"
    "\n"
    "  --from FILE          backup file; `lapsed inspect FILE` shows its contents\n"
    "  --node-id N          node ID, which must match the node's certificate\n"
    "  --address HOST:PORT  address at which other nodes will reach this node's peer port\n"
    "  --data-dir DIR       empty directory; created with mode 0700 if missing (its parent must exist)\n"
    "  --keep-grants        keep the backup's grants active, including any that were revoked after the backup\n"
    "  --operator ID        make this principal an operator, and serve no other principal until the cluster is open.\n"
    "                       Use it if the operators in the backup cannot log in or are no longer trusted\n"
    "\n"
    "Example:\n"
    "  lapsed restore --from lapse.backup --node-id 1 --address lapse1.example.org:7401 --data-dir /var/lib/lapse\n";

const char lapsed_recover_help[] =
    "Usage: lapsed recover --data-dir DIR [--yes] [--address HOST:PORT] [--keep-grants]\n"
    "                      [--operator SPIFFE-ID]\n"
    "\n"
    "Creates a single-node cluster from a surviving node after most nodes have been lost permanently. Stop the node\n"
    "first, and ensure that the other nodes never start again. Choose the survivor with the most recent data: without\n"
    "--yes, the command only prints the node's log position. Writes that only the lost nodes acknowledged may be\n"
    "missing, so all grants are revoked. The cluster serves only operators until one of them has reviewed its state\n"
    "and run `lapse cluster open`.\n"
    "\n"
    "  --data-dir DIR       data directory of the surviving node\n"
    "  --yes                recover the cluster; without it, nothing is changed\n"
    "  --address HOST:PORT  new address of the node's peer port, if it has changed\n"
    "  --keep-grants        keep grants active, including any whose revocation this node did not receive\n"
    "  --operator ID        make this principal an operator, and serve no other principal until the cluster is open\n"
    "\n"
    "Example:\n"
    "  lapsed recover --data-dir /var/lib/lapse\n";

struct restore_plan {
    const char *from, *data_dir, *address, *operator_id;
    bool keep_grants, begin;
    uint64_t id;
};

static lapse_result check_address(const char *address, struct lapse_error *error)
{
    struct host_port parsed;
    struct lapse_error inner;
    if (!lapse_is_ok(host_port_parse(address, &parsed, &inner)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--address: %s", inner.message);
    if (parsed.port == 0 || host_is_wildcard(parsed.host))
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "--address: other nodes cannot connect to %s; specify the address at which they reach the peer port",
            address);
    return lapse_ok();
}

static void print_base(const struct epoch_base *base)
{
    struct store_counts counts;
    char time[CLOCK_TEXT_SIZE];
    store_counts(base->store, &counts);
    /* A directory into which a backup was installed belongs to no cluster yet. */
    const char *own = base->state.identity.cluster;
    bool named = strcmp(own, CLUSTER_ID_UNFINISHED) != 0;
    struct slice cluster = named ? slice_str(own) : store_cluster(base->store);
    output_escaped(stdout, "cluster   %.*s, node %" PRIu64 "\n", (int)cluster.len, (const char *)cluster.data,
                   base->state.identity.node_id);
    printf("revision  %" PRIu64 "\n", store_revision(base->store));
    output_escaped(stdout, "time      %s\n", clock_utc_text(store_time_ms(base->store) / 1000, time));
    const struct store_digest digest = store_digest(base->store);
    printf("digest    %016" PRIx64 "%016" PRIx64 "\n", digest.words[0], digest.words[1]);
    /* Print the term of the last entry, because a log that ends in a later term is more up to date than a longer log
     * that ends in an earlier term. */
    printf("position  term %" PRIu64 ", entry %" PRIu64 "\n",
           base->state.n_entries > 0 ? base->state.entries[base->state.n_entries - 1].term : base->state.snapshot.term,
           base->state.first_index + base->state.n_entries - 1);
    printf("grants    %" PRIu64 " active or pending\n", counts.live);
}

/* Starts the audit after the backup's revision. Earlier records exist only in exports and archives from other nodes. */
static lapse_result begin_audit(const char *data_dir, const struct store *store, struct lapse_error *error)
{
    struct audit_db *db = NULL;
    lapse_result result = audit_db_open(data_dir, AUDIT_DB_WRITE, LIMIT_AUDIT_SEGMENT, &db, error);
    if (lapse_is_ok(result) && db->catalog.oldest <= store_revision(store)) /* This step may be repeated. */
        result = audit_db_forget(db, store_revision(store) + 1, store_chain_head(store), error);
    audit_db_close(db);
    return result;
}

static lapse_result begin_epoch(struct disk *disk, struct epoch_base *base, const struct restore_plan *plan,
                                struct lapse_error *error)
{
    char cluster[CLUSTER_ID_SIZE];
    struct new_epoch epoch = {.address = plan->address,
                              .served = plan->operator_id,
                              .wall_ms = clock_wall_ms(),
                              .keep_grants = plan->keep_grants,
                              .reason = plan->from != NULL ? "the cluster was restored from a backup"
                                                           : "the cluster was recovered from one node"};
    random_bytes(&epoch.random, sizeof epoch.random);
    /* Discard the directory ids of all other nodes, which must join as new nodes from now on, and record that this
     * directory belongs to this node. */
    struct directory_ids empty_ids = {.disk = disk};
    lapse_result result = directory_ids_save(&empty_ids, error);
    if (lapse_is_ok(result) && plan->from != NULL)
        result = begin_audit(plan->data_dir, base->store, error);
    if (lapse_is_ok(result))
        result = epoch_begin(base, &epoch, cluster, error);
    if (!lapse_is_ok(result))
        return result;
    output_escaped(
        stdout,
        "\nThis is now cluster %s, with node %" PRIu64 " as its only member. %s\n"
        "1. Ensure that no node of the previous cluster starts again.\n"
        "2. Start this node. It serves only operators. Review the policies, roles and locks.\n"
        "3. lapse cluster open --export DIR --old-nodes-stopped --recovery-key FILE\n"
        "   DIR is the directory of `lapse audit backup`, which has the locks, offboardings, revocations and\n"
        "   removals since %s. First repeat any that DIR does not contain.\n"
        "   Without an audit backup, repeat all of them, and replace --export with --accept-missing-changes.\n"
        "4. Add more nodes: lapsed join --cluster %s ...\n",
        cluster, base->state.identity.node_id,
        plan->keep_grants ? "Existing grants remain active." : "All grants are revoked when the node starts.",
        plan->from != NULL ? "the backup" : "the revision shown above", SHELL_WORD(cluster, "CLUSTER"));
    return result;
}

static lapse_result run_plan(const struct restore_plan *plan, struct lapse_error *error)
{
    struct disk *disk = NULL;
    struct epoch_base base = {0};
    lapse_result result = disk_posix_open(plan->data_dir, &disk, error);
    if (lapse_is_ok(result))
        result = epoch_base_open(disk, &base, error);
    if (lapse_is_ok(result)) {
        print_base(&base);
        if (plan->begin)
            result = begin_epoch(disk, &base, plan, error);
        else
            printf("\nNothing was changed. Recovery permanently discards data that only the lost nodes have.\n"
                   "Run this command on every surviving node, and choose the node with the highest position:\n"
                   "compare the term first, then the entry. On that node, run the command again with --yes.\n"
                   "All grants are then revoked, unless you also pass --keep-grants.\n");
    }
    epoch_base_close(&base);
    if (disk != NULL)
        disk->ops->destroy(disk);
    return result;
}

/* Returns the plan from the flags that `lapsed recover` and `lapsed restore` share. */
static struct restore_plan read_plan(const struct cli_flags *flags)
{
    return (struct restore_plan){.data_dir = cli_flags_text(flags, "data-dir"),
                                 .address = cli_flags_text(flags, "address"),
                                 .operator_id = cli_flags_text(flags, "operator"),
                                 .keep_grants = cli_flags_given(flags, "keep-grants")};
}

int lapsed_recover(int n, char **args)
{
    static const struct cli_flag table[] = {LAPSED_DATA_DIR_FLAG,
                                            {"address", "HOST:PORT", CLI_TEXT},
                                            {"operator", "ID", CLI_TEXT},
                                            {"keep-grants"},
                                            {"yes"},
                                            {NULL}};
    struct cli_flags flags = {.tables = {table}};
    struct lapse_error error;
    lapse_result result = cli_flags_parse(&flags, n, args, &error);
    struct restore_plan plan = read_plan(&flags);
    plan.begin = cli_flags_given(&flags, "yes");
    if (lapse_is_ok(result) && plan.address != NULL)
        result = check_address(plan.address, &error);
    if (!lapse_is_ok(result))
        return lapsed_misused("recover", &error);
    return lapse_is_ok(run_plan(&plan, &error)) ? EX_OK : lapsed_fail(&error);
}

/* Opens the directory of `path` as a disk, and sets `name` to the file's name in it. */
static lapse_result open_backup(const char *path, struct disk **disk, const char **name, struct lapse_error *error)
{
    char folder[PATH_MAX] = ".";
    const char *slash = strrchr(path, '/');
    *name = slash == NULL ? path : slash + 1;
    if (strlen(path) >= sizeof folder || (*name)[0] == '\0')
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--from: specify the path of a backup file");
    if (slash != NULL)
        (void)snprintf(folder, sizeof folder, "%.*s", (int)(*name - path), path);
    return disk_posix_open_readonly(folder, disk, error);
}

static lapse_result install_backup(const struct restore_plan *plan, struct lapse_error *error)
{
    struct disk *from = NULL, *disk = NULL;
    const char *name;
    lapse_result result = open_backup(plan->from, &from, &name, error);
    if (lapse_is_ok(result))
        result = bootstrap_directory(plan->data_dir, &disk, error);
    if (lapse_is_ok(result) || (result.code == LAPSE_ALREADY_EXISTS && epoch_is_unfinished(disk)))
        result = epoch_install(disk, plan->id, from, name, error);
    if (disk != NULL)
        disk->ops->destroy(disk);
    if (from != NULL)
        from->ops->destroy(from);
    return result;
}

static lapse_result read_restore_args(int n, char **args, struct restore_plan *plan, struct lapse_error *error)
{
    static const struct cli_flag table[] = {{"from", "FILE", CLI_FILE, .required = true},
                                            LAPSED_NODE_ID_FLAG,
                                            {"address", "HOST:PORT", CLI_TEXT, .required = true},
                                            LAPSED_DATA_DIR_FLAG,
                                            {"operator", "ID", CLI_TEXT},
                                            {"keep-grants"},
                                            {NULL}};
    struct cli_flags flags = {.tables = {table}};
    lapse_result result = cli_flags_parse(&flags, n, args, error);
    *plan = read_plan(&flags);
    plan->from = cli_flags_text(&flags, "from");
    plan->begin = true;
    if (lapse_is_ok(result))
        result = lapsed_parse_node_id(&flags, &plan->id, error);
    return lapse_is_ok(result) ? check_address(plan->address, error) : result;
}

int lapsed_restore(int n, char **args)
{
    struct lapse_error error;
    struct restore_plan plan;
    if (!lapse_is_ok(read_restore_args(n, args, &plan, &error)))
        return lapsed_misused("restore", &error);
    (void)umask(077);
    lapse_result result = install_backup(&plan, &error);
    if (lapse_is_ok(result))
        result = run_plan(&plan, &error);
    return lapse_is_ok(result) ? EX_OK : lapsed_fail(&error);
}
