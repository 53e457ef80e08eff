"""The Exposures page, the outcome of a revocation, and the conditions for "All is well"."""

import pytest

from tests.integrations.console.pages.case import GREEN, Pages
from tests.support.harness import LONG_LEASES, eventually, principal
from tests.support.point import Point

pytestmark = pytest.mark.external


# Replaces the response to one method: the request fails, or stays pending if the second argument is false.
BREAK_METHOD = """const [method, fails] = arguments, original = window.originalFetch ??= fetch;
const failure = () => new Response('{"code": "internal", "message": "injected fault"}', {status: 500});
fetch = (path, ...more) =>
  (!path.endsWith(method) ? original(path, ...more) : fails ? Promise.resolve(failure()) : new Promise(() => {}));"""


class Exposures(Pages):
    def test_a_revocation_shows_its_exposures_until_they_are_verified_or_attested(self):
        cluster = self.cluster_of(1, settings=LONG_LEASES)
        point = self.enterContext(Point(cluster, "edge-1", lease_ms=60000, ends="SESSIONS"))
        grant = cluster.request_active()
        operator = self.visitor(cluster, "operator")
        operator.press("Exposures")
        operator.sees("No exposure is open")

        point.enforces = False
        cluster.lapse("oncall", "revoke", grant.id, "--reason", "laptop stolen", "--until", "committed")
        retried = point.fail(grant, "kill: operation not permitted", description="sshd pts/3")
        point.fail(grant, "the connection is <b>unknown</b>", description="GET /reports", abandoned=True)
        point.enforces = True
        operator.sees(
            "Session not terminated",
            "sshd pts/3",
            "operation not permitted",
            "<b>unknown</b>",
            "dev1",
            "db/prod/orders",
        )
        self.nothing_serious(operator, "open exposures")
        operator.go("cluster")
        operator.sees("is open at point edge-1", "operation not permitted", "<b>unknown</b>", "lapse exposures")
        self.assertNotIn("All is well", operator.text())

        operator.go(f"revoke/{grant.id}")
        operator.sees("A session could not be terminated", "matches 2 open exposures", "sshd pts/3")
        self.assertEqual(operator.browser.execute_script(GREEN), [])
        self.nothing_serious(operator, "failed revocation")
        point.terminate(retried)
        operator.sees("A session could not be terminated", "matches 1 open exposure")
        (exposure,) = cluster.call("operator", "Enforcement", "ListExposures").exposures
        operator.sees(f"lapse exposures resolve {exposure.id} --reason TEXT")
        operator.types("Reason", "ss shows no connection")
        operator.press("Attest")
        operator.sees("Access has ended, as verified or attested later")

        operator.go("exposures")
        operator.sees("No exposure is open", "Verified", "Attested by operator", "ss shows no connection")
        self.assertNotIn("Attested", str(operator.browser.execute_script(GREEN)))
        self.nothing_serious(operator, "resolved exposures")

    def test_an_absent_point_is_shown_although_no_point_is_registered(self):
        cluster = self.cluster_of(1, settings=LONG_LEASES)
        grant = cluster.request_active()
        with Point(cluster, "edge-1", lease_ms=60000, ends="SESSIONS", locations=["db1:/var/lib/lapse-agent"]) as point:
            point.deregister(not_ended=True)
            eventually("the point has left", lambda: not point.reader.is_alive())
        cluster.lapse("oncall", "revoke", grant.id, "--reason", "laptop stolen", code=7)
        auditor = self.visitor(cluster, "auditor")
        auditor.go(f"revoke/{grant.id}")
        auditor.sees("Existing sessions may still be open", "Enforcement point absent", "edge-1")
        auditor.go("exposures")
        auditor.sees("db1:/var/lib/lapse-agent", "Restart the enforcement point", "dev1")
        self.assertEqual(auditor.browser.execute_script("return document.querySelectorAll('main form').length"), 0)

    def test_check_only_points_and_points_that_do_not_serve_are_shown(self):
        cluster = self.cluster_of(1, settings=LONG_LEASES, starter=True)
        self.enterContext(Point(cluster, "checks-only", lease_ms=60000, ends="NOTHING"))
        grant = cluster.request_active()
        cluster.lapse("oncall", "revoke", grant.id, "--reason", "laptop stolen", code=7)
        operator = self.visitor(cluster, "operator")
        operator.go("exposures")
        operator.sees("Check-only points", "checks-only", "exits with code 7")
        self.assertNotIn("No exposure is open", operator.text())
        self.nothing_serious(operator, "check-only points")
        operator.go("cluster")
        operator.sees("All is well, with", "Notice: Point checks-only is check-only", "connected", "last contact")

        self.enterContext(Point(cluster, "db-1", lease_ms=60000)).problem = "cannot connect to <b>db1</b>:5432"
        self.enterContext(Point(cluster, "edge-1", lease_ms=1000, scope=["web/*"])).pings = False
        operator.sees("Point db-1 cannot serve: cannot connect to <b>db1</b>:5432", "Point edge-1 has been silent")
        self.assertNotIn("All is well", operator.text())
        self.nothing_serious(operator, "points that do not serve")
        oncall = self.visitor(cluster, "oncall")
        oncall.go("cluster")
        oncall.sees("only operators and auditors may read")
        self.assertNotIn("edge-1", oncall.text())

    def test_all_is_well_requires_a_status_and_no_failing_probe(self):
        cluster = self.cluster_of(1, starter=True)
        operator = self.visitor(cluster, "operator")

        def reopen(method, fails):
            operator.go("standing")
            operator.sees("No proxy has reported")
            operator.browser.execute_script(BREAK_METHOD, method, fails)
            operator.go("cluster")

        reopen("no method", False)
        operator.sees("All is well")
        operator.browser.execute_script(BREAK_METHOD, "Cluster/Status", True)
        operator.sees("The cluster status could not be read")
        self.assertNotIn("All is well", operator.text())
        reopen("no method", False)
        operator.sees("All is well")

        cluster.output("operator", "cluster", "roles", "set", principal("dev2"), "prober")
        cluster.call(
            "dev2",
            "Cluster",
            "ReportProbe",
            report={"target": "web", "kind": "http", "resource": "web/shop", "rounds": 60, "violations": 1},
        )
        operator.sees("A probe has found access after a revocation or expiry at target web")
        self.assertNotIn("All is well", operator.text())

        oncall = self.visitor(cluster, "oncall")
        oncall.go("exposures")
        oncall.finds("Exposures", "h1")
        eventually(
            "the refusal is shown",
            lambda: oncall.browser.execute_script("return Boolean(document.querySelector('.failure'))"),
        )
        self.assertNotIn("No exposure is open", oncall.text())
