/* Caches state for each AI agent. The cache is never the basis of a permit, and evicting an entry costs only one query
 * to the cluster. */
#include <stdlib.h>

#include "base/check.h"
#include "client/integrations/mcp/access_internal.h"
#include "client/integrations/mcp/limits.h"

static void build_key(const struct mcp_agent *agent, struct mcp_agent_key *key)
{
    memset(key, 0, sizeof *key);
    key->login_signer = agent->login_signer;
    if (agent->has_token)
        memcpy(key->token_sha256, agent->token_sha256, sizeof key->token_sha256);
    if (agent->has_certificate)
        memcpy(key->key_sha256, agent->key_sha256, sizeof key->key_sha256);
    memcpy(key->subject, agent->subject, strlen(agent->subject));
}

bool mcp_agent_is_same(const struct mcp_agent *a, const struct mcp_agent *b)
{
    struct mcp_agent_key key_a, key_b;
    build_key(a, &key_a);
    build_key(b, &key_b);
    return memcmp(&key_a, &key_b, sizeof key_a) == 0;
}

struct mcp_agent_state *mcp_agent_hold(struct mcp_access *access, const struct mcp_agent *agent)
{
    struct mcp_agent_key key;
    struct mcp_agent_state *known;
    build_key(agent, &key);
    HASH_FIND(hh, access->agents, &key, sizeof key, known);
    if (known == NULL) {
        known = mem_calloc(1, sizeof *known);
        build_key(agent, &known->key);
        TAILQ_INIT(&known->queue);
        HASH_ADD(hh, access->agents, key, sizeof key, known);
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
        HASH_DEL(access->agents, oldest);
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
