"""Tests approvals with the real command and three nodes: multiple steps, quorums, comments, withdrawal, request
timeouts and delegation.

Each decision is committed with its time and the approver's identity. A late, duplicate or unauthorized decision gets a
clear error."""

import json
import unittest

import grpc
import pytest

from tests.support.harness import Cluster, eventually, principal, refused

pytestmark = [
    pytest.mark.users(
        {name: f"user/{name}" for name in ("lead1", "lead2", "dba1", "lapsing")},
        roles={
            "lead1": ["approver"],
            "lead2": ["approver", "requester"],
            "dba1": ["approver"],
            "lapsing": ["requester"],
        },
    ),
    pytest.mark.no_sanitizer,
]

POLICY = """\
policy: production
rules:
  - name: automatic
    requesters: [user:dev*, user:lead*]
    subjects: [user:dev*, user:lead*]
    resources: [db/test/*]
    approval: {automatic: true}
    delegation: {depth: 1}
  - name: own
    requesters: [user:lead*]
    resources: [db/lead/*]
    approval:
      self: true
      steps:
        - count: 2
          approvers: ["*"]
  - name: in-steps
    requesters: [user:dev*, user:lapsing]
    resources: [db/prod/*]
    approval:
      steps:
        - count: 2
          approvers: [user:lead*, user:oncall]
        - approvers: [user:dba*]
  - name: soon
    requesters: [user:lapsing]
    resources: [db/soon/*]
    decide_within: 2s
    approval:
      steps:
        - count: 2
          approvers: [user:lead*]
"""


