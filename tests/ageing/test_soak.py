"""Runs three nodes under a steady load for LAPSE_SOAK_HOURS accelerated hours, and checks that their memory reaches a
plateau. The clock advances by one step after each round of the load, so a busy machine only makes the run longer.

A node's memory grows at first, because it keeps ended grants for an hour, recent events in a ring buffer, and the Raft
log until the next snapshot. These limits have their default values. The grants are large, so that the load reaches all
limits, and two snapshots, in the first eight hours."""

import collections
import http.client
import itertools
import json
import os
import pathlib
import re
import tempfile
import threading
import unittest
import uuid
from unittest import mock

import pytest

from tests.ageing.clock import HOUR, MINUTE, Clock
from tests.support.agent import Agent
from tests.support.harness import BULK_REQUESTERS, LONG_LEASES, WAIT_TIMEOUT_S, Cluster, eventually, messages, principal
from tests.support.proxies import fetch

pytestmark = pytest.mark.external

HOURS = int(os.environ.get("LAPSE_SOAK_HOURS", 12))
STEP_S, GRANTS_PER_STEP = 10, 50
DURATIONS_MS = 60_000, 300_000, 900_000, 1_800_000
# The fraction by which each peak may rise in the last third of the run. The allocator works in huge pages of 2 MiB.
GROWTH_MAX = {"memory_mib": 0.05, "store_mib": 0.05, "files": 0.25, "threads": 0}
SETTINGS = {
    **LONG_LEASES,
    **BULK_REQUESTERS,
    "raft-election-timeout-ms": 60000,  # A step must not cause an election.
    "audit-keep-bytes": "256MiB",
    "audit-require-backup": "no",
    "log-level": "warn",
}
POLICY = {
    "policy": "soak",
    "rules": [
        {
            "name": "all",
            "requesters": ["user:*"],
            "subjects": ["*"],
            "resources": ["*"],
            "approval": {"automatic": True},
        }
    ],
}
Sample = collections.namedtuple("Sample", "memory_mib store_mib files threads snapshots")


def measure(node):
    process = pathlib.Path(f"/proc/{node.process.pid}")
    return Sample(
        int(re.search(r"RssAnon:\s+(\d+)", (process / "status").read_text())[1]) / 1024,
        node.metric("lapse_store_bytes") / 2**20,
        len(os.listdir(process / "fd")),
        len(os.listdir(process / "task")),
        int(node.metric("lapse_snapshots_taken_total")),
    )


class Application:
    """An agent that tracks sessions, and a program that opens short sessions through it."""

    def __init__(self, cluster, name):
        self.agent = Agent(cluster, name, cluster.nodes, True, point="termination = sessions\nlease-ms = 60000").start()
        self.stream = http.client.HTTPConnection("127.0.0.1", self.agent.port)
        self.stream.request("GET", "/v1/connections?version=2&program=soak")
        events = (json.loads(line[len("data:") :]) for line in self.stream.getresponse() if line.startswith(b"data:"))
        self.program = next(events)["program"]
        threading.Thread(target=self.discard, args=[events], daemon=True).start()

    @staticmethod
    def discard(events):
        try:
            collections.deque(events, maxlen=0)
        except (OSError, http.client.HTTPException):
            pass  # The agent has exited.

    def use(self, grant):
        """Opens and closes a session, and returns the agent's decision."""
        session = {"program": self.program, "connection": grant.id}
        decision = self.agent.verdict(grant.resource, subject=grant.subject, **session)
        report = json.dumps({"program": self.program, "ended": grant.id})
        fetch(self.agent.port, "/v1/connections", {"Content-Type": "application/json"}, "POST", report)
        return decision


