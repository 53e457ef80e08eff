"""Tests `lapse probe` against real databases: through `lapse proxy`, and through a pooler that leaves statements
running."""

import json
import shutil
import socket
import subprocess
import threading
import unittest
import urllib.request

import pytest

from tests.integrations.proxy.database_proxy import RESOURCE, ProxyCase
from tests.support.harness import (
    LAPSE,
    LONG_LEASES,
    Cluster,
    as_user,
    eventually,
    free_ports,
    postgres_programs,
    rounds,
)
from tests.integrations.common.postgres import TRUST, Postgres, private_directory, unprivileged
from tests.integrations.probe.prober import FAULT, NOT_KNOWN, RIGHT, Prober
from tests.support.proxies import Process, fetch

pytestmark = pytest.mark.slow


class ProbeAssertions:
    def assert_finds(self, code, *words, **targets):
        found, output = Prober(self.cluster, targets).once()
        self.assertEqual(found, code, output)
        for word in words:
            self.assertIn(word, output)

    def raises_no_alarm(self, **targets):
        prober = Prober(
            self.cluster, {name: {**probe_target, "max-delay-ms": 3000} for name, probe_target in targets.items()}
        ).start()
        self.addCleanup(prober.stop)
        prober.raises_no_alarm(self, rounds(4, 100))
        self.assertEqual(prober.stop(), 0)


class BehindTheProxy(ProbeAssertions, ProxyCase):
    def probe_target(self, **more):
        return {
            "kind": "postgresql",
            "resource": RESOURCE,
            "action": "read",
            "server": f"host=127.0.0.1 port={self.proxy.port} user=read dbname=orders sslmode=verify-ca",
            **more,
        }

    def test_pg_hba_line_that_bypasses_the_proxy_is_detected(self):
        past = {"bypass.past-the-proxy": self.server.conninfo("orders_read", host="127.0.0.1")}
        self.server.set_hba("local all all trust\n")
        self.server.reload()
        eventually(
            "the server has the new pg_hba.conf",
            lambda: self.server.sql("SELECT count(*) FROM pg_hba_file_rules") == "1",
        )
        self.assert_finds(RIGHT, "orders: OK", orders=self.probe_target(**past))
        self.server.set_hba(TRUST)
        self.server.reload()
        eventually(
            "the server has the new pg_hba.conf",
            lambda: self.server.sql("SELECT count(*) FROM pg_hba_file_rules") == "2",
        )
        self.assert_finds(
            FAULT, "orders: FAULT: past-the-proxy is accessible without a grant", orders=self.probe_target(**past)
        )

    def test_a_role_that_cannot_log_in_closes_its_route(self):
        self.server.sql("CREATE ROLE retired NOLOGIN")
        self.addCleanup(self.server.sql, "DROP ROLE retired")
        direct = {"bypass.direct": self.server.conninfo("retired")}
        self.assert_finds(RIGHT, "orders: OK", orders=self.probe_target(**direct))

    def test_probe_reports_that_it_cannot_start_a_background_statement(self):
        self.server.sql("ALTER ROLE orders_read CONNECTION LIMIT 1")
        self.addCleanup(self.server.sql, "ALTER ROLE orders_read CONNECTION LIMIT -1")
        self.assert_finds(
            NOT_KNOWN,
            "cannot test whether running statements are terminated",
            "too many connections",
            orders=self.probe_target(**{"access-ms": 60000}),
        )

    def test_probe_reports_that_it_cannot_observe_statements(self):
        self.server.sql("REVOKE SELECT ON pg_catalog.pg_locks FROM PUBLIC")
        self.addCleanup(self.server.sql, "GRANT SELECT ON pg_catalog.pg_locks TO PUBLIC")
        self.assert_finds(
            NOT_KNOWN,
            "cannot test whether running statements are terminated",
            "pg_locks",
            orders=self.probe_target(**{"access-ms": 60000}),
        )

    def test_no_alarm_while_nodes_are_killed(self):
        self.raises_no_alarm(orders=self.probe_target())


