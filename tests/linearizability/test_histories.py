"""Checks with Porcupine that concurrent calls are linearizable, and that barriers hold at two agents, under faults.

run.sh builds the checker and runs this file. checker/model.go is the specification."""

import collections
import contextlib
import json
import os
import pathlib
import random
import re
import subprocess
import time

import pytest

from tests.linearizability.deployment import FAULTS, Deployment
from tests.support import logs
from tests.support.harness import BUILD, WAIT_TIMEOUT_S, eventually

pytestmark = [
    pytest.mark.external,
    pytest.mark.usefixtures("default_timing"),
]

CHECKER = BUILD / "tests/linearizability/checker"
OPERATIONS = re.findall(r'operation = "(.*?)"', (pathlib.Path(__file__).parent / "checker/model.go").read_text())


@pytest.fixture
def deployment():
    assert CHECKER.exists(), "the checker is not built; run tests/linearizability/run.sh"
    with contextlib.ExitStack() as stack:
        yield Deployment(stack)


def check_histories(deployment, faults, failures, defect=""):
    """Runs the checker during the faults, and returns its numbers of verdicts and operations."""
    command = [CHECKER, "-nodes", deployment.endpoints, "-agents", deployment.sockets]
    command += ["-pki", deployment.cluster.pki.dir, "-failures", failures, "-defect", defect]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as checker:
        try:
            for fault in faults:
                deployment.inject(fault)
            output, _ = checker.communicate(timeout=10 * WAIT_TIMEOUT_S)
        finally:
            checker.kill()
    assert checker.returncode == 0
    return json.loads(output)


@pytest.mark.parametrize(
    "defect, fault",
    [
        ("stale-reads", Deployment.isolate),
        ("no-barrier", Deployment.cut_agent),
        ("new-ids", Deployment.kill),
        ("blind-unlocks", Deployment.kill),
    ],
)
def test_a_planted_defect_is_rejected(deployment, tmp_path, defect, fault):
    eventually(
        "a history is illegal",
        lambda: "illegal" in check_histories(deployment, [fault] * 2, tmp_path, defect)["verdicts"],
    )
    assert list(tmp_path.glob("history-*.html"))


def test_G2_calls_are_linearizable_and_G5_barriers_hold(deployment):
    verdicts, operations = collections.Counter(), collections.Counter()
    failures = os.environ[logs.VARIABLE]
    until = time.monotonic() + int(os.environ.get("LAPSE_SEARCH_SECONDS", 1800))
    while not verdicts or time.monotonic() < until:
        result = check_histories(deployment, random.sample(FAULTS, len(FAULTS)), failures)
        verdicts.update(result["verdicts"])
        operations.update(result["operations"])
        print(f"{operations.total()} operations in {verdicts.total()} histories: {dict(verdicts)}")
        assert not verdicts.keys() & {"illegal", "undecided"}, f"open {failures}/history-*.html"
        deployment.cluster.assert_one_history()
    print(dict(operations))
    assert [name for name in OPERATIONS if not operations[f"{name} OK"]] == [], "these operations never succeeded"
