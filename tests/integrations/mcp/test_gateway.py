"""Tests `lapse mcp --to URL` between the official clients and servers, with old and new protocol versions. The server's
journal shows whether a tool has run."""

import base64
import contextlib
import http.server
import json
import queue
import select
import signal
import socket
import ssl
import subprocess
import threading
import unittest

import pytest

from tests.integrations.mcp.gateway import INITIALIZE, META, NEW, Gateway, Raw, responded
from tests.integrations.mcp.peers import CLIENTS, Agents, McpError, Server, text_of
from tests.support.harness import (
    LAPSE,
    LONG_LEASES,
    WAIT_TIMEOUT_S,
    Cluster,
    assert_conventional,
    eventually,
    free_ports,
    grpc,
    principal,
    refused,
    run,
)
from tests.support.steady import steady_requests

SECRET = "only-the-gateway-knows"
NO_REQUESTS = "[access]\nrequests = no\n"


@pytest.fixture(scope="module", autouse=True)
def servers(module_stack):
    global cluster, server, agents, gateways, enter
    enter = module_stack.enter_context
    cluster = enter(Cluster(nodes=1, settings=LONG_LEASES))
    server, agents = enter(Server(cluster.dir)), enter(Agents())
    secret = cluster.dir / "server.secret"
    secret.touch(0o600)
    secret.write_text(SECRET + "\n")
    gateways = {
        kind: enter(
            Gateway(
                cluster,
                kind,
                server.url(kind),
                more=f"origins = https://a.example, app://b\n{NO_REQUESTS}[server]\nsecret-file = {secret}\n",
            )
        )
        for kind in ("old", "new", "plain")
    }


def revoke(grant, code):
    return cluster.lapse("dev1", "revoke", grant, "--reason", "enough", code=code)


def call_of(raw, tool, **arguments):
    return raw.message("tools/call", name=tool, arguments=arguments)


@contextlib.contextmanager
def bystander_at(gateway):
    """A second user has a session, a running call and steady requests, and is revoked after the block."""
    grant, token = gateway.token(subject="user:dev2", user="dev2")
    raw, tag = Raw(gateway, token).initialize(), f"bystander-{grant}"

    def echo():
        assert text_of(raw.post(call_of(raw, "echo", tag="steady")).result) == "steady"

    with contextlib.closing(raw.begin(call_of(raw, "slow", tag=tag))) as running:
        server.wait("began", tag=tag)
        with steady_requests(echo):
            yield
        server.release(tag)
        assert text_of(Raw.finish(running).result) == f"done {tag}"
    cluster.lapse("operator", "revoke", grant, "--reason", "enough")


class Passing(unittest.TestCase):
    def test_each_client_works_with_each_server_as_without_a_gateway(self):
        for kind, gateway in gateways.items():
            _, token = gateway.token()
            for version in CLIENTS:
                with self.subTest(server=kind, client=version):
                    agent = agents.connect(version, url=gateway.url, token=token)
                    self.assertEqual(agent.connected["version"], NEW if kind == version == "new" else "2025-11-25")
                    self.assertIn("drop_db", agent.tools())
                    self.assertEqual(text_of(agent.call("echo", tag="grüße \0 \U0001f600")), "grüße \0 \U0001f600")
                    self.assertEqual(agent.call("query", table="orders")["structuredContent"], {"rows": 3})
                    self.assertEqual(text_of(agent.call("slow", tag="soon", ms=1)), "done soon")
                    self.assertEqual(
                        agent.invoke("readResource", {"uri": "test://plans"}).result()["contents"][0]["text"],
                        "the plans",
                    )
                    self.assertEqual(len(agent.invoke("getPrompt", {"name": "greeting"}).result()["messages"]), 1)
                    if kind == "old" or kind == version:
                        self.assertEqual(text_of(agent.call("ask")), f"yes from {agent.name}")
                    self.assertEqual(set(agent.heard), set() if kind == "plain" else {"notifications/progress"})
                    agent.close()

    def test_large_messages_pass_and_too_large_ones_are_refused(self):
        raw = Raw(gateways["new"], gateways["new"].token()[1])
        self.assertEqual(
            len(
                text_of(
                    raw.new("tools/call", name="large", arguments={"bytes": 3_000_000, "more": "y" * 300_000}).result
                )
            ),
            3_000_000,
        )
        self.assertEqual(raw.post(b" " * (4 * 1024 * 1024 + 1)).status, 413)
        self.assertIn("too many values", raw.post("[" + "[]," * 200_000 + "0]").error["message"])

    def test_the_server_sees_its_secret_and_nothing_of_the_agent(self):
        _, token = gateways["old"].token()
        raw = Raw(gateways["old"], token)
        raw.headers |= {"Cookie": "mine", "X-Forwarded-User": "root"}
        before = len(server.events("http"))
        self.assertEqual(
            text_of(raw.initialize().post(call_of(raw, "echo", tag="x"), {"Mcp-Param-Tag": "other"}).result), "x"
        )
        for seen in server.events("http")[before:]:
            self.assertEqual(seen["headers"]["authorization"], f"Bearer {SECRET}")
            self.assertLessEqual(
                set(seen["headers"]),
                {
                    "host",
                    "user-agent",
                    "accept",
                    "content-type",
                    "content-length",
                    "authorization",
                    "mcp-session-id",
                    "mcp-protocol-version",
                },
            )
            self.assertNotEqual(seen["headers"].get("mcp-session-id"), raw.session)
        self.assertNotIn(token, gateways["old"].log())

    def test_elicitation_in_the_new_version_costs_one_use(self):
        grant, token = gateways["new"].token(max_uses=2)
        agent = agents.connect("new", url=gateways["new"].url, token=token)
        self.assertEqual(text_of(agent.call("ask")), f"yes from {agent.name}")
        self.assertEqual(cluster.grants("dev1", "Get", grant_id=grant).grant.uses, 1)

    def test_metrics_follow_the_conventions(self):
        assert_conventional(self, gateways["new"].metrics())


