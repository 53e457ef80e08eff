/* lapse audit query, export, verify, head and keys. */
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/bytes.h"
#include "base/clock.h"
#include "base/limits.h"
#include "client/audit/auditor/audit_archive.h"
#include "client/audit/auditor/audit_event.h"
#include "client/audit/auditor/audit_file.h"
#include "client/audit/auditor/audit_statements.h"
#include "client/audit/records/audit_export.h"
#include "client/cli/command.h"
#include "client/cli/output.h"
#include "client/cli/flags.h"
#include "client/audit/records/record_search.h"
#include "client/audit/records/record_source.h"
#include "client/audit/reports/exposure_trail.h"
#include "client/lib/api.h"

#define KEYS_POLL_INTERVAL_MS 200

/* --- Printing records --------------------------------------------------------------------------------------------- */

/* Prints the objects that the event concerns. */
static void print_about(FILE *out, const json_t *event)
{
    static const char *const paths[] = {"grant.id",
                                        "grant.subject",
                                        "grant.resource",
                                        "roles.member",
                                        "point.id",
                                        "lock.name",
                                        "policy.name",
                                        "eligibility.name",
                                        "campaign.name",
                                        "review.name",
                                        "session.point",
                                        "session.description",
                                        "bulk_revocation.reason",
                                        "grant.reason",
                                        "probe.target",
                                        "probe.finding",
                                        "use.grant_id",
                                        "use.subject",
                                        "use.resource",
                                        "standing.resource",
                                        "standing.problem",
                                        "leaver.name",
                                        "leaver.person",
                                        "leaver.state",
                                        "scim_client.name",
                                        "scim_resource.name",
                                        "account.name",
                                        "task.id",
                                        "task.agent",
                                        "task.reason",
                                        "changes.source",
                                        "changes.reason",
                                        "session.failure",
                                        "barrier.outcome"};
    for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++) {
        const char *text = audit_text(event, paths[i]);
        if (*text != '\0')
            output_escaped(out, "  %s", text);
    }
    if (audit_member(event, "use") != NULL)
        output_escaped(out, "  %" PRId64 " at %s", audit_number(event, "use.count"), audit_text(event, "use.point"));
    if (audit_member(event, "membership") != NULL)
        output_escaped(out, "  %s", audit_describe_membership(event, (char[AUDIT_MEMBERSHIP_SIZE]){0}));
    if (audit_member(event, "exposure") != NULL) {
        char text[EXPOSURE_TEXT_SIZE];
        json_t *exposure = exposure_of_event(event);
        output_escaped(out, "  %s", exposure_describe(exposure, text));
        json_decref(exposure);
    }
}

/* Returns the name of the event's type, or its number if this build does not support the type. */
static const char *type_of(const json_t *event, char number[32])
{
    if (json_is_string(audit_member(event, "type")))
        return audit_word(event, "type");
    snprintf(number, 32, "type %" PRId64, audit_number(event, "type"));
    return number;
}

static void print_record(void *arg, const struct lapse_audit_record *record)
{
    struct cli *cli = arg;
    struct lapse_error error;
    char clock[AUDIT_CLOCK_SIZE], number[32];
    json_t *event = audit_event_json(slice_of(record->event.data, record->event.len), NULL, &error);
    if (event == NULL) {
        output_escaped(stderr, "lapse: record %" PRIu64 ": %s\n", record->revision, error.message);
    } else if (cli_output(cli) == CLI_JSON) {
        output_json_line(cli->out, audit_record_line(record, event));
    } else if (cli_output(cli) == CLI_ID) {
        output_escaped(cli->out, "%s\n", audit_text(event, "grant.id"));
        json_decref(event);
    } else {
        output_escaped(cli->out, "%8" PRIu64 "  %-24s  %-21s ", record->revision,
                       audit_clock(audit_number(event, "time_ms"), clock), type_of(event, number));
        output_text(cli->out, *audit_text(event, "actor") == '\0' ? "(clock)" : audit_text(event, "actor"));
        print_about(cli->out, event);
        fputc('\n', cli->out);
        json_decref(event);
    }
}

/* --- query and tail ----------------------------------------------------------------------------------------------- */

#define TYPES_MAX 64

struct audit_terms {
    struct lapse_audit_filter filter;
    enum lapse_event_type types[TYPES_MAX];
};

