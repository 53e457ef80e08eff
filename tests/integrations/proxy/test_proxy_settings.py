"""Tests `lapse proxy` while a reader chooses hostile settings, in the connection options and on the shared role."""

import contextlib
import itertools
import json
import os
import re
import signal
import subprocess
import threading

import pytest

from tests.integrations.common.postgres import Postgres, major_version
from tests.integrations.proxy.database_proxy import Client, Proxy, ProxyCase, Relay, query
from tests.support.harness import INTEGRATIONS_LAPSE, WAIT_TIMEOUT_S, eventually, postgres_programs, run
from tests.support.proxies import fetch

pytestmark = pytest.mark.slow

# The extreme values of each setting that a user can change, by category. A string has no maximum, so it gets a list.
EXTREMES = """select json_object_agg(category, settings) from (select category, json_object_agg(name, case vartype
    when 'bool' then '{off,on}' when 'enum' then array[enumvals[1], enumvals[cardinality(enumvals)]]
    when 'string' then array['', repeat(coalesce(boot_val, '') || ',', 20) || coalesce(boot_val, '')]
    else array[min_val, max_val] end order by name) as settings
    from pg_settings where context = 'user' group by category) categories"""
# From PostgreSQL 16, a role cannot reset transaction_read_only, which each transaction overwrites.
ASSERT_UNAFFECTED = """select 1 / (count(*) = 0)::int from pg_settings where source = 'user'
    and (name, setting) <> ('transaction_read_only', 'off')"""
PLANNER = {"geqo_threshold": "2", "geqo_generations": "2147483647"}
# These overloads stand for an unknown setting that makes a statement of the proxy run for days. The first stalls the
# inspection of a session whose work_mem is 4711 kB, and the second stalls each rollback.
STALL_LOGINS = """create function pg_catalog.concat_ws(text, text, text) returns text language sql as $$
    select pg_sleep(3600) where current_setting('work_mem') = '4711kB'; select array_to_string(array[$2, $3], $1)$$"""
STALL_ROLLBACKS = """create function pg_catalog.format(text, text) returns text language sql as $$
    select pg_sleep(3600) where current_setting('application_name') = 'lapse proxy: rollback';
    select format($1, variadic array[$2])$$"""
PREPARE = "begin; select from orders; prepare transaction 'later'"


