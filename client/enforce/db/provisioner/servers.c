#include "client/enforce/db/provisioner/servers.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/log.h"

#define BACKOFF_MS 5000

void servers_open(struct servers *servers, const struct provisioner_database *config)
{
    *servers = (struct servers){.config = config, .kind = server_kind_of(config), .n = 1};
    servers->all[0].server = servers->kind->open(config, NULL);
    for (uint32_t i = 0; i < config->n_servers; i++) {
        if (*config->servers[i].address == '\0')
            continue;
        servers->all[servers->n].server = servers->kind->open(config, config->servers[i].address);
        servers->all[servers->n++].name = config->servers[i].name;
    }
}

void servers_close(struct servers *servers)
{
    for (uint32_t i = 0; i < servers->n; i++)
        servers->kind->close(servers->all[i].server);
}

void servers_add_locations(const struct provisioner_database *config, struct server_locations *locations)
{
    const struct server_kind *kind = server_kind_of(config);
    char server[SERVER_DESCRIPTION_SIZE], accounts[ACCOUNTS_DIGEST_SIZE];
    char name[sizeof config->roles[0] + sizeof ",action=,accounts=" + sizeof accounts];
    bool is_local = kind->describe(config->server, server);
    provisioner_digest_accounts(config, accounts);
    for (uint32_t i = 0; i < config->n_roles; i++) {
        const struct database_role *role = &config->roles[i];
        (void)snprintf(name, sizeof name, "%s,action=%s,accounts=%s", role->name, role->action, accounts);
        server_locations_add(locations, config->resource, server, is_local, "role", name);
    }
    for (uint32_t i = 0; i < config->n_servers; i++) {
        if (*config->servers[i].address == '\0')
            continue;
        is_local = kind->describe(config->servers[i].address, server);
        (void)snprintf(name, sizeof name, "%s,accounts=%s", config->servers[i].name, accounts);
        server_locations_add(locations, config->resource, server, is_local, "server", name);
    }
}

const struct lapse_error *servers_last_error(const struct servers *servers, uint32_t i)
{
    return clock_boot_us() < servers->all[i].again_us ? &servers->all[i].last_error : NULL;
}

void servers_note(struct servers *servers, uint32_t i, lapse_result result, const struct lapse_error *error)
{
    bool was_unreachable = servers->all[i].again_us != 0, is_unreachable = result.code == LAPSE_UNAVAILABLE;
    const char *name = servers->all[i].name;
    struct lapse_error *why = &servers->all[i].last_error;
    if (i == 0)
        return;
    if (is_unreachable)
        (void)lapse_fail(why, LAPSE_UNAVAILABLE, "the server %s is unreachable: %s", name, error->message);
    if (is_unreachable && !was_unreachable)
        log_error("the database server is unavailable; retrying", LOG_STR("database", servers->config->name),
                  LOG_STR("error", why->message));
    else if (!is_unreachable && was_unreachable)
        log_info("the database server is available again", LOG_STR("database", servers->config->name),
                 LOG_STR("server", name));
    servers->all[i].again_us = is_unreachable ? clock_boot_us() + BACKOFF_MS * 1000 : 0;
}

void servers_append(void *text, const char *where)
{
    char *all = text;
    size_t len = strlen(all);
    (void)snprintf(all + len, REMAINING_ACCESS_SIZE - len, "%s%s", len > 0 ? "; " : "", where);
}

static void update_finding(const struct servers *servers, char kept[REMAINING_ACCESS_SIZE],
                           const char found[REMAINING_ACCESS_SIZE])
{
    if (found[0] != '\0' && strcmp(found, kept) != 0)
        log_warn("access can continue where the provisioner cannot terminate it",
                 LOG_STR("database", servers->config->name), LOG_STR("detail", found));
    memcpy(kept, found, REMAINING_ACCESS_SIZE);
}

lapse_result servers_find_remaining_access(struct servers *servers, struct lapse_error *error)
{
    char remaining[REMAINING_ACCESS_SIZE] = "", unmanaged[REMAINING_ACCESS_SIZE] = "";
    int64_t now_us = clock_boot_us();
    lapse_result result = lapse_ok();
    for (uint32_t i = 0; i < servers->n; i++) {
        const struct lapse_error *unreachable = servers_last_error(servers, i);
        struct lapse_error why;
        lapse_result checked = {.code = LAPSE_UNAVAILABLE};
        if (unreachable == NULL) {
            struct server *server = servers->all[i].server;
            checked = servers->kind->elsewhere(server, NULL, servers_append, remaining, &why);
            if (lapse_is_ok(checked) && servers->kind->other_servers != NULL)
                checked = servers->kind->other_servers(server, servers_append, unmanaged, &why);
            servers_note(servers, i, checked, &why);
        }
        if (!lapse_is_ok(checked)) {
            *error = unreachable == NULL ? why : *unreachable;
            result = checked;
        }
    }
    if (unmanaged[0] != '\0') {
        update_finding(servers, servers->unmanaged, unmanaged);
        servers->unmanaged_us = now_us;
    }
    if (lapse_is_ok(result)) {
        update_finding(servers, servers->remaining, remaining);
        servers->checked_us = now_us;
    }
    return result;
}
