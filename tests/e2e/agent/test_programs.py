"""Tests programs that hold connections, using the Python and Node proxies in docs/examples/.

When access ends, the agent notifies the program on its stream. The program closes the connection and confirms, and the
revocation waits for that. If a program does not respond, its connections are treated as still open."""

import unittest

import pytest

from tests.e2e.agent.programs import Programs, ProgramsCase
from tests.support.harness import ROOT, eventually

pytestmark = pytest.mark.no_sanitizer

EXAMPLES = ROOT / "docs/examples"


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
