/* Tests the list of findings: its limits, its order, and what a caller without the operator role receives. */
#include "node/health/diagnosis.h"
#include "tests/unit/unit.h"

static struct findings findings, restricted;

static void teardown(void)
{
    findings_free(&findings);
    findings_free(&restricted);
}

TestSuite(findings, .fini = teardown);

static const char *finish_with_verdict(void)
{
    static char verdict[DIAGNOSIS_VERDICT_SIZE];
    const struct diagnosis one_node = {.n_members = 1, .members = {{.id = 1, .is_voter = true}}};
    findings_finish(&findings);
    diagnosis_write_verdict(&one_node, &findings, verdict);
    return verdict;
}

Test(findings, every_kind_has_a_unique_name_a_category_and_a_remedy)
{
    for (int kind = 0; kind < FINDING_KINDS; kind++) {
        const struct finding_spec *spec = &finding_specs[kind];
        expect(spec->name != NULL && spec->category != NULL && spec->remedy != NULL, "kind %d", kind);
        for (int other = 0; other < kind; other++)
            expect(strcmp(spec->name, finding_specs[other].name) != 0, "%s", spec->name);
    }
}

Test(findings, only_notices_leave_the_cluster_healthy)
{
    findings_add(&findings, FINDING_NO_POLICY, FINDING_NOTICE, "", "no policy");
    expect_str_eq(finish_with_verdict(), "healthy: no failure can be tolerated");
    findings_add(&findings, FINDING_BACKUP_OLD, FINDING_WARNING, "", "old backup");
    findings_add(&findings, FINDING_POINT_SILENT, FINDING_CRITICAL, "point web", "web is silent");
    expect_str_eq(finish_with_verdict(), "degraded: web is silent; old backup; no failure can be tolerated");
}

Test(findings, G8_many_warnings_are_counted_and_do_not_hide_a_critical_finding)
{
    for (int i = 0; i < 1000; i++)
        findings_add(&findings, FINDING_ROLE_EXPIRED, FINDING_WARNING, "user:dev1", "%0300d", i);
    findings_add(&findings, FINDING_ROLE_EXPIRED, FINDING_CRITICAL, "workload:backup", "the backup job");
    const char *verdict = finish_with_verdict();
    expect_eq(findings.n, FINDINGS_PER_KIND + 2);
    expect_str_eq(findings.list[0].culprit, "workload:backup");
    expect_str_eq(findings.list[findings.n - 1].summary, "991 more findings of the kind role_expired");
    expect(strstr(verdict, "degraded: the backup job; ") == verdict, "%s", verdict);
    expect(strstr(verdict, "; 8 more findings; no failure can be tolerated") != NULL, "%s", verdict);
}

Test(findings, restricted_problems_are_hidden_but_not_reported_as_health)
{
    findings_add(&restricted, FINDING_NO_POLICY, FINDING_NOTICE, "", "no policy");
    findings_merge(&findings, &restricted, false);
    expect_eq(findings.n, 0);
    findings_add(&restricted, FINDING_POINT_SILENT, FINDING_CRITICAL, "point web", "web is silent");
    findings_merge(&findings, &restricted, false);
    expect_str_eq(finish_with_verdict(), "degraded: there are problems that only operators and auditors may read; no "
                                         "failure can be tolerated");
    expect(findings.n == 1 && findings.list[0].culprit[0] == '\0');
}

Test(findings, a_summary_is_truncated_at_a_character_boundary)
{
    findings_add(&findings, FINDING_EXPOSURE_OPEN, FINDING_CRITICAL, "", "%0*d\xc3\xa9", FINDING_SUMMARY_SIZE - 2, 0);
    expect_eq(strlen(findings.list[0].summary), FINDING_SUMMARY_SIZE - 2);
}