class Soak(unittest.TestCase):
    def setUp(self):
        self.assertGreaterEqual(HOURS, 12, "LAPSE_SOAK_HOURS")
        self.clock = Clock(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch.dict(os.environ, self.clock.environment))
        self.cluster = Cluster(settings=SETTINGS)
        self.addCleanup(self.cluster.__exit__, None, None, None)
        self.cluster.make()
        for node in self.cluster.nodes:
            node.launch()
        eventually("a leader is elected", self.advance_until_ready, pause_s=0.5)
        for user, roles in {"dev1": ["requester"], "proxy1": ["enforcer"]}.items():
            self.cluster.call("operator", "Cluster", "SetRoles", binding={"member": principal(user), "roles": roles})
        (self.cluster.dir / "policy.yaml").write_text(json.dumps(POLICY))
        self.cluster.lapse("operator", "policy", "apply", self.cluster.dir / "policy.yaml")
        self.application = Application(self.cluster, "web-0")
        self.addCleanup(lambda: self.application.agent.stop())
        self.numbers, self.decisions, self.previous = itertools.count(), collections.Counter(), []

    def advance_until_ready(self):
        self.clock.advance(STEP_S)
        return all(node.is_ready() for node in self.cluster.nodes)

    def print_diagnostics(self):
        for process in *self.cluster.nodes, self.application.agent:
            print(process.log()[-2000:])

    def call_all(self, user, method, node, requests):
        """Sends the requests concurrently, and returns the responses."""
        call = getattr(self.cluster.stub(user, "Grants", node), method)
        futures = [call.future(request, timeout=WAIT_TIMEOUT_S) for request in requests]
        return [future.result() for future in futures]

    def run_step(self, node):
        """Requests new grants. Uses some grants of the previous step, and revokes others. All remaining ones expire."""
        requests = [
            messages("grants").RequestRequest(
                request_id=str(uuid.uuid4()),
                subject=f"user:member{number // 7}",
                resource=f"db/table{number}",
                actions=["read"],
                justification=f"{number:01000}",
                duration_ms=DURATIONS_MS[number % len(DURATIONS_MS)],
            )
            for number in itertools.islice(self.numbers, GRANTS_PER_STEP)
        ]
        grants = [response.grant for response in self.call_all("dev1", "Request", node, requests)]
        self.decisions.update(map(self.application.use, self.previous[:2]))
        revocations = [
            messages("grants").EndRequest(
                request_id=str(uuid.uuid4()), grant_id=grant.id, reason="done", wait="COMMITTED"
            )
            for grant in self.previous[1:6]
        ]
        self.call_all("operator", "Revoke", node, revocations)
        self.previous = grants

    def run_commands(self):
        """Runs an operator's occasional commands, each of which opens its own connections."""
        grant = self.previous.pop()
        self.cluster.lapse("operator", "lock", "resource", grant.resource, "--duration=5m", "--reason=test", "--yes")
        self.assertIn(grant.id, self.cluster.lapse("operator", "evidence", grant.id, code=None).stdout)
        self.cluster.lapse("operator", "audit", "query", "--subject", grant.subject)

    def test_the_memory_of_the_nodes_reaches_a_plateau(self):
        nodes, samples = self.cluster.nodes, []
        print("\nhour, and for each node: memory in MiB, store in MiB, files, threads, snapshots")
        for second in range(STEP_S, HOURS * HOUR + 1, STEP_S):
            self.run_step(nodes[second // MINUTE % len(nodes)])
            if second % (20 * MINUTE) == 0:
                self.run_commands()
                samples.append([measure(node) for node in nodes])
            if second % HOUR == 0:
                columns = ("{:6.1f} {:5.1f} {:3} {:2} {:2}".format(*sample) for sample in samples[-1])
                print(f"{second // HOUR:3}", *columns, sep=" |", flush=True)
                self.assertEqual(self.application.agent.stop(), 0)
                self.application = Application(self.cluster, f"web-{second // HOUR}")
            self.clock.advance(STEP_S)
        print(f"{next(self.numbers)} grants; decisions: {dict(self.decisions)}")
        self.assertGreater(self.decisions["ALLOWS"], 0.9 * self.decisions.total())
        self.cluster.assert_one_history()
        for node, history in zip(nodes, zip(*samples)):
            earlier, last = history[: len(history) * 2 // 3], history[len(history) * 2 // 3 :]
            self.assertGreater(last[-1].snapshots, earlier[-1].snapshots, "the last third must include a snapshot")
            for field, growth in GROWTH_MAX.items():
                before, after = (max(getattr(sample, field) for sample in part) for part in (earlier, last))
                self.assertLessEqual(after, before * (1 + growth), f"{field} of node {node.id} is still growing")