class Ending(unittest.TestCase):
    PAIRS = ("old", "1.x"), ("old", "old"), ("new", "new"), ("new", "old"), ("plain", "1.x")

    def test_G5_revocation_cancels_each_call_as_its_protocol_version_specifies(self):
        for kind, version in self.PAIRS:
            with self.subTest(server=kind, client=version), bystander_at(gateways[kind]):
                gateway, tag = gateways[kind], f"revoked-{kind}-{version}"
                grant, token = gateway.token()
                agent = agents.connect(version, url=gateway.url, token=token)
                call = agent.begin("stubborn", tag=tag)
                server.wait("began", tag=tag)
                # The tool keeps running, so the revocation must not report that it has ended.
                self.assertIn(f"mcp-{kind}", revoke(grant, code=7).stderr)
                self.assertTrue(call.result()["isError"])
                self.assertIn("REVOKED: enough", text_of(call.result()))
                server.wait("cancelled", tag=tag)
                self.assertEqual(server.events("ended", tag=tag), [])
                server.release(tag)
                with self.assertRaises(McpError):
                    agent.call("echo", tag=f"{tag}-after")
                self.assertEqual(server.events("began", tag=f"{tag}-after"), [])
                agent.close()

    def test_G5_the_calls_of_a_frozen_server_are_reported_and_cancelled_when_it_resumes(self):
        for kind in "old", "new":
            grant, token = gateways[kind].token()
            raw, tag = Raw(gateways[kind], token).initialize(), f"behind-{kind}"
            first = raw.begin(call_of(raw, "slow", tag=tag))
            server.wait("began", tag=tag)
            # Cancel the first call, so that its outcome is recorded before the revocation.
            raw.post({"jsonrpc": "2.0", "method": "notifications/cancelled", "params": {"requestId": 1}})
            eventually("the call has ended", lambda: gateways[kind].metric("lapse_mcp_calls") == 0)
            server.process.send_signal(signal.SIGSTOP)
            wake = threading.Timer(1.5, server.process.send_signal, [signal.SIGCONT])
            try:
                calls = [first] + [raw.begin(call_of(raw, "slow", tag=tag)) for _ in range(5)]
                eventually("five calls are in progress", lambda: gateways[kind].metric("lapse_mcp_calls") == 5)
            finally:
                wake.start()
            with refused(self, grpc.StatusCode.ABORTED, "NOT ENDED"):
                cluster.grants("dev1", "Revoke", grant_id=grant, wait="ENFORCED")
            wake.join()
            self.assertEqual(Raw(gateways[kind], gateways[kind].token()[1]).initialize().request("ping").result, {})
            eventually(
                "all started calls are cancelled",
                lambda: len(server.events("ended", tag=tag)) == len(server.events("began", tag=tag)),
            )
            for call in calls:
                call.close()

    def test_a_revocation_without_running_calls_is_enforced(self):
        self.enterContext(bystander_at(gateways["old"]))
        grant, token = gateways["old"].token()
        raw = Raw(gateways["old"], token).initialize()
        self.assertEqual(text_of(raw.post(call_of(raw, "echo", tag="x")).result), "x")
        stream = raw.begin(method="GET")
        server.wait("http", method="GET")
        deleted = len(server.events("http", method="DELETE"))
        self.assertIn("Supervised: each tool call to a remote MCP server", revoke(grant, code=0).stdout)
        self.assertEqual(Raw.finish(stream).status, 200)  # The stream closes, and the server's session ends too.
        server.wait("http", count=deleted + 1, method="DELETE")

    def test_the_deadline_of_its_grant_ends_a_call(self):
        gateway = gateways["new"]
        self.enterContext(bystander_at(gateway))

        def expires_while_it_runs(duration_ms):
            grant = cluster.request_active(resource="mcp/new/*", actions=["call"], duration_ms=duration_ms)
            raw = Raw(gateway, cluster.lapse("dev1", "token", grant.id, code=None).stdout.strip())
            gateway.catch_up(grant.id)
            return "EXPIRED" in raw.new("tools/call", name="slow", arguments={"tag": "expires"}).text and server.events(
                "began", tag="expires"
            )

        self.assertTrue(any(expires_while_it_runs(ms) for ms in (1500, 6000, 30000)))
        server.wait("ended", tag="expires")

    def test_an_agent_cancels_its_call_and_a_later_revocation_still_names_it(self):
        for kind, version in self.PAIRS:
            with self.subTest(server=kind, client=version), bystander_at(gateways[kind]):
                tag = f"cancelled-{kind}-{version}"
                grant, token = gateways[kind].token()
                agent = agents.connect(version, url=gateways[kind].url, token=token)
                call = agent.begin("stubborn", tag=tag)
                server.wait("began", tag=tag)
                agent.cancel(call)
                server.wait("cancelled", tag=tag)
                revoke(grant, code=7)
                server.release(tag)
                agent.close()

    def test_disconnect_cancels_the_call_and_prevents_resumption(self):
        self.enterContext(bystander_at(gateways["old"]))
        raw = Raw(gateways["old"], gateways["old"].token()[1]).initialize()
        connection = raw.begin(
            raw.message("tools/call", name="slow", arguments={"tag": "hung-up"}, _meta={"progressToken": "mine"})
        )
        response = connection.getresponse()
        event = b"".join(iter(response.readline, b"\n")).decode()
        self.assertEqual(json.loads(event.split("data: ")[1])["params"]["progressToken"], "mine")
        self.assertNotIn("id: ", event)
        response.close()
        connection.close()
        server.wait("cancelled", tag="hung-up")
        self.assertEqual(raw.post(method="GET", headers={"Last-Event-ID": "1"}).status, 400)

    def test_sigterm_lets_calls_finish_and_a_second_one_stops_them(self):
        with Gateway(cluster, "stops", server.url("old"), more=NO_REQUESTS) as gateway:
            raw = Raw(gateway, gateway.token()[1]).initialize()
            first, second = (raw.begin(call_of(raw, "slow", tag=tag)) for tag in ("finishes", "is-stopped"))
            server.wait("began", tag="finishes"), server.wait("began", tag="is-stopped")
            gateway.process.terminate()
            eventually("the gateway rejects new calls", lambda: "rejecting new calls" in gateway.log())
            self.assertEqual(raw.request("ping").status, 503)
            server.release("finishes")
            self.assertEqual(text_of(Raw.finish(first).result), "done finishes")
            gateway.process.terminate()
            self.assertIn("shutting down", text_of(Raw.finish(second).result))
            server.wait("cancelled", tag="is-stopped")
            gateway.process.wait(WAIT_TIMEOUT_S)

    def test_G6_gateway_without_its_cluster_stops_calls_and_accepts_none(self):
        with Gateway(cluster, "stale", server.url("new"), more=NO_REQUESTS, lease_ms=3000) as gateway:
            raw = Raw(gateway, gateway.token()[1])
            running = raw.begin(call_of(raw, "slow", tag="stale"))
            server.wait("began", tag="stale")
            cluster.nodes[0].pause()
            try:
                self.assertIn("STALE", text_of(Raw.finish(running).result))
                server.wait("cancelled", tag="stale")
                self.assertEqual(raw.post(call_of(raw, "echo")).status, 503)
            finally:
                cluster.nodes[0].resume()


