#include "client/integrations/proxy/catalog.h"

#include "base/clock.h"
#include "base/log.h"
#include "client/limits.h"

#define RETRY_MS 2000
/* Retry interval after a refusal that only an operator can fix. */
#define SLOW_RETRY_MS 60000

_Static_assert(LIMIT_PROXY_DATABASES <= LIMIT_CATALOG_ENTRIES && LIMIT_DATABASE_ROLES <= LIMIT_CATALOG_ACTIONS,
               "a catalog must have capacity for all databases and roles of a point");

static void on_response(void *arg, const struct lapse_roles_change *result, const struct lapse_error *error)
{
    struct catalog_sender *sender = arg;
    (void)result;
    sender->outcome = *error;
    atomic_store(&sender->responded, true);
}

static void handle_outcome(struct catalog_sender *sender)
{
    const enum lapse_code code = sender->outcome.code;
    const bool is_transient = code == LAPSE_UNAVAILABLE || code == LAPSE_UNKNOWN || code == LAPSE_DEADLINE_EXCEEDED;
    lapse_client_free(sender->client);
    sender->client = NULL;
    if (code != LAPSE_OK && code != sender->logged)
        log_warn("cannot publish this enforcement point's list of resources to the cluster",
                 LOG_STR("error", sender->outcome.message));
    sender->logged = code;
    if (code == LAPSE_OK)
        return;
    sender->is_sent = false;
    sender->again_ms = clock_boot_ms() + (is_transient ? RETRY_MS : SLOW_RETRY_MS);
}

static lapse_result send_catalog(struct catalog_sender *sender, const struct proxy_config *config,
                                 struct lapse_error *error)
{
    struct lapse_catalog_entry entries[LIMIT_PROXY_DATABASES];
    const char *actions[LIMIT_PROXY_DATABASES][LIMIT_DATABASE_ROLES];
    for (uint32_t i = 0; i < config->n_databases; i++) {
        const struct proxy_database *database = &config->databases[i];
        for (uint32_t j = 0; j < database->n_roles; j++)
            actions[i][j] = database->roles[j].action;
        entries[i] = (struct lapse_catalog_entry){database->resource, actions[i], database->n_roles};
    }
    const struct lapse_set_catalog_args args = {.catalog = {.point = config->point.id,
                                                            .connectable = config->address[0] != '\0',
                                                            .entries = entries,
                                                            .n_entries = config->n_databases}};
    return lapse_set_catalog_async(sender->client, &args, 0, on_response, sender, NULL, error);
}

void catalog_sender_tick(struct catalog_sender *sender, struct enforcement_point *point,
                         const struct proxy_config *config)
{
    struct lapse_guard_status status;
    lapse_guard_get_status(point->guard, &status);
    const bool deciding = status.state == LAPSE_GUARD_DECIDING;
    if (atomic_exchange(&sender->responded, false))
        handle_outcome(sender);
    /* Send the catalog again after an outage, because the cluster may have been restored from an older backup. */
    sender->is_sent = sender->is_sent && deciding;
    if (sender->is_sent || !deciding || sender->client != NULL || clock_boot_ms() < sender->again_ms)
        return;
    const struct lapse_client_options options = point_client_options(point->config);
    struct lapse_error error;
    sender->is_sent = true;
    if (!lapse_is_ok(lapse_client_new(&options, &sender->client, &error)) ||
        !lapse_is_ok(send_catalog(sender, config, &error)))
        on_response(sender, NULL, &error);
}

void catalog_sender_reset(struct catalog_sender *sender)
{
    sender->is_sent = false;
    sender->again_ms = 0;
}

void catalog_sender_close(struct catalog_sender *sender)
{
    lapse_client_free(sender->client);
}
