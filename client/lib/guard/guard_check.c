/* lapse_guard_check: the path that every access takes.
 *
 *   clock --> view --> may it decide? --> is it locked? --> cache --> grant_allows --> decision
 *
 * The clock is read before the view, so a machine that sleeps in between wakes up with an old time and a permission of
 * before; what begins after waking reads the new time and denies. Nothing is written but a counter of this thread's
 * own, and the count of the grant's use (guard_tally.h). With a token the grant is found first: it says whose it is, and that subject may be locked. */
#include "base/check.h"
#include "client/lib/guard/guard_internal.h"

const char *lapse_guard_state_name(enum lapse_guard_state state)
{
    static const char *const names[] = {"UNKNOWN", "STARTING", "DECIDING", "STALE", "FENCED", "FAILED"};
    return (unsigned)state < ARRAY_LEN(names) ? names[state] : names[0];
}

enum lapse_guard_state guard_view_state(const struct guard_view *view, int64_t now_us)
{
    if (view->process != guard_process())
        return LAPSE_GUARD_FAILED; /* a promise is its parent's: nobody tells this process of revocations */
    switch (guard_state_phase(&view->state, now_us)) {
    case GUARD_DECIDING:
        return LAPSE_GUARD_DECIDING;
    case GUARD_FENCED:
        return LAPSE_GUARD_FENCED;
    case GUARD_STALE:
        return view->failed ? LAPSE_GUARD_FAILED : LAPSE_GUARD_STALE;
    default:
        return view->failed ? LAPSE_GUARD_FAILED : LAPSE_GUARD_STARTING;
    }
}

const char *guard_view_end_reason(const struct guard_view *view, int64_t now_us)
{
    const enum lapse_guard_state state = guard_view_state(view, now_us);
    if (state == LAPSE_GUARD_DECIDING)
        return NULL;
    /* A point that was locked during its absence learns of the lock only through the denial of its registration. */
    if (state == LAPSE_GUARD_FENCED || (state == LAPSE_GUARD_FAILED && view->is_denied))
        return lapse_guard_state_name(state);
    return view->settings->max_stale_ms == 0 || now_us >= guard_view_sessions_until_us(view) ? "STALE" : NULL;
}

bool guard_question_of(const struct guard_view *view, const struct lapse_guard_query *query,
                       struct guard_question *question)
{
    struct slice own = view->domains == NULL ? (struct slice){0} : slice_of(view->domains->text, view->domains->len);
    struct grant_query *asked = &question->query;
    *asked = (struct grant_query){.resource = slice_str(query->resource),
                                  .action = slice_str(query->action),
                                  .certificate_sha256 =
                                      slice_of(query->certificate_sha256.data, query->certificate_sha256.len),
                                  .address = slice_str(query->address),
                                  .token_sha256 = slice_of(query->token_sha256.data, query->token_sha256.len),
                                  .key = slice_of(query->key_sha256.data, query->key_sha256.len)};
    return lapse_is_ok(principal_canonical(slice_str(query->subject), own, "subject", question->subject,
                                           &asked->subject, NULL)) &&
           lapse_is_ok(principal_canonical(slice_str(query->spiffe_id), own, "spiffe_id", question->spiffe_id,
                                           &asked->spiffe_id, NULL));
}

static void permit(const struct guard_view *view, const struct guard_entry *entry, int64_t now_us, int64_t time_ms,
                   struct lapse_guard_decision *decision)
{
    decision->permit = true;
    decision->verdict = "ALLOWS";
    /* A permission holds until the grant's deadline or the promise's end, whichever is first. */
    int64_t promised = guard_state_valid_for_ms(&view->state, now_us), left = entry->deadline_ms - time_ms;
    decision->valid_for_ms = promised < left ? promised : left;
}

static void judge(const struct guard_view *view, const struct guard_match *match, int64_t now_us, int64_t time_ms,
                  struct lapse_guard_decision *decision)
{
    const struct guard_entry *entry = match->entry;
    memcpy(decision->grant, entry->id, sizeof decision->grant);
    CHECK(slice_to_cstr(guard_entry_subject(entry), decision->subject, sizeof decision->subject));
    if (match->verdict != GRANT_ALLOWS)
        decision->verdict = grant_verdict_name(match->verdict);
    else if (entry->max_uses > 0)
        decision->verdict = "USE_REQUIRED";
    else
        permit(view, entry, now_us, time_ms, decision);
}

