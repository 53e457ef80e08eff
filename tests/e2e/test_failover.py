#!/usr/bin/python3
"""How a leader's end is found: its process is gone (at once), it hands over (no election by a hint), it is silent (a majority hears nothing)."""

import signal
import time
import unittest

from harness import Cluster, eventually, generated

Cluster.timing = {}  # elections are the subject

# So long that an election by the timeout can't be taken for one by a hint, however busy the machine is.
PATIENT = {"raft-election-timeout-ms": 5000, "raft-heartbeat-ms": 50}
# For so long a new follower doesn't know which silence is usual, and waits for the whole timeout: LEARN_MS in raft/consensus/consensus_silence.c.
LEARN_S = 60


def sum_of(nodes, metric):
    return sum(node.metric(metric) for node in nodes)


def early(nodes):
    return sum_of(nodes, "lapse_raft_early_elections_total")


class Failover(unittest.TestCase):
    def test_when_the_leaders_process_is_gone_nobody_waits_for_the_timeout(self):
        with Cluster(settings=PATIENT) as cluster:
            for _ in range(3):
                old = cluster.leader()
                term = cluster.status(old).term
                others = [node for node in cluster.nodes if node is not old]
                before = early(others)
                old.kill()
                cluster.request_active(node=others[0])
                leader = cluster.leader()
                self.assertIsNot(leader, old)
                self.assertGreater(cluster.status(leader).term, term)
                eventually("an election by the hint is counted", lambda: early(others) > before)
                for node in others:
                    self.assertIn("peer process has exited", node.log())
                old.start()
                cluster.wait_ready()
            self.assertEqual(sum_of(cluster.nodes, "lapse_raft_false_leader_suspicions_total"), 0)
            cluster.assert_one_history()

    def test_the_end_of_a_follower_is_no_reason_for_an_election(self):
        with Cluster(settings=PATIENT) as cluster:
            leader, follower = cluster.leader(), cluster.followers()[0]
            term = cluster.status(leader).term
            for _ in range(3):
                follower.kill()
                cluster.request_active(node=leader)
                eventually("it is found", lambda: "peer process has exited" in leader.log())
                follower.start()
                cluster.wait_ready()
            self.assertEqual(cluster.status(leader).term, term)
            self.assertEqual(sum_of(cluster.nodes, "lapse_raft_leader_suspicions_total"), 0)

    def test_a_leader_that_stops_in_order_hands_over(self):
        with Cluster(settings=PATIENT) as cluster:
            old = cluster.leader()
            term = cluster.status(old).term
            others = [node for node in cluster.nodes if node is not old]
            self.assertEqual(old.kill(signal.SIGTERM), 0)
            cluster.request_active(node=others[0])
            self.assertEqual(cluster.status(others[0]).term, term + 1, "one election, which the leader asked for")

    def test_a_node_that_was_restarted_counts_nothing_twice(self):
        """What it reads of its log, and what ended while it was down, was in the others' metrics when it happened."""
        with Cluster() as cluster:
            def revoke(n):
                leader = cluster.leader()
                for _ in range(n):
                    cluster.grants("operator", "Revoke", grant_id=cluster.request_active(node=leader).id, reason="over", node=leader)

            def counts(node):
                return node.metric("lapse_grants_revoked_total"), node.metric("lapse_grants_expired_total"), node.metric("lapse_expiry_lateness_seconds_count")

            node = cluster.followers()[0]
            cluster.request_active(duration_ms=1000)
            revoke(5)
            eventually("it counts", lambda: counts(node) == (5, 1, 1))
            node.kill()
            revoke(3)
            node.start()
            cluster.wait_ready()
            eventually("it has caught up", lambda: node.metric("lapse_revision") == cluster.leader().metric("lapse_revision"))
            self.assertEqual(counts(node), (0, 0, 0))
            revoke(2)
            eventually("it counts what is new", lambda: counts(node) == (2, 0, 0))

    def test_a_leader_that_is_silent_is_given_up_before_the_timeout(self):
        # Followers give it up after a third of the timeout for which they were awake: that leaves 8 s for a machine that keeps them waiting.
        with Cluster(settings={"raft-election-timeout-ms": 12000, "raft-heartbeat-ms": 500}) as cluster:
            old = cluster.leader()
            others = [node for node in cluster.nodes if node is not old]
            time.sleep(LEARN_S + 2)
            for node in others:
                cluster.request_active(node=node)  # it has heard the leader since
            self.assertEqual(sum_of(others, "lapse_raft_leader_suspicions_total"), 0)
            old.pause()
            cluster.request_active(node=others[0])
            eventually("they gave it up, and one began an election", lambda: early(others) > 0 and sum_of(others, "lapse_raft_leader_suspicions_total") > 0)
            old.resume()
            cluster.wait_ready()
            cluster.assert_one_history()


if __name__ == "__main__":
    generated()
    unittest.main(verbosity=2)
