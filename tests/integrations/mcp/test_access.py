"""Tests which tools an AI agent may call through `lapse mcp`, and how it obtains missing grants. The server's journal
shows whether a tool has run."""

import contextlib
import itertools
import re
import signal
import unittest

import grpc
import pytest

from tests.integrations.mcp.gateway import Gateway
from tests.integrations.mcp.peers import CLIENTS, Agents, McpError, Server, text_of
from tests.support.harness import DOMAIN, LONG_LEASES, ROOT, Cluster, eventually, messages, principal, refused

GUIDE = (ROOT / "docs/guides/ai-agents.md").read_text().partition("## Control access to tools")[2]
# The policy and settings of the guide, with a few additional rules.
POLICY = (
    re.search(r"```yaml\n(.*?)```", GUIDE, re.S)[1]
    + """
  - {name: counted, requesters: [spiffe://example.org/agent/*], resources: [mcp/db/slow], max_uses: 2,
     approval: {automatic: true}}
  - {name: bound, requesters: [spiffe://example.org/agent/*], resources: [mcp/db/large], max_duration: 1m,
     binding: [spiffe_id, certificate, network],
     ticket: {required: true}, approval: {automatic: true}}
  - {name: more, requesters: [spiffe://example.org/agent/*], resources: [mcp/db/stubborn, mcp/db/@prompts/*],
     approval: {automatic: true}}
  - {name: work, requesters: [spiffe://example.org/agent/*], resources: [mcp/db/*], actions: [work],
     budget: {time: 1h, uses: 3}, approval: {automatic: true}}
  - {name: tokens, requesters: [spiffe://example.org/agent/*, "user:dev1"], subjects: [spiffe://example.org/agent/*],
     resources: [mcp/db/*], actions: [connect],
     approval: {automatic: true}}
"""
)
SETTINGS = re.search(r"```ini\n(.*?)```", GUIDE, re.S)[1]
numbers = itertools.count()


@pytest.fixture(scope="module", autouse=True)
def servers(module_stack):
    global cluster, server, agents, gateway
    cluster = module_stack.enter_context(Cluster(nodes=1, settings=LONG_LEASES))
    server, agents = module_stack.enter_context(Server(cluster.dir)), module_stack.enter_context(Agents())
    (cluster.dir / "tools.yaml").write_text(POLICY)
    cluster.lapse("operator", "cluster", "roles", "set", f"spiffe://{DOMAIN}/agent/*", "requester", "--yes")
    cluster.lapse("operator", "policy", "apply", cluster.dir / "tools.yaml")
    gateway = module_stack.enter_context(Gateway(cluster, "db", server.url("new"), tls=True, more=SETTINGS))


def new_agent(version="new", by_token=False, requester=None, action="connect"):
    """Connects an agent with a unique name, which is `user` in the harness and `subject` in the cluster."""
    user = f"a{next(numbers)}"
    subject = f"spiffe://{DOMAIN}/agent/{user}"
    cluster.pki.issue(user, f"agent/{user}")
    certificate, key, ca = cluster.pki.files(user)
    if by_token:
        grant = cluster.grants(
            requester or user,
            "Request",
            subject=subject,
            resource="mcp/db/*",
            actions=[action],
            justification="work",
            duration_ms=600_000,
        ).grant.id
        token = cluster.lapse(requester or user, "token", grant).stdout.strip()
        gateway.catch_up(grant, requester or user)
        agent = agents.connect(version, url=gateway.url, tls={"ca": ca}, token=token)
        agent.token_grant = grant
    else:
        agent = agents.connect(version, url=gateway.url, tls={"ca": ca, "cert": certificate, "key": key})
    agent.user, agent.subject = user, subject
    return agent


def grants_of(agent, tool):
    found = cluster.grants("operator", "List", filter={"subject": agent.subject, "resource": f"mcp/db/{tool}"}).grants
    return sorted(found, key=lambda grant: grant.requested_revision)


def state_of(grant):
    return messages("grant").GrantState.Name(grant.state)


