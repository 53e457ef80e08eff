"""Compares the statement log with the server's own log, for unusual and random sequences of protocol messages."""

import contextlib
import itertools
import json
import random
import re
import time

import pytest

from tests.integrations.common.postgres import Postgres
from tests.integrations.proxy.database_proxy import SYNC, Client, ProxyCase, parse, query
from tests.support.harness import WAIT_TIMEOUT_S

FLUSH, COPY_DONE = (b"H", b""), (b"c", b"")
# The second statement fails after it has requested data, but before it has read any.
COPY, FAILING_COPY = "copy copied from stdin", "copy copied from stdin (freeze)"
SCHEMA = """
CREATE TABLE copied (n int); GRANT INSERT ON copied TO PUBLIC;
CREATE FUNCTION run(n int) RETURNS SETOF int LANGUAGE plpgsql
  AS $$BEGIN RAISE LOG 'ran %', n; RETURN QUERY SELECT generate_series(1, n); END$$;
"""


def bind(statement="", portal=""):
    return b"B", f"{portal}\0{statement}\0".encode() + bytes(6)


def execute(portal=""):
    return b"E", f"{portal}\0".encode() + bytes(4)


def extended(sql):
    return [parse(sql), bind(), execute()]


def numbered(n):
    """Returns a statement that the server's log and its own result identify."""
    return f"select from run({n})"


def random_batches(rng, copies):
    numbers = itertools.count(1)
    commands = ["begin", "commit", "select 1/0", "invalid", "", "execute a", "deallocate a", "fetch all from a"]
    commands += ["prepare a as select limit 0", "declare a cursor for select limit 0", "close all"]
    commands += 2 * [COPY, FAILING_COPY, f"{COPY}; {COPY}"] if copies else []
    name = lambda: rng.choice(["", "a"])
    sql = lambda: rng.choice([numbered(next(numbers)), rng.choice(commands)])
    for _ in range(25):
        text = sql()
        batch = rng.choice(
            [
                [query(text)],
                extended(text),
                [parse(text, name())],
                [bind(name(), name())],
                [execute(name())],
                [(rng.choice([b"C", b"D"]), f"{rng.choice('SP')}{name()}\0".encode())],
                [rng.choice([FLUSH, COPY_DONE, (b"H", b"x"), (b"S", b"x"), (b"F", bytes(10))])],
            ]
        )
        yield batch + rng.choice([0, 1, 1, 2]) * [SYNC]
        for _ in range(text.count("stdin")):
            data = rng.choice([[], [(b"d", b"1\n")], [(b"d", b"invalid\n")]])
            yield data + [rng.choice([COPY_DONE, (b"f", b"\0")])] + rng.choice([0, 1, 1]) * [SYNC]


