"""Helpers for tests that need several audit segments."""

import contextlib
import sqlite3


def read_oldest_revision(cluster, node):
    return cluster.call("operator", "Audit", "Head", node, allow_unwritten=True).oldest_revision


def start_with_small_segments(cluster, n_records):
    """Starts a new cluster. Only the catalog has the size of the segments, so it is changed after a first start, and
    the nodes rebuild their records from the Raft log."""
    cluster.make()
    cluster.start()
    for node in cluster.nodes:
        read_oldest_revision(cluster, node)  # Waits until the catalog exists.
    for node in cluster.nodes:
        node.kill()
        for file in node.dir.glob("audit/0*"):
            file.unlink()
        with contextlib.closing(sqlite3.connect(node.dir / "audit/catalog.db")) as catalog:
            catalog.executescript(f"UPDATE about SET segment_records = {n_records}; DELETE FROM segments")
    for node in cluster.nodes:
        node.launch()
        cluster.renew("operator", node)
    cluster.wait_ready()
