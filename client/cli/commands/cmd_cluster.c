/* lapse whoami, and the `lapse cluster` commands that have no file of their own. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/duration.h"
#include "base/time_parse.h"
#include "client/cli/command.h"
#include "client/cli/known_name.h"
#include "client/cli/outcome.h"
#include "client/cli/output.h"
#include "client/cli/side_effects.h"
#include "client/cli/voters.h"
#include "client/lib/call.h"
#include "client/lib/membership.h"
#include "client/lib/text/value.h"
#include "client/rpc.h"
#include "proto/policy/login.h"

/* Buffer size for the ID that `lapsed join` requires: the cluster's name and, after a restore, its epoch. */
#define CLUSTER_ID_SIZE (LIMIT_CLUSTER + 18)
#define POLL_INTERVAL_MS 200

static const char *cluster_id(const struct lapse_cluster_status *status, char id[CLUSTER_ID_SIZE])
{
    if (status->epoch_start.epoch == 0)
        (void)snprintf(id, CLUSTER_ID_SIZE, "%s", status->cluster);
    else
        (void)snprintf(id, CLUSTER_ID_SIZE, "%s.%" PRIx64, status->cluster, status->epoch);
    return id;
}

/* Prints the cluster time, and its offset from the node's clock. */
static void print_clock(FILE *out, const struct lapse_cluster_status *status)
{
    char by[VALUE_TIME_SIZE], moment[VALUE_TIME_SIZE];
    int64_t ahead_ms = status->time_ms - status->wall_ms;
    bool differs = status->time_ms != 0 && llabs(ahead_ms) > CLI_CLOCK_DIFFERS_MS;
    fprintf(out, "time       %s", value_format_moment(status->time_ms, false, moment));
    duration_format(llabs(ahead_ms), by, sizeof by);
    if (status->cluster_time.unverified)
        fprintf(out, ", unverified: all access is denied until you correct the nodes' clocks (NTP) or run `lapse "
                     "cluster set-time`");
    else if (differs)
        fprintf(out, ", %s %s the clock of node %" PRIu64, by, ahead_ms > 0 ? "ahead of" : "behind", status->node_id);
    duration_format(2 * (status->cluster_time.slow_until_ms - status->time_ms), by, sizeof by);
    if (status->cluster_time.slow_until_ms != 0)
        fprintf(out, ", at half speed for %s", by);
    fprintf(out, "\n");
}

/* Prints the certificates that operators keep offline in case logins are unavailable. */
static void print_certificates(FILE *out, const struct lapse_cluster_status *status)
{
    char expires[96];
    for (size_t i = 0; i < status->n_certificates; i++) {
        const struct lapse_offline_certificate *certificate = &status->certificates[i];
        value_format_time(certificate->expires_ms, status->time_ms, expires, sizeof expires);
        fprintf(out, "%s", i == 0 ? "offline    " : "           ");
        output_text(out, certificate->name);
        fprintf(out, "'s certificate expires %s\n", expires);
    }
}

/* Prints the preferred nodes, as in "node 2, then 3". */
static void print_preferred(FILE *out, const char *before, const struct lapse_preferred_node *nodes, size_t n,
                            const char *after)
{
    for (size_t i = 0; i < n; i++)
        fprintf(out, "%s%s %" PRIu64 "%s", i == 0 ? before : "", i == 0 ? "node" : ", then", nodes[i].id,
                i + 1 == n ? after : "");
}

static void add_latency_cell(struct output_table *table, uint64_t us)
{
    if (us == 0)
        output_table_strings(table, "-", NULL);
    else
        output_table_cell(table, "%.*fms", us < 10000 ? 2 : 0, (double)us / 1000);
}

static void print_nodes(FILE *out, const struct lapse_cluster_status *status)
{
    static const char *const titles[] = {"NODE",  "ADDRESS", "ROLE", "LINK",    "LEADER", "SYNC",
                                         "PAUSE", "RTT",     "LAG",  "VERSION", "LEVEL",  "CERTIFICATE EXPIRES"};
    char expires[96];
    struct output_table *table = output_table_new(ARRAY_LEN(titles), titles);
    for (size_t i = 0; i < status->n_nodes; i++) {
        const struct lapse_node_status *node = &status->nodes[i];
        const bool has_reported = node->log_index != 0 || node->lag_entries != 0;
        output_table_cell(table, "%" PRIu64, node->id);
        output_table_strings(table, node->address, node->role, node->link, node->id == status->leader_id ? "yes" : " ",
                             NULL);
        add_latency_cell(table, node->sync_us);
        output_table_cell(table, has_reported ? "%" PRIu32 "ms" : "-", node->pause_ms);
        add_latency_cell(table, node->round_trip_us);
        output_table_cell(table, has_reported ? "%" PRIu64 : "-", node->lag_entries);
        output_table_strings(table, *node->version == '\0' ? " " : node->version, NULL);
        output_table_cell(table, node->level == 0 ? " " : "%" PRIu32, node->level);
        value_format_time(node->certificate_expires_ms, status->time_ms, expires, sizeof expires);
        output_table_strings(table, expires, NULL);
    }
    output_table_print(table, out, "No nodes.");
    output_table_free(table);
}

