/* lapse cluster plan: builds a plan (client/cli/plan/plan.h) from the flags, and prints the next steps. */
#include <dirent.h>
#include <errno.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/escaped_output.h"
#include "base/random.h"
#include "base/replace_file.h"
#include "base/shell.h"
#include "client/cli/command.h"
#include "client/cli/plan/plan.h"
#include "net/tls/certificate_file.h"
#include "net/tls/pem_file.h"

#define PRIVATE_NETWORKS "10.0.0.0/8,172.16.0.0/12,192.168.0.0/16"

/* Returns whether the directory has files other than hidden files and those that an interrupted first attempt
 * leaves. */
static bool has_files(const char *path)
{
    bool found = false;
    DIR *dir = opendir(path);
    for (struct dirent *entry; dir != NULL && (entry = readdir(dir)) != NULL;)
        found |= entry->d_name[0] != '.' && strcmp(entry->d_name, "plan.conf.new") != 0 &&
                 strncmp(entry->d_name, "authority.pem", strlen("authority.pem")) != 0;
    if (dir != NULL)
        (void)closedir(dir);
    return found;
}

/* Sets the values that cannot change later: name, domain, CA and the initial nodes. */
static lapse_result init_plan(const struct cli *cli, struct plan *plan, struct lapse_error *error)
{
    uint8_t token[8];
    char last[PATH_MAX];
    const char *dir = cli_text(cli, "out"), *name = cli_text(cli, "name"), *domain = cli_text(cli, "domain");
    if (cli_given(cli, "add") || cli_given(cli, "replace") || cli_given(cli, "remove") || cli->n_operands == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "%s has no plan yet; specify the nodes' hosts, without --add, --replace or --remove", dir);
    if (has_files(dir))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s has files, but no plan.conf: choose an empty directory",
                          dir);
    for (int i = 0; i < cli->n_operands; i++) {
        lapse_result result = plan_add_node(plan, cli->operands[i], error);
        if (!lapse_is_ok(result))
            return result;
        if (plan->nodes.n <= (uint32_t)i)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "%s is specified twice; each node requires its own machine", cli->operands[i]);
    }
    plan->first = plan->nodes;
    random_bytes(token, sizeof token);
    slice_to_hex(slice_of(token, sizeof token), plan->token);
    (void)snprintf(plan->authority, sizeof plan->authority, cli_given(cli, "external-ca") ? "company" : "own");
    (void)snprintf(plan->metrics_from, sizeof plan->metrics_from, PRIVATE_NETWORKS);

    const char *host = plan->nodes.at[0].host, *dot = strchr(host, '.');
    if (domain == NULL && (dot == NULL || strchr(host, ':') != NULL || host[strspn(host, "0123456789.")] == '\0'))
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "the host name %s has no domain; specify one for the certificates, as in --domain example.org", host);
    (void)snprintf(last, sizeof last, "%s", dir);
    for (size_t len = strlen(last); len > 1 && last[len - 1] == '/';)
        last[--len] = '\0';
    if (name == NULL && !lapse_is_ok(plan_set(plan, "name", basename(last), error)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the name of the directory %s is not a valid cluster name; specify --name", dir);
    lapse_result result = name == NULL ? lapse_ok() : plan_set(plan, "name", name, error);
    return lapse_is_ok(result) ? plan_set(plan, "domain", domain == NULL ? dot + 1 : domain, error) : result;
}

/* Updates an existing plan. The command that created the plan may be repeated unchanged, but changing its hosts
 * requires --add or --replace. */
static lapse_result update_plan(const struct cli *cli, struct plan *plan, struct lapse_error *error)
{
    const char *dir = cli_text(cli, "out"), *name = cli_text(cli, "name"), *domain = cli_text(cli, "domain");
    lapse_result result = lapse_ok();
    if ((name != NULL && strcmp(name, plan->name) != 0) || (domain != NULL && strcmp(domain, plan->domain) != 0) ||
        (cli_given(cli, "external-ca") && strcmp(plan->authority, "company") != 0))
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "the name, domain and CA of a plan cannot be changed; omit these flags, or choose another directory");
    if (cli_given(cli, "replace")) {
        if (cli->n_operands != 1 || cli_given(cli, "add"))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "--replace requires exactly one new host, and cannot be combined with --add: --replace "
                              "OLD-HOST NEW-HOST");
        return plan_replace_node(plan, dir, cli_text(cli, "replace"), cli->operands[0], error);
    }
    if (cli_given(cli, "add") && cli->n_operands == 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--add requires the hosts of the new nodes: --add HOST...");
    uint32_t before = plan->nodes.n;
    for (int i = 0; i < cli->n_operands && lapse_is_ok(result); i++)
        result = plan_add_node(plan, cli->operands[i], error);
    if (lapse_is_ok(result) && cli->n_operands > 0 && !cli_given(cli, "add") &&
        (plan->nodes.n != before || (uint32_t)cli->n_operands != before))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "%s has a plan with other nodes: use --add or --replace, or choose another directory", dir);
    return result;
}

