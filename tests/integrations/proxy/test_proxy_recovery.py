"""Tests that routine operations around `lapse proxy` end in evidence, and that nothing else counts as evidence: several
proxies on one database, a recreated container, a switchover and a restarted standby."""

import contextlib
import functools
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess

import pytest

from tests.integrations.proxy.database_proxy import SCHEMA, SYNC, Proxy, ProxyCase, parse, query
from tests.support.harness import Cluster, eventually, run
from tests.integrations.common.postgres import TRUST, Postgres, Session, Standby, private_directory, unprivileged

pytestmark = pytest.mark.slow

SLOW = "update orders set state = 'gone' || pg_sleep(10)"
ENDLESS = "select pg_sleep(600)"
SCAN_COMPLETE = "finished checking for access left by earlier processes"
UNSHARE = ("unshare", "--uts", *(() if os.getuid() == 0 else ("--map-root-user",)))
make_primary = functools.partial(
    Postgres, {"max_prepared_transactions": 5}, TRUST + "host replication all 127.0.0.1/32 trust\n"
)


class RecoveryTest(ProxyCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster())

    def setUp(self):
        self.server = self.enterContext(make_primary())
        self.server.sql(SCHEMA + "REVOKE pg_read_all_stats FROM lapse_proxy")
        self.sockets = private_directory("lapse-sockets-", unprivileged())
        self.addCleanup(shutil.rmtree, self.sockets)

    def start_standby(self):
        return self.enterContext(Standby(self.server))

    def start_proxy(self, name, host=None, has_state=True, **settings):
        """With `host`, the proxy has that host name, as in a container. Sessions survive the expiry of a lease, which
        can happen on a busy machine."""
        state = f"state-directory = {self.cluster.dir}/{name}.state" if has_state else ""
        proxy = Proxy(self, name, point=f"{state}\nterminate-when-stale = no", **settings)
        if host:
            rename = (*UNSHARE, "sh", "-c", f'hostname {host} && exec "$@"', "sh")
            proxy.args = (*rename, *proxy.args)
        self.addCleanup(proxy.stop, signal.SIGINT)
        return proxy.launch()

    def connect(self, proxy, user):
        eventually("the proxy admits the session", lambda: proxy.psql(user, "select 1").returncode == 0)
        return self.enterContext(Session(proxy, user, "orders"))

    def run_statement(self, session, sql=SLOW, server=None):
        """Starts a statement that continues after its client has disconnected."""
        session.ask("set client_connection_check_interval = 0")
        session.send(sql)
        active = f"select from pg_stat_activity where pid = {session.pid} and query like '%pg_sleep%'"
        eventually("the statement is running", lambda: (server or self.server).sql(f"select exists ({active})") == "t")

    def watchdog_of(self, proxy):
        pid = proxy.process.pid
        return int(pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text())

    def crash(self, proxy):
        """Kills the proxy and its watchdog, which gets no time to react."""
        watchdog = self.watchdog_of(proxy)
        os.kill(watchdog, signal.SIGSTOP)
        proxy.stop(signal.SIGKILL)
        os.kill(watchdog, signal.SIGKILL)

    def crash_with_orphan(self, proxy):
        """Returns a revoked grant whose statement is still running."""
        grant = self.grant("write")
        self.run_statement(self.connect(proxy, "write"), ENDLESS)
        self.crash(proxy)
        self.revoked(grant)
        return grant

    def assert_scan_is_no_evidence(self, crashed, start, grant):
        """Starts the successor of `crashed`, and asserts that its scan leaves the grant's exposure open."""
        logged, proxy = len(crashed.log()), start()
        eventually("the proxy has scanned its server", lambda: SCAN_COMPLETE in proxy.log()[logged:])
        self.assertTrue(self.revoked(self.grant("read"))[0])  # The receipt follows the scan's report.
        self.assertFalse(self.is_enforced(grant))
        self.assertNotEqual(self.server.backends("orders_write"), [])
        return proxy

    def terminate_backends(self, role):
        self.server.sql(f"select pg_terminate_backend(pid, 60000) from pg_stat_activity where usename = '{role}'")

    def link_socket(self, server):
        """Returns an address that leads to `server` until the next call."""
        (self.sockets / "new").symlink_to(server.socket)
        return f"unix:{(self.sockets / 'new').rename(self.sockets / '.s.PGSQL.5432')}"

    # --- several proxies ----------------------------------------------------------------------------------------------

    def test_G5_a_restarted_proxy_terminates_its_orphan_and_no_session_of_a_sibling(self):
        first, sibling = self.start_proxy("first"), self.start_proxy("sibling")
        self.grant("read")
        grant = self.grant("write")
        idle, parallel, orphan = (
            self.connect(sibling, "read"),
            self.connect(sibling, "read"),
            self.connect(first, "write"),
        )
        force = "select set_config(name, 'on', false) from pg_settings where name ~ '^(force|debug)_parallel_[mq]'"
        parallel.ask(force)
        self.run_statement(parallel, "select pg_sleep(10) from orders")
        find_worker = f"select pid from pg_stat_activity where leader_pid = {parallel.pid}"
        worker = eventually("the query has a parallel worker", lambda: self.server.sql(find_worker))
        bystanders = sorted((idle.pid, parallel.pid, int(worker)))

        # Neither session can change its owner.
        name = self.server.sql("select min(application_name) from pg_stat_activity where application_name ~ 'watchdog'")
        orphan.ask(f"set application_name = '{name}'; select pg_advisory_lock(1, {orphan.pid}), pg_advisory_lock(9)")
        idle.ask("set application_name = ''; select pg_advisory_unlock_all()")
        self.run_statement(orphan)
        self.crash(first)
        first.launch()
        self.revoked(grant)
        self.wait_enforced(grant)
        self.assertEqual(self.server.backends("orders_write"), [])
        self.assertEqual(sorted(self.server.backends("orders_read")), bystanders)
        self.assertEqual(idle.ask("select count(*) from orders where state = 'new'"), "100")
        self.assert_statements_are_unverified(first, grant)

    def assert_statements_are_unverified(self, crashed, grant):
        """The evidence names the session of a crashed proxy, and so does a verification that lacks its lines."""
        lines = [json.loads(line) for line in crashed.statements.read_text().splitlines()]
        session = next(line["session"] for line in reversed(lines) if line["grant"] == grant)
        evidence = json.loads(self.cluster.lapse("auditor", "evidence", grant, "--format", "json", code=12).stdout)
        details = {gap["cause"]: gap["detail"] for gap in evidence["gaps"] if gap["point"] == "first"}
        self.assertEqual(set(details), {"POINT_LOST", "NO_DIGEST"})
        self.assertIn(session, details["NO_DIGEST"])
        export, keys, emptied = (self.cluster.dir / name for name in ("export.jsonl", "keys.json", "emptied.jsonl"))
        keys.write_text(self.cluster.audit_keys())
        export.write_text(self.cluster.output("auditor", "audit", "export"))
        emptied.write_text("")
        verify = "audit", "verify", export, "--keys", keys, "--statements", emptied, "--output", "json"
        verdict = json.loads(self.cluster.lapse("auditor", *verify, code=12).stdout)
        self.assertIn(session, verdict["statements"]["not_covered_sessions"])

    def test_G5_the_claims_of_a_sibling_without_a_lease_are_not_evidence(self):
        """Only the proxy is frozen, so its watchdog stays connected and keeps the session."""
        frozen, grant = self.start_proxy("frozen"), self.grant("write")
        session = self.connect(frozen, "write")
        self.run_statement(session)
        other = self.start_proxy("other")
        eventually("the first scan has accepted the claim", lambda: SCAN_COMPLETE in other.log())
        logged = len(other.log())
        frozen.send(signal.SIGSTOP)
        try:
            self.cluster.lapse("oncall", "revoke", grant, "--reason", "laptop stolen", code=7)
            eventually("the scan waits", lambda: "a connected proxy is frozen" in other.log()[logged:])
            self.assertFalse(self.is_enforced(grant))
            self.assertEqual(self.server.backends("orders_write"), [session.pid])
        finally:
            frozen.send(signal.SIGCONT)
        self.wait_enforced(grant)
        self.assertEqual(self.server.backends("orders_write"), [])

    def test_G11_a_scan_spares_the_sessions_of_a_sibling_whose_watchdog_is_disconnected(self):
        sibling = self.start_proxy("disconnected")
        self.grant("read")
        session, watchdog = self.connect(sibling, "read"), self.watchdog_of(sibling)
        os.kill(watchdog, signal.SIGSTOP)
        try:
            self.terminate_backends("lapse_proxy")
            other = self.start_proxy("scanning")
            eventually("the scan waits", lambda: re.search(rf"running or starting: .*\b{session.pid}\b", other.log()))
            self.assertEqual(session.ask("select count(*) from orders"), "100")
            self.assertNotIn(SCAN_COMPLETE, other.log())
        finally:
            os.kill(watchdog, signal.SIGCONT)
        eventually("the scan has accepted the claim", lambda: SCAN_COMPLETE in other.log())
        self.assertEqual(session.ask("select count(*) from orders"), "100")

    def test_G11_a_closing_session_spares_the_prepared_transaction_of_a_sibling(self):
        first, sibling = self.start_proxy("closing"), self.start_proxy("preparing")
        self.grant("write")
        closing, preparing = self.connect(first, "write"), self.connect(sibling, "write")
        preparing.ask("begin; update orders set state = 'prepared'; prepare transaction 'one'")
        logged = len(first.log())
        closing.process.stdin.close()
        handled = "'one' of orders_write|session ended"
        eventually("the session is closed", lambda: re.search(handled, first.log()[logged:]))
        self.assertEqual(preparing.ask("commit prepared 'one'"), "")

    def test_G11_a_closing_session_spares_a_transaction_that_is_prepared_while_the_watchdog_waits(self):
        proxy = self.start_proxy("slow-server")
        self.grant("write")
        closing, preparing = self.connect(proxy, "write"), self.connect(proxy, "write")
        eventually("the proxy has scanned its server", lambda: SCAN_COMPLETE in proxy.log())
        controls = self.server.backends("lapse_proxy")
        logged = len(proxy.log())
        try:
            for pid in controls:
                os.kill(pid, signal.SIGSTOP)
            closing.process.stdin.close()
            eventually("the backend has exited", lambda: closing.pid not in self.server.backends("orders_write"))
            self.assertEqual(
                preparing.ask("begin; update orders set state = 'prepared'; prepare transaction 'one'"), ""
            )
        finally:
            for pid in controls:
                os.kill(pid, signal.SIGCONT)
        handled = "'one' of orders_write|session ended"
        eventually("the session is closed", lambda: re.search(handled, proxy.log()[logged:]))
        self.assertEqual(preparing.ask("commit prepared 'one'"), "")

    def test_G11_a_closing_session_spares_a_prepared_transaction_whose_response_is_late(self):
        """A lock delays the response, as a slow synchronous standby would."""
        self.grant("write")
        blocker = self.enterContext(Session(self.server, "other"))
        for name, settings in ("logged", {}), ("unlogged", {"statements": None}):
            proxy = self.start_proxy(name, **settings)
            closing, preparing = self.connect(proxy, "write"), self.connect(proxy, "write")
            blocker.ask("select pg_advisory_lock(7)")
            preparing.ask("begin; update orders set state = 'prepared'")
            preparing.send(r"Prepare Transaction 'one'\; select pg_advisory_xact_lock(7)")
            eventually("the transaction is prepared", lambda: self.server.sql("select gid from pg_prepared_xacts"))
            logged = len(proxy.log())
            closing.process.stdin.close()
            handled = "'one' of orders_write|session ended"
            eventually("the session is closed", lambda: re.search(handled, proxy.log()[logged:]))
            blocker.ask("select pg_advisory_unlock(7)")
            self.assertEqual(preparing.ask("commit prepared 'one'"), "")
            proxy.stop(signal.SIGINT)

    def test_G8_an_idle_session_that_has_prepared_nothing_does_not_fail_a_revocation(self):
        self.grant("write", subject="user:dev2")
        words = "select 'prepare transaction'"
        for name, settings in ("logged-words", {}), ("unlogged-words", {"statements": None}):
            self.proxy, grant = self.start_proxy(name, **settings), self.grant("write")
            bystander = self.client("write", "dev2")
            bystander.ask(query(words))
            bystander.ask(parse(words), (b"B", bytes(8)), (b"E", bytes(5)), SYNC)
            self.client("write").ask(query("begin; update orders set state = 'prepared'; prepare transaction 'one'"))
            self.assertTrue(*self.revoked(grant))
            self.assertEqual(self.server.sql("select gid from pg_prepared_xacts"), "")
            bystander.ask(query("select 1"))
            self.proxy.stop(signal.SIGINT)

    def test_G5_a_scan_rolls_back_an_orphaned_prepared_transaction_while_a_sibling_is_connected(self):
        first, sibling = self.start_proxy("crashing"), self.start_proxy("remaining")
        self.grant("read")
        grant, bystander = self.grant("write"), self.connect(sibling, "read")
        self.connect(first, "write").ask("begin; update orders set state = 'prepared'; prepare transaction 'one'")
        self.crash(first)
        first.launch()
        self.revoked(grant)
        self.wait_enforced(grant)
        self.assertEqual(self.server.sql("select gid from pg_prepared_xacts"), "")
        self.assertEqual(bystander.ask("select count(*) from orders where state = 'new'"), "100")

    # --- starting backends --------------------------------------------------------------------------------------------

    def test_G5_a_scan_waits_for_a_backend_that_is_still_starting(self):
        """The user has logged in directly while the role accepted passwords."""
        self.server.sql("alter role orders_write valid until 'infinity'")
        proxy, grant = self.start_proxy("starting"), self.grant("write")
        self.connect(proxy, "write")
        delay = " options='-c post_auth_delay=600'"
        through = subprocess.run(["psql", proxy.conninfo("write") + delay], capture_output=True, text=True)
        self.assertIn("cannot set post_auth_delay", through.stderr)
        command = ["psql", self.server.conninfo("orders_write") + delay, "-c", SLOW]
        direct = self.enterContext(subprocess.Popen(command, stderr=subprocess.DEVNULL))
        self.addCleanup(direct.kill)
        logged = r"\[(\d+)\] LOG:  connection authorized: user=orders_write database=postgres application_name=psql"
        pid = int(eventually("the backend is authenticated", lambda: re.search(logged, self.server.log()))[1])
        self.addCleanup(self.kill_backend, pid)
        self.assertFalse(self.revoked(grant)[0])
        self.server.sql("alter role orders_write valid until '1970-01-01'")
        eventually("the scan waits", lambda: re.search(rf"still running or starting: .*\b{pid}\b", proxy.log()))
        self.assertFalse(self.is_enforced(grant))
        self.kill_backend(pid)
        self.wait_enforced(grant)

    def kill_backend(self, pid):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGTERM)

    # --- recreated containers -----------------------------------------------------------------------------------------

    def test_G5_a_container_with_a_new_host_name_resolves_exposures_only_at_the_same_server(self):
        if run(*UNSHARE, "true", check=False).returncode != 0:
            self.skipTest("cannot create a UTS namespace")
        standby = self.start_standby()
        start = functools.partial(self.start_proxy, "container", server=self.link_socket(self.server))
        self.server.stop()  # The first container starts before the server, as it may with Compose.
        proxy = start(host="first")
        eventually("the proxy is listening", lambda: "listening for clients" in proxy.log())
        self.server.start()
        eventually("the proxy has scanned the server", lambda: SCAN_COMPLETE in proxy.log())
        for host, restarts_server in ("second", False), ("third", True):
            grant = self.crash_with_orphan(proxy)
            if restarts_server:
                self.server.stop()
            proxy = start(host=host)
            if restarts_server:
                self.server.start()
            self.wait_enforced(grant)
            self.assertEqual(self.server.backends("orders_write"), [])

        grant = self.crash_with_orphan(proxy)
        self.link_socket(standby)
        self.assert_scan_is_no_evidence(proxy, lambda: start(host="fourth"), grant)
        attest = ("operator", "exposures", "resolve", "--reason", "deleted", self.cluster.exposures("container")[0].id)
        self.assertIn("outlive a container", self.cluster.lapse(*attest, "--container-gone", code=10).stderr)
        self.cluster.lapse(*attest, "--include-active")

    # --- addresses that move ------------------------------------------------------------------------------------------

    def test_G5_a_scan_of_another_server_at_the_same_address_is_no_evidence(self):
        """The servers differ only in their timeline, and the proxies have no state directory."""
        other = self.start_standby()
        other.promote()
        other.stop()
        other.share_port(self.server).start()
        start = functools.partial(self.start_proxy, "address", has_state=False, server=self.link_socket(self.server))
        proxy = start()
        grant = self.crash_with_orphan(proxy)
        self.link_socket(other)
        self.assert_scan_is_no_evidence(proxy, start, grant).stop(signal.SIGINT)
        self.link_socket(self.server)
        self.terminate_backends("orders_write")
        start()
        self.wait_enforced(grant)

    def test_G5_a_scan_of_a_copy_on_the_same_timeline_is_no_evidence(self):
        """The servers differ only in their start time."""
        copy = self.enterContext(make_primary().share_port(self.server))
        copy.sql(SCHEMA)
        start = functools.partial(self.start_proxy, "timeline", server=self.link_socket(self.server))
        proxy = start()
        grant = self.crash_with_orphan(proxy)
        self.link_socket(copy)
        self.assert_scan_is_no_evidence(proxy, start, grant).stop(signal.SIGINT)
        self.link_socket(self.server)
        start()
        self.wait_enforced(grant)

    def test_G5_a_scan_is_no_evidence_if_the_address_has_moved_and_returned(self):
        standby = self.start_standby()
        start = functools.partial(self.start_proxy, "returned", server=self.link_socket(standby))
        proxy = start()
        eventually("the proxy has scanned the standby", lambda: SCAN_COMPLETE in proxy.log())
        self.link_socket(self.server)
        grant = self.crash_with_orphan(proxy)
        self.link_socket(standby)
        self.assert_scan_is_no_evidence(proxy, start, grant)
        self.terminate_backends("orders_write")
        self.cluster.lapse(
            "operator", "exposures", "resolve", "--point", "returned", "--include-active", "--reason", "terminated"
        )

    def test_G5_a_running_sibling_does_not_count_the_server_to_which_the_address_has_moved(self):
        standby, address = self.start_standby(), self.link_socket(self.server)
        first, sibling = (self.start_proxy(name, server=address) for name in ("leaving", "staying"))
        grant = self.grant("write")
        self.run_statement(self.connect(first, "write"), ENDLESS)
        eventually("the sibling has scanned the primary", lambda: SCAN_COMPLETE in sibling.log())
        self.link_socket(standby)
        logged = len(sibling.log())
        self.crash(first)
        self.revoked(grant)
        scanned = f"{SCAN_COMPLETE}|has led to another server"
        eventually("the sibling has scanned the standby", lambda: re.search(scanned, sibling.log()[logged:]))
        self.assertTrue(self.revoked(self.grant("read"))[0])
        self.assertFalse(self.is_enforced(grant))
        self.terminate_backends("orders_write")
        self.cluster.lapse(
            "operator", "exposures", "resolve", "--point", "leaving", "--include-active", "--reason", "terminated"
        )

    def test_G5_a_running_copy_of_the_primary_is_not_its_restart(self):
        """Both servers are primaries with the same system identifier and timeline."""
        copy = self.enterContext(make_primary())
        copy.sql(SCHEMA)
        proxy, grant = self.start_proxy("copy", server=self.link_socket(self.server)), self.grant("write")
        session = self.connect(proxy, "write")
        self.run_statement(session, ENDLESS)
        self.link_socket(copy)
        self.terminate_backends("lapse_proxy")
        eventually("the proxy uses the copy", lambda: proxy.psql("write", "select 1").returncode == 0)
        self.assertFalse(self.revoked(grant)[0])
        self.assertEqual(self.server.backends("orders_write"), [session.pid])
        self.link_socket(self.server)
        self.wait_enforced(grant)

    # --- restarts and switchovers -------------------------------------------------------------------------------------

    def test_G5_sessions_of_a_restarted_standby_count_as_terminated(self):
        self.server.enable_tls(self.cluster.pki)
        standby = self.start_standby()
        proxy = self.start_proxy("standby", server=f"localhost:{standby.port}", ca_file=self.cluster.pki.dir / "ca.pem")
        grant = self.grant()
        self.run_statement(self.connect(proxy, "read"), ENDLESS, standby)
        standby.stop()
        standby.start()
        self.revoked(grant)
        self.wait_enforced(grant)

    def test_a_login_continues_at_the_next_server_after_a_timeout(self):
        self.server.enable_tls(self.cluster.pki)
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        servers = f"localhost:1,localhost:{silent.getsockname()[1]},localhost:{self.server.port}"
        self.grant()
        proxy = self.start_proxy("silent", server=servers, ca_file=self.cluster.pki.dir / "ca.pem")
        eventually("the proxy admits the session", lambda: proxy.psql("read", "select 1").stdout == "1\n")

    def test_G5_a_standby_that_starts_at_the_address_of_the_primary_is_not_its_restart(self):
        standby = self.start_standby()
        standby.stop()
        proxy, grant = self.start_proxy("moved", server=self.link_socket(self.server)), self.grant("write")
        session = self.connect(proxy, "write")
        self.run_statement(session)
        self.link_socket(standby)
        self.terminate_backends("lapse_proxy")
        standby.start()
        eventually("the proxy uses the standby", lambda: proxy.psql("write", "select 1").returncode == 0)
        self.assertFalse(self.revoked(grant)[0])
        self.assertEqual(self.server.backends("orders_write"), [session.pid])
        self.link_socket(self.server)
        self.wait_enforced(grant)

    def test_G5_a_switchover_terminates_sessions_and_their_prepared_transactions(self):
        """The old primary crashes, and the proxy waits until it has returned as a standby."""
        old = self.server
        old.enable_tls(self.cluster.pki)
        new = self.start_standby()
        servers = f"localhost:{old.port},localhost:{new.port}"
        proxy = self.start_proxy("switchover", server=servers, ca_file=self.cluster.pki.dir / "ca.pem")
        grant = self.grant("write")
        self.connect(proxy, "write").ask("begin; update orders set state = 'prepared'; prepare transaction 'one'")
        self.assertEqual(old.sql("select gid from pg_prepared_xacts"), "one")
        position = old.sql("select pg_current_wal_lsn()")
        eventually("the standby is current", lambda: new.sql(f"select pg_last_wal_replay_lsn() >= '{position}'") == "t")
        old.stop(signal.SIGQUIT)
        new.promote()
        self.grant("read")
        bystander = self.connect(proxy, "read")
        self.assertFalse(self.revoked(grant)[0])

        (old.data / "standby.signal").touch()
        old.start()
        self.wait_enforced(grant)
        self.assertEqual(new.sql("select gid from pg_prepared_xacts"), "")
        self.assertEqual(bystander.ask("select count(*) from orders where state = 'new'"), "100")

    def test_G5_a_promoted_standby_is_checked_although_the_proxy_has_not_seen_the_transaction(self):
        """The old primary keeps running. It waits for a synchronous standby, so it never responds to the command."""
        old = self.server
        old.configure({"synchronous_standby_names": "absent"})
        old.enable_tls(self.cluster.pki)
        new = self.start_standby()
        servers = f"localhost:{new.port},localhost:{old.port}"
        proxy = self.start_proxy("promoted", server=servers, ca_file=self.cluster.pki.dir / "ca.pem")
        grant = self.grant("write")
        session = self.connect(proxy, "write")
        eventually("the proxy has scanned its servers", lambda: SCAN_COMPLETE in proxy.log())
        session.ask("set synchronous_commit = on; begin; update orders set state = 'prepared'")
        session.send("prepare/**/transaction 'one'")
        eventually("the transaction is prepared", lambda: old.sql("select gid from pg_prepared_xacts"))
        position = old.sql("select pg_current_wal_lsn()")
        eventually("the standby is current", lambda: new.sql(f"select pg_last_wal_replay_lsn() >= '{position}'") == "t")
        new.promote()
        self.grant("read")
        bystander = self.connect(proxy, "read")
        self.revoked(grant)
        self.wait_enforced(grant)
        self.assertEqual([server.sql("select gid from pg_prepared_xacts") for server in (old, new)], ["", ""])
        self.assertEqual(bystander.ask("select count(*) from orders where state = 'new'"), "100")
