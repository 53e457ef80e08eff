#include "node/identity/login/oidc_queue.h"

#include <openssl/crypto.h>
#include <stdlib.h>

#include "base/check.h"
#include "node/identity/login/limits.h"

/* Time for which a new refresh token is kept for a client that may not have received it. It exceeds a client's retry
 * period, and the remaining validity of most certificates. */
#define EXCHANGED_MS (3600LL * 1000)
#define OTHERS_INTERVAL 4u

/* --- Refresh tokens ----------------------------------------------------------------------------------------------- */

static bool is_of(const struct oidc_exchanged *exchanged, const struct oidc_request *request)
{
    return exchanged->token.len > 0 && memcmp(exchanged->key, request->key, sizeof request->key) == 0;
}

static void wipe_exchanged(struct oidc_exchanged *exchanged)
{
    if (exchanged->token.len > 0)
        OPENSSL_cleanse((void *)exchanged->token.data, exchanged->token.len);
    free((void *)exchanged->token.data);
    *exchanged = (struct oidc_exchanged){.at_ms = 0};
}

/* Returns this login's slot, or else the oldest. */
static struct oidc_exchanged *find_slot(struct oidc_queue *queue, const struct oidc_request *request)
{
    struct oidc_exchanged *slot = queue->exchanged;
    for (uint32_t i = 0; i < LIMIT_OIDC_EXCHANGED; i++) {
        struct oidc_exchanged *at = &queue->exchanged[i];
        if (is_of(at, request))
            return at;
        if (at->at_ms < slot->at_ms)
            slot = at;
    }
    return slot;
}

/* Replaces the presented token with a newer one that the client never received. */
static void take_newest_token(struct oidc_queue *queue, struct oidc_request *request, int64_t now_ms)
{
    sha256_of(&request->refresh_token, 1, request->presented);
    for (uint32_t i = 0; queue->exchanged != NULL && i < LIMIT_OIDC_EXCHANGED; i++) {
        struct oidc_exchanged *at = &queue->exchanged[i];
        if (at->token.len > 0 && now_ms - at->at_ms > EXCHANGED_MS)
            wipe_exchanged(at);
        else if (is_of(at, request) && (memcmp(at->presented, request->presented, sizeof at->presented) == 0 ||
                                        memcmp(at->spent, request->presented, sizeof at->spent) == 0))
            request->refresh_token = request->new_refresh_token = arena_copy(&request->arena, at->token);
    }
}

static void keep_token(struct oidc_queue *queue, const struct oidc_request *request, int64_t now_ms)
{
    if (queue->exchanged == NULL)
        queue->exchanged = mem_calloc(LIMIT_OIDC_EXCHANGED, sizeof *queue->exchanged);
    struct oidc_exchanged *slot = find_slot(queue, request);
    wipe_exchanged(slot);
    memcpy(slot->key, request->key, sizeof slot->key);
    memcpy(slot->presented, request->presented, sizeof slot->presented);
    sha256_of(&request->refresh_token, 1, slot->spent);
    uint8_t *copy = mem_alloc(request->new_refresh_token.len);
    memcpy(copy, request->new_refresh_token.data, request->new_refresh_token.len);
    slot->token = slice_of(copy, request->new_refresh_token.len);
    slot->at_ms = now_ms;
}

/* --- Queue -------------------------------------------------------------------------------------------------------- */

static struct oidc_waiting *waiting_of(struct oidc_queue *queue, const struct oidc_request *request)
{
    return request->op == OIDC_REFRESH ? &queue->renewals : &queue->others;
}

void oidc_queue_init(struct oidc_queue *queue)
{
    *queue = (struct oidc_queue){.n_taken = 0};
    fair_queue_init(&queue->renewals.queue);
    fair_queue_init(&queue->others.queue);
    TAILQ_INIT(&queue->in_progress);
}

void oidc_queue_free(struct oidc_queue *queue)
{
    for (uint32_t i = 0; queue->exchanged != NULL && i < LIMIT_OIDC_EXCHANGED; i++)
        wipe_exchanged(&queue->exchanged[i]);
    free(queue->exchanged);
    queue->exchanged = NULL;
}

