/* lapse cluster check: see client/cli/cluster_check.h. */
#include <dirent.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/ini.h"
#include "client/cli/cluster_check.h"
#include "client/cli/command.h"
#include "client/cli/plan/plan.h"
#include "net/host_port.h"

struct login_setting {
    char port[16]; /* The node's login port with a leading colon; "" if the node has no login port. */
    uint64_t node_id;
};

static lapse_result read_login_setting(void *arg, const char *section, const char *key, const char *value,
                                       uint32_t line, struct lapse_error *error)
{
    struct login_setting *login = arg;
    (void)line, (void)error;
    if (strcmp(section, "node") == 0 && strcmp(key, "id") == 0)
        login->node_id = strtoull(value, NULL, 10);
    if (strcmp(section, "listen") == 0 && strcmp(key, "login") == 0) {
        const struct host_port_parts parts = host_port_split(slice_str(value));
        if (parts.has_colon)
            (void)snprintf(login->port, sizeof login->port, "%s", value + parts.written_host.len);
    }
    return lapse_ok();
}

/* Checks the login ports in the installation plan. A node listens on all its addresses, so the check uses the host at
 * which that node has responded. */
static void check_planned_logins(struct cluster_check *check, const char *directory)
{
    char path[PATH_MAX], address[sizeof check->target];
    struct dirent **parts = NULL;
    int n_parts = scandir(directory, &parts, NULL, alphasort);
    for (int i = 0; i < n_parts; i++) {
        struct login_setting login = {0};
        struct lapse_error error;
        bool is_part = parts[i]->d_name[0] != '.', was_tried = false;
        (void)snprintf(path, sizeof path, "%s/%s/lapsed.conf", directory, parts[i]->d_name);
        free(parts[i]);
        if (!is_part || access(path, F_OK) != 0)
            continue;
        cluster_check_set_target(check, "login", "%s", "");
        if (!lapse_is_ok(ini_read(path, read_login_setting, &login, &error)))
            cluster_check_report(check, CLUSTER_CHECK_FAILED, "Correct that file: lapsed.conf(5)", "%s", error.message);
        if (login.port[0] == '\0')
            continue;
        for (size_t j = 0; j < check->n_nodes; j++) {
            const char *endpoint = check->nodes[j].endpoint;
            const struct host_port_parts node = host_port_split(slice_str(endpoint));
            if (check->nodes[j].status.node_id != login.node_id || !node.has_colon)
                continue;
            (void)snprintf(address, sizeof address, "%.*s%s", (int)node.written_host.len, endpoint, login.port);
            cluster_check_login_port(check, address);
            was_tried = true;
        }
        cluster_check_set_target(check, "login", "node %" PRIu64, login.node_id);
        if (!was_tried)
            cluster_check_report(
                check, CLUSTER_CHECK_FAILED,
                "Install or start the node with the plan's run.sh, and add it to your endpoints.",
                "not checked: the deployment plan contains this node, but it responds at none of your endpoints");
    }
    free(parts);
}

static bool is_on(const char *address, const char *host)
{
    char name[LINK_ENDPOINT_SIZE];
    uint16_t port;
    return lapse_is_ok(link_endpoint_parse(slice_str(address), name, &port, NULL)) && strcmp(name, host) == 0;
}

/* Checks that the cluster matches the plan. The endpoints come from the profile, which may belong to another cluster,
 * even one with the same name. */
static void check_planned_hosts(struct cluster_check *check, const char *directory)
{
    struct lapse_error error;
    struct plan *plan = mem_calloc(1, sizeof *plan);
    const struct lapse_cluster_status *status = &check->best->status;
    bool is_read = lapse_is_ok(plan_read(directory, plan, &error)), found = false;
    for (const struct plan_machine *node = plan->nodes.at; node < plan->nodes.at + plan->nodes.n; node++) {
        found |= is_on(check->best->endpoint, node->host);
        for (size_t i = 0; i < status->n_nodes; i++)
            found |= is_on(status->nodes[i].address, node->host);
    }
    cluster_check_set_target(check, "plan", "%s", directory);
    if (!is_read && error.code != LAPSE_NOT_FOUND)
        cluster_check_report(check, CLUSTER_CHECK_FAILED, "Correct that file.", "%s", error.message);
    else if (is_read && !found)
        cluster_check_report(check, CLUSTER_CHECK_FAILED,
                             "Select the plan's cluster with --profile, or run the plan's \"run.sh check\".",
                             "your endpoints belong to the cluster %s, which has no node on a host of this plan",
                             status->cluster);
    free(plan);
}

