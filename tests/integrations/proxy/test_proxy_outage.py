"""lapse proxy with point.terminate-when-stale = no, in front of a real PostgreSQL: existing sessions survive the loss
of the lease, within their limits."""

import contextlib
import functools
import json
import signal
import time
import types

import pytest

from tests.integrations.proxy.database_proxy import RESOURCE, SCHEMA, Proxy, ProxyCase
from tests.support.harness import Cluster, eventually, spiffe_id
from tests.integrations.common.postgres import Postgres, Session

pytestmark = pytest.mark.slow

LEASE_MS = 2000
LOST_CONTACT = "terminating connection because the proxy has lost contact with the Lapse cluster (STALE)"


class OutageTest(ProxyCase):
    @classmethod
    def setUpClass(cls):
        cluster = Cluster()
        cls.deny_list = cluster.settings["tls-deny-list"] = cluster.dir / "denied"
        cls.deny_list.touch()
        cls.cluster = cls.enterClassContext(cluster)
        cls.server = cls.enterClassContext(Postgres())
        cls.server.sql(SCHEMA)

    def start_proxy(self, name, more="", exit_codes=(0,)):
        self.proxy = Proxy(self, name, lease_ms=LEASE_MS, point=f"terminate-when-stale = no\n{more}").start()
        self.addCleanup(
            lambda proxy: self.assertIn(proxy.stop(signal.SIGINT), exit_codes, proxy.log()[-6000:]), self.proxy
        )
        eventually("the proxy has a lease", lambda: "NO_GRANT" in self.proxy.psql("read", "select 1").stderr)

    def try_session(self, user, person="dev1"):
        """Returns a session, or None if the proxy rejects the connection. On a busy machine, the short lease can expire
        and cause a rejection."""
        target = types.SimpleNamespace(conninfo=functools.partial(self.proxy.conninfo, person=person))
        with contextlib.suppress(AssertionError, BrokenPipeError):
            return self.enterContext(Session(target, user, "orders"))

    def session(self, user="read", person="dev1"):
        return eventually("the proxy admits the session", lambda: self.try_session(user, person))

    def wait_rejected(self):
        eventually(
            "the proxy rejects a new connection",
            lambda: f"no access to {RESOURCE}" in self.proxy.psql("write", "select 1").stderr,
        )

    @contextlib.contextmanager
    def without_quorum(self):
        for node in self.cluster.nodes[1:]:
            node.pause()
        try:
            yield
        finally:
            for node in self.cluster.nodes[1:]:
                node.resume()

    @contextlib.contextmanager
    def frozen(self):
        self.proxy.send(signal.SIGSTOP)
        try:
            yield
        finally:
            self.proxy.send(signal.SIGCONT)

    @contextlib.contextmanager
    def partitioned(self):
        """All nodes reject the proxy's connections, and keep serving the other clients."""

        def deny(identity):
            self.deny_list.write_text(identity)
            for node in self.cluster.nodes:
                node.process.send_signal(signal.SIGHUP)

        deny(spiffe_id("proxy1"))
        try:
            self.wait_rejected()
            yield
        finally:
            deny("")

    def listed_grants(self):
        return [each.grant_id for each in self.cluster.call("operator", "Enforcement", "ListSessions").sessions]

    def test_G6_a_transaction_survives_a_loss_of_quorum_and_a_frozen_proxy(self):
        self.start_proxy("survives")
        self.grant("write")
        session = self.session("write")
        session.ask("begin; update orders set state = 'before' where id = 1")
        with self.frozen():
            # The proxy's watchdog must not terminate the session when the lease expires.
            time.sleep(LEASE_MS / 1000 + 1)
        self.session("write")
        with self.without_quorum():
            eventually(
                "the proxy rejects a new connection", lambda: "(STALE)" in self.proxy.psql("write", "select 1").stderr
            )
            session.ask("select pg_sleep(1); update orders set state = 'during' where id = 2; commit")
            self.assertEqual(
                self.server.sql("select string_agg(state, ' ' order by id) from orders where id < 3"), "before during"
            )
        self.session("write")
        self.assertEqual(session.ask("select 1"), "1")

    def test_G5_a_revocation_is_exposed_until_the_partitioned_proxy_has_terminated_the_session(self):
        self.start_proxy("partitioned")
        revoked, kept = self.grant("read"), self.grant("write")
        reader, writer = self.session("read"), self.session("write")
        with self.partitioned():
            self.assertIn(
                "NOT ENDED", self.cluster.output("oncall", "revoke", revoked, "--reason", "laptop stolen", code=7)
            )
            (exposure,) = self.cluster.exposures("partitioned")
            self.assertIn(revoked, str(exposure))
            self.assertEqual(reader.ask("select count(*) from orders"), "100")
            self.assertEqual(self.listed_grants(), [])
        self.wait_enforced(revoked)
        self.assertNotIn(reader.pid, self.backends())
        self.assert_told(reader, "your access has ended: ENDED: the grant was revoked or has ended")
        self.assertEqual(self.cluster.exposures("partitioned"), [])
        self.assertEqual(writer.ask("select 1"), "1")
        eventually("the allowed session is listed again", lambda: self.listed_grants() == [kept])

    def test_G5_a_lock_that_is_lifted_during_a_partition_still_terminates_the_session(self):
        self.start_proxy("lifted")
        self.grant("read")
        self.grant("read", subject="user:dev2")
        locked, bystander = self.session(), self.session(person="dev2")
        with self.partitioned():
            lock = ("lock", "subject", "user:dev1", "--reason", "laptop stolen", "--output", "json")
            barrier = json.loads(self.cluster.lapse("operator", *lock, code=7).stdout)["barrier"]["id"]
            self.cluster.lapse("operator", "unlock", "subject:user:dev1")
            self.assertEqual(locked.ask("select 1"), "1")
        eventually(
            "the lock succeeds", lambda: not self.cluster.lapse("operator", "barrier", barrier, code=None).returncode
        )
        self.assertNotIn(locked.pid, self.backends())
        self.assert_told(locked, "LOCKED: laptop stolen")
        self.assertEqual(bystander.ask("select 1"), "1")

        # A session from after the lock survives the next snapshot, which still includes the lifted lock.
        later = self.session()
        with self.partitioned():
            self.cluster.lapse("operator", "revoke", self.grant("write"), "--reason", "a test", code=7)
        eventually("the proxy has reported", lambda: self.cluster.exposures("lifted") == [])
        self.assertEqual(later.ask("select 1"), "1")

    def test_G3_the_deadline_terminates_a_session_without_a_lease(self):
        self.start_proxy("deadline")

        def open_short_session():
            self.grant(duration_ms=5000)
            return self.try_session("read")

        for outage in self.without_quorum, self.frozen:
            with self.subTest(outage.__name__):
                eventually("the proxy has a lease", lambda: "NO_GRANT" in self.proxy.psql("read", "select 1").stderr)
                session = eventually("a session is open", open_short_session, pause_s=0.5)
                with outage():
                    self.ended(session)
                self.assert_told(session, "your access has ended: EXPIRED")

    def test_G6_the_maximum_terminates_a_session_without_a_lease(self):
        self.start_proxy("maximum", "max-stale-ms = 1000")
        self.grant()
        (point,) = [
            each for each in self.cluster.call("operator", "Enforcement", "ListPoints").points if each.id == "maximum"
        ]
        self.assertEqual(point.max_stale_ms, 1000)
        for outage in self.without_quorum, self.frozen:
            with self.subTest(outage.__name__):
                session = self.session()
                with outage():
                    self.ended(session)
                # Skip the message for a frozen proxy, whose watchdog may have missed the last renewal and terminated
                # the session first.
                if outage == self.without_quorum:
                    self.assert_told(session, LOST_CONTACT)

    def test_a_proxy_that_was_locked_during_a_partition_terminates_its_sessions_when_it_returns(self):
        self.start_proxy("locked", exit_codes=(0, 5))
        self.grant("write")
        session = self.session("write")
        self.addCleanup(self.cluster.lapse, "operator", "unlock", "point:locked")
        with self.partitioned():
            self.cluster.lapse("operator", "lock", "point", "locked", "--reason", "compromised", code=None)
        self.ended(session)
        self.assert_told(session, "terminating connection because the proxy ")
