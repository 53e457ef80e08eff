"""Tests the backup part of guarantee G10: `lapse cluster backup` under load, and its behaviour when it fails."""

import os
import signal
import stat
import subprocess
import threading
import time
import unittest

from tests.support.harness import (
    LAPSE,
    LAPSED,
    LARGE_WRITES,
    Cluster,
    eventually,
    grpc,
    messages,
    principal,
    refused,
    run,
)

# Together, these grants are far larger than a pipe's buffer.
GRANTS_MIN = 300
LABELS = [{"key": f"label-{i}", "value": "x" * 250} for i in range(16)]
METRIC = "lapse_last_backup_timestamp_seconds"


def id_bytes(grant):
    """Returns the grant ID as a snapshot encodes it."""
    value = 0
    for digit in grant:
        value = value << 5 | "0123456789ABCDEFGHJKMNPQRSTVWXYZ".index(digit)
    return value.to_bytes(16, "big")


def inspect(path):
    return dict(line.split(maxsplit=1) for line in run(LAPSED, "inspect", path).stdout.splitlines() if line[0] != " ")


class Writers:
    """Threads that request access continuously. `acknowledged` has the IDs of their acknowledged requests."""

    def __init__(self, cluster, n=4):
        self.cluster, self.acknowledged, self.stop = cluster, [], threading.Event()
        self.threads = [threading.Thread(target=self.write, args=(i,)) for i in range(n)]

    def write(self, number):
        node = self.cluster.nodes[number % len(self.cluster.nodes)]
        while not self.stop.is_set():
            asked = self.cluster.grants(
                "dev1",
                "Request",
                node,
                subject=principal("dev1"),
                resource=f"db/prod/{number}",
                actions=["read"],
                justification="look at order 4711",
                duration_ms=600_000,
                labels=LABELS,
            )
            self.acknowledged.append(asked.grant.id)

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stop.set()
        for thread in self.threads:
            thread.join()


