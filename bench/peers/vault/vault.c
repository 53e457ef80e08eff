/* Starts, initializes and unseals Vault's nodes, and configures the database secrets engine. See vault.h. */
#include "bench/peers/vault/vault.h"

#include <libpq-fe.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "bench/databases/postgres.h"
#include "bench/peers/kinds.h"
#include "bench/peers/peer_query.h"

#define CALL_S 60
#define CONFIG_MAX 4096
/* Maximum revocations per second. It is low, because each revocation drops a database role, and its retries hold
 * connections during a failover. */
#define RATE_MAX 10
#define POSTGRES_CONNECTIONS 20

enum { PORT_API, PORT_CLUSTER, N_PORTS };
/* The statuses of sys/health. */
enum { HEALTH_ACTIVE = 200, HEALTH_STANDBY = 429 };

/* tuned: performance_multiplier = 1, which Vault's documentation recommends for production. The default is 5. */
static const char *const tunings[] = {"default", "tuned", NULL};

static bool is_installed(void)
{
    char path[PROCESS_PATH_SIZE];
    return process_find("vault", path);
}

/* --- requests ----------------------------------------------------------------------------------------------------- */

static lapse_result send_request(struct vault *vault, uint32_t node, const char *request,
                                 char response[VAULT_RESPONSE_SIZE], struct lapse_error *error)
{
    lapse_result result =
        peer_query_within(vault->peer.address[node - 1], CALL_S, request, NULL, response, VAULT_RESPONSE_SIZE, error);
    return lapse_is_ok(result) ? vault_check_response(response, error) : result;
}

static lapse_result call_api(struct vault *vault, uint32_t node, const char *path, const char *json,
                             char response[VAULT_RESPONSE_SIZE], struct lapse_error *error)
{
    char request[VAULT_REQUEST_SIZE];
    vault_format_request(vault, path, json, request);
    return send_request(vault, node, request, response, error);
}

/* Returns the status of the node's health check, or 0 if it does not respond. Stores the version. */
static int read_health(struct vault *vault, uint32_t node)
{
    char request[VAULT_REQUEST_SIZE], response[VAULT_RESPONSE_SIZE];
    struct system *system = &vault->peer.system;
    struct lapse_error ignored;
    vault_format_request(vault, "sys/health", NULL, request);
    if (!peer_may_respond(&vault->peer, node) ||
        !lapse_is_ok(peer_query(vault->peer.address[node - 1], request, NULL, response, sizeof response, &ignored)))
        return 0;
    (void)peer_json_text(response, "version", system->version, sizeof system->version);
    return vault_status(response);
}

static lapse_result find_leader(struct system *system, uint32_t *node, struct lapse_error *error)
{
    const struct peer_wait wait = peer_wait_for("an active node");
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result)) {
        for (*node = 1; *node <= system->n_nodes; ++*node)
            if (read_health(vault_of(system), *node) == HEALTH_ACTIVE)
                return result;
        result = peer_wait_more(peer_of(system), &wait, error);
    }
    return result;
}

/* --- nodes -------------------------------------------------------------------------------------------------------- */

static lapse_result start_node(struct vault *vault, uint32_t node, struct lapse_error *error)
{
    struct peer *peer = &vault->peer;
    struct peer_args args = {0};
    char name[32], config[CONFIG_MAX];
    const char *tuning = strcmp(peer->system.tuning, "tuned") == 0 ? "performance_multiplier = 1" : "";
    const uint16_t *ports = peer->ports[node - 1];
    snprintf(name, sizeof name, "node%u.hcl", node);
    snprintf(config, sizeof config,
             "storage \"raft\" {\n  path = \"%s/node%u\"\n  node_id = \"node%u\"\n  %s\n"
             "  autopilot_reconcile_interval = \"3s\"\n  retry_join {\n    leader_api_addr = \"http://%s\"\n  }\n}\n"
             "listener \"tcp\" {\n  address = \"127.0.0.1:%u\"\n  cluster_address = \"127.0.0.1:%u\"\n"
             "  tls_disable = true\n}\napi_addr = \"http://127.0.0.1:%u\"\ncluster_addr = \"https://127.0.0.1:%u\"\n"
             "disable_mlock = true\n",
             peer->system.dir, node, node, tuning, peer->address[0], ports[PORT_API], ports[PORT_CLUSTER],
             ports[PORT_API], ports[PORT_CLUSTER]);
    peer_add_location_arg(&args, "server");
    peer_add_location_arg(&args, "-config=%s/%s", peer->system.dir, name);
    lapse_result result = file_write(peer->system.dir, name, slice_str(config), error);
    if (lapse_is_ok(result))
        result = peer_start_node(peer, node, &args, error);
    snprintf(peer->system.flags, sizeof peer->system.flags,
             "Raft storage, leases of PostgreSQL credentials, default revocation statements %.100s %.300s", tuning,
             args.flags);
    return result;
}

