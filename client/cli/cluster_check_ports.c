/* Checks logins, backups and monitoring. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#include <zlib.h>

#include "base/check.h"
#include "base/minmax.h"
#include "client/cli/cluster_check.h"
#include "client/cli/executable.h"
#include "client/cli/deny_review.h"
#include "client/cli/login/login_call.h"
#include "client/cli/output.h"
#include "client/cli/policy/yaml_tree.h"
#include "client/lib/api.h"
#include "net/endpoint_list.h"
#include "net/http_client.h"

#define URL_SIZE 400
/* A node's metrics page is about 30 KiB. */
#define METRICS_BYTES_MAX (4u << 20)

bool cluster_check_port_is_open(const struct cluster_check *check, const char *address)
{
    char url[URL_SIZE];
    CURL *curl = curl_easy_init();
    CHECK(curl != NULL);
    (void)snprintf(url, sizeof url, "http://%s", address);
    (void)curl_easy_setopt(curl, CURLOPT_URL, url);
    (void)curl_easy_setopt(curl, CURLOPT_PROXY, "");
    (void)curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    (void)curl_easy_setopt(curl, CURLOPT_QUICK_EXIT, 1L); /* Do not wait for a DNS lookup after the timeout. */
    (void)curl_easy_setopt(curl, CURLOPT_CONNECT_ONLY, 1L);
    (void)curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, (long)check->cli->timeout_ms);
    bool is_open = curl_easy_perform(curl) == CURLE_OK;
    curl_easy_cleanup(curl);
    return is_open;
}

/* --- Logins ------------------------------------------------------------------------------------------------------- */

/* Returns the first closed endpoint among those to which the login port directs users, or NULL. */
static const char *closed_endpoint(const struct cluster_check *check, const struct endpoint_list *endpoints)
{
    for (uint32_t k = 0; k < endpoints->n; k++) {
        const char *one = endpoints->items[k];
        bool was_tried = false;
        for (size_t i = 0; i < check->n_nodes; i++)
            was_tried = was_tried || strcmp(check->nodes[i].endpoint, one) == 0;
        if (!was_tried && !cluster_check_port_is_open(check, one))
            return one;
    }
    return NULL;
}

/* Sends the first call of `lapse login`. The port's certificate may be from the cluster's CA or from a public CA. */
void cluster_check_login_port(struct cluster_check *check, const char *address)
{
    struct login_endpoint own = {.address = address, .ca_file = cli_text(check->cli, "ca")},
                          public = {.address = address};
    struct lapse_error error;
    json_t *response = NULL;
    cluster_check_set_target(check, "login", "%s", address);
    if (!cluster_check_port_is_open(check, address)) {
        cluster_check_report(check, CLUSTER_CHECK_FAILED, "Check listen.login on that node, and the firewalls.",
                             "the port is closed");
        return;
    }
    bool is_own = lapse_is_ok(login_describe(&own, &response, &error));
    bool is_trusted = is_own || lapse_is_ok(login_describe(&public, &response, NULL));
    json_decref(own.nodes);
    json_decref(public.nodes);
    if (!is_trusted) {
        cluster_check_report(
            check, CLUSTER_CHECK_FAILED,
            "The port's certificate must be valid for this host name. Check [login] in lapsed.conf, and the "
            "log: journalctl -u lapsed",
            "%s", error.message);
        return;
    }
    const char *named = json_string_value(json_object_get(response, "endpoints"));
    struct endpoint_list endpoints = {0};
    const bool is_valid =
        named == NULL || *named == '\0' || lapse_is_ok(endpoint_list_parse(named, &endpoints, &error));
    const char *closed = closed_endpoint(check, &endpoints);
    if (!is_valid)
        cluster_check_report(check, CLUSTER_CHECK_FAILED, "Correct login.endpoints in lapsed.conf.", "%s",
                             error.message);
    else if (closed != NULL)
        cluster_check_report(check, CLUSTER_CHECK_FAILED, "Start that node, or correct login.endpoints in lapsed.conf.",
                             "directs users to %s, but that port is closed", closed);
    else if (json_array_size(json_object_get(response, "issuers")) == 0)
        cluster_check_report(check, CLUSTER_CHECK_WARNING, "Configure single sign-on: docs/guides/single-sign-on.md",
                             "responds, but users cannot log in because there is no issuer");
    else
        cluster_check_report(check, CLUSTER_CHECK_OK, NULL, "responds, with a certificate from %s",
                             is_own ? "the cluster's CA" : "a CA that this machine trusts");
    json_decref(response);
}

