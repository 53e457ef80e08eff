#include <stdlib.h>

#include "proto/grant/identifiers.h"
#include "proto/grant/terms.h"
#include "proto/grant/token.h"
#include "proto/model.h"
#include "store/lookup/extensions.h"
#include "store/snapshot/restore.h"
#include "store/state/subject_index.h"

static const char *check_strings(const struct grant *grant)
{
    bool is_valid = lapse_is_ok(terms_validate(grant, NULL)) &&
                    lapse_is_ok(principal_validate(grant->requester, "requester", NULL)) &&
                    lapse_is_ok(text_validate(grant->reason, LIMIT_REASON, "reason", NULL)) &&
                    grant->deadline_ms >= 0 && grant->not_before_ms >= 0 && grant->pending_until_ms >= 0;
    if (grant->ended_by.len > 0)
        is_valid = is_valid && lapse_is_ok(principal_validate(grant->ended_by, "ended_by", NULL));
    for (uint32_t i = 0; i < grant->n_approvals; i++)
        is_valid = is_valid && lapse_is_ok(principal_validate(grant->approvals[i].approver, "approver", NULL)) &&
                   lapse_is_ok(text_validate(grant->approvals[i].comment, LIMIT_REASON, "comment", NULL));
    return is_valid ? NULL : "a grant has an invalid string or time";
}

/* Checks that a policy rule can have produced these parameters. */
static const char *check_rule(const struct grant *grant)
{
    bool is_valid = lapse_is_ok(printable_validate(grant->rule, LIMIT_POLICY, "rule", NULL)) &&
                    grant->reviewers.len <= LIMIT_STEP_PATTERNS && grant->login_by.len <= LIMIT_STEP_PATTERNS &&
                    grant->token_rule <= TOKEN_RULE_BOUND && grant->delegation_depth <= LIMIT_GRANT_DEPTH &&
                    grant->review_within_ms <= LIMIT_REVIEW_MS_MAX && grant_approvals_needed(grant) <= LIMIT_APPROVALS;
    for (uint32_t i = 0; i < grant->n_steps; i++)
        is_valid = is_valid && grant->steps[i].count > 0 && grant->steps[i].count <= LIMIT_APPROVALS &&
                   grant->steps[i].approvers.len <= LIMIT_STEP_PATTERNS;
    is_valid = is_valid && (grant->responsible.len == 0) == (grant->responsible_by == RESPONSIBLE_BY_NONE) &&
               lapse_is_ok(stored_claims_validate(grant->claims, grant->n_claims, NULL));
    is_valid = is_valid && (grant->token_sha256.len == 0 || grant->activated_revision > 0);
    /* A break-glass grant never stays APPROVED to wait for a later start, because its review opens in the command that
     * approves it. */
    is_valid = is_valid && !(grant->break_glass && grant->state == GRANT_APPROVED);
    return is_valid ? NULL : "a grant has invalid rule settings";
}

/* Each approval has its own revision, after that of the request. The last approval has the revision
 * `approved_revision`, unless the grant then waited for its subject's login. A grant's only approval is stored without
 * its revision if that equals `approved_revision`. */
static const char *check_approvals(struct grant *grant)
{
    uint64_t before = grant->requested_revision;
    int64_t before_ms = grant->requested_ms;
    uint32_t n = grant->n_approvals;
    bool approved = grant->approved_revision > 0;
    bool is_valid = !approved || n == grant_approvals_needed(grant);
    if (n == 1 && approved) {
        is_valid = is_valid && grant->approvals[0].revision != grant->approved_revision;
        if (grant->approvals[0].revision == 0)
            grant->approvals[0].revision = grant->approved_revision;
    }
    for (uint32_t i = 0; i < n; i++) {
        const struct grant_approval *approval = &grant->approvals[i];
        is_valid = is_valid && approval->revision > before && approval->revision <= grant->revision &&
                   approval->time_ms >= before_ms;
        before = approval->revision;
        before_ms = approval->time_ms;
    }
    is_valid = is_valid && n <= grant_approvals_needed(grant) && (!approved || before <= grant->approved_revision);
    grant->approved_ms = approved ? before_ms : 0;
    return is_valid ? NULL : "a grant has inconsistent approvals";
}

/* A grant has a requested duration if and only if an approval has a duration, which is always the shorter one. */
static const char *check_durations(const struct grant *grant)
{
    bool is_shortened = false, is_valid = grant->requested_duration_ms <= LIMIT_TIME_MS_MAX;
    for (uint32_t i = 0; i < grant->n_approvals; i++) {
        const int64_t duration_ms = grant->approvals[i].duration_ms;
        is_shortened = is_shortened || duration_ms != 0;
        is_valid = is_valid && (duration_ms == 0 || (duration_ms > 0 && duration_ms < grant->requested_duration_ms));
    }
    return is_valid && is_shortened == (grant->requested_duration_ms != 0) ? NULL
                                                                           : "a grant has inconsistent durations";
}

