#!/usr/bin/python3
"""Tests that routine operations around `lapse proxy` end in evidence, and that nothing else counts as evidence: several
proxies on one database, a recreated container, a switchover and a restarted standby."""

import contextlib
import functools
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent))

from test_proxy import SCHEMA, Proxy, ProxyCase  # noqa: E402
from harness import Cluster, eventually, load_tests, run  # noqa: E402, F401
from postgres import TRUST, Postgres, Session, Standby, private_directory, unprivileged  # noqa: E402

SLOW = "update orders set state = 'gone' || pg_sleep(10)"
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

    def start_proxy(self, name, host=None, **settings):
        """With `host`, the proxy has that host name, as in a container. Sessions survive the expiry of a lease, which
        can happen on a busy machine."""
        point = f"state-directory = {self.cluster.dir}/{name}.state\nterminate-when-stale = no"
        proxy = Proxy(self, name, point=point, **settings)
        if host:
            rename = (*UNSHARE, "sh", "-c", f'hostname {host} && exec "$@"', "sh")
            proxy.args = (*rename, *proxy.args)
        self.addCleanup(proxy.stop, signal.SIGINT)
        return proxy.start()

    def connect(self, proxy, user):
        eventually("the proxy admits the session", lambda: proxy.psql(user, "select 1").returncode == 0)
        return self.enterContext(Session(proxy, user, "orders"))

    def run_statement(self, session, sql=SLOW, server=None):
        """Starts a statement that continues after its client has disconnected."""
        session.ask("set client_connection_check_interval = 0")
        session.send(sql)
        active = f"select from pg_stat_activity where pid = {session.pid} and query like '%pg_sleep%'"
        eventually("the statement is running", lambda: (server or self.server).sql(f"select exists ({active})") == "t")

    def signal_all(self, proxy, sig):
        """Sends the signal to the proxy and its watchdog, which gets no time to react."""
        pid = proxy.process.pid
        watchdog = int(pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text())
        os.kill(watchdog, signal.SIGSTOP)
        for each in pid, watchdog:
            os.kill(each, sig)

    def crash(self, proxy):
        self.signal_all(proxy, signal.SIGKILL)
        proxy.stop(signal.SIGKILL)

    def link_socket(self, server):
        """Returns an address that leads to `server` until the next call."""
        (self.sockets / "new").symlink_to(server.socket)
        return f"unix:{(self.sockets / 'new').rename(self.sockets / '.s.PGSQL.5432')}"

    # --- several proxies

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
        eventually("the query has a parallel worker", lambda: len(self.server.backends("orders_read")) == 3)
        bystanders = sorted(self.server.backends("orders_read"))

        # Neither session can change its owner.
        name = self.server.sql("select min(application_name) from pg_stat_activity where application_name ~ 'watchdog'")
        orphan.ask(f"set application_name = '{name}'; select pg_advisory_lock(1, {orphan.pid}), pg_advisory_lock(9)")
        idle.ask("set application_name = ''; select pg_advisory_unlock_all()")
        self.run_statement(orphan)
        self.crash(first)
        first.start()
        self.revoked(grant)
        self.wait_enforced(grant)
        self.assertEqual(self.server.backends("orders_write"), [])
        self.assertEqual(sorted(self.server.backends("orders_read")), bystanders)
        self.assertEqual(idle.ask("select count(*) from orders where state = 'new'"), "100")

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

    # --- starting backends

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

    # --- recreated containers

    @unittest.skipUnless(run(*UNSHARE, "true", check=False).returncode == 0, "cannot create a UTS namespace")
    def test_G5_a_container_with_a_new_host_name_resolves_exposures_only_at_the_same_server(self):
        standby = self.start_standby()
        start = functools.partial(self.start_proxy, "container", server=self.link_socket(self.server))

        def crash_with_orphan(proxy):
            grant = self.grant("write")
            eventually("the proxy has scanned the server", lambda: SCAN_COMPLETE in proxy.log())
            self.run_statement(self.connect(proxy, "write"))
            self.crash(proxy)
            self.revoked(grant)
            return grant

        proxy = start(host="first")
        for host, restarts_server in ("second", False), ("third", True):
            grant = crash_with_orphan(proxy)
            if restarts_server:
                self.server.stop()
                self.server.start()
            proxy = start(host=host)
            self.wait_enforced(grant)
            self.assertEqual(self.server.backends("orders_write"), [])

        grant = crash_with_orphan(proxy)
        self.link_socket(standby)
        scans = proxy.log().count(SCAN_COMPLETE)
        proxy = start(host="fourth")
        eventually("the proxy has scanned the standby", lambda: proxy.log().count(SCAN_COMPLETE) > scans)
        self.assertTrue(self.revoked(self.grant("read"))[0])
        self.assertFalse(self.is_enforced(grant))
        self.assertNotEqual(self.server.backends("orders_write"), [])
        attest = ("operator", "exposures", "resolve", "--reason", "deleted", self.cluster.exposures("container")[0].id)
        self.assertIn("outlive a container", self.cluster.lapse(*attest, "--container-gone", code=5).stderr)
        self.cluster.lapse(*attest, "--include-active")

    # --- restarts and switchovers

    def test_G5_sessions_of_a_restarted_standby_count_as_terminated(self):
        self.server.enable_tls(self.cluster.pki)
        standby = self.start_standby()
        proxy = self.start_proxy("standby", server=f"localhost:{standby.port}", ca_file=self.cluster.pki.dir / "ca.pem")
        grant = self.grant()
        self.run_statement(self.connect(proxy, "read"), "select pg_sleep(600)", standby)
        standby.stop()
        standby.start()
        self.revoked(grant)
        self.wait_enforced(grant)

    def test_G5_a_standby_that_starts_at_the_address_of_the_primary_is_not_its_restart(self):
        standby = self.start_standby()
        standby.stop()
        proxy, grant = self.start_proxy("moved", server=self.link_socket(self.server)), self.grant("write")
        session = self.connect(proxy, "write")
        self.run_statement(session)
        self.link_socket(standby)
        self.server.sql("select pg_terminate_backend(pid, 60000) from pg_stat_activity where usename = 'lapse_proxy'")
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
        position = old.sql("select pg_current_wal_lsn()")
        eventually("the standby is current", lambda: new.sql(f"select pg_last_wal_replay_lsn() >= '{position}'") == "t")
        old.stop(signal.SIGQUIT)
        new.promote()
        self.grant("read")
        bystander = self.connect(proxy, "read")
        self.assertFalse(self.revoked(grant)[0])
        self.assertEqual(new.sql("select gid from pg_prepared_xacts"), "one")

        (old.data / "standby.signal").touch()
        old.start()
        self.wait_enforced(grant)
        self.assertEqual(new.sql("select gid from pg_prepared_xacts"), "")
        self.assertEqual(bystander.ask("select count(*) from orders where state = 'new'"), "100")


if __name__ == "__main__":
    unittest.main(verbosity=2)