/* Tests the issuer from each node, because a node may not reach the provider or may have a different secret. */
static void try_issuer(struct cluster_check *check, const struct lapse_issuer *issuer)
{
    static const char remedy[] = "Each node must be able to reach the identity provider, and must have the client "
                                 "secret: docs/guides/single-sign-on.md";
    const struct lapse_try_issuer_args args = {.issuer = *issuer};
    size_t n_tested = 0, faults = 0;
    cluster_check_set_target(check, "issuer", "%s", issuer->name);
    for (const struct cluster_check_node *node = check->nodes; node < ARRAY_END(check->nodes, check->n_nodes); node++) {
        struct lapse_issuer_trial trial = {0};
        struct lapse_error error;
        if (!node->serves)
            continue;
        bool has_response = lapse_is_ok(lapse_try_issuer(node->client, &args, check->cli->timeout_ms, &trial, &error));
        n_tested += trial.login;
        if (!has_response || trial.error[0] != '\0') {
            faults++;
            cluster_check_report(check, CLUSTER_CHECK_FAILED, remedy, "at node %" PRIu64 ": %s", node->status.node_id,
                                 has_response ? trial.error : error.message);
        }
        lapse_issuer_trial_free(&trial);
    }
    if (faults == 0 && n_tested == 0)
        cluster_check_report(check, CLUSTER_CHECK_FAILED,
                             "Set listen.login in lapsed.conf: docs/guides/single-sign-on.md",
                             "no node has a login port");
    else if (faults == 0)
        cluster_check_report(check, CLUSTER_CHECK_OK, NULL, "responds to every node that has a login port");
}

static void report_deny_gap(void *check, const char *issuer, const char *description)
{
    cluster_check_set_target(check, "issuer", "%s", issuer);
    cluster_check_report(check, CLUSTER_CHECK_WARNING, DENY_REVIEW_REMEDY, "%s", description);
}

static void check_deny_rules(struct cluster_check *check)
{
    struct cli at_node = {.client = check->best->client, .timeout_ms = check->cli->timeout_ms};
    struct deny_review review = {0};
    struct lapse_error error;
    if (lapse_is_ok(deny_review_load(&at_node, &review, &error)))
        deny_review_each_gap(&review, report_deny_gap, check);
    else
        cluster_check_report(check, CLUSTER_CHECK_WARNING, "Run this command again.",
                             "cannot compare the deny rules with only_groups: %s", error.message);
    deny_review_free(&review);
}

void cluster_check_issuers(struct cluster_check *check)
{
    const struct lapse_list_objects_args all = {.page_size = LIMIT_ISSUERS};
    struct lapse_issuer_list list;
    struct lapse_error error;
    cluster_check_set_target(check, "issuer", "%s", "");
    if (!lapse_is_ok(lapse_list_issuers(check->best->client, &all, check->cli->timeout_ms, &list, &error))) {
        cluster_check_report(check, CLUSTER_CHECK_FAILED,
                             "Run this command as an operator. To see your roles, run: lapse whoami",
                             "cannot list the issuers: %s", error.message);
        return;
    }
    for (size_t i = 0; i < list.n_issuers; i++)
        try_issuer(check, &list.issuers[i]);
    if (list.n_issuers > 0)
        check_deny_rules(check);
    lapse_issuer_list_free(&list);
}

/* --- Backups ------------------------------------------------------------------------------------------------------ */

/* A test backup. It contains all grants in clear text, so its file is unlinked and disappears however this process
 * exits. */
struct trial_backup {
    FILE *file;
    int fault; /* errno */
    struct lapse_backup_chunk whole;
};

static bool on_chunk(void *arg, const struct lapse_backup_chunk *chunk)
{
    struct trial_backup *backup = arg;
    int fd = fileno(backup->file);
    backup->whole = *chunk;
    errno = ENOSPC; /* A short write does not set errno, so assume a full disk. */
    if ((chunk->offset == 0 && ftruncate(fd, 0) != 0) ||
        (chunk->data.len > 0 &&
         pwrite(fd, chunk->data.data, chunk->data.len, (off_t)chunk->offset) != (ssize_t)chunk->data.len))
        backup->fault = errno;
    return backup->fault == 0;
}