static void print_status(FILE *out, const struct lapse_cluster_status *status)
{
    char expires[96];
    char id[CLUSTER_ID_SIZE];
    bool is_closed = status->epoch_start.epoch != 0 && status->epoch_start.opened_ms == 0;
    fprintf(out, "cluster    %s%s\n", cluster_id(status, id),
            is_closed ? " (restored, for operators only: lapse cluster open)" : "");
    fprintf(out, "domains    %s\n", *status->domains == '\0' ? "none" : status->domains);
    fprintf(out, "leader     ");
    fprintf(out, status->leader_id == 0 ? "none known\n" : "node %" PRIu64 ", term %" PRIu64 "\n", status->leader_id,
            status->term);
    print_preferred(out, "preferred  ", status->preference.nodes, status->preference.n_nodes, "\n");
    fprintf(out, "responder  node %" PRIu64 " (%s), version %s\n", status->node_id, status->state, status->version);
    fprintf(out, "state      epoch %" PRIu64 ", revision %" PRIu64 ", digest %s\n", status->epoch, status->revision,
            status->digest);
    fprintf(out, "log        committed %" PRIu64 ", applied %" PRIu64 ", snapshot %" PRIu64 "\n", status->commit_index,
            status->applied_index, status->snapshot_index);
    fprintf(out, "level      %" PRIu32 "\n", status->level);
    print_clock(out, status);
    value_format_time(status->ca_expires_ms, status->time_ms, expires, sizeof expires);
    fprintf(out, "CA         expires %s\n", expires);
    print_certificates(out, status);
    fprintf(out, "grants     %" PRIu64 " live, %" PRIu64 " ended; %" PRIu64 " watcher%s at this node\n\n",
            status->live_grants, status->ended_grants, status->watchers, status->watchers == 1 ? "" : "s");
    print_nodes(out, status);
    if (status->verdict[0] == '\0')
        return;
    fputc('\n', out);
    output_text(out, status->verdict);
    fputc('\n', out);
}

static int cmd_cluster_status(struct cli *cli)
{
    struct lapse_cluster_status status;
    struct lapse_error error, last_failure = {0};
    const int64_t wanted = cli_number(cli, "voters");
    lapse_result result = wanted == 0 ? lapse_ok() : voters_wait(cli, wanted, &last_failure, &error);
    if (lapse_is_ok(result))
        result = lapse_cluster_status(cli->client, NULL, cli->timeout_ms, &status, &error);
    if (!lapse_is_ok(result))
        return cli_fail(&error);
    /* Print on standard error, so that the output keeps its format. */
    for (size_t i = 0; i < status.n_warnings; i++) {
        fputs("WARNING: ", stderr);
        output_text(stderr, status.warnings[i]);
        fputc('\n', stderr);
    }
    if (cli_output(cli) == CLI_JSON)
        output_json_message(cli->out, &schema_cluster_status, &status);
    else
        print_status(cli->out, &status);
    lapse_cluster_status_free(&status);
    if (last_failure.code == LAPSE_OK)
        return CLI_OK;
    fputs("lapse: ", stderr);
    output_text(stderr, last_failure.message);
    fputc('\n', stderr);
    return CLI_UNAVAILABLE;
}

static void print_whoami(struct cli *cli, const struct lapse_found *me, const char *cluster)
{
    char roles[256];
    output_join(me->roles, me->n_roles, ",", roles, sizeof roles);
    if (cli_output(cli) == CLI_JSON) {
        json_t *names = json_array();
        for (size_t i = 0; i < me->n_roles; i++)
            json_array_append_new(names, json_string(me->roles[i]));
        output_json_line(cli->out, json_pack("{s:s, s:o, s:s, s:s*}", "name", me->name, "roles", names, "cluster",
                                             cluster, "profile", cli->profile));
    } else if (cli_output(cli) == CLI_ID) {
        fprintf(cli->out, "%s\n", me->name);
    } else {
        fprintf(cli->out, "name     ");
        output_text(cli->out, me->name);
        fprintf(cli->out, "\nroles    %s\ncluster  %s\n", roles, cluster);
        if (cli->profile == NULL)
            fprintf(cli->out, "profile  none: all settings come from flags and environment variables\n");
        else
            fprintf(cli->out, "profile  %s%s\n", cli->profile,
                    cli->in_part ? ", partly overridden by flags or environment variables" : "");
    }
}

static int cmd_whoami(struct cli *cli)
{
    char id[CLUSTER_ID_SIZE];
    struct lapse_cluster_status status;
    struct lapse_found me;
    struct lapse_error error;
    if (!lapse_is_ok(lapse_find(cli->client, NULL, cli->timeout_ms, &me, &error)))
        return cli_fail(&error);
    lapse_result result = lapse_cluster_status(cli->client, NULL, cli->timeout_ms, &status, &error);
    if (lapse_is_ok(result)) {
        print_whoami(cli, &me, cluster_id(&status, id));
        lapse_cluster_status_free(&status);
    }
    lapse_found_free(&me);
    return lapse_is_ok(result) ? CLI_OK : cli_fail(&error);
}

/* Prints one domain per line, for scripts. */
static int cmd_domains_list(struct cli *cli)
{
    struct lapse_cluster_status status;
    struct lapse_error error;
    if (!lapse_is_ok(lapse_cluster_status(cli->client, NULL, cli->timeout_ms, &status, &error)))
        return cli_fail(&error);
    for (const char *at = status.domains; *at != '\0';) {
        int len = (int)strcspn(at, " ");
        fprintf(cli->out, cli_output(cli) == CLI_JSON ? "{\"domain\": \"%.*s\"}\n" : "%.*s\n", len, at);
        at += at[len] == ' ' ? len + 1 : len;
    }
    lapse_cluster_status_free(&status);
    return CLI_OK;
}

