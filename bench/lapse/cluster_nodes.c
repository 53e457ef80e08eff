/* Prepares the certificates, addresses and arguments of the nodes that the benchmark starts, or parses the endpoints of
 * a running cluster. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "bench/lapse/cluster_internal.h"
#include "client/lib/link.h"
#include "net/endpoint_list.h"
#include "net/pki/pki.h"

#define ARGS_MAX 64
#define CERTIFICATE_DAYS 30

static const struct {
    const char *name, *path;
} users[] = {{"operator", "user/operator"},
             {"writer1", "workload/writer1"},
             {"writer2", "workload/writer2"},
             {"writer3", "workload/writer3"},
             {"dev1", "user/dev1"},
             {"oncall", "user/oncall"},
             {"proxy1", "workload/proxy1"},
             {"proxy2", "workload/proxy2"},
             {"proxy3", "workload/proxy3"},
             {"proxy4", "workload/proxy4"},
             {"proxy5", "workload/proxy5"},
             {"proxy6", "workload/proxy6"},
             {"proxy7", "workload/proxy7"},
             {"proxy8", "workload/proxy8"},
             {"subject0", "user/lapse-bench-0"}}; /* The subject of item 0; see cluster_item_subject. */

static void format_checked(char *out, size_t size, const char *text, ...) LAPSE_PRINTF(3, 4);
static void format_checked(char *out, size_t size, const char *text, ...)
{
    va_list args;
    va_start(args, text);
    int n = vsnprintf(out, size, text, args);
    va_end(args);
    CHECK(n >= 0 && (size_t)n < size);
}

/* --- Preparation -------------------------------------------------------------------------------------------------- */

static lapse_result program_find(struct cluster *cluster, const char *given, struct lapse_error *error)
{
    if (given != NULL && !slice_to_cstr(slice_str(given), cluster->program, sizeof cluster->program))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the path of lapsed is too long");
    if (given != NULL ? access(given, X_OK) != 0 : !process_find_own("node", "lapsed", cluster->program))
        return lapse_fail(error, LAPSE_NOT_FOUND, "program %s not found: build it, or specify it with --program",
                          given != NULL ? given : "lapsed");
    return lapse_ok();
}

static lapse_result issue_certificates(struct cluster *cluster, struct lapse_error *error)
{
    static const char *const hosts[] = {"127.0.0.1", "localhost", NULL};
    char name[16], principal[32];
    lapse_result result = pki_init(cluster->pki, "bench.lapse", CERTIFICATE_DAYS, NULL, error);
    for (size_t i = 0; i < ARRAY_LEN(users) && lapse_is_ok(result); i++)
        result =
            pki_issue(cluster->pki, &(struct pki_request){users[i].path, users[i].name, NULL, CERTIFICATE_DAYS}, error);
    for (uint32_t i = 1; i <= cluster->system.n_nodes && lapse_is_ok(result); i++) {
        format_checked(name, sizeof name, "node%u", i);
        format_checked(principal, sizeof principal, "lapse/node/%u", i);
        result = pki_issue(cluster->pki, &(struct pki_request){principal, name, hosts, CERTIFICATE_DAYS}, error);
    }
    return result;
}

const uint32_t cluster_round_trips_ms[CLUSTER_DISTANCES] = {0, 20, 80};

/* Starts a relay with one route to each node's peer port, and one to its client port for each distance above 0. */
static lapse_result start_relay(struct cluster *cluster, struct lapse_error *error)
{
    const uint32_t n_nodes = cluster->system.n_nodes;
    struct relay_route routes[SYSTEM_NODES_MAX * CLUSTER_DISTANCES];
    uint16_t ports[ARRAY_LEN(routes)];
    size_t n = 0;
    lapse_result result = ports_find(ports, n_nodes * CLUSTER_DISTANCES, error);
    if (!lapse_is_ok(result))
        return result;
    for (uint32_t i = 0; i < n_nodes; i++) {
        cluster->member_port[i] = ports[n];
        routes[n++] = (struct relay_route){i + 1, cluster->member_port[i], cluster->peer_port[i], 0, true};
        for (uint32_t distance = 1; distance < CLUSTER_DISTANCES; distance++, n++) {
            cluster->distant_port[i][distance] = ports[n];
            routes[n] =
                (struct relay_route){i + 1, ports[n], cluster->client_port[i], cluster_round_trips_ms[distance]};
        }
    }
    cluster->system.relay = relay_new(routes, n);
    for (uint32_t node = 1; node <= n_nodes && lapse_is_ok(result); node++)
        result = relay_listen(cluster->system.relay, node, error);
    return result;
}

