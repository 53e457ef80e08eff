"""Tests probe results. They are recorded in the audit log, verified offline and shown by `lapse report`. Only probers
may submit them, and only privileged users may read them."""

import json
import unittest

import pytest

from tests.support.harness import Cluster, grpc, principal, refused

pytestmark = pytest.mark.no_sanitizer

PROBE_RESULT = 52


def report(target="orders-db", **found):
    return {
        "target": target,
        "kind": "postgresql",
        "resource": "db/prod/orders",
        "rounds": 60,
        "revoked_ms_max": 9,
        **found,
    }


class ProbeResults(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(nodes=1)
        cls.cluster.__enter__()
        cls.cluster.output("operator", "cluster", "roles", "set", principal("dev2"), "prober", "requester")
        cls.cluster.call("dev2", "Cluster", "ReportProbe", report=report())
        cls.cluster.call(
            "dev2", "Cluster", "ReportProbe", report=report("web", violations=1, finding="a page was still shown")
        )

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def query_results(self, user, **more):
        return list(self.cluster.call(user, "Audit", "Query", filter={"types": [PROBE_RESULT]}, **more).records)

    def test_report_lists_faults_first_and_sets_its_exit_code(self):
        text = self.cluster.lapse("auditor", "report", code=7).stdout
        self.assertRegex(
            text,
            r"(?m)^web +\S+ +user:dev2 +ACCESS AFTER REVOCATION OR EXPIRY \(1\)(?s:.*)^orders-db +\S+ +user:dev2 "
            r"+tested 60 times, access ended within 9 ms",
        )
        self.assertIn("a page was still shown", text)
        page = self.cluster.lapse("auditor", "report", "--format", "html", code=7).stdout
        self.assertIn("Probe results", page)

    def test_a_failed_or_inconclusive_probe_is_a_finding_for_operators(self):
        def findings(user):
            found = cluster.call(user, "Cluster", "Status").findings
            return {(each.name, each.culprit) for each in found if each.severity != "notice"}

        with Cluster(nodes=1) as cluster:
            cluster.output("operator", "cluster", "roles", "set", principal("dev2"), "prober")
            cluster.call("dev2", "Cluster", "ReportProbe", report=report())
            self.assertEqual([name for name, _ in findings("operator") if "probe" in name], [])
            for target, result in {"a": "violations", "b": "bypasses", "c": "leftovers", "d": "unknown"}.items():
                cluster.call("dev2", "Cluster", "ReportProbe", report=report(target, **{result: 1}))
            self.assertEqual(
                {finding for finding in findings("operator") if "probe" in finding[0]},
                {("probe_failed", f"target {target}") for target in "abc"} | {("probe_inconclusive", "target d")},
            )
            self.assertIn("degraded: ", cluster.output("operator", "cluster", "status"))
            self.assertIn(("restricted", ""), findings("dev1"))
            self.assertNotIn("target", str(findings("dev1")))

    def test_results_are_found_by_resource_and_verified_offline(self):
        found = self.cluster.output("auditor", "audit", "query", "--resource", "db/prod/*", "--type", "PROBE_RESULT")
        self.assertIn("a page was still shown", found)
        export, keys = self.cluster.dir / "audit.jsonl", self.cluster.dir / "keys.json"
        keys.write_text(self.cluster.audit_keys())
        export.write_text(self.cluster.output("auditor", "audit", "export"))
        self.cluster.output("auditor", "audit", "verify", export, "--keys", keys)
        reported = [json.loads(line) for line in export.read_text().splitlines() if "EVENT_PROBE_RESULT" in line]
        self.assertEqual(len(reported), 2)

    def test_only_probers_submit_results(self):
        for user in ("operator", "proxy1", "dev1"):
            with refused(self, grpc.StatusCode.PERMISSION_DENIED, "prober"):
                self.cluster.call(user, "Cluster", "ReportProbe", report=report("mine"))

    def test_users_who_approve_see_results_and_no_other_records(self):
        """Results are restricted, because they reveal which targets are accessible without a grant."""
        self.cluster.request_active()
        self.assertEqual(len(self.query_results("oncall")), 2)
        self.assertEqual(self.query_results("dev1"), [])
        self.assertEqual(self.query_results("dev2"), [])
        begun = self.cluster.call(
            "oncall", "Audit", "Query", filter={"types": [PROBE_RESULT], "from_ms": -1}, in_force=True
        ).records
        self.assertEqual(list(begun), [], "an approver must not receive the grants of other users")
