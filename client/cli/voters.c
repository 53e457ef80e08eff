#include "client/cli/voters.h"

#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "client/rpc.h"
#include "proto/command/levels.h"

#define POLL_INTERVAL_MS 200
/* Nodes report their log indexes to each other once a second, so a round of a healthy cluster takes up to that long. */
#define ROUND_MS 3000
/* The responding node needs up to this time to report a voter that had just frozen as unresponsive. */
#define DETECTION_MS 1500
/* The audit log is checked after the Raft log, and a restarted node keeps its audit records. */
#define AUDIT_ADVICE ". It is safe to restart another node, but do not remove or erase one yet"

/* The voters that the responding node is connected to, including itself. */
struct voters {
    struct voter {
        uint64_t id, log_index, audit_revision, audit_missing_records;
        bool reports_links; /* The responding node's findings cover this voter's links. */
    } list[LIMIT_PEERS];
    uint32_t n;
};

/* Lists the connected voters. Returns an error unless they are as many as wanted, and all of them can replicate. */
static lapse_result list_voters(const struct lapse_cluster_status *status, int64_t wanted, struct voters *voters,
                                struct lapse_error *error)
{
    const struct lapse_node_status *responder = cluster_view_find_member(status, status->node_id);
    voters->n = 0;
    for (const struct lapse_node_status *node = status->nodes; node < status->nodes + status->n_nodes; node++) {
        if (strcmp(node->role, "voter") != 0 || strcmp(node->link, "unreachable") == 0 || voters->n == LIMIT_PEERS)
            continue;
        if (strcmp(node->condition, "unresponsive") == 0 || strcmp(node->condition, "disk_stalled") == 0)
            return lapse_fail(error, LAPSE_UNAVAILABLE, "%s", node->problem);
        const bool reports_links = responder != NULL && responder->level >= LEVEL_FOURTH && node->level >= LEVEL_FOURTH;
        voters->list[voters->n++] =
            (struct voter){node->id, node->log_index, node->audit_revision, node->audit_missing_records, reports_links};
    }
    if (voters->n != wanted)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "the number of connected voters is %u, not %" PRId64, voters->n,
                          wanted);
    if (status->leader_id == 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "the voters are connected, but the responding node has no leader");
    for (const struct voter *voter = voters->list; voter < voters->list + voters->n; voter++)
        if (voter->log_index == 0)
            return lapse_fail(error, LAPSE_UNAVAILABLE, "node %" PRIu64 " has not reported that it has caught up",
                              voter->id);
    return lapse_ok();
}

/* Fails if a node replicates but does not store its data, or if two voters do not reach each other. A restart could
 * then lose data or the quorum. */
static lapse_result check_findings(const struct lapse_cluster_status *status, struct lapse_error *error)
{
    for (size_t i = 0; i < status->n_findings; i++) {
        const struct lapse_finding *finding = &status->findings[i];
        if (strcmp(finding->name, "files_missing") == 0 || strcmp(finding->name, "audit_unwritable") == 0 ||
            strcmp(finding->name, "link_down") == 0)
            return lapse_fail(error, LAPSE_UNAVAILABLE, "%s. %s", finding->summary, finding->remedy);
    }
    return lapse_ok();
}

/* Checks the links that the finding "link_down" does not cover, because their nodes or the responding node are too old.
 * Sets `*unverified` to a voter with a link for which there is no evidence, or to 0. */
static lapse_result check_old_links(const struct cluster_view *view, const struct lapse_cluster_status *status,
                                    const struct voters *voters, uint64_t *unverified, struct lapse_error *error)
{
    const struct voter *end = voters->list + voters->n;
    *unverified = 0;
    for (const struct voter *voter = voters->list; voter < end; voter++) {
        const struct lapse_cluster_status *own = cluster_view_get_response(view, voter->id);
        for (const struct voter *other = voters->list; other < end && !voter->reports_links; other++) {
            if (other == voter || other->id == status->node_id || other->reports_links)
                continue;
            const struct lapse_node_status *link = own == NULL ? NULL : cluster_view_find_member(own, other->id);
            if (own != NULL && (link == NULL || !cluster_view_reaches(link)))
                return lapse_fail(error, LAPSE_UNAVAILABLE,
                                  "node %" PRIu64 " cannot reach node %" PRIu64 ". Do not stop another node yet",
                                  voter->id, other->id);
            if (own == NULL && cluster_view_get_response(view, other->id) == NULL)
                *unverified = voter->id;
        }
    }
    return lapse_ok();
}