static lapse_result assign_addresses(struct cluster *cluster, struct lapse_error *error)
{
    struct system *system = &cluster->system;
    uint16_t ports[3 * SYSTEM_NODES_MAX];
    lapse_result result = ports_find(ports, 3 * system->n_nodes, error);
    for (uint32_t i = 0; i < system->n_nodes && lapse_is_ok(result); i++) {
        char http[sizeof cluster->host[0] + 16];
        struct process *process = &system->nodes[i];
        format_checked(process->name, sizeof process->name, "lapsed %u", i + 1);
        format_checked(process->log, sizeof process->log, "%.200s/node%u.log", system->dir, i + 1);
        format_checked(cluster->host[i], sizeof cluster->host[i], "127.0.0.1");
        cluster->client_port[i] = ports[3 * i];
        cluster->member_port[i] = cluster->peer_port[i] = ports[3 * i + 1];
        cluster->http_port[i] = ports[3 * i + 2];
        format_checked(http, sizeof http, "%s:%u", cluster->host[i], cluster->http_port[i]);
        result = socket_target_parse(http, NULL, &cluster->http[i], error);
    }
    return result;
}

static lapse_result member_init(struct cluster *cluster, uint32_t node, const char *members, struct lapse_error *error)
{
    char id[24], data[PROCESS_PATH_SIZE];
    char *args[] = {cluster->program,
                    (char *)"init",
                    (char *)"--cluster",
                    (char *)"bench",
                    (char *)"--members",
                    (char *)(uintptr_t)members,
                    (char *)"--operator",
                    (char *)"spiffe://bench.lapse/user/operator",
                    (char *)"--no-policy",
                    (char *)"--node-id",
                    id,
                    (char *)"--data-dir",
                    data,
                    NULL};
    format_checked(id, sizeof id, "%u", node);
    format_checked(data, sizeof data, "%.200s/node%u", cluster->system.dir, node);
    return process_run(&cluster->system.nodes[node - 1], args, error);
}

/* --- starting ----------------------------------------------------------------------------------------------------- */

/* Returns whether the caller has given the flag "--NAME=VALUE" with its own value. */
static bool is_overridden(const struct cluster *cluster, const char *own)
{
    for (char *const *flag = cluster->flags; flag != NULL && *flag != NULL; flag++)
        if (strncmp(*flag, own, strcspn(own, "=") + 1) == 0)
            return true;
    return false;
}

lapse_result cluster_node_start(struct cluster *cluster, uint32_t node, struct lapse_error *error)
{
    enum { OURS = 11, TEXT_SIZE = PROCESS_PATH_SIZE + 64 };
    struct system *system = &cluster->system;
    const char *host = cluster->host[node - 1];
    char text[OURS][TEXT_SIZE], *args[ARGS_MAX + 1];
    int n = 0;
    format_checked(text[0], TEXT_SIZE, "--node-id=%u", node);
    format_checked(text[1], TEXT_SIZE, "--data-dir=%s/node%u", system->dir, node);
    format_checked(text[2], TEXT_SIZE, "--listen-client=%s:%u", host, cluster->client_port[node - 1]);
    format_checked(text[3], TEXT_SIZE, "--listen-peer=%s:%u", host, cluster->peer_port[node - 1]);
    format_checked(text[4], TEXT_SIZE, "--listen-http=%s:%u", host, cluster->http_port[node - 1]);
    format_checked(text[5], TEXT_SIZE, "--tls-certificate=%s/node%u.pem", cluster->pki, node);
    format_checked(text[6], TEXT_SIZE, "--tls-key=%s/node%u.key", cluster->pki, node);
    format_checked(text[7], TEXT_SIZE, "--tls-ca-file=%s/ca.pem", cluster->pki);
    format_checked(text[8], TEXT_SIZE, "--log-level=warn");
    /* Raise the rate limits, because one principal writes on behalf of all subjects. */
    format_checked(text[9], TEXT_SIZE, "--limits-writes-per-second=10000000");
    format_checked(text[10], TEXT_SIZE, "--limits-requests-per-second=10000000");
    args[n++] = cluster->program;
    for (int i = 0; i < OURS; i++)
        if (!is_overridden(cluster, text[i]))
            args[n++] = text[i];
    for (char *const *flag = cluster->flags; flag != NULL && *flag != NULL && n < ARGS_MAX; flag++)
        args[n++] = *flag;
    args[n] = NULL;
    if (!cluster->intercepts_syncs)
        return process_start(&system->nodes[node - 1], args, NULL, NULL, error);
    slow_disk_free(cluster->disks[node - 1]);
    cluster->disks[node - 1] = NULL;
    return slow_disk_start(&system->nodes[node - 1], args, &cluster->sync_delay_ms, &cluster->disks[node - 1], error);
}

static lapse_result nodes_start(struct cluster *cluster, struct lapse_error *error)
{
    char members[SYSTEM_NODES_MAX * 64] = "";
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < cluster->system.n_nodes; i++) {
        size_t len = strlen(members);
        format_checked(members + len, sizeof members - len, "%s%u=%s:%u", i == 0 ? "" : ",", i + 1, cluster->host[i],
                       cluster->member_port[i]);
    }
    for (uint32_t node = 1; node <= cluster->system.n_nodes && lapse_is_ok(result); node++)
        result = member_init(cluster, node, members, error);
    for (uint32_t node = 1; node <= cluster->system.n_nodes && lapse_is_ok(result); node++)
        result = cluster_node_start(cluster, node, error);
    return result;
}

