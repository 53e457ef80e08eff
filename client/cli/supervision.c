#include "client/cli/supervision.h"

#include "base/check.h"
#include "base/escaped_output.h"
#include "client/rpc.h"

struct description {
    enum lapse_supervised_unit unit;
    const char *supervised, *outside;
};

/* Keep this table consistent with the table of G5 in docs/guarantees.md. */
static const struct description descriptions[] = {
    {LAPSE_UNIT_CLIENT_CONNECTION, "each client's connection to the reverse proxy",
     "requests and buffered data, such as uploads and messages, that the proxy has already read"},
    {LAPSE_UNIT_REGISTERED_SESSION, "each registered connection, with its handler and the work attached to it",
     "work that a handler or its framework has detached, and buffered data unless the server resets the connection"},
    {LAPSE_UNIT_LOGIN_PROCESSES, "the processes of each ssh or sudo session",
     "work handed to a daemon, such as a shared tmux server, cron or a container engine"},
    {LAPSE_UNIT_DATABASE_BACKEND, "each connection through the PostgreSQL proxy, with its backend",
     "work handed to another process, such as pg_cron or dblink"},
    {LAPSE_UNIT_PROCESS_TREE, "the process tree of each MCP server that the gateway has started",
     "work handed to a daemon, such as a shared tmux server, or behind an undeclared relay"},
    {LAPSE_UNIT_TOOL_CALL, "each tool call to a remote MCP server, until its result arrives",
     "jobs that continue after the result"},
};

static const struct description unknown = {.supervised = "a unit that this version of lapse cannot describe",
                                           .outside = "see the documentation of the enforcement point"};

/* Returns the description of the lowest bit of `units`, which must not be 0. */
static const struct description *describe_lowest(uint32_t units)
{
    for (size_t i = 0; i < ARRAY_LEN(descriptions); i++)
        if (descriptions[i].unit == (units & -units))
            return &descriptions[i];
    return &unknown;
}

json_t *supervision_describe(uint32_t units)
{
    json_t *list = json_array();
    for (; units != 0; units &= units - 1) {
        const struct description *description = describe_lowest(units);
        const char *name = description == &unknown ? "UNKNOWN" : lapse_supervised_unit_name(description->unit);
        json_array_append_new(list, json_pack("{s:s, s:s, s:s}", "unit", name, "supervised", description->supervised,
                                              "outside", description->outside));
    }
    return list;
}

void supervision_print(FILE *out, uint32_t units)
{
    for (; units != 0; units &= units - 1) {
        const struct description *description = describe_lowest(units);
        output_escaped(out, "\nSupervised: %s.\nNot supervised: %s.\n", description->supervised, description->outside);
    }
    fflush(out);
}

json_t *supervision_describe_observed(const struct lapse_exposure *observed, size_t n)
{
    json_t *list = n == 0 ? NULL : json_array();
    for (size_t i = 0; i < n; i++)
        json_array_append_new(list,
                              json_pack("{s:s, s:s}", "point", observed[i].point, "resources", observed[i].scope));
    return list;
}

void supervision_print_observed(FILE *out, const json_t *observed)
{
    size_t i;
    json_t *item;
    json_array_foreach (observed, i, item) {
        const char *point = json_string_value(json_object_get(item, "point"));
        if (i == 0)
            fputc('\n', out);
        output_escaped(out, "Only observed, so no access is denied: %s at %s.\n",
                       json_string_value(json_object_get(item, "resources")),
                       *point == '\0' ? "several points" : point);
    }
    fflush(out);
}
