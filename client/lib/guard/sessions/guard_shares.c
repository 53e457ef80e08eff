/* Divides a guard's capacity and time among the subjects of its sessions (docs/design/enforcement.md#fair-shares). See
 * guard_sessions.h.
 *
 * A subject beyond a share can start no session. Its open sessions still owe reports, which wait without counting
 * against other subjects. */
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/fair_queue.h"
#include "base/minmax.h"
#include "client/lib/guard/limits.h"
#include "client/lib/guard/sessions/guard_sessions.h"

/* Maximum charge for one piece of work, so that a suspend of the machine does not cause a debt of hours. */
#define CHARGE_MAX_US 2000000

/* --- Sessions and reports ----------------------------------------------------------------------------------------- */

struct session_share *session_share_get(struct guard_sessions *sessions, struct slice subject)
{
    struct session_share *share;
    HASH_FIND(hh, sessions->shares, subject.data, subject.len, share);
    if (share != NULL)
        return share;
    share = mem_calloc(1, sizeof *share + subject.len + 1);
    CHECK(slice_to_cstr(subject, share->subject, subject.len + 1));
    STAILQ_INIT(&share->ready);
    HASH_ADD(hh, sessions->shares, subject, subject.len, share);
    return share;
}

static void free_share_if_unused(struct guard_sessions *sessions, struct session_share *share)
{
    if (share->n_sessions > 0 || share->n_reports > 0)
        return;
    HASH_DEL(sessions->shares, share);
    free(share);
}

void session_share_note_overload(struct guard_sessions *sessions, const char *capacity, int64_t time_ms)
{
    sessions->overload = capacity;
    sessions->overload_until_ms = time_ms + LIMIT_GUARD_OVERLOAD_MS;
}

/* Like holdings_is_within_share, but also records the rejection of a subject that holds little of capacity `name`. */
static bool admit_to(struct guard_sessions *sessions, const char *name, uint64_t own, uint64_t total, uint32_t capacity,
                     int64_t time_ms)
{
    const bool is_admitted = holdings_is_within_share(own, total, capacity);
    if (!is_admitted && own < capacity / LIMIT_GUARD_SMALL_SHARE_DIVISOR)
        session_share_note_overload(sessions, name, time_ms);
    return is_admitted;
}

bool session_share_acquire(struct guard_sessions *sessions, struct lapse_guard_session *session, bool is_exempt,
                           int64_t time_ms)
{
    session->owner = fair_queue_owner(session->query.subject);
    if (!is_exempt && !admit_to(sessions, "open sessions", holdings_get(&sessions->by_subject, session->owner),
                                sessions->n, LIMIT_GUARD_SESSIONS, time_ms))
        return false;
    if (!session->unrecorded) {
        struct session_share *share = session_share_get(sessions, session->query.subject);
        if (!is_exempt && (!admit_to(sessions, "recorded sessions", share->n_sessions, sessions->n_recorded,
                                     LIMIT_SESSIONS_PER_POINT, time_ms) ||
                           !admit_to(sessions, "uncommitted session reports", share->n_reports, sessions->n_slots,
                                     LIMIT_SESSIONS_PER_POINT, time_ms))) {
            free_share_if_unused(sessions, share);
            return false;
        }
        session->share = share;
        share->n_sessions++;
        sessions->n_recorded++;
    }
    holdings_add(&sessions->by_subject, session->owner, 1);
    return true;
}

void session_share_release(struct guard_sessions *sessions, struct lapse_guard_session *session)
{
    if (session->share == NULL)
        return;
    if (session->record_us != 0)
        TAILQ_REMOVE(&sessions->deferred, session, in_deferred);
    session->record_us = 0;
    session->unrecorded = true;
    sessions->n_recorded--;
    session->share->n_sessions--;
    free_share_if_unused(sessions, session->share);
    session->share = NULL;
}

void session_share_add_report(struct guard_sessions *sessions, struct session_share *share)
{
    share->n_reports++;
    sessions->n_reports++;
    if (holdings_is_within_share(share->n_slots, sessions->n_slots, LIMIT_SESSIONS_PER_POINT)) {
        share->n_slots++;
        sessions->n_slots++;
    }
}

void session_share_remove_report(struct guard_sessions *sessions, struct session_share *share)
{
    share->n_reports--;
    sessions->n_reports--;
    if (share->n_slots > share->n_reports) {
        share->n_slots--;
        sessions->n_slots--;
    }
    free_share_if_unused(sessions, share);
}

/* --- Time and moves ----------------------------------------------------------------------------------------------- */

bool session_share_has_time(const struct guard_sessions *sessions, uint32_t owner, enum session_work work,
                            int64_t now_us)
{
    return !time_debts_is_exhausted(&sessions->debts, owner ^ work, LIMIT_GUARD_BURST_MS, now_us);
}

void session_share_charge(struct guard_sessions *sessions, uint32_t owner, enum session_work work, int64_t began_us)
{
    /* Round up, because a move can take less than the clock's resolution. */
    const int64_t duration_us = min_i64(clock_boot_us() - began_us + 1, CHARGE_MAX_US);
    time_debts_charge(&sessions->debts, owner ^ work, began_us, duration_us);
}

void session_share_note_excess(struct guard_sessions *sessions, const struct lapse_guard_session *session)
{
    CHECK(slice_to_cstr(session->query.subject, sessions->excess_subject, sizeof sessions->excess_subject));
}

bool session_share_admit_move(struct guard_sessions *sessions, struct lapse_guard_session *session, int64_t now_us)
{
    const uint32_t n_reports = session->unrecorded ? 0 : session->share->n_reports;
    if ((session->unrecorded || holdings_is_within_share(n_reports, sessions->n_slots, LIMIT_SESSIONS_PER_POINT)) &&
        session_share_has_time(sessions, session->owner, SESSION_WORK_MOVE, clock_boot_us()))
        return true;
    if (now_us < session->excess_move_us || n_reports >= LIMIT_GUARD_SUBJECT_REPORTS) {
        session_share_note_excess(sessions, session);
        return false;
    }
    session->excess_move_us = now_us + LIMIT_GUARD_MOVE_INTERVAL_MS * 1000LL;
    return true;
}
