"""Tests tasks under the policy of docs/guides/ai-agents.md, with a real cluster, gateway and server. The server's
journal shows whether a tool has run."""

import concurrent.futures
import json
import unittest

import pytest

from tests.integrations.mcp.gateway import Gateway, Raw
from tests.integrations.mcp.peers import Server, text_of
from tests.support import documents
from tests.support.harness import LONG_LEASES, Cluster, eventually, principal

NAMES = {f"bot{i}": f"agent/bot{i}" for i in range(1, 4)} | {f"helper{i}": f"helper/h{i}" for i in range(1, 6)}
pytestmark = pytest.mark.users(NAMES, roles={name: ["requester"] for name in NAMES})

DENIED, NOT_FOUND, CONFLICT, USAGE = 2, 3, 10, 64


@pytest.fixture(scope="module", autouse=True)
def servers(module_stack):
    global cluster, server, gateway
    cluster = module_stack.enter_context(Cluster(settings=LONG_LEASES))
    (policy,) = documents.blocks("docs/guides/ai-agents.md", "yaml", "## Tasks")
    policy += (
        "  - {name: helpers, requesters: [spiffe://example.org/helper/*], resources: [mcp/db/*], actions: [connect], "
        "approval: {automatic: true}, in_task: true}\n"
    )
    (cluster.dir / "tasks.yaml").write_text(policy)
    cluster.lapse("operator", "policy", "apply", cluster.dir / "tasks.yaml")
    server = module_stack.enter_context(Server(cluster.dir))
    gateway = module_stack.enter_context(Gateway(cluster, "db", server.url("new")))


def request(user, resource, action, *flags, code=0):
    return cluster.output(
        user,
        "request",
        "--resource",
        resource,
        "--action",
        action,
        "--duration",
        "30m",
        "--reason",
        "tidy up",
        "--output",
        "id",
        *flags,
        code=code,
    ).strip()


class Member:
    """An AI agent, or one of its helper agents, with a token. The main agent's grant starts the task."""

    def __init__(self, user):
        self.grant = request(user, "mcp/db/*", "connect")
        self.raw = Raw(gateway, cluster.output(user, "token", self.grant).strip())
        gateway.catch_up(self.grant, user)

    def call(self, tool, tag):
        """Calls the tool, and returns the text that the model would read."""
        response = self.raw.new("tools/call", name=tool, arguments={"tag": tag})
        return text_of(response.result) if response.result else response.text


def helper_of(agent, user):
    request(agent, "mcp/db/echo", "call", "--subject", principal(user))
    return Member(user)


def task(task_id, user="auditor"):
    return json.loads(cluster.output(user, "task", "show", task_id, "--output", "json"))


class Tasks(unittest.TestCase):
    def test_agent_and_helpers_share_one_budget_also_after_the_leader_has_died(self):
        agent = Member("bot1")
        members = [agent, helper_of("bot1", "helper1"), helper_of("bot1", "helper2")]
        self.assertIn(
            "budget of 2 helpers", request("helper1", "mcp/db/echo", "call", "--subject", principal("helper3"), code=1)
        )
        for member in members:
            self.assertEqual(member.call("echo", "shared"), "shared")

        leader = cluster.leader()
        leader.kill()
        leader.start()
        cluster.wait_ready()
        eventually(
            "all uses are spent",
            lambda: all(member.call("echo", "shared") for member in members) and task(agent.grant)["uses"] == 5,
        )
        for member in members:
            self.assertIn("budget of 5 uses", member.call("echo", "shared"))
            self.assertIn("budget of 5 uses", member.call("query", "shared"))
        self.assertEqual(len(server.events("began", tag="shared")), 5)
        self.assertRegex(
            cluster.output("operator", "task", "list"), rf"{agent.grant} +ACTIVE +{principal('bot1')} +5 of 5 +2 of 2"
        )
        cluster.assert_one_history()

    def test_equivalent_tool_needs_manual_approval_and_is_shown(self):
        agent = Member("bot2")
        helper = helper_of("bot2", "helper4")
        self.assertIn("denies this", agent.call("drop_db", "around"))
        waiting = self.enterContext(concurrent.futures.ThreadPoolExecutor()).submit(helper.call, "wipe_db", "around")
        held = eventually(
            "the request awaits manual approval",
            lambda: cluster.output(
                "oncall", "list", "--task-id", agent.grant, "--state", "PENDING", "--output", "id"
            ).strip(),
        )
        self.assertEqual(agent.call("echo", "harmless"), "harmless")

        why = "mcp/db/drop_db was refused in its task, and this request may serve the same purpose"
        self.assertIn(why, cluster.output("oncall", "get", held))
        self.assertRegex(
            cluster.output("oncall", "task", "show", agent.grant.lower()),
            rf"(?s)mcp/db/drop_db .* rule never-drop denies this.*{held} +HELD .*{why}",
        )
        cluster.lapse("oncall", "deny", held, "--reason", "not that either")
        waiting.result()
        self.assertEqual(server.events("began", tag="around"), [])
        again = request("bot2", "mcp/db/wipe_db", "call")
        self.assertIn("by user:oncall, and this request asks for it again", cluster.output("oncall", "get", again))
        cluster.lapse("oncall", "approve", again)
        eventually(
            "the approved call runs",
            lambda: agent.call("wipe_db", "approved") and server.events("began", tag="approved"),
        )

    def test_G5_task_revocation_includes_underived_grants_and_the_agent_stays_stopped(self):
        agent = Member("bot3")
        helper = helper_of("bot3", "helper5")
        self.assertEqual([member.call("echo", "before") for member in (agent, helper)], ["before"] * 2)
        self.assertEqual(task(agent.grant, "helper5")["helpers"], 1)
        self.assertIn("that you may see", cluster.output("dev1", "task", "show", agent.grant, code=NOT_FOUND))
        self.assertIn("26 characters", cluster.output("dev1", "task", "show", "nightly", code=USAGE))
        cluster.lapse("helper5", "revoke", agent.grant, code=DENIED)

        output = cluster.output("operator", "revoke", agent.grant, "--reason", "enough")
        self.assertRegex(output, rf"(?s)1 enforced.*task {agent.grant} has ended, with 4 grants")
        for member in agent, helper:
            member.call("echo", "after")
        self.assertEqual(server.events("began", tag="after"), [])
        self.assertIn("was revoked", request("helper5", "mcp/db/echo", "call", code=CONFLICT))
        self.assertIn(
            "would give it a new budget", cluster.output("bot3", "get", request("bot3", "mcp/db/*", "connect"))
        )
        self.assertNotIn(agent.grant, cluster.output("bot3", "task", "list"))
        self.assertRegex(cluster.output("bot3", "task", "list", "--all"), rf"{agent.grant} +REVOKED")
        self.assertIn(
            f"revocation {task(agent.grant)['barrier_id']}", cluster.output("operator", "barrier", agent.grant)
        )
