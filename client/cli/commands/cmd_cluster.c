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
#include "client/cli/nobody.h"
#include "client/cli/output.h"
#include "client/lib/call.h"
#include "client/lib/membership.h"
#include "client/lib/text/value.h"
#include "client/rpc.h"
#include "proto/policy/login.h"

/* Buffer size for the ID that `lapsed join` requires: the cluster's name and, after a restore, its epoch. */
#define CLUSTER_ID_SIZE (LIMIT_CLUSTER + 18)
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
        fprintf(
            out,
            ", in doubt: all access is denied until the nodes' clocks are right (NTP), or `lapse cluster set-time`");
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
    char ends[96];
    for (size_t i = 0; i < status->n_certificates; i++) {
        const struct lapse_offline_certificate *certificate = &status->certificates[i];
        value_format_time(certificate->expires_ms, status->time_ms, ends, sizeof ends);
        fprintf(out, "%s", i == 0 ? "offline    " : "           ");
        output_text(out, certificate->name);
        fprintf(out, "'s certificate ends %s\n", ends);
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

static void print_status(FILE *out, const struct lapse_cluster_status *status)
{
    static const char *const titles[] = {"NODE",  "ADDRESS", "ROLE",  "LINK",
                                         "LEADS", "VERSION", "LEVEL", "CERTIFICATE ENDS"};
    char ends[96];
    char id[CLUSTER_ID_SIZE];
    bool is_closed = status->epoch_start.epoch != 0 && status->epoch_start.opened_ms == 0;
    fprintf(out, "cluster    %s%s\n", cluster_id(status, id),
            is_closed ? " (restored, for operators only: lapse cluster open)" : "");
    fprintf(out, "domains    %s\n", *status->domains == '\0' ? "none" : status->domains);
    fprintf(out, "leader     ");
    fprintf(out, status->leader_id == 0 ? "none known\n" : "node %" PRIu64 ", term %" PRIu64 "\n", status->leader_id,
            status->term);
    print_preferred(out, "preferred  ", status->preference.nodes, status->preference.n_nodes, "\n");
    fprintf(out, "answered   node %" PRIu64 " (%s), version %s\n", status->node_id, status->state, status->version);
    fprintf(out, "state      epoch %" PRIu64 ", revision %" PRIu64 ", digest %s\n", status->epoch, status->revision,
            status->digest);
    fprintf(out, "log        committed %" PRIu64 ", applied %" PRIu64 ", snapshot %" PRIu64 "\n", status->commit_index,
            status->applied_index, status->snapshot_index);
    fprintf(out, "level      %" PRIu32 "\n", status->level);
    print_clock(out, status);
    value_format_time(status->ca_expires_ms, status->time_ms, ends, sizeof ends);
    fprintf(out, "authority  ends %s\n", ends);
    print_certificates(out, status);
    fprintf(out, "grants     %" PRIu64 " live, %" PRIu64 " ended; %" PRIu64 " watchers at this node\n\n",
            status->live_grants, status->ended_grants, status->watchers);
    struct output_table *table = output_table_new(8, titles);
    for (size_t i = 0; i < status->n_nodes; i++) {
        const struct lapse_node_status *node = &status->nodes[i];
        output_table_cell(table, "%" PRIu64, node->id);
        output_table_texts(table, node->address, node->role, node->link, node->id == status->leader_id ? "yes" : " ",
                           *node->version == '\0' ? " " : node->version, NULL);
        output_table_cell(table, node->level == 0 ? " " : "%" PRIu32, node->level);
        value_format_time(node->certificate_expires_ms, status->time_ms, ends, sizeof ends);
        output_table_texts(table, ends, NULL);
    }
    output_table_print(table, out, "No nodes.");
    output_table_free(table);
}

static int64_t count_connected_voters(const struct lapse_cluster_status *status)
{
    int64_t n = 0;
    for (size_t i = 0; i < status->n_nodes; i++)
        n += strcmp(status->nodes[i].role, "voter") == 0 && strcmp(status->nodes[i].link, "unreachable") != 0;
    return n;
}

#define POLL_INTERVAL_MS 200

/* Waits until `wanted` voters are connected. It also returns OK after --timeout, so the caller must check the
 * number. */
static lapse_result wait_for_voters(struct cli *cli, int64_t wanted, struct lapse_error *error)
{
    int64_t until_ms = clock_boot_ms() + cli->timeout_ms;
    for (;;) {
        struct lapse_cluster_status status;
        lapse_result result = lapse_cluster_status(cli->client, NULL, cli->timeout_ms, &status, error);
        if (!lapse_is_ok(result))
            return result;
        bool is_over = count_connected_voters(&status) == wanted || clock_boot_ms() >= until_ms;
        lapse_cluster_status_free(&status);
        if (is_over)
            return result;
        (void)usleep(POLL_INTERVAL_MS * 1000);
    }
}

static int cmd_cluster_status(struct cli *cli)
{
    struct lapse_cluster_status status;
    struct lapse_error error;
    int64_t wanted = cli_number(cli, "voters"), there;
    lapse_result result = wanted == 0 ? lapse_ok() : wait_for_voters(cli, wanted, &error);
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
    there = count_connected_voters(&status);
    lapse_cluster_status_free(&status);
    if (wanted == 0 || there == wanted)
        return CLI_OK;
    fprintf(stderr, "lapse: %" PRId64 " voters are connected, not %" PRId64 "\n", there, wanted);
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
            fprintf(cli->out, "profile  none: all by flags and variables\n");
        else
            fprintf(cli->out, "profile  %s%s\n", cli->profile,
                    cli->in_part ? ", but for what flags and variables say" : "");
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
        output_json_answer(cli->out, &schema_roles_change, &change, cli_request_id());
    else if (own)
        fprintf(cli->out, "user:NAME@%s and spiffe://%s/user/NAME are user:NAME from now on.\n", args.domain,
                args.domain);
    else
        fprintf(cli->out, "%s is no longer one of the cluster's own domains: its people are strangers here.\n",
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
        output_json_answer(cli->out, &schema_roles_change, &change, cli_request_id());
    else
        fprintf(cli->out, "Registered: `lapse cluster status` shows when it expires.\n");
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
            output_table_texts(table, list.bindings[i].member, NULL);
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
        nobody_tell(cli, LAPSE_LOCK_SUBJECT, args.owner);
    lapse_result result = lapse_set_role_expiry(cli->client, &args, cli->timeout_ms, &change, error);
    if (!lapse_is_ok(result))
        return result;
    *done = (struct lapse_roles_change){change.epoch, change.revision, change.time_ms};
    lapse_change_free(&change);
    return result;
}

static int send_roles(struct cli *cli, const struct lapse_set_roles_args *args)
{
    const bool certifies = cli->command == &command_cluster_roles_certify;
    struct lapse_roles_change change;
    struct lapse_error error;
    if (cli_given(cli, "expires") && cli_given(cli, "duration"))
        return cli_usage_error(cli, "name the end with --expires or --duration, not with both");
    if (cli_given(cli, "duration") && cli_number(cli, "duration") == 0)
        return cli_usage_error(cli,
                               "--duration must be longer than 0; to end roles now, set the others or use --remove");
    lapse_result result =
        certifies || has_expiry_flags(cli)
            ? send_role_expiry(cli, args, certifies ? -LIMIT_ROLE_EXPIRY_MS_DEFAULT : 0, &change, &error)
            : lapse_set_roles(cli->client, args, cli->timeout_ms, &change, &error);
    if (!lapse_is_ok(result)) {
        /* NOT_FOUND means that the member has no roles, so the name may be mistyped. */
        int code = cli_fail(&error);
        if (error.code != LAPSE_NOT_FOUND)
            return code;
        nobody_tell(cli, LAPSE_LOCK_SUBJECT, cli->operands[0]);
        return CLI_NOBODY;
    }
    if (cli_output(cli) == CLI_JSON)
        output_json_answer(cli->out, &schema_roles_change, &change, cli_request_id());
    else
        fprintf(cli->out, "Done, at revision %" PRIu64 ".\n", change.revision);
    return CLI_OK;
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
        return cli_usage_error(cli, "name the roles, or remove them all with --remove");
    for (int i = 1; i < cli->n_operands; i++)
        if (!is_role(cli->operands[i]))
            return cli_usage_error(cli,
                                   "\"%s\" is not a role: requester, approver, operator, auditor, enforcer, prober",
                                   cli->operands[i]);
    if (cli_given(cli, "remove") && has_expiry_flags(cli))
        return cli_usage_error(cli,
                               "--remove ends the roles now: leave out --owner, --expires, --duration and --reason");
    if (cli_given(cli, "scope") && !names_enforcer(cli))
        return cli_usage_error(cli, "--scope is for an enforcer: what it may guard");
    int code = cli_given(cli, "remove") ? CLI_OK : nobody_check_member(cli, cli->operands[0]);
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

/* Maximum difference from this machine's clock. Cluster time cannot go back, so a mistyped year could not be
 * corrected. */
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
        return cli_usage_error(cli,
                               "that is more than a day from this machine's clock: correct the clock, then use now");
    if (args.keep_grants && args.revoke_grants)
        return cli_usage_error(cli, "give either --keep-grants or --revoke-grants");
    if (!lapse_is_ok(lapse_set_time(cli->client, &args, cli->timeout_ms, &change, &error)))
        return cli_fail(&error);
    if (cli_output(cli) != CLI_JSON)
        return print_time(cli);
    output_json_answer(cli->out, &schema_roles_change, &change, cli_request_id());
    return CLI_OK;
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
        output_json_answer(cli->out, &schema_transfer, &transfer, cli_request_id());
    else
        fprintf(cli->out, "Node %" PRIu64 " leads.\n", transfer.leader_id);
    return CLI_OK;
}

static int cmd_prefer(struct cli *cli)
{
    struct lapse_preferred_node nodes[LIMIT_PEERS];
    const struct lapse_prefer_args args = {cli_text(cli, "request-id"), nodes, (size_t)cli->n_operands};
    struct lapse_roles_change change;
    struct lapse_error error;
    if (cli_given(cli, "clear") == (cli->n_operands > 0))
        return cli_usage_error(cli, "name the nodes that should lead, or give --clear alone");
    for (int i = 0; i < cli->n_operands; i++)
        if (!cli_node_id(cli, i, &nodes[i].id))
            return CLI_USAGE;
    if (!lapse_is_ok(lapse_prefer(cli->client, &args, cli->timeout_ms, &change, &error)))
        return cli_fail(&error);
    if (cli_output(cli) == CLI_JSON)
        output_json_answer(cli->out, &schema_roles_change, &change, cli_request_id());
    else if (args.n_nodes == 0)
        fprintf(cli->out, "Any node may lead.\n");
    else
        print_preferred(cli->out, "Preferred as leader: ", nodes, args.n_nodes,
                        ". `lapse cluster status` shows who leads.\n");
    return CLI_OK;
}

static int print_change(struct cli *cli, const struct lapse_node_change *change, const char *what)
{
    if (cli_output(cli) == CLI_JSON)
        output_json_answer(cli->out, &schema_node_change, change, cli_request_id());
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

#define CONNECT_WAIT_MS 5000

/* Waits briefly for the node to connect, and prints a warning if it does not. */
static void warn_unless_connected(struct cli *cli, uint64_t id, const char *address)
{
    char link[16];
    for (int waited_ms = 0; waited_ms < CONNECT_WAIT_MS; waited_ms += POLL_INTERVAL_MS) {
        query_link(cli, id, address, link);
        if (strcmp(link, "connected") == 0 || strcmp(link, "self") == 0)
            return;
        (void)usleep(POLL_INTERVAL_MS * 1000);
    }
    fprintf(stderr,
            "lapse: node %" PRIu64
            " doesn't answer at %s yet: is it started, with this cluster's id, and a certificate for its"
            " number? A wrong address: lapse cluster set-address %" PRIu64
            " HOST:PORT; to take it out: lapse cluster remove-node %" PRIu64 "\n",
            id, address, id, id);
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
    warn_unless_connected(cli, args.node_id, args.address);
    return code;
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
    struct lapse_error why;
    (void)lapse_fail(&why, LAPSE_DEADLINE_EXCEEDED, "the timeout has expired");
    for (int64_t left_ms; (left_ms = until_ms - clock_boot_ms()) > 0; (void)usleep(POLL_INTERVAL_MS * 1000)) {
        struct membership membership;
        if (!lapse_is_ok(list_members(cli, left_ms, &membership, &why)))
            break;
        if (membership_find(&membership, id) == NULL)
            return lapse_ok();
    }
    return lapse_fail(error, why.code,
                      "cannot confirm that node %" PRIu64 " was removed: %.120s. Run the command again", id,
                      why.message);
}

static int cmd_remove_node(struct cli *cli)
{
    const int64_t until_ms = clock_boot_ms() + cli->timeout_ms;
    struct lapse_remove_node_args args = {0};
    struct lapse_node_change change;
    struct lapse_error error;
    if (!cli_node_id(cli, 0, &args.node_id))
        return CLI_USAGE;
    if (!lapse_is_ok(lapse_remove_node(cli->client, &args, cli->timeout_ms, &change, &error)) ||
        !lapse_is_ok(wait_for_removal(cli, args.node_id, until_ms, &error)))
        return cli_fail(&error);
    if (cli_output(cli) == CLI_JSON)
        output_json_answer(cli->out, &schema_node_change, &change, cli_request_id());
    else
        fprintf(cli->out, "Node %" PRIu64 " was removed.\n", args.node_id);
    return CLI_OK;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

/* clang-format off */
EXAMPLES(whoami_examples) = {
    {"which certificate is this?", "lapse whoami", DEV, NULL, 0},
    {"and at another cluster?", "lapse whoami --profile dev", DEV, NULL, 0}, NO_EXAMPLES};
const struct cli_command command_whoami = {
    "whoami", "", 0, 0, "show your name, your cluster, and what you may do there", "Your certificate says who you are. With --output id it prints only the name.", NULL, whoami_examples, cmd_whoami, true, .reads = true};

static const struct cli_flag status_flags[] = {
    {.name = "voters", .value = "N", .kind = CLI_NUMBER, .fallback = "0", .help = "wait until this many voters are connected, at most --timeout"}, END};
EXAMPLES(status_examples) = {
    {"which node leads, and which are connected", "lapse cluster status", OPERATOR, NULL, 0},
    {"in a script, before the next node is restarted", "lapse cluster status --voters 3 --timeout 5m", OPERATOR, NULL, -1}, NO_EXAMPLES};
const struct cli_command command_cluster_status = {
    "cluster status", "", 0, 0, "show the cluster as one of its nodes sees it", "With --voters the exit code is 4 when too few were connected in time.", status_flags, status_examples, cmd_cluster_status, true, .reads = true};

EXAMPLES(domains_list_examples) = {
    {"the cluster's own domains", "lapse cluster domains list", OPERATOR, NULL, 0}, NO_EXAMPLES};
const struct cli_command command_cluster_domains_list = {
    "cluster domains list", "", 0, 0, "list the cluster's own domains, whose people need no domain in their names", NULL, NULL, domains_list_examples, cmd_domains_list, true, .reads = true};

static const struct cli_flag request_id_flags[] = {REQUEST_ID_FLAG, END};
EXAMPLES(domains_add_examples) = {
    {"people use their mail addresses as names, too", "lapse cluster domains add corp.example", OPERATOR, NULL, 0}, NO_EXAMPLES};
const struct cli_command command_cluster_domains_add = {
    "cluster domains add", "DOMAIN", 1, 1, "make a domain one of the cluster's own",
    "From then on user:dev1, user:dev1@DOMAIN and spiffe://DOMAIN/user/dev1 are the same person. Add two domains only if they name the same people. The command is refused while anything uses a name in that domain: add domains before you give roles. Needs the role operator.",
    request_id_flags, domains_add_examples, cmd_set_domain, true};

EXAMPLES(domains_remove_examples) = {
    {"it was mistyped", "lapse cluster domains remove corp.example", OPERATOR, NULL, 0}, NO_EXAMPLES};
const struct cli_command command_cluster_domains_remove = {
    "cluster domains remove", "DOMAIN", 1, 1, "make a domain foreign again",
    "From then on its people are different people, without the roles and grants of user:NAME. That includes operators. Needs the role operator, and a certificate of another domain.", request_id_flags, domains_remove_examples, cmd_set_domain, true};

static const struct cli_flag roles_list_flags[] = {
    {.name = "standing", .kind = CLI_SWITCH, .help = "only the standing approvers, operators and auditors, with owner and end"}, END};
EXAMPLES(roles_list_examples) = {
    {"everybody's roles", "lapse cluster roles list", OPERATOR, NULL, 0},
    {"who has standing power, and until when", "lapse cluster roles list --standing", OPERATOR, NULL, 0}, NO_EXAMPLES};
const struct cli_command command_cluster_roles_list = {
    "cluster roles list", "", 0, 0, "list everybody's roles",
    "With --standing, ENDS is the binding's own end, or that of a campaign which waits for its certification. Who has a role for a few hours: lapse list --resource 'lapse/roles/*'. Needs the role operator or auditor.",
    roles_list_flags, roles_list_examples, cmd_roles_list, true, .reads = true};

#define ROLES "requester approver operator auditor enforcer prober"
#define EXPIRY_FLAGS \
    {.name = "owner", .value = "PRINCIPAL", .kind = CLI_TEXT, .help = "who answers for the roles approver, operator and auditor; otherwise as before, or you"}, \
    {.name = "expires", .value = "TIME", .kind = CLI_TIME, .help = "when these roles end, at most 366 days away"}, \
    {.name = "duration", .value = "DURATION", .kind = CLI_DURATION, .help = "the same as a duration, for example 90d"}, \
    REASON_FLAG
static const struct cli_flag roles_set_flags[] = {
    {.name = "remove", .kind = CLI_SWITCH, .help = "take all roles away"},
    {.name = "scope", .value = "RESOURCE,...", .kind = CLI_LIST, .help = "the paths or subtrees that an enforcer may guard; otherwise everything"},
    EXPIRY_FLAGS,
    YES_FLAG, REQUEST_ID_FLAG, END};
EXAMPLES(roles_set_examples) = {
    {"a proxy that may guard one part of the resources", "lapse cluster roles set spiffe://dev.lapse/proxy/edge1 enforcer --scope 'web/*'", OPERATOR, NULL, 0},
    {"an auditor for the yearly audit", "lapse cluster roles set user:audit1 auditor --owner user:oncall --duration 60d --yes", OPERATOR, NULL, 0},
    {"a team of approvers, by prefix, before any of them has logged in", "lapse cluster roles set 'user:lead-*' approver --yes", OPERATOR, NULL, 0},
    {"the team is dissolved", "lapse cluster roles set 'user:lead-*' --remove", OPERATOR, NULL, 0}, NO_EXAMPLES};
const struct cli_command command_cluster_roles_set = {
    "cluster roles set", "MEMBER [ROLE...]", 1, 7, "set all roles of a principal",
    "MEMBER is a principal, or a prefix of principals that ends in an asterisk. The principal needn't exist yet; a prefix that matches nobody yet needs --yes. People who use single sign-on must log in once before they can get more than the role requester. Roles: " ROLES ". The roles approver, operator and auditor end after 365 days, unless you name another end; setting them again without one keeps the end that they have (lapse cluster roles list --standing). A user who loses the role requester loses their grants just after this command, unless they are held (lapse lifecycle show). Needs the role operator; a temporary one gives and takes only the role requester.", roles_set_flags, roles_set_examples, cmd_roles_set, true};

static const struct cli_flag roles_certify_flags[] = {EXPIRY_FLAGS, REQUEST_ID_FLAG, END};
EXAMPLES(roles_certify_examples) = {
    {"for another half a year", "lapse cluster roles certify user:oncall --duration 180d --reason \"still on call\"", OPERATOR, NULL, 0}, NO_EXAMPLES};
const struct cli_command command_cluster_roles_certify = {
    "cluster roles certify", "MEMBER", 1, 1, "certify that an approver, operator or auditor still needs the role",
    "Gives the binding a new end, in 365 days unless you name one, and answers the campaigns under way. You can't certify your own. Needs the standing role operator.", roles_certify_flags, roles_certify_examples, cmd_roles_certify, true};

EXAMPLES(register_certificate_examples) = {
    {"once for each of the two certificates", "lapse cluster register-certificate", OPERATOR, NULL, 0}, NO_EXAMPLES};
const struct cli_command command_cluster_register_certificate = {
    "cluster register-certificate", "", 0, 0, "register the certificate that you keep offline",
    "Two operators should keep certificates in a safe place, for a day when nobody can log in. Run this once with yours (--cert and --key): it tests the certificate, and `lapse cluster status` then shows when it expires. The cluster stores neither the certificate nor its key. Needs the role operator, bound to your name.",
    request_id_flags, register_certificate_examples, cmd_register_certificate, true};

static const struct cli_flag set_time_flags[] = {
    {.name = "keep-grants", .kind = CLI_SWITCH, .help = "when cluster time is ahead: keep the grants in force; they last longer, by at most the difference"},
    {.name = "revoke-grants", .kind = CLI_SWITCH, .help = "when cluster time is ahead: revoke the grants in force"},
    REQUEST_ID_FLAG, END};
EXAMPLES(set_time_examples) = {
    {"after a start with wrong clocks, once this machine's is right", "lapse cluster set-time now", OPERATOR, NULL, -1}, NO_EXAMPLES};
const struct cli_command command_cluster_set_time = {
    "cluster set-time", "TIME", 1, 1, "correct the cluster's time",
    "TIME is \"now\" (this machine's clock) or a time like 2026-01-31T18:00:00Z, within a day of that clock. `lapse cluster status` shows the cluster's.\n\nCluster time never goes back. When it is ahead it runs at half speed until it is right. Grants that are requested meanwhile last as long as they say; those in force last longer than planned, by at most the difference: say whether to keep them. It is set forward only while it is in doubt: after all nodes' machines were started anew with wrong clocks. Needs the role operator.",
    set_time_flags, set_time_examples, cmd_set_time, true};

EXAMPLES(transfer_examples) = {
    {"before maintenance of the leader: to node 2", "lapse cluster transfer 2", OPERATOR, NULL, -1}, NO_EXAMPLES};
const struct cli_command command_cluster_transfer = {
    "cluster transfer", "[NODE-ID]", 0, 1, "hand leadership to another node", "Without a node's id, to a preferred voter, or else to any that is up to date. After a transfer, `lapse cluster prefer` rests for ten minutes, or until the old leader is stopped. Needs the role operator.", NULL, transfer_examples, cmd_transfer, true};

static const struct cli_flag prefer_flags[] = {
    {.name = "clear", .kind = CLI_SWITCH, .help = "prefer no node: the leader stays where it is"},
    REQUEST_ID_FLAG, END};
EXAMPLES(prefer_examples) = {
    {"most people work near node 1", "lapse cluster prefer 1", OPERATOR, NULL, 0},
    {"any node may lead again", "lapse cluster prefer --clear", OPERATOR, NULL, 0}, NO_EXAMPLES};
const struct cli_command command_cluster_prefer = {
    "cluster prefer", "[NODE-ID...]", 0, LIMIT_PEERS, "say which nodes should lead",
    "The best node comes first. A leader hands over to a node that stands before it in the list, once that node has been healthy and up to date for three seconds. While no such node is there, any other leads. The preference rests during an upgrade, and after `lapse cluster transfer`: give it again to end that rest. `lapse cluster status` shows it. Needs the role operator.", prefer_flags, prefer_examples, cmd_prefer, true};

EXAMPLES(add_node_examples) = {
    {"a node made with lapsed join, by the address of its peer port", "lapse cluster add-node 4 lapse4.example.org:7401", OPERATOR, NULL, -1}, NO_EXAMPLES};
const struct cli_command command_cluster_add_node = {
    "cluster add-node", "NODE-ID HOST:PORT", 2, 2, "add a node to the cluster", "Make the node with `lapsed join` and start it first. It catches up, then becomes a voter by itself. Needs the standing role operator.", NULL, add_node_examples, cmd_add_node, true};

EXAMPLES(set_address_examples) = {
    {"node 2 moves to another machine or port", "lapse cluster set-address 2 lapse2b.example.org:7401", OPERATOR, NULL, -1}, NO_EXAMPLES};
const struct cli_command command_cluster_set_address = {
    "cluster set-address", "NODE-ID HOST:PORT", 2, 2, "change a node's address", "The address is that of its peer port, as the other nodes reach it. Stop the node, set the address, then start the node there with its data directory and the new listen.peer; the others keep working. Needs the standing role operator.", NULL, set_address_examples, cmd_add_node, true};

EXAMPLES(remove_node_examples) = {
    {"a node whose disk is lost", "lapse cluster remove-node 2", OPERATOR, NULL, -1}, NO_EXAMPLES};
const struct cli_command command_cluster_remove_node = {
    "cluster remove-node", "NODE-ID", 1, 1, "remove a node from the cluster for good", "The command waits until the removal is committed, for at most --timeout. Clients then reject the node, and certificates from its login signer become invalid. Never add a node with the same ID, because that makes the old certificate and signer valid again. Needs the standing role operator.", NULL, remove_node_examples, cmd_remove_node, true};
/* clang-format on */
