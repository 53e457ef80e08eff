/* The flags and help of lapse agent and lapse proxy.
 * Their code is in client/agent/ and client/integrations/. */
#include "client/cli/command.h"

#define NEW_HISTORY_FLAG                                                                                               \
    {.name = "accept-new-history",                                                                                     \
     .kind = CLI_SWITCH,                                                                                               \
     .help =                                                                                                           \
         "accept that the cluster's history has changed, and set the saved state aside; investigate the cause first"}

static const struct cli_flag agent_flags[] = {
    {.name = "config", .value = "FILE", .kind = CLI_FILE, .help = "the configuration file; see lapse-agent(5)"},
    {.name = "check-config", .kind = CLI_SWITCH, .help = "validate the configuration, then exit"},
    {
        .name = "check",
        .kind = CLI_SWITCH,
        .help = "validate the configuration, list the ways in which a user could bypass the agent, then exit",
    },
    {.name = "example", .kind = CLI_SWITCH, .help = "print an example configuration, then exit"},
    NEW_HISTORY_FLAG,
    END,
};
EXAMPLES(agent_examples) = {
    {.what = "write an example configuration to a file", .text = "lapse agent --example >agent.conf", .as = ""},
    NO_EXAMPLES,
};
const struct cli_command command_agent = {
    .name = "agent",
    .is_stable = true,
    .operands = "",
    .summary = "run a sidecar that checks access for proxies and programs on this machine",
    .details = "The agent is an enforcement point for nginx (auth_request), HAProxy, Envoy (ext_authz) "
               "and other programs. It runs until SIGTERM. SIGHUP reloads the configuration, and SIGUSR2 restarts the "
               "agent without closing its sessions. It logs to standard error.\n\n"
               "With --check, the exit code is 1 if a check fails.",
    .flags = agent_flags,
    .examples = agent_examples,
    .run = OWN_EXECUTABLE,
    .install_hint = INSTALL_PACKAGE("lapse-agent"),
};

static const struct cli_flag proxy_flags[] = {
    {.name = "config", .value = "FILE", .kind = CLI_FILE, .help = "the configuration file"},
    {.name = "check-config", .kind = CLI_SWITCH, .help = "validate the configuration, then exit"},
    {
        .name = "check",
        .kind = CLI_SWITCH,
        .help = "validate the configuration, check the database servers, list the access that exists there without a "
                "grant, then exit",
    },
    {.name = "example", .kind = CLI_SWITCH, .help = "print an example configuration, then exit"},
    NEW_HISTORY_FLAG,
    END,
};
EXAMPLES(proxy_examples) = {
    {.what = "write an example configuration to a file", .text = "lapse proxy --example >proxy.conf", .as = ""},
    NO_EXAMPLES,
};
const struct cli_command command_proxy = {
    .name = "proxy",
    .is_stable = true,
    .operands = "",
    .summary = "run a database proxy that terminates sessions when access ends",
    .details = "The proxy is an enforcement point for PostgreSQL. A client presents a certificate, or a grant's token "
               "as the password, and gets the database role for its action. On SIGTERM the proxy waits for the open "
               "sessions before it exits, and on SIGINT it terminates them. SIGHUP reloads the configuration and the "
               "certificates, and reopens the statement logs. lapse-proxy(5) describes the configuration.\n\n"
               "With --check, the exit code is 1 if a check fails.",
    .flags = proxy_flags,
    .examples = proxy_examples,
    .run = OWN_EXECUTABLE,
    .install_hint = INSTALL_INTEGRATION("proxy"),
};