/* run.sh recognizes the relocatable archive by its name. */
static bool is_archive(const char *path)
{
    struct stat status;
    return fnmatch("lapse-*.tar.gz", basename(path), 0) == 0 && stat(path, &status) == 0 && S_ISREG(status.st_mode);
}

static lapse_result set_packages(const struct cli *cli, struct plan *plan, struct lapse_error *error)
{
    char path[PATH_MAX];
    const char *packages = cli_text(cli, "packages"), *archive = cli_text(cli, "archive");
    if (packages == NULL && archive == NULL)
        return lapse_ok();
    if (packages != NULL && archive != NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "--packages and --archive cannot be combined; specify only one");
    if (archive != NULL && (realpath(archive, path) == NULL || !is_archive(path)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "--archive: %s is not a file named lapse-*.tar.gz; scripts/package builds the archive",
                          archive);
    if (packages != NULL && (realpath(packages, path) == NULL || !has_files(path)))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "--packages: %s is not a directory with packages; scripts/package builds them", packages);
    return plan_set(plan, "packages", path, error);
}

static lapse_result append_list(const struct cli *cli, const char *flag, struct plan *plan, const char *key,
                                struct lapse_error *error)
{
    char **items;
    lapse_result result = lapse_ok();
    size_t n = cli_list(cli, flag, &items);
    for (size_t i = 0; i < n && lapse_is_ok(result); i++)
        result = plan_set(plan, key, items[i], error);
    cli_list_free(items, n);
    return result;
}

/* The previous backup machine would keep its key and the operator role, so it must be removed first. */
static lapse_result set_backup(const struct cli *cli, struct plan *plan, struct lapse_error *error)
{
    char previous[sizeof plan->backup];
    memcpy(previous, plan->backup, sizeof previous);
    lapse_result result = plan_set(plan, "backup", cli_text(cli, "backup"), error);
    if (lapse_is_ok(result) && *previous != '\0' && strcmp(previous, plan->backup) != 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the plan already has backups on %s; first use --remove backup, and run run.sh", previous);
    return result;
}

static lapse_result apply_flags_to_plan(const struct cli *cli, struct plan *plan, struct lapse_error *error)
{
    lapse_result result = set_packages(cli, plan, error);
    if (lapse_is_ok(result) && cli_given(cli, "backup"))
        result = set_backup(cli, plan, error);
    if (lapse_is_ok(result) && cli_given(cli, "metrics-from"))
        result = plan_set(plan, "metrics_from", cli_text(cli, "metrics-from"), error);
    if (lapse_is_ok(result))
        result = append_list(cli, "database", plan, "databases", error);
    return lapse_is_ok(result) ? append_list(cli, "agent", plan, "agents", error) : result;
}

/* Removes one part. The old plan is written first, so that the part's directory has a current uninstall script. */
static lapse_result remove_part(const char *dir, struct plan *plan, const char *part, struct lapse_error *error)
{
    char host[PLAN_HOST_SIZE];
    const bool is_retiring = plan_is_retiring(dir, part);
    lapse_result result = is_retiring ? lapse_ok() : plan_write(dir, plan, error);
    if (!lapse_is_ok(result))
        return result;
    if (!plan_remove_part(plan, part, host) && !is_retiring)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the plan has no agent, proxy or backup named %s; specify the name of its directory", part);
    if (!is_retiring)
        result = plan_retire_part(dir, part, host, error);
    return lapse_is_ok(result) ? plan_write(dir, plan, error) : result;
}

static lapse_result remove_parts(const struct cli *cli, struct plan *plan, struct lapse_error *error)
{
    char **parts;
    lapse_result result = lapse_ok();
    size_t n = cli_list(cli, "remove", &parts);
    for (size_t i = 0; i < n && lapse_is_ok(result); i++) {
        parts[i][strcspn(parts[i], "/")] = '\0'; /* A shell completes a directory's name with a slash. */
        result = remove_part(cli_text(cli, "out"), plan, parts[i], error);
    }
    cli_list_free(parts, n);
    return result;
}

static lapse_result write_all(const struct cli *cli, const struct plan *plan, struct lapse_error *error)
{
    char path[PATH_MAX];
    struct certificate_file pem = {0};
    const char *dir = cli_text(cli, "out"), *authority = cli_text(cli, "external-ca");
    lapse_result result = lapse_ok();
    if (authority != NULL)
        result = pem_file_as_argument_error(certificate_file_read(authority, CERTIFICATE_FILE_CAS, &pem, error), error);
    (void)snprintf(path, sizeof path, "%s/authority.pem", dir);
    if (lapse_is_ok(result) && authority != NULL)
        result = replace_file(path, buf_slice(&pem.text), (struct replace_options){0}, error);
    certificate_file_free(&pem);
    return lapse_is_ok(result) ? plan_write(dir, plan, error) : result;
}

static void print_retiring_parts(FILE *out, const char *dir)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/retiring", dir);
    DIR *parts = opendir(path);
    if (parts == NULL)
        return;
    for (const struct dirent *part = readdir(parts); part != NULL; part = readdir(parts))
        if (part->d_name[0] != '.')
            output_escaped(out, "  retiring/%s/  run.sh will stop it, remove its role, and revoke its certificates\n",
                           part->d_name);
    (void)closedir(parts);
}

