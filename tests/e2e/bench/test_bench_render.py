"""Tests the verdict and the comparison that `lapse-bench render` derives from stored results with known contents."""

import copy
import json

import pytest

from tests.support.harness import BUILD, ROOT, run

pytestmark = pytest.mark.no_sanitizer

BENCH = BUILD / "bench/lapse-bench"


def create_result(slowest=(100, 110, 130), **changes):
    """Returns a result with one fault. Each round has slower revocations before the fault and during its repair."""
    row = {"profile": "production", "system": "lapse", "fault": "leader-frozen", "label": "Leader frozen", "rate": 1}
    row |= {"result": "pass", "targets": {"median": 261}, "enforced": {"p50": 85}, "cpu": {"nodes": 1}}
    row["slowest"] = {"enforced": {"median": slowest[len(slowest) // 2]}}
    row["timeline"] = [{"start": -1000, "repair": 2500, "latencies": [900, ms, 5, None, 900]} for ms in slowest]
    machine = {"cores": 2, "kernel": "Linux 6.1", "file_system": "ext4"}
    return {"schema": "lapse-bench-report/3", "machine": machine, "rows": [row | changes]}


@pytest.fixture
def compare(tmp_path):
    """Returns a function that returns the printed comparison without its padding, and the page."""

    def render(baseline, result):
        for name, contents in ("old", baseline), ("new", result):
            (tmp_path / name).write_text(json.dumps(contents))
        output = run(BENCH, "render", "--from", "new", "--baseline", "old", "--html", "page", cwd=tmp_path).stdout
        return " ".join(output.split()), (tmp_path / "page").read_text()

    return render


@pytest.mark.parametrize(
    "slowest, figure, change",
    [
        ((131, 160, 170), "160 (131 to 170, n=3)", "+50, slower"),
        ((130, 160, 170), "160 (130 to 170, n=3)", "+50, ranges overlap"),
        ((80, 90, 99), "90 (80 to 99, n=3)", "-20, faster"),
        ((500,), "500", "+390, spread unknown"),
    ],
)
def test_a_change_is_judged_by_the_spread_over_the_rounds(compare, slowest, figure, change):
    output, page = compare(create_result(), create_result(slowest, result="fail"))
    assert f"| 110 (100 to 130, n=3) | {figure} | {change} | pass / fail |" in output
    assert change in page


def test_a_row_of_only_one_run_is_shown(compare):
    output, _ = compare(create_result(), create_result(profile="agents"))
    assert "| Lapse, agents | Leader frozen | Slowest, median | - | 110" in output
    assert "n=3) | - | - | pass / - |" in output


def test_the_markdown_tables_show_the_time_above_the_floor(tmp_path):
    latencies = {"enforced": {"p50": 102.5, "p99": 150, "max": 1300}, "repair": {"enforced": {"max": 99}}}
    (tmp_path / "result").write_text(json.dumps(create_result(floor=100, **latencies)))
    run(BENCH, "render", "--from", "result", "--markdown", "tables", cwd=tmp_path)
    assert "| Leader frozen | 100 | +2.5 | +50 | +1,200 | -1.0 |" in (tmp_path / "tables").read_text()


@pytest.mark.parametrize("is_disturbed", [False, True])
def test_a_disturbed_row_is_marked_and_keeps_its_figures(tmp_path, is_disturbed):
    result = create_result(result="fail", enforced={"p50": 85, "p99": 220, "max": 269}, disturbed=is_disturbed or None)
    (tmp_path / "result").write_text(json.dumps(result))
    run(BENCH, "render", "--from", "result", "--markdown", "tables", cwd=tmp_path)
    [line] = [line for line in (tmp_path / "tables").read_text().splitlines() if "| 85 / 220 / 269 |" in line]
    assert line.endswith("| fail; disturbed by a disk pause |" if is_disturbed else "| fail |")


def test_only_the_conditions_that_differ_are_listed(compare):
    baseline = json.loads((ROOT / "docs/reference/performance.json").read_text())
    result = copy.deepcopy(baseline)
    result["machine"]["processor"] = "<other>"
    result["profiles"]["production"]["points"] = 3
    result["rows"][0]["rate"] = 7
    output, page = compare(baseline, result)
    assert (
        f"| --- | | Machine, processor | {baseline['machine']['processor']} | <other> | "
        "| Profile, production, points | 30 | 3 | | Lapse, production, No fault, rate | 100 | 7 | | System |"
    ) in output
    assert "<other>" not in page
    assert ", slower" not in output and ", faster" not in output


@pytest.mark.parametrize(
    "changes, sentence",
    [
        ({"enforced": {"max": 1028}}, "at most 1,028 ms"),
        ({"targets": None}, "No latency target applied"),
        ({"bottleneck": "the relay forwarded data late"}, "The machine was overloaded"),
        ({"disturbed": True}, "A pause of the disk disturbed 1 row."),
        ({"cpu": {"nodes": 1.5, "points": 0.4}}, "The machine was overloaded"),
        ({"profile": "running cluster", "observation": "node 2 unreachable, " * 80 + "election"}, "election."),
    ],
)
def test_the_verdict_states_its_limits_completely(compare, changes, sentence):
    output, page = compare(create_result(), create_result(**changes))
    baseline, _, verdict = output.partition("|")[0].partition("This run:")
    assert sentence not in baseline
    assert sentence in verdict and sentence in page
    assert verdict.endswith("were wrongly terminated. ")
