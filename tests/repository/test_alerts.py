"""Checks the alerts in dist/monitoring, their tests and their runbooks."""

import json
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


# The findings that the two general alerts leave to another alert.
OWN_ALERTS = {
    "critical": {
        "audit_disputed": "LapseAuditDisputed",
        "disk_low": "LapseDiskLow",
        "exposure_open": "LapseExposureOpen",
        "history_lost": "LapseHistoryLost",
        "no_quorum": "LapseClusterDown",
        "node_lease_lost": "LapseNodeLeaseLost",
        "node_unreachable": "LapseNodeDown",
        "point_cannot_serve": "LapsePointCannotServe",
        "revocation_pending": "LapseRevocationOpen",
    },
    "warning": {
        "audit_backup_old": "LapseAuditBackupOld",
        "audit_corrupt": "LapseAuditCorrupt",
        "backup_missing": "LapseBackupOld",
        "backup_old": "LapseBackupOld",
        "certificate_rejected": "LapseCertificateRejected",
        "exposure_open": "LapseExposureOpen",
        "link_down": "LapsePeerUnreachable",
        "node_degraded": "LapseNodeDegraded",
        "node_unreachable": "LapseNodeDown",
        "point_lost": "LapsePointSilent",
        "probe_inconclusive": "LapseProbeInconclusive",
        "quota_used": "LapseQuotaNearlyUsed",
        "revocation_pending": "LapseRevocationOpen",
        "webhook_failing": "LapseWebhookFailing",
        "webhook_skipped": "LapseWebhookEventsDropped",
    },
}
# A reboot must not page an operator. An exposure or a pending revocation must do so if it lasts, even after a restore.
OTHER_SEVERITY = {("node_unreachable", "critical"), ("exposure_open", "warning"), ("revocation_pending", "warning")}


def test_every_warning_and_critical_finding_raises_an_alert_of_its_severity(alerts, tmp_path):
    kinds = set(re.findall(r'\[FINDING_\w+\] = \{"(\w+)"', (ROOT / "node/health/findings.c").read_text()))
    severities = dict(re.findall(r"- alert: (\w+)\n.*?labels: \{severity: (\w+)", alerts, re.S))
    for severity, own in OWN_ALERTS.items():
        for kind, name in own.items():
            assert kind in kinds and (severities[name] != severity) == ((kind, severity) in OTHER_SEVERITY), name

    labels = '{{kind="{}",severity="{}"}}'.format
    series = [f"lapse_findings{labels(kind, severity)}" for kind in kinds for severity in ("notice", *OWN_ALERTS)]
    expected = [labels(kind, severity) for severity, own in OWN_ALERTS.items() for kind in kinds - own.keys()]
    query = {
        "expr": 'count by (kind, severity) (ALERTS{alertstate="firing",kind!=""})',
        "eval_time": "5m",
        "exp_samples": [{"labels": each, "value": 1} for each in expected],
    }
    inputs = [{"series": each, "values": "1x5"} for each in ("lapse_ready", *series)]
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": [query]}
    (tmp_path / TESTS).write_text(json.dumps({"rule_files": [str(MONITORING / ALERTS)], "tests": [test]}))
    done = promtool("test", "rules", tmp_path / TESTS)
    assert done.returncode == 0, done.stdout


def anchors(document):
    """Returns the anchors that GitHub generates from the document's headings."""
    headings = re.findall(r"^#+ (.+)$", (ROOT / document).read_text(), re.M)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_the_runbook_of_each_alert_exists(alerts):
    runbooks = [(f"docs/{page}.md", anchor) for page, anchor in RUNBOOK.findall(alerts)]
    assert len(runbooks) == alerts.count("- alert:"), "an alert has no runbook"
    missing = [f"{document}#{anchor}" for document, anchor in runbooks if anchor not in anchors(document)]
    assert not missing, f"no such section: {', '.join(missing)}"
