/* In this file, a "denial" is a stored grant that a principal other than its subject has denied or revoked.
 *
 * The decision depends on the requested access and on the principals involved. It does not depend on how the request
 * arrives, or on the token, task, parent or policy that it names, because the AI agent chooses these. */
#include "store/tasks/earlier_denials.h"

#include "base/minmax.h"
#include "proto/grant/prospect.h"
#include "store/lookup/account_lookup.h"
#include "store/lookup/bulk_revocation_match.h"
#include "store/state/level_raised.h"
#include "store/state/subject_index.h"
#include "store/tasks/tasks.h"

struct denial_search {
    const struct apply *apply;
    const struct grant *terms;
    bool has_task;          /* The request begins or joins a task. */
    bool is_workload_task;  /* The request belongs to the task of a workload. */
    bool is_agent_request;  /* concerns_ai_agent() is true for the request itself. */
    struct slice initiator; /* The principal that started the request's task, or the caller if there is no task. */
    /* The revisions at which the request's task started, and at which an approver approved it. Each is 0 if it is
     * unknown. `started_revision` is UINT64_MAX unless the request joins an existing task. */
    uint64_t started_revision, task_approved_revision;
    uint64_t denied_revision, approved_revision; /* The latest denial that applies, and the latest approval. */
    uint32_t n_examined;
};

/* Returns the revision at which an approver approved the grant, or 0 if it needed no other principal's approval. */
static uint64_t get_approval_revision(const struct grant *grant)
{
    return grant->n_approvals > 0 && !grant->self_approval ? grant->approved_revision : 0;
}

/* Returns true if the grant is a denial. A grant that a bulk revocation has not processed yet gets that revocation's
 * principal and the current revision. */
static bool read_denial(const struct store *store, uint32_t slot, struct grant *grant)
{
    for (; slot != 0 && !grant_state_is_ended(grant->state); slot = parent_index_parent(store, slot)) {
        const uint32_t position = bulk_revocations_find_covering(store, slot);
        if (position == store->bulk_revocations.n)
            continue;
        grant->state = GRANT_REVOKED;
        grant->ended_by = store_string(store, store->bulk_revocations.entries[position].by);
        grant->ended_revision = store->revision;
    }
    return (grant->state == GRANT_DENIED || grant->state == GRANT_REVOKED) && grant->ended_by.len > 0 &&
           !slice_equal(grant->ended_by, grant->subject);
}

/* Returns true if the revocation was part of a task's normal work, or concerned only another task. */
static bool is_confined_to_task(const struct denial_search *search, const struct grant *denial)
{
    struct task task;
    if (!tasks_find(search->apply->store, denial->task_id, &task))
        return false;
    const bool ended_with_task = task.barrier_id != 0 && denial->ended_revision >= task.barrier_id;
    if (slice_equal(denial->ended_by, task.agent) || (ended_with_task && task.state == TASK_COMPLETED))
        return true;
    /* The revocation of a whole task does not affect the tasks that were already running. */
    return task.state == TASK_REVOKED && (ended_with_task || denial->task_root) &&
           search->started_revision < denial->ended_revision;
}

/* Returns true if a principal that may reverse the denial has sent the request, or has started or approved the
 * request's task after the denial. */
static bool is_reversed(const struct denial_search *search, const struct grant *denial)
{
    const bool may_restart = slice_equal(search->initiator, denial->ended_by) ||
                             (principal_is_person(search->initiator) &&
                              !accounts_same(search->apply->store, search->initiator, denial->subject));
    return slice_equal(search->apply->command->principal, denial->ended_by) ||
           (may_restart && search->started_revision > denial->ended_revision) ||
           search->task_approved_revision > denial->ended_revision;
}

/* Returns true if the grant concerns an AI agent: it covers MCP tools, or it or the request is part of a workload's
 * task. */
static bool concerns_ai_agent(const struct denial_search *search, const struct grant *grant)
{
    return search->is_workload_task || resource_overlaps(slice_str(PRESENTER_RESOURCES), grant->resource) ||
           (!grant_id_is_zero(grant->task_id) && !principal_is_person(grant->subject));
}

/* Returns true if the grant and the request both have the same caller and subject and no task, and the grant needed no
 * approver. Unless it dates from feature level 1, the grant has then passed this check, so no denial from before its
 * request applies to the access that it covers. */
static bool has_passed_same_check(const struct denial_search *search, const struct grant *grant)
{
    return grant->automatic && !search->has_task && grant_id_is_zero(grant->task_id) && grant->requested_via.len == 0 &&
           slice_equal(grant->requester, search->apply->command->principal) &&
           slice_equal(grant->subject, search->terms->subject) &&
           grant->requested_revision > store_level_raised_revision(search->apply->store);
}