/* Parses the filter flags. The result borrows from the command line. Returns an exit code. */
static int parse_filter(struct cli *cli, struct audit_terms *terms)
{
    char **names;
    size_t n = cli_list(cli, "type", &names);
    int code = CLI_OK;
    terms->filter = (struct lapse_audit_filter){.grant_id = cli_text(cli, "grant"),
                                                .subject = cli_text(cli, "subject"),
                                                .resource = cli_text(cli, "resource"),
                                                .actor = cli_text(cli, "actor"),
                                                .types = terms->types};
    for (size_t i = 0; i < n && code == CLI_OK; i++) {
        int type = audit_event_type(names[i]);
        if (type == 0)
            code = cli_usage_error(cli, "unknown event type \"%s\"; lapse-audit(5) lists the types, such as REVOKED",
                                   names[i]);
        else if (terms->filter.n_types == TYPES_MAX)
            code = cli_usage_error(cli, "--type accepts at most %d types", TYPES_MAX);
        else
            terms->types[terms->filter.n_types++] = (enum lapse_event_type)type;
    }
    cli_list_free(names, n);
    return code;
}

static int query_cluster(struct cli *cli, const struct lapse_audit_filter *filter, bool in_force, size_t left)
{
    char token[1024] = "";
    struct lapse_audit_query_args args = {
        .filter = *filter, .descending = cli_given(cli, "newest-first"), .in_force = in_force};
    args.filter.from_ms = cli_number(cli, "from");
    args.filter.to_ms = cli_number(cli, "to");
    while (left > 0 && !ferror(cli->out)) {
        struct lapse_audit_page page;
        struct lapse_error error;
        args.page_token = token;
        args.page_size = left < LIMIT_PAGE ? (uint32_t)left : LIMIT_PAGE;
        if (!lapse_is_ok(lapse_audit_query(cli->client, &args, cli->timeout_ms, &page, &error)))
            return cli_fail(&error);
        for (size_t i = 0; i < page.n_records; i++)
            print_record(cli, &page.records[i]);
        left -= page.n_records < left ? page.n_records : left;
        snprintf(token, sizeof token, "%s", page.next_page_token);
        lapse_audit_page_free(&page);
        if (*token == '\0')
            break;
    }
    return CLI_OK;
}

static int query_all(struct cli *cli, struct lapse_audit_filter *filter, bool in_force, size_t limit)
{
    struct cli_period period;
    if (cli_given(cli, "newest-first"))
        return cli_usage_error(
            cli,
            "--newest-first cannot be combined with --export, --archive or --keys, which read the oldest record first");
    int code = cli_period_parse(cli, &period);
    if (code != CLI_OK)
        return code;
    filter->from_ms = period.from_ms;
    filter->to_ms = period.to_ms == INT64_MAX ? 0 : period.to_ms;
    struct audit_source source;
    struct lapse_error error;
    lapse_result result = record_flags_parse(cli, &source, &error);
    if (lapse_is_ok(result))
        result = record_search(&source, filter, in_force, limit, print_record, cli, &error);
    record_flags_free(&source);
    return lapse_is_ok(result) ? CLI_OK : cli_fail_records(&error);
}

struct tail {
    struct cli *cli;
    uint64_t next; /* Revision of the next record to read. */
    int64_t left;  /* Records remaining under --limit; negative: no limit. */
};

static void tail_record(void *arg, const struct lapse_audit_record *record)
{
    struct tail *tail = arg;
    tail->next = record->revision + 1;
    if (tail->left == 0)
        return;
    tail->left -= tail->left > 0;
    print_record(tail->cli, record);
    fflush(tail->cli->out); /* Flush each record, because the user is following the log live. */
}

static void tail_head(void *arg, const struct lapse_signed_head *head)
{
    struct tail *tail = arg;
    if (cli_output(tail->cli) == CLI_JSON && tail->left != 0)
        output_json_line(tail->cli->out, audit_head_line(head));
    fflush(tail->cli->out);
}

/* Finds the first revision to follow. Without --from-revision, that is the revision after the newest record. */
static int tail_begin(struct cli *cli, uint64_t *next)
{
    struct lapse_audit_head newest;
    struct lapse_error error;
    if (cli_given(cli, "from-revision")) {
        *next = (uint64_t)cli_number(cli, "from-revision");
        return *next == 0 ? cli_usage_error(cli, "--from-revision must be at least 1") : CLI_OK;
    }
    if (!lapse_is_ok(lapse_audit_head(cli->client, NULL, cli->timeout_ms, &newest, &error)))
        return cli_fail(&error);
    *next = newest.head.revision + 1;
    lapse_audit_head_free(&newest);
    return CLI_OK;
}

