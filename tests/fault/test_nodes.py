"""Tests node failures under load: kills during snapshots, SIGTERM, and exhaustion of disk space, memory and file
descriptors."""

import errno
import os
import pathlib
import random
import re
import signal
import subprocess
import threading
import time
import unittest
import uuid

import pytest

from tests.fault.hostile import Cluster, Raw, eventually, grpc, messages, principal, run
from tests.support.harness import BULK_REQUESTERS, LAPSED, LARGE_WRITES

pytestmark = [pytest.mark.usefixtures("default_timing"), pytest.mark.slow]

MIB = 1 << 20


def large_request(i):
    return messages("grants").RequestRequest(
        request_id=str(uuid.uuid4()),
        subject=principal("dev1"),
        resource=f"load/t{i}",
        actions=["read"],
        justification="j" * 1024,
        duration_ms=3_600_000,
        labels=[{"key": f"k{k}", "value": "v" * 255} for k in range(16)],
    )


class Load(threading.Thread):
    """Sends many large requests concurrently to any node that responds, and records which were acknowledged."""

    def __init__(self, cluster, in_flight=16):
        super().__init__(daemon=True)
        self.cluster, self.in_flight = cluster, in_flight
        self.stopped, self.acknowledged, self.refused = threading.Event(), {}, 0

    def run(self):
        i = 0
        while not self.stopped.is_set():
            node = random.choice(self.cluster.nodes)
            stub = self.cluster.stub("dev1", "Grants", node)
            calls = [stub.Request.future(large_request(i + k), timeout=5) for k in range(self.in_flight)]
            i += self.in_flight
            for call in calls:
                try:
                    answer = call.result()
                    self.acknowledged[answer.grant.id] = answer.revision
                except grpc.RpcError:
                    self.refused += 1
            if not calls[-1].code() == grpc.StatusCode.OK:
                self.cluster.renew("dev1", node)
                time.sleep(0.05)

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stopped.set()
        self.join()

    def wait_for_more_writes(self, n=64):
        before = len(self.acknowledged)
        eventually("writes are acknowledged", lambda: not self.is_alive() or len(self.acknowledged) >= before + n)
        assert self.is_alive(), "the load has ended: its thread's traceback says why"


def assert_no_write_lost(test, cluster, acknowledged, node):
    stub = cluster.stub("auditor", "Grants", node)
    found, token = set(), ""
    while True:
        page = stub.List(messages("grants").ListRequest(page_size=1000, page_token=token), timeout=120)
        found.update(grant.id for grant in page.grants)
        token = page.next_page_token
        if not token:
            break
    missing = set(acknowledged) - found
    test.assertFalse(missing, f"{len(missing)} of {len(acknowledged)} acknowledged grants are gone from node {node.id}")


def assert_clean_logs(test, cluster):
    for node in cluster.nodes:
        for sign in ("Sanitizer", "runtime error", "assertion"):
            test.assertNotIn(sign, node.log(), f"node {node.id}")


class Snapshots(unittest.TestCase):
    """Takes a snapshot after every MiB of log, while nodes are paused, are killed and fall behind."""

    def test_G1_durable_writes_survive_when_nodes_are_killed_around_snapshots(self):
        with Cluster(settings=LARGE_WRITES | {"raft-snapshot-bytes": "1MiB", "raft-segment-bytes": "4MiB"}) as cluster:
            with Load(cluster) as load:
                for round_ in range(3):
                    behind = cluster.followers()[0]
                    behind.kill()
                    for _ in range(2):
                        index = cluster.status(cluster.leader()).snapshot_index
                        eventually("a snapshot", lambda: cluster.status(cluster.leader()).snapshot_index > index)
                    print(f"{time.monotonic():.1f} round {round_} {len(load.acknowledged)} acknowledged", flush=True)
                    behind.launch()
                    # Kill the node while it starts or while it receives the snapshot.
                    time.sleep(random.random() * 0.3)
                    if round_ == 0:
                        behind.kill()
                        behind.launch()
                    elif round_ == 1:
                        leader = cluster.leader()
                        leader.kill()
                        leader.launch()
                    else:
                        paused = cluster.leader()
                        paused.pause()
                        time.sleep(0.7)
                        paused.resume()
                    for node in cluster.nodes:
                        eventually(f"node {node.id} ready again", node.is_ready)
                    load.wait_for_more_writes()
                for node in cluster.nodes:  # Kill all nodes at once, at any stage of their snapshots.
                    node.kill()
                for node in cluster.nodes:
                    node.launch()
                cluster.wait_ready()
                load.wait_for_more_writes()
            state = cluster.assert_one_history()
            for node in cluster.nodes:
                assert_no_write_lost(self, cluster, load.acknowledged, node)
            assert_clean_logs(self, cluster)
            print(f"{len(load.acknowledged)} acknowledged, {load.refused} not; snapshot at {state.snapshot_index}")


