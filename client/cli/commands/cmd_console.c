/* lapse console: the cluster in a browser. See client/console/console.h. */
#include <stdlib.h>
#include <string.h>

#include "client/cli/cli.h"
#include "client/cli/command.h"
#include "client/console/console.h"

/* The runtime directory of a systemd service, or the directory of the profiles, which is created. */
static lapse_result find_directory(char directory[PROFILE_PATH_SIZE], struct lapse_error *error)
{
    static struct profiles profiles;
    const char *runtime = getenv("RUNTIME_DIRECTORY");
    if (runtime != NULL && (size_t)snprintf(directory, PROFILE_PATH_SIZE, "%s", runtime) < PROFILE_PATH_SIZE)
        return lapse_ok();
    lapse_result result = profiles_open(&profiles, true, error);
    if (lapse_is_ok(result))
        (void)snprintf(directory, PROFILE_PATH_SIZE, "%s", profiles.directory);
    profiles_close(&profiles);
    return result;
}

static lapse_result check_company(const struct console_options *options, struct lapse_error *error)
{
    static const char scheme[] = "https://";
    const char *url = options->company.url, *host = url == NULL ? "" : url + strlen(scheme);
    if (url == NULL &&
        (options->company.login != NULL || options->company.ca_file != NULL || options->company.issuer != NULL))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "--login, --trust and --issuer are for a console with --public URL");
    if (url == NULL)
        return lapse_ok();
    if (strncmp(url, scheme, strlen(scheme)) != 0 || *host == '\0' || strpbrk(host, "/?# @") != NULL)
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "--public %.100s: it is the address that browsers use, without a path: https://console.example.org", url);
    if (options->company.login == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "--public needs --login ADDRESS, the cluster's login port: people log in there");
    return lapse_ok();
}

static int cmd_console(struct cli *cli)
{
    char directory[PROFILE_PATH_SIZE];
    struct lapse_error error;
    const struct console_options options = {
        .address = cli_text(cli, "listen"),
        .credentials = {.endpoints = cli_text(cli, "endpoints"),
                        .certificate = cli_text(cli, "cert"),
                        .key = cli_text(cli, "key"),
                        .authorities = cli_text(cli, "ca"),
                        .profile = cli->profile,
                        .fixed_endpoints = cli->has_fixed_endpoints,
                        .membership_file =
                            cli_given(cli, "endpoints") && cli_given(cli, "ca") ? cli_membership_file(cli) : NULL,
                        .kind = (cli->logged_in ? CONSOLE_LOGIN : CONSOLE_CERTIFICATE)},
        .company = {.url = cli_text(cli, "public"),
                    .login = cli_text(cli, "login"),
                    .ca_file = cli_text(cli, "trust"),
                    .issuer = cli_text(cli, "issuer")},
        .timeout_ms = (uint32_t)cli_number(cli, "timeout"),
        .directory = directory,
        .no_browser = cli_given(cli, "no-browser")};
    lapse_result result = check_company(&options, &error);
    if (lapse_is_ok(result))
        result = find_directory(directory, &error);
    if (lapse_is_ok(result))
        result = console_run(&options, &error);
    if (lapse_is_ok(result))
        return CLI_OK;
    return error.code == LAPSE_INVALID_ARGUMENT ? cli_usage_error(cli, "%s", error.message) : cli_fail(&error);
}

/* --- what the commands take, and what help says ------------------------------------------------------------------- */

/* clang-format off */
static const struct cli_flag console_flags[] = {
    {.name = "listen", .value = "127.0.0.1:PORT", .kind = CLI_TEXT, .fallback = "127.0.0.1:7405", .help = "a loopback address of this machine; port 0: any free port"},
    {.name = "no-browser", .kind = CLI_SWITCH, .help = "open no browser: use the printed link in any browser on this machine, or through an SSH tunnel"},
    {.name = "public", .value = "URL", .kind = CLI_TEXT, .help = "for a whole company: the HTTPS address at which browsers reach it through a reverse proxy; everybody logs in as themselves"},
    {.name = "login", .value = "ADDRESS", .kind = CLI_TEXT, .help = "with --public: the cluster's login port, or several separated by commas"},
    {.name = "trust", .value = "FILE", .kind = CLI_FILE, .help = "with --public: authorities to trust for the login port, PEM; otherwise the system's"},
    {.name = "issuer", .value = "NAME", .kind = CLI_TEXT, .help = "with --public: the issuer through which people log in, if the cluster has several"},
    END};
EXAMPLES(console_examples) = {
    {"in the browser", "lapse console", DEV, NULL, -1},
    {"on a machine without one: open the link on yours, after ssh -L 7405:127.0.0.1:7405 MACHINE", "lapse console --no-browser", DEV, NULL, -1}, NO_EXAMPLES};
const struct cli_command command_console = {
    "console", "", 0, 0, "open the web console, with your credentials",
    "It shows your grants, the requests that wait for you, revocations as they are confirmed, and the cluster. It has your permissions and no others, and runs until you end the command.\n\nIt listens on this machine only, and other users of the machine can't use it: the link's secret is in a file that only you can read. If a console runs already, the command opens that one.",
    console_flags, console_examples, cmd_console, true, "public"};
/* clang-format on */
