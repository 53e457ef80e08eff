#include "node/health/diagnosis.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/bytes.h"
#include "base/check.h"

/* A contended disk may take a second or two for a single sync. */
#define DISK_STALLED_MS 2000u
/* The longest sync within the operating envelope (docs/guarantees.md), plus 10 % for the measurement. */
#define SLOW_SYNC_US 330000u
/* Any machine pauses occasionally, so only repeated pauses are a problem. */
#define LONG_PAUSES_MIN 3u
/* Space at the end of the verdict for the number of omitted findings and the state of the quorum. */
#define VERDICT_END_SIZE 160u

const char *diagnosis_condition_name(enum member_condition condition)
{
    static const char *const names[MEMBER_CONDITIONS] = {
        [MEMBER_HEALTHY] = "",
        [MEMBER_UNREACHABLE] = "unreachable",
        [MEMBER_UNRESPONSIVE] = "unresponsive",
        [MEMBER_DISK_STALLED] = "disk_stalled",
        [MEMBER_DISK_SLOW] = "disk_slow",
        [MEMBER_PAUSED] = "paused",
        [MEMBER_BEHIND] = "behind",
        [MEMBER_NETWORK] = "network",
        [MEMBER_FILES_MISSING] = "files_missing",
        [MEMBER_AUDIT_UNWRITABLE] = "audit_unwritable",
        [MEMBER_AUDIT_INCOMPLETE] = "audit_incomplete",
    };
    return names[condition];
}

static void set_condition(struct diagnosis_member *member, enum member_condition condition, const char *format, ...)
    LAPSE_PRINTF(3, 4);
static void set_condition(struct diagnosis_member *member, enum member_condition condition, const char *format, ...)
{
    va_list arguments;
    const int len = snprintf(member->problem, sizeof member->problem, "node %" PRIu64 " ", member->id);
    va_start(arguments, format);
    (void)vsnprintf(member->problem + len, sizeof member->problem - (size_t)len, format, arguments);
    va_end(arguments);
    member->condition = condition;
}

static void evaluate_member(struct diagnosis_member *member, bool can_send)
{
    const struct peer_health *health = &member->health;
    const bool is_stalled = health->disk_stalled_ms >= DISK_STALLED_MS;
    member->sync_us = is_stalled ? health->disk_stalled_ms * 1000ll : health->sync_us;
    member->condition = MEMBER_HEALTHY;
    member->problem[0] = '\0';
    member->has_link_down = false;
    if (!member->is_connected)
        set_condition(member, MEMBER_UNREACHABLE, "is unreachable");
    else if (is_stalled)
        set_condition(member, MEMBER_DISK_STALLED, "has not completed a sync for %u s", health->disk_stalled_ms / 1000);
    else if (can_send && member->overdue_ms >= DIAGNOSIS_UNRESPONSIVE_MS)
        set_condition(member, MEMBER_UNRESPONSIVE, "has not responded for %" PRId64 " s", member->overdue_ms / 1000);
    else if (health->sync_us > SLOW_SYNC_US)
        set_condition(member, MEMBER_DISK_SLOW, "needs %u ms per sync", health->sync_us / 1000);
    else if (health->long_pauses >= LONG_PAUSES_MIN)
        set_condition(member, MEMBER_PAUSED, "pauses repeatedly, for up to %u ms", health->pause_ms);
    else if (member->is_behind)
        set_condition(member, MEMBER_BEHIND, "is %" PRIu64 " log %s behind", member->lag_entries,
                      member->lag_entries == 1 ? "entry" : "entries");
}

static bool is_responding(const struct diagnosis_member *member)
{
    return member->condition != MEMBER_UNREACHABLE && member->condition != MEMBER_UNRESPONSIVE;
}

/* Returns true if a member has reported the bit set `members`, and that set lacks the member at `position`. */
static bool lacks_member(uint32_t members, uint32_t position)
{
    return members != 0 && (members >> position & 1) == 0;
}

/* Distinguishes a broken link from a failed node, for the member at `position`. This node is at position `self`. */
static void explain_silence(struct diagnosis *diagnosis, uint32_t position, uint32_t self)
{
    struct diagnosis_member *member = &diagnosis->members[position];
    if (member->condition == MEMBER_UNRESPONSIVE && lacks_member(member->health.connected_members, self))
        set_condition(member, MEMBER_UNRESPONSIVE, "cannot connect to node %" PRIu64, diagnosis->self);
    for (uint32_t i = 0; i < diagnosis->n_members && member->condition == MEMBER_UNREACHABLE; i++) {
        const struct diagnosis_member *other = &diagnosis->members[i];
        if (i != self && is_responding(other) && (other->health.connected_members >> position & 1) != 0)
            set_condition(member, MEMBER_UNREACHABLE,
                          "is unreachable from node %" PRIu64 ", but not from node %" PRIu64, diagnosis->self,
                          other->id);
    }
}

