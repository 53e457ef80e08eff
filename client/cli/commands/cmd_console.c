/* The flags and help of lapse console. Its code is in client/console/. */
#include "client/cli/command.h"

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
    console_flags, console_examples, OWN_EXECUTABLE, true, "public"};
/* clang-format on */
