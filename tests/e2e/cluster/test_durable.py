"""Tests G1 and G2 with real processes. Under load, each node in turn and then all nodes at once are killed with
SIGKILL.

In each round, writers keep writing to any node that responds, while one node or all three are killed and restarted.
Every acknowledged grant must then be in the acknowledged state at the same revision, or in a later state. All nodes
must have the same digest."""

import random
import threading
import time
import unittest
import uuid

import pytest

from tests.support.harness import BULK_REQUESTERS, Cluster, eventually, grpc, is_sanitized, messages, principal, rounds

pytestmark = [pytest.mark.usefixtures("default_timing"), pytest.mark.slow]

ROUNDS = 10 if is_sanitized() else rounds(12, 50)
WRITERS = 4


class Writer(threading.Thread):
    """Requests, approves and revokes grants, and records each acknowledgement."""

    def __init__(self, cluster, seed):
        super().__init__(daemon=True)
        self.cluster, self.random = cluster, random.Random(seed)
        self.acknowledged = {}  # grant id -> (state, revision of the acknowledgement)
        self.stopped = threading.Event()
        self.acks = 0
        self.last_error = None  # The most recent error of a call.

    def write(self, user, method, **fields):
        """Retries one call with the same request_id, on random nodes, until its outcome is known."""
        request = getattr(
            messages("grants"),
            {"Request": "RequestRequest", "Approve": "DecisionRequest", "Revoke": "EndRequest"}[method],
        )
        message = request(request_id=str(uuid.uuid4()), **fields)
        while True:
            node = self.random.choice(self.cluster.nodes)
            try:
                response = (
                    getattr(self.cluster.stub(user, "Grants", node), method)
                    .future(message, timeout=5)
                    .result(timeout=10)
                )
            except grpc.RpcError as error:
                known = error.code().name not in ("UNAVAILABLE", "UNKNOWN", "DEADLINE_EXCEEDED", "CANCELLED")
                if known:
                    raise
                self.last_error = f"{method} on node {node.id}: {error.code().name} {error.details()}"
                # The old channel may fail with "Socket closed" forever. See Cluster.renew.
                self.cluster.renew(user, node)
                time.sleep(0.01)
                continue
            except (grpc.FutureTimeoutError, grpc.FutureCancelledError, ValueError) as error:
                # Either grpcio missed its own deadline, which no server can cause, or another writer has replaced this
                # channel.
                self.last_error = f"{method} on node {node.id}: {type(error).__name__}"
                self.cluster.renew(user, node)
                continue
            self.acknowledged[response.grant.id] = (response.grant.state, response.revision)
            self.acks += 1
            return response.grant

    def run(self):
        while not self.stopped.is_set():
            grant = self.write(
                "dev1",
                "Request",
                subject=principal("dev1"),
                resource=f"db/t{self.random.randrange(50)}",
                actions=["read"],
                justification="load",
                duration_ms=3_600_000,
            )
            self.write("oncall", "Approve", grant_id=grant.id)
            if self.random.random() < 0.7:
                self.write("operator", "Revoke", grant_id=grant.id, reason="end of load")
            time.sleep(0.02)  # Limit the rate, because each restart reads the whole log.


class Durable(unittest.TestCase):
    def check(self, cluster, acknowledged):
        node = random.choice(cluster.nodes)
        for grant_id, (state, revision) in acknowledged.items():
            response = cluster.grants("auditor", "Get", node, grant_id=grant_id)
            self.assertGreaterEqual(response.revision, revision)
            self.assertGreaterEqual(response.grant.state, state, f"G1 broken: {grant_id} was acknowledged as {state}")
            if response.grant.state == state:
                self.assertLessEqual(response.grant.revision, revision)

    def test_G1_durable_and_G2_one_history_through_kill_9(self):
        with Cluster(settings=BULK_REQUESTERS) as cluster:
            writers = [Writer(cluster, seed) for seed in range(WRITERS)]
            for writer in writers:
                writer.start()
            checked = {}
            for round_ in range(ROUNDS):
                victims = cluster.nodes if round_ % 10 == 9 else [cluster.nodes[round_ % 3]]
                before = sum(w.acks for w in writers)
                try:
                    eventually("some writes", lambda: sum(w.acks for w in writers) > before + 5)
                except AssertionError:
                    self.fail(
                        f"round {round_}: no writes; the writers' last errors are {[w.last_error for w in writers]}"
                    )
                for node in victims:
                    node.kill()
                for node in victims:
                    node.launch()
                for node in cluster.nodes:
                    eventually(f"node {node.id} ready again", node.is_ready)
                known = {}
                for writer in writers:
                    known.update(dict(writer.acknowledged))
                fresh = {g: a for g, a in known.items() if checked.get(g) != a}
                self.check(cluster, fresh)
                checked.update(fresh)
            for writer in writers:
                writer.stopped.set()
            for writer in writers:
                writer.join()
            known = {}
            for writer in writers:
                known.update(writer.acknowledged)
            self.check(cluster, known)
            state = cluster.assert_one_history()
            print(
                f"{ROUNDS} rounds of kill -9, {sum(w.acks for w in writers)} acknowledged writes, {len(known)} grants, "
                f"all there; digest {state.digest} on all nodes at revision {state.revision}"
            )
