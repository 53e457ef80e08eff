#!/usr/bin/python3
"""G10 with real processes: a cluster is back from a backup, or from one survivor, as a new epoch; nothing that was revoked comes back to life."""

import re
import shlex
import shutil
import unittest

import documents
from harness import LAPSED, Cluster, eventually, generated, grpc, messages, principal, run, spiffe_id


class Restore(unittest.TestCase):
    def check(self, cluster, node, allowed):
        answer = cluster.grants("proxy1", "Check", node, subject=principal("dev1"), resource="db/prod/orders", action="read")
        self.assertEqual(answer.allowed, allowed, answer.verdict)

    def refused(self, cluster, node, user, method, **fields):
        with self.assertRaises(grpc.RpcError) as caught:
            cluster.grants(user, method, node, timeout=60, **fields)
        self.assertEqual(caught.exception.code(), grpc.StatusCode.FAILED_PRECONDITION, caught.exception.details())
        self.assertIn("lapse cluster open", caught.exception.details())

    def alone(self, cluster, node):
        """The only node that is left, for commands that ask all."""
        cluster.nodes = [node]

    def look_and_open(self, cluster, node, grant, state="REVOKED", since=()):
        """Closed: nobody but operators. Open: for everybody, and without what had ended."""
        self.refused(cluster, node, "proxy1", "Check", subject=principal("dev1"), resource="db/prod/orders", action="read")
        self.refused(cluster, node, "dev1", "Request", subject=principal("dev1"), resource="db/x", actions=["read"], justification="x", duration_ms=60000)
        self.assertIn(state, cluster.said("operator", "get", grant.id))
        self.assertIn("nothing was changed", cluster.said("operator", "cluster", "open", code=5))
        self.assertIn("serves only operators", cluster.lapse("operator", "cluster", "check", "--endpoints", node.endpoint, code=1).stdout)
        self.refused(cluster, node, "proxy1", "Check", subject=principal("dev1"), resource="db/prod/orders", action="read")
        cluster.lapse("operator", "cluster", "open", "--old-nodes-stopped", *since)
        self.check(cluster, node, False)
        cluster.request_active(node)
        self.check(cluster, node, True)
        self.attest_restore(cluster)

    def attest_restore(self, cluster):
        """Runs the runbook's commands for the exposure that a restore opens."""
        exposure, = cluster.call("operator", "Enforcement", "ListExposures").exposures
        self.assertEqual((exposure.kind, exposure.scope, exposure.widened), (messages("grant").EXPOSURE_RESTORE, "*", True))
        listing, attestation = (shlex.split(block.replace("4711", str(exposure.id)))[1:]
                                for block in documents.blocks("docs/operations/restore.md", "bash", "## Resolve the exposures"))
        self.assertIn("RESTORE", cluster.said("operator", *listing))
        self.assertEqual(cluster.said("operator", "exposures", "--output", "id").split(), [str(exposure.id)])
        cluster.lapse("operator", *attestation)
        self.assertEqual(len(cluster.call("operator", "Enforcement", "ListExposures").exposures), 0)

    def test_G10_restorable_from_a_backup_on_new_machines(self):
        with Cluster() as cluster:
            grant = cluster.request_active()
            kept = cluster.dir / "lapse.backup"
            cluster.lapse("operator", "cluster", "backup", kept)
            cluster.grants("operator", "Revoke", grant_id=grant.id, reason="laptop stolen")
            cluster.lapse("operator", "lock", "subject", principal("dev2"), "--reason", "laptop stolen")
            export = cluster.dir / "export.jsonl"
            export.write_text(cluster.said("auditor", "audit", "export"))
            for node in cluster.nodes:
                node.kill()
            first, second, old = cluster.nodes
            for node in first, second:
                shutil.rmtree(node.dir)
            said = run(LAPSED, "restore", "--from", kept, "--node-id", 1, "--address", f"127.0.0.1:{first.peer_port}", "--data-dir", first.dir,
                       "--keep-grants").stdout
            self.assertRegex(said, r"cluster +test-\w+, node 1\n")
            self.alone(cluster, first.start())
            cluster.wait_ready()
            # It was revoked after the backup, which only the export knows.
            self.look_and_open(cluster, first, grant, "ACTIVE", ["--export", export])
            self.assertIn(principal("dev2"), cluster.said("operator", "locks"))
            # Nodes of the new epoch join; one of the old cluster can't.
            name = re.search(r"lapsed join --cluster (\S+)", said).group(1)
            self.assertIn(name, cluster.said("operator", "cluster", "status"))
            run(LAPSED, "join", "--cluster", name, "--node-id", 2, "--data-dir", second.dir)
            cluster.settings["node-join"] = f"1=127.0.0.1:{first.peer_port}"
            second.start()
            old.start()
            cluster.lapse("operator", "cluster", "add-node", "2", f"127.0.0.1:{second.peer_port}")
            eventually("node 2 votes", lambda: [n.role for n in cluster.status(first).nodes] == ["voter", "voter"])
            eventually("node 2 is ready", second.is_ready)
            eventually("the old node is turned away", lambda: "belongs to cluster" in old.log())
            self.check(cluster, second, True)
            old.kill()
            second.kill()

    def test_G10_restorable_from_one_survivor(self):
        with Cluster() as cluster:
            grant = cluster.request_active()
            for node in cluster.nodes:
                node.kill()
            survivor = cluster.nodes[1]
            for node in cluster.nodes:
                if node is not survivor:
                    shutil.rmtree(node.dir)
            said = run(LAPSED, "recover", "--data-dir", survivor.dir).stdout
            self.assertIn("Nothing was changed", said)
            run(LAPSED, "recover", "--data-dir", survivor.dir, "--yes", "--operator", spiffe_id("operator"))
            self.alone(cluster, survivor.start())
            cluster.wait_ready()
            self.look_and_open(cluster, survivor, grant)
            # Its audit goes on where it was, over both epochs.
            events = cluster.said("auditor", "audit", "query", "--output", "json")
            for event in "EVENT_INITIALIZED", "EVENT_EPOCH_STARTED", "EVENT_CLUSTER_OPENED":
                self.assertIn(event, events)
            export, keys = cluster.dir / "export.jsonl", cluster.dir / "keys.json"
            export.write_text(cluster.said("auditor", "audit", "export"))
            keys.write_text(cluster.said("auditor", "audit", "keys"))
            cluster.lapse("auditor", "audit", "verify", export, "--keys", keys)
            # Not confirmed yet, and says so: the promises of the nodes that are gone may still run.
            story = cluster.lapse("auditor", "evidence", grant.id, code=None)
            self.assertIn("the cluster was recovered from one node", story.stdout + story.stderr)


if __name__ == "__main__":
    generated()
    unittest.main()
