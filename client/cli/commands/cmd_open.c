/* lapse cluster open: opens a restored cluster to all users.
 *
 * The operator first sees which grants would be active, and confirms that the old nodes are stopped. The cluster then
 * waits until the last leases that the old nodes gave to enforcement points have expired. Given an audit export that is
 * newer than the backup, the command first repeats the revocations and removals made since the backup
 * (restore_replay.h). It also does so for a cluster that was already opened without the export. */
#include <inttypes.h>
#include <string.h>

#include "client/cli/restore_replay.h"
#include "client/cli/command.h"
#include "client/cli/output.h"
#include "client/cli/passphrase.h"
#include "net/pki/recovery_key.h"

/* Signs the new epoch, and checks the signature with the cluster's recovery key. */
static lapse_result sign_epoch(const struct lapse_cluster_status *status, const char *key_path, const char *passphrase,
                               uint8_t signature[EPOCH_SIGNATURE_BYTES], struct lapse_error *error)
{
    const struct lapse_epoch_start *start = &status->epoch_start;
    struct epoch_statement statement = {slice_str(start->cluster), start->epoch, start->revision, {0}};
    if (start->hash.len != sizeof statement.hash)
        return lapse_fail(error, LAPSE_INTERNAL, "the node's response contains no hash; retry with another node");
    memcpy(statement.hash, start->hash.data, sizeof statement.hash);
    lapse_result result = epoch_sign(&statement, key_path, passphrase, signature, error);
    if (lapse_is_ok(result) && !epoch_signature_verifies(&statement, slice_of(signature, EPOCH_SIGNATURE_BYTES),
                                                         slice_of(status->recovery_key.data, status->recovery_key.len)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is not this cluster's recovery key", key_path);
    return result;
}

static lapse_result check_preconditions(const struct cli *cli, const struct lapse_cluster_status *status,
                                        struct lapse_error *error)
{
    bool has_key = status->recovery_key.len > 0, signs = cli_given(cli, "recovery-key");
    const bool is_open = status->epoch_start.opened_ms != 0;
    if (status->epoch_start.epoch == 0 || (is_open && !signs && !cli_given(cli, "export")))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "the cluster is already open");
    if (signs && !has_key)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "the cluster has no recovery key; omit --recovery-key");
    if (has_key && !signs && !is_open && !cli_given(cli, "unsigned"))
        return lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "enforcement points accept a restored cluster only if the recovery key has signed it; specify "
            "--recovery-key FILE, or use --unsigned and restart each point without its saved state");
    if (!cli_given(cli, "old-nodes-stopped"))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "nothing was changed: check `lapse list`, `lapse locks`, `lapse policy list` and `lapse "
                          "cluster roles list`, make "
                          "sure that no node of the old cluster can start, then add --old-nodes-stopped");
    return lapse_ok();
}

static lapse_result open_cluster(struct cli *cli, const struct lapse_cluster_status *status,
                                 struct lapse_roles_change *change, struct lapse_error *error)
{
    uint8_t signature[EPOCH_SIGNATURE_BYTES];
    struct lapse_open_args args = {.request_id = cli_text(cli, "request-id"), .epoch = status->epoch};
    lapse_result result = lapse_ok();
    if (cli_given(cli, "recovery-key")) {
        const char *passphrase;
        result = cli_passphrase(cli, false, &passphrase, error);
        if (lapse_is_ok(result))
            result = sign_epoch(status, cli_text(cli, "recovery-key"), passphrase, signature, error);
        args.signature = (struct lapse_bytes){signature, sizeof signature};
    }
    if (!lapse_is_ok(result))
        return result;
    const struct lapse_epoch_start *start = &status->epoch_start;
    const bool adds_signature =
        args.signature.len > 0 &&
        !slice_equal(slice_of(signature, sizeof signature), slice_of(start->signature.data, start->signature.len));
    if (start->opened_ms == 0 || adds_signature || !cli_given(cli, "export"))
        return lapse_open(cli->client, &args, cli->timeout_ms, change, error);
    /* Only the export was new, and it has been reapplied. */
    *change = (struct lapse_roles_change){.revision = status->revision};
    return result;
}