static void print_plan(FILE *out, const char *dir, const struct plan *plan)
{
    char part[PLAN_PART_SIZE];
    const char *slash = dir[strlen(dir) - 1] == '/' ? "" : "/";
    output_escaped(out, "The plan for the cluster %s is in %s%s. No machine was changed.\n\n", plan->name, dir, slash);
    for (const struct plan_machine *node = plan->nodes.at; node < ARRAY_END(plan->nodes.at, plan->nodes.n); node++)
        output_escaped(out, "  node%u/  a node on %s\n", node->id, node->host);
    for (const struct plan_machine *one = plan->databases.at; one < ARRAY_END(plan->databases.at, plan->databases.n);
         one++)
        output_escaped(out, "  %s-db/  a proxy on %s, for db/%s/%s; roles*.sql defines the users' privileges\n",
                       plan_find_proxy(plan, one)->database, one->host, plan->name, one->database);
    for (const struct plan_machine *one = plan->agents.at; one < ARRAY_END(plan->agents.at, plan->agents.n); one++)
        output_escaped(out, "  %s/  an agent on %s; its agent.conf requires connections.ports or point.termination\n",
                       plan_part_name(one, part), one->host);
    if (*plan->backup != '\0')
        output_escaped(out,
                       "  backup/  backups on %s; a program named copy-backups there copies them to another site\n",
                       plan->backup);
    print_retiring_parts(out, dir);
    fprintf(out, "  prometheus.yml, lapse-alerts.yml  for your Prometheus\n\n");
    if (plan->nodes.n == 1)
        fprintf(out, "A single node tolerates no failure. Use three nodes in production.\n");
    else if (plan->nodes.n % 2 == 0)
        fprintf(out, "%u nodes tolerate no more failures than %u. Use an odd number.\n", plan->nodes.n,
                plan->nodes.n - 1);
    if (*plan->backup == '\0')
        output_escaped(
            out,
            "The plan has no backups yet. To add a backup machine, run: lapse cluster plan --out %s --backup HOST\n",
            SHELL_WORD(dir, "DIR"));
    output_escaped(out, "Review the files, then run: %s%srun.sh\n", SHELL_WORD(dir, "DIR"), slash);
}

