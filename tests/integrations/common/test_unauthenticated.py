"""Callers without credentials use the console, the PostgreSQL proxy and the MCP gateway concurrently, while a user with
access keeps working. Each program must then exit cleanly.

The suite "threads" runs this file with sanitizers, which also detect a use after free that causes no crash."""

import concurrent.futures
import contextlib
import http.client
import json
import os
import socket
import ssl
import struct
import sys
import unittest
import urllib.parse

from tests.integrations.console.shared_console import Browser, SharedConsole
from tests.integrations.mcp.gateway import Gateway, Raw
from tests.integrations.mcp.peers import HERE, text_of
from tests.integrations.proxy.database_proxy import ProxyCase, query
from tests.support.harness import LONG_LEASES, WAIT_TIMEOUT_S, Cluster, rounds
from tests.support.steady import steady_requests

CALLERS = 8
ROUNDS = rounds(5, 40)
SSL_REQUEST = struct.pack("!II", 8, 80877103)


def flood(bystander, *attempts):
    """Runs each attempt ROUNDS times in each of CALLERS threads, and `bystander` steadily."""
    with steady_requests(bystander), concurrent.futures.ThreadPoolExecutor(CALLERS) as pool:
        list(pool.map(lambda attempt: attempt(), attempts * (CALLERS * ROUNDS)))


def connect(port):
    return socket.create_connection(("127.0.0.1", port), WAIT_TIMEOUT_S)


def abort(port, data):
    """Sends the data, and resets the connection without reading the response."""
    with connect(port) as plain:
        plain.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        plain.sendall(data)


def tls_context(cluster):
    """Returns a context without a client certificate."""
    context = ssl.create_default_context(cafile=cluster.pki.files("dev1")[2])
    context.check_hostname = False
    return context


class Console(SharedConsole):
    def post(self, path, body, cookie=None):
        """Bypasses nginx, which limits the rate of logins. Returns the status, the body and the browser's cookie."""
        headers = {"Host": self.url.removeprefix("https://"), "Origin": self.url, "Content-Type": "application/json"}
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.http_port, WAIT_TIMEOUT_S)) as connection:
            connection.request("POST", path, json.dumps(body), headers | ({"Cookie": cookie} if cookie else {}))
            response = connection.getresponse()
            return response.status, json.load(response), response.getheader("Set-Cookie", "").partition(";")[0]

    def test_G8_failed_and_abandoned_logins_do_not_stop_the_console(self):
        user, shared_cookie, failures = Browser(self).log_in("dev2"), f"__Host-lapse={os.urandom(32).hex()}", []
        login = (
            f"POST /console/login HTTP/1.1\r\nHost: {self.url.removeprefix('https://')}\r\nOrigin: {self.url}\r\n"
            "Content-Type: application/json\r\nContent-Length: 2\r\n\r\n{}"
        )

        def fail_login():
            status, body, cookie = self.post("/console/login", {})
            if status == 200:  # The node limits the rate of logins too.
                state = urllib.parse.parse_qs(urllib.parse.urlsplit(body["url"]).query)["state"][0]
                failures.append(self.post("/console/session", {"code": "invalid", "state": state}, cookie)[0])

        flood(
            lambda: self.assertEqual(user.call("Grants/List")[0], 200),
            fail_login,
            lambda: self.post("/console/login", {}, shared_cookie),  # Evicts this browser's oldest login.
            lambda: abort(self.http_port, login.encode()),
            lambda: self.assertEqual(self.post("/lapse.v1.Grants/List", {}, shared_cookie)[0], 401),
        )
        self.assertTrue(failures and 200 not in failures, failures)
        self.assertEqual(self.console.stop(), 0, self.console.log()[-8000:])


class Proxy(ProxyCase):
    def test_G8_callers_without_credentials_do_not_stop_the_proxy(self):
        grant, client, context = self.grant(), self.client(), tls_context(self.cluster)
        parameters = b"user\0read\0database\0orders\0\0"
        startup = struct.pack("!II", 8 + len(parameters), 3 << 16) + parameters

        def send_wrong_password():
            with connect(self.proxy.port) as plain:
                plain.sendall(SSL_REQUEST)
                self.assertEqual(plain.recv(1), b"S")
                with context.wrap_socket(plain) as secured:
                    secured.sendall(startup)
                    if (response := secured.recv(4096)).startswith(b"R"):
                        secured.sendall(b"p" + struct.pack("!I", 10) + b"wrong\0")
                        response = secured.recv(4096)
                    self.assertEqual(response[:1], b"E")

        flood(
            lambda: client.ask(query("select 1")),
            send_wrong_password,
            lambda: abort(self.proxy.port, startup),
            lambda: abort(self.proxy.port, SSL_REQUEST + b"no TLS"),
            lambda: abort(self.proxy.port, struct.pack("!II", 16, 80877102) + client.key[:4] + os.urandom(4)),
        )
        self.revoke(grant)
        self.assertNotIn(client.pid, self.backends())


class McpGateway(unittest.TestCase):
    def test_G8_callers_without_credentials_do_not_stop_the_gateway(self):
        cluster = self.enterContext(Cluster(nodes=1, settings=LONG_LEASES))
        context, command = tls_context(cluster), [sys.executable, HERE / "plain_server.py", cluster.dir]
        gateway = self.enterContext(Gateway(cluster, "open", command, tls=True))
        grant, token = gateway.token()

        def call(token):
            message = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "pid", "arguments": {}}}
            headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
            connection = http.client.HTTPSConnection("127.0.0.1", gateway.port, timeout=WAIT_TIMEOUT_S, context=context)
            connection.request("POST", "/mcp", json.dumps(message), headers)
            return Raw.finish(connection)

        def send(data):
            with connect(gateway.port) as plain, context.wrap_socket(plain) as secured:
                secured.sendall(data)

        server = text_of(call(token).result)
        flood(
            lambda: self.assertEqual(text_of(call(token).result), server),
            lambda: self.assertEqual(call(None).status, 401),
            lambda: self.assertEqual(call("lps_unknown").status, 401),
            lambda: send(b"POST /mcp HTTP/1.1\r\nContent-Length: 100\r\n\r\n{"),
            lambda: send(b"no HTTP\r\n\r\n"),
            lambda: abort(gateway.port, b"no TLS"),
            gateway.metrics,
        )
        cluster.lapse("dev1", "revoke", grant, "--reason", "enough")
        self.assertFalse(os.path.exists(f"/proc/{server}"))
