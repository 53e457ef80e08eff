"""Tests how the loss of a leader is detected.

The exit of its process is detected at once. A leader that stops cleanly transfers leadership, so no early election is
needed. A silent leader is replaced when a majority receives nothing from it."""

import contextlib
import signal
import socket
import threading
import time
import unittest

import pytest

from tests.support.harness import LAPSE, Cluster, eventually, run

pytestmark = [pytest.mark.usefixtures("default_timing"), pytest.mark.slow]


# The timeout is long enough that an election caused by it cannot be mistaken for an early election, even on a busy
# machine.
LONG_ELECTION_TIMEOUT = {"raft-election-timeout-ms": 5000, "raft-heartbeat-ms": 50}
# For this many seconds, a new follower is still learning the usual gaps between messages, and waits for the full
# election timeout. See FIRST_WINDOW_MS in raft/consensus/consensus_failure_detector.c.
LEARN_S = 60


def sum_of(nodes, metric):
    return sum(node.metric(metric) for node in nodes)


def early(nodes):
    return sum_of(nodes, "lapse_raft_early_elections_total")


class Failover(unittest.TestCase):
    def test_the_exit_of_the_leaders_process_starts_an_election_before_the_timeout(self):
        with Cluster(settings=LONG_ELECTION_TIMEOUT) as cluster:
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

    def test_the_exit_of_a_follower_causes_no_election(self):
        with Cluster(settings=LONG_ELECTION_TIMEOUT) as cluster:
            leader, follower = cluster.leader(), cluster.followers()[0]
            term = cluster.status(leader).term
            for _ in range(3):
                follower.kill()
                cluster.request_active(node=leader)
                eventually("the leader detects the exit", lambda: "peer process has exited" in leader.log())
                follower.start()
                cluster.wait_ready()
            self.assertEqual(cluster.status(leader).term, term)
            self.assertEqual(sum_of(cluster.nodes, "lapse_raft_leader_suspicions_total"), 0)

    def test_a_leader_that_stops_cleanly_transfers_leadership(self):
        with Cluster(settings=LONG_ELECTION_TIMEOUT) as cluster:
            old = cluster.leader()
            term = cluster.status(old).term
            others = [node for node in cluster.nodes if node is not old]
            self.assertEqual(old.kill(signal.SIGTERM), 0)
            cluster.request_active(node=others[0])
            self.assertEqual(
                cluster.status(others[0]).term, term + 1, "expected exactly one election, started by the transfer"
            )

    def test_a_node_that_was_restarted_counts_nothing_twice(self):
        """Replayed entries, and grants that ended while the node was down, were already counted by the other nodes."""
        with Cluster() as cluster:

            def revoke(n):
                leader = cluster.leader()
                for _ in range(n):
                    cluster.grants(
                        "operator",
                        "Revoke",
                        grant_id=cluster.request_active(node=leader).id,
                        reason="over",
                        node=leader,
                    )

            def counts(node):
                return (
                    node.metric("lapse_grants_revoked_total"),
                    node.metric("lapse_grants_expired_total"),
                    node.metric("lapse_expiry_lateness_seconds_count"),
                )

            node = cluster.followers()[0]
            cluster.request_active(duration_ms=1000)
            revoke(5)
            eventually("the node counts the ended grants", lambda: counts(node) == (5, 1, 1))
            node.kill()
            revoke(3)
            node.start()
            cluster.wait_ready()
            revision = cluster.assert_one_history().revision
            eventually("the node's metrics have caught up", lambda: node.has_reached("lapse_revision", revision))
            self.assertEqual(counts(node), (0, 0, 0))
            revoke(2)
            eventually("the node counts the new revocations", lambda: counts(node) == (2, 0, 0))

    def test_a_silent_leader_is_replaced_before_the_timeout(self):
        # Followers suspect the leader after running for a third of the timeout. That leaves 8 s for scheduling delays.
        with Cluster(settings={"raft-election-timeout-ms": 12000, "raft-heartbeat-ms": 500}) as cluster:
            old = cluster.leader()
            others = [node for node in cluster.nodes if node is not old]
            time.sleep(LEARN_S + 2)
            for node in others:
                cluster.request_active(node=node)  # Ensures that the node has had recent contact with the leader.
            self.assertEqual(sum_of(others, "lapse_raft_leader_suspicions_total"), 0)
            old.pause()
            cluster.request_active(node=others[0])
            eventually(
                "the followers suspect the leader, and one starts an election",
                lambda: early(others) > 0 and sum_of(others, "lapse_raft_leader_suspicions_total") > 0,
            )
            old.resume()
            cluster.wait_ready()
            cluster.assert_one_history()

    def test_a_waiting_revocation_replaces_a_frozen_leader_on_demand(self):
        # The short timeout is 1.2 s. Without a revocation, a new follower would wait for 12 s.
        with Cluster(settings={"raft-election-timeout-ms": 12000, "raft-heartbeat-ms": 500}) as cluster:
            old = cluster.leader()
            others = [node for node in cluster.nodes if node is not old]
            grant = cluster.request_active(node=others[1])
            old.pause()
            cluster.grants("operator", "Revoke", grant_id=grant.id, reason="over", node=others[1])
            eventually("the election is counted", lambda: sum_of(others, "lapse_raft_on_demand_elections_total") > 0)
            self.assertIn("election started on demand", others[0].log() + others[1].log())
            self.assertEqual(sum_of(others, "lapse_raft_false_leader_suspicions_total"), 0)
            old.resume()


class IdleHedgeRelay:
    """Three endpoints for one node, which make a client complete a hedged handshake during its backoff.

    The first 8 connections fail, and the 9th (current) and 10th (standby) stall. The 9th fails shortly before the 11th
    (hedge) opens. Later connections are slow, so that the client moves to the idle hedge."""

    def __init__(self, node, stack):
        self.node, self.stack, self.connections = node, stack, []
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(3)]
        self.endpoints = ",".join(f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners)
        for listener in listeners:
            self.spawn(self.accept, listener)

    def spawn(self, function, *args):
        def call():
            with contextlib.suppress(OSError):
                function(*args)

        threading.Thread(target=call, daemon=True).start()

    def accept(self, listener):
        while True:
            self.connections.append(client := self.stack.enter_context(listener.accept()[0]))
            self.spawn(self.serve, client, len(self.connections))

    def serve(self, client, number):
        if number <= 8:
            client.recv(1)
            client.close()
        if number <= 10:
            return
        if number > 11:
            time.sleep(2.5)
        with socket.create_connection((self.node.host, self.node.client_port)) as server:
            self.spawn(self.forward, client, server)
            if number == 11:
                server.recv(1, socket.MSG_PEEK)
                time.sleep(0.02)
                self.connections[8].close()
                time.sleep(0.025)
            self.forward(server, client)

    def forward(self, source, destination):
        while data := source.recv(65536):
            destination.sendall(data)


class Hedging(unittest.TestCase):
    @pytest.mark.long
    def test_a_waiting_call_starts_when_the_client_moves_to_an_idle_hedge(self):
        cluster = self.enterContext(Cluster(nodes=1))
        for attempt in range(24):  # The hedge opens during the backoff only in some attempts.
            with contextlib.ExitStack() as stack:
                relay = IdleHedgeRelay(cluster.nodes[0], stack)
                # An empty cache hides the node's own address from the client.
                environment = cluster.environment("operator") | {"XDG_CACHE_HOME": str(cluster.dir / str(attempt))}
                run(LAPSE, "locks", "--endpoints", relay.endpoints, env=environment)
