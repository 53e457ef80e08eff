#include "node/identity/login/oidc.h"

#include <openssl/crypto.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/thread.h"
#include "node/identity/login/limits.h"
#include "node/identity/login/oidc_line.h"
#include "node/identity/login/provider.h"

/* One worker thread of a provider. */
struct provider_worker {
    struct desk *desk;
    pthread_t thread;
    struct http_client client;
};

/* One provider's queue and worker threads. There are as many threads as there have been concurrent requests. */
struct desk {
    char name[LIMIT_POLICY + 1]; /* The issuer's name. */
    struct provider_worker clerks[LIMIT_OIDC_THREADS];
    uint32_t n_clerks; /* struct oidc's lock protects this and `clerks`. */
    pthread_mutex_t lock;
    pthread_cond_t wake;
    struct oidc_line line;
    bool stopping;
    int64_t used_ms;
    struct provider provider;
};

struct oidc {
    const struct oidc_config *config;
    const char *trust_domain;
    pthread_mutex_t lock;
    bool ending;
    struct desk *desks[LIMIT_ISSUERS];
};

/* --- Worker threads ----------------------------------------------------------------------------------------------- */

static struct oidc_request *wait_for_request(struct desk *desk)
{
    CHECK(pthread_mutex_lock(&desk->lock) == 0);
    struct oidc_request *ask;
    while ((ask = oidc_line_take(&desk->line, clock_boot_ms())) == NULL && !desk->stopping)
        CHECK(pthread_cond_wait(&desk->wake, &desk->lock) == 0);
    CHECK(pthread_mutex_unlock(&desk->lock) == 0);
    return ask;
}

static void *run_worker(void *arg)
{
    struct provider_worker *provider_worker = arg;
    struct desk *desk = provider_worker->desk;
    struct oidc_request *ask;
    char name[sizeof "login-" + LIMIT_POLICY];
    (void)snprintf(name, sizeof name, "login-%s", desk->name);
    thread_set_name(name);
    http_client_open(&provider_worker->client, desk->provider.options->ca_file, LIMIT_OIDC_ANSWER, true);
    while ((ask = wait_for_request(desk)) != NULL) {
        if (ask->is_wanted == NULL || ask->is_wanted(ask)) {
            provider_answer(&desk->provider, &provider_worker->client, ask);
        } else {
            ask->fault = OIDC_SILENT;
            lapse_result result = lapse_fail(&ask->error, LAPSE_CANCELLED, "the client has disconnected");
            (void)result;
        }
        /* The caller may free the request once it is answered. */
        issuer_free(ask->issuer);
        ask->issuer = NULL;
        CHECK(pthread_mutex_lock(&desk->lock) == 0);
        oidc_line_done(&desk->line, ask, clock_boot_ms());
        /* Wake another thread, because completing this request may have unblocked several queued requests. */
        CHECK(pthread_cond_signal(&desk->wake) == 0 && pthread_mutex_unlock(&desk->lock) == 0);
        mailbox_answer(ask->reply_to, &ask->mail);
    }
    http_client_close(&provider_worker->client);
    return NULL;
}

/* --- Providers ---------------------------------------------------------------------------------------------------- */

static void start_worker(const struct oidc *oidc, struct desk *desk)
{
    struct provider_worker *provider_worker = &desk->clerks[desk->n_clerks];
    provider_worker->desk = desk;
    if (oidc->ending)
        http_client_break_off(&provider_worker->client);
    if (thread_start(&provider_worker->thread, run_worker, provider_worker) == 0)
        desk->n_clerks++;
    else /* No thread could be started, so the existing threads handle the request. */
        CHECK(desk->n_clerks > 0);
}

static struct desk *desk_open(const struct oidc *oidc, struct slice name)
{
    struct desk *desk = mem_calloc(1, sizeof *desk);
    CHECK(slice_to_cstr(name, desk->name, sizeof desk->name));
    oidc_line_init(&desk->line);
    provider_init(&desk->provider, oidc_options_of(oidc->config, name), oidc->trust_domain);
    CHECK(pthread_mutex_init(&desk->lock, NULL) == 0 && pthread_cond_init(&desk->wake, NULL) == 0);
    start_worker(oidc, desk);
    return desk;
}

/* Makes the threads exit once all queued requests are answered. */
static void desk_stop(struct desk *desk)
{
    CHECK(pthread_mutex_lock(&desk->lock) == 0);
    desk->stopping = true;
    CHECK(pthread_cond_broadcast(&desk->wake) == 0 && pthread_mutex_unlock(&desk->lock) == 0);
}

static void desk_free(struct desk *desk)
{
    for (uint32_t i = 0; i < desk->n_clerks; i++)
        CHECK(pthread_join(desk->clerks[i].thread, NULL) == 0);
    CHECK(pthread_mutex_destroy(&desk->lock) == 0 && pthread_cond_destroy(&desk->wake) == 0);
    oidc_line_free(&desk->line);
    provider_free(&desk->provider);
    free(desk);
}

