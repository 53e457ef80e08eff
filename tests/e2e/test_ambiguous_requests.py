#!/usr/bin/python3
"""Tests that the request that the agent authorises is the request that the application receives.

A user with access to one page of one site sends ambiguous requests over HTTP/1.1 and HTTP/2, to nginx and HAProxy with the shipped
configurations. The test interprets each request that reaches the application in every way that real applications do."""

import os
import shutil
import socket
import struct
import sys
import threading
import unittest

import harness
from harness import Cluster, LAPSE, ROOT, eventually, free_ports
from proxies import Process, fetch, shipped, user, write_nginx

PERMITTED = {"user": "dev1", "method": "GET", "host": "wiki.example", "path": "/start", "tunnel": "websocket"}
AUTHORIZATION = user("dev1")["Authorization"]
HEADERS, RST_STREAM, SETTINGS, GOAWAY = 1, 3, 4, 7
END = 5  # The flags END_HEADERS and END_STREAM.


class Application:
    """Records the head of every request, and responds with 200."""

    def __init__(self):
        self.heads = []
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            connection, _ = self.listener.accept()
            threading.Thread(target=self.serve, args=(connection,), daemon=True).start()

    def serve(self, connection):
        file = connection.makefile("rb")
        try:
            while line := file.readline():
                lines = [line]
                while (line := file.readline()) not in (b"\r\n", b""):
                    lines.append(line)
                self.heads.append([each.decode("latin1").rstrip("\r\n") for each in lines])
                connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
        except OSError:
            pass  # The proxy has closed the connection.
        finally:
            file.close()
            connection.close()


def interpretations(head):
    """Returns (attribute, value) for every possible interpretation of the request's user, method, host, path and tunnel."""
    method, target, _ = head[0].split(" ")
    found = [("method", method), ("path", "/" + target.split("/", 3)[3] if target.startswith("http") else target)]
    if target.startswith("http"):
        found.append(("host", target.split("/")[2]))
    meant = {"host": "host", "x-forwarded-host": "host", "x-forwarded-user": "user", "x-original-url": "path", "x-rewrite-url": "path",
             "x-lapse-subject": "user", "x-http-method-override": "method", "x-http-method": "method", "x-method-override": "method", "forwarded": "host", "upgrade": "tunnel"}
    for line in head[1:]:
        name, _, value = line.partition(":")
        what = meant.get(name.lower().replace("_", "-"))  # CGI, WSGI and similar interfaces do not distinguish "_" from "-".
        if what:
            found.append((what, value.strip().removeprefix("user:")))
    return found


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">I", len(payload))[1:] + bytes([kind, flags]) + struct.pack(">I", stream) + payload


def literal(name, value):
    return b"\x00" + bytes([len(name)]) + name.encode() + bytes([len(value)]) + value.encode("latin1")  # HPACK: literal, never indexed, no Huffman


