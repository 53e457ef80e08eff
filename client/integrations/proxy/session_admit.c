/* Admits or refuses the messages of a session whose statements are logged.
 *
 * A refused message never reaches the server, and must have the effects of any other error. It aborts the transaction,
 * its error follows the responses to earlier messages, and the extended protocol skips all messages up to the next
 * Sync. Only the server can produce these effects, so it receives a substitute with a syntax error:
 *
 *   client  Query "select ..." --> proxy --> Query SUBSTITUTE_SQL --> server
 *           53100 and the reason <--     <-- 42601 syntax error
 *
 * The proxy responds by itself if the server is idle and has no transaction to abort. A client that keeps retrying then
 * does not add to the server's own log, which may be on the same disk. A pipeline keeps the server busy, so the number
 * of substitutes is also limited. The session is terminated at that limit, and a refused user cannot reconnect. */
#include <strings.h>

#include "base/check.h"
#include "client/integrations/proxy/limits.h"
#include "client/integrations/proxy/session_internal.h"

#define SUBSTITUTE_SQL "refused by lapse proxy"
#define SQLSTATE_SYNTAX_ERROR "42601"

/* Returns true for a message that starts no statement, but can still cause an error in the server's log: a Sync or
 * Flush with a body, or a Close whose name may be invalid in the client's encoding. */
static bool can_fail_without_statement(char type, struct slice front)
{
    if (type == 'S' || type == 'H')
        return front.len > 0;
    for (size_t i = 0; type == 'C' && i < front.len; i++)
        if (front.data[i] >= 0x80)
            return true;
    return false;
}

static void trace_message(void *arg, char type, struct slice front, uint32_t len)
{
    struct proxy_session *session = arg;
    if (session->is_dropping)
        return;
    /* The start of the message may have been forwarded already, so it is too late for a substitute. */
    if (can_fail_without_statement(type, front) && !statement_lines_admit(session->lines, &session->refusal)) {
        session_end_for(session, "the client sent a message that could fail while the statement log is unavailable");
        return;
    }
    session_on_client_message(session, type, front, len);
    pg_trace_client(session->trace, type, front, len, session->slice_began_us);
    statement_lines_reserve(session->lines, type, front);
}

/* --- Refusing a message ------------------------------------------------------------------------------------------- */

static void send_message(struct proxy_session *session, struct stream *to, char type, struct slice body)
{
    struct buf message;
    buf_init(&message, PG_HEADER_BYTES + body.len);
    CHECK(lapse_is_ok(pg_write(&message, type, body)));
    session_forward(session, to, buf_slice(&message));
    buf_free(&message);
}

void session_send_refusal(struct proxy_session *session)
{
    char text[STATEMENT_REFUSAL_SIZE + 40] = "the proxy refused the statement, because ";
    struct buf message;
    cstr_append(text, sizeof text, "%s", session->refusal.reason);
    buf_init(&message, PG_OPENING_MAX);
    CHECK(lapse_is_ok(pg_write_error_report(
        &message, &(struct pg_error_report){"ERROR", session->refusal.sqlstate, text, STATEMENT_REFUSAL_HINT})));
    session_forward(session, session->client, buf_slice(&message));
    buf_free(&message);
    /* An error releases only the locks acquired after the last savepoint, and the client's rollback may be refused. */
    if (session->has_savepoint)
        session_end_for(session, "the statement log is unavailable, and a transaction with a savepoint would keep "
                                 "its locks");
}

static void refuse_message(struct proxy_session *session, char type)
{
    /* The statement has a name, because a Parse without a name would drop the client's unnamed statement. The final NUL
     * of the literal completes the number of parameters. */
    static const char parse[] = "lapse\0" SUBSTITUTE_SQL "\0\0";
    const bool is_simple = type == 'Q' || type == 'F';
    const char status = pg_trace_idle_status(session->trace);
    session->skips_to_sync = !is_simple;
    if ((status == 'I' || status == 'E') && !session->halfway) {
        session_send_refusal(session);
        if (is_simple && session->state == SESSION_OPEN)
            send_message(session, session->client, 'Z', slice_of(&status, 1));
        return;
    }
    if (session->n_substitutes == LIMIT_STATEMENTS_SUBSTITUTES) {
        session_end_for(session, "too many pipelined statements were refused while the statement log is unavailable");
        return;
    }
    session->n_substitutes++;
    pg_trace_substitute(session->trace, is_simple ? 'Q' : 'P', session->slice_began_us);
    session->has_substitutes = true;
    send_message(session, session->server, is_simple ? 'Q' : 'P',
                 is_simple ? slice_of(SUBSTITUTE_SQL, sizeof SUBSTITUTE_SQL) : slice_of(parse, sizeof parse));
}

