/* The flags and help of lapse probe. Its code is in client/enforce/probe/. */
#include "client/cli/command.h"

/* clang-format off */
static const struct cli_flag probe_flags[] = {
    {.name = "config", .value = "FILE", .kind = CLI_FILE, .help = "its settings, with the doors to test: lapse-probe(5)"},
    {.name = "once", .kind = CLI_SWITCH, .help = "test each door once, print the results, then exit"},
    {.name = "check-config", .kind = CLI_SWITCH, .help = "check the settings, then exit"},
    {.name = "example", .kind = CLI_SWITCH, .help = "print example settings, then exit"},
    END};
EXAMPLES(probe_examples) = {
    {"settings to begin with", "lapse probe --example >probe.conf", "", NULL, 0}, NO_EXAMPLES};
const struct cli_command command_probe = {
    "probe", "", 0, 0, "test from outside whether access really ends",
    "A door is a place where people get in: a web page, a database, ssh, sudo, or a program of yours. Every minute the command requests a grant for each door in its file, gets in, ends the grant, and checks that the door is closed. It runs until SIGTERM, and logs to standard error.\n\nWith --once the exit code is 0 when all is right, 7 when a door was open without access, and 4 when the test couldn't be done.",
    probe_flags, probe_examples, OWN_EXECUTABLE, false};
/* clang-format on */
