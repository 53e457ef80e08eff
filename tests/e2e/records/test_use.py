"""Tests that every kind of enforcement point records usage: the agent behind a real nginx, checks that nodes serve, and
points that misuse the protocol.

Reviews, reports and campaigns list unused access first, and report "never" only when that is certain. The tests of PAM,
the proxy and the provisioner cover usage in their own files."""

import concurrent.futures
import contextlib
import json
import shlex
import signal
import socket
import ssl
import unittest

import pytest

from tests.support import documents
from tests.integrations.console.console import Console
from tests.support.harness import LAPSE, LONG_LEASES, Cluster, eventually, free_ports, grpc, messages, principal
from tests.support.point import Point
from tests.support.proxies import Application, Process, fetch, shipped, user, write_nginx

pytestmark = pytest.mark.no_sanitizer

AGENT = """
[cluster]
endpoints = {endpoints}
certificate = {certificate}
key = {key}
ca-file = {authorities}
[point]
id = {id}
scope = {id}/*
lease-ms = 5000
[http]
listen = 127.0.0.1:{port}
proxy = nginx
[local]
listen = unix:{dir}/{id}.sock
state = {dir}/{id}.sessions
[map tokens]
match.path = /api/*
token = ${{header:Authorization}}
resource = {id}/api
action = read
[map all]
subject = user:${{header:X-Forwarded-User}}
resource = {id}/${{path}}
action = read
"""
POLICY = """\
policy: all
rules:
  - name: shop
    requesters: ["*"]
    subjects: ["*"]
    resources: ["shop/*"]
    eligibility: required
  - name: others
    requesters: ["*"]
    subjects: ["*"]
    resources: ["web/*", "killed/*", "node/*", "batch/*", "old/*", "family/*", "login/*"]
    delegation: {depth: 1}
"""


class Reporter(Point):
    """An enforcement point that keeps the responses to its usage batches."""

    def __init__(self, *args, **kwargs):
        self.results = []
        super().__init__(*args, **kwargs)

    def take(self, message):
        if message.write_result.request_id.startswith("batch "):
            self.results.append(message.write_result)
        super().take(message)

    def report(self, sequence, grant, count):
        """Sends a batch and returns the status code of the response."""
        self.results.clear()
        self.send(use_batch=messages("objects").UseBatch(sequence=sequence, uses=[{"grant_id": grant, "count": count}]))
        return eventually("the batch has a response", lambda: self.results)[0].code


