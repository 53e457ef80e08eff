/* lapse cluster check: see client/cli/checkup.h. */
#include <dirent.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/ini.h"
#include "client/cli/checkup.h"
#include "client/cli/command.h"
#include "client/cli/plan/plan.h"

struct login_setting {
    char port[16]; /* Includes the colon; "" if the node has no login port. */
    uint64_t node_id;
};

static lapse_result read_login_setting(void *arg, const char *section, const char *key, const char *value,
                                       uint32_t line, struct lapse_error *error)
{
    struct login_setting *login = arg;
    (void)line, (void)error;
    if (strcmp(section, "node") == 0 && strcmp(key, "id") == 0)
        login->node_id = strtoull(value, NULL, 10);
    if (strcmp(section, "listen") == 0 && strcmp(key, "login") == 0 && strrchr(value, ':') != NULL)
        (void)snprintf(login->port, sizeof login->port, "%s", strrchr(value, ':'));
    return lapse_ok();
}

/* Checks the login ports in the plan. A node listens on all its addresses, so the host of its responding endpoint is
 * used. */
static void check_planned_logins(struct checkup *checkup, const char *directory)
{
    char path[PATH_MAX], address[sizeof checkup->target];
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
        checkup_about(checkup, "login", "%s", "");
        if (!lapse_is_ok(ini_read(path, read_login_setting, &login, &error)))
            checkup_say(checkup, CHECKUP_FAILED, "Correct that file: lapsed.conf(5)", "%s", error.message);
        if (login.port[0] == '\0')
            continue;
        for (size_t j = 0; j < checkup->n_nodes; j++) {
            const char *endpoint = checkup->nodes[j].endpoint, *port = strrchr(endpoint, ':');
            if (checkup->nodes[j].status.node_id != login.node_id || port == NULL)
                continue;
            (void)snprintf(address, sizeof address, "%.*s%s", (int)(port - endpoint), endpoint, login.port);
            checkup_login_port(checkup, address);
            was_tried = true;
        }
        checkup_about(checkup, "login", "node %" PRIu64, login.node_id);
        if (!was_tried)
            checkup_say(checkup, CHECKUP_FAILED,
                        "Install or start it by the plan's run.sh, and add it to your endpoints.",
                        "not tried: the plan has this node, but it answers at none of your endpoints");
    }
    free(parts);
}

static bool is_on(const char *address, const char *host)
{
    return strncmp(address, host, strlen(host)) == 0 && address[strlen(host)] == ':';
}

/* Checks that the cluster matches the plan. The endpoints come from the profile, which may belong to another cluster,
 * even one with the same name. */
static void check_planned_hosts(struct checkup *checkup, const char *directory)
{
    struct lapse_error error;
    struct plan *plan = mem_calloc(1, sizeof *plan);
    const struct lapse_cluster_status *status = &checkup->best->status;
    bool is_read = lapse_is_ok(plan_read(directory, plan, &error)), found = false;
    for (const struct plan_machine *node = plan->nodes.at; node < plan->nodes.at + plan->nodes.n; node++) {
        found |= is_on(checkup->best->endpoint, node->host);
        for (size_t i = 0; i < status->n_nodes; i++)
            found |= is_on(status->nodes[i].address, node->host);
    }
    checkup_about(checkup, "plan", "%s", directory);
    if (!is_read && error.code != LAPSE_NOT_FOUND)
        checkup_say(checkup, CHECKUP_FAILED, "Correct that file.", "%s", error.message);
    else if (is_read && !found)
        checkup_say(checkup, CHECKUP_FAILED, "Choose the plan's cluster with --profile, or use its run.sh check.",
                    "your endpoints are of the cluster %s, which has no node on a host of this plan", status->cluster);
    free(plan);
}

