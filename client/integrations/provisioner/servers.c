#include "client/integrations/provisioner/servers.h"

#include <stdio.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/minmax.h"
#include "client/integrations/provisioner/followers.h"

#define BACKOFF_MS 5000
/* At its start, the provisioner waits this long for servers that it has no record of, as they may be starting too. */
#define IDENTIFY_WAIT_MS 10000
#define IDENTIFY_RETRY_US 250000

void servers_open(struct servers *servers, const struct provisioner_database *config,
                  struct server_record_list *records)
{
    *servers = (struct servers){.config = config, .kind = server_kind_of(config), .records = records, .n = 1};
    servers->all[0].server = servers->kind->open(config, NULL);
    servers->all[0].address = config->server;
    servers->all[0].name = config->name;
    for (uint32_t i = 0; i < config->n_servers; i++) {
        if (*config->servers[i].address == '\0')
            continue;
        servers->all[servers->n].server = servers->kind->open(config, config->servers[i].address);
        servers->all[servers->n].address = config->servers[i].address;
        servers->all[servers->n++].name = config->servers[i].name;
    }
}

void servers_close(struct servers *servers)
{
    for (uint32_t i = 0; i < servers->n; i++)
        servers->kind->close(servers->all[i].server);
}

/* --- Locations ---------------------------------------------------------------------------------------------------- */

static struct server_description describe_server(const struct servers *servers, uint32_t i)
{
    struct server_description description = {.is_local = false};
    servers->kind->describe(servers->all[i].address, &description);
    return description;
}

static bool is_same_instance(const struct servers *servers, uint32_t i, uint32_t j)
{
    return server_fingerprint_is_same_run(&servers->records->all[i].server, &servers->records->all[j].server);
}

/* Returns true if another address of the configuration leads to the same server as address `i`. */
static bool is_listed_twice(const struct servers *servers, uint32_t i)
{
    for (uint32_t j = 0; j < servers->n; j++)
        if (j != i && is_same_instance(servers, i, j))
            return true;
    return false;
}

/* Chooses the label of address `i`. The first address may move among servers that have their own addresses, and thus
 * their own labels. `was_listed_twice` means that it last led to such a server. */
static void choose_label(struct servers *servers, uint32_t i, bool was_listed_twice, int64_t deadline_ms)
{
    struct server_record *record = &servers->records->all[i];
    struct server_identity now = {.is_primary = false};
    char name[SERVER_FINGERPRINT_SIZE] = "";
    struct lapse_error ignored;
    while (!lapse_is_ok(servers->kind->identify(servers->all[i].server, &now, &ignored)) && record->label[0] == '\0' &&
           clock_boot_ms() < deadline_ms)
        (void)usleep(IDENTIFY_RETRY_US);
    if (server_fingerprint_is_known(&now.fingerprint))
        server_fingerprint_name(&now.fingerprint, servers->n > 1, name);
    for (uint32_t j = 1; i == 0 && j < servers->n; j++)
        if (server_fingerprint_is_same_run(&now.fingerprint, &servers->records->all[j].server))
            strcpy(name, "listed");
    const bool is_same = was_listed_twice || server_record_matches(record, &now.fingerprint, servers->n > 1);
    if (!server_record_choose_label(record, &now.fingerprint, name, is_same))
        log_warn("cannot identify the database server; this process cannot resolve the exposures of earlier processes",
                 LOG_STR("database", servers->config->name), LOG_STR("server", servers->all[i].name));
}

void servers_choose_labels(const struct provisioner_database *config, const char *state_directory,
                           struct server_record_list *records)
{
    struct servers servers;
    servers_open(&servers, config, records);
    const bool can_identify = servers.kind->identify != NULL;
    for (uint32_t i = 0; i < servers.n; i++)
        server_record_load(&records->all[i], can_identify ? state_directory : "", config->name,
                           describe_server(&servers, i).text);
    const int64_t deadline_ms = clock_boot_ms() + IDENTIFY_WAIT_MS;
    const bool was_listed_twice = is_listed_twice(&servers, 0);
    for (uint32_t i = servers.n; can_identify && i-- > 0;)
        choose_label(&servers, i, i == 0 && was_listed_twice, deadline_ms);
    servers_close(&servers);
}

/* Adds the location with the server's label. Also adds it without the label, because older exposures may lack it. */
static void add_location(const struct servers *servers, uint32_t i, const char *kind, const char *name,
                         struct server_locations *locations)
{
    const struct server_record *record = &servers->records->all[i];
    const struct server_description description = describe_server(servers, i);
    const struct point_host *host = description.is_local ? &record->host : NULL;
    char labelled[sizeof description.text + sizeof ",server=" + sizeof record->label];
    (void)snprintf(labelled, sizeof labelled, "%s,server=%s", description.text, record->label);
    server_locations_add(locations, servers->config->resource, description.text, host, kind, name);
    if (record->label[0] != '\0')
        server_locations_add(locations, servers->config->resource, labelled, host, kind, name);
}