class Approvals(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.cluster.__enter__()
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)
        file = cls.cluster.dir / "production.yaml"
        file.write_text(POLICY)
        cls.cluster.lapse("operator", "policy", "apply", file)

    def tearDown(self):
        self.cluster.assert_one_history()

    def lapse(self, user, *args, **how):
        return self.cluster.output(user, *args, **how)

    def request(self, user="dev1", resource="db/prod/orders", code=0, *flags):
        return self.lapse(
            user,
            "request",
            "--resource",
            resource,
            "--action",
            "read",
            "--duration",
            "10m",
            "--reason",
            "look at order 4711",
            "--output",
            "id",
            *flags,
            code=code,
        ).strip()

    def grant(self, grant):
        return json.loads(self.lapse("auditor", "get", grant, "--output", "json"))["grant"]

    def test_a_grant_is_active_once_every_step_has_its_approvers_in_order(self):
        grant = self.request()
        self.assertIn("step 1 of 2 comes first", self.lapse("dba1", "approve", grant, code=10))
        self.lapse("oncall", "approve", grant, "--reason", "fine with me")
        output = self.lapse("dba1", "approve", grant, code=10)
        self.assertIn("needs 1 more approval from user:lead* user:oncall", output)
        self.lapse("lead1", "approve", grant, "--reason", "agreed")
        self.assertEqual(self.grant(grant)["state"], "PENDING")
        self.lapse("dba1", "approve", grant, "--reason", "replica is down, so be it")
        got = self.grant(grant)
        self.assertEqual((got["state"], got["policy"], got["rule"]), ("ACTIVE", "production", "in-steps"))
        self.assertEqual(
            [(a["approver"], a["comment"]) for a in got["approvals"]],
            [
                (principal("oncall"), "fine with me"),
                (principal("lead1"), "agreed"),
                (principal("dba1"), "replica is down, so be it"),
            ],
        )
        revisions = [int(a["revision"]) for a in got["approvals"]]
        self.assertEqual(revisions, sorted(set(revisions)))
        self.assertEqual(revisions[-1], int(got["approved_revision"]))

    def test_the_shortest_approved_duration_applies_and_the_requester_sees_both(self):
        grant = self.request()
        self.assertIn("it is for 10m", self.lapse("oncall", "approve", grant, "--duration", "11m", code=1))
        self.lapse("oncall", "approve", grant, "--duration", "0s", code=64)
        with refused(self, grpc.StatusCode.INVALID_ARGUMENT, "duration"):
            self.cluster.grants("oncall", "Approve", grant_id=grant, duration_ms=-1)
        with refused(self, grpc.StatusCode.INVALID_ARGUMENT, "only to an approval"):
            self.cluster.grants("oncall", "Deny", grant_id=grant, duration_ms=1000)
        self.lapse("oncall", "approve", grant, "--duration", "2m")
        self.assertIn("2m (shortened from 10m)", self.lapse("lead1", "list", "--state", "pending"))
        self.assertIn("2m (shortened from 10m)", self.lapse("lead1", "approve", grant, "--duration", "5m"))
        self.lapse("dba1", "approve", grant)
        got = self.grant(grant)
        self.assertEqual(int(got["deadline_ms"]) - int(got["activated_ms"]), 120_000)
        self.assertEqual([int(a.get("duration_ms", 0)) for a in got["approvals"]], [120_000, 300_000, 0])
        self.assertIn("2m (shortened from 10m)", self.lapse("dev1", "get", grant))
        records = self.lapse("auditor", "audit", "query", "--grant", grant, "--output", "json")
        self.assertRegex(records, r'"approved_duration_ms":"?120000\b')
        self.assertRegex(records, r'"requested_duration_ms":"?600000\b')
        evidence = self.cluster.lapse("dev1", "evidence", grant, code=12).stdout
        self.assertRegex(evidence, r"Duration\W+2 ?m\w* \(shortened from 10 ?m")
        self.assertRegex(evidence, r"Approved by user:lead1 \(approval 2\), for 5 ?m\w* instead of 10 ?m")

    def test_duplicate_and_out_of_order_approvals_are_rejected(self):
        grant = self.request()
        self.lapse("oncall", "approve", grant)
        self.assertIn("has approved it already and counts only once", self.lapse("oncall", "approve", grant, code=2))
        self.lapse("lead1", "approve", grant)
        self.assertIn("needs 1 more approval from user:dba*", self.lapse("lead2", "approve", grant, code=2))
        self.lapse("dba1", "approve", grant)
        self.assertIn("is ACTIVE", self.lapse("dba1", "approve", grant, code=10))

    def test_self_approval_is_rejected_unless_the_rule_allows_the_requester(self):
        grant = self.request("lead2", "db/lead/x")
        self.lapse("lead2", "approve", grant)
        self.assertIn("already", self.lapse("lead2", "approve", grant, code=2))
        self.lapse("lead1", "approve", grant)
        self.assertEqual(self.grant(grant)["state"], "ACTIVE")
        self.cluster.call(
            "operator",
            "Cluster",
            "SetRoles",
            request_id="dev1-approves",
            binding={"member": principal("dev1"), "roles": ["requester", "approver"]},
        )
        self.assertIn(
            "approvers cannot decide requests for themselves", self.lapse("dev1", "approve", self.request(), code=2)
        )

    def test_automatic_rule_approves_immediately_and_is_recorded(self):
        got = self.grant(self.request(resource="db/test/orders"))
        self.assertEqual(
            (got["state"], got["automatic"], got.get("approvals"), got["rule"]), ("ACTIVE", True, None, "automatic")
        )
        self.assertEqual(got["approved_ms"], got["requested_ms"])

    def test_undecided_request_times_out_as_its_rule_specifies(self):
        grant = self.request("lapsing", "db/soon/x")
        self.lapse("lead1", "approve", grant)
        eventually("the request times out", lambda: self.grant(grant)["state"] == "TIMED_OUT")
        self.assertIn("TIMED_OUT", self.lapse("lead2", "approve", grant, code=10))
        self.assertEqual(len(self.grant(grant)["approvals"]), 1)

    def test_requester_can_withdraw_and_an_earlier_approver_can_deny(self):
        withdrawn, denied = self.request(), self.request()
        self.lapse("oncall", "approve", withdrawn)
        self.lapse("dev1", "drop", withdrawn, "--reason", "found another way")
        self.lapse("oncall", "approve", denied)
        self.lapse("oncall", "deny", denied, "--reason", "on second thought")
        for grant, state in ((withdrawn, "CANCELLED"), (denied, "DENIED")):
            self.assertEqual(self.grant(grant)["state"], state)
            self.assertIn(state, self.lapse("lead1", "approve", grant, code=10))

    def test_a_child_is_no_deeper_wider_or_longer_than_its_parent(self):
        parent = self.request(resource="db/test/*")
        child = self.request("dev1", "db/test/orders", 0, "--parent", parent)
        self.assertLessEqual(int(self.grant(child)["deadline_ms"]), int(self.grant(parent)["deadline_ms"]))
        self.assertIn("allows no further delegation", self.request("dev1", "db/test/orders", 2, "--parent", child))
        self.assertIn("does not cover", self.request("dev1", "db/prod/orders", 2, "--parent", parent))
        self.lapse("dev1", "drop", parent)
        self.assertEqual(self.grant(child)["state"], "REVOKED")

    def test_every_approver_can_list_and_revoke_the_grants_they_approved(self):
        grant = self.request()
        for user in ("oncall", "lead1", "dba1"):
            self.lapse(user, "approve", grant)
        for user in ("oncall", "lead1", "dba1"):
            self.assertIn(grant, self.lapse("auditor", "list", "--approver", principal(user), "--output", "id"))
        self.lapse("operator", "revoke", "--approver", principal("lead1"), "--reason", "was never asked")
        self.assertEqual(self.grant(grant)["state"], "REVOKED")

    def test_approvals_survive_a_crash_of_all_nodes(self):
        grant = self.request()
        self.lapse("oncall", "approve", grant, "--reason", "first")
        self.lapse("lead1", "approve", grant, "--reason", "second")
        for node in self.cluster.nodes:
            node.kill()
        for node in self.cluster.nodes:
            node.launch()
        self.cluster.wait_ready()
        self.assertEqual([a["comment"] for a in self.grant(grant)["approvals"]], ["first", "second"])
        self.lapse("dba1", "approve", grant)
        self.assertEqual(self.grant(grant)["state"], "ACTIVE")
