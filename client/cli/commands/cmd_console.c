/* The flags and help of lapse console. Its code is in client/integrations/console/. */
#include "client/cli/command.h"

static const struct cli_flag console_flags[] = {
    {
        .name = "listen",
        .value = "127.0.0.1:PORT",
        .kind = CLI_TEXT,
        .fallback = "127.0.0.1:7405",
        .help = "the loopback address to listen on; port 0 selects a free port",
    },
    {
        .name = "no-browser",
        .kind = CLI_SWITCH,
        .help = "do not open a browser; use the printed link in a browser on this machine, or through an SSH tunnel",
    },
    {
        .name = "public",
        .value = "URL",
        .kind = CLI_TEXT,
        .help = "serve a shared console at this HTTPS address, behind a reverse proxy; each user logs in separately",
    },
    {
        .name = "login",
        .value = "ADDRESS",
        .kind = CLI_TEXT,
        .help = "with --public: the cluster's login port, or several separated by commas",
    },
    {
        .name = "trust",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "with --public: the CA certificates to trust for the login port, PEM (default: the system's CA "
                "certificates)",
    },
    {
        .name = "issuer",
        .value = "NAME",
        .kind = CLI_TEXT,
        .help = "with --public: the issuer through which users log in, if the cluster has several",
    },
    {
        .name = "proxies",
        .value = "ADDRESSES",
        .kind = CLI_TEXT,
        .help = "with --public: the IP addresses or networks, separated by commas, of the reverse proxies whose "
                "X-Forwarded-For header the console accepts, or \"none\" (the default)",
    },
    {
        .name = "applications",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "the web applications to list and link to; FILE has a section [application NAME] for each, with the "
                "settings url, resource and action",
    },
    END,
};
EXAMPLES(console_examples) = {
    {.what = "open the console in the browser", .text = "lapse console", .as = DEV, .exit = -1},
    {
        .what = "on a machine without a browser: run ssh -L 7405:127.0.0.1:7405 MACHINE on your own machine, and open "
                "the link there",
        .text = "lapse console --no-browser",
        .as = DEV,
        .exit = -1,
    },
    NO_EXAMPLES,
};
const struct cli_command command_console = {
    .name = "console",
    .operands = "",
    .summary = "open the web console, with your credentials",
    .details = "The console shows your grants, the requests that await your approval, the progress of revocations, "
               "and the cluster's status. It has exactly your permissions, and runs until you stop the command.\n\n"
               "The console listens only on this machine. Other users of the machine cannot use it, because the "
               "link's secret is in a file that only you can read. If a console is already running, the command opens "
               "that one.\n\n"
               "With --public, the console is shared, and each user logs in with single sign-on. The subject of a "
               "database grant can then obtain a short-lived password and connection strings, and needs no `lapse` "
               "command. To bind grants to the browser's address, as the starter policy requires for a password, set "
               "--proxies.",
    .flags = console_flags,
    .examples = console_examples,
    .run = OWN_EXECUTABLE,
    .install_hint = INSTALL_INTEGRATION("console"),
    .remote = true,
    .offline = "public",
};
