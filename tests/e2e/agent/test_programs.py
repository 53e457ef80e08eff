"""Tests programs that hold connections, using the Python and Node proxies in docs/examples/.

When access ends, the agent notifies the program on its stream. The program closes the connection and confirms, and the
revocation waits for that. If a program does not respond, its connections are treated as still open."""

import http.client
import json
import re
import unittest

import pytest

from tests.e2e.agent.programs import Programs, ProgramsCase
from tests.support import harness
from tests.support.agent import Agent
from tests.support.harness import ROOT, Cluster, eventually, principal
from tests.support.proxies import fetch

pytestmark = pytest.mark.no_sanitizer

EXAMPLES = ROOT / "docs/examples"
EXIT_FAILED = 5


@pytest.mark.quick
class Python(Programs, unittest.TestCase):
    command = [EXAMPLES / "tcp_proxy.py"]

    def test_a_connection_whose_client_has_disconnected_is_closed_at_the_target(self):
        grant, client = self.open_connection()
        client.settimeout(1)
        # Fill the buffers in both directions, so that the target's side stays open.
        with self.assertRaises(TimeoutError):
            while True:
                client.sendall(bytes(65536))
        client.close()
        self.assertIn("ENFORCED", self.revoke(grant))
        eventually("the target's connection is closed", lambda: self.target.n == 0)
        self.assertIn("ENFORCED", self.revoke(self.open_connection()[0]))


class Node(Programs, unittest.TestCase):
    command = ["node", ROOT / "client/nodejs/examples/tcp-proxy.js"]


class Unconfirmed(unittest.TestCase):
    """The test is the program, and confirms only what it chooses."""

    def start_run(self, agent):
        """Opens the event stream, and returns the run's ID."""
        connection = http.client.HTTPConnection("127.0.0.1", agent.port, harness.WAIT_TIMEOUT_S)
        self.addCleanup(connection.close)
        connection.request("GET", "/v1/connections?version=2&program=reports")
        self.stream = connection.getresponse()
        return json.loads(next(line for line in self.stream if line.startswith(b"data:"))[5:])["program"]

    def test_G11_many_unconfirmed_connections_of_one_user_do_not_fail_the_revocation_of_another(self):
        cluster = self.enterContext(Cluster(nodes=1, settings=harness.LONG_LEASES))
        settings = "lease-ms = 60000\ntermination = sessions"
        agent = Agent(cluster, "web", cluster.nodes, stores_state=True, point=settings).start()
        self.addCleanup(agent.stop)
        other = cluster.request_active(resource="db/prod/*", subject=principal("dev2"))
        grant = cluster.request_active(resource="db/prod/*")
        agent.wait_for("NO_GRANT", resource="db/test/x", revision=grant.revision)
        run, names = self.start_run(agent), [f"c{number}" for number in range(300)]
        for name in names:
            self.assertEqual(agent.verdict(f"db/prod/{name}", program=run, connection=name), "ALLOWS")

        def confirm(ended):
            message = json.dumps({"program": run, "ended": ended})
            status, _, body = fetch(
                agent.port, "/v1/connections", {"Content-Type": "application/json"}, "POST", message
            )
            self.assertEqual(status, 200, body)

        cluster.lapse("oncall", "revoke", grant.id, "--reason", "done", "--timeout", "120s", code=EXIT_FAILED)
        output = cluster.lapse("oncall", "revoke", other.id, "--reason", "done", "--wait").stdout
        self.assertIn("Supervised: each registered connection", output)
        confirm(names[:-1])
        eventually("only the aggregate remains", lambda: len(cluster.exposures("web")) == 1)
        lock = "lock", "resource", f"db/prod/{names[-1]}", "--reason", "leak", "--timeout", "120s", "--yes"
        cluster.lapse("operator", *lock, code=EXIT_FAILED)
        confirm(names[-1:])
        eventually("the aggregate is resolved", lambda: not cluster.exposures("web"))


class Moves(ProgramsCase, unittest.TestCase):
    """dev1 has many connections at a program that the test simulates, and dev2 uses a real proxy at the same agent."""

    command = Python.command
    point_settings = "lease-ms = 60000\n[http]\nrecord-after-ms = 0\n[point]"

    def check(self, **fields):
        query = {"subject": principal("dev1"), "resource": "db/prod/orders", "action": "read", **fields}
        headers = {"Content-Type": "application/json"}
        return json.loads(fetch(self.agent_port, "/v1/check", headers, "POST", json.dumps(query))[2])["reason"]

    def test_G8_the_moves_of_one_user_deny_no_other(self):
        # A session chooses the latest deadline, so each completion moves all sessions to the next grant.
        grants = [self.cluster.request_active(duration_ms=3_600_000 - 30_000 * number) for number in range(100)]
        _, bystander = self.open_connection("dev2")
        events = http.client.HTTPConnection("127.0.0.1", self.agent_port, harness.WAIT_TIMEOUT_S)
        self.addCleanup(events.close)
        events.request("GET", "/v1/connections?version=2&program=flood")
        stream = events.getresponse()
        run = json.loads(next(line for line in stream if line.startswith(b"data:"))[5:])["program"]
        for number in range(1500):
            self.assertEqual(self.check(program=run, connection=f"c{number}"), "ALLOWS")

        def complete(grant):
            return self.cluster.grants("dev1", "Complete", grant_id=grant.id).grant.revision

        self.assertEqual(self.check(program=run, connection="once", revision=complete(grants[0])), "ALLOWS")
        self.assertNotIn("requesting that a program close connections", self.agent.log())
        revisions = [complete(grant) for grant in grants[1:-1]]
        self.assertEqual(self.check(resource="db/other", revision=revisions[-1]), "NO_GRANT")
        self.assertIsNotNone(self.connect("dev2"))
        self.assertTrue(self.echoes(bystander))
        eventually("the agent names dev1", lambda: re.search("between grants too often.*user:dev1", self.agent.log()))
        self.assertIn("requesting that a program close connections", self.agent.log())


class Outage(ProgramsCase, unittest.TestCase):
    command = Python.command
    point_settings = "lease-ms = 2000\nterminate-when-stale = no"

    def test_G6_a_connection_survives_a_loss_of_quorum_if_the_agent_keeps_it(self):
        _, client = self.open_connection()
        for node in self.cluster.nodes[1:]:
            node.pause()
            self.addCleanup(node.resume)
        eventually("the agent logs the expiry of its lease", lambda: "state=STALE" in self.agent.log())
        eventually("the agent rejects a new connection", lambda: self.connect() is None)
        self.assertTrue(self.echoes(client))
        self.assertNotIn("requesting that a program close connections", self.agent.log())
