#include "store/lookup/rules.h"

#include "base/check.h"

#define ASK_REQUESTER "ask an operator for the role requester"
#define OTHER_APPROVER                                                                                                 \
    "it takes the role approver, and nobody decides on a grant for themselves or their agents; ask another approver"
#define REQUESTER_OR_OPERATOR "only its requester, its responsible person or an operator may; ask one of them"
#define REQUESTER_OR_SUBJECT "only its requester or subject may say that the task is done"
#define ENFORCERS "only enforcement points that guard its resource report uses; ask an operator for the role enforcer"
#define REVOKERS "only an operator, one who approved it, its requester or its responsible person may; ask one of them"
#define OPERATORS "only an operator may; ask one"
#define POINTS "only enforcement points register and report sessions; ask an operator for the role enforcer"
#define REVIEWERS "only an approver may, and never on their own; ask another approver"
#define REQUESTER_OR_SUBJECT_TOKEN "only its requester or subject may have its token"
#define OPERATOR_OR_SUBJECT "only an operator or who is in it may; ask an operator"
#define PROBERS "only who tests whether access ends reports about doors; ask an operator for the role prober"
#define SCANNERS "only enforcement points report standing access; ask an operator for the role enforcer"
#define CLUSTER "only the cluster itself may"

#define MAY_REVOKE (BY_OPERATOR | BY_ITS_APPROVER | BY_THE_REQUESTER | BY_THE_RESPONSIBLE)
#define MAY_CANCEL (BY_OPERATOR | BY_THE_REQUESTER | BY_THE_RESPONSIBLE)

