"""Tests how the agent closes Multipath TCP connections. None of Debian's proxies accepts them, so the test holds both
sockets and sends the check itself. It requires root."""

import itertools
import json
import os
import pathlib
import signal
import socket
import unittest

import pytest

from tests.support import harness
from tests.support.harness import LAPSE, Cluster, eventually, free_ports, principal, run
from tests.support.namespaces import require_own_network
from tests.support.proxies import Process, fetch


pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or not os.path.exists("/proc/sys/net/mptcp"),
    reason="requires root and a kernel with Multipath TCP",
)

EXIT_FAILED, EXIT_NOT_ENDED = 5, 7


class MultipathTest(unittest.TestCase):
    numbers = itertools.count()

    @classmethod
    def setUpClass(cls):
        require_own_network()
        pathlib.Path("/proc/sys/net/mptcp/enabled").write_text("1")  # Some kernels default to 0 in a new namespace.
        run("ip", "mptcp", "limits", "set", "subflows", "4")
        cls.cluster = cls.enterClassContext(Cluster(nodes=1))
        cls.agent_port, cls.port = free_ports(2)
        cls.listener = cls.enterClassContext(socket.socket(proto=socket.IPPROTO_MPTCP))
        cls.listener.bind(("127.0.0.1", cls.port))
        cls.listener.listen()
        certificate, key, ca = cls.cluster.pki.files("proxy1")
        config = cls.cluster.dir / "agent.conf"
        config.write_text(
            f"[cluster]\nendpoints = {cls.cluster.nodes[0].endpoint}\ncertificate = {certificate}\nkey = {key}\n"
            f"ca-file = {ca}\n"
            f"[point]\nid = web1\nscope = web/*\nstate-directory = {cls.cluster.dir}/agent\n"
            f"[http]\nlisten = 127.0.0.1:{cls.agent_port}\n[connections]\nports = {cls.port}\n"
        )
        cls.agent = Process("agent", cls.cluster.dir, LAPSE, "agent", "--config", config).start()
        cls.addClassCleanup(cls.agent.stop)
        cls.wait_ready()

    @classmethod
    def wait_ready(cls):
        eventually("the agent is ready", lambda: fetch(cls.agent_port, "/readyz")[0] == 200)

    def setUp(self):
        run("ip", "mptcp", "endpoint", "flush")

    def connect(self, protocol=socket.IPPROTO_MPTCP, port=0):
        """Returns the sockets of the client and of the server."""
        client = self.enterContext(socket.socket(proto=protocol))
        client.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        client.bind(("127.0.0.1", port))
        client.connect(("127.0.0.1", self.port))
        server = self.enterContext(self.listener.accept()[0])
        self.assert_carries_data(client, server)
        return client, server

    def assert_carries_data(self, client, server):
        for sender, receiver in ((client, server), (server, client)):
            receiver.settimeout(harness.WAIT_TIMEOUT_S)
            sender.sendall(b"x")
            self.assertEqual(receiver.recv(1), b"x")

    def subflows(self):
        """Returns the client's address of each TCP connection to the listener."""
        lines = run("ss", "-Htn", "state", "established", "sport", f":{self.port}").stdout.splitlines()
        return [line.split()[3].rpartition(":")[0] for line in lines]

    def add_subflow(self, address):
        run("ip", "mptcp", "endpoint", "add", address, "subflow")
        eventually("the client has added a subflow", lambda: address in self.subflows())

    def admit(self, client_port):
        """Returns a grant under which the agent has admitted the connection from this port."""
        grant = self.cluster.request_active(resource=f"web/{next(self.numbers)}", actions=["read"])
        check = json.dumps(
            {
                "subject": principal("dev1"),
                "resource": grant.resource,
                "action": "read",
                "revision": grant.revision,
                "connection": f"127.0.0.1 {client_port} 127.0.0.1 {self.port} HTTP/1.1",
            }
        )
        eventually(
            "the agent permits the request",
            lambda: '"permit":true'
            in fetch(self.agent_port, "/v1/check", {"Content-Type": "application/json"}, "POST", check)[2],
        )
        return grant

    def revoke(self, grant, *flags):
        return self.cluster.lapse("oncall", "revoke", grant.id, "--reason", "done", *flags, code=None).returncode

    def assert_exposure_lasts_until_closed(self, server):
        eventually("all subflows are closed", lambda: not self.subflows())
        self.assertTrue(self.cluster.exposures("web1"), "G5: the client can still add a subflow")
        server.close()
        eventually("the exposure is resolved", lambda: not self.cluster.exposures("web1"))

    def test_a_tcp_connection_to_a_multipath_listener_is_closed(self):
        client, _ = self.connect(socket.IPPROTO_TCP)
        self.assertEqual(self.revoke(self.admit(client.getsockname()[1]), "--wait"), 0)
        self.assertRaises(ConnectionError, client.recv, 1)

    def test_a_revocation_closes_all_subflows_and_reports_an_exposure(self):
        client, server = self.connect()
        grant = self.admit(client.getsockname()[1])
        self.add_subflow("127.0.0.2")
        self.assertIn(self.revoke(grant), (EXIT_FAILED, EXIT_NOT_ENDED))
        eventually("the exposure names the cause", lambda: "Multipath TCP" in str(self.cluster.exposures("web1")))
        self.assert_exposure_lasts_until_closed(server)

    def test_a_tcp_connection_from_the_port_of_a_closed_subflow_is_not_closed_in_its_place(self):
        client, server = self.connect()
        port = client.getsockname()[1]
        self.add_subflow("127.0.0.2")
        run("ss", "--tcp", "--kill", "src", f"127.0.0.1:{port}")
        eventually("the first subflow is closed", lambda: self.subflows() == ["127.0.0.2"])
        self.connect(socket.IPPROTO_TCP, port)
        self.assert_carries_data(client, server)
        self.assertIn(self.revoke(self.admit(port)), (EXIT_FAILED, EXIT_NOT_ENDED))
        self.assert_exposure_lasts_until_closed(server)

    def test_a_restarted_agent_resolves_the_exposure_only_when_the_connection_is_gone(self):
        client, server = self.connect()
        grant = self.admit(client.getsockname()[1])
        self.add_subflow("127.0.0.2")
        self.agent.stop(signal.SIGKILL)
        self.agent.start()
        self.wait_ready()
        self.cluster.wait_replaced("web1")
        # The timeout gives the agent time to report success too early.
        self.assertNotEqual(self.revoke(grant, "--wait", "--timeout", "2s"), 0)
        self.assert_exposure_lasts_until_closed(server)