/* Records the nodes' flags for the report, except those that differ between nodes. */
static void flags_note(struct cluster *cluster)
{
    struct system *system = &cluster->system;
    format_checked(system->flags, sizeof system->flags,
                   "lapsed --log-level=warn, mutual TLS, no request limit per principal, otherwise default settings");
    for (char *const *flag = cluster->flags; flag != NULL && *flag != NULL; flag++)
        cstr_append(system->flags, sizeof system->flags, " %s", *flag);
}

lapse_result cluster_nodes_begin(struct cluster *cluster, const struct system_options *options,
                                 struct lapse_error *error)
{
    CHECK(options->nodes >= 1 && options->nodes <= SYSTEM_NODES_MAX);
    cluster->system.n_nodes = options->nodes;
    cluster->flags = options->flags;
    flags_note(cluster);
    lapse_result result = program_find(cluster, options->program, error);
    if (lapse_is_ok(result))
        result = directory_make(cluster->system.dir, error);
    if (!lapse_is_ok(result))
        return result;
    format_checked(cluster->pki, sizeof cluster->pki, "%.200s/pki", cluster->system.dir);
    result = assign_addresses(cluster, error);
    if (lapse_is_ok(result) && options->has_relay)
        result = start_relay(cluster, error);
    if (lapse_is_ok(result))
        result = issue_certificates(cluster, error);
    return lapse_is_ok(result) ? nodes_start(cluster, error) : result;
}

/* --- a running cluster -------------------------------------------------------------------------------------------- */

static lapse_result endpoint_add(struct cluster *cluster, struct slice text, struct lapse_error *error)
{
    char host[LINK_ENDPOINT_SIZE];
    uint32_t i = cluster->system.n_nodes;
    if (i == SYSTEM_NODES_MAX)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "too many endpoints: the limit is %d", SYSTEM_NODES_MAX);
    lapse_result result = link_endpoint_parse(text, host, &cluster->client_port[i], error);
    if (lapse_is_ok(result) && !slice_to_cstr(slice_str(host), cluster->host[i], sizeof cluster->host[i]))
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the host name %s is too long", host);
    if (lapse_is_ok(result))
        cluster->system.n_nodes++;
    return result;
}

/* Parses --metrics, which has the same order as the endpoints. */
static lapse_result metrics_given(struct cluster *cluster, const char *list, struct lapse_error *error)
{
    struct endpoint_list addresses;
    lapse_result result = endpoint_list_parse(list, &addresses, error);
    for (uint32_t i = 0; i < addresses.n && i < cluster->system.n_nodes && lapse_is_ok(result); i++)
        result = socket_target_parse(addresses.items[i], NULL, &cluster->http[i], error);
    if (lapse_is_ok(result) && addresses.n != cluster->system.n_nodes)
        result = lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                            "--metrics needs one address for each of --endpoints, in the same order");
    return result;
}

lapse_result cluster_nodes_given(struct cluster *cluster, const struct system_options *options,
                                 struct lapse_error *error)
{
    struct endpoint_list endpoints;
    if (options->credentials == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "--endpoints needs --credentials: create that directory with \"lapse-bench setup\"");
    if (!slice_to_cstr(slice_str(options->credentials), cluster->pki, sizeof cluster->pki - 32))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the path of the credentials is too long");
    lapse_result result = endpoint_list_parse(options->endpoints, &endpoints, error);
    for (uint32_t i = 0; i < endpoints.n && lapse_is_ok(result); i++)
        result = endpoint_add(cluster, slice_str(endpoints.items[i]), error);
    if (lapse_is_ok(result) && options->metrics != NULL)
        result = metrics_given(cluster, options->metrics, error);
    format_checked(cluster->system.flags, sizeof cluster->system.flags, "a running cluster at %.400s",
                   options->endpoints);
    cluster->item_ms = options->item_ms;
    fprintf(stderr,
            "lapse-bench: this run creates grants only for " CLUSTER_RESOURCES
            "*. They are revoked when the run finishes, and otherwise expire within %u s. To revoke them immediately, "
            "run: " END_COMMAND "\n",
            options->item_ms / 1000, cluster->run);
    return result;
}

lapse_result cluster_target(struct cluster *cluster, uint32_t node, enum cluster_role role,
                            struct socket_target *target, struct lapse_error *error)
{
    char text[sizeof cluster->host[0] + 16];
    bool bare = strchr(cluster->host[node - 1], ':') != NULL; /* An IPv6 address. */
    format_checked(text, sizeof text, "%s%s%s:%u", bare ? "[" : "", cluster->host[node - 1], bare ? "]" : "",
                   cluster->client_port[node - 1]);
    return socket_target_parse(text, cluster->tls[role], target, error);
}
