/* lapse cluster backup: writes the cluster's whole state to a file.
 *
 *   chunks --> FILE.partial, locked --complete, checksum correct--> synced --> FILE --> confirmed to a node
 *
 * A file that has its final name can be restored. The next backup overwrites an incomplete file. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include <zlib.h>

#include "base/check.h"
#include "base/replace_file.h"
#include "client/cli/command.h"
#include "client/cli/output.h"
#include "client/lib/api.h"
#include "client/lib/text/value.h"

/* Backups in a directory are named after their time. */
#define NAME_FORMAT "lapse-%Y%m%dT%H%M%SZ.backup"
#define NAME_SIZE sizeof "lapse-20260131T180000Z.backup"

/* The file is synced whenever this many more bytes have been written, because one large sync would delay the log writes
 * of a node on the same disk. */
#define SYNC_BYTES (8u * 1024 * 1024)

struct backup {
    bool to_stdout, to_directory, replaces;
    char path[PATH_MAX], partial[PATH_MAX];
    int fd;
    uint64_t written, synced;
    uint32_t checksum;
    struct lapse_backup_chunk whole; /* The backup's metadata, which each chunk repeats. It contains no data. */
    struct lapse_error fault;        /* The error from writing the local file, if any. */
};

/* Fails with a code and message derived from errno. */
static lapse_result fail_file(const char *verb, const char *path, struct lapse_error *error)
{
    bool is_full = errno == ENOSPC || errno == EDQUOT || errno == EFBIG;
    return lapse_fail(error, is_full ? LAPSE_RESOURCE_EXHAUSTED : LAPSE_INVALID_ARGUMENT, "cannot %s %s: %s", verb,
                      path, strerror(errno));
}

/* --- Receiving chunks --------------------------------------------------------------------------------------------- */

/* Starts the backup from offset 0. This also happens when the client loses its node and another node restarts the
 * backup. */
static bool restart_backup(struct backup *backup)
{
    if (backup->to_stdout && backup->written > 0) {
        (void)lapse_fail(&backup->fault, LAPSE_UNAVAILABLE,
                         "the connection to the node was lost; run the backup again");
        return false;
    }
    backup->written = backup->synced = 0;
    backup->checksum = 0;
    return backup->to_stdout || (ftruncate(backup->fd, 0) == 0 && lseek(backup->fd, 0, SEEK_SET) == 0);
}

static bool append_chunk(struct backup *backup, const struct lapse_backup_chunk *chunk)
{
    if (!file_write_all(backup->fd, slice_of(chunk->data.data, chunk->data.len)))
        return false;
    backup->written += chunk->data.len;
    backup->checksum = (uint32_t)crc32(backup->checksum, chunk->data.data, (uInt)chunk->data.len);
    backup->whole = *chunk;
    backup->whole.data = (struct lapse_bytes){0};
    if (backup->to_stdout || backup->written - backup->synced < SYNC_BYTES)
        return true;
    backup->synced = backup->written;
    return fdatasync(backup->fd) == 0;
}

static bool on_chunk(void *arg, const struct lapse_backup_chunk *chunk)
{
    struct backup *backup = arg;
    bool is_accepted = chunk->offset > 0 || restart_backup(backup);
    if (is_accepted && chunk->offset != backup->written) {
        (void)lapse_fail(&backup->fault, LAPSE_DATA_LOSS,
                         "the node omitted a part of the backup; run the backup again");
        return false;
    }
    is_accepted = is_accepted && append_chunk(backup, chunk);
    if (!is_accepted && backup->fault.code == LAPSE_OK)
        (void)fail_file("write", backup->to_stdout ? "to standard output" : backup->partial, &backup->fault);
    return is_accepted;
}

static lapse_result receive_backup(struct cli *cli, struct backup *backup, struct lapse_error *error)
{
    lapse_result result = lapse_backup(cli->client, cli->timeout_ms, on_chunk, backup, error);
    if (backup->fault.code != LAPSE_OK)
        return lapse_fail(error, backup->fault.code, "%s", backup->fault.message);
    if (!lapse_is_ok(result))
        return result;
    if (backup->written == 0 || backup->written != backup->whole.size || backup->checksum != backup->whole.checksum)
        return lapse_fail(error, LAPSE_DATA_LOSS, "the backup is incomplete; run the backup again");
    return result;
}

/* --- The file ----------------------------------------------------------------------------------------------------- */

/* Returns whether `path` still refers to `fd`. The previous holder of the lock may have renamed the file. */
static bool has_name(int fd, const char *path)
{
    struct stat opened, named;
    return fstat(fd, &opened) == 0 && stat(path, &named) == 0 && opened.st_dev == named.st_dev &&
           opened.st_ino == named.st_ino;
}

