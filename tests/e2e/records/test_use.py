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

    def gaps(self, grant, reader="auditor", *flags):
        """Returns whether the evidence is complete, and the points and causes of its gaps."""
        done = self.cluster.lapse(reader, "evidence", grant, "--format", "json", *flags, code=None)
        document = json.loads(done.stdout)
        self.assertTrue(document["complete"] or done.returncode != 0)
        return document["complete"], [(gap["point"], gap["cause"]) for gap in document["gaps"]]

    def report(self, *flags):
        return self.cluster.lapse("auditor", "report", *flags, code=None).stdout

    def reported_gaps(self, grant):
        incomplete = json.loads(self.report("--format", "json"))["evidence"]["incomplete"]
        return [(gap["point"], gap["cause"]) for row in incomplete if row["grant"] == grant for gap in row["gaps"]]

    def revoke(self, grant):
        self.cluster.grants("operator", "Revoke", grant_id=grant, reason="enough", wait=1)

    def test_G9_evidence_names_a_crashed_point_but_not_one_that_was_restarted(self):
        agent, restarted, elsewhere = self.agent("crash"), self.grant("crash/a"), self.grant("old/elsewhere")
        self.visit(agent, "/a", 3)
        agent.stop()
        agent.start()
        self.visit(agent, "/a", 3)
        self.revoke(restarted)
        agent.stop()
        agent.start()
        crashed = self.grant("crash/b")
        self.visit(agent, "/b", 3)
        agent.stop(signal.SIGKILL)
        agent.start()
        self.visit(agent, "/b", 1)
        later = self.grant("crash/later")  # The crashed instance is still registered, but cannot have admitted it.
        self.visit(agent, "/later", 1)
        for grant in crashed, elsewhere, later:
            self.revoke(grant)
        lost = [("crash", "POINT_LOST")]
        eventually("the point's lease has expired", lambda: self.gaps(crashed) == (False, lost), pause_s=0.2)
        export, keys = self.dir / "crash.jsonl", self.dir / "crash.keys"
        keys.write_text(self.cluster.output("auditor", "audit", "keys"))
        export.write_text(self.cluster.output("auditor", "audit", "export"))
        for reader in ["auditor"], ["dev1"], ["auditor", "--export", export, "--keys", keys]:
            self.assertEqual(self.gaps(crashed, *reader), (False, lost), reader)
            self.assertEqual([self.gaps(grant, *reader) for grant in (restarted, elsewhere)], [(True, [])] * 2, reader)
            self.assertEqual(self.gaps(later, *reader)[1], [], reader)
        self.assertEqual([self.reported_gaps(crashed), self.reported_gaps(later)], [lost, []])
        self.assertRegex(
            self.report() + self.cluster.lapse("dev1", "evidence", crashed, code=None).stdout,
            r"(?s)crash crashed or lost its lease.*The evidence is not complete.*crash crashed or lost its lease",
        )
        summaries = self.cluster.stub("dev1", "Audit").Evidence(messages("audit").EvidenceRequest(grant_id=crashed))
        (summary,) = [each.lost_point for each in summaries if each.HasField("lost_point")]
        self.assertEqual((list(summary.scope), summary.principal), (["crash/b"], ""), "the user sees no other resource")

    def test_G9_a_crashed_node_has_recorded_the_first_use_and_leaves_a_gap_in_the_count(self):
        used, continued, unused = (self.grant(f"node/{name}") for name in ("used", "continued", "unused"))
        node = self.cluster.followers()[0]
        self.assertTrue(self.check_as_enforcer(node, "node/continued"))
        self.assertTrue(self.check_as_enforcer(node, "node/used"))
        node.kill()
        node.start()
        self.cluster.wait_ready()
        self.cluster.renew("proxy1", node)
        self.assertTrue(self.check_as_enforcer(node, "node/continued"))
        for grant in used, continued, unused:
            self.revoke(grant)
        lost = [(f"node {node.id}", "NODE_LOST")]
        self.assertEqual([self.gaps(continued), self.gaps(continued, "dev1")], [(False, lost)] * 2)
        self.assertEqual([self.reported_gaps(used), self.gaps(unused)], [lost, (True, [])])
        self.assertEqual([self.times_used(used), self.times_used(continued)], [1, 2])
        eventually("only the unused grant is listed", lambda: self.verdicts("node/u") == [("NEVER_USED", unused)])

    def test_a_node_that_stops_without_a_quorum_records_its_uses_after_its_restart(self):
        grant, (*others, last) = self.grant("node/saved"), self.cluster.nodes
        for _ in range(3):
            self.assertTrue(self.check_as_enforcer(last, "node/saved"))
        for node in *others, last:
            node.kill(signal.SIGTERM)
        for node in self.cluster.nodes:
            node.launch()
        self.cluster.wait_ready()
        for name in "proxy1", "operator", "auditor", "dev1", "oncall":
            for node in self.cluster.nodes:
                self.cluster.renew(name, node)
        self.revoke(grant)
        self.assertEqual((self.gaps(grant), self.times_used(grant)), ((True, []), 3))

    def test_a_review_states_when_a_result_that_awaits_a_report_is_final(self):
        with Point(self.cluster, "idle", scope=["batch/idle/*"]):
            grant = self.grant("batch/idle/x")
            self.revoke(grant)
            (finding,) = [found for found in self.review("batch/idle/") if found.get("grant") == grant]
        ended_ms = self.cluster.grants("auditor", "Get", grant_id=grant).grant.ended_ms
        self.assertRegex(finding["detail"], "idle has not sent its first usage report yet; the result is final by 2")
        self.assertIn(finding["final_ms"] - ended_ms, range(300_000, 330_000))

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
        self.revoke(grant)
        self.assertEqual(self.gaps(grant), (True, []))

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