/* Runs `lapse cluster domains add` and `domains remove`. */
static int cmd_set_domain(struct cli *cli)
{
    const bool own = cli->command == &command_cluster_domains_add;
    const struct lapse_set_domain_args args = {
        .request_id = cli_text(cli, "request-id"), .domain = cli->operands[0], .is_local = own};
    struct lapse_roles_change change;
    struct lapse_error error;
    if (!lapse_is_ok(lapse_set_domain(cli->client, &args, cli->timeout_ms, &change, &error)))
        return cli_fail(&error);
    if (cli_output(cli) == CLI_JSON)
        output_json_response(cli->out, &schema_roles_change, &change, cli_request_id());
    else if (own)
        fprintf(cli->out, "user:NAME@%s and spiffe://%s/user/NAME now refer to user:NAME.\n", args.domain, args.domain);
    else
        fprintf(cli->out,
                "%s is no longer a local domain. Its users no longer have the roles and grants of user:NAME.\n",
                args.domain);
    return CLI_OK;
}

static int cmd_register_certificate(struct cli *cli)
{
    const struct lapse_register_certificate_args args = {.request_id = cli_text(cli, "request-id")};
    struct lapse_roles_change change;
    struct lapse_error error;
    if (!lapse_is_ok(lapse_register_certificate(cli->client, &args, cli->timeout_ms, &change, &error)))
        return cli_fail(&error);
    if (cli_output(cli) == CLI_JSON)
        output_json_response(cli->out, &schema_roles_change, &change, cli_request_id());
    else
        fprintf(cli->out, "The certificate is registered. `lapse cluster status` shows when it expires.\n");
    return CLI_OK;
}

static int cmd_roles_list(struct cli *cli)
{
    struct lapse_role_list list;
    struct lapse_error error;
    if (cli_given(cli, "standing"))
        return cmd_role_expiries(cli);
    if (!lapse_is_ok(lapse_list_roles(cli->client, NULL, cli->timeout_ms, &list, &error)))
        return cli_fail(&error);
    if (cli_output(cli) == CLI_JSON) {
        for (size_t i = 0; i < list.n_bindings; i++)
            output_json_message(cli->out, &schema_role_binding, &list.bindings[i]);
    } else {
        static const char *const titles[] = {"MEMBER", "ROLES", "SCOPE"};
        struct output_table *table = output_table_new(3, titles);
        for (size_t i = 0; i < list.n_bindings; i++) {
            output_table_strings(table, list.bindings[i].member, NULL);
            output_table_words(table, list.bindings[i].roles, list.bindings[i].n_roles, "");
            output_table_words(table, list.bindings[i].scope, list.bindings[i].n_scope, "");
        }
        output_table_print(table, cli->out, "No roles.");
        output_table_free(table);
    }
    lapse_role_list_free(&list);
    return CLI_OK;
}

static bool is_role(const char *name)
{
    static const char *const roles[] = {"requester", "approver", "operator", "auditor", "enforcer", "prober"};
    for (size_t i = 0; i < sizeof roles / sizeof roles[0]; i++)
        if (strcmp(name, roles[i]) == 0)
            return true;
    return false;
}

static bool has_expiry_flags(const struct cli *cli)
{
    return cli_given(cli, "owner") || cli_given(cli, "expires") || cli_given(cli, "duration") ||
           cli_given(cli, "reason");
}

/* Sets a member's roles with an owner and an expiry. `expires_ms` is used if no flag specifies an expiry. */
static lapse_result send_role_expiry(struct cli *cli, const struct lapse_set_roles_args *roles, int64_t expires_ms,
                                     struct lapse_roles_change *done, struct lapse_error *error)
{
    const struct lapse_set_role_expiry_args args = {.request_id = roles->request_id,
                                                    .binding = roles->binding,
                                                    .owner = cli_text(cli, "owner"),
                                                    .expires_ms = cli_given(cli, "expires") ? cli_number(cli, "expires")
                                                                  : cli_given(cli, "duration")
                                                                      ? -cli_number(cli, "duration")
                                                                      : expires_ms,
                                                    .reason = cli_text(cli, "reason")};
    struct lapse_change change;
    if (args.owner != NULL)
        known_name_warn(cli, LAPSE_LOCK_SUBJECT, args.owner);
    lapse_result result = lapse_set_role_expiry(cli->client, &args, cli->timeout_ms, &change, error);
    if (!lapse_is_ok(result))
        return result;
    *done = (struct lapse_roles_change){change.epoch, change.revision, change.time_ms};
    lapse_change_free(&change);
    return result;
}

/* Returns true if the command leaves the member without the role requester, on which grants depend. */
static bool may_revoke_grants(const struct cli *cli)
{
    for (int i = 1; i < cli->n_operands; i++)
        if (strcmp(cli->operands[i], "requester") == 0)
            return false;
    return cli->command != &command_cluster_roles_certify;
}

static int send_roles(struct cli *cli, const struct lapse_set_roles_args *args)
{
    const bool certifies = cli->command == &command_cluster_roles_certify;
    struct lapse_roles_change change;
    struct lapse_error error;
    if (cli_given(cli, "expires") && cli_given(cli, "duration"))
        return cli_usage_error(cli, "specify either --expires or --duration, not both");
    if (cli_given(cli, "duration") && cli_number(cli, "duration") == 0)
        return cli_usage_error(
            cli, "--duration must be longer than 0; to remove roles now, set only the remaining roles or use --remove");
    lapse_result result =
        certifies || has_expiry_flags(cli)
            ? send_role_expiry(cli, args, certifies ? -LIMIT_ROLE_EXPIRY_MS_DEFAULT : 0, &change, &error)
            : lapse_set_roles(cli->client, args, cli->timeout_ms, &change, &error);
    if (!lapse_is_ok(result)) {
        /* NOT_FOUND means that the member has no roles, so the name may be mistyped. */
        int code = cli_fail(&error);
        if (error.code != LAPSE_NOT_FOUND)
            return code;
        known_name_warn(cli, LAPSE_LOCK_SUBJECT, cli->operands[0]);
        return CLI_NO_MATCH;
    }
    if (cli_output(cli) == CLI_JSON)
        output_json_response(cli->out, &schema_roles_change, &change, cli_request_id());
    else
        fprintf(cli->out, "Done, at revision %" PRIu64 ".\n", change.revision);
    return may_revoke_grants(cli) ? side_effects_await(cli, &(struct side_effects){change.revision}) : CLI_OK;
}

