"""Tests the last use of a grant at an agent that tracks sessions. The test acts as the program."""

import concurrent.futures
import http.client
import itertools
import json
import os
import signal
import socket
import unittest

from tests.support import harness
from tests.support.agent import Agent
from tests.support.harness import Cluster, eventually, messages, principal
from tests.support.proxies import fetch


class LastUse(unittest.TestCase):
    numbers = itertools.count()

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(nodes=1, settings=harness.LONG_LEASES))
        settings = "lease-ms = 60000\ntermination = sessions"
        cls.agent = Agent(cls.cluster, "web", cls.cluster.nodes, stores_state=True, point=settings).start()
        cls.addClassCleanup(cls.agent.stop)
        cls.agent.wait_for("NO_GRANT")
        connection = http.client.HTTPConnection("127.0.0.1", cls.agent.port, harness.WAIT_TIMEOUT_S)
        cls.addClassCleanup(connection.close)
        connection.request("GET", "/v1/connections?version=2&program=reports")
        cls.events = (json.loads(line[5:]) for line in connection.getresponse() if line.startswith(b"data:"))
        cls.program = next(cls.events)["program"]

    def setUp(self):
        """Opens a bystander's connection, whose termination would fail `expect_termination`."""
        self.addCleanup(self.close, self.open(self.grant(0)))

    def grant(self, max_uses):
        return self.cluster.request_active(resource=f"db/t{next(self.numbers)}", max_uses=max_uses)

    def check(self, grant, name, program=None):
        return self.agent.verdict(
            grant.resource, revision=grant.revision, program=program or self.program, connection=name
        )

    def open(self, grant):
        name = f"c{next(self.numbers)}"
        self.assertEqual(self.check(grant, name), "ALLOWS")
        return name

    def close(self, *names):
        self.report(ended=names)

    def report(self, **fields):
        body = json.dumps({"program": self.program} | fields)
        self.assertEqual(
            fetch(self.agent.port, "/v1/connections", {"Content-Type": "application/json"}, "POST", body)[0], 200
        )

    def expect_termination(self, name, reason):
        event = next(each for each in self.events if "reason" in each)
        self.assertEqual((event["connections"], event["reason"]), ([name], reason))
        self.close(name)

    def has_state(self, grant, state):
        return self.cluster.grants("auditor", "Get", grant_id=grant.id).grant.state == getattr(messages("grant"), state)

    def wait_exhausted(self, grant):
        eventually("the grant is exhausted", lambda: self.has_state(grant, "EXHAUSTED"))

    def test_G11_concurrent_requests_get_exactly_the_uses_of_the_grant(self):
        for max_uses in (1, 3) * 5:
            grant, names = self.grant(max_uses), [f"c{next(self.numbers)}" for _ in range(6)]
            with concurrent.futures.ThreadPoolExecutor(len(names)) as pool:
                verdicts = sorted(pool.map(lambda name: self.check(grant, name), names))
            self.assertEqual(verdicts, ["ALLOWS"] * max_uses + ["USED_UP"] * (len(names) - max_uses))
            self.assertTrue(self.has_state(grant, "ACTIVE"))
            self.close(*names)
            self.wait_exhausted(grant)

    def test_G11_concurrent_requests_get_the_uses_of_all_grants(self):
        for _ in range(3):
            grants, names = [self.grant(1)], [f"c{next(self.numbers)}" for _ in range(6)]
            grants += [self.cluster.request_active(resource=grants[0].resource, max_uses=n) for n in (1, 2, 1)]
            with concurrent.futures.ThreadPoolExecutor(len(names)) as pool:
                verdicts = sorted(pool.map(lambda name: self.check(grants[-1], name), names))
            self.assertEqual(verdicts, ["ALLOWS"] * 5 + ["USED_UP"])
            self.close(*names)
            for grant in grants:
                self.wait_exhausted(grant)

    def test_G5_revoking_an_exhausted_grant_reports_its_open_session(self):
        grant = self.grant(2)
        name, revoke = self.open(grant), ("operator", "revoke", grant.id, "--reason", "test")
        self.report(record=name)
        eventually("the session is listed", lambda: f"reports: {name}" in self.cluster.output("operator", "sessions"))
        self.agent.send(signal.SIGSTOP)
        self.cluster.grants("proxy1", "Use", grant_id=grant.id, count=1)
        done = self.cluster.lapse(*revoke, code=None)
        self.agent.send(signal.SIGCONT)
        self.expect_termination(name, "EXHAUSTED")
        self.assertEqual(done.returncode, 4, done.stderr)
        eventually("no session is open", lambda: self.cluster.lapse(*revoke, code=None).returncode == 10)

    def test_only_the_end_of_the_last_session_exhausts_the_grant_which_terminates_the_others(self):
        grant = self.grant(3)
        first, second, last = (self.open(grant) for _ in range(3))
        self.close(first)
        self.assertEqual(self.check(grant, "further"), "USED_UP")
        self.assertTrue(self.has_state(grant, "ACTIVE"))
        self.close(last)
        self.expect_termination(second, "EXHAUSTED")

    def test_a_point_does_not_exhaust_a_grant_whose_last_use_runs_elsewhere(self):
        grant, marker = self.grant(2), self.grant(1)
        first = self.open(grant)
        self.cluster.grants("proxy1", "Use", grant_id=grant.id, count=1, long_running=True)
        self.close(first, self.open(marker))
        self.wait_exhausted(marker)
        self.assertTrue(self.has_state(grant, "ACTIVE"))

    def test_G5_a_revocation_terminates_the_session(self):
        grant = self.grant(1)
        name = self.open(grant)
        self.cluster.grants("oncall", "Revoke", grant_id=grant.id, reason="test", wait="COMMITTED")
        self.expect_termination(name, "REVOKED")

    def test_the_grant_is_exhausted_after_a_lock_and_after_a_failed_start(self):
        locked, unstarted = self.grant(1), self.grant(1)
        name = self.open(locked)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            lock = pool.submit(self.cluster.lapse, "operator", "lock", "resource", locked.resource, "--reason", "test")
            self.expect_termination(name, "LOCKED")
            lock.result()
        self.cluster.lapse("operator", "unlock", f"resource:{locked.resource}")
        self.assertEqual(self.check(unstarted, "lost", program="0" * len(self.program)), "NO_CONNECTION")
        self.wait_exhausted(locked)
        self.wait_exhausted(unstarted)

    def test_an_agent_that_promises_no_termination_allows_one_local_session_too(self):
        path, grant = self.cluster.dir / "local.sock", self.cluster.request_active(resource="host/a", max_uses=1)
        settings = f"[local]\nlisten = unix:{path}\nuids = {os.getuid()}\nstate = {self.cluster.dir}/sessions"
        agent = Agent(
            self.cluster, "host", self.cluster.nodes, settings=settings, scope="host/*", point="lease-ms = 60000"
        ).start()
        self.addCleanup(agent.stop)
        agent.wait_for("NO_GRANT", resource="host/b")
        local = self.enterContext(socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET))
        local.connect(str(path))

        def send(**request):
            local.send(json.dumps(request).encode())
            return json.loads(local.recv(4096))

        query = {"subject": principal("dev1"), "resource": "host/a", "action": "read"}
        self.assertTrue(send(op="check", **query)["permit"])
        agent.wait_for("USED_UP", resource="host/a")
        first, second = (send(op="session_begin", grant=grant.id, end_processes=False, **query) for _ in range(2))
        self.assertEqual((first["reason"], second["reason"]), ("ALLOWS", "USED_UP"))
        send(op="session_end", session=first["session"])
        self.wait_exhausted(grant)
