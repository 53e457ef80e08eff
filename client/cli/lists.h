/* Reads and prints the lists that the cluster returns in pages, such as locks, policies and grants.
 *
 *   call --> page --> each item --> a row, a line of JSON, or its ID, depending on --output
 *     ^--- page_token --'
 *
 * Pass `cli->page_token` as the page token in the call's arguments. */
#ifndef LAPSE_CLIENT_CLI_LISTS_H
#define LAPSE_CLIENT_CLI_LISTS_H

#include "client/cli/output.h"
#include "client/rpc.h"

struct cli_list {
    lapse_result (*call)(struct lapse_client *client, const void *args, uint32_t timeout_ms, void *page,
                         struct lapse_error *error);
    const struct codec_message *page, *item;
    size_t id; /* Offset, in an item, of the member that --output id prints. */
    enum cli_id_type { CLI_ID_STRING, CLI_ID_BYTES, CLI_ID_UINT64 } id_type;
};
extern const struct cli_list cli_accounts, cli_campaigns, cli_eligibilities, cli_grants, cli_held, cli_holds,
    cli_issuers, cli_locks, cli_logins, cli_points, cli_policies, cli_reviews, cli_role_expiries, cli_sessions;
extern const struct cli_list cli_exposures, cli_leavers, cli_offers, cli_scim_resources, cli_scim_clients, cli_tasks;

/* Called for each item. `now_ms` is the cluster time, or 0 if the list does not include it. */
typedef lapse_result (*cli_list_visit)(void *arg, const void *item, int64_t now_ms, struct lapse_error *error);
/* Calls `visit` for each item, and stops at the first failure. */
lapse_result cli_list_each(struct cli *cli, const struct cli_list *list, const void *args, cli_list_visit visit,
                           void *arg, struct lapse_error *error) LAPSE_MUST_USE;

/* Reads the lock on `target`, a canonical name. On success, `list->n_locks` is 1, or 0 if there is no such lock, and
 * the caller frees `list`. Returns INVALID_ARGUMENT if `target` exceeds LIMIT_RESOURCE, or the error of Locks.List. */
lapse_result cli_find_lock(struct cli *cli, enum lapse_lock_kind kind, const char *target, struct lapse_lock_list *list,
                           struct lapse_error *error) LAPSE_MUST_USE;

/* Reads the cluster's revision for an unlock, which then cannot lift a later lock. A caller that may not read locks
 * gets revision 1, which precedes every lock, because the unlock's own error is clearer. Returns any other error of
 * Locks.List. */
lapse_result cli_read_lock_revision(struct cli *cli, uint64_t *revision, struct lapse_error *error) LAPSE_MUST_USE;

struct cli_table {
    int n_columns;
    const char *const *titles;
    void (*add_row)(struct output_table *table, const void *item, int64_t now_ms);
    const char *none; /* The message that is printed if there are no rows. */
    /* The list's filter, or NULL. If there are no rows, unknown names in the filter are reported. */
    const struct lapse_filter *filter;
    bool (*shows)(const void *arg, const void *item); /* Selects the items to show; NULL: all items. */
    const void *arg;
    size_t limit; /* Maximum number of items; 0: no limit. */
};
/* Prints a list in the --output format. Returns an exit code. */
int cli_list_print(struct cli *cli, const struct cli_list *list, const void *args, const struct cli_table *form);

#define CLI_ID_HEX_SIZE 65
/* Formats an ID of up to 32 bytes in hex. Returns `hex`. */
const char *cli_id_hex(struct lapse_bytes id, char hex[CLI_ID_HEX_SIZE]);

#endif
