"""Tests `lapse connect`, which connects psql and other clients to a database through a proxy while a grant is active.

Most tests use a minimal test proxy, which terminates TLS and forwards every byte to a real PostgreSQL server. This
shows what the client sends."""

import json
import os
import pwd
import signal
import socket
import ssl
import subprocess
import threading
import unittest

from tests.integrations.proxy.terminal import Terminal
from tests.integrations.common import postgres
from tests.support.harness import LAPSE, LONG_LEASES, WAIT_TIMEOUT_S, Cluster, eventually, free_ports, postgres_programs
from tests.support.point import Point
from tests.support.proxies import Process

RESOURCE = "db/prod/orders"
NOT_FOUND = 3


class Proxy:
    """Accepts any client with a valid certificate. `callers` lists the names in the certificates. `behind` is the
    number of connections that the proxy rejects before it accepts one."""

    def __init__(self, cluster, server, user="proxy1"):
        self.server, self.callers, self.behind = server, [], 0
        certificate, key, ca = cluster.pki.files(user)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(certificate, key)
        self.tls.load_verify_locations(ca)
        self.tls.verify_mode = ssl.CERT_REQUIRED
        self.tls.set_alpn_protocols(["postgresql"])
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"postgresql://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            try:
                client, _ = self.listener.accept()
            except OSError:
                return
            threading.Thread(target=self.serve, args=[client], daemon=True).start()

    def serve(self, client):
        try:
            client = self.tls.wrap_socket(client, server_side=True)
            assert client.selected_alpn_protocol() == "postgresql"
            self.callers.append(dict(client.getpeercert()["subjectAltName"])["URI"])
            if self.behind > 0:
                self.behind -= 1
                client.recv(1 << 16)
                body = b"SFATAL\0C28000\0Mno access (NO_GRANT)\0\0"
                client.sendall(b"E" + (len(body) + 4).to_bytes(4, "big") + body)
                raise OSError("refused")
            server = socket.socket(socket.AF_UNIX)
            server.connect(str(self.server.socket))
        except (OSError, AssertionError):
            client.close()
            return
        threading.Thread(target=self.copy, args=[server, client], daemon=True).start()
        self.copy(client, server)

    @staticmethod
    def copy(source, target):
        try:
            while data := source.recv(1 << 16):
                target.sendall(data)
        except (OSError, ValueError):
            pass
        for side in source, target:
            try:
                side.shutdown(socket.SHUT_RDWR)
            except (OSError, ValueError):
                pass

    def close(self):
        self.listener.close()


