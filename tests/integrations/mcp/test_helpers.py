"""Revokes a task with 50 helper AI agents and 200 tool calls in progress, right after the cluster's leader is killed.

The clients and servers are the official ones, with old and new protocol versions. The servers' journal and the process
table show which calls started and ended."""

import collections
import concurrent.futures
import contextlib
import hashlib
import itertools
import json
import re
import secrets
import threading
import time
import unittest
from unittest import mock

import pytest

from tests.integrations.mcp import peers
from tests.integrations.mcp.gateway import Gateway
from tests.integrations.mcp.peers import CLIENTS, Agents, McpError, Server, is_alive, text_of
from tests.support.harness import LONG_LEASES, Cluster, eventually, principal, rounds

NAMES = {name: f"agent/{name}" for name in ("url", "command")}
pytestmark = pytest.mark.users(NAMES, roles={name: ["requester"] for name in NAMES})

HELPERS, CALLS = 50, 200
# These flags save a third of the CPU time.
NODE_FLAGS = ["--max-lazy", "--no-opt", "--single-threaded", "--max-semi-space-size=64"]
NOT_ENDED = 7
CLOCKS_DIFFER_MS = 1000  # The tolerated difference between cluster time (across a leader change) and a gateway's clock.
POLICY = """
policy: tasks
rules:
  - {name: begin, requesters: [spiffe://example.org/agent/*], resources: [mcp/*], actions: [begin],
     approval: {automatic: true}, budget: {time: 1h, helpers: 50}}
  - {name: work, requesters: [spiffe://example.org/agent/*, spiffe://example.org/helper/*],
     subjects: [spiffe://example.org/helper/*], resources: [mcp/*],
     actions: [connect, call], approval: {automatic: true}, in_task: true}
"""


@pytest.fixture(scope="module", autouse=True)
def servers(module_stack):
    global cluster, agents, server, gateways
    module_stack.enter_context(mock.patch.object(peers, "NODE_FLAGS", NODE_FLAGS))
    cluster = module_stack.enter_context(Cluster(settings=LONG_LEASES))
    (cluster.dir / "tasks.yaml").write_text(POLICY)
    cluster.lapse("operator", "policy", "apply", cluster.dir / "tasks.yaml")
    cluster.lapse("operator", "cluster", "roles", "set", "spiffe://example.org/helper/*", "requester", "--yes")
    agents, server = module_stack.enter_context(Agents()), module_stack.enter_context(Server(cluster.dir))
    gateways = [module_stack.enter_context(Gateway(cluster, kind, server.url(kind))) for kind in ("new", "old")]


def begin_task(agent, task_gateways, helpers):
    """Starts a task, and returns its ID and the client of each helper. Client and server versions alternate, so that
    every combination occurs. The gateway requests the grants for the tools."""

    def request(subject, resource, action):
        return cluster.grants(
            agent,
            "Request",
            subject=subject,
            resource=resource,
            actions=[action],
            justification="tidy up",
            duration_ms=1_800_000,
        ).grant.id

    task, clients = request(principal(agent), "mcp/*", "begin"), []
    for i, version, gateway in zip(range(helpers), itertools.cycle(reversed(CLIENTS)), itertools.cycle(task_gateways)):
        grant, token = (
            request(f"spiffe://example.org/helper/{agent}-{i}", f"mcp/{gateway.name}/*", "connect"),
            f"lps_{secrets.token_urlsafe(32)}",
        )
        cluster.grants(agent, "SetToken", grant_id=grant, token_sha256=hashlib.sha256(token.encode()).digest())
        clients.append((version, gateway, token))
    return task, [connect(*each) for each in clients]


def connect(version, gateway, token):
    def attempt():
        with contextlib.suppress(McpError):
            return agents.connect(version, url=gateway.url, token=token)

    return eventually("the gateway has received the token", attempt)


def attempt_call(helper, tag):
    with contextlib.suppress(McpError):
        helper.call("echo", tag=tag)


