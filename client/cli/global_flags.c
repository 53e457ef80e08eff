/* The flags that every command accepts. */
#include "base/limits.h"
#include "client/cli/command.h"

const struct cli_flag cli_global_flags[] = {
    CLUSTER_FLAGS,
    {
        .name = "profile",
        .value = "NAME",
        .kind = CLI_TEXT,
        .environment = "LAPSE_PROFILE",
        .help = "the profile that supplies the endpoints, certificate, key and CA file (default: the current profile)",
    },
    {
        .name = "timeout",
        .value = "DURATION",
        .kind = CLI_DURATION,
        .environment = "LAPSE_TIMEOUT",
        .fallback = "10s",
        .max = LIMIT_CALL_MS,
        .help = "the timeout of a call, including retries at other nodes; at most 1h",
    },
    {
        .name = "stale",
        .kind = CLI_SWITCH,
        .help = "read without a quorum from the first node of --endpoints that responds; recent changes may be missing",
    },
    {
        .name = "output",
        .value = "FORMAT",
        .kind = CLI_CHOICE,
        .choices = "table json id",
        .environment = "LAPSE_OUTPUT",
        .fallback = "table",
        .help = "table for people; json for programs (lists and watches print one object per line); id to print only "
                "the ids",
    },
    END,
};
