"""Tests the PROXY protocol at `lapse proxy` and at the login port, with HAProxy as the load balancer."""

import contextlib
import os
import signal
import socket
import ssl
import unittest

import pytest

from tests.integrations.proxy.database_proxy import SCHEMA, Proxy
from tests.support.harness import LAPSED, WAIT_TIMEOUT_S, eventually, free_ports, run
from tests.support.login_cluster import LoginCluster
from tests.integrations.common.postgres import Postgres
from tests.support.proxies import Process

CLIENT, LOAD_BALANCER, UNLISTED = "127.0.0.1", "127.0.0.9", "127.0.0.8"
# HAProxy's options for each way of forwarding. The last option adds an extension to the header.
ROUTES = {
    "v1": f"source {LOAD_BALANCER} send-proxy",
    "v2": f"source {LOAD_BALANCER} send-proxy-v2 proxy-v2-options crc32c",
    "missing header": f"source {LOAD_BALANCER}",
    "unlisted": f"source {UNLISTED}",
    "unlisted v1": f"source {UNLISTED} send-proxy",
    "unlisted v2": f"source {UNLISTED} send-proxy-v2",
}
LOGIN_CONNECTIONS = 256  # LIMIT_LOGIN_CONNECTIONS


@pytest.fixture(scope="module", autouse=True)
def servers(module_stack):
    global cluster
    cluster = module_stack.enter_context(
        LoginCluster(settings={"login-proxy-protocol-from": f"192.0.2.0/24, {LOAD_BALANCER}"})
    )
    yield
    assert cluster.nodes[0].kill(signal.SIGTERM) == 0, "the node did not stop cleanly"


def start_haproxy(test, target_port):
    """Returns the port of each route to `target_port`."""
    ports = dict(zip(ROUTES, free_ports(len(ROUTES))))
    path = cluster.dir / "haproxy.cfg"
    path.write_text(
        "global\n maxconn 100\ndefaults\n mode tcp\n timeout connect 60s\n timeout client 60s\n timeout server 60s\n"
        + "".join(
            f"listen route{port}\n bind 127.0.0.1:{port}\n server target 127.0.0.1:{target_port} {ROUTES[name]}\n"
            for name, port in ports.items()
        )
    )
    test.addClassCleanup(Process("haproxy", cluster.dir, "haproxy", "-db", "-f", path).start().stop, signal.SIGKILL)
    eventually("HAProxy listens", lambda: all(run("ss", "-Hltn", f"sport = :{port}").stdout for port in ports.values()))
    return ports


def connect_as_load_balancer(port, data):
    connection = socket.create_connection(("127.0.0.1", port), WAIT_TIMEOUT_S, source_address=(LOAD_BALANCER, 0))
    connection.sendall(data)
    return connection


def wait_closed(connection):
    with contextlib.suppress(ConnectionResetError):
        while connection.recv(4096):
            pass


