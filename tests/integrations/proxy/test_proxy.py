"""Tests `lapse proxy` in front of a real PostgreSQL server, with psql and other real clients.

A user with an active grant works as the role of the grant's action. However access ends, the backend process exits
before a revocation returns."""

import contextlib
import functools
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import types

import grpc
import pytest

from tests.integrations.proxy.database_proxy import Proxy, ProxyCase
from tests.support.harness import DOMAIN, LAPSE, assert_conventional, eventually, messages, principal, run
from tests.integrations.common.postgres import TRUST, Session
from tests.support.proxies import fetch
from tests.support.steady import steady_requests

pytestmark = pytest.mark.slow


class ProxyTest(ProxyCase):
    def test_G5_revocation_returns_after_terminating_only_the_subjects_psql(self):
        other, started = self.enterContext(self.server.session("other")), self.server.started_at()
        grant = self.grant()
        session = self.session()
        self.assertEqual(session.ask("select count(*) from orders"), "100")
        self.revoke(grant)
        self.assertNotIn(session.pid, self.backends())
        self.assert_told(session, "your access has ended: REVOKED: seen enough")
        self.assertIn(
            "no access to db/prod/orders: no active grant allows this access (NO_GRANT)\n"
            "HINT:  Request one: lapse request --resource db/prod/orders --action read ",
            self.proxy.psql("read", "select 1").stderr,
        )
        self.assertEqual(other.ask("select 1"), "1")
        self.assertEqual(self.server.started_at(), started)
        page = fetch(self.proxy.metrics_port, "/metrics")[2]
        for counted in (
            'decisions_total{reason="ALLOWS"}',
            'decisions_total{reason="NO_GRANT"}',
            "decision_seconds_count",
            "session_termination_seconds_count",
        ):
            self.assertRegex(page, rf"\nlapse_guard_{re.escape(counted)} [1-9]")
        assert_conventional(self, page)

    @pytest.mark.skipif(os.geteuid() != 0, reason="requires root")
    def test_a_run_as_root_leaves_only_files_of_the_service_user(self):
        state = self.cluster.dir / "manual.state"
        state.mkdir(0o700)
        os.chown(state, 65534, 65534)
        proxy = Proxy(self, "manual", point=f"state-directory = {state}", statements=state / "log").start()
        self.addCleanup(proxy.stop)
        self.assertEqual(proxy.stop(), 0)
        paths = state / "log", state / "history.json", *state.rglob("*")
        self.assertEqual({path.stat().st_uid for path in paths}, {65534})

    def test_G11_a_second_user_of_the_same_role_and_another_tenant_have_no_errors(self):
        self.server.sql("create database billing")
        self.addCleanup(self.server.sql, "drop database billing with (force)")
        tenant = self.enterContext(self.server.session("other", "billing"))
        own = self.grant(subject=principal("dev2"))
        eventually("dev2 is admitted", lambda: self.proxy.psql("read", "select 1", person="dev2").returncode == 0)
        as_dev2 = types.SimpleNamespace(conninfo=functools.partial(self.proxy.conninfo, person="dev2"))
        second = self.enterContext(Session(as_dev2, "read", "orders"))
        ends = [
            lambda grant: self.cluster.lapse("oncall", "revoke", grant, "--reason", "over"),
            lambda grant: self.cluster.grants("dev1", "Complete", grant_id=grant),
            lambda _: self.cluster.lapse("operator", "lock", "subject", "user:dev1", "--reason", "stolen"),
        ]
        self.addCleanup(self.cluster.lapse, "operator", "unlock", "subject:user:dev1", code=None)
        with steady_requests(lambda: self.assertEqual(tenant.ask("select 1"), "1"), pause_s=0.02):
            with steady_requests(
                lambda: self.assertEqual(second.ask("select count(*) from orders"), "100"), pause_s=0.02
            ):
                for end in ends:
                    grant, session = self.grant(), self.session()
                    session.ask("create temp table scratch (); begin; select count(*) from orders")
                    session.send("select pg_sleep(600)")
                    end(grant)
                    self.ended(session)
                    self.assertEqual(self.proxy.psql("read", "select 1", person="dev2").stderr, "")
            output = self.cluster.lapse("oncall", "revoke", own, "--reason", "over").stdout
            self.assertIn("Supervised: each connection through the PostgreSQL proxy", output)
            self.assertEqual(self.backends(), [])

    def test_each_connection_is_one_use_of_its_grant(self):
        grant = self.grant()
        # This is the second connection, because session() first makes a test connection.
        self.assertEqual(self.session().ask("select 1"), "1")
        self.revoke(grant)
        used = eventually(
            "both uses are recorded",
            lambda: (n := self.cluster.grants("auditor", "Get", grant_id=grant).grant.times_used) >= 2 and n,
        )
        self.assertEqual(used, 2)

    def test_the_last_use_of_a_grant_allows_one_connection_until_it_is_revoked_or_closed(self):
        grant, session = self.grant(max_uses=2), self.session()  # session() first makes a test connection.
        self.assertIn("USED_UP", self.proxy.psql("read", "select 1").stderr)
        self.assertEqual(session.ask("select count(*) from orders"), "100")
        self.revoke(grant)
        self.assertNotIn(session.pid, self.backends())
        grant = self.grant(max_uses=1)
        eventually("the only use succeeds", lambda: self.proxy.psql("read", "select 1").returncode == 0)
        eventually(
            "the grant is exhausted",
            lambda: self.cluster.grants("auditor", "Get", grant_id=grant).grant.state == messages("grant").EXHAUSTED,
        )

    def test_every_other_end_of_a_grant_terminates_psql(self):
        ends = {
            "COMPLETED": lambda grant: self.cluster.grants("dev1", "Complete", grant_id=grant),
            "EXPIRED": lambda grant: None,
            "LOCKED": lambda grant: self.cluster.lapse(
                "operator", "lock", "subject", principal("dev1"), "--reason", "stolen laptop"
            ),
        }
        for why, end in ends.items():
            with self.subTest(why):
                grant = self.grant(duration_ms=6000 if why == "EXPIRED" else 600_000)
                session = self.session()
                end(grant)
                self.ended(session)
                self.assert_told(session, why)
        self.cluster.lapse("operator", "unlock", f"subject:{principal('dev1')}")

    def test_a_session_outlasts_the_removal_of_its_ca(self):
        ca_file = self.cluster.pki.files("dev1")[2]
        trusted, old = ca_file.read_text(), self.cluster.dir / "old-ca"
        self.addCleanup(ca_file.write_text, trusted)
        run(LAPSE, "pki", "init", "--dir", old, "--domain", DOMAIN)
        run(LAPSE, "pki", "issue", "user/dev1", "--dir", old)
        for source, target in zip(("dev1.pem", "dev1.key"), self.cluster.pki.files("former")):
            shutil.copy(old / source, target)
        self.grant()

        def is_admitted():
            return self.proxy.psql("read", "select 1", person="former").returncode == 0

        ca_file.write_text(trusted + (old / "ca.pem").read_text())
        eventually("the proxy trusts the old CA", is_admitted)
        as_former = types.SimpleNamespace(conninfo=functools.partial(self.proxy.conninfo, person="former"))
        session = self.enterContext(Session(as_former, "read", "orders"))
        self.assertEqual(session.ask("select 1"), "1")
        ca_file.write_text(trusted)
        eventually("the proxy no longer trusts the old CA", lambda: not is_admitted())
        self.assertEqual(session.ask("select 1 from pg_sleep(2)"), "1")

    def test_a_revoked_certificate_loses_its_session_and_stays_rejected_with_an_older_ca_file(self):
        pki = self.cluster.pki
        ca_file = pki.files("dev1")[2]
        older = ca_file.read_text()
        pki.issue("stolen", "user/dev1")
        self.grant()
        bystander = self.session()
        as_thief = types.SimpleNamespace(conninfo=functools.partial(self.proxy.conninfo, person="stolen"))
        thief = self.enterContext(Session(as_thief, "read", "orders"))
        self.assertEqual(thief.ask("select 1"), "1")
        run(LAPSE, "pki", "revoke", "--dir", pki.dir, pki.files("stolen")[0])
        self.ended(thief)
        self.assert_told(thief, "your certificate was revoked")
        ca_file.write_text(older)
        eventually("the proxy has loaded the older file", lambda: "the CA file lacks revocations" in self.proxy.log())
        self.assertNotEqual(self.proxy.psql("read", "select 1", person="stolen").returncode, 0)
        self.assertEqual(self.proxy.psql("read", "select 1").returncode, 0)
        self.assertEqual(bystander.ask("select 1"), "1")

    def test_G5_running_update_is_rolled_back_even_if_the_proxy_is_killed(self):
        for kill in (False, True):
            with self.subTest(kill=kill):
                grant = self.grant("write")
                session = self.session("write")
                session.send("update orders set state = 'gone' || pg_sleep(0.1)")
                eventually(
                    "the statement is running",
                    lambda: self.server.sql(f"select state from pg_stat_activity where pid = {session.pid}")
                    == "active",
                )
                if kill:
                    self.proxy.stop(signal.SIGKILL)
                    self.ended(session)
                    self.proxy.launch()
                    self.revoked(grant)
                    self.wait_enforced(grant)
                else:
                    self.revoke(grant)
                    self.assertNotIn(session.pid, self.backends())
                self.assertEqual(self.server.sql("select count(*) from orders where state <> 'new'"), "0")

    def test_G5_sessions_of_a_frozen_proxy_are_terminated_when_its_lease_expires(self):
        grant = self.grant("write")
        session = self.session("write")
        session.send("update orders set state = 'gone' || pg_sleep(1)")
        eventually(
            "the statement is running",
            lambda: self.server.sql(f"select state from pg_stat_activity where pid = {session.pid}") == "active",
        )
        self.proxy.send(signal.SIGSTOP)
        try:
            # The revocation does not report success, because the paused proxy cannot confirm and its watchdog might be
            # paused too.
            self.cluster.lapse("oncall", "revoke", grant, "--reason", "laptop stolen", code=7)
            self.ended(session)
        finally:
            self.proxy.send(signal.SIGCONT)
        self.wait_enforced(grant)
        self.assertEqual(self.server.sql("select count(*) from orders where state <> 'new'"), "0")

    def test_no_session_is_admitted_while_the_watchdog_is_frozen(self):
        self.grant()
        self.session()
        watchdog = int(
            pathlib.Path(f"/proc/{self.proxy.process.pid}/task/{self.proxy.process.pid}/children")
            .read_text()
            .split()[0]
        )
        os.kill(watchdog, signal.SIGSTOP)
        try:
            eventually(
                "the proxy logs that the watchdog is not responding",
                lambda: "the watchdog process that terminates sessions is not responding"
                in self.proxy.psql("read", "select 1").stderr,
            )
        finally:
            os.kill(watchdog, signal.SIGCONT)
        self.session()

    def test_G5_sessions_of_a_stopped_server_count_as_terminated(self):
        grant = self.grant()
        session = self.session()
        self.server.stop()
        try:
            self.revoke(grant)
        finally:
            self.server.start()
        self.assert_told(session, "terminating connection due to administrator command")
        self.grant()
        self.session()

    def test_no_server_process_survives_a_storm_of_logins_during_a_revocation(self):
        grant = self.grant()
        self.session()
        storm = []

        def some_are_in():
            # On a busy machine some logins time out. New clients replace them.
            storm[:] = [client for client in storm if client.poll() is None]
            storm.extend(
                subprocess.Popen(
                    ["psql", "-XAtq", self.proxy.conninfo("read"), "-c", "select pg_sleep(600)"],
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,
                )
                for _ in range(40 - len(storm))
            )
            return len(self.backends()) > 5

        eventually("some clients have connected", some_are_in)
        enforced, output = self.revoked(grant)
        # A busy server may exceed the proxy's timeout of two seconds. The revocation then does not report success.
        if not enforced:
            self.assertIn("the session was not terminated in time", output)
            eventually("the server has terminated all sessions", lambda: not self.backends())
        self.assertEqual(self.backends(), [])
        for client in storm:
            self.assertNotEqual(client.wait(), 0)

    def test_G6_without_a_majority_sessions_end_within_the_lease_and_begin_again_afterwards(self):
        self.grant()
        session = self.session()
        lost = self.cluster.nodes[1:]
        for node in lost:
            node.pause()
        self.ended(session)
        for node in lost:
            node.resume()
        self.assert_told(
            session, "FATAL:  terminating connection because the proxy has lost contact with the Lapse cluster (STALE)"
        )
        self.session()

    def test_token_serves_as_the_password_without_a_certificate(self):
        grant = self.grant()
        token = self.cluster.lapse("dev1", "token", grant).stdout.strip()
        conninfo = f"host=127.0.0.1 port={self.proxy.port} user=read dbname=orders sslmode=require"

        def ask(password):
            return subprocess.run(
                ["psql", "-XAtq", conninfo, "-c", "select current_user"],
                capture_output=True,
                text=True,
                env={**os.environ, "PGPASSWORD": password, "PGSSLCERT": "/none"},
            )

        eventually("the proxy has received the token", lambda: ask(token).stdout == "orders_read\n")
        denied = ask(token[:-1] + "x")
        self.assertEqual((denied.returncode, denied.stdout), (2, ""), denied.stderr)

    def test_G5_the_session_of_a_token_continues_under_its_extension_until_that_is_revoked(self):
        conninfo = f"host=127.0.0.1 port={self.proxy.port} user=read dbname=orders sslmode=require"
        session = Session.__new__(Session)
        for duration_ms in 2000, 8000, 32_000:  # On a busy machine, the grant can expire before it is used.
            with contextlib.suppress(grpc.RpcError, AssertionError):
                grant = self.grant(duration_ms=duration_ms)
                token = self.cluster.output("dev1", "token", grant).strip()
                request = dict(extends=grant, duration_ms=600_000, justification="the index is half built")
                extension = self.cluster.grants("dev1", "Request", **request).grant.id
                self.cluster.grants("oncall", "Approve", grant_id=extension)
                self.addCleanup(self.revoked, extension)
                self.revoke(self.grant())  # The proxy has then received the extension.
                session.open("psql", "-XAtq", conninfo, env={**os.environ, "PGPASSWORD": token, "PGSSLCERT": "/none"})
                break
        self.enterContext(session)
        expired = messages("grant").EXPIRED
        eventually(
            "the grant expires", lambda: self.cluster.grants("dev1", "Get", grant_id=grant).grant.state == expired
        )
        self.revoke(self.grant())
        self.assertEqual(session.ask("select current_user"), "orders_read")
        self.assertTrue(*self.revoked(extension))
        self.assertNotIn(session.pid, self.backends())

    def test_rejected_user_gets_the_next_step(self):
        self.grant()
        self.session()
        for user, database, more, reported in (
            ("write", "orders", "", "lapse request --resource db/prod/orders --action write"),
            ("read", "sales", "", 'database "sales" is not configured'),
            ("read", "orders", " replication=database", "the proxy does not support replication connections"),
            ("read", "orders", " options=-cpost_auth_delay=60", "SET it after connecting"),
            ("read", "orders", " options=-S", "may contain only settings"),
            ("read", "orders", " options=-csession_replication_role=replica", "permission denied to set parameter"),
        ):
            with self.subTest(reported):
                done = subprocess.run(
                    ["psql", "-XAtq", self.proxy.conninfo(user, database) + more, "-c", "select 1"],
                    capture_output=True,
                    text=True,
                )
                self.assertNotEqual(done.returncode, 0)
                self.assertIn(reported, done.stderr)
        plain = subprocess.run(
            ["psql", self.proxy.conninfo("read").replace("verify-ca", "disable")], capture_output=True, text=True
        )
        self.assertIn("the proxy requires TLS", plain.stderr)

    def test_other_user_name_selects_the_least_privileged_granted_action(self):
        self.grant("write")
        self.session("write")
        self.assertEqual(self.proxy.psql("dev1", "select current_user").stdout, "orders_write\n")
        self.grant("read")
        eventually(
            "the less privileged role is selected",
            lambda: self.proxy.psql("dev1", "select current_user").stdout == "orders_read\n",
        )

    def check(self):
        return subprocess.run(
            [LAPSE, "proxy", "--check", "--config", self.proxy.args[-1]], capture_output=True, text=True
        )

    def test_settings_of_the_shared_role_do_not_reach_the_next_user(self):
        self.grant()
        session = self.session()
        for setting in (
            "search_path = evil",
            "statement_timeout = 1",
            "idle_session_timeout = 1",
            "default_transaction_read_only = on",
            "local_preload_libraries = 'none'",
            "plpgsql.extra_errors = 'all'",
        ):
            with self.subTest(setting):
                # Leave read-only mode, which an earlier setting may have enabled and which blocks ALTER ROLE.
                session.ask("do $$begin end$$; set default_transaction_read_only = off")
                self.assertEqual(
                    session.ask(
                        f"alter role current_user set {setting}; alter role current_user in database postgres "
                        f"set {setting}"
                    ),
                    "",
                )
                name = setting.split()[0]
                shown = self.proxy.psql("read", f"do $$begin perform pg_sleep(0.01); end$$; show {name}")
                self.assertEqual(
                    (shown.returncode, shown.stdout.strip()),
                    (0, self.server.sql(f"do $$begin end$$; show {name}")),
                    shown.stderr,
                )
                self.assertEqual(self.server.sql("select setconfig from pg_db_role_setting"), "")
        self.assertEqual(self.check().returncode, 0, self.check().stdout)
        session.ask("alter role current_user set work_mem = '64kB'")
        self.assertIn("ALTER ROLE orders_read RESET ALL", self.check().stdout)
        self.proxy.psql("read", "select 1")

    def test_password_set_on_the_shared_role_gives_no_access(self):
        """The server's rules admit the proxy through the socket, and any client with a password through the network."""
        self.server.set_hba("local all all trust\nhost all all 127.0.0.1/32 scram-sha-256\n")
        self.server.reload()
        self.addCleanup(lambda: (self.server.set_hba(TRUST), self.server.reload()))

        def past_the_proxy():
            return subprocess.run(
                ["psql", "-XAtqc", "select current_user", self.server.conninfo("orders_read", host="127.0.0.1")],
                capture_output=True,
                text=True,
                env={**os.environ, "PGPASSWORD": "mine"},
            )

        grant = self.grant()
        self.session().ask("alter role current_user password 'mine'")
        self.assertIn("password authentication failed", past_the_proxy().stderr)
        self.revoke(grant)
        self.assertEqual(self.check().returncode, 0, self.check().stdout)

        self.addCleanup(self.server.sql, "alter role orders_read password null valid until '1970-01-01'")
        self.server.sql("alter role orders_read valid until 'infinity'")
        self.assertEqual(past_the_proxy().stdout, "orders_read\n")
        again = self.grant()
        self.assertEqual(self.session().process.communicate("")[0], "")
        eventually("all sessions are closed", lambda: self.backends() == [])
        self.assertTrue(self.revoked(self.grant("write"))[0], "no session has used this grant")
        further = self.grant()
        self.cluster.grants("dev1", "Complete", grant_id=again)
        locked = self.cluster.lapse(
            "operator", "lock", "subject", principal("dev1"), "--reason", "stolen laptop", code=None
        )
        self.cluster.lapse("operator", "unlock", f"subject:{principal('dev1')}")
        for enforced, reported in ((locked.returncode == 0, locked.stdout + locked.stderr), self.revoked(further)):
            self.assertFalse(enforced, reported)
            self.assertIn("ALTER ROLE orders_read VALID UNTIL '1970-01-01'", reported)
        self.assertEqual(past_the_proxy().stdout, "orders_read\n")
        for of, reported in ((grant, False), (again, True)):
            self.assertEqual(
                "passwords-valid-for=orders_read" in self.cluster.lapse("auditor", "evidence", of, code=None).stdout,
                reported,
            )
        self.assertIn("ALTER ROLE orders_read VALID UNTIL '1970-01-01'", self.check().stdout)
        self.proxy.send(signal.SIGHUP)
        eventually(
            "the running proxy also logs the remedy", lambda: "ALTER ROLE orders_read VALID UNTIL" in self.proxy.log()
        )
        passwords = self.cluster.dir / "passwords"
        passwords.write_text("*:*:*:orders_read:mine\n")
        passwords.chmod(0o600)
        self.server.set_hba("local all orders_read scram-sha-256\nlocal all all trust\n")
        self.server.reload()
        self.addCleanup(self.proxy.write, "proxy", {})
        self.proxy.write("proxy", {"password-file": passwords})
        eventually(
            "the proxy logs the password login",
            lambda: "logs in as orders_read with a password, which any user of that role can change"
            in self.check().stdout,
        )
        self.server.set_hba(TRUST)
        self.server.reload()
        with self.server.session("orders_read"):
            self.server.sql("alter role orders_read valid until '1970-01-01'")
            self.wait_enforced(further)
            self.assertEqual(self.backends(), [])

    def test_persistent_objects_and_members_of_a_role_are_reported(self):
        self.server.sql(
            "grant orders_write to other; grant create on schema public to orders_read; "
            "grant all on orders to orders_write"
        )
        self.addCleanup(
            self.server.sql,
            "drop table if exists mine; revoke create on schema public from orders_read; "
            "revoke all on orders from orders_write; grant select, update on orders to orders_write",
        )
        self.server.psql("orders_read", "create table mine as select 1 id")
        reported = self.check()
        self.assertEqual(reported.returncode, 1)
        for text in (
            "other can become orders_write without the proxy: REVOKE orders_write FROM other",
            "objects created as orders_read remain after the grant expires, in schema public",
            "objects created as orders_read still exist: table public.mine",
            "orders_write can create triggers, which outlast the grant and run for every writer, on public.orders: "
            "REVOKE TRIGGER",
        ):
            self.assertIn(text, reported.stdout)
        self.server.sql("revoke orders_write from other")
        self.assertEqual(self.check().returncode, 0)

    def test_database_and_client_settings_apply(self):
        """The settings apply as they do without the proxy, and do not affect the proxy's own queries."""
        self.grant()
        self.session()
        of_database = {
            "search_path": "shop, public",
            "statement_timeout": "7s",
            "lock_timeout": "500ms",
            "idle_session_timeout": "1min",
            "client_connection_check_interval": "3s",
        }
        self.addCleanup(self.server.sql, "alter database postgres reset all")
        for name, value in of_database.items():
            self.server.sql(f"alter database postgres set {name} = {value if name == 'search_path' else repr(value)}")
        for name, value in of_database.items():
            self.assertEqual(self.proxy.psql("read", f"show {name}").stdout.strip(), value)
        own = {"options": "-c search_path=mine,\\\\ yours --statement-timeout=3s", "application_name": "orders desk"}
        conninfo = self.proxy.conninfo("read") + "".join(f" {name}='{value}'" for name, value in own.items())
        reported = subprocess.run(
            [
                "psql",
                "-XAtq",
                conninfo,
                "-c",
                "show search_path",
                "-c",
                "show statement_timeout",
                "-c",
                "show application_name",
                "-c",
                "show timezone",
            ],
            capture_output=True,
            text=True,
            env={**os.environ, "PGTZ": "Asia/Tokyo"},
        )
        self.assertRegex(
            reported.stdout, r"^mine, yours\n3s\nlapse:\w{26}:orders desk:\w{16}\nAsia/Tokyo\n$", reported.stderr
        )

    def test_real_clients_work_through_the_proxy(self):
        """Covers COPY in both directions, a dump, prepared and pipelined statements, and results that far exceed the
        proxy's memory limit."""
        self.grant("read", "write")
        session = self.session("write")
        denial = self.server.psql("orders_write", "create temp table t (id int); copy t from program 'true'").stderr
        self.assertIn("pg_execute_server_program", denial)
        self.assertEqual(session.ask("create temp table t (id int); copy t from program 'true'"), denial.strip())
        rows = self.cluster.dir / "rows"
        rows.write_text("".join(f"{n}\n" for n in range(50_000)))
        self.assertEqual(session.ask(f"\\copy t from '{rows}'\nselect count(*), sum(id) from t"), "50000|1249975000")
        dump = subprocess.run(
            ["pg_dump", "--data-only", "--table", "orders", self.proxy.conninfo("read")], capture_output=True, text=True
        )
        self.assertEqual((dump.returncode, dump.stdout.count("new")), (0, 100), dump.stderr)
        script = self.cluster.dir / "script.sql"
        script.write_text("\\startpipeline\nselect 1;\nselect count(*) from orders;\nselect 2;\n\\endpipeline\n")
        bench = subprocess.run(
            ["pgbench", "-n", "-M", "prepared", "-c", "4", "-t", "50", "-f", script, self.proxy.conninfo("read")],
            capture_output=True,
            text=True,
        )
        self.assertIn("number of failed transactions: 0", bench.stdout, bench.stderr)
        big = subprocess.run(
            f"psql -XAtq '{self.proxy.conninfo('read')}' -v FETCH_COUNT=1000 -c \"copy (select repeat('x', 1000) from "
            'generate_series(1, 200000)) to stdout" | wc -c',
            shell=True,
            capture_output=True,
            text=True,
        )
        self.assertEqual(int(big.stdout), 200_200_000, big.stderr)
        peak_kb = int(
            re.search(r"VmHWM:\s+(\d+)", pathlib.Path(f"/proc/{self.proxy.process.pid}/status").read_text())[1]
        )
        print(f"proxy: {peak_kb // 1024} MiB at most")

    def test_remote_server_is_reached_with_certificates(self):
        """PostgreSQL requires TLS and authenticates the proxy by its certificate alone."""
        self.server.enable_tls(self.cluster.pki)
        self.server.set_hba(
            TRUST.replace("host all all 127.0.0.1/32 trust", "hostssl all all 127.0.0.1/32 trust clientcert=verify-ca")
        )
        self.server.reload()
        certificate, key, ca_file = self.cluster.pki.files("proxy1")
        there = {"server": f"localhost:{self.server.port}", "certificate": certificate, "key": key, "ca-file": ca_file}
        self.proxy.stop()
        near, self.__class__.proxy = self.proxy, Proxy(self, "remote", **there).start()
        try:
            grant = self.grant()
            session = self.session()
            self.assertEqual(session.ask("select ssl from pg_stat_ssl where pid = pg_backend_pid()"), "t")
            self.assertEqual(
                session.ask("select sum(length(repeat('x', 1000))) from generate_series(1, 1000)"), "1000000"
            )
            big = self.proxy.psql("read", "select repeat('x', 1000) from generate_series(1, 20000)").stdout
            self.assertEqual(len(big), 20_020_000)
            self.revoke(grant)
            self.assertNotIn(session.pid, self.backends())
        finally:
            self.proxy.stop(signal.SIGINT)
            self.__class__.proxy = near.start()

    def assert_verified(self, session):
        """Verifies the session's statements offline, and checks that a modified or removed statement is detected."""
        keys, export, changed = (self.cluster.dir / name for name in ("keys.json", "export.jsonl", "changed.jsonl"))
        keys.write_text(self.cluster.audit_keys())
        export.write_text(self.cluster.lapse("auditor", "audit", "export").stdout)
        verify = lambda file, code: self.cluster.lapse(
            "auditor", "audit", "verify", export, "--keys", keys, "--statements", file, code=code
        )
        self.assertIn("verified as unmodified", verify(self.proxy.statements, None).stdout)
        text = self.proxy.statements.read_text()
        for other in (
            text.replace("find me", "find ME"),
            "".join(line for line in text.splitlines(True) if "find me" not in line),
        ):
            changed.write_text(other)
            self.assertIn(
                f"the statement log of session {session} does not match its audit record", verify(changed, 11).stderr
            )

    def test_each_statement_is_logged_and_the_audit_record_has_the_digest(self):
        grant = self.grant()
        session = self.session()
        session.ask("select 'find me'")
        session.ask("alter role current_user password 'secret'\n'secret'")
        session.ask("do $$begin execute 'alter role current_user password ''secret'' '; end$$")
        session.ask("select length('host=billing password=secret'), length('postgresql://a:secret@billing')")
        session.ask("select 1/0")
        self.revoke(grant)
        lines = [json.loads(line) for line in self.proxy.statements.read_text().splitlines()]
        own = [line for line in lines if line["backend"] == session.pid]
        self.assertEqual({line["grant"] for line in own}, {grant})
        self.assertEqual(
            [line.get("result", line.get("error")) for line in own][1:],
            ["SELECT 1", "ALTER ROLE", "DO", "SELECT 1", "22012"],
        )
        self.assertNotIn("secret", str(own))
        evidence = self.cluster.lapse("auditor", "evidence", grant, code=None).stdout
        self.assertRegex(evidence, f"session={own[0]['session']} statements={len(own)} sha256=")
        self.assert_verified(own[0]["session"])

    def test_a_reload_and_a_soft_stop_leave_sessions_alone(self):
        grant = self.grant()
        session = self.session()
        self.proxy.send(signal.SIGHUP)
        eventually("the proxy has reloaded its configuration", lambda: "configuration reloaded" in self.proxy.log())
        self.assertEqual(session.ask("select 1"), "1")
        self.proxy.send(signal.SIGTERM)
        eventually("new connections are refused", lambda: "refused" in self.proxy.psql("read", "select 1").stderr)
        successor = Proxy(self, "successor", self.proxy.port).start()
        self.addCleanup(successor.stop, signal.SIGINT)
        self.session()
        self.assertEqual(session.ask("select 2"), "2")
        session.process.stdin.write("\\q\n")
        self.assertEqual(self.proxy.process.wait(), 0)
        successor.stop(signal.SIGINT)
        self.proxy.start()
        self.session()
        self.revoke(grant)
