/* lapse audit archive: stores records for years, in files that can each be verified separately.
 *
 *   existing files --verified--> next records --written to a temporary file, synced, read back--> renamed --> ...
 *
 * One verifier reads both the existing and the new files, so they form one chain. A file gets its final name once it is
 * complete and a node has signed its last record. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zlib.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/limits.h"
#include "base/replace_file.h"
#include "client/audit/auditor/audit_archive.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/records/audit_export.h"
#include "client/audit/records/record_source.h"
#include "client/cli/command.h"
#include "client/cli/output.h"
#include "client/cli/flags.h"
#include "client/lib/api.h"

/* Each file holds the records of one audit segment, so that the nodes can delete that segment. */
_Static_assert(LIMIT_AUDIT_SEGMENT == 65536, "the default of --records, below");

#define PATH_SIZE 4096

struct archiving {
    struct cli *cli;
    const char *directory;
    int fd; /* Descriptor of the archive directory, which is locked. */
    struct lapse_audit_head newest;
    struct audit_source source;  /* Provides the nodes' public keys for verifying signatures. */
    struct audit_verify *verify; /* Verifies all files in the directory. */
    struct audit_verdict verdict;
    uint64_t written;
};

/* ---- The directory */

static lapse_result open_directory(struct archiving *archiving, struct lapse_error *error)
{
    const char *directory = archiving->directory;
    if (mkdir(directory, 0750) != 0 && errno != EEXIST)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "cannot create %s: %s", directory, strerror(errno));
    archiving->fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (archiving->fd < 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "cannot open %s: %s", directory, strerror(errno));
    if (flock(archiving->fd, LOCK_EX | LOCK_NB) != 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "another `lapse audit archive` is writing to %s; wait until it finishes", directory);
    return lapse_ok();
}

/* Verifies the whole archive on each run, so that a damaged file is found while the cluster may still have its
 * records. */
static lapse_result verify_existing(struct archiving *archiving, struct lapse_error *error)
{
    const struct lapse_signed_head *head = &archiving->newest.head;
    archiving->verify = audit_verify_new(archiving->source.keys, NULL, NULL);
    audit_verify_expect_cluster(archiving->verify, head->cluster, head->epoch);
    lapse_result result = audit_archive_read(archiving->verify, archiving->directory, error);
    if (result.code == LAPSE_NOT_FOUND)
        return lapse_ok();
    if (lapse_is_ok(result))
        result = audit_source_behind(archiving->verify, head, error);
    return lapse_is_ok(result) ? audit_verify_end(archiving->verify, &archiving->verdict, error) : result;
}

/* ---- One file */

struct output {
    gzFile file;
    int cause; /* errno of the first failure; 0: none. */
};

static void write_text(void *arg, struct slice line)
{
    struct output *output = arg;
    if (output->cause == 0 && gzwrite(output->file, line.data, (unsigned)line.len) != (int)line.len)
        output->cause = errno != 0 ? errno : EIO;
}

static lapse_result finish_output(struct output *output, const char *directory, struct lapse_error *error)
{
    if (gzclose_w(output->file) != Z_OK && output->cause == 0)
        output->cause = errno;
    return output->cause == 0
               ? lapse_ok()
               : lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write to %s: %s", directory, strerror(output->cause));
}

static lapse_result write_records(struct archiving *archiving, int fd, uint64_t from, uint64_t to,
                                  struct lapse_error *error)
{
    struct output output = {.file = gzdopen(dup(fd), "wb")};
    uint8_t hash[LAPSE_AUDIT_HASH_BYTES];
    uint64_t signed_to = 0;
    CHECK(output.file != NULL);
    (void)audit_verify_position(archiving->verify, hash);
    const struct audit_export export = {.client = archiving->cli->client,
                                        .timeout_ms = archiving->cli->timeout_ms,
                                        .newest = &archiving->newest,
                                        .from = from,
                                        .to = to,
                                        .previous = archiving->verdict.records > 0 ? hash : NULL,
                                        .write = write_text,
                                        .arg = &output};
    struct lapse_error other;
    lapse_result result = audit_export_write(&export, &signed_to, error);
    lapse_result finished = finish_output(&output, archiving->directory, lapse_is_ok(result) ? error : &other);
    if (!lapse_is_ok(result) || !lapse_is_ok(finished))
        return lapse_is_ok(result) ? finished : result;
    if (signed_to < to)
        return lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "the node did not send a signed head for record %" PRIu64 "; retry with another node in --endpoints", to);
    return result;
}

