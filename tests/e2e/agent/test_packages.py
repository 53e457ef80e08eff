"""Tests the Go and Node.js packages, and the other examples of docs/guides/integrate-a-proxy.md, against a real cluster
and agent."""

import contextlib
import fcntl
import os
import select
import signal
import socket
import socketserver
import struct
import sys
import termios
import threading
import unittest

import pytest

from tests.e2e.agent.packages import EXAMPLES, GO, NODEJS, AgentCase, build_go_example, build_guard_example
from tests.e2e.agent.programs import Programs
from tests.support import documents, harness
from tests.support.harness import BUILD, eventually, free_ports, run
from tests.support.proxies import Process

pytestmark = pytest.mark.no_sanitizer

GUIDE = "docs/guides/integrate-a-proxy.md"


@pytest.fixture(scope="module", autouse=True)
def go_cache():
    os.environ["GOCACHE"] = str(BUILD / "tests/go-cache")  # Go's default requires a home directory.


class EndlessResponse(socketserver.BaseRequestHandler):
    def handle(self):
        with contextlib.suppress(OSError):
            self.request.recv(4096)
            self.request.sendall(b"HTTP/1.0 200 OK\r\n\r\n")
            while True:
                self.request.sendall(b"order 4711\n" * 1000)


class UpgradeOrEndlessResponse(EndlessResponse):
    def handle(self):
        if b"websocket" not in self.request.recv(4096, socket.MSG_PEEK):
            return super().handle()
        self.request.recv(4096)
        self.request.sendall(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")


class SlowReader:
    """A connection that is not read, so that data accumulates in the peer's send buffer."""

    def __init__(self, connection):
        self.socket = connection
        self.socket.settimeout(harness.WAIT_TIMEOUT_S)

    def is_receiving_orders(self):
        with contextlib.suppress(ConnectionResetError), self.socket.makefile("rb") as lines:
            return b"order 4711\n" in lines
        return False

    def count_delivered(self):
        """Returns the number of unread bytes that have arrived at the socket."""
        return struct.unpack("i", fcntl.ioctl(self.socket, termios.FIONREAD, bytes(4)))[0]

    def count_unsent(self):
        """Returns the number of bytes in the send buffer of the peer's socket."""
        ports = f"sport = :{self.socket.getpeername()[1]} and dport = :{self.socket.getsockname()[1]}"
        return int(run("ss", "-Htn", ports).stdout.split()[2])

    def read_to_end(self, limit):
        """Reads until the connection closes or more than `limit` bytes have arrived. Returns their number."""
        total = 0
        with contextlib.suppress(ConnectionResetError):
            while total <= limit and (data := self.socket.recv(65536)):
                total += len(data)
        return total


class Packages(AgentCase):
    def start(self, *command):
        settings = [f"{name}={value}" for name, value in self.environment.items() if name.startswith("LAPSE_")]
        self.program = Process(self.id(), self.cluster.dir, "env", *settings, *command).start()
        self.addCleanup(self.program.stop, signal.SIGKILL)
        return self.program

    def start_http_proxy(self, *command):
        """Returns the proxy's port."""
        target = socketserver.ThreadingTCPServer(("127.0.0.1", 0), UpgradeOrEndlessResponse)
        target.daemon_threads = True
        threading.Thread(target=target.serve_forever, daemon=True).start()
        self.addCleanup(target.server_close)
        self.addCleanup(target.shutdown)
        (port,) = free_ports(1)
        self.start(*command, f"127.0.0.1:{port}", f"127.0.0.1:{target.server_address[1]}")
        return port

    def try_client(self, port, request):
        with contextlib.suppress(ConnectionRefusedError):
            client = SlowReader(self.enterContext(socket.create_connection(("127.0.0.1", port))))
            client.socket.sendall(request.encode())
            return client if client.is_receiving_orders() else None
        return None

    def assert_nothing_arrives_after_revocation(
        self, port, resource="web/reports", template="GET / HTTP/1.0\r\nAuthorization: Bearer {}\r\n\r\n"
    ):
        for kills_leader in False, True:
            with self.subTest(kills_leader=kills_leader):
                grant = self.cluster.request_active(resource=resource, actions=["read"])
                request = template.format(self.cluster.output("dev1", "token", grant.id).strip())
                client = eventually("the client receives data", lambda: self.try_client(port, request))
                eventually("the server has unsent data", lambda: client.count_unsent() > 100_000)
                if kills_leader:
                    leader = self.cluster.leader()
                    leader.kill()
                    self.addCleanup(lambda: eventually("the node has restarted", leader.is_ready))
                    self.addCleanup(leader.launch)
                self.assertIn("ENFORCED", self.revoke(grant))
                delivered = client.count_delivered()
                self.assertLessEqual(
                    client.read_to_end(delivered), delivered, "G5: data arrived after a successful revocation"
                )
                self.assertIsNone(self.try_client(port, request))

    def test_G5_go_middleware_sends_nothing_after_a_revocation(self):
        self.assert_nothing_arrives_after_revocation(
            self.start_http_proxy(build_go_example("httpproxy", BUILD / "tests"))
        )

    def test_G5_nodejs_listener_sends_nothing_after_a_revocation(self):
        self.assert_nothing_arrives_after_revocation(self.start_http_proxy("node", NODEJS / "examples/http-proxy.js"))

    def assert_nothing_reaches_target_after_revocation(self, command, headers, response=b""):
        """Sends data faster than the target reads it, so that it accumulates in the proxy's upstream send buffer."""
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        listener.settimeout(harness.WAIT_TIMEOUT_S)
        (port,) = free_ports(1)
        self.start(*command, f"127.0.0.1:{port}", f"127.0.0.1:{listener.getsockname()[1]}")
        for disconnects_first in False, True:
            with self.subTest(disconnects_first=disconnects_first):
                grant = self.cluster.request_active(resource="web/reports", actions=["read"])
                token = self.cluster.output("dev1", "token", grant.id).strip()
                request = f"POST / HTTP/1.1\r\nHost: reports\r\nAuthorization: Bearer {token}\r\n{headers}\r\n\r\n"

                def connect():
                    with contextlib.suppress(ConnectionRefusedError):
                        client = self.enterContext(
                            socket.create_connection(("127.0.0.1", port), harness.WAIT_TIMEOUT_S)
                        )
                        client.sendall(request.encode() + (b"" if response else b"first"))
                        return (
                            listener in select.select([listener, client], [], [], harness.WAIT_TIMEOUT_S)[0] and client
                        )

                client = eventually("the proxy forwards the request", connect)
                target = SlowReader(self.enterContext(listener.accept()[0]))
                if response:
                    # Go's transport rejects a response that arrives before it has sent the request.
                    eventually("the request arrives", target.count_delivered)
                    target.socket.sendall(response)
                    self.assertIn(b" 101 ", client.recv(4096))
                client.sendall(bytes(400_000))
                eventually("the proxy has unsent data", lambda: target.count_unsent() > 100_000)
                if disconnects_first:
                    client.close()
                self.assertIn("ENFORCED", self.revoke(grant))
                delivered = target.count_delivered()
                self.assertLessEqual(
                    target.read_to_end(delivered), delivered, "G5: data arrived after a successful revocation"
                )

    def test_G5_go_example_forwards_nothing_after_a_revocation(self):
        command = [build_go_example("httpproxy", BUILD / "tests")]
        self.assert_nothing_reaches_target_after_revocation(command, "Content-Length: 1000000")

    def test_G5_go_example_forwards_no_websocket_message_after_a_revocation(self):
        command, upgrade = [build_go_example("httpproxy", BUILD / "tests")], "Connection: Upgrade\r\nUpgrade: websocket"
        response = f"HTTP/1.1 101 Switching Protocols\r\n{upgrade}\r\n\r\n".encode()
        self.assert_nothing_reaches_target_after_revocation(command, upgrade, response)

    def test_G5_nodejs_example_forwards_nothing_after_a_revocation(self):
        command = ["node", NODEJS / "examples/http-proxy.js"]
        self.assert_nothing_reaches_target_after_revocation(command, "Content-Length: 1000000")

    def test_nodejs_example_confirms_a_request_that_its_target_upgrades(self):
        port = self.start_http_proxy("node", NODEJS / "examples/http-proxy.js")
        grant = self.cluster.request_active(resource="web/reports", actions=["read"])
        request = (
            f"GET / HTTP/1.0\r\nAuthorization: Bearer {self.cluster.output('dev1', 'token', grant.id).strip()}\r\n"
        )
        eventually("the client receives data", lambda: self.try_client(port, request + "\r\n"))
        with socket.create_connection(("127.0.0.1", port), harness.WAIT_TIMEOUT_S) as client:
            client.sendall(f"{request}Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n".encode())
            with contextlib.suppress(OSError):
                client.recv(1)
            self.assertIn("ENFORCED", self.revoke(grant))

    def test_G5_guard_example_sends_nothing_after_a_revocation(self):
        (port,) = free_ports(1)
        self.start(build_guard_example(self.cluster.dir), port)
        self.assert_nothing_arrives_after_revocation(port, "web/feed", "{}\n")

    def test_watch_example_follows_grants_and_locks(self):
        program = self.start(
            f"PYTHONPATH={harness.generated()}",
            sys.executable,
            EXAMPLES / "watch_access.py",
            "user:dev1",
            "web/wiki/home",
            "read",
        )

        def wait_for(decision):
            eventually(
                f"the example prints {decision}",
                lambda: [word for word in program.log().splitlines() if word in ("allow", "deny")][-1:] == [decision],
            )

        wait_for("deny")
        grant = self.cluster.request_active(resource="web/wiki/*", actions=["read"])
        wait_for("allow")
        self.cluster.lapse("operator", "lock", "subject", "user:dev1", "--reason", "laptop lost")
        wait_for("deny")
        self.cluster.lapse("operator", "unlock", "subject:user:dev1", "--reason", "laptop found")
        wait_for("allow")
        self.revoke(grant)
        wait_for("deny")

    def test_go_package_passes_its_tests(self):
        self.assertEqual(self.run_in(GO, "gofmt", "-l", "."), "")
        self.run_in(GO, "go", "test", "-count=1", "-parallel=8", f"-timeout={harness.WAIT_TIMEOUT_S}s", ".")
        self.confirm_exits("go-failed")

    def test_nodejs_package_passes_its_tests(self):
        self.run_in(NODEJS, "node", "--test", "test/*.test.js")
        self.confirm_exits(*(f"node-failed-{n}" for n in range(3)))

    def test_guide_quotes_the_examples(self):
        for language, example in ("go", GO / "examples/httpproxy/main.go"), ("js", NODEJS / "examples/http-proxy.js"):
            (quoted,) = documents.blocks(GUIDE, language, {"go": "### Go", "js": "### Node.js"}[language])
            self.assertIn(" ".join(quoted.split()), " ".join(example.read_text().split()))


class GoConnections(Programs, unittest.TestCase):
    """Runs the tests of the session protocol with Agent.Wrap. test_programs.py runs them with the Node.js package."""

    @classmethod
    def setUpClass(cls):
        cls.command = [build_go_example("tcpproxy", BUILD / "tests")]
        super().setUpClass()