class Statements(ProxyCase):
    @staticmethod
    def make_server():
        return Postgres({"log_line_prefix": "<%p> ", "log_min_duration_statement": 0})

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.server.sql(SCHEMA)

    def setUp(self):
        self.granted, self.bystander = self.grant(), self.client()

    def play(self, batches, pause=lambda: 0):
        """Sends the batches in a new session. Returns its backend's PID, and whether it was terminated early."""
        with contextlib.closing(Client(self.proxy)) as client:
            client.socket.settimeout(WAIT_TIMEOUT_S)
            with contextlib.suppress(OSError):
                for batch in *batches, [COPY_DONE, SYNC, query("rollback; select 'the end'"), (b"X", b"")]:
                    client.send(*batch)
                    time.sleep(pause())
            return client.pid, not any(body.endswith(b"the end") for _, body in list(iter(client.read, None)))

    def finish(self):
        """Revokes the grant, which completes the logs of all sessions."""
        self.bystander.ask(query("select 1"))
        self.revoke(self.granted)
        self.lines = [json.loads(line) for line in self.proxy.statements.read_text().splitlines()]
        self.server_log = self.server.log()

    def compare(self, pid):
        """Verifies the session's lines, and returns the results of each numbered statement that the server has run."""
        on_server = "\n".join(re.findall(f"<{pid}> (.*)", self.server_log))
        results = {}
        for line in self.lines:
            if line["backend"] == pid and (match := re.search(r"run\((\d+)\)", line["statement"])):
                results.setdefault(match[1], []).append(line.get("result", "failed"))
        self.assertLessEqual(set(re.findall(r"run\((\d+)\)", on_server)), set(results))
        ran = set(re.findall(r"ran (\d+)", on_server))
        for n, found in results.items():
            # A portal that has completed returns no further rows.
            possible = {f"SELECT {n}", "SELECT 0"} if n in ran else {"(skipped)"}
            self.assertLessEqual(set(found), {*possible, "(prepared)", "failed"}, numbered(n))
        return {int(n): results[n] for n in ran}

    def test_G9_a_statement_is_logged_however_it_is_run(self):
        sql, prepared = numbered(7), "(prepared)"
        ordinary = [*extended(sql), SYNC]
        sequences = [
            ([(b"H", b"x"), query("select 1"), SYNC, *ordinary], ["SELECT 7"]),
            ([query(FAILING_COPY), SYNC, COPY_DONE, *ordinary], ["SELECT 7"]),
            ([*extended(FAILING_COPY), SYNC, COPY_DONE, SYNC, *ordinary], ["SELECT 7"]),
            ([*extended(COPY), SYNC, (b"d", b"invalid\n"), COPY_DONE, SYNC, *ordinary], ["SELECT 7"]),
            ([query(f"{COPY}; {COPY}"), COPY_DONE, SYNC, COPY_DONE, *ordinary], ["SELECT 7"]),
            ([parse(sql, "a"), query("execute a; deallocate a"), parse("select 1", "a")], [prepared]),
            ([query("begin"), parse(sql), bind("", "a"), query("fetch all from a")], [prepared]),
            ([query("begin"), *ordinary, bind("", "a"), query("fetch all from a")], ["SELECT 7", prepared]),
        ]
        played = [self.play([messages]) for messages, _ in sequences]
        self.finish()
        for (pid, was_terminated), (messages, results) in zip(played, sequences):
            with self.subTest(messages):
                self.assertEqual((self.compare(pid), was_terminated), ({7: results}, False))
        self.assertNotIn("not written", self.cluster.lapse("auditor", "evidence", self.granted, code=None).stdout)

    def test_G9_a_session_whose_responses_are_ambiguous_is_terminated_and_marked(self):
        """Whether the server skips the last statement depends on when the COPY has failed."""
        client = self.client()
        with self.server.session("postgres") as blocker:
            blocker.ask("begin; lock copied")
            client.send(*extended(FAILING_COPY), SYNC, COPY_DONE, *extended(numbered(7)), SYNC)
            self.client()  # The proxy forwards all of the messages during this login.
        self.assertIn("the server sent a response that cannot be recorded", client.last_error())
        self.finish()
        self.compare(client.pid)
        evidence = self.cluster.lapse("auditor", "evidence", self.granted, code=None).stdout
        self.assertIn("incomplete: 1 not written", evidence)

    def compare_random_sequences(self, seeds):
        played, n_ran = {}, 0
        for seed in seeds:
            rng = random.Random(seed)
            played[seed] = self.play(random_batches(rng, copies=seed % 2), lambda: rng.choice([0, 0, 0.002]))
        self.finish()
        for seed, (pid, was_terminated) in played.items():
            with self.subTest(seed=seed):
                n_ran += len(self.compare(pid))
                self.assertTrue(seed % 2 or not was_terminated, "only a COPY can make a sequence ambiguous")
        self.assertGreater(n_ran, len(seeds))

    def test_G9_random_sequences(self):
        self.compare_random_sequences(range(60))

    @pytest.mark.enumeration
    def test_G9_more_random_sequences(self):
        self.compare_random_sequences(range(60, 1000))
