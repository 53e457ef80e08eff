"""Tests `lapse provisioner` on a real MariaDB server."""

import signal
import subprocess

import pytest

from tests.integrations.provisioner.mariadb_case import READ, OnMariadb, RawConnection
from tests.integrations.provisioner.provisioner_checks import (
    ABSENT,
    EXIT_FAILED,
    FAILED,
    exceed_exposure_grants,
    outcome,
    wait_enforced,
    wait_scanned,
)
from tests.support.harness import eventually, free_ports
from tests.integrations.common.mariadb import Mariadb
from tests.integrations.provisioner.provisioner import GrantDelay
from tests.support.steady import steady_requests

pytestmark = pytest.mark.slow


class MariadbWithPerformanceSchema(OnMariadb):
    def test_grant_gives_a_role_and_revocation_closes_all_connections(self):
        grant = self.grant()
        others, theirs = self.begin("app", "SELECT SLEEP(600)", "SLEEP(600)"), self.begin(
            "dev1", READ + "; SELECT SLEEP(601)", "SLEEP(601)"
        )
        self.revoke(grant)
        self.assertEqual((self.is_running(theirs), self.is_running(others)), (False, True))
        self.assertEqual(self.server.sql("SELECT User FROM mysql.roles_mapping WHERE Admin_option = 'N'"), "shop")
        self.assertIn("account is locked", self.server.query("dev1", READ).stderr)
        self.assertEqual(self.server.sql("SELECT @@init_connect"), "")

    def test_most_recently_granted_role_is_active_at_login(self):
        role = lambda: self.server.query("dev1", "SELECT CURRENT_ROLE()").stdout.strip()
        first, second = self.grant(), self.cluster.request_active(resource=self.resource, actions=["read"])
        writes = self.cluster.request_active(resource=self.resource, actions=["write"])
        eventually("dev1 may write", lambda: role() == "orders_write")
        self.revoke(writes)
        self.assertEqual(role(), "orders_read")
        self.revoke(first)
        eventually("the second grant keeps the role", lambda: role() == "orders_read")
        self.revoke(second)
        self.assertIn("account is locked", self.server.query("dev1", READ).stderr)

    def test_session_inside_a_routine_or_trigger_is_terminated(self):
        for sql in "CALL orders.report(600)", "INSERT INTO orders.notes VALUES (1)":
            grant = self.grant()
            hidden = self.begin("dev1", sql, "seconds" if "report" in sql else "notes")
            self.assertEqual(self.server.connections("dev1"), "0", "the server lists the routine's owner")
            self.revoke(grant)
            self.assertFalse(self.is_running(hidden))

    def test_G5_a_process_list_without_other_accounts_is_no_evidence(self):
        """A connection keeps the global privileges that its account had at login. Without PROCESS, it sees only that
        account's connections."""
        self.provisioner.stop()
        self.server.sql("REVOKE PROCESS ON *.* FROM lapse_provisioner")
        self.addCleanup(self.server.sql, "GRANT PROCESS ON *.* TO lapse_provisioner")
        self.provisioner.start().wait_settled(2)
        grant = self.grant()
        hidden = self.begin("dev1", "CALL orders.report(600)", "seconds")
        self.assertIn("PROCESS privilege", self.revoke(grant, EXIT_FAILED))
        self.assertTrue(self.is_running(hidden))
        self.server.sql("GRANT PROCESS ON *.* TO lapse_provisioner")
        wait_enforced(self.cluster, grant)
        self.assertFalse(self.is_running(hidden))

    def test_view_is_found_after_the_missing_privilege_is_granted(self):
        self.provisioner.stop()
        self.server.sql("REVOKE SHOW VIEW ON *.* FROM lapse_provisioner; CREATE DATABASE views")
        self.addCleanup(self.server.sql, "GRANT SHOW VIEW ON *.* TO lapse_provisioner; DROP DATABASE views")
        self.provisioner.start().wait_settled(2)
        grant = self.grant()
        self.server.sql(
            "GRANT SHOW VIEW ON *.* TO lapse_provisioner; CREATE DEFINER=orders_read VIEW views.spy AS SELECT * FROM "
            "orders.lines"
        )
        self.assertIn("the view views.spy still runs", self.revoke(grant, EXIT_FAILED))
        self.server.sql("DROP VIEW views.spy")
        wait_enforced(self.cluster, grant)

    def test_G5_privileges_of_other_accounts_are_no_evidence(self):
        """An account that may read the whole database mysql sees the privileges of all accounts in
        information_schema."""
        self.provisioner.stop()
        self.server.sql(
            "REVOKE SHOW VIEW ON *.* FROM lapse_provisioner; GRANT SELECT ON mysql.* TO lapse_provisioner; "
            "CREATE DATABASE views"
        )
        self.addCleanup(
            self.server.sql,
            "GRANT SHOW VIEW ON *.* TO lapse_provisioner; REVOKE SELECT ON mysql.* FROM lapse_provisioner; "
            "DROP DATABASE views",
        )
        self.provisioner.start().wait_settled(2)
        grant = self.grant()
        self.server.sql("CREATE DEFINER=orders_read VIEW views.spy AS SELECT * FROM orders.lines")
        self.assertIn("GRANT SHOW VIEW", self.revoke(grant, EXIT_FAILED))
        self.server.sql("DROP VIEW views.spy; GRANT SHOW VIEW ON *.* TO lapse_provisioner")
        wait_enforced(self.cluster, grant)

    def test_foreign_role_stays_and_role_from_a_killed_provisioner_is_removed(self):
        shop, grant = self.begin("shop", READ + "; SELECT SLEEP(602)", "SLEEP(602)"), self.grant()
        self.provisioner.stop(signal.SIGKILL)
        self.cluster.lapse("operator", "revoke", grant.id, "--reason", "over", "--until", "committed", code=None)
        self.assertEqual(
            self.provisioner.check()[0].splitlines()[:2],
            [
                "orders: a user with the role orders_write can create events, triggers or privileges that outlast the "
                "grant: REVOKE EVENT, TRIGGER ON orders.* FROM orders_write",
                "orders: shop has the role orders_read, which does not come from a Lapse grant; "
                "it remains until you revoke it manually",
            ],
        )
        self.provisioner.start().wait_settled(2)
        self.assertIn("account is locked", self.server.query("dev1", READ).stderr)
        self.assertTrue(self.is_running(shop))
        requested = self.cluster.request_active(resource=self.resource, actions=["read"], subject="user:shop")
        eventually(
            "the log reports the existing role",
            lambda: "shop already has the role orders_read" in self.provisioner.log(),
        )
        self.cluster.lapse("operator", "revoke", requested.id, "--reason", "over", "--until", "committed", code=None)
        eventually("the grant has ended", lambda: f"grant ended grant={requested.id}" in self.provisioner.log())
        self.assertTrue(self.is_running(shop))
        self.assertEqual(self.server.query("shop", READ).stdout, "0\n")

    def test_G5_a_scan_verifies_a_role_that_the_server_does_not_list(self):
        self.provisioner.stop()
        self.start_provisioner("account.dev1 = user:dev1\n")
        exceed_exposure_grants(self.cluster, self.resource)
        grant = self.grant()
        theirs = self.begin("dev1", READ + "; SELECT SLEEP(605)", "SLEEP(605)")
        self.provisioner.stop()
        self.revoke(grant, ABSENT)
        self.addCleanup(self.server.sql, "DROP ROLE IF EXISTS team")
        self.server.sql(
            "CREATE ROLE team; GRANT orders_read TO team; GRANT team TO dev1; REVOKE orders_read FROM dev1, dev1@'10.%'"
        )
        self.provisioner.start()
        wait_scanned(self.cluster, self.resource)
        self.assertEqual(outcome(self.cluster, grant), FAILED)
        self.server.sql("DROP ROLE team")
        wait_enforced(self.cluster, grant)
        self.assertFalse(self.is_running(theirs))

    def test_access_that_persists_without_a_connection_is_reported(self):
        """dev1 has all privileges on a database, so objects that it creates there can outlast its connection."""
        self.provisioner.stop()
        self.server.sql("CREATE DATABASE scratch; GRANT ALL ON scratch.* TO dev1")
        self.start_provisioner("account.dev1 = user:dev1\n")
        for user, does, reason, undo in [
            (
                "dev1",
                "CREATE DEFINER=CURRENT_ROLE VIEW scratch.`s\npy` AS SELECT * FROM orders.lines",
                "the view scratch.s<U+000A>py still runs with the privileges of the role orders_read",
                "DROP VIEW scratch.`s\npy`",
            ),
            (
                "dev1",
                "CREATE DEFINER=CURRENT_ROLE PROCEDURE scratch.p() " + READ,
                "the procedure scratch.p still runs",
                "DROP PROCEDURE scratch.p",
            ),
            (
                "dev1",
                "CREATE DEFINER=CURRENT_ROLE EVENT scratch.e ON SCHEDULE EVERY 1 DAY DO DELETE FROM orders.lines",
                "the event scratch.e still runs",
                "DROP EVENT scratch.e",
            ),
            (
                "root",
                "CREATE ROLE team; GRANT orders_read TO team; GRANT team TO dev1",
                "dev1 already has the role orders_read",
                "DROP ROLE team",
            ),
            (
                "root",
                "RENAME USER dev1 TO dev9, dev1@'10.%' TO dev9@'10.%'",
                "dev1 may have been renamed to dev9",
                "RENAME USER dev9 TO dev1, dev9@'10.%' TO dev1@'10.%'; REVOKE orders_read FROM dev1, dev1@'10.%'; "
                "ALTER USER dev1, dev1@'10.%' ACCOUNT LOCK",
            ),
        ]:
            with self.subTest(reason):
                grant = self.grant()
                done = self.server.query(user, does)
                self.assertEqual(done.returncode, 0, done.stderr)
                self.assertIn(reason, self.revoke(grant, EXIT_FAILED))
                self.server.sql(undo)
                wait_enforced(self.cluster, grant)
        self.server.sql("DROP DATABASE scratch; REVOKE ALL ON scratch.* FROM dev1")

    def test_G11_a_second_user_has_no_errors_and_is_revoked_despite_objects_that_it_cannot_use(self):
        self.server.sql("CREATE USER dev2; CREATE DATABASE scratch; CREATE DATABASE empty; CREATE ROLE team")
        self.addCleanup(
            self.server.sql, "DROP USER dev2; DROP DATABASE IF EXISTS scratch; DROP DATABASE empty; DROP ROLE team"
        )

        def grant_to_dev2():
            grant = self.cluster.request_active(resource=self.resource, actions=["read"], subject="user:dev2")
            eventually("dev2 may read", lambda: self.server.query("dev2", READ).returncode == 0)
            return grant

        own, query = grant_to_dev2(), f"\x03DO ({READ})".encode()
        second, tenant = (self.enterContext(RawConnection(self.server)) for _ in range(2))
        self.assertEqual((second.log_in(b"dev2"), tenant.log_in(b"app")), (second.OK, tenant.OK))
        with steady_requests(lambda: self.assertEqual(tenant.exchange(0, query), tenant.OK), pause_s=0.02):
            with steady_requests(lambda: self.assertEqual(second.exchange(0, query), second.OK), pause_s=0.02):
                grant = self.grant()
                self.begin("dev1", READ + "; SELECT SLEEP(607)", "SLEEP(607)")
                self.revoke(grant)
                grant = self.cluster.request_active(resource=self.resource, actions=["write"])
                eventually("dev1 may write", lambda: self.server.query("dev1", READ).returncode == 0)
                self.server.sql(
                    f"CREATE DEFINER=orders_write VIEW scratch.spy AS {READ};"
                    f"CREATE DEFINER=orders_write PROCEDURE scratch.p() {READ}; GRANT ALL ON empty.* TO dev2"
                )
                self.assertIn("the view scratch.spy still runs", self.revoke(grant, EXIT_FAILED))
            self.revoke(own)
            self.assertFalse(self.is_running(second.id))
        self.assertIn("the view scratch.spy still runs", self.provisioner.check()[0])
        self.server.sql("REVOKE ALL ON empty.* FROM dev2")
        for privilege, undo in [
            ("GRANT SELECT ON scratch.spy TO dev2", "REVOKE ALL ON scratch.spy FROM dev2"),
            ("GRANT SELECT ON `scr%`.* TO team; GRANT team TO dev2", "REVOKE team FROM dev2"),
            ("GRANT EXECUTE ON PROCEDURE scratch.p TO PUBLIC", "REVOKE EXECUTE ON PROCEDURE scratch.p FROM PUBLIC"),
            ("GRANT EXECUTE ON *.* TO dev2", "REVOKE EXECUTE ON *.* FROM dev2"),
            ("GRANT orders_write TO orders_read", "REVOKE orders_write FROM orders_read"),
        ]:
            with self.subTest(privilege):
                own = grant_to_dev2()
                self.server.sql(privilege)
                self.assertIn("still runs with the privileges of the role orders_write", self.revoke(own, EXIT_FAILED))
                self.server.sql(undo)
                wait_enforced(self.cluster, own)
        self.server.sql("DROP DATABASE scratch")
        wait_enforced(self.cluster, grant)

    def test_login_hook_locks_no_user_out(self):
        self.server.sql("SET GLOBAL init_connect = 'SET @company = 1'")
        grant = self.grant()
        self.assertEqual(self.server.query("dev1", "SELECT CURRENT_ROLE(), @company").stdout, "orders_read\t1\n")
        for settings in (
            "sql_mode = 'ORACLE'",
            "max_prepared_stmt_count = 0",
            "collation_connection = 'ucs2_general_ci'",
        ):
            with self.subTest(settings):
                self.server.sql(f"SET GLOBAL {settings}")
                app = self.server.query("app", "SELECT 1")
                self.server.sql(f"SET GLOBAL {settings.split()[0]} = DEFAULT")
                self.assertEqual((app.stdout, app.stderr), ("1\n", ""))
        self.revoke(grant)
        self.assertEqual(self.server.sql("SELECT @@init_connect; SET GLOBAL init_connect = ''"), "SET @company = 1")

    def test_check_prints_the_sql_for_what_is_missing(self):
        self.server.sql("REVOKE ALL, GRANT OPTION FROM lapse_provisioner")
        output = self.provisioner.check()[0]
        self.assertIn(
            "the provisioner cannot see which accounts have a role: GRANT SELECT ON mysql.roles_mapping TO "
            "'lapse_provisioner'@'%'\n",
            output,
        )
        while "GRANT" in output:
            self.server.sql("; ".join(line.split(": ")[-1] for line in output.splitlines() if ": GRANT" in line))
            output = self.provisioner.check()[0]
        # This finding is unrelated to the missing privileges.
        self.assertIn("the role orders_write can create events, triggers or privileges", output)

    def test_application_account_is_never_modified(self):
        app = self.begin("app", "SELECT SLEEP(603)", "SLEEP(603)")
        self.revoke(self.cluster.request_active(resource=self.resource, actions=["read"], subject="user:app"))
        eventually(
            "the log reports a possible application account",
            lambda: "it may be an application's account" in self.provisioner.log(),
        )
        self.assertTrue(self.is_running(app))

    def start_log_reader(self):
        """Starts a client that the server lists like a replica."""
        reader = subprocess.Popen(
            [
                "mariadb-binlog",
                "--no-defaults",
                "--read-from-remote-server",
                "--stop-never",
                f"--socket={self.server.socket}",
                "--user=copier",
                "binlog.000001",
            ],
            stdout=subprocess.DEVNULL,
        )
        self.addCleanup(reader.wait)
        self.addCleanup(reader.kill)
        self.addCleanup(self.server.sql, "KILL USER copier")

    def test_unconfigured_replica_and_prepared_transaction_are_reported(self):
        grant = self.grant()
        self.server.query(
            "dev1",
            "XA START 'order 4711'; INSERT INTO orders.lines VALUES (1); XA END 'order 4711'; XA PREPARE 'order 4711'",
        )
        self.assertIn(
            "the prepared transaction 'order 4711' may belong to this account", self.revoke(grant, EXIT_FAILED)
        )
        self.server.sql("XA ROLLBACK 'order 4711'")
        wait_enforced(self.cluster, grant)
        self.start_log_reader()
        eventually(
            "the check reports the replica",
            lambda: "the replica localhost is not managed by the provisioner" in self.provisioner.check()[0],
        )
        self.assertIn("the replica localhost is not managed by the provisioner", self.revoke(self.grant(), EXIT_FAILED))

    def test_G5_a_connection_is_terminated_during_its_login_or_a_change_of_user(self):
        self.server.sql("SET GLOBAL connect_timeout = 600, GLOBAL net_read_timeout = 600")
        grant = self.grant()
        changing = self.hide_in_change_of_user()
        starting, bystander, silent = (self.enterContext(RawConnection(self.server)) for _ in range(3))
        self.assertEqual(starting.log_in(b"dev1", b"other_plugin"), starting.AUTH_SWITCH)
        self.assertEqual(bystander.log_in(b"root", b"other_plugin"), bystander.AUTH_SWITCH)
        self.revoke(grant)
        self.assertEqual(
            [self.is_running(each.id) for each in (changing, starting, bystander, silent)], [False, False, True, True]
        )
        self.assertEqual(bystander.exchange(3, b""), bystander.OK)

    def test_G5_a_grant_on_the_connection_of_an_earlier_process_cannot_follow_the_revocation(self):
        self.provisioner.stop()
        relay, options = self.enterContext(GrantDelay(self.server.socket)), self.cluster.dir / "relay.cnf"
        options.write_text(f"[lapse]\nhost = 127.0.0.1\nport = {relay.port}\nuser = lapse_provisioner\n")
        self.start_provisioner(options=options)
        grant = self.cluster.request_active(resource=self.resource, actions=["read"])
        eventually("the GRANT is in transit", lambda: relay.held)
        self.provisioner.stop()
        self.cluster.lapse("operator", "revoke", grant.id, "--reason", "over", "--until", "committed")
        self.provisioner.start()
        wait_enforced(self.cluster, grant)
        relay.deliver()
        self.assertIn("account is locked", self.server.query("dev1", READ).stderr)

    def test_G5_a_replica_must_replay_the_revocation_before_and_after_a_switchover(self):
        self.provisioner.stop()
        ports = free_ports(2)
        old, new = (
            self.enterContext(
                Mariadb(settings=[*self.settings, f"--port={port}", f"--server-id={port}", "--log-slave-updates"])
            )
            for port in ports
        )
        follow = "CHANGE MASTER TO master_host='127.0.0.1', master_port={}, master_user='copier', master_use_gtid={}; "
        self.server = old
        self.create_accounts(old)
        new.sql(follow.format(ports[0], "slave_pos") + "SET GLOBAL read_only = ON; START SLAVE")
        catch_up = lambda: new.sql(f"SELECT MASTER_GTID_WAIT('{old.sql('SELECT @@gtid_binlog_pos')}')")
        catch_up()
        self.start_provisioner(f"server.localhost = {self.reach(new, 'new')}\nserver.old = {self.reach(old, 'old')}\n")
        new.sql("STOP SLAVE SQL_THREAD")
        grant = self.grant()
        self.assertIn("the server localhost has not replayed the revocation yet", self.revoke(grant, EXIT_FAILED))
        new.sql("START SLAVE")
        wait_enforced(self.cluster, grant)

        grant = self.grant()
        old.sql("SET GLOBAL read_only = ON")
        catch_up()
        new.sql("STOP SLAVE; RESET SLAVE ALL; SET GLOBAL read_only = OFF")
        old.sql(follow.format(ports[1], "current_pos") + "START SLAVE")
        theirs = self.begin("dev1", READ + "; SELECT SLEEP(606)", "SLEEP(606)")
        self.cluster.lapse("operator", "revoke", grant.id, "--reason", "over", "--until", "committed")
        wait_enforced(self.cluster, grant)
        self.assertFalse(self.is_running(theirs))
        for server in old, new:
            self.assertIn("account is locked", server.query("dev1", READ).stderr)

    def test_recreated_container_resolves_an_absence(self):
        self.provisioner.restart_as_container("first")
        grant = self.grant()
        self.provisioner.stop()
        self.revoke(grant, ABSENT)
        self.provisioner.restart_as_container("second")
        wait_enforced(self.cluster, grant)
        self.assertIn("account is locked", self.server.query("dev1", READ).stderr)

    def test_sessions_on_a_configured_replica_are_terminated(self):
        self.provisioner.stop()
        # Otherwise the server lists the stopped replica until its next writes.
        self.addCleanup(self.server.sql, "KILL USER copier")
        replica = self.enterContext(Mariadb(settings=["--server-id=2"]))
        replica.sql(
            f"CHANGE MASTER TO master_host='127.0.0.1', master_port={self.port}, master_user='copier', "
            "master_log_file='binlog.000001', master_log_pos=4; START SLAVE"
        )
        # The replica replays the earlier tests, each of which gives dev1 a role and removes it again.
        position = self.server.sql("SELECT @@gtid_binlog_pos")
        eventually("the replica has caught up", lambda: replica.sql(f"SELECT MASTER_GTID_WAIT('{position}', 1)") == "0")
        self.start_provisioner(f"server.localhost = {self.reach(replica, 'replica')}\n")
        grant = self.grant()
        eventually("dev1 can read on the replica", lambda: replica.query("dev1", READ).returncode == 0)
        theirs = replica.begin("dev1", "CALL orders.report(600)")
        self.addCleanup(theirs.communicate)
        self.addCleanup(theirs.kill)
        hidden = (
            "SELECT COUNT(*) FROM information_schema.processlist WHERE info LIKE '%seconds%' AND info NOT LIKE "
            "'%processlist%'"
        )
        eventually("dev1's statement is running on the replica", lambda: replica.sql(hidden) == "1")
        # performance_schema is disabled on the replica.
        self.assertIn("may belong to dev1", self.revoke(grant, EXIT_FAILED))
        self.assertIn("account is locked", replica.query("dev1", READ).stderr)
        self.assertNotIn("the replica localhost", self.provisioner.check()[0])
        self.start_log_reader()
        eventually(
            "the check reports a second replica on the same host",
            lambda: "the replica localhost is not managed by the provisioner, but shares"
            in self.provisioner.check()[0],
        )


