"""Tests a rolling upgrade and a rollback under load. The next release has one more command, event and field
(tests/next/next_release.c).

Until the feature level is raised, no node writes data that the old release cannot read, and any node can be rolled
back. Afterwards, a node of the old release exits with an error."""

import signal
import threading
import time
import unittest

import pytest

from tests.support.harness import (
    BUILD,
    BULK_REQUESTERS,
    LAPSED,
    LONG_LEASES,
    Cluster,
    eventually,
    grpc,
    principal,
    refused,
)
from tests.support.probe import Probe

NEXT = BUILD / "tests" / "next" / "lapsed-next"
NOTED = 120  # The event type that the next release adds.
REFUSED = grpc.StatusCode.FAILED_PRECONDITION


class Load:
    """Requests and cancels grants continuously, on each node in turn. A rejected or lost call fails the test."""

    def __init__(self, cluster):
        self.cluster, self.done, self.fault, self.over = cluster, 0, None, threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)

    def once(self):
        node = self.cluster.nodes[self.done % len(self.cluster.nodes)]
        asked = self.cluster.grants(
            "dev2",
            "Request",
            node,
            subject=principal("dev2"),
            resource="load/r",
            actions=["read"],
            justification="load",
            duration_ms=60000,
        )
        self.cluster.grants("dev2", "Cancel", node, grant_id=asked.grant.id, reason="load")
        self.done += 1

    def run(self):
        try:
            while not self.over.is_set():
                self.once()
        except Exception as error:  # pylint: disable=broad-except
            self.fault = error

    def assert_progress(self):
        done = self.done
        eventually("the load continues", lambda: self.fault or self.done > done + 3)
        if self.fault:
            raise self.fault

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.over.set()
        self.thread.join()


def note(cluster, node):
    """Sends the command that only the next release has."""
    call = cluster.channel("operator", node).unary_unary(
        "/lapse.v1.Cluster/Note", request_serializer=bytes, response_deserializer=bytes
    )
    return call(b"", timeout=60)


