/* lapse_guard_check, the hot path of every access.
 *
 *   clock --> view --> is the guard DECIDING? --> is anything locked? --> cache --> grant_allows --> decision
 *
 * The clock is read before the view. If the machine is suspended between the two, that check uses the old time and may
 * permit access as before. Every check that starts after the resume reads the new time and denies. A permitted check
 * writes only this thread's counter and the grant's use count (guard_tally.h). With a token, the grant is looked up
 * first, because it identifies the subject, which may be locked. */
#include "base/check.h"
#include "client/lib/guard/guard_thread.h"
#include "client/lib/guard/view/guard_refusals.h"
#include "client/lib/guard/view/guard_view.h"
#include "client/lib/reserved.h"

const char *lapse_guard_state_name(enum lapse_guard_state state)
{
    static const char *const names[] = {"UNKNOWN", "STARTING", "DECIDING", "STALE", "FENCED", "FAILED"};
    return (unsigned)state < ARRAY_LEN(names) ? names[state] : names[0];
}

enum lapse_guard_state guard_view_state(const struct guard_view *view, int64_t now_us)
{
    if (view->process != guard_process())
        /* The lease belongs to the parent process. A forked child receives no revocations. */
        return LAPSE_GUARD_FAILED;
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
    /* A point that was locked while it was disconnected detects the lock only when the cluster denies its
     * registration. */
    if (state == LAPSE_GUARD_FENCED || (state == LAPSE_GUARD_FAILED && view->is_denied))
        return lapse_guard_state_name(state);
    /* Inherited sessions may continue for the rest of the predecessor's lease. */
    const bool is_taking_over = view->inherited_until_us != 0 && state == LAPSE_GUARD_STARTING;
    const bool requires_lease = view->settings->max_stale_ms == 0 && !is_taking_over;
    return requires_lease || now_us >= guard_view_sessions_until_us(view) ? "STALE" : NULL;
}

bool guard_canonicalize_query(const struct guard_view *view, const struct lapse_guard_query *query,
                              struct guard_canonical_query *normalized)
{
    struct slice local_domains =
        view->domains == NULL ? (struct slice){0} : slice_of(view->domains->text, view->domains->len);
    struct grant_query *canonical = &normalized->query;
    *canonical = (struct grant_query){.resource = slice_str(query->resource),
                                      .action = slice_str(query->action),
                                      .certificate_sha256 =
                                          slice_of(query->certificate_sha256.data, query->certificate_sha256.len),
                                      .address = slice_str(query->address),
                                      .token_sha256 = slice_of(query->token_sha256.data, query->token_sha256.len),
                                      .key = slice_of(query->key_sha256.data, query->key_sha256.len)};
    return lapse_is_ok(principal_canonical(slice_str(query->subject), local_domains, "subject", normalized->subject,
                                           &canonical->subject, NULL)) &&
           lapse_is_ok(principal_canonical(slice_str(query->spiffe_id), local_domains, "spiffe_id",
                                           normalized->spiffe_id, &canonical->spiffe_id, NULL));
}

static void permit_access(const struct guard_view *view, const struct guard_entry *entry, int64_t now_us,
                          int64_t time_ms, struct lapse_guard_decision *decision)
{
    decision->permit = true;
    decision->verdict = "ALLOWS";
    decision->deadline_ms = entry->deadline_ms;
    /* The decision is valid until the grant's deadline or the lease's expiry, whichever is first. */
    int64_t lease_left_ms = guard_state_valid_for_ms(&view->state, now_us), left = entry->deadline_ms - time_ms;
    decision->valid_for_ms = lease_left_ms < left ? lease_left_ms : left;
}

static void apply_match(const struct guard_view *view, const struct guard_match *match, int64_t now_us, int64_t time_ms,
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
        permit_access(view, entry, now_us, time_ms, decision);
}

bool guard_is_locked(const struct guard_view *view, const struct grant_query *query)
{
    return view->locks != NULL && guard_lock_set_denies(view->locks, query);
}

/* Returns whether the scope covers `resource`. The guard never receives grants for other resources. */
static bool is_in_scope(const struct guard_settings *settings, struct slice resource)
{
    for (size_t i = 0; i < settings->n_scope; i++)
        if (resource_covers(slice_str(settings->scope[i]), resource))
            return true;
    return false;
}

