"""Runs the same work with real drivers on each route to one PostgreSQL server, and compares the results.

The routes are a direct connection, a proxy on the server's machine, a remote proxy, and `lapse connect` in front of
that proxy. The roles are those that `lapse cluster plan` generates."""

import concurrent.futures
import contextlib
import hashlib
import json
import os
import pathlib
import re
import signal
import subprocess
import time
import unittest

import psycopg
import psycopg.conninfo

from tests.integrations.proxy.database_proxy import RESOURCE, Proxy
from tests.support import npm
from tests.support.harness import LAPSE, Cluster, eventually, free_ports, postgres_programs, principal, run
from tests.integrations.common.postgres import Postgres

WORKLOADS = pathlib.Path(__file__).resolve().with_name("drivers")
SCHEMA = """
CREATE TABLE orders (id serial PRIMARY KEY, state text);
CREATE TABLE items (id int GENERATED ALWAYS AS IDENTITY, payload bytea);
CREATE TABLE imports (line text);
INSERT INTO orders (state) SELECT 'état ' || n FROM generate_series(1, 1000) n;
INSERT INTO items (payload) SELECT decode(repeat(md5(n::text), n * 50), 'hex') FROM generate_series(1, 100) n;
"""
# Exceeds the timeout after which the proxy treats a server as dead while it logs in or terminates a session.
LONG_WAIT_S = 14


