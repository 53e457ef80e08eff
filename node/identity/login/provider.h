/* One OpenID provider, on a thread that may wait. Internal to node/identity/login/.
 *
 *   provider.c         what it publishes, fetched and kept: its metadata (OpenID Connect Discovery 1.0) and keys
 *   provider_login.c   what it is asked for one login */
#ifndef LAPSE_NODE_IDENTITY_LOGIN_PROVIDER_H
#define LAPSE_NODE_IDENTITY_LOGIN_PROVIDER_H

#include <jansson.h>
#include <pthread.h>

#include "node/identity/login/oidc.h"
#include "node/identity/login/token.h"
#include "net/http_client.h"

/* What is known of a provider. Any of its threads; no request is made under the lock. */
struct provider {
    const struct oidc_options *options;
    const char *trust_domain;
    pthread_mutex_t lock;
    /* The members below belong to this address, and are forgotten when it changes. */
    char url[LIMIT_ISSUER_URL + 1];
    json_t *metadata;
    struct token_keys *keys;
    int64_t metadata_ms, keys_ms; /* boot time of the latest attempt */
};

/* One question under way. */
struct turn {
    struct provider *provider;
    struct http_client *client; /* its thread's */
    struct oidc_ask *ask;
    json_t *metadata;    /* as provider_know() found it: others may fetch it anew meanwhile */
    int64_t deadline_ms; /* boot time */
};

/* Records why a question fails. */
#define TURN_FAIL(turn, why, code, ...) ((turn)->ask->fault = (why), lapse_fail(&(turn)->ask->error, code, __VA_ARGS__))
#define ISSUER_NAME(turn) (int)(turn)->ask->issuer->name.len, (const char *)(turn)->ask->issuer->name.data

/* Sends one request, within the turn's time. `form`: posted; NULL: GET. `*json` is the answer as JSON, or NULL if it
 * isn't JSON; SILENT when there was no whole answer. */
lapse_result provider_fetch(struct turn *turn, const char *url, const struct buf *form, struct curl_slist *headers,
                            json_t **json, long *status) LAPSE_MUST_USE;
/* Makes sure that the metadata is known, and at most an hour old if the provider answers. */
lapse_result provider_know(struct turn *turn) LAPSE_MUST_USE;
/* Makes sure that keys are known, and at most an hour old if the provider answers. Returns false if there are none; the
 * ask says why. */
bool provider_know_keys(struct turn *turn);
/* Returns a required address from the metadata. NULL, with the fault SILENT, if it is missing or can't be used. */
const char *provider_endpoint(struct turn *turn, const char *member);
/* Verifies an identity token with the provider's keys, fetched anew when they have changed. BAD or SILENT. */
lapse_result provider_verify(struct turn *turn, struct slice token, enum token_nonce nonce,
                             json_t **claims) LAPSE_MUST_USE;

void provider_init(struct provider *provider, const struct oidc_options *options, const char *trust_domain);
/* Answers a question: fills in the ask's answer. Any number of threads at once, each with a client of its own. */
void provider_answer(struct provider *provider, struct http_client *client, struct oidc_ask *ask);
void provider_free(struct provider *provider);
/* Around a turn. */
void provider_enter(struct turn *turn);
void provider_leave(struct turn *turn);

#endif
