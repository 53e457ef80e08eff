"""The oracle for health: injects each fault of faults.py into a real deployment, and compares all displays with the
table. The displays are `lapse cluster status`, `lapse cluster check`, the console in Chromium, /readyz and the alerts
of a real Prometheus. They must report the fault and its culprit, and must clear after the repair.

The alerts have shortened durations. tests/repository/test_alerts.py tests the shipped durations with promtool."""

import contextlib
import re
import signal

import pytest

from tests.integrations.common.health.alerts import IGNORED, Alerts
from tests.integrations.common.health.deployment import Deployment, UpgradedCluster
from tests.integrations.common.health.faults import FAULTS, OLD_LEVEL, Fault
from tests.integrations.console.pages.visitor import Owner
from tests.support.harness import eventually

pytestmark = pytest.mark.external

HEALTHY = Fault("healthy", (), None)


def contains(text, pattern):
    return re.search(pattern, text, re.I | re.M) is not None


class Displays(contextlib.ExitStack):
    """Each method `compare_*` returns the display's content if that contradicts the fault, and otherwise None."""

    def __init__(self, **options):
        super().__init__()
        with contextlib.ExitStack() as stack:
            self.deployment = stack.enter_context(Deployment(**options))
            self.alerts = stack.enter_context(Alerts(self.deployment, "shortened", is_shortened=True))
            self.operator = stack.enter_context(Owner(self.deployment.cluster, "operator"))
            self.alerts.wait_scraped()
            self.push(stack.pop_all())

    def run(self, *arguments):
        done = self.deployment.lapse(*arguments, "--timeout", "10s", code=None)
        return done.returncode, done.stdout, f"exit code {done.returncode}\n{done.stdout}{done.stderr}"

    def compare_status(self, fault):
        _, output, content = self.run("cluster", "status")
        verdict = output.strip().rpartition("\n")[2]
        if fault.finding is None or fault.severity == "notice":
            is_right = verdict.startswith("healthy:")
        else:
            is_right = verdict.startswith(("degraded:", "unavailable:")) and contains(verdict, fault.finding)
        # The remedy follows a finding, or a group of findings, on an indented line.
        has_finding = fault.finding is None or contains(output, rf"^{fault.severity} .*{fault.finding}[\s\S]*^ +\S")
        return None if is_right and has_finding else content

    def compare_check(self, fault):
        code, output, content = self.run("cluster", "check")
        fails = fault.finding is not None and fault.severity == "critical"
        label = "FAILED" if fails else "warning"
        has_finding = fault.finding is None or contains(output, rf"^{label} .*{fault.finding}")
        return None if code == (1 if fails else 0) and has_finding else content

    def compare_console(self, fault):
        self.operator.go(fault.page)
        text = self.operator.text()
        if fault.finding is None:
            return None if "All is well" in text and "is check-only" not in text else text
        is_reassuring = "All is well" in text or "No exposure is open" in text
        return None if contains(text, fault.page_text or fault.finding) and not is_reassuring else text

    def compare_readiness(self, fault):
        """Also asserts that a fault at one resource leaves the other points ready."""
        deployment, wrong = self.deployment, {}
        nodes = {f"node{node.id}": node for node in deployment.cluster.nodes}
        is_local_fault = fault.finding is None or fault.reason
        for name in [*nodes, *deployment.points] if is_local_fault else fault.unready:
            (status, body), (liveness, _) = (
                nodes[name].http(path) if name in nodes else deployment.probe(name, path)
                for path in ("/readyz", "/healthz")
            )
            is_right = status == 503 and contains(body, fault.reason) if name in fault.unready else status == 200
            if not is_right or liveness != 200:
                wrong[name] = f"/readyz: {status} {body.strip()}; /healthz: {liveness}"
        return wrong or None

    def compare_alerts(self, fault):
        active = [alert["labels"] for alert in self.alerts.list_active()]
        if not fault.alerts:
            return active or None
        missing = self.alerts.find_missing(fault.alerts)
        return f"missing: {missing}\nactive: {active}" if missing else None

    def expect(self, fault):
        """Waits until all displays agree with the fault in the same round."""
        # The cheap displays come first, and a round stops at the first contradiction.
        names = "alerts", "readiness", "console", "status", "check"
        compare = lambda name: getattr(self, f"compare_{name}")(fault)
        self.alerts.discover()
        try:
            eventually(f"the displays show: {fault.name}", lambda: not any(map(compare, names)), pause_s=0.5)
        except AssertionError as timeout:
            wrong = "".join(f"\n--- wrong display: {name}\n{content}" for name in names if (content := compare(name)))
            raise AssertionError(f"{timeout}{wrong}") from None


@pytest.fixture(scope="module")
def shared():
    """Holds the displays between tests. A test that fails closes them, so that its fault affects no other test."""
    displays = []
    yield displays
    for each in displays:
        each.close()


@contextlib.contextmanager
def use_displays(shared):
    displays = shared.pop() if shared else Displays()
    with contextlib.ExitStack() as on_failure:
        on_failure.push(displays)
        displays.expect(HEALTHY)
        yield displays
        displays.expect(HEALTHY)
        on_failure.pop_all()
    shared.append(displays)


@pytest.mark.parametrize("fault", FAULTS, ids=lambda fault: fault.name)
def test_all_displays_name_the_fault_until_it_is_repaired(shared, fault):
    with use_displays(shared) as displays, fault.inject(displays.deployment):
        displays.expect(fault)


def test_all_displays_name_a_feature_level_that_lacks_security_fixes():
    with Displays(cluster_type=UpgradedCluster) as displays:
        with OLD_LEVEL.inject(displays.deployment):
            displays.expect(OLD_LEVEL)
        displays.expect(HEALTHY)


# --- Routine operations -----------------------------------------------------------------------------------------------


def restart_nodes(deployment, alerts):
    for node in deployment.cluster.nodes:
        assert node.kill(signal.SIGTERM) == 0
        node.launch()
        deployment.cluster.wait_ready()
        eventually(
            "the node has caught up",
            lambda: deployment.lapse("cluster", "status", "--voters", "3", code=None).returncode == 0,
        )


def deploy_points(deployment, alerts):
    """Replaces an agent with one that has a new ID, as a Deployment of Kubernetes does, and restarts all points."""
    for name in "web-a", "web-b":
        deployment.add_web_agent(name, "sessions")
        deployment.wait_ready()
        alerts.discover()
        alerts.wait_scraped()
        assert deployment.points.pop(name).stop() == 0
    alerts.discover()
    for point in deployment.points.values():
        assert point.stop() == 0
        point.start()
        deployment.wait_ready()


@pytest.mark.parametrize("operation", [restart_nodes, deploy_points])
def test_a_routine_operation_raises_none_of_the_shipped_alerts(shared, operation):
    with use_displays(shared) as displays:
        with Alerts(displays.deployment, operation.__name__, is_shortened=False) as alerts:
            alerts.wait_scraped()
            operation(displays.deployment, alerts)
            displays.expect(HEALTHY)
            alerts.wait_scraped()
            eventually("no alert is pending", lambda: all(each["state"] == "firing" for each in alerts.list_active()))
            fired = f'count_over_time(ALERTS{{alertstate="firing",alertname!~"{"|".join(IGNORED)}"}}[1h])'
            assert alerts.query(fired) == []
