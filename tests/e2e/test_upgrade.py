#!/usr/bin/python3
"""A rolling upgrade to the next release, which has one more command, event and field (tests/next/next_release.c), under load; and the way back.

Until the feature level is raised nobody writes what the old release can't read, and any node can go back to it. Afterwards none can, and who is too old is told so."""

import signal
import threading
import time
import unittest

from harness import BUILD, LAPSED, LONG_LEASES, Cluster, eventually, generated, grpc, long_run_only, principal, refused
from probe import Probe

NEXT = BUILD / "tests" / "next" / "lapsed-next"
NOTED = 120  # its event
REFUSED = grpc.StatusCode.FAILED_PRECONDITION


class Load:
    """Requests and their ends, at one node after the other, without a pause. A call that is refused or lost is a failure of the test."""

    def __init__(self, cluster):
        self.cluster, self.done, self.fault, self.over = cluster, 0, None, threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)

    def once(self):
        node = self.cluster.nodes[self.done % len(self.cluster.nodes)]
        asked = self.cluster.grants("dev2", "Request", node, subject=principal("dev2"), resource="load/r", actions=["read"], justification="load", duration_ms=60000)
        self.cluster.grants("dev2", "Cancel", node, grant_id=asked.grant.id, reason="load")
        self.done += 1

    def run(self):
        try:
            while not self.over.is_set():
                self.once()
        except Exception as error:  # pylint: disable=broad-except
            self.fault = error

    def goes_on(self):
        done = self.done
        eventually("the load goes on", lambda: self.fault or self.done > done + 3)
        if self.fault:
            raise self.fault

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.over.set()
        self.thread.join()


def note(cluster, node):
    """The command that only the next release has."""
    call = cluster.channel("operator", node).unary_unary("/lapse.v1.Cluster/Note", request_serializer=bytes, response_deserializer=bytes)
    return call(b"", timeout=60)


class Upgrade(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(settings=LONG_LEASES))
        self.level = self.levels()[0]

    def start(self, node, *users):
        """With new channels for the users: old ones may hang (harness.py, renew)."""
        node.start()
        for user in ("operator", "auditor", *users):
            self.cluster.renew(user, node)

    def restart(self, node, program):
        self.assertEqual(node.kill(signal.SIGTERM), 0)
        node.program = program
        self.start(node)
        self.cluster.wait_ready()

    def lead(self, node):
        self.cluster.lapse("operator", "cluster", "transfer", node.id)
        eventually("it leads", lambda: self.cluster.leader() is node)

    def levels(self):
        return [status.level for status in map(self.cluster.status, self.cluster.alive())]

    def refuses_what_is_new(self, node, load):
        """The new command goes nowhere, and everybody lives."""
        with refused(self, REFUSED, f"feature level {self.level + 1}", "cluster upgrade"):
            note(self.cluster, node)
        load.goes_on()
        self.assertEqual([one.process.poll() for one in self.cluster.nodes], [None] * 3)

    def test_G2_one_history_node_by_node_and_back(self):
        cluster, (first, second, third) = self.cluster, self.cluster.nodes
        probe = self.enterContext(Probe(cluster, "old-1"))
        grant = cluster.request_active()
        probe.watch(grant)
        probe.wait_permits(grant)
        with Load(cluster) as load:
            self.restart(first, NEXT)
            self.refuses_what_is_new(first, load)
            self.lead(first)
            self.refuses_what_is_new(first, load)
            said = cluster.lapse("operator", "cluster", "upgrade", "--dry-run", code=5).stdout
            for who in ("node 2", "node 3", "point old-1"):
                self.assertIn(who, said)
            self.restart(first, LAPSED)
            for node in cluster.nodes:
                self.restart(node, NEXT)
                load.goes_on()
            self.assertEqual(self.levels(), [self.level] * 3)
            self.refuses_what_is_new(second, load)
        self.who_is_unheard_of_stands_in_the_way(third)
        with Load(cluster) as load:
            self.raise_level(probe, grant)
            seen = cluster.watch("auditor", third)
            self.assertEqual(next(seen).WhichOneof("kind"), "created")
            note(cluster, second)
            load.goes_on()
            self.read_with_old_programs(seen)
        cluster.assert_one_history()
        self.old_one_is_turned_away(second)

    @long_run_only  # It waits for an event that must not occur.
    def test_the_preference_for_a_leader_rests_while_releases_differ(self):
        cluster, leader, (best, other) = self.cluster, self.cluster.leader(), self.cluster.followers()
        self.restart(other, NEXT)
        cluster.lapse("operator", "cluster", "prefer", best.id)
        time.sleep(8)
        self.assertIs(cluster.leader(), leader)
        self.restart(other, LAPSED)
        eventually("the preferred node leads", lambda: cluster.leader() is best)

    def raise_level(self, probe, grant):
        """An enforcement point of the old release stands in the way; left behind, it denies everything."""
        cluster = self.cluster
        self.assertIn("point old-1", cluster.lapse("operator", "cluster", "upgrade", code=5).stdout)
        self.assertEqual(self.levels(), [self.level] * 3)
        cluster.lapse("operator", "cluster", "upgrade", "--skip-point", "old-1")
        eventually("all are at the next level", lambda: self.levels() == [self.level + 1] * 3)
        eventually("it denies", lambda: not probe.check(grant)["permit"])

    def read_with_old_programs(self, seen):
        """A watcher and an auditor of the old release don't know the event; they miss nothing, and it verifies."""
        cluster, export, keys = self.cluster, self.cluster.dir / "audit.jsonl", self.cluster.dir / "keys.json"
        noted = next(message.event for message in seen if message.WhichOneof("kind") == "event" and message.event.type == NOTED)
        keys.write_text(cluster.said("auditor", "audit", "keys"))
        export.write_text(cluster.said("auditor", "audit", "export"))
        self.assertIn(f'"revision":"{noted.revision}"', export.read_text().replace(" ", ""))
        cluster.lapse("auditor", "audit", "verify", export, "--keys", keys)

    def who_is_unheard_of_stands_in_the_way(self, down):
        """A node that is down since before the others started may be of the old release."""
        down.kill()
        others = [node for node in self.cluster.nodes if node is not down]
        for node in others:
            node.kill(signal.SIGTERM)
            self.start(node, "dev2")
        for node in others:
            eventually("it is ready", node.is_ready)
        said = self.cluster.lapse("operator", "cluster", "upgrade", "--skip-point", "old-1", code=5).stdout
        self.assertRegex(said, f"node {down.id} .*not seen yet")
        self.start(down, "dev2")
        self.cluster.wait_ready()

    def old_one_is_turned_away(self, stopped):
        """One that has the new level in its log ends, so that systemd leaves it; what it says is no damage."""
        cluster = self.cluster
        self.assertEqual(stopped.kill(signal.SIGTERM), 0)
        stopped.program = LAPSED
        stopped.start()
        self.assertEqual(stopped.wait_exit(), 78, stopped.log()[-2000:])
        self.assertIn("upgrade this node first", stopped.log())
        stopped.program = NEXT
        self.start(stopped)
        cluster.wait_ready()
        cluster.assert_one_history()


if __name__ == "__main__":
    generated()
    unittest.main(verbosity=2)
