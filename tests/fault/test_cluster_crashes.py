"""Tests G9 with default sizes: all nodes are killed repeatedly under load, just before their snapshots fall due.

With `pytest-3 -s`, the test prints the duration of each restart. It needs 2 GB of memory and 3 GB of disk space."""

import concurrent.futures
import time
import unittest

import pytest

from tests.fault import long_log
from tests.support.harness import BULK_REQUESTERS, Cluster, eventually, grpc, kill_at_once, message, principal, rounds

pytestmark = [pytest.mark.long, pytest.mark.no_sanitizer, pytest.mark.slow, pytest.mark.alone]

ROUNDS = rounds(2, 10)
REVOCATIONS_PER_ROUND = 100
LOG_BYTES = 62 * long_log.MIB  # The rest of the default raft.snapshot-bytes, 64 MiB, is left for the rounds.


def measure_log(node):
    return sum(len(path.read_bytes().rstrip(b"\0")) for path in node.dir.glob("*.segment"))


class ClusterCrashes(unittest.TestCase):
    def setUp(self):
        self.cluster = cluster = self.enterContext(Cluster(settings=long_log.NO_RATE_LIMITS | BULK_REQUESTERS))
        self.acknowledged = []
        long_log.approve_load_automatically(cluster)
        while (left := LOG_BYTES - measure_log(cluster.leader())) > 0:
            long_log.add_grants(cluster, left // 300 + 100, "order 4711 hangs, and the customer waits for a refund")
        self.wait_for_records()

    def wait_for_records(self):
        for node in self.cluster.nodes:
            self.cluster.wait_for_audit(node)

    def revoke_until_killed(self, node):
        self.cluster.renew("dev1", node)
        self.cluster.renew("operator", node)
        requester, operator = (self.cluster.stub(user, "Grants", node) for user in ("dev1", "operator"))
        request = message("Grants", "Request")(
            subject=principal("dev1"),
            resource="load/orders",
            actions=["read"],
            justification="x",
            duration_ms=3_600_000,
        )
        while node.process.poll() is None:
            try:
                grant = requester.Request(request, timeout=5).grant
                operator.Revoke(
                    message("Grants", "Revoke")(grant_id=grant.id, reason="incident", wait="COMMITTED"), timeout=5
                )
                self.acknowledged.append(grant.id)
            except grpc.RpcError:
                time.sleep(0.01)

    def kill_under_load(self):
        nodes, goal = self.cluster.nodes, len(self.acknowledged) + REVOCATIONS_PER_ROUND
        with concurrent.futures.ThreadPoolExecutor(len(nodes)) as pool:
            writers = pool.map(self.revoke_until_killed, nodes)
            try:
                eventually("enough revocations", lambda: len(self.acknowledged) >= goal)
            finally:
                kill_at_once(*(node.process.pid for node in nodes))
            list(writers)
        for node in nodes:
            node.wait_exit()

    def test_G9_every_acknowledged_revocation_is_in_a_verified_export_after_all_nodes_crash(self):
        cluster = self.cluster
        bystander = cluster.request_active(duration_ms=86_400_000)
        for _ in range(ROUNDS):
            self.kill_under_load()
            self.assertEqual(list(cluster.dir.glob("node*/*.snapshot")), [], "the whole log is replayed")
            began = time.monotonic()
            for node in cluster.nodes:
                node.launch()
            cluster.wait_ready()
            print(
                f"all nodes are ready after {time.monotonic() - began:.1f} s, with {bystander.revision} events",
                flush=True,
            )
        self.wait_for_records()
        for node in cluster.nodes:
            self.assertNotIn("audit records are lost", node.log())
        revoked = long_log.read_revoked_ids(cluster, bystander.revision)
        self.assertEqual(set(self.acknowledged) - revoked, set())
        self.assertNotIn(bystander.id, revoked)
        self.assertIn("ACTIVE", cluster.output("dev1", "get", bystander.id))
