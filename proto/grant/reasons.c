/* tests/repository/check_errors.py checks that every code has a row here, and tests/e2e/cli/test_messages.py runs the
 * suggested commands. */
#include "proto/grant/reasons.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/shell.h"

#define REQUEST "lapse request --resource RESOURCE --action ACTION --duration 15m --reason WHY"
#define REQUEST_AGAIN "Request access again: " REQUEST
#define EXPLAIN_DENIAL "To see why access was denied: lapse why RESOURCE ACTION"
#define TRY_AGAIN "Try again in a few seconds."
#define CHECK_POINT_LOG "Ask an operator to check the enforcement point's log."

/* The messages address the person who was refused. If a suggested command requires a role, the message names that
 * role. */
static const struct reason {
    const char *code, *text, *advice;
} reasons[] = {
    /* Denials because of grants and locks. */
    {"NO_GRANT", "no active grant allows this access", "Request one: " REQUEST},
    {"OTHER_RESOURCE", "there is no grant for this resource", "Request one: " REQUEST},
    {"OTHER_SUBJECT", "the grant belongs to another subject", "Request your own grant: " REQUEST},
    {"OTHER_ACTION", "the grant is for other actions", "Request this action: " REQUEST},
    {"NOT_ACTIVE", "the grant is not active", "Check its state: lapse get GRANT-ID"},
    {"NOT_YET", "the grant is not valid yet", "Check its start time: lapse get GRANT-ID"},
    {"PAST_DEADLINE", "the grant has expired", REQUEST_AGAIN},
    {"USED_UP", "the grant has no uses left", REQUEST_AGAIN},
    {"BINDING_MISSING", "the grant is bound to a different identity, certificate or network than the request has",
     "Check the grant's binding: lapse get GRANT-ID"},
    {"USE_REQUIRED", "the grant has a use limit, but this check does not count uses",
     "Request a grant without a use limit: " REQUEST},
    {"LOCKED", "the subject or the resource is locked",
     "A new request will not help. An operator can see the reason and lift the lock: lapse locks"},
    {"UNKNOWN_TOKEN", "no live grant has this token", "Create a token for an active grant: lapse token GRANT-ID"},
    {"BAD_TOKEN", "the presented credential is not a Lapse token",
     "Create a token for an active grant: lapse token GRANT-ID"},
    /* Denials because of the enforcement point's state. */
    {"STARTING", "the enforcement point is starting and has not loaded the grants yet", TRY_AGAIN},
    {"STALE", "the enforcement point has lost contact with the cluster and denies all access",
     "Try again in a minute. An operator can check the cluster's health: lapse cluster status"},
    {"FENCED", "the enforcement point was replaced by another process, or locked",
     "Try again. If the error persists, an operator can check the enforcement point: lapse points"},
    {"FAILED", "the enforcement point has failed and denies all access", CHECK_POINT_LOG},
    {"SHUTDOWN", "the enforcement point is stopping", TRY_AGAIN},
    {"OUT_OF_SCOPE", "this resource is outside the enforcement point's scope",
     "A grant will not help. An operator can check the scope: lapse points"},
    {"BUSY", "the enforcement point is overloaded", TRY_AGAIN},
    {"BEHIND", "the enforcement point has not received the latest change yet", TRY_AGAIN},
    {"CLUSTER_TIMEOUT", "the enforcement point's request to the cluster timed out",
     "Try again. One use of the grant may have been consumed."},
    {"NO_CONNECTION", "the enforcement point rejects this connection, because it could not close it on revocation",
     CHECK_POINT_LOG},
    {"UNTRACKED", "the enforcement point cannot track this connection, so it could not close it on revocation",
     "Ask an operator to check the enforcement point's log and its setting connections.ports."},
    {"SESSION_REFUSED", "the enforcement point rejects this session, because it could not terminate it on revocation",
     CHECK_POINT_LOG},
    {"OTHER", "the enforcement point denied access", EXPLAIN_DENIAL},
    /* Denials because of the request. */
    {"BAD_REQUEST", "the enforcement point cannot parse the request", CHECK_POINT_LOG},
    {"NO_MAP", "the enforcement point has no resource mapping for this address",
     "Check the address. If it is correct, ask an operator to add a mapping for it."},
    {"NO_ACTION", "the enforcement point has no action mapping for this method",
     "If you need this method, ask an operator to add it to the mapping."},
    {"NO_SUBJECT", "the enforcement point cannot identify you", "Log in, or present a certificate or a token."},
    {"SIGNER_REMOVED", "your certificate was signed by a node that was removed from the cluster",
     "Renew the certificate and reconnect: lapse login"},
    {"NO_VALUE", "the request lacks a value that the enforcement point needs", CHECK_POINT_LOG},
    {"AMBIGUOUS_VALUE", "a value in the request is ambiguous", "Send the value only once, without special encoding."},
    {"BAD_VALUE", "the request contains an invalid name", "Check its spelling."},
    {"FOREIGN_CALLER", "the enforcement point does not accept requests from this caller", CHECK_POINT_LOG},
    /* Denials at the gateway for AI agents. */
    {"NO_REASON", "the tool call has no reason or ticket", "Call again with a reason or a ticket."},
    {"UNKNOWN_NAME", "the MCP server does not offer this tool or prompt",
     "Check the spelling against the list of the server."},
    {"PENDING", "the request is still waiting for approval", "See who can approve it: lapse get GRANT-ID"},
    {"DENIED", "the request was denied", "See who denied it and why: lapse get GRANT-ID"},
    {"REFUSED", "the cluster rejected the request", EXPLAIN_DENIAL},

    /* Reasons why a session or request ended. */
    {"REVOKED", "it was revoked", REQUEST_AGAIN},
    {"EXPIRED", "it expired", REQUEST_AGAIN},
    {"COMPLETED", "it was released", REQUEST_AGAIN},
    {"EXHAUSTED", "it reached its use limit", REQUEST_AGAIN},
    {"CANCELLED", "it was cancelled", REQUEST_AGAIN},
    {"TIMED_OUT", "it timed out waiting for approval", REQUEST_AGAIN},
    {"ENDED", "this session was terminated, or its grant ended",
     "Check whether the grant is still active: lapse get GRANT-ID"},

    /* Reasons why a revocation is incomplete, as the evidence for a grant reports them. */
    {"NOT_ENDED", "existing sessions may be open",
     "An operator can list the access that may still be open, and how to resolve it: lapse exposures"},

    /* Failed calls. The call's own error message is more specific than the messages in this table. */
    {"PERMISSION_DENIED", "permission denied", "Check your identity and roles: lapse whoami"},
    {"UNAUTHENTICATED", "the cluster does not accept your certificate",
     "If you use single sign-on, log in again: lapse login"},
    {"FAILED_PRECONDITION", "the operation is not possible in the current state",
     "Check the grant's state: lapse get GRANT-ID"},
    {"NOT_FOUND", "the object was not found",
     "One hour after a grant ends, it remains only in the audit log: lapse evidence GRANT-ID"},
    {"UNAVAILABLE", "no cluster node is available", "Check a single node's status: lapse cluster status --stale"},
    {"UNKNOWN", "it is not known whether the change was applied",
     "Retry the command with --request-id REQUEST-ID: the change is applied at most once."},
};

