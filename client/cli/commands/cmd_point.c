/* lapse agent, proxy and provisioner: enforcement points. See client/agent/agent.h, client/proxy/proxy.h and
 * client/provisioner/provisioner.h.
 *
 * All three check their settings with --check-config, and with --check also what is around them; otherwise they run. */
#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"
#include "client/agent/agent.h"
#include "client/cli/command.h"
#include "client/provisioner/provisioner.h"
#include "client/proxy/proxy.h"

#define EXAMPLE_MAX (16u * 1024)

static void on_fault(void *arg, const char *where, const char *fault)
{
    const struct cli *cli = arg;
    (void)fprintf(cli->out, "%s: %s\n", where, fault);
}

/* A fault is a result, as a failed policy test is: the exit code is 1, without an error message. */
static int end_check(const struct cli *cli, uint32_t n_faults, const char *good)
{
    if (n_faults == 0)
        fprintf(cli->out, "%s\n", good);
    return n_faults == 0 ? CLI_OK : CLI_ERROR;
}

static int cmd_agent(struct cli *cli)
{
    struct lapse_error error;
    int code = CLI_OK;
    const char *file = cli_text(cli, "config");
    if (cli_given(cli, "example")) {
        struct buf text;
        buf_init(&text, EXAMPLE_MAX);
        CHECK(lapse_is_ok(agent_config_example(&text)));
        (void)fwrite(text.data, 1, text.len, cli->out); /* main looks at the stream */
        buf_free(&text);
        return CLI_OK;
    }
    if (file == NULL)
        return cli_usage_error(cli, "--config FILE is needed; --example prints one");
    struct agent_config *config = mem_calloc(1, sizeof *config);
    lapse_result result = agent_config_load(file, config, &error);
    if (lapse_is_ok(result))
        result = point_config_check(&config->point, &error);
    if (lapse_is_ok(result) && cli_given(cli, "check-config"))
        code = end_check(cli, 0, "the settings are right");
    else if (lapse_is_ok(result) && cli_given(cli, "check"))
        code = end_check(cli, agent_check(config, on_fault, cli), "the settings are right");
    else if (lapse_is_ok(result))
        result = agent_run(file, config, cli_given(cli, "accept-new-history"), &error);
    agent_config_free(config);
    free(config);
    return lapse_is_ok(result) ? code : cli_fail(&error);
}

static const char ready[] = "the settings are right, and the servers are ready";

/* Prints the example of the settings, or an error, when there is no FILE: `*code` is the exit code then. */
static bool has_file(const struct cli *cli, const char *example, int *code)
{
    if (cli_given(cli, "example")) {
        fputs(example, cli->out);
        *code = CLI_OK;
        return false;
    }
    if (cli->n_operands == 0)
        *code = cli_usage_error(cli, "FILE is needed; --example prints one");
    return cli->n_operands > 0;
}

static int cmd_proxy(struct cli *cli)
{
    struct lapse_error error;
    int code = CLI_OK;
    if (!has_file(cli, proxy_config_example, &code))
        return code;
    struct proxy_config *config = mem_calloc(1, sizeof *config);
    lapse_result result = proxy_config_load(cli->operands[0], config, &error);
    if (lapse_is_ok(result))
        result = point_config_check(&config->point, &error);
    if (lapse_is_ok(result) && cli_given(cli, "check-config"))
        code = end_check(cli, 0, "the settings are right");
    else if (lapse_is_ok(result) && cli_given(cli, "check"))
        code = end_check(cli, proxy_check(config, on_fault, cli), ready);
    else if (lapse_is_ok(result))
        result = proxy_run(cli->operands[0], config, cli_given(cli, "accept-new-history"), &error);
    free(config);
    return lapse_is_ok(result) ? code : cli_fail(&error);
}