def pending(agent, tool):
    return eventually(
        "the request is pending", lambda: [grant for grant in grants_of(agent, tool) if state_of(grant) == "PENDING"]
    )[0]


@contextlib.contextmanager
def settings(lines):
    def reload(text):
        before = gateway.log().count("reloaded")
        gateway.file.write_text(text)
        gateway.process.send_signal(signal.SIGHUP)
        eventually("the gateway has reloaded its configuration", lambda: gateway.log().count("reloaded") > before)

    usual = gateway.file.read_text()
    reload(f"{usual}[access]\n{lines}\n")
    try:
        yield
    finally:
        reload(usual)


class Access(unittest.TestCase):
    def assert_refused(self, result, *words):
        self.assertTrue(result.get("isError"), result)
        for word in ("The call was not made", *words):
            self.assertIn(word, text_of(result))

    def test_list_shows_granted_and_requestable_tools_and_others_cannot_be_called(self):
        for version in CLIENTS:
            with self.subTest(client=version):
                agent = new_agent(version)
                tools = agent.tools()
                self.assertEqual(set(tools), {"echo", "query", "drop_db", "slow", "stubborn", "large"})
                self.assertEqual(tools["echo"]["description"], "The tool echo.")
                self.assertIn("has to approve", tools["drop_db"]["description"])
                self.assertIn("depends on the arguments", tools["query"]["description"])
                self.assertIn("lapse_reason", tools["echo"]["inputSchema"]["properties"])
                required = {
                    name: tools[name]["inputSchema"].get("required", []) for name in ("echo", "drop_db", "large")
                }
                self.assertEqual(required, {"echo": [], "drop_db": ["lapse_reason"], "large": ["lapse_ticket"]})
                self.assert_refused(agent.call("wipe_db", lapse_reason="why not"), "mcp/db/wipe_db", "no rule")
        self.assertEqual(server.events("began", tool="wipe_db"), [])
        self.assertEqual(grants_of(agent, "*"), [], "listing tools must not create a request")
        self.assertIn("mcp/db/wipe_db", cluster.lapse(agent.user, "why", code=None).stdout)
        self.assertEqual([prompt["name"] for prompt in agent.invoke("listPrompts").result()["prompts"]], ["greeting"])
        self.assertEqual(agent.invoke("listResources").result()["resources"], [])
        agent.invoke("getPrompt", {"name": "greeting"}).result()
        with self.assertRaisesRegex(McpError, "mcp/db/@resources/test/plans"):
            agent.invoke("readResource", {"uri": "test://plans"}).result()
        self.assertEqual(server.events("read"), [])

    def test_automatic_grant_is_requested_once_and_the_server_never_sees_the_reason(self):
        for by_token in False, True:
            agent = new_agent(by_token=by_token)
            calls = [
                agent.begin("echo", tag=agent.user, lapse_reason="to say\nhello \u202e" + "ä" * 2000) for _ in range(10)
            ]
            self.assertEqual([text_of(call.result()) for call in calls], [agent.user] * 10)
            (grant,) = grants_of(agent, "echo")
            self.assertEqual(
                (grant.requester, grant.requested_via, grant.actions), (agent.subject, principal("proxy1"), ["call"])
            )
            self.assertTrue(grant.justification.startswith("to say hello <U+202E>ää"), grant.justification)
            self.assertEqual({tuple(call["arguments"]) for call in server.events("began", tag=agent.user)}, {("tag",)})
        self.assertRegex(cluster.lapse(agent.user, "get", grant.id).stdout, f"via +{principal('proxy1')}")

    def test_a_call_waits_for_its_approver_and_is_sent_once(self):
        agent = new_agent("old")
        self.assert_refused(agent.call("drop_db"), "lapse_reason")
        self.assertEqual(grants_of(agent, "drop_db"), [])
        call = agent.invoke(
            "callTool", {"name": "drop_db", "arguments": {"tag": agent.user}, "_meta": {"lapse/reason": "it is a copy"}}
        )
        request = pending(agent, "drop_db")
        self.assertEqual((request.justification, request.max_uses), ("it is a copy", 1))
        self.assertEqual(server.events("began", tag=agent.user), [])
        cluster.lapse("oncall", "approve", request.id)
        self.assertEqual(text_of(call.result()), "dropped")
        self.assert_refused(agent.call("drop_db", tag=agent.user), "lapse_reason")
        self.assertEqual(len(server.events("began", tag=agent.user)), 1)

    def test_approval_timeout_explains_the_next_step_and_a_denial_is_returned(self):
        agent = new_agent()
        with settings("wait-ms = 100"):
            calls = [agent.begin("drop_db", tag=agent.user, lapse_reason=f"reason {n}") for n in range(10)]
            results = [call.result() for call in calls]
            (request,) = grants_of(agent, "drop_db")
            for result in results:
                self.assert_refused(result, f"lapse approve {request.id}", "user:oncall", "retry the same call")
            self.assertIn("is waiting for approval", agent.tools()["drop_db"]["description"])
            cluster.lapse("oncall", "deny", request.id, "--reason", "never on a Friday")
            for reason in "in other words", request.justification, "":
                self.assert_refused(
                    agent.call("drop_db", tag=agent.user, lapse_reason=reason),
                    "denied by user:oncall: never on a Friday",
                )
            self.assertEqual(len(grants_of(agent, "drop_db")), 1)
        call = agent.begin("drop_db", tag=agent.user, lapse_reason="it is Monday now")
        cluster.lapse("oncall", "deny", pending(agent, "drop_db").id, "--reason", "still no")
        self.assert_refused(call.result(), "still no")
        self.assertEqual(server.events("began", tag=agent.user), [])

    def test_tool_is_not_called_when_the_agent_stops_waiting(self):
        agent = new_agent("old")
        call = agent.begin("drop_db", tag="given up", lapse_reason="perhaps")
        request = pending(agent, "drop_db")
        agent.cancel(call)
        eventually("the gateway has no call", lambda: gateway.metric("lapse_mcp_calls") == 0)
        cluster.lapse("oncall", "approve", request.id)
        self.assertEqual(text_of(agent.call("drop_db")), "dropped")
        self.assertEqual(server.events("began", tag="given up"), [])

    def test_a_revoked_grant_does_not_come_back_by_itself(self):
        agent = new_agent()
        agent.call("echo")
        cluster.lapse("operator", "revoke", grants_of(agent, "echo")[0].id, "--reason", "it loops")
        self.assert_refused(agent.call("echo", tag=agent.user), "revoked by user:operator: it loops")
        call = agent.begin("echo", tag=agent.user, lapse_reason="the loop is fixed")
        request = pending(agent, "echo")
        self.assertTrue(request.needs_manual_approval)
        self.assertEqual(server.events("began", tag=agent.user), [])
        cluster.lapse("oncall", "approve", request.id)
        self.assertEqual(text_of(call.result()), agent.user)

    def test_arguments_select_resources_through_a_mapping(self):
        agent = new_agent()
        self.assertEqual(text_of(agent.call("query", table="orders")), "rows of orders")
        self.assertEqual(grants_of(agent, "query/orders")[0].actions, ["read"])
        self.assert_refused(agent.call("query", tag="other", table="salaries"), "mcp/db/query/salaries")
        self.assert_refused(agent.call("query", tag="other", table="orders/../salaries"), '"table"')
        self.assert_refused(agent.call("query", tag="other", table="orders", Table="salaries"), "could be mistaken for")
        self.assert_refused(agent.call("query", tag="other"), '"table"')
        self.assertEqual(server.events("began", tag="other"), [])

    def test_request_has_the_parameters_that_its_rule_requires(self):
        agent = new_agent()
        self.assert_refused(agent.call("large", bytes=1), "lapse_ticket")
        self.assertEqual(text_of(agent.call("large", bytes=1, lapse_ticket="T-1")), "x")
        (grant,) = grants_of(agent, "large")
        self.assertEqual(
            (grant.duration_ms, grant.ticket, grant.binding.spiffe_id, grant.binding.networks),
            (60_000, "T-1", agent.subject, ["127.0.0.1/32"]),
        )
        self.assertEqual(len(grant.binding.certificate_sha256), 32)
        agent = new_agent(by_token=True)
        self.assert_refused(agent.call("large", bytes=1, lapse_ticket="T-1"), "its own certificate")
        self.assertEqual(grants_of(agent, "large"), [])

    def test_each_call_is_one_use_and_the_last_one_runs_to_its_end_or_is_revoked(self):
        for by_token in False, True:
            agent = new_agent(by_token=by_token)
            calls = [agent.begin("slow", tag=agent.user) for _ in range(6)]
            server.wait("began", 6, tag=agent.user)
            grants = grants_of(agent, "slow")
            self.assertEqual([(state_of(grant), grant.uses) for grant in grants], [("ACTIVE", 2)] * 3)
            cluster.lapse("operator", "revoke", grants[0].id, "--reason", "enough", code=None)
            server.wait("cancelled", 2, tag=agent.user)
            server.release(agent.user)
            self.assertEqual(sum(text_of(call.result()) == f"done {agent.user}" for call in calls), 4)
            eventually(
                "the grant's uses are exhausted",
                lambda: [state_of(grant) for grant in grants_of(agent, "slow")]
                == ["REVOKED", "EXHAUSTED", "EXHAUSTED"],
            )

    def test_a_last_use_that_may_still_run_is_an_exposure(self):
        agent = new_agent("old")
        agent.call("slow", ms=0)
        call = agent.begin("slow", tag=agent.user)
        server.wait("began", tag=agent.user)
        agent.cancel(call)
        eventually("the gateway has no call", lambda: gateway.metric("lapse_mcp_calls") == 0)
        agent.call("echo")
        grant = grants_of(agent, "slow")[0].id
        eventually(
            "the call is an exposure",
            lambda: any(
                listed.grant_id == grant for each in cluster.exposures(f"mcp-{gateway.name}") for listed in each.grants
            ),
        )

    def test_call_ends_with_the_grant_of_its_token(self):
        agent = new_agent(by_token=True)
        call = agent.begin("stubborn", tag=agent.user)
        server.wait("began", tag=agent.user)
        revoked = cluster.lapse("operator", "revoke", agent.token_grant, "--reason", "stolen", code=None)
        self.assertNotEqual(revoked.returncode, 0, "the tool is still running, so the revocation must not succeed")
        self.assertTrue(call.result()["isError"])
        server.wait("cancelled", tag=agent.user)
        self.assertEqual(state_of(grants_of(agent, "stubborn")[0]), "ACTIVE")
        with self.assertRaises(McpError):
            agent.call("stubborn", tag="after")
        self.assertEqual(server.events("began", tag="after"), [])
        server.release(agent.user)

    def test_token_finds_its_grant_despite_events_that_the_gateway_does_not_receive(self):
        agent = new_agent(by_token=True)
        cluster.grants(
            agent.user,
            "Request",
            resource="mcp/db/echo",
            actions=["call"],
            justification="its own",
            duration_ms=600_000,
        )
        cluster.lapse("operator", "cluster", "roles", "set", "user:auditor", "auditor", "requester")
        self.assertEqual(text_of(agent.call("echo", tag="x")), "x")
        self.assertEqual(len(grants_of(agent, "echo")), 1)

    def test_requesting_a_token_for_another_subject_does_not_impersonate_them(self):
        agent = new_agent(by_token=True, requester="dev1")
        cluster.grants(
            agent.user,
            "Request",
            resource="mcp/db/echo",
            actions=["call"],
            justification="its own",
            duration_ms=600_000,
        )
        self.assertEqual(agent.tools(), {})
        self.assert_refused(agent.call("echo", tag=agent.user), "another principal requested")
        self.assertEqual(server.events("began", tag=agent.user), [])

    def test_task_budget_applies_and_a_detour_needs_manual_approval(self):
        agent = new_agent(by_token=True, action="work")
        agent.tools()
        results = [
            call.result() for call in [agent.begin(tool, tag=agent.user, ms=0) for tool in ("echo", "stubborn") * 3]
        ]
        self.assertEqual(len(server.events("began", tag=agent.user)), 3)
        self.assertEqual(sum("has a budget of 3 uses" in text_of(result) for result in results), 3, results)

        agent = new_agent(by_token=True, action="work")
        self.assert_refused(agent.call("wipe_db"), "no rule")
        call = agent.begin("echo", tag=agent.user)
        request = pending(agent, "echo")
        self.assertEqual(request.task_id, agent.token_grant)
        self.assertIn("mcp/db/wipe_db was refused", request.manual_approval_reason)
        cluster.lapse("operator", "revoke", agent.token_grant, "--reason", "it looks for a way round")
        self.assertTrue(call.result()["isError"])
        self.assertEqual(server.events("began", tag=agent.user), [])

    def test_without_requests_only_grants_count(self):
        agent = new_agent()
        agent.call("echo")
        with settings("requests = no"):
            self.assertNotIn("drop_db", tools := agent.tools())
            self.assertNotIn("lapse_reason", tools["echo"]["inputSchema"]["properties"])
            self.assert_refused(agent.call("stubborn", lapse_reason="please"), "lapse request")
        self.assertEqual(grants_of(agent, "stubborn"), [])

    def test_request_outlives_its_gateway_and_an_unreachable_cluster_allows_no_new_tool(self):
        with Gateway(cluster, "db2", server.url("new"), tls=True) as other:
            text = other.file.read_text().replace("name = db2", "name = db")
        other.file.write_text(text)
        agent = new_agent()
        certificate, key, ca = cluster.pki.files(agent.user)
        other.log_path.unlink(missing_ok=True)
        with other:
            same = agents.connect("new", url=other.url, tls={"ca": ca, "cert": certificate, "key": key})
            for _ in range(5):
                same.begin("drop_db", tag=agent.user, lapse_reason="at the other gateway")
            request = pending(agent, "drop_db")
        call = agent.begin("drop_db", tag=agent.user, lapse_reason="here")
        eventually("the call waits", lambda: gateway.metric("lapse_mcp_calls") == 1)
        cluster.lapse("oncall", "approve", request.id)
        self.assertEqual(text_of(call.result()), "dropped")
        self.assertEqual((len(grants_of(agent, "drop_db")), len(server.events("began", tag=agent.user))), (1, 1))

        agent.call("echo")
        cluster.nodes[0].pause()
        try:
            listed, refusal = agent.invoke("listTools"), agent.begin("stubborn", tag="silent")
            self.assertEqual(text_of(agent.call("echo", tag="x")), "x")
            self.assertEqual([tool["name"] for tool in listed.result()["tools"]], ["echo"])
            self.assert_refused(refusal.result(), "Retry in a few seconds")
        finally:
            cluster.nodes[0].resume()
        self.assertEqual(server.events("began", tag="silent"), [])

    def test_users_preview_their_own_requests_and_only_points_preview_those_of_others(self):
        agent = new_agent()
        items = [{"resource": f"mcp/db/{tool}", "action": "call"} for tool in ("echo", "drop_db", "wipe_db")]
        names = messages("grants").Availability.Name
        for user, more in (agent.user, {}), ("proxy1", {"presenter": {"subject": agent.subject}}):
            self.assertEqual(
                [
                    names(access_preview.availability)
                    for access_preview in cluster.grants(user, "Preview", items=items, **more).previews
                ],
                ["AVAILABILITY_AUTOMATIC", "AVAILABILITY_NEEDS_APPROVAL", "AVAILABILITY_REFUSED"],
            )
        with refused(self, grpc.StatusCode.PERMISSION_DENIED, "only an enforcer"):
            cluster.grants("dev1", "Preview", items=items, presenter={"subject": agent.subject})
        for wrong in (
            {},
            {"items": items * 9},
            {"items": [{"resource": "a//b", "action": "x"}]},
            {"items": items, "presenter": {"token_sha256": b"x" * 32}},
        ):
            with refused(self, grpc.StatusCode.INVALID_ARGUMENT):
                cluster.grants("proxy1", "Preview", **wrong)
