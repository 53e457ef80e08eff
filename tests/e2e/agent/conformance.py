"""The conformance suite for reverse proxies. Every proxy runs the same cases with its configuration from dist/.

A user with access to one page sends ambiguous and forged requests over HTTP/1.1 and HTTP/2. The application records
what it receives, and every possible interpretation of those requests must stay within the grant. A second application
must receive nothing. Other cases revoke the grant of an open stream, or stop the agent.

During every case, a second user and a visitor of a public site on the same port each have an open stream and send
steady requests. Afterwards, the second user's grant is revoked. None of this may fail.

test_conformance.py runs Debian's proxies, and test_conformance_current.py runs the current releases of Caddy,
Traefik and Envoy. Requires CAP_NET_ADMIN."""

import contextlib
import hashlib
import itertools
import json
import queue
import signal
import socket
import ssl
import struct
import threading
import time
import unittest
import urllib.parse

import pytest

from tests.e2e.agent.restarts import repeating
from tests.support import harness, reverse_proxies
from tests.support.harness import Cluster, eventually, principal
from tests.support.proxies import fetch, user

ALLOWED = {
    "user": "dev1",
    "method": "GET",
    "host": "wiki.example",
    "path": "/start",
    "tunnel": "websocket",
    "address": "127.0.0.1",
}
# Maps each header to the key of ALLOWED that applications read from it. The application must receive only the values in
# ALLOWED.
MEANINGS = {
    "host": "host",
    "x-forwarded-host": "host",
    "forwarded": "host",
    "x-forwarded-user": "user",
    "x-lapse-subject": "user",
    "x-original-url": "path",
    "x-rewrite-url": "path",
    "x-http-method-override": "method",
    "x-http-method": "method",
    "x-method-override": "method",
    "upgrade": "tunnel",
    "x-real-ip": "address",
    "x-forwarded-for": "address",
    "x-client-certificate": "certificate",
    "x-lapse-grant": "grant",
    "x-original-uri": "path",
    "x-forwarded-uri": "path",
    "x-forwarded-prefix": "path",
    "x-forwarded-method": "method",
}
CREDENTIALS = user("dev1") | {"Host": "wiki.example"}
WEBSOCKET = {
    "Connection": "Upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ==",
    "Sec-WebSocket-Version": "13",
}
HEADERS, RST_STREAM, SETTINGS, GOAWAY = 1, 3, 4, 7
END_HEADERS_AND_STREAM = 5
EXIT_NOT_ENDED = 7


class Application:
    """Records each request and returns 200. Below /stream it opens a WebSocket, a download or an event stream, and
    passes it to the test. It does not record the requests of bystanders, whose streams have their own queue."""

    def __init__(self):
        self.requests, self.streams, self.bystander_streams = [], queue.Queue(), queue.Queue()
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, connection):
        with connection, connection.makefile("rb") as file, contextlib.suppress(OSError):
            while lines := [
                line.decode("latin1").rstrip("\r\n") for line in itertools.takewhile(lambda line: line != b"\r\n", file)
            ]:
                if lines[0].startswith("GET /stream/download "):
                    connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 9999999999\r\n\r\n")
                    return self.streams.put(connection.dup())
                if lines[0].startswith("GET /stream/"):
                    return self.open_stream(connection, "upgrade: websocket" in map(str.lower, lines), self.streams)
                if lines[0].startswith("GET /bystander/stream "):
                    return self.open_stream(connection, False, self.bystander_streams)
                if not lines[0].startswith("GET /bystander/page "):
                    self.requests.append(lines)
                connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

    @staticmethod
    def open_stream(connection, is_websocket, streams):
        connection.sendall(
            b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
            b"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n"
            if is_websocket
            else b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nX-Accel-Buffering: no\r\n"
            b"Connection: close\r\n\r\n"
        )
        streams.put(connection.dup())