class AmbiguousRequests(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(nodes=1))
        cls.dir = cls.cluster.dir
        cls.dir.chmod(0o755)  # The nginx worker runs as another user.
        cls.application = Application()
        agent, *ports = free_ports(5)
        cls.ports = {"nginx": ports[:2], "HAProxy": ports[2:]}
        here = {"127.0.0.1:7480": f"127.0.0.1:{agent}", "127.0.0.1:8081": f"127.0.0.1:{cls.application.port}"}
        certificate, key, ca = cls.cluster.pki.files("proxy1")
        (cls.dir / "agent.conf").write_text(f"""
[cluster]
endpoints = {cls.cluster.nodes[0].endpoint}
certificate = {certificate}
key = {key}
ca-file = {ca}
[point]
id = web1
scope = web/*
lease-ms = 15000
[http]
listen = 127.0.0.1:{agent}
[map all]
subject = user:${{header:X-Forwarded-User}}
resource = web/${{host}}/${{path}}
action = ${{method}}
""")
        (cls.dir / "users").write_text("dev1:{PLAIN}pw\n")
        site = shipped("dist/nginx/lapse.conf", {
            "unix:/run/lapse-agent/http.sock": f"127.0.0.1:{agent}", "/etc/nginx/users": str(cls.dir / "users"), "127.0.0.1:8081": here["127.0.0.1:8081"],
            # The configuration for WebSockets from the nginx manual.
            "    location / {\n": "    location / {\n        proxy_http_version 1.1;\n        proxy_set_header Upgrade $http_upgrade;\n        proxy_set_header Connection $http_connection;\n",
            "listen 127.0.0.1:8080;": f"listen 127.0.0.1:{ports[0]};\n    listen 127.0.0.1:{ports[1]} http2;"})
        (cls.dir / "haproxy.cfg").write_text(shipped("dist/haproxy/lapse.cfg", here | {
            "/usr/share/lapse/haproxy/lapse.lua": str(ROOT / "dist/haproxy/lapse.lua"), "insecure-password change-me": "insecure-password pw",
            "bind 127.0.0.1:8080\n": f"bind 127.0.0.1:{ports[2]}\n    bind 127.0.0.1:{ports[3]} proto h2\n"}))
        for process in (Process("agent", cls.dir, LAPSE, "agent", "--config", cls.dir / "agent.conf"),
                        Process("nginx", cls.dir, "nginx", "-p", cls.dir, "-e", cls.dir / "nginx-error.log", "-c", write_nginx(cls.dir, site)),
                        Process("haproxy", cls.dir, "haproxy", "-db", "-f", cls.dir / "haproxy.cfg")):
            process.start()
            cls.addClassCleanup(process.stop)
        cls.cluster.request_active(resource="web/wiki.example/start", actions=["get"])
        for port in (ports[0], ports[2]):
            eventually("an unambiguous request is admitted", lambda: fetch(port, "/start", user("dev1") | {"Host": "wiki.example"})[0] == 200)

    def setUp(self):
        self.application.heads.clear()

    def assert_only_permitted(self, name, request, passes):
        """Asserts that the application received only permitted requests. `passes` is their expected number, or None if any number is acceptable."""
        got, self.application.heads[:] = list(self.application.heads), []
        for head in got:
            for what, value in interpretations(head):
                self.assertEqual(value, PERMITTED.get(what), f"{name} let through {request}\nas {head}")
        if passes is not None:
            self.assertEqual(len(got), passes, f"{name}: {request}")

    @staticmethod
    def exchange(port, request, is_answered):
        """Sends a request and waits for the response. By then, the application has recorded any request that reached it."""
        with socket.create_connection(("127.0.0.1", port), timeout=harness.WAIT_TIMEOUT_S) as connection, connection.makefile("rb") as file:
            connection.sendall(request)
            try:
                while not is_answered(file):
                    pass
            except ConnectionError:
                pass  # A reset also counts as a response.

    @staticmethod
    def has_frame(file):
        head = file.read(9)
        file.read(int.from_bytes(head[:3], "big"))
        return len(head) < 9 or head[3] in (HEADERS, RST_STREAM, GOAWAY)

    def ask(self, line="GET /start HTTP/1.1", *headers, host="Host: wiki.example", passes=None):
        for name, (port, _) in self.ports.items():
            request = "\r\n".join([line, *([host] if host else []), f"Authorization: {AUTHORIZATION}", *headers, "", ""])
            self.exchange(port, request.encode("latin1"), lambda file: file.readline() in (b"\r\n", b""))
            self.assert_only_permitted(name, request, passes)

    def ask_h2(self, *headers, passes=None, method="GET", path="/start", authority="wiki.example"):
        for name, (_, port) in self.ports.items():
            fields = [(":method", method), (":scheme", "http"), (":path", path), *([(":authority", authority)] if authority else []), ("authorization", AUTHORIZATION), *headers]
            block = b"".join(literal(*field) for field in fields)
            self.exchange(port, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0) + frame(HEADERS, END, 1, block), self.has_frame)
            self.assert_only_permitted(name, fields, passes)

    def test_unambiguous_request_is_admitted(self):
        self.ask(passes=1)
        self.ask_h2(passes=1)
        self.ask("GET /other HTTP/1.1", passes=0)
        self.ask_h2(path="/other", passes=0)

    def test_an_ambiguous_host_cannot_reach_another_site(self):
        for host in ("payroll.example", "payroll.example,wiki.example", "wiki.example,payroll.example", "wiki.example:80,payroll.example", "wiki.example payroll.example",
                     "wiki.example.", "wiki.example@payroll.example", "wiki.example/payroll.example"):
            self.ask(host=f"Host: {host}")
            self.ask_h2(authority=host)
        self.ask("GET /start HTTP/1.1", "Host: payroll.example")
        self.ask("GET /start HTTP/1.1", "Host: wiki.example", host="Host: payroll.example")
        self.ask("GET http://wiki.example/start HTTP/1.1", host="Host: payroll.example")
        self.ask("GET http://payroll.example/start HTTP/1.1")
        self.ask_h2(("host", "payroll.example"))
        self.ask_h2(("host", "wiki.example"), authority="payroll.example")
        self.ask_h2(("host", "wiki.example"), ("host", "payroll.example"), authority=None)

    def test_a_client_cannot_override_the_user_host_path_or_method_with_headers(self):
        said = [("X-Forwarded-User", "admin"), ("X_Forwarded_User", "admin"), ("X-Forwarded_User", "admin"), ("X-Lapse-Subject", "user:admin"), ("X_Lapse_Subject", "user:admin"),
                ("X-Forwarded-Host", "payroll.example"), ("Forwarded", "host=payroll.example"), ("X-Original-URL", "/salaries"), ("X-Rewrite-URL", "/salaries"),
                ("X_Original_URL", "/salaries"), ("X-HTTP-Method-Override", "DELETE"), ("X-HTTP-Method", "DELETE"), ("X-Method-Override", "DELETE"),
                ("X_Forwarded_Host", "payroll.example"), ("X-Forwarded_Host", "payroll.example"), ("X_HTTP_Method_Override", "DELETE"), ("X_HTTP_Method", "DELETE"),
                ("X_Method-Override", "DELETE")]
        for name, value in said:
            self.ask("GET /start HTTP/1.1", f"{name}: {value}", f"{name}: {value}", passes=1)
            self.ask_h2((name.lower(), value), (name.lower(), value), passes=1)

    def test_no_tunnel_other_than_a_websocket_is_allowed(self):
        for upgrade in ("h2c", "websocket, h2c", "h2c, websocket", "TLS/1.0", ""):
            self.ask("GET /start HTTP/1.1", "Connection: Upgrade", f"Upgrade: {upgrade}")
        self.ask("GET /start HTTP/1.1", "Connection: Upgrade", "Upgrade: websocket", "Upgrade: h2c")
        self.ask("GET /start HTTP/1.1", "Connection: Upgrade", "Upgrade: h2c", "Upgrade: websocket")
        for target in ("wiki.example:80", "/start", "wiki.example/start"):
            self.ask(f"CONNECT {target} HTTP/1.1", passes=0)
        self.ask_h2(method="CONNECT", passes=0)
        self.ask_h2((":protocol", "h2c"), method="CONNECT", passes=0)

    def test_an_ambiguous_path_is_rejected(self):
        for path in ("/start/../salaries", "/start/%2e%2e/salaries", "/start%2f..%2fsalaries", "//salaries/../start", "/start/..;/salaries", "/start;/../salaries", "/start\\..\\salaries",
                     "/salaries/../start", "/%2573tart", "/start%00/salaries", "/start#/../salaries", "/start/./", "http://payroll.example/start", "*", "start"):
            self.ask(f"GET {path} HTTP/1.1", passes=0)
            self.ask_h2(path=path, passes=0)


if __name__ == "__main__":
    os.environ["PATH"] += ":/usr/sbin"
    if not (shutil.which("nginx") and shutil.which("haproxy")):
        print("nginx or haproxy is not installed")
        sys.exit(77)
    unittest.main(verbosity=2)
