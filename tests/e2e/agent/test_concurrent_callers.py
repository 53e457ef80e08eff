"""Callers check access, consume uses, and open and close sessions at a real agent, while its guard applies grants,
revocations and locks from two streams. No caller may notice those changes, and the agent must then exit cleanly.

The suite "threads" runs this file with ThreadSanitizer."""

import contextlib
import http.client
import json
import unittest

from tests.support.agent import Agent
from tests.support.harness import LONG_LEASES, WAIT_TIMEOUT_S, Cluster, eventually, rounds
from tests.support.proxies import fetch
from tests.support.steady import steady_requests

ROUNDS = rounds(3, 40)
USES = 1_000_000


class ConcurrentCallers(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(settings=LONG_LEASES))
        settings = "lease-ms = 60000\ntermination = sessions"
        self.agent = Agent(self.cluster, "web", self.cluster.nodes, stores_state=True, point=settings).start()
        self.addCleanup(self.agent.stop)
        self.cluster.request_active(resource="db/prod/counted", max_uses=USES)
        self.agent.wait_for("NO_GRANT", resource="db/prod/other", revision=self.cluster.request_active().revision)
        events = http.client.HTTPConnection("127.0.0.1", self.agent.port, WAIT_TIMEOUT_S)
        self.addCleanup(events.close)
        events.request("GET", "/v1/connections?version=2&program=reports")
        self.events = events.getresponse()
        self.program = json.loads(next(line for line in self.events if line.startswith(b"data:"))[5:])["program"]

    def open_session(self, name, **query):
        self.assertEqual(self.agent.verdict(program=self.program, connection=name, **query), "ALLOWS")

    def close_session(self, name):
        message = json.dumps({"program": self.program, "ended": [name]})
        status, _, body = fetch(
            self.agent.port, "/v1/connections", {"Content-Type": "application/json"}, "POST", message
        )
        self.assertEqual(status, 200, body)

    def run_short_session(self):
        self.open_session("short")
        self.close_session("short")

    def check_and_use(self):
        self.assertEqual(self.agent.verdict("db/prod/other"), "NO_GRANT")
        self.open_session("counted", resource="db/prod/counted")
        self.close_session("counted")
        self.assertEqual(fetch(self.agent.port, "/readyz")[0], 200)

    def terminate_session(self, number):
        """Opens a session under a new grant, and terminates it with a revocation or a lock."""
        name, resource = f"long{number}", f"db/prod/table{number}"
        grant = self.cluster.request_active(resource=resource)
        self.open_session(name, resource=resource, revision=grant.revision)
        command = ("lock", "resource", resource) if number % 3 == 0 else ("revoke", grant.id)
        self.cluster.lapse("operator", *command, "--reason", "done", "--until", "committed")
        self.assertTrue(any(f'"{name}"'.encode() in line for line in self.events))
        self.close_session(name)

    def test_callers_are_not_affected_by_concurrent_changes(self):
        with contextlib.ExitStack() as callers:
            # A short session does not wake the guard's thread, so only the guard's own rules order the two threads.
            callers.enter_context(steady_requests(self.run_short_session, pause_s=0))
            callers.enter_context(steady_requests(self.check_and_use))
            for number in range(ROUNDS):
                self.terminate_session(number)
        eventually("the agent has no exposure", lambda: not self.cluster.exposures("web"))
        self.assertEqual(self.agent.stop(), 0, self.agent.log())
