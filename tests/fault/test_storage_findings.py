"""Tests nodes that replicate but do not store their data: their files are deleted, or their audit writes fail."""

import shutil
import unittest

import pytest

from tests.support.harness import BUILD, LAPSED, Cluster, eventually, run

pytestmark = pytest.mark.no_sanitizer

GATE = "cluster", "status", "--voters", "3"


class StorageFindings(unittest.TestCase):
    def setUp(self):
        self.cluster = cluster = Cluster()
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
