"""Newer PostgreSQL clients and servers, managed servers, and databases that change after the proxy was set up.

Some tests cover more with PostgreSQL 16 or later; run_postgres18.sh runs them with version 18."""

import json
import os
import pathlib
import re
import socket
import ssl
import struct
import subprocess

from tests.integrations.proxy.database_proxy import RESOURCE, Proxy, ProxyCase
from tests.support.harness import LAPSE, WAIT_TIMEOUT_S, eventually, free_ports, run
from tests.integrations.common.postgres import TRUST, Postgres, major_version
from tests.integrations.probe.prober import NOT_KNOWN, RIGHT, Prober

VERSION_3_0 = 3 << 16


def first_response(connection, minor, parameters):
    """Sends a startup packet, and returns the type and the body of the first response."""
    body = (
        struct.pack("!I", VERSION_3_0 + minor)
        + "".join(f"{name}\0{value}\0" for name, value in parameters.items()).encode()
        + b"\0"
    )
    with connection, connection.makefile("rb") as responses:
        connection.settimeout(WAIT_TIMEOUT_S)
        connection.sendall(struct.pack("!I", len(body) + 4) + body)
        kind, length = struct.unpack("!cI", responses.read(5))
        return kind, responses.read(length - 4)


class Setups(ProxyCase):
    @staticmethod
    def make_server():
        return Postgres({"log_line_prefix": "%c "}, "host all orders_read 127.0.0.1/32 reject\n" + TRUST)

    def check(self, proxy):
        done = run(LAPSE, "proxy", "--check", "--config", proxy.args[-1], check=False)
        return done.returncode, "".join(line for line in done.stdout.splitlines(True) if "standing access" not in line)

    def assert_negotiates(self, connect):
        extensions = {"_pq_.first": "", "_pq_.second": "on"}
        for minor, more in (2, {}), (9999, extensions), (0, extensions):
            names = b"".join(name.encode() + b"\0" for name in more)
            self.assertEqual(
                first_response(connect(), minor, {"user": "read", "database": "orders", **more}),
                (b"v", struct.pack("!II", VERSION_3_0, len(more)) + names),
            )
        self.assertEqual(first_response(connect(), 0, {"user": "read", "database": "orders"})[0], b"R")

    def test_the_proxy_negotiates_protocol_3_0(self):
        context = ssl.create_default_context(cafile=self.cluster.pki.files("dev1")[2])
        context.check_hostname = False
        self.assert_negotiates(lambda: context.wrap_socket(socket.create_connection(("127.0.0.1", self.proxy.port))))
        if major_version() >= 18:
            self.grant()
            self.session()
            for option in "max_protocol_version=3.2", "max_protocol_version=latest sslnegotiation=direct":
                self.assertEqual(
                    run("psql", "-XAtq", f"{self.proxy.conninfo('read')} {option}", "-c", "select 1").stdout, "1\n"
                )

    def test_lapse_connect_negotiates_protocol_3_0(self):
        proxy = Proxy(self, "advertised")
        path = pathlib.Path(proxy.args[-1])
        path.write_text(
            path.read_text().replace("[proxy]\n", f"[proxy]\naddress = postgresql://127.0.0.1:{proxy.port}\n")
        )
        self.addCleanup(proxy.start().stop)
        self.grant()
        eventually(
            "the proxy is advertised",
            lambda: self.cluster.lapse(
                "dev1", "connect", RESOURCE, "--action", "read", "--", "-c", "select 1", code=None
            ).returncode
            == 0,
        )
        (port,) = free_ports(1)
        relay = self.enterContext(
            subprocess.Popen(
                [LAPSE, "connect", RESOURCE, "--action", "read", "--listen", str(port)],
                env=self.cluster.environment("dev1"),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            )
        )
        self.addCleanup(relay.terminate)

        def is_listening():
            with socket.socket() as attempt:
                return attempt.connect_ex(("127.0.0.1", port)) == 0

        eventually("the relay listens", is_listening)
        self.assert_negotiates(lambda: socket.create_connection(("127.0.0.1", port)))

    def test_a_token_works_with_an_unrelated_client_certificate(self):
        token = self.cluster.lapse("dev1", "token", self.grant()).stdout.strip()
        directory, ca = self.cluster.dir, self.cluster.pki.files("dev1")[2]
        identity = re.search(
            r"URI:[^,\s]+",
            run("openssl", "x509", "-in", self.cluster.pki.files("dev1")[0], "-noout", "-ext", "subjectAltName").stdout,
        )[0]
        issuers = {
            "self-signed": [],
            "forged": ["-addext", f"subjectAltName={identity}"],
            "no-identity": ["-CA", ca, "-CAkey", self.cluster.pki.dir / "ca.key"],
        }

        def connect(certificate, key, password):
            return run(
                "psql",
                "-XAtqw",
                f"host=127.0.0.1 port={self.proxy.port} user=read dbname=orders sslmode=require sslcert={certificate} "
                f"sslkey={key}",
                "-c",
                "select current_user",
                check=False,
                env=os.environ | {"PGPASSWORD": password},
            )

        eventually("the proxy has the token", lambda: connect("none", "none", token).returncode == 0)
        for name, options in issuers.items():
            with self.subTest(name):
                files = directory / f"{name}.pem", directory / f"{name}.key"
                run(
                    "openssl",
                    "req",
                    "-x509",
                    "-newkey",
                    "ec",
                    "-pkeyopt",
                    "ec_paramgen_curve:P-256",
                    "-nodes",
                    "-subj",
                    "/CN=laptop",
                    "-out",
                    files[0],
                    "-keyout",
                    files[1],
                    "-addext",
                    "basicConstraints=CA:FALSE",
                    *options,
                )
                done = connect(*files, token)
                self.assertEqual(done.stdout, "orders_read\n", done.stderr)
                self.assertIn("no password supplied", connect(*files, "").stderr)
                self.assertIn("no access to", connect(*files, token[:-2]).stderr)
        self.assertIn("connect with sslcert=none", connect(*self.cluster.pki.files("dev2")[:2], token).stderr)

    def test_a_server_log_line_is_attributed_although_the_user_changes_application_name(self):
        grant = self.grant()
        session = self.session()
        session.ask("set application_name = 'billing'")
        session.ask("select a_missing_column")
        self.revoke(grant)
        log_id = re.search(r"(?m)^(\S+) ERROR: .*a_missing_column", self.server.log())[1]
        lines = [
            line
            for line in map(json.loads, self.proxy.statements.read_text().splitlines())
            if line.get("log_id") == log_id
        ]
        self.assertEqual({(line["grant"], line["backend"]) for line in lines}, {(grant, session.pid)})
        self.assertIn(f" log-id={log_id} ", self.cluster.lapse("auditor", "evidence", grant, code=None).stdout)

    def test_check_reports_a_log_without_a_session_id(self):
        self.assertNotIn("log_line_prefix", self.check(self.proxy)[1])
        self.addCleanup(eventually, "the prefix is restored", lambda: self.server.sql("SHOW log_line_prefix") == "%c")
        self.addCleanup(self.server.reload)
        self.addCleanup(self.server.sql, "ALTER SYSTEM RESET log_line_prefix")
        self.server.sql("ALTER SYSTEM SET log_line_prefix = '%a '")
        self.server.reload()
        eventually("the prefix is reported", lambda: "add %c to log_line_prefix" in self.check(self.proxy)[1])

    def test_check_fails_unless_the_certificate_has_the_role_enforcer(self):
        for identity, expected in ("outsider", 1), ("dev1", 1), ("proxy1", 0):
            with self.subTest(identity):
                code, output = self.check(Proxy(self, identity, identity=identity))
                self.assertEqual(code, expected, output)
                self.assertEqual("has the role enforcer" in output, expected == 1, output)

    def test_generated_roles_cover_later_tables_and_check_names_the_others(self):
        plan = self.cluster.dir / "plan"
        run(
            LAPSE,
            "cluster",
            "plan",
            "--out",
            plan,
            "lapse1.example.org",
            "--database",
            "db1.example.org/Shop-prod,db1.example.org/stock",
        )
        self.server.sql("CREATE ROLE app LOGIN; CREATE ROLE migrator LOGIN IN ROLE app")
        for database, roles in ("Shop-prod", "roles.sql"), ("stock", "roles-stock.sql"):
            self.server.sql(f'CREATE DATABASE "{database}" OWNER app')
            self.server.sql("SET ROLE app; CREATE TABLE earlier (id serial)", database)
            run(
                "psql",
                "-Xqv",
                "ON_ERROR_STOP=1",
                "--single-transaction",
                self.server.conninfo(database=database),
                "-f",
                plan / "Shop-prod-db" / roles,
            )
            self.server.sql(
                "SET ROLE app; CREATE TABLE later (id serial); CREATE SCHEMA hr; CREATE TABLE hr.salaries (); "
                "SET ROLE migrator; CREATE TABLE migrated (id serial)",
                database,
            )
            for table in "earlier", "later", "migrated":
                for action, statement, code in (
                    ("write", "INSERT INTO {} DEFAULT VALUES", 0),
                    ("read", "TABLE {}", 0),
                    ("read", "DELETE FROM {}", 1),
                ):
                    done = self.server.psql(f"{database}_{action}", statement.format(table), database)
                    self.assertEqual(done.returncode, code, done.stderr)
        self.assertIn("permission denied", self.server.psql("stock_read", "TABLE hr.salaries", "stock").stderr)
        self.server.sql("REVOKE SELECT ON later_id_seq FROM stock_read", "stock")
        code, output = self.check(
            Proxy(self, "stock", database="stock", **{"role.read": "stock_read", "role.write": "stock_write"})
        )
        self.assertEqual(code, 0, output)
        self.assertIn("the role stock_read cannot read 1 table: hr.salaries. ", output)
        self.assertIn("as the role stock_read, which cannot read the sequence public.later_id_seq: ", output)
        self.assertNotIn("as the role stock_write, which", output)
        self.assertNotIn("ready", output)

    def test_checks_pass_after_an_administrator_without_superuser_has_run_their_statements(self):
        managed = self.enterContext(Postgres())
        managed.sql(
            "CREATE ROLE admin LOGIN CREATEROLE CREATEDB; GRANT pg_signal_backend, pg_read_all_stats TO admin WITH "
            "ADMIN OPTION"
        )
        managed.sql("CREATE DATABASE orders OWNER admin")

        def as_admin(sql):
            done = managed.psql("admin", sql, "orders")
            self.assertEqual(done.returncode, 0, done.stderr)

        def assert_fixable(check, n_statements):
            statements = set(re.findall(r"(?m): ((?:REVOKE|ALTER) .*)$", check()[1]))
            self.assertEqual(len(statements), n_statements, statements)
            as_admin("; ".join(statements))
            self.assertEqual(check()[0], 0, check()[1])

        as_admin(
            "CREATE ROLE orders_read LOGIN CREATEDB VALID UNTIL '1970-01-01'; CREATE ROLE orders_write LOGIN VALID "
            "UNTIL '1970-01-01'; "
            "CREATE ROLE lapse_proxy LOGIN; GRANT pg_signal_backend TO lapse_proxy"
        )
        assert_fixable(
            lambda: self.check(Proxy(self, "managed", server=f"unix:{managed.socket}", database="orders")), 2
        )

    def test_a_bypass_route_is_closed_only_if_every_address_rejects_the_prober(self):
        (closed,) = free_ports(1)
        direct = self.server.conninfo("orders_read", host="127.0.0.1")
        target = {
            "kind": "postgresql",
            "resource": RESOURCE,
            "action": "read",
            "access-ms": 600000,
            "timeout-ms": 30000,
            "server": f"host=127.0.0.1 port={self.proxy.port} user=read dbname=orders sslmode=verify-ca",
        }
        code, output = Prober(
            self.cluster, {"closed": target | {"bypass.hba": direct, "bypass.port": f"{direct} port={closed}"}}
        ).once()
        self.assertEqual(code, RIGHT, output)
        routes = {
            "mistyped": f"{direct} user=other dbname=ordres",
            "one-of-two": f"{direct} host=127.0.0.1,127.0.0.1 port={closed},{self.server.port} sslmode=require",
        }
        code, output = Prober(
            self.cluster, {name: target | {"bypass.direct": route} for name, route in routes.items()}
        ).once()
        self.assertEqual(code, NOT_KNOWN, output)
        for name in routes:
            self.assertIn(f"{name}: INCONCLUSIVE: cannot verify that the route direct is closed", output)
