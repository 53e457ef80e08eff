/* Tests which member is reported for a fault, and the verdict. */
#include "node/health/diagnosis.h"
#include "tests/unit/unit.h"

/* Returns the view of node 3 on `n` healthy voters whose leader is node 1. */
static struct diagnosis create_healthy(uint32_t n)
{
    struct diagnosis diagnosis = {.self = 3, .leader = 1, .has_quorum = true, .n_members = n};
    for (uint32_t i = 0; i < n; i++)
        diagnosis.members[i] = (struct diagnosis_member){.id = i + 1, .is_voter = true, .is_connected = true};
    return diagnosis;
}

static void expect_verdict(struct diagnosis *diagnosis, const char *verdict)
{
    struct findings findings = {0};
    char written[DIAGNOSIS_VERDICT_SIZE];
    diagnosis_evaluate(diagnosis);
    diagnosis_add_findings(diagnosis, &findings);
    findings_finish(&findings);
    diagnosis_write_verdict(diagnosis, &findings, written);
    expect(strcmp(written, verdict) == 0, "%s", written);
    findings_free(&findings);
}

Test(diagnosis, a_busy_machine_within_the_envelope_is_healthy)
{
    struct diagnosis diagnosis = create_healthy(3);
    diagnosis.members[1].health =
        (struct peer_health){.sync_us = 305000, .disk_stalled_ms = 1500, .pause_ms = 3000, .long_pauses = 2};
    diagnosis.members[1].overdue_ms = 900;
    diagnosis.members[1].lag_entries = 500;
    expect_verdict(&diagnosis, "healthy: 1 failure can be tolerated");
}

Test(diagnosis, a_cluster_with_full_disks_is_not_healthy)
{
    struct diagnosis diagnosis = create_healthy(3);
    strcpy(diagnosis.full_disks, "node 1 is low on disk space, node 2 is low on disk space");
    expect_verdict(&diagnosis, "degraded: new grants are refused until most nodes have free disk space: node 1 is low "
                               "on disk space, node 2 is low on disk space; 1 failure can be tolerated");
}

Test(diagnosis, missing_unknown_or_lost_audit_records_are_not_healthy)
{
    struct diagnosis diagnosis = create_healthy(3);
    diagnosis.members[1].audit_missing_records = 70;
    expect_verdict(&diagnosis,
                   "degraded: node 2 still has to fetch 70 audit records; no further failure can be tolerated");
    diagnosis.members[1].is_audit_unknown = true;
    expect_verdict(&diagnosis, "degraded: node 2 has not opened and verified its audit database; no further failure "
                               "can be tolerated");
    diagnosis = create_healthy(3);
    diagnosis.lost_audit_ranges = &(const struct revision_range){5, 9};
    diagnosis.n_lost_audit_ranges = 1;
    expect_verdict(&diagnosis, "degraded: audit records 5 to 9 are lost; 1 failure can be tolerated");
}

Test(diagnosis, the_cause_is_reported_instead_of_its_symptoms)
{
    struct diagnosis diagnosis = create_healthy(3);
    struct diagnosis_member *faulty = &diagnosis.members[1];
    diagnosis.members[0].health.slow_members = 1 << 1;
    faulty->is_behind = true;
    faulty->lag_entries = 70;
    expect_verdict(&diagnosis, "degraded: node 2 is 70 log entries behind; no further failure can be tolerated");
    faulty->health = (struct peer_health){.pause_ms = 400, .long_pauses = 3};
    expect_verdict(&diagnosis,
                   "degraded: node 2 pauses repeatedly, for up to 400 ms; no further failure can be tolerated");
    faulty->health.sync_us = 510000;
    expect_verdict(&diagnosis, "degraded: node 2 needs 510 ms per sync; no further failure can be tolerated");
    faulty->health.disk_stalled_ms = 7000;
    expect_verdict(&diagnosis,
                   "degraded: node 2 has not completed a sync for 7 s; no further failure can be tolerated");
    expect_eq(faulty->sync_us, 7000000);
}

