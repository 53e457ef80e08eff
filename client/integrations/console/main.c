/* lapse-console, the executable of `lapse console`. See client/integrations/console/console.h. */
#include <stdlib.h>
#include <string.h>

#include "base/crash.h"
#include "client/cli/command.h"
#include "client/cli/executable.h"
#include "client/integrations/console/applications.h"
#include "client/integrations/console/browser_address.h"
#include "client/integrations/console/console.h"
#include "net/tls/certificate_file.h"
#include "net/tls/pem_file.h"

/* Selects the runtime directory of a systemd service, or else the directory of the profiles, which is created if
 * necessary. */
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

static lapse_result check_sso_config(const struct console_options *options, struct lapse_error *error)
{
    static const char scheme[] = "https://";
    const char *url = options->sso.url, *host = url == NULL ? "" : url + strlen(scheme);
    if (url == NULL && (options->sso.login != NULL || options->sso.ca_file != NULL || options->sso.issuer != NULL ||
                        options->sso.proxies != NULL))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "--login, --trust, --issuer and --proxies require --public URL");
    if (url == NULL)
        return lapse_ok();
    if (strncmp(url, scheme, strlen(scheme)) != 0 || *host == '\0' || strpbrk(host, "/?# @") != NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "invalid --public URL %.100s: expected the HTTPS address that browsers use, without a path, "
                          "such as https://console.example.org",
                          url);
    if (options->sso.login == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "--public needs --login ADDRESS, the address of the cluster's login port");
    const lapse_result result = certificate_file_check_library_cas(options->sso.ca_file, error);
    return lapse_is_ok(result) ? browser_address_validate_proxies(options->sso.proxies, error)
                               : pem_file_as_argument_error(result, error);
}

static int cmd_console(struct cli *cli)
{
    char directory[PROFILE_PATH_SIZE], lapse_path[PATH_MAX];
    const char *proxies = cli_text(cli, "proxies");
    struct lapse_error error;
    cli_executable_path("lapse", lapse_path);
    json_t *applications = NULL;
    if (!lapse_is_ok(applications_load(cli_text(cli, "applications"), &applications, &error)))
        return cli_usage_error(cli, "%s", error.message);
    const struct console_options options = {
        .address = cli_text(cli, "listen"),
        .credentials = {.endpoints = cli_text(cli, "endpoints"),
                        .certificate = cli_text(cli, "cert"),
                        .key = cli_text(cli, "key"),
                        .ca_file = cli_text(cli, "ca"),
                        .profile = cli->profile,
                        .fixed_endpoints = cli->has_fixed_endpoints,
                        .membership_file =
                            cli_given(cli, "endpoints") && cli_given(cli, "ca") ? cli_membership_file(cli) : NULL,
                        .kind = (cli->logged_in ? CONSOLE_LOGIN : CONSOLE_CERTIFICATE)},
        .sso = {.url = cli_text(cli, "public"),
                .login = cli_text(cli, "login"),
                .ca_file = cli_text(cli, "trust"),
                .issuer = cli_text(cli, "issuer"),
                .proxies = proxies != NULL && strcmp(proxies, "none") == 0 ? NULL : proxies},
        .applications = applications,
        .timeout_ms = (uint32_t)cli_number(cli, "timeout"),
        .directory = directory,
        .lapse_path = lapse_path,
        .no_browser = cli_given(cli, "no-browser")};
    lapse_result result = check_sso_config(&options, &error);
    if (lapse_is_ok(result))
        result = find_directory(directory, &error);
    if (lapse_is_ok(result))
        result = console_run(&options, &error);
    json_decref(applications);
    if (lapse_is_ok(result))
        return CLI_OK;
    return error.code == LAPSE_INVALID_ARGUMENT ? cli_usage_error(cli, "%s", error.message) : cli_fail(&error);
}

static int connect_and_serve(struct cli *cli)
{
    return cli_connect_and_run(cli, cmd_console);
}

const struct cli_command *const cli_commands[] = {&command_console, NULL};

int main(int argc, char **argv)
{
    crash_install_handler("lapse-console", lapse_version());
    return cli_executable_main(argc, argv, connect_and_serve);
}
