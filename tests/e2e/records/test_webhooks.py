"""Tests webhooks with real processes.

Every event is signed and is delivered in order at least once, with retries, even after the leader crashes. A hanging
receiver delays no other receiver. CAEP receivers get signed Security Event Tokens. Slack and Teams get messages in
their published formats (chats/), with one message for a whole backlog."""

import base64
import hashlib
import hmac
import json
import pathlib
import signal
import statistics
import subprocess
import time
import unittest

import jsonschema
import pytest

from tests.support.harness import LAPSED, Cluster, eventually, principal
from tests.support.webhook_receiver import Receiver

pytestmark = pytest.mark.slow

WEBHOOKS_MAX = 64
SECRET = "0123456789abcdef0123456789abcdef"
ENDED = "https://schemas.openid.net/secevent/caep/event-type/session-revoked"


def base64url(text):
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))


class Webhooks(unittest.TestCase):
    def setUp(self):
        self.receiver = Receiver()
        self.addCleanup(self.receiver.close)

    def cluster(self, settings):
        """Starts three nodes with these webhook settings."""
        cluster = Cluster()
        secret, file, key = cluster.dir / "secret", cluster.dir / "webhooks.conf", cluster.dir / "caep.pem"
        secret.write_text(f"whsec_{base64.b64encode(SECRET.encode()).decode()}\n")
        subprocess.run(["openssl", "genpkey", "-algorithm", "ed25519", "-out", key], check=True, capture_output=True)
        for private in (secret, key):
            private.chmod(0o600)
        file.write_text(settings.format(url=self.receiver.url, secret=secret, key=key))
        cluster.settings["webhooks-file"] = str(file)
        cluster.__enter__()
        self.addCleanup(cluster.__exit__, None, None, None)
        eventually(
            "the webhooks are loaded", lambda: cluster.leader().metric("lapse_webhooks") == settings.count("url =")
        )
        return cluster

    def seen(self, kind, grant, path="/chat"):
        return [
            e for e in self.receiver.events(path) if e["type"] == f"lapse.v1.{kind}" and e.get("subject") == grant.id
        ]

    def counted(self, cluster, what):
        """Returns the counter's sum over all nodes. The leader may change on a busy machine, and the next leader counts
        from 0."""
        return sum(node.metric(f"lapse_webhook_{what}_total") for node in cluster.nodes)

    def end(self, cluster, grant, node=None):
        cluster.grants("operator", "Revoke", node, grant_id=grant.id, reason="laptop lost")

    def test_a_new_webhook_replaces_the_position_of_a_removed_one(self):
        def configuration(names):
            return "".join(f"[{name}]\nurl = {{url}}/{name}\nevents = REVOKED\n" for name in names)

        def revoke_and_await(names):
            grant = cluster.request_active()
            self.end(cluster, grant)
            eventually(
                "all webhooks receive the event", lambda: all(self.seen("REVOKED", grant, f"/{n}") for n in names)
            )

        names = [f"hook{i}" for i in range(WEBHOOKS_MAX)]
        cluster = self.cluster(configuration(names))
        revoke_and_await(names)
        names = [*names[:-3], "new1", "new2"]
        cluster.dir.joinpath("webhooks.conf").write_text(configuration(names).format(url=self.receiver.url))
        for node in cluster.nodes:
            node.process.send_signal(signal.SIGHUP)
        eventually("the new webhooks are loaded", lambda: cluster.leader().metric("lapse_webhooks") == len(names))
        revoke_and_await(names)
        revoke_and_await(names)  # A webhook stops after its first event if it cannot store its position.

    def test_each_event_is_delivered_in_order_with_details_and_a_signature(self):
        cluster = self.cluster(
            "[chat]\nurl = {url}/chat\nsecret-file = {secret}\nevents = REQUESTED,APPROVED,REVOKED\n"
        )
        grants = [cluster.request_active() for _ in range(5)]
        for grant in grants:
            self.end(cluster, grant)
        eventually("the last revocation is delivered", lambda: self.seen("REVOKED", grants[-1]))
        reported = self.receiver.events()
        revisions = [int(event["data"]["revision"]) for event in reported]
        self.assertEqual(
            revisions, sorted(set(revisions)), "without failures, each event must arrive once and in order"
        )
        self.assertEqual(
            {event["type"] for event in reported}, {f"lapse.v1.{kind}" for kind in ("REQUESTED", "APPROVED", "REVOKED")}
        )
        end = self.seen("REVOKED", grants[0])[0]
        self.assertEqual(
            (end["data"]["grant"]["reason"], end["data"]["grant"]["subject"]), ("laptop lost", grants[0].subject)
        )
        for headers, body in self.receiver.at("/chat"):
            signed = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.".encode() + body
            expected = base64.b64encode(hmac.new(SECRET.encode(), signed, hashlib.sha256).digest()).decode()
            self.assertEqual(headers["webhook-signature"], "v1," + expected)
            self.assertEqual(headers["webhook-id"], json.loads(body)["id"])

        # Reloads a different configuration on the running nodes. Events that were already delivered are not sent again.
        settings = "[chat]\nurl = {url}/chat\nevents = REVOKED\n[tickets]\nurl = {url}/tickets\nevents = REVOKED\n"
        cluster.dir.joinpath("webhooks.conf").write_text(settings.format(url=self.receiver.url))
        for node in cluster.nodes:
            node.process.send_signal(signal.SIGHUP)
        eventually("the new webhook is loaded", lambda: cluster.leader().metric("lapse_webhooks") == 2)
        last = cluster.request_active()
        self.end(cluster, last)
        eventually(
            "both webhooks receive the event",
            lambda: self.seen("REVOKED", last) and self.seen("REVOKED", last, "/tickets"),
        )
        self.assertEqual([len(self.seen("REVOKED", grant)) for grant in grants], [1] * len(grants))
        self.assertEqual(len(self.receiver.at("/tickets")), 1)
        self.assertEqual(
            [node.kill(signal.SIGTERM) for node in cluster.nodes],
            [0, 0, 0],
            "an idle webhook must not block the node's shutdown",
        )

    def test_only_a_rejection_skips_an_event_and_failures_are_findings(self):
        """The path of each webhook is the status that its receiver returns at first."""

        def list_findings():
            findings = cluster.call("operator", "Cluster", "Status", cluster.leader()).findings
            return {(each.name, each.culprit) for each in findings if each.category == "webhook"}

        def list_subjects(status):
            return [event["subject"] for event in self.receiver.events(f"/{status}")]

        rejecting, failing = (400, 413, 422), (401, 403, 404, 410, 500, 503)
        cluster = self.cluster(
            "".join(f"[{status}]\nurl = {{url}}/{status}\nevents = REVOKED\n" for status in rejecting + failing)
        )
        self.receiver.answer = (
            lambda path, attempt: 204 if int(path[1:]) in rejecting and attempt >= 3 else int(path[1:])
        )
        first, second = cluster.request_active(), cluster.request_active()
        self.end(cluster, first)
        self.end(cluster, second)
        skipped = {("webhook_skipped", f"webhook {status}") for status in rejecting}
        expected = skipped | {("webhook_failing", f"webhook {status}") for status in failing}
        eventually("each webhook has its finding", lambda: list_findings() == expected)

        self.receiver.answer = lambda path, attempt: 204
        eventually("all deliveries succeed", lambda: self.counted(cluster, "delivered") == 3 + 2 * len(failing))
        for status in rejecting:
            self.assertEqual(list_subjects(status), [first.id] * 3 + [second.id])
        for status in failing:
            self.assertEqual(list_subjects(status), [first.id] * (len(list_subjects(status)) - 1) + [second.id])
            self.assertEqual(len({event["id"] for event in self.receiver.events(f"/{status}")}), 2)
        self.assertEqual((list_findings(), self.counted(cluster, "dropped")), (skipped, len(rejecting)))
        self.assertEqual(self.counted(cluster, "failed"), len(self.receiver.got) - 6 - 2 * len(failing))

        leader = cluster.leader()
        eventually("another node leads", lambda: self.leader_has_changed(cluster, leader))
        eventually(
            "it reports the skipped events", lambda: list_findings() == {("webhook_skipped", f"node {leader.id}")}
        )

    def test_deliveries_survive_the_leaders_death_at_least_once(self):
        cluster = self.cluster("[chat]\nurl = {url}/chat\nevents = REVOKED\n")
        before = [cluster.request_active() for _ in range(10)]
        for grant in before:
            self.end(cluster, grant)
        eventually("some events are delivered", lambda: len(self.receiver.events()) >= 3)
        dead = cluster.leader()
        dead.kill()
        alive = cluster.alive()[0]
        after = [cluster.request_active(node=alive) for _ in range(5)]
        for grant in after:
            self.end(cluster, grant, node=alive)
        for grant in before + after:
            eventually(f"the revocation of {grant.id} is delivered", lambda grant=grant: self.seen("REVOKED", grant))

    def test_hanging_webhook_delays_no_other_webhook(self):
        self.receiver.answer = lambda path, attempt: None if path == "/hangs" else 200
        cluster = self.cluster(
            "[hangs]\nurl = {url}/hangs\nevents = REVOKED\ntimeout = 60s\n\n[chat]\nurl = {url}/chat\n"
            "events = REVOKED\n"
        )
        grants = [cluster.request_active() for _ in range(3)]
        for grant in grants:
            self.end(cluster, grant)
        for grant in grants:
            eventually("the other webhook receives the event", lambda grant=grant: self.seen("REVOKED", grant))
        eventually("the hanging webhook also receives a request", lambda: self.receiver.at("/hangs"))
        self.assertEqual(len(self.receiver.at("/hangs")), 1)
        leader = cluster.leader()
        leader.process.terminate()
        eventually("the node stops although the webhook hangs", lambda: leader.process.poll() is not None)

    def test_no_event_is_lost_during_leader_changes(self):
        """Every second attempt fails, so each leader leaves some events undelivered."""
        self.receiver.answer = lambda path, attempt: 200 if attempt % 2 else 503
        cluster = self.cluster("[chat]\nurl = {url}/chat\nevents = REVOKED\n")
        grants = []
        for target in [2, 3, 1, 2, 3, 1]:
            grants += [cluster.request_active() for _ in range(3)]
            for grant in grants[-3:]:
                self.end(cluster, grant)
            cluster.call("operator", "Cluster", "TransferLeadership", cluster.leader(), node_id=target)
            cluster.nodes[target - 1].process.send_signal(signal.SIGHUP)
        for grant in grants:
            eventually(f"the revocation of {grant.id} is delivered", lambda grant=grant: self.seen("REVOKED", grant))
        first = list(dict.fromkeys(int(event["data"]["revision"]) for event in self.receiver.events()))
        self.assertEqual(len(first), len(grants), "no other event may be delivered")

    def test_abandoned_delivery_is_not_retried_by_the_next_leader(self):
        self.receiver.answer = lambda path, attempt: 503 if self.refuses else 200
        self.refuses = True
        cluster = self.cluster("[chat]\nurl = {url}/chat\nevents = REVOKED\ngive-up-after = 1s\n")
        lost, taken = cluster.request_active(), cluster.request_active()
        self.end(cluster, lost)
        eventually("the delivery is abandoned", lambda: self.counted(cluster, "dropped") == 1)
        attempts = len(self.receiver.events())
        self.refuses = False
        leader = cluster.leader()
        eventually("the abandonment is committed", lambda: self.leader_has_changed(cluster, leader))
        self.end(cluster, taken)
        eventually("the next event is delivered", lambda: self.seen("REVOKED", taken))
        self.assertEqual(len(self.seen("REVOKED", lost)), attempts, "the delivery must not be retried")

    def leader_has_changed(self, cluster, old):
        cluster.call("operator", "Cluster", "TransferLeadership", old, node_id=1 + old.id % 3)
        return cluster.leader() is not old

    def test_misbehaving_receiver_gets_a_retry_only_if_it_did_not_accept_the_event(self):
        """Status 302 is not an acknowledgement, and the redirect is not followed. Status 200 is an acknowledgement,
        whatever follows it."""
        self.receiver.answer = lambda path, attempt: 302 if attempt == 0 else 200
        cluster = self.cluster("[chat]\nurl = {url}/chat\nevents = REVOKED\n")
        grant = cluster.request_active()
        self.end(cluster, grant)
        eventually("the delivery is counted", lambda: self.counted(cluster, "delivered") == 1)
        self.assertEqual([path for path, _, _ in self.receiver.got], ["/chat", "/chat"])
        self.assertTrue(any("the receiver returned HTTP 302" in node.log() for node in cluster.nodes))

    def test_secrets_and_webhook_urls_are_never_logged(self):
        self.receiver.answer = lambda path, attempt: 500 if attempt == 0 else 200
        cluster = self.cluster(
            "[chat]\nurl = {url}/chat-with-a-token-in-it\nsecret-file = {secret}\nevents = REVOKED\n"
        )
        self.end(cluster, cluster.request_active())
        eventually("the delivery is counted", lambda: self.counted(cluster, "delivered") == 1)
        for node in cluster.nodes:
            self.assertNotIn("token-in-it", node.log())
            self.assertNotIn(SECRET, node.log())
            self.assertNotIn("whsec_", node.log())

    def test_caep_reports_the_end_of_a_session_as_a_signed_token(self):
        cluster = self.cluster(
            "[idp]\nkind = caep\nurl = {url}/caep\nissuer = https://lapse.example.org\n"
            "audience = https://idp.example.org\n"
            "signing-key-file = {key}\n"
        )
        grant = cluster.request_active()
        self.end(cluster, grant)
        eventually("the token has arrived", lambda: self.receiver.at("/caep"))
        headers, body = self.receiver.at("/caep")[0]
        self.assertEqual(headers["Content-Type"], "application/secevent+jwt")
        header, payload, signature = body.decode().split(".")
        self.assertEqual(json.loads(base64url(header))["typ"], "secevent+jwt")
        claims = json.loads(base64url(payload))
        self.assertEqual((claims["iss"], claims["aud"]), ("https://lapse.example.org", "https://idp.example.org"))
        self.assertEqual((claims["sub_id"]["user"]["id"], claims["sub_id"]["session"]["id"]), (grant.subject, grant.id))
        self.assertEqual(claims["events"][ENDED]["reason_admin"]["en"], "laptop lost")
        for name, content in (("signed", f"{header}.{payload}".encode()), ("signature", base64url(signature))):
            (cluster.dir / name).write_bytes(content)
        verify = [
            "openssl",
            "pkeyutl",
            "-verify",
            "-inkey",
            cluster.dir / "caep.pem",
            "-rawin",
            "-in",
            cluster.dir / "signed",
            "-sigfile",
            cluster.dir / "signature",
        ]
        self.assertEqual(subprocess.run(verify, capture_output=True).returncode, 0)

    def received_text(self, chat):
        """Checks that each message to the chat has the published format, and returns the text of the messages."""
        schema = json.loads(pathlib.Path(__file__).with_name("chats").joinpath(f"{chat}.json").read_text())
        for headers, body in self.receiver.at(f"/{chat}"):
            self.assertEqual(headers["Content-Type"], "application/json")
            self.assertLess(len(body), 28_000)
            jsonschema.validate(json.loads(body), schema)
        return "\n".join(body.decode() for _, body in self.receiver.at(f"/{chat}"))

    def test_slack_and_teams_messages_have_their_formats_and_a_link_to_decide(self):
        cluster = self.cluster(
            "[slack]\nkind = slack\nurl = {url}/slack\nconsole = https://lapse.example.com/\n"
            "[teams]\nkind = teams\nurl = {url}/teams\nconsole = https://lapse.example.com/\n"
        )
        hostile = (
            '<!channel> <@U123> *now* <http://evil.example|click> [x](http://evil.example) @all `x`\n\u202e"\\'
            + "x" * 900
        )
        requested = cluster.grants(
            "dev1",
            "Request",
            subject=principal("dev1"),
            resource="db/prod/orders",
            actions=["read"],
            justification=hostile,
            duration_ms=3_600_000,
        ).grant
        page = f"https://lapse.example.com/#/request/{requested.id}"
        for chat in ("slack", "teams"):
            eventually(f"{chat} receives the link to the console", lambda chat=chat: page in self.received_text(chat))
            self.assertIn("<U+202E>" if chat == "teams" else "&lt;U+202E&gt;", self.received_text(chat))
            self.assertIn("any approver", self.received_text(chat))
        text = self.receiver.events("/slack")[0]["text"]
        self.assertEqual(
            text.replace(f"<{page}|Open in the console>", "").count("<"), 0, "all other markup must be escaped"
        )
        grant = cluster.grants("oncall", "Approve", grant_id=requested.id, comment="go ahead").grant
        self.end(cluster, grant)
        for chat in ("slack", "teams"):
            for words in ("approved the request", "go ahead", "revoked the access", "laptop lost"):
                eventually(
                    f"{chat} receives: {words}", lambda chat=chat, words=words: words in self.received_text(chat)
                )

    def test_rate_limited_chat_gets_a_pause_and_then_one_summary(self):
        refusals = []
        self.receiver.headers = {"Retry-After": "2"}
        self.receiver.answer = lambda path, attempt: refusals.append(time.monotonic()) or 429 if self.busy else 200
        self.busy = True
        cluster = self.cluster("[slack]\nkind = slack\nurl = {url}/slack\nevents = REVOKED\n")
        grants = [cluster.request_active() for _ in range(30)]
        for grant in grants:
            self.end(cluster, grant)
        refused = len(refusals)
        eventually("the chat has rejected three more attempts", lambda: len(refusals) >= refused + 3)
        self.busy = False
        eventually("all events are delivered", lambda: self.counted(cluster, "delivered") == len(grants))
        # Check the median interval, because a new leader retries early until it has received the chat's rate limit.
        self.assertGreaterEqual(statistics.median(after - before for before, after in zip(refusals, refusals[1:])), 1.9)
        self.assertIn(f"{len(grants)} revocations. See", self.received_text("slack"))
        cluster.grants("operator", "BulkRevoke", filter={"subject": principal("dev1")}, reason="nobody is left")
        many = [cluster.request_active() for _ in range(3)]
        cluster.grants("operator", "BulkRevoke", filter={"subject": principal("dev1")}, reason="laptop lost")
        eventually(
            "one summary is delivered", lambda: f"revoked {len(many)} grants at once" in self.received_text("slack")
        )
        self.assertNotIn(
            "nobody is left", self.received_text("slack"), "a bulk revocation that revoked no grant must not be sent"
        )

    def test_each_webhook_receives_its_own_resources_and_none_the_benchmark(self):
        cluster = self.cluster(
            "[dba]\nkind = slack\nurl = {url}/dba\nresources = db/prod/*, ssh/db1\n"
            "[web]\nurl = {url}/web\nresources = web/*\n"
            "[all]\nurl = {url}/all\n"
        )
        names = ("lapse-bench/run/1", "lapse-bench-quiet", "db/prod/orders", "web/shop")
        grants = [cluster.request_active(resource=name) for name in names]
        extension = cluster.grants("dev1", "Request", extends=grants[2].id, duration_ms=1_200_000, justification="more")
        cluster.grants("oncall", "Approve", grant_id=extension.grant.id, duration_ms=300_000)
        for grant in (grants[0], grants[3]):
            self.end(cluster, grant)
        cluster.output("operator", "lock", "subject", "user:leaver", "--reason", "the last event", "--yes")

        def received(path):
            return b"".join(body for _, body in self.receiver.at(path)).decode()

        for path, expected in (("/dba", grants[2:3]), ("/web", grants[3:]), ("/all", grants[2:])):
            eventually("an event without a resource is delivered", lambda path=path: "the last event" in received(path))
            self.assertEqual([grant for grant in grants if grant.id in received(path)], expected)
        self.assertIn(f"for 20m\\nExtends: `{grants[2].id}`, to a total of 30m", received("/dba"))
        self.assertIn(f"for 5m instead of 20m\\nExtends: `{grants[2].id}`, to a total of 15m", received("/dba"))

    def test_next_leader_delivers_pending_chat_messages(self):
        self.receiver.answer = lambda path, attempt: 503 if self.refuses else 200
        self.refuses = True
        cluster = self.cluster("[teams]\nkind = teams\nurl = {url}/teams\nevents = REVOKED\n")
        grants = [cluster.request_active() for _ in range(3)]
        for grant in grants:
            self.end(cluster, grant)
        eventually("the chat has rejected the message", lambda: self.receiver.at("/teams"))
        cluster.leader().kill()
        before = len(self.receiver.at("/teams"))
        self.refuses = False
        for grant in grants:
            eventually(
                "the next leader delivers the message",
                lambda grant=grant: any(grant.id.encode() in body for _, body in self.receiver.at("/teams")[before:]),
            )

    def test_node_refuses_to_start_with_invalid_webhooks(self):
        cluster = self.cluster("[chat]\nurl = {url}/chat\n")
        node = cluster.nodes[0]
        node.kill()
        (cluster.dir / "webhooks.conf").write_text("[chat]\nurl = http://example.org/\n")
        reported = subprocess.run([LAPSED, *node.flags()], capture_output=True, text=True)
        self.assertNotEqual(reported.returncode, 0)
        self.assertIn("webhooks.conf:2", reported.stderr)
        self.assertIn("https://", reported.stderr)