/* Returns true if the voters at positions `a` and `b` both respond to this node, but not to each other. */
static bool is_link_down(const struct diagnosis *diagnosis, uint32_t a, uint32_t b)
{
    const struct diagnosis_member *ends[] = {&diagnosis->members[a], &diagnosis->members[b]};
    for (size_t i = 0; i < ARRAY_LEN(ends); i++)
        if (!ends[i]->is_voter || ends[i]->id == diagnosis->self || !is_responding(ends[i]) ||
            ends[i]->condition == MEMBER_DISK_STALLED)
            return false;
    return lacks_member(ends[0]->health.reached_members, b) || lacks_member(ends[1]->health.reached_members, a);
}

/* Returns true if the link between the members at positions `a` and `b` is down or slow, without a known cause. */
static bool is_bad_link(const struct diagnosis *diagnosis, uint32_t a, uint32_t b)
{
    const struct diagnosis_member *first = &diagnosis->members[a], *second = &diagnosis->members[b];
    const bool is_slow = !first->is_new && !second->is_new &&
                         ((first->health.slow_members >> b | second->health.slow_members >> a) & 1) != 0;
    return a != b && first->condition == MEMBER_HEALTHY && second->condition == MEMBER_HEALTHY &&
           (is_slow || is_link_down(diagnosis, a, b));
}

/* Assigns MEMBER_NETWORK to the member with the most bad links, and returns false if there is no bad link. Both ends of
 * a link observe the same delays, so a single bad link is attributed to the end that is not the leader. */
static bool attribute_bad_links(struct diagnosis *diagnosis)
{
    struct diagnosis_member *worst = NULL;
    uint32_t most = 0;
    uint64_t other_end = 0;
    bool is_down = false;
    for (uint32_t a = 0; a < diagnosis->n_members; a++) {
        uint32_t n = 0, last = 0;
        for (uint32_t b = 0; b < diagnosis->n_members; b++) {
            if (is_bad_link(diagnosis, a, b)) {
                n++;
                last = b;
            }
        }
        if (n > most || (n > 0 && n == most && diagnosis->members[a].id != diagnosis->leader)) {
            worst = &diagnosis->members[a];
            most = n;
            other_end = diagnosis->members[last].id;
            is_down = n == 1 && is_link_down(diagnosis, a, last);
        }
    }
    if (is_down)
        worst->has_link_down = true;
    if (most == 1)
        set_condition(worst, MEMBER_NETWORK, "has a slow or broken connection to node %" PRIu64, other_end);
    else if (most > 1)
        set_condition(worst, MEMBER_NETWORK, "has slow or broken connections to %u other nodes", most);
    return most > 0;
}

static void evaluate_files(struct diagnosis_member *member)
{
    if ((member->health.faults & PEER_FAULT_FILES_MISSING) != 0)
        set_condition(member, MEMBER_FILES_MISSING, "has lost files of its data directory, and may not start again");
}

static void evaluate_audit_writes(struct diagnosis_member *member)
{
    if ((member->health.faults & PEER_FAULT_AUDIT_UNWRITABLE) != 0)
        set_condition(member, MEMBER_AUDIT_UNWRITABLE, "cannot write its audit records");
}

static void evaluate_audit(struct diagnosis_member *member)
{
    if (member->is_audit_unknown)
        set_condition(member, MEMBER_AUDIT_INCOMPLETE, "has not opened and verified its audit database");
    else if (member->audit_missing_records > 0)
        set_condition(member, MEMBER_AUDIT_INCOMPLETE, "still has to fetch %" PRIu64 " audit record%s",
                      member->audit_missing_records, member->audit_missing_records == 1 ? "" : "s");
}

static const struct {
    void (*evaluate)(struct diagnosis_member *member);
    enum finding_kind kind;
} data_checks[] = {
    {evaluate_files, FINDING_FILES_MISSING},
    {evaluate_audit_writes, FINDING_AUDIT_UNWRITABLE},
    {evaluate_audit, FINDING_AUDIT_INCOMPLETE},
};

struct voter_counts {
    uint32_t all, responding, healthy;
};