class Use(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(settings=LONG_LEASES))
        cls.dir = cls.cluster.dir
        cls.dir.chmod(0o755)
        (cls.dir / "users").write_text("dev1:{PLAIN}pw\ndev2:{PLAIN}pw\n")
        (cls.dir / "users").chmod(0o644)
        (cls.dir / "policy.yaml").write_text(POLICY)
        cls.cluster.lapse("operator", "policy", "apply", cls.dir / "policy.yaml")
        cls.application = Application()
        cls.addClassCleanup(cls.application.shutdown)

    def agent(self, name):
        """Starts an agent that guards NAME/*, behind nginx. The agent listens on `port`, and nginx on `site`."""
        port, site_port = free_ports(2)
        certificate, key, ca = self.cluster.pki.files("proxy1")
        config = self.dir / f"{name}.conf"
        config.write_text(
            AGENT.format(
                endpoints=",".join(node.endpoint for node in self.cluster.nodes),
                certificate=certificate,
                key=key,
                authorities=ca,
                id=name,
                port=port,
                dir=self.dir,
            )
        )
        site = shipped(
            "dist/nginx/lapse.conf",
            {
                "unix:/run/lapse-agent/http.sock": f"127.0.0.1:{port}",
                "127.0.0.1:8080": f"127.0.0.1:{site_port}",
                "127.0.0.1:8081": f"127.0.0.1:{self.application.server_port}",
                "/etc/nginx/users": str(self.dir / "users"),
            },
        )
        agent = Process(name, self.dir, LAPSE, "agent", "--config", config).start()
        self.addCleanup(agent.stop)
        nginx = write_nginx(self.dir, site, f"nginx-{name}")
        self.addCleanup(
            Process(nginx.stem, self.dir, "nginx", "-p", self.dir, "-e", self.dir / "nginx-error.log", "-c", nginx)
            .start()
            .stop
        )
        agent.port, agent.site = port, site_port
        eventually(
            "nginx and the agent are ready", lambda: fetch(port, "/readyz")[0] == 200 and fetch(site_port, "/")[0] != 0
        )
        return agent

    def grant(self, resource, **fields):
        return self.cluster.request_active(subject="user:dev1", resource=resource, actions=["read"], **fields).id

    def visit(self, agent, path, n):
        """Makes `n` allowed requests. A request is retried if it is denied because the agent lacks the grant or a
        lease."""

        def once(_):
            eventually("nginx admits dev1", lambda: fetch(agent.site, path, user("dev1"))[0] == 200)

        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(once, range(n)))

    def times_used(self, grant):
        return self.cluster.grants("auditor", "Get", self.cluster.leader(), grant_id=grant).grant.times_used

    def use(self, grant, who="auditor", *flags):
        return json.loads(self.cluster.lapse(who, "evidence", grant, "--format", "json", *flags, code=None).stdout)[
            "use"
        ]

    def documented(self, words, grant=""):
        """Runs the guide's code block that contains `words`, and returns its output."""
        commands = documents.commands(documents.block("docs/guides/lifecycle.md", words))
        return "".join(
            self.cluster.output("auditor", *shlex.split(command.replace("$GRANT", grant))[1:]) for command in commands
        )

    def review(self, below, *flags):
        lines = self.cluster.output("auditor", "review", "--output", "json", *flags).splitlines()
        return [found for found in map(json.loads, lines) if found["what"].startswith(below)]

    def verdicts(self, below, *flags):
        return [
            (found["finding"], found["grant"] or found["eligibility"])
            for found in self.review(below, *flags)
            if "grant" in found
        ]

    def test_n_requests_through_nginx_are_n_uses_also_before_a_revocation_a_new_leader_and_a_stop(self):
        agent = self.agent("web")
        first, revoked, last = self.grant("web/first"), self.grant("web/revoked"), self.grant("web/last")
        self.visit(agent, "/first", 300)
        self.assertEqual(fetch(agent.site, "/first", user("dev2"))[0], 403)
        eventually("the uses are recorded while the grant is active", lambda: self.times_used(first) >= 300)
        # The grant is now heavily used, so each thread of the agent has its own use counter.
        self.visit(agent, "/first", 50)

        self.visit(agent, "/revoked", 7)
        self.cluster.grants("operator", "Revoke", grant_id=revoked, reason="enough", wait=1)
        eventually("the last uses are recorded after the revocation", lambda: self.times_used(revoked) >= 7)

        leader = self.cluster.leader()
        self.visit(agent, "/last", 5)
        leader.kill()
        self.visit(agent, "/last", 5)
        leader.start()
        self.cluster.wait_ready()
        self.visit(agent, "/last", 3)
        agent.stop()

        self.assertEqual([self.times_used(grant) for grant in (first, revoked, last)], [350, 7, 13])
        use = self.use(first)
        self.assertEqual((use["count"], list(use["points"])), (350, ["web"]))
        self.assertLess(use["first_ms"], use["last_ms"])
        self.assertRegex(
            self.documented("USE_RECORDED", first),
            r"(?s)times used +350\n +first use .*\n +last use .*USE_RECORDED.* at web",
        )
        self.assertIn("7 times at web, from", self.cluster.lapse("dev1", "evidence", revoked, code=None).stdout)
        self.assertIn(
            "7 times at web, from", self.cluster.output("auditor", "audit", "who", "web/revoked", "--from", "-1h")
        )
        self.assertIn(
            revoked,
            self.cluster.output(
                "auditor", "audit", "query", "--type", "USE_RECORDED", "--resource", "web/revoked", "--output", "json"
            ),
        )
        self.cluster.assert_one_history()

    def test_review_report_and_campaign_list_unused_access_first(self):
        for name in ("a-used", "b-unasked", "c-unused"):
            self.cluster.lapse(
                "operator",
                "eligibility",
                "put",
                name,
                "--member",
                principal("dev1"),
                "--resource",
                f"shop/{name}",
                "--expires",
                "+90d",
                "--reason",
                "on call",
            )
        self.cluster.lapse(
            "operator",
            "campaign",
            "start",
            "2026-q1",
            "--due",
            "+14d",
            "--resource",
            "shop/*",
            "--reason",
            "each quarter",
        )
        agent = self.agent("shop")
        used, planted = self.grant("shop/a-used"), self.grant("shop/c-unused")
        self.assertIn(
            "shop has not declared that it reports all use",
            self.use(planted)["summary"],
            "the grant may have been used a moment ago",
        )
        expected = [("NEVER_USED", planted), ("NEVER_USED", "c-unused"), ("NEVER_REQUESTED", "b-unasked")]
        eventually(
            "the agent has reported",
            lambda: self.visit(agent, "/a-used", 1) or self.verdicts("shop/") == expected,
            pause_s=0.5,
        )
        self.assertEqual(self.review("shop/")[0]["grant"], planted)
        self.assertIn("NEVER_USED", self.documented("lapse review --since 7d").splitlines()[1])
        self.assertTrue(self.use(planted)["never_used"])
        self.assertFalse(
            self.use(planted, "dev1")["never_used"],
            "usage must be unknown to a caller who cannot see the enforcement points",
        )
        self.assertIn("no use on record", self.cluster.output("auditor", "get", planted))

        text = self.cluster.lapse("auditor", "report", code=None).stdout
        section = text[text.index("Unused access") : text.index("== Exposures")]
        self.assertIn(f"active grant {planted}: never used, up to", section)
        self.assertNotIn(used, section)

        items = [("NEVER_USED", "c-unused"), ("NEVER_REQUESTED", "b-unasked"), ("USED", "a-used")]
        with Console(self.dir, self.cluster.environment("auditor")) as console:
            console.log_in()
            self.assertEqual(
                [
                    (item["finding"], item["eligibility"])
                    for item in console.ask("/console/campaign/2026-q1?format=json").json["items"]
                ],
                items,
            )
            self.assertRegex(console.ask("/console/campaign/2026-q1").body, "(?s)c-unused.*b-unasked.*a-used")
            self.assertIn("<h2>Usage</h2>", console.ask(f"/console/evidence/{used}").body)
        self.cluster.lapse("operator", "eligibility", "certify", "a-used", "--expires", "+90d")
        self.assertNotIn("a-used", self.documented("lapse campaign show 2026-q1"))
        self.assertIn("no open campaign", self.cluster.lapse("auditor", "campaign", "show", "2026", code=None).stderr)

        # After the point has shut down cleanly, the audit log alone proves that the grant was unused.
        self.cluster.grants("dev1", "Complete", grant_id=planted)
        agent.stop()
        export, keys = self.dir / "audit.jsonl", self.dir / "keys.json"

        def is_proven():
            # Adds a later record to the audit log.
            self.cluster.lapse("operator", "cluster", "roles", "set", principal("dev2"), "requester")
            keys.write_text(self.cluster.output("auditor", "audit", "keys"))
            export.write_text(self.cluster.output("auditor", "audit", "export"))
            return self.use(planted, "auditor", "--export", export, "--keys", keys)["summary"] == "never used"

        eventually("an export proves that the grant was unused", is_proven, pause_s=0.5)

    def test_killed_point_makes_usage_unknown_instead_of_never_used(self):
        agent = self.agent("killed")
        self.grant("killed/used")
        unused = self.grant("killed/unused")
        eventually(
            "the grant is reported as never used",
            lambda: self.visit(agent, "/used", 1) or self.verdicts("killed/") == [("NEVER_USED", unused)],
            pause_s=0.5,
        )
        agent.stop(signal.SIGKILL)
        self.cluster.grants("operator", "Revoke", grant_id=unused, reason="enough", wait=1)
        eventually(
            "the missing usage report is noted",
            lambda: "killed stopped without sending its last usage report" in self.use(unused)["summary"],
            pause_s=0.5,
        )
        self.assertEqual(self.verdicts("killed/"), [("NO_USE_ON_RECORD", unused)])

    def test_tokens_authzen_and_counted_grants_are_uses_and_a_recheck_is_not(self):
        agent = self.agent("old")
        by_token, counted = self.grant("old/api"), self.grant("old/counted", max_uses=2)
        token = self.cluster.output("dev1", "token", by_token).strip()
        requested = self.cluster.request_active(subject="user:dev1", resource="old/asked", actions=["read"])
        for _ in range(2):  # A denied check does not count as a use.
            eventually("the agent allows access", lambda: self.evaluate(agent.port, "old/asked"))
        self.assertEqual(
            fetch(
                agent.port,
                "/auth",
                {"X-Original-URI": "/api/x", "X-Original-Method": "GET", "Authorization": f"Bearer {token}"},
            )[0],
            200,
        )
        self.visit(agent, "/counted", 2)
        agent.stop()
        self.assertEqual([self.times_used(grant) for grant in (by_token, requested.id, counted)], [1, 2, 2])

    def test_a_session_under_another_grant_than_its_account_check_is_a_use_of_that_one(self):
        agent = self.agent("login")
        question = {"subject": "user:dev1", "resource": "login/host", "action": "read"}
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as local:

            def ask(**more):
                local.send(json.dumps({**question, **more}).encode())
                return json.loads(local.recv(4096))

            local.connect(str(self.dir / "login.sock"))
            checked = self.grant("login/host")
            eventually("the account check passes", lambda: ask(op="check")["permit"])
            self.cluster.grants("operator", "Revoke", grant_id=checked, reason="enough", wait=1)
            other = self.grant("login/host")
            eventually(
                "the session begins", lambda: ask(op="session_begin", grant=checked, end_processes=False)["permit"]
            )
        agent.stop()
        self.assertEqual([self.times_used(checked), self.times_used(other)], [1, 1])

    def test_a_grant_that_was_passed_on_before_the_period_of_a_review_is_not_called_unused(self):
        parent, planted = self.grant("family/passed"), self.grant("family/planted")
        child = self.grant("family/passed", parent=parent)
        ended_ms = self.cluster.grants("dev1", "Complete", grant_id=child).grant.ended_ms

        def is_long_ago():
            return (
                self.cluster.request_active(subject="user:dev1", resource="old/later", actions=["read"]).activated_ms
                > ended_ms + 1500
            )

        eventually("the child's end lies before the period", is_long_ago, pause_s=0.5)
        self.assertEqual(self.verdicts("family/", "--since", "1s"), [("NEVER_USED", planted)])

    def evaluate(self, port, resource):
        question = {
            "subject": {"type": "user", "id": "dev1"},
            "resource": {"type": "page", "id": resource},
            "action": {"name": "read"},
        }
        return json.loads(
            fetch(port, "/access/v1/evaluation", {"Content-Type": "application/json"}, "POST", json.dumps(question))[2]
        )["decision"]

    def check_as_enforcer(self, node, resource):
        """Sends one Check to the node, without a retry, and returns whether access is allowed."""
        request = messages("grants").CheckRequest(subject="user:dev1", resource=resource, action="read")
        return self.cluster.stub("proxy1", "Grants", node).Check(request, timeout=30).allowed

    def test_node_records_checks_by_enforcement_points_and_not_by_users(self):
        grant, node = self.grant("node/x"), self.cluster.followers()[0]
        for who in ("operator", "auditor", "proxy1", "proxy1"):
            self.assertTrue(
                self.cluster.grants(who, "Check", node, subject="user:dev1", resource="node/x", action="read").allowed
            )
        self.cluster.lapse("auditor", "why", "user:dev1", "node/x", "read", code=None)
        eventually("the first uses are recorded", lambda: self.times_used(grant) > 0)
        self.assertTrue(self.check_as_enforcer(node, "node/x"))
        node.kill(signal.SIGTERM)  # Stops the node before its next usage report is due.
        node.start()
        self.cluster.wait_ready()
        self.assertEqual(
            {point: there["count"] for point, there in self.use(grant)["points"].items()}, {f"node {node.id}": 3}
        )

    def test_stopped_node_records_every_check_that_it_allowed(self):
        grant, node = self.grant("batch/stop"), self.cluster.followers()[0]
        self.assertTrue(
            self.cluster.grants(
                "proxy1", "Check", node, subject="user:dev1", resource="batch/stop", action="read"
            ).allowed
        )
        permitted = 1
        certificate, key, ca = self.cluster.pki.files("dev1")
        tls = ssl.create_default_context(cafile=ca)
        tls.check_hostname = False
        tls.load_cert_chain(certificate, key)
        tls.set_alpn_protocols(["h2"])
        # This idle client delays the node's shutdown.
        with tls.wrap_socket(socket.create_connection((node.host, node.client_port))) as silent:
            silent.send(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0")
            silent.recv(1)
            node.process.send_signal(signal.SIGTERM)
            with contextlib.suppress(grpc.RpcError):  # The call fails once the node has stopped serving.
                while True:
                    permitted += self.check_as_enforcer(node, "batch/stop")
            node.wait_exit()
        node.start()
        self.cluster.wait_ready()
        self.assertIn(
            self.times_used(grant) - permitted, (0, 1), "only the node's last response may have been lost in transit"
        )

    def test_a_batch_counts_once_at_any_node_and_only_in_its_points_scope(self):
        own, foreign = self.grant("batch/own/x"), self.grant("batch/foreign")
        with Reporter(self.cluster, "batch", scope=["batch/own/*"]) as point:
            self.assertEqual(point.report(1, own, 5), 0)
            point.silence()
            point.node, point.to_send, point.registered, point.error, point.pings = (
                self.cluster.nodes[1],
                type(point.to_send)(),
                None,
                None,
                True,
            )
            point.open()
            eventually("the point has registered again", lambda: point.registered)
            self.assertEqual([point.report(1, own, 5), point.report(2, own, 1)], [0, 0])
            self.assertEqual(point.report(3, foreign, 1), grpc.StatusCode.PERMISSION_DENIED.value[0])
        self.assertEqual([self.times_used(own), self.times_used(foreign)], [6, 0])