bool session_is_substitute_error(struct proxy_session *session, char type, struct slice front)
{
    return type == 'E' && pg_trace_is_at_substitute(session->trace) &&
           slice_equal(pg_error_field(front, 'C'), slice_str(SQLSTATE_SYNTAX_ERROR));
}

/* --- Deciding ----------------------------------------------------------------------------------------------------- */

/* Returns true if `bytes` start with a Query that only rolls back the open transaction. It is admitted below the floor,
 * because drivers send it after an error, and it adds only one short line per session. */
static bool is_rollback(const struct proxy_session *session, struct slice bytes)
{
    const char status = pg_trace_idle_status(session->trace);
    if ((status != 'T' && status != 'E') || bytes.len <= PG_HEADER_BYTES || bytes.data[0] != 'Q')
        return false;
    const char *sql = (const char *)bytes.data + PG_HEADER_BYTES;
    const size_t size = pg_number(bytes.data + 1) - 4u;
    return size <= bytes.len - PG_HEADER_BYTES && strnlen(sql, size) + 1 == size &&
           (strcasecmp(sql, "rollback") == 0 || strcasecmp(sql, "rollback;") == 0);
}

enum admission { ADMISSION_FORWARD, ADMISSION_REFUSE, ADMISSION_SKIP };

/* Decides on the message at the start of `bytes`. Sync, Flush, Close, Terminate and the data of an admitted COPY start
 * no statement, so they are not refused. */
static enum admission decide_message(struct proxy_session *session, struct slice bytes)
{
    const char type = (char)bytes.data[0];
    if (session->skips_to_sync && type != 'S' && type != 'X')
        return ADMISSION_SKIP;
    session->skips_to_sync = false;
    if (!pg_trace_can_report(type) ||
        (is_rollback(session, bytes) && statement_log_is_writable(session->upstream->log)))
        return ADMISSION_FORWARD;
    if (!statement_lines_admit(session->lines, &session->refusal))
        return ADMISSION_REFUSE;
    session->n_substitutes = 0;
    return ADMISSION_FORWARD;
}

size_t session_admit(struct proxy_session *session, struct slice bytes)
{
    const size_t len = bytes.len;
    struct slice admitted = slice_of(bytes.data, 0); /* Consecutive messages are forwarded in one write. */
    while (bytes.len > 0 && session->state == SESSION_OPEN) {
        if (pg_frames_is_between(&session->from_client)) {
            if (bytes.len < len && !session_has_time(session))
                break;
            if (statement_lines_must_wait(session->lines)) {
                session_throttle(session);
                break;
            }
            const enum admission admission = decide_message(session, bytes);
            session->is_dropping = admission != ADMISSION_FORWARD;
            if (session->is_dropping)
                session_forward(session, session->server, admitted);
            if (admission == ADMISSION_REFUSE)
                refuse_message(session, (char)bytes.data[0]);
        }
        const struct slice part = pg_frames_consume_part(&session->from_client, &bytes);
        (void)pg_frames_feed(&session->from_client, part, trace_message, session);
        admitted = session->is_dropping ? slice_of(bytes.data, 0) : slice_of(admitted.data, admitted.len + part.len);
        if (session->from_client.broken || !pg_trace_can_follow(session->trace))
            session_end_for(session, "the client sent a message that cannot be recorded in the statement log");
    }
    if (session->state != SESSION_OPEN)
        return len;
    session_forward(session, session->server, admitted);
    statement_lines_limit_reserved(session->lines, pg_trace_pending(session->trace));
    return len - bytes.len;
}