bool guard_is_locked(const struct guard_view *view, const struct grant_query *query)
{
    return view->locks != NULL && guard_lock_set_denies(view->locks, query);
}

/* Grants for anything else never come here, whatever there are. */
static bool is_in_scope(const struct guard_settings *settings, struct slice resource)
{
    for (size_t i = 0; i < settings->n_scope; i++)
        if (resource_covers(slice_str(settings->scope[i]), resource))
            return true;
    return false;
}

/* Returns false if the guard does not decide, or if the query has an invalid name or certificate. */
static bool begin(const struct guard_view *view, const struct lapse_guard_query *query, int64_t now_us,
                  struct guard_question *question, struct lapse_guard_decision *decision)
{
    enum lapse_guard_state state = guard_view_state(view, now_us);
    decision->permit = false;
    decision->grant[0] = decision->subject[0] = '\0';
    decision->epoch = view->state.epoch;
    decision->revision = view->state.revision;
    decision->staleness_ms = guard_state_staleness_ms(&view->state, now_us);
    decision->valid_for_ms = 0;
    decision->verdict = lapse_guard_state_name(state);
    if (state == LAPSE_GUARD_DECIDING)
        decision->verdict = "BAD_VALUE";
    /* Also where nothing is decided: the refusal is somebody's. */
    if (!guard_question_of(view, query, question) || state != LAPSE_GUARD_DECIDING)
        return false;
    if (!guard_is_signer_removed(&view->members, query->login_signer))
        return true;
    decision->verdict = "SIGNER_REMOVED";
    return false;
}

/* `entry`: the token's; NULL: there is no token, and nothing is left to ask. */
static const struct guard_entry *identify(const struct guard_view *view, const struct guard_entry *entry,
                                          const struct grant_query *asked, int64_t now_us,
                                          struct lapse_guard_decision *decision)
{
    int64_t time_ms = guard_state_time_ms(&view->state, now_us);
    if (entry == NULL) {
        decision->permit = asked->subject.len > 0;
        decision->verdict = decision->permit ? "ALLOWS" : "NO_SUBJECT";
        CHECK(slice_to_cstr(asked->subject, decision->subject, sizeof decision->subject));
        return NULL;
    }
    enum grant_verdict verdict = guard_entry_identifies(entry, asked, time_ms);
    memcpy(decision->grant, entry->id, sizeof decision->grant);
    decision->verdict = grant_verdict_name(verdict);
    if (verdict == GRANT_ALLOWS)
        permit(view, entry, now_us, time_ms, decision);
    return entry;
}

const struct guard_entry *guard_decide(const struct guard_view *view, const struct lapse_guard_query *query,
                                       int64_t now_us, struct guard_question *question,
                                       struct lapse_guard_decision *decision)
{
    struct grant_query *asked = &question->query;
    struct guard_match match = {NULL, GRANT_NOT_ACTIVE};
    if (!begin(view, query, now_us, question, decision))
        return NULL;
    int64_t time_ms = guard_state_time_ms(&view->state, now_us);
    bool by_token = asked->token_sha256.len > 0;
    if (by_token) { /* the grant says whose token it is, and that subject may be locked */
        match = guard_cache_find_token(view->cache, asked, time_ms);
        if (match.entry == NULL) {
            decision->verdict = "UNKNOWN_TOKEN";
            return NULL;
        }
        CHECK(slice_to_cstr(guard_entry_subject(match.entry), decision->subject, sizeof decision->subject));
    }
    if (guard_is_locked(view, asked)) {
        decision->verdict = grant_verdict_name(GRANT_LOCKED);
        return NULL;
    }
    if (query->identity_only)
        return identify(view, match.entry, asked, now_us, decision);
    if (!by_token)
        match = guard_cache_find(view->cache, asked, time_ms);
    if (match.entry != NULL)
        judge(view, &match, now_us, time_ms, decision);
    else
        decision->verdict = is_in_scope(view->settings, asked->resource) ? "NO_GRANT" : "OUT_OF_SCOPE";
    if (decision->permit && !query->dry_run)
        guard_tally_count(view->tally, match.entry, time_ms);
    return match.entry;
}

