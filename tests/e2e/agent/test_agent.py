"""Tests `lapse agent` with real proxies: Debian's nginx and HAProxy with the shipped configurations, and a third-party
client of Envoy's protocol.

After a revocation has waited for the agent, the tests assert that the very next request is denied."""

import base64
import hashlib
import http.client
import json
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import time
import unittest

import grpc
import pytest

from tests.e2e.agent import envoy
from tests.support import harness
from tests.support.harness import LAPSE, ROOT, Cluster, assert_conventional, eventually, free_ports, principal
from tests.support.proxies import Application, Process, fetch, shipped, user, write_nginx

JSON = {"Content-Type": "application/json"}
WAITED = {"wait": 1}  # Wait only for RECEIVED, because this agent only checks access and terminates no sessions.


@pytest.fixture(scope="module", autouse=True)
def reverse_proxies_on_path():
    os.environ["PATH"] += ":/usr/sbin"
    for program in "nginx", "haproxy":
        if shutil.which(program) is None:
            pytest.skip(f"{program} is not installed")


class AgentTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster().__enter__()
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)
        cls.dir = cls.cluster.dir
        cls.dir.chmod(0o755)  # The nginx worker runs as another user.
        cls.application = Application()
        cls.addClassCleanup(cls.application.shutdown)
        cls.http_port, cls.metrics_port, cls.authz_port, cls.nginx_port, cls.haproxy_port, cls.tls_port = free_ports(6)
        cls.write_agent_config()
        cls.agent = Process("agent", cls.dir, LAPSE, "agent", "--config", cls.dir / "agent.conf").start()
        cls.nginx = Process(
            "nginx", cls.dir, "nginx", "-p", cls.dir, "-e", cls.dir / "nginx-error.log", "-c", cls.write_nginx_config()
        ).start()
        cls.haproxy = Process("haproxy", cls.dir, "haproxy", "-db", "-f", cls.write_haproxy_config()).start()
        for process in (cls.nginx, cls.haproxy, cls.agent):
            cls.addClassCleanup(process.stop)
        cls.addClassCleanup(cls.print_logs)
        cls.wait_deciding()
        for port in (cls.nginx_port, cls.haproxy_port):
            eventually("the proxy listens", lambda: fetch(port, "/")[0] != 0)

    @classmethod
    def print_logs(cls):
        if os.environ.get("LAPSE_LOGS"):
            for process in (cls.nginx, cls.haproxy, cls.agent):
                print(f"--- {process.name}\n{process.log()[-4000:]}", file=sys.stderr)

    @classmethod
    def write_agent_config(cls, resource="web/${path}", lease_ms=3000):
        certificate, key, ca = cls.cluster.pki.files("proxy1")
        (cls.dir / "agent.conf").write_text(
            f"""
[cluster]
endpoints = {",".join(node.endpoint for node in cls.cluster.nodes)}
certificate = {certificate}
key = {key}
ca-file = {ca}
[point]
id = web1
scope = web/*
lease-ms = {lease_ms}
termination = none
[http]
listen = 127.0.0.1:{cls.http_port}
proxy = custom
uri-header = X-Original-URI
method-header = X-Original-Method
host-header = X-Original-Host
address-header = X-Real-IP
certificate-header = X-Client-Certificate
connection-header = X-Client-Connection
trusted-headers = X-Forwarded-User
[ext_authz]
listen = 127.0.0.1:{cls.authz_port}
[metrics]
listen = 127.0.0.1:{cls.metrics_port}
[map by certificate]
match.host = localhost
subject = ${{client.certificate.spiffe-id}}
resource = {resource}
action = read
[map preflights]
match.path = /api/*
match.method = OPTIONS
public = yes
[map all]
subject = user:${{header:X-Forwarded-User}}
resource = {resource}
action.GET = read
action.* = write
"""
        )

    @classmethod
    def shipped_nginx_site(cls, agent, port):
        return shipped(
            "dist/nginx/lapse.conf",
            {
                "unix:/run/lapse-agent/http.sock": agent,
                "127.0.0.1:8080": f"127.0.0.1:{port}",
                "127.0.0.1:8081": f"127.0.0.1:{cls.application.server_port}",
                "/etc/nginx/users": str(cls.dir / "users"),
            },
        )

    @classmethod
    def write_nginx_config(cls):
        site = cls.shipped_nginx_site(f"127.0.0.1:{cls.http_port}", cls.nginx_port)
        site = site.replace("    location / {\n", "    location / {\n        client_max_body_size 100m;\n")
        site += cls.tls_site(site)
        (cls.dir / "users").write_text("dev1:{PLAIN}pw\ndev2:{PLAIN}pw\n")
        (cls.dir / "users").chmod(0o644)
        return cls.write_nginx(site)

    @classmethod
    def write_nginx(cls, site, name="nginx"):
        return write_nginx(cls.dir, site, name)

    @classmethod
    def tls_site(cls, site):
        """Returns a copy of the site for clients with certificates."""
        certificate, key, ca = cls.cluster.pki.files("node1")
        server = site[site.index("server {\n") :].replace("reports.example.org", "localhost")
        server = server.replace(
            f"listen 127.0.0.1:{cls.nginx_port};",
            f"listen 127.0.0.1:{cls.tls_port} ssl;\nssl_certificate {certificate};\n"
            f"ssl_certificate_key {key};\nssl_client_certificate {ca};\nssl_verify_client on;",
        )
        return "\n".join(line for line in server.splitlines() if "auth_basic" not in line) + "\n"

    @classmethod
    def write_haproxy_config(cls):
        path = cls.dir / "haproxy.cfg"
        path.write_text(
            shipped(
                "dist/haproxy/lapse.cfg",
                {
                    "/usr/share/lapse/haproxy/lapse.lua": str(ROOT / "dist/haproxy/lapse.lua"),
                    "127.0.0.1:748": f"127.0.0.1:{cls.http_port}",
                    "127.0.0.1:8080": f"127.0.0.1:{cls.haproxy_port}",
                    "127.0.0.1:8081": f"127.0.0.1:{cls.application.server_port}",
                    "user dev1 insecure-password change-me": "user dev1 insecure-password pw",
                    # The script receives the client's host, as in a frontend with several applications.
                    "http-request set-header Host reports.example.org": "",
                },
            )
        )
        return path

    @classmethod
    def wait_deciding(cls):
        def attempt():
            assert cls.agent.process.poll() is None, cls.agent.log()[-3000:]
            return fetch(cls.http_port, "/readyz")[0] == 200

        eventually("the agent decides", attempt)
        eventually(
            "HAProxy's health check has noticed",
            lambda: fetch(cls.haproxy_port, "/", user("dev1"))[1].get("X-Lapse-Reason")
            not in (None, "AGENT_UNREACHABLE"),
        )

    def restart_agent(self):
        self.agent.start()
        self.wait_deciding()

    def grant(self, resource, **fields):
        """Creates an active grant and waits until the agent has received it."""
        grant = self.cluster.request_active(resource=resource, **fields)
        self.check(resource, revision=grant.revision)
        return grant

    def check(self, resource, action="read", **more):
        check_request = {"subject": principal("dev1"), "resource": resource, "action": action, **more}
        status, _, body = fetch(self.http_port, "/v1/check", JSON, "POST", json.dumps(check_request))
        self.assertEqual(status, 200, body)
        return json.loads(body)

    def revoke(self, grant, **fields):
        return self.cluster.grants("oncall", "Revoke", grant_id=grant.id, reason="no longer needed", **fields)

    def test_a_lock_on_one_name_denies_all_names_of_the_person(self):
        first, second = "user:two-names", "user:two-names-laptop"

        def expect_locked(*locked):
            for name in (first, second):
                at_node = self.cluster.grants("proxy1", "Check", subject=name, resource="web/names", action="read")
                at_point = self.check("web/names", subject=name, revision=at_node.revision)
                self.assertEqual(
                    (at_node.verdict == "LOCKED", at_point["reason"] == "LOCKED"),
                    (name in locked,) * 2,
                    (name, at_point),
                )

        self.cluster.lapse("operator", "account", "add", first, "certificate", second, "--yes")
        self.cluster.lapse(
            "operator", "lock", "subject", first, "--reason", "laptop lost", "--yes", "--until", "committed"
        )
        expect_locked(first, second)
        self.cluster.lapse("operator", "unlock", f"subject:{first}")
        expect_locked()
        self.cluster.lapse(
            "operator", "lock", "subject", second, "--reason", "laptop lost", "--yes", "--until", "committed"
        )
        self.agent.stop()
        self.agent.start()  # The new process receives the lock in a snapshot.
        self.wait_deciding()
        expect_locked(first, second)
        self.cluster.lapse("operator", "account", "remove", "certificate", second)
        expect_locked(second)

    # --- Proxies ------------------------------------------------------------------------------------------------------

    def through(self, port, path, name="dev1", **headers):
        return fetch(port, path, {**user(name), **headers})

    def pass_and_revoke(self, port, resource):
        status, _, body = self.through(port, f"/{resource}")
        self.assertEqual(status, 403, "there is no grant yet")
        self.assertEqual(
            body,
            f"no active grant allows this access (NO_GRANT). Request one: lapse request --resource web/{resource} "
            "--action read "
            "--duration 15m --reason WHY\n",
        )
        grant = self.grant(f"web/{resource}")
        status, _, body = self.through(port, f"/{resource}?page=2")
        self.assertEqual(status, 200, body)
        self.assertEqual(json.loads(body), {"path": f"/{resource}?page=2", "grant": grant.id})
        began = time.monotonic()
        self.revoke(grant, **WAITED)
        enforced = time.monotonic()
        status, headers, _ = self.through(port, f"/{resource}")
        refused = time.monotonic()
        self.assertEqual(status, 403, "G5: a request after an enforced revocation passed")
        self.assertNotEqual(headers.get("X-Lapse-Reason", "ALLOWS"), "ALLOWS")
        print(
            f"revoked and enforced in {(enforced - began) * 1000:.1f} ms; refused {(refused - began) * 1000:.1f} ms "
            "after the call began",
            flush=True,
        )

    def test_nginx_allows_requests_until_the_grant_is_revoked(self):
        for i in range(5):
            self.pass_and_revoke(self.nginx_port, f"reports/n{i}")

    def test_haproxy_allows_requests_until_the_grant_is_revoked(self):
        for i in range(5):
            self.pass_and_revoke(self.haproxy_port, f"reports/h{i}")

    # --- Request IDs --------------------------------------------------------------------------------------------------

    def logged(self, request_id, code):
        """Waits for the log entry of this call with this status. On a busy machine, another node may have rejected an
        earlier attempt."""

        def attempt():
            lines = (json.loads(line) for node in self.cluster.nodes for line in node.log().splitlines())
            return next(
                (line for line in lines if (line.get("request_id"), line.get("code")) == (request_id, code)), None
            )

        return eventually(f"{request_id} is in a log", attempt)

    def test_an_id_traces_a_request_from_the_command_through_the_node_to_the_agent(self):
        grant = self.grant("web/reports/found")
        revoke = ("revoke", grant.id, "--reason", "no longer needed", "--until", "received", "--output", "json")
        response = json.loads(self.cluster.output("oncall", *revoke, "--request-id", "INC-4711"))
        line = self.logged("INC-4711", "OK")
        self.assertEqual(response["request_id"], "INC-4711")
        self.assertEqual(
            {key: line[key] for key in ("level", "principal", "method", "revision", "grant")},
            {
                "level": "info",
                "principal": principal("oncall"),
                "method": "Grants/Revoke",
                "revision": int(response["revision"]),
                "grant": grant.id,
            },
        )
        eventually(
            "the agent names the revision",
            lambda: re.search(rf"grant ended grant={grant.id} .* revision={response['revision']}\n", self.agent.log()),
        )

        output = self.cluster.output("oncall", *revoke, code=10)
        refused = self.logged(re.search(r", request id ([0-9a-f-]{36})\)$", output)[1], "FAILED_PRECONDITION")
        self.assertEqual((refused["message"], "revision" in refused), ("refused", False))
        self.assertIn(refused["error"], output)

    def test_another_programs_trace_id_becomes_the_request_id_and_denials_are_logged_at_a_limited_rate(self):
        # Denials in other tests would consume part of the per-minute log limit.
        cluster = self.enterContext(Cluster(nodes=1))
        stub = cluster.stub("outsider", "Cluster")
        traces = [f"{i:032x}" for i in range(1, 201)]
        for trace in traces:
            with self.assertRaises(grpc.RpcError) as refusal:
                stub.ListRoles(
                    harness.messages("cluster").ListRolesRequest(),
                    metadata=[("traceparent", f"00-{trace}-00f067aa0ba902b7-01")],
                )
            answered = dict([*refusal.exception.initial_metadata(), *refusal.exception.trailing_metadata()])
            self.assertEqual(answered["x-request-id"], trace)
        log = eventually(
            "60 are logged", lambda: (log := cluster.nodes[0].log()).count('"request_id":"000000') >= 60 and log
        )
        self.assertLess(
            log.count('"request_id":"000000'),
            len(traces),
            "the limit is 60 entries per minute, and a new minute may have begun",
        )

    def test_the_example_configurations_admit_a_user_with_a_grant(self):
        """Runs `lapse agent --example` with dist/nginx. Only addresses, paths and the choice of termination change."""
        work, (port, metrics) = self.dir / "example", free_ports(2)
        work.mkdir(mode=0o755)
        config = self.cluster.output("dev1", "agent", "--example")
        certificate, key, ca = self.cluster.pki.files("proxy1")
        for original, here in {
            "127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420": ",".join(node.endpoint for node in self.cluster.nodes),
            "/etc/lapse/agent.pem": certificate,
            "/etc/lapse/agent.key": key,
            "/etc/lapse/ca.pem": ca,
            "/run/lapse-agent": work,
            "/var/lib/lapse-agent": work,
            "127.0.0.1:7482": f"127.0.0.1:{metrics}",
            "#termination =": "termination = none",
        }.items():
            self.assertIn(original, config)
            config = config.replace(original, str(here))
        (work / "agent.conf").write_text(config)
        site = self.write_nginx(self.shipped_nginx_site(f"unix:{work}/http.sock", port), "example-nginx")
        for process in (
            Process("example-agent", self.dir, LAPSE, "agent", "--config", work / "agent.conf"),
            Process(
                "example-nginx",
                self.dir,
                "nginx",
                "-p",
                self.dir,
                "-e",
                self.dir / "example-nginx-error.log",
                "-c",
                site,
            ),
        ):
            process.start()
            self.addCleanup(process.stop)
        eventually(
            "the denial reports NO_GRANT",
            lambda: self.through(port, "/reports/q3")[1].get("X-Lapse-Reason") == "NO_GRANT",
        )
        grant = self.cluster.output(
            "dev1",
            "request",
            "--resource",
            "web/reports/q3",
            "--action",
            "read",
            "--duration",
            "15m",
            "--reason",
            "the numbers of q3",
            "--output",
            "id",
        ).strip()
        self.cluster.output("oncall", "approve", grant)
        eventually("the user is admitted", lambda: self.through(port, "/reports/q3")[0] == 200)
        self.assertEqual(self.through(port, "/reports/q3", name="dev2")[0], 403)
        self.cluster.output("oncall", "revoke", grant, "--until", "received")
        self.assertEqual(self.through(port, "/reports/q3")[0], 403)

    def test_check_reports_a_map_that_an_earlier_map_makes_unreachable(self):
        head = (self.dir / "agent.conf").read_text().partition("[map ")[0]
        rest = "subject = user:dev1\nresource = web/wiki\naction = read\n"
        for first, second, is_unreachable in [
            ("", "", True),
            ("", "match.host = wiki.example.org", True),
            ("match.host = reports.example.org", "match.host = wiki.example.org", False),
            ("match.host = reports.example.org", "", False),
            ("match.host = *.example.org", "match.host = wiki.example.org", True),
            ("match.path = /*", "", True),
            ("match.path = /a/*", "match.path = /a/b/*", True),
            ("match.path = /a/*", "match.path = /ab", False),
            ("match.path = /a", "match.path = /a/*", False),
            ("match.method = GET, HEAD", "match.method = GET", True),
            ("match.method = GET", "match.method = GET, HEAD", False),
            ("match.method = OPTIONS", "", False),
        ]:
            with self.subTest(first=first, second=second):
                config = self.dir / "two-maps.conf"
                config.write_text(f"{head}[map reports]\n{first}\n{rest}[map wiki]\n{second}\n{rest}")
                done = harness.run(LAPSE, "agent", "--config", config, "--check", check=False)
                self.assertEqual(done.returncode, int(is_unreachable), done.stdout + done.stderr)
                self.assertEqual("map wiki: this map never applies" in done.stdout, is_unreachable, done.stdout)

    def test_the_check_warns_about_a_catch_all_map_after_a_path_map(self):
        head = (self.dir / "agent.conf").read_text().partition("[map ")[0]
        protected, public = "subject = user:dev1\nresource = web/x\naction = read\n", "public = yes\n"
        status = protected + "match.path = /status/*\n"
        for first, second, warns in [
            (status, protected, True),
            (status, protected + "match.path = /*", True),
            (status, public + "match.method = GET", True),
            (protected + "match.path = /status/admin", status, True),
            (status + "match.host = *.example.org", protected + "match.host = a.example.org", True),
            (status + "match.host = b.example.org", protected + "match.host = a.example.org", False),
            (status + "match.method = PUT", protected + "match.method = GET", False),
            (status, protected + "match.path = /", False),
            (public + "match.path = /healthz", protected, False),
        ]:
            with self.subTest(first=first, second=second):
                config = self.dir / "two-maps.conf"
                config.write_text(f"{head}[map status]\n{first}\n[map home]\n{second}\n")
                output = harness.run(LAPSE, "agent", "--config", config, "--check").stdout
                self.assertEqual("map home: warning" in output, warns, output)

    def test_the_check_warns_about_a_port_that_any_account_can_take(self):
        if harness.run("unshare", "--map-root-user", "--net", "true", check=False).returncode != 0:
            self.skipTest("requires a network namespace")
        head, config = (self.dir / "agent.conf").read_text().partition("[http]")[0], self.dir / "port.conf"
        script = 'echo "$0" >/proc/sys/net/ipv4/ip_unprivileged_port_start && exec "$@"'
        for section in "http", "ext_authz":
            for address, start, warns in [
                ("127.0.0.1:1023", 1024, False),
                ("127.0.0.1:1024", 1024, True),
                ("[::1]:7480", 1024, True),
                ("[::1]:7480", 8000, False),
                ("127.0.0.1:748", 0, True),
                ("unix:/run/agent:7480", 0, False),
            ]:
                with self.subTest(section=section, address=address, start=start):
                    config.write_text(f"{head}[{section}]\nlisten = {address}\n")
                    check = LAPSE, "agent", "--config", config, "--check"
                    output = harness.run(
                        "unshare", "--map-root-user", "--net", "sh", "-c", script, start, *check
                    ).stdout
                    self.assertEqual(re.findall(r"(\w+)\.listen: warning", output), [section] * warns, output)

    def test_a_link_cannot_inject_html_or_a_command_into_a_denial(self):
        for port in (self.nginx_port, self.haproxy_port):
            status, headers, body = self.through(port, "/reports/%3Cb%3E$(id)'.html")
            self.assertEqual(
                (status, headers.get("Content-Type"), headers.get("X-Content-Type-Options")),
                (403, "text/plain; charset=utf-8", "nosniff"),
            )
            self.assertIn("--resource web/reports/%3Cb%3E%24%28id%29%27.html --action", body)

    def test_headers_forged_by_the_client_have_no_effect(self):
        self.grant("web/mine")
        forged = {
            "X-Original-URI": "/mine",
            "X-Forwarded-User": "dev1",
            "X-Original-Method": "GET",
            "X-Lapse-Decision": "permit",
        }
        for port in (self.nginx_port, self.haproxy_port):
            self.assertEqual(self.through(port, "/mine")[0], 200)
            self.assertEqual(self.through(port, "/others", **forged)[0], 403)
        self.assertEqual(self.through(self.nginx_port, "/mine", name="dev2", **forged)[0], 403)

    def test_a_host_header_with_a_nul_byte_is_rejected(self):
        self.grant("web/nul")
        for port in (self.nginx_port, self.haproxy_port):
            for host, passes in ((b"web.example.org", True), (b"web.example.org\0.secret", False)):
                with socket.create_connection(("127.0.0.1", port)) as connection:
                    connection.sendall(
                        b"GET /nul HTTP/1.1\r\nHost: "
                        + host
                        + b"\r\nConnection: close\r\nAuthorization: "
                        + user("dev1")["Authorization"].encode()
                        + b"\r\n\r\n"
                    )
                    status = int(connection.makefile("rb").readline().split()[1])
                self.assertEqual(status == 200, passes, f"{host} got {status}")

    def test_a_name_with_a_wrong_password_consumes_no_use_of_a_grant(self):
        grant = self.grant("web/once", max_uses=2)  # self.grant() consumes one use while it waits for the agent.
        wrong = {"Authorization": "Basic " + base64.b64encode(b"dev1:guess").decode()}
        for port in (self.nginx_port, self.haproxy_port):
            self.assertEqual(fetch(port, "/once", wrong)[0], 401)
        self.assertEqual(self.cluster.grants("dev1", "Get", grant_id=grant.id).grant.uses, 1)
        self.assertEqual(self.through(self.nginx_port, "/once")[0], 200)

    def test_a_renewed_certificate_is_used_without_a_restart(self):
        certificate, key, _ = self.cluster.pki.files("proxy1")
        serial = lambda: ssl._ssl._test_decode_cert(str(certificate))["serialNumber"]
        before, output = serial(), self.agent.log().count("certificate reloaded")
        for file in (certificate, key):
            file.rename(f"{file}.old")
        self.cluster.pki.issue("proxy1", harness.USERS["proxy1"])
        self.assertNotEqual(serial(), before)
        eventually("the certificate is reloaded", lambda: self.agent.log().count("certificate reloaded") > output)
        grant = self.grant("web/renewed")
        self.assertEqual(self.through(self.nginx_port, "/renewed")[0], 200)
        self.revoke(grant, **WAITED)
        self.assertEqual(self.through(self.nginx_port, "/renewed")[0], 403)

    def test_another_resource_cannot_be_reached_by_path_traversal(self):
        grant = self.cluster.request_active(resource="web/public/*")
        self.check("web/public/page", revision=grant.revision)
        for port in (self.nginx_port, self.haproxy_port):
            self.assertEqual(self.through(port, "/public/page")[0], 200)
            for path in (
                "/public/../secret",
                "/public/%2e%2e/secret",
                "/public/..%2fsecret",
                "/public//secret",
                "/public/;x/../secret",
                "/public/%00",
                "/public/.%2e;/secret",
                "/public/%252e%252e/secret",
                "/public/..%20/secret",
                "/public/%EF%BC%8E%EF%BC%8E/secret",
                "/public/..%5csecret",
                "/public/%C0%AE%C0%AE/secret",
            ):
                self.assertIn(self.through(port, path)[0], (400, 403), f"{path} passed")

    def test_ordinary_file_names_pass_unchanged(self):
        self.check("web/files/x", revision=self.cluster.request_active(resource="web/files/*").revision)
        exact = self.cluster.request_active(resource="web/exact/My%20report%20%281%29.pdf")
        self.check("web/exact/x", revision=exact.revision)
        name = "%E5%A0%B1%E5%91%8A" * 20 + ".pdf"  # Longer than the maximum resource name of a grant.
        for port in (self.nginx_port, self.haproxy_port):
            for path in (
                "/files/My%20report%20(1).pdf",
                "/files/%C3%BC%c3%bc",
                "/files/a+b,c'd!.txt",
                "/files/100%25.pdf",
                "/files/" + name,
                "/exact/My%20report%20(1).pdf",
                "/exact/My%20report%20%281%29.pdf",
            ):
                status, headers, body = self.through(port, path)
                self.assertEqual(status, 200, f"{path}: {headers.get('X-Lapse-Reason')}")
                self.assertEqual(json.loads(body)["path"], path)
            self.assertEqual(self.through(port, "/exact/My%20report%20(2).pdf")[0], 403)

    def test_uploads_are_not_limited_in_size_by_the_access_check(self):
        self.grant("web/upload")
        grant = self.cluster.request_active(resource="web/upload", actions=["write"])
        self.check("web/upload", "write", revision=grant.revision)
        for port in (self.nginx_port, self.haproxy_port):
            status, _, body = fetch(port, "/upload", user("dev1"), "POST", b"x" * 3_000_000)
            self.assertEqual(status, 200, body)
            self.assertEqual(json.loads(body)["taken"], 3_000_000)

    def test_CORS_preflights_pass_without_authentication_only_where_a_map_allows_them(self):
        self.grant("web/page", actions=["read", "write"])
        origin = {"Origin": "https://app.example.org", "Access-Control-Request-Method": "POST"}
        for port in (self.nginx_port, self.haproxy_port):
            self.assertEqual(fetch(port, "/api/x", origin, "OPTIONS")[0], 200)
            self.assertEqual(fetch(port, "/api/x", origin)[0], 401, "only preflight requests are public")
            self.assertIn(fetch(port, "/page", origin, "OPTIONS")[0], (401, 403), "only where the map allows it")
            wrong = {"Authorization": "Basic " + base64.b64encode(b"dev1:guess").decode()}
            self.assertIn(fetch(port, "/page", wrong, "OPTIONS")[0], (401, 403), "a name without its password")

    # --- Several agents -----------------------------------------------------------------------------------------------

    def second_agent(self, name, point, *before, more=""):
        (port,) = free_ports(1)
        text = (self.dir / "agent.conf").read_text().replace("id = web1", f"id = {point}")
        for old in (self.http_port, self.authz_port, self.metrics_port):
            text = text.replace(f"127.0.0.1:{old}", f"127.0.0.1:{port if old == self.http_port else 0}")
        config = self.dir / f"{name}.conf"
        config.write_text(text + more)
        agent = Process(name, self.dir, *before, LAPSE, "agent", "--config", config).start()
        self.addCleanup(agent.stop)
        eventually(f"{name} decides", lambda: fetch(port, "/readyz")[0] == 200)
        return agent, port

    def test_an_agent_whose_id_is_taken_over_exits_and_names_the_setting(self):
        first, _ = self.second_agent("twin1", "twin")
        _, port = self.second_agent("twin2", "twin")
        eventually("the first one ends", lambda: first.process.poll() is not None)
        self.assertEqual(first.process.returncode, 5)
        self.assertIn("point.id", first.log())
        self.assertIn("twin-${hostname}", first.log())
        self.assertEqual(fetch(port, "/readyz")[0], 200)

    def test_one_agent_that_tracks_sessions_keeps_running_when_its_id_is_taken_over(self):
        local = f"[local]\nlisten = unix:{self.dir}/minds.sock\nstate = {self.dir}/minds\n"
        first, port = self.second_agent("minds1", "minds", more=local)
        self.second_agent("minds2", "minds")
        eventually("the first agent is not ready", lambda: fetch(port, "/readyz")[0] == 503)
        time.sleep(2)  # Longer than an agent without sessions needs to exit.
        self.assertIsNone(first.process.poll())
        self.assertIn("another process has registered with the same ID", fetch(port, "/readyz")[2])
        self.assertEqual(first.stop(), 5)

    @unittest.skipUnless(os.geteuid() == 0, "machines with names of their own need root")
    def test_machines_that_share_a_configuration_register_separate_points(self):
        agents = [
            self.second_agent(
                f"pod{i}", "pods-${hostname}", "unshare", "--uts", "sh", "-c", f'hostname pod{i}; exec "$@"', "sh"
            )
            for i in range(2)
        ]
        time.sleep(2)  # Longer than an agent needs to detect that it was fenced.
        for agent, port in agents:
            self.assertIsNone(agent.process.poll(), agent.log()[-2000:])
            eventually("the agent is ready, so it was not fenced", lambda port=port: fetch(port, "/readyz")[0] == 200)

    def test_a_resource_outside_the_scope_is_reported_as_out_of_scope(self):
        elsewhere = self.cluster.request_active(resource="db/prod/orders")
        response = self.check("db/prod/orders", revision=elsewhere.revision)
        self.assertEqual(
            (response["permit"], response["reason"]),
            (False, "OUT_OF_SCOPE"),
            "there is a grant, but the agent guards web/*",
        )
        self.assertIn("add it to point.scope", response["detail"])

    def test_a_client_is_identified_by_its_certificate(self):
        def fetch_as(name, path):
            certificate, key, ca = self.cluster.pki.files(name)
            context = ssl.create_default_context(cafile=str(ca))
            context.load_cert_chain(certificate, key)
            connection = http.client.HTTPSConnection("localhost", self.tls_port, timeout=60, context=context)
            try:
                connection.request("GET", path, headers={"X-Forwarded-User": "dev1", "X-Client-Certificate": "none"})
                return connection.getresponse().status
            finally:
                connection.close()

        der = ssl.PEM_cert_to_DER_cert(self.cluster.pki.files("dev1")[0].read_text())
        thumbprint = hashlib.sha256(der).digest()
        bound = self.cluster.request_active(resource="web/bound", binding={"certificate_sha256": thumbprint})
        response = self.check("web/bound", revision=bound.revision)
        self.assertEqual((response["permit"], response["reason"]), (False, "BINDING_MISSING"))
        self.assertEqual(fetch_as("dev1", "/bound"), 200)
        self.assertEqual(fetch_as("dev2", "/bound"), 403)
        self.assertEqual(self.through(self.nginx_port, "/bound")[0], 403, "a password is not the certificate")

    def test_nginx_passes_no_user_name_whose_password_it_has_not_checked(self):
        self.grant("web/unchecked")
        self.assertEqual(self.through(self.nginx_port, "/unchecked")[0], 200)
        port = free_ports(1)[0]
        site = self.shipped_nginx_site(f"127.0.0.1:{self.http_port}", port)
        login = "auth_request /login; location = /login { return 401; }"
        config = self.write_nginx(site.replace("auth_basic $lapse_realm;", login), "edited")
        tested = harness.run("/usr/sbin/nginx", "-t", "-p", self.dir, "-e", "stderr", "-c", config, check=False)
        self.assertIn('"auth_request" directive is duplicate', tested.stderr)
        config = self.write_nginx(site.replace("auth_basic $lapse_realm;", ""), "edited")
        nginx = Process("edited", self.dir, "/usr/sbin/nginx", "-p", self.dir, "-e", "stderr", "-c", config).start()
        self.addCleanup(nginx.stop)
        status = eventually("nginx responds", lambda: fetch(port, "/unchecked", user("dev1", "wrong"))[0])
        self.assertEqual(status, 401)

    def test_a_reload_of_nginx_admits_no_revoked_user(self):
        grant = self.grant("web/reload")
        self.assertEqual(self.through(self.nginx_port, "/reload")[0], 200)
        self.revoke(grant, **WAITED)
        self.nginx.send(signal.SIGHUP)
        for _ in range(100):
            self.assertEqual(self.through(self.nginx_port, "/reload")[0], 403)

    def test_without_the_agent_all_requests_are_denied_until_it_restarts(self):
        grant = self.grant("web/killed")
        for port in (self.nginx_port, self.haproxy_port):
            self.assertEqual(self.through(port, "/killed")[0], 200)
        self.agent.stop(signal.SIGKILL)
        for _ in range(20):
            self.assertEqual(self.through(self.nginx_port, "/killed")[0], 500)
            status, headers, _ = self.through(self.haproxy_port, "/killed")
            self.assertEqual((status, headers["X-Lapse-Reason"]), (403, "AGENT_UNREACHABLE"))
        self.restart_agent()
        for port in (self.nginx_port, self.haproxy_port):
            self.assertEqual(self.through(port, "/killed")[0], 200)
        self.revoke(grant, **WAITED)
        self.assertEqual(self.through(self.nginx_port, "/killed")[0], 403)

    def test_a_revocation_waits_for_an_agent_that_was_killed(self):
        """The cluster cannot know that the agent is dead, so the revocation returns OK only when the agent's lease has
        certainly expired."""
        grant = self.grant("web/lapsed")
        self.agent.stop(signal.SIGKILL)
        began = time.monotonic()
        barrier = self.revoke(grant, **WAITED).barrier
        print(f"a killed agent: enforced after {time.monotonic() - began:.2f} s", flush=True)
        self.assertEqual(barrier.points, barrier.received + barrier.lease_expired + barrier.left)
        self.restart_agent()
        self.assertEqual(self.through(self.nginx_port, "/lapsed")[0], 403)

    def test_an_agent_that_stops_cleanly_deregisters(self):
        grant = self.grant("web/goodbye")
        self.assertEqual(self.agent.stop(signal.SIGTERM), 0, self.agent.log()[-2000:])
        began = time.monotonic()
        barrier = self.revoke(grant, **WAITED).barrier
        print(f"an agent that deregistered: enforced after {(time.monotonic() - began) * 1000:.1f} ms", flush=True)
        self.assertEqual(barrier.lease_expired, 0, "the cluster did not receive the deregistration")
        self.restart_agent()

    def test_a_cluster_outage_makes_the_agent_deny(self):
        self.grant("web/partition")
        self.assertEqual(self.through(self.nginx_port, "/partition")[0], 200)
        for node in self.cluster.nodes:
            node.pause()
        try:
            eventually("the agent denies access", lambda: self.through(self.nginx_port, "/partition")[0] == 403)
            status, headers, _ = self.through(self.nginx_port, "/partition")
            self.assertEqual((status, headers["X-Lapse-Reason"]), (403, "STALE"))
            self.assertEqual(fetch(self.http_port, "/readyz")[0], 503)
        finally:
            for node in self.cluster.nodes:
                node.resume()
        self.wait_deciding()
        self.assertEqual(self.through(self.nginx_port, "/partition")[0], 200)

    # --- Programs -----------------------------------------------------------------------------------------------------

    def test_a_new_grant_works_on_first_use_when_the_check_names_its_revision(self):
        for i in range(20):
            grant = self.cluster.request_active(resource=f"web/first/{i}")
            response = self.check(f"web/first/{i}", revision=grant.revision)
            self.assertTrue(response["permit"], response)
            self.assertEqual(response["grant"], grant.id)
            self.assertFalse(self.check(f"web/first/{i}", action="write")["permit"])

    def test_uses_are_counted(self):
        self.grant("web/counted-by-grant", max_uses=5)  # self.grant() consumes one use while it waits for the agent.
        for _ in range(4):
            self.assertTrue(self.check("web/counted-by-grant")["permit"])
        self.assertFalse(self.check("web/counted-by-grant")["permit"])

    def test_a_web_page_in_a_local_browser_cannot_consume_uses(self):
        # self.grant() consumes one use while it waits for the agent.
        grant = self.grant("web/counted-page", max_uses=3)
        check_request = json.dumps({"subject": principal("dev1"), "resource": "web/counted-page", "action": "read"})
        for headers in (
            {
                "Origin": "https://evil.example",
                "Sec-Fetch-Site": "cross-site",
                "Content-Type": "text/plain;charset=UTF-8",
            },
            {"Content-Type": "text/plain"},
            {**JSON, "Host": "evil.example", "Origin": "http://evil.example"},
        ):
            self.assertIn(fetch(self.http_port, "/v1/check", headers, "POST", check_request)[0], (403, 415), headers)
        self.assertEqual(self.cluster.grants("dev1", "Get", grant_id=grant.id).grant.uses, 1)

    def test_maps_are_reloaded(self):
        self.grant("web/reloaded/x")
        self.assertEqual(self.through(self.nginx_port, "/x")[0], 403)
        self.write_agent_config(resource="web/reloaded/${path}")
        try:
            self.agent.send(signal.SIGHUP)
            eventually("the new map is used", lambda: self.through(self.nginx_port, "/x")[0] == 200)
            (self.dir / "agent.conf").write_text("[map all]\nnonsense\n")
            self.agent.send(signal.SIGHUP)
            eventually("the error is logged", lambda: "agent.conf:2:" in self.agent.log())
            self.assertEqual(self.through(self.nginx_port, "/x")[0], 200)
            self.write_agent_config(resource="web/reloaded/${path}", lease_ms=4000)
            self.agent.send(signal.SIGHUP)
            eventually(
                "the log names the setting that requires a restart",
                lambda: "settings=point.lease-ms" in self.agent.log(),
            )
        finally:
            self.write_agent_config()
            self.agent.send(signal.SIGHUP)
        eventually("the old map is back", lambda: self.through(self.nginx_port, "/x")[0] == 403)

    def test_metrics_count_decisions(self):
        def value(line):
            for row in fetch(self.metrics_port, "/metrics")[2].splitlines():
                if row.startswith(line + " "):
                    return float(row.split()[-1])

        before = value('lapse_guard_decisions_total{reason="NO_GRANT"}')
        self.check("web/nobody/has/this")
        self.assertEqual(value('lapse_guard_decisions_total{reason="NO_GRANT"}'), before + 1)
        self.assertEqual(value("lapse_guard_ready"), 1)
        self.assertGreaterEqual(value("lapse_guard_lease_remaining_seconds"), 0)
        self.assertGreater(value("lapse_guard_certificate_remaining_seconds"), 0)
        assert_conventional(self, fetch(self.metrics_port, "/metrics")[2])

    def test_metrics_are_served_only_to_allowed_addresses(self):
        """Runs in a private network namespace with three addresses: the enforcement point, Prometheus and another
        host."""
        point, prometheus, other = "192.0.2.1", "192.0.2.10", "192.0.2.11"
        begin = (
            f"ip link set lo up && for a in {point} {prometheus} {other}; do ip addr add $a/32 dev lo; "
            'done && exec "$@"'
        )
        inside = ["unshare", "--net", "sh", "-c", begin, "sh"]
        if subprocess.run([*inside, "true"], capture_output=True).returncode != 0:
            self.skipTest("networks can't be made here: run as root")
        config = self.dir / "elsewhere.conf"
        config.write_text(
            (self.dir / "agent.conf")
            .read_text()
            .replace(
                f"listen = 127.0.0.1:{self.metrics_port}", f"listen = {point}:{self.metrics_port}\nallow = {prometheus}"
            )
        )
        agent = Process("elsewhere", self.dir, *inside, LAPSE, "agent", "--config", config).start()
        self.addCleanup(agent.stop)

        def read(source):
            return subprocess.run(
                [
                    "nsenter",
                    f"--net=/proc/{agent.process.pid}/ns/net",
                    "curl",
                    "--silent",
                    "--interface",
                    source,
                    f"http://{point}:{self.metrics_port}/metrics",
                ],
                capture_output=True,
                text=True,
            ).stdout

        eventually("Prometheus reads them", lambda: "lapse_guard_ready 0" in read(prometheus))
        self.assertEqual(read(other), "")

    # --- Envoy --------------------------------------------------------------------------------------------------------

    def test_ext_authz_allows_requests_until_the_grant_is_revoked(self):
        messages, services = envoy.load_stubs(self.dir)
        channel = grpc.insecure_channel(f"127.0.0.1:{self.authz_port}")
        self.addCleanup(channel.close)
        stub = services.AuthorizationStub(channel)

        def ask(path, **headers):
            headers |= envoy.CLIENT_HEADERS
            http_request = messages.HttpRequest(
                method="GET", path=path, host="web.example.org", headers=headers, size=-1, protocol="HTTP/2"
            )
            source = messages.Peer(address={"socket_address": {"address": "192.0.2.1", "port_value": 4711}})
            return stub.Check(
                messages.CheckRequest(attributes={"source": source, "request": {"http": http_request}}), timeout=60
            )

        self.assertEqual(ask("/envoy").denied_response.status.code, 401)
        denied = ask("/envoy", **{"x-forwarded-user": "dev1"})
        self.assertEqual((denied.status.code, denied.denied_response.status.code), (7, 403))
        grant = self.grant("web/envoy")
        permitted = ask("/envoy?x=y", **{"x-forwarded-user": "dev1"})
        self.assertEqual((permitted.status.code, permitted.WhichOneof("http_response")), (0, "ok_response"))
        headers = {option.header.key: option.header.value for option in permitted.ok_response.headers}
        self.assertEqual((headers["x-lapse-decision"], headers["x-lapse-grant"]), ("permit", grant.id))
        self.revoke(grant, **WAITED)
        self.assertEqual(ask("/envoy", **{"x-forwarded-user": "dev1"}).denied_response.status.code, 403)