@unittest.skipUnless(postgres_programs(), "PostgreSQL is not installed: install postgresql")
class Connect(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(nodes=1, settings=LONG_LEASES))
        cls.server = cls.enterClassContext(postgres.Postgres())
        cls.server.sql(
            "CREATE ROLE read LOGIN VALID UNTIL '1970-01-01'; CREATE ROLE lapse_proxy LOGIN; GRANT pg_signal_backend, "
            "pg_read_all_stats TO lapse_proxy; REVOKE TEMPORARY ON DATABASE postgres FROM PUBLIC"
        )
        cls.server.sql(f'CREATE DATABASE "{RESOURCE}"')
        cls.proxy = Proxy(cls.cluster, cls.server)
        cls.addClassCleanup(cls.proxy.close)
        # The first enforcement point is unreachable, so every connection falls back to the second one.
        cls.enterClassContext(
            Point(cls.cluster, "gone", scope=["db/prod/*"], address=f"postgresql://127.0.0.1:{free_ports(1)[0]}")
        )
        cls.enterClassContext(Point(cls.cluster, "orders", scope=["db/prod/*"], address=cls.proxy.address))

    def start(self, *args, asks=True, stdin=subprocess.DEVNULL, resource=RESOURCE):
        why = ["--duration", "10m", "--reason", "order 4711 hangs"] if asks else []
        process = subprocess.Popen(
            [LAPSE, "connect", resource, "--action", "read", *why, *args],
            env=self.cluster.environment("dev1"),
            stdin=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        for cleanup in process.stderr.close, process.stdout.close, process.wait, process.kill:
            self.addCleanup(cleanup)
        return process

    def start_approved(self, *args, resource=RESOURCE, **how):
        process = self.start(*args, resource=resource, **how)
        grant = eventually(
            "the request is pending",
            lambda: self.cluster.grants("operator", "List", filter={"resource": resource, "states": [1]}).grants,
        )[0].id
        self.cluster.grants("oncall", "Approve", grant_id=grant)
        return process, grant

    def state(self, grant):
        return self.cluster.grants("operator", "Get", grant_id=grant).grant.state

    def test_psql_logs_in_as_the_action_with_the_callers_certificate_and_its_exit_ends_the_grant(self):
        process, grant = self.start_approved("--", "-XAtc", "SELECT current_user, current_database()")
        output, errors = process.communicate()
        self.assertEqual((process.returncode, output), (0, f"read|{RESOURCE}\n"), errors)
        self.assertEqual(self.proxy.callers[-1], "spiffe://example.org/user/dev1")
        self.assertEqual(self.state(grant), 6)

    def test_grant_ends_when_the_last_terminal_that_uses_it_closes(self):
        def asks(window, word):
            window.stdin.write(f"SELECT '{word}';\n")
            window.stdin.flush()
            self.assertEqual(window.stdout.readline(), f"{word}\n")

        for killed in False, True:
            with self.subTest(killed=killed):
                first, grant = self.start_approved("--", "-XAtq", stdin=subprocess.PIPE)
                asks(first, "first")
                second = self.start("--", "-XAtq", asks=False, stdin=subprocess.PIPE)
                asks(second, "second")
                if killed:
                    first.kill()
                    eventually("the first psql has exited", lambda: first.stdout.read() == "")
                self.assertIn(f"another of your commands is using grant {grant}", first.communicate()[1])
                asks(second, "still here")
                self.assertNotEqual(self.state(grant), 6)
                errors = second.communicate()[1]
                self.assertEqual((second.returncode, self.state(grant)), (0, 6), errors)

    def test_connection_is_retried_while_the_proxy_lacks_the_grant(self):
        self.proxy.behind = 1
        process, _ = self.start_approved("--", "-XAtc", "SELECT 'in'")
        self.assertEqual(process.communicate()[0], "in\n")
        self.assertEqual(self.proxy.behind, 0)

    def start_lapse_proxy(self):
        """Starts a real `lapse proxy` for db/real."""
        certificate, key, ca_file = self.cluster.pki.files("proxy1")
        port, path = free_ports(1)[0], self.cluster.dir / "proxy.conf"
        path.write_text(
            f"[cluster]\nendpoints = {self.cluster.nodes[0].endpoint}\ncertificate = {certificate}\nkey = {key}\n"
            f"ca-file = {ca_file}\n"
            f"[point]\nid = real\n[proxy]\nlisten = 127.0.0.1:{port}\naddress = postgresql://127.0.0.1:{port}\n"
            f"[database orders]\nresource = db/real\nserver = unix:{self.server.socket}\ndatabase = postgres\n"
            "session-roles = no\nrole.read = read\n"
        )
        proxy = Process("proxy", self.cluster.dir, LAPSE, "proxy", "--config", path)
        log = self.cluster.dir / "proxy.log"
        start = log.stat().st_size if log.exists() else 0
        proxy.start()
        self.addCleanup(proxy.stop, signal.SIGINT)
        eventually("the watchdog is ready", lambda: b"ready to terminate sessions" in log.read_bytes()[start:])
        points = lambda: self.cluster.call("operator", "Enforcement", "ListPoints").points
        eventually("the proxy is registered", lambda: "real" in [point.id for point in points()])

    def test_revocation_through_lapse_proxy_returns_after_the_backend_has_exited(self):
        self.start_lapse_proxy()
        process, grant = self.start_approved("--", "-XAtqc", "SELECT pg_sleep(1000)", resource="db/real")
        session = f"SELECT pid FROM pg_stat_activity WHERE application_name LIKE 'lapse:{grant}:%'"
        eventually("psql is connected", lambda: self.server.sql(session))
        self.cluster.grants("operator", "Revoke", grant_id=grant, reason="laptop lost", wait=2)
        self.assertEqual(self.server.sql(session), "")
        self.assertIn("laptop lost", process.communicate()[1])

    def test_other_database_or_user_is_rejected_with_the_correct_command(self):
        """A client is never connected to a database other than the one it names. Otherwise a cleanup meant for
        "staging" could run in production."""
        self.start_lapse_proxy()
        process, reported, grant = self.listening(resource="db/real")
        account = pwd.getpwuid(os.geteuid()).pw_name
        for place in (
            "user=read",
            f"user={account}",
            "user=read dbname=db/real",
            "user=read dbname=orders",
            f"user={account} dbname=orders",
        ):
            with self.subTest(place):
                self.assertEqual(self.client(reported, place=place).stdout, "read\n")
        for place, command in (
            ("user=read dbname=staging", "lapse connect db/staging --action read"),
            ("user=read dbname=db/other", "lapse connect db/other --action read"),
            ("user=write", "lapse connect db/real --action write"),
        ):
            with self.subTest(place):
                refused = self.client(reported, place=place)
                self.assertEqual((refused.returncode, refused.stdout), (2, ""))
                self.assertIn(command, refused.stderr)
        self.assertIn("not the password", self.client(reported, "x", place="user=write").stderr)

        typed = "\\c staging\n\\c - write\n\\c orders\nSELECT 'in ' || :'DBNAME';\n"
        for arguments in ["staging"], ["-d", "staging"], ["-U", "write"]:
            with self.subTest(arguments):
                refused = self.start("--", "-XAtqc", "SELECT 1", *arguments, asks=False, resource="db/real")
                output, errors = refused.communicate()
                self.assertEqual((refused.returncode, output), (2, ""))
                self.assertIn("lapse connect db/", errors)
        with Terminal(
            LAPSE,
            "connect",
            "db/real",
            "--action",
            "read",
            "--",
            "-XAtqP",
            "pager=off",
            env=self.cluster.environment("dev1"),
        ) as terminal:
            terminal.types(typed)
            terminal.shows("lapse connect db/staging --action read")
            terminal.shows("lapse connect db/real --action write")
            terminal.shows("in orders")
        process.send_signal(signal.SIGINT)
        process.wait(WAIT_TIMEOUT_S)
        self.cluster.grants("dev1", "Complete", grant_id=grant)

    def test_exit_code_of_psql_and_large_transfers_pass_through(self):
        process, _ = self.start_approved("--", "-XAtqv", "ON_ERROR_STOP=1", stdin=subprocess.PIPE)
        rows = "".join(f"{i:0100}\n" for i in range(100_000))
        output, errors = process.communicate(
            f"CREATE TEMP TABLE t (a text);\nCOPY t FROM STDIN;\n{rows}\\.\nCOPY t TO STDOUT;\nSELECT 1/0;\n"
        )
        self.assertEqual(process.returncode, 3, errors)
        self.assertEqual(output, rows)

    def test_revocation_terminates_psql_and_prints_the_reason(self):
        process, grant = self.start_approved("--", "-XAtqc", "SELECT pg_sleep(1000)")
        eventually("psql is connected", lambda: self.server.backends("read"))
        self.cluster.grants("operator", "Revoke", grant_id=grant, reason="laptop lost")
        self.assertIn("laptop lost", process.communicate()[1])
        self.assertEqual(process.returncode, 128 + signal.SIGTERM)

    def test_ctrl_c_cancels_the_statement_and_not_the_session(self):
        grant = self.cluster.request_active(resource=RESOURCE, actions=["read"]).id
        self.addCleanup(self.cluster.grants, "dev1", "Complete", grant_id=grant)
        with Terminal(
            LAPSE,
            "connect",
            RESOURCE,
            "--action",
            "read",
            "--",
            "-XAtqP",
            "pager=off",
            env=self.cluster.environment("dev1"),
        ) as terminal:
            terminal.types("SELECT pg_sleep(999);\n")
            eventually(
                "the statement is running",
                lambda: self.server.sql(
                    "SELECT 1 FROM pg_stat_activity WHERE usename = 'read' AND query ~ 'sleep.999' AND state = 'active'"
                ),
            )
            terminal.types("\x03")
            terminal.shows("canceling statement")
            terminal.types("SELECT 'goes' || ' on';\n\\q\n")
            terminal.shows("goes on")
            self.assertEqual(terminal.process.wait(WAIT_TIMEOUT_S), 0)

    def listening(self, resource=RESOURCE):
        """Starts `lapse connect --listen` under an existing grant. Returns the process, its JSON output and the grant
        ID."""
        grant = self.cluster.request_active(resource=resource, actions=["read"]).id
        process = self.start("--listen", "0", "--output", "json", asks=False, resource=resource)
        return process, json.loads(process.stdout.readline()), grant

    def client(self, listening, password=None, host="localhost", place="user=read"):
        return subprocess.run(
            ["psql", "-XAtwc", "SELECT current_user", f"host={host} port={listening['port']} {place}"],
            env={**os.environ, "PGPASSWORD": password or listening["password"]},
            capture_output=True,
            text=True,
            timeout=WAIT_TIMEOUT_S,
        )

    def test_other_clients_connect_with_the_printed_password_until_ctrl_c(self):
        process, reported, grant = self.listening()
        for host in "localhost", "127.0.0.1", "::1":
            if host != "::1" or socket.has_dualstack_ipv6():
                self.assertEqual(self.client(reported, host=host).stdout, "read\n", host)
        callers = len(self.proxy.callers)
        for wrong in "x", reported["password"][:-1], reported["password"] + "x":
            self.assertIn("not the password", self.client(reported, wrong).stderr)
        self.assertEqual(len(self.proxy.callers), callers, "a connection with a wrong password reached the proxy")
        process.send_signal(signal.SIGINT)
        self.assertEqual(process.wait(WAIT_TIMEOUT_S), 0)
        self.assertNotEqual(self.client(reported).returncode, 0)
        self.assertEqual(self.state(grant), 3, "a grant that existed before the command must stay active")
        self.cluster.grants("dev1", "Complete", grant_id=grant)

    def test_address_is_trusted_only_with_the_certificate_of_the_point(self):
        other = Proxy(self.cluster, self.server, user="dev2")
        self.addCleanup(other.close)
        with Point(self.cluster, "other", scope=["db/other"], address=other.address):
            grant = self.cluster.request_active(resource="db/other", actions=["read"]).id
            process = self.start("--", "-XAtc", "SELECT 1", asks=False, resource="db/other")
            self.assertIn("cannot reach the proxy", process.communicate()[1])
            self.assertEqual(process.returncode, 2)
            self.cluster.grants("dev1", "Complete", grant_id=grant)

    def test_network_bound_grant_is_skipped_with_an_explanation(self):
        grant = self.cluster.request_active(
            resource="db/prod/bound", actions=["read"], binding={"networks": ["127.0.0.1/32"]}
        ).id
        self.addCleanup(self.cluster.grants, "dev1", "Complete", grant_id=grant)
        self.assertIn(
            f"grant {grant} is not used: it is bound", self.start(asks=False, resource="db/prod/bound").communicate()[1]
        )

    def test_a_point_cannot_inject_a_flag_into_a_command_line(self):
        """Runs first, in alphabetical order, because later tests add db/real to the catalog."""
        with Point(self.cluster, "stolen", scope=["web/*"]):
            entries = [
                {"resource": name, "actions": ["read"]}
                for name in ("--endpoints=evil:7400", "=ls", "web/shop", "~root")
            ]
            self.cluster.call(
                "proxy1",
                "Enforcement",
                "SetCatalog",
                catalog={"point": "stolen", "entries": entries, "connectable": True},
            )
        # Shell completion uses this output.
        self.assertEqual(self.cluster.output("dev1", "connect", "--output", "id").split(), ["web/shop"])
        self.assertIn("To connect, run: lapse connect web/shop ", self.cluster.output("dev1", "connect"))

    def test_missing_grant_and_missing_proxy_are_explained(self):
        self.assertIn("--reason", self.start(asks=False).communicate()[1])
        self.cluster.request_active(resource="host/web1", actions=["read"])
        process = self.start(asks=False, resource="host/web1")
        self.assertIn("lapse proxy", process.communicate()[1])
        self.assertEqual(process.returncode, NOT_FOUND)
