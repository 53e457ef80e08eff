"""Tests `lapse proxy` when its server address leads to a pooler, a load balancer or a different server.

The proxy admits no session that it could not terminate, `--check` identifies the intermediary, and a revocation reports
"enforced" only when no session remains. The tests query the servers, not Lapse, for remaining sessions."""

import functools
import os
import pathlib
import shutil
import signal
import subprocess
import unittest

import pytest

from tests.integrations.proxy.database_proxy import RESOURCE, Proxy, ProxyCase
from tests.support.harness import LAPSE, as_user, eventually, principal
from tests.integrations.common.postgres import TRUST, Postgres, Session, Standby, private_directory, unprivileged
from tests.integrations.probe.prober import NOT_KNOWN, Prober

pytestmark = pytest.mark.slow

SLOW = "update orders set state = 'gone' || pg_sleep(1)"


class ProofTest(ProxyCase):
    """The proxy's server address is a symbolic link, so that a test can redirect it."""

    make_server = functools.partial(
        Postgres, {"max_prepared_transactions": 5}, TRUST + "host replication all 127.0.0.1/32 trust\n"
    )

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.dir = private_directory("lapse-address-", unprivileged())
        cls.addClassCleanup(shutil.rmtree, cls.dir)
        cls.relays = {}
        cls.standby = cls.enterClassContext(Standby(cls.server))

    def redirect_to(self, socket):
        """Redirects new connections to this socket."""
        link = self.dir / "new"
        link.symlink_to(socket)
        link.rename(self.dir / ".s.PGSQL.5432")

    def start_linked_proxy(self, name):
        """Starts a proxy that uses the symbolic link. Its lease is long, because an expired lease would terminate the
        sessions."""
        proxy = Proxy(self, name, lease_ms=10000, server=f"unix:{self.dir}/.s.PGSQL.5432").launch()
        self.addCleanup(proxy.stop, signal.SIGINT)
        return proxy

    def check(self, proxy):
        done = subprocess.run([LAPSE, "proxy", "--check", "--config", proxy.args[-1]], capture_output=True, text=True)
        return done.returncode, done.stdout

    def program(self, name, conf, *command):
        """Starts an intermediary, which listens on a socket in its own directory and runs as the same user as the
        servers."""
        directory = private_directory(f"lapse-{name}-", unprivileged())
        self.addCleanup(shutil.rmtree, directory)
        (directory / "conf").write_text(conf.format(dir=directory))
        (directory / "users").write_text(
            "".join(f'"{user}" ""\n' for user in ("lapse_proxy", "orders_read", "orders_write"))
        )
        process = subprocess.Popen(
            [*as_user(**unprivileged()), *command, directory / "conf"],
            cwd=directory,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        self.relays[directory / ".s.PGSQL.5432"] = process
        eventually(
            f"{name} accepts connections",
            lambda: subprocess.run(
                ["psql", "-XAtqc", "select 1", f"host={directory} port=5432 user=lapse_proxy dbname=postgres"],
                capture_output=True,
            ).returncode
            == 0,
        )
        return directory / ".s.PGSQL.5432"

    def pooler(self, mode):
        return self.program(
            "pooler",
            f"""[databases]
* = host={self.server.dir} port={self.server.port}
[pgbouncer]
listen_addr =
unix_socket_dir = {{dir}}
listen_port = 5432
auth_type = trust
auth_file = {{dir}}/users
pool_mode = {mode}
ignore_startup_parameters = extra_float_digits,options
""",
            "pgbouncer",
            "-q",
        )

    def balancer(self, *sockets):
        servers = "".join(f"server s{n} unix@{socket}\n" for n, socket in enumerate(sockets))
        return self.program(
            "balancer",
            f"""defaults
mode tcp
timeout connect 5s
timeout client 1h
timeout server 1h
listen databases
bind unix@{{dir}}/.s.PGSQL.5432
balance roundrobin
{servers}""",
            "haproxy",
            "-db",
            "-f",
        )

    def has_running_statement(self, server):
        return (
            server.sql("select count(*) from pg_stat_activity where usename like 'orders%' and state = 'active'") != "0"
        )

    # --- intermediaries -----------------------------------------------------------------------------------------------

    @unittest.skipUnless(shutil.which("pgbouncer"), "PgBouncer is not installed: install pgbouncer")
    def test_pooler_prevents_all_sessions_and_check_reports_it(self):
        self.grant()
        self.session()
        proxy = None
        for mode in ("session", "transaction"):
            with self.subTest(mode):
                self.redirect_to(self.pooler(mode))
                proxy = proxy or self.start_linked_proxy("pooled")
                eventually(
                    "the proxy detects the pooler",
                    lambda: "there is a connection pooler in between" in proxy.psql("read", "select 1").stderr,
                )
                code, reported = self.check(proxy)
                self.assertEqual(code, 1)
                self.assertIn("there is a connection pooler in between", reported)
        target = {
            "kind": "postgresql",
            "resource": RESOURCE,
            "action": "read",
            "server": f"host=127.0.0.1 port={proxy.port} user=read dbname=orders sslmode=verify-ca",
        }
        code, reported = Prober(self.cluster, {"orders": target}).once()
        self.assertEqual((code, "there is a connection pooler in between" in reported), (NOT_KNOWN, True), reported)

    @unittest.skipUnless(shutil.which("pgbouncer"), "PgBouncer is not installed: install pgbouncer")
    def test_server_is_verified_again_for_each_session(self):
        self.redirect_to(self.server.socket)
        proxy, grant = self.start_linked_proxy("later"), self.grant()
        eventually("the proxy admits the session", lambda: proxy.psql("read", "select 1").returncode == 0)
        session = self.enterContext(Session(proxy, "read", "orders"))
        self.redirect_to(self.pooler("session"))
        self.assertIn("there is a connection pooler", proxy.psql("read", "select 1").stderr)
        self.assertEqual(session.ask("select 2"), "2")
        enforced, reported = self.revoked(grant)
        self.assertTrue(enforced, reported)
        self.assertNotIn(session.pid, self.backends())

    @unittest.skipUnless(shutil.which("haproxy"), "HAProxy is not installed: install haproxy")
    def test_no_statement_survives_on_either_server_behind_a_balancer(self):
        """Both the primary and its standby accept sessions."""
        self.redirect_to(self.balancer(self.server.socket, self.standby.socket))
        proxy, grant = self.start_linked_proxy("balanced"), self.grant()
        code, reported = self.check(proxy)
        self.assertEqual(code, 1)
        self.assertIn("is a load balancer in front of several servers", reported)
        clients = [
            subprocess.Popen(
                ["psql", "-XAtqc", "select pg_sleep(600)", proxy.conninfo("read")],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            )
            for _ in range(8)
        ]
        eventually(
            "a statement is running, or all clients are rejected",
            lambda: self.has_running_statement(self.server)
            or self.has_running_statement(self.standby)
            or all(client.poll() is not None for client in clients),
        )
        enforced, reported = self.revoked(grant)
        self.assertFalse(
            enforced and (self.has_running_statement(self.server) or self.has_running_statement(self.standby)), reported
        )
        for client in clients:
            self.assertNotEqual(client.wait(), 0)

    @unittest.skipUnless(shutil.which("haproxy"), "HAProxy is not installed: install haproxy")
    def test_a_connection_that_breaks_does_not_prove_that_its_statement_has_ended(self):
        relay = self.balancer(self.server.socket)
        self.redirect_to(relay)
        proxy, grant = self.start_linked_proxy("relayed"), self.grant("write")
        session = self.work(proxy)
        self.redirect_to(self.server.socket)
        self.relays[relay].kill()
        self.assertNotEqual(session.process.wait(), 0)
        enforced, reported = self.revoked(grant)
        self.assertTrue(enforced, reported)
        self.assertFalse(self.has_running_statement(self.server))

    def test_standby_is_reported_until_the_configuration_covers_it(self):
        self.assertIn(
            "the proxy cannot terminate sessions on these standbys, which have the same roles: walreceiver",
            self.check(self.proxy)[1],
        )
        eventually("the running proxy logs the standby", lambda: 'unmanaged_standbys="walreceiver' in self.proxy.log())
        grant = self.grant()
        self.session()
        self.revoked(grant)
        eventually(
            "the evidence also lists the standby",
            lambda: "standbys-not-looked-at=(walreceiver" in self.cluster.lapse("auditor", "evidence", grant).stdout,
        )
        seen = Proxy(self, "seen", standbys="10.0.0.7, 127.0.0.1, walreceiver")
        self.assertNotIn("standby", self.check(seen)[1])

    def test_orphaned_sessions_are_terminated_although_another_database_has_a_proxy(self):
        self.server.sql("create database sales")
        self.addCleanup(self.server.sql, "drop database sales")
        self.server.sql("revoke temporary on database sales from public")
        other = Proxy(self, "other", resource="db/prod/sales", database="sales").start()
        self.addCleanup(other.stop, signal.SIGINT)
        eventually(
            "the other proxy has connected to the server",
            lambda: "ready to terminate sessions on the database server" in other.log(),
        )
        grant = self.grant("write")
        self.work(self.proxy)
        watchdog = int(
            pathlib.Path(f"/proc/{self.proxy.process.pid}/task/{self.proxy.process.pid}/children").read_text()
        )
        os.kill(watchdog, signal.SIGSTOP)
        self.proxy.stop(signal.SIGKILL)
        os.kill(watchdog, signal.SIGKILL)
        self.assertTrue(self.has_running_statement(self.server))
        self.proxy.launch()
        self.revoked(grant)
        self.wait_enforced(grant)
        self.assertFalse(self.has_running_statement(self.server))

    def test_G5_the_statement_of_a_frozen_proxy_is_an_exposure_until_a_scan_finds_it_gone(self):
        self.redirect_to(self.server.socket)
        frozen, grant = self.start_linked_proxy("frozen"), self.grant("write")
        self.work(frozen)
        pids = [
            frozen.process.pid,
            int(pathlib.Path(f"/proc/{frozen.process.pid}/task/{frozen.process.pid}/children").read_text()),
        ]
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        try:
            successor = self.start_linked_proxy("successor")
            self.cluster.lapse("oncall", "revoke", grant, "--reason", "laptop stolen", code=7)
            eventually("the scan waits", lambda: "a connected proxy is frozen" in successor.log())
            self.assertFalse(self.is_enforced(grant))
            self.assertTrue(self.has_running_statement(self.server))
        finally:
            for pid in reversed(pids):
                os.kill(pid, signal.SIGKILL)
        self.server.sql("select pg_terminate_backend(pid) from pg_stat_activity where usename = 'orders_write'")
        self.wait_enforced(grant)
        self.assertFalse(self.has_running_statement(self.server))

    # --- prepared transactions, which outlive their session and keep their locks --------------------------------------

    def prepare(self, session, name, row=1):
        self.assertEqual(
            session.ask(f"begin; update orders set state = 'prepared' where id = {row}; prepare transaction '{name}'"),
            "",
        )

    def prepared_leftovers(self):
        return self.server.sql("select count(*) from pg_prepared_xacts"), self.server.sql(
            "select count(*) from orders where state <> 'new'"
        )

    def test_prepared_transaction_is_rolled_back_with_its_session(self):
        grant = self.grant("write")
        session = self.session("write")
        self.prepare(session, "it''s 4711")
        code, reported = self.check(self.proxy)
        self.assertEqual(code, 1)
        self.assertIn("'it''s 4711' of orders_write in the database postgres", reported)
        self.assertIn("max_prepared_transactions", reported)
        enforced, reported = self.revoked(grant)
        self.assertTrue(enforced, reported)
        self.assertEqual(self.prepared_leftovers(), ("0", "0"))

    def test_prepared_transaction_is_rolled_back_despite_hostile_role_settings(self):
        """If the role's settings applied to the proxy's rollback, it would fail to log in, wait for the prepared
        transaction itself, or wait for a standby that no longer exists."""

        def set_standby(name):
            self.server.sql(f"alter system set synchronous_standby_names = '{name}'")
            self.server.reload()

        self.addCleanup(set_standby, "")
        waits = [
            "default_transaction_deferrable = on",
            "default_transaction_read_only = on",
            "default_transaction_isolation = serializable",
        ]
        for row, settings in enumerate((["local_preload_libraries = 'none'"], ["synchronous_commit = on"], waits), 1):
            with self.subTest(settings):
                grant = self.grant("write")
                session = self.session("write")
                session.ask("set default_transaction_isolation = serializable")
                self.prepare(session, f"mine {row}", row)
                for setting in settings:
                    session.ask(f"alter role current_user set {setting}")
                set_standby("nobody")
                enforced, reported = self.revoked(grant)
                set_standby("")
                self.assertTrue(enforced, reported)
                self.assertEqual(self.prepared_leftovers(), ("0", "0"))

    def test_transaction_prepared_as_another_role_is_reported(self):
        self.server.sql("create role chief; grant select, update on orders to chief; grant chief to orders_write")
        self.addCleanup(self.server.sql, "drop owned by chief; drop role chief")
        grant = self.grant("write")
        session = self.session("write")
        session.ask("set role chief")
        self.prepare(session, "his")
        enforced, reported = self.revoked(grant)
        self.assertFalse(enforced, reported)
        self.assertIn("'his' of chief in the database postgres", reported)
        self.server.sql("rollback prepared 'his'")
        self.wait_enforced(grant)

    def test_prepared_transaction_that_may_belong_to_another_session_is_reported(self):
        grant = self.grant("write")
        session, other = self.session("write"), self.session("write")
        self.prepare(session, "one", 1)
        self.prepare(other, "two", 2)
        session.process.stdin.close()
        eventually(
            "the proxy logs the prepared transaction",
            lambda: "'one' of orders_write in the database postgres" in self.proxy.log(),
        )
        self.assertEqual(other.ask("commit prepared 'two'"), "")
        enforced, reported = self.revoked(grant)
        self.assertTrue(enforced, reported)
        self.assertEqual(self.prepared_leftovers(), ("0", "1"))
        self.server.sql("update orders set state = 'new'")

    def test_prepared_transaction_is_rolled_back_after_the_session_at_another_proxy(self):
        second = Proxy(self, "second").launch()
        self.addCleanup(second.stop, signal.SIGINT)
        grant = self.grant("write")
        session = self.session("write")
        self.prepare(session, "shared")
        eventually("the second proxy admits the session", lambda: second.psql("write", "").returncode == 0)
        self.enterContext(Session(second, "write", "orders"))
        session.process.stdin.close()
        eventually("the proxy logs the prepared transaction", lambda: "'shared' of orders_write" in self.proxy.log())
        self.assertEqual(self.prepared_leftovers()[0], "1")
        enforced, reported = self.revoked(grant)
        self.assertTrue(enforced, reported)
        self.assertEqual(self.prepared_leftovers(), ("0", "0"))

    def test_failed_rollback_of_a_prepared_transaction_is_retried(self):
        """The revocation does not wait for the other user's session, which started later."""
        requested = self.cluster.grants(
            "dev2",
            "Request",
            subject=principal("dev2"),
            resource=RESOURCE,
            actions=["write"],
            justification="x",
            duration_ms=600_000,
        )
        others = self.cluster.grants("oncall", "Approve", grant_id=requested.grant.id, comment="go").grant.id
        grant = self.grant("write")
        self.prepare(self.session("write"), "one", 1)
        eventually("the proxy admits dev2", lambda: self.proxy.psql("write", "select 1", person="dev2").returncode == 0)
        prepares = "begin; update orders set state = 'prepared' where id = 2; prepare transaction 'two'"
        other = subprocess.Popen(
            ["psql", "-XAtq", self.proxy.conninfo("write", person="dev2")], stdin=subprocess.PIPE, text=True
        )
        self.addCleanup(other.wait)
        other.stdin.write(f"{prepares};\n")
        other.stdin.flush()
        eventually("both users have prepared a transaction", lambda: self.prepared_leftovers()[0] == "2")
        enforced, reported = self.revoked(grant)
        self.assertFalse(enforced, reported)
        self.revoked(others)
        other.stdin.close()
        eventually("no prepared transaction remains", lambda: self.prepared_leftovers() == ("0", "0"))

    def test_killed_proxy_leaves_no_prepared_transaction(self):
        self.grant("write")
        session = self.session("write")
        self.prepare(session, "two")
        self.proxy.stop(signal.SIGKILL)
        eventually("the prepared transaction is rolled back", lambda: self.prepared_leftovers() == ("0", "0"))
        self.proxy.start()

    # --- failovers ----------------------------------------------------------------------------------------------------

    def work(self, proxy):
        """Opens a session with a running UPDATE, which would continue after its client disconnects."""
        eventually("the proxy admits the session", lambda: proxy.psql("write", "select 1").returncode == 0)
        session = self.enterContext(Session(proxy, "write", "orders"))
        session.ask("set client_connection_check_interval = 0")
        session.send(SLOW)
        eventually("the statement is running", lambda: self.has_running_statement(self.server))
        return session

    def successor(self):
        """Returns a promoted standby, while the old server keeps running. Call this before opening sessions, because
        the disk load can make a lease expire."""
        successor = self.enterContext(Standby(self.server))
        successor.promote()
        return successor

    def test_sessions_are_terminated_on_their_own_server_after_a_failover(self):
        self.redirect_to(self.server.socket)
        successor, proxy, grant = self.successor(), self.start_linked_proxy("moving"), self.grant("write")
        self.work(proxy)
        self.redirect_to(successor.socket)
        new = self.enterContext(Session(proxy, "write", "orders"))
        self.assertEqual(successor.backends("orders_write"), [new.pid])
        self.assertTrue(self.has_running_statement(self.server), proxy.log())
        enforced, reported = self.revoked(grant)
        self.assertTrue(enforced, reported)
        self.assertEqual(self.server.backends("orders_write") + successor.backends("orders_write"), [])
        self.assertEqual(self.server.sql("select count(*) from orders where state <> 'new'"), "0")

    def test_unreachable_session_is_not_reported_as_enforced(self):
        """The proxy has lost its connection to the old server and cannot reconnect."""
        self.redirect_to(self.server.socket)
        successor, proxy, grant = self.successor(), self.start_linked_proxy("lost"), self.grant("write")
        old = self.work(proxy)
        self.redirect_to(successor.socket)
        self.server.sql(
            "select pg_terminate_backend(pid) from pg_stat_activity where application_name like 'lapse proxy: "
            "watchdog %'"
        )
        eventually(
            "the user is disconnected",
            lambda: "a session may still be open on the database server" in proxy.log()
            or not self.has_running_statement(self.server),
        )
        self.assertTrue(self.has_running_statement(self.server), proxy.log())
        enforced, reported = self.revoked(grant)
        self.assertFalse(enforced)
        self.assertIn("the address now points to a different server", reported)
        self.assertTrue(self.has_running_statement(self.server))
        scans = proxy.log().count("left by earlier processes")
        proxy.stop(signal.SIGINT)
        proxy.launch()
        eventually(
            "the successor has scanned the new server", lambda: proxy.log().count("left by earlier processes") > scans
        )
        self.assertTrue(self.has_running_statement(self.server))
        self.assertFalse(self.is_enforced(grant))
        self.server.sql(f"select pg_terminate_backend({old.pid}, 60000)")

    def serve_tls(self, server):
        for name, mode in (("postgres.pem", 0o644), ("postgres.key", 0o600), ("ca.pem", 0o644)):
            copy = shutil.copy(self.cluster.pki.dir / name, server.data)
            os.chmod(copy, mode)
            if unprivileged():
                os.chown(copy, unprivileged()["user"], unprivileged()["group"])
        server.configure(
            {"ssl": "on", "ssl_cert_file": "postgres.pem", "ssl_key_file": "postgres.key", "ssl_ca_file": "ca.pem"}
        )
        server.reload()

    def set_read_only(self, value):
        self.server.configure({"default_transaction_read_only": value})
        self.server.reload()

    def test_each_configured_server_is_queried_for_its_sessions(self):
        standby = self.enterContext(Standby(self.server))
        self.cluster.pki.issue("postgres", "workload/postgres", ["localhost"])
        for server in (self.server, standby):
            self.serve_tls(server)
        proxy = Proxy(
            self,
            "named",
            server=f"localhost:{self.server.port},localhost:{standby.port}",
            ca_file=self.cluster.pki.dir / "ca.pem",
        ).start()
        self.addCleanup(proxy.stop, signal.SIGINT)
        self.assertNotIn("standby", self.check(proxy)[1])
        grant = self.grant("write")
        eventually("the proxy admits the session", lambda: proxy.psql("write", "select 1").returncode == 0)
        old = self.enterContext(Session(proxy, "write", "orders"))
        standby.promote()
        self.set_read_only("on")
        self.addCleanup(self.set_read_only, "off")
        self.server.sql(
            "select pg_terminate_backend(pid) from pg_stat_activity where application_name like 'lapse proxy: "
            "watchdog %'"
        )
        eventually(
            "new sessions use the other server",
            lambda: proxy.psql("write", "show port").stdout.strip() == str(standby.port),
        )
        self.assertEqual(old.ask("show port"), str(self.server.port))
        enforced, reported = self.revoked(grant)
        self.assertTrue(enforced, reported)
        self.assertNotIn(old.pid, self.server.backends("orders_write"))
