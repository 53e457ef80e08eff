"""Tests break-glass access with the real command and three nodes. The grant requires a reason, is active immediately
and is marked. Another user must review it in time; an overdue review bars its requester and subject until it is
closed."""

import json
import unittest

import grpc
import pytest

from tests.support.harness import Cluster, eventually, message, principal, refused

pytestmark = [
    pytest.mark.users(
        {name: f"user/{name}" for name in ("lead1", "lead2", "dev3", "dev4")},
        roles={"lead1": ["approver", "requester"], "lead2": ["approver"], "dev3": ["requester"], "dev4": ["requester"]},
    ),
    pytest.mark.no_sanitizer,
]

POLICY = """\
policy: emergency
rules:
  - name: within-a-day
    break_glass: true
    requesters: [user:dev*, user:lead*]
    resources: [db/prod/*]
    max_duration: 30m
    justification: {min_length: 10}
    approval: {automatic: true}
    review: {within: 24h, reviewers: [user:lead*]}
  - name: at-once
    break_glass: true
    requesters: [user:dev*]
    subjects: [user:dev*]
    resources: [db/soon/*]
    approval: {automatic: true}
    review: {within: 2s, reviewers: [user:lead*]}
  - name: normal
    requesters: ["*"]
    subjects: ["*"]
    resources: ["*"]
    delegation: {depth: 1}
"""