static struct voter_counts count_voters(const struct diagnosis *diagnosis)
{
    struct voter_counts counts = {0};
    for (uint32_t i = 0; i < diagnosis->n_members; i++) {
        const struct diagnosis_member *member = &diagnosis->members[i];
        if (!member->is_voter)
            continue;
        counts.all++;
        counts.responding += is_responding(member);
        counts.healthy += member->condition == MEMBER_HEALTHY;
    }
    return counts;
}

bool diagnosis_reaches_majority(const struct diagnosis *diagnosis)
{
    const struct voter_counts voters = count_voters(diagnosis);
    return voters.responding > voters.all / 2;
}

bool diagnosis_is_partial(const struct diagnosis *diagnosis)
{
    uint32_t reached_by_leader = 0;
    for (uint32_t i = 0; i < diagnosis->n_members; i++)
        if (diagnosis->members[i].id == diagnosis->leader && is_responding(&diagnosis->members[i]))
            reached_by_leader = diagnosis->members[i].health.reached_members;
    for (uint32_t i = 0; i < diagnosis->n_members && diagnosis->leader != diagnosis->self; i++)
        if (!is_responding(&diagnosis->members[i]) && !lacks_member(reached_by_leader, i))
            return true;
    return !diagnosis_reaches_majority(diagnosis);
}

static void add_link_finding(const struct diagnosis *diagnosis, uint32_t a, uint32_t b, struct findings *findings)
{
    const uint64_t first = diagnosis->members[a].id, second = diagnosis->members[b].id;
    const bool first_fails = lacks_member(diagnosis->members[a].health.connected_members, b);
    const bool second_fails = lacks_member(diagnosis->members[b].health.connected_members, a);
    char culprit[48];
    (void)snprintf(culprit, sizeof culprit, "link %" PRIu64 "-%" PRIu64, first, second);
    if (first_fails == second_fails)
        findings_add(findings, FINDING_LINK_DOWN, FINDING_WARNING, culprit,
                     "node %" PRIu64 " and node %" PRIu64 " cannot reach each other", first, second);
    else
        findings_add(findings, FINDING_LINK_DOWN, FINDING_WARNING, culprit,
                     "node %" PRIu64 " cannot connect to node %" PRIu64, first_fails ? first : second,
                     first_fails ? second : first);
}

static void add_quorum_finding(const struct diagnosis *diagnosis, struct findings *findings)
{
    const struct voter_counts voters = count_voters(diagnosis);
    const uint64_t self = diagnosis->self;
    if (diagnosis->n_members == 0)
        findings_add_node(findings, FINDING_NO_QUORUM, FINDING_CRITICAL, self,
                          "node %" PRIu64 " has not been added to the cluster yet", self);
    else if (!diagnosis_reaches_majority(diagnosis))
        findings_add_node(findings, FINDING_NO_QUORUM, FINDING_CRITICAL, self,
                          "node %" PRIu64 " reaches only %u of %u voters", self, voters.responding, voters.all);
    else if (!diagnosis->has_quorum || diagnosis->leader == 0)
        findings_add_node(findings, FINDING_NO_QUORUM, FINDING_CRITICAL, self,
                          "node %" PRIu64 " reaches %u of %u voters, but %s", self, voters.responding, voters.all,
                          diagnosis->leader == 0 ? "has no leader" : "cannot complete a quorum read");
}

static void add_member_findings(const struct diagnosis_member *member, struct findings *findings)
{
    if (member->condition == MEMBER_UNREACHABLE) {
        findings_add_node(findings, FINDING_NODE_UNREACHABLE, member->is_voter ? FINDING_CRITICAL : FINDING_WARNING,
                          member->id, "%s", member->problem);
        return;
    }
    if (member->condition != MEMBER_HEALTHY && member->condition < MEMBER_FILES_MISSING && !member->has_link_down)
        findings_add_node(findings, FINDING_NODE_DEGRADED, FINDING_WARNING, member->id, "%s", member->problem);
    /* Missing data is reported in addition to another condition, because it forbids stopping or removing a node. */
    for (size_t i = 0; i < ARRAY_LEN(data_checks); i++) {
        struct diagnosis_member copy = *member;
        copy.condition = MEMBER_HEALTHY;
        data_checks[i].evaluate(&copy);
        if (copy.condition != MEMBER_HEALTHY)
            findings_add_node(findings, data_checks[i].kind, FINDING_CRITICAL, member->id, "%s", copy.problem);
    }
}

