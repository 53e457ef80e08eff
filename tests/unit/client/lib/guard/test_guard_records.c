/* Tests a guard's shared records (guard_records.c) with random steps, against the cluster's view of its reports. */
#include "client/lib/guard/limits.h"
#include "client/lib/guard/sessions/guard_sessions.h"
#include "tests/sim/prng.h"
#include "tests/unit/unit.h"

enum { SLOTS = 24, STEPS = 20000, LISTED_MAX = 2 * LIMIT_GUARD_SUBJECT_RECORDS, DEADLINE_MS = 3600000 };

static struct guard_sessions sessions;
/* The sessions that the cluster would list. */
static struct listed {
    uint8_t id[SESSION_ID_SIZE];
    char grant[GRANT_ID_TEXT_SIZE];
    char description[16];
} listed[LISTED_MAX];
static uint32_t n_listed;

static struct grant_id make_grant(uint8_t number)
{
    return (struct grant_id){{number}};
}

/* A session's login signer selects its next grant, so that the sessions of one record can move apart. */
static bool find_next(void *arg, const struct lapse_guard_session *session, int64_t time_ms, bool may_be_slow,
                      struct session_grant *grant)
{
    (void)arg, (void)time_ms, (void)may_be_slow;
    grant->id = make_grant((uint8_t)((grant->id.bytes[0] + session->login_signer) % 3));
    return session->login_signer != 0;
}

static void setup(void)
{
    guard_sessions_init(&sessions, &(struct session_options){.awaited = true, .find = find_next});
}

static void teardown(void)
{
    guard_sessions_free(&sessions);
}

TestSuite(guard_records, .init = setup, .fini = teardown);

static struct lapse_guard_session *begin_under(const char *subject, uint8_t grant, const char *description,
                                               uint64_t login_signer)
{
    const struct grant_query query = {.subject = slice_str(subject)};
    const struct session_terms terms = {
        .query = &query, .description = description, .login_signer = login_signer, .unrecorded = true};
    return guard_sessions_begin(&sessions, &(struct session_grant){make_grant(grant), DEADLINE_MS}, &terms, 1);
}

static void commit_reports(void)
{
    while (!TAILQ_EMPTY(&sessions.round_robin)) {
        const struct session_report *report = session_reports_take(&sessions);
        uint32_t i = 0;
        while (i < n_listed && memcmp(listed[i].id, report->session, SESSION_ID_SIZE) != 0)
            i++;
        expect(i < n_listed || !report->ended, "a session has ended without a start");
        if (report->ended) {
            listed[i] = listed[--n_listed];
        } else {
            n_listed += i == n_listed;
            memcpy(listed[i].id, report->session, SESSION_ID_SIZE);
            memcpy(listed[i].grant, report->grant, GRANT_ID_TEXT_SIZE);
            (void)snprintf(listed[i].description, sizeof listed[i].description, "%s", report->description);
        }
        session_reports_conclude(&sessions, report->sequence, false);
    }
}

static bool represents(const struct listed *record, const struct lapse_guard_session *session)
{
    char grant[GRANT_ID_TEXT_SIZE];
    grant_id_format(session->group->grant, grant);
    return strcmp(grant, record->grant) == 0 && strcmp(session->description, record->description) == 0;
}

struct slot {
    struct lapse_guard_session *session;
    bool is_old; /* It has been passed to session_record_join. */
};

static void close_slot(struct slot *slot)
{
    guard_sessions_remove(&sessions, slot->session, NULL, 2);
    *slot = (struct slot){0};
}

static void close_terminated(struct slot slots[SLOTS])
{
    for (struct slot *slot = slots; slot < slots + SLOTS; slot++)
        if (slot->session != NULL && slot->session->phase != SESSION_OPEN)
            close_slot(slot);
}

