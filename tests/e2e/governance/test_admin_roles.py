"""Tests that Lapse's own admin roles are temporary. A role is either requested and approved, or is a standing role with
an owner and an expiry."""

import json
import unittest

import pytest

from tests.support.harness import DOMAIN, Cluster, eventually, grpc, message, principal, refused

pytestmark = pytest.mark.no_sanitizer

DENIED = grpc.StatusCode.PERMISSION_DENIED
RULES = [
    {
        "name": "roles",
        "requesters": ["user:dev*"],
        "resources": [f"lapse/roles/{role}" for role in ("approver", "auditor", "operator")],
    },
    {"name": "all", "requesters": ["user:dev*"], "resources": ["*"]},
]


class AdminRoles(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(nodes=1)
        cls.cluster.__enter__()
        cls.cluster.call("operator", "Policies", "Apply", policy={"name": "roles", "rules": RULES})
        cls.node = cls.cluster.nodes[0]

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def acquire_role(self, role, duration_ms=600_000):
        requested = self.cluster.grants(
            "dev2",
            "Request",
            subject=principal("dev2"),
            resource=f"lapse/roles/{role}",
            actions=["use"],
            justification="INC-7",
            duration_ms=duration_ms,
        )
        return self.cluster.grants("oncall", "Approve", grant_id=requested.grant.id).grant

    def terms(self):
        return {
            term["member"]: term
            for term in map(
                json.loads,
                self.cluster.output(
                    "auditor", "cluster", "roles", "list", "--standing", "--output", "json"
                ).splitlines(),
            )
        }

    def test_revocation_ends_the_backup_audit_stream_and_watch_of_a_temporary_operator(self):
        cluster = self.cluster
        with refused(self, DENIED, "only operators"):
            cluster.call("dev2", "Cluster", "Backup")
        watch = cluster.watch("dev2")
        self.addCleanup(watch.cancel)
        next(watch)
        grant = self.acquire_role("operator")
        eventually("the metric counts the grant", lambda: self.node.metric("lapse_admin_role_grants") == 1)
        self.assertIn(
            "temporary operator",
            cluster.output("dev2", "cluster", "roles", "set", principal("dev2"), "operator", code=2),
        )
        for method, fields in ("AddNode", {"node_id": 9, "address": "127.0.0.1:9"}), ("RemoveNode", {"node_id": 9}):
            with refused(self, DENIED, "temporary operator"):
                cluster.call("dev2", "Cluster", method, **fields)
        backup = cluster.call("dev2", "Cluster", "Backup")
        tail = cluster.stub("dev2", "Audit").Tail(message("Audit", "Tail")(from_revision=1), timeout=180)
        self.addCleanup(tail.cancel)
        next(tail)
        before = cluster.request_active(resource="db/before")
        next(reported for reported in watch if reported.event.grant.id == before.id)

        revoked = cluster.grants("oncall", "Revoke", grant_id=grant.id, reason="done")
        after = cluster.request_active(resource="db/after")
        with refused(self, DENIED, "only operators"):
            cluster.call("dev2", "Cluster", "Backup", backup_id=backup.backup_id)
        with refused(self, DENIED, "only operators and auditors"):
            for reported in tail:
                self.assertLess(reported.record.revision, revoked.revision)
        own = cluster.grants(
            "dev2",
            "Request",
            subject=principal("dev2"),
            resource="db/own",
            actions=["read"],
            justification="mine",
            duration_ms=1000,
        )
        for reported in watch:
            self.assertNotEqual(reported.event.grant.id, after.id)
            if reported.event.grant.id == own.grant.id:
                break

    def test_bulk_revocation_ends_the_watch_of_a_temporary_auditor_before_the_grants_event(self):
        cluster = self.cluster
        others = cluster.request_active(resource="lapse/other")
        grant = self.acquire_role("auditor")
        watch = cluster.watch("dev2")
        self.addCleanup(watch.cancel)
        next(watch)
        cluster.grants("operator", "BulkRevoke", filter={"resource": "lapse/*"}, reason="incident")
        for reported in watch:
            self.assertNotEqual(reported.event.grant.id, others.id)
            if reported.event.grant.id == grant.id:
                break

    def test_G3_partitioned_node_expires_the_role_by_its_own_clock(self):
        with Cluster(nodes=2) as cluster:
            self.cluster = cluster
            cluster.call("operator", "Policies", "Apply", policy={"name": "roles", "rules": RULES})
            listed = lambda: cluster.stub("dev2", "Cluster").ListRoles(
                message("Cluster", "ListRoles")(), metadata=[("lapse-stale", "1")], timeout=60
            )

            def is_denied():
                try:
                    listed()
                except grpc.RpcError as error:
                    return error.code() == DENIED
                return False

            grant = self.acquire_role("auditor", duration_ms=2500)
            cluster.nodes[1].kill()
            eventually("the role expires without a quorum", is_denied)
            self.assertGreaterEqual(cluster.status(cluster.nodes[0]).time_ms, grant.deadline_ms)

    def test_standing_role_expires_with_an_audit_record(self):
        cluster = self.cluster
        cluster.output(
            "operator",
            "cluster",
            "roles",
            "set",
            principal("outsider"),
            "auditor",
            "requester",
            "--owner",
            "OnCall",
            "--duration",
            "1s",
        )
        eventually("the role expires", lambda: "user:outsider" not in self.terms())
        with refused(self, DENIED, "only operators and auditors"):
            cluster.call("outsider", "Cluster", "ListRoles")

        def lapsed():
            records = cluster.output("auditor", "audit", "query", "--subject", "user:outsider", "--output", "json")
            return "EXPIRED" in records and records

        self.assertIn('"owner":"user:oncall"', eventually("the expiry is recorded", lapsed).replace(" ", ""))

    def test_standing_roles_are_in_campaigns_metrics_and_the_report_also_after_a_restart(self):
        cluster = self.cluster
        self.assertEqual({"user:operator", "user:oncall", "user:auditor"} - set(self.terms()), set())
        started = cluster.lapse(
            "operator", "campaign", "start", "q1", "--due", "+14d", "--resource", "lapse/roles/approver"
        )
        self.assertIn("cluster roles list --standing", started.stderr)
        self.assertRegex(
            cluster.output("auditor", "cluster", "roles", "list", "--standing"),
            r"user:oncall .* campaign q1 requires its certification",
        )
        eventually("the metric counts the expiring role", lambda: self.node.metric("lapse_admin_roles_expiring") == 1)
        cluster.output(
            "operator", "cluster", "roles", "certify", "user:oncall", "--duration", "90d", "--owner", "user:dev1"
        )
        self.assertNotIn("campaign q1", cluster.output("auditor", "cluster", "roles", "list", "--standing"))
        eventually("the metric is cleared", lambda: self.node.metric("lapse_admin_roles_expiring") == 0)
        self.assertRegex(
            cluster.lapse("auditor", "report", code=None).stdout, r"user:oncall +approver +approver +user:dev1 +\d{4}"
        )
        self.assertRegex(
            cluster.lapse("auditor", "report", "--format", "html", code=None).stdout,
            r"user:oncall</td>(<td[^>]*>approver</td>){2}<td[^>]*>user:dev1",
        )
        terms = self.terms()
        self.node.kill()
        self.node.start()
        cluster.wait_ready()
        cluster.__dict__.pop("_channels")
        self.assertEqual(self.terms(), terms)

    def test_invalid_usage_is_explained(self):
        def said(*args, code):
            return self.cluster.output("operator", "cluster", "roles", *args, code=code)

        self.assertIn("your own roles", said("certify", "user:operator", code=2))
        self.assertIn("last operator", said("set", "user:operator", "operator", "--duration", "1d", code=10))
        self.assertIn(
            "--expires or --duration", said("certify", "user:oncall", "--duration", "1d", "--expires", "+1d", code=64)
        )
        self.assertIn("--remove", said("set", "user:oncall", "--remove", "--duration", "1d", code=64))
        self.assertIn("only the roles", said("set", "user:dev1", "requester", "--duration", "1d", code=10))
        self.assertIn(f"spiffe://{DOMAIN}/workload/proxy1", said("set", "workload:proxy1", "enforcer", code=6))