/* Checks that the grant has passed through the states that precede its current state, in order. */
static const char *check_steps(const struct grant *grant)
{
    bool approved = grant->approved_revision > 0, activated = grant->activated_revision > 0;
    bool ended = grant_state_is_ended(grant->state);
    bool is_valid = grant->requested_revision > 0 && grant->requested_revision <= grant->revision;
    is_valid = is_valid && (!approved || (grant->approved_revision > grant->requested_revision &&
                                          grant->approved_revision <= grant->revision && grant->deadline_ms > 0));
    is_valid = is_valid && (!activated || (approved && grant->activated_revision > grant->approved_revision &&
                                           grant->activated_revision <= grant->revision));
    is_valid = is_valid && (activated || grant->activated_ms == 0) && (ended || grant->end_recorded_ms == 0);
    is_valid = is_valid && (ended || (grant->ended_by.len == 0 && grant->reason.len == 0));
    is_valid = is_valid && (ended || approved == (grant->state != GRANT_PENDING));
    is_valid = is_valid && (ended || activated == (grant->state == GRANT_ACTIVE));
    is_valid = is_valid && (grant->max_uses == 0 || grant->uses <= grant->max_uses) && grant->uses <= LIMIT_USES_MAX;
    is_valid = is_valid && (grant->times_used > 0 || grant->uses > 0 ? activated : grant->last_use_ms == 0) &&
               grant->first_use_ms >= 0 && grant->first_use_ms <= grant->last_use_ms &&
               grant->last_use_ms <= LIMIT_TIME_MS_MAX;
    is_valid = is_valid && (grant->duration_ms > 0 || grant->deadline_ms > 0);
    is_valid = is_valid && grant_id_is_zero(grant->extends) == (grant->access_started_ms == 0) &&
               grant->access_started_ms <= grant->requested_ms;
    return is_valid ? NULL : "a grant has an inconsistent history";
}

static bool has_valid_bundle(const struct grant *grant)
{
    if (grant_id_is_zero(grant->bundle_id))
        return grant->bundle_size == 0;
    const uint32_t position = bundle_position(grant->bundle_id, grant->id);
    return grant->bundle_size > 1 && position < grant->bundle_size && !grant->break_glass &&
           grant_id_is_zero(grant->task_id) &&
           grant_id_compare(bundle_member_id(grant->bundle_id, position), grant->id) == 0;
}

static bool has_valid_token(const struct grant *grant)
{
    if (grant->token_until_ms == 0)
        return grant->token_login_key.len == 0 &&
               (grant->token_sha256.len == 0 || grant->token_sha256.len == TOKEN_HASH_BYTES);
    return grant->token_until_ms > 0 && grant->token_until_ms <= LIMIT_TIME_MS_MAX + LIMIT_LOGIN_MS_MAX &&
           grant->token_login_key.len == LOGIN_KEY_BYTES && grant->token_sha256.len == TOKEN_HASH_BYTES;
}

const char *snapshot_grant_decode(struct slice bytes, struct grant *grant)
{
    memset(grant, 0, sizeof *grant);
    if (!disk_grant_read(bytes, grant) || grant_id_is_zero(grant->id) || grant->state == 0 || !has_valid_token(grant) ||
        !has_valid_bundle(grant))
        return "invalid grant";
    const char *reason = check_strings(grant);
    if (reason == NULL)
        reason = check_rule(grant);
    if (reason == NULL)
        reason = check_approvals(grant);
    if (reason == NULL)
        reason = check_durations(grant);
    return reason != NULL ? reason : check_steps(grant);
}

void snapshot_grant_insert(struct store *store, const struct grant *grant)
{
    uint32_t slot = slot_acquire(store, grant->id);
    slot_set_terms(store, slot, grant, grant->requester);
    if (grant_state_is_ended(grant->state))
        slot_set_ending(store, slot, grant->ended_by, grant->reason);
    struct grant_record *record = record_edit(&store->records, slot);
    record->state = (uint8_t)grant->state;
    record->has_removed_child = grant->has_removed_child;
    record->has_removed_extension = grant->has_removed_extension;
    record->uses = grant->uses;
    record->times_used = grant->times_used;
    record->first_use_ms = u48_of((uint64_t)grant->first_use_ms);
    record->last_use_ms = u48_of((uint64_t)grant->last_use_ms);
    record->requested_ms = u48_of((uint64_t)grant->requested_ms);
    record->activated_ms = u48_of((uint64_t)grant->activated_ms);
    record->end_recorded_ms = u48_of((uint64_t)grant->end_recorded_ms);
    record->requested_revision = u48_of(grant->requested_revision);
    record->approved_revision = u48_of(grant->approved_revision);
    record->activated_revision = u48_of(grant->activated_revision);
    record->revision = u48_of(grant->revision);
    store->states[grant->state]++;
    requesters_add(store, slot);
    key_index_add(store, slot);
    if (!grant_state_is_ended(grant->state))
        slot_mark_live(store, slot, true);
    digest_add(&store->digest, digest_grant(record, store->strings.chunks));
    /* The numeric fields are subtracted from the digest and added again, because n_approvals is one of them. */
    bool only = grant->n_approvals == 1 && grant->approvals[0].revision == grant->approved_revision;
    digest_sub(&store->digest, digest_grant_numbers(store_record(store, slot)));
    for (uint32_t i = 0; i < grant->n_approvals; i++)
        approvals_add(store, slot, &grant->approvals[i], only);
    digest_add(&store->digest, digest_grant_numbers(store_record(store, slot)));
    if (grant->requested_duration_ms != 0)
        approvals_set_requested_duration(store, slot, grant->requested_duration_ms);
    if (grant->token_sha256.len > 0)
        extra_approvals_set_token(store, slot, grant->token_sha256, grant->token_login_key, grant->token_until_ms);
}

