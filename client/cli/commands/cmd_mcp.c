/* The flags and help of lapse mcp. Its code is in client/enforce/mcp/. */
#include "client/cli/command.h"

/* clang-format off */
static const struct cli_flag mcp_flags[] = {
    {.name = "config", .value = "FILE", .kind = CLI_FILE, .help = "the configuration file"},
    {.name = "to", .value = "URL", .kind = CLI_TEXT, .help = "where the server is, for example http://127.0.0.1:3001/mcp"},
    {.name = "name", .value = "NAME", .kind = CLI_TEXT, .help = "the server's name: its tools are the resources mcp/NAME/TOOL"},
    {.name = "secret-file", .value = "FILE", .kind = CLI_FILE, .help = "a file with the secret that the server wants; agents never see it"},
    {.name = "listen", .value = "ADDRESS", .kind = CLI_TEXT, .help = "where agents connect: https://ADDRESS:PORT, http://127.0.0.1:PORT or unix:/PATH; with --to otherwise http://127.0.0.1:7490"},
    {.name = "id", .value = "ID", .kind = CLI_TEXT, .help = "of this enforcement point, unique in the cluster; otherwise mcp-NAME-HOSTNAME"},
    {.name = "endpoints", .value = "HOST:PORT,...", .kind = CLI_TEXT, .help = "without --config: addresses of the cluster's nodes; otherwise LAPSE_ENDPOINTS"},
    {.name = "cert", .value = "FILE", .kind = CLI_FILE, .help = "without --config: the gateway's certificate, PEM, with the role enforcer; otherwise LAPSE_CERTIFICATE"},
    {.name = "key", .value = "FILE", .kind = CLI_FILE, .help = "without --config: its private key, PEM; otherwise LAPSE_KEY"},
    {.name = "ca", .value = "FILE", .kind = CLI_FILE, .help = "without --config: certificates of the authorities to trust, PEM; otherwise LAPSE_CA_FILE"},
    {.name = "check-config", .kind = CLI_SWITCH, .help = "check the settings, then exit"},
    {.name = "example", .kind = CLI_SWITCH, .help = "print example settings, then exit"},
    {.name = "accept-new-history", .kind = CLI_SWITCH, .help = "accept that the cluster's history has changed, after somebody has checked why; sets the kept state aside"},
    END};
EXAMPLES(mcp_examples) = {
    {"settings to begin with", "lapse mcp --example >mcp.conf", "", NULL, 0},
    {"without a file; leave out --check-config to run it",
     "lapse mcp --to http://127.0.0.1:3001/mcp --name tickets --check-config", PROXY, NULL, 0},
    {"for a server over standard input, which the gateway starts",
     "lapse mcp --name files --listen http://127.0.0.1:7490 --check-config -- env node server.js", PROXY, NULL, 0},
    NO_EXAMPLES};
const struct cli_command command_mcp = {
    "mcp", "[-- COMMAND...]", 0, 0, "run a gateway to an MCP server that stops agents' calls when access ends",
    "An enforcement point for the Model Context Protocol. Agents connect to the path /mcp, and show a client certificate or a grant's token (Authorization: Bearer). Each call of a tool needs a grant on mcp/NAME/TOOL. When access ends, running calls are cancelled and their results are dropped.\n\nWith COMMAND the gateway starts the server itself, once for each session, and kills all its processes when a running call loses its access. Without --listen it then serves one agent on its own standard input and output, who shows its token in LAPSE_TOKEN.\n\nSettings come from --config FILE, see lapse-mcp(5), and from flags, which go first. Runs until SIGTERM (lets calls finish) or SIGINT (stops them); SIGHUP reads the settings, the secret and the certificates again. Logs to standard error.",
    mcp_flags, mcp_examples, OWN_EXECUTABLE, false, .program = true};
/* clang-format on */