class MariadbWithDefaults(OnMariadb):
    settings = []

    def test_session_inside_a_routine_is_not_reported_as_terminated_without_evidence(self):
        grant = self.grant()
        hidden = self.begin("dev1", "CALL orders.report(4); SELECT SLEEP(600)", "seconds")
        others = self.begin("app", "SELECT SLEEP(604)", "SLEEP(604)")
        self.assertIn("listed as root, may belong to dev1", self.revoke(grant, EXIT_FAILED))
        eventually("the statement is terminated", lambda: not self.is_running(hidden))
        self.assertTrue(self.is_running(others))

    def test_G5_a_connection_in_a_change_of_user_is_an_exposure_until_it_can_be_attributed(self):
        self.server.sql("SET GLOBAL connect_timeout = 600, GLOBAL net_read_timeout = 600")
        grant = self.grant()
        hidden = self.hide_in_change_of_user()
        self.assertIn("listed as app, may belong to dev1", self.revoke(grant, EXIT_FAILED))
        self.assertEqual(hidden.exchange(2, b"a wrong password....."), hidden.ERROR)
        wait_enforced(self.cluster, grant)
        self.assertFalse(self.is_running(hidden.id))

    def test_G5_a_termination_without_PROCESS_also_covers_the_connections_that_it_could_not_see(self):
        self.provisioner.stop()
        self.server.sql("REVOKE PROCESS ON *.* FROM lapse_provisioner")
        self.addCleanup(self.server.sql, "GRANT PROCESS ON *.* TO lapse_provisioner")
        self.provisioner.start().wait_settled(2)
        grant = self.grant()
        hidden = self.begin("dev1", "CALL orders.report(600)", "seconds")
        # The provisioner's connection still lacks the privilege.
        self.server.sql("GRANT PROCESS ON *.* TO lapse_provisioner")
        self.assertIn("may belong to dev1", self.revoke(grant, EXIT_FAILED))
        self.server.sql(f"KILL {hidden}")
        wait_enforced(self.cluster, grant)
