"""Tests that one user's sessions can neither occupy the loop of `lapse proxy` nor amplify its statement log.

The order of the lines in the log shows how the loop was shared, so the tests do not depend on the machine's speed."""

import collections
import concurrent.futures
import contextlib
import hashlib
import json
import signal
import socket
import struct
import time

import pytest

from tests.integrations.proxy.database_proxy import Proxy, ProxyCase, Raw
from tests.support.harness import WAIT_TIMEOUT_S, eventually, principal

MIB = 1 << 20
RATE, BURST, SHORT_BYTES = 2 * MIB, 8 * MIB, 512
SESSIONS = 4
PADDING = "\1" * 8000  # A control character takes six bytes in the log.
COUNT = "select nextval('executed')"
LONG_COUNT = f"{COUNT} /*{PADDING}*/"
WAIT_FOR_LOCK = "select from orders limit 0"
BYSTANDER = "select 'bystander'"
SYNC, EXECUTE = (b"S", b""), (b"E", bytes(5))


def query(sql):
    return b"Q", sql.encode() + b"\0"


def parse(sql, name="s"):
    return b"P", f"{name}\0{sql}\0\0\0".encode()


def bind(*values):
    encoded = b"".join(struct.pack("!I", len(value)) + value.encode() for value in values)
    return b"B", b"\0s\0\0\0" + struct.pack("!H", len(values)) + encoded + b"\0\0"


def read_responses(client, messages):
    for _ in range(sum(kind in b"QS" for kind, _ in messages)):
        while client.read()[0] != b"Z":
            pass


