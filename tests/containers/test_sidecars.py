"""Runs the image `lapse` with the sidecar commands of docs/getting-started/containers.md, against a real cluster,
PostgreSQL and nginx.

tests/containers/run.sh builds the image and runs this test."""

import http.server
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import threading
import unittest

import pytest

from tests.integrations.common import postgres
from tests.support.harness import LAPSE, LONG_LEASES, ROOT, WAIT_TIMEOUT_S, Cluster, eventually, free_ports, run
from tests.support.proxies import Application, Process, fetch, shipped, user, write_nginx

pytestmark = pytest.mark.external

USER = 65532
NOT_ENDED = 7


class Tool(http.server.BaseHTTPRequestHandler):
    """An MCP server whose tools all return the same result."""

    def do_POST(self):
        asked = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        body = json.dumps(
            {"jsonrpc": "2.0", "id": asked.get("id"), "result": {"content": [{"type": "text", "text": "the tickets"}]}}
        ).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class Sidecars(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(nodes=1, settings=LONG_LEASES))
        cls.dir = cls.cluster.dir
        cls.cluster.pki.issue("point", "workload/proxy1", ["127.0.0.1"])
        cls.addClassCleanup(
            run, "podman", "volume", "rm", "--force", "lapse-log", "lapse-agent", "lapse-proxy", "lapse-root"
        )
        page = (ROOT / "docs/getting-started/containers.md").read_text()
        cls.options, *cls.commands = re.search(r"(?s)## Sidecars.*?```bash\n(.*?)```", page)[1].splitlines()

    def sidecar(self, name, changes, places=(), options=("", ""), owner=USER):
        """Starts a sidecar as documented, with the settings that `--example` prints.

        `changes` has replacements in those settings, and `places` has replacements for the mounted host directories."""
        etc = self.dir / f"etc-{name}"
        shutil.rmtree(etc, ignore_errors=True)
        etc.mkdir()
        for source, target in zip(self.cluster.pki.files("point"), (f"{name}.pem", f"{name}.key", "ca.pem")):
            os.chown(shutil.copy(source, etc / target), owner, owner)
        settings = re.sub(
            "(?m)^endpoints = .*", f"endpoints = {self.cluster.nodes[0].endpoint}", run(LAPSE, name, "--example").stdout
        )
        for there, here in changes.items():
            self.assertIn(there, settings)
            settings = settings.replace(there, here)
        (etc / f"{name}.conf").write_text(settings)
        script = f"{self.options}\n{next(line for line in self.commands if f'--name {name} ' in line)}".replace(
            *options
        )
        for there, here in {"/etc/lapse": etc, **dict(places)}.items():
            script = script.replace(f"--volume {there}:", f"--volume {here}:")
        self.addCleanup(run, "podman", "rm", "--force", "--time", 0, "--ignore", name)
        run("bash", "-euc", script)

        def decides():
            log = run("podman", "logs", name)
            self.assertEqual(self.inspect(name, "Status"), "running", log.stdout + log.stderr)
            return "deciding" in log.stderr

        eventually(f"the {name} decides", decides)

    def inspect(self, name, what):
        return run("podman", "inspect", "--format", "{{.State.%s}}" % what, name).stdout.strip()

    def stop(self, name):
        """Stops the container, and asserts that it exits cleanly before podman sends SIGKILL."""
        run("podman", "stop", "--time", WAIT_TIMEOUT_S, name)
        self.assertEqual(self.inspect(name, "ExitCode"), "0")
        run("podman", "rm", name)

    def test_the_proxy_ends_sessions_also_when_it_is_killed(self):
        server = self.enterContext(postgres.Postgres())
        server.dir.chmod(0o755)
        server.sql("CREATE DATABASE orders")
        server.sql(
            "CREATE ROLE orders_read LOGIN VALID UNTIL '1970-01-01'; CREATE ROLE lapse_proxy LOGIN; "
            "GRANT pg_signal_backend TO lapse_proxy; REVOKE TEMPORARY ON DATABASE orders FROM PUBLIC"
        )
        port = free_ports(1)[0]
        changes = {
            "0.0.0.0:6432": f"127.0.0.1:{port}",
            "db1.example.com:6432": f"127.0.0.1:{port}",
            "5432": str(server.port),
            "role.write = orders_write": "",
            "session-roles = yes": "session-roles = no",
        }

        def working():
            return (
                server.sql(
                    "SELECT count(*) FROM pg_stat_activity WHERE usename = 'orders_read' AND wait_event = 'PgSleep'"
                ).strip()
                == "1"
            )

        def work():
            """Starts a statement that keeps running after its client disconnects."""
            grant = self.cluster.request_active(actions=["read"])
            psql = subprocess.Popen(
                [
                    LAPSE,
                    "connect",
                    "db/prod/orders",
                    "--action",
                    "read",
                    "--",
                    "-c",
                    "SET client_connection_check_interval = 0",
                    "-c",
                    "SELECT pg_sleep(600)",
                ],
                env=self.cluster.environment("dev1"),
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            )
            self.addCleanup(psql.wait)
            self.addCleanup(psql.terminate)
            eventually("the statement runs", lambda: self.assertIsNone(psql.poll()) or working())
            return grant

        self.sidecar("proxy", changes, {"/run/postgresql": server.dir})
        self.cluster.lapse("operator", "revoke", work().id, "--reason", "found it")
        self.assertFalse(working())

        work()
        first = self.inspect("proxy", "Pid")
        (proxy,) = pathlib.Path(f"/proc/{first}/task/{first}/children").read_text().split()
        os.kill(int(proxy), signal.SIGKILL)
        self.assertEqual(run("podman", "wait", "proxy").stdout.strip(), "137")
        self.assertFalse(working())

        run("podman", "rm", "proxy")
        self.sidecar("proxy", changes, {"/run/postgresql": server.dir})
        work()
        self.stop("proxy")
        self.assertFalse(working())

    def test_the_agent_closes_connections_only_with_its_capability(self):
        sockets, (port, metrics), application = self.dir / "sockets", free_ports(2), Application()
        self.addCleanup(application.server_close)
        sockets.mkdir()
        (self.dir / "users").write_text("dev1:{PLAIN}pw\n")
        site = shipped(
            "dist/nginx/lapse.conf",
            {
                "/run/lapse-agent": str(sockets),
                "127.0.0.1:8080": f"127.0.0.1:{port}",
                "/etc/nginx/users": f"{self.dir}/users",
                "127.0.0.1:8081": f"127.0.0.1:{application.server_port}",
            },
        )
        nginx = Process("nginx", self.dir, "/usr/sbin/nginx", "-e", "stderr", "-c", write_nginx(self.dir, site)).start()
        self.addCleanup(nginx.stop)
        as_root = ("--volume lapse-agent:", "--user 0 --volume lapse-root:")
        for options, owner, closes in (
            (("", ""), USER, True),
            (as_root, 0, True),
            ((" --cap-add NET_ADMIN", ""), USER, False),
        ):
            with self.subTest(options):
                os.chown(sockets, owner, owner)
                self.sidecar(
                    "agent",
                    {":7482": f":{metrics}"}
                    | ({"#ports =": f"ports = {port}"} if closes else {"#termination =": "termination = none"}),
                    {"/run/lapse-agent": sockets},
                    options,
                    owner,
                )
                grant = self.cluster.request_active(resource="web/reports/*", actions=["read"])
                eventually("dev1 is admitted", lambda: fetch(port, "/reports/q1", user("dev1"))[0] == 200)
                with socket.create_connection(("127.0.0.1", port), timeout=WAIT_TIMEOUT_S) as held:
                    held.sendall(
                        "GET /reports/q1 HTTP/1.1\r\nHost: localhost\r\n"
                        f"Authorization: {user('dev1')['Authorization']}\r\n\r\n".encode()
                    )
                    self.assertIn(b" 200 ", held.recv(4096))
                    self.cluster.lapse(
                        "operator", "revoke", grant.id, "--reason", "read", code=0 if closes else NOT_ENDED
                    )
                    at_nginx = run(
                        "ss", "-Htn", "state", "established", f"sport = :{port} and dport = :{held.getsockname()[1]}"
                    ).stdout
                    self.assertEqual(at_nginx == "", closes)
                self.assertEqual(fetch(port, "/reports/q1", user("dev1"))[0], 403)
                self.stop("agent")

    def test_the_gateway_forwards_calls_until_the_revocation(self):
        server, port = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Tool), free_ports(1)[0]
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.sidecar("mcp", {":3001": f":{server.server_port}", "https://0.0.0.0:7490": f"http://127.0.0.1:{port}"})
        grant = self.cluster.request_active(resource="mcp/tickets/*", actions=["call"])
        headers = {
            "Authorization": f"Bearer {self.cluster.output('dev1', 'token', grant.id).strip()}",
            "Accept": "application/json, text/event-stream",
            "Content-Type": "application/json",
            "MCP-Protocol-Version": "2026-07-28",
            "Mcp-Method": "tools/call",
            "Mcp-Name": "list",
        }
        call = json.dumps(
            {
                "jsonrpc": "2.0",
                "id": 1,
                "method": "tools/call",
                "params": {"name": "list", "_meta": {"io.modelcontextprotocol/protocolVersion": "2026-07-28"}},
            }
        )
        eventually("the tool answers", lambda: "the tickets" in fetch(port, "/mcp", headers, "POST", call)[2])
        self.cluster.lapse("operator", "revoke", grant.id, "--reason", "enough")
        self.assertEqual(fetch(port, "/mcp", headers, "POST", call)[0], 401)
        self.stop("mcp")
