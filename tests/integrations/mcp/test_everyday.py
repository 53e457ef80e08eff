"""Everyday use of `lapse mcp -- COMMAND`: renewals, numbers, names, arguments and the servers' processes."""

import contextlib
import http.client
import json
import os
import pathlib
import pwd
import shutil
import ssl
import sys
import tempfile
import unittest

import grpc
import pytest

from tests.integrations.mcp.ai_agent import AGENTS, AiAgent
from tests.integrations.mcp.gateway import INITIALIZE, Gateway, Raw, responded
from tests.integrations.mcp.peers import HERE, is_alive, text_of
from tests.support.harness import LONG_LEASES, WAIT_TIMEOUT_S, Cluster, eventually, messages
from tests.support.subscriber import Link

# Each test has its own gateway, whose name is one of these.
SERVERS = "renew", "numbers", "names", "paths", "typo", "quota", "idle", "admit", "user"
POLICY = {
    "policy": "everyday",
    "rules": [
        {
            "name": "begin",
            "requesters": [AGENTS],
            "resources": ["mcp/*"],
            "actions": ["connect"],
            "approval": {"automatic": True},
            "budget": {"time": "1h"},
        },
        {"name": "never", "deny": True, "requesters": ["*"], "resources": ["mcp/typo/drop"], "actions": ["call"]},
        {
            "name": "tools",
            "requesters": [AGENTS],
            "approval": {"automatic": True},
            "in_task": True,
            "resources": [f"mcp/{name}/*" for name in SERVERS if name not in ("paths", "typo")]
            + ["mcp/typo/pid", "mcp/paths/move/work/*", "mcp/paths/read_all/work/*"],
        },
    ],
}


@pytest.fixture(scope="module", autouse=True)
def servers(module_stack):
    global cluster
    cluster = module_stack.enter_context(Cluster(nodes=1, settings=LONG_LEASES))
    (cluster.dir / "everyday.yaml").write_text(json.dumps(POLICY))
    cluster.lapse("operator", "cluster", "roles", "set", AGENTS, "requester", "--yes")
    cluster.lapse("operator", "policy", "apply", cluster.dir / "everyday.yaml")


def begin(session, tool, **arguments):
    return session.begin(session.message("tools/call", name=tool, arguments=arguments))


def call(session, tool, **arguments):
    return text_of(Raw.finish(begin(session, tool, **arguments)).result)


def state_of(grant):
    return messages("grant").GrantState.Name(grant.state)