Test(diagnosis, a_node_whose_vote_waits_for_its_disk_does_not_report_the_others_as_unresponsive)
{
    struct diagnosis diagnosis = create_healthy(3);
    diagnosis.members[0].overdue_ms = diagnosis.members[1].overdue_ms = 4000;
    diagnosis.members[2].health.disk_stalled_ms = 5000;
    expect_verdict(&diagnosis,
                   "degraded: node 3 has not completed a sync for 5 s; no further failure can be tolerated");
}

Test(diagnosis, a_node_with_a_lossy_network_does_not_report_the_others_as_faulty)
{
    struct diagnosis diagnosis = create_healthy(5);
    diagnosis.members[0].health.slow_members = 1 << 1 | 1 << 2 | 1 << 3;
    diagnosis.members[4].health.slow_members = 1 << 0;
    expect_verdict(
        &diagnosis,
        "degraded: node 1 has slow or broken connections to 4 other nodes; 1 further failure can be tolerated");
}

Test(diagnosis, a_single_bad_link_names_both_ends_unless_one_has_just_restarted)
{
    struct diagnosis diagnosis = create_healthy(3);
    diagnosis.leader = 2;
    diagnosis.members[0].health.slow_members = 1 << 1;
    expect_verdict(&diagnosis,
                   "degraded: node 1 has a slow or broken connection to node 2; no further failure can be tolerated");
    diagnosis.members[1].is_new = true;
    expect_verdict(&diagnosis, "healthy: 1 failure can be tolerated");
}

Test(diagnosis, failing_elections_differ_from_missing_nodes)
{
    struct diagnosis diagnosis = create_healthy(3);
    diagnosis.leader = 0;
    diagnosis.members[0].is_connected = false;
    expect_verdict(&diagnosis, "unavailable: node 1 is unreachable; node 3 reaches 2 of 3 voters, but has no leader");
    expect(diagnosis_reaches_majority(&diagnosis));
    diagnosis.members[1].overdue_ms = 2500;
    expect_verdict(
        &diagnosis,
        "unavailable: node 1 is unreachable; node 2 has not responded for 2 s; node 3 reaches only 1 of 3 voters");
    expect(!diagnosis_reaches_majority(&diagnosis));
}

Test(diagnosis, two_voters_are_not_healthy)
{
    struct diagnosis diagnosis = create_healthy(3);
    diagnosis.members[1].is_voter = false;
    expect_verdict(
        &diagnosis,
        "degraded: the cluster has only two voters, so it stops if either fails; no failure can be tolerated");
    diagnosis.members[2].is_voter = false;
    expect_verdict(&diagnosis, "healthy: no failure can be tolerated");
}

Test(diagnosis, the_report_of_one_end_reveals_a_link_that_is_down_even_after_a_restart)
{
    struct diagnosis diagnosis = create_healthy(3);
    diagnosis.leader = 3;
    diagnosis.members[1].is_new = true;
    diagnosis.members[1].health.connected_members = diagnosis.members[1].health.reached_members = 1 << 1 | 1 << 2;
    expect_verdict(&diagnosis, "degraded: node 2 cannot connect to node 1; no further failure can be tolerated");
    diagnosis.members[0].is_connected = false;
    expect_verdict(&diagnosis, "degraded: node 1 is unreachable; no further failure can be tolerated");
}

Test(diagnosis, a_view_is_partial_unless_the_leader_has_also_lost_the_unreachable_member)
{
    struct diagnosis diagnosis = create_healthy(3);
    diagnosis.members[1].is_connected = false;
    diagnosis_evaluate(&diagnosis);
    expect(diagnosis_is_partial(&diagnosis)); /* The leader has not reported its links. */
    diagnosis.members[0].health.reached_members = 1 << 0 | 1 << 2;
    expect(!diagnosis_is_partial(&diagnosis));
    diagnosis.members[0].health.reached_members |= 1 << 1;
    expect(diagnosis_is_partial(&diagnosis));
}