/* Expects that exactly the record's sessions are terminated, and that it stays listed until the last one is closed. */
static void terminate_record(struct slot slots[SLOTS], struct listed record)
{
    const uint32_t n_before = n_listed;
    guard_sessions_end_by_id(&sessions, slice_of(record.id, sizeof record.id),
                             &(struct session_end){.reason = "ENDED", .detail = ""}, &(struct session_time){1, 1});
    for (struct slot *slot = slots; slot < slots + SLOTS; slot++) {
        if (slot->session == NULL)
            continue;
        expect_eq(slot->session->phase != SESSION_OPEN, represents(&record, slot->session));
        if (slot->session->phase == SESSION_OPEN)
            continue;
        commit_reports();
        expect_eq(n_listed, n_before, "G5: the end was reported while a session was open");
        close_slot(slot);
    }
}

static void expect_one_record_for_each_key(const struct slot slots[SLOTS])
{
    bool is_needed[SLOTS] = {false};
    commit_reports();
    expect_leq(n_listed, SLOTS);
    for (const struct slot *slot = slots; slot < slots + SLOTS; slot++) {
        uint32_t n = 0;
        for (uint32_t i = 0; i < n_listed && slot->is_old; i++) {
            n += represents(&listed[i], slot->session);
            is_needed[i] |= represents(&listed[i], slot->session);
        }
        expect_eq(n, slot->is_old);
    }
    for (uint32_t i = 0; i < n_listed; i++)
        expect(is_needed[i], "a record has no session");
    expect_eq(sessions.n_unlisted, 0);
    expect_eq(sessions.n_recorded, n_listed);
}

Test(guard_records, G9_random_sessions_have_one_record_for_each_grant_and_description)
{
    struct prng prng = {unit_seed()};
    struct slot slots[SLOTS] = {0};
    for (int64_t step = 1; step <= STEPS; step++) {
        struct slot *slot = &slots[prng_below(&prng, SLOTS)];
        const uint8_t grant = (uint8_t)prng_below(&prng, 3);
        const uint64_t choice = prng_below(&prng, 100), signer = prng_below(&prng, 3);
        if (slot->session == NULL) {
            slot->session = begin_under("user:dev1", grant, choice % 2 == 0 ? "reports" : "wiki", signer);
        } else if (choice < 60) {
            session_record_join(&sessions, slot->session);
            slot->is_old = true;
        } else if (choice < 85) {
            close_slot(slot);
        } else if (choice < 93) {
            const struct session_end end = {.reason = "COMPLETED", .detail = "", .revision = 1, .moves = signer != 0};
            guard_sessions_end_grant(&sessions, make_grant(grant), &end, &(struct session_time){step * 60000000, 1});
            close_terminated(slots);
        } else if (choice < 95) {
            n_listed = 0; /* The cluster removes the sessions of an earlier instance. */
            session_reports_resend_starts(&sessions);
        } else if (n_listed > 0) {
            terminate_record(slots, listed[prng_below(&prng, n_listed)]);
        }
        expect_one_record_for_each_key(slots);
    }
}

Test(guard_records, G8_sessions_beyond_a_share_are_counted_until_it_has_capacity)
{
    struct lapse_guard_session *first = NULL, *last = NULL;
    for (uint32_t i = 0; i <= LIMIT_GUARD_SUBJECT_RECORDS; i++) {
        char description[16];
        (void)snprintf(description, sizeof description, "page %u", i);
        last = begin_under("user:dev1", 0, description, 0);
        first = first == NULL ? last : first;
        session_record_join(&sessions, last);
    }
    session_record_join(&sessions, begin_under("user:dev1", 0, "page 1", 0));
    session_record_join(&sessions, begin_under("user:dev2", 1, "page 1", 0));
    commit_reports();
    expect(n_listed == LIMIT_GUARD_SUBJECT_RECORDS + 1 && sessions.n_unlisted == 1 && sessions.overload == NULL);
    guard_sessions_remove(&sessions, first, NULL, 2);
    session_record_join(&sessions, last);
    commit_reports();
    expect(n_listed == LIMIT_GUARD_SUBJECT_RECORDS + 1 && sessions.n_unlisted == 0);
}
