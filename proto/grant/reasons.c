/* tests/house/check_errors.py checks that every code has a row here, and tests/e2e/test_words.py runs the suggested
 * commands. */
#include "proto/grant/reasons.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/text.h"

/* clang-format off */
#define REQUEST "lapse request --resource RESOURCE --action ACTION --duration 15m --reason WHY"
#define ASK_AGAIN "Ask again: " REQUEST
#define ASK_WHY "What was refused, and why: lapse why RESOURCE ACTION"
#define TRY_AGAIN "Try again in a few seconds."
#define TELL_OPERATOR "Tell an operator: its log says more."

/* The messages address the person who was refused. If a suggested command requires a role, the message names that
 * role. */
static const struct reason {
    const char *code, *text, *advice;
} reasons[] = {
    /* Denials because of grants and locks. */
    {"NO_GRANT", "there is no active grant for it", "Ask for one: " REQUEST},
    {"OTHER_RESOURCE", "there is no grant for this resource", "Ask for one: " REQUEST},
    {"OTHER_SUBJECT", "the grant is somebody else's", "Ask for your own: " REQUEST},
    {"OTHER_ACTION", "the grant is for other actions", "Ask for this one: " REQUEST},
    {"NOT_ACTIVE", "the grant still waits for an approver, or has ended", "Look at it: lapse get GRANT-ID"},
    {"NOT_YET", "the grant has not begun", "See when it does: lapse get GRANT-ID"},
    {"PAST_DEADLINE", "the grant has run out", ASK_AGAIN},
    {"USED_UP", "the grant has no uses left", ASK_AGAIN},
    {"BINDING_MISSING", "the grant is bound to another identity, certificate or network than was shown", "See what it is bound to: lapse get GRANT-ID"},
    {"USE_REQUIRED", "the grant counts its uses, and none was spent", "Ask for one without a limit: " REQUEST},
    {"LOCKED", "the person or the resource is locked", "No request helps. An operator sees why, and can lift it: lapse locks"},
    {"UNKNOWN_TOKEN", "no live grant has this token", "Make one for an active grant: lapse token GRANT-ID"},
    {"BAD_TOKEN", "what was shown is not a token of Lapse", "Make one for an active grant: lapse token GRANT-ID"},
    /* Denials because of the enforcement point's state. */
    {"STARTING", "the enforcement point has just started, and doesn't know the grants yet", TRY_AGAIN},
    {"STALE", "the enforcement point has lost the cluster, and lets nobody in", "Try again in a minute. An operator sees whether the cluster is there: lapse cluster status"},
    {"FENCED", "the enforcement point was replaced by another process, or locked", "Try again. If it stays so, an operator looks at: lapse points"},
    {"FAILED", "the enforcement point can't work, and lets nobody in", TELL_OPERATOR},
    {"OUT_OF_SCOPE", "the enforcement point doesn't guard this resource", "No grant helps here. An operator sees what it guards: lapse points"},
    {"BUSY", "the enforcement point has too much to do", TRY_AGAIN},
    {"BEHIND", "the enforcement point has not heard of the newest change yet", TRY_AGAIN},
    {"CLUSTER_TIMEOUT", "the cluster did not answer the enforcement point in time", "Try again. One use of the grant may be lost."},
    {"NO_CONNECTION", "the enforcement point could not end this connection later, so it doesn't let it in", TELL_OPERATOR},
    {"SESSION_REFUSED", "the enforcement point could not end this session later, so it doesn't let it in", TELL_OPERATOR},
    {"OTHER", "the enforcement point has refused", ASK_WHY},
    /* Denials because of the request. */
    {"BAD_REQUEST", "the enforcement point can't read the request", TELL_OPERATOR},
    {"NO_MAP", "the enforcement point knows no resource for this address", "Check the address. If it is right, an operator adds a map for it."},
    {"NO_ACTION", "the enforcement point knows no action for this method", "If you need it, an operator adds it to the map."},
    {"NO_SUBJECT", "the enforcement point doesn't know who you are", "Log in, or show a certificate or a token."},
    {"SIGNER_REMOVED", "your certificate was signed by a node that was removed from the cluster",
 "Renew it, and connect again: lapse login"},
    {"NO_VALUE", "the request lacks a value that the enforcement point needs", TELL_OPERATOR},
    {"AMBIGUOUS_VALUE", "a value in the request can be read in more than one way", "Send it once, in its plain spelling."},
    {"BAD_VALUE", "nobody and nothing can have such a name", "Check its spelling."},
    {"FOREIGN_CALLER", "the enforcement point doesn't answer this caller", TELL_OPERATOR},
    /* Denials at the gateway for AI agents. */
    {"NO_REASON", "the call has no reason or ticket", "Call again with one."},
    {"PENDING", "the request still waits for an approver", "See who decides: lapse get GRANT-ID"},
    {"DENIED", "the request was denied", "See who did, and why: lapse get GRANT-ID"},
    {"REFUSED", "the cluster has refused the request", ASK_WHY},

    /* Reasons why a session or request ended. */
    {"REVOKED", "it was revoked", ASK_AGAIN},
    {"EXPIRED", "its time is over", ASK_AGAIN},
    {"COMPLETED", "it was given back", ASK_AGAIN},
    {"EXHAUSTED", "its uses are spent", ASK_AGAIN},
    {"CANCELLED", "it was withdrawn", ASK_AGAIN},
    {"TIMED_OUT", "nobody decided in time", ASK_AGAIN},
    {"ENDED", "this session was ended, or its grant", "See whether you still have the grant: lapse get GRANT-ID"},

    /* Incomplete revocations, as evidence reports them. */
    {"NOT_ENDED", "existing sessions may be open", "An operator can list the access that may still be open, and how to resolve it: lapse exposures"},

    /* Failed calls. The call's own error message is more specific than these. */
    {"PERMISSION_DENIED", "you may not do this", "See your name and your roles: lapse whoami"},
    {"UNAUTHENTICATED", "the cluster doesn't accept your certificate", "With single sign-on, log in again: lapse login"},
    {"FAILED_PRECONDITION", "this is not possible now", "See the grant's state: lapse get GRANT-ID"},
    {"NOT_FOUND", "there is no such thing", "An hour after its end, a grant is only in the records: lapse evidence GRANT-ID"},
    {"UNAVAILABLE", "no node can answer now", "See what one node knows: lapse cluster status --stale"},
    {"UNKNOWN", "it is not known whether the change was made", "Repeat the command with --request-id REQUEST-ID: it is never done twice."},
};
/* clang-format on */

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
#define WORDS_BYTES 256u

