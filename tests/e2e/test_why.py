#!/usr/bin/python3
"""`lapse why`: what nodes, agents and guards have refused, asked for at all nodes, also after a restart; and a flood that costs one row."""

import json
import signal
import unittest

from harness import Cluster, LAPSE, eventually, free_ports, principal
from probe import Probe
from proxies import Process, fetch


class Why(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.cluster.__enter__()
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)

    def why(self, user, *args, code=0):
        return self.cluster.lapse(user, "why", *args, code=code)

    def request(self, user, resource, node, code):
        self.cluster.lapse(user, "request", "--resource", resource, "--action", "read", "--duration", "15m", "--reason", "a slow query",
                           "--endpoints", node.endpoint, code=code)

    def refusals(self, *args):
        """All that are known, each with the node that keeps it."""
        answers = [json.loads(line) for line in self.cluster.lapse("auditor", "why", *args, "--output", "json", code=None).stdout.splitlines()]
        return [{**refusal, "node": int(answer["node_id"])} for answer in answers for refusal in answer.get("refusals", [])]

    def test_a_denied_request_is_told_with_its_reason_also_after_a_restart_of_its_node(self):
        first, second, _ = self.cluster.nodes
        self.cluster.lapse("operator", "lock", "resource", "db/closed", "--reason", "being moved", "--yes")
        self.request("dev1", "db/closed", second, code=5)
        self.request("dev1", "db/closed", second, code=5)
        said = self.why("dev1", "db/closed", "read").stdout
        for words in ("refused 2 times by node 2, call Request", "db/closed, read, for user:dev1", "being moved", "Now: denied"):
            self.assertIn(words, said)
        self.assertIn("only operators and auditors", self.why("dev2", "user:dev1", "db/closed", "read", code=2).stderr)

        second.kill(signal.SIGTERM)
        eventually("it is named as not asked", lambda: "Node 2 was not queried" in self.why("auditor", "user:dev1", "db/closed", "read", code=6).stderr)
        second.start()
        self.cluster.wait_ready()
        self.assertIn("refused 2 times by node 2", self.why("auditor", "user:dev1", "db/closed", "read").stdout)

    def test_calls_that_somebody_may_not_make_are_told_to_them(self):
        for command in (["cluster", "roles", "list"], ["audit", "export"]):
            self.cluster.lapse("dev2", *command, "--endpoints", self.cluster.nodes[0].endpoint, code=2)
        said = self.why("dev2", "--limit", "100").stdout
        self.assertRegex(said, "by node 1, call ListRoles\\n  why:  only operators and auditors may list roles")
        self.assertRegex(said, "by node 1, call Tail\\n  why:  only operators and auditors may read")

    def test_who_has_no_role_is_told_so(self):
        self.request("stranger", "db/prod/orders", self.cluster.nodes[0], code=2)
        said = self.why("operator", "user:stranger", "db/prod/orders", "read").stdout
        self.assertIn("by node 1, call Request", said)
        self.assertIn("has no role", said)

    def test_checks_that_said_no_at_a_guard_and_an_agent_are_told_with_the_grant_that_had_ended(self):
        grant = self.cluster.request_active(resource="db/prod/stock")
        question = (principal("dev1"), "db/prod/stock", "read")
        port = self.agent()
        with Probe(self.cluster, "edge-1", nodes=[self.cluster.nodes[2]], lease_ms=3000).wait_deciding() as probe:
            eventually("the guard permits", lambda: probe.ask("check", *question)["permit"])
            self.cluster.lapse("operator", "revoke", grant.id, "--reason", "laptop lost", code=None)
            self.assertFalse(probe.ask("check", *question)["permit"])
            body = json.dumps(dict(zip(("subject", "resource", "action"), question)))
            self.assertIn('"permit":false', fetch(port, "/v1/check", {"Content-Type": "application/json"}, "POST", body)[2])
            eventually("both have told", lambda: {"edge-1", "agent-1"} <= {refusal.get("point") for refusal in self.refusals(*question)})
        said = self.why("dev1", "db/prod/stock", "read").stdout
        for words in ("by enforcement point edge-1", "by enforcement point agent-1", f"Before that: grant {grant.id} was REVOKED", "laptop lost",
                      "Request one: lapse request --resource db/prod/stock"):
            self.assertIn(words, said)

    def test_a_guard_that_is_closed_tells_what_it_has_just_refused(self):
        question = (principal("dev2"), "db/prod/last", "read")
        probe = Probe(self.cluster, "edge-3").wait_deciding()
        self.assertFalse(probe.ask("check", *question)["permit"])
        self.assertEqual(probe.quit(), 0)
        self.assertEqual([refusal["point"] for refusal in self.refusals(*question)], ["edge-3"])

    def agent(self):
        certificate, key, ca = self.cluster.pki.files("proxy1")
        port = free_ports(1)[0]
        config = self.cluster.dir / "agent.conf"
        config.write_text(f"[cluster]\nendpoints = {self.cluster.nodes[0].endpoint}\ncertificate = {certificate}\nkey = {key}\nca-file = {ca}\n"
                          f"[point]\nid = agent-1\nscope = db/*\n[http]\nlisten = 127.0.0.1:{port}\n")
        agent = Process("agent", self.cluster.dir, LAPSE, "agent", "--config", config).start()
        self.addCleanup(agent.stop)
        eventually("the agent decides", lambda: fetch(port, "/readyz")[0] == 200)
        return port

    def test_G8_a_flood_at_a_guard_costs_one_row(self):
        question = (principal("dev2"), "db/prod/flood", "read")
        with Probe(self.cluster, "edge-2", pause_us=0, lease_ms=3000).wait_deciding() as probe:
            probe.ask("watch", "flood", *question)
            eventually("100,000 are counted", lambda: sum(int(refusal["count"]) for refusal in self.refusals(*question)) >= 100000)
        rows = self.refusals(*question)
        self.assertEqual([(refusal["point"], refusal["reason"]) for refusal in rows], [("edge-2", "NO_GRANT")])


if __name__ == "__main__":
    unittest.main(verbosity=2)
