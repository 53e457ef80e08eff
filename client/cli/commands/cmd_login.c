/* lapse login, logins, logout: by the company's single sign-on. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/limits.h"
#include "base/sha256.h"
#include "client/cli/command.h"
#include "client/cli/flags.h"
#include "client/cli/lists.h"
#include "client/cli/nobody.h"
#include "client/cli/outcome.h"
#include "client/cli/output.h"
#include "client/include/lapse_login.h"
#include "client/lib/schema.h"
#include "client/login/login.h"
#include "client/text/value.h"

#define CALL_TIMEOUT_MS 10000u
/* Time to log in, in the browser. */
#define EXPECTED_MS (10LL * 60 * 1000)

/* ---- login */

/* A profile made by a login is named after the address's host. */
static lapse_result find_profile(struct cli *cli, const char *address, char name[PROFILE_NAME_MAX + 1],
                                 struct lapse_error *error)
{
    const char *given = cli_text(cli, "profile") != NULL ? cli_text(cli, "profile") : cli->profiles.in_use;
    if (address != NULL && !cli_given(cli, "profile"))
        (void)snprintf(name, PROFILE_NAME_MAX + 1, "%.*s", (int)strcspn(address, ":/,"), address);
    else if (given != NULL)
        (void)snprintf(name, PROFILE_NAME_MAX + 1, "%s", given);
    else
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "give the address of the cluster's login port the first time: lapse login login.example.com");
    return lapse_ok();
}

/* The login address of an existing profile. */
static lapse_result find_address(struct cli *cli, const char *name, const char **address, struct lapse_error *error)
{
    struct profile *profile;
    lapse_result result = profiles_find(&cli->profiles, name, &profile, error);
    if (lapse_is_ok(result))
        *address = profile->values[PROFILE_LOGIN];
    if (lapse_is_ok(result) && *address == NULL)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "profile %s has a certificate of its own; to log in instead: lapse login ADDRESS", name);
    return result;
}

/* Reads a workload's identity token from a file or, for "-", standard input. */
static lapse_result read_token(const struct cli *cli, char **token, struct lapse_error *error)
{
    const char *path = cli_text(cli, "token-file");
    static char text[24 * 1024];
    if (path == NULL)
        return lapse_ok();
    FILE *file = strcmp(path, "-") == 0 ? stdin : fopen(path, "re");
    size_t len = file == NULL ? 0 : fread(text, 1, sizeof text - 1, file);
    if (file != NULL && file != stdin)
        (void)fclose(file);
    while (len > 0 && strchr("\r\n ", text[len - 1]) != NULL)
        len--;
    text[len] = '\0';
    if (len == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s has no token, or can't be read", path);
    *token = text;
    return lapse_ok();
}

static lapse_result keep_profile(struct cli *cli, const char *name, const char *address, const char *directory,
                                 const struct login_done *done, struct lapse_error *error)
{
    char authorities[LOGIN_PATH_SIZE], certificate[LOGIN_PATH_SIZE], key[LOGIN_PATH_SIZE];
    struct profile *old;
    const struct profile profile = {
        .name = name,
        .values = {[PROFILE_ENDPOINTS] = cli_given(cli, "endpoints") ? cli_text(cli, "endpoints") : done->endpoints,
                   [PROFILE_AUTHORITIES] = login_file(directory, "authorities.pem", authorities),
                   [PROFILE_CERTIFICATE] = login_file(directory, "certificate.pem", certificate),
                   [PROFILE_KEY] = login_file(directory, "key.pem", key),
                   [PROFILE_LOGIN] = address}};
    bool was_in_use = cli->profiles.in_use != NULL && strcmp(cli->profiles.in_use, name) == 0;
    if (lapse_is_ok(profiles_find(&cli->profiles, name, &old, NULL)))
        profiles_remove(&cli->profiles, old);
    lapse_result result = profiles_add(&cli->profiles, &profile, error);
    if (lapse_is_ok(result) && was_in_use)
        cli->profiles.in_use = cli->profiles.items[cli->profiles.n - 1].name;
    return lapse_is_ok(result) ? profiles_save(&cli->profiles, error) : result;
}

static void tell(struct cli *cli, const char *name, const struct login_done *done)
{
    char until[VALUE_TIME_SIZE];
    if (cli_output(cli) == CLI_JSON) {
        output_json_line(cli->out, json_pack("{s:s, s:s, s:s, s:I}", "profile", name, "subject", done->subject,
                                             "groups", done->groups, "until_ms", (json_int_t)done->until_ms));
        return;
    }
    if (cli_output(cli) == CLI_ID) {
        fprintf(cli->out, "%s\n", done->subject);
        return;
    }
    fprintf(cli->out, "You are %s, logged in until %s\n", done->subject,
            value_format_moment(done->until_ms, false, until));
    if (done->groups[0] != '\0')
        fprintf(cli->out, "Groups: %s\n", done->groups);
    if (done->groups_left_out > 0)
        fprintf(stderr,
                "lapse: %" PRIu32
                " of your groups don't count here: their names are not valid, or there are too many\n",
                done->groups_left_out);
    if (cli->profiles.in_use == NULL || strcmp(cli->profiles.in_use, name) != 0)
        fprintf(stderr, "To use this cluster from now on: lapse profile use %s\n", name);
}

/* The certificate from --cert and --key, or from the profile in use. */
static lapse_result find_certificate(struct cli *cli, struct lapse_client_options *options, struct lapse_error *error)
{
    struct profile *profile = NULL;
    const char *in_use = cli->profiles.in_use;
    options->certificate = cli_text(cli, "cert");
    options->key = cli_text(cli, "key");
    if (options->certificate == NULL && in_use != NULL &&
        lapse_is_ok(profiles_find(&cli->profiles, in_use, &profile, NULL)) && profile->values[PROFILE_LOGIN] == NULL) {
        options->certificate = profile->values[PROFILE_CERTIFICATE];
        options->key = profile->values[PROFILE_KEY];
    }
    return options->certificate != NULL && options->key != NULL
               ? lapse_ok()
               : lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "--with-certificate needs --cert and --key: the profile in use has no certificate");
}

