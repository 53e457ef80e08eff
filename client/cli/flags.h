/* Flags that several commands share (command.h), as what they stand for. */
#ifndef LAPSE_CLIENT_CLI_FLAGS_H
#define LAPSE_CLIENT_CLI_FLAGS_H

#include "client/cli/cli.h"
#include "client/audit/records/audit_source.h"

/* ---- FILTER_FLAGS: which grants */

#define CLI_STATES_MAX 10

/* Borrows from the command line; `filter.states` points into the struct, which must not be copied. */
struct cli_filter {
    struct lapse_filter filter;
    enum lapse_grant_state states[CLI_STATES_MAX];
};

void cli_filter_take(const struct cli *cli, struct cli_filter *out);

/* ---- --from and --to: a period */

struct cli_period {
    int64_t from_ms; /* 0: the first record */
    int64_t to_ms;   /* exclusive; INT64_MAX: the last record */
};

/* Relative times ("-7d") count from the cluster's clock; an export has no clock, and takes absolute times only. Returns an
 * exit code, and has printed the error. */
int cli_period_take(struct cli *cli, struct cli_period *period);

/* ---- EXPORT_FLAG, ARCHIVE_FLAG and KEYS_FLAG: which records, and who has signed them */

/* Free `source` after a failure, too. */
lapse_result record_flags_take(const struct cli *cli, struct audit_source *source,
                               struct lapse_error *error) LAPSE_MUST_USE;
void record_flags_free(struct audit_source *source);
/* With any of the three flags a command reads all records, and doesn't ask a node for the few that it needs. */
bool record_flags_given(const struct cli *cli);

/* ---- UNTIL_FLAG: what to wait for */

enum lapse_wait cli_wait(const struct cli *cli);

#endif
