"""Tests nodes that replicate but do not store their data: their files are deleted, or their audit writes fail."""

import concurrent.futures
import shutil
import unittest

import pytest

from tests.fault.long_log import approve_load_automatically
from tests.support.harness import BUILD, LAPSED, LARGE_WRITES, Cluster, eventually, grpc, principal, refused, run

pytestmark = pytest.mark.no_sanitizer

GATE = "cluster", "status", "--voters", "3"


class StorageFindings(unittest.TestCase):
    def setUp(self):
        self.cluster = cluster = Cluster(settings=LARGE_WRITES)
        self.switches = [cluster.dir / f"failing{node.id}" for node in cluster.nodes]
        for node, switch in zip(cluster.nodes, self.switches):
            node.place = ["env", f"LD_PRELOAD={BUILD}/tests/fault/libhung-disk.so", f"FAILING_AUDIT={switch}"]
        self.enterContext(cluster)
        self.grant, self.bystander = cluster.request_active(), cluster.request_active(resource="web/wiki")
        for node in cluster.nodes:
            cluster.call("operator", "Audit", "Head", node)  # Waits until the records are written.

    def wait_for_culprits(self, name, *ids):
        expected = {(f"node {id}", "critical") for id in ids}
        for node in self.cluster.nodes:
            findings = lambda: [each for each in self.cluster.status(node).findings if each.name == name]
            eventually(f"{name}: {ids}", lambda: {(each.culprit, each.severity) for each in findings()} == expected)

    def assert_gate_fails(self, reason):
        """On a busy machine, the short timeout can cause another error first."""
        run_gate = lambda: self.cluster.output("operator", *GATE, "--timeout", "500ms", code=4)
        eventually("the gate names the reason", lambda: reason in run_gate())

    def revoke(self):
        revoked = self.cluster.grants("operator", "Revoke", grant_id=self.grant.id, reason="still possible")
        self.assertEqual(self.cluster.grants("dev1", "Get", grant_id=self.bystander.id).grant, self.bystander)
        return revoked

    def test_deleted_files_fail_the_gate_and_the_nodes_still_serve_a_backup(self):
        cluster, (emptied, restored, removed) = self.cluster, self.cluster.nodes
        for path in [path for path in emptied.dir.rglob("*") if path.is_file()]:
            path.unlink(missing_ok=True)
        eventually("the directory is gone", lambda: shutil.rmtree(removed.dir, True) or not removed.dir.exists())
        self.wait_for_culprits("files_missing", 1, 3)
        shutil.move(shutil.copy(restored.dir / "vote-0", cluster.dir), restored.dir / "vote-0")
        self.wait_for_culprits("files_missing", 1, 2, 3)
        self.assert_gate_fails("node 1 has lost files")
        self.assertIn("files of the Raft log were deleted", emptied.log())
        self.revoke()
        for node in emptied, removed:
            cluster.output("operator", "cluster", "backup", cluster.dir / f"{node.id}.backup", node=node)
            run(LAPSED, "inspect", cluster.dir / f"{node.id}.backup")

    def test_failing_audit_reads_are_reported_and_cause_only_one_repair(self):
        cluster, node, switch = self.cluster, self.cluster.followers()[0], self.cluster.dir / "unreadable"
        node.kill()
        switch.touch()
        node.place.append(f"UNREADABLE_AUDIT={switch}")
        node.start()
        cluster.renew("operator", node)
        self.wait_for_culprits("audit_unwritable", node.id)
        self.assertEqual(len(list(node.dir.glob("audit/*.bad-*[0-9]"))), 1)
        switch.unlink()
        self.wait_for_culprits("audit_unwritable")
        cluster.lapse("operator", *GATE)

    def test_failing_audit_writes_fail_the_gate_until_they_succeed(self):
        cluster = self.cluster
        for switch in self.switches[:2]:
            switch.touch()
        self.revoke()
        self.wait_for_culprits("audit_unwritable", 1, 2)
        self.assert_gate_fails("node 1 cannot write its audit records")

        # A backup prefers the node that has all records, and does not mistake a failing node for another history.
        backup = "operator", "audit", "backup", cluster.dir / "backup"
        self.assertIn("has only records", cluster.output(*backup, node=cluster.nodes[0]))
        self.assertIn("is complete", cluster.output(*backup))
        self.assertIn("no responding node has written", cluster.output(*backup, node=cluster.nodes[0], code=4))

        for switch in self.switches[:2]:
            switch.unlink()
        self.wait_for_culprits("audit_unwritable")
        cluster.lapse("operator", *GATE)

    def test_G9_new_grants_are_refused_only_while_no_node_can_write_its_audit_database(self):
        cluster, leader = self.cluster, self.cluster.leader()
        labels = [{"key": f"k{i:02}", "value": "v" * 250} for i in range(16)]
        fields = {"subject": principal("dev2"), "resource": "load/table", "actions": ["read"], "labels": labels}
        request = lambda: cluster.grants("dev2", "Request", justification="j" * 1000, duration_ms=600_000, **fields)
        is_blocked = lambda: "audit_blocked" in {each.name for each in cluster.status(leader).findings}
        approve_load_automatically(cluster)
        self.grant, self.bystander = request().grant, request().grant
        writer = self.switches[cluster.followers()[0].id - 1]
        for switch in set(self.switches) - {writer}:
            switch.touch()
        with concurrent.futures.ThreadPoolExecutor(16) as pool:
            while leader.metric("lapse_audit_queue_bytes") < 17 << 20:
                list(pool.map(lambda _: request(), range(100)))
        self.wait_for_culprits("audit_unwritable", *(n.id for n in cluster.nodes if self.switches[n.id - 1] != writer))
        request()

        writer.touch()
        request()  # The last writer fails only when it has a record.
        eventually("the status reports the refusal", is_blocked)
        with refused(self, grpc.StatusCode.RESOURCE_EXHAUSTED, "no node can write its audit database"):
            request()
        cluster.grants("operator", "Revoke", grant_id=self.grant.id, reason="still possible")
        cluster.output("operator", "lock", "subject", "user:dev1", "--reason", "still possible", "--yes")
        self.assertEqual(cluster.grants("dev2", "Get", grant_id=self.bystander.id).grant, self.bystander)

        writer.unlink()
        eventually("one node can write again", lambda: not is_blocked())
        request()
        query = "audit", "query", "--type", "LOCKED", "--timeout", "2m"
        self.assertIn("user:dev1", cluster.output("auditor", *query, node=cluster.nodes[self.switches.index(writer)]))
