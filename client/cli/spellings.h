/* Finds the spellings of a ticket or a label. Grants.List ignores letter case and surrounding spaces in both, but
 * Grants.BulkRevoke compares bytes, so each spelling needs a revocation of its own. That call fails with ABORTED
 * while another spelling is live (node/handlers/bulk_spellings.h). */
#ifndef LAPSE_CLIENT_CLI_SPELLINGS_H
#define LAPSE_CLIENT_CLI_SPELLINGS_H

#include "base/limits.h"
#include "client/cli/lists.h"
#include "proto/limits.h"

/* Maximum number of spellings that one command revokes, in addition to the typed one. */
#define SPELLINGS_MAX 16

/* A member is empty if the filter does not have it. */
struct spelling {
    char ticket[LIMIT_TICKET + 1], label[LIMIT_LABEL_KEY + 1 + LIMIT_LABEL_VALUE + 1];
};

struct spellings {
    uint32_t n;
    struct spelling items[SPELLINGS_MAX];
};

/* Lists the spellings, other than the filter's own, of the live grants that match `filter`. It finds none if the filter
 * has neither a ticket nor a label. Returns RESOURCE_EXHAUSTED if there are more than SPELLINGS_MAX, or the error of
 * Grants.List. `found` then has those that were found before. */
lapse_result spellings_find(struct cli *cli, const struct lapse_filter *filter, struct spellings *found,
                            struct lapse_error *error) LAPSE_MUST_USE;

/* Derives the request ID for the revocation of a spelling from the command's request ID. Returns `out`. */
const char *spelling_request_id(const struct spelling *spelling, const char *request_id, char out[CLI_ID_HEX_SIZE]);

#endif
