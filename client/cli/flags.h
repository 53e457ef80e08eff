/* Parses the flags that several commands share (command.h). */
#ifndef LAPSE_CLIENT_CLI_FLAGS_H
#define LAPSE_CLIENT_CLI_FLAGS_H

#include "client/cli/cli.h"
#include "client/audit/records/audit_source.h"

/* --- FILTER_FLAGS: selecting grants ------------------------------------------------------------------------------- */

#define CLI_STATES_MAX 10

/* A filter that borrows from the command line. Do not copy the struct, because `filter.states` points into it. */
struct cli_filter {
    struct lapse_filter filter;
    enum lapse_grant_state states[CLI_STATES_MAX];
};

void cli_filter_parse(const struct cli *cli, struct cli_filter *out);

/* --- --from and --to: a period ------------------------------------------------------------------------------------ */

struct cli_period {
    int64_t from_ms; /* Start of the period; 0 means from the first record. */
    int64_t to_ms;   /* End of the period (exclusive); INT64_MAX means up to the last record. */
};

/* Parses --from and --to. Relative times ("-7d") are based on cluster time. An export has no clock, so it requires
 * absolute times. Prints any error and returns an exit code. */
int cli_period_parse(struct cli *cli, struct cli_period *period);
/* The flags of a command that prints a document about a period of the audit log. */
extern const struct cli_flag period_report_flags[];

/* --- EXPORT_FLAG, ARCHIVE_FLAG and KEYS_FLAG: the source of records, and their signing keys ----------------------- */

/* Fills `source` from the flags. Free it with record_flags_free, even after a failure. */
lapse_result record_flags_parse(const struct cli *cli, struct audit_source *source,
                                struct lapse_error *error) LAPSE_MUST_USE;
void record_flags_free(struct audit_source *source);
/* Returns whether any flag that record_flags_parse reads is given. The command then reads all records instead of
 * querying a node. */
bool record_flags_given(const struct cli *cli);

/* --- UNTIL_FLAG: the wait level ----------------------------------------------------------------------------------- */

enum lapse_wait cli_wait(const struct cli *cli);

#endif
