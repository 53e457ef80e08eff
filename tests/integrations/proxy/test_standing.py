"""Tests the proxy's scan for standing access (access that Lapse did not grant) on a real server: the findings that it
reports, the accounts that it ignores, and its report when a scan fails."""

import contextlib
import json
import os
import signal
import unittest

import grpc
import pytest

from tests.support import documents, harness
from tests.support.harness import (
    LONG_LEASES,
    Cluster,
    assert_conventional,
    eventually,
    postgres_programs,
    principal,
    refused,
)
from tests.integrations.common.postgres import Postgres, Session
from tests.integrations.proxy.database_proxy import Proxy
from tests.support.proxies import fetch

cluster = None


@pytest.fixture(scope="module", autouse=True)
def servers(module_stack):
    global cluster
    cluster = module_stack.enter_context(Cluster(nodes=1, settings=LONG_LEASES))


def scan_of(resource):
    return next(
        (scan for scan in cluster.call("auditor", "Standing", "ListScans").scans if scan.resource == resource), None
    )


def findings_of(resource):
    scan, findings, token = scan_of(resource), [], ""
    while scan:
        page = cluster.call("auditor", "Standing", "ListFindings", prefix=scan.name, page_size=1000, page_token=token)
        findings += page.findings
        if not (token := page.next_page_token):
            break
    return findings


def lines(resource, expected=False):
    return {
        f"{found.kind} {found.account} {found.detail}" for found in findings_of(resource) if found.expected == expected
    }


def report(*args):
    return cluster.lapse("auditor", "report", *args).stdout


def reported(resource, *args):
    return next(
        entry
        for entry in json.loads(report("--output", "json", *args))["database_scans"]
        if entry["resource"] == resource
    )


PLANTED = """
CREATE ROLE boss SUPERUSER; CREATE ROLE maker CREATEROLE; CREATE ROLE copier LOGIN REPLICATION;
CREATE ROLE analysts; GRANT pg_read_all_data TO analysts; GRANT CONNECT ON DATABASE orders TO analysts;
CREATE ROLE analyst LOGIN; GRANT analysts TO analyst;
CREATE ROLE by_hand; GRANT orders_read TO by_hand; GRANT UPDATE (state) ON orders TO by_hand;
GRANT CREATE ON SCHEMA public TO by_hand;
GRANT SELECT ON pg_authid TO by_hand; GRANT SELECT, DELETE ON orders TO dev1; GRANT SELECT ON orders TO PUBLIC;
CREATE TABLE notes (); ALTER TABLE notes OWNER TO by_hand;
ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT SELECT ON TABLES TO analysts;
CREATE FUNCTION harmless() RETURNS int LANGUAGE sql AS 'SELECT 1'; GRANT EXECUTE ON FUNCTION harmless TO by_hand;
CREATE FUNCTION as_owner(int) RETURNS int LANGUAGE sql SECURITY DEFINER AS 'SELECT 1';
"""
FOUND = {
    "superuser boss is a superuser",
    "superuser maker has CREATEROLE",
    "superuser copier has REPLICATION",
    "login analyst may log in",
    "membership analysts is a member of pg_read_all_data",
    "membership analyst is a member of analysts",
    "membership analyst is a member of pg_read_all_data through analysts",
    "membership by_hand is a member of orders_read",
    "privilege by_hand UPDATE on column public.orders.state",
    "privilege by_hand CREATE on schema public",
    "privilege by_hand SELECT on table pg_catalog.pg_authid",
    "privilege dev1 DELETE, SELECT on table public.orders",
    "privilege PUBLIC SELECT on table public.orders",
    "owner by_hand owns table public.notes",
    "default analysts SELECT on new tables of postgres in schema public",
    "privilege by_hand EXECUTE on routine public.harmless()",
    "privilege PUBLIC EXECUTE on SECURITY DEFINER routine public.as_owner(integer)",
}
CATALOGS = " UNION ALL ".join(
    f"SELECT md5(string_agg(t::text, ',' ORDER BY t::text)) FROM (SELECT xmin::text, * FROM {table}) t"
    for table in (
        "pg_authid",
        "pg_auth_members",
        "pg_database",
        "pg_namespace",
        "pg_class",
        "pg_attribute",
        "pg_proc",
        "pg_default_acl",
    )
)


