/* lapse-login, the executable of `lapse login`. See client/cli/login/login.h. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/crash.h"
#include "base/replace_file.h"
#include "base/secret.h"
#include "base/sha256.h"
#include "base/shell.h"
#include "base/split.h"
#include "client/cli/command.h"
#include "client/cli/executable.h"
#include "client/cli/output.h"
#include "client/cli/login/login.h"
#include "client/lib/text/value.h"
#include "client/rpc.h"
#include "net/host_port.h"
#include "net/tls/certificate_file.h"
#include "net/tls/pem_file.h"

#define ADDRESSES_SIZE 2048
#define CALL_TIMEOUT_MS 10000u
/* Time that the user has to log in with the browser. */
#define EXPECTED_MS (10LL * 60 * 1000)

/* Determines the profile's name. By default, a profile that a login creates is named after the address's host. */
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
                          "the first login requires the address of the cluster's login port, for example: lapse login "
                          "login.example.com");
    return lapse_ok();
}

/* Finds the login address of an existing profile. */
static lapse_result find_address(struct cli *cli, const char *name, const char **address, struct lapse_error *error)
{
    struct profile *profile;
    lapse_result result = profiles_find(&cli->profiles, name, &profile, error);
    if (lapse_is_ok(result))
        *address = profile->values[PROFILE_LOGIN];
    if (lapse_is_ok(result) && *address == NULL)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "profile %s uses a certificate file instead of a login; to log in, run: lapse login ADDRESS",
                          name);
    return result;
}

/* Reads a workload's identity token from a file or, for "-", standard input. */
static lapse_result read_token(const struct cli *cli, char **token, struct lapse_error *error)
{
    const char *path = cli_text(cli, "token-file");
    static char text[24 * 1024];
    if (path == NULL)
        return lapse_ok();
    const lapse_result result = secret_read_path(path, text, sizeof text, error);
    if (lapse_is_ok(result))
        *token = text;
    return result;
}

