/* lapse logins and logout, and the flags and help of lapse login, whose code is in client/cli/login_main.c. */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/limits.h"
#include "client/cli/command.h"
#include "client/cli/flags.h"
#include "client/cli/lists.h"
#include "client/cli/nobody.h"
#include "client/cli/outcome.h"
#include "client/cli/output.h"
#include "client/lib/text/value.h"
#include "client/rpc.h"

/* ---- logout */

struct ending {
    struct cli *cli;
    unsigned n;
    uint64_t *barriers; /* One for each of the `n` logins. */
};

static lapse_result end_login(void *arg, const void *item, int64_t now_ms, struct lapse_error *error)
{
    struct ending *ending = arg;
    struct cli *cli = ending->cli;
    const struct lapse_login *login = item;
    const struct lapse_log_out_args args = {
        .login = login->name, .reason = cli_text(cli, "reason"), .wait = LAPSE_WAIT_COMMITTED};
    struct lapse_change done;
    (void)now_ms;
    if (strcmp(login->issuer, cli_text(cli, "issuer")) != 0)
        return lapse_ok();
    lapse_result result = lapse_log_out(cli->client, &args, cli->timeout_ms, &done, error);
    if (lapse_is_ok(result)) {
        ending->barriers = mem_realloc(ending->barriers, (ending->n + 1) * sizeof *ending->barriers);
        ending->barriers[ending->n++] = done.barrier.id;
        lapse_change_free(&done);
    }
    return result.code == LAPSE_NOT_FOUND ? lapse_ok() : result; /* The login has just ended. */
}

/* Ends all logins of an issuer. There may be thousands, so they end one at a time and do not delay other changes. */
static int log_out_issuer(struct cli *cli)
{
    const struct lapse_list_objects_args args = {.page_size = LIMIT_PAGE, .page_token = cli->page_token};
    struct ending ending = {.cli = cli};
    struct lapse_error error;
    if (cli->n_operands > 0)
        return cli_usage_error(cli, "give a principal or --issuer, not both");
    if (!lapse_is_ok(cli_list_each(cli, &cli_logins, &args, end_login, &ending, &error))) {
        free(ending.barriers);
        return cli_fail(&error);
    }
    if (ending.n == 0) { /* Without a barrier, nothing shows that the sessions of earlier logins are closed. */
        (void)lapse_fail(&error, LAPSE_NOT_FOUND,
                         "issuer %s has no logins; `lapse exposures` lists the sessions that may still be open",
                         cli_text(cli, "issuer"));
        return cli_fail(&error);
    }
    if (cli_output(cli) == CLI_JSON)
        output_json_line(cli->out, json_pack("{s:s, s:i}", "issuer", cli_text(cli, "issuer"), "logins", (int)ending.n));
    else
        fprintf(cli->out, "%u login%s by %s ended\n", ending.n, ending.n == 1 ? "" : "s", cli_text(cli, "issuer"));
    int code = CLI_OK;
    for (unsigned i = 0; i < ending.n && cli_wait(cli) == LAPSE_WAIT_ENFORCED && code != CLI_UNAVAILABLE; i++)
        if (ending.barriers[i] != 0)
            code = outcome_worst(code, outcome_of_barrier(cli, ending.barriers[i]));
    free(ending.barriers);
    return code;
}

static int cmd_logout(struct cli *cli)
{
    char target[CLI_TARGET_SIZE] = "";
    struct lapse_log_out_args args = {.request_id = cli_text(cli, "request-id"),
                                      .subject = target,
                                      .reason = cli_text(cli, "reason"),
                                      .wait = cli_wait(cli)};
    struct lapse_change done;
    struct lapse_error error;
    struct outcome outcome;
    int code = outcome_begin(&outcome, cli, &args.request_id);
    if (code != CLI_OK)
        return code;
    if (cli_given(cli, "issuer"))
        return log_out_issuer(cli);
    if (cli->n_operands == 0) {
        if (!lapse_is_ok(cli_own_name(cli, target, &error)))
            return cli_fail(&error);
    } else {
        code = nobody_check(cli, LAPSE_LOCK_SUBJECT, cli->operands[0], target);
        if (code != CLI_OK)
            return code;
    }
    lapse_result result;
    do
        result = lapse_log_out(cli->client, &args, cli->timeout_ms, &done, &error);
    while (outcome_retries(&outcome, result, &error, &args.wait));
    if (!lapse_is_ok(result))
        return cli_fail(&error);
    if (cli_output(cli) == CLI_TABLE)
        fputs("Note: sudo and ssh don't look at logins; `lapse lock subject` denies there, too.\n", stderr);
    return outcome_report_change(&outcome, target, "is logged out", &done);
}

/* ---- logins */

