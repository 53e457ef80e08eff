/* Tests how the benchmark judges its rows, with measurements whose verdict is known. */
#include "base/check.h"
#include "bench/profiles/verdict.h"
#include "bench/report/result.h"
#include "tests/unit/unit.h"

#define CORES 2
#define FAULT_MARGIN_MS 120

static const struct bench_targets targets = {.p50_ms = 10, .p99_ms = 40, .kill_ms = 50};

/* Judges a row with a floor of 80 ms and a p99 of 100 ms, whose members are overridden by the JSON object `changes`. */
static json_t *judge(enum fault_target target, const char *changes)
{
    json_t *row = json_pack("{s:s,s:s,s:i,s:{s:i,s:i,s:i}}", "system", "lapse", "profile", "production", "floor", 80,
                            "enforced", "p50", 85, "p99", 100, "max", 110);
    json_t *overrides = json_loads(changes, 0, NULL);
    CHECK(json_object_update_recursive(row, overrides) == 0);
    json_decref(overrides);
    verdict_judge_row(row, &(struct fault){.target = target, .margin_ms = FAULT_MARGIN_MS}, &targets, CORES);
    return row;
}

static void expect_result(enum fault_target target, const char *changes, const char *expected)
{
    json_t *row = judge(target, changes);
    expect_str_eq(result_text(row, "result"), expected, "%s", changes);
    json_decref(row);
}

Test(verdict, without_a_fault_the_targets_are_above_the_floor)
{
    expect_result(TARGET_NO_FAULT, "{\"enforced\": {\"p50\": 90, \"p99\": 120, \"max\": 900}}", "pass");
    expect_result(TARGET_NO_FAULT, "{\"enforced\": {\"p50\": 90.1}}", "fail");
    expect_result(TARGET_NO_FAULT, "{\"enforced\": {\"p99\": 120.1}}", "fail");
}

Test(verdict, the_median_of_the_slowest_revocations_may_exceed_the_floor_by_the_given_or_the_default_margin)
{
    expect_result(TARGET_KILL, "{\"slowest\": {\"enforced\": {\"median\": 130, \"max\": 900}}}", "pass");
    expect_result(TARGET_KILL, "{\"slowest\": {\"enforced\": {\"median\": 131}}}", "fail");
    expect_result(TARGET_FREEZE, "{\"slowest\": {\"enforced\": {\"median\": 200}}}", "pass");
    expect_result(TARGET_FREEZE, "{\"slowest\": {\"enforced\": {\"median\": 201}}}", "fail");
    expect_result(TARGET_FREEZE, "{\"repair\": {\"enforced\": {\"median\": 5000}}}", "pass");
    expect_result(TARGET_NONE, "{\"enforced\": {\"p50\": 5000}}", "pass");
}

Test(verdict, one_wrong_result_fails_a_row_even_if_the_benchmark_was_the_bottleneck)
{
    expect_result(TARGET_NONE, "{\"incomplete\": 1, \"cpu\": {\"relay\": 1}}", "fail");
    expect_result(TARGET_NONE, "{\"false_successes\": 1, \"cpu\": {\"relay\": 1}}", "fail");
    expect_result(TARGET_NONE, "{\"wrong_denials\": 1, \"cpu\": {\"relay\": 1}}", "fail");
    expect_result(TARGET_NONE, "{\"wrong_terminations\": 1, \"cpu\": {\"relay\": 1}}", "fail");
}

Test(verdict, only_the_capacity_curve_may_reject_revocations)
{
    expect_result(TARGET_NONE, "{\"incomplete\": 5, \"rejected\": 5}", "fail");
    expect_result(TARGET_NONE, "{\"incomplete\": 5, \"rejected\": 5, \"profile\": \"capacity\"}", "pass");
    expect_result(TARGET_NONE, "{\"incomplete\": 6, \"rejected\": 5, \"profile\": \"capacity\"}", "fail");
}

static bool is_marked(const char *mark, const char *changes)
{
    json_t *row = judge(TARGET_NONE, changes);
    const bool result = json_is_true(result_get(row, mark));
    json_decref(row);
    return result;
}

Test(verdict, a_growing_backlog_of_reports_is_saturation_although_revocations_are_fast)
{
    expect(!is_marked("saturated", "{\"profile\": \"capacity\", \"backlog_growth\": 0.05}"));
    expect(is_marked("saturated", "{\"profile\": \"capacity\", \"backlog_growth\": 0.06}"));
}