/* The same callers may give a command in every state of a grant: permission is checked before the state is told. */
static const struct transition transitions[] = {
    /* command           state           who                              next             event                      */
    {COMMAND_REQUEST, GRANT_NONE, BY_ROLE_REQUESTER, GRANT_PENDING, STORE_EVENT_REQUESTED, ASK_REQUESTER},
    {COMMAND_APPROVE, GRANT_PENDING, BY_OTHER_APPROVER, GRANT_APPROVED, STORE_EVENT_APPROVED, OTHER_APPROVER},
    {COMMAND_DENY, GRANT_PENDING, BY_OTHER_APPROVER, GRANT_DENIED, STORE_EVENT_DENIED, OTHER_APPROVER},
    {COMMAND_CANCEL, GRANT_PENDING, MAY_CANCEL, GRANT_CANCELLED, STORE_EVENT_CANCELLED, REQUESTER_OR_OPERATOR},
    {COMMAND_CANCEL, GRANT_APPROVED, MAY_CANCEL, GRANT_CANCELLED, STORE_EVENT_CANCELLED, REQUESTER_OR_OPERATOR},
    {COMMAND_USE, GRANT_ACTIVE, BY_ENFORCER, GRANT_ACTIVE, STORE_EVENT_USED, ENFORCERS},
    {COMMAND_COMPLETE, GRANT_ACTIVE, BY_THE_REQUESTER | BY_THE_SUBJECT, GRANT_COMPLETED, STORE_EVENT_COMPLETED,
     REQUESTER_OR_SUBJECT},
    {COMMAND_REVOKE, GRANT_APPROVED, MAY_REVOKE, GRANT_REVOKED, STORE_EVENT_REVOKED, REVOKERS},
    {COMMAND_REVOKE, GRANT_ACTIVE, MAY_REVOKE, GRANT_REVOKED, STORE_EVENT_REVOKED, REVOKERS},
    /* When its timer is due. */
    {COMMAND_ADVANCE, GRANT_PENDING, BY_CLUSTER, GRANT_TIMED_OUT, STORE_EVENT_TIMED_OUT, CLUSTER},
    {COMMAND_ADVANCE, GRANT_APPROVED, BY_CLUSTER, GRANT_ACTIVE, STORE_EVENT_ACTIVATED, CLUSTER},
    {COMMAND_ADVANCE, GRANT_ACTIVE, BY_CLUSTER, GRANT_EXPIRED, STORE_EVENT_EXPIRED, CLUSTER},
    {TRANSITION_LAST_USE, GRANT_ACTIVE, BY_ENFORCER, GRANT_EXHAUSTED, STORE_EVENT_EXHAUSTED, ENFORCERS},
    /* A request was never a grant, so it is not revoked but cancelled. */
    {TRANSITION_PARENT_ENDED, GRANT_PENDING, BY_CLUSTER, GRANT_CANCELLED, STORE_EVENT_CANCELLED, CLUSTER},
    {TRANSITION_PARENT_ENDED, GRANT_APPROVED, BY_CLUSTER, GRANT_REVOKED, STORE_EVENT_REVOKED, CLUSTER},
    {TRANSITION_PARENT_ENDED, GRANT_ACTIVE, BY_CLUSTER, GRANT_REVOKED, STORE_EVENT_REVOKED, CLUSTER},
    /* Likewise; a bulk revocation's own right is checked once, when it begins. */
    {COMMAND_REVOKE_MATCHING, GRANT_PENDING, BY_OPERATOR, GRANT_CANCELLED, STORE_EVENT_CANCELLED, OPERATORS},
    {COMMAND_REVOKE_MATCHING, GRANT_APPROVED, BY_OPERATOR, GRANT_REVOKED, STORE_EVENT_REVOKED, OPERATORS},
    {COMMAND_REVOKE_MATCHING, GRANT_ACTIVE, BY_OPERATOR, GRANT_REVOKED, STORE_EVENT_REVOKED, OPERATORS},
    /* About no grant. */
    {COMMAND_ADVANCE, GRANT_NONE, BY_CLUSTER, GRANT_NONE, 0, CLUSTER},
    {COMMAND_SET_ROLES, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_ROLES_CHANGED, OPERATORS},
    {COMMAND_INIT, GRANT_NONE, BY_CLUSTER, GRANT_NONE, STORE_EVENT_INITIALIZED, CLUSTER},
    {COMMAND_REGISTER, GRANT_NONE, BY_ENFORCER, GRANT_NONE, STORE_EVENT_POINT_REGISTERED, POINTS},
    {COMMAND_RECEIPTS, GRANT_NONE, BY_CLUSTER, GRANT_NONE, 0, CLUSTER},
    {COMMAND_END_POINT, GRANT_NONE, BY_CLUSTER, GRANT_NONE, STORE_EVENT_POINT_ENDED, CLUSTER},
    {COMMAND_SESSION_BEGIN, GRANT_NONE, BY_ENFORCER, GRANT_NONE, STORE_EVENT_SESSION_STARTED, POINTS},
    {COMMAND_SESSION_END, GRANT_NONE, BY_ENFORCER, GRANT_NONE, STORE_EVENT_SESSION_ENDED, POINTS},
    {COMMAND_REVOKE_MATCHING, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_BULK_REVOCATION_STARTED, OPERATORS},
    {COMMAND_APPLY_POLICY, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_POLICY_APPLIED, OPERATORS},
    {COMMAND_REMOVE_POLICY, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_POLICY_REMOVED, OPERATORS},
    {COMMAND_LOCK, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_LOCKED, OPERATORS},
    {COMMAND_UNLOCK, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_UNLOCKED, OPERATORS},
    {COMMAND_OFFBOARD, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_OFFBOARDED, OPERATORS},
    {COMMAND_PUT_ELIGIBILITY, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_ELIGIBILITY_PUT, OPERATORS},
    {COMMAND_REMOVE_ELIGIBILITY, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_ELIGIBILITY_ENDED, OPERATORS},
    {COMMAND_CERTIFY, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_ELIGIBILITY_CERTIFIED, OPERATORS},
    {COMMAND_START_CAMPAIGN, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_CAMPAIGN_STARTED, OPERATORS},
    {COMMAND_CLOSE_CAMPAIGN, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_CAMPAIGN_ENDED, OPERATORS},
    {COMMAND_CLOSE_REVIEW, GRANT_NONE, BY_ROLE_APPROVER, GRANT_NONE, STORE_EVENT_REVIEW_CLOSED, REVIEWERS},
    {COMMAND_SET_TOKEN, GRANT_ACTIVE, BY_THE_REQUESTER | BY_THE_SUBJECT, GRANT_ACTIVE, STORE_EVENT_TOKEN_SET,
     REQUESTER_OR_SUBJECT_TOKEN},
    {COMMAND_HOOK_DONE, GRANT_NONE, BY_CLUSTER, GRANT_NONE, 0, CLUSTER},
    {COMMAND_END_SESSION, GRANT_NONE, BY_OPERATOR | BY_THE_SUBJECT, GRANT_NONE, STORE_EVENT_SESSION_ENDING,
     OPERATOR_OR_SUBJECT},
    {COMMAND_SET_DOMAIN, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_DOMAINS_CHANGED, OPERATORS},
    {COMMAND_BEGIN_EPOCH, GRANT_NONE, BY_CLUSTER, GRANT_NONE, STORE_EVENT_EPOCH_STARTED, CLUSTER},
    {COMMAND_OPEN_CLUSTER, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_CLUSTER_OPENED, OPERATORS},
    {COMMAND_SET_LEVEL, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_LEVEL_RAISED, OPERATORS},
    {COMMAND_SET_TIME, GRANT_NONE, BY_OPERATOR | BY_CLUSTER, GRANT_NONE, STORE_EVENT_TIME_SET, OPERATORS},
    {COMMAND_DOUBT_TIME, GRANT_NONE, BY_CLUSTER, GRANT_NONE, STORE_EVENT_TIME_UNVERIFIED, CLUSTER},
    {COMMAND_LOG_IN, GRANT_NONE, BY_CLUSTER, GRANT_NONE, STORE_EVENT_LOGGED_IN, CLUSTER},
    {COMMAND_RENEW_LOGIN, GRANT_NONE, BY_CLUSTER, GRANT_NONE, STORE_EVENT_LOGIN_RENEWED, CLUSTER},
    /* Of others; anybody their own; the cluster when the issuer says so. */
    {COMMAND_LOG_OUT, GRANT_NONE, BY_OPERATOR | BY_CLUSTER, GRANT_NONE, STORE_EVENT_LOCKED, OPERATORS},
    {COMMAND_PUT_ISSUER, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_ISSUER_PUT, OPERATORS},
    {COMMAND_REMOVE_ISSUER, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_ISSUER_REMOVED, OPERATORS},
    {COMMAND_FREE_NAME, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_ACCOUNT_REMOVED, OPERATORS},
    {COMMAND_REGISTER_CERTIFICATE, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_ROLES_CHANGED, OPERATORS},
    /* Of others; who holds a person's certificate for themselves. */
    {COMMAND_ADD_ACCOUNT, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_ACCOUNT_BOUND, OPERATORS},
    {COMMAND_REMOVE_ACCOUNT, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_ACCOUNT_REMOVED, OPERATORS},
    {COMMAND_PUT_SCIM_SENDER, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_SCIM_CLIENT_CHANGED, OPERATORS},
    {COMMAND_REMOVE_SCIM_SENDER, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_SCIM_CLIENT_CHANGED, OPERATORS},
    {COMMAND_SCIM_PUT, GRANT_NONE, BY_CLUSTER, GRANT_NONE, STORE_EVENT_SCIM_CHANGED, CLUSTER},
    {COMMAND_SCIM_DELETE, GRANT_NONE, BY_CLUSTER, GRANT_NONE, STORE_EVENT_SCIM_CHANGED, CLUSTER},
    {COMMAND_SCIM_MEMBERS, GRANT_NONE, BY_CLUSTER, GRANT_NONE, STORE_EVENT_SCIM_CHANGED, CLUSTER},
    {COMMAND_ENABLE, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_ENABLED, OPERATORS},
    {COMMAND_ALLOW_FAR_NODES, GRANT_NONE, BY_CLUSTER, GRANT_NONE, 0, CLUSTER},
    {COMMAND_REPORT_DOOR, GRANT_NONE, BY_PROBER, GRANT_NONE, STORE_EVENT_PROBE_RESULT, PROBERS},
    {COMMAND_SET_CATALOG, GRANT_NONE, BY_ENFORCER, GRANT_NONE, 0, ENFORCERS},
    {COMMAND_SET_LIFECYCLE, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_LIFECYCLE_SET, OPERATORS},
    {COMMAND_CONFIRM_HOLD, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_HOLD_ENDED, OPERATORS},
    {COMMAND_DISMISS_HOLD, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_HOLD_ENDED, OPERATORS},
    {COMMAND_REPORT_STANDING, GRANT_NONE, BY_ENFORCER, GRANT_NONE, STORE_EVENT_STANDING_SCANNED, SCANNERS},
    {COMMAND_RECORD_USE, GRANT_NONE, BY_ENFORCER | BY_CLUSTER, GRANT_NONE, STORE_EVENT_USE_RECORDED, ENFORCERS},
    {COMMAND_SET_ROLE_TERM, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_ROLES_CHANGED, OPERATORS},
    {COMMAND_APPLY_CHANGES, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_CHANGES_APPLIED, OPERATORS},
    {COMMAND_PREFER_LEADER, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_LEADER_PREFERRED, OPERATORS},
    {COMMAND_REPORT_EXPOSURES, GRANT_NONE, BY_ENFORCER, GRANT_NONE, STORE_EVENT_EXPOSURE_OPENED, POINTS},
    {COMMAND_RESOLVE_EXPOSURE, GRANT_NONE, BY_OPERATOR, GRANT_NONE, STORE_EVENT_EXPOSURE_RESOLVED, OPERATORS},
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

const char *command_name(int command)
{
    static const char *const names[] = {NULL,
                                        "REQUEST",
                                        "APPROVE",
                                        "DENY",
                                        "CANCEL",
                                        "USE",
                                        "COMPLETE",
                                        "REVOKE",
                                        "ADVANCE",
                                        "SET_ROLES",
                                        "INIT",
                                        "REGISTER",
                                        "RECEIPTS",
                                        "END_POINT",
                                        "SESSION_BEGIN",
                                        "SESSION_END",
                                        "REVOKE_MATCHING",
                                        "APPLY_POLICY",
                                        "REMOVE_POLICY",
                                        "LOCK",
                                        "UNLOCK",
                                        "OFFBOARD",
                                        "PUT_ELIGIBILITY",
                                        "REMOVE_ELIGIBILITY",
                                        "CERTIFY",
                                        "START_CAMPAIGN",
                                        "CLOSE_CAMPAIGN",
                                        "CLOSE_REVIEW",
                                        "SET_TOKEN",
                                        "HOOK_DONE",
                                        "SET_DOMAIN",
                                        "END_SESSION",
                                        "BEGIN_EPOCH",
                                        "OPEN_CLUSTER",
                                        "SET_LEVEL",
                                        "SET_TIME",
                                        "DOUBT_TIME",
                                        "LOG_IN",
                                        "RENEW_LOGIN",
                                        "LOG_OUT",
                                        "PUT_ISSUER",
                                        "REMOVE_ISSUER",
                                        "FREE_NAME",
                                        "REGISTER_CERTIFICATE",
                                        "ADD_ACCOUNT",
                                        "REMOVE_ACCOUNT",
                                        "ALLOW_FAR_NODES",
                                        "REPORT_DOOR",
                                        "REPORT_STANDING",
                                        "SET_LIFECYCLE",
                                        "CONFIRM_HOLD",
                                        "DISMISS_HOLD",
                                        "RECORD_USE",
                                        "SET_ROLE_TERM",
                                        "PUT_SCIM_SENDER",
                                        "REMOVE_SCIM_SENDER",
                                        "SCIM_PUT",
                                        "SCIM_DELETE",
                                        "SCIM_MEMBERS",
                                        "ENABLE",
                                        "SET_CATALOG",
                                        "APPLY_CHANGES",
                                        "PREFER_LEADER",
                                        "REPORT_EXPOSURES",
                                        "RESOLVE_EXPOSURE"};
    return command > 0 && (unsigned)command < ARRAY_LEN(names) ? names[command] : "UNKNOWN";
}
