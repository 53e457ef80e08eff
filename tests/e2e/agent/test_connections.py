"""Tests that WebSockets, downloads and uploads through nginx and HAProxy are terminated when access ends.

The agent closes the client's TCP connection, so a proxy needs only the shipped configuration. Without CAP_NET_ADMIN,
the test exits with 77."""

import contextlib
import itertools
import json
import shutil
import signal
import socket
import subprocess
import time
import unittest

import grpc
import pytest

from tests.support import harness
from tests.support.harness import LAPSE, ROOT, Cluster, eventually, free_ports, principal, refused
from tests.support.proxies import Process, fetch, replace, shipped, user, write_nginx
from tests.support.streams import Application, Client

JSON = {"Content-Type": "application/json"}
WAITED = {"wait": 2}  # The value 2 waits for the outcome ENFORCED.
EXACT_TIES_PER_CONNECTION = 1024  # LIMIT_AGENT_EXACT_BINDINGS_PER_CONNECTION


@pytest.fixture(scope="module", autouse=True)
def net_admin():
    if subprocess.run(["capsh", "--has-p=cap_net_admin"], stderr=subprocess.DEVNULL, check=False).returncode:
        pytest.skip("requires CAP_NET_ADMIN")


class ConnectionsTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster().__enter__()
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)
        cls.dir = cls.cluster.dir
        cls.dir.chmod(0o755)  # The nginx worker runs as another user.
        cls.application = Application()
        cls.agent_port, cls.nginx_port, cls.haproxy_port, cls.accept_proxy_port, cls.unlisted_port = free_ports(5)
        cls.agent = Process("agent", cls.dir, LAPSE, "agent", "--config", cls.write_agent_config()).start()
        cls.nginx = Process(
            "nginx", cls.dir, "nginx", "-p", cls.dir, "-e", cls.dir / "nginx-error.log", "-c", cls.write_nginx_config()
        ).start()
        cls.haproxy = Process("haproxy", cls.dir, "haproxy", "-db", "-f", cls.write_haproxy_config()).start()
        for process in (cls.nginx, cls.haproxy, cls.agent):
            cls.addClassCleanup(process.stop)
        cls.wait_deciding()

    @classmethod
    def write_agent_config(cls, name="agent", point="web1", port=None, settings=""):
        certificate, key, ca = cls.cluster.pki.files("proxy1")
        path = cls.dir / f"{name}.conf"
        path.write_text(
            f"""
[cluster]
endpoints = {",".join(node.endpoint for node in cls.cluster.nodes)}
certificate = {certificate}
key = {key}
ca-file = {ca}
[point]
id = {point}
scope = web/*
state-directory = {cls.dir / name}
[http]
listen = 127.0.0.1:{port or cls.agent_port}
proxy = haproxy
[connections]
ports = {cls.nginx_port}, {cls.haproxy_port}, {cls.accept_proxy_port}
{settings}
[map all]
subject = user:${{header:X-Forwarded-User}}
resource = web/${{path}}
action = read
"""
        )
        return path

    @classmethod
    def write_nginx_config(cls):
        site = shipped(
            "dist/nginx/lapse.conf",
            {
                "unix:/run/lapse-agent/http.sock": f"127.0.0.1:{cls.agent_port}",
                "127.0.0.1:8080": f"127.0.0.1:{cls.nginx_port}; listen 127.0.0.1:{cls.unlisted_port}",
                "127.0.0.1:8081": f"127.0.0.1:{cls.application.port}",
                "/etc/nginx/users": str(cls.dir / "users"),
            },
        )
        site = site.replace(
            "    location / {\n",
            """    location / {
        proxy_request_buffering off;
        client_max_body_size 0;
""",
        )
        (cls.dir / "users").write_text("dev1:{PLAIN}pw\ndev2:{PLAIN}pw\n")
        (cls.dir / "users").chmod(0o644)
        return write_nginx(cls.dir, site)

    @classmethod
    def write_haproxy_config(cls):
        path = cls.dir / "haproxy.cfg"
        path.write_text(
            shipped(
                "dist/haproxy/lapse.cfg",
                {
                    "/usr/share/lapse/haproxy/lapse.lua": str(ROOT / "dist/haproxy/lapse.lua"),
                    "127.0.0.1:748": f"127.0.0.1:{cls.agent_port}",
                    "127.0.0.1:8080": f"127.0.0.1:{cls.haproxy_port}\n"
                    f"    bind 127.0.0.1:{cls.accept_proxy_port} accept-proxy",
                    "127.0.0.1:8081": f"127.0.0.1:{cls.application.port}",
                    "user dev1 insecure-password change-me": "user dev1 insecure-password pw\n"
                    "    user dev2 insecure-password pw",
                },
            )
        )
        return path

    @classmethod
    def wait_deciding(cls):
        def attempt():
            assert cls.agent.process.poll() is None, cls.agent.log()[-3000:]
            return fetch(cls.agent_port, "/readyz")[0] == 200

        eventually("the agent decides", attempt)
        for port in (cls.nginx_port, cls.haproxy_port):
            eventually(
                "the proxy reaches the agent",
                lambda: fetch(port, "/", user("dev1"))[1].get("X-Lapse-Reason") not in (None, "AGENT_UNREACHABLE"),
            )

    names = itertools.count()

    def client(self, port, name="dev1"):
        client = Client(port, name)
        self.addCleanup(client.socket.close)
        return client

    def grant(self, what, name="dev1", **fields):
        """Creates an active grant, waits until the agent has received it, and returns it with its URL path."""
        path = f"{what}/{next(self.names)}"
        grant = self.cluster.request_active(resource=f"web/{path}", subject=principal(name), actions=["read"], **fields)
        check_request = (
            f'{{"subject": "user:nobody", "resource": "web/{path}", "action": "read", "revision": {grant.revision}}}'
        )
        self.assertEqual(fetch(self.agent_port, "/v1/check", JSON, "POST", check_request)[0], 200)
        return grant, f"/{path}"

    def revoke(self, grant, **fields):
        """Revokes the grant, and returns the times at which the call began and returned."""
        began = time.monotonic()
        self.cluster.grants("oncall", "Revoke", grant_id=grant.id, reason="no longer needed", **WAITED, **fields)
        return began, time.monotonic()

    def lock(self, resource):
        self.cluster.lapse("operator", "lock", "resource", resource, "--reason", "leak", "--wait", "--yes")

    def restart_agent(self, sig=signal.SIGTERM, settings=""):
        self.agent.stop(sig)
        self.write_agent_config(settings=settings)
        self.agent.start()
        self.wait_deciding()

    def absences(self):
        self.cluster.wait_replaced("web1")
        return [
            each for each in self.cluster.exposures("web1") if each.kind == harness.messages("grant").EXPOSURE_ABSENT
        ]

    def both(self, check):
        for name, port in (("nginx", self.nginx_port), ("HAProxy", self.haproxy_port)):
            with self.subTest(name):
                check(name, port)

    # --- Transfers in progress ----------------------------------------------------------------------------------------

    def flows_until_revoked(self, name, port, send):
        grant, path = self.grant("upload" if send else "download")
        client = self.client(port)
        if send:
            client.send("POST", path, "Content-Length: 1000000000000")
        else:
            self.assertEqual(client.ask(path), 200)
        client.flow(send)
        taken = self.application.taken
        eventually("data is flowing", lambda: self.application.taken > taken if send else client.last)
        time.sleep(0.05)
        self.assertFalse(client.ended.is_set())
        began, returned = self.revoke(grant)
        taken = self.application.taken
        self.assertTrue(client.ended.wait(harness.WAIT_TIMEOUT_S), "the transfer continues after the revocation")
        print(
            f"{name}: {'upload' if send else 'download'}: last byte {(client.last - began) * 1000:.1f} ms after "
            "Revoke was called, which took "
            f"{(returned - began) * 1000:.1f} ms",
            flush=True,
        )
        self.assertLess(client.last, returned + 0.05, "G5: bytes flowed after an enforced revocation")
        time.sleep(0.05)
        self.assertLess(
            self.application.taken - taken, 65536, "G5: the application received more data after an enforced revocation"
        )

    def test_a_download_ends_with_its_grant(self):
        self.both(lambda name, port: self.flows_until_revoked(name, port, send=False))

    def test_an_upload_ends_with_its_grant(self):
        self.both(lambda name, port: self.flows_until_revoked(name, port, send=True))

    def test_a_websocket_is_closed_only_when_its_own_grant_is_revoked(self):
        def check(_, port):
            (grant, path), (_, other_path) = self.grant("chat"), self.grant("chat", "dev2")
            client, other = self.client(port), self.client(port, "dev2")
            self.assertEqual((client.websocket(path), other.websocket(other_path)), (101, 101))
            self.assertTrue(client.echoes() and other.echoes())
            self.revoke(grant)
            self.assertFalse(client.echoes(), "G5: a websocket is open after an enforced revocation")
            self.assertTrue(other.echoes())

        self.both(check)

    def test_another_local_user_cannot_attach_a_connection_to_a_different_grant(self):
        """Any local user can reach the agent's port. A process other than the proxy sends a check for dev2 that names
        dev1's connection."""

        def check(_, port):
            (grant, path), (_, other_path) = self.grant("chat"), self.grant("chat", "dev2")
            client = self.client(port)
            self.assertEqual(client.websocket(path), 101)
            self.assertTrue(client.echoes())
            connection = f"127.0.0.1 {client.socket.getsockname()[1]} 127.0.0.1 {port} HTTP/1.1"
            headers = {
                "X-Original-URI": other_path,
                "X-Original-Method": "GET",
                "X-Forwarded-User": "dev2",
                "X-Client-Connection": connection,
            }
            asked = subprocess.run(
                [
                    "setpriv",
                    "--reuid=65534",
                    "--regid=65534",
                    "--clear-groups",
                    "curl",
                    "--silent",
                    "--include",
                    f"http://127.0.0.1:{self.agent_port}/auth",
                    *(word for name, value in headers.items() for word in ("--header", f"{name}: {value}")),
                ],
                capture_output=True,
                text=True,
            )
            self.assertIn("X-Lapse-Reason: FOREIGN_CALLER", asked.stdout, asked.stderr)
            self.revoke(grant)
            self.assertFalse(client.echoes(), "G5: a websocket is open after an enforced revocation")

        self.both(check)

    def test_the_last_use_of_a_counted_grant_receives_its_complete_response(self):
        def check(_, port):
            grant, path = self.grant("download", max_uses=1)
            client = self.client(port)
            self.assertEqual(client.ask(path), 200)
            client.flow(send=False)
            eventually(
                "the grant is used up", lambda: self.cluster.grants("dev1", "Get", grant_id=grant.id).grant.uses == 1
            )
            self.assertFalse(client.ended.wait(0.3))
            self.assertEqual(self.client(port).ask(path), 403)
            self.revoke(grant)
            self.assertTrue(client.ended.wait(harness.WAIT_TIMEOUT_S))

        self.both(check)

    def test_a_used_up_grant_with_an_open_connection_does_not_prevent_the_next_request(self):
        rule = {"name": "all", "requesters": ["*"], "resources": ["web/*"], "limits": {"concurrent": 1}}
        (self.dir / "once.yaml").write_text(json.dumps({"policy": "once", "rules": [rule]}))
        self.cluster.lapse("operator", "policy", "apply", self.dir / "once.yaml", "--until", "committed")
        self.addCleanup(self.cluster.lapse, "operator", "policy", "remove", "once", "--last", "--until", "committed")
        first, path = self.grant("chat", max_uses=1)
        with harness.refused(self, grpc.StatusCode.RESOURCE_EXHAUSTED):
            self.grant("chat", max_uses=1)
        client = self.client(self.nginx_port)
        self.assertEqual(client.websocket(path), 101)
        second, _ = self.grant("chat", max_uses=1)
        self.assertTrue(client.echoes())
        self.revoke(first), self.revoke(second)
        self.assertFalse(client.echoes())

    def test_a_grant_is_exhausted_when_the_connection_of_its_last_use_is_closed(self):
        grant, path = self.grant("chat", max_uses=1)
        client, g = self.client(self.nginx_port), harness.messages("grant")

        def get_state():
            return self.cluster.grants("dev1", "Get", grant_id=grant.id).grant.state

        self.assertEqual(client.websocket(path), 101)
        self.assertTrue(client.echoes())
        self.assertEqual(get_state(), g.ACTIVE)
        client.socket.shutdown(socket.SHUT_RDWR)
        eventually("the grant is exhausted", lambda: get_state() == g.EXHAUSTED)

    def test_a_connection_with_the_proxy_protocol_is_closed(self):
        grant, path = self.grant("chat", binding={"networks": ["192.0.2.0/24"]})
        client = self.client(self.accept_proxy_port)
        client.socket.sendall(b"PROXY TCP4 192.0.2.7 198.51.100.1 50000 443\r\n")
        self.assertEqual(client.websocket(path), 101)
        self.assertTrue(client.echoes())
        self.revoke(grant)
        self.assertFalse(client.echoes(), "G5: a websocket is open after an enforced revocation")

    def check_on(self, client, resource, name="dev1", **fields):
        """Sends the check for a further HTTP/2 request on the client's connection, and returns the response."""
        connection = "{} {} {} {} HTTP/2.0".format(*client.socket.getsockname(), *client.socket.getpeername())
        request = {"subject": principal(name), "resource": resource, "action": "read", "connection": connection}
        return json.loads(fetch(self.agent_port, "/v1/check", JSON, "POST", json.dumps(request | fields))[2])

    def open_full_connection(self):
        """Returns a client whose further requests get wide sessions, and the parent of the resources that it uses."""
        path = f"download/many{next(self.names)}"
        self.cluster.request_active(resource=f"web/{path}/*", actions=["read"])
        self.grant("page")  # This waits until the agent has received both grants.
        client = self.client(self.nginx_port)
        self.assertEqual(client.ask(f"/{path}/first"), 200)
        client.flow(send=False)
        for number in range(EXACT_TIES_PER_CONNECTION):
            self.assertTrue(self.check_on(client, f"web/{path}/{number}")["permit"])
        return client, f"web/{path}"

    def test_a_lock_closes_a_connection_with_more_resources_than_are_tracked_individually(self):
        client, parent = self.open_full_connection()
        bystander = self.client(self.nginx_port)
        self.assertEqual(bystander.ask(f"{parent.removeprefix('web')}/first"), 200)
        bystander.flow(send=False)
        self.assertTrue(self.check_on(client, f"{parent}/last")["permit"])
        self.lock(f"{parent}/last")
        self.assertTrue(client.ended.wait(harness.WAIT_TIMEOUT_S), "G5: the connection is open after an enforced lock")
        self.assertTrue(self.check_on(bystander, f"{parent}/first")["permit"])

    def test_a_wide_session_survives_an_unrelated_lock(self):
        client, _ = self.open_full_connection()
        self.cluster.request_active(resource="web/partly-locked/*", actions=["read"])
        self.lock("web/partly-locked/secret")
        self.assertTrue(self.check_on(client, "web/partly-locked/public")["permit"])
        self.assertEqual(self.check_on(client, "web/partly-locked/secret")["reason"], "LOCKED")
        self.lock("web/unrelated")
        self.assertTrue(self.check_on(client, "web/partly-locked/public")["permit"])

    def test_a_wide_session_continues_under_an_extension(self):
        for duration_ms in 3000, 12000, 48000:  # On a busy machine, the grant can expire before it is extended.
            client, _ = self.open_full_connection()
            parent = f"web/extended{next(self.names)}"
            grant = self.cluster.request_active(resource=f"{parent}/*", actions=["read"], duration_ms=duration_ms)
            with contextlib.suppress(grpc.RpcError):
                is_allowed = self.check_on(client, f"{parent}/a", revision=grant.revision)["permit"]
                request = dict(extends=grant.id, duration_ms=600_000, justification="more time")
                extension = self.cluster.grants("dev1", "Request", **request).grant
                self.cluster.grants("oncall", "Approve", grant_id=extension.id)
                self.grant("page")
                if is_allowed and time.time() < grant.deadline_ms / 1000 - 1:
                    break
        time.sleep(grant.deadline_ms / 1000 - time.time())
        self.lock("web/after-the-expiry")  # This waits for all earlier terminations.
        self.assertFalse(client.ended.wait(0.5))
        self.lock(f"{parent}/a")
        self.assertTrue(client.ended.wait(harness.WAIT_TIMEOUT_S), "G5: the connection is open after an enforced lock")

    # --- Connections that the agent cannot track ----------------------------------------------------------------------

    def test_a_request_that_cannot_be_tracked_is_denied_and_leaves_no_exposure(self):
        grant, path = self.grant("page")
        status, _, body = fetch(self.unlisted_port, path, user("dev1"))
        self.assertEqual(status, 403)
        self.assertIn("connections.ports", body)
        self.assertIn(f"arrived on port {self.unlisted_port}", self.agent.log())
        client = self.client(self.haproxy_port)
        client.version = "HTTP/3.0"
        self.assertEqual(client.ask(path), 403)
        self.assertEqual(self.client(self.haproxy_port).page(path), 200)
        self.revoke(grant)

    def test_a_connection_that_a_load_balancer_shares_between_users_is_denied(self):
        (_, path), (other, _) = self.grant("chat"), self.grant("page", "dev2")
        client = self.client(self.nginx_port)
        self.assertEqual(client.websocket(path), 101)
        self.assertTrue(self.check_on(client, other.resource, "dev2", address="127.0.0.1")["permit"])
        response = self.check_on(client, other.resource, "dev2", address="192.0.2.7")
        self.assertEqual(response["reason"], "UNTRACKED")
        self.assertIn("remove connections.ports", response["detail"])

    def test_when_the_agent_restarts_it_closes_connections_that_its_predecessor_admitted(self):
        clients = [self.client(port) for port in (self.nginx_port, self.haproxy_port)]
        for client in clients:
            _, path = self.grant("chat")
            self.assertEqual(client.websocket(path), 101)
        self.agent.stop(signal.SIGKILL)
        self.assertTrue(all(client.echoes() for client in clients))
        self.agent.start()
        self.wait_deciding()
        self.assertFalse(any(client.echoes() for client in clients))
        eventually("the new agent resolves the exposure", lambda: not self.absences())

    # --- Connections of other sites on the same port ------------------------------------------------------------------

    def open_unknown_connection(self):
        """Returns a client that nginx has accepted, and that the agent has never admitted."""
        client = self.client(self.nginx_port)
        self.assertTrue(self.is_open(client))
        return client

    @staticmethod
    def is_open(client):
        """Sends a request without credentials, which nginx rejects without the agent."""
        with contextlib.suppress(ConnectionError):
            client.socket.sendall(b"HEAD / HTTP/1.1\r\nHost: x\r\n\r\n")
            return b" 401 " in Application.read_head(client.socket)
        return False

    def start_agent(self):
        self.write_agent_config()
        self.agent.start()
        self.wait_deciding()

    def fail_to_start(self):
        with socket.create_server(("127.0.0.1", self.agent_port)):
            self.assertIn("listen", harness.run(*self.agent.args, check=False).stderr.splitlines()[-1])

    def test_a_restart_after_a_clean_stop_resets_no_other_connection(self):
        before = self.open_unknown_connection()
        self.agent.stop()
        during = self.open_unknown_connection()
        self.fail_to_start()
        self.start_agent()
        self.assertEqual([self.is_open(before), self.is_open(during)], [True, True])

    def test_after_a_crash_only_a_successful_start_resets_connections(self):
        self.restart_agent()  # The proof of this stop must not count for the next one.
        client = self.open_unknown_connection()
        self.agent.stop(signal.SIGKILL)
        self.fail_to_start()
        was_open = self.is_open(client)
        self.start_agent()
        self.assertEqual([was_open, self.is_open(client)], [True, False])
        eventually("the new agent resolves the exposure", lambda: not self.absences())

    def test_G5_the_proof_of_a_clean_stop_counts_only_for_the_next_agent_on_the_same_ports(self):
        state, config = self.dir / "agent", self.dir / "agent.conf"

        def run_other_agent(old, new):
            """Its scope has no grants, so that a check-only agent affects no later revocation."""
            config.write_text(replace(config.read_text(), {old: new, "web/": "other/"}))
            self.agent.start()
            eventually("the agent decides", lambda: fetch(self.agent_port, "/readyz")[0] == 200)
            self.agent.stop()

        def restore_backup():
            harness.run("cp", "-a", state, self.dir / "backup")
            self.start_agent()
            self.agent.stop(signal.SIGKILL)
            harness.run("cp", "-a", f"{self.dir}/backup/.", state)
            shutil.rmtree(self.dir / "backup")

        for name, interfere in (
            ("a restored backup", restore_backup),
            ("other ports", lambda: run_other_agent(f"ports = {self.nginx_port}, ", "ports = ")),
            ("a new location ID", lambda: (state / "connections/location-id").write_text(32 * "a" + "\n")),
            ("a check-only agent", lambda: run_other_agent("ports = ", "[point]\ntermination = none\n#")),
        ):
            with self.subTest(name):
                self.agent.stop()
                interfere()
                client = self.open_unknown_connection()
                self.start_agent()
                self.assertFalse(self.is_open(client))
                eventually("no exposure remains", lambda: not self.absences())

    def test_a_restart_does_not_resolve_the_exposure_of_an_allowed_untracked_request(self):
        self.restart_agent(settings="allow-untracked = yes")
        self.addCleanup(self.restart_agent)
        grant, path = self.grant("chat")
        client = self.client(self.unlisted_port)
        self.assertEqual(client.websocket(path), 101)
        with refused(self, grpc.StatusCode.ABORTED, "web1"):
            self.revoke(grant)
        # The agent cannot find an untracked request by scanning for connections. Of the two restarts below, only the
        # second has its exposure resolved.
        absences = []
        for _ in range(2):
            self.grant("page")
            self.restart_agent(signal.SIGKILL)
            absences = absences or [each.id for each in self.absences()]
        self.assertEqual(len(absences), 1)
        eventually("only the first exposure remains", lambda: [each.id for each in self.absences()] == absences)
        self.assertTrue(client.echoes())
        exposures = self.cluster.exposures("web1")
        self.assertTrue(any("without knowing its TCP connection" in each.reason for each in exposures), exposures)
        for each in exposures:  # An agent is confined, so its connections do not outlive its host.
            self.cluster.call(
                "operator", "Enforcement", "ResolveExposure", id=each.id, reason="host destroyed", container_gone=True
            )

    def test_G5_an_agent_without_the_capability_neither_starts_nor_replaces_a_running_agent(self):
        config = self.write_agent_config("unable", "web2", *free_ports(1))
        command = "setpriv", "--bounding-set", "-net_admin", LAPSE, "agent", "--config", config
        for words in command, ("env", "LAPSE_HANDOVER_CHECK=1", *command, "--check-config"):
            done = harness.run(*words, check=False, timeout=harness.WAIT_TIMEOUT_S)
            self.assertEqual(done.returncode, 5, done.stderr)
            self.assertRegex(done.stderr, "CAP_NET_ADMIN is missing.*point.termination = none")
        self.assertNotIn("web2", self.cluster.output("operator", "points"))