Test(verdict, a_pause_of_the_disk_marks_a_row_as_disturbed_and_does_not_change_its_verdict)
{
    expect(is_marked("disturbed", "{\"disk_probe\": {\"p50\": 0.4, \"max\": 20}}"));
    expect(is_marked("disturbed", "{\"disk_probe\": {\"p50\": 0.4, \"max\": 20}, \"system\": \"etcd\"}"));
    expect(!is_marked("disturbed", "{\"disk_probe\": {\"p50\": 0.4, \"max\": 19}}"));
    expect(!is_marked("disturbed", "{\"disk_probe\": {\"p50\": 8, \"max\": 79}}"), "this disk is always slow");
    expect(!is_marked("disturbed", "{\"disk_probe\": null}"));
    expect_result(TARGET_KILL, "{\"disk_probe\": {\"max\": 159}, \"slowest\": {\"enforced\": {\"median\": 145}}}",
                  "fail");
}

Test(verdict, a_latency_that_the_benchmark_may_have_caused_is_no_result)
{
    static const char *const causes[] = {"\"generator_lag\": {\"p99\": 11}",
                                         "\"relay_lag\": {\"p99\": 11}",
                                         "\"cpu\": {\"generator\": 0.8}",
                                         "\"cpu\": {\"relay\": 0.8}",
                                         "\"cpu\": {\"nodes\": 0.6, \"other\": 0.9}",
                                         "\"cpu\": {\"nodes\": 1.3, \"generator\": 0.3, \"relay\": 0.3}"};
    char changes[200];
    for (size_t i = 0; i < ARRAY_LEN(causes); i++) {
        snprintf(changes, sizeof changes, "{%s, \"enforced\": {\"p50\": 95}}", causes[i]);
        expect_result(TARGET_NO_FAULT, changes, "inconclusive");
        snprintf(changes, sizeof changes, "{%s}", causes[i]);
        expect_result(TARGET_NO_FAULT, changes, "pass");
    }
    expect_result(TARGET_NO_FAULT, "{\"cpu\": {\"nodes\": 1.9}, \"enforced\": {\"p50\": 95}}", "fail");
    expect_result(TARGET_NONE, "{\"omitted_sessions\": 1}", "inconclusive");
}

/* Judges a running cluster on a busy machine, with a p50 of 20 ms and a p99 of 100 ms. */
static void expect_running_result(struct bench_targets given, int lag_ms, const char *expected)
{
    json_t *row =
        json_pack("{s:s,s:s,s:{s:i,s:i},s:{s:i},s:{s:i}}", "system", "lapse", "profile", RESULT_RUNNING_CLUSTER,
                  "enforced", "p50", 20, "p99", 100, "generator_lag", "p99", lag_ms, "cpu", "other", CORES);
    verdict_judge_row(row, NULL, &given, CORES);
    expect_str_eq(result_text(row, "result"), expected, "p50 %u, p99 %u", given.p50_ms, given.p99_ms);
    json_decref(row);
}

Test(verdict, a_running_cluster_has_only_the_given_targets_and_they_are_absolute)
{
    expect_running_result(targets, 0, "pass");
    expect_running_result((struct bench_targets){.p50_ms = 20, .p99_ms = 100, .has_p50 = true, .has_p99 = true}, 0,
                          "pass");
    expect_running_result((struct bench_targets){.p50_ms = 19, .has_p50 = true}, 0, "fail");
    expect_running_result((struct bench_targets){.p99_ms = 50, .has_p99 = true}, 49, "fail");
    expect_running_result((struct bench_targets){.p99_ms = 50, .has_p99 = true}, 50, "inconclusive");
}

static enum verdict conclude(const char *text)
{
    json_t *result = json_loads(text, 0, NULL);
    const enum verdict verdict = verdict_conclude(result);
    json_decref(result);
    return verdict;
}

Test(verdict, a_report_passes_only_if_every_row_passes_and_no_step_failed)
{
    expect_eq(conclude("{\"rows\": [{\"result\": \"pass\"}]}"), VERDICT_PASS);
    expect_eq(conclude("{\"rows\": [{\"result\": \"pass\"}], \"errors\": [\"interrupted\"]}"), VERDICT_ERROR);
    expect_eq(conclude("{\"rows\": [{\"result\": \"pass\"}, {\"result\": \"inconclusive\"}]}"), VERDICT_INCONCLUSIVE);
    expect_eq(conclude("{\"rows\": [{\"result\": \"fail\"}, {\"result\": \"inconclusive\"}]}"), VERDICT_FAIL);
}