static lapse_result store_profile(struct cli *cli, const char *name, const char *address, const char *directory,
                                  const struct login_done *done, struct lapse_error *error)
{
    char ca_certificates[LOGIN_PATH_SIZE], certificate[LOGIN_PATH_SIZE], key[LOGIN_PATH_SIZE];
    struct profile *old;
    const struct profile profile = {
        .name = name,
        .values = {[PROFILE_ENDPOINTS] = cli_given(cli, "endpoints") ? cli_text(cli, "endpoints") : done->endpoints,
                   [PROFILE_CA_FILE] = login_file(directory, "authorities.pem", ca_certificates),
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

static void print_login(struct cli *cli, const char *name, const struct login_done *done)
{
    char until[VALUE_TIME_SIZE];
    if (cli_output(cli) == CLI_JSON) {
        output_json_line(cli->out, json_pack("{s:s, s:s, s:s, s:I}", "profile", name, "subject", done->subject,
                                             "groups", done->groups, "until_ms", (json_int_t)done->until_ms));
        return;
    }
    if (cli_output(cli) == CLI_ID) {
        output_escaped(cli->out, "%s\n", done->subject);
        return;
    }
    output_escaped(cli->out, "You are %s, logged in until %s\n", done->subject,
                   value_format_moment(done->until_ms, false, until));
    if (done->groups[0] != '\0')
        output_escaped(cli->out, "Groups: %s\n", done->groups);
    if (done->groups_omitted > 0)
        fprintf(stderr,
                "lapse: ignored %" PRIu32 " of your groups: their names are invalid, or you have too many groups\n",
                done->groups_omitted);
    if (cli->profiles.in_use == NULL || strcmp(cli->profiles.in_use, name) != 0)
        output_escaped(stderr, "To use this cluster from now on: lapse profile use %s\n", SHELL_WORD(name, "NAME"));
}

/* Finds the certificate in --cert and --key, or in the profile in use. */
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
               : lapse_fail(
                     error, LAPSE_INVALID_ARGUMENT,
                     "--with-certificate requires --cert and --key, because the current profile has no certificate");
}

/* Binds the new account to the person who owns the client's certificate. */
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

static lapse_result expect_at(struct cli *cli, const struct login_announced *announced, const char *ca_certificates,
                              struct lapse_error *error)
{
    struct lapse_client_options options = {.endpoints = announced->endpoints, .ca_file = ca_certificates};
    struct lapse_client *client;
    lapse_result result = find_certificate(cli, &options, error);
    if (lapse_is_ok(result))
        result = lapse_client_new(&options, &client, error);
    if (!lapse_is_ok(result))
        return result;
    cli_warn_about_expiry(cli, &options);
    result = expect_account(client, announced->key, error);
    lapse_client_free(client);
    return result;
}

static lapse_result announce_login(void *arg, const struct login_announced *announced, struct lapse_error *error)
{
    char path[] = "/tmp/lapse-authorities-XXXXXX";
    int file = mkstemp(path);
    if (file < 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot create %s: %s", path, strerror(errno));
    lapse_result result = file_write_all(file, slice_str(announced->ca_certificates))
                              ? expect_at(arg, announced, path, error)
                              : lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write %s: %s", path, strerror(errno));
    (void)close(file);
    (void)unlink(path);
    return result;
}

/* Appends the HOST[:PORT] of `text`, which may be a URL, to `address`. */
static lapse_result append_address(struct slice text, char address[ADDRESSES_SIZE], struct lapse_error *error)
{
    static const char scheme[] = "https://";
    const char *host = (const char *)text.data;
    size_t len = text.len;
    const bool is_url = memchr(host, '/', len) != NULL, is_https = strncasecmp(host, scheme, strlen(scheme)) == 0;
    if (is_https) {
        host += strlen(scheme);
        len -= strlen(scheme);
        len -= len > 0 && host[len - 1] == '/';
    }
    if (is_url && (!is_https || len == 0 || strcspn(host, "/?#@") < len))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "\"%.*s\" is not a login address: use HOST[:PORT], or https://HOST[:PORT] without a path",
                          (int)text.len, (const char *)text.data);
    const bool needs_port = is_url && !host_port_split(slice_of(host, len)).has_colon;
    if (!cstr_append(address, ADDRESSES_SIZE, "%s%.*s%s", *address != '\0' ? "," : "", (int)len, host,
                     needs_port ? ":443" : ""))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the login addresses are longer than %d bytes",
                          ADDRESSES_SIZE - 1);
    return lapse_ok();
}

/* Converts a comma-separated list of addresses and URLs to a list of addresses. */
static lapse_result parse_addresses(const char *list, char addresses[ADDRESSES_SIZE], struct lapse_error *error)
{
    lapse_result result = lapse_ok();
    for (struct slice rest = slice_str(list), item; lapse_is_ok(result) && split_next(&rest, ',', &item);)
        if (item.len > 0)
            result = append_address(item, addresses, error);
    return result;
}

static lapse_result log_in(struct cli *cli, const char *address, struct lapse_error *error)
{
    char name[PROFILE_NAME_MAX + 1], directory[LOGIN_PATH_SIZE];
    char *token = NULL;
    struct login_done done;
    lapse_result result = find_profile(cli, address, name, error);
    if (lapse_is_ok(result) && address == NULL)
        result = find_address(cli, name, &address, error);
    if (lapse_is_ok(result))
        result = pem_file_as_argument_error(certificate_file_check_library_cas(cli_text(cli, "trust"), error), error);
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
                                          .again = cli_given(cli, "reauthenticate"),
                                          .by = cli_text(cli, "auth-method"),
                                          .directory = directory,
                                          .announce = cli_given(cli, "with-certificate") ? announce_login : NULL,
                                          .arg = cli};
    result = token != NULL || options.device ? login_without_browser(&options, &done, error)
                                             : login_with_browser(&options, &done, error);
    if (lapse_is_ok(result))
        result = store_profile(cli, name, address, directory, &done, error);
    if (lapse_is_ok(result))
        print_login(cli, name, &done);
    return result;
}

static int cmd_login(struct cli *cli)
{
    struct lapse_error error;
    if (cli_number(cli, "port") > UINT16_MAX)
        return cli_usage_error(cli, "--port must be a number from 1 to 65535");
    static char addresses[ADDRESSES_SIZE];
    if (cli->n_operands > 0 && !lapse_is_ok(parse_addresses(cli->operands[0], addresses, &error)))
        return cli_usage_error(cli, "%s", error.message);
    lapse_result result = profiles_open(&cli->profiles, true, &error);
    if (lapse_is_ok(result))
        result = log_in(cli, cli->n_operands > 0 ? addresses : NULL, &error);
    profiles_close(&cli->profiles);
    return lapse_is_ok(result) ? CLI_OK : cli_fail(&error);
}

const struct cli_command *const cli_commands[] = {&command_login, NULL};

int main(int argc, char **argv)
{
    crash_install_handler("lapse-login", lapse_version());
    return cli_executable_main(argc, argv, cmd_login);
}