/* The owner of a person's certificate binds the new account to the same person. */
static lapse_result expect_account(struct lapse_client *client, const uint8_t *key, struct lapse_error *error)
{
    struct lapse_found me;
    struct lapse_change done;
    lapse_result result = lapse_find(client, &(struct lapse_find_args){0}, CALL_TIMEOUT_MS, &me, error);
    if (!lapse_is_ok(result))
        return result;
    const struct lapse_add_account_args args = {
        .account = {.person = me.name, .key = {key, SHA256_BYTES}, .until_ms = -EXPECTED_MS}};
    result = lapse_add_account(client, &args, CALL_TIMEOUT_MS, &done, error);
    if (lapse_is_ok(result))
        lapse_change_free(&done);
    lapse_found_free(&me);
    return result;
}

static lapse_result expect_at(struct cli *cli, const struct login_announced *announced, const char *authorities,
                              struct lapse_error *error)
{
    struct lapse_client_options options = {.endpoints = announced->endpoints, .authorities = authorities};
    struct lapse_client *client;
    lapse_result result = find_certificate(cli, &options, error);
    if (lapse_is_ok(result))
        result = lapse_client_new(&options, &client, error);
    if (!lapse_is_ok(result))
        return result;
    result = expect_account(client, announced->key, error);
    lapse_client_free(client);
    return result;
}

static lapse_result announce(void *arg, const struct login_announced *announced, struct lapse_error *error)
{
    char path[] = "/tmp/lapse-authorities-XXXXXX";
    int file = mkstemp(path);
    size_t len = strlen(announced->authorities);
    if (file < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "%s can't be made: %s", path, strerror(errno));
    lapse_result result = write(file, announced->authorities, len) == (ssize_t)len
                              ? expect_at(arg, announced, path, error)
                              : lapse_fail(error, LAPSE_UNAVAILABLE, "%s can't be written: %s", path, strerror(errno));
    (void)close(file);
    (void)unlink(path);
    return result;
}