class Signals(unittest.TestCase):
    def test_SIGTERM_under_load_ends_with_0_and_loses_nothing_and_SIGHUP_changes_nothing(self):
        # Use a longer election timeout, because an overloaded machine may delay a node by several hundred milliseconds.
        # Only a slow reload may then cause an election.
        with Cluster(settings=LARGE_WRITES | {"raft-election-timeout-ms": 1500}) as cluster:
            with Load(cluster) as load:
                term = cluster.status(cluster.nodes[0]).term
                for _ in range(300):
                    for node in cluster.nodes:
                        node.process.send_signal(signal.SIGHUP)
                    time.sleep(0.001)
                load.wait_for_more_writes()
                self.assertEqual(
                    cluster.status(cluster.nodes[0]).term, term, "a reload is no reason to change the leader"
                )
                for _ in range(2):
                    for node in cluster.nodes:
                        begun = time.monotonic()
                        self.assertEqual(node.kill(signal.SIGTERM), 0, node.log()[-2000:])
                        print(f"node {node.id} ended {time.monotonic() - begun:.2f} s after SIGTERM")
                        node.start()
                load.wait_for_more_writes()
                codes = []
                for node in cluster.nodes:
                    node.process.send_signal(signal.SIGTERM)
                for node in cluster.nodes:
                    codes.append(node.wait_exit())
                self.assertEqual(codes, [0, 0, 0])
                load.stopped.set()
            for node in cluster.nodes:
                node.launch()
            cluster.wait_ready()
            for node in cluster.nodes:
                assert_no_write_lost(self, cluster, load.acknowledged, node)
            assert_clean_logs(self, cluster)


class Descriptors(unittest.TestCase):
    LIMIT = 300

    def test_clients_cannot_exhaust_the_descriptors_of_the_log_and_the_peers(self):
        cluster = Cluster(settings=LARGE_WRITES | {"raft-snapshot-bytes": "1MiB", "raft-segment-bytes": "4MiB"})
        victim = cluster.nodes[0]

        def start_limited():
            with open(victim.log_path, "ab") as log:
                victim.process = subprocess.Popen(
                    ["prlimit", f"--nofile={self.LIMIT}", str(LAPSED), *victim.flags()],
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                )
            return victim

        victim.launch = start_limited
        with cluster, Load(cluster) as load:
            self.assertIn("fewer file descriptors", victim.log())
            load.wait_for_more_writes()
            raws = []
            for _ in range(self.LIMIT + 50):
                try:
                    raws.append(Raw(cluster, "proxy1", victim))
                except OSError:
                    pass  # The node rejected the connection, as expected.
            self.assertGreater(len(raws), 50)
            held = len(os.listdir(f"/proc/{victim.process.pid}/fd"))
            self.assertLess(held, self.LIMIT, "new connections have evicted existing ones")
            index = self.snapshot_index(victim)
            eventually("snapshots are taken", lambda: self.snapshot_index(victim) > index)
            self.assertIsNone(victim.process.poll(), "the node must keep running")
            for raw in raws:
                raw.close()
            eventually("others may call again", lambda: cluster.try_status(victim))
            load.wait_for_more_writes()
            load.stopped.set()
            load.join()
            assert_no_write_lost(self, cluster, load.acknowledged, victim)
        assert_clean_logs(self, cluster)

    def snapshot_index(self, node):
        cluster = node.cluster
        other = next(n for n in cluster.nodes if n is not node)
        self.assertIsNone(node.process.poll(), node.log()[-2000:])
        return cluster.status(other).snapshot_index


def can_mount():
    probe = pathlib.Path(f"/tmp/lapse-mount-{os.getpid()}")
    probe.mkdir()
    done = subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", str(probe)], capture_output=True)
    if done.returncode == 0:
        run("umount", probe)
    probe.rmdir()
    return done.returncode == 0


