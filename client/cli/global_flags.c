/* The flags that every command accepts. */
#include "base/limits.h"
#include "client/cli/command.h"

/* clang-format off */
const struct cli_flag cli_global_flags[] = {
    CLUSTER_FLAGS,
    {.name = "profile", .value = "NAME", .kind = CLI_TEXT, .environment = "LAPSE_PROFILE",
     .help = "the profile that gives the four settings above; otherwise the one in use: lapse profile"},
    {.name = "timeout", .value = "DURATION", .kind = CLI_DURATION, .environment = "LAPSE_TIMEOUT", .fallback = "10s", .max = LIMIT_CALL_MS,
     .help = "how long a call may take, with retries at other nodes; at most 1h"},
    {.name = "stale", .kind = CLI_SWITCH,
     .help = "read from a single node, even if it is cut off: the first of --endpoints that answers. Newer changes may be missing"},
    {.name = "output", .value = "FORMAT", .kind = CLI_CHOICE, .choices = "table json id", .environment = "LAPSE_OUTPUT",
     .fallback = "table",
     .help = "table for people; json for programs (lists and watches: one object per line); id for only the grants' ids"},
    END};
/* clang-format on */
