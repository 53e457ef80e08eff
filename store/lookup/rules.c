#include "store/lookup/rules.h"

#include "base/check.h"

#define NEEDS_REQUESTER "this requires the requester role; ask an operator to assign it"
#define OTHER_APPROVER                                                                                                 \
    "this requires the approver role, and approvers cannot decide requests for themselves or their AI agents; ask "    \
    "another approver"
#define REQUESTER_OR_OPERATOR                                                                                          \
    "only the grant's requester, its responsible person or an operator may do this; ask one of them"
#define REQUESTER_OR_SUBJECT "only its requester or subject may complete a grant or task"
#define REVOKERS                                                                                                       \
    "only an operator, one of the grant's approvers, its requester or its responsible person may do this; ask one of " \
    "them"
#define REQUESTER_OR_SUBJECT_TOKEN "only its requester or subject may create a grant's token"

#define MAY_REVOKE (BY_OPERATOR | BY_ITS_APPROVER | BY_THE_REQUESTER | BY_THE_RESPONSIBLE)
#define MAY_CANCEL (BY_OPERATOR | BY_THE_REQUESTER | BY_THE_RESPONSIBLE)

/* A command has the same authorized callers in every state of a grant, because the permission is checked before the
 * state is revealed. */
static const struct transition transitions[] = {
    /* command           state           who                              next             event                      */
    {COMMAND_REQUEST, GRANT_NONE, BY_ROLE_REQUESTER, GRANT_PENDING, STORE_EVENT_REQUESTED, NEEDS_REQUESTER},
    {COMMAND_APPROVE, GRANT_PENDING, BY_OTHER_APPROVER, GRANT_APPROVED, STORE_EVENT_APPROVED, OTHER_APPROVER},
    {COMMAND_DENY, GRANT_PENDING, BY_OTHER_APPROVER, GRANT_DENIED, STORE_EVENT_DENIED, OTHER_APPROVER},
    {COMMAND_CANCEL, GRANT_PENDING, MAY_CANCEL, GRANT_CANCELLED, STORE_EVENT_CANCELLED, REQUESTER_OR_OPERATOR},
    {COMMAND_CANCEL, GRANT_APPROVED, MAY_CANCEL, GRANT_CANCELLED, STORE_EVENT_CANCELLED, REQUESTER_OR_OPERATOR},
    {COMMAND_USE, GRANT_ACTIVE, BY_ENFORCER, GRANT_ACTIVE, STORE_EVENT_USED, ONLY_ENFORCERS},
    {COMMAND_COMPLETE, GRANT_ACTIVE, BY_THE_REQUESTER | BY_THE_SUBJECT, GRANT_COMPLETED, STORE_EVENT_COMPLETED,
     REQUESTER_OR_SUBJECT},
    {COMMAND_REVOKE, GRANT_APPROVED, MAY_REVOKE, GRANT_REVOKED, STORE_EVENT_REVOKED, REVOKERS},
    {COMMAND_REVOKE, GRANT_ACTIVE, MAY_REVOKE, GRANT_REVOKED, STORE_EVENT_REVOKED, REVOKERS},
    /* These transitions apply when the grant's timer is due. */
    {COMMAND_ADVANCE, GRANT_PENDING, BY_CLUSTER, GRANT_TIMED_OUT, STORE_EVENT_TIMED_OUT, ONLY_CLUSTER},
    {COMMAND_ADVANCE, GRANT_APPROVED, BY_CLUSTER, GRANT_ACTIVE, STORE_EVENT_ACTIVATED, ONLY_CLUSTER},
    {COMMAND_ADVANCE, GRANT_ACTIVE, BY_CLUSTER, GRANT_EXPIRED, STORE_EVENT_EXPIRED, ONLY_CLUSTER},
    {TRANSITION_LAST_USE, GRANT_ACTIVE, BY_ENFORCER, GRANT_EXHAUSTED, STORE_EVENT_EXHAUSTED, ONLY_ENFORCERS},
    /* A pending request has never allowed access, so it is cancelled rather than revoked when its parent ends. */
    {TRANSITION_PARENT_ENDED, GRANT_PENDING, BY_CLUSTER, GRANT_CANCELLED, STORE_EVENT_CANCELLED, ONLY_CLUSTER},
    {TRANSITION_PARENT_ENDED, GRANT_APPROVED, BY_CLUSTER, GRANT_REVOKED, STORE_EVENT_REVOKED, ONLY_CLUSTER},
    {TRANSITION_PARENT_ENDED, GRANT_ACTIVE, BY_CLUSTER, GRANT_REVOKED, STORE_EVENT_REVOKED, ONLY_CLUSTER},
    /* A bulk revocation also cancels pending requests instead of revoking them. Its caller's permission is checked
     * once, when it starts. */
    {COMMAND_BULK_REVOKE, GRANT_PENDING, BY_OPERATOR, GRANT_CANCELLED, STORE_EVENT_CANCELLED, ONLY_OPERATORS},
    {COMMAND_BULK_REVOKE, GRANT_APPROVED, BY_OPERATOR, GRANT_REVOKED, STORE_EVENT_REVOKED, ONLY_OPERATORS},
    {COMMAND_BULK_REVOKE, GRANT_ACTIVE, BY_OPERATOR, GRANT_REVOKED, STORE_EVENT_REVOKED, ONLY_OPERATORS},
    {COMMAND_SET_TOKEN, GRANT_ACTIVE, BY_THE_REQUESTER | BY_THE_SUBJECT, GRANT_ACTIVE, STORE_EVENT_TOKEN_SET,
     REQUESTER_OR_SUBJECT_TOKEN},
};

const struct transition *transitions_at(size_t n)
{
    return n < ARRAY_LEN(transitions) ? &transitions[n] : NULL;
}

const struct transition *transitions_find(int command, int state)
{
    for (size_t i = 0; i < ARRAY_LEN(transitions); i++)
        if (transitions[i].command == command && transitions[i].state == state)
            return &transitions[i];
    return NULL;
}