class DiskFull(unittest.TestCase):
    SIZE_MIB = 64

    def setUp(self):
        if not can_mount():
            self.skipTest("needs the right to mount a tmpfs")
        self.cluster = Cluster(
            settings={
                **BULK_REQUESTERS,
                "raft-snapshot-bytes": "4MiB",
                "raft-segment-bytes": "4MiB",
                "raft-disk-reserve-bytes": "4MiB",
                "audit-reserve-bytes": "4MiB",
            }
        )
        self.victim = self.cluster.nodes[0]
        self.give_small_disk(self.victim)

    def give_small_disk(self, node):
        node.dir.mkdir(mode=0o700)
        run("mount", "-t", "tmpfs", "-o", f"size={self.SIZE_MIB}m,mode=0700", "tmpfs", node.dir)
        self.addCleanup(lambda: run("umount", "-l", node.dir, check=False))

    def fill(self, leave, node=None):
        directory = (node or self.victim).dir
        stat = os.statvfs(directory)
        with open(directory / "filler", "ab", buffering=0) as filler:
            left = stat.f_bavail * stat.f_frsize - leave
            while left > 0:
                try:
                    left -= filler.write(b"f" * min(left, MIB))
                except OSError as error:
                    self.assertEqual(error.errno, errno.ENOSPC)
                    break  # The node, which is still writing, used the remaining space.

    def refusal(self, node):
        """Requests new access on the node. Returns the refusal, or None if access was granted."""
        try:
            self.cluster.stub("dev1", "Grants", node).Request(large_request(0), timeout=10)
            return None
        except grpc.RpcError as error:
            self.assertEqual(error.code(), grpc.StatusCode.RESOURCE_EXHAUSTED, error.details())
            return error.details()

    def test_two_full_disks_of_three_block_only_new_access_and_report_the_cause(self):
        full = self.cluster.nodes[:2]
        self.give_small_disk(full[1])
        with self.cluster as cluster:
            keep = cluster.request_active(resource="disk/keep")
            for node in full:
                self.fill(2 * MIB, node)
            for node in cluster.nodes:
                eventually("new grants are refused", lambda: self.refusal(node))
                self.assertIn("node 1 is low on disk space, node 2 is low on disk space", self.refusal(node))
                eventually("the node reports one full disk", lambda: node.metric("lapse_disks_full") == 1)
                self.assertIn("new grants are refused until most nodes have free disk space", node.log())
            self.assertIn(
                "CRITICAL  new grants are refused until most nodes have free disk space: node 1 is low",
                cluster.lapse("operator", "cluster", "status").stdout,
            )
            for node in cluster.nodes:
                eventually(
                    "every node names the other nodes' full disks",
                    lambda: {"node 1", "node 2"}
                    <= {finding.culprit for finding in cluster.status(node).findings if finding.name == "disk_low"},
                )
            cluster.grants("operator", "Revoke", full[0], grant_id=keep.id, reason="still possible")
            (full[0].dir / "filler").unlink()
            eventually(
                "new grants are accepted after one disk has free space again", lambda: self.refusal(full[1]) is None
            )
            eventually(
                "the disk warning has cleared",
                lambda: "disk" not in cluster.lapse("operator", "cluster", "status").stderr,
            )

    def test_G8_exhausted_inodes_block_only_new_access_even_if_a_new_segment_is_due(self):
        def count_segments(node):
            return len([*node.dir.glob("*.segment")])

        for node in self.cluster.nodes[1:]:
            self.give_small_disk(node)
        self.cluster.settings |= {**LARGE_WRITES, "raft-snapshot-bytes": "64MiB"}
        with self.cluster as cluster:
            revoked, bystander = (cluster.request_active(resource=f"disk/{i}") for i in range(2))
            for i in range(720):  # These requests fill most of the first segment.
                cluster.stub("dev1", "Grants", self.victim).Request(large_request(i), timeout=60)
            for node in cluster.nodes:
                space = os.statvfs(node.dir)
                run("mount", "-o", f"remount,nr_inodes={space.f_files - space.f_ffree}", node.dir)
            eventually("the disks are full", lambda: all(node.metric("lapse_disks_full") for node in cluster.nodes))
            self.assertIn("low on disk space", self.refusal(self.victim))
            segments = count_segments(self.victim)
            while count_segments(self.victim) == segments:
                lock = {"kind": "LOCK_SUBJECT", "target": f"user:{uuid.uuid4()}", "reason": "r" * 512}
                cluster.call("operator", "Locks", "Lock", self.victim, lock=lock)
            for node in cluster.nodes:
                eventually(
                    "the node has started a segment", lambda: node.is_ready() and count_segments(node) > segments
                )
            cluster.grants("operator", "Revoke", grant_id=revoked.id, reason="still possible")
            self.assertEqual(cluster.grants("auditor", "Get", grant_id=bystander.id).grant, bystander)
            for node in cluster.nodes:
                run("mount", "-o", "remount,nr_inodes=1000", node.dir)
            eventually("new grants are accepted again", lambda: self.refusal(self.victim) is None)
            cluster.assert_one_history()

    @pytest.mark.long
    def test_a_data_directory_on_btrfs_causes_a_notice(self):
        node, image = self.cluster.nodes[1], self.cluster.dir / "btrfs.img"
        node.dir.mkdir()
        run("truncate", "--size=256M", image)
        run("mkfs.btrfs", image)
        run("mount", "-o", "loop", image, node.dir)
        self.addCleanup(run, "umount", "-l", node.dir, check=False)
        node.dir.chmod(0o700)
        with self.cluster as cluster:

            def find_notices():
                findings = cluster.status(self.victim).findings
                return [(each.culprit, each.severity) for each in findings if each.name == "disk_copy_on_write"]

            self.assertIn(("node 2", "notice"), eventually("node 2 has reported", find_notices))
            self.assertNotIn(("node 1", "notice"), find_notices())

    def test_full_disks_stop_the_idle_entries_but_block_no_planned_change(self):
        full, idle_entry_s = self.cluster.nodes[:2], 5
        self.give_small_disk(full[1])
        with self.cluster as cluster:

            def is_log_idle():
                index = cluster.status(self.victim).applied_index
                time.sleep(idle_entry_s + 2)
                return cluster.status(self.victim).applied_index == index

            for node in full:
                self.fill(2 * MIB, node)
            eventually("the disks are full", lambda: all(node.metric("lapse_disks_full") for node in cluster.nodes))
            eventually("no entry uses the reserve", is_log_idle)
            cluster.lapse("operator", "cluster", "status", "--voters", 3)
            cluster.lapse("operator", "cluster", "transfer")
            cluster.lapse("operator", "cluster", "remove-node", self.victim.id)
            self.victim.wait_exit()

    def test_one_full_disk_denies_no_access_and_eventually_stops_its_node(self):
        with self.cluster as cluster:
            victim = self.victim
            eventually("the victim leads", lambda: self.lead(victim))
            keep = cluster.request_active(resource="disk/keep")
            self.fill(leave=2 * MIB)
            eventually("the node reports low disk space", lambda: victim.metric("lapse_disk_low") == 1)
            eventually(
                "another node leads", lambda: self.refusal(victim) is None and cluster.leader() not in (None, victim)
            )
            for node in cluster.nodes:
                self.assertIsNone(self.refusal(node))
            cluster.grants("operator", "Revoke", victim, grant_id=keep.id, reason="still possible")
            self.fill(leave=0)
            n = 0
            while victim.process.poll() is None and n < 20000:
                calls = [self.write_on_full_disk(n + k) for k in range(64)]
                n += len(calls)
                for call in calls:
                    call.exception()
            code = victim.process.poll()
            self.assertEqual(code, 74, victim.log()[-2000:])
            print(f"full after {n} writes: exit code {code}")
            others = cluster.nodes[1:]
            victim.process = None
            self.assertIn("space", victim.log()[-2000:].lower())
            for node in others:
                eventually(f"node {node.id} is ready", node.is_ready)
            on_others = cluster.request_active(node=others[0], resource="disk/others")
            (victim.dir / "filler").unlink()
            victim.start()
            self.assertEqual(cluster.grants("auditor", "Get", victim, grant_id=on_others.id).grant.id, on_others.id)
            cluster.assert_one_history()
            assert_clean_logs(self, cluster)

    def lead(self, node):
        cluster = self.cluster
        if cluster.leader() is node:
            return True
        try:
            cluster.stub("operator", "Cluster", cluster.leader()).TransferLeadership(
                messages("cluster").TransferLeadershipRequest(node_id=node.id), timeout=10
            )
        except grpc.RpcError:
            pass
        return cluster.leader() is node

    def write_on_full_disk(self, n):
        """Locks are accepted on a full disk. Each one is written to the log, even if it replaces another."""
        return self.cluster.stub("operator", "Locks", self.victim).Lock.future(
            messages("governance").LockRequest(
                request_id=f"full-{n}",
                lock={"kind": messages("objects").LOCK_RESOURCE, "target": "disk/full", "reason": f"{n:0500}"},
                wait="COMMITTED",
            ),
            timeout=5,
        )