@unittest.skipUnless(postgres_programs(), "PostgreSQL is not installed: install the package postgresql")
class OnPostgresql(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.cluster, cls.server = cluster, cls.enterClassContext(Postgres())
        cls.server.sql("CREATE DATABASE orders")

    def sql(self, text):
        return self.server.sql(text, "orders")

    def setUp(self):
        self.resource = f"db/prod/{self._testMethodName[-40:].strip('_')}"
        self.sql(
            "CREATE ROLE orders_read LOGIN VALID UNTIL '1970-01-01';"
            "CREATE ROLE orders_write LOGIN VALID UNTIL '1970-01-01';"
            "CREATE ROLE lapse_proxy LOGIN; GRANT pg_signal_backend, pg_read_all_stats TO lapse_proxy;"
            "CREATE ROLE dev1 LOGIN; CREATE ROLE app LOGIN;"
            "CREATE TABLE orders (id int, state text); GRANT SELECT ON orders TO orders_read, app; "
            "REVOKE CONNECT, TEMPORARY ON DATABASE orders FROM PUBLIC;"
            "GRANT CONNECT ON DATABASE orders TO app, lapse_proxy, orders_read, orders_write"
        )
        self.addCleanup(
            self.sql,
            """DROP SCHEMA public CASCADE; CREATE SCHEMA public; DO $$ DECLARE name text; BEGIN
            FOR name IN SELECT rolname FROM pg_roles WHERE oid >= 16384
              LOOP EXECUTE format('DROP OWNED BY %I; DROP ROLE %1$I', name); END LOOP; END $$""",
        )

    def start_proxy(self, **settings):
        expected = documents.block("docs/guides/lifecycle.md", "expected-superusers")
        settings |= dict(line.split(" = ") for line in expected.splitlines())
        self.point = Proxy(self, self.resource[8:], resource=self.resource, database="orders", **settings)
        self.addCleanup(self.point.stop)
        self.restart_proxy()

    def restart_proxy(self):
        starts = self.point.log().count("deciding") if self.point.log_path.exists() else 0
        self.point.launch()
        eventually("the proxy is ready", lambda: self.point.log().count("deciding") > starts)

    def check(self):
        return harness.run(*self.point.args, "--check", check=False).stdout

    def wait_for_findings(self, wanted):
        """Repeats the scan until the cluster has exactly this list of findings, marked as complete."""
        self.point.send(signal.SIGHUP)
        try:
            eventually(
                "the cluster has the expected findings",
                lambda: (scan := scan_of(self.resource))
                and not scan.problem
                and not scan.more
                and lines(self.resource) == set(wanted),
            )
        except AssertionError:
            self.assertEqual(
                (lines(self.resource), getattr(scan_of(self.resource), "problem", None)), (set(wanted), "")
            )
            raise

    def wait_for_problem(self, words):
        self.point.send(signal.SIGHUP)
        eventually(
            f"the cluster has the problem: {words}", lambda: words in getattr(scan_of(self.resource), "problem", "")
        )

    def metrics(self):
        return fetch(self.point.metrics_port, "/metrics")[2]

    def test_clean_database_has_no_findings_and_each_kind_is_reported_but_not_removed(self):
        self.start_proxy()
        self.wait_for_findings([])
        self.assertEqual(
            lines(self.resource, expected=True),
            {
                "superuser postgres is a superuser",
                "login app may log in",
                "privilege app SELECT on table public.orders",
            },
        )
        self.assertIn("0 unexpected, 3 expected", reported(self.resource)["summary"])

        self.sql(PLANTED)
        before = self.sql(CATALOGS)
        self.wait_for_findings(FOUND)
        output = self.check()
        self.assertEqual(self.sql(CATALOGS), before, "the scan must not remove anything")
        self.assertRegex(output, r"orders: standing access: superuser: boss: is a superuser \(first seen 20.* UTC\)\n")
        self.assertIn(f"standing access: {len(FOUND)} found, and 3 expected", output)
        eventually(
            "the metric counts the findings",
            lambda: 'lapse_standing_findings{database="orders",kind="superuser",expected="no"} 3' in self.metrics(),
        )
        self.assertIn('lapse_standing_scan_complete{database="orders"} 1', self.metrics())
        assert_conventional(self, self.metrics())

        self.sql("DROP ROLE boss")
        self.wait_for_findings(FOUND - {"superuser boss is a superuser"})
        entry = reported(self.resource)
        self.assertEqual(
            (entry["state"], entry["found"], [gone["account"] for gone in entry["removed"]]),
            ("COMPLETE", len(FOUND) - 1, ["boss"]),
        )
        for form in ("text", "html"):
            self.assertIn("is a member of pg_read_all_data through analysts", report("--format", form))
        for command in documents.commands(documents.block("docs/guides/lifecycle.md", "STANDING_SCANNED")):
            self.assertIn(self.resource, cluster.output("auditor", *command.split()[1:]))
        self.assertIn(
            "pg_read_all_data",
            cluster.output(
                "auditor",
                "audit",
                "query",
                "--type",
                "STANDING_SCANNED",
                "--resource",
                self.resource,
                "--output",
                "json",
            ),
        )

    def test_access_through_lapse_roles_or_expected_accounts_is_found(self):
        self.start_proxy()
        self.sql(
            """CREATE ROLE eve; CREATE ROLE "PUBLIC"; CREATE ROLE "e\x1b[2J\u202e<b>" CREATEROLE;
                    GRANT SELECT ON orders TO "PUBLIC";
                    GRANT pg_read_all_data TO eve; GRANT orders_read TO orders_write;
                    GRANT lapse_proxy TO dev1; GRANT DELETE ON orders TO lapse_proxy;
                    ALTER ROLE orders_write VALID UNTIL 'infinity'; ALTER ROLE app BYPASSRLS"""
        )
        self.wait_for_findings(
            {
                "membership eve is a member of pg_read_all_data",
                "privilege lapse_proxy DELETE on table public.orders",
                "superuser app has BYPASSRLS",
                'privilege "PUBLIC" SELECT on table public.orders',
                "superuser e<U+001B>[2J<U+202E><b> has CREATEROLE",
                "login dev1 may log in",
                "login orders_write is a role that Lapse manages, and may log in with a password",
                "membership orders_write is a member of orders_read",
                "membership dev1 is a member of lapse_proxy",
                *(
                    f"membership dev1 is a member of {role} through lapse_proxy"
                    for role in ("pg_signal_backend", "pg_read_all_stats")
                ),
            }
        )
        shown = [line for line in self.check().splitlines() if "standing" in line]
        self.assertNotRegex("".join(shown) + report() + self.point.log(), "[\x1b\u202e]")
        self.assertIn("&lt;b&gt;", report("--format", "html"))

    def test_indirect_access_to_data_and_superuser_privileges_is_found(self):
        self.start_proxy()
        self.sql(
            "GRANT CREATE ON SCHEMA public TO orders_read; GRANT USAGE ON SCHEMA public TO PUBLIC; "
            "GRANT CONNECT ON DATABASE orders TO dev1; INSERT INTO orders VALUES (7)"
        )
        # PostgreSQL checks whether the owner of an aggregate may run its function, not whether the caller may.
        self.sql(
            """SET ROLE orders_read; CREATE FUNCTION peek(int) RETURNS int LANGUAGE sql SECURITY DEFINER
                      AS 'SELECT max(id) FROM public.orders';
                    REVOKE ALL ON FUNCTION peek FROM PUBLIC; CREATE AGGREGATE total(*) (SFUNC = peek, STYPE = int)"""
        )
        self.assertEqual(self.server.psql("dev1", "SELECT total(*)", "orders").stdout.strip(), "7")
        self.sql(
            """CREATE ROLE boss SUPERUSER; GRANT boss, pg_execute_server_program TO app;
                    CREATE FOREIGN DATA WRAPPER files; GRANT USAGE ON FOREIGN DATA WRAPPER files TO dev1;
                    CREATE FUNCTION any_file(text) RETURNS text LANGUAGE internal AS 'pg_read_file_all';
                    CREATE TYPE span AS RANGE (subtype = int); CREATE EXTENSION citext"""
        )
        wanted = {
            "login dev1 may log in",
            "owner orders_read owns SECURITY DEFINER routine public.peek(integer)",
            "superuser boss is a superuser",
            "superuser app is a member of boss (a superuser)",
            "superuser app is a member of pg_execute_server_program",
            "privilege dev1 USAGE on foreign data wrapper files",
            "privilege PUBLIC EXECUTE on untrusted routine public.any_file(text)",
        }
        if int(self.sql("SHOW server_version_num")) >= 150000:
            self.sql(
                "GRANT ALTER SYSTEM ON PARAMETER archive_command TO app; "
                "GRANT SET ON PARAMETER lo_compat_privileges TO dev1"
            )
            wanted |= {
                "superuser app has ALTER SYSTEM on parameter archive_command",
                "superuser dev1 has SET on parameter lo_compat_privileges",
            }
        self.wait_for_findings(wanted)

    def test_unchanged_findings_are_reported_again_within_an_hour(self):
        # With this interval, the next regular scan would be too late.
        self.start_proxy(**{"standing-interval-ms": 3599900})
        self.wait_for_findings([])
        first = scan_of(self.resource)

        def is_newer():
            self.point.send(signal.SIGHUP)
            return scan_of(self.resource).complete_ms > first.complete_ms

        eventually("the unchanged findings are reported again", is_newer, pause_s=0.2)
        self.assertEqual((first.interval_ms, scan_of(self.resource).first_ms), (3600_000, first.first_ms))

    def test_leaver_is_identified_and_first_seen_survives_restarts(self):
        self.sql(
            "CREATE ROLE p_gone LOGIN; CREATE ROLE p_held LOGIN; CREATE ROLE p_cleaned; CREATE ROLE p_stays LOGIN; "
            "CREATE ROLE held LOGIN"
        )
        self.start_proxy(user="p_${name}", **{"standing-interval-ms": 200})
        self.wait_for_findings([])
        for name in ("gone", "cleaned"):
            cluster.call("operator", "Locks", "Offboard", subject=f"user:{name}", reason="has left")
        cluster.call("operator", "Locks", "Lock", lock={"kind": 1, "target": "user:held", "reason": "laptop lost"})
        left = {
            "leaver p_gone is the account of user:gone, who is offboarded",
            "leaver p_held is the account of user:held, who is locked",
        }
        eventually("the next scheduled scan finds the leaver", lambda: lines(self.resource) == left)
        eventually("the metric counts the leavers", lambda: 'kind="leaver",expected="no"} 2' in self.metrics())
        self.assertIn("standing access: leaver: p_gone: is the account of", self.check())
        before, scan = findings_of(self.resource), scan_of(self.resource)
        self.point.stop()
        cluster.nodes[0].kill()
        cluster.nodes[0].start()
        cluster.wait_ready()
        scans = self.server.log().count("lapse proxy: scan")
        self.point.launch()
        eventually("three more scans have run", lambda: self.server.log().count("lapse proxy: scan") >= scans + 3)
        self.assertEqual(
            (findings_of(self.resource), scan_of(self.resource)),
            (before, scan),
            "unchanged findings must not cause a write",
        )

    def test_a_scan_that_hangs_delays_no_revocation_and_is_never_an_empty_list(self):
        self.sql("CREATE ROLE boss SUPERUSER")
        self.start_proxy()
        self.wait_for_findings({"superuser boss is a superuser"})
        grant = cluster.request_active(resource=self.resource, actions=["read"])
        eventually("the proxy has the grant", lambda: self.point.psql("read", "SELECT 1").returncode == 0)
        with Session(self.point, "read", "orders"), self.server.session("postgres", "orders") as holder:
            holder.ask("BEGIN; LOCK pg_largeobject_metadata")
            self.wait_for_problem("the scan failed: PostgreSQL")

            def freeze_a_scan():
                """Freezes the scan's backend process, so that the server's own timeouts cannot cancel it."""
                for pid in self.sql(
                    "SELECT pid FROM pg_stat_activity WHERE application_name = 'lapse proxy: "
                    "scan' AND wait_event_type = 'Lock'"
                ).split():
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(int(pid), signal.SIGSTOP)
                        return int(pid)
                self.point.send(signal.SIGHUP)

            pid = eventually("a scan hangs", freeze_a_scan)
            try:
                cluster.lapse("operator", "revoke", grant.id, "--reason", "over", "--until", "enforced")
                self.assertEqual(self.server.backends("orders_read"), [])
                self.assertIn('lapse_standing_scan_complete{database="orders"} 0', self.metrics())
                self.assertEqual(self.point.stop(), 0, "the hanging scan must not delay the shutdown")
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGCONT)
            self.assertEqual(lines(self.resource), {"superuser boss is a superuser"})
            self.assertRegex(reported(self.resource)["summary"], "^UNKNOWN: the scan failed")
        self.restart_proxy()
        self.wait_for_findings({"superuser boss is a superuser"})

    def test_truncated_list_is_marked_and_keeps_the_most_urgent_findings(self):
        self.sql(
            """CREATE ROLE zz SUPERUSER; DO $$ BEGIN FOR n IN 1..46 LOOP EXECUTE format('CREATE ROLE r%s', n);
                    END LOOP; FOR n IN 1..46
                      LOOP EXECUTE format('CREATE SCHEMA s%s; GRANT CREATE ON SCHEMA s%1$s TO r1;
                        CREATE TABLE s%1$s.t (); GRANT SELECT ON s%1$s.t TO %s', n,
                    (SELECT string_agg('r' || m, ',') FROM generate_series(1, 46) m)); END LOOP; END $$"""
        )
        self.start_proxy()
        self.wait_for_problem("the list is truncated")
        eventually(
            "the cluster has the maximum number of findings",
            lambda: scan_of(self.resource).findings == 2048 and not scan_of(self.resource).more,
        )
        self.assertLess({"superuser zz is a superuser", "privilege r1 CREATE on 46 schemas"}, lines(self.resource))
        self.assertEqual(reported(self.resource)["state"], "INCOMPLETE")
        self.sql("DO $$ BEGIN FOR n IN 1..46 LOOP EXECUTE format('DROP SCHEMA s%s CASCADE', n); END LOOP; END $$")
        self.wait_for_findings({"superuser zz is a superuser"})