class Settings(ProxyCase):
    @staticmethod
    def make_server():
        return Postgres({"max_prepared_transactions": 1})

    def setUp(self):
        self.grant("read", "write", subject="user:dev2", duration_ms=3_600_000)
        self.bystander = self.client("write", "dev2")
        self.admin = self.enterContext(self.server.session("postgres"))
        self.addCleanup(self.admin.ask, "delete from pg_db_role_setting")

    def tearDown(self):
        self.bystander.ask(query("select from orders"))

    def start_login(self, person="dev1", options="", proxy=None):
        conninfo = f"{(proxy or self.proxy).conninfo('read', person=person)} options='{options}'"
        client = subprocess.Popen(
            ["psql", "-XAtqc", "show work_mem", conninfo], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )
        self.enterContext(client)
        self.addCleanup(client.kill)
        return client

    def output_of(self, client, timeout_s=WAIT_TIMEOUT_S):
        return client.communicate(timeout=timeout_s)[0].strip()

    def stall(self, definition):
        self.server.sql(definition)
        self.addCleanup(self.server.sql, f"drop function {definition.split(' returns')[0].split('function ')[1]}")

    def stalled(self):
        return self.admin.ask("select pid from pg_stat_activity where wait_event = 'PgSleep'").split()

    def assert_no_role_settings(self):
        self.assertEqual(self.admin.ask("select count(*) from pg_db_role_setting"), "0")

    # --- all settings -------------------------------------------------------------------------------------------------

    def attack_with(self, settings, attacker):
        options = " ".join(f"-c {name}=" + value.replace(" ", "\\ ") for name, value in settings.items())
        try:
            Client(self.proxy, options=options).close()
        except AssertionError as error:  # The server may reject the settings.
            self.assertNotRegex(str(error), "timed out|timeout expired", settings)
        for name, value in settings.items():
            attacker.exchange(query(f"alter role current_user set {name} = '{value}'"))
        with contextlib.closing(Client(self.proxy, person="dev2")) as other:
            other.ask(query(ASSERT_UNAFFECTED))

    @pytest.mark.enumeration(has_sample=True)
    def test_G11_no_extreme_setting_stops_another_login_or_a_revocation(self):
        """Some settings are harmful only together, so the test combines those of each category."""
        for category, extremes in json.loads(self.server.sql(EXTREMES)).items():
            singles = [(name, value) for name, values in extremes.items() for value in values]
            # The server rejects most lists, and one rejected option would hide the others.
            lists = {name for name, values in extremes.items() if values[0] == ""}
            cases = [{name: values[i] for name, values in extremes.items() if name not in lists} for i in (0, 1)]
            cases += [{name: value} for name, value in singles if name in lists or os.environ.get("LAPSE_LONG") == "1"]
            if "Genetic" in category:
                cases += [dict(pair) for pair in itertools.combinations(singles, 2) if pair[0][0] != pair[1][0]]
            with self.subTest(category):
                grant, attacker, logged = self.grant(), self.client(), len(self.proxy.log())
                for settings in cases:
                    self.attack_with(settings, attacker)
                self.assertNotRegex(self.proxy.log()[logged:], "timed out|timeout expired|cannot reset")
                self.assertTrue(*self.revoked(grant))
                self.assertNotIn(attacker.pid, self.backends())

    def test_G5_a_prepared_transaction_is_rolled_back_despite_all_settings_of_its_role(self):
        """The transaction also locks the role's settings, so the proxy cannot reset them first."""
        extremes = [item for group in json.loads(self.server.sql(EXTREMES)).values() for item in group.items()]
        smallest = {name: "1" if name.endswith("timeout") else values[0] for name, values in extremes}
        for settings in PLANNER, smallest, {name: values[1] for name, values in extremes}:
            grant, attacker = self.grant(), self.client()
            for name, value in settings.items():
                attacker.exchange(query(f"alter role current_user set {name} = '{value}'"))
            attacker.ask(query("begin; alter role current_user set work_mem = '5MB'; prepare transaction 'later'"))
            self.revoked(grant)
            self.wait_enforced(grant)
            self.assertEqual(self.admin.ask("select gid from pg_prepared_xacts"), "")
            self.assertEqual(self.output_of(self.start_login("dev2")), "4MB")

    def test_G11_a_hidden_setting_with_a_long_invalid_value_is_reset(self):
        """The server ignores such a value, but sends it to each login in a warning."""
        self.grant()
        attacker = self.client()
        attacker.ask(query("set client_min_messages = error"))
        for name in "role", "default_text_search_config":
            statement = f"format('alter role current_user set {name} = %L', repeat('x', 100000))"
            attacker.ask(query(f"do $$begin execute {statement}; end$$"))
            self.assertEqual(self.output_of(self.start_login("dev2")), "4MB")
            self.assert_no_role_settings()

    def test_G11_an_unresettable_setting_neither_affects_other_users_nor_protects_other_settings(self):
        self.grant()
        attacker = self.client()
        for scope in "", "in database postgres":
            for setting in "transaction_read_only = on", f"seed = '0.5{1000 * '0'}'", "work_mem = '5MB'":
                attacker.ask(query(f"alter role current_user {scope} set {setting}"))
        sql = "select current_setting('work_mem'), current_setting('transaction_read_only'), random()"
        first, second = (self.proxy.psql("read", sql, person="dev2").stdout for _ in range(2))
        self.assertRegex(first, r"^4MB\|off\|")
        self.assertNotEqual(first, second)
        self.assertNotIn("0.5", self.admin.ask("select setconfig from pg_db_role_setting"))

    def hidden_settings(self):
        """Returns the settings that pg_settings omits. The candidates are the ends of the strings in the server's
        executable, because a linker stores a string only once if another ends with it."""
        executable = (postgres_programs() / "postgres").read_bytes()
        words = {word.decode() for word in re.findall(rb"(?<![a-z_])[a-z_]{4,}(?=\0)", executable)}
        names = ",".join({word[i:] for word in words for i in range(len(word) - 3)})
        is_hidden = "'NO_SHOW_ALL' = any(pg_settings_get_flags(name))"
        return self.admin.ask(f"select name from string_to_table('{names}', ',') name where {is_hidden}").split()

    def test_G11_a_valid_setting_that_a_session_does_not_show_is_reset(self):
        """Such a setting causes no warning, but each login parses its value, which can have a gigabyte."""
        if major_version() < 15:
            self.skipTest("pg_settings_get_flags requires PostgreSQL 15")
        self.grant()
        attacker, hidden = self.client(), set(self.hidden_settings()) - {"is_superuser"}
        self.assertIn("seed", hidden)
        # Only a superuser can see or remove this setting, so it must not block logins.
        self.admin.ask("alter role orders_read set dynamic_library_path = '$libdir'")
        values = {"seed": f"0.5{1000 * '0'}", "role": "orders_read", "session_authorization": "orders_read"}
        remaining = "select c from pg_db_role_setting, unnest(setconfig) c where c <> 'seed=0'"
        # The login overrides the last two settings.
        for name in *hidden, "application_name", "work_mem":
            for scope in "", "in database postgres":
                with self.subTest(name=name, scope=scope):
                    value = values.get(name, "64" if name == "work_mem" else "0")
                    attacker.ask(query(f"alter role current_user {scope} set {name} = '{value}'"))
                    self.assertEqual(self.output_of(self.start_login("dev2", "-c work_mem=6MB")), "6MB")
                    self.assertEqual(self.admin.ask(remaining), "dynamic_library_path=$libdir")

    def test_G5_a_default_switch_to_another_role_prevents_neither_a_rollback_nor_a_login(self):
        self.admin.ask("create role reports; grant reports to orders_read")
        self.addCleanup(self.admin.ask, "drop role reports")
        grant, attacker = self.grant(), self.client()
        attacker.ask(query("alter role current_user set role = 'reports'"))
        attacker.ask(query("begin; prepare transaction 'later'"))
        self.revoked(grant)
        self.wait_enforced(grant)
        self.assertEqual(self.admin.ask("select gid from pg_prepared_xacts"), "")
        self.assertEqual(self.output_of(self.start_login("dev2")), "4MB")
        self.assert_no_role_settings()

    def test_G11_a_setting_for_another_database_affects_no_login(self):
        self.grant()
        self.client().ask(
            query("do $$begin end$$; alter role current_user in database template1 set plpgsql.extra_errors = 'all'")
        )
        self.assertEqual(self.output_of(self.start_login("dev2")), "4MB")
        eventually("the end of that session resets the setting", lambda: self.role_settings() == "")

    def role_settings(self):
        return self.admin.ask("select unnest(setconfig) from pg_db_role_setting")

    def test_G11_the_settings_of_a_session_are_reset_when_it_ends(self):
        """No further login is needed, so the proxy of a standby benefits too."""
        self.admin.ask("create extension pg_trgm; alter role orders_read set app.tenant = 'shop'")
        self.addCleanup(self.admin.ask, "drop extension pg_trgm")
        settings = "work_mem = 64", "pg_trgm.similarity_threshold = 0.9", "plpgsql.check_asserts = off"
        changes = "".join(
            f"alter role current_user {scope} set {setting};"
            for setting in settings
            for scope in ("", "in database postgres", "in database template1")
        )
        for end in "disconnection", "revocation", "crash":
            with self.subTest(end):
                grant, session = self.grant(), self.client()
                session.ask(query(f"select show_limit(); do $$begin end$$; {changes}"))
                if end == "disconnection":
                    session.close()
                elif end == "revocation":
                    self.assertTrue(*self.revoked(grant))
                else:
                    self.proxy.stop(signal.SIGKILL)
                    self.proxy.start()
                eventually("the administrator's setting remains", lambda: self.role_settings() == "app.tenant=shop")
                self.revoked(grant)
        self.bystander = self.client("write", "dev2")
        self.assertNotRegex(self.proxy.log(), "had changed.*app.tenant")

    # --- privileges ---------------------------------------------------------------------------------------------------

    def test_G5_a_privilege_through_public_stops_new_sessions_unless_the_role_has_it_too(self):
        self.grant()
        self.client()
        self.admin.ask("create schema scratch; revoke temporary on database postgres from orders_read")
        self.addCleanup(self.admin.ask, "drop schema scratch; grant temporary on database postgres to orders_read")
        for privilege in "TEMPORARY ON DATABASE postgres", "CREATE ON SCHEMA scratch", "CREATE ON DATABASE postgres":
            with self.subTest(privilege):
                repair = f"REVOKE {privilege} FROM PUBLIC"
                self.admin.ask(f"grant {privilege} to public, orders_write")
                self.assertIn(repair, self.output_of(self.start_login(options="-c search_path=scratch,pg_catalog")))
                self.assertEqual(self.proxy.psql("write", "select 1", person="dev2").stdout, "1\n")
                done = run(INTEGRATIONS_LAPSE, "proxy", "--check", "--config", self.proxy.args[-1], check=False)
                self.assertEqual((done.returncode, done.stdout.count(repair)), (1, 1), done.stdout)
                self.admin.ask(repair)
                self.assertEqual(self.output_of(self.start_login()), "4MB")
        self.admin.ask("revoke create on database postgres from orders_write")

    def test_a_proxy_that_would_reject_all_sessions_is_not_ready(self):
        self.admin.ask("create database open")
        self.addCleanup(self.admin.ask, "drop database open with (force)")
        proxy = Proxy(self, "open", resource="db/prod/open", database="open").launch()
        self.addCleanup(proxy.stop, signal.SIGINT)
        eventually("the proxy listens", lambda: "listening for clients" in proxy.log())
        eventually("the repair is reported", lambda: "REVOKE TEMPORARY" in fetch(proxy.metrics_port, "/readyz")[2])
        self.assertEqual(fetch(proxy.metrics_port, "/readyz")[0], 503)

    # --- statements that never complete -------------------------------------------------------------------------------

    def test_G5_stalled_logins_leave_workers_to_others_and_a_revocation_terminates_them(self):
        grant = self.grant()
        self.client()
        self.stall(STALL_LOGINS)
        clients = [self.start_login(options="-c work_mem=4711") for _ in range(10)]
        stalled = eventually("four logins are stalled", lambda: len(self.stalled()) >= 4 and self.stalled())
        self.assertEqual(self.output_of(self.start_login("dev2")), "4MB")
        self.assertEqual((len(stalled), self.stalled(), [c.poll() for c in clients]), (4, stalled, 10 * [None]))
        self.assertTrue(*self.revoked(grant))
        self.assertEqual(self.stalled(), [])
        outputs = "".join(map(self.output_of, clients))
        self.assertEqual((outputs.count("FATAL"), outputs.count("your access has ended: REVOKED")), (10, 4), outputs)

    def test_G11_stalled_statements_time_out_and_delay_no_other_revocation(self):
        """One statement inspects a session, and the other rolls a transaction back."""
        self.stall(STALL_LOGINS)
        self.stall(STALL_ROLLBACKS)
        writer = self.grant("write")
        self.client("write").ask(query(PREPARE))
        self.assertFalse(self.revoked(writer)[0])
        (rollback,) = eventually("the rollback is stalled", self.stalled)
        reader, attacker = self.grant(), self.client()
        attacker.ask(query("alter role current_user set work_mem = 4711"))
        other = self.start_login("dev2")
        stalled = eventually("the login is stalled too", lambda: set(self.stalled()) - {rollback})
        self.assertTrue(*self.revoked(reader))
        self.assertEqual(self.output_of(other), "4MB")
        eventually("both backends are terminated", lambda: not {rollback, *stalled} & set(self.stalled()))
        self.assertFalse(self.is_enforced(writer))
        self.server.sql(STALL_ROLLBACKS.replace("create", "create or replace").replace("3600", "0"))
        self.admin.ask("select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'PgSleep'")
        self.wait_enforced(writer)

    # --- logins that take minutes -------------------------------------------------------------------------------------

    def start_slow_reset(self, name):
        """Starts a proxy whose login for a reset is delayed. Returns it, a waiting client, and the event that releases
        the login."""
        relay, is_delayed, release = Relay(self, self.server), threading.Event(), threading.Event()
        proxy = Proxy(self, name, server=f"unix:{relay.path}").start()
        self.addCleanup(proxy.stop, signal.SIGINT)
        self.addCleanup(release.set)
        eventually("the proxy admits the user", lambda: proxy.psql("read", "").returncode == 0)
        relay.hooks[b"-c work_mem="] = lambda: is_delayed.set() or not release.wait()

        def count_sessions():
            return int(re.search(r"(?m)^lapse_guard_sessions (\d+)", fetch(proxy.metrics_port, "/metrics")[2])[1])

        def start_reset():
            """Returns None if the readiness probe of the class's proxy has reset the setting first."""
            self.assertEqual(proxy.psql("read", "alter role current_user set work_mem = '5MB'").returncode, 0)
            eventually("that session has ended", lambda: count_sessions() == 0)
            client = self.start_login(proxy=proxy)
            # The end of that session can start the reset before the client has connected.
            eventually(
                "the login waits or has completed",
                lambda: (is_delayed.is_set() and count_sessions() == 1) or client.poll() is not None,
            )
            return client if client.poll() is None else None

        return proxy, eventually("the reset has begun", start_reset), release

    def test_G11_a_slow_reset_delays_only_its_role_and_outlasts_the_login_that_started_it(self):
        grant = self.grant()
        proxy, first, release = self.start_slow_reset("slow")
        # The readiness probe of the class's proxy also logs in as this role, but under another application name.
        client_login = "user=orders_read database=postgres application_name=lapse:"
        logins = self.server.log().count(client_login)
        self.assertGreater(logins, 0)
        others = [self.start_login("dev2", proxy=proxy) for _ in range(6)]
        self.assertEqual(proxy.psql("write", "select 1", person="dev2").stdout, "1\n")
        self.assertTrue(*self.revoked(grant))
        self.assertIn("your access has ended: REVOKED", self.output_of(first))
        # This takes longer than the timeout of an ordinary login.
        eventually(
            "the proxy reports the role",
            lambda: "still resetting the settings of the role orders_read" in fetch(proxy.metrics_port, "/readyz")[2],
            pause_s=0.2,
        )
        self.assertEqual(self.server.log().count(client_login), logins)
        sibling = Proxy(self, "sibling").start()
        self.addCleanup(sibling.stop, signal.SIGINT)
        eventually("the waiting logins delay no scan", lambda: "finished checking for access" in sibling.log())
        release.set()
        self.assertEqual(list(map(self.output_of, others)), 6 * ["4MB"])

    def test_G11_a_login_whose_client_has_disconnected_releases_its_connection(self):
        """Four logins of a user get workers, and the others wait in the queue."""
        self.grant()
        proxy, first, release = self.start_slow_reset("abandoned")

        def is_at_limit():
            return "limit of 20 connections" in proxy.psql("write", "", person="dev2").stderr

        def start_logins(n):
            eventually(
                "no session is open",
                lambda: (log := proxy.log()).count("session started") == log.count("session ended"),
            )
            return [self.enterContext(contextlib.closing(Client(proxy, person="dev2", waits=False))) for _ in range(n)]

        def abandon(clients):
            eventually("the waiting logins reach the limit", is_at_limit)
            for client in clients:
                client.close()
            eventually("another role admits the user", lambda: proxy.psql("write", "", person="dev2").returncode == 0)

        first.kill()  # This login has started the reset.
        running = start_logins(4)
        abandon(start_logins(16))
        queued = start_logins(16)
        abandon(running)
        # The proxy buffers only a part of a long statement that arrives during the login.
        for client, padding in zip(queued, itertools.cycle((0, 20000, 40000))):
            client.send(query("select 1" + padding * " "))
        release.set()
        for client in queued:
            self.assertEqual(client.responses(2)[-5:], ["ZI", "T", "D", "C", "ZI"])
        self.assert_no_role_settings()
        self.assertNotIn("cannot log in", proxy.log())

    def test_a_slow_reset_does_not_delay_the_exit(self):
        self.grant()
        proxy, first, _ = self.start_slow_reset("stopping")
        self.assertEqual(proxy.stop(signal.SIGINT), 0)
        self.assertIn("the proxy is restarting", self.output_of(first))

    @pytest.mark.long
    def test_G11_a_list_of_tablespaces_that_exceeds_the_timeout_of_a_login_is_reset(self):
        grant = self.grant()
        self.client().ask(
            query(
                "select from set_config('temp_tablespaces', repeat('pg_default,', 20000000) || 'pg_default', false);"
                "alter role current_user set temp_tablespaces from current"
            )
        )
        self.assertTrue(*self.revoked(grant))
        self.assertEqual(self.output_of(self.start_login("dev2"), timeout_s=700), "4MB")
        self.assert_no_role_settings()
