"""Tests pg_repack beside the open transactions with which the proxy and the provisioner reserve their locks. pg_repack
waits for every transaction that was open at its start."""

import subprocess

import pytest

from tests.integrations.provisioner.provisioner import Provisioner
from tests.integrations.proxy.database_proxy import RESOURCE, ProxyCase
from tests.support import documents
from tests.support.harness import eventually

pytestmark = pytest.mark.slow

RESERVATIONS = "FROM pg_stat_activity WHERE usename ~ '^lapse_pro' AND state = 'idle in transaction'"


class BesideBothPrograms(ProxyCase):
    def reservations(self):
        """Returns the start times of both transactions, or None while one of them is running a statement."""
        starts = self.server.sql(f"SELECT xact_start {RESERVATIONS} ORDER BY usename").splitlines()
        return starts if len(starts) == 2 else None

    def test_pg_repack_finishes_and_a_user_cannot_make_the_programs_release_their_locks(self):
        program = self.server.programs / "pg_repack"
        if not program.exists():
            self.skipTest("pg_repack is not installed: run scripts/setup --tests")
        setup = documents.block("docs/guides/databases.md", "CREATE ROLE lapse_provisioner")
        self.server.sql(
            "CREATE EXTENSION pg_repack; CREATE ROLE dev2 LOGIN;"
            + "".join(line for line in setup.splitlines() if "CONNECT" not in line and "NOLOGIN" not in line)
        )
        provisioner = Provisioner(
            self.cluster,
            "provisioner",
            f"[database orders]\nresource = {RESOURCE}\nserver = {self.server.conninfo('lapse_provisioner')}\n"
            "role.write = orders_write",
        ).start()
        self.addCleanup(provisioner.stop)
        self.grant("write", subject="user:dev2")
        before = eventually("both programs have reserved their locks", self.reservations)

        # The programs yield to no ordinary user, and to no administrator while half of the lock table is in use.
        for user, locks in ("dev2", 0), ("postgres", 7000):
            with self.server.session(user) as waiter:
                waiter.ask(f"SELECT count(pg_advisory_lock(n)) FROM generate_series(1, {locks}) n")
                waiter.ask("SET application_name = pg_repack")
                now = waiter.ask("SELECT now() FROM pg_locks WHERE locktype = 'virtualxid' LIMIT 1")
                polled = f"SELECT count(*) {RESERVATIONS} AND query_start > '{now}'::timestamptz + interval '2 s'"
                eventually("both programs have polled", lambda: self.server.sql(polled) == "2", pause_s=0.2)
                self.assertEqual(eventually("both programs are idle", self.reservations), before)

        address = ["--host", self.server.dir, "--port", str(self.server.port), "--username", "postgres"]
        repack = subprocess.Popen([program, *address, "--dbname", "postgres", "--table", "orders"])
        self.addCleanup(repack.wait)
        self.addCleanup(repack.kill)
        eventually("pg_repack has exited", lambda: repack.poll() is not None, pause_s=0.2)
        self.assertEqual(repack.returncode, 0)
        self.assertFalse(set(before) & set(eventually("both programs have new reservations", self.reservations)))
