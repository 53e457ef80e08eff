"""Tests `lapse why`, which collects the denials of nodes, agents and guards from all nodes. Denials survive a restart,
and a flood occupies one row."""

import json
import re
import signal
import time
import unittest

from tests.support.harness import LAPSE, Cluster, eventually, free_ports, principal
from tests.support.probe import Probe
from tests.support.proxies import Process, fetch


class Why(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.cluster.__enter__()
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)

    def why(self, user, *args, code=0):
        return self.cluster.lapse(user, "why", *args, code=code)

    def request(self, user, resource, node, code):
        self.cluster.lapse(
            user,
            "request",
            "--resource",
            resource,
            "--action",
            "read",
            "--duration",
            "15m",
            "--reason",
            "a slow query",
            "--endpoints",
            node.endpoint,
            code=code,
        )

    def refusals(self, *args):
        """Returns all recorded denials, each with the ID of the node that stores it."""
        responses = [
            json.loads(line)
            for line in self.cluster.lapse("auditor", "why", *args, "--output", "json", code=None).stdout.splitlines()
        ]
        return [
            {**refusal, "node": int(response["node_id"])}
            for response in responses
            for refusal in response.get("refusals", [])
        ]

    def test_a_denied_request_is_shown_with_its_reason_also_after_a_restart_of_its_node(self):
        first, second, _ = self.cluster.nodes
        self.cluster.lapse("operator", "lock", "resource", "db/closed", "--reason", "being moved", "--yes")
        self.request("dev1", "db/closed", second, code=10)
        self.request("dev1", "db/closed", second, code=10)
        output = self.why("dev1", "db/closed", "read").stdout
        for words in (
            "refused 2 times by node 2, call Request",
            "db/closed, read, for user:dev1",
            "being moved",
            "Now: denied",
        ):
            self.assertIn(words, output)
        self.assertIn("only operators and auditors", self.why("dev2", "user:dev1", "db/closed", "read", code=2).stderr)

        second.kill(signal.SIGTERM)
        eventually(
            "the output names the node that was not queried",
            lambda: "Node 2 was not queried" in self.why("auditor", "user:dev1", "db/closed", "read", code=6).stderr,
        )
        second.start()
        self.cluster.wait_ready()
        self.assertIn("refused 2 times by node 2", self.why("auditor", "user:dev1", "db/closed", "read").stdout)

    def test_calls_denied_for_lack_of_permission_are_shown_to_the_caller(self):
        for command in (["cluster", "roles", "list"], ["audit", "export"]):
            self.cluster.lapse("dev2", *command, "--endpoints", self.cluster.nodes[0].endpoint, code=2)
        output = self.why("dev2", "--limit", "100").stdout
        self.assertRegex(output, "by node 1, call ListRoles\\n  why:  only operators and auditors may list roles")
        self.assertRegex(output, "by node 1, call Tail\\n  why:  only operators and auditors may read")

    def test_user_without_a_role_is_shown_as_such(self):
        self.request("outsider", "db/prod/orders", self.cluster.nodes[0], code=2)
        output = self.why("operator", "user:outsider", "db/prod/orders", "read").stdout
        self.assertIn("by node 1, call Request", output)
        self.assertIn("has no role", output)

    def test_checks_denied_at_a_guard_and_an_agent_are_shown_with_the_ended_grant(self):
        grant = self.cluster.request_active(resource="db/prod/stock")
        access = (principal("dev1"), "db/prod/stock", "read")
        port = self.agent()
        with Probe(self.cluster, "edge-1", nodes=[self.cluster.nodes[2]], lease_ms=3000).wait_deciding() as probe:
            eventually("the guard permits", lambda: probe.ask("check", *access)["permit"])
            self.cluster.lapse("operator", "revoke", grant.id, "--reason", "laptop lost", code=None)
            self.assertFalse(probe.ask("check", *access)["permit"])
            body = json.dumps(dict(zip(("subject", "resource", "action"), access)))
            self.assertIn(
                '"permit":false', fetch(port, "/v1/check", {"Content-Type": "application/json"}, "POST", body)[2]
            )
            eventually(
                "both points have reported the denial",
                lambda: {"edge-1", "agent-1"} <= {refusal.get("point") for refusal in self.refusals(*access)},
            )
        output = self.why("dev1", "db/prod/stock", "read").stdout
        cause = f"grant {grant.id} was revoked by user:operator at .*: laptop lost\n"
        self.assertRegex(output, f"^Now: denied, {cause}Request one: lapse request --resource db/prod/stock")
        for point in "edge-1", "agent-1":
            self.assertRegex(output, f"by enforcement point {point}\n.*\n  why:  {cause}")

    def test_each_denial_is_explained_by_the_state_of_its_own_grant_at_that_time(self):
        def deny(resource, action="read"):
            self.cluster.lapse("dev2", "check", principal("dev2"), resource, action, code=2)

        def request(resource):
            terms = {"actions": ["read"], "justification": "a slow query", "duration_ms": 600_000}
            return self.cluster.grants("dev2", "Request", resource=resource, **terms).grant.id

        def causes(user, *args):
            return dict(
                re.findall(r"  what: (own/\S+, \w+), .*\n  why:  (.*)", self.why(user, *args, "--limit", "100").stdout)
            )

        revoked, pending, denied = request("own/revoked/*"), request("own/pending"), request("own/denied")
        self.cluster.lapse("oncall", "approve", revoked)
        self.cluster.lapse("oncall", "deny", denied, "--reason", "no ticket")
        self.cluster.lapse("operator", "revoke", "--resource", "own/revoked/*", "--reason", "wrong ticket")
        for resource in "own/revoked/a", "own/pending", "own/denied", "own/never", "own/later":
            deny(resource)
        deny("own/revoked/a", "write")
        self.assertIn(
            f"Now: denied, request {pending} is still pending\n", self.why("dev2", "own/pending", "read").stdout
        )
        time.sleep(0.1)  # The nodes' estimates of cluster time differ slightly.
        self.cluster.lapse("oncall", "approve", pending)
        self.cluster.lapse("oncall", "deny", request("own/later"))

        found = causes("dev2")
        self.assertIn(revoked, causes("auditor", "user:dev2")["own/revoked/a, read"])
        self.assertRegex(
            found["own/revoked/a, read"], f"^grant {revoked} was revoked by user:operator at .*: wrong ticket$"
        )
        self.assertRegex(found["own/denied, read"], f"^request {denied} was denied by user:oncall at .*: no ticket$")
        self.assertEqual(found["own/pending, read"], f"request {pending} was still pending")
        for access in "own/never, read", "own/later, read":
            self.assertEqual(found[access], "no active grant allows this access")
        self.assertNotIn("revoked", found["own/revoked/a, write"])
        self.assertIn("Now: denied, no active grant allows this access\n", self.why("dev2", "own/never", "read").stdout)

    def test_a_guard_reports_its_latest_denials_when_it_is_closed(self):
        access = (principal("dev2"), "db/prod/last", "read")
        probe = Probe(self.cluster, "edge-3").wait_deciding()
        self.assertFalse(probe.ask("check", *access)["permit"])
        self.assertEqual(probe.quit(), 0)
        self.assertEqual([refusal["point"] for refusal in self.refusals(*access)], ["edge-3"])

    def agent(self):
        certificate, key, ca = self.cluster.pki.files("proxy1")
        port = free_ports(1)[0]
        config = self.cluster.dir / "agent.conf"
        config.write_text(
            f"[cluster]\nendpoints = {self.cluster.nodes[0].endpoint}\ncertificate = {certificate}\nkey = {key}\n"
            f"ca-file = {ca}\n"
            f"[point]\nid = agent-1\nscope = db/*\ntermination = none\n[http]\nlisten = 127.0.0.1:{port}\n"
        )
        agent = Process("agent", self.cluster.dir, LAPSE, "agent", "--config", config).start()
        self.addCleanup(agent.stop)
        eventually("the agent decides", lambda: fetch(port, "/readyz")[0] == 200)
        return port

    def test_G8_a_flood_at_a_guard_costs_one_row(self):
        access = (principal("dev2"), "db/prod/flood", "read")
        with Probe(self.cluster, "edge-2", pause_us=0, lease_ms=3000).wait_deciding() as probe:
            probe.ask("watch", "flood", *access)
            eventually(
                "100,000 are counted",
                lambda: sum(int(refusal["count"]) for refusal in self.refusals(*access)) >= 100000,
            )
        rows = self.refusals(*access)
        self.assertEqual([(refusal["point"], refusal["reason"]) for refusal in rows], [("edge-2", "NO_GRANT")])
