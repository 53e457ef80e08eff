/* The flags and help of lapse probe. Its code is in client/integrations/probe/. */
#include "client/cli/command.h"

static const struct cli_flag probe_flags[] = {
    {
        .name = "config",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "the configuration file, which lists the targets to test; see lapse-probe(5)",
    },
    {.name = "once", .kind = CLI_SWITCH, .help = "test each target once, print the results, then exit"},
    {.name = "check-config", .kind = CLI_SWITCH, .help = "validate the configuration, then exit"},
    {.name = "example", .kind = CLI_SWITCH, .help = "print an example configuration, then exit"},
    END,
};
EXAMPLES(probe_examples) = {
    {.what = "write an example configuration to a file", .text = "lapse probe --example >probe.conf", .as = ""},
    NO_EXAMPLES,
};
const struct cli_command command_probe = {
    .name = "probe",
    .operands = "",
    .summary = "test end to end that revoked access is really denied",
    .details = "A target is a protected service: a web page, a database, ssh, sudo, or a program of yours. Every "
               "minute, the probe requests a grant for each target in its configuration, accesses the target, ends "
               "the grant, and checks that access is then denied. It runs until SIGTERM, and logs to standard "
               "error.\n\n"
               "With --once, the exit code is 0 if all tests pass, 7 if a target was accessible without a grant, and "
               "4 if a test could not be completed.",
    .flags = probe_flags,
    .examples = probe_examples,
    .run = OWN_EXECUTABLE,
    .install_hint = INSTALL_INTEGRATION("probe"),
};