@unittest.skipUnless(postgres_programs(), "PostgreSQL is not installed: install postgresql")
class Drivers(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster())
        cls.server = cls.enterClassContext(Postgres())
        cls.server.enable_tls(cls.cluster.pki)
        cls.server.sql("CREATE DATABASE orders")
        cls.server.sql(SCHEMA, "orders")
        plan = cls.cluster.dir / "plan"
        run(LAPSE, "cluster", "plan", "--out", plan, "lapse1.example.org", "--database", "db1.example.org/orders")
        run(
            "psql",
            "-Xqv",
            "ON_ERROR_STOP=1",
            cls.server.conninfo(database="orders"),
            "-f",
            plan / "orders-db/roles.sql",
        )
        cls.server.sql("GRANT TEMPORARY ON DATABASE orders TO orders_write")

        ca_file = cls.cluster.pki.files("dev1")[2]
        local = Proxy(cls, "local", database="orders")
        remote = Proxy(
            cls, "remote", is_advertised=True, database="orders", server=f"localhost:{cls.server.port}", ca_file=ca_file
        )
        for proxy in local, remote:
            cls.addClassCleanup(proxy.start().stop, signal.SIGINT)
        grant = cls.cluster.request_active(resource=RESOURCE, actions=("read", "write"))
        token = cls.cluster.lapse("dev1", "token", grant.id).stdout.strip()
        encrypted = {"host": "127.0.0.1", "dbname": "orders", "sslmode": "require"}
        cls.routes = {
            "direct": {**encrypted, "port": cls.server.port, "user": "orders_write", "password": "unused"},
            "local proxy": {**encrypted, "port": local.port, "user": "write", "password": token},
            "remote proxy": {**encrypted, "port": remote.port, "user": "write", "password": token},
        }
        for name, route in cls.routes.items():
            eventually(f"the route {name} works", lambda: cls.is_admitted(route))

        (port,) = free_ports(1)
        command = [LAPSE, "connect", RESOURCE, "--action", "write", "--listen", str(port)]
        relay = cls.enterClassContext(
            subprocess.Popen(
                command,
                env=cls.cluster.environment("dev1"),
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
            )
        )
        cls.addClassCleanup(relay.terminate)
        password = next(line.split()[1] for line in relay.stdout if line.startswith("password "))
        cls.routes["lapse connect"] = {
            **encrypted,
            "port": port,
            "user": "write",
            "password": password,
            "sslmode": "disable",
        }

    @staticmethod
    def dsn(route, **changes):
        return psycopg.conninfo.make_conninfo(**{**route, **changes})

    @classmethod
    def is_admitted(cls, route):
        return run("psql", "-Xc", "", cls.dsn(route), check=False).returncode == 0

    def connect(self, route):
        return psycopg.connect(self.dsn(route), autocommit=True)

    def assert_on_every_route(self, work, expected, is_parallel=False):
        """Asserts that `work(route)` returns `expected` directly and through the proxies."""
        with concurrent.futures.ThreadPoolExecutor(len(self.routes) if is_parallel else 1) as pool:
            results = {name: pool.submit(work, route) for name, route in self.routes.items()}
        for name, result in results.items():
            with self.subTest(route=name):
                self.assertEqual(result.result(), expected)

    def wait_for_event(self, connection, event):
        sql = f"SELECT wait_event FROM pg_stat_activity WHERE pid = {connection.info.backend_pid}"
        eventually(f"the backend waits for {event}", lambda: self.server.sql(sql) == event)

    def test_a_cancel_request_never_cancels_a_later_statement(self):
        def work(route):
            cancelled = 0
            with self.connect(route) as connection:
                for _ in range(30):
                    connection.cancel()  # A query timeout that fires just as its statement completes.
                    try:
                        connection.execute("SELECT pg_sleep(0.03)")
                    except psycopg.errors.QueryCanceled:
                        cancelled += 1
            return cancelled

        self.assert_on_every_route(work, 0)

    def test_copy_waits_for_a_lock_until_it_is_released_or_the_statement_is_cancelled_or_revoked(self):
        def copy_rows(connection):
            try:
                with connection.cursor().copy("COPY imports FROM STDIN") as copy:
                    for _ in range(500):
                        copy.write("x" * 65535 + "\n")
            except psycopg.errors.QueryCanceled:
                return "cancelled"
            return "copied"

        # The trigger makes COPY wait at its first row, so that the remaining 32 MB fill every buffer on the route.
        self.server.sql(
            "CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql AS"
            " 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NULL; END';"
            "CREATE TRIGGER wait BEFORE INSERT ON imports FOR EACH ROW EXECUTE FUNCTION wait()",
            "orders",
        )
        self.addCleanup(self.server.sql, "DROP FUNCTION wait CASCADE", "orders")
        with concurrent.futures.ThreadPoolExecutor(9) as pool, self.server.session("postgres", "orders") as holder:
            holder.ask("SELECT pg_advisory_lock(1)")
            copies = {}
            for name, route in self.routes.items():
                for outcome in "copied", "cancelled":
                    connection = self.enterContext(self.connect(route))
                    copies[name, outcome] = connection, pool.submit(copy_rows, connection)
                    self.wait_for_event(connection, "advisory")
            grant = self.cluster.request_active(subject=principal("dev2"), resource=RESOURCE, actions=("write",))
            route = {
                **self.routes["remote proxy"],
                "password": self.cluster.lapse("dev2", "token", grant.id).stdout.strip(),
            }
            eventually("the proxy admits dev2", lambda: self.is_admitted(route))
            revoked = self.connect(route)
            backend, revoked_copy = revoked.info.backend_pid, pool.submit(copy_rows, revoked)
            self.wait_for_event(revoked, "advisory")
            time.sleep(LONG_WAIT_S)
            self.cluster.lapse("oncall", "revoke", grant.id, "--reason", "wrong table")
            self.assertNotIn(backend, self.server.backends("orders_write"))
            self.assertIsInstance(revoked_copy.exception(), psycopg.OperationalError)
            for (name, outcome), (connection, result) in copies.items():
                if outcome == "cancelled":
                    connection.cancel()
                    result.exception()
        for (name, outcome), (connection, result) in copies.items():
            with self.subTest(route=name, outcome=outcome):
                self.assertEqual(result.result(), outcome)
                self.assertEqual(connection.execute("SELECT 1").fetchone(), (1,))

    def test_a_client_that_stops_reading_blocks_the_server_and_loses_no_row(self):
        rows = "COPY (SELECT repeat(md5(n::text), 32) FROM generate_series(1, 50000) n) TO STDOUT"

        def work(route):
            digest = hashlib.sha256()
            with self.connect(route) as connection, connection.cursor().copy(rows) as copy:
                self.wait_for_event(connection, "ClientWrite")
                time.sleep(LONG_WAIT_S)
                self.wait_for_event(connection, "ClientWrite")
                for data in copy:
                    digest.update(data)
            return digest.hexdigest()

        lines = (hashlib.md5(b"%d" % n).hexdigest() * 32 + "\n" for n in range(1, 50001))
        self.assert_on_every_route(work, hashlib.sha256("".join(lines).encode()).hexdigest(), is_parallel=True)

    def test_a_pipeline_returns_its_results_and_aborts_at_an_error(self):
        def work(route):
            with self.connect(route) as connection:
                connection.execute("CREATE TEMP TABLE t (id int PRIMARY KEY, note text)")
                cursor = connection.cursor()
                cursor.executemany("INSERT INTO t VALUES (%s, %s)", [(n, "x" * (n % 100)) for n in range(5000)])
                with self.assertRaises(psycopg.errors.UniqueViolation), connection.pipeline():
                    for n in 5000, 1, 5001:
                        connection.execute("INSERT INTO t VALUES (%s)", [n])
                large = connection.execute("SELECT length(%b::bytea)", [bytes(5_000_000)], prepare=True).fetchone()
                return connection.execute("SELECT count(*) FROM t").fetchone() + large

        self.assert_on_every_route(work, (5000, 5_000_000))

    def test_an_idle_listener_receives_notifications_in_order(self):
        def work(route):
            with self.connect(route) as connection:
                connection.execute("LISTEN events")
                self.server.sql("SELECT pg_notify('events', n::text) FROM generate_series(1, 1000) n", "orders")
                # From psycopg 3.2, the generator locks the connection until it is closed.
                with contextlib.closing(connection.notifies()) as notifications:
                    return [int(next(notifications).payload) for _ in range(1000)]

        self.assert_on_every_route(work, list(range(1, 1001)))

    def test_pg_dump_and_pg_restore_preserve_rows_and_sequences(self):
        def dump(dsn):
            # Each dump has a random key in its lines "\restrict" and "\unrestrict".
            return re.sub(r"(?m)^\\(un)?restrict .*", "", run("pg_dump", dsn).stdout)

        def work(route):
            reader = (
                route if route["sslmode"] == "disable" else {**route, "user": route["user"].replace("write", "read")}
            )
            archive = self.cluster.dir / f"dump-{route['port']}"
            run("pg_dump", "--format=directory", "--jobs=3", "--file", archive, self.dsn(reader))
            self.server.sql("TRUNCATE orders, items RESTART IDENTITY", "orders")
            run("pg_restore", "--data-only", "--jobs=3", "--exit-on-error", "--dbname", self.dsn(route), archive)
            return dump(self.dsn(reader))

        original = dump(self.server.conninfo(database="orders"))
        self.assertIn("setval('public.orders_id_seq', 1000, true)", original)
        self.assert_on_every_route(work, original)

    def test_jdbc_works_through_the_proxy(self):
        url = "jdbc:postgresql://{host}:{port}/{dbname}?user={user}&password={password}&sslmode={sslmode}"
        urls = [url.format(**route) for route in self.routes.values()]
        done = run("java", "-cp", "/usr/share/java/postgresql.jar", WORKLOADS / "Workload.java", *urls)
        expected = "[5000, 5000, 12497500, 100000, error 57014, hello, error 22012, 5000]"
        self.assertEqual(dict(zip(self.routes, done.stdout.splitlines())), dict.fromkeys(self.routes, expected))

    def test_node_postgres_works_through_the_proxy(self):
        modules = npm.fetch("pg", ["pg@8.23", "pg-copy-streams@7", "pg-cursor@2.22"]) / "node_modules"

        def work(route):
            url = "postgresql://{user}:{password}@{host}:{port}/{dbname}?sslmode={sslmode}".format(**route)
            environment = {**os.environ, "NODE_PATH": str(modules)}
            return json.loads(
                run("node", WORKLOADS / "workload.cjs", url.replace("=require", "=no-verify"), env=environment).stdout
            )

        expected = {
            "copiedBytes": 23890,
            "cursor": [10, 11],
            "pooled": 39800,
            "notification": "hello",
            "cancelled": "57014",
            "rows": 5000,
        }
        self.assert_on_every_route(work, expected)

    def test_tls_1_2_works_with_a_token_and_with_a_certificate(self):
        certificate, key, _ = self.cluster.pki.files("dev1")
        for credentials in {}, {"sslcert": str(certificate), "sslkey": str(key), "password": ""}:
            dsn = self.dsn(self.routes["local proxy"], ssl_max_protocol_version="TLSv1.2", **credentials)
            self.assertEqual(run("psql", "-XAtc", "SELECT current_user", dsn).stdout, "orders_write\n")

    def test_tls_1_2_is_restricted_to_aead_ciphers_without_renegotiation(self):
        def handshake(port, *options):
            return run("openssl", "s_client", "-connect", f"127.0.0.1:{port}", *options, check=False)

        port, postgres = self.routes["local proxy"]["port"], ("-starttls", "postgres")
        self.assertIn("Cipher is ECDHE-ECDSA-", handshake(port, *postgres, "-tls1_2").stdout)
        for options in (
            ("-tls1_2", "-cipher", "ALL:!AESGCM:!CHACHA20:@SECLEVEL=0"),
            ("-tls1_1", "-cipher", "ALL:@SECLEVEL=0"),
        ):
            self.assertIn("alert", handshake(port, *postgres, *options).stderr)
        self.assertIn(
            "alert protocol version", handshake(self.cluster.nodes[0].endpoint.split(":")[1], "-tls1_2").stderr
        )
        command = ["openssl", "s_client", "-connect", f"127.0.0.1:{port}", *postgres, "-tls1_2"]
        with subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True
        ) as client:
            print("R", file=client.stdin, flush=True)
            self.assertIn("no renegotiation", client.stderr.read())