/* Sends the unseal key until the node is active or a standby. A new node rejects the key until it has contacted the
 * leader. */
static lapse_result unseal_node(struct vault *vault, uint32_t node, struct lapse_error *error)
{
    const struct peer_wait wait = peer_wait_for("an unsealed node");
    char json[2 * VAULT_VALUE_SIZE], response[VAULT_RESPONSE_SIZE];
    lapse_result result = lapse_ok();
    bool is_accepted = false;
    snprintf(json, sizeof json, "{\"key\":\"%s\"}", vault->unseal_key);
    for (int health;
         lapse_is_ok(result) && (health = read_health(vault, node)) != HEALTH_ACTIVE && health != HEALTH_STANDBY;) {
        is_accepted = is_accepted || lapse_is_ok(call_api(vault, node, "sys/unseal", json, response, error));
        result = peer_wait_more(&vault->peer, &wait, error);
    }
    return result;
}

static lapse_result initialize_vault(struct vault *vault, struct lapse_error *error)
{
    const struct peer_wait wait = peer_wait_for("the first node");
    char response[VAULT_RESPONSE_SIZE];
    lapse_result result = lapse_ok();
    while (lapse_is_ok(result) && read_health(vault, 1) == 0)
        result = peer_wait_more(&vault->peer, &wait, error);
    if (lapse_is_ok(result))
        result = call_api(vault, 1, "sys/init", "{\"secret_shares\":1,\"secret_threshold\":1}", response, error);
    if (!lapse_is_ok(result))
        return result;
    const char *keys = strstr(response, "\"keys\":[");
    if (keys == NULL || sscanf(keys, "\"keys\":[\"%127[0-9a-f]", vault->unseal_key) != 1 ||
        !peer_json_text(response, "root_token", vault->token, sizeof vault->token))
        return lapse_fail(error, LAPSE_INTERNAL, "vault was initialized, but returned no key or no root token");
    return unseal_node(vault, 1, error);
}

static uint32_t count_voters(struct vault *vault)
{
    char response[VAULT_RESPONSE_SIZE];
    struct lapse_error ignored;
    uint32_t n = 0;
    if (!lapse_is_ok(call_api(vault, 1, "sys/storage/raft/configuration", NULL, response, &ignored)))
        return 0;
    for (const char *at = response; (at = strstr(at, "\"voter\":true")) != NULL; at++)
        n++;
    return n;
}

static lapse_result start_cluster(struct vault *vault, struct lapse_error *error)
{
    struct system *system = &vault->peer.system;
    uint32_t leader;
    lapse_result result = start_node(vault, 1, error);
    if (lapse_is_ok(result))
        result = initialize_vault(vault, error);
    if (lapse_is_ok(result))
        result = find_leader(system, &leader, error);
    for (uint32_t node = 2; node <= system->n_nodes && lapse_is_ok(result); node++)
        result = start_node(vault, node, error);
    for (uint32_t node = 2; node <= system->n_nodes && lapse_is_ok(result); node++)
        result = unseal_node(vault, node, error);
    /* Autopilot promotes a new node after it has been healthy for ten seconds. */
    const struct peer_wait wait = peer_wait_for("all nodes to become voters");
    while (lapse_is_ok(result) && count_voters(vault) < system->n_nodes) {
        bench_pause_ms(200);
        result = peer_wait_more(&vault->peer, &wait, error);
    }
    return result;
}

static lapse_result restart_node(struct system *system, uint32_t node, struct lapse_error *error)
{
    lapse_result result = start_node(vault_of(system), node, error);
    return lapse_is_ok(result) ? unseal_node(vault_of(system), node, error) : result;
}

/* --- the database ------------------------------------------------------------------------------------------------- */

static void format_conninfo(const struct vault *vault, const char *user, char out[DATABASES_CONNINFO_SIZE])
{
    snprintf(out, DATABASES_CONNINFO_SIZE, "host=%s port=%u user=%s dbname=postgres", vault->postgres.dir,
             vault->postgres.ports[DATABASE_DIRECT], user);
}

