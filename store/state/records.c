#include "store/state/records.h"

#include "base/check.h"
#include "proto/model.h"
#include "store/limits.h"
#include "store/memory/pair.h"
#include "store/state/extra_approvals.h"

int64_t pending_until_ms(const struct grant *terms, int64_t requested_ms)
{
    int64_t until = terms->pending_until_ms > 0 ? terms->pending_until_ms : requested_ms + LIMIT_PENDING_MS_DEFAULT;
    return grant_deadline_is_fixed(terms) && terms->deadline_ms < until ? terms->deadline_ms : until;
}

/* A grant's approval time is that of its last approval or, if it needs none, that of its request. */
static void read_approvals(const struct grant_record *record, const struct extra_approvals *extra,
                           uint8_t *const *chunks, struct grant *grant)
{
    int64_t last_ms = (int64_t)u48_get(record->requested_ms);
    grant->n_approvals = record->n_approvals;
    for (uint32_t i = 0; i < record->n_approvals; i++) {
        struct approval approval = approval_of(record, extra, i);
        last_ms = (int64_t)u48_get(approval.time_ms);
        grant->approvals[i] = (struct grant_approval){.approver = string_at(chunks, approval.approver),
                                                      .time_ms = last_ms,
                                                      .comment = string_at(chunks, approval.comment),
                                                      .revision = u48_get(approval.revision)};
    }
    approvals_read_durations(extra, grant);
    grant->approved_revision = u48_get(record->approved_revision);
    grant->approved_ms = grant->approved_revision == 0 ? 0 : last_ms;
}

static int64_t earlier_time(uint64_t recorded_ms, int64_t limit_ms)
{
    return (int64_t)recorded_ms < limit_ms ? (int64_t)recorded_ms : limit_ms;
}

/* A cluster that was down records overdue transitions late. The reported times are clamped, because no access starts or
 * ends after its deadline, and no request stays pending beyond its timeout. */
static void read_steps(const struct grant_record *record, struct grant *grant)
{
    bool ended = grant_state_is_ended(grant->state), decided = grant->approved_revision > 0;
    grant->activated_ms = earlier_time(u48_get(record->activated_ms), grant->deadline_ms);
    grant->end_recorded_ms = (int64_t)u48_get(record->end_recorded_ms);
    grant->ended_ms =
        earlier_time(u48_get(record->end_recorded_ms), decided ? grant->deadline_ms : grant->pending_until_ms);
    grant->requested_revision = u48_get(record->requested_revision);
    grant->activated_revision = u48_get(record->activated_revision);
    grant->revision = u48_get(record->revision);
    /* A grant has no events after its final one. */
    grant->ended_revision = ended ? grant->revision : 0;
}

void record_read(const struct grant_record *record, const struct extra_approvals *extra, uint8_t *const *chunks,
                 struct grant *grant)
{
    /* Arrays keep stale entries beyond their counts. Clearing those entries would cost more than the rest of this
     * function. */
    terms_clear(grant);
    bool read = terms_read(string_at(chunks, record->shared), grant);
    CHECK(read);
    grant->id = record->id;
    grant->state = (enum grant_state)record->state;
    grant->subject = string_at(chunks, record->subject);
    grant->resource = string_at(chunks, record->resource);
    grant->requester = string_at(chunks, record->requester);
    grant->ticket = string_at(chunks, record->ticket);
    grant->policy = string_at(chunks, record->policy);
    pair_split(string_at(chunks, record->justification_and_task), &grant->justification, &grant->task);
    pair_split(string_at(chunks, record->ending), &grant->ended_by, &grant->reason);
    grant->has_removed_child = record->has_removed_child;
    grant->has_removed_extension = record->has_removed_extension;
    grant->uses = record->uses;
    grant->times_used = record->times_used;
    grant->first_use_ms = (int64_t)u48_get(record->first_use_ms);
    grant->last_use_ms = (int64_t)u48_get(record->last_use_ms);
    grant->deadline_ms = (int64_t)u48_get(record->deadline_ms);
    grant->requested_ms = (int64_t)u48_get(record->requested_ms);
    grant->pending_until_ms = pending_until_ms(grant, grant->requested_ms);
    read_approvals(record, extra, chunks, grant);
    read_steps(record, grant);
    extra_approvals_read_token(extra, grant);
}
