/* The flags and help of lapse agent, proxy and provisioner. Their code is in client/enforce/. */
#include "client/cli/command.h"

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
    agent_flags, agent_examples, OWN_EXECUTABLE, false};

static const struct cli_flag database_point_flags[] = {
    {.name = "config", .value = "FILE", .kind = CLI_FILE, .help = "the configuration file"},
    {.name = "check-config", .kind = CLI_SWITCH, .help = "check the settings, then exit"},
    {.name = "check", .kind = CLI_SWITCH, .help = "check the settings and the servers, and list standing access there, then exit"},
    {.name = "example", .kind = CLI_SWITCH, .help = "print example settings, then exit"},
    {.name = "accept-new-history", .kind = CLI_SWITCH, .help = "accept that the cluster's history has changed, after somebody has checked why; sets the kept state aside"},
    END};
EXAMPLES(provisioner_examples) = {
    {"settings to begin with", "lapse provisioner --example >provisioner.conf", "", NULL, 0}, NO_EXAMPLES};
const struct cli_command command_provisioner = {
    "provisioner", "", 0, 0, "give and take away database roles as grants begin and end",
    "An enforcement point for PostgreSQL and MariaDB where a proxy isn't possible, and for any other system through a program that you write. When a grant ends, its role is taken away and all connections of its subject are ended there. Runs until SIGTERM, which leaves the roles as they are. The settings are described in lapse-provisioner(5).\n\nWith --check the exit code is 1 when something is wrong.",
    database_point_flags, provisioner_examples, OWN_EXECUTABLE, false};

EXAMPLES(proxy_examples) = {
    {"settings to begin with", "lapse proxy --example >proxy.conf", "", NULL, 0}, NO_EXAMPLES};
const struct cli_command command_proxy = {
    "proxy", "", 0, 0, "run a proxy for databases that ends sessions when access ends",
    "An enforcement point for PostgreSQL: clients show a certificate, or a grant's token as the password, and get the database role for their action. Runs until SIGTERM (waits for sessions to end) or SIGINT (ends them); SIGHUP reads the settings and certificates again and reopens the statement logs. The settings are described in lapse-proxy(5).\n\nWith --check the exit code is 1 when something is wrong.",
    database_point_flags, proxy_examples, OWN_EXECUTABLE, false};
/* clang-format on */
