"""Tests `lapse probe` against a web server. It must report each planted fault in its first round, and must raise no
false alarm."""

import json
import os
import signal
import time
import unittest

import pytest

from tests.integrations.probe.probe_targets import LyingPoint, WebPoint
from tests.support.harness import LAPSE, Cluster, assert_conventional, eventually, rounds, run
from tests.integrations.probe.prober import FAULT, NOT_KNOWN, RIGHT, Prober, Web
from tests.support.proxies import fetch

pytestmark = pytest.mark.slow

HISTOGRAM = 'lapse_probe_enforcement_seconds_count{{target="reports",cause="{}"}} '


class SlowPoint(WebPoint):
    """Simulates two servers at one address. After the grant ends, one denies access, and the other allows it after the
    prober's timeout."""

    n_after_end = 0

    def allows_access(self):
        self.n_after_end += bool(self.seen_grants) and not self.grants
        if self.n_after_end % 2 == 0:
            return bool(self.grants)
        time.sleep(1)
        return True


class BusyPoint(LyingPoint):
    """Simulates an application that rejects the prober although Lapse allowed the request. nginx forwards that response
    like any page."""

    def answer(self):
        return super().answer() if self.grants or not self.seen_grants else (403, "ALLOWS")


class ProbeTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster())
        cls.web = Web(
            cls.cluster.dir,
            ",".join(node.endpoint for node in cls.cluster.nodes),
            cls.cluster.pki.files("proxy1"),
            cls.addClassCleanup,
        )

    def finds(self, code, *words, **targets):
        found, output = Prober(self.cluster, targets).once()
        self.assertEqual(found, code, output)
        for word in words:
            self.assertIn(word, output)

    def test_all_checks_pass_for_a_correct_target(self):
        self.finds(RIGHT, "reports: OK", reports=self.web.target())

    def test_a_refusal_by_the_application_is_not_counted_as_a_denial_by_lapse(self):
        with BusyPoint(self.cluster, "busy", ["busy/*"]) as point:
            target = {
                "kind": "http",
                "resource": "busy/probe",
                "action": "read",
                "url": f"http://127.0.0.1:{point.server.server_port}/",
            }
            self.finds(NOT_KNOWN, "access failed, but the error is not a denial by Lapse: HTTP 403", busy=target)

    def test_a_round_that_is_interrupted_reports_no_result_for_its_target(self):
        prober = Prober(self.cluster, {"stopped": self.web.target(**{"access-ms": 60000})}, "stopped").start()
        self.addCleanup(prober.stop)
        eventually(
            "the second round waits for the deadline", lambda: prober.metric("lapse_probe_rounds_total", "stopped")
        )
        self.assertEqual(prober.stop(), 0)
        records = self.cluster.output(
            "auditor", "audit", "query", "--output", "json", "--type", "PROBE_RESULT"
        ).splitlines()
        (result,) = [
            target
            for target in (json.loads(record)["record"]["readable"]["probe"] for record in records)
            if target["target"] == "stopped"
        ]
        self.assertGreater(result["rounds"], 0)
        self.assertNotIn("unknown", result)

    def test_a_renewed_certificate_is_used_and_that_of_another_principal_requires_a_restart(self):
        prober = Prober(self.cluster, {"reports": self.web.target()}, "replaced", interval_s=1).start()
        self.addCleanup(prober.stop)
        eventually("a round is complete", prober.complete)
        own = self.cluster.pki.files("probe")[:2]
        for path in own:
            self.addCleanup(path.write_bytes, path.read_bytes())

        def install(name):
            for path, other in zip(own, self.cluster.pki.files(name)):
                path.write_bytes(other.read_bytes())

        run(LAPSE, "pki", "issue", "user/probe", "--dir", self.cluster.pki.dir, "--name", "expiring", "--days", "1")
        install("expiring")
        eventually(
            "a node sees the new certificate",
            lambda: any(
                0 < node.metric("lapse_client_certificates_remaining_seconds") <= 86400 for node in self.cluster.nodes
            ),
        )
        install("dev1")
        eventually("the prober asks for a restart", lambda: "principal has changed from" in prober.log())

    def test_a_connected_node_is_no_longer_used_after_its_certificate_is_revoked(self):
        # Only the prober receives the CRL, so the nodes keep its connection open.
        prober = Prober(self.cluster, {"reports": self.web.target()}, "crl", interval_s=1)
        own = self.cluster.pki.copy(self.cluster.dir / "crl-pki")
        prober.path.write_text(prober.path.read_text().replace(str(self.cluster.pki.dir), str(own.dir)))
        self.addCleanup(prober.start().stop)
        eventually("a round is complete", prober.complete)
        for node in self.cluster.nodes:
            run(LAPSE, "pki", "revoke", "--dir", own.dir, own.files(f"node{node.id}")[0])
        eventually(
            "the prober rejects the nodes",
            lambda: any(
                "probe inconclusive" in line and "certificate" in line and "revoked" in line
                for line in prober.log().splitlines()
            ),
        )

    def test_each_target_of_one_resource_is_probed(self):
        targets = {name: self.web.target() for name in ("front", "back", "side")}
        prober = Prober(self.cluster, targets, "turns").start()
        self.addCleanup(prober.stop)

        def count():
            return [prober.metric("lapse_probe_rounds_total", target) for target in targets]

        eventually("the targets have been probed several times", lambda: sum(count()) >= 6)
        self.assertGreater(min(count()), 0)

    def test_long_pauses_between_access_attempts_do_not_outlast_the_grant(self):
        self.finds(RIGHT, "reports: OK", reports=self.web.target(**{"pause-ms": 60000}))

    def test_two_consecutive_runs_are_both_in_the_audit_log(self):
        """A prober's grant without a recorded result would suggest that the prober's certificate had been stolen."""
        for _ in range(2):
            self.finds(RIGHT, "twice: OK", twice=self.web.target())
        records = self.cluster.output("auditor", "audit", "query", "--type", "PROBE_RESULT").splitlines()
        self.assertEqual(len([record for record in records if record.endswith("twice")]), 2, records)

    def test_a_cache_in_front_of_nginx_is_found(self):
        self.finds(
            FAULT,
            "cached: FAULT: the target allowed access after revocation or expiry",
            cached=self.web.target(self.web.cache_port),
        )

    def test_a_new_fault_is_counted_and_in_the_audit_log_at_once(self):
        prober = Prober(
            self.cluster,
            {
                "daily": self.web.target(
                    url=f"http://127.0.0.1:{self.web.cache_port}/reports/daily", resource="web/reports/daily"
                )
            },
            "daily",
        ).start()
        self.addCleanup(prober.stop)

        def recorded():
            records = self.cluster.output("auditor", "audit", "query", "--output", "json").splitlines()
            return any(
                "daily" in record and "allowed access after revocation or expiry" in record for record in records
            )

        eventually("the audit log contains the fault", recorded)
        self.assertGreater(prober.metric("lapse_probe_violations_total", "daily"), 0)
        self.assertIn(
            "probe failed: the target does not enforce access correctly",
            [line["message"] for line in prober.lines("error")],
        )

    def test_a_way_to_bypass_nginx_is_found(self):
        way = {"bypass.application": f"http://127.0.0.1:{self.web.application.server_port}/reports/probe"}
        self.finds(FAULT, "reports: FAULT: application is accessible without a grant", reports=self.web.target(**way))

    def test_a_point_that_confirms_but_keeps_allowing_access_is_found(self):
        with LyingPoint(self.cluster, "liar", ["api/*"]) as point:
            target = {
                "kind": "http",
                "resource": "api/probe",
                "action": "read",
                "url": f"http://127.0.0.1:{point.server.server_port}/",
            }
            self.finds(FAULT, "api: FAULT: the target allowed access after revocation or expiry", api=target)

    def test_with_a_timeout_after_revocation_the_result_is_inconclusive(self):
        with SlowPoint(self.cluster, "slow", ["slow/*"]) as point:
            target = {
                "kind": "http",
                "resource": "slow/probe",
                "action": "read",
                "url": f"http://127.0.0.1:{point.server.server_port}/",
                "timeout-ms": 500,
            }
            self.finds(
                NOT_KNOWN, "access failed, but the error is not a denial by Lapse: Timeout was reached", slow=target
            )

    def test_another_grant_of_the_prober_is_no_alarm(self):
        """A pipeline runs `--once` with the same certificate as the permanent prober."""
        daily, pipeline = (
            Prober(self.cluster, {"reports": self.web.target()}, name) for name in ("all-day", "pipeline")
        )
        daily.start()
        self.addCleanup(daily.stop)
        for _ in range(rounds(3, 8)):
            code, output = pipeline.once()
            self.assertNotEqual(code, FAULT, output)
        self.assertEqual(daily.lines("error"), [])

    def test_when_the_target_is_unavailable_the_result_is_inconclusive(self):
        self.finds(
            NOT_KNOWN,
            "is not accessible with a grant: HTTP 404",
            gone=self.web.target(url=f"http://127.0.0.1:{self.web.agent_port}/nothing"),
        )
        self.finds(NOT_KNOWN, "no rule of any policy", writes=self.web.target(action="write"))

    def test_when_a_prober_is_killed_the_next_one_cleans_up_without_an_alarm(self):
        for sig in signal.SIGKILL, signal.SIGTERM:
            prober = Prober(self.cluster, {"reports": self.web.target()}).start()
            mine = lambda: self.cluster.output(
                "operator", "list", "--subject", "user:probe", "--state", "ACTIVE", "--output", "id"
            ).split()
            eventually("the prober has an active grant", mine)
            prober.stop(sig)
            if sig == signal.SIGTERM:
                self.assertEqual(mine(), [])
            self.finds(RIGHT, reports=self.web.target())

    def test_no_alarm_while_nodes_are_killed(self):
        """Runs many rounds without a pause. With LAPSE_LONG=1, it runs LAPSE_PROBE_ROUNDS rounds (default 2000)."""
        # The other targets of the long run slow this one down, and its grant must last until it is revoked.
        targets = {"reports": self.web.target(**{"access-ms": rounds(2000, 10_000)})}
        for n in range(rounds(0, 60)):
            url = f"http://127.0.0.1:{self.web.port}/reports/{n}"
            targets[f"reports-{n}"] = self.web.target(url=url, resource=f"web/reports/{n}", **{"pause-ms": 100})
        prober = Prober(self.cluster, targets).start()
        self.addCleanup(prober.stop)
        prober.raises_no_alarm(self, rounds(12, int(os.environ.get("LAPSE_PROBE_ROUNDS", 2000))))
        page = fetch(prober.metrics_port, "/metrics")[2]
        for end in "revocation", "deadline":
            self.assertRegex(page, HISTOGRAM.format(end).replace("{", r"\{") + "[1-9]")
        self.assertEqual(prober.stop(), 0)
        self.assertIn("PROBE_RESULT", self.cluster.output("auditor", "audit", "query", "--output", "json"))
        assert_conventional(self, page)