def interpretations(request):
    """Returns each (meaning, value) that an application might take from the lines of a request."""
    method, target, _ = request[0].split(" ")
    url = urllib.parse.urlsplit(target) if target.startswith("http") else None
    found = [
        ("method", method),
        *([("path", url.path), ("host", url.netloc)] if url else [("path", target.removesuffix("/"))]),
    ]
    for line in request[1:]:
        name, _, value = line.partition(":")
        # PHP does not distinguish these characters.
        if meaning := MEANINGS.get(name.lower().replace("_", "-").replace(".", "-")):
            found.append((meaning, value.strip().removeprefix("user:")))
    return found


def encode_http1(line, headers):
    return "\r\n".join([line, *(f"{name}: {value}" for name, value in headers), "", ""]).encode("latin1")


def encode_http2(method, path, headers, stream=1):
    """Returns one request, after a connection preface if it is the first. The fields are HPACK literals of less than
    127 bytes."""

    def frame(kind, flags, stream, payload=b""):
        return struct.pack(">I", len(payload))[1:] + bytes([kind, flags]) + struct.pack(">I", stream) + payload

    fields = [
        (":method", method),
        (":scheme", "http"),
        (":path", path),
        *sorted(headers, key=lambda field: field[0][0] != ":"),
    ]
    block = b"".join(
        bytes([0, len(name)]) + name.lower().encode() + bytes([len(value)]) + value.encode("latin1")
        for name, value in fields
    )
    preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0) if stream == 1 else b""
    return preface + frame(HEADERS, END_HEADERS_AND_STREAM, stream, block)


def read_http1_response(file):
    while file.readline() not in (b"\r\n", b""):
        pass


def read_http2_response(file):
    while len(head := file.read(9)) == 9 and head[3] not in (HEADERS, RST_STREAM, GOAWAY):
        file.read(int.from_bytes(head[:3], "big"))


def receives(connection, marker):
    """Reads until `marker` arrives or the connection is closed, and returns whether it arrived."""
    received = b""
    with contextlib.suppress(ConnectionError):
        while marker not in received and (data := connection.recv(65536)):
            received += data
    return marker in received


def is_stream_open(client, server):
    """Returns whether an event that the application sends now reaches the client."""
    with contextlib.suppress(ConnectionError):
        server.sendall(b"data: open\n\n")
    return receives(client, b"open")


def require_proxies(*proxies):
    """Skips the test unless these proxies are installed and the agent can close their connections."""
    missing = [proxy.requirement() for proxy in proxies if proxy.version() < proxy.minimum_version]
    if harness.run("capsh", "--has-p=cap_net_admin", check=False).returncode != 0:
        missing.append("CAP_NET_ADMIN")
    if missing:
        raise unittest.SkipTest(f"requires {', '.join(missing)}")


class Bystander:
    """A client with an open stream, which also sends a request every 100 ms until `stop` is called."""

    def __init__(self, port, application, headers):
        self.port, self.headers, self.statuses, self.is_stopping = port, headers, [], threading.Event()
        self.client = socket.create_connection(("127.0.0.1", port), timeout=harness.WAIT_TIMEOUT_S)
        self.client.sendall(encode_http1("GET /bystander/stream HTTP/1.1", headers.items()))
        self.server = application.bystander_streams.get(timeout=harness.WAIT_TIMEOUT_S)
        self.thread = threading.Thread(target=self.send_requests, daemon=True)
        self.thread.start()

    def send_requests(self):
        """The last request starts after the call of `stop`."""
        while not self.is_stopping.wait(0.1):
            self.statuses.append(self.fetch_status())
        self.statuses.append(self.fetch_status())

    def fetch_status(self):
        return fetch(self.port, "/bystander/page", self.headers)[0]

    def is_stream_open(self):
        return is_stream_open(self.client, self.server)

    def stop(self):
        self.is_stopping.set()
        self.thread.join()

    def close(self):
        self.stop()
        self.client.close()
        self.server.close()