static bool reads_back(const struct trial_backup *backup)
{
    uint8_t bytes[16384];
    uint64_t size = 0;
    uLong checksum = 0;
    for (size_t n; (n = fread(bytes, 1, sizeof bytes, backup->file)) > 0; size += n)
        checksum = crc32(checksum, bytes, (uInt)n);
    return size > 0 && size == backup->whole.size && checksum == backup->whole.checksum;
}

/* Runs `lapsed inspect`, which restores the backup into memory and prints errors on standard error. Returns its wait
 * status, or -1 if lapsed is not installed. */
static int restore_backup(const struct trial_backup *backup)
{
    char *const argv[] = {"lapsed", "inspect", "/dev/stdin", NULL};
    char sibling[PATH_MAX];
    posix_spawn_file_actions_t files;
    pid_t pid;
    int status = -1;
    CHECK(posix_spawn_file_actions_init(&files) == 0 &&
          posix_spawn_file_actions_adddup2(&files, fileno(backup->file), STDIN_FILENO) == 0 &&
          posix_spawn_file_actions_addopen(&files, STDOUT_FILENO, "/dev/null", O_WRONLY, 0) == 0);
    /* The relocatable archive has lapsed in the directory of lapse. Only root has /usr/sbin in PATH. */
    cli_executable_path(argv[0], sibling);
    if (posix_spawn(&pid, sibling, &files, NULL, argv, environ) == 0 ||
        posix_spawnp(&pid, argv[0], &files, NULL, argv, environ) == 0 ||
        posix_spawn(&pid, "/usr/sbin/lapsed", &files, NULL, argv, environ) == 0)
        while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
            continue;
    (void)posix_spawn_file_actions_destroy(&files);
    return status;
}

/* Takes a test backup. The nodes are not notified of a completed backup, because the file is not kept. */
static void download_backup(struct cluster_check *check)
{
    struct trial_backup backup = {.file = tmpfile()};
    struct lapse_error error;
    int status = -1;
    backup.fault = backup.file == NULL ? errno : 0;
    bool is_downloaded = backup.file != NULL && lapse_is_ok(lapse_backup(check->best->client, check->cli->timeout_ms,
                                                                         on_chunk, &backup, &error));
    if (backup.fault != 0)
        cluster_check_report(check, CLUSTER_CHECK_FAILED, "Free up space in /tmp on this machine.",
                             "cannot write the backup on this machine: %s", strerror(backup.fault));
    else if (!is_downloaded)
        cluster_check_report(check, CLUSTER_CHECK_FAILED,
                             error.code == LAPSE_PERMISSION_DENIED
                                 ? "Run this command as an operator. To see your roles, run: lapse whoami"
                                 : "Check the log on that node: journalctl -u lapsed",
                             "node %" PRIu64 " did not return a backup: %s", check->best->status.node_id,
                             error.message);
    else if (!reads_back(&backup) || (status = restore_backup(&backup)) > 0)
        cluster_check_report(
            check, CLUSTER_CHECK_FAILED,
            "lapsed on this machine must be the same release as the nodes. If it is, check the node's disk: "
            "docs/operations/replace-node.md",
            "the backup from node %" PRIu64 " cannot be read back", check->best->status.node_id);
    else
        cluster_check_report(
            check, CLUSTER_CHECK_OK, NULL, "took a backup of %" PRIu64 " bytes, and %s", backup.whole.size,
            status == 0 ? "restored it into memory"
                        : "verified its checksum (not restored, because lapsed is not installed on this machine)");
    if (backup.file != NULL)
        (void)fclose(backup.file);
}

void cluster_check_backup(struct cluster_check *check)
{
    int64_t last_ms = 0, now_ms = check->best->status.time_ms;
    cluster_check_set_target(check, "backup", "%s", "");
    download_backup(check);
    /* Each completed backup is reported to only one node, so use the newest time of any node. */
    for (size_t i = 0; i < check->n_nodes; i++)
        last_ms = max_i64(last_ms, check->nodes[i].status.last_backup_ms);
    if (cluster_check_passes(check) && last_ms != 0)
        cluster_check_report(check, CLUSTER_CHECK_OK, NULL, "the newest stored backup: %s",
                             output_time(last_ms, now_ms).text);
}

