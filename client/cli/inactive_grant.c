#include "client/cli/inactive_grant.h"

#include <string.h>

#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/cli/output.h"

/* The predicate of a state that is not final follows "is" or "was". */
static const struct {
    const char *noun, *predicate;
} clauses[] = {
    [LAPSE_STATE_PENDING] = {"request", "still pending"},
    [LAPSE_STATE_APPROVED] = {"grant", "scheduled to start later"},
    [LAPSE_STATE_EXPIRED] = {"grant", "expired"},
    [LAPSE_STATE_REVOKED] = {"grant", "was revoked"},
    [LAPSE_STATE_COMPLETED] = {"grant", "was released"},
    [LAPSE_STATE_EXHAUSTED] = {"grant", "reached its use limit"},
    [LAPSE_STATE_DENIED] = {"request", "was denied"},
    [LAPSE_STATE_CANCELLED] = {"request", "was cancelled"},
    [LAPSE_STATE_TIMED_OUT] = {"request", "timed out without a decision"},
};

static bool is_inactive(size_t state)
{
    return state < ARRAY_LEN(clauses) && clauses[state].noun != NULL;
}

bool inactive_grant_from_check(const char *verdict, const struct lapse_grant *nearest, int64_t now_ms,
                               struct inactive_grant *inactive)
{
    /* A grant is still ACTIVE after its deadline until the cluster has recorded its expiry. */
    if (strcmp(verdict, "PAST_DEADLINE") == 0 && *nearest->id != '\0' && nearest->deadline_ms <= now_ms) {
        *inactive = (struct inactive_grant){nearest->id, LAPSE_STATE_EXPIRED, "", "", nearest->deadline_ms, true};
        return true;
    }
    /* A check tests the binding before the state, but the binding of an ended grant is irrelevant. */
    const bool is_cause = strcmp(verdict, "NOT_ACTIVE") == 0 ||
                          (strcmp(verdict, "BINDING_MISSING") == 0 && lapse_grant_state_is_terminal(nearest->state));
    if (!is_cause || !is_inactive(nearest->state))
        return false;
    *inactive = (struct inactive_grant){nearest->id,     nearest->state,    nearest->ended_by,
                                        nearest->reason, nearest->ended_ms, true};
    return true;
}

bool inactive_grant_from_event(const json_t *event, struct inactive_grant *inactive)
{
    for (enum lapse_grant_state state = 0; state < ARRAY_LEN(clauses); state++) {
        if (!is_inactive(state) || !audit_equals(event, "grant.state", lapse_grant_state_name(state)))
            continue;
        *inactive = (struct inactive_grant){audit_text(event, "grant.id"), state, audit_text(event, "grant.ended_by"),
                                            audit_text(event, "grant.reason"), audit_number(event, "grant.ended_ms")};
        return true;
    }
    return false;
}

void inactive_grant_print(FILE *out, const struct inactive_grant *inactive, int64_t now_ms)
{
    CHECK(is_inactive(inactive->state));
    output_escaped(out, "%s %s", clauses[inactive->state].noun, inactive->id);
    if (!lapse_grant_state_is_terminal(inactive->state))
        fputs(inactive->is_current ? " is" : " was", out);
    output_escaped(out, " %s", clauses[inactive->state].predicate);
    if (*inactive->ended_by != '\0')
        output_escaped(out, " by %s", inactive->ended_by);
    if (inactive->ended_ms != 0)
        output_escaped(out, " at %s", output_time(inactive->ended_ms, now_ms).text);
    if (*inactive->reason != '\0')
        output_escaped(out, ": %s", inactive->reason);
}