/* Writes one file. It is renamed only after it has been read back and verified, so a file with an archive name is
 * complete. */
static lapse_result write_file(struct archiving *archiving, uint64_t from, uint64_t to, struct lapse_error *error)
{
    char name[AUDIT_ARCHIVE_NAME_SIZE], path[PATH_SIZE], fresh[PATH_SIZE];
    audit_archive_name(from, to, name);
    (void)snprintf(path, sizeof path, "%s/%s", archiving->directory, name);
    (void)snprintf(fresh, sizeof fresh, "%s/unfinished", archiving->directory);
    int fd = open(fresh, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0640);
    if (fd < 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "cannot write %s: %s", fresh, strerror(errno));
    lapse_result result = write_records(archiving, fd, from, to, error);
    if (lapse_is_ok(result))
        result = audit_archive_read(archiving->verify, fresh, error);
    if (lapse_is_ok(result))
        result = audit_verify_end(archiving->verify, &archiving->verdict, error);
    if (lapse_is_ok(result) && !replace_file_commit(fd, fresh, path))
        result = lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write %s: %s", path, strerror(errno));
    (void)close(fd); /* The file has been synced, so an error from close can be ignored. */
    if (!lapse_is_ok(result))
        (void)unlink(fresh);
    return result;
}

/* --- Selecting records -------------------------------------------------------------------------------------------- */

static void read_record_time(void *arg, const struct lapse_audit_record *record)
{
    json_t *event = audit_event_json(slice_of(record->event.data, record->event.len), NULL, NULL);
    if (event != NULL)
        *(int64_t *)arg = audit_number(event, "time_ms");
    json_decref(event);
}

/* Finds the first record to write: the record after the archive's last, or else the first that the nodes still have. */
static lapse_result find_begin(const struct archiving *archiving, uint64_t *from, struct lapse_error *error)
{
    struct record_range kept = {0};
    lapse_result result = record_source_first(archiving->cli->client, archiving->cli->timeout_ms, &kept, error);
    if (!lapse_is_ok(result))
        return result;
    *from = archiving->verdict.records == 0 ? kept.first : archiving->verdict.last + 1;
    if (kept.first > *from)
        return lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "%s ends with record %" PRIu64 ", but the nodes' oldest record is %" PRIu64
            "; copy the missing records from another archive, or start a new archive in another directory",
            archiving->directory, *from - 1, kept.first);
    return result;
}

/* Writes all complete files up to --before. Each file ends at a boundary of the nodes' audit segments, even if the
 * first file starts within a segment. */
static lapse_result write_due(struct archiving *archiving, struct lapse_error *error)
{
    static const struct lapse_audit_callbacks callbacks = {read_record_time, NULL};
    struct cli *cli = archiving->cli;
    const struct lapse_signed_head *newest = &archiving->newest.head;
    const uint64_t records = (uint64_t)cli_number(cli, "records");
    int64_t before_ms = cli_number(cli, "before");
    before_ms = before_ms < 0 ? newest->time_ms + before_ms : before_ms == 0 ? INT64_MAX : before_ms;
    uint64_t from = 0;
    lapse_result result = find_begin(archiving, &from, error);
    while (lapse_is_ok(result)) {
        char name[AUDIT_ARCHIVE_NAME_SIZE], clock[AUDIT_CLOCK_SIZE];
        const uint64_t to = (from - 1) / records * records + records;
        const struct lapse_audit_tail_args last = {.from_revision = to, .to_revision = to};
        int64_t last_ms = INT64_MAX;
        if (to > newest->revision)
            break;
        result = lapse_audit_tail(cli->client, &last, cli->timeout_ms, &callbacks, &last_ms, error);
        if (lapse_is_ok(result) && last_ms >= before_ms)
            break;
        if (lapse_is_ok(result))
            result = write_file(archiving, from, to, error);
        if (!lapse_is_ok(result))
            break;
        archiving->written++;
        if (cli_output(cli) != CLI_JSON)
            fprintf(cli->out, "%s  up to %s\n", audit_archive_name(from, to, name),
                    audit_clock(archiving->verdict.last_ms, clock));
        fflush(cli->out);
        from = to + 1;
    }
    return result;
}