static lapse_result configure_engine(struct vault *vault, struct lapse_error *error)
{
    static const char role[] =
        "{\"db_name\":\"bench\",\"default_ttl\":\"24h\",\"creation_statements\":"
        "\"CREATE ROLE \\\"{{name}}\\\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'\"}";
    char conninfo[DATABASES_CONNINFO_SIZE], json[DATABASES_CONNINFO_SIZE + 128], response[VAULT_RESPONSE_SIZE];
    format_conninfo(vault, "postgres", conninfo);
    snprintf(json, sizeof json,
             "{\"plugin_name\":\"postgresql-database-plugin\",\"allowed_roles\":\"bench\",\"connection_url\":\"%s\"}",
             conninfo);
    lapse_result result = call_api(vault, 1, "sys/mounts/database", "{\"type\":\"database\"}", response, error);
    if (lapse_is_ok(result))
        result = call_api(vault, 1, "database/config/bench", json, response, error);
    return lapse_is_ok(result) ? call_api(vault, 1, "database/roles/bench", role, response, error) : result;
}

static bool can_log_in(const char *conninfo)
{
    PGconn *connection = PQconnectdb(conninfo);
    bool is_connected = PQstatus(connection) == CONNECTION_OK;
    PQfinish(connection);
    return is_connected;
}

/* Revokes a lease that has an open session. Checks that logins fail afterwards, and notes what happened to the
 * session. */
static lapse_result probe_revocation(struct vault *vault, struct lapse_error *error)
{
    char request[VAULT_REQUEST_SIZE], response[VAULT_RESPONSE_SIZE], conninfo[DATABASES_CONNINFO_SIZE];
    char lease[VAULT_VALUE_SIZE], user[VAULT_VALUE_SIZE];
    lapse_result result = call_api(vault, 1, VAULT_CREDENTIALS_PATH, NULL, response, error);
    if (!lapse_is_ok(result))
        return result;
    if (!peer_json_text(response, "lease_id", lease, sizeof lease) ||
        !peer_json_text(response, "username", user, sizeof user))
        return lapse_fail(error, LAPSE_INTERNAL, "vault returned credentials without a lease or a user name");
    format_conninfo(vault, user, conninfo);
    vault_format_revocation(vault, lease, request);
    PGconn *session = PQconnectdb(conninfo);
    result = PQstatus(session) == CONNECTION_OK
                 ? send_request(vault, 1, request, response, error)
                 : lapse_fail(error, LAPSE_UNAVAILABLE, "cannot log in with Vault's credentials: %s",
                              PQerrorMessage(session));
    if (lapse_is_ok(result) && can_log_in(conninfo))
        result = lapse_fail(error, LAPSE_INTERNAL, "vault has revoked a lease, but its credentials still work");
    PQclear(PQexec(session, "SELECT 1"));
    vault->peer.system.note = PQstatus(session) == CONNECTION_OK
                                  ? "after a test revocation, new logins failed, but an open session stayed connected"
                                  : "after a test revocation, new logins failed, and an open session was terminated";
    PQfinish(session);
    return result;
}

/* --- the system --------------------------------------------------------------------------------------------------- */

static void stop_vault(struct system *system)
{
    if (system == NULL)
        return;
    struct vault *vault = vault_of(system);
    peer_end(&vault->peer);
    databases_stop(&vault->postgres);
    free(vault->leases);
    free(vault);
}

static lapse_result start_vault(const struct system_options *options, struct system **system, struct lapse_error *error)
{
    struct vault *vault = mem_calloc(1, sizeof *vault);
    vault->postgres.connections_max = POSTGRES_CONNECTIONS;
    lapse_result result = peer_begin(&vault->peer, &kind_vault, options, "vault", N_PORTS, error);
    if (lapse_is_ok(result))
        result = postgres_start_local(&vault->postgres, error);
    if (lapse_is_ok(result))
        result = start_cluster(vault, error);
    if (lapse_is_ok(result))
        result = configure_engine(vault, error);
    if (lapse_is_ok(result))
        result = probe_revocation(vault, error);
    if (lapse_is_ok(result))
        *system = &vault->peer.system;
    else
        stop_vault(&vault->peer.system);
    return result;
}

/* `failover` calls this only while no writer is open, so the array may move. */
static lapse_result reserve_leases(struct system *system, uint32_t n, struct lapse_error *error)
{
    struct vault *vault = vault_of(system);
    (void)error;
    vault->leases = mem_realloc(vault->leases, n * sizeof *vault->leases);
    return lapse_ok();
}

const struct system_kind kind_vault = {
    .name = "vault",
    .package = "vault (into PATH) and postgresql",
    .tunings = tunings,
    .can = SYSTEM_CAN_FAIL_OVER,
    .is_failover_only = true,
    .rate_max = RATE_MAX,
    .is_installed = is_installed,
    .start = start_vault,
    .stop = stop_vault,
    .leader = find_leader,
    .restart = restart_node,
    .reserve = reserve_leases,
    .writer_open = vault_writer_open,
    .writer_close = vault_writer_close,
    .item_make = vault_item_make,
    .item_end = vault_item_end,
};