void servers_add_locations(const struct provisioner_database *config, struct server_record_list *records,
                           struct server_locations *locations)
{
    struct servers servers;
    char accounts[ACCOUNTS_DIGEST_SIZE];
    char name[sizeof config->roles[0] + sizeof ",action=,accounts=" + sizeof accounts];
    provisioner_digest_accounts(config, accounts);
    servers_open(&servers, config, records);
    for (uint32_t i = 0; i < config->n_roles; i++) {
        const struct database_role *role = &config->roles[i];
        (void)snprintf(name, sizeof name, "%s,action=%s,accounts=%s", role->name, role->action, accounts);
        add_location(&servers, 0, "role", name, locations);
    }
    for (uint32_t i = 1; i < servers.n; i++) {
        (void)snprintf(name, sizeof name, "%s,accounts=%s", servers.all[i].name, accounts);
        add_location(&servers, i, "server", name, locations);
    }
    servers_close(&servers);
}

bool servers_have_moved(const struct servers *servers)
{
    for (uint32_t i = 0; i < servers->n; i++)
        if (servers->records->all[i].has_moved)
            return true;
    return false;
}

void servers_accept_move(struct servers *servers)
{
    for (struct server_record *record = servers->records->all; record < servers->records->all + servers->n; record++) {
        record->needs_save |= record->has_moved;
        record->has_moved = false;
    }
}

void servers_save_records(struct servers *servers)
{
    for (uint32_t i = 0; i < servers->n; i++)
        if (servers->records->all[i].needs_save)
            server_record_save(&servers->records->all[i]);
}

/* --- Errors and findings ------------------------------------------------------------------------------------------ */

const struct lapse_error *servers_last_error(const struct servers *servers, uint32_t i)
{
    return i != servers->primary && clock_boot_us() < servers->all[i].again_us ? &servers->all[i].last_error : NULL;
}

void servers_note(struct servers *servers, uint32_t i, lapse_result result, const struct lapse_error *error)
{
    bool was_unreachable = servers->all[i].again_us != 0, is_unreachable = result.code == LAPSE_UNAVAILABLE;
    const char *name = servers->all[i].name;
    struct lapse_error *cause = &servers->all[i].last_error;
    if (i == servers->primary)
        return;
    if (is_unreachable)
        (void)lapse_fail(cause, LAPSE_UNAVAILABLE, "the server %s is unreachable: %s", name, error->message);
    if (is_unreachable && !was_unreachable)
        log_error("the database server is unavailable; retrying", LOG_STR("database", servers->config->name),
                  LOG_STR("error", cause->message));
    else if (!is_unreachable && was_unreachable)
        log_info("the database server is available again", LOG_STR("database", servers->config->name),
                 LOG_STR("server", name));
    servers->all[i].again_us = is_unreachable ? clock_boot_us() + BACKOFF_MS * 1000 : 0;
}

void servers_append(void *text, const char *where)
{
    char *all = text;
    cstr_append(all, REMAINING_ACCESS_SIZE, "%s%s", *all != '\0' ? "; " : "", where);
}

static void update_finding(const struct servers *servers, char stored[REMAINING_ACCESS_SIZE],
                           const char found[REMAINING_ACCESS_SIZE])
{
    if (found[0] != '\0' && strcmp(found, stored) != 0)
        log_warn("access can continue where the provisioner cannot terminate it",
                 LOG_STR("database", servers->config->name), LOG_STR("detail", found));
    memcpy(stored, found, REMAINING_ACCESS_SIZE);
}

static void note_unmanaged(struct servers *servers, const char found[REMAINING_ACCESS_SIZE])
{
    update_finding(servers, servers->unmanaged, found);
    servers->unmanaged_us = clock_boot_us();
}

/* --- Restarts and switchovers ------------------------------------------------------------------------------------- */

struct server *servers_primary(const struct servers *servers)
{
    return servers->all[servers->primary].server;
}

/* Also stops skipping followers, so that all addresses are identified while they still lead to the same servers. */
static void begin_generation(struct servers *servers)
{
    servers->generation++;
    for (uint32_t i = 0; i < servers->n; i++)
        servers->all[i].again_us = min_i64(servers->all[i].again_us, clock_boot_us());
}

lapse_result servers_identify(struct servers *servers, uint32_t i, struct lapse_error *error)
{
    static const char failed_over[REMAINING_ACCESS_SIZE] =
        "the database has failed over to another server; sessions may still be open on the old one";
    struct server_identity now = {.is_primary = false};
    struct server_record *record = &servers->records->all[i];
    const struct lapse_error *unreachable = servers_last_error(servers, i);
    if (unreachable != NULL)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "%s", unreachable->message);
    if (servers->kind->identify == NULL)
        return lapse_ok();
    const lapse_result result = servers->kind->identify(servers->all[i].server, &now, error);
    servers_note(servers, i, result, error);
    if (result.code == LAPSE_UNAVAILABLE && i != servers->primary)
        *error = servers->all[i].last_error;
    if (!lapse_is_ok(result))
        return result;
    const bool is_new = server_fingerprint_is_known(&record->server) &&
                        !server_fingerprint_is_same_run(&record->server, &now.fingerprint);
    const bool moves =
        is_new && !server_record_matches(record, &now.fingerprint, servers->n > 1) && !is_listed_twice(servers, i);
    servers->all[i].identity = now;
    server_record_update(record, &now.fingerprint);
    if (moves) {
        note_unmanaged(servers, failed_over);
        record->has_moved = true;
        server_record_save(record);
    }
    if (is_new)
        begin_generation(servers);
    return result;
}

