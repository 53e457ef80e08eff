"""Tests the CPU priority of the audit writer, for which the replay of the Raft log waits."""

import os

from tests.support.harness import Cluster, eventually, read_threads


def find_writer(node):
    """Returns the thread ID of the node's audit writer, or None."""
    return {name: thread for thread, name in read_threads(node.process.pid, "comm").items()}.get("audit-write")


def has_low_priority(node):
    writer = eventually("the audit writer has started", lambda: find_writer(node))
    return os.getpriority(os.PRIO_PROCESS, writer) > os.getpriority(os.PRIO_PROCESS, node.process.pid)


def test_the_audit_writer_lowers_its_priority_only_after_the_replay():
    with Cluster() as cluster:
        cluster.request_active()
        cluster.assert_one_history()
        first, second, _ = cluster.nodes
        for node in cluster.nodes:
            node.kill()
        first.launch()
        eventually("the node waits for a quorum", lambda: "no quorum" in first.log().rpartition('"starting"')[2])
        assert not has_low_priority(first)
        second.start()
        eventually("the audit writer has a low priority", lambda: has_low_priority(first))
