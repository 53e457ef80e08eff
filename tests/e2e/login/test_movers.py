"""Tests movers. When a user leaves a group at the provider, a real enforcement point closes the user's connection. When
many users leave, an operator must confirm the revocations first."""

import json
import unittest

from tests.e2e.login.tcp_service import TcpService, echoes, request
from tests.support import documents
from tests.support.harness import LONG_LEASES, eventually, run
from tests.support.login_cluster import Issuer, LoginCluster, Person
from tests.support.webhook_receiver import Receiver

POLICY = """
policy: teams
rules:
  - {name: dba, requesters: [group:dba], resources: [db/prod/*], approval: {automatic: true}}
  - {name: logs, requesters: [group:dba], resources: [logs/*], approval: {automatic: true}, outlives_basis: true}
"""


class Movers(unittest.TestCase):
    def setUp(self):
        self.issuer, self.chat = self.enterContext(Issuer()), Receiver()
        self.addCleanup(self.chat.server.shutdown)
        cluster = self.cluster = LoginCluster(settings=LONG_LEASES | {"webhooks-file": lambda node: self.hooks()})
        self.enterContext(cluster)
        cluster.apply_issuer(self.issuer, certificate="4s")  # Commands renew the certificate after two seconds.
        cluster.output("operator", "cluster", "roles", "set", "user:*", "requester", "--yes")
        (cluster.dir / "teams.yaml").write_text(POLICY)
        cluster.output("operator", "policy", "apply", cluster.dir / "teams.yaml")
        cluster.output("operator", "lifecycle", "set", "--movers", 1)
        self.service = TcpService(cluster, self.addCleanup)

    def hooks(self):
        path = self.cluster.dir / "webhooks.conf"
        path.write_text(f"[chat]\nkind = slack\nurl = {self.chat.url}/chat\n")
        path.chmod(0o600)
        return path

    def connected_member(self, name):
        """Creates a member of the group, with a grant and a connection under that grant."""
        self.issuer.people[name], self.issuer.person = {"preferred_username": name, "groups": ["dba", "staff"]}, name
        person = Person(self.cluster, name)
        person.log_in()
        return self.service.open_session(person)

    def move(self, groups, *people):
        for person in people:
            self.issuer.people[person.name]["groups"] = groups
        for person in people:
            eventually(
                f"{person.name} has renewed",
                lambda person=person: ("group:dba" in person.lapse("logins", "--output", "json")) == ("dba" in groups),
            )

    def held(self):
        return {
            hold["name"]: hold["people"]
            for hold in map(
                json.loads,
                self.cluster.output("auditor", "lifecycle", "show", "--holds", "--output", "json").splitlines(),
            )
        }

    def follow(self, block):
        """Runs the given code block of the document."""
        commands = documents.blocks("docs/guides/lifecycle.md", "sh", heading="## Movers")
        self.assertEqual(len(commands), 3)
        return run("bash", "-euc", commands[block], env=self.cluster.environment("operator")).stdout

    def test_mover_is_disconnected_and_many_movers_wait_for_an_operator(self):
        lapse_output = self.cluster.output
        first, *others = [self.connected_member(f"dba{i}") for i in range(1, 5)]
        logs = request(first, "logs/orders")
        self.assertRegex(first.lapse("get", first.grant), r"basis +role requester\n +basis +group:dba\n")

        self.move(["staff"], first)
        eventually("the server has lost only this connection", lambda: self.service.target.n == 3)
        self.assertFalse(echoes(first.connection))
        self.assertIsNone(self.service.connect(first))
        self.assertRegex(first.lapse("get", first.grant), r"(?s)REVOKED.*reason +user:dba1 is no longer in group:dba")
        self.assertIn("ACTIVE", first.lapse("get", logs))
        eventually(
            "the receipt has arrived",
            lambda: "1 enforced" in self.cluster.lapse("operator", "barrier", first.grant, code=None).stdout,
        )
        eventually(
            "the audit log has the basis",
            lambda: '"group":"group:dba"'
            in lapse_output("auditor", "audit", "query", "--type", "REVOKED", "--output", "json"),
        )
        self.assertIn("no longer in group:dba", lapse_output("auditor", "evidence", first.grant))

        self.move(["staff"], *others)
        eventually("all three are held", lambda: self.held() == {"group:dba": 3})
        self.assertTrue(all(echoes(person.connection) for person in others))
        eventually("the metric counts the hold", lambda: self.cluster.nodes[0].metric("lapse_holds") == 1)
        self.assertRegex(lapse_output("operator", "cluster", "status"), r"\nWARNING +the hold group:dba awaits")
        eventually("the chat receives the hold", lambda: "lapse lifecycle show group:dba" in str(self.chat.events()))
        self.cluster.lapse("oncall", "lifecycle", "show", "--holds", code=2)
        self.cluster.lapse(
            "operator", "lifecycle", "confirm", "group:dba", "--expect-people", 2, "--reason", "two", code=10
        )

        stays = others.pop()
        self.move(["dba"], stays)
        eventually("two revocations remain on hold", lambda: self.held() == {"group:dba": 2})
        self.cluster.nodes[0].kill()
        self.cluster.nodes[0].launch()
        eventually(
            "the hold survives a restart",
            lambda: "group:dba" in self.cluster.lapse("auditor", "lifecycle", "show", "--holds", code=None).stdout,
        )
        self.assertRegex(self.follow(0), rf"user:dba2 +1 +{others[0].grant} +db/prod/orders .*\nuser:dba3 ")
        self.assertRegex(self.follow(1), r"ENFORCED\n +grants ended +2\n +points +1: 1 enforced")
        self.assertEqual([echoes(person.connection) for person in (*others, stays)], [False, False, True])
        self.assertEqual(self.held(), {})
        self.assertIn("no longer in group:dba", lapse_output("auditor", "evidence", others[0].grant))
        eventually("the chat receives the confirmation", lambda: "confirmed the hold" in str(self.chat.events()))
        self.assertRegex(self.follow(2), "movers +20 ")