class Refusing(unittest.TestCase):
    """Tests with a subject whose only grant is for `echo`."""

    @classmethod
    def setUpClass(cls):
        cls.tokens = {
            kind: gateways[kind].token("echo", subject=principal("auditor"), user="auditor")[1]
            for kind in ("old", "new")
        }

    def setUp(self):
        self.old, self.new = Raw(gateways["old"], self.tokens["old"]).initialize(), Raw(
            gateways["new"], self.tokens["new"]
        )
        self.before = self.acts()

    def tearDown(self):
        self.assertEqual(self.acts(), self.before)

    def acts(self):
        return [len(server.events("began", tool="drop_db")), len(server.events("read")), len(server.events("prompted"))]

    def test_ungranted_items_cannot_be_listed_called_or_read(self):
        for request in self.old.request, self.new.new:
            self.assertEqual([tool["name"] for tool in request("tools/list").result["tools"]], ["echo"])
            self.assertTrue(request("tools/call", name="drop_db", arguments={}).result["isError"])
            self.assertEqual(request("resources/read", uri="test://plans").error["code"], -32000)
            self.assertEqual(request("prompts/get", name="greeting").error["code"], -32000)
            self.assertEqual(
                request(
                    "completion/complete",
                    ref={"type": "ref/prompt", "name": "greeting"},
                    argument={"name": "a", "value": ""},
                ).error["code"],
                -32000,
            )
        listed = self.new.new("tools/list").result
        self.assertEqual((listed["cacheScope"], listed["ttlMs"]), ("private", 0))

    def test_the_body_decides_and_headers_must_agree_with_it(self):
        encoded = lambda name: f"=?base64?{base64.b64encode(name.encode()).decode()}?="
        self.assertEqual(self.old.request("tools/call", {"Mcp-Name": "echo"}, name="drop_db").error["code"], -32020)
        for headers in (
            {"Mcp-Name": "echo"},
            {"Mcp-Name": None},
            {"Mcp-Method": "ping"},
            {"Mcp-Method": None},
            {"MCP-Protocol-Version": "2025-11-25"},
        ):
            refused = self.new.new("tools/call", headers, name="drop_db")
            self.assertEqual((refused.status, refused.error["code"]), (400, -32020), headers)
        self.assertTrue(self.new.new("tools/call", {"Mcp-Name": encoded("drop_db")}, name="drop_db").result["isError"])
        self.assertEqual(
            text_of(
                self.new.new("tools/call", {"Mcp-Name": encoded("echo")}, name="echo", arguments={"tag": "x"}).result
            ),
            "x",
        )
        self.assertEqual(self.new.new("ping", {"MCP-Protocol-Version": "2027-01-01"}).error["code"], -32022)

    def test_ambiguous_request_is_rejected(self):
        whole = '{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{%s}}'
        for body in (
            whole % '"name":"echo","name":"drop_db"',
            whole % '"name":"echo","n\\u0061me":"drop_db"',
            whole % '"name":"echo","Name":"drop_db"',
            whole % '"name":"echo\\u0000"',
            whole % '"name":"echo","task":{}',
            [call_of(self.old, "echo"), call_of(self.old, "drop_db")],
        ):
            self.assertEqual(self.old.post(body).status, 400, body)

    def test_unknown_methods_never_reach_the_server(self):
        self.assertEqual(self.old.request("ping").result, {})
        posts = len(server.events("http", method="POST"))
        for method in "tasks/get", "resources/subscribe", "Tools/Call", "admin/reset":
            self.assertEqual(self.old.request(method, name="drop_db").error["code"], -32601)
        self.assertEqual(
            self.old.post({"jsonrpc": "2.0", "method": "tools/call", "params": {"name": "drop_db"}}).status, 202
        )
        # This responds to a request that the server never sent.
        self.assertEqual(self.old.post({"jsonrpc": "2.0", "id": 0, "result": {}}).status, 202)
        self.assertEqual(self.old.request("ping").result, {})
        self.assertEqual(len(server.events("http", method="POST")), posts + 1)

    def test_unauthenticated_clients_and_web_pages_are_rejected(self):
        for token in None, "lps_" + "A" * 43, self.tokens["new"]:
            self.assertEqual(Raw(gateways["old"], token).request("initialize", **INITIALIZE).status, 401)
        for origin in (
            "https://evil.example",
            "https://a.example.evil",
            "https://a.exampl",
            "https://a.example, app://b",
            "null",
            "",
        ):
            self.assertEqual(self.old.request("ping", {"Origin": origin}).status, 403, origin)
        for origin in "https://a.example", "app://b":
            self.assertEqual(self.old.request("ping", {"Origin": origin}).result, {})
        self.assertEqual(self.old.request("ping", {"Content-Type": "text/plain"}).status, 415)
        self.assertEqual(self.old.post(method="GET", path="/.well-known/oauth-protected-resource").status, 404)

    def test_a_session_belongs_to_the_agent_that_created_it(self):
        for subject in "auditor", "dev2":
            thief = Raw(gateways["old"], gateways["old"].token("echo", subject=principal(subject), user=subject)[1])
            thief.headers["Mcp-Session-Id"] = self.old.session
            self.assertEqual(
                [
                    thief.post(call_of(thief, "echo")).status,
                    thief.post(method="GET").status,
                    thief.post(method="DELETE").status,
                ],
                [404] * 3,
            )
        self.assertEqual(self.old.post(method="DELETE").status, 200)
        self.assertEqual(self.old.request("ping").status, 404)

    def test_broken_http_ends_its_connection_and_nothing_else(self):
        head = (
            f"POST /mcp HTTP/1.1\r\nAuthorization: Bearer {self.tokens['old']}\r\nContent-Type: application/json\r\n"
        ).encode()
        ping = json.dumps(self.old.message("ping")).encode()
        chunked = b"Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n" % (len(ping), ping)
        for sent in (
            b"\x16\x03\x01 hello",
            b"GET /mcp HTTP/1.0\r\n\r\n",
            head + b"X: " + b"x" * 17000,
            head + b"Content-Length: 3\r\n" + chunked + b"\r\n",
            head + chunked + b"Origin: late\r\n\r\n",
        ):
            with socket.create_connection(
                ("127.0.0.1", gateways["old"].port), WAIT_TIMEOUT_S
            ) as connection, contextlib.suppress(ConnectionResetError):
                connection.sendall(sent)
                self.assertIn(b"invalid HTTP", b"".join(iter(lambda: connection.recv(4096), b"")))
        self.assertEqual(
            self.old.post(iter([ping[:9], ping[9:]]), {"Connection": "Upgrade", "Upgrade": "h2c"}).result, {}
        )


