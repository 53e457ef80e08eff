#include "node/identity/login/oidc.h"

#include <openssl/crypto.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/thread.h"
#include "node/identity/login/limits.h"
#include "node/identity/login/oidc_queue.h"
#include "node/identity/login/provider.h"

/* One worker thread of a provider. */
struct provider_worker {
    struct provider_pool *pool;
    pthread_t thread;
    struct http_client client;
};

/* One provider's queue and worker threads. There are as many threads as there have been concurrent requests. */
struct provider_pool {
    char name[LIMIT_POLICY + 1]; /* The issuer's name. */
    struct provider_worker workers[LIMIT_OIDC_THREADS];
    uint32_t n_workers; /* struct oidc's lock protects this and `workers`. */
    pthread_mutex_t lock;
    pthread_cond_t wake;
    struct oidc_queue queue;
    bool stopping;
    int64_t used_ms;
    struct provider provider;
};

struct oidc {
    const struct oidc_config *config;
    const char *trust_domain;
    pthread_mutex_t lock;
    bool ending;
    struct provider_pool *pools[LIMIT_ISSUERS];
};

/* --- Worker threads ----------------------------------------------------------------------------------------------- */

static struct oidc_request *wait_for_request(struct provider_pool *pool)
{
    CHECK(pthread_mutex_lock(&pool->lock) == 0);
    struct oidc_request *request;
    while ((request = oidc_queue_take(&pool->queue, clock_boot_ms())) == NULL && !pool->stopping)
        CHECK(pthread_cond_wait(&pool->wake, &pool->lock) == 0);
    CHECK(pthread_mutex_unlock(&pool->lock) == 0);
    return request;
}

static void *run_worker(void *arg)
{
    struct provider_worker *provider_worker = arg;
    struct provider_pool *pool = provider_worker->pool;
    struct oidc_request *request;
    char name[sizeof "login-" + LIMIT_POLICY];
    (void)snprintf(name, sizeof name, "login-%s", pool->name);
    thread_set_name(name);
    http_client_open(&provider_worker->client, pool->provider.options->ca_file, LIMIT_OIDC_RESPONSE, true);
    while ((request = wait_for_request(pool)) != NULL) {
        if (request->is_wanted == NULL || request->is_wanted(request)) {
            provider_handle_request(&pool->provider, &provider_worker->client, request);
        } else {
            request->fault = OIDC_FAILED;
            lapse_result result = lapse_fail(&request->error, LAPSE_CANCELLED, "the client has disconnected");
            (void)result;
        }
        /* The caller may free the request once it is answered. */
        issuer_free(request->issuer);
        request->issuer = NULL;
        CHECK(pthread_mutex_lock(&pool->lock) == 0);
        oidc_queue_done(&pool->queue, request, clock_boot_ms());
        /* Wake another thread, because completing this request may have unblocked several queued requests. */
        CHECK(pthread_cond_signal(&pool->wake) == 0 && pthread_mutex_unlock(&pool->lock) == 0);
        mailbox_post_response(request->reply_to, &request->mail);
    }
    http_client_close(&provider_worker->client);
    return NULL;
}

/* --- Providers ---------------------------------------------------------------------------------------------------- */

/* Adds a thread to the pool, unless the process cannot create one. */
static void start_worker(const struct oidc *oidc, struct provider_pool *pool)
{
    struct provider_worker *provider_worker = &pool->workers[pool->n_workers];
    provider_worker->pool = pool;
    if (oidc->ending)
        http_client_break_off(&provider_worker->client);
    if (thread_start(&provider_worker->thread, run_worker, provider_worker) == 0)
        pool->n_workers++;
}

static struct provider_pool *pool_open(const struct oidc *oidc, struct slice name)
{
    struct provider_pool *pool = mem_calloc(1, sizeof *pool);
    CHECK(slice_to_cstr(name, pool->name, sizeof pool->name));
    oidc_queue_init(&pool->queue);
    provider_init(&pool->provider, oidc_options_of(oidc->config, name), oidc->trust_domain);
    CHECK(pthread_mutex_init(&pool->lock, NULL) == 0 && pthread_cond_init(&pool->wake, NULL) == 0);
    return pool;
}

/* Makes the threads exit once all queued requests are answered. */
static void pool_stop(struct provider_pool *pool)
{
    CHECK(pthread_mutex_lock(&pool->lock) == 0);
    pool->stopping = true;
    CHECK(pthread_cond_broadcast(&pool->wake) == 0 && pthread_mutex_unlock(&pool->lock) == 0);
}