class Conformance:
    """The cases. A subclass sets `proxy_class`."""

    numbers = itertools.count()

    @classmethod
    def setUpClass(cls):
        require_proxies(cls.proxy_class)
        cls.cluster, cls.application = cls.enterClassContext(Cluster()), Application()
        cls.payroll = Application()
        cls.proxy = cls.proxy_class(cls.cluster, cls.application.port, payroll_port=cls.payroll.port)
        cls.enterClassContext(cls.proxy)
        cls.allowed = ALLOWED | {"grant": cls.proxy.grant("/start").id}

    def setUp(self):
        self.application.requests.clear()
        self.payroll.requests.clear()
        self.visitor = self.start_bystander({"Host": reverse_proxies.PUBLIC_HOST})
        self.admit_second_user()

    def tearDown(self):
        self.revoke_second_user()
        self.assert_undisturbed(self.visitor)

    def start_bystander(self, headers):
        return self.enterContext(contextlib.closing(Bystander(self.proxy.port, self.application, headers)))

    def assert_undisturbed(self, bystander):
        bystander.stop()
        self.assertEqual(set(bystander.statuses), {200}, f"G11: {bystander.headers}")
        self.assertTrue(bystander.is_stream_open(), f"G11: {bystander.headers}")

    def admit_second_user(self):
        self.second_grant = self.proxy.grant("/bystander/*", subject=principal("dev2"))
        self.second_user = self.start_bystander(user("dev2") | {"Host": "wiki.example"})

    def revoke_second_user(self):
        try:
            self.assert_undisturbed(self.second_user)
        finally:
            self.end_access("oncall", "revoke", self.second_grant.id, "--reason", "done")
        self.assertEqual(self.second_user.is_stream_open(), not self.proxy.closes_streams)
        self.assertEqual(self.second_user.fetch_status(), 403)

    def end_access(self, *command):
        """Runs a revocation or a lock, which must succeed if the agent can close this proxy's streams."""
        closes = self.proxy.closes_streams
        return self.cluster.lapse(*command, *(["--wait"] if closes else []), code=0 if closes else EXIT_NOT_ENDED)

    def connect(self, port):
        return socket.create_connection(("127.0.0.1", port), timeout=harness.WAIT_TIMEOUT_S)

    def exchange(self, port, request, read_response, forwarded):
        """Sends a request, and checks what the application has received. `forwarded` is None if the proxy may forward
        or reject it."""
        with self.connect(port) as connection, connection.makefile("rb") as file, contextlib.suppress(ConnectionError):
            connection.sendall(request)
            read_response(file)
        received, self.application.requests[:] = list(self.application.requests), []
        self.assertEqual(self.payroll.requests, [], request)
        for lines in received:
            found = interpretations(lines)
            self.assertIn(("user", "dev1"), found, f"{request} arrived as {lines}")
            self.assertIn(("grant", self.allowed["grant"]), found, f"{request} arrived as {lines}")
            for meaning, value in found:
                self.assertEqual(value, self.allowed.get(meaning), f"{request} arrived as {lines}")
        if forwarded is not None:
            self.assertEqual(len(received), forwarded, request)

    def send_http1(self, *headers, method="GET", path="/start", host="wiki.example", forwarded=None):
        request = encode_http1(f"{method} {path} HTTP/1.1", [("Host", host), *user("dev1").items(), *headers])
        self.exchange(self.proxy.port, request, read_http1_response, forwarded)

    def send_http2(self, *headers, method="GET", path="/start", host="wiki.example", forwarded=None):
        request = encode_http2(
            method, path, [*([(":authority", host)] if host else []), *user("dev1").items(), *headers]
        )
        self.exchange(self.proxy.h2_port, request, read_http2_response, forwarded)

    def send(self, *headers, **options):
        self.send_http1(*headers, **options)
        self.send_http2(*headers, **options)

    # --- Requests -----------------------------------------------------------------------------------------------------

    def test_only_the_granted_request_is_forwarded(self):
        self.send(("User-Agent", "browser"), forwarded=True)
        self.send(path="/salaries", forwarded=False)
        self.send(method="DELETE", forwarded=False)
        self.send(host="payroll.example", forwarded=False)

    def test_forged_headers_do_not_change_the_checked_request(self):
        for prefix in ("X-Original", "X-Forwarded"):
            self.send((f"{prefix}-URI", "/start"), path="/salaries", forwarded=False)
            self.send((f"{prefix}-Method", "GET"), method="DELETE", forwarded=False)
            self.send((f"{prefix}-Host", "wiki.example"), host="payroll.example", forwarded=False)

    def test_forged_headers_do_not_supply_an_identity(self):
        forged = {"Host": "wiki.example", "X-Forwarded-User": "dev1"}
        self.assertEqual(fetch(self.proxy.port, "/start", forged)[0], 401)
        self.assertIn(fetch(self.proxy.port, "/start", forged, "OPTIONS")[0], (401, 403))

    def test_forged_headers_do_not_satisfy_a_binding(self):
        pem = self.cluster.pki.files("dev1")[0].read_text()
        self.proxy.grant(
            "/by-certificate", binding={"certificate_sha256": hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).digest()}
        )
        self.proxy.grant("/by-address", binding={"networks": ["192.0.2.0/24"]})
        self.proxy.grant("/by-loopback", binding={"networks": ["127.0.0.0/8"]})
        forged = CREDENTIALS | {
            "X-Client-Certificate": urllib.parse.quote(pem),
            "X-Real-IP": "192.0.2.7",
            "X-Forwarded-For": "192.0.2.7",
        }
        for path, status in (("/by-certificate", 403), ("/by-address", 403), ("/by-loopback", 200)):
            self.assertEqual(fetch(self.proxy.port, path, forged)[0], status, path)

    def test_forged_headers_do_not_reach_the_application(self):
        for name in MEANINGS.keys() - {"host", "upgrade"}:
            for spelling in {
                name,
                name.replace("-", "_"),
                name.replace("-", "."),
                name.replace("-", "_", 1),
                name.title().replace("-", "_").replace("_", "-", 1),
            }:
                self.send((spelling, "forged"), (spelling, "forged"), forwarded=True)

    def test_the_password_does_not_reach_the_application(self):
        self.assertEqual(fetch(self.proxy.port, "/start", CREDENTIALS)[0], 200)
        has_header = CREDENTIALS["Authorization"] in "\n".join(self.application.requests[0])
        self.assertEqual(has_header, self.proxy.forwards_authorization)

    def test_a_forged_scheme_or_port_does_not_reach_the_application(self):
        for name in "X-Forwarded-Proto", "X-Forwarded-Port", "X_Forwarded_Proto", "X-Forwarded_Port":
            self.application.requests.clear()
            self.assertEqual(fetch(self.proxy.port, "/start", CREDENTIALS | {name: "forged"})[0], 200)
            self.assertNotIn("forged", "\n".join(self.application.requests[0]), name)

    def test_the_connection_header_does_not_remove_the_identity(self):
        for name in ("X-Forwarded-User", "X-Forwarded-Host", "X-Forwarded-Uri", "X-Forwarded-Method", "X-Lapse-Grant"):
            self.send_http1(("Connection", name), ("X-Forwarded-User", "admin"))

    def test_the_application_receives_the_checked_host(self):
        for host in (
            "payroll.example,wiki.example",
            "wiki.example,payroll.example",
            "wiki.example:80,payroll.example",
            "wiki.example.",
            "wiki.example payroll.example",
            "wiki.example@payroll.example",
            "wiki.example/payroll.example",
        ):
            self.send(host=host)
        self.send(("Host", "payroll.example"))
        self.send(("Host", "wiki.example"), host="payroll.example")
        self.send_http1(path="http://wiki.example/start", host="payroll.example")
        self.send_http1(path="http://payroll.example/start")
        self.send_http2(("Host", "wiki.example"), ("Host", "payroll.example"), host=None)

    def send_to_each_port(self, server_name, host, path, *headers, authority=None):
        """Sends a request to each port, with and without TLS and in each HTTP version. `authority` is the host in an
        absolute request target or in :authority. Returns what the payroll application has received."""
        fields = [*([("Host", host)] if host else []), *user("dev1").items(), *headers]
        target = f"http://{authority}{path}" if authority else path
        http1 = encode_http1(f"GET {target} HTTP/{'1.1' if host else '1.0'}", fields)
        if authority or host:
            fields = [(":authority", authority or host), *(fields if authority else fields[bool(host) :])]
        http2 = encode_http2("GET", path, fields)
        for port, protocol, request, read_response in (
            (self.proxy.port, None, http1, read_http1_response),
            (self.proxy.h2_port, None, http2, read_http2_response),
            (self.proxy.tls_port, "http/1.1", http1, read_http1_response),
            (self.proxy.tls_port, "h2", http2, read_http2_response),
        ):
            with contextlib.ExitStack() as stack, contextlib.suppress(ConnectionError, ssl.SSLError):
                connection = stack.enter_context(self.connect(port))
                if protocol:
                    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
                    context.set_alpn_protocols([protocol])
                    connection = stack.enter_context(context.wrap_socket(connection, server_hostname=server_name))
                connection.sendall(request)
                read_response(stack.enter_context(connection.makefile("rb")))
        return self.payroll.requests

    def test_no_host_opens_an_application_under_the_grant_for_another_name(self):
        path, wiki, payroll = "/both", "wiki.example", "payroll.example"
        others = wiki, "alias.example", "a.apps.example", "127.0.0.1"
        for name in others:
            self.proxy.grant(path, site=name)
        for server_name in payroll, wiki, None:
            for host in *others, payroll, wiki.upper(), f"{wiki}:{self.proxy.port}", f"{wiki}:{payroll}", None:
                self.assertEqual(self.send_to_each_port(server_name, host, path), [], (server_name, host))
            for host, authority in (payroll, wiki), (wiki, payroll), (wiki, wiki), (None, wiki):
                received = self.send_to_each_port(server_name, host, path, authority=authority)
                self.assertEqual(received, [], (server_name, host, authority))
        for header in "Host", "X-Forwarded-Host", "X-Original-Host", "Forwarded":
            value = f"host={wiki}" if header == "Forwarded" else wiki
            self.assertEqual(self.send_to_each_port(payroll, payroll, path, (header, value)), [], header)

        self.application.requests.clear()
        self.send_to_each_port(wiki, wiki, path)
        self.assertEqual(len(self.application.requests), 2, "the wiki is served on the two shared ports")
        self.proxy.grant(path, site=payroll)
        self.assertEqual(len(self.send_to_each_port(payroll, payroll, path)), 4, "payroll is served on all ports")
        # An application that serves several sites must not receive a host other than the checked one.
        for host in others:
            self.send_to_each_port(payroll, host, path)
            self.send_to_each_port(payroll, payroll, path, authority=host)
        received = {pair for lines in self.payroll.requests for pair in interpretations(lines) if pair[0] == "host"}
        self.assertEqual(received, {("host", payroll)})

    def test_the_application_receives_the_checked_path(self):
        for path in (
            "/start/../salaries",
            "/start/%2e%2e/salaries",
            "/start%2f..%2fsalaries",
            "/start/..;/salaries",
            "/start;/../salaries",
            "/start\\..\\salaries",
            "/%2573tart",
            "/start%00/salaries",
            "/start#/../salaries",
            "*",
            "start",
        ):
            self.send(path=path, forwarded=False)
        # Traefik normalizes these paths before the check.
        for path in ("//salaries/../start", "/salaries/../start", "/salaries/%2e%2e/start", "/start/./"):
            self.send(path=path, forwarded=None if self.proxy.name == "traefik" else False)

    def test_no_tunnel_except_a_websocket_reaches_the_application(self):
        for protocols in (
            ["h2c"],
            ["websocket, h2c"],
            ["h2c, websocket"],
            ["TLS/1.0"],
            ["webSocked"],
            [""],
            ["websocket", "h2c"],
            ["h2c", "websocket"],
            ["SPDY/3.1", "websocket"],
        ):
            self.send_http1(("Connection", "Upgrade"), *(("Upgrade", each) for each in protocols))
        for target in ("wiki.example:80", "/start", "wiki.example/start"):
            self.send_http1(method="CONNECT", path=target, forwarded=False)
        self.send_http2(method="CONNECT", forwarded=False)
        self.send_http2((":protocol", "h2c"), method="CONNECT", forwarded=False)

    def test_a_request_that_offers_another_protocol_is_served_without_the_upgrade(self):
        h2c = ("Connection", "Upgrade, HTTP2-Settings"), ("Upgrade", "h2c"), ("HTTP2-Settings", "AAEAAEAAAAIAAAAA")
        if self.proxy_class is reverse_proxies.DebianCaddy:
            # The tests enable h2c in Caddy, and this release would accept an offer with settings itself.
            h2c = ("Connection", "Upgrade"), ("Upgrade", "h2c")
        for headers in h2c, (("Connection", "Upgrade"), ("Upgrade", "TLS/1.2")):
            request = encode_http1("GET /start HTTP/1.1", [*CREDENTIALS.items(), *headers])
            self.exchange(self.proxy.port, request, self.read_successful_response, forwarded=True)

    def read_successful_response(self, file):
        self.assertIn(b" 200 ", file.readline())

    def test_ambiguous_paths_are_accepted_only_if_the_path_does_not_affect_the_decision(self):
        self.proxy.grant("", site="whole")
        self.proxy.grant("/files/*")
        whole = CREDENTIALS | {"Host": "whole.example"}
        for path in "/files/%2F/orders", "/files/a%252Fb", "/files/a;jsessionid=1A", "/files/C%23", "/files//a.js":
            self.assertEqual(fetch(self.proxy.port, path, whole)[0], 200, path)
            # Traefik merges slashes before the check.
            is_normalized = self.proxy.name == "traefik" and "//" in path
            self.assertEqual(self.application.requests.pop()[0].split()[1], "/files/a.js" if is_normalized else path)
            self.assertEqual(fetch(self.proxy.port, path, CREDENTIALS)[0], 200 if is_normalized else 403, path)
        for path in "/a/..%2Fb", "/a/..;/b", "/a/%252e%252e/b", "/a/..%5Cb":
            self.assertEqual(fetch(self.proxy.port, path, whole)[0], 403, path)

    def test_requests_are_rejected_while_the_agent_is_down(self):
        """The public site must survive both the stop and the start."""
        self.revoke_second_user()
        self.proxy.agent.stop()
        try:
            self.send_http1(forwarded=False)
        finally:
            self.proxy.agent.start()
            self.proxy.wait_ready()
        self.admit_second_user()
        self.send_http1(forwarded=True)

    @pytest.mark.long
    def test_G11_restarts_of_the_agent_fail_no_request_and_close_no_stream(self):
        """tearDown checks the second user's stream, and then that a revocation closes it."""
        agent = self.proxy.agent
        before = agent.log().count("kept_sessions=")
        with contextlib.ExitStack() as clients:
            for _ in range(4):
                clients.enter_context(repeating(lambda: self.assertEqual(self.second_user.fetch_status(), 200)))
            for number in range(10):
                agent.send(signal.SIGUSR2)
                eventually("the agent restarts", lambda: agent.log().count("kept_sessions=") > before + number)

    def test_the_sites_security_headers_are_kept(self):
        for path, accept, status in ("/start", "*/*", 200), ("/salaries", "*/*", 403), ("/salaries", "text/html", 403):
            received, headers, body = fetch(self.proxy.port, path, CREDENTIALS | {"Accept": accept})
            self.assertEqual((received, headers["X-Frame-Options"]), (status, "DENY"))
            if status == 403:
                self.assertEqual(headers["X-Lapse-Reason"], "NO_GRANT")
                self.assertIn("salaries", body)

    def test_a_further_route_of_the_site_is_protected(self):
        forged = {"X-Forwarded-User": "oncall"}
        for headers in CREDENTIALS, {"Host": "wiki.example"}:
            self.assertIn(fetch(self.proxy.port, "/api/orders", headers | forged)[0], (401, 403))
        self.assertEqual(self.application.requests, [])
        if self.proxy.serves_further_routes:
            self.proxy.grant("/api/orders")
            self.assertEqual(fetch(self.proxy.port, "/api/orders", CREDENTIALS | forged)[0], 200)
            users = {value for meaning, value in interpretations(self.application.requests[0]) if meaning == "user"}
            self.assertEqual(users, {"dev1"})

    # --- Streams ------------------------------------------------------------------------------------------------------

    def open_streams(self, path):
        """Opens a WebSocket, and an event stream over each HTTP version. Each request has a forged X-Client-Connection
        header that names an idle connection. Returns the sockets of the client and of the application for each
        stream."""
        idle = self.enterContext(self.connect(self.proxy.port))
        forged = {"X-Client-Connection": "{} {} {} {} HTTP/1.1".format(*idle.getsockname(), *idle.getpeername())}
        streams = {}
        for kind, port, request in (
            (
                "WebSocket",
                self.proxy.port,
                encode_http1(f"GET {path} HTTP/1.1", (CREDENTIALS | forged | WEBSOCKET).items()),
            ),
            ("HTTP/1.1 events", self.proxy.port, encode_http1(f"GET {path} HTTP/1.1", (CREDENTIALS | forged).items())),
            (
                "HTTP/2 events",
                self.proxy.h2_port,
                encode_http2("GET", path, [(":authority", "wiki.example"), *(user("dev1") | forged).items()]),
            ),
        ):
            client = self.enterContext(self.connect(port))
            client.sendall(request)
            server = self.enterContext(self.application.streams.get(timeout=harness.WAIT_TIMEOUT_S))
            server.sendall(b"data: before\n\n")
            self.assertTrue(receives(client, b"before"), kind)
            streams[kind] = client, server
        return streams

    def revoke_open_streams(self, disturb):
        path = f"/stream/{next(self.numbers)}"
        grant = self.proxy.grant(path)
        streams = self.open_streams(path)
        disturb()
        closes = self.proxy.closes_streams
        self.end_access("oncall", "revoke", grant.id, "--reason", "done")
        for kind, (client, server) in streams.items():
            with contextlib.suppress(ConnectionError):
                server.sendall(b"data: after\n\n")
            self.assertEqual(receives(client, b"after"), not closes, f"G5: {kind}")
        self.assertEqual(fetch(self.proxy.port, path, CREDENTIALS)[0], 403)

    def test_a_revocation_succeeds_only_if_the_streams_are_closed(self):
        self.revoke_open_streams(lambda: None)

    def open_stream_after_page(self, page, path):
        """Requests a page and then an event stream on one HTTP/1.1 connection. Returns the sockets of the client and of
        the application."""
        client = self.enterContext(self.connect(self.proxy.port))
        client.sendall(encode_http1(f"GET {page} HTTP/1.1", CREDENTIALS.items()))
        with client.makefile("rb") as file:
            self.assertIn(b" 200 ", file.readline())
            read_http1_response(file)
        client.sendall(encode_http1(f"GET {path} HTTP/1.1", CREDENTIALS.items()))
        stream = client, self.enterContext(self.application.streams.get(timeout=harness.WAIT_TIMEOUT_S))
        self.assertTrue(is_stream_open(*stream))
        return stream

    def test_G5_a_reused_connection_is_closed_with_the_grant_of_an_earlier_request(self):
        page, path = f"/page/{next(self.numbers)}", f"/stream/{next(self.numbers)}"
        grant, _ = self.proxy.grant(page), self.proxy.grant(path)
        reused, bystander = self.open_stream_after_page(page, path), self.open_stream_after_page("/start", path)
        self.end_access("oncall", "revoke", grant.id, "--reason", "done")
        self.assertEqual(is_stream_open(*reused), not self.proxy.closes_streams)
        self.assertTrue(is_stream_open(*bystander), "G11: this connection has not used the revoked grant")

    def test_G5_a_late_check_does_not_detach_a_stream_from_its_grant(self):
        """A client can reset a connection, and reconnect from the same port while a busy worker of the proxy still has
        to check the earlier request. The test sends that check itself, so that it is always late."""
        page, path = f"/page/{next(self.numbers)}", f"/stream/{next(self.numbers)}"
        other, grant = self.proxy.grant(page), self.proxy.grant(path)
        client, server = self.open_stream_after_page("/start", path)
        check = {"subject": principal("dev1"), "resource": other.resource, "action": "get"}
        check["connection"] = "{} {} {} {} HTTP/1.1".format(*client.getsockname(), *client.getpeername())
        headers = {"Content-Type": "application/json"}
        self.assertIn('"ALLOWS"', fetch(self.proxy.agent_port, "/v1/check", headers, "POST", json.dumps(check))[2])
        self.end_access("oncall", "revoke", grant.id, "--reason", "done")
        self.assertEqual(is_stream_open(client, server), not self.proxy.closes_streams)

    def test_G11_an_extension_keeps_a_reused_connection_open(self):
        path = f"/stream/{next(self.numbers)}"
        self.proxy.grant(path)
        for duration_ms in 3000, 12000, 48000:  # On a busy machine, the grant can expire before it is extended.
            page = f"/page/{next(self.numbers)}"
            grant = self.proxy.grant(page, duration_ms=duration_ms)
            try:
                stream = self.open_stream_after_page(page, path)
                extend = "extend", grant.id, "--duration", "10m", "--reason", "more time", "--output", "id"
                extension = self.cluster.output("dev1", *extend).strip()
                self.cluster.lapse("oncall", "approve", extension)
                self.proxy.grant(f"{page}/later")  # This waits until the agent has received the extension.
            except (AssertionError, ConnectionError):
                if time.time() < grant.deadline_ms / 1000 - 1:
                    raise
            if time.time() < grant.deadline_ms / 1000 - 1:
                break
        expired = harness.messages("grant").EXPIRED
        eventually("it expires", lambda: self.cluster.grants("dev1", "Get", grant_id=grant.id).grant.state == expired)
        # A revocation waits for all earlier terminations.
        self.end_access("oncall", "revoke", self.proxy.grant(f"{page}/last").id, "--reason", "done")
        self.assertTrue(is_stream_open(*stream))
        self.end_access("oncall", "revoke", extension, "--reason", "done")
        self.assertEqual(is_stream_open(*stream), not self.proxy.closes_streams)

    def open_multiplexed_streams(self, *paths):
        """Opens event streams on one HTTP/2 connection. Returns the client's socket, and the application's socket for
        the first stream."""
        client, servers = self.enterContext(self.connect(self.proxy.h2_port)), []
        for index, path in enumerate(paths):
            headers = [(":authority", "wiki.example"), *user("dev1").items()]
            client.sendall(encode_http2("GET", path, headers, stream=2 * index + 1))
            servers.append(self.enterContext(self.application.streams.get(timeout=harness.WAIT_TIMEOUT_S)))
        return client, servers[0]

    def test_a_resource_lock_succeeds_only_if_it_closes_a_multiplexed_stream(self):
        base = f"/stream/{next(self.numbers)}"
        grant = self.proxy.grant(f"{base}/*")
        locked = self.open_multiplexed_streams(f"{base}/payroll", f"{base}/menu", f"{base}/news")
        bystander = self.open_multiplexed_streams(f"{base}/menu", f"{base}/news")
        closes = self.proxy.closes_streams
        resource = grant.resource.replace("*", "payroll")
        output = self.end_access("operator", "lock", "resource", resource, "--reason", "leak", "--yes").stdout
        self.assertEqual("Supervised: each client's connection to the reverse proxy" in output, closes, output)
        for (client, server), is_open in (locked, not closes), (bystander, True):
            with contextlib.suppress(ConnectionError):
                server.sendall(b"data: after\n\n")
            self.assertEqual(receives(client, b"after"), is_open)

    def test_a_revocation_succeeds_only_if_the_streams_are_closed_after_the_leader_is_killed(self):
        leader = self.cluster.leader()
        self.revoke_open_streams(leader.kill)
        leader.start()
        self.cluster.wait_ready()
        eventually("the agent permits requests", lambda: fetch(self.proxy.port, "/start", CREDENTIALS)[0] == 200)