/* Returns the number of unanswered requests. */
static uint32_t count_pending(struct desk *desk)
{
    CHECK(pthread_mutex_lock(&desk->lock) == 0);
    uint32_t n = oidc_line_length(&desk->line);
    CHECK(pthread_mutex_unlock(&desk->lock) == 0);
    return n;
}

/* Returns the issuer's slot, or else a free one. If no slot is free, evicts the least recently used idle issuer, which
 * may have been removed from the cluster long ago. Returns NULL if all issuers have pending requests. */
static struct desk **find_desk(struct oidc *oidc, struct slice name)
{
    struct desk **slot = NULL;
    for (uint32_t i = 0; i < LIMIT_ISSUERS; i++)
        if (oidc->desks[i] != NULL && slice_equal(slice_str(oidc->desks[i]->name), name))
            return &oidc->desks[i];
    for (uint32_t i = 0; i < LIMIT_ISSUERS; i++)
        if (oidc->desks[i] == NULL)
            return &oidc->desks[i];
        else if (count_pending(oidc->desks[i]) == 0 && (slot == NULL || oidc->desks[i]->used_ms < (*slot)->used_ms))
            slot = &oidc->desks[i];
    if (slot != NULL) {
        desk_stop(*slot);
        desk_free(*slot);
        *slot = NULL;
    }
    return slot;
}

static bool enqueue_request(struct desk *desk, struct oidc_request *ask)
{
    CHECK(pthread_mutex_lock(&desk->lock) == 0);
    bool has_space = oidc_line_put(&desk->line, ask);
    if (has_space)
        CHECK(pthread_cond_signal(&desk->wake) == 0);
    CHECK(pthread_mutex_unlock(&desk->lock) == 0);
    return has_space;
}

/* --- Interface ---------------------------------------------------------------------------------------------------- */

struct oidc *oidc_new(const struct oidc_config *config, const char *trust_domain)
{
    struct oidc *oidc = mem_calloc(1, sizeof *oidc);
    CHECK(curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK);
    oidc->config = config;
    oidc->trust_domain = trust_domain;
    CHECK(pthread_mutex_init(&oidc->lock, NULL) == 0);
    return oidc;
}

void oidc_break_off(struct oidc *oidc)
{
    if (oidc == NULL)
        return;
    CHECK(pthread_mutex_lock(&oidc->lock) == 0);
    oidc->ending = true;
    for (uint32_t i = 0; i < LIMIT_ISSUERS; i++)
        if (oidc->desks[i] != NULL)
            for (uint32_t k = 0; k < oidc->desks[i]->n_clerks; k++)
                http_client_break_off(&oidc->desks[i]->clerks[k].client);
    CHECK(pthread_mutex_unlock(&oidc->lock) == 0);
}

void oidc_free(struct oidc *oidc)
{
    if (oidc == NULL)
        return;
    oidc_break_off(oidc);
    for (uint32_t i = 0; i < LIMIT_ISSUERS; i++)
        if (oidc->desks[i] != NULL)
            desk_stop(oidc->desks[i]);
    for (uint32_t i = 0; i < LIMIT_ISSUERS; i++)
        if (oidc->desks[i] != NULL)
            desk_free(oidc->desks[i]);
    CHECK(pthread_mutex_destroy(&oidc->lock) == 0);
    free(oidc);
}

static struct issuer *copy_issuer(const struct issuer *issuer)
{
    struct issuer *copy = NULL;
    struct buf bytes;
    buf_init(&bytes, LIMIT_OBJECT_BYTES);
    CHECK(lapse_is_ok(issuer_encode(issuer, &bytes)) && lapse_is_ok(issuer_decode(buf_slice(&bytes), &copy, NULL)));
    buf_free(&bytes);
    return copy;
}

bool oidc_submit(struct oidc *oidc, const struct issuer *issuer, struct oidc_request *ask)
{
    ask->issuer = copy_issuer(issuer);
    ask->requested_ms = clock_boot_ms();
    CHECK(pthread_mutex_lock(&oidc->lock) == 0);
    struct desk **slot = find_desk(oidc, issuer->name);
    if (slot != NULL && *slot == NULL)
        *slot = desk_open(oidc, issuer->name);
    if (slot != NULL)
        (*slot)->used_ms = ask->requested_ms;
    bool taken = slot != NULL && enqueue_request(*slot, ask);
    if (taken && (*slot)->n_clerks < LIMIT_OIDC_THREADS && count_pending(*slot) > (*slot)->n_clerks)
        start_worker(oidc, *slot);
    CHECK(pthread_mutex_unlock(&oidc->lock) == 0);
    if (!taken) {
        issuer_free(ask->issuer);
        ask->issuer = NULL;
    }
    return taken;
}

void oidc_request_clear(struct oidc_request *ask)
{
    if (ask->new_refresh_token.len > 0)
        OPENSSL_cleanse((void *)ask->new_refresh_token.data, ask->new_refresh_token.len);
    arena_free(&ask->arena);
    ask->new_refresh_token = ask->authorization_endpoint = slice_of(NULL, 0);
    ask->device = (struct oidc_device){.interval_ms = 0};
}