/* Follows the audit log. When a call reaches its deadline, the next call resumes after the last record. With --limit
 * the calls are short, because a callback cannot cancel them. */
static int follow_records(struct cli *cli, const struct lapse_audit_filter *filter, int64_t limit)
{
    static const struct lapse_audit_callbacks callbacks = {tail_record, tail_head};
    struct tail tail = {.cli = cli, .left = limit};
    struct lapse_error error;
    int code = tail_begin(cli, &tail.next);
    while (code == CLI_OK && tail.left != 0 && !ferror(cli->out)) {
        struct lapse_audit_tail_args args = {.filter = *filter, .from_revision = tail.next};
        lapse_result result =
            lapse_audit_tail(cli->client, &args, tail.left > 0 ? 1000 : 3600000, &callbacks, &tail, &error);
        if (!lapse_is_ok(result) && result.code != LAPSE_DEADLINE_EXCEEDED)
            code = cli_fail(&error);
    }
    return code;
}

static int cmd_audit_query(struct cli *cli)
{
    static const char *const of_the_past[] = {"from", "to", "newest-first", "export", "archive", "keys", "stale"};
    struct audit_terms terms;
    const bool follows = cli_given(cli, "follow");
    const int64_t limit = cli_given(cli, "limit") ? cli_number(cli, "limit") : -1;
    for (size_t i = 0; follows && i < ARRAY_LEN(of_the_past); i++)
        if (cli_given(cli, of_the_past[i]))
            return cli_usage_error(cli,
                                   "--follow prints the cluster's records in order, and cannot be combined with --%s",
                                   of_the_past[i]);
    if (!follows && cli_given(cli, "from-revision"))
        return cli_usage_error(cli, "--from-revision requires --follow; to start at a time, use --from");
    int code = parse_filter(cli, &terms);
    if (code != CLI_OK)
        return code;
    if (follows)
        return follow_records(cli, &terms.filter, limit);
    const bool in_force = cli_given(cli, "resource") || cli_given(cli, "subject") || cli_given(cli, "grant");
    const size_t most = limit < 0 ? SIZE_MAX : (size_t)limit;
    return record_flags_given(cli) ? query_all(cli, &terms.filter, in_force, most)
                                   : query_cluster(cli, &terms.filter, in_force, most);
}

/* --- export ------------------------------------------------------------------------------------------------------- */

/* Writes a line without flushing, because there may be millions. main() reports a failed write. */
static void write_text(void *out, struct slice line)
{
    (void)fwrite(line.data, 1, line.len, out);
}

/* Sets the range of revisions to export. Returns an exit code. */
static int parse_range(struct cli *cli, const struct lapse_audit_head *newest, struct audit_export *export)
{
    struct lapse_error error;
    /* Lost records stay in the range, so that the verification of the export reports them. An explicit range must not
     * wait for older records that the node still lacks. */
    const bool uses_head = newest->n_lost > 0 || cli_given(cli, "from-revision");
    const uint64_t last = newest->head.revision;
    uint64_t first;
    if (!lapse_is_ok(record_source_oldest(cli->client, cli->timeout_ms, uses_head ? newest : NULL, &first, &error)))
        return cli_fail(&error);
    export->from = cli_given(cli, "from-revision") ? (uint64_t)cli_number(cli, "from-revision") : first;
    export->to = cli_given(cli, "to-revision") ? (uint64_t)cli_number(cli, "to-revision") : last;
    if (export->from >= first && export->from <= export->to && export->to <= last)
        return CLI_OK;
    return cli_usage_error(cli,
                           "the nodes have records %" PRIu64 " to %" PRIu64
                           "; --from-revision and --to-revision must be within that range, in ascending order",
                           first, last);
}

