"""Usage: /usr/bin/python3 -m bench.idle

Measures the log syncs and the network traffic of three idle nodes with default settings, for one minute. The traffic
includes TLS, but no TCP or IP headers.
"""

import argparse
import re
import time

from tests.support.harness import Cluster, run

SECONDS = 60


def read_counters(node):
    """Returns the node's log syncs, and the bytes and packets that it has sent on its open connections."""
    lines = run("ss", "--tcp", "--info", "--numeric", "--processes", "--oneline").stdout.splitlines()
    own = " ".join(line for line in lines if f"pid={node.process.pid}," in line)
    sent = [sum(map(int, re.findall(rf" {name}:(\d+)", own))) for name in ("bytes_sent", "segs_out")]
    return node.metric("lapse_log_sync_seconds_count"), *sent


def main():
    argparse.ArgumentParser(usage=argparse.SUPPRESS, description=__doc__).parse_args()
    Cluster.timing = {}
    with Cluster(roles=False) as cluster:
        term = cluster.nodes[0].metric("lapse_raft_term")
        before = [read_counters(node) for node in cluster.nodes]
        time.sleep(SECONDS)
        for node, first in zip(cluster.nodes, before):
            syncs, sent, packets = ((new - old) / SECONDS for new, old in zip(read_counters(node), first))
            role = "leader" if node.metric("lapse_is_leader") else "follower"
            print(f"{role}: {syncs * 60:.0f} log syncs per minute, {sent / 1000:.0f} kB/s in {packets:.0f} packets/s")
        if cluster.nodes[0].metric("lapse_raft_term") != term:
            raise SystemExit("an election has distorted the measurement; repeat it on an idle machine")


if __name__ == "__main__":
    main()
