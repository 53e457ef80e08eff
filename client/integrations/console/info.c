/* Queries the caller's identity and then the cluster's status, and responds with both. */
#include "client/integrations/console/info.h"

#include <jansson.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/limits.h"
#include "client/integrations/console/browser_address.h"
#include "client/integrations/console/internal.h"
#include "client/integrations/console/user_client.h"
#include "proto/api/json_call.h"

/* Timeout of each call, so that a page does not wait long for an unavailable cluster. */
#define TIMEOUT_MS 3000

struct info {
    struct console_exchange *exchange;
    const struct user_client *user;
    json_t *json;
};

static void info_free(void *work)
{
    struct info *info = work;
    json_decref(info->json);
    free(info);
}

static void set_member(struct info *info, const char *name, json_t *value)
{
    CHECK(json_object_set_new(info->json, name, value) == 0);
}

static void set_text(struct info *info, const char *name, const char *text)
{
    if (text != NULL)
        set_member(info, name, json_string(text));
}

/* Sets the member "problem", in the format of an error response. */
static void set_problem(struct info *info, struct lapse_error error)
{
    struct buf text;
    buf_init(&text, LIMIT_JSON_OUT);
    user_client_explain_error(info->user, &error);
    CHECK(lapse_is_ok(json_call_status(error.code, error.message, NULL, &text)));
    set_member(info, "problem", json_loadb((const char *)text.data, text.len, 0, NULL));
    buf_free(&text);
}

static void send_info(struct info *info, const struct lapse_error *error)
{
    struct console_exchange *exchange = info->exchange;
    if (error->code != LAPSE_OK)
        set_problem(info, *error);
    exchange_respond_json(exchange, info->json);
    exchange_resume(exchange);
}

/* --- Data from the cluster ---------------------------------------------------------------------------------------- */

static void on_status(void *arg, const struct lapse_cluster_status *status, const struct lapse_error *error)
{
    struct info *info = arg;
    if (error->code == LAPSE_OK) {
        set_text(info, "cluster", status->cluster);
        set_member(info, "time_ms", json_integer(status->time_ms));
    }
    send_info(info, error);
}

static void on_found(void *arg, const struct lapse_found *me, const struct lapse_error *failed)
{
    struct info *info = arg;
    struct lapse_error error = *failed;
    if (error.code == LAPSE_OK) {
        json_t *roles = json_array();
        for (size_t i = 0; i < me->n_roles; i++)
            CHECK(json_array_append_new(roles, json_string(me->roles[i])) == 0);
        set_text(info, "name", me->name);
        set_member(info, "roles", roles);
        if (lapse_is_ok(
                lapse_cluster_status_async(info->user->client, NULL, TIMEOUT_MS, on_status, info, NULL, &error)))
            return;
    }
    send_info(info, &error);
}

/* --- Local data --------------------------------------------------------------------------------------------------- */

void info_serve(struct console_exchange *exchange)
{
    const struct console_credentials *credentials = &exchange->user->credentials;
    struct lapse_error error;
    struct info *info = mem_calloc(1, sizeof *info);
    *info = (struct info){exchange, exchange->user, json_object()};
    exchange->work = info;
    exchange->free_work = info_free;
    set_text(info, "version", lapse_version());
    set_text(info, "profile", credentials->profile);
    set_text(info, "endpoints", credentials->endpoints);
    set_member(info, "logged_in", json_boolean(credentials->kind != CONSOLE_CERTIFICATE));
    set_member(info, "can_log_out", json_boolean(credentials->kind == CONSOLE_SESSION));
    set_member(info, "applications", json_deep_copy(exchange->console->options->applications));
    struct browser_address address;
    if (lapse_is_ok(browser_address_read(exchange, &address, NULL)))
        set_text(info, "network", address.cidr);
    else
        set_member(info, "network", json_null());
    int64_t login_ends_s;
    struct validity validity = user_client_validity(info->user, &login_ends_s);
    if (validity.until_s != 0)
        set_member(info, "certificate_expires_ms", json_integer(validity.until_s * 1000));
    if (login_ends_s != 0)
        set_member(info, "login_ends_ms", json_integer(login_ends_s * 1000));
    exchange_wait(exchange);
    if (!lapse_is_ok(lapse_find_async(info->user->client, NULL, TIMEOUT_MS, on_found, info, NULL, &error)))
        send_info(info, &error);
}