class Upgrade(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(settings=LONG_LEASES | BULK_REQUESTERS))
        self.level = self.levels()[0]

    def start(self, node, *users):
        """Starts the node and replaces the users' channels, because old channels may hang (see Cluster.renew)."""
        node.launch()
        for user in ("operator", "auditor", *users):
            self.cluster.renew(user, node)

    def restart(self, node, program):
        self.assertEqual(node.kill(signal.SIGTERM), 0)
        node.program = program
        self.start(node)
        self.cluster.wait_ready()

    def lead(self, node):
        self.cluster.lapse("operator", "cluster", "transfer", node.id)
        eventually("the node is the leader", lambda: self.cluster.leader() is node)

    def levels(self):
        return [status.level for status in map(self.cluster.status, self.cluster.alive())]

    def check_new_command_is_rejected(self, node, load):
        """Asserts that the new command is rejected, and that all nodes keep running."""
        with refused(self, REFUSED, f"feature level {self.level + 1}", "cluster upgrade"):
            note(self.cluster, node)
        load.assert_progress()
        self.assertEqual([one.process.poll() for one in self.cluster.nodes], [None] * 3)

    def test_G2_one_history_through_a_rolling_upgrade_and_rollback(self):
        cluster, (first, second, third) = self.cluster, self.cluster.nodes
        probe = self.enterContext(Probe(cluster, "old-1"))
        grant = cluster.request_active()
        probe.watch(grant)
        probe.wait_permits(grant)
        with Load(cluster) as load:
            self.restart(first, NEXT)
            self.check_new_command_is_rejected(first, load)
            self.lead(second)
            refusal = cluster.lapse("operator", "cluster", "upgrade", "--endpoints", second.endpoint, code=10).stderr
            self.assertIn("upgrade the older nodes", refusal)
            self.lead(first)
            self.check_new_command_is_rejected(first, load)
            output = cluster.lapse("operator", "cluster", "upgrade", "--dry-run", code=10).stdout
            for who in ("node 2", "node 3", "point old-1"):
                self.assertIn(who, output)
            self.restart(first, LAPSED)
            for node in cluster.nodes:
                self.restart(node, NEXT)
                load.assert_progress()
            self.assertEqual(self.levels(), [self.level] * 3)
            self.check_new_command_is_rejected(second, load)
        self.check_unseen_node_blocks_upgrade(third)
        with Load(cluster) as load:
            self.raise_level(probe, grant)
            seen = cluster.watch("auditor", third)
            self.assertEqual(next(seen).WhichOneof("kind"), "created")
            note(cluster, second)
            load.assert_progress()
            self.read_with_old_programs(seen)
        cluster.assert_one_history()
        self.check_old_release_exits(second)

    @pytest.mark.long  # This case is slow, because it waits to see that the leader does not change.
    def test_the_leader_preference_is_suspended_while_releases_differ(self):
        cluster, leader, (best, other) = self.cluster, self.cluster.leader(), self.cluster.followers()
        self.restart(other, NEXT)
        cluster.lapse("operator", "cluster", "prefer", best.id)
        time.sleep(8)
        self.assertIs(cluster.leader(), leader)
        self.restart(other, LAPSED)
        eventually("the preferred node leads", lambda: cluster.leader() is best)

    def raise_level(self, probe, grant):
        """An enforcement point of the old release blocks the upgrade. If the operator overrides that with --skip-point,
        the point denies all access."""
        cluster = self.cluster
        self.assertIn("point old-1", cluster.lapse("operator", "cluster", "upgrade", code=10).stdout)
        self.assertEqual(self.levels(), [self.level] * 3)
        cluster.lapse("operator", "cluster", "upgrade", "--skip-point", "old-1")
        eventually("all nodes are at the next level", lambda: self.levels() == [self.level + 1] * 3)
        eventually("the old point denies access", lambda: not probe.check(grant)["permit"])

    def read_with_old_programs(self, seen):
        """A watcher and an auditor of the old release do not know the new event. They must still receive it, and the
        audit log must verify."""
        cluster, export, keys = self.cluster, self.cluster.dir / "audit.jsonl", self.cluster.dir / "keys.json"
        noted = next(
            message.event for message in seen if message.WhichOneof("kind") == "event" and message.event.type == NOTED
        )
        keys.write_text(cluster.output("auditor", "audit", "keys"))
        export.write_text(cluster.output("auditor", "audit", "export"))
        self.assertIn(f'"revision":"{noted.revision}"', export.read_text().replace(" ", ""))
        cluster.lapse("auditor", "audit", "verify", export, "--keys", keys)

    def check_unseen_node_blocks_upgrade(self, down):
        """A node that has been down since before the others started blocks the upgrade, because it may run the old
        release."""
        down.kill()
        others = [node for node in self.cluster.nodes if node is not down]
        for node in others:
            node.kill(signal.SIGTERM)
            self.start(node, "dev2")
        for node in others:
            eventually("the node is ready", node.is_ready)
        output = self.cluster.lapse("operator", "cluster", "upgrade", "--skip-point", "old-1", code=10).stdout
        self.assertRegex(output, f"node {down.id} .*not seen yet")
        self.start(down, "dev2")
        self.cluster.wait_ready()

    def check_old_release_exits(self, stopped):
        """An old node with the new level in its log exits with a code that prevents a restart by systemd. Its error
        requests an upgrade."""
        cluster = self.cluster
        self.assertEqual(stopped.kill(signal.SIGTERM), 0)
        stopped.program = LAPSED
        stopped.launch()
        self.assertEqual(stopped.wait_exit(), 78, stopped.log()[-2000:])
        self.assertIn("upgrade this node first", stopped.log())
        stopped.program = NEXT
        self.start(stopped)
        cluster.wait_ready()
        cluster.assert_one_history()