static bool names_enforcer(const struct cli *cli)
{
    for (int i = 1; i < cli->n_operands; i++)
        if (strcmp(cli->operands[i], "enforcer") == 0)
            return true;
    return false;
}

static int cmd_roles_set(struct cli *cli)
{
    struct lapse_set_roles_args args = {
        .request_id = cli_text(cli, "request-id"),
        .binding = {.member = cli->operands[0], .roles = cli->operands + 1, .n_roles = (size_t)cli->n_operands - 1}};
    char **scope;
    if (cli_given(cli, "remove") != (cli->n_operands == 1))
        return cli_usage_error(cli, "specify the roles, or use --remove to remove all roles");
    for (int i = 1; i < cli->n_operands; i++)
        if (!is_role(cli->operands[i]))
            return cli_usage_error(cli,
                                   "\"%s\" is not a role; use requester, approver, operator, auditor, enforcer, prober",
                                   cli->operands[i]);
    if (cli_given(cli, "remove") && has_expiry_flags(cli))
        return cli_usage_error(cli, "--remove cannot be combined with --owner, --expires, --duration or --reason");
    if (cli_given(cli, "scope") && !names_enforcer(cli))
        return cli_usage_error(cli, "--scope applies only to the enforcer role");
    int code = cli_given(cli, "remove") ? CLI_OK : known_name_check_member(cli, cli->operands[0]);
    if (code != CLI_OK)
        return code;
    args.binding.n_scope = cli_list(cli, "scope", &scope);
    args.binding.scope = (const char *const *)scope;
    code = send_roles(cli, &args);
    cli_list_free(scope, args.binding.n_scope);
    return code;
}

static int cmd_roles_certify(struct cli *cli)
{
    return send_roles(cli, &(struct lapse_set_roles_args){cli_text(cli, "request-id"), {.member = cli->operands[0]}});
}

/* Prints the resulting cluster time. */
static int print_time(struct cli *cli)
{
    struct lapse_cluster_status status;
    struct lapse_error error;
    if (!lapse_is_ok(lapse_cluster_status(cli->client, NULL, cli->timeout_ms, &status, &error)))
        return cli_fail(&error);
    print_clock(cli->out, &status);
    lapse_cluster_status_free(&status);
    return CLI_OK;
}

/* Maximum difference between a time that the operator enters and this machine's clock. Cluster time cannot go back, so
 * a mistyped year could not be corrected. */
#define TYPED_DIFFERS_MS (24ll * 3600 * 1000)

static int64_t now_ms(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_REALTIME, &now); /* Cannot fail. */
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static int cmd_set_time(struct cli *cli)
{
    struct lapse_set_time_args args = {.request_id = cli_text(cli, "request-id"),
                                       .time_ms = now_ms(),
                                       .keep_grants = cli_given(cli, "keep-grants"),
                                       .revoke_grants = cli_given(cli, "revoke-grants")};
    struct lapse_roles_change change;
    struct lapse_error error;
    if (strcmp(cli->operands[0], "now") != 0 &&
        (!time_parse_moment(cli->operands[0], '+', &args.time_ms) || args.time_ms <= 0))
        return cli_usage_error(cli, "\"%s\" is not a time: use now, or 2026-01-31T18:00:00Z", cli->operands[0]);
    if (llabs(args.time_ms - now_ms()) > TYPED_DIFFERS_MS)
        return cli_usage_error(
            cli, "the time differs from this machine's clock by more than a day; correct the clock, then use \"now\"");
    if (args.keep_grants && args.revoke_grants)
        return cli_usage_error(cli, "specify either --keep-grants or --revoke-grants, not both");
    if (!lapse_is_ok(lapse_set_time(cli->client, &args, cli->timeout_ms, &change, &error)))
        return cli_fail(&error);
    if (cli_output(cli) == CLI_JSON)
        output_json_response(cli->out, &schema_roles_change, &change, cli_request_id());
    const int code = cli_output(cli) == CLI_JSON ? CLI_OK : print_time(cli);
    return args.revoke_grants ? outcome_worst(code, outcome_of_barrier(cli, change.revision)) : code;
}

static int cmd_transfer(struct cli *cli)
{
    struct lapse_transfer_args args = {0};
    struct lapse_transfer transfer;
    struct lapse_error error;
    if (cli->n_operands == 1 && !cli_node_id(cli, 0, &args.node_id))
        return CLI_USAGE;
    if (!lapse_is_ok(lapse_transfer_leadership(cli->client, &args, cli->timeout_ms, &transfer, &error)))
        return cli_fail(&error);
    if (cli_output(cli) == CLI_JSON)
        output_json_response(cli->out, &schema_transfer, &transfer, cli_request_id());
    else
        fprintf(cli->out, "Node %" PRIu64 " is the leader.\n", transfer.leader_id);
    return CLI_OK;
}

