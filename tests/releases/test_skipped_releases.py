"""The current programs start a stopped cluster of the oldest supported release, and restore its backup.

upgrade.sh builds that release, and sets LAPSE_OLDEST_BUILD to its build directory."""

import json
import os
import pathlib
import signal
import unittest.mock

import pytest

from tests.releases.record import POLICY, QUERIES
from tests.support import harness
from tests.support.agent import Agent
from tests.support.harness import LAPSED, LARGE_WRITES, LONG_LEASES, Cluster, eventually, run

pytestmark = pytest.mark.external

OLDEST_LEVEL = 5
GRANTS_MAX = 3000
SETTINGS = LONG_LEASES | LARGE_WRITES | {"raft-snapshot-bytes": "1MiB"}


def query(cluster, command):
    return [json.loads(line) for line in cluster.output("operator", *command.split(), "--output", "json").splitlines()]


def read_contents(cluster):
    return {command: query(cluster, command) for command in QUERIES}


def read_audit_records(cluster, node):
    lines = map(json.loads, cluster.output("auditor", "audit", "export", node=node).splitlines())
    return [(line["record"]["event"], line["record"]["hash"]) for line in lines if "record" in line]


def omit_new_members(current, old):
    """Returns `current` without the members of objects that `old` lacks, because a later release may add them."""
    if isinstance(current, dict) and isinstance(old, dict):
        return {name: omit_new_members(value, old[name]) for name, value in current.items() if name in old}
    if isinstance(current, list) and isinstance(old, list) and len(current) == len(old):
        return list(map(omit_new_members, current, old))
    return current


def fill(cluster):
    """Adds grants in several states until each node has a snapshot, and then a lock. Returns an active grant."""
    terms = {"subject": "user:dev1", "actions": ["read"], "justification": "x" * 1000, "duration_ms": 3_600_000}
    for number in range(GRANTS_MAX):
        grant = cluster.grants("dev1", "Request", resource=f"db/{number}", **terms).grant
        cluster.grants("oncall", "Approve", grant_id=grant.id, comment="y" * 500)
        if number % 3 == 0:
            cluster.grants("oncall", "Revoke", grant_id=grant.id, reason="no longer needed")
        if all(any(node.dir.glob("*.snapshot")) for node in cluster.nodes):
            break
    else:
        raise AssertionError(f"a node has no snapshot after {GRANTS_MAX} grants")
    active = cluster.request_active(duration_ms=3_600_000)
    cluster.lapse("dev2", "request", "--resource=db/pending", "--action=read", "--duration=1h", "--reason=waiting")
    cluster.lapse("operator", "lock", "subject", "user:locked", "--reason", "laptop stolen", "--yes")
    return active


@pytest.fixture
def old():
    """Yields a stopped cluster with three nodes, which only the programs of the oldest release have used."""
    build = pathlib.Path(os.environ["LAPSE_OLDEST_BUILD"])
    old_programs = unittest.mock.patch.multiple(harness, LAPSED=build / "node/lapsed", LAPSE=build / "client/lapse")
    with old_programs:
        cluster = Cluster(nodes=3, settings=SETTINGS, recovery_key=True)
    cluster.make = old_programs(cluster.make)
    with cluster:
        with old_programs:
            cluster.active = fill(cluster)
            cluster.agent = Agent(cluster, "web1", cluster.nodes, stores_state=True)
            cluster.agent.args[0] = str(build / "client/lapse")
            cluster.agent.start()
            eventually("the agent has stored a signed head", (cluster.agent.state / "audit-head.json").exists)
            assert cluster.agent.stop() == 0
            cluster.agent.args[0] = str(harness.INTEGRATIONS_LAPSE)
            lagging = cluster.followers()[0]
            lagging.kill()  # Only the other two nodes get the policy.
            (cluster.dir / "policy.yaml").write_text(POLICY.replace("requester1", "dev1").replace("recorded/", "db/"))
            cluster.lapse("operator", "policy", "apply", cluster.dir / "policy.yaml")
            cluster.lapse("operator", "cluster", "backup", cluster.dir / "lapse.backup")
            cluster.lapse("operator", "audit", "backup", cluster.dir / "audit")
            cluster.contents, cluster.records = read_contents(cluster), read_audit_records(cluster, cluster.leader())
            cluster.state = cluster.assert_one_history()
            assert cluster.state.level == OLDEST_LEVEL and len(cluster.contents["list"]) > 100
            for node in cluster.alive():
                assert node.kill(signal.SIGTERM) == 0
        for node in cluster.nodes:
            node.program = LAPSED
            for user in harness.USERS:
                cluster.renew(user, node)
        try:
            yield cluster
        finally:
            cluster.agent.stop(signal.SIGKILL)


def assert_enforces_and_reaches_the_newest_level(cluster):
    """The agent continues from its state directory, and the cluster skips the feature levels in between."""
    cluster.agent.start().wait_for("ALLOWS")
    # The agent cannot terminate sessions, which causes code 7. After a restore, this also waits for the old leases.
    cluster.lapse("oncall", "revoke", cluster.active.id, "--reason", "the test is over", code=7)
    assert cluster.agent.verdict() != "ALLOWS"
    cluster.lapse("operator", "cluster", "upgrade")
    status = cluster.assert_one_history()
    assert status.level == max(member.level for member in status.nodes) > OLDEST_LEVEL
    cluster.request_active(actions=["read"])
    cluster.agent.wait_for("ALLOWS")


def test_a_stopped_cluster_starts_with_all_its_contents(old):
    for node in old.nodes:
        node.launch()
    old.wait_ready()
    state = old.assert_one_history()
    assert (state.cluster, state.revision, state.digest) == (old.state.cluster, old.state.revision, old.state.digest)
    assert omit_new_members(read_contents(old), old.contents) == old.contents
    for node in old.nodes:
        old.wait_for_audit(node)
        assert read_audit_records(old, node) == old.records
    assert_enforces_and_reaches_the_newest_level(old)


def test_a_backup_is_restored_with_all_its_contents(old):
    del old.nodes[1:]
    (node,) = old.nodes
    node.dir = old.dir / "restored"
    address = f"--address={node.host}:{node.peer_port}"
    run(
        LAPSED,
        "restore",
        "--from",
        old.dir / "lapse.backup",
        "--node-id=1",
        address,
        "--data-dir",
        node.dir,
        "--keep-grants",
    )
    node.launch()
    eventually("the node responds", lambda: old.lapse("operator", "policy", "list", code=None).returncode == 0)
    assert omit_new_members(read_contents(old), old.contents) == old.contents
    key = old.pki.dir / "recovery.key"
    old.lapse(
        "operator", "cluster", "open", "--old-nodes-stopped", "--recovery-key", key, "--export", old.dir / "audit"
    )
    assert_enforces_and_reaches_the_newest_level(old)