/* Appends a value, quoted as one shell word. Returns false if it is unsafe or does not fit. The values are untrusted;
 * for example, a link determines the resource. */
static bool add_value(char *out, size_t *len, const char *value)
{
    /* fish interprets backslashes within quotes. */
    if (value == NULL || *value == '\0' || *value == '-' || !slice_is_text(slice_str(value), false) ||
        text_has_hidden(slice_str(value)) || strchr(value, '\\') != NULL)
        return false;
    const size_t n = strlen(value);
    const bool quotes = strspn(value, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-:+@/%") < n;
    size_t needed = n + 2;
    for (size_t i = 0; i < n; i++)
        needed += value[i] == '\'' ? 3 : 0;
    if (*len + needed > REASON_MESSAGE_SIZE - WORDS_BYTES)
        return false;
    *len += (size_t)sprintf(out + *len, "%s", quotes ? "'" : "");
    for (; *value != '\0'; value++)
        *len += (size_t)sprintf(out + *len, *value == '\'' ? "'\\''" : "%c", *value);
    *len += (size_t)sprintf(out + *len, "%s", quotes ? "'" : "");
    return true;
}

/* Appends the advice to the `len` bytes in `out`, and fills in its placeholders. Returns false if a placeholder
 * remains. */
static bool add_advice(const char *advice, const struct reason_case *about, char *out, size_t len)
{
    const char *const values[][2] = {{"RESOURCE", about->resource},
                                     {"ACTION", about->action},
                                     {"GRANT-ID", about->grant},
                                     {"REQUEST-ID", about->request_id}};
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
        if (about->subject != NULL && strncmp(advice, "--resource ", 11) == 0) {
            len += (size_t)sprintf(out + len, "--subject ");
            const bool named = add_value(out, &len, about->subject);
            len += (size_t)sprintf(out + len, "%s ", named ? "" : "PRINCIPAL");
            whole = whole && named;
        }
        CHECK(len + 1 < REASON_MESSAGE_SIZE);
        out[len++] = *advice++;
    }
    out[len] = '\0';
    return whole;
}

bool reason_advice(const char *code, const struct reason_case *about, char out[REASON_MESSAGE_SIZE])
{
    const struct reason *reason = find_reason(code);
    return add_advice(reason != NULL ? reason->advice : "", about, out, 0) && reason != NULL;
}

const char *reason_explain(const char *code, const struct reason_case *about, char out[REASON_MESSAGE_SIZE])
{
    const struct reason *reason = find_reason(code);
    const int len = snprintf(out, REASON_MESSAGE_SIZE, "%s (%.40s). ",
                             (reason != NULL ? reason : find_reason("OTHER"))->text, code);
    (void)add_advice(reason != NULL ? reason->advice : ASK_WHY, about, out, (size_t)len);
    return out;
}
