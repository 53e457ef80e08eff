"""Tests `lapse proxy` while users and administrators lock the system catalogs."""

import contextlib
import os
import pathlib
import signal

import pytest

from tests.integrations.common.postgres import TRUST, Postgres, Session, Standby
from tests.integrations.proxy.database_proxy import Proxy, ProxyCase, query
from tests.support.harness import eventually
from tests.support.proxies import fetch

# This many invalidations make every idle backend discard its catalog caches.
DISCARD_CACHES = "do $$begin for i in 1..300 loop create temp table t (a int); drop table t; end loop; end$$"
TERMINATED = "exclusive lock on a system catalog"


class Locks(ProxyCase):
    @staticmethod
    def make_server():
        return Postgres({"max_prepared_transactions": 1}, TRUST + "host replication all 127.0.0.1/32 trust\n")

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.server.sql("CREATE TABLE gate ()")

    def setUp(self):
        self.granted = self.grant()
        self.grant("write", subject="user:dev2")
        self.bystander = self.client("write", "dev2")
        self.admin = self.enterContext(self.server.session("postgres"))

    def tearDown(self):
        self.bystander.ask(query("select from orders"))

    def readiness(self):
        return fetch(self.proxy.metrics_port, "/readyz")

    def wait_for_event(self, pid, event):
        sql = f"select wait_event from pg_stat_get_activity({pid})"
        eventually(f"the backend waits for {event}", lambda: self.admin.ask(sql) == event)

    def lock_as_reader(self, relations):
        """CREATE RULE locks its relation, and then waits for the table `gate` before it checks privileges."""
        self.admin.ask("begin")
        for relation in relations:
            # One long transaction would keep the dead catalog rows of DISCARD_CACHES, and slow down each round further.
            self.assertEqual(self.admin.ask("commit and chain; lock gate"), "")
            reader = self.client()
            reader.ask(query("set client_connection_check_interval = 0"))
            lock = query(f"create rule r as on insert to {relation} do select from gate")
            self.assertIn(TERMINATED, reader.last_error(query(DISCARD_CACHES), lock), relation)
            self.ended(reader)
        self.assertTrue(*self.revoked(self.granted))

    def test_G8_a_reader_that_locks_a_catalog_is_terminated(self):
        self.lock_as_reader(["pg_proc", "pg_database", "pg_statistic", "pg_stat_activity"])

    @pytest.mark.enumeration
    def test_G8_a_reader_that_locks_any_catalog_is_terminated(self):
        tables = self.server.sql("select tablename from pg_tables where schemaname = 'pg_catalog'").split()
        self.lock_as_reader([*tables, "pg_locks", "pg_roles", "pg_prepared_xacts", "pg_stat_replication"])

    def reservation(self):
        """Returns the process ID and the transaction of each watchdog that holds the lock on pg_authid."""
        return self.admin.ask(
            "select pid, virtualtransaction from pg_lock_status() join pg_stat_get_activity(null) using (pid) where "
            "relation = 'pg_authid'::regclass and granted and application_name ^@ 'lapse proxy: watchdog'"
        )

    def test_G8_only_an_administrator_receives_a_reserved_lock(self):
        """The proxy does not terminate the direct session, which stands for a user of another proxy or database."""
        direct, before = self.enterContext(self.server.session("other")), eventually("reserved", self.reservation)
        direct.ask("set statement_timeout = '30s'")  # This only keeps a failing test from hanging.
        for catalog in "pg_authid", "pg_proc":
            self.assertIn("due to user request", direct.ask(f"create rule r as on insert to {catalog} do nothing"))
            self.assertEqual(self.server.sql("select 'logged in'"), "logged in")
        self.assertEqual(self.reservation(), before)
        self.assertTrue(*self.revoked(self.granted))

    def test_G11_a_statement_that_the_proxy_may_not_cancel_receives_the_reserved_lock(self):
        direct, before = self.enterContext(self.server.session("other")), eventually("reserved", self.reservation)
        direct.ask("set statement_timeout = '30s'")  # This only keeps a failing test from hanging.
        self.addCleanup(self.admin.ask, "grant execute on function pg_cancel_backend to public")
        self.admin.ask("revoke execute on function pg_cancel_backend from public")
        self.assertRegex(direct.ask("create rule r as on insert to pg_authid do nothing"), "must be owner|denied")
        eventually("the locks are reserved again", lambda: self.reservation() not in ("", before))
        self.assertTrue(*self.revoked(self.granted))

    def test_G8_a_failed_query_does_not_release_the_reserved_locks(self):
        before, logged = eventually("the locks are reserved", self.reservation), len(self.server.log())

        def has_failed_twice():
            # On a busy machine, the watchdog can refill its caches before the lock is acquired.
            self.assertEqual(
                self.admin.ask(f"{DISCARD_CACHES}; begin; lock pg_statistic; select pg_sleep(2); commit"), ""
            )
            return self.server.log()[logged:].count("pg_blocking_pids") >= 2

        eventually("the watchdog's search for waiters has timed out twice", has_failed_twice)
        self.assertEqual(self.reservation(), before)

    def test_G8_a_concurrent_index_build_finishes_only_after_another_connection_has_the_locks(self):
        self.server.sql("create table indexed (n int); alter table indexed owner to other")
        self.server.sql("grant create on schema public to other")
        builder, before = self.enterContext(self.server.session("other")), eventually("reserved", self.reservation)
        self.addCleanup(self.admin.ask, "alter role lapse_proxy login")
        self.addCleanup(os.kill, self.watchdog(), signal.SIGCONT)

        def pause_with_snapshot():
            os.kill(self.watchdog(), signal.SIGCONT)
            self.client().close()
            os.kill(self.watchdog(), signal.SIGSTOP)
            idle = f"pg_stat_get_activity({before.split('|')[0]}) where state = 'idle in transaction'"
            return self.admin.ask(f"select backend_xmin from {idle}")

        eventually("the watchdog has a snapshot, for which the build must wait", pause_with_snapshot)
        self.admin.ask("alter role lapse_proxy nologin")
        builder.send("create index concurrently on indexed (n)")
        self.wait_for_event(builder.pid, "virtualxid")
        os.kill(self.watchdog(), signal.SIGCONT)
        eventually("the watchdog tries to connect", lambda: '"lapse_proxy" is not permitted' in self.server.log())
        self.assertEqual(self.reservation(), before)
        reader = self.client()
        self.admin.ask("alter role lapse_proxy login")
        self.assertEqual(builder.ask("select 1"), "1")
        self.assertNotIn(self.reservation(), ("", before))
        self.assertTrue(*self.revoked(self.granted))
        self.assertNotIn(reader.pid, self.backends())

    def test_G11_a_direct_session_of_the_same_role_is_spared_and_its_lock_on_a_view_blocks_nothing(self):
        direct, reader = self.enterContext(self.server.session("orders_read")), self.client()
        self.assertEqual(direct.ask("begin; lock pg_settings"), "")
        self.assertIn(TERMINATED, reader.last_error(query("begin; lock pg_settings")))
        self.server.sql("reindex table pg_database")  # The watchdog starts a new transaction.
        self.client()
        self.assertTrue(*self.revoked(self.granted))
        self.assertEqual(self.server.backends("orders_read"), [direct.pid])

    def test_G11_the_locks_of_ordinary_statements_are_spared(self):
        """A NOTIFY holds an exclusive lock on an object of pg_database while its commit waits for a standby."""
        self.admin.ask("alter system set synchronous_standby_names = 'absent'; select pg_reload_conf()")
        self.addCleanup(self.admin.ask, "alter system reset all; select pg_reload_conf()")
        reader = self.client()
        self.admin.ask("checkpoint")  # The checkpointer applies the setting.
        self.bystander.send(query("set synchronous_commit = on; lock orders; update orders set id = id; notify a"))
        self.wait_for_event(self.bystander.pid, "SyncRep")
        self.assertIn(TERMINATED, reader.last_error(query("begin; lock pg_settings")))
        self.bystander.cancel(self.proxy.port)
        self.bystander.ask()

    def test_G11_an_administrator_can_vacuum_the_reserved_catalogs(self):
        self.assertEqual(self.admin.ask("vacuum full pg_class, pg_proc; reindex table pg_type"), "")
        self.admin.ask("create table removed (); drop table removed")
        eventually(
            "VACUUM removes the dead rows",
            lambda: " 0 are dead but not yet removable" in self.admin.ask("vacuum (verbose, truncate off) pg_class"),
        )

    def test_G11_the_recovery_of_a_standby_receives_the_reserved_locks(self):
        """The standby replays the exclusive locks of the primary, such as that for the truncation of a catalog."""
        standby = self.enterContext(Standby(self.server, settings={"max_standby_streaming_delay": -1}))
        proxy = Proxy(self, "standby", server=f"unix:{standby.socket}").start()
        self.addCleanup(proxy.stop, signal.SIGINT)
        eventually("the proxy admits the session", lambda: proxy.psql("read", "").returncode == 0)
        session = self.enterContext(Session(proxy, "read", "orders"))
        observer = self.enterContext(standby.session("postgres"))
        observer.ask("set statement_timeout = '1s'")
        for catalog in "pg_attribute", "pg_authid":
            self.server.sql(f"set synchronous_commit = on; lock {catalog}; update orders set id = id where id = 1")
            replayed = f"select pg_last_wal_replay_lsn() >= '{self.admin.ask('select pg_current_wal_lsn()')}'"
            eventually("the standby has replayed the lock", lambda: observer.ask(replayed) == "t")
        self.assert_snapshot_stalls_no_replay(standby, observer)
        self.assertEqual(session.ask("select count(*) from orders"), "100")
        self.assertTrue(*self.revoked(self.granted))
        self.assertEqual(standby.backends("orders_read"), [])

    def assert_snapshot_stalls_no_replay(self, standby, observer):
        """Makes the replay wait for the watchdog's transaction, which it would do forever on this standby. The
        watchdog's backend is frozen while it has a snapshot. Its role cannot read the wait events."""
        self.admin.ask("revoke pg_read_all_stats from lapse_proxy")
        self.addCleanup(self.admin.ask, "grant pg_read_all_stats to lapse_proxy")
        watchdog = "from pg_stat_activity where application_name ^@ 'lapse proxy: watchdog'"

        def freeze_with_snapshot():
            for pid in map(int, observer.ask(f"select pid {watchdog} and backend_xmin is not null").split()):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGSTOP)
                    if observer.ask(f"select backend_xmin {watchdog} and pid = {pid}"):
                        return pid
                    os.kill(pid, signal.SIGCONT)
            return None

        pid = eventually("the watchdog's backend has a snapshot", freeze_with_snapshot, pause_s=0.001)
        try:
            self.admin.ask(
                "set synchronous_commit = on; update orders set id = id; vacuum orders; update orders set id = id"
            )
            waits = "select wait_event from pg_stat_activity where backend_type = 'startup'"
            eventually("the replay waits", lambda: observer.ask(waits) == "RecoveryConflictSnapshot")
        finally:
            os.kill(pid, signal.SIGCONT)
        replayed = f"select pg_last_wal_replay_lsn() >= '{self.admin.ask('select pg_current_wal_flush_lsn()')}'"
        eventually("the replay continues", lambda: observer.ask(replayed) == "t")

    def test_the_watchdog_reserves_its_locks_without_jit_compilation(self):
        pid = self.admin.ask("select pid from pg_stat_activity where application_name ^@ 'lapse proxy: watchdog'")
        self.assertFalse("llvmjit" in pathlib.Path(f"/proc/{int(pid)}/maps").read_text())

    def test_a_blocked_watchdog_makes_the_proxy_unready(self):
        eventually("the proxy is ready", lambda: self.readiness()[0] == 200)
        self.assertEqual(self.admin.ask("begin; lock pg_proc"), "")
        eventually("the proxy is not ready", lambda: "locked a system catalog" in str(self.readiness()))
        self.assertEqual(self.readiness()[0], 503)
        self.assertIn("locked a system catalog", self.proxy.psql("read", "select 1").stderr)
        self.assertEqual(self.admin.ask("commit"), "")
        eventually("the proxy is ready again", lambda: self.readiness()[0] == 200)

    def test_G5_a_lock_that_blocks_only_the_verification_makes_the_proxy_unready(self):
        readers = [self.client() for _ in range(3)]
        self.admin.ask("set allow_system_table_mods = on")  # LOCK would also lock the tables that the view reads.
        self.assertEqual(self.admin.ask("begin; alter view pg_prepared_xacts set (security_barrier)"), "")
        self.cluster.lapse("oncall", "revoke", self.granted, "--reason", "incident", "--until", "committed")
        eventually("the proxy is not ready", lambda: "locked a system catalog" in str(self.readiness()))
        for reader in readers:
            self.ended(reader)
        self.assertFalse(self.is_enforced(self.granted))
        self.assertEqual(self.admin.ask("rollback"), "")
        self.wait_enforced(self.granted)
        eventually("the proxy is ready again", lambda: self.readiness()[0] == 200)

    def test_G5_closing_the_connection_stops_a_statement_but_is_not_evidence(self):
        reader = self.client()
        reader.send(query("select pg_sleep(600)"))
        self.wait_for_event(reader.pid, "PgSleep")
        os.kill(self.watchdog(), signal.SIGSTOP)
        try:
            self.cluster.lapse("oncall", "revoke", self.granted, "--reason", "incident", "--until", "committed")
            self.ended(reader)
            self.assertFalse(self.is_enforced(self.granted))
        finally:
            os.kill(self.watchdog(), signal.SIGCONT)
        self.wait_enforced(self.granted)