class AgentProxy:
    """A database proxy that checks access with the agent, as docs/reference/agent-protocol.md describes. It closes
    client connections, but does not cancel running statements."""

    def __init__(self, agent_port, target):
        self.agent_port, self.target, self.program, self.open = agent_port, target, None, {}
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        for run in self.follow, self.accept:
            threading.Thread(target=run, daemon=True).start()
        eventually("the proxy is registered with the agent", lambda: self.program)

    def ask(self, path, question):
        status, _, body = fetch(
            self.agent_port,
            path,
            {"Content-Type": "application/json"},
            "POST",
            json.dumps({"program": self.program, **question}),
        )
        return json.loads(body) if status == 200 else {"permit": False}

    def follow(self):
        url = f"http://127.0.0.1:{self.agent_port}/v1/connections?version=2&program=gate"
        with urllib.request.urlopen(url) as stream:
            for line in stream:
                event = json.loads(line[6:]) if line.startswith(b"data: ") else {}
                self.program = event.get("program", self.program)
                for name in event.get("connections", []):
                    self.cut(name)

    def cut(self, name):
        for side in self.open.get(name, []):
            try:
                side.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass  # The connection is already closed.

    def accept(self):
        while True:
            client, address = self.listener.accept()
            threading.Thread(target=self.serve, args=(client, f"{address[0]}:{address[1]}"), daemon=True).start()

    def serve(self, client, name):
        self.open[name] = [client]
        if self.ask(
            "/v1/check", {"connection": name, "subject": "user:probe", "resource": "db/pool/orders", "action": "read"}
        )["permit"]:
            server = socket.socket(socket.AF_UNIX)
            server.connect(str(self.target))
            self.open[name].append(server)
            back = threading.Thread(target=self.forward, args=(server, client, name), daemon=True)
            back.start()
            self.forward(client, server, name)
            back.join()
            server.close()
        client.close()
        del self.open[name]
        self.ask("/v1/connections", {"ended": name})

    def forward(self, one, other, name):
        try:
            while data := one.recv(65536):
                other.sendall(data)
        except OSError:
            pass
        self.cut(name)


@unittest.skipUnless(postgres_programs() and shutil.which("pgbouncer"), "install postgresql and pgbouncer")
class BehindAPooler(ProbeAssertions, unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(nodes=1, settings=LONG_LEASES))
        self.server = self.enterContext(Postgres())
        (self.agent_port,) = free_ports(1)
        certificate, key, ca_file = self.cluster.pki.files("proxy1")
        config = self.cluster.dir / "agent.conf"
        config.write_text(
            f"[cluster]\nendpoints = {self.cluster.nodes[0].endpoint}\ncertificate = {certificate}\nkey = {key}\n"
            f"ca-file = {ca_file}\n"
            "[point]\nid = gate\nscope = db/pool/*\ntermination = sessions\n"
            f"state-directory = {self.cluster.dir}/agent\n[http]\nlisten = 127.0.0.1:{self.agent_port}\n"
        )
        agent = Process("agent", self.cluster.dir, LAPSE, "agent", "--config", config).start()
        self.addCleanup(agent.stop)
        eventually("the agent is ready", lambda: fetch(self.agent_port, "/readyz")[0] == 200)

    def pooler(self):
        directory = private_directory("lapse-pooler-", unprivileged())
        self.addCleanup(shutil.rmtree, directory)
        (directory / "users").write_text('"postgres" ""\n')
        (directory / "conf").write_text(
            f"[databases]\n* = host={self.server.dir} port={self.server.port}\n[pgbouncer]\nlisten_addr =\n"
            f"unix_socket_dir = {directory}\n"
            f"listen_port = 5432\nauth_type = trust\nauth_file = {directory}/users\npool_mode = transaction\n"
        )
        process = subprocess.Popen(
            [*as_user(**unprivileged()), "pgbouncer", "-q", directory / "conf"],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        eventually("PgBouncer is listening", (directory / ".s.PGSQL.5432").exists)
        return directory / ".s.PGSQL.5432"

    def test_statement_that_pgbouncer_leaves_running_is_detected_in_the_next_round(self):
        gate = AgentProxy(self.agent_port, self.pooler())
        probe_target = {
            "kind": "postgresql",
            "resource": "db/pool/orders",
            "action": "read",
            "bound": "no",
            "refused": "server closed the connection",
            "server": f"host=127.0.0.1 port={gate.port} user=postgres dbname=postgres sslmode=disable "
            "gssencmode=disable",
        }
        self.assert_finds(RIGHT, orders=probe_target)
        self.assert_finds(
            FAULT,
            "orders: FAULT: a statement is still running on the server after its grant was revoked or expired",
            orders=probe_target,
        )