struct round {
    uint64_t index; /* The index that every voter must reach. */
    int64_t until_ms;
};

static lapse_result check_round(struct round *round, uint64_t commit_index, const struct voters *voters,
                                struct lapse_error *error)
{
    const struct voter *end = voters->list + voters->n;
    if (clock_boot_ms() >= round->until_ms) {
        /* The responding node may itself be behind, so its commit index is only a lower bound. */
        *round = (struct round){commit_index, clock_boot_ms() + ROUND_MS};
        for (const struct voter *voter = voters->list; voter < end; voter++)
            round->index = voter->log_index > round->index ? voter->log_index : round->index;
    }
    const struct voter *last = voters->list;
    for (const struct voter *voter = voters->list; voter < end; voter++)
        last = voter->log_index < last->log_index ? voter : last;
    if (last->log_index >= round->index)
        return lapse_ok();
    return lapse_fail(error, LAPSE_UNAVAILABLE,
                      "node %" PRIu64 " has not caught up: it has reached log index %" PRIu64 " of %" PRIu64
                      ". Do not stop another node yet",
                      last->id, last->log_index, round->index);
}

/* Checks that every voter has the audit records up to `*revision`, which the first call sets to `current`. */
static lapse_result check_audit(uint64_t *revision, uint64_t current, const struct voters *voters,
                                struct lapse_error *error)
{
    *revision = *revision == 0 ? current : *revision;
    for (const struct voter *voter = voters->list; voter < voters->list + voters->n; voter++) {
        if (voter->audit_missing_records > 0)
            return lapse_fail(error, LAPSE_UNAVAILABLE,
                              "node %" PRIu64 " has not caught up: it still has to fetch %" PRIu64
                              " audit records" AUDIT_ADVICE,
                              voter->id, voter->audit_missing_records);
        if (voter->audit_revision == 0)
            return lapse_fail(error, LAPSE_UNAVAILABLE,
                              "node %" PRIu64 " has not reported its audit records. Check its log" AUDIT_ADVICE,
                              voter->id);
        if (voter->audit_revision < *revision)
            return lapse_fail(error, LAPSE_UNAVAILABLE,
                              "node %" PRIu64 " has not caught up: it reports audit records up to revision %" PRIu64
                              " of %" PRIu64 AUDIT_ADVICE,
                              voter->id, voter->audit_revision, *revision);
    }
    return lapse_ok();
}

lapse_result voters_wait(struct cli *cli, struct cluster_view *view, int64_t wanted, struct lapse_error *last_failure,
                         struct lapse_error *error)
{
    const int64_t until_ms = clock_boot_ms() + cli->timeout_ms;
    const int64_t earliest_ms = clock_boot_ms() + (wanted > 1 ? DETECTION_MS : 0);
    struct round round = {0};
    uint64_t audit_revision = 0, unverified = 0;
    CHECK(wanted != 0);
    for (;;) {
        struct lapse_cluster_status status;
        struct voters voters;
        const bool is_conclusive = clock_boot_ms() >= earliest_ms;
        const lapse_result result = cluster_view_read(view, &status, error);
        if (!lapse_is_ok(result))
            return result;
        *last_failure = (struct lapse_error){0};
        const bool is_met = lapse_is_ok(check_findings(&status, last_failure)) &&
                            lapse_is_ok(list_voters(&status, wanted, &voters, last_failure)) &&
                            lapse_is_ok(check_old_links(view, &status, &voters, &unverified, last_failure)) &&
                            lapse_is_ok(check_round(&round, status.commit_index, &voters, last_failure)) &&
                            lapse_is_ok(check_audit(&audit_revision, status.revision, &voters, last_failure));
        lapse_cluster_status_free(&status);
        if (is_met && is_conclusive && unverified != 0)
            fprintf(stderr,
                    "lapse: warning: cannot verify that node %" PRIu64 " reaches the other voters. While a node runs "
                    "0.7.0, include every node in your endpoints\n",
                    unverified);
        if (is_met ? is_conclusive : clock_boot_ms() >= until_ms)
            return result;
        (void)usleep(POLL_INTERVAL_MS * 1000);
    }
}