static int cmd_provisioner(struct cli *cli)
{
    struct lapse_error error;
    int code = CLI_OK;
    if (!has_file(cli, provisioner_config_example, &code))
        return code;
    struct provisioner_config *config = mem_calloc(1, sizeof *config);
    lapse_result result = provisioner_config_load(cli->operands[0], config, &error);
    if (lapse_is_ok(result))
        result = point_config_check(&config->point, &error);
    if (lapse_is_ok(result) && cli_given(cli, "check-config"))
        code = end_check(cli, 0, "the settings are right");
    else if (lapse_is_ok(result) && cli_given(cli, "check"))
        code = end_check(cli, provisioner_check(config, on_fault, cli), ready);
    else if (lapse_is_ok(result))
        result = provisioner_run(cli->operands[0], config, cli_given(cli, "accept-new-history"), &error);
    free(config);
    return lapse_is_ok(result) ? code : cli_fail(&error);
}

/* --- what the commands take, and what help says ------------------------------------------------------------------- */

/* clang-format off */
static const struct cli_flag agent_flags[] = {
    {.name = "config", .value = "FILE", .kind = CLI_FILE, .help = "its settings: lapse-agent(5)"},
    {.name = "check-config", .kind = CLI_SWITCH, .help = "check the settings, then exit"},
    {.name = "check", .kind = CLI_SWITCH, .help = "check the settings, and name PAM services that let people in without a grant, then exit"},
    {.name = "example", .kind = CLI_SWITCH, .help = "print example settings, then exit"},
    {.name = "accept-new-history", .kind = CLI_SWITCH, .help = "accept that the cluster's history has changed, after somebody has checked why; sets the kept state aside"},
    END};
EXAMPLES(agent_examples) = {
    {"settings to begin with", "lapse agent --example >agent.conf", "", NULL, 0}, NO_EXAMPLES};
const struct cli_command command_agent = {
    "agent", "", 0, 0, "run an agent that decides for proxies and programs on this machine",
    "An enforcement point for nginx (auth_request), HAProxy, Envoy (ext_authz) and programs. Runs until SIGTERM; SIGHUP reads the settings again. Logs to standard error.\n\nWith --check the exit code is 1 when something is wrong.",
    agent_flags, agent_examples, cmd_agent, false};

static const struct cli_flag database_point_flags[] = {
    {.name = "check-config", .kind = CLI_SWITCH, .help = "check the settings, then exit"},
    {.name = "check", .kind = CLI_SWITCH, .help = "check the settings and the servers, and list standing access there, then exit"},
    {.name = "example", .kind = CLI_SWITCH, .help = "print example settings, then exit"},
    {.name = "accept-new-history", .kind = CLI_SWITCH, .help = "accept that the cluster's history has changed, after somebody has checked why; sets the kept state aside"},
    END};
EXAMPLES(provisioner_examples) = {
    {"settings to begin with", "lapse provisioner --example >provisioner.conf", "", NULL, 0}, NO_EXAMPLES};
const struct cli_command command_provisioner = {
    "provisioner", "[FILE]", 0, 1, "give and take away database roles as grants begin and end",
    "An enforcement point for PostgreSQL and MariaDB where a proxy isn't possible, and for any other system through a program that you write. When a grant ends, its role is taken away and all connections of its subject are ended there. Runs until SIGTERM, which leaves the roles as they are. FILE: lapse-provisioner(5).\n\nWith --check the exit code is 1 when something is wrong.",
    database_point_flags, provisioner_examples, cmd_provisioner, false};

EXAMPLES(proxy_examples) = {
    {"settings to begin with", "lapse proxy --example >proxy.conf", "", NULL, 0}, NO_EXAMPLES};
const struct cli_command command_proxy = {
    "proxy", "[FILE]", 0, 1, "run a proxy for databases that ends sessions when access ends",
    "An enforcement point for PostgreSQL: clients show a certificate, or a grant's token as the password, and get the database role for their action. Runs until SIGTERM (waits for sessions to end) or SIGINT (ends them); SIGHUP reads the settings and certificates again and reopens the statement logs. FILE: lapse-proxy(5).\n\nWith --check the exit code is 1 when something is wrong.",
    database_point_flags, proxy_examples, cmd_proxy, false};
/* clang-format on */