class BreakGlass(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.cluster.__enter__()
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)
        file = cls.cluster.dir / "emergency.yaml"
        file.write_text(POLICY)
        cls.cluster.lapse("operator", "policy", "apply", file)

    def tearDown(self):
        self.cluster.assert_one_history()

    def lapse(self, user, *args, **how):
        return self.cluster.output(user, *args, **how)

    def request(self, user, *flags, resource="db/prod/orders", why="the orders are lost", code=0):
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
            why,
            "--output",
            "id",
            *flags,
            code=code,
        ).strip()

    def break_glass(self, user="dev1", *flags, **kwargs):
        return self.request(user, "--break-glass", *flags, **kwargs)

    def close(self, user, grant, verdict="justified", comment="restored 14 orders", **kwargs):
        return self.lapse(user, "break-glass", "close", grant, "--verdict", verdict, "--reason", comment, **kwargs)

    def reviews(self, *flags):
        return {
            r["name"]: r
            for r in map(
                json.loads, self.lapse("auditor", "break-glass", "list", "--output", "json", *flags).splitlines()
            )
        }

    def test_grant_is_active_immediately_marked_and_awaits_review(self):
        grant = self.break_glass()
        got = json.loads(self.lapse("dev1", "get", grant, "--output", "json"))["grant"]
        self.assertEqual((got["state"], got["break_glass"], got["rule"]), ("ACTIVE", True, "within-a-day"))
        review = self.reviews()[grant]
        self.assertEqual(
            (review["requester"], review["justification"], review.get("overdue")),
            (principal("dev1"), "the orders are lost", None),
        )
        self.assertEqual(int(review["due_ms"]) - int(review["opened_ms"]), 24 * 3600 * 1000)
        self.assertIn(grant, self.lapse("lead1", "break-glass", "list"))
        self.close("lead1", grant)
        self.assertNotIn(grant, self.reviews())
        self.assertIn("no review of grant", self.close("lead1", grant, code=3))

    def test_a_reviewer_reads_the_evidence_of_the_grant_under_review_and_nothing_else(self):
        def evidence(user, grant):
            document = json.loads(self.cluster.lapse(user, "evidence", grant, "--format", "json", code=None).stdout)
            checks = {check["what"]: check["status"] for check in document["checks"]}
            return {name: document[name] for name in ("grant", "timeline", "sessions", "uses")} | {"checks": checks}

        def assert_unreadable(user, grant):
            self.assertIn("no record of this grant", self.lapse(user, "evidence", grant, code=3))

        approved = self.request("dev1")
        self.lapse("lead1", "approve", approved)
        grant, own = self.break_glass(), self.break_glass("lead1")
        self.lapse("operator", "revoke", grant, "--reason", "the orders are back")
        seen = evidence("lead1", grant)
        self.assertEqual(seen, evidence("dev1", grant))
        self.assertIn("EVENT_REVOKED", [entry["type"] for entry in seen["timeline"]])
        self.assertEqual(evidence("lead1", own)["grant"]["id"], own)

        assert_unreadable("lead1", approved)
        assert_unreadable("oncall", grant)  # The rule does not name this approver.
        assert_unreadable("dev3", grant)
        for selection in ({}, {"grant_id": grant}, {"subject": principal("dev1")}):
            page = self.cluster.call("lead1", "Audit", "Query", filter=selection)
            self.assertNotIn(principal("dev1").encode(), page.SerializeToString())
        with refused(self, grpc.StatusCode.PERMISSION_DENIED):
            next(self.cluster.stub("lead1", "Audit").Tail(message("Audit", "Tail")(filter={"grant_id": grant})))

        self.lapse("operator", "cluster", "roles", "set", principal("lead2"), "requester")
        assert_unreadable("lead2", grant)  # The rule names this user, who is no longer an approver.
        self.close("lead1", grant)
        assert_unreadable("lead1", grant)
        self.lapse("operator", "cluster", "roles", "set", principal("lead2"), "approver")
        self.close("lead2", own)

    def test_a_reviewer_does_not_receive_the_parent_that_ended_the_grant(self):
        def streamed(user):
            responses = self.cluster.stub(user, "Audit").Evidence(message("Audit", "Evidence")(grant_id=grant))
            return b"".join(response.SerializeToString() for response in responses)

        parent = self.request("dev1", resource="db/prod/*", why="a private matter")
        self.lapse("oncall", "approve", parent)
        grant = self.break_glass("dev1", "--parent", parent)
        self.lapse("operator", "revoke", parent, "--reason", "done")
        self.assertIn(b"a private matter", streamed("dev1"))
        self.assertNotIn(b"a private matter", streamed("lead1"))
        self.assertIn(b"parent ended", streamed("lead1"))
        self.close("lead1", grant)

    def test_grant_requires_a_rule_a_reason_a_short_duration_and_an_immediate_start(self):
        self.assertIn("justification", self.break_glass(why="help", code=10))
        self.assertIn("must start immediately", self.break_glass("dev1", "--not-before", "+10m", code=1))
        output = self.lapse(
            "dev1",
            "request",
            "--break-glass",
            "--resource",
            "db/prod/orders",
            "--action",
            "read",
            "--duration",
            "2h",
            "--reason",
            "the orders are lost",
            code=10,
        )
        self.assertIn("30", output)
        self.break_glass(resource="host/web1", code=2)

    def test_requester_and_unrelated_user_cannot_close_the_review(self):
        grant = self.break_glass("lead1")
        self.assertIn("cannot review it", self.close("lead1", grant, code=2))
        self.assertIn("may close the review: user:lead*", self.close("oncall", grant, code=2))
        self.assertIn("only an approver", self.close("dev2", grant, code=2))
        self.assertIn("only an approver", self.close("operator", grant, code=2))
        self.close("lead2", grant, verdict="misused", comment="there was no incident")

    def test_an_overdue_review_bars_requester_and_subject_until_it_is_closed(self):
        grant = self.break_glass("dev3", "--subject", principal("dev4"), resource="db/soon/x")
        eventually("the review is overdue", lambda: self.reviews("--overdue").get(grant))
        for user, flags in (
            ("dev3", ()),
            ("dev4", ()),
            ("dev3", ("--break-glass",)),
            ("dev1", ("--subject", principal("dev4"))),
        ):
            self.assertIn(f"the review of break-glass grant {grant} is overdue", self.request(user, *flags, code=10))
        self.request("dev2")
        self.close("lead1", grant, verdict="misused", comment="nothing was lost")
        for user, flags in (("dev3", ()), ("dev4", ()), ("dev1", ("--subject", principal("dev4")))):
            self.request(user, *flags)

    def test_a_review_is_still_open_and_still_due_after_all_nodes_have_died(self):
        grant = self.break_glass()
        late = self.break_glass("dev2", resource="db/soon/y")
        for node in self.cluster.nodes:
            node.kill()
        for node in self.cluster.nodes:
            node.launch()
        self.cluster.wait_ready()
        self.assertIn(grant, self.reviews())
        eventually("the other review is overdue", lambda: self.reviews("--overdue").get(late))
        self.assertIn("is blocked", self.request("dev2", code=10))
        self.close("lead1", late)
        self.close("lead1", grant)

    def test_invalid_usage_is_explained(self):
        grant = self.break_glass()
        self.assertIn(
            "verdict",
            self.lapse("lead1", "break-glass", "close", grant, "--verdict", "perhaps", "--reason", "x", code=64),
        )
        self.assertIn(
            "requires --reason", self.lapse("lead1", "break-glass", "close", grant, "--verdict", "justified", code=64)
        )
        self.assertIn("id", self.close("lead1", "nonsense", code=1))
        self.close("lead1", grant)
