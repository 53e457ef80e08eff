"""Tests the connections between Debian's reverse proxies and the agent under load."""

import contextlib
import http.client
import pathlib
import resource
import signal
import socket
import unittest

from tests.e2e.agent.conformance import CREDENTIALS, Application, encode_http1, require_proxies
from tests.e2e.agent.connection_reuse import ConnectionReuse
from tests.support import harness, reverse_proxies
from tests.support.harness import Cluster, eventually


class NginxTest(ConnectionReuse, unittest.TestCase):
    proxy_class = reverse_proxies.Nginx


class HAProxyTest(ConnectionReuse, unittest.TestCase):
    proxy_class = reverse_proxies.HAProxy


class DebianCaddyTest(ConnectionReuse, unittest.TestCase):
    proxy_class = reverse_proxies.DebianCaddy


class BurstNginx(reverse_proxies.Nginx):
    """nginx with the agent on a Unix socket, as shipped. A full backlog of that socket fails a check immediately."""

    def agent_settings(self):
        return super().agent_settings().replace(f"127.0.0.1:{self.agent_port}", f"unix:{self.dir}/http.sock")

    def configure(self):
        arguments = super().configure()
        changes = {
            f"127.0.0.1:{self.agent_port}": f"unix:{self.dir}/http.sock",
            "events {}": "worker_rlimit_nofile 8192;\nevents { worker_connections 8192; }",
            "proxy_read_timeout 15s": "proxy_read_timeout 300s",
        }
        arguments[-1].write_text(reverse_proxies.replace(arguments[-1].read_text(), changes))
        return arguments

    def count_agent_connections(self):
        """Returns the number of connections to the agent's socket, including those that are not accepted yet."""
        return pathlib.Path("/proc/net/unix").read_text().count(f"{self.dir}/http.sock") - 1


class BurstTest(unittest.TestCase):
    """The agent is suspended while the requests arrive, so that they all reach it at the same moment."""

    @classmethod
    def setUpClass(cls):
        require_proxies(reverse_proxies.Nginx)
        cls.cluster = cls.enterClassContext(Cluster())
        hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        if hard_limit < 8192 or int(pathlib.Path("/proc/sys/net/core/somaxconn").read_text()) < 4096:
            raise unittest.SkipTest("requires 8,192 file descriptors and a net.core.somaxconn of 4,096")
        cls.proxy = BurstNginx(cls.cluster, Application().port)
        # The agent starts with the usual limit of a shell.
        resource.setrlimit(resource.RLIMIT_NOFILE, (1024, hard_limit))
        cls.enterClassContext(cls.proxy)
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))

    @contextlib.contextmanager
    def suspended_agent(self):
        self.proxy.agent.send(signal.SIGSTOP)
        try:
            yield
        finally:
            self.proxy.agent.send(signal.SIGCONT)

    def connect(self, family, address):
        connection = self.enterContext(socket.socket(family))
        connection.settimeout(harness.WAIT_TIMEOUT_S)
        connection.connect(address)
        return connection

    def test_a_burst_of_requests_is_checked_without_an_error(self):
        clients = [self.connect(socket.AF_INET, ("127.0.0.1", self.proxy.port)) for _ in range(1500)]
        errors = self.proxy.dir / "error.log"
        errors.write_text("")
        with self.suspended_agent():
            for client in clients:
                client.sendall(encode_http1("GET /other HTTP/1.1", CREDENTIALS.items()))
            eventually(
                "nginx has sent every check, or has failed",
                lambda: self.proxy.count_agent_connections() >= len(clients) or "connect()" in errors.read_text(),
            )
        self.assertEqual({client.recv(12, socket.MSG_WAITALL) for client in clients}, {b"HTTP/1.1 403"})

    def test_more_connections_than_the_inherited_descriptor_limit_are_served(self):
        clients = [self.connect(socket.AF_UNIX, f"{self.proxy.dir}/http.sock") for _ in range(1100)]
        self.assert_all_served(clients, contextlib.nullcontext())

    def test_requests_that_exactly_fill_a_batch_of_events_are_served(self):
        """libmicrohttpd reads 128 events at a time."""
        clients = [self.connect(socket.AF_UNIX, f"{self.proxy.dir}/http.sock") for _ in range(128)]
        self.assert_all_served(clients, contextlib.nullcontext())
        for _ in range(3):
            self.assert_all_served(clients, self.suspended_agent())

    def assert_all_served(self, clients, while_sending):
        with while_sending:
            for client in clients:
                client.sendall(encode_http1("GET /healthz HTTP/1.1", [("Host", "localhost")]))
        for client in clients:
            response = http.client.HTTPResponse(client)
            response.begin()
            response.read()
            self.assertIn(response.status, (200, 503))
