"""Tests G7 with real processes: a watch resumes, moves between nodes or receives a resync, and never has an unreported
gap."""

import contextlib
import itertools
import json
import re
import signal
import subprocess
import sys
import time
import unittest

from tests.e2e.api.json_api import Api
from tests.support.harness import (
    DOMAIN,
    LAPSE,
    ROOT,
    Cluster,
    eventually,
    generated,
    grpc,
    messages,
    principal,
    refused,
)
from tests.support.proxies import Process
from tests.support.subscriber import STREAM_TIMEOUT_S, Link, Subscriber, open_watch

LAG_MS, WATCHES_PER_CONNECTION = 2000, 112


def read_events(stream, until_revision, seen):
    """Appends (revision, grant id, type) of each event to `seen`, until an event or a progress message reaches
    `until_revision`."""
    for item in stream:
        kind = item.WhichOneof("kind")
        if kind == "event":
            seen.append((item.event.revision, item.event.grant.id, item.event.type))
            if item.event.revision >= until_revision:
                return
        elif kind == "progress" and item.progress.revision >= until_revision:
            return
        elif kind == "resync":
            raise AssertionError(f"resync: {item.resync.reason}")


class Watch(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(settings={"limits-event-buffer-size": 200})
        cls.cluster.__enter__()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def test_G7_gapless_a_watch_resumes_on_another_node_without_gap_or_repetition(self):
        cluster = self.cluster
        stream = cluster.watch("proxy1", cluster.nodes[0], progress_ms=100)
        created = next(stream).created
        seen = []
        first = cluster.request_active(resource="w/a")
        read_events(stream, first.revision, seen)
        stream.cancel()
        second = cluster.request_active(resource="w/b")
        epoch = cluster.status(cluster.nodes[0]).epoch
        stream = cluster.watch("proxy1", cluster.nodes[1], epoch=epoch, revision=seen[-1][0], progress_ms=100)
        third = cluster.request_active(resource="w/c")
        read_events(stream, third.revision, seen)
        stream.cancel()
        revisions = [revision for revision, _, _ in seen]
        self.assertEqual(revisions, list(range(created.revision + 1, third.revision + 1)))
        self.assertIn(second.id, [grant for _, grant, _ in seen])

    def test_G7_gapless_a_cursor_that_expired_gets_resync_and_a_snapshot(self):
        cluster, g = self.cluster, messages("grant")
        keep = cluster.request_active(resource="keep/me")
        gone = cluster.request_active(resource="keep/gone")
        old = gone.revision
        cluster.grants("operator", "Revoke", grant_id=gone.id, reason="before the gap")
        for _ in range(80):  # Each iteration emits three events, which overflows the node's buffer of 200 events.
            cluster.request_active(resource="noise/x")
        stream = cluster.watch(
            "proxy1",
            cluster.nodes[2],
            epoch=cluster.status(cluster.nodes[2]).epoch,
            revision=old,
            scope={"resource": "keep/*"},
            progress_ms=100,
        )
        kinds, snapshot = [], {}
        for item in stream:
            kind = item.WhichOneof("kind")
            kinds.append(kind)
            if kind == "snapshot_grant":
                snapshot[item.snapshot_grant.id] = item.snapshot_grant.state
            if kind == "snapshot_end":
                break
        self.assertEqual(kinds[:2], ["created", "resync"])
        self.assertEqual(snapshot.get(keep.id), g.ACTIVE)
        self.assertNotEqual(snapshot.get(gone.id), g.ACTIVE, "a grant that was revoked during the gap is still active")
        after = cluster.request_active(resource="keep/after")
        seen = []
        read_events(stream, after.revision, seen)
        self.assertEqual(
            [kind for _, grant, kind in seen if grant == after.id],
            [g.EVENT_REQUESTED, g.EVENT_APPROVED, g.EVENT_ACTIVATED],
        )
        stream.cancel()

    def test_a_cursor_of_another_epoch_or_from_the_future_gets_resync(self):
        cluster = self.cluster
        epoch = cluster.status(cluster.nodes[0]).epoch
        for cursor in [dict(epoch=epoch + 1, revision=1), dict(epoch=epoch, revision=10**9)]:
            stream = cluster.watch("proxy1", **cursor)
            self.assertEqual([next(stream).WhichOneof("kind"), next(stream).WhichOneof("kind")], ["created", "resync"])
            stream.cancel()

    def test_a_scoped_watch_receives_matching_events_and_overall_progress(self):
        cluster = self.cluster
        stream = cluster.watch("proxy1", cluster.nodes[1], scope={"resource": "only/here/*"}, progress_ms=100)
        next(stream)
        cluster.request_active(resource="other/there")
        wanted = cluster.request_active(resource="only/here/x")
        later = cluster.request_active(resource="other/again")
        seen = []
        read_events(stream, later.revision, seen)
        self.assertEqual({grant for _, grant, _ in seen}, {wanted.id})
        stream.cancel()

    def test_G7_a_scoped_subscriber_decides_as_check_does(self):
        cluster, subject, resource = self.cluster, principal("dev1"), "web/reports/q1"
        scopes = [{"resource": "web/reports/*"}, {"subject": subject}, {"resource": resource, "states": ["ACTIVE"]}]
        early = [Subscriber(cluster, "proxy1", scope) for scope in scopes]
        grant = cluster.request_active(resource="web/*")
        steps = [
            (("lock", "resource", "mail/*", "--yes"), True),
            (("lock", "subject", subject), False),
            (("unlock", f"subject:{subject}"), True),
            (("lock", "resource", "web/*"), False),
            (("unlock", "resource:web/*"), True),
            (("revoke", grant.id), False),
        ]
        for command, expected in steps:
            cluster.lapse("operator", *command, "--reason", "test")
            check = cluster.grants("proxy1", "Check", subject=subject, resource=resource, action="read")
            self.assertEqual(check.allowed, expected, command)
            late = [Subscriber(cluster, "proxy1", scope) for scope in scopes]
            for subscriber, scope in zip(early + late, scopes * 2):
                subscriber.apply_until(check.revision)
                with self.subTest(command=command, scope=scope, from_snapshot=subscriber in late):
                    self.assertEqual(subscriber.allows(subject, resource), expected)
                    self.assertEqual("resource:mail/*" in subscriber.locks, "resource" not in scope)
            for subscriber in late:
                subscriber.stream.cancel()
        for subscriber in early:
            subscriber.stream.cancel()
        cluster.lapse("operator", "unlock", "resource:mail/*", "--reason", "test")

    def test_a_lock_reaches_json_and_the_command_but_no_requester(self):
        cluster, scope = self.cluster, {"resource": "shop/*"}
        early = Subscriber(cluster, "dev2", scope)
        early.apply_until(1)
        cluster.lapse("operator", "lock", "subject", "user:dev3", "--reason", "laptop stolen", "--yes")
        self.addCleanup(cluster.lapse, "operator", "unlock", "subject:user:dev3", "--reason", "test")
        for requester in (early, Subscriber(cluster, "dev2", scope)):
            requester.apply_until(cluster.grants("operator", "List").revision)
            requester.stream.cancel()
            self.assertEqual(requester.locks, {})
        with Api(cluster, "proxy1").events("Grants/Watch", scope=scope, snapshot=True) as events:
            snapshot = itertools.takewhile(lambda data: "snapshot_end" not in data, (data for _, data in events))
            self.assertIn("subject:user:dev3", [data.get("snapshot_lock", {}).get("name") for data in snapshot])
        command = "watch", "--resource", "shop/*", "--snapshot", "--limit", "0"
        self.assertRegex(cluster.output("proxy1", *command), "is LOCKED +subject:user:dev3  laptop stolen")
        self.assertEqual(
            json.loads(cluster.output("proxy1", *command, "--output", "json").splitlines()[0])["snapshot_lock"][
                "target"
            ],
            "user:dev3",
        )

    def test_G7_progress_is_sent_while_events_flow(self):
        stream = open_watch(self.cluster, "proxy1", progress_ms=1000)
        self.addCleanup(stream.cancel)
        created = next(stream).created
        while True:
            self.cluster.grants(
                "dev1",
                "Request",
                subject=principal("dev1"),
                resource="busy/x",
                actions=["read"],
                justification="test",
                duration_ms=60_000,
            )
            item = next(stream)
            if item.HasField("progress"):
                return
            self.assertLess(item.event.time_ms - created.time_ms, 10_000, "no progress message was sent")
            time.sleep(0.2)

    def test_G8_a_watch_past_the_limit_of_its_connection_is_rejected_and_calls_still_work(self):
        cluster = self.cluster
        streams = [open_watch(cluster, "auditor") for _ in range(WATCHES_PER_CONNECTION)]
        for stream in streams:
            self.addCleanup(stream.cancel)
            self.assertTrue(next(stream).HasField("created"))
        for _ in range(20):
            with refused(
                self, grpc.StatusCode.RESOURCE_EXHAUSTED, f"{WATCHES_PER_CONNECTION} watches", "another connection"
            ):
                next(open_watch(cluster, "auditor"))
        cluster.grants("auditor", "List", timeout=STREAM_TIMEOUT_S)
        streams[0].cancel()
        # When this call returns, the node has received the cancellation.
        cluster.grants("auditor", "List", timeout=STREAM_TIMEOUT_S)
        self.assertTrue(next(open_watch(cluster, "auditor")).HasField("created"))

    def test_a_requester_watches_only_their_own_grants_and_a_user_without_a_role_is_denied(self):
        cluster = self.cluster
        stream = cluster.watch("dev2", cluster.nodes[0], progress_ms=100)
        next(stream)
        later = cluster.request_active(resource="not/yours")
        seen = []
        read_events(stream, later.revision, seen)
        self.assertEqual(seen, [])
        stream.cancel()
        with refused(self, grpc.StatusCode.PERMISSION_DENIED, "no role"):
            next(cluster.watch("outsider"))

    def test_a_watch_ends_when_its_principal_loses_its_last_role(self):
        cluster = self.cluster
        cluster.call("operator", "Cluster", "SetRoles", binding={"member": principal("outsider"), "roles": ["auditor"]})
        stream = cluster.watch("outsider", cluster.nodes[1])
        next(stream)
        cluster.call("operator", "Cluster", "SetRoles", binding={"member": principal("outsider"), "roles": []})
        with refused(self, grpc.StatusCode.PERMISSION_DENIED, "no role"):
            for _ in stream:
                pass

    def test_watch_with_an_unsupported_filter_is_refused(self):
        with refused(self, grpc.StatusCode.INVALID_ARGUMENT, "scope"):
            next(self.cluster.watch("proxy1", scope={"ticket": "T-1"}))
        with refused(self, grpc.StatusCode.OUT_OF_RANGE, "progress_ms"):
            next(self.cluster.watch("proxy1", progress_ms=1))


class NodeFailures(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.cluster.settings["tls-deny-list"] = cls.cluster.dir / "denied"
        (cls.cluster.dir / "denied").touch()
        cls.cluster.__enter__()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def choose_node(self, is_leader):
        """Returns the node that will fail, and the other nodes."""
        self.cluster.wait_ready()
        node = self.cluster.leader() if is_leader else self.cluster.followers()[0]
        return node, [other for other in self.cluster.nodes if other is not node]

    def deny(self, identity, nodes):
        """Makes the nodes close and reject all connections with this identity. An empty identity reverts that."""
        (self.cluster.dir / "denied").write_text(identity)
        for node in nodes:
            node.process.send_signal(signal.SIGHUP)

    def start_command(self, node):
        """Starts `lapse watch` with all endpoints, repeatedly until it chooses `node`. Returns a function that parses
        its output."""
        path = self.cluster.dir / "watch.jsonl"

        def read():
            return [json.loads(line) for line in path.read_text().split("\n")[:-1]]

        def attempt():
            eventually("earlier watches are closed", lambda: node.metric("lapse_watchers") == 0)
            with contextlib.ExitStack() as stack, open(path, "w") as out:
                process = stack.enter_context(
                    subprocess.Popen(
                        [LAPSE, "watch", "--progress", "--output", "json"],
                        stdout=out,
                        stderr=subprocess.DEVNULL,
                        env=self.cluster.environment("proxy1"),
                    )
                )
                stack.callback(process.kill)
                eventually("the command watches", read)
                return node.metric("lapse_watchers") == 1 and stack.pop_all()

        self.enterContext(eventually("the command chooses the node", attempt))
        return read

    def revoke_and_expect_no_gap(self, grant, node, read):
        """Revokes the grant at `node`, and asserts that the command prints every event up to the revocation once."""
        revoked = self.cluster.grants("operator", "Revoke", node, grant_id=grant.id, reason="test")

        def revisions():
            return [int(line["event"]["revision"]) for line in read() if "event" in line]

        eventually("the command prints the revocation", lambda: revoked.revision in revisions())
        self.assertEqual(revisions(), list(range(int(read()[0]["progress"]["revision"]) + 1, revisions()[-1] + 1)))
        return revoked

    def check_partition(self, is_leader):
        cluster = self.cluster
        node, others = self.choose_node(is_leader)
        read = self.start_command(node)
        stream = open_watch(cluster, "proxy1", node, progress_ms=100)
        next(stream)
        events = self.enterContext(Api(cluster, "proxy1", node).events("Grants/Watch", progress_ms=60_000))
        grant = cluster.request_active()
        self.deny(f"spiffe://{DOMAIN}/lapse/node/{node.id}", others)
        self.addCleanup(self.deny, "", others)
        eventually("the node is partitioned", lambda: node.metric("lapse_peers_up") == 0)
        partitioned_ms = cluster.status(node).time_ms
        with refused(self, grpc.StatusCode.UNAVAILABLE, "no quorum", "another node"):
            for item in stream:
                # The 100 ms allow for the error of the node's estimate of cluster time.
                self.assertLessEqual(item.progress.time_ms, partitioned_ms + LAG_MS + 100, "a stale node sent progress")
        self.assertEqual(next(data for id, data in events if id == "end")["code"], "unavailable")
        self.revoke_and_expect_no_gap(grant, others[0], read)

    def check_freeze(self, is_leader):
        cluster = self.cluster
        node, others = self.choose_node(is_leader)
        read = self.start_command(node)
        stream = open_watch(cluster, "proxy1", node, progress_ms=100)
        self.addCleanup(stream.cancel)
        next(stream)
        grant = cluster.request_active()
        node.pause()
        self.addCleanup(node.resume)
        revoked = self.revoke_and_expect_no_gap(grant, others[0], read)
        # The node resumes but cannot catch up, because its peers are paused. It must not report progress to the watch.
        for other in others:
            other.pause()
            self.addCleanup(other.resume)
        # A hint made the command switch nodes early, so wait until the paused node has been out of date for longer than
        # LAG_MS.
        time.sleep(LAG_MS / 1000 + 0.2)
        node.resume()
        with refused(self, grpc.StatusCode.UNAVAILABLE, "another node"):
            for item in stream:
                self.assertLessEqual(
                    item.progress.time_ms, revoked.time_ms + LAG_MS + 100, "a stale node sent progress"
                )

    def test_G7_fresh_a_partitioned_follower_closes_its_watches_and_the_command_resumes(self):
        self.check_partition(is_leader=False)

    def test_G7_fresh_a_partitioned_leader_closes_its_watches_and_the_command_resumes(self):
        self.check_partition(is_leader=True)

    def test_G7_fresh_the_command_leaves_a_frozen_follower_which_reports_no_stale_progress(self):
        self.check_freeze(is_leader=False)

    def test_G7_fresh_the_command_leaves_a_frozen_leader_which_reports_no_stale_progress(self):
        self.check_freeze(is_leader=True)


class SlowLinks(unittest.TestCase):
    """The throttled streams are never silent, and contain progress messages, so no timeout detects their delay."""

    RESOURCE = "web/reports"

    def setUp(self):
        self.cluster = self.enterContext(Cluster())
        self.slow, self.fast = (self.enterContext(contextlib.closing(Link(node))) for node in self.cluster.nodes[:2])

    def start(self, name, links, *command):
        environment = self.cluster.environment("proxy1")
        environment["LAPSE_ENDPOINTS"] = ",".join(link.endpoint for link in links)
        variables = [f"{key}={value}" for key, value in environment.items() if key.startswith(("LAPSE_", "XDG_"))]
        process = Process(name, self.cluster.dir, "env", f"PYTHONPATH={generated()}", *variables, *command).start()
        self.addCleanup(process.stop, signal.SIGKILL)
        return process

    def start_command(self, name, link):
        command = self.start(name, [link], LAPSE, "watch", "--progress", "--endpoints", link.endpoint)
        eventually("the command watches", lambda: "-- at" in command.log())
        return command

    def start_example(self, name, *links):
        path = ROOT / "docs/examples/watch_access.py"
        example = self.start(name, links, sys.executable, path, "user:dev1", self.RESOURCE, "read")
        eventually("the example allows access", lambda: self.allows(example))
        return example

    def allows(self, example):
        return [line for line in example.log().splitlines() if line in ("allow", "deny")][-1:] == ["allow"]

    def emit_event(self):
        """Requests a grant that stays pending. Its event has about 1.3 kB."""
        terms = dict(subject=principal("dev2"), resource=self.RESOURCE, actions=["read"], duration_ms=600_000)
        return self.cluster.grants("dev2", "Request", justification="x" * 1000, **terms)

    def emit_events_until(self, what, condition, interval_s):
        """Emits an event per interval. Unlike a burst, this keeps the stream's TLS records small."""
        next_at = time.monotonic()

        def attempt():
            nonlocal next_at
            if time.monotonic() >= next_at:
                next_at += interval_s
                self.emit_event()
            return condition()

        eventually(what, attempt)

    def test_G7_fresh_the_command_reports_a_slow_link_and_catches_up(self):
        control, command = self.start_command("control", self.fast), self.start_command("command", self.slow)
        self.slow.rate = 1000
        self.emit_events_until("the command is stale", lambda: "the watch is stale" in command.log(), 0.2)
        last = self.emit_event()
        self.slow.rate = None
        eventually("the command prints the last event", lambda: last.grant.id in command.log())
        eventually("progress resumes", lambda: "-- at" in command.log().partition("has caught up")[2])
        while_stale = command.log().partition("is stale")[2].partition("has caught up")[0]
        self.assertIn("REQUESTED", while_stale)
        self.assertNotIn("-- at", while_stale)
        eventually("the control prints the last event", lambda: last.grant.id in control.log())
        self.assertEqual(command.log().count("REQUESTED"), control.log().count("REQUESTED"))
        self.assertNotIn("stale", control.log())

    def test_G7_fresh_a_stale_command_resumes_at_another_node(self):
        # After a brief pause of its node, a command leaves because of its keepalive, before it can become stale.
        for name in "first", "second", "third", "fourth":
            self.slow.rate = None
            # Without --endpoints, the command discovers the other nodes. It must not know them when it starts.
            cache = f"XDG_CACHE_HOME={self.cluster.dir / name}"
            command = self.start(name, [self.slow], cache, LAPSE, "watch", "--progress")
            eventually("the command watches", lambda: "-- at" in command.log())
            self.slow.rate = 1000
            self.emit_events_until("the command moves", lambda: re.search("has caught|reconnected", command.log()), 0.2)
            if "is stale" in command.log():
                break
        self.assertIn("has caught up", command.log())

    def test_G7_fresh_the_example_denies_access_on_a_slow_link(self):
        self.cluster.request_active(resource=self.RESOURCE)
        control, example = self.start_example("control", self.fast), self.start_example("example", self.slow)
        self.slow.rate = 2000
        self.emit_events_until("the example denies access", lambda: not self.allows(example), 0.33)
        eventually("the control allows access", lambda: self.allows(control))
        self.slow.rate = None
        eventually("the example catches up", lambda: self.allows(example))

    def test_G7_fresh_the_example_completes_a_slow_snapshot_and_resumes_at_another_node(self):
        self.cluster.request_active(resource=self.RESOURCE)
        for _ in range(100):
            self.emit_event()
        self.slow.rate = 16_000  # The snapshot takes longer than the example's tolerance.
        self.fast.rate = 4000  # A snapshot would time out here, because one TLS record takes 4 s.
        example = self.start_example("example", self.slow, self.fast)
        self.slow.close()
        self.cluster.lapse("operator", "lock", "subject", "user:dev1", "--reason", "test", "--yes")
        eventually("the example denies access", lambda: not self.allows(example))
        self.cluster.lapse("operator", "unlock", "subject:user:dev1", "--reason", "test")
        eventually("the example resumes", lambda: self.allows(example))
