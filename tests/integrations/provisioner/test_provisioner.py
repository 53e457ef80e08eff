"""Tests `lapse provisioner` on a real PostgreSQL server: an account has a role only while its grant is active, and no
connection outlives the grant."""

import base64
import contextlib
import itertools
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import unittest

import psycopg2.extras
import pytest

from tests.integrations.provisioner.provisioner_checks import (
    ABSENT,
    EXIT_FAILED,
    ENFORCED,
    FAILED,
    exceed_exposure_grants,
    exposures,
    outcome,
    wait_enforced,
    wait_scanned,
)
from tests.support import documents
from tests.support.harness import LONG_LEASES, Cluster, eventually, postgres_programs, principal
from tests.integrations.common.postgres import TRUST, Postgres, Standby, major_version, private_directory, unprivileged
from tests.integrations.provisioner.provisioner import GrantDelay, Provisioner, Relay
from tests.support.steady import steady_requests

pytestmark = pytest.mark.slow

ACCOUNTS = """
CREATE ROLE orders_read; CREATE ROLE orders_write; GRANT orders_read TO orders_write;
CREATE ROLE dev1 LOGIN; CREATE ROLE app LOGIN; GRANT CONNECT ON DATABASE orders TO app;
"""


def starts_own_provisioner(test):
    """Marks a test that starts its own provisioner with different settings."""
    test.starts_own_provisioner = True
    return test