class Everyday(unittest.TestCase):
    def start(self, name, more="", **options):
        """Starts a gateway. Any user can run its server and write to the server's directory."""
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(dir="/tmp")))
        self.directory.chmod(0o777)
        script = shutil.copy(HERE / "plain_server.py", self.directory)
        os.chmod(script, 0o644)
        return self.enterContext(Gateway(cluster, name, [sys.executable, script, self.directory], more=more, **options))

    def recorded(self, name):
        return (self.directory / name).read_text().splitlines() if (self.directory / name).exists() else []

    def begin_waiting(self, session, tag):
        connection = begin(session, "wait", tag=tag)
        eventually("the tool runs", (self.directory / f"{tag}.running").exists)
        return connection

    def test_only_the_grant_of_a_running_call_is_extended_and_a_revocation_still_stops_the_call(self):
        gateway = self.start("renew", "[access]\nduration-ms = 8000\n")
        finishing, revoked, cancelling = agents = [AiAgent(gateway) for _ in range(3)]
        sessions = [agent.session() for agent in agents]
        pid = call(sessions[0], "pid")
        calls = [self.begin_waiting(session, agent.user) for agent, session in zip(agents, sessions)]
        calls[2].close()
        eventually(
            "the first grants have expired",
            lambda: all(state_of(agent.grants("wait")[0]) == "EXPIRED" for agent in agents),
            pause_s=0.3,
        )

        (self.directory / f"{finishing.user}.done").touch()
        self.assertEqual(text_of(Raw.finish(calls[0]).result), '"done"')
        first, extension, *_ = finishing.grants("wait")
        self.assertEqual(
            (extension.extends, extension.task_id, extension.requested_via),
            (first.id, finishing.task, first.requested_via),
        )
        self.assertEqual(call(sessions[0], "pid"), pid)
        self.assertEqual(len(cancelling.grants("wait")), 1)

        cluster.lapse("operator", "revoke", revoked.grants("wait")[-1].id, "--reason", "enough")
        self.assertIn("REVOKED", text_of(Raw.finish(calls[1]).result))
        self.assertEqual({state_of(grant) for grant in revoked.grants("wait")}, {"EXPIRED", "REVOKED"})

    def test_the_grant_of_the_token_is_not_extended(self):
        gateway = self.start("renew", "[access]\nduration-ms = 12000\n")
        agent = AiAgent(gateway)
        with contextlib.closing(self.begin_waiting(agent.session(), "cancelled")):
            (grant,) = agent.grants("wait")
        token = cluster.lapse(agent.user, "token", grant.id).stdout.strip()
        gateway.catch_up(grant.id, agent.user)
        running = self.begin_waiting(Raw(gateway, token).initialize(), agent.user)

        self.assertIn("EXPIRED", text_of(Raw.finish(running).result))
        self.assertEqual([each.id for each in agent.grants("wait")], [grant.id])

    def test_G5_the_calls_of_a_token_continue_under_its_extension_until_that_is_revoked(self):
        gateway = self.start("renew", "[access]\nduration-ms = 8000\n")
        for duration_ms in 3000, 9000, 27_000:  # On a busy machine, the grant can expire before it is extended.
            with contextlib.suppress(grpc.RpcError, AssertionError):
                agent = AiAgent(gateway, duration_ms)
                extend = dict(extends=agent.task, duration_ms=600_000, justification="more work")
                extension = cluster.grants(agent.user, "Request", **extend).grant
                gateway.catch_up(extension.id, agent.user)
                running, marker = agent.begin("wait", tag=agent.user), self.directory / f"{agent.user}.running"
                eventually("the call is decided", lambda: marker.exists() or responded([running]))
                if marker.exists():
                    break
        # The gateway extends the call's own grant after the token has expired.
        eventually("the call's grant has expired", lambda: state_of(agent.grants("wait")[0]) == "EXPIRED", pause_s=0.3)
        self.assertEqual(state_of(agent.grants("*")[0]), "EXPIRED")
        cluster.lapse("operator", "revoke", extension.id, "--reason", "enough")
        self.assertIn("REVOKED", text_of(Raw.finish(running).result))

    def test_an_extension_does_not_wait_for_the_access_requests_of_later_calls(self):
        link = self.enterContext(contextlib.closing(Link(cluster.nodes[0])))
        more = "[access]\nduration-ms = 12000\n[tool read_all]\nresource-suffix = ${paths[]:path}\n"
        agent = AiAgent(self.start("renew", more, link=link))
        session = agent.session()
        running = self.begin_waiting(session, agent.user)
        # Each of these calls needs several round trips, so together they take longer than the first grant lasts.
        later = [begin(session, "read_all", paths=[f"/work/{i}"]) for i in range(80)]
        eventually("the first grant has expired", lambda: state_of(agent.grants("wait")[0]) == "EXPIRED", pause_s=0.3)
        self.assertLess(len(agent.grants("read_all/*")), len(later), "no access request was left waiting")

        (self.directory / f"{agent.user}.done").touch()
        self.assertEqual(text_of(Raw.finish(running).result), '"done"')
        for connection in later:
            connection.close()

    def test_numbers_are_forwarded_unchanged_in_both_directions(self):
        session = AiAgent(self.start("numbers")).session()
        arguments = '{"a":[18446744073709551557,1875924584784080993,3,1.10,-0,1e400,0.1234567890123456789012345]}'
        self.assertIn(
            arguments,
            session.post(
                '{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"mirror","arguments":%s}}' % arguments
            ).text,
        )

    def test_a_number_is_not_used_as_a_reason(self):
        agent = AiAgent(self.start("numbers"))
        call(agent.session(), "pid", lapse_reason=1.5)
        self.assertEqual(agent.grants("pid")[0].justification, "(the AI agent gave no reason)")

    def test_names_with_a_slash_a_colon_or_a_space_work_and_omitted_names_are_logged(self):
        gateway = self.start("names")
        agent = AiAgent(gateway)
        session = agent.session()
        listed = [
            tool["name"]
            for page in range(12)
            for tool in session.request("tools/list", cursor=str(page)).result["tools"]
        ]
        for name, resource in (
            ("github/list_issues", "github/list_issues"),
            ("context7:get-docs", "context7:get-docs"),
            ("Create Share", "Create%20Share"),
        ):
            self.assertIn(name, listed)
            self.assertEqual(call(session, name), '"done"')
            self.assertEqual(len(agent.grants(resource)), 1)
        self.assertNotIn("größe", listed)
        self.assertRegex(gateway.log(), "omitted an entry.*name.*gr")

    def test_every_mapped_argument_and_array_element_needs_access(self):
        gateway = self.start(
            "paths",
            "[tool move]\nresource-suffix = ${source:path}\nresource-suffix = ${destination:path}\n"
            "[tool read_all]\nresource-suffix = ${paths[]:path}\n",
        )
        agent = AiAgent(gateway)
        session = agent.session()
        self.assertEqual(call(session, "move", source="/work/a", destination="/work/b"), '"done"')
        self.assertEqual(call(session, "read_all", paths=[f"/work/{i}" for i in range(40)]), '"done"')
        self.assertEqual((len(agent.grants("move/*")), len(agent.grants("read_all/*"))), (2, 40))
        for tool, arguments in (
            ("move", {"source": "/work/a", "destination": "/etc/a"}),
            ("move", {"source": "/etc/a", "destination": "/work/a"}),
            ("read_all", {"paths": ["/work/a", "/etc/a", "/work/b"]}),
        ):
            self.assertRegex(
                call(AiAgent(gateway).session(), tool, **arguments), f"was not made.*mcp/paths/{tool}/etc/a"
            )
        self.assertEqual(self.recorded("calls"), ["move", "read_all"])
        self.assertEqual(session.post(method="DELETE").status // 100, 2)
        eventually("all sessions are closed", lambda: gateway.metric("lapse_guard_sessions") == 0)

    def test_G5_revoking_the_grant_of_any_argument_stops_the_call(self):
        agent = AiAgent(self.start("renew", "[tool wait]\nresource-suffix = first\nresource-suffix = ${tag}\n"))
        running = self.begin_waiting(agent.session(), "second")
        cluster.lapse("operator", "revoke", agent.grants("wait/second")[0].id, "--reason", "enough")
        self.assertFalse(is_alive(self.recorded("started")[0]))
        self.assertIn("REVOKED", text_of(Raw.finish(running).result))

    def test_only_a_forbidden_tool_that_the_server_offers_puts_the_task_on_hold(self):
        agent = AiAgent(self.start("typo"))
        session = agent.session()
        self.assertIn("does not offer", call(session, "pdi"))
        self.assertIn(
            "does not offer",
            text_of(Raw(agent.gateway, agent.token).new("tools/call", name="dorp", arguments={}).result),
        )
        self.assertEqual(agent.refusals(), 0)
        self.assertEqual(call(session, "pid"), self.recorded("started")[0])
        self.assertIn("denies this", call(session, "drop"))  # It is on the list's last page.
        self.assertEqual(agent.refusals(), 1)

    def test_G8_an_agent_has_a_quota_of_servers_and_its_idle_ones_are_evicted(self):
        gateway = self.start("quota", "servers-max = 2\n")
        agent, other = AiAgent(gateway), AiAgent(gateway).session()
        kept = call(other, "pid")
        first, second, third = agent.session(), agent.session(), agent.session()
        eventually("the agent's oldest server has exited", lambda: not is_alive(self.recorded("started")[1]))
        running = [self.begin_waiting(session, tag) for session, tag in ((second, "a"), (third, "b"))]
        self.assertIn("agents.servers-max", call(first, "pid"))
        self.assertEqual(call(other, "pid"), kept)
        for tag, connection in zip("ab", running):
            (self.directory / f"{tag}.done").touch()
            self.assertEqual(text_of(Raw.finish(connection).result), '"done"')
        self.assertEqual(call(first, "pid"), self.recorded("started")[-1])

    def test_an_idle_server_is_stopped_unless_its_client_is_connected(self):
        agent = AiAgent(self.start("idle", "[server]\nidle-ms = 1000\n"))
        connected = agent.session()
        stream = self.enterContext(contextlib.closing(connected.begin(method="GET")))
        self.assertEqual(self.enterContext(stream.getresponse()).status, 200)
        kept, idle = call(connected, "pid"), agent.session()
        stopped = call(idle, "pid")
        eventually("the idle server has exited", lambda: not is_alive(stopped))
        self.assertEqual(call(connected, "pid"), kept)
        self.assertNotEqual(int(call(idle, "pid")), int(stopped))

    def test_a_caller_without_any_access_starts_no_server(self):
        gateway = self.start("admit", tls=True)

        def send(user, method, **params):
            certificate, key, ca = cluster.pki.files(user)
            context = ssl.create_default_context(cafile=ca)
            context.load_cert_chain(certificate, key)
            connection = http.client.HTTPSConnection("127.0.0.1", gateway.port, timeout=WAIT_TIMEOUT_S, context=context)
            connection.request(
                "POST",
                "/mcp",
                json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}),
                {"Content-Type": "application/json"},
            )
            return Raw.finish(connection)

        cluster.pki.issue("no-role", "user/no-role")
        for user in "no-role", "dev1":  # dev1 has the requester role, but no rule on this server.
            for method, params in ("initialize", INITIALIZE), ("ping", {}), ("tools/list", {}):
                self.assertIn("may not request one", send(user, method, **params).text)
            self.assertTrue(send(user, "tools/call", name="pdi").result["isError"])
        self.assertEqual(self.recorded("started"), [])
        cluster.pki.issue("newcomer", "agent/newcomer")
        self.assertEqual(send("newcomer", "initialize", **INITIALIZE).result["serverInfo"]["name"], "plain")
        self.assertIn("runs as the gateway's user", gateway.log())

    @unittest.skipUnless(os.geteuid() == 0, "only root can start a process as another user")
    def test_G5_a_server_with_its_own_user_cannot_read_the_key_and_is_still_killed(self):
        gateway, user = self.start("user", "[server]\nuser = nobody\n"), pwd.getpwnam("nobody")
        agent = AiAgent(gateway)
        session = agent.session()
        self.assertEqual(
            json.loads(call(session, "process", path=str(cluster.pki.files("proxy1")[1]))),
            {"uid": user.pw_uid, "home": user.pw_dir, "can_read": False, "capabilities": 0},
        )
        self.assertNotIn("runs as the gateway's user", gateway.log())
        self.addCleanup(self.begin_waiting(session, "a").close)
        cluster.lapse("operator", "revoke", agent.task, "--reason", "enough")
        self.assertFalse(is_alive(self.recorded("started")[0]))
