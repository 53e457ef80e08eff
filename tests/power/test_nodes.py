"""Tests G1 and G9 on real file systems. After a power cut at any moment, every node starts without a repair, and no
acknowledged write, vote or audit record is lost. Most tests record a scenario, and then check its crash states."""

import contextlib
import os
import random
import signal
import time

import pytest

from tests.power import checks
from tests.power.cluster import AUDIT_SEGMENT_RECORDS, WITHOUT_SYNCS, RecordedCluster
from tests.power.crash_states import Event, check_crash_states
from tests.power.disk import private_namespaces
from tests.support.agent import Agent
from tests.support.audit_segments import read_oldest_revision
from tests.support.harness import LAPSED, eventually, principal, rounds, run

pytestmark = [pytest.mark.external, pytest.mark.isolated(by=private_namespaces)]

CLOSING = Event("closing an audit segment", r"^\+\d+\.db-journal", 6, 12)
RETENTION = Event("deleting an audit segment", r"^-\d+\.db$", 4, 6)
ROLL_OVER = Event("starting a log segment", r"^\+next\.tmp", 2, 10)
SNAPSHOT = Event("snapshot and compaction", r"^\+saving\.tmp|^\+.*snapshot|^-.*(snapshot|segment)", 2, 6)
INSTALLATION = Event("installing a snapshot", r"^\+receiving\.tmp", 2, 30)
LIVE_CUTS = rounds(1, 3)


@pytest.fixture
def cluster(disks):
    with RecordedCluster(disks[:3]) as cluster:
        cluster.prepare()
        yield cluster


def test_control_without_syncs_loses_acknowledged_writes(cluster):
    for node in cluster.nodes:
        node.place = WITHOUT_SYNCS
    with cluster.mounted(record=True):
        cluster.start_nodes()
        with cluster.load():
            cluster.await_writes(30)
        moment = time.monotonic()
    for disk in cluster.disks:
        disk.crash(moment, "none")
    with cluster.mounted(), pytest.raises(AssertionError, match="acknowledged writes are lost|exited"):
        checks.check_restart(cluster, moment)


def test_G1_first_start_and_changes_of_membership(disks):
    with RecordedCluster(disks, n_nodes=4) as cluster:
        *founders, newcomer = cluster.nodes
        cluster.settings["node-join"] = lambda node: cluster.members if node is newcomer else ""
        with cluster.mounted(record=True):
            cluster.begin_phase("init")
            cluster.make()
            cluster.begin_phase("first start")
            cluster.start_nodes(founders)
            name = cluster.status(cluster.leader()).cluster
            cluster.lapse("operator", "cluster", "roles", "set", principal("dev1"), "requester", "--yes")
            cluster.apply_policy()
            with cluster.load(0.1):
                cluster.await_writes(20)
                cluster.begin_phase("change of membership")
                run(LAPSED, "join", "--cluster", name, "--node-id", newcomer.id, "--data-dir", newcomer.dir)
                cluster.history.add("created", newcomer.id)
                newcomer.launch()
                cluster.lapse("operator", "cluster", "add-node", newcomer.id, f"{newcomer.host}:{newcomer.peer_port}")
                cluster.history.add("added", newcomer.id)
                removed = min(cluster.leader().id, len(founders))
                removal = "operator", "cluster", "remove-node", removed
                eventually("the removal", lambda: cluster.lapse(*removal, code=None).returncode == 0)
                cluster.history.add("removed", removed)
                cluster.await_writes(10)
        check_crash_states(cluster, [ROLL_OVER])


def test_G9_steady_writes_that_close_audit_segments(cluster):
    with cluster.mounted(record=True):
        cluster.start_nodes()
        cluster.begin_phase("steady writes")
        # While the catalog's WAL still grows, each of its syncs also commits all other changes of the file system.
        with cluster.load(n_grants=8, n_revocations=5):
            leader = cluster.leader()
            eventually("15 segments", lambda: (leader.dir / f"audit/{15 * AUDIT_SEGMENT_RECORDS + 1:012}.db").exists())
    check_crash_states(cluster, [CLOSING])


def test_G1_elections_and_truncated_entries(cluster):
    with cluster.mounted(record=True):
        cluster.begin_phase("election")
        cluster.start_nodes()
        cluster.write(leader := cluster.leader())
        cluster.call("operator", "Cluster", "TransferLeadership", leader, node_id=leader.id % 3 + 1)
        for _ in range(2):  # The leader stores entries that the followers lack, and must later remove them.
            cluster.write(leader := cluster.leader())
            others = [node for node in cluster.nodes if node is not leader]
            for node in others:
                node.pause()
            cluster.write(leader, timeout_s=0.3)
            cluster.stop()
            cluster.start_nodes(others)
            cluster.write(cluster.leader())
            leader.start()
    check_crash_states(cluster)


def lengthen_log(cluster):
    """Gives the first two nodes more entries than a compaction keeps, and a nearly full segment. Their next start takes
    a snapshot, which the third node needs."""
    nodes = cluster.nodes[:2]
    with cluster.mounted():
        for node in nodes:
            node.place = WITHOUT_SYNCS
            node.launch()
        leader, n_entries = cluster.leader(), 0
        while n_entries < 8400 or len(max(leader.dir.glob("*.segment")).read_bytes().rstrip(b"\0")) < 4_040_000:
            for n_entries in range(n_entries + 1, n_entries + 101):
                scope = [f"db/{n_entries}/{'x' * 100}/{i}" for i in range(3)]
                binding = dict(member="user:unused", roles=["enforcer"], scope=scope)
                cluster.call("operator", "Cluster", "SetRoles", leader, binding=binding)
        cluster.stop(sig=signal.SIGTERM)
    for node in nodes:
        node.place = []
    cluster.settings["raft-snapshot-bytes"] = "3400KiB"


