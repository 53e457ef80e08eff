/* Requests for several resources, whose grants form a bundle (proto/grant/bundle.h). */
#ifndef LAPSE_CLIENT_CLI_BUNDLES_H
#define LAPSE_CLIENT_CLI_BUNDLES_H

#include "client/cli/cli.h"
#include "proto/grant/bundle.h"

/* The resources of `lapse request`, each with its actions. */
struct bundle_items {
    struct lapse_request_item items[LIMIT_BUNDLE_MEMBERS];
    size_t n;
    char **resources, **actions; /* The strings that `items` borrows. */
    size_t n_resources, n_actions;
};

/* Reads --resource and --action into a zeroed struct, which the caller frees even after an error. If the two flags
 * alternate, each resource gets its own actions. Prints any usage error, and returns an exit code. */
int bundle_items_parse(struct cli *cli, struct bundle_items *items);
void bundle_items_free(struct bundle_items *items);

/* The grants that a command applies to. */
struct bundle_ids {
    const char *ids[LIMIT_BUNDLE_MEMBERS];
    size_t n;                     /* At least 1. */
    struct lapse_grant_view view; /* The first operand's grant, if it was read; zeroed otherwise. */
};

/* Selects the operands or, if there is only one and --only is absent, the members of its bundle. With `only_active`,
 * the members that are not active are omitted, unless the operand is one of them. Returns the error of reading the
 * operand's grant, in which case only the operand is selected. The caller frees `view`. */
lapse_result bundle_ids_select(struct cli *cli, bool only_active, struct bundle_ids *selected,
                               struct lapse_error *error) LAPSE_MUST_USE;

/* Prints one line for each member, and the command that approves the pending ones. Prints nothing if `n` is 0. */
void bundle_print_members(FILE *out, const struct lapse_grant *members, size_t n);

/* Size of a buffer for bundle_format_resource(). */
#define BUNDLE_RESOURCE_SIZE (LIMIT_RESOURCE + 64)
/* Returns the grant's resource for a list. For a member, it is written to `text` and followed by its position and the
 * last characters of its bundle's ID. */
const char *bundle_format_resource(const struct lapse_grant *grant, char text[BUNDLE_RESOURCE_SIZE]);

#endif