void diagnosis_add_findings(const struct diagnosis *diagnosis, struct findings *findings)
{
    add_quorum_finding(diagnosis, findings);
    for (uint32_t i = 0; i < diagnosis->n_members; i++)
        add_member_findings(&diagnosis->members[i], findings);
    for (uint32_t a = 0; a < diagnosis->n_members; a++)
        for (uint32_t b = a + 1; b < diagnosis->n_members; b++)
            if (is_link_down(diagnosis, a, b))
                add_link_finding(diagnosis, a, b, findings);
    if (diagnosis->full_disks[0] != '\0')
        findings_add(findings, FINDING_DISKS_FULL, FINDING_CRITICAL, "",
                     "new grants are refused until most nodes have free disk space: %s", diagnosis->full_disks);
    /* A loss is only a warning, because it is permanent and does not affect the cluster's operation. */
    for (uint32_t i = 0; i < diagnosis->n_lost_audit_ranges; i++)
        findings_add(findings, FINDING_AUDIT_LOST, FINDING_WARNING, "",
                     "audit records %" PRIu64 " to %" PRIu64 " are lost", diagnosis->lost_audit_ranges[i].first,
                     diagnosis->lost_audit_ranges[i].last);
    if (count_voters(diagnosis).all == 2)
        findings_add(findings, FINDING_TWO_VOTERS, FINDING_WARNING, "",
                     "the cluster has only two voters, so it stops if either fails");
}

void diagnosis_write_verdict(const struct diagnosis *diagnosis, const struct findings *findings,
                             char verdict[DIAGNOSIS_VERDICT_SIZE])
{
    const size_t size = DIAGNOSIS_VERDICT_SIZE;
    const struct voter_counts voters = count_voters(diagnosis);
    const int tolerated = (int)voters.healthy - (int)(voters.all / 2 + 1);
    const char *further = voters.healthy < voters.all ? "further " : "", *no_quorum = NULL;
    size_t n_omitted = 0;
    for (size_t i = 0; i < findings->n; i++)
        no_quorum = findings->list[i].kind == FINDING_NO_QUORUM ? findings->list[i].summary : no_quorum;
    (void)snprintf(verdict, size, "%s: ",
                   no_quorum != NULL                ? "unavailable"
                   : findings_are_healthy(findings) ? "healthy"
                                                    : "degraded");
    for (size_t i = 0; i < findings->n; i++) {
        const struct finding *finding = &findings->list[i];
        if (finding->severity == FINDING_NOTICE || finding->kind == FINDING_NO_QUORUM)
            continue;
        if (n_omitted > 0 || strlen(verdict) + strlen(finding->summary) > size - VERDICT_END_SIZE)
            n_omitted++;
        else
            cstr_append(verdict, size, "%s; ", finding->summary);
    }
    if (n_omitted > 0)
        cstr_append(verdict, size, "%zu more finding%s; ", n_omitted, n_omitted == 1 ? "" : "s");
    if (no_quorum != NULL)
        cstr_append(verdict, size, "%s", no_quorum);
    else if (tolerated > 0)
        cstr_append(verdict, size, "%d %sfailure%s can be tolerated", tolerated, further, tolerated == 1 ? "" : "s");
    else
        cstr_append(verdict, size, "no %sfailure can be tolerated", further);
}

void diagnosis_evaluate(struct diagnosis *diagnosis)
{
    CHECK(diagnosis->n_members <= LIMIT_PEERS);
    uint32_t self = 0;
    while (self < diagnosis->n_members && diagnosis->members[self].id != diagnosis->self)
        self++;
    const bool is_member = self < diagnosis->n_members;
    /* A node sends no frames while a vote waits for its stalled disk, so it cannot expect responses. */
    const bool can_send = !is_member || diagnosis->members[self].health.disk_stalled_ms < DIAGNOSIS_UNRESPONSIVE_MS;
    for (uint32_t i = 0; i < diagnosis->n_members; i++)
        evaluate_member(&diagnosis->members[i], can_send);
    for (uint32_t i = 0; i < diagnosis->n_members && is_member; i++)
        explain_silence(diagnosis, i, self);
    while (attribute_bad_links(diagnosis))
        continue;
    for (uint32_t i = 0; i < diagnosis->n_members; i++)
        for (size_t k = 0; k < ARRAY_LEN(data_checks) && diagnosis->members[i].condition == MEMBER_HEALTHY; k++)
            data_checks[k].evaluate(&diagnosis->members[i]);
}