static int cmd_cluster_check(struct cli *cli)
{
    struct checkup checkup = {.cli = cli};
    const char *directory = cli->n_operands > 0 ? cli->operands[0] : NULL, *scrape = cli_text(cli, "scrape");
    char planned[PATH_MAX], **logins = NULL;
    if (directory != NULL) {
        (void)snprintf(planned, sizeof planned, "%s/prometheus.yml", directory);
        if (access(planned, F_OK) != 0)
            return cli_usage_error(cli, "%s has no prometheus.yml: name the directory of a plan, or none", directory);
        scrape = scrape == NULL ? planned : scrape;
    }
    size_t n_logins = cli_list(cli, "login", &logins);
    checkup_nodes(&checkup);
    if (checkup.best != NULL && directory != NULL)
        check_planned_hosts(&checkup, directory);
    if (checkup.best != NULL && checkup.best->serves) {
        for (size_t i = 0; i < n_logins; i++)
            checkup_login_port(&checkup, logins[i]);
        if (directory != NULL)
            check_planned_logins(&checkup, directory);
        checkup_issuers(&checkup);
        checkup_backup(&checkup);
    }
    if (checkup.best != NULL && scrape != NULL)
        checkup_scrape_targets(&checkup, scrape);
    size_t failed = checkup.counts[CHECKUP_FAILED], warnings = checkup.counts[CHECKUP_WARNING];
    if (cli_output(cli) != CLI_JSON) {
        fprintf(cli->out, "\n%zu ok, %zu warning%s, %zu failed.\n", checkup.counts[CHECKUP_OK], warnings,
                warnings == 1 ? "" : "s", failed);
        if (checkup.best == NULL || !checkup.best->serves)
            fprintf(cli->out, "Not tried, since no node serves: logins and backups.\n");
        else if (directory == NULL && n_logins == 0)
            fprintf(cli->out, "Not tried: login ports. Name them with --login.\n");
        if (scrape == NULL)
            fprintf(cli->out, "Not tried: scrape targets. Name your prometheus.yml with --scrape.\n");
    }
    int code = checkup.best == NULL                                       ? CLI_UNAVAILABLE
               : failed > 0 || (warnings > 0 && cli_given(cli, "strict")) ? CLI_ERROR
                                                                          : CLI_OK;
    cli_list_free(logins, n_logins);
    checkup_close(&checkup);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

/* clang-format off */
static const struct cli_flag check_flags[] = {
    {.name = "login", .value = "HOST:PORT,...", .kind = CLI_LIST, .help = "login ports to try, beside those of DIR"},
    {.name = "scrape", .value = "FILE", .kind = CLI_FILE, .help = "a prometheus.yml: scrape the static targets of its jobs lapse-*; otherwise that of DIR"},
    {.name = "strict", .kind = CLI_SWITCH, .help = "exit with 1 after a warning, too"}, END};
EXAMPLES(check_examples) = {
    {"is everything in order?", "lapse cluster check", OPERATOR, NULL, 0},
    {"with the login ports and scrape targets of a plan, for a nightly job", "lapse cluster check prod/ --strict", OPERATOR, NULL, -1}, NO_EXAMPLES};
const struct cli_command command_cluster_check = {
    "cluster check", "[DIR]", 0, 1, "try the nodes, ports, clocks, certificates, logins, a backup and monitoring",
    "Checks each of your endpoints, and each other member, separately: does the node read by a quorum, does it reach its peers, is its clock right, when do its certificates end, which version does it run? Each node with a login port asks each issuer. A backup is taken into a file without a name in /tmp, and restored into memory if this machine has lapsed; it doesn't count as a kept one. DIR is the directory of a plan: its login ports and scrape targets are tried, too.\n\nEach finding is ok, a warning, or failed, and the last two say what to do. With --output json each is a line with check, target, result, found and remedy. The exit code is 0 if nothing failed, 4 if no node answers, and otherwise 1. --timeout is for each call. Changes nothing. Needs the role operator.",
    check_flags, check_examples, cmd_cluster_check, true};
/* clang-format on */