class AtTheCluster(unittest.TestCase):
    def report(self, user, resource, **more):
        return cluster.call(
            user,
            "Standing",
            "Report",
            scan={"resource": resource, "program": "proxy", "database": "orders", "interval_ms": 3600_000, **more},
        )

    def test_a_point_reports_and_reads_its_own_and_only_operators_and_auditors_read_all(self):
        cluster.output("operator", "cluster", "roles", "set", principal("dev2"), "enforcer", "--scope", "db/test/*")
        self.report("proxy1", "db/other/a", changes=[{"kind": "login", "account": "secret"}])
        with refused(self, grpc.StatusCode.PERMISSION_DENIED, "does not cover this resource"):
            self.report("dev2", "db/other/a")
        self.report("dev2", "db/test/a")
        self.assertEqual([scan.resource for scan in cluster.call("dev2", "Standing", "ListScans").scans], ["db/test/a"])
        self.assertEqual(
            list(cluster.call("dev2", "Standing", "ListFindings", prefix=scan_of("db/other/a").name).findings), []
        )
        for user in ("dev1", "oncall"):
            for method in ("ListScans", "ListFindings", "FindLeavers"):
                with refused(self, grpc.StatusCode.PERMISSION_DENIED, "auditors"):
                    cluster.call(user, "Standing", method)

    def test_approver_who_watches_all_events_receives_no_findings(self):
        def types_until_a_request(watch):
            for message in watch:
                if message.HasField("event"):
                    yield message.event.type
                    if message.event.HasField("grant"):
                        return

        watches = [cluster.watch(user) for user in ("oncall", "auditor")]
        for watch in watches:
            self.addCleanup(watch.cancel)
            next(watch)
        self.report("proxy1", "db/other/watched")
        cluster.request_active(resource="db/other/watched")
        self.assertEqual(
            [harness.messages("grant").EVENT_STANDING_SCANNED in types_until_a_request(watch) for watch in watches],
            [False, True],
        )

    def test_point_that_stops_reporting_is_not_shown_as_clean(self):
        self.report("proxy1", "db/other/silent", interval_ms=1)
        entry = eventually(
            "the scan is reported as stale",
            lambda: (entry := reported("db/other/silent"))["state"] == "STALE" and entry,
        )
        self.assertRegex(entry["summary"], "^UNKNOWN: no scan has been reported since")