/* The entry of that grant; with a token only if it is this grant's. */
static const struct guard_entry *find_named(const struct guard_view *view, struct grant_query *asked, int64_t time_ms,
                                            struct grant_id grant)
{
    const struct guard_entry *entry = guard_cache_get(view->cache, grant);
    if (entry == NULL || asked->token_sha256.len == 0)
        return entry;
    struct guard_match match = guard_cache_find_token(view->cache, asked, time_ms);
    return match.entry != NULL && strcmp(match.entry->id, entry->id) == 0 ? entry : NULL;
}

/* Its uses aren't looked at: one was spent before. */
const struct guard_entry *guard_decide_under(const struct guard_view *view, const struct lapse_guard_query *query,
                                             struct grant_id grant, int64_t now_us, struct guard_question *question,
                                             struct lapse_guard_decision *decision)
{
    struct grant_query *asked = &question->query;
    if (!begin(view, query, now_us, question, decision))
        return NULL;
    int64_t time_ms = guard_state_time_ms(&view->state, now_us);
    const struct guard_entry *entry = find_named(view, asked, time_ms, grant);
    decision->verdict = "NO_GRANT";
    if (entry == NULL)
        return NULL;
    enum grant_verdict verdict =
        guard_is_locked(view, asked) ? GRANT_LOCKED : guard_entry_allows(entry, asked, time_ms);
    memcpy(decision->grant, entry->id, sizeof decision->grant);
    decision->verdict = grant_verdict_name(verdict);
    if (verdict == GRANT_ALLOWS || verdict == GRANT_USED_UP) /* which is tested last */
        permit(view, entry, now_us, time_ms, decision);
    return entry;
}

/* Threads beyond GUARD_PLACES share a place, and may then lose a count of each other's. */
void guard_count_decision(struct lapse_guard *guard, bool permit)
{
    struct guard_count *count = &guard->counts[guard_place()];
    _Atomic(uint64_t) *at = permit ? &count->permitted : &count->denied;
    atomic_store_explicit(at, atomic_load_explicit(at, memory_order_relaxed) + 1, memory_order_relaxed);
}

/* A token's grant says who it is; who shows an unknown one is nobody. In a forked child a lock may be held for good. */
__attribute__((noinline)) /* a permission pays nothing for it */
static void
keep_refusal(struct lapse_guard *guard, const struct guard_question *question, int64_t now_us,
             const struct lapse_guard_decision *decision)
{
    struct grant_query asked = question->query;
    if (decision->subject[0] != '\0')
        asked.subject = slice_str(decision->subject);
    if (asked.subject.len > 0 && !guard_is_forked(guard))
        guard_refusals_count(guard->refusals, &asked, decision, now_us);
}

void guard_decided(struct lapse_guard *guard, const struct lapse_guard_query *query,
                   const struct lapse_guard_decision *decision)
{
    struct guard_question question;
    guard_count_decision(guard, decision->permit);
    if (decision->permit)
        return;
    guard_read_begin();
    bool is_named = guard_question_of(guard_view(guard), query, &question);
    guard_read_end();
    if (is_named)
        keep_refusal(guard, &question, guard_now_us(guard), decision);
}

bool lapse_guard_check(struct lapse_guard *guard, const struct lapse_guard_query *query,
                       struct lapse_guard_decision *decision)
{
    int64_t now_us = guard_now_us(guard);
    struct guard_question question;
    guard_read_begin();
    (void)guard_decide(guard_view(guard), query, now_us, &question, decision);
    guard_read_end();
    guard_count_decision(guard, decision->permit);
    if (!decision->permit)
        keep_refusal(guard, &question, now_us, decision);
    return decision->permit;
}

void lapse_guard_requester(struct lapse_guard *guard, const struct lapse_guard_query *query, char requester[257])
{
    struct guard_question question;
    guard_read_begin();
    const struct guard_view *view = guard_view(guard);
    if (guard_question_of(view, query, &question) && query->token_sha256.len > 0)
        (void)guard_cache_find_token(view->cache, &question.query, 0);
    CHECK(slice_to_cstr(question.query.requester, requester, LIMIT_PRINCIPAL + 1));
    guard_read_end();
}
