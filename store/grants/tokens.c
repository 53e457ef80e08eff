/* Bearer tokens: whoever shows a grant's token counts as its subject, within the grant's limits.
 *
 *   token (drawn by the caller, never here) --SHA-256--> kept with the grant (extra_approvals.c) --> index by hash
 *
 * A token is set once and ends with its grant. The index has live grants only; a restore derives it again. */
#include "store/grants/tokens.h"

#include <stdio.h>

#include "proto/grant/token.h"
#include "store/grants/token_index.h"
#include "store/grants/transition.h"
#include "store/lookup/grant_state.h"
#include "store/lookup/lock_lookup.h"
#include "store/lookup/permissions.h"
#include "store/lookup/rules.h"

/* --- SET_TOKEN ---------------------------------------------------------------------------------------------------- */

lapse_result tokens_validate(const struct command *command, struct lapse_error *error)
{
    if (command->set_token.token_sha256.len != TOKEN_HASH_BYTES)
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "token_sha256 has %zu bytes; send the SHA-256 of the whole token, \"lps_\" included: %d bytes",
            command->set_token.token_sha256.len, TOKEN_HASH_BYTES);
    return lapse_ok();
}

static bool is_bound(const struct grant_binding *binding)
{
    return binding->spiffe_id.len > 0 || binding->certificate_sha256.len > 0 || binding->n_networks > 0;
}

/* Rule and policy are names of at most LIMIT_POLICY bytes. */
#define RULE_TEXT (2 * LIMIT_POLICY + 32)

/* A derived grant has the stricter one of its parent's rule and its own. */
static const char *rule_of(const struct grant *grant, char text[RULE_TEXT])
{
    if (!grant_id_is_zero(grant->parent))
        return "its own rule, or its parent's,";
    (void)snprintf(text, RULE_TEXT, "rule %.*s of policy %.*s", (int)grant->rule.len, (const char *)grant->rule.data,
                   (int)grant->policy.len, (const char *)grant->policy.data);
    return text;
}

/* Whether the rule that allowed the grant allows this token, too. */
static lapse_result check_rule(struct apply *apply, uint32_t slot)
{
    struct lapse_error *error = &apply->outcome->error;
    struct grant grant;
    char text[RULE_TEXT];
    slot_read(apply->store, slot, &grant);
    if (grant.token_rule == TOKEN_RULE_FORBIDDEN)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s lets its grants have no token", rule_of(&grant, text));
    if (grant.token_rule == TOKEN_RULE_BOUND && !is_bound(&grant.binding))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s wants a grant with a token bound: request one with a SPIFFE ID, a certificate or a "
                          "network",
                          rule_of(&grant, text));
    if (grant.token_sha256.len > 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "the grant has a token already, and there is no second one; request a new grant");
    if (tokens_find(apply->store, apply->command->set_token.token_sha256) != 0)
        return lapse_fail(error, LAPSE_ALREADY_EXISTS, "another live grant has this token; draw a new one");
    return lapse_ok();
}

/* Permission is checked before the state, so that nobody learns from a refusal what they may not ask. */
static lapse_result find(struct apply *apply, uint32_t *slot)
{
    struct store *store = apply->store;
    const struct command *command = apply->command;
    struct lapse_error *error = &apply->outcome->error;
    const struct transition *transition = transitions_find(COMMAND_SET_TOKEN, GRANT_ACTIVE);
    char id[GRANT_ID_TEXT_SIZE];
    grant_id_format(command->set_token.grant, id);
    *slot = slot_find(store, command->set_token.grant);
    if (*slot == 0)
        return lapse_fail(error, LAPSE_NOT_FOUND, "no grant %s here; check the id", id);
    lapse_result result = transitions_permit(store, transition, command, *slot, error);
    if (lapse_is_ok(result) && state_at(store, *slot, apply->now_ms) != GRANT_ACTIVE)
        result = transitions_wrong_state(store, COMMAND_SET_TOKEN, *slot, apply->now_ms, error);
    if (lapse_is_ok(result))
        result = locks_permit_grant(apply, *slot);
    /* The caller may be the requester, who isn't the subject, and needs no role that a lock would take away. */
    if (lapse_is_ok(result))
        result = locks_permit(apply, command->principal, (struct slice){0});
    return result;
}

lapse_result tokens_apply(struct apply *apply)
{
    uint32_t slot;
    lapse_result result = find(apply, &slot);
    if (lapse_is_ok(result))
        result = check_rule(apply, slot);
    if (!apply_acts(apply, result))
        return result;
    extra_approvals_set_token(apply->store, slot, apply->command->set_token.token_sha256);
    tokens_add(apply->store, slot);
    (void)transition_edit(apply, slot);
    transition_move(apply, slot, transitions_find(COMMAND_SET_TOKEN, GRANT_ACTIVE));
    return lapse_ok();
}
