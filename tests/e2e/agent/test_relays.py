"""Tests how the shipped TCP proxies pass on a half-close and a reset, and how they hand over their program name."""

import contextlib
import select
import signal
import socket
import ssl
import struct
from pathlib import Path

import pytest

from tests.e2e.agent.packages import EXAMPLES, NODEJS, PYTHON, AgentCase, build_go_example
from tests.support.harness import WAIT_TIMEOUT_S, eventually, free_ports, principal
from tests.support.proxies import Process

pytestmark = pytest.mark.no_sanitizer

FIN_WAIT1 = "04"  # A state in /proc/net/tcp.

# This proxy has no TLS, which asyncio cannot half-close. SIGUSR1 starts a process that inherits all sockets.
# The user is the subject in the client's first line.
PLAIN_PROXY = """
import asyncio, multiprocessing, signal, sys, lapse_session
async def forward(agent, reader, writer):
    subject = (await reader.readline()).decode().strip()
    async with agent.session(subject=subject, spiffe_id=subject, resource=sys.argv[4], action="connect") as session:
        await session.relay(reader, writer, sys.argv[2], sys.argv[3])
def hold_sockets():
    print("forked", flush=True)
    multiprocessing.parent_process().join()
signal.signal(signal.SIGUSR1, lambda *_: multiprocessing.get_context("fork").Process(target=hold_sockets).start())
asyncio.run(lapse_session.serve("tcp_proxy", forward, "127.0.0.1", sys.argv[1]))
"""


def read_all(connection):
    return b"".join(iter(lambda: connection.recv(65536), b""))


def reset(connection):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