/* Prints the lost records that the export lacks, and returns true if there are any. */
static bool report_lost_records(const struct audit_export *export)
{
    bool is_incomplete = false;
    for (size_t i = 0; i < export->newest->n_lost; i++) {
        const struct lapse_revision_range *lost = &export->newest->lost[i];
        if (lost->last < export->from || lost->first > export->to)
            continue;
        is_incomplete = true;
        fprintf(stderr,
                "lapse: the export fails verification, because audit records %" PRIu64 " to %" PRIu64
                " are lost. To export only the later records, use --from-revision %" PRIu64 "\n",
                lost->first, lost->last, lost->last + 1);
    }
    return is_incomplete;
}

static int cmd_audit_export(struct cli *cli)
{
    struct lapse_audit_head newest;
    struct lapse_error error;
    uint64_t signed_to = 0;
    if (!lapse_is_ok(lapse_audit_head(cli->client, NULL, cli->timeout_ms, &newest, &error)))
        return cli_fail(&error);
    struct audit_export export = {.client = cli->client,
                                  .timeout_ms = cli->timeout_ms,
                                  .newest = &newest,
                                  .ocsf = strcmp(cli_text(cli, "format"), "ocsf") == 0,
                                  .omits_lost = true,
                                  .write = write_text,
                                  .arg = cli->out};
    int code = parse_range(cli, &newest, &export);
    if (code == CLI_OK && !lapse_is_ok(audit_export_write(&export, &signed_to, &error))) {
        code = cli_fail(&error);
    } else if (code == CLI_OK && report_lost_records(&export)) {
        code = CLI_INCOMPLETE;
    } else if (code == CLI_OK && signed_to < export.to && !export.ocsf) {
        fprintf(stderr, "lapse: no signed head covers the records after %" PRIu64 ", so they cannot be verified\n",
                signed_to);
        code = CLI_INCOMPLETE;
    }
    lapse_audit_head_free(&newest);
    return code;
}

/* --- verify ------------------------------------------------------------------------------------------------------- */

struct found {
    struct audit_verdict records;
    struct audit_statements_verdict statements;
    bool has_statements; /* --statements was given. */
};

struct expecting {
    struct audit_verify *verify;
    const char *path;
    uint32_t heads;
};

static lapse_result on_head_line(void *arg, const char *text, size_t len, struct lapse_error *error)
{
    struct expecting *expecting = arg;
    struct audit_line line;
    lapse_result result = audit_line_parse(text, len, &line, error);
    if (!lapse_is_ok(result))
        return result;
    expecting->heads += line.kind == AUDIT_LINE_HEAD;
    if (line.kind == AUDIT_LINE_HEAD)
        result = audit_verify_expect(expecting->verify, &line.head, expecting->path, error);
    else if (line.kind != AUDIT_LINE_KEY)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "not a signed head; \"lapse audit head\" prints one");
    audit_line_release(&line);
    return result;
}

static lapse_result expect_heads(const struct cli *cli, struct audit_verify *verify, struct lapse_error *error)
{
    char **paths;
    size_t n = cli_list(cli, "head", &paths);
    lapse_result result = lapse_ok();
    for (size_t i = 0; i < n && lapse_is_ok(result); i++) {
        struct expecting expecting = {verify, paths[i], 0};
        result = audit_file_read(paths[i], on_head_line, &expecting, error);
        /* A file that contains no signed head must not count as a passed check. */
        if (lapse_is_ok(result) && expecting.heads == 0)
            result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                                "there is no signed head in %s; \"lapse audit head\" prints one", paths[i]);
    }
    cli_list_free(paths, n);
    return result;
}

static json_t *verdict_json(const struct audit_verdict *v)
{
    return json_pack("{s:b, s:s, s:I, s:o, s:o, s:I, s:I, s:o, s:I, s:I, s:I, s:I, s:I}", "verified",
                     v->signed_to == v->last && v->records > 0, "cluster", v->cluster, "records",
                     (json_int_t)v->records, "first_revision", revision_json(v->first), "last_revision",
                     revision_json(v->last), "last_ms", (json_int_t)v->last_ms, "heads", (json_int_t)v->heads,
                     "signed_to", revision_json(v->signed_to), "signed_by", (json_int_t)v->signed_by, "signed_ms",
                     (json_int_t)v->signed_ms, "heads_from_elsewhere_met", (json_int_t)v->expected_met,
                     "heads_from_elsewhere_older", (json_int_t)v->expected_before, "records_of_a_newer_version",
                     (json_int_t)v->newer);
}