static int cmd_plan(struct cli *cli)
{
    struct lapse_error error;
    const char *dir = cli_text(cli, "out");
    if (*dir == '\0' || strlen(dir) > PATH_MAX / 2)
        return cli_usage_error(cli, "--out is empty or too long; specify a directory, such as prod");
    const bool is_new = mkdir(dir, 0700) == 0;
    const int lock = is_new || errno == EEXIST ? file_lock(dir, false) : -1;
    if (lock < 0)
        return cli_usage_error(cli, "cannot create the directory %s: %s", dir, strerror(errno));
    struct plan *plan = mem_calloc(1, sizeof *plan);
    lapse_result result = plan_read(dir, plan, &error);
    if (lapse_is_ok(result))
        result = remove_parts(cli, plan, &error);
    if (lapse_is_ok(result))
        result = update_plan(cli, plan, &error);
    else if (error.code == LAPSE_NOT_FOUND)
        result = init_plan(cli, plan, &error);
    if (lapse_is_ok(result))
        result = apply_flags_to_plan(cli, plan, &error);
    if (lapse_is_ok(result))
        result = write_all(cli, plan, &error);
    if (lapse_is_ok(result))
        print_plan(cli->out, dir, plan);
    else if (is_new)
        (void)rmdir(dir);
    file_unlock(lock);
    free(plan);
    if (lapse_is_ok(result))
        return CLI_OK;
    return error.code == LAPSE_INVALID_ARGUMENT ? cli_usage_error(cli, "%s", error.message) : cli_fail(&error);
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag plan_flags[] = {
    {
        .name = "out",
        .value = "DIR",
        .kind = CLI_DIRECTORY,
        .required = true,
        .help = "the directory for the deployment plan (the generated installation files); keep it for the lifetime "
                "of the cluster",
    },
    {
        .name = "database",
        .value = "HOST[:PORT]/NAME",
        .kind = CLI_LIST,
        .help = "put a proxy in front of this PostgreSQL database, on its machine; PORT is the server's port "
                "(default: 5432); may be repeated",
    },
    {
        .name = "agent",
        .value = "HOST/SCOPE",
        .kind = CLI_LIST,
        .help = "install an agent on this host for a resource or subtree, as in web1.example.org/web/*; it starts only "
                "after you have chosen in its agent.conf how sessions are terminated; may be repeated",
    },
    {
        .name = "remove",
        .value = "PART",
        .kind = CLI_LIST,
        .help = "stop the agent, proxy or backup with this directory name, remove its role, and revoke its "
                "certificates; may be repeated",
    },
    {
        .name = "backup",
        .value = "HOST",
        .kind = CLI_TEXT,
        .help = "the machine that backs up the cluster and its audit log; its certificate gets the operator role",
    },
    {
        .name = "packages",
        .value = "DIR",
        .kind = CLI_DIRECTORY,
        .help = "copy the packages in this directory to the machines (default: the machines' own apt sources)",
    },
    {
        .name = "archive",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "install this relocatable archive on the machines instead of Debian packages; the machines need "
                "systemd, bash and openssl",
    },
    {.name = "add", .kind = CLI_SWITCH, .help = "add the hosts to the deployment plan, as new nodes"},
    {
        .name = "replace",
        .value = "OLD-HOST",
        .kind = CLI_TEXT,
        .help = "remove the node on this host, revoke its certificates, and add a node on HOST, which may be the same "
                "host",
    },
    {
        .name = "external-ca",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "the certificate of your company's CA (PEM); run.sh then stops until that CA has signed the "
                "certificate requests",
    },
    {.name = "name", .value = "NAME", .kind = CLI_TEXT, .help = "the cluster's name (default: the directory's name)"},
    {
        .name = "domain",
        .value = "DOMAIN",
        .kind = CLI_TEXT,
        .help = "the SPIFFE trust domain (default: the first host's domain)",
    },
    {
        .name = "metrics-from",
        .value = "NETWORK,...",
        .kind = CLI_TEXT,
        .help = "the networks that may read a new proxy's metrics (default: the private networks)",
    },
    END,
};
EXAMPLES(plan_examples) = {
    {
        .what = "plan three nodes, a database proxy and backups",
        .text = "lapse cluster plan --out prod lapse1.example.org lapse2.example.org lapse3.example.org --database "
                "db1.example.org/orders --backup backup.example.org",
        .as = "",
    },
    {
        .what = "replace a lost machine",
        .text = "lapse cluster plan --out test a.example.org b.example.org c.example.org && lapse cluster plan --out "
                "test --replace b.example.org d.example.org",
        .as = "",
    },
    NO_EXAMPLES,
};
const struct cli_command command_cluster_plan = {
    .name = "cluster plan",
    .operands = "[HOST[:PORT]...]",
    .operands_max = LIMIT_PEERS,
    .summary = "write the files that install a cluster",
    .details = "The command changes no machine. Each HOST becomes a node; use the names by which your ssh, the other "
               "nodes and the clients reach the hosts. A node listens on PORT (default: 7400) and the next three "
               "ports. An IPv6 address with a port needs brackets, as in [2001:db8::1]:7500. DIR receives one "
               "directory per machine, with its configuration and a short install.sh. The script run.sh in DIR copies "
               "them to the machines with your ssh. Ansible and cloud-init can use the same files.\n\n"
               "Each machine generates its own keys, and only signing requests leave the machine. The CA stays in "
               "DIR/pki, encrypted with a passphrase.\n\n"
               "To change the plan, run the command again and then run run.sh. Your changes to the configuration "
               "files in DIR are preserved, but the scripts are overwritten.",
    .flags = plan_flags,
    .examples = plan_examples,
    .run = cmd_plan,
};