static void pool_free(struct provider_pool *pool)
{
    for (uint32_t i = 0; i < pool->n_workers; i++)
        CHECK(pthread_join(pool->workers[i].thread, NULL) == 0);
    CHECK(pthread_mutex_destroy(&pool->lock) == 0 && pthread_cond_destroy(&pool->wake) == 0);
    oidc_queue_free(&pool->queue);
    provider_free(&pool->provider);
    free(pool);
}

/* Returns the number of unanswered requests. */
static uint32_t count_pending(struct provider_pool *pool)
{
    CHECK(pthread_mutex_lock(&pool->lock) == 0);
    uint32_t n = oidc_queue_length(&pool->queue);
    CHECK(pthread_mutex_unlock(&pool->lock) == 0);
    return n;
}

/* Returns the issuer's slot, or else a free one. If no slot is free, evicts the least recently used idle issuer, which
 * may have been removed from the cluster long ago. Returns NULL if all issuers have pending requests. */
static struct provider_pool **find_pool(struct oidc *oidc, struct slice name)
{
    struct provider_pool **slot = NULL;
    for (uint32_t i = 0; i < LIMIT_ISSUERS; i++)
        if (oidc->pools[i] != NULL && slice_equal(slice_str(oidc->pools[i]->name), name))
            return &oidc->pools[i];
    for (uint32_t i = 0; i < LIMIT_ISSUERS; i++)
        if (oidc->pools[i] == NULL)
            return &oidc->pools[i];
        else if (count_pending(oidc->pools[i]) == 0 && (slot == NULL || oidc->pools[i]->used_ms < (*slot)->used_ms))
            slot = &oidc->pools[i];
    if (slot != NULL) {
        pool_stop(*slot);
        pool_free(*slot);
        *slot = NULL;
    }
    return slot;
}

static bool enqueue_request(struct provider_pool *pool, struct oidc_request *request)
{
    CHECK(pthread_mutex_lock(&pool->lock) == 0);
    bool has_space = oidc_queue_put(&pool->queue, request);
    if (has_space)
        CHECK(pthread_cond_signal(&pool->wake) == 0);
    CHECK(pthread_mutex_unlock(&pool->lock) == 0);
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

/* Cancels running and later requests at shutdown. They complete with CANCELLED within about a second. Returns at once,
 * and may be called repeatedly. Accepts NULL. */
static void oidc_break_off(struct oidc *oidc)
{
    if (oidc == NULL)
        return;
    CHECK(pthread_mutex_lock(&oidc->lock) == 0);
    oidc->ending = true;
    for (uint32_t i = 0; i < LIMIT_ISSUERS; i++)
        if (oidc->pools[i] != NULL)
            for (uint32_t k = 0; k < oidc->pools[i]->n_workers; k++)
                http_client_break_off(&oidc->pools[i]->workers[k].client);
    CHECK(pthread_mutex_unlock(&oidc->lock) == 0);
}

void oidc_free(struct oidc *oidc)
{
    if (oidc == NULL)
        return;
    oidc_break_off(oidc);
    for (uint32_t i = 0; i < LIMIT_ISSUERS; i++)
        if (oidc->pools[i] != NULL)
            pool_stop(oidc->pools[i]);
    for (uint32_t i = 0; i < LIMIT_ISSUERS; i++)
        if (oidc->pools[i] != NULL)
            pool_free(oidc->pools[i]);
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

bool oidc_submit(struct oidc *oidc, const struct issuer *issuer, struct oidc_request *request)
{
    request->issuer = copy_issuer(issuer);
    request->requested_ms = clock_boot_ms();
    CHECK(pthread_mutex_lock(&oidc->lock) == 0);
    struct provider_pool **slot = find_pool(oidc, issuer->name);
    if (slot != NULL && *slot == NULL)
        *slot = pool_open(oidc, issuer->name);
    if (slot != NULL)
        (*slot)->used_ms = request->requested_ms;
    if (slot != NULL && (*slot)->n_workers == 0)
        start_worker(oidc, *slot);
    bool taken = slot != NULL && (*slot)->n_workers > 0 && enqueue_request(*slot, request);
    if (taken && (*slot)->n_workers < LIMIT_OIDC_THREADS && count_pending(*slot) > (*slot)->n_workers)
        start_worker(oidc, *slot);
    CHECK(pthread_mutex_unlock(&oidc->lock) == 0);
    if (!taken) {
        issuer_free(request->issuer);
        request->issuer = NULL;
    }
    return taken;
}

void oidc_request_clear(struct oidc_request *request)
{
    if (request->new_refresh_token.len > 0)
        OPENSSL_cleanse((void *)request->new_refresh_token.data, request->new_refresh_token.len);
    arena_free(&request->arena);
    request->new_refresh_token = request->authorization_endpoint = slice_of(NULL, 0);
    request->device = (struct oidc_device){.interval_ms = 0};
}