static lapse_result log_in(struct cli *cli, struct lapse_error *error)
{
    char name[PROFILE_NAME_MAX + 1], directory[LOGIN_PATH_SIZE];
    const char *address = cli->n_operands > 0 ? cli->operands[0] : NULL;
    char *token = NULL;
    struct login_done done;
    lapse_result result = find_profile(cli, address, name, error);
    if (lapse_is_ok(result) && address == NULL)
        result = find_address(cli, name, &address, error);
    if (lapse_is_ok(result))
        result = read_token(cli, &token, error);
    if (!lapse_is_ok(result))
        return result;
    (void)snprintf(directory, sizeof directory, "%s/login-%s", cli->profiles.directory, name);
    const struct login_options options = {.address = address,
                                          .ca_file = cli_text(cli, "trust"),
                                          .issuer = cli_text(cli, "issuer"),
                                          .token = token,
                                          .port = (uint16_t)cli_number(cli, "port"),
                                          .device = cli_given(cli, "device"),
                                          .again = cli_given(cli, "again"),
                                          .by = cli_text(cli, "by"),
                                          .directory = directory,
                                          .announce = cli_given(cli, "with-certificate") ? announce : NULL,
                                          .arg = cli};
    result = login_begin(&options, &done, error);
    if (lapse_is_ok(result))
        result = keep_profile(cli, name, address, directory, &done, error);
    if (lapse_is_ok(result))
        tell(cli, name, &done);
    return result;
}

static int cmd_login(struct cli *cli)
{
    struct lapse_error error;
    if (cli_number(cli, "port") > UINT16_MAX)
        return cli_usage_error(cli, "--port is a number from 1 to 65535");
    lapse_result result = profiles_open(&cli->profiles, true, &error);
    if (lapse_is_ok(result))
        result = log_in(cli, &error);
    profiles_close(&cli->profiles);
    return lapse_is_ok(result) ? CLI_OK : cli_fail(&error);
}

/* ---- logout */

struct ending {
    struct cli *cli;
    unsigned n;
    uint64_t *barriers; /* one for each of the `n` logins */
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
    return result.code == LAPSE_NOT_FOUND ? lapse_ok() : result; /* it has just ended */
}

/* An issuer may have thousands of logins. They end one by one, so that other people's changes aren't held up. */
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
    value_format_time(login->began_ms, now_ms, since, sizeof since);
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

/* --- what the commands take, and what help says ------------------------------------------------------------------- */

/* clang-format off */
static const struct cli_flag login_flags[] = {
    {.name = "issuer", .value = "NAME", .kind = CLI_TEXT, .help = "the issuer, if the cluster has several; otherwise the one that you used last"},
    {.name = "token-file", .value = "FILE", .kind = CLI_TEXT, .help = "for workloads: the identity token from a CI system or Kubernetes; - reads it from standard input"},
    {.name = "device", .kind = CLI_SWITCH, .help = "without a browser here: enter a code on another machine"},
    {.name = "port", .value = "PORT", .kind = CLI_NUMBER, .help = "the local port to which the browser returns; otherwise 7404, or any free one if that is taken"},
    {.name = "again", .kind = CLI_SWITCH, .help = "prove who you are again, even if the browser is still logged in"},
    {.name = "by", .value = "WAY", .kind = CLI_TEXT, .help = "the authentication method to use, as the provider names it; a refusal says which one a rule requires"},
    {.name = "trust", .value = "FILE", .kind = CLI_FILE, .help = "authorities to trust for ADDRESS, PEM; otherwise the system's"},
    {.name = "with-certificate", .kind = CLI_SWITCH, .help = "link your account to the name in your present certificate (--cert and --key, or the profile's)"},
    END};
EXAMPLES(login_examples) = {
    {"the first time, which also fetches the cluster's settings", "lapse login login.example.invalid", "", NULL, 4},
    {"keep the name of your present certificate", "lapse login login.example.invalid --with-certificate --cert dev1.pem --key dev1.key", "", NULL, 4},
    {"a job, with the token from its CI system", "lapse login login.example.invalid --token-file /run/ci/id-token", "", NULL, 1}, NO_EXAMPLES};
const struct cli_command command_login = {
    "login", "[ADDRESS]", 0, 1, "log in through your company's single sign-on",
    "A browser opens, and you get a certificate for a working day, which the commands renew by themselves. ADDRESS is the cluster's login port (7403 unless you give another), and is only needed the first time: it is then kept in a profile named after the host. The command also remembers the login ports of the other nodes, and uses them when that address fails. For a first login that survives the failure of a node, give several addresses separated by commas.\n\nYou keep the name of your first login, whatever the provider calls you later. If your first login is refused because your name already has something here, an operator confirms that it is you (account add), or you prove it with your present certificate (--with-certificate).\n\nWorkloads log in with the identity token that their platform gives them (--token-file).",
    login_flags, login_examples, cmd_login, false};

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
