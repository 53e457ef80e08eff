"""Checks the alerts in dist/monitoring, their tests and their runbooks."""

import pathlib
import re
import shutil
import subprocess
import tempfile

import pytest

from tests.support.harness import ROOT
from tests.support.monitoring import ALERT, ALERTS, DOCS_URL, MONITORING, TESTS

pytestmark = pytest.mark.skipif(shutil.which("promtool") is None, reason="there is no promtool: install prometheus")

THRESHOLD = re.compile(r"(expr: .+ (?:<|>|>=) )(-?\d+)$", re.M)
WAIT = re.compile(r"(for: )(\d+)(?=m$)", re.M)
RUNBOOK = re.compile(rf"runbook_url: '{re.escape(DOCS_URL)}/docs/([^#\n]+)\.html#(.+)'")


def promtool(*args, where=MONITORING):
    return subprocess.run(
        ["promtool", *args],
        cwd=where,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


@pytest.fixture
def alerts():
    return (MONITORING / ALERTS).read_text()


def test_the_configuration_is_valid_and_the_alerts_pass_their_tests():
    for args in (["check", "config", "prometheus.yml"], ["test", "rules", TESTS]):
        done = promtool(*args)
        assert done.returncode == 0, f"promtool {' '.join(args)}:\n{done.stdout}"


def failing_tests(alerts):
    """Returns the names of the alerts whose tests fail with this content of the alerts file."""
    with tempfile.TemporaryDirectory(prefix="lapse-alerts-") as directory:
        (pathlib.Path(directory) / ALERTS).write_text(alerts)
        shutil.copy(MONITORING / TESTS, directory)
        return set(re.findall(r'alertname=\\"(\w+)', promtool("test", "rules", TESTS, where=directory).stdout))


@pytest.mark.parametrize(
    "field, step",
    [
        ("threshold", 1),
        pytest.param("threshold", -1, marks=pytest.mark.long),
        pytest.param("duration", 1, marks=pytest.mark.long),
        pytest.param("duration", -1, marks=pytest.mark.long),
    ],
)
def test_the_tests_detect_a_changed_alert(alerts, field, step):
    """All alerts can be changed at once, because each test covers only one alert."""
    names = {name for name, _, _ in ALERT.findall(alerts)}
    assert len(names) == alerts.count("- alert:"), "an alert's expr doesn't end with a comparison and a whole number"
    if field == "duration":
        names = {name for name in names if re.search(rf"alert: {name}\n.*\n +for:", alerts)}
    pattern = THRESHOLD if field == "threshold" else WAIT
    changed = pattern.sub(lambda found: f"{found[1]}{int(found[2]) + step}", alerts)
    assert names - failing_tests(changed) == set()


def anchors(document):
    """Returns the anchors that GitHub generates from the document's headings."""
    headings = re.findall(r"^#+ (.+)$", (ROOT / document).read_text(), re.M)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_the_runbook_of_each_alert_exists(alerts):
    runbooks = [(f"docs/{page}.md", anchor) for page, anchor in RUNBOOK.findall(alerts)]
    assert len(runbooks) == alerts.count("- alert:"), "an alert has no runbook"
    missing = [f"{document}#{anchor}" for document, anchor in runbooks if anchor not in anchors(document)]
    assert not missing, f"no such section: {', '.join(missing)}"