class FloodTest(ProxyCase):
    """Each test has its own proxy, so that the user starts with full credit."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.proxy.stop(signal.SIGINT)
        cls.server.sql("CREATE SEQUENCE executed; GRANT USAGE ON executed TO orders_read")

    @classmethod
    def stop_proxy(cls):
        pass

    def setUp(self):
        self.grant_id = self.grant()
        self.grant(subject=principal("auditor"))
        self.server.sql("SELECT setval('executed', 1)")
        self.proxy = Proxy(self, "flooded", lease_ms=30000, **{"statement-values": "yes"}).start()
        self.addCleanup(self.proxy.statements.unlink)
        self.addCleanup(lambda: self.assertEqual(self.proxy.stop(signal.SIGINT), 0, self.proxy.log()[-3000:]))
        eventually("the proxy admits sessions", lambda: self.proxy.psql("read", "", person="auditor").returncode == 0)
        self.bystander, self.clients = self.connect("auditor"), [self.connect("dev1") for _ in range(SESSIONS)]
        self.began = time.monotonic()

    def connect(self, person):
        client = self.enterContext(contextlib.closing(Raw(self.proxy, person=person)))
        client.socket.settimeout(WAIT_TIMEOUT_S)
        return client

    def flood(self, *messages):
        """Sends the messages in each of the user's sessions, and runs the bystander until all have their responses."""

        def exchange(client):
            client.send(*messages)
            read_responses(client, messages)

        with concurrent.futures.ThreadPoolExecutor(SESSIONS) as pool:
            futures = [pool.submit(exchange, client) for client in self.clients]
            while concurrent.futures.wait(futures, 0.05).not_done:
                self.bystander.ask(query(BYSTANDER))
        for future in futures:
            future.result()

    def logged(self):
        """Returns the user's lines, with their references resolved."""
        sessions = collections.defaultdict(list)
        for line in map(json.loads, self.proxy.statements.read_bytes().splitlines()):
            earlier = sessions[line["session"]]
            for field in "statement", "values":
                if f"{field}_line" in line:
                    line[field] = earlier[line[f"{field}_line"] - 1][field]
            earlier.append(line)
        return [line for lines in sessions.values() for line in lines if line["grant"] == self.grant_id]

    def executed(self):
        return int(self.server.sql("SELECT last_value - 1 FROM executed"))

    def assert_within_rate(self):
        """One second of the rate is the tolerance for the last admitted messages."""
        allowed = BURST + RATE * (time.monotonic() - self.began + 1)
        lines = self.proxy.statements.read_bytes().splitlines()
        self.assertLess(sum(max(0, len(line) - SHORT_BYTES) for line in lines), allowed)

    def assert_logged(self, sql, n):
        """Asserts that each session has logged `sql` `n` times, within the rate limit."""
        self.assert_within_rate()
        self.assertEqual(sum(line["statement"] == sql for line in self.logged()), SESSIONS * n)

    def test_G11_repeated_executions_are_logged_by_reference(self):
        self.flood(parse(LONG_COUNT), *3 * [bind(), EXECUTE], SYNC)
        self.assertNotIn("statement_line", self.proxy.statements.read_text())
        self.flood(*1197 * [bind(), EXECUTE], SYNC)
        self.assert_logged(LONG_COUNT, 1200)
        self.assertEqual(self.executed(), SESSIONS * 1200)

    @pytest.mark.long
    def test_repeated_failures_are_logged_by_reference(self):
        self.flood(parse(LONG_COUNT), *200 * [bind("surplus"), SYNC])
        self.assert_logged(LONG_COUNT, 200)

    @pytest.mark.long
    def test_the_values_of_a_portal_are_logged_by_reference(self):
        sql = "select length($1)"
        self.flood(parse(sql), bind(PADDING), *200 * [EXECUTE], bind(PADDING + "new"), EXECUTE, SYNC)
        self.assert_logged(sql, 201)
        values = collections.Counter(line["values"][0] for line in self.logged() if "missing" not in line)
        self.assertEqual(values, {PADDING: SESSIONS * 200, PADDING + "new": SESSIONS})

    @pytest.mark.long
    def test_long_queries_are_delayed(self):
        self.flood(*100 * [query(LONG_COUNT)])
        self.assert_logged(LONG_COUNT, 100)
        self.assertEqual(self.executed(), SESSIONS * 100)

    @pytest.mark.long
    def test_statements_that_are_only_prepared_are_delayed(self):
        """PREPARE makes the proxy log all of them at once."""
        self.flood(*(parse(LONG_COUNT, f"s{n}") for n in range(70)), SYNC)
        self.flood(query("prepare other as select"))
        self.assert_logged(LONG_COUNT, 70)

    def test_a_revocation_discards_the_delayed_statements(self):
        def send_until_closed(client):
            with contextlib.suppress(OSError):
                while True:
                    client.send(query(LONG_COUNT))

        with concurrent.futures.ThreadPoolExecutor(SESSIONS) as pool:
            pool.map(send_until_closed, self.clients)
            try:
                eventually("the user is throttled", lambda: "exceeds the rate limit" in self.proxy.log())
                self.bystander.ask(query(BYSTANDER))
            finally:
                self.revoked(self.grant_id)
        self.wait_enforced(self.grant_id)
        self.assertEqual(len(self.backends()), 1)
        self.assert_within_rate()
        self.assertGreaterEqual(len(self.logged()), self.executed())

    def count_backends(self, condition):
        return int(
            self.server.sql(f"SELECT count(*) FROM pg_stat_activity WHERE usename = 'orders_read' AND {condition}")
        )

    def block_pipelines(self):
        """Gives each session 1,500 executions that wait for a lock. Returns the lock's holder."""
        holder = self.enterContext(self.server.session("postgres"))
        holder.ask("begin; lock table orders")
        for client in self.clients:
            client.send(query(WAIT_FOR_LOCK), parse(f"select /*{PADDING[:200]}*/"), bind(), *1500 * [EXECUTE], SYNC)
        eventually("the sessions wait", lambda: self.count_backends("wait_event_type = 'Lock'") == SESSIONS)
        for _ in range(100):  # Each round trip gives the proxy time slices in which to admit the pipelines.
            self.bystander.ask(SYNC)
        return holder

    def assert_sessions_took_turns(self):
        """A time slice is too short for 500 lines on any machine."""
        sessions = [json.loads(line)["session"] for line in self.proxy.statements.read_bytes().splitlines()]
        self.assertGreater(len(sessions), SESSIONS * 1000)
        self.assertGreater(sum(a != b for a, b in zip(sessions, sessions[1:])), 3 * SESSIONS)

    @contextlib.contextmanager
    def suspended_proxy(self):
        self.proxy.send(signal.SIGSTOP)
        try:
            yield
        finally:
            self.proxy.send(signal.SIGCONT)

    def test_G11_responses_that_arrive_together_are_logged_in_time_slices(self):
        holder = self.block_pipelines()
        with self.suspended_proxy():
            holder.ask("commit")
            eventually(
                "the server has responded", lambda: self.count_backends("wait_event_type = 'Client'") == SESSIONS + 1
            )
        self.bystander.ask(query(BYSTANDER))
        for client in self.clients:
            read_responses(client, [query(WAIT_FOR_LOCK), SYNC])
        self.assert_sessions_took_turns()

    def test_G11_unfinished_statements_are_logged_in_time_slices(self):
        self.block_pipelines()
        with self.suspended_proxy():
            self.server.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event_type = 'Lock'")
            eventually("the backends have exited", lambda: len(self.backends()) == 1)
        self.bystander.ask(query(BYSTANDER))
        self.revoked(self.grant_id)
        self.wait_enforced(self.grant_id)
        self.assert_sessions_took_turns()
        session = self.logged()[0]["session"].encode()
        lines = [line for line in self.proxy.statements.read_bytes().splitlines(True) if session in line]
        record = f"statements={len(lines)} sha256={hashlib.sha256(b''.join(lines)).hexdigest()}"
        eventually("the record covers all lines", lambda: record in self.cluster.output("auditor", "audit", "export"))

    def test_a_second_request_for_gss_encryption_closes_the_connection(self):
        with socket.create_connection(("127.0.0.1", self.proxy.port), WAIT_TIMEOUT_S) as client:
            for response in b"N", b"":
                client.sendall(struct.pack("!II", 8, 80877104))
                self.assertEqual(client.recv(1), response)