/* Fails for a pipe, device or symbolic link. Renaming a file to its name would replace it instead of writing to it. */
static lapse_result check_regular(const char *path, struct lapse_error *error)
{
    struct stat there;
    if (lstat(path, &there) != 0 || S_ISREG(there.st_mode))
        return lapse_ok();
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                      "cannot write the backup to %s, because it is %s; specify a regular file, or \"-\" for standard "
                      "output",
                      path, S_ISLNK(there.st_mode) ? "a symbolic link" : "not a regular file");
}

static lapse_result open_partial(struct backup *backup, struct lapse_error *error)
{
    lapse_result result = backup->to_directory ? lapse_ok() : check_regular(backup->path, error);
    if (lapse_is_ok(result))
        result = check_regular(backup->partial, error);
    if (!lapse_is_ok(result))
        return result;
    if (!backup->replaces && access(backup->path, F_OK) == 0)
        return lapse_fail(error, LAPSE_ALREADY_EXISTS, "%s already exists; specify another file, or add --force",
                          backup->path);
    backup->fd = open(backup->partial, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (backup->fd < 0)
        return fail_file("write", backup->partial, error);
    if (flock(backup->fd, LOCK_EX | LOCK_NB) != 0 || !has_name(backup->fd, backup->partial))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "another backup is being written to %s; wait until it finishes", backup->partial);
    return fchmod(backup->fd, 0600) == 0 ? lapse_ok() : fail_file("protect", backup->partial, error);
}

static lapse_result name_file(struct backup *backup, struct lapse_error *error)
{
    time_t seconds = (time_t)(backup->whole.time_ms / 1000);
    struct tm parts;
    if (backup->to_directory) {
        size_t len = strlen(backup->path);
        CHECK(gmtime_r(&seconds, &parts) != NULL &&
              strftime(backup->path + len, sizeof backup->path - len, NAME_FORMAT, &parts) > 0);
    }
    if (!replace_file_commit(backup->fd, backup->partial, backup->path))
        return fail_file("write", backup->path, error);
    return lapse_ok();
}

/* Writes the backup to a file, and removes the file if it is incomplete. */
static lapse_result write_file(struct cli *cli, struct backup *backup, struct lapse_error *error)
{
    lapse_result result = open_partial(backup, error);
    if (lapse_is_ok(result)) {
        result = receive_backup(cli, backup, error);
        if (lapse_is_ok(result))
            result = name_file(backup, error);
        if (!lapse_is_ok(result))
            /* Remove an incomplete file. After a successful rename, this path no longer exists. */
            (void)unlink(backup->partial);
    }
    if (backup->fd >= 0)
        (void)close(backup->fd); /* The file has been synced, so an error from close can be ignored. */
    return result;
}

/* --- Removing the oldest backups ---------------------------------------------------------------------------------- */

static int is_backup(const struct dirent *entry)
{
    struct tm parts;
    const char *end = strptime(entry->d_name, NAME_FORMAT, &parts);
    return end != NULL && *end == '\0';
}

/* Prints any error and returns an exit code. */
static int remove_oldest(const char *folder, int64_t keep)
{
    struct dirent **names = NULL;
    int n = scandir(folder, &names, is_backup, alphasort), code = n < 0 ? CLI_INCOMPLETE : CLI_OK;
    if (n < 0)
        output_escaped(stderr, "lapse: cannot list the old backups in %s: %s\n", folder, strerror(errno));
    for (int i = 0; i < n; i++) {
        char path[PATH_MAX];
        if (i < n - keep && snprintf(path, sizeof path, "%s/%s", folder, names[i]->d_name) < (int)sizeof path &&
            unlink(path) != 0) {
            output_escaped(stderr, "lapse: cannot remove %s: %s\n", path, strerror(errno));
            code = CLI_INCOMPLETE;
        }
        free(names[i]);
    }
    free(names);
    return code;
}

/* --- The command -------------------------------------------------------------------------------------------------- */

static void print_backup(struct cli *cli, const struct backup *backup)
{
    const struct lapse_backup_chunk *whole = &backup->whole;
    FILE *out = backup->to_stdout ? stderr : cli->out;
    char time[VALUE_TIME_SIZE];
    if (cli_output(cli) == CLI_JSON)
        output_json_line(out,
                         json_pack("{s:s, s:o, s:I, s:I, s:I}", "file", backup->path, "revision",
                                   revision_json(whole->revision), "time_ms", (json_int_t)whole->time_ms, "live_grants",
                                   (json_int_t)whole->live_grants, "bytes", (json_int_t)whole->size));
    else if (cli_output(cli) == CLI_ID)
        output_escaped(out, "%s\n", backup->path);
    else
        output_escaped(out, "Revision %" PRIu64 " of %s, %" PRIu64 " live grant%s, %" PRIu64 " bytes: %s\n",
                       whole->revision, value_format_moment(whole->time_ms, false, time), whole->live_grants,
                       whole->live_grants == 1 ? "" : "s", whole->size, backup->path);
}