static int cmd_cluster_check(struct cli *cli)
{
    struct cluster_check check = {.cli = cli};
    const char *directory = cli->n_operands > 0 ? cli->operands[0] : NULL, *scrape = cli_text(cli, "scrape");
    char planned[PATH_MAX], **logins = NULL;
    if (directory != NULL) {
        (void)snprintf(planned, sizeof planned, "%s/prometheus.yml", directory);
        if (access(planned, F_OK) != 0)
            return cli_usage_error(cli, "%s has no prometheus.yml; specify the directory of a plan, or omit DIR",
                                   directory);
        scrape = scrape == NULL ? planned : scrape;
    }
    size_t n_logins = cli_list(cli, "login", &logins);
    cluster_check_nodes(&check);
    if (check.best != NULL && directory != NULL)
        check_planned_hosts(&check, directory);
    if (check.best != NULL && check.best->serves) {
        for (size_t i = 0; i < n_logins; i++)
            cluster_check_login_port(&check, logins[i]);
        if (directory != NULL)
            check_planned_logins(&check, directory);
        cluster_check_issuers(&check);
        cluster_check_backup(&check);
    }
    if (check.best != NULL && scrape != NULL)
        cluster_check_scrape_targets(&check, scrape);
    cluster_check_report_other_findings(&check);
    size_t failed = check.counts[CLUSTER_CHECK_FAILED], warnings = check.counts[CLUSTER_CHECK_WARNING];
    if (cli_output(cli) != CLI_JSON) {
        fprintf(cli->out, "\n%zu ok, %zu warning%s, %zu failed.\n", check.counts[CLUSTER_CHECK_OK], warnings,
                warnings == 1 ? "" : "s", failed);
        if (check.best == NULL || !check.best->serves)
            fprintf(cli->out, "Not checked, because no node is available: logins and backups.\n");
        else if (directory == NULL && n_logins == 0)
            fprintf(cli->out, "Not checked: login ports. Specify them with --login.\n");
        if (scrape == NULL)
            fprintf(cli->out, "Not checked: scrape targets. Specify your prometheus.yml with --scrape.\n");
    }
    int code = check.best == NULL                                                         ? CLI_UNAVAILABLE
               : failed > 0 || (warnings > check.n_permanent && cli_given(cli, "strict")) ? CLI_ERROR
                                                                                          : CLI_OK;
    cli_list_free(logins, n_logins);
    cluster_check_close(&check);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag check_flags[] = {
    {
        .name = "login",
        .value = "HOST:PORT,...",
        .kind = CLI_LIST,
        .help = "login ports to check, in addition to those of the deployment plan in DIR",
    },
    {
        .name = "scrape",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "scrape the targets of the lapse-* jobs in this prometheus.yml (default: the file in DIR)",
    },
    {.name = "strict",
     .kind = CLI_SWITCH,
     .help = "also exit with code 1 for any warning except a missing recovery key"},
    END,
};
EXAMPLES(check_examples) = {
    {.what = "check the health of the cluster", .text = "lapse cluster check", .as = OPERATOR},
    {
        .what = "in a nightly job, also check the login ports and scrape targets of a plan",
        .text = "lapse cluster check prod/ --strict",
        .as = OPERATOR,
        .exit = -1,
    },
    NO_EXAMPLES,
};
const struct cli_command command_cluster_check = {
    .name = "cluster check",
    .operands = "[DIR]",
    .operands_max = 1,
    .summary = "check the nodes, points, clocks, certificates, logins, backups and monitoring",
    .details = "Prints the findings of `lapse cluster status`, which cover the nodes, disks, certificates, enforcement "
               "points, exposures, roles and backups. A critical finding is a failure, and any other is a warning.\n\n"
               "The command also checks each of your endpoints and each other member separately: quorum reads, "
               "connections to peers, the audit log and the clock. Each node that has a login port contacts each "
               "issuer. "
               "The command writes a backup to an unnamed temporary file in /tmp, and restores it into memory if "
               "lapsed is installed on this machine. The nodes do not record this test as a backup. If DIR is the "
               "directory of a plan, the plan's login ports and scrape targets are checked, too.\n\n"
               "Each result is ok, a warning or a failure. Warnings and failures include a remedy. With --output "
               "json, each result is one line with the fields check, target, result, found and remedy. A finding also "
               "has the fields finding and severity. The exit code "
               "is 0 if nothing failed, 4 if no node responds, and 1 otherwise. --timeout applies to each call. The "
               "command changes nothing. Requires the operator role.",
    .flags = check_flags,
    .examples = check_examples,
    .run = cmd_cluster_check,
    .remote = true,
};
