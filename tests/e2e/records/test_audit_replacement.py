"""Tests that the removal of a node loses no audit records by accident, and how a cluster behaves after a loss
(docs/design/audit.md#replacing-nodes)."""

import contextlib
import json
import re
import shutil
import signal
import sqlite3
import unittest

from tests.support.harness import (
    BULK_REQUESTERS,
    LAPSED,
    WAIT_TIMEOUT_S,
    Cluster,
    eventually,
    grpc,
    principal,
    refused,
    run,
)

SMALL_SNAPSHOTS = {"raft-snapshot-bytes": "1MiB", **BULK_REQUESTERS}


class Replacement(unittest.TestCase):
    def revoke_new_grant(self, cluster):
        grant = cluster.request_active().id
        cluster.lapse("operator", "revoke", grant, "--reason", "done")
        return grant

    def take_snapshots(self, cluster):
        """Writes until every node has a snapshot, so that a restart no longer replays the first records."""
        leader = cluster.leader()
        while not all(node.metric("lapse_snapshots_taken_total") for node in cluster.nodes):
            for i in range(100):
                cluster.grants(
                    "dev2",
                    "Request",
                    leader,
                    subject=principal("dev2"),
                    resource=f"fill/{i}",
                    actions=["read"],
                    justification="j" * 900,
                    duration_ms=60_000,
                )

    def leave_one_copy(self, cluster):
        """Erases the audit databases of two nodes, and returns the third. That node cannot send its records until
        `release` is called, because its reader waits for a catalog that appears to be under construction."""
        self.take_snapshots(cluster)
        holder, *others = cluster.nodes
        for node in cluster.nodes:
            node.kill(signal.SIGTERM)
        holder.launch()
        eventually("the audit database is open", lambda: holder.has_reached("lapse_audit_revision", 1))
        self.set_catalog_version(holder, 0)
        for node in others:
            shutil.rmtree(node.dir / "audit")
            node.launch()
        cluster.wait_ready()
        eventually("the verdict names a node", lambda: "still has to fetch" in self.read_status(cluster))
        return holder

    def set_catalog_version(self, node, version):
        with contextlib.closing(sqlite3.connect(node.dir / "audit/catalog.db", timeout=WAIT_TIMEOUT_S)) as catalog:
            catalog.execute(f"PRAGMA user_version = {version}")

    def release(self, holder):
        self.set_catalog_version(holder, 3)

    def read_status(self, cluster):
        return cluster.output("operator", "cluster", "status")

    def wait_for_voters(self, cluster, n, timeout="2m", code=0):
        return cluster.output("operator", "cluster", "status", "--voters", n, "--timeout", timeout, code=code)

    def check_audit(self, cluster):
        """Returns the findings of `lapse cluster check` about the audit log."""
        lines = cluster.lapse("operator", "cluster", "check", "--output", "json", code=None).stdout.splitlines()
        return [finding for finding in map(json.loads, lines) if finding["check"] == "audit"]

    def check_backups_after_a_loss_in_the_middle(self, cluster):
        """Lets both nodes lose records 101 to 200. The first node has also deleted the earlier records."""
        old, new, late = cluster.dir / "old", cluster.dir / "new", cluster.dir / "late"
        cluster.lapse("operator", "audit", "backup", old)
        pruned, holder = cluster.nodes
        for node in cluster.nodes:
            node.kill(signal.SIGTERM)
        for node in cluster.nodes:
            with contextlib.closing(sqlite3.connect(node.dir / "audit/catalog.db")) as catalog, catalog:
                catalog.execute("ATTACH ? AS segment", [str(next(node.dir.glob("audit/*1.db")))])
                catalog.execute("INSERT INTO gaps SELECT 101, revision, hash FROM records WHERE revision = 200")
                if node is pruned:
                    catalog.execute(
                        "UPDATE about SET oldest = 101, before = (SELECT hash FROM records WHERE revision = 100)"
                    )
                catalog.execute("DELETE FROM records WHERE revision BETWEEN ? AND 200", [1 if node is pruned else 101])
            node.launch()
        self.wait_for_loss(cluster, 100)

        grant = self.revoke_new_grant(cluster)
        query = lambda archive: cluster.output("auditor", "audit", "query", "--export", archive)
        verify = lambda archive: cluster.output("auditor", "audit", "verify", archive, "--keys", archive / "keys")

        # This backup has the only copy of the lost records.
        self.assertIn("is complete: records 1 to", cluster.output("operator", "audit", "backup", old, node=holder))
        self.assertIn("records 1 to", verify(old / "epoch-1"))
        self.assertIn(grant, query(old / "epoch-1"))

        back_up = lambda *flags, **options: cluster.output("operator", "audit", "backup", new, *flags, **options)
        for _ in range(2):
            self.assertIn("records 101 to 200 are lost", back_up("--records", 500, node=holder, code=9))
        self.assertIn("records 1 to 100,", verify(new / "epoch-1"))
        self.assertIn(grant, query(new / "epoch-1-from-201"))
        back_up("--accept-lost-records", node=pruned)
        back_up("--confirm")

        cluster.output("operator", "audit", "backup", late, "--records", 500, node=pruned, code=9)
        for endpoints in f"{pruned.endpoint},{holder.endpoint}", f"{holder.endpoint},{pruned.endpoint}":
            rejected = cluster.output(
                "operator", "audit", "backup", late, "--confirm", "--endpoints", endpoints, code=9
            )
            self.assertIn(f"{holder.endpoint}, which keeps its records: the node may have records 1 to 100", rejected)
            self.assertNotIn(pruned.endpoint, rejected)

        for node in cluster.nodes:
            node.kill()
        shutil.rmtree(holder.dir)
        place = "--node-id", holder.id, "--address", f"{holder.host}:{holder.peer_port}", "--data-dir", holder.dir
        run(LAPSED, "restore", "--from", cluster.dir / "state.backup", *place)
        cluster.nodes = [holder.launch()]
        cluster.wait_ready()
        opening = "operator", "cluster", "open", "--old-nodes-stopped", "--export"
        self.assertIn("lacks records 101 to 200", cluster.output(*opening, new, code=10))
        cluster.lapse(*opening, old)

    def wait_for_loss(self, cluster, n_records):
        eventually(
            f"every node reports {n_records} lost records",
            lambda: all(node.metric("lapse_audit_lost_records") == n_records for node in cluster.nodes),
        )

    def test_G9_the_last_copy_of_a_record_blocks_the_gate_and_the_removal(self):
        with Cluster(settings=SMALL_SNAPSHOTS) as cluster:
            first = self.revoke_new_grant(cluster)
            cluster.lapse("operator", "cluster", "backup", cluster.dir / "state.backup")
            self.take_snapshots(cluster)
            self.revoke_new_grant(cluster)
            backed_up = json.loads(cluster.output("auditor", "audit", "head"))["head"]["revision"]
            backup = ["operator", "audit", "backup", cluster.dir / "backup", "--records", backed_up]
            cluster.lapse(*backup)
            holder = self.leave_one_copy(cluster)

            gate = self.wait_for_voters(cluster, 3, timeout="3s", code=4)
            self.assertIn("audit records. It is safe to restart another node, but do not remove", gate)
            self.assertEqual([finding["result"] for finding in self.check_audit(cluster)], ["ok", "failed", "failed"])
            with refused(self, grpc.StatusCode.FAILED_PRECONDITION, "audit records 1 to", "--discard-audit-records"):
                cluster.call("operator", "Cluster", "RemoveNode", cluster.leader(), node_id=holder.id)
            later = self.revoke_new_grant(cluster)
            self.assertIn(later, cluster.output("auditor", "evidence", later, node=cluster.nodes[1]))
            cluster.output(*backup, node=cluster.nodes[1])
            cluster.output("auditor", "audit", "export", "--from-revision", int(backed_up) + 1, node=cluster.nodes[1])
            self.assertNotIn("is missing records", cluster.nodes[1].log(), "the command needed the missing records")

            holder.kill()
            self.release(holder)
            self.assertIn(
                "audit records 1 to", cluster.output("operator", "cluster", "remove-node", holder.id, code=10)
            )
            self.assertNotIn("are lost", self.read_status(cluster))

            holder.launch()
            self.wait_for_voters(cluster, 3)
            holder.kill()
            cluster.lapse("operator", "cluster", "remove-node", holder.id)
            cluster.nodes.remove(holder)
            for node in cluster.nodes:
                self.assertIn(first, cluster.output("auditor", "evidence", first, node=node))

            self.check_backups_after_a_loss_in_the_middle(cluster)

    def test_G9_a_loss_is_named_and_later_evidence_is_served(self):
        with Cluster(settings=SMALL_SNAPSHOTS) as cluster:
            first = self.revoke_new_grant(cluster)
            holder = self.leave_one_copy(cluster)
            holder.kill()
            cluster.lapse("operator", "cluster", "remove-node", holder.id, "--discard-audit-records")
            cluster.nodes.remove(holder)

            last = int(re.search(r"degraded: audit records 1 to (\d+) are lost", self.wait_for_voters(cluster, 2))[1])
            gap = f"records 1 to {last}"
            self.assertIn(gap, self.check_audit(cluster)[-1]["found"])
            for node in cluster.nodes:
                self.assertEqual(node.metric("lapse_audit_lost_records"), last)
            self.assertIn(gap, cluster.output("auditor", "evidence", first, code=11))
            self.assertIn(gap, cluster.output("auditor", "audit", "query", code=1))

            # A member that never reports must not withdraw the loss, even from nodes that restart.
            cluster.call("operator", "Cluster", "AddNode", cluster.leader(), node_id=4, address="127.0.0.1:1")
            for node in cluster.nodes:
                node.kill(signal.SIGTERM)
                node.launch()
            cluster.wait_ready()
            self.wait_for_loss(cluster, last)
            self.assertIn(f"{gap} are lost", self.read_status(cluster))
            cluster.lapse("operator", "cluster", "remove-node", 4)

            later = self.revoke_new_grant(cluster)
            keys, export = cluster.dir / "keys.json", cluster.dir / "export.jsonl"
            keys.write_text("".join(cluster.output("auditor", "audit", "keys", node=node) for node in cluster.nodes))
            for user, *args in ["auditor", later, "--keys", keys], ["auditor", later[-8:]], ["dev1", later]:
                self.assertIn(later, cluster.output(user, "evidence", *args))
            self.assertIn("REVOKED", cluster.output("auditor", "audit", "query", "--grant", later))
            backup = ["operator", "audit", "backup", cluster.dir / "backup"]
            for code, *command in (
                [0, "auditor", "report"],
                [9, *backup],
                [9, "auditor", "audit", "archive", "--out", cluster.dir / "archive", "--records", 2],
                [0, "auditor", "report", "--archive", cluster.dir / "archive"],
            ):
                printed = " ".join(cluster.output(*command, code=code).split())
                self.assertIn(f"{gap} are lost", printed)
                self.assertNotIn("is complete", printed)
            self.assertEqual(
                json.loads(cluster.lapse(*backup, "--output", "json", code=9).stdout)["lost"],
                [{"first": "1", "last": str(last)}],
            )
            cluster.lapse(*backup, "--confirm")

            whole = cluster.lapse("auditor", "audit", "export", code=9)
            self.assertIn(gap, whole.stderr)
            export.write_text(whole.stdout)
            self.assertIn(
                f"{gap} are missing", cluster.output("auditor", "audit", "verify", export, "--keys", keys, code=11)
            )
            self.assertIn(gap, cluster.output("auditor", "audit", "query", "--keys", keys, code=11))
            export.write_text(cluster.output("auditor", "audit", "export", "--from-revision", last + 1))
            cluster.lapse("auditor", "audit", "verify", export, "--keys", keys)