/* Confirms the backup to a node, and returns an exit code. The backup is valid even if this fails. */
static int confirm_backup(struct cli *cli, const struct backup *backup)
{
    const struct lapse_confirm_backup_args args = {.time_ms = backup->whole.time_ms};
    struct lapse_backup_confirmation confirmation;
    struct lapse_error error;
    if (lapse_is_ok(lapse_confirm_backup(cli->client, &args, cli->timeout_ms, &confirmation, &error)))
        return CLI_OK;
    output_escaped(stderr,
                   "lapse: no node could record the backup, so lapse_last_backup_timestamp_seconds is unchanged: %s\n",
                   error.message);
    return CLI_INCOMPLETE;
}

static bool set_paths(struct backup *backup, const char *operand)
{
    struct stat there;
    size_t len = strlen(operand);
    backup->to_stdout = strcmp(operand, "-") == 0;
    backup->to_directory = !backup->to_stdout && stat(operand, &there) == 0 && S_ISDIR(there.st_mode);
    const char *slash = backup->to_directory && operand[len - 1] != '/' ? "/" : "";
    const char *name = backup->to_directory ? "lapse" : "";
    int path = snprintf(backup->path, sizeof backup->path, "%s%s", operand, slash);
    int partial = snprintf(backup->partial, sizeof backup->partial, "%s%s%s.partial", operand, slash, name);
    return path + (int)NAME_SIZE < PATH_MAX && partial < PATH_MAX;
}

static int cmd_backup(struct cli *cli)
{
    struct backup backup = {.fd = -1};
    struct lapse_error error;
    if (!set_paths(&backup, cli->operands[0]))
        return cli_usage_error(cli, "the file name is too long");
    if (cli_given(cli, "keep") && (!backup.to_directory || cli_number(cli, "keep") == 0))
        return cli_usage_error(cli, "--keep requires a directory, and must be at least 1");
    if (backup.to_stdout && isatty(STDOUT_FILENO))
        return cli_usage_error(cli, "cannot write a backup to a terminal; specify a file");
    backup.replaces = cli_given(cli, "force") || backup.to_directory;
    lapse_result result;
    if (backup.to_stdout) {
        backup.fd = STDOUT_FILENO;
        result = receive_backup(cli, &backup, &error);
    } else {
        result = write_file(cli, &backup, &error);
    }
    if (!lapse_is_ok(result))
        return cli_fail(&error);
    const int confirmed = backup.to_stdout ? CLI_OK : confirm_backup(cli, &backup);
    print_backup(cli, &backup);
    const int removed = cli_given(cli, "keep") ? remove_oldest(cli->operands[0], cli_number(cli, "keep")) : CLI_OK;
    return confirmed != CLI_OK ? confirmed : removed;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag backup_flags[] = {
    {
        .name = "force",
        .kind = CLI_SWITCH,
        .help = "overwrite an existing regular file; a pipe, device or symbolic link is never replaced",
    },
    {
        .name = "keep",
        .value = "N",
        .kind = CLI_NUMBER,
        .help = "with a directory, remove all but the newest N backups after this one is written; exit with code 9 if "
                "that fails",
    },
    END,
};
EXAMPLES(backup_examples) = {
    {
        .what = "take a backup before a risky change",
        .text = "lapse cluster backup before-the-move.backup --force",
        .as = OPERATOR,
    },
    {
        .what = "take a nightly backup, and keep the newest 14",
        .text = "lapse cluster backup /var/lib/lapse-backup --keep 14",
        .as = OPERATOR,
        .exit = -1,
    },
    NO_EXAMPLES,
};
const struct cli_command command_cluster_backup = {
    .name = "cluster backup",
    .is_stable = true,
    .operands = "FILE|DIR",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "back up the state of the running cluster to a file",
    .details = "The file contains the state at one revision, including every change that was acknowledged before the "
               "call. `lapsed inspect` verifies the file, and `lapsed restore` creates a cluster from it. With DIR, "
               "the file name contains the time of the backup. With -, the backup is written to standard output, and "
               "the nodes do not record it. If the file is complete but no node could record the backup, the exit "
               "code is 9.\n\n"
               "The backup contains all grants, policies and names, so protect it like the nodes' disks. It contains "
               "no audit records; use `lapse audit backup` for those. --timeout limits the wait for each part of the "
               "data. Requires the operator role.",
    .flags = backup_flags,
    .examples = backup_examples,
    .run = cmd_backup,
    .remote = true,
};
