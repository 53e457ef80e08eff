/* Shared records (shared_records.h).
 *
 *   a session joins --> IN BOTH TABLES --terminated by its ID--> SEALED, only in `records_by_id`
 *                          |                                        |
 *                          '------------ its last session leaves ---+--> the end is reported, and it is freed
 *
 * A record decides nothing. It has no deadline and matches no lock, so the end of one session never affects another
 * session of the record. All its sessions are in one group, which they keep alive. */
#include <openssl/rand.h>
#include <stdlib.h>

#include "base/check.h"
#include "client/lib/guard/limits.h"
#include "client/lib/guard/sessions/guard_sessions.h"
#include "proto/handover.h"

#define KEY_SIZE (sizeof(struct grant_id) + LIMIT_SESSION_DESCRIPTION)

struct session_record {
    UT_hash_handle by_id, by_key;
    bool is_sealed;
    LIST_HEAD(, lapse_guard_session) members;
    /* The session that the cluster sees. It has only the members that reports need, and is in no list or index. */
    struct lapse_guard_session *reported;
    size_t key_len;
    char key[]; /* The grant's ID, the description and a terminating zero. */
};

/* Writes the key of the session's record, and returns its length. */
static size_t format_key(const struct lapse_guard_session *session, char key[KEY_SIZE])
{
    const size_t len = strnlen(session->description, LIMIT_SESSION_DESCRIPTION);
    memcpy(key, &session->group->grant, sizeof(struct grant_id));
    memcpy(key + sizeof(struct grant_id), session->description, len);
    return sizeof(struct grant_id) + len;
}

/* Returns the record that the session can join, or NULL. */
static struct session_record *find_record(const struct guard_sessions *sessions,
                                          const struct lapse_guard_session *session)
{
    char key[KEY_SIZE];
    const size_t len = format_key(session, key);
    struct session_record *record;
    HASH_FIND(by_key, sessions->records_by_key, key, len, record);
    return record;
}

static void set_unlisted(struct guard_sessions *sessions, struct lapse_guard_session *session, bool is_unlisted)
{
    sessions->n_unlisted = sessions->n_unlisted - session->is_unlisted + is_unlisted;
    session->is_unlisted = is_unlisted;
}

static void add_member(struct guard_sessions *sessions, struct session_record *record,
                       struct lapse_guard_session *session)
{
    set_unlisted(sessions, session, false);
    session->record = record;
    LIST_INSERT_HEAD(&record->members, session, in_record);
}

static void remove_member(struct lapse_guard_session *session)
{
    LIST_REMOVE(session, in_record);
    session->record = NULL;
}

/* Creates a record with the session as its member. The caller sets its share. A predecessor can pass a sealed record
 * and a later one with the same key, so the key may be taken. */
static struct lapse_guard_session *create_record(struct guard_sessions *sessions, struct lapse_guard_session *session,
                                                 const uint8_t id[SESSION_ID_SIZE])
{
    char key[KEY_SIZE];
    const size_t len = format_key(session, key);
    struct session_record *record = mem_calloc(1, sizeof *record + len + 1);
    struct lapse_guard_session *reported = mem_calloc(1, sizeof *reported);
    record->is_sealed = find_record(sessions, session) != NULL;
    record->reported = reported;
    record->key_len = len;
    memcpy(record->key, key, len);
    memcpy(reported->id, id, sizeof reported->id);
    reported->description = record->key + sizeof(struct grant_id);
    reported->group = session->group;
    reported->started_ms = session->started_ms;
    HASH_ADD_KEYPTR(by_id, sessions->records_by_id, reported->id, sizeof reported->id, record);
    if (!record->is_sealed)
        HASH_ADD_KEYPTR(by_key, sessions->records_by_key, record->key, len, record);
    add_member(sessions, record, session);
    return reported;
}

static bool may_report(const struct guard_sessions *sessions, const struct session_share *share)
{
    return holdings_is_within_share(share->n_reports, sessions->n_slots, LIMIT_SESSIONS_PER_POINT);
}

/* Unlike session_share_acquire, this function reports no overload, because no user is rejected. */
static bool has_capacity(const struct guard_sessions *sessions, struct slice subject)
{
    static const struct session_share unused;
    const struct session_share *share;
    HASH_FIND(hh, sessions->shares, subject.data, subject.len, share);
    share = share == NULL ? &unused : share;
    return share->n_records < LIMIT_GUARD_SUBJECT_RECORDS && may_report(sessions, share) &&
           holdings_is_within_share(share->n_sessions, sessions->n_recorded, LIMIT_SESSIONS_PER_POINT);
}

static void start_record(struct guard_sessions *sessions, struct lapse_guard_session *session)
{
    uint8_t id[SESSION_ID_SIZE];
    CHECK(RAND_bytes(id, sizeof id) == 1);
    struct lapse_guard_session *reported = create_record(sessions, session, id);
    reported->share = session_share_get(sessions, session->query.subject);
    reported->share->n_records++;
    reported->share->n_sessions++;
    sessions->n_recorded++;
    session_report_begin(sessions, reported);
}

