"""Tests of the agent: AuthZEN, bearer tokens in the Authorization header, and the detection of a cluster that was
restored from an old backup."""

import base64
import json
import os
import shutil
import signal
import unittest

import pytest

from tests.support.harness import LAPSE, LONG_LEASES, Cluster, eventually, free_ports, principal, spiffe_id
from tests.support.probe import cli
from tests.support.proxies import Process, fetch

pytestmark = pytest.mark.no_sanitizer

CONFIG = """
[cluster]
endpoints = {endpoints}
certificate = {certificate}
key = {key}
ca-file = {authorities}
[point]
id = web1
scope = *
lease-ms = 30000
termination = none
state-directory = {state}
[http]
listen = 127.0.0.1:{port}
proxy = nginx
[metrics]
listen = 127.0.0.1:{metrics}
[map api]
match.path = /api/*
token = ${{header:Authorization}}
resource = db/prod/orders
action = read
[log]
level = debug
"""


class WithAgent(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster(settings=LONG_LEASES, recovery_key=True).__enter__()
        self.addCleanup(self.close)
        self.port, self.metrics = free_ports(2)
        certificate, key, ca = self.cluster.pki.files("proxy1")
        self.state = self.cluster.dir / "agent-state"
        self.config = self.cluster.dir / "agent.conf"
        self.config.write_text(
            CONFIG.format(
                endpoints=",".join(n.endpoint for n in self.cluster.nodes),
                certificate=certificate,
                key=key,
                authorities=ca,
                state=self.state,
                port=self.port,
                metrics=self.metrics,
            )
        )
        self.start_agent()

    def start_agent(self, *flags):
        self.agent = Process("agent", self.cluster.dir, LAPSE, "agent", "--config", self.config, *flags).start()
        return self.agent

    def close(self):
        failure = None if self._outcome.success else AssertionError
        if failure:
            print(self.agent.log()[-3000:], flush=True)
        self.agent.stop()
        self.cluster.__exit__(failure, None, None)

    def wait_ready(self):
        eventually("the agent is ready", lambda: fetch(self.port, "/readyz")[0] == 200)

    @staticmethod
    def question(action="read", **context):
        return {
            "subject": {"type": "user", "id": "dev1"},
            "resource": {"type": "database", "id": "db/prod/orders"},
            "action": {"name": action},
            "context": context,
        }

    def evaluate(self, question):
        status, headers, body = fetch(
            self.port,
            "/access/v1/evaluation",
            {"Content-Type": "application/json", "X-Request-ID": "42"},
            "POST",
            json.dumps(question),
        )
        self.assertEqual((status, headers["X-Request-ID"]), (200, "42"), body)
        return json.loads(body)

    def agent_verdict(self, question):
        response = self.evaluate(question)
        return response["decision"], response["context"]["reason"]

    # --- AuthZEN ------------------------------------------------------------------------------------------------------

    def test_AuthZEN_is_served_by_the_agent_and_not_by_nodes(self):
        self.wait_ready()
        grant = self.cluster.request_active(subject="user:dev1", duration_ms=600_000)
        eventually("the agent allows access", lambda: self.agent_verdict(self.question()) == (True, "ALLOWS"))
        context = self.evaluate(self.question())["context"]
        self.assertEqual((context["grant"], context["subject"]), (grant.id, "user:dev1"))
        self.assertGreater(context["valid_for_ms"], 0)
        self.assertFalse(self.agent_verdict(self.question("drop"))[0])
        done = cli(
            self.cluster, "operator", "lock", "subject", "user:dev1", "--reason", "stolen", "--until", "received"
        )
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual(self.agent_verdict(self.question()), (False, "LOCKED"))
        for type_, body, status in (
            ("application/json", "{", 400),
            ("application/json", "{}", 400),
            ("text/plain", "{}", 415),
            ("application/json", " " * 20000, 413),
        ):
            self.assertEqual(
                fetch(self.port, "/access/v1/evaluation", {"Content-Type": type_}, "POST", body)[0],
                status,
                (type_, body[:20]),
            )
        self.assertEqual(fetch(self.port, "/access/v1/evaluation")[0], 405)
        self.assertEqual(fetch(self.cluster.nodes[0].http_port, "/access/v1/evaluation")[0], 404)

    # --- tokens -------------------------------------------------------------------------------------------------------

    def test_bearer_token_allows_access_until_its_grant_ends_and_is_never_logged(self):
        self.wait_ready()
        grant = self.cluster.request_active(duration_ms=600_000)
        path = self.cluster.dir / "token"
        done = cli(self.cluster, "dev1", "token", grant.id, "--out", path)
        self.assertEqual(done.returncode, 0, done.stderr)
        token = path.read_text().strip()
        ask = lambda text=token: fetch(
            self.port,
            "/auth",
            {"X-Original-URI": "/api/x", "X-Original-Method": "GET", "Authorization": f"Bearer {text}"},
        )
        eventually("the agent has received the token", lambda: ask()[0] == 200)
        self.assertEqual(ask()[1]["X-Lapse-Subject"], principal("dev1"))
        wrong = token[:-1] + ("A" if token[-1] != "A" else "B")
        for text, reason in ((wrong, "UNKNOWN_TOKEN"), ("lps_no", "BAD_TOKEN")):
            status, headers, _ = ask(text)
            self.assertEqual((status, headers["X-Lapse-Reason"]), (401, reason))
            self.assertIn("invalid_token", headers["WWW-Authenticate"])
        by_token = dict(self.question(), subject={"type": "token", "id": token})
        self.assertEqual(self.agent_verdict(by_token), (True, "ALLOWS"))
        self.assertEqual(self.evaluate(by_token)["context"]["subject"], principal("dev1"))
        self.cluster.grants("operator", "Revoke", grant_id=grant.id, reason="over", wait="RECEIVED")
        self.assertEqual((ask()[0], ask()[1]["X-Lapse-Reason"]), (401, "UNKNOWN_TOKEN"))
        logs = "".join(file.read_text(errors="replace") for file in self.cluster.dir.rglob("*.log"))
        self.assertIn("permitted", logs)
        self.assertNotIn(token, logs)

    # --- Restored clusters --------------------------------------------------------------------------------------------

    def kept(self):
        file = self.state / "history.json"
        return json.loads(file.read_text()) if file.exists() else {"revision": "0"}

    def test_rolled_back_cluster_revives_no_revoked_grant_at_a_running_or_restarted_agent(self):
        self.wait_ready()
        first = self.cluster.request_active()
        question = dict(self.question(), subject={"type": "x", "id": spiffe_id("dev1")})
        eventually("the agent allows access", lambda: self.agent_verdict(question) == (True, "ALLOWS"))
        for node in self.cluster.nodes:
            node.pause()  # The node is stopped so that the copy is consistent.
        for node in self.cluster.nodes:
            shutil.copytree(node.dir, self.cluster.dir / f"backup-{node.id}")
            node.resume()
        self.cluster.wait_ready()
        revoked = self.cluster.grants("operator", "Revoke", grant_id=first.id, reason="over", wait="RECEIVED")
        self.assertFalse(self.agent_verdict(question)[0])
        for node in self.cluster.nodes:
            node.kill()
            node.restore_copy(self.cluster.dir / f"backup-{node.id}")
        for node in self.cluster.nodes:
            node.launch()
        self.cluster.wait_ready()
        self.assertTrue(
            self.cluster.grants(
                "operator", "Check", subject=principal("dev1"), resource=first.resource, action="read"
            ).allowed,
            "the cluster must be back in its old state",
        )
        eventually("the agent detects the rollback", lambda: self.agent_verdict(question) == (False, "FAILED"))
        self.assertRegex(fetch(self.port, "/readyz")[2], "FAILED.*the cluster was rolled back")
        self.assertIn("lapse_guard_history_mismatch 1\n", fetch(self.metrics, "/metrics")[2])
        self.assertGreaterEqual(int(self.kept()["revision"]), revoked.revision)
        self.assertIn(
            bytes.fromhex(self.kept()["recoveryKey"]),
            base64.b64decode((self.cluster.pki.dir / "recovery.pub").read_text().split("-----")[2]),
        )
        self.assertEqual(os.stat(self.state / "history.json").st_mode & 0o777, 0o600)
        self.agent.stop(signal.SIGKILL)
        self.start_agent()
        eventually(
            "the next process also detects the rollback",
            lambda: fetch(self.port, "/readyz")[0] == 503 and self.agent_verdict(question) == (False, "FAILED"),
        )
        self.assertTrue(any(node.metric("lapse_point_invalid_cursors_total") > 0 for node in self.cluster.nodes))
        eventually(
            "the status reports the rollback",
            lambda: "history_lost" in {f.name for f in self.cluster.call("operator", "Cluster", "Status").findings},
        )
        self.assertEqual(self.agent.stop(), 0)
        self.start_agent("--accept-new-history")
        self.wait_ready()
        self.assertEqual(self.agent_verdict(question), (True, "ALLOWS"))
        self.assertEqual(len(list(self.state.glob("history.json.before-*"))), 1)
