"""Tests `lapse proxy` with session roles. The server accepts only passwords, and an administrator who is not a
superuser sets it up with the guide's statements. Only the test itself, which observes the server, is a superuser."""

import json
import os
import pathlib
import re
import signal

import pytest

from tests.integrations.common.postgres import Postgres, Session, Standby, major_version
from tests.integrations.proxy.database_proxy import Proxy, ProxyCase, Relay, query
from tests.support import documents
from tests.support.harness import LAPSE, Cluster, eventually, run

pytestmark = pytest.mark.slow

HBA = "local all postgres trust\nhost replication all 127.0.0.1/32 trust\nlocal all all scram-sha-256\n"
SERVICE = """CREATE ROLE admin LOGIN CREATEROLE PASSWORD 'secret'; CREATE ROLE other LOGIN PASSWORD 'secret';
GRANT pg_signal_backend, pg_monitor TO admin WITH ADMIN OPTION"""
APPLICATION = """CREATE ROLE app LOGIN PASSWORD 'secret'; GRANT CREATE ON SCHEMA public TO app;
REVOKE CONNECT ON DATABASE orders FROM PUBLIC; GRANT CONNECT ON DATABASE orders TO app, other"""
TABLE = "CREATE TABLE orders AS SELECT 'new' AS state"
NO_SELF_GRANT = "select set_config(name, '', false) from pg_settings where name = 'createrole_self_grant'"
UPDATE = "update orders set state = 'written'"
TOO_MANY_OBJECTS = "create table migrated (); select count(lo_create(n)) from generate_series(4001, 5000) n"
SESSION_ROLES = "from pg_roles where rolname ^@ 'lapse_session_'"
OF_USERS = "rolname !~ '_0{16}'"
SCAN_COMPLETE = "finished checking for access left by earlier processes"
# The first request of each step of a login.
STEPS = b"create role lapse_", b"user\0lapse_session_", b"nologin\0", b"r.rolvaliduntil > now()"


def from_guide(*words, heading="## Protect a managed server"):
    return documents.block("docs/guides/databases.md", *words, heading=heading)


def from_reference(*words, heading):
    return documents.block("docs/reference/databases.md", *words, heading=heading)


