#include "client/cli/flags.h"

#include <stdlib.h>
#include <string.h>

#include "client/cli/command.h"

void cli_filter_parse(const struct cli *cli, struct cli_filter *out)
{
    char **names;
    size_t n = cli_list(cli, "state", &names);
    bool taken[LAPSE_STATE_TIMED_OUT + 1] = {false};
    out->filter = (struct lapse_filter){.subject = cli_text(cli, "subject"),
                                        .resource = cli_text(cli, "resource"),
                                        .requester = cli_text(cli, "requester"),
                                        .approver = cli_text(cli, "approver"),
                                        .ticket = cli_text(cli, "ticket"),
                                        .policy = cli_text(cli, "policy"),
                                        .parent = cli_text(cli, "parent"),
                                        .task_id = cli_text(cli, "task-id"),
                                        .policy_version = (uint64_t)cli_number(cli, "policy-version"),
                                        .binding = cli_text(cli, "binding"),
                                        .label = cli_text(cli, "label"),
                                        .person = cli_text(cli, "person"),
                                        .responsible = cli_text(cli, "responsible"),
                                        .states = out->states};
    for (size_t i = 0; i < n; i++)
        for (int state = LAPSE_STATE_PENDING; state <= LAPSE_STATE_TIMED_OUT; state++)
            if (!taken[state] && strcasecmp(lapse_grant_state_name((enum lapse_grant_state)state), names[i]) == 0) {
                taken[state] = true;
                out->states[out->filter.n_states++] = (enum lapse_grant_state)state;
            }
    cli_list_free(names, n);
}

int cli_period_parse(struct cli *cli, struct cli_period *period)
{
    int64_t from_ms = cli_number(cli, "from"), to_ms = cli_number(cli, "to"), now_ms = 0;
    if ((from_ms < 0 || to_ms < 0) && cli_given(cli, "export"))
        return cli_usage_error(cli,
                               "with --export, --from and --to must be absolute times, such as 2026-01-31T18:00:00Z");
    if (from_ms < 0 || to_ms < 0) {
        struct lapse_audit_head newest;
        struct lapse_error error;
        if (!lapse_is_ok(lapse_audit_head(cli->client, NULL, cli->timeout_ms, &newest, &error)))
            return cli_fail(&error);
        now_ms = newest.head.time_ms;
        lapse_audit_head_free(&newest);
    }
    from_ms = from_ms < 0 ? now_ms + from_ms : from_ms;
    to_ms = to_ms == 0 ? INT64_MAX : to_ms < 0 ? now_ms + to_ms : to_ms;
    if (to_ms <= from_ms)
        return cli_usage_error(cli, "--to must be later than --from");
    *period = (struct cli_period){from_ms, to_ms};
    return CLI_OK;
}

lapse_result record_flags_parse(const struct cli *cli, struct audit_source *source, struct lapse_error *error)
{
    char **exports, **keys;
    size_t n_exports = cli_list(cli, "export", &exports), n_keys = cli_list(cli, "keys", &keys);
    lapse_result result = lapse_ok();
    *source = (struct audit_source){.client = cli_given(cli, "export") ? NULL : cli->client,
                                    .timeout_ms = cli->timeout_ms,
                                    .keys = n_keys == 0 ? NULL : audit_keys_new()};
    source->n_files = cli_list(cli, "archive", &source->files);
    source->files = mem_realloc(source->files, (source->n_files + n_exports + 1) * sizeof *exports);
    for (size_t i = 0; i < n_exports; i++)
        source->files[source->n_files++] = exports[i];
    free(exports);
    for (size_t i = 0; i < n_keys && lapse_is_ok(result); i++)
        result = audit_keys_load(source->keys, keys[i], error);
    cli_list_free(keys, n_keys);
    if (lapse_is_ok(result) && n_keys > 0 && audit_keys_count(source->keys) == 0)
        result =
            lapse_fail(error, LAPSE_NOT_FOUND, "no public keys found in %s; create the file with \"lapse audit keys\"",
                       cli_text(cli, "keys"));
    return result;
}

void record_flags_free(struct audit_source *source)
{
    cli_list_free(source->files, source->n_files);
    audit_keys_free(source->keys);
}

bool record_flags_given(const struct cli *cli)
{
    return cli_given(cli, "export") || cli_given(cli, "archive") || cli_given(cli, "keys");
}

enum lapse_wait cli_wait(const struct cli *cli)
{
    const char *level = cli_text(cli, "until");
    if (strcmp(level, "committed") == 0)
        return LAPSE_WAIT_COMMITTED;
    return strcmp(level, "received") == 0 ? LAPSE_WAIT_RECEIVED : LAPSE_WAIT_ENFORCED;
}

const struct cli_flag period_report_flags[] = {
    {
        .name = "from",
        .value = "TIME",
        .kind = CLI_TIME_PAST,
        .help = "the start of the period (default: the first record)",
    },
    {.name = "to", .value = "TIME", .kind = CLI_TIME_PAST, .help = "the end of the period (default: the last record)"},
    DOCUMENT_FLAG,
    EXPORT_FLAG,
    ARCHIVE_FLAG,
    KEYS_FLAG,
    END,
};