class Helpers(unittest.TestCase):
    def revoke_under_load(self, agent, task_gateways, server, n_helpers, code, verdict, words):
        """Returns the server processes that were still alive when the revocation returned."""
        task, helpers = begin_task(agent, task_gateways, n_helpers)
        self.assertEqual({helper.connected["version"] for helper in helpers}, {"2025-11-25", "2026-07-28"})
        running = [
            helpers[i % n_helpers].begin("slow" if i < CALLS // 2 else "stubborn", tag=agent) for i in range(CALLS)
        ]
        self.addCleanup(server.release, agent)
        server.wait("began", count=CALLS, tag=agent)

        # Some helpers keep making calls, one after another, until the revocation returns.
        answered = threading.Event()

        def keep_calling(helper):
            while not answered.wait(0.05):
                attempt_call(helper, f"{agent}-more")

        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            try:
                insisting = [pool.submit(keep_calling, helper) for helper in helpers[:4]]
                server.wait("began", count=8, tag=f"{agent}-more")
                self.assertEqual(server.events("ended", tag=agent), [])
                leader = cluster.leader()
                leader.kill()
                self.addCleanup(lambda: (leader.launch(), cluster.wait_ready()))
                asked_at = time.monotonic()
                output = cluster.lapse("operator", "revoke", task, "--reason", "enough", code=code)
                answered_at, alive = time.monotonic(), [
                    each["pid"] for each in server.events("started") if is_alive(each["pid"])
                ]
            finally:
                answered.set()
        for each in insisting:
            each.result()
        for helper in helpers:
            attempt_call(helper, f"{agent}-after")
        for call in running:
            self.assertTrue(call.result()["isError"])
            self.assertIn("access has ended", text_of(call.result()))
        self.assertIn(f"task {task} has ended, with", output.stdout)
        for each_gateway in task_gateways if code == NOT_ENDED else []:
            self.assertIn(f"mcp-{each_gateway.name}", output.stderr)
            self.assertRegex(output.stdout, rf"mcp/{each_gateway.name}/.* cancellation requested")

        report = [
            json.loads(line)
            for line in cluster.lapse(
                "operator", "sessions", "--terminated-by", task, "--output", "json", code=code
            ).stdout.splitlines()
        ]
        calls = [each for each in report if not each["description"].endswith("/echo")]
        self.assertEqual(
            collections.Counter((each["description"].rpartition("/")[2], each["tool_call_outcome"]) for each in calls),
            {("slow", verdict): CALLS // 2, ("stubborn", verdict): CALLS // 2},
        )
        for each in report:
            self.assertTrue(0 <= each["after_ms"] <= (answered_at - asked_at) * 1000 + CLOCKS_DIFFER_MS, each)

        # A server may start a call some time after reading it. In that case the revocation must have listed the call
        # and must not have succeeded.
        late = [each["tag"] for each in server.events("began") if each["at"] > answered_at]
        self.assertLessEqual(set(late), {f"{agent}-more"})
        self.assertLessEqual(
            len(late),
            sum(each["tool_call_outcome"] == "TOOL_CALL_CANCEL_REQUESTED" for each in report if each not in calls),
        )

        timeline = json.loads(cluster.lapse("auditor", "evidence", task, "--output", "json", code=code).stdout)
        reported = {each["id"]: each for each in timeline["sessions"]}
        self.assertEqual(
            [(reported[each["id"]]["verdict"], reported[each["id"]]["after_ms"]) for each in calls],
            [(words, each["after_ms"]) for each in calls],
        )
        self.assertEqual(len({reported[each["id"]]["subject"] for each in calls}), n_helpers)
        for user, command in ("operator", ("sessions", "--terminated-by")), ("auditor", ("evidence",)):
            text = cluster.lapse(user, *command, task, code=code).stdout
            self.assertEqual(len(re.findall(rf"/(slow|stubborn) .* {words} +[\d.]+ m?s ", text)), CALLS, text[-3000:])
        return alive

    def test_G5_url_server_calls_are_cancelled_and_reported_and_none_starts_afterwards(self):
        self.revoke_under_load(
            "url", gateways, server, HELPERS, NOT_ENDED, "TOOL_CALL_CANCEL_REQUESTED", "cancellation requested"
        )
        server.wait("cancelled", count=CALLS, tag="url")
        server.wait("ended", count=CALLS // 2, tag="url", tool="slow")
        self.assertEqual(
            server.events("ended", tag="url", tool="stubborn"),
            [],
            "a call must still be running, so that OK would have been false",
        )

    def test_G5_command_server_calls_are_terminated_and_none_starts_afterwards(self):
        """When the leader is killed, the gateways of the previous test may report their failures again. Those reports
        must not affect this test."""
        started = Server(cluster.dir, "started")
        task_gateways = [
            self.enterContext(Gateway(cluster, f"{kind}-command", started.command(kind))) for kind in ("new", "old")
        ]
        self.assertEqual(
            self.revoke_under_load(
                "command", task_gateways, started, rounds(2, HELPERS), 0, "TOOL_CALL_KILLED", "ended"
            ),
            [],
        )