class Limits(unittest.TestCase):
    def test_G8_greedy_agent_blocks_no_other_agent(self):
        with Gateway(
            cluster, "small", server.url("old"), more=f"calls-max = 2\nsessions-max = 2\n{NO_REQUESTS}"
        ) as gateway, contextlib.ExitStack() as held:
            token, other = gateway.token()[1], Raw(gateway, gateway.token(subject=principal("dev2"), user="dev2")[1])
            idle, first, second = (Raw(gateway, token).initialize() for _ in range(3))
            self.assertEqual(idle.request("ping").status, 404)  # The gateway evicted the idle session.
            calls = [raw.begin(call_of(raw, "slow", tag="greedy")) for raw in (first, second)]
            server.wait("began", count=2, tag="greedy")
            self.assertIn("too many calls are in progress", text_of(first.post(call_of(first, "echo")).result))
            self.assertIn("too many sessions", Raw(gateway, token).request("initialize", **INITIALIZE).text)

            def keep_one_more():
                connection = first.begin(method="PUT")
                held.callback(connection.close)
                return connection.getresponse().status

            self.assertIn(429, [keep_one_more() for _ in range(9)])
            self.assertEqual(text_of(other.initialize().post(call_of(other, "echo", tag="mine")).result), "mine")
            server.release("greedy")
            self.assertEqual([text_of(Raw.finish(call).result) for call in calls], ["done greedy"] * 2)

    def test_client_that_pipelines_requests_is_disconnected(self):
        """If it were not disconnected, the client could fill the gateway's memory with short responses, which count
        against no limit."""
        gateway = gateways["plain"]
        raw = Raw(gateway, gateway.token()[1])
        with contextlib.closing(raw.begin(call_of(raw, "large", bytes=12_000_000))) as connection:
            select.select([connection.sock], [], [], WAIT_TIMEOUT_S)
            connection.sock.sendall(b"GET /other HTTP/1.1\r\n\r\n")
            heard = b"".join(iter(lambda: connection.sock.recv(1 << 20), b""))
        self.assertNotIn(b"path is /mcp", heard[-200:])

    def test_abandoned_calls_consume_no_uses_and_block_no_worker(self):
        gateway = gateways["plain"]
        grant, token = gateway.token(max_uses=1000)
        raw = Raw(gateway, token)
        raw.post(call_of(raw, "echo"))
        cluster.nodes[0].pause()
        try:
            calls = [raw.begin(call_of(raw, "echo")) for _ in range(20)]
            eventually("20 calls are waiting", lambda: gateway.metric("lapse_mcp_calls") == 20)
            for call in calls:
                call.close()
            eventually("the calls are abandoned", lambda: gateway.metric("lapse_mcp_calls") == 0)
        finally:
            cluster.nodes[0].resume()
        self.assertEqual(text_of(raw.post(call_of(raw, "echo", tag="x")).result), "x")
        # The bound allows for the calls that the gateway's worker threads had already started. One AI agent gets
        # four of the eight.
        self.assertLessEqual(cluster.grants("dev1", "Get", grant_id=grant).grant.uses, 2 + 4)

    def test_unfinished_uploads_count_against_their_agent(self):
        raw = Raw(gateways["plain"], gateways["plain"].token(subject=principal("dev2"), user="dev2")[1])
        large = call_of(raw, "large", bytes=1, more="x" * 20000)
        with contextlib.ExitStack() as held:
            for _ in range(16):
                held.callback(raw.begin(b"{", {"Content-Length": str(4 * 1024 * 1024)}).close)
            eventually("the large request is rejected", lambda: raw.post(large).status == 429)
        eventually("the large request is accepted again", lambda: raw.post(large).status == 200)


class Certificates(unittest.TestCase):
    def test_certificate_authenticates_until_it_is_locked_or_revoked(self):
        # This gateway has its own copy of the CA files, because a change to the shared files would make the other
        # gateways reconnect.
        gateway, own = Gateway(cluster, "tls", server.url("new"), tls=True, more=NO_REQUESTS), cluster.pki.copy(
            cluster.dir / "own-pki"
        )
        gateway.file.write_text(gateway.file.read_text().replace(str(cluster.pki.dir), str(own.dir)))
        with gateway:

            def connect(user):
                certificate, key, ca = cluster.pki.files(user)
                return agents.connect("new", url=gateway.url, tls={"ca": ca, "cert": certificate, "key": key})

            gateway.grant(subject=principal("dev2"))
            agent = connect("dev2")
            self.assertEqual(text_of(agent.call("echo", tag="x")), "x")
            self.assertTrue(connect("outsider").call("drop_db")["isError"])
            by_token = agents.connect(
                "old", url=gateway.url, tls={"ca": cluster.pki.files("dev1")[2]}, token=gateway.token()[1]
            )
            self.assertEqual(text_of(by_token.call("echo", tag="y")), "y")

            call = agent.begin("slow", tag="locked")
            server.wait("began", tag="locked")
            cluster.lapse("operator", "lock", "resource", "mcp/tls/slow", "--reason", "incident", "--yes", code=None)
            self.assertIn("LOCKED", text_of(call.result()))
            server.wait("cancelled", tag="locked")

            cluster.pki.issue("lost", "user/dev2")
            lost = connect("lost")
            lost.begin("stubborn", tag="lost")
            server.wait("began", tag="lost")
            cluster.lapse("operator", "pki", "revoke", "--dir", own.dir, cluster.pki.files("lost")[0])
            gateway.process.send_signal(signal.SIGHUP)
            server.wait("cancelled", tag="lost")
            server.release("lost")
            self.assertRaises(McpError, lost.call, "echo")
            self.assertEqual(text_of(agent.call("echo", tag="z")), "z")