static int cmd_prefer(struct cli *cli)
{
    struct lapse_preferred_node nodes[LIMIT_PEERS];
    const struct lapse_prefer_args args = {cli_text(cli, "request-id"), nodes, (size_t)cli->n_operands};
    struct lapse_roles_change change;
    struct lapse_error error;
    if (cli_given(cli, "clear") == (cli->n_operands > 0))
        return cli_usage_error(cli, "specify either the preferred leaders or --clear");
    for (int i = 0; i < cli->n_operands; i++)
        if (!cli_node_id(cli, i, &nodes[i].id))
            return CLI_USAGE;
    if (!lapse_is_ok(lapse_prefer(cli->client, &args, cli->timeout_ms, &change, &error)))
        return cli_fail(&error);
    if (cli_output(cli) == CLI_JSON)
        output_json_response(cli->out, &schema_roles_change, &change, cli_request_id());
    else if (args.n_nodes == 0)
        fprintf(cli->out, "No node is preferred as leader.\n");
    else
        print_preferred(cli->out, "Preferred as leader: ", nodes, args.n_nodes,
                        ". `lapse cluster status` shows the current leader.\n");
    return CLI_OK;
}

static int print_change(struct cli *cli, const struct lapse_node_change *change, const char *what)
{
    if (cli_output(cli) == CLI_JSON)
        output_json_response(cli->out, &schema_node_change, change, cli_request_id());
    else
        fprintf(cli->out, "%s; `lapse cluster status` shows when it is done.\n", what);
    return CLI_OK;
}

/* Writes the state of the responding node's link to node `id`, or "" if it does not list that node yet. */
static void query_link(struct cli *cli, uint64_t id, const char *address, char link[16])
{
    struct lapse_cluster_status status;
    struct lapse_error error;
    link[0] = '\0';
    if (!lapse_is_ok(lapse_cluster_status(cli->client, NULL, cli->timeout_ms, &status, &error)))
        return;
    for (size_t i = 0; i < status.n_nodes; i++)
        if (status.nodes[i].id == id && strcmp(status.nodes[i].address, address) == 0)
            (void)snprintf(link, 16, "%s", status.nodes[i].link);
    lapse_cluster_status_free(&status);
}

#define MOVE_WAIT_MS 5000

/* Returns whether the node connects within `timeout_ms`, and prints a warning if it does not. */
static bool await_connection(struct cli *cli, uint64_t id, const char *address, int64_t timeout_ms)
{
    char link[16];
    for (int64_t waited_ms = 0; waited_ms < timeout_ms; waited_ms += POLL_INTERVAL_MS) {
        query_link(cli, id, address, link);
        if (strcmp(link, "connected") == 0 || strcmp(link, "self") == 0)
            return true;
        (void)usleep(POLL_INTERVAL_MS * 1000);
    }
    fprintf(stderr,
            "lapse: node %" PRIu64
            " is not responding at %s yet. Check that it is running, with this cluster's id and a certificate for its "
            "node id. To correct the address: lapse cluster set-address %" PRIu64
            " HOST:PORT; to remove the node: lapse cluster remove-node %" PRIu64 "\n",
            id, address, id, id);
    return false;
}

/* Runs `lapse cluster add-node` and `set-address`. */
static int cmd_add_node(struct cli *cli)
{
    const bool moves = cli->command == &command_cluster_set_address;
    struct lapse_add_node_args args = {.address = cli->operands[1], .update_address = moves};
    struct lapse_node_change change;
    struct lapse_error error;
    if (!cli_node_id(cli, 0, &args.node_id))
        return CLI_USAGE;
    if (!lapse_is_ok(lapse_add_node(cli->client, &args, cli->timeout_ms, &change, &error)))
        return cli_fail(&error);
    int code = print_change(cli, &change, moves ? "The address is being changed" : "The node is being added");
    const bool is_connected = await_connection(cli, args.node_id, args.address, moves ? MOVE_WAIT_MS : cli->timeout_ms);
    /* A node is normally stopped while its address is changed, but a new node must already be running. */
    return is_connected || moves ? code : CLI_INCOMPLETE;
}

/* Requests the committed configuration. The cluster's status would also show a change that is not committed. */
static lapse_result list_members(struct cli *cli, int64_t timeout_ms, struct membership *membership,
                                 struct lapse_error *error)
{
    static const struct call_method method = {.path = MEMBERSHIP_LIST_PATH,
                                              .input = &call_message_codec,
                                              .output = &call_message_codec,
                                              .request_id_offset = CALL_NO_REQUEST_ID};
    const struct slice linearizable = slice_str(MEMBERSHIP_LINEARIZABLE_REQUEST);
    const struct call_message request = {.bytes = {linearizable.data, linearizable.len}};
    struct call_message response;
    lapse_result result = call_blocking(cli->client, &method, &request, (uint32_t)timeout_ms, &response, error);
    if (!lapse_is_ok(result))
        return result;
    if (!membership_decode(slice_of(response.bytes.data, response.bytes.len), membership))
        result = lapse_fail(error, LAPSE_UNKNOWN, "the node sent an invalid list of members");
    codec_release(&call_message_codec, &response);
    return result;
}

static lapse_result wait_for_removal(struct cli *cli, uint64_t id, int64_t until_ms, struct lapse_error *error)
{
    struct lapse_error cause;
    (void)lapse_fail(&cause, LAPSE_DEADLINE_EXCEEDED, "the timeout has expired");
    for (int64_t left_ms; (left_ms = until_ms - clock_boot_ms()) > 0; (void)usleep(POLL_INTERVAL_MS * 1000)) {
        struct membership membership;
        if (!lapse_is_ok(list_members(cli, left_ms, &membership, &cause)))
            break;
        if (membership_find(&membership, id) == NULL)
            return lapse_ok();
    }
    return lapse_fail(error, cause.code,
                      "cannot confirm that node %" PRIu64 " was removed: %.120s. Run the command again", id,
                      cause.message);
}