static int open_and_report(struct cli *cli, const struct lapse_cluster_status *status)
{
    struct lapse_roles_change change;
    struct lapse_error error;
    if (!lapse_is_ok(open_cluster(cli, status, &change, &error)))
        return cli_fail(&error);
    if (cli_output(cli) == CLI_JSON)
        output_json_response(cli->out, &schema_roles_change, &change, cli_request_id());
    else if (status->epoch_start.opened_ms != 0 && cli_given(cli, "export"))
        fputs("The cluster was already open. The reapplied locks, revocations and removals are committed.\n", cli->out);
    else
        fprintf(cli->out, "The cluster is open. Revocations can be confirmed after about 90 seconds, when the old "
                          "leases have expired.\nLocks and offboardings exit with code 7 until the restore's exposures "
                          "are resolved: see `lapse exposures`.\n");
    return CLI_OK;
}

static int cmd_open(struct cli *cli)
{
    struct lapse_cluster_status status;
    struct lapse_error error;
    if (!lapse_is_ok(lapse_cluster_status(cli->client, NULL, cli->timeout_ms, &status, &error)))
        return cli_fail(&error);
    if (status.epoch_start.epoch != 0 && cli_output(cli) != CLI_JSON)
        output_escaped(cli->out,
                       "%s was restored from revision %" PRIu64 " at %s.\nLive grants and requests: %" PRIu64
                       ". Changes after that revision are not in the restored cluster.\n",
                       status.cluster, status.epoch_start.revision,
                       output_time(status.epoch_start.time_ms, status.time_ms).text, status.live_grants);
    bool opens = lapse_is_ok(check_preconditions(cli, &status, &error));
    int code = CLI_OK;
    if (status.epoch_start.epoch != 0 && (status.epoch_start.opened_ms == 0 || cli_given(cli, "export")))
        code = restore_replay(cli, &status, opens);
    if (code == CLI_OK && !opens)
        code = cli_fail(&error);
    if (code == CLI_OK)
        code = open_and_report(cli, &status);
    lapse_cluster_status_free(&status);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag open_flags[] = {
    {
        .name = "old-nodes-stopped",
        .kind = CLI_SWITCH,
        .help = "confirm that no node of the old cluster is running or can start again",
    },
    {
        .name = "recovery-key",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "the private recovery key, so that enforcement points accept the restored cluster automatically",
    },
    {
        .name = "export",
        .value = "PATH,...",
        .kind = CLI_LIST,
        .help =
            "the directory of `lapse audit backup`, or audit exports; their revocations, removals and locks since the "
            "backup are reapplied, even if the cluster is already open",
    },
    {
        .name = "accept-missing-changes",
        .kind = CLI_SWITCH,
        .help = "open the cluster although later restrictions may be missing, because there is no --export, the "
                "exports do not continue the restored state, or they contain changes that cannot be reapplied "
                "automatically, such as a new deny rule",
    },
    KEYS_FLAG,
    PASSPHRASE_FLAG,
    {
        .name = "unsigned",
        .kind = CLI_SWITCH,
        .help = "open the restored cluster without the recovery key, if the key is lost; enforcement points of the "
                "old cluster deny all access until they are restarted without their saved state",
    },
    REQUEST_ID_FLAG,
    END,
};
EXAMPLES(open_examples) = {
    {
        .what = "show the restored state, without changing anything",
        .text = "lapse cluster open",
        .as = OPERATOR,
        .exit = -1,
    },
    {
        .what = "open the cluster to all users",
        .text = "lapse cluster open --export audit --recovery-key recovery/recovery.key --old-nodes-stopped",
        .as = OPERATOR,
        .exit = -1,
    },
    NO_EXAMPLES,
};
const struct cli_command command_cluster_open = {
    .name = "cluster open",
    .operands = "",
    .summary = "open a restored cluster to all users",
    .details = "A cluster created by `lapsed restore` or `lapsed recover` serves only operators at first, so that "
               "they can check it. Enforcement points accept it once the recovery key has signed its new epoch. "
               "Requires the operator role.",
    .flags = open_flags,
    .examples = open_examples,
    .run = cmd_open,
    .remote = true,
};