class SessionRoles(ProxyCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster())
        cls.passwords = cls.cluster.dir / "passwords"
        cls.passwords.write_text("*:*:*:lapse_proxy:secret\n")
        cls.passwords.chmod(0o600)

    def setUp(self):
        settings = {"max_prepared_transactions": 5, "log_line_prefix": "%c "}
        if major_version() >= 16:
            settings["createrole_self_grant"] = "set, inherit"
        self.server = self.enterContext(Postgres(settings, HBA))
        self.server.sql(SERVICE)
        self.server.sql("CREATE DATABASE orders OWNER admin")
        self.run_as("admin", f"{NO_SELF_GRANT}; {APPLICATION}")
        self.run_as("app", TABLE)
        self.create_roles(from_guide("CREATEROLE"))
        self.run_as("admin", from_guide("TEMPORARY", heading="## Revoke the TEMPORARY privilege"))

    def create_roles(self, statements):
        self.run_as("admin", f"{statements} ALTER ROLE lapse_proxy PASSWORD 'secret'")
        if major_version() >= 16:
            self.run_as("admin", from_guide("ADMIN TRUE"))

    def log_in(self, role, sql="select 1", password="secret", server=None):
        """Connects directly to the server."""
        conninfo = f"{(server or self.server).conninfo(role, 'orders')} password={password}"
        return run("psql", "-XAtqv", "ON_ERROR_STOP=1", conninfo, "-c", sql, check=False)

    def run_as(self, role, sql):
        done = self.log_in(role, sql)
        self.assertEqual(done.returncode, 0, done.stderr)

    def make_proxy(self, name, **settings):
        """Sessions survive the expiry of a lease, which can happen on a busy machine."""
        name = f"{name}-{self.server.port}"
        point = f"state-directory = {self.cluster.dir}/{name}.state\nterminate-when-stale = no"
        settings = {"database": "orders", "password-file": self.passwords, "session-roles": "yes", **settings}
        return Proxy(self, name, point=point, **settings)

    def start_proxy(self, name="proxy", **settings):
        proxy = self.make_proxy(name, **settings)
        self.addCleanup(proxy.stop, signal.SIGINT)
        proxy.launch()
        eventually("the proxy has scanned its server", lambda: SCAN_COMPLETE in proxy.log())
        return proxy

    def connect(self, proxy, person="dev1"):
        """Returns a session for the action `write`, with the name of its session role in `role`."""
        eventually("the proxy admits the user", lambda: proxy.psql("write", "", person=person).returncode == 0)
        session = Session.__new__(Session)
        session.open("psql", "-XAtq", proxy.conninfo("write", person=person))
        session.role = self.enterContext(session).ask("select session_user")
        return session

    def connect_bystander(self, proxy):
        self.grant("write", subject="user:dev2")
        bystander = self.connect(proxy, "dev2")
        self.addCleanup(lambda: self.assertEqual(bystander.ask("table orders"), "new"))
        return bystander

    def start_update(self, session):
        """Starts an update that continues after its client has disconnected."""
        session.ask("set client_connection_check_interval = 0")
        session.send(f"{UPDATE} || pg_sleep(600)")
        event = f"select wait_event from pg_stat_get_activity({session.pid})"
        eventually("the statement is running", lambda: self.server.sql(event) == "PgSleep")

    def is_running(self, session):
        return self.server.sql(f"select count(*) from pg_stat_get_activity({session.pid})") == "1"

    def roles(self, condition="true", server=None):
        return set((server or self.server).sql(f"select rolname {SESSION_ROLES} and {condition}").split())

    def watchdog_of(self, proxy):
        return int(pathlib.Path(f"/proc/{proxy.process.pid}/task/{proxy.process.pid}/children").read_text())

    def crash(self, proxy):
        """Kills the proxy and its watchdog, which gets no time to react."""
        watchdog = self.watchdog_of(proxy)
        os.kill(watchdog, signal.SIGSTOP)
        proxy.stop(signal.SIGKILL)
        os.kill(watchdog, signal.SIGKILL)

    def check(self, **settings):
        done = run(LAPSE, "proxy", "--check", "--config", self.make_proxy("check", **settings).args[-1], check=False)
        return done.returncode, done.stdout

    def disable_prepared_transactions(self):
        self.server.configure({"max_prepared_transactions": 0})
        self.server.stop()
        self.server.start()

    # --- users --------------------------------------------------------------------------------------------------------

    def test_G5_a_user_who_changes_or_grants_the_roles_keeps_no_access(self):
        proxy, grant = self.start_proxy(), self.grant("write")
        bystander, session = self.connect_bystander(proxy), self.connect(proxy)
        self.assertEqual(session.ask("reset role; select current_user"), "orders_write")
        self.assertEqual(self.roles("rolcanlogin"), set())
        for switch, role in ("set role none", session.role), ("reset role", "orders_write"):
            session.ask(switch)
            self.assertEqual(session.ask(f"alter role {role} password 'mine'; alter role {role} set work_mem = 64"), "")
            self.assertIn("is not permitted to log in", self.log_in(role, password="mine").stderr)
            for statement in (
                f"alter role {role} login",
                f"alter role {role} valid until 'infinity'",
                f"grant {role} to app",
                f"grant {role} to {bystander.role}",
                f"revoke orders_write from {session.role}",
                f"alter role {bystander.role} password 'mine'",
                f"select pg_terminate_backend({bystander.pid})",
                "set role lapse_proxy",
            ):
                self.assertRegex(session.ask(statement), "ERROR: +(permission denied|must)", statement)

        # Neither a setting of the action's role nor an open change of that role affects other users.
        self.assertEqual(session.ask("begin; alter role orders_write password 'later'"), "")
        self.assertEqual(proxy.psql("write", "show work_mem", person="dev2").stdout, "4MB\n")
        self.start_update(session)
        self.assertTrue(*self.revoked(grant))
        self.assertFalse(self.is_running(session))
        for role in session.role, "orders_write":
            self.assertEqual(self.log_in(role, password="mine").returncode, 2)
        self.assertIn("permission denied", self.log_in("other", UPDATE).stderr)

        log_id = re.search(r"(?m)^(\S+) STATEMENT: +set role lapse_proxy", self.server.log())[1]
        lines = map(json.loads, proxy.statements.read_text().splitlines())
        self.assertEqual({line["backend"] for line in lines if line.get("log_id") == log_id}, {session.pid})

    def test_G5_an_action_whose_role_can_log_in_fails_the_revocation(self):
        proxy, grant = self.start_proxy(), self.grant("write")
        self.run_as("admin", "alter role orders_write login")
        self.connect(proxy).ask("alter role current_user password 'mine'")
        self.assertFalse(self.revoked(grant)[0])
        self.assertEqual(self.log_in("orders_write", password="mine").returncode, 0)
        self.run_as("admin", "alter role orders_write nologin")
        self.wait_enforced(grant)

    def test_G11_a_user_whose_lock_blocks_the_creation_of_roles_is_terminated(self):
        """Each statement acquires its lock before the privileges are checked. It keeps the lock while the server sends
        the error, which is too long for a client that does not read."""
        self.proxy, _ = self.start_proxy(), self.grant()
        self.connect_bystander(self.proxy)
        for statement in (
            "comment on role orders_write is null",
            "create trigger t after insert on pg_authid execute function f()",
        ):
            reader = self.client()
            reader.send(query(f"do $$begin execute '{statement} --' || repeat('x', 30000000); end$$"))
            eventually("the statement has failed", lambda: f"{statement} --xxx" in self.server.log())
            self.assertEqual(self.proxy.psql("write", "table orders", person="dev2").stdout, "new\n")
            eventually("the reader is terminated", lambda: not self.is_running(reader))

    def wait_for_roles(self, *sessions):
        """Waits until the users have no other session roles than those of `sessions`."""
        expected = {session.role for session in sessions}
        eventually(f"only {expected} remain", lambda: self.roles(OF_USERS) == expected)

    def close(self, *sessions):
        for session in sessions:
            self.server.sql(f"select pg_terminate_backend({session.pid}, 60000)")

    def test_G8_unused_roles_are_dropped_and_their_objects_go_to_the_role_of_the_action(self):
        self.disable_prepared_transactions()
        proxy, grant = self.start_proxy(), self.grant("write")
        bystander, owner, pinned = self.connect_bystander(proxy), self.connect(proxy), self.connect(proxy, "dev2")
        self.run_as("admin", "grant create on schema public to orders_write")
        self.assertEqual(
            owner.ask("set role none; create table migrated (); select lo_from_bytea(4711, 'kept')"), "4711"
        )
        pins = f"grant select on large object 4711 to {pinned.role}, {bystander.role};"
        self.assertEqual(owner.ask(f"{pins} alter default privileges grant select on tables to {pinned.role}"), "")
        self.assertEqual(owner.ask(f"grant update on large object 4711 to {bystander.role} with grant option"), "")
        regrant = f"set role none; grant update on large object 4711 to {pinned.role}; reset role"
        self.assertEqual(bystander.ask(regrant), "")
        self.close(pinned)
        self.wait_for_roles(bystander, owner)
        self.assertTrue(*self.revoked(grant))
        invalid = proxy.conninfo("write", person="dev2") + " options=-cwork_mem=0"
        for _ in range(3):
            self.assertIn("work_mem", run("psql", "-Xc", "", invalid, check=False).stderr)
        # A failed login starts a readiness probe, whose own role may still have LOGIN.
        self.assertEqual(self.roles(f"rolcanlogin and {OF_USERS}"), set())
        self.wait_for_roles(bystander)
        self.assertEqual(self.server.sql("select encode(lo_get(4711), 'escape')", "orders"), "kept")
        self.assert_repaired(owner.role)

    def test_G8_a_user_whose_roles_cannot_be_dropped_is_rejected_and_no_other_user(self):
        self.disable_prepared_transactions()
        proxy, _ = self.start_proxy(), self.grant("write")
        bystander, owner = self.connect_bystander(proxy), self.connect(proxy)
        self.run_as("admin", "grant create on schema public to orders_write")
        self.assertEqual(owner.ask(f"set role none; {TOO_MANY_OBJECTS}"), "1000")
        self.close(owner)
        has_left = "not pg_has_role(oid, 'orders_write', 'member')"
        eventually("the role loses its membership", lambda: self.roles(has_left) == {owner.role})

        # Later sessions do not try to change the role again, because they would then write a new version of its row.
        version = f"select xmin, xmax from pg_authid where rolname = '{owner.role}'"
        before = self.server.sql(version)
        code, output = self.check()
        self.assertEqual((code, self.server.sql(version)), (0, before), output)
        self.assertIn(f"cannot be dropped, because objects depend or depended on them: {owner.role}.", output)
        standing = "".join(line for line in output.splitlines() if "standing access" in line)
        self.assertIn("app", standing)
        self.assertNotIn("lapse_session_", standing)

        def leave_roles(like, n, pin):
            """Adds roles of the same user. `pin` is formatted with a role and a new large object."""
            create = f"format('create role %1$I; {pin}', '{like.role[:-16]}' || to_hex(i), lo_create(0))"
            self.server.sql(f"do $$begin for i in 1..{n} loop execute {create}; end loop; end$$", "orders")

        leave_roles(bystander, 32, "grant select on large object %2$s to %1$I")
        leave_roles(owner, 31, "alter large object %2$s owner to %1$I")
        self.assertIn("32 roles of your earlier sessions still own objects", proxy.psql("write", "").stderr)
        self.assertEqual(proxy.psql("write", "table orders", person="dev2").stdout, "new\n")
        self.run_as("lapse_proxy", re.search(r"as lapse_proxy: (.*)", output)[1])
        self.assertEqual(proxy.psql("write", "table orders").stdout, "new\n")
        self.assert_repaired(owner.role)

        create = f"execute 'create role {owner.role[:-16]}' || to_hex(i)"
        self.server.sql(f"do $$begin for i in 32..1000 loop {create}; end loop; end$$")
        self.assertIn("1000 roles of your earlier sessions could not be dropped", proxy.psql("write", "").stderr)
        self.assertEqual(proxy.psql("write", "table orders", person="dev2").stdout, "new\n")

    def test_G8_a_session_that_locks_too_many_roles_is_terminated_and_not_the_user_of_the_roles(self):
        proxy, _ = self.start_proxy(), self.grant("write")
        bystander, locker = self.connect_bystander(proxy), self.connect(proxy)
        self.assertEqual(locker.ask("begin; select lo_create(4711)"), "4711")

        def lock_roles(first, last):
            """Adds unused roles of the bystander. They get their membership last, so that none is dropped too early."""
            roles = ", ".join(f"{bystander.role[:-16]}{i:x}" for i in range(first, last + 1))
            self.run_as("lapse_proxy", "".join(f"create role {role};" for role in roles.split(", ")))
            self.assertEqual(locker.ask(f"grant select on large object 4711 to {roles}"), "")
            self.run_as("lapse_proxy", f"grant orders_write to {roles}")
            self.assertEqual(proxy.psql("write", "table orders", person="dev2").stdout, "new\n")

        lock_roles(1, 32)
        eventually("only the locked roles remain", lambda: len(self.roles(OF_USERS)) == 34)
        self.assertEqual(locker.ask("select 1"), "1")
        lock_roles(33, 33)
        self.wait_for_roles(bystander)
        self.assertFalse(self.is_running(locker))

    def assert_repaired(self, role):
        """The role's large object and table belong to the action's role, and the control role has no access."""
        self.assertNotIn(role, self.roles())
        owners = "select lomowner::regrole from pg_largeobject_metadata where oid = 4711 union all"
        owners += " select relowner::regrole from pg_class where relname = 'migrated'"
        self.assertEqual(self.server.sql(owners, "orders"), "orders_write\norders_write")
        self.assertIn("permission denied", self.log_in("lapse_proxy", "table migrated").stderr)

    def count_rows_of_logins(self, proxy):
        """Returns the rows that five logins read from the catalogs of roles. A backend reports them when it exits.
        From version 16, the server itself reads all memberships of the control role."""
        catalogs = "pg_authid,pg_shdepend" + (",pg_auth_members" if major_version() < 16 else "")
        rows = f"select sum(seq_tup_read + idx_tup_fetch) from pg_stat_sys_tables where relname = any('{{{catalogs}}}')"
        others = "select count(*) from pg_stat_activity where datname = 'orders' and application_name !~ 'watchdog'"

        def read():
            eventually("the backends have exited", lambda: self.server.sql(others) == "0")
            return int(self.server.sql(rows))

        before = read()
        for _ in range(5):
            self.assertEqual(proxy.psql("write", "table orders").stdout, "new\n")
        return read() - before

    def test_G11_logins_do_not_inspect_the_roles_that_remain(self):
        self.disable_prepared_transactions()
        leave_roles = """do $$declare r text; begin for i in 1..2000 loop
            r := format('lapse_session_%s_%s', 'orders_write'::regrole::oid, to_hex(i));
            execute format('create role %I; alter large object %s owner to %1$I', r, lo_create(0));
            end loop; end$$"""
        self.server.sql(f"{leave_roles}; analyze", "orders")
        proxy, _ = self.start_proxy(), self.grant("write")
        eventually("the proxy admits the user", lambda: proxy.psql("write", "").returncode == 0)
        # The scanner of standing access reads all roles once, at a time of its own choice.
        self.assertLess(min(self.count_rows_of_logins(proxy) for _ in range(3)), 2000)
        self.assertRegex(self.check()[1], r"depended on them: .* and 1980 more")

    def test_the_reference_drops_all_roles_that_remain(self):
        proxy, _ = self.start_proxy(), self.grant("write")
        bystander, owner, other = self.connect_bystander(proxy), self.connect(proxy), self.connect(proxy)
        pin = f"alter default privileges grant select on tables to {other.role}, {bystander.role}"
        self.run_as("admin", "grant create on schema public to orders_write")
        self.assertEqual(owner.ask(f"set role none; {pin}; {TOO_MANY_OBJECTS}"), "1000")
        self.assertEqual(other.ask("set role none; select count(lo_create(0)) from generate_series(0, 1000)"), "1001")
        self.close(owner, other)
        has_left = "not pg_has_role(oid, 'orders_write', 'member')"
        eventually("both roles lose their membership", lambda: self.roles(has_left) == {owner.role, other.role})
        script = from_reference("gexec", heading="## Session roles").replace("\\gexec", "")
        # A role with a privilege on another role's table can be dropped only after that table has its new owner.
        for statements in sorted(self.log_in("lapse_proxy", script).stdout.splitlines(), key=lambda s: owner.role in s):
            self.log_in("lapse_proxy", statements)
        for statements in self.log_in("lapse_proxy", script).stdout.splitlines():
            self.run_as("lapse_proxy", statements)
        self.assertEqual(self.roles() & {owner.role, other.role, bystander.role}, {bystander.role})
        self.assert_repaired(owner.role)

    def test_check_never_gives_objects_to_a_role_that_is_not_an_action(self):
        """After a restore from a dump, the OID in the name of a session role can be that of any role."""
        role = self.server.sql("select format('lapse_session_%s_0', 'admin'::regrole::oid)")
        self.server.sql(f"create role {role}; alter table orders owner to {role}", "orders")
        self.assertIn(f'REASSIGN OWNED BY {role} TO "ROLE OF THE ACTION"', self.check()[1])

    def test_G11_logins_do_not_depend_on_the_settings_of_the_server(self):
        """The server writes India's time zone as IST, and reads that as Israel's."""
        self.disable_prepared_transactions()
        self.grant("write")
        for zone in "Asia/Kolkata", "Asia/Shanghai", "America/Havana":
            self.run_as("admin", "alter database orders set datestyle = 'SQL, DMY'")
            self.run_as("admin", f"alter database orders set timezone = '{zone}'")
            session = self.connect(self.start_proxy(zone.replace("/", "-")))
            self.assertIn(session.role, self.roles("rolvaliduntil - now() between '-1 min' and '1 min'"))
            self.assertEqual(session.ask("show datestyle"), "SQL, DMY")
        self.assertIn("permission denied", self.log_in("lapse_proxy", "table orders").stderr)
        self.assertEqual(self.check()[0], 0)

    def test_G11_sessions_get_the_settings_of_the_administrator_and_not_those_of_users(self):
        self.disable_prepared_transactions()
        self.run_as(
            "admin", "alter role orders_write set statement_timeout = '7s'; alter role orders_write set geqo = off"
        )
        self.run_as("admin", "alter role orders_write set search_path = 'a b', public")
        self.run_as("admin", "alter role orders_write in database orders set statement_timeout = '8s'")
        self.server.sql("alter role orders_write set app.tenant = 'shop'")
        proxy, _ = self.start_proxy(**{"set.geqo": "on"}), self.grant("write")

        def show(*names, options=""):
            sql = "select " + ", ".join(f"current_setting('{name}')" for name in names)
            done = run("psql", "-XAtc", sql, f"{proxy.conninfo('write')} options='{options}'", check=False)
            return (done.stdout + done.stderr).strip()

        user = self.connect(proxy)
        self.assertEqual(show("statement_timeout", "search_path", "app.tenant", "geqo"), '8s|"a b", public|shop|on')
        self.assertEqual(show("statement_timeout", options="-c statement_timeout=9s"), "9s")

        # A user's changes apply neither during the session, nor after it, nor after a restart.
        changes = "alter role current_user set work_mem = 64; alter role current_user in database orders reset all"
        self.assertEqual(user.ask(changes), "")
        self.assertEqual(show("work_mem", "statement_timeout"), "4MB|8s")
        self.assertEqual(user.ask("alter role current_user set lock_timeout = 1"), "")
        self.crash(proxy)
        self.close(user)
        proxy.start()
        self.wait_for_roles()
        self.run_as("admin", "alter role orders_write set timezone = 'Asia/Tokyo'")
        names = "work_mem", "statement_timeout", "lock_timeout", "timezone"
        eventually("the proxy admits the user", lambda: "FATAL" not in show("work_mem"))
        self.assertEqual(show(*names), "4MB|8s|0|Asia/Tokyo")

        # A huge value hides a change from the review.
        user = self.connect(proxy)
        huge = "(select string_agg('a' || md5(n::text), ',') from generate_series(1, 999) n)"
        change = f"'alter role current_user in database postgres set search_path = ' || {huge}"
        self.assertEqual(user.ask(f"do $$begin execute {change}; end$$"), "")
        self.assertEqual(user.ask("alter role current_user set timezone = 'UTC'"), "")
        self.close(user)
        self.wait_for_roles()
        self.run_as("admin", "alter role orders_write in database postgres reset all")
        self.assertEqual(show(*names), "4MB|8s|0|Asia/Tokyo")

        code, output = self.check()
        self.assertEqual(code, 0, output)
        self.assertIn("a user may have changed them: TimeZone, lock_timeout, statement_timeout, work_mem.", output)
        self.run_as("admin", "alter role orders_write reset lock_timeout")
        user = self.connect(proxy)
        self.run_as("lapse_proxy", re.search("COMMENT ON ROLE .*", output)[0])
        self.assertEqual(show(*names), "64kB|7s|0|UTC")

        # No user can make this setting, so it applies at once.
        self.server.sql("alter role orders_write set temp_file_limit = 4711")
        self.server.sql(re.search("GRANT SET ON PARAMETER .*", show("temp_file_limit"))[0])
        self.assertEqual(show("temp_file_limit"), "4711kB")
        self.assertEqual(user.ask("table orders"), "new")

    def test_G8_the_connection_limit_of_the_action_applies_across_proxies(self):
        self.run_as("admin", "alter role orders_write connection limit 2")
        proxy, sibling, _ = self.start_proxy(), self.start_proxy("sibling"), self.grant("read", "write")
        bystander = self.connect_bystander(sibling)
        self.wait_for_roles(bystander)
        eventually("the proxy admits the user", lambda: proxy.psql("read", "").returncode == 0)
        session = self.enterContext(Session(proxy, "write", "orders"))
        self.assertIn('too many connections for role "orders_write"', proxy.psql("write", "").stderr)
        self.assertEqual(proxy.psql("read", "table orders").stdout, "new\n")
        self.close(session)
        eventually("a connection is free", lambda: proxy.psql("write", "table orders").stdout == "new\n")

    def test_G11_options_for_the_planner_do_not_stall_a_login(self):
        proxy, _ = self.start_proxy(), self.grant("write")
        self.connect(proxy)
        conninfo = proxy.conninfo("write") + " options='-c geqo_threshold=2 -c geqo_generations=2147483647'"
        self.assertEqual(run("psql", "-XAtc", "table orders", conninfo).stdout, "new\n")

    def test_a_login_in_progress_is_not_standing_access(self):
        relay, outputs = Relay(self, self.server), []
        proxy, _ = self.start_proxy(server=f"unix:{relay.path}"), self.grant("write")
        relay.hooks[STEPS[2]] = lambda: outputs.append((self.roles("rolcanlogin"), self.check()[1]))
        role = self.connect(proxy).role
        self.assertTrue(outputs[0][0])
        self.assertNotIn("lapse_session_", outputs[0][1])
        self.server.sql(f"alter role {role} login valid until 'infinity'")
        self.assertRegex(self.check()[1], f"standing access.*{role}")

    def test_G5_a_user_cannot_remove_the_row_policy_of_the_reference(self):
        self.disable_prepared_transactions()
        rows = "insert into orders values ('archived'); alter table orders enable row level security"
        self.run_as("app", f"{rows}; create policy named on orders to orders_write using (false)")
        code, output = self.check()
        self.assertEqual((code, "policy named on table" in output), (0, major_version() >= 18), output)
        self.run_as("app", from_reference("POLICY", heading="## Row policies").replace("_read", "_write"))
        self.grant("write")
        session = self.connect(self.start_proxy())
        session.ask("drop owned by orders_write")
        if major_version() >= 18:
            self.assertNotIn("named", self.server.sql("select polname from pg_policy", "orders"))
        self.assertEqual(session.ask("table orders; set role none; table orders"), "new\nnew")
        self.run_as("app", "drop policy if exists named on orders")
        self.assertNotIn("DROP OWNED", self.check()[1])

    def test_G5_a_user_cannot_remove_a_restrictive_row_policy(self):
        self.disable_prepared_transactions()
        policies = "create policy everybody on orders using (true);"
        policies += "create policy hidden on orders as restrictive to orders_write using (false)"
        self.run_as("app", f"alter table orders enable row level security; {policies}")
        proxy, _ = self.start_proxy(), self.grant("read", "write")
        eventually("the other action works", lambda: proxy.psql("read", "table orders").stdout == "new\n")
        is_unsafe, done = major_version() >= 18, proxy.psql("write", "drop owned by orders_write")
        self.assertEqual("restrictive policy hidden on table" in done.stderr, is_unsafe, done.stderr)
        self.assertEqual(self.check()[0], int(is_unsafe))
        self.assertIn("hidden", self.server.sql("select polname from pg_policy", "orders"))

    def test_G5_prepared_transactions_are_rolled_back_also_after_the_session_role_was_dropped(self):
        proxy, sibling = self.start_proxy(), self.start_proxy("sibling")
        bystander = self.connect_bystander(proxy)
        for switch, is_dropped in ("reset role", True), ("set role none", False):
            grant, watchdog = self.grant("write"), self.watchdog_of(proxy)
            session = self.connect(proxy)
            self.assertEqual(session.ask(f"{switch}; begin; {UPDATE}; prepare transaction 'later'"), "")
            os.kill(watchdog, signal.SIGSTOP)
            try:
                self.server.sql(f"select pg_terminate_backend({session.pid}, 60000)")
                last = sibling.psql("write", "select session_user", person="dev2").stdout.strip()
                eventually("the sibling drops unused roles", lambda: last not in self.roles())
                eventually("the role follows the rule", lambda: (session.role in self.roles()) != is_dropped)
            finally:
                os.kill(watchdog, signal.SIGCONT)
            self.revoked(grant)
            self.wait_enforced(grant)
            self.assertEqual(self.server.sql("select gid from pg_prepared_xacts"), "")
        used = self.roles() - {bystander.role}
        eventually(
            "the roles of the rollbacks are dropped too",
            lambda: proxy.psql("write", "", person="dev2").returncode == 0 and not used & self.roles(),
        )

    # --- crashes ------------------------------------------------------------------------------------------------------

    def test_G5_a_crash_before_any_step_of_a_login_leaves_no_usable_login(self):
        relay = Relay(self, self.server)
        proxy, grant = self.start_proxy(server=f"unix:{relay.path}"), self.grant("write")
        self.connect_bystander(self.start_proxy("sibling"))
        attack = "set role none; alter role current_user password 'mine'"
        for step in STEPS:
            eventually("the proxy admits the user", lambda: proxy.psql("write", "").returncode == 0)
            relay.hooks[step] = lambda: self.crash(proxy) or True
            self.assertEqual(proxy.psql("write", attack).returncode, 2, step)
            eventually("the proxy has been killed", lambda: proxy.process is None and not relay.hooks)
            for role in self.roles():
                self.assertEqual(self.log_in(role, password="mine").returncode, 2, step)
            proxy.launch()
        self.revoked(grant)
        self.wait_enforced(grant)
        self.assertEqual(self.server.sql("select count(*) from pg_stat_activity where usename ^@ 'lapse_sess'"), "1")

        # Two crashes have left a role with LOGIN. Another login could still be using it until it expires.
        left = self.roles("rolcanlogin")
        self.assertEqual((len(left), left), (2, self.roles("rolcanlogin and rolvaliduntil < now() + '1 min'")))
        self.server.sql("".join(f"alter role {role} valid until '2000-01-01';" for role in left))
        eventually(
            "the expired roles are dropped after later sessions",
            lambda: proxy.psql("write", "", person="dev2").returncode == 0 and not left & self.roles(),
        )

    def test_G5_a_restarted_proxy_terminates_its_orphans_and_no_session_of_a_sibling(self):
        proxy, grant = self.start_proxy(), self.grant("write")
        self.connect_bystander(self.start_proxy("sibling"))
        sessions = ordinary, expelled, dropped = [self.connect(proxy) for _ in range(3)]
        self.assertEqual(ordinary.ask("set role none; begin; select from orders; prepare transaction 'later'"), "")
        for session in sessions:
            session.ask("reset role; set client_connection_check_interval = 0")
            session.send("select pg_sleep(600)")
        sleeping = "select count(*) from pg_stat_activity where wait_event = 'PgSleep'"
        eventually("the statements are running", lambda: self.server.sql(sleeping) == "3")
        self.crash(proxy)
        self.run_as("lapse_proxy", f"revoke orders_write from {expelled.role}; drop role {dropped.role}")
        self.assertFalse(self.revoked(grant)[0])
        self.assertEqual(self.server.sql(sleeping), "3")
        proxy.launch()
        self.wait_enforced(grant)
        self.assertEqual(self.server.sql(f"{sleeping} union all select count(*) from pg_prepared_xacts"), "0\n0")

    def test_G5_a_proxy_without_session_roles_resolves_no_exposure_of_one_with_them(self):
        proxy, grant = self.start_proxy(), self.grant("write")
        self.connect(proxy)
        self.crash(proxy)
        self.assertFalse(self.revoked(grant)[0])
        logged, other = len(proxy.log()), self.start_proxy(**{"session-roles": "no"})
        eventually("the other proxy has scanned its server", lambda: SCAN_COMPLETE in other.log()[logged:])
        self.assertTrue(*self.revoked(self.grant(subject="user:dev2")))  # The receipt follows the scan's report.
        self.assertFalse(self.is_enforced(grant))
        other.stop(signal.SIGINT)
        self.start_proxy()
        self.wait_enforced(grant)

    def test_G5_a_failover_during_a_login_leaves_no_usable_login(self):
        standby, relay = self.enterContext(Standby(self.server, hba=HBA)), Relay(self, self.server)
        self.assertIn("cannot create roles on a standby", self.check(server=f"unix:{standby.socket}")[1])
        proxy, grant = self.start_proxy(server=f"unix:{relay.path}"), self.grant("write")
        old = self.connect(proxy)
        self.start_update(old)

        def fail_over():
            (role,) = self.roles("rolcanlogin")
            eventually("the standby has the new role", lambda: self.roles("rolcanlogin", standby) == {role})
            standby.promote()
            relay.server = standby

        # The session reaches the new primary, and its role loses LOGIN only on the old one.
        relay.hooks[STEPS[1]] = fail_over
        done = proxy.psql("write", "set role none; alter role current_user password 'mine'")
        self.assertIn("cannot verify that the session's role has lost LOGIN", done.stderr)
        # The failed login starts the proxy's readiness probe, whose own role has LOGIN for a moment.
        (role,) = eventually(
            "one role has LOGIN", lambda: len(roles := self.roles("rolcanlogin", standby)) == 1 and roles
        )
        self.assertIn("password authentication failed", self.log_in(role, password="mine", server=standby).stderr)

        bystander, new = self.connect_bystander(proxy), self.connect(proxy)
        self.assertTrue(self.is_running(old))
        self.assertTrue(*self.revoked(grant))
        self.assertFalse(self.is_running(old))
        self.assertEqual((standby.backends(new.role), standby.backends(bystander.role)), ([], [bystander.pid]))

    # --- --check ------------------------------------------------------------------------------------------------------

    def test_the_guide_covers_later_tables_and_check_is_not_ready_without_them(self):
        self.disable_prepared_transactions()
        self.run_as("app", "create table later (id serial)")
        expected = re.search("expected-superusers = (.*)", from_guide("session-roles = yes"))[1]
        code, output = self.check(**{"expected-superusers": expected})
        self.assertEqual((code, "the servers are ready" in output), (0, True), output)
        self.assertNotRegex(output, "standing access.*(lapse_proxy|admin)")
        self.grant("write")
        self.assertEqual(self.connect(self.start_proxy()).ask("insert into later default values returning id"), "1")
        self.run_as("admin", "create table forgotten ()")
        code, output = self.check()
        self.assertEqual((code, "public.forgotten" in output, "ready" in output), (0, True, False), output)
        message = re.search("the configuration is valid, but some roles cannot read", output)[0]
        self.assertIn(message, (documents.ROOT / "docs/guides/databases.md").read_text())

    def test_the_guide_leaves_the_administrator_without_the_role_of_the_owner(self):
        self.assertIn("permission denied", self.log_in("admin", "table orders").stderr)

    def test_the_guide_works_for_an_administrator_who_owns_the_tables(self):
        self.disable_prepared_transactions()
        self.server.sql("reassign owned by app to admin", "orders")
        roles = "orders_read, orders_write, lapse_proxy"
        self.server.sql(f"drop owned by {roles}; drop role {roles}", "orders")
        statements = re.sub("(?m)^.*-- Skip.*$", "", from_guide("CREATEROLE"))
        self.create_roles(re.sub(r"\bapp\b", "admin", statements))
        self.run_as("admin", "create table later (id serial)")
        self.assertIn("the servers are ready", self.check()[1])

    def test_check_prints_the_statements_that_are_missing(self):
        self.disable_prepared_transactions()
        self.run_as(
            "admin",
            "alter role lapse_proxy nocreaterole; revoke pg_signal_backend, pg_monitor from lapse_proxy; "
            "alter role orders_read login valid until '1970-01-01'; grant orders_read to app",
        )
        first = {
            "ALTER ROLE lapse_proxy CREATEROLE",
            "GRANT pg_signal_backend TO lapse_proxy",
            "GRANT pg_monitor TO lapse_proxy",
            "ALTER ROLE orders_read NOLOGIN",
            "REVOKE orders_read FROM app",
        }
        rounds = [first]
        if major_version() >= 16:
            self.run_as("admin", "grant orders_write to lapse_proxy with inherit true")
            first.add("REVOKE orders_write FROM lapse_proxy")
            rounds.append({"GRANT orders_write TO lapse_proxy WITH ADMIN TRUE, INHERIT FALSE, SET FALSE"})
        for statements in rounds:
            code, output = self.check()
            printed = re.findall(r"(?m): ((?:GRANT|REVOKE|ALTER) .*)$", output)
            self.assertEqual((code, set(printed)), (1, statements), output)
            self.run_as("admin", "; ".join(printed))
        self.assertEqual(self.check()[0], 0)

    def test_G8_check_rejects_the_owner_of_the_database_and_accepts_the_guide_for_migrations(self):
        self.disable_prepared_transactions()
        self.server.sql("alter database orders owner to orders_write")
        code, output = self.check()
        self.assertEqual(code, 1, output)
        self.server.sql(re.search("orders_write owns the database.*: (.*)", output)[1])
        self.assertEqual(self.check()[0], 0)

        self.server.sql("alter database orders owner to admin")
        self.run_as(
            "admin", f"{NO_SELF_GRANT}; create role orders_migrate; grant connect on database orders to orders_migrate"
        )
        if major_version() >= 16:
            self.run_as("admin", from_guide("ADMIN TRUE").replace("orders_write", "orders_migrate"))
        self.run_as("app", "alter table orders add id serial")
        self.run_as("admin", from_guide("OWNER TO", heading="## Run migrations"))
        code, output = self.check(**{"role.migrate": "orders_migrate"})
        self.assertEqual(code, 0, output)
        proxy, _ = self.start_proxy(**{"role.migrate": "orders_migrate"}), self.grant("migrate")
        migration = "alter table orders add n int; create table later (id serial)"
        eventually("the migration succeeds", lambda: proxy.psql("migrate", migration).returncode == 0)
        insert = "insert into orders default values; insert into later default values"
        self.run_as("app", f"{insert}; table later; update orders set n = 1")
        self.server.sql(f"set role orders_write; {insert}; set role orders_read; table later", "orders")
        self.assertIn("the servers are ready", self.check(**{"role.migrate": "orders_migrate"})[1])
        self.assertIn("permission denied", self.log_in("admin", "table orders").stderr)

    def test_check_and_the_scanner_report_a_member_of_a_session_role(self):
        self.disable_prepared_transactions()
        self.grant("write")
        session = self.connect(self.start_proxy())
        self.run_as("lapse_proxy", f"grant {session.role} to app")
        code, output = self.check()
        self.assertEqual(code, 1)
        self.assertIn(f"app can become orders_write without the proxy: REVOKE {session.role} FROM app", output)
        self.assertRegex(output, f"app.* is a member of orders_write through {session.role}")

    def test_check_reports_why_logins_cannot_drop_unused_roles(self):
        self.disable_prepared_transactions()
        self.server.sql("revoke usage on language plpgsql from public", "orders")
        code, output = self.check()
        self.assertEqual(code, 1, output)
        self.server.sql(re.search("GRANT USAGE ON LANGUAGE.*", output)[0], "orders")
        self.assertNotIn("cannot drop", self.check()[1])

        role = self.server.sql("select format('lapse_session_%s_0', 'orders_read'::regrole::oid)")
        self.run_as("admin", f"{NO_SELF_GRANT}; create role {role} in role orders_read")
        code, output = self.check()
        self.assertEqual((code, f"DROP ROLE {role}" in output), (0, major_version() >= 16), output)

    def test_check_calls_the_functions_that_revocations_need(self):
        self.disable_prepared_transactions()
        for function in "pg_current_wal_lsn", "pg_terminate_backend":
            self.server.sql(f"revoke execute on function {function} from public", "orders")
            code, output = self.check()
            self.assertEqual(code, 1)
            self.assertRegex(output, f"a statement that revocations need: .*denied for function {function}")
            self.server.sql(f"grant execute on function {function} to public", "orders")

    def test_G5_the_temporary_privilege_stops_sessions_until_the_guide_revokes_it(self):
        self.disable_prepared_transactions()
        self.grant("write")
        proxy, create = self.start_proxy(), "create function pg_temp.f() returns int return 1"
        self.connect_bystander(proxy)
        self.run_as("admin", "grant temporary on database orders to public")
        code, output = self.check()
        self.assertEqual(code, 1, output)
        for report in output, proxy.psql("write", create).stderr:
            self.assertIn("REVOKE TEMPORARY ON DATABASE orders FROM PUBLIC", report)
        self.run_as("admin", from_guide("TEMPORARY", heading="## Revoke the TEMPORARY privilege"))
        self.assertNotIn("TEMPORARY", self.check()[1])
        self.assertIn("permission denied", self.connect(proxy).ask(create))
        self.run_as("app", create)

    def test_check_reports_a_temporary_function_that_has_survived_the_privilege(self):
        self.disable_prepared_transactions()
        self.grant("write")
        proxy, create = self.start_proxy(), "create function pg_temp.{}() returns int security definer return 1"
        self.run_as("admin", "grant temporary on database orders to orders_write")
        session = self.connect(proxy)
        self.assertEqual(session.ask(f"{create.format('f')}; set role none; {create.format('g')}"), "")
        self.assertNotIn("DROP ROUTINE", self.check()[1])
        self.run_as("admin", "revoke temporary on database orders from orders_write")
        self.server.sql("checkpoint")
        self.server.stop(signal.SIGQUIT)  # A crash also leaves temporary objects behind.
        self.server.start()
        code, output = self.check()
        self.assertEqual(code, 0, output)
        self.assertRegex(output, r"DROP ROUTINE pg_temp_\d+\.f\(\), pg_temp_\d+\.g\(\) CASCADE")
        self.server.sql("grant pg_read_all_data to admin")
        self.run_as("lapse_proxy", f"grant {session.role} to admin")
        self.run_as("admin", f"grant orders_write to admin; {re.search('DROP ROUTINE.*', output)[0]}")
        self.assertNotIn("DROP ROUTINE", self.check()[1])
