/* Collects the leader's evidence for proto/api/viability.h, and applies it to planned changes. */
#include <inttypes.h>
#include <stdio.h>

#include "node/health/disk_monitor.h"
#include "node/health/node_health_internal.h"

/* A node detects a failed disk only when it writes, so an idle leader appends an empty entry at this interval. */
#define IDLE_ENTRY_MS 5000

void node_health_probe_idle_log(struct node_health *health)
{
    struct log_position position;
    const struct replica_status status = context_get_status(health->context);
    /* The log is idle if its last entry was already committed in the previous round. */
    health->idle_rounds = status.last_index <= health->committed[1] ? health->idle_rounds + 1 : 0;
    /* The reserve of full disks is kept for revocations. */
    if (health->idle_rounds >= IDLE_ENTRY_MS / HOUSEKEEPING_MS && !disk_monitor_are_disks_full(health->sources.disk) &&
        lapse_is_ok(replica_append_noop(health->context->replica, &position, NULL)))
        health->idle_rounds = 0;
}

/* --- Evidence ----------------------------------------------------------------------------------------------------- */

struct leader_view {
    struct viability_evidence evidence;
    uint32_t self;
    uint32_t outdated; /* The voters whose reported links refer to the positions of an earlier configuration. */
};

static bool is_storing(const struct node_health *health, const struct diagnosis_member *member, uint64_t index)
{
    struct log_position stored;
    if (!member->is_connected || member->condition == MEMBER_DISK_STALLED || member->condition == MEMBER_UNRESPONSIVE)
        return false;
    /* A member may lack entries only because this leader cannot read them from its hung disk. */
    if (replica_disk_works_at(health->context->replica, member->id))
        return true;
    /* A spare receives entries only while it catches up, so any entry of this term is sufficient. */
    return replica_acknowledged(health->context->replica, member->id, &stored) &&
           (stored.index >= index || !member->is_voter);
}

static bool has_applied_log(const struct node_health *health, const struct diagnosis_member *member)
{
    if (member->is_behind)
        return false;
    /* A replay includes uncommitted entries, which a leader with a hung disk may be unable to commit. */
    return (member->health.faults & PEER_FAULT_REPLAYING) == 0 ||
           (replica_disk_works_at(health->context->replica, member->id) &&
            member->health.log_index >= context_get_status(health->context).commit_index);
}

static bool is_report_outdated(const struct node_health *health, uint64_t id)
{
    struct peer_last_hello hello;
    uint64_t configuration_index = 0;
    (void)replica_configuration(health->context->replica, &configuration_index);
    return peers_last_hello(health->context->peers, id, &hello) && hello.position.index < configuration_index;
}

/* Returns the evidence, in which a voter counts as storing if it has stored entry `index`. */
static struct leader_view collect_evidence(const struct node_health *health, uint64_t index)
{
    struct leader_view view = {0};
    struct viability_evidence *evidence = &view.evidence;
    struct diagnosis diagnosis;
    if (health->context->is_closing) /* The connections to the other nodes are already closed. */
        return view;
    node_health_diagnose(health, &diagnosis);
    for (uint32_t i = 0; i < diagnosis.n_members; i++)
        evidence->ids[i] = diagnosis.members[i].id;
    view.self = viability_find_member(evidence, diagnosis.self);
    for (uint32_t i = 0; i < diagnosis.n_members; i++) {
        const struct diagnosis_member *member = &diagnosis.members[i];
        const struct peer_health *report = &member->health;
        evidence->voters |= (uint32_t)member->is_voter << i;
        if (!report->is_known || !is_storing(health, member, index))
            continue;
        evidence->storing |= 1u << i;
        evidence->current |= (uint32_t)has_applied_log(health, member) << i;
        /* Only the other end of a link decides for these members: the leader, to which all storing members respond, and
         * a spare, whose configuration may be old. */
        if (member->id == diagnosis.self || !member->is_voter) {
            evidence->reaches[i] = VIABILITY_ALL;
        } else if (is_report_outdated(health, member->id)) {
            /* A voter may never catch up while this leader's disk hangs, so the other end then decides for it too. */
            const bool is_blocked = replica_disk_works_at(health->context->replica, member->id);
            evidence->reaches[i] = is_blocked ? VIABILITY_ALL : view.self;
            view.outdated |= 1u << i;
        } else {
            evidence->reaches[i] = report->reached_members;
        }
    }
    return view;
}

