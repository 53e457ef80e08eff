"""Tests that every kind of enforcement point records usage: the agent behind a real nginx, checks that nodes serve, and
points that misuse the protocol.

Reviews report "never" only when that is certain. The tests of the integrations cover usage in their own files."""

import contextlib
import json
import signal
import socket
import ssl

import pytest

from tests.e2e.records.use_case import UseCase
from tests.support.harness import eventually, grpc, messages
from tests.support.point import Point
from tests.support.proxies import fetch, user

pytestmark = pytest.mark.no_sanitizer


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


class Use(UseCase):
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
        self.assertRegex(
            self.cluster.lapse("dev1", "evidence", revoked, code=None).stdout,
            r"(?s)The evidence is.*Unrecorded uses: 7 uses were only counted.*Requester.*7 times at web, from",
        )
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