/* Returns false if the guard's state is not DECIDING, or if the query has an invalid name, certificate or member. */
static bool begin_decision(const struct guard_view *view, const struct lapse_guard_query *query, int64_t now_us,
                           struct guard_canonical_query *normalized, struct lapse_guard_decision *decision)
{
    enum lapse_guard_state state = guard_view_state(view, now_us);
    decision->permit = false;
    decision->grant[0] = decision->subject[0] = '\0';
    decision->epoch = view->state.epoch;
    decision->revision = view->state.revision;
    decision->staleness_ms = guard_state_staleness_ms(&view->state, now_us);
    decision->valid_for_ms = decision->deadline_ms = 0;
    memset(decision->reserved, 0, sizeof decision->reserved);
    decision->verdict = lapse_guard_state_name(state);
    if (state == LAPSE_GUARD_DECIDING)
        decision->verdict = "BAD_VALUE";
    /* Convert the query even if the guard is not DECIDING, so that the denial can be attributed to its subject. */
    if (!guard_canonicalize_query(view, query, normalized) || state != LAPSE_GUARD_DECIDING ||
        HAS_UNKNOWN_MEMBER(query))
        return false;
    if (!guard_is_signer_removed(&view->members, query->login_signer))
        return true;
    decision->verdict = "SIGNER_REMOVED";
    return false;
}

/* Decides an `identity_only` query. `entry` is the token's entry, or NULL without a token, in which case any subject
 * passes. */
static const struct guard_entry *decide_identity(const struct guard_view *view, const struct guard_entry *entry,
                                                 const struct grant_query *canonical, int64_t now_us,
                                                 struct lapse_guard_decision *decision)
{
    int64_t time_ms = guard_state_time_ms(&view->state, now_us);
    if (entry == NULL) {
        decision->permit = canonical->subject.len > 0;
        decision->verdict = decision->permit ? "ALLOWS" : "NO_SUBJECT";
        CHECK(slice_to_cstr(canonical->subject, decision->subject, sizeof decision->subject));
        return NULL;
    }
    enum grant_verdict verdict = guard_entry_identifies(entry, canonical, time_ms);
    memcpy(decision->grant, entry->id, sizeof decision->grant);
    decision->verdict = grant_verdict_name(verdict);
    if (verdict == GRANT_ALLOWS)
        permit_access(view, entry, now_us, time_ms, decision);
    return entry;
}

const struct guard_entry *guard_decide(const struct guard_view *view, const struct lapse_guard_query *query,
                                       int64_t now_us, struct guard_canonical_query *normalized,
                                       struct lapse_guard_decision *decision)
{
    struct grant_query *canonical = &normalized->query;
    struct guard_match match = {NULL, GRANT_NOT_ACTIVE};
    if (!begin_decision(view, query, now_us, normalized, decision))
        return NULL;
    int64_t time_ms = guard_state_time_ms(&view->state, now_us);
    bool by_token = canonical->token_sha256.len > 0;
    if (by_token) { /* The token's grant identifies the subject, which may be locked. */
        match = guard_cache_find_token(view->cache, canonical, time_ms);
        if (match.entry == NULL) {
            decision->verdict = "UNKNOWN_TOKEN";
            return NULL;
        }
        CHECK(slice_to_cstr(guard_entry_subject(match.entry), decision->subject, sizeof decision->subject));
    }
    if (guard_is_locked(view, canonical)) {
        decision->verdict = grant_verdict_name(GRANT_LOCKED);
        return NULL;
    }
    if (query->identity_only)
        return decide_identity(view, match.entry, canonical, now_us, decision);
    if (!by_token)
        match = guard_cache_find(view->cache, canonical, time_ms);
    if (match.entry != NULL)
        apply_match(view, &match, now_us, time_ms, decision);
    else
        decision->verdict = is_in_scope(view->settings, canonical->resource) ? "NO_GRANT" : "OUT_OF_SCOPE";
    if (decision->permit && !query->dry_run)
        guard_tally_count(view->tally, match.entry, time_ms);
    return match.entry;
}

/* Returns the entry of `grant`, or of its token if the query has one. Returns NULL if the grant is not cached or the
 * token belongs to another grant. */
static const struct guard_entry *find_named(const struct guard_view *view, struct grant_query *canonical,
                                            int64_t time_ms, struct grant_id grant)
{
    const struct guard_entry *entry = guard_cache_get(view->cache, grant);
    if (entry == NULL || canonical->token_sha256.len == 0)
        return entry;
    struct guard_match match = guard_cache_find_token(view->cache, canonical, time_ms);
    return match.entry != NULL && strcmp(match.entry->id, entry->id) == 0 ? match.entry : NULL;
}

/* The remaining uses are ignored, because the caller has already consumed a use. */
const struct guard_entry *guard_decide_under(const struct guard_view *view, const struct lapse_guard_query *query,
                                             struct grant_id grant, int64_t now_us,
                                             struct guard_canonical_query *normalized,
                                             struct lapse_guard_decision *decision)
{
    struct grant_query *canonical = &normalized->query;
    if (!begin_decision(view, query, now_us, normalized, decision))
        return NULL;
    int64_t time_ms = guard_state_time_ms(&view->state, now_us);
    const struct guard_entry *entry = find_named(view, canonical, time_ms, grant);
    decision->verdict = "NO_GRANT";
    if (entry == NULL)
        return NULL;
    enum grant_verdict verdict =
        guard_is_locked(view, canonical) ? GRANT_LOCKED : guard_entry_allows(entry, canonical, time_ms);
    memcpy(decision->grant, entry->id, sizeof decision->grant);
    decision->verdict = grant_verdict_name(verdict);
    if (verdict == GRANT_ALLOWS || verdict == GRANT_USED_UP) { /* grant_allows tests the uses last. */
        CHECK(slice_to_cstr(guard_entry_subject(entry), decision->subject, sizeof decision->subject));
        permit_access(view, entry, now_us, time_ms, decision);
    }
    return entry;
}

