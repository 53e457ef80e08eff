/* Collects the members' audit inventories, and compares them (audit_coverage.h). */
#include <inttypes.h>

#include "node/audit/audit_feed.h"
#include "node/health/node_health_internal.h"
#include "node/shared/metrics.h"

/* Members report once a second, so an older inventory belongs to a member that is frozen or cut off. */
#define INVENTORY_VALID_MS 3000u

static const struct audit_member *find_member(const struct audit_coverage *coverage, uint64_t id)
{
    for (uint32_t i = 0; i < coverage->n_members; i++)
        if (coverage->members[i].id == id)
            return &coverage->members[i];
    return NULL;
}

static bool get_recent_hello(const struct node_health *health, uint64_t id, struct peer_last_hello *hello)
{
    return peers_last_hello(health->context->peers, id, hello) &&
           uv_now(health->context->loop) - hello->received_ms < INVENTORY_VALID_MS;
}

/* Updates the coverage to the current members and their latest reports. */
static void collect_inventories(struct node_health *health)
{
    const struct replica_member *members = NULL;
    struct audit_coverage next = {.n_members = replica_members(health->context->replica, &members)};
    for (uint32_t i = 0; i < next.n_members; i++) {
        const struct audit_member *previous = find_member(&health->coverage, members[i].id);
        struct audit_member *member = &next.members[i];
        struct peer_last_hello hello;
        if (members[i].id == health->context->config.node_id) {
            member->inventory = health->own.audit;
            member->is_replaying = (health->own.faults & PEER_FAULT_REPLAYING) != 0;
        } else if (get_recent_hello(health, members[i].id, &hello)) {
            member->inventory = hello.health.audit;
            member->is_replaying = (hello.health.faults & PEER_FAULT_REPLAYING) != 0;
        }
        member->id = members[i].id;
        member->is_current = member->inventory.oldest != 0;
        if (!member->is_current && previous != NULL)
            member->inventory = previous->inventory;
    }
    health->coverage = next;
}

static void update_loss(struct node_health *health, const struct audit_loss *previous)
{
    struct audit_loss loss = *previous;
    uint64_t n_records = 0;
    /* A new node that is not in its own configuration yet may not have learned all members. */
    if (find_member(&health->coverage, health->context->config.node_id) != NULL)
        audit_coverage_find_loss(&health->coverage, previous, &loss);
    for (const struct revision_range *range = loss.ranges; range < loss.ranges + loss.n_ranges; range++) {
        n_records += range->last - range->first + 1;
        if (audit_loss_find(&health->loss, range->first, range->last) == NULL)
            log_error("audit records are lost: no member of the cluster has them", LOG_U64("first", range->first),
                      LOG_U64("last", range->last));
    }
    if (loss.n_ranges == 0 && health->loss.n_ranges > 0)
        log_info("no audit records are lost any longer: a member has them again, or retention has passed them");
    metric_set(METRIC_AUDIT_LOST, (int64_t)n_records);
    if (loss.deleted_before != previous->deleted_before || !audit_loss_has_same_ranges(&loss, previous))
        audit_set_loss(audit_feed_get_audit(health->sources.audit), &loss);
    health->loss = loss;
}

static void update_coverage(struct node_health *health)
{
    struct audit_loss previous = health->loss;
    audit_poll_inventory(audit_feed_get_audit(health->sources.audit), &health->own.audit, &previous);
    collect_inventories(health);
    update_loss(health, &previous);
}

/* Returns whether a member with a recent report, other than this node, can write its audit database. */
static bool has_other_writer(const struct node_health *health)
{
    for (uint32_t i = 0; i < health->coverage.n_members; i++) {
        const uint64_t id = health->coverage.members[i].id;
        struct peer_last_hello hello;
        if (id != health->context->config.node_id && get_recent_hello(health, id, &hello) &&
            (hello.health.faults & PEER_FAULT_AUDIT_UNWRITABLE) == 0)
            return true;
    }
    return false;
}

/* One writer is enough, because the other members fetch its records later. */
static void update_admission(struct node_health *health)
{
    const bool is_blocked = audit_feed_is_backlogged(health->sources.audit) && !has_other_writer(health);
    if (is_blocked && !health->is_audit_blocked)
        log_error("new grants are refused until a node can write its audit database; revocations still work");
    else if (!is_blocked && health->is_audit_blocked)
        log_info("a node can write its audit database; accepting new grants again");
    health->is_audit_blocked = is_blocked;
    replica_set_audit_blocked(health->context->replica, is_blocked);
}

void member_audits_compare(struct node_health *health)
{
    memmove(health->revisions + 1, health->revisions, HEALTH_BEHIND_ROUNDS * sizeof *health->revisions);
    health->revisions[0] = store_revision(context_store(health->context));
    update_coverage(health);
    update_admission(health);
}

void member_audits_diagnose(const struct node_health *health, struct diagnosis *diagnosis)
{
    const bool has_just_started = health->revisions[HEALTH_BEHIND_ROUNDS] == 0; /* Verification takes a moment. */
    diagnosis->lost_audit_ranges = health->loss.ranges;
    diagnosis->n_lost_audit_ranges = health->loss.n_ranges;
    for (uint32_t i = 0; i < diagnosis->n_members; i++) {
        struct diagnosis_member *member = &diagnosis->members[i];
        member->audit_missing_records = audit_coverage_count_missing(&member->health.audit, &health->loss);
        member->is_audit_unknown = member->health.audit.oldest == 0 && !member->is_new && !has_just_started &&
                                   context_get_program(health->context, member->id).level != 0;
    }
}

lapse_result node_health_check_last_copy(struct node_health *health, uint64_t id, struct lapse_error *error)
{
    struct revision_range range;
    update_coverage(health);
    const struct audit_member *member = find_member(&health->coverage, id);
    /* The replica rejects the removal of an unknown node, and of the only member. */
    if (member == NULL || health->coverage.n_members == 1 ||
        !audit_coverage_find_last_copy(&health->coverage, &health->loss, (uint32_t)(member - health->coverage.members),
                                       health->revisions[HEALTH_BEHIND_ROUNDS],
                                       store_revision(context_store(health->context)), &range))
        return lapse_ok();
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                      "cannot remove node %" PRIu64 ": no other member reports audit records %" PRIu64 " to %" PRIu64
                      ". %s until the others have fetched them (`lapse cluster status`), or accept their loss with "
                      "--discard-audit-records",
                      id, range.first, range.last, member->is_current ? "Wait" : "Start the node, and keep it running");
}

bool node_health_has_only_lost_gaps(const struct node_health *health)
{
    return health->loss.n_ranges > 0 && audit_coverage_count_missing(&health->own.audit, &health->loss) == 0;
}