class Relays(AgentCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.commands = {
            "python": ("python3", "-c", PLAIN_PROXY),
            "python-tls": (EXAMPLES / "tcp_proxy.py",),
            "go-tls": (build_go_example("tcpproxy", cls.cluster.dir),),
            "nodejs-tls": ("node", NODEJS / "examples/tcp-proxy.js"),
        }

    def setUp(self):
        self.resource = f"web/{self._testMethodName}"
        self.grant = self.create_grant("dev1")
        self.listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))

    def create_grant(self, user):
        access = {"subject": principal(user), "resource": self.resource, "actions": ["connect"]}
        return self.cluster.request_active(duration_ms=3_600_000, **access)

    @contextlib.contextmanager
    def run_proxy(self, kind):
        (port,) = free_ports(1)
        settings = f"LAPSE_AGENT={self.environment['LAPSE_AGENT']}", f"PYTHONPATH={PYTHON}"
        arguments = port, *self.listener.getsockname(), self.resource, *self.cluster.pki.files("node1")
        proxy = Process(f"{kind}-{port}", self.cluster.dir, "env", *settings, *self.commands[kind], *arguments).start()
        proxy.port, proxy.uses_tls = port, kind.endswith("-tls")
        try:
            yield proxy
        finally:
            proxy.stop(signal.SIGKILL)

    def try_connect(self, proxy, user):
        with contextlib.suppress(OSError):
            client = self.enterContext(socket.create_connection(("127.0.0.1", proxy.port), WAIT_TIMEOUT_S))
            if proxy.uses_tls:
                certificate, key, ca = self.cluster.pki.files(user)
                context = ssl.create_default_context(cafile=ca)
                context.load_cert_chain(certificate, key)
                client = self.enterContext(context.wrap_socket(client, server_hostname="localhost"))
            else:
                client.sendall(f"{principal(user)}\n".encode())
            poll = select.poll()
            poll.register(client, select.POLLRDHUP)
            poll.register(self.listener, select.POLLIN)
            if self.listener.fileno() in dict(poll.poll(1000 * WAIT_TIMEOUT_S)):
                return client, self.enterContext(self.listener.accept()[0])
        return None

    def connect(self, proxy, user="dev1"):
        """Returns the client's and the server's socket of a working connection."""
        client, server = eventually("the proxy admits the client", lambda: self.try_connect(proxy, user))
        server.settimeout(WAIT_TIMEOUT_S)
        self.assert_relays(client, server)
        return client, server

    def assert_relays(self, client, server):
        for sender, receiver in (server, client), (client, server), (server, client):
            sender.sendall(b"x")
            self.assertEqual(receiver.recv(1), b"x")

    def assert_reset(self, connection):
        with self.assertRaises(ConnectionResetError):
            while socket.socket.recv(connection, 4096):  # The module ssl would report the reset as an end of file.
                pass

    def assert_responds_after_half_close(self, requester, responder):
        requester.sendall(b"request")
        socket.socket.shutdown(requester, socket.SHUT_WR)
        self.assertEqual(read_all(responder), b"request")
        responder.sendall(b"response")
        responder.close()
        self.assertEqual(read_all(requester), b"response")

    def test_a_half_close_and_a_reset_reach_the_other_side(self):
        for kind in self.commands:
            with self.run_proxy(kind) as proxy:
                with self.subTest(f"{kind}: half-close"):
                    if kind != "python-tls":
                        self.assert_responds_after_half_close(*self.connect(proxy))
                        self.assert_responds_after_half_close(*reversed(self.connect(proxy)))
                for side, name in enumerate(("client", "server")):
                    with self.subTest(f"{kind}: reset by the {name}"):
                        sockets = self.connect(proxy)
                        proxy.send(signal.SIGSTOP)  # The proxy receives the data and the reset together.
                        if (kind, name) != ("nodejs-tls", "client"):  # The guide lists this limitation.
                            sockets[side].sendall(b"truncated")
                        reset(sockets[side])
                        proxy.send(signal.SIGCONT)
                        self.assert_reset(sockets[1 - side])

    def test_G5_the_reference_client_closes_sockets_that_a_child_process_has_inherited(self):
        self.create_grant("dev2")
        with self.run_proxy("python") as proxy:
            revoked, (client, server) = self.connect(proxy), self.connect(proxy, "dev2")
            proxy.send(signal.SIGUSR1)
            eventually("the proxy has forked", lambda: "forked" in proxy.log())
            self.assertIn("ENFORCED", self.revoke(self.grant))
            for connection in revoked:
                self.assert_reset(connection)
            self.assert_responds_after_half_close(server, client)

    def queue_upload(self, proxy, user, size):
        """Returns the server's socket after both sides have closed, with most of an upload queued at the proxy."""
        client, server = self.connect(proxy, user)
        upstream = f":{server.getpeername()[1]:04X} 0100007F:{server.getsockname()[1]:04X} "
        client.sendall(bytes(size))
        socket.socket.shutdown(client, socket.SHUT_WR)
        eventually("the proxy has queued its FIN", lambda: upstream + FIN_WAIT1 in Path("/proc/net/tcp").read_text())
        server.shutdown(socket.SHUT_WR)
        self.assertEqual(read_all(client), b"")
        return server

    def test_G5_a_proxy_discards_the_queued_upload_of_a_closed_connection(self):
        self.create_grant("dev2")
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
        for index, kind in enumerate(self.commands):
            grant = self.create_grant("dev1") if index else self.grant
            with self.subTest(kind), self.run_proxy(kind) as proxy:
                revoked, bystander = (self.queue_upload(proxy, user, 16384) for user in ("dev1", "dev2"))
                self.assertIn("ENFORCED", self.revoke(grant))
                self.assert_reset(revoked)
                self.assertEqual(len(read_all(bystander)), 16384)
                eventually("the complete upload has no session", lambda: self.resource not in self.list_sessions())

    def list_sessions(self):
        return self.cluster.lapse("operator", "sessions", "--output", "json").stdout

    def test_processes_with_one_name_serve_together_in_every_language(self):
        connections = []
        for kind in "nodejs-tls", "python-tls", "go-tls", "nodejs-tls":
            connections.append(self.connect(self.enterContext(self.run_proxy(kind))))
            for sockets in connections:
                self.assert_relays(*sockets)
        self.assertIn("ENFORCED", self.revoke(self.grant))
        for client, _ in connections:
            self.assert_reset(client)