class DatabaseProxy(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster, cls.server = cluster, cls.enterClassContext(Postgres())
        cls.server.sql(SCHEMA)
        cls.proxy = Proxy(cls, lease_ms=15000, point=f"[proxy]\nproxy-protocol-from = {LOAD_BALANCER}").start()
        cls.addClassCleanup(cls.proxy.stop, signal.SIGINT)
        cls.ports = start_haproxy(cls, cls.proxy.port) | {"direct": cls.proxy.port}
        cls.tokens = {}
        for address in CLIENT, LOAD_BALANCER, UNLISTED:
            grant = cluster.request_active(actions=["read"], binding={"networks": [f"{address}/32"]})
            cls.tokens[address] = cluster.output("dev1", "token", grant.id).strip()
        eventually("the proxy has the last grant", lambda: cls.admits("unlisted", UNLISTED))

    @classmethod
    def admits(cls, route, bound_address):
        """Returns whether a token that is bound to an address works on a route."""
        target = (
            f"host=127.0.0.1 port={cls.ports[route]} user=read dbname=orders sslmode=verify-ca "
            f"sslrootcert={cluster.pki.dir}/ca.pem"
        )
        return (
            run(
                "psql",
                "-XAtqw",
                target,
                "-c",
                "SELECT 1",
                check=False,
                env=os.environ | {"PGPASSWORD": cls.tokens[bound_address]},
            ).stdout
            == "1\n"
        )

    def test_a_binding_applies_to_the_address_in_the_header(self):
        for route in "v1", "v2", "direct":
            with self.subTest(route):
                self.assertTrue(self.admits(route, CLIENT))
                self.assertFalse(self.admits(route, LOAD_BALANCER))

    def test_a_missing_or_unexpected_header_is_rejected(self):
        for route, address in (
            ("missing header", LOAD_BALANCER),
            ("unlisted v1", CLIENT),
            ("unlisted v2", CLIENT),
            ("unlisted v2", UNLISTED),
        ):
            with self.subTest(route):
                self.assertFalse(self.admits(route, address))
        eventually(
            "the proxy logs the violation",
            lambda: "is listed as a load balancer, but sent no header" in self.proxy.log(),
        )

    def test_the_list_is_reloaded(self):
        path = cluster.dir / "proxy.conf"
        original = path.read_text()
        for text, is_listed in (original.replace(LOAD_BALANCER, UNLISTED), True), (original, False):
            path.write_text(text)
            self.proxy.send(signal.SIGHUP)
            eventually("the proxy applies the list", lambda: self.admits("unlisted v2", CLIENT) == is_listed)

    def test_G8_an_incomplete_header_times_out_at_both_ports(self):
        with connect_as_load_balancer(self.proxy.port, b"PROXY TCP4") as proxy, connect_as_load_balancer(
            cluster.login_ports[0], b"PROXY TCP4"
        ) as login:
            wait_closed(proxy)
            wait_closed(login)


class LoginPort(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.port = cluster.login_ports[0]
        cls.ports = start_haproxy(cls, cls.port) | {"direct": cls.port}

    def is_served(self, connection):
        context = ssl.create_default_context(cafile=cluster.pki.dir / "ca.pem")
        with contextlib.suppress(OSError), connection, context.wrap_socket(
            connection, server_hostname="localhost"
        ) as secure:
            secure.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
            return secure.recv(4096).startswith(b"HTTP/1.1 404")
        return False

    def test_the_header_is_required_from_load_balancers_and_rejected_from_other_peers(self):
        served = {
            route
            for route, port in self.ports.items()
            if self.is_served(socket.create_connection(("127.0.0.1", port), WAIT_TIMEOUT_S))
        }
        self.assertEqual(served, {"v1", "v2", "direct", "unlisted"})
        eventually("the node logs the violation", lambda: "violates the PROXY protocol" in cluster.nodes[0].log())

    def test_a_flood_through_the_load_balancer_evicts_only_its_own_connections(self):
        def survives_flood():
            """Returns whether a legitimate connection stays open during a flood. On a busy machine, the idle timeout
            may close it instead."""
            with contextlib.ExitStack() as stack:
                honest, *flood = (
                    stack.enter_context(
                        connect_as_load_balancer(self.port, f"PROXY TCP4 {client} 10.0.0.1 4711 443\r\n".encode())
                    )
                    for client in ["10.1.0.1"] + ["10.2.0.1"] * (LOGIN_CONNECTIONS + 10)
                )
                wait_closed(flood[0])
                return self.is_served(honest)

        eventually("the first client's connection survives the flood", survives_flood)

    def test_an_invalid_list_fails_the_configuration_check(self):
        flags = [flag for flag in cluster.nodes[0].flags() if "proxy-protocol" not in flag]
        checked = run(LAPSED, "--check-config", *flags, "--login-proxy-protocol-from=10.0.0.1/8", check=False)
        self.assertNotEqual(checked.returncode, 0)
        self.assertIn('login.proxy-protocol-from: "10.0.0.1/8" is not a network', checked.stdout + checked.stderr)
