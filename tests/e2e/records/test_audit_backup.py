"""Tests `lapse audit backup`, and that nodes delete only the audit records whose backup was confirmed."""

import concurrent.futures
import os
import shutil
import signal
import subprocess
import unittest

import pytest

from tests.support import documents
from tests.support.audit_segments import read_oldest_revision, start_with_small_segments
from tests.support.harness import (
    BUILD,
    BULK_REQUESTERS,
    LAPSE,
    LAPSED,
    LARGE_WRITES,
    Cluster,
    eventually,
    grpc,
    principal,
    refused,
    run,
)

METRIC = "lapse_last_audit_backup_timestamp_seconds"
SEGMENT_RECORDS = 65536
CONFIRM = "audit", "backup", "audit", "--confirm"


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

    def test_a_full_file_replaces_the_latest_records_only_if_it_has_all_of_them(self):
        """The suite `power` interrupts such runs."""
        cluster, archive = self.start(nodes=1)
        for _ in range(4):
            grant = cluster.request_active()
        back_up(cluster)
        cluster.request_active()
        back_up(cluster, "--records", 2)
        self.assertIn(grant.id, cluster.output("auditor", "audit", "query", "--export", min(archive.glob("0*.gz"))))
        back_up(cluster, "--confirm")

    def test_a_damaged_or_incomplete_backup_is_not_confirmed(self):
        cluster, archive = self.start(nodes=1)
        for _ in range(8):
            cluster.request_active()
        back_up(cluster, "--records", 5)
        first, second, *_, last = sorted(archive.glob("0*.gz"))
        for file, code, reason in (first, 9, "oldest record is 1"), (second, 11, "lacks the file"):
            file.rename(archive / "aside")
            self.assertIn(reason, back_up(cluster, "--confirm", code=code))
            (archive / "aside").rename(file)
        for file in last, first:
            intact = file.read_bytes()
            file.write_bytes(intact[: len(intact) // 2])
            if file == first:
                os.utime(archive / "verified", (0, 0))  # The daily verification is due.
            self.assertIn(file.name, back_up(cluster, "--confirm", code=11))
            file.write_bytes(intact)
        self.assertEqual(cluster.nodes[0].metric(METRIC), 0)
        back_up(cluster, "--confirm")

    def start_with_files(self, n_files):
        """Returns a cluster, and its backup with at least `n_files` files of one record each."""
        cluster, archive = self.start(nodes=1)
        while cluster.status(cluster.nodes[0]).revision < n_files:
            cluster.request_active()
        back_up(cluster, "--records", 1)
        return cluster, archive, sorted(archive.glob("0*.gz"))

    def test_new_records_are_saved_before_an_old_file_fails_its_verification(self):
        cluster, archive, files = self.start_with_files(10)
        files[0].write_bytes(b"damaged")
        os.utime(archive / "verified", (0, 0))
        for command in ["backup", archive.parent], ["archive", "--out", archive]:
            cluster.request_active()
            self.assertIn(files[0].name, cluster.output("operator", "audit", *command, "--records", 1, code=11))
            self.assertEqual(len(list(archive.glob("0*.gz"))), cluster.status(cluster.nodes[0]).revision)

    def test_the_verification_advances_in_steps_and_resumes_after_a_kill(self):
        cluster, archive, files = self.start_with_files(200)
        os.utime(archive / "verified", (0, 0))
        self.assertIn("has reached record 64,", cluster.lapse("operator", *CONFIRM, cwd=cluster.dir).stderr)

        # The next run blocks when it opens the pipe, and is killed there.
        intact = [file.read_bytes() for file in files]
        files[99].unlink()
        os.mkfifo(files[99])
        command = [LAPSE, "audit", "backup", archive.parent]
        with subprocess.Popen(command, env=cluster.environment("operator")) as job, files[99].open("wb"):
            job.kill()
            job.wait()
        files[99].unlink()
        files[99].write_bytes(intact[99])

        files[97].write_bytes(b"damaged after its verification")
        self.assertIn("has reached record 162,", cluster.lapse("operator", *CONFIRM, cwd=cluster.dir).stderr)
        self.assertEqual(cluster.lapse("operator", *CONFIRM, cwd=cluster.dir).stderr, "")
        os.utime(archive / "verified", (0, 0))
        back_up(cluster)
        self.assertIn(files[97].name, back_up(cluster, code=11))
        self.assertIn(files[97].name, back_up(cluster, "--confirm", code=11))

    def test_a_node_keeps_the_records_that_the_verification_has_not_reached(self):
        cluster = Cluster(nodes=1, settings={"audit-keep-bytes": 1})
        self.addCleanup(cluster.__exit__, None, None, None)
        start_with_small_segments(cluster, 10)
        (node,) = cluster.nodes
        while cluster.status(node).revision < 100:
            cluster.request_active()
        back_up(cluster, "--records", 1)
        (cluster.dir / "audit/epoch-1/verified").unlink()
        back_up(cluster, "--confirm")
        eventually("six segments are deleted", lambda: read_oldest_revision(cluster, node) >= 61)
        eventually("the later segments are closed", lambda: not (node.dir / "audit/000000000081.db-wal").exists())
        self.assertEqual(read_oldest_revision(cluster, node), 61)
        back_up(cluster, "--confirm")
        eventually("the later segments are deleted", lambda: read_oldest_revision(cluster, node) > 90)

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
            self.assertIn("differs from the cluster's", back_up(cluster, *args, code=11))

        node.kill()
        shutil.rmtree(node.dir)
        place = ["--node-id", 1, "--address", f"{node.host}:{node.peer_port}", "--data-dir", node.dir]
        run(LAPSED, "restore", "--from", cluster.dir / "state", *place)
        node.launch()
        back_up(cluster)
        self.assertEqual(len(list(archive.parent.glob("epoch-*/latest.jsonl.gz"))), 2)
        self.assertEqual(read_files(archive), evidence)

    @pytest.mark.long
    def test_a_node_deletes_records_only_after_it_has_received_a_confirmation(self):
        cluster, archive = self.start(settings=BULK_REQUESTERS | {"audit-keep-bytes": 1})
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


class FullDisks(unittest.TestCase):
    """Follows "Free a full disk" in docs/operations/audit-storage.md. Each node has a small file system."""

    def setUp(self):
        sizes = {"raft-segment-bytes": "4MiB", "raft-disk-reserve-bytes": "2MiB", "audit-reserve-bytes": "1MiB"}
        self.cluster = cluster = Cluster(settings=LARGE_WRITES | sizes)
        self.addCleanup(cluster.__exit__, None, None, None)
        cluster.settings["config"] = self.config = cluster.dir / "lapsed.conf"
        self.config.write_text("")
        for node in cluster.nodes:
            node.dir.mkdir()
            if run("mount", "-t", "tmpfs", "-o", "size=128m,mode=0700", "tmpfs", node.dir, check=False).returncode:
                self.skipTest("mounting requires root")
            self.addCleanup(run, "umount", "-l", node.dir)
        start_with_small_segments(cluster, 500)

    def fill_disks(self):
        """Writes about 10 MiB of records, and shrinks the file systems until they have no free space."""
        cluster = self.cluster
        client = cluster.leader().endpoint, *cluster.pki.files("dev2")
        for prefix, count in ("db/table", 1500), ("ci/job", 4500):
            run(BUILD / "tests/e2e/request-grants", *client, prefix, count, 3600000, "x" * 1000)
        for node in cluster.nodes:
            eventually("the segments are closed", lambda: len(list(node.dir.glob("audit/0*-wal"))) <= 1)
            size = lambda: f"remount,size={shutil.disk_usage(node.dir).used}"
            eventually("the disk is full", lambda: run("mount", "-o", size(), node.dir, check=False).returncode == 0)
        for node in cluster.nodes:
            eventually("the node reports full disks", lambda: node.metric("lapse_disks_full") == 1)

    def use_up_reserves(self):
        """Revokes so many grants that their records do not fit."""
        cluster = self.cluster
        cluster.lapse("operator", "revoke", "--resource", "db/*", "--reason", "incident")
        for node in cluster.nodes:
            eventually("the writes fail", lambda: "cannot write to the audit database" in node.log())

    def recover(self, apply_setting, is_reserve_used_up=False):
        cluster, runbook = self.cluster, ("docs/operations/audit-storage.md", "bash", "## Free a full disk")
        first = cluster.request_active()
        bystander = cluster.request_active(resource="web/wiki")
        self.fill_disks()
        if is_reserve_used_up:
            self.use_up_reserves()
        role = "cluster", "roles", "set", principal("outsider"), "operator", "--yes"
        self.assertIn("disk", cluster.lapse("operator", *role, code=None).stderr)

        save, confirm = map(str.strip, documents.blocks(*runbook))
        save += " --records 500"  # A file holds one segment, as with the default sizes.
        run_step = lambda command: run("bash", "-ec", command, env=cluster.environment("operator"), cwd=cluster.dir)
        saved = run_step(save)
        self.assertEqual("are outstanding" in saved.stderr, is_reserve_used_up, saved.stderr)
        self.assertEqual("is complete" in saved.stdout, not is_reserve_used_up, saved.stdout)
        if is_reserve_used_up:  # An export must never omit records.
            cluster.lapse("auditor", "audit", "export", "--timeout", "500ms", code=4)
        self.config.write_text(documents.block(runbook[0], "keep-bytes", heading=runbook[2]).replace("5GiB", "1MiB"))
        for node in cluster.nodes:
            apply_setting(node)
        self.assertEqual([read_oldest_revision(cluster, node) for node in cluster.nodes], [1, 1, 1])
        run_step(confirm)

        for node in cluster.nodes:
            eventually("the oldest records are deleted", lambda: read_oldest_revision(cluster, node) > first.revision)
            for metric in "lapse_disk_low", "lapse_audit_full", "lapse_disks_full":
                eventually(f"{metric} is 0", lambda: node.metric(metric) == 0)
        cluster.lapse("operator", *role)
        cluster.request_active()
        archive = cluster.dir / "audit-backup/epoch-1"
        self.assertIn("is complete: records 1 to", run_step(save).stdout)
        records = cluster.output("auditor", "audit", "query", "--export", archive, "--grant", first.id)
        self.assertIn(first.id, records)
        self.assertEqual("REVOKED" in records, is_reserve_used_up)
        self.assertIn("ACTIVE", cluster.output("dev1", "get", bystander.id))

    def reload(self, node):
        node.process.send_signal(signal.SIGHUP)

    def restart(self, node):
        """The Helm chart restarts the pods to change a setting, and waits until each is ready."""
        self.assertEqual(node.kill(signal.SIGTERM), 0)
        node.start()

    def test_an_existing_operator_frees_the_disks_of_running_nodes(self):
        self.recover(self.reload)

    @pytest.mark.long
    def test_an_existing_operator_frees_the_disks_with_a_rolling_restart(self):
        self.recover(self.restart)

    @pytest.mark.long
    def test_the_disks_of_running_nodes_are_freed_after_the_reserves_are_used_up(self):
        self.recover(self.reload, is_reserve_used_up=True)

    def test_the_disks_are_freed_with_a_rolling_restart_after_the_reserves_are_used_up(self):
        self.recover(self.restart, is_reserve_used_up=True)
