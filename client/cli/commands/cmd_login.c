/* lapse logins and logout, and the flags and help of lapse login, whose code is in client/cli/login_main.c. */
#include <stdlib.h>
#include <string.h>

#include "base/limits.h"
#include "client/cli/command.h"
#include "client/cli/flags.h"
#include "client/cli/lists.h"
#include "client/cli/known_name.h"
#include "client/cli/outcome.h"
#include "client/cli/output.h"
#include "client/rpc.h"

/* --- logout ------------------------------------------------------------------------------------------------------- */

#define LOGOUT_NOTE                                                                                                    \
    "Note: a logout does not affect access that is checked without the login's key: sudo, ssh, and proxies that "      \
    "identify the user by a password, a JWT, the session cookie of a web gateway or only a certificate's name. "       \
    "Only a lock ends that access: use `lapse lock subject`.\n"

struct ending {
    struct cli *cli;
    unsigned n;
    uint64_t *barriers; /* The barrier ID of each of the `n` logins. */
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
        return cli_usage_error(cli, "specify either a principal or --issuer, not both");
    if (!lapse_is_ok(cli_list_each(cli, &cli_logins, &args, end_login, &ending, &error))) {
        free(ending.barriers);
        return cli_fail(&error);
    }
    /* If no login was ended, there is no barrier, and thus no evidence that the sessions of earlier logins are
     * closed. */
    if (ending.n == 0) {
        (void)lapse_fail(&error, LAPSE_NOT_FOUND,
                         "issuer %s has no logins; `lapse exposures` lists the sessions that may still be open",
                         cli_text(cli, "issuer"));
        return cli_fail(&error);
    }
    if (cli_output(cli) == CLI_TABLE)
        fputs(LOGOUT_NOTE, stderr);
    if (cli_output(cli) == CLI_JSON)
        output_json_line(cli->out, json_pack("{s:s, s:i}", "issuer", cli_text(cli, "issuer"), "logins", (int)ending.n));
    else
        output_escaped(cli->out, "%u login%s by %s ended\n", ending.n, ending.n == 1 ? "" : "s",
                       cli_text(cli, "issuer"));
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
    struct cli_outcome outcome;
    int code = outcome_begin(&outcome, cli, &args.request_id);
    if (code != CLI_OK)
        return code;
    if (cli_given(cli, "issuer"))
        return log_out_issuer(cli);
    if (cli->n_operands == 0) {
        if (!lapse_is_ok(cli_own_name(cli, target, &error)))
            return cli_fail(&error);
    } else {
        code = known_name_check(cli, LAPSE_LOCK_SUBJECT, cli->operands[0], target);
        if (code != CLI_OK)
            return code;
    }
    const lapse_result result = lapse_log_out(cli->client, &args, cli->timeout_ms, &done, &error);
    if (!lapse_is_ok(result) && !outcome_fetch(&outcome, &error, &done))
        return cli_fail(&error);
    if (cli_output(cli) == CLI_TABLE)
        fputs(LOGOUT_NOTE, stderr);
    code = outcome_report_change(&outcome, target, "is logged out", &done);
    cli_revoke_refresh_token(cli, target);
    return code;
}

/* --- logins ------------------------------------------------------------------------------------------------------- */

static void add_login(struct output_table *table, const void *item, int64_t now_ms)
{
    const struct lapse_login *login = item;
    char groups[512];
    output_join(login->groups, login->n_groups, " ", groups, sizeof groups);
    output_table_strings(table, login->subject, output_time(login->started_ms, now_ms).text,
                         output_time(login->until_ms, now_ms).text, login->issuer, groups, NULL);
}

