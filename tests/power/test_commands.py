"""Tests commands that write files. Their files are complete once they have exited with 0, and a power cut before that
loses no earlier result."""

import random
import re
import time

import pytest

from tests.power import checks
from tests.power.cluster import RecordedCluster
from tests.power.disk import private_namespaces
from tests.support.harness import DOMAIN, LAPSE, LAPSED, run, spiffe_id

pytestmark = [pytest.mark.external, pytest.mark.isolated(by=private_namespaces)]


@pytest.fixture
def cluster(disks):
    """A running cluster, which leaves the last disk to the commands."""
    with RecordedCluster(disks[:3]) as cluster:
        cluster.prepare()
        with cluster.mounted():
            cluster.start_nodes()
            cluster.write(cluster.leader(), n_grants=20, timeout_s=60)
            yield cluster


def record_command(cluster, disk, *command):
    """Runs a command in the root of the disk. Returns the moments of its flushes and of its exit."""
    with disk.mounted(record=True):
        started = time.monotonic()
        run(*command, cwd=disk.path, env=cluster.environment("operator"))
        exited = time.monotonic()
    return [moment for moment in disk.flushes if started < moment < exited] + [exited]


def mount_crash_states(disk, moments):
    """Yields while each crash state is mounted. Afterwards, the disk has all writes again."""
    for moment in moments:
        for survivors in "none", random.choice(["blocks", "sectors"]):
            disk.crash(moment, survivors)
            with disk.mounted():
                yield
    disk.crash(time.monotonic(), "all")


def read_files(disk):
    """Omits the two files that are unsynced by design: the log's `mark`, and SQLite's shared memory."""
    paths = (path for path in disk.path.rglob("*") if path.is_file() and not re.fullmatch("mark|.*-shm", path.name))
    return {path: path.read_bytes() for path in paths}


def test_files_are_complete_when_a_command_has_exited(cluster, disks):
    disk, name = disks[3], cluster.status(cluster.leader()).cluster
    for program, arguments in [
        (LAPSE, f"pki init --domain {DOMAIN}"),
        (LAPSE, "pki issue user/dev1"),
        (LAPSE, "pki revoke pki/dev1.pem"),
        (LAPSE, "pki recovery-key --dir recovery"),
        (LAPSE, f"pki login-authority --domain {DOMAIN}"),
        (LAPSE, "pki login-signer 1"),
        *[(LAPSE, "cluster backup lapse.backup --force"), (LAPSE, "audit backup audit --records 16")] * 2,
        (
            LAPSED,
            f"init --cluster new --members 1=127.0.0.1:7401 --operator {spiffe_id('dev1')} --node-id 1 --data-dir a",
        ),
        (LAPSED, f"join --cluster {name} --node-id 4 --data-dir b"),
        (LAPSED, "restore --from lapse.backup --node-id 1 --address 127.0.0.1:7401 --data-dir c"),
        (LAPSED, "recover --data-dir c --yes"),
    ]:
        cluster.write(cluster.leader(), n_grants=10)
        *_, exited = record_command(cluster, disk, program, *arguments.split())
        with disk.mounted():
            expected = read_files(disk)
        for _ in mount_crash_states(disk, [exited]):
            found = read_files(disk)
            incomplete = [path for path in expected if found.get(path) != expected[path]]
            assert not incomplete, f"{program.name} {arguments}: {incomplete} are missing or incomplete"
            for identity in disk.path.glob("*/identity"):
                checks.assert_verifies(identity.parent)


@pytest.mark.parametrize("records_per_file", [100, 30], ids=["same-size", "smaller-files"])
def test_G9_interrupted_audit_backup_keeps_the_records_of_earlier_runs(cluster, disks, records_per_file):
    disk, archive = disks[3], disks[3].path / "audit/epoch-1"
    backup = "audit", "backup", archive.parent

    def read_last_revision():
        verified = cluster.output("operator", "audit", "verify", archive, "--keys", archive / "keys")
        return int(re.search(r"records 1 to (\d+)", verified)[1])

    with disk.mounted():
        cluster.lapse("operator", *backup, "--records", 100)
        saved = read_last_revision()
    assert 30 < saved < 100
    cluster.write(cluster.leader(), n_grants=40, timeout_s=60)
    moments = record_command(cluster, disk, LAPSE, *backup, "--records", records_per_file)
    for _ in mount_crash_states(disk, moments):
        assert read_last_revision() >= saved
        cluster.lapse("operator", *backup, "--records", records_per_file)
        assert read_last_revision() > 100


def test_G10_interrupted_restore_and_recovery_can_be_completed(cluster, disks):
    disk, node, backup = disks[3], cluster.nodes[0], cluster.dir / "lapse.backup"
    cluster.lapse("operator", "cluster", "backup", backup)
    revision = cluster.status(cluster.leader()).revision
    cluster.stop()
    node.dir, cluster.nodes = disk.data, [node]
    address = f"{node.host}:{node.peer_port}"
    restore = LAPSED, "restore", "--from", backup, "--node-id", 1, "--address", address, "--data-dir", node.dir
    recover = LAPSED, "recover", "--yes", "--data-dir", node.dir
    for command in restore, recover:
        for _ in mount_crash_states(disk, record_command(cluster, disk, *command)):
            repeated = run(*command, check=False)
            if "lapsed recover --yes" in repeated.stderr:
                run(*recover)
            else:  # A complete restore is never overwritten.
                assert repeated.returncode == 0 or "is not empty" in repeated.stderr, repeated.stderr
            try:
                node.start()
                assert "user:leaver" in cluster.output("operator", "locks")
                first = checks.parse_records(cluster.output("operator", "audit", "export"))[0]
                assert int(first["revision"]) <= revision + 1
            finally:
                cluster.stop()
