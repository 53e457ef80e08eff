"""Tests the files that `lapse cluster plan` writes for database hosts, with `lapse proxy` and a real PostgreSQL
server."""

import os
import re
import signal
import types
import unittest

from tests.e2e.operations.plan_case import NODES, PlanCase
from tests.integrations.common import postgres
from tests.integrations.proxy.database_proxy import RESOURCE, Proxy
from tests.support.harness import LAPSE, Cluster, eventually, postgres_programs, run

OLD_DATABASE = """GRANT CREATE ON SCHEMA public TO PUBLIC; GRANT CREATE ON DATABASE "my-shop" TO PUBLIC;
CREATE ROLE reports LOGIN; CREATE TABLE orders AS SELECT generate_series(1, 2) AS id;
ALTER TABLE orders ENABLE ROW LEVEL SECURITY; CREATE POLICY everybody ON orders USING (true)"""


class Databases(PlanCase):
    def test_one_proxy_serves_all_databases_of_a_host(self):
        self.plan(*NODES, "--database", "[2001:db8::7]:5433/Shop-prod,db2.example.org/stock")
        with open(self.dir / "Shop-prod-db/proxy.conf", "a") as config:
            config.write("[log]\nlevel = warn\n")
        for _ in range(2):
            self.plan("--database", "2001:db8::7/billing")
        config = self.read("Shop-prod-db/proxy.conf")
        self.assertEqual(
            re.findall(r"(?m)^(?:\[database |level = |server = .*PGSQL\.|address = )(.*?)\]?$", config),
            ["postgresql://[2001:db8::7]:6432", "Shop-prod", "5433", "warn", "billing", "5432"],
        )
        self.assertEqual(
            self.evaluate("${parts[*]:3} ${host[Shop-prod-db]} ${role[Shop-prod-db]}"),
            "Shop-prod-db stock-db 2001:db8::7 enforcer --scope db/prod/Shop-prod,db/prod/billing",
        )
        self.assertIn('["[2001:db8::7]:7483", "db2.example.org:7483"]', self.read("prometheus.yml"))
        run("shellcheck", "-x", "-P", "SCRIPTDIR", self.dir / "Shop-prod-db/install.sh", self.dir / "node2/install.sh")

        pki = self.work / "pki"
        run(LAPSE, "pki", "init", "--dir", pki, "--domain", "example.org")
        run(
            LAPSE,
            "pki",
            "issue",
            "proxy/Shop-prod-db",
            "--dir",
            pki,
            "--name",
            "proxy",
            "--host",
            self.read("Shop-prod-db/names").strip(),
        )
        (self.work / "proxy.conf").write_text(config.replace("/etc/lapse", str(pki)))
        run(LAPSE, "proxy", "--check-config", "--config", self.work / "proxy.conf")

    def prepare_databases(self, server, names):
        """Creates the databases, and changes my-shop-db/install.sh so that it only sets them up."""
        self.plan(NODES[0], "--database", ",".join(f"db1.example.org:{server.port}/{name}" for name in names))
        # The test's root user takes the place of the system users postgres and lapse-proxy.
        script = (
            self.read("my-shop-db/install.sh")
            .replace("runuser -u postgres -- psql", f"psql -h {server.dir} -U postgres")
            .replace("  lapse-proxy  ", "  root  ")
        )
        (self.dir / "my-shop-db/install.sh").write_text(
            script.replace(
                'run_step "$@"', 'for each in "${databases[@]}"; do select_database "$each"; set_up_database; done'
            )
        )
        for name in names:
            server.sql(f'CREATE DATABASE "{name}"')

    @unittest.skipUnless(postgres_programs() and os.getuid() == 0, "requires root and a PostgreSQL server")
    def test_existing_roles_and_rules_of_an_application_are_not_mistaken_for_those_of_the_proxy(self):
        server = self.enterContext(postgres.Postgres())
        self.prepare_databases(server, ["my-shop"])
        rules = server.data / "pg_hba.conf"
        rules.write_text(original := postgres.TRUST + "local all my-shop_readonly trust\n")
        server.sql('CREATE ROLE "my-shop_read" LOGIN')
        with self.subTest("a role with the same name"):
            self.assertIn("already exists", run(self.dir / "my-shop-db/install.sh", check=False).stderr)
            self.assertEqual(rules.read_text(), original)
        server.sql('DROP ROLE "my-shop_read"')
        run(self.dir / "my-shop-db/install.sh")
        self.assertIn('"my-shop_read","my-shop_write"  all  reject', rules.read_text())

    @unittest.skipUnless(postgres_programs() and os.getuid() == 0, "requires root and a PostgreSQL server")
    def test_only_the_proxy_can_log_in_to_each_database_of_a_server(self):
        server = self.enterContext(postgres.Postgres())
        names = "my-shop", "shop"
        self.prepare_databases(server, names)
        run(self.dir / "my-shop-db/install.sh")
        rules = (server.data / "pg_hba.conf").read_text()
        run(self.dir / "my-shop-db/install.sh")
        self.assertEqual((server.data / "pg_hba.conf").read_text(), rules)
        self.assertEqual((server.data / "pg_hba.conf.before-lapse").read_text(), postgres.TRUST)
        eventually(
            "the server has reloaded its rules", lambda: server.psql("shop_read", "SELECT 1", "my-shop").returncode != 0
        )
        for name in names:
            for role in "lapse_proxy", f"{name}_read", f"{name}_write":
                can_log_in = role == "lapse_proxy" or postgres.major_version() < 16
                self.assertRegex(server.psql(role, "SELECT 1", name).stderr, "^$" if can_log_in else "not permitted")
                self.assertIn(
                    "pg_hba.conf rejects",
                    run("psql", server.conninfo(role, name, "127.0.0.1"), "-c", "", check=False).stderr,
                )

    def start_proxy(self, server, cluster):
        """Starts a proxy with the database section that install.sh has left."""
        section = self.read("my-shop-db/proxy.conf").split("[database my-shop]")[1]
        settings = dict(re.findall(r"(?m)^(session-roles|role\.\w+) = (.*)$", section))
        proxy = Proxy(types.SimpleNamespace(cluster=cluster, server=server), database="my-shop", **settings).start()
        self.addCleanup(proxy.stop, signal.SIGINT)
        return proxy

    @unittest.skipUnless(postgres_programs() and os.getuid() == 0, "requires root and a PostgreSQL server")
    def test_G5_a_planned_database_is_safe_and_other_accounts_keep_their_privileges(self):
        server, cluster = self.enterContext(postgres.Postgres()), self.enterContext(Cluster(nodes=1))
        has_session_roles = postgres.major_version() >= 16
        self.prepare_databases(server, ["my-shop"])
        server.sql(OLD_DATABASE, "my-shop")
        output = run(self.dir / "my-shop-db/install.sh").stdout
        self.assertIn(f"\nsession-roles = {'yes' if has_session_roles else 'no'}\n", self.read("my-shop-db/proxy.conf"))
        self.assertEqual("see and terminate each other's sessions" in output, not has_session_roles)
        creations = "create temp table t ()", "create table public.t ()", "create schema s"
        self.assertEqual(server.psql("reports", "; ".join(creations), "my-shop").stderr, "")

        server.sql('create policy hidden on orders as restrictive to "my-shop_read" using (id = 1)', "my-shop")
        proxy = self.start_proxy(server, cluster)
        output = run(*proxy.args, "--check").stdout
        self.assertNotRegex(output, "standing access.*lapse_|DROP OWNED")
        server.sql('alter role "my-shop_read" set temp_file_limit = 4711')
        cluster.request_active(resource=RESOURCE, actions=("read", "write"))
        eventually("the proxy admits the user", lambda: proxy.psql("read", "show temp_file_limit").stdout == "4711kB\n")
        for statement in creations:
            self.assertIn("permission denied", proxy.psql("write", statement.replace(" t ", " u ")).stderr)
        proxy.psql("read", "drop owned by current_user")
        self.assertEqual(proxy.psql("read", "table orders").stdout, "1\n")

    @unittest.skipUnless(postgres_programs() and os.getuid() == 0, "requires root and a PostgreSQL server")
    def test_a_choice_of_shared_roles_is_kept(self):
        server, config = self.enterContext(postgres.Postgres()), self.dir / "my-shop-db/proxy.conf"
        self.prepare_databases(server, ["my-shop", "shop"])
        planned, installed = config.read_text(), self.work / "installed.conf"
        installed.write_text(planned.replace("session-roles = yes", "session-roles = no", 1))
        script = self.read("my-shop-db/install.sh").replace("/etc/lapse/proxy.conf", str(installed))
        (self.dir / "my-shop-db/install.sh").write_text(script.replace("; set_up", "; keep_shared_roles; set_up"))
        second = "yes" if postgres.major_version() >= 16 else "no"
        for _ in "the installed file has the choice", "only the roles show it":
            config.write_text(planned)
            run(self.dir / "my-shop-db/install.sh")
            self.assertEqual(re.findall("(?m)^session-roles = (.*)", config.read_text()), ["no", second])
            self.assertEqual(server.psql("my-shop_read", "SELECT 1", "my-shop").stderr, "")
            installed.unlink(missing_ok=True)

    @unittest.skipUnless(postgres_programs(), "there is no PostgreSQL server")
    def test_the_owner_of_a_database_cannot_make_the_superuser_run_its_functions(self):
        self.plan(NODES[0], "--database", "db1.example.org/orders")
        calls = re.findall(r"""sql -c (["'])(SELECT .*?)\1""", (self.dir / "orders-db/install.sh").read_text())
        self.assertEqual(len(calls), 3)
        with postgres.Postgres() as server:

            def sql(text):
                return run(
                    server.programs / "psql",
                    "-Xh",
                    server.dir,
                    "-p",
                    server.port,
                    "-U",
                    postgres.SUPERUSER,
                    "postgres",
                    "-c",
                    text,
                ).stdout

            sql("ALTER DATABASE postgres SET search_path = public, pg_catalog")
            for function in "pg_sleep(numeric)", "pg_reload_conf()", "to_regrole(text)":
                sql(
                    f"CREATE FUNCTION public.{function} RETURNS int LANGUAGE plpgsql AS 'BEGIN RAISE "
                    "division_by_zero; END'"
                )
            for _, text in calls:
                sql(text)