class ScriptedServer(http.server.BaseHTTPRequestHandler):
    """A scripted server for behavior that no official server has. The test reads each request from `requests` and
    writes the response bytes."""

    def do_POST(self):
        self.message, self.over = json.loads(self.rfile.read(int(self.headers["Content-Length"]))), threading.Event()
        if self.headers["User-Agent"] == "lapse-probe":
            self.say(401)
        elif "id" in self.message and "method" in self.message:
            self.server.requests.put(self)
            self.over.wait(WAIT_TIMEOUT_S)
        else:
            self.server.notes.append(self.message)
            self.say(202)

    def say(self, status, body="", headers="Content-Type: application/json\r\n"):
        self.wfile.write(f"HTTP/1.1 {status} X\r\nConnection: close\r\n{headers}\r\n{body}".encode())

    def answer(self, headers="", **members):
        self.say(
            200,
            json.dumps({"jsonrpc": "2.0", "id": self.message["id"], **members}),
            "Content-Type: application/json\r\n" + headers,
        )
        self.over.set()

    def events(self):
        self.say(200, headers="Content-Type: text/event-stream\r\n")
        return self

    def event(self, **members):
        self.wfile.write(f"data: {json.dumps({'jsonrpc': '2.0', **members})}\r\n\r\n".encode())


