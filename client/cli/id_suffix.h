/* Resolves a suffix of a grant or task id to the full id. (A prefix would not do, because it is a timestamp.)
 *
 * The candidates come from the lists and audit records that the caller may read, so a suffix reveals nothing that
 * `lapse list` or `lapse audit query` would not show. A full id costs no request. */
#ifndef LAPSE_CLIENT_CLI_ID_SUFFIX_H
#define LAPSE_CLIENT_CLI_ID_SUFFIX_H

#include "client/cli/cli.h"
#include "proto/grant/grant.h"

#define ID_SUFFIX_MIN 8
#define ID_CANDIDATES_MAX 4

/* A search for the IDs that end with a suffix. Set `suffix`, and initialize the other members with zeros. */
struct id_search {
    const char *suffix;
    char candidates[ID_CANDIDATES_MAX][GRANT_ID_TEXT_SIZE];
    size_t n_candidates;
};

/* Adds `id` to the candidates if it ends with the suffix, in upper or lower case. Ignores duplicates. */
void id_search_add(struct id_search *search, const char *id);
/* Succeeds if there is exactly one candidate. Otherwise returns NOT_FOUND, or INVALID_ARGUMENT with the candidates. */
lapse_result id_search_finish(const struct id_search *search, struct lapse_error *error) LAPSE_MUST_USE;

/* Replaces each suffix among the command's arguments with the full id, which it prints on standard error. Then runs the
 * command and returns its exit code. */
int cli_resolve_ids_and_run(struct cli *cli);

#endif