/* Transfers the ID, the share and the pending reports of a restored session to a record. */
static void resume_record(struct guard_sessions *sessions, struct lapse_guard_session *session)
{
    struct lapse_guard_session *reported = create_record(sessions, session, session->id);
    reported->share = session->share;
    reported->share->n_records++;
    reported->last_report = session->last_report;
    if (reported->last_report != NULL)
        reported->last_report->owner = reported;
    session->share = NULL;
    session->last_report = NULL;
    session->unrecorded = true;
    session_index_remove(&sessions->index, session);
    CHECK(RAND_bytes(session->id, sizeof session->id) == 1);
    session_index_add(&sessions->index, session);
}

void session_record_join(struct guard_sessions *sessions, struct lapse_guard_session *session)
{
    CHECK(session->record_us == 0);
    if (session->record != NULL)
        return;
    struct session_record *record = find_record(sessions, session);
    if (!session->unrecorded)
        resume_record(sessions, session);
    else if (record != NULL)
        add_member(sessions, record, session);
    else if (session->description[0] != '\0' && has_capacity(sessions, session->query.subject))
        start_record(sessions, session);
    else
        set_unlisted(sessions, session, true);
}

static void seal_record(struct guard_sessions *sessions, struct session_record *record)
{
    if (!record->is_sealed)
        HASH_DELETE(by_key, sessions->records_by_key, record);
    record->is_sealed = true;
}

void session_record_leave(struct guard_sessions *sessions, struct lapse_guard_session *session, const char *failure,
                          int64_t time_ms)
{
    static const struct lapse_guard_session_result no_details;
    struct session_record *record = session->record;
    set_unlisted(sessions, session, false);
    if (record == NULL)
        return;
    struct lapse_guard_session *reported = record->reported;
    if (failure != NULL && reported->failure == NULL)
        reported->failure = mem_strdup(failure);
    remove_member(session);
    if (!LIST_EMPTY(&record->members))
        return;
    session_report_end(sessions, reported, &no_details, slice_str(reported->failure), time_ms);
    reported->share->n_records--;
    session_share_release(sessions, reported);
    seal_record(sessions, record);
    HASH_DELETE(by_id, sessions->records_by_id, record);
    free(reported->failure);
    free(reported);
    free(record);
}

/* Moves a record with the first of its sessions that moves. The grant has ended, so each of its other sessions either
 * moves next, and then joins a record again, or is terminated. */
static void move_record(struct guard_sessions *sessions, struct lapse_guard_session *session, int64_t time_ms)
{
    struct session_record *record = session->record;
    while (!LIST_EMPTY(&record->members)) {
        struct lapse_guard_session *member = LIST_FIRST(&record->members);
        remove_member(member);
        set_unlisted(sessions, member, true);
    }
    add_member(sessions, record, session);
    HASH_DELETE(by_key, sessions->records_by_key, record);
    memcpy(record->key, &session->group->grant, sizeof(struct grant_id));
    HASH_ADD_KEYPTR(by_key, sessions->records_by_key, record->key, record->key_len, record);
    record->reported->group = session->group;
    record->reported->started_ms = time_ms;
    session_report_begin(sessions, record->reported);
}

void session_record_move(struct guard_sessions *sessions, struct lapse_guard_session *session, int64_t time_ms)
{
    const struct session_record *record = session->record;
    if (record != NULL && !record->is_sealed && find_record(sessions, session) == NULL &&
        may_report(sessions, record->reported->share)) {
        move_record(sessions, session, time_ms);
    } else if (record != NULL || session->is_unlisted) {
        session_record_leave(sessions, session, NULL, time_ms);
        session_record_join(sessions, session);
    }
}

struct lapse_guard_session *session_record_seal(struct guard_sessions *sessions, struct slice id)
{
    struct session_record *record;
    struct lapse_guard_session *session;
    HASH_FIND(by_id, sessions->records_by_id, id.data, id.len, record);
    if (record == NULL)
        return NULL;
    seal_record(sessions, record);
    TAILQ_FOREACH (session, &record->reported->group->sessions, in_group)
        if (session->record == NULL && session->share == NULL && !session->is_abandoned &&
            strcmp(session->description, record->reported->description) == 0)
            add_member(sessions, record, session);
    return LIST_FIRST(&record->members);
}

void session_record_save(const struct lapse_guard_session *session, struct handover_session *saved)
{
    if (session->record == NULL || session != LIST_FIRST(&session->record->members))
        return;
    const struct lapse_guard_session *reported = session->record->reported;
    memcpy(saved->id.bytes, reported->id, sizeof reported->id);
    saved->unrecorded = false;
    saved->started_ms = reported->started_ms;
    saved->last_report = reported->last_report == NULL ? 0 : (uint32_t)reported->last_report->sequence;
}

void session_records_resend_starts(struct guard_sessions *sessions)
{
    for (const struct session_record *record = sessions->records_by_id; record != NULL; record = record->by_id.next)
        if (record->reported->last_report == NULL)
            session_report_begin(sessions, record->reported);
}
