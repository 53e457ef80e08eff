"""Tests the CPU priority of the audit writer, for which the replay of the Raft log waits."""

import contextlib
import os
import pathlib

from tests.support.harness import Cluster, eventually


def find_writer(node):
    """Returns the thread ID of the node's audit writer, or None."""
    for thread in pathlib.Path(f"/proc/{node.process.pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # Another thread may just have exited.
            if (thread / "comm").read_text() == "audit-write\n":
                return int(thread.name)
    return None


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