static void add_login(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_login *login = item;
    char since[96], until[96], groups[512];
    value_format_time(login->started_ms, now_ms, since, sizeof since);
    value_format_time(login->until_ms, now_ms, until, sizeof until);
    output_join(login->groups, login->n_groups, " ", groups, sizeof groups);
    output_table_texts(table, login->subject, since, until, login->issuer, groups, NULL);
}

static int cmd_logins(struct cli *cli)
{
    static const char *const titles[] = {"WHO", "SINCE", "UNTIL", "ISSUER", "GROUPS"};
    const struct lapse_list_objects_args args = {.page_size = LIMIT_PAGE, .page_token = cli->page_token};
    return cli_list_print(cli, &cli_logins, &args, &(struct cli_table){5, titles, add_login, "Nobody is logged in."});
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

/* clang-format off */
static const struct cli_flag login_flags[] = {
    {.name = "issuer", .value = "NAME", .kind = CLI_TEXT, .help = "the issuer, if the cluster has several; otherwise the one that you used last"},
    {.name = "token-file", .value = "FILE", .kind = CLI_TEXT, .help = "for workloads: the identity token from a CI system or Kubernetes; - reads it from standard input"},
    {.name = "device", .kind = CLI_SWITCH, .help = "without a browser here: enter a code on another machine"},
    {.name = "port", .value = "PORT", .kind = CLI_NUMBER, .help = "the local port to which the browser returns; otherwise 7404, or any free one if that is taken"},
    {.name = "reauthenticate", .kind = CLI_SWITCH, .help = "prove who you are again, even if the browser is still logged in"},
    {.name = "auth-method", .value = "METHOD", .kind = CLI_TEXT, .help = "the authentication method to use, as the provider names it; a refusal says which one a rule requires"},
    {.name = "trust", .value = "FILE", .kind = CLI_FILE, .help = "authorities to trust for ADDRESS, PEM; otherwise the system's"},
    {.name = "with-certificate", .kind = CLI_SWITCH, .help = "link your account to the name in your present certificate (--cert and --key, or the profile's)"},
    END};
EXAMPLES(login_examples) = {
    {"the first time, which also fetches the cluster's settings", "lapse login login.example.invalid", "", NULL, 4},
    {"keep the name of your present certificate", "lapse login login.example.invalid --with-certificate --cert dev1.pem --key dev1.key", "", NULL, 4},
    {"a job, with the token from its CI system", "lapse login login.example.invalid --token-file /run/ci/id-token", "", NULL, 1}, NO_EXAMPLES};
const struct cli_command command_login = {
    "login", "[ADDRESS]", 0, 1, "log in through your company's single sign-on",
    "A browser opens, and you get a certificate for a working day, which the commands renew by themselves. ADDRESS is the cluster's login port (7403 unless you give another), and is only needed the first time: it is then kept in a profile named after the host. A URL such as https://login.example.com:7403 is accepted too; its default port is 443. The command also remembers the login ports of the other nodes, and uses them when that address fails. For a first login that survives the failure of a node, give several addresses separated by commas.\n\nYou keep the name of your first login, whatever the provider calls you later. If your first login is refused because your name already has something here, an operator confirms that it is you (account add), or you prove it with your present certificate (--with-certificate).\n\nWorkloads log in with the identity token that their platform gives them (--token-file).",
    login_flags, login_examples, OWN_EXECUTABLE, false};

static const struct cli_flag logout_flags[] = {
    REASON_FLAG,
    {.name = "issuer", .value = "NAME", .kind = CLI_TEXT, .help = "all logins through this issuer, one after the other"},
    UNTIL_FLAG, WAIT_FLAG, REQUEST_ID_FLAG, {.name = "yes", .kind = CLI_SWITCH, .help = "even if nobody with that name is known"}, END};
EXAMPLES(logout_examples) = {
    {"a laptop was stolen", "lapse logout user:dev1 --reason \"laptop stolen\"", OPERATOR, NULL, 3},
    {"an issuer has reached its limit of logins", "lapse logout --issuer kubernetes --reason \"made-up service accounts\"", OPERATOR, NULL, 3}, NO_EXAMPLES};
const struct cli_command command_logout = {
    "logout", "[PRINCIPAL]", 0, 1, "end logins at once, everywhere",
    "Ends your logins or, for operators, somebody else's. The keys of those logins are denied from then on, and their connections end. Grants and their tokens stay, and the person can log in again: to keep somebody out use lock subject or offboard. Where no certificate is used (sudo, ssh) a logout ends nothing.",
    logout_flags, logout_examples, cmd_logout, true};

EXAMPLES(logins_examples) = {
    {"who is logged in", "lapse logins", OPERATOR, NULL, 0}, NO_EXAMPLES};
const struct cli_command command_logins = {
    "logins", "", 0, 0, "list who is logged in", "You see your own logins; operators and auditors see all.", NULL, logins_examples, cmd_logins, true, .reads = true};
/* clang-format on */