static void print_verdict(FILE *out, const struct audit_verdict *v)
{
    char clock[AUDIT_CLOCK_SIZE];
    output_escaped(out, "cluster %s", v->cluster);
    output_escaped(out,
                   ": records %" PRIu64 " to %" PRIu64 ", %" PRIu64 " in all, form one chain without a gap, up to %s\n",
                   v->first, v->last, v->records, audit_clock(v->last_ms, clock));
    if (v->signed_to > 0)
        output_escaped(out, "signed up to record %" PRIu64 " by node %" PRIu64 " at %s\n", v->signed_to, v->signed_by,
                       audit_clock(v->signed_ms, clock));
    if (v->signed_to < v->last)
        fprintf(out,
                "NOT SIGNED: records %" PRIu64 " to %" PRIu64 ": the creator of this file could have forged them\n",
                v->signed_to < v->first ? v->first : v->signed_to + 1, v->last);
    if (v->first > 1)
        fprintf(out, "the first record is %" PRIu64 "; earlier records are not in this file\n", v->first);
    if (v->expected_met + v->expected_before > 0)
        fprintf(out, "heads from --head: %" PRIu32 " matching, %" PRIu32 " older than the first record\n",
                v->expected_met, v->expected_before);
    if (v->newer > 0)
        fprintf(out,
                "records with fields that this version does not support: %" PRIu64
                ". Their bytes are verified, but their readable form is not\n",
                v->newer);
}

static void print_statements(FILE *out, const struct audit_statements_verdict *v)
{
    fprintf(out, "statements: %" PRIu64 " line%s of %" PRIu64 " session%s verified as unmodified\n", v->lines,
            v->lines == 1 ? "" : "s", v->sessions, v->sessions == 1 ? "" : "s");
    if (v->open > 0)
        fprintf(out,
                "NOT COVERED: sessions without an end record in the log: %" PRIu64
                ". Such a session is still open, or its proxy crashed\n",
                v->open);
    for (uint64_t i = 0; i < v->open && i < AUDIT_STATEMENTS_NAMED; i++)
        output_escaped(out, "  session %s\n", v->open_ids[i]);
    if (v->elsewhere > 0)
        fprintf(out,
                "sessions without a line in these files: %" PRIu64
                ". The statements of those sessions belong to another database or an older file, or were removed\n",
                v->elsewhere);
}

/* Reads the files of --statements. `*out` stays NULL without that flag. */
static lapse_result read_statements(const struct cli *cli, struct audit_statements **out, struct lapse_error *error)
{
    char **paths;
    size_t n = cli_list(cli, "statements", &paths);
    lapse_result result = lapse_ok();
    if (n > 0)
        *out = audit_statements_new();
    for (size_t i = 0; i < n && lapse_is_ok(result); i++)
        result = audit_statements_read(*out, paths[i], error);
    cli_list_free(paths, n);
    return result;
}

static lapse_result verify_all(const struct cli *cli, const struct audit_keys *keys, struct found *found,
                               struct lapse_error *error)
{
    struct audit_statements *statements = NULL;
    lapse_result result = read_statements(cli, &statements, error);
    struct audit_verify *verify =
        audit_verify_new(keys, statements == NULL ? NULL : audit_statements_compare, statements);
    if (lapse_is_ok(result))
        result = expect_heads(cli, verify, error);
    for (int i = 0; i < cli->n_operands && lapse_is_ok(result); i++)
        result = audit_archive_read(verify, cli->operands[i], error);
    if (lapse_is_ok(result))
        result = audit_verify_end(verify, &found->records, error);
    found->has_statements = statements != NULL;
    if (lapse_is_ok(result) && statements != NULL)
        result = audit_statements_end(statements, &found->statements, error);
    audit_verify_free(verify);
    audit_statements_free(statements);
    return result;
}

static json_t *statements_json(const struct audit_statements_verdict *v)
{
    json_t *ids = json_array();
    for (uint64_t i = 0; i < v->open && i < AUDIT_STATEMENTS_NAMED; i++)
        json_array_append_new(ids, json_string(v->open_ids[i]));
    return json_pack("{s:I, s:I, s:I, s:o, s:I}", "sessions", (json_int_t)v->sessions, "lines", (json_int_t)v->lines,
                     "not_covered", (json_int_t)v->open, "not_covered_sessions", ids, "elsewhere",
                     (json_int_t)v->elsewhere);
}