def await_compaction(cluster):
    with cluster.load(0.2):
        for node in cluster.nodes[:2]:
            eventually("the log is compacted", lambda: not (node.dir / f"{1:020}.segment").exists())


def has_snapshot(node):
    return any(node.dir.glob("*.snapshot"))


def test_G1_snapshots_and_their_installation(cluster):
    lengthen_log(cluster)
    first, second, lagging = cluster.nodes
    with cluster.mounted(record=True):
        last_segment = max(first.dir.glob("*.segment"))
        cluster.begin_phase("large writes")
        cluster.start_nodes([first, second])
        with cluster.load(n_grants=20, reason_bytes=1000):
            eventually("a new segment", lambda: max(first.dir.glob("*.segment")) > last_segment)
        await_compaction(cluster)
        with cluster.load(0.2):
            cluster.begin_phase("fetching audit records")
            lagging.launch()
            eventually("the snapshot is installed", lambda: has_snapshot(lagging))
            export = "operator", "audit", "export", "--endpoints", lagging.endpoint
            eventually("the records are fetched", lambda: cluster.lapse(*export, code=None).returncode == 0)
    check_crash_states(cluster, [SNAPSHOT, ROLL_OVER, INSTALLATION])


def test_G1_one_node_loses_power_while_the_others_continue(cluster):
    lengthen_log(cluster)
    first, second, lagging = cluster.nodes
    with cluster.mounted(record=True):
        first.launch()
        cluster.cut_power(second, random.randint(1, 8), after=rb"saving\.tmp", starts=True)
        second.launch()
        await_compaction(cluster)
        with cluster.load(0.1):
            for n_flushes in sorted(random.sample(range(1, 20), LIVE_CUTS)):
                after = b"" if has_snapshot(lagging) else rb"receiving\.tmp"
                cluster.cut_power(lagging, n_flushes, after, starts=True)
            lagging.start()
            for hits_leader, after in [(False, b""), (True, b""), (False, rb"db-journal")] * LIVE_CUTS:
                node = cluster.leader() if hits_leader else random.choice(cluster.nodes)
                cluster.cut_power(node, random.randint(1, 10), after)
                cluster.cut_power(node, random.randint(1, 25), starts=True)  # The power fails again in the recovery.
                node.start()
                cluster.await_writes(5)
        checks.check_running(cluster, time.monotonic())


def test_G9_retention_deletes_only_records_of_the_confirmed_backup(cluster):
    cluster.settings["audit-keep-bytes"] = 1
    backup = "operator", "audit", "backup", cluster.dir / "audit-backup", "--records", AUDIT_SEGMENT_RECORDS
    with cluster.mounted(record=True):
        cluster.start_nodes()
        with cluster.load(n_grants=8, n_revocations=5):
            cluster.begin_phase("writes between deletions")
            for _ in range(3):
                oldest = max(read_oldest_revision(cluster, node) for node in cluster.nodes)
                cluster.await_writes(2 * AUDIT_SEGMENT_RECORDS)
                cluster.lapse(*backup)
                last_file = max(cluster.dir.glob("audit-backup/*/0*.gz"))
                cluster.history.add("confirmed", int(last_file.name.removesuffix(".jsonl.gz").split("-")[1]))
                cluster.lapse(*backup, "--confirm")
                for node in cluster.nodes:
                    eventually("a segment is deleted", lambda: read_oldest_revision(cluster, node) > oldest)
    check_crash_states(cluster, [RETENTION])


def fill(disk):
    with open(disk.path / "filler", "ab") as file:
        for size in (1 << bits for bits in range(29, 11, -1)):
            with contextlib.suppress(OSError):
                while True:
                    os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, size)
    disk.sync()


@pytest.mark.parametrize("disks", ["ext4", "xfs"], indirect=True)  # G8 does not cover copy-on-write file systems.
def test_G8_revocations_on_full_disks(cluster):
    cluster.settings |= {"raft-disk-reserve-bytes": "8MiB", "audit-reserve-bytes": "2MiB"}
    with cluster.mounted(record=True):
        cluster.start_nodes()
        while len(cluster.active) < 400:
            cluster.write(cluster.leader(), n_grants=50, n_revocations=0, reason_bytes=1000)
        for node in cluster.nodes:
            fill(node.disk)
        for node in cluster.nodes:
            eventually("the node reports full disks", lambda: node.metric("lapse_disks_full") == 1)
        with cluster.load(n_revocations=8):
            cluster.begin_phase("full disks")
            cluster.await_writes(300)
            cluster.begin_phase("refilling the reserves")
            for node in cluster.nodes:
                (node.disk.path / "filler").unlink()
            for node in cluster.nodes:
                eventually("the disk has space", lambda: node.metric("lapse_disks_full") == 0)
            cluster.await_writes(30)
    check_crash_states(cluster)


def test_an_agent_restarts_from_its_state_directory(disks):
    with RecordedCluster(disks) as cluster:
        cluster.prepare()
        cluster.agent = agent = Agent(cluster, "agent", cluster.nodes, stores_state=True)
        with disks[3].mounted():
            disks[3].data.mkdir(0o700)
            agent.state.symlink_to(disks[3].data)
        with cluster.mounted(record=True):
            cluster.start_nodes()
            cluster.begin_phase("agent")
            with cluster.load(0.3):
                for _ in range(2):
                    agent.start().wait_for("NO_GRANT")
                    cluster.await_writes(25)
                    agent.stop()
        check_crash_states(cluster, disks=disks[3:])
