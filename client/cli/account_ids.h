/* Reads the file of `lapse account move --ids`, a CSV file with a row OLD-ID,NEW-ID for each account. */
#ifndef LAPSE_CLIENT_CLI_ACCOUNT_IDS_H
#define LAPSE_CLIENT_CLI_ACCOUNT_IDS_H

#include <jansson.h>

#include "base/result.h"

/* Sets `ids` to an object that maps each old ID to its new ID, which the caller frees. Returns INVALID_ARGUMENT with
 * the line for a row that does not have exactly two IDs, or that contradicts an earlier row. */
lapse_result account_ids_read(const char *path, json_t **ids, struct lapse_error *error) LAPSE_MUST_USE;

#endif