static void print_found(const struct cli *cli, const struct found *found)
{
    const struct audit_statements_verdict *v = &found->statements;
    json_t *json = cli_output(cli) == CLI_JSON ? verdict_json(&found->records) : NULL;
    if (json == NULL)
        print_verdict(cli->out, &found->records);
    if (found->has_statements && json == NULL)
        print_statements(cli->out, v);
    else if (found->has_statements)
        (void)json_object_set_new(json, "statements", statements_json(v));
    if (json != NULL)
        output_json_line(cli->out, json);
}

static int cmd_audit_verify(struct cli *cli)
{
    struct audit_source source;
    struct found found = {.has_statements = false};
    const struct audit_verdict *verdict = &found.records;
    struct lapse_error error;
    lapse_result result = record_flags_parse(cli, &source, &error);
    if (lapse_is_ok(result))
        result = verify_all(cli, source.keys, &found, &error);
    record_flags_free(&source);
    if (!lapse_is_ok(result)) {
        json_t *reason = json_string(error.message);
        if (reason == NULL) /* The JSON string could not be created, because the message quotes invalid UTF-8. */
            reason = json_string("the file is not valid text");
        if (error.code == LAPSE_DATA_LOSS && cli_output(cli) == CLI_JSON)
            output_json_line(cli->out, json_pack("{s:b, s:O}", "verified", false, "bad", reason));
        json_decref(reason);
        return cli_fail_records(&error);
    }
    print_found(cli, &found);
    bool covered = found.statements.open + found.statements.elsewhere == 0;
    return verdict->signed_to < verdict->last || verdict->records == 0 || !covered ? CLI_UNPROVEN : CLI_OK;
}

/* --- head and keys ------------------------------------------------------------------------------------------------ */

static int cmd_audit_head(struct cli *cli)
{
    struct lapse_audit_head newest;
    struct lapse_error error;
    if (!lapse_is_ok(lapse_audit_head(cli->client, NULL, cli->timeout_ms, &newest, &error)))
        return cli_fail(&error);
    output_json_line(cli->out, audit_head_line(&newest.head));
    lapse_audit_head_free(&newest);
    return CLI_OK;
}

/* Returns the first member of the cluster whose key `newest` lacks, or NULL. */
static const struct lapse_node_status *find_node_without_key(const struct lapse_cluster_status *status,
                                                             const struct lapse_audit_head *newest)
{
    for (const struct lapse_node_status *node = status->nodes; node < status->nodes + status->n_nodes; node++) {
        bool has_key = false;
        for (size_t i = 0; i < newest->n_keys; i++)
            has_key |= newest->keys[i].node_id == node->id;
        if (!has_key)
            return node;
    }
    return NULL;
}

/* Reads the keys until they include those of all members, or the command's timeout has passed. A node learns another
 * node's key from its signed heads, which it receives every few seconds. On success, the caller releases `newest`. */
static lapse_result await_keys(struct cli *cli, const struct lapse_cluster_status *status,
                               struct lapse_audit_head *newest, struct lapse_error *error)
{
    for (const int64_t deadline_ms = clock_boot_ms() + cli->timeout_ms;; (void)usleep(KEYS_POLL_INTERVAL_MS * 1000)) {
        const lapse_result result = lapse_audit_head(cli->client, NULL, cli->timeout_ms, newest, error);
        if (!lapse_is_ok(result) || find_node_without_key(status, newest) == NULL || clock_boot_ms() >= deadline_ms)
            return result;
        lapse_audit_head_free(newest);
    }
}

static int print_keys(struct cli *cli, const struct lapse_cluster_status *status)
{
    struct lapse_audit_head newest;
    struct lapse_error error;
    if (!lapse_is_ok(await_keys(cli, status, &newest, &error)))
        return cli_fail(&error);
    for (size_t i = 0; i < newest.n_keys; i++)
        output_json_line(cli->out, audit_key_line(&newest.keys[i]));
    const struct lapse_node_status *omitted = find_node_without_key(status, &newest);
    lapse_audit_head_free(&newest);
    if (omitted == NULL)
        return CLI_OK;
    fprintf(stderr,
            "lapse: the list of keys is incomplete, because the responding node has not received the key of node "
            "%" PRIu64 ". Run the command again when `lapse cluster status` shows that node as healthy\n",
            omitted->id);
    return CLI_INCOMPLETE;
}

