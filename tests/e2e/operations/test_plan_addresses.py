"""`lapse cluster plan` with other ports, IPv6 addresses, and several databases on one host."""

import os
import pathlib
import re
import tempfile
import unittest

from tests.integrations.common import postgres
from tests.support.harness import LAPSE, LAPSED, eventually, postgres_programs, run

NODES = ["lapse1.example.org", "[2001:DB8:0::2]:7500", "2001:db8::3"]
ENDPOINTS = "lapse1.example.org:7400,[2001:db8::2]:7500,[2001:db8::3]:7400"


class Addresses(unittest.TestCase):
    def setUp(self):
        self.work = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.dir = self.work / "prod"

    def plan(self, *args):
        run(LAPSE, "cluster", "plan", "--out", self.dir, *args)

    def read(self, name):
        return (self.dir / name).read_text()

    def evaluate(self, words):
        """Expands shell words with the variables that run.sh derives from plan.conf."""
        definitions = self.read("run.sh").split("\nannounce()")[0]
        return run("bash", "-c", f'{definitions}\necho "{words}"', self.dir / "run.sh").stdout.strip()

    def test_nodes_may_have_other_ports_and_ipv6_addresses(self):
        self.plan(*NODES, "--backup", "[2001:db8::9]")
        self.plan(*NODES)
        self.assertEqual(
            self.evaluate("$LAPSE_ENDPOINTS ${host[node2]} ${peer[node2]} ${peer[node1]} ${host[backup]}"),
            f"{ENDPOINTS} 2001:db8::2 [2001:db8::2]:7501 lapse1.example.org:7401 2001:db8::9",
        )
        self.assertIn(
            "members=1=lapse1.example.org:7401,2=[2001:db8::2]:7501,3=[2001:db8::3]:7401\n",
            self.read("node1/install.sh"),
        )
        self.assertIn('"[2001:db8::2]:7502"', self.read("prometheus.yml"))
        self.plan("--replace", "2001:db8::3", "lapse4.example.org:7600")
        for node, host, port in (1, "0.0.0.0", 7400), (2, "[::]", 7500), (4, "0.0.0.0", 7600):
            config = run(LAPSED, "--config", self.dir / f"node{node}/lapsed.conf", "--print-config").stdout
            for offset, key in enumerate(["client", "peer", "http", "login"]):
                self.assertIn(f"\n{key} = {host}:{port + offset}\n", config)
        run(
            "bash",
            "-c",
            f"cd {self.dir}/node2; token=t part=node2; . ./common.sh; state=.; "
            "request node spiffe://example.org/lapse/node/2",
        )
        self.assertIn(
            "IP Address:2001:DB8:0:0:0:0:0:2",
            run("openssl", "req", "-in", self.dir / "node2/node.csr", "-noout", "-text").stdout,
        )

    def test_invalid_addresses_are_rejected(self):
        nine = ",".join(f"db.org/shard{i}" for i in range(9))
        for args, reason in (
            (["a.org:0"], "is invalid"),
            (["a.org:65533"], "next three ports"),
            (["[::1]x:1"], "is invalid"),
            (["[$(id)]:1"], "is invalid"),
            (["a.org", "a.org:7500"], "its own machine"),
            (["::1"], "--domain"),
            (["a.org", "--backup", "b.org:22"], "is invalid"),
            (["a.org", "--database", "db.org/-x"], "is invalid"),
            (["a.org", "--database", nine], "at most 8 databases"),
        ):
            self.assertIn(reason, run(LAPSE, "cluster", "plan", "--out", self.dir, *args, check=False).stderr, args)
        self.assertFalse(self.dir.exists())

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
                self.assertEqual(server.psql(role, "SELECT 1", name).stderr, "")
                self.assertIn(
                    "pg_hba.conf rejects",
                    run("psql", server.conninfo(role, name, "127.0.0.1"), "-c", "", check=False).stderr,
                )