static int cmd_remove_node(struct cli *cli)
{
    const int64_t until_ms = clock_boot_ms() + cli->timeout_ms;
    struct lapse_remove_node_args args = {.discard_audit_records = cli_given(cli, "discard-audit-records")};
    struct lapse_node_change change;
    struct lapse_error error;
    if (!cli_node_id(cli, 0, &args.node_id))
        return CLI_USAGE;
    if (!lapse_is_ok(lapse_remove_node(cli->client, &args, cli->timeout_ms, &change, &error)) ||
        !lapse_is_ok(wait_for_removal(cli, args.node_id, until_ms, &error)))
        return cli_fail(&error);
    if (cli_output(cli) == CLI_JSON)
        output_json_response(cli->out, &schema_node_change, &change, cli_request_id());
    else
        fprintf(cli->out, "Node %" PRIu64 " was removed.\n", args.node_id);
    return CLI_OK;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

EXAMPLES(whoami_examples) = {
    {.what = "show the identity of your certificate", .text = "lapse whoami", .as = DEV},
    {.what = "show your identity in another cluster", .text = "lapse whoami --profile dev", .as = DEV},
    NO_EXAMPLES,
};
const struct cli_command command_whoami = {
    .name = "whoami",
    .operands = "",
    .summary = "show your name, your cluster and your roles",
    .details = "Your certificate determines your identity. With --output id, the command prints only your name.",
    .examples = whoami_examples,
    .run = cmd_whoami,
    .remote = true,
    .reads = true,
};

static const struct cli_flag status_flags[] = {
    {
        .name = "voters",
        .value = "N",
        .kind = CLI_NUMBER,
        .fallback = "0",
        .help = "wait until this many voters are connected and have caught up, at most --timeout",
    },
    END,
};
EXAMPLES(status_examples) = {
    {.what = "show the leader and the health of each node", .text = "lapse cluster status", .as = OPERATOR},
    {
        .what = "in a script, wait for three voters before restarting the next node",
        .text = "lapse cluster status --voters 3 --timeout 5m",
        .as = OPERATOR,
        .exit = -1,
    },
    NO_EXAMPLES,
};
const struct cli_command command_cluster_status = {
    .name = "cluster status",
    .operands = "",
    .summary = "show the status of the cluster, as reported by one node",
    .details =
        "For each node, SYNC is the duration of its log syncs, PAUSE the longest pause of its process in the last ten "
        "seconds, RTT its round trip to the responding node, and LAG the number of committed entries that it lacks. "
        "The last line is a verdict that names the nodes that are unreachable, slow or lagging, and lost audit "
        "records. The verdict does not cover disk space, and does not affect the exit code.\n\n"
        "With --voters, the exit code is 4 if, when the timeout expires, another number of voters is connected, a "
        "voter has not caught up with the Raft log or the audit log, or there is no leader. Lost audit records do not "
        "affect the exit code, because waiting cannot restore them.",
    .flags = status_flags,
    .examples = status_examples,
    .run = cmd_cluster_status,
    .remote = true,
    .reads = true,
};

EXAMPLES(domains_list_examples) = {
    {.what = "list the local domains", .text = "lapse cluster domains list", .as = OPERATOR},
    NO_EXAMPLES,
};
const struct cli_command command_cluster_domains_list = {
    .name = "cluster domains list",
    .operands = "",
    .summary = "list the local domains, whose users need no domain in their names",
    .examples = domains_list_examples,
    .run = cmd_domains_list,
    .remote = true,
    .reads = true,
};

static const struct cli_flag request_id_flags[] = {REQUEST_ID_FLAG, END};
EXAMPLES(domains_add_examples) = {
    {
        .what = "let users use their email addresses as names",
        .text = "lapse cluster domains add corp.example",
        .as = OPERATOR,
    },
    NO_EXAMPLES,
};
const struct cli_command command_cluster_domains_add = {
    .name = "cluster domains add",
    .operands = "DOMAIN",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "add a local domain",
    .details = "Afterwards, user:dev1, user:dev1@DOMAIN and spiffe://DOMAIN/user/dev1 are the same user. Add two "
               "domains only if the same name refers to the same person in both. The command fails while a name in "
               "that domain is in use, so add domains before you assign roles. Requires the operator role.",
    .flags = request_id_flags,
    .examples = domains_add_examples,
    .run = cmd_set_domain,
    .remote = true,
};

EXAMPLES(domains_remove_examples) = {
    {.what = "remove a mistyped domain", .text = "lapse cluster domains remove corp.example", .as = OPERATOR},
    NO_EXAMPLES,
};
const struct cli_command command_cluster_domains_remove = {
    .name = "cluster domains remove",
    .operands = "DOMAIN",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "remove a local domain",
    .details = "Afterwards, the domain's users are separate principals, without the roles and grants of user:NAME. "
               "This also applies to operators. Requires the operator role and a certificate from another domain.",
    .flags = request_id_flags,
    .examples = domains_remove_examples,
    .run = cmd_set_domain,
    .remote = true,
};

static const struct cli_flag roles_list_flags[] = {
    {
        .name = "standing",
        .kind = CLI_SWITCH,
        .help = "only standing (non-temporary) approvers, operators and auditors, with the owner and expiry of their "
                "roles",
    },
    END,
};
EXAMPLES(roles_list_examples) = {
    {.what = "list all role bindings", .text = "lapse cluster roles list", .as = OPERATOR},
    {
        .what = "list the standing admin roles and their expiry",
        .text = "lapse cluster roles list --standing",
        .as = OPERATOR,
    },
    NO_EXAMPLES,
};
const struct cli_command command_cluster_roles_list = {
    .name = "cluster roles list",
    .operands = "",
    .summary = "list all role bindings",
    .details = "With --standing, EXPIRES is the expiry of the role binding, or the due date of a campaign that "
               "requires its certification. To list temporary roles, run: lapse list --resource 'lapse/roles/*'. "
               "Requires the operator or auditor role.",
    .flags = roles_list_flags,
    .examples = roles_list_examples,
    .run = cmd_roles_list,
    .remote = true,
    .reads = true,
};

#define ROLES "requester approver operator auditor enforcer prober"
/* clang-format off */
#define EXPIRY_FLAGS \
    {.name = "owner", .value = "PRINCIPAL", .kind = CLI_TEXT, \
     .help = "the user who is responsible for the approver, operator and auditor roles (default: the current " \
             "owner, or you)"}, \
    {.name = "expires", .value = "TIME", .kind = CLI_TIME, \
     .help = "the time at which the approver, operator and auditor roles expire, at most 366 days from now"}, \
    {.name = "duration", .value = "DURATION", .kind = CLI_DURATION, \
     .help = "the time until the approver, operator and auditor roles expire, for example 90d; an alternative to " \
             "--expires"}, \
    REASON_FLAG
/* clang-format on */
static const struct cli_flag roles_set_flags[] = {
    {.name = "remove", .kind = CLI_SWITCH, .help = "remove all roles"},
    {
        .name = "scope",
        .value = "RESOURCE,...",
        .kind = CLI_LIST,
        .help = "the paths or subtrees for which an enforcer may enforce access (default: all resources)",
    },
    EXPIRY_FLAGS,
    YES_FLAG,
    REQUEST_ID_FLAG,
    END,
};
EXAMPLES(roles_set_examples) = {
    {
        .what = "allow a proxy to enforce access to one subtree",
        .text = "lapse cluster roles set spiffe://dev.lapse/proxy/edge1 enforcer --scope 'web/*'",
        .as = OPERATOR,
    },
    {
        .what = "add an auditor for the yearly audit",
        .text = "lapse cluster roles set user:audit1 auditor --owner user:oncall --duration 60d --yes",
        .as = OPERATOR,
    },
    {
        .what = "add a team of approvers by prefix, before any of them has logged in",
        .text = "lapse cluster roles set 'user:lead-*' approver --yes",
        .as = OPERATOR,
    },
    {
        .what = "remove the roles of a team that was added by prefix",
        .text = "lapse cluster roles set 'user:lead-*' --remove",
        .as = OPERATOR,
    },
    NO_EXAMPLES,
};
const struct cli_command command_cluster_roles_set = {
    .name = "cluster roles set",
    .operands = "MEMBER [ROLE...]",
    .operands_min = 1,
    .operands_max = 7,
    .summary = "set all roles of a principal",
    .details = "MEMBER is a principal, or a prefix of principals that ends in an asterisk. The principal does not "
               "have to exist yet, but a prefix that matches no principal requires --yes. Users of single sign-on "
               "must log in once before they can get any role other than requester. The roles are: " ROLES
               ". The approver, operator and auditor roles expire after 365 days, unless you specify another expiry. "
               "Setting them again without an expiry keeps the current one (lapse cluster roles list --standing). If "
               "a user loses the requester role, the user's grants are revoked, unless the "
               "revocation is held for confirmation (lapse lifecycle show). Requires the operator role. A temporary "
               "operator can assign and remove only the requester role.",
    .flags = roles_set_flags,
    .examples = roles_set_examples,
    .run = cmd_roles_set,
    .remote = true,
};

static const struct cli_flag roles_certify_flags[] = {EXPIRY_FLAGS, REQUEST_ID_FLAG, END};
EXAMPLES(roles_certify_examples) = {
    {
        .what = "certify a role for another 180 days",
        .text = "lapse cluster roles certify user:oncall --duration 180d --reason \"still on call\"",
        .as = OPERATOR,
    },
    NO_EXAMPLES,
};
const struct cli_command command_cluster_roles_certify = {
    .name = "cluster roles certify",
    .operands = "MEMBER",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "certify that an approver, operator or auditor still needs the role",
    .details = "Sets a new expiry for the role binding, by default in 365 days, and counts as its certification in "
               "open campaigns. You cannot certify your own roles. Requires the standing operator role.",
    .flags = roles_certify_flags,
    .examples = roles_certify_examples,
    .run = cmd_roles_certify,
    .remote = true,
};

EXAMPLES(register_certificate_examples) = {
    {
        .what = "run once with each of the two emergency operator certificates that are kept offline",
        .text = "lapse cluster register-certificate",
        .as = OPERATOR,
    },
    NO_EXAMPLES,
};
const struct cli_command command_cluster_register_certificate = {
    .name = "cluster register-certificate",
    .operands = "",
    .summary = "register the certificate that you keep offline",
    .details = "Two operators should keep certificates in a safe place, in case single sign-on fails. Run this "
               "command once with your offline certificate (--cert and --key). The command tests the certificate, and "
               "`lapse cluster status` then shows when it expires. The cluster stores neither the certificate nor its "
               "key. Requires the operator role, bound to your name.",
    .flags = request_id_flags,
    .examples = register_certificate_examples,
    .run = cmd_register_certificate,
    .remote = true,
};

static const struct cli_flag set_time_flags[] = {
    {
        .name = "keep-grants",
        .kind = CLI_SWITCH,
        .help = "if cluster time is ahead, keep the active grants; they then last longer, by at most the clock error",
    },
    {.name = "revoke-grants", .kind = CLI_SWITCH, .help = "if cluster time is ahead, revoke the active grants"},
    REQUEST_ID_FLAG,
    END,
};
EXAMPLES(set_time_examples) = {
    {
        .what = "correct the time after the nodes started with wrong clocks; this machine's clock must be correct",
        .text = "lapse cluster set-time now",
        .as = OPERATOR,
        .exit = -1,
    },
    NO_EXAMPLES,
};
const struct cli_command command_cluster_set_time = {
    .name = "cluster set-time",
    .operands = "TIME",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "correct the cluster's time",
    .details = "TIME is \"now\" (this machine's clock) or a time like 2026-01-31T18:00:00Z, within a day of that "
               "clock. `lapse cluster status` shows the current cluster time.\n\n"
               "Cluster time never moves backwards. If it is ahead, it runs at half speed until it is correct. Grants "
               "that are requested during that period have their normal duration. Grants that are already active last "
               "longer than planned, by at most the time difference, so you must choose whether to keep or revoke "
               "them. Cluster time can be set forward only while it is unverified, which happens when all nodes' "
               "machines have rebooted with wrong clocks. Requires the operator role.",
    .flags = set_time_flags,
    .examples = set_time_examples,
    .run = cmd_set_time,
    .remote = true,
};

EXAMPLES(transfer_examples) = {
    {
        .what = "transfer leadership to node 2 before maintenance of the leader",
        .text = "lapse cluster transfer 2",
        .as = OPERATOR,
        .exit = -1,
    },
    NO_EXAMPLES,
};
const struct cli_command command_cluster_transfer = {
    .name = "cluster transfer",
    .operands = "[NODE-ID]",
    .operands_max = 1,
    .summary = "transfer leadership to another node",
    .details = "Without NODE-ID, leadership goes to a preferred voter, or else to any voter that is up to date. After "
               "a transfer, `lapse cluster prefer` is suspended for ten minutes, or until the old leader is stopped. "
               "Requires the operator role.",
    .examples = transfer_examples,
    .run = cmd_transfer,
    .remote = true,
};

static const struct cli_flag prefer_flags[] = {
    {
        .name = "clear",
        .kind = CLI_SWITCH,
        .help = "clear the list of preferred leaders; the current leader remains the leader",
    },
    REQUEST_ID_FLAG,
    END,
};
EXAMPLES(prefer_examples) = {
    {
        .what = "prefer node 1 as the leader, because most users are close to it",
        .text = "lapse cluster prefer 1",
        .as = OPERATOR,
    },
    {.what = "clear the preference", .text = "lapse cluster prefer --clear", .as = OPERATOR},
    NO_EXAMPLES,
};
const struct cli_command command_cluster_prefer = {
    .name = "cluster prefer",
    .operands = "[NODE-ID...]",
    .operands_max = LIMIT_PEERS,
    .summary = "set the preferred leaders",
    .details = "List the most preferred node first. A leader transfers leadership to a node that precedes it in the "
               "list, after that node has been healthy and up to date for three seconds. While no preferred node is "
               "available, any other node can be the leader. The preference is suspended during an upgrade and after "
               "`lapse cluster transfer`; set it again to resume it. `lapse cluster status` shows the preference. "
               "Requires the operator role.",
    .flags = prefer_flags,
    .examples = prefer_examples,
    .run = cmd_prefer,
    .remote = true,
};

EXAMPLES(add_node_examples) = {
    {
        .what = "add a node that was created with `lapsed join`, using the address of its peer port",
        .text = "lapse cluster add-node 4 lapse4.example.org:7401",
        .as = OPERATOR,
        .exit = -1,
    },
    NO_EXAMPLES,
};
const struct cli_command command_cluster_add_node = {
    .name = "cluster add-node",
    .operands = "NODE-ID HOST:PORT",
    .operands_min = 2,
    .operands_max = 2,
    .summary = "add a node to the cluster",
    .details = "First create the node with `lapsed join` and start it. The node catches up and then becomes a voter "
               "automatically. The command exits with code 9 if the node does not connect within --timeout; the node "
               "then remains a member. The id of a removed node must not be reused. Requires the standing operator "
               "role.",
    .examples = add_node_examples,
    .run = cmd_add_node,
    .remote = true,
};

EXAMPLES(set_address_examples) = {
    {
        .what = "move node 2 to another machine or port",
        .text = "lapse cluster set-address 2 lapse2b.example.org:7401",
        .as = OPERATOR,
        .exit = -1,
    },
    NO_EXAMPLES,
};
const struct cli_command command_cluster_set_address = {
    .name = "cluster set-address",
    .operands = "NODE-ID HOST:PORT",
    .operands_min = 2,
    .operands_max = 2,
    .summary = "change a node's address",
    .details = "Specify the address at which the other nodes reach the node's peer port. Stop the node, set the "
               "address, and then start the node at the new address with its data directory and the new listen.peer. "
               "The other nodes keep running. Requires the standing operator role.",
    .examples = set_address_examples,
    .run = cmd_add_node,
    .remote = true,
};

static const struct cli_flag remove_node_flags[] = {
    {
        .name = "discard-audit-records",
        .kind = CLI_SWITCH,
        .help = "remove the node even if the cluster thereby loses audit records that no other member has",
    },
    END,
};
EXAMPLES(remove_node_examples) = {
    {.what = "remove a node whose disk is lost", .text = "lapse cluster remove-node 2", .as = OPERATOR, .exit = -1},
    NO_EXAMPLES,
};
const struct cli_command command_cluster_remove_node = {
    .name = "cluster remove-node",
    .operands = "NODE-ID",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "permanently remove a node from the cluster",
    .details = "The command waits until the removal is committed, for at most --timeout. Clients then reject the "
               "node, and certificates from its login signer become invalid. Never add a node with the same ID, "
               "because that makes the old certificate and signer valid again. Requires the standing operator role.\n\n"
               "The cluster rejects the removal, with exit code 5, if the node may have the last copy of an audit "
               "record. That also applies to a node that is down, but only while the other members lack records.",
    .flags = remove_node_flags,
    .examples = remove_node_examples,
    .run = cmd_remove_node,
    .remote = true,
};