static int cmd_audit_keys(struct cli *cli)
{
    struct lapse_cluster_status status;
    struct lapse_error error;
    if (!lapse_is_ok(lapse_cluster_status(cli->client, NULL, cli->timeout_ms, &status, &error)))
        return cli_fail(&error);
    const int code = print_keys(cli, &status);
    lapse_cluster_status_free(&status);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

/* clang-format off */
#define RECORD_FLAGS \
    {.name = "grant", .value = GRANT_ID, .kind = CLI_TEXT, .help = "only records about this grant"}, \
    {.name = "subject", .value = "PRINCIPAL", .kind = CLI_TEXT, .help = "only records about grants of this subject"}, \
    {.name = "resource", .value = "RESOURCE", .kind = CLI_TEXT, \
     .help = "only records about this resource; a path that ends in /* selects everything below it"}, \
    {.name = "actor", .value = "PRINCIPAL", .kind = CLI_TEXT, .help = "only actions of this principal"}, \
    {.name = "type", .value = "TYPE,...", .kind = CLI_LIST, \
     .help = "only events of these types, for example REVOKED,LOCKED"}
/* clang-format on */
static const struct cli_flag audit_query_flags[] = {
    RECORD_FLAGS,
    {.name = "from", .value = "TIME", .kind = CLI_TIME_PAST, .help = "only records at or after this time"},
    {.name = "to", .value = "TIME", .kind = CLI_TIME_PAST, .help = "only records before this time"},
    {.name = "newest-first", .kind = CLI_SWITCH, .help = "print the newest record first"},
    {.name = "limit", .value = "N", .kind = CLI_NUMBER, .help = "stop after this many records (default: no limit)"},
    {
        .name = "follow",
        .kind = CLI_SWITCH,
        .help = "print records as they are written, until interrupted; --output json also prints signed heads",
    },
    {
        .name = "from-revision",
        .value = "REVISION",
        .kind = CLI_NUMBER,
        .help = "with --follow, start at this record (default: the next new record)",
    },
    EXPORT_FLAG,
    ARCHIVE_FLAG,
    KEYS_FLAG,
    END,
};
EXAMPLES(audit_query_examples) = {
    {
        .what = "show revocations and locks, newest first",
        .text = "lapse audit query --type REVOKED,LOCKED --newest-first --limit 20",
        .as = OPERATOR,
        .grant = "REVOKED",
    },
    {
        .what = "show all records about one grant, as JSON",
        .text = "lapse audit query --grant $GRANT --output json",
        .as = OPERATOR,
        .grant = "ACTIVE",
    },
    {
        .what = "follow the log from the first record, and exit after three records",
        .text = "lapse audit query --follow --from-revision 1 --limit 3",
        .as = OPERATOR,
    },
    NO_EXAMPLES,
};
const struct cli_command command_audit_query = {
    .name = "audit query",
    .is_stable = true,
    .operands = "",
    .summary = "print audit records, or follow them as they are written",
    .details = "A record must match all the given flags. If you combine --from with --resource, --subject or --grant, "
               "the output starts with the ACTIVATED records of the grants that were active at that time. Auditors "
               "and operators see all records. Other users see the records of grants that they requested, are the "
               "subject of or are responsible for; with --grant, they also see the grant's sessions. lapse-audit(5) "
               "lists the event types.",
    .flags = audit_query_flags,
    .examples = audit_query_examples,
    .run = cmd_audit_query,
    .remote = true,
    .offline = "export",
    .reads = true,
};

EXAMPLES(audit_head_examples) = {
    {
        .what = "save a head, to prove later that no record was lost",
        .text = "lapse audit head >head.json",
        .as = OPERATOR,
        .grant = "ACTIVE",
    },
    NO_EXAMPLES,
};
const struct cli_command command_audit_head = {
    .name = "audit head",
    .is_stable = true,
    .operands = "",
    .summary = "print the audit log's signed head (its latest hash), to store elsewhere",
    .details = "A node signs the current head of the log for this call. `lapse audit verify --head` can later use it "
               "to detect lost or modified records.",
    .examples = audit_head_examples,
    .run = cmd_audit_head,
    .remote = true,
    .reads = true,
};

EXAMPLES(audit_keys_examples) = {
    {.what = "save the keys when the cluster is set up", .text = "lapse audit keys >keys.json", .as = OPERATOR},
    NO_EXAMPLES,
};
const struct cli_command command_audit_keys = {
    .name = "audit keys",
    .is_stable = true,
    .operands = "",
    .summary = "print the nodes' public keys",
    .details =
        "Fetch the keys early, while you trust the cluster, and store them safely. All later verification "
        "depends on them. Each new node has its own key, so fetch the keys again after you add or replace a node. "
        "Keep the earlier keys, because a new node does not list the nodes that left before it joined. The "
        "command waits for the key of each current node. After its timeout, it prints the other keys and exits with 9.",
    .examples = audit_keys_examples,
    .run = cmd_audit_keys,
    .remote = true,
    .reads = true,
};

static const struct cli_flag audit_export_flags[] = {
    {
        .name = "from-revision",
        .value = "REVISION",
        .kind = CLI_NUMBER,
        .help = "start at this record (default: the oldest record on the nodes)",
    },
    {
        .name = "to-revision",
        .value = "REVISION",
        .kind = CLI_NUMBER,
        .help = "stop at this record (default: the newest record)",
    },
    {
        .name = "format",
        .value = "FORMAT",
        .kind = CLI_CHOICE,
        .choices = "lapse ocsf",
        .fallback = "lapse",
        .help = "the output format; ocsf is for a SIEM, and only the default format can be verified",
    },
    END,
};
EXAMPLES(audit_export_examples) = {
    {
        .what = "export all records for an auditor",
        .text = "lapse audit export >audit.jsonl",
        .as = OPERATOR,
        .grant = "REVOKED",
    },
    {
        .what = "export all records for a SIEM",
        .text = "lapse audit export --format ocsf >ocsf.jsonl",
        .as = OPERATOR,
        .grant = "REVOKED",
    },
    NO_EXAMPLES,
};
const struct cli_command command_audit_export = {
    .name = "audit export",
    .is_stable = true,
    .operands = "",
    .summary = "print all records with their hashes and signed heads",
    .details = "Prints one JSON object per line, as described in lapse-audit(5). The last line is a head that a node "
               "has signed for this call. The exit code is 9 if no signed head covers the last records.",
    .flags = audit_export_flags,
    .examples = audit_export_examples,
    .run = cmd_audit_export,
    .remote = true,
    .reads = true,
};

static const struct cli_flag audit_verify_flags[] = {
    {
        .name = "keys",
        .value = "FILE|DIR",
        .kind = CLI_LIST,
        .required = true,
        .help = "the nodes' public keys, as printed by `lapse audit keys`; may be repeated",
    },
    {
        .name = "head",
        .value = "FILE",
        .kind = CLI_LIST,
        .help = "a file of signed heads that you stored earlier; the export must contain the records that they cover; "
                "may be repeated",
    },
    {
        .name = "statements",
        .value = "FILE",
        .kind = CLI_LIST,
        .help = "a database proxy's statement log, which is read after its rotated files FILE.YYYYMMDDhhmmss; each "
                "session's lines must match the hash in its end record; repeat for other files, oldest first",
    },
    END,
};
EXAMPLES(audit_verify_examples) = {
    {
        .what = "verify offline that no record was modified, removed or added, and that the log was not truncated",
        .text = "lapse audit verify audit.jsonl --keys keys.json --head head.json",
        .as = "",
    },
    NO_EXAMPLES,
};
const struct cli_command command_audit_verify = {
    .name = "audit verify",
    .is_stable = true,
    .operands = "FILE|DIR...",
    .operands_min = 1,
    .operands_max = CLI_OPERANDS_MAX,
    .summary = "verify exports and archives, offline",
    .details = "The command requires only the public keys, not a cluster, and reports the first invalid record. "
               "Exports may be compressed with gzip, and - reads standard input. DIR is an archive written by `lapse "
               "audit archive`. Several files are verified as one chain; list the oldest first.\n\n"
               "The exit code is 0 if all records form one chain whose last record is covered by a node's signature. "
               "It is 11 if a record was modified, removed, moved or added, or the log was truncated. It is 12 if no "
               "error was found, but the last records are unsigned, or some statements belong to a session without an "
               "end record. It is also 12 if a session has no lines in the given statement logs, although they may "
               "have been removed.",
    .flags = audit_verify_flags,
    .examples = audit_verify_examples,
    .run = cmd_audit_verify,
};
