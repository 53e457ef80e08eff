/* Caches state for each AI agent. The cache is never the basis of a permit, and evicting an entry costs only one query
 * to the cluster. */
#include <stdlib.h>

#include "base/check.h"
#include "client/enforce/mcp/access_internal.h"
#include "client/enforce/mcp/limits.h"
#include "proto/grant/hash.h"

bool mcp_agent_is_same(const struct mcp_agent *a, const struct mcp_agent *b)
{
    return strcmp(a->subject, b->subject) == 0 && a->has_token == b->has_token &&
           a->has_certificate == b->has_certificate && a->login_signer == b->login_signer &&
           (!a->has_token || memcmp(a->token_sha256, b->token_sha256, sizeof a->token_sha256) == 0) &&
           (!a->has_certificate || memcmp(a->key_sha256, b->key_sha256, sizeof a->key_sha256) == 0);
}

struct mcp_agent_state *mcp_agent_hold(struct mcp_access *access, const struct mcp_agent *agent)
{
    const uint8_t *presented = agent->has_token ? agent->token_sha256 : agent->key_sha256;
    const size_t bucket = hash_chain(0, presented, sizeof agent->key_sha256) % MCP_AGENT_BUCKETS;
    struct mcp_agent_state *known = LIST_FIRST(&access->agents[bucket]);
    while (known != NULL && !mcp_agent_is_same(&known->agent, agent))
        known = LIST_NEXT(known, in_bucket);
    if (known == NULL) {
        known = mem_calloc(1, sizeof *known);
        known->agent = *agent;
        TAILQ_INIT(&known->queue);
        LIST_INSERT_HEAD(&access->agents[bucket], known, in_bucket);
    } else if (known->n_authorizations == 0) {
        TAILQ_REMOVE(&access->idle, known, in_idle);
        access->n_idle--;
    }
    known->n_authorizations++;
    return known;
}

static void evict_idle(struct mcp_access *access, uint32_t n)
{
    for (; access->n_idle > n; access->n_idle--) {
        struct mcp_agent_state *oldest = TAILQ_FIRST(&access->idle);
        TAILQ_REMOVE(&access->idle, oldest, in_idle);
        LIST_REMOVE(oldest, in_bucket);
        free(oldest);
    }
}

void mcp_agent_release(struct mcp_access *access, struct mcp_agent_state *known)
{
    if (--known->n_authorizations > 0)
        return;
    TAILQ_INSERT_TAIL(&access->idle, known, in_idle);
    access->n_idle++;
    evict_idle(access, LIMIT_MCP_ACCESS_IDLE_AGENTS);
}

void mcp_agents_free(struct mcp_access *access)
{
    evict_idle(access, 0);
}

struct mcp_known_grant *mcp_agent_grant(struct mcp_agent_state *known, const struct mcp_target *target)
{
    for (struct mcp_known_grant *grant = known->grants; grant < known->grants + ARRAY_LEN(known->grants); grant++)
        if (grant->id[0] != '\0' && strcmp(grant->action, target->action) == 0 &&
            resource_covers(slice_str(grant->resource), slice_str(target->resource)))
            return grant;
    return NULL;
}
