"""Tests `lapse audit backup`, and that nodes delete only the audit records whose backup was confirmed."""

import concurrent.futures
import os
import shutil
import unittest

import pytest

from tests.support.harness import LAPSED, Cluster, eventually, grpc, refused, run

METRIC = "lapse_last_audit_backup_timestamp_seconds"
SEGMENT_RECORDS = 65536


def back_up(cluster, *args, code=0, node=None, user="operator"):
    return cluster.output(user, "audit", "backup", cluster.dir / "audit", *args, code=code, node=node)


def read_files(directory):
    return {path.name: path.read_bytes() for path in directory.glob("*.gz")}


class AuditBackup(unittest.TestCase):
    def start(self, **options):
        cluster = self.enterContext(Cluster(**options))
        return cluster, cluster.dir / "audit/epoch-1"

    def test_the_backup_has_every_record_and_is_confirmed_to_each_running_node(self):
        cluster, archive = self.start()
        self.assertIn("contains no records", back_up(cluster, "--confirm", code=3))
        for _ in range(4):
            grant = cluster.request_active()
            back_up(cluster, "--records", 5)
            saved = cluster.output("auditor", "audit", "query", "--export", archive, "--keys", archive / "keys")
            self.assertIn(grant.id, saved)
        self.assertIn("only operators", back_up(cluster, "--confirm", user="auditor", code=9))
        with refused(self, grpc.StatusCode.FAILED_PRECONDITION):
            cluster.call("operator", "Cluster", "ConfirmBackup", audit_epoch=2, audit_revision=1)
        with refused(self, grpc.StatusCode.FAILED_PRECONDITION):
            cluster.call("operator", "Cluster", "ConfirmBackup", audit_epoch=1, audit_revision=10**9)
        self.assertEqual([node.metric(METRIC) for node in cluster.nodes], [0, 0, 0])
        back_up(cluster, "--confirm")
        self.assertTrue(all(node.metric(METRIC) > 0 for node in cluster.nodes))
        self.assertEqual([node.metric("lapse_last_backup_timestamp_seconds") for node in cluster.nodes], [0, 0, 0])

    def test_a_damaged_or_incomplete_backup_is_not_confirmed(self):
        cluster, archive = self.start(nodes=1)
        for _ in range(8):
            cluster.request_active()
        back_up(cluster, "--records", 5)
        first, second, *_, last = sorted(archive.glob("0*.gz"))
        for file, code, reason in (first, 9, "oldest record is 1"), (second, 2, "lacks the file"):
            file.rename(archive / "aside")
            self.assertIn(reason, back_up(cluster, "--confirm", code=code))
            (archive / "aside").rename(file)
        for file in last, first:
            intact = file.read_bytes()
            file.write_bytes(intact[: len(intact) // 2])
            if file == first:
                os.utime(archive / "verified", (0, 0))  # The daily verification is due.
            self.assertIn(file.name, back_up(cluster, "--confirm", code=2))
            file.write_bytes(intact)
        self.assertEqual(cluster.nodes[0].metric(METRIC), 0)
        back_up(cluster, "--confirm")

    def test_another_history_never_overwrites_the_backup(self):
        cluster, archive = self.start(nodes=1)
        (node,) = cluster.nodes
        cluster.lapse("operator", "cluster", "backup", cluster.dir / "state")
        node.kill()
        shutil.copytree(node.dir, cluster.dir / "earlier")
        node.start()
        cluster.wait_ready()
        cluster.request_active()
        back_up(cluster)
        evidence = read_files(archive)

        node.kill()
        node.restore_copy(cluster.dir / "earlier")
        node.start()
        cluster.wait_ready()
        for _ in range(3):
            cluster.request_active()
        for args in [], ["--confirm"]:
            self.assertIn("differs from the cluster's", back_up(cluster, *args, code=2))

        node.kill()
        shutil.rmtree(node.dir)
        place = ["--node-id", 1, "--address", f"{node.host}:{node.peer_port}", "--data-dir", node.dir]
        run(LAPSED, "restore", "--from", cluster.dir / "state", *place)
        node.start()
        back_up(cluster)
        self.assertEqual(len(list(archive.parent.glob("epoch-*/latest.jsonl.gz"))), 2)
        self.assertEqual(read_files(archive), evidence)

    @pytest.mark.long
    def test_a_node_deletes_records_only_after_it_has_received_a_confirmation(self):
        cluster, archive = self.start(settings={"audit-keep-bytes": 1})
        leader = cluster.leader()

        def write(number):
            for _ in range(500):
                cluster.grants("operator", "Revoke", leader, grant_id=cluster.request_active(leader).id, reason="done")

        def has_first_record(node):
            export = ["audit", "export", "--from-revision", 1, "--to-revision", 1, "--endpoints", node.endpoint]
            return '"revision":' in cluster.lapse("auditor", *export, code=None).stdout

        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            while cluster.status(leader).revision <= SEGMENT_RECORDS:
                list(pool.map(write, range(8)))
        confirmed = cluster.nodes[0]
        back_up(cluster)
        back_up(cluster, "--confirm", node=confirmed)
        eventually("the deletion", lambda: "deleted audit records" in confirmed.log(), pause_s=1)
        self.assertEqual([has_first_record(node) for node in cluster.nodes], [False, True, True])
        back_up(cluster, node=confirmed)
        self.assertIn("records 1 to", cluster.output("auditor", "audit", "verify", archive, "--keys", archive / "keys"))