static bool is_reachable_primary(struct servers *servers, uint32_t i)
{
    struct lapse_error ignored;
    return lapse_is_ok(servers_identify(servers, i, &ignored)) && servers->all[i].identity.is_primary;
}

void servers_follow_switchover(struct servers *servers)
{
    if (servers->n == 1 || is_reachable_primary(servers, servers->primary))
        return;
    for (uint32_t i = 0; i < servers->n; i++) {
        if (i == servers->primary || !is_reachable_primary(servers, i))
            continue;
        log_info("another database server has become the primary", LOG_STR("database", servers->config->name),
                 LOG_STR("server", servers->all[i].name));
        servers->primary = i;
        begin_generation(servers);
        return;
    }
}

bool servers_is_writable(const struct servers *servers, uint32_t i)
{
    return i == servers->primary ||
           (servers->all[i].identity.is_primary && !is_same_instance(servers, i, servers->primary));
}

/* --- Replication -------------------------------------------------------------------------------------------------- */

lapse_result servers_log_position(struct servers *servers, char position[SERVER_POSITION_SIZE],
                                  struct lapse_error *error)
{
    if (servers->n > 1)
        return servers->kind->log_position(servers_primary(servers), position, error);
    position[0] = '\0';
    return lapse_ok();
}

lapse_result servers_require_replayed(struct servers *servers, uint32_t i, const char *position,
                                      struct lapse_error *error)
{
    bool is_replayed = false;
    if (position[0] == '\0' || is_same_instance(servers, i, servers->primary))
        return lapse_ok();
    const lapse_result result = servers->kind->has_replayed(servers->all[i].server, position, &is_replayed, error);
    servers_note(servers, i, result, error);
    if (!lapse_is_ok(result) || is_replayed)
        return result;
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                      "the server %s has not replayed the revocation yet (log position %s); check its replication lag",
                      servers->all[i].name, position);
}

/* --- Access that continues without a visible connection ----------------------------------------------------------- */

static lapse_result search_server(struct servers *servers, uint32_t i, char remaining[REMAINING_ACCESS_SIZE],
                                  char unmanaged[REMAINING_ACCESS_SIZE], struct lapse_error *error)
{
    struct server *server = servers->all[i].server;
    lapse_result result = servers_identify(servers, i, error);
    if (!lapse_is_ok(result))
        return result;
    if (servers->kind->other_servers != NULL)
        result = servers->kind->other_servers(server, servers_append, unmanaged, error);
    if (lapse_is_ok(result) && servers_is_writable(servers, i))
        result = servers->kind->elsewhere(server, NULL, servers_append, remaining, error);
    servers_note(servers, i, result, error);
    return result;
}

/* Returns true if an unknown standby may be the first server, which is rejoining as a standby and has no name yet. */
static bool may_be_first_server(const struct servers *servers, bool is_reachable)
{
    const struct server_identity *first = &servers->all[0].identity;
    return servers->n > 1 && !is_listed_twice(servers, 0) &&
           (!is_reachable || (!first->is_primary && first->standby_name[0] == '\0'));
}

lapse_result servers_find_remaining_access(struct servers *servers, struct lapse_error *error)
{
    char remaining[REMAINING_ACCESS_SIZE] = "", unmanaged[REMAINING_ACCESS_SIZE] = "";
    int64_t now_us = clock_boot_us();
    bool is_reachable[SERVERS_MAX] = {false}, is_certain;
    struct lapse_error cause;
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < servers->n; i++) {
        const lapse_result searched = search_server(servers, i, remaining, unmanaged, &cause);
        is_reachable[i] = lapse_is_ok(searched);
        if (!is_reachable[i]) {
            *error = cause;
            result = searched;
        }
    }
    const bool has_other_servers = unmanaged[0] != '\0';
    const lapse_result counted =
        followers_find_unmanaged(servers, is_reachable, servers_append, unmanaged, &is_certain, &cause);
    if (!lapse_is_ok(counted)) {
        *error = cause;
        result = counted;
    }
    if ((has_other_servers || is_certain) && !may_be_first_server(servers, is_reachable[0]))
        note_unmanaged(servers, unmanaged);
    else if (unmanaged[0] != '\0' && lapse_is_ok(result))
        result = lapse_fail(error, LAPSE_UNAVAILABLE, "%s", unmanaged);
    if (lapse_is_ok(result)) {
        update_finding(servers, servers->remaining, remaining);
        servers->checked_us = now_us;
    }
    return result;
}