/* Threads beyond GUARD_THREAD_SLOTS share a slot, and may then lose each other's increments. */
void guard_count_decision(struct lapse_guard *guard, bool permit)
{
    struct guard_count *count = &guard->counts[guard_thread_slot()];
    _Atomic(uint64_t) *at = permit ? &count->permitted : &count->denied;
    atomic_store_explicit(at, atomic_load_explicit(at, memory_order_relaxed) + 1, memory_order_relaxed);
}

/* Records a denial under the subject of the decision or the query. A denial in a forked child is not recorded, because
 * a mutex may be locked permanently there. */
__attribute__((noinline)) /* Keep this code out of the path of permitted checks. */
static void
record_denial(struct lapse_guard *guard, const struct grant_query *canonical,
              const struct lapse_guard_decision *decision, const char *reason, bool is_observed)
{
    const struct guard_denial denial = {.subject = decision->subject[0] != '\0' ? slice_str(decision->subject)
                                                                                : canonical->subject,
                                        .resource = canonical->resource,
                                        .action = canonical->action,
                                        .reason = slice_str(reason),
                                        .grant = slice_str(decision->grant),
                                        .is_observed = is_observed};
    if (!guard_is_forked(guard))
        guard_refusals_count(guard->refusals, &denial, guard_now_us(guard));
}

void guard_record_denial(struct lapse_guard *guard, const struct lapse_guard_query *query,
                         const struct lapse_guard_decision *decision, const char *reason, bool is_observed)
{
    struct guard_canonical_query normalized;
    guard_read_begin();
    if (!guard_canonicalize_query(guard_view(guard), query, &normalized))
        normalized.query.subject = (struct slice){0};
    guard_read_end();
    record_denial(guard, &normalized.query, decision, reason, is_observed);
}

void guard_decided(struct lapse_guard *guard, const struct lapse_guard_query *query,
                   const struct lapse_guard_decision *decision)
{
    guard_count_decision(guard, decision->permit);
    if (!decision->permit && !guard->settings.records_denials)
        guard_record_denial(guard, query, decision, decision->verdict, false);
}

bool lapse_guard_check(struct lapse_guard *guard, const struct lapse_guard_query *query,
                       struct lapse_guard_decision *decision)
{
    int64_t now_us = guard_now_us(guard);
    struct guard_canonical_query normalized;
    guard_read_begin();
    (void)guard_decide(guard_view(guard), query, now_us, &normalized, decision);
    guard_read_end();
    guard_count_decision(guard, decision->permit);
    if (!decision->permit && !guard->settings.records_denials)
        record_denial(guard, &normalized.query, decision, decision->verdict, false);
    return decision->permit;
}

/* A session has only one presenter, so a third name beside another principal's certificate is denied. */
static enum guard_name_member classify_name(const struct guard_view *view, struct grant_query *query)
{
    const struct guard_entry *entry = guard_cache_find_token(view->cache, query, 0).entry;
    if (entry == NULL || slice_equal(query->subject, guard_entry_subject(entry)))
        return GUARD_NAME_IN_SUBJECT;
    if (slice_equal(query->subject, query->spiffe_id) || slice_equal(query->subject, query->requester))
        return GUARD_NAME_IS_COVERED;
    return query->spiffe_id.len == 0 && entry->spiffe_len == 0 ? GUARD_NAME_IN_SPIFFE_ID : GUARD_NAME_IN_SUBJECT;
}

enum guard_name_member guard_classify_name(struct lapse_guard *guard, const struct lapse_guard_query *query)
{
    struct guard_canonical_query normalized;
    enum guard_name_member member = GUARD_NAME_IN_SUBJECT;
    guard_read_begin();
    const struct guard_view *view = guard_view(guard);
    if (guard_canonicalize_query(view, query, &normalized))
        member = classify_name(view, &normalized.query);
    guard_read_end();
    return member;
}

void lapse_guard_requester(struct lapse_guard *guard, const struct lapse_guard_query *query, char requester[257])
{
    struct guard_canonical_query normalized;
    guard_read_begin();
    const struct guard_view *view = guard_view(guard);
    if (guard_canonicalize_query(view, query, &normalized) && query->token_sha256.len > 0)
        (void)guard_cache_find_token(view->cache, &normalized.query, 0);
    CHECK(slice_to_cstr(normalized.query.requester, requester, LIMIT_PRINCIPAL + 1));
    guard_read_end();
}