@unittest.skipUnless(postgres_programs(), "PostgreSQL is not installed: install the package postgresql")
class OnPostgresql(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(nodes=1, settings=LONG_LEASES))
        cls.server = cls.enterClassContext(
            Postgres({"max_prepared_transactions": 5}, TRUST + "host replication all 127.0.0.1/32 trust\n")
        )
        cls.server.sql("CREATE DATABASE orders")
        cls.server.sql(ACCOUNTS + documents.block("docs/guides/databases.md", "CREATE ROLE lapse_provisioner"))

    def setUp(self):
        self.grants = []
        if not hasattr(getattr(self, self._testMethodName), "starts_own_provisioner"):
            self.provisioner = self.start_provisioner("orders")

    def start_provisioner(self, name, more="", lease_ms=60000, server=None):
        """Starts a provisioner for the resource with this name. Only one may run at a time, because they share the
        server and its roles."""
        self.resource = f"db/prod/{name}"
        return Provisioner(
            self.cluster,
            name,
            f"""
[database {name}]
kind = postgresql
resource = {self.resource}
server = {server or self.server.conninfo("lapse_provisioner", "orders")}
role.read = orders_read
role.write = orders_write
{more}
""",
            lease_ms,
        ).start()

    def tearDown(self):
        """Removes this test's access, so that it cannot affect the next test."""
        for grant in self.grants:
            self.revoke(grant, until="committed", code=None)
        eventually(
            "dev1 has no role",
            lambda: not self.has_role("dev1", "orders_read") and not self.has_role("dev1", "orders_write"),
        )
        self.provisioner.stop()

    def can_connect(self, user):
        return self.server.psql(user, "SELECT 1", "orders").returncode == 0

    def grant(self, action="read", **fields):
        self.grants.append(self.cluster.request_active(resource=self.resource, actions=[action], **fields))
        eventually("dev1 has the role", lambda: self.has_role("dev1", f"orders_{action}"))
        return self.grants[-1]

    def has_role(self, user, role):
        """Returns whether the role is granted directly to the user, not through another role."""
        return (
            self.server.sql(
                f"SELECT count(*) FROM pg_auth_members WHERE member = '{user}'::regrole AND roleid = '{role}'::regrole"
            )
            == "1"
        )

    def revoke(self, grant, until="enforced", code=0):
        return self.cluster.lapse("operator", "revoke", grant.id, "--reason", "over", "--until", until, code=code)

    def test_revocation_closes_only_the_subjects_connections_before_it_returns(self):
        self.assertFalse(self.can_connect("dev1"), "the user must not be able to connect without a grant")
        began = self.server.started_at()
        grant = self.grant()
        with self.server.session("app", "orders") as others, self.server.session(
            "dev1", "orders"
        ) as idle, self.server.session("dev1", "orders") as busy:
            busy.send("SELECT pg_sleep(600)")
            self.revoke(grant)
            self.assertEqual(self.server.backends("dev1"), [])
            self.assertFalse(self.can_connect("dev1"))
            self.assertIn("terminating connection due to administrator command", busy.wait_ended() + idle.wait_ended())
            self.assertEqual(others.ask("SELECT 'still here'"), "still here")
        self.assertEqual(self.server.started_at(), began)

    def test_usage_is_taken_from_the_server_and_is_otherwise_unknown(self):
        def use():
            return json.loads(
                self.cluster.lapse("auditor", "evidence", grant.id, "--format", "json", code=None).stdout
            )["use"]

        grant = self.grant()
        self.assertEqual(
            (use()["count"], use()["never_used"]), (0, False), "receiving the role must not count as a use"
        )
        with self.server.session("dev1", "orders") as session:
            session.ask("SELECT 1")
            self.assertEqual(
                list(eventually("the connection is recorded as a use", lambda: use()["points"], pause_s=0.5)),
                ["orders"],
            )
        self.assertEqual(
            {point.use_through_ms for point in self.cluster.call("auditor", "Enforcement", "ListPoints").points}, {0}
        )

    def test_G5_session_that_exhausts_the_lock_table_is_terminated(self):
        """While the lock table is full, new logins fail, and existing sessions cannot reload a role that has
        changed."""
        grant = self.grant()
        fill = "select count(pg_advisory_lock(n)) from generate_series({0}, {0} + 1000000) n"
        with self.server.session("dev1", "orders") as session, self.server.session("dev1", "orders") as other:
            session.ask("begin; alter role current_user password null")
            other.ask(fill.format(0))
            session.ask("commit")
            other.ask(fill.format(2_000_000))
            self.assertIn("out of shared memory", self.server.psql("app", "select 1", "orders").stderr)
            self.revoke(grant)
            self.assertEqual(self.server.backends("dev1"), [])
            self.assertFalse(self.can_connect("dev1"))

    def test_lock_holding_connection_blocks_nothing_and_closes_with_the_last_role(self):
        keeps = (
            "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'lapse provisioner' AND state = 'idle in "
            "transaction' AND backend_xmin IS NULL"
        )
        self.server.sql(
            "ALTER ROLE lapse_provisioner SET idle_in_transaction_session_timeout = 500; "
            "ALTER ROLE lapse_provisioner SET default_transaction_isolation = serializable"
        )
        self.addCleanup(self.server.sql, "ALTER ROLE lapse_provisioner RESET ALL")
        grant = self.grant()
        eventually(
            "the provisioner holds its locks without a snapshot",
            lambda: self.server.sql(keeps + " AND xact_start < now() - interval '1.5 s'") == "1",
            pause_s=0.2,
        )
        self.server.sql("vacuum full pg_authid")
        self.revoke(grant)
        eventually("the lock-holding connection is closed", lambda: self.server.sql(keeps) == "0")

    def test_the_second_of_two_grants_keeps_the_role(self):
        first, second = self.grant(), self.grant()
        self.revoke(first)
        self.assertTrue(self.can_connect("dev1"))
        self.revoke(second)
        self.assertFalse(self.can_connect("dev1"))

    def test_terminating_one_session_leaves_its_grant_active(self):
        self.grant()
        with self.server.session("dev1", "orders") as session:
            (number,) = [
                base64.b64decode(json.loads(line)["id"]).hex()
                for line in self.cluster.output(
                    "operator", "sessions", "--point", "orders", "--output", "json"
                ).splitlines()
            ]
            self.cluster.lapse("operator", "sessions", "terminate", number, "--reason", "it blocks the others")
            self.assertEqual(self.server.backends("dev1"), [])
            session.wait_ended()
        self.assertTrue(self.can_connect("dev1"))

    def test_revoking_one_of_two_roles_closes_connections_and_keeps_the_other_role(self):
        writes, _ = self.grant("write"), self.grant("read")
        with self.server.session("dev1", "orders") as session:
            session.ask("SET ROLE orders_write")  # REVOKE does not undo SET ROLE.
            self.revoke(writes)
            self.assertFalse(self.has_role("dev1", "orders_write"))
            self.assertIn("terminating connection", session.wait_ended())
        self.assertTrue(self.can_connect("dev1"))

    def test_grant_expires_at_its_deadline(self):
        self.cluster.request_active(resource=self.resource, actions=["read"], duration_ms=4000)
        eventually("the grant has expired", lambda: "detail=EXPIRED" in self.provisioner.log())
        self.assertFalse(self.can_connect("dev1"))

    def test_lock_removes_the_role_until_it_is_lifted(self):
        self.grant()
        self.cluster.lapse("operator", "lock", "subject", "user:dev1", "--reason", "laptop lost")
        self.assertFalse(self.can_connect("dev1"))
        self.cluster.lapse("operator", "unlock", "subject:user:dev1")
        eventually("dev1 can connect", lambda: self.can_connect("dev1"))

    @starts_own_provisioner
    def test_all_roles_are_removed_when_the_lease_expires(self):
        self.provisioner = self.start_provisioner("silence", lease_ms=3000)
        self.grant()
        with self.server.session("dev1", "orders") as session:
            self.cluster.nodes[0].pause()
            session.wait_ended()
            self.assertFalse(self.can_connect("dev1"))
        self.cluster.nodes[0].resume()
        eventually("dev1 can connect again", lambda: self.can_connect("dev1"))

    @starts_own_provisioner
    def test_restarted_provisioner_enforces_the_revocations_that_it_missed(self):
        self.provisioner = self.start_provisioner("payments")
        grant = self.grant()
        with self.server.session("dev1", "orders") as session:
            self.provisioner.stop(signal.SIGKILL)
            self.revoke(grant, until="committed")
            self.assertEqual(session.ask("SELECT 1"), "1", "no provisioner was running to terminate the session")
            self.provisioner.start()
            session.wait_ended()
        self.assertFalse(self.can_connect("dev1"))
        self.assertIn("revoking a database role that no active grant allows", self.provisioner.log())

    @starts_own_provisioner
    def test_G5_restarted_provisioner_applies_a_lifted_lock_only_to_the_connections_from_before_it(self):
        self.provisioner = self.start_provisioner("lifted").wait_settled().restart_as_container("db1")
        self.grant()
        with self.server.session("dev1", "orders") as session:
            self.assertEqual(session.ask("SELECT 1"), "1")
            self.provisioner.stop()
            self.cluster.lapse("operator", "lock", "resource", self.resource, "--reason", "intrusion", code=ABSENT)
            self.cluster.lapse("operator", "unlock", f"resource:{self.resource}")
            self.provisioner.start()
            wait_scanned(self.cluster, self.resource)
            self.assertEqual(self.server.backends("dev1"), [])
        with self.server.session("dev1", "orders") as session:
            self.assertEqual(session.ask("SELECT 1"), "1")
            self.provisioner.stop()
            self.provisioner.start()
            wait_scanned(self.cluster, self.resource)
            self.assertEqual(session.ask("SELECT 1"), "1")

    @starts_own_provisioner
    def test_G5_a_restart_moves_no_connection_of_a_revoked_grant_to_another_grant(self):
        self.provisioner = self.start_provisioner("moved").wait_settled().restart_as_container("db1")
        for command, is_stopped in itertools.product(("revoke", "finish"), (True, False)):
            first = self.grant(duration_ms=600_000)
            with self.subTest(command, is_stopped=is_stopped), self.server.session("dev1", "orders") as session:
                self.assertEqual(session.ask("SELECT 1"), "1")
                second = self.grant(duration_ms=1_200_000)
                self.provisioner.stop()
                if not is_stopped:
                    self.provisioner.start()
                    wait_scanned(self.cluster, self.resource)
                    self.assertEqual(session.ask("SELECT 1"), "1")
                if command == "revoke":
                    self.revoke(first, code=ABSENT if is_stopped else 0)
                else:
                    self.cluster.grants("dev1", "Complete", grant_id=first.id)
                if is_stopped:
                    self.provisioner.start()
                    wait_scanned(self.cluster, self.resource)
                # This barrier also waits for all earlier terminations.
                self.revoke(self.cluster.request_active(resource=self.resource, actions=["connect"]))
                self.assertEqual(len(self.server.backends("dev1")), 0 if command == "revoke" else 1)
                self.assertTrue(self.can_connect("dev1"))
            self.revoke(second)

    @starts_own_provisioner
    def test_dedicated_account_cannot_log_in_without_a_grant(self):
        self.server.sql("ALTER ROLE lapse_provisioner CREATEROLE; ALTER ROLE dev1 NOLOGIN")
        if major_version() >= 16:
            self.server.sql("GRANT dev1 TO lapse_provisioner WITH ADMIN TRUE, INHERIT FALSE, SET FALSE")
            self.addCleanup(self.server.sql, "REVOKE dev1 FROM lapse_provisioner")
        self.provisioner = self.start_provisioner("logins", "login = yes")
        state = lambda: self.server.sql(
            "SELECT rolcanlogin, rolvaliduntil < now() + interval '11 minutes' FROM pg_roles WHERE rolname = 'dev1'"
        )
        first = self.grant(duration_ms=3_600_000)
        with self.server.session("dev1", "orders") as session:
            grant = self.grant(duration_ms=600_000)
            self.assertEqual(state(), "t|f", "the password must expire with the first grant")
            self.cluster.lapse("dev1", "drop", first.id)
            eventually("the second grant extends the password's validity", lambda: state() == "t|t")
            self.assertEqual(session.ask("SELECT 'still here'"), "still here")
            # This open transaction blocks ALTER ROLE ... NOLOGIN.
            session.ask("BEGIN; ALTER ROLE dev1 PASSWORD 'mine'")
            self.revoke(grant)
        self.assertEqual(state(), "f|t")
        self.server.sql("ALTER ROLE lapse_provisioner NOCREATEROLE; ALTER ROLE dev1 LOGIN VALID UNTIL 'infinity'")

    def test_failed_termination_is_never_reported_as_enforced(self):
        grant = self.grant()
        self.server.sql("ALTER ROLE dev1 SUPERUSER")  # Only a superuser can terminate a superuser's connections.
        with self.server.session("dev1", "orders") as session:
            output = self.revoke(grant, code=EXIT_FAILED).stderr
            self.assertIn("orders", output)
            self.assertEqual(session.ask("SELECT 1"), "1")
            self.server.sql("ALTER ROLE dev1 NOSUPERUSER")
            session.wait_ended()  # The provisioner retries the termination.
        wait_enforced(self.cluster, grant)

    def test_G5_a_failed_termination_is_resolved_when_the_server_is_back(self):
        grant = self.grant()
        self.server.stop()
        self.revoke(grant, code=EXIT_FAILED)
        self.server.start()
        wait_enforced(self.cluster, grant)
        self.assertFalse(self.has_role("dev1", "orders_read"))

    @starts_own_provisioner
    def test_G5_only_a_successor_with_the_same_resource_server_and_role_resolves_an_absence(self):
        other = self.enterContext(Postgres())
        other.sql("CREATE DATABASE orders")
        other.sql(ACCOUNTS + documents.block("docs/guides/databases.md", "CREATE ROLE lapse_provisioner"))
        self.provisioner = self.start_provisioner("moved").wait_settled()
        grants, original = {
            changed: self.grant() for changed in ("scope", "role", "server")
        }, self.provisioner.path.read_text()

        def restart(text):
            self.provisioner.stop()
            self.provisioner.path.write_text(text)
            scans = self.provisioner.log().count("left by earlier processes")
            self.provisioner.start().wait_settled(scans + 1)

        without_role = original.replace("role.read = orders_read", "")
        for changed, text in {
            "scope": without_role.replace(self.resource, "db/prod/stock"),
            "role": without_role,
            "server": original.replace(
                *(each.conninfo("lapse_provisioner", "orders") for each in (self.server, other))
            ),
        }.items():
            with self.subTest(changed):
                restart(text)
                self.revoke(grants[changed], code=ABSENT)
                self.assertTrue(self.can_connect("dev1"))
        restart(original)
        for grant in grants.values():
            wait_enforced(self.cluster, grant)
        self.assertFalse(self.can_connect("dev1"))

    @starts_own_provisioner
    def test_G5_a_second_grant_of_the_role_is_an_exposure_across_a_restart_until_it_is_removed(self):
        self.provisioner = self.start_provisioner("regranted")
        grant = self.grant()
        self.server.sql("CREATE ROLE deputy; GRANT orders_read TO deputy; GRANT deputy TO dev1")
        self.revoke(grant, code=EXIT_FAILED)
        self.cluster.lapse("operator", "cluster", "roles", "set", principal("dev2"), "enforcer")
        listed = lambda user: self.cluster.lapse(user, "exposures", "--resource", self.resource).stdout
        self.assertEqual(
            ("regranted" in listed("proxy1"), "regranted" in listed("dev2")),
            (True, False),
            "an enforcer sees only its own exposures",
        )
        self.provisioner.stop()
        self.provisioner.start()
        eventually(
            "the successor reports that the role is still usable",
            lambda: self.provisioner.log().count("is still usable") == 2,
        )
        with self.server.session("dev1", "orders") as session:
            session.ask("SET ROLE orders_read")
            self.assertEqual(outcome(self.cluster, grant), FAILED)
            self.server.sql("DROP ROLE deputy")
            wait_enforced(self.cluster, grant)
            self.assertEqual(self.server.backends("dev1"), [])

    @starts_own_provisioner
    def test_G5_access_that_a_scan_could_not_terminate_is_an_exposure_across_a_second_restart(self):
        self.provisioner = self.start_provisioner("twice").wait_settled()
        grant, unrelated = self.grant(), self.cluster.request_active(
            resource=self.resource, actions=["read"], subject=principal("dev2")
        )
        self.provisioner.stop()
        self.server.sql("CREATE ROLE deputy; GRANT orders_read TO deputy; GRANT deputy TO dev1")
        self.addCleanup(self.server.sql, "DROP ROLE IF EXISTS deputy")
        self.revoke(grant, code=ABSENT)
        for starts in (1, 2):
            self.provisioner.start()
            eventually(
                "the scan has found the second GRANT", lambda: self.provisioner.log().count("is still usable") == starts
            )
            wait_scanned(self.cluster, self.resource)
            self.assertEqual(outcome(self.cluster, grant), FAILED)
            if starts == 1:
                self.revoke(unrelated)
                self.provisioner.stop()
        self.server.sql("DROP ROLE deputy")
        wait_enforced(self.cluster, grant)

    @starts_own_provisioner
    def test_G5_a_scan_terminates_the_connections_of_a_role_that_was_revoked_by_hand(self):
        self.provisioner = self.start_provisioner("manual").wait_settled()
        grant, refused = self.grant(), self.cluster.request_active(
            resource=self.resource, actions=["read"], subject="user:app"
        )
        with self.server.session("dev1", "orders") as session, self.server.session("app", "orders") as application:
            session.ask("SET ROLE orders_read")
            self.provisioner.stop()
            self.revoke(grant, code=ABSENT)
            self.revoke(refused, code=ABSENT)
            self.server.sql("SET ROLE lapse_provisioner; REVOKE orders_read FROM dev1")
            self.provisioner.start()
            wait_enforced(self.cluster, grant)
            self.assertEqual(self.server.backends("dev1"), [])
            self.assertEqual(application.ask("SELECT 1"), "1")
        wait_enforced(self.cluster, refused)

    @starts_own_provisioner
    def test_G5_a_scan_for_a_widened_exposure_terminates_the_connections_of_an_unlisted_role(self):
        self.provisioner = self.start_provisioner("widened").wait_settled()
        exceed_exposure_grants(self.cluster, self.resource)
        grant = self.grant()
        with self.server.session("dev1", "orders") as session, self.server.session("app", "orders") as application:
            session.ask("SET ROLE orders_read")
            self.provisioner.stop()
            self.revoke(grant, code=ABSENT)
            self.assertIn(
                "no user has a session or role", exposures(self.cluster, self.resource), "the exposure is widened"
            )
            self.server.sql("SET ROLE lapse_provisioner; REVOKE orders_read FROM dev1")
            self.provisioner.start()
            wait_enforced(self.cluster, grant)
            self.assertEqual(self.server.backends("dev1"), [])
            self.assertEqual(application.ask("SELECT 1"), "1")

    @starts_own_provisioner
    def test_G5_a_scan_finds_a_second_grant_of_a_role_that_the_absent_instance_has_revoked(self):
        self.provisioner = self.start_provisioner("unreported").wait_settled()
        grant = self.grant()
        self.provisioner.stop()
        self.revoke(grant, code=ABSENT)
        self.addCleanup(self.server.sql, "DROP ROLE IF EXISTS deputy")
        # This is the state of the server after a crash between the provisioner's REVOKE and its report.
        self.server.sql(
            "CREATE ROLE deputy; GRANT orders_read TO deputy; GRANT deputy TO dev1; SET ROLE lapse_provisioner; "
            "REVOKE orders_read FROM dev1"
        )
        self.provisioner.start()
        wait_scanned(self.cluster, self.resource)
        with self.server.session("dev1", "orders") as session:
            session.ask("SET ROLE orders_read")
            self.assertEqual(outcome(self.cluster, grant), FAILED)
            self.server.sql("DROP ROLE deputy")
            wait_enforced(self.cluster, grant)
            self.assertEqual(self.server.backends("dev1"), [])

    @starts_own_provisioner
    def test_G5_an_old_connection_of_a_possible_application_is_an_exposure_and_is_not_terminated(self):
        self.provisioner = self.start_provisioner("lookalike").wait_settled()
        grant = self.grant()
        self.addCleanup(self.server.sql, "REVOKE CONNECT ON DATABASE orders FROM dev1")
        with self.server.session("dev1", "orders") as old:
            backend = old.ask("SELECT pg_backend_pid()")
            old.ask("SET ROLE orders_read")
            self.provisioner.stop()
            self.server.sql(
                "GRANT CONNECT ON DATABASE orders TO dev1; SET ROLE lapse_provisioner; REVOKE orders_read FROM dev1"
            )
            self.provisioner.start()
            wait_scanned(self.cluster, self.resource)
            self.assertNotIn("SESSION", exposures(self.cluster, self.resource), "the grant is still active")
            self.assertIn(
                "connections of dev1 may still use the role orders_read", self.revoke(grant, code=EXIT_FAILED).stderr
            )
            self.provisioner.stop()
            self.provisioner.start()
            eventually(
                "the next process reports that the role may still be usable",
                lambda: self.provisioner.log().count("may still be usable") >= 2,
            )
            wait_scanned(self.cluster, self.resource)
            self.assertEqual((outcome(self.cluster, grant), old.ask("SELECT current_user")), (FAILED, "orders_read"))
            with self.server.session("dev1", "orders") as new:
                self.server.sql(f"SELECT pg_terminate_backend({backend})")
                wait_enforced(self.cluster, grant)
                self.assertEqual(new.ask("SELECT 1"), "1")

    @starts_own_provisioner
    def test_G5_a_locked_provisioner_removes_its_roles_and_a_replaced_one_keeps_them(self):
        # Use a separate cluster, because this test's exposure would make other tests' locks fail.
        self.cluster = self.enterContext(Cluster(nodes=1, settings=LONG_LEASES))
        replaced = self.start_provisioner("locked")
        self.addCleanup(replaced.stop)
        self.grant()
        with self.server.session("dev1", "orders") as session:
            self.provisioner = self.start_provisioner("locked")
            eventually("the replaced process has exited", lambda: replaced.process.poll() is not None)
            self.provisioner.wait_settled(2)
            self.assertEqual(session.ask("SELECT 1"), "1")
            self.cluster.lapse("operator", "lock", "point", "locked", "--reason", "key lost", "--until", "committed")
            eventually("the locked process has exited", lambda: self.provisioner.process.poll() is not None)
            self.assertEqual((self.has_role("dev1", "orders_read"), self.server.backends("dev1")), (False, []))
        self.assertEqual(self.provisioner.process.returncode, EXIT_FAILED)

    def test_G5_the_session_of_a_dropped_account_is_an_exposure(self):
        self.server.sql("CREATE ROLE dev3 LOGIN")
        grant = self.cluster.request_active(resource=self.resource, actions=["read"], subject="user:dev3")
        eventually("dev3 has the role", lambda: self.has_role("dev3", "orders_read"))
        with self.server.session("dev3", "orders") as session:
            session.ask("SET ROLE orders_read")
            self.server.sql("DROP ROLE dev3; CREATE ROLE dev3 LOGIN")
            self.assertEqual(session.ask("SELECT current_user"), "orders_read")
            self.assertIn("of a dropped account may still use the role", self.revoke(grant, code=EXIT_FAILED).stderr)
        wait_enforced(self.cluster, grant)

    def start_slow_login(self, user, options):
        """Starts a psql whose backend sleeps during its startup, and then prints its role."""
        conninfo = f"{self.server.conninfo(user, 'orders')} options='{options}'"
        process = subprocess.Popen(
            ["psql", "-XAtq", conninfo, "-c", "SELECT current_user", "-f", "-"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process

    def starting_backends(self):
        return self.server.sql("SELECT pid FROM pg_locks WHERE classid = 'pg_database'::regclass").split()

    def test_G5_a_starting_backend_is_terminated_only_if_it_belongs_to_the_account(self):
        """During post_auth_delay, a backend already has its role, and pg_stat_activity does not show its account."""
        grant = self.grant()
        self.enterContext(socket.create_connection(("127.0.0.1", self.server.port)))  # It never authenticates.
        self.start_slow_login("dev1", "-c role=orders_read -c post_auth_delay=600")
        (hidden,) = eventually("dev1's backend is starting", self.starting_backends)
        bystander = self.start_slow_login("app", "-c post_auth_delay=600")
        self.start_slow_login("postgres", "-c post_auth_delay=600")
        eventually("all three backends are starting", lambda: len(self.starting_backends()) == 3)
        self.addCleanup(
            self.server.sql, "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE classid = 'pg_database'::regclass"
        )
        self.revoke(grant, until="committed")

        def is_enforced_despite_more_logins():
            if len(self.starting_backends()) < 20:
                self.start_slow_login("app", "-c post_auth_delay=3")
            return outcome(self.cluster, grant) == ENFORCED

        eventually("the revocation is enforced", is_enforced_despite_more_logins, pause_s=0.2)
        self.assertNotIn(hidden, self.starting_backends())
        self.assertEqual(self.server.backends("dev1"), [])
        self.assertEqual(bystander.communicate("SELECT 'still here'")[0].split(), ["app", "still", "here"])

    def test_G5_a_login_that_withholds_its_password_cannot_assume_the_role_after_the_revocation(self):
        """A group in pg_hba.conf makes the backend cache the account's memberships before it requests the password."""
        hba = (self.server.data / "pg_hba.conf").read_text()
        self.addCleanup(self.server.reload)
        self.addCleanup(self.server.set_hba, hba)
        self.server.sql("CREATE ROLE staff; ALTER ROLE dev1 PASSWORD 'secret'")
        self.addCleanup(self.server.sql, "DROP ROLE staff; ALTER ROLE dev1 PASSWORD NULL")
        self.server.set_hba("host all +staff 127.0.0.1/32 reject\nhost all dev1 127.0.0.1/32 password\n" + hba)
        self.server.reload()
        grant = self.grant()

        def send(login, kind, body):
            login.sendall(kind + (len(body) + 4).to_bytes(4, "big") + body)

        def start_login():
            login = self.enterContext(socket.create_connection(("127.0.0.1", self.server.port)))
            send(login, b"", b"\0\3\0\0user\0dev1\0database\0postgres\0\0")
            return login.recv(9, socket.MSG_WAITALL) == b"R\0\0\0\x08\0\0\0\3" and login

        login = eventually("the server requests the password", start_login)
        with self.server.session("app", "orders") as bystander:
            is_confirmed = self.revoke(grant, code=None).returncode == 0
            send(login, b"p", b"secret\0")
            with contextlib.suppress(ConnectionError):
                send(login, b"Q", b"SET ROLE orders_read\0")
                send(login, b"X", b"")
                self.assertFalse(b"SET\0" in login.makefile("rb").read() and is_confirmed)
            wait_enforced(self.cluster, grant)
            self.assertEqual((self.server.backends("dev1"), bystander.ask("SELECT 1")), ([], "1"))

    @starts_own_provisioner
    def test_G5_a_grant_on_an_abandoned_connection_cannot_follow_the_revocation(self):
        for name in "timeout", "restart":
            with self.subTest(name), GrantDelay(self.server.socket) as relay:
                self.provisioner = self.start_provisioner(
                    name, server=f"host=127.0.0.1 port={relay.port} user=lapse_provisioner dbname=orders"
                ).wait_settled()
                grant = self.cluster.request_active(resource=self.resource, actions=["read"])
                eventually("the GRANT is in transit", lambda: relay.held)
                if name == "restart":
                    self.provisioner.stop()
                self.revoke(grant, until="committed")
                if name == "restart":
                    self.provisioner.start()
                wait_enforced(self.cluster, grant)
                self.provisioner.stop()
                relay.deliver()
                self.assertFalse(self.has_role("dev1", "orders_read"))

    def test_G5_a_crash_of_the_server_does_not_undo_a_revocation(self):
        """The server commits asynchronously by default, and its WAL writer is suspended."""
        grant = self.grant()
        writer = int(self.server.sql("CHECKPOINT; SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'"))
        os.kill(writer, signal.SIGSTOP)
        try:
            self.revoke(grant)
            self.provisioner.stop()
        finally:
            os.kill(writer, signal.SIGKILL)
        eventually("the server has crashed", lambda: "reinitializing" in self.server.log())
        eventually("the server has recovered", lambda: self.can_connect("app"))
        self.assertFalse(self.has_role("dev1", "orders_read"))

    def start_with_standby(self, name):
        """Replaces the class's server with a new primary and its standby, and starts a provisioner for both."""
        hba = TRUST + "host replication all 127.0.0.1/32 trust\n"
        self.server = self.enterContext(Postgres({"cluster_name": "first", "wal_keep_size": "64MB"}, hba))
        self.server.sql("CREATE DATABASE orders")
        self.server.sql(ACCOUNTS + documents.block("docs/guides/databases.md", "CREATE ROLE lapse_provisioner"))
        standby = self.enterContext(Standby(self.server, settings={"cluster_name": "second"}, hba=hba))
        self.provisioner = self.start_provisioner(
            name, f"server.second = {standby.conninfo('lapse_provisioner', 'orders')}"
        ).wait_settled()
        return standby

    def assert_session_is_terminated(self, server, grant):
        eventually("dev1 can log in", lambda: server.psql("dev1", "SELECT 1", "orders").returncode == 0)
        with server.session("dev1", "orders"), server.session("app", "orders") as bystander:
            self.revoke(grant, until="committed")
            wait_enforced(self.cluster, grant)
            self.assertEqual((server.backends("dev1"), bystander.ask("SELECT 1")), ([], "1"))
        self.assertNotEqual(server.psql("dev1", "SELECT 1", "orders").returncode, 0)

    @starts_own_provisioner
    def test_G5_a_standby_must_replay_the_revocation_even_if_it_never_had_the_role(self):
        standby = self.start_with_standby("lagging")
        standby.sql("SELECT pg_wal_replay_pause()")
        eventually("the replay is paused", lambda: standby.sql("SELECT pg_get_wal_replay_pause_state()") == "paused")
        first = self.grant()
        self.assert_conflict(first, "the server second has not replayed the revocation yet")
        second = self.grant()  # The lag does not delay a new grant.
        standby.sql("SELECT pg_wal_replay_resume()")
        wait_enforced(self.cluster, first)
        self.assert_session_is_terminated(standby, second)

    @starts_own_provisioner
    def test_G5_a_session_that_blocks_the_replay_of_its_revocation_is_terminated(self):
        standby = self.start_with_standby("blocked")
        standby.configure({"max_standby_streaming_delay": -1})
        standby.reload()
        self.server.sql("CREATE TABLE items (); GRANT SELECT ON items TO orders_read", "orders")
        grant = self.grant()
        eventually("dev1 can read", lambda: standby.psql("dev1", "TABLE items", "orders").returncode == 0)
        with standby.session("dev1", "orders") as session, standby.session("app", "orders") as bystander:
            session.ask("BEGIN; TABLE items")
            self.server.sql("TRUNCATE items", "orders")
            self.revoke(grant, until="committed")
            wait_enforced(self.cluster, grant)
            self.assertEqual((standby.backends("dev1"), bystander.ask("SELECT 1")), ([], "1"))

    @starts_own_provisioner
    def test_a_delayed_scan_of_many_roles_needs_few_connections_and_keeps_the_precise_exposure(self):
        standby, accounts = self.start_with_standby("many"), [f"staff{i}" for i in range(200)]
        exceed_exposure_grants(self.cluster, self.resource)
        grant = self.grant()
        self.provisioner.stop()
        self.revoke(grant, code=ABSENT)
        self.server.sql(
            "".join(f"CREATE ROLE {account};" for account in accounts)
            + f"SET ROLE lapse_provisioner; GRANT orders_read TO {', '.join(accounts)}"
        )
        standby.sql("SELECT pg_wal_replay_pause()")
        eventually("the replay is paused", lambda: standby.sql("SELECT pg_get_wal_replay_pause_state()") == "paused")
        endpoint, path = self.cluster.nodes[0].endpoint, self.provisioner.path
        host, port = endpoint.rsplit(":", 1)
        relay = self.enterContext(Relay((host, int(port))))
        path.write_text(path.read_text().replace(endpoint, f"127.0.0.1:{relay.port}"))
        self.provisioner.start()
        eventually("each removal is late", lambda: self.provisioner.log().count("timed out revoking") > len(accounts))
        self.assertIn(relay.connections, range(1, len(accounts) // 2))
        self.assertEqual(re.findall("ABSENT|SESSION|TRUNCATED", exposures(self.cluster, self.resource)), ["ABSENT"])
        self.assertNotEqual(outcome(self.cluster, grant), ENFORCED)
        standby.sql("SELECT pg_wal_replay_resume()")
        wait_enforced(self.cluster, grant)
        self.assertEqual(standby.sql("SELECT count(*) FROM pg_auth_members WHERE member::regrole::text ~ 'staff'"), "0")

    @starts_own_provisioner
    def test_restarts_and_a_switchover_need_no_attestation(self):
        new, old = self.start_with_standby("switchover"), self.server
        grant = self.grant()
        new.stop()
        new.start()
        self.assert_session_is_terminated(new, grant)

        grant = self.grant()
        old.stop()
        new.promote()
        self.server = new
        (old.data / "standby.signal").touch()
        old.configure({"primary_conninfo": new.conninfo(host="127.0.0.1")})
        old.start()
        self.assert_session_is_terminated(old, grant)
        self.assert_session_is_terminated(new, self.grant())

        grant = self.grant()
        self.provisioner.stop()  # It has started before the switchover.
        self.revoke(grant, code=ABSENT)
        self.provisioner.start()
        wait_enforced(self.cluster, grant)

        grant = self.grant()
        eventually("the role has replicated", lambda: old.psql("dev1", "SELECT 1", "orders").returncode == 0)
        old.sql("SELECT pg_promote()")  # Both servers accept writes now.
        self.assert_session_is_terminated(old, grant)
        self.assertFalse(self.can_connect("dev1"))

    @starts_own_provisioner
    def test_G5_a_recreated_container_resolves_an_absence_only_at_the_same_server(self):
        # Use a separate cluster, because this test's exposure would make other tests' locks fail.
        self.cluster = self.enterContext(Cluster(nodes=1, settings=LONG_LEASES))
        link, other = self.cluster.dir / ".s.PGSQL.5432", self.enterContext(Postgres())
        other.sql("CREATE DATABASE orders")
        other.sql(ACCOUNTS + documents.block("docs/guides/databases.md", "CREATE ROLE lapse_provisioner"))
        link.symlink_to(self.server.socket)
        self.provisioner = self.start_provisioner(
            "container", server=f"host={link.parent} port=5432 user=lapse_provisioner dbname=orders"
        ).wait_settled()
        self.provisioner.restart_as_container("first")
        grant = self.grant()
        with self.server.session("dev1", "orders"):
            self.provisioner.stop()
            self.revoke(grant, code=ABSENT)
            self.provisioner.restart_as_container("second")
            wait_enforced(self.cluster, grant)
            self.assertEqual(self.server.backends("dev1"), [])
        grant = self.grant()
        self.provisioner.stop()
        link.unlink()
        link.symlink_to(other.socket)
        self.provisioner.restart_as_container("third")
        self.revoke(grant, code=ABSENT)
        self.assertTrue(self.can_connect("dev1"))
        self.server.sql("SET ROLE lapse_provisioner; REVOKE orders_read FROM dev1")

    @unittest.skipUnless(os.geteuid() == 0, "requires root")
    @starts_own_provisioner
    def test_a_run_as_root_leaves_only_files_of_the_service_user(self):
        state = self.cluster.dir / "manual.state"
        state.mkdir(0o700)
        os.chown(state, 65534, 65534)
        self.provisioner = self.start_provisioner("manual", f"[point]\nstate-directory = {state}").wait_settled()
        eventually("the history is saved", (state / "history.json").exists)
        self.assertEqual(self.provisioner.stop(), 0)
        self.assertEqual({path.stat().st_uid for path in state.rglob("*")}, {65534})

    @starts_own_provisioner
    def test_G11_a_provisioner_does_not_start_in_the_state_directory_of_a_running_one(self):
        state = f"[point]\nstate-directory = {self.cluster.dir}/locked.state"
        self.provisioner = self.start_provisioner("locked", state).wait_settled()
        second = subprocess.run(self.provisioner.args, capture_output=True, text=True, timeout=60)
        self.assertIn("another provisioner is using it", second.stderr)
        self.grant()
        eventually("dev1 has the role", lambda: self.has_role("dev1", "orders_read"))

    def start_at_moving_address(self, name, has_state):
        """Replaces the class's cluster and server, and starts a provisioner at an address that `move_address` moves.
        Returns a copy of the server, which differs only in its start time."""
        self.cluster = self.enterContext(Cluster(nodes=1, settings=LONG_LEASES))
        self.server = self.enterContext(Postgres())
        copy = self.enterContext(Postgres().share_port(self.server))
        for server in self.server, copy:
            server.sql("CREATE DATABASE orders")
            server.sql(ACCOUNTS + documents.block("docs/guides/databases.md", "CREATE ROLE lapse_provisioner"))
        self.move_address(self.server)
        state = f"[point]\nstate-directory = {self.cluster.dir}/state" if has_state else ""
        address = f"host={self.cluster.dir} port=5432 user=lapse_provisioner dbname=orders"
        self.provisioner = self.start_provisioner(name, state, server=address).wait_settled()
        return copy

    def move_address(self, server):
        (self.cluster.dir / "new").symlink_to(server.socket)
        (self.cluster.dir / "new").rename(self.cluster.dir / ".s.PGSQL.5432")

    def assert_scan_is_no_evidence(self, grant):
        """Starts the stopped provisioner, and asserts that its scan leaves the grant's exposure open."""
        scans = self.provisioner.log().count("left by earlier processes")
        self.provisioner.start().wait_settled(scans + 1)
        # The receipt of another revocation follows the scan's report.
        self.revoke(self.cluster.request_active(resource=self.resource, actions=["connect"]))
        self.revoke(grant, code=ABSENT)

    @starts_own_provisioner
    def test_G5_a_scan_of_another_server_at_the_same_address_is_no_evidence(self):
        for has_state in True, False:
            other = self.start_at_moving_address("other", has_state)
            if not has_state:  # Only the record distinguishes a copy with the same port and timeline.
                other.stop()
                other.port += 1
                other.configure({"port": other.port})
                other.start()
            self.grants.clear()
            grant = self.grant()
            self.provisioner.stop()
            self.move_address(other)
            self.assert_scan_is_no_evidence(grant)
            self.assertTrue(self.can_connect("dev1"))
            self.provisioner.stop()
            self.move_address(self.server)
            self.provisioner.start()
            wait_enforced(self.cluster, grant)

            grant = self.grant()
            self.provisioner.stop()
            self.server.stop(signal.SIGQUIT)
            self.revoke(grant, code=ABSENT)
            self.server.start()
            self.provisioner.start()
            wait_enforced(self.cluster, grant)
            self.assertFalse(self.can_connect("dev1"))
            self.provisioner.stop()

    @starts_own_provisioner
    def test_G5_a_scan_is_no_evidence_if_the_address_has_moved_and_returned(self):
        other = self.start_at_moving_address("returned", has_state=True)
        first, _ = self.server, self.grant()
        self.fail_over(other)
        grant = self.grant("write")
        self.provisioner.stop()
        self.move_address(first)
        self.assert_scan_is_no_evidence(grant)
        self.assertTrue(self.can_connect("dev1"))
        self.server = first

    def fail_over(self, server):
        self.move_address(server)
        self.server.sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename ~ 'provisioner'")
        self.server = server

    @starts_own_provisioner
    def test_a_restart_after_a_failover_needs_no_attestation_for_later_grants(self):
        other, earlier = self.start_at_moving_address("later", has_state=True), self.grant()
        self.fail_over(other)
        self.assertIn("failed over", self.revoke(earlier, code=EXIT_FAILED).stderr)
        (record,) = self.cluster.dir.glob("state/server-" + "?" * 16)
        eventually("the provisioner has accepted the move", lambda: not json.loads(record.read_text())["has_moved"])
        grant = self.grant()
        self.provisioner.stop()
        self.revoke(grant, code=ABSENT)
        self.provisioner.start()
        wait_enforced(self.cluster, grant)

    def assert_conflict(self, grant, reason):
        """Revokes the grant. Access must be denied, and the revocation must report `reason` as the cause of its
        incomplete enforcement."""
        self.assertIn(reason, self.revoke(grant, code=EXIT_FAILED).stderr)
        self.assertFalse(self.can_connect("dev1"))

    def test_standby_sessions_are_terminated_if_configured_and_otherwise_reported(self):
        with Standby(self.server) as standby:
            self.assertIn(
                "the standby walreceiver (127.0.0.1) is not managed by the provisioner", self.provisioner.check()[0]
            )
            grant = self.grant()
            eventually(
                "the role is replicated to the standby",
                lambda: standby.psql("dev1", "SELECT 1", "orders").returncode == 0,
            )
            with standby.session("dev1", "orders") as session:
                self.assert_conflict(grant, "the standby walreceiver (127.0.0.1) is not managed by the provisioner")
                self.assertEqual(session.ask("SELECT 1"), "1")
            self.provisioner.stop()
            self.provisioner = self.start_provisioner(
                "copies", f"server.walreceiver = {standby.conninfo('lapse_provisioner', 'orders')}"
            )
            self.assertEqual(self.provisioner.check()[1], 0)
            grant = self.grant()
            eventually(
                "the role is replicated to the standby",
                lambda: standby.psql("dev1", "SELECT 1", "orders").returncode == 0,
            )
            with standby.session("dev1", "orders") as session:
                self.revoke(grant)
                self.assertEqual(standby.backends("dev1"), [])
                session.wait_ended()
            self.assertNotEqual(standby.psql("dev1", "SELECT 1", "orders").returncode, 0)
            standby.stop()
            self.assertIn("copies: server.walreceiver: PostgreSQL: connection", self.provisioner.check()[0])
            self.assert_conflict(self.grant(), "the server walreceiver is unreachable")
            standby.start()
            self.fail_over_to(standby)

    def fail_over_to(self, standby):
        """Makes the provisioner's address resolve to another server, while a session is still open on the old
        server."""
        self.provisioner.stop()
        either = (
            f"host=127.0.0.1,127.0.0.1 port={self.server.port},{standby.port} user=lapse_provisioner dbname=orders "
            "target_session_attrs=read-write"
        )
        self.provisioner = self.start_provisioner("failover", server=either)
        grant = self.grant()
        with self.server.session("dev1", "orders") as session:
            standby.promote()
            self.server.sql("ALTER SYSTEM SET default_transaction_read_only = on; ")
            self.server.sql(
                "SELECT pg_reload_conf(); SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = "
                "'lapse_provisioner'"
            )
            self.assertIn("the database has failed over to another server", self.revoke(grant, code=EXIT_FAILED).stderr)
            self.assertEqual(session.ask("SELECT 1"), "1")
        self.server.sql("ALTER SYSTEM RESET default_transaction_read_only")
        self.server.sql("SELECT pg_reload_conf()")
        eventually(
            "the old server accepts writes again",
            lambda: self.server.sql("SHOW default_transaction_read_only") == "off",
        )
        self.server.sql("REVOKE orders_read FROM dev1 GRANTED BY lapse_provisioner")

    def test_replication_client_counts_as_a_standby_until_its_feedback_shows_otherwise(self):
        address = self.server.conninfo(host="127.0.0.1") + " application_name=newcomer"
        with contextlib.closing(
            psycopg2.connect(address, connection_factory=psycopg2.extras.PhysicalReplicationConnection)
        ) as connection:
            stream = connection.cursor()
            stream.start_replication(start_lsn=self.server.sql("SELECT pg_current_wal_flush_lsn()"))
            eventually(
                "the client is streaming",
                lambda: self.server.sql("SELECT state FROM pg_stat_replication WHERE application_name = 'newcomer'")
                == "streaming",
            )
            self.assertIn(
                "the standby newcomer (127.0.0.1) is not managed by the provisioner", self.provisioner.check()[0]
            )
            stream.send_feedback(force=True)  # Like pg_receivewal, the client reports that it has replayed nothing.
            eventually(
                "the client is no longer reported as a standby", lambda: "newcomer" not in self.provisioner.check()[0]
            )

    @unittest.skipUnless(shutil.which("pgbouncer"), "PgBouncer is not installed: install pgbouncer")
    @starts_own_provisioner
    def test_pooler_in_front_of_the_server_is_reported(self):
        directory = private_directory("lapse-pooler-", unprivileged())
        self.addCleanup(shutil.rmtree, directory)
        (directory / "users").write_text('"lapse_provisioner" ""\n')
        (directory / "conf").write_text(
            f"[databases]\n* = host={self.server.dir} port={self.server.port}\n[pgbouncer]\nlisten_addr =\n"
            f"unix_socket_dir = {directory}\n"
            f"listen_port = 5432\nauth_type = trust\nauth_file = {directory}/users\n"
            "ignore_startup_parameters = extra_float_digits\n"
        )
        pooler = subprocess.Popen(
            ["pgbouncer", "-q", directory / "conf"],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            **unprivileged(),
        )
        self.addCleanup(pooler.wait)
        self.addCleanup(pooler.kill)
        eventually("PgBouncer is listening", lambda: (directory / ".s.PGSQL.5432").exists())
        self.provisioner = self.start_provisioner(
            "pooler", server=f"host={directory} port=5432 user=lapse_provisioner dbname=orders"
        )
        self.assertIn("there is a connection pooler in between", self.provisioner.check()[0])
        self.assert_conflict(self.grant(), "there is a connection pooler in between")

    def test_role_that_can_log_in_directly_prevents_an_enforced_outcome(self):
        self.server.sql("ALTER ROLE orders_read LOGIN")
        self.addCleanup(self.server.sql, "ALTER ROLE orders_read NOLOGIN")
        self.assertIn(
            "any former member of the role orders_read may be able to log in as that role: "
            "ALTER ROLE orders_read NOLOGIN",
            self.provisioner.check()[0],
        )
        grant = self.grant()
        self.assert_conflict(grant, "may be able to log in as that role")
        self.server.sql("ALTER ROLE orders_read VALID UNTIL '1970-01-01'")  # This invalidates any password of the role.
        wait_enforced(self.cluster, grant)
        self.assertEqual(self.provisioner.check()[1], 0)

    def test_prepared_transaction_is_reported(self):
        grant = self.grant("write")
        with self.server.session("dev1", "orders") as session:
            session.ask(
                "SET ROLE orders_write; BEGIN; SELECT pg_advisory_xact_lock(1); PREPARE TRANSACTION 'order 4711'"
            )
        self.assert_conflict(grant, "the prepared transaction 'order 4711'")
        self.server.sql("ROLLBACK PREPARED 'order 4711'", "orders")
        wait_enforced(self.cluster, grant)

    def test_many_removals_share_their_checks_and_only_the_account_with_remaining_access_is_reported(self):
        accounts = [f"batch{i}" for i in range(100)]
        self.server.sql("".join(f"CREATE ROLE {account} LOGIN;" for account in accounts))
        self.addCleanup(self.server.sql, f"DROP ROLE {', '.join(accounts)}, batch_deputy")
        self.provisioner.stop()
        self.server.sql("ALTER ROLE lapse_provisioner SET log_statement = 'all'")
        self.addCleanup(self.server.sql, "ALTER ROLE lapse_provisioner RESET log_statement")
        self.server.sql(
            "CREATE ROLE batch_deputy; GRANT orders_read TO batch_deputy; GRANT batch_deputy TO batch90; "
            f"SET ROLE lapse_provisioner; GRANT orders_read TO {', '.join(accounts)}"
        )
        self.provisioner.start()
        eventually("the other removals are verified", lambda: self.provisioner.log().count("access ended") >= 99)
        eventually("batch90 is reported", lambda: "SESSION" in exposures(self.cluster, self.resource), pause_s=0.2)
        self.assertEqual(re.findall(r"SESSION .*user:(\w+)", exposures(self.cluster, self.resource)), ["batch90"])
        # The accounts in the batch of batch90 are checked individually, and there are two batches.
        checked_alone = set(re.findall(r"\$1 = '\{(batch\d+),orders_read\}'", self.server.log()))
        self.assertIn(len(checked_alone), range(1, 65))
        self.server.sql("REVOKE batch_deputy FROM batch90")
        eventually("the exposure is resolved", lambda: "SESSION" not in exposures(self.cluster, self.resource))

    @starts_own_provisioner
    def test_access_that_persists_without_a_connection_is_reported(self):
        """The database user dev1 owns a schema, so objects that it creates can outlast its connection."""
        self.server.sql(
            "CREATE SCHEMA dev1 AUTHORIZATION dev1; GRANT CONNECT ON DATABASE orders TO dev1; "
            "CREATE TABLE ledger (id INT); ALTER TABLE ledger OWNER TO orders_write; "
            "CREATE TABLE notes (id INT); GRANT ALL ON notes TO orders_write",
            "orders",
        )
        self.provisioner = self.start_provisioner("leftovers", "account.dev1 = user:dev1")
        as_reader = "GRANT USAGE, CREATE ON SCHEMA dev1 TO orders_read; SET ROLE orders_read; "
        for action, user, does, reason, undo in [
            (
                "read",
                "dev1",
                as_reader + "CREATE VIEW dev1.spy AS SELECT * FROM ledger; GRANT SELECT ON dev1.spy TO dev1",
                "view dev1.spy still runs with the privileges of orders_read",
                "DROP VIEW dev1.spy",
            ),
            (
                "read",
                "dev1",
                as_reader + "CREATE FUNCTION dev1.f() RETURNS INT SECURITY DEFINER RETURN 1",
                "function dev1.f() still runs with the privileges of orders_read",
                "DROP FUNCTION dev1.f",
            ),
            (
                "write",
                "dev1",
                "SET ROLE orders_write; GRANT SELECT (id) ON ledger TO dev1",
                "REVOKE ALL ON public.ledger FROM dev1",
                "DROP TABLE ledger",
            ),
            (
                "write",
                "dev1",
                "CREATE FUNCTION dev1.t() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'; "
                "CREATE TRIGGER t BEFORE INSERT ON notes FOR EACH ROW EXECUTE FUNCTION dev1.t()",
                "the trigger t of public.notes runs dev1.t(), which is owned by dev1",
                "DROP TABLE notes",
            ),
            (
                "write",
                "postgres",
                "GRANT orders_read TO orders_write WITH ADMIN OPTION; SET ROLE orders_write; GRANT orders_read TO dev1",
                "a user acting as orders_write has granted orders_read to dev1",
                "REVOKE orders_read FROM dev1 GRANTED BY orders_write; REVOKE ADMIN OPTION FOR orders_read FROM "
                "orders_write",
            ),
            (
                "read",
                "postgres",
                "CREATE ROLE lead; GRANT orders_read TO lead; GRANT lead TO dev1",
                "dev1 already has the role orders_read",
                "DROP ROLE lead",
            ),
            (
                "read",
                "postgres",
                "ALTER ROLE dev1 RENAME TO dev9",
                "dev1 may have been renamed to dev9",
                "ALTER ROLE dev9 RENAME TO dev1; REVOKE orders_read FROM dev1",
            ),
        ]:
            with self.subTest(reason):
                grant = self.grant(action)
                done = self.server.psql(user, does, "orders")
                self.assertEqual(done.returncode, 0, done.stderr)
                self.assertIn(reason, self.revoke(grant, code=EXIT_FAILED).stderr)
                self.server.sql(undo, "orders")
                wait_enforced(self.cluster, grant)
        self.server.sql("DROP SCHEMA dev1 CASCADE; REVOKE CONNECT ON DATABASE orders FROM dev1", "orders")

    def start_with_two_users(self, name):
        """Replaces the class's server with one on which dev1 and dev2 are people, and orders_write owns a table."""
        self.server = self.enterContext(Postgres())
        self.server.sql("CREATE DATABASE orders")
        self.server.sql(
            ACCOUNTS
            + documents.block("docs/guides/databases.md", "CREATE ROLE lapse_provisioner")
            + "CREATE ROLE dev2 LOGIN; CREATE ROLE people; GRANT people TO dev1, dev2;"
            "CREATE TABLE items AS SELECT 1 id; GRANT SELECT ON items TO orders_read;"
            "ALTER TABLE items OWNER TO orders_write; GRANT CREATE ON SCHEMA public TO orders_write",
            "orders",
        )
        self.provisioner = self.start_provisioner(name, "people-role = people").wait_settled()

    def grant_to_dev2(self, action="read"):
        self.grants.append(self.cluster.request_active(resource=self.resource, actions=[action], subject="user:dev2"))
        eventually("dev2 has the role", lambda: self.has_role("dev2", f"orders_{action}"))
        return self.grants[-1]

    def run_as(self, user, sql):
        self.assertEqual(self.server.psql(user, sql, "orders").stderr, "")

    @starts_own_provisioner
    def test_G11_a_second_user_has_no_errors_and_is_revoked_despite_the_leftovers_of_others(self):
        self.start_with_two_users("bystander")
        self.server.sql("CREATE DATABASE billing")
        self.server.sql("CREATE ROLE billing_job LOGIN")
        tenant = self.enterContext(self.server.session("billing_job", "billing"))
        own = self.grant_to_dev2()
        second = self.enterContext(self.server.session("dev2", "orders"))
        with steady_requests(lambda: self.assertEqual(tenant.ask("SELECT 1"), "1"), pause_s=0.02):
            with steady_requests(lambda: self.assertEqual(second.ask("TABLE items"), "1"), pause_s=0.02):
                self.server.sql("DROP ROLE billing_job")
                grant = self.grant()
                with self.server.session("dev1", "orders") as busy:
                    busy.send("SELECT pg_sleep(600)")
                    self.revoke(grant)
                grant = self.grant("write")
                self.run_as(
                    "dev1",
                    "SET ROLE orders_write; CREATE VIEW spy AS TABLE items;"
                    "CREATE FUNCTION spy() RETURNS INT SECURITY DEFINER RETURN 1",
                )
                self.assertIn("public.spy() still runs", self.revoke(grant, code=EXIT_FAILED).stderr)
                self.grant()
                left = self.enterContext(self.server.session("dev1", "orders"))
                temporary_trigger = (
                    "SET ROLE orders_read; CREATE FUNCTION pg_temp.f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';"
                    "RESET ROLE; CREATE TEMP TABLE t ();"
                    "CREATE TRIGGER g BEFORE INSERT ON t EXECUTE FUNCTION pg_temp.f()"
                )
                self.assertEqual(left.ask(temporary_trigger), "")
            self.revoke(own)
            self.assertEqual((self.server.backends("dev2"), self.can_connect("dev2")), ([], False))
            self.revoke(self.grant_to_dev2("write"))  # The objects of that role are older than the grant.
        output = self.provisioner.check()[0]
        for finding in "view public.spy", "function public.spy()", "the trigger g of", "of a dropped account":
            self.assertIn(finding, output)
        self.server.sql("DROP VIEW spy; DROP FUNCTION spy", "orders")
        wait_enforced(self.cluster, grant)

    @starts_own_provisioner
    def test_G5_an_object_fails_the_revocation_if_the_user_may_have_left_it_or_can_use_it(self):
        self.start_with_two_users("attribution")
        view = "SET ROLE orders_write; CREATE VIEW spy AS TABLE items; RESET ROLE;"
        connects = "GRANT CONNECT ON DATABASE orders TO people;"
        trigger = (
            "CREATE FUNCTION spy() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END'; CREATE TABLE notes ();"
            "ALTER FUNCTION spy OWNER TO orders_write;"
            "CREATE TRIGGER spy BEFORE INSERT ON notes EXECUTE FUNCTION spy();"
        )
        definer = "SET ROLE orders_write; CREATE FUNCTION spy() RETURNS INT SECURITY DEFINER RETURN 1;"
        # Each case has the SQL that runs before dev2's grant, and the SQL that dev2 runs as orders_write.
        for before, during, code in [
            (view + connects, "", 0),
            (trigger, "", 0),
            (definer + "REVOKE ALL ON FUNCTION spy FROM PUBLIC; RESET ROLE;" + connects, "", 0),
            (view, "CREATE OR REPLACE VIEW spy AS SELECT id + 1 id FROM items", EXIT_FAILED),
            (view, "GRANT SELECT ON spy TO app", EXIT_FAILED),
            (view, "GRANT SELECT (id) ON spy TO app", EXIT_FAILED),
            (trigger, "CREATE OR REPLACE FUNCTION spy() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END;'", EXIT_FAILED),
            (view + connects + "GRANT SELECT (id) ON spy TO people", "", EXIT_FAILED),
            (
                view + connects + "CREATE VIEW outer_spy AS TABLE spy; GRANT SELECT ON outer_spy TO people",
                "",
                EXIT_FAILED,
            ),
            (connects + definer, "", EXIT_FAILED),
            (connects + trigger, "", EXIT_FAILED),
        ]:
            with self.subTest(before + during):
                self.server.sql(before, "orders")
                grant = self.grant_to_dev2("write")
                self.run_as("dev2", "SET ROLE orders_write;" + during)
                done = self.revoke(grant, code=None)
                self.server.sql(
                    "DROP VIEW IF EXISTS spy CASCADE; DROP TABLE IF EXISTS notes; DROP FUNCTION IF EXISTS spy;"
                    "REVOKE CONNECT ON DATABASE orders FROM people",
                    "orders",
                )
                wait_enforced(self.cluster, grant)
                self.assertEqual((done.returncode, "spy" in done.stderr), (code, code != 0), done.stderr)

        # An object from an earlier grant is still the user's, also after a restart and for another role.
        first = self.grant_to_dev2("write")
        self.run_as("dev2", view)
        self.revoke(first, code=EXIT_FAILED)
        self.assertIn("view public.spy", self.revoke(self.grant_to_dev2(), code=EXIT_FAILED).stderr)
        last = self.grant_to_dev2("write")
        self.provisioner.stop()
        self.provisioner.start().wait_settled(2)
        self.assertIn("view public.spy", self.revoke(last, code=EXIT_FAILED).stderr)
        self.server.sql("DROP VIEW spy", "orders")
        wait_enforced(self.cluster, last)

    @starts_own_provisioner
    def test_role_that_owns_objects_causes_a_warning_in_the_check_and_at_the_start(self):
        self.start_with_two_users("owners")
        self.grant()
        with self.server.session("dev1", "orders") as session:
            session.ask("SET ROLE orders_read; CREATE TEMP TABLE scratch (note text)")
            output, code = self.provisioner.check()
        self.assertEqual((re.findall(r"warning: the role (\w+) owns", output), code), (["orders_write"], 0))
        self.assertEqual(re.findall(r"the role (\w+) owns", self.provisioner.log()), ["orders_write"])

    @starts_own_provisioner
    def test_G5_standbys_that_share_a_name_are_counted(self):
        listed = self.start_with_standby("namesakes")
        reason = "the standby second (127.0.0.1) is not managed by the provisioner, but shares the name"
        self.revoke(self.grant())
        for upstream in listed, self.server:
            namesake = Standby(self.server, settings={"cluster_name": "second"})
            (namesake.data / "postgresql.auto.conf").write_text(
                f"primary_conninfo = '{upstream.conninfo(host='127.0.0.1')}'"
            )
            with namesake:
                self.assertIn(reason, self.provisioner.check()[0])
                self.assert_conflict(self.grant(), reason)
        # These exposures need an attestation, and would fail every later lock of dev1.
        self.cluster.lapse("operator", "exposures", "resolve", "--point", "namesakes", "--reason", "both are stopped")

    def test_application_account_is_never_modified(self):
        with self.server.session("app", "orders") as application:
            grant = self.cluster.request_active(resource=self.resource, subject="user:app")
            eventually(
                "the log reports a possible application account",
                lambda: "it may be an application's account" in self.provisioner.log(),
            )
            self.revoke(grant)
            self.assertIn(
                "the role was not granted: app has other privileges",
                self.cluster.output("operator", "evidence", grant.id),
            )
            self.assertEqual(application.ask("SELECT 'the shop works'"), "the shop works")
            self.assertFalse(self.has_role("app", "orders_read"))

    @starts_own_provisioner
    def test_people_role_selects_the_managed_accounts(self):
        self.server.sql("CREATE ROLE staff")
        self.provisioner = self.start_provisioner("people", "people-role = staff")
        self.grants.append(self.cluster.request_active(resource=self.resource))
        eventually("the log reports the missing role", lambda: "it lacks the role staff" in self.provisioner.log())
        self.server.sql("GRANT staff TO dev1; GRANT CREATE ON DATABASE orders TO dev1")
        self.grant()
        self.server.sql("DROP ROLE staff; REVOKE CREATE ON DATABASE orders FROM dev1")

    def test_grant_for_a_missing_account_is_logged_and_has_no_effect(self):
        self.cluster.request_active(subject=principal("dev2"), actions=["read"], duration_ms=60_000)
        eventually(
            "the log reports the missing account",
            lambda: re.search("no account dev2|account dev2 .* does not exist", self.provisioner.log()),
        )

    def test_check_reports_missing_server_setup(self):
        others = (
            "orders: grants are ignored for these accounts, which have other privileges and may belong to "
            "applications: app. For a personal account, add "
            "account.NAME = user:NAME to [database orders], or see people-role in lapse-provisioner(5)\n"
        )
        self.assertEqual(
            self.provisioner.check(), (others + "the configuration is valid, and the servers are ready\n", 0)
        )
        self.server.sql(
            "REVOKE pg_signal_backend, pg_read_all_stats FROM lapse_provisioner; REVOKE ADMIN OPTION FOR orders_read "
            "FROM lapse_provisioner; GRANT orders_write TO app"
        )
        output, code = self.provisioner.check()
        for line in output.replace(others, "").splitlines():
            self.server.sql(line.split(": ")[-1])  # Runs the SQL exactly as it is printed.
        self.assertEqual(self.provisioner.check()[1], 0)
        self.assertEqual(
            output.replace(others, "").splitlines(),
            [
                "orders: lapse_provisioner cannot terminate sessions: GRANT pg_signal_backend TO lapse_provisioner",
                "orders: lapse_provisioner cannot see session activity or standby addresses: GRANT pg_read_all_stats "
                "TO lapse_provisioner",
                "orders: lapse_provisioner cannot grant the role orders_read to other accounts: GRANT orders_read TO "
                "lapse_provisioner WITH ADMIN OPTION",
                "orders: app has the role orders_write permanently, granted by postgres: REVOKE orders_write FROM app",
            ],
        )
        self.assertEqual(code, 1)