/* A request or an approval, with its revision. The indexes and the parent index must be rebuilt in their original
 * insertion order. */
struct step {
    uint64_t revision;
    uint32_t slot;
    uint32_t approval;
};

static int compare_steps(const void *a, const void *b)
{
    uint64_t x = ((const struct step *)a)->revision, y = ((const struct step *)b)->revision;
    return x < y ? -1 : x > y;
}

static uint32_t sort_requests(const struct store *store, struct step *steps)
{
    uint32_t n = 0;
    for (uint32_t slot = 1; slot < store->records.n_items; slot++)
        if (store_requested_revision(store, slot) > 0)
            steps[n++] = (struct step){.revision = store_requested_revision(store, slot), .slot = slot};
    if (n > 0)
        qsort(steps, n, sizeof steps[0], compare_steps);
    return n;
}

static uint32_t count_approvals(const struct store *store)
{
    uint32_t n = 0;
    for (uint32_t slot = 1; slot < store->records.n_items; slot++)
        n += store_record(store, slot)->n_approvals;
    return n;
}

static void link_approvals(struct store *store)
{
    uint32_t n = 0;
    struct step *steps = mem_alloc(count_approvals(store) * sizeof *steps);
    for (uint32_t slot = 1; slot < store->records.n_items; slot++)
        for (uint32_t i = 0; i < store_record(store, slot)->n_approvals; i++)
            steps[n++] = (struct step){u48_get(approval_at(store, slot, i).revision), slot, i};
    if (n > 0)
        qsort(steps, n, sizeof steps[0], compare_steps);
    for (uint32_t i = 0; i < n; i++)
        index_add_approval(store, steps[i].slot, steps[i].approval);
    free(steps);
}

/* The parent must exist, be older, and be within the depth limit, which rules out cycles and unbounded chains. An
 * extended grant must be older, or have been removed. */
static const char *link_parent(struct store *store, uint32_t slot)
{
    struct grant terms;
    slot_read_shared(store, slot, &terms);
    uint32_t extended = grant_id_is_zero(terms.extends) ? 0 : slot_find(store, terms.extends);
    if (extended != 0 && store_requested_revision(store, extended) >= store_requested_revision(store, slot))
        return "an extension is older than the grant that it extends";
    extension_link(store, terms.extends, slot);
    if (!grant_id_is_zero(terms.task_id) && !grant_state_is_ended((enum grant_state)store_record(store, slot)->state)) {
        if (task_grants_live(store, terms.task_id, NULL) == LIMIT_TASK_GRANTS)
            return "a task has too many grants";
        task_grants_add(store, terms.task_id, slot);
    }
    if (grant_id_is_zero(terms.parent))
        return NULL;
    uint32_t parent = slot_find(store, terms.parent), depth = 1;
    if (parent == 0)
        return "a grant refers to a missing parent";
    if (store_requested_revision(store, parent) >= store_requested_revision(store, slot))
        return "a grant is older than its parent";
    for (uint32_t above = parent; above != 0; above = parent_index_parent(store, above))
        depth++;
    if (depth > LIMIT_GRANT_DEPTH)
        return "a grant has too many ancestors";
    parent_index_adopt(store, parent, slot);
    return NULL;
}

static const char *link_all(struct store *store, struct step *steps)
{
    uint32_t n = sort_requests(store, steps);
    for (uint32_t i = 0; i < n; i++) {
        if (i > 0 && steps[i].revision == steps[i - 1].revision)
            return "two grants have the same revision";
        for (int kind = 0; kind < INDEX_APPROVER; kind++)
            index_add(store, steps[i].slot, (enum index_kind)kind);
        const char *reason = link_parent(store, steps[i].slot);
        if (reason != NULL)
            return reason;
        subject_index_add(store, steps[i].slot);
    }
    link_approvals(store);
    for (uint32_t slot = 1; slot < store->records.n_items; slot++)
        timers_arm(store, slot);
    return NULL;
}

const char *snapshot_grants_link(struct store *store)
{
    struct step *steps = mem_alloc(store->records.n_items * sizeof *steps);
    const char *reason = link_all(store, steps);
    free(steps);
    return reason;
}
