"""Tests eligibility (an expiring permission to request access) and recertification campaigns, with the real command."""

import json
import time
import unittest

import pytest

from tests.support.harness import Cluster, eventually, principal

pytestmark = pytest.mark.no_sanitizer

POLICY = """\
policy: eligible
rules:
  - name: orders
    requesters: ["spiffe://example.org/user/*"]
    resources: ["db/*"]
    eligibility: required
"""


class Eligibility(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.cluster.__enter__()
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)
        cls.cluster.call(
            "operator", "Cluster", "SetRoles", binding={"member": principal("dev2"), "roles": ["requester", "operator"]}
        )

    def tearDown(self):
        for name in self.lapse("operator", "eligibility", "list", "--output", "id").split():
            self.lapse("operator", "eligibility", "remove", name)
        for name in self.lapse("operator", "campaign", "list", "--output", "id").split():
            self.lapse("operator", "campaign", "close", name)

    def lapse(self, user, *args, **how):
        return self.cluster.output(user, *args, **how)

    def put(self, name, member="dev1", resource="db/prod/*", expires="+30d", by="operator", **kwargs):
        member = principal(member) if "*" not in member else member
        return self.lapse(
            by,
            "eligibility",
            "put",
            name,
            "--member",
            member,
            "--resource",
            resource,
            "--expires",
            expires,
            "--reason",
            "on call for orders",
            **kwargs,
        )

    def listed(self, what="eligibility"):
        return {
            o["name"]: o for o in map(json.loads, self.lapse("auditor", what, "list", "--output", "json").splitlines())
        }

    def request(self, resource="db/prod/orders", code=0):
        return self.lapse(
            "dev1",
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
            code=code,
        )

    def test_eligibility_is_listed_on_every_node_and_can_be_removed(self):
        self.assertIn("orders is saved", self.put("orders"))
        for node in self.cluster.nodes:
            row = self.lapse("auditor", "eligibility", "list", node=node)
            self.assertIn(principal("dev1"), row)
            self.assertIn("never", row)
        self.assertEqual(self.listed()["orders"]["put_by"], principal("operator"))
        self.assertIn("is removed", self.lapse("operator", "eligibility", "remove", "orders", "--reason", "moved"))
        self.assertEqual(self.lapse("auditor", "eligibility", "list"), "No eligibility.\n")
        self.assertIn("eligibility not found", self.lapse("operator", "eligibility", "remove", "orders", code=3))
        self.cluster.assert_one_history()

    def test_rule_that_requires_eligibility_rejects_other_requesters(self):
        path = self.cluster.dir / "eligible.yaml"
        path.write_text(POLICY)
        self.lapse("operator", "policy", "apply", path)
        self.addCleanup(self.lapse, "operator", "policy", "remove", "eligible", "--last")
        self.assertIn("eligib", self.request(code=10))
        self.put("orders")
        self.request()
        used = self.listed()["orders"]
        self.assertEqual(used["uses"], "1")
        self.assertGreater(int(used["used_ms"]), 0)
        self.request("db/test/orders", code=10)
        self.lapse("operator", "eligibility", "remove", "orders")
        self.request(code=10)

    def test_eligibility_expires(self):
        self.put("short", expires="+2s")
        eventually("the eligibility has expired", lambda: "short" not in self.listed())
        self.cluster.assert_one_history()

    def test_certification_extends_the_expiry_and_self_certification_is_rejected(self):
        self.put("orders", member="dev2")
        before = self.listed()["orders"]["expires_ms"]
        output = self.lapse("dev2", "eligibility", "certify", "orders", "--expires", "+60d", code=2)
        self.assertIn("cannot certify your own", output)
        self.assertIn(
            "cannot extend your own",
            self.put("orders", member=principal("dev2") + "*", by="dev2", expires="+60d", code=2),
        )
        self.assertIn("you cannot make yourself eligible", self.put("mine", member="dev2", by="dev2", code=2))
        self.lapse("operator", "eligibility", "certify", "orders", "--expires", "+60d", "--reason", "still on call")
        after = self.listed()["orders"]
        self.assertGreater(int(after["expires_ms"]), int(before))
        self.assertEqual((after["certified_by"], after["reason"]), (principal("operator"), "still on call"))

    def test_uncertified_eligibility_in_a_campaign_expires(self):
        self.put("a")
        self.put("b", member="dev2", resource="db/*")
        self.put("c", resource="web/*")
        self.lapse(
            "operator",
            "campaign",
            "start",
            "q1",
            "--due",
            "+15s",
            "--resource",
            "db/prod/*",
            "--reason",
            "every quarter",
        )
        self.assertEqual(self.listed("campaign")["q1"]["items"], 2)
        self.lapse("operator", "eligibility", "certify", "a", "--expires", "+60d")
        eventually("the campaign has finished", lambda: "q1" not in self.listed("campaign"))
        self.assertEqual(sorted(self.listed()), ["a", "c"])
        self.cluster.assert_one_history()

    def test_closing_a_campaign_keeps_all_eligibility(self):
        self.put("a")
        self.lapse("operator", "campaign", "start", "q2", "--due", "+14d")
        self.assertIn(
            "a campaign with this name is in progress",
            self.lapse("operator", "campaign", "start", "q2", "--due", "+7d", code=10),
        )
        self.assertIn("2", self.lapse("auditor", "campaign", "list"))
        self.lapse("operator", "campaign", "close", "q2", "--reason", "begun by mistake")
        self.assertEqual(self.lapse("auditor", "campaign", "list"), "There are no open campaigns.\n")
        self.assertIn("a", self.listed())

    def test_invalid_usage_is_explained(self):
        self.assertIn("may not PUT_ELIGIBILITY", self.put("x", by="oncall", code=2))
        self.assertIn("expires_ms is in the past", self.put("x", expires="2020-01-01T00:00:00Z", code=1))
        self.assertIn("days away", self.put("x", expires="+400d", code=1))
        self.assertIn("name may contain only", self.put("a b", code=1))
        self.assertIn("resource must be", self.put("x", resource="db//x", code=1))
        self.assertIn("requires --member", self.lapse("operator", "eligibility", "put", "x", code=64))
        self.assertIn(
            "due_ms is in the past",
            self.lapse("operator", "campaign", "start", "x", "--due", "2020-01-01T00:00:00Z", code=1),
        )
        self.assertIn("requires a subcommand", self.lapse("operator", "campaign", code=64))
        self.lapse("dev1", "eligibility", "list", code=2)

    def test_retried_call_is_idempotent(self):
        end = time.strftime("%Y-%m-%dT00:00:00Z", time.gmtime(time.time() + 40 * 86400))
        args = ("eligibility", "certify", "orders", "--expires", end, "--request-id", "certify-1")
        self.put("orders", expires="+10d")
        first = self.lapse("operator", *args)
        self.assertIn("result of an earlier call", self.lapse("operator", *args))
        self.assertNotIn("result of an earlier call", first)

    def test_eligibility_survives_a_leader_crash(self):
        self.put("orders")
        leader = self.cluster.leader()
        leader.kill()
        self.put("more")
        leader.start()
        self.cluster.wait_ready()
        self.assertEqual(sorted(self.listed()), ["more", "orders"])
        self.cluster.assert_one_history()