class OddServers(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.played = http.server.ThreadingHTTPServer(("127.0.0.1", 0), ScriptedServer)
        cls.played.requests, cls.played.notes = queue.Queue(), []
        ScriptedServer.log_message = lambda *_: None
        threading.Thread(target=cls.played.serve_forever, daemon=True).start()
        cls.addClassCleanup(cls.played.server_close)
        cls.addClassCleanup(cls.played.shutdown)
        cls.secret = cluster.dir / "odd.secret"
        cls.secret.touch(0o600)
        cls.secret.write_text("first")
        cls.gateway = cls.enterClassContext(
            Gateway(
                cluster,
                "odd",
                f"http://127.0.0.1:{cls.played.server_port}/",
                more=f"{NO_REQUESTS}[server]\nsecret-file = {cls.secret}\nsecret-header = X-Api-Key\n",
            )
        )

    def setUp(self):
        self.grant, token = self.gateway.token()
        self.raw = Raw(self.gateway, token)

    def send(self, message, headers=None):
        connection = self.raw.begin(message, headers)
        request = self.played.requests.get(timeout=WAIT_TIMEOUT_S)
        self.addCleanup(request.over.set)
        return connection, request

    def begin_session(self, **result):
        connection, request = self.send(self.raw.message("initialize", **INITIALIZE))
        request.answer("Mcp-Session-Id: theirs\r\n", result={"protocolVersion": "2025-06-18", **result})
        greeting = Raw.finish(connection)
        self.raw.headers["Mcp-Session-Id"] = greeting.getheader("Mcp-Session-Id")
        return greeting

    def verdicts(self, outcome):
        return self.gateway.metric(f'lapse_mcp_calls_total{{outcome="{outcome}"}}')

    def test_a_late_result_is_dropped_and_shows_that_the_call_has_ended(self):
        def in_time():
            self.setUp()
            connection, request = self.send(call_of(self.raw, "echo"))

            def answer_late():
                request.events().rfile.read()  # Waits until the gateway has closed its side of the connection.
                request.event(method="notifications/message", params={"data": "late secret"})
                request.event(id=request.message["id"], result={"content": [{"type": "text", "text": "late secret"}]})

            late = threading.Thread(target=answer_late)
            late.start()
            code = revoke(self.grant, code=None).returncode
            late.join()
            self.assertNotIn("late secret", Raw.finish(connection).text)
            return code == 0

        # The gateway waits only half a second for the result, which a busy machine may exceed.
        self.assertTrue(any(in_time() for _ in range(5)))

    def test_G11_revocations_do_not_wait_for_a_slow_call_whose_late_result_resolves_its_exposure(self):
        """The server responds only after both revocations have returned. A gateway that waits for the response until it
        gives up can no longer use it."""

        def is_resolved():
            self.setUp()
            connection, request = self.send(call_of(self.raw, "echo"))
            idle_grant, n_completed = self.gateway.token()[0], self.verdicts("completed")
            before = {each.id for each in cluster.exposures("mcp-odd")}
            self.assertRegex(revoke(self.grant, code=7).stdout, "echo.* cancellation requested")
            revoke(idle_grant, code=0)
            with contextlib.suppress(OSError):
                request.answer(result={"content": [{"type": "text", "text": "late secret"}]})
            self.assertNotIn("late secret", Raw.finish(connection).text)
            eventually("the call has finished", lambda: self.gateway.metric("lapse_mcp_calls") == 0)
            return self.verdicts("completed") > n_completed and eventually(
                "the exposure is resolved", lambda: {each.id for each in cluster.exposures("mcp-odd")} <= before
            )

        # The gateway gives up after five seconds, which a busy machine may exceed.
        self.assertTrue(any(is_resolved() for _ in range(3)))

    def test_an_error_after_a_cancellation_proves_nothing(self):
        connection, request = self.send(call_of(self.raw, "echo"))
        late = threading.Thread(
            target=lambda: (request.rfile.read(), request.answer(error={"code": 0, "message": "Request cancelled"}))
        )
        late.start()
        revoke(self.grant, code=7)
        late.join()
        self.assertIn("REVOKED", Raw.finish(connection).text)

    def test_G5_an_error_ends_a_call_only_if_its_code_or_its_http_status_rejects_the_request(self):
        for status, error, is_stream, code in (
            (200, -32001, False, 7),
            (200, -32603, True, 7),
            (200, -32602, False, 0),
            (400, -32000, False, 0),
        ):
            with self.subTest(status=status, error=error):
                self.setUp()
                connection, request = self.send(call_of(self.raw, "echo"))
                response = {"id": request.message["id"], "error": {"code": error, "message": "failed"}}
                if is_stream:
                    request.events().event(**response)
                else:
                    request.say(status, json.dumps({"jsonrpc": "2.0"} | response))
                request.over.set()
                self.assertEqual(Raw.finish(connection).error, response["error"])
                revoke(self.grant, code)

    def test_a_call_whose_second_round_is_rejected_is_recorded_as_completed(self):
        message = self.raw.message("tools/call", name="ask", arguments={}, _meta=META)
        headers = {"MCP-Protocol-Version": NEW, "Mcp-Method": "tools/call", "Mcp-Name": "ask"}
        before = self.verdicts("not_sent")
        connection, request = self.send(message, headers)
        request.answer(result={"resultType": "input_required"})
        Raw.finish(connection)
        connection, request = self.send(message, headers)
        request.say(429)
        request.over.set()
        self.assertIn("may have had an effect", text_of(Raw.finish(connection).result))
        revoke(self.grant, code=0)
        self.assertEqual(self.verdicts("not_sent"), before)

    def test_G8_large_results_get_only_a_share_of_the_loop_and_do_not_delay_a_revocation(self):
        """The results of one user's 150 calls arrive while the gateway is frozen."""
        large = {"a": [0.5] * 40_000}
        for is_stream in False, True:
            with self.subTest(is_stream=is_stream), contextlib.ExitStack() as stack:
                grant, token = self.gateway.token(subject="user:dev2", user="dev2")
                self.raw = Raw(self.gateway, token)
                flood = dict(self.send(call_of(self.raw, "large")) for _ in range(150))
                self.setUp()
                with contextlib.ExitStack() as frozen:
                    self.gateway.process.send_signal(signal.SIGSTOP)
                    frozen.callback(self.gateway.process.send_signal, signal.SIGCONT)
                    for connection, request in flood.items():
                        stack.callback(connection.close)
                        request.connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)
                        if is_stream:
                            request.events().event(method="notifications/message", params=large)
                            request.event(id=request.message["id"], result={})
                            request.over.set()
                        else:
                            request.answer(result=large)
                self.assertTrue(responded(flood, WAIT_TIMEOUT_S))
                connection, request = self.send(call_of(self.raw, "echo"))
                request.answer(result={})
                self.assertEqual(Raw.finish(connection).result, {})
                revoke(self.grant, code=0)
                waiting = set(flood) - set(responded(flood))
                self.assertTrue(waiting, "the other user's call and revocation have waited for all results")
                messages = Raw.finish(responded(waiting, WAIT_TIMEOUT_S)[0]).messages
                self.assertEqual(
                    [each.get("params", each.get("result")) for each in messages], [large, {}] if is_stream else [large]
                )
                # The remaining results are not parsed, so they prove nothing. The stream may have been the last one.
                cluster.lapse("operator", "revoke", grant, "--reason", "enough", code=None if is_stream else 7)

    def test_G8_a_result_with_too_many_values_is_not_parsed(self):
        for is_stream in False, True:
            connection, request = self.send(call_of(self.raw, "large"))
            if is_stream:
                request.events().event(id=request.message["id"], result={"a": [0] * 500_000})
            else:
                request.answer(result={"a": [0] * 500_000})
            self.assertIn("500000 values", text_of(Raw.finish(connection).result))

    def test_G5_a_proxy_that_reports_the_hang_up_does_not_show_that_the_call_was_never_made(self):
        for status in 499, 400:
            self.setUp()
            connection, request = self.send(call_of(self.raw, "echo"))
            late = threading.Thread(target=lambda: (request.rfile.read(), request.say(status), request.over.set()))
            late.start()
            revoke(self.grant, code=7)
            late.join()
            connection.close()

    def test_a_cancellation_that_may_have_overtaken_its_call_is_sent_again(self):
        self.begin_session()
        connection, request = self.send(call_of(self.raw, "echo"))
        self.assertEqual(
            (request.headers["Mcp-Session-Id"], request.headers["MCP-Protocol-Version"]), ("theirs", "2025-06-18")
        )
        revoke(self.grant, code=7)
        eventually(
            "the cancellation has arrived twice",
            lambda: [note.get("params", {}).get("requestId") for note in self.played.notes].count(request.message["id"])
            == 2,
        )
        connection.close()

    def test_elicitation_response_passes_only_while_its_call_is_allowed(self):
        self.begin_session()
        connection, request = self.send(call := call_of(self.raw, "ask"))
        request.events().event(id="first", method="elicitation/create", params={})
        request.event(id="second", method="elicitation/create", params={})
        response = connection.getresponse()
        first, second = (
            json.loads(b"".join(iter(response.readline, b"\n")).split(b"data: ")[1])["id"] for _ in range(2)
        )
        self.raw.post({"jsonrpc": "2.0", "id": first, "result": {}})
        eventually(
            "the first response has reached the server",
            lambda: any(note.get("id") == "first" for note in self.played.notes),
        )
        self.raw.post({"jsonrpc": "2.0", "method": "notifications/cancelled", "params": {"requestId": call["id"]}})
        self.raw.post({"jsonrpc": "2.0", "id": second, "result": {}})
        self.raw.post({"jsonrpc": "2.0", "method": "notifications/initialized"})
        eventually(
            "the later notification has reached the server",
            lambda: any("initialized" in note.get("method", "") for note in self.played.notes),
        )
        self.assertFalse(any(note.get("id") == "second" for note in self.played.notes))
        connection.close()

    def test_an_empty_session_id_does_not_reach_the_calls_of_other_clients(self):
        connection, request = self.send(call := call_of(self.raw, "echo"))
        self.raw.post(
            {"jsonrpc": "2.0", "method": "notifications/cancelled", "params": {"requestId": call["id"]}},
            {"Mcp-Session-Id": ""},
        )
        request.answer(result={})
        self.assertEqual(Raw.finish(connection).result, {})

    def test_an_agent_cannot_name_the_roots_of_a_server(self):
        connection, request = self.send(
            self.raw.message("initialize", **INITIALIZE | {"capabilities": {"roots": {}, "sampling": {}}})
        )
        self.assertEqual(request.message["params"]["capabilities"], {"sampling": {}})
        connection.close()
        connection, request = self.send(call_of(self.raw, "echo"))
        request.events().event(id="roots", method="roots/list")
        request.event(id=request.message["id"], result={})
        self.assertEqual(len(Raw.finish(connection).messages), 1)
        eventually(
            "the server receives an error",
            lambda: any(note.get("id") == "roots" and "error" in note for note in self.played.notes),
        )

    def test_server_receives_the_initialized_notification_once(self):
        """Each notification uses a connection, and does not count against any limit on calls."""
        self.begin_session()
        before = len(self.played.notes)
        for _ in range(5):
            self.assertEqual(self.raw.post({"jsonrpc": "2.0", "method": "notifications/initialized"}).status, 202)
        self.send(self.raw.message("ping"))[0].close()  # A request is forwarded only after the pending notifications.
        self.assertEqual(
            [note.get("method") for note in self.played.notes[before:]].count("notifications/initialized"), 1
        )

    def test_server_request_with_an_invalid_id_is_dropped(self):
        """The response would repeat the ID, and a long list of numbers can outgrow any buffer when it is serialized
        again."""
        connection, request = self.send(call_of(self.raw, "echo"))
        request.events().event(id=[0.1], method="elicitation/create")
        request.event(id=request.message["id"], result={})
        self.assertEqual(len(Raw.finish(connection).messages), 1)

    def test_unfinished_responses_count_against_their_agent(self):
        calls = [self.send(call_of(self.raw, "large")) for _ in range(5)]
        for connection, request in calls:
            self.addCleanup(connection.close)
            with contextlib.suppress(ConnectionError):
                request.say(200, " " * 14_000_000)
        eventually(
            "one response is aborted",
            lambda: b"too many large responses"
            in b"".join(
                each.recv(4096) for each in select.select([connection.sock for connection, _ in calls], [], [], 0)[0]
            ),
        )

    def test_server_failure_ends_a_call_with_a_response_and_a_correct_verdict(self):
        for status, headers, output, outcome in (
            (401, "", "secret-file", "not_sent"),
            (307, "Location: /else\r\n", "HTTP 307", "not_sent"),
            (504, "", "HTTP 504", "cancel_requested"),
            (408, "", "may have had an effect", "cancel_requested"),
            (303, "Location: /done\r\n", "may have had an effect", "cancel_requested"),
            (200, "Content-Type: text/event-stream\r\n", "may have had an effect", "cancel_requested"),
        ):
            before = self.verdicts(outcome)
            connection, request = self.send(call_of(self.raw, "echo"))
            request.say(status, "the key first is wrong", headers)
            request.over.set()
            text = text_of(Raw.finish(connection).result)
            self.assertIn(output, text)
            self.assertNotIn("first", text)
            eventually(f"the call is counted as {outcome}", lambda: self.verdicts(outcome) == before + 1)
        self.assertTrue(self.played.requests.empty())

    def test_a_call_is_never_sent_twice(self):
        connection, request = self.send(self.raw.message("ping"))
        body = json.dumps({"jsonrpc": "2.0", "id": request.message["id"], "result": {}})
        request.wfile.write(f"HTTP/1.1 200 OK\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        request.close_connection = False
        request.over.set()
        Raw.finish(connection)
        connection, request = self.send(call_of(self.raw, "drop_db"))  # This request reuses the idle connection.
        request.close_connection = True
        request.over.set()
        self.assertIn("may have had an effect", text_of(Raw.finish(connection).result))
        self.assertTrue(self.played.requests.empty())

    def test_unsupported_capabilities_are_not_offered_and_a_forgotten_session_ends(self):
        greeting = self.begin_session(capabilities={"tasks": {}, "tools": {}, "resources": {"subscribe": True}})
        self.assertEqual(greeting.result["capabilities"], {"tools": {}, "resources": {}})
        connection, request = self.send(call_of(self.raw, "echo"))
        request.say(404)
        request.over.set()
        self.assertIn("was not made", text_of(Raw.finish(connection).result))
        self.assertEqual(self.raw.request("ping").status, 404)
        self.assertIn("Upgrade Lapse", self.begin_session(protocolVersion="2031-01-01").error["message"])

    def test_subscription_delivers_only_list_changes(self):
        key = "io.modelcontextprotocol/subscriptionId"
        listen = self.raw.message(
            "subscriptions/listen",
            _meta=META,
            notifications={"toolsListChanged": True, "resourceSubscriptions": ["test://plans"]},
        ) | {"id": "mine"}
        connection, request = self.send(listen, {"MCP-Protocol-Version": NEW, "Mcp-Method": "subscriptions/listen"})
        self.assertEqual(request.message["params"]["notifications"], {"toolsListChanged": True})
        request.events()
        for method in "notifications/resources/updated", "notifications/message", "notifications/tools/list_changed":
            request.event(method=method, params={"_meta": {key: request.message["id"]}})
        response = connection.getresponse()
        revoke(self.grant, code=0)
        reported, end = (
            json.loads(line[6:]) for line in response.read().decode().splitlines() if line.startswith("data: ")
        )
        self.assertEqual(
            (reported["method"], reported["params"]["_meta"][key], end["id"]),
            ("notifications/tools/list_changed", "mine", "mine"),
        )
        connection.close()

    def test_retry_for_a_missing_header_costs_no_second_use(self):
        grant, token = self.gateway.token(max_uses=5)
        self.raw = Raw(self.gateway, token)
        for table, given, uses in ("a", None, 1), ("b", "b", 2), ("a", "a", 2), ("a", "a", 3):
            connection, request = self.send(
                self.raw.message(
                    "tools/call", name="query", arguments={"table": table}, _meta=META | {"lapse/reason": "mine"}
                ),
                {
                    "MCP-Protocol-Version": NEW,
                    "Mcp-Method": "tools/call",
                    "Mcp-Name": "query",
                    "Mcp-Param-Table": given,
                },
            )
            self.assertEqual((request.headers["Mcp-Param-Table"], request.message["params"]["_meta"]), (given, META))
            request.answer(
                **{"result": {"content": []}}
                if given
                else {"error": {"code": -32020, "message": "a header is missing"}}
            )
            self.assertEqual(Raw.finish(connection).status, 200 if given else 400)
            self.assertEqual(cluster.grants("dev1", "Get", grant_id=grant).grant.uses, uses)

    def test_sighup_reads_the_secret_again(self):
        self.secret.write_text("first second")
        self.gateway.process.send_signal(signal.SIGHUP)
        eventually("the gateway has reloaded its configuration", lambda: "configuration reloaded" in self.gateway.log())
        connection, request = self.send(self.raw.message("ping"))
        self.assertEqual((request.headers["X-Api-Key"], request.headers["Authorization"]), ("first second", None))
        connection.close()


class ServersWithTls(unittest.TestCase):
    def test_server_certificate_is_verified_and_an_unsent_call_is_withheld(self):
        with socket.create_server(("127.0.0.1", 0)) as port, Gateway(
            cluster,
            "far",
            f"https://127.0.0.1:{port.getsockname()[1]}/",
            more=f"{NO_REQUESTS}[server]\nca-file = {cluster.pki.files('dev1')[2]}\n",
        ) as gateway:
            port.settimeout(WAIT_TIMEOUT_S)
            grant, token = gateway.token()
            raw = Raw(gateway, token)

            def accept_call():
                """Closes the connections of the gateway's probes. Only a call offers just HTTP/1.1 in ALPN."""
                while True:
                    connection = port.accept()[0]
                    with contextlib.suppress(ConnectionError):
                        if b"\x00\x09\x08http/1.1" in connection.recv(4096, socket.MSG_PEEK):
                            return connection
                    connection.close()

            def received_by_server(shown, before_the_handshake=lambda: None):
                call, context = raw.begin(call_of(raw, "drop_db")), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
                context.load_cert_chain(*cluster.pki.files(shown)[:2])
                arrived = b""
                with accept_call() as connection, contextlib.suppress(OSError):
                    before_the_handshake()
                    with context.wrap_socket(connection, server_side=True) as secured:
                        while b"drop_db" not in arrived and (more := secured.recv(4096)):
                            arrived += more
                return b"drop_db" in arrived, text_of(Raw.finish(call).result)

            self.assertTrue(received_by_server("node1")[0])
            grant, token = gateway.token()
            raw = Raw(gateway, token)
            arrived, output = received_by_server("dev1")  # This certificate has no host name.
            self.assertEqual((arrived, "was not made" in output), (False, True))
            self.assertFalse(received_by_server("node1", lambda: revoke(grant, code=0))[0])


class Usage(unittest.TestCase):
    def test_invalid_usage_is_explained(self):
        certificate, key, ca = cluster.pki.files("proxy1")
        reach = ["--endpoints", cluster.nodes[0].endpoint, "--cert", certificate, "--key", key, "--ca", ca]
        good = [*reach, "--name", "x", "--to", "http://127.0.0.1:1/"]
        open_secret = cluster.dir / "open.secret"
        open_secret.write_text("x")
        open_secret.chmod(0o644)
        for flags, code, output in (
            (["--endpoints", ""], 64, "--endpoints"),
            ([*reach, "--to", "http://x/"], 64, "--name"),
            ([*reach, "--name", "x"], 64, "--to or server.url"),
            ([*reach, "--name", "a/b"], 64, "letters, digits"),
            ([*reach, "--to", "http://u:p@x/"], 64, "without a user"),
            ([*good, "--listen", "http://0.0.0.0:1"], 64, "unencrypted"),
            ([*good, "--listen", "127.0.0.1:1"], 64, "https://ADDRESS:PORT"),
            ([*good, "--secret-file", open_secret], 5, "server.secret-file"),
            ([*good, "--secret-file", cluster.dir / "late-secret"], 4, "server.secret-file"),
            ([*good, "--listen", f"http://127.0.0.1:{gateways['old'].port}"], 4, str(gateways["old"].port)),
        ):
            self.assertIn(output, cluster.output("proxy1", "mcp", *flags, code=code))

    def test_flags_alone_start_a_gateway_and_it_listens_on_a_socket(self):
        path = cluster.dir / "mcp.sock"
        token = cluster.lapse(
            "dev1", "token", cluster.request_active(resource="mcp/flags/echo", actions=["call"]).id
        ).stdout.strip()
        with subprocess.Popen(
            [LAPSE, "mcp", "--to", server.url("new"), "--name", "flags", "--listen", f"unix:{path}"],
            env=cluster.environment("proxy1"),
            stderr=subprocess.DEVNULL,
        ) as process:
            try:
                body = json.dumps(
                    {
                        "jsonrpc": "2.0",
                        "id": 1,
                        "method": "tools/call",
                        "params": {"name": "echo", "arguments": {"tag": "by flags"}},
                    }
                )
                eventually(
                    "the gateway responds",
                    lambda: "by flags"
                    in run(
                        "curl",
                        "-s",
                        "--unix-socket",
                        path,
                        "--oauth2-bearer",
                        token,
                        "--json",
                        body,
                        "http://localhost/mcp",
                        check=False,
                    ).stdout,
                    0.1,
                )
            finally:
                process.terminate()
        self.assertEqual((process.returncode, path.exists()), (0, False))

    def test_unreachable_server_counts_as_not_called(self):
        with Gateway(cluster, "absent", f"http://127.0.0.1:{free_ports(1)[0]}/", more=NO_REQUESTS) as gateway:
            grant, token = gateway.token()
            raw = Raw(gateway, token)
            self.assertIn("was not made", text_of(raw.post(call_of(raw, "echo")).result))
            revoke(grant, code=0)