/* --- Prometheus --------------------------------------------------------------------------------------------------- */

static bool has_metric(const struct buf *page, const char *line)
{
    return page->len > 0 && memmem(page->data, page->len, line, strlen(line)) != NULL;
}

/* Scrapes one target. A target may admit only Prometheus, so no response is a warning, whereas a wrong page is a
 * failure. */
static void scrape_target(struct cluster_check *check, struct slice target, bool of_node)
{
    char url[URL_SIZE];
    struct http_client client = {0};
    struct buf page;
    long status = 0;
    cluster_check_set_target(check, "metrics", "%.*s", (int)target.len, (const char *)target.data);
    (void)snprintf(url, sizeof url, "http://%s/metrics", check->target);
    buf_init(&page, METRICS_BYTES_MAX);
    http_client_open(&client, "", METRICS_BYTES_MAX, false);
    const struct http_request get = {.url = url, .timeout_ms = check->cli->timeout_ms, .response = &page};
    CURLcode code = http_client_send(&client, &get, &status);
    if (code != CURLE_OK || status == 403)
        cluster_check_report(
            check, CLUSTER_CHECK_WARNING,
            of_node ? "Check listen.http on that node. If only Prometheus may connect, run this command on its host."
                    : "Check [metrics] in that service's configuration. If only Prometheus may connect, run this "
                      "command on its host.",
            "cannot be scraped from here: %s", code == CURLE_OK ? "HTTP status 403" : http_client_fault(&client, code));
    else if (status != 200 || !has_metric(&page, of_node ? "\nlapse_is_leader " : "\nlapse_build_info{"))
        cluster_check_report(check, CLUSTER_CHECK_FAILED, "Correct the target's address, or move it to the right job.",
                             "responds (HTTP status %ld), but not with the metrics of %s", status,
                             of_node ? "a node" : "Lapse");
    else
        cluster_check_report(check, CLUSTER_CHECK_OK, NULL, "can be scraped");
    http_client_close(&client);
    buf_free(&page);
}

/* Returns the first item of the list under `key`, or NULL. */
static const struct yaml_at *first_of(const struct yaml_at *map, const char *key)
{
    const struct yaml_at *list = map != NULL && map->kind == YAML_IS_MAP ? yaml_member(map, key) : NULL;
    return list != NULL && list->kind == YAML_IS_LIST ? list->first : NULL;
}

void cluster_check_scrape_targets(struct cluster_check *check, const char *file)
{
    static const char remedy[] = "Compare the file with the example: docs/operations/monitoring.md";
    struct yaml_tree *tree = NULL;
    struct lapse_error error;
    size_t nodes = 0;
    if (!lapse_is_ok(yaml_read_file(file, &tree, &error))) {
        cluster_check_set_target(check, "metrics", "%s", "");
        cluster_check_report(check, CLUSTER_CHECK_FAILED, remedy, "%s", error.message);
        return;
    }
    for (const struct yaml_at *job = first_of(yaml_root(tree), "scrape_configs"); job != NULL; job = job->next) {
        const struct yaml_at *name = job->kind == YAML_IS_MAP ? yaml_member(job, "job_name") : NULL;
        if (name == NULL || name->text.len < 6 || memcmp(name->text.data, "lapse-", 6) != 0)
            continue;
        bool of_nodes = slice_equal(name->text, slice_str("lapse-nodes"));
        for (const struct yaml_at *group = first_of(job, "static_configs"); group != NULL; group = group->next)
            for (const struct yaml_at *target = first_of(group, "targets"); target != NULL; target = target->next) {
                if (target->kind != YAML_IS_STRING || target->text.len == 0)
                    continue;
                scrape_target(check, target->text, of_nodes);
                nodes += of_nodes;
            }
    }
    cluster_check_set_target(check, "metrics", "%s", file);
    if (nodes < check->best->status.n_nodes)
        cluster_check_report(check, CLUSTER_CHECK_WARNING, remedy,
                             "the job lapse-nodes has %zu static targets for %zu nodes", nodes,
                             check->best->status.n_nodes);
    yaml_tree_free(tree);
}
