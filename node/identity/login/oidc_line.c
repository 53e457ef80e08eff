#include "node/identity/login/oidc_line.h"

#include <openssl/crypto.h>
#include <stdlib.h>

#include "base/check.h"
#include "node/identity/login/limits.h"

/* Time for which a new refresh token is kept for a client that may not have received it. It exceeds a client's retry
 * period, and the remaining validity of most certificates. */
#define EXCHANGED_MS (3600LL * 1000)
#define OTHERS_TURN 4u

/* --- Refresh tokens ----------------------------------------------------------------------------------------------- */

static bool is_of(const struct oidc_exchanged *exchanged, const struct oidc_request *ask)
{
    return exchanged->token.len > 0 && memcmp(exchanged->key, ask->key, sizeof ask->key) == 0;
}

static void wipe_exchanged(struct oidc_exchanged *exchanged)
{
    if (exchanged->token.len > 0)
        OPENSSL_cleanse((void *)exchanged->token.data, exchanged->token.len);
    free((void *)exchanged->token.data);
    *exchanged = (struct oidc_exchanged){.at_ms = 0};
}

/* Returns this login's slot, or else the oldest. */
static struct oidc_exchanged *find_slot(struct oidc_line *line, const struct oidc_request *ask)
{
    struct oidc_exchanged *slot = line->exchanged;
    for (uint32_t i = 0; i < LIMIT_OIDC_EXCHANGED; i++) {
        struct oidc_exchanged *at = &line->exchanged[i];
        if (is_of(at, ask))
            return at;
        if (at->at_ms < slot->at_ms)
            slot = at;
    }
    return slot;
}

/* Replaces the presented token with a newer one that the client never received. */
static void take_newest_token(struct oidc_line *line, struct oidc_request *ask, int64_t now_ms)
{
    sha256_of(&ask->refresh_token, 1, ask->shown);
    for (uint32_t i = 0; line->exchanged != NULL && i < LIMIT_OIDC_EXCHANGED; i++) {
        struct oidc_exchanged *at = &line->exchanged[i];
        if (at->token.len > 0 && now_ms - at->at_ms > EXCHANGED_MS)
            wipe_exchanged(at);
        else if (is_of(at, ask) && (memcmp(at->shown, ask->shown, sizeof at->shown) == 0 ||
                                    memcmp(at->spent, ask->shown, sizeof at->spent) == 0))
            ask->refresh_token = ask->new_refresh_token = arena_copy(&ask->arena, at->token);
    }
}

static void keep_token(struct oidc_line *line, const struct oidc_request *ask, int64_t now_ms)
{
    if (line->exchanged == NULL)
        line->exchanged = mem_calloc(LIMIT_OIDC_EXCHANGED, sizeof *line->exchanged);
    struct oidc_exchanged *slot = find_slot(line, ask);
    wipe_exchanged(slot);
    memcpy(slot->key, ask->key, sizeof slot->key);
    memcpy(slot->shown, ask->shown, sizeof slot->shown);
    sha256_of(&ask->refresh_token, 1, slot->spent);
    uint8_t *copy = mem_alloc(ask->new_refresh_token.len);
    memcpy(copy, ask->new_refresh_token.data, ask->new_refresh_token.len);
    slot->token = slice_of(copy, ask->new_refresh_token.len);
    slot->at_ms = now_ms;
}

/* --- Queue -------------------------------------------------------------------------------------------------------- */

static struct oidc_waiting *waiting_of(struct oidc_line *line, const struct oidc_request *ask)
{
    return ask->op == OIDC_REFRESH ? &line->renewals : &line->others;
}

void oidc_line_init(struct oidc_line *line)
{
    *line = (struct oidc_line){.turns = 0};
    fair_queue_init(&line->renewals.queue);
    fair_queue_init(&line->others.queue);
    TAILQ_INIT(&line->in_progress);
}