/* --- Automatic changes -------------------------------------------------------------------------------------------- */

static struct leader_view collect_recent_evidence(const struct node_health *health)
{
    return collect_evidence(health, health->committed[HEALTH_BEHIND_ROUNDS]);
}

bool node_health_may_lead(const struct node_health *health, enum viability_action action, uint64_t id)
{
    const struct leader_view view = collect_recent_evidence(health);
    const uint32_t target = viability_find_member(&view.evidence, id);
    return viability_serves(&view.evidence, viability_describe(action, view.evidence.voters, view.self, target), NULL);
}

bool node_health_may_vote(const struct node_health *health, uint64_t id)
{
    const struct leader_view view = collect_recent_evidence(health);
    /* An outdated report would understate the tolerance that the promotion has to preserve. */
    return view.outdated == 0 &&
           viability_may_promote(&view.evidence, view.self, viability_find_member(&view.evidence, id));
}

/* --- Commands ----------------------------------------------------------------------------------------------------- */

/* Fails unless an earlier check of the change has appended its empty entry in the current term. */
static lapse_result require_own_entry(const struct node_health *health, struct log_position *entry,
                                      struct lapse_error *error)
{
    struct log_position noop;
    const struct replica_status status = context_get_status(health->context);
    if (entry->term == status.term)
        return lapse_ok();
    const lapse_result result = replica_append_noop(health->context->replica, &noop, error);
    if (!lapse_is_ok(result))
        return result;
    *entry = noop;
    return lapse_fail(error, LAPSE_UNAVAILABLE, "the voters are not verified yet; try again later");
}

static lapse_result refuse_change(enum viability_action action, uint64_t id, enum lapse_code code,
                                  const struct lapse_error *cause, struct lapse_error *error)
{
    char node[32] = "another node";
    if (id != 0)
        (void)snprintf(node, sizeof node, "node %" PRIu64, id);
    if (action == VIABILITY_MOVE)
        return lapse_fail(error, code,
                          "cannot change the address of %s: a wrong address would stop the cluster, because %.200s",
                          node, cause->message);
    return lapse_fail(error, code, "cannot %s %s: the cluster could stop, because %.200s",
                      action == VIABILITY_REMOVE ? "remove" : "transfer leadership to", node, cause->message);
}

lapse_result node_health_check_change(const struct node_health *health, enum viability_action action, uint64_t id,
                                      struct log_position *noop, enum lapse_code code, struct lapse_error *error)
{
    struct lapse_error cause;
    if (health->context->is_closing)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "this node is shutting down; try again later");
    const struct leader_view view = collect_evidence(health, noop->index);
    const struct viability_evidence *evidence = &view.evidence;
    uint32_t target = viability_find_member(evidence, id) & evidence->voters;
    if (action == VIABILITY_TRANSFER && id == 0) {
        const uint32_t others = evidence->voters & ~view.self;
        target = (others & evidence->current) != 0 ? others & evidence->current : others;
    }
    /* A change of a non-voter or of the only voter is either harmless, or the replica rejects it. */
    if (target == 0 || evidence->voters == view.self)
        return lapse_ok();
    const lapse_result result = require_own_entry(health, noop, error);
    if (!lapse_is_ok(result) ||
        viability_serves(evidence, viability_describe(action, evidence->voters, view.self, target), &cause))
        return result;
    return refuse_change(action, id, code, &cause, error);
}
