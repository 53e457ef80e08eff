/* The flags and help of lapse mcp. Its code is in client/integrations/mcp/. */
#include "client/cli/command.h"

static const struct cli_flag mcp_flags[] = {
    {.name = "config", .value = "FILE", .kind = CLI_FILE, .help = "the configuration file"},
    {
        .name = "to",
        .value = "URL",
        .kind = CLI_TEXT,
        .help = "the URL of the MCP server, for example http://127.0.0.1:3001/mcp",
    },
    {
        .name = "name",
        .value = "NAME",
        .kind = CLI_TEXT,
        .help = "the server's name; its tools become the resources mcp/NAME/TOOL",
    },
    {
        .name = "secret-file",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "a file with the secret that the server requires; AI agents never see the secret",
    },
    {
        .name = "default-user",
        .value = "USER",
        .kind = CLI_TEXT,
        .help = "the operating system user that runs COMMAND unless server.user is set (default: the gateway's user)",
    },
    {
        .name = "listen",
        .value = "ADDRESS",
        .kind = CLI_TEXT,
        .help = "the address to which AI agents connect: https://ADDRESS:PORT, http://127.0.0.1:PORT or unix:/PATH "
                "(default with --to: http://127.0.0.1:7490)",
    },
    {
        .name = "id",
        .value = "ID",
        .kind = CLI_TEXT,
        .help = "the id of this enforcement point, unique in the cluster (default: mcp-NAME-HOSTNAME)",
    },
    {
        .name = "endpoints",
        .value = "HOST:PORT,...",
        .kind = CLI_TEXT,
        .help = "without --config: addresses of the cluster's nodes (default: LAPSE_ENDPOINTS)",
    },
    {
        .name = "cert",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "without --config: the gateway's certificate, PEM, whose identity has the enforcer role (default: "
                "LAPSE_CERTIFICATE)",
    },
    {
        .name = "key",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "without --config: the gateway's private key, PEM (default: LAPSE_KEY)",
    },
    {
        .name = "ca",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "without --config: the CA certificates to trust, PEM (default: LAPSE_CA_FILE)",
    },
    {.name = "check-config", .kind = CLI_SWITCH, .help = "validate the configuration, then exit"},
    {.name = "example", .kind = CLI_SWITCH, .help = "print an example configuration, then exit"},
    {
        .name = "accept-new-history",
        .kind = CLI_SWITCH,
        .help = "accept that the cluster's history differs from the one that this point saved, and rename the saved "
                "state file; investigate the cause first",
    },
    END,
};
EXAMPLES(mcp_examples) = {
    {.what = "write an example configuration to a file", .text = "lapse mcp --example >mcp.conf", .as = ""},
    {
        .what = "validate a configuration given as flags; omit --check-config to run the gateway",
        .text = "lapse mcp --to http://127.0.0.1:3001/mcp --name tickets --check-config",
        .as = PROXY,
    },
    {
        .what = "let the gateway start a server that uses standard input and output",
        .text = "lapse mcp --name files --listen http://127.0.0.1:7490 --check-config -- env node server.js",
        .as = PROXY,
    },
    NO_EXAMPLES,
};
const struct cli_command command_mcp = {
    .name = "mcp",
    .operands = "[-- COMMAND...]",
    .summary = "run a gateway to an MCP server that cancels AI agents' tool calls when access ends",
    .details = "The gateway is an enforcement point for the Model Context Protocol. AI agents connect to the path "
               "/mcp, and present a client certificate or a grant's token (Authorization: Bearer). Each tool call "
               "requires a grant on mcp/NAME/TOOL. When access ends, running calls are cancelled and their results "
               "are discarded.\n\n"
               "With COMMAND, the gateway starts one server for each session, and kills all of that server's "
               "processes when a running call loses its access. If COMMAND is a relay such as docker or ssh, that "
               "does not prove that the call has stopped, so the revocation exits with 7, as with --to. "
               "If you also omit --listen, the gateway serves one AI "
               "agent on its own standard input and output. That agent passes its token in LAPSE_TOKEN.\n\n"
               "Settings come from --config FILE, which lapse-mcp(5) describes, and from flags, which take "
               "precedence. On SIGTERM the gateway lets running calls finish before it exits, and on SIGINT it stops "
               "them. SIGHUP reloads the configuration, the secret and the certificates. The gateway logs to standard "
               "error.",
    .flags = mcp_flags,
    .examples = mcp_examples,
    .run = OWN_EXECUTABLE,
    .install_hint = INSTALL_INTEGRATION("mcp"),
    .program = true,
};