bool oidc_queue_put(struct oidc_queue *queue, struct oidc_request *request)
{
    struct oidc_waiting *waiting = waiting_of(queue, request);
    /* An owner (a principal or a client network) may queue another request only while it has fewer requests than the
     * queue has free entries. */
    if (waiting->by_owner[request->owner % OIDC_SHARES] >= LIMIT_OIDC_QUEUE - waiting->n)
        return false;
    waiting->by_owner[request->owner % OIDC_SHARES]++;
    waiting->n++;
    request->behind = NULL;
    request->queue_entry = (struct fair_entry){0};
    fair_queue_put(&waiting->queue, request->owner, &request->queue_entry);
    return true;
}

/* If a renewal of the same login is in progress, queues the request after it and returns true. */
static bool waits_for_same(struct oidc_queue *queue, struct oidc_request *request)
{
    struct oidc_request *other;
    TAILQ_FOREACH (other, &queue->in_progress, in_progress)
        if (request->op == OIDC_REFRESH && other->op == OIDC_REFRESH &&
            memcmp(other->key, request->key, sizeof request->key) == 0) {
            request->behind = other->behind;
            other->behind = request;
            return true;
        }
    return false;
}

struct share {
    const struct oidc_waiting *waiting;
    uint32_t left; /* Number of idle threads. */
};

static bool has_share(void *arg, const struct fair_entry *first)
{
    const struct share *share = arg;
    const struct oidc_request *request = CONTAINER_OF(first, struct oidc_request, queue_entry);
    return share->waiting->in_progress_by_owner[request->owner % OIDC_SHARES] < share->left;
}

static struct oidc_request *take_from(struct oidc_queue *queue, struct oidc_waiting *waiting)
{
    uint32_t left = LIMIT_OIDC_THREADS - queue->renewals.n_in_progress - queue->others.n_in_progress;
    uint32_t reserved = waiting == &queue->others ? LIMIT_OIDC_THREADS_RESERVED : 0;
    struct share share = {waiting, left > reserved ? left - reserved : 0};
    struct fair_entry *queue_entry = fair_queue_take_if(&waiting->queue, has_share, &share);
    return queue_entry == NULL ? NULL : CONTAINER_OF(queue_entry, struct oidc_request, queue_entry);
}

static void count_request(struct oidc_queue *queue, const struct oidc_request *request, int more)
{
    struct oidc_waiting *waiting = waiting_of(queue, request);
    waiting->n_in_progress += (uint32_t)more;
    waiting->in_progress_by_owner[request->owner % OIDC_SHARES] += (uint32_t)more;
}

struct oidc_request *oidc_queue_take(struct oidc_queue *queue, int64_t now_ms)
{
    struct oidc_request *request;
    do {
        bool others = ++queue->n_taken % OTHERS_INTERVAL == 0;
        request = take_from(queue, others ? &queue->others : &queue->renewals);
        if (request == NULL)
            request = take_from(queue, others ? &queue->renewals : &queue->others);
    } while (request != NULL && waits_for_same(queue, request));
    if (request == NULL)
        return NULL;
    if (request->op == OIDC_REFRESH)
        take_newest_token(queue, request, now_ms);
    TAILQ_INSERT_TAIL(&queue->in_progress, request, in_progress);
    count_request(queue, request, 1);
    return request;
}

void oidc_queue_done(struct oidc_queue *queue, struct oidc_request *request, int64_t now_ms)
{
    struct oidc_waiting *waiting = waiting_of(queue, request);
    TAILQ_REMOVE(&queue->in_progress, request, in_progress);
    count_request(queue, request, -1);
    waiting->by_owner[request->owner % OIDC_SHARES]--;
    waiting->n--;
    if (request->op == OIDC_REFRESH && request->new_refresh_token.len > 0)
        keep_token(queue, request, now_ms);
    while (request->behind != NULL) {
        struct oidc_request *next = request->behind;
        request->behind = next->behind;
        next->behind = NULL;
        fair_queue_put(&waiting->queue, next->owner, &next->queue_entry);
    }
}
