/* The queue of requests for one provider. It is private to node/identity/login/, and the caller must serialize access
 * to it.
 *
 *   put --> renewals: round-robin by principal --\
 *       \-> all others: round-robin by network ---+-- take --> in progress -- done --> answered
 *
 * Renewals have priority, because a user who is logged in has more to lose. Every fourth request is taken from the
 * others. A principal or a network gets another of the provider's threads only while it uses fewer threads than are
 * idle. A client that presents forged codes, which take the provider as long as real ones, therefore delays only
 * itself.
 *
 * Many providers accept a refresh token only once, so a login has only one renewal in progress at a time. The token
 * that the provider returns is kept for a while, for a client that never received it and presents the old one again. */
#ifndef LAPSE_NODE_IDENTITY_LOGIN_OIDC_QUEUE_H
#define LAPSE_NODE_IDENTITY_LOGIN_OIDC_QUEUE_H

#include "base/fair_queue.h"
#include "node/identity/login/oidc.h"

struct oidc_waiting {
    struct fair_queue queue;
    /* Number of requests, in total and per owner, including the requests in progress. */
    uint32_t n, by_owner[OIDC_SHARES];
    uint32_t n_in_progress, in_progress_by_owner[OIDC_SHARES];
};

struct oidc_exchanged {
    uint8_t key[SHA256_BYTES]; /* The login's key. */
    /* Hashes of the refresh token that the client presented (`presented`), and of the one sent to the provider
     * (`spent`). They are often equal. */
    uint8_t presented[SHA256_BYTES], spent[SHA256_BYTES];
    struct slice token; /* The new refresh token that the provider returned. */
    int64_t at_ms;      /* Boot time. */
};

struct oidc_queue {
    struct oidc_waiting renewals, others;
    uint32_t n_taken;
    TAILQ_HEAD(, oidc_request) in_progress;
    struct oidc_exchanged *exchanged; /* LIMIT_OIDC_EXCHANGED elements. NULL until the first is stored. */
};

void oidc_queue_init(struct oidc_queue *queue);
void oidc_queue_free(struct oidc_queue *queue);
/* Queues a request. Returns false if the queue, or the share of `request->owner`, is full. */
bool oidc_queue_put(struct oidc_queue *queue, struct oidc_request *request) LAPSE_MUST_USE;
/* Returns the next request, or NULL if none can start. Call it again when a request has completed. `now_ms` is boot
 * time. */
struct oidc_request *oidc_queue_take(struct oidc_queue *queue, int64_t now_ms);
/* Marks a request as completed. */
void oidc_queue_done(struct oidc_queue *queue, struct oidc_request *request, int64_t now_ms);
/* Returns the number of unanswered requests, including those in progress. */
static inline uint32_t oidc_queue_length(const struct oidc_queue *queue)
{
    return queue->renewals.n + queue->others.n;
}

#endif
