#include "client/integrations/provisioner/followers.h"

#include <stdio.h>

struct census {
    const struct provisioner_database *config;
    /* The name under which the first server streams the log after a switchover, or "". */
    const char *first_name;
    uint32_t n_streaming; /* Number of configured followers that no listed follower has been counted against yet. */
    uint32_t n_unknown;   /* Number of further configured servers that may be listed as followers for a short time. */
    bool is_used[LIMIT_PROVISIONER_SERVERS]; /* The setting server.NAME = none has accounted for a follower. */
    bool is_certain;
    server_fault_cb each;
    void *arg;
};

static bool has_name(const char *configured, const char *name, const char *address)
{
    return configured[0] != '\0' && (strcmp(configured, name) == 0 || strcmp(configured, address) == 0);
}

static void count_follower(void *arg, const char *description, const char *name, const char *address)
{
    struct census *census = arg;
    const struct provisioner_database *config = census->config;
    char sentence[LAPSE_ERROR_MESSAGE_SIZE];
    bool may_be_managed = has_name(census->first_name, name, ""), is_named = may_be_managed, *unused = NULL;
    for (uint32_t i = 0; i < config->n_servers; i++) {
        if (!has_name(config->servers[i].name, name, address))
            continue;
        is_named = true;
        if (config->servers[i].address[0] != '\0')
            may_be_managed = true;
        else if (!census->is_used[i])
            unused = &census->is_used[i];
    }
    if (may_be_managed && census->n_streaming > 0) {
        census->n_streaming--;
        return;
    }
    if (unused != NULL) {
        *unused = true;
        return;
    }
    if (may_be_managed && census->n_unknown > 0)
        census->n_unknown--;
    else
        census->is_certain = true;
    (void)snprintf(sentence, sizeof sentence,
                   "%s is not managed by the provisioner%s; add server.NAME = ADDRESS to its configuration",
                   description, is_named ? ", but shares the name of a configured server" : "");
    server_report_fault(census->each, census->arg, sentence);
}

/* Returns true if server `i` is reachable, and an earlier address leads to the same server. */
static bool is_duplicate(const struct servers *servers, const bool *is_reachable, uint32_t i)
{
    for (uint32_t j = 0; j < i && is_reachable[i]; j++)
        if (is_reachable[j] && server_fingerprint_is_same_run(&servers->all[j].identity.fingerprint,
                                                              &servers->all[i].identity.fingerprint))
            return true;
    return false;
}

lapse_result followers_find_unmanaged(struct servers *servers, const bool *is_reachable, server_fault_cb each,
                                      void *arg, bool *is_certain, struct lapse_error *error)
{
    struct census census = {
        .config = servers->config, .first_name = servers->all[0].identity.standby_name, .each = each, .arg = arg};
    lapse_result result = lapse_ok();
    uint32_t n_primaries = 0;
    for (uint32_t i = 0; i < servers->n; i++) {
        const struct server_identity *identity = &servers->all[i].identity;
        if (is_duplicate(servers, is_reachable, i))
            continue;
        if (!is_reachable[i] || identity->is_detached)
            census.n_unknown++;
        else if (identity->is_primary)
            n_primaries++;
        else
            census.n_streaming++;
    }
    for (uint32_t i = 0; i < servers->n && servers->kind->followers != NULL; i++) {
        const struct server_identity *identity = &servers->all[i].identity;
        if (!is_reachable[i] || is_duplicate(servers, is_reachable, i))
            continue;
        /* A former primary lists its promoted follower until the connection times out. A PostgreSQL server that has a
         * standby name has restarted since. */
        if (identity->standby_name[0] == '\0')
            census.n_unknown += n_primaries - identity->is_primary;
        const lapse_result listed = servers->kind->followers(servers->all[i].server, count_follower, &census, error);
        result = lapse_is_ok(listed) ? result : listed;
    }
    *is_certain = census.is_certain;
    return result;
}
