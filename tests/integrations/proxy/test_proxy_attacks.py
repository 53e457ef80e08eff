"""Tests `lapse proxy` against attacks and faults: a user with a read grant who tries to keep a session, hide statements
or block other users; unauthenticated connections; and failures on the host."""

import json
import os
import signal
import socket
import struct
import subprocess

from tests.integrations.proxy.database_proxy import RESOURCE, Proxy, ProxyCase, Raw
from tests.support.harness import WAIT_TIMEOUT_S, eventually, principal


class AttackTest(ProxyCase):
    def raw(self, **more):
        eventually("the proxy admits the session", lambda: self.proxy.psql("read", "select 1").returncode == 0)
        client = Raw(self.proxy, **more)
        self.addCleanup(client.close)
        return client

    def test_startup_packet_cannot_inject_options(self):
        self.grant()
        self.session()
        for blank in "\v\f\r":
            done = subprocess.run(
                ["psql", "-XAtq", self.proxy.conninfo("read"), "-c", "show default_transaction_read_only"],
                capture_output=True,
                text=True,
                env={**os.environ, "PGTZ": f"UTC{blank}-cdefault_transaction_read_only=on"},
            )
            self.assertIn('invalid value for parameter "TimeZone"', done.stderr)

    def test_G8_debugging_settings_add_nothing_to_the_log_of_the_proxy(self):
        self.grant()
        client = self.raw(options="-c client_min_messages=debug5 -c debug_print_plan=on")
        client.send((b"Q", b"select 1\0"))
        self.assertIn(b"DEBUG", client.read()[1])
        eventually("the session is logged", lambda: f"backend={client.pid}" in self.proxy.log())
        self.assertNotRegex(self.proxy.log(), "DEBUG:|LOG:")

    def test_statement_name_cannot_hide_its_sql(self):
        self.grant()
        client = self.raw()
        client.send((b"P", b"a" * 9000 + b"\0select 'hidden'\0\0\0"), (b"S", b""))
        self.assertIn(b"cannot be recorded in the statement log", client.read()[1])
        self.assertIsNone(client.read())

    def lines_of(self, client):
        pid = struct.unpack("!I", client.key[:4])[0]
        return [
            line for line in map(json.loads, self.proxy.statements.read_text().splitlines()) if line["backend"] == pid
        ]

    def test_sql_outside_the_statement_string_is_logged_or_marked_as_missing(self):
        """The SQL is sent as a parameter value, in a COPY, as a function argument, in a named statement that is never
        executed, and as a setting."""
        update = b"update orders set state = 'hidden' where id = 3"
        value = struct.pack("!HHI", 0, 1, len(update)) + update + struct.pack("!H", 0)
        self.addCleanup(self.proxy.write, "proxy", {})
        for kept in ("no", "yes"):
            self.proxy.write("proxy", {"statement-values": kept})
            self.proxy.send(signal.SIGHUP)
            eventually(
                "the proxy has reloaded its configuration",
                lambda: self.proxy.log().count("configuration reloaded") >= 1 + (kept == "yes"),
            )
            grant = self.grant()
            client = self.raw(options="-c a.b=" + update.decode().replace(" ", "\\ "))
            client.ask(
                (b"P", b"\0select set_config('a.b', $1, false)\0\0\0"),
                (b"B", b"\0\0" + value),
                (b"E", b"\0" * 5),
                (b"S", b""),
            )
            client.ask(
                (b"Q", b"create temp table t (a text); copy t from stdin\0"), (b"d", update + b"\n"), (b"c", b"")
            )
            client.ask((b"F", struct.pack("!I", 1257) + value))  # 1257 is the OID of textlen().
            client.ask((b"P", b"named\0" + update + b"\0\0\0"), (b"S", b""))
            self.revoke(grant)
            begun, bound, copied, called, prepared = self.lines_of(client)
            self.assertEqual((begun["statement"], prepared["statement"]), ("a.b=" + update.decode(), update.decode()))
            self.assertEqual(
                copied["data"] if kept == "yes" else copied["missing"],
                update.decode() + "\n" if kept == "yes" else ["data"],
            )
            for line in (bound, called):
                self.assertEqual(
                    line["values"] if kept == "yes" else line["missing"],
                    [update.decode()] if kept == "yes" else ["values"],
                )
            evidence = self.cluster.lapse("auditor", "evidence", grant, code=None).stdout
            self.assertEqual(" incomplete: 2 without values, 1 without data" in evidence, kept == "no", evidence)
            self.assertIn("The evidence is complete" if kept == "yes" else "The evidence is not complete", evidence)

        # A connection string is redacted as a value too, and the line shows the omission.
        self.grant()
        client, conninfo = self.raw(), b"host=billing password=secret"
        value = struct.pack("!HHI", 0, 1, len(conninfo)) + conninfo + struct.pack("!H", 0)
        client.ask((b"P", b"\0select $1::text\0\0\0"), (b"B", b"\0\0" + value), (b"E", b"\0" * 5), (b"S", b""))
        line = eventually("the statement is logged", lambda: self.lines_of(client))[-1]
        self.assertEqual((line["values"], line["missing"]), (["host=billing password=..."], ["values"]))

    def test_user_of_another_users_token_is_identified(self):
        requested = self.cluster.grants(
            "dev2",
            "Request",
            subject=principal("dev1"),
            resource=RESOURCE,
            actions=["read"],
            justification="x",
            duration_ms=600_000,
        )
        grant = self.cluster.grants("oncall", "Approve", grant_id=requested.grant.id, comment="go").grant.id
        stolen = {
            **os.environ,
            "PGPASSWORD": self.cluster.lapse("dev2", "token", grant).stdout.strip(),
            "PGSSLCERT": "/none",
        }
        conninfo = f"host=127.0.0.1 port={self.proxy.port} user=read dbname=orders sslmode=require"
        eventually(
            "dev2 can connect",
            lambda: subprocess.run(
                ["psql", "-XAtqc", "select 'by dev2'", conninfo], capture_output=True, text=True, env=stolen
            ).returncode
            == 0,
        )
        # 20 is the limit person-connections-max.
        working = [
            subprocess.Popen(
                ["psql", "-XAtqc", "select pg_sleep(600)", conninfo],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.PIPE,
                text=True,
                env=stolen,
            )
            for _ in range(20)
        ]
        eventually(
            "dev2 has reached the connection limit",
            lambda: self.server.sql(
                "select count(*) from pg_stat_activity where usename = 'orders_read' and query = 'select pg_sleep(600)'"
            )
            == "20",
        )
        self.assertEqual(self.proxy.psql("read", "select 'by dev1'").stdout, "by dev1\n")
        self.cluster.lapse("operator", "lock", "subject", principal("dev2"), "--reason", "stolen laptop")
        self.assertEqual(self.backends(), [])
        for client in working:
            self.assertIn("LOCKED", client.communicate()[1])
        self.cluster.lapse("operator", "unlock", f"subject:{principal('dev2')}")
        self.revoke(grant)
        line = next(
            line
            for line in map(json.loads, self.proxy.statements.read_text().splitlines())
            if "by dev2" in line["statement"]
        )
        self.assertEqual((line["subject"], line["requester"]), (principal("dev1"), principal("dev2")))
        evidence = self.cluster.lapse("auditor", "evidence", grant, code=None).stdout
        self.assertIn(f"{principal('dev2')} obtained the bearer token", evidence)
        self.assertIn(f"using a token that {principal('dev2')} may hold", evidence)
        self.assertIn(f"Locked: subject:{principal('dev2')}", evidence)

    def test_incomplete_message_is_not_executed(self):
        """Four more bytes would complete the statement, which would then run without having been logged in full."""
        self.grant("write")
        self.session("write")
        client = Raw(self.proxy, "write")
        update = b"\0do $$begin update orders set state = 'hidden' where id = 7; commit; end$$\0\0\0"
        client.send((b"P", update), (b"B", b"\0" * 8))
        client.socket.sendall(b"E" + struct.pack("!I", 9) + b"\0")
        client.close()
        eventually("the backend process has exited", lambda: len(self.backends()) == 1)
        self.assertEqual(self.server.sql("select state from orders where id = 7"), "new")

    def test_long_pipeline_is_tracked(self):
        self.grant()
        client = self.raw()
        one = [
            (b"P", f"\0select {n}\0\0\0".encode())
            if n % 3 == 0
            else (b"B", b"\0" * 8)
            if n % 3 == 1
            else (b"E", b"\0" * 5)
            for n in range(9_000)
        ]
        client.send(*one, (b"S", b""))
        done = 0
        while (kind := client.read()[0]) != b"Z":
            done += kind == b"C"
        self.assertEqual(done, 3_000)

    def test_G5_flood_of_cancel_requests_does_not_delay_a_revocation(self):
        grant = self.grant()
        client, session = self.raw(), self.session()
        os.kill(self.watchdog(), signal.SIGSTOP)
        for _ in range(2000):
            client.cancel(self.proxy.port)
        os.kill(self.watchdog(), signal.SIGCONT)
        self.revoke(grant)
        self.assertNotIn(session.pid, self.backends())

    def test_G5_session_that_exhausts_the_lock_table_is_terminated(self):
        """While the lock table is full, new logins fail, and existing sessions cannot reload a role that has
        changed."""
        grant = self.grant()
        session, other = self.session(), self.session()
        fill = "select count(pg_advisory_lock(n)) from generate_series({0}, {0} + 1000000) n"
        session.ask("set client_connection_check_interval = 0; begin; alter role current_user password null")
        other.ask(fill.format(0))
        session.ask("commit")
        other.ask(fill.format(2_000_000))
        session.send("select pg_sleep(600)")
        self.assertIn("out of shared memory", self.server.psql("other", "select 1").stderr)
        self.revoke(grant)
        self.assertEqual(self.backends(), [])

    def test_database_maintenance_is_not_blocked(self):
        """Each maintenance command needs an exclusive lock on a system catalog. If it had to wait, all logins would
        queue behind it."""
        self.grant()
        session = self.session()
        for sql in ("vacuum full pg_authid", "reindex table pg_auth_members", "vacuum full pg_database"):
            self.server.sql(sql)
        # The index build waits for every transaction that holds a snapshot.
        with self.server.session("postgres") as builder:
            builder.ask(f"set lock_timeout = '{WAIT_TIMEOUT_S} s'; create table indexed (n int)")
            self.assertEqual(builder.ask("create index concurrently on indexed (n); drop table indexed"), "")
        self.assertEqual(session.ask("select 1"), "1")
        eventually(
            "the watchdog holds its locks without blocking VACUUM",
            lambda: self.server.sql(
                "select bool_and(backend_xmin is null) from pg_stat_activity where application_name like 'lapse "
                "proxy: watchdog %' and state = 'idle in transaction'"
            )
            == "t",
        )

    def test_G5_a_new_role_requires_a_restart_and_its_sessions_are_terminated(self):
        """Another proxy's scan would miss a session under a role that this proxy has not registered."""
        self.server.sql("create role \"orders-Report\" login valid until '1970-01-01'")
        self.addCleanup(self.server.sql, 'drop role "orders-Report"')
        self.proxy.write("proxy", {"role.report": "orders-Report"})
        self.proxy.send(signal.SIGHUP)
        eventually(
            "the proxy logs that the new role requires a restart",
            lambda: "database orders.role" in self.proxy.log().partition("take effect only after a restart")[2],
        )
        grant = self.grant("report")
        self.assertNotIn("orders-Report", self.proxy.psql("report", "select current_user").stdout)
        self.assertEqual(self.proxy.stop(signal.SIGINT), 0)
        self.proxy.start()
        session = self.session("report")
        self.assertEqual(session.ask("select current_user"), "orders-Report")
        self.revoke(grant)
        self.assertNotIn(session.pid, self.server.backends("orders-Report"))

    def log_in_at_once(self, *users):
        """Logs in concurrently, and returns whether each login succeeded."""
        clients = [
            subprocess.Popen(
                ["psql", "-XAtqc", "select 1", self.proxy.conninfo(user)],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
            )
            for user in users
        ]
        eventually("all clients have exited", lambda: all(client.poll() is not None for client in clients))
        return [client.wait() == 0 for client in clients]

    def test_login_succeeds_when_another_login_has_reset_the_role_settings(self):
        self.grant()
        session = self.session()
        for _ in range(6):
            session.ask("alter role current_user set work_mem = '1MB'")
            self.assertEqual(self.log_in_at_once(*8 * ["read"]), 8 * [True])

    def test_open_transaction_blocks_no_other_login(self):
        """An open transaction could block another login in two ways: it locks the role's settings, or a role setting
        makes the next session wait for the transaction."""
        self.grant("read", "write")
        self.session()
        waits = (
            "set default_transaction_isolation = serializable; {0} set default_transaction_read_only = on; "
            "{0} set default_transaction_deferrable = on"
        )
        for begin in (
            "begin; alter role current_user set work_mem = '2MB'",
            "begin isolation level serializable; select from orders",
        ):
            with self.subTest(begin):
                holder, other = self.session(), self.session()
                other.ask("alter role current_user " + waits.format("alter role current_user"))
                holder.ask(begin)
                self.assertEqual(self.log_in_at_once(*9 * ["read"], "write"), 10 * [True])

    def test_client_that_never_reads_is_terminated_and_does_not_block_the_proxy(self):
        grant = self.grant()
        client = self.raw()
        client.send((b"Q", b"select repeat('x', 1000) from generate_series(1, 1000000)\0"))
        eventually(
            "the server is blocked",
            lambda: self.server.sql(
                "select count(*) from pg_stat_activity where usename = 'orders_read' and wait_event = 'ClientWrite'"
            )
            == "1",
        )
        self.revoke(grant)
        self.assertEqual(self.backends(), [])
        self.assertEqual(self.proxy.stop(signal.SIGINT), 0)
        self.proxy.start()

    def test_full_disk_hides_no_statement(self):
        self.grant()
        self.session()
        full = Proxy(self, "full", statements="/dev/full").launch()
        self.addCleanup(full.stop, signal.SIGINT)
        eventually(
            "the first statement closes the connection",
            lambda: "the proxy cannot write the statement log" in full.psql("read", "select 1").stderr,
        )
        self.assertIn("the proxy rejects new sessions", full.psql("read", "select 1").stderr)

    def test_proxy_exits_and_terminates_its_sessions_when_its_watchdog_dies(self):
        self.grant()
        session = self.session()
        os.kill(self.watchdog(), signal.SIGKILL)
        self.assertEqual(self.proxy.process.wait(), 1, self.proxy.log()[-3000:])
        self.ended(session)
        self.proxy.start()
        self.session()

    def test_aborted_unauthenticated_connections_do_not_stop_the_proxy(self):
        """The connection is already reset when the proxy responds to the first packet, and more bytes follow that
        packet in place of a TLS handshake."""
        for _ in range(300):
            with socket.create_connection(("127.0.0.1", self.proxy.port)) as client_socket:
                client_socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                client_socket.sendall(struct.pack("!II", 8, 80877103) + b"no TLS")
        self.assertIn("no access", self.proxy.psql("read", "select 1").stderr)

    def test_unauthenticated_connections_do_not_block_other_clients(self):
        self.grant()
        self.session()
        client_sockets = [socket.create_connection(("127.0.0.1", self.proxy.port)) for _ in range(300)]
        for n, client_socket in enumerate(client_sockets):
            self.addCleanup(client_socket.close)
            if n % 2 == 0:
                client_socket.sendall(struct.pack("!II", 8, 80877104 if n % 4 == 0 else 80877103))
        self.assertEqual(self.proxy.psql("read", "select 1").stdout, "1\n")