class MemoryShort(unittest.TestCase):
    """One node has less memory than the others, and a requester fills every field to its limit."""

    MIB = 128

    def limit_memory(self):
        """Limits a node's memory with a command prefix that runs it in its own cgroup, or with a setting if cgroups
        cannot be created."""
        group = pathlib.Path(f"/sys/fs/cgroup/memory/lapse-{os.getpid()}")
        try:
            group.mkdir()
            self.addCleanup(lambda: eventually("its processes are gone", lambda: self.removed(group)))
            (group / "memory.limit_in_bytes").write_text(str(self.MIB * MIB))
        except OSError:
            return ["env", f"LAPSED_LIMITS_MEMORY_BYTES={self.MIB}MiB"]
        return ["sh", "-c", f'echo $$ >{group}/cgroup.procs && exec "$@"', "sh"]

    @staticmethod
    def peak_kib(node):
        """Returns the peak memory use of the node's process in KiB."""
        status = pathlib.Path(f"/proc/{node.process.pid}/status").read_text()
        return int(re.search(r"VmHWM:\s*(\d+)", status)[1])

    @staticmethod
    def removed(group):
        try:
            group.rmdir()
            return True
        except OSError as error:
            return error.errno == errno.ENOENT

    @staticmethod
    def request(user, text):
        return messages("grants").RequestRequest(
            request_id=str(uuid.uuid4()),
            subject=principal(user),
            resource=f"load/{uuid.uuid4()}",
            actions=["read"],
            justification=text(1024),
            duration_ms=3_600_000,
            labels=[{"key": f"k{k}", "value": text(255)} for k in range(16)],
        )

    def fill(self, cluster):
        """Sends requests until one is rejected for lack of memory, and returns that error."""

        def text(n):
            return "%0*x" % (n, random.getrandbits(4 * n))

        while True:
            calls = [
                cluster.stub("dev1", "Grants", node).Request.future(self.request("dev1", text), timeout=10)
                for node in cluster.nodes
                for _ in range(16)
            ]
            refused = [call.details() for call in calls if call.code() == grpc.StatusCode.RESOURCE_EXHAUSTED]
            if refused:
                return refused[0]

    def is_accepted(self, cluster, user):
        """Sends a request and returns whether it was accepted. It may be rejected because memory is short for all
        users, but never because of the grants of `user`."""
        try:
            cluster.stub(user, "Grants").Request(self.request(user, lambda n: "x" * n), timeout=10)
            return True
        except grpc.RpcError as error:
            self.assertRegex(error.details(), "node 3 is short of memory.* stop node 3 ")
            return False

    def test_G8_a_requester_cannot_exhaust_the_memory_of_a_node(self):
        places = [("127.0.0.1", ()), ("127.0.0.1", ()), ("127.0.0.1", self.limit_memory())]
        with Cluster(settings=LARGE_WRITES, places=places) as cluster:
            small = cluster.nodes[2]
            keep = cluster.request_active(resource="memory/keep")
            self.assertIn(f"node 3 is running low on memory (it may use {self.MIB} MiB)", self.fill(cluster))
            self.assertTrue(all(node.is_ready() for node in cluster.nodes))
            eventually(
                "other users can request access (on a busy machine, dev1 exceeds its share until the node "
                "frees the memory)",
                lambda: self.is_accepted(cluster, "dev2"),
            )
            cluster.grants("operator", "Revoke", grant_id=keep.id, reason="access always ends")
            small.kill()
            small.launch()
            eventually("the node has enough memory for a restart", small.is_ready)
            cluster.assert_one_history()
            self.assertLess(
                self.peak_kib(small),
                self.MIB * 1024 * 7 // 8,
                "a start must not need the memory that is withheld from new access",
            )
