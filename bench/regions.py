"""Usage: /usr/bin/python3 -m bench.regions [--ways MS,MS,...] [--rounds N]

Measures revocation latency in a cluster that spans several regions.

Each of three regions has one node and one enforcement point. Traffic between regions is delayed by MS milliseconds in
each direction. An operator revokes grants one at a time, first at the leader and then at a follower. One region is then
partitioned. Separate clusters measure the recovery after the leader's process is killed.

Prints a table of medians in milliseconds, and as multiples of the one-way delay. The exit code is 1 if an enforcement
point lost its lease although its region was connected.
"""

import argparse
import statistics
import sys
import time

from tests.support.harness import eventually, principal
from tests.support.point import Point
from tests.support.regions import Regions

GRANTS = ("last permit", "RECEIVED", "ENFORCED")


class RecordingPoint(Point):
    """An enforcement point that records when it received each revocation."""

    def __init__(self, *args, **kwargs):
        self.denied_since = {}
        super().__init__(*args, **kwargs)

    def take(self, message):
        before = set(self.grants)
        super().take(message)
        self.denied_since |= {grant: time.monotonic() for grant in before - set(self.grants)}


def revoke(cluster, node, points, wait):
    """Returns the milliseconds until the last point denied the grant, and until the call returned."""
    grant = cluster.request_active().id
    eventually("all points have the grant", lambda: all(grant in point.grants for point in points))
    began = time.monotonic()
    cluster.grants("operator", "Revoke", node=node, grant_id=grant, reason="over", wait=wait)
    answered = time.monotonic()
    eventually("all points have received the revocation", lambda: all(grant in point.denied_since for point in points))
    return [(moment - began) * 1000 for moment in (max(point.denied_since[grant] for point in points), answered)]


def measure(way_ms, rounds):
    """Returns a row of the table, and whether all points kept their leases."""
    with Regions(way_ms) as cluster:
        points = [RecordingPoint(cluster, f"region-{node.id}", node=node, lease_ms=3000) for node in cluster.nodes]
        for point in points:
            eventually(f"{point.name} has a lease", point.promised)
        row, permitted = [], True
        for node in (cluster.leader(), cluster.followers()[0]):
            denied, received, enforced = [], [], []
            for _ in range(rounds):
                for wait, answers in (("RECEIVED", received), ("ENFORCED", enforced)):
                    last, answered = revoke(cluster, node, points, wait)
                    denied.append(last)
                    answers.append(answered)
                    permitted &= all(point.promised() for point in points)
            row += [statistics.median(times) for times in (denied, received, enforced)]
        far = next(point for point in points if point.node is not cluster.leader())
        began = time.monotonic()
        cluster.cut_off = far.node
        eventually(f"{far.name} denies all access", lambda: not far.promised(), pause_s=0.001)
        row.append((time.monotonic() - began) * 1000)
        cluster.cut_off = None
        for point in points:
            point.silence()
    return row, permitted


def measure_failover(way_ms):
    """Kills the leader's process, and returns the milliseconds until the next write at a follower completes."""
    with Regions(way_ms) as cluster:
        node, old = cluster.followers()[0], cluster.leader()
        cluster.request_active(node=node)
        began = time.monotonic()
        cluster.lose(old)
        cluster.grants(
            "dev1",
            "Request",
            node=node,
            subject=principal("dev1"),
            resource="db/prod/orders",
            actions=["read"],
            justification="look at order 4711",
            duration_ms=60_000,
        )
        return (time.monotonic() - began) * 1000


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--ways",
        default="0,10,30,60,110,150",
        help="one-way delays between regions in milliseconds; 0 measures this program's own overhead",
    )
    parser.add_argument("--rounds", type=int, default=9, help="number of revocations of each kind")
    options = parser.parse_args()
    columns = [f"{what}, {where}" for where in ("at the leader", "at a follower") for what in GRANTS]
    print(
        "| one way | "
        + " | ".join(
            [*columns, "until a partitioned region denies access", "until writes resume after the leader is killed"]
        )
        + " |"
    )
    print("|" + "---|" * (len(columns) + 3), flush=True)
    all_permitted = True
    for way_ms in map(int, options.ways.split(",")):
        row, permitted = measure(way_ms, options.rounds)
        all_permitted &= permitted
        row.append(statistics.median(measure_failover(way_ms) for _ in range(3)))
        print(
            f"| {way_ms} | "
            + " | ".join(f"{ms:.0f} ({ms / way_ms:.1f})" if way_ms else f"{ms:.1f}" for ms in row)
            + " |",
            flush=True,
        )
    return 0 if all_permitted else 1


if __name__ == "__main__":
    sys.exit(main())
