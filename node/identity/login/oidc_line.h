/* The queue of questions for one provider. Internal to node/identity/login/; its owner has a lock around it.
 *
 *   put --> renewals: each principal in turn --\
 *       \-> all others: each network in turn ---+-- take --> under way -- done --> answered
 *
 * Renewals go first, since a user who is logged in has more to lose; every fourth turn goes to the others. An owner
 * gets another of the provider's threads only while it uses fewer than are still available. So a client that presents
 * made-up codes, which take the provider as long as real ones, only delays itself. Many providers accept a refresh
 * token only once. So a login has only one renewal under way at a time; and the provider's answer to a refresh token is
 * kept for a while, for a client that never got the answer and presents the old token again. */
#ifndef LAPSE_NODE_IDENTITY_LOGIN_OIDC_LINE_H
#define LAPSE_NODE_IDENTITY_LOGIN_OIDC_LINE_H

#include "base/fair_queue.h"
#include "node/identity/login/oidc.h"

struct oidc_waiting {
    struct fair_queue queue;
    uint32_t n, by_owner[OIDC_SHARES]; /* those under way included */
    uint32_t n_asked, asked_by_owner[OIDC_SHARES];
};

struct oidc_exchanged {
    uint8_t key[SHA256_BYTES]; /* the login's */
    /* Hashes of the token that the client presented, and of the one sent to the provider: often the same. */
    uint8_t shown[SHA256_BYTES], spent[SHA256_BYTES];
    struct slice token; /* what it was exchanged for */
    int64_t at_ms;      /* boot time */
};

struct oidc_line {
    struct oidc_waiting renewals, others;
    uint32_t turns;
    TAILQ_HEAD(, oidc_ask) under_way;
    struct oidc_exchanged *exchanged; /* LIMIT_OIDC_EXCHANGED of them; NULL before the first */
};

void oidc_line_init(struct oidc_line *line);
void oidc_line_free(struct oidc_line *line);
/* False: there is no room, or none for `ask->owner`. */
bool oidc_line_put(struct oidc_line *line, struct oidc_ask *ask) LAPSE_MUST_USE;
/* Returns the next question. NULL: none waits, or all wait for a question under way; call again when one is done.
 * `now_ms`: boot time. */
struct oidc_ask *oidc_line_take(struct oidc_line *line, int64_t now_ms);
/* The question has its answer. */
void oidc_line_done(struct oidc_line *line, struct oidc_ask *ask, int64_t now_ms);
/* Returns the number of unanswered questions, including those under way. */
static inline uint32_t oidc_line_length(const struct oidc_line *line)
{
    return line->renewals.n + line->others.n;
}

#endif
