#include "client/audit/reports/calls.h"

#include <stdio.h>
#include <string.h>

#include "client/audit/auditor/audit_event.h"

static bool has_outcome(const json_t *session, const char *tool_call_outcome)
{
    return audit_equals(session, "tool_call_outcome", tool_call_outcome);
}

static bool has_ended(const json_t *session)
{
    return has_outcome(session, "TOOL_CALL_COMPLETED") || has_outcome(session, "TOOL_CALL_KILLED") ||
           has_outcome(session, "TOOL_CALL_NOT_SENT");
}

/* A tool call with an unknown outcome value, from a later release, also counts as possibly running. */
bool call_may_be_running(const json_t *session)
{
    return audit_member(session, "tool_call_outcome") != NULL && !has_outcome(session, "TOOL_CALL_UNSPECIFIED") &&
           !has_ended(session);
}

const char *tool_call_outcome(const json_t *session)
{
    return has_ended(session) ? "ended" : call_may_be_running(session) ? "cancellation requested" : "";
}

const char *call_detail(const json_t *session)
{
    const char *record = audit_text(session, "record");
    return *record != '\0'                               ? record
           : has_outcome(session, "TOOL_CALL_COMPLETED") ? "the server returned a result"
           : has_outcome(session, "TOOL_CALL_KILLED")    ? "all processes of the server have exited"
           : has_outcome(session, "TOOL_CALL_NOT_SENT")  ? "the call was never sent to the server"
           : call_may_be_running(session)                ? "the server has not returned a result"
                                                         : "";
}

void call_sum_add(struct call_sum *sum, const json_t *session)
{
    sum->ended += has_ended(session);
    sum->cancel_requested += call_may_be_running(session);
    if (sum->advisory == NULL && *audit_text(session, "advisory") != '\0')
        sum->advisory = audit_text(session, "advisory");
}

const char *call_sum_text(const struct call_sum *sum, char text[CALL_SUM_SIZE])
{
    (void)snprintf(text, CALL_SUM_SIZE, "%zu call%s ended", sum->ended, sum->ended == 1 ? " has" : "s have");
    if (sum->cancel_requested > 0)
        cstr_append(text, CALL_SUM_SIZE, ", %zu may still be running after a cancellation request",
                    sum->cancel_requested);
    return text;
}
