"""Tests pg_repack beside the open transaction with which the proxy reserves its locks. pg_repack waits for every
transaction that was open at its start."""

import subprocess

import pytest

from tests.integrations.proxy.database_proxy import ProxyCase
from tests.support.harness import eventually

pytestmark = pytest.mark.slow

RESERVATION = "FROM pg_stat_activity WHERE usename = 'lapse_proxy' AND state = 'idle in transaction'"


class BesideTheProxy(ProxyCase):
    def reservation(self):
        """Returns the start time of the transaction, or "" while it is running a statement."""
        return self.server.sql(f"SELECT xact_start {RESERVATION}")

    def test_pg_repack_finishes_and_a_user_cannot_make_the_proxy_release_its_locks(self):
        program = self.server.programs / "pg_repack"
        if not program.exists():
            self.skipTest("pg_repack is not installed: run scripts/setup --tests")
        self.server.sql("CREATE EXTENSION pg_repack; CREATE ROLE dev2 LOGIN")
        before = eventually("the proxy has reserved its locks", self.reservation)

        # The proxy does not yield to an ordinary user.
        with self.server.session("dev2") as waiter:
            waiter.ask("SET application_name = pg_repack")
            now = waiter.ask("SELECT now() FROM pg_locks WHERE locktype = 'virtualxid' LIMIT 1")
            polled = f"SELECT count(*) {RESERVATION} AND query_start > '{now}'::timestamptz + interval '2 s'"
            eventually("the proxy has polled", lambda: self.server.sql(polled) == "1", pause_s=0.2)
            self.assertEqual(eventually("the proxy is idle", self.reservation), before)

        address = ["--host", self.server.dir, "--port", str(self.server.port), "--username", "postgres"]
        repack = subprocess.Popen([program, *address, "--dbname", "postgres", "--table", "orders"])
        self.addCleanup(repack.wait)
        self.addCleanup(repack.kill)
        eventually("pg_repack has exited", lambda: repack.poll() is not None, pause_s=0.2)
        self.assertEqual(repack.returncode, 0)
        self.assertNotEqual(eventually("the proxy has a new reservation", self.reservation), before)