static const struct reason *find_reason(const char *code)
{
    for (size_t i = 0; i < ARRAY_LEN(reasons); i++)
        if (strcmp(reasons[i].code, code) == 0)
            return &reasons[i];
    return NULL;
}

const char *reason_text(const char *code)
{
    const struct reason *reason = find_reason(code);
    return reason != NULL ? reason->text : code;
}

const char *reason_point_failure(const char *code)
{
    return strcmp(code, "STALE") == 0    ? "has lost contact with the Lapse cluster"
           : strcmp(code, "FENCED") == 0 ? "was replaced or locked"
           : strcmp(code, "FAILED") == 0 ? "is no longer accepted by the Lapse cluster"
                                         : NULL;
}

/* The part of REASON_MESSAGE_SIZE that is reserved for the table's strings. A value is inserted completely or not at
 * all. */
#define TABLE_STRING_BYTES 256u

/* Appends a value, quoted as one shell word. Returns false if it is unsafe or does not fit. The values are untrusted;
 * for example, a link determines the resource. */
static bool add_value(char *out, size_t *len, const char *value)
{
    const size_t end = REASON_MESSAGE_SIZE - TABLE_STRING_BYTES;
    if (*len >= end || shell_suggest(slice_str(value), NULL, out + *len, end - *len) == NULL)
        return false;
    *len += strlen(out + *len);
    return true;
}

/* Appends the advice to the `len` bytes in `out`, and fills in its placeholders. Returns false if a placeholder
 * remains. */
static bool add_advice(const char *advice, const struct reason_case *details, char *out, size_t len)
{
    const char *const values[][2] = {{"RESOURCE", details->resource},
                                     {"ACTION", details->action},
                                     {"GRANT-ID", details->grant},
                                     {"REQUEST-ID", details->request_id}};
    bool whole = true;
    while (*advice != '\0') {
        size_t i = 0;
        while (i < ARRAY_LEN(values) && strncmp(advice, values[i][0], strlen(values[i][0])) != 0)
            i++;
        if (i < ARRAY_LEN(values) && add_value(out, &len, values[i][1])) {
            advice += strlen(values[i][0]);
            continue;
        }
        whole = whole && i == ARRAY_LEN(values);
        if (details->subject != NULL && strncmp(advice, "--resource ", 11) == 0) {
            len += (size_t)sprintf(out + len, "--subject ");
            const bool named = add_value(out, &len, details->subject);
            len += (size_t)sprintf(out + len, "%s ", named ? "" : "PRINCIPAL");
            whole = whole && named;
        }
        CHECK(len + 1 < REASON_MESSAGE_SIZE);
        out[len++] = *advice++;
    }
    out[len] = '\0';
    return whole;
}

bool reason_advice(const char *code, const struct reason_case *details, char out[REASON_MESSAGE_SIZE])
{
    const struct reason *reason = find_reason(code);
    return add_advice(reason != NULL ? reason->advice : "", details, out, 0) && reason != NULL;
}

const char *reason_explain(const char *code, const struct reason_case *details, char out[REASON_MESSAGE_SIZE])
{
    const struct reason *reason = find_reason(code);
    const int len = snprintf(out, REASON_MESSAGE_SIZE, "%s (%.40s). ",
                             (reason != NULL ? reason : find_reason("OTHER"))->text, code);
    (void)add_advice(reason != NULL ? reason->advice : EXPLAIN_DENIAL, details, out, (size_t)len);
    return out;
}