static int cmd_logins(struct cli *cli)
{
    static const char *const titles[] = {"PRINCIPAL", "SINCE", "UNTIL", "ISSUER", "GROUPS"};
    const struct lapse_list_objects_args args = {.page_size = LIMIT_PAGE, .page_token = cli->page_token};
    return cli_list_print(cli, &cli_logins, &args,
                          &(struct cli_table){5, titles, add_login, "No users are logged in."});
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag login_flags[] = {
    {
        .name = "issuer",
        .value = "NAME",
        .kind = CLI_TEXT,
        .help = "the issuer, if the cluster has several (default: the one that you used last)",
    },
    {
        .name = "token-file",
        .value = "FILE",
        .kind = CLI_TEXT,
        .help = "for workloads: the identity token from a CI system or Kubernetes; - reads it from standard input",
    },
    {
        .name = "device",
        .kind = CLI_SWITCH,
        .help = "log in without a local browser, by entering a code on another device",
    },
    {
        .name = "port",
        .value = "PORT",
        .kind = CLI_NUMBER,
        .help = "the local port to which the browser is redirected (default: 7404, or a free port if 7404 is in use)",
    },
    {
        .name = "reauthenticate",
        .kind = CLI_SWITCH,
        .help = "authenticate again, even if the browser is still logged in",
    },
    {
        .name = "auth-method",
        .value = "METHOD",
        .kind = CLI_TEXT,
        .help = "the authentication method, as the provider names it; if a rule requires a method, the error of the "
                "rejected request names it",
    },
    {
        .name = "trust",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "the CA certificates to trust for ADDRESS, PEM (default: the system's CA certificates)",
    },
    {
        .name = "with-certificate",
        .kind = CLI_SWITCH,
        .help = "link your account to the name in your existing certificate (from --cert and --key, or from the "
                "profile)",
    },
    END,
};
EXAMPLES(login_examples) = {
    {
        .what = "log in for the first time, which also fetches the cluster's settings",
        .text = "lapse login login.example.invalid",
        .as = "",
        .exit = 4,
    },
    {
        .what = "log in and keep the name in your existing certificate",
        .text = "lapse login login.example.invalid --with-certificate --cert dev1.pem --key dev1.key",
        .as = "",
        .exit = 4,
    },
    {
        .what = "log in as a CI job, with the token from its CI system",
        .text = "lapse login login.example.invalid --token-file /run/ci/id-token",
        .as = "",
        .exit = 1,
    },
    NO_EXAMPLES,
};
const struct cli_command command_login = {
    .name = "login",
    .operands = "[ADDRESS]",
    .operands_max = 1,
    .summary = "log in through your company's single sign-on",
    .details = "The command opens a browser and obtains a short-lived certificate, which other commands renew "
               "automatically for a working day. ADDRESS is the cluster's login port (7403 unless you specify another "
               "port). It is required only for the first login, and is then stored in a profile named after the host. "
               "A URL such as https://login.example.com:7403 is accepted too; its default port is 443. The command "
               "also remembers the login ports of the other nodes, and uses them when that address fails. For a first "
               "login that survives the failure of a node, specify several addresses separated by commas.\n\n"
               "You keep the name of your first login, even if the provider renames you later. Your first login is "
               "rejected if roles, grants or policies already refer to your name. In that case, an operator must "
               "confirm your identity with `lapse account add`, or you can prove it with your existing certificate "
               "(--with-certificate).\n\n"
               "Workloads log in with the identity token that their platform issues (--token-file).",
    .flags = login_flags,
    .examples = login_examples,
    .run = OWN_EXECUTABLE,
    .install_hint = INSTALL_PACKAGE("lapse-client"),
};

static const struct cli_flag logout_flags[] = {
    REASON_FLAG,
    {
        .name = "issuer",
        .value = "NAME",
        .kind = CLI_TEXT,
        .help = "invalidate all logins through this issuer, one at a time",
    },
    UNTIL_FLAG,
    WAIT_FLAG,
    REQUEST_ID_FLAG,
    {.name = "yes", .kind = CLI_SWITCH, .help = "continue even if the cluster does not know the name"},
    END,
};
EXAMPLES(logout_examples) = {
    {
        .what = "log a user out after their laptop was stolen",
        .text = "lapse logout user:dev1 --reason \"laptop stolen\"",
        .as = OPERATOR,
        .exit = 3,
    },
    {
        .what = "invalidate all logins of an issuer that has reached its login limit",
        .text = "lapse logout --issuer kubernetes --reason \"made-up service accounts\"",
        .as = OPERATOR,
        .exit = 3,
    },
    NO_EXAMPLES,
};
const struct cli_command command_logout = {
    .name = "logout",
    .operands = "[PRINCIPAL]",
    .operands_max = 1,
    .summary = "invalidate logins immediately, on all machines",
    .details =
        "Invalidates your own logins. Operators can also log out other users. The keys of those logins and the "
        "tokens that they obtained are rejected from then on, and their connections are closed. Grants remain "
        "valid, and the user can log in again. To block a user, use `lapse lock subject` or `lapse offboard`. "
        "After your own logout, the command also revokes this machine's refresh token at the identity provider.\n\n"
        "Only a lock ends access that is checked without the login's key. That includes sudo, ssh, and proxies that "
        "identify the user by a password, a JWT or only the name in a certificate. "
        "The session cookie of a gateway such as oauth2-proxy remains valid, and its holder can use all of the "
        "user's current and future grants there. Keep the user locked until the cookie has expired, or replace "
        "the gateway's cookie secret.",
    .flags = logout_flags,
    .examples = logout_examples,
    .run = cmd_logout,
    .remote = true,
};

EXAMPLES(logins_examples) = {
    {.what = "list the active logins", .text = "lapse logins", .as = OPERATOR},
    NO_EXAMPLES,
};
const struct cli_command command_logins = {
    .name = "logins",
    .operands = "",
    .summary = "list the active logins",
    .details = "You see your own logins. Operators and auditors see all logins.",
    .examples = logins_examples,
    .run = cmd_logins,
    .remote = true,
    .reads = true,
};