void oidc_line_free(struct oidc_line *line)
{
    for (uint32_t i = 0; line->exchanged != NULL && i < LIMIT_OIDC_EXCHANGED; i++)
        wipe_exchanged(&line->exchanged[i]);
    free(line->exchanged);
    line->exchanged = NULL;
}

bool oidc_line_put(struct oidc_line *line, struct oidc_request *ask)
{
    struct oidc_waiting *waiting = waiting_of(line, ask);
    /* An owner (a principal or a client network) may queue another request only while it has fewer requests than the
     * queue has free entries. */
    if (waiting->by_owner[ask->owner % OIDC_SHARES] >= LIMIT_OIDC_QUEUE - waiting->n)
        return false;
    waiting->by_owner[ask->owner % OIDC_SHARES]++;
    waiting->n++;
    ask->behind = NULL;
    ask->turn = (struct fair_entry){0};
    fair_queue_put(&waiting->queue, ask->owner, &ask->turn);
    return true;
}

/* If a renewal of the same login is in progress, queues the request after it and returns true. */
static bool waits_for_same(struct oidc_line *line, struct oidc_request *ask)
{
    struct oidc_request *other;
    TAILQ_FOREACH (other, &line->in_progress, in_progress)
        if (ask->op == OIDC_REFRESH && other->op == OIDC_REFRESH &&
            memcmp(other->key, ask->key, sizeof ask->key) == 0) {
            ask->behind = other->behind;
            other->behind = ask;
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
    const struct oidc_request *ask = CONTAINER_OF(first, struct oidc_request, turn);
    return share->waiting->in_progress_by_owner[ask->owner % OIDC_SHARES] < share->left;
}

static struct oidc_request *take_from(struct oidc_line *line, struct oidc_waiting *waiting)
{
    uint32_t left = LIMIT_OIDC_THREADS - line->renewals.n_in_progress - line->others.n_in_progress;
    uint32_t kept = waiting == &line->others ? LIMIT_OIDC_THREADS_KEPT : 0;
    struct share share = {waiting, left > kept ? left - kept : 0};
    struct fair_entry *turn = fair_queue_take_if(&waiting->queue, has_share, &share);
    return turn == NULL ? NULL : CONTAINER_OF(turn, struct oidc_request, turn);
}

static void count_request(struct oidc_line *line, const struct oidc_request *ask, int more)
{
    struct oidc_waiting *waiting = waiting_of(line, ask);
    waiting->n_in_progress += (uint32_t)more;
    waiting->in_progress_by_owner[ask->owner % OIDC_SHARES] += (uint32_t)more;
}

struct oidc_request *oidc_line_take(struct oidc_line *line, int64_t now_ms)
{
    struct oidc_request *ask;
    do {
        bool others = ++line->turns % OTHERS_TURN == 0;
        ask = take_from(line, others ? &line->others : &line->renewals);
        if (ask == NULL)
            ask = take_from(line, others ? &line->renewals : &line->others);
    } while (ask != NULL && waits_for_same(line, ask));
    if (ask == NULL)
        return NULL;
    if (ask->op == OIDC_REFRESH)
        take_newest_token(line, ask, now_ms);
    TAILQ_INSERT_TAIL(&line->in_progress, ask, in_progress);
    count_request(line, ask, 1);
    return ask;
}

void oidc_line_done(struct oidc_line *line, struct oidc_request *ask, int64_t now_ms)
{
    struct oidc_waiting *waiting = waiting_of(line, ask);
    TAILQ_REMOVE(&line->in_progress, ask, in_progress);
    count_request(line, ask, -1);
    waiting->by_owner[ask->owner % OIDC_SHARES]--;
    waiting->n--;
    if (ask->op == OIDC_REFRESH && ask->new_refresh_token.len > 0)
        keep_token(line, ask, now_ms);
    while (ask->behind != NULL) {
        struct oidc_request *next = ask->behind;
        ask->behind = next->behind;
        next->behind = NULL;
        fair_queue_put(&waiting->queue, next->owner, &next->turn);
    }
}