class Backup(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(settings=LARGE_WRITES))
        with Writers(cls.cluster) as writers:
            eventually("enough grants", lambda: len(writers.acknowledged) >= GRANTS_MIN)
            cls.taken_under_load(writers)

    @classmethod
    def taken_under_load(cls, writers):
        cls.before = list(writers.acknowledged)
        cls.loaded = cls.cluster.dir / "loaded.backup"
        cls.cluster.output("operator", "cluster", "backup", cls.loaded, node=cls.cluster.followers()[0])
        eventually("writes continue", lambda: len(writers.acknowledged) > len(cls.before) + 10)

    def backup(self, *args, node=None, code=0, **kwargs):
        node = node or self.cluster.nodes[0]
        done = self.cluster.lapse(
            "operator", "cluster", "backup", *args, "--endpoints", node.endpoint, code=code, **kwargs
        )
        return done.stdout + done.stderr

    def test_writes_acknowledged_earlier_are_in_a_backup_taken_under_load_from_a_follower(self):
        content = self.loaded.read_bytes()
        missing = [grant for grant in self.before if id_bytes(grant) not in content]
        self.assertEqual(missing, [])
        output = inspect(self.loaded)
        # The line reads "0 in force, N pending, ...".
        self.assertGreaterEqual(int(output["grants"].split()[3]), len(self.before))
        self.assertEqual(stat.S_IMODE(self.loaded.stat().st_mode), 0o600)

    def test_its_content_matches_the_state_of_the_cluster(self):
        path = self.cluster.dir / "quiet.backup"
        state = self.cluster.assert_one_history()
        self.backup(path)
        output = inspect(path)
        self.assertEqual(
            (int(output["revision"]), output["digest"], output["cluster"]),
            (state.revision, state.digest, state.cluster),
        )
        content = bytearray(path.read_bytes())
        content[len(content) // 2] ^= 1
        path.write_bytes(content)
        damaged = run(LAPSED, "inspect", path, check=False)
        self.assertEqual(damaged.returncode, 65)
        self.assertIn("quiet.backup at byte ", damaged.stderr)

    def stuck(self, node):
        """Starts a client that has received part of a backup and is blocked writing it."""
        environment = {**self.cluster.environment("operator"), "LAPSE_ENDPOINTS": node.endpoint}
        client = subprocess.Popen(
            [LAPSE, "cluster", "backup", "-"], env=environment, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
        )
        self.addCleanup(client.stdout.close)
        self.assertTrue(client.stdout.read(1))
        return client

    def test_one_backup_runs_at_a_time_and_a_killed_client_does_not_block_the_next(self):
        node = self.cluster.nodes[1]

        def is_refused():  # The second backup is accepted if the machine was so busy that the first backup timed out.
            try:
                self.cluster.stub("operator", "Cluster", node).Backup(messages("cluster").BackupRequest(), timeout=60)
            except grpc.RpcError as error:
                return "already writing another backup" in error.details()

        client = self.stuck(node)
        eventually("a second one is refused", is_refused)
        # Another node can write a backup meanwhile, and this node serves all other calls.
        self.backup(self.cluster.dir / "other.backup", node=self.cluster.nodes[2])
        self.cluster.request_active(node=node)
        client.kill()
        client.wait()
        self.backup(self.cluster.dir / "next.backup", node=node)
        inspect(self.cluster.dir / "next.backup")

    def test_a_full_disk_leaves_no_file_and_reports_no_success(self):
        small_files = ["env", "--ignore-signal=XFSZ", "prlimit", "--fsize=300000"]
        node = self.cluster.nodes[2]
        known = node.metric(METRIC)
        output = self.backup(self.cluster.dir / "full.backup", node=node, code=1, place=small_files)
        self.assertIn("cannot write", output)
        self.assertEqual(list(self.cluster.dir.glob("full.backup*")), [])
        self.assertEqual(node.metric(METRIC), known)
        self.backup(self.cluster.dir / "full.backup", node=node)

    def test_a_backup_overwrites_no_file_and_a_directory_keeps_the_newest_backups(self):
        path = self.cluster.dir / "kept"
        path.write_text("mine")
        self.assertIn("--force", self.backup(path, code=10))
        self.assertEqual(path.read_text(), "mine")
        self.backup(path, "--force")
        inspect(path)
        nightly = self.cluster.dir / "nightly"
        nightly.mkdir()
        for name in ("lapse-20250101T000000Z.backup", "lapse-20250102T000000Z.backup", "notes"):
            (nightly / name).write_text("old")
        self.backup(nightly, "--keep", "2")
        left = sorted(file.name for file in nightly.iterdir())
        self.assertEqual((left[0], left[2]), ("lapse-20250102T000000Z.backup", "notes"))
        inspect(nightly / left[1])

    def test_its_timestamp_survives_a_restart(self):
        node = self.cluster.nodes[0]
        began = time.time()
        self.backup(self.cluster.dir / "aged.backup", node=node)
        self.assertLess(abs(node.metric(METRIC) - began), 60)
        known = node.metric(METRIC)
        eventually("the timestamp is stored", lambda: (node.dir / "backup").exists())
        node.kill(signal.SIGTERM)
        node.start()
        self.assertEqual(node.metric(METRIC), known)

    def test_only_operators_can_take_a_backup(self):
        path = self.cluster.dir / "stolen"
        self.assertIn("only operators", self.cluster.output("auditor", "cluster", "backup", path, code=2))
        self.assertFalse(os.path.exists(path))

    def test_a_confirmation_tolerates_the_uncertainty_of_cluster_time(self):
        with Cluster(nodes=1) as cluster:
            node = cluster.nodes[0]
            now_ms = cluster.status(node).time_ms
            with refused(self, grpc.StatusCode.INVALID_ARGUMENT, "in the future"):
                cluster.call("operator", "Cluster", "ConfirmBackup", time_ms=now_ms + 3600 * 1000)
            self.assertEqual(node.metric(METRIC), 0)
            cluster.call("operator", "Cluster", "ConfirmBackup", time_ms=now_ms + 5000)
            self.assertEqual(node.metric(METRIC), (now_ms + 5000) // 1000)