static bool examine_grant(struct subject_search *index_search, uint32_t slot)
{
    struct denial_search *search = index_search->arg;
    const struct grant *terms = search->terms;
    struct grant grant;
    uint32_t n_shared = 0;
    slot_read(search->apply->store, slot, &grant);
    for (uint32_t i = 0; i < grant.n_actions; i++)
        for (uint32_t j = 0; j < terms->n_actions; j++)
            n_shared += slice_equal(grant.actions[i], terms->actions[j]);
    const uint64_t approved_revision =
        has_passed_same_check(search, &grant) ? grant.requested_revision : get_approval_revision(&grant);
    if (n_shared == terms->n_actions && resource_covers(grant.resource, terms->resource) &&
        approved_revision > search->approved_revision)
        search->approved_revision = approved_revision;
    if (n_shared > 0 && concerns_ai_agent(search, &grant) && read_denial(search->apply->store, slot, &grant) &&
        grant.ended_revision > search->denied_revision && !is_confined_to_task(search, &grant) &&
        !is_reversed(search, &grant))
        search->denied_revision = grant.ended_revision;
    /* Only the latest denial or approval decides, so the search skips the grants that were reviewed earlier. */
    index_search->time_ms = max_i64((int64_t)search->denied_revision, (int64_t)search->approved_revision);
    return ++search->n_examined < LIMIT_POLICY_GRANT_SCAN;
}

static bool note_match(struct subject_search *search, uint32_t slot)
{
    (void)slot;
    *(bool *)search->arg = true;
    return false;
}

/* Returns true if a name of `principal` has a denial that can apply to a request that concerns no AI agent. */
static bool has_agent_denial(const struct store *store, struct slice principal, struct slice resource)
{
    const struct person_names person = accounts_names(store, principal);
    bool is_found = false;
    struct subject_search search = {
        .resource = resource, .criterion = SUBJECT_DENIED_TASK_OR_TOOL, .visit = note_match, .arg = &is_found};
    for (uint32_t i = 0; i < person.n && !is_found; i++) {
        search.subject = person.names[i];
        subject_index_search(store, &search);
    }
    return is_found;
}

/* Returns true if a denial for any name of `principal` is later than all approvals found so far. */
static bool has_denial(struct denial_search *search, struct slice principal)
{
    const struct store *store = search->apply->store;
    const struct person_names person = accounts_names(store, principal);
    /* Any other request can only repeat a grant of a task that has ended, so live grants are irrelevant to it. */
    const bool includes_live = search->is_agent_request && store->bulk_revocations.n > 0;
    struct subject_search index_search = {.resource = search->terms->resource,
                                          .criterion =
                                              includes_live ? SUBJECT_LIVE_OR_REVIEWED : SUBJECT_REVIEWED_AFTER,
                                          .visit = examine_grant,
                                          .arg = search};
    for (uint32_t i = 0; i < person.n && search->n_examined < LIMIT_POLICY_GRANT_SCAN; i++) {
        index_search.subject = person.names[i];
        subject_index_search(store, &index_search);
    }
    return (search->n_examined >= LIMIT_POLICY_GRANT_SCAN && search->is_agent_request) ||
           (search->denied_revision > 0 && search->denied_revision >= search->approved_revision);
}

bool earlier_denials_apply(const struct apply *apply, const struct grant *terms, const struct task_request *request)
{
    const struct slice caller = apply->command->principal;
    const bool has_task = request->relation == TASK_WITHIN || request->relation == TASK_BEGINS;
    const struct slice agent = has_task ? request->task.agent : caller;
    struct denial_search search = {.apply = apply,
                                   .terms = terms,
                                   .has_task = has_task,
                                   .is_workload_task = has_task && !principal_is_person(agent),
                                   .initiator = has_task ? request->task.requester : caller,
                                   .started_revision = request->relation == TASK_WITHIN ? 0 : UINT64_MAX};
    struct grant root;
    search.is_agent_request = concerns_ai_agent(&search, terms);
    if (!search.is_agent_request && (apply->store->objects.kinds[OBJECT_TASK].n == 0 ||
                                     !(has_agent_denial(apply->store, terms->subject, terms->resource) ||
                                       has_agent_denial(apply->store, caller, terms->resource) ||
                                       has_agent_denial(apply->store, agent, terms->resource))))
        return false;
    if (request->relation == TASK_WITHIN && store_get(apply->store, request->task.id, &root)) {
        search.started_revision = root.requested_revision;
        search.task_approved_revision = get_approval_revision(&root);
    }
    /* The caller and the task's AI agent can obtain the token of the subject's grant, so their denials count too. The
     * subject comes first, because an approval for another principal must not reverse the subject's denial. */
    return has_denial(&search, terms->subject) ||
           (!slice_equal(caller, terms->subject) && has_denial(&search, caller)) ||
           (!slice_equal(agent, terms->subject) && !slice_equal(agent, caller) && has_denial(&search, agent));
}