/* --- Output ------------------------------------------------------------------------------------------------------- */

static void print_outcome(const struct archiving *archiving)
{
    const struct audit_verdict *v = &archiving->verdict;
    FILE *out = archiving->cli->out;
    char clock[AUDIT_CLOCK_SIZE];
    if (cli_output(archiving->cli) == CLI_JSON) {
        output_json_line(out, json_pack("{s:I, s:I, s:I, s:I, s:I}", "files_written", (json_int_t)archiving->written,
                                        "first_revision", (json_int_t)v->first, "last_revision", (json_int_t)v->last,
                                        "last_ms", (json_int_t)v->last_ms, "signed_by", (json_int_t)v->signed_by));
        return;
    }
    if (v->records == 0)
        fprintf(out,
                "nothing to archive yet: a file requires %" PRId64
                " records, and all of them must be older than --before\n",
                cli_number(archiving->cli, "records"));
    else
        fprintf(out, "%s is complete: records %" PRIu64 " to %" PRIu64 ", up to %s\n", archiving->directory, v->first,
                v->last, audit_clock(v->last_ms, clock));
}

static int cmd_audit_archive(struct cli *cli)
{
    struct archiving archiving = {.cli = cli, .directory = cli_text(cli, "out"), .fd = -1};
    struct lapse_error error;
    if (cli_number(cli, "records") == 0)
        return cli_usage_error(cli, "--records must be at least 1");
    lapse_result result = lapse_audit_head(cli->client, NULL, cli->timeout_ms, &archiving.newest, &error);
    if (lapse_is_ok(result))
        result = open_directory(&archiving, &error);
    if (lapse_is_ok(result))
        result = record_flags_parse(cli, &archiving.source, &error);
    if (lapse_is_ok(result) && archiving.source.keys == NULL)
        archiving.source.keys = audit_keys_of_nodes(&archiving.newest);
    if (lapse_is_ok(result))
        result = verify_existing(&archiving, &error);
    if (lapse_is_ok(result))
        result = write_due(&archiving, &error);
    if (lapse_is_ok(result))
        print_outcome(&archiving);
    audit_verify_free(archiving.verify);
    record_flags_free(&archiving.source);
    lapse_audit_head_free(&archiving.newest);
    if (archiving.fd >= 0)
        (void)close(archiving.fd);
    return lapse_is_ok(result) ? CLI_OK : cli_fail_records(&error);
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag audit_archive_flags[] = {
    {
        .name = "out",
        .value = "DIR",
        .kind = CLI_DIRECTORY,
        .required = true,
        .help = "the archive's directory, which is created if it does not exist",
    },
    {
        .name = "before",
        .value = "TIME",
        .kind = CLI_TIME_PAST,
        .help = "write only files whose records are all older than this time (default: every full file)",
    },
    {
        .name = "records",
        .value = "N",
        .kind = CLI_NUMBER,
        .fallback = "65536",
        .help = "the number of records per file; use fewer for a cluster with little activity",
    },
    KEYS_FLAG,
    END,
};
EXAMPLES(audit_archive_examples) = {
    {
        .what = "in a nightly job, archive the records that are older than a day",
        .text = "lapse audit archive --before -1d --out audit-archive",
        .as = OPERATOR,
        .grant = "REVOKED",
    },
    NO_EXAMPLES,
};
const struct cli_command command_audit_archive = {
    .name = "audit archive",
    .operands = "",
    .summary = "archive audit records in compressed files that can be verified individually",
    .details = "Writes the records that are not archived yet to gzip files of --records records each, in the format "
               "of `lapse audit export`. A file gets its final name only after it has been written, read back and "
               "verified. An interrupted run resumes where it stopped. Every run also verifies the existing files.\n\n"
               "`lapse audit verify` and --export accept an archive directory in place of an export. With --archive, "
               "`lapse evidence` and `lapse report` read the archive and then the cluster's later records.",
    .flags = audit_archive_flags,
    .examples = audit_archive_examples,
    .run = cmd_audit_archive,
    .remote = true,
};
